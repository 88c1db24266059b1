//! The clients of the moving slot, and which of its keys must exist.
//!
//! A node may delete keys only of a slot that is closed there, as in Redis. `fix` closes the slot on the node that is to own it, and gives
//! it to that node before it tells the former owner. Those nodes are *exposed* until the slot is open there again, or all agree that it is
//! theirs. The loss of any other key is a violation.

use crate::cluster::check::disagreement;
use crate::cluster::ledger::{Entry, Key};
use crate::cluster::{World, streams};
use std::collections::{BTreeMap, BTreeSet};

/// Words of the violation for a key that no primary has.
pub const LOST_KEY: &str = "has lost key";
/// Words of the violation for a deleted key that an owner has.
pub const REVIVED_KEY: &str = "has revived key";

#[derive(Debug, Default)]
pub struct Keys {
    pub slot: u16,
    /// The keys that must exist, each with the last primary that had it.
    owed: BTreeMap<Key, usize>,
    /// The keys that a client has deleted, or that the operator has abandoned.
    gone: BTreeSet<Key>,
    pub exposed: BTreeSet<usize>,
    /// The node that is running the `SETSLOT … STABLE` that exposes it.
    pub closing: Option<usize>,
}

/// The keys of a machine. This world has keys in one slot only.
pub fn keys_at(world: &World, at: usize) -> BTreeSet<Key> {
    world.ledger.keys(&world.machines[at].writes)
}

/// The running machines that take themselves for primaries.
pub fn primaries(world: &World) -> Vec<usize> {
    let is_primary = |at: &usize| world.machines[*at].core().is_some_and(|core| !core.myself().is_replica());
    (0..world.machines.len()).filter(is_primary).collect()
}

impl Keys {
    pub fn new(slot: u16) -> Self {
        Self { slot, ..Self::default() }
    }

    /// The primaries that take the slot for theirs.
    pub fn owners(&self, world: &World) -> Vec<usize> {
        primaries(world).into_iter().filter(|at| world.core(*at).myself().slots().contains(self.slot)).collect()
    }

    /// The machine to which the slot migrates from this one.
    pub fn target_of(&self, world: &World, at: usize) -> Option<usize> {
        let (_, id) = world.machines[at].core()?.migrating().next()?;
        world.machines.iter().position(|machine| machine.core().is_some_and(|core| core.myself().id() == id))
    }

    pub fn is_open(world: &World, at: usize) -> bool {
        world.machines[at].core().is_some_and(|core| core.migrating().chain(core.importing()).next().is_some())
    }

    /// Whether a node runs a command that follows `ASKING`.
    pub fn takes_asking(&self, world: &World, at: usize) -> bool {
        let Some(core) = world.machines[at].core() else { return false };
        let is_bound = core.nodes().any(|node| node.slots().contains(self.slot));
        let is_owner = core.myself().slots().contains(self.slot) && core.migrating().next().is_none();
        let is_serving = world.is_awake(at) && !core.is_down() && !world.machines[at].is_paused();
        is_serving && !core.myself().is_replica() && is_bound && (is_owner || core.importing().next().is_some())
    }

    /// A client adds a key at each owner, or where the owner sends it, and now and then deletes one.
    pub fn use_slot(&mut self, world: &mut World) {
        for owner in self.owners(world) {
            if !world.is_awake(owner) || !world.machines[owner].takes_writes_to(self.slot) {
                continue;
            }

            let is_migrating = Self::is_open(world, owner);
            let writer = if is_migrating { self.target_of(world, owner) } else { Some(owner) };
            let writer = writer.filter(|at| self.takes_asking(world, *at));
            if let Some(at) = writer {
                self.add(world, at);
            }

            if world.rng.below(2) == 0 {
                let at = writer.filter(|_| world.rng.below(2) == 0).unwrap_or(owner);
                self.delete_any(world, at);
            }
        }
    }

    pub fn add(&mut self, world: &mut World, at: usize) {
        let slot = self.slot;
        let number = streams::append(world, at, |number| Entry::Put(vec![(slot, number)]));
        self.owed.insert((slot, number), at);
    }

    fn delete_any(&mut self, world: &mut World, at: usize) {
        let keys = keys_at(world, at);
        let place = world.rng.below(keys.len().max(1) as u64) as usize;
        if let Some(&key) = keys.iter().nth(place) {
            streams::append(world, at, |_| Entry::Delete(vec![key]));
            self.forget([key]);
        }
    }

    /// These keys must never be served again.
    pub fn forget(&mut self, keys: impl IntoIterator<Item = Key>) {
        for key in keys {
            self.owed.remove(&key);
            self.gone.insert(key);
        }
    }

    /// Compares the keys of the primaries, running or not, with those that they must and must not have.
    pub fn check(&mut self, world: &mut World) {
        let is_primary = |at: &usize| match world.machines[*at].core() {
            Some(core) => !core.myself().is_replica(),
            None => !world.ledger.ended_as_replica.contains(at),
        };
        let holders = (0..world.machines.len()).filter(is_primary);
        let held: BTreeMap<usize, _> = holders.map(|at| (at, keys_at(world, at))).collect();

        for (key, last_holder) in std::mem::take(&mut self.owed) {
            if let Some((&at, _)) = held.iter().find(|(_, keys)| keys.contains(&key)) {
                self.owed.insert(key, at);
            } else if !self.exposed.contains(&last_holder) && self.closing != Some(last_holder) {
                world.judge(last_holder, Err(format!("{LOST_KEY} {}", key.1)));
            }
        }

        for at in self.owners(world) {
            if let Some(key) = held[&at].intersection(&self.gone).next() {
                world.judge(at, Err(format!("{REVIVED_KEY} {}", key.1)));
            }
        }

        if !self.exposed.is_empty() {
            let agreed = if disagreement(&world.machines).is_none() { self.owners(world) } else { Vec::new() };
            let is_saved = |at: usize| !world.core(at).has_unsaved_changes();
            let is_safe = |at: usize| agreed.contains(&at) || (Self::is_open(world, at) && is_saved(at));
            self.exposed.retain(|at| !is_safe(*at));
        }
    }
}
