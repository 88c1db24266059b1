//! Rules about one node alone: persistence, memory and open access.

use super::Findings;
use super::Severity::{Critical, Note, Warning};
use crate::doctor::facts::{Facts, Server};
use client::Admission;
use client::group::neighbours;
use client::health::{Cure, how_to_set};
use client::server::{Eviction, Memory, SAFE_MEMORY_PERCENT};
use client::tool::size;
use client::topology::Role;
use std::net::IpAddr;

pub(super) fn examine(facts: &Facts, found: &mut Findings) {
    for server in facts.servers() {
        persistence(facts, server, found);
        save_points(facts, server, found);
        kept_copies(server, found);
        kept_start_files(server, found);
        machine_memory(facts, server, found);
        memory(server, found);
        backlog(server, found);
        access(facts, server, found);
    }
    for at in facts.topology.with_role(Role::Sentinel) {
        let node = &facts.topology.nodes[at];
        let is_open = node.report.as_ref().is_ok_and(|report| report.admission != Admission::ByPassword);
        if is_open && !node.asked_at.is_loopback() && !facts.has_certificate {
            let reason =
                "The sentinel takes commands from the network without a password, so anybody can redirect the clients.";
            found.add(
                Warning,
                "open-access",
                &[at],
                reason,
                "Set requirepass and sentinel sentinel-pass on every sentinel.",
            );
        }
    }
}

/// Whether the server may drop any key, so that its data cannot be the only copy.
fn is_cache(server: Server) -> bool {
    server.own.memory.limit > Some(0) && server.own.memory.eviction == Eviction::AllKeys
}

fn persistence(facts: &Facts, server: Server, found: &mut Findings) {
    let at = &[server.at];
    // `aof_enabled` would not do: Redis reports 0 during a full sync.
    let (Some(save), Some("no")) = (server.setting("save"), server.setting("appendonly")) else { return };
    let cure = how_to_set(server.own, "appendonly", "yes");
    let feeds_replicas = server.node.role == Role::Primary && !facts.topology.replicas_of(server.at).is_empty();
    if !save.is_empty() {
        found.add(Note, "snapshots-only", at, "A crash loses all writes since the last snapshot.", cure);
    } else if is_cache(server) {
        found.add(Note, "no-persistence", at, "The cache saves nothing, so it is empty after a restart.", cure);
    } else if feeds_replicas && !server.node.is_voter {
        let reason = "The primary saves nothing. It is empty after a restart, and its replicas may then copy that.";
        found.add(Critical, "no-persistence", at, reason, cure);
    } else {
        found.add(Warning, "no-persistence", at, "The server saves nothing, so it is empty after a restart.", cure);
    }
}

/// A group from an earlier release of `init` keeps its save points, because somebody may copy `dump.rdb`.
fn save_points(facts: &Facts, server: Server, found: &mut Findings) {
    let (Some(save), Some("yes")) = (server.setting("save"), server.setting("appendonly")) else { return };
    if save.is_empty() || server.own.machine.is_none() {
        return;
    }

    // One size for all servers gives them one finding.
    let data_bytes = facts.servers().iter().map(|other| other.own.memory.used_bytes).max().unwrap_or_default();
    let reason = format!(
        "At each save point the server writes all its data to dump.rdb, from {} of memory, however little has changed. \
         A start reads only the append-only file.",
        size(data_bytes)
    );
    let cure = Cure::from("Unless something copies dump.rdb, put the line save \"\" into ")
        .then(Cure::LocalFile)
        .then(", and run CONFIG SET save \"\" on that server.");
    found.add(Note, "needless-snapshots", &[server.at], &reason, cure);
}

fn kept_copies(server: Server, found: &mut Findings) {
    let is_new = !found.has(&["replaced-data-kept"], server.at);
    let Some(copies) = server.own.disk.kept_copies.as_ref().filter(|_| is_new) else { return };
    let reason = format!(
        "A full sync has replaced data that the primary may lack. The copies take {}, and the newest is {:.200}.",
        size(copies.bytes),
        copies.newest
    );
    let cure = "Open each copy in the server's dir with rekindle restore, take what you need, and delete it.";
    found.add(Warning, "replaced-data-kept", &[server.at], &reason, cure);
}

fn kept_start_files(server: Server, found: &mut Findings) {
    let Some(files) = &server.own.disk.kept_start_files else { return };
    let reason = format!(
        "A full sync has replaced a data file that the server started from, and has kept it. Such files take {}: {:.1000}.",
        size(files.bytes),
        files.names
    );
    let cure = "A file may be a backup that somebody has tried to restore. If not, delete it from the server's dir.";
    found.add(Note, "start-file-kept", &[server.at], &reason, cure);
}

/// `maxmemory` applies to each server, and a machine with shards has several.
fn machine_memory(facts: &Facts, server: Server, found: &mut Findings) {
    let Some(seen) = facts.topology.server(server.at) else { return };
    let servers = neighbours(&facts.topology, seen);
    let plans = servers.iter().map(|other| other.server.memory.limit.unwrap_or(0).max(other.server.memory.used_bytes));
    let planned = plans.fold(0, u64::saturating_add);
    let machine = server.own.memory.machine_bytes;
    let safe = machine / 100 * SAFE_MEMORY_PERCENT;
    if servers.len() < 2 || machine == 0 || planned <= safe || found.has(&["memory-overbooked"], server.at) {
        return;
    }

    let reason = format!(
        "The data of the machine's {} servers may take {} of its {}. Under many writes, each slow save or full sync \
         can keep another copy of it.",
        servers.len(),
        size(planned),
        size(machine)
    );
    let cure = format!(
        "Keep the maxmemory and the data of each server below {}, or add memory.",
        size(safe / servers.len() as u64)
    );
    found.add(Warning, "memory-headroom", &[server.at], &reason, &cure);
}

fn memory(server: Server, found: &mut Findings) {
    let Memory { used_bytes, limit, ceiling_bytes: machine, .. } = server.own.memory;
    let at = &[server.at];
    if limit == Some(0) {
        let reason = "The server has no maxmemory, so it grows until the kernel kills it.";
        found.add(Note, "no-memory-limit", at, reason, "Set maxmemory, and a maxmemory-policy that suits the data.");
    }

    let (planned, safe) = (limit.unwrap_or(0).max(used_bytes), machine / 100 * SAFE_MEMORY_PERCENT);
    if machine > 0 && planned > safe && !found.has(&["memory-headroom", "memory-too-small"], server.at) {
        let reason = format!(
            "The data may take {} of the machine's {}. Under many writes, each slow save or full sync can keep another copy of it.",
            size(planned),
            size(machine)
        );
        found.add(
            Warning,
            "memory-headroom",
            at,
            &reason,
            format!("Keep maxmemory and the data below {}, or add memory.", size(safe)),
        );
    }
}

fn backlog(server: Server, found: &mut Findings) {
    let (backlog, limit) = (server.own.replication.backlog_bytes, server.own.memory.limit.unwrap_or(0));
    if options::backlog::crowds_out_keys(backlog, limit) {
        let reason = format!(
            "The backlog of {} counts for the maxmemory of {}, and leaves little room for keys.",
            size(backlog),
            size(limit)
        );
        let cure =
            "Lower repl-backlog-size, or raise maxmemory. With repl-backlog-disk, replicas resume from the disk.";
        found.add(Warning, "backlog-too-large", &[server.at], &reason, cure);
    }
}

fn access(facts: &Facts, server: Server, found: &mut Findings) {
    let is_default_open = server.report.admission != Admission::ByPassword;
    let open: Vec<&str> = match server.users() {
        Some(users) => users.iter().filter(|(_, user)| user.is_open).map(|(name, _)| name.as_str()).collect(),
        None if is_default_open => vec!["default"],
        None => Vec::new(),
    };
    let demands_certificate = match server.setting("port") {
        Some(port) => port == "0" && server.setting("tls-auth-clients") == Some("yes"),
        None => facts.has_certificate,
    };
    if open.is_empty() || demands_certificate {
        return;
    }
    let is_local = |host: &str| {
        let host = host.trim_start_matches('-');
        host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    };
    let is_reachable = match server.setting("bind") {
        // Protected mode applies only while the default user has no password.
        Some(_) if is_default_open && server.setting("protected-mode") == Some("yes") => false,
        Some(bind) => !bind.split(' ').all(is_local),
        None => !server.node.asked_at.is_loopback(),
    };
    let cure = "Give each such user a password (requirepass, or ACL SETUSER), or switch it off. Replicas and sentinels then need the password too.";
    let users = format!("{:.200}", open.join(", "));
    if is_reachable {
        let reason =
            format!("Anybody who reaches the port can use the server without a password, as the user {users}.");
        found.add(Critical, "open-access", &[server.at], &reason, cure);
    } else {
        let reason = format!("Any program on the server's machine can use it without a password, as the user {users}.");
        found.add(Note, "open-access", &[server.at], &reason, cure);
    }
}
