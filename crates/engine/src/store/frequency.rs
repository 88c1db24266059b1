//! The access value of a key under the LFU policies: 16 bits of minutes, and 8 bits of a count that grows ever more slowly.

use base::rng::Rng;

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
