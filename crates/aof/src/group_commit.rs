//! Decides how long the next sync under `always` waits for the writers that the last one released.
//!
//! ```text
//!   without   │ sync A │ sync B │ sync A │ sync B │    A returns just after B's sync began: each write takes two syncs
//!   with      │ sync A │·│ sync A B │·│ sync A B │
//! ```
//! The wait lasts as long as an average sync, beyond which two groups are faster than one. It counts from when the replies have been sent,
//! since no writer can return earlier, and on a fast disk sending 50 replies takes longer than a sync.
//!
//! Writers that do not return at once make the wait useless, so after repeated timeouts only an occasional sync waits.

/// The longest wait after a sync, with the time for the replies, nanoseconds.
const WAIT_NS_MAX: u64 = 10_000_000;
/// The same in average syncs. Where the replies take longer, one sync less gains little, and it is better to sync while others are answered.
const WAIT_SYNCS_MAX: u64 = 4;
/// Each further timeout in a row lets one more sync pass without a wait, up to this many.
const SKIPS_MAX: u32 = 16;

#[derive(Debug)]
struct Wait {
    /// How many writers are expected.
    writers: usize,
    phase: Phase,
    synced_ns: u64,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    /// The round in which the sync ended has not asked yet.
    Synced,
    /// That round's replies are being sent. The next round is due at once, to tell when that has ended.
    Replying,
    /// The writers have until this time.
    Until(u64),
}

/// The wait before a sync. Times are nanoseconds on a steady clock.
#[derive(Debug, Default)]
pub struct GroupCommit {
    wait: Option<Wait>,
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
        self.wait =
            (writers > 1 && self.skips == 0).then_some(Wait { writers, phase: Phase::Synced, synced_ns: now_ns });
        self.skips = self.skips.saturating_sub(1);
    }

    /// Whether the next sync should wait for more than these `writers`. Each round asks, before it sends its replies.
    pub fn expects_more(&mut self, now_ns: u64, writers: usize) -> bool {
        let Some(wait) = &mut self.wait else { return false };
        wait.phase = match wait.phase {
            Phase::Synced => Phase::Replying,
            Phase::Replying => {
                let limit_ns = wait.synced_ns + (WAIT_SYNCS_MAX * self.average_ns).min(WAIT_NS_MAX);
                Phase::Until(limit_ns.min(now_ns + self.average_ns))
            }
            until @ Phase::Until(_) => until,
        };
        if writers >= wait.writers {
            self.wait = None;
            self.timeouts = 0;
        } else if matches!(wait.phase, Phase::Until(until_ns) if now_ns >= until_ns) {
            self.wait = None;
            self.skips = self.timeouts;
            self.timeouts = (self.timeouts + 1).min(SKIPS_MAX);
        }
        self.wait.is_some()
    }

    /// When to call [`GroupCommit::expects_more`] again at the latest.
    pub fn deadline_ns(&self) -> Option<u64> {
        self.wait.as_ref().map(|wait| match wait.phase {
            Phase::Synced | Phase::Replying => wait.synced_ns,
            Phase::Until(until_ns) => until_ns,
        })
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
        assert!(group_commit.expects_more(2000, 0));
    }

    #[test]
    fn the_wait_counts_from_the_round_after_the_replies() {
        let mut group_commit = GroupCommit::default();
        group_commit.synced(1000, 400, 50);
        assert!(group_commit.expects_more(1000, 10));
        assert_eq!(group_commit.deadline_ns(), Some(1000));
        assert!(group_commit.expects_more(1500, 10) && group_commit.expects_more(1800, 30));
        assert_eq!(group_commit.deadline_ns(), Some(1900));
        assert!(!group_commit.expects_more(1900, 40));
    }

    /// The average number of writes in a sync, for `clients` that write again `think_ns` after each reply. The loop hears nothing while it
    /// sends replies, which takes `reply_ns` each.
    fn writes_per_sync(clients: u64, sync_ns: u64, reply_ns: u64, think_ns: u64) -> usize {
        const SYNCS: usize = 1000;
        let mut group_commit = GroupCommit::default();
        // When each write that is not being synced arrives, in order.
        let mut arrivals: Vec<u64> = (0..clients).map(|client| client * reply_ns).collect();
        let arrived = |arrivals: &[u64], now_ns| arrivals.partition_point(|at_ns| *at_ns <= now_ns);
        let (mut now_ns, mut writes, mut unanswered) = (0, 0, 0);
        for _ in 0..SYNCS {
            let (began_ns, group) = loop {
                let (at_ns, waiting) = (now_ns, arrived(&arrivals, now_ns));
                let begins = !group_commit.expects_more(now_ns, waiting) && waiting > 0;
                for _ in 0..unanswered {
                    now_ns += reply_ns;
                    arrivals.push(now_ns + think_ns);
                }
                unanswered = 0;
                if begins {
                    break (at_ns, waiting);
                }
                let next_ns = arrivals.get(waiting).copied().into_iter().chain(group_commit.deadline_ns()).min();
                now_ns = now_ns.max(next_ns.unwrap());
            };
            now_ns = now_ns.max(began_ns + sync_ns);
            group_commit.synced(now_ns, sync_ns, arrived(&arrivals, now_ns));
            arrivals.drain(..group);
            writes += group;
            unanswered = group;
        }
        (writes + SYNCS / 2) / SYNCS
    }

    #[test]
    fn writers_share_one_sync_even_if_answering_them_takes_longer_than_it() {
        for (clients, sync_ns) in [(8, 250_000), (50, 250_000), (50, 5_000_000), (500, 5_000_000)] {
            let writes = writes_per_sync(clients, sync_ns, 8_000, 50_000);
            assert!(writes as u64 > clients * 9 / 10, "{writes} of {clients} writers, syncs of {sync_ns} ns");
        }
    }

    #[test]
    fn slow_replies_and_slow_syncs_prolong_the_wait_only_to_its_limit() {
        for (sync_ns, limit_ns) in [(400, 400 * WAIT_SYNCS_MAX), (5 * WAIT_NS_MAX, WAIT_NS_MAX)] {
            let mut group_commit = GroupCommit::default();
            group_commit.synced(0, sync_ns, 50);
            assert!(group_commit.expects_more(0, 0) && group_commit.expects_more(limit_ns - 1, 1));
            assert!(!group_commit.expects_more(limit_ns, 2));
        }
    }

    #[test]
    fn writers_that_stay_away_delay_few_syncs() {
        let mut group_commit = GroupCommit::default();
        let delayed = (0..1000).filter(|round| {
            group_commit.synced(round * 1000, 400, 50);
            [0, 100, 500].map(|after_ns| group_commit.expects_more(round * 1000 + after_ns, 20)) == [true, true, false]
        });
        assert!((1..100).contains(&delayed.count()));
    }
}
