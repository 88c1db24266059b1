//! Finds the end of a multibulk request that the server has refused for its length, without keeping the request's bytes.

use crate::request::{ProtocolError, error, length_line};

/// The position within a request that is being skipped. It begins at the request's first byte.
#[derive(Debug, Default)]
pub struct Skipper {
    /// The arguments whose headers are still to come. `None` until the request's own header has been read.
    args_left: Option<u64>,
    /// The bytes that are left of the present argument, with its line end.
    bytes_left: u64,
}

impl Skipper {
    /// Whether the whole request has been skipped.
    pub fn is_done(&self) -> bool {
        self.args_left == Some(0) && self.bytes_left == 0
    }

    /// Returns how many bytes at the start of `buf` belong to the request. A header that is not complete is left for the next call.
    ///
    /// # Errors
    /// If a header is malformed.
    pub fn skip(&mut self, buf: &[u8]) -> Result<usize, ProtocolError> {
        let mut at = 0;
        while at < buf.len() && !self.is_done() {
            if self.bytes_left > 0 {
                let len = self.bytes_left.min((buf.len() - at) as u64);
                self.bytes_left -= len;
                at += len as usize;
                continue;
            }

            let kind = if self.args_left.is_none() { b'*' } else { b'$' };
            if buf[at] != kind {
                return error(INVALID);
            }
            let Some((len, next)) = length_line(buf, at + 1, INVALID, INVALID)? else { break };
            let Ok(len) = u64::try_from(len) else { return error(INVALID) };

            at = next;
            if let Some(args_left) = &mut self.args_left {
                *args_left -= 1;
                self.bytes_left = len + 2;
            } else {
                self.args_left = Some(len);
            }
        }
        Ok(at)
    }
}

const INVALID: &str = "invalid bulk length";
