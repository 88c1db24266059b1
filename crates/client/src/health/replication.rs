//! Primaries and the links of their replicas.

use super::Severity::{Critical, Warning};
use super::{Findings, counted, machine_name};
use crate::server::Writes;
use crate::tool::size;
use crate::topology::{Link, LinkState, Role, Seen, Topology};

/// A replica counts as lagging once its data is this many seconds old.
pub const LAG_S: u64 = 10;

pub(super) fn examine(topology: &Topology, found: &mut Findings) {
    let waits = |seen: &Seen| seen.server.waits_for_quorum() && seen.server.writes != Writes::Accepted;
    let is_primary = |seen: &Seen| seen.node.role == Role::Primary && !waits(seen);
    let primaries: Vec<usize> = topology.servers().filter(is_primary).map(|seen| seen.at).collect();
    if primaries.len() > 1 && !topology.is_cluster() {
        let reason = "Several servers of the group are primaries. All writes but those to one of them will be lost.";
        let cure = "Unless a failover is running, choose the one with the right data, and send the others REPLICAOF.";
        found.add(Critical, "several-primaries", &primaries, reason, cure).summarize("Several primaries");
    }
    for tree in topology.trees() {
        let nodes: Vec<usize> = tree.iter().map(|(at, _)| *at).collect();
        // The members of a commit quorum often follow each other until an election, and `quorum-lost` says what that needs.
        let is_member = |at: &usize| topology.nodes[*at].quorum().is_some_and(|quorum| quorum.can_stand);
        if topology.nodes[nodes[0]].link.is_some() && !nodes.iter().all(is_member) {
            let reason = "These replicas follow each other in a circle, so none of them takes writes.";
            let cure = "Send REPLICAOF NO ONE to the one with the right data.";
            found.add(Critical, "no-primary", &nodes, reason, cure).summarize("No primary");
        }
    }
    // The primary reports a full sync too, so the replica need not have answered.
    let is_unlinked = |at: &usize| {
        let node = &topology.nodes[*at];
        match node.link.map(|link| link.state) {
            Some(LinkState::Up) => false,
            Some(LinkState::Syncing) => !topology.is_down(*at),
            Some(LinkState::Down) | None => node.report.is_ok(),
        }
    };
    let unlinked: Vec<usize> = topology.with_role(Role::Replica).into_iter().filter(is_unlinked).collect();
    for &at in &unlinked {
        link_down(topology, at, unlinked.len(), found);
    }
    for seen in topology.servers() {
        lag(topology, seen, found);
    }
}

fn link_down(topology: &Topology, at: usize, count: usize, found: &mut Findings) {
    let link = topology.nodes[at].link;
    let primary = link.map_or("a primary".to_owned(), |link| topology.nodes[link.primary].address.bracketed());
    let summary = format!("{} not in sync", counted(count as u64, "replica", "replicas"));
    if link.is_some_and(|link| link.state == LinkState::Syncing) {
        let reason = format!("The replica is in a full sync from {primary}, and cannot take over until that ends.");
        let cure = "Wait. If full syncs repeat, read the cause in the logs of both servers.";
        return found.add(Warning, "link-down", &[at], &reason, cure).summarize(summary);
    }
    let mut removed = topology.members().flat_map(|member| &member.quorum.removed);
    if removed.any(|address| topology.find(address) == Some(at)) {
        let reason = "The machine was removed from the group, so the primary refuses it.";
        let cure = format!("Switch it off, or run rekindle group add {}", machine_name(&topology.nodes[at]));
        return found.add(Warning, "quorum-not-joined", &[at], reason, &cure).summarize("A removed machine still runs");
    }
    let reason = format!("The replica has no link to {primary}, so its data grows stale.");
    let cure = if link.is_none_or(|link| topology.is_down(link.primary)) {
        "The replica connects again when the group has a primary."
    } else {
        "Read the cause in the replica's log. Check masterauth, masteruser, tls-replication and the network."
    };
    let is_standby = topology.nodes[at].quorum().is_some_and(|quorum| quorum.sites.is_standby);
    let severity = if is_standby { Warning } else { Critical };
    found.add(severity, "link-down", &[at], &reason, cure).summarize(summary);
}

fn lag(topology: &Topology, seen: Seen, found: &mut Findings) {
    let Some(link @ Link { state: LinkState::Up, .. }) = seen.node.link else { return };
    let age_s = link.lag_ms.map(|ms| ms / 1000).max(link.silent_s).unwrap_or(0);
    if age_s >= LAG_S {
        let (bytes, primary) = (size(link.lag_bytes.unwrap_or(0)), topology.nodes[link.primary].address.bracketed());
        let effect = if seen.server.quorum.is_some() {
            "A failover to it would have to fetch those writes first"
        } else {
            "A failover to it would lose those writes"
        };
        let reason = format!("The replica is {bytes} and {age_s} s behind {primary}. {effect}.");
        let cure = "Check its CPU, its disk, its SLOWLOG and the network.";
        found.add(Warning, "replica-lagging", &[seen.at], &reason, cure).summarize("A replica lags");
    }
}
