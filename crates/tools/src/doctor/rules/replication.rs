//! Rules about a primary and its replicas.

use super::Severity::{Critical, Warning};
use super::{Findings, on_fullest_host};
use crate::doctor::facts::{Facts, Server};
use client::Admission;
use client::tool::size;
use client::topology::{Link, LinkState, Role};

/// The outage that a backlog should bridge. It is the default of `repl-timeout`, after which a silent link is dropped.
const OUTAGE_S: u64 = 60;
/// From this age of its data a replica is lagging.
const LAG_S: u64 = 10;
/// Fewer unacknowledged bytes than this may be one burst of writes.
const LAG_BYTES_MIN: u64 = 64 << 20;

pub(super) fn examine(facts: &Facts, found: &mut Findings) {
    let primaries: Vec<usize> =
        facts.servers().iter().filter(|server| server.node.role == Role::Primary).map(|server| server.at).collect();
    if primaries.len() > 1 && !facts.topology.is_cluster() {
        let reason = "Several servers of the group are primaries. All writes but those to one of them will be lost.";
        let cure = "Unless a failover is running, choose the one with the right data, and send the others REPLICAOF.";
        found.add(Critical, "several-primaries", &primaries, reason, cure);
    }
    for tree in facts.trees() {
        let rate = tree.iter().map(|server| server.written_bytes_per_s()).max().unwrap_or(0);
        for server in &tree {
            if server.node.role == Role::Replica {
                replica(facts, *server, rate, found);
            }
            slow_links(*server, found);
            if tree.len() > 1 || server.node.link.is_some() {
                backlog(*server, rate, found);
                password(*server, &tree, found);
            }
        }
    }
    for tree in facts.topology.trees() {
        let nodes: Vec<usize> = tree.iter().map(|(at, _)| *at).collect();
        if facts.topology.nodes[nodes[0]].link.is_some() {
            let reason = "These replicas follow each other in a circle, so none of them takes writes.";
            found.add(Critical, "no-primary", &nodes, reason, "Send REPLICAOF NO ONE to the one with the right data.");
        }
        if nodes.len() > 1 && on_fullest_host(facts, &nodes).len() == nodes.len() {
            let reason = "A primary and all of its replicas are on one host, and fail together.";
            found.add(Warning, "servers-on-one-host", &nodes, reason, "Run a replica on another machine.");
        }
    }
}

fn replica(facts: &Facts, server: Server, rate: u64, found: &mut Findings) {
    let at = &[server.at];
    if server.field("slave_read_only") == "0" {
        let reason = "The replica accepts writes. They reach no other server, and the next full sync discards them.";
        found.add(Warning, "replica-writable", at, reason, "CONFIG SET replica-read-only yes, then CONFIG REWRITE.");
    }
    let primary = server.node.link.map_or("a primary".to_owned(), |link| facts.address(link.primary));
    match server.node.link {
        Some(link @ Link { state: LinkState::Up, .. }) => {
            let age_s = link.lag_ms.map(|ms| ms / 1000).max(link.silent_s).unwrap_or(0);
            let bytes = link.lag_bytes.unwrap_or(0);
            if age_s >= LAG_S || bytes > rate.saturating_mul(LAG_S).max(LAG_BYTES_MIN) {
                let time = if age_s > 0 { format!(" and {age_s} s") } else { String::new() };
                let reason = format!(
                    "The replica is {}{time} behind {primary}. A failover to it would lose those writes.",
                    size(bytes)
                );
                found.add(
                    Warning,
                    "replica-lagging",
                    at,
                    &reason,
                    "Check its CPU, its disk, its SLOWLOG and the network.",
                );
            }
        }
        Some(Link { state: LinkState::Syncing, .. }) => {
            let reason = format!("The replica is in a full sync from {primary}, and cannot take over until that ends.");
            found.add(
                Warning,
                "link-down",
                at,
                &reason,
                "Wait. If full syncs repeat, read the cause in the logs of both servers.",
            );
        }
        Some(Link { state: LinkState::Down, .. }) | None => {
            let reason = format!("The replica has no link to {primary}, so its data grows stale.");
            let cure =
                "Read the cause in the replica's log. Check masterauth, masteruser, tls-replication and the network.";
            found.add(Critical, "link-down", at, &reason, cure);
        }
    }
}

/// The link of a replica that lags or syncs is in full use, so its rate is the most that the link and the replica can take.
fn slow_links(server: Server, found: &mut Findings) {
    let (info, written) = (&server.report.info, server.report.count("repl_write_bytes_per_sec"));
    for (_, replica) in info.numbered("slave") {
        let number = |name| info.part(replica, name).parse::<u64>().unwrap_or(0);
        let is_behind = info.part(replica, "state") != "online" || number("lag_ms") >= LAG_S * 1000;
        let carried = number("link_bytes_per_sec");
        if is_behind && (1..written).contains(&carried) {
            let reason = format!(
                "The server writes {}/s, and its replica {}:{} takes only {}/s. At these rates the replica never catches up.",
                size(written),
                info.part(replica, "ip").escape_debug(),
                number("port"),
                size(carried)
            );
            found.add(
                Warning,
                "link-too-slow",
                &[server.at],
                &reason,
                "Write less, or speed the link or the replica up.",
            );
        }
    }
}

/// A replica's backlog counts as well, because it serves the other replicas after a failover.
fn backlog(server: Server, rate: u64, found: &mut Findings) {
    let is_member = !matches!(server.field("quorum_state"), "" | "off");
    let is_wanted =
        server.setting("repl-backlog-disk").is_some_and(|word| word == "yes" || word == "auto" && is_member);
    let is_on_disk = is_wanted && server.field("aof_enabled") == "1";
    let on_disk = server.setting("repl-backlog-disk-size").filter(|_| is_on_disk).and_then(|bytes| bytes.parse().ok());
    let (bytes, needed) =
        (server.report.count("repl_backlog_size").max(on_disk.unwrap_or(0)), rate.saturating_mul(OUTAGE_S));
    if bytes > 0 && bytes < needed {
        let reason = format!(
            "At {}/s the backlog of {} holds {:.1} s of writes. A replica that is away for longer needs a full sync.",
            size(rate),
            size(bytes),
            bytes as f64 / rate as f64
        );
        let megabytes = needed.div_ceil(1 << 20).next_power_of_two();
        let cure = format!("To bridge {OUTAGE_S} s: CONFIG SET repl-backlog-size {megabytes}mb, then CONFIG REWRITE.");
        found.add(Warning, "backlog-too-small", &[server.at], &reason, &cure);
    }
}

fn password(server: Server, tree: &[Server], found: &mut Findings) {
    let demands_one = |other: &Server| {
        let takes_certificates = other.setting("tls-auth-clients-user").is_some_and(|field| field != "off");
        other.at != server.at && other.report.admission == Admission::ByPassword && !takes_certificates
    };
    if server
        .details
        .is_some_and(|details| details.replication_login.as_ref().is_some_and(|login| !login.has_password()))
        && tree.iter().any(demands_one)
    {
        let reason = "The server has no masterauth, so it cannot follow the servers that demand a password, now or after a failover.";
        found.add(
            Warning,
            "masterauth-missing",
            &[server.at],
            reason,
            "Set masterauth on every server, the primary included.",
        );
    }
}
