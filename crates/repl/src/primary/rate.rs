//! The rate at which a counter has grown in the last few seconds.

/// The time between two samples, milliseconds.
const PERIOD_MS: i64 = 1000;

/// A moving average in which each new second has the weight of a quarter.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Rate {
    /// The time and the counter of the last sample.
    last: Option<(i64, u64)>,
    per_s: Option<u64>,
}

impl Rate {
    /// Takes the counter's value. Call it at least once a second.
    pub(crate) fn sample(&mut self, now_ms: i64, count: u64) {
        let (then_ms, then) = *self.last.get_or_insert((now_ms, count));
        if now_ms - then_ms >= PERIOD_MS {
            let latest = count.saturating_sub(then).saturating_mul(1000) / (now_ms - then_ms) as u64;
            self.per_s = Some(self.per_s.map_or(latest, |before| before.saturating_mul(3).saturating_add(latest) / 4));
            self.last = Some((now_ms, count));
        }
    }

    pub(crate) fn per_s(&self) -> u64 {
        self.per_s.unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_steady_rate_is_exact_and_fades_when_the_counter_stops() {
        let mut rate = Rate::default();
        for tick in 0..=30 {
            rate.sample(100 * tick, 500 + 70 * tick as u64);
        }
        assert_eq!(rate.per_s(), 700);
        for tick in 31..400 {
            rate.sample(100 * tick, 2600);
        }
        assert_eq!(rate.per_s(), 0);
    }
}
