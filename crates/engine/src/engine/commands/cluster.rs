//! The commands of cluster mode that need only the data and the routes. The other subcommands of CLUSTER are handed to the server.

use crate::clients::ClientFlags;
use crate::commands::options::{as_slot, int, is, slot};
use crate::commands::{Call, cluster_scan, scan};
use crate::engine::handlers::Run;
use crate::engine::host::{Host, HostCommand};
use crate::engine::{Core, Engine, cluster};
use crate::error::{self, Error, Result};
use crate::store::Reader;
use base::slots::{SLOTS, Slot, SlotSet, slot_of};
use resp::Args;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The handlers of this family.
pub(in crate::engine) const COMMANDS: super::Family = &[
    ("asking", Run::Admin(asking)),
    ("cluster|addslots", Run::Host(hand_over)),
    ("cluster|addslotsrange", Run::Host(hand_over)),
    ("cluster|bumpepoch", Run::Host(hand_over)),
    ("cluster|cancelslotmigrations", Run::Host(hand_over)),
    ("cluster|count-failure-reports", Run::Host(hand_over)),
    ("cluster|countkeysinslot", Run::Core(countkeysinslot)),
    ("cluster|delslots", Run::Host(hand_over)),
    ("cluster|delslotsrange", Run::Host(hand_over)),
    ("cluster|failover", Run::Host(hand_over)),
    ("cluster|flushslot", Run::Admin(flushslot)),
    ("cluster|flushslots", Run::Host(hand_over)),
    ("cluster|forget", Run::Host(hand_over)),
    ("cluster|getkeysinslot", Run::Admin(getkeysinslot)),
    ("cluster|getslotmigrations", Run::Host(hand_over)),
    ("cluster|help", Run::Core(help)),
    ("cluster|info", Run::Host(hand_over)),
    ("cluster|intent", Run::Host(hand_over)),
    ("cluster|keyslot", Run::Core(keyslot)),
    ("cluster|links", Run::Host(hand_over)),
    ("cluster|meet", Run::Host(hand_over)),
    ("cluster|migrateslots", Run::Host(hand_over)),
    ("cluster|myid", Run::Host(hand_over)),
    ("cluster|myshardid", Run::Host(hand_over)),
    ("cluster|nodes", Run::Host(hand_over)),
    ("cluster|replicas", Run::Host(hand_over)),
    ("cluster|replicate", Run::Host(hand_over)),
    ("cluster|reset", Run::Host(hand_over)),
    ("cluster|saveconfig", Run::Host(hand_over)),
    ("cluster|set-config-epoch", Run::Host(hand_over)),
    ("cluster|setslot", Run::Host(hand_over)),
    ("cluster|shards", Run::Host(hand_over)),
    ("cluster|slaves", Run::Host(hand_over)),
    ("cluster|slot-stats", Run::Admin(slot_stats)),
    ("cluster|slots", Run::Host(hand_over)),
    ("cluster|syncslots", Run::Host(hand_over)),
    ("clusterscan", Run::Core(clusterscan)),
    ("trimslots", Run::Admin(trimslots)),
];

const LAST_SLOT: Slot = SLOTS as Slot - 1;
/// How many keys one `SLOT-STATS MEMORY` weighs, so that other clients wait only for a moment.
const WEIGHED_KEYS: usize = 20_000;

fn require_cluster(core: &Core) -> Result {
    if core.is_cluster() { Ok(()) } else { Err(error::NO_CLUSTER) }
}

fn hand_over(e: &mut Engine, host: &mut dyn Host, a: &Args) -> Result {
    // A primary streams SETSLOT, and Valkey also SYNCSLOTS. They change no data, so a replica outside its cluster has nothing to do.
    if e.core.store.from_primary && !e.core.is_cluster() {
        return Ok(());
    }
    require_cluster(&e.core)?;
    host.command(HostCommand::Cluster, e, a)
}

fn asking(e: &mut Engine, _: &Args) -> Result {
    require_cluster(&e.core)?;
    if !e.core.clients.origin.is_nested() {
        e.core.client().flags.set(ClientFlags::ASKING_NEXT, true);
        e.core.client().turn = Some(e.cluster.take_turn());
    }
    e.core.out.ok();
    Ok(())
}

fn keyslot(core: &mut Core, a: &Args) -> Result {
    require_cluster(core)?;
    core.out.int(slot_of(&a[2]).into());
    Ok(())
}

fn countkeysinslot(core: &mut Core, a: &Args) -> Result {
    require_cluster(core)?;
    let slot = as_slot(int(&a[2])?).ok_or(Error::fixed("ERR Invalid slot"))?;
    core.out.int(core.store.current().len_of_slot(slot) as i64);
    Ok(())
}

fn getkeysinslot(e: &mut Engine, a: &Args) -> Result {
    require_cluster(&e.core)?;
    let (Some(slot), Ok(wanted)) = (as_slot(int(&a[2])?), usize::try_from(int(&a[3])?)) else {
        return Err(Error::fixed("ERR Invalid slot or number of keys"));
    };
    let db = e.core.store.current();
    let mut left = wanted.min(db.len_of_slot(slot));
    e.core.out.array(left);
    db.scan_slots(slot..=slot, 0, left, |entry| {
        if left > 0 {
            e.core.out.bulk(entry.key());
            left -= 1;
        }
    });
    Ok(())
}

fn flushslot(e: &mut Engine, a: &Args) -> Result {
    // A replica of a Valkey node obeys it, in its cluster or not.
    if !e.core.store.from_primary {
        require_cluster(&e.core)?;
    }
    if a.len() > 4 {
        return Err(Error::subcommand_use("CLUSTER", &a[1]));
    }
    let slot = slot(&a[2])?;
    if a.get(3).is_some_and(|mode| !is(mode, "ASYNC") && !is(mode, "SYNC")) {
        return Err(error::SYNTAX);
    }
    if e.core.store.keyspace.hidden().is_some_and(|slots| slots.contains(slot)) {
        e.cluster.note_flush(&e.core);
    }
    cluster::delete_from_slot(&mut e.core, slot, usize::MAX);
    e.core.out.ok();
    Ok(())
}

/// Redis 8 sends this to its replicas after an atomic move, for the slots that have left or have not arrived.
fn trimslots(e: &mut Engine, a: &Args) -> Result {
    if !e.core.store.from_primary {
        require_cluster(&e.core)?;
    }
    if !is(&a[1], "RANGES") {
        return Err(Error::fixed("ERR missing ranges argument"));
    }
    if int(&a[2])?.checked_mul(2) != Some(a.len() as i64 - 3) {
        return Err(Error::fixed("ERR invalid number of ranges"));
    }
    let mut slots = SlotSet::default();
    for at in (3..a.len()).step_by(2) {
        let (first, last) = (slot(&a[at])?, slot(&a[at + 1])?);
        if first > last {
            return Err(Error::new(format!("ERR start slot number {first} is greater than end slot number {last}")));
        }
        for slot in first..=last {
            if !slots.insert(slot) {
                return Err(Error::new(format!("ERR Slot {slot} specified multiple times")));
            }
        }
    }
    // A replica may hear of the move from its primary before the bus tells it.
    if !e.core.store.from_primary
        && let Some(slot) = slots.iter().find(|slot| e.core.routing.routes().is_here(*slot))
    {
        return Err(Error::new(format!("ERR the slot {slot} is served by this node")));
    }
    if e.core.store.keyspace.hidden().is_some_and(|hidden| slots.iter().any(|slot| hidden.contains(slot))) {
        e.cluster.note_flush(&e.core);
    }
    cluster::delete_from_slots(&mut e.core, &slots);
    e.core.out.ok();
    Ok(())
}

/// A figure of `CLUSTER SLOT-STATS`: its name, and its value for a slot.
type Metric = (&'static str, fn(&Engine, Slot) -> u64);

/// The metrics that `cluster-slot-stats-enabled` allows.
fn metrics(e: &Engine) -> Vec<Metric> {
    let kinds = e.core.config.cluster_slot_stats_enabled;
    let all: [(bool, Metric); 4] = [
        (true, ("key-count", |e, slot| e.core.keys_in_slot(slot) as u64)),
        (kinds.has_cpu(), ("cpu-usec", |e, slot| e.core.slot_usage.of(slot).cpu_us)),
        (kinds.has_network(), ("network-bytes-in", |e, slot| e.core.slot_usage.of(slot).bytes_in)),
        (kinds.has_network(), ("network-bytes-out", |e, slot| e.core.slot_usage.of(slot).bytes_out)),
    ];
    all.into_iter().filter_map(|(is_on, metric)| is_on.then_some(metric)).collect()
}

fn slot_stats(e: &mut Engine, a: &Args) -> Result {
    require_cluster(&e.core)?;
    if a.len() == 7 && is(&a[2], "MEMORY") {
        return slot_memory(e, a);
    }

    let metrics = metrics(e);
    let own = |first: Slot, last: Slot| -> Vec<Slot> {
        (first..=last).filter(|slot| e.core.routing.routes().is_of_shard(*slot)).collect()
    };
    let slots = if a.len() == 5 && is(&a[2], "SLOTSRANGE") {
        let (first, last) = (slot(&a[3])?, slot(&a[4])?);
        if first > last {
            return Err(Error::new(format!("ERR Start slot number {first} is greater than end slot number {last}")));
        }
        own(first, last)
    } else if is(&a[2], "ORDERBY") {
        let metric = metrics.iter().find(|(name, _)| is(&a[3], name));
        let (_, value) = metric.ok_or(Error::fixed("ERR Unrecognized sort metric for ORDERBY."))?;
        let (limit, is_ascending) = ranking(a)?;
        let mut slots = own(0, LAST_SLOT);
        if is_ascending {
            slots.sort_by_cached_key(|slot| value(e, *slot));
        } else {
            slots.sort_by_cached_key(|slot| Reverse(value(e, *slot)));
        }
        slots.truncate(limit);
        slots
    } else {
        return Err(Error::subcommand_use("CLUSTER", &a[1]));
    };
    e.core.out.array(slots.len());
    for slot in slots {
        e.core.out.array(2);
        e.core.out.int(slot.into());
        e.core.out.map(metrics.len());
        for (name, value) in &metrics {
            let value = value(e, slot);
            e.core.out.bulk(name.as_bytes());
            e.core.out.int(value as i64);
        }
    }
    Ok(())
}

/// `SLOT-STATS MEMORY first last db cursor` weighs each key, since a sample would miss a few large ones.
fn slot_memory(e: &mut Engine, a: &Args) -> Result {
    let first = slot(&a[3])?;
    let last = slot(&a[4])?;
    if first > last {
        return Err(Error::new(format!("ERR Start slot number {first} is greater than end slot number {last}")));
    }

    let keyspace = &e.core.store.keyspace;
    let db = match usize::try_from(int(&a[5])?) {
        Ok(number) if number < keyspace.databases() => keyspace.db(number),
        Ok(_) | Err(_) => return Err(Error::fixed("ERR DB index is out of range")),
    };
    let cursor = scan::cursor(&a[6])?;

    let overhead = db.overhead_per_key();
    let mut sizes = BTreeMap::<Slot, usize>::new();
    let next = db.scan_slots(first..=last, cursor, WEIGHED_KEYS, |entry| {
        *sizes.entry(slot_of(entry.key())).or_default() += entry.rough_memory_usage() + overhead;
    });

    e.core.out.array(2);
    e.core.out.bulk(next.to_string().as_bytes());
    e.core.out.array(2 * sizes.len());
    for (slot, bytes) in sizes {
        e.core.out.int(slot.into());
        e.core.out.int(bytes as i64);
    }
    Ok(())
}

/// What follows the metric of `ORDERBY`: how many slots are wanted, and whether the smallest come first.
fn ranking(a: &Args) -> Result<(usize, bool)> {
    let (mut limit, mut is_ascending, mut words) = (None, None, a.iter_from(4));
    while let Some(word) = words.next() {
        let is_repeated = if is(word, "ASC") || is(word, "DESC") {
            is_ascending.replace(is(word, "ASC")).is_some()
        } else if let Some(value) = words.next().filter(|_| is(word, "LIMIT")) {
            let number = int(value).ok().filter(|number| (1..=SLOTS as i64).contains(number));
            let range = Error::fixed("ERR Limit has to lie in between 1 and 16384 (maximum number of slots).");
            limit.replace(number.ok_or(range)? as usize).is_some()
        } else {
            return Err(error::SYNTAX);
        };
        if is_repeated {
            return Err(Error::fixed("ERR Multiple filters of the same type are disallowed."));
        }
    }
    Ok((limit.unwrap_or(SLOTS), is_ascending.unwrap_or(false)))
}

fn help(core: &mut Core, _: &Args) -> Result {
    require_cluster(core)?;
    crate::commands::help(
        &mut core.out,
        "CLUSTER",
        &[
            ("ADDSLOTS <slot> [<slot> ...]", "Assign slots to this node."),
            ("ADDSLOTSRANGE <first> <last> [<first> <last> ...]", "Assign ranges of slots to this node."),
            ("BUMPEPOCH", "Give this node the greatest config epoch."),
            ("CANCELSLOTMIGRATIONS", "End all exports of slots from this node."),
            ("COUNT-FAILURE-REPORTS <node-id>", "The number of primaries that report a node as failing."),
            ("COUNTKEYSINSLOT <slot>", "The number of keys in a slot."),
            ("DELSLOTS <slot> [<slot> ...]", "Forget the owners of slots."),
            ("DELSLOTSRANGE <first> <last> [<first> <last> ...]", "Forget the owners of ranges of slots."),
            ("FAILOVER [FORCE|TAKEOVER]", "Promote this replica to primary."),
            ("FLUSHSLOT <slot> [ASYNC|SYNC]", "Delete the keys of a slot."),
            ("FLUSHSLOTS", "Give up all slots of this node."),
            ("FORGET <node-id>", "Remove a node from the cluster."),
            ("GETKEYSINSLOT <slot> <count>", "Up to <count> keys of a slot."),
            ("GETSLOTMIGRATIONS", "The running and recent migrations of slots."),
            ("INFO", "The state of the cluster."),
            ("INTENT <node-id> <from> <to>", "Record that this shard is staying, joining, leaving or has left."),
            ("KEYSLOT <key>", "The slot of a key."),
            ("LINKS", "The connections of the cluster bus."),
            ("MEET <ip> <port> [<bus-port>]", "Join another node's cluster."),
            ("MIGRATESLOTS SLOTSRANGE <first> <last> [...] NODE <node-id> [...]", "Move slots atomically."),
            ("MYID", "The id of this node."),
            ("MYSHARDID", "The id of this node's shard."),
            ("NODES", "All nodes, one line each."),
            ("REPLICAS <node-id>", "The replicas of a primary."),
            ("REPLICATE <node-id>", "Make this node a replica of a primary."),
            ("RESET [HARD|SOFT] [ID <node-id>]", "Forget all other nodes and all slots. With ID, only on that node."),
            ("SAVECONFIG", "Write the cluster's state to the disk."),
            ("SET-CONFIG-EPOCH <epoch>", "Set the config epoch of a new node."),
            ("SETSLOT <slot> (IMPORTING|MIGRATING|NODE) <node-id> | STABLE", "Move a slot, step by step."),
            ("SHARDS", "The shards with their slots and nodes."),
            ("SLOT-STATS SLOTSRANGE <first> <last> | ORDERBY <metric> [LIMIT <n>] [ASC|DESC]", "The usage by slot."),
            ("SLOT-STATS MEMORY <first> <last> <db> <cursor>", "The memory by slot, for a page of keys."),
            ("SLOTS", "The ranges of slots with their nodes."),
        ],
    )
}

fn clusterscan(core: &mut Core, a: &Args) -> Result {
    require_cluster(core)?;
    let mut call =
        Call::new(Reader::new(&mut core.store), &mut core.out, &core.config, &mut core.rng, &mut core.clients);
    cluster_scan::clusterscan(&mut call, a, |slot| core.routing.routes().is_of_shard(slot))
}
