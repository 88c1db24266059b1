//! Turns one shard's stream into segments.
//!
//! ```text
//!   ───── sealed segments ─────┼── blocks in the draft ──┼── buffer ──┬─ half a command ─►
//!                            start                               boundary            received
//! ```
//!
//! Memory holds about one block. A longer command passes into the draft in pieces, which are truncated again if the link breaks.

use crate::format::framer::{Framer, Malformed};
use crate::format::name::{Name, Position, Scope, Segment};
use crate::format::object::{BLOCK_BYTES, MARK_MS, Mark, Writer};
use crate::mutants::{Mutant, breaks};
use crate::recording::settings::{Settings, ShardId};
use crate::recording::spool::{Draft, Lane, Spool};
use crate::recording::timeline::Timeline;
use repl::ReplicationId;

/// The maximum number of marks in a block.
const MARKS_MAX: usize = 4096;
/// A segment with this many stored bytes is sealed early, so that a fast stream does not need a large spool.
const SEGMENT_BYTES: u64 = 8 << 20;
/// A segment with only pings and Pub/Sub messages is sealed at this size. A restarted archiver must find the unsealed bytes in the server's
/// backlog.
const IDLE_BYTES_MAX: u64 = 128 << 10;

/// Records the stream of one history, and of the histories that continue it.
#[derive(Debug)]
pub(crate) struct Recorder {
    shard: ShardId,
    scope: Scope,
    id: ReplicationId,
    /// The first offset that the recorder has under the current replication ID.
    origin: u64,
    parent: Option<ReplicationId>,
    start: u64,
    boundary: u64,
    received: u64,
    /// A lower bound of the offset of the open segment's first write, if it has one. Only pings lie between `start` and this offset.
    first_write: Option<u64>,
    /// The open segment ends at the next boundary.
    is_overdue: bool,
    framer: Framer,
    timeline: Timeline,
    draft: Option<Draft>,
    /// The draft's checkpoint from before an incomplete command was written to it.
    before_half: Option<Writer>,
    buffer: Vec<u8>,
    marks: Vec<Mark>,
    db: Option<u32>,
    /// The size of all blocks so far.
    stored_bytes: u64,
    writes: u64,
    /// The boundary after the last unknown command, until `take_unknown` returns it.
    unknown: Option<Position>,
}

impl Recorder {
    /// Continues from a position that the archive has.
    pub(crate) fn new(shard: ShardId, settings: &Settings, at: Position, timeline: Timeline) -> Self {
        Self {
            shard,
            scope: settings.scope,
            id: at.id,
            origin: at.offset,
            parent: None,
            start: at.offset,
            boundary: at.offset,
            received: at.offset,
            first_write: None,
            is_overdue: false,
            framer: Framer::checking(settings.is_command),
            timeline,
            draft: None,
            before_half: None,
            buffer: Vec::new(),
            marks: Vec::new(),
            db: None,
            stored_bytes: 0,
            writes: 0,
            unknown: None,
        }
    }

    pub(crate) fn check_invariants(&self) {
        assert!([self.origin, self.start, self.boundary, self.received].is_sorted(), "the offsets are in order");
        let open = self.start..self.boundary;
        assert!(self.first_write.is_none_or(|first| open.contains(&first)), "the first write is in the open segment");
        assert!(self.marks.is_sorted_by_key(|mark| mark.end), "the marks are in order");
        assert!(self.marked_len() <= self.buffer.len(), "the marks are in the buffer");
        if self.before_half.is_some() {
            assert!(self.draft.is_some() && self.marks.is_empty(), "no whole command follows half a command");
        } else {
            let half_bytes = (self.buffer.len() - self.marked_len()) as u64;
            assert_eq!(half_bytes, self.received - self.boundary, "the buffer has all of the incomplete command");
            assert!(!self.is_overdue, "only half a command in the draft delays a seal");
        }
    }

    /// The size of the open segment's file.
    pub(crate) fn draft_bytes(&self) -> u64 {
        self.draft.as_ref().map_or(0, |draft| draft.checkpoint().written())
    }

    /// The end of the last whole command or transaction.
    pub(crate) fn position(&self) -> Position {
        Position { id: self.id, offset: self.boundary }
    }

    /// The end of the sealed segments.
    pub(crate) fn sealed(&self) -> Position {
        Position { id: self.id, offset: self.start }
    }

    /// All bytes up to here are in sealed segments, or are pings.
    pub(crate) fn settled_offset(&self) -> u64 {
        self.first_write.unwrap_or(self.boundary)
    }

    /// The size of all blocks so far, and a number that grows with each write.
    pub(crate) fn volume(&self) -> (u64, u64) {
        (self.stored_bytes, self.writes)
    }

    pub(crate) fn take_unknown(&mut self) -> Option<Position> {
        self.unknown.take()
    }

    pub(crate) fn is_overdue(&self) -> bool {
        self.is_overdue
    }

    /// Whether the draft holds a part of a command that has not ended.
    pub(crate) fn has_long_half(&self) -> bool {
        self.before_half.is_some()
    }

    /// A position that has the same data as `wanted`, and that the archive has or will have after the next seal. If only pings lie between
    /// the sealed segments and `wanted`, that position is the end of those segments.
    pub(crate) fn equivalent(&self, wanted: Position) -> Option<Position> {
        if wanted.id != self.id || !(self.origin..=self.boundary).contains(&wanted.offset) {
            return None;
        }
        let has_write = self.first_write.is_some_and(|first| first < wanted.offset);
        Some(Position { id: self.id, offset: if has_write { wanted.offset } else { wanted.offset.min(self.start) } })
    }

    /// Whether the stream has come as far as a primary's position.
    pub(crate) fn has_reached(&self, position: Position) -> bool {
        (position.id == self.id || breaks(Mutant::AnyHistoryIsProof)) && position.offset <= self.boundary
    }

    /// Records that the recorder has every write from before `asked_ms`.
    pub(crate) fn prove(&mut self, now_ms: i64, asked_ms: i64, spool: &mut Spool) {
        self.advance(now_ms, spool);
        // If the archiver has fallen behind during a long command, `advance` could not seal the segment yet.
        // Skip this proof then, or the period would wrongly count as timely.
        if !self.timeline.has_turned(now_ms) {
            self.timeline.prove(asked_ms);
            self.advance(now_ms, spool);
        }
    }

    /// Ends the segment if the archiver has fallen behind or has caught up.
    pub(crate) fn advance(&mut self, now_ms: i64, spool: &mut Spool) {
        if self.timeline.has_turned(now_ms) {
            self.seal(now_ms, spool);
        }
    }

    /// Ends the segment if it has a write.
    pub(crate) fn seal_writes(&mut self, now_ms: i64, spool: &mut Spool) {
        if self.first_write.is_some() || self.boundary - self.start >= IDLE_BYTES_MAX {
            self.seal(now_ms, spool);
        }
    }

    /// Takes bytes of the stream, and returns whether the primary asks for an acknowledgement.
    pub(crate) fn feed(&mut self, now_ms: i64, bytes: &[u8], spool: &mut Spool) -> Result<bool, Malformed> {
        assert!(bytes.len() <= BLOCK_BYTES, "a block must stay within its bound");
        self.advance(now_ms, spool);
        let progress = self.framer.feed(bytes)?;
        let (whole, half) = bytes.split_at(progress.boundary.unwrap_or(0));
        if !whole.is_empty() {
            self.buffer.extend_from_slice(whole);
            self.received += whole.len() as u64;
            if progress.has_write {
                self.first_write.get_or_insert(self.boundary);
                self.writes += 1;
            }
            self.boundary = self.received;
            if progress.has_unknown {
                self.unknown = Some(self.position());
            }
            self.marks.pop_if(|mark| mark.at_ms / MARK_MS == now_ms / MARK_MS);
            self.marks.push(Mark { end: self.buffer.len(), at_ms: now_ms });
            if self.before_half.take().is_some() || self.buffer.len() >= BLOCK_BYTES || self.marks.len() >= MARKS_MAX {
                self.flush_whole(spool);
            }
            if self.is_overdue || self.draft.as_ref().is_some_and(|draft| draft.checkpoint().written() >= SEGMENT_BYTES)
            {
                self.seal(now_ms, spool);
            }
        }
        self.buffer.extend_from_slice(half);
        self.received += half.len() as u64;
        if self.buffer.len() - self.marked_len() >= BLOCK_BYTES {
            self.flush_whole(spool);
            let draft = self.draft.get_or_insert_with(|| spool.draft());
            self.before_half.get_or_insert(draft.checkpoint());
            self.flush(self.buffer.len(), spool);
        }
        Ok(progress.wants_ack)
    }

    /// Drops the incomplete command after the link has broken. The server will send that command again.
    pub(crate) fn rewind(&mut self, now_ms: i64, spool: &mut Spool) {
        if let (Some(checkpoint), Some(draft)) = (self.before_half.take(), &mut self.draft)
            && !breaks(Mutant::HalfCommandStays)
        {
            spool.truncate(draft, checkpoint);
        }
        self.buffer.truncate(self.marked_len());
        self.received = self.boundary;
        self.framer.rewind();
        if self.is_overdue {
            self.seal(now_ms, spool);
        }
    }

    /// Continues the stream under a new replication ID. An empty segment that links the two IDs is sealed at once, so that a restart knows
    /// the new ID.
    pub(crate) fn fork(&mut self, now_ms: i64, id: ReplicationId, spool: &mut Spool) {
        assert_eq!(self.received, self.boundary, "a link begins at a boundary");
        if id != self.id && !breaks(Mutant::ForkKeepsId) {
            self.seal(now_ms, spool);
            (self.parent, self.id, self.origin) = (Some(self.id), id, self.boundary);
            self.seal(now_ms, spool);
        }
    }

    /// Ends the segment, and gives the later ones another scope.
    pub(crate) fn change_scope(&mut self, now_ms: i64, scope: Scope, spool: &mut Spool) {
        assert!(!self.has_long_half(), "the segment can end now");
        self.seal(now_ms, spool);
        self.scope = scope;

        // The last slots of other shards may still be on their way. Only a sample of the group proves that all
        // keys are here.
        if scope == Scope::Server {
            self.timeline = Timeline::new(now_ms);
        }
    }

    /// Ends the segment, or does so at the next boundary if the draft has half a command.
    pub(crate) fn seal(&mut self, now_ms: i64, spool: &mut Spool) {
        self.is_overdue = self.before_half.is_some();
        if self.is_overdue {
            return;
        }
        self.flush_whole(spool);
        let period = self.timeline.close(now_ms);
        if !period.is_timely && self.draft.is_none() && self.parent.is_none() {
            return;
        }
        let (scope, id, parent) = (self.scope, self.id, self.parent.take());
        let name = Name::Segment(Segment { period, scope, id, start: self.start, end: self.boundary, parent });
        let draft = self.draft.take().unwrap_or_else(|| spool.draft());
        spool.seal(draft, name, Lane::Shard(self.shard));
        (self.start, self.first_write) = (self.boundary, None);
    }

    fn marked_len(&self) -> usize {
        self.marks.last().map_or(0, |mark| mark.end)
    }

    fn flush_whole(&mut self, spool: &mut Spool) {
        if !self.marks.is_empty() {
            self.flush(self.marked_len(), spool);
            self.db = self.framer.db_at_boundary();
        }
    }

    fn flush(&mut self, len: usize, spool: &mut Spool) {
        let draft = self.draft.get_or_insert_with(|| spool.draft());
        let before = draft.checkpoint().written();
        spool.append(draft, |writer| writer.stream(self.db, &self.marks, &self.buffer[..len]));
        self.stored_bytes += draft.checkpoint().written() - before;
        // A new vector gives the memory back, which matters with many shards.
        self.buffer = self.buffer[len..].to_vec();
        self.marks.clear();
    }
}
