//! The place of a key in a trie, found in one descent, and the changes that can be made there.
//!
//! A string that is set whole is packed if it is small enough. Every other change works on an [`Entry`], which
//! [`EntryMut::into_boxed`] makes of a packed one; it stays boxed until it is set whole again.

use super::leaf::{LeafMut, New};
use super::{Path, Trie, ordered};
use crate::entry::record::{Plain, Scalar};
use crate::entry::{Entry, EntryRef};
use crate::hasher::{KeyHash, Seeded};
use std::fmt;

/// Where a key is, or would be.
#[derive(Debug)]
pub enum Slot<'a, H: KeyHash = Seeded> {
    /// The trie has an entry with the key.
    Occupied(EntryMut<'a>),
    /// The trie has none.
    Vacant(Vacant<'a, H>),
}

/// An entry in a leaf that no snapshot holds. A boxed entry itself may still be shared.
pub struct EntryMut<'a> {
    pub(super) leaf: LeafMut<'a>,
    pub(super) at: usize,
    /// The bounds above know of this expiry.
    pub(super) earliest: i64,
    /// See [`KeyHash::IS_KEYSPACE`].
    pub(super) is_key: bool,
}

impl<'a> EntryMut<'a> {
    /// The entry, to be read.
    #[inline(always)]
    pub fn get(&self) -> EntryRef<'_> {
        self.leaf.get().entry(self.at)
    }

    /// The entry in an allocation of its own, unshared.
    #[inline]
    pub fn into_boxed(mut self) -> &'a mut Entry {
        if self.get().boxed().is_none() {
            self.unpack();
        }
        let entry = &mut self.leaf.into_boxed()[self.at];
        entry.make_unique();
        entry
    }

    #[cold]
    fn unpack(&mut self) {
        self.put(New::Boxed(self.get().to_entry()));
    }

    #[inline]
    fn put(&mut self, new: New) -> Option<Entry> {
        let (at, old) = self.leaf.replace(self.at, new);
        self.at = at;
        old
    }

    #[inline]
    fn check(&self, expire: Option<i64>) {
        let is_known = |at: i64| at >= self.earliest || Some(at) == self.get().expire_at();
        assert!(expire.is_none_or(is_known), "the slot was asked for with a later expiry");
    }

    /// Puts another entry with the same key here, and returns the old one if that was boxed. The expiry must not be earlier than the
    /// one given to [`Trie::slot`].
    #[inline]
    pub(crate) fn replace(&mut self, entry: Entry) -> Option<Entry> {
        self.check(entry.expire_at());
        self.put(New::from_entry(entry, self.is_key))
    }

    /// Sets the value and the expiry, which is the old one or not earlier than the one given to [`Trie::slot`]. The access clock stays.
    /// Returns the old entry if it is slow to free.
    #[inline(always)]
    pub(crate) fn set(&mut self, value: Scalar<'_>, expire: Option<i64>) -> Option<Entry> {
        self.check(expire);
        let is_overwritten = self.leaf.overwrite(self.at, value, expire);
        if is_overwritten {
            return None;
        }

        let old = self.get();
        let plain = Plain { key: old.key(), value, expire, access: old.access() };
        let is_light = old.boxed().filter(|entry| !entry.is_heavy()).inspect(|entry| entry.note_if_kept()).is_some();
        let keeps_layout = is_light && old.expire_at().is_some() == expire.is_some();

        let new = match (plain.pack(self.is_key), value) {
            (Some(packed), _) => New::Packed(packed),
            (None, Scalar::Bytes(bytes)) if keeps_layout => {
                let entry = &mut self.leaf.boxed_mut()[self.at];
                if self.is_key {
                    entry.set_string(bytes)
                } else {
                    entry.set_bytes(bytes)
                }
                entry.set_expire(expire);
                return None;
            }
            (None, Scalar::Int(number)) if keeps_layout => {
                let entry = &mut self.leaf.boxed_mut()[self.at];
                entry.set_int(number);
                entry.set_expire(expire);
                return None;
            }
            (None, Scalar::None | Scalar::Bytes(_) | Scalar::Int(_)) => {
                New::Boxed(Entry::from_plain(plain, self.is_key))
            }
        };

        let replaced = self.put(new);
        if is_light { None } else { replaced }
    }

    /// Makes a string this number; key, expiry and access clock stay.
    #[inline]
    pub fn set_int(&mut self, value: i64) {
        self.set(Scalar::Int(value), self.get().expire_at());
    }

    /// Sets the expiry, not earlier than the one given to [`Trie::slot`].
    #[inline]
    pub(crate) fn set_expire(&mut self, expire: Option<i64>) {
        self.check(expire);
        if let Some(entry) = self.leaf.boxed_mut().get_mut(self.at) {
            return entry.set_expire(expire);
        }
        let is_overwritten = self.leaf.overwrite_expiry(self.at, expire);
        if is_overwritten {
            return;
        }

        let plain = self.get().plain().expect("a packed entry is plain");
        self.put(New::from_plain(Plain { expire, ..plain }, self.is_key));
    }
}

impl fmt::Debug for EntryMut<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.get().fmt(f)
    }
}

/// The place where an entry with the key asked for would be. The expiry of what is put there must not be earlier than the one given to
/// [`Trie::slot`].
pub struct Vacant<'a, H: KeyHash = Seeded> {
    pub(super) trie: &'a mut Trie<H>,
    pub(super) path: Option<Path>,
    pub(super) hash: u64,
    pub(super) earliest: i64,
}

impl<'a, H: KeyHash> Vacant<'a, H> {
    /// Puts an entry here, packed if it is small.
    #[inline]
    pub fn insert(self, entry: Entry) -> EntryMut<'a> {
        self.check(entry.key(), entry.expire_at());
        self.put(entry.expire_at(), New::from_entry(entry, H::IS_KEYSPACE))
    }

    /// As [`Vacant::insert`], without an allocation for a small entry.
    #[inline(always)]
    pub(crate) fn insert_plain(self, plain: Plain<'_>) -> EntryMut<'a> {
        self.check(plain.key, plain.expire);
        self.put(plain.expire, New::from_plain(plain, H::IS_KEYSPACE))
    }

    /// Puts an entry here that is about to be changed.
    #[inline]
    pub(crate) fn insert_boxed(self, entry: Entry) -> &'a mut Entry {
        self.check(entry.key(), entry.expire_at());
        self.put(entry.expire_at(), New::Boxed(entry)).into_boxed()
    }

    #[inline]
    fn check(&self, key: &[u8], expire: Option<i64>) {
        assert!(expire.is_none_or(|at| at >= self.earliest), "the slot was asked for with a later expiry");
        debug_assert_eq!(ordered(self.trie.hasher.hash(key)), ordered(self.hash), "an entry goes where its hash says");
    }

    #[inline]
    fn put(self, expire: Option<i64>, new: New) -> EntryMut<'a> {
        let (leaf, at) = self.trie.push(self.path, self.hash, expire, new);
        EntryMut { leaf, at, earliest: i64::MAX, is_key: H::IS_KEYSPACE }
    }
}

impl<H: KeyHash> fmt::Debug for Vacant<'_, H> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Vacant").field("hash", &self.hash).finish_non_exhaustive()
    }
}
