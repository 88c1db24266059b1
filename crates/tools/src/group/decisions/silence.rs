//! Which silent servers could still change what is known of a group. No I/O.

use client::admin_folder::GroupFile;
use client::group::Picture;
use client::listing::Address;
use client::topology::{Node, Topology};

/// The silent servers that none of these commit quorums counts among its machines or replicas.
pub fn outside(topology: &Topology, quorums: &[Picture]) -> Vec<Address> {
    let has = |quorum: &Picture, node: &Node| {
        let is_replica = node.link.is_some_and(|link| quorum.contains(&topology.nodes[link.primary]));
        is_replica || quorum.machines().iter().any(|address| node.has_address(address))
    };

    let silent = topology.nodes.iter().filter(|node| node.is_silent());
    silent.filter(|node| !quorums.iter().any(|quorum| has(quorum, node))).map(|node| node.address.clone()).collect()
}

/// The silent servers that may have the data of this group or shard. A look shows the servers of the other shards too.
pub fn possible_holders(group: &Picture) -> Vec<Address> {
    let mut others = Picture::all_in(group.topology());
    others.retain(|other| other.id() != group.id());

    let mut silent = outside(group.topology(), &others);
    silent.retain(|address| !group.is_removed(address));
    silent
}

/// The servers of each shard that is completely silent. Such a shard may have machines that the admin folder lacks.
pub fn of_unseen_shards(file: &GroupFile, topology: &Topology) -> Vec<Address> {
    let answers = |address: &Address| topology.find(address).is_some_and(|at| topology.server(at).is_some());

    let mut silent = outside(topology, &Picture::all_in(topology));
    for servers in file.shards.iter().map(|line| line.addresses()) {
        if servers.iter().any(answers) {
            let own = topology.silent_among(&servers);
            silent.retain(|address| !own.contains(address));
        }
    }
    silent
}
