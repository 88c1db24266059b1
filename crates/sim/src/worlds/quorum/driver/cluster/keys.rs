//! Keys that leave or enter a shard: the deletion of lost slots, and `MIGRATE`.
//!
//! `MIGRATE` works as it does for big values, which lets more happen meanwhile: writers of its keys wait, and other clients are served.

use super::{Detour, Driver, Input, Note, Report};
use crate::quorum::driver::replies::Change;
use crate::quorum::faults::Moment;
use crate::quorum::store::{Command, KEYS, Value, Version};
use crate::quorum::wire::{Parcel, Socket};
use base::slots::{Slot, SlotSet};
use cluster::mutants::{Mutant, breaks};
use cluster::{CommitStatus, ProposalId, Reply};
use member::{Access, Reason, Writes};
use node::clustered::{self, ClusterHost, ClusterState};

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
    slot: Slot,
    copies: Vec<Copied>,
    stage: Stage,
    /// The target's reply. The keys are deleted at the end of the batch.
    reply: Option<Reply>,
}

/// Only a `MIGRATE` in a commit quorum takes a turn, and has a proposal.
#[derive(Clone, Copy, Debug)]
enum Stage {
    TakingTurn,
    HasTurn,
    Confirming(ProposalId),
    Sent(Option<ProposalId>),
}

impl Driver<'_> {
    /// Where a call for this key goes, unless it runs here.
    pub(in crate::worlds::quorum::driver) fn detour(&self, key: usize, is_asking: bool) -> Option<Detour> {
        let is_present = self.p.store.values[key] != 0 || self.status().has(Reason::Loading);
        self.p.cluster.as_ref()?.routes.detour(key, is_present, is_asking)
    }

    /// The same for a client's call, which may write.
    pub(in crate::worlds::quorum::driver) fn detour_of_call(
        &mut self,
        key: usize,
        is_write: bool,
        is_asking: bool,
    ) -> Option<Detour> {
        // The clients of a group use only its primary.
        if self.machine.is_unconverted && !self.p.is_primary() {
            return Some(Detour::Down);
        }

        let is_frozen = is_write && self.p.cluster.as_ref()?.routes.is_frozen(key);
        self.check.counts.frozen_writes += u64::from(is_frozen);
        if is_frozen { Some(Detour::Down) } else { self.detour(key, is_asking) }
    }

    /// Whether a call for this key waits for its move.
    pub(in crate::worlds::quorum::driver) fn holds_key(&self, key: usize, is_write: bool) -> bool {
        self.p.cluster.as_ref().is_some_and(|io| {
            let is_migrating =
                io.migrate.as_ref().is_some_and(|migrate| migrate.copies.iter().any(|copy| copy.key == key));
            (is_write && is_migrating) || io.streams.holds(key, is_write)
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

    pub(super) fn drop_slots(&mut self, lost: &SlotSet) {
        let slots = self.node_disk().slots;
        (0..KEYS).for_each(|key| self.io().dropping[key] |= lost.contains(slots[key]));
        self.empty_returned_slots();
        self.drop_lost_keys();
    }

    pub(in crate::worlds::quorum::driver) fn drop_lost_keys(&mut self) {
        if self.p.member().is_replica() {
            self.io().dropping = [false; KEYS];
        }
        for key in 0..KEYS {
            if self.io().dropping[key] && self.may_remove_keys() {
                self.io().dropping[key] = false;
                self.delete(key);
            }
        }
    }

    /// A slot that comes back must be empty before clients use it.
    pub(super) fn empty_returned_slots(&mut self) {
        for key in 0..KEYS {
            if self.io().dropping[key] && self.io().routes.is_here(key) && !self.p.member().is_replica() {
                self.io().dropping[key] = false;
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
        if !is_routed || matches!(self.status().writes(), Writes::Refuse(_)) || self.io().migrate.is_some() {
            return self.reply(client, Reply::Error("ERR the keys cannot leave now".into()));
        }
        if copies.is_empty() {
            return self.reply(client, Reply::Status("NOKEY".into()));
        }
        let (socket, key) = (self.wire.dial(self.s, host), copies[0].key);
        let takes_turn = self.status().leads_quorum && self.io().routes.is_migrating(key);
        let (stage, note) = if takes_turn {
            (Stage::TakingTurn, Note::TakeTurn)
        } else {
            (Stage::Sent(None), Note::Restore(copies.clone()))
        };
        self.send(socket, Parcel::Cluster(note));
        self.later(MIGRATE_MS, Input::Cluster(Report::MigrateTimedOut(socket)));
        let slot = self.node_disk().slots[key];
        self.io().migrate = Some(Migrate { socket, client, slot, copies, stage, reply: None });
        self.reach(Moment::Move);
    }

    pub(super) fn hear_target(&mut self, socket: Socket, reply: Reply) {
        let Some(migrate) = &mut self.io().migrate else { return };
        if matches!((migrate.stage, &reply), (Stage::TakingTurn, Reply::Status(_))) {
            migrate.stage = Stage::HasTurn;
        } else {
            self.end_migrate(socket, reply);
        }
    }

    /// Sends the keys when the commit quorum has agreed.
    pub(in crate::worlds::quorum::driver) fn confirm_turn(&mut self) {
        let Some(Migrate { socket, slot, stage, reply: None, .. }) = self.io().migrate else { return };
        let proposal = match stage {
            Stage::TakingTurn | Stage::Sent(_) => return,
            Stage::HasTurn => None,
            Stage::Confirming(proposal) => Some(proposal),
        };
        let answer = clustered::confirm_migrate(self, slot, proposal);
        let migrate = self.io().migrate.as_mut().expect("only the end of a batch takes it away");
        match answer {
            Some((proposal, CommitStatus::Pending)) => migrate.stage = Stage::Confirming(proposal),
            Some((proposal, CommitStatus::Committed)) => {
                migrate.stage = Stage::Sent(Some(proposal));
                let copies = migrate.copies.clone();
                self.send(socket, Parcel::Cluster(Note::Restore(copies)));
                self.reach(Moment::Move);
            }
            Some((_, CommitStatus::Unknown)) | None => {
                migrate.stage = Stage::HasTurn;
                self.end_migrate(socket, Reply::Error("ERR the commit quorum does not agree".into()));
            }
        }
    }

    pub(super) fn end_migrate(&mut self, socket: Socket, reply: Reply) {
        if let Some(migrate) = self.io().migrate.as_mut().filter(|migrate| migrate.socket == socket) {
            migrate.reply.get_or_insert(reply);
            self.wire.close(socket);
        }
    }

    /// Deletes the keys that have arrived. A manual failover waits for that, so its pause does not hold it back.
    pub(in crate::worlds::quorum::driver) fn finish_migrate(&mut self) {
        if self.io().migrate.is_none() {
            return;
        }
        let is_replica = self.p.member().is_replica();
        let is_awaited = self.p.node.cluster_state().is_some_and(ClusterState::owes_offset);
        let may_end = is_replica || self.may_remove_keys() || is_awaited;
        let ended = self.io().migrate.take_if(|migrate| may_end && migrate.reply.is_some());
        let Some(Migrate { client, slot, copies, stage, reply: Some(mut reply), .. }) = ended else { return };
        let is_answered = !matches!(&reply, Reply::Error(text) if text.starts_with("IOERR"));
        if is_replica {
            reply = Reply::Error("ERR this node has been replaced".into());
        } else if !matches!(reply, Reply::Error(_)) {
            self.check.counts.migrated_keys += copies.len() as u64;
            copies.into_iter().for_each(|copy| self.delete(copy.key));
        }
        if let Stage::Confirming(proposal) | Stage::Sent(Some(proposal)) = stage {
            let is_sure = is_answered || matches!(stage, Stage::Confirming(_));
            clustered::end_migrate(self, proposal, slot, is_sure);
        }
        if let Some(slot) = self.slot_of(client) {
            self.answer_through_gate(slot, Note::Reply(reply), Access::Write(None));
        }
    }

    pub(super) fn restore(&mut self, slot: usize, copies: &[Copied]) {
        let is_routed = copies.iter().all(|copy| self.detour(copy.key, true).is_none());
        let turn = self.session(slot).turn.filter(|_| self.status().leads_quorum);
        let of_keys = self.node_disk().slots[copies[0].key];
        let reply = if !is_routed || matches!(self.status().writes(), Writes::Refuse(_)) {
            Reply::Error("ERR the target refuses the keys".into())
        } else if turn.is_some_and(|turn| !self.io().turns.admit(of_keys, turn)) && !breaks(Mutant::TakesLateKeys) {
            self.tell(|| "refuses keys that have missed their turn".into());
            Reply::Error("TRYAGAIN".into())
        } else {
            copies.iter().for_each(|copy| self.put(*copy));
            self.reach(Moment::Move);
            Reply::Status("OK".into())
        };
        self.answer_through_gate(slot, Note::Reply(reply), Access::Write(None));
    }
}
