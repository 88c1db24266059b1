//! An entry to be read, wherever it is: packed in a leaf, or in an allocation of its own.

use super::record::{Plain, Record, Scalar};
use super::{Entry, Kind};
use crate::memory::Usage;
use crate::string::StrRef;
use crate::trie::SURVEYED_ENTRIES;
use crate::value::ValueRef;
use std::fmt;

/// A borrowed entry. Its methods do what those of [`Entry`] with the same names do.
#[derive(Clone, Copy)]
pub struct EntryRef<'a>(pub(crate) Place<'a>);

#[derive(Clone, Copy)]
pub(crate) enum Place<'a> {
    Packed(Record<'a>),
    Boxed(&'a Entry),
}

impl Entry {
    /// The entry as a trie would lend it.
    #[inline]
    pub fn view(&self) -> EntryRef<'_> {
        EntryRef(Place::Boxed(self))
    }

    /// An entry of these parts. Only the long string of a key (`is_key`) is chunked.
    #[inline]
    pub(crate) fn from_plain(plain: Plain<'_>, is_key: bool) -> Entry {
        let Plain { key, value, expire, access } = plain;
        let entry = match value {
            Scalar::None => Entry::allocate(Kind::None, key, expire, 0, 0).0,
            Scalar::Bytes(bytes) if is_key => Entry::new_string(key, bytes, expire),
            Scalar::Bytes(bytes) => Entry::new_bytes(key, bytes, expire),
            Scalar::Int(number) => Entry::new_int(key, number, expire),
        };
        entry.set_access(access);
        entry
    }
}

impl<'a> EntryRef<'a> {
    /// The key (or field, or member).
    #[inline]
    pub fn key(self) -> &'a [u8] {
        match self.0 {
            Place::Packed(record) => record.key(),
            Place::Boxed(entry) => entry.key(),
        }
    }

    /// When the entry expires, in Unix milliseconds.
    #[inline]
    pub fn expire_at(self) -> Option<i64> {
        match self.0 {
            Place::Packed(record) => record.expire_at(),
            Place::Boxed(entry) => entry.expire_at(),
        }
    }

    /// The 24-bit access clock of a database's key.
    #[inline]
    pub fn access(self) -> u32 {
        match self.0 {
            Place::Packed(record) => record.access(),
            Place::Boxed(entry) => entry.access(),
        }
    }

    /// Sets the access clock of a database's key. Only the thread that writes the database may.
    #[inline]
    pub fn set_access(self, access: u32) {
        match self.0 {
            Place::Packed(record) => record.set_access(access),
            Place::Boxed(entry) => entry.set_access(access),
        }
    }

    /// What the entry holds.
    #[inline(always)]
    pub fn value(self) -> ValueRef<'a> {
        match self.0 {
            Place::Packed(record) => record.value(),
            Place::Boxed(entry) => entry.value(),
        }
    }

    /// The value, if it is a string that is stored as an integer.
    #[inline]
    pub fn int(self) -> Option<i64> {
        match self.0 {
            Place::Packed(record) => match record.scalar() {
                Scalar::Int(number) => Some(number),
                Scalar::None | Scalar::Bytes(_) => None,
            },
            Place::Boxed(entry) => entry.int(),
        }
    }

    /// The string that the entry holds, if any; an integer is printed into `digits`.
    #[inline(always)]
    pub fn string(self, digits: &'a mut [u8; 20]) -> Option<StrRef<'a>> {
        let value = self.value();
        if let ValueRef::Int(n) = value {
            return Some(base::num::format_i64(n, digits).into());
        }
        if let ValueRef::Chunked(chunked) = value {
            return Some(chunked.into());
        }
        if let ValueRef::Bytes(bytes) = value { Some(bytes.into()) } else { None }
    }

    /// The entry, unless it is packed. Containers, scores and edited strings never are.
    #[inline]
    pub(crate) fn boxed(self) -> Option<&'a Entry> {
        match self.0 {
            Place::Packed(_) => None,
            Place::Boxed(entry) => Some(entry),
        }
    }

    /// The parts of an entry that a record could hold without losing anything, if it is short enough.
    #[inline]
    pub(crate) fn plain(self) -> Option<Plain<'a>> {
        let entry = match self.0 {
            Place::Packed(record) => return Some(record.plain()),
            Place::Boxed(entry) => entry,
        };
        let value = match entry.value() {
            ValueRef::None => Scalar::None,
            ValueRef::Int(number) => Scalar::Int(number),
            ValueRef::Bytes(bytes) if !entry.is_edited() => Scalar::Bytes(bytes),
            ValueRef::Bytes(_) | ValueRef::Chunked(_) | ValueRef::Score(_) | ValueRef::Hash(_) => return None,
            ValueRef::List(_) | ValueRef::Set(_) | ValueRef::ZSet(_) | ValueRef::Stream(_) => return None,
        };
        Some(Plain { key: entry.key(), value, expire: entry.expire_at(), access: entry.access() })
    }

    /// The score, if the entry is a member of a sorted set.
    #[inline]
    pub fn score(self) -> Option<f64> {
        self.boxed()?.score()
    }

    /// See [`Entry::is_edited`].
    pub fn is_edited(self) -> bool {
        self.boxed().is_some_and(Entry::is_edited)
    }

    /// A handle that outlives the borrow. It shares the entry, or holds a copy of a packed one.
    #[inline]
    pub fn to_entry(self) -> Entry {
        match self.0 {
            Place::Packed(record) => Entry::from_plain(record.plain(), false),
            Place::Boxed(entry) => entry.clone(),
        }
    }

    /// An entry under another key that shares this one's value. The access clock comes along.
    pub fn copied(self, key: &[u8], expire: Option<i64>) -> Entry {
        match self.0 {
            Place::Packed(record) => Entry::from_plain(Plain { key, expire, ..record.plain() }, false),
            Place::Boxed(entry) => entry.copied(key, expire),
        }
    }

    /// See [`Entry::memory_usage`]. Neither counts the leaf's index.
    pub fn memory_usage(self) -> usize {
        self.usage(SURVEYED_ENTRIES, false).total()
    }

    /// The same from few elements of a container: for whoever asks about many keys.
    pub fn rough_memory_usage(self) -> usize {
        self.usage(super::GLANCE, false).total()
    }

    pub(crate) fn usage(self, elements: usize, shared: bool) -> Usage {
        match self.0 {
            Place::Packed(record) => Usage::new(record.len(), shared),
            Place::Boxed(entry) => entry.usage(elements, shared),
        }
    }

    /// The address of the entry, for prefetching.
    #[inline]
    pub(crate) fn address(self) -> *const u8 {
        match self.0 {
            Place::Packed(record) => record.address(),
            Place::Boxed(entry) => entry.address(),
        }
    }
}

impl fmt::Debug for EntryRef<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Entry")
            .field("key", &self.key().escape_ascii().to_string())
            .field("expire_at", &self.expire_at())
            .field("value", &self.value())
            .finish()
    }
}
