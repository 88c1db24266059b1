//! `primary-port` in the world of commit quorum: each server runs a real [`relay::Relay`] and real [`node::sessions::Sessions`].
//!
//! | file | job |
//! |---|---|
//! | `replica.rs` | the relay, with a worker, a writer, a reader and an idle client |
//! | `reader.rs` | that reader, which checks its replies |
//! | `callers.rs` | three more clients, whose calls change data and are judged with all others |
//! | `calls.rs` | the requests and replies of those calls, and the checks that each runs once and in order |
//! | `proxy.rs` | the same relay and clients in `rekindle proxy`, on a machine of its own |
//! | `sockets.rs` | the sockets, trunks and channels that its real [`relay::Links`] ask for |
//! | `primary.rs` | the links that a primary serves, under its real [`node::sessions::Sessions`] |
//! | `host.rs` | what those see in the place of an engine |
//! | `session.rs` | the session of one such link, with its real [`relay::Framer`] |
//! | this file | the plans, what a process has heard of whom, and the findings |
//!
//! The checks use what has arrived at a process, and not what the contact makes of it. So they also judge a world without ties.

mod callers;
mod calls;
mod host;
mod primary;
mod proxy;
mod reader;
mod replica;
mod session;
mod sockets;

pub use calls::Request;
pub use proxy::Proxy;

use super::Point;
use super::check::Checker;
use super::faults::{Clocks, Fault, FaultKind, Loss, Target, Way};
use super::plan::{Plan, between, pick};
use super::slow_work::Cost;
use super::store::Store;
use super::wire::{Parcel, Socket, Wire};
use crate::Time;
use base::rng::Rng;
use member::{Member, Now};
use node::sessions::Event;
use std::collections::{BTreeMap, BTreeSet};

/// A primary keeps a link although it has heard nothing of the relay's process for more than 4 s.
pub const DEAD_RELAY_IS_SERVED: &str = "a primary keeps the link of a relay that is gone";
/// The same for a relay and its primary.
pub const RELAY_HANGS: &str = "a relay keeps a link to a primary that is gone";
/// A primary keeps a link long after a firewall has dropped its trunk, and nothing else has happened.
pub const DEAD_TRUNK_IS_SERVED: &str = "a primary keeps a link of a dead trunk";
/// A write starts long after its relay must have given it up.
pub const OLD_WRITE_RUNS: &str = "a primary runs a write that was given up";
/// A relay has sent a write again.
pub const WRITE_RUNS_TWICE: &str = "a write runs twice";
/// A call runs again although a later write of its client is in the data.
pub const CALL_IS_OUT_OF_ORDER: &str = "a call runs after a later one of its pipeline";
/// A receipt has counted whose effects were cut off.
pub const ANSWERS_LOST_WRITE: &str = "a primary restores the reply to a write that it lacks";
/// A reply is missing, doubled or torn.
pub const CALLER_IS_OUT_OF_STEP: &str = "a caller gets the reply to another request";
/// A session has continued without the state that it had set up.
pub const TRANSACTION_IS_LOST: &str = "the end of a transaction runs without its beginning";
/// A relay has answered with an error.
const WRITE_IS_DENIED: &str = "a client is told that a write has not run, although it may have";
/// A reply is missing or doubled.
const READER_IS_OUT_OF_STEP: &str = "a reader gets the reply to another request";
/// Only a second loss, a refusal or a timeout may close it.
const READER_IS_LOST: &str = "the loss of one link closes a client that only reads";
/// Links are dropped although only slow work has happened.
pub const SLOW_WORK_LAPSES: &str = "slow work ends a contact";
/// A primary refuses a session at rest whose link it has closed in a lapse.
pub const IDLE_CLIENT_IS_LOST: &str = "a lapse closes an idle client";

/// The promise of the manual.
const PROMISE_MS: i64 = 4000;
/// The same for a trunk that dies alone.
const TRUNK_PROMISE_MS: u64 = 8000;
/// The period with which a primary counts the bytes of its links.
const CHECK_MS: i64 = 250;
/// A longer gap between two rounds is a stall. After one, a server may take this long again to act.
const STALL_MS: i64 = 600;

/// What a world with relays is like.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Relaying {
    /// Primaries tie the links. A primary of an earlier release does not.
    pub has_ties: bool,
    /// Until this time the plan has no fault but slow work.
    pub undisturbed_until: Time,
    /// `primary-port-receipts`.
    pub has_receipts: bool,
    /// A client whose connection is closed sends its unanswered calls again, as some libraries do.
    pub resends: bool,
}

impl Relaying {
    /// The servers of this release, with clients that resend nothing.
    pub const USUAL: Self = Self { has_ties: true, undisturbed_until: 0, has_receipts: true, resends: false };
}

impl Plan {
    /// The same plan with relays, and with further faults that outlast a contact. Every fourth has slow work in place of all faults.
    pub fn with_relays(mut self) -> Self {
        let rng = &mut Rng::new(self.seed ^ 0x4E1A7);
        let is_undisturbed = rng.below(4) == 0;
        if is_undisturbed {
            self.faults.clear();
        }
        let first_ms = self.heal_at;
        let mut reads_end_at = 0;
        for _ in 0..between(rng, 1, 3) {
            let (at, ms) = (between(rng, 1500, first_ms), pick(rng, &[2800, 3100, 3600, 5000, 9000]));
            let other = Target::Other(between(rng, 1, self.servers.len() as u64 - 1) as usize);
            let (target, way) =
                (pick(rng, &[Target::Primary, other]), pick(rng, &[Way::Both, Way::Both, Way::In, Way::Out]));
            let big_write = FaultKind::CostlyWrite(Cost { bytes: 5 * ms as usize, ms: 0 });
            let kinds: &[FaultKind] = match rng.below(if is_undisturbed { 2 } else { 8 }) {
                0 => &[FaultKind::SlowRead],
                1 => &[FaultKind::SlowLink(5), big_write],
                2 | 3 => &[FaultKind::Isolate(0, way)],
                4 => &[FaultKind::Cut(between(rng, 1, 2) as usize, way)],
                5 | 6 => &[FaultKind::Crash(pick(rng, &[Loss::Power, Loss::Machine]))],
                _ => &[FaultKind::Freeze(Point::BetweenRounds, Clocks::All)],
            };
            self.faults.extend(kinds.iter().map(|&kind| Fault { at, waits_for: None, ms, target, kind }));

            // Slow reads of one server run one after another.
            if matches!(kinds, [FaultKind::SlowRead]) {
                reads_end_at = at.max(reads_end_at) + ms;
            }
            self.heal_at = self.heal_at.max(at + ms).max(reads_end_at);
        }
        if !is_undisturbed {
            self.add_doubts();
            self.add_dropped_trunks();
        }

        let undisturbed_until = if is_undisturbed { self.heal_at } else { 0 };
        self.relaying = Some(Relaying { undisturbed_until, ..Relaying::USUAL });
        self
    }

    /// Half of the plans get the smallest backlog, and a third a crash between a receipt and its effects.
    fn add_doubts(&mut self) {
        let rng = &mut Rng::new(self.seed ^ 0x0CE);
        if rng.below(2) == 0 {
            self.backlog_bytes = 300;
        }
        if rng.below(3) == 0 {
            let at = between(rng, 1000, self.heal_at - 500);
            let kind = FaultKind::CrashAtReceipt(pick(rng, &[Loss::Process, Loss::Power]));
            self.faults.push(Fault { at, waits_for: None, ms: pick(rng, &[200, 2000]), target: Target::Primary, kind });
        }
    }

    /// Half of the plans get this fault, and in a third of those it replaces all others.
    fn add_dropped_trunks(&mut self) {
        let rng = &mut Rng::new(self.seed ^ 0xF12E);
        match rng.below(6) {
            0 => self.faults.clear(),
            1 | 2 => {}
            _ => return,
        }

        let at = between(rng, 1500, self.heal_at);
        let target = pick(rng, &[Target::Primary, Target::Other(1)]);
        self.faults.push(Fault { at, waits_for: None, ms: 0, target, kind: FaultKind::DropTrunks });
        self.heal_at = self.heal_at.max(at + TRUNK_PROMISE_MS + 500);
    }
}

/// A process: a server's number, and the number of its run.
type ProcessId = (usize, usize);

/// The process with the run ID `SERVER-RUN`.
fn process_named(run_id: &str) -> ProcessId {
    let (server, run) = run_id.split_once('-').expect("it is a run ID of this world");
    (server.parse().expect("it is a number"), run.parse().expect("it is a number"))
}

/// What the relays' checks know of the whole world.
#[derive(Debug, Default)]
pub struct RelayChecker {
    /// For each server, the number of the first socket of each of its runs.
    first_sockets: BTreeMap<usize, Vec<u64>>,
    /// The writes that have run: the address of the client, and when it has sent the write.
    writes: BTreeSet<(String, Time)>,
    calls: calls::Calls,
    /// The rules that were broken. A run continues after one, so that it can show the consequences too.
    pub findings: BTreeSet<&'static str>,
}

impl RelayChecker {
    /// A process of this server starts.
    pub fn note_start(&mut self, s: usize, wire: &Wire) {
        self.first_sockets.entry(s).or_default().push(wire.next_socket_number());
    }

    /// The process that ran at the other end of a socket when that was opened.
    fn peer_of(&self, socket: Socket, wire: &Wire) -> ProcessId {
        let node = wire.node(socket.peer());
        let starts = self.first_sockets.get(&node).map_or(&[][..], Vec::as_slice);
        (node, starts.partition_point(|first| *first <= socket.number()))
    }
}

/// What a process has read from its sockets, by its own clock.
#[derive(Debug, Default)]
struct Hearing {
    last_ms: BTreeMap<ProcessId, i64>,
    /// For each socket's number, when its first parcel came and how many have come.
    parcels: BTreeMap<u64, (i64, u64)>,
    round_ms: i64,
    /// The end of the last stall, by the process's clock and by the world's.
    woke: (i64, Time),
    /// The last stall was longer than the promise, and no slow command.
    was_frozen: bool,
    /// When the last slow command ends.
    busy_ms: i64,
}

impl Hearing {
    /// Whether a running process must have given this peer up.
    fn has_lost(&self, peer: ProcessId, now_ms: i64) -> bool {
        self.last_ms.get(&peer).is_some_and(|at_ms| now_ms - at_ms > PROMISE_MS) && now_ms - self.woke.0 > STALL_MS
    }
}

/// What the two sides of a server can touch, or the proxy.
pub struct Surroundings<'a> {
    pub s: usize,
    pub now_ms: i64,
    pub plan: &'a Plan,
    pub wire: &'a mut Wire,
    pub check: &'a mut Checker,
    pub server: Option<Server<'a>>,
}

/// What the relays see of their server.
#[derive(Clone, Copy)]
pub struct Server<'a> {
    pub member: &'a Member,
    pub store: &'a Store,
    pub now: Now,
    /// A script is suspended.
    pub has_script: bool,
}

impl<'a> Surroundings<'a> {
    fn server(&self) -> Server<'a> {
        self.server.expect("the proxy is no server")
    }

    fn member(&self) -> &'a Member {
        self.server().member
    }

    fn relaying(&self) -> Relaying {
        self.plan.relaying.expect("the world has relays")
    }

    /// Whether the servers must have given this link up, because its trunk is dead.
    fn is_long_dead(&self, link: Socket) -> bool {
        self.wire.dropped_at(link).is_some_and(|at| self.wire.now - at > TRUNK_PROMISE_MS)
            && self.plan.faults.iter().all(|fault| fault.kind == FaultKind::DropTrunks)
    }

    fn find(&mut self, what: &'static str) {
        if self.check.relays.findings.insert(what) {
            self.wire.tell(|| format!("server {}: WRONG: {what}", self.s));
        }
    }

    /// This server has dropped links in a lapse.
    fn note_lapse(&mut self) {
        self.wire.tell(|| format!("server {}: a contact has LAPSED", self.s));
        self.check.counts.lapses += 1;

        // Slow links can make sentinels fail over, and a former primary sends no beats.
        if self.wire.now < self.relaying().undisturbed_until && self.check.counts.elections == 0 {
            self.find(SLOW_WORK_LAPSES);
        }
    }
}

/// Both sides of one process.
#[derive(Debug)]
pub struct Relays {
    run_id: String,
    replica: replica::Replica,
    pub primary: primary::Primary,
    hearing: Hearing,
}

impl Relays {
    /// `host` is the name that the server announces, if any.
    pub fn new(run_id: String, host: String, now_ms: i64) -> Self {
        Self {
            replica: replica::Replica::new(run_id.clone(), Some(host)),
            primary: primary::Primary::new(run_id.clone()),
            hearing: Hearing { round_ms: now_ms, ..Hearing::default() },
            run_id,
        }
    }

    /// A round has read the clock.
    pub fn begin_round(&mut self, around: &mut Surroundings) {
        let (hearing, now_ms) = (&mut self.hearing, around.now_ms);
        let last_ms = std::mem::replace(&mut hearing.round_ms, now_ms);
        hearing.was_frozen = now_ms - last_ms.max(hearing.busy_ms) > PROMISE_MS;
        if now_ms - last_ms > STALL_MS {
            hearing.woke = (now_ms, around.wire.now);
            // What the process has read after its last look at the clock may have arrived at any time during the stall.
            for at_ms in hearing.last_ms.values_mut().filter(|at_ms| last_ms - **at_ms <= CHECK_MS) {
                *at_ms = now_ms;
            }
        }
        self.primary.handle(around, hearing, Event::RoundBegins { busy_ms: hearing.busy_ms });
    }

    /// The event loop runs a slow command until this time of its clock.
    pub fn note_busy(&mut self, until_ms: i64) {
        self.hearing.busy_ms = until_ms;
    }

    /// Notes any parcel that the process reads. `is_stream` says that it belongs to the server's replication link.
    pub fn note_parcel(&mut self, around: &Surroundings, socket: Socket, is_stream: bool) {
        self.hearing.last_ms.insert(around.check.relays.peer_of(socket, around.wire), around.now_ms);
        self.hearing.parcels.entry(socket.number()).or_insert((around.now_ms, 0)).1 += 1;

        // The server does not count the replies of a handshake either.
        if is_stream && around.member().is_linked() {
            self.replica.core.hear_replication(around.now_ms);
        }
    }

    /// Whether a parcel is for [`Relays::read`].
    pub fn wants(&self, socket: Socket, parcel: &Parcel) -> bool {
        matches!(parcel, Parcel::Relay(_)) || self.replica.owns(socket) || self.primary.owns(socket)
    }

    /// A connection that the server has accepted has turned out to be a relay's.
    pub fn adopt(&mut self, socket: Socket) {
        self.primary.adopt(socket);
    }

    pub fn read(&mut self, around: &mut Surroundings, socket: Socket, parcel: Parcel) {
        if self.replica.owns(socket) {
            self.replica.read(around, socket, parcel);
        } else if let Some(run_id) = self.primary.read(around, &self.hearing, socket, parcel) {
            self.replica.core.hear_busy(around.now_ms, &run_id);
        }
    }

    pub fn end_round(&mut self, around: &mut Surroundings) {
        self.replica.follow_server(around);
        self.replica.end_round(around);
        self.replica.judge_contact(around, &self.hearing);
        self.primary.end_round(around, &self.hearing);

        while let Some((id, token, doubt)) = self.replica.next_question() {
            let answer = self.primary.resolve_own((around, &self.hearing), (&token, &doubt));
            self.replica.resolve_here(around, id, answer);
        }
    }

    /// When the next round is due, by the process's clock.
    pub fn wake_ms(&self) -> Option<i64> {
        self.replica.core.wake_ms().into_iter().chain(self.primary.sessions.wake_ms()).min()
    }

    /// The thread that watches the event loop of server `s` has found it busy.
    pub fn send_notices(&self, s: usize, wire: &mut Wire) {
        for (host, _) in self.primary.sessions.relays().chain(self.replica.core.contacted_primary()) {
            let socket = wire.dial(s, host);
            wire.send(socket, Parcel::Relay(request(&["REPLCONF", relay::BUSY_OPTION, &self.run_id])));
            wire.close(socket);
        }
    }
}

fn request(words: &[&str]) -> Vec<u8> {
    let mut bytes = Vec::new();
    resp::encode_command(&mut bytes, words.iter().map(|word| word.as_bytes()));
    bytes
}
