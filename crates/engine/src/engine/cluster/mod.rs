//! The engine's part in cluster mode, besides [routing](crate::routing): keys and slots that move.

mod dropping;
mod holds;
mod import_room;
mod moves;
mod outside;
mod succession;

use crate::engine::core::Core;
pub(super) use dropping::{delete_from_slot, delete_from_slots};
pub use holds::{Decoding, HoldId};
pub use import_room::announce_size;
pub use moves::{MoveNews, take_slot_writes, words_for_imports};
pub use succession::Succession;

use crate::clients::action::Action;
use crate::clients::{ClientFlags, ClientKey};
use crate::engine::core::Conditions;
use crate::error::{Error, Result};
use crate::routing::{Routes, Routing, ScriptRoutes};
use crate::table::request::Request;
use base::slots::{SlotSet, slot_of};
use base::turns::Turns;
use spec::Flags;

/// The state of the keys and slots that move.
#[derive(Debug, Default)]
pub struct Cluster {
    moves: moves::Moves,
    /// Lost slots that may still have keys.
    dropping: SlotSet,
    /// Lost slots whose keys stay for now, because the server is still saving a copy of them.
    unsaved: SlotSet,
    /// The primary's open slots that a full sync has brought, until the server takes them.
    synced_slots: Option<String>,
    holds: holds::Holds,
    turns: Turns,
    succession: Succession,
    last_routes: outside::LastRoutes,
}

/// What becomes of a client whose request this node does not serve.
pub(super) enum Detour {
    /// The error names another node.
    Redirect(Error),
    Close,
}

impl Cluster {
    /// Checks that a script's command stays on this node, in the script's slot, and away from keys that are moving.
    pub(super) fn route_from_script(&self, core: &Core, script: &mut ScriptRoutes, request: &Request) -> Result {
        let &Request { command, args, .. } = request;
        if core.conditions.any(Conditions::HELD_KEYS)
            && self.may_write_held_key(core, core.clients.current, command, args)
        {
            return Err(Error::fixed(
                "TRYAGAIN Script attempted to write a key of another slot while it is being migrated",
            ));
        }
        match core.router().route_from_script(script, request)? {
            // A script that has declared keys of the slot has waited instead.
            Some(slot) if self.moves.holds(slot) && command.flags.has(Flags::WRITE) => Err(Error::fixed(
                "TRYAGAIN Script attempted to write an undeclared key of a slot that is changing its owner",
            )),
            Some(slot) if self.moves.seals(slot) && command.routed_by.names_keys() => Err(Error::fixed(
                "TRYAGAIN Script attempted to read an undeclared key of a slot that is changing its owner",
            )),
            Some(slot) => script.enter(slot),
            None => Ok(()),
        }
    }

    /// Whether the running `RESTORE-ASKING` of this key is out of date. Only a source in a commit quorum sends `ASKING` before it.
    pub(crate) fn has_missed_turn(&mut self, core: &Core, key: &[u8]) -> bool {
        let turn = core.clients.client().turn;
        core.status.leads_quorum && turn.is_some_and(|turn| !self.turns.admit(slot_of(key), turn))
    }

    /// The turn for a client that has sent `ASKING`.
    pub(crate) fn take_turn(&mut self) -> base::turns::Turn {
        self.turns.take()
    }

    /// This node has gained or lost the lead of its commit quorum, so no earlier turn counts.
    pub(crate) fn end_turns(&mut self) {
        self.turns.end_all();
    }

    /// Takes over new routes. Clients that wait for keys or messages which will no longer come here are told.
    pub fn set_routes(&mut self, core: &mut Core, routes: Routes) {
        core.slot_usage.forget_lost(&routes);
        for slot in core.routing.routes().imports().filter(|slot| !routes.is_importing(*slot)) {
            self.turns.end_in(slot);
        }
        core.routing = Routing::new(routes);
        self.empty_returned_slots(core);
        self.check_place_in_group(core);

        // The node follows its successor on the bus, or has won again.
        let routes = core.routing.routes();
        let is_decided = routes.is_replica() || !core.store.is_replica && !routes.is_down();
        if !self.succession.holds_blocked() {
            redirect_blocked(core);
        } else if is_decided {
            self.end_succession(core);
        }

        let is_lost = |channel: &[u8]| !core.routing.routes().is_here(slot_of(channel));
        for channel in core.pubsub.shard.keys().filter(|channel| is_lost(channel)).cloned().collect::<Vec<_>>() {
            core.pubsub.close_shard_channel(&mut core.clients, &mut core.out, &channel);
        }
    }

    /// Whether this node has just stepped down, and keeps clients waiting for its successor.
    #[inline]
    pub fn succession(&self) -> Succession {
        self.succession
    }

    /// This node has stepped down in a commit quorum.
    pub(crate) fn begin_succession(&mut self, steady_ms: i64, is_planned: bool) {
        self.succession.begin(steady_ms, is_planned);
    }

    /// Stops waiting for a successor that has not come in time.
    pub(crate) fn end_overdue_succession(&mut self, core: &mut Core) {
        if self.succession.is_overdue(core.clock.steady_ms) && !core.script_suspended() {
            self.end_succession(core);
        }
    }

    /// Gives those clients the answers of the present routes.
    #[cold]
    pub(super) fn end_succession(&mut self, core: &mut Core) {
        self.succession.end();
        redirect_blocked(core);
        if core.store.is_replica {
            core.dismiss_blocked(false);
        } else {
            self.wake_passed_over(core);
        }
        core.clients.actions.push_back(Action::ResumePostponed);
    }

    /// A full sync has replaced the data, and has brought this list of the primary's open slots.
    pub fn note_synced_slots(&mut self, list: String) {
        self.synced_slots = Some(list);
    }

    /// That list, once.
    pub fn take_synced_slots(&mut self) -> Option<String> {
        self.synced_slots.take()
    }

    /// What becomes of the running client, unless this node serves its request.
    pub(super) fn detour(&self, core: &Core, request: &Request, wanted: Flags) -> Option<Detour> {
        if core.conditions.any(Conditions::OUTSIDE)
            && let Some(detour) = self.detour_from_outside(core, request, wanted)
        {
            return Some(detour);
        }

        self.redirect_for(core, request, wanted).map(Detour::Redirect)
    }

    /// The error for a request of the running client that this node does not serve. `wanted` are the flags of all that it will run.
    pub(crate) fn redirect_for(&self, core: &Core, request: &Request, wanted: Flags) -> Option<Error> {
        let &Request { command, args, .. } = request;
        if core.clients.client().flags.any(ClientFlags::IMPORT) {
            return self.refusal_of_import(core, command, args);
        }
        // Such a request waits for the script, and its keys must not be looked at in the middle of one.
        let waits = core.script_suspended() && !command.flags.has(Flags::ALLOW_BUSY);
        if waits || core.router().is_stable_here(command, args) {
            return None;
        }
        core.router().redirect(command, args, wanted)
    }
}

fn redirect_blocked(core: &mut Core) {
    let refusal = |(client, key): (ClientKey, &[u8])| {
        let flags = || Some(core.resolve(&core.blocking.request_of(client)?.args()).ok()?.flags);
        Some((client, core.router().redirect_blocked(client, key, flags)?))
    };
    for (client, error) in core.blocking.first_keys().filter_map(refusal).collect::<Vec<_>>() {
        core.unblock_with(client, Some(&error));
    }
}
