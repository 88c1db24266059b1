//! One member, and the random steps that happen to it.

use super::model::{
    History, Model, Recovered, SNAPSHOT, Snapshot, Violation, Write, encode, encode_writes, replicated,
};
use crate::disk::{Fault, Image, SimDisk};
use aof::{Directory, Fsync, Job, Outcome, RecoverOptions, Settings};
use base::rng::Rng;
use member::files::SnapshotHeader;
use member::{Access, Action, EngineState, Event, Loaded, Member, Now, Output, Start, SyncRequest};
use persist::disk::{Disk, Handle, Mode};
use repl::{Feed, Identity, PsyncAnswer, ReplicaId, ReplicationId};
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
    member: Member,
    directory: Directory,
    data: Vec<Write>,
    /// The database that the stream has selected.
    db: Option<usize>,
    local: Vec<(u64, Vec<u8>)>,
    job: Option<Job>,
    outcome: Option<Outcome>,
    snapshot: Vec<Write>,
    base: Option<(u64, Handle)>,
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
        archive_bytes: rng.below(3) * 400,
        ..Settings::default()
    };
    let options = RecoverOptions {
        cuts_torn_end: true,
        cuts_to_mark: false,
        backlog_bytes: rng.below(100),
        reads_history: settings.archive_bytes > 0,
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
    let process = Process::start(model.recover(&disk, 0, options)?, settings, false, Now::default(), &mut rng);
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
        counts,
    };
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
    fn start(recovered: Recovered, settings: Settings, is_replica: bool, now: Now, rng: &mut Rng) -> Self {
        let Recovered { directory, opened, data } = recovered;
        let mut process = Self {
            member: Member::new(random_bytes(rng), member_settings(settings)),
            directory,
            data,
            db: is_replica.then(|| opened.position.map_or(0, |(_, db)| db)),
            local: Vec::new(),
            job: None,
            outcome: None,
            snapshot: Vec::new(),
            base: None,
            outputs: Default::default(),
            changed: [0; 2],
            save: None,
            saved: None,
            answered: Vec::new(),
            offsets: Vec::new(),
        };
        let follows = is_replica.then(|| ("primary".into(), 1));
        process.handle(now, Event::Start(Box::new(Start { follows, ..Start::default() })));
        let position = opened.position.map(|(position, _)| (position.id, position.offset));
        process.handle(now, Event::Loaded(Box::new(Loaded { position, aof: Some(opened), ..Loaded::default() })));
        process.handle(now, Event::Installed { is_empty: false });
        process
    }

    fn member(&mut self) -> &mut Member {
        self.member.set_engine_state(EngineState { stream_db: self.db.unwrap_or(0), ..EngineState::default() });
        &mut self.member
    }

    fn handle(&mut self, now: Now, event: Event) {
        self.member().handle(now, event);
    }

    /// Does what the member asks for, until it has something to send to its primary.
    fn run_actions(&mut self, counts: &mut Counts) -> Option<Vec<u8>> {
        loop {
            match self.member.poll()? {
                Action::Aof(aof::Action::Run(job)) => {
                    assert!(self.job.replace(job).is_none() && self.outcome.is_none(), "one job at a time");
                }
                Action::Aof(aof::Action::Snapshot { .. }) => {
                    self.snapshot = self.data.clone();
                    self.db = self.db.filter(|_| self.member.node().is_replica());
                }
                Action::Aof(aof::Action::WriteBase { rewrite, file }) => self.base = Some((rewrite, file)),
                Action::Aof(aof::Action::CancelBase) => self.base = None,
                Action::Quorum(_) => unreachable!("no server of this world is in a commit quorum"),
                Action::Refuse(refused) => {
                    self.outputs[refused.client as usize].truncate(refused.output.start);
                    counts.refusals += 1;
                }
                Action::Replication(repl::Action::Send { bytes, .. }) => return Some(bytes),
                Action::Aof(aof::Action::Close(_) | aof::Action::Log(..))
                | Action::Replication(_)
                | Action::Log(..)
                | Action::InstallData
                | Action::Ready
                | Action::AofSynced
                | Action::AofFailed
                | Action::Release(_) => {}
                Action::AskSentinels { .. }
                | Action::MatchPrimary { .. }
                | Action::StoreSentinels { .. }
                | Action::Stop(_) => {
                    unreachable!("this world has no sentinels and no stops")
                }
            }
        }
    }
}

impl World<'_> {
    fn step(&mut self) -> Result<(), Violation> {
        match self.rng.below(116) {
            0..28 => return self.write(),
            28..70 => self.work(),
            70..76 => self.now.ms += self.rng.below(2500) as i64,
            76..78 => self.process.handle(self.now, Event::Rewrite),
            78..81 => {
                let error = Fault::ErrorAfter(self.rng.below(12));
                self.disk.set_fault([Fault::Full, Fault::ReadOnly, error, error][self.rng.below(4) as usize]);
            }
            81..88 => self.repair(),
            88..90 => self.set_appendonly(false),
            90..94 => self.attach_replica()?,
            94..96 => self.process.handle(self.now, Event::ClientGone(REPLICA)),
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
        self.process.handle(self.now, Event::Configure(Box::new(member_settings(self.settings))));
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
                let aof = process.member.aof();
                let header = SnapshotHeader { created_s: Some(self.disk.clock_s()), was_appended: aof.is_healthy() };
                let beats_aof = aof.is_idle().then_some(self.model.versions.len() - 1);
                process.save = Some(Save { snapshot: Snapshot { data: process.data.clone(), header }, beats_aof });
            }
        }
    }

    /// A command or transaction from a client or from the primary, an eviction, a heartbeat, or a local write.
    fn write(&mut self) -> Result<(), Violation> {
        let process = &mut self.process;
        if self.primary.is_none() && process.member.aof().failure().is_some() {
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
            process.db.into_iter().for_each(|db| encode(&mut bytes, "SELECT", Some(db as u64)));
            process.local.push((process.member.node().offset(), bytes));
        } else {
            process.db = selected;
            if self.primary.is_some() {
                process.member.receive(&bytes, false)
            } else {
                process.member.record(&bytes)
            }
            let node = process.member.node();
            let history = self.model.histories.iter_mut().find(|history| history.id == node.history().id);
            history.expect("each round registers the history").stream.extend(bytes);
            process.offsets.push((node.offset(), self.model.versions.len()));
        }
        self.model.versions.push(process.data.clone());
        let key = selected.filter(|_| count == 1).map(|db| db as u64);
        let evicted = key.filter(|_| self.rng.below(2) == 0);
        self.round(evicted.map_or(Batch::Request(Access::Write(key)), Batch::Eviction))
    }

    /// One of the threads makes progress.
    fn work(&mut self) {
        let process = &mut self.process;
        if let Some((rewrite, file)) = process.base.take_if(|_| self.rng.below(3) == 0) {
            let result = file.write_at(&encode_writes(&process.snapshot), 0);
            let result = result.map_err(|error| persist::SinkError::new(error.to_string()));
            process.handle(self.now, Event::BaseWritten(rewrite, result));
        } else if let Some(job) = process.job.take() {
            process.outcome = Some(process.directory.run(job));
        }
    }

    /// What the event loop does after a batch.
    fn round(&mut self, batch: Batch) -> Result<(), Violation> {
        self.register_history();
        self.now = Now { ns: self.now.ns + 1_000_000, unix_s: self.now.ms / 1000, ..self.now };
        let promises = (self.model.synced, self.model.written);
        self.pass_gate(batch);
        let process = &mut self.process;
        if let Some(outcome) = process.outcome.take_if(|_| self.rng.below(4) > 0) {
            process.handle(self.now, Event::JobDone { outcome, sync_ns: Some(2_000_000) });
        }
        process.handle(self.now, Event::Append);
        while process.run_actions(self.counts).is_some() {}
        self.check_images()?;
        self.answer();
        self.promise_snapshot();
        self.feed_replica()?;
        if promises != (self.model.synced, self.model.written) {
            self.crash(self.disk.image(), false)?;
        }
        Ok(())
    }

    /// Shows the commit gate what happened in a round, and the reply that a client is to get.
    fn pass_gate(&mut self, batch: Batch) {
        let (process, client) = (&mut self.process, self.rng.below(CLIENTS as u64) as usize);
        let (start, mut local) = (process.outputs[client].len(), std::mem::take(&mut process.local));
        let is_complete = process.member.aof().is_healthy();
        if !is_complete {
            // A write that ran before the file was complete promises nothing, so neither does a read of it.
            process.changed = [0; 2];
        }
        if let Some(mut gate) = process.member().commit(self.now, member::BootTime::default(), &mut local) {
            match batch {
                Batch::Empty => {}
                Batch::Eviction(key) => gate.removed(Some(key)),
                Batch::Request(access) => {
                    let seq = gate.request(access);
                    let end = start + usize::from(is_complete);
                    gate.hold(client as u32, seq, Output { start, end, shared_bytes: 0, is_one_reply: true });
                }
            }
        }
        let version = match batch {
            Batch::Request(Access::Write(_)) => self.model.versions.len() - 1,
            Batch::Request(Access::Read(Some(key))) => process.changed[key as usize],
            Batch::Request(Access::Read(None)) => process.changed[0].max(process.changed[1]),
            Batch::Request(Access::Nothing) | Batch::Empty | Batch::Eviction(_) => return,
        };
        if is_complete {
            let is_write = matches!(batch, Batch::Request(Access::Write(_)));
            self.counts.held_reads += u64::from(!is_write && process.member.sendable(client as u32) == Some(start));
            process.outputs[client].push_back(Reply { version, ran_ms: self.now.ms, is_write });
        }
    }

    /// Once the new base is being written, a snapshot from the time when `appendonly` was off must win over the old files.
    fn promise_snapshot(&mut self) {
        let process = &mut self.process;
        if process.member.aof().is_healthy() {
            process.saved = None;
            process.save.iter_mut().for_each(|save| save.beats_aof = None);
        } else if let Some(version) = process.saved.take_if(|_| process.base.is_some() && self.settings.enabled) {
            self.model.synced = self.model.synced.max(version);
            self.counts.snapshots += 1;
        }
    }

    /// A new replication id continues the second id, if there is one.
    fn register_history(&mut self) {
        let node = self.process.member.node();
        let Some((id, offset)) = node.lineage().position().filter(|(id, _)| self.model.history(*id).is_none()) else {
            return;
        };
        let history = match self.model.history(node.history().second_id) {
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
        let Process { member, outputs, answered, changed, .. } = &mut self.process;
        let is_complete = member.aof().is_healthy();
        for (client, output) in (0..).zip(outputs) {
            let count = member
                .sendable(client)
                .inspect(|count| member.shift_output(client, Some(*count)))
                .unwrap_or(output.len());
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
        let node = self.process.member.node();
        let (own, end) = (node.history().id, node.offset());
        let (id, offset) = self.replica.unwrap_or((own, end));
        self.process.handle(self.now, Event::ClientGone(REPLICA));
        let (asked, next) = (id.as_str().as_bytes(), offset as i64 + 1);
        let request = SyncRequest { client: REPLICA, seen_ip: "::1", id: asked, offset: next, newest_feature: None };
        if let Ok(PsyncAnswer::Continue(_)) = self.process.member().psync(self.now, request) {
            let data = |id| self.model.history(id).and_then(|history| history.at(offset));
            self.replica = Some((own, offset));
            return if data(id).is_some() && data(id) == data(own) { Ok(()) } else { Err(Violation::JoinedHistories) };
        }
        // A full sync: the replica has the server's data when it comes next.
        self.process.handle(self.now, Event::ClientGone(REPLICA));
        self.replica = Some((own, end));
        Ok(())
    }

    fn feed_replica(&mut self) -> Result<(), Violation> {
        while self.process.member.feeder().next_due(None, false).is_some() {
            let (mut feeder, mut bytes) = (self.process.member.feeder(), Vec::new());
            if let Feed::Stored { position, len } = feeder.feed(REPLICA, true, usize::MAX, &mut bytes) {
                let read = feeder.read_archive(&self.disk, position, len, &mut bytes);
                feeder.fed(REPLICA, read.unwrap_or(0));
                self.counts.archive_reads += 1;
            }
            if bytes.is_empty() {
                self.process.handle(self.now, Event::ClientGone(REPLICA));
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
            if self.process.member.aof().is_healthy() {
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
        self.process.handle(self.now, Event::ClientGone(REPLICA));
        self.process.changed = [0; 2];
        if self.primary.take().is_some() && self.rng.below(2) == 0 {
            self.process.member().promote(self.now, true).expect("it has its data");
            self.process.db = None;
            return Ok(());
        }
        self.writes += 2;
        let id = ReplicationId::from_random(random_bytes(&mut self.rng));
        let first = if self.rng.below(2) == 0 { self.process.member.node().offset() } else { self.rng.below(500) };
        self.model.histories.push(History { id, first, initial: vec![(0, self.writes)], stream: Vec::new() });
        self.primary = Some(id);
        self.process.handle(self.now, Event::Follow(("primary".into(), 1)));
        self.resync(id)
    }

    /// The model primary answers the handshake and brings the server to the end of its history.
    fn resync(&mut self, id: ReplicationId) -> Result<(), Violation> {
        let history = self.model.history(id).expect("the primary has one").clone();
        let (process, now) = (&mut self.process, self.now);
        let (node, (data, db)) = (process.member.node(), history.at(history.end()).expect("its stream is valid"));
        let (attempt, resumes, offset) = (node.attempt(), node.lineage().is_of(id), node.offset());
        process.handle(now, Event::Replication(repl::Event::LinkOpened { attempt, identity: Identity::default() }));
        while let Some(bytes) = process.run_actions(self.counts) {
            let commands = bytes.iter().filter(|byte| **byte == b'*').count();
            let asks = |word| String::from_utf8_lossy(&bytes).contains(word);
            let answer = match (asks("PSYNC"), resumes) {
                (true, true) => "+CONTINUE\r\n".into(),
                (true, false) => format!("+FULLRESYNC {id} {}\r\n", history.end()),
                (false, _) => if asks("PING") { "+PONG\r\n" } else { "+OK\r\n" }.repeat(commands),
            };
            process.handle(now, Event::Replication(repl::Event::LinkSent { attempt }));
            process.handle(now, Event::Replication(repl::Event::LinkData { attempt, bytes: answer.into() }));
        }
        if resumes {
            let (have, selected) = history.at(offset).expect("the position was checked");
            if process.db != Some(selected) {
                return Err(Violation::WrongPosition);
            }
            process.member.receive(&history.stream[(offset - history.first) as usize..], false);
            for write in &data[have.len()..] {
                process.data.push(*write);
                self.model.versions.push(process.data.clone());
            }
        } else {
            process.member.begin_reception(now, attempt, false);
            process.member.data_is_built(now, attempt, None);
            (process.data, process.offsets) = (data, Vec::new());
            self.model.versions.push(process.data.clone());
        }
        assert!(process.member.node().is_linked());
        process.db = Some(db);
        process.offsets.push((process.member.node().offset(), self.model.versions.len() - 1));
        Ok(())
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
        self.process = Process::start(recovered, self.settings, self.primary.is_some(), self.now, &mut self.rng);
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
            self.process.handle(self.now, Event::FlushAof);
            // A missing base must still be written.
            self.process.handle(self.now, Event::AofFlushed);
            self.round(Batch::Empty)?;
            // A flush is two jobs: it verifies the files, then syncs.
            for _ in 0..2 {
                self.work();
                self.round(Batch::Empty)?;
            }
            let Process { member, outputs, .. } = &self.process;
            if member.aof().is_healthy() && !member.aof().is_busy() && outputs.iter().all(VecDeque::is_empty) {
                self.model.synced = self.model.versions.len() - 1;
                let (_, recovered) = self.crash(self.disk.image(), false)?;
                return recovered.opened.position.map(drop).ok_or(Violation::NoPosition);
            }
        }
        Err(Violation::Stuck)
    }
}
