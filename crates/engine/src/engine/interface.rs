//! The parts of the core that the server may borrow, and its calls that need several parts of the engine.

use crate::clients::Clients;
use crate::clients::action::Action;
use crate::clients::blocking::Blocking;
use crate::clients::memory::ClientMemory;
use crate::clients::pause::Pause;
use crate::clients::pubsub::PubSub;
use crate::clients::sessions::Sessions;
use crate::engine::Engine;
use crate::engine::core::permissions::Acl;
use crate::rdb::{Position, SaveOptions};
use crate::scripts::Scripts;
use crate::stats::Stats;
use crate::store::Store;
use crate::store::effects::Stream;
use options::Config;
use std::collections::VecDeque;

macro_rules! parts {
    ($($(#[$doc:meta])* $get:ident $(, $get_mut:ident)?: $type:ty = $($field:ident).+;)*) => {
        impl Engine {
            $(parts!(@one $(#[$doc])* $get $(, $get_mut)?: $type = $($field).+);)*
        }
    };
    (@one $(#[$doc:meta])* $get:ident: $type:ty = $($field:ident).+) => {
        $(#[$doc])*
        #[inline]
        pub fn $get(&self) -> &$type {
            &self.core.$($field).+
        }
    };
    (@one $(#[$doc:meta])* $get:ident, $get_mut:ident: $type:ty = $($field:ident).+) => {
        parts!(@one $(#[$doc])* $get: $type = $($field).+);
        $(#[$doc])*
        #[inline]
        pub fn $get_mut(&mut self) -> &mut $type {
            &mut self.core.$($field).+
        }
    };
}

parts! {
    /// The data. The server changes it when it loads, frees or migrates keys.
    store, store_mut: Store = store;
    /// The clients. The server adds them, and moves their bytes.
    clients, clients_mut: Clients = clients;
    /// The counters, to which the server adds those of its I/O.
    stats, stats_mut: Stats = stats;
    /// The options. [`Engine::apply_config`] must follow a change.
    config, config_mut: Config = config;
    /// The scripts and functions.
    scripts, scripts_mut: Scripts = scripts;
    /// What the clients of `primary-port` share.
    sessions, sessions_mut: Sessions = clients.sessions;
    /// The effects that have not reached the replication log yet.
    propagation: Stream = store.propagation;
    /// The memory of the clients.
    client_memory: ClientMemory = clients.memory;
    /// The users and their rights.
    acl: Acl = acl;
    /// The subscriptions.
    pubsub: PubSub = pubsub;
    /// The blocked clients.
    blocking: Blocking = blocking;
    /// The pauses in force.
    pause: Pause = pause;
    /// The work that waits for the server.
    actions: VecDeque<Action> = clients.actions;
}

impl Engine {
    /// How the data is saved now, with so many bytes of memory in use. `replication` names the data, for a later partial resync.
    pub fn save_options(&self, used_memory: usize, replication: Option<Position>) -> SaveOptions {
        let mut options =
            SaveOptions::new(&self.core.config, &self.core.store, &self.core.scripts.functions, used_memory);
        options.is_appended = self.core.status.aof_is_complete && self.core.config.appendonly;
        options.replication = replication;
        options.notes = self.core.notes.clone();
        options.shared = self.sharing.shared_for_snapshot(&self.core).map(|record| record.encode().into());
        options
    }

    /// Does what `FLUSHALL` does, without a reply, and propagates it.
    pub fn empty_all(&mut self) {
        let all = 0..self.core.store.keyspace.databases();
        crate::commands::keys::empty(&mut self.core.write_call(), all);
        self.cluster.note_flush(&self.core);
        self.core.store.footprints.note_general_change();
        self.core.store.fx.rewrite(self.core.store.db, &[b"FLUSHALL"]);
        self.core.propagate_apart();
        self.core.defer(Action::Flushed);
    }

    /// Takes the last record of a commit quorum that the primary's stream has brought.
    #[inline]
    pub fn take_quorum_record(&mut self) -> Option<String> {
        self.quorum_record.take()
    }

    /// The last ancestry of a commit quorum that the primary's stream has brought, once. None comes without a record.
    pub fn take_quorum_ancestry(&mut self) -> Option<String> {
        self.quorum_ancestry.take()
    }
}
