//! What a database counts beside its trie: the keys with an expiry, and in the order of slots the keys of each slot.
//!
//! Why: a slot's keys are neighbours in the trie, but slots differ in size by any factor. The counts answer `CLUSTER COUNTKEYSINSLOT`
//! at once, and lead random draws to each slot as often as it has keys.
//!
//! Limits: 129 KiB from a database's first key on, and as much again from its first key with an expiry.

use crate::hasher::{Order, SLOT_SHIFT, slot_in};
use crate::trie::Spread;
use base::slots::{SLOTS, Slot};

/// Slots with a sum of their own, so that a draw adds up few numbers.
const GROUP: usize = 128;
/// A position is a hash without its lowest bit.
const POSITION_SHIFT: u32 = SLOT_SHIFT - 1;

/// A database's counts of the keys with an expiry, and of the keys in each slot.
#[derive(Clone, Debug, Default)]
pub(super) struct Counts {
    expires: usize,
    /// Only in [`Order::BySlot`].
    slots: Option<Box<Slots>>,
}

#[derive(Clone, Debug, Default)]
struct Slots {
    all: Histogram,
    volatile: Histogram,
}

impl Counts {
    pub(super) fn new(order: Order) -> Self {
        Self { expires: 0, slots: (order == Order::BySlot).then(Box::default) }
    }

    #[inline]
    pub(super) fn expires(&self) -> usize {
        self.expires
    }

    /// How the keys, or those with an expiry, are spread over the slots. Nothing unless the order is by slot.
    pub(super) fn by_slot(&self, volatile_only: bool) -> Option<&Histogram> {
        self.slots.as_ref().map(|slots| if volatile_only { &slots.volatile } else { &slots.all })
    }

    #[inline]
    pub(super) fn added(&mut self, hash: u64, is_volatile: bool) {
        self.change(hash, 1, isize::from(is_volatile));
    }

    #[inline]
    pub(super) fn removed(&mut self, hash: u64, was_volatile: bool) {
        self.change(hash, -1, -isize::from(was_volatile));
    }

    #[inline]
    pub(super) fn replaced(&mut self, hash: u64, was_volatile: bool, is_volatile: bool) {
        self.change(hash, 0, isize::from(is_volatile) - isize::from(was_volatile));
    }

    #[inline(always)]
    fn change(&mut self, hash: u64, keys: isize, volatile: isize) {
        self.expires = self.expires.wrapping_add_signed(volatile);
        if let Some(slots) = &mut self.slots {
            slots.change(slot_in(hash), keys, volatile);
        }
    }
}

impl Slots {
    #[inline(never)]
    fn change(&mut self, slot: Slot, keys: isize, volatile: isize) {
        if keys != 0 {
            self.all.change(slot, keys);
        }
        if volatile != 0 {
            self.volatile.change(slot, volatile);
        }
    }
}

/// A number of keys for each slot. It allocates nothing before the first one.
#[derive(Clone, Debug, Default)]
pub(super) struct Histogram {
    slots: Vec<usize>,
    groups: Vec<usize>,
    total: usize,
}

impl Histogram {
    pub(super) fn of(&self, slot: Slot) -> usize {
        self.slots.get(usize::from(slot)).copied().unwrap_or(0)
    }

    #[inline]
    fn change(&mut self, slot: Slot, by: isize) {
        if self.slots.is_empty() {
            (self.slots, self.groups) = (vec![0; SLOTS], vec![0; SLOTS / GROUP]);
        }
        let slot = usize::from(slot);
        for count in [&mut self.slots[slot], &mut self.groups[slot / GROUP], &mut self.total] {
            *count = count.wrapping_add_signed(by);
        }
    }
}

/// Which of the counts the key of this rank is in. Its rank within that count is left in `rank`.
fn find_rank(counts: &[usize], rank: &mut usize) -> usize {
    let holds = |count: &usize| rank.checked_sub(*count).map(|rest| *rank = rest).is_none();
    counts.iter().position(holds).expect("a rank is below the sum of the counts")
}

impl Spread for Histogram {
    fn draw(&self, random: &mut impl FnMut() -> u64) -> u64 {
        if self.total == 0 {
            return 0;
        }
        let mut rank = ((u128::from(random()) * self.total as u128) >> 64) as usize;
        let first = find_rank(&self.groups, &mut rank) * GROUP;
        let slot = first + find_rank(&self.slots[first..first + GROUP], &mut rank);
        (slot as u64) << POSITION_SHIFT | random() >> (64 - POSITION_SHIFT)
    }
}
