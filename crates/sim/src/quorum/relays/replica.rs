//! A server's relay, and its four clients. A client that is closed connects again.

use super::reader::Reader;
use super::sockets::Sockets;
use super::{Hearing, READER_IS_LOST, RELAY_HANGS, Surroundings, process_named, request};
use crate::quorum::wire::{Parcel, Socket};
use crate::replication::PORT;
use relay::{Action, Arrival, Event, Origin, Place, Relay, SessionId, SessionToken, Settings, State, View};
use relay::{LinkEvent, LinkId, Links, Woken};

/// It waits in `BRPOP`, and asks again after each job.
const WORKER: SessionId = 0;
/// It sends `WRITE`, with the world's time at which it does so.
const WRITER: SessionId = 1;
/// It sends one `PING`.
const IDLER: SessionId = 2;
/// It sends two reads at a time.
const READER: SessionId = 3;
/// A relay that wakes from a stall and finds a new primary waits a second for the last replies of the old one.
const LEAVE_MS: i64 = 1300;
/// The pause between two writes, and between two rounds of new connections.
const PAUSE_MS: i64 = 300;

#[derive(Debug)]
pub struct Replica {
    pub core: Relay,
    links: Links<Socket>,
    sockets: Sockets,
    /// Numbers the connections, each of which has an address of its own.
    connections: u16,
    is_writing: bool,
    reader: Reader,
    next_ms: i64,
    next_second_ms: i64,
}

impl Replica {
    pub fn new(run_id: String, host: String) -> Self {
        let mut core = Relay::default();
        core.configure(Settings {
            timeout_ms: 10_000,
            run_id,
            address: (host, PORT),
            is_repeatable: Some(|args| &args[0] == b"READ"),
            // The worlds have no timeouts, but a replaced request must not upset the count of bytes.
            shorten_timeout: Some(|args, _| Some(args.raw().to_vec())),
            ..Settings::default()
        });
        Self {
            core,
            links: Links::default(),
            sockets: Sockets::default(),
            connections: 0,
            is_writing: false,
            reader: Reader::default(),
            next_ms: 0,
            next_second_ms: 0,
        }
    }

    pub fn owns(&self, socket: Socket) -> bool {
        self.sockets.conns.contains_key(&socket.number())
    }

    pub fn read(&mut self, around: &mut Surroundings, socket: Socket, parcel: Parcel) {
        match parcel {
            Parcel::SynAck => self.connected(around, socket),
            Parcel::Relay(bytes) => self.received(around, socket, &bytes),
            Parcel::End => self.lost(around, socket),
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

        while let Some(woken) = self.links.next_woken() {
            match woken {
                Woken::Retry(link, target) => self.tell_links(around, LinkEvent::Connect(link, target)),
                Woken::Failed(link, failure) => self.core.handle_link(around.now_ms, link, failure.event()),
            }
            self.run_actions(around);
        }
    }

    fn connected(&mut self, around: &mut Surroundings, socket: Socket) {
        let Some(link) = self.sockets.get_mut(socket).link else {
            return self.tell_links(around, LinkEvent::TrunkConnected(socket));
        };

        if self.links.is_connecting(link) {
            self.tell_links(around, LinkEvent::Connected(link));
            self.core.handle_link(around.now_ms, link, Event::Connected);
        }
    }

    fn received(&mut self, around: &mut Surroundings, socket: Socket, bytes: &[u8]) {
        let conn = self.sockets.get_mut(socket);
        if conn.link.is_none() && bytes == relay::BEAT {
            return self.sockets.note_heartbeat(around, socket);
        }
        let Some(link) = conn.link else { return self.tell_links(around, LinkEvent::TrunkReceived(socket, bytes)) };

        if let Some((_, answer)) = String::from_utf8_lossy(bytes).split_once("+RELAYING ") {
            let words: Vec<&str> = answer.split(' ').collect();
            conn.is_accepted = true;
            conn.covered_by = (words[2] != "-").then(|| process_named(words[0]));
        }

        self.sockets.count_received(socket, bytes.len());
        self.core.handle_link(around.now_ms, link, Event::FromPrimary(bytes));
        self.run_actions(around);

        if link == LinkId::Contact
            && let Some(primary) = self.core.contacted_primary().cloned()
        {
            self.tell_links(around, LinkEvent::ContactHeard(&primary));
        }
    }

    fn lost(&mut self, around: &mut Surroundings, socket: Socket) {
        let Some(link) = self.sockets.get_mut(socket).link else {
            return self.tell_links(around, LinkEvent::TrunkLost(socket, "it has ended".into()));
        };

        self.tell_links(around, LinkEvent::Disconnect(link));
        self.core.handle_link(around.now_ms, link, Event::LinkLost("it has ended"));
        if link == LinkId::Session(READER)
            && self.reader.has_another_try()
            && self.core.has(READER)
            && self.core.is_closing(READER)
        {
            around.find(READER_IS_LOST);
        }
    }

    pub fn end_round(&mut self, around: &mut Surroundings, hearing: &Hearing) {
        let (member, now_ms) = (around.member, around.now_ms);
        self.tell_links(around, LinkEvent::Replication(member.is_linked().then_some(member.attempt())));
        if now_ms >= self.next_second_ms {
            self.next_second_ms = now_ms + 1000;
            self.tell_links(around, LinkEvent::Second);
        }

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

        while let Some((link, target)) = self.links.next_turn() {
            self.tell_links(around, LinkEvent::Connect(link, target));
            self.run_actions(around);
        }
        for id in [WORKER, WRITER, IDLER, READER] {
            self.poll(around, id);
        }
        self.send(around, LinkId::Contact);

        let mut primaries = self.sockets.conns.values().filter_map(|conn| conn.covered_by);
        if now_ms - hearing.woke.0 > LEAVE_MS && primaries.any(|primary| hearing.has_lost(primary, now_ms)) {
            around.find(RELAY_HANGS);
        }
    }

    fn let_clients_act(&mut self, around: &mut Surroundings) {
        for (id, first) in [(WORKER, "BRPOP"), (WRITER, "PING"), (IDLER, "PING"), (READER, "")] {
            if self.core.has(id) {
                continue;
            }
            self.connections += 1;
            let address = format!("192.0.2.{}:{}", around.s, self.connections);
            let token = SessionToken { state: State::default().encode(), ..SessionToken::default() };
            let origin = Origin::New;
            let requests = if id == READER {
                self.reader = Reader::default();
                self.reader.next_request()
            } else {
                request(&[first])
            };
            self.core.add(
                around.now_ms,
                id,
                Arrival {
                    address,
                    is_local: true,
                    connected_ms: around.now_ms,
                    origin,
                    token,
                    requests,
                    replies: Vec::new(),
                },
            );
            self.is_writing |= id == WRITER;
            self.run_actions(around);
        }

        if !self.reader.is_waiting() {
            let reads = [self.reader.next_request(), self.reader.next_request()].concat();
            self.core.handle(around.now_ms, READER, Event::FromClient(&reads));
            self.run_actions(around);
        }

        let socket = self.links.conn(LinkId::Session(WRITER));
        if !self.is_writing && socket.is_some_and(|socket| self.sockets.get_mut(socket).is_accepted) {
            self.is_writing = true;
            let write = request(&["WRITE", &around.wire.now.to_string()]);
            self.core.handle(around.now_ms, WRITER, Event::FromClient(&write));
        }
    }

    fn poll(&mut self, around: &mut Surroundings, id: SessionId) {
        if !self.core.has(id) {
            return;
        }

        let replies = self.core.take_replies(id, Vec::new());
        if id == READER {
            self.reader.receive(around, &replies);
        }
        if !replies.is_empty() {
            self.is_writing &= id != WRITER;
            around.counts.relayed_replies += 1;
            if id == WORKER {
                self.core.handle(around.now_ms, id, Event::FromClient(&request(&["BRPOP"])));
            }
        }
        if self.core.is_closing(id) {
            self.core.handle(around.now_ms, id, Event::ClientGone);
        } else {
            self.send(around, LinkId::Session(id));
        }
        self.run_actions(around);
    }

    fn send(&mut self, around: &mut Surroundings, link: LinkId) {
        if let Some(socket) = self.links.conn(link)
            && self.core.has_output(link)
        {
            let mut output = Vec::new();
            self.core.take_output(link, &mut output);
            if link == LinkId::Session(READER) && self.sockets.get_mut(socket).is_accepted {
                self.reader.note_forwarded();
            }
            around.wire.send(socket, Parcel::Relay(output));
        }
    }

    fn tell_links(&mut self, around: &mut Surroundings, event: LinkEvent<Socket>) {
        self.links.handle(around.now_ms, event, &self.sockets);
        self.sockets.run(around, &mut self.links, &mut self.core);
    }

    fn run_actions(&mut self, around: &mut Surroundings) {
        loop {
            if let Some(action) = self.core.poll() {
                self.act(around, action);
            } else if let Some(link) = self.links.next_opened() {
                self.core.handle_link(around.now_ms, link, Event::Connected);
            } else if let Some(channel) = self.sockets.broken.pop_front() {
                if self.owns(channel) {
                    self.lost(around, channel);
                }
            } else {
                return;
            }
        }
    }

    fn act(&mut self, around: &mut Surroundings, action: Action) {
        match action {
            Action::Connect(link, target) => self.tell_links(around, LinkEvent::Connect(link, target)),
            Action::Avoid(id) => self.tell_links(around, LinkEvent::Avoid(id)),
            Action::Abort(id) => self.tell_links(around, LinkEvent::Abort(id)),
            Action::Disconnect(link) => self.tell_links(around, LinkEvent::Disconnect(link)),
            Action::Lapse(..) => around.note_lapse(),
            // A client of the primary itself is outside this world.
            Action::RunHere { .. } | Action::Poll(_) | Action::Warn(_) | Action::Note(_) => {}
        }
    }
}
