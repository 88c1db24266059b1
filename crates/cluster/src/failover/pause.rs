//! A primary's part in a manual failover: it holds its writers and tells the replica its final offset.
//!
//! The pause ends when this node is replaced, or as soon as the attempt is known to have failed: at its time limit, or when the
//! replica is gone before it has asked for votes.
//!
//! A pause is for one replica. If a second one learned the offset, both could win, and the later would lose the writes of the first.

use crate::api::{Action, LinkId};
use crate::context::Context;
use crate::context::pings;
use crate::formats::wire::NodeId;
use crate::mutants::{Mutant, breaks};
use alloc::format;

/// How often the offset is told again, in case a link has lost it.
const REPEAT_MS: u64 = 100;
/// How much longer the pause lasts once votes were asked for, so that the claim of a late winner still finds the writers held.
const CLAIM_WAIT_MS: u64 = 1000;

#[derive(Clone, Copy, Debug)]
struct Attempt {
    replica: NodeId,
    ends_at: u64,
    has_asked_for_votes: bool,
    is_replica_gone: bool,
    tell_at: u64,
}

#[derive(Debug, Default)]
pub struct Pause(Option<Attempt>);

impl Pause {
    pub fn is_on(&self) -> bool {
        self.0.is_some()
    }

    /// The writers are held, and this is the final offset.
    pub fn see_offset(&self, cx: &mut Context, offset: u64) {
        cx.paused = self.0.map(|attempt| (attempt.replica, offset));
    }

    /// A node has sent MFSTART, and its header names this node as its primary.
    pub fn start(&mut self, cx: &mut Context, replica: NodeId) {
        if let Some(earlier) = self.0.filter(|earlier| earlier.replica != replica) {
            let (name, first) = (cx.name(replica), earlier.replica);
            return cx.warn(format!("Manual failover of replica {name} is ignored: that of {first} is under way."));
        }
        cx.notice(format!("Manual failover requested by replica {}.", cx.name(replica)));
        if !self.is_on() {
            cx.actions.push_back(Action::PauseWrites);
        }
        self.0 = Some(Attempt {
            replica,
            ends_at: cx.now() + cx.manual_failover_timeout(),
            has_asked_for_votes: self.0.is_some_and(|earlier| earlier.has_asked_for_votes),
            is_replica_gone: false,
            tell_at: 0,
        });
    }

    /// One of this node's replicas has asked for votes.
    pub fn see_election(&mut self) {
        if let Some(attempt) = &mut self.0 {
            attempt.has_asked_for_votes = true;
        }
    }

    /// An attempt to connect to a node has failed. Without an inbound link either, its process has ended.
    pub fn see_refusal(&mut self, id: NodeId, inbound: Option<LinkId>) {
        if let Some(attempt) = self.0.as_mut().filter(|attempt| attempt.replica == id) {
            attempt.is_replica_gone = inbound.is_none();
        }
    }

    /// Returns whether the pause has ended.
    pub fn advance(&mut self, cx: &mut Context) -> bool {
        let Some(attempt) = &mut self.0 else { return false };
        let me = cx.view.me();
        if cx.view.myself().is_primary() {
            let has_left = |id| cx.view.get(id).is_none_or(|node| node.is_failed() || node.primary() != Some(me));
            let is_gone = !attempt.has_asked_for_votes && (attempt.is_replica_gone || has_left(attempt.replica));
            let ends_at = attempt.ends_at + if attempt.has_asked_for_votes { CLAIM_WAIT_MS } else { 0 };
            let is_overdue = !is_gone && cx.poll_timer(ends_at);
            if !has_failed(is_gone, is_overdue) {
                if cx.paused.is_some() && cx.poll_timer(attempt.tell_at) {
                    pings::announce(cx, |node| node.primary() == Some(me));
                    attempt.tell_at = cx.now() + REPEAT_MS;
                    cx.wake_at(attempt.tell_at);
                }
                return false;
            }
            cx.warn(if is_gone {
                "Manual failover abandoned: the replica is gone."
            } else {
                "Manual failover timed out."
            });
        }
        self.0 = None;
        cx.paused = None;
        true
    }
}

/// An attempt has failed, and the writers continue, when its replica is gone or its time is over.
fn has_failed(is_gone: bool, is_overdue: bool) -> bool {
    if breaks(Mutant::StaysPaused) {
        return false;
    }
    is_gone || is_overdue
}
