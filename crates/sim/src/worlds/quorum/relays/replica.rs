//! A server's relay or the proxy's, and its clients. A client that is closed connects again.

use super::callers::{Caller, Habit};
use super::listener::Listener;
use super::reader::Reader;
use super::sockets::Sockets;
use super::stayers::{HASTY, LISTENER, PATIENCE_MS, SUBSCRIBER, Stayers, TRACKER};
use super::{END_OF_INPUT, HANDSHAKE_HANGS, KEEP_MS, PROXY_RETURNS, STALL_MS, SUBSCRIBER_CONTINUES};
use super::{Hearing, LOGIN_GETS_ERROR, READER_IS_LOST, RELAY_HANGS, Surroundings, process_named, request};
use crate::Time;
use crate::quorum::wire::{Parcel, Socket};
use crate::replication::PORT;
use relay::{Action, Arrival, Event, Origin, Place, Relay, SessionId, SessionToken, Settings, State, View};
use relay::{Counts, LinkDoubt, LinkEvent, LinkId, Links, Refusal, Resolution, Woken};
use std::collections::VecDeque;

/// It waits in `BRPOP`, and asks again after each job.
const WORKER: SessionId = 0;
/// It sends `WRITE`, with the world's time at which it does so.
const WRITER: SessionId = 1;
/// It logs in, and sends nothing more.
const IDLER: SessionId = 2;
/// It sends two reads at a time.
const READER: SessionId = 3;
/// The sessions from this one on are [`Caller`]s, with these habits.
const FIRST_CALLER: SessionId = 4;
const HABITS: [Habit; 3] = [Habit::Pipelines, Habit::Pops, Habit::Transactions];
/// A relay that wakes from a stall and finds a new primary waits a second for the last replies of the old one.
const LEAVE_MS: i64 = 1300;
/// The pause between two writes, and between two rounds of new connections.
const PAUSE_MS: i64 = 300;
/// `primary-port-timeout`.
const TIMEOUT_MS: i64 = 10_000;

#[derive(Debug)]
pub struct Replica {
    pub core: Relay,
    links: Links<Socket>,
    sockets: Sockets,
    /// Numbers the connections, each of which has an address of its own.
    connections: u16,
    is_writing: bool,
    reader: Reader,
    callers: [Caller; HABITS.len()],
    /// Only the proxy has them.
    stayers: Option<Stayers>,
    listener: Listener,
    /// What the proxy has stored.
    pub memory: relay::proxy::Memory,
    /// Since when the worker has waited for a job.
    working_ms: i64,
    /// The doubts that the relay's own server is to resolve.
    questions: VecDeque<(SessionId, SessionToken, LinkDoubt)>,
    /// The server is a replica in a commit quorum, or the proxy has found a primary.
    has_clients: bool,
    /// The relay's closures, as far as the world has counted them.
    closed: [u64; relay::Closure::ALL.len()],
    timed_out: u64,
    next_ms: i64,
    next_second_ms: i64,
}

impl Replica {
    /// `host` is the name that the server announces, which may be empty. The proxy has none.
    pub fn new(run_id: String, host: Option<String>) -> Self {
        let stayers = host.is_none().then(Stayers::default);
        let mut core = Relay::default();
        core.configure(Settings {
            timeout_ms: TIMEOUT_MS,
            run_id,
            is_proxy: host.is_none(),
            address: (host.unwrap_or_default(), PORT),
            is_repeatable: Some(super::calls::is_repeatable),
            kind_of: Some(super::calls::kind_of),
            // Like that of an older kernel, a trunk of these worlds may take longer.
            retransmits_each_second: true,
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
            callers: HABITS.map(Caller::new),
            stayers,
            listener: Listener::default(),
            memory: Default::default(),
            working_ms: 0,
            questions: VecDeque::new(),
            has_clients: false,
            closed: Default::default(),
            timed_out: 0,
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
            Parcel::End => self.lost(around, socket, Event::LinkLost("it has ended")),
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

        let mut successor = None;
        if let Some((_, answer)) = String::from_utf8_lossy(bytes).split_once("+RELAYING ") {
            let words: Vec<&str> = answer.split(' ').collect();
            conn.accepted_by = Some(process_named(words[0]));
            conn.covered_by = (words[2] != "-" && around.server.is_some()).then(|| process_named(words[0]));
            successor = conn.accepted_by;
            self.judge_new_link(around, socket, words[1]);
        }

        self.sockets.count_received(around.now_ms, socket, bytes.len());
        around.check.relays.fates.note_received(socket);
        self.core.handle_link(around.now_ms, link, Event::FromPrimary(bytes));
        self.run_actions(around);

        if link == LinkId::Session(LISTENER) && successor.is_some() {
            self.judge_listeners_link(around);
        }
        if let (Some(stayers), Some(tracker)) = (&self.stayers, self.links.conn(LinkId::Session(TRACKER)))
            && successor.is_some()
            && self.sockets.conns[&tracker.number()].accepted_by != successor
        {
            stayers.judge_successor(around, self.sockets.silent_ms(around.now_ms, tracker));
        }

        if let Some(primary) = self.core.primary_heard_over(link).cloned() {
            self.tell_links(around, LinkEvent::ContactHeard(&primary));
        }
    }

    /// The primary with this replication ID has taken a link.
    fn judge_new_link(&mut self, around: &mut Surroundings, link: Socket, history: &str) {
        let Some(stayers) = &mut self.stayers else { return };
        if around.check.relays.reigns.note_link(history, link, around.wire) {
            around.find(PROXY_RETURNS);
        }

        let primary_of = |link: Socket| self.sockets.conns[&link.number()].accepted_by;
        if self.links.conn(LinkId::Session(SUBSCRIBER)).is_some_and(|other| primary_of(other) != primary_of(link)) {
            stayers.excuse_subscriber();
        }
    }

    /// A primary has taken a link of the listener.
    fn judge_listeners_link(&self, around: &mut Surroundings) {
        if self.listener.is_subscribed() && !self.core.sessions().is_closing(LISTENER) {
            around.check.counts.resumed_subscribers += 1;
            if !around.relaying().commits_messages {
                around.find(SUBSCRIBER_CONTINUES);
            }
        }
    }

    /// A router resets one of the trunks.
    pub fn lose_trunk(&mut self, around: &mut Surroundings) {
        if let Some(trunk) = self.sockets.abandon_trunk(around) {
            self.read(around, trunk, Parcel::End);
        }
    }

    fn lost(&mut self, around: &mut Surroundings, socket: Socket, event: Event) {
        let Some(link) = self.sockets.get_mut(socket).link else {
            return self.tell_links(around, LinkEvent::TrunkLost(socket, "it has ended".into()));
        };

        if let Some(stayers) = self.stayers.as_mut().filter(|_| link == LinkId::Session(SUBSCRIBER)) {
            stayers.excuse_subscriber();
        }

        self.tell_links(around, LinkEvent::Disconnect(link));
        self.core.handle_link(around.now_ms, link, event);
        if link == LinkId::Session(READER)
            && self.reader.has_another_try()
            && self.core.sessions().has(READER)
            && self.core.sessions().is_closing(READER)
        {
            around.find(READER_IS_LOST);
        }
    }

    /// Takes the view of the relay's server.
    pub fn follow_server(&mut self, around: &mut Surroundings) {
        let member = around.member();
        self.tell_links(around, LinkEvent::Replication(member.is_linked().then_some(member.attempt())));

        let place = if member.status(around.now_ms).takes_sessions() {
            around.check.relays.reigns.note_primary(member);
            Place::Here
        } else {
            member.primary().cloned().map_or(Place::Unknown, Place::Via)
        };
        self.has_clients = matches!(place, Place::Via(_)) && member.group().is_some();
        let history = member.last_known_id().to_string();
        let group = member.group().map(|name| format!("{name:016x}"));
        self.core.set_view(around.now_ms, View { place, history, is_linked: member.is_linked(), group });
    }

    pub fn end_round(&mut self, around: &mut Surroundings) {
        let now_ms = around.now_ms;
        if self.core.wake_ms().is_some_and(|at_ms| now_ms >= at_ms) {
            self.core.tick(now_ms);
        }
        self.run_actions(around);
        self.links.listen(now_ms, &self.sockets);
        self.core.listen(now_ms, |id| self.links.carrier(id, &self.sockets));
        self.run_actions(around);
        if now_ms >= self.next_second_ms {
            self.next_second_ms = now_ms + 1000;
            self.tell_links(around, LinkEvent::Second);
        }

        if self.has_clients && now_ms >= self.next_ms {
            self.next_ms = now_ms + PAUSE_MS;
            self.let_clients_act(around);
        }
        self.let_callers_act(around);

        while let Some((link, target)) = self.links.next_turn() {
            self.tell_links(around, LinkEvent::Connect(link, target));
            self.run_actions(around);
        }
        for id in 0..=*HASTY.end() {
            self.poll(around, id);
        }
        for link in self.sockets.conns.values().filter_map(|conn| conn.link).collect::<Vec<_>>() {
            if !matches!(link, LinkId::Session(_)) {
                self.send(around, link);
            }
        }

        let Counts { closed, timed_out, .. } = self.core.counts();
        let may_lack_primary = around.may_have_lacked_primary(TIMEOUT_MS as Time);
        let has_timed_out = timed_out > std::mem::replace(&mut self.timed_out, timed_out);
        if has_timed_out && !may_lack_primary && around.plan.only_drops_trunks() {
            around.find(HANDSHAKE_HANGS);
        }
        for (at, before) in std::mem::replace(&mut self.closed, closed).into_iter().enumerate() {
            around.check.counts.closures[at] += closed[at] - before;
        }
    }

    pub fn judge_contact(&self, around: &mut Surroundings, hearing: &Hearing) {
        let now_ms = around.now_ms;
        let mut primaries = self.sockets.conns.values().filter_map(|conn| conn.covered_by);
        if now_ms - hearing.woke.0 > LEAVE_MS && primaries.any(|primary| hearing.has_lost(primary, now_ms)) {
            around.find(RELAY_HANGS);
        }
    }

    /// Checks that the proxy gives silent links up in time. It has heard no machine since `heard_ms`, and has been running
    /// since `woke_ms`.
    pub fn judge_silence(&self, around: &mut Surroundings, heard_ms: i64, woke_ms: i64) {
        let now_ms = around.now_ms;
        if now_ms - woke_ms <= STALL_MS {
            return;
        }

        let links = (0..=*HASTY.end()).filter_map(|id| self.links.conn(LinkId::Session(id)));
        let mut accepted = links.filter(|socket| self.sockets.conns[&socket.number()].accepted_by.is_some());
        if accepted.any(|socket| self.sockets.silent_ms(now_ms, socket).min(now_ms - woke_ms) > KEEP_MS + LEAVE_MS) {
            around.find(RELAY_HANGS);
        }
        if let Some(stayers) = &self.stayers {
            stayers.judge_silence(around, now_ms - heard_ms.max(woke_ms));
        }
    }

    /// The next doubt that the relay's own server is to resolve.
    pub fn next_question(&mut self) -> Option<(SessionId, SessionToken, LinkDoubt)> {
        self.questions.pop_front()
    }

    pub fn resolve_here(&mut self, around: &mut Surroundings, id: SessionId, answer: Result<Resolution, Refusal>) {
        self.core.resolve_here(around.now_ms, id, answer);
        self.run_actions(around);
    }

    fn connect(&mut self, around: &mut Surroundings, id: SessionId, requests: Vec<u8>) {
        self.connections += 1;
        let arrival = Arrival {
            address: format!("192.0.2.{}:{}", around.s, self.connections),
            is_local: true,
            connected_ms: around.now_ms,
            origin: Origin::New,
            token: SessionToken { state: State::default().encode(), ..SessionToken::default() },
            requests,
            replies: Vec::new(),
        };
        self.core.add(around.now_ms, id, arrival);
        self.run_actions(around);
    }

    fn let_callers_act(&mut self, around: &mut Surroundings) {
        for index in 0..HABITS.len() {
            let id = FIRST_CALLER + index;
            if self.has_clients && self.core.sessions().has(id) && !self.core.sessions().is_closing(id) {
                let requests = self.callers[index].act(around);
                if !requests.is_empty() {
                    self.core.handle(around.now_ms, id, Event::FromClient(&requests));
                    self.run_actions(around);
                }
            }
        }
    }

    fn let_clients_act(&mut self, around: &mut Surroundings) {
        for (id, first) in [(WORKER, "BRPOP"), (WRITER, "PING"), (IDLER, "AUTH"), (READER, "")] {
            if self.core.sessions().has(id) {
                continue;
            }
            let requests = if id == READER {
                self.reader = Reader::default();
                self.reader.next_request()
            } else {
                request(&[first])
            };
            self.is_writing |= id == WRITER;
            if id == WORKER {
                self.working_ms = around.now_ms;
            }
            self.connect(around, id, requests);
        }
        for index in 0..HABITS.len() {
            if !self.core.sessions().has(FIRST_CALLER + index) {
                let requests = self.callers[index].connect(around);
                self.connect(around, FIRST_CALLER + index, requests);
            }
        }

        self.let_stayers_act(around);

        if !self.reader.is_waiting() {
            let reads = [self.reader.next_request(), self.reader.next_request()].concat();
            self.core.handle(around.now_ms, READER, Event::FromClient(&reads));
            self.run_actions(around);
        }

        let socket = self.links.conn(LinkId::Session(WRITER));
        if !self.is_writing && socket.is_some_and(|socket| self.sockets.get_mut(socket).accepted_by.is_some()) {
            self.is_writing = true;
            let write = request(&["WRITE", &around.wire.now.to_string()]);
            self.core.handle(around.now_ms, WRITER, Event::FromClient(&write));
        }
    }

    fn let_stayers_act(&mut self, around: &mut Surroundings) {
        let Some(stayers) = &mut self.stayers else { return };
        if let Some(socket) = self.links.conn(LinkId::Session(SUBSCRIBER)) {
            stayers.check_health(around.now_ms, self.sockets.silent_ms(around.now_ms, socket), &mut self.core);
        }

        stayers.refill_cache(around.now_ms, &mut self.core);

        let mut hasty = stayers.hasty.filter(|id| self.core.sessions().has(*id));
        if let Some(id) = hasty
            && stayers.hurry(around, id, &mut self.core)
        {
            stayers.hasty = None;
            hasty = None;
            self.leave(around, id);
        }

        let next_hasty = HASTY.filter(|_| hasty.is_none()).find(|id| !self.core.sessions().has(*id));
        for id in [SUBSCRIBER, TRACKER].into_iter().chain(next_hasty) {
            if let Some(stayers) = self.stayers.as_mut().filter(|_| !self.core.sessions().has(id)) {
                let requests = stayers.connect(around, id);
                self.connect(around, id, requests);
            }
        }

        if self.core.sessions().has(LISTENER) {
            let request = self.listener.act(around);
            self.core.handle(around.now_ms, LISTENER, Event::FromClient(&request));
        } else {
            let request = self.listener.connect(around);
            self.connect(around, LISTENER, request);
        }

        // The proxy's worker has a timeout too, like Sidekiq's.
        if around.now_ms - self.working_ms >= PATIENCE_MS && around.wire.rng.below(12) == 0 && !self.has_ended(WORKER) {
            self.leave(around, WORKER);
        }
        self.run_actions(around);
    }

    fn has_ended(&self, id: SessionId) -> bool {
        !self.core.sessions().has(id) || self.core.sessions().usage(id).has_ended
    }

    /// A client closes its connection, in order or with a reset.
    fn leave(&mut self, around: &mut Surroundings, id: SessionId) {
        if let Some(socket) = self.links.conn(LinkId::Session(id)) {
            around.check.relays.fates.note_left(socket, around.wire.now);
        }

        let event = if around.wire.rng.below(2) == 0 { Event::ClientEnded } else { Event::ClientGone };
        around
            .wire
            .tell(|| format!("the proxy's session {id} with {:?}: {event:?}", self.links.conn(LinkId::Session(id))));
        self.core.handle(around.now_ms, id, event);
        self.run_actions(around);
    }

    fn poll(&mut self, around: &mut Surroundings, id: SessionId) {
        if !self.core.sessions().has(id) {
            return;
        }

        let replies = self.core.sessions_mut().take_replies(id, Vec::new());
        if id == READER {
            self.reader.receive(around, &replies);
        } else if id == IDLER && replies.starts_with(b"-LOADING No primary") {
            around.find(LOGIN_GETS_ERROR);
        } else if id == LISTENER {
            self.listener.receive(around, &replies);
        } else if let (TRACKER, Some(stayers)) = (id, &mut self.stayers) {
            stayers.update_cache(around, &replies, self.core.sessions().is_closing(id));
        } else if let Some(stayers) = self.stayers.as_mut().filter(|_| id >= SUBSCRIBER) {
            if !replies.is_empty() {
                stayers.receive(id, &replies);
            }
        } else if id >= FIRST_CALLER {
            self.callers[id - FIRST_CALLER].receive(around, &replies);
        }
        if !replies.is_empty() {
            self.is_writing &= id != WRITER;
            around.check.counts.relayed_replies += 1;
            if id == WORKER && !self.has_ended(id) {
                self.working_ms = around.now_ms;
                self.core.handle(around.now_ms, id, Event::FromClient(&request(&["BRPOP"])));
            }
        }
        if self.core.sessions().is_closing(id) {
            self.core.handle(around.now_ms, id, Event::ClientGone);
        } else {
            self.send(around, LinkId::Session(id));
            self.shut_if_drained(around, id);
        }
        self.run_actions(around);
    }

    fn shut_if_drained(&mut self, around: &mut Surroundings, id: SessionId) {
        if let Some(socket) = self.links.conn(LinkId::Session(id))
            && self.core.sessions().is_drained(id)
            && !std::mem::replace(&mut self.sockets.get_mut(socket).is_shut, true)
        {
            around.wire.send(socket, Parcel::Relay(END_OF_INPUT.into()));
        }
    }

    fn send(&mut self, around: &mut Surroundings, link: LinkId) {
        if let Some(socket) = self.links.conn(link)
            && self.core.has_output(link)
        {
            let mut output = Vec::new();
            self.core.take_output(link, &mut output);
            if link == LinkId::Session(READER) && self.sockets.get_mut(socket).accepted_by.is_some() {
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
                    self.lost(around, channel, Event::TrunkLost("it has ended"));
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
            Action::Bypass(id) => self.tell_links(around, LinkEvent::Bypass(id)),
            Action::BeatTrunks => self.sockets.send_heartbeats(around),
            Action::Moving(count) => {
                around.wire.tell(|| format!("the proxy moves {count} sessions off a silent trunk"))
            }
            Action::Disconnect(link) => {
                if let (LinkId::Session(id), Some(stayers)) = (link, &mut self.stayers) {
                    stayers.note_end_of_link(id);
                }
                if let (LinkId::Session(id), Some(socket), Some(stayers)) =
                    (link, self.links.conn(link), &mut self.stayers)
                {
                    stayers.judge_closure(around, id, self.sockets.silent_ms(around.now_ms, socket));
                }
                self.tell_links(around, LinkEvent::Disconnect(link));
            }
            Action::Lapse(..) => around.note_lapse(),
            Action::AskHere(id, question) => self.questions.push_back((id, question.0, question.1)),
            Action::Found(_, epoch) => {
                self.has_clients = true;
                if let Some(stayers) = &mut self.stayers {
                    stayers.excuse_subscriber();
                }
                self.tell_links(around, LinkEvent::Replication(Some(epoch)));
            }
            Action::RunHere { id: id @ FIRST_CALLER.., requests, replies, .. } => {
                self.callers[id - FIRST_CALLER].receive(around, &replies);
                self.callers[id - FIRST_CALLER].leave_world(around, &requests);
            }
            Action::Learned(machines) => self.memory.machines = machines,
            Action::Served(epochs) => self.memory.epochs = epochs,
            Action::LeftInDoubt(text) => around.wire.tell(|| format!("relay {}: {text}", around.s)),
            Action::Note(text) => around.wire.tell(|| format!("relay {}: closes {text}", around.s)),
            // A client of the primary itself is outside this world.
            Action::RunHere { .. } | Action::Poll(_) | Action::Warn(_) | Action::Reach(..) => {}
        }
    }
}
