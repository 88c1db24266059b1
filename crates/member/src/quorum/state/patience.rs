//! The time that slow disks add to the timers of an election and of a primary (rule 53). No lease grows, so safety does not depend on it.

use super::disk::SYNCS_OF_A_STORE;
use crate::quorum::timers::Timer;
use repl::mutants::{Mutant, breaks};

/// While a rewrite switches its files, a commit waits for up to ten syncs in a row, where it otherwise waits for one.
const SYNCS_OF_A_REWRITE: i64 = 12;

fn capped(ms: i64, cap: Timer) -> i64 {
    // Patience would make up for the second broken rule, after a few failed epochs.
    if breaks(Mutant::QuorumFixedTimers) || breaks(Mutant::QuorumHurriesOtherSite) { 0 } else { ms.min(cap.ms()) }
}

/// What a server's last syncs and elections have shown of the disks.
#[derive(Clone, Copy, Debug, Default)]
pub struct Patience {
    /// The candidacies since the last known commit that have led to none.
    failures: u32,
    /// How long the last candidacy took to store its own promise, and to win.
    promise_ms: i64,
    election_ms: i64,
    syncs: DiskTimes,
}

impl Patience {
    #[inline]
    pub fn note_sync(&mut self, took_ms: i64) {
        self.syncs.note(took_ms);
    }

    pub fn note_own_promise(&mut self, took_ms: i64) {
        self.promise_ms = took_ms;
    }

    pub fn note_win(&mut self, took_ms: i64) {
        self.election_ms = took_ms;
    }

    pub fn note_failure(&mut self) {
        self.failures = self.failures.saturating_add(1);
    }

    /// The group has a primary that commits.
    pub fn note_commit(&mut self) {
        self.failures = 0;
    }

    /// The other voters' disks may be slow although this server's is not, and only failures show that.
    fn backoff_ms(self) -> i64 {
        Timer::Backoff.ms() * ((1 << self.failures.min(16)) - 1)
    }

    /// How much longer a voter waits for a probe before it campaigns. The primary's disk is probably like its own.
    pub fn for_probe_ms(self) -> i64 {
        self.syncs.for_store_ms()
    }

    /// How much longer a server waits for another's state. A rival with a slow disk may be storing its promise.
    pub fn for_answer_ms(self) -> i64 {
        let is_measured = self.failures > 0 && self.promise_ms >= Timer::FastCommit.ms();
        let by_promise_ms = if is_measured { capped(self.promise_ms * 3 / 2, Timer::SlowPromise) } else { 0 };
        self.syncs.for_store_ms().max(by_promise_ms)
    }

    /// How much longer a candidate waits for a promise.
    pub fn for_promise_ms(self) -> i64 {
        capped(2 * self.promise_ms + self.backoff_ms(), Timer::SlowPromise)
    }

    /// How much longer a winner waits for its first commit.
    pub fn for_first_commit_ms(self) -> i64 {
        capped(3 * self.election_ms + self.backoff_ms(), Timer::SlowCommit)
    }

    /// The part of that which failed candidacies have added. It lets a slow winner commit in the end if no other wins.
    pub fn for_failures_ms(self) -> i64 {
        capped(self.backoff_ms(), Timer::SlowCommit)
    }
}

/// How long the last two syncs or commits took. The faster one counts, so that a single slow one does not delay the failover from a dying disk.
#[derive(Clone, Copy, Debug, Default)]
pub struct DiskTimes(Option<[i64; 2]>);

impl DiskTimes {
    #[inline]
    pub fn note(&mut self, took_ms: i64) {
        self.0 = Some([self.0.map_or(took_ms, |[_, last_ms]| last_ms), took_ms]);
    }

    fn slowness_ms(self) -> i64 {
        let usual_ms = self.0.map_or(0, |[earlier_ms, last_ms]| earlier_ms.min(last_ms));
        if usual_ms < Timer::FastCommit.ms() { 0 } else { usual_ms }
    }

    /// How long a server with such a disk may be silent.
    pub fn for_store_ms(self) -> i64 {
        capped(SYNCS_OF_A_STORE * self.slowness_ms(), Timer::SlowPromise)
    }

    /// How long such disks may delay a commit.
    pub fn for_rewrite_ms(self) -> i64 {
        capped(SYNCS_OF_A_REWRITE * self.slowness_ms(), Timer::SlowCommit)
    }
}
