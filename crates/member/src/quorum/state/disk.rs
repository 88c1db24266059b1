//! The health of a server's own disk: whether it stores at all (rule 34), and how fast (rule 55).

use crate::clocks::FreshTime;
use crate::quorum::timers::Timer;
use aof::Aof;

/// A store of the voter file takes two syncs, which may wait for a third.
pub const SYNCS_OF_A_STORE: i64 = 3;

/// How long a disk takes for a sync, in milliseconds. Each figure is at least the age of a sync that is still running.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SyncTimes {
    /// The fastest of the last three syncs.
    pub best_ms: i64,
    pub last_ms: i64,
    /// The slowest of the last three syncs.
    pub worst_ms: i64,
}

/// What the append-only file and the voter file have shown of the disk.
#[derive(Clone, Copy, Debug, Default)]
pub struct DiskHealth {
    /// The append-only file has failed, and is not complete again.
    has_failed: bool,
    /// A job of the append-only file does not end.
    job_hangs: bool,
    /// The durations of the last three syncs, the oldest first.
    syncs_ms: Option<[i64; 3]>,
    /// The age of the running sync.
    running_ms: i64,
    /// When the running store of the voter file was first and last seen.
    store: Option<(FreshTime, FreshTime)>,
}

impl DiskHealth {
    /// Call this before each acknowledgement.
    #[inline]
    pub fn observe(&mut self, aof: &Aof, settings: &aof::Settings) {
        self.has_failed = settings.enabled && !aof.is_healthy() && (self.has_failed || is_failing(aof));
        self.job_hangs = aof.hangs();
    }

    /// Times the work that has not ended yet. Call this with each tick.
    pub fn time_running_work(&mut self, now_ms: FreshTime, aof: &Aof, is_storing: bool) {
        self.job_hangs = aof.hangs();
        self.running_ms = aof.running_sync_ms();
        if !aof.is_on() {
            self.syncs_ms = None;
        }

        let began_ms = self.store.map_or(now_ms, |(began_ms, _)| began_ms);
        self.store = is_storing.then_some((began_ms, now_ms));
    }

    #[inline]
    pub fn note_sync(&mut self, took_ms: i64) {
        let [_, earlier_ms, last_ms] = self.syncs_ms.unwrap_or([took_ms; 3]);
        self.syncs_ms = Some([earlier_ms, last_ms, took_ms]);
        self.running_ms = 0;
    }

    pub fn note_end_of_store(&mut self) {
        self.store = None;
    }

    fn store_age_ms(&self) -> i64 {
        self.store.map_or(0, |(began_ms, seen_ms)| seen_ms - began_ms)
    }

    #[inline]
    pub fn has_failed(&self) -> bool {
        self.has_failed
    }

    /// Whether the append-only file stores what the server receives.
    #[inline]
    pub fn stores(&self) -> bool {
        !self.has_failed && !self.job_hangs
    }

    /// Whether the disk has stopped answering.
    pub fn hangs(&self) -> bool {
        self.job_hangs || self.store_age_ms() >= Timer::HungStore.ms()
    }

    /// `None` while nothing has been measured.
    pub fn sync_times(&self) -> Option<SyncTimes> {
        let running_ms = self.running_ms.max(self.store_age_ms() / SYNCS_OF_A_STORE);
        if self.syncs_ms.is_none() && running_ms == 0 {
            return None;
        }

        let [first_ms, second_ms, last_ms] = self.syncs_ms.unwrap_or_default().map(|ms| ms.max(running_ms));
        Some(SyncTimes {
            best_ms: first_ms.min(second_ms).min(last_ms),
            last_ms,
            worst_ms: first_ms.max(second_ms).max(last_ms),
        })
    }
}

/// Whether the last append or the last rewrite has failed.
pub fn is_failing(aof: &Aof) -> bool {
    aof.failure().is_some() || aof.stats().failed_rewrites > 0
}
