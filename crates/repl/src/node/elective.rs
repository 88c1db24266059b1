//! What a commit quorum needs from a node. The caller implements the quorum's rules; the node only stops deciding roles by itself.
//!
//! An *elective* node is a node in a commit quorum. It becomes a primary only through [`Node::promote`], even after an aborted failover. It
//! never stops recording, never delays the stream to its replicas, and keeps its position for as long as a full sync allows.

use crate::api::{Action, ReplicaId, Signal};
use crate::handover::failover::{Failover, Stage};
use crate::node::Node;
use crate::replica::handshake::HandshakeError;
use crate::replica::link::{LinkState, REFUSED_MS_MAX};
use crate::stream::history::ReplicationId;
use alloc::string::String;

/// What a replica does with the server that has answered its introduction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SourceVerdict {
    /// The replica asks for a partial resync from its current position.
    Resume,
    /// The replica asks for a partial resync under this replication ID, which also names its data.
    ResumeAs(ReplicationId),
    /// The replica asks for a full sync.
    Copy,
    /// The replica retries soon, for this reason.
    NotYet(String),
    /// The replica retries with a growing backoff, for this reason.
    Refuse(String),
}

impl Node {
    /// The server has joined or left a commit quorum.
    pub fn set_elective(&mut self, is_elective: bool) {
        self.is_elective = is_elective;
    }

    /// Whether the server is in a commit quorum.
    #[inline]
    pub fn is_elective(&self) -> bool {
        self.is_elective
    }

    /// Says whether a client is a member in a standby site. A standby gets only committed data, slows no writer and never takes over.
    pub fn set_standby(&mut self, client: ReplicaId, is_standby: bool) {
        if let Some(contact) = self.replicas.contacts.get_mut(&client) {
            contact.is_standby = is_standby;
            contact.is_member &= !is_standby;
        }
        if let Some(replica) = self.replicas.table.get_mut(&client) {
            replica.set_standby(is_standby);
        }
    }

    /// Appends a heartbeat before the next one is due, unless that would delay a failover.
    pub fn append_heartbeat(&mut self) {
        if self.may_append_heartbeat() {
            self.actions.push_back(Action::Append(Signal::Heartbeat));
        }
    }

    /// Sets whether the heartbeats that are due are left out.
    pub fn withhold_heartbeats(&mut self, withholds: bool) {
        self.withholds_heartbeats = withholds;
    }

    /// Makes the server a replica without a primary. A failover in progress ends, unless there is a `successor`: then the failover lasts
    /// until the server follows a primary again.
    pub fn resign(&mut self, now_ms: i64, successor: Option<(String, u16)>) {
        if successor.is_none() && self.failover.stage == Stage::WaitForSync {
            self.abort_failover(now_ms, "this server is no longer the primary");
        }
        self.become_replica(now_ms, ("?".into(), 0));
        self.link.as_mut().expect("it is a replica").is_named = false;
        self.close_replicas();
        if successor.is_some() {
            self.failover = Failover { stage: Stage::InProgress, target: successor, ..Failover::default() };
        }
        self.check_role();
    }

    /// Closes the link to the primary. The next attempt begins after `wait_ms`. With `None` the link stays idle until another call restarts
    /// it.
    pub fn drop_link(&mut self, now_ms: i64, wait_ms: Option<i64>) {
        match wait_ms.filter(|_| self.primary().is_some()) {
            Some(wait_ms) => self.retry_link(now_ms, wait_ms),
            None => self.leave_link(now_ms),
        }
        self.check_role();
    }

    /// Drops a replica's data, which is then loaded from its files again.
    pub fn begin_reload(&mut self, now_ms: i64) {
        self.leave_link(now_ms);
        self.close_replicas();
        self.lineage.drop_data();
        self.is_reloading = true;
        self.check_role();
    }

    /// Whether the server is between [`Node::begin_reload`] and [`Node::end_reload`].
    #[inline]
    pub fn is_reloading(&self) -> bool {
        self.is_reloading
    }

    /// The reloaded data has this position, and `backlog` is the stream before it.
    pub fn restore_reloaded(&mut self, id: ReplicationId, offset: u64, backlog: &[u8], boundary: Option<u64>) {
        assert!(self.is_reloading && self.lineage.is_missing(), "a reload replaces the data that it has dropped");
        self.lineage.adopt(id, offset - backlog.len() as u64);
        self.lineage.receive_backlog(backlog, boundary);
        self.replicas.timeline.clear();
        self.replicas.archive = None;
    }

    /// Lets the server connect again. Without restored data it asks for a full sync.
    pub fn end_reload(&mut self, now_ms: i64) {
        self.is_reloading = false;
        if self.primary().is_some() {
            self.connect(now_ms);
        }
        self.check_role();
    }

    /// The primary's answer to [`Identity::introduction`](crate::Identity::introduction), while the handshake waits for a verdict.
    pub fn source(&self) -> Option<&[u8]> {
        if let LinkState::Handshake { exchange, .. } = &self.link.as_ref()?.state { exchange.source() } else { None }
    }

    /// Continues or ends the handshake that has a [`Node::source`].
    pub fn judge_source(&mut self, now_ms: i64, verdict: SourceVerdict) {
        let Some(LinkState::Handshake { exchange, sending, .. }) = self.link.as_mut().map(|link| &mut link.state)
        else {
            unreachable!("only a handshake has a source")
        };
        match verdict {
            SourceVerdict::Resume | SourceVerdict::ResumeAs(_) | SourceVerdict::Copy => {
                if let SourceVerdict::ResumeAs(id) = verdict {
                    exchange.ask_under(id);
                }

                let bytes = exchange.psync(verdict != SourceVerdict::Copy);
                *sending = true;
                if exchange.asks_for_role() {
                    self.failover.asked_in.get_or_insert(self.attempt);
                }
                self.actions.push_back(Action::Send { attempt: self.attempt, bytes });
            }
            SourceVerdict::NotYet(why) => self.handshake_failed(now_ms, &HandshakeError::NotYet(why)),
            SourceVerdict::Refuse(why) => {
                self.warn_of_primary(why);
                self.retry_link_later(now_ms, REFUSED_MS_MAX);
            }
        }
        self.check_role();
    }
}
