//! Joins the two addresses of a server behind NAT: the one at which it has answered, and the one by which its group knows it.

use super::crawl::as_meant;
use super::{LinkState, Node, Role};
use crate::Failure;
use crate::listing::Address;

/// Where the replication links prove that a silent address belongs to a server that has answered, makes that address an alias of the
/// server.
pub(super) fn join(nodes: &mut Vec<Node>) {
    while let Some((silent, answering)) = primary_twice(nodes).or_else(|| replica_twice(nodes)) {
        let alias = nodes[silent].address.clone();
        nodes[answering].aliases.push(alias);
        nodes.remove(silent);
    }
}

fn find(nodes: &[Node], teller: &Node, named: &Address) -> Option<usize> {
    let address = as_meant(&teller.asked_at, named);
    nodes.iter().position(|node| node.address == address || node.aliases.contains(&address))
}

fn is_unreachable(node: &Node) -> bool {
    matches!(node.report, Err(Failure::Unreachable(_)))
}

/// The node that a replica follows, if its link is up.
fn primary_of(nodes: &[Node], replica: &Node) -> Option<usize> {
    let replication = &replica.server()?.replication;
    find(nodes, replica, replication.source.as_ref().filter(|_| replication.link == LinkState::Up)?)
}

/// Finds a primary that appears under two addresses: a replica follows a silent address, and a primary with the same replication ID lists
/// that replica as online. Returns the indices of the silent node and the answering node.
fn primary_twice(nodes: &[Node]) -> Option<(usize, usize)> {
    for (at, replica) in nodes.iter().enumerate() {
        let Some(silent) = primary_of(nodes, replica).filter(|primary| is_unreachable(&nodes[*primary])) else {
            continue;
        };
        let feeds = |node: &Node| {
            let Some((primary, own)) = node.server().zip(replica.server()) else { return false };
            let mut listed = primary.replication.replicas.iter();
            primary.role == Role::Primary
                && primary.replication.id == own.replication.id
                && listed.any(|listed| listed.is_online && find(nodes, node, &listed.address) == Some(at))
        };
        if let Some(answering) = nodes.iter().position(feeds) {
            return Some((silent, answering));
        }
    }
    None
}

/// Finds a replica that appears under two addresses. If a replica's link is up, its primary lists it. If no listed address is known as the
/// replica's, then the replica has the only silent listed address, or the only one with the replica's port. Returns the indices of the
/// silent node and the answering node.
fn replica_twice(nodes: &[Node]) -> Option<(usize, usize)> {
    for (at, replica) in nodes.iter().enumerate() {
        let Some(primary) = primary_of(nodes, replica).map(|primary| &nodes[primary]) else { continue };
        let Some((source, own)) = primary.server().zip(replica.server()) else { continue };
        let listed = source.replication.replicas.iter();
        let mut known: Vec<usize> = listed.filter_map(|listed| find(nodes, primary, &listed.address)).collect();
        if known.contains(&at) || (known.len() as u64) < source.replication.connected_replicas {
            continue;
        }
        known.retain(|other| nodes[*other].report.is_err());
        if known.len() > 1 {
            known.retain(|other| Some(nodes[*other].address.port) == own.port);
        }
        if let [silent] = known[..]
            && is_unreachable(&nodes[silent])
        {
            return Some((silent, at));
        }
    }
    None
}
