//! The end of a move on the side that has lost the slots, whose keys must go.

use crate::context::Context;
use crate::context::round::Round;
use crate::mutants::{Mutant, breaks};
use crate::ownership::claims;
use crate::view::node::Node;
use alloc::vec::Vec;
use base::slots::SlotSet;

/// Lets this node's replicas learn who has some slots now, before they get the deletion of the keys. A replica that had deleted them and
/// still counted the slots as its primary's could win them back empty.
#[derive(Clone, Debug, Default)]
pub struct Release {
    round: Round,
    /// The round whose replicas have been told.
    told: Option<u64>,
}

impl Release {
    /// Returns whether the replicas know, and this node's own `nodes.conf` too.
    pub fn poll(&mut self, cx: &mut Context, slots: &SlotSet) -> bool {
        if breaks(Mutant::DeletesBeforeReplicasKnow) {
            return true;
        }
        let me = cx.view.me();
        if self.told.is_none() || self.told != self.round.began() {
            self.told = self.round.began().or(Some(cx.now()));
            let owners: Vec<_> = cx.view.voters().filter(|node| node.owned.overlaps(slots)).map(Node::id).collect();
            for link in cx.links_to(|node| node.primary() == Some(me)) {
                for &owner in &owners {
                    claims::send_update(cx, link, owner);
                }
            }
        }
        self.round.poll_reached(cx, |_| false) && is_saved(cx)
    }
}

/// Whether a restart would know of the lost slots. Otherwise its fence could win them back without their keys.
pub fn is_saved(cx: &Context) -> bool {
    !cx.saving.lacks_yield() || breaks(Mutant::DeletesBeforeSave)
}
