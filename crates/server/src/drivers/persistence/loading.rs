//! Loading the data at startup or for a rollback, on the thread `rk-load`, while clients get `LOADING`.
//!
//! ```text
//!   appendonly no  ─► the RDB file, if there is one ─────────────────────────┐
//!   appendonly yes ─┬─► the append-only file ────────────────────────────────┼─► the role is known ─► serve
//!                   └─► there is none: the RDB file becomes its first base ──┘
//! ```
//! A member of a commit quorum sets damaged files aside and starts without data, since its group has a copy. Any other server exits.

use super::WorkerEvent;
use super::appending::{self, SharedDirectory};
use super::saving::is_nameless;
use crate::dispatch::Membership;
use crate::dispatch::dataset::{self, builder_threads, data_path};
use crate::os::freer::{Freer, Size};
use crate::os::log::log;
use crate::os::worker::{self, LoopHandle};
use aof::{
    AofError, Claim, ClaimedEnd, Cut, Damage, Directory, End, Forks, Manifest, Opened, RecoverOptions, StreamIndex,
};
use datafiles::disk::RealDisk;
use datafiles::files;
use datafiles::replay::{self, Base, Rebuild};
use engine::engine::Engine;
use engine::error::Error;
use engine::rdb::{LoadOptions, Loaded, Position};
use member::files::{SnapshotHeader, Source};
use member::{Event, ReloadError};
use options::Config;
use options::values::BacklogDisk;
use persist::RdbError;
use persist::disk::{Cursor, Disk, Mode, found};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// The first clients wait this long for a small append-only file instead of getting `LOADING`, as they do with Redis.
const QUICK_LOAD: Duration = Duration::from_millis(200);

/// How long a member that has crashed gives its primary to name the forks. Loading the base counts towards this time.
const FORKS_WAIT: Duration = Duration::from_secs(1);
/// Smaller files load twice in less than that time.
const FORKS_WAIT_BYTES_MIN: u64 = 8 << 20;

/// The progress of loading, for `INFO`.
#[derive(Debug, Default)]
pub struct Progress {
    total: AtomicU64,
    loaded: AtomicU64,
}

impl Progress {
    fn begin(&self, total: u64) {
        self.total.store(total, Ordering::Relaxed);
        self.loaded.store(0, Ordering::Relaxed);
    }

    fn add(&self, bytes: u64) {
        self.loaded.fetch_add(bytes, Ordering::Relaxed);
    }

    /// The bytes loaded so far, and the total size of all files.
    pub fn bytes(&self) -> (u64, u64) {
        let total = self.total.load(Ordering::Relaxed);
        (self.loaded.load(Ordering::Relaxed).min(total), total)
    }
}

/// The data that the server starts with.
#[derive(Debug, Default)]
pub struct StartData {
    /// The data, unless there is no file.
    loaded: Option<Loaded>,
    /// The append-only file, if `appendonly` is on.
    opened: Option<Opened>,
    /// The data was replayed from the append-only file.
    is_replayed: bool,
    /// The voter file was damaged, or the data files were and have been set aside.
    was_damaged: bool,
}

/// Why data cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// This RDB file cannot be opened.
    #[error("{}: {}", .0.display(), .1)]
    Unreadable(PathBuf, io::Error),
    /// The RDB file is damaged.
    #[error("{0}")]
    Rdb(Box<RdbError>),
    /// The append-only file is damaged or unusable.
    #[error("{0}")]
    Aof(AofError),
    /// The loading thread failed, for this reason.
    #[error("{0}")]
    Thread(String),
}

impl LoadError {
    /// Whether a file is intact, but has a version or a type that this server cannot read.
    fn is_unsupported(&self) -> bool {
        matches!(self, Self::Rdb(error) | Self::Aof(AofError::Damaged { damage: Damage::Preamble(error), .. }) if error.is_unsupported())
    }
}

/// Loads an RDB file.
pub fn load_file(path: &Path, options: &LoadOptions, progress: &Progress) -> Result<Loaded, LoadError> {
    let file = RealDisk.open(path, Mode::Read).map_err(|error| LoadError::Unreadable(path.to_owned(), error))?;
    file.read_ahead();
    progress.begin(file.stat().map_or(0, |stat| stat.len));
    Ok(replay::load_rdb(&Cursor::new(file), options, &|bytes| progress.add(bytes)).map_err(LoadError::Rdb)?.0)
}

/// Whether the file does not exist. An unreadable file does not count: starting empty would overwrite it at the next save.
fn is_missing(path: &Path) -> bool {
    is_nameless(path) || matches!(found(RealDisk.stat(path)), Ok(None))
}

fn load_rdb(path: &Path, options: &LoadOptions, progress: &Progress) -> Result<Loaded, LoadError> {
    load_file(path, options, progress).or_else(|error| {
        // If writing the file in place was interrupted, a complete copy is next to it.
        let copy = files::copy_of(path);
        let Ok(loaded) = load_file(&copy, options, progress) else { return Err(error) };
        log!(Warning, "{error}. The data comes from the copy {}", copy.display());
        Ok(loaded)
    })
}

fn load_aof(
    directory: &SharedDirectory,
    config: &Config,
    rdb: &Path,
    options: &LoadOptions,
    progress: &Progress,
    claim: Option<Claim>,
    forks: &Arc<OnceLock<Forks>>,
) -> Result<StartData, LoadError> {
    let (began, mut directory, add) = (Instant::now(), directory.lock(), |bytes| progress.add(bytes));
    let mut rebuild = Rebuild::new(config, options.now_ms, &add);
    rebuild.options.threads = options.threads;
    rebuild.forks = forks.clone();
    let was_single_file = !is_missing(&directory.location().single_file());
    let found = directory.find().map_err(LoadError::Aof)?;
    let modified = RealDisk.stat(rdb).ok().filter(|stat| stat.is_file).map(|stat| stat.modified);
    let source = member::files::choose(found, modified, || {
        let loaded = (!is_missing(rdb)).then(|| load_rdb(rdb, options, progress)).transpose()?;
        Ok(loaded.map(|loaded| {
            let header = SnapshotHeader { created_s: loaded.created_s(), was_appended: loaded.was_appended() };
            (loaded, header)
        }))
    })?;
    let is_replayed = matches!(source, Source::Aof);
    let mut position = None;
    let opened = if is_replayed {
        replay_directory(&mut directory, config, claim, &mut rebuild, progress)
    } else {
        if let Source::Snapshot(mut loaded) = source {
            log!(Notice, "There is no current append only file: it starts with the data of {}", rdb.display());
            position = loaded.replication.take();
            rebuild.replayer.start_from(loaded);
        }
        log!(Notice, "Creating AOF base file on server start");
        // The base must carry the quorum's configuration record, because the stream that follows does not repeat it.
        let recorded = position.clone().filter(|position| position.quorum.is_some());
        let base = Base::new(rebuild.replayer.engine(), config.aof_use_rdb_preamble, recorded);
        aof::create(&mut directory, config.aof_use_rdb_preamble, |file| base.write(file))
    };
    rebuild.replayer.warnings.iter().for_each(|text| log!(Warning, "While loading the append only file: {text}"));
    if opened.is_err()
        && was_single_file
        && let Err(error) = directory.undo_upgrade()
    {
        log!(Warning, "The append only file was moved into its directory, and moving it back failed: {error}");
    }
    let opened = opened.map_err(LoadError::Aof)?;
    if let Some(Cut { path, len, bytes, copy, is_to_mark: true }) = &opened.cut {
        log!(
            Warning,
            "The AOF {} is cut back to its last position, at offset {len}. The {bytes} bytes after it are torn or damaged, and are kept in {}",
            path.display(),
            copy.display()
        );
    } else if let Some(Cut { path, len, bytes, copy, .. }) = &opened.cut {
        log!(Warning, "!!! Warning: short read while loading the AOF file {}!!!", path.display());
        log!(
            Warning,
            "!!! Truncating the AOF {} at offset {len} !!! The {bytes} bytes after it are kept in {}",
            path.display(),
            copy.display()
        );
        log!(Warning, "AOF {} loaded anyway because aof-load-truncated is enabled", path.display());
    }
    crate::os::hash_key::keep();

    let mut loaded = finish(rebuild, &opened);
    loaded.replication = loaded.replication.or(position);
    loaded.took_ms = began.elapsed().as_millis() as u64;
    if is_replayed {
        log!(Notice, "DB loaded from append only file: {:.3} seconds", began.elapsed().as_secs_f64());
    }
    Ok(StartData { loaded: Some(loaded), opened: Some(opened), is_replayed, was_damaged: false })
}

fn replay_directory(
    directory: &mut Directory,
    config: &Config,
    claim: Option<Claim>,
    rebuild: &mut Rebuild,
    progress: &Progress,
) -> Result<Opened, AofError> {
    let sizes = directory.manifest().files().filter_map(|entry| RealDisk.stat(&directory.path(entry)).ok());
    let bytes = sizes.map(|stat| stat.len).sum();
    progress.begin(bytes);
    if bytes >= FORKS_WAIT_BYTES_MIN {
        rebuild.forks_deadline = Some(Instant::now() + FORKS_WAIT);
    }

    let reads_history = match config.repl_backlog_disk {
        BacklogDisk::Auto => config.quorum_voters.get() > 0 || claim.is_some(),
        BacklogDisk::Yes => true,
        BacklogDisk::No => false,
    };
    let options = RecoverOptions {
        cuts_torn_end: config.aof_load_truncated,
        claim,
        backlog_bytes: config.repl_backlog_size.get() as u64,
        retention: reads_history.then(|| crate::config::member::disk_limit(config)),
    };
    aof::recover(directory, options, rebuild)
}

/// The replayed data, with the position that its files prove.
fn finish(rebuild: Rebuild, opened: &Opened) -> Loaded {
    let quorum = rebuild.replayer.record().map(str::to_owned);
    let ancestry = rebuild.replayer.ancestry().map(str::to_owned);

    let mut loaded = rebuild.replayer.finish();
    loaded.replication =
        opened.position.map(|(at, db)| Position { id: at.id.to_string(), offset: at.offset, db, quorum, ancestry });
    loaded
}

/// Sets a member's files aside if the error shows that they are damaged. Otherwise, or if they cannot be moved, returns the error.
fn set_aside(directory: &SharedDirectory, rdb: &Path, claim: Claim, error: LoadError) -> Result<(), LoadError> {
    let mut directory = directory.lock();
    let is_damage = match &error {
        LoadError::Aof(error) => aof::is_damage(&directory, error),
        LoadError::Rdb(_) => aof::is_damaged_rdb(&RealDisk, rdb),
        LoadError::Unreadable(..) | LoadError::Thread(_) => false,
    };
    if !is_damage {
        return Err(error);
    }
    let mut move_all = || -> Result<Vec<PathBuf>, String> {
        let mut places = Vec::new();
        // Beside a damaged append-only file the snapshot may be intact, but it is old, and the next save would overwrite it.
        if !is_missing(rdb) {
            places.push(files::set_aside(rdb).map_err(|error| format!("{}: {error}", rdb.display()))?);
        }
        if let LoadError::Aof(error) = &error {
            places.insert(0, aof::set_aside(&mut directory, claim, error).map_err(|error| error.to_string())?);
        }
        Ok(places)
    };
    match move_all() {
        Ok(places) => {
            let places: Vec<String> = places.iter().map(|place| place.display().to_string()).collect();
            log!(Warning, "Commit quorum: the data files are damaged. {error}");
            log!(
                Warning,
                "Commit quorum: the files need no repair while another member has the data. They are set aside in {}, and this server copies the data from its group. Check the disk, and delete them once the group is healthy",
                places.join(" and ")
            );
            Ok(())
        }
        Err(why) => {
            log!(Warning, "Commit quorum: the damaged files cannot be set aside: {why}");
            Err(error)
        }
    }
}

/// The state of loading.
pub struct Loading {
    threads: LoopHandle<WorkerEvent>,
    freer: Freer,
    /// What the member learns for the load of the start.
    forks: Arc<OnceLock<Forks>>,
    /// The data, from the end of loading until the member orders it to be installed.
    data: Option<Loaded>,
    /// When loading began, Unix milliseconds.
    pub since_ms: i64,
    /// The progress.
    pub progress: Arc<Progress>,
    /// The data came from an append-only file without a position, so the replication IDs do not show how much data
    /// there is.
    pub lacks_position: bool,
}

impl Loading {
    pub(super) fn new(engine: &Engine, threads: LoopHandle<WorkerEvent>, freer: Freer) -> Self {
        Self {
            threads,
            freer,
            forks: Arc::default(),
            data: None,
            since_ms: engine.store().now_ms,
            progress: Arc::default(),
            lacks_position: false,
        }
    }

    pub(super) fn begin(
        &mut self,
        engine: &mut Engine,
        membership: &mut Membership,
        directory: &SharedDirectory,
        claim: Option<Claim>,
    ) {
        let (path, appends) = (data_path(engine), engine.config().appendonly);
        if engine.config().has_no_data() || !appends && is_missing(&path) {
            return membership.handle(engine, Event::Loaded(Box::default()));
        }
        let mut options = LoadOptions::from_config(engine.config(), engine.store().now_ms);
        options.name_expired = true;
        options.threads = builder_threads();
        // Load expired keys too if a primary's stream may still extend their life.
        // On a primary that appends, they are removed later, so that the removal is propagated.
        options.keep_expired = appends || membership.is_replica() || membership.is_asking_sentinels();
        log!(Notice, "Loading DB in memory...");
        let (config, directory, progress) = (engine.config().clone(), directory.clone(), self.progress.clone());
        let forks = self.forks.clone();
        let (running, ended) = std::sync::mpsc::channel::<()>();
        let work = move |handle: &LoopHandle<_>| {
            let (_registered, _running) = (keyspace::memory::register_thread(), running);
            let load = || {
                if appends {
                    return load_aof(&directory, &config, &path, &options, &progress, claim, &forks);
                }
                let loaded = (!is_missing(&path)).then(|| load_rdb(&path, &options, &progress)).transpose()?;
                Ok(StartData { loaded, ..StartData::default() })
            };
            let data = match (load(), claim) {
                (Err(error), Some(claim)) => set_aside(&directory, &path, claim, error)
                    .and_then(|()| load())
                    .map(|data| StartData { was_damaged: true, ..data }),
                (Ok(data), Some(claim)) => Ok(StartData { was_damaged: claim.end == ClaimedEnd::Forgotten, ..data }),
                (data, None) => data,
            };
            handle.send(WorkerEvent::Loaded(data.map(Box::new)));
        };
        let failed = |why: &str| vec![WorkerEvent::Loaded(Err(LoadError::Thread(why.to_owned())))];
        worker::start("rk-load", self.threads.clone(), work, failed);
        if appends {
            let _ = ended.recv_timeout(QUICK_LOAD);
        }
    }

    /// The load of the start leaves out what follows one of these forks, unless it has got too far for that.
    pub fn limit(&self, forks: Vec<aof::Position>) {
        let _ = self.forks.set(Forks::OfGroup(forks));
    }

    /// Reports the loaded files to the member, and holds the data until the member decides to install it.
    pub(super) fn loaded(&mut self, engine: &mut Engine, membership: &mut Membership, data: StartData) {
        let files = self.hold(engine, membership, data);
        membership.handle(engine, Event::Loaded(files));
    }

    /// Keeps the data for [`Loading::install`], and returns what the member must know of it.
    fn hold(&mut self, engine: &mut Engine, membership: &mut Membership, data: StartData) -> Box<member::Loaded> {
        let StartData { loaded, opened, is_replayed, was_damaged } = data;
        let mut files = Box::new(member::Loaded { was_damaged, ..Default::default() });
        let Some(loaded) = loaded else { return files };

        if let Some(Position { id, offset, db, quorum, ancestry }) = &loaded.replication {
            if let Some(id) = repl::ReplicationId::parse(id.as_bytes()) {
                membership.restore_stream_db(*db);
                files.position = Some((id, *offset));
            }
            files.quorum_record = quorum.clone();
            files.quorum_ancestry = ancestry.clone();
        }
        if opened.as_ref().is_some_and(|opened| matches!(opened.rollback, aof::Rollback::Done { .. })) {
            // The saved users and the known imports of slots may come from the dropped tail. A primary that has
            // imports lists them for each replica that connects.
            engine.sharing.expect_primarys_table();
            engine.cluster.note_imports(&engine.core, String::new());
        }
        files.aof = opened;
        files.is_replayed = is_replayed;
        files.has_snapshot_keys = !is_replayed && loaded.keys > 0;
        files.is_own_save = files.has_snapshot_keys && datafiles::last_save::is_recorded(&dataset::data_path(engine));

        self.lacks_position = is_replayed && loaded.replication.is_none();
        self.data = Some(loaded);
        files
    }

    /// Drops the data, and loads the append-only file again up to `fork`.
    pub(super) fn begin_reload(
        &mut self,
        engine: &mut Engine,
        directory: &SharedDirectory,
        fork: aof::Position,
        claim: Claim,
    ) {
        dataset::clear(engine);
        let old_data = engine.store_mut().keyspace.take_trash();
        self.since_ms = engine.store().now_ms;
        self.progress = Arc::default();

        let now_ms = self.since_ms;
        let config = engine.config().clone();
        let directory = directory.clone();
        let progress = self.progress.clone();
        let work = move |handle: &LoopHandle<_>| {
            let _registered = keyspace::memory::register_thread();
            let began = Instant::now();

            // The new data would not reuse this memory, because other threads allocate it.
            drop(old_data);
            keyspace::memory::purge();

            let add = |bytes| progress.add(bytes);
            let mut rebuild = Rebuild::new(&config, now_ms, &add);
            rebuild.options.threads = builder_threads();
            rebuild.forks = Arc::new(Forks::Own(fork).into());

            let opened = replay_directory(&mut directory.lock(), &config, Some(claim), &mut rebuild, &progress);
            let data = opened.map(|opened| {
                let loaded = Loaded { took_ms: began.elapsed().as_millis() as u64, ..finish(rebuild, &opened) };
                Box::new(StartData {
                    loaded: Some(loaded),
                    opened: Some(opened),
                    is_replayed: true,
                    was_damaged: false,
                })
            });
            handle.send(WorkerEvent::Reloaded(data));
        };
        worker::start("rk-load", self.threads.clone(), work, |_: &str| {
            vec![WorkerEvent::Reloaded(Err(AofError::Thread))]
        });
    }

    /// Installs the data of that load if the member wants it.
    pub(super) fn reloaded(
        &mut self,
        engine: &mut Engine,
        membership: &mut Membership,
        data: Result<Box<StartData>, AofError>,
    ) {
        let files = data.map(|data| self.hold(engine, membership, *data)).map_err(ReloadError::Files);
        if membership.change(engine, |member, now| member.reloaded(now, files)) {
            self.install(engine);
        } else {
            self.freer.free(self.data.take().map(|loaded| loaded.keyspace), Size::default());
        }
    }

    /// Gives the data to the engine, and returns whether there was any.
    pub(super) fn install(&mut self, engine: &mut Engine) -> bool {
        let Some(mut loaded) = self.data.take() else { return false };
        let expired = std::mem::take(&mut loaded.expired_names);
        dataset::replace_data(engine, loaded, "disk");
        // Propagate the deletion of keys that had expired at load time: replicas that resume from the file's position still have them.
        if engine.propagation().enabled {
            for (db, key) in &expired {
                let word = engine.store().expire_word;
                engine.store_mut().fx.rewrite(*db, &[word, key]);
                engine.core.propagate(*db, b"");
            }
        }
        true
    }
}

/// Logs why the server cannot start, and what the operator can do.
pub(super) fn explain(engine: &Engine, error: LoadError) {
    match error {
        error if error.is_unsupported() => {
            log!(Warning, "Fatal error loading the DB, check server logs. Exiting. {error}");
            log!(
                Warning,
                "The data files in {} are unchanged and may well be intact. Open them with the server that wrote them",
                engine.config().dir.get()
            );
        }
        LoadError::Aof(error) => {
            log!(Warning, "Fatal error loading the append only file. Exiting. {error}");
            if matches!(error, AofError::Damaged { damage: Damage::Refused(_), .. }) {
                log!(
                    Warning,
                    "The file may be intact. To keep all data, use the options of the server that wrote it, or run BGREWRITEAOF on that server. To skip a command that fails for its data, start once with `propagation-error-behavior ignore` and run BGREWRITEAOF"
                );
            } else if matches!(error, AofError::Damaged { .. }) {
                let location = appending::location(engine.config());
                let listed = Some(location.manifest()).filter(|path| !is_missing(path));
                let file = Path::new(engine.config().dir.get()).join(listed.unwrap_or(location.single_file()));
                log!(
                    Warning,
                    "The files are unchanged. To drop everything from the damage on, keeping a copy: rekindle check-aof --fix {}",
                    file.components().collect::<PathBuf>().display()
                );
            }
        }
        LoadError::Thread(why) => {
            log!(Warning, "The data was not loaded, and its files are unchanged. Exiting: {why}");
        }
        LoadError::Unreadable(path, error) => {
            log!(Warning, "Terminating server after rdb file reading failure.");
            log!(Warning, "Fatal error loading the DB, check server logs. Exiting. {}: {error}", path.display());
            log!(
                Warning,
                "The file can't be opened. It may be intact, and was left as it is.{}",
                files::cure(&path, &error)
            );
        }
        LoadError::Rdb(error) if matches!(error.fault, persist::error::Fault::Source(_)) => {
            log!(Warning, "Terminating server after rdb file reading failure.");
            log!(Warning, "Fatal error loading the DB, check server logs. Exiting. {error}");
            let path = data_path(engine);
            log!(Warning, "The system can't read {}. It may be intact, and was left as it is.", path.display());
        }
        error @ LoadError::Rdb(_) => {
            let path = data_path(engine);
            log!(Warning, "Terminating server after rdb file reading failure.");
            log!(Warning, "Fatal error loading the DB, check server logs. Exiting. {error}");
            log!(
                Warning,
                "The file {} was left as it is: repair it, or move it away to start empty.{}",
                path.display(),
                files::hint_at_copy(&path)
            );
        }
    }
}

/// `DEBUG LOADAOF`: replaces the data with that of the files, on the event loop.
pub fn reload_aof(engine: &mut Engine) -> Result<(), Error> {
    if engine.core.script_suspended() {
        return Err(Error::fixed("BUSY a script is running"));
    }
    replay_files(engine).map_err(|error| Error::new(format!("ERR Error trying to load the AOF files: {error}")))
}

fn replay_files(engine: &mut Engine) -> Result<(), AofError> {
    let location = appending::location(engine.config());
    let manifest = Manifest::read(&RealDisk, &location.manifest())?;
    let mut rebuild = Rebuild::new(engine.config(), engine.store().now_ms, &|_| {});
    for (path, file) in aof::open_listed(&RealDisk, &location.dir, &manifest)? {
        let scan = aof::read_file(&file, &path, &mut rebuild, &mut StreamIndex::default())?;
        if scan.end != End::Whole {
            return Err(AofError::Damaged {
                path,
                offset: scan.intact,
                intact: scan.intact,
                damage: Damage::Truncated,
            });
        }
    }
    dataset::replace_data(engine, rebuild.replayer.finish(), "disk");
    engine.stats_mut().dirty = 0;
    log!(Notice, "Append Only File loaded by DEBUG LOADAOF");
    Ok(())
}
