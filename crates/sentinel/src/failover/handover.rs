//! Manual failovers that lose nothing, because the old primary is told first.
//!
//! Redis promotes the chosen replica while the old primary still takes writes. It tells that one ten seconds later, and
//! the writes in between are lost. Here, if the old primary is alive:
//!
//! ```text
//!  plain         CLIENT PAUSE ms WRITE ─► INFO until the replica's offset is the primary's ─► SLAVEOF NO ONE
//!                (writers wait, nothing is acknowledged)                                   ─► SLAVEOF the new one
//!  COORDINATED   FAILOVER TO host port TIMEOUT ms, CLIENT PAUSE ms WRITE ─► INFO until the replica is a primary
//! ```
//!
//! A pause also blocks the other sentinels' links to the primary, since a hello is a PUBLISH, which counts as a write.
//! So it lasts at most half of `down-after-milliseconds`, and is renewed only while the replica is being promoted. If
//! the replica does not catch up in that time, the failover is given up: a user can try again, but lost writes do not
//! come back. `FAILOVER` gets more time, since a Redis primary waits for an acknowledgement, which comes once a second.
//! A server that is too old for such a pause is failed over as by Redis, but is told at once.
//!
//! The plain form is a forced failover, so it does not wait for a primary that is silent or is loading its data. A
//! silent primary finds the pause and its new role waiting. A loading one gets its new role after the load.
//!
//! Somebody else may have paused the writers already, as Bitnami's chart does before it asks for a failover. That may
//! hold back this sentinel's hello, and its request behind it. The request is then sent again on a new connection.

use crate::api::{LogLevel, Reply};
use crate::context::NEVER;
use crate::failover::leader::Leader;
use crate::failover::state::{FailoverStep, HandOver};
use crate::formats::info::{InfoReport, Role};
use crate::formats::replies::ok;
use crate::links::asked::Asked;
use crate::links::link::Lane;
use crate::links::requests::{self, NewRole};
use alloc::format;
use alloc::string::{String, ToString};

/// The longest pause.
const PAUSE_MAX_MS: u64 = 5000;
/// The shortest pause.
const PAUSE_MIN_MS: u64 = 100;
/// The shortest limit of `FAILOVER`.
const COORDINATED_MIN_MS: u64 = 1500;
/// How much longer than its time limit a coordinated handover is waited for.
const GRACE_MS: u64 = 500;
/// A plain failover stops waiting for a primary that is silent for this long. A Rekindle primary notices such a stall.
const SILENCE_MS: u64 = 1500;
/// A request that has waited behind a hello for this long is sent again, well before the primary counts as silent.
const STUCK_MS_MAX: u64 = 500;

const LAGS: &str = "the replica could not catch up with the primary in time; try again when its lag is small";

impl Leader<'_> {
    /// Begins a handover to the chosen replica, if the failover is manual. Returns whether the promotion must not
    /// follow now, because the handover has begun or the failover has ended.
    pub(super) fn begin_handover(&mut self) -> bool {
        let Some(manual) = self.failover().manual else { return false };
        // In a commit quorum the replica fetches what it lacks before it wins.
        if !manual.coordinated && self.watched().has_commit_quorum() {
            return false;
        }

        let view = &self.cx.view;
        let is_alive = !view.is_down(self.id) && self.is_open() && view.reports(self.id).role == Role::Primary;
        if !is_alive {
            if manual.coordinated {
                self.abort("-failover-abort-no-good-slave", "the primary does not answer, so it cannot hand over");
            }
            return manual.coordinated;
        }

        let pause = if manual.coordinated { self.pause_ms().max(COORDINATED_MIN_MS) } else { self.pause_ms() };
        let until = self.cx.now + pause;
        self.ask_primary(until);
        self.failover_mut().paused_until = Some(until);
        true
    }

    /// Whether a command can be sent to the old primary.
    fn is_open(&self) -> bool {
        self.links.of(self.id).is_open()
    }

    fn is_in(&self, stage: HandOver) -> bool {
        self.running.as_ref().is_some_and(|failover| failover.step == FailoverStep::HandOver(stage))
    }

    /// How long the old primary's writers are held back at a time.
    fn pause_ms(&self) -> u64 {
        (self.cx.options_of(self.id).down_after_ms / 2).clamp(PAUSE_MIN_MS, PAUSE_MAX_MS)
    }

    fn send_pause(&mut self, asked: Asked) {
        let pause = self.pause_ms().to_string();
        self.links.send(self.cx, self.id, asked, &["CLIENT", "PAUSE", &pause, "WRITE"]);
    }

    /// Asks the primary to pause its writers, or to hand over before `until`.
    fn ask_primary(&mut self, until: u64) {
        if self.failover().is_coordinated() {
            let addr = &self.cx.view[self.promoted()].addr;
            let host = self.cx.announced(addr);
            let words =
                ["FAILOVER", "TO", &host, &addr.port.to_string(), "TIMEOUT", &(until - self.cx.now).to_string()];
            self.links.send(self.cx, self.id, Asked::HandOver(self.id), &words);

            // The pause of FAILOVER ends with the handover. The writers would then get READONLY until they are closed.
            // This one comes second, because a primary refuses FAILOVER during a sentinel's pause.
            let pause = (until + GRACE_MS - self.cx.now).to_string();
            self.links.send(self.cx, self.id, Asked::Nothing, &["CLIENT", "PAUSE", &pause, "WRITE"]);
            self.enter(FailoverStep::HandOver(HandOver::Accepting));
        } else {
            self.send_pause(Asked::Pause(self.id));
            self.enter(FailoverStep::HandOver(HandOver::Pausing));
        }
    }

    /// Takes the next step of a handover.
    pub(super) fn hand_over(&mut self, stage: HandOver) -> u64 {
        let now = self.cx.now;
        let until = self.failover().paused_until.expect("set when it began");
        let pause = until.saturating_sub(self.failover().step_since);
        let limit = match stage {
            // The last quarter of the pause is left for the promotion.
            HandOver::Pausing | HandOver::Reconnecting | HandOver::CatchingUp => until - pause / 4,
            HandOver::Accepting | HandOver::Switching => until + GRACE_MS,
        };
        if self.failover().is_coordinated() {
            return self.advance_handover(stage, pause, limit);
        }

        let began = until.saturating_sub(self.pause_ms());
        let reported_at = self.cx.view.reports(self.id).at().unwrap_or(0);
        let heard_at = self.links.of(self.id).pings().last_reply().max(reported_at).max(began);
        let silent_at = heard_at + SILENCE_MS;
        if now >= silent_at {
            self.force_failover("does not answer");
            return NEVER;
        }

        // Only an answer of the primary shows that the replica is to blame for the delay.
        if now > limit && heard_at <= limit {
            return silent_at;
        }
        if now <= limit && !self.is_open() && stage != HandOver::Reconnecting {
            self.enter(FailoverStep::HandOver(HandOver::Reconnecting));
            return silent_at;
        }
        self.advance_handover(stage, pause, limit).min(silent_at)
    }

    /// Takes the next step with a primary that takes part. `pause` is the time that was left when this stage began.
    fn advance_handover(&mut self, stage: HandOver, pause: u64, limit: u64) -> u64 {
        let now = self.cx.now;
        let until = self.failover().paused_until.expect("set when it began");
        if stage == HandOver::Reconnecting && now <= limit {
            if self.is_open() {
                self.ask_primary(until);
            }
            return limit + 1;
        }

        if !self.is_open() && stage != HandOver::Switching {
            self.abort("-failover-abort-slave-timeout", "the link to the primary was lost");
            return NEVER;
        }
        if now > limit {
            let has_paused = !matches!(stage, HandOver::Pausing | HandOver::Reconnecting);
            return self.give_up_handover(if has_paused {
                LAGS
            } else {
                "the primary has paused its writers too late"
            });
        }
        if matches!(stage, HandOver::Pausing | HandOver::CatchingUp) && self.is_leaving_role() {
            return self.give_up_handover("the primary is handing over by itself");
        }
        if stage == HandOver::CatchingUp && self.has_caught_up() {
            self.enter_promotion();
            return NEVER;
        }

        // Somebody else's pause blocks a hello, and with it each later request on that connection.
        let is_hello_pending = self.links.of(self.id).awaits(Asked::Publish(self.id));
        if matches!(stage, HandOver::Pausing | HandOver::Accepting) && is_hello_pending {
            let stuck_at = (until - pause / 2).min(self.failover().step_since + STUCK_MS_MAX);
            if now < stuck_at {
                return stuck_at;
            }
            self.links.close(self.cx, self.id, Lane::Command);
            self.enter(FailoverStep::HandOver(HandOver::Reconnecting));
        }
        limit + 1
    }

    /// Whether the primary reports a handover of its own, or another role.
    fn is_leaving_role(&self) -> bool {
        let reports = self.cx.view.reports(self.id);
        reports.hands_over || reports.role != Role::Primary
    }

    /// Whether the chosen replica has the whole of the paused primary's history.
    fn has_caught_up(&self) -> bool {
        let replica = self.cx.view.replica(self.promoted());
        let replid = &self.cx.view.reports(self.id).replid;
        let has_same_history = replid.is_none() || *replid == replica.reports.replid;
        replica.link_up && has_same_history && self.failover().end_offset.is_some_and(|end| replica.offset >= end)
    }

    /// Promotes the replica without waiting for what the primary has.
    fn force_failover(&mut self, why: &str) {
        let text = format!("The primary '{}' {why}, so it cannot hand over: failing over without it", self.name());
        self.cx.out.log(LogLevel::Warning, text);
        self.enter_promotion();
    }

    fn give_up_handover(&mut self, why: &str) -> u64 {
        let text = format!("Failover of '{}' given up: {why}", self.name());
        self.cx.out.log(LogLevel::Warning, text);
        self.abort("-failover-abort-slave-timeout", why);
        NEVER
    }

    /// Keeps the old primary's writers waiting while the replica is being promoted, since their writes would be lost.
    pub(super) fn renew_pause(&mut self) -> u64 {
        let failover = self.failover();
        let Some(until) = failover.paused_until else { return NEVER };
        if failover.is_coordinated() {
            return NEVER;
        }

        let now = self.cx.now;
        let pause = self.pause_ms();
        let due = until.saturating_sub(pause / 2);
        if now < due {
            return due;
        }
        if now >= failover.step_since + PAUSE_MAX_MS || !self.is_open() {
            return NEVER;
        }

        self.send_pause(Asked::Nothing);
        self.failover_mut().paused_until = Some(now + pause);
        now + pause - pause / 2
    }

    /// Takes the primary's reply to `CLIENT PAUSE`.
    pub fn handle_paused(&mut self, reply: &Reply) {
        if !self.is_in(HandOver::Pausing) {
            return;
        }

        if let Reply::Error(error) = reply {
            let error = String::from_utf8_lossy(error);
            let text = format!("The primary '{}' cannot pause its writers, failing over without: {error}", self.name());
            self.cx.out.log(LogLevel::Warning, text);
            self.failover_mut().paused_until = None;
            self.enter_promotion();
            return;
        }

        self.enter(FailoverStep::HandOver(HandOver::CatchingUp));
        self.cx.want_info(self.id);
        self.cx.want_info(self.promoted());
    }

    /// Takes the primary's reply to `FAILOVER`.
    pub fn handle_handover_reply(&mut self, reply: &Reply) {
        if !self.is_in(HandOver::Accepting) {
            return;
        }

        if let Reply::Error(error) = reply {
            // Somebody else's handover must be neither aborted nor deprived of its pause.
            let error = String::from_utf8_lossy(error);
            self.failover_mut().paused_until = None;
            if !error.contains("already in progress") {
                self.links.send(self.cx, self.id, Asked::Nothing, &["CLIENT", "UNPAUSE"]);
            }
            self.give_up_handover(&format!("the primary cannot hand over: {error}"));
            return;
        }

        self.answer_client(ok());
        self.enter(FailoverStep::HandOver(HandOver::Switching));
        self.cx.emit(LogLevel::Notice, "+failover-state-wait-promotion", self.promoted());
        self.cx.want_info(self.promoted());
    }

    /// Takes the primary's INFO.
    pub fn note_report(&mut self, report: &InfoReport) {
        let Some(failover) = self.running.as_mut() else { return };
        if failover.awaits_load && !report.loading {
            // A primary that was replaced during its load can take its new role now.
            failover.awaits_load = false;
            if failover.step == FailoverStep::ReconfReplicas && report.role == Role::Primary {
                self.repoint_old_primary();
            }
        }

        // Replies come in order, so a report after the reply to the pause describes the paused primary.
        if !self.is_in(HandOver::CatchingUp) {
            return;
        }
        if report.loading && report.role == Role::Primary {
            self.failover_mut().awaits_load = true;
            self.force_failover("is loading its data");
        } else {
            self.failover_mut().end_offset = report.offset;
        }
    }

    /// After a manual promotion, the old primary follows at once, and its clients must ask again who the primary is.
    pub(super) fn repoint_old_primary(&mut self) {
        let failover = self.failover();
        if !failover.is_requested() {
            return;
        }

        let replica = self.promoted();
        let role = match failover.paused_until {
            Some(_) => NewRole::UnpausedReplicaOf(replica),
            None => NewRole::ReplicaOf(replica),
        };
        let is_sent = requests::change_role(self.cx, self.links, self.id, role);
        if is_sent && self.failover().awaits_load {
            // The order will most likely be refused. The pause would then block the sentinels that are to repeat it.
            self.links.send(self.cx, self.id, Asked::Nothing, &["CLIENT", "UNPAUSE"]);
        } else if is_sent {
            let text = format!("The old primary of '{}' was told to follow the new one", self.name());
            self.cx.out.log(LogLevel::Notice, text);
        }

        if self.failover().is_coordinated() {
            // The old primary has promoted the replica, but has neither rewritten its file nor closed its clients.
            requests::change_role(self.cx, self.links, replica, NewRole::Primary);
        }
        self.failover_mut().paused_until = None;
    }

    /// The failover ends early, if there is one. Its client hears why, and the primary's writers stop waiting.
    pub(super) fn release_primary(&mut self, why: &str) {
        self.answer_client(Reply::Error(format!("FAILOVERABORTED {why}").into_bytes()));

        let Some(failover) = self.running.as_ref() else { return };
        if failover.paused_until.is_some() && self.is_open() {
            if failover.is_coordinated() {
                self.links.send(self.cx, self.id, Asked::Nothing, &["FAILOVER", "ABORT"]);
            }
            self.links.send(self.cx, self.id, Asked::Nothing, &["CLIENT", "UNPAUSE"]);
        }
    }

    /// Answers the client that waits for a coordinated failover, if there is one.
    pub(super) fn answer_client(&mut self, reply: Reply) {
        let manual = self.running.as_mut().and_then(|failover| failover.manual.as_mut());
        if let Some(client) = manual.and_then(|manual| manual.client.take()) {
            self.cx.answers.settle_handover(client, self.id, reply, &mut self.cx.out);
        }
    }
}
