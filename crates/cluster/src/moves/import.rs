//! The target's side of a move.
//!
//! ```text
//!   Queued ─► Clearing ─► AwaitingAck ─► Receiving ─► Preparing ─► AwaitingPause ─► Preparing ─► Requested ─► Granted
//!                                                                                                               │
//!   success ◄─ Fencing, if the source is lost ◄─ Confirming ◄─ Claiming ◄───────────────────────────────────────┘
//!              └──────────────────── writers wait ─────────────────────┘
//! ```
//! The target asks for the slots only when its replicas have the keys, and a majority knows the epoch that it will claim with. So every
//! later election in the source's shard, and every fence, beats that claim. It therefore takes no write until the source's shard has yielded.
//! Its own replicas hear the claim first, because the source deletes the keys when it hears it.
//!
//! In a commit quorum the first preparation is a commit, and `prepared.rs` takes over in place of the second.

use super::job::OtherCopy;
use super::job::{Job, OUT_OF_ORDER, Permissions, QUORUM_CHANGED, Share, TIMED_OUT};
use super::record::Outcome;
use super::release::Release;
use crate::api::moves::{JobEvent, MoveAction};
use crate::context::Context;
use crate::context::epoch::{self, EpochBarrier};
use crate::context::fence::Fence;
use crate::context::group::{self, ProposalId};
use crate::context::pings;
use crate::context::round::Round;
use crate::formats::sets::{difference, intersection};
use crate::formats::syncslots::Message;
use crate::formats::wire::{Header, NodeId};
use crate::mutants::{Mutant, breaks};
use crate::view::node::Node;
use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::format;

/// How often a replica that lags is asked for its offset.
const POLL_MS: u64 = 2;

/// Nodes with one epoch that move slots to each other all wait for their own export. After so long the smaller id goes first. Until then
/// the other node may be saving a new epoch, which this node's would equal.
const TIE_MS: u64 = 250;

const LOST_SLOTS: &str = "Slots are no longer owned by source node";

/// The wait for an epoch that beats the source's, and for replicas that have the data. It comes twice, so that the long part of it is over
/// before writers wait.
#[derive(Debug)]
struct Preparation {
    is_last: bool,
    /// The replicas need this offset.
    offset: u64,
    round: Round,
    /// The epoch that `round` spreads. Without one it only makes sure that this node is still a primary.
    epoch: Option<u64>,
    /// The epoch above which this node is taking a new one.
    floor: Option<u64>,
    poll_at: u64,
    breaks_tie_at: u64,
    ends_at: u64,
}

impl Preparation {
    fn new(cx: &Context, is_last: bool) -> Self {
        let (myself, ends_at) = (cx.view.myself(), cx.now().saturating_add(cx.settings.moves.silence_timeout_ms));
        // A replica reports 0 until its full sync is done.
        let (offset, epoch) = (myself.offset.max(1), is_last.then_some(myself.epoch));
        let (round, breaks_tie_at) = (Round::default(), cx.now() + TIE_MS);
        Self { is_last, offset, round, epoch, floor: None, poll_at: 0, breaks_tie_at, ends_at }
    }

    fn lags(&self, me: NodeId, node: &Node) -> bool {
        if breaks(Mutant::ClaimsBeforeReplicasHaveData) {
            return false;
        }
        node.primary() == Some(me) && !node.is_failed() && node.offset < self.offset
    }

    fn poll(&mut self, cx: &mut Context, source: NodeId, permissions: Permissions) -> bool {
        let (me, epoch) = (cx.view.me(), cx.view.myself().epoch);
        let is_spread = cx.my_claim().0 == epoch && {
            if self.epoch.is_some_and(|spread| spread != epoch) {
                self.round = Round::default();
                self.epoch = Some(epoch);
            }
            self.round.poll_majority(cx, |node| node.id == source)
        };
        let beats_source = epoch > cx.view.node(source).epoch;
        let goes_first = permissions.may_break_tie && me < source && epoch == cx.view.node(source).epoch;
        let may_bump = permissions.may_bump || (goes_first && cx.poll_timer(self.breaks_tie_at));
        let wants_epoch = may_bump && (self.epoch.is_none() || !beats_source);
        self.floor.take_if(|_| !wants_epoch);
        if is_spread && wants_epoch && !epoch::is_greatest(cx) {
            self.floor.get_or_insert(cx.view.current_epoch());
        }
        if let Some(floor) = self.floor {
            if epoch::rise_above(cx, floor, false) {
                let taken = cx.view.myself().epoch;
                cx.notice(format!("configEpoch set to {taken} for an import of slots"));
                self.round = Round::default();
                self.epoch = Some(taken);
                self.floor = None;
                return self.poll(cx, source, permissions);
            }
            return false;
        }
        if cx.view.peers().any(|node| self.lags(me, node)) {
            if cx.poll_timer(self.poll_at) {
                pings::ping_all(cx, |node| self.lags(me, node) && node.contact.ping_sent.is_none());
                self.poll_at = cx.now() + POLL_MS;
                cx.wake_at(self.poll_at);
            }
            return false;
        }
        is_spread && beats_source
    }
}

#[derive(Debug)]
enum Stage {
    /// An earlier job still has some of the slots.
    Queued,
    /// Keys that were left in the slots are deleted.
    Clearing,
    AwaitingAck,
    Receiving,
    Preparing(Preparation),
    /// A commit quorum gets the snapshot before writers wait.
    Committing(Option<ProposalId>),
    AwaitingPause,
    /// A commit quorum has got the last write.
    Complete,
    Requested {
        epoch: u64,
    },
    Granted {
        epoch: u64,
    },
    /// Only this node's replicas are shown the claim, once it is saved. One that campaigns may have saved its slots already.
    Claiming(EpochBarrier),
    Confirming {
        round: Round,
        /// The nodes that have shown a header in which only this node has the slots.
        yielded: BTreeSet<NodeId>,
    },
    Fencing(Fence),
    Releasing(Release, Outcome),
    Emptying(Outcome),
    Ended(Outcome),
}

#[derive(Debug)]
pub struct Import {
    source: NodeId,
    has_quorum: bool,
    /// Whether a replica of the source has asked for votes.
    has_seen_election: bool,
    stage: Stage,
}

impl Import {
    pub fn new(source: NodeId, has_quorum: bool) -> Self {
        Self { source, has_quorum, has_seen_election: false, stage: Stage::Queued }
    }

    /// The state's name in Valkey.
    pub fn state(&self) -> &'static str {
        match self.stage {
            Stage::Queued | Stage::Clearing | Stage::AwaitingAck => "waiting-for-ack",
            Stage::Receiving => "receiving-snapshot",
            Stage::Preparing(_) | Stage::Committing(_) | Stage::AwaitingPause | Stage::Complete => "waiting-for-paused",
            Stage::Requested { .. } => "failover-requested",
            Stage::Granted { .. } | Stage::Claiming(_) | Stage::Confirming { .. } | Stage::Fencing(_) => {
                "failover-granted"
            }
            Stage::Releasing(..) | Stage::Emptying(_) | Stage::Ended(_) => "cleaning-up",
        }
    }

    /// Whether this node has claimed the slots and may still lose them, so that writers wait.
    pub fn has_claimed(&self) -> bool {
        matches!(self.stage, Stage::Claiming(_) | Stage::Confirming { .. } | Stage::Fencing(_))
    }

    pub fn withholds_claim(&self) -> bool {
        if breaks(Mutant::ShowsClaimBeforeReplicasKnow) {
            return false;
        }
        matches!(self.stage, Stage::Claiming(_))
    }

    /// Whether the source counts on this node's present epoch. A greater one could beat the source's fence.
    pub fn fixes_epoch(&self) -> bool {
        matches!(self.stage, Stage::Requested { .. } | Stage::Granted { .. }) || self.has_claimed()
    }

    /// Whether a new epoch would strengthen a claim that may have lost.
    pub fn forbids_fence(&self) -> bool {
        matches!(self.stage, Stage::Claiming(_) | Stage::Confirming { .. })
    }

    pub fn source(&self) -> NodeId {
        self.source
    }

    pub fn is_complete(&self) -> bool {
        matches!(self.stage, Stage::Complete)
    }

    pub fn is_queued(&self) -> bool {
        matches!(self.stage, Stage::Queued)
    }

    pub fn has_failed(&self) -> bool {
        matches!(self.stage, Stage::Releasing(..) | Stage::Emptying(_) | Stage::Ended(_))
    }

    /// Fails the job, unless the claim is made: then only the bus decides.
    pub fn abort(&mut self, cx: &mut Context, job: &mut Job, why: &str) {
        if self.has_claimed() || self.has_failed() {
            return;
        }
        job.close(cx);
        if self.is_queued() {
            self.stage = Stage::Ended(Outcome::failed(why));
        } else {
            job.empty(cx, OtherCopy::AtSource);
            self.stage = Stage::Emptying(Outcome::failed(why));
        }
    }

    pub fn read_request(&mut self, request: &Header) {
        self.has_seen_election |= request.primary == Some(self.source);
    }

    pub fn read_header(&mut self, cx: &mut Context, job: &Job, header: &Header) {
        let (me, is_disputed) = (cx.view.me(), job.ranges.overlap(&header.slots));
        if let Stage::Confirming { yielded, .. } = &mut self.stage
            && (header.primary == Some(me) || !is_disputed)
        {
            // It stays there, because a packet with the old claim can be overtaken on the other link.
            yielded.insert(header.sender);
        }
        // A successor of the source that was elected with this node's epoch already takes writes.
        let sender = cx.view.node(header.sender);
        let is_rival = header.primary.is_none()
            && header.config_epoch == cx.view.myself().epoch
            && cx.view.get(self.source).is_some_and(|source| source.shard == sender.shard);
        if self.has_claimed() && is_disputed && is_rival {
            cx.view.assign(&intersection(job.slots(), &header.slots), Some(header.sender));
            cx.saving.note_yield(cx.view.revision());
        }
    }

    pub fn take(&mut self, cx: &mut Context, job: &mut Job, event: JobEvent) {
        self.stage = match (&self.stage, event) {
            (_, JobEvent::Broken(why)) => {
                job.close(cx);
                return self.abort(cx, job, &why);
            }
            (Stage::Clearing, JobEvent::Emptied) => {
                cx.move_actions.push(MoveAction::Accept(job.id, Box::new(job.slots().clone())));
                job.hear(cx);
                Stage::AwaitingAck
            }
            (Stage::Emptying(outcome), JobEvent::Emptied) => Stage::Ended(outcome.clone()),
            (Stage::AwaitingAck, JobEvent::Message(Message::Ack)) => Stage::Receiving,
            (Stage::Receiving, JobEvent::Message(Message::SnapshotEof)) if self.has_quorum => {
                Stage::Committing(group::propose_intent(cx, job.record.name, None))
            }
            (Stage::AwaitingPause, JobEvent::Message(Message::Paused)) if self.has_quorum => Stage::Complete,
            (Stage::Receiving, JobEvent::Message(Message::SnapshotEof)) => {
                Stage::Preparing(Preparation::new(cx, false))
            }
            (Stage::AwaitingPause, JobEvent::Message(Message::Paused)) => Stage::Preparing(Preparation::new(cx, true)),
            (&Stage::Requested { epoch }, JobEvent::Message(Message::FailoverGranted)) => Stage::Granted { epoch },
            (_, JobEvent::Message(Message::Ack | Message::Capa))
            | (_, JobEvent::Heard | JobEvent::Emptied | JobEvent::Unsent(_) | JobEvent::Opened | JobEvent::Accepted) => {
                return;
            }
            (_, JobEvent::Message(_)) => return self.abort(cx, job, OUT_OF_ORDER),
        };
    }

    /// Returns the outcome once the job has ended. This node is a primary.
    pub fn advance(&mut self, cx: &mut Context, job: &mut Job, permissions: Permissions) -> Option<Outcome> {
        self.follow_owner(cx, job);
        if self.has_quorum != cx.group.is_member() {
            self.abort(cx, job, QUORUM_CHANGED);
        }
        while let Some(next) = self.step(cx, job, permissions) {
            self.stage = next;
        }
        if !matches!(self.stage, Stage::Queued | Stage::Clearing | Stage::AwaitingAck) {
            job.keep_alive(cx);
        }
        if !matches!(self.stage, Stage::Clearing) && !self.has_claimed() && !self.has_failed() && job.poll_silence(cx) {
            self.abort(cx, job, TIMED_OUT);
        }
        if let Stage::Ended(outcome) = &self.stage { Some(outcome.clone()) } else { None }
    }

    fn follow_owner(&mut self, cx: &mut Context, job: &mut Job) {
        let mine = job.share_of(cx, cx.view.me());
        if self.has_claimed() && mine != Share::All {
            job.close(cx);
            self.stage =
                Stage::Releasing(Release::default(), Outcome::failed("Another node's claim has won the slots"));
        } else if mine == Share::All {
            self.abort(cx, job, "Slots were unexpectedly assigned to myself during import");
        } else if job.share_of(cx, self.source) != Share::All {
            self.abort(cx, job, LOST_SLOTS);
        }
    }

    fn step(&mut self, cx: &mut Context, job: &mut Job, permissions: Permissions) -> Option<Stage> {
        let (me, source) = (cx.view.me(), self.source);
        match &mut self.stage {
            Stage::Queued => permissions.has_slots_alone.then(|| {
                job.empty(cx, OtherCopy::Unknown);
                Stage::Clearing
            }),
            Stage::Preparing(preparation) => {
                if preparation.poll(cx, source, permissions) {
                    let (is_last, epoch) = (preparation.is_last, cx.view.myself().epoch);
                    job.send(cx, if is_last { Message::RequestFailover } else { Message::RequestPause });
                    return Some(if is_last { Stage::Requested { epoch } } else { Stage::AwaitingPause });
                }
                if cx.poll_timer(preparation.ends_at) {
                    let why = match cx.view.peers().find(|node| preparation.lags(me, node)) {
                        Some(replica) => format!("Timed out waiting for replica {} to get the keys", replica.id),
                        None => "Timed out waiting for the source and a majority on the cluster bus".into(),
                    };
                    self.abort(cx, job, &why);
                }
                None
            }
            Stage::Committing(proposal) => (!cx.group.awaits(*proposal)).then(|| {
                // The epoch is only for the routes of other nodes, and is saved by the time that the claim is shown.
                if cx.view.myself().epoch <= cx.view.node(source).epoch {
                    cx.view.bump_epoch();
                }
                job.send(cx, Message::RequestPause);
                Stage::AwaitingPause
            }),
            Stage::Granted { epoch } if *epoch != cx.view.myself().epoch => {
                self.abort(cx, job, "The config epoch of the target changed during the handover");
                None
            }
            Stage::Granted { .. } => permissions.may_claim.then(|| {
                cx.view.assign(job.slots(), Some(me));
                cx.saving.hurry();
                Stage::Claiming(EpochBarrier::new(cx))
            }),
            Stage::Claiming(barrier) => {
                barrier.poll(cx, false).then(|| {
                    cx.withheld = difference(&cx.withheld, job.slots());
                    // Valkey builds its answer to a PING before it reads the claim in it.
                    pings::announce(cx, |_| true);
                    Stage::Confirming { round: Round::default(), yielded: BTreeSet::new() }
                })
            }
            Stage::Confirming { .. } if breaks(Mutant::ServesBeforeSourceYields) => {
                Some(Stage::Ended(Outcome::Success))
            }
            Stage::Confirming { round, yielded } => {
                let shard = cx.view.get(source).map(|node| node.shard);
                let is_in_source_shard = |node: &Node| node.primary() == Some(source) || Some(node.shard) == shard;
                let is_peer = |node: &Node| node.is_reachable() && is_in_source_shard(node);
                let has_yielded = |node: &Node| yielded.contains(&node.id);
                if !round.poll_majority(cx, is_peer) || cx.view.peers().any(|node| is_peer(node) && !has_yielded(node))
                {
                    return None;
                }
                // A source that is not heard may have saved a fence.
                let is_silent = |node: &Node| is_in_source_shard(node) && !has_yielded(node);
                let has_heard_shard =
                    yielded.contains(&source) && !may_have_silent_winner(cx, self.has_seen_election, is_silent);
                Some(if has_heard_shard { Stage::Ended(Outcome::Success) } else { Stage::Fencing(Fence::default()) })
            }
            Stage::Fencing(fence) => {
                fence.poll(cx, permissions.may_fence, |_| false).then_some(Stage::Ended(Outcome::Success))
            }
            Stage::Releasing(release, outcome) => release.poll(cx, job.slots()).then(|| {
                job.empty(cx, OtherCopy::after_grant(cx));
                Stage::Emptying(outcome.clone())
            }),
            Stage::Clearing
            | Stage::AwaitingAck
            | Stage::Receiving
            | Stage::AwaitingPause
            | Stage::Complete
            | Stage::Requested { .. }
            | Stage::Emptying(_)
            | Stage::Ended(_) => None,
        }
    }
}

/// Whether a replica of the source may have saved a victory with the slots that this node has claimed.
fn may_have_silent_winner(cx: &Context, has_seen_election: bool, is_silent: impl Fn(&Node) -> bool) -> bool {
    if breaks(Mutant::IgnoresSilentWinner) {
        return false;
    }
    has_seen_election || cx.view.peers().any(is_silent)
}
