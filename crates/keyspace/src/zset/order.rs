//! The members of a big sorted set in order: [pages](super::page) in a counted tree.
//!
//! ```text
//!   tree ─► block: bound, page ─► (score, member) (score, member) …
//!           block: bound, page ─► …
//! ```
//! A bound is not above any member of its block, and above all members of the block before. It is no member, so removals leave it alone.
//!
//! A full page is cut in half; at an end of the order it is cut beside that end, so that members that come in order leave full pages
//! behind. A block between two others that has few members left is taken out, and they are inserted again. That needs no care for the
//! bounds that the tree keeps above the blocks, as joining neighbours would.

use super::page::{Page, Scored};
use crate::btree::{self, BTree, Item};
use crate::defrag::Mover;
use crate::entry::Entry;
use crate::memory::Usage;
use std::ops::Range;

/// A block between two others has more members than this, unless it was just cut off.
const SPARSE: usize = if cfg!(test) { 2 } else { 8 };
/// One block is looked at in place of so many members to estimate the memory of all.
const MEMBERS_PER_SAMPLE: usize = 16;

/// A place in the order.
#[derive(Clone)]
pub(crate) struct Bound {
    score: f64,
    /// Its key is the member; without one, the place is before all members of the score.
    member: Option<Entry>,
}

impl Bound {
    const LOWEST: Bound = Bound { score: f64::NEG_INFINITY, member: None };

    fn at(score: f64, member: &[u8]) -> Bound {
        Bound { score, member: Some(Entry::new_member(member)) }
    }

    /// The shortest bound that parts two neighbouring pages.
    fn between(left: &Page, right: &Page) -> Bound {
        let (below, above) = (left.get(left.len() - 1), right.get(0));
        if below.score < above.score {
            return Bound { score: above.score, member: None };
        }
        let member = above.member();
        let common = member.iter().zip(below.member()).take_while(|(one, other)| one == other).count();
        Bound::at(above.score, member.get(..=common).unwrap_or(member))
    }

    #[inline]
    fn scored(&self) -> Scored<'_> {
        self.member.as_ref().map_or(Scored::new(self.score, b""), |entry| Scored::shared(self.score, entry))
    }
}

/// A page, which has members, at its place in the order.
#[derive(Clone)]
pub(crate) struct Block {
    low: Bound,
    pub(crate) page: Page,
}

impl Item for Block {
    type Key = Bound;

    fn key(&self) -> &Bound {
        &self.low
    }

    fn weight(&self) -> u64 {
        self.page.len() as u64
    }
}

impl Block {
    /// Inserts a member that is not there; false if the page is full.
    fn insert(&mut self, scored: Scored<'_>) -> bool {
        let index = self.page.partition(|other| other.compare(scored).is_le());
        if !self.page.insert(index, scored) {
            return false;
        }
        // The tree gives the first block of a leaf what lies below its bound, too.
        if index == 0 && self.low.scored().compare(scored).is_gt() {
            self.low = Bound::at(scored.score, scored.member());
        }
        true
    }

    /// Removes a member, and returns how many are left. The only one stays, for the caller to remove with the block.
    fn remove(&mut self, index: usize) -> usize {
        let left = self.page.len() - 1;
        if left > 0 {
            self.page.remove(index);
        }
        left
    }
}

/// Members with their scores, in order. A clone is O(1).
#[derive(Clone)]
pub(crate) struct Order(BTree<Block>);

/// Whether a bound is at or below a member.
fn up_to(scored: Scored<'_>) -> impl Fn(&Bound) -> bool + Copy {
    move |bound| bound.scored().compare(scored).is_le()
}

impl Order {
    /// Builds it of members that are in order, with full pages.
    pub(super) fn from_sorted(members: &mut dyn Iterator<Item = Scored<'_>>) -> Order {
        let (mut blocks, mut next) = (Vec::<Block>::new(), members.next());
        while let Some(first) = next {
            let page;
            (page, next) = Page::filled(first, members);
            let low = blocks.last().map_or(Bound::LOWEST, |last| Bound::between(&last.page, &page));
            blocks.push(Block { low, page });
        }
        Order(BTree::from_sorted(blocks))
    }

    pub(crate) fn blocks(&self) -> &BTree<Block> {
        &self.0
    }

    /// How many members are in front of the first one for which `before` fails. It is asked about bounds as well.
    pub(super) fn partition(&self, mut before: impl FnMut(Scored<'_>) -> bool) -> usize {
        let found = self.0.floor_by(|bound| before(bound.scored()));
        found.map_or(0, |(block, start)| start as usize + block.page.partition(before))
    }

    /// Inserts a member that is not there.
    pub(super) fn insert(&mut self, scored: Scored<'_>) {
        loop {
            match self.0.update_floor(up_to(scored), |block| block.insert(scored)) {
                Some(true) => return,
                Some(false) => self.split(scored),
                None => return *self = Order::from_sorted(&mut std::iter::once(scored)),
            }
        }
    }

    /// Cuts the full block that a member belongs into.
    #[cold]
    fn split(&mut self, scored: Scored<'_>) {
        let (Block { page, .. }, start) = self.0.floor_by(up_to(scored)).expect("the block was just found");
        let last = page.len() - 1;
        let index = if start + page.len() as u64 == self.0.weight() && page.get(last).compare(scored).is_lt() {
            last
        } else if start == 0 && page.get(0).compare(scored).is_gt() {
            1
        } else {
            page.len() / 2
        };
        let right = self.0.update_at(start, |block| {
            let page = block.page.split_off(index);
            Block { low: Bound::between(&block.page, &page), page }
        });
        self.0.insert_at(start + index as u64, right.expect("the block was just found"));
    }

    /// Removes a member that is there.
    pub(super) fn remove(&mut self, scored: Scored<'_>) {
        let left = self.0.update_floor(up_to(scored), |block| {
            let index = block.page.partition(|other| other.compare(scored).is_lt());
            assert!(block.page.get(index).compare(scored).is_eq(), "a member is in the trie and in the order");
            block.remove(index)
        });
        if let Some(left @ ..=SPARSE) = left {
            let (_, start) = self.0.floor_by(up_to(scored)).expect("the block was just found");
            self.thin_out(start, left);
        }
    }

    /// Removes the member at a rank, which is below their number, after `see` has seen it.
    pub(super) fn remove_at(&mut self, rank: usize, see: &mut dyn FnMut(Scored<'_>)) {
        let removed = self.0.update_within(rank as u64, |block, inside| {
            see(block.page.get(inside as usize));
            (rank as u64 - inside, block.remove(inside as usize))
        });
        let (start, left) = removed.expect("the rank is below the number of members");
        if left <= SPARSE {
            self.thin_out(start, left);
        }
    }

    /// Takes out the page with the member at a rank, if all of its members lie within these ranks.
    pub(super) fn take_page_within(&mut self, rank: usize, ranks: &Range<usize>) -> Option<Page> {
        let (block, inside) = self.0.get(rank as u64)?;
        let start = rank - inside as usize;
        if start < ranks.start || start + block.page.len() > ranks.end {
            return None;
        }
        let Block { page, .. } = self.0.remove_at(start as u64).expect("the block was just found");
        page.note_if_kept();
        Some(page)
    }

    /// Takes out the block at `start`, which has `left` members after a removal, unless it is at an end and has some.
    fn thin_out(&mut self, start: u64, left: usize) {
        if left > 0 && (start == 0 || start + left as u64 == self.0.weight()) {
            return;
        }
        let Block { page, .. } = self.0.remove_at(start).expect("the block was just found");
        page.note_if_kept();
        (0..left).for_each(|index| self.insert(page.get(index)));
    }

    /// Bytes of the tree and its pages, estimated from about `members` members, without the entries of long members.
    pub(super) fn usage(&self, members: usize, shared: bool) -> Usage {
        self.0.usage(members / MEMBERS_PER_SAMPLE, shared, &|block: &Block, shared| {
            let bound = block.low.member.as_ref().map_or(0, Entry::memory_usage);
            block.page.usage(shared).and_alike(bound)
        })
    }

    /// Moves the leaf of the tree at a rank, with its bounds. Returns the next rank, 0 at the end.
    pub(super) fn defragment_tree(&mut self, rank: u64, mover: &mut Mover) -> u64 {
        self.0.defragment(rank, mover, |block, mover| {
            if let Some(moved) = block.low.member.as_ref().and_then(|member| member.relocated(mover)) {
                block.low.member = Some(moved);
            }
        })
    }

    /// Moves the page at a rank, as [`Page::relocate`]. Returns the next rank, 0 at the end.
    pub(super) fn defragment_page(&mut self, rank: u64, mover: &mut Mover, moved: impl FnMut(Entry)) -> u64 {
        let Some((block, inside)) = self.0.get(rank) else { return 0 };
        let next = rank - inside + block.weight();
        if let Some(block) = self.0.unshared_mut(rank) {
            block.page.relocate(mover, moved);
        }
        if next < self.0.weight() { next } else { 0 }
    }

    /// The members from a rank on, upwards or downwards; none if there is no such rank.
    pub(super) fn iter_from(&self, rank: usize, backwards: bool) -> Iter<'_> {
        let rank = rank as u64;
        let (mut blocks, inside) = if backwards { self.0.iter_back_from(rank) } else { self.0.iter_from(rank) };
        Iter { page: blocks.next().map(|block| &block.page), index: inside as usize, blocks, backwards }
    }

    /// Reads all members from the highest down, and gives back each leaf of the tree once it has been passed.
    pub(crate) fn into_drain(self) -> Drain {
        Drain { blocks: self.0.into_drain(true), page: None, left: 0 }
    }
}

/// Iterator over members in either direction.
#[derive(Clone)]
pub(super) struct Iter<'a> {
    page: Option<&'a Page>,
    /// Of the next member; outside the page at its end.
    index: usize,
    blocks: btree::Iter<'a, Block>,
    backwards: bool,
}

impl<'a> Iterator for Iter<'a> {
    type Item = Scored<'a>;

    #[inline]
    fn next(&mut self) -> Option<Scored<'a>> {
        let mut page = self.page?;
        if self.index >= page.len() {
            self.page = self.blocks.next().map(|block| &block.page);
            page = self.page?;
            self.index = if self.backwards { page.len() - 1 } else { 0 };
        }
        let scored = page.get(self.index);
        self.index = self.index.wrapping_add_signed(if self.backwards { -1 } else { 1 });
        Some(scored)
    }
}

/// See [`Order::into_drain`] and [`btree::Drain`].
pub(crate) struct Drain {
    blocks: btree::Drain<Block>,
    /// The page that is being read, and how many of its members have not been.
    page: Option<Page>,
    left: usize,
}

impl Drain {
    pub(crate) fn is_at_end_of_leaf(&self) -> bool {
        self.left == 0 && self.blocks.is_at_end_of_leaf()
    }

    pub(crate) fn next_leaf(&mut self) {
        self.page = None;
        self.blocks.next_leaf();
    }

    pub(crate) fn next_in_leaf(&mut self) -> Option<Scored<'_>> {
        if self.left == 0 {
            let page = self.page.insert(self.blocks.next_in_leaf()?.page.clone());
            page.ask_all();
            (0..page.len()).for_each(|index| page.get(index).ask());
            self.left = page.len();
        }
        self.left -= 1;
        Some(self.page.as_ref()?.get(self.left))
    }
}

#[cfg(test)]
mod tests;
