//! Reading a trie to its end while giving it back.
//!
//! Why: while a snapshot holds a part, the first write to it copies it. A reader that lets go of each part as soon as it has passed
//! keeps that cost to the parts still ahead.
//!
//! Idea: the way down is the reader's own: a stack of links that are still to be visited. A shared node is replaced by links to
//! its children, a node that is the reader's alone by its children themselves.
//!
//! Limits: the leaf being read, and whatever entries the caller has cloned, stay held.

use super::Trie;
use super::raw::{Link, Part};
use crate::entry::EntryRef;
use std::fmt;

/// Reads all entries of a trie, in the order of their hashes leaf by leaf, and gives back each leaf once it has been passed.
pub struct Drain {
    ahead: Vec<Link>,
    leaf: Option<Link>,
    next: usize,
    leaf_len: usize,
    left: usize,
}

impl Drain {
    /// The next entry, good until the next call.
    ///
    /// Not an `Iterator`, as entries are lent: counting every one of them would cost more than reading it.
    #[expect(clippy::should_implement_trait, reason = "entries are lent, which Iterator cannot say")]
    pub fn next(&mut self) -> Option<EntryRef<'_>> {
        if self.is_at_end_of_leaf() {
            self.next_leaf();
        }
        let Part::Leaf(leaf) = self.leaf.as_ref()?.part() else { unreachable!("nodes are unpacked") };
        let entry = (self.next < leaf.len()).then(|| leaf.entry(self.next))?;
        self.next += 1;
        self.left -= 1;
        Some(entry)
    }

    /// The entry that [`Drain::next`] gave last.
    pub(crate) fn present(&self) -> Option<EntryRef<'_>> {
        let Part::Leaf(leaf) = self.leaf.as_ref()?.part() else { unreachable!("nodes are unpacked") };
        Some(leaf.entry(self.next.checked_sub(1)?))
    }

    /// Gives back the present entry before the end of its leaf; those that follow are still to come.
    pub(crate) fn let_go(&mut self) {
        let Some(Part::Leaf(leaf)) = self.leaf.as_ref().map(Link::part) else { return };
        self.ahead.push(leaf.rest(self.next));
        self.leaf = None;
        self.next = 0;
        self.leaf_len = 0;
    }

    /// Whether the next entry is in another leaf than the last one.
    #[inline]
    pub(crate) fn is_at_end_of_leaf(&self) -> bool {
        self.next == self.leaf_len
    }

    /// Gives back the leaf that has been read, and what is above it alone, and goes to the next one that has entries.
    pub(crate) fn next_leaf(&mut self) {
        self.leaf = None;
        self.next = 0;
        self.leaf_len = 0;
        while let Some(link) = self.ahead.pop() {
            match link.part() {
                Part::Node(_) => link.unpack(&mut self.ahead),
                Part::Leaf(leaf) if leaf.len() == 0 => {}
                Part::Leaf(leaf) => {
                    leaf.prefetch_entries();
                    self.leaf_len = leaf.len();
                    self.leaf = Some(link);
                    return;
                }
            }
        }
    }

    /// How many entries are still to come.
    pub fn left(&self) -> usize {
        self.left
    }
}

impl fmt::Debug for Drain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Drain").field("left", &self.left).finish_non_exhaustive()
    }
}

impl<H> Trie<H> {
    /// Reads all entries and gives back each part once it has been passed.
    pub fn into_drain(self) -> Drain {
        Drain { ahead: self.root.into_iter().collect(), leaf: None, next: 0, leaf_len: 0, left: self.len }
    }
}
