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

use crate::api::ReplicaId;
use crate::node::Node;
use crate::stream::history::Decision;
use crate::stream::log::Needs;

/// What the append-only file needs from the log and adds to it. All fields are replication offsets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AofReader {
    /// The log keeps everything from here on in memory. `None` while no file is being written.
    pub unwritten: Option<u64>,
    /// Replicas are sent nothing from this offset on, except as [`Node::set_settled`] allows. `None` does not hold them back.
    pub released: Option<u64>,
    /// The files hold the stream from here to at least the start of the log.
    pub retained: Option<u64>,
}

impl Node {
    /// Registers, updates or removes the reader.
    pub fn set_aof_reader(&mut self, reader: Option<AofReader>) {
        if reader.is_some() && !self.is_replica() && !self.lineage.is_recording() {
            let new = self.ids.fresh();
            self.lineage.begin_recording(new);
        }
        self.aof = reader.map(|reader| (reader, self.log().restarts()));
    }

    /// The offsets of the append-only file as a reader of the log. They are all `None` if the log has restarted since they were reported.
    pub(crate) fn aof_reader(&self) -> AofReader {
        self.aof.filter(|(_, restarts)| *restarts == self.log().restarts()).unwrap_or_default().0
    }

    pub(crate) fn aof_needs(&self) -> Needs {
        self.aof_reader().unwritten.map_or(Needs::Nothing, Needs::From)
    }

    /// The end of the part of the log that replicas may get.
    #[inline]
    pub fn released(&self) -> u64 {
        self.aof_reader().released.unwrap_or(self.offset())
    }

    /// Says whether this server leads a commit quorum whose last record is committed. Its members then get what is written and not yet
    /// synced. If a power loss takes those bytes from this server, an election decides about them. Any other replica would keep them.
    #[inline]
    pub fn set_settled(&mut self, is_settled: bool) {
        self.is_settled = is_settled;
    }

    /// The end of the part of the log that this replica may get.
    #[inline]
    pub(crate) fn released_to(&self, replica: ReplicaId) -> u64 {
        let AofReader { released, unwritten, .. } = self.aof_reader();
        let Some(released) = released else { return self.offset() };
        let is_member = || self.replicas.contacts.get(&replica).is_some_and(|contact| contact.is_member);
        match unwritten {
            Some(written) if written > released && self.is_settled && is_member() => written,
            Some(_) | None => released,
        }
    }

    /// The lowest offset from which the log or the files have the stream.
    pub fn first_resumable(&self) -> u64 {
        self.aof_reader().retained.unwrap_or(u64::MAX).min(self.log().first())
    }

    /// Answers `PSYNC id offset` from the log and the files.
    pub fn decide(&self, id: &[u8], offset: i64) -> Decision {
        match self.aof_reader().retained.filter(|first| *first < self.log().first() && self.lineage.has_backlog()) {
            Some(first) => self.history().decide(id, offset, Some((first, self.offset()))),
            None => self.lineage.decide(id, offset),
        }
    }

    /// Counts how often the data changed in a way that the log does not show, as in a full sync. A copy of the log is useless beyond such a
    /// gap.
    pub fn gaps(&self) -> u64 {
        self.log().restarts() + self.unlogged_changes
    }

    /// Whether another server may know this history: this server has had a replica or a primary, or has loaded a position.
    pub fn is_shared(&self) -> bool {
        self.is_shared
    }

    /// A replica reports that its append-only file is synced up to `offset` (`REPLCONF ACK … FACK offset`).
    pub fn acknowledge_fsync(&mut self, replica: ReplicaId, offset: u64) {
        let end = self.offset();
        if let Some(replica) = self.replicas.table.get_mut(&replica) {
            replica.acknowledge_fsync(offset.min(end));
        }
    }
}
