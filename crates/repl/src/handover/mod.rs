//! Handing over the primary's role, and stopping. [`crate::failover`] has the overview.

pub mod failover;

use crate::api::{Action, ReplicaId};
use crate::handover::failover::{
    Failover, FailoverError, FailoverRequest, Stage, Stop, StopAdvice, StopPlan, StopStep,
};
use crate::mutants::{Mutant, breaks};
use crate::node::Node;
use crate::primary::PsyncError;
use crate::primary::progress::Progress;
use crate::primary::replicas::Contact;
use crate::replica::link::Link;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// How long a server that has handed over before a stop keeps answering its sentinels, milliseconds. The sentinels learn the new primary
/// from it, and would otherwise have to detect first that the server is down.
const TELL_MS: i64 = 300;
/// How long a replica that has caught up waits for a replica with a better priority, milliseconds. Writes wait meanwhile.
const PREFER_MS: i64 = 200;
/// How long it may take to reach the chosen replica while another replica could take over, milliseconds. Writes wait meanwhile, and a slow
/// resolver or a lost packet can take much longer.
const REACH_MS: i64 = 1000;

impl Node {
    /// `FAILOVER`: a replica is to take over.
    ///
    /// # Errors
    /// If no replica can take over.
    pub fn request_failover(&mut self, now_ms: i64, request: FailoverRequest) -> Result<(), FailoverError> {
        if self.failover.stage != Stage::None {
            return Err(FailoverError::InProgress);
        }
        if self.is_replica() {
            return Err(FailoverError::IsReplica);
        }
        if self.replicas.is_empty() {
            return Err(FailoverError::NoReplicas);
        }
        if request.force && (request.timeout_ms.is_none() || request.target.is_none()) {
            return Err(FailoverError::ForceAlone);
        }
        let target = match request.target {
            None if self.candidates().next().is_none() => return Err(FailoverError::NoCandidates),
            None => None,
            Some((host, port)) => Some(self.check_target(host, port)?),
        };
        self.notice(match &target {
            Some((host, port)) => format!("FAILOVER requested to {host}:{port}."),
            None => "FAILOVER requested to any replica.".into(),
        });
        self.begin_failover(now_ms, target, request.timeout_ms.map(|ms| now_ms.saturating_add(ms)), request.force);
        Ok(())
    }

    /// A target that the operator names must be an online replica, and in a commit quorum a member.
    fn check_target(&self, host: String, port: i64) -> Result<(String, u16), FailoverError> {
        let port = u16::try_from(port).map_err(|_| FailoverError::UnknownTarget)?;
        let id = self.replicas.find(&host, port).ok_or(FailoverError::UnknownTarget)?;
        if !self.replicas.table[&id].is_online() {
            return Err(FailoverError::TargetNotOnline);
        }
        if self.is_elective && !self.replicas.contacts[&id].is_member {
            return Err(FailoverError::TargetNotMember);
        }
        Ok((host, port))
    }

    /// `FAILOVER ABORT`.
    ///
    /// # Errors
    /// If no failover is under way.
    pub fn request_abort(&mut self, now_ms: i64) -> Result<(), FailoverError> {
        if self.failover.stage == Stage::None {
            return Err(FailoverError::NoneToAbort);
        }
        self.abort_failover(now_ms, "Failover manually aborted");
        Ok(())
    }

    fn begin_failover(&mut self, now_ms: i64, target: Option<(String, u16)>, deadline_ms: Option<i64>, force: bool) {
        self.failover = Failover {
            stage: Stage::WaitForSync,
            is_named: target.is_some(),
            target,
            prefer_until_ms: now_ms + PREFER_MS,
            deadline_ms,
            force,
            ..Failover::default()
        };
        self.ask_replicas();
        self.check_role();
    }

    /// Aborts the failover. Outside a commit quorum, a server that has already given its role away takes the role back.
    pub fn abort_failover(&mut self, now_ms: i64, why: &str) {
        let stage = self.failover.stage;
        if stage == Stage::None {
            return;
        }
        self.notice(match &self.failover.target {
            Some((host, port)) => format!("Aborting failover to {host}:{port} while {}: {why}", stage.name()),
            None => format!("Aborting failover while {}: {why}", stage.name()),
        });
        if stage == Stage::InProgress && !self.is_elective {
            self.promote(now_ms);
        }
        self.failover = Failover::default();
        self.check_role();
    }

    /// Advances the failover if a replica has caught up or the time is up. All earlier writes must be in the log.
    pub fn advance_failover(&mut self, now_ms: i64) {
        if self.failover.stage == Stage::WaitForSync
            && !self.is_elective
            && let Some((host, port)) = self.choose_successor(now_ms, true)
        {
            self.give_role_to(now_ms, host, port);
        }
    }

    /// Excludes the replicas at these addresses from the failover, because the caller cannot reach them. The failover is aborted if no
    /// candidate is left.
    pub fn pass_over(&mut self, now_ms: i64, unreachable: Vec<(String, u16)>) {
        if breaks(Mutant::QuorumHandsOverToLostVoter) {
            return;
        }
        // A target that an operator has named may only have missed one request, and no other replica may be chosen instead.
        if self.failover.target.is_some() {
            return;
        }
        self.failover.passed_over = unreachable;
        if !self.failover.passed_over.is_empty() && self.online_candidates().next().is_none() {
            self.abort_failover(now_ms, "Failover target cannot be reached");
        }
    }

    /// Whether a failover holds writes back although each replica that could take over is gone, or `is_stalled`.
    /// `FORCE` needs no replica to catch up, and a stop would hold the writes back without the failover too.
    pub fn awaits_lost_successor(&self, is_stalled: impl Fn(ReplicaId) -> bool) -> bool {
        if self.failover.stage != Stage::WaitForSync || self.failover.force || self.stop.is_some() {
            return false;
        }

        match &self.failover.target {
            Some((host, port)) => self.replicas.find(host, *port).is_none_or(is_stalled),
            None => self.candidates().all(|(id, replica, _)| !replica.is_online() || is_stalled(id)),
        }
    }

    /// The replica that is to take over now, if any. Unless the caller `is_ready`, only the deadline is checked. The failover is aborted if
    /// there is no successor by the deadline.
    pub fn choose_successor(&mut self, now_ms: i64, is_ready: bool) -> Option<(String, u16)> {
        if self.failover.stage != Stage::WaitForSync {
            return None;
        }
        let has_timed_out = self.failover.deadline_ms.is_some_and(|at| now_ms >= at);
        let is_late = has_timed_out || now_ms >= self.failover.prefer_until_ms;
        if is_ready && let Some((host, port)) = self.ready_target(is_late) {
            self.log_successor(&host, port);
            return Some((host, port));
        }
        if has_timed_out { self.force_or_abort(now_ms) } else { None }
    }

    fn log_successor(&mut self, host: &str, port: u16) {
        self.notice(format!("Failover target {host}:{port} is synced, failing over."));
        let chosen = self.online_candidates().find(|(_, contact)| contact.ip() == host && contact.port == port);
        let priority = chosen.map(|(_, contact)| contact.priority());
        if !self.failover.is_named && priority > self.best_priority() {
            self.notice("A replica with a better priority is late and was not waited for.".into());
        }
    }

    /// The lowest `replica-priority` of the online candidates.
    fn best_priority(&self) -> Option<u32> {
        self.online_candidates().map(|(_, contact)| contact.priority()).min()
    }

    /// No replica has caught up in time. With `FORCE` the named target takes over anyway; otherwise the failover is aborted.
    fn force_or_abort(&mut self, now_ms: i64) -> Option<(String, u16)> {
        if self.failover.force
            && let Some((host, port)) = self.failover.target.clone()
        {
            self.notice(format!("FAILOVER to {host}:{port} time out exceeded, failing over."));
            return Some((host, port));
        }
        self.abort_failover(now_ms, "Replica never caught up before timeout");
        None
    }

    /// The replicas that may take over without being named, whether or not they are online.
    fn candidates(&self) -> impl Iterator<Item = (ReplicaId, &Progress, &Contact)> {
        let known = self.replicas.iter().filter_map(|(id, progress)| Some((id, progress, self.replicas.contact(id)?)));
        known.filter(|(_, _, contact)| contact.priority() != 0 && (contact.is_member || !self.is_elective))
    }

    /// The replica that can take over now: the named target, or the replica with the best priority among those that have caught up. Unless
    /// the failover `is_late`, that priority must also be the best among all online candidates.
    fn ready_target(&self, is_late: bool) -> Option<(String, u16)> {
        if self.is_changing {
            return None;
        }
        if let Some((host, port)) = self.failover.target.as_ref().filter(|_| self.failover.is_named) {
            let id = self.replicas.find(host, *port)?;
            return self.is_caught_up(&self.replicas.table[&id]).then(|| (host.clone(), *port));
        }
        let best = self.best_priority()?;
        let ready =
            self.online_candidates().filter(|(replica, _)| self.is_caught_up(replica)).map(|(_, contact)| contact);
        let ready = ready.min_by_key(|contact| contact.priority())?;
        (is_late || ready.priority() == best).then(|| (String::from(ready.ip()), ready.port))
    }

    /// Whether a replica has acknowledged the whole stream, so that a failover to it loses nothing.
    fn is_caught_up(&self, replica: &Progress) -> bool {
        if breaks(Mutant::FailOverAtOnce) {
            return replica.is_online();
        }
        replica.has_all(self.offset())
    }

    /// The online candidates that have not been passed over.
    pub(crate) fn online_candidates(&self) -> impl Iterator<Item = (&Progress, &Contact)> {
        let failed = |contact: &Contact| {
            self.failover.passed_over.iter().any(|(host, port)| (host.as_str(), *port) == (contact.ip(), contact.port))
        };
        let candidates = self.candidates().map(|(_, replica, contact)| (replica, contact));
        candidates.filter(move |(replica, contact)| replica.is_online() && !failed(contact))
    }

    /// Whether the failover's target has not answered in time, while another replica has acknowledged the whole stream.
    pub(crate) fn target_is_overdue(&self, now_ms: i64) -> bool {
        let is_target = |contact: &Contact| {
            self.failover
                .target
                .as_ref()
                .is_some_and(|(host, port)| (host.as_str(), *port) == (contact.ip(), contact.port))
        };
        now_ms >= self.failover.reach_until_ms
            && self.online_candidates().any(|(replica, contact)| !is_target(contact) && replica.has_all(self.offset()))
    }

    /// Called when the failover's target has not taken over and cannot. The next replica is asked, or this server takes its role back.
    pub(crate) fn target_failed(&mut self, now_ms: i64, why: &str) {
        if self.failover.is_named {
            return self.abort_failover(now_ms, why);
        }
        let failed = self.failover.target.clone();
        if !self.failover.passed_over.iter().any(|known| Some(known) == failed.as_ref()) {
            self.failover.passed_over.extend(failed);
        }
        let Some((host, port)) = self.ready_target(true) else {
            // The other replicas may have caught up without having acknowledged yet.
            if now_ms < self.failover.prefer_until_ms && self.online_candidates().next().is_some() {
                return self.retry_link(now_ms, 0);
            }
            return self.abort_failover(now_ms, why);
        };
        self.notice(format!("{why}: the next replica is asked to take over"));
        self.failover.asked_in = None;
        self.give_role_to(now_ms, host, port);
    }

    fn give_role_to(&mut self, now_ms: i64, host: String, port: u16) {
        self.notice(format!("Connecting to MASTER {host}:{port}"));
        self.failover.target = Some((host.clone(), port));
        self.failover.reach_until_ms = now_ms + REACH_MS;
        self.follow(now_ms, host, port);
        self.failover.stage = Stage::InProgress;
        self.check_role();
    }

    /// `PSYNC id offset FAILOVER`: this server's primary asks it to take over.
    ///
    /// The primary has chosen a replica that had caught up. A replica that has restarted since then may have loaded less from its data
    /// file, so it refuses until it has followed the primary again. The primary then takes its role back.
    ///
    /// # Errors
    /// If this server is not the sender's replica, or may not take over in this way.
    pub fn take_role_over(&mut self, now_ms: i64, id: &[u8]) -> Result<(), PsyncError> {
        self.notice(format!("Failover request received for replid {}.", String::from_utf8_lossy(id)));
        if !self.is_replica() {
            return Err(PsyncError::FailoverToPrimary);
        }
        if self.is_elective {
            return Err(PsyncError::FailoverInQuorum);
        }
        if self.is_clustered() {
            return Err(PsyncError::FailoverInCluster);
        }
        if !self.has_data_of(id) {
            return Err(PsyncError::FailoverOfAnotherHistory);
        }
        if !self.has_followed_primary() {
            return Err(PsyncError::NoPrimaryLink);
        }
        self.promote(now_ms);
        self.actions.push_back(Action::SaveRole);
        Ok(())
    }

    /// Whether the data belongs to the history `id`. Unknown or dropped data belongs to none, although its replication ID remains.
    fn has_data_of(&self, id: &[u8]) -> bool {
        if breaks(Mutant::TakeAnyRole) {
            return true;
        }
        self.lineage.position().is_some_and(|(ours, _)| ours.as_str().as_bytes().eq_ignore_ascii_case(id))
    }

    /// Whether this process has had a link to its present primary.
    fn has_followed_primary(&self) -> bool {
        if breaks(Mutant::RestartedTakesRole) {
            return true;
        }
        self.link.as_ref().is_some_and(Link::was_ever_up)
    }

    /// Completes the failover, if there is one, because the target has answered as the new primary.
    pub(crate) fn end_failover(&mut self) {
        if core::mem::take(&mut self.failover).stage != Stage::InProgress {
            return;
        }
        self.actions.push_back(Action::SaveRole);
        if let Some(Stop { step: step @ StopStep::HandOver, .. }) = &mut self.stop {
            *step = StopStep::TakenOver;
        }
    }

    /// Whether writes wait for a stop.
    pub fn stop_holds_writes(&self) -> bool {
        self.stop.is_some_and(|stop| {
            // The cluster may elect this server again just before it exits, and no replica would get the writes that it took then.
            let is_back = matches!(stop.step, StopStep::HandedOver { .. }) && self.is_clustered() && !self.is_replica();
            is_back || (stop.step == StopStep::CatchUp && stop.plan.wait)
        })
    }

    /// Begins a stop. All earlier writes must be in the log.
    pub fn begin_stop(&mut self, now_ms: i64, plan: StopPlan) -> StopAdvice {
        if plan.hand_over {
            let step = if self.is_clustered() && !self.is_elective {
                self.failover.passed_over.clear();
                // If no replica takes over, the other half of the time lets the replicas catch up.
                self.ask_successor().map(|()| StopStep::AwaitsDemotion { until_ms: now_ms.midpoint(plan.deadline_ms) })
            } else {
                self.hand_over_before_stop(now_ms, plan.deadline_ms).map(|()| StopStep::HandOver)
            };
            match step {
                Ok(step) => {
                    self.stop = Some(Stop { plan, step });
                    return StopAdvice::Wait;
                }
                Err(why) => self.warn(format!("Shutting down without handing over: {why}.")),
            }
        }
        self.catch_up(now_ms, plan)
    }

    /// Hands the role to a replica that has caught up. A failover that is already under way is used instead of a new one. The error says
    /// why there is no replica to hand over to.
    fn hand_over_before_stop(&mut self, now_ms: i64, deadline_ms: i64) -> Result<(), &'static str> {
        if self.failover.stage != Stage::None {
            return Ok(());
        }
        if self.is_replica() {
            return Err("this server is a replica");
        }
        if deadline_ms <= now_ms {
            return Err("shutdown-timeout leaves no time for it");
        }
        if !self.candidates().any(|(_, replica, _)| replica.is_online()) {
            return Err("no replica is online that may take over");
        }
        self.notice("Handing over to a replica before shutting down.".into());
        self.begin_failover(now_ms, None, Some(deadline_ms), false);
        Ok(())
    }

    /// Begins the wait for the replicas to catch up, if the stop needs one.
    fn catch_up(&mut self, now_ms: i64, plan: StopPlan) -> StopAdvice {
        let waits = self.must_wait_for_replicas(now_ms, plan);
        self.stop = Some(Stop { plan: StopPlan { wait: waits, ..plan }, step: StopStep::CatchUp });
        if !waits {
            return StopAdvice::Go;
        }
        // Writes wait, so that the replicas can reach the end.
        self.ask_replicas();
        self.notice("Waiting for replicas before shutting down.".into());
        StopAdvice::Wait
    }

    /// A stop waits for lagging replicas until its deadline, unless the plan says otherwise.
    fn must_wait_for_replicas(&self, now_ms: i64, plan: StopPlan) -> bool {
        if breaks(Mutant::StopAtOnce) {
            return false;
        }
        plan.wait && now_ms < plan.deadline_ms && !self.replicas_caught_up(plan)
    }

    /// Whether the replicas have all writes. A change that is still under way counts as missing, unless the plan abandons it.
    fn replicas_caught_up(&self, plan: StopPlan) -> bool {
        (!self.is_changing || plan.abandons_change) && self.replicas.lagging(self.offset()) == 0
    }

    /// What a stopping server does next. Call this with each tick.
    pub fn advance_stop(&mut self, now_ms: i64) -> StopAdvice {
        let Some(Stop { plan, step }) = self.stop else { return StopAdvice::Wait };
        match step {
            StopStep::HandOver => self.await_handover(now_ms, plan),
            StopStep::AwaitsDemotion { .. } if self.is_replica() => self.confirm_handover(now_ms, plan),
            StopStep::AwaitsDemotion { until_ms } if now_ms >= until_ms => self.stop_without_successor(now_ms, plan),
            StopStep::TakenOver => self.confirm_handover(now_ms, plan),
            StopStep::HandedOver { until_ms } if now_ms >= until_ms => StopAdvice::Go,
            StopStep::CatchUp if now_ms >= plan.deadline_ms || self.replicas_caught_up(plan) => StopAdvice::Go,
            StopStep::AwaitsDemotion { .. } | StopStep::HandedOver { .. } | StopStep::CatchUp => StopAdvice::Wait,
        }
    }

    /// Advances a stop that waits for its failover to finish, at most until the plan's deadline.
    fn await_handover(&mut self, now_ms: i64, plan: StopPlan) -> StopAdvice {
        match self.failover.stage {
            // Being a replica now proves no handover: somebody may have aborted the failover and sent `REPLICAOF`.
            Stage::None => self.stop_without_successor(now_ms, plan),
            Stage::InProgress | Stage::WaitForSync if now_ms < plan.deadline_ms => StopAdvice::Wait,
            // The target may be the primary already. Taking the role back would make two primaries, so the paused writes get no reply.
            Stage::InProgress => {
                self.warn(
                    "The replica has not confirmed in time that it took over: shutting down all the same.".into(),
                );
                StopAdvice::Go
            }
            Stage::WaitForSync => {
                self.abort_failover(now_ms, "the time to shut down is over");
                self.warn("No replica has taken over in time: shutting down all the same.".into());
                StopAdvice::Go
            }
        }
    }

    /// A replica has taken over. A server that sentinels watch keeps answering them for [`TELL_MS`].
    fn confirm_handover(&mut self, now_ms: i64, plan: StopPlan) -> StopAdvice {
        let until_ms = now_ms + if self.is_watched { TELL_MS } else { 0 };
        self.stop = Some(Stop { plan, step: StopStep::HandedOver { until_ms } });
        if let Some((host, port)) = self.link.as_ref().map(|link| link.primary.clone()) {
            self.notice(format!("The replica {host}:{port} has taken over: shutting down."));
        }
        StopAdvice::HandedOver
    }

    fn stop_without_successor(&mut self, now_ms: i64, plan: StopPlan) -> StopAdvice {
        self.warn("No replica has taken over: shutting down all the same.".into());
        self.catch_up(now_ms, plan)
    }

    /// The replica that was asked to take over has refused, so the next replica is asked. After the last replica the stop no longer waits.
    pub(crate) fn successor_refused(&mut self, now_ms: i64, why: &str) {
        let Some(Stop { plan, step: StopStep::AwaitsDemotion { until_ms } }) = self.stop else { return };
        self.warn(format!("The replica did not accept CLUSTER FAILOVER: {why}"));
        if now_ms >= until_ms || self.ask_successor().is_err() {
            self.stop = Some(Stop { plan, step: StopStep::AwaitsDemotion { until_ms: now_ms } });
        }
    }

    /// Cancels the stop: the server keeps running.
    pub fn cancel_stop(&mut self, now_ms: i64) {
        if self.stop.take().is_some_and(|stop| stop.step == StopStep::HandOver) {
            self.abort_failover(now_ms, "the shutdown is aborted");
        }
    }
}
