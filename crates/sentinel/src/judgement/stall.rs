//! This sentinel's own stalls. A process that did not run has heard nothing, which says nothing about the others.
//!
//! ```text
//!   a server   ──PONG──────PONG──────PONG──────PONG──
//!   sentinel   ──┤ stopped for 700 ms ├─reads─┤ judges
//!                                      ▲       ▲ as long as it stood still, READING_MS at most
//!                                      └ woken later than it had asked for
//! ```
//! A sentinel that is woken late first reads what has come meanwhile. That also gives the other processes of a stalled
//! machine the time to answer. Until then nobody is found down, and no step of a failover times out. Longer stalls
//! lead to TILT.
//!
//! Limits: a sentinel that is woken late again and again still judges after [`READING_MS_MAX`].

/// A delay up to this long is no stall.
const TOLERATED_MS: u64 = 10;
/// The longest time for reading after one stall.
const READING_MS: u64 = 100;
/// The same for a series of stalls, each of which has interrupted the reading.
const READING_MS_MAX: u64 = 3000;

/// This sentinel's recent stalls. The default has had none.
#[derive(Debug, Default)]
pub(super) struct Stall {
    /// When the first stall of the present series ended.
    since: u64,
    /// When the time for reading ends.
    until: u64,
}

impl Stall {
    /// This sentinel is woken at `now`, and had asked for `due`.
    pub fn wake(&mut self, now: u64, due: u64) {
        let late = now.saturating_sub(due);
        if late <= TOLERATED_MS {
            return;
        }
        if due > self.until {
            self.since = now;
        }
        self.until = (now + late.min(READING_MS)).min(self.since + READING_MS_MAX);
    }

    /// When the time for reading ends, if it has not yet.
    pub fn reads_until(&self, now: u64) -> Option<u64> {
        (now < self.until).then_some(self.until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_a_standstill_we_read_for_as_long_as_it_lasted_within_a_limit() {
        for (late, reads) in [(0, None), (10, None), (11, Some(11)), (70, Some(70)), (700, Some(100))] {
            let mut stall = Stall::default();
            stall.wake(5000 + late, 5000);
            let until = stall.reads_until(5000 + late);
            assert_eq!(until.map(|until| until - 5000 - late), reads, "{late} ms late");
            assert_eq!(stall.reads_until(5100 + late), None);
        }
    }

    #[test]
    fn one_standstill_after_another_does_not_keep_us_from_judging_for_ever() {
        let (mut stall, mut now) = (Stall::default(), 10_000);
        let longest = (0..100).any(|_| {
            stall.wake(now + 80, now);
            now += 80;
            let reads = stall.reads_until(now).is_some();
            now += 1;
            !reads
        });
        assert!(longest && now < 10_000 + READING_MS_MAX + 200, "{now}");
    }
}
