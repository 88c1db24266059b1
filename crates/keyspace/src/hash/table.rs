//! The fields of a hash as a trie, with an exact count of those that expire.
//!
//! The trie's bounds find due fields, but may be stale. Whether a hash needs a newer RDB format has to be exact, hence the count.

use crate::db::Expiry;
use crate::defrag::Mover;
use crate::entry::Entry;
use crate::entry::record::{Plain, Scalar};
use crate::hasher::hash;
use crate::trie::{Slot, Trie};

/// Read as a [`Trie`]; changed only through methods that keep the count.
#[derive(Clone)]
pub(crate) struct Table {
    fields: Trie,
    expiring: usize,
}

impl std::ops::Deref for Table {
    type Target = Trie;

    #[inline]
    fn deref(&self) -> &Trie {
        &self.fields
    }
}

impl Table {
    /// A table of `fields`, of which `expiring` have an expiry.
    pub(crate) fn new(fields: Trie, expiring: usize) -> Table {
        Table { fields, expiring }
    }

    #[inline]
    pub(super) fn has_expiries(&self) -> bool {
        self.expiring > 0
    }

    /// Sets a field; true if it is new.
    #[inline]
    pub(super) fn set(&mut self, field: &[u8], value: &[u8], expiry: Expiry) -> bool {
        let at = if let Expiry::At(at) = expiry { Some(at) } else { None };
        self.expiring += usize::from(at.is_some());
        match self.fields.slot(hash(field), field, at) {
            Slot::Occupied(mut occupied) => {
                let old = occupied.get().expire_at();
                let at = if expiry == Expiry::Keep { old } else { at };
                self.expiring -= usize::from(expiry != Expiry::Keep && old.is_some());
                if let Some(heavy) = occupied.set(Scalar::Bytes(value), at) {
                    heavy.note_if_kept();
                }
                false
            }
            Slot::Vacant(vacant) => {
                vacant.insert_plain(Plain::new(field, Scalar::Bytes(value), at));
                true
            }
        }
    }

    pub(super) fn defragment(&mut self, cursor: u64, mover: &mut Mover) -> u64 {
        self.fields.defragment(cursor, mover, Entry::relocate)
    }

    pub(super) fn set_expire(&mut self, field: &[u8], at: Option<i64>) {
        if let Slot::Occupied(mut occupied) = self.fields.slot(hash(field), field, at) {
            self.expiring += usize::from(at.is_some());
            self.expiring -= usize::from(occupied.get().expire_at().is_some());
            occupied.set_expire(at);
        }
    }

    pub(super) fn remove(&mut self, field: &[u8]) -> bool {
        let removed = self.fields.remove_seen(hash(field), field, |entry| entry.expire_at().is_some());
        let Some((had_expiry, boxed)) = removed else { return false };
        self.expiring -= usize::from(had_expiry);
        boxed.inspect(Entry::note_if_kept);
        true
    }

    pub(super) fn expire_due(&mut self, now: i64, limit: usize) -> Vec<Entry> {
        let mut due = Vec::new();
        self.expiring -= self.fields.expire_due(now, limit, |entry| due.push(entry));
        due.iter().for_each(Entry::note_if_kept);
        due
    }
}
