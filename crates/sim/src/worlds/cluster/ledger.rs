//! The keys of a few slots, and which of them an owner must have whatever has happened to its moves.
//!
//! A machine's data is a log of entries. An acknowledged write may be lost only as in any failover: the promoted replica of the shard that
//! took it lacks it, or was known to have failed when the shard imported it. A former primary counts as promoted when it
//! outbids a successor that has failed. The target of its move replaces that successor too, but only for the moved slots.

use base::slots::SlotSet;
use std::collections::{BTreeMap, BTreeSet};

/// A write of a client, by its slot and its number.
pub type Key = (u16, u32);

#[derive(Debug)]
pub enum Entry {
    /// A client's write, or a part of an import.
    Put(Vec<Key>),
    /// A client or `MIGRATE` deletes keys.
    Delete(Vec<Key>),
    Drop(Box<SlotSet>),
    /// The primary streams `CLUSTER` with these words.
    SetSlot(String),
    /// The primary lists its imports.
    List(String),
    /// The primary of a commit quorum writes an ownership record.
    SlotOwnership(String),
}

#[derive(Debug, Default)]
pub struct Ledger {
    /// The slots that get keys. Without any, the world has no moves.
    pub slots: Vec<u16>,
    /// The number of shards. A machine stays in the shard of its number modulo this.
    pub shards: usize,
    /// The entries of all logs, by number. A number without an entry is a write to some other slot.
    entries: BTreeMap<u32, Entry>,
    /// The numbers of the lists and the ownership records among them. Few entries are such, and logs are long.
    records: Vec<u32>,
    /// The writes that must survive, each with the machine that took it.
    owed: BTreeMap<Key, usize>,
    /// The machine that has last granted each slot to the target of a move, and the keys that it had then.
    grants: BTreeMap<u16, (usize, BTreeSet<Key>)>,
    /// The slots that another shard was serving at a machine's last promotion. That victory came too late for any excuse.
    served_elsewhere: BTreeMap<usize, Vec<u16>>,
    /// For each slot, the failed successor that a move's target has outbid, and the target's epoch. That successor may
    /// not know it yet.
    outbid: BTreeMap<u16, (usize, u64)>,
    /// The last machine that was promoted in each shard.
    promoted: BTreeMap<usize, usize>,
    /// The machines whose last process ended as a replica. One that has saved a victory is promoted by its start.
    pub ended_as_replica: BTreeSet<usize>,
    /// Keys of other shards' slots that a restarted replica had at its promotion, each with its shard. It cannot know that they have left.
    forgotten: BTreeSet<(usize, Key)>,
    /// The imports that did not wait for a machine: the keys, and the last entry of the log that had them.
    skipped: Vec<(usize, BTreeSet<Key>, u32)>,
}

impl Ledger {
    /// Adds an entry. Its number is higher than all others, so each log is sorted.
    pub fn add(&mut self, number: u32, entry: Entry) {
        if matches!(entry, Entry::List(_) | Entry::SlotOwnership(_)) {
            self.records.push(number);
        }
        self.entries.insert(number, entry);
    }

    /// The lists and the ownership records of a log, from the last to the first.
    fn records_in(&self, log: &[u32]) -> impl Iterator<Item = (u32, &Entry)> {
        let in_log = self.records.iter().rev().filter(|number| log.binary_search(number).is_ok());
        in_log.map(|number| (*number, &self.entries[number]))
    }

    /// The keys that a log leaves.
    pub fn keys(&self, log: &[u32]) -> BTreeSet<Key> {
        let mut keys = BTreeSet::new();
        for entry in log.iter().filter_map(|number| self.entries.get(number)) {
            match entry {
                Entry::Put(new) => keys.extend(new),
                Entry::Delete(old) => {
                    for key in old {
                        keys.remove(key);
                    }
                }
                Entry::Drop(slots) => keys.retain(|(slot, _): &Key| !slots.contains(*slot)),
                Entry::SetSlot(_) | Entry::List(_) | Entry::SlotOwnership(_) => {}
            }
        }
        keys
    }

    /// The slots in which a log leaves keys.
    pub fn slots_with_keys(&self, log: &[u32]) -> SlotSet {
        self.keys(log).into_iter().map(|(slot, _)| slot).collect()
    }

    /// The words of an entry that is a `SETSLOT`.
    pub fn setslot(&self, number: u32) -> Option<&str> {
        if let Entry::SetSlot(words) = self.entries.get(&number)? { Some(words) } else { None }
    }

    /// The last list of imports in a log, with its number.
    pub fn last_list(&self, log: &[u32]) -> Option<(u32, &str)> {
        self.records_in(log).find_map(|(number, entry)| match entry {
            Entry::List(text) => Some((number, text.as_str())),
            Entry::Put(_) | Entry::Delete(_) | Entry::Drop(_) | Entry::SetSlot(_) | Entry::SlotOwnership(_) => None,
        })
    }

    /// The last ownership record in a log, with its number.
    pub fn last_ownership(&self, log: &[u32]) -> Option<(u32, &str)> {
        self.records_in(log).find_map(|(number, entry)| match entry {
            Entry::SlotOwnership(text) => Some((number, text.as_str())),
            Entry::Put(_) | Entry::Delete(_) | Entry::Drop(_) | Entry::SetSlot(_) | Entry::List(_) => None,
        })
    }

    /// A commit quorum has committed these entries, so its clients' writes among them must survive everything.
    pub fn see_commit(&mut self, machine: usize, entries: &[u32]) {
        for number in entries {
            if let Some(Entry::Put(keys)) = self.entries.get(number) {
                self.owed.extend(keys.iter().filter(|key| key.1 == *number).map(|key| (*key, machine)));
            }
        }
    }

    /// A machine has acknowledged a write. A primary that has been replaced promises nothing.
    pub fn see_write(&mut self, machine: usize, key: Key) {
        let shard = machine % self.shards;
        let is_outbid = self.outbid.get(&key.0).is_some_and(|(successor, _)| *successor == machine);
        if !is_outbid && self.promoted.get(&shard).is_none_or(|primary| *primary == machine) {
            self.owed.insert(key, machine);
        }
    }

    /// A target with this log asks for slots without waiting for this machine of its shard.
    pub fn see_skipped(&mut self, machine: usize, log: &[u32]) {
        self.skipped.push((machine, self.keys(log), log.last().copied().unwrap_or(0)));
    }

    /// A source with this log grants these slots.
    pub fn see_grant(&mut self, machine: usize, log: &[u32], slots: &SlotSet) {
        let keys = self.keys(log);
        for slot in self.slots.iter().filter(|slot| slots.contains(**slot)) {
            self.grants.insert(*slot, (machine, keys.clone()));
            self.outbid.remove(slot);
        }
    }

    /// Those of these slots whose last source has been replaced, each with that source's successor.
    pub fn granted_by_replaced(&self, slots: &SlotSet) -> Vec<(u16, usize)> {
        let granted = self.grants.iter().filter(|(slot, _)| slots.contains(**slot));
        granted.filter_map(|(slot, (source, _))| Some((*slot, self.successor_of(*source)?))).collect()
    }

    /// The target of a move has outbid its source's failed `successor`, whose own writes to the slot are lost.
    pub fn see_outbid(&mut self, slot: u16, successor: usize, epoch: u64) {
        if self.served_elsewhere.get(&successor).is_some_and(|slots| slots.contains(&slot)) {
            return;
        }

        self.outbid.insert(slot, (successor, epoch));
        let (_, granted) = &self.grants[&slot];
        self.owed.retain(|key, taken_by| key.0 != slot || *taken_by != successor || granted.contains(key));
    }

    /// A primary shows this epoch. With one above the target's, an outbid successor is an owner again.
    pub fn see_epoch(&mut self, machine: usize, epoch: u64) {
        self.outbid.retain(|_, (successor, target_epoch)| *successor != machine || epoch < *target_epoch);
    }

    /// A machine is promoted while other shards serve these slots.
    pub fn see_served_elsewhere(&mut self, machine: usize, slots: Vec<u16>) {
        self.served_elsewhere.insert(machine, slots);
    }

    /// The machine that was promoted last in this one's shard, if that is another one.
    pub fn successor_of(&self, machine: usize) -> Option<usize> {
        self.promoted.get(&(machine % self.shards.max(1))).copied().filter(|promoted| *promoted != machine)
    }

    /// A machine that has restarted as a replica is promoted with these slots.
    pub fn see_forgetful_promotion(&mut self, machine: usize, log: &[u32], slots: &SlotSet) {
        let shard = machine % self.shards.max(1);
        let foreign = self.keys(log).into_iter().filter(|(slot, _)| !slots.contains(*slot));
        self.forgotten.extend(foreign.map(|key| (shard, key)));
    }

    pub fn see_promotion(&mut self, machine: usize, log: &[u32]) {
        let (shard, has) = (machine % self.shards.max(1), log.iter().collect::<BTreeSet<_>>());
        self.promoted.insert(shard, machine);
        self.owed.retain(|(_, number), taken_by| *taken_by % self.shards != shard || has.contains(number));
        for (_, keys, _) in self.skipped.iter().filter(|(skipped, _, last)| *skipped == machine && !has.contains(last))
        {
            self.owed.retain(|key, _| !keys.contains(key));
        }
    }

    /// A write that the primary with this log and these slots must have, and lacks.
    pub fn lost_write(&self, log: &[u32], slots: &SlotSet) -> Option<Key> {
        let keys = self.keys(log);
        self.owed.keys().copied().find(|key| slots.contains(key.0) && !keys.contains(key))
    }

    /// A key that a machine should have deleted, if its shard has these slots.
    pub fn stray_key(&self, machine: usize, log: &[u32], slots: &SlotSet) -> Option<Key> {
        let is_excused = |key: &Key| self.forgotten.contains(&(machine % self.shards, *key));
        self.keys(log).into_iter().find(|key| !slots.contains(key.0) && !is_excused(key))
    }
}
