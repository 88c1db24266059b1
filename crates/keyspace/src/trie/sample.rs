//! Random entries: `RANDOMKEY`, `SRANDMEMBER`, and candidates for eviction.
//!
//! Why: a trie has no array to index. Picking a random hash and taking what is near would favour entries behind wide gaps.
//!
//! Idea: a pick takes any leaf with the same chance, and then one of a fixed number of places in it. If that place is empty, it tries
//! again; about two tries are needed. So every entry is as likely as any other, wherever the hashes lie: deleting or copying keys in the
//! order of a scan leaves wide gaps. Big nodes remember how many leaves are below them, until a leaf is split or joined there.
//!
//! ```text
//!   node: 6 leaves ─┬─ leaf                 1/6
//!                   ├─ node: 3 leaves       3/6
//!                   └─ node: 2 leaves       2/6
//! ```
//! Candidates for eviction come from the leaf at a random position, which is cheaper. A cache that is full has filled such gaps again.
//!
//! Limits: a leaf with more entries than places is accepted always, so its entries come too seldom; it takes four times the mean, or equal
//! hashes. Candidates for eviction are neighbours in the order of hashes, which is no order to anybody outside. This module has no random
//! source; it asks the caller's for 64-bit numbers.

use super::leaf::{LEAF_MAX, Leaf};
use super::raw::{Link, Node, Part};
use super::{Trie, byte_at};
use crate::entry::EntryRef;
use std::sync::atomic::Ordering;

/// After so many empty places the last entry seen is taken.
const TRIES: usize = 128;
/// After so many refused children a node adds its children's leaves up instead.
const CHILD_TRIES: usize = 8;
/// A leaf has so many times the mean number of entries as places, if that is less than [`LEAF_MAX`].
const PLACES_PER_MEAN: usize = 4;
/// The most candidates from one leaf. Eviction can use up a leaf's good ones, so a large sample must not consist of one leaf.
const NEIGHBOURS_MAX: usize = 5;

/// Where among the positions, which have 63 bits, the entries of a trie are to be expected.
pub(crate) trait Spread {
    /// A random position, as likely as an entry is there.
    fn draw(&self, random: &mut impl FnMut() -> u64) -> u64;
}

/// The spread of a keyed hash.
pub(crate) struct Even;

impl Spread for Even {
    fn draw(&self, random: &mut impl FnMut() -> u64) -> u64 {
        random() >> 1
    }
}

/// How many leaves are below a node.
#[derive(Clone, Copy)]
struct LeafCounts {
    all: usize,
    /// Below the child that has the most.
    most: usize,
}

impl LeafCounts {
    fn of(node: Node) -> LeafCounts {
        let cache = node.leaf_counts();
        let known = cache.map_or(0, |cache| cache.load(Ordering::Relaxed));
        if known != 0 {
            return LeafCounts { all: (known >> 32) as usize, most: known as u32 as usize };
        }

        let mut counts = LeafCounts { all: 0, most: 0 };
        for leaves in node.all().iter().map(leaves_below) {
            counts.all += leaves;
            counts.most = counts.most.max(leaves);
        }

        // What is below a shared node does not change, so the counts are right for every holder.
        if let (Some(cache), Ok(all)) = (cache, u32::try_from(counts.all)) {
            cache.store(u64::from(all) << 32 | counts.most as u64, Ordering::Relaxed);
        }
        counts
    }
}

#[inline]
fn leaves_below(link: &Link) -> usize {
    match link.part() {
        Part::Leaf(_) => 1,
        Part::Node(node) => LeafCounts::of(node).all,
    }
}

/// A number below `count`, from 32 random bits.
fn below(count: usize, bits: u32) -> usize {
    ((u128::from(bits) * count as u128) >> 32) as usize
}

/// A child, as likely as its share of the node's leaves.
fn random_child<'a>(node: Node, random: &mut impl FnMut() -> u64) -> &'a Link {
    let counts = LeafCounts::of(node);
    let children = node.all();
    for _ in 0..CHILD_TRIES {
        let bits = random();
        let child = &children[below(children.len(), bits as u32)];
        if below(counts.most, (bits >> 32) as u32) < leaves_below(child) {
            return child;
        }
    }

    let mut rank = below(counts.all, random() as u32);
    for child in children {
        match rank.checked_sub(leaves_below(child)) {
            Some(rest) => rank = rest,
            None => return child,
        }
    }
    unreachable!("a node forgets its counts when a leaf below it is split or joined")
}

/// A leaf, each with the same chance.
fn random_leaf(mut link: &Link, random: &mut impl FnMut() -> u64) -> Leaf {
    loop {
        match link.part() {
            Part::Leaf(leaf) => return leaf,
            Part::Node(node) => link = random_child(node, random),
        }
    }
}

impl<H> Trie<H> {
    /// An entry, each with the same chance.
    pub fn random(&self, mut random: impl FnMut() -> u64) -> Option<EntryRef<'_>> {
        let root = self.root.as_ref()?;
        if self.is_empty() {
            return None;
        }

        let places = match leaves_below(root) {
            1 => self.len(),
            leaves => (PLACES_PER_MEAN * self.len()).div_ceil(leaves).min(LEAF_MAX),
        };

        let mut last = None;
        for _ in 0..TRIES {
            let leaf = random_leaf(root, &mut random);
            let bits = random() as u32;
            let place = below(places.max(leaf.len()), bits);
            if place < leaf.len() {
                return Some(leaf.entry(place));
            }
            if leaf.len() > 0 {
                last = Some(leaf);
            }
        }

        last.map(|leaf| leaf.entry(0)).or_else(|| self.iter().next())
    }

    /// A leaf on the way to `hash` was split or joined.
    #[cold]
    pub(super) fn forget_leaf_counts(&self, hash: u64) {
        let mut link = self.root.as_ref();
        let mut level = 0;
        while let Some(Part::Node(node)) = link.map(Link::part) {
            if let Some(cache) = node.leaf_counts() {
                cache.store(0, Ordering::Relaxed);
            }
            // SAFETY: `self` keeps the node and so the child's link.
            link = Some(unsafe { &*node.child(byte_at(hash, level)) });
            level += 1;
        }
    }

    /// Gives about `count` random entries (there may be doubles) to `f`, only volatile ones if asked for; returns how many.
    /// Zero means that there are none.
    pub(crate) fn sample(
        &self,
        spread: &impl Spread,
        count: usize,
        volatile_only: bool,
        mut random: impl FnMut() -> u64,
        mut f: impl FnMut(EntryRef<'_>),
    ) -> usize {
        let mut given = 0;
        for _ in 0..count.max(1) * 4 {
            if given >= count || self.is_empty() {
                break;
            }

            let position = spread.draw(&mut random);
            let leaf = match volatile_only {
                true => self.volatile_leaf(position),
                false => self.leaf_at(position).map(|found| found.leaf),
            };
            let Some(leaf) = leaf else { break };
            if leaf.len() == 0 {
                continue;
            }

            let first = (random() % leaf.len() as u64) as usize;
            let enough = count.min(given + NEIGHBOURS_MAX);
            for entry in (first..leaf.len()).chain(0..first).map(|at| leaf.entry(at)) {
                if given == enough {
                    break;
                }
                if !volatile_only || entry.expire_at().is_some() {
                    f(entry);
                    given += 1;
                }
            }
        }

        if given == 0 && !volatile_only {
            // Every draw met an empty leaf.
            for entry in self.iter().take(count) {
                f(entry);
                given += 1;
            }
        }
        given
    }
}
