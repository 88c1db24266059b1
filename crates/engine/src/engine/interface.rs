//! What the server may see of the engine, and what it reports to it, besides requests and the [`Status`](crate::engine::core::status::Status).

use crate::clients::action::Action;
use crate::clients::blocking::Blocking;
use crate::clients::memory::ClientMemory;
use crate::clients::{ClientFlags, ClientKey, Clients};
use crate::engine::core::conditions::Conditions;
use crate::rdb::{Position, SaveOptions};

use crate::clients::pause::Pause;
use crate::clients::pubsub::PubSub;
use crate::clients::sessions::Sessions;
use crate::engine::Engine;
use crate::engine::core::permissions::Acl;
use crate::scripts::Scripts;
use crate::stats::Stats;
use crate::store::Store;
use crate::store::defrag::Defragmenter;
use crate::store::effects::Stream;
use crate::table::CommandTable;
use options::Config;
use resp::Out;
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
            &self.$($field).+
        }
    };
    (@one $(#[$doc:meta])* $get:ident, $get_mut:ident: $type:ty = $($field:ident).+) => {
        parts!(@one $(#[$doc])* $get: $type = $($field).+);
        $(#[$doc])*
        #[inline]
        pub fn $get_mut(&mut self) -> &mut $type {
            &mut self.$($field).+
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
    /// The users and options that the group shares.
    sharing, sharing_mut: super::sharing::Sharing = sharing;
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
    /// The replies of the running client.
    #[inline]
    pub fn out(&mut self) -> &mut Out {
        &mut self.out
    }

    /// The client whose command runs.
    #[inline]
    pub fn current(&self) -> ClientKey {
        self.clients.current
    }

    /// Whether the running command is a step of a transaction or a script, and so may not wait.
    pub fn is_nested(&self) -> bool {
        self.clients.origin.is_nested()
    }

    /// The conditions under which commands are refused or checked.
    #[inline]
    pub fn conditions(&self) -> Conditions {
        self.conditions
    }

    /// The commands.
    pub fn table(&self) -> &'static CommandTable {
        self.table
    }

    /// Whether `rename-command` has renamed or removed a command.
    pub fn has_renamed_commands(&self) -> bool {
        !self.renamed.is_empty()
    }

    /// The time for limits and durations, in milliseconds on a clock that is never set.
    #[inline]
    pub fn steady_ms(&self) -> i64 {
        self.clock.steady_ms
    }

    /// When the time was last set, and when the last command ended, on the clock of durations.
    #[inline]
    pub fn batch_ns(&self) -> std::ops::Range<u64> {
        self.clock.batch_ns()
    }

    /// Runs a slice of active defragmentation. Returns when the next slice is due, if one has run.
    pub fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Option<i64> {
        defragmenter.run(self.clock.steady_ms, &self.config, &mut self.store.keyspace, self.clock.monotonic_ns)
    }

    /// How the data is saved now, with so many bytes of memory in use. `replication` names the data, for a later partial resync.
    pub fn save_options(&self, used_memory: usize, replication: Option<Position>) -> SaveOptions {
        let mut options = SaveOptions::new(&self.config, &self.store, &self.scripts.functions, used_memory);
        options.is_appended = self.status.aof_is_complete && self.config.appendonly;
        options.replication = replication;
        options.notes = self.notes.clone();
        options.shared = self.shared_for_snapshot().map(|record| record.encode().into());
        options
    }

    /// The slots that are migrating or importing, as a full sync lists them.
    pub fn open_slots(&self) -> &str {
        self.routing.routes().open_slots()
    }

    /// Does what `FLUSHALL` does, without a reply, and propagates it.
    pub fn empty_all(&mut self) {
        let all = 0..self.store.keyspace.databases();
        crate::commands::keys::empty(&mut self.write_call(), all);
        self.note_flush();
        self.store.footprints.note_general_change();
        self.store.fx.rewrite(self.store.db, &[b"FLUSHALL"]);
        self.propagate_apart();
        self.defer(Action::Flushed);
    }

    /// Closes the running client if its output has passed its hard limit, and returns whether it did. Some commands cut their reply
    /// short there, so no later request may run: it could lift the limit, or put that reply into a receipt.
    pub fn close_if_over_output_limit(&mut self) -> bool {
        let is_over = self.out.len() > self.clients.reply_cap(&self.config);
        if is_over {
            self.clients.actions.push_back(Action::CloseForOutput(self.clients.current));
            self.client().flags.set(ClientFlags::CLOSING, true);
        }
        is_over
    }

    /// Where output for a client goes, whether it is the running one or another.
    pub fn output_of(&mut self, key: ClientKey) -> &mut Out {
        self.clients.output_of(&mut self.out, key)
    }

    /// Delivers a message to the subscribers on this server, and returns their number.
    pub fn publish(&mut self, channel: &[u8], payload: &[u8]) -> usize {
        self.pubsub.publish(&mut self.clients, &mut self.out, channel, payload)
    }

    /// Drops a client's subscriptions without telling it.
    pub fn forget_subscriptions(&mut self, key: ClientKey) {
        self.pubsub.forget(&mut self.clients, key);
    }

    /// Adds a client that has just connected from `addr` to `laddr`.
    pub fn add_client(&mut self, addr: String, laddr: String, fd: i32) -> ClientKey {
        self.clients.add(addr, laddr, fd, self.clock.steady_ms)
    }

    // Statistics.

    /// Something that `LATENCY` reports under this name has just taken so long.
    pub fn note_latency(&mut self, name: &'static str, took_ms: u64) {
        self.stats.latency_event(name, self.store.now_ms / 1000, took_ms);
    }

    /// Something that `LATENCY` reports under this name has just failed.
    pub fn note_fault(&mut self, name: &'static str) {
        self.stats.latency_fault(name, self.store.now_ms / 1000);
    }

    /// Replicated data has been this late.
    pub fn note_lag(&mut self, lag_ms: u64) {
        self.stats.data_was_late(self.store.now_ms / 1000, lag_ms);
    }

    // Work for the server.

    /// Leaves work for the server to do after the batch.
    pub fn defer(&mut self, action: Action) {
        self.clients.actions.push_back(action);
    }

    /// Takes back waiting work that has been done meanwhile.
    pub fn withdraw(&mut self, done: &Action) {
        self.clients.actions.retain(|action| action != done);
    }

    /// The next piece of work.
    #[inline]
    pub fn next_action(&mut self) -> Option<Action> {
        self.clients.actions.pop_front()
    }

    /// Whether a client other than the running one has new output.
    #[inline]
    pub fn has_unprompted_output(&self) -> bool {
        !self.clients.dirty.is_empty()
    }

    /// Takes the list of those clients.
    pub fn take_unprompted_output(&mut self) -> Vec<ClientKey> {
        std::mem::take(&mut self.clients.dirty)
    }

    // The replication log.

    /// Passes the waiting effects to `record`, which appends them to the replication log.
    #[inline]
    pub fn take_effects(&mut self, record: impl FnMut(&[u8])) {
        if !self.store.propagation.bytes.is_empty() {
            // The log is trimmed, and measured, at the end of the round.
            self.memory.uncounted_bytes += self.store.propagation.read(record);
            self.store.propagation.clear_bytes();
        }
    }

    /// The effects that go only into the append-only file, each with the offset where it belongs. The caller removes those that it takes.
    #[inline]
    pub fn local_effects(&mut self) -> &mut Vec<(u64, Vec<u8>)> {
        &mut self.store.propagation.local
    }

    /// The replication log ends at this offset.
    #[inline]
    pub fn set_log_end(&mut self, offset: u64) {
        self.store.propagation.end_offset = offset;
    }

    /// The primary's stream has selected this database.
    #[inline]
    pub fn set_followed_db(&mut self, db: usize) {
        self.store.propagation.followed_db = db;
    }

    /// A reader of the log begins at its end, so the next effect selects its database first.
    pub fn begin_log_reader(&mut self) {
        self.store.propagation.forget_selected();
    }

    /// Whether a client of this server would notice a message of the primary's stream.
    #[inline]
    pub fn has_listeners(&self) -> bool {
        let tables = [&self.pubsub.channels, &self.pubsub.patterns, &self.pubsub.shard];
        tables.iter().any(|table| !table.is_empty()) || !self.clients.monitors.is_empty()
    }

    /// Says whether messages may wait for the next write before they enter the stream (rule 64).
    #[inline]
    pub fn allow_deferred_messages(&mut self, is_allowed: bool) {
        let is_allowed = is_allowed && !self.commits_messages();
        self.store.propagation.allow_deferring(is_allowed);
        if !is_allowed {
            self.propagate_deferred_messages();
        }
    }

    /// Puts the messages that have waited into the stream, unless that must not grow now.
    #[inline]
    pub fn propagate_deferred_messages(&mut self) {
        let may_grow = || !self.status.is_stopping && !self.pause.holds_writes(self.clock.steady_ms);
        if self.store.propagation.has_deferred_messages() && may_grow() {
            self.store.propagation.append_deferred_messages();
        }
    }

    /// Propagates encoded commands that change no data, such as a heartbeat.
    pub fn propagate_raw(&mut self, bytes: &[u8]) {
        self.store.propagation.append_raw(bytes);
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

    // The server's own memory.

    /// Reports the server's memory at the end of a round: the bytes that `maxmemory` does not count, such as what slow replicas have not
    /// read yet, and the bytes that it counts but no eviction frees: those of the empty server and of the replication backlog.
    #[inline]
    pub fn set_server_memory(&mut self, uncounted_bytes: usize, startup_bytes: usize, backlog_bytes: usize) {
        self.memory.uncounted_bytes = uncounted_bytes;
        (self.memory.startup_bytes, self.memory.backlog_bytes) = (startup_bytes, backlog_bytes);
    }

    /// The server has allocated more that `maxmemory` does not count.
    #[inline]
    pub fn add_uncounted(&mut self, bytes: usize) {
        self.memory.uncounted_bytes += bytes;
    }

    /// Another thread has been given this much more to free.
    pub fn add_freeing(&mut self, bytes: usize) {
        self.memory.freeing_bytes += bytes;
    }

    /// Another thread has this much left to free.
    #[inline]
    pub fn set_freeing(&mut self, bytes: usize) {
        if bytes != self.memory.freeing_bytes {
            // In this order nothing counts that has been freed meanwhile.
            self.memory.freeing_bytes = bytes;
            self.store.meter.refresh();
        }
    }
}
