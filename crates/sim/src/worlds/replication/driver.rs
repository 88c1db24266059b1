//! A server's process as the host of its [`DataNode`]. [`node::round`] orders its steps, as it does in the real server.
//!
//! Each thing that happens to a process is a round of its own: [`World::handle`] for an input, or [`World::wake`], the commands and
//! [`World::end_round`] for a batch.

use super::conn::{ConnId, Parcel};
use super::server::Server;
use super::world::{Happening, Inside, Question, World};
use base::restart_timers::Timer;
use member::{Access, Action, BootTime, Event, Member, Now, Output, Start, Upstream};
use node::round::{self, RoundHost};
use node::{DataNode, Host};

/// The slot of the client that writes. Replicas have the others.
const WRITER: u32 = 0;
/// How long a provisional replica waits for a server's answer.
const UPSTREAM_LIMIT_MS: u64 = 1000;

/// A running process, for one step of a round.
struct Driver<'a> {
    world: &'a mut World,
    server: usize,
}

impl Host for Driver<'_> {
    fn node(&self) -> &DataNode {
        self.world.servers[self.server].node.as_ref().expect("a process ends only between rounds")
    }

    fn node_mut(&mut self) -> &mut DataNode {
        self.world.servers[self.server].node.as_mut().expect("a process ends only between rounds")
    }

    fn change<T>(&mut self, call: impl FnOnce(&mut Member, Now) -> T) -> T {
        let now = self.now();
        let result = call(self.node_mut().member_mut(), now);
        self.world.judge(self.server);
        result
    }
}

impl RoundHost for Driver<'_> {
    fn now(&self) -> Now {
        self.world.clock()
    }

    fn carry_out(&mut self, action: Action) {
        let (world, server) = (&mut *self.world, self.server);
        match action {
            Action::Log(_, text) => world.tell(|| format!("server {server}: {text}")),
            Action::AskSentinels { name, sentinels, limit_ms } => {
                let (run, until) = (world.servers[server].run, world.now + limit_ms as u64);
                let ask = |sentinel| Question { server, run, name: name.clone(), sentinel, until, is_recheck: false };
                world.questions.extend(sentinels.into_iter().map(ask));
            }
            Action::RecheckSentinels { name, sentinels } => {
                let run = world.servers[server].run;
                let until = world.now + Timer::AskKnownSentinels.ms() as u64;
                let ask = |sentinel| Question { server, run, name: name.clone(), sentinel, until, is_recheck: true };
                world.questions.extend(sentinels.into_iter().map(ask));
            }
            Action::AskUpstream((host, _)) => {
                let other = super::server_at(&host).expect("servers follow only each other");
                let delay = world.net.delay(&mut world.rng);
                world.plan_inside(server, delay, Inside::AskUpstream { other });
            }
            // Every server has one name here.
            Action::MatchPrimary { .. } => world.report(server, Event::PrimaryMatched { was_replica: false }),
            Action::InstallData => world.install_data(server),
            Action::Ready => world.save_later(server),
            Action::StoreSentinels { known, at_once: true } => world.store_sentinels(server, &known, true),
            Action::StoreSentinels { known, at_once: false } => {
                world.plan_inside(server, world.plan.sync_ms, Inside::StoreSentinels { known });
            }
            Action::Replication(action) => world.replicate(server, action),
            Action::Aof(action) => world.work_on_aof(server, action),
            Action::AofSynced | Action::AofFailed | Action::Release(_) => {}
            Action::Refuse(refused) => {
                world.servers[server].replies.truncate(refused.output.start);
                world.servers[server].replies_seen = refused.output.start;
            }
            Action::Quorum(_) | Action::LimitLoad(_) | Action::Reload { .. } => {
                unreachable!("no server of this world is in a commit quorum")
            }
            Action::Stop(action) => world.continue_stop(server, action),
        }
        world.judge(server);
    }

    fn hold_replies(&mut self) {
        let (now, process) = (self.now(), &mut self.world.servers[self.server]);
        let end = process.replies.len();
        let start = std::mem::replace(&mut process.replies_seen, end);
        if let Some(mut gate) = self.node_mut().member_mut().commit(now, BootTime::default(), &mut Vec::new()) {
            let barrier = gate.request(Access::Write(None));
            gate.hold(
                WRITER,
                barrier,
                Output { start, end, shared_bytes: 0, is_one_reply: false, has_receipts: false },
            );
        }
    }

    /// A job that the member waits for takes no time.
    fn collect_job(&mut self, waits: bool) -> bool {
        waits && aof::Lane::ALL.into_iter().any(|lane| self.world.run_job(self.server, lane))
    }

    fn feed_replicas(&mut self, may_flush: bool) {
        self.world.judge(self.server);
        let mut last = None;
        while let Some(id) = self.node_mut().member_mut().feeder().next_due(last, may_flush) {
            last = Some(id);
            self.world.feed_replica(self.server, id, may_flush);
        }
    }

    fn send_replies(&mut self) {
        let world = &mut *self.world;
        let Server { node, replies, replies_seen, promised, .. } = &mut world.servers[self.server];
        let member = node.as_mut().expect("a process ends only between rounds").member_mut();
        let count = take_sendable(member, WRITER, replies.len());
        for (number, data) in replies.drain(..count) {
            world.acknowledged.push(number);
            if world.plan.aof == Some(aof::Fsync::Always) && member.aof().is_healthy() {
                *promised = data;
            }
        }
        *replies_seen = replies.len();
        world.move_log_out(self.server);
    }

    fn tick_replication(&mut self) {
        self.world.watch_reception(self.server);
    }
}

/// How many of a client's `unsent` bytes may leave. The commit gate counts them as sent.
pub(crate) fn take_sendable(member: &mut Member, client: u32, unsent: usize) -> usize {
    let Some(count) = member.sendable(client) else { return unsent };
    member.shift_output(client, Some(count));
    count
}

impl World {
    /// Runs a step of a round, if the server's process runs.
    fn drive(&mut self, server: usize, step: impl FnOnce(&mut Driver)) {
        if self.servers[server].node.is_some() {
            step(&mut Driver { world: self, server });
        }
    }

    /// The first round of a process.
    pub(super) fn start_member(&mut self, server: usize, start: Start) {
        self.drive(server, |driver| round::start(driver, start, |_| ()));
        self.end_round(server);
    }

    /// Begins a round, unless the server hangs.
    pub(crate) fn wake(&mut self, server: usize) {
        let now_ms = self.clock().ms;
        if self.servers[server].hung_until <= self.now {
            self.drive(server, |driver| round::begin(driver, now_ms));
        }
    }

    /// Gives a member an event in the middle of a round.
    pub(super) fn report(&mut self, server: usize, event: Event) {
        self.drive(server, |driver| driver.handle(event));
    }

    /// Runs a round whose only input is this event.
    pub(crate) fn handle(&mut self, server: usize, event: Event) {
        self.wake(server);
        self.drive(server, |driver| {
            round::input(driver, |driver| driver.handle(event));
            round::end_input(driver);
        });
        self.end_round(server);
    }

    /// The same for an event of replication.
    pub(super) fn give(&mut self, server: usize, event: repl::Event) {
        self.handle(server, Event::Replication(event));
    }

    /// Runs the timers, and ends the round.
    pub(super) fn tick(&mut self, server: usize) {
        let is_watched = self.plan.watched;
        self.drive(server, |driver| round::tick(driver, is_watched));
        self.end_round(server);
    }

    /// Writes and syncs the append-only file, while no time passes.
    pub(super) fn flush_aof(&mut self, server: usize) {
        self.drive(server, |driver| round::flush_aof(driver));
    }

    /// Ends a round. Afterwards the process exits, or sleeps until the member's next deadline.
    pub(super) fn end_round(&mut self, server: usize) {
        self.drive(server, |driver| round::end(driver));
        let process = &self.servers[server];
        if let Some(stopping) = process.stopping.filter(|stopping| stopping.exits) {
            self.end(server, true);
            if let Some(down_ms) = stopping.down_ms {
                self.plan_at(self.now + down_ms, Happening::Start { server });
            }
        } else if let Some(wait) = process.member().and_then(|member| member.next_deadline(self.clock())) {
            self.plan_inside(server, wait.as_nanos().div_ceil(1_000_000) as u64, Inside::Feed);
        }
    }

    /// Runs the job of the append-only file that is due in a lane. Returns whether there was one.
    pub(super) fn run_job(&mut self, server: usize, lane: aof::Lane) -> bool {
        let Some((outcome, is_sync)) = self.servers[server].aof.run_job(lane) else { return false };
        self.report(server, Event::JobDone { outcome, sync_ns: is_sync.then_some(self.plan.sync_ms * 1_000_000) });
        true
    }

    pub(super) fn store_sentinels(&mut self, server: usize, known: &member::KnownSentinels, at_once: bool) {
        self.servers[server].sentinels_file = (!known.is_empty()).then(|| known.write(&super::address(server)));
        self.report(server, Event::SentinelsStored { at_once, is_stored: true });
    }

    /// The question of a provisional replica arrives at `other`, or times out.
    pub(super) fn ask_upstream(&mut self, server: usize, other: usize) {
        let is_reached = self.net.reaches(server, other) && self.net.reaches(other, server);
        let answers = is_reached && self.servers[other].hung_until <= self.now;
        let is_steady = |member: &&Member| !member.is_starting() && member.failover_stage() == repl::Stage::None;
        let upstream = match self.servers[other].member().filter(is_steady) {
            _ if other == server => Upstream::Itself,
            Some(member) if answers && !member.is_linked() => match member.primary() {
                Some(follows) => Upstream::Unlinked { follows: follows.clone(), offset: member.offset() },
                None => Upstream::Primary,
            },
            Some(_) | None => Upstream::Other,
        };

        let delay = if answers || other == server { self.net.delay(&mut self.rng) } else { UPSTREAM_LIMIT_MS };
        self.plan_inside(server, delay, Inside::UpstreamAnswered { upstream });
    }

    fn work_on_aof(&mut self, server: usize, action: aof::Action) {
        match &action {
            aof::Action::Run(job) => self.plan_inside(server, self.plan.sync_ms, Inside::Job(job.lane())),
            aof::Action::WriteBase { .. } => self.plan_inside(server, self.plan.save_ms, Inside::Base),
            aof::Action::Log(_, text) => self.tell(|| format!("server {server}: {text}")),
            aof::Action::Snapshot { .. } | aof::Action::CancelBase | aof::Action::Scrub(_) | aof::Action::Close(_) => {}
        }
        let Server { aof, data, table, .. } = &mut self.servers[server];
        aof.accept(action, || super::files::base_of(*data, *table, &self.tables));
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
            Action::ReportArrival(_) => unreachable!("no server of this world is in a commit quorum"),
            Action::AskToTakeOver(..) => unreachable!("no server of this world is in a cluster"),
            Action::ReleaseTransfer(_) => unreachable!("this world has no archiver"),
            Action::SaveRole | Action::SaveHandover => self.save_role(server),
            Action::KeepAlive(id) => self.send(id.number as ConnId, 1, Parcel::Bytes(b"\n".to_vec())),
        }
    }
}
