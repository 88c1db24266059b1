//! Archivers: readers of the stream that store it elsewhere, and how far that archive is behind.
//!
//! An archiver sends `REPLCONF capa archiver` before `PSYNC`. It is fed like a replica, with two differences:
//! - It never counts as a replica. [`Replicas::iter`](crate::Replicas::iter) and everything built on that method leave
//!   it out.
//! - It gets only committed data, since an archive cannot take bytes back. Its snapshot is taken at once, but is sent
//!   only when all writes in the snapshot are committed.

use crate::api::{Action, ReplicaId};
use crate::context::Context;
use crate::primary::progress::{ACK_PERIOD_MS, Progress};
use crate::primary::release::Committed;
use crate::primary::replicas::Replicas;
use crate::stream::timeline::Timeline;
use alloc::format;

/// How far the archive is behind this server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ArchiveLag {
    /// The bytes of the stream that the archive lacks. Unknown until a snapshot of this history is stored.
    pub bytes: Option<u64>,
    /// The age of the oldest write that the archive may lack, milliseconds.
    pub ms: i64,
    /// The age of the archive's newest base, if an archiver has reported one.
    pub base: Option<BaseAge>,
}

/// How old the newest snapshot in the archive is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BaseAge {
    /// The snapshot's age, milliseconds.
    pub ms: i64,
    /// For how long the archiver has tried to renew the base, milliseconds. An idle server needs no new base, however
    /// old the last one is.
    pub overdue_ms: i64,
}

/// What archivers have reported about their store. This state outlives their connections. Of several archivers, the one
/// that is furthest ahead counts.
#[derive(Debug)]
struct Archive {
    stored: Option<u64>,
    reported_ms: i64,
    /// The archive has everything that was written before this time. Until the first report, this is the time when an
    /// archiver first connected.
    complete_ms: i64,
    /// The newest base, and when it was reported.
    base: Option<(BaseAge, i64)>,
    /// When each part of the stream was written.
    /// The archive has its own timeline: one that it shared with the replicas would become coarse while the store is
    /// unreachable.
    timeline: Timeline,
}

impl Archive {
    fn new(now_ms: i64) -> Self {
        Self { stored: None, reported_ms: now_ms, complete_ms: now_ms, base: None, timeline: Timeline::default() }
    }

    /// Records that the replication stream has reached the offset `end` at this time.
    #[inline]
    fn mark(&mut self, now_ms: i64, end: u64) {
        self.timeline.mark(now_ms, end);
    }

    fn report(&mut self, now_ms: i64, stored: u64) {
        if self.stored <= Some(stored) {
            self.stored = Some(stored);
            self.reported_ms = now_ms;
            self.complete_ms = now_ms - self.timeline.age_ms(now_ms, stored);
            self.timeline.forget(stored);
        }
    }

    fn lag(&self, now_ms: i64, end: u64) -> ArchiveLag {
        let is_reporting = now_ms - self.reported_ms <= ACK_PERIOD_MS * 2;
        let ms = match self.stored {
            Some(stored) if is_reporting => self.timeline.age_ms(now_ms, stored),
            // Without an archiver the next write would not be stored, so the lag grows on an idle server too.
            Some(_) | None => now_ms - self.complete_ms,
        };
        let base = self.base.map(|(base, at_ms)| BaseAge { ms: base.ms.saturating_add(now_ms - at_ms), ..base });
        ArchiveLag { bytes: self.stored.map(|stored| end.saturating_sub(stored)), ms, base }
    }
}

/// What this server knows about its group's archive.
#[derive(Debug, Default)]
pub struct Archivers {
    archive: Option<Archive>,
    /// When an archiver last said that it archives the group. The time is kept across changes of role.
    archived_ms: Option<i64>,
}

impl Archivers {
    /// An archiver has become a reader of the stream.
    pub fn note_attached(&mut self, now_ms: i64) {
        self.archive.get_or_insert_with(|| Archive::new(now_ms));
    }

    /// Records that the replication stream has reached the offset `end` at this time.
    #[inline]
    pub fn mark(&mut self, now_ms: i64, end: u64) {
        if let Some(archive) = &mut self.archive {
            archive.mark(now_ms, end);
        }
    }

    /// Forgets the stored offset. Writes no longer move the replication offset, so the two offsets cannot show what the
    /// archive lacks.
    pub fn lose_offset(&mut self) {
        if let Some(archive) = &mut self.archive {
            archive.stored = None;
        }
    }

    /// Forgets the archivers' reports, because another history begins.
    pub fn forget_reports(&mut self) {
        self.archive = None;
    }

    pub fn acknowledge_stored(
        &mut self,
        cx: &Context,
        replicas: &mut Replicas,
        now_ms: i64,
        id: ReplicaId,
        offset: u64,
    ) {
        let Some(archiver) = replicas.reader_mut(id) else { return };
        if archiver.acknowledge_stored(offset) {
            let end = cx.stream.offset();
            let archive = self.archive.get_or_insert_with(|| Archive::new(now_ms));
            archive.mark(now_ms, end);
            archive.report(now_ms, offset);
        }
    }

    pub fn acknowledge_base(&mut self, replicas: &Replicas, now_ms: i64, id: ReplicaId, base: BaseAge) {
        let is_archiver = replicas.reader(id).is_some_and(Progress::is_archiver);
        let Some(archive) = self.archive.as_mut().filter(|_| is_archiver) else { return };
        let is_outdated = |(known, at_ms): (BaseAge, i64)| base.ms <= known.ms || now_ms - at_ms > ACK_PERIOD_MS * 2;
        if archive.base.is_none_or(is_outdated) {
            archive.base = Some((base, now_ms));
        }
    }

    pub fn note_archived(&mut self, now_ms: i64) {
        self.archived_ms = Some(now_ms);
    }

    pub fn lag(&self, cx: &Context, now_ms: i64) -> Option<ArchiveLag> {
        if let Some(archive) = &self.archive {
            return Some(archive.lag(now_ms, cx.stream.offset()));
        }
        let archived_ms = self.archived_ms.filter(|_| !cx.stream.is_replica())?;
        Some(ArchiveLag { bytes: None, ms: now_ms - archived_ms, base: None })
    }

    pub fn forget_if_abandoned(&mut self, replicas: &Replicas) {
        if replicas.archivers().next().is_none() {
            *self = Self::default();
        }
    }

    /// Once a second: disconnects the archivers that this server cannot serve, so that they look for the primary.
    pub fn tick(&mut self, cx: &mut Context, replicas: &Replicas, committed: Committed, now_ms: i64) {
        if cx.stream.is_replica() && replicas.archivers().next().is_none() {
            // Reporting the archive's lag is now the primary's job. This server reports the lag again if it is
            // promoted.
            let complete_ms = self.archive.take().map(|archive| archive.complete_ms);
            self.archived_ms = self.archived_ms.max(complete_ms);
        }

        for (id, archiver) in replicas.archivers() {
            let is_overdue =
                archiver.held_since_ms().is_some_and(|since_ms| now_ms - since_ms > cx.settings.timeout_ms);
            if committed == Committed::Unknown || is_overdue {
                let name = replicas.name(id);
                cx.warn(format!("Disconnecting the archiver {name}: this server cannot commit in its quorum"));
                cx.actions.push_back(Action::CloseReplica(id));
            }
        }
    }
}
