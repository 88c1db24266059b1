//! The step that points the remaining replicas at the new primary, `parallel-syncs` at a time.

use crate::api::LogLevel;
use crate::context::{Context, NEVER};
use crate::formats::info::Role;
use crate::judgement::quorum::is_candidate;
use crate::links::Links;
use crate::links::requests::{self, NewRole};
use crate::view::instance::{InstanceId, Reconf};
use alloc::vec::Vec;

pub(super) struct Repointing<'a> {
    cx: &'a mut Context,
    links: &'a mut Links,
    promoted: InstanceId,
    /// All replicas but the promoted one.
    replicas: Vec<InstanceId>,
}

impl<'a> Repointing<'a> {
    pub fn new(cx: &'a mut Context, links: &'a mut Links, promoted: InstanceId) -> Self {
        let replicas = cx.view.owner(promoted).replicas.iter().copied().filter(|id| *id != promoted).collect();
        Self { cx, links, promoted, replicas }
    }

    fn reconf(&self, replica: InstanceId) -> Reconf {
        self.cx.view.replica(replica).reconf
    }

    /// Tells the replicas whose turn it is. Returns when to look again.
    pub fn advance(&mut self) -> u64 {
        let parallel_syncs = self.cx.options_of(self.promoted).parallel_syncs;
        let mut under_way = self.replicas.iter().filter(|replica| self.reconf(**replica).is_under_way()).count() as u64;
        let mut next = NEVER;

        for replica in self.replicas.clone() {
            if let Reconf::Sent(at) = self.reconf(replica) {
                let limit = at + self.cx.periods.slave_reconf_timeout;
                if self.cx.now > limit {
                    // The replica makes no progress. A later repair corrects its configuration.
                    self.cx.emit(LogLevel::Notice, "-slave-reconf-sent-timeout", replica);
                    self.cx.view.replica_mut(replica).reconf = Reconf::Done;
                    under_way -= 1;
                } else {
                    next = next.min(limit + 1);
                }
            }

            // A replica that somebody else has promoted takes writes that will be lost, so it goes out of turn.
            let takes_writes = self.cx.view.reports(replica).role == Role::Primary;
            if under_way >= parallel_syncs && !takes_writes {
                continue;
            }

            let is_sent = self.tell(replica);
            if is_sent {
                self.cx.view.replica_mut(replica).reconf = Reconf::Sent(self.cx.now);
                self.cx.emit(LogLevel::Notice, "+slave-reconf-sent", replica);
                self.cx.want_info(replica);
                under_way += 1;
            }
        }
        next
    }

    /// Sends a replica its order, unless it has had one or is a candidate. Returns whether the order was sent.
    fn tell(&mut self, replica: InstanceId) -> bool {
        if self.reconf(replica) != Reconf::None || is_candidate(&self.cx.view, replica) {
            return false;
        }
        requests::change_role(self.cx, self.links, replica, NewRole::ReplicaOf(self.promoted))
    }

    /// Whether each replica is done or down.
    pub fn is_complete(&self) -> bool {
        self.replicas.iter().all(|replica| self.cx.view.is_down(*replica) || self.reconf(*replica) == Reconf::Done)
    }

    /// Announces the end. If the time is over, all replicas that still wait for their turn are told at once.
    pub fn end(mut self, is_over: bool) {
        let primary = self.cx.view[self.promoted].owner;
        if !is_over {
            return self.cx.emit(LogLevel::Warning, "+failover-end", primary);
        }

        self.cx.emit(LogLevel::Warning, "+failover-end-for-timeout", primary);
        self.cx.emit(LogLevel::Warning, "+failover-end", primary);
        for replica in core::mem::take(&mut self.replicas) {
            let is_sent = self.tell(replica);
            if is_sent {
                self.cx.emit(LogLevel::Notice, "+slave-reconf-sent-be", replica);
            }
        }
    }
}

/// A replica has reported during a failover. It may have got further with following the `promoted` one.
pub(crate) fn note_progress(cx: &mut Context, replica: InstanceId, promoted: InstanceId) {
    if matches!(cx.view.replica(replica).reconf, Reconf::Sent(_)) && cx.follows(replica, &cx.view[promoted].addr) {
        cx.view.replica_mut(replica).reconf = Reconf::InProgress;
        cx.emit(LogLevel::Notice, "+slave-reconf-inprog", replica);
    }

    let state = cx.view.replica_mut(replica);
    if state.reconf == Reconf::InProgress && state.link_up {
        state.reconf = Reconf::Done;
        cx.emit(LogLevel::Notice, "+slave-reconf-done", replica);
    }
}
