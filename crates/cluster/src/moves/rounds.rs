//! The two ends of a handover that need answers on the bus: a claim that must win, and keys that must go.

use crate::claims;
use crate::context::Context;
use crate::mutants::{Mutant, breaks};
use crate::node::Node;
use crate::round::Round;
use alloc::format;
use alloc::vec::Vec;
use base::slots::SlotSet;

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
        if self.told.is_none() || self.told != self.round.began() {
            self.told = self.round.began().or(Some(cx.now()));
            let owners: Vec<_> = cx.view.voters().filter(|node| node.owned.overlaps(slots)).map(Node::id).collect();
            for link in cx.links_to(|node| node.primary() == Some(me)) {
                owners.iter().for_each(|owner| claims::send_update(cx, link, *owner));
            }
        }
        self.round.has_reached(cx, |_| false)
    }
}
