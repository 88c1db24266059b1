//! The RDB file: saving a snapshot, from a thread or at once.
//!
//! A save writes a temporary file, syncs it, renames it over the old file and syncs the folder. So there is always one whole file under
//! the name.

use super::WorkerEvent;
use crate::dispatch::Membership;
use crate::dispatch::dataset::{self, data_path};
use crate::os::freer::{Freer, Size};
use crate::os::hash_key;
use crate::os::log::log;
use crate::os::worker::{self, LoopHandle};
use crate::os::{clock, process, signals};
use datafiles::disk::{BackgroundFile, RealDisk};
use datafiles::headroom::Headroom;
use datafiles::{files, last_save};
use engine::engine::{Action, Engine};
use engine::rdb::{CancelToken, SaveOptions, write_snapshot};
use keyspace::Snapshot;
use member::{Event, SaveState};
use persist::disk::{Appender, Disk, Mode};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

/// How long after a failed save the save points try again, milliseconds.
const RETRY_MS: i64 = 5000;

/// The state of saving. Times in milliseconds are on the steady clock.
pub struct Saving {
    threads: LoopHandle<WorkerEvent>,
    freer: Freer,
    running: Option<Running>,
    /// The number of the running or last background save.
    number: u64,
    /// A save was asked for while none could begin.
    is_scheduled: bool,
    /// Whether the last background save failed.
    last_failed: bool,
    last_save_ms: i64,
    last_try_ms: i64,
    /// When the data was last saved, Unix seconds.
    pub last_save_s: i64,
    /// How long the last save took, seconds; -1 if there was none.
    pub last_took_s: i64,
    /// The number of saves so far.
    pub saves: u64,
    /// Shows other servers that the data file is in use.
    _claim: Option<UnixDatagram>,
}

/// A background save.
struct Running {
    since_ms: i64,
    cancel: Arc<CancelToken>,
    /// The number of changes that the save's snapshot covers.
    dirty: u64,
}

/// How much of the disk a save may take.
#[derive(Clone, Copy)]
enum Room {
    All,
    /// Writes continue if the save fails, so the append-only file needs room meanwhile.
    BesideAppends,
}

impl Saving {
    pub(super) fn new(engine: &Engine, threads: LoopHandle<WorkerEvent>, freer: Freer) -> Self {
        Self {
            threads,
            freer,
            running: None,
            number: 0,
            is_scheduled: false,
            last_failed: false,
            last_save_ms: engine.core.steady_ms(),
            last_try_ms: 0,
            last_save_s: engine.store().now_ms / 1000,
            last_took_s: -1,
            saves: 0,
            _claim: claim_data_file(engine),
        }
    }

    /// Since when a background save is running.
    pub fn running_since_ms(&self) -> Option<i64> {
        self.running.as_ref().map(|running| running.since_ms)
    }

    /// Whether the last background save failed.
    pub fn last_failed(&self) -> bool {
        self.last_failed
    }

    /// Sets `running` and `last_failed`. The member acts on both, so they must change only here.
    fn set(&mut self, engine: &mut Engine, membership: &mut Membership, running: Option<Running>, last_failed: bool) {
        membership.handle(engine, Event::Saving(SaveState { is_running: running.is_some(), last_failed }));
        (self.running, self.last_failed) = (running, last_failed);
    }

    /// Notes the time of the last save: the data has just been saved, or has just been loaded from the disk.
    pub(super) fn note_saved(&mut self, engine: &Engine) {
        (self.last_save_s, self.last_save_ms) = (engine.store().now_ms / 1000, engine.core.steady_ms());
    }

    // On this thread.

    /// Saves at once.
    pub fn save_now(&mut self, engine: &mut Engine, membership: &mut Membership) -> Result<(), String> {
        if membership.loading().awaits_data() {
            return Err("the data has not been loaded yet".into());
        }
        if !self.cancel(engine, membership) {
            return Err("a save in the background is just ending, try again".into());
        }
        membership.catch_up(engine);
        let (options, path) = (dataset::save_options(engine, membership), data_path(engine));
        let result =
            save_snapshot(engine.store().keyspace.snapshot(), &options, &path, &temporary_path(&path, None), Room::All);
        self.last_try_ms = engine.core.steady_ms();
        match &result {
            Ok(()) => {
                engine.stats_mut().dirty = 0;
                self.saved(engine, membership);
            }
            // The caller gets the error. As in Redis, only a failed background save makes the server refuse writes.
            Err(error) => log!(Warning, "Error saving DB on disk: {error}"),
        }
        result
    }

    /// The final save of a shutdown, which `SIGINT` can interrupt. Returns whether it succeeded.
    pub fn save_last(&mut self, engine: &mut Engine, membership: &mut Membership) -> bool {
        signals::during_last_save(temporary_path(&data_path(engine), None), || {
            self.save_now(engine, membership).is_ok()
        })
    }

    fn saved(&mut self, engine: &mut Engine, membership: &mut Membership) {
        self.saves += 1;
        self.note_saved(engine);
        self.set(engine, membership, None, false);
        log!(Notice, "DB saved on disk");
    }

    // In the background.

    /// Begins a background save, or schedules one if it cannot begin now.
    pub fn begin(&mut self, engine: &mut Engine, membership: &mut Membership) {
        if self.running.is_some() || engine.core.script_suspended() || membership.loading().awaits_data() {
            self.is_scheduled = true;
        } else {
            self.start(engine, membership, None);
        }
    }

    /// Takes a snapshot and saves it on `thread`, or on a new one. No other save may be running, and no transaction or script may be
    /// halfway through.
    pub fn start(&mut self, engine: &mut Engine, membership: &mut Membership, thread: Option<worker::Reserved>) {
        let cancel = Arc::<CancelToken>::default();
        let running =
            Running { since_ms: engine.core.steady_ms(), cancel: cancel.clone(), dirty: engine.stats().dirty };
        self.set(engine, membership, Some(running), self.last_failed);
        (self.last_try_ms, self.is_scheduled, self.number) = (engine.core.steady_ms(), false, self.number + 1);
        // A FLUSHALL of this batch needs no save of its own, because this snapshot already reflects it.
        engine.core.withdraw(&Action::Flushed);
        let (number, path, mut options) = (self.number, data_path(engine), dataset::save_options(engine, membership));
        options.cancel = Some(cancel);
        let begun_ns = clock::monotonic_ns();
        let snapshot = engine.store().keyspace.snapshot();
        log!(Notice, "Background saving started by thread rk-save");
        let (processors, nice) =
            (engine.config().bgsave_cpulist.get().to_owned(), engine.config().background_nice.get());
        let temporary = temporary_path(&path, Some(number));
        let left_over = temporary.clone();
        let room =
            if engine.config().group.is_set() && engine.config().appendonly { Room::BesideAppends } else { Room::All };
        let work = move |handle: &LoopHandle<_>| {
            process::bind_to_processors(&processors);
            let _registered = keyspace::memory::register_snapshot_reader();
            process::lower_priority(nice);
            let started = Instant::now();
            let error = save_snapshot(snapshot, &options, &path, &temporary, room).err();
            handle.send(WorkerEvent::Saved { number, error, took_ms: started.elapsed().as_millis() as u64 });
        };
        let failed = move |why: &str| {
            let _ = RealDisk.remove(&left_over);
            vec![WorkerEvent::Saved { number, error: Some(why.to_owned()), took_ms: 0 }]
        };
        match thread {
            Some(thread) => thread.start(self.threads.clone(), work, failed),
            None => worker::start("rk-save", self.threads.clone(), work, failed),
        }
        dataset::note_snapshot_pause(engine, begun_ns);
    }

    /// No thread could be started for a background save.
    pub fn could_not_start(&mut self, engine: &mut Engine, membership: &mut Membership) {
        self.last_try_ms = engine.core.steady_ms();
        self.set(engine, membership, None, true);
    }

    pub(super) fn ended(
        &mut self,
        engine: &mut Engine,
        membership: &mut Membership,
        number: u64,
        error: Option<String>,
        took_ms: u64,
    ) {
        let Some(Running { dirty, .. }) = self.running.as_ref().filter(|_| number == self.number) else { return };
        self.last_took_s = (took_ms / 1000) as i64;
        if let Some(error) = error {
            self.set(engine, membership, None, true);
            engine.core.note_fault("rdb-error");
            log!(Warning, "Background saving error: {error}");
        } else {
            engine.stats_mut().dirty = engine.stats().dirty.saturating_sub(*dirty);
            self.saved(engine, membership);
            log!(Notice, "Background saving terminated with success");
        }
        if self.is_scheduled {
            self.begin(engine, membership);
        }
    }

    /// Cancels the running save, unless its file is already replacing the old one. Returns whether none is running now.
    fn cancel(&mut self, engine: &mut Engine, membership: &mut Membership) -> bool {
        if self.running.as_ref().is_some_and(|running| running.cancel.cancel()) {
            self.set(engine, membership, None, self.last_failed);
            // The save's thread removes the file too, but the process may have ended by then.
            let _ = RealDisk.remove(&temporary_path(&data_path(engine), Some(self.number)));
        }
        self.running.is_none()
    }

    /// Like `cancel`, and logs the cancellation. Returns whether no save is running now.
    pub fn cancel_and_log(&mut self, engine: &mut Engine, membership: &mut Membership) -> bool {
        if self.running.is_some() && self.cancel(engine, membership) {
            log!(Notice, "Background saving cancelled");
        }
        self.running.is_none()
    }

    /// Each tick: the scheduled save, and the save points.
    pub fn tick(&mut self, engine: &mut Engine, membership: &mut Membership) {
        if self.running.is_some() || membership.loading().awaits_data() || membership.stop_deadline_ms().is_some() {
            return;
        }
        if self.is_scheduled {
            return self.begin(engine, membership);
        }
        let now_ms = engine.core.steady_ms();
        let dirty = engine.stats().dirty;
        let may_retry = !self.last_failed || now_ms - self.last_try_ms > RETRY_MS;
        let since_s = (now_ms - self.last_save_ms) / 1000;
        let due =
            engine.config().save.0.iter().find(|(seconds, changes)| dirty >= (*changes).max(1) && since_s > *seconds);
        if let Some((seconds, changes)) = due.filter(|_| may_retry) {
            log!(Notice, "{changes} changes in {seconds} seconds. Saving...");
            self.begin(engine, membership);
        }
    }

    // When all data has changed.

    /// After FLUSHALL a save of the old data is useless. With save points the file is replaced at once, so that a restart does not bring
    /// the old data back.
    pub fn flushed(&mut self, engine: &mut Engine, membership: &mut Membership) {
        let (has_points, is_cancelled) = (!engine.config().save.0.is_empty(), self.cancel_and_log(engine, membership));
        // Schedule the save for later: a file must not hold half of a script's writes, and a save that cannot be cancelled must finish
        // first.
        if engine.core.script_suspended() || !is_cancelled {
            self.is_scheduled |= has_points;
            return;
        }
        if self.is_scheduled {
            self.begin(engine, membership);
        }
        if !has_points || self.running.is_some() {
        } else if engine.core.has_data() || membership.aof().hangs() {
            // The data written since the flush, or the disk, may make the save slow, so save in the background.
            self.begin(engine, membership);
        } else if membership.loading() == member::Loading::No {
            // The error is logged.
            let _ = self.save_now(engine, membership);
        }
    }

    /// A full sync has put its data straight into memory, so it is in no file yet.
    pub fn data_replaced(&mut self, engine: &mut Engine, membership: &mut Membership) {
        if !engine.config().save.0.is_empty() {
            self.cancel_and_log(engine, membership);
            self.is_scheduled = true;
        }
    }

    /// A full sync has dropped the old data. A running save would keep it in memory, so it starts over with the new data.
    pub fn data_dropped(&mut self, engine: &mut Engine, membership: &mut Membership) {
        self.is_scheduled |= self.running.is_some();
        self.cancel_and_log(engine, membership);
    }

    /// The data of a full sync goes into the append-only file, so no restart needs a snapshot of it. Its keys count as
    /// changes, and the save points decide when the data file follows.
    pub fn data_appended(&mut self, engine: &mut Engine, membership: &mut Membership, keys: u64) {
        if !engine.config().save.0.is_empty() {
            self.cancel_and_log(engine, membership);
        }
        engine.stats_mut().dirty += keys.max(1);
    }

    /// The file of a full sync becomes the data file, or is removed if none is wanted.
    pub fn adopt_file(&mut self, engine: &mut Engine, membership: &mut Membership, path: &Path) {
        let (config, data_path) = (engine.config(), data_path(engine));
        // `--dir /dev --dbfilename null` keeps nothing, and a device is never replaced.
        let is_unwanted = config.rdb_del_sync_files && !config.appendonly && config.save.0.is_empty()
            || RealDisk.stat(&data_path).is_ok_and(|old| !old.is_file);
        let result = if is_unwanted {
            RealDisk.remove(path)
        } else if self.cancel_and_log(engine, membership) {
            // The last close of a large unlinked file blocks until its space is freed. So hold the old file open, and close it on the
            // freeing thread.
            let old = RealDisk.open(&data_path, Mode::Read);
            let result = files::put_in_place(path, &data_path);
            self.freer.free(old, Size::default());
            if result.is_ok() {
                hash_key::keep();
            }
            if result.is_ok() && engine.config().quorum_voters.get() == 0 {
                last_save::record(&data_path);
            }
            result
        } else {
            // A save of the old data is about to replace the file, so the new data is saved after it.
            self.is_scheduled = true;
            RealDisk.remove(path)
        };
        if let Err(error) = result {
            log!(Warning, "Can't put the received data file {} in its place: {error}", path.display());
            let _ = RealDisk.remove(path);
            self.is_scheduled |= !is_unwanted;
        }
    }
}

/// Whether this is the [`data_path`] of `dbfilename ""`, which stands for no data file.
pub(super) fn is_nameless(data_path: &Path) -> bool {
    data_path.as_os_str().as_encoded_bytes().ends_with(b"/")
}

/// The file that a save writes before it replaces the data file. A background save has a number.
fn temporary_path(path: &Path, number: Option<u64>) -> PathBuf {
    let number = number.map_or(String::new(), |n| format!(".{n}"));
    let name = format!("temp-{}{number}.rdb", std::process::id());
    if is_nameless(path) { path.join(name) } else { path.with_file_name(name) }
}

/// Saves a snapshot under `path`, whole or not at all.
fn save_snapshot(
    snapshot: Snapshot,
    options: &SaveOptions,
    path: &Path,
    temporary: &Path,
    room: Room,
) -> Result<(), String> {
    if is_nameless(path) {
        return Err("dbfilename is empty, so there is no file to save to".into());
    }
    let replacement =
        files::Replacement::begin(path, temporary.to_owned()).map_err(|e| format!("{}: {e}", temporary.display()))?;
    let _lock = datafiles::leftovers::protect(temporary);

    let mut sink = BackgroundFile(Appender::new(replacement.file().clone(), options.syncs_incrementally));
    match room {
        Room::All => write_snapshot(snapshot, &mut sink, options)?,
        Room::BesideAppends => write_snapshot(snapshot, &mut Headroom::new(sink, replacement.file().clone()), options)?,
    }

    replacement.file().sync().map_err(|e| format!("{}: {e}", temporary.display()))?;
    if options.cancel.as_ref().is_some_and(|cancel| !cancel.commit()) {
        return Err("cancelled".into());
    }
    replacement.finish().map_err(|e| {
        format!("Error moving temp DB file {} on the final destination {}: {e}", temporary.display(), path.display())
    })?;

    hash_key::keep();

    // Only a server that replicates needs the record, and a member of a commit quorum keeps its file in any case.
    if options.replication.as_ref().is_some_and(|position| position.quorum.is_none()) {
        last_save::record(path);
    }
    Ok(())
}

/// Claims the data file for as long as the result lives, and warns if another server on this machine has claimed it. The claim is a
/// socket in the abstract namespace, so it leaves nothing in the directory.
fn claim_data_file(engine: &Engine) -> Option<UnixDatagram> {
    if engine.config().has_no_data() || engine.config().save.0.is_empty() {
        return None;
    }
    let (device, inode) = RealDisk.stat(".".as_ref()).ok()?.identity;
    let name =
        SocketAddr::from_abstract_name(format!("rekindle/{device}/{inode}/{}", engine.config().dbfilename.0)).ok()?;
    let claim = UnixDatagram::bind_addr(&name);
    if claim.as_ref().is_err_and(|error| error.kind() == std::io::ErrorKind::AddrInUse) {
        log!(
            Warning,
            "WARNING: another server saves to {} too, and each overwrites the other's data. Give each its own dir or dbfilename.",
            data_path(engine).display()
        );
    }
    claim.ok()
}
