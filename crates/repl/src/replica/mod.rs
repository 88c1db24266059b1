//! The replica's side: following a primary, the handshake, full syncs, partial resyncs, and promotion.

pub mod arrival;
pub mod breakage;
pub mod connecting;
pub mod delays;
pub mod full_sync;
pub mod handshake;
pub mod heartbeat;
pub mod link;
pub mod replacement;

use crate::api::Action;
use crate::context::Context;
use crate::mutants::{Mutant, breaks};
use crate::primary::replicas::Replicas;
use crate::replica::delays::RETRY_MS;
use crate::replica::link::{Link, LinkState};
use crate::replica::replacement::{Guard, Vouch};
use crate::stream::history::ReplicationId;
use alloc::format;
use alloc::string::String;

/// What a server keeps about the primary that it follows.
#[derive(Debug, Default)]
pub struct ReplicaSide {
    /// The link to the primary. It exists exactly while the server is a replica.
    link: Option<Link>,
    /// The number of the current attempt to follow a primary. Events of earlier attempts are ignored.
    attempt: u64,
    guard: Guard,
    /// The server is loading its files again, and connects to no primary meanwhile.
    is_reloading: bool,
    /// When the server began to serve, if it has been a primary ever since.
    primary_from_start_ms: Option<i64>,
    /// The ID of the node that the cluster has last told this server to follow.
    primary_id: String,
}

impl ReplicaSide {
    #[inline]
    pub fn link(&self) -> Option<&Link> {
        self.link.as_ref()
    }

    pub fn primary(&self) -> Option<&(String, u16)> {
        self.link.as_ref()?.named_primary()
    }

    #[inline]
    pub fn is_linked(&self) -> bool {
        self.link.as_ref().is_some_and(Link::is_up)
    }

    pub fn attempt(&self) -> u64 {
        self.attempt
    }

    /// Whether an event belongs to the current attempt to follow the primary.
    pub fn is_current_attempt(&self, attempt: u64) -> bool {
        if breaks(Mutant::OldAttemptCounts) {
            return true;
        }
        attempt == self.attempt
    }

    #[inline]
    pub fn is_reloading(&self) -> bool {
        self.is_reloading
    }

    pub fn primary_from_start_ms(&self) -> Option<i64> {
        self.primary_from_start_ms
    }

    pub fn consent_to_replacement(&mut self) {
        self.guard.give_consent();
    }

    pub fn vouch_for_source(&mut self, vouch: Vouch) {
        self.guard.vouch(self.attempt, vouch);
    }

    pub fn demand_copy(&mut self) {
        self.guard.demand_copy(self.attempt);
    }

    /// Takes the position of the data file at the start, in the role that the server has been given.
    pub fn restore(&mut self, cx: &mut Context, id: ReplicationId, offset: u64, backlog: &[u8], boundary: Option<u64>) {
        cx.stream.restore(id, offset, backlog, boundary);
        if let Some(link) = &mut self.link {
            link.note_restored();
            cx.stream.lineage_mut().follow();
        } else {
            let new = cx.stream.fresh_id();
            cx.stream.lineage_mut().promote(new);
        }
    }

    pub fn begin_to_serve(&mut self, cx: &mut Context, now_ms: i64) {
        self.primary_from_start_ms = self.link.is_none().then_some(now_ms);
        if self.primary().is_some() {
            self.connect(cx, now_ms);
        }
    }

    pub fn follow(&mut self, cx: &mut Context, now_ms: i64, primary: (String, u16)) {
        self.become_replica(cx, now_ms, primary);
        if cx.serves {
            self.connect(cx, now_ms);
        }
        self.check(cx);
    }

    /// Carries out [`crate::ClusterOrder::Follow`].
    pub fn follow_in_cluster(
        &mut self,
        cx: &mut Context,
        now_ms: i64,
        primary: (String, u16),
        id: String,
        keeps_history: bool,
    ) {
        self.primary_id = id;
        if keeps_history && self.primary() == Some(&primary) {
            return;
        }

        let (host, port) = &primary;
        cx.notice(format!("Connecting to MASTER {host}:{port}"));
        let has_handed_over = keeps_history && cx.mode.is_paused_by_cluster() && self.link.is_none();
        self.follow(cx, now_ms, primary);

        // The old primary has all the data that its successor began with, so it may stand for election if the successor
        // fails before the first sync.
        if has_handed_over && let Some(link) = &mut self.link {
            link.count_down_from(now_ms);
        }
        if !keeps_history {
            cx.stream.lineage_mut().lose_data();
        }
    }

    /// Makes the server a replica without a primary.
    pub fn follow_nobody(&mut self, cx: &mut Context, now_ms: i64) {
        self.become_replica(cx, now_ms, ("?".into(), 0));
        self.link.as_mut().expect("it is a replica").set_unnamed();
    }

    fn become_replica(&mut self, cx: &mut Context, now_ms: i64, primary: (String, u16)) {
        self.leave(cx, now_ms);
        cx.stream.follow();
        self.guard.end_consent();
        self.primary_from_start_ms = None;
        self.link = Some(Link::new(primary, self.link.as_ref()));
    }

    pub fn promote(&mut self, cx: &mut Context, replicas: &Replicas, now_ms: i64) {
        if self.link.is_none() {
            return;
        }
        self.leave(cx, now_ms);
        self.link = None;

        let new = cx.stream.fresh_id();
        match cx.stream.promote(new) {
            Some(old) => cx.notice(format!(
                "Setting secondary replication ID to {old}, valid up to offset: {}. New replication ID is {new}",
                cx.stream.offset() + 1
            )),
            None => {
                cx.notice(format!(
                    "The data is no part of the primary's history any more. New replication ID is {new}"
                ));
            }
        }

        // The replicas reconnect at once, learn the new replication ID, and continue with a partial resync.
        if !breaks(Mutant::ReplicasOutliveName) {
            replicas.close_all(cx);
        }
    }

    pub fn begin_reload(&mut self, cx: &mut Context, replicas: &Replicas, now_ms: i64) {
        self.leave(cx, now_ms);
        replicas.close_all(cx);
        cx.stream.lineage_mut().drop_data();
        self.is_reloading = true;
    }

    pub fn end_reload(&mut self, cx: &mut Context, now_ms: i64) {
        self.is_reloading = false;
        if self.primary().is_some() {
            self.connect(cx, now_ms);
        }
    }

    #[inline]
    pub fn hear(&mut self, now_ms: i64) {
        if let Some(link) = &mut self.link {
            link.hear(now_ms);
        }
    }

    #[inline]
    pub fn stream_arrived(&mut self, cx: &Context, now_ms: i64, bytes: u64) {
        if let Some(link) = &mut self.link {
            link.hear(now_ms);
            link.arrival_mut().add(cx.stream.offset(), bytes);
        }
    }

    pub fn arrived_offset(&self, cx: &Context) -> u64 {
        self.link.as_ref().filter(|link| link.is_up()).map_or(0, |link| link.arrival().end()).max(cx.stream.offset())
    }

    /// Each tick: a member of a commit quorum tells its primary that a big command is still arriving.
    pub fn report_arrival(&mut self, cx: &mut Context) {
        let Some(link) = self.link.as_mut().filter(|link| link.is_up() && cx.mode.is_elective()) else { return };
        if let Some(offset) = link.arrival_mut().take_report(cx.stream.offset()) {
            cx.actions.push_back(Action::ReportArrival(offset));
        }
    }

    pub fn heartbeat(&mut self, now_ms: i64, age_ms: i64) {
        if let Some(link) = self.link.as_mut().filter(|link| link.is_up()) {
            link.note_heartbeat(now_ms, age_ms);
        }
    }

    /// Abandons the current attempt. Its later events are ignored.
    pub fn leave(&mut self, cx: &mut Context, now_ms: i64) {
        self.attempt += 1;
        let Some(link) = &mut self.link else { return };
        if !matches!(link.state(), LinkState::Idle | LinkState::Waiting { .. }) {
            cx.actions.push_back(Action::CloseLink);
        }
        link.leave(now_ms);
        cx.stream.lineage_mut().lose_link();
    }

    fn connect(&mut self, cx: &mut Context, now_ms: i64) {
        self.leave(cx, now_ms);
        if self.is_reloading {
            return;
        }

        let Some(link) = &mut self.link else { return };
        link.enter(LinkState::Connecting);
        link.hear(now_ms);
        cx.actions.push_back(Action::Connect { attempt: self.attempt });
    }

    /// Abandons the current attempt, and begins the next one after `wait_ms`.
    pub fn retry(&mut self, cx: &mut Context, now_ms: i64, wait_ms: i64) {
        self.leave(cx, now_ms);
        if let Some(link) = &mut self.link {
            link.enter(LinkState::Waiting { until_ms: retry_at_ms(now_ms, wait_ms) });
        }
    }

    /// Retries without a backoff, because the primary is unreachable or not ready.
    pub fn retry_soon(&mut self, cx: &mut Context, now_ms: i64) {
        let wait_ms = self.link.as_ref().map_or(RETRY_MS, |link| link.reconnect_delay_ms(now_ms));
        self.retry(cx, now_ms, wait_ms);
    }

    /// Retries with a backoff, because the current attempt has failed for a reason that is likely to persist.
    fn retry_later(&mut self, cx: &mut Context, now_ms: i64, max_ms: i64) {
        let wait_ms = self.link.as_mut().map_or(RETRY_MS, |link| link.refused(max_ms));
        self.announce_retry(cx, now_ms, wait_ms);
    }

    fn announce_retry(&mut self, cx: &mut Context, now_ms: i64, wait_ms: i64) {
        if wait_ms > RETRY_MS {
            cx.notice(format!(
                "The next attempt to follow the primary begins in {} s, unless a setting of the link changes",
                wait_ms / 1000
            ));
        }
        self.retry(cx, now_ms, wait_ms);
    }

    /// Ends the wait for the next attempt, because a setting of the link has changed.
    pub fn end_backoff(&mut self, now_ms: i64) {
        if let Some(link) = &mut self.link {
            link.retry_now(now_ms);
        }
    }

    /// Schedules the next attempt after the connection has ended.
    pub fn reconnect(&mut self, cx: &mut Context, now_ms: i64) {
        self.retry(cx, now_ms, RETRY_MS);
        let Some(link) = &mut self.link else { return };
        if link.retries_at_once() {
            link.enter(LinkState::Waiting { until_ms: now_ms });
        }

        let (host, port) = link.primary();
        cx.notice(format!("Reconnecting to MASTER {host}:{port}"));
    }

    /// Begins an attempt that is due, and checks the timeouts. Returns whether the attempt has timed out before the
    /// primary granted a resync. The caller then decides on the next attempt.
    #[must_use]
    pub fn tick(&mut self, cx: &mut Context, now_ms: i64) -> bool {
        let Some(link) = &self.link else { return false };
        let is_silent = is_primary_silent(cx, now_ms, link);

        match link.state() {
            LinkState::Waiting { until_ms } if *until_ms <= now_ms => self.connect(cx, now_ms),
            LinkState::Connecting | LinkState::Handshake { .. } | LinkState::Announced { .. } if is_silent => {
                cx.warn("Timeout connecting to the MASTER...".into());
                return true;
            }
            LinkState::Up if is_silent => {
                cx.warn("MASTER timeout: no data nor PING received...".into());
                self.retry(cx, now_ms, RETRY_MS);
            }
            // The thread that receives the snapshot has its own timeout.
            LinkState::Receiving { .. } => {}
            LinkState::Idle
            | LinkState::Waiting { .. }
            | LinkState::Connecting
            | LinkState::Handshake { .. }
            | LinkState::Announced { .. }
            | LinkState::Up => {}
        }
        false
    }

    fn warn_of_primary(&self, cx: &mut Context, what: impl core::fmt::Display) {
        if let Some((host, port)) = self.primary() {
            cx.warn(format!("{what} (primary {host}:{port})"));
        }
    }

    /// Checks that the link agrees with the lineage.
    pub fn check(&self, cx: &Context) {
        assert_eq!(self.link.is_some(), cx.stream.is_replica(), "whoever has a primary is a replica, and nobody else");
        assert!(
            !self.is_linked() || cx.stream.lineage().position().is_some(),
            "the stream flows only into data that is what its offset says"
        );
    }
}

/// Whether the primary has sent nothing for `repl-timeout`.
fn is_primary_silent(cx: &Context, now_ms: i64, link: &Link) -> bool {
    if breaks(Mutant::SilentPrimaryStays) {
        return false;
    }
    now_ms - link.heard_ms() > cx.settings.timeout_ms
}

/// When the next attempt to follow the primary begins.
fn retry_at_ms(now_ms: i64, wait_ms: i64) -> i64 {
    if breaks(Mutant::NoRetry) {
        return now_ms + i64::MAX / 2;
    }
    now_ms + wait_ms
}
