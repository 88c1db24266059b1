//! When a member with much data rewrites its files before they have doubled.
//!
//! A start replays the incremental files on one thread, so smaller ones shorten it. But under heavy writes, a rewrite at
//! each quarter of growth would run all the time. So early rewrites get a tenth of the time.

/// The growth at which an early rewrite is due.
pub const GROWTH_PERCENT: u64 = 25;
/// The pause before an early rewrite lasts so many times as long as the last rewrite.
const PAUSE_FACTOR: u64 = 9;
/// The speed that is assumed for a base that this process has not written.
const ASSUMED_BYTES_PER_MS: u64 = 100_000;

/// What the last base has cost.
#[derive(Clone, Copy, Debug, Default)]
pub struct EarlyRewrites {
    ended_ms: i64,
    took_ms: u64,
}

impl EarlyRewrites {
    /// A rewrite has just ended, in success or not.
    pub fn after_rewrite(now_ms: i64, took_ms: i64) -> Self {
        Self { ended_ms: now_ms, took_ms: took_ms.max(0) as u64 }
    }

    /// A base of this size has just been loaded, or has come with a full sync.
    pub fn after_load(now_ms: i64, base_bytes: u64) -> Self {
        Self { ended_ms: now_ms, took_ms: base_bytes / ASSUMED_BYTES_PER_MS }
    }

    /// Whether the pause is over. It is longer by the voter's `stagger_percent`, so that the voters' pauses end apart.
    pub fn are_allowed(self, now_ms: i64, stagger_percent: u64) -> bool {
        let pause_ms = self.took_ms * PAUSE_FACTOR * (100 + stagger_percent) / 100;
        now_ms - self.ended_ms >= pause_ms as i64
    }
}
