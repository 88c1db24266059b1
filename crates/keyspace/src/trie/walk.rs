//! Walking a trie: all of it, or some of it from a cursor on.
//!
//! Why: `SCAN` promises that what is there all the time is given, and gives the place where it stopped to somebody who may come back
//! after any number of writes.
//!
//! Idea: the cursor is a position in the order of hashes: everything before it has been given. Nothing that a write does to
//! nodes and leaves moves an entry to another position, so entries that are there throughout are given exactly once.
//!
//! A cursor is the position with the most trailing zeros between two entries, so a caller can write it with few digits.
//!
//! Limits: entries whose hashes are equal in all bits of a [`Portion`] are given in one call, even beyond the count asked for.

use super::leaf::{Entries, Leaf};
use super::raw::{Link, Node, Part};
use super::{Trie, byte_at, ordered};
use crate::entry::EntryRef;
use crate::hasher::KeyHash;
use std::marker::PhantomData;
use std::ops::Range;

/// The bits of a position that a cursor leaves out. The other 46 make at most 14 decimal digits, which survive clients that keep the
/// cursor in a double, and Lua's `tostring`.
const CURSOR_SHIFT: u32 = 63 - CURSOR_BITS;
/// The bits of a cursor.
pub const CURSOR_BITS: u32 = 46;
/// One more than the last cursor.
const CURSORS: u64 = 1 << CURSOR_BITS;
/// A trie gets short cursors up to 2 to this power of entries, and one more bit for each doubling.
const SHORT_LEN_BITS: u32 = 22;

/// Where a scan may stop.
#[derive(Clone, Copy, Debug)]
pub struct Portion {
    /// After so many entries.
    pub count: usize,
    /// At a cursor that has only zeros after so many bits, unless the trie has more than four million entries.
    pub bits: u32,
    /// The same for a trie of any size.
    pub bits_max: u32,
}

impl From<usize> for Portion {
    fn from(count: usize) -> Self {
        Self { count, bits: CURSOR_BITS, bits_max: CURSOR_BITS }
    }
}

/// The cursor that stands at a hash.
pub(crate) const fn cursor_at(hash: u64) -> u64 {
    hash >> (CURSOR_SHIFT + 1)
}

/// All entries of a trie, in no promised order.
pub struct Iter<'a> {
    /// Nodes on the way, each with the first byte not yet visited.
    nodes: Vec<(Node, usize)>,
    leaf: Option<Entries<'a>>,
    left: usize,
    trie: PhantomData<&'a Link>,
}

impl std::fmt::Debug for Iter<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Iter").field("left", &self.left).finish_non_exhaustive()
    }
}

impl Iter<'_> {
    fn enter(&mut self, link: &Link) {
        match link.part() {
            Part::Node(node) => self.nodes.push((node, 0)),
            Part::Leaf(leaf) => {
                leaf.prefetch_entries();
                self.leaf = Some(leaf.entries());
            }
        }
    }
}

impl<'a> Iterator for Iter<'a> {
    type Item = EntryRef<'a>;

    #[inline]
    fn next(&mut self) -> Option<EntryRef<'a>> {
        loop {
            if let Some(entry) = self.leaf.as_mut().and_then(Iterator::next) {
                self.left -= 1;
                return Some(entry);
            }

            let (node, byte) = self.nodes.last_mut()?;
            if *byte == 256 {
                self.nodes.pop();
                continue;
            }

            let node = *node;
            let first = *byte as u8;
            *byte = node.range(first).1;
            // SAFETY: the trie is borrowed as long as the iterator lives, so the child's link stays.
            self.enter(unsafe { &*node.child(first) });
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl ExactSizeIterator for Iter<'_> {}

impl<H> Trie<H> {
    /// All entries, in no promised order.
    pub fn iter(&self) -> Iter<'_> {
        let mut iter = Iter { nodes: Vec::new(), leaf: None, left: self.len(), trie: PhantomData };
        if let Some(root) = &self.root {
            iter.enter(root);
        }
        iter
    }
}

impl<'a, H> IntoIterator for &'a Trie<H> {
    type Item = EntryRef<'a>;
    type IntoIter = Iter<'a>;

    fn into_iter(self) -> Iter<'a> {
        self.iter()
    }
}

/// A leaf found by a position, with the first position behind its range (0 when the range is the last).
pub(super) struct Found {
    /// Good while the trie stays borrowed.
    pub(super) leaf: Leaf,
    pub(super) end: u64,
}

impl<H> Trie<H> {
    /// The leaf whose range holds the position.
    pub(super) fn leaf_at(&self, position: u64) -> Option<Found> {
        let mut link = self.root.as_ref()?;
        let hash = position << 1;
        let mut level = 0;
        let mut end = 0u64;
        loop {
            match link.part() {
                Part::Leaf(leaf) => {
                    return Some(Found { leaf, end });
                }
                Part::Node(node) => {
                    let byte = byte_at(hash, level);
                    let (_, hi) = node.range(byte);
                    let shift = 56 - 8 * level;
                    let above = if level == 0 { 0 } else { hash >> (shift + 8) << (shift + 8) };
                    // Halved upwards: a hash with an odd lowest bit belongs to no position. The end of the last range of all is 2^64,
                    // which wraps to 0.
                    let behind = if level == 0 && hi == 256 { 0 } else { above.wrapping_add((hi as u64) << shift) };
                    end = behind.wrapping_add(1) >> 1;
                    // SAFETY: `self` keeps the node and so the child's link.
                    link = unsafe { &*node.child(byte) };
                    level += 1;
                }
            }
        }
    }
}

impl<H: KeyHash> Trie<H> {
    /// Gives entries from the cursor on, in the order of their hashes, until the portion (at least one) was given; returns the cursor to
    /// go on from, 0 when all have been given. A walk begins with cursor 0.
    pub fn scan(&self, cursor: u64, portion: impl Into<Portion>, f: impl FnMut(EntryRef<'_>)) -> u64 {
        // A cursor comes from outside.
        self.scan_range(cursor % CURSORS..CURSORS, portion, f)
    }

    /// As [`Trie::scan`] from the first of these cursors on; returns 0 when it has passed the last one.
    pub(crate) fn scan_range(
        &self,
        cursors: Range<u64>,
        portion: impl Into<Portion>,
        mut f: impl FnMut(EntryRef<'_>),
    ) -> u64 {
        if cursors.is_empty() {
            return 0;
        }

        let mut position = cursors.start << CURSOR_SHIFT;
        let end = cursors.end << CURSOR_SHIFT;
        let mut given = 0;
        let mut last = None;

        let Portion { count, bits, bits_max } = portion.into();
        let further_bits = self.len().next_power_of_two().ilog2().saturating_sub(SHORT_LEN_BITS);
        let unused_bits = 63 - (bits + further_bits).min(bits_max);
        let stop_at = |at: u64, given: usize, last: Option<u64>| {
            if given < count {
                return None;
            }
            let first_difference = (at ^ last?).checked_ilog2().filter(|bit| *bit >= unused_bits)?;
            Some(at >> first_difference << (first_difference - CURSOR_SHIFT))
        };

        let mut sorted: Vec<(u64, EntryRef<'_>)> = Vec::new();
        while let Some(found) = self.leaf_at(position) {
            found.leaf.prefetch_entries();
            sorted.clear();
            sorted.extend(
                found
                    .leaf
                    .entries()
                    .map(|entry| (ordered(self.hasher.hash(entry.key())) >> 1, entry))
                    .filter(|(at, _)| (position..end).contains(at)),
            );
            sorted.sort_unstable_by_key(|(at, _)| *at);

            for (at, entry) in &sorted {
                if let Some(next) = stop_at(*at, given, last) {
                    return next;
                }
                f(*entry);
                given += 1;
                last = Some(*at);
            }

            position = found.end;
            if position == 0 || position >= end {
                return 0;
            }
            if let Some(next) = stop_at(position, given, last) {
                return next;
            }
        }
        0
    }
}
