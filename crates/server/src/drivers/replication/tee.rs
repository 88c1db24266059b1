//! Copies a full sync into a file while it is loaded from the socket, so that the file can become the base of the
//! append-only file.
//!
//! ```text
//!   socket ─► rk-load: parses and builds ─► full buffers ─► rk-tee: writes and syncs
//!                          ▲                                   │
//!                          └─────────── empty buffers ◄────────┘
//! ```
//! The full sync does not depend on the copy. If the disk fails, fills or hangs, the copy is given up.

use super::receive::{Failure, Heartbeat, TemporaryFile};
use crate::os::log::log;
use crate::os::worker;
use datafiles::disk::RealDisk;
use datafiles::headroom::Headroom;
use persist::disk::{Appender, Disk};
use persist::{Sink, SinkError, Source, SourceError};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};
use std::{fmt, io};

/// A buffer is written once it has this many bytes.
const BUFFER_BYTES: usize = 256 << 10;
/// The parser can fill this many buffers during one sync of the disk.
const BUFFERS: usize = 32;
/// The longest wait for the disk.
const PATIENCE_MAX: Duration = Duration::from_secs(10);
/// How often a waiting parser looks whether a heartbeat is due.
const POLL: Duration = Duration::from_millis(100);

/// Where the copy is written, and where it moves later.
pub struct Folders {
    /// `dir`.
    pub data: PathBuf,
    /// The directory of the append-only file.
    pub aof: PathBuf,
}

/// Why the copy is given up.
enum CopyError {
    /// No file can be renamed into this directory.
    OtherFileSystem(PathBuf),
    Create(Failure),
    Write(SinkError),
    Truncate(io::Error),
    DiskHangs(Duration),
    ThreadEnded,
}

impl fmt::Display for CopyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OtherFileSystem(folder) => write!(f, "{} is on another file system than dir", folder.display()),
            Self::Create(error) => error.fmt(f),
            Self::Write(error) => error.fmt(f),
            Self::Truncate(error) => error.fmt(f),
            Self::DiskHangs(waited) => write!(f, "the disk has not answered for {} ms", waited.as_millis()),
            Self::ThreadEnded => f.write_str("its thread has failed"),
        }
    }
}

enum Order {
    Write(Vec<u8>),
    /// The data has this many bytes. The parser has read beyond them.
    End(u64),
}

enum Report {
    Empty(Vec<u8>),
    Ended(Result<TemporaryFile, CopyError>),
}

/// The parser's end of the copy. Dropping it removes the file.
pub(super) struct Tee {
    orders: Sender<Order>,
    reports: Receiver<Report>,
    buffer: Vec<u8>,
    beat: Heartbeat,
    patience: Duration,
}

impl Tee {
    /// Starts the thread. `stall` is how long the link may be silent.
    pub(super) fn start(folders: Folders, beat: Heartbeat, stall: Duration) -> Option<Self> {
        let (orders, inbox) = channel();
        let (outbox, reports) = channel();
        for _ in 1..BUFFERS {
            _ = outbox.send(Report::Empty(Vec::new()));
        }

        let work = move || {
            let _registered = keyspace::memory::register_thread();
            _ = outbox.send(Report::Ended(write(&folders, &inbox, &outbox)));
        };
        if let Err(error) = worker::run("rk-tee", work, || {}) {
            explain(error);
            return None;
        }

        Some(Self { orders, reports, buffer: Vec::new(), beat, patience: PATIENCE_MAX.min(stall / 2) })
    }

    fn add(&mut self, bytes: &[u8]) -> Result<(), CopyError> {
        if self.buffer.len() + bytes.len() > BUFFER_BYTES {
            self.send_buffer();
            match self.next_report() {
                Report::Empty(buffer) => self.buffer = buffer,
                Report::Ended(result) => return Err(result.expect_err("only an error ends the copy early")),
            }
        }

        self.buffer.extend_from_slice(bytes);
        Ok(())
    }

    /// Waits for the file, which has the first `len` bytes. Its end is not synced.
    pub(super) fn finish(mut self, len: u64) -> Option<TemporaryFile> {
        self.send_buffer();
        _ = self.orders.send(Order::End(len));

        loop {
            if let Report::Ended(result) = self.next_report() {
                return result.map_err(explain).ok();
            }
        }
    }

    fn send_buffer(&mut self) {
        // If the thread has ended, its last report says why.
        _ = self.orders.send(Order::Write(std::mem::take(&mut self.buffer)));
    }

    fn next_report(&mut self) -> Report {
        let began = Instant::now();
        while began.elapsed() < self.patience {
            match self.reports.recv_timeout(POLL) {
                Ok(report) => return report,
                Err(RecvTimeoutError::Timeout) => self.beat.give(),
                Err(RecvTimeoutError::Disconnected) => return Report::Ended(Err(CopyError::ThreadEnded)),
            }
        }
        Report::Ended(Err(CopyError::DiskHangs(self.patience)))
    }
}

/// Logs why the base is written from memory.
pub(super) fn explain(why: impl fmt::Display) {
    log!(Notice, "The file of the full sync can't be the base of the append only file: {why}");
}

fn write(folders: &Folders, orders: &Receiver<Order>, reports: &Sender<Report>) -> Result<TemporaryFile, CopyError> {
    let device = |folder: &Path| RealDisk.stat(folder).map(|stat| stat.identity.0);
    if let (Ok(data), Ok(aof)) = (device(&folders.data), device(&folders.aof))
        && data != aof
    {
        return Err(CopyError::OtherFileSystem(folders.aof.clone()));
    }

    let file = TemporaryFile::create(&folders.data).map_err(CopyError::Create)?;
    let mut sink = Headroom::new(Appender::new(file.handle().clone(), true), file.handle().clone());

    loop {
        match orders.recv().map_err(|_| CopyError::ThreadEnded)? {
            Order::Write(mut buffer) => {
                sys::scheduling::preemption_point();
                sink.write(&buffer).map_err(CopyError::Write)?;
                buffer.clear();
                _ = reports.send(Report::Empty(buffer));
            }
            Order::End(len) => {
                file.handle().truncate(len).map_err(CopyError::Truncate)?;
                return Ok(file);
            }
        }
    }
}

/// A source whose bytes are copied, for as long as that works.
pub(super) struct Teed<S> {
    pub source: S,
    pub tee: Option<Tee>,
}

impl<S: Source> Source for Teed<S> {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize, SourceError> {
        // A long value is read in one piece, which must not become one buffer.
        let len = if self.tee.is_some() { buffer.len().min(BUFFER_BYTES) } else { buffer.len() };
        let count = self.source.read(&mut buffer[..len])?;

        if let Some(tee) = &mut self.tee
            && let Err(why) = tee.add(&buffer[..count])
        {
            explain(why);
            self.tee = None;
        }
        Ok(count)
    }
}
