//! The memory of nodes, and the links that lead to them and to [leaves](super::leaf).
//!
//! ```text
//!   node:  refs u32 | len u16 | cap u16 | bound i64 | index, 256 bytes              | children, one link each | leaf counts u64
//!          0          4         6         8           16                              272                       272 + 8 × cap
//!   small: refs u32 | len u16 | cap u16 | bound i64 | each child's last byte, 16 bytes | children, in the order of their bytes
//!          0          4         6         8           16                                 32
//! ```
//! A link is a pointer whose lowest bit tells a node (1) from a leaf (0); the next bit marks a small node. `index[byte]` is the number of
//! the child that owns the byte; the bytes of one child are neighbours, and a child that is a node owns exactly one. Most nodes of the
//! lowest level have two or three children, and a full index would cost their keys five bytes each.
//! `bound` is a lower bound of the expiries below (`i64::MAX`: none). The leaf counts are a cache for [random picks](super::sample).
//!
//! A `Node` here is a bare handle: whoever makes one from a `Link` keeps that link in place while using it.
//! Changing anything but a bound takes a part that nobody else holds (`Link::make_unique`).

use super::leaf::{Leaf, LeafMut};
use crate::defrag::Mover;
use crate::entry::EntryRef;
use crate::memory::Usage;
use crate::size_class::size_class;
use std::alloc::{Layout, alloc_zeroed, dealloc, handle_alloc_error};
use std::ptr::NonNull;
use std::sync::atomic::{AtomicI64, AtomicU32, AtomicU64, Ordering, fence};

/// What leaves and nodes begin with.
#[repr(C)]
pub(crate) struct Head {
    refs: AtomicU32,
    pub(super) len: u16,
    /// How many children a node has room for.
    cap: u16,
    bound: AtomicI64,
}

impl Head {
    pub(super) fn new(cap: u16, bound: i64) -> Head {
        Head { refs: AtomicU32::new(1), len: 0, cap, bound: AtomicI64::new(bound) }
    }

    #[inline]
    pub(super) fn bound(&self) -> i64 {
        self.bound.load(Ordering::Relaxed)
    }

    #[inline]
    pub(super) fn set_bound(&self, at: i64) {
        self.bound.store(at, Ordering::Relaxed);
    }

    #[inline]
    pub(super) fn lower_bound(&self, at: i64) {
        // Only the thread that writes the trie changes bounds, so a load and a store are enough.
        if at < self.bound() {
            self.set_bound(at);
        }
    }
}

const HEAD: usize = size_of::<Head>();
/// The most children of a small node.
const SMALL_NODE_MAX: usize = 16;
const IS_NODE: usize = 1;
const IS_SMALL: usize = 2;
const _: () = assert!(HEAD == 16);
const _: () = assert!(size_of::<Link>() == 8);

/// An owning, counted link to a leaf or a node.
#[repr(transparent)]
pub(crate) struct Link(NonNull<u8>);

// SAFETY: counts and bounds are atomic, the rest changes only through `&mut` of a sole holder, entries are Send and Sync.
unsafe impl Send for Link {}
// SAFETY: as above.
unsafe impl Sync for Link {}

/// What a link leads to.
#[derive(Clone, Copy)]
pub(crate) enum Part {
    Leaf(Leaf),
    Node(Node),
}

#[derive(Clone, Copy)]
pub(crate) struct Node {
    head: NonNull<Head>,
    /// It comes from the link, so a lookup in a big node need not read the node's head.
    is_small: bool,
}

/// What an expiry means for a bound. The largest number stands for entries that never expire.
#[inline]
pub(crate) fn bound_of(expire: Option<i64>) -> i64 {
    expire.map_or(i64::MAX, |at| at.min(i64::MAX - 1))
}

fn allocate(layout: Layout, cap: usize) -> NonNull<Head> {
    // SAFETY: the layout holds at least the head.
    let raw = unsafe { alloc_zeroed(layout) };
    let Some(head) = NonNull::new(raw.cast::<Head>()) else { handle_alloc_error(layout) };
    // SAFETY: the allocation is fresh, aligned and at least as long as the head.
    unsafe { head.write(Head::new(cap as u16, i64::MAX)) };
    head
}

#[inline]
const fn index_len(is_small: bool) -> usize {
    if is_small { SMALL_NODE_MAX } else { 256 }
}

fn node_layout(cap: usize) -> Layout {
    let is_small = cap <= SMALL_NODE_MAX;
    let len = HEAD + index_len(is_small) + cap * 8 + if is_small { 0 } else { size_of::<AtomicU64>() };
    Layout::from_size_align(size_class(len), 8).expect("a node is small")
}

/// The smallest node capacity for `len` children; each fills a class of the allocator.
fn node_cap(len: usize) -> usize {
    const CAPS: [usize; 14] = [2, 4, 6, 10, SMALL_NODE_MAX, 29, 45, 61, 77, 93, 125, 157, 189, 221];
    CAPS.iter().copied().find(|cap| *cap >= len).unwrap_or(256)
}

impl Node {
    /// A node without children, with room for `len`.
    fn with_capacity(len: usize) -> Node {
        let cap = node_cap(len);
        let node = Node { head: allocate(node_layout(cap), cap), is_small: cap <= SMALL_NODE_MAX };
        if node.is_small {
            // SAFETY: the fresh node has an index of this length.
            unsafe { node.index_ptr().write_bytes(u8::MAX, SMALL_NODE_MAX) };
        }
        node
    }

    /// A node of one child that owns all 256 bytes.
    pub(crate) fn around(child: Link) -> Node {
        let node = Node::with_capacity(2);
        node.lower_bound(child.bound());
        // SAFETY: the fresh node has room for two children.
        unsafe { node.children().write(child) };
        node.set_len(1);
        node
    }

    pub(crate) fn into_link(self) -> Link {
        let marks = if self.is_small { IS_NODE | IS_SMALL } else { IS_NODE };
        Link(self.head.cast::<u8>().map_addr(|addr| addr | marks))
    }

    #[inline]
    fn head(&self) -> &Head {
        // SAFETY: the handle's user keeps the part alive; see the module's header.
        unsafe { self.head.as_ref() }
    }

    #[inline]
    pub(crate) fn len(self) -> usize {
        usize::from(self.head().len)
    }

    #[inline]
    pub(crate) fn bound(self) -> i64 {
        self.head().bound()
    }

    pub(crate) fn set_bound(self, at: i64) {
        self.head().set_bound(at);
    }

    #[inline]
    pub(crate) fn lower_bound(self, at: i64) {
        self.head().lower_bound(at);
    }

    fn set_len(self, len: usize) {
        // SAFETY: callers hold the node alone.
        unsafe { (*self.head.as_ptr()).len = len as u16 };
    }

    #[inline]
    fn index_ptr(self) -> *mut u8 {
        // SAFETY: the index follows the head in the same allocation.
        unsafe { self.head.as_ptr().cast::<u8>().add(HEAD) }
    }

    /// What [`Node::index`] will read, for prefetching.
    #[inline]
    pub(crate) fn index_address(self, byte: u8) -> *const u8 {
        self.index_ptr().wrapping_add(if self.is_small { 0 } else { usize::from(byte) })
    }

    /// The last byte of each child of a small node; 255 beyond the last child.
    #[inline]
    fn lasts(self) -> [u8; SMALL_NODE_MAX] {
        // SAFETY: the index of every node has at least so many initialised bytes.
        unsafe { self.index_ptr().cast::<[u8; SMALL_NODE_MAX]>().read() }
    }

    /// The caller holds the small node alone.
    fn set_lasts(self, lasts: [u8; SMALL_NODE_MAX]) {
        // SAFETY: the index of every node has at least so many bytes.
        unsafe { self.index_ptr().cast::<[u8; SMALL_NODE_MAX]>().write(lasts) };
    }

    /// The number of the child that owns the byte.
    #[inline]
    pub(crate) fn index(self, byte: u8) -> u8 {
        if self.is_small {
            return self.lasts().iter().fold(0u8, |before, last| before.wrapping_add(u8::from(*last < byte)));
        }
        // SAFETY: the index has 256 bytes.
        unsafe { *self.index_ptr().add(usize::from(byte)) }
    }

    #[inline]
    fn children(self) -> *mut Link {
        // SAFETY: the children follow the index in the same allocation, aligned to 8.
        unsafe { self.head.as_ptr().cast::<u8>().add(HEAD + index_len(self.is_small)).cast() }
    }

    /// Where the link of the child that owns the byte is.
    #[inline]
    pub(crate) fn child(self, byte: u8) -> *mut Link {
        // SAFETY: the index only holds numbers of children.
        unsafe { self.children().add(usize::from(self.index(byte))) }
    }

    /// The bytes that the child of `byte` owns: from the first to one behind the last.
    pub(crate) fn range(self, byte: u8) -> (usize, usize) {
        if self.is_small {
            let lasts = self.lasts();
            let at = usize::from(self.index(byte));
            return (at.checked_sub(1).map_or(0, |before| usize::from(lasts[before]) + 1), usize::from(lasts[at]) + 1);
        }

        // SAFETY: the index has 256 bytes, and the caller keeps the node alive and unchanged meanwhile.
        let index = unsafe { &*self.index_ptr().cast::<[u8; 256]>() };
        let owner = index[usize::from(byte)];
        let mut lo = usize::from(byte);
        let mut hi = usize::from(byte) + 1;
        while lo > 0 && index[lo - 1] == owner {
            lo -= 1;
        }
        while hi < 256 && index[hi] == owner {
            hi += 1;
        }
        (lo, hi)
    }

    /// Hands the bytes `lo..hi`, the upper part of a child's range, to a new child. The caller holds the node alone; the node may move,
    /// so it is given by its link.
    pub(crate) fn add_child(link: &mut Link, lo: usize, hi: usize, child: Link) {
        let Part::Node(mut node) = link.part() else { unreachable!("only nodes have children") };
        let count = node.len();
        if count == usize::from(node.head().cap) {
            node = node.moved(count + 1);
            // SAFETY: the old memory was given back by `moved`, so its link must not be dropped.
            unsafe { std::ptr::write(link, node.into_link()) };
        }

        assert!(node.range(lo as u8).0 < lo && node.range(lo as u8).1 == hi, "a child gives up its upper part");
        if node.is_small {
            let mut lasts = node.lasts();
            let at = usize::from(node.index(lo as u8));
            lasts.copy_within(at..count, at + 1);
            lasts[at] = (lo - 1) as u8;
            node.set_lasts(lasts);
            // SAFETY: there is room for one more child, and nobody else holds the node.
            unsafe {
                node.children().add(at + 2).copy_from(node.children().add(at + 1), count - at - 1);
                node.children().add(at + 1).write(child);
            }
            return node.set_len(count + 1);
        }

        // SAFETY: there is room for one more child, `lo..hi` is inside the index, and nobody else holds the node.
        unsafe {
            node.children().add(count).write(child);
            node.index_ptr().add(lo).write_bytes(count as u8, hi - lo);
        }
        node.set_len(count + 1);
    }

    /// Takes out the child that owns `byte`; its neighbour that owns `heir` gets its bytes. The caller holds the node alone.
    pub(crate) fn remove_child(self, byte: u8, heir: u8) -> Link {
        let gone = self.index(byte);
        let heir = self.index(heir);
        let last = self.len() - 1;
        assert!(gone != heir, "a child cannot inherit from itself");

        if self.is_small {
            assert!(gone.abs_diff(heir) == 1, "the heir is a neighbour");
            let mut lasts = self.lasts();
            let lower = usize::from(gone.min(heir));
            let gone = usize::from(gone);
            lasts.copy_within(lower + 1.., lower);
            lasts[SMALL_NODE_MAX - 1] = u8::MAX;
            self.set_lasts(lasts);
            self.set_len(last);
            // SAFETY: nobody else holds the node; the link is moved out, and those behind it close the gap.
            unsafe {
                let link = self.children().add(gone).read();
                self.children().add(gone).copy_from(self.children().add(gone + 1), last - gone);
                return link;
            }
        }

        // SAFETY: nobody else holds the node; the index has 256 bytes, and both child numbers are below `len`.
        unsafe {
            for slot in std::slice::from_raw_parts_mut(self.index_ptr(), 256) {
                if *slot == gone {
                    *slot = heir;
                }
                if usize::from(*slot) == last {
                    *slot = gone;
                }
            }

            let link = self.children().add(usize::from(gone)).read();
            if usize::from(gone) != last {
                self.children().add(usize::from(gone)).copy_from_nonoverlapping(self.children().add(last), 1);
            }
            self.set_len(last);
            link
        }
    }

    /// Takes the only child out of the node at `link`, leaving an empty leaf in the place of the node.
    pub(crate) fn take_only_child(link: &mut Link) -> Link {
        let Part::Node(node) = link.part() else { unreachable!("only nodes have children") };
        assert!(node.len() == 1 && link.is_unique(), "the node has one child and one holder");
        // SAFETY: the child's link is moved out, and the node's length says so before the node is dropped.
        unsafe {
            let child = node.children().read();
            node.set_len(0);
            *link = Leaf::empty();
            child
        }
    }

    /// The children by number. The caller keeps the link that leads here, and the node unchanged, as long as `'a`.
    #[inline]
    pub(crate) fn all<'a>(self) -> &'a [Link] {
        // SAFETY: the first `len` children are initialised, and the caller keeps the node alive and unchanged.
        unsafe { std::slice::from_raw_parts(self.children(), self.len()) }
    }

    /// The cache of leaf counts, which is 0 in a new node. A small node has none.
    pub(super) fn leaf_counts(&self) -> Option<&AtomicU64> {
        // SAFETY: behind the room for its children a big node has this aligned word, zeroed at its allocation.
        (!self.is_small).then(|| unsafe { &*self.children().add(usize::from(self.head().cap)).cast::<AtomicU64>() })
    }

    /// The smallest bound of the children.
    pub(crate) fn children_bound(self) -> i64 {
        self.all().iter().map(Link::bound).min().unwrap_or(i64::MAX)
    }

    /// A node with room for `len` children and the same links, bit by bit: they have no counts of their own yet.
    fn twin(self, len: usize) -> Node {
        let new = Node::with_capacity(len);
        // SAFETY: the new node has room for its index and as many children; the old one does not change meanwhile.
        unsafe {
            if new.is_small == self.is_small {
                new.index_ptr().copy_from_nonoverlapping(self.index_ptr(), index_len(self.is_small));
                new.children().copy_from_nonoverlapping(self.children(), self.len());
            } else {
                let mut lo = 0;
                for at in 0..self.len() {
                    let hi = self.range(lo as u8).1;
                    new.children().add(at).copy_from_nonoverlapping(self.child(lo as u8), 1);
                    if new.is_small {
                        new.index_ptr().add(at).write((hi - 1) as u8);
                    } else {
                        new.index_ptr().add(lo).write_bytes(at as u8, hi - lo);
                    }
                    lo = hi;
                }
            }
        }

        new.set_len(self.len());
        new.set_bound(self.bound());
        new
    }

    fn moved(self, len: usize) -> Node {
        let new = self.twin(len);
        // SAFETY: the twin has taken over the links; the old memory is given back without dropping them, and is not used again.
        unsafe { dealloc(self.head.as_ptr().cast(), node_layout(usize::from(self.head().cap))) };
        new
    }

    fn copied(self) -> Node {
        self.all().iter().for_each(|child| prefetch(child.address()));
        // These counts are the twin's.
        self.all().iter().for_each(|child| std::mem::forget(child.clone()));
        self.twin(self.len())
    }
}

impl Link {
    /// The first link to a new leaf.
    pub(super) fn to_leaf(head: NonNull<Head>) -> Link {
        Link(head.cast())
    }

    #[inline]
    pub(super) fn head_ptr(&self) -> NonNull<Head> {
        // SAFETY: clearing the lowest bits of a pointer to an aligned allocation leaves it non-null.
        unsafe { NonNull::new_unchecked(self.0.as_ptr().map_addr(|addr| addr & !(IS_NODE | IS_SMALL)).cast()) }
    }

    #[inline]
    fn head(&self) -> &Head {
        // SAFETY: the link holds a count, so the part is alive.
        unsafe { self.head_ptr().as_ref() }
    }

    #[inline]
    pub(crate) fn address(&self) -> *const u8 {
        self.head_ptr().as_ptr().cast()
    }

    #[inline]
    pub(crate) fn is_node(&self) -> bool {
        self.0.addr().get() & IS_NODE != 0
    }

    /// A bare handle of what the link leads to.
    #[inline]
    pub(crate) fn part(&self) -> Part {
        let head = self.head_ptr();
        let is_small = self.0.addr().get() & IS_SMALL != 0;
        if self.is_node() { Part::Node(Node { head, is_small }) } else { Part::Leaf(Leaf::at(head)) }
    }

    #[inline]
    pub(crate) fn bound(&self) -> i64 {
        self.head().bound()
    }

    #[inline]
    pub(crate) fn is_unique(&self) -> bool {
        self.head().refs.load(Ordering::Acquire) == 1
    }

    /// Makes this link the only one to its part, by a copy if it is not.
    #[inline]
    pub(crate) fn make_unique(&mut self) {
        if !self.is_unique() {
            self.unshare();
        }
    }

    #[cold]
    #[inline(never)]
    fn unshare(&mut self) {
        let (copy, old_len) = match self.part() {
            Part::Leaf(leaf) => (leaf.copied(), leaf.size()),
            Part::Node(node) => (node.copied().into_link(), node_layout(usize::from(node.head().cap)).size()),
        };
        crate::memory::note_kept(old_len);
        *self = copy;
    }

    /// Moves the part to a new allocation without spare room, unless it is shared; returns whether it did.
    pub(crate) fn relocate(&mut self, mover: &mut Mover) -> bool {
        let size = match self.part() {
            Part::Leaf(leaf) => leaf.size(),
            Part::Node(node) => node_layout(usize::from(node.head().cap)).size(),
        };
        // SAFETY: a part is one allocation of this size.
        if !unsafe { mover.wants(self.address(), size, self.is_unique()) } {
            return false;
        }

        match self.part() {
            Part::Leaf(_) => LeafMut::new(self).reallocate(size),
            // SAFETY: this link is the only one; `moved` frees the old memory, so the old link must not be dropped.
            Part::Node(node) => unsafe { std::ptr::write(self, node.moved(node.len()).into_link()) },
        }
        true
    }

    /// Pushes the children onto `stack`, the first last. A sole holder's links are moved, otherwise they are shared.
    pub(crate) fn unpack(self, stack: &mut Vec<Link>) {
        let Part::Node(node) = self.part() else { unreachable!("only nodes have children") };
        let unique = self.is_unique();
        let mut byte = 256;
        while byte > 0 {
            byte = node.range((byte - 1) as u8).0;
            // SAFETY: `byte` is the first one of a child; a child is read bit by bit only if the node is given up below.
            let child =
                unsafe { if unique { node.child(byte as u8).read() } else { (*node.child(byte as u8)).clone() } };
            stack.push(child);
        }

        if unique {
            // SAFETY: every child has moved to the stack, so only the node's own memory is left to give back.
            unsafe { dealloc(node.head.as_ptr().cast(), node_layout(usize::from(node.head().cap))) };
            std::mem::forget(self);
        }
    }

    /// Walks parts in the order of their hashes until `entries_max` entries or a few more have been met. `shared`: somebody else
    /// holds what leads here; `visit` hears the same of each entry's leaf.
    pub(crate) fn survey(
        &self,
        entries_max: usize,
        shared: bool,
        survey: &mut Survey,
        visit: &mut impl FnMut(EntryRef<'_>, bool),
    ) {
        let shared = shared || !self.is_unique();
        match self.part() {
            Part::Leaf(leaf) => {
                survey.parts = survey.parts + Usage::new(leaf.size() - leaf.record_bytes(), shared);
                survey.entries += leaf.len();
                leaf.entries().for_each(|entry| visit(entry, shared));
            }
            Part::Node(node) => {
                // A node that is seen in part counts in part.
                let share = node_layout(usize::from(node.head().cap)).size() / node.len();
                for child in node.all() {
                    if survey.entries < entries_max {
                        survey.parts = survey.parts + Usage::new(share, shared);
                        child.survey(entries_max, shared, survey, visit);
                    }
                }
            }
        }
    }
}

/// What a walk over some of the parts has met.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    /// What the nodes and leaves take, without the entries that are packed in them.
    pub(crate) parts: Usage,
    /// How many entries.
    pub(crate) entries: usize,
}

impl Clone for Link {
    #[inline]
    fn clone(&self) -> Link {
        // Relaxed is enough: whoever clones holds a count already.
        self.head().refs.fetch_add(1, Ordering::Relaxed);
        Link(self.0)
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        let refs = &self.head().refs;
        if refs.load(Ordering::Acquire) != 1 {
            let holders = refs.fetch_sub(1, Ordering::Release);
            if holders != 1 {
                return;
            }
            fence(Ordering::Acquire);
        }

        // SAFETY: this was the last holder; the first `len` children are initialised and are dropped once, and the memory
        // was allocated with the layout of the capacity.
        unsafe {
            match self.part() {
                Part::Leaf(leaf) => leaf.free(),
                Part::Node(node) => {
                    std::ptr::drop_in_place(std::ptr::slice_from_raw_parts_mut(node.children(), node.len()));
                    dealloc(node.head.as_ptr().cast(), node_layout(usize::from(node.head().cap)));
                }
            }
        }
    }
}

/// Asks for a cache line without waiting for it.
#[inline]
pub(crate) fn prefetch(address: *const u8) {
    #[cfg(all(target_arch = "x86_64", not(miri)))]
    // SAFETY: prefetching has no effect on memory, whatever the address.
    unsafe {
        std::arch::x86_64::_mm_prefetch::<{ std::arch::x86_64::_MM_HINT_T0 }>(address.cast());
    }
    #[cfg(not(all(target_arch = "x86_64", not(miri))))]
    let _ = address;
}
