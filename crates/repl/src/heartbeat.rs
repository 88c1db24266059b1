//! How old a replica's data is, by the clock of the primary that wrote it.
//!
//! ```text
//!   primary   … writes, PING 12:00:00.000 ──┐  buffers, the network, other replicas on the way
//!   replica                                 └─► run at 12:00:00.004: its data is 4 ms old
//! ```
//! Replicas pass heartbeats on as they came, so the last one of a chain tells how old its data is in all. The clocks of the machines are
//! compared as they are. A heartbeat that is late tells as much as one that has come late.

/// What a replica has learned about the age of its data from its primary's heartbeats.
#[derive(Clone, Copy, Debug, Default)]
pub struct Heartbeats {
    /// When the last one was run, and how long ago it had been written, milliseconds.
    last: Option<(i64, i64)>,
    /// How long after the one before it.
    gap_ms: i64,
}

impl Heartbeats {
    /// One is run that was written `age_ms` ago.
    pub(crate) fn hear(&mut self, now_ms: i64, age_ms: i64) {
        self.gap_ms = self.last.map_or(0, |(at_ms, _)| now_ms - at_ms);
        self.last = Some((now_ms, age_ms.max(0)));
    }

    /// How old the data is, milliseconds; nothing before the first heartbeat. They are expected every `period_ms`, or as they came before.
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
        // The primary sends them less often than we would.
        beats.hear(15_000, 7);
        assert_eq!(beats.age_ms(29_999, 1000), Some(7));
        assert_eq!(beats.age_ms(30_001, 1000), Some(15_008));
        // Its clock is ahead of ours.
        beats.hear(25_000, -3);
        assert_eq!(beats.age_ms(25_000, 1000), Some(0));
    }
}
