//! The slots that this node's shard has lost, or that any shard has given up, and whose keys this node therefore lacks.
//!
//! A replica can win an election unheard while its old primary moves a slot away. Its claim then takes the slot back, and
//! only the winner has the keys. Any other replica that replaced the winner before a sync would serve the slot empty.

use crate::formats::sets::{difference, intersection, overlap, union};
use base::slots::SlotSet;

#[derive(Debug, Default)]
pub struct GivenAway(SlotSet);

impl GivenAway {
    pub fn add(&mut self, slots: &SlotSet) {
        self.0 = union(&self.0, slots);
    }

    /// This node has the keys of these slots again, or is getting them from its primary.
    pub fn remove(&mut self, slots: &SlotSet) {
        self.0 = difference(&self.0, slots);
    }

    pub fn among(&self, slots: &SlotSet) -> SlotSet {
        intersection(&self.0, slots)
    }

    pub fn overlaps(&self, slots: &SlotSet) -> bool {
        overlap(&self.0, slots)
    }
}
