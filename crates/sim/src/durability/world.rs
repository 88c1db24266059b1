//! One server, driven as the binary drives it, and the random steps that happen to it.

use super::model::{History, Model, Recovered, Violation, Write, encode, encode_writes, replicated};
use crate::disk::{Fault, Image, SimDisk};
use aof::{Action, Aof, CommitSeq, Context, Directory, Fsync, Job, Outcome, RecoverOptions, Settings, Verdict};
use base::rng::Rng;
use persist::disk::{Disk, Handle, Mode};
use repl::{Event, Feed, Identity, Node, PsyncAnswer, ReplicaId, ReplicationId};

const STEPS: usize = 120;
const REPLICA: ReplicaId = ReplicaId { number: 1, slot: 0 };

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
}

/// A write that ran while the server said that its file was complete.
#[derive(Clone, Copy)]
struct Reply {
    seq: CommitSeq,
    version: usize,
    ran_ms: i64,
}

/// Everything that a crash takes with it.
struct Process {
    node: Node,
    aof: Aof,
    directory: Directory,
    data: Vec<Write>,
    /// The database that the stream has selected.
    db: Option<usize>,
    local: Vec<(u64, Vec<u8>)>,
    job: Option<Job>,
    outcome: Option<Outcome>,
    snapshot: Vec<Write>,
    base: Option<(u64, Handle)>,
    waiting: Vec<Reply>,
    answered: Vec<Reply>,
    /// The offset at which each version of the current log appeared.
    offsets: Vec<(u64, usize)>,
}

struct World<'a> {
    rng: Rng,
    now_ms: i64,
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
    let process = Process::start(model.recover(&disk, 0, options)?, settings, false, &mut rng);
    let mut world = World {
        rng,
        now_ms: 0,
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
    world.round(false)?;
    (0..STEPS).try_for_each(|_| world.step())?;
    world.heal()
}

fn random_bytes(rng: &mut Rng) -> [u8; 20] {
    std::array::from_fn(|_| rng.next_u64() as u8)
}

impl Process {
    fn start(
        Recovered { directory, opened, data }: Recovered,
        settings: Settings,
        is_replica: bool,
        rng: &mut Rng,
    ) -> Self {
        let mut node = Node::new(random_bytes(rng), repl::Settings::default());
        if is_replica {
            node.follow(0, "primary".into(), 1);
        }
        if let Some((position, _)) = opened.position {
            node.restore_with_backlog(position.id, position.offset, &opened.backlog);
        }
        let db = is_replica.then(|| opened.position.map_or(0, |(_, db)| db));
        let aof = Aof::resume(opened, settings, &mut node, &Context { stream_db: db, ..Context::default() });
        node.begin_to_serve(0, false);
        Self {
            node,
            aof,
            directory,
            data,
            db,
            local: Vec::new(),
            job: None,
            outcome: None,
            snapshot: Vec::new(),
            base: None,
            waiting: Vec::new(),
            answered: Vec::new(),
            offsets: Vec::new(),
        }
    }
}

impl World<'_> {
    fn context(&self) -> Context {
        let stream_db = self.process.db.filter(|_| self.primary.is_some());
        Context {
            now_ms: self.now_ms,
            unix_s: self.now_ms / 1000,
            stream_db,
            can_snapshot: true,
            is_saving: false,
            expects_writers: self.now_ms % 7 == 3,
        }
    }

    fn step(&mut self) -> Result<(), Violation> {
        match self.rng.below(100) {
            0..28 => return self.write(),
            28..70 => self.work(),
            70..76 => self.now_ms += self.rng.below(2500) as i64,
            76..78 => self.process.aof.request_rewrite(),
            78..81 => {
                let error = Fault::ErrorAfter(self.rng.below(12));
                self.disk.set_fault([Fault::Full, Fault::ReadOnly, error, error][self.rng.below(4) as usize]);
            }
            81..88 => self.mend(),
            88 => {
                self.settings.enabled = false;
                self.process.aof.configure(self.settings);
            }
            89..93 => self.attach_replica()?,
            93..95 => self.process.node.forget_client(REPLICA),
            95..97 => self.change_role()?,
            _ => self.restart()?,
        }
        self.round(false)
    }

    fn mend(&mut self) {
        self.disk.set_fault(Fault::None);
        self.settings.enabled = true;
        self.process.aof.configure(self.settings);
    }

    /// A command or transaction from a client or from the primary, a heartbeat, or a local write.
    fn write(&mut self) -> Result<(), Violation> {
        let process = &mut self.process;
        if self.primary.is_none() && process.aof.failure().is_some() {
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
        }
        if count > 1 {
            encode(&mut bytes, "EXEC", None);
        }
        if is_local {
            process.db.into_iter().for_each(|db| encode(&mut bytes, "SELECT", Some(db as u64)));
            process.local.push((process.node.offset(), bytes));
        } else {
            process.db = selected;
            if self.primary.is_some() {
                process.node.receive(&bytes, false)
            } else {
                process.node.record(&bytes)
            }
            let history = self.model.histories.iter_mut().find(|history| history.id == process.node.history().id);
            history.expect("each round registers the history").stream.extend(bytes);
            process.offsets.push((process.node.offset(), self.model.versions.len()));
        }
        self.model.versions.push(process.data.clone());
        self.round(true)
    }

    /// One of the threads makes progress.
    fn work(&mut self) {
        let context = self.context();
        let process = &mut self.process;
        if let Some((rewrite, file)) = process.base.take_if(|_| self.rng.below(3) == 0) {
            let result = file.write_at(&encode_writes(&process.snapshot), 0);
            process.aof.base_written(
                rewrite,
                result.map_err(|error| persist::SinkError::new(error.to_string())),
                &context,
            );
        } else if let Some(job) = process.job.take() {
            process.outcome = Some(process.directory.run(job));
        }
    }

    /// What the event loop does after a batch. `has_reply`: a client waits to hear about the newest version.
    fn round(&mut self, has_reply: bool) -> Result<(), Violation> {
        self.register_history();
        let (context, promises) = (self.context(), (self.model.synced, self.model.written));
        let process = &mut self.process;
        let seq = process.aof.observe(&mut process.node, &mut process.local, &context);
        if has_reply && process.aof.is_healthy() {
            process.waiting.push(Reply { seq, version: self.model.versions.len() - 1, ran_ms: self.now_ms });
        }
        if let Some(outcome) = process.outcome.take_if(|_| self.rng.below(4) > 0) {
            process.aof.job_done(outcome, &context);
        }
        process.aof.advance(&mut process.node, &context);
        while let Some(action) = process.aof.poll_action() {
            match action {
                Action::Run(job) => {
                    assert!(process.job.replace(job).is_none() && process.outcome.is_none(), "one job at a time")
                }
                Action::Snapshot { .. } => (process.snapshot, process.db) = (process.data.clone(), context.stream_db),
                Action::WriteBase { rewrite, file } => process.base = Some((rewrite, file)),
                Action::CancelBase => process.base = None,
                Action::Close(_) | Action::Log(..) => {}
            }
        }
        self.check_images()?;
        self.answer();
        self.feed_replica()?;
        if promises != (self.model.synced, self.model.written) {
            self.crash(self.disk.image(), false)?;
        }
        Ok(())
    }

    /// A new replication id continues the second id, if there is one.
    fn register_history(&mut self) {
        let node = &self.process.node;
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
        let Process { aof, waiting, answered, .. } = &mut self.process;
        for reply in waiting.extract_if(.., |reply| aof.verdict(reply.seq) != Verdict::Wait) {
            if aof.verdict(reply.seq) == Verdict::Refuse {
                self.counts.refusals += 1;
                continue;
            }
            answered.push(reply);
            if aof.is_healthy() {
                self.model.written = self.model.written.max(reply.version);
            }
            let promised = match self.settings.fsync {
                Fsync::Always => Some(&reply),
                Fsync::EverySec => answered.iter().rfind(|old| reply.ran_ms - old.ran_ms >= 2000),
                Fsync::No => None,
            };
            self.model.synced = self.model.synced.max(promised.map_or(0, |reply| reply.version));
        }
        if !aof.is_healthy() {
            answered.clear();
        }
        if let Some(offset) = aof.synced_offset() {
            self.model.synced = self.model.synced.max(self.version_at(offset));
        }
    }

    fn version_at(&self, offset: u64) -> usize {
        self.process.offsets.iter().rfind(|(at, _)| *at <= offset).map_or(0, |(_, version)| *version)
    }

    fn attach_replica(&mut self) -> Result<(), Violation> {
        let node = &mut self.process.node;
        let (own, end) = (node.history().id, node.offset());
        let (id, offset) = self.replica.unwrap_or((own, end));
        node.forget_client(REPLICA);
        if let Ok(PsyncAnswer::Continue(_)) =
            node.psync(self.now_ms, REPLICA, "::1", id.as_str().as_bytes(), offset as i64 + 1)
        {
            let data = |id| self.model.history(id).and_then(|history| history.at(offset));
            self.replica = Some((own, offset));
            return if data(id).is_some() && data(id) == data(own) { Ok(()) } else { Err(Violation::JoinedHistories) };
        }
        // A full sync: the replica has the server's data when it comes next.
        node.forget_client(REPLICA);
        self.replica = Some((own, end));
        Ok(())
    }

    fn feed_replica(&mut self) -> Result<(), Violation> {
        while self.process.node.next_due(None, false).is_some() {
            let (Process { node, aof, .. }, mut bytes) = (&mut self.process, Vec::new());
            if let Feed::Stored { position, len } = node.feed(REPLICA, true, usize::MAX, &mut bytes) {
                node.fed(REPLICA, aof.archive().read(&self.disk, position, len, &mut bytes).unwrap_or(0));
                self.counts.archive_reads += 1;
            }
            if bytes.is_empty() {
                node.forget_client(REPLICA);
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
            if aof.is_healthy() {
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
        self.process.node.forget_client(REPLICA);
        if self.primary.take().is_some() && self.rng.below(2) == 0 {
            self.process.node.promote(self.now_ms);
            self.process.db = None;
            return Ok(());
        }
        self.writes += 2;
        let id = ReplicationId::from_random(random_bytes(&mut self.rng));
        let first = if self.rng.below(2) == 0 { self.process.node.offset() } else { self.rng.below(500) };
        self.model.histories.push(History { id, first, initial: vec![(0, self.writes)], stream: Vec::new() });
        self.primary = Some(id);
        self.process.node.follow(self.now_ms, "primary".into(), 1);
        self.resync(id)
    }

    /// The model primary answers the handshake and brings the server to the end of its history.
    fn resync(&mut self, id: ReplicationId) -> Result<(), Violation> {
        let history = self.model.history(id).expect("the primary has one").clone();
        let (process, now_ms) = (&mut self.process, self.now_ms);
        let (node, (data, db)) = (&mut process.node, history.at(history.end()).expect("its stream is valid"));
        let (attempt, resumes) = (node.attempt(), node.lineage().is_of(id));
        node.handle(now_ms, Event::LinkOpened { attempt, identity: Identity::default() });
        while let Some(action) = node.poll_action() {
            if let repl::Action::Send { bytes, .. } = action {
                let commands = bytes.iter().filter(|byte| **byte == b'*').count();
                let asks = |word| String::from_utf8_lossy(&bytes).contains(word);
                let answer = match (asks("PSYNC"), resumes) {
                    (true, true) => "+CONTINUE\r\n".into(),
                    (true, false) => format!("+FULLRESYNC {id} {}\r\n", history.end()),
                    (false, _) => if asks("PING") { "+PONG\r\n" } else { "+OK\r\n" }.repeat(commands),
                };
                node.handle(now_ms, Event::LinkSent { attempt });
                node.handle(now_ms, Event::LinkData { attempt, bytes: answer.into() });
            }
        }
        if resumes {
            let (have, selected) = history.at(node.offset()).expect("the position was checked");
            if process.db != Some(selected) {
                return Err(Violation::WrongPosition);
            }
            node.receive(&history.stream[(node.offset() - history.first) as usize..], false);
            for write in &data[have.len()..] {
                process.data.push(*write);
                self.model.versions.push(process.data.clone());
            }
        } else {
            node.receive_data(now_ms, attempt, false);
            node.data_is_built(now_ms, attempt);
            (process.data, process.offsets) = (data, Vec::new());
            self.model.versions.push(process.data.clone());
        }
        assert!(node.is_linked());
        process.db = Some(db);
        process.offsets.push((node.offset(), self.model.versions.len() - 1));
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
        self.counts.positions += u64::from(recovered.opened.position.is_some());
        (self.model.versions, self.model.synced) = (vec![recovered.data.clone()], 0);
        self.process = Process::start(recovered, self.settings, self.primary.is_some(), &mut self.rng);
        self.primary.map_or(Ok(()), |id| self.resync(id))
    }

    /// With a working disk the file becomes complete again, and a clean stop keeps everything.
    fn heal(&mut self) -> Result<(), Violation> {
        self.mend();
        self.now_ms += 6000;
        self.attach_replica()?;
        self.attach_replica()?;
        for _ in 0..200 {
            self.now_ms += 100;
            self.work();
            self.process.aof.flush();
            self.round(false)?;
            // A flush is two jobs: it verifies the files, then syncs.
            for _ in 0..2 {
                self.work();
                self.round(false)?;
            }
            let Process { aof, waiting, .. } = &self.process;
            if aof.is_healthy() && !aof.is_busy() && waiting.is_empty() {
                self.model.synced = self.model.versions.len() - 1;
                let (_, recovered) = self.crash(self.disk.image(), false)?;
                return recovered.opened.position.map(drop).ok_or(Violation::NoPosition);
            }
        }
        Err(Violation::Stuck)
    }
}
