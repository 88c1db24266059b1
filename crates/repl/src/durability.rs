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
use crate::history::Decision;
use crate::log::Needs;
use crate::node::Node;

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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Event, Feed, PsyncAnswer, ReplicationId, Settings};
    use alloc::{vec, vec::Vec};

    const OLD: &[u8] = &[b'1'; 40];
    const REPLICA: ReplicaId = ReplicaId { number: 1, slot: 0 };

    fn restarted(offset: u64, backlog: &[u8]) -> Node {
        let mut node = Node::new([7; 20], Settings::default());
        node.restore_with_backlog(ReplicationId::parse(OLD).unwrap(), offset, backlog, None);
        node.begin_to_serve(0);
        node
    }

    fn sent(node: &mut Node) -> Vec<u8> {
        let mut bytes = Vec::new();
        node.feed(REPLICA, true, 1000, &mut bytes);
        bytes
    }

    #[test]
    fn a_replica_gets_the_recovered_backlog_and_then_only_what_is_released() {
        let mut node = restarted(100, b"abc");
        assert!(matches!(node.psync(0, REPLICA, "::1", OLD, 99), Ok(PsyncAnswer::Continue(_))));
        node.record(b"defg");
        node.set_aof_reader(Some(AofReader { released: Some(101), ..AofReader::default() }));
        assert_eq!(sent(&mut node), b"bcd");
        assert_eq!(node.next_due(None, true), None);
        node.set_aof_reader(None);
        assert_eq!(sent(&mut node), b"efg");
    }

    #[test]
    fn only_a_member_of_a_settled_quorum_gets_what_is_written_and_not_synced() {
        for (is_member, is_settled, expected) in [(true, true, "def"), (false, true, "d"), (true, false, "d")] {
            let mut node = restarted(100, b"");
            assert!(matches!(node.psync(0, REPLICA, "::1", OLD, 101), Ok(PsyncAnswer::Continue(_))));
            node.record(b"defg");
            node.contact_mut(REPLICA, "").is_member = is_member;
            node.set_settled(is_settled);
            node.set_aof_reader(Some(AofReader { released: Some(101), unwritten: Some(103), retained: None }));
            assert_eq!(sent(&mut node), expected.as_bytes());
            assert_eq!(node.next_due(None, true), None);
        }
    }

    #[test]
    fn a_replica_that_is_served_from_files_is_not_cut_off_for_their_size() {
        let mut node = restarted(1 << 40, b"");
        node.set_aof_reader(Some(AofReader { retained: Some(10), ..AofReader::default() }));
        assert!(matches!(node.decide(OLD, 10), Decision::FullResync(_)));
        assert!(matches!(node.psync(0, REPLICA, "::1", OLD, 11), Ok(PsyncAnswer::Continue(_))));
        node.begin_feeding(0, 0);
        assert!(!node.actions.contains(&crate::Action::CutOff(REPLICA)));
        assert_eq!(node.feed(REPLICA, true, 50, &mut Vec::new()), Feed::Stored { position: 10, len: 50 });
    }

    #[test]
    fn unwritten_bytes_stay_in_memory_without_any_replica() {
        let mut node = Node::new([7; 20], Settings { backlog_ttl_ms: 1, ..Settings::default() });
        node.set_aof_reader(Some(AofReader { unwritten: Some(0), ..AofReader::default() }));
        node.record(&vec![0; 3 << 20]);
        node.trim();
        node.stored(1 << 20);
        for second in 1..5 {
            node.handle(second * 1000, Event::Tick);
        }
        assert_eq!((node.log().first_in_memory(), node.lineage().is_recording()), (0, true));
        node.follow(5000, "primary".into(), 6379);
        assert_eq!(node.lineage().position(), None, "no other server knows this history");
    }
}
