//! One member, and the random steps that happen to it.

use super::model::{
    History, Model, Recovered, SNAPSHOT, Snapshot, Violation, Write, encode, encode_writes, replicated,
};
use crate::aof_files::AofFiles;
use crate::disk::{Fault, Image, SimDisk};
use crate::replication::take_sendable;
use aof::{Fsync, Lane, Outcome, Position, RecoverOptions, Settings};
use base::rng::Rng;
use member::files::SnapshotHeader;
use member::{Access, Action, EngineState, Event, Loaded, Member, Now, Output, Start, SyncRequest};
use node::round::{self, RoundHost};
use node::{DataNode, Host};
use persist::disk::{Disk, Mode};
use repl::{Feed, PsyncAnswer, ReplicaId, ReplicationId};
use std::collections::VecDeque;

const STEPS: usize = 120;
const CLIENTS: usize = 3;
const REPLICA: ReplicaId = ReplicaId { number: 1, slot: CLIENTS as u32 };

/// How much a run has exercised.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    /// Recoveries that were checked.
    pub crashes: u64,
    /// Restarts that recovered a position.
    pub positions: u64,
    /// Reads from the files for a replica.
    pub archive_reads: u64,
    /// Replies that were refused.
    pub refusals: u64,
    /// Reads that waited at the commit gate.
    pub held_reads: u64,
    /// Snapshots that had to win over an outdated append-only file.
    pub snapshots: u64,
    /// Files of full syncs that were taken as the base.
    pub adoptions: u64,
}

/// The reply to a request that ran while the server said that its file was complete. It is one byte of a client's output.
#[derive(Clone, Copy)]
struct Reply {
    /// The newest version that the client learns of.
    version: usize,
    ran_ms: i64,
    is_write: bool,
}

/// What happened to the data in one round. Each database is one key.
#[derive(Clone, Copy)]
enum Batch {
    Empty,
    Request(Access),
    Eviction(u64),
}

/// A background save.
struct Save {
    snapshot: Snapshot,
    /// Its version, if `appendonly` was off and the append-only file has not been complete since.
    beats_aof: Option<usize>,
}

/// Everything that a crash takes with it.
struct Process {
    node: DataNode,
    files: AofFiles,
    data: Vec<Write>,
    /// The database that the stream has selected.
    db: Option<usize>,
    local: Vec<(u64, Vec<u8>)>,
    outcomes: [Option<Outcome>; Lane::ALL.len()],
    /// The unsent output of each client.
    outputs: [VecDeque<Reply>; CLIENTS],
    /// The version that last changed each key of a primary, while the file was complete.
    changed: [usize; 2],
    save: Option<Save>,
    /// [`Save::beats_aof`] of the RDB file.
    saved: Option<usize>,
    answered: Vec<Reply>,
    /// The offset at which each version of the current log appeared.
    offsets: Vec<(u64, usize)>,
    /// What the member has last sent to its primary.
    to_primary: Option<Vec<u8>>,
}

struct World<'a> {
    rng: Rng,
    now: Now,
    settings: Settings,
    options: RecoverOptions,
    disk: SimDisk,
    model: Model,
    process: Process,
    /// The position of the model replica.
    replica: Option<(ReplicationId, u64)>,
    /// The history of the model primary, while the server is a replica.
    primary: Option<ReplicationId>,
    writes: u64,
    /// What the commit gate has not seen yet.
    batch: Batch,
    /// The first broken promise within the steps of a round.
    violation: Option<Violation>,
    counts: &'a mut Counts,
}

/// Runs the world of one seed and adds to `counts`.
///
/// # Errors
/// The first broken promise.
pub fn run_seed(seed: u64, counts: &mut Counts) -> Result<(), Violation> {
    let mut rng = Rng::new(seed);
    let settings = Settings {
        enabled: true,
        fsync: [Fsync::Always, Fsync::Always, Fsync::EverySec, Fsync::No][rng.below(4) as usize],
        timestamps: rng.below(2) == 0,
        rewrite_percent: rng.below(2) * 100,
        rewrite_min_bytes: 500,
        keeps_history: rng.below(8) == 0,
        retention: Some(repl::DiskLimit::fixed(rng.below(3) * 400)).filter(|limit| limit.bytes > 0),
        ..Settings::default()
    };
    let options = RecoverOptions {
        cuts_torn_end: true,
        claim: None,
        backlog_bytes: rng.below(100),
        retention: settings.retention,
    };
    let (disk, mut model) = (SimDisk::default(), Model { versions: vec![Vec::new()], ..Model::default() });
    if rng.below(4) == 0 {
        // The single file of an older Redis.
        model.versions[0].push((1, 0));
        let file = disk.open("a".as_ref(), Mode::Create).expect("the disk works");
        file.write_at(&encode_writes(&model.versions[0]), 0)
            .and(file.sync())
            .and(disk.sync_dir(".".as_ref()))
            .expect("the disk works");
    }
    disk.take_images();
    let (process, loaded) = Process::new(model.recover(&disk, 0, options)?, settings, false, &mut rng);
    let mut world = World {
        rng,
        now: Now::default(),
        settings,
        options,
        disk,
        model,
        process,
        replica: None,
        primary: None,
        writes: 0,
        batch: Batch::Empty,
        violation: None,
        counts,
    };
    world.start(loaded);
    world.round(Batch::Empty)?;
    (0..STEPS).try_for_each(|_| world.step())?;
    world.heal()
}

fn random_bytes(rng: &mut Rng) -> [u8; 20] {
    std::array::from_fn(|_| rng.next_u64() as u8)
}

fn member_settings(aof: Settings) -> member::Settings {
    member::Settings { aof, ..member::Settings::default() }
}

impl Process {
    /// A process that has not started, and what its member is to load.
    fn new(recovered: Recovered, settings: Settings, is_replica: bool, rng: &mut Rng) -> (Self, Loaded) {
        let Recovered { files, opened, data } = recovered;
        let process = Self {
            node: DataNode::new(Member::new(random_bytes(rng), member_settings(settings))),
            files,
            data,
            db: is_replica.then(|| opened.position.map_or(0, |(_, db)| db)),
            local: Vec::new(),
            outcomes: Default::default(),
            outputs: Default::default(),
            changed: [0; 2],
            save: None,
            saved: None,
            answered: Vec::new(),
            offsets: Vec::new(),
            to_primary: None,
        };
        let position = opened.position.map(|(position, _)| (position.id, position.offset));
        (process, Loaded { position, aof: Some(opened), ..Loaded::default() })
    }

    fn member(&self) -> &Member {
        self.node.member()
    }

    fn member_mut(&mut self) -> &mut Member {
        let member = self.node.member_mut();
        member.set_engine_state(EngineState { stream_db: self.db.unwrap_or(0), ..EngineState::default() });
        member
    }

    fn run_job(&mut self, lane: Lane) {
        if let Some((outcome, _)) = self.files.run_job(lane) {
            self.outcomes[lane as usize] = Some(outcome);
        }
    }
}

impl Host for World<'_> {
    fn node(&self) -> &DataNode {
        &self.process.node
    }

    fn node_mut(&mut self) -> &mut DataNode {
        &mut self.process.node
    }

    fn change<T>(&mut self, call: impl FnOnce(&mut Member, Now) -> T) -> T {
        call(self.process.member_mut(), self.now)
    }
}

impl RoundHost for World<'_> {
    fn now(&self) -> Now {
        self.now
    }

    fn carry_out(&mut self, action: Action) {
        let process = &mut self.process;
        match action {
            Action::Aof(action) => {
                if let aof::Action::Run(job) = &action {
                    assert!(process.outcomes[job.lane() as usize].is_none(), "a lane runs one job at a time");
                }
                if matches!(action, aof::Action::Snapshot { .. }) && !process.member().is_replica() {
                    process.db = None;
                }
                process.files.accept(action, || encode_writes(&process.data));
            }
            Action::Refuse(refused) => {
                process.outputs[refused.client as usize].truncate(refused.output.start);
                self.counts.refusals += 1;
            }
            Action::Replication(repl::Action::Send { bytes, .. }) => process.to_primary = Some(bytes),
            Action::InstallData => self.handle(Event::Installed { is_empty: false }),
            Action::Replication(_)
            | Action::Log(..)
            | Action::Ready
            | Action::AofSynced
            | Action::AofFailed
            | Action::Release(_) => {}
            Action::AskSentinels { .. }
            | Action::MatchPrimary { .. }
            | Action::StoreSentinels { .. }
            | Action::Quorum(_)
            | Action::LimitLoad(_)
            | Action::Reload { .. }
            | Action::RecheckSentinels { .. }
            | Action::AskUpstream(_)
            | Action::Stop(_) => unreachable!("this world has no sentinels, no commit quorum and no stops"),
        }
    }

    fn hold_replies(&mut self) {
        self.pass_gate();
    }

    /// The outcome of a job may take a few rounds to arrive.
    fn append(&mut self) {
        for lane in Lane::ALL {
            if let Some(outcome) = self.process.outcomes[lane as usize].take_if(|_| self.rng.below(4) > 0) {
                self.handle(Event::JobDone { outcome, sync_ns: (lane == Lane::Commit).then_some(2_000_000) });
            }
        }
        self.handle(Event::Append);
    }

    fn collect_job(&mut self, waits: bool) -> bool {
        if waits {
            for lane in Lane::ALL {
                self.process.run_job(lane);
            }
        }
        waits && self.process.outcomes.iter().any(Option::is_some)
    }

    /// The disk's states so far are judged before the replica and the clients get new promises.
    fn feed_replicas(&mut self, _may_flush: bool) {
        self.violation = self.check_images().and_then(|()| self.feed_replica()).err();
    }

    fn send_replies(&mut self) {
        self.answer();
    }
}

impl World<'_> {
    fn start(&mut self, loaded: Loaded) {
        let follows = self.primary.map(|_| ("primary".into(), 1));
        round::start(self, Start { follows, ..Start::default() }, |_| ());
        self.input(Event::Loaded(Box::new(loaded)));
    }

    fn input(&mut self, event: Event) {
        round::input(self, |world| world.handle(event));
    }

    fn step(&mut self) -> Result<(), Violation> {
        round::begin(self, self.now.ms);
        match self.rng.below(116) {
            0..28 => return self.write(),
            28..70 => self.work(),
            70..76 => self.now.ms += self.rng.below(2500) as i64,
            76..78 => self.handle(Event::Rewrite),
            78..81 => {
                let error = Fault::ErrorAfter(self.rng.below(12));
                self.disk.set_fault([Fault::Full, Fault::ReadOnly, error, error][self.rng.below(4) as usize]);
            }
            81..88 => self.repair(),
            88..90 => self.set_appendonly(false),
            90..94 => self.attach_replica()?,
            94..96 => self.handle(Event::ClientGone(REPLICA)),
            96..98 => self.change_role()?,
            98..101 => self.restart()?,
            101..108 => self.save(),
            _ => {
                let key = Some(self.rng.below(3)).filter(|key| *key < 2);
                return self.round(Batch::Request(Access::Read(key)));
            }
        }
        self.round(Batch::Empty)
    }

    fn set_appendonly(&mut self, enabled: bool) {
        self.settings.enabled = enabled;
        self.handle(Event::Configure(Box::new(member_settings(self.settings))));
    }

    fn repair(&mut self) {
        self.disk.set_fault(Fault::None);
        self.set_appendonly(true);
    }

    /// A background save begins, or ends.
    fn save(&mut self) {
        let process = &mut self.process;
        match process.save.take() {
            Some(save) => process.saved = save.snapshot.save(&self.disk).ok().and(save.beats_aof),
            None => {
                let aof = process.member().aof();
                let header = SnapshotHeader { created_s: Some(self.disk.clock_s()), was_appended: aof.is_healthy() };
                let beats_aof = aof.is_idle().then_some(self.model.versions.len() - 1);
                process.save = Some(Save { snapshot: Snapshot { data: process.data.clone(), header }, beats_aof });
            }
        }
    }

    /// A command or transaction from a client or from the primary, an eviction, a heartbeat, or a local write.
    fn write(&mut self) -> Result<(), Violation> {
        let process = &mut self.process;
        if self.primary.is_none() && process.member().aof().failure().is_some() {
            return Ok(());
        }
        let (count, is_local) = (self.rng.below(4), self.rng.below(8) == 0);
        let (mut bytes, mut selected) = (Vec::new(), process.db.filter(|_| !is_local));
        encode(&mut bytes, if count > 1 { "MULTI" } else { "PING" }, None);
        for _ in 0..count {
            self.writes += 2;
            let write = (self.rng.below(2) as usize, self.writes + u64::from(is_local));
            if selected.replace(write.0) != Some(write.0) {
                encode(&mut bytes, "SELECT", Some(write.0 as u64));
            }
            encode(&mut bytes, "W", Some(write.1));
            process.data.push(write);
            process.changed[write.0] = self.model.versions.len();
        }
        if count > 1 {
            encode(&mut bytes, "EXEC", None);
        }
        if is_local {
            if let Some(db) = process.db {
                encode(&mut bytes, "SELECT", Some(db as u64));
            }
            process.local.push((process.member().offset(), bytes));
        } else {
            process.db = selected;
            if self.primary.is_some() {
                process.node.member_mut().receive(&bytes, false)
            } else {
                process.node.member_mut().record(&bytes)
            }
            let (id, offset) = (process.member().history().id, process.member().offset());
            let history = self.model.histories.iter_mut().find(|history| history.id == id);
            history.expect("each round registers the history").stream.extend(bytes);
            process.offsets.push((offset, self.model.versions.len()));
        }
        self.model.versions.push(process.data.clone());
        let key = selected.filter(|_| count == 1).map(|db| db as u64);
        let evicted = key.filter(|_| self.rng.below(2) == 0);
        self.round(evicted.map_or(Batch::Request(Access::Write(key)), Batch::Eviction))
    }

    /// One of the threads makes progress.
    fn work(&mut self) {
        if self.rng.below(3) == 0
            && let Some((rewrite, result)) = self.process.files.write_base()
        {
            self.input(Event::BaseWritten(rewrite, result));
        } else if self.process.member().aof().is_busy_in(Lane::Background) && self.rng.below(3) == 0 {
            self.process.run_job(Lane::Background);
        } else {
            self.process.run_job(Lane::Commit);
        }
    }

    /// What the event loop does after a batch.
    fn round(&mut self, batch: Batch) -> Result<(), Violation> {
        self.register_history();
        self.now = Now { ns: self.now.ns + 1_000_000, unix_s: self.now.ms / 1000, ..self.now };
        let promises = (self.model.synced, self.model.written);
        self.batch = batch;
        round::end(self);
        if let Some(violation) = self.violation.take() {
            return Err(violation);
        }
        // Without an append-only file the round has not looked at either.
        self.batch = Batch::Empty;
        self.process.local.clear();
        self.promise_snapshot();
        if promises != (self.model.synced, self.model.written) {
            self.crash(self.disk.image(), false)?;
        }
        Ok(())
    }

    /// Shows the commit gate what happened in a round, and the reply that a client is to get.
    fn pass_gate(&mut self) {
        let batch = self.batch;
        let (process, client) = (&mut self.process, self.rng.below(CLIENTS as u64) as usize);
        let (start, mut local) = (process.outputs[client].len(), std::mem::take(&mut process.local));
        let is_complete = process.member().aof().is_healthy();
        if !is_complete {
            // A write that ran before the file was complete promises nothing, so neither does a read of it.
            process.changed = [0; 2];
        }
        if let Some(mut gate) = process.member_mut().commit(self.now, member::BootTime::default(), &mut local) {
            match batch {
                Batch::Empty => {}
                Batch::Eviction(key) => gate.removed(Some(key)),
                Batch::Request(access) => {
                    let seq = gate.request(access);
                    let end = start + usize::from(is_complete);
                    gate.hold(
                        client as u32,
                        seq,
                        Output { start, end, shared_bytes: 0, is_one_reply: true, has_receipts: false },
                    );
                }
            }
        }
        let version = match batch {
            Batch::Request(Access::Write(_)) => self.model.versions.len() - 1,
            Batch::Request(Access::Read(Some(key))) => process.changed[key as usize],
            Batch::Request(Access::Read(None)) => process.changed[0].max(process.changed[1]),
            Batch::Request(Access::Message | Access::NoKey | Access::Offset | Access::Users | Access::Nothing)
            | Batch::Empty
            | Batch::Eviction(_) => {
                return;
            }
        };
        if is_complete {
            let is_write = matches!(batch, Batch::Request(Access::Write(_)));
            self.counts.held_reads += u64::from(!is_write && process.member().sendable(client as u32) == Some(start));
            process.outputs[client].push_back(Reply { version, ran_ms: self.now.ms, is_write });
        }
    }

    /// Once the new base is being written, a snapshot from the time when `appendonly` was off must win over the old files.
    fn promise_snapshot(&mut self) {
        let process = &mut self.process;
        if process.member().aof().is_healthy() {
            process.saved = None;
            if let Some(save) = &mut process.save {
                save.beats_aof = None;
            }
        } else if let Some(version) = process.saved.take_if(|_| process.files.base.is_some() && self.settings.enabled) {
            self.model.synced = self.model.synced.max(version);
            self.counts.snapshots += 1;
        }
    }

    /// A new replication id continues the second id, if there is one.
    fn register_history(&mut self) {
        let member = self.process.member();
        let Some((id, offset)) = member.position().filter(|(id, _)| self.model.history(*id).is_none()) else {
            return;
        };
        let history = match self.model.history(member.history().second_id) {
            Some(old) => History {
                id,
                stream: old.stream_until(offset).expect("the position was checked").to_vec(),
                ..old.clone()
            },
            None => History { id, first: offset, initial: replicated(&self.process.data), stream: Vec::new() },
        };
        self.model.histories.push(history);
    }

    /// Sends the replies that may leave, and notes what they and `WAITAOF` promise.
    fn answer(&mut self) {
        let Process { node, outputs, answered, changed, .. } = &mut self.process;
        let member = node.member_mut();
        let is_complete = member.aof().is_healthy();
        for (client, output) in (0..).zip(outputs) {
            let count = take_sendable(member, client, output.len());
            for reply in output.drain(..count) {
                answered.push(reply);
                if is_complete {
                    self.model.written = self.model.written.max(reply.version);
                }
                let is_old = |old: &&Reply| reply.is_write && reply.ran_ms - old.ran_ms >= 2000;
                let promised = match self.settings.fsync {
                    Fsync::Always => Some(reply.version),
                    Fsync::EverySec => answered.iter().filter(is_old).map(|old| old.version).max(),
                    Fsync::No => None,
                };
                self.model.synced = self.model.synced.max(promised.unwrap_or(0));
            }
        }
        if !is_complete {
            answered.clear();
            *changed = [0; 2];
        }
        let aof = member.aof();
        if let Some(offset) = aof.synced_offset() {
            self.model.synced = self.model.synced.max(self.version_at(offset));
        }
    }

    fn version_at(&self, offset: u64) -> usize {
        self.process.offsets.iter().rfind(|(at, _)| *at <= offset).map_or(0, |(_, version)| *version)
    }

    fn attach_replica(&mut self) -> Result<(), Violation> {
        let member = self.process.member();
        let (own, end) = (member.history().id, member.offset());
        let (id, offset) = self.replica.unwrap_or((own, end));
        self.handle(Event::ClientGone(REPLICA));
        let (asked, next) = (id.as_str().as_bytes(), offset as i64 + 1);
        let request = SyncRequest { client: REPLICA, seen_ip: "::1", id: asked, offset: next, newest_feature: None };
        if let Ok(PsyncAnswer::Continue(_)) = self.change(|member, now| member.psync(now, request)) {
            let data = |id| self.model.history(id).and_then(|history| history.at(offset));
            self.replica = Some((own, offset));
            return if data(id).is_some() && data(id) == data(own) { Ok(()) } else { Err(Violation::JoinedHistories) };
        }
        // A full sync: the replica has the server's data when it comes next.
        self.handle(Event::ClientGone(REPLICA));
        self.replica = Some((own, end));
        Ok(())
    }

    fn feed_replica(&mut self) -> Result<(), Violation> {
        while self.process.node.member_mut().feeder().next_due(None, false).is_some() {
            let (mut feeder, mut bytes) = (self.process.node.member_mut().feeder(), Vec::new());
            if let Feed::Stored { position, len } = feeder.feed(REPLICA, true, usize::MAX, &mut bytes) {
                let read = feeder.read_aof(&self.disk, position, len, &mut bytes);
                feeder.fed(REPLICA, read.unwrap_or(0));
                self.counts.archive_reads += 1;
            }
            if bytes.is_empty() {
                self.handle(Event::ClientGone(REPLICA));
                break;
            }
            let (id, offset) =
                self.replica.map(|(id, offset)| (id, offset + bytes.len() as u64)).expect("it is attached");
            self.replica = Some((id, offset));
            if !self
                .model
                .history(id)
                .and_then(|history| history.stream_until(offset))
                .is_some_and(|stream| stream.ends_with(&bytes))
            {
                return Err(Violation::JoinedHistories);
            }
            if self.process.member().aof().is_healthy() {
                let version = self.version_at(offset);
                let promise =
                    if self.settings.fsync == Fsync::Always { &mut self.model.synced } else { &mut self.model.written };
                *promise = version.max(*promise);
            }
        }
        Ok(())
    }

    /// The server is promoted, or follows a primary with unrelated data.
    fn change_role(&mut self) -> Result<(), Violation> {
        self.handle(Event::ClientGone(REPLICA));
        self.process.changed = [0; 2];
        if self.primary.take().is_some() && self.rng.below(2) == 0 {
            self.change(|member, now| member.promote(now, true)).expect("it has its data");
            self.process.db = None;
            return Ok(());
        }
        self.writes += 2;
        let id = ReplicationId::from_random(random_bytes(&mut self.rng));
        let first = if self.rng.below(2) == 0 { self.process.member().offset() } else { self.rng.below(500) };
        self.model.histories.push(History { id, first, initial: vec![(0, self.writes)], stream: Vec::new() });
        self.primary = Some(id);
        self.handle(Event::Follow(("primary".into(), 1)));
        self.resync(id)
    }

    /// The model primary answers the handshake and brings the server to the end of its history.
    fn resync(&mut self, id: ReplicationId) -> Result<(), Violation> {
        let history = self.model.history(id).expect("the primary has one").clone();
        let (member, (data, db)) = (self.process.member(), history.at(history.end()).expect("its stream is valid"));
        let (attempt, offset) = (member.attempt(), member.offset());
        let resumes = member.position().is_some_and(|(own, _)| own == id);
        self.process.to_primary = None;
        self.input(Event::Replication(repl::Event::LinkOpened { attempt, identity: Box::default() }));
        while let Some(bytes) = self.process.to_primary.take() {
            let commands = bytes.iter().filter(|byte| **byte == b'*').count();
            let asks = |word| String::from_utf8_lossy(&bytes).contains(word);
            let answer = match (asks("PSYNC"), resumes) {
                (true, true) => "+CONTINUE\r\n".into(),
                (true, false) => format!("+FULLRESYNC {id} {}\r\n", history.end()),
                (false, _) => if asks("PING") { "+PONG\r\n" } else { "+OK\r\n" }.repeat(commands),
            };
            self.input(Event::Replication(repl::Event::LinkSent { attempt }));
            self.input(Event::Replication(repl::Event::LinkData { attempt, bytes: answer.into() }));
        }
        let (process, now) = (&mut self.process, self.now);
        if resumes {
            let (have, selected) = history.at(offset).expect("the position was checked");
            if process.db != Some(selected) {
                return Err(Violation::WrongPosition);
            }
            process.node.member_mut().receive(&history.stream[(offset - history.first) as usize..], false);
            for write in &data[have.len()..] {
                process.data.push(*write);
                self.model.versions.push(process.data.clone());
            }
        } else {
            process.node.member_mut().begin_reception(now, attempt, false);
            process.node.member_mut().data_is_built(now, attempt, None);
            (process.data, process.offsets) = (data, Vec::new());
            self.model.versions.push(process.data.clone());
        }
        assert!(process.member().is_linked());
        process.db = Some(db);
        process.offsets.push((process.member().offset(), self.model.versions.len() - 1));

        if !resumes && self.rng.below(4) > 0 {
            self.offer_base(attempt, Position { id, offset: history.end() }, db);
        }
        Ok(())
    }

    /// The full sync has left a file, which sometimes states another position or database than the link has.
    fn offer_base(&mut self, attempt: u64, position: Position, db: usize) {
        let stated = match self.rng.below(10) {
            0 => None,
            1 => Some((Position { offset: position.offset + 1, ..position }, db)),
            2 => Some((position, 1 - db)),
            _ => Some((position, db)),
        };

        let Some(file) = self.process.files.receive(attempt, &encode_writes(&self.process.data), stated) else {
            return;
        };
        if self.change(|member, now| member.adopt_base(now, file, None)).is_ok() {
            self.counts.adoptions += 1;
        }
    }

    fn check_images(&mut self) -> Result<(), Violation> {
        self.disk.take_images().into_iter().try_for_each(|image| self.crash(image, false).map(drop))
    }

    /// Crashes at `image` and recovers. With `is_real` the world continues on the new disk, so its changes are recorded too.
    fn crash(&mut self, image: Image, is_real: bool) -> Result<(SimDisk, Recovered), Violation> {
        self.counts.crashes += 1;
        let is_kill = self.rng.below(if is_real { 2 } else { 5 }) == 0;
        let oldest = if is_kill && !image.has_failed_sync() {
            self.model.written.max(self.model.synced)
        } else {
            self.model.synced
        };
        let disk = if is_kill { image.after_kill() } else { image.after_power_loss(&mut self.rng) };
        if is_real {
            disk.take_images();
        }
        self.model.recover(&disk, oldest, self.options).map(|recovered| (disk, recovered))
    }

    fn restart(&mut self) -> Result<(), Violation> {
        // The crash may hit the middle of a job.
        self.work();
        let mut images = self.disk.take_images();
        images.push(self.disk.image());
        let image = images.swap_remove(self.rng.below(images.len() as u64) as usize);
        let (disk, recovered) = self.crash(image, true)?;
        (self.disk, self.model.written, self.settings.enabled) = (disk, 0, true);
        self.check_images()?;
        // The model forgets the versions of the last run, so no snapshot of that run may come back.
        let _ = self.disk.remove(SNAPSHOT.as_ref()).and_then(|()| self.disk.sync_dir(".".as_ref()));
        self.disk.take_images();
        self.counts.positions += u64::from(recovered.opened.position.is_some());
        (self.model.versions, self.model.synced) = (vec![recovered.data.clone()], 0);
        let (process, loaded) = Process::new(recovered, self.settings, self.primary.is_some(), &mut self.rng);
        self.process = process;
        self.start(loaded);
        self.primary.map_or(Ok(()), |id| self.resync(id))
    }

    /// With a working disk the file becomes complete again, and a clean stop keeps everything.
    fn heal(&mut self) -> Result<(), Violation> {
        self.repair();
        self.now.ms += 6000;
        self.attach_replica()?;
        self.attach_replica()?;
        for _ in 0..200 {
            self.now.ms += 100;
            self.work();
            self.round(Batch::Empty)?;
            round::flush_aof(self);
            self.check_images()?;
            let (member, outputs) = (self.process.member(), &self.process.outputs);
            if member.aof().is_healthy() && !member.aof().is_busy() && outputs.iter().all(VecDeque::is_empty) {
                self.model.synced = self.model.versions.len() - 1;
                let (_, recovered) = self.crash(self.disk.image(), false)?;
                return recovered.opened.position.map(drop).ok_or(Violation::NoPosition);
            }
        }
        Err(Violation::Stuck)
    }
}
