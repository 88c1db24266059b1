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
#[derive(Debug)]
pub enum ArchiveError {
    /// An argument or the environment is wrong, as the text says.
    Usage(String),
    /// The store has failed.
    Store(StoreError),
    /// The archive at this place has nothing to restore.
    Empty(String),
    /// The archive has the shards of a cluster, and no cut.
    NoCuts,
    /// The data has only so many slots of a cluster, although its objects are named as those of a whole server.
    OneShard(usize),
    /// The archive does not offer the moment.
    NotOffered {
        /// The moment, Unix milliseconds.
        at_ms: i64,
        /// The nearest one before it.
        before_ms: Option<i64>,
        /// The nearest one after it.
        after_ms: Option<i64>,
    },
    /// The moment fits the chains that end at these positions.
    Ambiguous(Vec<Position>),
    /// No write begins at this position.
    NoWrite(Position),
    /// The write is one shard's flush, and another shard had its own before.
    FlushedEarlier {
        /// The position of the first of those flushes.
        first: Position,
        /// When the write arrived, Unix milliseconds.
        at_ms: i64,
    },
    /// The archive is damaged on the way to the moment.
    Damaged {
        /// The damage.
        losses: Vec<Loss>,
        /// The last moment before it that can still be restored.
        reachable_ms: Option<i64>,
    },
    /// The bytes at this position are intact, and cannot be loaded or run, for this reason.
    Replay(Position, String),
    /// A check has found so many problems, and has printed them.
    Problems(usize),
    /// The source cannot be archived, for this reason.
    Source(String),
    /// The archive at this place belongs to another group than the source, for this reason.
    Unrelated(String, String),
    /// Another archiver is storing the original of the source.
    Taken {
        /// That archiver's source.
        source: String,
        /// When it counts as dead, Unix milliseconds.
        until_ms: i64,
    },
    /// The archiver of this source has other servers, although the names are the same.
    Namesake(String),
    /// The spool cannot be used.
    Spool(PathBuf, io::Error),
    /// The archiver has stopped while so many objects wait in this spool.
    Unsent(usize, PathBuf),
    /// So many objects in this spool continue an archive, and the store is empty.
    Stranded(usize, PathBuf),
    /// The system has refused a thread, a signal handler or the output.
    System(io::Error),
}

impl From<StoreError> for ArchiveError {
    fn from(error: StoreError) -> Self {
        Self::Store(error)
    }
}

impl fmt::Display for ArchiveError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Usage(text) | Self::Source(text) => f.write_str(&as_line(text)),
            Self::Store(error) => error.fmt(f),
            Self::Empty(place) => write!(f, "{} has no moment that can be restored", as_line(place)),
            Self::NoCuts => f.write_str(
                "the cuts are missing, and a cluster cannot be restored without them. Either the objects in cuts/ were deleted, or the archiver has not reached all shards yet",
            ),
            Self::OneShard(slots) => write!(f,
                "this data is only one shard, with {slots} of 16384 slots: an archiver of an earlier release has missed the \
                 conversion. Upgrade and restart the archiver. Restore an earlier moment with --to, or this part with --slots \
                 or --allow-missing-slots"
            ),
            Self::NotOffered { at_ms, before_ms, after_ms } => {
                write!(f, "the archive does not have the moment {}", time(*at_ms))?;
                match (before_ms, after_ms) {
                    (Some(before), Some(after)) => write!(
                        f,
                        ", which is in a gap: the nearest moments are {} and {}. `rekindle archive list` explains the gap",
                        time(*before),
                        time(*after)
                    ),
                    (Some(before), None) => write!(
                        f,
                        ": its last moment is {}. Either nothing was written since, or the archiver was not running. Leave out --to for the latest data",
                        time(*before)
                    ),
                    (None, Some(after)) => write!(f, ": its first moment is {}", time(*after)),
                    (None, None) => Ok(()),
                }
            }
            Self::Ambiguous(ends) => {
                let choices: Vec<String> =
                    ends.iter().map(|end| format!("--chain {} (at offset {})", short(&end.id), end.offset)).collect();
                write!(
                    f,
                    "the moment fits {} chains with different data. Choose one: {}",
                    ends.len(),
                    choices.join(", ")
                )
            }
            Self::NoWrite(position) => {
                write!(f, "no write begins at {position}: take an offset from `rekindle archive log`")
            }
            Self::FlushedEarlier { first, at_ms } => write!(
                f,
                "another shard was flushed just before this one, so its keys would be missing. Use --before {first}. If that flush is to stay, use --to {}",
                time(at_ms - 1)
            ),
            Self::Damaged { losses, reachable_ms } => {
                losses.iter().try_for_each(|loss| write!(f, "{loss}. "))?;
                match reachable_ms {
                    Some(at_ms) => {
                        write!(f, "The last moment before the damage is still reachable: --to {}", time(*at_ms))
                    }
                    None => f.write_str("No earlier moment is reachable"),
                }
            }
            Self::Replay(position, why) => {
                write!(f, "the data at offset {position} cannot be replayed: {}", as_line(why))
            }
            Self::Problems(count) => write!(f, "not all of the archive can be restored: {}", words::count(*count, "problem")),
            Self::Unrelated(place, why) => write!(
                f,
                "{} is the archive of another group. {}. Choose another destination, or hand the archive over with --accept-new-history",
                as_line(place),
                as_line(why)
            ),
            Self::Taken { source, until_ms } => write!(
                f,
                "another archiver is storing {} here, and this source looks like a copy of that one. Choose another destination. If that archiver was killed, add --accept-new-history or wait until {}",
                as_line(source),
                time(*until_ms)
            ),
            Self::Namesake(source) => write!(
                f,
                "another archiver was seen storing other servers here, as {}, so this source looks like a copy of those. \
                 Choose another destination. If this source has replaced them, stop that archiver and add --accept-new-history once",
                as_line(source)
            ),
            Self::Spool(path, error) => {
                write!(f, "the spool {}: {error}. --spool names another directory", path.display())
            }
            Self::Unsent(count, path) => write!(
                f,
                "stopped with {} not in the store. The next start uploads the rest from {}",
                words::count(*count, "object"),
                path.display()
            ),
            Self::Stranded(count, path) => write!(
                f,
                "the store is empty, but the spool {} has {} of an archive there. Mount its volume, or add --accept-new-history to drop the spool's writes",
                path.display(),
                words::count(*count, "object")
            ),
            Self::System(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for ArchiveError {}
