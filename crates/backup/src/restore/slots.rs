//! The slots that `--slots` chooses.

use base::slots::{Slot, SlotSet, slot_of};
use client::listing::slot_range;
use std::fmt;

/// At least one slot. `Display` gives the argument that chooses them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Slots(SlotSet);

/// Why an argument names no slots.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadSlots {
    /// This text stands where a slot belongs.
    #[error("{0:?} is no slot from 0 to 16383. Write ranges such as 0-5460,6000")]
    NoSlot(String),
    /// A range begins after its end.
    #[error("the range {0}-{1} begins after its end")]
    Backwards(Slot, Slot),
    /// Two ranges have this slot, which suggests a typing error.
    #[error("slot {0} is named twice")]
    Repeated(Slot),
}

impl Slots {
    /// Reads slots and ranges with commas between them.
    pub fn parse(text: &str) -> Result<Self, BadSlots> {
        let mut slots = SlotSet::EMPTY;
        for range in text.split(',') {
            let (first, last) = slot_range(range).map_err(|word| BadSlots::NoSlot(word.to_owned()))?.into_inner();
            if first > last {
                return Err(BadSlots::Backwards(first, last));
            }

            for slot in first..=last {
                if !slots.insert(slot) {
                    return Err(BadSlots::Repeated(slot));
                }
            }
        }
        Ok(Self(slots))
    }

    /// `None` if the set is empty.
    pub fn of(slots: SlotSet) -> Option<Self> {
        if slots.is_empty() { None } else { Some(Self(slots)) }
    }

    pub fn set(&self) -> &SlotSet {
        &self.0
    }

    pub fn has_key(&self, key: &[u8]) -> bool {
        self.0.contains(slot_of(key))
    }

    /// The chosen slots among these.
    pub fn among(&self, slots: &SlotSet) -> SlotSet {
        slots.iter().filter(|slot| self.0.contains(*slot)).collect()
    }

    /// A hash tag that puts a key into one of the slots. The restore's own keys must stay out of the others too.
    pub fn tag(&self) -> String {
        let mut tags = (0..u32::MAX).map(|number| format!("{{{number}}}"));
        tags.find(|tag| self.has_key(tag.as_bytes())).expect("each slot has a number that hashes to it")
    }
}

impl fmt::Display for Slots {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.to_argument())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::slots::SLOTS;

    #[test]
    fn ranges_are_read_and_a_bad_one_is_named() {
        let no_slot = |text: &str| Err(BadSlots::NoSlot(text.into()));
        for (text, expected) in [
            ("7", Ok(vec![7])),
            ("16383, 0-2", Ok(vec![0, 1, 2, 16383])),
            ("", no_slot("")),
            ("1,", no_slot("")),
            ("-5", no_slot("")),
            ("0 5460", no_slot("0 5460")),
            ("1-2-3", no_slot("2-3")),
            ("0-16384", no_slot("16384")),
            ("9-8", Err(BadSlots::Backwards(9, 8))),
            ("0-9,9-20", Err(BadSlots::Repeated(9))),
        ] {
            assert_eq!(Slots::parse(text).map(|slots| Vec::from_iter(slots.set().iter())), expected, "{text}");
        }
    }

    #[test]
    fn each_slot_has_a_tag() {
        let reached: SlotSet = (0..200_000).map(|number| slot_of(number.to_string().as_bytes())).collect();
        assert_eq!(reached.len(), SLOTS);

        let key = format!("key:{}", Slots::parse("77").unwrap().tag());
        assert_eq!(slot_of(key.as_bytes()), 77);
    }
}
