//! What the subcommands check in a cluster whose shards are commit quorums. Other products have no `quorum_state`, and pass.

use super::group::Group;
use super::node::Node;
use super::{Failure, Result};
use client::Info;

fn info(node: &mut Node) -> Result<Info> {
    Ok(Info::parse(&node.link.text("INFO replication")?))
}

/// Refuses a new cluster in which this primary would wait for more replicas than it gets.
pub fn require_replicas(primary: &mut Node, replicas: usize) -> Result {
    if info(primary)?.get("quorum_state") != "founding" {
        return Ok(());
    }
    // A user without CONFIG gets the check for the smallest group.
    let is_large = primary
        .link
        .list("CONFIG GET quorum-voters")
        .is_ok_and(|pair| pair.last().and_then(resp::Value::as_bytes) == Some(b"5"));
    let needed = if is_large { 4 } else { 2 };
    if replicas < needed {
        let address = primary.address();
        return Err(Failure::Finding(format!(
            "[ERR] With its quorum-voters, {address} serves only when it has {needed} replicas: use --cluster-replicas {needed}."
        )));
    }
    Ok(())
}

/// Lets a new, empty primary found its commit quorum as soon as it has its replicas.
pub fn found(primary: &mut Node) -> Result {
    if info(primary)?.get("quorum_state") == "founding" {
        primary.link.run("QUORUM FOUND")?;
    }
    Ok(())
}

/// A line for each primary with slots that cannot commit.
fn outages(group: &mut Group) -> Result<Vec<String>> {
    let mut lines = Vec::new();
    for node in group.nodes.iter_mut().filter(|node| !node.own.slots.is_empty()) {
        let (info, address) = (info(node)?, node.address());
        match info.get("quorum_state") {
            "" | "off" | "leading" | "closing" => {}
            "founding" => {
                lines.push(format!("[ERR] Node {address} waits for the replicas that its commit quorum needs. If the shard is new, the node also needs QUORUM FOUND. If it has lost its data, and only one replica has not, send that one REPLICAOF NO ONE FORCE."))
            }
            state => {
                lines.push(format!("[ERR] Node {address} does not lead a commit quorum: its quorum_state is {state}."))
            }
        }
    }
    Ok(lines)
}

/// Prints the shards that cannot commit, and fails if there are any.
pub fn require_service(group: &mut Group) -> Result {
    let lines = outages(group)?;
    if lines.is_empty() { Ok(()) } else { Err(Failure::Finding(lines.join("\n"))) }
}

pub fn wait_for_service(group: &mut Group) -> Result {
    let hint = "A primary's log says why, and it needs masterauth as a replica does.";
    group.wait("found their commit quorums", hint, |group| Ok(outages(group)?.is_empty()))
}

/// Refuses to remove a voter without which its shard has no majority.
pub fn require_majority_without(group: &mut Group, leaving: usize) -> Result {
    let serves_it = |at: &usize| group.replicas_of(*at).contains(&leaving);
    let Some(primary) = group.primaries().into_iter().find(serves_it) else { return Ok(()) };
    // A group that has restarted in cluster mode has keys, and no slot.
    if group.nodes[primary].own.slots.is_empty() && group.nodes[primary].used_databases()?.is_empty() {
        return Ok(());
    }

    // The primary stays in place of the replica that leaves.
    let (staying, info) = (group.replicas_of(primary).len() as i64, info(&mut group.nodes[leaving])?);
    if info.get("quorum_is_voter") == "1" && staying <= info.number("quorum_voters") / 2 {
        let address = group.nodes[leaving].address();
        return Err(Failure::Finding(format!(
            "[ERR] Without {address} its shard would have no majority of voters. Add a replica first, or move the slots away."
        )));
    }
    Ok(())
}
