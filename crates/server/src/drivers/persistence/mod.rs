//! The driver of the data files: `loading.rs` reads them at the start, `saving.rs` writes snapshots, and `appending.rs` runs the jobs of the
//! append-only file.

pub mod appending;
pub mod loading;
pub mod saving;

use crate::dispatch::Membership;
use crate::dispatch::dataset::data_path;
use crate::os::freer::Freer;
use crate::os::log::log;
use crate::os::worker::LoopHandle;
use appending::Appending;
use datafiles::disk::RealDisk;
use engine::engine::Engine;
use loading::{LoadError, Loading, StartData};
use member::Event;
use persist::Disk;
use saving::Saving;
use std::ops::ControlFlow;
use std::path::PathBuf;

/// What this driver's threads report.
pub enum WorkerEvent {
    /// The data files have been loaded at startup, or that failed.
    Loaded(Result<Box<StartData>, LoadError>),
    /// The append-only file has been loaded again for a rollback, or that failed.
    Reloaded(Result<Box<StartData>, aof::AofError>),
    /// A background save has ended.
    Saved {
        /// The number of the save. The end of a cancelled save is ignored.
        number: u64,
        /// What went wrong, if anything.
        error: Option<String>,
        /// How long it took, milliseconds.
        took_ms: u64,
    },
    /// The base of the rewrite with this number has been written and synced.
    BaseWritten(u64, Result<(), persist::SinkError>),
    /// A scrub of the append-only file has ended.
    Scrubbed(Result<(), aof::AofError>),
    /// That scrub has also found the voter file damaged.
    DamagedVoterFile,
}

/// A file that the start would load data from, if there is one.
pub fn find_data(engine: &Engine) -> Option<PathBuf> {
    let aof = appending::location(engine.config());
    [data_path(engine), aof.manifest(), aof.single_file()].into_iter().find(|path| RealDisk.stat(path).is_ok())
}

/// Removes the temporary snapshots of runs that have crashed.
fn remove_leftovers(engine: &Engine) {
    for path in datafiles::leftovers::remove_all(engine.config().dir.get().as_ref(), &engine.config().dbfilename.0) {
        log!(Notice, "Removed {}, which an interrupted save or full sync had left behind", path.display());
    }
}

/// The I/O of the data files.
pub struct Persistence {
    /// Loading at startup.
    pub loading: Loading,
    /// Snapshots.
    pub saving: Saving,
    /// The append-only file.
    pub appending: Appending,
}

impl Persistence {
    /// No file has been touched yet.
    pub fn new(engine: &Engine, threads: &LoopHandle<WorkerEvent>, freer: &Freer) -> Self {
        Self {
            loading: Loading::new(engine, threads.clone(), freer.clone()),
            saving: Saving::new(engine, threads.clone(), freer.clone()),
            appending: Appending::new(engine.config(), threads.clone(), freer.clone()),
        }
    }

    /// Begins to load the data files at startup, if there are any. See [`aof::RecoverOptions::claim`].
    pub fn begin_load(&mut self, engine: &mut Engine, membership: &mut Membership, claim: Option<aof::Claim>) {
        if !engine.config().has_no_data() {
            remove_leftovers(engine);
        }
        self.loading.begin(engine, membership, &self.appending.directory, claim);
    }

    /// Begins the load of a rollback. A running save is cancelled, since it would keep the old data in memory beside the new.
    pub fn begin_reload(
        &mut self,
        engine: &mut Engine,
        membership: &mut Membership,
        fork: aof::Position,
        claim: aof::Claim,
    ) {
        self.saving.cancel_and_log(engine, membership);
        self.loading.begin_reload(engine, &self.appending.directory, fork, claim);
    }

    /// Gives the data that was loaded at startup to the engine.
    pub fn install_data(&mut self, engine: &mut Engine, membership: &mut Membership) {
        if self.loading.install(engine) {
            self.saving.note_saved(engine);
        }
        membership.handle(engine, Event::Installed { is_empty: !engine.core.has_data() });
    }

    /// Takes a thread's report. Returns `Break` if the server cannot start.
    pub fn report(&mut self, engine: &mut Engine, membership: &mut Membership, event: WorkerEvent) -> ControlFlow<()> {
        match event {
            WorkerEvent::Loaded(Ok(data)) => self.loading.loaded(engine, membership, *data),
            WorkerEvent::Loaded(Err(error)) => {
                loading::explain(engine, error);
                return ControlFlow::Break(());
            }
            WorkerEvent::Reloaded(data) => self.loading.reloaded(engine, membership, data),
            WorkerEvent::Saved { number, error, took_ms } => {
                self.saving.ended(engine, membership, number, error, took_ms)
            }
            WorkerEvent::BaseWritten(rewrite, result) => membership.handle(engine, Event::BaseWritten(rewrite, result)),
            WorkerEvent::Scrubbed(result) => membership.handle(engine, Event::Scrubbed(result)),
            WorkerEvent::DamagedVoterFile => {
                membership.handle(engine, Event::Quorum(member::quorum::Event::DamagedVoterFile))
            }
        }
        ControlFlow::Continue(())
    }
}
