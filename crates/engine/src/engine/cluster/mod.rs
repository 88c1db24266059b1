//! Cluster mode: which requests this node serves, and where it sends the others.
//!
//! ```text
//!   request ─► its slot ─► settled here? ─► runs
//!                 │             └ no ─► decision ─► runs, or MOVED, ASK, TRYAGAIN, CLUSTERDOWN
//!                 └ several: CROSSSLOT
//! ```
//! The slot of a key is the top of its hash, which the server has computed for the prefetch. The engine knows nothing of the cluster's
//! bus: the server gives it new [`Routes`] whenever they change.

mod dropping;
mod holds;
mod import_room;
mod moves;
mod usage;

pub use holds::{Decoding, HoldId};
pub use import_room::announce_size;
pub use moves::{MoveNews, OUT_OF_MEMORY};

use crate::clients::{ClientFlags, ClientKey};
use crate::commands::options::is;
use crate::engine::{Conditions, Engine};
use crate::error::{Error, Result};
use crate::routing::decision::{Detour, Presence, WhenDown, Wish, decide};
use crate::routing::{Node, NodeIndex, Routes};
use crate::table::Command;
use crate::table::names::{RoutedBy, each_name};
use crate::table::request::Request;
use base::slots::{Slot, SlotSet, slot_of};
use base::turns::Turns;
use keyspace::{Order, slot_in};
use resp::Args;
use spec::{Flags, TargetDb};
use std::sync::Arc;

/// What the engine keeps of cluster mode.
#[derive(Debug)]
pub(crate) struct Routing {
    routes: Arc<Routes>,
    /// [`Routes::settled`].
    settled: SlotSet,
    pub(crate) moves: moves::Moves,
    /// Lost slots that may still have keys.
    dropping: SlotSet,
    /// The primary's open slots that a full sync has brought, until the server takes them.
    synced_slots: Option<String>,
    pub(crate) meter: usage::Meter,
    holds: holds::Holds,
    pub(crate) turns: Turns,
}

impl Default for Routing {
    fn default() -> Self {
        Self::new(Arc::new(Routes::new(Node::default())))
    }
}

impl Routing {
    fn new(routes: Arc<Routes>) -> Self {
        Self {
            settled: routes.settled(),
            routes,
            dropping: SlotSet::default(),
            synced_slots: None,
            meter: usage::Meter::default(),
            holds: holds::Holds::default(),
            turns: Turns::default(),
            moves: moves::Moves::default(),
        }
    }

    pub(crate) fn routes(&self) -> &Routes {
        &self.routes
    }

    /// The same routes for an engine with a copy of the data.
    pub(crate) fn for_copy(&self) -> Self {
        Self::new(Arc::clone(&self.routes))
    }
}

/// What a running script may reach.
#[derive(Debug)]
pub(crate) struct ScriptRoutes {
    /// The routes at its start. A script that is put aside must be able to end what it has begun.
    routes: Arc<Routes>,
    /// The slot of its declared keys, or else of the first key that it uses.
    slot: Option<Slot>,
    may_cross_slots: bool,
}

/// The slot of the only keys that a pattern can match, if its literal beginning tells.
pub(crate) fn slot_of_pattern(pattern: &[u8]) -> Option<Slot> {
    match pattern.iter().position(|byte| b"*?[\\".contains(byte)) {
        None => Some(slot_of(pattern)),
        Some(at) => base::slots::hash_tag(&pattern[..at]).map(|_| slot_of(&pattern[..at])),
    }
}

fn error_of_doubt(slot: Slot) -> Error {
    Error::new(format!("TRYAGAIN Slot {slot} takes no write until its interrupted move is finished"))
}

impl Engine {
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
        self.status.leads_quorum && self.routing.routes.migrating_to(slot_of(key)).is_some()
    }

    /// Whether the running `RESTORE-ASKING` of this key is out of date. Only a source in a commit quorum sends `ASKING` before it.
    pub(crate) fn has_missed_turn(&mut self, key: &[u8]) -> bool {
        let turn = self.clients[self.current].turn.filter(|_| self.status.leads_quorum);
        turn.is_some_and(|turn| !self.routing.turns.admit(slot_of(key), turn))
    }

    /// Whether it is a node of a cluster that has one database, as those of Redis do. Their errors apply then.
    pub(crate) fn has_only_cluster_db(&self) -> bool {
        self.is_cluster() && self.store.keyspace.databases() == 1
    }

    /// Takes over new routes. Clients that wait for keys or messages which will no longer come here are told.
    pub fn set_routes(&mut self, routes: Routes) {
        self.routing.settled = routes.settled();
        self.routing.meter.forget_lost(&routes);
        for slot in self.routing.routes.imports().filter(|slot| !routes.is_importing(*slot)) {
            self.routing.turns.end_in(slot);
        }
        self.routing.routes = Arc::new(routes);
        self.empty_returned_slots();
        self.redirect_blocked();
        let is_lost = |channel: &[u8]| !self.routing.routes.is_here(slot_of(channel));
        for channel in self.pubsub.shard.keys().filter(|channel| is_lost(channel)).cloned().collect::<Vec<_>>() {
            self.close_shard_channel(&channel);
        }
    }

    /// A full sync has replaced the data, and has brought this list of the primary's open slots.
    pub fn note_synced_slots(&mut self, list: String) {
        self.routing.synced_slots = Some(list);
    }

    /// That list, once.
    pub fn take_synced_slots(&mut self) -> Option<String> {
        self.routing.synced_slots.take()
    }

    /// Delivers a message that was published on another node.
    pub fn deliver_from_bus(&mut self, sharded: bool, channel: &[u8], message: &[u8]) {
        if sharded {
            self.publish_sharded(channel, message);
        } else {
            self.publish(channel, message);
        }
    }

    #[inline]
    fn slot_of_name(&self, name: &[u8]) -> Slot {
        debug_assert_eq!(self.store.keyspace.order(), Order::BySlot);
        slot_in(self.store.hash(name))
    }

    /// Whether a request runs here without any further look at the routes.
    #[inline]
    pub(crate) fn is_settled_here(&self, command: &Command, args: &Args) -> bool {
        let is_settled = |slot| self.routing.settled.contains(slot);
        match command.routed_by {
            RoutedBy::OneKey => {
                args.get(usize::from(command.first_key)).is_none_or(|key| is_settled(self.slot_of_name(key)))
            }
            RoutedBy::Nothing => true,
            RoutedBy::Payload if holds::is_big_restore(command, args) => false,
            RoutedBy::Payload
            | RoutedBy::Keys
            | RoutedBy::HiddenKeys
            | RoutedBy::Channels
            | RoutedBy::Cursor
            | RoutedBy::Transaction => {
                self.slot_of_request(command, args).is_ok_and(|slot| slot.is_none_or(is_settled))
            }
        }
    }

    /// Gives a request to `visit`, or for `EXEC` each queued one.
    #[inline]
    fn each_request(&self, command: &Command, args: &Args, mut visit: impl FnMut(&Command, &Args)) {
        if command.routed_by == RoutedBy::Transaction {
            self.clients[self.current].queued.iter().for_each(|queued| visit(queued.command, &queued.request.args()));
        } else {
            visit(command, args);
        }
    }

    /// The slot of a request, if it names any.
    #[inline(never)]
    fn slot_of_request(&self, command: &Command, args: &Args) -> std::result::Result<Option<Slot>, Detour> {
        let (mut slot, mut crosses) = (None, false);
        self.each_request(command, args, |command, args| {
            each_name(command, args, |name| match slot {
                None => slot = Some(self.slot_of_name(name)),
                Some(first) => crosses |= slot_of(name) != first,
            });
        });
        if crosses { Err(Detour::CrossSlot) } else { Ok(slot) }
    }

    /// The error for a request of the running client that this node does not serve. `wanted` are the flags of all that it will run.
    pub(crate) fn redirect_for(&self, request: &Request, wanted: Flags) -> Option<Error> {
        let &Request { command, args, .. } = request;
        if self.clients[self.current].flags.any(ClientFlags::IMPORT) {
            return self.refusal_of_import(command, args);
        }
        // Such a request waits for the script, and its keys must not be looked at in the middle of one.
        let waits = self.script_suspended() && !command.flags.has(Flags::ALLOW_BUSY);
        if waits || self.is_settled_here(command, args) {
            return None;
        }
        let routes = self.routing.routes();
        let detour = self.route(routes, command, args, wanted).err()?;
        Some(self.error_of(routes, detour, self.current))
    }

    /// The slot of a request that this node serves.
    fn route(
        &self,
        routes: &Routes,
        command: &Command,
        args: &Args,
        wanted: Flags,
    ) -> std::result::Result<Option<Slot>, Detour> {
        let Some(slot) = self.slot_of_request(command, args)? else { return Ok(None) };
        let client = self.clients[self.current].flags;
        let mut is_pubsub = true;
        self.each_request(command, args, |command, _| {
            is_pubsub &= matches!(command.routed_by, RoutedBy::Channels | RoutedBy::Nothing);
        });
        let wish = Wish {
            writes: wanted.has(Flags::WRITE),
            is_pubsub,
            is_migrate: command.flags.has(Flags::MIGRATES_KEYS),
            is_asking: client.any(ClientFlags::ASKING) || command.flags.has(Flags::ASKING),
            accepts_replica: client.any(ClientFlags::READONLY),
        };
        decide(routes, slot, wish, self.when_down(), || self.presence(command, args)).map(|()| Some(slot))
    }

    fn when_down(&self) -> WhenDown {
        WhenDown {
            reads: self.config.cluster_allow_reads_when_down,
            pubsub: self.config.cluster_allow_pubsubshard_when_down,
        }
    }

    /// Looks for the keys of a request without counting, touching or expiring them.
    fn presence(&self, command: &Command, args: &Args) -> Presence {
        let mut found = Presence::default();
        // A key that is not loaded yet has not moved. The request gets LOADING.
        if self.conditions.any(Conditions::LOADING) {
            return found;
        }
        let databases = self.store.keyspace.databases();
        let database = |word: &[u8]| {
            base::num::parse_i64(word).and_then(|db| usize::try_from(db).ok()).filter(|db| *db < databases)
        };
        let selected =
            |command: &Command, args: &Args| command.flags.has(Flags::SELECTS_DB).then(|| database(&args[1]))?;
        let mut db = self.store.db;
        if databases > 1 && !command.flags.has(Flags::IN_MULTI) {
            // It will run after what is queued before it.
            let before = self.clients[self.current].queued.iter().rev();
            db = before.filter_map(|queued| selected(queued.command, &queued.request.args())).next().unwrap_or(db);
        }
        let mut first: Option<Box<[u8]>> = None;
        self.each_request(command, args, |command, args| {
            db = selected(command, args).unwrap_or(db);
            let other_db = match command.spec.target_db {
                Some(TargetDb::SecondArgument) => database(&args[2]),
                Some(TargetDb::DbOption) => {
                    (4..args.len()).rfind(|at| is(&args[at - 1], "DB")).and_then(|at| database(&args[at]))
                }
                None => None,
            };
            found.crosses_databases |= other_db.is_some_and(|other| other != db);
            if command.routed_by.names_keys() {
                each_name(command, args, |key| {
                    let is_present = self.store.kind_of(db, key).is_some();
                    found.has_present |= is_present;
                    found.has_missing |= !is_present;
                    found.has_several |= **first.get_or_insert_with(|| key.into()) != *key;
                });
            }
        });
        found
    }

    fn error_of(&self, routes: &Routes, detour: Detour, client: ClientKey) -> Error {
        let redirection = |word: &str, slot: Slot, node: NodeIndex| {
            let (node, client) = (routes.node(node), &self.clients[client]);
            let host = node.host(self.config.cluster_preferred_endpoint_type, client.is_ipv6());
            let port = if client.flags.any(ClientFlags::TLS) { node.tls_port } else { node.port };
            Error::new(format!("{word} {slot} {host}:{port}"))
        };
        Error::fixed(match detour {
            Detour::CrossSlot => "CROSSSLOT Keys in request don't hash to the same slot",
            Detour::Unserved => "CLUSTERDOWN Hash slot not served",
            Detour::Down => "CLUSTERDOWN The cluster is down",
            Detour::DownForWrites => "CLUSTERDOWN The cluster is down and only accepts read commands",
            Detour::TryAgain => "TRYAGAIN Multiple keys request during rehashing of slot",
            Detour::InDoubt(slot) => return error_of_doubt(slot),
            Detour::Ask(slot, node) => return redirection("ASK", slot, node),
            Detour::Moved(slot, node) => return redirection("MOVED", slot, node),
        })
    }

    fn redirect_blocked(&mut self) {
        let routes = self.routing.routes();
        let refusal = |(client, key): (ClientKey, &[u8])| {
            let slot = slot_of(key);
            if self.routing.settled.contains(slot) {
                return None;
            }
            let command = self.resolve(&self.blocking.request_of(client)?.args()).ok()?;
            let wish = Wish {
                writes: command.flags.has(Flags::WRITE),
                is_pubsub: false,
                is_migrate: false,
                // It waits on while its slot is being imported.
                is_asking: true,
                accepts_replica: self.clients[client].flags.any(ClientFlags::READONLY),
            };
            let detour = decide(routes, slot, wish, self.when_down(), Presence::default).err()?;
            Some((client, self.error_of(routes, detour, client)))
        };
        for (client, error) in self.blocking.first_keys().filter_map(refusal).collect::<Vec<_>>() {
            self.unblock_with(client, Some(&error));
        }
    }

    /// What limits a script that begins now, if anything does.
    #[inline]
    pub(crate) fn script_routes(&self, first_key: Option<&[u8]>, may_cross_slots: bool) -> Option<ScriptRoutes> {
        (self.is_cluster() && !self.store.from_primary).then(|| ScriptRoutes {
            routes: Arc::clone(&self.routing.routes),
            slot: first_key.map(|key| self.slot_of_name(key)),
            may_cross_slots,
        })
    }

    /// Checks that a script's command stays on this node, and in the script's slot.
    pub(crate) fn route_from_script(&self, script: &mut ScriptRoutes, request: &Request) -> Result {
        let &Request { command, args, .. } = request;
        let name = command.spec.name;
        if self.conditions.any(Conditions::HELD_KEYS) && self.may_write_held_key(self.current, command, args) {
            return Err(Error::fixed(
                "TRYAGAIN Script attempted to write a key of another slot while it is being migrated",
            ));
        }
        let slot = match self.slot_of_request(command, args) {
            Ok(slot) if slot.is_none_or(|slot| self.routing.settled.contains(slot)) => Ok(slot),
            Ok(_) | Err(_) => self.route(&script.routes, command, args, command.flags),
        };
        let slot = slot.map_err(|detour| match detour {
            Detour::CrossSlot => Error::new(format!(
                "ERR Command '{name}' in script attempted to access keys that don't hash to the same slot"
            )),
            Detour::Unserved => Error::fixed("ERR Script attempted to access a slot not served"),
            Detour::Down => Error::fixed("ERR Script attempted to execute a command while the cluster is down"),
            Detour::DownForWrites => {
                Error::fixed("ERR Script attempted to execute a write command while the cluster is down and readonly")
            }
            Detour::TryAgain => Error::new(format!(
                "ERR Unable to execute command '{name}' in script because undeclared keys were accessed during rehashing of the slot"
            )),
            Detour::InDoubt(slot) => error_of_doubt(slot),
            Detour::Ask(..) | Detour::Moved(..) => {
                Error::fixed("ERR Script attempted to access a non local key in a cluster node")
            }
        })?;
        match slot {
            // A script that has declared keys of the slot has waited instead.
            Some(slot) if self.routing.moves.holds(slot) && command.flags.has(Flags::WRITE) => Err(Error::fixed(
                "TRYAGAIN Script attempted to write an undeclared key of a slot that is changing its owner",
            )),
            Some(slot) if self.routing.moves.seals(slot) && command.routed_by.names_keys() => Err(Error::fixed(
                "TRYAGAIN Script attempted to read an undeclared key of a slot that is changing its owner",
            )),
            Some(slot) if !script.may_cross_slots && *script.slot.get_or_insert(slot) != slot => {
                Err(Error::fixed("ERR Script attempted to access keys that do not hash to the same slot"))
            }
            Some(_) | None => Ok(()),
        }
    }
}
