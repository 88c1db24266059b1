//! Reads what a server sends to a replica: the answer to `PSYNC`, and the snapshot of a full sync.
//!
//! ```text
//!   +FULLRESYNC id offset    $length      snapshot         the stream of writes …
//!   +FULLRESYNC id offset    $EOF:mark    snapshot mark    the stream of writes …
//!   +CONTINUE [id]                                         the stream of writes …
//! ```
//! The old `SYNC` gets no first line. While a server prepares the snapshot, it sends empty lines.

use crate::connection::closed;
use crate::{Connection, reason};
use repl::ReplicationId;
use std::io::{self, Write};

/// The length of the mark that ends a snapshot of unknown length.
const MARK_BYTES: usize = 40;
/// The longest line before a snapshot.
const LINE_BYTES_MAX: usize = 1024;

/// The answer to `PSYNC`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The stream continues, perhaps under a new replication ID.
    Continue(Option<ReplicationId>),
    /// A snapshot at this offset of this history follows.
    FullSync(ReplicationId, u64),
}

impl Answer {
    /// Parses the line that answers `PSYNC`.
    pub fn parse(line: &str) -> Option<Self> {
        let id = |text: &str| ReplicationId::parse(text.as_bytes());
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["+CONTINUE"] => Some(Self::Continue(None)),
            ["+CONTINUE", new] => Some(Self::Continue(Some(id(new)?))),
            ["+FULLRESYNC", new, offset, ..] => {
                Some(Self::FullSync(id(new)?, offset.parse().ok().filter(|offset| *offset <= repl::OFFSET_MAX)?))
            }
            _ => None,
        }
    }
}

/// Reads the next line that is not empty, or `None` if it is too long. `read` may return 0 while the server is silent.
pub fn line<E>(mut read: impl FnMut(&mut [u8]) -> Result<usize, E>) -> Result<Option<String>, E> {
    let (mut line, mut byte) = (Vec::new(), [0]);
    while line.len() < LINE_BYTES_MAX {
        match (read(&mut byte)?, byte) {
            (0, _) | (_, [b'\r']) => {}
            (_, [b'\n']) if line.is_empty() => {}
            (_, [b'\n']) => return Ok(Some(String::from_utf8_lossy(&line).into_owned())),
            (_, [byte]) => line.push(byte),
        }
    }
    Ok(None)
}

/// Reads a line as [`line()`] does, from a connection whose reads wait.
pub fn read_line(connection: &mut Connection) -> io::Result<Option<String>> {
    line(|byte| if connection.read(byte)? == 0 { Err(closed()) } else { Ok(1) })
}

/// A snapshot that is being received.
#[derive(Debug)]
pub enum Snapshot {
    /// The snapshot ends after so many more bytes. With 0 it is complete.
    Length(u64),
    /// The snapshot ends with this mark. The second field holds the last bytes received, which may be the start of the mark.
    Mark(String, Vec<u8>),
}

impl Snapshot {
    /// Parses the line that announces a snapshot.
    pub fn parse(line: &str) -> Option<Self> {
        match line.strip_prefix("$EOF:") {
            Some(mark) => (mark.len() == MARK_BYTES).then(|| Self::Mark(mark.into(), Vec::new())),
            None => line.strip_prefix('$')?.parse().ok().map(Self::Length),
        }
    }

    /// Whether all of the snapshot has been received.
    pub fn is_complete(&self) -> bool {
        matches!(self, Self::Length(0))
    }

    /// Appends the snapshot's part of `received` to `out`, and returns the rest, which belongs to the stream of writes.
    pub fn take<'a>(&mut self, received: &'a [u8], out: &mut Vec<u8>) -> &'a [u8] {
        match self {
            Self::Length(left) => {
                let (own, rest) = received.split_at((*left).min(received.len() as u64) as usize);
                out.extend_from_slice(own);
                *left -= own.len() as u64;
                rest
            }
            Self::Mark(mark, held) => {
                let start = out.len();
                out.append(held);
                out.extend_from_slice(received);
                let Some(at) = memchr::memmem::find(&out[start..], mark.as_bytes()) else {
                    *held = out.split_off(out.len().saturating_sub(MARK_BYTES).max(start));
                    return &[];
                };
                let rest_len = out.len() - (start + at + MARK_BYTES);
                out.truncate(start + at);
                *self = Self::Length(0);
                &received[received.len() - rest_len..]
            }
        }
    }

    /// Sends `SYNC`, and reads the snapshot's announcement. An error is in the words of `redis-cli`.
    pub fn request(connection: &mut Connection) -> Result<Self, String> {
        let fail = |error: io::Error| format!("Error: {}", reason(&error));
        connection.write_all(b"SYNC\r\n").map_err(fail)?;
        let line = read_line(connection).map_err(fail)?.ok_or("SYNC: the reply is too long")?;
        match line.as_bytes()[0] {
            b'$' => Self::parse(&line).ok_or_else(|| "SYNC: bad length".into()),
            b'-' => Err(format!("SYNC with master failed: {line}")),
            _ => Err(format!("SYNC: unexpected reply {line}")),
        }
    }

    /// Copies the snapshot to a file, and leaves the stream of writes unread. An error is in the words of `redis-cli`.
    pub fn copy(mut self, connection: &mut Connection, file: &mut dyn Write) -> Result<(), String> {
        let fail = |why: &str| format!("Error reading RDB payload while SYNCing: {why}");
        let (mut buffer, mut piece) = (vec![0; 64 << 10], Vec::new());
        while !self.is_complete() {
            let len = connection.read(&mut buffer).map_err(|error| fail(&reason(&error)))?;
            if len == 0 {
                return Err(fail("the connection ended"));
            }
            piece.clear();
            connection.put_back(self.take(&buffer[..len], &mut piece));
            file.write_all(&piece).map_err(|error| format!("Error writing data to disk: {error}"))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_is_parted_from_the_stream_however_its_bytes_arrive() {
        let mark = "0123456789".repeat(4);
        let data = format!("REDIS{}x", &mark[..39]);
        for (line, end) in [(format!("$EOF:{mark}"), mark.as_str()), (format!("${}", data.len()), "")] {
            let sent = format!("{data}{end}stream");
            for piece_len in 1..=sent.len() {
                let (mut snapshot, mut out, mut stream) = (Snapshot::parse(&line).unwrap(), Vec::new(), Vec::new());
                for piece in sent.as_bytes().chunks(piece_len) {
                    stream.extend_from_slice(snapshot.take(piece, &mut out));
                }
                assert!(snapshot.is_complete() && out == data.as_bytes() && stream == b"stream", "{line} {piece_len}");
            }
        }
    }
}
