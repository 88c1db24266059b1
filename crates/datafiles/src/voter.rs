//! Where a member of a commit quorum keeps its voter file, and how tools remove it.
//!
//! The file states that the data beside it holds all that the voter has acknowledged. Whoever cuts or replaces that data must remove
//! the file first, so that the server starts as a new voter.

use std::io;
use std::path::{Path, PathBuf};

/// A longer file was not written by this program.
pub const FILE_BYTES_MAX: u64 = 1 << 14;

/// The voter file of the server on this port. Several servers may share a folder.
pub fn path(dir: &Path, port: u16) -> PathBuf {
    dir.join(format!("quorum-{port}.voter"))
}

fn is_voter_file(name: &str) -> bool {
    let port = name.strip_prefix("quorum-").and_then(|rest| rest.strip_suffix(".voter"));
    port.is_some_and(|port| port.parse::<u16>().is_ok())
}

fn folder_of(dir: &Path) -> &Path {
    if dir.as_os_str().is_empty() { Path::new(".") } else { dir }
}

/// The voter files of all ports in a folder. An empty path is the working directory.
///
/// # Errors
/// If the folder exists and cannot be read.
pub fn find_all(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = match std::fs::read_dir(folder_of(dir)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut paths = Vec::new();
    for entry in entries {
        let name = entry?.file_name();
        paths.extend(name.to_str().filter(|name| is_voter_file(name)).map(|name| dir.join(name)));
    }
    paths.sort();
    Ok(paths)
}

/// Durably removes those files, and returns their paths.
///
/// # Errors
/// If the folder exists and cannot be read or synced, or a file cannot be removed.
pub fn remove_all(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let paths = find_all(dir)?;
    paths.iter().try_for_each(std::fs::remove_file)?;
    if !paths.is_empty() {
        std::fs::File::open(folder_of(dir))?.sync_all()?;
    }
    Ok(paths)
}
