//! Operations on whole sets of slots.

use base::slots::SlotSet;

fn combine(a: &SlotSet, b: &SlotSet, bits: impl Fn(u8, u8) -> u8) -> SlotSet {
    let mut bytes = *a.as_bytes();
    bytes.iter_mut().zip(b.as_bytes()).for_each(|(a, b)| *a = bits(*a, *b));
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
