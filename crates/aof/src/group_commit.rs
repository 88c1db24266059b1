//! Decides how long the next sync under `always` waits for the writers that the last one released.
//!
//! ```text
//!   without   │ sync A │ sync B │ sync A │ sync B │    A returns just after B's sync began: each write takes two syncs
//!   with      │ sync A │·│ sync A B │·│ sync A B │
//! ```
//! Writers that do not return at once make the wait useless, so after repeated timeouts only an occasional sync waits.

/// The longest wait, nanoseconds. It is also never longer than an average sync, beyond which two groups are faster than one.
const WAIT_NS_MAX: u64 = 10_000_000;
/// Each further timeout in a row lets one more sync pass without a wait, up to this many.
const SKIPS_MAX: u32 = 16;

/// The wait before a sync. Times are nanoseconds on a steady clock.
#[derive(Debug, Default)]
pub struct GroupCommit {
    /// How many writers are expected, and until when.
    wait: Option<(usize, u64)>,
    /// The moving average of the syncs' durations.
    average_ns: u64,
    /// Timeouts in a row.
    timeouts: u32,
    skips: u32,
}

impl GroupCommit {
    /// A sync has completed after `took_ns`, while so many `writers` waited for it or for the next.
    pub fn synced(&mut self, now_ns: u64, took_ns: u64, writers: usize) {
        self.average_ns = if self.average_ns == 0 { took_ns } else { (7 * self.average_ns + took_ns) / 8 };
        self.wait = (writers > 1 && self.skips == 0).then_some((writers, now_ns + self.average_ns.min(WAIT_NS_MAX)));
        self.skips = self.skips.saturating_sub(1);
    }

    /// Whether the next sync should wait for more than these `writers`.
    pub fn expects_more(&mut self, now_ns: u64, writers: usize) -> bool {
        if self.wait.take_if(|(expected, _)| writers >= *expected).is_some() {
            self.timeouts = 0;
        } else if self.wait.take_if(|(_, until_ns)| now_ns >= *until_ns).is_some() {
            (self.skips, self.timeouts) = (self.timeouts, (self.timeouts + 1).min(SKIPS_MAX));
        }
        self.wait.is_some()
    }

    /// When to call [`GroupCommit::expects_more`] again at the latest.
    pub fn deadline_ns(&self) -> Option<u64> {
        self.wait.map(|(_, until_ns)| until_ns)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_ends_when_all_writers_are_back() {
        let mut group_commit = GroupCommit::default();
        group_commit.synced(1000, 400, 50);
        assert!(group_commit.expects_more(1100, 49) && !group_commit.expects_more(1200, 50));
        group_commit.synced(2000, 400, 50);
        assert_eq!(group_commit.deadline_ns(), Some(2400));
    }

    #[test]
    fn writers_that_stay_away_delay_few_syncs() {
        let mut group_commit = GroupCommit::default();
        let delayed = (0..1000).filter(|round| {
            group_commit.synced(round * 1000, 400, 50);
            group_commit.expects_more(round * 1000, 20) && !group_commit.expects_more(round * 1000 + 400, 20)
        });
        assert!((1..100).contains(&delayed.count()));
    }
}
