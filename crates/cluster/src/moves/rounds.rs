//! Making sure that other nodes have heard this node's claim, and that it has heard their objections.

use crate::context::Context;
use crate::mutants::{Mutant, breaks};
use crate::node::Node;
use crate::wire::NodeId;
use crate::{claims, gossip};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::vec::Vec;
use base::slots::SlotSet;

/// One PING to each of some nodes. A node answers after it has taken in the PING's claim, and sends UPDATE first if it knows a better one.
#[derive(Clone, Debug, Default)]
pub struct Round {
    /// When each node was pinged, or `None` once it has answered.
    asked: BTreeMap<NodeId, Option<u64>>,
    began: Option<u64>,
}

impl Round {
    /// Whether this node's replicas and the nodes that `is_needed` chooses have answered. Failed nodes are not waited for.
    pub fn has_reached(&mut self, cx: &mut Context, is_needed: impl Fn(&Node) -> bool) -> bool {
        self.has_reached_all(cx, is_needed, false)
    }

    /// The same, and a majority of the primaries has answered too.
    pub fn has_majority(&mut self, cx: &mut Context, is_needed: impl Fn(&Node) -> bool) -> bool {
        self.has_reached_all(cx, is_needed, true)
    }

    fn has_reached_all(&mut self, cx: &mut Context, is_needed: impl Fn(&Node) -> bool, needs_majority: bool) -> bool {
        let (me, now) = (cx.view.me(), cx.now());
        // Old answers confirm nothing.
        if now > *self.began.get_or_insert(now) + cx.node_timeout() / 2 {
            *self = Self { asked: BTreeMap::new(), began: Some(now) };
        }
        for (id, at) in &mut self.asked {
            at.take_if(|at| cx.view.get(*id).is_some_and(|node| node.contact.ping_sent != Some(*at)));
        }
        let is_needed = |node: &Node| !node.is_failed() && (node.primary() == Some(me) || is_needed(node));
        let is_due = |node: &&Node| {
            (is_needed(node) || (needs_majority && node.is_voter()))
                && !self.asked.contains_key(&node.id)
                && node.contact.ping_sent.is_none()
                && cx.link_to(node).is_some()
        };
        for id in cx.view.peers().filter(is_due).map(Node::id).collect::<Vec<_>>() {
            gossip::ping(cx, id);
            self.asked.insert(id, Some(now));
        }
        let has_answered = |node: &Node| node.id == me || self.asked.get(&node.id) == Some(&None);
        cx.view.peers().all(|node| !is_needed(node) || has_answered(node))
            && (!needs_majority || cx.view.voters().filter(|node| has_answered(node)).count() >= cx.view.majority())
    }
}

/// Takes a config epoch that beats every claim to this node's slots which is still on its way, or waits on some disk.
///
/// A first round lets a claim that has already won, or a successor, take the slots instead. After the last round a majority knows the new
/// epoch, and so denies its vote to any replica that stands with the other claim.
#[derive(Clone, Debug, Default)]
pub struct Fence {
    round: Round,
    /// The revision with the new epoch, once that is taken.
    revision: Option<u64>,
    is_repeated: bool,
}

impl Fence {
    /// Returns whether the fence stands. The first round also waits for the nodes that `is_needed` chooses.
    pub fn settle(&mut self, cx: &mut Context, may_bump: bool, is_needed: impl Fn(&Node) -> bool) -> bool {
        let Some(revision) = self.revision else {
            if self.round.has_majority(cx, is_needed) && may_bump {
                let epoch = cx.view.next_epoch();
                cx.view.raise_epoch(cx.view.me(), epoch);
                cx.notice(format!("configEpoch set to {epoch} to settle an interrupted move of slots"));
                (self.round, self.revision) = (Round::default(), Some(cx.view.revision()));
            }
            return false;
        };
        if !cx.saving.has(revision) || !self.round.has_majority(cx, |_| false) {
            return false;
        }
        // An election may have got its votes before the voters heard the new epoch. No later one can, so one repetition is enough.
        if self.is_repeated || cx.view.current_epoch() == cx.view.myself().epoch {
            return true;
        }
        *self = Self { is_repeated: true, ..Self::default() };
        self.settle(cx, may_bump, is_needed)
    }
}

/// Lets this node's replicas learn who has some slots now, before they get the deletion of the keys. A replica that had deleted them and
/// still counted the slots as its primary's could win them back empty.
#[derive(Clone, Debug, Default)]
pub struct Release {
    round: Round,
    /// The round whose replicas have been told.
    told: Option<u64>,
}

impl Release {
    /// Returns whether the replicas know.
    pub fn settle(&mut self, cx: &mut Context, slots: &SlotSet) -> bool {
        if breaks(Mutant::DeletesBeforeReplicasKnow) {
            return true;
        }
        let me = cx.view.me();
        if self.told.is_none() || self.told != self.round.began {
            self.told = self.round.began.or(Some(cx.now()));
            let owners: Vec<_> = cx.view.voters().filter(|node| node.owned.overlaps(slots)).map(Node::id).collect();
            for link in cx.links_to(|node| node.primary() == Some(me)) {
                owners.iter().for_each(|owner| claims::send_update(cx, link, *owner));
            }
        }
        self.round.has_reached(cx, |_| false)
    }
}
