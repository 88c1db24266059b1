//! Whether slots fit the servers that are to get them. No I/O.

use super::balance::Transfer;
use super::weights::Weights;
use crate::group::cluster::primaries::{Primaries, Primary};
use crate::group::decisions::decision::{Decision, wait};
use crate::group::decisions::words::name;
use base::shard::{MOVE_FILL_PERCENT, ShardNumber};
use client::group::neighbours;
use client::server::{Eviction, Memory};
use client::tool::size;
use client::topology::{Member, Seen, Topology};
use std::collections::BTreeMap;

/// The share of a machine's memory that its servers may fill. Snapshots and buffers need the rest.
const MEMORY_PERCENT_MAX: u64 = 80;
/// The disk holds arriving keys twice: in the append-only file, and in its next base.
const COPIES_ON_DISK: u64 = 2;

fn total(amounts: impl Iterator<Item = u64>) -> u64 {
    amounts.fold(0, u64::saturating_add)
}

/// Bytes for each shard.
#[derive(Default)]
struct Flow(BTreeMap<ShardNumber, u64>);

impl Flow {
    fn add(&mut self, shard: ShardNumber, bytes: u64) {
        let sum = self.0.entry(shard).or_default();
        *sum = sum.saturating_add(bytes);
    }

    fn through(&self, servers: &[Seen]) -> u64 {
        total(servers.iter().filter_map(|seen| self.0.get(&seen.server.shard?).copied()))
    }
}

/// How much of its `maxmemory` a move may fill on a server, if it has one.
fn allowed_bytes(memory: &Memory) -> Option<u64> {
    let limit @ 1.. = memory.limit? else { return None };
    Some(if memory.eviction == Eviction::Nothing { limit } else { limit / 100 * MOVE_FILL_PERCENT })
}

/// The bytes that `maxmemory` lets a move bring to each server of a shard.
pub fn free_bytes(target: &Primary) -> u64 {
    let free = |memory: &Memory| Some(allowed_bytes(memory)?.saturating_sub(memory.counted_bytes));
    target.shard.members().filter_map(|member| free(&member.server.memory)).min().unwrap_or(u64::MAX)
}

/// Waits until all transfers together would fit, without evicting a key.
pub fn check(topology: &Topology, primaries: &Primaries, weights: &Weights, transfers: &[Transfer]) -> Decision<()> {
    let mut arriving = Flow::default();
    let mut leaving = Flow::default();
    for transfer in transfers {
        let bytes = total(transfer.slots.iter().map(|slot| weights.bytes_of(slot)));
        arriving.add(transfer.to, bytes);
        leaving.add(transfer.from, bytes);
    }

    for member in transfers.iter().flat_map(|transfer| primaries.get(transfer.to).shard.members()) {
        if let Some(lack) = lack_of(topology, member, &arriving, &leaving) {
            return wait(format!("the data would not fit on {}: {lack}", name(&member.node.address)));
        }
    }
    Ok(())
}

fn lack_of(topology: &Topology, member: Member, arriving: &Flow, leaving: &Flow) -> Option<String> {
    let memory = &member.server.memory;
    let alone = [topology.server(member.at)?];
    let arriving_bytes = arriving.through(&alone);
    let needed = memory.counted_bytes.saturating_add(arriving_bytes);
    if let Some((allowed, limit)) = allowed_bytes(memory).zip(memory.limit)
        && arriving_bytes > 0
        && needed > allowed
    {
        let share =
            if allowed < limit { format!(", of which a move fills {MOVE_FILL_PERCENT} %") } else { String::new() };
        return Some(format!("it would hold {}, and its maxmemory is {}{share}", size(needed), size(limit)));
    }

    let on_machine = neighbours(topology, alone[0]);

    // A container's or a unit's limit applies to this server alone, and the machine's memory to all its servers.
    for (servers, ceiling) in [(&alone[..], memory.ceiling_bytes), (&on_machine[..], memory.machine_bytes)] {
        let growth = arriving.through(servers).saturating_sub(leaving.through(servers));
        let needed = total(servers.iter().map(|seen| seen.server.memory.used_bytes)).saturating_add(growth);
        if growth > 0 && ceiling > 0 && needed > ceiling / 100 * MEMORY_PERCENT_MAX {
            return Some(format!(
                "it would take {} there, which is over {MEMORY_PERCENT_MAX} % of the {} of memory",
                size(needed),
                size(ceiling)
            ));
        }
    }

    let needed = arriving.through(&on_machine).saturating_mul(COPIES_ON_DISK);
    let free = member.server.disk.room?.free_bytes;
    (needed > free).then(|| format!("its disk needs {}, and has {} free", size(needed), size(free)))
}
