//! One commit quorum as an admin folder lists it. A group has one for each shard, or a single one if it has no shards.

use crate::admin_folder::address_of;
use crate::listing::Address;
use crate::shard_line::ShardLine;
use base::machine::Machine;
use base::shard::ShardNumber;

/// A shard, or a whole group without shards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedQuorum {
    /// The name of its group.
    pub group_name: String,
    /// Its number, if it is a shard.
    pub shard: Option<ShardNumber>,
    /// Its ID, once it is founded.
    pub id: Option<String>,
    /// Its machines, as the operator names them.
    pub machines: Vec<Machine>,
}

impl ListedQuorum {
    /// A shard of the group with this name.
    pub fn of_shard(group_name: &str, line: &ShardLine) -> Self {
        Self {
            group_name: group_name.to_owned(),
            shard: Some(line.number()),
            id: line.id.clone(),
            machines: line.machines().to_vec(),
        }
    }

    /// Its server on a machine, unless the machine has no room for the shard's ports. Without shards, the two have one name.
    pub fn server_on(&self, machine: &Machine) -> Option<Machine> {
        self.shard.map_or_else(|| Some(machine.clone()), |shard| shard.server_on(machine))
    }

    /// Its server on each of its machines.
    pub fn servers(&self) -> Vec<Machine> {
        self.machines.iter().filter_map(|machine| self.server_on(machine)).collect()
    }

    /// The addresses of those servers.
    pub fn addresses(&self) -> Vec<Address> {
        self.servers().iter().map(address_of).collect()
    }
}
