//! The rules about a group's set-up: pure functions from facts to findings.
//! Each check's name is part of the output, and has a row in docs/reference/monitoring.md.
//!
//! A rule says nothing where a fact is missing, because `nodes.rs` reports the node or the permission that would have supplied it.

mod alike;
mod cluster;
mod failover;
mod logins;
mod nodes;
mod refused;
mod replication;
mod server;
mod sharing;

use super::facts::Facts;
use client::health::{Finding, Findings, Health, SetUp, Severity, advise_for_pods};

/// The verdict that the other tools give too. The doctor has looked twice, so it leaves out the drifts that were only momentary.
pub fn health(facts: &Facts, set_up: &SetUp) -> Health {
    Health::with_drifts(&facts.topology, set_up, &sharing::lasting_drifts(facts))
}

/// The findings of `health` and those about the set-up, the most urgent first.
pub fn examine(facts: &Facts, health: &Health) -> Vec<Finding> {
    let mut found = Findings::from(health.findings.clone());
    for rules in [
        nodes::examine,
        server::examine,
        replication::examine,
        failover::examine,
        logins::examine,
        cluster::examine,
        sharing::examine,
        alike::examine,
        refused::examine,
    ] {
        rules(facts, &mut found);
    }

    let mut findings = found.into_sorted();
    advise_for_pods(&facts.topology, &mut findings);
    findings
}

/// The nodes on the host that has the most of these.
fn on_fullest_host(facts: &Facts, nodes: &[usize]) -> Vec<usize> {
    let on_host_of =
        |node: &usize| nodes.iter().copied().filter(|other| facts.host(*other) == facts.host(*node)).collect();
    nodes.iter().map(on_host_of).max_by_key(Vec::len).unwrap_or_default()
}

#[cfg(test)]
mod tests;
