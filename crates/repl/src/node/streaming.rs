//! The node's calls for the stream: the bytes that enter it, and the replicas, archivers and files that read it.

use crate::api::ReplicaId;
use crate::mutants::{Mutant, breaks};
use crate::node::Node;
use crate::primary::archivers::{ArchiveLag, BaseAge};
use crate::primary::contact::Contact;
use crate::primary::feeding::Feed;
use crate::primary::formats;
use crate::primary::full_syncs::Transfer;
use crate::primary::psync::PsyncAnswer;
use crate::primary::refusal::PsyncError;
use crate::primary::release::Committed;
use crate::primary::replicas::Replicas;
use crate::stream::durability::AofReader;
use crate::stream::history::{History, PsyncDecision};
use crate::stream::lineage::Lineage;
use crate::stream::log::Log;
use alloc::vec::Vec;
use base::kind::Feature;

/// The stream, and what enters it.
impl Node {
    /// The role, the history and the log of the data.
    pub fn lineage(&self) -> &Lineage {
        self.cx.stream.lineage()
    }

    /// The replication IDs of the data.
    pub fn history(&self) -> &History {
        self.lineage().history()
    }

    /// The stream as far back as it is kept.
    #[inline]
    pub fn log(&self) -> &Log {
        self.cx.stream.log()
    }

    /// The replication offset.
    #[inline]
    pub fn offset(&self) -> u64 {
        self.cx.stream.offset()
    }

    /// Counts how often the data changed in a way that the log does not show, as in a full sync. A copy of the log is
    /// useless beyond such a gap.
    pub fn gaps(&self) -> u64 {
        self.cx.stream.gaps()
    }

    /// Whether another server may know this history: this server has had a replica or a primary, or has loaded a
    /// position.
    pub fn is_shared(&self) -> bool {
        self.cx.stream.is_shared()
    }

    /// Takes a new replication ID and forgets the old IDs, so no replica can resume.
    pub fn rename_history(&mut self) {
        self.cx.stream.rename();
    }

    /// Sets whether a long change, such as a script, is under way. The change is in the log only when it ends, so until
    /// then no replica counts as caught up.
    pub fn note_change(&mut self, is_changing: bool) {
        self.cx.stream.set_changing(is_changing);
    }

    /// Appends changes to the log, encoded as replicas get them. Call this only while [`crate::Lineage::is_recording`].
    #[inline]
    pub fn record(&mut self, bytes: &[u8]) {
        self.cx.stream.lineage_mut().record(bytes);
    }

    /// Appends a heartbeat before the next one is due, unless that would delay a failover.
    pub fn append_heartbeat(&mut self) {
        self.as_primary.append_heartbeat(&mut self.cx, self.failover.holds_heartbeats());
    }

    /// Sets whether the server sends no heartbeats.
    pub fn withhold_heartbeats(&mut self, withholds: bool) {
        self.as_primary.withhold_heartbeats(withholds);
    }

    /// Asks the replicas to acknowledge at once, because somebody waits for them to catch up.
    pub fn ask_replicas(&mut self) {
        self.as_primary.ask_replicas(&mut self.cx);
    }

    /// Takes the bytes of a command from the primary, which has run or is queued in a transaction. They are forwarded
    /// unchanged to this server's own replicas. A transaction's bytes are held until it ends, so that a snapshot or a
    /// new link can always begin at the log's end.
    #[inline]
    pub fn receive(&mut self, bytes: &[u8], in_transaction: bool) {
        self.cx.stream.lineage_mut().receive(bytes, in_transaction);
    }

    /// Notes that bytes have arrived from the primary, which restarts `repl-timeout`.
    #[inline]
    pub fn heard(&mut self, now_ms: i64) {
        self.as_replica.hear(now_ms);
    }

    /// Bytes of the primary's stream have arrived, and have not run yet.
    #[inline]
    pub fn stream_arrived(&mut self, now_ms: i64, bytes: u64) {
        self.as_replica.stream_arrived(&self.cx, now_ms, bytes);
    }

    /// The offset up to which the stream has arrived. It is beyond [`Node::offset`] while a command is incomplete.
    pub fn arrived_offset(&self) -> u64 {
        self.as_replica.arrived_offset(&self.cx)
    }

    /// Notes a heartbeat that the primary wrote `age_ms` ago.
    pub fn heartbeat(&mut self, now_ms: i64, age_ms: i64) {
        self.as_replica.heartbeat(now_ms, age_ms);
    }
}

/// How much of the stream is kept, and how much is released to readers.
impl Node {
    /// Registers, updates or removes the append-only file as a reader of the log.
    pub fn set_aof_reader(&mut self, reader: Option<AofReader>) {
        self.cx.stream.set_aof_reader(reader);
    }

    /// The end of the part of the log that replicas may get.
    #[inline]
    pub fn released(&self) -> u64 {
        self.cx.stream.released()
    }

    /// Sets whether this server leads a commit quorum whose last record is committed. The members then get bytes that
    /// are written but not yet synced: if this server loses those bytes in a power failure, an election decides whether
    /// they survive. Other replicas wait for the sync, because they would keep such bytes in any case.
    #[inline]
    pub fn set_settled(&mut self, is_settled: bool) {
        self.as_primary.release_mut().set_settled(is_settled);
    }

    /// Sets how much of the stream is committed. The value must be current when a client asks for the stream, when a
    /// transfer begins, and when readers are fed.
    #[inline]
    pub fn set_committed(&mut self, committed: Committed) {
        self.as_primary.release_mut().set_committed(committed);
    }

    /// The lowest offset from which the log or the files have the stream.
    pub fn first_resumable(&self) -> u64 {
        self.cx.stream.first_resumable()
    }

    /// Drops the part of the log that neither the backlog nor a reader needs. Call this after each batch, so that a
    /// burst of writes does not stay in memory. Returns the size of the backlog, or `None` if the log is no longer than
    /// that.
    pub fn trim(&mut self) -> Option<u64> {
        self.as_primary.trim(&mut self.cx)
    }

    /// Drops the log before `position` from memory, because that part is on the disk.
    pub fn stored(&mut self, position: u64) {
        self.cx.stream.stored(position);
    }

    /// Bytes of the stream that are kept for replicas on the disk only: spilled from the log, or still to be read from
    /// the append-only file.
    pub fn stored_bytes(&self) -> u64 {
        self.as_primary.stored_bytes(&self.cx)
    }

    /// Sets whether the driver can move the older part of the log to the disk. Until that is set, the output limits
    /// apply to all replicas.
    pub fn set_can_spill(&mut self, can_spill: bool) {
        self.as_primary.lag_mut().set_can_spill(can_spill);
    }

    /// Sets the size of the append-only file's base. The default of `repl-backlog-disk-size` grows with that size.
    pub fn set_base_bytes(&mut self, bytes: u64) {
        self.as_primary.lag_mut().set_base_bytes(bytes);
    }

    /// How fast the stream has grown in the last few seconds, bytes per second.
    pub fn written_bytes_per_s(&self) -> u64 {
        self.as_primary.lag().written_bytes_per_s()
    }
}

/// Clients that become readers.
impl Node {
    /// This server's replicas.
    #[inline]
    pub fn replicas(&self) -> &Replicas {
        self.as_primary.replicas()
    }

    /// Disconnects the replicas that wait for a snapshot, so that they judge this server by a new handshake.
    pub fn close_waiting_replicas(&mut self) {
        self.as_primary.replicas().close_waiting(&mut self.cx);
    }

    /// What a client has announced with `REPLCONF`. `seen_ip` is the address that the client connects from.
    pub fn contact_mut(&mut self, client: ReplicaId, seen_ip: &str) -> &mut Contact {
        self.as_primary.replicas_mut().ensure_contact(client, seen_ip)
    }

    /// Sets whether a client is a member in a standby site. A standby gets only committed data, slows no writer and
    /// never takes over.
    pub fn set_standby(&mut self, client: ReplicaId, is_standby: bool) {
        self.as_primary.replicas_mut().set_standby(client, is_standby);
    }

    /// A client's connection is gone.
    pub fn forget_client(&mut self, client: ReplicaId) {
        self.as_primary.replicas_mut().forget(client);
    }

    /// Whether this server can serve replicas. A replica whose link is down does not know whether its data still
    /// matches its primary's.
    ///
    /// # Errors
    /// If this server is a replica whose link is down.
    pub fn can_serve_replicas(&self) -> Result<(), PsyncError> {
        if breaks(Mutant::ServeWithoutLink) {
            return Ok(());
        }
        if self.is_replica() && !self.is_linked() { Err(PsyncError::NoPrimaryLink) } else { Ok(()) }
    }

    /// Answers `PSYNC id offset` from the log and the files.
    pub fn decide(&self, id: &[u8], offset: i64) -> PsyncDecision {
        self.cx.stream.decide(id, offset)
    }

    /// Checks that the client can load a snapshot with `feature`, which old servers lack. Call this before
    /// [`Node::psync`] while the data has the feature.
    ///
    /// # Errors
    /// If the client needs a full sync, and cannot load it or has repeatedly failed to load it.
    pub fn check_format(
        &mut self,
        now_ms: i64,
        client: ReplicaId,
        feature: Feature,
        id: &[u8],
        offset: i64,
        may_defer: bool,
    ) -> Result<(), PsyncError> {
        if matches!(self.decide(id, offset), PsyncDecision::Continue { .. }) {
            return Ok(());
        }

        let is_deferred = may_defer || self.can_serve_replicas().is_err();
        self.as_primary.check_format(&mut self.cx, now_ms, client, feature, is_deferred)
    }

    /// Call when the stream first has a command for `feature`. Logs one warning for each replica that may not know the
    /// feature.
    pub fn warn_of_old_replicas(&mut self, feature: Feature) {
        formats::warn_of_old_replicas(&mut self.cx, self.as_primary.replicas_mut(), feature);
    }

    /// Answers a client's `PSYNC id offset [FAILOVER]`. All earlier writes must be in the log.
    ///
    /// # Errors
    /// If the client cannot be served. It stays an ordinary client.
    pub fn psync(
        &mut self,
        now_ms: i64,
        client: ReplicaId,
        seen_ip: &str,
        id: &[u8],
        offset: i64,
    ) -> Result<PsyncAnswer, PsyncError> {
        let may_fetch = self.contact_mut(client, seen_ip).may_fetch;
        if !may_fetch || !self.lineage().has_backlog() {
            self.can_serve_replicas()?;
        }

        let answer = self.as_primary.psync(&mut self.cx, now_ms, client, id, offset)?;
        self.check_role();
        Ok(answer)
    }

    /// Answers a client's `SYNC`: a full sync without a `+FULLRESYNC` line.
    ///
    /// # Errors
    /// If the client cannot be served. It stays an ordinary client.
    pub fn sync(&mut self, now_ms: i64, client: ReplicaId, seen_ip: &str) -> Result<(), PsyncError> {
        self.contact_mut(client, seen_ip);
        self.can_serve_replicas()?;
        self.as_primary.sync(&mut self.cx, now_ms, client)?;
        self.check_role();
        Ok(())
    }

    /// Begins a full sync to this replica, with the current data. Returns `None` if the replica is not waiting for one.
    pub fn begin_transfer(&mut self, now_ms: i64, replica: ReplicaId) -> Option<Transfer> {
        self.as_primary.begin_transfer(&self.cx, now_ms, replica)
    }
}

/// Feeding the readers, and their reports.
impl Node {
    /// Called after each batch. Cuts off the replicas that are too far behind, and returns whether the stream is to be
    /// flushed now. `now_ns` is a steady clock.
    pub fn begin_feeding(&mut self, now_ms: i64, now_ns: u64) -> bool {
        self.as_primary.begin_feeding(&mut self.cx, now_ms, now_ns)
    }

    /// The next reader after `last` that has bytes to be sent or flushed.
    pub fn next_due(&self, last: Option<ReplicaId>, may_flush: bool) -> Option<ReplicaId> {
        self.as_primary.next_due(&self.cx, last, may_flush)
    }

    /// Puts the next bytes for a replica into `buf`, until `buf` has `bytes_max` bytes or a little more.
    pub fn feed(&mut self, id: ReplicaId, may_flush: bool, bytes_max: usize, buf: &mut Vec<u8>) -> Feed {
        self.as_primary.feed(&self.cx, id, may_flush, bytes_max, buf)
    }

    /// Notes that the driver has read this many bytes of a [`Feed::Stored`] for a replica.
    pub fn fed(&mut self, id: ReplicaId, bytes: usize) {
        if let Some(replica) = self.as_primary.replicas_mut().reader_mut(id) {
            replica.take(bytes);
        }
    }

    /// Flushes the next batch without delay, because a replica waits for it.
    pub fn flush_next_batch(&mut self) {
        self.as_primary.flush_next_batch();
    }

    /// Nanoseconds until the bytes that the kernel holds back must be flushed, unless a batch flushes them first.
    pub fn held_ns(&self, now_ns: u64) -> Option<u64> {
        self.as_primary.held_ns(now_ns)
    }

    /// Called after each batch. Returns whether writes must wait for a moment, so that a slow replica is not cut off.
    pub fn apply_backpressure(&mut self, now_ms: i64) -> bool {
        self.as_primary.apply_backpressure(&self.cx, now_ms)
    }

    /// When the writes that [`Node::apply_backpressure`] holds back may resume, milliseconds on the steady clock.
    pub fn backpressure_ends_ms(&self) -> i64 {
        self.replicas().backpressure_ends_ms()
    }

    /// Handles a replica's acknowledgement of `offset`.
    pub fn acknowledge(&mut self, now_ms: i64, id: ReplicaId, offset: i64) {
        self.as_primary.acknowledge(&mut self.cx, now_ms, id, offset);
    }

    /// A replica reports that its append-only file is synced up to `offset` (`REPLCONF ACK … FACK offset`).
    pub fn acknowledge_fsync(&mut self, replica: ReplicaId, offset: u64) {
        if let Some(replica) = self.as_primary.replicas_mut().reader_mut(replica) {
            replica.acknowledge_fsync(offset.min(self.cx.stream.offset()));
        }
    }

    /// A replica has sent an empty line as a keepalive, while it loads its snapshot.
    pub fn hear_replica(&mut self, now_ms: i64, replica: ReplicaId) {
        if let Some(replica) = self.as_primary.replicas_mut().reader_mut(replica) {
            replica.hear(now_ms);
        }
    }

    /// An archiver says that its store has everything up to `offset` (`REPLCONF ACK … STORED offset`).
    pub fn acknowledge_stored(&mut self, now_ms: i64, id: ReplicaId, offset: u64) {
        self.as_primary.acknowledge_stored(&self.cx, now_ms, id, offset);
    }

    /// An archiver reports the age of its newest base (`REPLCONF ACK … BASE-AGE ms BASE-DUE ms`). Of several archivers'
    /// bases, the newest counts.
    pub fn acknowledge_base(&mut self, now_ms: i64, id: ReplicaId, base: BaseAge) {
        self.as_primary.acknowledge_base(now_ms, id, base);
    }

    /// An archiver says that it is archiving this replica's group (`REPLCONF capa archived`).
    pub fn note_archiver(&mut self, now_ms: i64) {
        self.as_primary.note_archived(now_ms);
    }

    /// How far the archive is behind. The lag is known if this server has had an archiver. A promoted replica also
    /// knows it if it heard of an archiver before its promotion.
    pub fn archive_lag(&self, now_ms: i64) -> Option<ArchiveLag> {
        self.as_primary.archivers().lag(&self.cx, now_ms)
    }

    /// Forgets an archive whose archivers have all gone.
    pub fn forget_abandoned_archive(&mut self) {
        self.as_primary.forget_abandoned_archive();
    }
}
