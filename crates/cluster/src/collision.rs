//! Two primaries with the same config epoch: the one with the smaller id takes a new epoch.
//!
//! The new epoch makes every claim of that primary win. If a replica has replaced it meanwhile, it would undo the election and lose
//! the writes since. So a primary with slots and replicas first pings its replicas and a majority: a successor answers with its claim,
//! and any other node that knows of one sends UPDATE.

use crate::context::Context;
use crate::gossip;
use crate::mutants::{Mutant, breaks};
use crate::node::Node;
use crate::wire::{Header, NodeId};
use alloc::format;

#[derive(Debug, Default)]
pub struct Collision {
    /// The other primary, and when the pings began.
    open: Option<(NodeId, u64)>,
}

impl Collision {
    pub fn read_header(&mut self, cx: &Context, header: &Header) {
        let collides = header.primary.is_none() && header.config_epoch == cx.view.myself().epoch;
        if collides && cx.view.me() < header.sender && self.open.is_none() && !breaks(Mutant::IgnoresCollision) {
            self.open = Some((header.sender, cx.now()));
        }
    }

    /// `may_be_replaced` says that a replica is known to be taking over.
    pub fn settle(&mut self, cx: &mut Context, may_be_replaced: bool) {
        let Some((rival, began)) = self.open.take() else { return };
        let (me, myself) = (cx.view.me(), cx.view.myself());
        let collides = cx.view.get(rival).is_some_and(|rival| rival.is_primary() && rival.epoch == myself.epoch);
        // Old answers confirm nothing. The rival's next packet starts over.
        let is_too_old = cx.now() > began + cx.node_timeout() / 2;
        if !collides || !myself.is_primary() || may_be_replaced || is_too_old {
            return;
        }
        let has_answered = |node: &Node| node.id == me || node.contact.answered_ping >= Some(began);
        let is_confirmed = !myself.is_voter()
            || cx.view.replicas_of(me).next().is_none()
            || (cx.view.replicas_of(me).all(|node| node.is_failed() || has_answered(node))
                && cx.view.voters().filter(|node| has_answered(node)).count() >= cx.view.majority());
        if is_confirmed || breaks(Mutant::ResolvesCollisionAtOnce) {
            let epoch = cx.view.next_epoch();
            cx.view.raise_epoch(me, epoch);
            cx.notice(format!("configEpoch collision with node {}. configEpoch set to {epoch}", cx.name(rival)));
        } else {
            let is_asked = |node: &Node| node.is_voter() || node.primary() == Some(me);
            gossip::ping_all(cx, |node| is_asked(node) && !has_answered(node) && node.contact.ping_sent.is_none());
            self.open = Some((rival, began));
        }
    }
}
