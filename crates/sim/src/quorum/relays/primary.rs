//! The links of relays that a server serves. It answers their handshakes as the real one does.

use super::calls::{Reply, Request, number_in};
use super::session::Session;
use super::{
    DEAD_RELAY_IS_SERVED, DEAD_TRUNK_IS_SERVED, Hearing, IDLE_CLIENT_IS_LOST, OLD_WRITE_RUNS, PROMISE_MS, ProcessId,
    Surroundings, WRITE_RUNS_TWICE,
};
use crate::Time;
use crate::quorum::store::{self, Command};
use crate::quorum::wire::{Parcel, Socket};
use member::Member;
use node::sessions::Receipts;
use relay::mutants::{Mutant, breaks};
use relay::{Answer, Contacts, Duty, Framer, HostPort, Introduction, Support, Tie, Traffic};
use relay::{Doubt, Grant, Resolution, Tag, Unproven};
use resp::{Out, Value};
use std::collections::{BTreeMap, BTreeSet};

/// The longest time that a parcel is under way without a cut: a queue, a lost packet, a retransmission and the way between two sites.
const UNDER_WAY_MS: u64 = 3000;
/// A worker gets a job in one of this many rounds.
const JOB_ONE_IN: u64 = 50;
/// How long a winner keeps the backlog that it has found, and the size of the smallest backlog.
const KEEP_MS: i64 = 10_000;
const BACKLOG_BYTES_MIN: u64 = 16 << 10;
/// In one of this many worlds the servers want a socket for each link.
const NO_TRUNKS_ONE_IN: u64 = 4;

#[derive(Debug)]
struct Link {
    socket: Socket,
    received: u64,
    session: Option<Session>,
    is_trunk: bool,
    /// A proxy asks for the primary over it.
    is_watch: bool,
    /// It is a trunk on which the relay has opened a channel.
    gets_heartbeats: bool,
}

#[derive(Debug)]
pub struct Primary {
    run_id: String,
    pub contacts: Contacts<Socket>,
    /// By the numbers of their sockets.
    links: BTreeMap<u64, Link>,
    /// The sessions whose last link was closed in a lapse. A relay's next process uses the same addresses again.
    dropped: BTreeSet<(ProcessId, String)>,
    next_heartbeat_ms: i64,
    receipts: Receipts,
}

struct Received<'a> {
    links: &'a BTreeMap<u64, Link>,
    hearing: &'a Hearing,
    member: &'a Member,
}

impl Traffic<Socket> for Received<'_> {
    fn of_link(&self, socket: Socket) -> Option<u64> {
        self.links.get(&socket.number()).map(|link| link.received)
    }

    fn of_replica(&self, (host, port): &HostPort, opened_ms: i64) -> Option<u64> {
        let replicas = self.member.replicas();
        let is_at = |id| replicas.contact(id).is_some_and(|contact| contact.ip() == host && contact.port == *port);
        let (id, _) = replicas.iter().find(|(id, _)| is_at(*id))?;
        let (first_ms, parcels) = *self.hearing.parcels.get(&id.number)?;
        (first_ms <= opened_ms).then_some(parcels)
    }
}

impl Primary {
    pub fn new(run_id: String) -> Self {
        Self {
            run_id,
            contacts: Contacts::default(),
            links: BTreeMap::new(),
            dropped: BTreeSet::new(),
            next_heartbeat_ms: 0,
            receipts: Receipts::default(),
        }
    }

    pub fn owns(&self, socket: Socket) -> bool {
        self.links.contains_key(&socket.number())
    }

    pub fn adopt(&mut self, socket: Socket) {
        self.links.insert(
            socket.number(),
            Link { socket, received: 0, session: None, is_trunk: false, is_watch: false, gets_heartbeats: false },
        );
    }

    pub fn begin_round(&mut self, around: &mut Surroundings, busy_ms: i64) {
        self.contacts.begin_round(around.now_ms, busy_ms);
        self.do_duties(around);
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
                    self.introduce(around, socket, &words[1..], &mut out)
                }
                [b"REPLCONF", b"relay-contact", tie, _, run_id] => {
                    self.open_contact(around, socket, tie, run_id, &mut out)
                }
                [b"REPLCONF", b"relay-busy", run_id] => {
                    let run_id = busy.insert(String::from_utf8_lossy(run_id).into_owned());
                    self.contacts.hear_busy(around.now_ms, run_id);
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

    /// Closes the link with this tag, if it is here.
    fn fence(&mut self, around: &mut Surroundings, tag: Tag) {
        let has_tag = |link: &Link| link.session.as_ref().is_some_and(|session| session.tag == Some(tag));
        if !breaks(Mutant::ResolvesWithoutFence) {
            for link in self.take_links(has_tag) {
                around.wire.close(link.socket);
            }
        }
    }

    pub fn resolve(&mut self, around: &mut Surroundings, doubt: &Doubt) -> Result<Resolution, Unproven> {
        self.fence(around, doubt.tag);
        let server = around.server();
        if server.has_script {
            return Err(Unproven::NotYet);
        }

        let mut reads = 0;
        let mut read_again = |args: &resp::Args| {
            let call = number_in(&args[1])?;
            let Command::Get(key) = around.command_of(call) else { return None };
            let mut out = Out::default();
            Reply { call, run: None, answer: Some(server.store.values[key]) }.encode(&mut out);
            reads += 1;
            Some(out)
        };
        let found = self.receipts.resolve(around.now_ms, server.member, (doubt, doubt.tag.owner(b"")), &mut read_again);
        around
            .wire
            .tell(|| format!("server {}: {doubt:?}: {:?}", around.s, found.as_ref().map(|found| found.executed)));

        around.check.counts.reads_again += reads;
        let resolution = found?;
        around.check.counts.resolutions += 1;
        around.judge_restored(&resolution.replies);
        Ok(resolution)
    }

    fn session(&mut self, socket: Socket) -> &mut Session {
        let link = self.links.get_mut(&socket.number()).expect("the link is open");
        link.session.as_mut().expect("a relay forwards nothing before the handshake has ended")
    }

    fn send(&mut self, around: &mut Surroundings, socket: Socket, mut out: Out) {
        let Some(link) = self.links.get_mut(&socket.number()).filter(|_| !out.buf.is_empty()) else { return };
        if let Some(Session { framer, is_blocked, .. }) = &mut link.session {
            framer.note_executed(link.received);
            framer.frame(out.parts_mut(), &[], 0, !*is_blocked);
        }
        around.wire.send(socket, Parcel::Relay(out.buf));
    }

    /// Completes a tie, if this server ties links.
    fn usable_tie(around: &Surroundings, socket: Socket, mut tie: Tie) -> Option<Tie> {
        if tie.address.0.is_empty() {
            tie.address.0 = around.wire.ip_at(socket.peer()).to_string();
        }
        (around.relaying().has_ties && around.member().group().is_some() && !around.member().is_replica())
            .then_some(tie)
    }

    fn admits(&mut self, around: &mut Surroundings, tie: &Tie) -> bool {
        let is_admitted = self.contacts.admit(around.now_ms, tie).is_ok();
        self.do_duties(around);
        is_admitted
    }

    fn introduce(&mut self, around: &mut Surroundings, socket: Socket, words: &[&[u8]], out: &mut Out) {
        let Introduction { address, token, lost, group, tie, doubt, earlier, .. } =
            Introduction::parse(words).expect("it is well-formed");
        let member = around.member();
        if group.is_some() && group != member.group().map(|name| format!("{name:016x}")) {
            return Answer::Later(relay::Code::Stranger.text().into()).encode(out);
        }
        if !member.status(around.now_ms).takes_sessions() {
            return member.primary().cloned().map_or(Answer::Later("no primary".into()), Answer::Follows).encode(out);
        }
        let tie = tie.and_then(|tie| Self::usable_tie(around, socket, tie));
        if tie.as_ref().is_some_and(|tie| !self.admits(around, tie)) {
            return Answer::Lapsed.encode(out);
        }
        let relay = around.check.relays.peer_of(socket, around.wire);
        let was_dropped = address.clone().is_some_and(|address| self.dropped.remove(&(relay, address)));
        let history = member.history().id.to_string();
        if lost.as_ref() == Some(&self.run_id) && doubt.as_ref().is_none_or(|doubt| doubt.history == history) {
            if was_dropped && tie.is_some() {
                around.find(IDLE_CLIENT_IS_LOST);
            }
            return Answer::Gone("closed".into()).encode(out);
        }
        around.check.counts.returned_sessions += u64::from(was_dropped);

        if let Some(tag) = earlier {
            self.fence(around, tag);
        }
        let resolution = match doubt.map(|doubt| self.resolve(around, &doubt)).transpose() {
            Ok(resolution) => resolution.map(Box::new),
            Err(why @ Unproven::NotYet) => return Answer::Later(why.to_string()).encode(out),
            Err(why @ (Unproven::Backlog | Unproven::Reply | Unproven::State)) => {
                return Answer::Gone(why.to_string()).encode(out);
            }
        };

        let support = if tie.is_some() { Support::Tied } else { Support::Carried };
        let is_covered = group.is_some() && address.is_some();
        let settled = around.relaying().has_receipts.then(|| member.offset());
        let tag = Tag::new(u128::from(socket.number()).to_le_bytes());
        let grant = member.commit_offset().map(|_| Grant { tag, settled });
        Answer::Relaying { run_id: self.run_id.clone(), history, group, support, grant, resolution }.encode(out);

        let link = self.links.get_mut(&socket.number()).expect("the link is open");
        let framer = Framer::new(link.received, out.buf.len());
        let session = link.session.insert(Session::new(framer, token, grant, around.wire.now, link.received));
        session.address = address;
        session.is_covered = is_covered;
        if let Some(tie) = &tie {
            self.contacts.add_session(tie, socket, link.received);
        }
    }

    fn open_trunk(&mut self, around: &Surroundings, socket: Socket, out: &mut Out) {
        if around.plan.seed % NO_TRUNKS_ONE_IN == NO_TRUNKS_ONE_IN - 1 {
            return out.error(relay::NO_TRUNK.as_bytes());
        }

        self.links.get_mut(&socket.number()).expect("the link is open").is_trunk = true;
        out.ok();
    }

    fn open_contact(&mut self, around: &mut Surroundings, socket: Socket, tie: &[u8], run_id: &[u8], out: &mut Out) {
        if run_id != self.run_id.as_bytes() {
            return Answer::Lapsed.encode(out);
        }
        let Some(tie) = Self::usable_tie(around, socket, Tie::parse(tie).expect("it is well-formed")) else {
            return out.error(b"ERR no primary");
        };
        if self.admits(around, &tie) {
            self.contacts.add_contact(&tie, socket, self.links[&socket.number()].received);
            out.ok();
        } else {
            Answer::Lapsed.encode(out);
        }
    }

    fn send_heartbeats(&mut self, around: &mut Surroundings) {
        if around.now_ms < self.next_heartbeat_ms.min(self.contacts.wake_ms().unwrap_or(i64::MAX)) {
            return;
        }

        self.next_heartbeat_ms = around.now_ms + 1000;
        for trunk in self.links.values().filter(|link| link.gets_heartbeats) {
            around.wire.send(trunk.socket, Parcel::Relay(relay::BEAT.into()));
        }
    }

    pub(super) fn end_round(&mut self, around: &mut Surroundings, hearing: &Hearing) {
        self.links.retain(|_, link| around.wire.is_open(link.socket));
        self.send_heartbeats(around);
        self.settle(around);
        if around.member().is_replica() {
            self.contacts.clear();
            self.dropped.clear();
            return self.hand_sessions_back(around);
        }
        self.contacts.check(around.now_ms, &Received { links: &self.links, hearing, member: around.member() });
        self.do_duties(around);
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

    fn settle(&mut self, around: &mut Surroundings) {
        self.receipts.observe(around.now_ms, around.member(), KEEP_MS);
        let backlog_bytes = around.plan.backlog_bytes.max(BACKLOG_BYTES_MIN);
        let Some(offset) = self.receipts.take_settling(around.member(), backlog_bytes) else { return };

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

    fn do_duties(&mut self, around: &mut Surroundings) {
        while let Some(duty) = self.contacts.poll() {
            match duty {
                Duty::Beat(socket) => around.wire.send(socket, Parcel::Relay(relay::BEAT.into())),
                Duty::Close { sessions, contacts, .. } => {
                    let mut had_sessions = false;
                    for socket in sessions.into_iter().chain(contacts) {
                        if let Some(Link { session: Some(session), .. }) = self.links.remove(&socket.number()) {
                            let relay = around.check.relays.peer_of(socket, around.wire);
                            self.dropped.extend(session.address.map(|address| (relay, address)));
                            had_sessions = true;
                        }
                        around.wire.close(socket);
                    }
                    if had_sessions {
                        around.note_lapse();
                    }
                }
            }
        }
    }
}
