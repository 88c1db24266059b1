//! The index of hashes that have fields with an expiry, so that active expiry finds them without scanning the keys.
//!
//! ```text
//!   index:  "cart" @300   "session" @900        a trie of names; no field of the hash expires before the name's time
//! ```
//! Membership is exact. A time may be too early, and is corrected when it comes up, so extending an expiry never touches the index.
//! The database maintains it as keys come and go; whoever changes a hash in place calls [`Db::field_expiry_moved`].

use super::Db;
use crate::defrag::Mover;
use crate::entry::Entry;
use crate::hasher::hash;
use crate::trie::Trie;
use base::slots::{SlotSet, slot_of};

#[derive(Clone, Debug, Default)]
pub(super) struct FieldIndex(Trie);

#[inline]
fn bound(entry: &Entry) -> Option<i64> {
    entry.hash()?.expiry_bound()
}

impl FieldIndex {
    #[inline]
    pub(super) fn add(&mut self, entry: &Entry) {
        if let Some(at) = bound(entry) {
            self.set(entry.key(), Some(at));
        }
    }

    #[inline]
    pub(super) fn forget(&mut self, entry: &Entry) {
        if !self.0.is_empty() && bound(entry).is_some() {
            self.set(entry.key(), None);
        }
    }

    /// Moves the leaf with the name of a key's entry, if it is listed.
    pub(super) fn relocate(&mut self, entry: &Entry, mover: &mut Mover) {
        if bound(entry).is_some() {
            self.0.defragment(hash(entry.key()) >> 1, mover, Entry::relocate);
        }
    }

    /// Empties the index, and returns what is to be freed.
    pub(super) fn take(&mut self) -> Option<Trie> {
        (!self.0.is_empty()).then(|| std::mem::take(&mut self.0))
    }

    #[inline(never)]
    fn set(&mut self, key: &[u8], at: Option<i64>) {
        match at {
            Some(_) => self.0.insert(hash(key), Entry::new_bytes(key, b"", at)),
            None => self.0.delete(hash(key), key),
        };
    }
}

impl Db {
    /// How many hashes have fields with an expiry.
    #[inline]
    pub fn expiring_hashes(&self) -> usize {
        self.indexes.fields.0.len()
    }

    /// False if no field of any hash has expired by `now` (Unix milliseconds).
    #[inline]
    pub fn may_have_due_fields(&self, now: i64) -> bool {
        self.indexes.fields.0.expiry_bound() <= now
    }

    /// Reports the [`HashRef::expiry_bound`](crate::HashRef::expiry_bound) of a hash before and after a change in place.
    pub fn field_expiry_moved(&mut self, key: &[u8], before: Option<i64>, after: Option<i64>) {
        if before.is_none() || after < before {
            self.indexes.fields.set(key, after);
        }
    }

    /// Removes fields that have expired by `now` (Unix milliseconds), and passes them to `removed` with their key. Hashes that become
    /// empty are left to the caller. Returns the work done, in fields and fruitless visits; less than `limit` means that none is due.
    /// The hashes in the slots of `spared` keep their fields, and come up again after `now`.
    pub fn expire_due_fields_sparing(
        &mut self,
        now: i64,
        limit: usize,
        spared: Option<&SlotSet>,
        mut removed: impl FnMut(&[u8], Vec<Entry>),
    ) -> usize {
        let (mut names, mut work) = (Vec::new(), 0);
        self.indexes.fields.0.expire_due(now, limit, |name| names.push(name));
        for name in names {
            let key = name.key();
            if work == limit {
                self.indexes.fields.0.insert(hash(key), name);
                continue;
            }
            if spared.is_some_and(|slots| slots.contains(slot_of(key))) {
                self.indexes.fields.set(key, Some(now + 1));
                work += 1;
                continue;
            }
            let entry = self.trie.find_mut(self.hash(key), key).expect("an indexed key exists");
            let fields = crate::HashMut::new(entry).expire_due(now, limit - work);
            self.indexes.fields.add(entry);
            work += fields.len().max(1);
            if !fields.is_empty() {
                removed(key, fields);
            }
        }
        work
    }
}
