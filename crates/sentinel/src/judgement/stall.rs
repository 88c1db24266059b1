//! Our own stalls: a process that did not run has heard nothing, which says nothing about others.
//!
//! ```text
//!   a server   ──PONG──────PONG──────PONG──────PONG──
//!   we         ──┤ stopped for 700 ms ├─reads─┤ judges
//!                                      ▲       ▲ as long as it stood still, READING_MS at most
//!                                      └ woken later than we had asked for
//! ```
//! Whoever is woken late reads first what has come meanwhile, and gives those an answer's time who stood still with it: all processes of
//! a machine do when that stalls. Nobody is found down and no step of a failover times out until then. Longer stalls lead to
//! TILT.
//!
//! Limits: a sentinel that is woken late again and again judges after [`READING_MS_MAX`] all the same.

/// Being woken so late is nothing to speak of.
const TOLERATED_MS: u64 = 10;
/// How long is read at most after one stall.
const READING_MS: u64 = 100;
/// How long after several of them, each of which has interrupted the reading.
const READING_MS_MAX: u64 = 3000;

/// This sentinel's recent stalls. The default has had none.
#[derive(Debug, Default)]
pub(crate) struct Stall {
    /// When the first one ended that has not been read up after.
    since: u64,
    /// Until when is read.
    until: u64,
}

impl Stall {
    /// We are woken at `now`, and had to be at `due`.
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

    /// Until when nobody is judged; nothing where we have read what has come.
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
