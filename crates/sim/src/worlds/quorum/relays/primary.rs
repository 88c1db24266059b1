//! The links of relays that a server serves. The real [`Sessions`] admit, fence, settle and close them.

use super::calls::{Request, number_in};
use super::fates::{AFTER_STALL_MS, Timeline};
use super::host::{Host, Link};
use super::session::Session;
use super::{ABANDON_MS, END_OF_INPUT, LATE_WRITE_RUNS, STALL_MS};
use super::{DEAD_RELAY_IS_SERVED, DEAD_TRUNK_IS_SERVED, IDLE_CLIENT_IS_LOST, OLD_WRITE_RUNS, WRITE_RUNS_TWICE};
use super::{Hearing, PROMISE_MS, ProcessId, Surroundings};
use crate::Time;
use crate::quorum::plan::pick;
use crate::quorum::store;
use crate::quorum::wire::{Parcel, Socket};
use node::sessions::{Action, CLOSED_ON_PURPOSE, Event, NoContact, Response, Sessions};
use relay::{Answer, Framer, Introduction, LinkDoubt, Refusal, Resolution, SessionToken, Tie};
use resp::{Out, Value};
use std::collections::{BTreeMap, BTreeSet};

/// The longest time that a parcel is under way without a cut: a queue, a lost packet, a retransmission and the way between two sites.
const UNDER_WAY_MS: u64 = 3000;
/// How long a worker waits for a job.
const JOB_WAITS_MS: [u64; 5] = [50, 300, 1000, 3500, 7000];
/// A proxy that has sent nothing for this long has missed a heartbeat.
const SILENT_MS: i64 = 400;
/// In one of this many worlds the servers want a socket for each link.
const NO_TRUNKS_ONE_IN: u64 = 4;

#[derive(Debug)]
pub struct Primary {
    pub sessions: Sessions<Socket, Socket>,
    /// By the numbers of their sockets.
    links: BTreeMap<u64, Link>,
    /// The sessions whose last link was closed in a lapse. A relay's next process uses the same addresses again.
    dropped: BTreeSet<(ProcessId, String)>,
    next_heartbeat_ms: i64,
    timeline: Timeline,
    /// The highest `STAMP` that has run.
    stamp: Time,
    /// The links that have got a message or a replay, which the commit gate has yet to see.
    listeners: Vec<Socket>,
}

impl Primary {
    pub fn new(run_id: String) -> Self {
        Self {
            sessions: Sessions::new(run_id),
            links: BTreeMap::new(),
            dropped: BTreeSet::new(),
            next_heartbeat_ms: 0,
            timeline: Timeline::default(),
            stamp: 0,
            listeners: Vec::new(),
        }
    }

    pub fn owns(&self, socket: Socket) -> bool {
        self.links.contains_key(&socket.number())
    }

    pub fn adopt(&mut self, socket: Socket, now_ms: i64) {
        self.links.insert(socket.number(), Link::new(socket, now_ms));
    }

    /// Calls the state machine, and carries its actions out.
    fn call<T>(
        &mut self,
        (around, hearing): (&mut Surroundings, &Hearing),
        caller: Option<Socket>,
        call: impl FnOnce(&mut Sessions<Socket, Socket>, i64, &mut Host) -> T,
    ) -> T {
        let now_ms = around.now_ms;
        let mut closed = Vec::new();
        let mut host = Host { links: &mut self.links, closed: &mut closed, around, hearing, caller, restored: None };
        let result = call(&mut self.sessions, now_ms, &mut host);

        while let Some(action) = self.sessions.poll() {
            match action {
                Action::Beat(socket) => around.wire.send(socket, Parcel::Relay(relay::BEAT.into())),
                Action::BeatTrunks => self.send_heartbeats(around),
                Action::BeatTrunk(trunk) => around.wire.send(trunk, Parcel::Relay(relay::BEAT.into())),
                Action::BeatLink(link) => self.send_frames(around, link, |session| session.framer.heartbeat()),
                Action::Settle(link, offset) => self.send_frames(around, link, |session| session.settle(offset)),
                Action::Abandon(carrier) => {
                    around.wire.abort(carrier);
                    self.lose(around, carrier);
                }
                Action::Hearing { carrier, is_unheard, .. } => {
                    around.wire.tell(|| format!("server {}: {carrier:?} is unheard: {is_unheard}", around.s));
                    around.check.counts.silent_proxies += u64::from(is_unheard);
                    // A proxy has less than a second to show itself after a stall, which a slow or lossy link may not allow.
                    let is_hurried = around.now_ms - hearing.woke.0 <= AFTER_STALL_MS && around.plan.delays_packets();
                    if is_unheard && !is_hurried {
                        around.judge_disturbance();
                    }
                }
                Action::Lapsed { relay, links } => {
                    around.wire.tell(|| format!("server {}: closes {links:?} of the relay {}", around.s, relay.0));
                    for link in closed.iter().filter(|link| links.contains(&link.socket)) {
                        let relay = around.check.relays.peer_of(link.socket, around.wire);
                        let address = link.session.as_ref().and_then(|session| session.address.clone());
                        self.dropped.extend(address.map(|address| (relay, address)));
                    }

                    // A relay that repeats a handshake begins a new term, which may overtake the end of the first link.
                    if !links.iter().all(|link| around.check.relays.fates.was_left(*link)) {
                        around.note_lapse();
                    }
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
            if around.relaying().has_big_reads {
                self.begin_leaving(around, socket);
            }
            self.lose(around, socket);
            return None;
        };
        // The parcel may have been waiting when this server closed the link. A busy notice comes with its link's end.
        let link = self.links.get(&socket.number())?;
        if link.session.is_some() && !around.wire.is_open(socket) {
            return None;
        }

        // A channel outlasts no trunk, although its parcels are independent here.
        let carrier = around.wire.trunk_of(socket).unwrap_or(socket);
        let Some(carrier) = self.links.get_mut(&carrier.number()) else {
            around.wire.abort(socket);
            self.lose(around, socket);
            return None;
        };
        carrier.parcels += 1;
        carrier.heard_ms = around.now_ms;
        carrier.has_heartbeats |= carrier.is_trunk && bytes == relay::BEAT;

        let link = self.links.get_mut(&socket.number())?;
        if link.is_trunk && !std::mem::replace(&mut link.gets_heartbeats, true) {
            around.wire.send(socket, Parcel::Relay(relay::BEAT.into()));
        }

        if bytes == END_OF_INPUT {
            self.links.remove(&socket.number());
            around.wire.close(socket);
            None
        } else if link.session.as_ref().is_some_and(|session| session.is_unheard) || !link.postponed.is_empty() {
            link.postponed.push(bytes);
            None
        } else {
            self.run(around, hearing, socket, &bytes)
        }
    }

    /// The peer has ended a connection. The sessions that it has carried run the requests that they have.
    fn begin_leaving(&mut self, around: &mut Surroundings, socket: Socket) {
        for link in self.links.values_mut() {
            let is_channel = around.wire.trunk_of(link.socket) == Some(socket) && around.wire.is_open(link.socket);
            if (is_channel || link.socket == socket)
                && let Some(session) = &mut link.session
            {
                session.is_leaving = true;
                if !is_channel {
                    session.framer.note_client_gone();
                }
            }
        }
    }

    /// A connection has ended, and with a trunk its channels. A session that is leaving stays while it has requests to run.
    fn lose(&mut self, around: &mut Surroundings, socket: Socket) {
        self.links.retain(|_, link| {
            if link.socket != socket && around.wire.trunk_of(link.socket) != Some(socket) {
                return true;
            }

            around.wire.abandon(link.socket);
            link.session.as_mut().is_some_and(|session| session.is_leaving && session.outlast_link(around))
        });
    }

    fn run(&mut self, around: &mut Surroundings, hearing: &Hearing, socket: Socket, bytes: &[u8]) -> Option<String> {
        self.links.get_mut(&socket.number())?.received += bytes.len() as u64;

        let (mut out, mut rest, mut busy) = (Out::default(), bytes.strip_prefix(relay::BEAT).unwrap_or(bytes), None);
        let mut has_call = false;
        while let Some((request, len)) = resp::parse_value(rest).expect("a relay sends whole requests") {
            let words: Vec<&[u8]> = request.elements().iter().filter_map(Value::as_bytes).collect();
            match words[..] {
                [
                    b"GET" | b"PUT" | b"SAY" | b"POP" | b"USE" | b"BEGIN" | b"QUEUE" | b"COMMIT" | b"LISTEN"
                    | b"IGNORE" | b"TAIL" | b"WATCH",
                    ..,
                ] => {
                    let end = self.links[&socket.number()].received - (rest.len() - len) as u64;
                    self.session(socket).push_request(&rest[..len], end);
                    has_call = true;
                }
                [b"CLIENT", b"RELAY", b"where", ..] => {
                    self.links.get_mut(&socket.number()).expect("the link is open").is_watch = true;
                    self.fence(around, hearing, &words[4..]);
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
                [b"BRPOP"] => {
                    self.session(socket).job_at = Some(around.wire.now + pick(&mut around.wire.rng, &JOB_WAITS_MS))
                }
                [b"TRACK"] if !around.relaying().redirects_invalidations => {
                    self.session(socket).track();
                    out.ok();
                }
                [name @ (b"SUBSCRIBE" | b"TRACK")] => {
                    self.session(socket).bind(name == b"TRACK");
                    out.ok();
                }
                [b"STAMP", number] => {
                    let number: Time = number_in(number).expect("it is a time");
                    around.wire.tell(|| format!("server {}: runs the stamp {number} of {socket:?}", around.s));
                    if number < self.stamp && self.session(socket).is_covered {
                        around.find(LATE_WRITE_RUNS);
                    }
                    self.stamp = self.stamp.max(number);
                    out.ok();
                }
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
                    // A proxy keeps its links for longer, and `STAMP` checks what it promises instead.
                    let is_tied = self.session(socket).is_covered && self.session(socket).address.is_some();
                    if is_tied && around.wire.now - since > PROMISE_MS as u64 + UNDER_WAY_MS {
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
        self.deliver_replay(around, socket);
        busy
    }

    fn deliver_replay(&mut self, around: &Surroundings, socket: Socket) {
        let Some(Link { session: Some(session), .. }) = self.links.get_mut(&socket.number()) else { return };
        let replay = std::mem::take(&mut session.replay);
        if !replay.is_empty() {
            session.deliver(around, &replay);
            self.listeners.push(socket);
        }
    }

    /// The try with this number has published, and its message is in the stream.
    pub fn publish(&mut self, around: &mut Surroundings, number: u32) {
        around.check.relays.published.insert(number, around.server().store.version);

        let channel = store::channel_of(number);
        let mut message = Vec::new();
        resp::encode_command(&mut message, [&b"message"[..], &[channel as u8], &number.to_le_bytes()].into_iter());
        for link in self.links.values_mut().filter(|link| around.wire.is_open(link.socket)) {
            if let Some(session) = link.session.as_mut().filter(|session| session.channels[channel]) {
                session.deliver(around, &message);
                self.listeners.push(link.socket);
            }
        }
    }

    /// A link that has got one more message or replay.
    pub fn next_listener(&mut self) -> Option<Socket> {
        self.listeners.pop()
    }

    fn fence(&mut self, around: &mut Surroundings, hearing: &Hearing, words: &[&[u8]]) {
        let links = self.links.len();
        for tag in relay::proxy::Question::parse(words.iter().copied()).expect("it is well-formed").fences {
            self.handle(around, hearing, Event::Fence(tag));
        }
        around.check.counts.fenced_links += (links - self.links.len()) as u64;
    }

    /// Begins the next request of any link that belongs to a caller.
    pub(super) fn next_request(&mut self, around: &mut Surroundings, hearing: &Hearing) -> Option<(Socket, Request)> {
        let (socket, request, was_popping) = self.links.values_mut().find_map(|link| {
            let session =
                link.session.as_mut().filter(|session| session.is_leaving || around.wire.is_open(link.socket))?;
            let was_popping = session.is_popping();
            Some((link.socket, session.next_request(around)?, was_popping))
        })?;

        if was_popping {
            self.judge_element(around, hearing, socket);
        }
        Some((socket, request))
    }

    /// A blocked command gets an element. A server is heard over any connection, and a proxy over the link's carrier.
    fn judge_element(&mut self, around: &mut Surroundings, hearing: &Hearing, socket: Socket) {
        let session = self.session(socket);
        if !session.is_covered {
            return;
        }

        if session.address.is_none() {
            around.judge_element(hearing, socket, self.heard_ms_of_carrier(around, socket), PROMISE_MS);
        } else if let Some(heard_ms) = hearing.seems_alive_until_ms(around.check.relays.peer_of(socket, around.wire)) {
            around.judge_element(hearing, socket, heard_ms, around.promise_for_closed_session());
        }
    }

    fn heard_ms_of_carrier(&self, around: &Surroundings, socket: Socket) -> i64 {
        let carrier = around.wire.trunk_of(socket).unwrap_or(socket);
        self.links.get(&carrier.number()).expect("a channel ends with its trunk").heard_ms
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
        self.send_frames(around, socket, |session| session.release(count));
    }

    /// Sends what `make` returns, if the link is still there and that is not empty.
    fn send_frames(&mut self, around: &mut Surroundings, socket: Socket, make: impl FnOnce(&mut Session) -> Vec<u8>) {
        let session = self.links.get_mut(&socket.number()).and_then(|link| link.session.as_mut());
        if let Some(frames) = session.map(make).filter(|frames| !frames.is_empty()) {
            around.check.relays.fates.note_sent(socket, around.wire.now, &self.timeline);
            around.wire.send(socket, Parcel::Relay(frames));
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
        (token, doubt): (&SessionToken, &LinkDoubt),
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
        if link.session.is_none() {
            return around.wire.send(socket, Parcel::Relay(out.buf));
        }

        let received = link.received;
        let stream_end = around.end_of_messages();
        self.send_frames(around, socket, |session| {
            session.framer.note_executed(received);
            session.frame(&mut out, stream_end);
            out.buf
        });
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
        let (response, restored) = self.call((around, hearing), Some(socket), |sessions, now_ms, host| {
            let response = sessions.introduce(now_ms, introduction, host).expect("these worlds have no passwords");
            (response, host.restored.take())
        });
        let Response { answer, replay } = response;
        answer.encode(out);

        if let Some(doubt) = &doubt {
            match &answer {
                Answer::Relaying { resolution: Some(found), .. } => around.judge_verdict(doubt, Ok(found.as_ref())),
                Answer::Gone(why) | Answer::Later(why) => around.judge_verdict(doubt, Err(why.clone())),
                Answer::Relaying { .. } | Answer::NeedsScripts(_) | Answer::Lapsed => {}
                Answer::Follows(_) | Answer::Denied(_) => {}
            }
        }

        let dropped = address.clone().map(|address| (around.check.relays.peer_of(socket, around.wire), address));
        let was_dropped = dropped.as_ref().is_some_and(|session| self.dropped.contains(session));
        // A server whose commit quorum has ended ties no links, so it cannot explain a lost one by a lapse.
        if was_dropped && around.member().group().is_some() && answer == Answer::Gone(CLOSED_ON_PURPOSE.into()) {
            around.find(IDLE_CLIENT_IS_LOST);
        }

        let Answer::Relaying { grant, has_messages, .. } = answer else { return };
        if let Some(session) = &dropped {
            around.check.counts.returned_sessions += u64::from(self.dropped.remove(session));
        }

        let link = self.links.get_mut(&socket.number()).expect("the link is open");
        let framer = Framer::new(link.received, out.buf.len());
        let token = restored.expect("the link has become the session");
        let session = link.session.insert(Session::new(framer, token, grant, around.wire.now, link.received));
        session.is_covered = group.is_some() && (address.is_some() || grant.is_some());
        session.address = address;
        if has_messages {
            session.promise_messages();
            around.check.counts.replays += u64::from(!replay.is_empty());
            session.replay = replay;
        }
        if let Some(grant) = grant {
            around.check.relays.fates.note_tag(grant.tag, socket);
        }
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
        let ended = self.links.values().map(|link| link.socket).filter(|socket| !around.wire.is_open(*socket));
        for socket in ended.collect::<Vec<_>>() {
            self.lose(around, socket);
        }
        for link in self.links.values_mut().filter(|link| !link.has_heartbeats && link.heard_ms != around.now_ms) {
            if around.wire.acknowledges(link.socket) {
                link.heard_ms = around.now_ms;
            }
        }
        if around.now_ms >= self.next_heartbeat_ms {
            self.next_heartbeat_ms = around.now_ms + 1000;
            self.send_heartbeats(around);
        }

        self.timeline.note(around.wire.now, around.member().offset(), around.server().script_key.is_some());
        self.handle(around, hearing, Event::RoundEnds);
        if around.member().is_replica() {
            self.dropped.clear();
            self.timeline = Timeline::default();
            return self.hand_sessions_back(around);
        }

        // Most links are idle in a round, and those cost no lookup.
        let mut with_work = Vec::new();
        let mut waiting_at_ends = Vec::new();
        for link in self.links.values() {
            let Some(session) = link.session.as_ref().filter(|session| !session.is_leaving) else { continue };
            self.judge_link(around, hearing, link.socket, session);
            if session.owes_stream_ends {
                waiting_at_ends.push(link.socket);
            }
            if !link.postponed.is_empty() || session.job_at.is_some_and(|at| at <= around.wire.now) {
                with_work.push(link.socket);
            }
        }

        let stream_end = around.end_of_messages();
        for socket in waiting_at_ends {
            self.send_frames(around, socket, |session| session.name_stream_ends(stream_end));
        }
        for socket in with_work {
            if !self.session(socket).is_unheard {
                self.serve(around, hearing, socket);
            }
        }
    }

    /// Checks that a link does not outlast its relay.
    fn judge_link(&self, around: &mut Surroundings, hearing: &Hearing, socket: Socket, session: &Session) {
        let now_ms = around.now_ms;
        let Session { is_covered: true, address, .. } = session else { return };
        let relay = around.check.relays.peer_of(socket, around.wire);

        if address.is_none() {
            if now_ms - self.heard_ms_of_carrier(around, socket) > ABANDON_MS && now_ms - hearing.woke.0 > STALL_MS {
                around.find(DEAD_RELAY_IS_SERVED);
            }
        } else if hearing.has_lost(relay, now_ms) && hearing.seems_alive_until_ms(relay) < Some(now_ms - PROMISE_MS) {
            around.find(DEAD_RELAY_IS_SERVED);
        } else if around.is_long_dead(socket) {
            around.find(DEAD_TRUNK_IS_SERVED);
        }
    }

    /// Runs what a link has brought while it was unheard, and sometimes gives its worker a job.
    fn serve(&mut self, around: &mut Surroundings, hearing: &Hearing, socket: Socket) {
        let link = self.links.get_mut(&socket.number()).expect("the link is open");
        for bytes in std::mem::take(&mut link.postponed) {
            self.run(around, hearing, socket, &bytes);
        }

        if self.session(socket).job_at.is_none_or(|at| around.wire.now < at) {
            return;
        }

        // A job that comes just after the promise has run out shows the most.
        let is_silent = around.now_ms - self.heard_ms_of_carrier(around, socket) >= SILENT_MS;
        if is_silent && around.wire.rng.below(2) == 0 {
            self.session(socket).job_at = Some(around.wire.now + PROMISE_MS as u64);
            return;
        }

        self.judge_element(around, hearing, socket);
        self.session(socket).job_at = None;
        let mut job = Out::default();
        job.ok();
        self.send(around, socket, job);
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
