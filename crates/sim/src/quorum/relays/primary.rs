//! The links of relays that a server serves. The real [`Sessions`] admit, fence, settle and close them.

use super::calls::Request;
use super::host::{Host, Link};
use super::session::Session;
use super::{
    DEAD_RELAY_IS_SERVED, DEAD_TRUNK_IS_SERVED, Hearing, IDLE_CLIENT_IS_LOST, OLD_WRITE_RUNS, PROMISE_MS, ProcessId,
    Surroundings, WRITE_RUNS_TWICE,
};
use crate::Time;
use crate::quorum::store;
use crate::quorum::wire::{Parcel, Socket};
use node::sessions::{Action, CLOSED_ON_PURPOSE, Event, NoContact, Sessions};
use relay::{Answer, Doubt, Framer, Introduction, Refusal, Resolution, SessionToken, Tie};
use resp::{Out, Value};
use std::collections::{BTreeMap, BTreeSet};

/// The longest time that a parcel is under way without a cut: a queue, a lost packet, a retransmission and the way between two sites.
const UNDER_WAY_MS: u64 = 3000;
/// A worker gets a job in one of this many rounds.
const JOB_ONE_IN: u64 = 50;
/// In one of this many worlds the servers want a socket for each link.
const NO_TRUNKS_ONE_IN: u64 = 4;

#[derive(Debug)]
pub struct Primary {
    pub sessions: Sessions<Socket>,
    /// By the numbers of their sockets.
    links: BTreeMap<u64, Link>,
    /// The sessions whose last link was closed in a lapse. A relay's next process uses the same addresses again.
    dropped: BTreeSet<(ProcessId, String)>,
    next_heartbeat_ms: i64,
}

impl Primary {
    pub fn new(run_id: String) -> Self {
        Self { sessions: Sessions::new(run_id), links: BTreeMap::new(), dropped: BTreeSet::new(), next_heartbeat_ms: 0 }
    }

    pub fn owns(&self, socket: Socket) -> bool {
        self.links.contains_key(&socket.number())
    }

    pub fn adopt(&mut self, socket: Socket) {
        self.links.insert(socket.number(), Link::new(socket));
    }

    /// Calls the state machine, and carries its actions out.
    fn call<T>(
        &mut self,
        (around, hearing): (&mut Surroundings, &Hearing),
        caller: Option<Socket>,
        call: impl FnOnce(&mut Sessions<Socket>, i64, &mut Host) -> T,
    ) -> T {
        let now_ms = around.now_ms;
        let mut closed = Vec::new();
        let mut host = Host { links: &mut self.links, closed: &mut closed, around, hearing, caller, restored: None };
        let result = call(&mut self.sessions, now_ms, &mut host);

        while let Some(action) = self.sessions.poll() {
            match action {
                Action::Beat(socket) => around.wire.send(socket, Parcel::Relay(relay::BEAT.into())),
                Action::BeatTrunks => self.send_heartbeats(around),
                Action::Settle(offset) => self.settle(around, offset),
                Action::Lapsed { links, .. } => {
                    for link in closed.iter().filter(|link| links.contains(&link.socket)) {
                        let relay = around.check.relays.peer_of(link.socket, around.wire);
                        let address = link.session.as_ref().and_then(|session| session.address.clone());
                        self.dropped.extend(address.map(|address| (relay, address)));
                    }
                    around.note_lapse();
                }
            }
        }
        result
    }

    pub(super) fn handle(&mut self, around: &mut Surroundings, hearing: &Hearing, event: Event) {
        self.call((around, hearing), None, |sessions, now_ms, host| sessions.handle(now_ms, event, host));
    }

    /// Runs the requests of a parcel. Returns the run ID of a busy notice, which the server's relay must hear of too.
    pub(super) fn read(
        &mut self,
        around: &mut Surroundings,
        hearing: &Hearing,
        socket: Socket,
        parcel: Parcel,
    ) -> Option<String> {
        let Parcel::Relay(bytes) = parcel else {
            self.links.remove(&socket.number());
            return None;
        };
        // The parcel may have been waiting when this server closed the link. A busy notice comes with its link's end.
        let link = self.links.get_mut(&socket.number())?;
        if link.session.is_some() && !around.wire.is_open(socket) {
            return None;
        }

        link.received += bytes.len() as u64;
        if let Some(session) = &mut link.session {
            session.is_in_use = true;
        }
        if link.is_trunk && !std::mem::replace(&mut link.gets_heartbeats, true) {
            around.wire.send(socket, Parcel::Relay(relay::BEAT.into()));
        }

        let (mut out, mut rest, mut busy) = (Out::default(), bytes.strip_prefix(relay::BEAT).unwrap_or(&bytes), None);
        let mut has_call = false;
        while let Some((request, len)) = resp::parse_value(rest).expect("a relay sends whole requests") {
            let words: Vec<&[u8]> = request.elements().iter().filter_map(Value::as_bytes).collect();
            match words[..] {
                [b"GET" | b"PUT" | b"POP" | b"BEGIN" | b"COMMIT", ..] => {
                    let end = self.links[&socket.number()].received - (rest.len() - len) as u64;
                    self.session(socket).push_request(&rest[..len], end);
                    has_call = true;
                }
                [b"CLIENT", b"RELAY", b"where", ..] => {
                    self.links.get_mut(&socket.number()).expect("the link is open").is_watch = true;
                    node::proxies::whereabouts(around.member(), around.server().now, String::new()).encode(&mut out);
                }
                [b"REPLCONF", b"relay", ..] | [b"CLIENT", b"relay", b"session", ..] => {
                    self.introduce((around, hearing), socket, &words[1..], &mut out)
                }
                [b"REPLCONF", b"relay-contact", tie, _, run_id] => {
                    self.open_contact((around, hearing), socket, (tie, run_id), &mut out)
                }
                [b"REPLCONF", b"relay-busy", run_id] => {
                    let run_id = busy.insert(String::from_utf8_lossy(run_id).into_owned());
                    self.handle(around, hearing, Event::Busy(run_id));
                }
                [b"REPLCONF", b"relay-trunk", ..] | [b"CLIENT", b"RELAY", b"trunk", ..] => {
                    self.open_trunk(around, socket, &mut out)
                }
                [b"BRPOP"] => self.session(socket).is_blocked = true,
                [b"READ", number] => out.raw(&[number, b"\n"].concat()),
                [b"WRITE", sent_at] => {
                    // A write that no primary had got may wait for the next link.
                    let sent_at: Time = str::from_utf8(sent_at).unwrap().parse().unwrap();
                    let address = self.session(socket).address.clone().unwrap_or_default();
                    if !around.check.relays.writes.insert((address, sent_at)) {
                        around.find(WRITE_RUNS_TWICE);
                    }
                    let forwarded_at = sent_at.max(self.session(socket).began_at);
                    // A slow command delays what waits in the socket, and no other write can overtake that meanwhile.
                    let since = if hearing.was_frozen { forwarded_at } else { forwarded_at.max(hearing.woke.1) };
                    if self.session(socket).is_covered && around.wire.now - since > PROMISE_MS as u64 + UNDER_WAY_MS {
                        around.find(OLD_WRITE_RUNS);
                    }
                    out.ok();
                }
                _ => out.ok(),
            }
            rest = &rest[len..];
        }
        if let Some(Link { session: Some(session), received, .. }) = self.links.get_mut(&socket.number())
            && !has_call
        {
            session.executed = *received;
        }
        self.send(around, socket, out);
        busy
    }

    /// Begins the next request of any link that is a call or `BEGIN`.
    pub fn next_request(&mut self, around: &mut Surroundings) -> Option<(Socket, Request)> {
        for link in self.links.values_mut() {
            if around.wire.is_open(link.socket)
                && let Some(request) = link.session.as_mut().and_then(|session| session.next_request(around))
            {
                return Some((link.socket, request));
            }
        }
        None
    }

    /// See [`Session::answer`].
    pub fn answer(&mut self, around: &Surroundings, socket: Socket, run: u32, answer: Option<store::Value>) {
        self.session(socket).answer(around, run, answer);
    }

    /// See [`Session::answer_write`].
    pub fn answer_write(
        &mut self,
        around: &mut Surroundings,
        socket: Socket,
        answer: (u32, store::Value),
        effect_bytes: usize,
    ) -> Vec<u8> {
        self.session(socket).answer_write(around, answer, effect_bytes)
    }

    /// The commit gate has released so many replies of a link.
    pub fn release(&mut self, around: &mut Surroundings, socket: Socket, count: usize) {
        if let Some(Link { session: Some(session), .. }) = self.links.get_mut(&socket.number()) {
            around.wire.send(socket, Parcel::Relay(session.release(count)));
        }
    }

    fn take_links(&mut self, is_taken: impl Fn(&Link) -> bool) -> Vec<Link> {
        let numbers: Vec<u64> =
            self.links.iter().filter(|(_, link)| is_taken(link)).map(|(number, _)| *number).collect();
        numbers.iter().filter_map(|number| self.links.remove(number)).collect()
    }

    /// Resolves the doubt of a session of this server's own relay.
    pub(super) fn resolve_own(
        &mut self,
        (around, hearing): (&mut Surroundings, &Hearing),
        (token, doubt): (&SessionToken, &Doubt),
    ) -> Result<Resolution, Refusal> {
        let found = self
            .call((around, hearing), None, |sessions, now_ms, host| sessions.resolve_own(now_ms, (token, doubt), host));
        around.judge_verdict(doubt, found.as_ref().map_err(ToString::to_string));
        found
    }

    fn session(&mut self, socket: Socket) -> &mut Session {
        let link = self.links.get_mut(&socket.number()).expect("the link is open");
        link.session.as_mut().expect("a relay forwards nothing before the handshake has ended")
    }

    fn send(&mut self, around: &mut Surroundings, socket: Socket, mut out: Out) {
        let Some(link) = self.links.get_mut(&socket.number()).filter(|_| !out.buf.is_empty()) else { return };
        if let Some(session) = &mut link.session {
            session.framer.note_executed(link.received);
            session.frame(&mut out);
        }
        around.wire.send(socket, Parcel::Relay(out.buf));
    }

    fn introduce(
        &mut self,
        (around, hearing): (&mut Surroundings, &Hearing),
        socket: Socket,
        words: &[&[u8]],
        out: &mut Out,
    ) {
        let introduction = Introduction::parse(words).expect("it is well-formed");
        let Introduction { address, group, doubt, .. } = introduction.clone();
        let (answer, restored) = self.call((around, hearing), Some(socket), |sessions, now_ms, host| {
            let answer = sessions.introduce(now_ms, introduction, host).expect("these worlds have no passwords");
            (answer, host.restored.take())
        });
        answer.encode(out);

        if let Some(doubt) = &doubt {
            match &answer {
                Answer::Relaying { resolution: Some(found), .. } => around.judge_verdict(doubt, Ok(found)),
                Answer::Gone(why) | Answer::Later(why) => around.judge_verdict(doubt, Err(why.clone())),
                Answer::Relaying { .. } | Answer::NeedsScripts(_) | Answer::Lapsed => {}
                Answer::Follows(_) | Answer::Denied(_) => {}
            }
        }

        let dropped = address.clone().map(|address| (around.check.relays.peer_of(socket, around.wire), address));
        let was_dropped = dropped.as_ref().is_some_and(|session| self.dropped.contains(session));
        if was_dropped && answer == Answer::Gone(CLOSED_ON_PURPOSE.into()) {
            around.find(IDLE_CLIENT_IS_LOST);
        }

        let Answer::Relaying { grant, .. } = answer else { return };
        if let Some(session) = &dropped {
            around.check.counts.returned_sessions += u64::from(self.dropped.remove(session));
        }

        let link = self.links.get_mut(&socket.number()).expect("the link is open");
        let framer = Framer::new(link.received, out.buf.len());
        let token = restored.expect("the link has become the session");
        let session = link.session.insert(Session::new(framer, token, grant, around.wire.now, link.received));
        session.is_covered = group.is_some() && address.is_some();
        session.address = address;
    }

    fn open_trunk(&mut self, around: &Surroundings, socket: Socket, out: &mut Out) {
        if around.plan.seed % NO_TRUNKS_ONE_IN == NO_TRUNKS_ONE_IN - 1 {
            return out.error(relay::NO_TRUNK.as_bytes());
        }

        self.links.get_mut(&socket.number()).expect("the link is open").is_trunk = true;
        out.ok();
    }

    fn open_contact(
        &mut self,
        world: (&mut Surroundings, &Hearing),
        socket: Socket,
        (tie, run_id): (&[u8], &[u8]),
        out: &mut Out,
    ) {
        let tie = Tie::parse(tie).expect("it is well-formed");
        match self
            .call(world, Some(socket), |sessions, now_ms, host| sessions.open_contact(now_ms, (tie, run_id), host))
        {
            Ok(()) => out.ok(),
            Err(NoContact::Lapsed) => Answer::Lapsed.encode(out),
            Err(NoContact::Untied) => out.error(b"ERR no primary"),
        }
    }

    fn send_heartbeats(&self, around: &mut Surroundings) {
        for trunk in self.links.values().filter(|link| link.gets_heartbeats) {
            around.wire.send(trunk.socket, Parcel::Relay(relay::BEAT.into()));
        }
    }

    pub(super) fn end_round(&mut self, around: &mut Surroundings, hearing: &Hearing) {
        self.links.retain(|_, link| around.wire.is_open(link.socket));
        if around.now_ms >= self.next_heartbeat_ms {
            self.next_heartbeat_ms = around.now_ms + 1000;
            self.send_heartbeats(around);
        }

        self.handle(around, hearing, Event::RoundEnds);
        if around.member().is_replica() {
            self.dropped.clear();
            return self.hand_sessions_back(around);
        }

        let sockets: Vec<Socket> =
            self.links.values().filter(|link| link.session.is_some()).map(|link| link.socket).collect();
        for socket in sockets {
            let session = self.session(socket);
            if session.is_covered && hearing.has_lost(around.check.relays.peer_of(socket, around.wire), around.now_ms) {
                around.find(DEAD_RELAY_IS_SERVED);
            }
            // A relay that never got the handshake's answer may have no contact, but it has forwarded nothing either.
            if session.is_covered && session.is_in_use && around.is_long_dead(socket) {
                around.find(DEAD_TRUNK_IS_SERVED);
            }
            if session.is_blocked && around.wire.rng.below(JOB_ONE_IN) == 0 {
                session.is_blocked = false;
                let mut job = Out::default();
                job.ok();
                self.send(around, socket, job);
            }
        }
    }

    fn settle(&mut self, around: &mut Surroundings, offset: u64) {
        for link in self.links.values_mut() {
            let frame = link.session.as_mut().map(|session| session.settle(offset)).unwrap_or_default();
            if !frame.is_empty() {
                around.wire.send(link.socket, Parcel::Relay(frame));
            }
        }
    }

    fn hand_sessions_back(&mut self, around: &mut Surroundings) {
        // Trunks and watches outlast the server's role. The commit gate decides first about the replies that it holds.
        let leaves = |link: &Link| {
            !link.is_trunk && !link.is_watch && !link.session.as_ref().is_some_and(Session::has_unsent_replies)
        };

        for Link { socket, session, .. } in self.take_links(leaves) {
            if let Some(report) = session.and_then(Session::finish) {
                around.wire.send(socket, Parcel::Relay(report));
            }
            around.wire.close(socket);
        }
    }
}
