//! The part of the replication log that is kept on the disk.
//!
//! During a full sync the log is kept from the snapshot on, since the replica gets it afterwards. Under heavy writes
//! the log soon outgrows the data set. The part that is older than the backlog then moves to a file, and costs no
//! memory.
//!
//! ```text
//!   first                      held                      end
//!     │ in the file             │ in memory               │
//!     └─────────────────────────┴─────────────────────────┘
//!           a thread writes full blocks ─►│   the backlog, and SLACK_BYTES
//! ```
//!
//! The file is unlinked as soon as it is open, so it disappears when it is closed. A thread does the writing. Reads are
//! for recently written data, so they usually come from the page cache. Each block is verified against a
//! checksum in memory.
//!
//! Limits: disk space that the slowest replica has passed is freed at once if the file system supports that, and
//! otherwise when that replica reaches the end of the file. The file takes at most half of the room that the disk has
//! beyond what saving the data needs. If it would take more, or cannot be written, the log stays in memory, where the
//! replicas' output limits bound it.

use crate::os::log::log;
use datafiles::files;
use member::Feeder;
use persist::disk::Handle;
use repl::Log;
use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Bytes beyond the backlog that stay in memory.
const SLACK_BYTES: u64 = 512 << 10;
/// Blocks handed to the thread and not written yet.
const QUEUE_BLOCKS: usize = 256;

/// The thread's progress.
#[derive(Debug)]
struct Progress {
    /// The log's position up to which the file is written.
    written: AtomicU64,
    /// Bytes at the start of the file whose disk space has been freed.
    freed: AtomicU64,
    failed: AtomicBool,
    /// The log's positions in each block of the file that is still needed, and the block's checksum.
    checksums: Mutex<VecDeque<(Range<u64>, u32)>>,
}

impl Progress {
    fn checksums(&self) -> MutexGuard<'_, VecDeque<(Range<u64>, u32)>> {
        self.checksums.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Debug)]
struct Open {
    file: Handle,
    /// The log's restart count when the file was created. The file holds nothing from after a later restart.
    restarts: u64,
    /// The log's position at the file's start.
    base: u64,
    /// The position of the next block for the thread.
    next: u64,
    /// The start of the file up to here has been passed to `discard`.
    discarded: u64,
    progress: Arc<Progress>,
    blocks: SyncSender<(u64, Arc<Vec<u8>>)>,
    /// The blocks that the thread has still to write, by position. The event loop frees them, so that the accounting for `maxmemory` knows
    /// when they go.
    lent: VecDeque<(u64, Arc<Vec<u8>>)>,
}

/// Disk space that all readers have passed is freed in pieces of this size.
const FREED_BYTES: u64 = 64 << 20;

/// The spill file, if there is one.
#[derive(Debug, Default)]
pub struct Spill {
    open: Option<Open>,
    /// Spilling has failed. It is retried only after the log has become short again.
    refused: bool,
}

impl Open {
    fn is_writing(&self) -> bool {
        let written = self.progress.written.load(Ordering::Acquire);
        self.lent.back().is_some_and(|(position, _)| *position >= written)
            && !self.progress.failed.load(Ordering::Acquire)
    }

    /// `reserve` is the number of bytes to leave free on the disk.
    fn new(dir: &Path, log: &Log, reserve: u64) -> io::Result<Open> {
        let base = log.first_in_memory();
        let file = files::create_nameless(dir, "temp-log")?;
        let progress = Arc::new(Progress {
            written: AtomicU64::new(base),
            freed: AtomicU64::new(0),
            failed: AtomicBool::new(false),
            checksums: Mutex::default(),
        });
        let (blocks, receiver) = sync_channel::<(u64, Arc<Vec<u8>>)>(QUEUE_BLOCKS);
        let (there, target) = (progress.clone(), file.clone());
        let write = move || {
            for (position, block) in receiver {
                // The other files need room to grow too, above all the append-only file.
                let taken = (position - base).saturating_sub(there.freed.load(Ordering::Relaxed));
                let room = files::check_room(&target, block.len(), reserve.saturating_add(taken));
                if let Err(error) = room.and_then(|()| target.write_at(&block, position - base)) {
                    log!(Warning, "The replication log cannot be kept on the disk and stays in memory: {error}");
                    there.failed.store(true, Ordering::Release);
                    return;
                }
                let end = position + block.len() as u64;
                let checksum = aof::crc32c(&block);
                there.checksums().push_back((position..end, checksum));
                drop(block);
                there.written.store(end, Ordering::Release);
            }
        };
        let panicking = progress.clone();
        crate::os::worker::run("rk-spill", write, move || panicking.failed.store(true, Ordering::Release))?;
        Ok(Open {
            file,
            restarts: log.restarts(),
            base,
            next: base,
            discarded: 0,
            progress,
            blocks,
            lent: VecDeque::new(),
        })
    }
}

impl Spill {
    /// Bytes of the log that are on the disk only.
    pub fn bytes(log: &Log) -> u64 {
        log.first_in_memory() - log.first()
    }

    /// Whether spilling works: neither creating the file nor writing to it has failed.
    pub fn works(&self) -> bool {
        !self.refused && self.open.as_ref().is_none_or(|open| !open.progress.failed.load(Ordering::Acquire))
    }

    /// The memory of blocks that the log has dropped and that the thread has still to write, bytes.
    pub fn lent_bytes(&self, log: &Log) -> usize {
        let Some(open) = &self.open else { return 0 };
        open.lent
            .iter()
            .take_while(|(position, _)| *position < log.first_in_memory())
            .map(|(_, block)| block.capacity())
            .sum()
    }

    /// Moves what the log holds beyond `window` bytes to the disk, which keeps `reserve` bytes free. Called after each batch, when the log
    /// has been trimmed.
    pub fn move_out(&mut self, feeder: &mut Feeder, window: u64, dir: &str, reserve: u64) {
        self.follow_log(feeder.log());
        let keep = window + SLACK_BYTES;
        let log = feeder.log();
        if self.open.is_none() {
            if log.end() - log.first_in_memory() <= keep {
                self.refused = false;
                return;
            }
            if self.refused {
                return;
            }
            match Open::new(Path::new(dir), log, reserve) {
                Ok(open) => self.open = Some(open),
                Err(error) => {
                    log!(Warning, "No file for the replication log in {dir}, it stays in memory: {error}");
                    self.refused = true;
                    return;
                }
            }
        }
        let Some(open) = &mut self.open else { return };
        let written = open.progress.written.load(Ordering::Acquire);
        let has_failed = open.progress.failed.load(Ordering::Acquire);
        while open.lent.front().is_some_and(|(position, _)| has_failed || *position < written) {
            open.lent.pop_front();
        }
        if written > log.first_in_memory() {
            feeder.stored(written);
        }
        let log = feeder.log();
        // Bytes that were trimmed before the thread got them are not needed in the file.
        open.next = open.next.max(log.first_in_memory());
        while open.next + keep < log.end()
            && let Some(block) = log.lend(open.next)
        {
            let len = block.len() as u64;
            if open.blocks.try_send((open.next, block.clone())).is_err() {
                break;
            }
            open.lent.push_back((open.next, block));
            open.next += len;
        }
    }

    /// Drops the file if the log has restarted, because a restarted log has nothing in it.
    fn follow_log(&mut self, log: &Log) {
        if self.open.as_ref().is_some_and(|open| open.restarts != log.restarts()) {
            *self = Self::default();
        }
    }

    /// Closes the file if it holds no part of the log. Called periodically.
    pub fn close_unused(&mut self, log: &Log) {
        self.follow_log(log);
        if let Some(open) = &self.open
            && log.first() == log.first_in_memory()
            && log.first_in_memory() >= open.next
            && !open.is_writing()
        {
            self.refused = open.progress.failed.load(Ordering::Acquire);
            self.open = None;
        }
        if let Some(open) = &mut self.open {
            let mut checksums = open.progress.checksums();
            while checksums.front().is_some_and(|(block, _)| block.end <= log.first()) {
                checksums.pop_front();
            }
            let first_needed = checksums.front().map_or(log.first(), |(block, _)| block.start.min(log.first()));
            drop(checksums);
            let passed = first_needed.saturating_sub(open.base);
            if passed >= open.discarded + FREED_BYTES {
                // If the file system cannot punch holes, the file keeps growing until it is closed.
                if open.file.discard(passed).is_ok() {
                    open.progress.freed.store(passed, Ordering::Relaxed);
                }
                open.discarded = passed;
            }
        }
    }

    /// Appends `len` bytes of the log from `position` on to `buf`; all of them are on the disk.
    ///
    /// # Errors
    /// If the file cannot be read, or is damaged. The replica then has to start over.
    pub fn read(&self, position: u64, len: usize, buf: &mut Vec<u8>) -> io::Result<()> {
        let open = self.open.as_ref().ok_or_else(|| io::Error::other("the log's file is gone"))?;
        let (end, mut block) = (position + len as u64, Vec::new());
        let mut at = position;
        while at < end {
            let (positions, checksum) = {
                let checksums = open.progress.checksums();
                let found = checksums.get(checksums.partition_point(|(block, _)| block.end <= at));
                let found = found.filter(|(block, _)| block.contains(&at)).cloned();
                found.ok_or_else(|| io::Error::other(format!("the log's file lacks offset {at}")))?
            };
            block.resize((positions.end - positions.start) as usize, 0);
            open.file.read_exact_at(&mut block, positions.start - open.base)?;
            if aof::crc32c(&block) != checksum {
                let text = format!("the log's file is damaged after offset {}", positions.start);
                return Err(io::Error::new(io::ErrorKind::InvalidData, text));
            }
            let until = positions.end.min(end);
            buf.extend_from_slice(&block[(at - positions.start) as usize..(until - positions.start) as usize]);
            at = until;
        }
        Ok(())
    }
}
