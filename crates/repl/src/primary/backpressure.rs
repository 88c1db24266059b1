//! Slows writers down for a replica that would soon be cut off.
//!
//! A replica that is cut off for being too far behind may need a full sync, falls behind during that sync, and is cut
//! off again. So once a replica's lag reaches half of `client-output-buffer-limit replica`, writes wait for a part of
//! each period. The closer the replica is to its limit, the longer they wait. A replica that is merely slower than the
//! writers then catches up. Writes do not wait for a replica that has read nothing for a second: it is cut off at its
//! limit. While the log is on the disk, the limit is `repl-backlog-disk-size` (`lag.rs`).
//!
//! ```text
//!   writes wait for   ┤            ╭────────  repl-backpressure, in percent of the time
//!                     │          ╱
//!                   0 ┼────────╯─────────►  the replica is behind by
//!                     0      1/2   the limit
//! ```

/// Writes wait once in each period, milliseconds.
const PERIOD_MS: i64 = 10;

/// When writers are paused so that a lagging replica can catch up. All times are on the steady clock.
#[derive(Debug, Default)]
pub struct Backpressure {
    /// Writes wait until then.
    until_ms: i64,
    /// When the next period may begin.
    next_ms: i64,
    /// How long writes have waited in all.
    total_ms: i64,
}

impl Backpressure {
    /// Whether writes must wait now. `pressure` rises from 0, when a replica lags by half of its limit, to 100 at the
    /// limit. Writes wait for at most `most` percent of the time.
    pub(crate) fn throttle(&mut self, now_ms: i64, pressure: i64, most: i64) -> bool {
        if pressure > 0 && most > 0 && now_ms >= self.next_ms {
            let wait_ms = (PERIOD_MS * pressure * most / 10_000).max(1);
            self.until_ms = now_ms + wait_ms;
            self.next_ms = now_ms + PERIOD_MS;
            self.total_ms += wait_ms;
        }
        now_ms < self.until_ms
    }

    /// When the waiting writes may resume.
    pub(crate) fn until_ms(&self) -> i64 {
        self.until_ms
    }

    /// How long writes have waited in all, milliseconds.
    pub fn total_ms(&self) -> i64 {
        self.total_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many of a thousand milliseconds writes wait.
    fn share(pressure: i64, most: i64) -> usize {
        let mut backpressure = Backpressure::default();
        let waited = (0..1000).filter(|now_ms| backpressure.throttle(*now_ms, pressure, most)).count();
        assert_eq!(backpressure.total_ms(), waited as i64);
        waited
    }

    #[test]
    fn writes_wait_the_longer_the_nearer_the_limit_is() {
        assert_eq!([0, 1, 50, 100].map(|pressure| share(pressure, 80)), [0, 100, 400, 800]);
        assert_eq!(share(100, 0), 0, "it is switched off");
    }

    #[test]
    fn they_go_on_when_the_strain_is_over() {
        let mut backpressure = Backpressure::default();
        assert!(
            backpressure.throttle(0, 100, 50) && backpressure.throttle(4, 0, 50) && !backpressure.throttle(5, 0, 50)
        );
        assert_eq!(backpressure.until_ms(), 5);
    }
}
