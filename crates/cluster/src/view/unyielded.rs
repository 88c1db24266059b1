//! The imported slots that their sources may still claim. `ownership/unyielded.rs` has the rules.

use crate::formats::wire::NodeId;
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use base::slots::SlotSet;

#[derive(Debug, Default)]
pub struct Source {
    /// The imported slots that the shard may still claim.
    pub slots: Box<SlotSet>,
    pub defences: u8,
}

/// The sources that have yet to yield, by the ids of their shards.
pub type Unyielded = BTreeMap<NodeId, Source>;
