//! When a replica may lag beyond `client-output-buffer-limit replica`.
//!
//! That limit protects memory, but a long log is on the disk. If the limit cut off a replica that is catching up after a full sync, the
//! next full sync would end in the same way. So a replica that keeps reading may lag by `repl-backlog-disk-size`:
//!
//! | a replica over its output limit | result |
//! |---|---|
//! | has read nothing for [`IDLE_MS`] | it is cut off |
//! | is within the size on disk, and the log is on the disk | it stays |
//! | otherwise, during its full sync | its log is dropped. It still gets the snapshot, and then starts over |
//! | otherwise | it is cut off |

use crate::api::{Action, ReplicaId};
use crate::mutants::{Mutant, breaks};
use crate::node::Node;
use crate::primary::archivers::Committed;
use crate::primary::rate::Rate;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// A replica that shows no progress for this long counts as not reading, milliseconds. The time is generous because a replica acknowledges
/// only once a second, and on a slow link the kernel takes the stream in bursts.
pub(crate) const IDLE_MS: i64 = 5000;
/// A tick counts for at most this long, milliseconds. The rest of a longer gap is this server's own stall.
const TICK_MS_MAX: i64 = 200;
/// The driver keeps up to this much more than the backlog in memory, bytes.
const MEMORY_SLACK_BYTES: u64 = 1 << 20;
/// The disk is too slow if the log in memory is over the limit and does not shrink for this long, milliseconds.
pub(crate) const OVERFLOW_MS: i64 = 500;
/// The pause before a replica's third full sync in a row, milliseconds. It doubles with each further one.
const PAUSE_MS: i64 = 2000;
const PAUSE_MS_MAX: i64 = 60_000;
/// The most replicas whose failed catch-ups are remembered.
const OVERRUNS_MAX: usize = 64;
/// A commit quorum whose oldest uncommitted write is this old may need a waiting voter, milliseconds.
const COMMIT_LATE_MS: i64 = 1000;

/// What becomes of a replica that lags.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Stays,
    LosesLog,
    IsCutOff,
}

/// How far the disk extends the output limit.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Room {
    /// The lag that a reading replica may have; 0 if the log is not on the disk.
    pub disk_bytes: u64,
    /// The part of the log that should be on the disk, and is still in memory.
    pub unspilled_bytes: u64,
}

/// Whether a replica keeps reading, and how fast.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Intake {
    /// The bytes of snapshot and stream that were sent to the replica.
    sent_bytes: u64,
    has_progressed: bool,
    idle_ms: i64,
    rate: Rate,
}

impl Intake {
    #[inline]
    pub(crate) fn add_sent(&mut self, bytes: u64) {
        self.sent_bytes += bytes;
        self.has_progressed = true;
    }

    #[inline]
    pub(crate) fn note_progress(&mut self) {
        self.has_progressed = true;
    }

    pub(crate) fn tick(&mut self, now_ms: i64, elapsed_ms: i64) {
        self.idle_ms = if core::mem::take(&mut self.has_progressed) { 0 } else { self.idle_ms + elapsed_ms };
        self.rate.sample(now_ms, self.sent_bytes);
    }

    pub(crate) fn is_reading(&self) -> bool {
        self.has_progressed || self.idle_ms < IDLE_MS
    }

    pub(crate) fn bytes_per_s(&self) -> u64 {
        self.rate.per_s()
    }
}

/// Counts a replica's consecutive full syncs after which it did not catch up.
#[derive(Clone, Copy, Debug, Default)]
struct Overruns {
    count: u32,
    /// The replica's next full sync waits until this time.
    until_ms: i64,
}

/// What a primary keeps about the lag of all its replicas.
#[derive(Debug, Default)]
pub(crate) struct Lag {
    /// The driver can move the log to the disk.
    can_spill: bool,
    /// The size of the base of the append-only file, or 0.
    base_bytes: u64,
    pub room: Room,
    /// For how long the log in memory has been over the limit without shrinking, milliseconds.
    overflow_ms: i64,
    tick_ms: i64,
    /// The failed catch-ups, by the replica's address.
    overruns: BTreeMap<(String, u16), Overruns>,
    /// The growth rate of the stream, and the log's restart count when the measurement began.
    write_rate: (Rate, u64),
}

impl Node {
    /// Sets whether the driver can move the older part of the log to the disk. Until that is set, the output limits apply to all replicas.
    pub fn set_can_spill(&mut self, can_spill: bool) {
        self.replicas.lag.can_spill = can_spill;
    }

    /// Sets the size of the base of the append-only file, with which the limit on the disk may grow.
    pub fn set_base_bytes(&mut self, bytes: u64) {
        self.replicas.lag.base_bytes = bytes;
    }

    /// How fast the stream has grown in the last few seconds, bytes per second.
    pub fn written_bytes_per_s(&self) -> u64 {
        self.replicas.lag.write_rate.0.per_s()
    }

    /// Each tick: finds out which replicas keep reading, and whether the log is on the disk.
    pub(crate) fn tick_lag(&mut self, now_ms: i64) {
        let elapsed_ms = (now_ms - core::mem::replace(&mut self.replicas.lag.tick_ms, now_ms)).min(TICK_MS_MAX);
        self.measure_room(elapsed_ms);
        let (end, restarts) = (self.offset(), self.log().restarts());
        let (rate, measured_in) = &mut self.replicas.lag.write_rate;
        if core::mem::replace(measured_in, restarts) != restarts {
            *rate = Rate::default();
        }
        rate.sample(now_ms, end);

        let mut caught_up = Vec::new();
        for (id, replica) in &mut self.replicas.table {
            replica.tick(now_ms, elapsed_ms);
            if replica.take_caught_up(end.saturating_sub(self.settings.backlog_bytes)) {
                caught_up.push(*id);
            }
        }
        for address in caught_up.into_iter().filter_map(|id| self.address_of(id)).collect::<Vec<_>>() {
            self.replicas.lag.overruns.remove(&address);
        }
    }

    fn measure_room(&mut self, elapsed_ms: i64) {
        let (log, limit) = (self.log(), self.lag_limit());
        let unspilled_bytes = (log.end() - log.first_in_memory())
            .saturating_sub(self.settings.backlog_bytes.saturating_add(MEMORY_SLACK_BYTES));
        let limit_bytes = if limit.hard_bytes > 0 { limit.hard_bytes } else { limit.soft_bytes } as u64;
        let lag = &mut self.replicas.lag;
        // A single big write exceeds the limit at once, and spilling it takes a moment. So only a lasting excess counts as an overflow.
        let overflows = unspilled_bytes > limit_bytes && unspilled_bytes >= lag.room.unspilled_bytes;
        lag.overflow_ms = if overflows { lag.overflow_ms + elapsed_ms } else { 0 };
        let is_on_disk = lag.can_spill && lag.overflow_ms < OVERFLOW_MS;
        let disk_bytes = if is_on_disk { self.settings.disk_limit.bytes_for(lag.base_bytes) } else { 0 };
        lag.room = Room { disk_bytes, unspilled_bytes };
    }

    /// The address by which a replica is recognized when it comes back. Tools and archivers have none.
    fn address_of(&self, id: ReplicaId) -> Option<(String, u16)> {
        let contact = self.replicas.contact(id).filter(|contact| contact.is_listening())?;
        Some((contact.ip().into(), contact.port))
    }

    /// Carries out the verdict on a replica that is too far behind.
    #[cold]
    pub(crate) fn limit_lag(&mut self, now_ms: i64, id: ReplicaId, verdict: Verdict) {
        match verdict {
            Verdict::Stays => {}
            Verdict::LosesLog => {
                let (name, rates) = (self.replicas.name(id), self.describe_rates(id));
                self.warn(format!(
                    "The writes during the full sync of replica {name} exceed repl-backlog-disk-size or the room on the disk: {rates}. \
                     The replica gets the snapshot, and then needs another full sync"
                ));
                self.replicas.table.get_mut(&id).expect("the verdict is about a replica").lose_log();
            }
            Verdict::IsCutOff => {
                self.note_overrun(now_ms, id);
                self.actions.push_back(Action::CutOff(id));
            }
        }
    }

    fn describe_rates(&self, id: ReplicaId) -> String {
        let link = self.replicas.reader(id).map_or(0, |replica| replica.sent_bytes_per_s());
        format!("{} bytes per second are written, and its link carries {link}", self.written_bytes_per_s())
    }

    /// Called before a replica is disconnected for its lag. If the replica has not caught up since its full sync, the next full sync may
    /// fail in the same way, so repeated failures delay it.
    pub(crate) fn note_overrun(&mut self, now_ms: i64, id: ReplicaId) {
        let is_catching_up = self.replicas.get(id).is_some_and(|replica| replica.is_catching_up());
        let Some(address) = self.address_of(id).filter(|_| is_catching_up) else { return };
        let all = &mut self.replicas.lag.overruns;
        let count = all.remove(&address).map_or(0, |overruns| overruns.count);
        if all.len() == OVERRUNS_MAX
            && let Some(oldest) = all.iter().min_by_key(|(_, overruns)| overruns.until_ms).map(|(key, _)| key.clone())
        {
            all.remove(&oldest);
        }
        let pause_ms = count.checked_sub(1).map_or(0, |doublings| (PAUSE_MS << doublings.min(8)).min(PAUSE_MS_MAX));
        all.insert(address, Overruns { count: count.saturating_add(1), until_ms: now_ms + pause_ms });
        if pause_ms > 0 {
            let (name, rates) = (self.replicas.name(id), self.describe_rates(id));
            self.warn(format!(
                "Replica {name} has not caught up after {} full syncs: {rates}. Its next full sync waits for {} s",
                count + 1,
                pause_ms / 1000
            ));
        }
    }

    /// Whether a replica's full sync is delayed, because the replica did not catch up after its last full syncs.
    pub(crate) fn is_full_sync_paused(&self, now_ms: i64, id: ReplicaId) -> bool {
        if breaks(Mutant::FullSyncsRepeatAtOnce) {
            return false;
        }
        // A quorum that cannot commit takes no more writes, so the replica can catch up. The quorum may also need it as a voter.
        let is_needed = match self.committed {
            Committed::All => false,
            Committed::UpTo(offset) => self.replicas.timeline.age_ms(now_ms, offset) > COMMIT_LATE_MS,
            Committed::Unknown => true,
        };
        let overruns = self.address_of(id).and_then(|address| self.replicas.lag.overruns.get(&address));
        !is_needed && overruns.is_some_and(|overruns| now_ms < overruns.until_ms)
    }
}
