//! The start: which keys a primary keeps, and whether it stands back because it has lost data.
//!
//! A primary that restarts before anybody calls it failed may have less data than a replica, which would then copy the loss. If a replica
//! shows a greater offset than the primary has loaded, the primary sends FAIL about itself. That starts an ordinary election, also among
//! Redis and Valkey nodes.
//!
//! An empty primary serves nobody until it has heard from its replicas or finds them unreachable. For a replica that
//! is marked as failed already, it waits only as long as every primary does at its start. One with data serves as
//! usual. Both still stand back for a replica that comes later, until they have taken a write: after that, each side
//! has data that the other lacks.

use crate::bus::failure::count_reports;
use crate::context::Context;
use crate::failover::cluster_state::START_DELAY_MS;
use crate::formats::sets::{difference, union};
use crate::formats::wire::{Body, NodeId};
use crate::mutants::{Mutant, breaks};
use crate::ownership::kept;
use crate::view::node::Node;
use alloc::format;
use alloc::vec::Vec;
use base::slots::SlotSet;

/// How often FAIL is repeated, for the nodes that had no link yet.
const REPEAT_MS: u64 = 200;
/// An election that has not succeeded within this time needs an operator.
const WARN_MS: u64 = 10_000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Loading,
    /// The node is an empty primary and waits to hear whether a replica has data.
    Listening,
    /// The node serves, and has not heard from these replicas of its last run.
    Watching(Vec<NodeId>),
    /// A replica has more data.
    Resigned {
        /// When to tell the operator that no replica has taken over.
        warn_at: Option<u64>,
        tell_at: u64,
    },
    Done,
}

#[derive(Debug, Default)]
pub struct Restart {
    phase: Phase,
    /// The offset of the data of the start, unless there was none.
    loaded_offset: Option<u64>,
    /// When a primary with data stops waiting for a successor. The time runs while it reaches a majority.
    resumes_at: Option<u64>,
}

impl Restart {
    pub fn finish_loading(&mut self, cx: &mut Context, slots_with_keys: &SlotSet) {
        let myself = cx.view.myself();
        let is_empty = slots_with_keys.is_empty() && myself.offset == 0;
        self.loaded_offset = (!is_empty).then_some(myself.offset);
        self.phase = Self::phase_after_loading(cx, is_empty);
        // In a commit quorum the ownership record says which keys stay.
        if myself.is_primary() && !cx.group.is_member() {
            reconcile(cx, slots_with_keys);
        }
    }

    fn phase_after_loading(cx: &Context, is_empty: bool) -> Phase {
        if breaks(Mutant::ServesEmpty) {
            return Phase::Done;
        }
        if is_empty {
            return Phase::Listening;
        }
        // A former primary that the file does not know as a replica may have a greater offset, but of a history that has lost.
        Phase::Watching(cx.view.replicas_of(cx.view.me()).map(Node::id).collect())
    }

    /// This node may have less data than its replicas, as after a restart.
    pub fn resign_if_primary(&mut self, cx: &Context) {
        if self.serves() && cx.view.myself().is_primary() {
            self.phase = Phase::Listening;
            self.loaded_offset = None;
        }
    }

    pub fn is_loading(&self) -> bool {
        self.phase == Phase::Loading
    }

    /// Whether the start no longer keeps clients and replicas away.
    pub fn serves(&self) -> bool {
        matches!(self.phase, Phase::Watching(_) | Phase::Done)
    }

    /// Whether commands that could give this node a slot are refused. With one that its successor lacks, it would stay a primary beside it.
    pub fn takes_no_slot(&self, cx: &Context) -> bool {
        matches!(self.phase, Phase::Listening | Phase::Resigned { .. }) && !cx.group.is_member()
    }

    pub fn has_resigned(&self) -> bool {
        matches!(self.phase, Phase::Resigned { .. })
    }

    pub fn advance(&mut self, cx: &mut Context) {
        if matches!(self.phase, Phase::Loading | Phase::Done) {
            return;
        }
        if !cx.view.myself().is_voter() || cx.group.is_serving() {
            self.phase = Phase::Done;
        } else if self.serves() {
            self.watch(cx);
        } else if let Some(successor) = self.successor(cx, |_| true) {
            self.resign_for(cx, successor);
        } else {
            self.serve_if_all_are_heard(cx);
        }
    }

    fn successor(&self, cx: &Context, is_wanted: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        cx.view.replicas_of(cx.view.me()).find(|node| is_wanted(node.id) && self.may_succeed(node)).map(Node::id)
    }

    /// A replica that must not fail over holds up only an empty primary, which has nothing to serve.
    fn may_succeed(&self, replica: &Node) -> bool {
        match self.loaded_offset {
            Some(offset) => replica.offset > offset && !replica.no_failover,
            None => replica.offset > 0,
        }
    }

    fn serve_if_all_are_heard(&mut self, cx: &mut Context) {
        // The file of a winner that has ended soon after its election names the old primary as a primary, or as its siblings' primary.
        let may_follow = |node: &&Node| node.primary() == Some(cx.view.me()) || node.shard == cx.view.myself().shard;
        let unheard = || cx.view.peers().filter(may_follow).filter(|node| node.contact.heard_at.is_none());
        let awaited = || unheard().filter(|node| node.is_reachable());
        if awaited().any(|node| !is_marked_as_failed(cx, node)) {
            return;
        }

        // The mark may be out of date, so the replica gets time to speak.
        let ends_at = awaited().map(|node| node.contact.known_since + START_DELAY_MS).max();
        let unheard = unheard().map(Node::id).collect();
        if breaks(Mutant::TrustsOldFailure) || ends_at.is_none_or(|at| cx.poll_timer(at)) {
            self.phase = Phase::Watching(unheard);
        }
    }

    /// Only a replica's first packet counts, because its offset grows once it follows this run.
    fn watch(&mut self, cx: &mut Context) {
        let Phase::Watching(unheard) = &mut self.phase else { return };
        if !Self::may_lag_behind_replica(cx) {
            self.phase = Phase::Done;
            return;
        }
        let is_heard = |id: &mut NodeId| cx.view.get(*id).is_none_or(|node| node.contact.heard_at.is_some());
        let heard: Vec<NodeId> = unheard.extract_if(.., is_heard).collect();
        if unheard.is_empty() {
            self.phase = Phase::Done;
        }
        if let Some(successor) = self.successor(cx, |id| heard.contains(&id)) {
            self.resign_for(cx, successor);
        }
    }

    /// Whether a replica may have more data than this node has loaded. A commit quorum settles that by itself.
    fn may_lag_behind_replica(cx: &Context) -> bool {
        if breaks(Mutant::ServesOldData) {
            return false;
        }
        cx.data.may_be_old && !cx.group.is_member()
    }

    fn resign_for(&mut self, cx: &mut Context, successor: NodeId) {
        let successor = cx.name(successor);
        if !self.has_resigned() {
            cx.warn(match self.loaded_offset {
                Some(_) => {
                    format!("This primary has restarted with less data than its replica {successor}: standing back.")
                }
                None => format!(
                    "This primary has restarted without data, and its replica {successor} has data: standing back."
                ),
            });
            self.phase = Phase::Resigned { warn_at: Some(cx.now() + WARN_MS), tell_at: 0 };
        }
        if self.poll_wait(cx) {
            cx.warn(format!("The replica {successor} has not taken over, so this primary serves its older data."));
            self.phase = Phase::Done;
            return;
        }
        let Phase::Resigned { warn_at, tell_at } = &mut self.phase else { unreachable!("the node has resigned") };
        if warn_at.take_if(|at| cx.poll_timer(*at)).is_some() {
            cx.warn(format!(
                "No replica has taken over, so this primary's slots are not served. To keep the data, send CLUSTER FAILOVER FORCE \
                 to replica {successor}; if its commit quorum has lost its majority, REPLICAOF NO ONE FORCE. \
                 To go on without the data, reset that replica and send CLUSTER FORGET for it to this node."
            ));
        }
        if cx.poll_timer(*tell_at) {
            cx.broadcast(&Body::Fail(cx.view.me()));
            *tell_at = cx.now() + REPEAT_MS;
            cx.wake_at(*tell_at);
        }
    }

    /// A Redis replica that has restarted never campaigns, so a primary that has data waits only for the time of two elections.
    fn poll_wait(&mut self, cx: &mut Context) -> bool {
        let census = cx.view.census();
        let has_majority = census.reachable.min(census.heard + 1) > census.voters / 2;
        if self.loaded_offset.is_none() || !has_majority {
            self.resumes_at = None;
            return false;
        }
        let resumes_at = *self.resumes_at.get_or_insert(cx.now() + WARN_MS + 2 * cx.node_timeout());
        cx.poll_timer(resumes_at)
    }
}

/// Whether a node had failed when this one stopped, or the other primaries need only this one's voice to fail it.
fn is_marked_as_failed(cx: &Context, node: &Node) -> bool {
    if breaks(Mutant::AwaitsFailedReplica) {
        return false;
    }

    let reports = count_reports(cx, node);
    node.contact.was_failed || (reports > 0 && reports + 1 >= cx.view.majority())
}

/// A primary takes the unassigned slots in which it has keys, and deletes its keys in the closed slots of other nodes.
fn reconcile(cx: &mut Context, slots_with_keys: &SlotSet) {
    let importing: SlotSet = cx.view.importing().map(|(slot, _)| slot).collect();
    let stray = difference(slots_with_keys, &union(cx.view.myself().slots(), &importing));
    let unassigned = cx.view.voters().fold(stray.clone(), |rest, node| difference(&rest, node.slots()));
    let foreign = difference(&stray, &union(&unassigned, &kept::slots(cx).collect()));
    if let Some(first) = unassigned.iter().next() {
        let count = unassigned.len();
        cx.notice(format!(
            "I have keys for {count} unassigned slots, from slot {first} on. Taking responsibility for them."
        ));
        cx.view.assign(&unassigned, Some(cx.view.me()));
    }
    if let Some(first) = foreign.iter().next() {
        let count = foreign.len();
        cx.warn(format!("I have keys for {count} slots of other nodes, from slot {first} on. Deleting those keys."));
        cx.slots_to_drop = Some(foreign.clone());
    }
}
