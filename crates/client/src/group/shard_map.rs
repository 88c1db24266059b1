//! To which shard and machine each server of a group with shards belongs, also a server that does not answer.

use crate::admin_folder::{GroupFile, address_of};
use crate::server::Server;
use crate::topology::{Member, Node, Seen, Topology};
use base::machine::Machine;
use base::shard::ShardNumber;
use base::slots::SlotSet;
use std::collections::BTreeSet;

/// Where a server is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// Its shard.
    pub shard: ShardNumber,
    /// Its machine, as the commands of `rekindle group` take it.
    pub machine: Machine,
}

/// The places of the nodes of one topology.
#[derive(Clone, Debug)]
pub struct ShardMap(Vec<Option<Place>>);

impl ShardMap {
    /// `None` unless a server has `group-shard`, or the admin folder has shards.
    pub fn of(topology: &Topology, file: Option<&GroupFile>) -> Option<Self> {
        if !file.is_some_and(GroupFile::has_shards) && !topology.has_shards() {
            return None;
        }

        let place = |node: &Node| {
            let shard = known_shard(topology, file, node).or_else(|| shard_by_port(topology, node))?;
            let named = node.server().and_then(own_address).filter(|own| node.has_address(&address_of(own)));
            let server = named.or_else(|| Machine::new(&node.address.host, node.address.port).ok())?;
            Some(Place { shard, machine: shard.machine_of(&server)? })
        };
        Some(Self(topology.nodes.iter().map(place).collect()))
    }

    /// The place of the node at this index, if anything shows it.
    pub fn place(&self, at: usize) -> Option<&Place> {
        self.0[at].as_ref()
    }

    /// The shard of the node at this index.
    pub fn shard(&self, at: usize) -> Option<ShardNumber> {
        Some(self.place(at)?.shard)
    }

    /// The shards that have a node.
    pub fn shards(&self) -> BTreeSet<ShardNumber> {
        self.0.iter().flatten().map(|place| place.shard).collect()
    }

    /// The nodes of a shard.
    pub fn nodes_of(&self, shard: ShardNumber) -> Vec<usize> {
        (0..self.0.len()).filter(|at| self.shard(*at) == Some(shard)).collect()
    }

    /// The nodes on a machine.
    pub fn nodes_on(&self, machine: &Machine) -> Vec<usize> {
        (0..self.0.len()).filter(|at| self.place(*at).is_some_and(|place| place.machine == *machine)).collect()
    }

    /// The slots that the cluster lists for a shard.
    pub fn slots(&self, topology: &Topology, shard: ShardNumber) -> SlotSet {
        let own = topology.shards.iter().filter(|owner| owner.primary.and_then(|at| self.shard(at)) == Some(shard));
        own.flat_map(|owner| owner.slots.iter()).collect()
    }
}

/// The running servers that share a machine's memory with this one, which is among them.
pub fn neighbours<'a>(topology: &'a Topology, seen: Seen<'a>) -> Vec<Seen<'a>> {
    let Some(machine) = own_machine(seen.server) else { return vec![seen] };
    topology.servers().filter(|other| own_machine(other.server).as_ref() == Some(&machine)).collect()
}

fn own_address(server: &Server) -> Option<Machine> {
    server.machine.as_ref()?.parse().ok()
}

fn own_machine(server: &Server) -> Option<Machine> {
    server.shard?.machine_of(&own_address(server)?)
}

/// A server that is not converted yet belongs to the first shard.
fn own_shard(server: &Server) -> Option<ShardNumber> {
    server.shard.or(server.machine.is_some().then_some(ShardNumber::FIRST))
}

/// The shard that the server itself, the admin folder, a voter's record or the server's primary names.
fn known_shard(topology: &Topology, file: Option<&GroupFile>, node: &Node) -> Option<ShardNumber> {
    if let Some(shard) = node.server().and_then(own_shard) {
        return Some(shard);
    }

    let mut lines = file.into_iter().flat_map(|file| &file.shards);
    if let Some(line) = lines.find(|line| line.addresses().iter().any(|address| node.has_address(address))) {
        return Some(line.number());
    }

    let knows_it = |member: &Member| {
        member.quorum.voters.iter().any(|voter| node.has_address(&voter.address))
            || node.link.is_some_and(|link| link.primary == member.at)
    };
    topology.members().filter(knows_it).find_map(|member| own_shard(member.server))
}

/// Only the port is left of a shard that is down and in no file. The other machines' ports show where shard 1 would be.
fn shard_by_port(topology: &Topology, node: &Node) -> Option<ShardNumber> {
    if node.report.is_ok() {
        return None;
    }

    let mut fitting = BTreeSet::new();
    for machine in topology.servers().filter_map(|seen| own_machine(seen.server)) {
        let fits = |shard: &ShardNumber| shard.server_on(&machine).is_some_and(|own| own.port() == node.address.port);
        fitting.extend(ShardNumber::all().find(fits));
    }
    if fitting.len() == 1 { fitting.pop_first() } else { None }
}
