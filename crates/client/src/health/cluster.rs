//! Whether a cluster serves all of its slots.

use super::Severity::{Critical, Warning};
use super::{Findings, counted};
use crate::topology::{Shard, Topology};
use base::slots::{SLOTS, Slot, SlotSet};

/// How many ranges of slots a reason names.
const RANGES_MAX: usize = 8;

/// Where to read on if no node has a shard's data.
pub(super) const LOST_SHARD: &str =
    "If all disks of a shard are lost, docs/reference/archive.md has the steps under One lost shard.";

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

fn is_lost(topology: &Topology, shard: &Shard) -> bool {
    shard.is_failed || shard.primary.is_none_or(|at| topology.is_outside(at))
}

/// Whether each slot has a primary that is not known to have failed.
pub(super) fn serves_all_slots(topology: &Topology) -> bool {
    let serves = |shard: &&Shard| !is_lost(topology, shard) && !shard.primary.is_some_and(|at| topology.is_down(at));
    topology.shards.iter().filter(serves).map(|shard| shard.slots.len()).sum::<usize>() >= SLOTS
}

pub(super) fn examine(topology: &Topology, found: &mut Findings) {
    // What a node outside the cluster finds says nothing about the cluster.
    let view = |at: usize| if topology.is_outside(at) { None } else { topology.nodes[at].cluster() };
    if !topology.servers().any(|seen| view(seen.at).is_some()) {
        return;
    }
    let lost: Vec<_> = topology.shards.iter().filter(|shard| is_lost(topology, shard)).collect();
    for shard in &lost {
        let slots = slot_ranges(&shard.slots);
        let reason = format!("The primary of these slots has failed, and no replica has taken over: {slots}.");
        let cure = format!("Start that primary, or run CLUSTER FAILOVER FORCE on one of its replicas. {LOST_SHARD}");
        found
            .add(Critical, "slots-uncovered", shard.primary.as_slice(), &reason, &cure)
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

    stranded(topology, found);

    let is_up = |shard: &Shard| shard.primary.and_then(view).is_some_and(|view| !view.is_down);
    let (severity, summary) = if serves_all_slots(topology) && topology.shards.iter().all(is_up) {
        (Warning, "A node serves no keys")
    } else {
        (Critical, "The cluster is down")
    };
    for seen in topology.servers().filter(|seen| view(seen.at).is_some_and(|view| view.is_down)) {
        let reason = "The node finds the cluster down, and serves no keys.";
        let cure = "Give every slot a running primary, and check that this node reaches a majority of the primaries on the bus.";
        found.add(severity, "cluster-down", &[seen.at], reason, cure).summarize(summary);
    }
}

/// The source of a move still lists the slots that it has granted, but does not serve them.
fn stranded(topology: &Topology, found: &mut Findings) {
    for seen in topology.servers().filter(|seen| seen.server.stranded_slots > 0) {
        let slots = counted(seen.server.stranded_slots, "slot", "slots");
        let reason =
            format!("The node has granted {slots} to a shard that it cannot reach, so their clients get no answer.");
        let cure = "Keep the servers of that shard running, and start those that are down. If the cluster has forgotten \
                    them, or they are lost for good, docs/reference/cluster.md has the steps under Between commit quorums.";
        found.add(Critical, "slots-stranded", &[seen.at], &reason, cure).summarize("Slots without service");
    }
}
