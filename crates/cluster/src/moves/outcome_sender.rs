//! The source's side of a move between commit quorums, once the outcome is decided.
//!
//! ```text
//!   source's ownership record                             target's ownership record
//!   offered ───────── last writes, PAUSED ─────────────►  prepared
//!   granted ◄──────── REQUEST-FAILOVER ─────────────────
//!           ───────── SETTLE, on a new connection ─────►  with the slots
//!   without them ◄─── OK ───────────────────────────────
//! ```
//! Each message leaves when the ownership record before it is committed. The source alone decides, and each of its primaries repeats `SETTLE` until
//! the target answers. An offer whose job has ended, or whose primary was replaced, can never be granted, and is withdrawn.
//! `model/move/` checks these rules.

use super::job::{Job, Share, primary_of};
use super::record::Outcome;
use crate::api::moves::{JobEvent, JobId, MoveAction};
use crate::context::Context;
use crate::context::group::{self, MigrationIntent, ProposalId, Step};
use crate::formats::sets::{intersection, union};
use crate::formats::syncslots::Message;
use crate::formats::wire::NodeId;
use crate::mutants::{Mutant, breaks};
use alloc::boxed::Box;
use alloc::format;

/// The first pause between two calls. It doubles four times.
const RETRY_MS: u64 = 50;

#[derive(Debug)]
enum Stage {
    Committing(Option<ProposalId>),
    Resting { until: u64 },
    Calling { to: NodeId, until: u64 },
    Answered { by: NodeId },
    Abandoned,
}

#[derive(Debug)]
pub struct OutcomeSender {
    /// The target's shard.
    shard: NodeId,
    outcome: Outcome,
    stage: Stage,
    failures: u32,
}

impl OutcomeSender {
    /// An export that has made an offer has ended. A success is the decision to grant.
    pub fn begin(cx: &mut Context, job: &mut Job, shard: NodeId, outcome: Outcome) -> Self {
        job.close(cx);
        let intent = MigrationIntent { step: Step::Granted, shard, slots: Box::new(job.slots().clone()) };
        let proposal =
            if outcome == Outcome::Success { group::propose_intent(cx, job.record.name, Some(intent)) } else { None };
        Self { shard, outcome, stage: Stage::Committing(proposal), failures: 0 }
    }

    /// This node has won, and has committed its predecessor's intent.
    pub fn inherit(intent: &MigrationIntent) -> Self {
        let outcome = if Self::inherits_grant(intent) {
            Outcome::Success
        } else {
            Outcome::failed("A failover occurred during slot export")
        };
        Self { shard: intent.shard, outcome, stage: Stage::Committing(None), failures: 0 }
    }

    /// A grant binds the next primary, because the target may have been told of it.
    fn inherits_grant(intent: &MigrationIntent) -> bool {
        if breaks(Mutant::WinnerWithdrawsGrant) {
            return false;
        }
        intent.step == Step::Granted
    }

    pub fn is_granted(&self) -> bool {
        self.outcome == Outcome::Success
    }

    /// Whether the slots are granted, and a call to their target has failed. Nobody is known to serve them then.
    pub fn is_stranded(&self) -> bool {
        self.is_granted() && self.failures > 0
    }

    /// The state's name in Valkey.
    pub fn state(&self) -> &'static str {
        if self.is_granted() { "failover-granted" } else { "cleaning-up" }
    }

    /// Takes the slots back, if the operator has made this node forget the target's whole shard. Returns whether it does.
    pub fn cancel(&mut self, cx: &Context) -> bool {
        let is_gone = cx.view.peers().all(|node| node.shard != self.shard);
        if is_gone {
            self.outcome = Outcome::Cancelled;
            self.stage = Stage::Abandoned;
        }
        is_gone
    }

    pub fn take(&mut self, cx: &mut Context, job: &mut Job, event: JobEvent) {
        let Stage::Calling { to, .. } = self.stage else { return };
        match event {
            JobEvent::Opened => {
                job.send(
                    cx,
                    Message::Settle { name: job.record.name, shard: self.shard, is_granted: self.is_granted() },
                );
            }
            JobEvent::Accepted => self.stage = Stage::Answered { by: to },
            JobEvent::Broken(why) => self.disconnect(cx, job, &why),
            JobEvent::Message(_) | JobEvent::Heard | JobEvent::Unsent(_) | JobEvent::Emptied => {}
        }
    }

    fn disconnect(&mut self, cx: &mut Context, job: &mut Job, why: &str) {
        job.close(cx);
        job.record.note_obstacle(cx, &format!("The target's shard has not confirmed the outcome yet: {why}"));
        self.stage = Stage::Resting { until: cx.now() + (RETRY_MS << self.failures.min(4)) };
        self.failures = self.failures.saturating_add(1);
    }

    /// Returns the outcome once the job has ended. This node leads. `spare` is an id that no stream has had.
    pub fn advance(&mut self, cx: &mut Context, job: &mut Job, spare: JobId) -> Option<Outcome> {
        // When its group has ended, a source goes by the bus as any other does.
        let is_moot = if self.is_granted() { job.share_of(cx, cx.view.me()) == Share::None } else { self.failures > 0 };
        if is_moot && !cx.group.is_member() {
            return Some(self.outcome.clone());
        }
        loop {
            match self.stage {
                Stage::Committing(proposal) if !Self::may_tell(cx, proposal) => {
                    return None;
                }
                Stage::Resting { until } if !cx.poll_timer(until) => return None,
                Stage::Committing(_) | Stage::Resting { .. } => self.call(cx, job, spare),
                Stage::Calling { to, until } => {
                    if !cx.poll_timer(until) && primary_of(cx, self.shard).is_some_and(|node| node.id == to) {
                        return None;
                    }
                    self.disconnect(cx, job, "its primary does not answer");
                }
                Stage::Answered { by } => {
                    if self.is_granted() {
                        self.give_up_slots(cx, job, by);
                    }
                    break;
                }
                Stage::Abandoned => break,
            }
        }
        group::propose_intent(cx, job.record.name, None);
        Some(self.outcome.clone())
    }

    /// The target is told of a grant only when that is committed, so that no failover takes it back.
    fn may_tell(cx: &Context, proposal: Option<ProposalId>) -> bool {
        if breaks(Mutant::TellsBeforeCommit) {
            return true;
        }
        !cx.group.awaits(proposal)
    }

    fn call(&mut self, cx: &mut Context, job: &mut Job, spare: JobId) {
        let address = primary_of(cx, self.shard).and_then(|node| {
            let endpoint = &node.endpoint;
            Some((
                node.id,
                cx.ip_of(node)?,
                if cx.settings.tls_replication { endpoint.tls_port } else { endpoint.tcp_port },
            ))
        });
        let Some((to, ip, port)) = address else { return self.disconnect(cx, job, "this node knows no primary of it") };
        job.reopen(spare);
        let host = cx.host_of(to).unwrap_or_default();
        cx.move_actions.push(MoveAction::Connect { job: job.id, ip, host, port });
        self.stage = Stage::Calling { to, until: cx.now() + cx.node_timeout().max(1000) };
    }

    fn give_up_slots(&self, cx: &mut Context, job: &Job, new_owner: NodeId) {
        let slots = intersection(job.slots(), cx.view.myself().slots());
        let new_owner = cx.view.member(new_owner).filter(|node| node.is_primary()).map(|node| node.id);
        cx.view.assign(&slots, new_owner);
        cx.moved_away = Some(union(&cx.moved_away.take().unwrap_or_default(), &slots));
        cx.slots_to_drop = Some(union(&cx.slots_to_drop.take().unwrap_or_default(), &slots));
    }
}
