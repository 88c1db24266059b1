//! Finding what has expired, and what will next.
//!
//! Why: a second dictionary of volatile keys costs memory for each of them and a write for each expiry.
//!
//! Idea: each part has a lower bound of the expiries below. Writes only lower it, on their way down; it is raised here, where the walk
//! sees the entries anyway. So a walk goes only where something is due, or where it learns that nothing is.
//!
//! ```text
//!   node 300 ──┬─ leaf 300: a@300 b@900      at 400: goes to the first leaf only, takes a out, raises the leaf to 900 and
//!              ├─ leaf max: c d              the node to 700
//!              └─ leaf 700: e@700
//! ```
//! Limits: a bound may be too low, never too high, so a walk may look at a leaf in vain, once. Bounds of shared parts are raised as well:
//! what is below a shared part does not change, so it is right for every holder.

use super::Trie;
use super::leaf::Leaf;
use super::raw::{Link, Part, bound_of};
use crate::entry::{Entry, EntryRef};
use crate::hasher::{KeyHash, slot_in};
use base::slots::SlotSet;
use std::ops::RangeInclusive;

/// How often the search for the nearest expiry follows another bound before it is content with what it has.
const NEAREST_TRIES: usize = 8;

impl<H> Trie<H> {
    /// A time (Unix milliseconds) before which no entry expires; `i64::MAX` if none ever does.
    #[inline]
    pub fn expiry_bound(&self) -> i64 {
        self.root.as_ref().map_or(i64::MAX, Link::bound)
    }

    /// How many entries have an expiry of `now` (Unix milliseconds) or earlier.
    pub fn count_due(&self, now: i64) -> usize {
        self.root.as_ref().map_or(0, |root| count_due(root, now))
    }

    /// The entry that expires next, or (rarely) one that expires soon after.
    pub fn nearest_expiry(&self) -> Option<EntryRef<'_>> {
        nearest(self.root.as_ref()?)
    }

    /// A leaf with volatile entries, near the position if there is one.
    pub(super) fn volatile_leaf(&self, position: u64) -> Option<Leaf> {
        volatile(self.root.as_ref()?, position << 1, 0)
    }
}

impl<H: KeyHash> Trie<H> {
    /// Takes out up to `limit` entries whose expiry is `now` (Unix milliseconds) or earlier and gives them to `f`; returns how many.
    /// Fewer than `limit` means that none is left.
    pub fn expire_due(&mut self, now: i64, limit: usize, mut f: impl FnMut(Entry)) -> usize {
        self.expire_due_hashed(now, limit, None, |_, entry| f(entry))
    }

    /// As [`Trie::expire_due`]; `f` also gets the hash of each key. In a trie that is ordered by slot, the keys of `spared` stay.
    pub(crate) fn expire_due_hashed(
        &mut self,
        now: i64,
        limit: usize,
        spared: Option<&SlotSet>,
        mut f: impl FnMut(u64, Entry),
    ) -> usize {
        let Some(root) = &self.root else { return 0 };
        if root.bound() > now {
            return 0;
        }

        let mut due = Vec::new();
        match spared {
            None => collect_due(root, false, now, limit, &mut due),
            Some(slots) => Sparing { slots, now, limit, due: &mut due }.collect(root, false, 0, 0..=u64::MAX),
        }

        let count = due.len();
        for entry in due {
            let hash = self.hasher.hash(entry.key());
            let key = entry.key();
            // The handle of the trie goes first, so that `f` gets the only one.
            assert!(self.remove_seen(hash, key, |_| ()).is_some(), "an entry just seen in the trie is there");
            f(hash, entry);
        }
        count
    }
}

/// A search for due entries that leaves some slots out. It does not descend into them, however many of their keys are due.
struct Sparing<'a> {
    slots: &'a SlotSet,
    now: i64,
    limit: usize,
    due: &'a mut Vec<Entry>,
}

impl Sparing<'_> {
    /// `hashes` are those that the part covers.
    fn collect(&mut self, link: &Link, shared: bool, level: u32, hashes: RangeInclusive<u64>) {
        if link.bound() > self.now || self.due.len() >= self.limit {
            return;
        }

        let first = slot_in(*hashes.start());
        let last = slot_in(*hashes.end());
        let is_spared = self.slots.contains(first);
        if (first..=last).all(|slot| self.slots.contains(slot) == is_spared) {
            if !is_spared {
                collect_due(link, shared, self.now, self.limit, self.due);
            }
            return;
        }

        match link.part() {
            Part::Leaf(leaf) => {
                let is_due = |entry: &EntryRef<'_>| {
                    entry.expire_at().is_some_and(|at| at <= self.now)
                        && !self.slots.contains(base::slots::slot_of(entry.key()))
                };
                let room = self.limit - self.due.len();
                self.due.extend(leaf.entries().filter(is_due).take(room).map(EntryRef::to_entry));
            }
            Part::Node(node) => {
                let shift = 56 - 8 * level;
                let mut byte = 0;
                let above = hashes.start() & !(u64::MAX >> (8 * level));
                while let Ok(at) = u8::try_from(byte) {
                    let (lo, hi) = node.range(at);
                    let covered = above | (lo as u64) << shift..=above | (hi as u64 - 1) << shift | ((1 << shift) - 1);
                    // SAFETY: `link` keeps the node and so the child's link.
                    self.collect(unsafe { &*node.child(at) }, shared || !link.is_unique(), level + 1, covered);
                    byte = hi;
                }
            }
        }
    }
}

/// Collects due entries, and raises bounds to what they will be once those are gone. In a part that is `shared` they stay for the
/// other holder, so there they still count.
fn collect_due(link: &Link, shared: bool, now: i64, limit: usize, due: &mut Vec<Entry>) {
    let shared = shared || !link.is_unique();
    match link.part() {
        Part::Leaf(leaf) => {
            leaf.prefetch_entries();
            let mut bound = i64::MAX;
            for entry in leaf.entries() {
                let Some(at) = entry.expire_at() else {
                    continue;
                };

                let taken = at <= now && due.len() < limit;
                if taken {
                    due.push(entry.to_entry());
                }
                if shared || !taken {
                    bound = bound.min(bound_of(Some(at)));
                }
            }
            leaf.set_bound(bound);
        }
        Part::Node(node) => {
            for child in node.all() {
                if due.len() >= limit {
                    break;
                }
                if child.bound() <= now {
                    collect_due(child, shared, now, limit, due);
                }
            }
            node.set_bound(node.children_bound());
        }
    }
}

/// Raises stale bounds on its way, which nothing else does on a replica.
fn count_due(link: &Link, now: i64) -> usize {
    if link.bound() > now {
        return 0;
    }
    match link.part() {
        Part::Leaf(leaf) => {
            let expiries = leaf.entries().filter_map(EntryRef::expire_at);
            leaf.set_bound(bound_of(expiries.clone().min()));
            expiries.filter(|at| *at <= now).count()
        }
        Part::Node(node) => {
            let count = node.all().iter().map(|child| count_due(child, now)).sum();
            node.set_bound(node.children_bound());
            count
        }
    }
}

fn nearest(link: &Link) -> Option<EntryRef<'_>> {
    match link.part() {
        Part::Leaf(leaf) => {
            let first =
                leaf.entries().filter_map(|entry| entry.expire_at().map(|at| (at, entry))).min_by_key(|(at, _)| *at);
            leaf.set_bound(bound_of(first.map(|(at, _)| at)));
            first.map(|(_, entry)| entry)
        }
        Part::Node(node) => {
            let mut tries = NEAREST_TRIES;
            loop {
                let child = node.all().iter().min_by_key(|child| child.bound())?;
                let promised = child.bound();
                node.set_bound(promised);
                if promised == i64::MAX {
                    return None;
                }

                let found = nearest(child);
                tries = tries.saturating_sub(1);
                // Where nothing was found the child's bound has become `MAX`, so the loop comes to an end.
                if found.is_some() && (child.bound() == promised || tries == 0) {
                    return found;
                }
            }
        }
    }
}

fn volatile(link: &Link, hash: u64, level: usize) -> Option<Leaf> {
    match link.part() {
        Part::Leaf(leaf) => {
            if leaf.entries().any(|entry| entry.expire_at().is_some()) {
                return Some(leaf);
            }
            leaf.set_bound(i64::MAX);
            None
        }
        Part::Node(node) => {
            let children = node.all();
            let first = usize::from(node.index(super::byte_at(hash, level)));
            for step in 0..children.len() {
                let child = &children[(first + step) % children.len()];
                if child.bound() != i64::MAX
                    && let Some(leaf) = volatile(child, hash, level + 1)
                {
                    return Some(leaf);
                }
            }
            node.set_bound(i64::MAX);
            None
        }
    }
}
