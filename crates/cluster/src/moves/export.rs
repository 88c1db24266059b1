//! The source's side of a move.
//!
//! ```text
//!   Connecting ─► Establishing ─► Streaming ─► WaitingToPause ─► Paused ─► Granted ─┬─► Releasing ─► success
//!                                                                └─ writers wait ───┴─► Fencing ───► failed, or Releasing
//! ```
//! Before the grant a failure just ends the job. After it the target may have claimed the slots without this node knowing, so the writers
//! wait until the claim arrives, or until a fence has made it void. In a commit quorum `outcome_sender.rs` takes over in place of `Granted`.

use super::job::{Job, OUT_OF_ORDER, Permissions, QUORUM_CHANGED, Share, TIMED_OUT};
use super::record::Outcome;
use super::release::Release;
use crate::api::moves::{JobEvent, MoveAction};
use crate::context::Context;
use crate::context::epoch::EpochBarrier;
use crate::context::fence::Fence;
use crate::context::group::{self, MigrationIntent, ProposalId, Step};
use crate::formats::syncslots::Message;
use crate::formats::wire::NodeId;
use crate::mutants::{Mutant, breaks};
use crate::view::node::Node;
use alloc::boxed::Box;

const LOST_SLOTS: &str = "Slots are no longer owned by myself";

#[derive(Debug)]
enum Stage {
    Connecting,
    Establishing,
    Streaming {
        is_snapshot_sent: bool,
    },
    WaitingToPause,
    Paused {
        until: u64,
        /// Whether the target has asked for the slots.
        is_asked: bool,
    },
    Granted {
        until: u64,
    },
    /// The first round waits for the target until `until`, since its answer shows a claim that it has made.
    Fencing {
        fence: Fence,
        until: u64,
        outcome: Outcome,
    },
    Releasing(Release, Outcome),
    Ended(Outcome),
}

/// What a source in a commit quorum has of a job in its ownership record.
#[derive(Clone, Copy, Debug)]
struct Offer {
    /// The target's shard.
    shard: NodeId,
    /// The ownership record with the offer, once that is written.
    proposal: Option<ProposalId>,
}

impl Offer {
    /// Returns whether the offer is committed, so that the target may commit its own intent.
    fn poll_commit(&mut self, cx: &mut Context, job: &Job) -> bool {
        if self.proposal.is_none() {
            let intent =
                MigrationIntent { step: Step::Offered, shard: self.shard, slots: Box::new(job.slots().clone()) };
            self.proposal = group::propose_intent(cx, job.record.name, Some(intent));
        }
        !cx.group.awaits(self.proposal)
    }
}

#[derive(Debug)]
pub struct Export {
    target: NodeId,
    offer: Option<Offer>,
    stage: Stage,
    barrier: Option<EpochBarrier>,
}

impl Export {
    pub fn start(cx: &mut Context, job: &mut Job, target: NodeId) -> Self {
        let endpoint = &cx.view.node(target).endpoint;
        let port = if cx.settings.tls_replication { endpoint.tls_port } else { endpoint.tcp_port };
        let offer = cx.group.is_member().then(|| Offer { shard: cx.view.node(target).shard, proposal: None });
        let mut export = Self { target, offer, stage: Stage::Connecting, barrier: None };
        let host = cx.host_of(target).unwrap_or_default();
        match cx.ip_of(cx.view.node(target)) {
            Some(ip) => cx.move_actions.push(MoveAction::Connect { job: job.id, ip, host, port }),
            None => export.abort(cx, job, Outcome::failed("Unable to connect to target node: it has no address")),
        }
        export
    }

    /// The state's name in Valkey.
    pub fn state(&self) -> &'static str {
        match self.stage {
            Stage::Connecting => "connecting",
            Stage::Establishing => "reading-establish-response",
            Stage::Streaming { is_snapshot_sent: false } => "snapshotting",
            Stage::Streaming { is_snapshot_sent: true } => "replicating",
            Stage::WaitingToPause => "waiting-to-pause",
            Stage::Paused { .. } => "failover-paused",
            Stage::Granted { .. } | Stage::Fencing { .. } | Stage::Releasing(..) | Stage::Ended(_) => {
                "failover-granted"
            }
        }
    }

    pub fn holds_writers(&self) -> bool {
        matches!(self.stage, Stage::Paused { .. } | Stage::Granted { .. } | Stage::Fencing { .. })
    }

    /// The shard that has to be told the outcome, if this node's ownership record has an offer to one.
    pub fn offered_to(&self) -> Option<NodeId> {
        self.offer.filter(|offer| offer.proposal.is_some()).map(|offer| offer.shard)
    }

    pub fn is_paused(&self) -> bool {
        matches!(self.stage, Stage::Paused { .. })
    }

    /// Whether a claim of the target is expected, which a new epoch of this node would defeat.
    pub fn awaits_claim(&self) -> bool {
        matches!(self.stage, Stage::Granted { .. })
    }

    pub fn has_lost_slots(&self) -> bool {
        matches!(self.stage, Stage::Releasing(..))
    }

    /// Ends the job with this outcome, unless the target turns out to have the slots.
    pub fn abort(&mut self, cx: &mut Context, job: &mut Job, outcome: Outcome) {
        job.close(cx);
        self.stage = match self.stage {
            Stage::Granted { until } if Self::fences_after_grant() => {
                Stage::Fencing { fence: Fence::default(), until, outcome }
            }
            Stage::Fencing { .. } | Stage::Releasing(..) | Stage::Ended(_) => return,
            Stage::Connecting
            | Stage::Establishing
            | Stage::Streaming { .. }
            | Stage::WaitingToPause
            | Stage::Paused { .. }
            | Stage::Granted { .. } => Stage::Ended(outcome),
        };
    }

    /// The target may have claimed slots that were granted, so only a fence lets their writers continue.
    fn fences_after_grant() -> bool {
        !breaks(Mutant::ResumesWithoutFence)
    }

    pub fn take(&mut self, cx: &mut Context, job: &mut Job, event: JobEvent) {
        self.stage = match (&self.stage, event) {
            (_, JobEvent::Broken(why)) => return self.abort(cx, job, Outcome::Failed(why)),
            (Stage::Connecting, JobEvent::Opened) => {
                let (source, name, ranges) = (cx.view.me(), job.record.name, job.ranges.clone());
                job.send(cx, Message::Establish { source, name, ranges, shard: self.offer.map(|offer| offer.shard) });
                Stage::Establishing
            }
            (Stage::Establishing, JobEvent::Accepted) => {
                job.send(cx, Message::Ack);
                cx.move_actions.push(MoveAction::Snapshot(job.id, Box::new(job.slots().clone())));
                job.send(cx, Message::SnapshotEof);
                Stage::Streaming { is_snapshot_sent: false }
            }
            (stage, JobEvent::Unsent(bytes)) => {
                job.record.unsent_bytes = bytes;
                let Stage::Streaming { .. } = stage else { return };
                Stage::Streaming { is_snapshot_sent: true }
            }
            (Stage::Streaming { .. }, JobEvent::Message(Message::RequestPause)) => Stage::WaitingToPause,
            (&Stage::Paused { until, .. }, JobEvent::Message(Message::RequestFailover)) => {
                Stage::Paused { until, is_asked: true }
            }
            (_, JobEvent::Message(Message::Ack | Message::Capa) | JobEvent::Heard | JobEvent::Emptied) => return,
            (_, JobEvent::Message(_) | JobEvent::Opened | JobEvent::Accepted) => {
                return self.abort(cx, job, Outcome::failed(OUT_OF_ORDER));
            }
        };
    }

    /// Returns the outcome once the job has ended.
    pub fn advance(&mut self, cx: &mut Context, job: &mut Job, permissions: Permissions) -> Option<Outcome> {
        self.follow_owner(cx, job);
        if self.offer.is_some() != cx.group.is_member() {
            self.abort(cx, job, Outcome::failed(QUORUM_CHANGED));
        }
        let is_unopposed = matches!(self.stage, Stage::WaitingToPause | Stage::Paused { .. })
            && match &mut self.offer {
                Some(offer) => offer.poll_commit(cx, job),
                None => self.poll_barrier(cx),
            };
        match &self.stage {
            Stage::WaitingToPause if is_unopposed && may_pause(cx, job, permissions) => {
                job.send(cx, Message::Paused);
                let until = cx.now().saturating_add(cx.settings.moves.pause_timeout_ms);
                self.stage = Stage::Paused { until, is_asked: false };
                cx.wake_at(until);
            }
            Stage::Connecting | Stage::Establishing | Stage::Streaming { .. } | Stage::WaitingToPause => {
                if job.poll_silence(cx) {
                    self.abort(cx, job, Outcome::failed(TIMED_OUT));
                }
            }
            &Stage::Paused { until, .. } if cx.poll_timer(until) => {
                self.abort(cx, job, Outcome::failed("Timed out before streaming completed"));
            }
            Stage::Paused { is_asked: true, .. } if self.offer.is_some() => self.stage = Stage::Ended(Outcome::Success),
            Stage::Paused { is_asked: true, .. } if is_unopposed => {
                job.send(cx, Message::FailoverGranted);
                let until = cx.now().saturating_add(cx.settings.moves.pause_timeout_ms);
                self.stage = Stage::Granted { until };
                cx.wake_at(until);
            }
            &Stage::Granted { until } if cx.poll_timer(until) => {
                self.abort(cx, job, Outcome::failed("Unpaused before migration completed: the target made no claim"));
            }
            Stage::Paused { .. } | Stage::Granted { .. } => {}
            Stage::Fencing { .. } | Stage::Releasing(..) | Stage::Ended(_) => {}
        }
        match &mut self.stage {
            Stage::Connecting | Stage::Establishing => None,
            Stage::Streaming { .. } | Stage::WaitingToPause | Stage::Paused { .. } | Stage::Granted { .. } => {
                job.keep_alive(cx);
                None
            }
            Stage::Fencing { fence, until, outcome } => {
                let waits = !cx.poll_timer(*until);
                let is_target = |node: &Node| waits && node.id == self.target && node.is_reachable();
                fence.poll(cx, permissions.may_fence, is_target).then(|| outcome.clone())
            }
            Stage::Releasing(release, outcome) => {
                (cx.view.myself().is_replica() || release.poll(cx, job.slots())).then(|| outcome.clone())
            }
            Stage::Ended(outcome) => Some(outcome.clone()),
        }
    }

    /// Whether any replica that replaces this node will beat the target's claim. One with a lower epoch would take writes and lose them.
    fn poll_barrier(&mut self, cx: &mut Context) -> bool {
        if breaks(Mutant::GrantsDuringElection) {
            return true;
        }
        if !cx.view.may_have_replica() {
            return true;
        }
        let claimed_in = cx.view.get(self.target).map_or(0, |target| target.epoch);
        self.barrier.take_if(|barrier| barrier.epoch() < claimed_in);
        self.barrier.get_or_insert_with(|| EpochBarrier::new(cx)).poll(cx, false)
    }

    fn follow_owner(&mut self, cx: &mut Context, job: &mut Job) {
        if matches!(self.stage, Stage::Releasing(..) | Stage::Ended(_)) {
            return;
        }
        match job.share_of(cx, cx.view.me()) {
            Share::All => {}
            Share::None if matches!(self.stage, Stage::Granted { .. } | Stage::Fencing { .. }) => {
                let shard = cx.view.get(self.target).map(|node| node.shard);
                let has_moved =
                    cx.view.voters().any(|node| Some(node.shard) == shard && job.share_of(cx, node.id) == Share::All);
                // The target holds its writers until this node has yielded, whatever becomes of the stream.
                job.close(cx);
                let outcome = if has_moved { Outcome::Success } else { Outcome::failed(LOST_SLOTS) };
                self.stage = Stage::Releasing(Release::default(), outcome);
            }
            Share::None | Share::Some => self.abort(cx, job, Outcome::failed(LOST_SLOTS)),
        }
    }
}

/// The target must be able to learn this node's epoch, and a restart of this node must know that the slots may be gone.
fn may_pause(cx: &Context, job: &Job, permissions: Permissions) -> bool {
    permissions.may_pause
        && permissions.has_slots_alone
        && job.record.unsent_bytes <= cx.settings.moves.pause_lag_bytes
        && job.is_saved(cx)
        && cx.my_claim().0 == cx.view.myself().epoch
}
