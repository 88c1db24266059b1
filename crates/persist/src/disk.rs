//! The file system as the server sees it. Every file goes through [`Disk`], so a simulated disk can replace the real one.
//!
//! The traits promise only this much about a power loss:
//!
//! | operation | durable after |
//! |---|---|
//! | `write_at`, `truncate` | a later successful [`File::sync`] of that file |
//! | creating, `rename`, `remove`, `create_dir` | a later successful [`Disk::sync_dir`] of the directory that holds the name |
//!
//! A rename is atomic. After a failed `sync` the unsynced bytes may be lost for good, even if the next `sync` succeeds.

use crate::format::{AUX_SHARED, opcode};
use crate::{Sink, SinkError, Source, SourceError};
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt::Debug;
use std::ffi::OsString;
use std::io::{self, Read};
use std::path::Path;
use std::time::SystemTime;

/// How much of a snapshot is searched for the end of its header.
const HEADER_BYTES_MAX: u64 = 16 << 10;

/// What a file holds, which decides who may read it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Contents {
    /// A snapshot or a part of the append-only file. It may hold the password hashes of shared users, so others get no permission.
    /// The group keeps its permissions, because backup jobs read through it.
    Data,
    /// Anything else. The permissions are the operator's choice.
    Text,
}

impl Contents {
    /// What the snapshot in `file` holds. It counts as [`Self::Text`] only if its header proves that it has no shared users.
    pub fn of_snapshot(file: impl Read) -> Self {
        let mut header = Vec::new();
        if file.take(HEADER_BYTES_MAX).read_to_end(&mut header).is_err() {
            return Self::Data;
        }

        let position = |name: &[u8]| {
            let field = [&[opcode::AUX, name.len() as u8], name].concat();
            header.windows(field.len()).position(|bytes| bytes == field)
        };
        // Redis before 7.0 has another name for the last field.
        let Some(last_field) = position(b"aof-base").or_else(|| position(b"aof-preamble")) else { return Self::Data };
        if position(AUX_SHARED).is_some_and(|shared| shared < last_field) { Self::Data } else { Self::Text }
    }

    /// The part of these permissions that such a file may have.
    pub fn restrict(self, mode: u32) -> u32 {
        match self {
            Self::Data => mode & !0o007,
            Self::Text => mode,
        }
    }
}

/// An [`Appender`] that syncs incrementally does so after this many bytes, which keeps the final sync short.
const SYNC_BYTES: u64 = 4 << 20;

/// How to open a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// An existing file, for reading.
    Read,
    /// An existing file, for reading and writing.
    Write,
    /// A new, empty file with the default permissions. Whatever had the name is unlinked first.
    Create,
    /// A new, empty file that only its owner can read. Whatever had the name is unlinked first.
    CreatePrivate,
}

/// The metadata of a file or directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stat {
    /// The size in bytes.
    pub len: u64,
    /// Whether it is a regular file.
    pub is_file: bool,
    /// The time of the last write.
    pub modified: SystemTime,
    /// Device and inode: equal for two names or handles of the same file.
    pub identity: (u64, u64),
}

/// An open file that threads can share.
pub type Handle = Arc<dyn File>;

/// An open file. It has no position of its own: see [`Appender`] and [`Cursor`]. Errors are the operating system's.
pub trait File: Debug + Send + Sync {
    /// Reads from byte `at` on and returns how many bytes it read: 0 at the end of the file.
    fn read_at(&self, buffer: &mut [u8], at: u64) -> io::Result<usize>;
    /// Writes all of `bytes` from byte `at` on. After an error the file may hold some of them.
    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<()>;
    /// Sets the size in bytes.
    fn truncate(&self, len: u64) -> io::Result<()>;
    /// Makes the contents and the size durable.
    fn sync(&self) -> io::Result<()>;
    /// Frees the space of the first `len` bytes, which read as zeros afterwards.
    fn discard(&self, len: u64) -> io::Result<()>;
    /// The file's metadata.
    fn stat(&self) -> io::Result<Stat>;
    /// The free bytes on the file's disk.
    fn space(&self) -> io::Result<u64>;

    /// Asks that the next read of these bytes come from the disk, and not from a cache.
    fn uncache(&self, _bytes: core::ops::Range<u64>) {}

    /// Says that the whole file is about to be read in order, so that the kernel reads further ahead.
    fn read_ahead(&self) {}

    /// Fills `buffer` from byte `at` on, or fails if the file ends earlier.
    fn read_exact_at(&self, buffer: &mut [u8], at: u64) -> io::Result<()> {
        let mut filled = 0;
        while filled < buffer.len() {
            match self.read_at(&mut buffer[filled..], at + filled as u64)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                count => filled += count,
            }
        }
        Ok(())
    }
}

/// A file system. Errors are the operating system's.
pub trait Disk: Debug + Send + Sync {
    /// Opens or creates a file.
    fn open(&self, path: &Path, mode: Mode) -> io::Result<Handle>;
    /// Creates the file if necessary and locks it until the handle is dropped. Fails with `WouldBlock` if it is locked already.
    fn lock(&self, path: &Path) -> io::Result<Handle>;
    /// Moves a file, replacing what `to` named.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Unlinks a file. Open handles stay usable.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Creates a directory unless it exists. Its parent must exist.
    fn create_dir(&self, path: &Path) -> io::Result<()>;
    /// Makes the names in a directory durable.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// The names in a directory, in any order.
    fn list(&self, path: &Path) -> io::Result<Vec<OsString>>;
    /// The metadata of what `path` names, following links.
    fn stat(&self, path: &Path) -> io::Result<Stat>;

    /// As [`Disk::lock`], for a lock that guards its neighbours. If the directory is a hard-linked copy of another one,
    /// it first gets a lock of its own, and its own copy of each file for whose name `is_written` holds.
    fn lock_directory(&self, lock: &Path, _is_written: &dyn Fn(&str) -> bool) -> io::Result<Handle> {
        self.lock(lock)
    }

    /// Renames a finished [private](Mode::CreatePrivate) file over `old`. It gets the owner and the permissions of `old`, or those of a new
    /// file, where the disk keeps any.
    fn replace(&self, new: &Path, old: &Path) -> io::Result<()> {
        self.rename(new, old)
    }

    /// Reads a whole file.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        Cursor::new(self.open(path, Mode::Read)?).read_to_end(&mut bytes)?;
        Ok(bytes)
    }
}

/// The directory that holds `path`.
pub fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Turns "not found" into `None` and passes other errors on: an unreadable file is not a missing one.
pub fn found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Writes a new file from start to end.
#[derive(Debug)]
pub struct Appender {
    file: Handle,
    len: u64,
    /// The size at which it syncs next.
    sync_at: Option<u64>,
}

impl Appender {
    /// Appends to an empty file. With `syncs_incrementally` it syncs every 4 MiB; the final sync is always the caller's job.
    pub fn new(file: Handle, syncs_incrementally: bool) -> Self {
        Self { file, len: 0, sync_at: syncs_incrementally.then_some(SYNC_BYTES) }
    }

    /// The file.
    pub fn file(&self) -> &Handle {
        &self.file
    }

    /// Appends all of `bytes`.
    pub fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_at(bytes, self.len)?;
        self.len += bytes.len() as u64;
        if self.sync_at.is_some_and(|at| self.len >= at) {
            self.sync_at = Some(self.len + SYNC_BYTES);
            self.file.sync()?;
        }
        Ok(())
    }
}

impl io::Write for Appender {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.append(bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Sink for Appender {
    fn write(&mut self, bytes: &[u8]) -> Result<(), SinkError> {
        self.append(bytes).map_err(|error| SinkError::new(error.to_string()))
    }
}

/// Reads a file from start to end.
#[derive(Clone, Debug)]
pub struct Cursor {
    file: Handle,
    at: u64,
}

impl Cursor {
    /// A cursor at the first byte.
    pub fn new(file: Handle) -> Self {
        Self::at(file, 0)
    }

    /// A cursor at byte `at`.
    pub fn at(file: Handle, at: u64) -> Self {
        Self { file, at }
    }

    /// The position of the next byte.
    pub fn position(&self) -> u64 {
        self.at
    }
}

impl Read for Cursor {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read_at(buffer, self.at)?;
        self.at += count as u64;
        Ok(count)
    }
}

impl Source for Cursor {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize, SourceError> {
        Read::read(self, buffer).map_err(|error| SourceError::new(error.to_string()))
    }
}
