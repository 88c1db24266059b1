//! The names of objects. A name has all that the catalog needs, so a listing of the store is its only index.
//!
//! ```text
//!   base/TIME-SCOPE-ID-OFFSET.base|late
//!   stream/FIRST-LAST-SCOPE-ID-START-END[-PARENT].timely|late
//!   cuts/FIRST-LAST.timely|late
//!   archivers/RUNSERIAL.note
//! ```

use repl::{OFFSET_MAX, ReplicationId};
use std::cmp::Ordering;
use std::fmt;

/// The folders of an archive.
pub const FOLDERS: [&str; 3] = ["base", "stream", "cuts"];
/// The folder of the archivers' notes.
pub const NOTE_FOLDER: &str = "archivers";
/// The object that marks a folder or bucket as an archive. No restore needs the marker.
pub const MARKER: &str = "rekindle-archive";
/// The content of the [`MARKER`].
pub const MARKER_TEXT: &str = "This is an archive of `rekindle archive run`. Read it with `rekindle archive list`.\n";
/// The greatest time in a name: thirteen digits of Unix milliseconds.
pub const TIME_MAX_MS: i64 = 9_999_999_999_999;

/// Whose data a stream carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// A server or a group, which has all keys.
    Server,
    /// One shard of a cluster. Only cuts say which of its keys count.
    Shard,
}

/// A point in a replication stream: the data after `offset` bytes of the history `id`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The replication ID.
    pub id: ReplicationId,
    /// The replication offset.
    pub offset: u64,
}

/// A range of time in Unix milliseconds, including both ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Period {
    /// Its beginning.
    pub first_ms: i64,
    /// Its end.
    pub last_ms: i64,
    /// The archiver was never behind by more than [`crate::SLACK_MS`], so each moment of the period can be restored.
    pub is_timely: bool,
}

/// The name of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Base {
    /// When the server announced the snapshot. The snapshot holds no later write.
    pub at_ms: i64,
    /// Whether the snapshot is of a whole server or of a shard.
    pub scope: Scope,
    /// The snapshot's position in the replication stream.
    pub position: Position,
    /// The snapshot is known to have the data as of `at_ms`. A late snapshot may be older, and serves only to restore later moments.
    pub is_timely: bool,
}

/// The name of a piece of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Segment {
    /// When its bytes arrived.
    pub period: Period,
    /// Whether the stream is of a whole server or of a shard.
    pub scope: Scope,
    /// The replication ID.
    pub id: ReplicationId,
    /// The offset before its first byte.
    pub start: u64,
    /// The offset after its last byte.
    pub end: u64,
    /// The previous replication ID, if the stream changed its ID at `start`. Both histories have the same data at that offset.
    pub parent: Option<ReplicationId>,
}

/// The name of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Name {
    /// An RDB file.
    Base(Base),
    /// Bytes of a stream, with marks of time.
    Segment(Segment),
    /// The cuts of a cluster during this period.
    Cuts(Period),
}

/// The name of an archiver's note.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NoteName {
    /// The random number of the archiver's run.
    pub run: u32,
    /// Orders the notes of one run. It grows only in a store that refuses to overwrite a note.
    pub serial: u32,
}

impl NoteName {
    /// Parses a name. Only the exact text that `Display` writes is accepted.
    pub fn parse(text: &str) -> Option<Self> {
        let digits = text.strip_prefix(NOTE_FOLDER)?;
        let run = u32::from_str_radix(digits.get(1..9)?, 16).ok()?;
        let serial = u32::from_str_radix(digits.get(9..17)?, 16).ok()?;
        let name = Self { run, serial };
        (name.to_string() == text).then_some(name)
    }
}

impl fmt::Display for NoteName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{NOTE_FOLDER}/{:08x}{:08x}.note", self.run, self.serial)
    }
}

impl Period {
    /// Whether the moment is in the period.
    pub fn contains(&self, at_ms: i64) -> bool {
        (self.first_ms..=self.last_ms).contains(&at_ms)
    }

    fn includes(&self, other: &Self) -> bool {
        self.contains(other.first_ms) && self.contains(other.last_ms) && self.is_timely == other.is_timely
    }

    fn extension(&self) -> &'static str {
        if self.is_timely { "timely" } else { "late" }
    }
}

impl Segment {
    /// The position before its first byte.
    pub fn first(&self) -> Position {
        Position { id: self.id, offset: self.start }
    }

    /// The position after its last byte.
    pub fn last(&self) -> Position {
        Position { id: self.id, offset: self.end }
    }
}

impl Name {
    /// Parses a name. Only the exact text that `Display` writes is accepted.
    pub fn parse(text: &str) -> Option<Self> {
        let (folder, file) = text.split_once('/')?;
        let (stem, extension) = file.split_once('.')?;
        let fields: Vec<&str> = stem.splitn(8, '-').collect();
        let period = |first, last| {
            let period = Period { first_ms: time(first)?, last_ms: time(last)?, is_timely: extension == "timely" };
            (period.first_ms <= period.last_ms).then_some(period)
        };
        let name = match (folder, &fields[..]) {
            ("base", [at, whose, history, at_offset]) => Self::Base(Base {
                at_ms: time(at)?,
                scope: scope(whose)?,
                position: Position { id: id(history)?, offset: offset(at_offset)? },
                is_timely: extension == "base",
            }),
            ("stream", [first, last, whose, history, start, end, parent @ ..]) => {
                let segment = Segment {
                    period: period(first, last)?,
                    scope: scope(whose)?,
                    id: id(history)?,
                    start: offset(start)?,
                    end: offset(end)?,
                    parent: parent.first().and_then(|parent| id(parent)),
                };
                if segment.start > segment.end || segment.parent == Some(segment.id) {
                    return None;
                }
                Self::Segment(segment)
            }
            ("cuts", [first, last]) => Self::Cuts(period(first, last)?),
            _ => return None,
        };
        (name.to_string() == text).then_some(name)
    }

    /// The time that the object covers.
    pub fn period(&self) -> Period {
        match self {
            Self::Base(base) => Period { first_ms: base.at_ms, last_ms: base.at_ms, is_timely: base.is_timely },
            Self::Segment(segment) => segment.period,
            Self::Cuts(period) => *period,
        }
    }

    /// The end position and the scope of a base or a segment.
    pub fn end(&self) -> Option<(Position, Scope)> {
        match self {
            Self::Base(base) => Some((base.position, base.scope)),
            Self::Segment(segment) => Some((segment.last(), segment.scope)),
            Self::Cuts(_) => None,
        }
    }

    /// Whether this object differs from `other`, and can restore everything that `other` can.
    pub fn replaces(&self, other: &Self) -> bool {
        self != other
            && match (self, other) {
                (Self::Segment(own), Self::Segment(other)) => {
                    let has_link = other.parent.is_none() || (own.parent, own.start) == (other.parent, other.start);
                    (own.id, own.scope) == (other.id, other.scope)
                        && own.start <= other.start
                        && other.end <= own.end
                        && own.period.includes(&other.period)
                        && has_link
                }
                (Self::Cuts(own), Self::Cuts(other)) => own.includes(other),
                (Self::Base(_) | Self::Segment(_) | Self::Cuts(_), _) => false,
            }
    }

    /// The sort key: all fields, with the time first.
    fn key(&self) -> (Period, u8, u64, u64, Option<Scope>, &str, &str) {
        match self {
            Self::Base(Base { scope, position, .. }) => {
                (self.period(), 0, position.offset, position.offset, Some(*scope), position.id.as_str(), "")
            }
            Self::Segment(Segment { period, scope, id, start, end, parent }) => {
                (*period, 1, *start, *end, Some(*scope), id.as_str(), parent.as_ref().map_or("", ReplicationId::as_str))
            }
            Self::Cuts(period) => (*period, 2, 0, 0, None, "", ""),
        }
    }
}

impl Ord for Name {
    fn cmp(&self, other: &Self) -> Ordering {
        self.key().cmp(&other.key())
    }
}

impl PartialOrd for Name {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

fn time(text: &str) -> Option<i64> {
    text.parse().ok().filter(|ms| (0..=TIME_MAX_MS).contains(ms))
}

fn offset(text: &str) -> Option<u64> {
    text.parse().ok().filter(|offset| *offset <= OFFSET_MAX)
}

fn id(text: &str) -> Option<ReplicationId> {
    ReplicationId::parse(text.as_bytes())
}

fn scope(text: &str) -> Option<Scope> {
    [Scope::Server, Scope::Shard].into_iter().find(|scope| scope.word() == text)
}

impl Scope {
    fn word(self) -> &'static str {
        match self {
            Self::Server => "server",
            Self::Shard => "shard",
        }
    }
}

/// The first characters of a replication ID, for messages to the operator.
pub fn short(id: &ReplicationId) -> &str {
    &id.as_str()[..8]
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", short(&self.id), self.offset)
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Base(Base { at_ms, scope, position, is_timely }) => {
                let extension = if *is_timely { "base" } else { "late" };
                write!(f, "base/{at_ms:013}-{}-{}-{}.{extension}", scope.word(), position.id, position.offset)
            }
            Self::Segment(Segment { period, scope, id, start, end, parent }) => {
                write!(f, "stream/{:013}-{:013}-{}-{id}-{start}-{end}", period.first_ms, period.last_ms, scope.word())?;
                if let Some(parent) = parent {
                    write!(f, "-{parent}")?;
                }
                write!(f, ".{}", period.extension())
            }
            Self::Cuts(period) => {
                write!(f, "cuts/{:013}-{:013}.{}", period.first_ms, period.last_ms, period.extension())
            }
        }
    }
}
