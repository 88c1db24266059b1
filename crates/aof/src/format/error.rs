//! What can go wrong with the files, each error with the file and the place.

use base::private::Private;
use base::text::quoted;
use persist::RdbError;
use std::io;
use std::path::{Path, PathBuf};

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
    fn participle(self) -> &'static str {
        match self {
            Self::Open => "opened",
            Self::Read => "read",
            Self::Write => "written",
            Self::Sync => "synced",
            Self::Rename => "renamed",
            Self::Remove => "removed",
        }
    }

    /// Wraps the error of this operation on `path`.
    pub(crate) fn on(self, path: &Path) -> impl Fn(io::Error) -> AofError {
        move |error| AofError::Disk { operation: self, path: path.to_owned(), error }
    }
}

/// What is wrong with a line of a manifest.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ManifestFault {
    /// The manifest names no file to load.
    #[error("Found an empty AOF manifest")]
    Empty,
    /// The line is longer than 1024 bytes or has no end.
    #[error("The AOF manifest file contains too long line, or one without a line feed")]
    LongLine,
    /// The line is not `file NAME seq N type T`.
    #[error("Invalid AOF manifest file format: expected `file NAME seq N type T`, got {}", quoted(.0))]
    Format(Vec<u8>),
    /// The name leads out of the directory.
    #[error("File can't be a path, just a filename: {0:?}")]
    Escapes(String),
    /// An earlier line has the same name.
    #[error("Found a file that is listed twice: {0:?}")]
    Doubled(String),
    /// This file is a second base.
    #[error("Found duplicate base file information: {0:?}")]
    SecondBase(String),
    /// This file's sequence number is not above the previous one.
    #[error("Found a non-monotonic sequence number: {0:?}")]
    OutOfOrder(String),
    /// This file's type is not `b`, `i` or `h`.
    #[error("Unknown AOF file type: {0:?}")]
    UnknownType(String),
    /// The manifest of a member of a commit quorum leaves a file out, or its files do not join.
    #[error("The listed files do not hold the whole history of this voter")]
    Gap,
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
    /// Padding stands where the file shows that data belongs.
    Hole,
    /// The file as a whole does not match its checksum.
    Changed,
    /// The RDB part cannot be loaded.
    Preamble(Box<RdbError>),
    /// A command is well-formed, but this server cannot run it.
    Refused(Refusal),
}

impl Damage {
    fn words(&self, path: &Path, offset: u64) -> String {
        let place = format!("reading the append only file {} at byte {offset}", path.display());
        match self {
            Self::Truncated => format!("Unexpected end of file {place}: the last command or transaction is incomplete"),
            Self::Unexpected { expected, got } => {
                format!("Bad file format {place}: expected {expected}, got {}", Private(quoted(got)))
            }
            Self::Protocol(error) => format!("Bad file format {place}: {error}"),
            Self::Checksum { expected, got } => format!(
                "Bad file format {place}: expected checksum {expected:08x}, got {got:08x} (if you edited the file, delete the next #POS line)"
            ),
            Self::Hole => format!(
                "Bad file format {place}: padding stands in the place of writes. A power loss or a copy of a running \
                 server's file leaves such a hole under `aof-padding yes` (if you edited the file, delete the lines \
                 that begin with ##)"
            ),
            Self::Changed => format!("{} does not match its checksum", path.display()),
            Self::Preamble(error) => format!("Error reading the RDB base file {} {error}", path.display()),
            Self::Refused(Refusal::UnknownCommand(name)) => {
                format!("Unknown command '{}' {place}", name.escape_ascii())
            }
            Self::Refused(Refusal::Failed(reason)) => format!("Can't run a command {place}: {reason}"),
        }
    }
}

/// Why the append-only file cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum AofError {
    /// The operating system refused.
    #[error("{} can't be {}: {error}", path.display(), operation.participle())]
    Disk {
        /// What it refused.
        operation: Operation,
        /// The file or directory.
        path: PathBuf,
        /// Its reason.
        error: io::Error,
    },
    /// Another process holds this lock file.
    #[error(
        "another process uses this append only file ({} is locked): stop it, or give each server its own dir, appenddirname or appendfilename",
        .0.display()
    )]
    Locked(PathBuf),
    /// The file system of this lock file has no locks.
    #[error(
        "the file system can't lock {}: {}. If no other process uses this append only file, allow that with `aof-require-lock no` (check-aof: --no-lock)",
        .0.display(), .1
    )]
    NoLocks(PathBuf, io::Error),
    /// Somebody removed or replaced this file while the server was using it.
    #[error("{} was removed, replaced or truncated", .0.display())]
    Gone(PathBuf),
    /// This file holds data, but there is no manifest.
    #[error(
        "{} holds data, but the manifest is missing: restore the manifest, or move the directory away to start without it",
        .0.display()
    )]
    Unlisted(PathBuf),
    /// This manifest is a mount point, so no rename can replace it.
    #[error("{} is mounted by itself, so no rewrite could replace it: mount its whole directory instead", .0.display())]
    Mounted(PathBuf),
    /// The manifest is invalid.
    #[error("{}, line {line}: {fault}", path.display())]
    Manifest {
        /// The manifest.
        path: PathBuf,
        /// The line, counted from 1.
        line: usize,
        /// What is wrong with it.
        fault: ManifestFault,
    },
    /// A base or incremental file is damaged.
    #[error("{}", damage.words(path, *offset))]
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
    #[error("the new base file can't be written: {0}")]
    Base(persist::SinkError),
    /// The thread that runs the jobs could not start, or panicked.
    #[error("the thread rk-aof panicked or could not be started")]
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

pub(crate) fn is_bad_sector(error: &io::Error) -> bool {
    error.raw_os_error() == Some(EIO)
}
