//! Operations on whole sets of slots.

use base::slots::SlotSet;
use core::ops::RangeInclusive;

fn combine(a: &SlotSet, b: &SlotSet, bits: impl Fn(u8, u8) -> u8) -> SlotSet {
    let mut bytes = *a.as_bytes();
    for (a, b) in bytes.iter_mut().zip(b.as_bytes()) {
        *a = bits(*a, *b);
    }
    SlotSet::from_bytes(&bytes)
}

pub fn union(a: &SlotSet, b: &SlotSet) -> SlotSet {
    combine(a, b, |a, b| a | b)
}

pub fn intersection(a: &SlotSet, b: &SlotSet) -> SlotSet {
    combine(a, b, |a, b| a & b)
}

pub fn difference(a: &SlotSet, b: &SlotSet) -> SlotSet {
    combine(a, b, |a, b| a & !b)
}

pub fn overlap(a: &SlotSet, b: &SlotSet) -> bool {
    a.as_bytes().iter().zip(b.as_bytes()).fold(0, |common, (a, b)| common | (a & b)) != 0
}

/// Inserts a range that is not empty. Whole bytes are filled at once, since a range may have thousands of slots.
pub fn insert_range(set: &mut SlotSet, range: RangeInclusive<u16>) {
    let (first, last) = (usize::from(*range.start()), usize::from(*range.end()));
    let mut bytes = *SlotSet::default().as_bytes();
    bytes[first / 8..=last / 8].fill(u8::MAX);
    bytes[first / 8] &= u8::MAX << (first % 8);
    bytes[last / 8] &= u8::MAX >> (7 - last % 8);
    *set = union(set, &SlotSet::from_bytes(&bytes));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_is_inserted_as_its_slots_are() {
        for range in [0..=0, 3..=5, 7..=8, 8..=15, 5..=1000, 0..=16383] {
            let mut set = SlotSet::from_iter([1]);
            insert_range(&mut set, range.clone());
            assert_eq!(set, range.chain([1]).collect());
        }
    }
}
