//! Whether a cluster serves all of its slots.

use super::Severity::Critical;
use super::{Findings, counted};
use crate::topology::Topology;
use base::slots::{SLOTS, Slot, SlotSet};

/// How many ranges of slots a reason names.
const RANGES_MAX: usize = 8;

/// The first ranges of a set of slots, in words.
pub fn slot_ranges(slots: &SlotSet) -> String {
    let shown = |range: std::ops::RangeInclusive<Slot>| match range.into_inner() {
        (first, last) if first == last => first.to_string(),
        (first, last) => format!("{first}-{last}"),
    };
    let more = slots.ranges().nth(RANGES_MAX).map(|_| "and more".to_owned());
    slots.ranges().take(RANGES_MAX).map(shown).chain(more).collect::<Vec<_>>().join(", ")
}

pub(super) fn lost_shards(count: usize) -> String {
    format!("{} without a primary", counted(count as u64, "shard", "shards"))
}

pub(super) fn examine(topology: &Topology, found: &mut Findings) {
    let view = |at: usize| topology.nodes[at].report.as_ref().ok()?.cluster.as_deref();
    if !topology.servers().any(|seen| view(seen.at).is_some()) {
        return;
    }
    let lost: Vec<_> = topology.shards.iter().filter(|shard| shard.is_failed || shard.primary.is_none()).collect();
    for shard in &lost {
        let slots = slot_ranges(&shard.slots);
        let reason = format!("The primary of these slots has failed, and no replica has taken over: {slots}.");
        let cure = "Start that primary, or run CLUSTER FAILOVER FORCE on one of its replicas.";
        found
            .add(Critical, "slots-uncovered", shard.primary.as_slice(), &reason, cure)
            .summarize(lost_shards(lost.len()));
    }
    let mut unowned: SlotSet = (0..SLOTS as Slot).collect();
    for slot in topology.shards.iter().flat_map(|shard| shard.slots.iter()) {
        unowned.remove(slot);
    }
    if !unowned.is_empty() {
        let reason = format!("No node owns {} of the {SLOTS} slots: {}.", unowned.len(), slot_ranges(&unowned));
        let cure = "Run rekindle cli --cluster fix HOST:PORT";
        found.add(Critical, "slots-uncovered", &[], &reason, cure).summarize("Slots without an owner");
    }
    for seen in topology.servers().filter(|seen| view(seen.at).is_some_and(|view| view.is_down)) {
        let reason = "The node finds the cluster down, and serves no keys.";
        let cure = "Give every slot a running primary, and check that this node reaches a majority of the primaries on the bus.";
        found.add(Critical, "cluster-down", &[seen.at], reason, cure).summarize("The cluster is down");
    }
}
