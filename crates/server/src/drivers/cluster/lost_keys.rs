//! Deletes the keys of lost slots, and first saves those that no finished move has handed over. Gossip cannot prove that another node
//! has such keys, so this node may have their only copy.
//!
//! ```text
//!   snapshot ─► NAME.dropping, synced ─► renamed to NAME.dropped-N, folder synced ─► the keys are deleted
//! ```
//! Until the file is durable the keys stay, and clients get `MOVED` for them. Only a slot that returns to this node is emptied at once,
//! because its old keys must not come back. The snapshot still has them then.

use crate::config::member::keeps_replaced_data;
use crate::os::log::log;
use crate::os::worker::{self, LoopHandle};
use base::slots::SlotSet;
use cluster::LostSlots;
use datafiles::disk::{self, BackgroundFile, RealDisk};
use engine::engine::Engine;
use engine::rdb::{SaveOptions, write_snapshot_of_slots};
use keyspace::Snapshot;
use persist::disk::{Appender, Contents, Disk, Mode};
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

/// How long the node waits before it tries a failed copy again.
const RETRY_MS: i64 = 5000;

/// Copies are written one at a time. They share the name of their temporary file, so that kills leave at most one behind.
static TEMPORARY_FILE: Mutex<()> = Mutex::new(());

/// The copy with this number has ended. The error is its text for the log.
pub struct Copied(u64, io::Result<PathBuf>);

/// The copies that hold the deletion of their keys back.
pub struct LostKeys {
    threads: LoopHandle<Copied>,
    last_number: u64,
    /// The slots of each copy that is being written.
    running: BTreeMap<u64, SlotSet>,
    /// The slots whose copy has failed, and when it is tried again.
    failed: Option<(Box<SlotSet>, i64)>,
}

impl LostKeys {
    pub fn new(threads: LoopHandle<Copied>) -> Self {
        Self { threads, last_number: 0, running: BTreeMap::new(), failed: None }
    }

    /// Begins to delete the keys of these slots.
    pub fn drop_slots(&mut self, engine: &mut Engine, lost: &LostSlots) {
        // A slot that is being emptied already has been saved, or has been handed over.
        let unsaved: SlotSet = lost.unmoved.iter().filter(|slot| !engine.cluster.is_dropping_slot(*slot)).collect();
        self.save(engine, unsaved.iter());
        engine.cluster.drop_slots(&mut engine.core, &lost.all);
    }

    /// A thread has written its copy, or has failed to.
    pub fn copied(&mut self, engine: &mut Engine, Copied(number, result): Copied) {
        let slots = self.running.remove(&number).unwrap_or_default();
        match result {
            Ok(path) => log!(
                Warning,
                "The keys of {} lost slots are saved as {path}, since no other node may have them. \
                 To get them back, run rekindle restore {path} --into redis://HOST:PORT --only-missing",
                slots.len(),
                path = path.display()
            ),
            Err(error) => {
                log!(
                    Warning,
                    "Can't save the keys of {} lost slots in {}: {error}. Keys that are not deleted yet stay until that works. \
                     Make room or repair the folder, or give the keys up with CONFIG SET repl-keep-replaced no",
                    slots.len(),
                    engine.config().dir.get()
                );
                let (failed, _) = self.failed.get_or_insert((Box::default(), engine.core.steady_ms() + RETRY_MS));
                failed.extend(slots.iter());
            }
        }
        self.hold_deletions(engine);
    }

    /// Tries the failed copies again when their time has come.
    #[inline]
    pub fn retry(&mut self, engine: &mut Engine) {
        if let Some((failed, _)) = self.failed.take_if(|(_, at_ms)| *at_ms <= engine.core.steady_ms()) {
            let waiting: SlotSet = failed.iter().filter(|slot| engine.cluster.is_dropping_slot(*slot)).collect();
            self.save(engine, waiting.iter());
        }
    }

    fn save(&mut self, engine: &mut Engine, slots: impl Iterator<Item = u16>) {
        let slots: SlotSet = slots.filter(|slot| engine.core.keys_in_slot(*slot) > 0).collect();
        if !slots.is_empty() && keeps_replaced_data(engine.config()) {
            self.last_number += 1;
            let number = self.last_number;
            self.running.insert(number, slots.clone());

            let copy = SlotCopy::of(engine, slots);
            let work = move |handle: &LoopHandle<Copied>| {
                let _registered = keyspace::memory::register_snapshot_reader();
                handle.send(Copied(number, copy.write()));
            };
            worker::start("rk-lost-keys", self.threads.clone(), work, move |why| {
                vec![Copied(number, Err(io::Error::other(why)))]
            });
        } else if !slots.is_empty() {
            log!(
                Warning,
                "No copy of the keys of {} lost slots is kept. To keep one in such a case, set repl-keep-replaced to yes",
                slots.len()
            );
        }
        self.hold_deletions(engine);
    }

    fn hold_deletions(&self, engine: &mut Engine) {
        let failed = self.failed.iter().map(|(slots, _)| &**slots);
        let unsaved = self.running.values().chain(failed).flat_map(SlotSet::iter).collect();
        engine.cluster.set_unsaved_slots(unsaved);
    }
}

/// What a thread needs to write one file.
struct SlotCopy {
    snapshot: Snapshot,
    slots: SlotSet,
    options: SaveOptions,
    folder: PathBuf,
    /// The name of the data file, with which the names of the copies begin.
    stem: String,
}

impl SlotCopy {
    fn of(engine: &Engine, slots: SlotSet) -> Self {
        let name = &engine.config().dbfilename.0;
        Self {
            snapshot: engine.store().keyspace.snapshot(),
            slots,
            options: engine.save_options(0, None),
            folder: engine.config().dir.get().into(),
            stem: if name.is_empty() { "dump.rdb".into() } else { name.clone() },
        }
    }

    /// Returns the path of the file when that is durable.
    fn write(self) -> io::Result<PathBuf> {
        let _turn = TEMPORARY_FILE.lock().unwrap_or_else(PoisonError::into_inner);
        let path = self.next_path()?;
        let temporary = self.folder.join(format!("{}.dropping", self.stem));

        let write = || {
            let file = RealDisk.open(&temporary, Mode::CreatePrivate)?;
            let mut sink = BackgroundFile(Appender::new(file.clone(), self.options.syncs_incrementally));
            write_snapshot_of_slots(&self.snapshot, &self.slots, &mut sink, self.options.clone())
                .map_err(|error| io::Error::other(error.to_string()))?;

            // If this fails, the copy is still readable by its owner.
            _ = disk::inherit_rights(&temporary, &self.folder.join(&self.stem), 0o600, Contents::Data);
            file.sync()?;
            RealDisk.rename(&temporary, &path)
        };
        write().inspect_err(|_| _ = RealDisk.remove(&temporary))?;
        RealDisk.sync_dir(&self.folder)?;
        Ok(path)
    }

    /// The server removes no such file, and overwrites none.
    fn next_path(&self) -> io::Result<PathBuf> {
        let prefix = format!("{}.dropped-", self.stem);
        let names = RealDisk.list(&self.folder)?;
        let numbers = names.iter().filter_map(|name| name.to_str()?.strip_prefix(&prefix)?.parse::<u32>().ok());

        let number = numbers.max().map_or(1, |last| u64::from(last) + 1);
        Ok(self.folder.join(format!("{prefix}{number}")))
    }
}
