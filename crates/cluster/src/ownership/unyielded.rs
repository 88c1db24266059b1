//! The end of a move key by key: the target has taken the slot, and the source's shard has not yielded yet.
//!
//! Meanwhile that shard can take a greater epoch: for an import of its own, for a collision, or by an election. Its claim would then take
//! the slot back, and the target would delete the only copy of the keys. So the target keeps the slot, and takes a greater epoch again.
//! The primary's word is not enough: its replica may have been elected with the slot at the same moment.

use crate::context::Context;
use crate::context::epoch;
use crate::formats::sets::{difference, union};
use crate::formats::wire::{Header, NodeId};
use crate::mutants::{Mutant, breaks};
use crate::view::unyielded::Source;
use alloc::format;
use base::slots::SlotSet;

/// How many epochs a target takes after its last import. A source that an operator has given the slot too may never yield.
const DEFENCES_MAX: u8 = 4;

/// `SETSLOT … NODE` has given this shard a slot that it was importing from `source`. A commit quorum goes by its ownership record.
pub fn add(cx: &mut Context, slot: u16, source: NodeId) {
    if breaks(Mutant::ReturnsImportedSlot) {
        return;
    }
    if cx.view.myself().is_primary() && !cx.group.is_member() {
        let shard = cx.view.node(source).shard;
        let unyielded = cx.unyielded.entry(shard).or_default();
        unyielded.defences = 0;
        unyielded.add(source, slot);

        if !breaks(Mutant::PrimaryYieldsForReplicas) {
            for node in cx.view.peers().filter(|node| node.shard == shard) {
                unyielded.add(node.id, slot);
            }
        }
    }
}

/// The slots that this node keeps against any claim of that node, if its shard is a source.
pub fn kept(cx: &Context, claimant: NodeId) -> Option<SlotSet> {
    cx.unyielded.get(&cx.view.node(claimant).shard).map(Source::slots)
}

/// Takes in a header. One with a greater epoch proves nothing, since it may have overtaken a claim with that epoch.
pub fn read_header(cx: &mut Context, header: &Header) {
    let shard = cx.view.node(header.sender).shard;
    let is_beaten = !cx.unyielded.is_empty() && header.config_epoch <= cx.my_saved_epoch();
    if is_beaten && let Some(source) = cx.unyielded.get_mut(&shard) {
        // A node that has failed or left may never answer, so the primary speaks for it.
        let has_gone = |id| cx.view.get(id).is_none_or(|node| node.is_failed() || node.shard != shard);
        source.narrow(&header.slots, |id| id == header.sender || (header.primary.is_none() && has_gone(id)));
    }
}

/// `keeps_epoch` says that a replica is known to be taking over, or that an atomic move counts on the present epoch.
pub fn defend(cx: &mut Context, keeps_epoch: bool) {
    let mut sources = core::mem::take(&mut cx.unyielded);
    sources.retain(|&shard, source| {
        // A slot that moves on may be going back to its source.
        let leaving = union(&cx.view.migrating().map(|(slot, _)| slot).collect(), cx.view.moving());
        source.narrow(&difference(cx.view.myself().slots(), &leaving), |_| true);
        if source.has_yielded() || cx.group.is_member() {
            return false;
        }

        let members = cx.view.peers().filter(|node| node.shard == shard);
        let floor = members.map(|node| if node.is_primary() { node.epoch } else { 0 }).max();
        let Some(floor) = floor else { return false };
        if floor <= cx.view.myself().epoch {
            return true;
        }
        if source.defences == DEFENCES_MAX {
            return false;
        }
        if !keeps_epoch && epoch::rise_above(cx, floor, false) {
            source.defences += 1;
            let epoch = cx.view.myself().epoch;
            cx.notice(format!("configEpoch set to {epoch}, because the source of imported slots had a greater one"));
        }
        true
    });
    cx.unyielded = sources;
}
