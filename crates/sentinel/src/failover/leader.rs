//! The fail-over, step by step.
//!
//! ```text
//!  odown ─► WaitStart ──► SelectReplica ──► SendSlaveofNoOne ──► WaitPromotion ──► ReconfReplicas ──► UpdateConfig
//!  or a      votes until    the best one       role, file,          INFO says        SLAVEOF for        the promoted one is
//!  user's    elected        (select.rs)        clients              role:master      the others         the primary now
//!  wish                          │                  ▲                    ▲
//!                                └─► HandOver ──────┴────────────────────┘     by hand, old primary alive (handover.rs)
//! ```
//!
//! Until the promotion is seen, a fail-over can be given up. With it the configuration epoch of the primary becomes the
//! epoch of the election, and from then on the new configuration spreads and wins over older ones. A fail-over whose
//! leader dies afterwards is finished by the others, as they learn of it and repair what differs.

use crate::api::{Action, ClientId, LogLevel};
use crate::context::events::utc_text;
use crate::failover::election::Election;
use crate::failover::handover::HandOver;
use crate::formats::info::Role;
use crate::sentinel::{NEVER, Sentinel};
use crate::view::instance::{InstanceId, Reconf};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

/// A manual fail-over needs no agreement; but it asks for it this long, so that its epoch is its own.
const MANUAL_ELECTION_MS: u64 = 300;

/// A choice waits this long for what replicas have since the primary went down: their last INFO may be ten seconds old.
const REPORTS_MS: u64 = 200;

/// How far such an epoch may be from the last one.
const EPOCH_LEAP: u64 = 1 << 16;

/// What a fail-over waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FailoverStep {
    WaitStart,
    SelectReplica,
    HandOver(HandOver),
    SendSlaveofNoOne,
    WaitPromotion,
    ReconfReplicas,
    UpdateConfig,
}

impl FailoverStep {
    /// `failover-state`; a hand-over is shown as the step that it leads to.
    pub fn name(self) -> &'static str {
        match self {
            FailoverStep::WaitStart => "wait_start",
            FailoverStep::SelectReplica => "select_slave",
            FailoverStep::HandOver(_) | FailoverStep::SendSlaveofNoOne => "send_slaveof_noone",
            FailoverStep::WaitPromotion => "wait_promotion",
            FailoverStep::ReconfReplicas => "reconf_slaves",
            FailoverStep::UpdateConfig => "update_config",
        }
    }
}

/// A fail-over that needs no agreement that the primary is down: a user asked for it, or the servers have decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Manual {
    /// By the primary's own `FAILOVER`.
    pub coordinated: bool,
    /// Who waits for the answer to that.
    pub client: Option<ClientId>,
    /// It goes on without a majority, in an epoch drawn by chance.
    pub has_random_epoch: bool,
    /// It only names the primary that a commit quorum has elected.
    pub adopts: bool,
}

impl Manual {
    pub const ADOPTION: Self = Self { coordinated: false, client: None, has_random_epoch: false, adopts: true };
}

/// A fail-over that this sentinel leads or wants to lead.
#[derive(Debug)]
pub(crate) struct Failover {
    pub step: FailoverStep,
    /// Of the election, and of the configuration that comes out of it.
    pub epoch: u64,
    pub started_at: u64,
    pub step_since: u64,
    pub manual: Option<Manual>,
    pub promoted: Option<InstanceId>,
    /// Until when the old primary holds its writers back.
    pub paused_until: Option<u64>,
    /// The end of its history during the pause: what the replica must have.
    pub end_offset: Option<u64>,
    /// The old primary loads its data, and refuses a new role until it has finished.
    pub awaits_load: bool,
}

impl Sentinel {
    /// The acting half for a primary. Returns when to look again.
    pub(crate) fn drive_failover(&mut self, id: InstanceId) -> u64 {
        self.check_objectively_down(id);
        let mut next = self.start_adoption(id).unwrap_or_else(|| self.start_if_needed(id));
        loop {
            let before = self.at(id).primary().failover.as_ref().map(|f| (f.step, f.epoch));
            let wait = before.map_or(NEVER, |(step, _)| self.advance(id, step));
            if self.at(id).primary().failover.as_ref().map(|f| (f.step, f.epoch)) == before {
                return next.min(wait).min(self.ask_others(id));
            }
            next = next.min(self.now + 1);
        }
    }

    fn start_if_needed(&mut self, id: InstanceId) -> u64 {
        let primary = self.at(id).primary();
        if !primary.o_down || primary.failover.is_some() {
            return NEVER;
        }

        // Without replicas nothing can come of it. And who knows none has just been set up and may not know the other sentinels
        // either: it would elect itself.
        if primary.replicas.is_empty() {
            return NEVER;
        }

        let not_before = primary.attempt_not_before;
        // All may have been away at once, and a replica is back before the others.
        let has_one_now = primary.found_none && (self.select_replica(id).is_some() || self.can_be_reinstated(id));
        if self.now < not_before && !self.leader_has_died(id) && !has_one_now {
            self.log_failover_delay(id);
            // The one that we have voted for may die.
            return not_before.min(self.now + self.periods.ping);
        }

        let at = self.candidacy_at(id);
        if self.now < at {
            return at;
        }

        self.start_failover(id, None);
        NEVER
    }

    /// Logs, once for each attempt, when the next one may begin.
    fn log_failover_delay(&mut self, id: InstanceId) {
        let primary = self.at(id).primary();
        if primary.delay_logged == primary.attempt_at {
            return;
        }
        let when = utc_text(self.wall.saturating_add_unsigned(primary.attempt_not_before - self.now));
        let primary = self.at_mut(id).primary_mut();
        primary.delay_logged = primary.attempt_at;
        self.log(LogLevel::Notice, format!("Next failover delay: I will not start a failover before {when} UTC"));
    }

    /// Whether the sentinel that we have voted for has died since, and cannot end what it has begun. If it had promoted a replica already, that
    /// one is chosen again. One that was down for us before may be reached by others, and lead.
    fn leader_has_died(&self, id: InstanceId) -> bool {
        let primary = self.at(id).primary();
        let leader = primary.vote.leader.as_ref().and_then(|leader| primary.sentinels.get(leader));
        leader.is_some_and(|leader| self.at(*leader).s_down && self.at(*leader).s_down_since > primary.attempt_at)
    }

    /// Begins an attempt in a new epoch.
    pub(crate) fn start_failover(&mut self, id: InstanceId, manual: Option<Manual>) {
        self.current_epoch += 1;
        self.epoch_changed();

        let now = self.now;
        let epoch = self.current_epoch;
        let primary = self.at_mut(id).primary_mut();
        primary.candidacy_at = None;
        primary.found_none = false;
        primary.attempt_at = Some(now);
        primary.attempt_not_before = now + primary.failover_timeout_ms * 2;
        primary.failover = Some(Failover {
            step: FailoverStep::WaitStart,
            epoch,
            started_at: now,
            step_since: now,
            manual,
            promoted: None,
            paused_until: None,
            end_offset: None,
            awaits_load: false,
        });

        self.emit_text(LogLevel::Warning, "+new-epoch", id, epoch.to_string());
        self.emit_for(LogLevel::Warning, "+try-failover", id, "");
        self.touch(id);
    }

    fn advance(&mut self, id: InstanceId, step: FailoverStep) -> u64 {
        let has_adopted = self.adopt_winner(id, step);
        if has_adopted {
            return NEVER;
        }

        match step {
            FailoverStep::WaitStart => self.wait_start(id),
            FailoverStep::SelectReplica => self.choose_replica(id),
            FailoverStep::HandOver(stage) => self.hand_over(id, stage),
            FailoverStep::SendSlaveofNoOne => self.promote(id),
            FailoverStep::WaitPromotion => self.wait_promotion(id),
            FailoverStep::ReconfReplicas => self.reconf_replicas(id),
            FailoverStep::UpdateConfig => self.update_config(id),
        }
    }

    /// The fail-over under way.
    pub(crate) fn failover(&self, id: InstanceId) -> &Failover {
        self.at(id).primary().failover.as_ref().expect("called in a step of a fail-over")
    }

    pub(crate) fn failover_mut(&mut self, id: InstanceId) -> &mut Failover {
        self.at_mut(id).primary_mut().failover.as_mut().expect("called in a step of a fail-over")
    }

    /// Goes on to the next step.
    pub(crate) fn enter(&mut self, id: InstanceId, step: FailoverStep) {
        let now = self.now;
        let failover = self.failover_mut(id);
        failover.step = step;
        failover.step_since = now;
        self.touch(id);
    }

    fn wait_start(&mut self, id: InstanceId) -> u64 {
        let &Failover { epoch, manual, started_at, .. } = self.failover(id);
        if manual.is_none() && !self.at(id).s_down {
            // The primary answers again. Redis would continue the failover.
            self.abort_failover(id, "-failover-abort-not-elected", "the primary is back");
            self.at_mut(id).primary_mut().attempt_not_before = self.now;
            return NEVER;
        }

        let deadline = started_at + self.election_ms(id);
        match self.count_votes(id, epoch) {
            Election::Won => self.become_leader(id),
            Election::Open if self.now <= deadline => deadline + 1,
            Election::Open | Election::Lost => match manual {
                Some(manual) => self.proceed_without_majority(id, manual),
                None => self.lose_election(id),
            },
        }
    }

    /// How long the failover under way waits for votes.
    fn election_ms(&self, id: InstanceId) -> u64 {
        match self.failover(id).manual {
            Some(_) => MANUAL_ELECTION_MS,
            None => self.periods.election_timeout.min(self.at(id).primary().failover_timeout_ms),
        }
    }

    /// A manual failover needs no majority, but it needs an epoch that nobody else uses and that is on the disk.
    fn proceed_without_majority(&mut self, id: InstanceId, manual: Manual) -> u64 {
        if !manual.has_random_epoch {
            self.take_random_epoch(id, manual);
            return NEVER;
        }
        if self.may_show_epochs() {
            return self.become_leader(id);
        }

        // An epoch that is not saved could be used again after a crash.
        let deadline = self.failover(id).started_at + self.periods.election_timeout;
        if self.now <= deadline { deadline + 1 } else { self.lose_election(id) }
    }

    /// Without a majority another sentinel may lead in the same epoch. A random one, far ahead of those that elections reach, avoids that.
    fn take_random_epoch(&mut self, id: InstanceId, manual: Manual) {
        self.current_epoch += 1 + self.rng.below(EPOCH_LEAP);
        self.epoch_changed();
        let epoch = self.current_epoch;
        let failover = self.failover_mut(id);
        failover.epoch = epoch;
        failover.manual = Some(Manual { has_random_epoch: true, ..manual });
        self.emit_text(LogLevel::Warning, "+new-epoch", id, epoch.to_string());
    }

    fn lose_election(&mut self, id: InstanceId) -> u64 {
        self.note_lost_election(id, self.failover(id).epoch);
        self.abort_failover(id, "-failover-abort-not-elected", "this sentinel was not elected");
        NEVER
    }

    fn become_leader(&mut self, id: InstanceId) -> u64 {
        self.at_mut(id).primary_mut().elections_lost = 0;
        self.emit_for(LogLevel::Warning, "+elected-leader", id, "");
        if self.simulated.crash_after_election {
            self.crash();
        }
        self.enter(id, FailoverStep::SelectReplica);
        self.emit_for(LogLevel::Warning, "+failover-state-select-slave", id, "");
        NEVER
    }

    /// Whether a replica that can answer has not said yet how far it got.
    fn awaits_reports(&self, id: InstanceId) -> bool {
        let primary = self.at(id);
        let asked = if primary.s_down { primary.s_down_since } else { None };
        let is_late = |replica: &InstanceId| {
            let reports = self.at(*replica).reports().expect("a replica is asked for INFO");
            self.may_send(*replica) && !self.at(*replica).s_down && reports.at.max(Some(reports.not_before)) < asked
        };
        primary.primary().replicas.iter().any(is_late)
    }

    fn choose_replica(&mut self, id: InstanceId) -> u64 {
        if self.failover(id).manual.is_some_and(|manual| manual.adopts) {
            self.abort_failover(id, "-failover-abort-no-good-slave", "the elected server does not lead any more");
            return NEVER;
        }

        let until = self.failover(id).step_since + REPORTS_MS;
        if self.now < until && self.handed_over_to(id).is_none() && self.awaits_reports(id) {
            return until;
        }

        let best = self.select_replica(id);
        let is_reinstated = self.reinstate(id, best);
        if is_reinstated {
            return NEVER;
        }
        let Some(replica) = best else {
            self.abort_failover(id, "-failover-abort-no-good-slave", "no replica is fit to be promoted");
            self.at_mut(id).primary_mut().found_none = true;
            return NEVER;
        };

        self.emit_for(LogLevel::Warning, "+selected-slave", replica, "");
        self.failover_mut(id).promoted = Some(replica);
        let hands_over = self.begin_handover(id);
        if !hands_over {
            self.enter_promotion(id);
        }
        NEVER
    }

    /// The chosen replica may be promoted now.
    pub(crate) fn enter_promotion(&mut self, id: InstanceId) {
        let replica = self.promoted(id);
        self.enter(id, FailoverStep::SendSlaveofNoOne);
        self.emit_for(LogLevel::Notice, "+failover-state-send-slaveof-noone", replica, "");
    }

    pub(crate) fn promoted(&self, id: InstanceId) -> InstanceId {
        self.failover(id).promoted.expect("chosen in an earlier step")
    }

    fn promote(&mut self, id: InstanceId) -> u64 {
        let replica = self.promoted(id);
        if !self.needs_no_promotion(id, replica) {
            let is_sent = self.send_slaveof(replica, None, false);
            if !is_sent {
                return self.abort_if_overdue(id);
            }
        }

        self.renew_pause(id);
        self.emit_for(LogLevel::Notice, "+failover-state-wait-promotion", replica, "");
        self.enter(id, FailoverStep::WaitPromotion);
        // Its answer comes right behind that to SLAVEOF.
        self.want_info(replica);
        NEVER
    }

    fn wait_promotion(&mut self, id: InstanceId) -> u64 {
        let has_given_up = self.give_up_candidacy(id);
        if has_given_up {
            return NEVER;
        }
        let next = self.renew_pause(id);
        next.min(self.abort_if_overdue(id))
    }

    /// Whether the chosen replica is down, or has restarted during this step.
    fn promoted_has_failed(&self, id: InstanceId) -> bool {
        let promoted = self.at(self.promoted(id));
        promoted.s_down || promoted.replica().reports.restarted_at >= Some(self.failover(id).step_since)
    }

    fn abort_if_overdue(&mut self, id: InstanceId) -> u64 {
        let replica = self.promoted(id);
        if self.promoted_has_failed(id) {
            self.abort_failover(id, "-failover-abort-slave-timeout", "the chosen replica does not answer any more");
            // Another one can be promoted at once.
            self.at_mut(id).primary_mut().attempt_not_before = self.now;
            return NEVER;
        }

        let limit = self.failover(id).step_since + self.at(id).primary().failover_timeout_ms;
        if self.now > limit {
            self.abort_failover(id, "-failover-abort-slave-timeout", "the chosen replica was not promoted in time");
            return NEVER;
        }
        (limit + 1).min(self.now + self.ping_period(replica))
    }

    /// The chosen replica says that it is a primary.
    pub(crate) fn handle_promoted(&mut self, id: InstanceId) {
        let epoch = self.failover(id).epoch;
        let replica = self.promoted(id);
        if self.at(id).primary().config_epoch >= epoch {
            // Another fail-over has come out in the meantime, in a later epoch.
            return self.abort_failover(id, "-failover-abort-not-elected", "a newer configuration is known");
        }

        self.at_mut(id).primary_mut().config_epoch = epoch;
        self.epoch_changed();
        self.enter(id, FailoverStep::ReconfReplicas);

        self.emit_for(LogLevel::Warning, "+promoted-slave", replica, "");
        if self.simulated.crash_after_promotion {
            self.crash();
        }
        self.emit_for(LogLevel::Warning, "+failover-state-reconf-slaves", id, "");

        let from = self.at(id).addr.clone();
        let to = self.at(replica).addr.clone();
        self.call_reconfig_script(id, "leader", &from, &to);
        self.repoint_old_primary(id);
        self.broadcast_configuration(id);
    }

    /// Points the remaining replicas at the new primary, `parallel-syncs` at a time.
    fn reconf_replicas(&mut self, id: InstanceId) -> u64 {
        if self.is_promoted_superseded(id) {
            // No replica may be taken from the later primary, which is adopted next.
            self.emit_for(LogLevel::Warning, "+failover-end", id, "");
            self.enter(id, FailoverStep::UpdateConfig);
            return NEVER;
        }

        let promoted = self.promoted(id);
        let primary = self.at(id).primary();
        let parallel_syncs = primary.parallel_syncs;
        let replicas: Vec<InstanceId> = primary.replicas.iter().copied().filter(|r| *r != promoted).collect();
        let mut in_progress = replicas.iter().filter(|r| self.at(**r).replica().reconf.is_under_way()).count() as u64;
        let mut next = NEVER;

        for &replica in &replicas {
            if let Reconf::Sent(at) = self.at(replica).replica().reconf {
                let limit = at + self.periods.slave_reconf_timeout;
                if self.now > limit {
                    self.give_up_reconf(replica);
                    in_progress -= 1;
                } else {
                    next = next.min(limit + 1);
                }
            }

            // A replica that somebody else has promoted takes writes that will be lost, so it does not wait for its turn.
            let takes_writes = self.at(replica).replica().reports.role == Role::Primary;
            if in_progress >= parallel_syncs && !takes_writes {
                continue;
            }

            let is_sent = self.send_reconf(id, replica);
            if is_sent {
                self.note_reconf_sent(replica);
                in_progress += 1;
            }
        }

        next.min(self.detect_end(id, &replicas))
    }

    /// Points a replica at the promoted one, unless it has been told already or is a candidate. Returns whether the commands were sent.
    fn send_reconf(&mut self, id: InstanceId, replica: InstanceId) -> bool {
        self.at(replica).replica().reconf == Reconf::None
            && !self.is_candidate(replica)
            && self.send_slaveof(replica, self.new_primary(id), false)
    }

    fn note_reconf_sent(&mut self, replica: InstanceId) {
        self.at_mut(replica).replica_mut().reconf = Reconf::Sent(self.now);
        self.emit_for(LogLevel::Notice, "+slave-reconf-sent", replica, "");
        self.want_info(replica);
    }

    /// Stops waiting for a replica that makes no progress. A later repair corrects its configuration.
    fn give_up_reconf(&mut self, replica: InstanceId) {
        self.emit_for(LogLevel::Notice, "-slave-reconf-sent-timeout", replica, "");
        self.at_mut(replica).replica_mut().reconf = Reconf::Done;
    }

    /// The address of the promoted replica as it is told to servers.
    pub(crate) fn new_primary(&self, id: InstanceId) -> Option<(String, u16)> {
        let addr = &self.at(self.promoted(id)).addr;
        Some((self.announced(addr), addr.port))
    }

    fn detect_end(&mut self, id: InstanceId, replicas: &[InstanceId]) -> u64 {
        let limit = self.failover(id).step_since + self.at(id).primary().failover_timeout_ms;
        let left = replicas.iter().filter(|r| !self.at(**r).s_down && self.at(**r).replica().reconf != Reconf::Done);
        // When the new primary is down already, there is no time to lose: everybody has its configuration, and whether it is to be
        // replaced is a matter of votes again, of ours too. (Redis waits here for as long as it is down.)
        let over = self.now > limit || self.promoted_has_failed(id);
        if left.count() > 0 && !over {
            return limit + 1;
        }

        if over {
            self.emit_for(LogLevel::Warning, "+failover-end-for-timeout", id, "");
        }
        self.emit_for(LogLevel::Warning, "+failover-end", id, "");
        if over {
            for replica in replicas {
                let is_sent = self.send_reconf(id, *replica);
                if is_sent {
                    self.emit_for(LogLevel::Notice, "+slave-reconf-sent-be", *replica, "");
                }
            }
        }

        self.enter(id, FailoverStep::UpdateConfig);
        NEVER
    }

    /// The promoted replica is the primary from now on.
    fn update_config(&mut self, id: InstanceId) -> u64 {
        let from = self.at(id).addr.clone();
        let to = self.at(self.promoted(id)).addr.clone();
        self.emit_switch(id, &from, &to);
        self.switch_primary(id, to);
        self.broadcast_configuration(id);
        NEVER
    }

    /// Gives up a fail-over, which is possible as long as no promotion was seen.
    pub(crate) fn abort_failover(&mut self, id: InstanceId, event: &'static str, why: &str) {
        self.emit_for(LogLevel::Warning, event, id, "");
        self.end_handover(id, Err(why.into()));
        self.resume_old_primary(id);

        let now = self.now;
        let primary = self.at_mut(id).primary_mut();
        let manual = primary.failover.take().is_some_and(|f| f.manual.is_some());
        if manual {
            // What a user tried must not delay what a failure needs.
            primary.attempt_not_before = now;
        }
        self.touch(id);
    }

    /// Ends this process because `SENTINEL SIMULATE-FAILURE` asked for it.
    fn crash(&mut self) {
        self.log(LogLevel::Warning, "Sentinel CRASH because of SENTINEL simulate-failure".into());
        self.push(Action::Exit { status: 99 });
    }
}
