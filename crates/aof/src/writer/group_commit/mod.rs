//! Decides how long the next sync under `always` waits for the writers that the last one covered.
//!
//! ```text
//!   without   │ sync A │ sync B │ sync A │ sync B │    A returns just after B's sync began: each write takes two syncs
//!   with      │ sync A │·│ sync A B │·│ sync A B │
//! ```
//! The wait is for those very writers, and lasts while they make progress: a commit quorum releases their replies, or they write again.
//!
//! It only helps writers that each write again at once. Writers with a rate of their own would wait for nothing, even if a pool happens to
//! give them the same connections. They show by staying away, or by arriving during the next sync. Each such wait is followed by a longer
//! rest, in which no sync waits.

/// The longest wait, nanoseconds.
const WAIT_NS_MAX: u64 = 10_000_000;
/// The wait ends after an average sync without progress, but not before this time. A reply and the next request need it through a relay,
/// if the machines are busy.
const PATIENCE_NS_MIN: u64 = 2_000_000;
/// After so many average syncs, the wait ends as soon as it has so many writers. One sync less gains little then, and it is better to sync
/// while the others are answered.
const LONG_WAIT_SYNCS: u64 = 4;
const ENOUGH_WRITERS: usize = 64;
/// One writer in so many may be late.
const WRITERS_PER_STRAGGLER: usize = 8;
/// A useless wait outweighs so many useful ones, since writers with a rate of their own often come back by chance.
const FAILURE_WEIGHT: u32 = 3;
/// A penalty up to this is put down to chance. Each further step doubles the rest, which begins at
/// the length of the useless wait.
const PENALTY_WITHOUT_REST: u32 = 5;
const PENALTY_MAX: u32 = PENALTY_WITHOUT_REST + 9;
const REST_NS_MAX: u64 = 2_000_000_000;

/// What has become of a writer that the last sync covered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Writer {
    /// Its reply still waits for a commit quorum.
    Uncommitted,
    /// It has its reply.
    Answered,
    /// It has written again.
    Back,
}

#[derive(Clone, Copy, Debug)]
struct Wait {
    began_ns: u64,
    /// When a writer last made progress.
    moved_ns: u64,
    writers: usize,
    /// The steps that the writers have still to make: two for each that is uncommitted, and one for each that is answered.
    steps: usize,
}

#[derive(Clone, Copy, Debug, Default)]
enum Phase {
    #[default]
    Idle,
    Waiting(Wait),
    /// The end of the next sync shows whether the wait was of use.
    Ended {
        took_ns: u64,
        are_most_back: bool,
    },
}

/// The wait before a sync. Times are nanoseconds on a steady clock.
#[derive(Debug, Default)]
pub struct GroupCommit {
    phase: Phase,
    /// The writers that are not back yet, by their clients' slots.
    expected: Vec<u32>,
    /// The moving average of the syncs' durations.
    average_ns: u64,
    /// Rises with each useless wait, and falls with each useful one.
    penalty: u32,
    rests_until_ns: u64,
}

impl GroupCommit {
    /// A sync has completed after `took_ns`. It has `covered` these writers, and so many `later` ones wait for the next.
    pub fn synced(&mut self, now_ns: u64, took_ns: u64, covered: impl Iterator<Item = u32>, later: usize) {
        self.average_ns = if self.average_ns == 0 { took_ns } else { (7 * self.average_ns + took_ns) / 8 };
        self.expected.clear();
        self.expected.extend(covered);
        let writers = self.expected.len();
        if let Phase::Ended { took_ns, are_most_back } = std::mem::take(&mut self.phase) {
            if are_most_back && later * WRITERS_PER_STRAGGLER <= writers {
                self.penalty = self.penalty.saturating_sub(1);
            } else {
                self.penalty = (self.penalty + FAILURE_WEIGHT).min(PENALTY_MAX);
                if let Some(doublings) = self.penalty.checked_sub(PENALTY_WITHOUT_REST + 1) {
                    self.rests_until_ns = now_ns + (took_ns.max(self.average_ns) << doublings).min(REST_NS_MAX);
                }
            }
        }
        if writers > 0 && writers + later > 1 && now_ns >= self.rests_until_ns {
            self.phase = Phase::Waiting(Wait { began_ns: now_ns, moved_ns: now_ns, writers, steps: 2 * writers });
        }
    }

    /// Whether the next sync should wait. Each round asks.
    #[inline]
    pub fn expects_more(&mut self, now_ns: u64, state_of: impl Fn(u32) -> Writer) -> bool {
        let Phase::Waiting(mut wait) = self.phase else { return false };
        let mut steps = 0;
        self.expected.retain(|client| {
            let state = state_of(*client);
            steps += usize::from(state != Writer::Back) + usize::from(state == Writer::Uncommitted);
            state != Writer::Back
        });
        if steps < wait.steps {
            (wait.steps, wait.moved_ns) = (steps, now_ns);
        }
        let waits = steps > 0 && now_ns < self.end_ns(wait);
        self.phase = if waits {
            Phase::Waiting(wait)
        } else {
            Phase::Ended { took_ns: now_ns - wait.began_ns, are_most_back: self.are_most_back(wait) }
        };
        waits
    }

    /// The next sync must not wait, for a reason that says nothing about the writers.
    pub fn cancel(&mut self) {
        self.phase = Phase::Idle;
    }

    fn are_most_back(&self, wait: Wait) -> bool {
        self.expected.len() * WRITERS_PER_STRAGGLER <= wait.writers
    }

    /// When a wait ends, unless a writer makes progress before.
    fn end_ns(&self, wait: Wait) -> u64 {
        // Many writers do not wait long for a few.
        let patience_ns = self.average_ns.max(PATIENCE_NS_MIN) / if self.are_most_back(wait) { 4 } else { 1 };
        let has_enough = wait.writers - self.expected.len() >= ENOUGH_WRITERS;
        let longest_ns = if has_enough { WAIT_NS_MAX.min(LONG_WAIT_SYNCS * self.average_ns) } else { WAIT_NS_MAX };
        (wait.moved_ns + patience_ns).min(wait.began_ns + longest_ns)
    }

    /// When to call [`GroupCommit::expects_more`] again at the latest.
    pub fn deadline_ns(&self) -> Option<u64> {
        if let Phase::Waiting(wait) = self.phase { Some(self.end_ns(wait)) } else { None }
    }
}

#[cfg(test)]
mod tests;
