//! One replica as its primary sees it: the stage of its sync, its cursor in the log, and its acknowledgements.
//!
//! ```text
//!   PSYNC refused ─► Waiting ─► Transferring ─► AwaitingAck ─► Streaming
//!                                    │ length known before ────────▲
//!   PSYNC granted ─────────────────────────────────────────────────┘
//! ```
//! After a full sync that ends with an EOF mark, the stream begins only with the replica's first acknowledgement. Until
//! the replica has seen the mark, it would read the stream as part of the snapshot.

use crate::api::settings::LagLimit;
use crate::mutants::{Mutant, breaks};
use crate::primary::read_activity::ReadActivity;
use crate::stream::log::Needs;
use crate::stream::timeline::Timeline;

/// How often replicas acknowledge without being asked, milliseconds.
pub(crate) const ACK_PERIOD_MS: i64 = 1000;

/// The stage of a replica's synchronization.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaState {
    /// The replica waits for its full sync to begin.
    Waiting {
        /// When the wait began.
        since_ms: i64,
        /// The replica used the old `SYNC`, so no `+FULLRESYNC` line precedes the data.
        old_sync: bool,
    },
    /// The replica is being sent its snapshot.
    Transferring {
        /// When the transfer began.
        since_ms: i64,
        /// Whether the sync is diskless, and ends with an EOF mark.
        by_mark: bool,
        /// Whether the RDB file is written and being sent. Always false in a diskless sync.
        sending: bool,
    },
    /// The replica has been sent its snapshot. The stream begins with its first acknowledgement.
    AwaitingAck,
    /// The replica gets the stream.
    Streaming,
}

/// A replica that reads nothing for this long counts as stalled, milliseconds.
const STALL_MS: i64 = 1000;

/// Whether a replica has caught up since its full sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CatchUp {
    Pending,
    /// The replica has caught up, or needed no full sync.
    Done,
    /// The replica cannot catch up, because the log after its snapshot was dropped or is not wanted. It gets no stream.
    LostLog,
}

/// The kind of a reader of the stream. Archivers and standbys get only committed bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReaderKind {
    Replica,
    /// A member of a commit quorum in a standby site.
    Standby,
    /// An archiver, whose store has everything up to this offset.
    Archiver {
        stored: Option<u64>,
    },
}

/// What happens to a replica that lags.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LagVerdict {
    Stays,
    LosesLog,
    IsCutOff,
}

/// How far a replica may lag beyond the output limit, because the log is on the disk.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DiskAllowance {
    /// The maximum lag of a replica that keeps reading, or 0 if the log is not on the disk.
    pub disk_bytes: u64,
    /// The part of the log that should be on the disk, and is still in memory.
    pub unspilled_bytes: u64,
}

/// What a primary knows about one replica: its state, what it was sent, and what it has acknowledged.
#[derive(Clone, Debug)]
pub struct Progress {
    state: ReplicaState,
    /// The position of the next byte to send to the replica.
    cursor: u64,
    /// The kernel may be holding the last bytes back, to send them together with later bytes.
    is_corked: bool,
    /// TCP merges small segments by itself (`repl-disable-tcp-nodelay`), so the socket is never corked or flushed.
    tcp_merges: bool,
    /// The offset that the replica has acknowledged, or `None` before its first acknowledgement.
    acknowledged: Option<u64>,
    acknowledged_ms: i64,
    /// The offset up to which the replica has synced its append-only file.
    fsynced: Option<u64>,
    /// Bytes before this offset come from the append-only file and cost no memory, so the output limits ignore them.
    lag_from: u64,
    /// When the replica was last heard from.
    heard_ms: i64,
    /// The age of the oldest write that the replica lacked at its last acknowledgement, milliseconds.
    lag_ms: i64,
    /// Since when the replica's lag has been over the soft limit.
    over_soft_limit_since_ms: Option<i64>,
    /// The cursor at the last check of the limit, and when the cursor last moved.
    moved: (u64, i64),
    activity: ReadActivity,
    catch_up: CatchUp,
    reader: ReaderKind,
    /// The offset of the reader's snapshot, or 0.
    snapshot: u64,
    /// The snapshot is not sent yet, because it has writes that are not committed.
    is_held: bool,
}

impl Progress {
    fn new(state: ReplicaState, position: u64, acknowledged: Option<u64>, now_ms: i64, tcp_merges: bool) -> Self {
        Self {
            state,
            cursor: position,
            is_corked: false,
            tcp_merges,
            acknowledged,
            acknowledged_ms: now_ms,
            fsynced: None,
            lag_from: 0,
            heard_ms: now_ms,
            lag_ms: 0,
            over_soft_limit_since_ms: None,
            moved: (position, now_ms),
            activity: ReadActivity::default(),
            catch_up: if state == ReplicaState::Streaming { CatchUp::Done } else { CatchUp::Pending },
            reader: ReaderKind::Replica,
            snapshot: 0,
            is_held: false,
        }
    }

    /// A replica that was granted a partial resync from `position`. Its request counts as an acknowledgement of
    /// everything before.
    pub(crate) fn streaming(position: u64, now_ms: i64, tcp_merges: bool) -> Self {
        Self::new(ReplicaState::Streaming, position, Some(position), now_ms, tcp_merges)
    }

    /// A replica that needs a full sync. It has no acknowledged offset until its first acknowledgement, even after its
    /// snapshot was sent.
    pub(crate) fn waiting(old_sync: bool, end: u64, now_ms: i64, tcp_merges: bool) -> Self {
        let state = ReplicaState::Waiting { since_ms: now_ms, old_sync };
        if breaks(Mutant::SentIsAcknowledged) {
            return Self::new(state, end, Some(end), now_ms, tcp_merges);
        }
        Self::new(state, end, None, now_ms, tcp_merges)
    }

    /// Marks this reader as an archiver, for as long as it stays connected.
    pub(crate) fn into_archiver(self) -> Self {
        Self { reader: ReaderKind::Archiver { stored: None }, ..self }
    }

    /// Whether this reader is an archiver, and so not a replica.
    #[inline]
    pub fn is_archiver(&self) -> bool {
        matches!(self.reader, ReaderKind::Archiver { .. })
    }

    /// Makes this replica a standby, or a plain replica again. An archiver stays one.
    pub(crate) fn set_standby(&mut self, is_standby: bool) {
        if !self.is_archiver() {
            self.reader = if is_standby { ReaderKind::Standby } else { ReaderKind::Replica };
        }
    }

    /// Whether this replica is a member in a standby site. Nothing waits for such a replica, and it cannot take over.
    #[inline]
    pub fn is_standby(&self) -> bool {
        self.reader == ReaderKind::Standby
    }

    /// Whether this reader gets only committed data.
    #[inline]
    pub fn awaits_commit(&self) -> bool {
        match self.reader {
            ReaderKind::Replica => false,
            ReaderKind::Standby => !breaks(Mutant::QuorumStandbyGetsUncommitted),
            ReaderKind::Archiver { .. } => true,
        }
    }

    /// The offset up to which an archiver's store has everything, once it has said so.
    pub fn stored(&self) -> Option<u64> {
        if let ReaderKind::Archiver { stored } = self.reader { stored } else { None }
    }

    /// Accepts an archiver's report of what is stored, unless the offset can only belong to another history. Returns
    /// whether it was accepted.
    pub(crate) fn acknowledge_stored(&mut self, offset: u64) -> bool {
        let is_possible = self.is_online() && (self.snapshot..=self.cursor).contains(&offset);
        let (ReaderKind::Archiver { stored }, true) = (&mut self.reader, is_possible) else { return false };
        *stored = (*stored).max(Some(offset));
        true
    }

    /// Since when the reader's snapshot waits to be committed.
    pub(crate) fn held_since_ms(&self) -> Option<i64> {
        let ReplicaState::Transferring { since_ms, .. } = self.state else { return None };
        self.is_held.then_some(since_ms)
    }

    /// Releases a held snapshot if `archivable` covers it, or if the reader need not wait any more. Returns whether
    /// this call released it.
    #[inline]
    pub(crate) fn release_snapshot(&mut self, archivable: Option<u64>) -> bool {
        let is_due = self.is_held && (Some(self.snapshot) <= archivable || !self.awaits_commit());
        is_due && core::mem::take(&mut self.is_held)
    }

    /// The stage of the replica's synchronization.
    pub fn state(&self) -> ReplicaState {
        self.state
    }

    /// The position of the next byte to send to the replica.
    pub fn cursor(&self) -> u64 {
        self.cursor
    }

    /// The offset that the replica has acknowledged, or 0 before its first acknowledgement.
    pub fn acknowledged(&self) -> u64 {
        self.acknowledged.unwrap_or(0)
    }

    /// Whether the replica is online and has acknowledged at least `offset`. A replica that was sent a snapshot may
    /// still be loading it, so before its first acknowledgement this is false even for the offset 0.
    pub fn has_all(&self, offset: u64) -> bool {
        self.is_online() && self.acknowledged.is_some_and(|acknowledged| acknowledged >= offset)
    }

    /// The offset up to which the replica has synced its append-only file, if it has one.
    pub fn fsynced(&self) -> Option<u64> {
        self.fsynced.filter(|_| self.is_online())
    }

    pub(crate) fn acknowledge_fsync(&mut self, offset: u64) {
        self.fsynced = Some(offset);
    }

    pub(crate) fn count_lag_from(&mut self, offset: u64) {
        self.lag_from = offset;
    }

    /// When the replica last acknowledged.
    pub fn acknowledged_ms(&self) -> i64 {
        self.acknowledged_ms
    }

    /// The replica's lag in milliseconds: the age of the oldest write that it lacked at its last acknowledgement. If
    /// the next acknowledgement is late, the replica or this server has stalled. The replica may then lack all writes
    /// since, so the silence is added.
    pub fn lag_ms(&self, now_ms: i64) -> i64 {
        let silent_ms = now_ms - self.acknowledged_ms;
        if silent_ms > ACK_PERIOD_MS * 3 / 2 { self.lag_ms + silent_ms } else { self.lag_ms }
    }

    /// Whether the replica has been sent its snapshot, or needed none.
    pub fn is_online(&self) -> bool {
        match self.state {
            ReplicaState::AwaitingAck | ReplicaState::Streaming => true,
            ReplicaState::Waiting { .. } | ReplicaState::Transferring { .. } => false,
        }
    }

    /// Whether the replica waits for its full sync to begin.
    pub fn is_waiting(&self) -> bool {
        matches!(self.state, ReplicaState::Waiting { .. })
    }

    /// Whether the replica is being sent its snapshot, by a thread that owns its socket.
    pub fn is_transferring(&self) -> bool {
        matches!(self.state, ReplicaState::Transferring { .. })
    }

    /// The state as `INFO` names it.
    pub fn state_name(&self) -> &'static str {
        match self.state {
            ReplicaState::Transferring { sending: true, .. } => "send_bulk",
            ReplicaState::Waiting { .. } | ReplicaState::Transferring { .. } => "wait_bgsave",
            ReplicaState::AwaitingAck | ReplicaState::Streaming => "online",
        }
    }

    /// The part of the log that must be kept for the replica: nothing before its full sync has begun.
    pub(crate) fn needs(&self) -> Needs {
        if breaks(Mutant::TrimPastReplica) {
            return Needs::Nothing;
        }
        if self.is_waiting() || self.has_lost_log() { Needs::Nothing } else { Needs::From(self.cursor) }
    }

    /// Begins the replica's full sync, with a snapshot at the offset `end`. Returns whether the replica used the old
    /// `SYNC`.
    pub(crate) fn begin_transfer(&mut self, end: u64, by_mark: bool, now_ms: i64) -> bool {
        let ReplicaState::Waiting { old_sync, .. } = self.state else { panic!("only who waits is sent everything") };
        self.state = ReplicaState::Transferring { since_ms: now_ms, by_mark, sending: false };
        if !breaks(Mutant::StreamFromRequest) {
            self.cursor = end;
        }
        (self.snapshot, self.is_held) = (end, self.awaits_commit());
        old_sync
    }

    /// The RDB file is written, and is being sent.
    pub(crate) fn transfer_sending(&mut self) {
        if let ReplicaState::Transferring { sending, .. } = &mut self.state {
            *sending = true;
        }
    }

    /// The replica's socket has taken more of the snapshot.
    pub(crate) fn transfer_flows(&mut self, bytes: u64) {
        self.activity.add_sent(bytes);
    }

    /// The whole snapshot has been sent. Returns how long that took, milliseconds.
    pub(crate) fn end_transfer(&mut self, now_ms: i64) -> i64 {
        let ReplicaState::Transferring { since_ms, by_mark, .. } = self.state else {
            panic!("only a transfer that has begun can end")
        };
        // The replica's acknowledgement can arrive before the sending thread reports the end. Count that
        // acknowledgement, because the next one comes only after a second.
        let has_loaded =
            self.acknowledged >= Some(self.cursor) && self.acknowledged_ms >= since_ms && !self.is_archiver();
        self.state = Self::state_after_transfer(by_mark && !has_loaded);
        self.activity.note_progress();
        self.acknowledged_ms = now_ms;
        self.heard_ms = now_ms;
        now_ms - since_ms
    }

    /// The replica's state once its snapshot is sent. After an RDB that ends with an EOF mark, the stream waits for an
    /// acknowledgement, or the replica would read the stream as part of the RDB.
    fn state_after_transfer(awaits_ack: bool) -> ReplicaState {
        if breaks(Mutant::StreamBeforeMark) {
            return ReplicaState::Streaming;
        }
        if awaits_ack { ReplicaState::AwaitingAck } else { ReplicaState::Streaming }
    }

    /// Notes a sign of life without an offset, as a replica sends while it loads.
    pub(crate) fn hear(&mut self, now_ms: i64) {
        self.activity.note_progress();
        self.heard_ms = now_ms;
    }

    /// When the replica was last heard from.
    pub fn heard_ms(&self) -> i64 {
        self.heard_ms
    }

    /// Notes an acknowledgement of `offset`. An offset beyond the log's `end` cannot be true, and is read as `end`.
    pub(crate) fn acknowledge(&mut self, offset: i64, end: u64, now_ms: i64, timeline: &Timeline) {
        let offset = u64::try_from(offset).unwrap_or(0).min(end);
        if Some(offset) > self.acknowledged || offset == end {
            self.acknowledged = Some(offset);
            self.activity.note_progress();
        }
        self.acknowledged_ms = now_ms;
        self.heard_ms = now_ms;
        self.lag_ms = timeline.age_ms(now_ms, self.acknowledged());
        if self.state == ReplicaState::AwaitingAck {
            self.state = ReplicaState::Streaming;
        }
    }

    /// Whether the replica lacks bytes before `end`, or the kernel holds bytes for it and `may_flush` is set.
    #[inline]
    pub(crate) fn is_due(&self, end: u64, may_flush: bool) -> bool {
        self.state == ReplicaState::Streaming
            && (self.cursor < end || (may_flush && self.is_corked))
            && !self.has_lost_log()
    }

    /// Advances the cursor by `bytes`.
    #[inline]
    pub(crate) fn take(&mut self, bytes: usize) {
        self.cursor += bytes as u64;
        self.activity.add_sent(bytes as u64);
    }

    /// Called when the replica's bytes go to the kernel. Returns whether the kernel may hold the last bytes back.
    #[inline]
    pub(crate) fn send(&mut self, end: u64, may_flush: bool) -> bool {
        self.is_corked = (self.cursor < end || !may_flush) && !self.tcp_merges;
        self.is_corked
    }

    /// Returns whether the kernel holds bytes back that must be flushed now, and counts them as flushed.
    #[inline]
    pub(crate) fn take_flush(&mut self, may_flush: bool) -> bool {
        if breaks(Mutant::KeepBackForEver) {
            self.is_corked &= !may_flush;
            return false;
        }
        may_flush && core::mem::take(&mut self.is_corked)
    }

    /// How fast the snapshot or the stream was sent to the replica in the last few seconds, bytes per second.
    pub fn sent_bytes_per_s(&self) -> u64 {
        self.activity.bytes_per_s()
    }

    pub(crate) fn tick(&mut self, now_ms: i64, elapsed_ms: i64) {
        // The replica has nothing to read while it waits, or while the file of its snapshot is being written.
        if self.is_waiting() || matches!(self.state, ReplicaState::Transferring { by_mark: false, sending: false, .. })
        {
            self.activity.note_progress();
        }
        self.activity.tick(now_ms, elapsed_ms);
    }

    pub(crate) fn is_reading(&self) -> bool {
        self.activity.is_reading()
    }

    /// Whether the replica needed a full sync, and has not caught up since.
    pub(crate) fn is_catching_up(&self) -> bool {
        self.catch_up != CatchUp::Done
    }

    /// Returns true once, when the replica has caught up after its full sync: it has acknowledged, and was sent the
    /// stream up to `offset`.
    pub(crate) fn take_caught_up(&mut self, offset: u64) -> bool {
        let has_caught_up = self.catch_up == CatchUp::Pending && self.has_all(0) && self.cursor >= offset;
        if has_caught_up {
            self.catch_up = CatchUp::Done;
        }
        has_caught_up
    }

    #[inline]
    pub(crate) fn has_lost_log(&self) -> bool {
        self.catch_up == CatchUp::LostLog
    }

    pub(crate) fn lose_log(&mut self) {
        self.catch_up = CatchUp::LostLog;
    }

    fn lag_bytes(&self, end: u64) -> u64 {
        end.saturating_sub(self.cursor.max(self.lag_from))
    }

    /// Decides what happens to the replica for its lag behind `end`. `lag.rs` has the rules.
    #[inline]
    pub(crate) fn judge_lag(&mut self, limit: &LagLimit, room: &DiskAllowance, end: u64, now_ms: i64) -> LagVerdict {
        if !self.check_over_limit(limit, end, now_ms) || self.has_lost_log() {
            return LagVerdict::Stays;
        }
        if !self.activity.is_reading() || breaks(Mutant::CutsOffReadingReplica) {
            return LagVerdict::IsCutOff;
        }
        if self.lag_bytes(end) < room.disk_bytes {
            return LagVerdict::Stays;
        }
        // The replica's first acknowledgement shows that it has loaded the snapshot.
        let needs_snapshot = self.is_transferring() || self.acknowledged.is_none();
        if needs_snapshot && !breaks(Mutant::CutsOffFlowingSnapshot) {
            LagVerdict::LosesLog
        } else {
            LagVerdict::IsCutOff
        }
    }

    /// Whether the replica is further behind `end` than the output limit allows.
    fn check_over_limit(&mut self, limit: &LagLimit, end: u64, now_ms: i64) -> bool {
        if self.is_waiting() {
            return false;
        }
        if self.moved.0 != self.cursor || self.is_transferring() {
            self.moved = (self.cursor, now_ms);
        }
        let lag = self.lag_bytes(end) as i64;
        if limit.soft_bytes == 0 || lag < limit.soft_bytes {
            self.over_soft_limit_since_ms = None;
        } else {
            self.over_soft_limit_since_ms.get_or_insert(now_ms);
        }
        let soft = self.over_soft_limit_since_ms.is_some_and(|since| now_ms - since > limit.soft_ms);
        soft || (limit.hard_bytes > 0 && lag >= limit.hard_bytes)
    }

    /// How near the replica is to its limit: 0 up to half of the limit, and 100 at the limit. The pressure is also 0
    /// for a standby, and for a stalled replica, which will not catch up however long the writers wait.
    pub(crate) fn pressure(&self, limit: &LagLimit, room: &DiskAllowance, end: u64, now_ms: i64) -> i64 {
        if self.is_waiting() || self.is_standby() || self.has_lost_log() || now_ms - self.moved.1 > STALL_MS {
            return 0;
        }
        let part = |used: i64, allowed: i64| match allowed - allowed / 2 {
            0 => 0,
            half => (used - allowed / 2).clamp(0, half).saturating_mul(100) / half,
        };
        let lag_bytes = self.lag_bytes(end) as i64;
        let soft = self.over_soft_limit_since_ms.map_or(0, |since| part(now_ms - since, limit.soft_ms));
        let on_output_limit = part(lag_bytes, limit.hard_bytes).max(soft);
        if on_output_limit == 0 || room.disk_bytes == 0 {
            return on_output_limit;
        }
        // The output limit cuts the replica off only once its lag exceeds the room on the disk, or the disk does not
        // keep up.
        let on_disk = part(lag_bytes, room.disk_bytes as i64).max(part(room.unspilled_bytes as i64, limit.hard_bytes));
        on_output_limit.min(on_disk)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_sync_by_mark_is_followed_by_the_stream_after_an_acknowledgement() {
        let mut replica = Progress::waiting(false, 10, 1000, false);
        assert_eq!((replica.state_name(), replica.needs()), ("wait_bgsave", Needs::Nothing));
        assert!(!replica.begin_transfer(50, true, 1200));
        assert_eq!((replica.needs(), replica.is_transferring()), (Needs::From(50), true));
        assert_eq!(replica.end_transfer(1500), 300);
        assert!(replica.is_online() && !replica.is_due(60, true));
        replica.acknowledge(50, 60, 1600, &Timeline::default());
        assert!(replica.is_due(60, true));
    }

    #[test]
    fn who_was_sent_everything_has_acknowledged_nothing() {
        for by_mark in [false, true] {
            let mut replica = Progress::waiting(false, 50, 1000, false);
            replica.begin_transfer(50, by_mark, 1000);
            replica.end_transfer(1100);
            assert!(replica.is_online() && !replica.has_all(0));
            replica.acknowledge(50, 60, 1200, &Timeline::default());
            assert!(replica.has_all(50) && !replica.has_all(51));
        }
    }

    #[test]
    fn a_full_sync_by_length_is_followed_by_the_stream_at_once() {
        let mut replica = Progress::waiting(true, 10, 1000, false);
        assert!(replica.begin_transfer(50, false, 1000));
        replica.transfer_sending();
        assert_eq!(replica.state_name(), "send_bulk");
        replica.end_transfer(1000);
        assert!(replica.is_due(60, true) && !replica.is_due(50, true));
    }

    #[test]
    fn what_the_kernel_keeps_back_is_let_go_once() {
        let mut replica = Progress::streaming(0, 0, false);
        replica.take(10);
        assert!(replica.send(10, false) && replica.is_due(10, true) && !replica.is_due(10, false));
        assert!(!replica.take_flush(false) && replica.take_flush(true) && !replica.take_flush(true));
        let mut merged = Progress::streaming(0, 0, true);
        assert!(!merged.send(10, false), "TCP merges by itself");
    }

    #[test]
    fn an_acknowledgement_never_goes_back_nor_beyond_the_end() {
        let mut replica = Progress::streaming(5, 0, false);
        for (said, expected) in [(3, 5), (-7, 5), (8, 8), (6, 8), (i64::MAX, 20)] {
            replica.acknowledge(said, 20, 1, &Timeline::default());
            assert_eq!(replica.acknowledged(), expected, "{said}");
        }
    }

    #[test]
    fn lag_is_the_age_of_the_oldest_missing_write() {
        let mut timeline = Timeline::default();
        timeline.mark(1000, 10);
        timeline.mark(1500, 20);
        let mut replica = Progress::streaming(0, 0, false);
        replica.acknowledge(10, 20, 1700, &timeline);
        assert_eq!((replica.lag_ms(1700), replica.lag_ms(3200), replica.lag_ms(3201)), (200, 200, 1701));
        replica.acknowledge(20, 20, 9700, &timeline);
        assert_eq!(replica.lag_ms(9700), 0);
    }

    #[test]
    fn who_is_loading_lives_and_goes_on_lagging() {
        let mut replica = Progress::waiting(false, 10, 1000, false);
        replica.begin_transfer(50, true, 1000);
        replica.end_transfer(2000);
        replica.hear(60_000);
        assert_eq!((replica.heard_ms(), replica.acknowledged_ms(), replica.lag_ms(60_000)), (60_000, 2000, 58_000));
        replica.acknowledge(50, 50, 61_000, &Timeline::default());
        assert_eq!((replica.heard_ms(), replica.lag_ms(61_000)), (61_000, 0));
    }

    #[test]
    fn who_takes_something_strains_its_limit_from_the_half_on() {
        let limit = LagLimit { hard_bytes: 1000, soft_bytes: 300, soft_ms: 2000 };
        let mut replica = Progress::streaming(0, 0, false);
        let mut pressure = |end, now_ms| {
            assert!(!replica.check_over_limit(&limit, end, now_ms));
            replica.pressure(&limit, &DiskAllowance::default(), end, now_ms)
        };
        assert_eq!(
            [(200, 0), (500, 0), (750, 10), (999, 20)].map(|(end, now_ms)| pressure(end, now_ms)),
            [0, 0, 50, 99]
        );
        assert_eq!(pressure(999, 1001), 0, "it takes nothing");
        replica.take(600);
        assert!(!replica.check_over_limit(&limit, 999, 1500));
        assert_eq!(
            replica.pressure(&limit, &DiskAllowance::default(), 999, 1500),
            50,
            "it has been over the soft limit for three quarters of the time"
        );
        assert_eq!(
            replica.pressure(&LagLimit::default(), &DiskAllowance::default(), 999, 1500),
            0,
            "there is no limit"
        );
        let room = DiskAllowance { disk_bytes: 1000, unspilled_bytes: 0 };
        assert_eq!(replica.pressure(&limit, &room, 999, 1500), 0, "it has used less than half of the room on the disk");
    }

    #[test]
    fn who_is_behind_for_too_long_or_too_far_is_over_the_limit() {
        let limit = LagLimit { hard_bytes: 100, soft_bytes: 50, soft_ms: 1000 };
        let mut replica = Progress::streaming(0, 0, false);
        assert!(!replica.check_over_limit(&limit, 49, 0) && replica.check_over_limit(&limit, 100, 0));
        assert!(!replica.check_over_limit(&limit, 60, 0) && !replica.check_over_limit(&limit, 60, 1000));
        assert!(replica.check_over_limit(&limit, 60, 1001));
        assert!(
            !replica.check_over_limit(&limit, 40, 2000) && !replica.check_over_limit(&limit, 60, 2500),
            "its time begins anew"
        );
        assert!(!replica.check_over_limit(&LagLimit::default(), u64::MAX >> 1, 9000), "no limit");
        let mut waiting = Progress::waiting(false, 0, 0, false);
        assert!(!waiting.check_over_limit(&limit, 1000, 0), "who waits needs nothing of the log yet");
    }

    #[test]
    fn the_stream_begins_at_once_if_the_snapshot_was_acknowledged_before_its_transfer_ended() {
        for (acknowledged, expected) in [
            (None, ReplicaState::AwaitingAck),
            (Some(0), ReplicaState::AwaitingAck),
            (Some(500), ReplicaState::Streaming),
        ] {
            let mut replica = Progress::waiting(false, 500, 0, false);
            replica.begin_transfer(500, true, 10);
            if let Some(offset) = acknowledged {
                replica.acknowledge(offset, 900, 20, &Timeline::default());
            }
            replica.end_transfer(21);
            assert_eq!(replica.state(), expected, "{acknowledged:?}");
        }
    }
}
