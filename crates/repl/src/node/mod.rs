//! One server's part in replication: its role, and which part gets an event.
//!
//! ```text
//!                  ┌───────────────────────── Node ─────────────────────────┐
//!   Event ────────►│ stream      role, history, log: what the data is       │
//!   + the time     │ as_primary  how far each replica is, what it gets next │────► Action
//!   commands ─────►│ as_replica  the primary: attempts, handshake, reception│
//!   writes ───────►│ failover    handing the role over; stopping            │
//!                  └────────────────────────────────────────────────────────┘
//! ```
//! The node owns no socket, file, thread or clock. The driver calls [`Node::handle`] for events, and the other methods
//! for clients' commands and for the stream's bytes. It then carries out the actions from [`Node::poll_action`] until
//! none are left.
//!
//! After each call these invariants hold:
//! - A server is a replica exactly if it has a link to a primary.
//! - The data has a position only if it matches that position ([`crate::Lineage`]).
//! - Every acknowledged byte was in the log.
//!
//! `streaming.rs` has the calls for the stream's bytes and for its readers.

mod streaming;
#[cfg(test)]
mod tests;

use crate::api::settings::Settings;
use crate::api::{Action, ClusterOrder, Event, ReplicaId};
use crate::context::Context;
use crate::handover::failover::{Failover, FailoverError, FailoverRequest, Stage};
use crate::handover::stop::{StopAdvice, StopPlan, StopWait};
use crate::handover::{Sides, takeover};
use crate::mutants::{Mutant, breaks};
use crate::primary::PrimarySide;
use crate::primary::refusal::PsyncError;
use crate::replica::ReplicaSide;
use crate::replica::connecting::{HandshakeOutcome, SourceVerdict};
use crate::replica::full_sync::Reception;
use crate::replica::handshake::HandshakeError;
use crate::replica::link::Link;
use crate::replica::replacement::Vouch;
use crate::stream::history::{OFFSET_MAX, ReplicationId};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// The state machine of one server's replication, as a primary and as a replica.
#[derive(Debug)]
pub struct Node {
    cx: Context,
    as_primary: PrimarySide,
    as_replica: ReplicaSide,
    failover: Failover,
    stop: StopWait,
    /// When the once-a-second work last ran. `seconds` counts those runs.
    second_ms: i64,
    seconds: i64,
}

/// Events and actions.
impl Node {
    /// A primary without replicas, which does not serve yet. `entropy` is random.
    pub fn new(entropy: [u8; 20], settings: Settings) -> Self {
        Self {
            cx: Context::new(entropy, settings),
            as_primary: PrimarySide::default(),
            as_replica: ReplicaSide::default(),
            failover: Failover::default(),
            stop: StopWait::default(),
            second_ms: 0,
            seconds: 0,
        }
    }

    /// Replaces the settings.
    pub fn configure(&mut self, settings: Settings) {
        self.cx.settings = settings;
    }

    /// The settings in force.
    pub fn settings(&self) -> &Settings {
        &self.cx.settings
    }

    /// The next action for the driver.
    #[inline]
    pub fn poll_action(&mut self) -> Option<Action> {
        self.cx.actions.pop_front()
    }

    /// Whether [`Node::poll_action`] has an action.
    #[inline]
    pub fn has_actions(&self) -> bool {
        !self.cx.actions.is_empty()
    }

    /// Handles an event, and queues the actions that follow from it.
    pub fn handle(&mut self, now_ms: i64, event: Event) {
        match event {
            Event::Tick => self.tick(now_ms),
            Event::LinkOpened { attempt, .. }
            | Event::LinkFailed { attempt }
            | Event::LinkData { attempt, .. }
            | Event::LinkSent { attempt }
            | Event::LinkClosed { attempt, .. }
            | Event::ReceptionFailed { attempt, .. }
                if !self.as_replica.is_current_attempt(attempt) => {}
            Event::LinkOpened { identity, .. } => {
                let hands_role_over = self.failover.hands_role_over(&self.cx);
                self.as_replica.link_opened(&mut self.cx, now_ms, *identity, hands_role_over);
            }
            Event::LinkFailed { .. } => self.link_failed(now_ms),
            Event::LinkData { bytes, .. } => {
                let outcome = self.as_replica.link_data(&mut self.cx, now_ms, &bytes);
                self.act_on_handshake(now_ms, outcome);
            }
            Event::LinkSent { .. } => {
                let outcome = self.as_replica.link_sent(&mut self.cx, now_ms);
                self.act_on_handshake(now_ms, outcome);
            }
            Event::LinkClosed { error, .. } => self.link_closed(now_ms, error),
            Event::ReceptionFailed { error, lasting, .. } => {
                self.as_replica.reception_failed(&mut self.cx, now_ms, &error, lasting)
            }
            Event::Cluster(order) => self.apply_cluster_order(now_ms, order),
            Event::SuccessorRefused(why) => {
                let (failover, stop, mut sides) = self.handover();
                stop.successor_refused(failover, &mut sides, now_ms, &why);
            }
            Event::StreamBroken { what } => self.stream_broken(now_ms, &what),
            Event::LinkSettingsChanged => self.as_replica.end_backoff(now_ms),
            Event::TransferSending { replica } => self.as_primary.transfer_sending(replica),
            Event::TransferFlows { replica, bytes } => self.as_primary.transfer_flows(replica, bytes),
            Event::SnapshotHolds { replica, bytes } => self.as_primary.snapshot_holds(&mut self.cx, replica, bytes),
            Event::TransferEnded { replica, result } => {
                self.as_primary.transfer_ended(&mut self.cx, now_ms, replica, result)
            }
        }
        self.check_role();
    }

    fn tick(&mut self, now_ms: i64) {
        self.tick_link(now_ms);
        self.as_replica.report_arrival(&mut self.cx);
        self.advance_failover(now_ms);
        self.as_primary.tick(&mut self.cx, now_ms);

        if now_ms - self.second_ms >= 1000 {
            self.second_ms = now_ms;
            self.seconds += 1;
            self.as_primary.tick_second(&mut self.cx, now_ms, self.seconds, self.failover.holds_heartbeats());
            if self.is_linked() {
                self.cx.actions.push_back(Action::Acknowledge);
            }
        }
    }

    fn tick_link(&mut self, now_ms: i64) {
        if self.failover.has_unasked_target(&self.cx)
            && self.failover.target_is_overdue(&self.cx, self.replicas(), now_ms)
        {
            return self.target_failed(now_ms, "Failover target does not answer in time");
        }

        let has_timed_out = self.as_replica.tick(&mut self.cx, now_ms);
        if has_timed_out {
            self.link_failed(now_ms);
        }
    }

    /// The primary cannot be reached.
    fn link_failed(&mut self, now_ms: i64) {
        if self.failover.has_unasked_target(&self.cx) {
            self.target_failed(now_ms, "Failover target cannot be reached");
        } else {
            self.as_replica.retry_soon(&mut self.cx, now_ms);
        }
    }

    fn link_closed(&mut self, now_ms: i64, error: Option<String>) {
        self.cx.warn(match error {
            Some(error) => format!("Connection with master lost: {error}"),
            None => "Connection with master lost.".into(),
        });

        if self.failover.has_unasked_target(&self.cx) {
            self.target_failed(now_ms, "Failover target has closed the connection");
        } else {
            self.as_replica.reconnect(&mut self.cx, now_ms);
        }
    }

    fn act_on_handshake(&mut self, now_ms: i64, outcome: HandshakeOutcome) {
        match outcome {
            HandshakeOutcome::Nothing => {}
            HandshakeOutcome::AskedForRole { attempt } => self.failover.note_asked(attempt),
            HandshakeOutcome::FullSync { offer, input } => {
                self.end_failover();
                self.as_replica.accept_offer(&mut self.cx, *offer, input);
            }
            HandshakeOutcome::Continue { id, rest } => {
                if !breaks(Mutant::FailOverForEver) {
                    self.end_failover();
                }
                self.as_replica.continue_stream(&mut self.cx, self.as_primary.replicas(), now_ms, id, rest);
            }
            HandshakeOutcome::Failed(error) => self.handshake_failed(now_ms, &error),
        }
    }

    fn handshake_failed(&mut self, now_ms: i64, error: &HandshakeError) {
        self.as_replica.note_failure(&mut self.cx, now_ms, error);

        if matches!(error, HandshakeError::IsPrimary(_)) && self.failover.was_asked_before(self.attempt()) {
            self.end_failover();
            self.as_replica.retry(&mut self.cx, now_ms, 0);
        } else if self.failover.hands_role_over(&self.cx) && self.failover.rules_out_target(&self.cx, error) {
            self.target_failed(now_ms, "Failover target rejected psync request");
        } else {
            self.as_replica.retry_after(&mut self.cx, now_ms, error);
        }
    }

    fn stream_broken(&mut self, now_ms: i64, what: &str) {
        self.as_replica.stream_broken(&mut self.cx, self.as_primary.replicas(), now_ms, what);
    }

    fn apply_cluster_order(&mut self, now_ms: i64, order: ClusterOrder) {
        match order {
            ClusterOrder::Enable => self.cx.mode.set_clustered(false),
            ClusterOrder::Pause(is_paused) => self.cx.mode.set_clustered(is_paused),
            ClusterOrder::Follow { primary, id, keeps_history } => {
                self.as_replica.follow_in_cluster(&mut self.cx, now_ms, primary, id, keeps_history)
            }
            ClusterOrder::Promote => {
                if self.lineage().is_missing() {
                    self.cx
                        .warn("This replica had dropped its data for a full sync: it becomes an empty primary".into());
                    self.cx.stream.lineage_mut().accept_missing();
                    self.cx.stream.note_unlogged_change();
                }
                self.promote(now_ms);
            }
        }
    }

    /// Checks the invariants that hold after every transition.
    fn check_role(&self) {
        self.failover.check(&self.cx, &self.as_replica);
    }
}

/// The role, and who assigns it.
impl Node {
    /// Whether this server is a replica.
    #[inline]
    pub fn is_replica(&self) -> bool {
        self.as_replica.link().is_some()
    }

    /// The primary that this server follows, as it was named.
    pub fn primary(&self) -> Option<&(String, u16)> {
        self.as_replica.primary()
    }

    /// Sets whether the server is in a commit quorum.
    pub fn set_elective(&mut self, is_elective: bool) {
        self.cx.mode.set_elective(is_elective);
    }

    /// Whether the server is in a commit quorum.
    #[inline]
    pub fn is_elective(&self) -> bool {
        self.cx.mode.is_elective()
    }

    /// Whether the server is a node of a cluster.
    pub fn is_clustered(&self) -> bool {
        self.cx.mode.is_clustered()
    }

    /// Whether writes wait for a manual failover of the cluster.
    #[inline]
    pub fn is_paused_by_cluster(&self) -> bool {
        self.cx.mode.is_paused_by_cluster()
    }

    /// Sets whether sentinels watch this server. Call this with each tick.
    pub fn watch(&mut self, is_watched: bool) {
        self.cx.mode.set_watched(is_watched);
    }

    /// Whether sentinels watch this server.
    pub fn is_watched(&self) -> bool {
        self.cx.mode.is_watched()
    }

    /// Restores the position that the data file names, so that this server or its replicas can resume from there. An
    /// offset beyond [`OFFSET_MAX`] is ignored.
    pub fn restore(&mut self, id: ReplicationId, offset: u64) {
        self.restore_with_backlog(id, offset, &[], None);
    }

    /// Restores a position as [`Node::restore`] does, and puts `backlog`, the last bytes of the stream before it, into
    /// the log. One of its commands begins at the offset `boundary`.
    pub fn restore_with_backlog(&mut self, id: ReplicationId, offset: u64, backlog: &[u8], boundary: Option<u64>) {
        assert!(!self.cx.serves, "only the data of the start comes from a file");
        if offset > OFFSET_MAX {
            return self.cx.warn(format!(
                "The data file names the replication offset {offset}, and no stream goes beyond {OFFSET_MAX}: the data is loaded, and nobody continues from it"
            ));
        }

        self.as_replica.restore(&mut self.cx, id, offset, backlog, boundary);
        self.check_role();
    }

    /// Called when the data is loaded, or there is none. From now on the server serves replicas, and connects to its
    /// primary if it has one.
    pub fn begin_to_serve(&mut self, now_ms: i64) {
        self.cx.serves = true;
        self.second_ms = now_ms;
        self.as_replica.begin_to_serve(&mut self.cx, now_ms);
        self.check_role();
    }

    /// For how long the server has served, in milliseconds, if it has been a primary since it started.
    pub fn started_as_primary_ms_ago(&self, now_ms: i64) -> Option<i64> {
        self.as_replica.primary_from_start_ms().map(|since_ms| now_ms - since_ms)
    }

    /// Begins to follow this primary. All earlier writes must be in the log. If the server does not serve yet, it
    /// connects once it does.
    pub fn follow(&mut self, now_ms: i64, host: String, port: u16) {
        self.as_replica.follow(&mut self.cx, now_ms, (host, port));
    }

    /// Stops following: this server is a primary with the data that it has.
    pub fn promote(&mut self, now_ms: i64) {
        self.as_replica.promote(&mut self.cx, self.as_primary.replicas(), now_ms);
        self.failover.note_promotion();
        self.check_role();
    }

    /// Makes the server a replica without a primary. A failover in progress ends, unless there is a `successor`: then
    /// the failover lasts until the server follows a primary again.
    pub fn resign(&mut self, now_ms: i64, successor: Option<(String, u16)>) {
        let (failover, _, mut sides) = self.handover();
        failover.resign(&mut sides, now_ms, successor);
        self.check_role();
    }

    /// Notes a change of the data that will be in no log, for example because the role was given up in the middle of a
    /// transaction. A replica's data loses its position. A primary begins another history, so that no replica resumes
    /// without the change.
    pub fn data_differs(&mut self, now_ms: i64) {
        self.cx.stream.note_unlogged_change();
        if self.is_linked() {
            // The link to the new primary came up while this server's own transaction was still running.
            self.stream_broken(now_ms, "a transaction of this server has changed its data since");
        } else if self.is_replica() {
            self.cx.stream.lineage_mut().lose_data();
        } else {
            self.rename_history();
            self.as_primary.replicas().close_all(&mut self.cx);
        }
        self.check_role();
    }

    /// Drops a replica's data, which is then loaded from its files again.
    pub fn begin_reload(&mut self, now_ms: i64) {
        self.as_replica.begin_reload(&mut self.cx, self.as_primary.replicas(), now_ms);
        self.check_role();
    }

    /// Whether the server is between [`Node::begin_reload`] and [`Node::end_reload`].
    #[inline]
    pub fn is_reloading(&self) -> bool {
        self.as_replica.is_reloading()
    }

    /// Sets the position of the reloaded data. `backlog` is the part of the stream before that position.
    pub fn restore_reloaded(&mut self, id: ReplicationId, offset: u64, backlog: &[u8], boundary: Option<u64>) {
        let lineage = self.cx.stream.lineage_mut();
        assert!(
            self.as_replica.is_reloading() && lineage.is_missing(),
            "a reload replaces the data that it has dropped"
        );

        lineage.adopt(id, offset - backlog.len() as u64);
        lineage.receive_backlog(backlog, boundary);
        self.as_primary.forget_offsets();
    }

    /// Lets the server connect again. Without restored data it asks for a full sync.
    pub fn end_reload(&mut self, now_ms: i64) {
        self.as_replica.end_reload(&mut self.cx, now_ms);
        self.check_role();
    }
}

/// The link to the primary, and its full syncs.
impl Node {
    /// The link to the primary, if this server is a replica.
    pub fn link(&self) -> Option<&Link> {
        self.as_replica.link()
    }

    /// The last replication ID that this server has learned. It is that of the data, unless a full sync has announced
    /// another one and has not finished.
    pub fn last_known_id(&self) -> ReplicationId {
        self.link().and_then(Link::announced_id).unwrap_or(self.history().id)
    }

    /// Whether the link to the primary is up and streaming.
    pub fn is_linked(&self) -> bool {
        self.as_replica.is_linked()
    }

    /// The number of the current attempt to follow the primary.
    pub fn attempt(&self) -> u64 {
        self.as_replica.attempt()
    }

    /// Closes the link to the primary. The next attempt begins after `wait_ms`. With `None` the link stays idle until
    /// another call restarts it.
    pub fn drop_link(&mut self, now_ms: i64, wait_ms: Option<i64>) {
        match wait_ms.filter(|_| self.primary().is_some()) {
            Some(wait_ms) => self.as_replica.retry(&mut self.cx, now_ms, wait_ms),
            None => self.as_replica.leave(&mut self.cx, now_ms),
        }
        self.check_role();
    }

    /// The primary's answer to [`Identity::introduction`](crate::Identity::introduction), while the handshake waits for
    /// a verdict.
    pub fn source(&self) -> Option<&[u8]> {
        self.as_replica.source()
    }

    /// Continues or ends the handshake that has a [`Node::source`].
    pub fn judge_source(&mut self, now_ms: i64, verdict: SourceVerdict) {
        let outcome = self.as_replica.judge_source(&mut self.cx, now_ms, verdict);
        self.act_on_handshake(now_ms, outcome);
        self.check_role();
    }

    /// An operator has just named the primary, so the primary's data may replace this server's data.
    pub fn consent_to_replacement(&mut self) {
        self.as_replica.consent_to_replacement();
    }

    /// Declares that the primary of the current attempt has every write that the commit quorum has acknowledged. No
    /// client was told that any later write succeeded. Restoring old files on a voter can break that guarantee, so the
    /// primary's offer must also reach the offset that is known to be committed.
    pub fn vouch_for_source(&mut self, vouch: Vouch) {
        self.as_replica.vouch_for_source(vouch);
    }

    /// Makes the current attempt's full sync keep a copy of data at risk, even with `repl-keep-replaced no`.
    pub fn demand_copy(&mut self) {
        self.as_replica.demand_copy();
    }

    /// Begins to receive the primary's snapshot, after the driver has taken the socket over. `is_empty` means that
    /// there is no old data. Returns `None` if `attempt` was abandoned.
    pub fn receive_data(&mut self, now_ms: i64, attempt: u64, is_empty: bool) -> Option<Reception> {
        let reception =
            self.as_replica.receive_data(&mut self.cx, self.as_primary.replicas(), now_ms, attempt, is_empty);
        self.check_role();
        reception
    }

    /// The snapshot of a full sync is complete in a file, so the old data is dropped. Returns whether the sync is still
    /// wanted.
    pub fn data_is_whole(&mut self, attempt: u64) -> bool {
        let is_wanted = self.as_replica.data_is_whole(&mut self.cx, self.as_primary.replicas(), attempt);
        self.check_role();
        is_wanted
    }

    /// The data of a full sync is loaded, and replaces the old data. Returns whether the sync is still wanted; if so,
    /// the stream follows.
    pub fn data_is_built(&mut self, now_ms: i64, attempt: u64) -> bool {
        let is_wanted = self.as_replica.data_is_built(&mut self.cx, &mut self.as_primary, now_ms, attempt);
        self.check_role();
        is_wanted
    }

    /// Whether the data was dropped for a full sync that has failed. The server then refuses a promotion, so it must
    /// not offer itself for one: sentinels would choose it again and again.
    pub fn has_lost_data_to_sync(&self) -> bool {
        self.lineage().is_missing() && self.link().and_then(Link::receiving).is_none()
    }
}

/// Handing over, and stopping.
impl Node {
    /// The two parts of a handover, and the parts that they act on.
    #[inline]
    fn handover(&mut self) -> (&mut Failover, &mut StopWait, Sides<'_>) {
        let sides = Sides { cx: &mut self.cx, as_primary: &mut self.as_primary, as_replica: &mut self.as_replica };
        (&mut self.failover, &mut self.stop, sides)
    }

    /// The stage of the current failover.
    pub fn failover_stage(&self) -> Stage {
        self.failover.stage()
    }

    /// `FAILOVER`: a replica is to take over.
    ///
    /// # Errors
    /// If no replica can take over.
    pub fn request_failover(&mut self, now_ms: i64, request: FailoverRequest) -> Result<(), FailoverError> {
        let (failover, _, mut sides) = self.handover();
        failover.request(&mut sides, now_ms, request)
    }

    /// `FAILOVER ABORT`.
    ///
    /// # Errors
    /// If no failover is under way.
    pub fn request_abort(&mut self, now_ms: i64) -> Result<(), FailoverError> {
        if self.failover.stage() == Stage::None {
            return Err(FailoverError::NoneToAbort);
        }
        self.abort_failover(now_ms, "Failover manually aborted");
        Ok(())
    }

    /// Aborts the failover. Outside a commit quorum, a server that has already given its role away takes the role back.
    pub fn abort_failover(&mut self, now_ms: i64, why: &str) {
        let (failover, _, mut sides) = self.handover();
        failover.abort(&mut sides, now_ms, why);
    }

    /// Advances the failover if a replica has caught up or the time is up. All earlier writes must be in the log.
    pub fn advance_failover(&mut self, now_ms: i64) {
        let (failover, _, mut sides) = self.handover();
        failover.advance(&mut sides, now_ms);
    }

    /// Excludes the replicas at these addresses from the failover, because the caller cannot reach them. The failover
    /// is aborted if no candidate is left.
    pub fn pass_over(&mut self, now_ms: i64, unreachable: Vec<(String, u16)>) {
        let (failover, _, mut sides) = self.handover();
        failover.pass_over(&mut sides, now_ms, unreachable);
    }

    /// Whether a failover holds writes back in vain, because each replica that could take over is gone or `is_stalled`.
    /// That never holds with `FORCE`, which needs no replica to catch up, or during a stop, which holds the writes back
    /// anyway.
    pub fn awaits_lost_successor(&self, is_stalled: impl Fn(ReplicaId) -> bool) -> bool {
        !self.stop.has_begun() && self.failover.awaits_lost_successor(&self.cx, self.replicas(), is_stalled)
    }

    /// The replica that is to take over now, if any. Without `is_ready`, no replica is chosen for having caught up, and
    /// only the deadline is checked. The failover is aborted if there is no successor by the deadline.
    pub fn choose_successor(&mut self, now_ms: i64, is_ready: bool) -> Option<(String, u16)> {
        let (failover, _, mut sides) = self.handover();
        failover.choose_successor(&mut sides, now_ms, is_ready)
    }

    fn target_failed(&mut self, now_ms: i64, why: &str) {
        let (failover, _, mut sides) = self.handover();
        failover.target_failed(&mut sides, now_ms, why);
    }

    /// Completes the failover, if there is one, because the target has answered as the new primary.
    fn end_failover(&mut self) {
        let has_handed_over = self.failover.complete(&mut self.cx);
        if has_handed_over {
            self.stop.note_takeover();
        }
    }

    /// `PSYNC id offset FAILOVER`: this server's primary asks it to take over.
    ///
    /// The primary has chosen a replica that had caught up. A replica that has restarted since then may have loaded
    /// less from its data file, so it refuses until it has followed the primary again. The primary then takes its role
    /// back.
    ///
    /// # Errors
    /// If this server is not the sender's replica, or may not take over in this way.
    pub fn take_role_over(&mut self, now_ms: i64, id: &[u8]) -> Result<(), PsyncError> {
        self.cx.notice(format!("Failover request received for replid {}.", String::from_utf8_lossy(id)));
        takeover::check(&self.cx, self.link(), id)?;

        self.promote(now_ms);
        self.cx.actions.push_back(Action::SaveHandover);
        Ok(())
    }

    /// Whether writes wait for a stop.
    pub fn stop_holds_writes(&self) -> bool {
        self.stop.holds_writes(&self.cx)
    }

    /// Begins a stop. All earlier writes must be in the log.
    pub fn begin_stop(&mut self, now_ms: i64, plan: StopPlan) -> StopAdvice {
        let (failover, stop, mut sides) = self.handover();
        stop.begin(failover, &mut sides, now_ms, plan)
    }

    /// Advances the stop, and returns what the server does next. Call this with each tick.
    pub fn advance_stop(&mut self, now_ms: i64) -> StopAdvice {
        let (failover, stop, mut sides) = self.handover();
        stop.advance(failover, &mut sides, now_ms)
    }

    /// Cancels the stop: the server keeps running.
    pub fn cancel_stop(&mut self, now_ms: i64) {
        let (failover, stop, mut sides) = self.handover();
        stop.cancel(failover, &mut sides, now_ms);
    }
}
