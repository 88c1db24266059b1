//! Cluster mode: which requests this node serves, and where it sends the others.
//!
//! ```text
//!   request ─► its slot ─► stable here? ─► runs
//!                 │             └ no ─► decision ─► runs, or MOVED, ASK, TRYAGAIN, CLUSTERDOWN
//!                 └ several: CROSSSLOT
//! ```
//! The slot of a key is the top of its hash, which the server has computed for the prefetch. The engine knows nothing of the cluster's
//! bus: the server gives it new [`Routes`] whenever they change.

mod decision;
mod routes;

pub use routes::{Node, NodeIndex, Routes};

use crate::clients::{ClientFlags, ClientKey, Clients};
use crate::error::{Error, Result};
use crate::store::Store;
use crate::table::Command;
use crate::table::names::{RoutedBy, each_name};
use crate::table::request::Request;
use base::slots::{Slot, SlotSet, slot_of};
use decision::{Detour, Presence, WhenDown, Wish, decide};
use keyspace::{Order, slot_in};
use options::Config;
use resp::Args;
use spec::Flags;
use std::sync::Arc;

/// A payload of this size takes about a millisecond to decode.
const BIG_PAYLOAD_BYTES: usize = 64 << 10;

/// The routes in force.
#[derive(Clone, Debug)]
pub(crate) struct Routing {
    routes: Arc<Routes>,
    /// [`Routes::stable`].
    stable: SlotSet,
}

impl Default for Routing {
    fn default() -> Self {
        Self::new(Routes::new(Node::default()))
    }
}

impl Routing {
    pub(crate) fn new(routes: Routes) -> Self {
        Self { stable: routes.stable(), routes: Arc::new(routes) }
    }

    pub(crate) fn routes(&self) -> &Routes {
        &self.routes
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

fn error_of_frozen_slot(slot: Slot) -> Error {
    Error::new(format!("TRYAGAIN Slot {slot} takes no write until its interrupted move is finished"))
}

impl ScriptRoutes {
    /// The script uses a key of this slot. That is an error if it may use only another one.
    pub(crate) fn enter(&mut self, slot: Slot) -> Result {
        if !self.may_cross_slots && *self.slot.get_or_insert(slot) != slot {
            return Err(Error::fixed("ERR Script attempted to access keys that do not hash to the same slot"));
        }
        Ok(())
    }
}

/// Whether a request is a `RESTORE` that is worth a thread.
#[inline]
pub(crate) fn is_big_restore(command: &Command, args: &Args) -> bool {
    command.routed_by == RoutedBy::Payload && args[3].len() >= BIG_PAYLOAD_BYTES
}

/// Decides where the running client's requests go. It changes nothing.
#[derive(Clone, Copy)]
pub(crate) struct Router<'a> {
    pub routing: &'a Routing,
    pub store: &'a Store,
    pub clients: &'a Clients,
    pub config: &'a Config,
    /// The data is being loaded.
    pub is_loading: bool,
}

impl Router<'_> {
    #[inline]
    pub(crate) fn slot_of_name(self, name: &[u8]) -> Slot {
        debug_assert_eq!(self.store.keyspace.order(), Order::BySlot);
        slot_in(self.store.hash(name))
    }

    /// Whether a request runs here without any further look at the routes.
    #[inline]
    pub(crate) fn is_stable_here(self, command: &Command, args: &Args) -> bool {
        let is_stable = |slot| self.routing.stable.contains(slot);
        match command.routed_by {
            RoutedBy::OneKey => {
                args.get(usize::from(command.first_key)).is_none_or(|key| is_stable(self.slot_of_name(key)))
            }
            RoutedBy::Nothing => true,
            RoutedBy::Payload if is_big_restore(command, args) => false,
            RoutedBy::Payload
            | RoutedBy::Keys
            | RoutedBy::HiddenKeys
            | RoutedBy::Channels
            | RoutedBy::Cursor
            | RoutedBy::Transaction => self.slot_of_request(command, args).is_ok_and(|slot| slot.is_none_or(is_stable)),
        }
    }

    /// Gives a request to `visit`. For `EXEC` it gives each queued one, after the `EXEC` itself if that will check conditions.
    #[inline]
    pub(crate) fn each_request(self, command: &Command, args: &Args, mut visit: impl FnMut(&Command, &Args)) {
        if command.routed_by == RoutedBy::Transaction {
            let client = self.clients.client();
            if args.len() > 1 && client.flags.any(ClientFlags::MULTI) && !client.flags.any(ClientFlags::DIRTY_EXEC) {
                visit(command, args);
            }
            for queued in client.queued.iter() {
                visit(queued.command, &queued.request.args());
            }
        } else {
            visit(command, args);
        }
    }

    /// The slot of a request, if it names any.
    #[inline(never)]
    pub(crate) fn slot_of_request(self, command: &Command, args: &Args) -> std::result::Result<Option<Slot>, Detour> {
        let (mut slot, mut crosses) = (None, false);
        self.each_request(command, args, |command, args| {
            each_name(command, args, |name| match slot {
                None => slot = Some(self.slot_of_name(name)),
                Some(first) => crosses |= slot_of(name) != first,
            });
        });
        if crosses { Err(Detour::CrossSlot) } else { Ok(slot) }
    }

    /// The slot of a request that this node serves.
    fn route(
        self,
        routes: &Routes,
        command: &Command,
        args: &Args,
        wanted: Flags,
    ) -> std::result::Result<Option<Slot>, Detour> {
        let Some(slot) = self.slot_of_request(command, args)? else { return Ok(None) };
        let client = self.clients.client().flags;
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

    fn when_down(self) -> WhenDown {
        WhenDown {
            reads: self.config.cluster_allow_reads_when_down,
            pubsub: self.config.cluster_allow_pubsubshard_when_down,
        }
    }

    /// Looks for the keys of a request without counting, touching or expiring them.
    fn presence(self, command: &Command, args: &Args) -> Presence {
        let mut found = Presence::default();
        // A key that is not loaded yet has not moved. The request gets LOADING.
        if self.is_loading {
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
            let before = self.clients.client().queued.iter().rev();
            db = before.filter_map(|queued| selected(queued.command, &queued.request.args())).next().unwrap_or(db);
        }
        let mut first: Option<Box<[u8]>> = None;
        self.each_request(command, args, |command, args| {
            db = selected(command, args).unwrap_or(db);
            let other_db = command.spec.target_database(args).and_then(database);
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

    fn error_of(self, routes: &Routes, detour: Detour, client: ClientKey) -> Error {
        let redirection = |word: &str, slot: Slot, node: NodeIndex| {
            let (node, client) = (routes.node(node), &self.clients[client]);
            let host = node.host(self.config.endpoint_type_for(&node.hostname), client.is_ipv6());
            let port = if client.flags.any(ClientFlags::TLS) { node.tls_port } else { node.port };
            Error::new(format!("{word} {slot} {host}:{port}"))
        };
        Error::fixed(match detour {
            Detour::CrossSlot => "CROSSSLOT Keys in request don't hash to the same slot",
            Detour::Unserved => "CLUSTERDOWN Hash slot not served",
            Detour::Down => "CLUSTERDOWN The cluster is down",
            Detour::DownForWrites => "CLUSTERDOWN The cluster is down and only accepts read commands",
            Detour::TryAgain => "TRYAGAIN Multiple keys request during rehashing of slot",
            Detour::Frozen(slot) => return error_of_frozen_slot(slot),
            Detour::Ask(slot, node) => return redirection("ASK", slot, node),
            Detour::Moved(slot, node) => return redirection("MOVED", slot, node),
        })
    }

    /// What limits a script that begins now, if anything does.
    #[inline]
    pub(crate) fn script_routes(self, first_key: Option<&[u8]>, may_cross_slots: bool) -> Option<ScriptRoutes> {
        (self.config.is_cluster() && !self.store.from_primary).then(|| ScriptRoutes {
            routes: Arc::clone(&self.routing.routes),
            slot: first_key.map(|key| self.slot_of_name(key)),
            may_cross_slots,
        })
    }

    /// Checks that a script's command stays on this node. Returns its slot.
    pub(crate) fn route_from_script(self, script: &ScriptRoutes, request: &Request) -> Result<Option<Slot>> {
        let &Request { command, args, .. } = request;
        let name = command.spec.name;
        let slot = match self.slot_of_request(command, args) {
            Ok(slot) if slot.is_none_or(|slot| self.routing.stable.contains(slot)) => Ok(slot),
            Ok(_) | Err(_) => self.route(&script.routes, command, args, command.flags),
        };
        slot.map_err(|detour| match detour {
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
            Detour::Frozen(slot) => error_of_frozen_slot(slot),
            Detour::Ask(..) | Detour::Moved(..) => {
                Error::fixed("ERR Script attempted to access a non local key in a cluster node")
            }
        })
    }

    /// The error for a request that this node does not serve. `wanted` are the flags of all that it will run.
    pub(crate) fn redirect(self, command: &Command, args: &Args, wanted: Flags) -> Option<Error> {
        let detour = self.route(&self.routing.routes, command, args, wanted).err()?;
        Some(self.error_of(&self.routing.routes, detour, self.clients.current))
    }

    /// The redirection of a request to the owner of its slot, if that is another node in these routes.
    pub(crate) fn moved_by(self, routes: &Routes, command: &Command, args: &Args) -> Option<Error> {
        let slot = self.slot_of_request(command, args).ok()??;
        let owner = routes.owner(slot).filter(|owner| *owner != NodeIndex::MYSELF)?;
        Some(self.error_of(routes, Detour::Moved(slot, owner), self.clients.current))
    }

    /// The error for a client that is blocked on `key`, if this node no longer serves it. `flags` are those of its command.
    pub(crate) fn redirect_blocked(
        self,
        client: ClientKey,
        key: &[u8],
        flags: impl FnOnce() -> Option<Flags>,
    ) -> Option<Error> {
        let (routes, slot) = (&self.routing.routes, slot_of(key));
        if self.routing.stable.contains(slot) {
            return None;
        }
        let wish = Wish {
            writes: flags()?.has(Flags::WRITE),
            is_pubsub: false,
            is_migrate: false,
            // It keeps waiting while its slot is being imported.
            is_asking: true,
            accepts_replica: self.clients[client].flags.any(ClientFlags::READONLY),
        };
        let detour = decide(routes, slot, wish, self.when_down(), Presence::default).err()?;
        Some(self.error_of(routes, detour, client))
    }
}
