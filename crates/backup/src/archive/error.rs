//! Why a command on an archive has failed.

use super::words::{self, time};
use archive::Position;
use archive::catalog::Hole;
use archive::error::{Fault, StoreError};
use archive::name::short;
use base::text::as_line;
use std::path::PathBuf;
use std::{fmt, io};

/// What keeps a position from being rebuilt.
#[derive(Debug)]
pub enum Loss {
    /// An object is damaged or has vanished.
    Object(Fault),
    /// Objects are missing between others.
    Hole(Box<Hole>),
    /// Objects are missing on the way to this position.
    Before(Position),
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Object(fault) => fault.fmt(f),
            Self::Hole(hole) => f.write_str(&words::hole(hole)),
            Self::Before(position) => write!(f, "the segment or base that leads to offset {position} is missing"),
        }
    }
}

/// Why a command on an archive has failed.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    /// An argument or the environment is wrong, as the text says.
    #[error("{}", as_line(.0))]
    Usage(String),
    /// The store has failed.
    #[error("{0}")]
    Store(#[from] StoreError),
    /// The archive at this place has nothing to restore.
    #[error("{} has no moment that can be restored", as_line(.0))]
    Empty(String),
    /// The archive has the shards of a cluster, and no cut.
    #[error(
        "the cuts are missing, and a cluster cannot be restored without them. Either the objects in cuts/ were deleted, or the archiver has not reached all shards yet"
    )]
    NoCuts,
    /// The data has only so many slots of a cluster, although its objects are named as those of a whole server.
    #[error(
        "this data is only one shard, with {0} of 16384 slots: the archiver had not caught up after the cluster \
         became a group again, or it is of an earlier release and has missed the conversion to shards. Run an archiver \
         of this release. Restore an earlier moment with --to, or this part with --slots or --allow-missing-slots"
    )]
    OneShard(usize),
    /// The archive does not offer the moment.
    #[error("the archive does not have the moment {}{}", time(*at_ms), nearest(*before_ms, *after_ms))]
    NotOffered {
        /// The moment, Unix milliseconds.
        at_ms: i64,
        /// The nearest one before it.
        before_ms: Option<i64>,
        /// The nearest one after it.
        after_ms: Option<i64>,
    },
    /// The moment fits the chains that end at these positions.
    #[error("the moment fits {} chains with different data. Choose one: {}", .0.len(), choices(.0))]
    Ambiguous(Vec<Position>),
    /// No write begins at this position.
    #[error("no write begins at {0}: take an offset from `rekindle archive log`")]
    NoWrite(Position),
    /// The write is one shard's flush, and another shard had its own before.
    #[error(
        "another shard was flushed just before this one, so its keys would be missing. Use --before {first}. If that flush is to stay, use --to {}",
        time(at_ms - 1)
    )]
    FlushedEarlier {
        /// The position of the first of those flushes.
        first: Position,
        /// When the write arrived, Unix milliseconds.
        at_ms: i64,
    },
    /// The archive is damaged on the way to the moment.
    #[error("{}", damaged(losses, *reachable_ms))]
    Damaged {
        /// The damage.
        losses: Vec<Loss>,
        /// The last moment before it that can still be restored.
        reachable_ms: Option<i64>,
    },
    /// The bytes at this position are intact, and cannot be loaded or run, for this reason.
    #[error("the data at offset {} cannot be replayed: {}", .0, as_line(.1))]
    Replay(Position, String),
    /// A check has found so many problems, and has printed them.
    #[error("not all of the archive can be restored: {}", words::count(*.0, "problem"))]
    Problems(usize),
    /// The source cannot be archived, for this reason.
    #[error("{}", as_line(.0))]
    Source(String),
    /// The archive at this place belongs to another group than the source, for this reason.
    #[error(
        "{} is the archive of another group. {}. Choose another destination, or hand the archive over with --accept-new-history",
        as_line(.0), as_line(.1)
    )]
    Unrelated(String, String),
    /// Another archiver is storing the original of the source.
    #[error(
        "another archiver is storing {} here, and this source looks like a copy of that one. Choose another destination. If that archiver was killed, add --accept-new-history or wait until {}",
        as_line(stored), time(*until_ms)
    )]
    Taken {
        /// That archiver's source.
        stored: String,
        /// When it counts as dead, Unix milliseconds.
        until_ms: i64,
    },
    /// The archiver of this source has other servers, although the names are the same.
    #[error(
        "another archiver was seen storing other servers here, as {}, so this source looks like a copy of those. \
         Choose another destination. If this source has replaced them, stop that archiver and add --accept-new-history once",
        as_line(.0)
    )]
    Namesake(String),
    /// The spool cannot be used.
    #[error("the spool {}: {}. --spool names another directory", .0.display(), .1)]
    Spool(PathBuf, io::Error),
    /// The archiver has stopped while so many objects wait in this spool.
    #[error(
        "stopped with {} not in the store. The next start uploads the rest from {}",
        words::count(*.0, "object"), .1.display()
    )]
    Unsent(usize, PathBuf),
    /// So many objects in this spool continue an archive, and the store is empty.
    #[error(
        "the store is empty, but the spool {} has {} of an archive there. Mount its volume, or add --accept-new-history to drop the spool's writes",
        .1.display(), words::count(*.0, "object")
    )]
    Stranded(usize, PathBuf),
    /// The system has refused a thread, a signal handler or the output.
    #[error("{0}")]
    System(io::Error),
}

/// The end of a sentence about a moment that the archive lacks.
fn nearest(before_ms: Option<i64>, after_ms: Option<i64>) -> String {
    match (before_ms.map(time), after_ms.map(time)) {
        (Some(before), Some(after)) => format!(
            ", which is in a gap: the nearest moments are {before} and {after}. `rekindle archive list` explains the gap"
        ),
        (Some(before), None) => format!(
            ": its last moment is {before}. Either nothing was written since, or the archiver was not running. Leave out --to for the latest data"
        ),
        (None, Some(after)) => format!(": its first moment is {after}"),
        (None, None) => String::new(),
    }
}

fn choices(ends: &[Position]) -> String {
    let choice = |end: &Position| format!("--chain {} (at offset {})", short(&end.id), end.offset);
    ends.iter().map(choice).collect::<Vec<_>>().join(", ")
}

fn damaged(losses: &[Loss], reachable_ms: Option<i64>) -> String {
    let losses: String = losses.iter().map(|loss| format!("{loss}. ")).collect();
    match reachable_ms {
        Some(at_ms) => format!("{losses}The last moment before the damage is still reachable: --to {}", time(at_ms)),
        None => format!("{losses}No earlier moment is reachable"),
    }
}
