//! The driver of a real sentinel. The world of sentinels tests their crashes and disks; here they only have to act, wisely or not.

use super::plan::{Plan, SENTINELS};
use super::wire::{FIRST_SENTINEL, Happening, Parcel, Socket, Wire};
use crate::Time;
use crate::replication::{PORT, address, server_at};
use crate::sentinel::node::{Node, sentinel_address};
use sentinel::{Action, ClientId, Event, LinkId, Reply};
use std::collections::VecDeque;
use std::fmt::Write;

/// The client that is no connection.
const OPERATOR: ClientId = ClientId(u64::MAX);
/// `failover-timeout`, milliseconds.
pub const FAILOVER_TIMEOUT_MS: u64 = 2000;
/// Periods that are shorter than Redis's, so that several failovers fit into a short run.
const PERIODS: [&str; 8] =
    ["info-period", "1000", "publish-period", "1000", "tilt-period", "1000", "min-link-reconnect-period", "1000"];

/// One sentinel and its connections.
#[derive(Debug)]
pub struct Watcher {
    index: usize,
    node: Node,
    links: Vec<(LinkId, Socket)>,
    /// Other sentinels, each with its replies in order. `None` is not known yet.
    callers: Vec<(Socket, VecDeque<Option<Reply>>)>,
}

impl Watcher {
    /// Starts a sentinel whose file knows the others and the servers.
    pub fn start(index: usize, plan: &Plan, wire: &mut Wire) -> Self {
        let settings = crate::sentinel::Plan {
            down_after_ms: plan.down_after_ms,
            failover_timeout_ms: FAILOVER_TIMEOUT_MS,
            parallel_syncs: 8,
            ..crate::sentinel::Plan::quiet(SENTINELS, 1)
        };
        let mut node = Node::new(&settings, &mut wire.rng);
        let id = |index: usize| (index + 1).to_string().repeat(40);
        let _ = writeln!(node.durable, "sentinel myid {}", id(index));
        for server in 1..plan.servers.len() {
            let _ = writeln!(node.durable, "sentinel known-replica mymaster {} {PORT}", address(server));
        }
        for other in (0..SENTINELS).filter(|other| *other != index) {
            let _ = writeln!(
                node.durable,
                "sentinel known-sentinel mymaster {} 26379 {}",
                sentinel_address(other),
                id(other)
            );
        }
        node.start(wire.now, wire.rng.next_u64());
        let mut watcher = Self { index, node, links: Vec::new(), callers: Vec::new() };
        watcher.command(wire, &[&["SENTINEL", "DEBUG"][..], &PERIODS].concat());
        watcher
    }

    /// Whether its process runs.
    pub fn runs(&self) -> bool {
        self.node.sentinel.is_some()
    }

    /// Ends its process for good.
    pub fn stop(&mut self, wire: &mut Wire) {
        self.node.sentinel = None;
        wire.sockets(FIRST_SENTINEL + self.index).into_iter().for_each(|socket| wire.close(socket));
    }

    /// An operator's command.
    pub fn command(&mut self, wire: &mut Wire, words: &[&str]) {
        let args = words.iter().map(|word| word.as_bytes().to_vec()).collect();
        self.give(wire, Event::Command { client: OPERATOR, args });
    }

    pub fn wake(&mut self, wire: &mut Wire) {
        if self.node.tick_at == wire.now {
            self.node.tick_at = Time::MAX;
            self.give(wire, Event::Tick);
        }
    }

    pub fn receive(&mut self, wire: &mut Wire, socket: Socket, parcel: Parcel) {
        let link = self.links.iter().find(|(_, own)| *own == socket).map(|(link, _)| *link);
        match (parcel, link) {
            (Parcel::Syn, _) => self.callers.push((socket, VecDeque::new())),
            (Parcel::SynAck, Some(link)) => {
                let local = sentinel_address(self.index).parse().expect("an address");
                self.give(wire, Event::LinkOpened { link, local });
            }
            (Parcel::Reply(reply), Some(link)) => self.give(wire, Event::Received { link, reply }),
            (Parcel::End, Some(link)) => {
                self.links.retain(|(other, _)| *other != link);
                self.give(wire, Event::LinkClosed { link, reason: "closed".into() });
            }
            (Parcel::End, None) => {
                self.callers.retain(|(caller, _)| *caller != socket);
                self.give(wire, Event::ClientGone { client: ClientId(socket.number()) });
            }
            (Parcel::Command(args), None) => {
                let client = ClientId(socket.number());
                let own = match args[0].as_slice() {
                    b"SENTINEL" | b"PUBLISH" => None,
                    b"PING" => Some(Reply::Status(b"PONG".to_vec())),
                    _ => Some(Reply::Status(b"OK".to_vec())),
                };
                let is_passed_on = own.is_none();
                self.change_replies(wire, client, |replies| replies.push_back(own));
                if is_passed_on {
                    self.give(wire, Event::Command { client, args });
                }
            }
            (parcel, _) => unreachable!("nobody sends a sentinel {parcel:?}"),
        }
    }

    /// Changes a caller's replies, and sends those that are ready.
    fn change_replies(&mut self, wire: &mut Wire, client: ClientId, change: impl FnOnce(&mut VecDeque<Option<Reply>>)) {
        if let Some((socket, replies)) = self.callers.iter_mut().find(|(socket, _)| socket.number() == client.0) {
            change(replies);
            while let Some(reply) = replies.front_mut().and_then(Option::take) {
                replies.pop_front();
                wire.send(*socket, Parcel::Reply(reply));
            }
        }
    }

    pub fn give(&mut self, wire: &mut Wire, event: Event) {
        let millis = self.node.millis(wire.now);
        let Some(mut sentinel) = self.node.sentinel.take() else { return };
        sentinel.handle(millis, event);
        while let Some(action) = sentinel.poll_action() {
            self.act(wire, action);
        }
        let wait_ms = sentinel.next_deadline().saturating_sub(millis.monotonic);
        if wire.now + wait_ms < self.node.tick_at {
            self.node.tick_at = wire.now + wait_ms;
            wire.after(wait_ms, Happening::SentinelDue(self.index));
        }
        self.node.sentinel = Some(sentinel);
    }

    fn act(&mut self, wire: &mut Wire, action: Action) {
        match action {
            Action::Connect { link, host, .. } => {
                let other = || (0..SENTINELS).position(|index| sentinel_address(index) == host);
                // A deposed primary names no primary, and a sentinel that tries that address hears nothing.
                if let Some(to) = server_at(&host).or_else(|| other().map(|index| FIRST_SENTINEL + index)) {
                    self.links.push((link, wire.connect(FIRST_SENTINEL + self.index, to)));
                }
            }
            Action::Close { link } => {
                self.links.extract_if(.., |(other, _)| *other == link).for_each(|(_, socket)| wire.close(socket));
            }
            Action::Send { link, args } => {
                if let Some((_, socket)) = self.links.iter().find(|(other, _)| *other == link) {
                    wire.send(*socket, Parcel::Command(args));
                }
            }
            Action::Save { save, .. } => wire.after(2, Happening::SentinelSaved(self.index, save)),
            Action::Answer { client, reply } => self.change_replies(wire, client, |replies| {
                *replies.iter_mut().find(|reply| reply.is_none()).expect("it answers a command") = Some(reply);
            }),
            Action::Emit { name, text, .. } => wire.tell(|| format!("sentinel {}: {name} {text}", self.index)),
            Action::Log { text, .. } => wire.tell(|| format!("sentinel {}: {text}", self.index)),
            Action::SetLogLevel(_) => {}
            Action::RunScript { .. }
            | Action::KillScript { .. }
            | Action::Resolve { .. }
            | Action::CheckExecutable { .. }
            | Action::Exit { .. } => unreachable!("nothing in this world leads to {action:?}"),
        }
    }
}
