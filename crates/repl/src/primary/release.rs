//! How much of the log each kind of reader may get: only what is synced, or committed, or written.

use crate::api::ReplicaId;
use crate::primary::replicas::Replicas;
use crate::stream::Stream;
use crate::stream::durability::AofReader;

/// The part of the stream that every later primary will have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Committed {
    /// There is no commit quorum, so every write counts as committed.
    #[default]
    All,
    /// A majority has everything before this offset.
    UpTo(u64),
    /// The server belongs to a commit quorum, and either is not its primary or has committed nothing yet.
    Unknown,
}

/// What the commit quorum has reported about the stream.
#[derive(Debug, Default)]
pub struct Release {
    committed: Committed,
    /// See [`crate::Node::set_settled`].
    is_settled: bool,
}

impl Release {
    #[inline]
    pub fn committed(&self) -> Committed {
        self.committed
    }

    #[inline]
    pub fn set_committed(&mut self, committed: Committed) {
        self.committed = committed;
    }

    #[inline]
    pub fn set_settled(&mut self, is_settled: bool) {
        self.is_settled = is_settled;
    }

    /// The end of the part of the log that archivers may get, if they may get anything.
    #[inline]
    pub fn archivable(&self, stream: &Stream) -> Option<u64> {
        match self.committed {
            Committed::All => Some(stream.released()),
            Committed::UpTo(offset) => Some(offset.min(stream.released())),
            Committed::Unknown => None,
        }
    }

    /// The end of the part of the log that this replica may get.
    #[inline]
    pub fn end_for_replica(&self, stream: &Stream, replicas: &Replicas, replica: ReplicaId) -> u64 {
        let AofReader { released, unwritten, .. } = stream.aof_reader();
        let Some(released) = released else { return stream.offset() };
        let is_member = || replicas.contact(replica).is_some_and(|contact| contact.is_member);
        match unwritten {
            Some(written) if written > released && self.is_settled && is_member() => written,
            Some(_) | None => released,
        }
    }
}
