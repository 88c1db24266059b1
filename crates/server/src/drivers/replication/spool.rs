//! The snapshot spool: reads a snapshot ahead of the replicas that receive it.
//!
//! While a snapshot is being read, every write copies the data that it changes. Sending over a slow link, or to a busy
//! replica, takes long enough that all data could end up in memory twice. So one thread reads as fast as it can, and
//! another sends.
//!
//! ```text
//!                       ┌─► [ blocks in memory, 1 MB ] ─┐
//!   snapshot ─► Writer ─┤                               ├─► Reader ─► sockets
//!                       └─► [ a file without a name    ]─┘
//!                             takes what does not fit
//! ```
//! Bytes keep their order: nothing is queued in memory while the file has unread bytes.
//!
//! Strings are compressed as in a data file, since the receiver may have room for no more. A *hurried* transfer, to
//! replicas that have ample room, compresses them only when much data is waiting to be sent, or when they are very
//! repetitive.
//!
//! Limits: the file may grow as large as the whole data file. If it cannot be created, or the disk has only the room
//! that saving the data needs, the writer waits for the reader.

use crate::os::log::log;
use datafiles::files;
use persist::SinkError;
use persist::disk::Handle;
use repl::TransferError;
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Bytes that may wait in memory.
const MEMORY_MAX: usize = 1 << 20;
/// Compression starts only when more bytes than this are waiting.
const FAR: u64 = 64 << 20;
/// Bytes that are read from the file at once.
const PORTION: u64 = 256 << 10;

#[derive(Debug, Default)]
struct State {
    blocks: VecDeque<Vec<u8>>,
    block_bytes: usize,
    file: Option<Handle>,
    /// The range of the file that is still unread.
    read: u64,
    written: u64,
    /// Set when the writer has finished or failed.
    end: Option<Result<(), TransferError>>,
    /// The reader is gone.
    abandoned: bool,
}

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        // Nothing that holds the lock can panic halfway through a change.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn wait<'a>(&self, state: MutexGuard<'a, State>) -> MutexGuard<'a, State> {
        self.changed.wait(state).unwrap_or_else(PoisonError::into_inner)
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.lock());
        self.changed.notify_one();
    }
}

/// The writing end of the spool.
#[derive(Debug)]
pub struct Writer {
    shared: Arc<Shared>,
    dir: PathBuf,
    /// Bytes of the disk to leave free.
    reserve: u64,
    is_hurried: bool,
    /// The spool's file cannot be created, or cannot grow.
    refused: bool,
    /// The writer is far ahead of the reader.
    far_ahead: bool,
    /// When the first byte that is now in the file was written.
    file_began: Instant,
}

/// The reading end of the spool.
#[derive(Debug)]
pub struct Reader(Arc<Shared>);

/// Creates both ends. The file is created in `dir` on demand, and leaves `reserve` bytes of the disk free.
pub fn channel(dir: &Path, reserve: u64) -> (Writer, Reader) {
    let shared = Arc::<Shared>::default();
    (
        Writer {
            shared: shared.clone(),
            dir: dir.into(),
            reserve,
            is_hurried: false,
            refused: false,
            far_ahead: false,
            file_began: Instant::now(),
        },
        Reader(shared),
    )
}

/// Whether `waiting` is large, and would take more than a second to send at the rate of `sent` bytes per `elapsed`.
/// Compression makes reading the snapshot ten times slower, and writes copy what they change for that much longer.
fn is_far_ahead(waiting: u64, sent: u64, elapsed: Duration) -> bool {
    waiting > FAR && waiting as f64 * elapsed.as_secs_f64() > sent as f64
}

impl Writer {
    /// Saves time instead of bytes, for as long as the reader keeps up.
    pub fn hurry(&mut self) {
        self.is_hurried = true;
    }

    /// Ends the stream with the writer's result.
    pub fn end(self, result: Result<(), TransferError>) {
        self.shared.change(|state| state.end = Some(result));
    }

    /// Writes a block to the file at this offset.
    fn write_to_file(&mut self, file: Option<Handle>, bytes: &[u8], at: u64) -> std::io::Result<Handle> {
        let file = match file {
            Some(file) => file,
            None => files::create_nameless(&self.dir, "temp-ahead")?,
        };
        files::check_room(&file, bytes.len(), self.reserve)?;
        file.write_at(bytes, at)?;
        Ok(file)
    }
}

impl persist::Sink for Writer {
    fn write(&mut self, bytes: &[u8]) -> Result<(), SinkError> {
        sys::scheduling::preemption_point();
        let shared = self.shared.clone();
        let mut state = shared.lock();
        loop {
            if state.abandoned {
                return Err(SinkError::new("no replica is left to send to"));
            }
            let in_order = state.read == state.written;
            if in_order && (state.block_bytes + bytes.len() <= MEMORY_MAX || state.blocks.is_empty()) {
                state.block_bytes += bytes.len();
                state.blocks.push_back(bytes.to_vec());
                self.far_ahead = false;
                break;
            }
            if self.refused {
                state = shared.wait(state);
                continue;
            }
            if in_order {
                (state.read, state.written) = (0, 0);
                self.file_began = Instant::now();
            }
            let (file, at) = (state.file.clone(), state.written);
            drop(state);
            let result = self.write_to_file(file, bytes, at);
            state = shared.lock();
            match result {
                Ok(file) => {
                    state.file = Some(file);
                    state.written = at + bytes.len() as u64;
                    self.far_ahead = is_far_ahead(state.written - state.read, state.read, self.file_began.elapsed());
                    break;
                }
                Err(error) => {
                    log!(
                        Verbose,
                        "A full sync cannot be read ahead into a file, and takes as long as sending: {error}"
                    );
                    self.refused = true;
                }
            }
        }
        drop(state);
        shared.changed.notify_one();
        Ok(())
    }

    /// When replicas receive the data about as fast as it is read, compression only slows a hurried transfer.
    fn saves_bytes(&self) -> bool {
        !self.is_hurried || self.far_ahead || self.refused
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.shared.change(|state| {
            state
                .end
                .get_or_insert_with(|| Err(TransferError::Failed("the thread that reads the data has ended".into())));
        });
    }
}

impl Reader {
    /// Replaces the contents of `buf` with the next bytes. Returns false at the end.
    ///
    /// # Errors
    /// The writer's error, or the error from reading the file.
    pub fn next(&mut self, buf: &mut Vec<u8>) -> Result<bool, TransferError> {
        let mut state = self.0.lock();
        loop {
            if let Some(block) = state.blocks.pop_front() {
                state.block_bytes -= block.len();
                *buf = block;
                break;
            }
            if state.read < state.written {
                let file = state.file.clone().expect("what was written is in a file");
                let (at, len) = (state.read, (state.written - state.read).min(PORTION));
                drop(state);
                buf.resize(len as usize, 0);
                let lost = |error| TransferError::Failed(format!("the file of a full sync: {error}"));
                file.read_exact_at(buf, at).map_err(lost)?;
                state = self.0.lock();
                state.read = at + len;
                break;
            }
            match &state.end {
                Some(result) => return result.clone().map(|()| false),
                None => state = self.0.wait(state),
            }
        }
        drop(state);
        self.0.changed.notify_one();
        Ok(true)
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.0.change(|state| state.abandoned = true);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use persist::Sink;

    /// Writes about 20 MB in blocks of many sizes. Each byte's value depends on its offset.
    fn write(mut writer: Writer) -> Result<u64, SinkError> {
        let mut at = 0u64;
        for round in 0..2_000u64 {
            let len = round * 7919 % 20_000 + 1;
            let block: Vec<u8> = (at..at + len).map(|place| (place % 251) as u8).collect();
            writer.write(&block)?;
            at += len;
        }
        writer.end(Ok(()));
        Ok(at)
    }

    fn read(reader: &mut Reader, mut pause: impl FnMut(u64)) -> u64 {
        let (mut at, mut buf) = (0u64, Vec::new());
        while reader.next(&mut buf).unwrap() {
            assert!(buf.iter().zip(at..).all(|(byte, place)| u64::from(*byte) == place % 251), "from {at} on");
            at += buf.len() as u64;
            pause(at);
        }
        at
    }

    #[test]
    fn bytes_keep_their_order_whoever_is_slower() {
        let dir = std::env::temp_dir();
        for reserve in [0, u64::MAX] {
            for nap_every in [u64::MAX, 3 << 20] {
                let (writer, mut reader) = channel(&dir, reserve);
                let writing = std::thread::spawn(move || write(writer));
                let mut naps = 0;
                let got = read(&mut reader, |at| {
                    if at / nap_every > naps {
                        naps += 1;
                        std::thread::sleep(std::time::Duration::from_millis(5));
                    }
                });
                assert_eq!(got, writing.join().unwrap().unwrap());
            }
        }
    }

    #[test]
    fn all_is_written_before_anything_is_read_where_there_is_a_disk() {
        let (writer, mut reader) = channel(&std::env::temp_dir(), 0);
        let written = write(writer).unwrap();
        assert_eq!(read(&mut reader, |_| ()), written);
    }

    #[test]
    fn a_hurried_transfer_compresses_strings_only_when_much_waits() {
        let (mut writer, mut reader) = channel(&std::env::temp_dir(), 0);
        let block = vec![0; 1 << 20];
        assert!(writer.saves_bytes());
        writer.hurry();
        assert!(!writer.saves_bytes());
        (0..FAR >> 19).for_each(|_| writer.write(&block).unwrap());
        assert!(writer.saves_bytes());
        let (mut left, mut buf) = (2 * FAR, Vec::new());
        while left > 0 {
            assert_eq!(reader.next(&mut buf), Ok(true));
            left -= buf.len() as u64;
        }
        writer.write(&block).unwrap();
        assert!(!writer.saves_bytes());
    }

    #[test]
    fn a_fast_link_needs_no_compression() {
        let waits_at = |megabytes_per_s: u64| is_far_ahead(100 << 20, megabytes_per_s << 20, Duration::from_secs(1));
        assert!(waits_at(50) && !waits_at(200));
    }

    #[test]
    fn each_end_hears_of_the_other_ones_loss() {
        let (mut writer, mut reader) = channel(Path::new("/there/is/none"), 0);
        writer.write(b"some").unwrap();
        drop(writer);
        let mut buf = Vec::new();
        assert_eq!(reader.next(&mut buf), Ok(true));
        assert!(matches!(reader.next(&mut buf), Err(TransferError::Failed(why)) if why.contains("has ended")));
        let (writer, reader) = channel(Path::new("/there/is/none"), 0);
        let writing = std::thread::spawn(move || write(writer));
        drop(reader);
        assert!(writing.join().unwrap().is_err());
    }
}
