//! Primaries and the links of their replicas.

use super::Severity::{Critical, Warning};
use super::{Findings, counted, machine_name};
use crate::group::Picture;
use crate::server::{Server, Writes};
use crate::tool::size;
use crate::topology::{Link, LinkState, Role, Seen, Topology};

/// A replica counts as lagging once its data is this many seconds old.
pub const LAG_S: u64 = 10;

pub(super) fn examine(topology: &Topology, found: &mut Findings) {
    let waits = |seen: &Seen| seen.server.waits_for_quorum() && seen.server.writes != Writes::Accepted;
    // A leader that has been replaced goes on leading for a moment, but can commit nothing.
    let is_replaced = |seen: &Seen| {
        let is_later = |other: Seen| {
            other.server.group_id() == seen.server.group_id() && other.server.led_epoch() > seen.server.led_epoch()
        };
        seen.server.led_epoch().is_some() && topology.servers().any(is_later)
    };
    let is_primary = |seen: &Seen| {
        seen.node.role == Role::Primary && !waits(seen) && !seen.server.is_starting() && !is_replaced(seen)
    };
    let primaries: Vec<usize> = topology.servers().filter(is_primary).map(|seen| seen.at).collect();
    if primaries.len() > 1 && !topology.is_cluster() {
        let reason = "Several servers of the group are primaries. All writes but those to one of them will be lost.";
        let cure = if super::is_managed(topology) {
            "They are in different commit quorums, or in none. Stop the servers that do not belong to this group."
        } else {
            "Unless a failover is running, choose the one with the right data, and send the others REPLICAOF."
        };
        found.add(Critical, "several-primaries", &primaries, reason, cure).summarize("Several primaries");
    }
    for tree in topology.trees() {
        let nodes: Vec<usize> = tree.iter().map(|(at, _)| *at).collect();
        // The members of a commit quorum often follow each other until an election, and `quorum-lost` says what that needs.
        let is_member = |at: &usize| topology.nodes[*at].quorum().is_some_and(|quorum| quorum.can_stand);
        if topology.nodes[nodes[0]].link.is_some() && !nodes.iter().all(is_member) && !super::is_managed(topology) {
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
            Some(LinkState::Down) | None => node.server().is_some_and(|server| !server.is_starting()),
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
        let has_primary = Picture::all_in(topology).iter().any(|group| group.primary().is_some());
        let cure = match has_primary {
            true => format!("Switch it off, or run rekindle group add {}", machine_name(&topology.nodes[at])),
            false => "Switch it off.".to_owned(),
        };
        return found.add(Warning, "quorum-not-joined", &[at], reason, &cure).summarize("A removed machine still runs");
    }
    if found.has(&["cluster-not-joined"], at) {
        return;
    }

    let reason = format!("The replica has no link to {primary}, so its data grows stale.");
    let server = topology.nodes[at].server();
    // One server of a site copies the data over the link between the sites, and the others then copy it from that one.
    let is_awaited = |other: &Seen| {
        let is_source = link.is_some_and(|link| link.primary == other.at);
        let is_mate =
            other.server.site.is_some() && other.server.site.as_ref() == server.and_then(|own| own.site.as_ref());
        (is_source || is_mate) && other.server.replication.link == LinkState::Syncing
            || is_source && other.server.is_starting()
    };
    let cure = if let Some(other) = topology.servers().find(is_awaited) {
        format!("Wait: {} is still getting the data that it is to pass on.", machine_name(other.node))
    } else if link.is_none_or(|link| topology.is_down(link.primary)) {
        "The replica connects again when the group has a primary.".to_owned()
    } else if server.is_some_and(|server| server.quorum.is_some() && server.has_just_changed()) {
        "Wait: it has only just started or changed its primary.".to_owned()
    } else if server.is_some_and(|server| server.machine.is_some()) {
        format!(
            "If that lasts, read the cause in its log. It must be able to connect to {primary}, and have the same server.password and ca.crt."
        )
    } else {
        "Read the cause in the replica's log. Check masterauth, masteruser, tls-replication, the network and its free disk.".to_owned()
    };
    // A commit quorum promotes no stale replica, and has its own findings for a lack of voters.
    let severity = if server.and_then(Server::quorum_state).is_some() { Warning } else { Critical };
    found.add(severity, "link-down", &[at], &reason, &cure).summarize(summary);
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
