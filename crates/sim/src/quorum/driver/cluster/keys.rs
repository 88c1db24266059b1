//! Keys that leave or enter a shard: the deletion of lost slots, and `MIGRATE`.
//!
//! `MIGRATE` works as it does for big values, which lets more happen meanwhile: writers of its keys wait, and other clients are served.

use super::{Detour, Driver, Input, Note, Report};
use crate::quorum::driver::replies::Change;
use crate::quorum::faults::Moment;
use crate::quorum::store::{Command, KEYS, Value, Version};
use crate::quorum::wire::{Parcel, Socket};
use base::slots::{Slot, SlotSet};
use cluster::Reply;
use member::{Access, Reason, Writes};

/// The timeout of `MIGRATE`, milliseconds.
const MIGRATE_MS: u64 = 1000;

/// A key on its way to another shard.
#[derive(Clone, Copy, Debug)]
pub struct Copied {
    pub key: usize,
    value: Value,
    /// The writes that have made the value.
    trail: Version,
}

/// A `MIGRATE` under way.
#[derive(Debug)]
pub struct Migrate {
    /// The connection to the target.
    pub socket: Socket,
    client: Socket,
    keys: Vec<usize>,
    /// The target's reply. The keys are deleted at the end of the batch.
    reply: Option<Reply>,
}

impl Driver<'_> {
    /// Where a call for this key goes, unless it runs here.
    pub(in crate::quorum::driver) fn detour(&self, key: usize, is_asking: bool) -> Option<Detour> {
        let is_present = self.p.store.values[key] != 0 || self.status().has(Reason::Loading);
        self.p.node.as_ref()?.routes.detour(key, is_present, is_asking)
    }

    /// Whether a call for this key waits for its move.
    pub(in crate::quorum::driver) fn holds_key(&self, key: usize, is_write: bool) -> bool {
        self.p.node.as_ref().is_some_and(|node| {
            let is_migrating = node.migrate.as_ref().is_some_and(|migrate| migrate.keys.contains(&key));
            (is_write && is_migrating) || node.streams.holds(key, is_write)
        })
    }

    /// The keys that exist in these slots.
    pub(super) fn copies(&mut self, is_wanted: impl Fn(Slot) -> bool) -> Vec<Copied> {
        let slots = self.node_disk().slots;
        let keys = (0..KEYS).filter(|key| is_wanted(slots[*key]) && self.p.store.values[*key] != 0);
        keys.map(|key| Copied { key, value: self.p.store.values[key], trail: self.check.trail_of(&self.p.store, key) })
            .collect()
    }

    pub(super) fn put(&mut self, Copied { key, value, trail }: Copied) {
        let command = Command::Restore(key, value);
        let number = self.check.history.begin(command);
        self.run(command, number, false);
        self.check.nodes.trails.set(number, trail);
    }

    pub(super) fn delete(&mut self, key: usize) {
        if self.p.store.values[key] != 0 {
            self.tell(|| format!("deletes key {key}"));
            let number = self.check.history.begin(Command::Expire(key));
            self.run(Command::Expire(key), number, false);
            self.p.changes.push(Change::Removal(key as u64));
        }
    }

    // Lost slots.

    pub(super) fn may_remove_keys(&self) -> bool {
        self.p.is_primary() && !self.is_paused() && !self.status().has(Reason::NoQuorum)
    }

    pub(super) fn drop_slots(&mut self, lost: &SlotSet) {
        let slots = self.node_disk().slots;
        (0..KEYS).for_each(|key| self.node().dropping[key] |= lost.contains(slots[key]));
        self.empty_returned_slots();
        self.drop_lost_keys();
    }

    pub(super) fn drop_lost_keys(&mut self) {
        if self.p.member.node().is_replica() {
            self.node().dropping = [false; KEYS];
        }
        for key in 0..KEYS {
            if self.node().dropping[key] && self.may_remove_keys() {
                self.node().dropping[key] = false;
                self.delete(key);
            }
        }
    }

    /// A slot that comes back must be empty before clients use it.
    pub(super) fn empty_returned_slots(&mut self) {
        for key in 0..KEYS {
            if self.node().dropping[key] && self.node().routes.is_here(key) && !self.p.member.node().is_replica() {
                self.node().dropping[key] = false;
                self.delete(key);
            }
        }
    }

    // MIGRATE.

    /// `MIGRATE slot host` moves all keys of a slot.
    pub(super) fn begin_migrate(&mut self, client: Socket, text: &str) {
        self.tell(|| text.into());
        let [_, slot, host] = text.split(' ').collect::<Vec<_>>()[..] else { unreachable!("{text} has three words") };
        let copies = self.copies(|other| slot.parse() == Ok(other));
        let is_routed = copies.iter().all(|copy| self.detour(copy.key, true).is_none());
        if !is_routed || matches!(self.status().writes(), Writes::Refuse(_)) || self.node().migrate.is_some() {
            return self.reply(client, Reply::Error("ERR the keys cannot leave now".into()));
        }
        if copies.is_empty() {
            return self.reply(client, Reply::Status("NOKEY".into()));
        }
        let (socket, keys) = (self.wire.dial(self.s, host), copies.iter().map(|copy| copy.key).collect());
        self.send(socket, Parcel::Cluster(Note::Restore(copies)));
        self.later(MIGRATE_MS, Input::Cluster(Report::MigrateTimedOut(socket)));
        self.node().migrate = Some(Migrate { socket, client, keys, reply: None });
        self.reach(Moment::Move);
    }

    pub(super) fn end_migrate(&mut self, socket: Socket, reply: Reply) {
        if let Some(migrate) = self.node().migrate.as_mut().filter(|migrate| migrate.socket == socket) {
            migrate.reply.get_or_insert(reply);
            self.wire.close(socket);
        }
    }

    /// Deletes the keys that have arrived. A manual failover waits for that, so its pause does not hold it back.
    pub(super) fn finish_migrate(&mut self) {
        if self.node().migrate.is_none() {
            return;
        }
        let is_replica = self.p.member.node().is_replica();
        let may_end = is_replica || self.may_remove_keys() || self.node().owes_offset;
        let ended = self.node().migrate.take_if(|migrate| may_end && migrate.reply.is_some());
        let Some(Migrate { client, keys, reply: Some(mut reply), .. }) = ended else { return };
        if is_replica {
            reply = Reply::Error("ERR this node has been replaced".into());
        } else if !matches!(reply, Reply::Error(_)) {
            self.check.counts.migrated_keys += keys.len() as u64;
            keys.into_iter().for_each(|key| self.delete(key));
        }
        if let Some(slot) = self.slot_of(client) {
            self.answer_through_gate(slot, Note::Reply(reply), Access::Write(None));
        }
    }

    pub(super) fn restore(&mut self, slot: usize, copies: &[Copied]) {
        let is_routed = copies.iter().all(|copy| self.detour(copy.key, true).is_none());
        let reply = if is_routed && !matches!(self.status().writes(), Writes::Refuse(_)) {
            copies.iter().for_each(|copy| self.put(*copy));
            self.reach(Moment::Move);
            Reply::Status("OK".into())
        } else {
            Reply::Error("ERR the target refuses the keys".into())
        };
        self.answer_through_gate(slot, Note::Reply(reply), Access::Write(None));
    }
}
