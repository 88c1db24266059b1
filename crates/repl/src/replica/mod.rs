//! The replica's side: following a primary, the handshake, full syncs, partial resyncs, and promotion.

pub mod arrival;
pub mod breakage;
pub mod handshake;
pub mod heartbeat;
pub mod link;
pub mod replacement;

use crate::api::Action;
use crate::api::settings::DataPolicy;
use crate::handover::failover::{Failover, Stage};
use crate::mutants::{Mutant, breaks};
use crate::node::Node;
use crate::replica::handshake::{Handshake, HandshakeError, Identity, Step};
use crate::replica::link::{
    EARLY_BYTES_MAX, LINE_BYTES_MAX, Link, LinkState, OldData, REFUSED_MS_MAX, RETRY_MS, RETRY_MS_MAX,
};
use crate::replica::replacement::{AtRisk, Offer};
use crate::stream::history::{History, ReplicationId};
use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// A full sync that begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reception {
    /// The bytes of the snapshot that have already arrived.
    pub input: Vec<u8>,
    /// What becomes of the old data.
    pub old_data: OldData,
    /// The replica asked for a partial resync, and was refused. If false, it had no position to resume from.
    pub was_refused: bool,
    /// The old data that must be saved durably to a separate file before [`Node::data_is_whole`] and [`Node::data_is_built`]. If saving
    /// fails, the reception fails too.
    pub to_keep: Option<AtRisk>,
    /// How many bytes of this server's stream the primary lacks. `None` if their replication IDs show no common history.
    pub lacking_bytes: Option<u64>,
}

impl Node {
    /// Begins to follow this primary. All earlier writes must be in the log. If the server does not serve yet, it connects once it does.
    pub fn follow(&mut self, now_ms: i64, host: String, port: u16) {
        self.become_replica(now_ms, (host, port));
        if self.serves {
            self.connect(now_ms);
        }
        self.check_role();
    }

    pub(crate) fn become_replica(&mut self, now_ms: i64, primary: (String, u16)) {
        self.leave_link(now_ms);
        let is_private = !core::mem::replace(&mut self.is_shared, true) && self.lineage.is_recording();
        self.lineage.follow();
        self.guard.end_consent();
        self.primary_from_start_ms = None;
        if is_private {
            // Only the append-only file has read this history, so no primary can continue it.
            self.lineage.lose_data();
        }
        // Sentinels ask for how long the data has been without a primary. Naming a new primary that never answers does not reset that time.
        let down_since_ms = self.link.as_ref().and_then(Link::down_since_ms);
        self.link = Some(Link::new(primary, down_since_ms));
    }

    /// Stops following: this server is a primary with the data that it has.
    pub fn promote(&mut self, now_ms: i64) {
        if self.link.is_none() {
            return;
        }
        self.leave_link(now_ms);
        self.link = None;
        let new = self.ids.fresh();
        match self.lineage.promote(new) {
            Some(old) => self.notice(format!(
                "Setting secondary replication ID to {old}, valid up to offset: {}. New replication ID is {new}",
                self.offset() + 1
            )),
            None => {
                self.notice(format!(
                    "The data is no part of the primary's history any more. New replication ID is {new}"
                ));
            }
        }
        // The replicas reconnect at once, learn the new replication ID, and continue with a partial resync.
        if !breaks(Mutant::ReplicasOutliveName) {
            self.close_replicas();
        }
        if self.failover.stage == Stage::InProgress {
            self.failover = Failover::default();
        }
        self.check_role();
    }

    /// Notes a change of the data that will be in no log, for example because the role was given up in the middle of a transaction. A
    /// replica's data loses its position. A primary begins another history, so that no replica resumes without the change.
    pub fn data_differs(&mut self, now_ms: i64) {
        self.unlogged_changes += 1;
        if self.is_linked() {
            // The link to the new primary came up while this server's own transaction was still running.
            self.stream_broken(now_ms, "a transaction of this server has changed its data since");
        } else if self.is_replica() {
            self.lineage.lose_data();
        } else {
            self.rename_history();
            self.close_replicas();
        }
        self.check_role();
    }

    /// Takes the bytes of a command from the primary, which has run or is queued in a transaction. They are forwarded unchanged to this
    /// server's own replicas. A transaction's bytes are held until it ends, so that a snapshot or a new link can always begin at the log's
    /// end.
    #[inline]
    pub fn receive(&mut self, bytes: &[u8], in_transaction: bool) {
        self.lineage.receive(bytes, in_transaction);
    }

    /// Something has come from the primary.
    #[inline]
    pub fn heard(&mut self, now_ms: i64) {
        if let Some(link) = &mut self.link {
            link.heard_ms = now_ms;
        }
    }

    /// Bytes of the primary's stream have arrived, and have not run yet.
    #[inline]
    pub fn stream_arrived(&mut self, now_ms: i64, bytes: u64) {
        if let Some(link) = &mut self.link {
            link.heard_ms = now_ms;
            link.arrival.add(self.lineage.offset(), bytes);
        }
    }

    /// The offset up to which the stream has arrived. It is beyond [`Node::offset`] while a command is incomplete.
    pub fn arrived_offset(&self) -> u64 {
        self.link.as_ref().filter(|link| link.is_up()).map_or(0, |link| link.arrival.end()).max(self.offset())
    }

    /// Each tick: a member of a commit quorum tells its primary that a big command is still arriving.
    pub(crate) fn report_arrival(&mut self) {
        let Some(link) = self.link.as_mut().filter(|link| link.is_up() && self.is_elective) else { return };
        if let Some(offset) = link.arrival.take_report(self.lineage.offset()) {
            self.actions.push_back(Action::ReportArrival(offset));
        }
    }

    /// Notes a heartbeat that the primary wrote `age_ms` ago.
    pub fn heartbeat(&mut self, now_ms: i64, age_ms: i64) {
        if let Some(link) = self.link.as_mut().filter(|link| link.is_up()) {
            link.heartbeats.hear(now_ms, age_ms);
        }
    }

    /// Abandons the current attempt. Its later events are ignored.
    pub(crate) fn leave_link(&mut self, now_ms: i64) {
        self.attempt += 1;
        let Some(link) = &mut self.link else { return };
        if !matches!(link.state, LinkState::Idle | LinkState::Waiting { .. }) {
            self.actions.push_back(Action::CloseLink);
        }
        link.leave(now_ms);
        self.lineage.lose_link();
    }

    pub(crate) fn connect(&mut self, now_ms: i64) {
        self.leave_link(now_ms);
        if self.is_reloading {
            return;
        }

        let Some(link) = &mut self.link else { return };
        link.state = LinkState::Connecting;
        link.heard_ms = now_ms;
        self.actions.push_back(Action::Connect { attempt: self.attempt });
    }

    /// Abandons the current attempt, and begins the next one after `wait_ms`.
    pub(crate) fn retry_link(&mut self, now_ms: i64, wait_ms: i64) {
        self.leave_link(now_ms);
        if let Some(link) = &mut self.link {
            link.state = LinkState::Waiting { until_ms: retry_at_ms(now_ms, wait_ms) };
        }
    }

    /// Retries with a backoff, because the current attempt has failed for a reason that is likely to persist.
    pub(crate) fn retry_link_later(&mut self, now_ms: i64, max_ms: i64) {
        let wait_ms = self.link.as_mut().map_or(RETRY_MS, |link| link.refused(max_ms));
        self.announce_retry(now_ms, wait_ms);
    }

    fn announce_retry(&mut self, now_ms: i64, wait_ms: i64) {
        if wait_ms > RETRY_MS {
            self.notice(format!(
                "The next attempt to follow the primary begins in {} s, unless a setting of the link changes",
                wait_ms / 1000
            ));
        }
        self.retry_link(now_ms, wait_ms);
    }

    pub(crate) fn link_tick(&mut self, now_ms: i64) {
        let Some(link) = &self.link else { return };
        let is_silent = self.is_primary_silent(now_ms, link);
        if self.is_unasked_target() && self.target_is_overdue(now_ms) {
            return self.target_failed(now_ms, "Failover target does not answer in time");
        }
        match &link.state {
            LinkState::Waiting { until_ms } if *until_ms <= now_ms => self.connect(now_ms),
            LinkState::Connecting | LinkState::Handshake { .. } | LinkState::Announced { .. } if is_silent => {
                self.warn("Timeout connecting to the MASTER...".into());
                self.link_failed(now_ms);
            }
            LinkState::Up if is_silent => {
                self.warn("MASTER timeout: no data nor PING received...".into());
                self.retry_link(now_ms, RETRY_MS);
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
    }

    /// Whether the primary has sent nothing for `repl-timeout`.
    fn is_primary_silent(&self, now_ms: i64, link: &Link) -> bool {
        if breaks(Mutant::SilentPrimaryStays) {
            return false;
        }
        now_ms - link.heard_ms > self.settings.timeout_ms
    }

    /// Whether the handshake asks the other side to become the primary. In a commit quorum only an election does that.
    fn hands_role_over(&self) -> bool {
        self.failover.stage == Stage::InProgress && !self.is_elective
    }

    /// Whether the primary is a failover target that this server has chosen by priority, and has not yet asked to take over.
    fn is_unasked_target(&self) -> bool {
        self.hands_role_over() && !self.failover.is_named && self.failover.asked_in.is_none()
    }

    /// The primary cannot be reached.
    pub(crate) fn link_failed(&mut self, now_ms: i64) {
        if self.is_unasked_target() {
            self.target_failed(now_ms, "Failover target cannot be reached");
        } else {
            self.retry_link(now_ms, self.reconnect_delay_ms(now_ms));
        }
    }

    pub(crate) fn link_opened(&mut self, now_ms: i64, identity: Identity) {
        let have = self.lineage.position().map(|(id, offset)| (id, psync_offset(offset)));
        self.notice(match have {
            Some((history, next)) => format!("Trying a partial resynchronization (request {history}:{next})."),
            None => "Partial resynchronization not possible (no cached master)".into(),
        });
        // A member of a commit quorum chooses its source by itself, and checks the source's group instead of its node ID.
        let primary_id = if self.is_elective { String::new() } else { self.primary_id.clone() };
        let identity = Identity { primary_id, ..identity };
        let (exchange, first) = Handshake::begin(identity, have, self.hands_role_over());
        let Some(link) = &mut self.link else { return };
        link.heard_ms = now_ms;
        link.state = LinkState::Handshake { exchange: Box::new(exchange), input: Vec::new(), sending: true };
        self.actions.push_back(Action::Send { attempt: self.attempt, bytes: first });
    }

    pub(crate) fn link_data(&mut self, now_ms: i64, bytes: &[u8]) {
        self.heard(now_ms);
        match self.link.as_mut().map(|link| &mut link.state) {
            Some(LinkState::Handshake { input, .. }) => {
                input.extend_from_slice(bytes);
                self.read_answers(now_ms);
            }
            // These are the first bytes of the snapshot.
            Some(LinkState::Announced { input, .. }) => input.extend_from_slice(bytes),
            Some(
                LinkState::Idle
                | LinkState::Waiting { .. }
                | LinkState::Connecting
                | LinkState::Receiving { .. }
                | LinkState::Up,
            )
            | None => {}
        }
    }

    /// The kernel has accepted the request to the primary, so the answers that have arrived meanwhile can be read.
    pub(crate) fn link_sent(&mut self, now_ms: i64) {
        if let Some(LinkState::Handshake { sending, .. }) = self.link.as_mut().map(|link| &mut link.state) {
            *sending = false;
            self.read_answers(now_ms);
        }
    }

    /// Reads the primary's answers, one for each step of the handshake. A primary may answer before it is asked, so no answer is read while
    /// the last request is still being sent.
    fn read_answers(&mut self, now_ms: i64) {
        while let Some(Link { state: LinkState::Handshake { exchange, input, sending }, keepalives, .. }) =
            &mut self.link
        {
            if *sending || exchange.source().is_some() {
                if input.len() > EARLY_BYTES_MAX {
                    self.warn("The primary sends without reading what it is asked: it is no Redis server".into());
                    self.retry_link(now_ms, RETRY_MS);
                }
                return;
            }
            let Some(end) = input.iter().position(|byte| *byte == b'\n') else {
                if input.len() > LINE_BYTES_MAX {
                    self.warn("The primary's answer in the handshake does not end: it is no Redis server".into());
                    self.retry_link(now_ms, RETRY_MS);
                }
                return;
            };
            let line: Vec<u8> = input.drain(..=end).collect();
            *keepalives += u64::from(line == b"\n");
            let warning = exchange.warning_about(line.trim_ascii_end());
            match exchange.handle_line(line.trim_ascii_end()) {
                Ok(Step::Wait) => {
                    if let Some(warning) = warning {
                        self.warn(warning);
                    }
                }
                Ok(Step::Send(bytes)) => {
                    *sending = true;
                    if exchange.asks_for_role() {
                        self.failover.asked_in.get_or_insert(self.attempt);
                    }
                    self.actions.push_back(Action::Send { attempt: self.attempt, bytes });
                    if let Some(warning) = warning {
                        self.warn(warning);
                    }
                }
                Ok(Step::FullResync(offer)) => {
                    let input = core::mem::take(input);
                    self.handle_offer(now_ms, *offer, input);
                }
                Ok(Step::Sync) => {
                    let input = [line, core::mem::take(input)].concat();
                    self.fall_back_to_sync(input);
                }
                Ok(Step::Continue { id }) => {
                    let rest = core::mem::take(input);
                    self.continue_stream(now_ms, id, rest);
                }
                Err(error) => self.handshake_failed(now_ms, &error),
            }
        }
    }

    /// The primary offers a full sync. It begins unless sentinels first get time to fail over to a server with more data.
    fn handle_offer(&mut self, now_ms: i64, offer: Offer, input: Vec<u8>) {
        match self.waits_for_sentinels(now_ms, offer.offset) {
            Some(wait_ms) => self.retry_link(now_ms, wait_ms),
            None => self.announced(offer, input),
        }
    }

    /// The primary answers `SYNC`, whose data has neither a replication ID nor an offset.
    fn fall_back_to_sync(&mut self, input: Vec<u8>) {
        self.warn_of_primary("The master refuses PSYNC: using SYNC, so every lost link costs a full sync");
        // No other server has this ID. Offsets that count from 0 are never above the primary's own, so an acknowledgement never overstates
        // what the replica has.
        let id = self.ids.fresh();
        self.announced(Offer { history: History::new(id), offset: 0 }, input);
    }

    pub(crate) fn handshake_failed(&mut self, now_ms: i64, error: &HandshakeError) {
        self.warn_of_primary(error);
        if let (HandshakeError::NotYet(_), Some(link)) = (error, &mut self.link) {
            link.note_cannot_serve(now_ms);
        }
        if matches!(error, HandshakeError::IsPrimary(_)) && self.target_was_asked_before() {
            self.end_failover();
            self.retry_link(now_ms, 0);
        } else if self.hands_role_over() && self.rules_out_target(error) {
            self.target_failed(now_ms, "Failover target rejected psync request");
        } else if error.is_lasting() {
            self.retry_link_later(now_ms, REFUSED_MS_MAX);
        } else {
            self.retry_link(now_ms, self.reconnect_delay_ms(now_ms));
        }
    }

    /// Whether this error ends the failover to the present target.
    fn rules_out_target(&self, error: &HandshakeError) -> bool {
        match error {
            HandshakeError::IsPrimary(_)
            | HandshakeError::Psync(_)
            | HandshakeError::Offset(_)
            | HandshakeError::NoData(_)
            | HandshakeError::Sync(_)
            | HandshakeError::NotYet(_) => true,
            // A target that was never asked has not taken over, so the next one can be asked.
            HandshakeError::Ping(_) | HandshakeError::Auth(_) | HandshakeError::Stranger { .. } => {
                self.is_unasked_target()
            }
            HandshakeError::Group(_) => self.failover.asked_in.is_none(),
        }
    }

    /// Whether an earlier attempt asked the target to take over. If the target is a primary now, it did so and its reply was lost.
    fn target_was_asked_before(&self) -> bool {
        if breaks(Mutant::DenySuccessor) {
            return false;
        }
        self.failover.asked_in.is_some_and(|first| first != self.attempt)
    }

    fn reconnect_delay_ms(&self, now_ms: i64) -> i64 {
        self.link.as_ref().map_or(RETRY_MS, |link| link.reconnect_delay_ms(now_ms))
    }

    fn announced(&mut self, offer: Offer, input: Vec<u8>) {
        self.end_failover();
        self.notice(format!("Full resync from master: {}:{}", offer.history.id, offer.offset));
        if let Some(link) = &mut self.link {
            link.state = LinkState::Announced { offer, input };
        }
        self.actions.push_back(Action::Receive { attempt: self.attempt });
    }

    /// The primary has granted a partial resync, possibly under a new replication ID.
    fn continue_stream(&mut self, now_ms: i64, id: Option<ReplicationId>, rest: Vec<u8>) {
        if !breaks(Mutant::FailOverForEver) {
            self.end_failover();
        }
        self.notice("Successful partial resynchronization with master.".into());
        if self.lineage.continue_as(id) {
            self.notice(format!("Master replication ID changed to {}", self.history().id));
            if !breaks(Mutant::ReplicasOutliveName) {
                self.close_replicas();
            }
        }
        if let Some(link) = &mut self.link {
            link.come_up(now_ms);
        }
        self.guard.end_consent();
        self.actions.push_back(Action::Stream { attempt: self.attempt, rest });
        self.actions.push_back(Action::Acknowledge);
        self.notice("MASTER <-> REPLICA sync: Master accepted a Partial Resynchronization.".into());
    }

    /// Begins to receive the primary's snapshot, after the driver has taken the socket over. `is_empty` means that there is no old data.
    /// Returns `None` if `attempt` was abandoned.
    pub fn receive_data(&mut self, now_ms: i64, attempt: u64, is_empty: bool) -> Option<Reception> {
        let link = self.link.as_mut().filter(|_| attempt == self.attempt)?;
        let LinkState::Announced { offer, input } = &mut link.state else { return None };
        let offer = *offer;
        let input = core::mem::take(input);
        let to_keep = self.data_to_keep(&offer, is_empty);
        let was_refused = self.lineage.position().is_some();
        let lacking_bytes = self.lineage.position().and_then(|(_, offset)| offer.lacks(self.lineage.history(), offset));
        let old_data = self.choose_old_data(&offer, is_empty, to_keep.is_some());
        self.link.as_mut()?.state = LinkState::Receiving { offer, old_data, since_ms: now_ms };
        if old_data == OldData::Dropped {
            // An empty server loses nothing even if this full sync fails, so its data does not count as missing.
            self.give_up_data(!is_empty);
            if !is_empty {
                self.guard.note_drop(offer);
            }
        }
        self.check_role();
        Some(Reception { input, old_data, was_refused, to_keep, lacking_bytes })
    }

    /// Applies `repl-diskless-load`, except that data which must be copied first, and a voter's position, are never flushed early.
    fn choose_old_data(&self, offer: &Offer, is_empty: bool, needs_copy: bool) -> OldData {
        // A voter without its position can neither vote nor campaign, so it keeps the position as long as it can, even without keys.
        let keeps_position = self.is_elective && self.lineage.position().is_some();
        let mut policy = self.settings.data_policy;
        // Redis answers until the file has arrived, and liveness probes rely on that. A voter must not look ready.
        let is_simply_empty = is_empty && !self.is_elective && !self.lineage.is_missing();
        if policy == DataPolicy::Disabled && is_simply_empty && !breaks(Mutant::EmptyReplicaIsLoading) {
            return OldData::Absent;
        }

        if policy == DataPolicy::FlushBeforeLoad && (keeps_position || needs_copy) {
            policy = DataPolicy::Disabled;
        }
        OldData::choose(policy, self.lineage.is_of(offer.history.id), is_empty && !keeps_position)
    }

    /// Whether the data was dropped for a full sync that has failed. The server then refuses a promotion, so it must not offer itself
    /// for one: sentinels would choose it again and again.
    pub fn has_lost_data_to_sync(&self) -> bool {
        self.lineage.is_missing() && self.link.as_ref().and_then(Link::receiving).is_none()
    }

    /// The snapshot of a full sync is complete in a file, so the old data is dropped. Returns whether the sync is still wanted.
    pub fn data_is_whole(&mut self, attempt: u64) -> bool {
        let link = self.link.as_mut().filter(|_| attempt == self.attempt);
        let Some(LinkState::Receiving { offer, old_data, .. }) = link.map(|link| &mut link.state) else { return false };
        *old_data = OldData::Dropped;
        self.guard.note_drop(*offer);
        self.give_up_data(true);
        self.check_role();
        true
    }

    /// The data of a full sync is loaded, and replaces the old data. Returns whether the sync is still wanted; if so, the stream follows.
    pub fn data_is_built(&mut self, now_ms: i64, attempt: u64) -> bool {
        let Some(link) = self.link.as_mut().filter(|_| attempt == self.attempt) else { return false };
        let LinkState::Receiving { offer, .. } = link.state else { return false };
        self.guard.end_consent();
        link.come_up(now_ms);
        // This server's own replicas have the old data, and must sync again.
        if !breaks(Mutant::ReplicasOutliveData) {
            self.close_replicas();
        }
        self.lineage.adopt(offer.history.id, offset_after_full_sync(&offer));
        self.replicas.timeline.clear();
        self.replicas.archive = None;
        self.actions.push_back(Action::Acknowledge);
        self.check_role();
        true
    }

    /// Disconnects this server's replicas, and marks the data as having no position.
    /// With `goes` the data is dropped, and counts as missing until a full sync has replaced it.
    fn give_up_data(&mut self, goes: bool) {
        self.close_replicas();
        if breaks(Mutant::DroppedIsKnown) {
            return;
        }
        if goes { self.lineage.drop_data() } else { self.lineage.lose_data() }
    }

    pub(crate) fn reception_failed(&mut self, now_ms: i64, error: &str, lasting: bool) {
        self.warn_of_primary(format_args!("Failed trying to load the MASTER synchronization DB: {error}"));
        if lasting {
            self.retry_link_later(now_ms, RETRY_MS_MAX)
        } else {
            let wait_ms = self.link.as_mut().map_or(RETRY_MS, Link::reception_broke);
            self.retry_link(now_ms, wait_ms)
        }
    }

    pub(crate) fn warn_of_primary(&mut self, what: impl core::fmt::Display) {
        if let Some((host, port)) = self.primary() {
            self.warn(format!("{what} (primary {host}:{port})"));
        }
    }

    pub(crate) fn link_closed(&mut self, now_ms: i64, error: Option<String>) {
        self.warn(match error {
            Some(error) => format!("Connection with master lost: {error}"),
            None => "Connection with master lost.".into(),
        });
        if self.is_unasked_target() {
            return self.target_failed(now_ms, "Failover target has closed the connection");
        }
        self.retry_link(now_ms, RETRY_MS);
        let Some(link) = &mut self.link else { return };
        if link.retries_at_once() {
            link.state = LinkState::Waiting { until_ms: now_ms };
        }
        let (host, port) = link.primary.clone();
        self.notice(format!("Reconnecting to MASTER {host}:{port}"));
    }

    /// Handles a broken stream. There is no telling where the stream went wrong, so the data loses its position, and the next link begins
    /// with a full sync. This server's own replicas are disconnected, including those that wait for a full sync.
    pub(crate) fn stream_broken(&mut self, now_ms: i64, what: &str) {
        let Some(link) = self.link.as_mut().filter(|link| link.is_up()) else { return };
        let ((host, port), wait_ms) = (link.primary.clone(), link.breakage.note(now_ms, what));
        self.warn(format!(
            "== CRITICAL == The stream of the primary {host}:{port} is broken at offset {}: {what}. The link is dropped, a full resync follows",
            self.offset() + 1
        ));
        self.announce_retry(now_ms, wait_ms);
        if !breaks(Mutant::BrokenStreamIsKnown) {
            self.give_up_data(false);
        }
    }
}

/// When the next attempt to follow the primary begins.
fn retry_at_ms(now_ms: i64, wait_ms: i64) -> i64 {
    if breaks(Mutant::NoRetry) {
        return now_ms + i64::MAX / 2;
    }
    now_ms + wait_ms
}

/// The argument of `PSYNC` for data at `offset`: the first byte that the replica lacks.
fn psync_offset(offset: u64) -> u64 {
    if breaks(Mutant::AskOneByteTooFar) {
        return offset + 2;
    }
    offset + 1
}

/// After a full sync the replica is at exactly the offset that the primary announced.
fn offset_after_full_sync(offer: &Offer) -> u64 {
    if breaks(Mutant::AdoptOneByteTooMuch) {
        return offer.offset + 1;
    }
    offer.offset
}
