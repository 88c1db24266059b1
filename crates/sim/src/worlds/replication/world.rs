//! The world: virtual time, the agenda, and the connections between servers.

use super::check::{Checker, Position};
use super::conn::{Conn, ConnId, Parcel};
use super::data::{Tree, UNIX_MS};
use super::plan::Plan;
use super::server::{DataFile, Server};
use crate::Time;
use crate::agenda::Agenda;
use crate::net::Network;
use crate::sharing::Tables;
use base::rng::Rng;
use member::{Event, HostPort, Now, Status, Writes};
use repl::Stage;

/// What a slow reader takes at once, and how often it does.
const SLOW_BYTES: usize = 300;
const SLOW_MS: u64 = 10;
/// The monotonic clock's beginning, nanoseconds.
const CLOCK_NS: u64 = 1_000_000_000;

/// A server asks a sentinel for the primary.
#[derive(Clone, Debug)]
pub struct Question {
    /// The server.
    pub server: usize,
    /// Its run.
    pub run: u32,
    /// The sentinels' name for the primary.
    pub name: String,
    /// The sentinel.
    pub sentinel: HostPort,
    /// When the server gives up.
    pub until: Time,
    /// The server is a provisional replica, and asks again.
    pub is_recheck: bool,
}

/// An entry of the agenda. One that names a run of a process is dropped once that run has ended.
#[derive(Debug)]
pub(super) enum Happening {
    /// Something arrives at an end of a connection.
    Arrive { conn: ConnId, end: usize, parcel: Parcel },
    /// A process continues to read an end of a connection.
    Read { conn: ConnId, end: usize },
    /// The kernel sends bytes that it has held back, because its time limit is reached.
    KernelLetsGo { conn: ConnId },
    /// Something happens in a process.
    Inside { server: usize, run: u32, what: Inside },
    /// A server is started.
    Start { server: usize },
    /// A client writes.
    Write,
    /// A fault of the plan begins, or ends.
    Fault { index: usize, ends: bool },
}

/// What happens in a process.
#[derive(Debug)]
pub(super) enum Inside {
    /// A tenth of a second has passed.
    Tick,
    /// A thread runs the next job of the append-only file.
    Job(aof::Lane),
    /// A thread writes the base of a rewrite.
    Base,
    /// A thread stores the known sentinels.
    StoreSentinels { known: member::KnownSentinels },
    /// A thread asks this server whom it follows.
    AskUpstream { other: usize },
    /// That thread reports.
    UpstreamAnswered { upstream: member::Upstream },
    /// A deadline of the member has come, or replicas may be sent more.
    Feed,
    /// The kernel has taken what was sent to the primary.
    Sent { attempt: u64 },
    /// The thread that receives a full sync takes the socket over. The server delays that while a script runs.
    TakeOver { attempt: u64 },
    /// That thread has received all data.
    Received { attempt: u64 },
    /// That thread has loaded the data.
    Built { attempt: u64 },
    /// An event of an abandoned attempt arrives late.
    LateNews { attempt: u64 },
    /// The replica runs the part of the stream that came with the answer to `PSYNC`.
    Resume { attempt: u64 },
    /// The thread that sends a full sync takes its next step.
    Transfer { conn: ConnId },
    /// It is time to save the data.
    Save,
    /// The data is saved.
    Saved { file: DataFile },
    /// The data of the start is loaded.
    Loaded,
    /// A client sends a burst of writes.
    Burst { bytes: u16, until: Time },
}

/// The servers, their network, the agenda and the checker.
#[derive(Debug)]
pub struct World {
    /// The servers' `group-name`.
    pub(crate) group_name: base::group_name::GroupName,
    /// The servers whose address a stranger has, with the connections that it has accepted.
    pub(crate) strangers: std::collections::BTreeMap<usize, Vec<ConnId>>,
    /// The plan that the world was made from.
    pub plan: Plan,
    /// The virtual time.
    pub now: Time,
    pub(super) rng: Rng,
    agenda: Agenda<Happening>,
    /// Who reaches whom.
    pub net: Network,
    /// The servers.
    pub servers: Vec<Server>,
    pub(super) conns: Vec<Conn>,
    /// Every version of the data so far.
    pub tree: Tree,
    /// Every table of shared users and options so far.
    pub(super) tables: Tables,
    /// The number of the next write.
    pub(super) next_write: u32,
    /// Clients write.
    pub(super) writes: bool,
    /// The writes that were acknowledged since the world of sentinels last looked.
    pub(crate) acknowledged: Vec<u32>,
    /// The questions that were asked since then.
    pub(crate) questions: Vec<Question>,
    /// The checker of the invariants.
    pub checker: Checker,
    /// A hash of all that happened; equal for equal runs.
    pub trace: u64,
    /// The number of steps so far.
    pub steps: u64,
    /// Print what happens.
    pub verbose: bool,
    /// A reusable buffer for the stream's bytes.
    pub(super) spare: Vec<u8>,
}

impl World {
    /// The world of a plan at its beginning.
    pub fn new(plan: Plan) -> Self {
        let servers =
            plan.follows.iter().zip(&plan.settings).map(|(follows, settings)| Server::new(*follows, *settings));
        let mut world = Self {
            group_name: Default::default(),
            strangers: Default::default(),
            now: 0,
            rng: Rng::new(plan.seed.wrapping_mul(0x9E37_79B9_7F4A_7C15)),
            agenda: Agenda::default(),
            net: Network::new(plan.follows.len(), plan.delay_ms, plan.lost_per_mille, 1000),
            servers: servers.collect(),
            conns: Vec::new(),
            tree: Tree::default(),
            tables: Tables::new(plan.planted),
            next_write: 1,
            writes: plan.write_ms > 0,
            acknowledged: Vec::new(),
            questions: Vec::new(),
            checker: Checker::default(),
            trace: 0xCBF2_9CE4_8422_2325,
            steps: 0,
            verbose: false,
            spare: Vec::new(),
            plan,
        };
        for server in 0..world.servers.len() {
            world.plan_at(0, Happening::Start { server });
        }
        if world.writes {
            world.plan_at(1, Happening::Write);
        }
        for (index, fault) in world.plan.faults.clone().into_iter().enumerate() {
            world.plan_at(fault.at, Happening::Fault { index, ends: false });
        }
        world
    }

    pub(super) fn plan_at(&mut self, at: Time, what: Happening) {
        self.agenda.add(at.max(self.now), what);
    }

    /// Something will happen in a process, if it still runs then.
    pub(super) fn plan_inside(&mut self, server: usize, after_ms: u64, what: Inside) {
        let run = self.servers[server].run;
        self.plan_at(self.now + after_ms, Happening::Inside { server, run, what });
    }

    /// The time as members get it.
    pub(super) fn clock(&self) -> Now {
        Now { ms: self.now as i64, ns: CLOCK_NS + self.now * 1_000_000, unix_s: UNIX_MS / 1000 }
    }

    /// The status of a server, if it runs.
    pub fn status(&self, server: usize) -> Option<Status> {
        self.servers[server].member().map(|member| member.status(self.now as i64))
    }

    /// Whether a client's write would run on this server.
    pub fn accepts_writes(&self, server: usize) -> bool {
        self.status(server).is_some_and(|status| status.writes() == Writes::Accept)
    }

    pub(super) fn tell(&self, text: impl FnOnce() -> String) {
        if self.verbose {
            eprintln!("{:>6} {}", self.now, text());
        }
    }

    /// Lets time pass until `end`, or until an invariant is broken.
    pub fn run_until(&mut self, end: Time) {
        while self.checker.violations.is_empty() && self.step(end) {}
        self.now = self.now.max(end);
    }

    /// The next thing happens, if it is before `end`.
    pub(crate) fn step(&mut self, end: Time) -> bool {
        let Some((at, what)) = self.agenda.next_until(end) else { return false };
        self.now = at;
        self.steps += 1;
        self.trace = (self.trace ^ at ^ self.next_write as u64).wrapping_mul(0x0100_0000_01B3);
        self.happen(what);
        true
    }

    fn happen(&mut self, what: Happening) {
        match what {
            Happening::Arrive { conn, end, parcel } => self.arrive(conn, end, parcel),
            Happening::Read { conn, end } => self.read(conn, end),
            Happening::KernelLetsGo { conn } => self.kernel_lets_go(conn),
            Happening::Start { server } => self.start(server),
            Happening::Write => self.client_writes(),
            Happening::Fault { index, ends } => self.fault(index, ends),
            Happening::Inside { server, run, what } => {
                let process = &self.servers[server];
                if process.run != run || process.node.is_none() {
                    return;
                }
                if process.hung_until > self.now {
                    let at = process.hung_until;
                    return self.plan_at(at, Happening::Inside { server, run, what });
                }
                self.wake(server);
                self.inside(server, what);
            }
        }
    }

    fn inside(&mut self, server: usize, what: Inside) {
        match what {
            Inside::Tick => {
                self.plan_inside(server, 100, Inside::Tick);
                self.tick(server);
            }
            Inside::Job(lane) => {
                self.run_job(server, lane);
                self.end_round(server);
            }
            Inside::Base => {
                if let Some((rewrite, result)) = self.servers[server].aof.write_base() {
                    self.handle(server, Event::BaseWritten(rewrite, result));
                }
            }
            Inside::StoreSentinels { known } => self.store_sentinels(server, &known, false),
            Inside::AskUpstream { other } => self.ask_upstream(server, other),
            Inside::UpstreamAnswered { upstream } => self.handle(server, Event::UpstreamAnswered(upstream)),
            Inside::Feed => self.end_round(server),
            Inside::Sent { attempt } => self.give(server, repl::Event::LinkSent { attempt }),
            Inside::TakeOver { attempt } => self.take_over(server, attempt),
            Inside::Received { attempt } => self.received(server, attempt),
            Inside::Built { attempt } => self.built(server, attempt),
            Inside::Resume { attempt } => {
                if self.servers[server].link.as_ref().is_some_and(|link| link.attempt == attempt) {
                    self.run_stream(server);
                }
            }
            Inside::LateNews { attempt } => self.tell_late_news(server, attempt),
            Inside::Transfer { conn } => self.transfer(server, conn),
            Inside::Save => {
                self.save(server);
                self.save_later(server);
            }
            Inside::Saved { file } => self.servers[server].file = Some(file),
            Inside::Loaded => {
                let loaded = self.servers[server].loaded.take().expect("the files are read at the start");
                self.handle(server, Event::Loaded(loaded));
            }
            Inside::Burst { bytes, until } => self.burst(server, bytes, until),
        }
    }

    /// Shows the checker where a server stands.
    pub(super) fn judge(&mut self, server: usize) {
        self.judge_role(server);
        let Server { node: Some(node), data, run, told, .. } = &mut self.servers[server] else { return };
        let member = node.member();
        let Some((id, offset)) = member.position().filter(|_| !member.is_starting()) else {
            if told.take().is_some() {
                self.checker.no_position(server);
            }
            return;
        };
        let is_primary = !member.is_replica();
        let now = Some((id, offset, *data, is_primary));
        if *told != now {
            *told = now;
            let said = Position { server, run: *run, is_primary, id: id.as_str(), offset, data: *data };
            self.checker.position(self.now, said);
        }
    }

    /// If a primary takes its role back after a failed failover, no replica may have taken that role.
    fn judge_role(&mut self, server: usize) {
        let process = &mut self.servers[server];
        let giver = Some((server, process.run, process.gives_since));
        let Server { node: Some(node), waits, gives, took_from, .. } = process else { return };
        let member = node.member();
        if member.is_replica() {
            waits.clear();
            *took_from = None;
            *gives = member.failover_stage() == Stage::InProgress;
        } else if std::mem::take(gives)
            && let Some(other) = self.servers.iter().position(|other| other.took_from == giver)
        {
            let what = format!("server {server} takes its role back in a fail-over, though {other} has it");
            self.checker.fail(self.now, what);
        }
    }

    // Connections.

    /// What a connection carries in a millisecond, if that is limited.
    pub(super) fn bandwidth(&self, conn: ConnId) -> Option<u64> {
        self.conns[conn].ends.iter().filter_map(|end| self.servers[end.server].bandwidth).min()
    }

    /// Sends from one end to the other.
    pub(super) fn send(&mut self, conn: ConnId, from: usize, parcel: Parcel) {
        let (bandwidth, ends) = (self.bandwidth(conn), &mut self.conns[conn].ends);
        let mut sending_ms = 0;
        if let Parcel::Bytes(bytes) = &parcel {
            ends[from].unread += bytes.len();
            sending_ms = bandwidth.map_or(0, |bytes_per_ms| bytes.len() as u64 / bytes_per_ms);
        }
        let (sender, to) = (ends[from].server, &mut ends[1 - from]);
        if !self.net.reaches(sender, to.server) || !to.stalled.is_empty() {
            to.stalled.push_back(parcel);
            return;
        }
        to.last_at = to.last_at.max(self.now + self.net.delay(&mut self.rng)) + sending_ms;
        let at = to.last_at;
        self.plan_at(at, Happening::Arrive { conn, end: 1 - from, parcel });
    }

    /// After a cut has healed: what waited comes through, or the connection is dead.
    pub(crate) fn flush(&mut self) {
        for conn in 0..self.conns.len() {
            for end in [0, 1] {
                let ends = &mut self.conns[conn].ends;
                if ends[end].stalled.is_empty() || !self.net.reaches(ends[1 - end].server, ends[end].server) {
                    continue;
                }
                let waiting = std::mem::take(&mut ends[end].stalled);
                if self.rng.below(4) == 0 {
                    // The end that has lost bytes must see the connection close.
                    self.plan_at(self.now, Happening::Arrive { conn, end, parcel: Parcel::End });
                    continue;
                }
                let at = self.now + self.net.retransmission(&mut self.rng);
                let to = &mut self.conns[conn].ends[end];
                to.last_at = to.last_at.max(at);
                let at = to.last_at;
                for parcel in waiting {
                    self.plan_at(at, Happening::Arrive { conn, end, parcel });
                }
            }
        }
    }

    /// A connection is lost: both ends hear of it, or one.
    pub(super) fn lose(&mut self, conn: ConnId) {
        let who = self.rng.below(4);
        for end in [0, 1] {
            if who != end as u64 {
                self.plan_at(self.now, Happening::Arrive { conn, end, parcel: Parcel::End });
            }
        }
    }

    /// Closes an end; the other hears of it after all that was sent before.
    pub(super) fn close(&mut self, conn: ConnId, end: usize) {
        let this = &mut self.conns[conn].ends[end];
        if std::mem::replace(&mut this.open, false) {
            this.inbox.clear();
            self.send(conn, end, Parcel::End);
        }
    }

    fn arrive(&mut self, conn: ConnId, end: usize, parcel: Parcel) {
        if end == 1 && self.serve_as_stranger(conn, &parcel) {
            return;
        }
        let this = &mut self.conns[conn].ends[end];
        let server = &mut self.servers[this.server];
        if matches!(parcel, Parcel::Syn) {
            let answer = if server.node.is_some() {
                (this.open, this.run) = (true, server.run);
                server.clients.insert(conn, super::server::Client::default());
                Parcel::SynAck
            } else {
                Parcel::End
            };
            if !server.is_gone {
                self.send(conn, end, answer);
            }
        } else if this.open {
            this.inbox.push_back(parcel);
            if !this.reads_later {
                self.read(conn, end);
            }
        } else if !server.is_gone && matches!(parcel, Parcel::Bytes(_)) {
            self.send(conn, end, Parcel::End);
        }
    }

    /// A process reads what has arrived, sometimes a part of it.
    fn read(&mut self, conn: ConnId, end: usize) {
        self.wake(self.conns[conn].ends[end].server);
        loop {
            let [this, other] = &mut self.conns[conn].ends.each_mut();
            let (this, other) = if end == 0 { (this, other) } else { (other, this) };
            let server = &self.servers[this.server];
            this.reads_later = server.hung_until > self.now;
            if this.reads_later {
                let at = server.hung_until;
                return self.plan_at(at, Happening::Read { conn, end });
            }
            let Some(parcel) = this.inbox.pop_front().filter(|_| this.open) else { return };
            match parcel {
                Parcel::Bytes(mut bytes) => {
                    let is_slow = server.slow_until > self.now;
                    let most = match () {
                        () if is_slow => SLOW_BYTES,
                        () if self.rng.below(8) == 0 => 1 + self.rng.below(bytes.len() as u64) as usize,
                        () => usize::MAX,
                    };
                    if most < bytes.len() {
                        this.inbox.push_front(Parcel::Bytes(bytes.split_off(most)));
                        this.reads_later = true;
                    }
                    other.unread -= bytes.len();
                    if other.is_blocked && other.unread < self.plan.buffer_bytes {
                        other.is_blocked = false;
                        let (server, run) = (other.server, other.run);
                        self.plan_at(self.now, Happening::Inside { server, run, what: Inside::Feed });
                    }
                    if most < usize::MAX && self.conns[conn].ends[end].reads_later {
                        let after = if is_slow { SLOW_MS } else { self.rng.below(3) };
                        self.plan_at(self.now + after, Happening::Read { conn, end });
                    }
                    if end == 0 {
                        self.link_bytes(conn, bytes)
                    } else {
                        self.client_bytes(conn, &bytes)
                    }
                    if self.conns[conn].ends[end].reads_later {
                        return;
                    }
                }
                Parcel::SynAck => self.link_opened(conn),
                Parcel::End => {
                    this.open = false;
                    if end == 0 { self.link_ended(conn) } else { self.client_ended(conn) }
                }
                Parcel::Syn => unreachable!("it is taken by the kernel"),
            }
        }
    }
}
