//! Finding a node by a host name that it has announced.
//!
//! A node that moves alone tells the others its new address. When all nodes move at once, nobody can tell anybody, and only their names
//! are left. A name is made for clients and may lead to a proxy, so its addresses are only tried, in turn with the known one. A node moves
//! when it answers at one of them with its own id.
//!
//! A node with a name in `cluster-announce-ip` has no other address. That name is resolved again for as long as the node does not answer,
//! and its last addresses stay in use while the resolver fails.

use crate::api::Action;
use crate::context::Context;
use crate::formats::wire::NodeId;
use crate::view::node::Node;
use alloc::vec::Vec;
use base::host::Host;
use core::net::IpAddr;

/// How many addresses of a name are tried.
const ADDRESSES_MAX: usize = 4;

/// Whether the node announces a name in the place of its IP address.
pub fn is_known_by_name(node: &Node) -> bool {
    matches!(node.endpoint.host, Some(Host::Name(_)))
}

/// The name to look up, which is empty if there is none.
fn name_of(node: &Node) -> &str {
    if let Some(Host::Name(name)) = &node.endpoint.host { name.as_str() } else { &node.endpoint.hostname }
}

/// The node has answered. If it has only a name, the address that has worked is the first to try next time.
pub fn end(cx: &mut Context, id: NodeId) {
    let node = cx.view.node(id);
    let good = if is_known_by_name(node) { cx.ip_of(node) } else { None };
    let lookup = &mut cx.view.contact(id).lookup;
    lookup.found.clear();
    lookup.found.extend(good);
}

fn period(cx: &Context) -> u64 {
    (cx.node_timeout() / 4).clamp(250, 5000)
}

/// When the node's name is to be looked up.
pub fn due_at(cx: &Context, node: &Node) -> Option<u64> {
    let (contact, endpoint) = (&node.contact, &node.endpoint);
    let is_wanted = !name_of(node).is_empty() && endpoint.bus_port != 0 && contact.lookup.ask_at != u64::MAX;
    let missed_at = contact.ping_sent.filter(|_| is_wanted && cx.link_to(node).is_none())?;
    let patience = if is_known_by_name(node) { 0 } else { period(cx).min(1000) };
    Some(contact.lookup.ask_at.max(missed_at + patience))
}

pub fn ask(cx: &mut Context, id: NodeId) {
    let node = cx.view.node(id);
    let is_alike = |other: &&Node| name_of(other) == name_of(node) && other.endpoint.bus_port == node.endpoint.bus_port;
    // Such a name belongs to a load balancer, and would lead to any node.
    if !is_known_by_name(node) && cx.view.all().filter(is_alike).count() > 1 {
        cx.view.contact(id).lookup.ask_at = cx.now() + period(cx);
    } else {
        cx.actions.push_back(Action::Resolve { id, name: name_of(node).into() });
        cx.view.contact(id).lookup.ask_at = u64::MAX;
    }
}

pub fn take_answer(cx: &mut Context, id: NodeId, addresses: &[IpAddr]) {
    let Some(node) = cx.view.get(id) else { return };
    let mut found: Vec<_> = addresses.iter().map(IpAddr::to_canonical).collect();
    let is_linked = cx.link_to(node).is_some();
    if is_known_by_name(node) {
        if found.is_empty() {
            found.clone_from(&node.contact.lookup.found);
        }
    } else if is_linked || node.endpoint.ip().is_some_and(|known| found.contains(&known)) {
        found.clear();
    }
    found.sort_unstable();
    found.dedup();
    found.truncate(ADDRESSES_MAX);
    let is_new = !is_linked && !found.is_empty() && found != node.contact.lookup.found;
    if is_new {
        // An attempt at an address that nobody has would last for the node timeout.
        if let Some(link) = node.contact.outbound {
            cx.close(link);
        }
    }
    let ask_at = cx.now() + period(cx);
    let contact = cx.view.contact(id);
    if is_new {
        contact.connect_at = 0;
        contact.lookup.attempts = 0;
    }
    contact.lookup.ask_at = ask_at;
    contact.lookup.found = found;
}
