//! The stretches of the archive's time that no steady clock has measured, such as a jump ahead of the system's clock.

/// How many stretches a note has at most. Beyond that, the shortest one counts as elapsed time.
const SKIPS_MAX: usize = 256;

/// Stretches of time in Unix milliseconds, each with its beginning and its end. They may overlap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Skips(Vec<(i64, i64)>);

impl Skips {
    /// Adds a stretch, unless it is empty or known.
    pub fn add(&mut self, from_ms: i64, to_ms: i64) {
        if from_ms >= to_ms || self.0.contains(&(from_ms, to_ms)) {
            return;
        }

        self.0.push((from_ms, to_ms));
        if self.0.len() > SKIPS_MAX {
            self.0.sort_by_key(|(from_ms, to_ms)| from_ms - to_ms);
            self.0.pop();
        }
        self.0.sort_by_key(|&(from_ms, to_ms)| (to_ms, from_ms));
    }

    /// The stretches, in the order of their ends.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (i64, i64)> {
        self.0.iter().copied()
    }

    /// The time that lies `measured_ms` before `now_ms`, if the stretches do not count.
    ///
    /// A stretch that ends in the future is from a clock that has been corrected since, so it has aged nothing.
    pub(crate) fn count_back(&self, now_ms: i64, measured_ms: i64) -> i64 {
        let (mut at_ms, mut left_ms) = (now_ms, measured_ms);
        for (from_ms, to_ms) in self.iter().rev().filter(|(_, to_ms)| *to_ms <= now_ms) {
            let since_ms = (at_ms - to_ms).max(0);
            if since_ms >= left_ms {
                break;
            }
            left_ms -= since_ms;
            at_ms = at_ms.min(from_ms);
        }
        at_ms.saturating_sub(left_ms).max(0)
    }

    /// Forgets the stretches that have ended by this time.
    pub(crate) fn forget_until(&mut self, until_ms: i64) {
        self.0.retain(|(_, to_ms)| *to_ms > until_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlapping_stretches_count_once_and_one_in_the_future_not_at_all() {
        let mut skips = Skips::default();
        for (from_ms, to_ms) in [(100, 500), (400, 600), (900, 5000)] {
            skips.add(from_ms, to_ms);
        }
        assert_eq!([300, 400, 450].map(|measured_ms| skips.count_back(1000, measured_ms)), [700, 600, 50]);
        assert_eq!(skips.count_back(5010, 20), 890);
    }

    #[test]
    fn many_restarts_do_not_displace_a_long_stretch() {
        let mut skips = Skips::default();
        skips.add(1000, 900_000);
        for restart in 0..1000 {
            skips.add(900_000 + restart * 10, 900_005 + restart * 10);
        }
        assert_eq!((skips.iter().count(), skips.iter().next()), (SKIPS_MAX, Some((1000, 900_000))));
    }
}
