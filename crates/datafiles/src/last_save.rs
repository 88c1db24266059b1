//! The record `dump.rdb.last-save`, which tells a server's own last save from a file that an operator has put there.
//!
//! A backup has the same bytes as the save that it was copied from. So the record describes the file itself: its inode,
//! size and time. It is not synced, because a lost or outdated record only makes the file count as an operator's.

use crate::disk::{self, RealDisk};
use persist::disk::{Disk, Mode};
use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// More of a record than this is not read.
const RECORD_BYTES_MAX: u64 = 256;

fn record_path(data_file: &Path) -> PathBuf {
    let mut path = data_file.as_os_str().to_owned();
    path.push(".last-save");
    path.into()
}

fn describe(data_file: &Path) -> io::Result<String> {
    let stat = RealDisk.stat(data_file)?;
    let (_, inode) = stat.identity;
    let modified_ns = stat.modified.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_nanos();
    Ok(format!("# The data file that Rekindle wrote last. Safe to delete.\n{inode} {} {modified_ns}\n", stat.len))
}

/// Records that this server has just written the data file.
pub fn record(data_file: &Path) {
    let write = || {
        let text = describe(data_file)?;
        RealDisk.open(&record_path(data_file), Mode::Create)?.write_at(text.as_bytes(), 0)
    };
    // The save itself has succeeded. Without a record, a full sync merely keeps the file.
    let _ = write();
}

/// Whether the data file is still the one that was recorded.
pub fn is_recorded(data_file: &Path) -> bool {
    match (disk::read_regular(&record_path(data_file), RECORD_BYTES_MAX), describe(data_file)) {
        (Ok(record), Ok(description)) => record == description.as_bytes(),
        _ => false,
    }
}
