//! Two primaries with the same config epoch: the one with the smaller id takes a new epoch.
//!
//! The new epoch makes every claim of that primary win. If a replica has replaced it meanwhile, it would undo the election and lose
//! the writes since. `context/epoch.rs` prevents that for the replicas that answer. One that has failed may have won unheard, so the collision
//! waits for it, unless the two primaries claim the same slot: equal epochs do no other harm.

use crate::context::Context;
use crate::context::epoch;
use crate::formats::wire::{Header, NodeId};
use crate::mutants::{Mutant, breaks};
use crate::view::node::Node;
use alloc::format;

#[derive(Debug, Default)]
pub struct Collision {
    /// The other primary, and the current epoch when it was heard.
    open: Option<(NodeId, u64)>,
    /// Whether both claim some slot.
    is_contested: bool,
}

impl Collision {
    pub fn read_header(&mut self, cx: &Context, header: &Header) {
        if breaks(Mutant::IgnoresCollision) {
            return;
        }
        let collides = header.primary.is_none() && header.config_epoch == cx.view.myself().epoch;
        if collides && cx.view.me() < header.sender && self.open.is_none() {
            self.open = Some((header.sender, cx.view.current_epoch()));
            self.is_contested = cx.view.myself().owned.overlaps(&header.slots);
        }
    }

    /// `may_be_replaced` says that a replica is known to be taking over.
    pub fn resolve(&mut self, cx: &mut Context, may_be_replaced: bool) {
        let Some((rival, floor)) = self.open.take() else { return };
        let myself = cx.view.myself();
        let collides = cx.view.get(rival).is_some_and(|rival| rival.is_primary() && rival.epoch == myself.epoch);
        if !collides || !myself.is_primary() || may_be_replaced || (!self.is_contested && misses_replica(cx)) {
            return;
        }
        if epoch::rise_above(cx, floor, false) {
            let epoch = cx.view.myself().epoch;
            cx.notice(format!("configEpoch collision with node {}. configEpoch set to {epoch}", cx.name(rival)));
        } else {
            self.open = Some((rival, floor));
        }
    }
}

/// Whether this node has slots and a failed replica, which may have been elected unheard.
fn misses_replica(cx: &Context) -> bool {
    if breaks(Mutant::CollidesPastFailedReplica) {
        return false;
    }
    let myself = cx.view.myself();
    myself.is_voter() && cx.view.replicas_of(myself.id).any(Node::is_failed)
}
