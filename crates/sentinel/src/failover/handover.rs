//! Manual fail-overs that lose nothing: the old primary is told first.
//!
//! Redis promotes the chosen replica while the old primary goes on taking writes, and tells that one ten seconds later; all that
//! it acknowledged since is thrown away. Here, where the old primary is alive:
//!
//! ```text
//!  plain         CLIENT PAUSE ms WRITE ─► INFO until the replica's offset is the primary's ─► SLAVEOF NO ONE
//!                (writers wait, nothing is acknowledged)                                     ─► SLAVEOF the new one, at once
//!  COORDINATED   FAILOVER TO host port TIMEOUT ms ─► INFO until the replica is a primary      (the primary does it all)
//! ```
//!
//! A pause is at most half of `down-after-milliseconds`, and renewed only while the replica is being promoted, since it blocks other
//! sentinels' links to the primary, too: their hellos are PUBLISH, which counts as a write. If the replica does not catch up in that time,
//! the pause is lifted and the fail-over given up: the user can try again, but lost writes do not come back. `FAILOVER` gets more time,
//! since a Redis primary waits for its replicas to acknowledge, which they do once a second. An old server that knows no such pause is failed over
//! as by Redis, but told at once.
//!
//! The plain form is a forced failover, so it does not wait for a primary that is silent or is loading its data. A
//! silent primary finds the pause and its new role waiting. A loading one gets its new role after the load.
//!
//! Somebody else may have paused the writers already, as Bitnami's chart does before it asks for a fail-over. Then our own hello may be
//! held back, and our request behind it: that is sent again on a new connection.

use crate::api::{LogLevel, Reply};
use crate::failover::leader::FailoverStep;
use crate::formats::info::{InfoReport, Role};
use crate::links::Asked;
use crate::sentinel::{NEVER, Sentinel};
use crate::view::instance::InstanceId;
use alloc::format;
use alloc::string::{String, ToString};

/// The longest pause.
const PAUSE_MAX_MS: u64 = 5000;
/// The shortest.
const PAUSE_MIN_MS: u64 = 100;
/// The shortest limit of `FAILOVER`.
const COORDINATED_MIN_MS: u64 = 1500;
/// How much longer than its time limit a coordinated hand-over is waited for.
const GRACE_MS: u64 = 500;
/// A plain failover stops waiting for a primary that is silent for this long. Our primaries notice such a stall.
const SILENCE_MS: u64 = 1500;
/// A request that has waited behind a hello for this long is sent again, well before the primary counts as silent.
const STUCK_MS_MAX: u64 = 500;

const LAGS: &str = "the replica could not catch up with the primary in time; try again when its lag is small";

/// What a hand-over waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HandOver {
    /// That the primary has paused its writers.
    Pausing,
    /// A new connection to the primary, since our request was stuck behind a hello.
    Reconnecting,
    /// That the replica has all that the primary has.
    CatchingUp,
    /// That the primary accepts `FAILOVER`.
    Accepting,
    /// That the replica is a primary.
    Switching,
}

impl Sentinel {
    /// Whether writes on an instance may be held back by us.
    pub(crate) fn is_paused(&self, id: InstanceId) -> bool {
        let instance = self.at(id);
        instance.is_primary()
            && instance
                .primary()
                .failover
                .as_ref()
                .is_some_and(|f| f.paused_until.is_some_and(|until| self.now < until))
    }

    /// Begins with the old primary, if it is there. The replica is chosen.
    pub(crate) fn begin_handover(&mut self, id: InstanceId) -> bool {
        let Some(manual) = self.failover(id).manual else { return false };
        // In a commit quorum the replica fetches what it lacks before it wins.
        if !manual.coordinated && self.is_in_group(id) {
            return false;
        }
        let (instance, primary) = (self.at(id), self.at(id).primary());
        let alive = !instance.s_down && self.is_open(id) && primary.reports.role == Role::Primary;
        if !alive {
            if manual.coordinated {
                self.abort_failover(
                    id,
                    "-failover-abort-no-good-slave",
                    "the primary does not answer, so it cannot hand over",
                );
            }
            return manual.coordinated;
        }
        let pause = self.pause_ms(id).max(if manual.coordinated { COORDINATED_MIN_MS } else { 0 });
        let until = self.now + pause;
        self.ask_primary(id, until);
        self.failover_mut(id).paused_until = Some(until);
        true
    }

    /// Asks the primary to pause its writers, or to hand over before `until`.
    fn ask_primary(&mut self, id: InstanceId, until: u64) {
        if self.failover(id).manual.is_some_and(|manual| manual.coordinated) {
            let (host, port) = self.new_primary(id).expect("a replica was chosen");
            let words = ["FAILOVER", "TO", &host, &port.to_string(), "TIMEOUT", &(until - self.now).to_string()];
            self.send(id, false, Asked::HandOver(id), &words);
            self.enter(id, FailoverStep::HandOver(HandOver::Accepting));
        } else {
            let pause = self.pause_ms(id);
            self.send(id, false, Asked::Pause(id), &["CLIENT", "PAUSE", &pause.to_string(), "WRITE"]);
            self.enter(id, FailoverStep::HandOver(HandOver::Pausing));
        }
    }

    /// Goes on with a hand-over.
    pub(crate) fn hand_over(&mut self, id: InstanceId, stage: HandOver) -> u64 {
        let until = self.failover(id).paused_until.expect("set when it began");
        // Time is needed for the promotion, too.
        let pause = until - self.failover(id).step_since.min(until);
        let limit = match stage {
            HandOver::Pausing | HandOver::Reconnecting | HandOver::CatchingUp => until - pause / 4,
            HandOver::Accepting | HandOver::Switching => until + GRACE_MS,
        };
        if self.failover(id).manual.is_some_and(|manual| manual.coordinated) {
            return self.advance_handover(id, stage, pause, limit);
        }

        let began = until.saturating_sub(self.pause_ms(id));
        let heard_at = self.link(id).last_pong.max(self.at(id).primary().reports.at.unwrap_or(0)).max(began);
        let silent_at = heard_at + SILENCE_MS;
        if self.now >= silent_at {
            self.force_failover(id, "does not answer");
            return NEVER;
        }
        // Only an answer shows that the replica is to blame.
        if self.now > limit && heard_at <= limit {
            return silent_at;
        }
        if self.now <= limit && !self.is_open(id) && stage != HandOver::Reconnecting {
            self.enter(id, FailoverStep::HandOver(HandOver::Reconnecting));
            return silent_at;
        }
        self.advance_handover(id, stage, pause, limit).min(silent_at)
    }

    /// Takes the next step with a primary that takes part. `pause` is the time that this stage began with.
    fn advance_handover(&mut self, id: InstanceId, stage: HandOver, pause: u64, limit: u64) -> u64 {
        let until = self.failover(id).paused_until.expect("set when it began");
        if stage == HandOver::Reconnecting && self.now <= limit {
            if self.is_open(id) {
                self.ask_primary(id, until);
            }
            return limit + 1;
        }
        if !self.is_open(id) && stage != HandOver::Switching {
            self.abort_failover(id, "-failover-abort-slave-timeout", "the link to the primary was lost");
            return NEVER;
        }
        if self.now > limit {
            let has_paused = !matches!(stage, HandOver::Pausing | HandOver::Reconnecting);
            return self
                .give_up_handover(id, if has_paused { LAGS } else { "the primary has paused its writers too late" });
        }
        if matches!(stage, HandOver::Pausing | HandOver::CatchingUp) && self.is_leaving_role(id) {
            return self.give_up_handover(id, "the primary is handing over by itself");
        }
        if stage == HandOver::CatchingUp && self.has_caught_up(id) {
            self.enter_promotion(id);
            return NEVER;
        }
        if matches!(stage, HandOver::Pausing | HandOver::Accepting) && self.is_hello_pending(id) {
            let stuck_at = (until - pause / 2).min(self.failover(id).step_since + STUCK_MS_MAX);
            if self.now < stuck_at {
                return stuck_at;
            }
            self.close_channel(self.at(id).link, false);
            self.enter(id, FailoverStep::HandOver(HandOver::Reconnecting));
        }
        limit + 1
    }

    /// Whether the primary reports a handover of its own, or another role.
    fn is_leaving_role(&self, id: InstanceId) -> bool {
        let reports = &self.at(id).primary().reports;
        reports.hands_over || reports.role != Role::Primary
    }

    /// Whether a hello awaits its reply. Somebody else's pause blocks it, and with it every later request on that connection.
    fn is_hello_pending(&self, id: InstanceId) -> bool {
        self.link(id).command.asked.contains(&Asked::Publish(id))
    }

    /// Promotes the replica without waiting for what the primary has.
    fn force_failover(&mut self, id: InstanceId, why: &str) {
        let text = format!("The primary '{}' {why}, so it cannot hand over: failing over without it", self.at(id).name);
        self.log(LogLevel::Warning, text);
        self.enter_promotion(id);
    }

    fn give_up_handover(&mut self, id: InstanceId, why: &str) -> u64 {
        self.log(LogLevel::Warning, format!("Failover of '{}' given up: {why}", self.at(id).name));
        self.abort_failover(id, "-failover-abort-slave-timeout", why);
        NEVER
    }

    /// While the replica is being promoted the old primary's writers go on waiting: what it acknowledged would be lost. Returns when to look
    /// again.
    pub(crate) fn renew_pause(&mut self, id: InstanceId) -> u64 {
        let failover = self.failover(id);
        let Some(until) = failover.paused_until.filter(|_| failover.manual.is_some_and(|manual| !manual.coordinated))
        else {
            return NEVER;
        };
        let pause = self.pause_ms(id);
        let (due, end) = (until.saturating_sub(pause / 2), failover.step_since + PAUSE_MAX_MS);
        if self.now < due || self.now >= end || !self.is_open(id) {
            return if self.now < due { due } else { NEVER };
        }
        self.send(id, false, Asked::Nothing, &["CLIENT", "PAUSE", &pause.to_string(), "WRITE"]);
        let until = self.now + pause;
        self.failover_mut(id).paused_until = Some(until);
        until - pause / 2
    }

    /// How long the old primary's writers are held back at a time.
    fn pause_ms(&self, id: InstanceId) -> u64 {
        (self.at(id).primary().down_after_ms / 2).clamp(PAUSE_MIN_MS, PAUSE_MAX_MS)
    }

    /// Whether the chosen replica has the whole of the paused primary's history.
    fn has_caught_up(&self, id: InstanceId) -> bool {
        let replica = self.at(self.promoted(id)).replica();
        let (ours, theirs) = (&self.at(id).primary().reports, &replica.reports);
        let same_history = ours.replid.is_none() || ours.replid == theirs.replid;
        let end = self.failover(id).end_offset;
        replica.link_up && same_history && end.is_some_and(|offset| replica.offset >= offset)
    }

    /// The primary answered to `CLIENT PAUSE`.
    pub(crate) fn handle_paused(&mut self, id: InstanceId, reply: &Reply) {
        if !self.is_in(id, HandOver::Pausing) {
            return;
        }
        if let Reply::Error(error) = reply {
            let error = String::from_utf8_lossy(error);
            let text =
                format!("The primary '{}' cannot pause its writers, failing over without: {error}", self.at(id).name);
            self.log(LogLevel::Warning, text);
            self.failover_mut(id).paused_until = None;
            self.enter_promotion(id);
            return;
        }
        self.enter(id, FailoverStep::HandOver(HandOver::CatchingUp));
        self.want_info(id);
        self.want_info(self.promoted(id));
    }

    /// The primary answered to `FAILOVER`.
    pub(crate) fn handle_handover_reply(&mut self, id: InstanceId, reply: &Reply) {
        if !self.is_in(id, HandOver::Accepting) {
            return;
        }
        if let Reply::Error(error) = reply {
            let why = format!("the primary cannot hand over: {}", String::from_utf8_lossy(error));
            self.log(LogLevel::Warning, format!("Failover of '{}' given up: {why}", self.at(id).name));
            self.failover_mut(id).paused_until = None;
            self.abort_failover(id, "-failover-abort-slave-timeout", &why);
            return;
        }
        self.end_handover(id, Ok(()));
        self.enter(id, FailoverStep::HandOver(HandOver::Switching));
        let replica = self.promoted(id);
        self.emit_for(LogLevel::Notice, "+failover-state-wait-promotion", replica, "");
        self.want_info(replica);
    }

    /// The primary answered to INFO. Replies come in order, so what it says after its answer to the pause is true during the pause.
    pub(crate) fn note_offset(&mut self, id: InstanceId, report: &InfoReport) {
        if !self.is_in(id, HandOver::CatchingUp) {
            return;
        }

        if report.loading && report.role == Role::Primary {
            self.failover_mut(id).awaits_load = true;
            self.force_failover(id, "is loading its data");
        } else {
            self.failover_mut(id).end_offset = report.offset;
        }
    }

    /// The primary answered to INFO. If it was replaced during its load and has finished that, it gets its new role.
    pub(crate) fn note_load(&mut self, id: InstanceId, report: &InfoReport) {
        let failover = self.at_mut(id).primary_mut().failover.as_mut();
        let Some(failover) = failover.filter(|failover| failover.awaits_load && !report.loading) else { return };

        failover.awaits_load = false;
        if failover.step == FailoverStep::ReconfReplicas && report.role == Role::Primary {
            self.repoint_old_primary(id);
        }
    }

    fn is_in(&self, id: InstanceId, stage: HandOver) -> bool {
        self.instances.get(&id).is_some_and(|i| {
            i.is_primary() && i.primary().failover.as_ref().is_some_and(|f| f.step == FailoverStep::HandOver(stage))
        })
    }

    /// The promotion was seen: the old primary follows at once, and lets its clients ask who is the primary.
    pub(crate) fn repoint_old_primary(&mut self, id: InstanceId) {
        let failover = self.failover(id);
        let (Some(manual), paused, replica) = (failover.manual, failover.paused_until.is_some(), self.promoted(id))
        else {
            return;
        };
        let is_sent = !manual.adopts && self.send_slaveof(id, self.new_primary(id), paused);
        if is_sent && self.failover(id).awaits_load {
            // The order will most likely be refused. The pause would then block the sentinels that are to repeat it.
            self.send(id, false, Asked::Nothing, &["CLIENT", "UNPAUSE"]);
        } else if is_sent {
            let text = format!("The old primary of '{}' was told to follow the new one", self.at(id).name);
            self.log(LogLevel::Notice, text);
        }
        if manual.coordinated {
            // It was promoted by the old primary; its file and its clients are still to be seen to.
            self.send_slaveof(replica, None, false);
        }
        self.failover_mut(id).paused_until = None;
    }

    /// A fail-over is given up: writers need not wait any longer.
    pub(crate) fn resume_old_primary(&mut self, id: InstanceId) {
        let Some(failover) = &self.at(id).primary().failover else { return };
        let coordinated = failover.manual.is_some_and(|m| m.coordinated);
        if failover.paused_until.is_none() || !self.is_open(id) {
            return;
        }
        let command: &[&str] = if coordinated { &["FAILOVER", "ABORT"] } else { &["CLIENT", "UNPAUSE"] };
        self.send(id, false, Asked::Nothing, command);
    }

    /// Answers the client that waits for a coordinated fail-over, if there is one.
    pub(crate) fn end_handover(&mut self, id: InstanceId, result: Result<(), String>) {
        let primary = self.at_mut(id).primary_mut();
        let manual = primary.failover.as_mut().and_then(|f| f.manual.as_mut());
        let Some(client) = manual.and_then(|m| m.client.take()) else { return };
        let reply = match result {
            Ok(()) => Reply::Status(b"OK".to_vec()),
            Err(why) => Reply::Error(format!("FAILOVERABORTED {why}").into_bytes()),
        };
        self.answer_waiting(client, id, reply);
    }
}
