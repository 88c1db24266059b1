//! Standing for election, up to the moment at which this sentinel leads the failover or gives it up.
//!
//! Candidates that stand at the same moment split the votes, and then nobody is elected for a while. Redis avoids that
//! by a timer whose frequency varies by chance. Here the live sentinels are ordered by run ID, and each waits
//! [`STEP_MS`] for each one before it, plus a little chance. So the first one stands at once. Its request takes a write
//! to the disk and a round trip, and reaches the second before that one stands. If the first is dead too, the second
//! stands [`STEP_MS`] later.

use crate::api::LogLevel;
use crate::context::NEVER;
use crate::failover::election::{self, Election};
use crate::failover::leader::Leader;
use crate::failover::selection::select_replica;
use crate::failover::state::{Failover, FailoverStep, Manual};
use crate::formats::dates::utc_text;
use alloc::format;

/// How much later the next sentinel in the order stands.
const STEP_MS: u64 = 100;
/// The most that chance adds.
const JITTER_MS: u64 = 20;
/// A manual failover needs no majority. It still asks for one this long, so that nobody else leads in its epoch.
const MANUAL_ELECTION_MS: u64 = 300;
/// How far a random epoch may be from the last one.
const RANDOM_EPOCH_STEP_MAX: u64 = 1 << 16;

impl Leader<'_> {
    /// Begins an attempt if the primary is objectively down and it is this sentinel's turn. Returns when to look again.
    pub(super) fn start_if_needed(&mut self) -> u64 {
        let primary = self.cx.view.primary(self.id);
        if !primary.o_down.is_down() || self.running.is_some() {
            return NEVER;
        }

        // Nothing can be promoted. Also, a sentinel that knows no replica has just been set up. It may not know the
        // other sentinels either, and would elect itself.
        if primary.replicas.is_empty() {
            return NEVER;
        }

        // All servers may have been away at once, and one is back before the others.
        let has_one_now = self.attempts.found_none()
            && (select_replica(self.cx, self.links, self.id).is_some() || self.watched().can_be_reinstated(None));
        let not_before = self.attempts.not_before();
        if self.cx.now < not_before && !self.other_leader_has_died() && !has_one_now {
            self.log_delay();
            // The sentinel that got the vote may die meanwhile.
            return not_before.min(self.cx.now + self.cx.periods.ping);
        }

        self.start_in_turn(None)
    }

    /// Logs, once after each attempt, when the next one may begin.
    fn log_delay(&mut self) {
        let is_news = self.attempts.note_delay();
        if is_news {
            let when = utc_text(self.cx.wall.saturating_add_unsigned(self.attempts.not_before() - self.cx.now));
            let text = format!("Next failover delay: I will not start a failover before {when} UTC");
            self.cx.out.log(LogLevel::Notice, text);
        }
    }

    /// Whether the sentinel that got this one's vote has died since, and cannot finish its failover. If it has promoted
    /// a replica, the next failover chooses that one again. A sentinel that was already down before the vote does not
    /// count, since others may reach it.
    fn other_leader_has_died(&self) -> bool {
        let primary = self.cx.view.primary(self.id);
        let leader = primary.vote.leader.as_ref().and_then(|leader| primary.sentinels.get(leader));
        leader.is_some_and(|leader| self.cx.view[*leader].s_down.down_since() > self.attempts.began_at())
    }

    /// Begins an attempt once the sentinels before this one have had their turns. Returns when to look again.
    pub(super) fn start_in_turn(&mut self, manual: Option<Manual>) -> u64 {
        let cx = &mut *self.cx;
        let at = self.attempts.candidacy_at(|| {
            let sentinels = cx.view.primary(self.id).sentinels.iter();
            let before = sentinels.filter(|(run_id, peer)| **run_id < cx.my_id && !cx.view.is_down(**peer)).count();
            if before == 0 { cx.now } else { cx.now + before as u64 * STEP_MS + cx.rng.below(JITTER_MS) }
        });
        if cx.now < at {
            return at;
        }

        self.start(manual);
        NEVER
    }

    /// Begins an attempt in a new epoch.
    pub fn start(&mut self, manual: Option<Manual>) {
        let epoch = self.cx.take_new_epoch(self.id, 1);
        self.attempts.begin(self.cx.now, self.timeout_ms() * 2);
        *self.running = Some(Failover::new(epoch, manual, self.cx.now));

        self.cx.emit(LogLevel::Warning, "+try-failover", self.id);
        self.cx.touch(self.id);
    }

    pub(super) fn wait_for_votes(&mut self) -> u64 {
        let &Failover { epoch, manual, started_at, .. } = self.failover();
        if manual.is_none() && !self.cx.view.is_down(self.id) {
            // The primary answers again. Redis would continue the failover.
            self.abort("-failover-abort-not-elected", "the primary is back");
            self.attempts.allow_at(self.cx.now);
            return NEVER;
        }

        let election_ms = match manual {
            Some(_) => MANUAL_ELECTION_MS,
            None => self.cx.periods.election_timeout.min(self.timeout_ms()),
        };
        let deadline = started_at + election_ms;
        match election::count_votes(self.cx, self.attempts, self.id, epoch) {
            Election::Won => self.win(),
            Election::Open if self.cx.now <= deadline => deadline + 1,
            Election::Open | Election::Lost => match manual {
                Some(manual) => self.proceed_without_majority(manual),
                None => self.lose(),
            },
        }
    }

    /// A manual failover needs no majority, but it needs an epoch that nobody else uses and that is on the disk.
    fn proceed_without_majority(&mut self, manual: Manual) -> u64 {
        if !manual.has_random_epoch {
            // Another sentinel may lead in the present epoch, but hardly in a random one far ahead.
            let step = 1 + self.cx.rng.below(RANDOM_EPOCH_STEP_MAX);
            let epoch = self.cx.take_new_epoch(self.id, step);
            let failover = self.failover_mut();
            failover.epoch = epoch;
            failover.manual = Some(Manual { has_random_epoch: true, ..manual });
            return NEVER;
        }
        if self.cx.saving.may_show_epochs() {
            return self.win();
        }

        // An epoch that is not saved could be used again after a crash.
        let deadline = self.failover().started_at + self.cx.periods.election_timeout;
        if self.cx.now <= deadline { deadline + 1 } else { self.lose() }
    }

    fn lose(&mut self) -> u64 {
        // Half of the wait is left to chance, so that the losers of this election do not stand together again.
        let longest = self.attempts.longest_retry_ms().min(self.timeout_ms() * 2);
        let wait = longest / 2 + self.cx.rng.below(longest / 2 + 1);
        if self.cx.view.primary(self.id).vote.is_for(&self.cx.my_id, self.failover().epoch) {
            self.attempts.lose(self.cx.now + wait);
        } else {
            self.attempts.lose_to_other();
        }

        self.abort("-failover-abort-not-elected", "this sentinel was not elected");
        NEVER
    }

    fn win(&mut self) -> u64 {
        self.attempts.win();
        self.cx.emit(LogLevel::Warning, "+elected-leader", self.id);
        if self.simulated.after_election {
            self.crash();
        }

        self.enter(FailoverStep::SelectReplica);
        self.cx.emit(LogLevel::Warning, "+failover-state-select-slave", self.id);
        NEVER
    }
}
