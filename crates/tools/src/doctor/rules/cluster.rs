//! Rules about a cluster: its slots, and whether it can replace a primary.

use super::Severity::{Critical, Warning};
use super::{Findings, on_fullest_host};
use crate::doctor::facts::Facts;
use base::slots::{SLOTS, Slot, SlotSet};
use client::topology::ClusterView;

/// How many ranges of slots a reason names.
const RANGES_MAX: usize = 8;

pub(super) fn examine(facts: &Facts, found: &mut Findings) {
    let views: Vec<(usize, &ClusterView)> =
        facts.servers().iter().filter_map(|server| Some((server.at, server.report.cluster.as_deref()?))).collect();
    if !views.is_empty() {
        slots(facts, &views, found);
        shards(facts, found);
    }
}

fn ranges(slots: &SlotSet) -> String {
    let shown = |range: std::ops::RangeInclusive<Slot>| match range.into_inner() {
        (first, last) if first == last => first.to_string(),
        (first, last) => format!("{first}-{last}"),
    };
    let more = slots.ranges().nth(RANGES_MAX).map(|_| "and more".to_owned());
    slots.ranges().take(RANGES_MAX).map(shown).chain(more).collect::<Vec<_>>().join(", ")
}

fn slots(facts: &Facts, views: &[(usize, &ClusterView)], found: &mut Findings) {
    let mut unowned: SlotSet = (0..SLOTS as Slot).collect();
    for shard in &facts.topology.shards {
        shard.slots.iter().for_each(|slot| _ = unowned.remove(slot));
        if shard.is_failed || shard.primary.is_none() {
            let reason = format!(
                "The primary of these slots has failed, and no replica has taken over: {}.",
                ranges(&shard.slots)
            );
            let cure = "Start that primary, or run CLUSTER FAILOVER FORCE on one of its replicas.";
            found.add(Critical, "slots-uncovered", shard.primary.as_slice(), &reason, cure);
        }
    }
    if !unowned.is_empty() {
        let reason = format!("No node owns {} of the {SLOTS} slots: {}.", unowned.len(), ranges(&unowned));
        found.add(Critical, "slots-uncovered", &[], &reason, "Run rekindle cli --cluster fix HOST:PORT");
    }
    let agreeing = |view: &ClusterView| views.iter().filter(|(_, other)| other.owners_hash == view.owners_hash).count();
    let usual = views.iter().max_by_key(|(_, view)| agreeing(view)).map(|(_, view)| view.owners_hash);
    for (at, view) in views {
        if view.is_down {
            let cure = "Give every slot a running primary, and check that this node reaches a majority of the primaries on the bus.";
            found.add(Critical, "cluster-down", &[*at], "The node finds the cluster down, and serves no keys.", cure);
        }
        if Some(view.owners_hash) != usual {
            let cure = "If that lasts, check that the nodes reach each other's bus ports, and run rekindle cli --cluster check HOST:PORT";
            found.add(
                Warning,
                "slots-disagree",
                &[*at],
                "The node disagrees with the others on who owns which slots.",
                cure,
            );
        }
        let open: SlotSet = view.myself.migrating.keys().chain(view.myself.importing.keys()).copied().collect();
        if !open.is_empty() {
            let reason = format!("A move of these slots has begun and not ended: {}.", ranges(&open));
            found.add(
                Warning,
                "slots-open",
                &[*at],
                &reason,
                "Unless a reshard is running, run rekindle cli --cluster fix HOST:PORT",
            );
        }
    }
}

fn shards(facts: &Facts, found: &mut Findings) {
    let primaries: Vec<usize> = facts.topology.shards.iter().filter_map(|shard| shard.primary).collect();
    for &at in &primaries {
        if facts.topology.replicas_of(at).is_empty() {
            let cure = "Add one: rekindle cli --cluster add-node NEW:PORT HOST:PORT --cluster-slave";
            found.add(Warning, "no-failover", &[at], "The primary has no replica, so its slots fail with it.", cure);
        }
    }
    // The voters of a shard that is a commit quorum elect its primary by themselves.
    if primaries.iter().all(|at| facts.topology.nodes[*at].is_voter) {
        return;
    }
    let together = on_fullest_host(facts, &primaries);
    if facts.topology.shards.len() < 3 {
        let reason = "With fewer than three primaries, no majority is left to replace one that fails.";
        found.add(Warning, "primaries-too-few", &primaries, reason, "Spread the slots over at least three primaries.");
    } else if together.len() * 2 >= facts.topology.shards.len() {
        let reason = format!(
            "{} of {} primaries are on one host. Without that host no majority is left for a failover.",
            together.len(),
            primaries.len()
        );
        found.add(
            Warning,
            "primaries-on-one-host",
            &together,
            &reason,
            "Run CLUSTER FAILOVER on replicas on other hosts, or move nodes.",
        );
    }
}
