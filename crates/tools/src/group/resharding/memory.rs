//! A further server on a machine must not promise that machine's memory twice.

use crate::group::decisions::decision::{self, Decision, Order, Replies, Request};
use crate::group::decisions::shard_error::ShardError;
use crate::init::kit::servers_beside;
use base::machine::Machine;
use client::admin_folder::GroupFile;
use client::group::Picture;
use client::server::{Role, SAFE_MEMORY_PERCENT};
use client::shard_line::ShardLine;
use client::topology::{Seen, Topology};

/// The `maxmemory` that all servers need, as a percentage, if their present limits would overbook a machine of the new shard.
/// `file` has that shard. A limit in bytes is the operator's own calculation, and stays.
pub fn lower_percent(topology: &Topology, file: &GroupFile, line: &ShardLine) -> Option<u64> {
    let host_percent = file.memory_percent.map_or(SAFE_MEMORY_PERCENT, u64::from);
    let is_exceeded = |machine: &Machine, percent: u64| {
        let is_there = |seen: &Seen| seen.node.address.host == machine.host();
        let mut memories = topology.servers().filter(is_there).map(|seen| &seen.server.memory);
        memories.any(|memory| memory.is_limit_relative && memory.limit > Some(memory.machine_bytes / 100 * percent))
    };

    let shares = line.machines().iter().filter_map(|machine| {
        let servers = servers_beside(file, machine) as u64;
        let percent = (host_percent / servers).max(1);
        (servers > 1 && is_exceeded(machine, percent)).then_some(percent)
    });
    shares.min()
}

/// Refuses a new shard if an equal share of the data would exceed the lower limit.
pub fn check_room(topology: &Topology, file: &GroupFile, line: &ShardLine) -> Result<(), ShardError> {
    let Some(percent) = lower_percent(topology, file, line) else { return Ok(()) };
    let data_bytes: u64 = primaries(topology).map(|seen| seen.server.memory.dataset_bytes).sum();
    let share_bytes = data_bytes / file.shards.len() as u64;

    if primaries(topology).any(|seen| share_bytes > limit_of(seen, percent)) {
        return Err(ShardError::Overbooked(percent));
    }
    Ok(())
}

/// Gives all servers the lower limit, now that the slots have moved. Returns whether the data of each shard has allowed that.
pub fn lower_limit(shard: &Picture, replies: &Replies, percent: u64) -> Decision<bool> {
    if primaries(shard.topology()).any(|seen| seen.server.memory.counted_bytes > limit_of(seen, percent)) {
        return Ok(false);
    }

    if replies.times_accepted("config|set") > 0 {
        return Ok(true);
    }

    let request = Request::new(decision::primary(shard)?.node, "config|set", &["maxmemory", &format!("{percent}%")]);
    Err(Order::new(request, "the group has not taken its lower maxmemory").into())
}

fn primaries(topology: &Topology) -> impl Iterator<Item = Seen<'_>> {
    topology.servers().filter(|seen| seen.server.role == Role::Primary)
}

fn limit_of(seen: Seen, percent: u64) -> u64 {
    seen.server.memory.ceiling_bytes / 100 * percent
}
