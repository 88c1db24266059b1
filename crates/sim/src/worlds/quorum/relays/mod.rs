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
//! | `stayers.rs` | the proxy's subscriber, its tracking client, and a client that gives up early |
//! | `listener.rs` | the proxy's subscriber that resumes, and the check of its messages |
//! | `fates.rs` | each link as seen from both ends; the checks of elements and of the backlog |
//! | `reigns.rs` | the check that the proxy never returns to a replaced primary |
//! | `plans.rs` | the faults that these worlds add to a plan |
//! | this file | what a process has heard of whom, and the findings |
//!
//! The checks use what has arrived at a process, and not what the contact makes of it. So they also judge a world without ties.

mod callers;
mod calls;
mod fates;
mod host;
mod listener;
mod plans;
mod primary;
mod proxy;
mod reader;
mod reigns;
mod replica;
mod session;
mod sockets;
mod stayers;

pub use calls::Request;
pub use proxy::Proxy;

use super::check::Checker;
use super::plan::Plan;
use super::store::{Store, Version};
use super::wire::{Parcel, Socket, Wire};
use crate::Time;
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
/// In these worlds only the end of a link makes a request lose its reply.
const LIVE_LINK_IS_STOPPED: &str = "a primary stops a link whose requests all have their replies";
/// A session has continued without the state that it had set up.
pub const TRANSACTION_IS_LOST: &str = "the end of a transaction runs without its beginning";
/// A session has continued with a transaction that had ended, or with other queued requests than its client has sent.
pub const TRANSACTION_IS_WRONG: &str = "a request runs in the wrong transaction";
/// A session has continued with a state from before or after that call.
pub const STATE_IS_WRONG: &str = "a call runs in the wrong database";
/// The session's `EXEC` would succeed.
pub const WATCH_MISSES_CHANGE: &str = "a primary takes a watched key for unchanged although it has changed";
/// The entries between the two runs are skipped.
pub const STREAM_END_IS_TAKEN_TWICE: &str = "a stream reader waits for the end of its stream again";
/// That ID may be higher than those of later entries.
const STREAM_END_IS_LOST: &str = "a stream reader waits at an entry that its primary lacks";
/// Some libraries then end their program.
pub const LOGIN_GETS_ERROR: &str = "a login gets an error in an outage";
/// A relay has answered with an error.
pub const WRITE_IS_DENIED: &str = "a client is told that a write has not run, although it may have";
/// A reply is missing or doubled.
const READER_IS_OUT_OF_STEP: &str = "a reader gets the reply to another request";
/// Only a second loss, a refusal or a timeout may close it.
const READER_IS_LOST: &str = "the loss of one link closes a client that only reads";
/// Links are dropped although only slow work has happened.
pub const SLOW_WORK_LAPSES: &str = "slow work ends a contact";
/// A primary refuses a session at rest whose link it has closed in a lapse.
pub const IDLE_CLIENT_IS_LOST: &str = "a lapse closes an idle client";

/// A blocked command gets an element although its relay has been silent, or has closed it, for longer than promised.
pub const JOB_GOES_TO_DEAD_SESSION: &str = "an element goes to a session that is gone";
/// The write of a client that has left runs after a write that the same application has sent over a new connection.
pub const LATE_WRITE_RUNS: &str = "a write that was given up runs after a later one";
/// A doubt is refused although the backlog reaches ten seconds before the link's last frame.
pub const BACKLOG_SUFFICES: &str = "a session is closed for a backlog that is long enough";
/// Nothing but a silence of less than 30 s has happened to its link.
pub const SUBSCRIBER_IS_LOST: &str = "a short silence closes a proxy's subscriber";
/// The proxy has heard no machine for more than 4 s.
const CACHE_STAYS_STALE: &str = "a tracking client outlasts the silence of its link";
/// The next link brings no invalidation for the keys that the client has read.
pub const CACHE_OUTLASTS_LINK: &str = "a tracking client leaves its link, and keeps its cache";
/// The former primary has been silent for a second, so it will send no invalidation for the writes on the next one.
pub const CACHE_MISSES_WRITES: &str = "a session continues on the next primary while a tracking client stays behind";
/// It may be the primary of a site that an operator has replaced, whose writes the group will never have.
pub const PROXY_RETURNS: &str = "the proxy returns to an earlier epoch";
/// Nothing but the loss of trunks has happened.
pub const HANDSHAKE_HANGS: &str = "a dead trunk makes a client time out";

/// A subscriber has kept its connection, and has got a later message.
pub const MESSAGE_IS_MISSED: &str = "a subscriber misses a message";
/// A subscriber gets a message again, or out of order.
const MESSAGE_IS_REPEATED: &str = "a subscriber gets a message that does not follow its last one";
/// A session has continued with subscriptions from before or after a request.
const MESSAGE_IS_UNWANTED: &str = "a subscriber gets a message or a reply that it has not asked for";
/// The subscriber misses a message from before its `IGNORE`, or gets one from before its `LISTEN`.
pub const CONFIRMATION_IS_STALE: &str = "a replaced primary confirms a change of subscriptions";
/// No stream has all of its messages.
const SUBSCRIBER_CONTINUES: &str = "a subscriber continues although messages are not committed";

/// What a relay sends in the place of the end of its client's input.
const END_OF_INPUT: &[u8] = b"end of input";
/// How long a proxy keeps a silent link, and by when a primary has closed the links of a silent proxy.
const KEEP_MS: i64 = 30_000;
const ABANDON_MS: i64 = 61_000;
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
    /// Until this time the plan has no fault but slow work.
    pub undisturbed_until: Time,
    /// `primary-port-receipts`.
    pub has_receipts: bool,
    /// `quorum-commit-messages`.
    pub commits_messages: bool,
    /// A client whose connection is closed sends its unanswered calls again, as some libraries do.
    pub resends: bool,
    /// While the faults last, a router sometimes resets a trunk of the proxy.
    pub resets_trunks: bool,
    /// Each pipeline chooses another database between its calls.
    pub sets_up_between: bool,
    /// Some reads wait for a worker, a reset may reach both ends of a trunk, and a link that its relay has ended still
    /// runs the requests that it has.
    pub has_big_reads: bool,
    /// Callers also wait for the end of a stream, and watch keys before their transactions.
    pub waits_and_watches: bool,
    /// The proxy's tracking client redirects its invalidations, so it cannot move.
    pub redirects_invalidations: bool,
}

impl Relaying {
    /// The usual options, with clients that resend nothing.
    pub const USUAL: Self = Self {
        undisturbed_until: 0,
        has_receipts: true,
        commits_messages: true,
        resends: false,
        resets_trunks: true,
        sets_up_between: false,
        has_big_reads: false,
        waits_and_watches: false,
        redirects_invalidations: true,
    };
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
    /// The version of the data that each message has made.
    published: BTreeMap<u32, Version>,
    /// The numbers of the `TAIL` requests that have run with `$`.
    tails: BTreeSet<u64>,
    calls: calls::Calls,
    fates: fates::Fates,
    /// How many elections there have been, and when a relay first saw that number.
    elections: (u64, Time),
    reigns: reigns::Reigns,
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
    first_ms: BTreeMap<ProcessId, i64>,
    last_ms: BTreeMap<ProcessId, i64>,
    /// For each socket's number, when its first parcel came and how many have come.
    parcels: BTreeMap<u64, (i64, u64)>,
    /// When the last round began, by the process's clock and by the world's.
    round_ms: i64,
    round_at: Time,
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

    /// Until when a primary may take a relay for alive. If a late parcel of the relay comes after those of the next
    /// process on its machine, the primary takes that process's replication link for the relay's (rule 1 of the contact).
    fn seems_alive_until_ms(&self, relay: ProcessId) -> Option<i64> {
        let last_ms = *self.last_ms.get(&relay)?;
        let (node, run) = relay;
        let is_overtaken = self.first_ms.get(&(node, run + 1)).is_some_and(|first_ms| *first_ms <= last_ms);
        Some(if is_overtaken { last_ms + KEEP_MS } else { last_ms })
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
    /// The key that a suspended script has changed.
    pub script_key: Option<usize>,
}

impl<'a> Surroundings<'a> {
    fn server(&self) -> Server<'a> {
        self.server.expect("the proxy is no server")
    }

    fn member(&self) -> &'a Member {
        self.server().member
    }

    /// The end of the stream, if that has all messages which this primary's subscribers have got.
    fn end_of_messages(&self) -> Option<u64> {
        (!self.member().is_replica() && self.server().script_key.is_none()).then(|| self.member().offset())
    }

    fn relaying(&self) -> Relaying {
        self.plan.relaying.expect("the world has relays")
    }

    /// Whether the servers must have given this link up, because its trunk is dead.
    fn is_long_dead(&self, link: Socket) -> bool {
        self.wire.dropped_at(link).is_some_and(|at| self.wire.now - at > TRUNK_PROMISE_MS)
            && self.plan.only_drops_trunks()
    }

    /// Whether the group may have been without a primary at any time in the last `ms`, if its plan only drops trunks.
    fn may_have_lacked_primary(&mut self, ms: Time) -> bool {
        let counts = &self.check.counts;
        let (elections, elected_at) = &mut self.check.relays.elections;
        if std::mem::replace(elections, counts.elections) != counts.elections {
            *elected_at = self.wire.now;
        }

        // An illness can be an endless script, a site can be lost for long, and slow disks can delay an election. Each of
        // these trials lasts from when it sets `heal_at` until the end of its world.
        let tries_sites = self.plan.site_trial.is_some() && self.plan.heal_at == Time::MAX;
        let is_on_trial = counts.illness_trials > 0 || counts.disk_trials > 0 || tries_sites;
        is_on_trial || *elections > 0 && self.wire.now - *elected_at <= ms
    }

    /// For how long a session that a server's relay has closed may still get an element. A trunk that dies alone is
    /// found only while its contact works, and a contact that fails lapses by itself.
    fn promise_for_closed_session(&self) -> i64 {
        TRUNK_PROMISE_MS as i64 + if self.plan.only_drops_trunks() { 0 } else { PROMISE_MS }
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
        self.judge_disturbance();
    }

    /// This server has taken a relay for silent, or a relay its primary.
    fn judge_disturbance(&mut self) {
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
        hearing.round_at = around.wire.now;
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
        let peer = around.check.relays.peer_of(socket, around.wire);
        self.hearing.first_ms.entry(peer).or_insert(around.now_ms);
        self.hearing.last_ms.insert(peer, around.now_ms);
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
    pub fn adopt(&mut self, around: &Surroundings, socket: Socket) {
        self.primary.adopt(socket, around.now_ms);
    }

    /// Begins the next request of any link that belongs to a caller.
    pub fn next_request(&mut self, around: &mut Surroundings) -> Option<(Socket, Request)> {
        self.primary.next_request(around, &self.hearing)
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
        for (host, _) in self.primary.sessions.relays().chain(self.replica.core.notified_primary()) {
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
