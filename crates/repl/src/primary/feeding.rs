//! What happens after each batch: the readers are sent the log, they acknowledge it, and the log is trimmed.

use crate::api::{Action, ReplicaId, Signal};
use crate::context::Context;
use crate::primary::PrimarySide;
use crate::primary::progress::{LagVerdict, Progress};
use crate::stream::log::Needs;
use alloc::vec::Vec;

/// The minimum size of the backlog, whatever `repl-backlog-size` says, as in Redis.
const BACKLOG_BYTES_MIN: u64 = 16 << 10;

/// What a replica is sent next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feed {
    /// Nothing.
    Nothing,
    /// There is nothing new, but the bytes that the kernel holds back must be flushed now.
    Flush,
    /// The bytes that were put into the buffer.
    Bytes {
        /// More bytes are ready, so the driver should ask again.
        more: bool,
        /// The kernel may hold the last bytes back (`MSG_MORE`).
        keep_back: bool,
    },
    /// The next `len` bytes of the log are on the disk. The driver reads them from there, and reports that with
    /// [`crate::Node::fed`].
    Stored {
        /// The position of the first byte.
        position: u64,
        /// The number of bytes.
        len: usize,
    },
}

impl PrimarySide {
    /// Cuts off the replicas that are too far behind, and returns whether the stream is to be flushed now.
    pub fn begin_feeding(&mut self, cx: &mut Context, now_ms: i64, now_ns: u64) -> bool {
        let end = cx.stream.offset();
        self.archivers.mark(now_ms, end);
        if !self.replicas.has_readers() {
            self.pace.clear_deadline();
            return false;
        }
        self.timeline.mark(now_ms, end);

        let limit = cx.settings.effective_lag_limit();
        let archivable = self.release.archivable(&cx.stream);
        let mut laggards = Vec::new();
        for (id, replica) in self.replicas.readers_mut() {
            let verdict = replica.judge_lag(&limit, self.lag.room(), end, now_ms);
            if verdict != LagVerdict::Stays {
                laggards.push((id, verdict));
            } else if replica.release_snapshot(archivable) {
                cx.actions.push_back(Action::ReleaseTransfer(id));
            }
        }
        for (id, verdict) in laggards {
            self.lag.enforce(cx, &mut self.replicas, now_ms, id, verdict);
        }

        if cx.mode.is_elective() {
            // In a commit quorum replies wait for these bytes, so always flush.
            self.pace.clear_deadline();
            return true;
        }
        self.pace.poll_flush(now_ns, cx.stream.released())
    }

    #[inline]
    pub fn apply_backpressure(&mut self, cx: &Context, now_ms: i64) -> bool {
        self.replicas.apply_backpressure(cx, self.lag.room(), now_ms)
    }

    pub fn held_ns(&self, now_ns: u64) -> Option<u64> {
        self.pace.held_ns(now_ns)
    }

    pub fn flush_next_batch(&mut self) {
        self.pace.flush_next_batch();
    }

    /// Asks the replicas to acknowledge at once.
    pub fn ask_replicas(&mut self, cx: &mut Context) {
        if cx.stream.lineage().is_recording() && !self.replicas.is_empty() {
            cx.actions.push_back(Action::Append(Signal::AskAcknowledgement));
            self.pace.flush_next_batch();
        }
    }

    pub fn next_due(&self, cx: &Context, last: Option<ReplicaId>, may_flush: bool) -> Option<ReplicaId> {
        let mut rest = self.replicas.readers_after(last);
        rest.find(|(id, replica)| replica.is_due(self.end_for(cx, *id, replica), may_flush)).map(|(id, _)| id)
    }

    /// The end of the part of the log that this reader may get.
    #[inline]
    fn end_for(&self, cx: &Context, id: ReplicaId, reader: &Progress) -> u64 {
        if reader.awaits_commit() {
            self.release.archivable(&cx.stream).unwrap_or(0)
        } else {
            self.release.end_for_replica(&cx.stream, &self.replicas, id)
        }
    }

    pub fn feed(&mut self, cx: &Context, id: ReplicaId, may_flush: bool, bytes_max: usize, buf: &mut Vec<u8>) -> Feed {
        let log = cx.stream.log();
        let released = self.release.end_for_replica(&cx.stream, &self.replicas, id);
        let archivable = self.release.archivable(&cx.stream);
        let Some(replica) = self.replicas.reader_mut(id) else { return Feed::Nothing };
        let end = if replica.awaits_commit() { archivable.unwrap_or(0) } else { released };

        if replica.cursor() < log.first_in_memory() {
            let len = log
                .first_in_memory()
                .min(end)
                .saturating_sub(replica.cursor())
                .min(bytes_max.saturating_sub(buf.len()) as u64) as usize;
            if len > 0 {
                return Feed::Stored { position: replica.cursor(), len };
            }
        } else {
            while buf.len() < bytes_max {
                let bytes = log.read(replica.cursor());
                let bytes = &bytes[..end.saturating_sub(replica.cursor()).min(bytes.len() as u64) as usize];
                if bytes.is_empty() {
                    break;
                }
                buf.extend_from_slice(bytes);
                replica.take(bytes.len());
            }
        }

        if buf.is_empty() {
            return if replica.take_flush(may_flush) { Feed::Flush } else { Feed::Nothing };
        }
        Feed::Bytes { more: replica.cursor() < end, keep_back: replica.send(end, may_flush) }
    }

    pub fn acknowledge(&mut self, cx: &mut Context, now_ms: i64, id: ReplicaId, offset: i64) {
        self.unconfirmed.confirm(&self.replicas, id);
        let Some(replica) = self.replicas.reader_mut(id) else { return };
        let is_first = !replica.has_all(0);
        replica.acknowledge(offset, cx.stream.offset(), now_ms, &self.timeline);

        // Closing the link any earlier could discard the end of the snapshot.
        if replica.has_lost_log() && replica.is_online() {
            if is_first {
                self.lag.note_overrun(cx, &self.replicas, now_ms, id);
            }
            cx.actions.push_back(Action::CutOff(id));
        }
    }

    /// Drops the part of the log that neither the backlog nor a reader needs. Returns the backlog's size if the log
    /// exceeds it.
    pub fn trim(&self, cx: &mut Context) -> Option<u64> {
        // Between two batches the log ends with a whole command.
        let end = cx.stream.offset();
        cx.stream.lineage_mut().note_boundary(end);

        // Nobody can resume from a history that only the append-only file has read, and a backlog counts against
        // `maxmemory`.
        let is_private = cx.stream.has_aof_reader() && !cx.stream.is_shared();
        let window = if is_private { 0 } else { cx.settings.backlog_bytes }.max(BACKLOG_BYTES_MIN);
        if cx.stream.log().len() <= window {
            return None;
        }

        let others = [Needs::Last(window), cx.stream.aof_needs()];
        cx.stream.lineage_mut().trim(self.replicas.readers().map(|(_, reader)| reader.needs()).chain(others));
        Some(window)
    }

    pub fn stored_bytes(&self, cx: &Context) -> u64 {
        let log = cx.stream.log();
        let readers = self.replicas.readers().filter(|(_, reader)| !reader.is_waiting() && !reader.has_lost_log());
        log.first_in_memory() - readers.map(|(_, reader)| reader.cursor()).fold(log.first(), u64::min)
    }
}
