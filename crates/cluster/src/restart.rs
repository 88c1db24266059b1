//! The start: which keys a primary keeps, and whether it stands back because it has lost its data.
//!
//! A primary that restarts empty before anybody calls it failed would make its replicas copy the emptiness. So it serves neither
//! clients nor replicas until it has heard from them. If one has data, the primary sends FAIL about itself, which starts an ordinary
//! election, also among Redis and Valkey nodes. It stands back until it is replaced, or until no replica that it has heard from has data.

use crate::context::Context;
use crate::mutants::{Mutant, breaks};
use crate::node::Node;
use crate::sets::{difference, union};
use crate::wire::Body;
use alloc::format;
use base::slots::SlotSet;

/// How often FAIL is repeated, for the nodes that had no link yet.
const REPEAT_MS: u64 = 200;
/// An election that has not succeeded within this time needs an operator.
const WARN_MS: u64 = 10_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Restart {
    #[default]
    Loading,
    /// The node is an empty primary and waits to hear whether a replica has data.
    Listening,
    /// A replica has data.
    Resigned {
        /// When to tell the operator that no replica has taken over.
        warn_at: Option<u64>,
        tell_at: u64,
    },
    Done,
}

impl Restart {
    pub fn finish_loading(&mut self, cx: &mut Context, slots_with_keys: &SlotSet) {
        let myself = cx.view.myself();
        let is_empty = slots_with_keys.is_empty() && myself.offset == 0;
        *self = if is_empty && !breaks(Mutant::ServesEmpty) { Self::Listening } else { Self::Done };
        // In a commit quorum the deed says which keys stay.
        if myself.is_primary() && !cx.group.is_member() {
            reconcile(cx, slots_with_keys);
        }
    }

    /// This node may have less data than its replicas, as after a restart.
    pub fn resign_if_primary(&mut self, cx: &Context) {
        if *self == Self::Done && cx.view.myself().is_primary() {
            *self = Self::Listening;
        }
    }

    /// Whether commands that could give this node a slot are refused. With one that its successor lacks, it would stay a primary beside it.
    pub fn takes_no_slot(self, cx: &Context) -> bool {
        matches!(self, Self::Listening | Self::Resigned { .. }) && !cx.group.is_member()
    }

    pub fn has_resigned(self) -> bool {
        matches!(self, Self::Resigned { .. })
    }

    pub fn settle(&mut self, cx: &mut Context) {
        if matches!(self, Self::Loading | Self::Done) {
            return;
        }
        let me = cx.view.me();
        let successor = cx.view.replicas_of(me).find(|node| node.offset > 0).map(Node::name);
        // The file of a winner that has ended soon after its election names the old primary as a primary, or as its siblings' primary.
        let may_follow = |node: &&Node| node.primary() == Some(me) || node.shard == cx.view.myself().shard;
        let has_heard_all =
            cx.view.peers().filter(may_follow).all(|node| node.contact.heard_at.is_some() || !node.is_reachable());
        if !cx.view.myself().is_voter() || cx.group.is_serving() || (successor.is_none() && has_heard_all) {
            *self = Self::Done;
            return;
        }
        let Some(successor) = successor else { return };
        if !self.has_resigned() {
            cx.warn(format!(
                "This primary has restarted without data, and its replica {successor} has data: standing back."
            ));
            *self = Self::Resigned { warn_at: Some(cx.now() + WARN_MS), tell_at: 0 };
        }
        let Self::Resigned { warn_at, tell_at } = self else { return };
        if warn_at.take_if(|at| cx.is_due(*at)).is_some() {
            cx.warn(format!(
                "No replica has taken over, so this primary's slots are not served. To keep the data, send CLUSTER FAILOVER FORCE \
                 to replica {successor}; if its commit quorum has lost its majority, REPLICAOF NO ONE FORCE. \
                 To go on without the data, reset that replica and send CLUSTER FORGET for it to this node."
            ));
        }
        if cx.is_due(*tell_at) {
            cx.broadcast(&Body::Fail(me));
            *tell_at = cx.now() + REPEAT_MS;
            cx.is_due(*tell_at);
        }
    }
}

/// A primary takes the unassigned slots in which it has keys, and deletes its keys in the slots of other nodes.
fn reconcile(cx: &mut Context, slots_with_keys: &SlotSet) {
    let importing: SlotSet = cx.view.importing().map(|(slot, _)| slot).collect();
    let stray = difference(slots_with_keys, &union(cx.view.myself().slots(), &importing));
    let unassigned = cx.view.voters().fold(stray.clone(), |rest, node| difference(&rest, node.slots()));
    let foreign = difference(&stray, &unassigned);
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
