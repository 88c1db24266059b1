//! The world: virtual time, connections, and who is told what happens.

use super::check::{Checker, Position};
use super::conn::{Conn, ConnId, Parcel};
use super::data::{Tree, UNIX_MS};
use super::plan::Plan;
use super::server::{DataFile, Server};
use crate::Time;
use crate::agenda::Agenda;
use crate::net::Network;
use base::rng::Rng;
use member::{Access, Action, Event, HostPort, Member, Now, Output, Status, Writes};
use repl::Stage;

/// What a slow reader takes at once, and how often it does.
const SLOW_BYTES: usize = 300;
const SLOW_MS: u64 = 10;
/// The monotonic clock's beginning, nanoseconds.
const CLOCK_NS: u64 = 1_000_000_000;
/// The slot of the client that writes. Replicas have the others.
const WRITER: u32 = 0;

/// A starting server asks a sentinel for the primary.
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
}

/// What will happen. Where a run is named, it is dropped when that is over.
#[derive(Debug)]
pub(super) enum Happening {
    /// Something arrives at an end of a connection.
    Arrive { conn: ConnId, end: usize, parcel: Parcel },
    /// An end is read on.
    Read { conn: ConnId, end: usize },
    /// The kernel has kept something back for as long as it does.
    KernelLetsGo { conn: ConnId },
    /// Something happens in a process.
    Inside { server: usize, run: u32, what: Inside },
    /// A server is started.
    Start { server: usize },
    /// A client writes.
    Write,
    /// What befalls the world begins, or ends.
    Fault { index: usize, ends: bool },
}

/// What happens in a process.
#[derive(Debug)]
pub(super) enum Inside {
    /// A tenth of a second has passed.
    Tick,
    /// A thread runs the next job of the append-only file.
    Job,
    /// A thread writes the base of a rewrite.
    Base,
    /// A thread stores the known sentinels.
    StoreSentinels { known: member::KnownSentinels },
    /// A deadline of the member has come, or replicas may be sent more.
    Feed,
    /// The kernel has taken what was sent to the primary.
    Sent { attempt: u64 },
    /// The thread that receives everything takes the socket over.
    TakeOver { attempt: u64 },
    /// It has received everything.
    Received { attempt: u64 },
    /// It has built the data.
    Built { attempt: u64 },
    /// Something of an attempt that was given up is told only now.
    LateNews { attempt: u64 },
    /// The stream goes on with what has come already.
    Resume { attempt: u64 },
    /// The thread that sends everything goes on.
    Transfer { conn: ConnId },
    /// It is time to save the data.
    Save,
    /// The data is saved.
    Saved { file: DataFile },
    /// The data of the start is loaded.
    Loaded,
    /// A client writes much.
    Burst { bytes: u16, until: Time },
}

/// Everything.
#[derive(Debug)]
pub struct World {
    /// The servers' `group-name`.
    pub(crate) group_name: base::group_name::GroupName,
    /// The servers whose address a stranger has, with the connections that it has accepted.
    pub(crate) strangers: std::collections::BTreeMap<usize, Vec<ConnId>>,
    /// What it was made from.
    pub plan: Plan,
    /// Now.
    pub now: Time,
    pub(super) rng: Rng,
    agenda: Agenda<Happening>,
    /// Who reaches whom.
    pub net: Network,
    /// The servers.
    pub servers: Vec<Server>,
    pub(super) conns: Vec<Conn>,
    /// All data that there was.
    pub tree: Tree,
    /// The number of the next write.
    pub(super) next_write: u32,
    /// Clients write.
    pub(super) writes: bool,
    /// The writes that were acknowledged since the world of sentinels last looked.
    pub(crate) acknowledged: Vec<u32>,
    /// The questions that were asked since then.
    pub(crate) questions: Vec<Question>,
    /// Who judges.
    pub checker: Checker,
    /// A hash of all that happened; equal for equal runs.
    pub trace: u64,
    /// Things that happened.
    pub steps: u64,
    /// Print what happens.
    pub verbose: bool,
    /// For what replicas are sent.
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
        self.servers[server].member.as_ref().map(|member| member.status(self.now as i64))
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

    /// Lets time pass until `end`, or until the checker is not content.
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
                if process.run != run || process.member.is_none() {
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
                self.watch_reception(server);
                self.handle(server, Event::Tick { has_sentinel_subscriber: self.plan.watched });
                self.handle(server, Event::TickDone);
            }
            Inside::Job => {
                self.run_job(server);
                self.end_round(server);
            }
            Inside::Base => {
                if let Some((rewrite, result)) = self.servers[server].aof.write_base() {
                    self.handle(server, Event::BaseWritten(rewrite, result));
                }
            }
            Inside::StoreSentinels { known } => self.store_sentinels(server, &known, false),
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

    /// A round of a server's event loop begins, unless the server hangs.
    pub(crate) fn wake(&mut self, server: usize) {
        let (now, process) = (self.now, &mut self.servers[server]);
        if process.hung_until <= now && process.member.as_mut().is_some_and(|member| !member.begin_round(now as i64)) {
            self.report(server, Event::RoundBegins);
            self.run_actions(server);
        }
    }

    /// Gives a member an event, in the middle of a round.
    pub(super) fn report(&mut self, server: usize, event: Event) {
        let now = self.clock();
        if let Some(member) = &mut self.servers[server].member {
            member.handle(now, event);
        }
    }

    /// Gives a member an event, and ends the round.
    pub(crate) fn handle(&mut self, server: usize, event: Event) {
        self.report(server, event);
        self.end_round(server);
    }

    /// The same for an event of replication.
    pub(super) fn give(&mut self, server: usize, event: repl::Event) {
        self.handle(server, Event::Replication(event));
    }

    /// The steps after a batch, in the order that [`Member`] documents.
    pub(super) fn end_round(&mut self, server: usize) {
        self.report(server, Event::BatchDone);
        self.run_actions(server);
        self.commit(server);
        self.feed(server);
        self.send_replies(server);
        let now = self.clock();
        if let Some(wait) = self.servers[server].member.as_ref().and_then(|member| member.next_deadline(now)) {
            self.plan_inside(server, wait.as_nanos().div_ceil(1_000_000) as u64, Inside::Feed);
        }
    }

    fn commit(&mut self, s: usize) {
        let (now, Server { member, replies, replies_seen, .. }) = (self.clock(), &mut self.servers[s]);
        let Some(member) = member.as_mut().filter(|member| !member.aof().is_idle()) else { return };
        let start = std::mem::replace(replies_seen, replies.len());
        if let Some(mut gate) = member.commit(now, member::BootTime::default(), &mut Vec::new()) {
            let seq = gate.request(Access::Write(None));
            gate.hold(WRITER, seq, Output { start, end: replies.len(), shared_bytes: 0, is_one_reply: false });
        }
        member.handle(now, Event::Append);
        self.run_actions(s);
    }

    fn send_replies(&mut self, s: usize) {
        let Server { member: Some(member), replies, replies_seen, promised, .. } = &mut self.servers[s] else { return };
        let count =
            member.sendable(WRITER).inspect(|count| member.shift_output(WRITER, Some(*count))).unwrap_or(replies.len());
        for (number, data) in replies.drain(..count) {
            self.acknowledged.push(number);
            if self.plan.aof == Some(aof::Fsync::Always) && member.aof().is_healthy() {
                *promised = data;
            }
        }
        *replies_seen = replies.len();
    }

    /// Runs the job of the append-only file that is due, if any.
    fn run_job(&mut self, server: usize) -> bool {
        let Some((outcome, is_sync)) = self.servers[server].aof.run_job() else { return false };
        self.report(server, Event::JobDone { outcome, sync_ns: is_sync.then_some(self.plan.sync_ms * 1_000_000) });
        true
    }

    /// Writes and syncs everything, while no time passes.
    pub(super) fn flush_aof(&mut self, server: usize) {
        self.report(server, Event::FlushAof);
        self.commit(server);
        while self.run_job(server) {
            self.commit(server);
        }
        self.report(server, Event::AofFlushed);
    }

    fn store_sentinels(&mut self, server: usize, known: &member::KnownSentinels, at_once: bool) {
        self.servers[server].sentinels_file = (!known.is_empty()).then(|| known.write(&super::address(server)));
        self.report(server, Event::SentinelsStored { at_once, is_stored: true });
    }

    pub(super) fn run_actions(&mut self, server: usize) {
        loop {
            self.judge(server);
            let Some(action) = self.servers[server].member.as_mut().and_then(Member::poll) else { return };
            match action {
                Action::Log(_, text) => self.tell(|| format!("server {server}: {text}")),
                Action::AskSentinels { name, sentinels, limit_ms } => {
                    let (run, until) = (self.servers[server].run, self.now + limit_ms as u64);
                    let ask = |sentinel| Question { server, run, name: name.clone(), sentinel, until };
                    self.questions.extend(sentinels.into_iter().map(ask));
                }
                // Every server has one name here.
                Action::MatchPrimary { .. } => self.report(server, Event::PrimaryMatched { was_replica: false }),
                Action::InstallData => self.install_data(server),
                Action::Ready => self.save_later(server),
                Action::StoreSentinels { known, at_once: true } => self.store_sentinels(server, &known, true),
                Action::StoreSentinels { known, at_once: false } => {
                    self.plan_inside(server, self.plan.sync_ms, Inside::StoreSentinels { known });
                }
                Action::Replication(action) => self.replicate(server, action),
                Action::Aof(action) => self.work_on_aof(server, action),
                Action::AofSynced | Action::AofFailed | Action::Release(_) => {}
                Action::Refuse(refused) => {
                    self.servers[server].replies.truncate(refused.output.start);
                    self.servers[server].replies_seen = refused.output.start;
                }
                Action::Quorum(_) => unreachable!("no server of this world is in a commit quorum"),
                Action::Stop(action) => self.continue_stop(server, action),
            }
        }
    }

    fn work_on_aof(&mut self, server: usize, action: aof::Action) {
        let Server { aof, data, .. } = &mut self.servers[server];
        match action {
            aof::Action::Run(job) => {
                aof.job = Some(job);
                self.plan_inside(server, self.plan.sync_ms, Inside::Job);
            }
            aof::Action::Snapshot { .. } => aof.snapshot = Some(super::files::base_of(*data)),
            aof::Action::WriteBase { rewrite, file } => {
                aof.base = Some((rewrite, file));
                self.plan_inside(server, self.plan.save_ms, Inside::Base);
            }
            aof::Action::CancelBase => (aof.snapshot, aof.base) = (None, None),
            aof::Action::Close(_) => {}
            aof::Action::Log(_, text) => self.tell(|| format!("server {server}: {text}")),
        }
    }

    fn replicate(&mut self, server: usize, action: repl::Action) {
        use repl::Action;
        match action {
            Action::Log { text, .. } => self.tell(|| format!("server {server}: {text}")),
            Action::Connect { attempt } => self.connect(server, attempt),
            Action::Send { attempt, bytes } => self.send_to_primary(server, attempt, bytes),
            Action::Receive { attempt } => {
                let soon = self.rng.below(3);
                self.plan_inside(server, soon, Inside::TakeOver { attempt });
            }
            Action::Stream { attempt, rest } => self.stream(server, attempt, rest),
            Action::CloseLink => {
                if let Some(link) = self.servers[server].link.take() {
                    self.close(link.conn, 0);
                    if self.rng.below(4) == 0 {
                        let later = self.rng.below(1500);
                        self.plan_inside(server, later, Inside::LateNews { attempt: link.attempt });
                    }
                }
            }
            Action::Acknowledge => self.acknowledge(server),
            Action::CloseReplica(id) | Action::CutOff(id) => self.close_client(server, id.number as ConnId),
            Action::Transfer => self.begin_transfers(server),
            Action::Append(signal) => self.append(server, signal),
            Action::AskToTakeOver(..) => unreachable!("no server of this world is in a cluster"),
            Action::SaveRole => self.save_role(server),
            Action::KeepAlive(id) => self.send(id.number as ConnId, 1, Parcel::Bytes(b"\n".to_vec())),
        }
    }

    /// Shows the checker where a server stands.
    pub(super) fn judge(&mut self, server: usize) {
        self.judge_role(server);
        let Server { member: Some(member), data, run, told, .. } = &mut self.servers[server] else { return };
        let node = member.node();
        let Some((id, offset)) = node.lineage().position().filter(|_| !member.is_starting()) else {
            if told.take().is_some() {
                self.checker.no_position(server);
            }
            return;
        };
        let is_primary = !node.is_replica();
        let now = Some((id, offset, *data, is_primary));
        if *told != now {
            *told = now;
            let said = Position { server, run: *run, is_primary, id: id.as_str(), offset, data: *data };
            self.checker.position(self.now, said);
        }
    }

    /// Where a fail-over has failed, and the primary goes on as one, nobody may have taken its role.
    fn judge_role(&mut self, server: usize) {
        let process = &mut self.servers[server];
        let giver = Some((server, process.run, process.gives_since));
        let Server { member: Some(member), waits, gives, took_from, .. } = process else { return };
        let node = member.node();
        if node.is_replica() {
            waits.clear();
            *took_from = None;
            *gives = node.failover_stage() == Stage::InProgress;
        } else if std::mem::take(gives)
            && let Some(other) = self.servers.iter().position(|other| other.took_from == giver)
        {
            let what = format!("server {server} takes its role back in a fail-over, though {other} has it");
            self.checker.fail(self.now, what);
        }
    }

    // Connections.

    /// Sends from one end to the other.
    pub(super) fn send(&mut self, conn: ConnId, from: usize, parcel: Parcel) {
        let ends = &mut self.conns[conn].ends;
        if let Parcel::Bytes(bytes) = &parcel {
            ends[from].unread += bytes.len();
        }
        let (sender, to) = (ends[from].server, &mut ends[1 - from]);
        if !self.net.reaches(sender, to.server) || !to.stalled.is_empty() {
            to.stalled.push_back(parcel);
            return;
        }
        to.last_at = to.last_at.max(self.now + self.net.delay(&mut self.rng));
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
                    // Whoever lacks something must hear of it.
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
            let answer = if server.member.is_some() {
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
