//! An entry's payload as the storage of a packed list, set or sorted set.
//!
//! Why: a small container is mostly its bytes. Inside the entry it costs no handle, no second allocation and no second wait for memory.
//!
//! ```text
//!   header | [expiry] | key | unused | listpack or intset | unused │ end of the size class
//!                           └────────────── payload ───────────────┘
//! ```
//! The payload reaches to the end of the entry's size class, and its content tells how much of it is used. So most changes happen in
//! place. One that needs another class makes a new entry with the same key, expiry and access clock.
//!
//! Limits: the first write after a snapshot, `COPY`, `RENAME` and adding or taking away an expiry copy the container.

use super::objects::Kind;
use super::{Entry, LARGE_PACKED_HEADER, SMALL_HEADER, is_large};
use crate::size_class::size_class;
use base::intset::Intset;
use base::listpack::{Listpack, Storage};
use std::ops::Deref;

/// An entry of a packed kind, as the bytes of its payload. Whoever has it mutably holds the entry alone.
#[derive(Debug)]
#[repr(transparent)]
pub struct Payload(Entry);

/// The length of a payload of at least `len` bytes that fills its entry's size class.
fn room(key_len: usize, has_expiry: bool, len: usize) -> usize {
    let behind = |header: usize| {
        let fixed = header + 8 * usize::from(has_expiry) + key_len;
        size_class(fixed + len) - fixed
    };
    let small = behind(SMALL_HEADER);
    if is_large(key_len, small) { behind(LARGE_PACKED_HEADER) } else { small }
}

impl Deref for Payload {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        let (start, len) = self.span();
        // SAFETY: all bytes of the payload are initialised, and they change only through `&mut` of a sole holder.
        unsafe { std::slice::from_raw_parts(start, len) }
    }
}

impl Payload {
    /// The payload's address and length. A change asks several times, so the usual case reads no atomic and can be computed once.
    #[inline(always)]
    fn span(&self) -> (*mut u8, usize) {
        let header = self.0.header();
        if header.key_len == 0 {
            return self.any_span();
        }
        (self.0.byte(usize::from(header.key_off) + usize::from(header.key_len)), usize::from(header.val_len))
    }

    #[inline(never)]
    fn any_span(&self) -> (*mut u8, usize) {
        (self.0.payload(), self.0.val_len())
    }

    /// An entry like this one with room for `len` bytes, which begin with `bytes`.
    fn moved(&self, bytes: &[u8], len: usize) -> Payload {
        let old = &self.0;
        Payload(Entry::with_room(old.kind(), old.key(), bytes, len, old.expire_at(), old.access()))
    }
}

impl Storage for Payload {
    /// The rest of the entry is counted with the key.
    const OVERHEAD: usize = 0;

    #[inline]
    fn bytes_mut(&mut self) -> &mut [u8] {
        debug_assert!(self.0.is_unique());
        let (start, len) = self.span();
        // SAFETY: all bytes are initialised. A payload is lent mutably only by an unshared entry or made fresh, and has no clone.
        unsafe { std::slice::from_raw_parts_mut(start, len) }
    }

    fn resize(&mut self, len: usize) {
        if self.roomy(len) != self.len() {
            *self = self.moved(&self[..len.min(self.len())], len);
        }
    }

    fn successor(&self, len: usize) -> Payload {
        self.moved(&[], len)
    }

    fn roomy(&self, len: usize) -> usize {
        room(self.0.key_len(), self.0.expire_at().is_some(), len)
    }
}

impl Entry {
    /// An entry of a packed kind with room for at least `len` bytes: `bytes`, then zeros.
    #[inline(never)]
    fn with_room(kind: Kind, key: &[u8], bytes: &[u8], len: usize, expire: Option<i64>, access: u32) -> Entry {
        assert!(kind.is_packed() && bytes.len() <= len, "the payload has room for a packed container");
        let room = room(key.len(), expire.is_some(), len);
        let (entry, payload) = Entry::allocate(kind, key, expire, access, room);
        // SAFETY: the fresh entry has `room` bytes of payload, at least `len`, which nobody else sees yet.
        unsafe {
            payload.copy_from_nonoverlapping(bytes.as_ptr(), bytes.len());
            payload.add(bytes.len()).write_bytes(0, room - bytes.len());
        }
        entry
    }

    /// An entry with the bytes of the valid listpack or intset that `kind` asks for.
    pub(crate) fn with_packed(kind: Kind, key: &[u8], bytes: &[u8], expire: Option<i64>, access: u32) -> Entry {
        Entry::with_room(kind, key, bytes, bytes.len(), expire, access)
    }

    /// Makes the entry hold such bytes; key, expiry and access clock stay.
    pub(crate) fn set_packed(&mut self, kind: Kind, bytes: &[u8]) {
        *self = Entry::with_packed(kind, self.key(), bytes, self.expire_at(), self.access());
    }

    /// The used part of the payload of a packed kind.
    pub(super) fn packed_bytes(&self) -> &[u8] {
        if self.is(Kind::Ints) { self.intset().as_bytes() } else { self.listpack().as_bytes() }
    }

    #[inline]
    fn has_listpack(&self) -> bool {
        (Kind::ShortList as u32..=Kind::Scores as u32).contains(&self.tag())
    }

    /// The listpack that the entry holds.
    #[inline]
    pub(crate) fn listpack(&self) -> &Listpack<Payload> {
        assert!(self.has_listpack(), "a container is read as what it is");
        // SAFETY: a listpack is a transparent wrapper of its storage, and that of an entry.
        unsafe { &*std::ptr::from_ref(self).cast() }
    }

    /// As [`Entry::listpack`], to be changed. Unshares the entry.
    #[inline]
    pub(crate) fn listpack_mut(&mut self) -> &mut Listpack<Payload> {
        assert!(self.has_listpack(), "a container is changed as what it is");
        self.make_unique();
        // SAFETY: a listpack is a transparent wrapper of its storage, and that of an entry, which this handle alone has.
        unsafe { &mut *std::ptr::from_mut(self).cast() }
    }

    /// The intset that the entry holds.
    #[inline]
    pub(crate) fn intset(&self) -> &Intset<Payload> {
        assert!(self.is(Kind::Ints), "a container is read as what it is");
        // SAFETY: an intset is a transparent wrapper of its storage, and that of an entry.
        unsafe { &*std::ptr::from_ref(self).cast() }
    }

    /// As [`Entry::intset`], to be changed. Unshares the entry.
    #[inline]
    pub(crate) fn intset_mut(&mut self) -> &mut Intset<Payload> {
        assert!(self.is(Kind::Ints), "a container is changed as what it is");
        self.make_unique();
        // SAFETY: an intset is a transparent wrapper of its storage, and that of an entry, which this handle alone has.
        unsafe { &mut *std::ptr::from_mut(self).cast() }
    }
}
