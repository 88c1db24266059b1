//! Loading the data at startup, on the thread `rk-load`, while clients get `LOADING`.
//!
//! ```text
//!   appendonly no  ─► the RDB file, if there is one ─────────────────────────┐
//!   appendonly yes ─┬─► the append-only file ────────────────────────────────┼─► the role is known ─► serve
//!                   └─► there is none: the RDB file becomes its first base ──┘
//! ```

use crate::EventLoop;
use crate::drivers::persistence::appending::{self, SharedDirectory};
use crate::drivers::persistence::saving::{data_path, is_nameless};
use crate::drivers::replication::start_file::StartFile;
use crate::notes::Note;
use crate::os::log::log;
use crate::os::worker::{self, Teller};
use aof::{Aof, AofError, Archive, Cut, Damage, End, Manifest, Opened, RecoverOptions};
use datafiles::disk::RealDisk;
use datafiles::files;
use datafiles::replay::{self, Base, Rebuild};
use engine::client::ClientKey;
use engine::config::Config;
use engine::error::Error;
use engine::rdb::{LoadOptions, Loaded, Position, Threads};
use persist::RdbError;
use persist::disk::{Cursor, Disk, Mode, found};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime};
use std::{fmt, io};

/// The first clients wait this long for a small append-only file instead of getting `LOADING`, as they do with Redis.
const QUICK_LOAD: Duration = Duration::from_millis(200);

/// One parser cannot keep more builders busy.
const BUILDERS_MAX: usize = 7;

/// How far loading is, for `INFO`.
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

    /// The bytes loaded so far, and those of all files.
    pub fn bytes(&self) -> (u64, u64) {
        let total = self.total.load(Ordering::Relaxed);
        (self.loaded.load(Ordering::Relaxed).min(total), total)
    }
}

/// The data that the server starts with.
#[derive(Debug)]
pub struct StartData {
    loaded: Loaded,
    /// The append-only file, if `appendonly` is on.
    opened: Option<Opened>,
    /// The data was replayed from the append-only file.
    is_replayed: bool,
}

/// Why data cannot be loaded.
#[derive(Debug)]
pub enum LoadError {
    /// This RDB file cannot be opened.
    Unreadable(PathBuf, io::Error),
    /// The RDB file is damaged.
    Rdb(Box<RdbError>),
    /// The append-only file is damaged or unusable.
    Aof(AofError),
    /// The loading thread failed, for this reason.
    Thread(String),
}

impl LoadError {
    /// Whether a file has a version or a type that cannot be read here, which is no damage.
    fn is_unsupported(&self) -> bool {
        matches!(self, Self::Rdb(error) | Self::Aof(AofError::Damaged { damage: Damage::Preamble(error), .. }) if error.is_unsupported())
    }
}

impl fmt::Display for LoadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreadable(path, error) => write!(f, "{}: {error}", path.display()),
            Self::Rdb(error) => error.fmt(f),
            Self::Aof(error) => error.fmt(f),
            Self::Thread(why) => f.write_str(why),
        }
    }
}

/// One thread for each further core: at startup the server has nothing else to run.
fn builder_threads() -> Option<Threads> {
    let count = (std::thread::available_parallelism().ok()?.get() - 1).min(BUILDERS_MAX);
    let spawn = |work: Box<dyn FnOnce() + Send>| {
        let counted = || {
            let _registered = keyspace::memory::register_thread();
            work();
        };
        worker::run("rk-build", counted, || log!(Warning, "The thread rk-build has panicked"))
    };
    (count > 0).then_some(Threads { count, spawn })
}

/// Loads an RDB file.
pub fn load_file(path: &Path, options: &LoadOptions, progress: &Progress) -> Result<Loaded, LoadError> {
    let file = RealDisk.open(path, Mode::Read).map_err(|error| LoadError::Unreadable(path.to_owned(), error))?;
    progress.begin(file.stat().map_or(0, |stat| stat.len));
    Ok(replay::load_rdb(&Cursor::new(file), options, &|bytes| progress.add(bytes)).map_err(LoadError::Rdb)?.0)
}

/// An unreadable file is not a missing one: starting empty would lose it at the next save.
fn is_missing(path: &Path) -> bool {
    is_nameless(path) || matches!(found(RealDisk.stat(path)), Ok(None))
}

fn load_rdb(path: &Path, options: &LoadOptions, progress: &Progress) -> Result<Loaded, LoadError> {
    load_file(path, options, progress).or_else(|error| {
        // If writing the file in place was interrupted, a whole copy lies beside it.
        let copy = files::copy_of(path);
        let Ok(loaded) = load_file(&copy, options, progress) else { return Err(error) };
        log!(Warning, "{error}. The data comes from the copy {}", copy.display());
        Ok(loaded)
    })
}

/// A save that ended after the last append may still have taken its snapshot before.
fn predates(saved: &Loaded, last_append: SystemTime) -> bool {
    let appended_s = last_append.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs() as i64;
    saved.was_appended() || saved.created_s().is_some_and(|created_s| created_s < appended_s)
}

fn load_aof(
    directory: &SharedDirectory,
    config: &Config,
    rdb: &Path,
    options: &LoadOptions,
    progress: &Progress,
) -> Result<StartData, LoadError> {
    let (began, mut directory, add) = (Instant::now(), directory.lock(), |bytes| progress.add(bytes));
    let mut rebuild = Rebuild::new(config, options.now_ms, &add);
    rebuild.options.threads = options.threads;
    let was_single_file = !is_missing(&directory.location().single_file());
    let is_current = directory.find(rdb).map_err(LoadError::Aof)?;
    let mut saved = (!is_current && !is_missing(rdb)).then(|| load_rdb(rdb, options, progress)).transpose()?;
    let is_replayed =
        is_current || saved.take_if(|saved| directory.last_write().is_some_and(|at| predates(saved, at))).is_some();
    let mut position = None;
    let opened = if is_replayed {
        let sizes = directory.manifest().files().filter_map(|entry| RealDisk.stat(&directory.path(entry)).ok());
        progress.begin(sizes.map(|stat| stat.len).sum());
        let backlog_bytes = config.repl_backlog_size.get() as u64;
        let options = RecoverOptions {
            cuts_torn_end: config.aof_load_truncated,
            backlog_bytes,
            reads_history: config.repl_backlog_disk,
        };
        aof::recover(&mut directory, options, &mut rebuild)
    } else {
        if let Some(mut loaded) = saved {
            log!(Notice, "There is no current append only file: it starts with the data of {}", rdb.display());
            position = loaded.replication.take();
            rebuild.replayer.start_from(loaded);
        }
        log!(Notice, "Creating AOF base file on server start");
        let base = Base::new(rebuild.replayer.engine(), config.aof_use_rdb_preamble, None);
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
    if let Some(Cut { path, len, bytes, copy }) = &opened.cut {
        log!(Warning, "!!! Warning: short read while loading the AOF file {}!!!", path.display());
        log!(
            Warning,
            "!!! Truncating the AOF {} at offset {len} !!! The {bytes} bytes after it are kept in {}",
            path.display(),
            copy.display()
        );
        log!(Warning, "AOF {} loaded anyway because aof-load-truncated is enabled", path.display());
    }
    let mut loaded = rebuild.replayer.finish();
    loaded.replication =
        opened.position.map(|(at, db)| Position { id: at.id.to_string(), offset: at.offset, db }).or(position);
    loaded.took_ms = began.elapsed().as_millis() as u64;
    if is_replayed {
        log!(Notice, "DB loaded from append only file: {:.3} seconds", began.elapsed().as_secs_f64());
    }
    Ok(StartData { loaded, opened: Some(opened), is_replayed })
}

impl EventLoop {
    /// Begins to load the data, if there is any.
    pub fn begin_start_load(&mut self) {
        let (path, appends) = (data_path(&self.engine), self.engine.config.appendonly);
        if !appends && is_missing(&path) {
            self.start_data(None);
            return;
        }
        self.services.loading_since_ms = Some(self.engine.store.now_ms);
        self.services.set_gates(&mut self.engine);
        let mut options = LoadOptions::from_config(&self.engine.config, self.engine.store.now_ms);
        options.name_expired = true;
        options.threads = builder_threads();
        // Who goes on from a primary's stream may still be told that a key lives on; a primary removes them, and says so.
        options.keep_expired = appends
            || self.services.node.is_replica()
            || self.services.asking.as_ref().is_some_and(crate::drivers::discovery::ask::Asking::is_waiting);
        log!(Notice, "Loading DB in memory...");
        let (config, directory) = (self.engine.config.clone(), self.services.appending.directory.clone());
        let progress = self.services.load_progress.clone();
        let (running, ended) = std::sync::mpsc::channel::<()>();
        let work = move |teller: &Teller| {
            let (_registered, _running) = (keyspace::memory::register_thread(), running);
            let data = if appends {
                load_aof(&directory, &config, &path, &options, &progress)
            } else {
                load_rdb(&path, &options, &progress).map(|loaded| StartData {
                    loaded,
                    opened: None,
                    is_replayed: false,
                })
            };
            teller.tell(Note::StartLoaded(data.map(Box::new)));
        };
        worker::start("rk-load", self.teller(), work, |why| {
            vec![Note::StartLoaded(Err(LoadError::Thread(why.to_owned())))]
        });
        if appends {
            let _ = ended.recv_timeout(QUICK_LOAD);
        }
    }

    /// Replicas that go on from the state in the file still have the keys whose time came before we loaded it.
    fn tell_of_expired(&mut self, expired: &[(usize, Box<[u8]>)]) {
        if !self.engine.stream.enabled {
            return;
        }
        for (db, key) in expired {
            let word = self.engine.store.expire_word;
            self.engine.store.fx.rewrite(*db, &[word, key]);
            self.engine.propagate(*db, b"");
        }
        self.services.take_effects(&mut self.engine);
    }

    /// The loading thread has ended.
    pub fn start_loaded(&mut self, result: Result<Box<StartData>, LoadError>) {
        match result {
            Ok(data) => return self.start_data(Some(data)),
            Err(error) if error.is_unsupported() => {
                log!(Warning, "Fatal error loading the DB, check server logs. Exiting. {error}");
                log!(
                    Warning,
                    "The data files in {} are unchanged and may well be intact. Open them with the server that wrote them",
                    self.engine.config.dir.get()
                );
            }
            Err(LoadError::Aof(error)) => {
                log!(Warning, "Fatal error loading the append only file. Exiting. {error}");
                if matches!(error, AofError::Damaged { damage: Damage::Refused(_), .. }) {
                    log!(
                        Warning,
                        "The file may be intact. To keep all data, use the options of the server that wrote it, or run BGREWRITEAOF on that server. To skip a command that fails for its data, start once with `propagation-error-behavior ignore` and run BGREWRITEAOF"
                    );
                }
                if matches!(error, AofError::Damaged { .. }) {
                    let location = appending::location(&self.engine.config);
                    let listed = Some(location.manifest()).filter(|path| !is_missing(path));
                    let file = Path::new(self.engine.config.dir.get()).join(listed.unwrap_or(location.single_file()));
                    log!(
                        Warning,
                        "The files are unchanged. To drop everything from the damage on, keeping a copy: rekindle check-aof --fix {}",
                        file.components().collect::<PathBuf>().display()
                    );
                }
            }
            Err(LoadError::Thread(why)) => {
                log!(Warning, "The data was not loaded, and its files are unchanged. Exiting: {why}");
            }
            Err(LoadError::Unreadable(path, error)) => {
                log!(Warning, "Terminating server after rdb file reading failure.");
                log!(Warning, "Fatal error loading the DB, check server logs. Exiting. {}: {error}", path.display());
                log!(
                    Warning,
                    "The file can't be opened. It may be intact, and was left as it is.{}",
                    files::cure(&path, &error)
                );
            }
            Err(LoadError::Rdb(error)) if matches!(error.fault, persist::error::Fault::Source(_)) => {
                log!(Warning, "Terminating server after rdb file reading failure.");
                log!(Warning, "Fatal error loading the DB, check server logs. Exiting. {error}");
                let path = data_path(&self.engine);
                log!(Warning, "The system can't read {}. It may be intact, and was left as it is.", path.display());
            }
            Err(error @ LoadError::Rdb(_)) => {
                let path = data_path(&self.engine);
                log!(Warning, "Terminating server after rdb file reading failure.");
                log!(Warning, "Fatal error loading the DB, check server logs. Exiting. {error}");
                log!(
                    Warning,
                    "The file {} was left as it is: mend it, or move it away to start empty.{}",
                    path.display(),
                    files::hint_at_copy(&path)
                );
            }
        }
        self.exit = Some(std::process::ExitCode::FAILURE);
    }

    /// The role is known and the data is there, if there is any: the start is over.
    pub fn begin_to_serve(&mut self, data: Option<Box<StartData>>) {
        self.services.loading_since_ms = None;
        if let Some(data) = data {
            self.take_start_data(*data);
        }
        self.services.appending.aof.configure(appending::settings(&self.engine.config));
        self.services.set_gates(&mut self.engine);
        self.ready();
    }

    fn take_start_data(&mut self, StartData { mut loaded, opened, is_replayed }: StartData) {
        if let Some(Position { id, offset, db }) = loaded.replication.clone()
            && let Some(id) = repl::ReplicationId::parse(id.as_bytes())
        {
            // The file says whose data it is and how far it goes, so that we, or those who
            // followed us, can go on from there.
            self.services.node.restore_with_backlog(id, offset, opened.as_ref().map_or(&[], |opened| &opened.backlog));
            self.services.wire.db = db;
        }
        // Only a server that is configured as a primary asks its sentinels.
        let was_primary = !self.services.node.is_replica()
            || self.services.asking.as_ref().is_some_and(|asking| asking.verdict.is_some());
        if was_primary && !is_replayed && loaded.keys > 0 {
            let offset = loaded.replication.as_ref().map(|position| position.offset);
            self.services.start_file = Some(StartFile::new(data_path(&self.engine), offset, self.engine.steady_ms));
        }
        self.services.facts.has_unplaced_start = is_replayed && loaded.replication.is_none();
        if let Some(opened) = opened {
            let (settings, context) =
                (appending::settings(&self.engine.config), self.services.aof_context(&self.engine));
            self.services.appending.aof = Aof::resume(opened, settings, &mut self.services.node, &context);
            self.engine.stream.keeps_local = true;
        }
        self.services.reflect(&mut self.engine);
        let expired = std::mem::take(&mut loaded.expired_names);
        self.take_over(loaded);
        self.tell_of_expired(&expired);
        self.services.saving.note_saved(&self.engine);
    }

    /// `DEBUG LOADAOF`: replaces the data with that of the files, on the event loop, and answers the client.
    pub fn reload_aof(&mut self, client: ClientKey) {
        self.flush_aof();
        let result = self.engine.has_script_aside().then(|| Error::fixed("BUSY a script is running"));
        let error = result.or_else(|| {
            self.replay_files()
                .err()
                .map(|error| Error::new(format!("ERR Error trying to load the AOF files: {error}")))
        });
        match error {
            Some(error) => _ = self.engine.unblock_with(client, Some(&error)),
            None => self.engine.answer(client, resp::Out::ok),
        }
    }

    fn replay_files(&mut self) -> Result<(), AofError> {
        let location = appending::location(&self.engine.config);
        let manifest = Manifest::read(&RealDisk, &location.manifest())?;
        let mut rebuild = Rebuild::new(&self.engine.config, self.engine.store.now_ms, &|_| {});
        for (path, file) in aof::open_listed(&RealDisk, &location.dir, &manifest)? {
            let scan = aof::read_file(&file, &path, &mut rebuild, &mut Archive::default())?;
            if scan.end != End::Whole {
                return Err(AofError::Damaged {
                    path,
                    offset: scan.intact,
                    intact: scan.intact,
                    damage: Damage::Truncated,
                });
            }
        }
        self.take_over(rebuild.replayer.finish());
        self.engine.stats.dirty = 0;
        log!(Notice, "Append Only File loaded by DEBUG LOADAOF");
        Ok(())
    }
}
