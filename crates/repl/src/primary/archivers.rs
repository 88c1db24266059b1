//! Archivers: readers of the stream that store it elsewhere, and how far that archive is behind.
//!
//! An archiver sends `REPLCONF capa archiver` before `PSYNC`. It is fed like a replica, with two differences:
//! - It never counts as a replica. [`Replicas::iter`](crate::Replicas::iter) and everything built on that method leave it out.
//! - It gets only committed data, since an archive cannot take bytes back. Its snapshot is taken at once, but is sent only when all writes
//!   in the snapshot are committed.

use crate::api::{Action, ReplicaId};
use crate::node::Node;
use crate::primary::progress::{ACK_PERIOD_MS, Progress};
use crate::stream::timeline::Timeline;
use alloc::format;

/// The part of the stream that no later primary can lack.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Committed {
    /// There is no commit quorum, so a write is as safe as it will ever be.
    #[default]
    All,
    /// A majority has everything before this offset.
    UpTo(u64),
    /// The server belongs to a commit quorum, and is not a primary that has committed anything.
    Unknown,
}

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
    /// Its age, milliseconds.
    pub ms: i64,
    /// For how long the archiver has tried to renew the base, milliseconds. An idle server needs no new base, however old the last one is.
    pub overdue_ms: i64,
}

/// What archivers have reported about their store. This state outlives their connections. Of several archivers, the one that is furthest
/// ahead counts.
#[derive(Debug)]
pub(crate) struct Archive {
    stored: Option<u64>,
    reported_ms: i64,
    /// The archive has everything that was written before this time. Until the first report, this is the time when an archiver first
    /// connected.
    complete_ms: i64,
    /// The newest base, and when it was reported.
    base: Option<(BaseAge, i64)>,
    /// When each part of the stream was written.
    /// The replicas' timeline is not shared, because it would become coarse while the archive's store is unreachable.
    timeline: Timeline,
}

impl Archive {
    pub(crate) fn new(now_ms: i64) -> Self {
        Self { stored: None, reported_ms: now_ms, complete_ms: now_ms, base: None, timeline: Timeline::default() }
    }

    /// Records that the replication stream has reached the offset `end` at this time.
    #[inline]
    pub(crate) fn mark(&mut self, now_ms: i64, end: u64) {
        self.timeline.mark(now_ms, end);
    }

    /// Forgets the stored offset. Writes no longer move the replication offset, so it says nothing about what the archive lacks.
    pub(crate) fn lose_offset(&mut self) {
        self.stored = None;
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

impl Node {
    /// Sets how much of the stream is committed. The value must be current when a client asks for the stream, when a transfer begins, and
    /// when readers are fed.
    #[inline]
    pub fn set_committed(&mut self, committed: Committed) {
        self.committed = committed;
    }

    /// The end of the part of the log that archivers may get, if they may get anything.
    #[inline]
    pub(crate) fn archivable(&self) -> Option<u64> {
        match self.committed {
            Committed::All => Some(self.released()),
            Committed::UpTo(offset) => Some(offset.min(self.released())),
            Committed::Unknown => None,
        }
    }

    /// An archiver says that its store has everything up to `offset` (`REPLCONF ACK … STORED offset`).
    pub fn acknowledge_stored(&mut self, now_ms: i64, id: ReplicaId, offset: u64) {
        let Some(archiver) = self.replicas.table.get_mut(&id) else { return };
        if archiver.acknowledge_stored(offset) {
            let end = self.offset();
            let archive = self.replicas.archive.get_or_insert_with(|| Archive::new(now_ms));
            archive.mark(now_ms, end);
            archive.report(now_ms, offset);
        }
    }

    /// An archiver reports the age of its newest base (`REPLCONF ACK … BASE-AGE ms BASE-DUE ms`). Of several archivers' bases, the newest
    /// counts.
    pub fn acknowledge_base(&mut self, now_ms: i64, id: ReplicaId, base: BaseAge) {
        let is_archiver = self.replicas.reader(id).is_some_and(Progress::is_archiver);
        let Some(archive) = self.replicas.archive.as_mut().filter(|_| is_archiver) else { return };
        let is_outdated = |(known, at_ms): (BaseAge, i64)| base.ms <= known.ms || now_ms - at_ms > ACK_PERIOD_MS * 2;
        if archive.base.is_none_or(is_outdated) {
            archive.base = Some((base, now_ms));
        }
    }

    /// An archiver says that it is archiving this replica's group (`REPLCONF capa archived`).
    pub fn note_archiver(&mut self, now_ms: i64) {
        self.replicas.archived_ms = Some(now_ms);
    }

    /// How far the archive is behind. Known if this server has had an archiver, or if it heard of an archiver as a replica and is a primary
    /// now.
    pub fn archive_lag(&self, now_ms: i64) -> Option<ArchiveLag> {
        if let Some(archive) = &self.replicas.archive {
            return Some(archive.lag(now_ms, self.offset()));
        }
        let archived_ms = self.replicas.archived_ms.filter(|_| !self.is_replica())?;
        Some(ArchiveLag { bytes: None, ms: now_ms - archived_ms, base: None })
    }

    /// Forgets an archive whose archivers have all gone.
    pub fn forget_abandoned_archive(&mut self) {
        if self.replicas.archivers().next().is_none() {
            (self.replicas.archive, self.replicas.archived_ms) = (None, None);
        }
    }

    /// Once a second: disconnects the archivers that this server cannot serve, so that they look for the primary.
    pub(crate) fn tick_archivers(&mut self, now_ms: i64) {
        if self.is_replica() && self.replicas.archivers().next().is_none() {
            // Reporting the archive's lag is now the primary's job. This server reports the lag again if it is promoted.
            let complete_ms = self.replicas.archive.take().map(|archive| archive.complete_ms);
            self.replicas.archived_ms = self.replicas.archived_ms.max(complete_ms);
        }
        let (is_unknown, timeout_ms) = (self.committed == Committed::Unknown, self.settings.timeout_ms);
        let is_overdue = |since_ms| now_ms - since_ms > timeout_ms;
        let stuck = self
            .replicas
            .archivers()
            .filter(|(_, archiver)| is_unknown || archiver.held_since_ms().is_some_and(is_overdue));
        for id in stuck.map(|(id, _)| id).collect::<alloc::vec::Vec<_>>() {
            let name = self.replicas.name(id);
            self.warn(format!("Disconnecting the archiver {name}: this server cannot commit in its quorum"));
            self.actions.push_back(Action::CloseReplica(id));
        }
    }
}
