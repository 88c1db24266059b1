//! The order of the `MIGRATE`s that bring keys to a commit quorum, so that one that comes late overwrites nothing.
//!
//! A source takes a turn at the target, then proves to itself that it still leads, and only then sends its keys. So whoever sends the same
//! keys again, be it that node or its successor, has a later turn.

use crate::slots::Slot;
use alloc::collections::BTreeMap;

/// A place in that order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Turn(u64);

/// The turns of one target.
#[derive(Debug, Default)]
pub struct Turns {
    next: Turn,
    /// The first turn that is valid in any slot.
    first: Turn,
    /// The same for the slots in which it is a later one.
    first_in: BTreeMap<Slot, Turn>,
}

impl Turns {
    /// A turn after all others.
    pub fn take(&mut self) -> Turn {
        let after = Turn(self.next.0 + 1);
        core::mem::replace(&mut self.next, after)
    }

    /// Whether a key of this turn may arrive. If so, the earlier turns are over in its slot.
    pub fn admit(&mut self, slot: Slot, turn: Turn) -> bool {
        let first = self.first_in.entry(slot).or_insert(self.first);
        *first = turn.max(*first);
        *first == turn
    }

    /// Ends the turns so far in a slot whose import is over.
    pub fn end_in(&mut self, slot: Slot) {
        self.first_in.insert(slot, self.next);
    }

    /// Ends all turns so far, because another node of the shard may admit later ones.
    pub fn end_all(&mut self) {
        self.first = self.next;
        self.first_in.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_turn_lasts_in_a_slot_until_a_later_one_has_brought_a_key() {
        let mut turns = Turns::default();
        let (early, late) = (turns.take(), turns.take());
        assert!(turns.admit(1, early) && turns.admit(1, early) && turns.admit(1, late));
        assert!(!turns.admit(1, early) && turns.admit(1, late) && turns.admit(2, early));
    }

    #[test]
    fn the_end_of_an_import_or_of_a_term_ends_the_turns_so_far() {
        let mut turns = Turns::default();
        let old = turns.take();
        turns.end_in(1);
        assert!(!turns.admit(1, old) && turns.admit(2, old));
        turns.end_all();
        assert!((1..=3).all(|slot| !turns.admit(slot, old)));
        let new = turns.take();
        assert!((1..=3).all(|slot| turns.admit(slot, new)));
    }
}
