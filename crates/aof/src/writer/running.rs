//! The jobs that are running: at most one in each [`Lane`].

use crate::jobs::Lane;
use crate::writer::progress::Point;

/// A member's disk hangs when one job has run for this long, milliseconds. The longest job has six syncs.
pub(crate) const HANG_MS: i64 = 10_000;
/// A longer time between two rounds was spent in a slow command, while the job's outcome may have been waiting.
const ROUND_MS_MAX: i64 = 1000;

/// A job that is running.
#[derive(Clone, Copy, Debug)]
pub(super) struct Running {
    /// How long the server has waited for it, and when that was last counted.
    pub waited_ms: i64,
    counted_ms: i64,
    /// It is a single sync.
    is_sync: bool,
    /// It has run for [`HANG_MS`].
    pub hangs: bool,
    /// What is durable if the job syncs the incremental file.
    pub covers: Point,
    /// When the first change arrived that the job does not cover.
    pub uncovered_since_ms: Option<i64>,
    /// The files that it works on were given up meanwhile.
    pub is_stale: bool,
}

#[derive(Debug, Default)]
pub(super) struct Jobs([Option<Running>; Lane::ALL.len()]);

impl Jobs {
    pub(crate) fn start(&mut self, lane: Lane, now_ms: i64, covers: Point, is_sync: bool) {
        let job = Running {
            waited_ms: 0,
            counted_ms: now_ms,
            is_sync,
            hangs: false,
            covers,
            uncovered_since_ms: None,
            is_stale: false,
        };
        assert!(self.0[lane as usize].replace(job).is_none(), "a lane runs one job at a time");
    }

    pub(crate) fn end(&mut self, lane: Lane) -> Running {
        self.0[lane as usize].take().expect("an outcome belongs to a job")
    }

    #[inline]
    pub(crate) fn is_busy(&self, lane: Lane) -> bool {
        self.0[lane as usize].is_some()
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.iter().all(Option::is_none)
    }

    #[inline]
    pub(crate) fn hangs(&self) -> bool {
        self.0.iter().flatten().any(|job| job.hangs)
    }

    pub(crate) fn running_sync_ms(&self) -> i64 {
        self.0.iter().flatten().find(|job| job.is_sync).map_or(0, |job| job.waited_ms)
    }

    /// Counts the time that the server has waited. With `can_hang` it returns whether the disk has just begun to hang.
    pub(crate) fn watch(&mut self, now_ms: i64, can_hang: bool) -> bool {
        let hung = self.hangs();
        for job in self.0.iter_mut().flatten() {
            job.waited_ms += (now_ms - job.counted_ms).clamp(0, ROUND_MS_MAX);
            job.counted_ms = now_ms;
            job.hangs |= can_hang && job.waited_ms >= HANG_MS;
        }
        !hung && self.hangs()
    }

    /// A change has arrived, which no running job covers.
    pub(crate) fn note_change(&mut self, now_ms: i64) {
        for job in self.0.iter_mut().flatten() {
            job.uncovered_since_ms.get_or_insert(now_ms);
        }
    }

    /// The present files are given up, so the outcomes of the running jobs no longer count.
    pub(crate) fn make_stale(&mut self) {
        for job in self.0.iter_mut().flatten() {
            job.is_stale = true;
        }
    }
}
