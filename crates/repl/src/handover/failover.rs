//! Handing the primary's role to a replica without losing a write.
//!
//! ```text
//!   None ─► WaitForSync ─────────────► InProgress ─────────────► None, as a replica
//!           writes wait, the replica    we follow the target and
//!           reads to the stream's end   send PSYNC id offset FAILOVER
//!               │ time-out or ABORT         │ refused or ABORT
//!               └──────► None ◄─────────────┘  as the primary that we were
//! ```
//! While writes wait, the stream grows only by requests for acknowledgements, so a replica that has acknowledged the
//! stream's end has everything. The target becomes a primary when it gets this server's `PSYNC`. The two histories join
//! at that offset, so no server needs a full sync. Only a replica's latest link counts: an acknowledgement on an older
//! one may be from before a restart that lost data.
//!
//! If the operator names no target, `replica-priority` decides, as it does for sentinels: the lowest value first, and 0
//! never. A replica that has caught up waits only briefly for a preferred replica that lags. If the chosen replica
//! refuses or cannot be reached within a second, the next replica is asked. The primary takes its role back only after
//! the last replica has failed.
//!
//! If the connection is lost before the answer arrives, the target may or may not have become the primary. Redis takes
//! its role back then, which can leave two primaries. Rekindle asks the target again: a target that has taken over
//! answers that it is a primary, and this server then follows it.

use crate::api::{Action, ReplicaId};
use crate::context::Context;
use crate::handover::Sides;
use crate::mutants::{Mutant, breaks};
use crate::primary::contact::Contact;
use crate::primary::progress::Progress;
use crate::primary::replicas::Replicas;
use crate::replica::ReplicaSide;
use crate::replica::handshake::HandshakeError;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

/// How long a replica that has caught up waits for a replica with a better priority, milliseconds. Writes wait
/// meanwhile.
const PREFER_MS: i64 = 200;
/// How long it may take to reach the chosen replica while another replica could take over, milliseconds. Writes wait
/// meanwhile, and a slow resolver or a lost packet can take much longer.
const REACH_MS: i64 = 1000;

/// The stage of a failover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Stage {
    /// No failover is under way.
    #[default]
    None,
    /// The primary waits for a replica to reach the end of the stream.
    WaitForSync,
    /// The target is told to take over.
    InProgress,
}

impl Stage {
    /// As `INFO` names it.
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "no-failover",
            Self::WaitForSync => "waiting-for-sync",
            Self::InProgress => "failover-in-progress",
        }
    }
}

/// What `FAILOVER` asks for.
#[derive(Clone, Debug, Default)]
pub struct FailoverRequest {
    /// The replica that is to take over. With `None` the replicas' priorities decide.
    pub target: Option<(String, i64)>,
    /// The time limit in milliseconds, if there is one.
    pub timeout_ms: Option<i64>,
    /// When the time is up, the target takes over whether or not it has caught up.
    pub force: bool,
}

/// Why `FAILOVER` is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailoverError {
    /// There is no failover to abort.
    NoneToAbort,
    /// Another failover is under way.
    InProgress,
    /// This server is a replica.
    IsReplica,
    /// This server has no replicas.
    NoReplicas,
    /// No target is named, and all replicas have the priority 0.
    NoCandidates,
    /// `FORCE` without a target or a time limit.
    ForceAlone,
    /// No replica of this server has the target's address.
    UnknownTarget,
    /// The target has not finished its full sync.
    TargetNotOnline,
    /// The target is not a member of this server's commit quorum.
    TargetNotMember,
}

impl fmt::Display for FailoverError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoneToAbort => "No failover in progress.",
            Self::InProgress => "FAILOVER already in progress.",
            Self::IsReplica => "FAILOVER is not valid when server is a replica.",
            Self::NoReplicas => "FAILOVER requires connected replicas.",
            Self::NoCandidates => {
                "FAILOVER without a target requires a replica whose replica-priority is not 0: name one by TO"
            }
            Self::ForceAlone => "FAILOVER with force option requires both a timeout and target HOST and IP.",
            Self::UnknownTarget => "FAILOVER target HOST and PORT is not a replica.",
            Self::TargetNotOnline => "FAILOVER target replica is not online.",
            Self::TargetNotMember => "FAILOVER target replica is not a member of the commit quorum.",
        })
    }
}

impl core::error::Error for FailoverError {}

/// The failover that is under way, if any.
#[derive(Debug, Default)]
pub struct Failover {
    stage: Stage,
    /// The replica that is to take over. If the operator named none, this is `None` until a replica has caught up.
    target: Option<(String, u16)>,
    /// The operator has named the target: nobody else takes over.
    is_named: bool,
    /// Until this time, a replica that has caught up waits for a replica with a better priority.
    prefer_until_ms: i64,
    /// If the target has not been asked by this time, another replica is chosen.
    reach_until_ms: i64,
    /// The replicas that could not take over, and are not chosen again.
    passed_over: Vec<(String, u16)>,
    /// When the wait for a replica to catch up ends.
    deadline_ms: Option<i64>,
    /// At the deadline the target takes over, whether or not it has caught up.
    force: bool,
    /// The attempt in which the target was first told to take over. The target may have done so even if no answer came.
    asked_in: Option<u64>,
}

impl Failover {
    #[inline]
    pub fn stage(&self) -> Stage {
        self.stage
    }

    /// Whether heartbeats are left out, since each would give the target more to catch up with. A failover without a
    /// time limit still gets heartbeats, or the other replicas would time out.
    pub fn holds_heartbeats(&self) -> bool {
        self.stage != Stage::None && self.deadline_ms.is_some()
    }

    /// Begins the failover that `FAILOVER` asks for.
    pub fn request(&mut self, sides: &mut Sides, now_ms: i64, request: FailoverRequest) -> Result<(), FailoverError> {
        let replicas = sides.as_primary.replicas();
        if self.stage != Stage::None {
            return Err(FailoverError::InProgress);
        }
        if sides.cx.stream.is_replica() {
            return Err(FailoverError::IsReplica);
        }
        if replicas.is_empty() {
            return Err(FailoverError::NoReplicas);
        }
        if request.force && (request.timeout_ms.is_none() || request.target.is_none()) {
            return Err(FailoverError::ForceAlone);
        }

        let target = match request.target {
            None if candidates(sides.cx, replicas).next().is_none() => return Err(FailoverError::NoCandidates),
            None => None,
            Some((host, port)) => Some(check_target(sides.cx, replicas, host, port)?),
        };
        sides.cx.notice(match &target {
            Some((host, port)) => format!("FAILOVER requested to {host}:{port}."),
            None => "FAILOVER requested to any replica.".into(),
        });
        self.begin(sides, now_ms, target, request.timeout_ms.map(|ms| now_ms.saturating_add(ms)), request.force);
        Ok(())
    }

    /// Hands the role to a replica that has caught up. A failover that is already under way is used instead of a new
    /// one. The error says why there is no replica to hand over to.
    pub(super) fn begin_for_stop(
        &mut self,
        sides: &mut Sides,
        now_ms: i64,
        deadline_ms: i64,
    ) -> Result<(), &'static str> {
        if self.stage != Stage::None {
            return Ok(());
        }
        if sides.cx.stream.is_replica() {
            return Err("this server is a replica");
        }
        if deadline_ms <= now_ms {
            return Err("shutdown-timeout leaves no time for it");
        }
        if !candidates(sides.cx, sides.as_primary.replicas()).any(|(_, replica, _)| replica.is_online()) {
            return Err("no replica is online that may take over");
        }

        sides.cx.notice("Handing over to a replica before shutting down.".into());
        self.begin(sides, now_ms, None, Some(deadline_ms), false);
        Ok(())
    }

    fn begin(
        &mut self,
        sides: &mut Sides,
        now_ms: i64,
        target: Option<(String, u16)>,
        deadline_ms: Option<i64>,
        force: bool,
    ) {
        *self = Self {
            stage: Stage::WaitForSync,
            is_named: target.is_some(),
            target,
            prefer_until_ms: now_ms + PREFER_MS,
            deadline_ms,
            force,
            ..Self::default()
        };
        sides.as_primary.ask_replicas(sides.cx);
        self.check(sides.cx, sides.as_replica);
    }

    pub fn abort(&mut self, sides: &mut Sides, now_ms: i64, why: &str) {
        let stage = self.stage;
        if stage == Stage::None {
            return;
        }

        sides.cx.notice(match &self.target {
            Some((host, port)) => format!("Aborting failover to {host}:{port} while {}: {why}", stage.name()),
            None => format!("Aborting failover while {}: {why}", stage.name()),
        });
        if stage == Stage::InProgress && !sides.cx.mode.is_elective() {
            sides.as_replica.promote(sides.cx, sides.as_primary.replicas(), now_ms);
        }
        *self = Self::default();
        self.check(sides.cx, sides.as_replica);
    }

    /// Gives the role to a replica that has caught up, unless the server is in a commit quorum.
    #[inline]
    pub fn advance(&mut self, sides: &mut Sides, now_ms: i64) {
        if self.stage == Stage::WaitForSync
            && !sides.cx.mode.is_elective()
            && let Some((host, port)) = self.choose_successor(sides, now_ms, true)
        {
            self.give_role_to(sides, now_ms, host, port);
        }
    }

    pub fn pass_over(&mut self, sides: &mut Sides, now_ms: i64, unreachable: Vec<(String, u16)>) {
        if breaks(Mutant::QuorumHandsOverToLostVoter) {
            return;
        }
        // A target that an operator has named may only have missed one request, and no other replica may be chosen
        // instead.
        if self.target.is_some() {
            return;
        }

        self.passed_over = unreachable;
        if !self.passed_over.is_empty()
            && self.online_candidates(sides.cx, sides.as_primary.replicas()).next().is_none()
        {
            self.abort(sides, now_ms, "Failover target cannot be reached");
        }
    }

    pub fn awaits_lost_successor(
        &self,
        cx: &Context,
        replicas: &Replicas,
        is_stalled: impl Fn(ReplicaId) -> bool,
    ) -> bool {
        if self.stage != Stage::WaitForSync || self.force {
            return false;
        }

        match &self.target {
            Some((host, port)) => replicas.find(host, *port).is_none_or(is_stalled),
            None => candidates(cx, replicas).all(|(id, replica, _)| !replica.is_online() || is_stalled(id)),
        }
    }

    pub fn choose_successor(&mut self, sides: &mut Sides, now_ms: i64, is_ready: bool) -> Option<(String, u16)> {
        if self.stage != Stage::WaitForSync {
            return None;
        }

        let replicas = sides.as_primary.replicas();
        let has_timed_out = self.deadline_ms.is_some_and(|at| now_ms >= at);
        let is_late = has_timed_out || now_ms >= self.prefer_until_ms;
        if is_ready && let Some((host, port)) = self.ready_target(sides.cx, replicas, is_late) {
            self.log_successor(sides.cx, replicas, &host, port);
            return Some((host, port));
        }
        if has_timed_out { self.force_or_abort(sides, now_ms) } else { None }
    }

    fn log_successor(&self, cx: &mut Context, replicas: &Replicas, host: &str, port: u16) {
        cx.notice(format!("Failover target {host}:{port} is synced, failing over."));
        let chosen =
            self.online_candidates(cx, replicas).find(|(_, contact)| contact.ip() == host && contact.port == port);
        let priority = chosen.map(|(_, contact)| contact.priority());
        if !self.is_named && priority > self.best_priority(cx, replicas) {
            cx.notice("A replica with a better priority is late and was not waited for.".into());
        }
    }

    /// The lowest `replica-priority` of the online candidates.
    fn best_priority(&self, cx: &Context, replicas: &Replicas) -> Option<u32> {
        self.online_candidates(cx, replicas).map(|(_, contact)| contact.priority()).min()
    }

    /// No replica has caught up in time. With `FORCE` the named target takes over anyway; otherwise the failover is
    /// aborted.
    fn force_or_abort(&mut self, sides: &mut Sides, now_ms: i64) -> Option<(String, u16)> {
        if self.force
            && let Some((host, port)) = self.target.clone()
        {
            sides.cx.notice(format!("FAILOVER to {host}:{port} time out exceeded, failing over."));
            return Some((host, port));
        }
        self.abort(sides, now_ms, "Replica never caught up before timeout");
        None
    }

    /// The replica that can take over now: the named target, or the replica with the best priority among those that
    /// have caught up. Unless the failover `is_late`, that priority must also be the best among all online candidates.
    fn ready_target(&self, cx: &Context, replicas: &Replicas, is_late: bool) -> Option<(String, u16)> {
        if cx.stream.is_changing() {
            return None;
        }
        if let Some((host, port)) = self.target.as_ref().filter(|_| self.is_named) {
            let id = replicas.find(host, *port)?;
            return is_caught_up(cx, replicas.reader(id)?).then(|| (host.clone(), *port));
        }

        let best = self.best_priority(cx, replicas)?;
        let ready = self
            .online_candidates(cx, replicas)
            .filter(|(replica, _)| is_caught_up(cx, replica))
            .map(|(_, contact)| contact);
        let ready = ready.min_by_key(|contact| contact.priority())?;
        (is_late || ready.priority() == best).then(|| (String::from(ready.ip()), ready.port))
    }

    /// The online candidates that have not been passed over.
    fn online_candidates<'a>(
        &self,
        cx: &Context,
        replicas: &'a Replicas,
    ) -> impl Iterator<Item = (&'a Progress, &'a Contact)> {
        let failed = |contact: &Contact| {
            self.passed_over.iter().any(|(host, port)| (host.as_str(), *port) == (contact.ip(), contact.port))
        };
        let candidates = candidates(cx, replicas).map(|(_, replica, contact)| (replica, contact));
        candidates.filter(move |(replica, contact)| replica.is_online() && !failed(contact))
    }

    /// Asks the replica with the best priority to take over. The highest acknowledged offset breaks ties. The error
    /// says why no replica can be asked.
    pub(super) fn ask_cluster_successor(&mut self, sides: &mut Sides) -> Result<(), &'static str> {
        if sides.cx.stream.is_replica() {
            return Err("this server is a replica");
        }

        let best = self
            .online_candidates(sides.cx, sides.as_primary.replicas())
            .min_by_key(|(replica, contact)| (contact.priority(), !replica.acknowledged()));
        let (_, contact) = best.ok_or("no replica is online that may take over")?;
        let host = String::from(contact.ip());
        let port = contact.port;

        sides.cx.notice(format!("Asking the replica {host}:{port} to take over before shutting down."));
        self.passed_over.push((host.clone(), port));
        sides.cx.actions.push_back(Action::AskToTakeOver(host, port));
        Ok(())
    }

    pub(super) fn forget_passed_over(&mut self) {
        self.passed_over.clear();
    }

    fn give_role_to(&mut self, sides: &mut Sides, now_ms: i64, host: String, port: u16) {
        sides.cx.notice(format!("Connecting to MASTER {host}:{port}"));
        self.target = Some((host.clone(), port));
        self.reach_until_ms = now_ms + REACH_MS;
        sides.as_replica.follow(sides.cx, now_ms, (host, port));
        self.stage = Stage::InProgress;
        self.check(sides.cx, sides.as_replica);
    }

    /// Makes the server a replica without a primary. With a `successor` the failover lasts until it follows one again.
    pub fn resign(&mut self, sides: &mut Sides, now_ms: i64, successor: Option<(String, u16)>) {
        if successor.is_none() && self.stage == Stage::WaitForSync {
            self.abort(sides, now_ms, "this server is no longer the primary");
        }

        sides.as_replica.follow_nobody(sides.cx, now_ms);
        sides.as_primary.replicas().close_all(sides.cx);
        if successor.is_some() {
            *self = Self { stage: Stage::InProgress, target: successor, ..Self::default() };
        }
    }

    /// Whether the handshake asks the other side to become the primary. In a commit quorum only an election does that.
    pub fn hands_role_over(&self, cx: &Context) -> bool {
        self.stage == Stage::InProgress && !cx.mode.is_elective()
    }

    /// Whether the primary is a failover target that this server has chosen by priority, and has not yet asked to take
    /// over.
    pub fn has_unasked_target(&self, cx: &Context) -> bool {
        self.hands_role_over(cx) && !self.is_named && self.asked_in.is_none()
    }

    /// This attempt has asked the target to take over.
    pub fn note_asked(&mut self, attempt: u64) {
        self.asked_in.get_or_insert(attempt);
    }

    /// Whether an earlier attempt asked the target to take over. If the target is a primary now, it did so and its
    /// reply was lost.
    pub fn was_asked_before(&self, attempt: u64) -> bool {
        if breaks(Mutant::DenySuccessor) {
            return false;
        }
        self.asked_in.is_some_and(|first| first != attempt)
    }

    /// Whether this error ends the failover to the present target.
    pub fn rules_out_target(&self, cx: &Context, error: &HandshakeError) -> bool {
        match error {
            HandshakeError::IsPrimary(_)
            | HandshakeError::Psync(_)
            | HandshakeError::Offset(_)
            | HandshakeError::NoData(_)
            | HandshakeError::Sync(_)
            | HandshakeError::NotYet(_) => true,
            // A target that was never asked has not taken over, so the next one can be asked.
            HandshakeError::Ping(_) | HandshakeError::Auth(_) | HandshakeError::Stranger { .. } => {
                self.has_unasked_target(cx)
            }
            HandshakeError::Group(_) => self.asked_in.is_none(),
        }
    }

    /// Whether the failover's target has not answered in time, while another replica has acknowledged the whole stream.
    pub fn target_is_overdue(&self, cx: &Context, replicas: &Replicas, now_ms: i64) -> bool {
        let is_target = |contact: &Contact| {
            self.target.as_ref().is_some_and(|(host, port)| (host.as_str(), *port) == (contact.ip(), contact.port))
        };
        now_ms >= self.reach_until_ms
            && self
                .online_candidates(cx, replicas)
                .any(|(replica, contact)| !is_target(contact) && replica.has_all(cx.stream.offset()))
    }

    /// Called when the failover's target is certain not to take over. The next replica is asked, or this server takes
    /// its role back.
    pub fn target_failed(&mut self, sides: &mut Sides, now_ms: i64, why: &str) {
        if self.is_named {
            return self.abort(sides, now_ms, why);
        }
        let failed = self.target.clone();
        if !self.passed_over.iter().any(|known| Some(known) == failed.as_ref()) {
            self.passed_over.extend(failed);
        }

        let replicas = sides.as_primary.replicas();
        let Some((host, port)) = self.ready_target(sides.cx, replicas, true) else {
            // The other replicas may have caught up without having acknowledged yet.
            if now_ms < self.prefer_until_ms && self.online_candidates(sides.cx, replicas).next().is_some() {
                return sides.as_replica.retry(sides.cx, now_ms, 0);
            }
            return self.abort(sides, now_ms, why);
        };

        sides.cx.notice(format!("{why}: the next replica is asked to take over"));
        self.asked_in = None;
        self.give_role_to(sides, now_ms, host, port);
    }

    /// Ends the failover, because the link has reached a primary. Returns whether this server had given its role away.
    pub fn complete(&mut self, cx: &mut Context) -> bool {
        let was_in_progress = self.stage == Stage::InProgress;
        *self = Self::default();
        if was_in_progress {
            cx.actions.push_back(Action::SaveHandover);
        }
        was_in_progress
    }

    /// Ends a failover that has given the role away, because this server is a primary again.
    pub fn note_promotion(&mut self) {
        if self.stage == Stage::InProgress {
            *self = Self::default();
        }
    }

    /// Checks that the failover, the link and the lineage agree on the role.
    pub fn check(&self, cx: &Context, as_replica: &ReplicaSide) {
        as_replica.check(cx);
        assert!(
            self.stage != Stage::InProgress || cx.stream.is_replica(),
            "who gives its role away follows the target"
        );
    }
}

/// A target that the operator names must be an online replica, and in a commit quorum a member.
fn check_target(cx: &Context, replicas: &Replicas, host: String, port: i64) -> Result<(String, u16), FailoverError> {
    let port = u16::try_from(port).map_err(|_| FailoverError::UnknownTarget)?;
    let id = replicas.find(&host, port).ok_or(FailoverError::UnknownTarget)?;
    if !replicas.reader(id).is_some_and(Progress::is_online) {
        return Err(FailoverError::TargetNotOnline);
    }
    if cx.mode.is_elective() && !replicas.contact(id).is_some_and(|contact| contact.is_member) {
        return Err(FailoverError::TargetNotMember);
    }
    Ok((host, port))
}

/// The replicas that may take over without being named, whether or not they are online.
fn candidates<'a>(
    cx: &Context,
    replicas: &'a Replicas,
) -> impl Iterator<Item = (ReplicaId, &'a Progress, &'a Contact)> {
    let known = replicas.iter().filter_map(|(id, progress)| Some((id, progress, replicas.contact(id)?)));
    let may_lead = |contact: &Contact| contact.priority() != 0 && (contact.is_member || !cx.mode.is_elective());
    known.filter(move |(_, _, contact)| !contact.is_replaced && may_lead(contact))
}

/// Whether a replica has acknowledged the whole stream, so that a failover to it loses nothing.
fn is_caught_up(cx: &Context, replica: &Progress) -> bool {
    if breaks(Mutant::FailOverAtOnce) {
        return replica.is_online();
    }
    replica.has_all(cx.stream.offset())
}
