//! Finding a silent node by the host name that it has announced.
//!
//! A node that moves alone tells the others its new address. When all nodes move at once, nobody can tell anybody, and only their names
//! are left. A name is made for clients and may lead to a proxy, so its addresses are only tried, in turn with the known one. A node moves
//! when it answers at one of them with its own id.

use crate::api::Action;
use crate::context::Context;
use crate::node::Node;
use crate::wire::NodeId;
use alloc::vec::Vec;
use core::net::IpAddr;

/// How many addresses of a name are tried.
const ADDRESSES_MAX: usize = 4;

/// The search for one node.
#[derive(Clone, Debug, Default)]
pub struct Lookup {
    /// The earliest moment of the next lookup; `u64::MAX` while one is under way.
    ask_at: u64,
    /// The addresses of the name, unless the known address is among them.
    found: Vec<IpAddr>,
    attempts: usize,
}

impl Lookup {
    pub fn has_addresses(&self) -> bool {
        !self.found.is_empty()
    }

    /// The address for the next attempt to connect.
    pub fn next_address(&mut self, known: Option<IpAddr>) -> Option<IpAddr> {
        let turn = self.attempts.checked_rem(self.found.len() + usize::from(known.is_some()))?;
        self.attempts += 1;
        self.found.get(turn).copied().or(known)
    }

    /// The node has answered.
    pub fn end(&mut self) {
        self.found.clear();
    }
}

fn period(cx: &Context) -> u64 {
    (cx.node_timeout() / 4).clamp(250, 5000)
}

/// When the node's name is to be looked up.
pub fn due_at(cx: &Context, node: &Node) -> Option<u64> {
    let (contact, endpoint) = (&node.contact, &node.endpoint);
    let is_wanted = !endpoint.hostname.is_empty() && endpoint.bus_port != 0 && contact.lookup.ask_at != u64::MAX;
    let missed_at = contact.ping_sent.filter(|_| is_wanted && cx.link_to(node).is_none())?;
    Some(contact.lookup.ask_at.max(missed_at + period(cx).min(1000)))
}

pub fn ask(cx: &mut Context, id: NodeId) {
    let endpoint = &cx.view.node(id).endpoint;
    let is_alike =
        |other: &&Node| other.endpoint.hostname == endpoint.hostname && other.endpoint.bus_port == endpoint.bus_port;
    // Such a name belongs to a load balancer, and would lead to any node.
    if cx.view.all().filter(is_alike).count() > 1 {
        cx.view.contact(id).lookup.ask_at = cx.now() + period(cx);
    } else {
        cx.actions.push_back(Action::Resolve { id, name: endpoint.hostname.clone() });
        cx.view.contact(id).lookup.ask_at = u64::MAX;
    }
}

pub fn take_answer(cx: &mut Context, id: NodeId, addresses: &[IpAddr]) {
    let Some(node) = cx.view.member(id) else { return };
    let mut found: Vec<_> = addresses.iter().map(IpAddr::to_canonical).collect();
    if cx.link_to(node).is_some() || node.endpoint.ip.is_some_and(|known| found.contains(&known)) {
        found.clear();
    }
    found.sort_unstable();
    found.dedup();
    found.truncate(ADDRESSES_MAX);
    let is_new = !found.is_empty() && found != node.contact.lookup.found;
    if is_new {
        // An attempt at an address that nobody has would last for the node timeout.
        node.contact.outbound.into_iter().for_each(|link| cx.close(link));
    }
    let ask_at = cx.now() + period(cx);
    let contact = cx.view.contact(id);
    if is_new {
        (contact.connect_at, contact.lookup.attempts) = (0, 0);
    }
    (contact.lookup.ask_at, contact.lookup.found) = (ask_at, found);
}
