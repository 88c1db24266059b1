//! The index of streams that may have idempotence state or released entries. A save finds its RDB version through it, and the timer
//! finds tokens that have expired, without scanning the keys.
//!
//! ```text
//!   index:  "jobs"   "orders" @900        a trie of names; the time is when to look for expired tokens
//! ```
//! Every such stream is listed; a listed one may have become plain again. The database maintains the index as keys come and go;
//! whoever gives a stream such state in place calls [`Db::note_stream`].

use super::Db;
use crate::entry::{Entry, EntryRef};
use crate::hasher::{KeyHash, Order, hash};
use crate::stream::StreamFormat;
use crate::trie::Trie;
use crate::value::{ValueMut, ValueRef};

/// A visit looks at all producers of a stream, so two visits are at least this far apart.
const VISIT_GAP_MS: i64 = 500;

#[derive(Clone, Debug, Default)]
pub(crate) struct StreamIndex(Trie);

#[inline]
fn format(entry: EntryRef<'_>) -> StreamFormat {
    if let ValueRef::Stream(stream) = entry.value() { stream.format() } else { StreamFormat::Plain }
}

impl StreamIndex {
    #[inline]
    pub(super) fn add(&mut self, entry: &Entry) {
        if format(entry.view()) != StreamFormat::Plain {
            self.set(entry.key(), Some(0));
        }
    }

    #[inline]
    pub(super) fn forget(&mut self, entry: &Entry) {
        if !self.0.is_empty() && matches!(entry.value(), ValueRef::Stream(_)) {
            self.0.remove(hash(entry.key()), entry.key());
        }
    }

    /// Empties the index, and returns what is to be freed.
    pub(super) fn take(&mut self) -> Option<Trie> {
        (!self.0.is_empty()).then(|| std::mem::take(&mut self.0))
    }

    #[inline(never)]
    fn set(&mut self, key: &[u8], at: Option<i64>) {
        self.0.insert(hash(key), Entry::new_bytes(key, b"", at));
    }

    /// The formats of the listed streams, which `keys` holds.
    pub(crate) fn formats(&self, keys: &Trie<Order>) -> impl Iterator<Item = StreamFormat> {
        self.0.iter().filter_map(|name| keys.find(keys.hasher().hash(name.key()), name.key())).map(format)
    }
}

impl Db {
    /// Reports that a stream has got idempotence state or a released entry, and when a token that it has got expires.
    pub fn note_stream(&mut self, key: &[u8], token_expiry_ms: Option<i64>) {
        let listed = self.indexes.streams.0.find(hash(key), key).map(EntryRef::expire_at);
        if listed.is_none_or(|old| token_expiry_ms.is_some_and(|new| old.is_none_or(|old| new < old))) {
            self.indexes.streams.set(key, token_expiry_ms);
        }
    }

    pub(crate) fn stream_index(&self) -> &StreamIndex {
        &self.indexes.streams
    }

    /// False if no token of any stream has expired by `now` (Unix milliseconds).
    #[inline]
    pub fn may_have_due_tokens(&self, now: i64) -> bool {
        self.indexes.streams.0.expiry_bound() <= now
    }

    /// Forgets tokens that have expired by `now` (Unix milliseconds), stream by stream, until about `limit` are gone. Returns the
    /// work done, in tokens and visits.
    pub fn expire_due_tokens(&mut self, now: i64, limit: usize) -> usize {
        let mut work = 0;
        while work < limit {
            let mut due = None;
            self.indexes.streams.0.expire_due(now, 1, |name| due = Some(name));
            let Some(name) = due else { break };
            let key = name.key();
            let value = self.trie.find_mut(self.hash(key), key).and_then(Entry::value_mut);
            let Some(ValueMut::Stream(stream)) = value else { unreachable!("an indexed key holds a stream") };
            let (forgotten, next) = stream.idempotence_mut().map_or((0, None), |state| state.expire(now));
            self.indexes.streams.set(key, next.map(|at| at.max(now + VISIT_GAP_MS)));
            work += 1 + forgotten;
        }
        work
    }
}
