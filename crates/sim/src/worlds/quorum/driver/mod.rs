//! A server's process: the host of a real [`DataNode`], whose rounds are those of the server.
//!
//! ```text
//!   read the clock ─┬─► inputs ─► batch ─► round::end_batch ─┬─► round::commit_and_reply ─► tick
//!                   └ a freeze may come here                 └ or here
//! ```

mod busy;
mod cluster;
mod files;
mod follow;
mod loading;
mod local_reads;
mod messages;
mod orders;
mod relaying;
mod replies;
mod script;
mod sentinels;
mod serve;
mod waking;

use super::check::{Author, Checker};
use super::faults::{Clocks, Loss, Moment};
use super::machine::Machine;
use super::plan::{Persistence, Plan};
use super::relays::Relays;
use super::slow_work::Cost;
use super::standbys::UNIX_ORIGIN_MS;
use super::store::{Parser, Store, ancestry_in, record_in};
use super::wire::{Happening, Parcel, Socket, Wire};
use crate::Time;
use crate::disk::Image;
use crate::replication::{PORT, address};
pub use cluster::{ClusterIo, Detour, NodeDisk, Note, reply_in};
use follow::Link;
pub use local_reads::LocalNote;
use local_reads::LocalReads;
use member::{Action, EngineState, Event, Loaded, Member, Now, Status, quorum};
use node::clustered::ClusterState;
use node::round::{self, RoundHost};
use node::{DataNode, Host};
pub use orders::Order;
use repl::ReplicationId;
use replies::{Change, Session, Shows};
use std::collections::VecDeque;
use std::time::Duration;
pub use waking::WRITES_AFTER_FREEZE;

/// The period of ticks by the server's own clock, milliseconds.
const TICK_MS: i64 = 100;

/// The data of an RDB file or a full sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Snapshot {
    pub store: Store,
    pub position: Option<(ReplicationId, u64)>,
}

impl Snapshot {
    pub const EMPTY: Self = Self { store: Store::EMPTY, position: None };

    /// As the base of an append-only file.
    pub fn base(&self, check: &Checker) -> Vec<u8> {
        let record = self.position.and(self.store.record).map(|record| check.records[record].text.as_str());
        let mut base = self.store.to_base(record);
        if let Some(ancestry) = record.and(self.store.ancestry) {
            resp::encode_command(&mut base, [b"PING", check.ancestries[ancestry].as_bytes()].into_iter());
        }
        check.tables.write_base(self.store.table, &mut base);
        base
    }
}

/// Where in its round a process is frozen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Point {
    /// It waits for input.
    BetweenRounds,
    /// It has read the clock, and not its sockets.
    BeforeBatch,
    /// It has run a batch, and not committed it.
    BeforeCommit,
}

/// What wakes the event loop.
#[derive(Debug)]
pub enum Input {
    /// The process has started.
    Start(Box<member::Start>),
    /// Something has come on a socket.
    Parcel(Socket, Parcel),
    /// A thread has a result that goes straight to the member.
    Member(Box<Event>),
    /// The load of the start has had its time.
    Loaded(Box<Loaded>),
    /// The load of a rollback has had its time.
    Reload(aof::Position, aof::Claim),
    /// The job of the append-only file has had its time.
    JobDone(aof::Lane),
    /// The oldest store of the voter file may have had its time.
    StoreDue,
    /// A background save has ended.
    Saved { has_failed: bool },
    /// The base of a rewrite has had its time.
    BaseWritten,
    /// A full sync to this client has.
    Sent(Socket, Box<Snapshot>),
    /// The data of this attempt's full sync is built.
    Built(u64),
    /// The operator gives an order.
    Order(Order),
    /// A thread or a timer of the cluster's node reports.
    Cluster(cluster::Report),
}

/// A part of a batch.
enum Request {
    /// The primary's stream has more commands.
    Stream,
    Parcel(Socket, Parcel),
    Order(Order),
}

#[derive(Clone, Copy, Debug)]
struct Freeze {
    point: Point,
    clocks: Clocks,
    /// When the process reached that point.
    since: Option<Time>,
    until: Time,
    /// Only the event loop stalls, in a slow command.
    is_busy: bool,
}

/// The end of a process.
#[derive(Debug)]
pub struct Exit {
    pub loss: Loss,
    pub down_ms: u64,
    /// The disk at a crash in the middle of a round. Nothing that the rest of the round does has any effect.
    pub disk: Option<Image>,
}

/// Everything that a crash takes with it.
#[derive(Debug)]
pub struct Process {
    pub node: DataNode,
    /// What it keeps besides the node, if it is in a cluster.
    cluster: Option<Box<ClusterIo>>,
    pub store: Store,
    /// The data of the start, until the member asks for it. During a rollback, the data before it.
    loaded: Store,
    /// What the member has learned for the load of the start.
    forks: Vec<aof::Position>,
    /// It was started with `quorum-voters`, and has had no record yet.
    awaits_group: bool,
    /// The operator has ended that wait with `quorum-voters 0`.
    pub is_told_to_serve_alone: bool,
    /// A member of a group has introduced itself, since the server last had a record.
    has_met_group: bool,
    /// The operator has made it leave the group of its data.
    has_left: bool,
    /// The operator has named its primary, and no stream has flowed since.
    is_ordered: bool,
    /// It has released a reply as the primary of a group, since it last founded one.
    has_answered: bool,
    /// The closing record that it has appended, while it is the primary.
    closed_with: Option<usize>,
    /// The offset up to which the store has what the log has.
    applied: u64,
    pub inbox: Vec<Input>,
    /// When the next round is due.
    pub round_at: Time,
    /// The steady clock at the beginning of this round.
    now_ms: i64,
    /// The same in nanoseconds, as of the last round.
    now_ns: u64,
    next_tick_ms: i64,
    freeze: Option<Freeze>,
    /// It has led this group and epoch into a freeze between two rounds, during which a later one was won.
    outdated_reign: Option<(usize, u64)>,
    /// Its append-only file was failing when the present round began.
    had_failing_files: bool,
    busy: busy::Busy,
    /// It is to crash in this way, and for so long, when it next stores its voter file.
    pub crashes_at_store: Option<(Loss, u64)>,
    /// The same when it next sends a receipt.
    pub crashes_at_receipt: Option<(Loss, u64)>,
    /// The link whose call runs now, and that call's number.
    relayed_call: Option<(Socket, u32)>,
    /// The stores of the voter file that are under way, each with the time of its end.
    stores: VecDeque<(Time, Option<String>)>,
    /// What the next write of a client costs.
    pub next_write_cost: Option<Cost>,
    pub exit: Option<Exit>,
    link: Option<Link>,
    peers: Vec<(u64, Socket)>,
    /// The full syncs to standbys that wait for their commit, each with its first line.
    held_transfers: Vec<(repl::ReplicaId, String, Box<Snapshot>)>,
    local_reads: LocalReads,
    relays: Option<Box<Relays>>,
    /// Those who have connected, by their slots.
    sessions: Vec<Option<Session>>,
    /// What the gate has not seen yet.
    changes: Vec<Change>,
    /// What each message for the cluster bus shows.
    published: Vec<Shows>,
    /// What leaves at the end of the round, and passes no gate.
    outbox: Vec<(Socket, Parcel)>,
    /// A sentinel has paused writes until then, by the steady clock.
    paused_until_ms: i64,
    script: Option<script::Script>,
    /// A write that is admitted before this time becomes a script.
    next_script_ends_at: Time,
    /// `script-time-limit`.
    script_limit_ms: Option<u64>,
    was_replica: bool,
    /// A client has changed the data since the start.
    has_written: bool,
    parser: Parser,
    buffer: Vec<u8>,
}

impl Process {
    pub fn member(&self) -> &Member {
        self.node.member()
    }

    pub fn link_socket(&self) -> Option<Socket> {
        self.link.as_ref().map(|link| link.socket)
    }

    /// The process stops when it next reaches this point, and continues at `until`.
    pub fn freeze(&mut self, point: Point, clocks: Clocks, until: Time) {
        self.freeze.get_or_insert(Freeze { point, clocks, since: None, until, is_busy: false });
    }

    /// The faults that wait for an action of this process never strike.
    pub fn disarm_faults(&mut self) {
        (self.crashes_at_store, self.next_write_cost) = (None, None);
        self.crashes_at_receipt = None;
    }

    /// Whether a store of the voter file is under way.
    pub fn is_storing(&self) -> bool {
        !self.stores.is_empty()
    }

    /// When a round can begin at the earliest.
    pub fn thaws_at(&self) -> Time {
        self.freeze.filter(|freeze| freeze.since.is_some()).map_or(0, |freeze| freeze.until)
    }

    /// What `INFO` would say about its group.
    pub fn report(&self) -> quorum::Report {
        self.member().quorum_report(Now { ms: self.now_ms, ns: self.now_ns, unix_s: 0 })
    }

    /// Whether it takes writes although it has never been in a group.
    pub fn serves_outside(&self) -> bool {
        self.is_primary() && self.store.record.is_none() && !self.awaits_group
    }

    /// Whether it serves, and is no replica.
    pub fn is_primary(&self) -> bool {
        !self.member().is_starting() && !self.member().is_replica()
    }
}

/// The options of a server.
fn settings(plan: &Plan, machine: &Machine) -> member::Settings {
    let options = machine.options;
    let fsync = if let Persistence::Aof(fsync) = options.persistence { Some(fsync) } else { None };
    member::Settings {
        replication: repl::Settings {
            timeout_ms: plan.replication_timeout_ms as i64,
            heartbeat_s: 1,
            sync_delay_ms: plan.sync_delay_ms as i64,
            backlog_bytes: plan.backlog_bytes,
            data_policy: plan.data_policy,
            ..repl::Settings::default()
        },
        aof: aof::Settings {
            enabled: fsync.is_some(),
            fsync: fsync.unwrap_or_default(),
            rewrite_percent: if plan.rewrites_by_size { 100 } else { 0 },
            early_rewrite_bytes: (plan.rewrites_by_size && plan.is_taken_for_large()).then_some(0),
            rewrite_min_bytes: 6000,
            retention: plan.retention(),
            ..aof::Settings::default()
        },
        quorum: quorum::Settings {
            timeout_ms: plan.timeout_ms as i64,
            reads: plan.reads,
            votes: options.votes,
            failover_after_ms: plan.failover_after_ms as i64,
            is_timer_implied: false,
            priority: options.priority,
            return_after_ms: plan.return_after_ms as i64,
            bootstraps: plan.bootstraps,
            may_keep_copy: true,
            is_exact: true,
            is_converted: machine.has_shard_option && !machine.is_unconverted,
        },
        replica_read_only: true,
        replica_serves_stale_data: true,
        has_save_points: options.persistence == Persistence::Snapshots,
        stops_writes_on_save_error: true,
        shutdown_timeout_ms: 1000,
        ..member::Settings::default()
    }
}

/// A process together with all that it can touch.
pub struct Driver<'a> {
    /// The server's number.
    pub s: usize,
    pub plan: &'a Plan,
    pub wire: &'a mut Wire,
    pub check: &'a mut Checker,
    pub machine: &'a mut Machine,
    pub p: &'a mut Process,
}

impl Process {
    /// A process that has not run a round yet. Its files are read, and the member gets them after a while.
    pub fn new(
        s: usize,
        plan: &Plan,
        wire: &mut Wire,
        machine: &Machine,
        (loaded, files): (Store, Loaded),
        cluster: Option<(ClusterState, Box<ClusterIo>)>,
    ) -> Self {
        let now_ms = machine.steady_ms(wire.now);
        let read = |text: &String| member::KnownSentinels::read(text, &address(s), now_ms);
        let has_seeds = plan.has_seeds || machine.is_unconverted;
        // With seeds, only `rekindle group found` points the first servers at the founder, and no file keeps that.
        let keeps_primary = !has_seeds || machine.runs == 1 && s < usize::from(plan.voters);
        let follows = machine.follows.filter(|_| keeps_primary).map(|primary| (address(primary), PORT));
        let seeds = if has_seeds { 0..usize::from(plan.voters) } else { 0..0 };
        let was_replica = cluster.as_ref().map_or(follows.is_some(), |(state, _)| state.primary().is_some());
        let start = member::Start {
            follows,
            hint: None,
            sentinels_file: String::new(),
            recalled: machine
                .sentinels_file
                .as_ref()
                .and_then(read)
                .map_or_else(Default::default, member::Recalled::Known),
            quorum: quorum::Start { seeds: seeds.map(|seed| (address(seed), PORT)).collect(), ..machine.recall(s) },
        };
        let load_ms = files.position.map_or(0, |_| plan.snapshot_ms);
        wire.after(load_ms + 1, Happening::Report { server: s, run: machine.runs, input: Input::Loaded(files.into()) });
        let entropy = std::array::from_fn(|_| wire.rng.below(256) as u8);
        let mut node = DataNode::new(Member::new(entropy, settings(plan, machine)));
        let (state, cluster) = cluster.unzip();
        if let Some(state) = state {
            node.enable_cluster(state);
        }
        Self {
            node,
            cluster,
            store: Store::EMPTY,
            loaded,
            forks: Vec::new(),
            awaits_group: machine.voters > 0,
            is_told_to_serve_alone: false,
            has_met_group: false,
            has_left: false,
            is_ordered: false,
            has_answered: false,
            closed_with: None,
            applied: 0,
            inbox: vec![Input::Start(Box::new(start))],
            round_at: Time::MAX,
            now_ms,
            now_ns: machine.steady_ns(wire.now),
            next_tick_ms: now_ms + wire.rng.below(TICK_MS as u64) as i64,
            freeze: None,
            outdated_reign: None,
            had_failing_files: false,
            busy: busy::Busy::default(),
            crashes_at_store: None,
            crashes_at_receipt: None,
            relayed_call: None,
            stores: VecDeque::new(),
            next_write_cost: None,
            exit: None,
            link: None,
            peers: Vec::new(),
            held_transfers: Vec::new(),
            local_reads: LocalReads::default(),
            relays: plan
                .relaying
                .map(|_| Relays::new(format!("{s}-{}", machine.runs), machine.announced_host(), now_ms).into()),
            sessions: Vec::new(),
            changes: Vec::new(),
            published: Vec::new(),
            outbox: Vec::new(),
            paused_until_ms: 0,
            script: None,
            next_script_ends_at: 0,
            script_limit_ms: None,
            was_replica,
            has_written: false,
            parser: Parser::default(),
            buffer: Vec::new(),
        }
    }
}

impl Driver<'_> {
    /// Runs a round, or the rest of a frozen one. Returns after how many milliseconds the next is due.
    pub fn round(&mut self) -> u64 {
        self.p.had_failing_files = self.p.member().aof().failure().is_some();

        let thawed = self.p.freeze.take_if(|freeze| freeze.until <= self.wire.now);
        let thawed = thawed.and_then(|freeze| Some((freeze, self.wire.now - freeze.since?)));
        if let Some((freeze, ms)) = thawed {
            self.tell(|| "continues".into());
            self.machine.thaw(freeze.clocks, ms);
            if freeze.point == Point::BetweenRounds && freeze.clocks != Clocks::None {
                self.note_missed_election(ms);
            }
        }
        self.p.now_ns = self.machine.steady_ns(self.wire.now);
        let point = thawed.map_or(Point::BetweenRounds, |(freeze, _)| freeze.point);
        if point == Point::BetweenRounds {
            if self.freezes_at(Point::BetweenRounds) {
                return 0;
            }
            self.p.now_ms = self.machine.steady_ms(self.wire.now);
            round::begin(self, self.p.now_ms);
            self.with_relays(Relays::begin_round);
            if self.freezes_at(Point::BeforeBatch) {
                return 0;
            }
        }
        if point != Point::BeforeCommit {
            self.run_batch();
            round::end_batch(self);
            if self.spends_time() || !self.p.changes.is_empty() && self.freezes_at(Point::BeforeCommit) {
                return 0;
            }
        }
        round::commit_and_reply(self);
        if self.p.now_ms >= self.p.next_tick_ms && self.p.exit.is_none() {
            self.tick();
        }
        let now = Now { ms: self.machine.steady_ms(self.wire.now), ..self.now() };
        let tick = Duration::from_millis((self.p.next_tick_ms - now.ms).max(0) as u64);
        let wait = self.p.member().next_deadline(now).map_or(tick, |wait| wait.min(tick));
        let wait = self.cluster_wakes_in_ms(now.ms).map_or(wait, |ms| wait.min(Duration::from_millis(ms)));
        let relays_ms = self.p.relays.as_ref().and_then(|relays| relays.wake_ms());
        let due_ms = self.p.local_reads.gate.deadline_ms().into_iter().chain(relays_ms).min();
        let wait = due_ms
            .map(|at_ms| at_ms.saturating_sub(now.ms).max(0) as u64)
            .map_or(wait, |ms| wait.min(Duration::from_millis(ms)));
        let wait_ms = self.machine.world_ms(wait).min(self.script_ends_in_ms().unwrap_or(u64::MAX));
        if self.p.inbox.is_empty() && !self.can_resume() { wait_ms.max(1) } else { 0 }
    }

    fn freezes_at(&mut self, point: Point) -> bool {
        let freeze = self.p.freeze.as_mut().filter(|freeze| freeze.point == point);
        freeze.map(|freeze| freeze.since = Some(self.wire.now)).is_some()
    }

    fn run_batch(&mut self) {
        let mut inbox = std::mem::take(&mut self.p.inbox);
        // Events of links and threads are handled as they are read. Commands, also those of the stream, form the batch.
        let mut batch = Vec::new();
        for input in inbox.drain(..) {
            let input = match self.hold_for_script(input) {
                Some(Input::Parcel(socket, parcel)) => {
                    self.read_for_relays(socket, parcel).map(|rest| Input::Parcel(socket, rest))
                }
                other => other,
            };
            let Some(input) = input else { continue };
            match input {
                Input::Start(start) => round::start(self, *start, Self::announce),
                Input::Parcel(socket, parcel) if self.is_command(socket, &parcel) => {
                    batch.push(Request::Parcel(socket, parcel));
                }
                Input::Parcel(socket, parcel) => round::input(self, |this| batch.extend(this.read(socket, parcel))),
                Input::Order(order) => batch.push(Request::Order(order)),
                Input::Member(event) => round::input(self, |this| this.handle(*event)),
                Input::Loaded(files) => round::input(self, |this| this.end_load(files)),
                Input::Reload(fork, claim) => round::input(self, |this| this.reload(fork, claim)),
                Input::JobDone(lane) => round::input(self, |this| _ = this.run_job(lane)),
                Input::StoreDue => round::input(self, |this| this.end_stores(this.wire.now)),
                Input::Saved { has_failed } => round::input(self, |this| this.end_save(has_failed)),
                Input::BaseWritten => round::input(self, Self::write_base),
                Input::Sent(socket, snapshot) => round::input(self, |this| this.end_transfer(socket, snapshot)),
                Input::Built(attempt) => round::input(self, |this| this.install_full_sync(attempt)),
                Input::Cluster(report) => round::input(self, |this| this.take_report(report)),
            }
        }
        self.p.inbox = inbox;
        round::end_input(self);
        if self.is_receiving() {
            round::input(self, Self::continue_reception);
        }
        if self.p.exit.is_some() {
            return;
        }
        self.resume_postponed();
        for request in batch {
            match request {
                Request::Stream => self.run_stream(),
                Request::Parcel(socket, parcel) => self.serve(socket, parcel),
                Request::Order(order) => {
                    if self.hold_for_script(Input::Order(order)).is_some() {
                        self.obey(order);
                    }
                }
            }
        }
        self.run_relayed_requests();
        self.run_stream();
        self.resume_script();
    }

    fn announce(&mut self) {
        self.handle(Event::Quorum(quorum::Event::Address { host: self.machine.announced_host(), port: PORT }));
        self.handle(Event::Quorum(quorum::Event::Zone(self.machine.zone())));
    }

    fn is_command(&self, socket: Socket, parcel: &Parcel) -> bool {
        !matches!(parcel, Parcel::End) && self.slot_of(socket).is_some()
    }

    /// Handles a parcel that is no command, and returns what it adds to the batch.
    fn read(&mut self, socket: Socket, parcel: Parcel) -> Option<Request> {
        let parcel = self.read_for_node(socket, parcel)?;
        if self.p.link_socket() == Some(socket) {
            return self.read_link(parcel).then_some(Request::Stream);
        }
        if self.p.local_reads.link == Some(socket) {
            self.read_offsets(parcel);
            return None;
        }
        if let Some(at) = self.p.peers.iter().position(|(_, own)| *own == socket) {
            let link = self.p.peers[at].0;
            if let Parcel::Bytes(line) = parcel {
                self.handle(Event::Quorum(quorum::Event::Answered { link, line }));
            } else if matches!(parcel, Parcel::End) {
                self.p.peers.remove(at);
                self.handle(Event::Quorum(quorum::Event::Closed {
                    link,
                    miss: quorum::Miss::Refused,
                    is_hangup: true,
                    why: "it ended".into(),
                }));
            }
            return None;
        }
        if matches!(parcel, Parcel::Syn) {
            self.open_session(socket);
            return None;
        }
        Some(Request::Parcel(socket, parcel))
    }

    fn tick(&mut self) {
        self.p.next_tick_ms = self.p.now_ms + TICK_MS;
        self.expire_some_key();
        self.continue_script();
        let has_sentinel_subscriber = self.p.sessions.iter().flatten().any(|session| session.hears_hellos);
        round::tick(self, has_sentinel_subscriber);
        self.report_overdue_script();
        round::end(self);
    }

    fn status(&self) -> Status {
        self.p.member().status(self.p.now_ms)
    }

    fn tell(&self, text: impl FnOnce() -> String) {
        self.wire.tell(|| format!("server {}: {}", self.s, text()));
    }

    fn take_own_records(&mut self) {
        let (log, mut bytes) = (self.p.node.member().log(), Vec::new());
        let end = log.end();
        while self.p.applied < log.end() {
            bytes.extend_from_slice(log.read(self.p.applied));
            self.p.applied += log.read(self.p.applied).len() as u64;
        }
        let (mut parser, mut rest) = (Parser::default(), bytes.as_slice());
        while let Some(args) = parser.first(rest) {
            rest = &rest[args.raw().len()..];
            if let Some(text) = ancestry_in(&args) {
                self.p.store.ancestry = Some(self.check.ancestry_named(text));
                continue;
            }
            if matches!(&args[0], b"MULTI" | b"EXEC") {
                continue;
            }

            let text = record_in(&args).expect("a member appends nothing but records by itself");
            self.tell(|| format!("APPENDS {text}"));
            let author = Author { server: self.s, is_winner: self.p.was_replica, has_met_group: self.p.has_met_group };
            self.check.homes.insert(self.id(), self.s);
            let old = self.p.store;
            let begins_epoch = self.check.append(author, &mut self.p.store, text, end - rest.len() as u64);
            if begins_epoch {
                self.check.epoch_begins(&old, &self.p.store, end - bytes.len() as u64);
            }
            self.p.has_answered &= self.p.was_replica || !begins_epoch;
            self.reach(if begins_epoch { Moment::Win } else { Moment::Change });
            self.record_applies();
            self.p.closed_with = self.p.store.record.filter(|record| self.check.records[*record].size == 0);
        }
    }

    fn record_applies(&mut self) {
        if self.p.store.record.is_some() {
            (self.p.awaits_group, self.p.has_met_group, self.p.has_left) = (false, false, false);
        }
    }

    fn replace_data(&mut self, store: Store) {
        self.p.store = store;
        self.check.holds(self.s, store.version, true);
        self.record_applies();
    }

    fn snapshot(&mut self) -> Snapshot {
        let record = self.p.member().quorum_record_text().map(|text| self.check.record_named(&text));
        let table = self.check.tables.through_snapshot(self.p.store.table);
        let ancestry = self.p.member().quorum_ancestry_text().map(|text| self.check.ancestry_named(&text));
        Snapshot { store: Store { record, ancestry, table, ..self.p.store }, position: self.p.member().position() }
    }

    /// The server's id in its group.
    fn id(&self) -> u64 {
        u64::from_str_radix(&self.p.report().id, 16).expect("an id is hexadecimal")
    }

    fn reach(&mut self, moment: Moment) {
        self.wire.after(0, Happening::Reached(moment, self.s));
    }

    /// A thread reports after a while.
    fn later(&mut self, ms: u64, input: Input) {
        self.wire.after(ms, Happening::Report { server: self.s, run: self.machine.runs, input });
    }

    fn has_crashed(&self) -> bool {
        self.p.exit.as_ref().is_some_and(|exit| exit.disk.is_some())
    }

    fn send(&mut self, socket: Socket, parcel: Parcel) {
        if !self.has_crashed() {
            self.wire.send(socket, parcel);
        }
    }

    // The member's actions.

    fn work_for_quorum(&mut self, action: quorum::Action) {
        match action {
            quorum::Action::Open { link, address: (host, _) } => {
                self.p.peers.push((link, self.wire.dial(self.s, &host)));
            }
            quorum::Action::Send { link, words } => {
                if let Some(&(_, socket)) = self.p.peers.iter().find(|(other, _)| *other == link) {
                    self.send(socket, Parcel::Peer(words));
                }
            }
            // A name has one address here.
            quorum::Action::Avoid { .. } => {}
            quorum::Action::Close { link } => {
                for (_, socket) in self.p.peers.extract_if(.., |(other, _)| *other == link) {
                    self.wire.close(socket);
                }
            }
            quorum::Action::NoteCommit { text, .. } => self.machine.commit_note = text,
            quorum::Action::Store(text) => self.store_voter_file(text),
            quorum::Action::AwaitStores => self.await_stores(),
            quorum::Action::CloseClients => {
                self.lose_script();
                self.close_clients();
            }
            quorum::Action::NotifyWhenBusy(notice) => self.p.set_busy_notice(notice),
        }
    }
}

impl Host for Driver<'_> {
    fn node(&self) -> &DataNode {
        &self.p.node
    }

    fn node_mut(&mut self) -> &mut DataNode {
        &mut self.p.node
    }

    /// Calls the member, and takes the records that it has appended.
    fn change<T>(&mut self, call: impl FnOnce(&mut Member, Now) -> T) -> T {
        let (now, is_paused) = (self.now(), self.p.now_ms < self.p.paused_until_ms);
        let (member, has_written) = (self.p.node.member_mut(), self.p.has_written);
        member.set_engine_state(EngineState {
            script_suspended: self.p.script.is_some(),
            is_paused,
            is_paused_by_sentinel: is_paused,
            has_written,
            ..EngineState::default()
        });
        let restarts = member.log().restarts();
        self.p.applied = member.offset();
        let result = call(member, now);
        if member.offset() > self.p.applied && member.log().restarts() == restarts && !member.is_starting() {
            self.take_own_records();
        }
        let is_replica = self.p.member().is_replica();
        if std::mem::replace(&mut self.p.was_replica, is_replica) != is_replica {
            if let Some(record) = self.p.closed_with.take_if(|_| is_replica)
                && (!self.p.has_answered || self.check.has_closed(record))
            {
                self.uncover_sessions();
            }
            self.dismiss_sentinels();
        }
        self.watch_leadership();
        result
    }
}

impl RoundHost for Driver<'_> {
    fn now(&self) -> Now {
        let unix_s = (UNIX_ORIGIN_MS + self.wire.now as i64) / 1000 + self.machine.clock_error_s;
        Now { ms: self.p.now_ms, ns: self.p.now_ns, unix_s }
    }

    fn boot_ms(&self) -> member::BootTime {
        member::BootTime::from_ms(self.machine.boot_ms(self.wire.now))
    }

    fn carry_out(&mut self, action: Action) {
        match action {
            Action::Log(_, text) => self.tell(|| text),
            // Nobody answers, which is the harder case.
            Action::AskSentinels { limit_ms, .. } => {
                self.later(limit_ms as u64, Input::Member(Event::SentinelsTimedOut.into()));
            }
            Action::RecheckSentinels { .. } => unreachable!("no sentinel has named a primary"),
            // A server without `quorum-voters` asks this if it gets `REPLICAOF` soon after its start. Nobody answers.
            Action::AskUpstream(_) => {
                self.later(1000, Input::Member(Event::UpstreamAnswered(member::Upstream::Other).into()));
            }
            Action::MatchPrimary { .. } => self.handle(Event::PrimaryMatched { was_replica: false }),
            Action::InstallData => {
                self.replace_data(self.p.loaded);
                let offset = self.p.member().offset();
                self.handle(Event::Installed { is_empty: self.p.loaded.is_empty() });
                self.excuse_bad_disk();
                self.excuse_lost_ancestry();
                self.check.starts(&self.p.loaded, self.id(), offset);
            }
            Action::StoreSentinels { known, at_once } => {
                self.machine.sentinels_file = (!known.is_empty()).then(|| known.write(&address(self.s)));
                self.handle(Event::SentinelsStored { at_once, is_stored: true });
            }
            Action::Replication(action) => self.replicate(action),
            Action::Aof(action) => self.work_on_aof(action),
            Action::Quorum(action) => self.work_for_quorum(action),
            Action::LimitLoad(forks) => self.p.forks = forks,
            Action::Reload { fork, claim } => self.begin_reload(fork, claim),
            Action::Ready => self.join_bus(),
            Action::AofSynced | Action::AofFailed | Action::Release(_) => {}
            Action::Refuse(refused) => self.refuse(refused),
            Action::Stop(action) => self.continue_stop(action),
        }
    }

    fn tick_cluster(&mut self) -> bool {
        if self.p.cluster.is_some() {
            node::clustered::tick(self);
        }
        self.p.cluster.is_some()
    }

    fn begin_reception(&mut self) -> bool {
        self.p.script.is_none() && self.take_link_over()
    }

    fn finish_commands(&mut self) {
        if self.p.cluster.is_some() && self.p.script.is_none() {
            self.finish_migrate();
            self.drop_lost_keys();
        }
    }

    fn drive_mode(&mut self) {
        if self.p.cluster.is_some() {
            // The streams of this world send at once.
            node::clustered::end_batch(self, |_| ());
            self.confirm_turn();
        }
    }

    fn hold_replies(&mut self) {
        self.show_gate();
    }

    /// A job that the member waits for takes no time.
    fn collect_job(&mut self, waits: bool) -> bool {
        waits && aof::Lane::ALL.into_iter().any(|lane| self.run_job(lane))
    }

    fn feed_replicas(&mut self, may_flush: bool) {
        self.send_log(may_flush);
    }

    fn send_replies(&mut self) {
        self.p.changes.clear();
        self.send_all_output();
        if !self.plan.local_readers.is_empty() {
            self.advance_local_reads();
        }
        self.with_relays(Relays::end_round);
        self.close_lost_links();
        self.p.node.member_mut().feeder().trim();
    }

    fn tick_replication(&mut self) {
        self.watch_reception();
    }
}
