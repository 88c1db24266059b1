//! Drives [`aof::Aof`], which holds the rules of the append-only file: tells it what changed, and runs its jobs on threads.
//!
//! ```text
//!   event loop   appends to the file ─► Job ─► rk-aof: syncs, the manifest ─► Outcome ─► replies leave (`withheld.rs`)
//!                takes a snapshot ───────────► rk-rewrite: the new base ────► Note::BaseWritten
//! ```

use crate::EventLoop;
use crate::notes::Note;
use crate::os::clock::monotonic_ns;
use crate::os::freer::Size;
use crate::os::log::log;
use crate::os::worker::{self, Teller};
use crate::services::Services;
use aof::{Action, Aof, Context, Directory, Fsync, GroupCommit, Job, Location, Outcome, Settings};
use datafiles::disk::RealDisk;
use datafiles::replay::Base;
use engine::config::Config;
use engine::config::values::AppendFsync;
use engine::engine::Engine;
use persist::SinkError;
use persist::disk::Handle;
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The event loop syncs by itself only while syncs are faster than this, nanoseconds: new connections wait meanwhile.
const INLINE_SYNC_NS_MAX: u64 = 10_000_000;

/// The directory, for whichever thread works on it.
#[derive(Clone)]
pub struct SharedDirectory(Arc<Mutex<Directory>>);

impl SharedDirectory {
    /// Waits for the job that is using it.
    pub fn lock(&self) -> MutexGuard<'_, Directory> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn run(&self, job: Job) -> Finished {
        let began_ns = job.is_sync().then(monotonic_ns);
        let outcome = self.lock().run(job);
        Finished { outcome, sync_ns: began_ns.map(|began_ns| monotonic_ns().saturating_sub(began_ns)) }
    }
}

struct Finished {
    outcome: Outcome,
    /// How long the job took, if it was a sync.
    sync_ns: Option<u64>,
}

/// The append-only file and its threads.
pub struct Appending {
    /// The rules and the state.
    pub aof: Aof,
    /// The files.
    pub directory: SharedDirectory,
    /// A client may be blocked in `WAITAOF`.
    pub has_waiters: bool,
    /// The time that the event loop has spent on the file, nanoseconds.
    pub loop_ns: u64,
    /// The duration of the last sync, nanoseconds.
    pub last_sync_ns: Option<u64>,
    /// `DEBUG AOF-FLUSH-SLEEP`: the pause before each write.
    pub write_delay: Duration,
    gathering: GroupCommit,
    /// The channels of the thread `rk-aof`, which starts with its first job.
    thread: Option<(Sender<Job>, Receiver<Finished>)>,
    /// The snapshot of a rewrite whose file is not ready yet.
    base: Option<Base>,
    /// Cancels the thread `rk-rewrite`.
    ticket: Arc<engine::rdb::Ticket>,
}

/// Where the files are, relative to the data directory, which is the working directory.
pub fn location(config: &Config) -> Location {
    Location { dir: config.appenddirname.0.clone().into(), stem: config.appendfilename.0.clone() }
}

/// The options that the append-only file acts on.
pub fn settings(config: &Config) -> Settings {
    Settings {
        enabled: config.appendonly,
        fsync: match config.appendfsync {
            AppendFsync::Always => Fsync::Always,
            AppendFsync::EverySec => Fsync::EverySec,
            AppendFsync::No => Fsync::No,
        },
        no_fsync_on_rewrite: config.no_appendfsync_on_rewrite,
        timestamps: config.aof_timestamp_enabled,
        rdb_base: config.aof_use_rdb_preamble,
        rewrite_percent: config.auto_aof_rewrite_percentage.get() as u64,
        rewrite_min_bytes: config.auto_aof_rewrite_min_size.get() as u64,
        keeps_history: config.aof_disable_auto_gc,
        archive_bytes: if config.repl_backlog_disk { config.repl_backlog_disk_size.get() as u64 } else { 0 },
    }
}

impl Appending {
    /// Off, until the data is loaded.
    pub fn new(config: &Config) -> Self {
        let directory = Directory::new(Arc::new(RealDisk), location(config)).requiring_lock(config.aof_require_lock);
        let directory = SharedDirectory(Arc::new(Mutex::new(directory)));
        Self {
            aof: Aof::default(),
            directory,
            has_waiters: false,
            loop_ns: 0,
            last_sync_ns: None,
            write_delay: Duration::ZERO,
            gathering: GroupCommit::default(),
            thread: None,
            base: None,
            ticket: Arc::default(),
        }
    }

    /// How long the event loop may sleep while a sync waits for more writers, nanoseconds.
    pub fn gathers_ns(&self) -> Option<u64> {
        self.gathering
            .deadline_ns()
            .filter(|_| !self.aof.is_idle())
            .map(|until_ns| until_ns.saturating_sub(monotonic_ns()))
    }

    /// The outcome of the running job, if it has ended or we `wait` for it.
    fn finished(&mut self, wait: bool) -> Option<Finished> {
        if !self.aof.is_busy() {
            return None;
        }
        let (_, outcomes) = self.thread.as_ref()?;
        match if wait { outcomes.recv().map_err(TryRecvError::from) } else { outcomes.try_recv() } {
            Ok(finished) => Some(finished),
            Err(TryRecvError::Empty) => None,
            Err(TryRecvError::Disconnected) => {
                self.thread = None;
                Some(Finished { outcome: Outcome::lost(), sync_ns: None })
            }
        }
    }
}

impl Services {
    /// What the append-only file needs to know about the server now.
    pub fn aof_context(&self, engine: &Engine) -> Context {
        Context {
            now_ms: engine.steady_ms,
            unix_s: engine.store.now_ms / 1000,
            stream_db: self.node.is_replica().then(|| self.wire.stream_db(engine)),
            can_snapshot: !self.awaits_data() && !engine.has_script_aside(),
            is_saving: self.saving.running_since_ms.is_some(),
            expects_writers: false,
        }
    }

    /// Answers the clients in `WAITAOF` whose writes have been synced.
    pub fn answer_fsync_waiters(&mut self, engine: &mut Engine) {
        if self.appending.has_waiters {
            let replicas: Vec<_> = self.node.replicas().iter().filter_map(|(_, replica)| replica.fsynced()).collect();
            self.appending.has_waiters = engine.fsyncs_acknowledged(self.appending.aof.synced_offset(), &replicas);
        }
    }
}

impl EventLoop {
    /// After each batch, before replicas are fed and replies are sent.
    #[inline]
    pub fn drive_aof(&mut self) {
        if !self.services.appending.aof.is_idle() {
            self.advance_aof(false);
            self.obey_orders();
        }
    }

    /// Writes and syncs everything, and waits for it.
    pub fn flush_aof(&mut self) {
        if !self.services.appending.aof.is_idle() {
            self.services.appending.aof.flush();
            self.advance_aof(true);
        }
    }

    fn advance_aof(&mut self, wait: bool) {
        let began_ns = monotonic_ns();
        self.services.take_effects(&mut self.engine);
        let mut context = self.services.aof_context(&self.engine);
        context.can_snapshot &= !wait && self.exit.is_none();
        let Services { appending: Appending { aof, .. }, node, .. } = &mut self.services;
        let (was_synced, had_failed) = (aof.synced_offset(), aof.failure().is_some());
        let ticket = aof.observe(node, &mut self.engine.stream.local, &context);
        if aof.unwritten_bytes() > 0 && !self.services.appending.write_delay.is_zero() {
            std::thread::sleep(self.services.appending.write_delay);
        }
        self.withhold_replies(ticket);
        let mut finished = self.services.appending.finished(false);
        loop {
            if let Some(Finished { outcome, sync_ns }) = finished.take() {
                self.services.appending.aof.job_done(outcome, &context);
                self.note_sync(sync_ns);
                self.release_replies();
            }
            let write_ns = monotonic_ns();
            context.expects_writers =
                self.services.appending.gathering.expects_more(write_ns, self.withheld.connections()) && !wait;
            self.services.appending.aof.advance(&mut self.services.node, &context);
            self.engine.stats.latency_event(
                "aof-write",
                context.unix_s,
                monotonic_ns().saturating_sub(write_ns) / 1_000_000,
            );
            self.release_replies();
            while let Some(action) = self.services.appending.aof.poll_action() {
                finished = self.obey_aof(action).or(finished);
            }
            finished = finished.or_else(|| wait.then(|| self.services.appending.finished(true)).flatten());
            if finished.is_none() {
                break;
            }
        }
        let aof = &self.services.appending.aof;
        let (is_synced, has_failed) = (aof.synced_offset(), aof.failure().is_some());
        self.engine.aof_is_complete = aof.is_healthy();
        if has_failed && !had_failed {
            self.engine.stats.latency_fault("aof-error", context.unix_s);
            // A script that has begun to write runs to its end, but its reply must not pass for a promise.
            if let Some(key) = self
                .engine
                .client_of_script()
                .filter(|_| self.engine.config.appendfsync == AppendFsync::Always && !self.services.node.is_replica())
            {
                self.engine.close(key);
            }
        }
        if has_failed != had_failed || self.engine.stream.keeps_local != self.engine.config.appendonly {
            self.engine.stream.keeps_local = self.engine.config.appendonly;
            self.services.reflect(&mut self.engine);
        }
        if is_synced != was_synced {
            self.services.answer_fsync_waiters(&mut self.engine);
            self.acknowledge();
        }
        self.services.appending.loop_ns += monotonic_ns().saturating_sub(began_ns);
    }

    fn note_sync(&mut self, sync_ns: Option<u64>) {
        let Some(sync_ns) = sync_ns else { return };
        self.services.appending.last_sync_ns = Some(sync_ns);
        self.engine.stats.fsyncs.add(sync_ns);
        self.services.appending.gathering.synced(monotonic_ns(), sync_ns, self.withheld.connections());
        let event =
            if self.engine.config.appendfsync == AppendFsync::Always { "aof-fsync-always" } else { "aof-fsync" };
        self.engine.stats.latency_event(event, self.engine.store.now_ms / 1000, sync_ns / 1_000_000);
    }

    /// Returns the outcome of a job that it ran on this thread.
    fn obey_aof(&mut self, action: Action) -> Option<Finished> {
        match action {
            // With nobody else to serve, handing the sync to a thread would only add two wake-ups.
            Action::Run(job) if job.is_sync() && self.syncs_inline() => {
                return Some(self.services.appending.directory.run(job));
            }
            Action::Run(job) => self.send_job(job),
            Action::Snapshot { position, rdb } => {
                self.engine.stream.forget_selected();
                let mut base = Base::new(&self.engine, rdb, position.and(self.services.position(&self.engine)));
                let appending = &mut self.services.appending;
                appending.ticket = Arc::default();
                base.options.ticket = Some(appending.ticket.clone());
                appending.base = Some(base);
            }
            Action::WriteBase { rewrite, file } => self.write_base(rewrite, file),
            Action::CancelBase => {
                self.services.appending.ticket.cancel();
                self.freer.free(self.services.appending.base.take(), Size::default());
            }
            Action::Close(files) => self.freer.free(files, Size::default()),
            Action::Log(level, text) => crate::os::log::write(level.into(), &text),
        }
        None
    }

    fn syncs_inline(&self) -> bool {
        let clients = self.conns.len().saturating_sub(self.services.node.replicas().len());
        let is_fast = self.services.appending.last_sync_ns.is_some_and(|took_ns| took_ns < INLINE_SYNC_NS_MAX);
        is_fast && clients > 0 && self.withheld.connections() >= clients
    }

    fn send_job(&mut self, job: Job) {
        if self.services.appending.thread.is_none() {
            let ((jobs, inbox), (outbox, outcomes)) = (channel(), channel());
            let (directory, processors) =
                (self.services.appending.directory.clone(), self.engine.config.bio_cpulist.get().to_owned());
            let (waker, after_panic) = (self.net.waker(), self.net.waker());
            let work = move || {
                crate::os::process::bind_to_processors(&processors);
                let _registered = keyspace::memory::register_thread();
                while inbox.recv().is_ok_and(|job| outbox.send(directory.run(job)).is_ok()) {
                    waker.wake();
                }
            };
            if let Err(error) = worker::run("rk-aof", work, move || after_panic.wake()) {
                log!(Warning, "Can't start the thread rk-aof: {error}");
            }
            self.services.appending.thread = Some((jobs, outcomes));
        }
        if let Some((jobs, _)) = &self.services.appending.thread {
            // If the thread is gone, its other channel reports that.
            let _ = jobs.send(job);
        }
    }

    fn write_base(&mut self, rewrite: u64, file: Handle) {
        let begun_ns = monotonic_ns();
        let base = self.services.appending.base.take().expect("the snapshot comes before its file");
        let (processors, nice) =
            (self.engine.config.aof_rewrite_cpulist.get().to_owned(), self.engine.config.background_nice.get());
        let work = move |teller: &Teller| {
            crate::os::process::bind_to_processors(&processors);
            let _registered = keyspace::memory::register_thread();
            crate::os::process::give_way(nice);
            teller.tell(Note::BaseWritten { rewrite, result: base.write(file) });
        };
        worker::start("rk-rewrite", self.teller(), work, move |why| {
            vec![Note::BaseWritten { rewrite, result: Err(SinkError::new(why.to_owned())) }]
        });
        self.services.note_snapshot_pause(&mut self.engine, begun_ns);
    }

    /// The thread `rk-rewrite` has ended.
    pub fn base_written(&mut self, rewrite: u64, result: Result<(), SinkError>) {
        let context = self.services.aof_context(&self.engine);
        self.services.appending.aof.base_written(rewrite, result, &context);
    }
}
