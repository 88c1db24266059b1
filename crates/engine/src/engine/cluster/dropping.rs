//! The keys of slots: counting them, and deleting those of slots that have left.
//!
//! Replicas get `DEL` or `UNLINK` with the keys' names, which every version of Redis understands. As in Redis there are no keyspace events:
//! the keys still exist in the cluster.

use crate::engine::Engine;
use base::slots::{SLOTS, Slot, SlotSet, slot_of};
use std::ops::RangeInclusive;

/// Keys in one propagated command.
const KEYS_PER_COMMAND: usize = 128;
/// Keys that one step deletes: about a millisecond of work.
const KEYS_PER_STEP: usize = 4096;

impl Engine {
    /// How many keys a slot has in all databases.
    pub fn keys_in_slot(&self, slot: Slot) -> usize {
        self.store.keyspace.iter().map(|db| db.len_of_slot(slot)).sum()
    }

    /// The slots that have a key in any database.
    pub fn slots_with_keys(&self) -> SlotSet {
        let used = self.store.keyspace.iter().filter(|db| !db.is_empty());
        used.flat_map(|db| (0..SLOTS as Slot).filter(|slot| db.len_of_slot(*slot) > 0)).collect()
    }

    /// Deletes the keys of slots that this primary has lost. [`Engine::drop_more_slots`] continues what one step leaves.
    pub fn drop_slots(&mut self, slots: &SlotSet) {
        self.cluster.dropping.extend(slots.iter());
        self.empty_returned_slots();
        self.drop_more_slots();
    }

    /// Deletes some keys of lost slots, unless writes must wait. Returns whether another step has work at once.
    pub fn drop_more_slots(&mut self) -> bool {
        if self.store.is_replica {
            // Its data is what its primary sends.
            self.cluster.dropping = SlotSet::default();
        }
        if self.script_suspended() || !self.may_remove_keys() {
            return false;
        }
        let mut budget = KEYS_PER_STEP;
        for slot in self.cluster.dropping.clone().iter() {
            budget = budget.saturating_sub(self.delete_from_slot(slot, budget));
            if budget == 0 {
                return true;
            }
            self.cluster.dropping.remove(slot);
        }
        false
    }

    /// A slot that comes back must be empty before clients use it: old keys must not return, and new ones must stay.
    pub(super) fn empty_returned_slots(&mut self) {
        for slot in self.cluster.dropping.clone().iter() {
            if self.routing.routes().is_here(slot) && !self.store.is_replica {
                self.delete_from_slot(slot, usize::MAX);
                self.cluster.dropping.remove(slot);
            }
        }
    }

    /// Deletes about `limit` keys of a slot from all databases, and returns how many. Fewer than `limit` means that none is left.
    pub(crate) fn delete_from_slot(&mut self, slot: Slot, limit: usize) -> usize {
        self.delete_in(slot..=slot, limit, |_| true)
    }

    /// Deletes all keys of these slots.
    pub(crate) fn delete_from_slots(&mut self, slots: &SlotSet) {
        if self.is_cluster() {
            for range in slots.ranges() {
                self.delete_in(range, usize::MAX, |_| true);
            }
        } else {
            // The keys are not in the order of their slots, so each range would take a pass over all of them.
            self.delete_in(0..=SLOTS as Slot - 1, usize::MAX, |key| slots.contains(slot_of(key)));
        }
    }

    fn delete_in(&mut self, slots: RangeInclusive<Slot>, limit: usize, is_lost: impl Fn(&[u8]) -> bool) -> usize {
        let (outer_db, mut deleted) = (self.store.db, 0);
        for db in 0..self.store.keyspace.databases() {
            self.store.db = db;
            let mut cursor = Some(0);
            while let Some(from) = cursor.filter(|_| deleted < limit) {
                let mut keys: Vec<Box<[u8]>> = Vec::new();
                let next = self.store.current().scan_slots(slots.clone(), from, KEYS_PER_COMMAND, |entry| {
                    if is_lost(entry.key()) {
                        keys.push(entry.key().into());
                    }
                });
                cursor = (next != 0).then_some(next);
                deleted += keys.len();
                self.delete_lost_keys(&keys);
            }
        }
        self.store.db = outer_db;
        deleted
    }

    fn delete_lost_keys(&mut self, keys: &[Box<[u8]>]) {
        if keys.is_empty() {
            return;
        }
        let store = &mut self.store;
        for key in keys {
            store.delete_unread(key);
            store.removals.note(&store.keyspace, key);
            store.touch(key);
        }
        let words: Vec<&[u8]> = [store.remove_word].into_iter().chain(keys.iter().map(|key| &**key)).collect();
        store.fx.changed(keys.len() as u64);
        store.fx.rewrite(store.db, &words);
        self.propagate_apart();
    }
}
