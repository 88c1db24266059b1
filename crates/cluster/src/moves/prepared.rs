//! The target's side of a move between commit quorums, once it has all keys. `outcome_sender.rs` shows the messages.
//!
//! The source may have granted the slots and deleted its own keys, so nothing but its `SETTLE` ends the wait: no timer, no broken stream,
//! no claim on the bus and no failover.

use super::job::Job;
use super::job::OtherCopy;
use super::record::Outcome;
use crate::api::moves::{JobEvent, JobId, MoveAction};
use crate::context::Context;
use crate::context::group::{self, MigrationIntent, ProposalId, Step};
use crate::formats::syncslots::Message;
use crate::formats::wire::NodeId;
use crate::mutants::{Mutant, breaks};
use alloc::boxed::Box;

#[derive(Debug, PartialEq, Eq)]
pub enum Prepared {
    Committing(Option<ProposalId>),
    Waiting,
    Taking(Option<ProposalId>),
    Emptying,
    Emptied,
}

impl Prepared {
    /// The stream has brought the last write of a source in `shard`.
    pub fn begin(cx: &mut Context, job: &Job, shard: NodeId) -> Self {
        let intent = MigrationIntent { step: Step::Prepared, shard, slots: Box::new(job.slots().clone()) };
        Self::Committing(group::propose_intent(cx, job.record.name, Some(intent)))
    }

    /// The state's name in Valkey.
    pub fn state(&self) -> &'static str {
        match self {
            Self::Committing(_) => "waiting-for-paused",
            Self::Waiting => "failover-requested",
            Self::Taking(_) => "failover-granted",
            Self::Emptying | Self::Emptied => "cleaning-up",
        }
    }

    pub fn awaits_outcome(&self) -> bool {
        matches!(self, Self::Committing(_) | Self::Waiting)
    }

    pub fn take(&mut self, cx: &mut Context, job: &mut Job, event: &JobEvent) {
        if matches!(event, JobEvent::Broken(_)) {
            job.close(cx);
        } else if *event == JobEvent::Emptied && *self == Self::Emptying {
            *self = Self::Emptied;
        }
    }

    /// The source has told the outcome. Returns the ownership record that has it.
    pub fn resolve(&mut self, cx: &mut Context, job: &mut Job, is_granted: bool) -> Option<ProposalId> {
        job.close(cx);
        if is_granted {
            // The epoch is only for the routes of other nodes.
            let epoch = cx.view.myself().epoch;
            if cx.view.voters().any(|node| node.epoch >= epoch && job.ranges.overlap(node.slots())) {
                cx.view.bump_epoch();
            }
            cx.view.assign(job.slots(), Some(cx.view.me()));
        }
        let proposal = group::propose_intent(cx, job.record.name, None);
        *self = if is_granted { Self::Taking(proposal) } else { Self::Emptying };
        if !is_granted {
            job.empty(cx, OtherCopy::AtSource);
        }
        proposal
    }

    /// Returns the outcome once the job has ended. This node leads.
    pub fn advance(&mut self, cx: &mut Context, job: &Job) -> Option<Outcome> {
        match *self {
            Self::Committing(proposal) if Self::may_ask(cx, proposal) => {
                job.send(cx, Message::RequestFailover);
                *self = Self::Waiting;
                None
            }
            Self::Taking(proposal) if !cx.group.awaits(proposal) => Some(Outcome::Success),
            Self::Emptied => Some(Outcome::failed("The source has withdrawn the slots")),
            Self::Committing(_) | Self::Waiting | Self::Taking(_) | Self::Emptying => None,
        }
    }

    /// The target asks for the slots only when their keys are committed, so that no failover loses them.
    fn may_ask(cx: &Context, proposal: Option<ProposalId>) -> bool {
        if breaks(Mutant::AsksBeforeCommit) {
            return true;
        }
        !cx.group.awaits(proposal)
    }
}

/// The answer to a `SETTLE`, which waits for an ownership record. Its commit shows that no other primary of this shard still waits for the outcome.
#[derive(Debug)]
pub struct SettleReply {
    pub stream: JobId,
    pub proposal: Option<ProposalId>,
}

impl SettleReply {
    /// Returns whether the stream is closed.
    pub fn send_if_committed(&self, cx: &mut Context) -> bool {
        if cx.leads() {
            if !self.may_leave(cx) {
                return false;
            }
            cx.move_actions.push(MoveAction::Accept(self.stream, Box::default()));
        }
        cx.move_actions.push(MoveAction::Close(self.stream));
        true
    }

    /// The answer leaves only when the outcome is committed, because the source then stops repeating it.
    fn may_leave(&self, cx: &Context) -> bool {
        if breaks(Mutant::AnswersBeforeCommit) {
            return true;
        }
        !cx.group.awaits(self.proposal)
    }
}
