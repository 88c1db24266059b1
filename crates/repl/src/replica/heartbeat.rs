//! How old a replica's data is, by the clock of the primary that wrote it.
//!
//! ```text
//!   primary   … writes, PING 12:00:00.000 ──┐  buffers, the network, other replicas on the way
//!   replica                                 └─► run at 12:00:00.004: its data is 4 ms old
//! ```
//! Replicas forward heartbeats unchanged, so the last replica of a chain knows the total age of its data. The machines'
//! clocks are compared without correction. While a heartbeat is overdue, the wait for it adds to the age.

/// What a replica has learned about the age of its data from its primary's heartbeats.
#[derive(Clone, Copy, Debug, Default)]
pub struct Heartbeats {
    /// When the last heartbeat was run, and its age at that time, milliseconds.
    last: Option<(i64, i64)>,
    /// The time between the last two heartbeats.
    gap_ms: i64,
}

impl Heartbeats {
    /// Notes a heartbeat that the primary wrote `age_ms` ago.
    pub(crate) fn hear(&mut self, now_ms: i64, age_ms: i64) {
        self.gap_ms = self.last.map_or(0, |(at_ms, _)| now_ms - at_ms);
        self.last = Some((now_ms, age_ms.max(0)));
    }

    /// The age of the data in milliseconds, or `None` before the first heartbeat. Heartbeats are expected every
    /// `period_ms`, or at the last observed interval if that is longer.
    pub(crate) fn age_ms(&self, now_ms: i64, period_ms: i64) -> Option<i64> {
        let (at_ms, age_ms) = self.last?;
        let silent_ms = now_ms - at_ms;
        let is_late = silent_ms > self.gap_ms.max(period_ms).saturating_mul(3) / 2;
        Some(if is_late { age_ms + silent_ms } else { age_ms })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_is_as_old_as_its_last_heartbeat_or_as_the_wait_for_the_next() {
        let mut beats = Heartbeats::default();
        assert_eq!(beats.age_ms(5000, 1000), None);
        beats.hear(5000, 4);
        let ages = [5000, 6500, 6501].map(|now_ms| beats.age_ms(now_ms, 1000));
        assert_eq!(ages, [Some(4), Some(4), Some(1505)]);
        // The primary sends heartbeats less often than this server would.
        beats.hear(15_000, 7);
        assert_eq!(beats.age_ms(29_999, 1000), Some(7));
        assert_eq!(beats.age_ms(30_001, 1000), Some(15_008));
        // The primary's clock is ahead of this server's.
        beats.hear(25_000, -3);
        assert_eq!(beats.age_ms(25_000, 1000), Some(0));
    }
}
