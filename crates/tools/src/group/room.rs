//! Whether slots fit the servers that are to get them. No I/O.

use super::balance::Transfer;
use super::decision::{Decision, Replies, Request, wait};
use super::error::Error;
use super::primaries::{Primaries, Primary};
use super::words::name;
use base::shard::ShardNumber;
use base::slots::{SLOTS, Slot};
use client::group::neighbours;
use client::tool::size;
use client::topology::{Member, Seen, Topology};
use resp::Value;
use std::collections::BTreeMap;

/// The share of a machine's memory that its servers may fill. Snapshots and buffers need the rest.
const MEMORY_PERCENT_MAX: u64 = 80;
/// The disk holds arriving keys twice: in the append-only file, and in its next base.
const COPIES_ON_DISK: u64 = 2;

/// The memory that each slot of a shard takes, if all its keys are of one size.
pub struct Weights(Vec<u64>);

impl Weights {
    pub fn of(primary: &Primary, replies: &Replies) -> Decision<Self> {
        let request = Request::new(primary.node, "cluster|slot-stats", &["SLOTSRANGE", "0", &(SLOTS - 1).to_string()]);
        let key_bytes = primary.server.memory.dataset_bytes / primary.server.keys.max(1);

        let mut bytes = vec![0; SLOTS];
        for entry in replies.to(request)?.elements() {
            let unreadable = || Error::Unreadable(primary.node.address.clone(), "the keys of its slots");
            let (slot, keys) = slot_and_keys(entry).ok_or_else(unreadable)?;
            *bytes.get_mut(slot).ok_or_else(unreadable)? = keys.saturating_mul(key_bytes);
        }
        Ok(Self(bytes))
    }

    pub fn bytes_of(&self, slot: Slot) -> u64 {
        self.0[usize::from(slot)]
    }
}

fn slot_and_keys(entry: &Value) -> Option<(usize, u64)> {
    let [slot, metrics] = entry.elements() else { return None };
    let (_, keys) = metrics.pairs().into_iter().find(|(name, _)| name.as_bytes() == Some(b"key-count"))?;
    Some((slot.as_int()?.try_into().ok()?, keys.as_int()?.try_into().ok()?))
}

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

/// Waits until all transfers together would fit, without evicting a key.
pub fn check(topology: &Topology, primaries: &Primaries, replies: &Replies, transfers: &[Transfer]) -> Decision<()> {
    let mut arriving = Flow::default();
    let mut leaving = Flow::default();
    for transfer in transfers {
        let weights = Weights::of(primaries.get(transfer.from), replies)?;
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
    let needed = memory.counted_bytes.saturating_add(arriving.through(&alone));
    if let Some(limit @ 1..) = memory.limit
        && needed > limit
    {
        return Some(format!("it would hold {}, and its maxmemory is {}", size(needed), size(limit)));
    }

    let on_machine = neighbours(topology, alone[0]);

    // The limit of a container or a unit is the server's own.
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
