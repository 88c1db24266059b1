//! Random entries: `RANDOMKEY`, `SRANDMEMBER`, and candidates for eviction.
//!
//! Why: a trie has no array to index. Picking a random hash and taking what is near would favour entries behind wide gaps.
//!
//! Idea: a random position finds a leaf with a chance proportional to its range. It is accepted with a chance proportional to its
//! density (entries for its range), so that every entry is as likely as any other; about two tries are needed.
//!
//! ```text
//!   range  |<---- 1/2 ---->|<- 1/4 ->|<- 1/4 ->|
//!   len            40           24        16        density / mean, halved: 0.5, 0.6, 0.4
//! ```
//! Limits: a leaf with more than twice the mean density is accepted always, so its entries come a little too seldom. Candidates for
//! eviction are neighbours in the order of hashes, which is no order to anybody outside. This module has no random
//! source; it asks the caller's for 64-bit numbers.

use super::Trie;
use crate::entry::EntryRef;

/// After so many refusals the next entry found is taken.
const TRIES: usize = 128;
/// The most candidates from one leaf. Eviction can use up a leaf's good ones, so a large sample must not consist of one leaf.
const NEIGHBOURS_MAX: usize = 5;

/// Where among the positions, which have 63 bits, the entries of a trie are to be expected.
pub(crate) trait Spread {
    /// A random position, as likely as an entry is there.
    fn draw(&self, random: &mut impl FnMut() -> u64) -> u64;
    /// The chance that a draw is at or behind `start` and before `end`.
    fn share(&self, start: u64, end: u64) -> f64;
}

/// The spread of a keyed hash.
pub(crate) struct Even;

impl Spread for Even {
    fn draw(&self, random: &mut impl FnMut() -> u64) -> u64 {
        random() >> 1
    }

    fn share(&self, start: u64, end: u64) -> f64 {
        (end - start) as f64 / (1u64 << 63) as f64
    }
}

impl<H> Trie<H> {
    /// An entry, each with the same chance if the hashes are spread evenly.
    pub fn random(&self, random: impl FnMut() -> u64) -> Option<EntryRef<'_>> {
        self.random_by(&Even, random)
    }

    /// An entry, each with the same chance.
    pub(crate) fn random_by(&self, spread: &impl Spread, mut random: impl FnMut() -> u64) -> Option<EntryRef<'_>> {
        if self.is_empty() {
            return None;
        }
        let mut last = None;
        for _ in 0..TRIES {
            let found = self.leaf_at(spread.draw(&mut random))?;
            if found.leaf.len() == 0 {
                continue;
            }
            let pick = random();
            // The upper half decides about the leaf, the lower one about the entry.
            let entry = found.leaf.entry((((pick & 0xffff_ffff) * found.leaf.len() as u64) >> 32) as usize);
            let end = if found.end == 0 { 1u64 << 63 } else { found.end };
            let share = spread.share(found.start, end);
            let density = found.leaf.len() as f64 / (share * self.len() as f64);
            if ((pick >> 32) as f64 / (1u64 << 32) as f64) < density / 2.0 {
                return Some(entry);
            }
            last = Some(entry);
        }
        last.or_else(|| self.iter().next())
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
