//! The engine's part in cluster mode, besides [routing](crate::routing): keys and slots that move, and what slots cost.

mod dropping;
mod holds;
mod import_room;
mod moves;
mod outside;
mod succession;

pub use holds::{Decoding, HoldId};
pub use import_room::announce_size;
pub use moves::MoveNews;
pub use succession::Succession;

use crate::clients::{ClientFlags, ClientKey};
use crate::engine::{Action, Conditions, Engine, Flow};
use crate::error::{Error, Result};
use crate::routing::{Router, Routes, Routing, ScriptRoutes};
use crate::table::request::Request;
use base::slots::{SlotSet, slot_of};
use base::turns::Turns;
use spec::Flags;

/// The state of the keys and slots that move.
#[derive(Debug, Default)]
pub(super) struct Cluster {
    pub moves: moves::Moves,
    /// Lost slots that may still have keys.
    dropping: SlotSet,
    /// The primary's open slots that a full sync has brought, until the server takes them.
    synced_slots: Option<String>,
    pub meter: super::core::slot_usage::Meter,
    pub holds: holds::Holds,
    pub turns: Turns,
    pub succession: Succession,
    last_routes: outside::LastRoutes,
}

impl Engine {
    #[inline(always)]
    pub(super) fn router(&self) -> Router<'_> {
        let is_loading = self.conditions.any(Conditions::LOADING);
        Router { routing: &self.routing, store: &self.store, clients: &self.clients, config: &self.config, is_loading }
    }

    /// Checks that a script's command stays on this node, in the script's slot, and away from keys that are moving.
    pub(super) fn route_from_script(&self, script: &mut ScriptRoutes, request: &Request) -> Result {
        let &Request { command, args, .. } = request;
        if self.conditions.any(Conditions::HELD_KEYS) && self.may_write_held_key(self.clients.current, command, args) {
            return Err(Error::fixed(
                "TRYAGAIN Script attempted to write a key of another slot while it is being migrated",
            ));
        }
        match self.router().route_from_script(script, request)? {
            // A script that has declared keys of the slot has waited instead.
            Some(slot) if self.cluster.moves.holds(slot) && command.flags.has(Flags::WRITE) => Err(Error::fixed(
                "TRYAGAIN Script attempted to write an undeclared key of a slot that is changing its owner",
            )),
            Some(slot) if self.cluster.moves.seals(slot) && command.routed_by.names_keys() => Err(Error::fixed(
                "TRYAGAIN Script attempted to read an undeclared key of a slot that is changing its owner",
            )),
            Some(slot) => script.enter(slot),
            None => Ok(()),
        }
    }

    /// Whether the server is a node of a cluster.
    #[inline]
    pub fn is_cluster(&self) -> bool {
        self.conditions.any(Conditions::CLUSTER)
    }

    /// Whether it is a primary in a cluster that has yet to found its commit quorum.
    #[inline]
    pub fn awaits_quorum(&self) -> bool {
        self.conditions.any(Conditions::NO_QUORUM)
            && self.is_cluster()
            && !self.status.leads_quorum
            && !self.store.is_replica
    }

    /// Whether a `MIGRATE` that moves this key has to take a turn at its target ([`base::turns`]).
    pub fn migrates_in_turns(&self, key: &[u8]) -> bool {
        self.status.leads_quorum && self.routing.routes().migrating_to(slot_of(key)).is_some()
    }

    /// Whether the running `RESTORE-ASKING` of this key is out of date. Only a source in a commit quorum sends `ASKING` before it.
    pub(crate) fn has_missed_turn(&mut self, key: &[u8]) -> bool {
        let turn = self.clients.client().turn.filter(|_| self.status.leads_quorum);
        turn.is_some_and(|turn| !self.cluster.turns.admit(slot_of(key), turn))
    }

    /// Takes over new routes. Clients that wait for keys or messages which will no longer come here are told.
    pub fn set_routes(&mut self, routes: Routes) {
        self.cluster.meter.forget_lost(&routes);
        for slot in self.routing.routes().imports().filter(|slot| !routes.is_importing(*slot)) {
            self.cluster.turns.end_in(slot);
        }
        self.routing = Routing::new(routes);
        self.empty_returned_slots();
        self.check_place_in_group();

        // The node follows its successor on the bus, or has won again.
        let routes = self.routing.routes();
        let is_decided = routes.is_replica() || !self.store.is_replica && !routes.is_down();
        if !self.cluster.succession.holds_blocked() {
            self.redirect_blocked();
        } else if is_decided {
            self.end_succession();
        }

        let is_lost = |channel: &[u8]| !self.routing.routes().is_here(slot_of(channel));
        for channel in self.pubsub.shard.keys().filter(|channel| is_lost(channel)).cloned().collect::<Vec<_>>() {
            self.pubsub.close_shard_channel(&mut self.clients, &mut self.out, &channel);
        }
    }

    /// Whether this node has just stepped down, and keeps clients waiting for its successor.
    pub fn succession(&self) -> Succession {
        self.cluster.succession
    }

    /// Gives those clients the answers of the present routes.
    #[cold]
    pub(super) fn end_succession(&mut self) {
        self.cluster.succession.end();
        self.redirect_blocked();
        if self.store.is_replica {
            self.dismiss_blocked();
        } else {
            self.wake_passed_over();
        }
        self.clients.actions.push_back(Action::ResumePostponed);
    }

    /// A full sync has replaced the data, and has brought this list of the primary's open slots.
    pub fn note_synced_slots(&mut self, list: String) {
        self.cluster.synced_slots = Some(list);
    }

    /// That list, once.
    pub fn take_synced_slots(&mut self) -> Option<String> {
        self.cluster.synced_slots.take()
    }

    /// Delivers a message that was published on another node.
    pub fn deliver_from_bus(&mut self, sharded: bool, channel: &[u8], message: &[u8]) {
        if sharded {
            self.publish_sharded(channel, message);
        } else {
            self.publish(channel, message);
        }
    }

    /// Answers or closes the running client, unless this node serves its request.
    pub(super) fn send_elsewhere(&mut self, request: &Request, wanted: Flags) -> Option<Flow> {
        if self.conditions.any(Conditions::OUTSIDE)
            && let Some(flow) = self.turn_away(request, wanted)
        {
            return Some(flow);
        }

        let error = self.redirect_for(request, wanted)?;
        Some(self.redirect(request.command, error))
    }

    /// The error for a request of the running client that this node does not serve. `wanted` are the flags of all that it will run.
    pub(crate) fn redirect_for(&self, request: &Request, wanted: Flags) -> Option<Error> {
        let &Request { command, args, .. } = request;
        if self.clients.client().flags.any(ClientFlags::IMPORT) {
            return self.refusal_of_import(command, args);
        }
        // Such a request waits for the script, and its keys must not be looked at in the middle of one.
        let waits = self.script_suspended() && !command.flags.has(Flags::ALLOW_BUSY);
        if waits || self.router().is_stable_here(command, args) {
            return None;
        }
        self.router().redirect(command, args, wanted)
    }

    fn redirect_blocked(&mut self) {
        let refusal = |(client, key): (ClientKey, &[u8])| {
            let flags = || Some(self.resolve(&self.blocking.request_of(client)?.args()).ok()?.flags);
            Some((client, self.router().redirect_blocked(client, key, flags)?))
        };
        for (client, error) in self.blocking.first_keys().filter_map(refusal).collect::<Vec<_>>() {
            self.unblock_with(client, Some(&error));
        }
    }

    /// Delivers a message on a shard channel, and returns the number of clients that got it.
    pub(super) fn publish_sharded(&mut self, channel: &[u8], payload: &[u8]) -> usize {
        let Some((receivers, bytes)) = self.pubsub.publish_sharded(&mut self.clients, &mut self.out, channel, payload)
        else {
            return 0;
        };
        self.count_messages_for_slot(channel, bytes * receivers);
        receivers
    }
}
