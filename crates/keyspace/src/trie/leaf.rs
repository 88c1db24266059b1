//! The memory of a leaf: one allocation that holds small entries themselves, and pointers to the others.
//!
//! ```text
//!   head | tags, a byte each | boxed entries, a pointer each | ends, u16 each | free | … record 1 | record 0
//!   0      24                  24 + tag_room(len)                                                          size
//! ```
//! Entries are numbered as their tags are: first the boxed ones, then the [records](crate::entry::record). `ends[n]` is the distance of
//! record n's first byte from the end of the allocation, so it stays right when the leaf moves to another size.
//!
//! A leaf has no holes, and always the smallest size class that holds it. So the allocator's counters tell what the data takes, and
//! `maxmemory` needs no second account. The price is a copy of the leaf whenever an entry that comes or goes changes its class.
//!
//! A `Leaf` is a bare handle: whoever makes one from a `Link` keeps that link in place while using it. A [`LeafMut`] changes a leaf.

use super::raw::{Head, Link, Part, bound_of, prefetch};
use super::search;
use crate::entry::record::{self, Packed, Plain, Record, Scalar};
use crate::entry::{Entry, EntryRef, Place};
use crate::size_class::size_class;
use std::alloc::{Layout, alloc, dealloc, handle_alloc_error};
use std::marker::PhantomData;
use std::ptr::NonNull;

/// The most entries in a leaf that can still be split, and the most records in any.
pub(crate) const LEAF_MAX: usize = 64;
/// So many bytes of records fill a leaf as much as one entry does. It bounds what a write copies. Bigger leaves would be more alike in
/// size, so they would leave each size class together, and the few that stay would keep its pages resident.
const BYTES_PER_ENTRY: usize = 8;
const _: () = assert!(LEAF_MAX * record::RECORD_MAX <= u16::MAX as usize);

#[repr(C)]
struct LeafHead {
    part: Head,
    size: u32,
    boxed: u16,
    record_bytes: u16,
}

const TAGS_AT: usize = size_of::<LeafHead>();
const _: () = assert!(TAGS_AT == 24 && size_of::<Entry>() == 8);

/// Bytes kept for tags: whole words, which the search loads and which keep the pointers aligned. Those beyond the last tag are
/// initialised too.
#[inline]
const fn tag_room(len: usize) -> usize {
    (len + 7) & !7
}

/// What a leaf holds, which decides its size.
#[derive(Clone, Copy, Default)]
struct Shape {
    boxed: usize,
    records: usize,
    record_bytes: usize,
}

impl Shape {
    #[inline]
    fn len(self) -> usize {
        self.boxed + self.records
    }

    /// The bytes behind the tags that point to entries.
    #[inline]
    fn pointers_len(self) -> usize {
        8 * self.boxed + 2 * self.records
    }

    #[inline]
    fn index_len(self) -> usize {
        tag_room(self.len()) + self.pointers_len()
    }

    #[inline]
    fn size(self) -> usize {
        size_class(TAGS_AT + self.index_len() + self.record_bytes)
    }

    /// With one more entry: a record of this length, or a boxed one.
    #[inline]
    fn with(self, record_len: Option<usize>) -> Shape {
        match record_len {
            Some(len) => Shape { records: self.records + 1, record_bytes: self.record_bytes + len, ..self },
            None => Shape { boxed: self.boxed + 1, ..self },
        }
    }
}

/// The positions of the set bits, lowest first.
fn set_bits(mut bits: u64) -> impl Iterator<Item = usize> + Clone {
    std::iter::from_fn(move || {
        if bits == 0 {
            return None;
        }
        let at = bits.trailing_zeros() as usize;
        bits &= bits - 1;
        Some(at)
    })
}

fn layout(size: usize) -> Layout {
    Layout::from_size_align(size, 8).expect("a leaf is small")
}

#[derive(Clone, Copy)]
pub(crate) struct Leaf(NonNull<LeafHead>);

impl Leaf {
    #[inline]
    pub(super) fn at(head: NonNull<Head>) -> Leaf {
        Leaf(head.cast())
    }

    /// A leaf of this size and shape whose index and records are still to be written.
    fn allocate(size: usize, shape: Shape, bound: i64) -> Leaf {
        // SAFETY: the size covers at least the head.
        let raw = unsafe { alloc(layout(size)) };
        let Some(head) = NonNull::new(raw.cast::<LeafHead>()) else { handle_alloc_error(layout(size)) };
        // SAFETY: the allocation is fresh, aligned and at least as long as the head.
        unsafe { head.write(LeafHead { part: Head::new(0, bound), size: size as u32, boxed: 0, record_bytes: 0 }) };
        let leaf = Leaf(head);
        leaf.set_shape(shape);
        leaf
    }

    pub(crate) fn empty() -> Link {
        Leaf::allocate(Shape::default().size(), Shape::default(), i64::MAX).into_link()
    }

    fn into_link(self) -> Link {
        Link::to_leaf(self.0.cast())
    }

    #[inline]
    fn head(&self) -> &LeafHead {
        // SAFETY: the handle's user keeps the leaf alive; see the module's header.
        unsafe { self.0.as_ref() }
    }

    #[inline]
    pub(crate) fn len(self) -> usize {
        usize::from(self.head().part.len)
    }

    /// The size of its allocation.
    #[inline]
    pub(crate) fn size(self) -> usize {
        self.head().size as usize
    }

    #[inline]
    fn boxed_len(self) -> usize {
        usize::from(self.head().boxed)
    }

    #[inline]
    pub(crate) fn record_bytes(self) -> usize {
        usize::from(self.head().record_bytes)
    }

    /// How many of its entries are packed.
    #[inline]
    pub(crate) fn records(self) -> usize {
        self.len() - self.boxed_len()
    }

    /// How full it is, by its entries or by their bytes; it is split at [`LEAF_MAX`].
    #[inline]
    pub(crate) fn fill(self) -> usize {
        self.len().max(self.record_bytes() / BYTES_PER_ENTRY)
    }

    #[inline]
    fn shape(self) -> Shape {
        Shape { boxed: self.boxed_len(), records: self.records(), record_bytes: self.record_bytes() }
    }

    #[inline]
    fn set_shape(self, shape: Shape) {
        let head = self.0.as_ptr();
        // SAFETY: callers hold the leaf alone.
        unsafe {
            (*head).part.len = shape.len() as u16;
            (*head).boxed = shape.boxed as u16;
            (*head).record_bytes = shape.record_bytes as u16;
        }
    }

    #[inline]
    pub(crate) fn bound(self) -> i64 {
        self.head().part.bound()
    }

    pub(crate) fn set_bound(self, at: i64) {
        self.head().part.set_bound(at);
    }

    #[inline]
    pub(crate) fn lower_bound(self, at: i64) {
        self.head().part.lower_bound(at);
    }

    #[inline]
    fn tags(self) -> *mut u8 {
        self.0.as_ptr().cast::<u8>().wrapping_add(TAGS_AT)
    }

    #[inline]
    fn boxed(self) -> *mut Entry {
        self.tags().wrapping_add(tag_room(self.len())).cast()
    }

    #[inline]
    fn ends(self) -> *mut u16 {
        self.boxed().wrapping_add(self.boxed_len()).cast()
    }

    /// The address that is `distance` bytes before the end of the allocation.
    #[inline]
    fn before_end(self, distance: usize) -> *mut u8 {
        self.0.as_ptr().cast::<u8>().wrapping_add(self.size() - distance)
    }

    /// The distance of a record from the end of the allocation, and its length.
    #[inline]
    fn span(self, record: usize) -> (usize, usize) {
        assert!(record < self.records(), "an entry is read where it was found");
        // SAFETY: `ends` has an initialised number for each record.
        let end = |record: usize| usize::from(unsafe { self.ends().add(record).read() });
        (end(record), end(record) - record.checked_sub(1).map_or(0, end))
    }

    /// The entry with this number. The caller keeps the link that leads here, and the leaf unchanged, as long as `'a`.
    #[inline(always)]
    pub(crate) fn entry<'a>(self, at: usize) -> EntryRef<'a> {
        EntryRef(match at.checked_sub(self.boxed_len()) {
            // SAFETY: the first entries are initialised pointers, and the caller keeps them.
            None => Place::Boxed(unsafe { &*self.boxed().add(at) }),
            Some(record) => {
                let (distance, len) = self.span(record);
                // SAFETY: the span is inside the allocation and holds the bytes of a `Packed`, which the caller keeps.
                Place::Packed(unsafe { Record::new(NonNull::new_unchecked(self.before_end(distance)), len) })
            }
        })
    }

    /// All entries, on the terms of [`Leaf::entry`].
    #[inline]
    pub(crate) fn entries<'a>(self) -> Entries<'a> {
        Entries { leaf: self, next: 0, link: PhantomData }
    }

    fn boxed_entries<'a>(self) -> &'a [Entry] {
        // SAFETY: the first entries are initialised pointers, and the caller keeps them.
        unsafe { std::slice::from_raw_parts(self.boxed(), self.boxed_len()) }
    }

    /// Asks for all entries at once, so that the waits for memory overlap.
    pub(crate) fn prefetch_entries(self) {
        (0..self.record_bytes()).step_by(64).for_each(|distance| prefetch(self.before_end(distance + 1)));
        self.boxed_entries().iter().for_each(|entry| prefetch(entry.address()));
    }

    /// Where the index points to the entry with this number, for prefetching.
    #[inline]
    pub(crate) fn pointer_address(self, at: usize) -> *const u8 {
        match at.checked_sub(self.boxed_len()) {
            None => self.boxed().wrapping_add(at).cast(),
            Some(record) => self.ends().wrapping_add(record).cast(),
        }
    }

    #[inline]
    fn tag(self, at: usize) -> u8 {
        assert!(at < self.len(), "an entry is read where it was found");
        // SAFETY: each entry has a tag.
        unsafe { self.tags().add(at).read() }
    }

    /// The number of the entry with this key, and the entry on the terms of [`Leaf::entry`].
    #[inline(always)]
    pub(crate) fn find<'a>(self, tag: u8, key: &[u8]) -> Option<(usize, EntryRef<'a>)> {
        let mut start = 0;
        while start < self.len() {
            let mut matches = self.matches(start, tag);
            while matches != 0 {
                let at = start + matches.trailing_zeros() as usize;
                let entry = self.entry(at);
                if entry.key() == key {
                    return Some((at, entry));
                }
                matches &= matches - 1;
            }
            start += 64;
        }
        None
    }

    /// A bit for each of the 64 entries from `start` on whose tag equals `tag`.
    #[inline(always)]
    pub(crate) fn matches(self, start: usize, tag: u8) -> u64 {
        let left = self.len().saturating_sub(start);
        if left == 0 {
            return 0;
        }

        // SAFETY: the room of the tags is initialised. A group reaches at most eight bytes beyond it, into the pointers: those of the
        // nine or more entries have at least 18 bytes, and do not change while the leaf is shared.
        let matches = unsafe {
            let group = |at: usize| search::sixteen(self.tags().add(start + at), tag) << at;
            match left {
                ..=8 => search::eight(u64::from_le(self.tags().add(start).cast::<u64>().read_unaligned()), tag),
                9..=16 => group(0),
                17..=32 => group(0) | group(16),
                33..=48 => group(0) | group(16) | group(32),
                _ => group(0) | group(16) | group(32) | group(48),
            }
        };
        matches & u64::MAX >> 64usize.saturating_sub(left)
    }

    /// A leaf of this size with the same entries, bit by bit: the boxed ones have no counts of their own yet.
    fn twin(self, size: usize) -> Leaf {
        let shape = self.shape();
        assert!(TAGS_AT + shape.index_len() + shape.record_bytes <= size, "the twin has room for all entries");
        let new = Leaf::allocate(size, shape, self.bound());
        // SAFETY: both leaves have room for the index and the records. Only the thread that copies a leaf sets its clocks.
        unsafe {
            new.tags().copy_from_nonoverlapping(self.tags(), shape.index_len());
            let bytes = shape.record_bytes;
            new.before_end(bytes).copy_from_nonoverlapping(self.before_end(bytes), bytes);
        }
        new
    }

    /// A leaf with the same entries, for a writer whose leaf a snapshot holds.
    pub(super) fn copied(self) -> Link {
        self.prefetch_entries();
        // These counts are the twin's.
        self.boxed_entries().iter().for_each(|entry| std::mem::forget(entry.clone()));
        self.twin(self.size()).into_link()
    }

    /// A leaf with the entries from this number on. Any thread may call it.
    pub(super) fn rest(self, from: usize) -> Link {
        let mut link = Leaf::empty();
        for at in from..self.len() {
            let entry = self.entry(at);
            let new = match entry.0 {
                Place::Packed(record) => New::from_plain(record.plain(), record.has_clock()),
                Place::Boxed(entry) => New::Boxed(entry.clone()),
            };
            let mut leaf = LeafMut::new(&mut link);
            leaf.get().lower_bound(bound_of(entry.expire_at()));
            leaf.push(self.tag(at), new);
        }
        link
    }

    /// A leaf of these entries, bit by bit: the caller gives their old leaves back without dropping them.
    fn gather(entries: impl Iterator<Item = (Leaf, usize)> + Clone) -> Leaf {
        let record_len = |leaf: Leaf, at: usize| at.checked_sub(leaf.boxed_len()).map(|record| leaf.span(record).1);
        let shape = entries.clone().fold(Shape::default(), |shape, (leaf, at)| shape.with(record_len(leaf, at)));
        assert!(shape.len() <= LEAF_MAX, "only leaves that can be split are cut or joined");

        let new = Leaf::allocate(shape.size(), shape, i64::MAX);
        let mut done = Shape::default();
        // SAFETY: the new leaf has the shape of these entries, so each write lands in the part that is meant for it.
        unsafe {
            new.tags().write_bytes(0, tag_room(shape.len()));
            for (leaf, at) in entries {
                let from = leaf.entry(at);
                let len = record_len(leaf, at);
                new.lower_bound(bound_of(from.expire_at()));
                if let Some(len) = len {
                    new.tags().add(shape.boxed + done.records).write(leaf.tag(at));
                    new.ends().add(done.records).write((done.record_bytes + len) as u16);
                    new.before_end(done.record_bytes + len).copy_from_nonoverlapping(from.address(), len);
                } else {
                    new.tags().add(done.boxed).write(leaf.tag(at));
                    new.boxed().add(done.boxed).copy_from_nonoverlapping(leaf.boxed().add(at), 1);
                }
                done = done.with(len);
            }
        }
        new
    }

    /// Gives the memory back without dropping the entries.
    ///
    /// # Safety
    /// Nobody else holds the leaf, and its link is neither used nor dropped afterwards.
    unsafe fn release(self) {
        // SAFETY: the leaf was allocated with the layout of its size.
        unsafe { dealloc(self.0.as_ptr().cast(), layout(self.size())) };
    }

    /// Drops the entries and gives the memory back.
    ///
    /// # Safety
    /// The leaf's last link is being dropped.
    pub(super) unsafe fn free(self) {
        self.boxed_entries().iter().for_each(|entry| prefetch(entry.address()));
        // SAFETY: the boxed entries are initialised, and are dropped once.
        unsafe {
            std::ptr::drop_in_place(std::ptr::slice_from_raw_parts_mut(self.boxed(), self.boxed_len()));
            self.release();
        }
    }
}

/// The entries of a leaf, by their numbers.
#[derive(Clone)]
pub(crate) struct Entries<'a> {
    leaf: Leaf,
    next: usize,
    link: PhantomData<&'a Link>,
}

impl<'a> Iterator for Entries<'a> {
    type Item = EntryRef<'a>;

    #[inline]
    fn next(&mut self) -> Option<EntryRef<'a>> {
        let entry = (self.next < self.leaf.len()).then(|| self.leaf.entry(self.next))?;
        self.next += 1;
        Some(entry)
    }
}

/// An entry on its way into a leaf.
pub(crate) enum New {
    Packed(Packed),
    Boxed(Entry),
}

impl New {
    /// `is_key`: it is a key of a database.
    #[inline(always)]
    pub(crate) fn from_plain(plain: Plain<'_>, is_key: bool) -> New {
        plain.pack(is_key).map_or_else(|| New::Boxed(Entry::from_plain(plain, is_key)), New::Packed)
    }

    /// `is_key`: it is a key of a database.
    #[inline]
    pub(crate) fn from_entry(entry: Entry, is_key: bool) -> New {
        entry.view().plain().and_then(|plain| plain.pack(is_key)).map_or(New::Boxed(entry), New::Packed)
    }
}

/// A leaf that nobody else holds. A change may move it, so this is its link; and a change may renumber its entries.
pub(crate) struct LeafMut<'a>(&'a mut Link);

impl<'a> LeafMut<'a> {
    #[inline]
    pub(crate) fn new(link: &'a mut Link) -> LeafMut<'a> {
        assert!(!link.is_node() && link.is_unique(), "only the sole holder changes a leaf");
        LeafMut(link)
    }

    #[inline]
    pub(crate) fn get(&self) -> Leaf {
        Leaf::at(self.0.head_ptr())
    }

    /// Puts a leaf in its place that has taken over its entries.
    fn give_way(&mut self, heir: Leaf) {
        // SAFETY: nobody else holds the old leaf, and its link is overwritten without being dropped.
        unsafe {
            self.get().release();
            std::ptr::write(self.0, heir.into_link());
        }
    }

    /// Moves it to a new allocation of this size.
    #[inline(never)]
    pub(super) fn reallocate(&mut self, size: usize) {
        self.give_way(self.get().twin(size));
    }

    #[inline]
    fn fit(&mut self, shape: Shape) {
        if shape.size() != self.get().size() {
            self.reallocate(shape.size());
        }
    }

    /// The boxed entries, whose keys and expiries must stay.
    #[inline]
    pub(crate) fn boxed_mut(&mut self) -> &mut [Entry] {
        LeafMut(&mut *self.0).into_boxed()
    }

    /// As [`LeafMut::boxed_mut`], for as long as the link is borrowed.
    #[inline]
    pub(crate) fn into_boxed(self) -> &'a mut [Entry] {
        let leaf = self.get();
        // SAFETY: the first entries are initialised pointers, and nobody else reaches them while the link is borrowed.
        unsafe { std::slice::from_raw_parts_mut(leaf.boxed(), leaf.boxed_len()) }
    }

    /// The bytes of a packed entry, which must stay well-formed.
    #[inline(always)]
    fn record_mut(&mut self, at: usize) -> Option<&mut [u8]> {
        let leaf = self.get();
        let (distance, len) = leaf.span(at.checked_sub(leaf.boxed_len())?);
        // SAFETY: the span is an initialised record, and nobody else reaches it while the link is borrowed.
        Some(unsafe { std::slice::from_raw_parts_mut(leaf.before_end(distance), len) })
    }

    /// Gives a packed entry another value and expiry if they take the same room; returns whether it did.
    #[inline(always)]
    pub(crate) fn overwrite(&mut self, at: usize, value: Scalar<'_>, expire: Option<i64>) -> bool {
        self.record_mut(at).is_some_and(|bytes| record::overwrite(bytes, value, expire))
    }

    /// As [`LeafMut::overwrite`] for the expiry alone.
    #[inline]
    pub(crate) fn overwrite_expiry(&mut self, at: usize, expire: Option<i64>) -> bool {
        self.record_mut(at).is_some_and(|bytes| record::overwrite_expiry(bytes, expire))
    }

    /// Adds an entry, and returns its number. The caller lowers the bound.
    #[inline]
    pub(crate) fn push(&mut self, tag: u8, new: New) -> usize {
        let old = self.get().shape();
        assert!(old.len() < usize::from(u16::MAX), "fewer than 65,536 keys share a 63-bit hash");
        let new = match new {
            // Only leaves of equal hashes get here. More records would overflow `ends`.
            New::Packed(packed) if old.records == LEAF_MAX => New::Boxed(packed.into_entry()),
            new @ (New::Packed(_) | New::Boxed(_)) => new,
        };

        let shape = old.with(if let New::Packed(packed) = &new { Some(packed.bytes().len()) } else { None });
        self.fit(shape);
        let leaf = self.get();

        // SAFETY: the allocation has room for the new shape, and nobody else holds it. Each move makes the gap that the next write fills.
        unsafe {
            if old.len() == tag_room(old.len()) {
                let pointers = leaf.boxed().cast::<u8>();
                pointers.add(8).copy_from(pointers, old.pointers_len());
                pointers.write_bytes(0, 8);
            }
            leaf.set_shape(shape);
            match new {
                New::Packed(packed) => {
                    let bytes = packed.bytes();
                    leaf.tags().add(old.len()).write(tag);
                    leaf.ends().add(old.records).write(shape.record_bytes as u16);
                    leaf.before_end(shape.record_bytes).copy_from_nonoverlapping(bytes.as_ptr(), bytes.len());
                    old.len()
                }
                New::Boxed(entry) => {
                    if old.records > 0 {
                        leaf.ends().copy_from(leaf.boxed().add(old.boxed).cast(), old.records);
                        leaf.tags().add(shape.boxed).copy_from(leaf.tags().add(old.boxed), old.records);
                    }
                    leaf.tags().add(old.boxed).write(tag);
                    leaf.boxed().add(old.boxed).write(entry);
                    old.boxed
                }
            }
        }
    }

    /// Takes an entry out, and returns it if it was boxed. The size is left as it is.
    fn take(&mut self, at: usize) -> Option<Entry> {
        let leaf = self.get();
        let old = leaf.shape();
        let mut taken = None;
        let mut shape = old;

        // SAFETY: nobody else holds the leaf. `span` or the subtraction has shown that the entry exists; every move stays within the
        // part of the old shape that it belongs to, and closes the gap that the entry has left.
        unsafe {
            if let Some(record) = at.checked_sub(old.boxed) {
                let (distance, len) = leaf.span(record);
                let last = old.records - 1;
                if leaf.span(last).1 == len {
                    // Most leaves hold records of one length, and this touches two of them.
                    leaf.before_end(distance).copy_from(leaf.before_end(old.record_bytes), len);
                    leaf.tags().add(at).write(leaf.tag(old.len() - 1));
                } else {
                    let first = leaf.before_end(old.record_bytes);
                    first.add(len).copy_from(first, old.record_bytes - distance);
                    leaf.tags().add(at).copy_from(leaf.tags().add(at + 1), last - record);
                    for later in record..last {
                        leaf.ends().add(later).write(leaf.ends().add(later + 1).read() - len as u16);
                    }
                }
                shape.records = last;
                shape.record_bytes = old.record_bytes - len;
            } else {
                shape.boxed -= 1;
                let last = leaf.boxed().add(shape.boxed);
                taken = Some(leaf.boxed().add(at).read());
                leaf.boxed().add(at).copy_from(last, 1);
                leaf.tags().add(at).write(leaf.tag(shape.boxed));
                if old.records > 0 {
                    last.cast::<u16>().copy_from(leaf.ends(), old.records);
                    leaf.tags().add(shape.boxed).copy_from(leaf.tags().add(old.boxed), old.records);
                }
            }

            if shape.len() == tag_room(shape.len()) {
                let pointers = leaf.boxed().cast::<u8>();
                pointers.sub(8).copy_from(pointers, shape.pointers_len());
            }
        }

        leaf.set_shape(shape);
        taken
    }

    /// Takes an entry out, and returns it if it was boxed.
    #[inline]
    pub(crate) fn remove(&mut self, at: usize) -> Option<Entry> {
        let taken = self.take(at);
        self.fit(self.get().shape());
        taken
    }

    /// Puts an entry with the same key in the place of one. Returns its number, and the old one if that was boxed.
    pub(crate) fn replace(&mut self, at: usize, new: New) -> (usize, Option<Entry>) {
        match (self.boxed_mut().get_mut(at), new) {
            (Some(old), New::Boxed(entry)) => (at, Some(std::mem::replace(old, entry))),
            (_, new) => {
                let tag = self.get().tag(at);
                let old = self.take(at);
                (self.push(tag, new), old)
            }
        }
    }

    /// Moves the entries that `goes` chooses into a new leaf.
    pub(crate) fn cut(&mut self, goes: impl Fn(EntryRef<'_>) -> bool) -> Link {
        let leaf = self.get();
        assert!(leaf.len() <= LEAF_MAX, "a leaf with more than one hash never holds more");
        leaf.prefetch_entries();

        let going = leaf.entries().enumerate().fold(0u64, |bits, (at, entry)| bits | u64::from(goes(entry)) << at);
        let half = |bits: u64| Leaf::gather(set_bits(bits).take_while(|at| *at < leaf.len()).map(|at| (leaf, at)));
        let staying = half(!going);
        let gone = half(going);
        self.give_way(staying);
        gone.into_link()
    }

    /// Takes over the entries of another leaf.
    pub(crate) fn absorb(&mut self, mut other: Link) {
        other.make_unique();
        let Part::Leaf(absorbed) = other.part() else { unreachable!("only leaves are joined") };
        let all = |leaf: Leaf| (0..leaf.len()).map(move |at| (leaf, at));

        absorbed.prefetch_entries();
        self.get().prefetch_entries();
        self.give_way(Leaf::gather(all(self.get()).chain(all(absorbed))));
        std::mem::forget(other);
        // SAFETY: nobody else held the leaf, its entries have moved, and its link is gone.
        unsafe { absorbed.release() };
    }
}
