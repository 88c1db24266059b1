//! The access value of a key under the LFU policies: 16 bits of minutes, and 8 bits of a count that grows ever more slowly.

use base::rng::Rng;
use options::Config;
use options::values::MaxMemoryPolicy;

/// The frequency count of a new key.
pub(super) const LFU_INITIAL: u32 = 5;

pub(super) fn minutes(now_ms: i64) -> u32 {
    (now_ms / 60_000) as u32 & 0xFFFF
}

/// The frequency count of an access value, lowered by one for each `decay_minutes` that have passed since.
pub(crate) fn decayed(access: u32, now_ms: i64, decay_minutes: i64) -> u32 {
    let (then, count) = (access >> 8, access & 0xFF);
    let passed = minutes(now_ms).wrapping_sub(then) & 0xFFFF;
    let periods = if decay_minutes > 0 { passed / decay_minutes as u32 } else { 0 };
    count.saturating_sub(periods)
}

/// The access value after one more access: the larger the count, the less likely it grows.
pub(super) fn next_frequency(access: u32, now_ms: i64, log_factor: i64, decay_minutes: i64, rng: &mut Rng) -> u32 {
    let mut count = decayed(access, now_ms, decay_minutes);
    if count < 255 {
        let base = f64::from(count.saturating_sub(LFU_INITIAL));
        if rng.unit() < 1.0 / (base * log_factor as f64 + 1.0) {
            count += 1;
        }
    }
    minutes(now_ms) << 8 | count
}

/// How accesses are noted in entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    /// As a clock of seconds (24 bits, wrapping).
    Clock,
    /// As a counter that grows logarithmically and decays: minutes in the upper 16 bits, count in the lower 8.
    Frequency,
    /// As [`Access::Clock`], but only a change of the key counts. It is noted where observers hear of the change.
    Modification,
}

impl Access {
    fn of(policy: MaxMemoryPolicy) -> Self {
        use MaxMemoryPolicy::*;
        match policy {
            AllKeysLfu | VolatileLfu => Self::Frequency,
            AllKeysLrm | VolatileLrm => Self::Modification,
            AllKeysLru | VolatileLru | AllKeysRandom | VolatileRandom | VolatileTtl | NoEviction => Self::Clock,
        }
    }
}

/// What an access writes into an entry.
#[derive(Debug)]
pub(super) struct Accesses {
    pub kind: Access,
    /// The access value of a key that is touched now, under [`Access::Clock`].
    pub clock: u32,
    pub lfu_decay_minutes: i64,
    lfu_log_factor: i64,
    rng: Rng,
}

impl Accesses {
    pub fn new(seed: u64) -> Self {
        Self { kind: Access::Clock, clock: 0, lfu_decay_minutes: 1, lfu_log_factor: 10, rng: Rng::new(seed ^ 0x1F0) }
    }

    pub fn apply_config(&mut self, config: &Config) {
        self.kind = Access::of(config.maxmemory_policy);
        self.lfu_log_factor = config.lfu_log_factor.get();
        self.lfu_decay_minutes = config.lfu_decay_time.get();
    }

    pub fn set_time(&mut self, now_ms: i64) {
        self.clock = (now_ms / 1000) as u32 & 0xFF_FFFF;
    }

    /// The access value after one more access.
    #[inline(always)]
    pub fn next(&mut self, old: u32, now_ms: i64) -> u32 {
        match self.kind {
            Access::Clock => self.clock,
            Access::Modification => old,
            Access::Frequency => {
                next_frequency(old, now_ms, self.lfu_log_factor, self.lfu_decay_minutes, &mut self.rng)
            }
        }
    }
}
