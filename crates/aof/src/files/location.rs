//! The names of one server's files, and the lock that keeps others away from them.

use crate::format::error::{AofError, Operation};
use persist::disk::{Disk, Handle, Mode, parent};
use std::io;
use std::path::PathBuf;

/// Where the files are.
#[derive(Clone, Debug)]
pub struct Location {
    /// The directory: `appenddirname` inside `dir`.
    pub dir: PathBuf,
    /// The start of every file name: `appendfilename`.
    pub stem: String,
}

impl Location {
    /// Where Redis 6 and older keep their only file.
    pub fn single_file(&self) -> PathBuf {
        parent(&self.dir).join(&self.stem)
    }

    /// The path of the manifest.
    pub fn manifest(&self) -> PathBuf {
        self.dir.join(format!("{}.manifest", self.stem))
    }

    /// While this file exists, files without a manifest are leftovers of a first base, not data whose manifest was lost.
    pub(crate) fn first_base_marker(&self) -> PathBuf {
        self.dir.join(format!("temp-{}.first", self.stem))
    }

    pub(crate) fn next_manifest(&self) -> PathBuf {
        self.dir.join(format!("temp-{}.manifest", self.stem))
    }

    pub(crate) fn lock_file(&self) -> PathBuf {
        self.dir.join(format!("{}.lock", self.stem))
    }

    /// Keeps other servers and tools from changing the files until the handle is dropped. Unless the lock `is_required`, a file system
    /// without locks is used unprotected.
    ///
    /// # Errors
    /// If another process holds the lock, or the directory is not writable.
    pub fn lock(&self, disk: &dyn Disk, is_required: bool) -> Result<Handle, AofError> {
        let path = self.lock_file();
        // A snapshot is never changed, so a hard-linked copy of the directory may keep sharing it.
        let is_written = |name: &str| self.owns(name) && name.ends_with(".aof") || name == self.stem;
        match disk.lock_directory(&path, &is_written) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Err(AofError::Locked(path)),
            Err(error) if error.kind() == io::ErrorKind::Unsupported && is_required => {
                Err(AofError::NoLocks(path, error))
            }
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                disk.open(&path, Mode::Write).map_err(Operation::Open.on(&path))
            }
            result => result.map_err(Operation::Open.on(&path)),
        }
    }

    /// Whether a server with this `appendfilename` could have created a base or incremental file with this name.
    pub(crate) fn owns(&self, name: &str) -> bool {
        let parts = name.strip_prefix(&self.stem).and_then(|rest| rest.strip_prefix('.')?.split_once('.'));
        parts.is_some_and(|(seq, suffix)| {
            seq.parse::<u64>().is_ok() && ["base.rdb", "base.aof", "incr.aof"].contains(&suffix)
        })
    }
}
