//! The big form: a trie from member to score beside the members in [order](super::order).
//!
//! A short member is packed into both, with its score. A long one is an entry that both share.

use crate::Portion;
use base::listpack::Elem;
use base::num::I64_TEXT_MAX;
use std::cmp::Ordering;
use std::ops::Range;

use super::Change;
use super::order::Order;
use super::page::{Page, SHORT_MAX, Scored};
use crate::defrag::Mover;
use crate::entry::record::{Plain, Scalar};
use crate::entry::{Entry, EntryRef, GLANCE};
use crate::hasher::hash;
use crate::memory::{Usage, drop_weighed, note_kept};
use crate::packed::PackedError;
use crate::trie::{Slot, Trie};
use crate::value::ValueRef;

/// How many members are looked up in the trie together. Fewer than so many are removed one by one.
const BATCH: usize = 32;
/// A removal of so many times more members than stay builds a new table of those that stay. An insertion costs more than a removal.
const REBUILD_RATIO: usize = 3;

/// Orders by score, then by the member's bytes. Scores are never NaN, and −0 equals 0.
pub(super) fn compare(left: (f64, &[u8]), right: (f64, &[u8])) -> Ordering {
    Scored::new(left.0, left.1).compare(Scored::new(right.0, right.1))
}

/// A sorted set of many members.
#[derive(Clone)]
pub(crate) struct Table {
    members: Trie,
    order: Order,
}

/// The score of a member of the trie. A short member has the bytes of its score as its string.
#[inline]
fn score_in(entry: EntryRef<'_>) -> f64 {
    let bytes = if let ValueRef::Bytes(bytes) = entry.value() { bytes.try_into().ok() } else { None };
    bytes.map(f64::from_ne_bytes).or_else(|| entry.score()).expect("the members of a sorted set have scores")
}

/// An entry with a score, as it goes into the order.
fn scored(entry: &Entry) -> Scored<'_> {
    let score = score_in(entry.view());
    if entry.key().len() <= SHORT_MAX { Scored::new(score, entry.key()) } else { Scored::shared(score, entry) }
}

impl Table {
    /// Builds a table of different members that are in order.
    pub(super) fn from_sorted<'a>(pairs: impl Iterator<Item = (Elem<'a>, f64)>) -> Table {
        let mut table = Table { members: Trie::new(), order: Order::from_sorted(&mut std::iter::empty()) };
        for (member, score) in pairs {
            let change = table.insert(member.as_bytes(&mut [0; I64_TEXT_MAX]), score);
            assert!(change == Change::Added, "members are different");
        }
        table
    }

    /// Builds a table of entries with scores, each with its hash, in any order; in reverse, as files have them, is the quickest.
    pub(super) fn from_entries(mut entries: Vec<(u64, Entry)>) -> Result<Table, PackedError> {
        entries.reverse();
        let by_place = |left: &(u64, Entry), right: &(u64, Entry)| scored(&left.1).compare(scored(&right.1));
        if !entries.is_sorted_by(|left, right| by_place(left, right).is_le()) {
            entries.sort_unstable_by(by_place);
        }
        let order = Order::from_sorted(&mut entries.iter().map(|(_, entry)| scored(entry)));
        let mut members = Trie::new();
        for (hash, entry) in crate::elements::by_hash(entries) {
            let Slot::Vacant(vacant) = members.slot(hash, entry.key(), None) else { return Err(PackedError::Double) };
            if entry.key().len() <= SHORT_MAX {
                vacant.insert_plain(Plain::new(
                    entry.key(),
                    Scalar::Bytes(&score_in(entry.view()).to_ne_bytes()),
                    None,
                ));
            } else {
                vacant.insert(entry);
            }
        }
        Ok(Table { members, order })
    }

    pub(super) fn len(&self) -> usize {
        self.members.len()
    }

    pub(crate) fn members(&self) -> &Trie {
        &self.members
    }

    pub(crate) fn order(&self) -> &Order {
        &self.order
    }

    pub(super) fn usage(&self, members: usize, shared: bool) -> Usage {
        self.members.usage(members, shared) + self.order.usage(members, shared)
    }

    /// Walks the order's tree, then its pages, where long members move, and then the trie. The cursor's top bits tell which.
    pub(super) fn defragment(&mut self, cursor: u64, mover: &mut Mover) -> u64 {
        const IN_PAGES: u64 = 1 << 62;
        const IN_TRIE: u64 = 1 << 63;
        let (start, next, following) = match cursor {
            ..IN_PAGES => (0, self.order.defragment_tree(cursor, mover), IN_PAGES),
            IN_PAGES..IN_TRIE => {
                let moved = |entry: Entry| _ = self.members.insert(hash(entry.key()), entry);
                (IN_PAGES, self.order.defragment_page(cursor - IN_PAGES, mover, moved), IN_TRIE)
            }
            IN_TRIE.. => (IN_TRIE, self.members.defragment(cursor - IN_TRIE, mover, |_, _| {}), 0),
        };
        if next == 0 { following } else { start + next }
    }

    pub(super) fn score(&self, member: &[u8]) -> Option<f64> {
        self.members.find(hash(member), member).map(score_in)
    }

    pub(super) fn insert(&mut self, member: &[u8], score: f64) -> Change {
        let (is_short, bytes) = (member.len() <= SHORT_MAX, score.to_ne_bytes());
        let (scored, change) = match self.members.slot(hash(member), member, None) {
            Slot::Occupied(mut occupied) => {
                let old = score_in(occupied.get());
                if old == score {
                    return Change::Same;
                }
                self.order.remove(Scored::new(old, member));
                if is_short {
                    occupied.set(Scalar::Bytes(&bytes), None);
                    (Scored::new(score, member), Change::Updated)
                } else {
                    // With the order's handle gone, an entry that no snapshot holds is changed in place.
                    let entry = occupied.into_boxed();
                    entry.set_score(score);
                    (Scored::shared(score, entry), Change::Updated)
                }
            }
            Slot::Vacant(vacant) if is_short => {
                vacant.insert_plain(Plain::new(member, Scalar::Bytes(&bytes), None));
                (Scored::new(score, member), Change::Added)
            }
            Slot::Vacant(vacant) => {
                (Scored::shared(score, vacant.insert_boxed(Entry::new_score(member, score))), Change::Added)
            }
        };
        self.order.insert(scored);
        change
    }

    pub(super) fn remove(&mut self, member: &[u8]) -> Option<f64> {
        let (score, boxed) = self.members.remove_seen(hash(member), member, score_in)?;
        self.order.remove(Scored::new(score, member));
        boxed.inspect(Entry::note_if_kept);
        Some(score)
    }

    pub(super) fn rank(&self, member: &[u8]) -> Option<usize> {
        let sought = Scored::new(self.score(member)?, member);
        Some(self.order.partition(|other| other.compare(sought).is_lt()))
    }

    /// How many members are in front of the first one for which `before` fails.
    pub(super) fn partition(&self, mut before: impl FnMut(&[u8], f64) -> bool) -> usize {
        self.order.partition(|scored| before(scored.member(), scored.score))
    }

    /// Removes the members at these ranks, which exist: from the lowest on, or `backwards`.
    #[inline]
    pub(super) fn remove_ranks(&mut self, ranks: Range<usize>, backwards: bool, take: &mut dyn FnMut(&[u8], f64)) {
        if ranks.len() == 1 { self.remove_at(ranks.start, take) } else { self.remove_several(ranks, backwards, take) }
    }

    #[inline(never)]
    fn remove_several(&mut self, mut ranks: Range<usize>, backwards: bool, take: &mut dyn FnMut(&[u8], f64)) {
        if ranks.len() >= BATCH.max(REBUILD_RATIO * (self.len() - ranks.len())) {
            return self.rebuild_without(ranks, backwards, take);
        }
        while !ranks.is_empty() {
            let rank = if backwards { ranks.end - 1 } else { ranks.start };
            if ranks.len() >= BATCH
                && let Some(page) = self.order.take_page_within(rank, &ranks)
            {
                ranks.end -= page.len();
                self.remove_page(page, backwards, take);
            } else {
                ranks.end -= 1;
                self.remove_at(rank, take);
            }
        }
    }

    fn remove_at(&mut self, rank: usize, take: &mut dyn FnMut(&[u8], f64)) {
        let mut boxed = None;
        self.order.remove_at(rank, &mut |scored| {
            let member = scored.member();
            let removed = self.members.remove_seen(hash(member), member, score_in);
            boxed = removed.expect("a member is in the order and in the trie").1;
            take(member, scored.score);
        });
        boxed.inspect(Entry::note_if_kept);
    }

    /// Removes most members. The old table is freed as a whole, which looks none of them up.
    #[inline(never)]
    fn rebuild_without(&mut self, ranks: Range<usize>, backwards: bool, take: &mut dyn FnMut(&[u8], f64)) {
        let old = std::mem::replace(self, Table::from_sorted(std::iter::empty()));
        let first = if backwards { ranks.end - 1 } else { ranks.start };
        for scored in old.order.iter_from(first, backwards).take(ranks.len()) {
            take(scored.member(), scored.score);
        }
        for scored in old.order.iter_from(0, false).take(ranks.start).chain(old.order.iter_from(ranks.end, false)) {
            self.insert(scored.member(), scored.score);
        }
        let kept = old.usage(GLANCE, false).shared;
        if kept > 0 {
            note_kept(kept);
        }
        drop_weighed(old);
    }

    /// Removes the members of a page that has left the order. Their places in the trie are scattered, so those are fetched in batches.
    #[inline(never)]
    fn remove_page(&mut self, page: Page, backwards: bool, take: &mut dyn FnMut(&[u8], f64)) {
        let (len, mut boxed) = (page.len(), Vec::new());
        let scored_at = |at: usize| page.get(if backwards { len - 1 - at } else { at });
        for first in (0..len).step_by(BATCH) {
            let (batch, mut hashes) = (first..len.min(first + BATCH), [0; BATCH]);
            batch.clone().for_each(|at| scored_at(at).ask());
            batch.clone().for_each(|at| hashes[at - first] = hash(scored_at(at).member()));
            self.members.prefetch(&hashes[..batch.len()], &());
            for at in batch {
                let scored = scored_at(at);
                let removed = self.members.remove_seen(hashes[at - first], scored.member(), |_| ());
                boxed.extend(removed.expect("a member is in the order and in the trie").1);
                take(scored.member(), scored.score);
            }
        }
        // The page shares the long members, so only now does a second holder mean a snapshot.
        drop(page);
        boxed.iter().for_each(Entry::note_if_kept);
    }

    pub(super) fn scan(&self, cursor: u64, count: impl Into<Portion>, mut give: impl FnMut(&[u8], f64)) -> u64 {
        self.members.scan(cursor, count, |entry| give(entry.key(), score_in(entry)))
    }
}
