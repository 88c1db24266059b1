//! Handshakes, addresses, and which node is at the other end of a link.
//!
//! A stranger becomes known only by its MEET or by gossip from a known node, and this node sends MEET only after `CLUSTER MEET`. A node
//! that answers at another's old address therefore learns nothing, and a forgotten node does not bring itself back.

use crate::api::LinkId;
use crate::bus::lookup;
use crate::bus::rivals;
use crate::context::Context;
use crate::context::pings;
use crate::formats::file::Endpoint;
use crate::formats::wire::{Body, Header, NodeId, Origin, Rumors};
use crate::mutants::{Mutant, breaks};
use crate::view::links::{Direction, Link};
use crate::view::node::{Node, Role, order_ports};
use alloc::format;
use base::host::Host;

/// A stranger's MEET is refused while this many handshakes are under way.
const HANDSHAKES_MAX: usize = 256;

/// The part of an endpoint that headers and gossip carry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Address {
    host: Host,
    tcp_port: u16,
    tls_port: u16,
    bus_port: u16,
}

impl Address {
    /// `ports` are the client ports in the order of a packet.
    pub fn new(cx: &Context, host: Host, ports: (u16, u16), bus_port: u16) -> Self {
        let (tcp_port, tls_port) = order_ports(cx.settings.tls_cluster, ports);
        Self { host, tcp_port, tls_port, bus_port }
    }

    fn of_sender(cx: &Context, link: &Link, header: &Header) -> Self {
        Self::new(cx, header.host.unwrap_or(Host::Ip(link.peer_ip)), (header.port, header.other_port), header.bus_port)
    }

    pub fn put_in(self, endpoint: Endpoint) -> Endpoint {
        let Self { host, tcp_port, tls_port, bus_port } = self;
        Endpoint { host: Some(host), tcp_port, tls_port, bus_port, ..endpoint }
    }
}

/// Starts a handshake, or finds the one that is under way with this address.
pub fn start_handshake(cx: &mut Context, address: Address) -> NodeId {
    let bus = Some((address.host, address.bus_port));
    if let Some(node) = cx.view.all().find(|node| node.role == Role::Handshake && node.bus_address() == bus) {
        return node.id;
    }
    let id = cx.random.id();
    cx.view.insert(Node::new(id, id, address.put_in(Endpoint::default()), Role::Handshake, cx.now()));
    id
}

pub fn move_node(cx: &mut Context, id: NodeId, address: Address) {
    let node = cx.view.node(id);
    let endpoint = address.put_in(node.endpoint.clone());
    if endpoint == node.endpoint {
        return;
    }
    if node.bus_address() != Some((address.host, address.bus_port)) {
        if let Some(link) = node.contact.outbound {
            cx.close(link);
        }
        let contact = cx.view.contact(id);
        contact.connect_at = 0;
        contact.lookup.restart();
    }
    cx.view.set_endpoint(id, endpoint);
    let (port, _) = order_ports(cx.settings.tls_cluster, (address.tcp_port, address.tls_port));
    cx.notice(format!("Address updated for node {}, now {}:{port}", cx.name(id), address.host));
}

/// Returns `false` for a packet from another group, or one that refuses this process; the packet has then been dealt with.
pub fn check_origin(cx: &mut Context, id: LinkId, link: &Link, header: &Header, body: &Body<'_>) -> bool {
    let Some(origin) = header.origin else { return true };
    if is_other_group(cx, origin) {
        refuse_other_group(cx, id, link, header.sender, body);
        return false;
    }
    if origin.refuses_copy {
        rivals::take_refusal(cx, id, link, header.sender);
    }
    !origin.refuses_copy
}

fn is_other_group(cx: &Context, origin: Origin) -> bool {
    if breaks(Mutant::IgnoresGroupName) {
        return false;
    }
    matches!((cx.settings.group_name.digest(), origin.group), (Some(own), Some(other)) if own != other)
}

/// A known node keeps its address, so that it is found again when a mistyped name has been corrected.
fn refuse_other_group(cx: &mut Context, id: LinkId, link: &Link, sender: NodeId, body: &Body<'_>) {
    let name = cx.settings.group_name;
    cx.refuse(link, format_args!("node {sender} has another group-name than '{name}'"));
    if link.is_inbound() && matches!(body, Body::Ping(_) | Body::Meet(_)) {
        // The sender then logs the cause too, and closes the link.
        return cx.send_with(&[id], Some(&cx.header()), &Body::Pong(Rumors::default()));
    }
    cx.close(id);
    if let Some(node) = link.node.filter(|&node| cx.view.node(node).role == Role::Handshake) {
        cx.remove_node(node);
    }
}

/// Binds the link to the sender of a packet. Returns `false` if the sender is no known node; the packet has then been dealt with.
pub fn identify(cx: &mut Context, id: LinkId, link: &Link, header: &Header, body: &Body<'_>) -> bool {
    let sender = header.sender;
    let is_known = match link.node {
        Some(node) if node == sender => true,
        Some(node) if cx.view.node(node).role == Role::Handshake => finish_handshake(cx, id, link, node, header),
        Some(node) => {
            handle_wrong_sender(cx, id, link, node, sender);
            false
        }
        None if sender != cx.view.me() && cx.view.member(sender).is_some() => {
            let Address { host, bus_port, .. } = Address::of_sender(cx, link, header);
            rivals::admit(cx, id, link, header, (host, bus_port)) && bind_inbound(cx, id, sender)
        }
        None => {
            answer_stranger(cx, id, link, header, body);
            false
        }
    };
    if is_known && let Some(link) = cx.links.get_mut(id) {
        link.run = header.run();
        link.pongs += u64::from(matches!(body, Body::Pong(_)));
    }
    let shows_address = || match link.direction {
        Direction::Inbound(_) => matches!(body, Body::Ping(_) | Body::Meet(_)),
        Direction::Connecting | Direction::Outbound => {
            is_found_by_name(cx, link, sender) && !lookup::is_known_by_name(cx.view.node(sender))
        }
    };
    if is_known && shows_address() {
        move_node(cx, sender, Address::of_sender(cx, link, header));
    }
    is_known
}

/// Whether an outbound link leads to an address of the node's host name, and not to its known one.
fn is_found_by_name(cx: &Context, link: &Link, id: NodeId) -> bool {
    cx.view.node(id).endpoint.ip() != Some(link.peer_ip)
}

/// A node has one inbound link: the newer one stays.
fn bind_inbound(cx: &mut Context, id: LinkId, sender: NodeId) -> bool {
    if let Some(other) = cx.view.node(sender).contact.inbound {
        cx.close(other.min(id));
    }
    let Some(link) = cx.links.get_mut(id) else { return false };
    link.node = Some(sender);
    let contact = cx.view.contact(sender);
    // The node is up and knows this one.
    contact.inbound = Some(id);
    contact.needs_meet = false;
    contact.connect_at = 0;
    contact.lookup.hurry();
    true
}

fn finish_handshake(cx: &mut Context, id: LinkId, link: &Link, placeholder: NodeId, header: &Header) -> bool {
    let sender = header.sender;
    if sender == cx.view.me() || cx.view.get(sender).is_some() {
        let needs_meet = cx.view.node(placeholder).contact.needs_meet;
        cx.remove_node(placeholder);
        if sender != cx.view.me() && cx.view.member(sender).is_some() {
            if needs_meet {
                rivals::appoint(cx, header);
            }
            move_node(cx, sender, Address::of_sender(cx, link, header));
            let contact = cx.view.contact(sender);
            contact.needs_meet |= needs_meet && contact.inbound.is_none();
        }
        return false;
    }
    let mut node = cx.view.node(placeholder).clone();
    cx.view.remove(placeholder);
    let ports = (header.port, header.other_port);
    // The address that has worked stays, but only the header has both client ports.
    let host = node.endpoint.host.expect("a handshake begins with an address");
    node.endpoint = Address::new(cx, host, ports, node.endpoint.bus_port).put_in(node.endpoint);
    node.id = sender;
    node.role = if header.primary.is_some() { Role::Replica(None) } else { Role::Primary };
    node.contact.lookup.abandon_question();
    cx.view.insert(node);
    cx.blacklist.lift(sender);
    if let Some(link) = cx.links.get_mut(id) {
        link.node = Some(sender);
    }
    cx.notice(format!("Successfully completed handshake with {}", cx.name(sender)));
    true
}

/// A packet on the link of `expected` has another sender.
fn handle_wrong_sender(cx: &mut Context, id: LinkId, link: &Link, expected: NodeId, sender: NodeId) {
    cx.close(id);
    if link.is_inbound() {
        return cx.refuse(link, format_args!("the link of node {expected} has brought a packet of node {sender}"));
    }
    if is_found_by_name(cx, link, expected) {
        return;
    }
    let name = cx.name(expected);
    cx.notice(format!("PONG contains mismatching sender ID: node {sender} answers at the address of node {name}."));
    let mut endpoint = Endpoint { host: None, ..cx.view.node(expected).endpoint.clone() };
    // The ports are still of use with a name.
    if endpoint.hostname.is_empty() {
        endpoint.tcp_port = 0;
        endpoint.tls_port = 0;
        endpoint.bus_port = 0;
    }
    cx.view.set_endpoint(expected, endpoint);
    cx.view.contact(expected).needs_meet = false;
}

fn answer_stranger(cx: &mut Context, id: LinkId, link: &Link, header: &Header, body: &Body<'_>) {
    let sender = header.sender;
    if sender == cx.view.me() {
        let is_from_myself =
            link.direction == Direction::Inbound(link.peer_ip) && header.bus_port == cx.view.myself().endpoint.bus_port;
        if !is_from_myself {
            cx.refuse(link, "another node has this node's id");
        }
    } else if let Body::Meet(rumors) = body {
        // A forgotten node that has been reset knows nobody, so it has no gossip: an operator is adding it again.
        if cx.blacklist.is_banned(sender, cx.now()) && !rumors.gossip.is_empty() {
            cx.refuse(link, format_args!("node {sender} was forgotten; reset it, or send CLUSTER MEET to this node"));
            return cx.close(id);
        }
        if cx.view.all().filter(|node| node.role == Role::Handshake).count() >= HANDSHAKES_MAX {
            cx.refuse(link, format_args!("a MEET came while {HANDSHAKES_MAX} handshakes were under way"));
            return cx.close(id);
        }
        start_handshake(cx, Address::of_sender(cx, link, header));
    }
    if let Some(link) = cx.links.get_mut(id) {
        link.stranger = Some(sender);
    }
    // The PONG tells a node that has come to the wrong address, even if that node is this one.
    if matches!(body, Body::Ping(_) | Body::Meet(_)) {
        pings::pong(cx, id);
    }
}
