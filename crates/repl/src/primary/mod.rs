//! The side of a primary, or of a replica with replicas of its own: answering `PSYNC`, full syncs, feeding from the log, and timeouts.

pub mod archivers;
pub mod backpressure;
pub mod formats;
pub mod lag;
pub mod pace;
pub mod progress;
pub mod rate;
pub mod replicas;

use crate::api::settings::LagLimit;
use crate::api::{Action, ReplicaId, Signal, TransferError};
use crate::handover::failover::Stage;
use crate::mutants::{Mutant, breaks};
use crate::node::Node;
use crate::primary::archivers::{Archive, Committed};
use crate::primary::lag::Verdict;
use crate::primary::progress::Progress;
use crate::primary::replicas::{Contact, Replicas};
use crate::stream::history::{Decision, History, Refusal};
use crate::stream::log::Needs;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::kind::Feature;

/// The minimum size of the backlog, whatever `repl-backlog-size` says, as in Redis.
const BACKLOG_BYTES_MIN: u64 = 16 << 10;

/// The pause after the file for a full sync could not be written, milliseconds. It doubles with each further failure.
const FILE_RETRY_MS: i64 = 2000;
/// How often that pause doubles at most.
const FILE_RETRY_DOUBLINGS: u32 = 4;

/// How `PSYNC` is answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PsyncAnswer {
    /// The client is a replica now. It is to be sent this line, and the stream after it.
    Continue(String),
    /// The client is a replica now, and gets a full sync, which begins with a line of its own.
    FullSync {
        /// The client had asked for a partial resync.
        refused: bool,
    },
}

/// Why a client is not served as a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PsyncError {
    /// This server is a replica whose link to its own primary is down.
    NoPrimaryLink,
    /// The client is an archiver, and this server does not know what its commit quorum has committed.
    NothingCommitted,
    /// The same for a member in a standby site.
    NothingForStandby,
    /// The client needs a full sync in a format that it cannot read.
    UnreadableFormat(Feature),
    /// The client asks this server to take over, but this server is a primary already.
    FailoverToPrimary,
    /// The client asks this server to take over, but this server's data belongs to another history.
    FailoverOfAnotherHistory,
    /// The client asks this server to take over, but a member of a commit quorum becomes a primary only by election.
    FailoverInQuorum,
    /// The client asks this server to take over, but only the cluster assigns roles.
    FailoverInCluster,
}

impl core::fmt::Display for PsyncError {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str(match self {
            Self::NoPrimaryLink => "NOMASTERLINK Can't SYNC while not connected with my master",
            Self::NothingCommitted => "NOMASTERLINK In a commit quorum only a primary that commits serves archivers",
            Self::NothingForStandby => "NOMASTERLINK Only a primary that commits serves a standby site",
            Self::UnreadableFormat(Feature::NewerStreams) => {
                "NOMASTERLINK The data has streams with idempotence state or released entries, which need Redis 8.8"
            }
            Self::UnreadableFormat(Feature::FieldExpiry) => {
                "NOMASTERLINK The data has hash fields with an expiry, which need Redis 7.4 or Valkey 9"
            }
            Self::FailoverToPrimary => "ERR PSYNC FAILOVER can't be sent to a master.",
            Self::FailoverOfAnotherHistory => "ERR PSYNC FAILOVER replid must match my replid.",
            Self::FailoverInQuorum => "ERR PSYNC FAILOVER can't be sent to a member of a commit quorum.",
            Self::FailoverInCluster => "ERR PSYNC FAILOVER can't be sent to a node of a cluster.",
        })
    }
}

impl core::error::Error for PsyncError {}

/// A full sync that begins for one replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transfer {
    /// The `+FULLRESYNC` line that precedes the data, with the replication ID and the offset. Empty for `SYNC`.
    pub line: String,
    /// The sync is diskless: the data goes straight to the socket, and ends with an EOF mark. Otherwise a file is written first. Meanwhile
    /// the driver must send the replica an empty line each second, or the replica times out.
    pub by_mark: bool,
    /// The data has writes that are not committed: nothing but empty lines is sent before [`Action::ReleaseTransfer`].
    pub is_held: bool,
}

/// What a replica is sent next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feed {
    /// Nothing.
    Nothing,
    /// There is nothing new, but the bytes that the kernel holds back must be flushed now.
    Flush,
    /// The bytes that were put into the buffer.
    Bytes {
        /// More follows at once.
        more: bool,
        /// The kernel may hold the last bytes back (`MSG_MORE`).
        keep_back: bool,
    },
    /// The next `len` bytes of the log are on the disk. The driver reads them from there, and reports that with [`Node::fed`].
    Stored {
        /// The position of the first byte.
        position: u64,
        /// The number of bytes.
        len: usize,
    },
}

impl Node {
    /// What a client has announced with `REPLCONF`. `seen_ip` is the address that the client connects from.
    pub fn contact_mut(&mut self, client: ReplicaId, seen_ip: &str) -> &mut Contact {
        self.replicas
            .contacts
            .entry(client)
            .or_insert_with(|| Contact { seen_ip: seen_ip.into(), ..Contact::default() })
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
        if !self.contact_mut(client, seen_ip).may_fetch || !self.lineage.has_backlog() {
            self.can_serve_replicas()?;
        }
        self.can_serve_committed(client)?;
        let name = self.replicas.name(client);
        self.notice(format!("Replica {name} asks for synchronization"));
        match self.decide(id, offset) {
            Decision::Continue { position } => {
                let history = self.history().id;
                let psync2 = self.replicas.contacts[&client].capabilities.psync2;
                self.notice(format!(
                    "Partial resynchronization request from {name} accepted. Sending {} bytes of backlog starting from offset {offset}.",
                    self.offset() - position
                ));
                let mut replica = Progress::streaming(position, now_ms, self.settings.tcp_merges);
                replica.count_lag_from(self.log().first());
                self.is_shared = true;
                self.add_reader(now_ms, client, replica);
                self.check_role();
                Ok(PsyncAnswer::Continue(if psync2 { format!("CONTINUE {history}") } else { "CONTINUE".into() }))
            }
            Decision::FullResync(why) => {
                self.log_refusal(why, &name, id, offset);
                self.attach_for_full_sync(now_ms, client, false);
                Ok(PsyncAnswer::FullSync { refused: why != Refusal::NotAsked })
            }
        }
    }

    /// Answers a client's `SYNC`: a full sync without a `+FULLRESYNC` line.
    ///
    /// # Errors
    /// If the client cannot be served. It stays an ordinary client.
    pub fn sync(&mut self, now_ms: i64, client: ReplicaId, seen_ip: &str) -> Result<(), PsyncError> {
        self.contact_mut(client, seen_ip);
        self.can_serve_replicas()?;
        self.can_serve_committed(client)?;
        self.attach_for_full_sync(now_ms, client, true);
        Ok(())
    }

    /// Whether this server can serve replicas. A replica whose link is down does not know whether its data still matches its primary's.
    ///
    /// # Errors
    /// If this server is a replica whose link is down.
    pub fn can_serve_replicas(&self) -> Result<(), PsyncError> {
        if breaks(Mutant::ServeWithoutLink) {
            return Ok(());
        }
        if self.is_replica() && !self.is_linked() { Err(PsyncError::NoPrimaryLink) } else { Ok(()) }
    }

    fn can_serve_committed(&self, client: ReplicaId) -> Result<(), PsyncError> {
        let contact = &self.replicas.contacts[&client];
        match self.committed {
            Committed::Unknown if contact.capabilities.archiver => Err(PsyncError::NothingCommitted),
            Committed::Unknown if contact.is_standby => Err(PsyncError::NothingForStandby),
            Committed::Unknown | Committed::UpTo(_) | Committed::All => Ok(()),
        }
    }

    fn add_reader(&mut self, now_ms: i64, client: ReplicaId, mut reader: Progress) {
        reader.set_standby(self.replicas.contacts[&client].is_standby);
        if self.replicas.contacts[&client].capabilities.archiver {
            reader = reader.into_archiver();
            self.replicas.archive.get_or_insert_with(|| Archive::new(now_ms));
        }
        self.replicas.table.insert(client, reader);
    }

    fn log_refusal(&mut self, why: Refusal, name: &str, id: &[u8], offset: i64) {
        let history = *self.history();
        match why {
            Refusal::NotAsked => {}
            Refusal::UnknownId => self.notice(format!(
                "Partial resynchronization not accepted: Replication ID mismatch (Replica asked for '{}', my replication IDs are '{}' and '{}')",
                String::from_utf8_lossy(id),
                history.id,
                history.second_id
            )),
            Refusal::BeyondSecondId => self.notice(format!(
                "Partial resynchronization not accepted: Requested offset for second ID was {offset}, but I can reply up to {}",
                history.second_offset
            )),
            Refusal::NoBacklog | Refusal::OutsideBacklog => self.notice(format!(
                "Unable to partial resync with replica {name} for lack of backlog (Replica request was: {offset})."
            )),
        }
    }

    fn attach_for_full_sync(&mut self, now_ms: i64, client: ReplicaId, old_sync: bool) {
        let new = self.ids.fresh();
        self.lineage.begin_recording(new);
        self.is_shared = true;
        let name = self.replicas.name(client);
        self.notice(format!("Full resync requested by replica {name}"));
        let replica = Progress::waiting(old_sync, self.offset(), now_ms, self.settings.tcp_merges);
        self.add_reader(now_ms, client, replica);
        self.schedule_full_syncs(now_ms);
        self.check_role();
    }

    /// A client's connection is gone.
    pub fn forget_client(&mut self, client: ReplicaId) {
        self.replicas.contacts.remove(&client);
        self.replicas.table.remove(&client);
    }

    /// Handles a replica's acknowledgement of `offset`.
    pub fn acknowledge(&mut self, now_ms: i64, id: ReplicaId, offset: i64) {
        self.confirm_format(id);
        let end = self.offset();
        let Replicas { table, timeline, .. } = &mut self.replicas;
        let Some(replica) = table.get_mut(&id) else { return };
        let is_first = !replica.has_all(0);
        replica.acknowledge(offset, end, now_ms, timeline);
        // Closing the link any earlier could discard the end of the snapshot.
        if replica.has_lost_log() && replica.is_online() {
            if is_first {
                self.note_overrun(now_ms, id);
            }
            self.actions.push_back(Action::CutOff(id));
        }
    }

    /// A replica has sent an empty line as a keepalive, while it loads its snapshot.
    pub fn hear_replica(&mut self, now_ms: i64, replica: ReplicaId) {
        if let Some(replica) = self.replicas.table.get_mut(&replica) {
            replica.hear(now_ms);
        }
    }

    /// Appends changes to the log, encoded as replicas get them. Call this only while [`crate::Lineage::is_recording`].
    #[inline]
    pub fn record(&mut self, bytes: &[u8]) {
        self.lineage.record(bytes);
    }

    /// Has the next batch flushed at once, because a replica waits for it.
    pub fn flush_next_batch(&mut self) {
        self.replicas.pace.flush_next_batch();
    }

    /// Asks the replicas to acknowledge at once, because somebody waits for them to catch up.
    pub fn ask_replicas(&mut self) {
        if self.lineage.is_recording() && !self.replicas.is_empty() {
            self.actions.push_back(Action::Append(Signal::AskAcknowledgement));
            self.replicas.pace.flush_next_batch();
        }
    }

    /// Asks the driver to begin full syncs, if a replica has waited long enough for other replicas to share the sync.
    pub(crate) fn schedule_full_syncs(&mut self, now_ms: i64) {
        if !self.serves || self.actions.contains(&Action::Transfer) {
            return;
        }
        let delay_ms = if self.settings.diskless_sync { self.settings.sync_delay_ms } else { 0 };
        let (mut waiting, mut due, mut has_archiver) = (0, false, false);
        let is_backing_off = self.replicas.file_retry.is_some_and(|(_, at_ms)| now_ms < at_ms);
        for (id, replica) in &self.replicas.table {
            if let crate::primary::progress::ReplicaState::Waiting { since_ms, .. } = replica.state()
                && (!is_backing_off || self.is_diskless(*id))
                && !self.is_full_sync_paused(now_ms, *id)
            {
                if replica.is_archiver() {
                    has_archiver = true;
                } else {
                    waiting += 1;
                    due |= now_ms - since_ms >= delay_ms;
                }
            }
        }
        let enough = self.settings.sync_replicas_max > 0 && waiting >= self.settings.sync_replicas_max;
        // An archiver's full sync begins at once, because it shares its transfer with nobody.
        // But it must not end the delay of waiting replicas.
        if due || enough || (has_archiver && waiting == 0) {
            self.actions.push_back(Action::Transfer);
        }
    }

    fn is_diskless(&self, replica: ReplicaId) -> bool {
        self.settings.diskless_sync
            && self.replicas.contacts.get(&replica).is_some_and(|contact| contact.capabilities.eof)
    }

    /// Delays the next disk-based full sync, after its file could not be written.
    /// The delay grows, because each attempt reads all data and fills the disk again.
    fn back_off_file_sync(&mut self, now_ms: i64) {
        let (failures, at_ms) = self.replicas.file_retry.unwrap_or((0, now_ms));
        // Count a failure only once: all replicas that shared the file report it.
        if now_ms >= at_ms {
            let pause_ms = FILE_RETRY_MS << failures.min(FILE_RETRY_DOUBLINGS);
            self.replicas.file_retry = Some((failures.saturating_add(1), now_ms + pause_ms));
            self.warn(format!(
                "The file for a full sync can't be written: retrying in {} s. 'repl-diskless-sync yes' needs no file",
                pause_ms / 1000
            ));
        }
    }

    /// Begins a full sync to this replica, with the current data. Returns `None` if the replica is not waiting for one.
    pub fn begin_transfer(&mut self, now_ms: i64, replica: ReplicaId) -> Option<Transfer> {
        let end = self.offset();
        let history = *self.history();
        let reads_earlier_ids =
            self.replicas.contacts.get(&replica).is_some_and(|contact| contact.capabilities.replid2);
        let (by_mark, archivable) = (self.is_diskless(replica), self.archivable());
        let progress = self.replicas.table.get_mut(&replica).filter(|replica| replica.is_waiting())?;
        let old_sync = progress.begin_transfer(end, by_mark, now_ms);
        let is_held = progress.awaits_commit() && !progress.release_snapshot(archivable);
        let line = if old_sync { String::new() } else { announcement(&history, end, reads_earlier_ids) };
        Some(Transfer { line, by_mark, is_held })
    }

    pub(crate) fn transfer_sending(&mut self, replica: ReplicaId) {
        self.replicas.file_retry = None;
        if let Some(replica) = self.replicas.table.get_mut(&replica) {
            replica.transfer_sending();
        }
    }

    pub(crate) fn transfer_flows(&mut self, replica: ReplicaId, bytes: u64) {
        if let Some(replica) = self.replicas.table.get_mut(&replica) {
            replica.transfer_flows(bytes);
        }
    }

    pub(crate) fn transfer_ended(&mut self, now_ms: i64, id: ReplicaId, result: Result<u64, TransferError>) {
        let name = self.replicas.name(id);
        let Some(replica) = self.replicas.table.get_mut(&id).filter(|replica| replica.is_transferring()) else {
            return;
        };
        let bytes = match result {
            Ok(bytes) => bytes,
            Err(error) => {
                let text = match error {
                    TransferError::Stalled(text) => {
                        self.warn(format!("Disconnecting timedout replica (full sync): {name}"));
                        text
                    }
                    TransferError::NoFile(text) => {
                        self.back_off_file_sync(now_ms);
                        text
                    }
                    TransferError::Failed(text) => text,
                };
                self.warn(format!("Background RDB transfer error with replica {name}: {text}"));
                self.actions.push_back(Action::CloseReplica(id));
                return;
            }
        };
        let took_ms = replica.end_transfer(now_ms);
        self.notice(format!("Background RDB transfer terminated with success: {bytes} bytes in {took_ms} ms"));
        self.notice(format!("Synchronization with replica {name} succeeded"));
        if self.replicas.contacts.get(&id).is_some_and(|contact| contact.data_only) {
            self.notice(format!("Close the connection with replica {name} as RDB transfer is complete"));
            self.actions.push_back(Action::CloseReplica(id));
        }
    }

    /// Called after each batch. Cuts off the replicas that are too far behind, and returns whether the stream is to be flushed now.
    /// `now_ns` is a steady clock.
    pub fn begin_feeding(&mut self, now_ms: i64, now_ns: u64) -> bool {
        let end = self.offset();
        if let Some(archive) = &mut self.replicas.archive {
            archive.mark(now_ms, end);
        }
        if !self.replicas.has_readers() {
            self.replicas.pace.clear_deadline();
            return false;
        }
        self.replicas.timeline.mark(now_ms, end);
        let (limit, archivable) = (self.lag_limit(), self.archivable());
        let mut laggards = Vec::new();
        for (id, replica) in &mut self.replicas.table {
            let verdict = replica.judge_lag(&limit, &self.replicas.lag.room, end, now_ms);
            if verdict != Verdict::Stays {
                laggards.push((*id, verdict));
            } else if replica.release_snapshot(archivable) {
                self.actions.push_back(Action::ReleaseTransfer(*id));
            }
        }
        for (id, verdict) in laggards {
            self.limit_lag(now_ms, id, verdict);
        }
        if self.is_elective {
            // In a commit quorum replies wait for these bytes, so always flush.
            self.replicas.pace.clear_deadline();
            return true;
        }
        let released = self.released();
        self.replicas.pace.poll_flush(now_ns, released)
    }

    /// How far replicas may be behind.
    pub(crate) fn lag_limit(&self) -> LagLimit {
        let mut limit = self.settings.lag_limit;
        // A limit below the backlog's size would cut off replicas that have just been granted a partial resync.
        for bytes in [&mut limit.hard_bytes, &mut limit.soft_bytes] {
            if *bytes > 0 {
                *bytes = (*bytes).max(self.settings.backlog_bytes as i64);
            }
        }
        limit
    }

    /// After each batch: whether writes wait for a moment, so that a replica which is slow is not cut off.
    pub fn apply_backpressure(&mut self, now_ms: i64) -> bool {
        // A replica cannot slow the writers down: they write to its primary.
        if self.replicas.is_empty() || self.is_replica() {
            return false;
        }
        let (end, limit, room) = (self.offset(), self.lag_limit(), &self.replicas.lag.room);
        let pressure =
            self.replicas.iter().map(|(_, replica)| replica.pressure(&limit, room, end, now_ms)).max().unwrap_or(0);
        self.replicas.backpressure.throttle(now_ms, pressure, self.settings.backpressure_percent)
    }

    /// When the writes that [`Node::apply_backpressure`] holds back may resume, milliseconds on the steady clock.
    pub fn backpressure_ends_ms(&self) -> i64 {
        self.replicas.backpressure.until_ms()
    }

    /// Nanoseconds until the bytes that the kernel holds back must be flushed, unless a batch flushes them first.
    pub fn held_ns(&self, now_ns: u64) -> Option<u64> {
        self.replicas.pace.held_ns(now_ns)
    }

    /// The next replica after `last` that has something to be sent.
    pub fn next_due(&self, last: Option<ReplicaId>, may_flush: bool) -> Option<ReplicaId> {
        use core::ops::Bound::{Excluded, Unbounded};
        let rest = self.replicas.table.range((last.map_or(Unbounded, Excluded), Unbounded));
        rest.into_iter().find(|(id, replica)| replica.is_due(self.end_for(**id, replica), may_flush)).map(|(id, _)| *id)
    }

    /// The end of the part of the log that this reader may get.
    #[inline]
    fn end_for(&self, id: ReplicaId, reader: &Progress) -> u64 {
        if reader.awaits_commit() { self.archivable().unwrap_or(0) } else { self.released_to(id) }
    }

    /// Puts the next bytes for a replica into `buf`, until `buf` has `bytes_max` bytes or a little more.
    pub fn feed(&mut self, id: ReplicaId, may_flush: bool, bytes_max: usize, buf: &mut Vec<u8>) -> Feed {
        let (log, released, archivable) = (self.lineage.log(), self.released_to(id), self.archivable());
        let Some(replica) = self.replicas.table.get_mut(&id) else { return Feed::Nothing };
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

    /// Notes that the driver has read this many bytes of a [`Feed::Stored`] for a replica.
    pub fn fed(&mut self, id: ReplicaId, bytes: usize) {
        if let Some(replica) = self.replicas.table.get_mut(&id) {
            replica.take(bytes);
        }
    }

    /// Drops the part of the log that neither the backlog nor a reader needs. Called after each batch, so that a flood of writes leaves
    /// nothing more in memory. Returns the size of the backlog, or `None` if the log is no longer than that.
    pub fn trim(&mut self) -> Option<u64> {
        // Between two batches the log ends with a whole command.
        self.lineage.note_boundary(self.log().end());

        // Nobody can resume from a history that only the append-only file has read, and a backlog counts against `maxmemory`.
        let is_private = self.aof.is_some() && !self.is_shared;
        let window = if is_private { 0 } else { self.settings.backlog_bytes }.max(BACKLOG_BYTES_MIN);
        if self.log().len() <= window {
            return None;
        }
        let others = [Needs::Last(window), self.aof_needs()];
        self.lineage.trim(self.replicas.table.values().map(Progress::needs).chain(others));
        Some(window)
    }

    /// Bytes of the stream that are kept for replicas on the disk only: spilled from the log, or still to be read from the append-only file.
    pub fn stored_bytes(&self) -> u64 {
        let readers = self.replicas.table.values().filter(|replica| !replica.is_waiting() && !replica.has_lost_log());
        self.log().first_in_memory() - readers.map(Progress::cursor).fold(self.log().first(), u64::min)
    }

    /// Drops the log before `position` from memory, because that part is on the disk.
    pub fn stored(&mut self, position: u64) {
        self.lineage.stored(self.aof_reader().unwritten.map_or(position, |unwritten| unwritten.min(position)));
    }

    /// Once a second: sends heartbeats, checks timeouts, and frees an unused backlog.
    pub(crate) fn tick_replicas(&mut self, now_ms: i64) {
        if self.is_heartbeat_due() {
            self.actions.push_back(Action::Append(Signal::Heartbeat));
        }
        self.close_silent_replicas(now_ms);
        self.tick_archivers(now_ms);
        self.replicas.timeline.forget(self.replicas.acknowledged().min().unwrap_or(u64::MAX));
        self.keep_waiting_replicas_alive();
        self.free_backlog_if_unused(now_ms);
    }

    fn is_heartbeat_due(&self) -> bool {
        if breaks(Mutant::NoHeartbeats) {
            return false;
        }
        // The nodes of a cluster take a replica at offset 0 for one that is still loading, and hide it from clients.
        let is_due =
            self.seconds % self.settings.heartbeat_s.max(1) == 0 || (self.is_clustered() && self.offset() == 0);
        is_due && self.may_append_heartbeat()
    }

    pub(crate) fn may_append_heartbeat(&self) -> bool {
        // A heartbeat would give the target of a failover more to catch up with. A failover without a time limit still gets heartbeats,
        // or the other replicas would time out.
        let is_failing_over = self.failover.stage != Stage::None && self.failover.deadline_ms.is_some();
        let is_held = is_failing_over || self.is_paused_by_cluster() || self.withholds_heartbeats;

        // A replica only passes on the heartbeats of its primary.
        !self.is_replica() && !is_held && self.replicas.has_readers()
    }

    /// Disconnects the online replicas that have sent nothing for `repl-timeout`.
    fn close_silent_replicas(&mut self, now_ms: i64) {
        if breaks(Mutant::SilentReplicaStays) {
            return;
        }
        let is_silent =
            |replica: &Progress| replica.is_online() && now_ms - replica.heard_ms() > self.settings.timeout_ms;
        let silent: Vec<ReplicaId> =
            self.replicas.readers().filter(|(_, replica)| is_silent(replica)).map(|(id, _)| id).collect();
        for id in silent {
            let name = self.replicas.name(id);
            self.warn(format!("Disconnecting timedout replica (streaming sync): {name}"));
            self.actions.push_back(Action::CloseReplica(id));
        }
    }

    /// Sends a keepalive to each replica that waits for its full sync. Such a replica gets no stream, and would otherwise time out.
    fn keep_waiting_replicas_alive(&mut self) {
        if breaks(Mutant::NoSignsOfLife) {
            return;
        }
        let waiting = self.replicas.table.iter().filter(|(_, replica)| replica.is_waiting());
        self.actions.extend(waiting.map(|(id, _)| Action::KeepAlive(*id)));
    }

    fn free_backlog_if_unused(&mut self, now_ms: i64) {
        if self.replicas.has_readers() || self.aof.is_some() || self.is_elective || !self.lineage.is_recording() {
            self.replicas.none_since_ms = None;
            return;
        }
        let since_ms = *self.replicas.none_since_ms.get_or_insert(now_ms);
        let ttl_ms = self.settings.backlog_ttl_ms;
        if ttl_ms > 0 && now_ms - since_ms > ttl_ms {
            self.replicas.none_since_ms = None;
            let new = self.ids.fresh();
            self.lineage.stop_recording(new);
            if let Some(archive) = &mut self.replicas.archive {
                archive.lose_offset();
            }
            self.notice(format!(
                "Replication backlog freed after {} seconds without connected replicas.",
                ttl_ms / 1000
            ));
        }
    }

    pub(crate) fn close_replicas(&mut self) {
        let all = self.replicas.table.keys().map(|id| Action::CloseReplica(*id));
        self.actions.extend(all);
    }
}

/// The line that begins a full sync. Each earlier ID comes with the first offset that it does not cover.
fn announcement(history: &History, offset: u64, has_earlier_ids: bool) -> String {
    let mut line = format!("+FULLRESYNC {} {offset}", history.id);
    if has_earlier_ids {
        for (id, end) in history.earlier() {
            line += &format!(" {id} {}", end + 1);
        }
    }
    line + "\r\n"
}
