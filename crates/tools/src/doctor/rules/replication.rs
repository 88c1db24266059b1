//! Rules about a primary and its replicas.

use super::Severity::Warning;
use super::{Findings, on_fullest_host};
use crate::doctor::facts::{Facts, Server};
use client::Admission;
use client::health::{Cure, LAG_S, how_to_set};
use client::tool::size;
use client::topology::{Link, LinkState, Role};

/// The outage that a backlog should bridge. It is the default of `repl-timeout`, after which a silent link is dropped.
const OUTAGE_S: u64 = 60;
/// Fewer unacknowledged bytes than this may be one burst of writes.
const LAG_BYTES_MIN: u64 = 64 << 20;

pub(super) fn examine(facts: &Facts, found: &mut Findings) {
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
        if nodes.len() > 1 && on_fullest_host(facts, &nodes).len() == nodes.len() {
            let reason = "A primary and all of its replicas are on one host, and fail together.";
            found.add(Warning, "servers-on-one-host", &nodes, reason, "Run a replica on another machine.");
        }
    }
}

fn replica(facts: &Facts, server: Server, rate: u64, found: &mut Findings) {
    let at = &[server.at];
    if server.own.replication.is_writable {
        let reason = "The replica accepts writes. They reach no other server, and the next full sync discards them.";
        found.add(Warning, "replica-writable", at, reason, how_to_set(server.own, "replica-read-only", "yes"));
    }
    // Redis reports no age of a replica's data, so the write rate tells how long the missing bytes take.
    let Some(Link { state: LinkState::Up, lag_bytes: Some(bytes), primary, .. }) = server.node.link else { return };
    if bytes > rate.saturating_mul(LAG_S).max(LAG_BYTES_MIN) && !found.has(&["replica-lagging"], server.at) {
        let (bytes, primary) = (size(bytes), facts.address(primary));
        let reason = format!("The replica is {bytes} behind {primary}. A failover to it would lose those writes.");
        found.add(Warning, "replica-lagging", at, &reason, "Check its CPU, its disk, its SLOWLOG and the network.");
    }
}

/// The link of a replica that lags or syncs is in full use, so its rate is the most that the link and the replica can take.
fn slow_links(server: Server, found: &mut Findings) {
    let written = server.own.replication.written_bytes_per_s;
    for replica in &server.own.replication.replicas {
        let is_behind = !replica.is_online || replica.lag_ms >= Some(LAG_S * 1000);
        let carried = replica.link_bytes_per_s;
        if is_behind && (1..written).contains(&carried) {
            let reason = format!(
                "The server writes {}/s, and its replica {} takes only {}/s. At these rates the replica never catches up.",
                size(written),
                replica.address,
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
    let is_member = server.own.quorum.is_some();
    let is_wanted =
        server.setting("repl-backlog-disk").is_some_and(|word| word == "yes" || word == "auto" && is_member);
    let is_on_disk = is_wanted && server.own.disk.has_append_only_file;
    let on_disk = server.setting("repl-backlog-disk-size").filter(|_| is_on_disk).and_then(|bytes| bytes.parse().ok());
    let (bytes, needed) =
        (server.own.replication.backlog_bytes.max(on_disk.unwrap_or(0)), rate.saturating_mul(OUTAGE_S));
    if bytes > 0 && bytes < needed {
        let reason = format!(
            "At {}/s the backlog of {} holds {:.1} s of writes. A replica that is away for longer needs a full sync.",
            size(rate),
            size(bytes),
            bytes as f64 / rate as f64
        );
        let megabytes = needed.div_ceil(1 << 20).next_power_of_two();
        let steps = how_to_set(server.own, "repl-backlog-size", &format!("{megabytes}mb"));
        let cure = Cure::from(format!("To bridge {OUTAGE_S} s: ")).then(steps);
        found.add(Warning, "backlog-too-small", &[server.at], &reason, cure);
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
