//! Driving one primary's failover through its steps, and the steps from the choice of a replica to the switch.

use crate::api::{Action, LogLevel};
use crate::context::{Context, NEVER};
use crate::failover::attempts::Attempts;
use crate::failover::inquiry::Inquiry;
use crate::failover::repointing::Repointing;
use crate::failover::selection::select_replica;
use crate::failover::state::{Failover, FailoverStep, SimulatedCrashes};
use crate::failover::switch::{self, Switch};
use crate::formats::addr::Addr;
use crate::formats::info::Role;
use crate::judgement::quorum::is_candidate;
use crate::judgement::{Watched, down};
use crate::links::requests::{self, NewRole};
use crate::links::{Links, roster};
use crate::view::instance::{Deposed, InstanceId};
use alloc::format;

/// How long the choice waits for the replicas' reports from after the primary went down. Their last ones may be ten
/// seconds old.
const REPORTS_MS: u64 = 200;

/// This sentinel in its role as the leader of one primary's failover, or as a candidate for that role.
///
/// A method that takes a step returns when to look again.
pub(crate) struct Leader<'a> {
    pub(super) cx: &'a mut Context,
    pub(super) links: &'a mut Links,
    /// The primary.
    pub(super) id: InstanceId,
    pub(super) attempts: &'a mut Attempts,
    pub(super) running: &'a mut Option<Failover>,
    pub(super) simulated: SimulatedCrashes,
}

impl Leader<'_> {
    /// Begins a failover if one is needed, and takes all steps that are possible now.
    pub fn drive(&mut self) -> u64 {
        let has_recovered = down::judge_objectively(self.cx, self.id);
        if has_recovered {
            self.attempts.cancel_candidacy();
        }

        let mut next = self.start_adoption().unwrap_or_else(|| self.start_if_needed());
        loop {
            let before = self.position();
            let wait = before.map_or(NEVER, |(step, _)| self.advance(step));
            if self.position() == before {
                let inquiry = Inquiry::new(self.cx, self.id, self.running.as_ref());
                return next.min(wait).min(inquiry.ask_others(self.cx, self.links));
            }
            next = next.min(self.cx.now + 1);
        }
    }

    /// The step and the epoch of the running failover.
    fn position(&self) -> Option<(FailoverStep, u64)> {
        self.running.as_ref().map(|failover| (failover.step, failover.epoch))
    }

    fn advance(&mut self, step: FailoverStep) -> u64 {
        let has_adopted = self.adopt_winner(step);
        if has_adopted {
            return NEVER;
        }

        match step {
            FailoverStep::WaitStart => self.wait_for_votes(),
            FailoverStep::SelectReplica => self.choose_replica(),
            FailoverStep::HandOver(stage) => self.hand_over(stage),
            FailoverStep::SendSlaveofNoOne => self.promote(),
            FailoverStep::WaitPromotion => self.wait_for_promotion(),
            FailoverStep::ReconfReplicas => self.repoint_replicas(),
            FailoverStep::UpdateConfig => self.update_config(),
        }
    }

    pub(super) fn watched(&self) -> Watched<'_> {
        Watched::of(self.cx, self.links, self.id)
    }

    pub(super) fn failover(&self) -> &Failover {
        self.running.as_ref().expect("called in a step of a failover")
    }

    pub(super) fn failover_mut(&mut self) -> &mut Failover {
        self.running.as_mut().expect("called in a step of a failover")
    }

    pub(super) fn promoted(&self) -> InstanceId {
        self.failover().promoted.expect("chosen in an earlier step")
    }

    /// The primary's name.
    pub(super) fn name(&self) -> &str {
        &self.cx.view[self.id].name
    }

    /// `failover-timeout`.
    pub(super) fn timeout_ms(&self) -> u64 {
        self.cx.options_of(self.id).failover_timeout_ms
    }

    pub(super) fn enter(&mut self, step: FailoverStep) {
        let now = self.cx.now;
        let failover = self.failover_mut();
        failover.step = step;
        failover.step_since = now;
        self.cx.touch(self.id);
    }

    fn choose_replica(&mut self) -> u64 {
        if self.failover().manual.is_some_and(|manual| manual.adopts) {
            self.abort("-failover-abort-no-good-slave", "the elected server does not lead any more");
            return NEVER;
        }

        let until = self.failover().step_since + REPORTS_MS;
        if self.cx.now < until && self.watched().handed_over_to().is_none() && self.awaits_reports() {
            return until;
        }

        let best = select_replica(self.cx, self.links, self.id);
        if self.should_reinstate(best) {
            self.reinstate();
            return NEVER;
        }
        let Some(replica) = best else {
            self.abort("-failover-abort-no-good-slave", "no replica is fit to be promoted");
            self.attempts.find_none();
            return NEVER;
        };

        self.cx.emit(LogLevel::Warning, "+selected-slave", replica);
        self.failover_mut().promoted = Some(replica);
        let hands_over = self.begin_handover();
        if !hands_over {
            self.enter_promotion();
        }
        NEVER
    }

    /// Whether a replica that can answer has not reported since the primary went down.
    fn awaits_reports(&self) -> bool {
        let view = &self.cx.view;
        let Some(down_since) = view[self.id].s_down.down_since() else { return false };
        view.primary(self.id).replicas.iter().any(|&replica| {
            let can_answer = self.links.of(replica).may_send() && !view.is_down(replica);
            can_answer && view.reports(replica).requests.is_awaited_since(down_since)
        })
    }

    /// Whether a stranded primary (`judgement/successor.rs`) is a better choice than the `best` replica.
    fn should_reinstate(&self, best: Option<InstanceId>) -> bool {
        let view = &self.cx.view;
        let is_better = |best: InstanceId| {
            let best = view.replica(best);
            best.reports.role == Role::Primary || Some(best.offset) > view.reports(self.id).offset
        };
        self.watched().can_be_reinstated(best) && self.failover().manual.is_none() && !best.is_some_and(is_better)
    }

    /// Makes a stranded primary a primary again, and ends the failover.
    fn reinstate(&mut self) {
        let successor = self.watched().followed_replica().expect("it is stranded");
        let text = format!("The successor of the primary '{}' has failed: the primary gets its role back", self.name());
        self.cx.out.log(LogLevel::Warning, text);

        requests::change_role(self.cx, self.links, self.id, NewRole::Primary);
        self.cx.view.replica_mut(successor).deposed = Some(Deposed::of(&self.cx.view[self.id]));
        self.cx.want_info(self.id);

        self.abort("-failover-abort-no-good-slave", "the primary has the most data");
        self.attempts.allow_at(self.cx.now + self.cx.options_of(self.id).down_after_ms);
    }

    /// The chosen replica may be promoted now.
    pub(super) fn enter_promotion(&mut self) {
        self.enter(FailoverStep::SendSlaveofNoOne);
        self.cx.emit(LogLevel::Notice, "+failover-state-send-slaveof-noone", self.promoted());
    }

    fn promote(&mut self) -> u64 {
        let replica = self.promoted();
        // A member of a commit quorum may stand, or may have won, without being told to.
        let needs_order = !is_candidate(&self.cx.view, replica) && self.watched().elected() != Some(replica);
        if needs_order {
            let is_sent = requests::change_role(self.cx, self.links, replica, NewRole::Primary);
            if !is_sent {
                return self.abort_if_overdue();
            }
        }

        self.renew_pause();
        self.cx.emit(LogLevel::Notice, "+failover-state-wait-promotion", replica);
        self.enter(FailoverStep::WaitPromotion);
        // The report comes right behind the reply to SLAVEOF.
        self.cx.want_info(replica);
        NEVER
    }

    fn wait_for_promotion(&mut self) -> u64 {
        let has_given_up = self.give_up_lost_candidate();
        if has_given_up {
            return NEVER;
        }

        let next = self.renew_pause();
        next.min(self.abort_if_overdue())
    }

    /// Whether the chosen replica is down, or has restarted during this step.
    fn promoted_has_failed(&self) -> bool {
        let promoted = self.promoted();
        let has_restarted = self.cx.view.reports(promoted).restarted_at >= Some(self.failover().step_since);
        self.cx.view.is_down(promoted) || has_restarted
    }

    fn abort_if_overdue(&mut self) -> u64 {
        if self.promoted_has_failed() {
            self.abort("-failover-abort-slave-timeout", "the chosen replica does not answer any more");
            // Another replica can be promoted at once.
            self.attempts.allow_at(self.cx.now);
            return NEVER;
        }

        let limit = self.failover().step_since + self.timeout_ms();
        if self.cx.now > limit {
            self.abort("-failover-abort-slave-timeout", "the chosen replica was not promoted in time");
            return NEVER;
        }
        (limit + 1).min(self.cx.now + self.cx.ping_period(self.id))
    }

    /// The chosen replica says that it is a primary.
    pub fn handle_promoted(&mut self) {
        let epoch = self.failover().epoch;
        let replica = self.promoted();
        let primary = self.cx.view.primary_mut(self.id);
        if primary.config_epoch >= epoch {
            // A failover in a later epoch has ended meanwhile.
            return self.abort("-failover-abort-not-elected", "a newer configuration is known");
        }

        primary.config_epoch = epoch;
        primary.replaced_by = Some(replica);
        self.cx.saving.epoch_changed();
        self.enter(FailoverStep::ReconfReplicas);

        self.cx.emit(LogLevel::Warning, "+promoted-slave", replica);
        if self.simulated.after_promotion {
            self.crash();
        }
        self.cx.emit(LogLevel::Warning, "+failover-state-reconf-slaves", self.id);

        let from = self.cx.view[self.id].addr.clone();
        let to = self.cx.view[replica].addr.clone();
        self.cx.call_reconfig_script(self.id, "leader", &from, &to);
        self.repoint_old_primary();
        self.cx.want_hellos(self.id);
    }

    fn repoint_replicas(&mut self) -> u64 {
        let promoted = self.promoted();
        if self.watched().is_promoted_superseded(promoted) {
            // No replica may be taken from the later primary, which is adopted next.
            self.cx.emit(LogLevel::Warning, "+failover-end", self.id);
            self.enter(FailoverStep::UpdateConfig);
            return NEVER;
        }

        // If the new primary has already failed, the failover ends at once, so that this sentinel can take part in the
        // next election. Redis waits here for as long as the new primary is down.
        let limit = self.failover().step_since + self.timeout_ms();
        let is_over = self.cx.now > limit || self.promoted_has_failed();

        let mut repointing = Repointing::new(self.cx, self.links, promoted);
        let next = repointing.advance();
        if !is_over && !repointing.is_complete() {
            return next.min(limit + 1);
        }

        repointing.end(is_over);
        self.enter(FailoverStep::UpdateConfig);
        next
    }

    /// The promoted replica is the primary from now on.
    fn update_config(&mut self) -> u64 {
        let from = self.cx.view[self.id].addr.clone();
        let to = self.cx.view[self.promoted()].addr.clone();
        self.switch(&from, to);
        self.cx.want_hellos(self.id);
        NEVER
    }

    /// The primary is now at `to`, by this sentinel's failover or by another's. Clients knew it at `from`.
    pub fn switch(&mut self, from: &Addr, to: Addr) {
        self.cx.emit_switch(self.id, from, &to);
        let switch = Switch::prepare(self.cx, self.links, self.id, to);
        self.forget_failover();
        switch.apply(self.cx, self.links);
    }

    /// `SENTINEL RESET`: forgets all that was learnt of the primary at run time, and undoes its failover.
    pub fn reset(&mut self) {
        self.forget_failover();
        roster::remove_replicas(self.cx, self.links, self.id);
        roster::remove_sentinels(self.cx, self.links, self.id);
        switch::forget_server(self.cx, self.links, self.id);
    }

    fn forget_failover(&mut self) {
        self.release_primary("the primary was reset");
        *self.running = None;
        self.attempts.reset();
    }

    /// Gives the failover up. That is possible until the promotion is seen.
    pub(super) fn abort(&mut self, event: &'static str, why: &str) {
        self.cx.emit(LogLevel::Warning, event, self.id);
        self.release_primary(why);

        let aborted = self.running.take();
        if aborted.is_some_and(|failover| failover.manual.is_some()) {
            // A user's failed attempt must not delay the answer to a real failure.
            self.attempts.allow_at(self.cx.now);
        }
        self.cx.touch(self.id);
    }

    /// Ends this process because `SENTINEL SIMULATE-FAILURE` has asked for it.
    pub(super) fn crash(&mut self) {
        self.cx.out.log(LogLevel::Warning, "Sentinel CRASH because of SENTINEL simulate-failure".into());
        self.cx.out.push(Action::Exit { status: 99 });
    }
}
