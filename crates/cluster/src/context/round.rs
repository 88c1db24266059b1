//! Making sure that other nodes have heard this node's header, and that it has heard their objections.

use crate::context::Context;
use crate::context::pings;
use crate::formats::wire::NodeId;
use crate::mutants::{Mutant, breaks};
use crate::view::node::Node;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

/// One PING to each of some nodes. A node answers after it has taken in the PING's claim, and sends UPDATE first if it knows a better one.
#[derive(Clone, Debug, Default)]
pub struct Round {
    /// When each node was pinged, or `None` once it has answered.
    asked: BTreeMap<NodeId, Option<u64>>,
    began: Option<u64>,
}

impl Round {
    /// When the first PING left. A round that takes long begins again.
    pub fn began(&self) -> Option<u64> {
        self.began
    }

    /// Whether this node's replicas and the nodes that `is_needed` chooses have answered. Failed nodes are not waited for.
    pub fn poll_reached(&mut self, cx: &mut Context, is_needed: impl Fn(&Node) -> bool) -> bool {
        self.poll_answers(cx, is_needed, false)
    }

    /// The same, and a majority of the primaries has answered too. Outside a commit quorum, each of those must have saved the claim.
    pub fn poll_majority(&mut self, cx: &mut Context, is_needed: impl Fn(&Node) -> bool) -> bool {
        self.poll_answers(cx, is_needed, true)
    }

    fn poll_answers(&mut self, cx: &mut Context, is_needed: impl Fn(&Node) -> bool, needs_majority: bool) -> bool {
        let (me, now) = (cx.view.me(), cx.now());
        // Old answers confirm nothing.
        if now > *self.began.get_or_insert(now) + cx.node_timeout() / 2 {
            *self = Self { asked: BTreeMap::new(), began: Some(now) };
        }
        for (id, at) in &mut self.asked {
            at.take_if(|at| cx.view.get(*id).is_some_and(|node| node.contact.ping_sent != Some(*at)));
        }
        let is_needed =
            |cx: &Context, node: &Node| !node.is_failed() && (cx.view.may_be_my_replica(node) || is_needed(node));
        let is_due = |node: &&Node| {
            (is_needed(cx, node) || (needs_majority && node.is_voter()))
                && !self.asked.contains_key(&node.id)
                && node.contact.ping_sent.is_none()
                && cx.link_to(node).is_some()
        };
        for id in cx.view.peers().filter(is_due).map(Node::id).collect::<Vec<_>>() {
            pings::ping(cx, id);
            self.asked.insert(id, Some(now));
        }
        let has_answered = |node: &Node| node.id == me || self.asked.get(&node.id) == Some(&None);
        let counts_unsaved = cx.group.is_member() || breaks(Mutant::CountsUnsavedAnswers);
        let has_confirmed = |node: &&Node| has_answered(node) && (counts_unsaved || !node.contact.may_forget);
        cx.view.peers().all(|node| !is_needed(cx, node) || has_answered(node))
            && (!needs_majority || cx.view.voters().filter(has_confirmed).count() >= cx.view.majority())
    }
}
