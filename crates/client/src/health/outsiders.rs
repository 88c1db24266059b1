//! What the loss of a disk leaves in a cluster: a new node outside it, and the old node's ID inside.

use super::Findings;
use super::Severity::{Critical, Warning};
use super::cluster::{LOST_SHARD, serves_all_slots};
use crate::group::{Picture, Presence};
use crate::topology::{Product, Seen, Topology};

const OUTSIDE: &str = "A node is outside the cluster";

pub(super) fn examine(topology: &Topology, groups: &[Picture], found: &mut Findings) {
    let outsiders: Vec<Seen> = topology.servers().filter(|seen| topology.is_outside(seen.at)).collect();
    if topology.shards.is_empty() {
        return without_cluster(&outsiders, found);
    }

    for &seen in &outsiders {
        let reason =
            "The cluster does not know this node, as after the loss of its disk or its removal. It serves no keys.";
        found
            .add(Warning, "cluster-not-joined", &[seen.at], reason, how_to_join(topology, groups, seen))
            .summarize(OUTSIDE);
    }
    keys_without_slots(groups, found);

    // Until then, a former node may be the only one with the data of its slots.
    if serves_all_slots(topology) {
        former_nodes(topology, !outsiders.is_empty(), found);
    }
}

/// Only nodes that know no cluster have answered. One of them says nothing about the cluster that it was in.
fn without_cluster(outsiders: &[Seen], found: &mut Findings) {
    let nodes: Vec<usize> = outsiders.iter().map(|seen| seen.at).collect();
    let (severity, summary) = match nodes[..] {
        [] => return,
        [_] => (Warning, OUTSIDE),
        [..] => (Critical, "The nodes form no cluster"),
    };

    let reason =
        "The node is in no cluster, and serves no keys. It is new to cluster mode, was reset, or has lost files.";
    let cure = "If the cluster exists, run rekindle doctor with the address of another node, which says how to add this one. \
        Otherwise run rekindle cli --cluster create";
    found.add(severity, "cluster-not-joined", &nodes, reason, cure).summarize(summary);
}

fn how_to_join(topology: &Topology, groups: &[Picture], seen: Seen) -> String {
    let own_group = groups.iter().find(|group| group.contains(seen.node));
    if seen.node.cluster().is_some_and(|view| !view.is_alone) {
        if own_group.is_some_and(|group| group.votes(&seen.node.address)) {
            return "Keep it running: it still votes, and its shard may need that. If it was removed, it loses its \
                vote when the other voters run, or when you add a replica."
                .into();
        }
        return "If it is being added, wait. If it was removed, switch it off.".into();
    }
    if own_group.is_some() && seen.node.quorum().is_some_and(|quorum| quorum.has_data) {
        return format!(
            "Keep its data, which belongs to a commit quorum. Send it CLUSTER MEET {}",
            ip_and_port(topology)
        );
    }

    let has_its_seat = |group: &&Picture| {
        group.voters().iter().any(|voter| voter.presence == Presence::Replaced && seen.node.has_address(&voter.address))
    };
    let group = groups.iter().find(has_its_seat);
    let primary = group.and_then(Picture::primary).map(|primary| primary.at);
    if !serves_all_slots(topology) || group.is_some() && primary.is_none() {
        return format!("It can be added once each shard has a primary: see the other findings. {LOST_SHARD}");
    }

    let command = add_command(topology, &seen.node.address.bracketed(), primary);
    if seen.server.keys > 0 {
        format!("Only an empty node can join. Stop it, move its data away, start it, and run {command}")
    } else {
        format!("With the options for your login and TLS, run {command}")
    }
}

/// The command that makes a replica of a new node. Without a `primary`, it chooses the one with the fewest replicas.
fn add_command(topology: &Topology, new: &str, primary: Option<usize>) -> String {
    let command = format!("rekindle cli --cluster add-node {new} {} --cluster-slave", entry(topology));
    match topology.listed.iter().find(|listed| primary.is_some() && listed.node == primary) {
        Some(listed) => format!("{command} --cluster-master-id {:.40}", listed.id),
        None => command,
    }
}

/// The address of a node that is in the cluster.
fn entry(topology: &Topology) -> String {
    topology.slot_owners().next().map_or("HOST:PORT".into(), |seen| seen.node.address.bracketed())
}

/// The same as `CLUSTER MEET` takes it.
fn ip_and_port(topology: &Topology) -> String {
    let words = |seen: Seen| {
        let ip = topology.hosts.ips(&seen.node.address.host).next()?;
        let own = &seen.node.cluster()?.myself;
        Some(format!("{ip} {} {}", own.address.port, own.bus_port))
    };
    topology.slot_owners().find_map(words).unwrap_or_else(|| "IP PORT".into())
}

/// A group that has restarted in cluster mode and has met a cluster keeps its keys, but cannot serve them.
fn keys_without_slots(groups: &[Picture], found: &mut Findings) {
    for primary in groups.iter().filter_map(Picture::primary) {
        let Some(view) = primary.node.cluster() else { continue };
        if primary.server.keys == 0 || !view.myself.slots.is_empty() || !view.myself.importing.is_empty() {
            continue;
        }

        let reason = "The shard has keys and no slot, so no client reaches them.";
        let cure = format!(
            "After a move of slots, wait until they are deleted. If the servers were a group of their own, restart \
             them without cluster-enabled. To save the keys, run rekindle backup {} FILE",
            primary.node.address.bracketed()
        );
        found
            .add(Warning, "keys-without-slots", &[primary.at], reason, &cure)
            .summarize("A shard has keys and no slot");
    }
}

/// The cluster drops the address of such a node. So unless a voter remembers it, this is all that shows of the loss.
fn former_nodes(topology: &Topology, has_outsiders: bool, found: &mut Findings) {
    // Redis 7.0 does not spread the command.
    let spreads = topology.servers().all(|seen| seen.server.product == Product::Rekindle);
    let place = if spreads { entry(topology) } else { "every node".into() };

    for former in topology.listed.iter().filter(|listed| listed.is_displaced) {
        let id = format!("{:.40}", former.id);
        let reason = format!("The cluster still lists the node {id}, but a new node has answered at its address.");
        let mut cure = format!("If the old one's files are lost, run CLUSTER FORGET {id} on {place}");
        if !has_outsiders {
            cure +=
                &format!(". Unless the new one has joined, run {}", add_command(topology, "NEW:PORT", former.primary));
        }
        found.add(Warning, "node-replaced", &[], &reason, &cure).summarize("A lost node is still listed");
    }
}
