//! What the parts of a job share: its slots, its record, and the liveness of its stream.

use super::record::{Operation, Record};
use crate::api::LostSlots;
use crate::api::moves::{JobId, MoveAction};
use crate::context::Context;
use crate::context::group::Step;
use crate::formats::sets::{difference, intersection, union};
use crate::formats::syncslots::{Message, Ranges};
use crate::formats::wire::NodeId;
use crate::view::node::Node;
use alloc::boxed::Box;
use base::slots::SlotSet;

/// Whether another node has the keys that the target of a job deletes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OtherCopy {
    /// The source has sent them, and has never given the slots up.
    AtSource,
    /// They were here before the job, or the source may have deleted its own.
    Unknown,
}

impl OtherCopy {
    /// For an import that ends after the source may have granted the slots. Only commit quorums settle that for certain.
    pub fn after_grant(cx: &Context) -> Self {
        if cx.group.is_member() { Self::AtSource } else { Self::Unknown }
    }
}

/// How often each side says that it is alive.
const ACK_MS: u64 = 1000;

pub const TIMED_OUT: &str = "Timed out after too long with no interaction";
pub const QUORUM_CHANGED: &str = "The commit quorum of this shard has begun or ended";
pub const OUT_OF_ORDER: &str = "Unexpected state machine transition";

/// What the rest of the node allows a job just now.
#[derive(Clone, Copy, Debug)]
pub struct Permissions {
    /// No other unfinished job came earlier with any of its slots.
    pub has_slots_alone: bool,
    /// It may take a new epoch for a claim. That would defeat the claim that a paused export waits for.
    pub may_bump: bool,
    /// Nothing but a paused export forbids that.
    pub may_break_tie: bool,
    /// It may take a new epoch for a fence.
    pub may_fence: bool,
    pub may_pause: bool,
    pub may_claim: bool,
}

#[derive(Debug)]
pub struct Job {
    /// The id of its present stream.
    pub id: JobId,
    /// The id of its first stream, which orders the list of jobs.
    pub first_id: JobId,
    pub ranges: Ranges,
    pub record: Record,
    /// The revision of the view that first lists the slots as moving.
    marked: u64,
    is_open: bool,
    heard_at: u64,
    ack_at: u64,
}

impl Job {
    pub fn new(cx: &mut Context, id: JobId, name: NodeId, operation: Operation, ranges: Ranges) -> Self {
        cx.view.set_moving(union(cx.view.moving(), ranges.slots()));
        let (record, now) = (Record::new(cx, name, operation, &ranges), cx.now());
        let is_open = !matches!(operation, Operation::Tracking);
        Self {
            id,
            first_id: id,
            ranges,
            record,
            marked: cx.view.revision(),
            is_open,
            heard_at: now,
            ack_at: now + ACK_MS,
        }
    }

    pub fn slots(&self) -> &SlotSet {
        self.ranges.slots()
    }

    /// Whether a restart would know that the slots were moving.
    pub fn is_saved(&self, cx: &Context) -> bool {
        cx.saving.has(self.marked)
    }

    /// How many of the slots a node has.
    pub fn share_of(&self, cx: &Context, id: NodeId) -> Share {
        let owned = cx.view.get(id).map(|node| intersection(node.slots(), self.slots())).unwrap_or_default();
        match () {
            () if owned == *self.slots() => Share::All,
            () if owned.is_empty() => Share::None,
            () => Share::Some,
        }
    }

    pub fn send(&self, cx: &mut Context, message: Message) {
        if self.is_open {
            cx.move_actions.push(MoveAction::Send(self.id, message));
        }
    }

    pub fn close(&mut self, cx: &mut Context) {
        if core::mem::take(&mut self.is_open) {
            cx.move_actions.push(MoveAction::Close(self.id));
        }
    }

    pub fn without_stream(self) -> Self {
        Self { is_open: false, ..self }
    }

    /// The job resumes on another stream.
    pub fn reopen(&mut self, id: JobId) {
        self.id = id;
        self.is_open = true;
    }

    /// Has the keys deleted, but for those of slots that this node has got in another way, or has a prepared intent for.
    pub fn empty(&self, cx: &mut Context, keys: OtherCopy) {
        let kept = union(cx.view.myself().slots(), &cx.view.importing().map(|(slot, _)| slot).collect());
        let kept = union(&kept, &cx.group.slots_with_intent(Step::Prepared));
        let all = difference(self.slots(), &kept);

        let unmoved = if keys == OtherCopy::AtSource { SlotSet::default() } else { all.clone() };
        cx.move_actions.push(MoveAction::Empty(self.id, Box::new(LostSlots { all, unmoved })));
    }

    pub fn hear(&mut self, cx: &Context) {
        self.heard_at = cx.now();
    }

    pub fn poll_silence(&self, cx: &mut Context) -> bool {
        cx.poll_timer(self.heard_at.saturating_add(cx.settings.moves.silence_timeout_ms))
    }

    pub fn keep_alive(&mut self, cx: &mut Context) {
        if self.is_open && cx.poll_timer(self.ack_at) {
            self.send(cx, Message::Ack);
            self.ack_at = cx.now() + ACK_MS;
            cx.wake_at(self.ack_at);
        }
    }
}

/// The node that is most likely to lead another shard.
pub fn primary_of(cx: &Context, shard: NodeId) -> Option<&Node> {
    let primaries = cx.view.peers().filter(|node| node.is_primary() && node.shard == shard);
    primaries.max_by_key(|node| (node.is_reachable(), node.epoch))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Share {
    All,
    Some,
    None,
}
