//! Rules about a cluster: its slots, and whether it can replace a primary.

use super::Severity::Warning;
use super::{Findings, on_fullest_host};
use crate::doctor::facts::Facts;
use base::slots::SlotSet;
use client::health::slot_ranges;
use client::topology::ClusterView;

pub(super) fn examine(facts: &Facts, found: &mut Findings) {
    let mut views: Vec<(usize, &ClusterView)> =
        facts.servers().iter().filter_map(|server| Some((server.at, server.report.cluster.as_deref()?))).collect();
    views.retain(|(at, _)| !facts.topology.is_outside(*at));
    if !views.is_empty() {
        slots(&views, found);
        shards(facts, found);
    }
}

fn slots(views: &[(usize, &ClusterView)], found: &mut Findings) {
    let agreeing = |view: &ClusterView| views.iter().filter(|(_, other)| other.owners_hash == view.owners_hash).count();
    let usual = views.iter().max_by_key(|(_, view)| agreeing(view)).map(|(_, view)| view.owners_hash);
    for (at, view) in views {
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
            let reason = format!("A move of these slots has begun and not ended: {}.", slot_ranges(&open));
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
