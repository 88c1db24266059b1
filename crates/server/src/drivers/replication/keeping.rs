//! Saves the data that a full sync is about to replace. The member decides whether that is needed.
//!
//! ```text
//!   the new data is whole ─► NAME.keeping, synced ─► renamed, folder synced ─► surplus copies go ─► the old data and its files go
//! ```
//! With this order, a kill at any step leaves either the old files or the copy, and a transfer that breaks off makes no copy.

use super::WorkerEvent;
use super::kept_files::Place;
use super::receive::Failure;
use crate::os::log::log;
use crate::os::worker::{self, LoopHandle};
use datafiles::disk::{self, BackgroundFile, RealDisk};
use engine::engine::Engine;
use engine::rdb::{CancelToken, SaveOptions, write_snapshot};
use keyspace::Snapshot;
use member::kept::{self, Suffix};
use options::values::KeepReplaced;
use persist::disk::{Appender, Cursor, Disk, Mode, found};
use repl::{AtRisk, OldData};
use std::io::{self, Read};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

/// How often the waiting thread checks whether the full sync was cancelled.
const POLL: Duration = Duration::from_millis(100);
/// Bytes of a data file that are copied at once.
const CHUNK_BYTES: usize = 256 << 10;

/// A write that leaves less room than this has failed for lack of room.
const FULL_DISK_BYTES: u64 = 1 << 20;

/// The lock of the temporary file. The file has a fixed name, so that kills do not leave many such files behind, and the thread of a
/// cancelled attempt may still be using it.
static TEMPORARY_FILE: Mutex<()> = Mutex::new(());

/// A copy that is still to be written.
pub struct Keeping {
    /// The data, unless it is only in the data file.
    snapshot: Option<Snapshot>,
    options: SaveOptions,
    place: Place,
    files_max: usize,
    /// The bytes of the stream that only the copy would have, if it may be left out for lack of room.
    dispensable_bytes: Option<u64>,
    /// The new data is in a file before the copy is written.
    is_through_file: bool,
    threads: LoopHandle<WorkerEvent>,
}

impl Keeping {
    /// Prepares a copy of the current data if this full sync needs one, and takes a snapshot if that data is in memory.
    pub fn prepare(engine: &mut Engine, begun: &member::Reception, threads: &LoopHandle<WorkerEvent>) -> Option<Self> {
        let snapshot = match begun.sync.to_keep? {
            AtRisk::Memory => Some(engine.store().keyspace.snapshot()),
            AtRisk::DataFile => None,
        };
        // The copy gets no replication position, so a server that opens it belongs to no group.
        let options = engine.save_options(keyspace::memory::used_memory(), None);
        let files_max = engine.config().repl_keep_replaced_files.get() as usize;
        let is_dispensable = begun.is_copy_dispensable && engine.config().repl_keep_replaced == KeepReplaced::Auto;
        Some(Self {
            snapshot,
            options,
            place: Place::of(engine),
            files_max,
            dispensable_bytes: if is_dispensable { begun.sync.lacking_bytes } else { None },
            is_through_file: begun.sync.old_data == OldData::Kept,
            threads: threads.clone(),
        })
    }

    /// Returns when the copy is durable. Another thread writes the copy, so that this thread can call `beat` however slow the disk is.
    pub fn run(mut self, cancelled: &AtomicBool, mut beat: impl FnMut()) -> Result<(), Failure> {
        let folder = self.place.folder().display().to_string();
        let failure = |error: io::Error| {
            Failure::Lasting(format!(
                "the primary may lack some of this server's data, and no copy of it can be kept in {folder}: {error}. \
                 The data stays. Make room or repair the folder, or give the data up with CONFIG SET repl-keep-replaced no"
            ))
        };
        let token = Arc::<CancelToken>::default();
        self.options.cancel = Some(token.clone());
        let (sender, receiver) = mpsc::channel();
        let work = move || {
            let _registered = keyspace::memory::register_snapshot_reader();
            _ = sender.send(self.keep());
        };
        worker::run("rk-keep", work, || {}).map_err(failure)?;
        loop {
            match receiver.recv_timeout(POLL) {
                Ok(result) => return result.map_err(failure),
                Err(RecvTimeoutError::Disconnected) => return Err(failure(io::Error::other("its thread has failed"))),
                Err(RecvTimeoutError::Timeout) if cancelled.load(Ordering::Relaxed) => {
                    token.cancel();
                    return Err(Failure::Broken("cancelled".into()));
                }
                Err(RecvTimeoutError::Timeout) => beat(),
            }
        }
    }

    fn keep(mut self) -> io::Result<()> {
        let _turn = TEMPORARY_FILE.lock().unwrap_or_else(PoisonError::into_inner);
        if self.snapshot.is_none() && found(RealDisk.stat(&self.place.path("")))?.is_none() {
            return Ok(());
        }
        log!(Notice, "MASTER <-> REPLICA sync: Saving a copy of the old data");
        let suffix = Suffix::after(&self.place.list()?, SystemTime::now());
        let path = self.place.path(suffix.ok_or_else(|| io::Error::other("the newest copy has the last number"))?);
        let temporary = self.place.path(".keeping");
        let written = self.write(&temporary);
        if let Some(bytes) = self.dispensable_bytes
            && self.is_room_short(&temporary, written.is_ok())
        {
            found(RealDisk.remove(&temporary))?;
            log!(
                Warning,
                "The primary lacks the last {bytes} bytes of this server's replication stream. No copy of the old data \
                 is kept, because {} has no room for it. To keep the data in such a case, set repl-keep-replaced to yes",
                self.place.folder().display()
            );
            return Ok(());
        }

        // After a failure the old data stays, and no attempt may leave a file behind.
        written.and_then(|()| RealDisk.rename(&temporary, &path)).inspect_err(|_| _ = RealDisk.remove(&temporary))?;
        RealDisk.sync_dir(self.place.folder()).inspect_err(|_| _ = RealDisk.remove(&path))?;
        log!(
            Warning,
            "The primary may lack some of the data that its full sync replaces. That data is kept as {}",
            path.display()
        );
        if let Err(error) = self.remove_surplus() {
            log!(Warning, "Can't remove an older copy of replaced data: {error}");
        }
        self.threads.send(WorkerEvent::CopiesSeen(self.place.summarize().ok()));
        Ok(())
    }

    /// Whether the copy has filled the disk, or leaves no room for the saves after this full sync.
    fn is_room_short(&self, temporary: &Path, is_written: bool) -> bool {
        let Some((free, _)) = disk::room(self.place.folder()) else { return false };
        if !is_written {
            return free < FULL_DISK_BYTES;
        }

        // The new data is about as large as the old. Its file replaces the data file, and each save needs a second one.
        let len = |path: &Path| RealDisk.stat(path).map_or(0, |stat| stat.len);
        let file_bytes = len(temporary);
        let available = free + len(&self.place.path(""));
        if self.is_through_file { available < file_bytes } else { free < file_bytes || available < 2 * file_bytes }
    }

    fn write(&mut self, temporary: &Path) -> io::Result<()> {
        let data_file = self.place.path("");
        let file = RealDisk.open(temporary, Mode::CreatePrivate)?;
        let appender = Appender::new(file.clone(), self.options.syncs_incrementally);
        match self.snapshot.take() {
            Some(snapshot) => {
                write_snapshot(snapshot, &mut BackgroundFile(appender), &self.options).map_err(io::Error::other)?
            }
            None => copy(&data_file, appender)?,
        }
        // If this fails, the copy is still readable by its owner.
        _ = disk::inherit_rights(temporary, &data_file, 0o600, persist::disk::Contents::Data);
        file.sync()?;
        if RealDisk.stat(temporary)?.identity != file.stat()?.identity {
            return Err(io::Error::other("another server uses the same dir and dbfilename"));
        }
        Ok(())
    }

    fn remove_surplus(&self) -> io::Result<()> {
        for copy in kept::surplus(self.place.list()?, self.files_max) {
            let path = self.place.path(copy.suffix);
            RealDisk.remove(&path)?;
            log!(Warning, "Removed {}, because repl-keep-replaced-files is {}", path.display(), self.files_max);
        }
        Ok(())
    }
}

/// Copies a file byte by byte. A hard link would keep the modification time of the last save, and a copy's time decides its series.
fn copy(from: &Path, mut to: Appender) -> io::Result<()> {
    let mut source = Cursor::new(RealDisk.open(from, Mode::Read)?);
    let mut chunk = vec![0; CHUNK_BYTES];
    loop {
        match source.read(&mut chunk)? {
            0 => return Ok(()),
            len => to.append(&chunk[..len])?,
        }
    }
}
