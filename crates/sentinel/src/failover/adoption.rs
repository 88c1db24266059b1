//! A failover in a commit quorum. Its servers elect their primary themselves, so a sentinel only proposes and reports.
//!
//! ```text
//!  the primary is down ─► a member that can stand gets SLAVEOF NO ONE ─► candidate ─┬─► role:master: promoted
//!                                                                                   └─► following: try again soon
//!  a replica leads in a later epoch of the commit quorum ─► an adoption: a failover that only names that winner
//! ```
//!
//! An adoption runs like a manual failover. The sentinel asks for votes, so that nobody else uses the configuration's
//! epoch, and continues even without a majority. If it was wrong, the true winner has a later epoch of the commit
//! quorum, and is adopted in turn.
//!
//! A candidate fetches what it lacks before it wins. So the rules that protect data do not apply here: those of
//! `judgement/data_loss.rs`, the limits of `selection.rs` on a replica's history, and the pause of `handover.rs`.

use crate::api::LogLevel;
use crate::failover::leader::Leader;
use crate::failover::state::{FailoverStep, Manual};
use crate::formats::info::Role;
use crate::formats::replies::ok;
use crate::judgement::quorum::is_candidate;
use alloc::format;

/// The shortest wait before the next proposal after a lost one. Chance adds up to as much again.
const RETRY_MS: u64 = 200;
/// How long a sentinel that has voted for another one leaves it to that leader to announce a winner.
const LEADER_MS: u64 = 500;

impl Leader<'_> {
    /// Begins the failover that adopts a winner. Returns when to look again, or nothing if there is none to adopt.
    pub(super) fn start_adoption(&mut self) -> Option<u64> {
        if self.running.is_some() {
            return None;
        }
        let winner = self.watched().winner()?;

        let vote = &self.cx.view.primary(self.id).vote;
        let voted_for_other = vote.leader.as_ref().is_some_and(|leader| *leader != self.cx.my_id);
        let waits_for_leader = voted_for_other && self.cx.now < self.attempts.not_before();
        let since = self.cx.view.reports(winner).role_since.max(self.attempts.began_at().unwrap_or(0));
        if waits_for_leader && self.cx.now < since + LEADER_MS {
            return Some(since + LEADER_MS);
        }

        Some(self.start_in_turn(Some(Manual::ADOPTION)))
    }

    /// Turns the failover towards a winner, unless a replica is promoted already. Returns whether that ended the step.
    pub(super) fn adopt_winner(&mut self, step: FailoverStep) -> bool {
        let Some(winner) = self.watched().winner() else { return false };
        match step {
            FailoverStep::WaitStart => {
                self.failover_mut().manual.get_or_insert(Manual::ADOPTION);
                false
            }
            FailoverStep::SelectReplica | FailoverStep::SendSlaveofNoOne | FailoverStep::WaitPromotion => {
                let name = &self.cx.view[winner].name;
                let epoch = self.cx.view.quorum_of(winner).epoch;
                let text = format!("The voters of '{}' have elected {name} in their epoch {epoch}", self.name());
                self.cx.out.log(LogLevel::Warning, text);
                self.cx.emit(LogLevel::Warning, "+selected-slave", winner);

                self.failover_mut().promoted = Some(winner);
                self.answer_client(ok());
                self.handle_promoted();
                true
            }
            FailoverStep::HandOver(_) | FailoverStep::ReconfReplicas | FailoverStep::UpdateConfig => false,
        }
    }

    /// Gives the failover up if the chosen member has lost its election or is too late. Returns whether it did.
    pub(super) fn give_up_lost_candidate(&mut self) -> bool {
        let replica = self.promoted();
        let since = self.failover().step_since;
        let reports = self.cx.view.reports(replica);

        // An INFO that was sent before SLAVEOF says `following` too.
        let has_lost = reports.requests.was_requested_after(since)
            && reports.role == Role::Replica
            && !is_candidate(&self.cx.view, replica);
        let is_late = self.cx.now > since + self.timeout_ms();
        if !self.watched().has_commit_quorum() || !(has_lost || is_late) {
            return false;
        }

        self.cx.view.replica_mut(replica).candidacies_lost += 1;
        self.abort("-failover-abort-slave-timeout", "the chosen replica was not elected by the voters");
        let wait = RETRY_MS + self.cx.rng.below(RETRY_MS);
        self.attempts.allow_at(self.cx.now + wait);
        true
    }
}
