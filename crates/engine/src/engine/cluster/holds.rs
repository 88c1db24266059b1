//! Keys whose value is with a thread: on its way to another node (`MIGRATE`), or being decoded (`RESTORE`). Only a cluster holds keys.
//!
//! Requests that may write such a key are postponed, and all others run. So writers see one step, as if the command had blocked the
//! server. Keys are held by name, in all databases. They still expire and are evicted, which no writer can observe.
//!
//! A big `RESTORE` is postponed too, until its value is decoded. It is then admitted again, and judged by the state of that moment.
//! Outside a cluster nobody waits for it, since no node has given the key up meanwhile.

use super::Cluster;
use crate::clients::action::Action;
use crate::clients::{Client, ClientFlags, ClientKey};
use crate::commands::dump::{Decoded, Decoder, Refusal};
use crate::engine::core::{Conditions, Core};
use crate::routing::is_big_restore;
use crate::table::Command;
use crate::table::names::each_name;
use crate::table::request::Request;
use base::slots::{Slot, SlotSet, slot_of};
use resp::Args;
use spec::Flags;
use std::collections::BTreeSet;

/// The most threads at a time. Further commands run on the event loop.
const HOLDS_MAX: usize = 16;
/// Values that take this much memory take about as long to encode.
const BIG_VALUES_BYTES: usize = 256 << 10;

/// One command's hold on its keys. Ids are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HoldId(u64);

/// The work of a thread for a `RESTORE`.
#[derive(Debug)]
pub struct Decoding {
    /// The id for [`Cluster::decoded`].
    pub id: HoldId,
    decoder: Decoder,
    key: Box<[u8]>,
    payload: Box<[u8]>,
}

impl Decoding {
    /// Decodes the payload.
    pub fn run(self) -> Result<Decoded, Refusal> {
        self.decoder.decode(&self.key, &self.payload)
    }
}

#[derive(Debug)]
enum Stage {
    /// With a turn, it keeps other `MIGRATE`s out of its slot: their later turn would end this one.
    Migrating {
        has_turn: bool,
    },
    Decoding,
    /// `None`: the thread has failed, so the command decodes the payload itself.
    Decoded(Option<Result<Decoded, Refusal>>),
}

#[derive(Debug)]
struct Hold {
    id: HoldId,
    /// The id of the client.
    client: u64,
    slot: Slot,
    keys: BTreeSet<Box<[u8]>>,
    /// About the size of the thread's buffers.
    bytes: usize,
    stage: Stage,
}

/// All holds.
#[derive(Debug, Default)]
pub(crate) struct Holds {
    all: Vec<Hold>,
    next_id: u64,
    /// The work that the server has not given to a thread yet.
    unstarted: Vec<Decoding>,
    /// A blocked client was not served, because it would have written a held key.
    has_passed_over: bool,
    /// The host takes [`Cluster::next_decoding`] outside a cluster too.
    has_threads: bool,
}

impl Holds {
    fn restore_of(&mut self, client: Option<&Client>) -> Option<&mut Hold> {
        let id = client?.id;
        self.all.iter_mut().find(|hold| hold.client == id && !matches!(hold.stage, Stage::Migrating { .. }))
    }
}

impl Cluster {
    fn hold(&mut self, core: &mut Core, keys: BTreeSet<Box<[u8]>>, bytes: usize, stage: Stage) -> Option<HoldId> {
        let holds = &mut self.holds;
        let slot = slot_of(keys.first()?);
        if holds.all.len() == HOLDS_MAX {
            return None;
        }
        let id = HoldId(holds.next_id);
        holds.next_id += 1;
        holds.all.push(Hold { id, client: core.clients.client().id, slot, keys, bytes, stage });
        core.conditions.set(Conditions::HELD_KEYS, core.is_cluster());
        Some(id)
    }

    /// Holds the keys of the running `MIGRATE`, if it takes a turn or its values of `bytes` are worth a thread, and the client can wait.
    pub fn hold_for_migration<'a>(
        &mut self,
        core: &mut Core,
        keys: impl Iterator<Item = &'a [u8]>,
        bytes: usize,
        has_turn: bool,
    ) -> Option<HoldId> {
        if (bytes < BIG_VALUES_BYTES && !has_turn) || !core.is_cluster() || core.clients.origin.is_nested() {
            return None;
        }
        self.hold(core, keys.map(Box::from).collect(), bytes, Stage::Migrating { has_turn })
    }

    /// Ends a hold, and lets its writers resume.
    pub fn release(&mut self, core: &mut Core, id: HoldId) {
        let Some(at) = self.holds.all.iter().position(|hold| hold.id == id) else { return };
        if let Stage::Decoded(result) = self.holds.all.remove(at).stage {
            discard_decoded(core, result);
        }
        core.conditions.set(Conditions::HELD_KEYS, core.is_cluster() && !self.holds.all.is_empty());
        core.clients.actions.push_back(Action::ResumePostponed);
    }

    fn migrations(&self) -> impl Iterator<Item = &Hold> {
        self.holds.all.iter().filter(|hold| matches!(hold.stage, Stage::Migrating { .. }))
    }

    /// Whether any `MIGRATE` has yet to delete its keys.
    pub fn has_migrating_keys(&self) -> bool {
        self.migrations().next().is_some()
    }

    /// The same for the keys of some slots.
    pub fn has_migrating_keys_in(&self, slots: &SlotSet) -> bool {
        self.migrations().any(|hold| slots.contains(hold.slot))
    }

    /// Whether the client with this id waits for its `MIGRATE`.
    pub fn is_migrating_for(&self, client: u64) -> bool {
        self.migrations().any(|hold| hold.client == client)
    }

    /// A hold's thread has freed its buffers.
    pub fn forget_buffers_of(&mut self, id: HoldId) {
        for hold in self.holds.all.iter_mut().filter(|hold| hold.id == id) {
            hold.bytes = 0;
        }
    }

    /// About the memory of the threads' buffers, which is no reason to evict keys.
    #[inline]
    pub fn held_bytes(&self) -> usize {
        self.holds.all.iter().map(|hold| hold.bytes).sum()
    }

    /// Whether a command of this client may write a key that another client holds.
    pub(super) fn may_write_held_key(&self, core: &Core, client: ClientKey, command: &Command, args: &Args) -> bool {
        let own = core.clients[client].id;
        let mut holds = self.holds.all.iter().filter(|hold| hold.client != own);
        if command.program.is_some() {
            // A script may use keys that it has not declared. `route_from_script` stops it in other slots.
            let slot = core.router().slot_of_request(command, args).ok().flatten();
            return core.flags_of_program(command, args).any(Flags::WRITE | Flags::MAY_REPLICATE)
                && holds.any(|hold| slot.is_none_or(|slot| slot == hold.slot));
        }
        // A write without keys, such as FLUSHALL, may concern any.
        let names = |hold: &Hold| {
            let mut is_named = !command.routed_by.names_keys();
            let is_rival =
                matches!(hold.stage, Stage::Migrating { has_turn: true }) && command.flags.has(Flags::MIGRATES_KEYS);
            each_name(command, args, |name| {
                is_named |= hold.keys.contains(name) || (is_rival && slot_of(name) == hold.slot)
            });
            is_named
        };
        command.flags.has(Flags::WRITE) && holds.any(names)
    }

    /// Whether a request of the running client has to wait for a held key. This is asked before the routes, which would send the
    /// writer of an expired key ahead of its value.
    pub(crate) fn waits_for_held_key(&self, core: &Core, request: &Request) -> bool {
        let mut waits = false;
        if !core.store.is_replica {
            core.router().each_request(request.command, request.args, |command, args| {
                waits |= self.may_write_held_key(core, core.clients.current, command, args);
            });
        }
        waits
    }

    /// Whether a blocked client stays blocked, as `BLMOVE` into a held key does. [`Cluster::wake_passed_over`] gives it another try.
    pub(crate) fn passes_over(&mut self, core: &Core, client: ClientKey) -> bool {
        let is_held =
            |args: Args| core.resolve(&args).is_ok_and(|command| self.may_write_held_key(core, client, command, &args));
        let writes_held_key = core.conditions.any(Conditions::HELD_KEYS)
            && core.blocking.request_of(client).is_some_and(|request| is_held(request.args()));
        let waits = writes_held_key || self.succession.holds_blocked();
        self.holds.has_passed_over |= waits;
        waits
    }

    /// Signals the keys of the clients that were passed over. Call only while writes may run.
    pub fn wake_passed_over(&mut self, core: &mut Core) {
        if std::mem::take(&mut self.holds.has_passed_over) {
            for db in 0..core.store.keyspace.databases() {
                core.store.signal_all(db);
            }
        }
    }

    /// Whether a request that could run now is a `RESTORE` that waits for a thread.
    #[inline]
    pub(crate) fn waits_for_decoding(&mut self, core: &mut Core, request: &Request) -> bool {
        is_big_restore(request.command, request.args)
            && (core.is_cluster() || self.holds.has_threads)
            && self.decode_on_thread(core, request.args)
    }

    #[cold]
    fn decode_on_thread(&mut self, core: &mut Core, args: &Args) -> bool {
        // The stream of a primary is applied in order, so nothing could run meanwhile.
        if core.client().flags.any(ClientFlags::PRIMARY) {
            return false;
        }
        if let Some(hold) = self.holds.restore_of(core.clients.caller()) {
            return matches!(hold.stage, Stage::Decoding);
        }
        let (key, payload) = (&args[1], &args[3]);
        let Some(id) = self.hold(core, [key.into()].into(), payload.len(), Stage::Decoding) else { return false };
        let decoding =
            Decoding { id, decoder: Decoder::new(&core.store, &core.config), key: key.into(), payload: payload.into() };
        self.holds.unstarted.push(decoding);
        true
    }

    /// From now on the host runs the work of [`Cluster::next_decoding`]. The host of a cluster always does.
    pub fn decode_on_threads(&mut self) {
        self.holds.has_threads = true;
    }

    /// Whether [`Cluster::next_decoding`] has work.
    #[inline]
    pub fn has_decodings(&self) -> bool {
        !self.holds.unstarted.is_empty()
    }

    /// Work for a thread.
    pub fn next_decoding(&mut self) -> Option<Decoding> {
        self.holds.unstarted.pop()
    }

    /// A thread has ended, with the result of [`Decoding::run`] unless it has failed.
    pub fn decoded(&mut self, core: &mut Core, id: HoldId, result: Option<Result<Decoded, Refusal>>) {
        let Some(hold) = self.holds.all.iter_mut().find(|hold| hold.id == id) else {
            return discard_decoded(core, result);
        };
        hold.stage = Stage::Decoded(result);
        core.clients.actions.push_back(Action::ResumePostponed);
    }

    /// What a thread has decoded for this client's `RESTORE`.
    pub(crate) fn decoded_for(&mut self, client: Option<&Client>) -> Option<&mut Option<Result<Decoded, Refusal>>> {
        match &mut self.holds.restore_of(client)?.stage {
            Stage::Decoded(result) => Some(result),
            Stage::Migrating { .. } | Stage::Decoding => None,
        }
    }

    /// The running client's request has run or was refused. If that was a big `RESTORE`, its hold ends.
    pub(crate) fn end_own_decoding(&mut self, core: &mut Core) {
        self.end_decoding(core, core.clients.current);
    }

    /// The same for a client that is gone.
    pub(crate) fn end_decoding(&mut self, core: &mut Core, client: ClientKey) {
        if let Some(id) = self.holds.restore_of(core.clients.get(client)).map(|hold| hold.id) {
            self.release(core, id);
        }
    }
}

fn discard_decoded(core: &mut Core, result: Option<Result<Decoded, Refusal>>) {
    if let Some(Ok(decoded)) = result {
        core.store.current_mut().discard(decoded.entry);
    }
}
