//! The keys that a node keeps when another shard takes a slot that is open here. Nobody else may have them.
//!
//! Such a slot is migrating to its new owner, so `CLUSTER NODES`, `nodes.conf` and the replicas show it, and `--cluster fix` moves the
//! keys. Clients get `MOVED`. The slot closes by itself when it has no keys, and `SETSLOT … STABLE` deletes those that it has.
//! So does an import of the slot, because clients may have deleted those keys at the new owner meanwhile.

use crate::api::Facts;
use crate::context::Context;
use crate::formats::sets::union;
use crate::mutants::{Mutant, breaks};
use crate::view::Open;
use crate::view::node::Node;
use base::slots::SlotSet;

/// How long kept keys outlast `SETSLOT … STABLE`. The `fix` of Redis and Valkey sends that to the node with most keys, and gives that
/// node the slot five round trips later.
const CLOSING_MS: u64 = 3000;

/// Whether this node keeps the keys of its open slots against a claim. A commit quorum goes by its ownership record.
pub fn applies(cx: &Context, is_my_shard: bool) -> bool {
    !is_my_shard && !cx.group.is_member() && !breaks(Mutant::DropsHalfMovedSlot)
}

/// The migrating slots that another shard owns.
pub fn slots(cx: &Context) -> impl Iterator<Item = u16> {
    let myself = cx.view.myself();
    let is_foreign = move |owner: &Node| myself.is_primary() || owner.shard != myself.shard;
    let is_kept = move |slot: &u16| {
        !cx.view.head_of(myself).slots().contains(*slot)
            && !cx.group.is_member()
            && cx.view.owner(*slot).is_some_and(is_foreign)
    };
    cx.view.migrating().map(|(slot, _)| slot).filter(is_kept)
}

/// Whether an open slot has keys, which this node would lose as another shard's replica.
pub fn has_open_keys(cx: &Context, facts: &dyn Facts) -> bool {
    cx.view.open_slots().into_iter().any(|(slot, _)| facts.has_keys_in(slot))
}

/// Closes the kept slots that have no keys.
pub fn close_empty(cx: &mut Context, facts: &dyn Facts) {
    let empty: SlotSet = slots(cx).filter(|slot| !facts.has_keys_in(*slot)).collect();
    for slot in empty.iter() {
        cx.view.set_open(slot, None);
    }

    // A suspended script may still write to them.
    discard(cx, &empty);
}

/// Runs `SETSLOT … STABLE`.
pub fn close(cx: &mut Context, slot: u16) {
    if slots(cx).any(|kept| kept == slot) && !breaks(Mutant::KeepsKeysOfClosedSlot) {
        cx.closing.insert(slot, cx.now() + CLOSING_MS);
    }
    cx.view.set_open(slot, None);
}

/// Runs `SETSLOT … IMPORTING` or `MIGRATING`.
///
/// The `fix` of each product also marks a slot as importing, only so that `MIGRATE` may send its keys to the owner. It sends `DELSLOTS`
/// first, after which Valkey has the keys too.
pub fn open(cx: &mut Context, slot: u16, open: Open) {
    let is_gathered = cx.gathered.remove(&slot);
    let is_moved_back = matches!(open, Open::ImportingFrom(_)) && !is_gathered && cx.view.myself().is_primary();
    if is_moved_back && slots(cx).any(|kept| kept == slot) {
        cx.closing.insert(slot, cx.now());
    }
    cx.view.set_open(slot, Some(open));
}

/// Deletes the kept keys of closed slots when their time is over, or at once if an import would bring them back.
pub fn drop_closed(cx: &mut Context) {
    if cx.closing.is_empty() {
        return;
    }

    let mut due = SlotSet::default();
    for (slot, ends_at) in core::mem::take(&mut cx.closing) {
        if cx.view.head_of(cx.view.myself()).slots().contains(slot) {
            continue;
        }
        if cx.view.open(slot).is_some() || cx.view.moving().contains(slot) || cx.poll_timer(ends_at) {
            due.insert(slot);
        } else {
            cx.closing.insert(slot, ends_at);
        }
    }
    discard(cx, &due);
}

/// A primary deletes the keys of these slots. A replica does so if it is promoted.
fn discard(cx: &mut Context, slots: &SlotSet) {
    if slots.is_empty() {
        return;
    }
    let due = if cx.view.myself().is_primary() { &mut cx.slots_to_drop } else { &mut cx.departed };
    *due = Some(union(&due.take().unwrap_or_default(), slots));
}
