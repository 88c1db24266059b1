//! Keeping in touch with each node, and finding out that one has failed.
//!
//! ```text
//!   PING, or the link is lost ──T without a packet──► suspected (PFAIL) ──reports of a majority──► failed (FAIL)
//! ```
//! T is the node timeout. A primary tells the other primaries of a new suspicion at once, so a crashed node has failed one round trip
//! after T.

use crate::api::{Action, LinkId};
use crate::bus::lookup;
use crate::context::Context;
use crate::context::pings;
use crate::formats::wire::{Body, NodeId};
use crate::view::links::Direction;
use crate::view::node::{Health, Node, Role};
use alloc::format;
use alloc::vec::Vec;

const RANDOM_PING_MS: u64 = 1000;
/// Waking later than this means that the process has stalled.
const STALL_MS: u64 = 50;
/// How long a process that has stalled reads its links before it suspects anybody.
const CATCH_UP_MS: u64 = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Duty {
    EndHandshake,
    /// Start the node timeout for a node without an outbound link.
    Miss,
    Connect,
    Resolve,
    /// Close a link that has brought no PONG, in case only the link is broken.
    Reconnect(LinkId),
    Ping,
    Suspect,
}

#[derive(Debug, Default)]
pub struct Detector {
    random_ping_at: u64,
    /// When the present series of stalls began, and when the reading after the last one ends.
    stalls: (u64, u64),
    /// The node timeout, the ping interval and the end of the stalls with which the alarms were set.
    basis: (u64, u64, u64),
    /// The moment of the earliest duty.
    next_at: Option<u64>,
}

impl Detector {
    /// The core was due at `deadline`. Silence during its own stall says nothing about other nodes, but endless stalls must not blind it.
    pub fn wake(&mut self, cx: &Context, deadline: u64) {
        if cx.now() > deadline + STALL_MS {
            let began = if deadline > self.stalls.1 { cx.now() } else { self.stalls.0 };
            self.stalls = (began, (cx.now() + CATCH_UP_MS).min(began + cx.node_timeout()));
        }
    }

    pub fn run_duties(&mut self, cx: &mut Context) {
        let mut suspects = Vec::new();
        loop {
            let due = self.due_duties(cx);
            if due.is_empty() {
                break;
            }
            suspects.extend(due.iter().filter(|(_, duty)| *duty == Duty::Suspect).map(|(id, _)| *id));
            for (id, duty) in due {
                carry_out(cx, id, duty);
            }
        }
        if !suspects.is_empty() && cx.view.myself().is_voter() {
            pings::announce(cx, |node| node.is_voter() || node.primary().is_some_and(|id| suspects.contains(&id)));
        }
        for id in suspects {
            fail_if_agreed(cx, id);
        }
        if cx.view.all().len() > 1 && cx.poll_timer(self.random_ping_at) {
            self.random_ping_at = cx.now() + RANDOM_PING_MS;
            cx.wake_at(self.random_ping_at);
            if let Some(id) = choose_for_random_ping(cx) {
                pings::ping(cx, id);
            }
        }
        let silence = 2 * cx.node_timeout().max(1000);
        let strangers: Vec<_> = cx.links.of_strangers().map(|(id, link)| (id, link.heard_at + silence)).collect();
        for (link, ends_at) in strangers {
            if cx.poll_timer(ends_at) {
                cx.close(link);
            }
        }
    }

    /// Asks to be woken for the next duty.
    pub fn watch(&mut self, cx: &mut Context) {
        self.due_duties(cx);
        if let Some(moment) = self.next_at {
            cx.wake_at(moment.max(cx.now() + 1));
        }
    }

    /// The duties that are due, at most one for each node. Afterwards each node's alarm is the moment of its next duty.
    fn due_duties(&mut self, cx: &mut Context) -> Vec<(NodeId, Duty)> {
        let basis = (cx.node_timeout(), cx.ping_interval(), self.stalls.1);
        if core::mem::replace(&mut self.basis, basis) != basis {
            cx.view.set_off_alarms();
        }
        let (mut due, mut from) = (Vec::new(), 0);
        while let Some(place) = cx.view.roster().next_ringing(from, cx.now()) {
            let node = cx.view.roster().at(place);
            let next = if node.id == cx.view.me() { None } else { self.next_duty(cx, node) };
            due.extend(next.filter(|(moment, _)| *moment <= cx.now()).map(|(_, duty)| (node.id, duty)));
            cx.view.set_alarm(place, next.map_or(u64::MAX, |(moment, _)| moment));
            from = place + 1;
        }
        self.next_at = cx.view.earliest_alarm();
        due
    }

    /// The result is kept in the node's alarm. So it may depend only on the basis, the node, and the node's outbound link, whose opening
    /// and closing change the node too.
    fn next_duty(&self, cx: &Context, node: &Node) -> Option<(u64, Duty)> {
        let (contact, timeout, awake) = (&node.contact, cx.node_timeout(), self.stalls.1);
        let silent_since = contact.ping_sent.map(|sent| sent.max(contact.heard_at.unwrap_or(0)));
        let on_link = match (contact.outbound, contact.ping_sent) {
            (None, None) => Some((0, Duty::Miss)),
            (None, Some(_)) => (node.endpoint.ip().is_some() || contact.lookup.has_addresses())
                .then_some((contact.connect_at, Duty::Connect)),
            (Some(id), Some(sent)) => cx.links.get(id).zip(silent_since).map(|(link, silent_since)| {
                // Packets on the inbound link earn the outbound one more time, since it may only be busy.
                let if_silent = (link.created_at + timeout).max(silent_since + timeout / 2);
                let at_last = link.created_at.max(sent) + 2 * timeout;
                (if_silent.min(at_last).max(awake), Duty::Reconnect(id))
            }),
            // The PONG clears the failure of a node without slots.
            (Some(_), None) if node.is_failed() && !node.is_voter() && contact.heard_at > contact.pong_received => {
                Some((0, Duty::Ping))
            }
            (Some(_), None) => Some((contact.pong_received.map_or(0, |at| at + cx.ping_interval()), Duty::Ping)),
        };
        let verdict = if node.role == Role::Handshake {
            Some(((contact.known_since + timeout.max(1000)).max(awake), Duty::EndHandshake))
        } else {
            silent_since.filter(|_| node.is_reachable()).map(|since| ((since + timeout).max(awake), Duty::Suspect))
        };
        let lookup = lookup::due_at(cx, node).map(|moment| (moment, Duty::Resolve));
        on_link.into_iter().chain(verdict).chain(lookup).min()
    }
}

fn carry_out(cx: &mut Context, id: NodeId, duty: Duty) {
    let now = cx.now();
    match duty {
        Duty::EndHandshake => {
            if let Some((host, port)) = cx.view.node(id).bus_address() {
                cx.log(
                    crate::api::LogLevel::Verbose,
                    format!("The handshake with the cluster bus at {host}:{port} timed out."),
                );
            }
            cx.remove_node(id);
        }
        Duty::Miss => cx.view.contact(id).ping_sent = Some(now),
        Duty::Connect => {
            let endpoint = &cx.view.node(id).endpoint;
            let (ip, port) = (endpoint.ip(), endpoint.bus_port);
            let Some(ip) = cx.view.contact(id).lookup.next_address(ip) else { return };
            let link = cx.links.add(Direction::Connecting, ip, Some(id), now);
            cx.view.contact(id).outbound = Some(link);
            cx.actions.push_back(Action::Connect { link, ip, port });
        }
        Duty::Resolve => lookup::ask(cx, id),
        Duty::Reconnect(link) => cx.close(link),
        Duty::Ping => {
            cx.view.contact(id).ping_sent = Some(now);
            pings::ping(cx, id);
        }
        Duty::Suspect => {
            cx.view.set_health(id, Health::Suspected);
            cx.notice(format!("NODE {} possibly failing.", cx.name(id)));
        }
    }
}

/// Of five random nodes without an open PING, the one whose PONG is oldest.
fn choose_for_random_ping(cx: &mut Context) -> Option<NodeId> {
    let idle: Vec<_> = cx.view.peers().filter(|node| node.contact.ping_sent.is_none()).collect();
    let sample = (0..5).filter_map(|_| idle.get(cx.random.below(idle.len() as u64) as usize));
    sample.min_by_key(|node| node.contact.pong_received).map(|node| node.id)
}

/// A node has answered on the outbound link.
pub fn take_pong(cx: &mut Context, id: NodeId) {
    let now = cx.now();
    let contact = cx.view.contact(id);
    contact.ping_sent = None;
    contact.pong_received = Some(now);
    contact.failed_connects = 0;
    lookup::end(cx, id);
    let node = cx.view.node(id);
    match node.health {
        Health::Reachable => return,
        Health::Suspected => {}
        // The replicas of a failed primary get time to take over.
        Health::Failed(since) if node.is_voter() && now <= since + 2 * cx.node_timeout() => return,
        Health::Failed(_) => cx.notice(format!("Clear FAIL state for node {}: it is reachable again.", node.name())),
    }
    cx.view.set_health(id, Health::Reachable);
    cx.view.contact(id).has_resigned = false;
}

/// Gossip from `reporter` says whether a node is unreachable.
pub fn take_report(cx: &mut Context, reporter: NodeId, id: NodeId, is_unreachable: bool) {
    let now = cx.now();
    if !is_unreachable {
        if cx.view.contact(id).reports.remove(&reporter).is_some() {
            cx.notice(format!("Node {} reported node {} is back online.", cx.name(reporter), cx.name(id)));
        }
    } else if cx.view.node(reporter).is_voter() {
        if cx.view.contact(id).reports.insert(reporter, now).is_none() {
            cx.notice(format!("Node {} reported node {} as not reachable.", cx.name(reporter), cx.name(id)));
        }
        fail_if_agreed(cx, id);
    }
}

/// The recent reports about a node from primaries that still have slots.
pub fn count_reports(cx: &Context, node: &Node) -> usize {
    let counts = |id, at: u64| cx.now() <= at + 2 * cx.node_timeout() && cx.view.get(id).is_some_and(Node::is_voter);
    node.contact.reports.iter().filter(|&(&id, &at)| counts(id, at)).count()
}

fn fail_if_agreed(cx: &mut Context, id: NodeId) {
    let node = cx.view.node(id);
    if node.health == Health::Suspected
        && count_reports(cx, node) + usize::from(cx.view.myself().is_voter()) >= cx.view.majority()
    {
        cx.notice(format!("Marking node {} as failing (quorum reached).", cx.name(id)));
        cx.view.set_health(id, Health::Failed(cx.now()));
        cx.broadcast(&Body::Fail(id));
    }
}

/// A known node has sent FAIL.
pub fn take_verdict(cx: &mut Context, sender: NodeId, id: NodeId) {
    let Some(node) = cx.view.member(id).filter(|node| node.id != cx.view.me()) else { return };
    if !node.is_failed() {
        cx.notice(format!("FAIL message received from {} about {}", cx.name(sender), node.name()));
    } else if sender != id {
        return;
    }
    // A node that has resigned answers PINGs, so only its repeated FAIL keeps the failure from being cleared.
    cx.view.set_health(id, Health::Failed(cx.now()));
    cx.view.contact(id).has_resigned |= sender == id;
}
