//! Whether the sentinels could replace the primary now, and send clients to the right server.

use super::Findings;
use super::Severity::{Critical, Warning};
use crate::topology::{Role, Topology, Watch};

/// How many of `all` sentinels a failover needs: the quorum to find the primary down, and a majority to elect a leader.
pub fn needed_sentinels(quorum: u64, all: usize) -> usize {
    usize::try_from(quorum).unwrap_or(usize::MAX).max(all / 2 + 1)
}

pub(super) fn examine(topology: &Topology, found: &mut Findings) {
    let mut primaries = Vec::new();
    for at in topology.with_role(Role::Sentinel) {
        let Ok(report) = &topology.nodes[at].report else { continue };
        if report.server.is_in_tilt {
            let reason = "The sentinel distrusts its clock (TILT), and does not act meanwhile.";
            let cure = "Check its machine for stalls and for jumps of the clock.";
            found.add(Warning, "sentinel-tilt", &[at], reason, cure).summarize("A sentinel is in TILT");
        }
        let Some(watch) = &report.watch else { continue };
        majority(at, watch, found);
        servers(topology, at, watch, found);
        let known = topology.find(&watch.primary.address).map(|primary| &topology.nodes[primary].address);
        primaries.push((at, known.unwrap_or(&watch.primary.address).bracketed()));
    }
    if let Some((nodes, words)) = super::disagreement(topology, primaries) {
        let reason = format!("The sentinels name different primaries: {words}.");
        let cure = "Unless a failover is running, check that the sentinels reach each other and the servers.";
        found.add(Critical, "sentinels-disagree", &nodes, &reason, cure).summarize("The sentinels disagree");
    }
}

fn majority(at: usize, watch: &Watch, found: &mut Findings) {
    let (all, up) = watch.count_sentinels();
    let needed = needed_sentinels(watch.quorum, all);
    if up < needed {
        let reason = format!("A failover needs {needed} sentinels, and only {up} of {all} are up.");
        let cure = "Start the missing sentinels, or lower the quorum. If some are gone for good, run SENTINEL RESET on the others, one at a time.";
        found.add(Critical, "sentinels-no-majority", &[at], &reason, cure).summarize("Too few sentinels are up");
    }
}

/// Compares a sentinel's view of the servers with their own answers.
fn servers(topology: &Topology, sentinel: usize, watch: &Watch, found: &mut Findings) {
    let answering = |address| topology.find(address).and_then(|at| topology.server(at));
    let Some(primary) = answering(&watch.primary.address) else { return };
    let (at, address) = (&[sentinel], primary.node.address.bracketed());
    if primary.node.role == Role::Replica {
        let reason = format!("The sentinel sends clients to {address}, which is a replica.");
        let cure = "Unless a failover is running, correct the sentinel with SENTINEL REMOVE and SENTINEL MONITOR.";
        return found
            .add(Critical, "sentinel-wrong-primary", at, &reason, cure)
            .summarize("A sentinel names a replica");
    }
    if watch.primary.is_down {
        let reason = format!("The sentinel finds the primary {address} down, although that server answers here.");
        let cure = "Check the sentinel's auth-user, auth-pass and tls-replication, and the network between the two.";
        found.add(Critical, "sentinel-cut-off", at, &reason, cure).summarize("A sentinel is cut off");
    }
    for replica in watch.replicas.iter().filter(|peer| peer.is_down).filter_map(|peer| answering(&peer.address)) {
        let reason = format!(
            "The sentinel finds the replica {} down and would not promote it, although that server answers here.",
            replica.node.address.bracketed()
        );
        let cure = "Check the sentinel's user on that replica, the address that the replica announces, and the network between the two.";
        found.add(Warning, "sentinel-cut-off", at, &reason, cure).summarize("A sentinel is cut off");
    }
}
