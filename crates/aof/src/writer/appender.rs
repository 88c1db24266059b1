//! The open incremental file, the index of the stream in the files, and their sizes.

use crate::files::increment::{Batch, OpenIncrement};
use crate::format::error::AofError;
use crate::format::record::Position;
use crate::format::stream_index::StreamIndex;
use crate::writer::automatic_rewrites::Growth;
use crate::writer::progress::Progress;
use repl::Node;
use repl::mutants::{Mutant, breaks};
use std::path::PathBuf;

/// The pause between attempts to write to a full disk, milliseconds.
const RETRY_MS: i64 = 100;

/// The position to write down. A history that no other server knows needs none, so a standalone server's files equal those of Redis.
pub(super) fn position(node: &Node) -> Option<Position> {
    let (id, offset) = node.lineage().position()?;
    node.is_shared().then_some(Position { id, offset })
}

#[derive(Debug, Default)]
pub(super) struct Appender {
    increment: Option<OpenIncrement>,
    stream_index: StreamIndex,
    /// The size of the files before the open file, bytes.
    closed_bytes: u64,
    /// See [`Stats::base_bytes`](crate::Stats::base_bytes).
    base_bytes: u64,
    /// The replication offset of the data in the listed base.
    base_offset: u64,
    next_retry_ms: i64,
}

impl Appender {
    /// Continues the files that a load has read.
    pub fn resume(
        &mut self,
        increment: OpenIncrement,
        stream_index: StreamIndex,
        closed_bytes: u64,
        base_bytes: u64,
        base_offset: u64,
    ) {
        self.increment = Some(increment);
        self.stream_index = stream_index;
        self.closed_bytes = closed_bytes;
        self.base_bytes = base_bytes;
        self.base_offset = base_offset;
    }

    /// Gives the open file up.
    pub fn close(&mut self) {
        self.increment = None;
        self.next_retry_ms = 0;
        self.stream_index.clear();
    }

    /// A rewrite has made the next file, so the open one is complete.
    pub fn switch_to(&mut self, increment: Option<OpenIncrement>, stream_db: Option<usize>) {
        self.closed_bytes = self.size();
        self.begin_with(increment, stream_db);
    }

    /// A new file begins by selecting the database that the stream had selected at the base.
    pub fn begin_with(&mut self, increment: Option<OpenIncrement>, stream_db: Option<usize>) {
        self.increment = increment;
        if let Some(increment) = &mut self.increment
            && !breaks(Mutant::AofForgetsDatabase)
        {
            increment.select_first(stream_db);
        }
    }

    /// The manifest lists a new base.
    pub fn note_base(&mut self, bytes: u64, offset: u64) {
        self.closed_bytes = bytes;
        self.base_bytes = self.size();
        self.base_offset = offset;
    }

    #[inline]
    pub fn increment(&self) -> Option<&OpenIncrement> {
        self.increment.as_ref()
    }

    pub fn open_increment(&mut self) -> &mut OpenIncrement {
        self.increment.as_mut().expect("a complete append-only file has an open incremental file")
    }

    /// Whether the open file should get a mark of the present position, even without a change.
    pub fn lacks_mark(&self, node: &Node, is_last: bool) -> bool {
        let Some(increment) = &self.increment else { return false };

        // A restarted primary keeps its old id on disk until it uses the new one, so a second restart does not strand its replicas.
        let uses_id = is_last || increment.len() == 0 || node.is_replica() || node.replicas().has_readers();
        uses_id && increment.marked() != position(node)
    }

    /// Writes all unwritten changes. Returns `None` if there are none, or the file cannot take them now.
    pub fn append(
        &mut self,
        progress: &Progress,
        node: &Node,
        unix_s: Option<i64>,
        now_ms: i64,
    ) -> Option<Result<(), AofError>> {
        let increment = self.increment.as_mut()?;
        if progress.is_all_written() || now_ms < self.next_retry_ms {
            return None;
        }

        let id = position(node).map(|at| at.id);
        let from = progress.written().offset;
        let batch =
            Batch { log: node.log(), from, local: progress.local(), id, has_messages: node.is_shared(), unix_s };
        Some(increment.append(&batch, &mut self.stream_index))
    }

    pub fn delay_retry(&mut self, now_ms: i64) {
        self.next_retry_ms = now_ms + RETRY_MS;
    }

    pub fn retry_now(&mut self) {
        self.next_retry_ms = 0;
    }

    /// The size of the base and the incremental files, bytes.
    pub fn size(&self) -> u64 {
        self.closed_bytes + self.increment.as_ref().map_or(0, OpenIncrement::len)
    }

    #[inline]
    pub fn base_bytes(&self) -> u64 {
        self.base_bytes
    }

    pub fn base_offset(&self) -> u64 {
        self.base_offset
    }

    pub fn growth(&self) -> Growth {
        Growth { bytes: self.size(), base_bytes: self.base_bytes }
    }

    pub fn stream_index(&self) -> &StreamIndex {
        &self.stream_index
    }

    pub fn stream_index_mut(&mut self) -> &mut StreamIndex {
        &mut self.stream_index
    }

    /// The bytes of the stream in the files before the open one.
    pub fn old_stream_bytes(&self) -> u64 {
        self.stream_index.bytes_before(self.increment.as_ref().map(OpenIncrement::path))
    }

    /// Whether an old file can go if only so many bytes of the stream are wanted.
    pub fn has_surplus(&self, bytes: u64) -> bool {
        self.stream_index.has_surplus(bytes, self.increment.as_ref().map(OpenIncrement::path))
    }

    /// Forgets such files, and returns the old files that are still needed.
    pub fn trim(&mut self, bytes: u64) -> Vec<PathBuf> {
        self.stream_index.trim(bytes, self.increment.as_ref().map(OpenIncrement::path))
    }
}
