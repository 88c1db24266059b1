//! An entry: a key (or field, or member) with what belongs to it, in one allocation.
//!
//! Why: a key with a small value should cost one allocation and one or two cache lines, and a snapshot must be able to
//! share it. So the handle is one pointer, the reference count sits in the entry, and short values are stored inline.
//! A trie packs the smallest entries into its leaves instead ([`record`]), and lends both kinds as an [`EntryRef`].
//!
//! ```text
//!   small:   refs u32 | meta u32 | key_len u8 | key_off u8 | val_len u16 | [expiry i64] | key | payload
//!            0          4          8            9            10            12
//!   large:   refs u32 | meta u32 | 0          | key_off u8 | val_len u16 | key_len u32 | [expiry i64] | key | payload
//!            0          4          8            9            10            12            16
//!            a large packed list, set or sorted set has the length of its payload at 16, as u64
//!   object:  as small or large up to 16, then the container's handle | [expiry i64] | key
//!
//!   meta:    access clock (24 bits) | kind (5) | has expiry (1) | large (1) | edited (1)
//!   payload: None: nothing   Bytes: the bytes   Int: i64   Score: f64   Blob: pointer u64, length u64
//!            Fields: a packed hash   Chunked: pointer u64
//!            ShortList, Members, Scores: a listpack   Ints: an intset; both with unused room ([`payload`])
//! ```
//! The expiry, when there is one, always ends where the key begins. Nothing but a container's handle is aligned; the rest is read
//! unaligned. The allocation has the size of its allocator class, so a string can be overwritten in place
//! with one of the same class, and a small container grows in place up to the next.
//!
//! A 16-byte key with a 64-byte value takes 92 bytes, which is the class of 96; with a big list, set or sorted set it takes 48 beside
//! what these own: the kind tells the container's type, so that its handle needs no more than two words.
//!
//! Limits: keys up to 4 GiB; strings longer than [`INLINE_MAX`] bytes live in a separate buffer with limits of its own.
//! The access clock is meant to be set by one thread; others may read it.

use crate::Hash;
use crate::blob::Blob;
use crate::hash::{Form, HashMut, HashRef, Shape, Table};
use crate::holders::Lendable;
use crate::memory::Usage;
use crate::size_class::size_class;
use crate::trie::SURVEYED_ENTRIES;
use crate::value::{Value, ValueRef};
use base::fields::{Edit, Fields};
use objects::{object, packed};
use std::alloc::{Layout, alloc, dealloc, handle_alloc_error};
use std::fmt;
use std::ops::Range;
use std::ptr::NonNull;
use std::sync::atomic::{AtomicU32, Ordering, fence};

/// The longest string, in bytes, that is stored inside its entry.
pub const INLINE_MAX: usize = 1024;

#[repr(C)]
struct Header {
    refs: AtomicU32,
    meta: AtomicU32,
    key_len: u8,
    key_off: u8,
    val_len: u16,
}

const SMALL_HEADER: usize = size_of::<Header>();
const LARGE_HEADER: usize = 16;
/// A packed list, set or sorted set can be as long as the options allow, so a large one has a wider length.
const LARGE_PACKED_HEADER: usize = LARGE_HEADER + size_of::<usize>();
/// Where the handle of an object's container is.
const VALUE_AT: usize = 16;
/// How many elements of a container tell what it takes, where that must be known at once.
pub(crate) const GLANCE: usize = 256;
/// Freeing one allocation of more bytes may take long.
const HEAVY_BYTES: usize = 64 << 10;
const BLOB_LEN: usize = size_of::<Blob>();
const _: () = assert!(SMALL_HEADER == 12);
const _: () = assert!(align_of::<Value>() <= 8 && Kind::List.handle_len() == 8 && Kind::Table.handle_len() == 24);
const _: () = assert!(Kind::ZSet.handle_len() == 8 && Kind::Set.handle_len() == 16);
const _: () = assert!(SMALL_HEADER + 16 + 64 <= 96);

const ACCESS_MASK: u32 = (1 << 24) - 1;
const KIND_SHIFT: u32 = 24;
const KIND_MASK: u32 = 31;
const HAS_EXPIRY: u32 = 1 << 29;
const LARGE: u32 = 1 << 30;
/// The string was changed in part since it was last set whole.
const EDITED: u32 = 1 << 31;

/// A counted handle of an entry. A clone shares; a method that takes `&mut self` first makes the entry this handle's own,
/// so no other holder ever sees a change.
#[repr(transparent)]
pub struct Entry(NonNull<Header>);

// SAFETY: counts and the access clock are atomic, everything else changes only through `&mut` of a sole holder,
// and what an entry owns (blobs, values) is Send and Sync itself.
unsafe impl Send for Entry {}
// SAFETY: as above.
unsafe impl Sync for Entry {}

const _: () = {
    const fn shareable<T: Send + Sync>() {}
    shareable::<Value>()
};

#[inline]
fn layout(len: usize) -> Layout {
    Layout::from_size_align(size_class(len), 8).expect("an entry is far shorter than the address space")
}

/// Whether the lengths of key and payload need more than the small header.
#[inline]
fn is_large(key_len: usize, val_len: usize) -> bool {
    key_len > usize::from(u8::MAX) || val_len > usize::from(u16::MAX)
}

impl Entry {
    /// An entry that holds a string in one piece. `expire` is in Unix milliseconds.
    #[inline]
    pub fn new_bytes(key: &[u8], value: &[u8], expire: Option<i64>) -> Entry {
        if value.len() > INLINE_MAX {
            return Entry::with_blob(key, Blob::new(value), expire, 0);
        }
        Entry::inline_bytes(key, value, expire, 0)
    }

    #[inline]
    fn inline_bytes(key: &[u8], value: &[u8], expire: Option<i64>, access: u32) -> Entry {
        let (entry, payload) = Entry::allocate(Kind::Bytes, key, expire, access, value.len());
        // SAFETY: the fresh entry has `value.len()` bytes of payload, which nobody else sees yet.
        unsafe { payload.copy_from_nonoverlapping(value.as_ptr(), value.len()) };
        entry
    }

    /// An entry that holds a number in the form of a string. `expire` is in Unix milliseconds.
    pub fn new_int(key: &[u8], value: i64, expire: Option<i64>) -> Entry {
        let (entry, payload) = Entry::allocate(Kind::Int, key, expire, 0, 8);
        // SAFETY: the fresh entry has eight bytes of payload.
        unsafe { payload.cast::<i64>().write_unaligned(value) };
        entry
    }

    /// An entry that is only a key: a member of a set.
    pub fn new_member(key: &[u8]) -> Entry {
        Entry::allocate(Kind::None, key, None, 0, 0).0
    }

    /// A member of a sorted set with its score.
    pub fn new_score(key: &[u8], score: f64) -> Entry {
        let (entry, payload) = Entry::allocate(Kind::Score, key, None, 0, 8);
        // SAFETY: the fresh entry has eight bytes of payload.
        unsafe { payload.cast::<f64>().write_unaligned(score) };
        entry
    }

    /// An entry that holds a container. `expire` is in Unix milliseconds.
    pub fn new_value(key: &[u8], value: Value, expire: Option<i64>) -> Entry {
        Entry::from_value(key, value, expire, 0)
    }

    fn with_hash(key: &[u8], hash: Hash, expire: Option<i64>, access: u32) -> Entry {
        match hash.0 {
            Form::Table(table) => Entry::with_handle(key, table, expire, access),
            form @ Form::Packed(_) => {
                let fields = form.packed().expect("it is no table");
                let (entry, payload) = Entry::allocate(Kind::Fields, key, expire, access, fields.len());
                // SAFETY: the fresh entry has `fields.len()` bytes of payload, which nobody else sees yet.
                unsafe { payload.copy_from_nonoverlapping(fields.as_ptr(), fields.len()) };
                entry
            }
        }
    }

    /// The entry of a list, set or sorted set that was made by itself, under its key.
    pub(crate) fn placed(mut self, key: &[u8], expire: Option<i64>, access: u32) -> Entry {
        if self.key() != key || self.expire_at() != expire || !self.is_unique() {
            self.rebuild(Some(key), expire);
        }
        self.set_access(access);
        self
    }

    fn with_blob(key: &[u8], blob: Blob, expire: Option<i64>, access: u32) -> Entry {
        let (entry, payload) = Entry::allocate(Kind::Blob, key, expire, access, BLOB_LEN);
        // SAFETY: the fresh entry has room for the blob's handle.
        unsafe { payload.cast::<Blob>().write_unaligned(blob) };
        entry
    }

    /// A fresh entry whose payload (returned) or handle is still to be written.
    #[inline]
    fn allocate(kind: Kind, key: &[u8], expire: Option<i64>, access: u32, val_len: usize) -> (Entry, *mut u8) {
        let large = is_large(key.len(), val_len);
        debug_assert!(
            kind.is_packed() || val_len <= usize::from(u16::MAX),
            "payloads are limited by those who make them"
        );
        assert!(key.len() <= u32::MAX as usize, "keys are limited to 4 GiB");
        let base = if kind.is_object() {
            VALUE_AT + kind.handle_len()
        } else if large && kind.is_packed() {
            LARGE_PACKED_HEADER
        } else if large {
            LARGE_HEADER
        } else {
            SMALL_HEADER
        };
        let key_off = base + if expire.is_some() { 8 } else { 0 };
        let layout = layout(key_off + key.len() + val_len);
        // SAFETY: the layout holds at least the header, so it is not empty.
        let raw = unsafe { alloc(layout) };
        let Some(header) = NonNull::new(raw.cast::<Header>()) else { handle_alloc_error(layout) };
        let mut meta = (access & ACCESS_MASK) | ((kind as u32) << KIND_SHIFT);
        meta |= if expire.is_some() { HAS_EXPIRY } else { 0 };
        meta |= if large { LARGE } else { 0 };
        // SAFETY: the allocation is fresh, aligned to 8 and at least `key_off + key.len() + val_len` bytes long; every write
        // below stays inside, as `key_off` covers the header, the long lengths and the expiry.
        unsafe {
            header.write(Header {
                refs: AtomicU32::new(1),
                meta: AtomicU32::new(meta),
                key_len: if large { 0 } else { key.len() as u8 },
                key_off: key_off as u8,
                val_len: val_len as u16,
            });
            if large {
                raw.add(SMALL_HEADER).cast::<u32>().write(key.len() as u32);
                if kind.is_packed() {
                    raw.add(LARGE_HEADER).cast::<usize>().write(val_len);
                }
            }
            if let Some(at) = expire {
                raw.add(key_off - 8).cast::<i64>().write_unaligned(at);
            }
            raw.add(key_off).copy_from_nonoverlapping(key.as_ptr(), key.len());
            (Entry(header), raw.add(key_off + key.len()))
        }
    }

    #[inline]
    fn header(&self) -> &Header {
        // SAFETY: the handle holds a count, so the header is alive; while others hold one too, only its atomics change.
        unsafe { self.0.as_ref() }
    }

    #[inline]
    fn meta(&self) -> u32 {
        self.header().meta.load(Ordering::Relaxed)
    }

    #[inline]
    fn tag(&self) -> u32 {
        (self.meta() >> KIND_SHIFT) & KIND_MASK
    }

    #[inline]
    fn kind(&self) -> Kind {
        Kind::from_tag(self.tag())
    }

    /// Whether the entry has this kind. An unknown tag equals no kind, so this comparison needs no validation.
    #[inline]
    pub(crate) fn is(&self, kind: Kind) -> bool {
        self.tag() == kind as u32
    }

    #[inline]
    fn byte(&self, at: usize) -> *mut u8 {
        // SAFETY: callers pass offsets inside the allocation.
        unsafe { self.0.as_ptr().cast::<u8>().add(at) }
    }

    #[inline]
    fn key_len(&self) -> usize {
        if self.meta() & LARGE == 0 {
            usize::from(self.header().key_len)
        } else {
            // SAFETY: a large entry has its key length there, aligned to 4.
            unsafe { self.byte(SMALL_HEADER).cast::<u32>().read() as usize }
        }
    }

    #[inline]
    fn key_off(&self) -> usize {
        usize::from(self.header().key_off)
    }

    #[inline]
    fn val_len(&self) -> usize {
        // A large entry has 0 as its short key length, which is quicker to read than the flags.
        if self.header().key_len == 0 { self.any_val_len() } else { usize::from(self.header().val_len) }
    }

    #[inline(never)]
    fn any_val_len(&self) -> usize {
        if self.meta() & LARGE == 0 || !self.kind().is_packed() {
            return usize::from(self.header().val_len);
        }
        // SAFETY: a large entry of such a kind has its payload's length there, aligned to 8.
        unsafe { self.byte(LARGE_HEADER).cast::<usize>().read() }
    }

    #[inline]
    fn payload(&self) -> *mut u8 {
        self.byte(self.key_off() + self.key_len())
    }

    /// Where the handle of an object's container is; `T` is the type that the kind tells.
    #[inline]
    fn handle<T>(&self) -> *mut T {
        self.byte(VALUE_AT).cast()
    }

    fn total_len(&self) -> usize {
        self.key_off() + self.key_len() + self.val_len()
    }

    /// The address of the entry, for prefetching.
    #[inline]
    pub(crate) fn address(&self) -> *const u8 {
        self.0.as_ptr().cast()
    }

    /// The handle of the entry at an address.
    ///
    /// # Safety
    /// `address` is the exposed [`Entry::address`] of a live entry. Unless the caller owns a count of it, the handle is neither dropped
    /// nor changed.
    #[inline]
    pub(crate) unsafe fn from_address(address: usize) -> Entry {
        // SAFETY: an entry's address is not null.
        Entry(unsafe { NonNull::new_unchecked(std::ptr::with_exposed_provenance_mut(address)) })
    }

    /// Whether the entry holds a container, a packed one included.
    #[inline]
    pub(crate) fn is_container(&self) -> bool {
        self.tag() >= Kind::Fields as u32
    }

    /// The key (or field, or member).
    #[inline]
    pub fn key(&self) -> &[u8] {
        // SAFETY: the key's bytes are initialised and never change while the entry lives.
        unsafe { std::slice::from_raw_parts(self.byte(self.key_off()), self.key_len()) }
    }

    /// When the entry expires, in Unix milliseconds.
    #[inline]
    pub fn expire_at(&self) -> Option<i64> {
        if self.meta() & HAS_EXPIRY == 0 {
            return None;
        }
        // SAFETY: an entry with the flag has its expiry in the eight bytes before the key.
        Some(unsafe { self.byte(self.key_off() - 8).cast::<i64>().read_unaligned() })
    }

    /// The 24-bit access clock (LRU time or LFU counter, as the eviction policy uses it).
    #[inline]
    pub fn access(&self) -> u32 {
        self.meta() & ACCESS_MASK
    }

    /// Sets the access clock; bits above the 24th are cut off. All holders of the entry see it.
    #[inline]
    pub fn set_access(&self, access: u32) {
        let meta = self.meta();
        let new = (meta & !ACCESS_MASK) | (access & ACCESS_MASK);
        // Kind and flags never change while the entry is shared, so a load and a store lose at most another clock value.
        if new != meta {
            self.header().meta.store(new, Ordering::Relaxed);
        }
    }

    /// What the entry holds. It is always inlined: most callers want one kind, and then little of the match remains.
    #[inline(always)]
    pub fn value(&self) -> ValueRef<'_> {
        // SAFETY: the kind says what the payload is, and it stays as it is while `self` is borrowed.
        unsafe {
            match self.kind() {
                Kind::None => ValueRef::None,
                Kind::Bytes => ValueRef::Bytes(std::slice::from_raw_parts(self.payload(), self.val_len())),
                Kind::Int => ValueRef::Int(self.payload().cast::<i64>().read_unaligned()),
                Kind::Score => ValueRef::Score(self.payload().cast::<f64>().read_unaligned()),
                Kind::Blob => {
                    // The handle may be unaligned, so it is copied out; what it points to outlives the borrow of `self`.
                    let blob = self.blob_bits();
                    let bytes: *const [u8] = blob.bytes();
                    ValueRef::Bytes(&*bytes)
                }
                Kind::Chunked => ValueRef::Chunked(&*self.chunks_bits().as_ptr()),
                Kind::Fields => ValueRef::Hash(HashRef(Shape::Packed(self.fields()))),
                kind @ (packed!() | object!()) => self.container_ref(kind),
            }
        }
    }

    /// The score, if the entry is a member of a sorted set.
    #[inline]
    pub fn score(&self) -> Option<f64> {
        // SAFETY: the payload of a score has eight initialised bytes.
        self.is(Kind::Score).then(|| unsafe { self.payload().cast::<f64>().read_unaligned() })
    }

    /// The value, if it is a string that is stored as an integer.
    #[inline]
    pub fn int(&self) -> Option<i64> {
        // SAFETY: the payload of an integer has eight initialised bytes.
        self.is(Kind::Int).then(|| unsafe { self.payload().cast::<i64>().read_unaligned() })
    }

    /// The fields of a packed hash.
    #[inline]
    fn fields(&self) -> Fields<'_> {
        debug_assert_eq!(self.kind(), Kind::Fields);
        // SAFETY: the payload has `val_len` initialised bytes, which stay as they are while `self` is borrowed.
        Fields::new(unsafe { std::slice::from_raw_parts(self.payload(), self.val_len()) })
    }

    /// The hash that the entry holds.
    #[inline]
    pub(crate) fn hash(&self) -> Option<HashRef<'_>> {
        // Every write to a hash asks several times, and two comparisons cost less than the match of `value`.
        if self.is(Kind::Table) {
            // SAFETY: the kind says that the initialised handle of a table is there, and it stays while `self` is borrowed.
            return Some(HashRef(Shape::Table(unsafe { &*self.handle::<Table>() })));
        }
        self.is(Kind::Fields).then(|| HashRef(Shape::Packed(self.fields())))
    }

    /// The hash that the entry holds, to be changed.
    #[inline]
    pub fn hash_mut(&mut self) -> Option<HashMut<'_>> {
        (self.is(Kind::Table) || self.is(Kind::Fields)).then(|| HashMut::new(self))
    }

    /// The handle of the blob without a count of its own.
    fn blob_bits(&self) -> std::mem::ManuallyDrop<Blob> {
        debug_assert_eq!(self.kind(), Kind::Blob);
        // SAFETY: a blob entry has an initialised handle there; `ManuallyDrop` keeps this second copy from giving back the count.
        unsafe { std::mem::ManuallyDrop::new(self.payload().cast::<Blob>().read_unaligned()) }
    }

    /// Lets `change` work on the blob of an entry that this handle alone has.
    fn with_blob_mut<R>(&mut self, change: impl FnOnce(&mut Blob) -> R) -> R {
        assert!(self.is_unique() && self.is(Kind::Blob), "only the sole holder may change a blob's handle");
        let mut blob = self.blob_bits();
        let result = change(&mut blob);
        // SAFETY: the old handle's count has passed to `blob` (whatever `change` made of it), which moves back here.
        unsafe { self.payload().cast::<std::mem::ManuallyDrop<Blob>>().write_unaligned(blob) };
        result
    }

    /// Whether this handle is the only one.
    #[inline]
    pub fn is_unique(&self) -> bool {
        self.header().refs.load(Ordering::Acquire) == 1
    }

    /// Makes this handle the only one, by a copy if it is not. O(1) in the size of the value.
    #[inline]
    pub(crate) fn make_unique(&mut self) {
        if !self.is_unique() {
            self.unshare();
        }
    }

    /// Out of line, so that the callers of `make_unique` stay small.
    #[cold]
    fn unshare(&mut self) {
        self.note_copy();
        *self = self.rebuilt(self.key(), self.expire_at());
    }

    /// Before this handle gets a copy of its own, while a snapshot keeps the old one.
    #[cold]
    fn note_copy(&self) {
        crate::memory::note_kept(size_class(self.total_len()) + self.value().flat_bytes());
    }

    /// Before the entry, which is not heavy, is given up here: notes its memory where a snapshot keeps it in use.
    #[inline]
    pub(crate) fn note_if_kept(&self) {
        if !self.is_unique() {
            self.note_kept();
        }
    }

    #[cold]
    fn note_kept(&self) {
        crate::memory::note_kept(self.usage(GLANCE, false).shared);
    }

    /// A new entry with the same value (shared where it is big) under the given key and expiry.
    fn rebuilt(&self, key: &[u8], expire: Option<i64>) -> Entry {
        let access = self.access();
        match self.kind() {
            object!() => self.cloned_object(key, expire),
            kind @ packed!() => Entry::with_packed(kind, key, self.packed_bytes(), expire, access),
            Kind::Chunked => Entry::with_chunks(key, (*self.chunks_bits()).clone(), expire, access),
            Kind::Blob => Entry::with_blob(key, Blob::clone(&self.blob_bits()), expire, access),
            kind @ (Kind::None | Kind::Bytes | Kind::Int | Kind::Score | Kind::Fields) => {
                let (entry, payload) = Entry::allocate(kind, key, expire, access, self.val_len());
                // SAFETY: both payloads have `val_len` bytes, the fresh one is nobody else's.
                unsafe { payload.copy_from_nonoverlapping(self.payload(), self.val_len()) };
                entry
            }
        }
    }

    /// As `rebuilt`, in place of `self`, but a sole holder's container or blob is moved and not cloned, so it stays unshared.
    fn rebuild(&mut self, new_key: Option<&[u8]>, expire: Option<i64>) {
        let key = new_key.unwrap_or(self.key());
        if !self.is_unique() {
            self.note_copy();
            *self = self.rebuilt(key, expire);
            return;
        }
        let kind = self.kind();
        if kind.is_packed() {
            // Its unused room would take the new entry to the next class.
            *self = self.rebuilt(key, expire);
            return;
        }
        let (entry, payload) = Entry::allocate(kind, key, expire, self.access(), self.val_len());
        // SAFETY: payload and container handle are moved bit by bit into room of the same size; the old allocation is then freed without
        // dropping them, and its own handle is overwritten at once.
        unsafe {
            payload.copy_from_nonoverlapping(self.payload(), self.val_len());
            entry.handle::<u8>().copy_from_nonoverlapping(self.handle(), kind.handle_len());
            dealloc(self.0.as_ptr().cast(), layout(self.total_len()));
            std::ptr::write(self, entry);
        }
    }

    /// The same entry under another key; the value is not copied.
    pub fn renamed(mut self, key: &[u8]) -> Entry {
        let expire = self.expire_at();
        self.rebuild(Some(key), expire);
        self
    }

    /// An entry under another key that shares this one's value. The access clock comes along.
    pub fn copied(&self, key: &[u8], expire: Option<i64>) -> Entry {
        self.rebuilt(key, expire)
    }

    /// Sets, changes or takes away the expiry.
    ///
    /// Only a trie calls it for entries inside: the expiry bounds of the nodes above have to know of it.
    pub(crate) fn set_expire(&mut self, expire: Option<i64>) {
        match (expire, self.expire_at()) {
            (None, None) => {}
            (Some(at), Some(_)) if self.is_unique() => {
                // SAFETY: the flag says that the eight bytes before the key are the expiry; this handle is the only one.
                unsafe { self.byte(self.key_off() - 8).cast::<i64>().write_unaligned(at) };
            }
            _ => self.rebuild(None, expire),
        }
    }

    /// Sets the score of a sorted set's member; an entry of another kind becomes one.
    pub fn set_score(&mut self, score: f64) {
        if !self.is(Kind::Score) || !self.is_unique() {
            *self = Entry::new_score(self.key(), score);
            return;
        }
        // SAFETY: this handle is the only one and a score's payload has eight bytes.
        unsafe { self.payload().cast::<f64>().write_unaligned(score) };
    }

    /// Changes a packed hash: in place where the allocation's class allows it.
    pub(crate) fn edit_fields(&mut self, edit: &Edit<'_>) {
        debug_assert_eq!(self.kind(), Kind::Fields);
        edit.write(self.splice_payload(edit.place(), edit.size()));
    }

    /// Replaces all fields of a packed hash.
    pub(crate) fn set_fields(&mut self, fields: &[u8]) {
        debug_assert_eq!(self.kind(), Kind::Fields);
        self.splice_payload(0..self.val_len(), fields.len()).copy_from_slice(fields);
    }

    /// Makes the part `place` of the payload `size` bytes long, whose content is still to be written, and this handle the only one.
    fn splice_payload(&mut self, place: Range<usize>, size: usize) -> &mut [u8] {
        let old_len = self.val_len();
        assert!(place.start <= place.end && place.end <= old_len, "the part is inside the payload");
        let (head, tail) = (place.start, old_len - place.end);
        let len = head + size + tail;
        let fixed = self.key_off() + self.key_len();
        if self.is_unique() && size_class(fixed + len) == size_class(fixed + old_len) {
            // SAFETY: this handle is the only one, and the allocation, having the size of its class, has room for both payloads.
            unsafe {
                self.payload().add(head + size).copy_from(self.payload().add(place.end), tail);
                (*self.0.as_ptr()).val_len = len as u16;
            }
        } else {
            let (entry, payload) = Entry::allocate(self.kind(), self.key(), self.expire_at(), self.access(), len);
            // SAFETY: `head` and `tail` bytes are in both payloads at these places, and the fresh one is nobody else's.
            unsafe {
                payload.copy_from_nonoverlapping(self.payload(), head);
                payload.add(head + size).copy_from_nonoverlapping(self.payload().add(place.end), tail);
            }
            *self = entry;
        }
        // SAFETY: the payload has `len` bytes, all of them initialised when the new ones are, and this handle is the only one while it
        // is borrowed.
        unsafe {
            self.payload().add(head).write_bytes(0, size);
            std::slice::from_raw_parts_mut(self.payload(), len)
        }
    }

    /// Puts another hash in the place of the one that the entry holds; key, expiry and access clock stay.
    pub(crate) fn set_hash(&mut self, hash: Hash) {
        *self = Entry::with_hash(self.key(), hash, self.expire_at(), self.access());
    }

    /// Bytes of memory that the entry and all it holds take, with the allocator's rounding; of big containers it is an estimate.
    /// Shared parts count in full.
    pub fn memory_usage(&self) -> usize {
        self.usage(SURVEYED_ENTRIES, false).total()
    }

    /// As [`Entry::memory_usage`], from about `elements` of a container's elements, and by who holds the bytes. `shared`: somebody else
    /// holds what this entry is in.
    pub(crate) fn usage(&self, elements: usize, shared: bool) -> Usage {
        // The two parts of a sorted set have a handle each of its long members.
        let handles = if self.is(Kind::Score) { 2 } else { 1 };
        let shared = shared || self.header().refs.load(Ordering::Acquire) > handles;
        let own = Usage::new(size_class(self.total_len()), shared);
        match self.kind() {
            Kind::Blob => {
                let blob = self.blob_bits();
                own + Usage::new(blob.allocated(), shared || blob.holders().has_other_owners())
            }
            Kind::Chunked => own + self.chunks_bits().usage(shared || !self.chunks_bits().is_unique()),
            Kind::None | Kind::Bytes | Kind::Int | Kind::Score | Kind::Fields | packed!() => own,
            object!() => own + self.value().usage(elements, shared),
        }
    }

    /// Whether freeing it may take long enough (more than some microseconds) to be left to a background thread.
    #[inline(always)]
    pub fn is_heavy(&self) -> bool {
        match self.kind() {
            Kind::Blob => self.blob_bits().allocated() > HEAVY_BYTES,
            packed!() => self.val_len() > HEAVY_BYTES,
            Kind::Chunked => !self.chunks_bits().is_unique() || self.chunks_bits().is_heavy(),
            object!() => true,
            Kind::None | Kind::Bytes | Kind::Int | Kind::Score | Kind::Fields => false,
        }
    }
}

impl Clone for Entry {
    #[inline]
    fn clone(&self) -> Entry {
        // Relaxed is enough: whoever clones holds a count already.
        self.header().refs.fetch_add(1, Ordering::Relaxed);
        Entry(self.0)
    }
}

impl Drop for Entry {
    #[inline]
    fn drop(&mut self) {
        let refs = &self.header().refs;
        // A sole holder needs no read-modify-write.
        if refs.load(Ordering::Acquire) != 1 {
            if refs.fetch_sub(1, Ordering::Release) != 1 {
                return;
            }
            fence(Ordering::Acquire);
        }
        // SAFETY: this was the last handle; blob and container are initialised if the kind says so and are dropped once;
        // the allocation was made with the layout of the same total length.
        unsafe {
            match self.kind() {
                Kind::Chunked => drop(std::mem::ManuallyDrop::into_inner(self.chunks_bits())),
                Kind::Blob => drop(self.payload().cast::<Blob>().read_unaligned()),
                object!() => self.drop_object(),
                Kind::None | Kind::Bytes | Kind::Int | Kind::Score | Kind::Fields | packed!() => {}
            }
            dealloc(self.0.as_ptr().cast(), layout(self.total_len()));
        }
    }
}

impl fmt::Debug for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.view().fmt(f)
    }
}

mod chunks;
mod defrag;
mod objects;
mod payload;
pub(crate) mod record;
mod strings;
#[cfg(test)]
mod tests;
mod view;

pub(crate) use objects::Kind;
pub use payload::Payload;
pub use view::EntryRef;
pub(crate) use view::Place;
