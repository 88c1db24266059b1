//! The imported slots that their sources may still claim. `ownership/unyielded.rs` has the rules.

use crate::formats::sets::{intersection, union};
use crate::formats::wire::NodeId;
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use base::slots::SlotSet;

/// What one shard has yet to yield.
#[derive(Debug, Default)]
pub struct Source {
    /// The slots that each of its nodes may still claim. A replica could do so after an election.
    claims: BTreeMap<NodeId, Box<SlotSet>>,
    /// The epochs that this node has taken against that shard since its last import.
    pub defences: u8,
}

impl Source {
    pub fn add(&mut self, node: NodeId, slot: u16) {
        self.claims.entry(node).or_default().insert(slot);
    }

    /// The slots that any of the shard's nodes may still claim.
    pub fn slots(&self) -> SlotSet {
        self.claims.values().fold(SlotSet::default(), |all, slots| union(&all, slots))
    }

    pub fn has_yielded(&self) -> bool {
        self.claims.is_empty()
    }

    /// Keeps only these slots of the nodes that `applies` chooses.
    pub fn narrow(&mut self, slots: &SlotSet, applies: impl Fn(NodeId) -> bool) {
        self.claims.retain(|node, claimed| {
            if applies(*node) {
                **claimed = intersection(claimed, slots);
            }
            !claimed.is_empty()
        });
    }
}

/// The sources that have yet to yield, by the ids of their shards.
pub type Unyielded = BTreeMap<NodeId, Source>;
