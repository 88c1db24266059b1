//! The memory of some neighbouring members of a big sorted set: one allocation with their scores and the short members themselves.
//!
//! ```text
//!   refs u32 | slots, u16 each, in order | free | … record | record          in the order in which they came
//!   0          4                                                    size
//!
//!   slot:    the record's distance from the end (11 bits) | the member's length, or LONG (5 bits)
//!   record:  score f64 | the member's bytes, or the address of its entry
//! ```
//! An insertion moves only slots. A removal closes its gap, so a page has no holes. The handle knows the sizes; those of one page agree,
//! because a page changes only while it has one handle.
//!
//! Limits: a page has at most [`PAGE_MAX`] bytes.

use crate::defrag::Mover;
use crate::entry::Entry;
use crate::memory::{Usage, note_kept};
use crate::size_class::size_class;
use crate::trie::prefetch;
use std::alloc::{Layout, alloc, dealloc, handle_alloc_error};
use std::cmp::Ordering;
use std::marker::PhantomData;
use std::mem::ManuallyDrop;
use std::ops::Range;
use std::ptr::NonNull;
use std::sync::atomic::{self, AtomicU32, fence};

/// The longest member that is stored twice, in a page and in a leaf of the trie. For a longer one, an entry that both share takes less.
pub(super) const SHORT_MAX: usize = 22;
/// The size of a full page. Unit tests use small ones, so that a few members make a tree.
const PAGE_MAX: usize = if cfg!(test) { 192 } else { 1536 };

const REFS_LEN: usize = size_of::<AtomicU32>();
const SLOT_LEN: usize = size_of::<u16>();
const SCORE_LEN: usize = size_of::<f64>();
const ADDRESS_LEN: usize = size_of::<usize>();
const LEN_BITS: u32 = 5;
const LONG: usize = (1 << LEN_BITS) - 1;
const _: () =
    assert!(SHORT_MAX < LONG && PAGE_MAX << LEN_BITS <= u16::MAX as usize && size_class(PAGE_MAX) == PAGE_MAX);

/// A member with its score, borrowed. A long member's entry is not read before its bytes are asked for.
#[derive(Clone, Copy)]
pub(crate) struct Scored<'a> {
    pub(crate) score: f64,
    member: Member<'a>,
}

#[derive(Clone, Copy)]
enum Member<'a> {
    Bytes(&'a [u8]),
    /// The address of an entry that lives as long as `'a`.
    Shared(usize, PhantomData<&'a Entry>),
}

impl<'a> Scored<'a> {
    /// One that can be put into a page only if it is short.
    #[inline]
    pub(super) fn new(score: f64, member: &'a [u8]) -> Scored<'a> {
        Scored { score, member: Member::Bytes(member) }
    }

    /// One whose member is the key of an entry. A page that it is put into shares the entry.
    #[inline]
    pub(super) fn shared(score: f64, entry: &'a Entry) -> Scored<'a> {
        Scored { score, member: Member::Shared(entry.address().expose_provenance(), PhantomData) }
    }

    /// The handle of a shared member's entry, without a count of its own.
    #[inline]
    fn entry(self) -> Option<ManuallyDrop<Entry>> {
        match self.member {
            Member::Bytes(_) => None,
            // SAFETY: the entry lives as long as `'a`; callers keep this copy of its handle no longer, or own the count.
            Member::Shared(address, _) => Some(ManuallyDrop::new(unsafe { Entry::from_address(address) })),
        }
    }

    #[inline]
    pub(crate) fn member(self) -> &'a [u8] {
        match self.member {
            Member::Bytes(bytes) => bytes,
            // SAFETY: the entry, and so its key, lives as long as `'a`; the copy of its handle is not dropped.
            Member::Shared(address, _) => unsafe {
                &*std::ptr::from_ref(ManuallyDrop::new(Entry::from_address(address)).key())
            },
        }
    }

    /// Asks for a shared member's entry.
    #[inline]
    pub(crate) fn ask(self) {
        if let Some(entry) = self.entry() {
            prefetch(entry.address());
        }
    }

    /// Orders by score, then by the member's bytes. Scores are never NaN, and −0 equals 0.
    #[inline]
    pub(super) fn compare(self, other: Scored<'_>) -> Ordering {
        let scores = self.score.partial_cmp(&other.score).expect("scores are numbers");
        scores.then_with(|| self.member().cmp(other.member()))
    }
}

/// Where a record is and what it holds.
#[derive(Clone, Copy)]
struct Slot(u16);

impl Slot {
    #[inline]
    fn new(distance: usize, member_len: usize) -> Slot {
        Slot((distance << LEN_BITS | member_len) as u16)
    }

    #[inline]
    fn distance(self) -> usize {
        usize::from(self.0 >> LEN_BITS)
    }

    #[inline]
    fn member_len(self) -> usize {
        usize::from(self.0) & LONG
    }

    #[inline]
    fn record_len(self) -> usize {
        SCORE_LEN + if self.member_len() == LONG { ADDRESS_LEN } else { self.member_len() }
    }
}

/// A counted handle of a page. A clone shares; a change first makes the page this handle's own. The page has one count of each entry
/// whose address it holds.
pub(crate) struct Page {
    refs: NonNull<AtomicU32>,
    size: u16,
    len: u16,
    record_bytes: u16,
}

// SAFETY: the count is atomic, the rest changes only through `&mut` of a sole holder, and entries are Send and Sync.
unsafe impl Send for Page {}
// SAFETY: as above.
unsafe impl Sync for Page {}

fn layout(size: usize) -> Layout {
    Layout::from_size_align(size, align_of::<AtomicU32>()).expect("a page is small")
}

impl Page {
    /// An empty page of the smallest size that holds `bytes` bytes.
    fn allocate(bytes: usize) -> Page {
        let size = size_class(bytes);
        assert!((REFS_LEN..=PAGE_MAX).contains(&size), "a page holds its count, and its slots can tell its distances");
        // SAFETY: the size is not zero.
        let raw = unsafe { alloc(layout(size)) };
        let Some(refs) = NonNull::new(raw.cast::<AtomicU32>()) else { handle_alloc_error(layout(size)) };
        // SAFETY: the allocation is fresh, aligned, and `size` bytes long.
        unsafe {
            refs.write(AtomicU32::new(1));
            raw.add(REFS_LEN).write_bytes(0, size - REFS_LEN);
        }
        Page { refs, size: size as u16, len: 0, record_bytes: 0 }
    }

    /// A page of as many of the members, which are in order, as it holds, and the first one that is left over.
    pub(super) fn filled<'a>(
        first: Scored<'a>,
        rest: &mut dyn Iterator<Item = Scored<'a>>,
    ) -> (Page, Option<Scored<'a>>) {
        let (mut page, mut next) = (Page::allocate(PAGE_MAX), Some(first));
        while next.is_some_and(|scored| page.insert(page.len(), scored)) {
            next = rest.next();
        }
        page.reallocate(page.used());
        (page, next)
    }

    /// How many members it has.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        usize::from(self.len)
    }

    #[inline]
    fn size(&self) -> usize {
        usize::from(self.size)
    }

    #[inline]
    fn used(&self) -> usize {
        REFS_LEN + SLOT_LEN * self.len() + usize::from(self.record_bytes)
    }

    #[inline]
    fn count(&self) -> &AtomicU32 {
        // SAFETY: the handle holds a count, so the page is alive.
        unsafe { self.refs.as_ref() }
    }

    #[inline]
    fn is_unique(&self) -> bool {
        self.count().load(atomic::Ordering::Acquire) == 1
    }

    /// All that follows the count.
    #[inline]
    fn body(&self) -> &[u8] {
        // SAFETY: these bytes were initialised with the allocation, and change only through `&mut` of a sole holder.
        unsafe { std::slice::from_raw_parts(self.refs.as_ptr().add(1).cast(), self.size() - REFS_LEN) }
    }

    #[inline]
    fn body_mut(&mut self) -> &mut [u8] {
        assert!(self.is_unique(), "only the sole holder changes a page");
        // SAFETY: these bytes were initialised with the allocation, and this handle is the only one.
        unsafe { std::slice::from_raw_parts_mut(self.refs.as_ptr().add(1).cast(), self.size() - REFS_LEN) }
    }

    #[inline]
    fn slot(&self, index: usize) -> Slot {
        assert!(index < self.len(), "a member is read where it was found");
        // SAFETY: the body begins with a slot for each member, aligned by the count before it.
        Slot(unsafe { self.body().as_ptr().cast::<u16>().add(index).read() })
    }

    /// The slot and the record of a member. Ranges read one for each member, so only the index is checked.
    #[inline]
    fn record(&self, index: usize) -> (Slot, &[u8]) {
        let slot = self.slot(index);
        // SAFETY: `add` makes a slot only for a record inside the body, and `remove` keeps it so.
        (slot, unsafe {
            std::slice::from_raw_parts(self.body().as_ptr_range().end.sub(slot.distance()), slot.record_len())
        })
    }

    /// The member with this index.
    #[inline]
    pub(crate) fn get(&self, index: usize) -> Scored<'_> {
        let (slot, record) = self.record(index);
        let (score, rest) = record.split_first_chunk().expect("a record begins with its score");
        let member = match rest.first_chunk() {
            Some(address) if slot.member_len() == LONG => Member::Shared(usize::from_ne_bytes(*address), PhantomData),
            _ => Member::Bytes(rest),
        };
        Scored { score: f64::from_ne_bytes(*score), member }
    }

    /// The handles of the entries that it shares, without counts of their own.
    fn entries(&self) -> impl Iterator<Item = ManuallyDrop<Entry>> {
        (0..self.len())
            .filter(|index| self.slot(*index).member_len() == LONG)
            .filter_map(|index| self.get(index).entry())
    }

    /// How many members are in front of the first one for which `before` fails.
    #[inline]
    pub(super) fn partition(&self, mut before: impl FnMut(Scored<'_>) -> bool) -> usize {
        // Each step of the search would wait for a line of its own.
        self.ask_all();
        let (mut low, mut high) = (0, self.len());
        while low < high {
            let middle = (low + high) / 2;
            (low, high) = if before(self.get(middle)) { (middle + 1, high) } else { (low, middle) };
        }
        low
    }

    /// Asks for all of the page.
    #[inline]
    pub(super) fn ask_all(&self) {
        self.body().chunks(64).for_each(|line| prefetch(line.as_ptr()));
    }

    /// Asks for the slot of a member.
    #[inline]
    pub(crate) fn ask_slot(&self, index: usize) {
        prefetch(self.body().as_ptr().wrapping_add(SLOT_LEN * index));
    }

    /// Asks for the record of a member.
    #[inline]
    pub(crate) fn ask_record(&self, index: usize) {
        let record = self.record(index).1.as_ptr_range();
        prefetch(record.start);
        prefetch(record.end.wrapping_sub(1));
    }

    /// Adds a slot at this index, and gives the room of its record to be written. The page has that room.
    #[inline]
    fn add(&mut self, index: usize, member_len: usize) -> &mut [u8] {
        let (len, record_len) = (self.len(), Slot::new(0, member_len).record_len());
        assert!(index <= len && self.used() + SLOT_LEN + record_len <= self.size(), "the member has a place");
        self.len += 1;
        self.record_bytes += record_len as u16;
        let slot = Slot::new(usize::from(self.record_bytes), member_len);
        let body = self.body_mut();
        let slots = body.as_chunks_mut().0;
        slots.copy_within(index..len, index + 1);
        slots[index] = slot.0.to_ne_bytes();
        let at = body.len() - slot.distance();
        &mut body[at..at + record_len]
    }

    /// Inserts a member so that it gets this index; false if the page is full.
    pub(super) fn insert(&mut self, index: usize, scored: Scored<'_>) -> bool {
        let address;
        let (member_len, bytes) = match scored.member {
            Member::Bytes(bytes) => {
                assert!(bytes.len() <= SHORT_MAX, "a long member comes with its entry");
                (bytes.len(), bytes)
            }
            Member::Shared(at, _) => {
                address = at.to_ne_bytes();
                (LONG, &address[..])
            }
        };
        let needed = self.used() + SLOT_LEN + SCORE_LEN + bytes.len();
        if needed > PAGE_MAX {
            return false;
        }
        if needed > self.size() || !self.is_unique() {
            self.reallocate(needed);
        }
        let (score, member) = self.add(index, member_len).split_at_mut(SCORE_LEN);
        score.copy_from_slice(&scored.score.to_ne_bytes());
        member.copy_from_slice(bytes);
        // This count is the page's.
        std::mem::forget(scored.entry().as_deref().cloned());
        true
    }

    /// Removes the member with this index.
    pub(super) fn remove(&mut self, index: usize) {
        self.make_unique();
        let (slot, entry) = (self.slot(index), self.get(index).entry());
        let (len, record_bytes, gap) = (self.len(), usize::from(self.record_bytes), slot.record_len());
        let body = self.body_mut();
        let (first, at) = (body.len() - record_bytes, body.len() - slot.distance());
        body.copy_within(first..at, first + gap);
        let slots = body.as_chunks_mut().0;
        slots.copy_within(index + 1..len, index);
        for other in &mut slots[..len - 1] {
            let bits = u16::from_ne_bytes(*other);
            *other = (bits - if bits > slot.0 { Slot::new(gap, 0).0 } else { 0 }).to_ne_bytes();
        }
        self.len -= 1;
        self.record_bytes -= gap as u16;
        // The page's count.
        drop(entry.map(ManuallyDrop::into_inner));
        // With some room to spare, so that coming and going around a size copies nothing.
        if size_class(self.used() + self.used() / 4) < self.size() {
            self.reallocate(self.used());
        }
    }

    /// Moves the members from this index on into a page of their own.
    pub(super) fn split_off(&mut self, index: usize) -> Page {
        self.make_unique();
        let (left, right) = (self.gather(0..index), self.gather(index..self.len()));
        self.give_way(left);
        right
    }

    /// A page of these members, bit by bit: the entries have no counts of their own yet.
    fn gather(&self, indexes: Range<usize>) -> Page {
        let records = indexes.map(|index| self.record(index));
        let bytes: usize = records.clone().map(|(_, record)| SLOT_LEN + record.len()).sum();
        let mut page = Page::allocate(REFS_LEN + bytes);
        records.for_each(|(slot, record)| page.add(page.len(), slot.member_len()).copy_from_slice(record));
        page
    }

    /// Puts a page in the place of this one, which nobody else holds and whose counts of entries others have taken over.
    fn give_way(&mut self, heir: Page) {
        self.len = 0;
        *self = heir;
    }

    #[inline]
    fn make_unique(&mut self) {
        if !self.is_unique() {
            self.reallocate(self.size());
        }
    }

    /// Moves it to an allocation of its own that holds `bytes` bytes.
    #[inline(never)]
    fn reallocate(&mut self, bytes: usize) {
        let mut new = Page::allocate(bytes.max(self.used()));
        let (from, to) = (self.body(), new.body_mut());
        let (slots, records) = (SLOT_LEN * self.len(), usize::from(self.record_bytes));
        to[..slots].copy_from_slice(&from[..slots]);
        let at = to.len() - records;
        to[at..].copy_from_slice(&from[from.len() - records..]);
        (new.len, new.record_bytes) = (self.len, self.record_bytes);
        if self.is_unique() {
            return self.give_way(new);
        }
        self.note_if_kept();
        self.entries().for_each(|entry| prefetch(entry.address()));
        // These counts are the new page's.
        self.entries().for_each(|entry| std::mem::forget(Entry::clone(&entry)));
        *self = new;
    }

    /// Before this handle is given up: notes the page's memory where a snapshot keeps it in use.
    pub(super) fn note_if_kept(&self) {
        if !self.is_unique() {
            note_kept(self.size());
        }
    }

    /// Its bytes, without the entries that it shares. `shared`: somebody else holds what this handle is in.
    pub(super) fn usage(&self, shared: bool) -> Usage {
        Usage::new(self.size(), shared || !self.is_unique())
    }

    /// Moves the page and its entries, unless the page is shared. `moved` gets each new entry, for the other holder of the old one.
    pub(super) fn relocate(&mut self, mover: &mut Mover, mut moved: impl FnMut(Entry)) {
        // SAFETY: a page is one allocation of this size.
        if !unsafe { mover.wants(self.refs.as_ptr().cast(), self.size(), self.is_unique()) } {
            return;
        }
        self.reallocate(self.used());
        for index in 0..self.len() {
            let Some(old) = self.get(index).entry() else { continue };
            let Some(new) = old.relocated(mover) else { continue };
            moved(new.clone());
            // The new entry's count becomes the page's, and the page's count of the old one is given back.
            let address = ManuallyDrop::new(new).address().expose_provenance();
            let at = self.body().len() - self.slot(index).distance() + SCORE_LEN;
            self.body_mut()[at..at + ADDRESS_LEN].copy_from_slice(&address.to_ne_bytes());
            drop(ManuallyDrop::into_inner(old));
        }
    }
}

impl Clone for Page {
    fn clone(&self) -> Page {
        // Relaxed is enough: whoever clones holds a count already.
        self.count().fetch_add(1, atomic::Ordering::Relaxed);
        Page { ..*self }
    }
}

impl Drop for Page {
    fn drop(&mut self) {
        // A sole holder needs no read-modify-write.
        if !self.is_unique() {
            if self.count().fetch_sub(1, atomic::Ordering::Release) != 1 {
                return;
            }
            fence(atomic::Ordering::Acquire);
        }
        self.entries().for_each(|entry| prefetch(entry.address()));
        self.entries().for_each(|entry| drop(ManuallyDrop::into_inner(entry)));
        // SAFETY: this was the last handle, and the page was allocated with the layout of its size.
        unsafe { dealloc(self.refs.as_ptr().cast(), layout(self.size())) };
    }
}
