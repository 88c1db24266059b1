//! How far the changes have come on their way to the disk, and which replies may leave.
//!
//! ```text
//!   synced ≤ written ≤ seen
//! ```

use crate::writer::api::{CommitSeq, Verdict};
use repl::mutants::{Mutant, breaks};
use std::ops::Range;

/// All changes up to a sequence number, and the replication offset at that moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Point {
    pub seq: CommitSeq,
    pub offset: u64,
}

#[derive(Debug, Default)]
pub(super) struct Progress {
    seen: Point,
    written: Point,
    synced: Point,
    /// Unwritten commands that are not in the stream, each with the offset where it ran.
    local: Vec<(u64, Vec<u8>)>,
    unsynced_since_ms: Option<i64>,
    /// Replies up to this sequence number no longer wait.
    decided: CommitSeq,
    /// The sequence numbers whose replies the last failure refused.
    refused: Range<CommitSeq>,
}

impl Progress {
    #[inline]
    pub fn seen(&self) -> Point {
        self.seen
    }

    #[inline]
    pub fn written(&self) -> Point {
        self.written
    }

    #[inline]
    pub fn synced(&self) -> Point {
        self.synced
    }

    #[inline]
    pub fn is_all_written(&self) -> bool {
        self.written == self.seen
    }

    #[inline]
    pub fn decided(&self) -> CommitSeq {
        self.decided
    }

    #[inline]
    pub fn local(&self) -> &[(u64, Vec<u8>)] {
        &self.local
    }

    #[inline]
    pub fn check_invariants(&self) {
        assert!(self.synced.seq <= self.written.seq && self.written.seq <= self.seen.seq);
    }

    /// The files hold everything up to this offset, and are synced.
    pub fn resume_at(&mut self, offset: u64) {
        self.seen.offset = offset;
        self.skip_to_end();
        self.note_sync(self.seen, None);
    }

    /// The log has reached `offset`. The `local` commands are drained.
    #[inline]
    pub fn note_change(&mut self, offset: u64, local: &mut Vec<(u64, Vec<u8>)>, now_ms: i64) {
        self.seen = Point { seq: CommitSeq(self.seen.seq.0 + 1), offset };
        self.local.append(local);
        self.unsynced_since_ms.get_or_insert(now_ms);
    }

    /// The changes so far are in the open file, or will be in the next base.
    #[inline]
    pub fn skip_to_end(&mut self) {
        self.written = self.seen;
        self.local.clear();
    }

    /// A sync has made `covered` durable. The first later change arrived at `uncovered_since_ms`.
    pub fn note_sync(&mut self, covered: Point, uncovered_since_ms: Option<i64>) {
        self.synced = covered;
        self.unsynced_since_ms = uncovered_since_ms;
    }

    /// How long the oldest unsynced change has waited.
    #[inline]
    pub fn unsynced_ms(&self, now_ms: i64) -> i64 {
        self.unsynced_since_ms.map_or(0, |since_ms| now_ms - since_ms)
    }

    /// Counts that wait from now.
    #[inline]
    pub fn restart_wait(&mut self, now_ms: i64) {
        self.unsynced_since_ms = self.unsynced_since_ms.map(|_| now_ms);
    }

    #[inline]
    pub fn release_replies(&mut self, up_to: Point) {
        self.decided = self.decided.max(up_to.seq);
    }

    pub fn refuse_waiting_replies(&mut self) {
        if self.decided < self.seen.seq && !breaks(Mutant::AofFailureAcknowledges) {
            // Later replies get a sequence number outside the refused range.
            self.seen.seq.0 += 1;
            self.refused = CommitSeq(self.decided.0 + 1)..self.seen.seq;
            self.decided = self.seen.seq;
        }
    }

    #[inline]
    pub fn verdict(&self, seq: CommitSeq) -> Verdict {
        if self.refused.contains(&seq) {
            Verdict::Refuse
        } else if seq <= self.decided {
            Verdict::Send
        } else {
            Verdict::Wait
        }
    }
}
