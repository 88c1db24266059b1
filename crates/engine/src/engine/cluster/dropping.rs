//! The keys of slots: counting them, and deleting those of slots that have left.
//!
//! Replicas get `DEL` or `UNLINK` with the keys' names, which every version of Redis understands. As in Redis there are no keyspace events:
//! the keys still exist in the cluster.

use super::Cluster;
use crate::engine::core::Core;
use base::slots::{SLOTS, Slot, SlotSet, slot_of};
use std::ops::RangeInclusive;

/// Keys in one propagated command.
const KEYS_PER_COMMAND: usize = 128;
/// Keys that one step deletes: about a millisecond of work.
const KEYS_PER_STEP: usize = 4096;

impl Cluster {
    /// Deletes the keys of slots that this primary has lost. [`Cluster::drop_more_slots`] continues what one step leaves.
    pub fn drop_slots(&mut self, core: &mut Core, slots: &SlotSet) {
        self.dropping.extend(slots.iter());
        self.empty_returned_slots(core);
        self.drop_more_slots(core);
    }

    /// Puts off the deletion of these slots' keys, and of no others. A slot that returns to this node is emptied regardless.
    pub fn set_unsaved_slots(&mut self, slots: SlotSet) {
        self.unsaved = slots;
    }

    /// Whether the keys of this slot are being deleted, or are waiting for that.
    pub fn is_dropping_slot(&self, slot: Slot) -> bool {
        self.dropping.contains(slot)
    }

    /// Deletes some keys of lost slots, unless writes must wait. Returns whether another step has work at once.
    pub fn drop_more_slots(&mut self, core: &mut Core) -> bool {
        if core.store.is_replica {
            // Its data is what its primary sends.
            self.dropping = SlotSet::default();
        }
        if core.script_suspended() || !core.may_remove_keys() {
            return false;
        }
        let mut budget = KEYS_PER_STEP;
        for slot in self.dropping.clone().iter().filter(|slot| !self.unsaved.contains(*slot)) {
            budget = budget.saturating_sub(delete_from_slot(core, slot, budget));
            if budget == 0 {
                return true;
            }
            self.dropping.remove(slot);
        }
        false
    }

    /// A slot that comes back must be empty before clients use it: old keys must not return, and new ones must stay.
    pub(super) fn empty_returned_slots(&mut self, core: &mut Core) {
        for slot in self.dropping.clone().iter() {
            if core.routing.routes().is_here(slot) && !core.store.is_replica {
                delete_from_slot(core, slot, usize::MAX);
                self.dropping.remove(slot);
            }
        }
    }
}

/// Deletes about `limit` keys of a slot from all databases, and returns how many. Fewer than `limit` means that none is left.
pub(crate) fn delete_from_slot(core: &mut Core, slot: Slot, limit: usize) -> usize {
    delete_in(core, slot..=slot, limit, |_| true)
}

/// Deletes all keys of these slots.
pub(crate) fn delete_from_slots(core: &mut Core, slots: &SlotSet) {
    if core.is_cluster() {
        for range in slots.ranges() {
            delete_in(core, range, usize::MAX, |_| true);
        }
    } else {
        // The keys are not in the order of their slots, so each range would take a pass over all of them.
        delete_in(core, 0..=SLOTS as Slot - 1, usize::MAX, |key| slots.contains(slot_of(key)));
    }
}

fn delete_in(core: &mut Core, slots: RangeInclusive<Slot>, limit: usize, is_lost: impl Fn(&[u8]) -> bool) -> usize {
    let outer_db = core.store.db;
    let mut deleted = 0;
    for db in 0..core.store.keyspace.databases() {
        core.store.db = db;
        let mut cursor = Some(0);
        while let Some(from) = cursor
            && deleted < limit
        {
            let mut keys: Vec<Box<[u8]>> = Vec::new();
            let next = core.store.current().scan_slots(slots.clone(), from, KEYS_PER_COMMAND, |entry| {
                if is_lost(entry.key()) {
                    keys.push(entry.key().into());
                }
            });
            cursor = (next != 0).then_some(next);
            deleted += keys.len();
            delete_lost_keys(core, &keys);
        }
    }
    core.store.db = outer_db;
    deleted
}

fn delete_lost_keys(core: &mut Core, keys: &[Box<[u8]>]) {
    if keys.is_empty() {
        return;
    }
    let store = &mut core.store;
    for key in keys {
        store.delete_unread(key);
        store.removals.note(&store.keyspace, key);
        store.touch(key);
    }
    let words: Vec<&[u8]> = [store.remove_word].into_iter().chain(keys.iter().map(|key| &**key)).collect();
    store.fx.changed(keys.len() as u64);
    store.fx.rewrite(store.db, &words);
    core.propagate_apart();
}
