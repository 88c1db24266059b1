//! A server's role, the history that its data belongs to, and the stream of that history.
//!
//! The role, the replication IDs, the offset, the backlog and whether the data matches the offset must change together.
//! If every caller set them by hand, one forgotten assignment would let a replica resume from data that it does not
//! have.
//!
//! ```text
//!   transition        from                                  to
//!   new                                                     Unrecorded
//!   begin_recording   Unrecorded                            Primary
//!   stop_recording    Primary                               Unrecorded
//!   follow            Unrecorded                            Replica, unknown
//!                     Primary                               Replica, known
//!   restore, adopt    Unrecorded, Replica; Replica          Replica, known
//!   continue_as       Replica, known                        Replica, known
//!   lose_data         Replica                               Replica, unknown
//!   drop_data         Replica                               Replica, missing
//!   promote           Replica, known or unknown             Primary
//! ```
//! Data is *known* if it is exactly the result of the first `offset` bytes of the history. Only known data has a
//! [position], which goes into data files and into `PSYNC`, and only known data can be the base of another server's
//! partial resync. Data is *missing* from the moment a full sync drops it until a full sync has succeeded, however many
//! attempts that takes. Whatever the server holds meanwhile is neither saved nor served.
//!
//! Limits: this module does not refuse the replicas of a replica whose data is unknown. The node refuses them because
//! its link is down.
//!
//! [position]: Lineage::position

use crate::mutants::{Mutant, breaks};
use crate::stream::history::{History, PsyncDecision, ReplicationId};
use crate::stream::log::{Log, Needs};
use alloc::vec::Vec;

/// The buffer of a longer transaction is given back, so that a replica does not keep the memory of its longest one.
const TRANSACTION_BYTES_KEPT: usize = 64 << 10;

/// The state of a replica's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Data {
    /// Exactly the result of the first `offset` bytes of the history.
    Known,
    /// Data that may differ from what the offset says.
    Unknown,
    /// No data: it was dropped for a full sync that has not finished.
    Missing,
}

/// The server's role, which decides what enters the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DataRole {
    /// A primary whose changes are not recorded, since nobody follows it: the data has no position.
    Unrecorded,
    /// A primary whose changes are recorded in the log.
    Primary,
    /// A replica: the log holds what its primary has sent.
    Replica(Data),
}

/// A server's role, its replication IDs and its replication log, which change only together.
#[derive(Debug)]
pub struct Lineage {
    role: DataRole,
    history: History,
    log: Log,
    /// The bytes that a replica has received of an unfinished transaction. They are neither in the data nor in the log
    /// yet.
    transaction: Vec<u8>,
}

impl Lineage {
    /// A primary that has had no replica yet. `id` is its replication ID until it begins to record.
    pub fn new(id: ReplicationId) -> Self {
        Self { role: DataRole::Unrecorded, history: History::new(id), log: Log::default(), transaction: Vec::new() }
    }

    /// The replication IDs.
    pub fn history(&self) -> &History {
        &self.history
    }

    /// The stream of the history as far back as it is kept.
    pub fn log(&self) -> &Log {
        &self.log
    }

    /// The replication offset: how many bytes of the stream the data reflects.
    #[inline]
    pub fn offset(&self) -> u64 {
        self.log.end()
    }

    /// Whether the server is a replica.
    pub fn is_replica(&self) -> bool {
        matches!(self.role, DataRole::Replica(_))
    }

    /// Whether the caller must pass clients' changes to [`Lineage::record`].
    pub fn is_recording(&self) -> bool {
        self.role == DataRole::Primary
    }

    /// Whether there is a backlog from which replicas may resume.
    pub fn has_backlog(&self) -> bool {
        match self.role {
            DataRole::Unrecorded => false,
            DataRole::Primary => true,
            DataRole::Replica(data) => data == Data::Known,
        }
    }

    /// Whether there is no data to save or to serve, because it was dropped for a full sync that has not finished.
    pub fn is_missing(&self) -> bool {
        self.role == DataRole::Replica(Data::Missing)
    }

    /// The replication ID and the offset of the data, or `None` if the data is not known to match them.
    pub fn position(&self) -> Option<(ReplicationId, u64)> {
        self.has_backlog().then(|| (self.history.id, self.offset()))
    }

    /// Whether the data is known to be part of the history `id`.
    pub fn is_of(&self, id: ReplicationId) -> bool {
        self.position().is_some_and(|(own, _)| own == id)
    }

    /// Whether the data contains the first `offset` bytes of the history `id`.
    pub fn holds(&self, id: &[u8], offset: u64) -> bool {
        let History { id: own, second_id, second_offset, .. } = self.history;
        let is_current = id == own.as_str().as_bytes() && offset <= self.offset();
        let is_earlier = id == second_id.as_str().as_bytes() && i128::from(offset) < i128::from(second_offset);
        self.has_backlog() && (is_current || is_earlier)
    }

    /// Answers `PSYNC id offset`.
    pub fn decide(&self, id: &[u8], offset: i64) -> PsyncDecision {
        self.history.decide(id, offset, self.has_backlog().then(|| (self.log.first(), self.log.end())))
    }

    /// Bytes of a transaction that has not ended.
    pub fn transaction_len(&self) -> usize {
        self.transaction.len()
    }

    /// Restores the position of a loaded data file, as if the server were a replica at that offset. The caller sets the
    /// real role next, with [`Lineage::follow`] or [`Lineage::promote`].
    pub fn restore(&mut self, id: ReplicationId, offset: u64) {
        assert!(self.role != DataRole::Primary, "a primary whose changes are recorded takes no data from a file");
        self.become_replica_at(id, offset);
        self.check();
    }

    /// Begins to record a primary's changes, before its first replica is served. The earlier changes are in no log, so
    /// the data gets a new replication ID. Returns whether this call began the recording.
    pub fn begin_recording(&mut self, id: ReplicationId) -> bool {
        if self.role != DataRole::Unrecorded {
            return false;
        }
        self.role = DataRole::Primary;
        if !breaks(Mutant::UnrecordedKeepsName) {
            self.history = History::new(id);
        }
        self.log.restart(self.log.end());
        self.check();
        true
    }

    /// Stops recording the changes of a primary without replicas. No replica can resume from here, so the data gets a
    /// new replication ID.
    pub fn stop_recording(&mut self, id: ReplicationId) {
        assert!(self.role == DataRole::Primary, "only a primary records");
        self.role = DataRole::Unrecorded;
        if !breaks(Mutant::UnrecordedKeepsName) {
            self.history = History::new(id);
        }
        self.log.restart(self.log.end());
        self.check();
    }

    /// Appends a primary's changes to the log, encoded as its replicas get them.
    pub fn record(&mut self, bytes: &[u8]) {
        assert!(self.role == DataRole::Primary, "only a primary whose changes are recorded has a stream of its own");
        self.log.push(bytes);
    }

    /// Makes the server a replica, or switches it to another primary. Recorded data stays known, because it may be a
    /// prefix of the primary's data.
    pub fn follow(&mut self) {
        self.role = DataRole::Replica(self.data_as_replica());
        self.transaction.clear();
        self.check();
    }

    /// The state of the data once the server follows a primary. Unrecorded changes have no offset.
    fn data_as_replica(&self) -> Data {
        if breaks(Mutant::UnrecordedIsKnown) && self.role == DataRole::Unrecorded {
            return Data::Known;
        }
        match self.role {
            DataRole::Unrecorded => Data::Unknown,
            DataRole::Primary => Data::Known,
            DataRole::Replica(data) => data,
        }
    }

    /// Takes the bytes of a command from the primary, which has run or is queued in a transaction.
    #[inline]
    pub fn receive(&mut self, bytes: &[u8], in_transaction: bool) {
        assert!(self.role == DataRole::Replica(Data::Known), "a stream continues known data");
        if breaks(Mutant::HalfTransaction) {
            return self.log.push(bytes);
        }
        if in_transaction {
            self.transaction.extend_from_slice(bytes);
            return;
        }
        if !self.transaction.is_empty() {
            self.log.push(&self.transaction);
            self.transaction.clear();
            self.transaction.shrink_to(TRANSACTION_BYTES_KEPT);
        }
        self.log.push(bytes);
    }

    /// The link to the primary is gone. A transaction that has not ended will be sent again.
    pub fn lose_link(&mut self) {
        if !breaks(Mutant::CutTransactionStays) {
            self.transaction.clear();
        }
    }

    /// Marks a replica's data as unknown: it may no longer match the offset, for example after a broken stream.
    pub fn lose_data(&mut self) {
        assert!(self.is_replica(), "a primary's data is what it says it is");
        if !self.is_missing() {
            self.role = DataRole::Replica(Data::Unknown);
        }
        self.transaction.clear();
        self.check();
    }

    /// Marks a replica's data as missing: it is dropped for a full sync that has not finished.
    pub fn drop_data(&mut self) {
        assert!(self.is_replica(), "only a replica takes another server's data");
        self.role = DataRole::Replica(Data::Missing);
        self.transaction.clear();
        self.check();
    }

    /// Gives up waiting for the full sync that was to replace the dropped data. The server continues with what it has.
    pub fn accept_missing(&mut self) {
        assert!(self.is_missing(), "only dropped data is missing");
        self.role = DataRole::Replica(Data::Unknown);
    }

    /// A full sync has finished: the data is at `offset` of the history `id`.
    pub fn adopt(&mut self, id: ReplicationId, offset: u64) {
        assert!(self.is_replica(), "only a replica takes another server's data");
        self.become_replica_at(id, offset);
        self.check();
    }

    /// The primary has granted a partial resync, possibly under a new replication ID. Returns whether the ID has
    /// changed.
    pub fn continue_as(&mut self, id: Option<ReplicationId>) -> bool {
        assert!(self.role == DataRole::Replica(Data::Known), "a partial resync continues known data");
        let renamed = id.filter(|new| *new != self.history.id);
        if let Some(new) = renamed {
            self.history.shift(new, self.log.end());
        }
        self.check();
        renamed.is_some()
    }

    /// Promotes the replica to a primary with the new replication ID `id`. If the data was known, the old ID is
    /// returned, and replicas that are not ahead of this server may resume under that old ID.
    pub fn promote(&mut self, id: ReplicationId) -> Option<ReplicationId> {
        let DataRole::Replica(data) = self.role else { panic!("only a replica can be promoted") };
        assert!(data != Data::Missing, "a primary has data");
        let known = data == Data::Known;
        let old = known.then_some(self.history.id);
        let id = self.id_after_promotion(id);
        if known {
            self.history.shift(id, self.log.end());
        } else {
            self.history = History::new(id);
        }
        self.role = DataRole::Primary;
        self.transaction.clear();
        self.check();
        old
    }

    /// A promoted replica takes a new replication ID, because the old primary may write other bytes under the old one.
    fn id_after_promotion(&self, fresh: ReplicationId) -> ReplicationId {
        if breaks(Mutant::PromotedKeepsName) {
            return self.history.id;
        }
        fresh
    }

    /// Takes a new replication ID and forgets the old IDs, so no replica can resume.
    pub fn rename(&mut self, id: ReplicationId) {
        self.history = History::new(id);
        self.check();
    }

    /// Notes that a command of the log begins at this offset.
    #[inline]
    pub fn note_boundary(&mut self, offset: u64) {
        self.log.note_boundary(offset);
    }

    /// Takes the last bytes of the stream from a file, into an empty log. A command begins at the offset `boundary`.
    pub fn receive_backlog(&mut self, backlog: &[u8], boundary: Option<u64>) {
        self.receive(backlog, false);
        if let Some(boundary) = boundary {
            self.log.note_boundary(boundary);
        }
    }

    /// Drops the part of the log that no reader needs.
    pub fn trim(&mut self, readers: impl Iterator<Item = Needs>) {
        self.log.trim(readers);
    }

    /// Drops the log before `position` from memory, because that part is stored elsewhere.
    pub fn stored(&mut self, position: u64) {
        self.log.stored(position);
    }

    fn become_replica_at(&mut self, id: ReplicationId, offset: u64) {
        self.role = DataRole::Replica(Data::Known);
        self.history = History::new(id);
        self.log.restart(offset);
        self.transaction.clear();
    }

    /// Checks the invariants that hold after every transition.
    fn check(&self) {
        assert!(self.transaction.is_empty() || self.is_replica(), "only a replica has a transaction of its primary");
        let second = self.history.second_offset;
        assert!(
            second <= self.log.end() as i64 + 1,
            "the second id covers {second} bytes of a stream of {}",
            self.log.end()
        );
        assert!(
            (second < 0) == (self.history.second_id == ReplicationId::NONE),
            "a second id and its end come together"
        );
    }
}

#[cfg(test)]
#[path = "lineage_tests.rs"]
mod tests;
