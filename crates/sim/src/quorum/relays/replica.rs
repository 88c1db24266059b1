//! A server's relay, and its three clients. A client that is closed connects again.

use super::{Hearing, ProcessId, RELAY_HANGS, Surroundings, process_named, request};
use crate::quorum::wire::{Parcel, Socket};
use crate::replication::PORT;
use relay::{Action, Arrival, CONTACT, Event, Origin, Place, Relay, SessionId, SessionToken, Settings, State, View};
use std::collections::BTreeMap;

/// It waits in `BRPOP`, and asks again after each job.
const WORKER: SessionId = 0;
/// It sends `WRITE`, with the world's time at which it does so.
const WRITER: SessionId = 1;
/// It sends one `PING`.
const IDLER: SessionId = 2;
/// A relay that wakes from a stall and finds a new primary waits a second for the last replies of the old one.
const LEAVE_MS: i64 = 1300;
/// The pause between two writes, and between two rounds of new connections.
const PAUSE_MS: i64 = 300;

#[derive(Clone, Copy, Debug)]
struct Link {
    socket: Socket,
    /// The primary has accepted the session.
    is_accepted: bool,
    /// That primary's process, if both servers were in a commit quorum then, so that the promise covers the link.
    covered_by: Option<ProcessId>,
}

#[derive(Debug)]
pub struct Replica {
    pub core: Relay,
    links: BTreeMap<SessionId, Link>,
    /// Numbers the connections, each of which has an address of its own.
    connections: u16,
    is_writing: bool,
    next_ms: i64,
}

impl Replica {
    pub fn new(run_id: String, host: String) -> Self {
        let mut core = Relay::default();
        core.configure(Settings { timeout_ms: 10_000, run_id, address: (host, PORT), ..Settings::default() });
        Self { core, links: BTreeMap::new(), connections: 0, is_writing: false, next_ms: 0 }
    }

    pub fn owns(&self, socket: Socket) -> bool {
        self.links.values().any(|link| link.socket == socket)
    }

    pub fn read(&mut self, around: &mut Surroundings, socket: Socket, parcel: Parcel) {
        let (&id, link) = self.links.iter_mut().find(|(_, link)| link.socket == socket).expect("the link is ours");
        match parcel {
            Parcel::SynAck => self.core.handle(around.now_ms, id, Event::Connected),
            Parcel::Relay(bytes) => {
                if let Some((_, answer)) = String::from_utf8_lossy(&bytes).split_once("+RELAYING ") {
                    let words: Vec<&str> = answer.split(' ').collect();
                    (link.is_accepted, link.covered_by) = (true, (words[2] != "-").then(|| process_named(words[0])));
                }
                self.core.handle(around.now_ms, id, Event::FromPrimary(&bytes));
            }
            Parcel::End => {
                self.links.remove(&id);
                self.core.handle(around.now_ms, id, Event::LinkLost("it has ended"));
            }
            Parcel::Syn
            | Parcel::Bytes(_)
            | Parcel::Ack { .. }
            | Parcel::Snapshot(_)
            | Parcel::Peer(_)
            | Parcel::Command(_)
            | Parcel::Reply(_)
            | Parcel::AskRole
            | Parcel::Role { .. }
            | Parcel::Call(_)
            | Parcel::Answer(..)
            | Parcel::Message
            | Parcel::Cluster(_)
            | Parcel::Local(_) => unreachable!("no primary sends a relay {parcel:?}"),
        }
        self.run_actions(around);
    }

    pub fn end_round(&mut self, around: &mut Surroundings, hearing: &Hearing) {
        let (member, now_ms) = (around.member, around.now_ms);
        let place = if member.status(now_ms).takes_sessions() {
            Place::Here
        } else {
            member.primary().cloned().map_or(Place::Unknown, Place::Via)
        };
        let has_clients = matches!(place, Place::Via(_)) && member.group().is_some();
        let (history, group) = (member.history().id.to_string(), member.group().map(|name| format!("{name:016x}")));
        self.core.set_view(now_ms, View { place, history, is_linked: member.is_linked(), group });
        if self.core.wake_ms().is_some_and(|at_ms| now_ms >= at_ms) {
            self.core.tick(now_ms);
        }
        self.run_actions(around);
        if has_clients && now_ms >= self.next_ms {
            self.next_ms = now_ms + PAUSE_MS;
            self.let_clients_act(around);
        }
        for id in [WORKER, WRITER, IDLER, CONTACT] {
            self.poll(around, id);
        }
        let mut primaries = self.links.values().filter_map(|link| link.covered_by);
        if now_ms - hearing.woke.0 > LEAVE_MS && primaries.any(|primary| hearing.has_lost(primary, now_ms)) {
            around.find(RELAY_HANGS);
        }
    }

    fn let_clients_act(&mut self, around: &mut Surroundings) {
        for (id, first) in [(WORKER, "BRPOP"), (WRITER, "PING"), (IDLER, "PING")] {
            if self.core.has(id) {
                continue;
            }
            self.connections += 1;
            let address = format!("192.0.2.{}:{}", around.s, self.connections);
            let token = SessionToken { state: State::default().encode(), ..SessionToken::default() };
            let (origin, requests) = (Origin::New, request(&[first]));
            self.core.add(
                around.now_ms,
                id,
                Arrival { address, is_local: true, origin, token, requests, replies: Vec::new() },
            );
            self.is_writing |= id == WRITER;
            self.run_actions(around);
        }
        if !self.is_writing && self.links.get(&WRITER).is_some_and(|link| link.is_accepted) {
            self.is_writing = true;
            let write = request(&["WRITE", &around.wire.now.to_string()]);
            self.core.handle(around.now_ms, WRITER, Event::FromClient(&write));
        }
    }

    fn poll(&mut self, around: &mut Surroundings, id: SessionId) {
        let mut output = Vec::new();
        if id == CONTACT {
            if self.core.has_output(id) {
                self.core.take_output(id, &mut output);
            }
        } else if self.core.has(id) {
            if !self.core.take_replies(id, Vec::new()).is_empty() {
                self.is_writing &= id != WRITER;
                around.counts.relayed_replies += 1;
                if id == WORKER {
                    self.core.handle(around.now_ms, id, Event::FromClient(&request(&["BRPOP"])));
                }
            }
            if self.core.is_closing(id) {
                self.core.handle(around.now_ms, id, Event::ClientGone);
            } else if self.core.has_requests(id) {
                self.core.take_requests(id, &mut output);
            }
            self.run_actions(around);
        }
        if !output.is_empty() {
            around.wire.send(self.links[&id].socket, Parcel::Relay(output));
        }
    }

    fn run_actions(&mut self, around: &mut Surroundings) {
        let mut broken = BTreeMap::new();
        while let Some(action) = self.core.poll() {
            match action {
                Action::Connect(id, (host, _)) => {
                    let link = Link { socket: around.wire.dial(around.s, &host), is_accepted: false, covered_by: None };
                    assert!(self.links.insert(id, link).is_none(), "a session has one link");
                }
                // The driver resets the link's trunk, and with it the links of all sessions to that server.
                Action::Abort(id) => {
                    let server = around.wire.node(self.links[&id].socket.peer());
                    let is_known = broken.contains_key(&id);
                    for (other, link) in self.links.iter().filter(|(other, _)| **other != CONTACT && !is_known) {
                        if around.wire.node(link.socket.peer()) == server {
                            around.wire.abort(link.socket);
                            broken.insert(*other, link.socket);
                        }
                    }
                }
                Action::Disconnect(id) => {
                    if let Some(link) = self.links.remove(&id) {
                        around.wire.close(link.socket);
                    }
                }
                Action::Lapse(..) => around.note_lapse(),
                // A client of the primary itself is outside this world.
                Action::RunHere { .. } | Action::Avoid(_) | Action::Poll(_) | Action::Warn(_) | Action::Note(_) => {}
            }
        }
        for (id, socket) in broken {
            if self.owns(socket) {
                self.links.remove(&id);
                around.wire.close(socket);
                self.core.handle(around.now_ms, id, Event::LinkLost("its trunk was closed"));
                self.run_actions(around);
            }
        }
    }
}
