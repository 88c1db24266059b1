//! What the receiver of a PING, PONG or MEET learns about its sender and about other nodes.

use crate::bus::failure;
use crate::bus::joining;
use crate::context::Context;
use crate::formats::file::Endpoint;
use crate::formats::wire::{Extension, Flags, Gossip, Header, NodeId};
use crate::view::node::{Node, Role};
use alloc::format;

/// Gossip adds no node to a view of this size.
const NODES_MAX: usize = 8192;
/// How far another node's clock may be ahead for its times to count.
const CLOCK_SKEW_MS: i64 = 500;

/// Takes in what a known sender says about itself.
pub fn read_extensions(cx: &mut Context, header: &Header, extensions: &[Extension]) {
    let sender = header.sender;
    let shard = extensions.iter().find_map(|entry| if let Extension::Shard(id) = entry { Some(*id) } else { None });
    // Redis 7.0 sets the mark only together with its host name. Later versions set it without any extension to say that they know them.
    let knows_extensions =
        shard.is_some() || header.flags.has(Flags::EXTENSIONS) || (header.knows_extensions && extensions.is_empty());
    cx.view.contact(sender).abilities =
        if knows_extensions { header.flags.with(Flags::EXTENSIONS) } else { header.flags };
    cx.view.set_no_failover(sender, header.flags.has(Flags::NO_FAILOVER));

    // An absent extension clears its value, unless the sender has held all of them back.
    let known = &cx.view.node(sender).endpoint;
    let Endpoint { host, tcp_port, tls_port, bus_port, .. } = *known;
    let mut endpoint = if knows_extensions && shard.is_none() {
        known.clone()
    } else {
        Endpoint { host, tcp_port, tls_port, bus_port, ..Endpoint::default() }
    };
    for extension in extensions {
        match extension {
            Extension::Hostname(text) => endpoint.hostname.clone_from(text),
            Extension::HumanName(text) => endpoint.human_name.clone_from(text),
            Extension::Zone(text) => endpoint.zone.clone_from(text),
            Extension::ClientIpv4(ip) => endpoint.client_ipv4 = Some(*ip),
            Extension::ClientIpv6(ip) => endpoint.client_ipv6 = Some(*ip),
            Extension::ClientPort(port) => endpoint.client_port = *port,
            Extension::ClientTlsPort(port) => endpoint.client_tls_port = *port,
            Extension::Forgotten { id, ttl_s } if *id != sender => forget(cx, sender, *id, *ttl_s),
            Extension::Forgotten { .. } | Extension::Shard(_) => {}
        }
    }
    cx.view.set_endpoint(sender, endpoint);
    // A replica is in its primary's shard, whatever it says: replicas of Redis 7.0 each make up an id for that shard.
    if let Some(shard) = shard.filter(|_| header.primary.is_none()) {
        cx.view.set_shard(sender, shard);
    }
}

fn forget(cx: &mut Context, sender: NodeId, id: NodeId, ttl_s: u64) {
    let is_needed = id == cx.view.me() || Some(id) == cx.view.myself().primary();
    if is_needed || cx.blacklist.is_lifted(id, cx.now()) || cx.view.member(id).is_none() {
        return;
    }
    cx.notice(format!("Forgetting node {}, as {} has.", cx.name(id), cx.name(sender)));
    cx.blacklist.ban(id, ttl_s, cx.clock);
    cx.remove_node(id);
}

/// Takes in what a known sender says about other nodes.
pub fn read_gossip(cx: &mut Context, sender: NodeId, entries: &[Gossip]) {
    for entry in entries {
        let ports = (entry.port, entry.other_port);
        let address = entry.host.filter(|_| !entry.flags.has(Flags::NO_ADDRESS.with(Flags::HANDSHAKE)));
        let address = address.map(|host| joining::Address::new(cx, host, ports, entry.bus_port));
        if entry.id == cx.view.me() || entry.id == sender {
            continue;
        }
        let Some(mut node) = cx.view.get(entry.id) else {
            let is_banned = !cx.blacklist.admits(entry, cx.now());
            if let Some(address) = address.filter(|_| !is_banned && cx.view.all().len() < NODES_MAX) {
                let role = if entry.flags.has(Flags::REPLICA) { Role::Replica(None) } else { Role::Primary };
                let node = Node::new(entry.id, cx.random.id(), address.put_in(Endpoint::default()), role, cx.now());
                cx.view.insert(node);
                cx.blacklist.lift(entry.id);
            }
            continue;
        };
        let is_reported = entry.flags.has(Flags::PFAIL.with(Flags::FAIL));
        if is_reported || !node.contact.reports.is_empty() {
            failure::take_report(cx, sender, entry.id, is_reported);
            node = cx.view.node(entry.id);
        }
        if is_reported {
            continue;
        }
        if !node.is_reachable() || node.endpoint.host.is_none() {
            if let Some(address) = address {
                joining::move_node(cx, entry.id, address);
            }
        } else if node.contact.ping_sent.is_none() && failure::count_reports(cx, node) == 0 {
            // Another node's recent PONG saves this node a PING.
            let age = cx.clock.wall.saturating_sub(i64::from(entry.pong_received_s) * 1000);
            let moment = cx.now().checked_sub(age.max(0) as u64).filter(|_| age >= -CLOCK_SKEW_MS);
            if moment > node.contact.pong_received {
                cx.view.contact(entry.id).pong_received = moment;
            }
        }
    }
}
