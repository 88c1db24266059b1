//! The send queue of one migration job on its source. In order: messages, the snapshot, and the writes since the snapshot.
//!
//! A thread encodes the snapshot, and waits while the socket does not take its chunks. Writes queue up behind the snapshot. They may add
//! half as many bytes as have been sent; beyond that the writers wait, so the queue always drains in the end.

use crate::os::log::log;
use crate::os::{process, worker};
use base::slots::SlotSet;
use engine::engine::Engine;
use engine::store::effects::allocated;
use net::Waker;
use persist::{Sink, SinkError};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TryRecvError, sync_channel};

/// The size of one send, unless a single write is larger.
const CHUNK_BYTES: usize = 128 << 10;
/// How many chunks the thread may encode ahead of the socket.
const CHUNKS_AHEAD: usize = 8;

enum Piece {
    Bytes(Vec<u8>),
    /// The chunks of the snapshot. An empty chunk marks the end.
    Snapshot(Receiver<Vec<u8>>),
}

/// The thread that encodes the snapshot has ended before its last chunk.
pub struct SnapshotFailed;

/// The queue of one export.
#[derive(Default)]
pub struct Outflow {
    pieces: VecDeque<Piece>,
    /// The slots whose writes are queued, from the snapshot on.
    slots: Option<Box<SlotSet>>,
    /// The database that the queued writes have selected.
    selected: Option<usize>,
    has_sent_snapshot: bool,
    queued_bytes: u64,
    /// The bytes of the snapshot that the thread has encoded ahead.
    ahead_bytes: Arc<AtomicUsize>,
    /// The totals of bytes ever queued and ever sent. Only `sent_bytes` includes the snapshot.
    added_bytes: u64,
    sent_bytes: u64,
}

impl Outflow {
    /// Queues a command.
    pub fn push_words<'a>(&mut self, words: impl ExactSizeIterator<Item = &'a [u8]>) {
        let mut bytes = Vec::new();
        resp::encode_command(&mut bytes, words);
        self.push(&bytes);
    }

    fn push(&mut self, bytes: &[u8]) {
        self.queued_bytes += bytes.len() as u64;
        self.added_bytes += bytes.len() as u64;
        match self.pieces.back_mut() {
            Some(Piece::Bytes(last)) if last.len() < CHUNK_BYTES => last.extend_from_slice(bytes),
            Some(Piece::Bytes(_) | Piece::Snapshot(_)) | None => self.pieces.push_back(Piece::Bytes(bytes.into())),
        }
    }

    /// Queues a snapshot of the keys in these slots, preceded by an announcement of its size.
    pub fn push_snapshot(&mut self, engine: &Engine, slots: Box<SlotSet>, waker: &Waker) {
        let (snapshot, options) = (engine.store().keyspace.snapshot(), engine.save_options(0, None));
        let (sender, receiver) = sync_channel(CHUNKS_AHEAD);
        let mut chunks = Chunks { sender, ahead_bytes: self.ahead_bytes.clone(), waker: waker.clone() };
        let (wanted, alarm) = (slots.clone(), waker.clone());
        let nice = engine.config().background_nice.get();
        let work = move || {
            let _registered = keyspace::memory::register_thread();
            process::lower_priority(nice);
            // An error means that the job has ended.
            if engine::engine::cluster::announce_size(&snapshot, &wanted, &mut chunks).is_ok()
                && engine::rdb::rewrite::write_slots(snapshot, &wanted, &mut chunks, &options).is_ok()
            {
                let _ = chunks.send(Vec::new());
            }
        };
        // If the thread cannot start, the channel is closed, which fails the job.
        if let Err(error) = worker::run("rk-export", work, move || alarm.wake()) {
            log!(Warning, "Can't start a thread: {error}");
        }
        self.pieces.push_back(Piece::Snapshot(receiver));
        self.slots = Some(slots);
    }

    /// The slots whose writes this queue takes.
    pub fn slots(&self) -> Option<&SlotSet> {
        self.slots.as_deref()
    }

    /// Queues a write to one of this queue's slots.
    pub fn push_write(&mut self, db: usize, command: &[u8]) {
        if self.selected.replace(db) != Some(db) {
            self.push_words([b"SELECT", db.to_string().as_bytes()].into_iter());
        }
        self.push(command);
    }

    /// The next bytes to send, if some are ready.
    pub fn pop(&mut self) -> Result<Option<Vec<u8>>, SnapshotFailed> {
        let bytes = match self.pieces.pop_front() {
            None => return Ok(None),
            Some(Piece::Bytes(bytes)) => {
                self.queued_bytes -= bytes.len() as u64;
                bytes
            }
            Some(Piece::Snapshot(chunks)) => match chunks.try_recv() {
                Err(TryRecvError::Disconnected) => return Err(SnapshotFailed),
                Ok(chunk) if chunk.is_empty() => {
                    self.has_sent_snapshot = true;
                    return self.pop();
                }
                chunk => {
                    self.pieces.push_front(Piece::Snapshot(chunks));
                    let Ok(chunk) = chunk else { return Ok(None) };
                    self.ahead_bytes.fetch_sub(allocated(chunk.len()), Ordering::Relaxed);
                    chunk
                }
            },
        };
        self.sent_bytes += bytes.len() as u64;
        Ok(Some(bytes))
    }

    /// The bytes of writes and messages that wait.
    pub fn queued_bytes(&self) -> u64 {
        self.queued_bytes
    }

    /// The memory of everything that is queued, including the snapshot's chunks, in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.queued_bytes as usize + self.ahead_bytes.load(Ordering::Relaxed)
    }

    /// Whether the whole snapshot has been sent.
    pub fn has_sent_snapshot(&self) -> bool {
        self.has_sent_snapshot
    }

    /// Whether writers have to wait. They never wait while the queue has at most `lag_bytes`. Above that they wait if they outrun the
    /// socket, or if the queue exceeds `limit_bytes` (0 for no limit).
    pub fn is_behind(&self, lag_bytes: u64, limit_bytes: u64) -> bool {
        let is_too_fast = self.added_bytes > lag_bytes.saturating_add(self.sent_bytes / 2);
        self.queued_bytes > lag_bytes && (is_too_fast || (limit_bytes > 0 && self.queued_bytes > limit_bytes))
    }
}

struct Chunks {
    sender: SyncSender<Vec<u8>>,
    ahead_bytes: Arc<AtomicUsize>,
    waker: Waker,
}

impl Chunks {
    fn send(&self, chunk: Vec<u8>) -> Result<(), SinkError> {
        self.ahead_bytes.fetch_add(allocated(chunk.len()), Ordering::Relaxed);
        self.sender.send(chunk).map_err(|_| SinkError::new("the job has ended"))?;
        self.waker.wake();
        Ok(())
    }
}

impl Sink for Chunks {
    fn write(&mut self, bytes: &[u8]) -> Result<(), SinkError> {
        bytes.chunks(CHUNK_BYTES).try_for_each(|chunk| self.send(chunk.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writers_that_outrun_the_socket_wait_until_the_queue_is_short() {
        let (mut outflow, write) = (Outflow::default(), [b'x'; CHUNK_BYTES]);
        let lag = 2 * CHUNK_BYTES as u64;
        for _ in 0..100 {
            // The writers are three times as fast.
            for _ in 0..3 {
                if !outflow.is_behind(lag, 0) {
                    outflow.push_write(0, &write);
                }
            }
            assert!(outflow.pop().is_ok_and(|bytes| bytes.is_some()));
            assert!(outflow.queued_bytes() <= lag + 64, "{}", outflow.queued_bytes());
        }
    }
}
