//! Runs the jobs of the append-only file on threads. The member decides which job runs, and when.
//!
//! ```text
//!   event loop   appends to the file ─► Job ─► rk-aof: syncs, the manifest ─► Outcome ─► the commit gate releases replies
//!                under `always` ────────► Job ─► rk-manifest: makes a new base current, beside the syncs
//!                takes a snapshot ───────────► rk-rewrite: the new base ────► WorkerEvent::BaseWritten
//!                in a commit quorum ─────────► rk-scrub: reads the files ───► WorkerEvent::Scrubbed
//! ```

use super::WorkerEvent;
use crate::dispatch::{Membership, dataset};
use crate::os::clock::monotonic_ns;
use crate::os::freer::{Freer, Size};
use crate::os::log::{self, log};
use crate::os::process;
use crate::os::worker::{self, LoopHandle};
use aof::{Action, Directory, Job, Lane, Location, Outcome, Scrub};
use datafiles::disk::{self, RealDisk};
use datafiles::replay::Base;
use engine::engine::Engine;
use member::Event;
use member::quorum::StoredVoter;
use options::Config;
use options::values::AppendFsync;
use persist::SinkError;
use persist::disk::{Disk, Handle, Mode};
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The event loop runs an fsync itself only while fsyncs take less than this many nanoseconds, because new connections wait meanwhile.
const INLINE_SYNC_NS_MAX: u64 = 10_000_000;

/// How fast a scrub reads.
const SCRUB_BYTES_PER_S: f64 = (4 << 20) as f64;

/// The directory of the append-only file, shared between the threads that work on it.
#[derive(Clone)]
pub struct SharedDirectory(Arc<Mutex<Directory>>);

impl SharedDirectory {
    /// Locks the directory, and waits if a job is using it.
    pub fn lock(&self) -> MutexGuard<'_, Directory> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn run(&self, job: Job) -> Finished {
        let began_ns = monotonic_ns();
        match job.sync() {
            Some(outcome) => Finished { outcome, sync_ns: Some(monotonic_ns().saturating_sub(began_ns)) },
            None => Finished { outcome: job.run(&mut self.lock()), sync_ns: None },
        }
    }
}

struct Finished {
    outcome: Outcome,
    /// How long the job took, if it was a sync.
    sync_ns: Option<u64>,
}

/// The thread of one lane, which starts with its first job.
#[derive(Default)]
struct LaneThread {
    channels: Option<(Sender<Job>, Receiver<Finished>)>,
    /// The result of a job that has ended and is not yet reported to the member.
    finished: Option<Finished>,
}

impl LaneThread {
    /// Takes the outcome of the running job from the thread.
    fn collect(&mut self, lane: Lane, membership: &Membership, waits: bool) {
        let is_running = membership.aof().is_busy_in(lane) && self.finished.is_none();
        if !is_running {
            return;
        }
        let Some((_, outcomes)) = &self.channels else { return };

        self.finished = match if waits { outcomes.recv().map_err(TryRecvError::from) } else { outcomes.try_recv() } {
            Ok(finished) => Some(finished),
            Err(TryRecvError::Empty) => None,
            Err(TryRecvError::Disconnected) => {
                self.channels = None;
                Some(Finished { outcome: Outcome::lost(lane), sync_ns: None })
            }
        };
    }
}

/// The threads of the append-only file.
pub struct Appending {
    threads: LoopHandle<WorkerEvent>,
    freer: Freer,
    /// The files.
    pub directory: SharedDirectory,
    /// The time that the event loop has spent on the file, nanoseconds.
    pub loop_ns: u64,
    /// The duration of the last sync, nanoseconds.
    pub last_sync_ns: Option<u64>,
    /// `DEBUG AOF-FLUSH-SLEEP`: the pause before each write.
    pub write_delay: Duration,
    lanes: [LaneThread; Lane::ALL.len()],
    /// The snapshot of a rewrite whose file is not ready yet.
    base: Option<Base>,
    /// Cancels the thread `rk-rewrite`.
    cancel: Arc<engine::rdb::CancelToken>,
}

/// Where the files are, relative to the data directory, which is the working directory.
pub fn location(config: &Config) -> Location {
    Location { dir: config.appenddirname.0.clone().into(), stem: config.appendfilename.0.clone() }
}

/// Called when the append-only file begins to fail.
pub fn failed(engine: &mut Engine, membership: &Membership) {
    engine.core.note_fault("aof-error");
    // A script that has begun to write runs to its end, but its reply must not suggest that its writes are durable.
    let promises = engine.config().appendfsync == AppendFsync::Always && !membership.is_replica();
    if let Some(key) = engine.client_of_script()
        && promises
    {
        engine.core.close(key);
    }
}

impl Appending {
    pub(super) fn new(config: &Config, threads: LoopHandle<WorkerEvent>, freer: Freer) -> Self {
        let directory = Directory::new(Arc::new(RealDisk), location(config)).requiring_lock(config.aof_require_lock);
        Self {
            threads,
            freer,
            directory: SharedDirectory(Arc::new(Mutex::new(directory))),
            loop_ns: 0,
            last_sync_ns: None,
            write_delay: Duration::ZERO,
            lanes: Default::default(),
            base: None,
            cancel: Arc::default(),
        }
    }

    /// Prepares this round's append, after the member has recorded the round's changes: collects the outcome of a job that has ended.
    pub fn begin_commit(&mut self, membership: &Membership) {
        if membership.aof().unwritten_bytes() > 0 && !self.write_delay.is_zero() {
            std::thread::sleep(self.write_delay);
        }
        self.collect(membership, false);
    }

    /// Reports the jobs that have ended, and has the member append what is due.
    pub fn append(&mut self, engine: &mut Engine, membership: &mut Membership) {
        let now_s = engine.store().now_ms / 1000;
        for Finished { outcome, sync_ns } in self.lanes.iter_mut().filter_map(|lane| lane.finished.take()) {
            membership.handle(engine, Event::JobDone { outcome, sync_ns });
            if let Some(sync_ns) = sync_ns {
                self.last_sync_ns = Some(sync_ns);
                engine.stats_mut().fsyncs.add(sync_ns);
                let event =
                    if engine.config().appendfsync == AppendFsync::Always { "aof-fsync-always" } else { "aof-fsync" };
                engine.stats_mut().latency_event(event, now_s, sync_ns / 1_000_000);
            }
        }

        let began_ns = monotonic_ns();
        membership.handle(engine, Event::Append);
        engine.stats_mut().latency_event("aof-write", now_s, monotonic_ns().saturating_sub(began_ns) / 1_000_000);
    }

    /// Whether a job's outcome is ready to report. Without `waits` that is only a job that ran on the event loop since the last append.
    /// With `waits` this also waits for the jobs on the threads.
    pub fn collect_outcome(&mut self, membership: &Membership, waits: bool) -> bool {
        if waits {
            self.collect(membership, true);
        }
        self.lanes.iter().any(|lane| lane.finished.is_some())
    }

    fn collect(&mut self, membership: &Membership, waits: bool) {
        for lane in Lane::ALL {
            self.lanes[lane as usize].collect(lane, membership, waits);
        }
    }

    /// Carries out an action for the append-only file. `connections` is the number of open connections.
    pub fn run(&mut self, engine: &mut Engine, membership: &Membership, action: Action, connections: usize) {
        match action {
            // With nobody else to serve, handing the sync to a thread would only add two wake-ups.
            Action::Run(job) if job.is_sync() && self.syncs_inline(membership, connections) => {
                self.lanes[Lane::Commit as usize].finished = Some(self.directory.run(job));
            }
            Action::Run(job) => self.send_job(engine.config(), job),
            Action::Snapshot { position, rdb } => {
                engine.core.begin_log_reader();
                let mut base = Base::new(engine, rdb, position.and(membership.snapshot_position(engine)));
                self.cancel = Arc::default();
                base.options.cancel = Some(self.cancel.clone());
                self.base = Some(base);
            }
            Action::WriteBase { rewrite, file } => {
                crate::os::hash_key::keep();
                self.write_base(engine, rewrite, file);
            }
            Action::CancelBase => {
                self.cancel.cancel();
                self.freer.free(self.base.take(), Size::default());
            }
            Action::Scrub(scrub) => self.scrub(engine.config(), scrub),
            Action::Close(files) => self.freer.free(files, Size::default()),
            Action::Log(level, text) => log::write(level.into(), &text),
        }
    }

    fn syncs_inline(&self, membership: &Membership, connections: usize) -> bool {
        let clients = connections.saturating_sub(membership.replicas().readers().count());
        let is_fast = self.last_sync_ns.is_some_and(|took_ns| took_ns < INLINE_SYNC_NS_MAX);
        // In a commit quorum the members must get the write while it is synced.
        is_fast && membership.group().is_none() && clients > 0 && membership.waiting_clients() >= clients
    }

    fn send_job(&mut self, config: &Config, job: Job) {
        let name = match job.lane() {
            Lane::Commit => "rk-aof",
            Lane::Background => "rk-manifest",
        };

        let (jobs, _) = self.lanes[job.lane() as usize].channels.get_or_insert_with(|| {
            let (jobs, inbox) = channel();
            let (outbox, outcomes) = channel();
            let directory = self.directory.clone();
            let processors = config.bio_cpulist.get().to_owned();
            let waker = self.threads.waker();
            let after_panic = self.threads.waker();

            let work = move || {
                process::bind_to_processors(&processors);
                let _registered = keyspace::memory::register_thread();
                while let Ok(job) = inbox.recv() {
                    let sent = outbox.send(directory.run(job));
                    if sent.is_err() {
                        break;
                    }
                    waker.wake();
                }
            };

            if let Err(error) = worker::run(name, work, move || after_panic.wake()) {
                log!(Warning, "Can't start the thread {name}: {error}");
            }
            (jobs, outcomes)
        });

        // If the thread is gone, the channel of outcomes reports that.
        let _ = jobs.send(job);
    }

    fn scrub(&self, config: &Config, scrub: Scrub) {
        let voter_file = datafiles::voter::path(config.dir.get().as_ref(), config.any_port());
        let work = move |handle: &LoopHandle<_>| {
            let _registered = keyspace::memory::register_thread();
            if let Ok(file) = RealDisk.open(&voter_file, Mode::Read) {
                file.uncache(0..datafiles::voter::FILE_BYTES_MAX);
            }
            let bytes = disk::read_regular(&voter_file, datafiles::voter::FILE_BYTES_MAX);
            if bytes.is_ok_and(|bytes| StoredVoter::parse(&bytes).is_none()) {
                handle.send(WorkerEvent::DamagedVoterFile);
            }

            let pace = |bytes| std::thread::sleep(Duration::from_secs_f64(bytes as f64 / SCRUB_BYTES_PER_S));
            handle.send(WorkerEvent::Scrubbed(scrub.run(&RealDisk, pace)));
        };

        // A scrub that cannot run finds nothing, and the next one tries again.
        worker::start("rk-scrub", self.threads.clone(), work, |_: &str| vec![WorkerEvent::Scrubbed(Ok(()))]);
    }

    fn write_base(&mut self, engine: &mut Engine, rewrite: u64, file: Handle) {
        let begun_ns = monotonic_ns();
        let base = self.base.take().expect("the snapshot comes before its file");
        let processors = engine.config().aof_rewrite_cpulist.get().to_owned();
        let nice = engine.config().background_nice.get();

        let work = move |handle: &LoopHandle<_>| {
            process::bind_to_processors(&processors);
            let _registered = keyspace::memory::register_snapshot_reader();
            process::lower_priority(nice);
            handle.send(WorkerEvent::BaseWritten(rewrite, base.write(file)));
        };

        let failed = move |why: &str| vec![WorkerEvent::BaseWritten(rewrite, Err(SinkError::new(why.to_owned())))];
        worker::start("rk-rewrite", self.threads.clone(), work, failed);
        dataset::note_snapshot_pause(engine, begun_ns);
    }
}
