//! One server's part in replication: its role, its data's lineage, its replicas, its link to a primary, handing over and stopping.
//!
//! ```text
//!                  ┌──────────────────────── Node ────────────────────────┐
//!   Event ────────►│ lineage   role, history, log: what the data is       │
//!   + the time     │ replicas  how far each is, what it gets next         │────► Action
//!   commands ─────►│ link      the primary: attempts, handshake, reception│
//!   writes ───────►│ failover  handing the role over; stopping            │
//!                  └───────────────────────────────────────────────────────┘
//! ```
//! The node owns no socket, file, thread or clock. The driver calls [`Node::handle`] for events, and the other methods for clients'
//! commands and for the stream's bytes. It then carries out the actions from [`Node::poll_action`] until none are left.
//!
//! After each call these invariants hold:
//! - A server is a replica exactly if it has a link to a primary.
//! - The data has a position only if it matches that position ([`crate::Lineage`]).
//! - Every acknowledged byte was in the log.
//!
//! `primary.rs` has the primary's side, `replica.rs` the replica's side, and `handover.rs` failovers and stops.

pub mod clustered;
pub mod elective;

use crate::api::settings::Settings;
use crate::api::{Action, Event, Level};
use crate::handover::failover::{Failover, Stage, Stop};
use crate::mutants::{Mutant, breaks};
use crate::node::clustered::Clustered;
use crate::primary::archivers::Committed;
use crate::primary::replicas::Replicas;
use crate::replica::link::Link;
use crate::replica::replacement::Guard;
use crate::stream::durability::AofReader;
use crate::stream::history::{History, OFFSET_MAX, ReplicationId};
use crate::stream::ids::Ids;
use crate::stream::lineage::Lineage;
use crate::stream::log::Log;
use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::String;

/// The state machine of one server's replication, as a primary and as a replica.
#[derive(Debug)]
pub struct Node {
    pub(crate) settings: Settings,
    pub(crate) ids: Ids,
    pub(crate) lineage: Lineage,
    pub(crate) replicas: Replicas,
    /// The link to the primary. It exists exactly while the server is a replica.
    pub(crate) link: Option<Link>,
    /// The number of the current attempt to follow a primary. Events of earlier attempts are ignored.
    pub(crate) attempt: u64,
    pub(crate) guard: Guard,
    pub(crate) failover: Failover,
    pub(crate) stop: Option<Stop>,
    /// The primary of a commit quorum may have been replaced, and does not know yet.
    pub(crate) withholds_heartbeats: bool,
    /// The data is loaded, and the server has begun to serve.
    pub(crate) serves: bool,
    /// The server is loading its files again, and connects to no primary meanwhile.
    pub(crate) is_reloading: bool,
    /// Sentinels watch this server.
    pub(crate) is_watched: bool,
    /// When the server began to serve, if it has been a primary ever since.
    pub(crate) primary_from_start_ms: Option<i64>,
    /// A long change, such as a script, is under way and not yet complete in the log.
    pub(crate) is_changing: bool,
    /// When the once-a-second work last ran. `seconds` counts those runs.
    pub(crate) second_ms: i64,
    pub(crate) seconds: i64,
    /// The append-only file as a reader, and how often the log had restarted when it last reported.
    pub(crate) aof: Option<(AofReader, u64)>,
    /// How often a change of the data stayed out of the log.
    pub(crate) unlogged_changes: u64,
    /// Another server may know this history.
    pub(crate) is_shared: bool,
    /// The server is in a commit quorum: see `elective.rs`.
    pub(crate) is_elective: bool,
    /// What archivers may get.
    pub(crate) committed: Committed,
    /// See [`Node::set_settled`].
    pub(crate) is_settled: bool,
    pub(crate) clustered: Clustered,
    /// The ID of the node that the cluster has last told this server to follow.
    pub(crate) primary_id: String,
    pub(crate) actions: VecDeque<Action>,
}

impl Node {
    /// A primary without replicas, which does not serve yet. `entropy` is random.
    pub fn new(entropy: [u8; 20], settings: Settings) -> Self {
        let mut ids = Ids::new(entropy);
        let lineage = Lineage::new(ids.fresh());
        Self {
            settings,
            ids,
            lineage,
            replicas: Replicas::default(),
            link: None,
            attempt: 0,
            guard: Guard::default(),
            failover: Failover::default(),
            stop: None,
            withholds_heartbeats: false,
            serves: false,
            is_reloading: false,
            is_watched: false,
            primary_from_start_ms: None,
            is_changing: false,
            second_ms: 0,
            seconds: 0,
            aof: None,
            unlogged_changes: 0,
            is_shared: false,
            is_elective: false,
            committed: Committed::All,
            is_settled: false,
            clustered: Clustered::No,
            primary_id: String::new(),
            actions: VecDeque::new(),
        }
    }

    /// The settings have changed.
    pub fn configure(&mut self, settings: Settings) {
        self.settings = settings;
    }

    /// The settings in force.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// The role, the history and the log of the data.
    pub fn lineage(&self) -> &Lineage {
        &self.lineage
    }

    /// The replication IDs of the data.
    pub fn history(&self) -> &History {
        self.lineage.history()
    }

    /// The stream as far back as it is kept.
    #[inline]
    pub fn log(&self) -> &Log {
        self.lineage.log()
    }

    /// The replication offset.
    #[inline]
    pub fn offset(&self) -> u64 {
        self.lineage.offset()
    }

    /// This server's replicas.
    #[inline]
    pub fn replicas(&self) -> &Replicas {
        &self.replicas
    }

    /// The link to the primary, if this server is a replica.
    pub fn link(&self) -> Option<&Link> {
        self.link.as_ref()
    }

    /// The primary that this server follows, as it was named.
    pub fn primary(&self) -> Option<&(String, u16)> {
        self.link.as_ref().filter(|link| link.is_named).map(Link::primary)
    }

    /// Whether this server is a replica.
    #[inline]
    pub fn is_replica(&self) -> bool {
        self.link.is_some()
    }

    /// Whether the link to the primary is up and streaming.
    pub fn is_linked(&self) -> bool {
        self.link.as_ref().is_some_and(Link::is_up)
    }

    /// The number of the present attempt to follow the primary.
    pub fn attempt(&self) -> u64 {
        self.attempt
    }

    /// The stage of the current failover.
    pub fn failover_stage(&self) -> Stage {
        self.failover.stage
    }

    /// Called when the data is loaded, or there is none. From now on the server serves replicas, and connects to its primary if it has one.
    pub fn begin_to_serve(&mut self, now_ms: i64) {
        self.serves = true;
        self.primary_from_start_ms = self.link.is_none().then_some(now_ms);
        self.second_ms = now_ms;
        if self.primary().is_some() {
            self.connect(now_ms);
        }
        self.check_role();
    }

    /// For how long the server has served, in milliseconds, if it has been a primary since it started.
    pub fn started_as_primary_ms_ago(&self, now_ms: i64) -> Option<i64> {
        self.primary_from_start_ms.map(|since_ms| now_ms - since_ms)
    }

    /// Sets whether sentinels watch this server. Call this with each tick.
    pub fn watch(&mut self, is_watched: bool) {
        self.is_watched = is_watched && !self.is_clustered();
    }

    /// Whether sentinels watch this server.
    pub fn is_watched(&self) -> bool {
        self.is_watched
    }

    /// Sets whether a long change, such as a script, is under way. The change is in the log only when it ends, so until then no replica
    /// counts as caught up.
    pub fn note_change(&mut self, is_changing: bool) {
        self.is_changing = is_changing;
    }

    /// Restores the position that the data file names, so that this server or its replicas can resume from there. An offset beyond
    /// [`OFFSET_MAX`] is ignored.
    pub fn restore(&mut self, id: ReplicationId, offset: u64) {
        self.restore_with_backlog(id, offset, &[], None);
    }

    /// Restores a position as [`Node::restore`] does, and puts `backlog`, the last bytes of the stream before it, into the log.
    /// One of its commands begins at the offset `boundary`.
    pub fn restore_with_backlog(&mut self, id: ReplicationId, offset: u64, backlog: &[u8], boundary: Option<u64>) {
        assert!(!self.serves, "only the data of the start comes from a file");
        if offset > OFFSET_MAX {
            return self.warn(format!(
                "The data file names the replication offset {offset}, and no stream goes beyond {OFFSET_MAX}: the data is loaded, and nobody continues from it"
            ));
        }
        self.lineage.restore(id, offset - backlog.len() as u64);
        self.lineage.receive_backlog(backlog, boundary);
        self.is_shared = true;
        if let Some(link) = &mut self.link {
            link.from_start = true;
            self.lineage.follow();
        } else {
            let new = self.ids.fresh();
            self.lineage.promote(new);
        }
        self.check_role();
    }

    /// Takes a new replication ID and forgets the old IDs, so no replica can resume.
    pub fn rename_history(&mut self) {
        let new = self.ids.fresh();
        self.lineage.rename(new);
    }

    /// Something happened outside.
    pub fn handle(&mut self, now_ms: i64, event: Event) {
        match event {
            Event::Tick => {
                self.link_tick(now_ms);
                self.report_arrival();
                self.advance_failover(now_ms);
                self.tick_lag(now_ms);
                self.schedule_full_syncs(now_ms);
                if now_ms - self.second_ms >= 1000 {
                    self.second_ms = now_ms;
                    self.seconds += 1;
                    self.tick_replicas(now_ms);
                    if self.is_linked() {
                        self.actions.push_back(Action::Acknowledge);
                    }
                }
            }
            Event::LinkOpened { attempt, identity } if self.is_current_attempt(attempt) => {
                self.link_opened(now_ms, *identity)
            }
            Event::LinkFailed { attempt } if self.is_current_attempt(attempt) => self.link_failed(now_ms),
            Event::LinkData { attempt, bytes } if self.is_current_attempt(attempt) => self.link_data(now_ms, &bytes),
            Event::LinkSent { attempt } if self.is_current_attempt(attempt) => self.link_sent(now_ms),
            Event::LinkClosed { attempt, error } if self.is_current_attempt(attempt) => self.link_closed(now_ms, error),
            Event::ReceptionFailed { attempt, error, lasting } if self.is_current_attempt(attempt) => {
                self.reception_failed(now_ms, &error, lasting);
            }
            Event::LinkOpened { .. }
            | Event::LinkFailed { .. }
            | Event::LinkData { .. }
            | Event::LinkSent { .. }
            | Event::LinkClosed { .. }
            | Event::ReceptionFailed { .. } => {}
            Event::Cluster(order) => self.apply_cluster_order(now_ms, order),
            Event::SuccessorRefused(why) => self.successor_refused(now_ms, &why),
            Event::StreamBroken { what } => self.stream_broken(now_ms, &what),
            Event::LinkSettingsChanged => {
                if let Some(link) = &mut self.link {
                    link.retry_now(now_ms);
                }
            }
            Event::TransferSending { replica } => self.transfer_sending(replica),
            Event::TransferFlows { replica, bytes } => self.transfer_flows(replica, bytes),
            Event::TransferEnded { replica, result } => self.transfer_ended(now_ms, replica, result),
        }
        self.check_role();
    }

    /// Whether an event belongs to the current attempt to follow the primary.
    fn is_current_attempt(&self, attempt: u64) -> bool {
        if breaks(Mutant::OldAttemptCounts) {
            return true;
        }
        attempt == self.attempt
    }

    /// The next action for the driver.
    #[inline]
    pub fn poll_action(&mut self) -> Option<Action> {
        self.actions.pop_front()
    }

    /// Whether there is anything to poll.
    #[inline]
    pub fn has_actions(&self) -> bool {
        !self.actions.is_empty()
    }

    pub(crate) fn notice(&mut self, text: String) {
        self.actions.push_back(Action::Log { level: Level::Notice, text });
    }

    pub(crate) fn warn(&mut self, text: String) {
        self.actions.push_back(Action::Log { level: Level::Warning, text });
    }

    /// Checks the invariants that hold after every transition.
    pub(crate) fn check_role(&self) {
        assert_eq!(
            self.link.is_some(),
            self.lineage.is_replica(),
            "whoever has a primary is a replica, and nobody else"
        );
        assert!(
            !self.is_linked() || self.lineage.position().is_some(),
            "the stream flows only into data that is what its offset says"
        );
        assert!(
            self.failover.stage != Stage::InProgress || self.is_replica(),
            "who gives its role away follows the target"
        );
    }
}

#[cfg(test)]
mod tests;
