//! When a replica may lag beyond `client-output-buffer-limit replica`.
//!
//! That limit protects memory, but a long log is on the disk. If the limit cut off a replica that is catching up after
//! a full sync, the next full sync would end in the same way. So a replica that keeps reading may lag by
//! `repl-backlog-disk-size`:
//!
//! | a replica over its output limit | result |
//! |---|---|
//! | has read nothing for [`IDLE_MS`](super::read_activity::IDLE_MS) | it is cut off |
//! | is within the size on disk, and the log is on the disk | it stays |
//! | otherwise, during its full sync | its log is dropped. It still gets the snapshot, and then starts over |
//! | otherwise | it is cut off |
//!
//! A backup (`--rdb`) wants no stream, so it never lags. For it, the hard limit bounds the memory that its snapshot holds
//! while it reads nothing.

use crate::api::{Action, ReplicaId};
use crate::context::Context;
use crate::mutants::{Mutant, breaks};
use crate::primary::progress::{DiskAllowance, LagVerdict};
use crate::primary::rate::Rate;
use crate::primary::release::Committed;
use crate::primary::replicas::Replicas;
use crate::stream::timeline::Timeline;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// The maximum time that one tick adds to the timers, milliseconds. A longer gap is this server's own stall, which must
/// not count against a replica.
const TICK_MS_MAX: i64 = 200;
/// How many bytes of the log the driver keeps in memory beyond the backlog, at most.
const MEMORY_SLACK_BYTES: u64 = 1 << 20;
/// The disk is too slow if the log in memory is over the limit and does not shrink for this long, milliseconds.
pub(crate) const OVERFLOW_MS: i64 = 500;
/// The pause before a replica's third full sync in a row, milliseconds. It doubles with each further one.
const PAUSE_MS: i64 = 2000;
const PAUSE_MS_MAX: i64 = 60_000;
/// The maximum number of replicas whose failed catch-ups are remembered.
const OVERRUNS_MAX: usize = 64;
/// When the oldest uncommitted write is this old, the commit quorum may need the voter whose full sync is paused, so
/// the pause ends. Milliseconds.
const COMMIT_LATE_MS: i64 = 1000;

/// Counts a replica's consecutive full syncs after which it did not catch up.
#[derive(Clone, Copy, Debug, Default)]
struct Overruns {
    count: u32,
    /// The replica's next full sync waits until this time.
    until_ms: i64,
}

/// The room that the disk gives to lagging replicas, and the pauses between their full syncs.
#[derive(Debug, Default)]
pub(crate) struct Lag {
    /// The driver can move the log to the disk.
    can_spill: bool,
    /// The size of the base of the append-only file, or 0.
    base_bytes: u64,
    room: DiskAllowance,
    /// For how long the log in memory has been over the limit without shrinking, milliseconds.
    overflow_ms: i64,
    tick_ms: i64,
    /// The failed catch-ups, by the replica's address.
    overruns: BTreeMap<(String, u16), Overruns>,
    /// The growth rate of the stream, and the log's restart count when the measurement began.
    write_rate: (Rate, u64),
}

impl Lag {
    pub fn set_can_spill(&mut self, can_spill: bool) {
        self.can_spill = can_spill;
    }

    pub fn set_base_bytes(&mut self, bytes: u64) {
        self.base_bytes = bytes;
    }

    pub fn written_bytes_per_s(&self) -> u64 {
        self.write_rate.0.per_s()
    }

    #[inline]
    pub fn room(&self) -> &DiskAllowance {
        &self.room
    }

    /// Each tick: finds out which replicas keep reading, and whether the log is on the disk.
    pub fn tick(&mut self, cx: &Context, replicas: &mut Replicas, now_ms: i64) {
        let elapsed_ms = (now_ms - self.tick_ms).min(TICK_MS_MAX);
        self.tick_ms = now_ms;
        self.measure_room(cx, elapsed_ms);

        let end = cx.stream.offset();
        let restarts = cx.stream.log().restarts();
        let (rate, measured_in) = &mut self.write_rate;
        if *measured_in != restarts {
            *measured_in = restarts;
            *rate = Rate::default();
        }
        rate.sample(now_ms, end);

        let mut caught_up = Vec::new();
        for (id, replica) in replicas.readers_mut() {
            replica.tick(now_ms, elapsed_ms);
            if replica.take_caught_up(end.saturating_sub(cx.settings.backlog_bytes)) {
                caught_up.push(id);
            }
        }
        for address in caught_up.into_iter().filter_map(|id| address_of(replicas, id)) {
            self.overruns.remove(&address);
        }
    }

    fn measure_room(&mut self, cx: &Context, elapsed_ms: i64) {
        let log = cx.stream.log();
        let limit = cx.settings.effective_lag_limit();
        let unspilled_bytes = (log.end() - log.first_in_memory())
            .saturating_sub(cx.settings.backlog_bytes.saturating_add(MEMORY_SLACK_BYTES));
        let limit_bytes = if limit.hard_bytes > 0 { limit.hard_bytes } else { limit.soft_bytes } as u64;

        // A single big write exceeds the limit at once, and spilling it takes a moment. So only a lasting excess counts
        // as an overflow.
        let overflows = unspilled_bytes > limit_bytes && unspilled_bytes >= self.room.unspilled_bytes;
        self.overflow_ms = if overflows { self.overflow_ms + elapsed_ms } else { 0 };

        let is_on_disk = self.can_spill && self.overflow_ms < OVERFLOW_MS;
        let disk_bytes = if is_on_disk { cx.settings.disk_limit.bytes_for(self.base_bytes) } else { 0 };
        self.room = DiskAllowance { disk_bytes, unspilled_bytes };
    }

    /// Carries out the verdict on a replica that is too far behind.
    #[cold]
    pub fn enforce(
        &mut self,
        cx: &mut Context,
        replicas: &mut Replicas,
        now_ms: i64,
        id: ReplicaId,
        verdict: LagVerdict,
    ) {
        match verdict {
            LagVerdict::Stays => {}
            LagVerdict::LosesLog => {
                let name = replicas.name(id);
                let rates = self.describe_rates(replicas, id);
                cx.warn(format!(
                    "The writes during the full sync of replica {name} exceed repl-backlog-disk-size or the room on the disk: {rates}. \
                     The replica gets the snapshot, and then needs another full sync"
                ));
                replicas.reader_mut(id).expect("the verdict is about a replica").lose_log();
            }
            LagVerdict::IsCutOff => {
                self.note_overrun(cx, replicas, now_ms, id);
                cx.actions.push_back(Action::CutOff(id));
            }
        }
    }

    fn describe_rates(&self, replicas: &Replicas, id: ReplicaId) -> String {
        let link = replicas.reader(id).map_or(0, |replica| replica.sent_bytes_per_s());
        format!("{} bytes per second are written, and its link carries {link}", self.written_bytes_per_s())
    }

    /// Called before a replica is disconnected for its lag. If the replica has not caught up since its full sync, the
    /// next full sync may fail in the same way, so repeated failures delay it.
    pub fn note_overrun(&mut self, cx: &mut Context, replicas: &Replicas, now_ms: i64, id: ReplicaId) {
        let is_catching_up = replicas.get(id).is_some_and(|replica| replica.is_catching_up());
        let Some(address) = address_of(replicas, id).filter(|_| is_catching_up) else { return };

        let all = &mut self.overruns;
        let count = all.remove(&address).map_or(0, |overruns| overruns.count);
        if all.len() == OVERRUNS_MAX
            && let Some(oldest) = all.iter().min_by_key(|(_, overruns)| overruns.until_ms).map(|(key, _)| key.clone())
        {
            all.remove(&oldest);
        }

        let pause_ms = count.checked_sub(1).map_or(0, |doublings| (PAUSE_MS << doublings.min(8)).min(PAUSE_MS_MAX));
        all.insert(address, Overruns { count: count.saturating_add(1), until_ms: now_ms + pause_ms });
        if pause_ms > 0 {
            let name = replicas.name(id);
            let rates = self.describe_rates(replicas, id);
            cx.warn(format!(
                "Replica {name} has not caught up after {} full syncs: {rates}. Its next full sync waits for {} s",
                count + 1,
                pause_ms / 1000
            ));
        }
    }

    /// Whether a replica's full sync is delayed, because the replica did not catch up after its last full syncs.
    pub fn is_full_sync_paused(
        &self,
        replicas: &Replicas,
        timeline: &Timeline,
        committed: Committed,
        now_ms: i64,
        id: ReplicaId,
    ) -> bool {
        if breaks(Mutant::FullSyncsRepeatAtOnce) {
            return false;
        }

        // A quorum that cannot commit takes no more writes, so the replica can catch up. The quorum may also need it as
        // a voter.
        let is_needed = match committed {
            Committed::All => false,
            Committed::UpTo(offset) => timeline.age_ms(now_ms, offset) > COMMIT_LATE_MS,
            Committed::Unknown => true,
        };
        let overruns = address_of(replicas, id).and_then(|address| self.overruns.get(&address));
        !is_needed && overruns.is_some_and(|overruns| now_ms < overruns.until_ms)
    }
}

/// Ends a backup that has stalled, if its snapshot holds `bytes` of memory and that is over the hard limit.
pub fn bound_snapshot(cx: &mut Context, replicas: &Replicas, id: ReplicaId, bytes: u64) {
    let is_backup = replicas.contact(id).is_some_and(|contact| contact.data_only);
    let has_stalled = replicas.reader(id).is_some_and(|reader| !reader.is_reading());
    let limit_bytes = cx.settings.effective_lag_limit().hard_bytes as u64;
    if is_backup && has_stalled && limit_bytes > 0 && bytes >= limit_bytes {
        cx.warn(format!(
            "The backup to {} has stalled, and the disk has no room to read its snapshot ahead. \
             The snapshot holds {bytes} bytes of memory, which is over client-output-buffer-limit replica",
            replicas.name(id)
        ));
        cx.actions.push_back(Action::CutOff(id));
    }
}

/// The address by which a replica is recognized when it comes back. Tools and archivers have none.
fn address_of(replicas: &Replicas, id: ReplicaId) -> Option<(String, u16)> {
    let contact = replicas.contact(id).filter(|contact| contact.is_listening())?;
    Some((contact.ip().into(), contact.port))
}
