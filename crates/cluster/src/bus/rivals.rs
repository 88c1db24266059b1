//! Two processes with one node id, as when the copy of a data directory is started while the original runs.
//!
//! The *incumbent* is the process that answers at the node's known address. A *rival* is another process that opens a link under the same
//! id. The rival may be the node after a restart, so this node pings the incumbent, and reads nothing from the rival meanwhile.
//!
//! ```text
//!   a rival connects ─► PING to the incumbent ─┬─ silence ─► the node has moved: the rival is admitted
//!                                              └─ PONG ────► the rival is a copy, also if the incumbent fails later
//! ```
//! Our processes are told apart by their run IDs, even if they announce the same address. Those of Redis and Valkey have only addresses.

use crate::api::{Action, LinkId};
use crate::context::Context;
use crate::context::pings;
use crate::formats::wire::{Body, Header, NodeId, Origin, Rumors, RunId};
use crate::mutants::{Mutant, breaks};
use crate::view::links::Link;
use crate::view::node::Node;
use crate::view::rivals::{Probe, Process, Rival, Rivals};
use alloc::format;
use base::host::Host;

/// The longest wait for a connection to or from the incumbent.
const CONNECT_WAIT_MS: u64 = 1000;
/// A rival without a run ID is forgotten after so many node timeouts without an attempt, since the node itself may get its address.
const FORGET_TIMEOUTS: u64 = 4;

/// Decides on a new inbound link whose sender has the id of a known node, and says that its bus is at `address`. A link that is not
/// admitted is closed, and the sender tries again.
pub fn admit(cx: &mut Context, id: LinkId, link: &Link, header: &Header, address: (Host, u16)) -> bool {
    if breaks(Mutant::AdmitsCopy) {
        return true;
    }
    let sender = header.sender;
    let process = header.run().map_or(Process::BusAddress(address.0, address.1), Process::Run);
    let (now, forget_ms) = (cx.now(), FORGET_TIMEOUTS * cx.node_timeout());
    let mut rival = cx.view.contact(sender).rivals.take(process, now, forget_ms);
    let node = cx.view.node(sender);
    if is_incumbent(cx, node, process) {
        return true;
    }
    rival.is_copy |= has_answered(cx, node, &rival);
    if rival.is_copy {
        refuse_copy(cx, id, link, header);
    } else if !is_contested(cx, node, &rival, address) || is_absent(cx, node) {
        return true;
    } else {
        rival.probe = probe(cx, sender, rival.probe);
        cx.close(id);
    }
    cx.view.contact(sender).rivals.put(rival);
    false
}

fn connect_wait_ms(cx: &Context) -> u64 {
    CONNECT_WAIT_MS.min(cx.node_timeout() / 4)
}

fn run_on(cx: &Context, link: Option<LinkId>) -> Option<RunId> {
    cx.links.get(link?)?.run
}

fn is_incumbent(cx: &Context, node: &Node, process: Process) -> bool {
    match process {
        Process::Run(run) => run_on(cx, node.contact.outbound).or(run_on(cx, node.contact.inbound)) == Some(run),
        Process::BusAddress(host, port) => node.bus_address() == Some((host, port)),
    }
}

/// Whether there is a sign of another process than this one.
fn is_contested(cx: &Context, node: &Node, rival: &Rival, address: (Host, u16)) -> bool {
    if run_on(cx, node.contact.outbound).is_some() {
        return true;
    }
    match rival.process {
        Process::Run(_) => node.bus_address() != Some(address),
        // A machine may connect from another address than the one that it is reached at, but a process opens only one link. So the
        // incumbent gets time to open its own, which it has not yet done if this node has just started.
        Process::BusAddress(..) => {
            node.contact.inbound.is_some()
                || cx.links.has_unbound(node.id)
                || cx.now() < rival.first_seen_at + connect_wait_ms(cx)
        }
    }
}

/// Whether the incumbent has been silent for long enough. The wait is shorter than the node timeout, so that a move causes no failover.
fn is_absent(cx: &Context, node: &Node) -> bool {
    if node.endpoint.host.is_none() {
        return true;
    }
    let Some(asked_at) = node.contact.ping_sent else { return false };
    // A link that tries an address of the node's host name may lead to the rival.
    let open = cx.link_to(node).and_then(|id| cx.links.get(id));
    let takes_connections = open.is_some_and(|link| Some(link.peer_ip) == cx.ip_of(node));
    let wait_ms = if takes_connections { cx.node_timeout() / 2 } else { connect_wait_ms(cx) };
    cx.now() >= asked_at.max(node.contact.heard_at.unwrap_or(0)) + wait_ms
}

/// Pings the incumbent, unless a probe is under way on its present link.
fn probe(cx: &mut Context, id: NodeId, last: Option<Probe>) -> Option<Probe> {
    let link = cx.link_to(cx.view.node(id))?;
    if last.is_some_and(|probe| probe.link == link) {
        return last;
    }
    pings::ping(cx, id);
    // Without run IDs the inbound link counts as a sign of life. One that a loss of power has left half open breaks only when it is used.
    if let Some(inbound) = cx.view.node(id).contact.inbound
        && run_on(cx, Some(inbound)).is_none()
    {
        pings::pong(cx, inbound);
    }
    Some(Probe { link, number: cx.links.get(link)?.pings })
}

/// Whether another process than the rival has answered the probe.
fn has_answered(cx: &Context, node: &Node, rival: &Rival) -> bool {
    let Some(probe) = rival.probe else { return false };
    let Some(outbound) = cx.links.get(probe.link).filter(|link| link.pongs >= probe.number) else { return false };
    if outbound.run.is_some() || matches!(rival.process, Process::Run(_)) {
        return true;
    }
    // Without run IDs the rival itself may have answered, so the incumbent's own link must show life too.
    let inbound = node.contact.inbound.and_then(|id| cx.links.get(id));
    inbound.is_some_and(|link| link.heard_at > rival.first_seen_at)
}

/// Only our nodes get an answer. Another would take it for a sign that it belongs to the cluster, and would serve its slots.
fn refuse_copy(cx: &mut Context, id: LinkId, link: &Link, header: &Header) {
    let sender = header.sender;
    cx.refuse(link, format_args!("a second node has the id {sender}; give each node a nodes.conf of its own"));
    if header.origin.is_some() {
        let origin = Some(Origin { refuses_copy: true, ..cx.origin() });
        cx.send_with(&[id], Some(&Header { origin, ..cx.header() }), &Body::Pong(Rumors::default()));
    } else {
        cx.close(id);
    }
}

/// A node has refused this process as a copy. Only a process that no node has admitted ends for that, so no packet can stop a member.
pub fn take_refusal(cx: &mut Context, id: LinkId, link: &Link, sender: NodeId) {
    cx.close(id);
    if link.is_inbound() || link.node != Some(sender) {
        return;
    }
    let cause = format!("node {sender} knows another running process with this node's id, {}", cx.view.me());
    if cx.view.peers().any(|node| node.contact.heard_at.is_some()) {
        return cx.refuse(link, format_args!("{cause}; stop one of the two"));
    }
    cx.warn(format!(
        "This server stops, because {cause}. One of the two data directories is a copy. To start a new node from a copy, remove its \
         nodes.conf; to run copies of a whole cluster, replace all addresses in each nodes.conf."
    ));
    cx.actions.push_back(Action::Exit);
}

/// An operator's `CLUSTER MEET` has led to this process, which makes it the incumbent.
pub fn appoint(cx: &mut Context, header: &Header) {
    cx.view.contact(header.sender).rivals = Rivals::default();
    if let Some(inbound) = cx.view.node(header.sender).contact.inbound
        && run_on(cx, Some(inbound)) != header.run()
    {
        cx.close(inbound);
    }
}
