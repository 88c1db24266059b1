//! Data files: saving a snapshot from a thread.
//!
//! A save writes a temporary file, forces it to disk, renames it over the old file and forces
//! the folder to disk: at every moment there is one whole file under the name.

use crate::EventLoop;
use crate::notes::Note;
use crate::os::log::log;
use crate::os::worker::{self, Teller};
use crate::services::Services;
use datafiles::disk::{BackgroundFile, RealDisk};
use datafiles::files;
use engine::engine::{Engine, Order};
use engine::rdb::{SaveOptions, Ticket, write_snapshot};
use keyspace::Snapshot;
use persist::disk::{Appender, Disk, Mode};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

/// Saving, as `INFO persistence` and `stop-writes-on-bgsave-error` see it.
#[derive(Default)]
pub struct Saving {
    /// Since when a save is under way, milliseconds on the steady clock.
    pub running_since_ms: Option<i64>,
    /// By which the running save can be cancelled.
    pub ticket: Arc<Ticket>,
    /// The number of the running or last save in the background.
    pub number: u64,
    /// Another one was asked for meanwhile.
    pub scheduled: bool,
    /// When the data was last saved, Unix seconds; and milliseconds on the steady clock, for the save points.
    pub last_save_s: i64,
    /// See `last_save_s`.
    pub last_save_ms: i64,
    /// Whether the last save succeeded.
    pub last_failed: bool,
    /// When the last attempt was made, milliseconds on the steady clock.
    pub last_try_ms: i64,
    /// How long the last save took, seconds; -1 where there was none.
    pub last_took_s: i64,
    /// Changes that the running save does not cover yet are counted from here.
    pub dirty_at_start: u64,
    /// Tells other servers that the data file is in use.
    pub _claim: Option<UnixDatagram>,
    /// Saves so far.
    pub saves: u64,
    /// Memory in use when the server was ready to start, bytes.
    pub startup_memory: usize,
    /// How long the event loop stood still for the last snapshot and the start of the thread that reads it, microseconds.
    pub snapshot_us: u64,
    /// How many values wait to be freed elsewhere, and how many were.
    pub freed: Option<crate::os::freer::Counts>,
}

impl Saving {
    /// Ends the save that is running, if it is not about to end anyway; whether none is running now.
    pub fn cancel(&mut self, engine: &Engine) -> bool {
        if self.running_since_ms.is_none() {
            return true;
        }
        if !self.ticket.cancel() {
            return false;
        }
        self.running_since_ms = None;
        // Its thread removes the file too, but we may have ended by then.
        let _ = RealDisk.remove(&temporary_path(&data_path(engine), Some(self.number)));
        true
    }

    /// The data is on the disk, or has just come from there.
    pub fn note_saved(&mut self, engine: &Engine) {
        (self.last_save_s, self.last_save_ms) = (engine.store.now_ms / 1000, engine.steady_ms);
    }

    /// Whether writes are refused because saving fails.
    pub fn blocks_writes(&self, engine: &Engine) -> bool {
        self.last_failed && engine.config.stop_writes_on_bgsave_error && !engine.config.save.0.is_empty()
    }
}

/// How long after a failed save the save points try again, milliseconds.
const RETRY_MS: i64 = 5000;

/// The data file's path.
pub fn data_path(engine: &Engine) -> PathBuf {
    Path::new(engine.config.dir.get()).join(&engine.config.dbfilename.0)
}

/// Whether this is the [`data_path`] of `dbfilename ""`, which stands for no data file.
pub fn is_nameless(data_path: &Path) -> bool {
    data_path.as_os_str().as_encoded_bytes().ends_with(b"/")
}

/// Writes a snapshot to a new file that only we may read.
pub fn write_file(snapshot: Snapshot, options: &SaveOptions, path: &Path) -> Result<(), String> {
    let file = RealDisk.open(path, Mode::CreatePrivate).map_err(|e| format!("{}: {e}", path.display()))?;
    write_snapshot(snapshot, &mut BackgroundFile(Appender::new(file, options.syncs_incrementally)), options)
}

/// The file that a save writes before it takes the data file's place: of the save in the background with this number,
/// or of the one on the event loop's thread.
pub fn temporary_path(path: &Path, number: Option<u64>) -> PathBuf {
    let number = number.map_or(String::new(), |n| format!(".{n}"));
    let name = format!("temp-{}{number}.rdb", std::process::id());
    if is_nameless(path) { path.join(name) } else { path.with_file_name(name) }
}

/// Saves a snapshot under `path`, whole or not at all.
fn save_snapshot(snapshot: Snapshot, options: &SaveOptions, path: &Path, temporary: &Path) -> Result<(), String> {
    if is_nameless(path) {
        return Err("dbfilename is empty, so there is no file to save to".into());
    }
    let replacement =
        files::Replacement::begin(path, temporary.to_owned()).map_err(|e| format!("{}: {e}", temporary.display()))?;
    write_snapshot(
        snapshot,
        &mut BackgroundFile(Appender::new(replacement.file().clone(), options.syncs_incrementally)),
        options,
    )?;
    replacement.file().sync().map_err(|e| format!("{}: {e}", temporary.display()))?;
    if options.ticket.as_ref().is_some_and(|ticket| !ticket.commit()) {
        return Err("cancelled".into());
    }
    replacement.finish().map_err(|e| {
        format!("Error moving temp DB file {} on the final destination {}: {e}", temporary.display(), path.display())
    })
}

/// Saves at once, on the calling thread.
pub fn save_now(services: &mut Services, engine: &mut Engine) -> Result<(), String> {
    if services.awaits_data() {
        return Err("the data has not been loaded yet".into());
    }
    if !services.saving.cancel(engine) {
        return Err("a save in the background is just ending, try again".into());
    }
    services.take_effects(engine);
    let options = options(services, engine);
    let path = data_path(engine);
    let result = save_snapshot(engine.store.keyspace.snapshot(), &options, &path, &temporary_path(&path, None));
    services.saving.last_try_ms = engine.steady_ms;
    match &result {
        Ok(()) => {
            engine.stats.dirty = 0;
            services.saving.saves += 1;
            services.saving.note_saved(engine);
            services.saving.last_failed = false;
            log!(Notice, "DB saved on disk");
        }
        // Whoever asked for it hears of the error. Writes are refused after failed saves in the background only, as in Redis.
        Err(error) => log!(Warning, "Error saving DB on disk: {error}"),
    }
    result
}

/// What a data file says besides the data: with a replication id and offset a restarted server can go on.
pub fn options(services: &Services, engine: &Engine) -> SaveOptions {
    SaveOptions::new(engine, keyspace::memory::used_memory(), services.position(engine))
}

impl Services {
    /// Takes a snapshot now and saves it in the background, on `thread` or a new one. No other save may be running, and no transaction or
    /// script may be halfway through.
    pub fn start_save(&mut self, engine: &mut Engine, thread: Option<worker::Reserved>) {
        self.take_effects(engine);
        let now_ms = engine.steady_ms;
        let saving = &mut self.saving;
        saving.running_since_ms = Some(now_ms);
        saving.last_try_ms = now_ms;
        saving.scheduled = false;
        saving.dirty_at_start = engine.stats.dirty;
        saving.ticket = Arc::default();
        saving.number += 1;
        let (number, ticket) = (saving.number, saving.ticket.clone());
        // A FLUSHALL of this batch is in the snapshot already.
        engine.orders.retain(|order| !matches!(order, Order::Flushed));
        let mut options = options(self, engine);
        options.ticket = Some(ticket);
        let path = data_path(engine);
        let begun_ns = crate::os::clock::monotonic_ns();
        let snapshot = engine.store.keyspace.snapshot();
        log!(Notice, "Background saving started by thread rk-save");
        let processors = engine.config.bgsave_cpulist.get().to_owned();
        let temporary = temporary_path(&path, Some(number));
        let left_over = temporary.clone();
        let nice = engine.config.background_nice.get();
        let work = move |teller: &Teller| {
            crate::os::process::bind_to_processors(&processors);
            let _registered = keyspace::memory::register_thread();
            crate::os::process::give_way(nice);
            let started = Instant::now();
            let error = save_snapshot(snapshot, &options, &path, &temporary).err();
            teller.tell(Note::Saved { number, error, took_ms: started.elapsed().as_millis() as u64 });
        };
        let failed = move |why: &str| {
            let _ = RealDisk.remove(&left_over);
            vec![Note::Saved { number, error: Some(why.to_owned()), took_ms: 0 }]
        };
        match thread {
            Some(thread) => thread.start(self.teller.clone(), work, failed),
            None => worker::start("rk-save", self.teller.clone(), work, failed),
        }
        self.note_snapshot_pause(engine, begun_ns);
    }

    /// The event loop has spent the time since `begun_ns` on handing a snapshot to a thread.
    pub fn note_snapshot_pause(&mut self, engine: &mut Engine, begun_ns: u64) {
        let took_ns = crate::os::clock::monotonic_ns().saturating_sub(begun_ns);
        self.saving.snapshot_us = took_ns / 1000;
        engine.stats.snapshot_pauses.add(took_ns);
    }
}

impl EventLoop {
    /// Begins a save in the background, or schedules one if it cannot begin now.
    pub fn begin_save(&mut self) {
        let is_busy = self.services.saving.running_since_ms.is_some() || self.engine.has_script_aside();
        if is_busy || self.services.awaits_data() {
            self.services.saving.scheduled = true;
            return;
        }
        self.services.start_save(&mut self.engine, None);
    }

    /// A background save has ended.
    pub fn saved(&mut self, number: u64, error: Option<String>, took_ms: u64) {
        let saving = &mut self.services.saving;
        if number != saving.number || saving.running_since_ms.is_none() {
            return;
        }
        saving.running_since_ms = None;
        saving.last_took_s = (took_ms / 1000) as i64;
        match error {
            None => {
                saving.saves += 1;
                saving.last_failed = false;
                saving.note_saved(&self.engine);
                self.engine.stats.dirty = self.engine.stats.dirty.saturating_sub(saving.dirty_at_start);
                log!(Notice, "DB saved on disk");
                log!(Notice, "Background saving terminated with success");
            }
            Some(error) => {
                saving.last_failed = true;
                self.engine.stats.latency_fault("rdb-error", self.engine.store.now_ms / 1000);
                log!(Warning, "Background saving error: {error}");
            }
        }
        self.services.set_gates(&mut self.engine);
        if self.services.saving.scheduled {
            self.begin_save();
        }
    }

    /// Ends the save that is running, if any; whether none is running now.
    pub fn cancel_save(&mut self) -> bool {
        let was_running = self.services.saving.running_since_ms.is_some();
        let ended = self.services.saving.cancel(&self.engine);
        if was_running && ended {
            log!(Notice, "Background saving cancelled");
        }
        ended
    }

    /// After FLUSHALL a save of the old data is of no use. Where there are save points, the file is made anew at once: a
    /// restart shall not bring back what was thrown away.
    pub fn flushed(&mut self) {
        if self.engine.has_script_aside() {
            // Half of what it does must not be in a file.
            self.cancel_save();
            self.services.saving.scheduled |= !self.engine.config.save.0.is_empty();
            return;
        }
        if !self.cancel_save() {
            // It is too late for the old data's file; the next one follows it.
            self.services.saving.scheduled |= !self.engine.config.save.0.is_empty();
        } else if self.services.saving.scheduled {
            self.begin_save();
        }
        let wanted = !self.engine.config.save.0.is_empty() && self.services.saving.running_since_ms.is_none();
        if wanted && self.engine.has_data() {
            // What has been written since may take long to save.
            self.begin_save();
        } else if wanted && self.services.receiving().is_none() && !self.services.awaits_data() {
            // The error is logged.
            let _ = save_now(&mut self.services, &mut self.engine);
            self.services.set_gates(&mut self.engine);
        }
    }

    /// Each tick: the save points.
    pub fn saving_cron(&mut self) {
        let saving = &self.services.saving;
        if saving.running_since_ms.is_some() || self.services.awaits_data() || self.services.shutdown.is_some() {
            return;
        }
        if saving.scheduled {
            return self.begin_save();
        }
        let now_ms = self.engine.steady_ms;
        let dirty = self.engine.stats.dirty;
        let rested = !saving.last_failed || now_ms - saving.last_try_ms > RETRY_MS;
        let since_s = (now_ms - saving.last_save_ms) / 1000;
        let due = self
            .engine
            .config
            .save
            .0
            .iter()
            .find(|(seconds, changes)| dirty >= (*changes).max(1) && since_s > *seconds);
        if let Some((seconds, changes)) = due.filter(|_| rested) {
            log!(Notice, "{changes} changes in {seconds} seconds. Saving...");
            self.begin_save();
        }
    }
}

/// Claims the data file for as long as the result lives, and warns if another server on this machine has claimed it. The claim is a
/// socket in the abstract namespace, so it leaves nothing in the directory.
pub fn claim_data_file(engine: &Engine) -> Option<UnixDatagram> {
    if engine.config.sentinel || engine.config.save.0.is_empty() {
        return None;
    }
    let (device, inode) = RealDisk.stat(".".as_ref()).ok()?.identity;
    let name =
        SocketAddr::from_abstract_name(format!("rekindle/{device}/{inode}/{}", engine.config.dbfilename.0)).ok()?;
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
