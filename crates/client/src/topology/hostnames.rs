//! Joins the name and the address of a cluster's node. The bus knows it by one, and its commit quorum by the other.
//!
//! If both answer, the run ID has joined them already.

use super::crawl::listed_address;
use super::{Hosts, Node};
use crate::Failure;
use crate::listing::{Address, Line};

/// `lines` are the `CLUSTER NODES` of the node at `teller`.
pub(super) fn join(nodes: &mut Vec<Node>, teller: &Address, lines: &[Line], hosts: &Hosts) {
    let listed: Vec<Address> = lines.iter().filter_map(|line| listed_address(teller, line)).collect();

    for line in lines {
        let Some(address) = listed_address(teller, line) else { continue };
        let Some(at) = nodes.iter().position(|node| node.has_address(&address)) else { continue };
        let announced = own_name(line, lines);

        let is_twin = |other: &Node| {
            let is_announced = announced.as_ref().is_some_and(|name| other.has_address(name));
            let is_same = match (is_unreachable(&nodes[at]), is_unreachable(other)) {
                (true, true) => {
                    is_announced || other.address.port == address.port && hosts.are_same(&other.address, &address)
                }
                (true, false) => is_announced && has_id(other, &line.id),
                (false, true) => is_announced && has_id(&nodes[at], &line.id),
                (false, false) => false,
            };
            // Two lines are two nodes, whatever their names are.
            is_same && !listed.iter().any(|address| other.has_address(address))
        };
        match nodes.iter().position(is_twin) {
            Some(twin) if is_unreachable(&nodes[twin]) => absorb(nodes, at, twin),
            Some(twin) => absorb(nodes, twin, at),
            None => {}
        }
    }
}

/// The address that a node announces by name, unless others share it, as they do the name of a load balancer.
fn own_name(line: &Line, lines: &[Line]) -> Option<Address> {
    let name = Address { host: line.hostname.clone()?, port: line.address.port };
    let has_it = |other: &&Line| other.hostname == line.hostname && other.address.port == name.port;
    let holders = lines.iter().filter(has_it).filter(|other| !other.has_flag("noaddr"));
    if holders.count() == 1 { Some(name) } else { None }
}

fn is_unreachable(node: &Node) -> bool {
    matches!(node.report, Err(Failure::Unreachable(_)))
}

fn has_id(node: &Node, id: &str) -> bool {
    node.cluster().is_some_and(|view| view.myself.id == id)
}

/// The kept node stays with its standing and the address at which it was asked, so no address gains a password.
fn absorb(nodes: &mut Vec<Node>, kept: usize, silent: usize) {
    let mut aliases = std::mem::take(&mut nodes[silent].aliases);
    aliases.push(nodes[silent].address.clone());
    nodes[kept].aliases.extend(aliases);
    nodes.remove(silent);
}
