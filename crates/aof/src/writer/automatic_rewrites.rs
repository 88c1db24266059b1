//! When the files have grown enough for a rewrite that nobody has asked for.
//!
//! A start replays the incremental files on one thread, so smaller ones shorten it. A member with much data therefore
//! rewrites *early*, at a quarter of growth. Under heavy writes that would run all the time, so early rewrites get a
//! tenth of the time.

use crate::writer::api::{Context, Settings};

/// The growth at which an early rewrite is due.
const EARLY_PERCENT: u64 = 25;
/// The pause before an early rewrite lasts so many times as long as the last rewrite.
const PAUSE_FACTOR: u64 = 9;
/// The speed that is assumed for a base that this process has not written.
const ASSUMED_BYTES_PER_MS: u64 = 100_000;
/// Automatic rewrites back off from this many failures in a row, as in Redis: each failure leaves one more incremental file.
const FAILURES_MAX: u32 = 3;
/// The longest pause between automatic rewrites, minutes.
const BACKOFF_MINUTES_MAX: i64 = 60;

/// The size of the files now, and after the last rewrite.
#[derive(Clone, Copy, Debug)]
pub(super) struct Growth {
    pub bytes: u64,
    pub base_bytes: u64,
}

impl Growth {
    pub fn percent(self) -> u64 {
        (self.bytes * 100 / self.base_bytes.max(1)).saturating_sub(100)
    }
}

/// What the last rewrites have cost.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct AutomaticRewrites {
    backoff_ends_ms: i64,
    ended_ms: i64,
    took_ms: u64,
}

impl AutomaticRewrites {
    /// Each voter's thresholds are lower by its own share, so that the voters do not rewrite at once.
    pub fn is_due(&self, growth: Growth, is_in_quorum: bool, settings: &Settings, context: &Context) -> bool {
        let lowered = |threshold: u64| threshold - threshold.saturating_mul(context.rewrite_lead_percent) / 100;
        if growth.bytes <= lowered(settings.rewrite_min_bytes) || context.now_ms < self.backoff_ends_ms {
            return false;
        }

        let has_much_data = settings.early_rewrite_bytes.is_some_and(|bytes| growth.base_bytes > bytes);
        let is_early = is_in_quorum && has_much_data && self.has_paused(context);
        let percent = if is_early { EARLY_PERCENT } else { settings.rewrite_percent };
        (1..=growth.percent()).contains(&lowered(percent))
    }

    /// The pause is longer by the voter's share, so that the voters' pauses end apart too.
    fn has_paused(&self, context: &Context) -> bool {
        let pause_ms = self.took_ms * PAUSE_FACTOR * (100 + context.rewrite_lead_percent) / 100;
        context.now_ms - self.ended_ms >= pause_ms as i64
    }

    /// A rewrite has just ended, in success or not.
    pub fn note_rewrite(&mut self, now_ms: i64, took_ms: i64) {
        self.ended_ms = now_ms;
        self.took_ms = took_ms.max(0) as u64;
    }

    /// A base of this size has just been loaded, or has come with a full sync.
    pub fn note_load(&mut self, now_ms: i64, base_bytes: u64) {
        self.ended_ms = now_ms;
        self.took_ms = base_bytes / ASSUMED_BYTES_PER_MS;
    }

    /// Delays automatic rewrites, after so many failures in a row. Returns the minutes, once the delay is that long.
    pub fn back_off(&mut self, failures: u32, now_ms: i64) -> Option<i64> {
        let doublings = failures.checked_sub(FAILURES_MAX);
        let minutes = doublings.map(|doublings| (1 << doublings.min(6)).min(BACKOFF_MINUTES_MAX));
        self.backoff_ends_ms = now_ms + minutes.map_or(1000, |minutes| minutes * 60_000);
        minutes
    }

    pub fn end_backoff(&mut self) {
        self.backoff_ends_ms = 0;
    }
}
