//! The parts of a stream that the store and the RDB codec share: ids, nodes of packed entries, counters, and groups as plain data.

#[cfg(any(test, debug_assertions, feature = "fuzz"))]
pub(crate) mod fuzz;
mod node;

use alloc::vec::Vec;
use core::fmt;
use core::ops::Deref;

pub use node::{Entries, NewEntry, Node, NodeError, StreamEntry};

/// The id of an entry. Entries are ordered by it.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId {
    /// Usually the time at which the entry was added, Unix milliseconds.
    pub ms: u64,
    /// Tells entries with the same `ms` apart.
    pub seq: u64,
}

impl StreamId {
    /// `0-0`, which no entry has.
    pub const MIN: StreamId = StreamId { ms: 0, seq: 0 };
    /// The greatest id.
    pub const MAX: StreamId = StreamId { ms: u64::MAX, seq: u64::MAX };

    /// The id as one number, in the same order.
    pub fn to_bits(self) -> u128 {
        u128::from(self.ms) << 64 | u128::from(self.seq)
    }

    /// The inverse of [`StreamId::to_bits`].
    pub fn from_bits(bits: u128) -> StreamId {
        StreamId { ms: (bits >> 64) as u64, seq: bits as u64 }
    }

    /// The next greater id, if there is one.
    pub fn successor(self) -> Option<StreamId> {
        self.to_bits().checked_add(1).map(StreamId::from_bits)
    }

    /// The next smaller id, if there is one.
    pub fn predecessor(self) -> Option<StreamId> {
        self.to_bits().checked_sub(1).map(StreamId::from_bits)
    }

    /// The id as `ms-seq`.
    #[inline]
    pub fn text(self) -> IdText {
        let (mut bytes, mut digits) = ([b'-'; 41], itoa::Buffer::new());
        let ms = digits.format(self.ms).as_bytes();
        bytes[..ms.len()].copy_from_slice(ms);
        let at = ms.len() + 1;
        let seq = digits.format(self.seq).as_bytes();
        bytes[at..at + seq.len()].copy_from_slice(seq);
        IdText { bytes, len: at + seq.len() }
    }
}

impl fmt::Debug for StreamId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.ms, self.seq)
    }
}

/// The text of an id, without an allocation.
#[derive(Clone, Copy, Debug)]
pub struct IdText {
    bytes: [u8; 41],
    len: usize,
}

impl Deref for IdText {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        &self.bytes[..self.len]
    }
}

/// What a stream records about its entries, past and present.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// How many entries it has.
    pub len: usize,
    /// The id of its first entry; `0-0` if it has none.
    pub first_id: StreamId,
    /// New entries must have a greater id.
    pub last_id: StreamId,
    /// The greatest id that `XDEL` has removed; `0-0` if none. Trimming does not count.
    pub max_deleted_id: StreamId,
    /// How many entries were ever added; at least `len`.
    pub entries_added: i64,
}

/// How far a group has read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The id of the last entry delivered.
    pub last_id: StreamId,
    /// How many entries were ever added up to that one, if known; not negative.
    pub entries_read: Option<i64>,
}

impl Counters {
    /// Whether an entry with this id or a greater one may have been deleted from behind the first entry.
    fn has_gap_from(&self, id: StreamId) -> bool {
        self.len > 0 && self.max_deleted_id >= id.max(self.first_id)
    }

    /// How many entries were ever added up to `id`. It is known only at the ends of the stream.
    pub fn added_up_to(&self, id: StreamId) -> Option<i64> {
        if self.entries_added == 0 || id == self.last_id || (self.len == 0 && id < self.last_id) {
            return Some(self.entries_added);
        }
        let is_known = id <= self.first_id && !self.has_gap_from(StreamId::MIN);
        is_known.then(|| self.entries_added - self.len as i64 + i64::from(id == self.first_id))
    }

    /// A group's count of entries read, unless entries that it has not read may have been deleted or trimmed.
    fn reliable_count(&self, progress: Progress) -> Option<i64> {
        progress.entries_read.filter(|_| progress.last_id >= self.first_id && !self.has_gap_from(progress.last_id))
    }

    /// A group's progress, counted anew if it has read more entries than were ever added. That would make its lag negative.
    pub fn corrected(&self, progress: Progress) -> Progress {
        if progress.entries_read <= Some(self.entries_added) {
            return progress;
        }
        Progress { entries_read: self.added_up_to(progress.last_id), ..progress }
    }

    /// A group's progress after its next entry, `id`, has been delivered.
    #[inline]
    pub fn advance(&self, progress: Progress, id: StreamId) -> Progress {
        let counted = self.reliable_count(progress).map(|read| read.saturating_add(1));
        self.corrected(Progress { last_id: id, entries_read: counted.or_else(|| self.added_up_to(id)) })
    }

    /// How many entries a group has yet to read, as Redis 8 reports it; `None` where deletions make that unknown.
    pub fn lag(&self, progress: Progress) -> Option<i64> {
        if self.len == 0 {
            return Some(0);
        }
        let counted = self.reliable_count(progress);
        Some(self.entries_added - counted.or_else(|| self.added_up_to(progress.last_id))?)
    }
}

/// An entry that was delivered to a consumer and not acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delivery {
    /// The entry, which may have been deleted since.
    pub id: StreamId,
    /// When it was last delivered, Unix milliseconds.
    pub time_ms: i64,
    /// How often it was delivered; not negative.
    pub count: i64,
}

/// When a consumer was last heard of, Unix milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Activity {
    /// Its last attempt to read or claim.
    pub seen_ms: i64,
    /// The last attempt that gave it a pending entry, if any.
    pub active_ms: Option<i64>,
}

/// A consumer on its way to or from a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedConsumer {
    /// Its name, unique in the group.
    pub name: Vec<u8>,
    /// When it was last heard of.
    pub activity: Activity,
    /// The ids of its pending entries.
    pub pending: Vec<StreamId>,
}

/// A group on its way to or from a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedGroup {
    /// Its name, unique in the stream.
    pub name: Vec<u8>,
    /// How far it has read.
    pub progress: Progress,
    /// Its pending entries in the order of their ids. Each is in exactly one consumer's list, or in `released`.
    pub pending: Vec<Delivery>,
    /// Its consumers.
    pub consumers: Vec<SavedConsumer>,
    /// The pending entries without an owner, in the order in which `XNACK` released them.
    pub released: Vec<StreamId>,
}

/// How long a stream remembers the tokens of `XADD … IDMP`, and how many.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    /// Seconds after the time in the entry's id.
    pub duration_s: u32,
    /// Tokens for each producer.
    pub max_size: u32,
}

impl Window {
    /// The defaults of `stream-idmp-duration` and `stream-idmp-maxsize`.
    pub const DEFAULT: Window = Window { duration_s: 100, max_size: 100 };
    /// The greatest values. The least are 1.
    pub const MAX: Window = Window { duration_s: 86_400, max_size: 10_000 };
}

/// A producer of idempotent entries on its way to or from a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedProducer {
    /// Its name, unique in the stream.
    pub name: Vec<u8>,
    /// Its distinct tokens with the ids of their entries, oldest first.
    pub tokens: Vec<(Vec<u8>, StreamId)>,
}

/// A stream's idempotence state on its way to or from a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedIdempotence {
    /// The stream's settings.
    pub window: Window,
    /// The producers that have tokens.
    pub producers: Vec<SavedProducer>,
    /// How many tokens were ever recorded; not negative.
    pub added: i64,
    /// How many duplicates were ever recognized; not negative.
    pub duplicates: i64,
}

impl SavedIdempotence {
    /// The state of a stream that has never had a token.
    pub fn unused(window: Window) -> SavedIdempotence {
        SavedIdempotence { window, producers: Vec::new(), added: 0, duplicates: 0 }
    }
}

/// The newest feature that a stream uses, which decides its RDB type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StreamFormat {
    /// Redis 7.0 can hold it.
    Plain,
    /// It has idempotence state (Redis 8.6).
    Idempotent,
    /// It has pending entries without an owner (Redis 8.8).
    Released,
}
