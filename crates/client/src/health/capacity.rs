//! Whether a machine has enough disk and memory left. With shards, its servers count together.

use super::Severity::Warning;
use super::{Cure, Findings, Release};
use crate::group::neighbours;
use crate::server::{Misfit, Room, SAFE_MEMORY_PERCENT, Server};
use crate::tool::size;
use crate::topology::{Seen, Topology};

/// A disk must have room for this many copies of the data: the file doubles before its rewrite, and a rewrite and a save each write one.
/// The alert `RekindleDiskNearlyFull` has the same limits.
const COPIES_MIN: u64 = 3;
/// A disk must also have a tenth of its size free, or else this much.
const FREE_BYTES_MIN: u64 = 10 << 30;
/// The share of the machine's or the container's memory from which the server is reported. A rewrite under writes needs the rest. The
/// alert `RekindleMemoryNearCeiling` has the same limit.
const CEILING_PERCENT: u64 = 75;

pub(super) fn examine(topology: &Topology, seen: Seen, found: &mut Findings) {
    let servers = neighbours(topology, seen);
    if !found.has(&["disk-low"], seen.at) {
        disk(seen, &servers, found);
    }
    if !found.has(&["memory-low"], seen.at) {
        memory(topology, seen, &servers, found);
    }
    if !found.has(&["memory-overbooked"], seen.at) {
        shared_machine(seen, &servers, found);
    }
    small_machine(topology, seen, found);
    implied_limit(seen, found);
}

/// The command that gives all servers of a group this `maxmemory`.
fn set_limit(value: &str) -> Cure {
    Cure::OnPrimary(format!("config set maxmemory {value}"))
}

fn implied_limit(seen: Seen, found: &mut Findings) {
    let memory = &seen.server.memory;
    let limit = size(memory.limit.unwrap_or(0));
    let reason = match memory.misfit {
        None => return,
        Some(Misfit::Raised) => format!(
            "No maxmemory is set, and the data exceeds {SAFE_MEMORY_PERCENT} % of the memory. The server refuses writes at {limit} for now."
        ),
        Some(Misfit::Evicts) => {
            format!(
                "No maxmemory is set, so the server refuses writes at {limit}, and does not apply its maxmemory-policy."
            )
        }
    };
    let cure =
        Cure::from("Choose a limit with ").then(set_limit("SIZE")).then(". SIZE may be a percentage, or 0 for none.");
    found.add(Warning, "memory-limit-needed", &[seen.at], &reason, cure).summarize("The group needs a memory limit");
}

/// A replica takes all that its primary accepts, whatever its own limit.
fn small_machine(topology: &Topology, seen: Seen, found: &mut Findings) {
    let Some(primary) = seen.node.link.and_then(|link| topology.server(link.primary)) else { return };
    let own = &seen.server.memory;
    if !own.is_too_small_for(&primary.server.memory) {
        return;
    }

    let reason = format!(
        "The {} has {} of memory, which is too little for the primary's maxmemory of {}.",
        own.ceiling_name(),
        size(own.ceiling_bytes),
        size(primary.server.memory.limit.unwrap_or(0))
    );
    let megabytes = (own.ceiling_bytes / 100 * SAFE_MEMORY_PERCENT) >> 20;
    let cure = Cure::from("Add memory, or lower the limit with ").then(set_limit(&format!("{megabytes}mb"))).then(".");
    found.add(Warning, "memory-too-small", &[seen.at], &reason, cure).summarize("A machine has too little memory");
}

/// A machine that has gained a server may have promised its memory twice.
fn shared_machine(seen: Seen, servers: &[Seen], found: &mut Findings) {
    let machine_bytes = seen.server.memory.machine_bytes;
    let limits = servers.iter().map(|other| other.server.memory.limit.unwrap_or(0));
    let together = limits.fold(0, u64::saturating_add);
    let are_relative = servers.iter().all(|other| other.server.memory.is_limit_relative);
    if servers.len() < 2 || !are_relative || together <= machine_bytes / 100 * SAFE_MEMORY_PERCENT {
        return;
    }

    let reason = format!(
        "The maxmemory of the machine's {} servers adds up to {} of its {}. The kernel may kill one before it is full.",
        servers.len(),
        size(together),
        size(machine_bytes)
    );
    let percent = (SAFE_MEMORY_PERCENT / servers.len() as u64).max(1);
    let cure = Cure::from("If each shard's data fits, run ").then(set_limit(&format!("{percent}%"))).then(".");
    let nodes: Vec<usize> = servers.iter().map(|other| other.at).collect();
    found.add(Warning, "memory-overbooked", &nodes, &reason, cure).summarize("A machine's memory is overbooked");
}

fn room_of(server: &Server) -> Option<Room> {
    if server.disk.has_append_only_file { server.disk.room } else { None }
}

/// The servers of a group have the same data, so their disks fill at the same time, and no failover helps then.
fn disk(seen: Seen, servers: &[Seen], found: &mut Findings) {
    let Some(Room { free_bytes, size_bytes }) = room_of(seen.server) else { return };

    // Only the size tells one file system from another, and some file systems vary it a little.
    let is_on_disk = |other: &&Seen| {
        room_of(other.server).is_some_and(|room| room.size_bytes.abs_diff(size_bytes) <= size_bytes / 100)
    };
    let nodes: Vec<usize> = servers.iter().filter(is_on_disk).map(|other| other.at).collect();
    let bases = servers.iter().filter(is_on_disk).map(|other| other.server.disk.base_bytes);
    let needed = bases.fold(0, u64::saturating_add).saturating_mul(COPIES_MIN).max(FREE_BYTES_MIN.min(size_bytes / 10));
    if free_bytes >= needed {
        return;
    }

    let reason = format!(
        "The disk has only {} of {} left, and should have {}. A full disk can stop all writes.",
        size(free_bytes),
        size(size_bytes),
        size(needed)
    );
    let cure = "Enlarge the disk, or delete files or keys.";
    found.add(Warning, "disk-low", &nodes, &reason, cure).summarize("A disk is nearly full");
}

fn memory(topology: &Topology, seen: Seen, servers: &[Seen], found: &mut Findings) {
    let taken = |seen: &Seen| seen.server.memory.used_bytes.max(seen.server.memory.resident_bytes);
    let is_near = |bytes: u64, limit: u64| limit > 0 && bytes >= limit / 100 * CEILING_PERCENT;
    let together = servers.iter().map(taken).fold(0, u64::saturating_add);
    let own = &seen.server.memory;

    let (nodes, reason) = if servers.len() > 1 && is_near(together, own.machine_bytes) {
        let reason = format!(
            "The machine's {} servers use {} of its {}. The kernel kills one at that limit.",
            servers.len(),
            size(together),
            size(own.machine_bytes)
        );
        (servers.iter().map(|other| other.at).collect(), reason)
    } else if is_near(taken(&seen), own.ceiling_bytes) {
        let reason = format!(
            "The server uses {} of the {} that its machine or container has. The kernel kills it at that limit.",
            size(taken(&seen)),
            size(own.ceiling_bytes)
        );
        (vec![seen.at], reason)
    } else {
        return;
    };

    let mut cure =
        "Add memory, or delete keys. With maxmemory, the server refuses writes or evicts keys instead.".to_owned();
    if let Some(commands) = way_to_grow(topology, seen.server) {
        cure += &format!(" To spread the keys over more machines, run {commands}");
    }
    found.add(Warning, "memory-low", &nodes, &reason, &cure).summarize("Memory is nearly used up");
}

/// Only a group from `rekindle init` can get shards, and neither in the chart nor with a standby site.
fn way_to_grow(topology: &Topology, server: &Server) -> Option<&'static str> {
    if server.machine.is_none() || server.site.is_some() || Release::of(topology).is_some() {
        None
    } else if server.shard.is_some() {
        Some("rekindle group add-shard HOST HOST HOST")
    } else {
        Some("rekindle group convert, then rekindle group add-shard HOST HOST HOST")
    }
}
