//! The side of a primary, or of a replica with replicas of its own: answering `PSYNC`, full syncs, feeding from the
//! log, and timeouts.

pub mod archivers;
pub mod backpressure;
pub mod contact;
pub mod feeding;
pub mod formats;
pub mod full_syncs;
pub mod lag;
pub mod pace;
pub mod progress;
pub mod psync;
pub mod rate;
pub mod read_activity;
pub mod refusal;
pub mod release;
pub mod replicas;

use crate::api::{Action, ReplicaId, Signal, TransferError};
use crate::context::Context;
use crate::mutants::{Mutant, breaks};
use crate::primary::archivers::{Archivers, BaseAge};
use crate::primary::formats::Unconfirmed;
use crate::primary::full_syncs::{FullSyncs, Transfer};
use crate::primary::lag::Lag;
use crate::primary::pace::Pace;
use crate::primary::release::Release;
use crate::primary::replicas::Replicas;
use crate::stream::timeline::Timeline;
use alloc::format;

/// What a server keeps for the readers of its stream.
#[derive(Debug, Default)]
pub struct PrimarySide {
    replicas: Replicas,
    release: Release,
    full_syncs: FullSyncs,
    unconfirmed: Unconfirmed,
    pace: Pace,
    lag: Lag,
    timeline: Timeline,
    archivers: Archivers,
    /// Since when the stream has been recorded without any reader.
    unread_since_ms: Option<i64>,
    /// The commit quorum wants no heartbeats, because this primary may have been replaced without knowing it.
    withholds_heartbeats: bool,
}

impl PrimarySide {
    #[inline]
    pub fn replicas(&self) -> &Replicas {
        &self.replicas
    }

    #[inline]
    pub fn replicas_mut(&mut self) -> &mut Replicas {
        &mut self.replicas
    }

    #[inline]
    pub fn release_mut(&mut self) -> &mut Release {
        &mut self.release
    }

    pub fn lag(&self) -> &Lag {
        &self.lag
    }

    pub fn lag_mut(&mut self) -> &mut Lag {
        &mut self.lag
    }

    pub fn archivers(&self) -> &Archivers {
        &self.archivers
    }

    pub fn note_archived(&mut self, now_ms: i64) {
        self.archivers.note_archived(now_ms);
    }

    pub fn acknowledge_stored(&mut self, cx: &Context, now_ms: i64, id: ReplicaId, offset: u64) {
        self.archivers.acknowledge_stored(cx, &mut self.replicas, now_ms, id, offset);
    }

    pub fn acknowledge_base(&mut self, now_ms: i64, id: ReplicaId, base: BaseAge) {
        self.archivers.acknowledge_base(&self.replicas, now_ms, id, base);
    }

    pub fn forget_abandoned_archive(&mut self) {
        self.archivers.forget_if_abandoned(&self.replicas);
    }

    /// Forgets what refers to the offsets of the old data, because other data has replaced it.
    pub fn forget_offsets(&mut self) {
        self.timeline.clear();
        self.archivers.forget_reports();
    }

    pub fn begin_transfer(&mut self, cx: &Context, now_ms: i64, id: ReplicaId) -> Option<Transfer> {
        full_syncs::begin_transfer(cx, &mut self.replicas, &self.release, now_ms, id)
    }

    pub fn transfer_sending(&mut self, id: ReplicaId) {
        self.full_syncs.note_sending(&mut self.replicas, id);
    }

    pub fn transfer_flows(&mut self, id: ReplicaId, bytes: u64) {
        if let Some(replica) = self.replicas.reader_mut(id) {
            replica.transfer_flows(bytes);
        }
    }

    pub fn snapshot_holds(&self, cx: &mut Context, id: ReplicaId, bytes: u64) {
        lag::bound_snapshot(cx, &self.replicas, id, bytes);
    }

    pub fn transfer_ended(&mut self, cx: &mut Context, now_ms: i64, id: ReplicaId, result: Result<u64, TransferError>) {
        self.full_syncs.end_transfer(cx, &mut self.replicas, now_ms, id, result);
    }

    /// Each tick: measures the replicas' lag, and begins the full syncs that are due.
    pub fn tick(&mut self, cx: &mut Context, now_ms: i64) {
        self.lag.tick(cx, &mut self.replicas, now_ms);
        self.schedule_full_syncs(cx, now_ms);
    }

    fn schedule_full_syncs(&self, cx: &mut Context, now_ms: i64) {
        let committed = self.release.committed();
        let is_paused = |id| self.lag.is_full_sync_paused(&self.replicas, &self.timeline, committed, now_ms, id);
        self.full_syncs.schedule(cx, &self.replicas, now_ms, is_paused);
    }

    /// Once a second: sends heartbeats, checks timeouts, and frees an unused backlog.
    /// `second` counts these calls. `is_failing_over` means that a failover holds heartbeats back.
    pub fn tick_second(&mut self, cx: &mut Context, now_ms: i64, second: i64, is_failing_over: bool) {
        if is_heartbeat_due(cx, second) {
            self.append_heartbeat(cx, is_failing_over);
        }
        self.replicas.close_silent(cx, now_ms);
        self.archivers.tick(cx, &self.replicas, self.release.committed(), now_ms);
        self.timeline.forget(self.replicas.acknowledged().min().unwrap_or(u64::MAX));
        self.replicas.keep_waiting_alive(cx);
        self.free_backlog_if_unused(cx, now_ms);
    }

    pub fn withhold_heartbeats(&mut self, withholds: bool) {
        self.withholds_heartbeats = withholds;
    }

    /// Appends a heartbeat, unless heartbeats are held back or nobody reads them.
    pub fn append_heartbeat(&self, cx: &mut Context, is_failing_over: bool) {
        let is_held = is_failing_over || cx.mode.is_paused_by_cluster() || self.withholds_heartbeats;

        // A replica only passes on the heartbeats of its primary.
        if !cx.stream.is_replica() && !is_held && self.replicas.has_readers() {
            cx.actions.push_back(Action::Append(Signal::Heartbeat));
        }
    }

    fn free_backlog_if_unused(&mut self, cx: &mut Context, now_ms: i64) {
        let is_used = self.replicas.has_readers() || cx.stream.has_aof_reader() || cx.mode.is_elective();
        if is_used || !cx.stream.lineage().is_recording() {
            self.unread_since_ms = None;
            return;
        }

        let since_ms = *self.unread_since_ms.get_or_insert(now_ms);
        let ttl_ms = cx.settings.backlog_ttl_ms;
        if ttl_ms > 0 && now_ms - since_ms > ttl_ms {
            self.unread_since_ms = None;
            cx.stream.stop_recording();
            self.archivers.lose_offset();
            cx.notice(format!("Replication backlog freed after {} seconds without connected replicas.", ttl_ms / 1000));
        }
    }
}

fn is_heartbeat_due(cx: &Context, second: i64) -> bool {
    if breaks(Mutant::NoHeartbeats) {
        return false;
    }

    // The nodes of a cluster take a replica at offset 0 for one that is still loading, and hide it from clients.
    second % cx.settings.heartbeat_s.max(1) == 0 || (cx.mode.is_clustered() && cx.stream.offset() == 0)
}
