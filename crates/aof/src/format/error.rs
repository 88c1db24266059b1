//! What can go wrong with the files, each error with the file and the place.

use base::private::Private;
use base::text::quoted;
use persist::RdbError;
use std::path::{Path, PathBuf};
use std::{fmt, io};

/// The error number of a sector that cannot be read.
const EIO: i32 = 5;

/// The disk operation that failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Opening or creating a file or the directory.
    Open,
    /// Reading a file or listing the directory.
    Read,
    /// Writing or truncating a file.
    Write,
    /// Syncing a file or the directory.
    Sync,
    /// Renaming a file.
    Rename,
    /// Removing a file.
    Remove,
}

impl Operation {
    /// Wraps the error of this operation on `path`.
    pub(crate) fn on(self, path: &Path) -> impl Fn(io::Error) -> AofError {
        move |error| AofError::Disk { operation: self, path: path.to_owned(), error }
    }
}

/// What is wrong with a line of a manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ManifestFault {
    /// The manifest names no file to load.
    Empty,
    /// The line is longer than 1024 bytes or has no end.
    LongLine,
    /// The line is not `file NAME seq N type T`.
    Format(Vec<u8>),
    /// The name leads out of the directory.
    Escapes(String),
    /// An earlier line has the same name.
    Doubled(String),
    /// This file is a second base.
    SecondBase(String),
    /// This file's sequence number is not above the previous one.
    OutOfOrder(String),
    /// This file's type is not `b`, `i` or `h`.
    UnknownType(String),
    /// The manifest of a member of a commit quorum leaves a file out, or its files do not join.
    Gap,
}

impl fmt::Display for ManifestFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Empty => f.write_str("Found an empty AOF manifest"),
            Self::LongLine => f.write_str("The AOF manifest file contains too long line, or one without a line feed"),
            Self::Format(line) => {
                write!(f, "Invalid AOF manifest file format: expected `file NAME seq N type T`, got {}", quoted(line))
            }
            Self::Escapes(name) => write!(f, "File can't be a path, just a filename: {name:?}"),
            Self::Doubled(name) => write!(f, "Found a file that is listed twice: {name:?}"),
            Self::SecondBase(name) => write!(f, "Found duplicate base file information: {name:?}"),
            Self::OutOfOrder(name) => write!(f, "Found a non-monotonic sequence number: {name:?}"),
            Self::UnknownType(name) => write!(f, "Unknown AOF file type: {name:?}"),
            Self::Gap => f.write_str("The listed files do not hold the whole history of this voter"),
        }
    }
}

/// Why a command cannot be replayed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// No command has this name.
    UnknownCommand(Vec<u8>),
    /// The command failed in a way that makes the rest of the file meaningless. The text is for the operator.
    Failed(String),
}

/// What is wrong with the contents of a file.
#[derive(Debug, PartialEq, Eq)]
pub enum Damage {
    /// The file ends inside a record or a transaction.
    Truncated,
    /// The bytes are not what the format requires.
    Unexpected {
        /// What had to come.
        expected: &'static str,
        /// The first bytes that came instead.
        got: Vec<u8>,
    },
    /// A command is not valid RESP.
    Protocol(resp::ProtocolError),
    /// The commands between two position marks do not match their checksum.
    Checksum {
        /// The checksum in the mark.
        expected: u32,
        /// The checksum of the bytes.
        got: u32,
    },
    /// The file as a whole does not match its checksum.
    Changed,
    /// The RDB part cannot be loaded.
    Preamble(Box<RdbError>),
    /// A command is well-formed, but this server cannot run it.
    Refused(Refusal),
}

/// Why the append-only file cannot be read or written.
#[derive(Debug)]
pub enum AofError {
    /// The operating system refused.
    Disk {
        /// What it refused.
        operation: Operation,
        /// The file or directory.
        path: PathBuf,
        /// Its reason.
        error: io::Error,
    },
    /// Another process holds this lock file.
    Locked(PathBuf),
    /// The file system of this lock file has no locks.
    NoLocks(PathBuf, io::Error),
    /// Somebody removed or replaced this file while the server was using it.
    Gone(PathBuf),
    /// This file holds data, but there is no manifest.
    Unlisted(PathBuf),
    /// This manifest is a mount point, so no rename can replace it.
    Mounted(PathBuf),
    /// The manifest is invalid.
    Manifest {
        /// The manifest.
        path: PathBuf,
        /// The line, counted from 1.
        line: usize,
        /// What is wrong with it.
        fault: ManifestFault,
    },
    /// A base or incremental file is damaged.
    Damaged {
        /// The file.
        path: PathBuf,
        /// The byte where the damaged record starts.
        offset: u64,
        /// The length of the part before it that holds only whole commands and transactions.
        intact: u64,
        /// What is wrong.
        damage: Damage,
    },
    /// Writing a snapshot into a new base failed.
    Base(persist::SinkError),
    /// The thread that runs the jobs could not start, or panicked.
    Thread,
}

impl AofError {
    /// Whether the same operation can succeed once somebody frees space.
    pub(crate) fn is_disk_full(&self) -> bool {
        use io::ErrorKind::{QuotaExceeded, StorageFull};
        matches!(self, Self::Disk { error, .. } if matches!(error.kind(), StorageFull | QuotaExceeded))
    }

    /// Whether an append has found no space. It has left the file as it was.
    pub(crate) fn is_append_without_space(&self) -> bool {
        matches!(self, Self::Disk { operation: Operation::Write, .. }) && self.is_disk_full()
    }

    /// Whether bytes that were written earlier may be missing from the disk.
    pub fn loses_data(&self) -> bool {
        matches!(self, Self::Disk { operation: Operation::Sync, .. } | Self::Gone(_) | Self::Thread)
    }
}

impl fmt::Display for AofError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Disk { operation, path, error } => {
                let verb = match operation {
                    Operation::Open => "opened",
                    Operation::Read => "read",
                    Operation::Write => "written",
                    Operation::Sync => "synced",
                    Operation::Rename => "renamed",
                    Operation::Remove => "removed",
                };
                write!(f, "{} can't be {verb}: {error}", path.display())
            }
            Self::NoLocks(path, error) => write!(
                f,
                "the file system can't lock {}: {error}. If no other process uses this append only file, allow that with `aof-require-lock no` (check-aof: --no-lock)",
                path.display()
            ),
            Self::Locked(path) => write!(
                f,
                "another process uses this append only file ({} is locked): stop it, or give each server its own dir, appenddirname or appendfilename",
                path.display()
            ),
            Self::Gone(path) => write!(f, "{} was removed, replaced or truncated", path.display()),
            Self::Unlisted(path) => write!(
                f,
                "{} holds data, but the manifest is missing: restore the manifest, or move the directory away to start without it",
                path.display()
            ),
            Self::Mounted(path) => write!(
                f,
                "{} is mounted by itself, so no rewrite could replace it: mount its whole directory instead",
                path.display()
            ),
            Self::Manifest { path, line, fault } => write!(f, "{}, line {line}: {fault}", path.display()),
            Self::Damaged { path, offset, damage, .. } => {
                let place = format!("reading the append only file {} at byte {offset}", path.display());
                match damage {
                    Damage::Truncated => {
                        write!(f, "Unexpected end of file {place}: the last command or transaction is incomplete")
                    }
                    Damage::Unexpected { expected, got } => {
                        write!(f, "Bad file format {place}: expected {expected}, got {}", Private(quoted(got)))
                    }
                    Damage::Protocol(error) => write!(f, "Bad file format {place}: {error}"),
                    Damage::Checksum { expected, got } => write!(
                        f,
                        "Bad file format {place}: expected checksum {expected:08x}, got {got:08x} (if you edited the file, delete the next #POS line)"
                    ),
                    Damage::Changed => write!(f, "{} does not match its checksum", path.display()),
                    Damage::Preamble(error) => write!(f, "Error reading the RDB base file {} {error}", path.display()),
                    Damage::Refused(Refusal::UnknownCommand(name)) => {
                        write!(f, "Unknown command '{}' {place}", name.escape_ascii())
                    }
                    Damage::Refused(Refusal::Failed(reason)) => write!(f, "Can't run a command {place}: {reason}"),
                }
            }
            Self::Base(error) => write!(f, "the new base file can't be written: {error}"),
            Self::Thread => f.write_str("the thread rk-aof panicked or could not be started"),
        }
    }
}

impl std::error::Error for AofError {}

pub(crate) fn is_bad_sector(error: &io::Error) -> bool {
    error.raw_os_error() == Some(EIO)
}
