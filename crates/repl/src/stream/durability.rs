//! The append-only file as a reader of the log.
//!
//! ```text
//!   retained          first             released   unwritten      end
//!      │ in AOF files   │ in the log        │          │            │
//!      └────────────────┴───────────────────┴──────────┴────────────┘
//!       a partial resync may start anywhere │ replicas get none of this yet
//! ```
//! The members of a commit quorum get the bytes up to `unwritten`, so that they sync while their primary does.
//! While the append-only file is registered as a reader, a primary records its changes even without replicas.

use crate::stream::Stream;
use crate::stream::history::PsyncDecision;
use crate::stream::log::Needs;

/// The part of the log that the append-only file still needs, and the part of the stream that the files hold. All
/// fields are replication offsets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AofReader {
    /// The log keeps everything from here on in memory. `None` while no file is being written.
    pub unwritten: Option<u64>,
    /// Replicas are sent nothing from this offset on, except as [`crate::Node::set_settled`] allows. `None` does not
    /// hold them back.
    pub released: Option<u64>,
    /// The files hold the stream from here to at least the start of the log.
    pub retained: Option<u64>,
}

impl Stream {
    /// Registers, updates or removes the append-only file as a reader of the log.
    pub fn set_aof_reader(&mut self, reader: Option<AofReader>) {
        if reader.is_some() && !self.is_replica() && !self.lineage.is_recording() {
            self.begin_recording();
        }
        self.aof = reader.map(|reader| (reader, self.log().restarts()));
    }

    #[inline]
    pub fn has_aof_reader(&self) -> bool {
        self.aof.is_some()
    }

    /// The offsets of the append-only file as a reader of the log. They are all `None` if the log has restarted since
    /// they were reported.
    #[inline]
    pub fn aof_reader(&self) -> AofReader {
        self.aof.filter(|(_, restarts)| *restarts == self.log().restarts()).unwrap_or_default().0
    }

    pub fn aof_needs(&self) -> Needs {
        self.aof_reader().unwritten.map_or(Needs::Nothing, Needs::From)
    }

    /// The end of the part of the log that replicas may get.
    #[inline]
    pub fn released(&self) -> u64 {
        self.aof_reader().released.unwrap_or(self.offset())
    }

    /// The lowest offset from which the log or the files have the stream.
    pub fn first_resumable(&self) -> u64 {
        self.aof_reader().retained.unwrap_or(u64::MAX).min(self.log().first())
    }

    /// Answers `PSYNC id offset` from the log and the files.
    pub fn decide(&self, id: &[u8], offset: i64) -> PsyncDecision {
        match self.aof_reader().retained.filter(|first| *first < self.log().first() && self.lineage.has_backlog()) {
            Some(first) => self.lineage.history().decide(id, offset, Some((first, self.offset()))),
            None => self.lineage.decide(id, offset),
        }
    }

    /// Drops the log before `position` from memory, except the bytes that the append-only file has not written yet.
    pub fn stored(&mut self, position: u64) {
        self.lineage.stored(self.aof_reader().unwritten.map_or(position, |unwritten| unwritten.min(position)));
    }
}
