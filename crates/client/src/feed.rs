//! What a server sends to a replica: a snapshot, and then the stream of writes.

use crate::{Connection, reason};
use std::io::{self, Write};

/// Sends SYNC. Returns the snapshot's end mark if it has one, and otherwise its length in bytes.
pub fn begin_sync(connection: &mut Connection) -> Result<(Option<Vec<u8>>, u64), String> {
    let fail = |e: io::Error| format!("Error: {}", reason(&e));
    connection.write_all(b"SYNC\r\n").map_err(fail)?;
    let header = loop {
        let line = connection.line().map_err(fail)?;
        // While the snapshot is being made the server sends empty lines.
        if !line.is_empty() {
            break line;
        }
    };
    if header.first() == Some(&b'-') {
        return Err(format!("SYNC with master failed: {}", String::from_utf8_lossy(&header)));
    }
    let announced = header
        .strip_prefix(b"$")
        .ok_or_else(|| format!("SYNC: unexpected reply {}", String::from_utf8_lossy(&header)))?;
    let mark = announced.strip_prefix(b"EOF:").map(<[u8]>::to_vec);
    let length = if mark.is_none() {
        base::num::parse_i64(announced).and_then(|n| u64::try_from(n).ok()).ok_or("SYNC: bad length")?
    } else {
        0
    };
    Ok((mark, length))
}

/// Copies the snapshot: `length` bytes, or up to the mark.
pub fn copy_snapshot(
    connection: &mut Connection,
    mark: Option<&[u8]>,
    length: u64,
    file: &mut dyn Write,
) -> Result<(), String> {
    let written = |e: io::Error| format!("Error writing data to disk: {e}");
    let mut buf = vec![0; 64 << 10];
    let mut held: Vec<u8> = Vec::new();
    let mut left = length;
    loop {
        if mark.is_none() && left == 0 {
            return Ok(());
        }
        let want = if mark.is_none() { usize::try_from(left).unwrap_or(usize::MAX).min(buf.len()) } else { buf.len() };
        let n = connection
            .read(&mut buf[..want])
            .map_err(|e| format!("Error reading RDB payload while SYNCing: {}", reason(&e)))?;
        if n == 0 {
            return Err("Error reading RDB payload while SYNCing: the connection ended".into());
        }
        match mark {
            None => {
                file.write_all(&buf[..n]).map_err(written)?;
                left -= n as u64;
            }
            // The last bytes may be the start of the mark, so they are held back. Commands may follow the mark
            // immediately.
            Some(mark) => {
                held.extend_from_slice(&buf[..n]);
                if let Some(at) = memchr::memmem::find(&held, mark) {
                    connection.put_back(&held[at + mark.len()..]);
                    return file.write_all(&held[..at]).map_err(written);
                }
                let sure = held.len().saturating_sub(mark.len());
                file.write_all(&held[..sure]).map_err(written)?;
                held.drain(..sure);
            }
        }
    }
}
