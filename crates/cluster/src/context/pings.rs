//! Sending PING, PONG and MEET, with what they tell about this node and about others.

use crate::api::LinkId;
use crate::context::Context;
use crate::formats::file::Endpoint;
use crate::formats::wire::{Body, Extension, Flags, Gossip, NodeId, Origin, Rumors};
use crate::view::node::{Node, order_ports};
use crate::view::roster::Topics;
use alloc::vec::Vec;

/// Sends a PING on the outbound link to a node, if that is open.
pub fn ping(cx: &mut Context, id: NodeId) {
    let Some(link) = cx.link_to(cx.view.node(id)) else { return };
    let now = cx.now();
    let contact = cx.view.contact(id);
    contact.ping_sent.get_or_insert(now);
    let body = if contact.needs_meet { Body::Meet } else { Body::Ping };
    let rumors = rumors(cx, Some(id));
    cx.send(&[link], &body(rumors));
}

/// Pings the peers that `is_wanted` chooses.
pub fn ping_all(cx: &mut Context, is_wanted: impl Fn(&Node) -> bool) {
    let ids: Vec<_> = cx.view.peers().filter(|node| is_wanted(node)).map(Node::id).collect();
    for id in ids {
        ping(cx, id);
    }
}

pub fn pong(cx: &mut Context, link: LinkId) {
    pong_from(cx, cx.origin(), link);
}

/// Answers a PING whose news this node has not saved.
pub fn pong_unsaved(cx: &mut Context, link: LinkId) {
    pong_from(cx, Origin { may_forget: true, ..cx.origin() }, link);
}

fn pong_from(cx: &mut Context, origin: Origin, link: LinkId) {
    let Some(receiver) = cx.links.get(link).map(|link| link.node) else { return };
    let rumors = rumors(cx, receiver);
    cx.send_from(origin, &[link], &Body::Pong(rumors));
}

/// Sends an unasked PONG, which carries this node's state and suspicions, to the peers that `is_wanted` chooses.
pub fn announce(cx: &mut Context, is_wanted: impl Fn(&Node) -> bool) {
    for link in cx.links_to(is_wanted) {
        pong(cx, link);
    }
}

fn rumors(cx: &mut Context, receiver: Option<NodeId>) -> Rumors {
    let Context { view, random, clock, settings, .. } = cx;
    let Topics { ordinary: mut chosen, urgent } = view.topics_for(receiver);
    let wanted = (view.all().len() / 10).max(3).min(chosen.len());
    for at in 0..wanted {
        let other = at + random.below((chosen.len() - at) as u64) as usize;
        chosen.swap(at, other);
    }
    chosen.truncate(wanted);
    chosen.extend(urgent);
    let seconds = |moment: Option<u64>| moment.map_or(0, |moment| (clock.wall_at(moment) / 1000) as u32);
    let entry = |node: &Node| {
        let Endpoint { host, tcp_port, tls_port, bus_port, .. } = node.endpoint;
        let (port, other_port) = order_ports(settings.tls_cluster, (tcp_port, tls_port));
        let ping_sent_s = seconds(node.contact.ping_sent);
        let pong_received_s = seconds(node.contact.pong_received);
        Gossip { id: node.id, ping_sent_s, pong_received_s, host, port, other_port, bus_port, flags: node.flags(false) }
    };
    let gossip = chosen.into_iter().map(|place| entry(view.roster().at(place))).collect();
    Rumors { gossip, extensions: extensions(cx, receiver) }
}

/// A node logs a warning for each extension that it does not know, and Redis 8 gives type 4 another meaning than Valkey. So a node gets
/// only the extensions of the version that its flags show: Redis 7.0, Redis 7.2, Valkey 8 or Valkey 9.
fn extensions(cx: &Context, receiver: Option<NodeId>) -> Vec<Extension> {
    let Node { endpoint, shard, .. } = cx.view.myself();
    let abilities = receiver.map(|id| cx.view.node(id).contact.abilities).unwrap_or_default();
    let text = |text: &str| (!text.is_empty()).then(|| text.into());
    let port = |port: u16| (port != 0).then_some(port);
    let mut all = Vec::from_iter(text(&endpoint.hostname).map(Extension::Hostname));
    if !abilities.has(Flags::EXTENSIONS) {
        return all;
    }
    all.extend(text(&endpoint.human_name).map(Extension::HumanName));
    all.extend(cx.blacklist.bans(cx.now()).map(|(id, ttl_s)| Extension::Forgotten { id, ttl_s }));
    all.push(Extension::Shard(*shard));
    if abilities.has(Flags::LIGHT_PUBLISH) {
        all.extend(endpoint.client_ipv4.map(Extension::ClientIpv4));
        all.extend(endpoint.client_ipv6.map(Extension::ClientIpv6));
    }
    if abilities.has(Flags::LIGHT_MODULE) {
        all.extend(port(endpoint.client_port).map(Extension::ClientPort));
        all.extend(port(endpoint.client_tls_port).map(Extension::ClientTlsPort));
        all.extend(text(&endpoint.zone).map(Extension::Zone));
    }
    all
}
