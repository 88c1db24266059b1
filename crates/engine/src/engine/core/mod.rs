//! What all commands need. The dispatcher and the other parts of the engine borrow it, and it calls none of them.

pub(crate) mod admission;
mod blocking;
mod budget;
pub(crate) mod client_lines;
pub(crate) mod clock;
mod conditions;
pub mod event_rights;
pub(crate) mod footprints;
pub(crate) mod frame;
mod interface;
mod lasting_rights;
mod log;
pub mod memory;
mod migration_lock;
mod monitor;
mod notes;
mod password_uses;
mod pause;
pub mod permissions;
pub(crate) mod slot_usage;
pub mod status;
pub(crate) mod unshardable;
mod watches;

use crate::clients::action::Action;
use crate::clients::blocking::Blocking;
use crate::clients::pause::Pause;
use crate::clients::pubsub::PubSub;
use crate::clients::tracking::Tracker;
use crate::clients::{ClientFlags, ClientKey, Clients, Origin};
use crate::commands::{Call, ReadCall, WriteCall};
use crate::error;
use crate::error::Error;
use crate::notes::Notes;
use crate::routing::{Router, Routing};
use crate::scripts::Scripts;
use crate::stats::Stats;
use crate::store::{Reader, Store};
use crate::table::{Command, CommandTable};
use base::rng::Rng;
use clock::Clock;
pub use conditions::Conditions;
use memory::Memory;
use options::Config;
use permissions::Acl;
use resp::{Args, Out};
use spec::Flags;
use status::Status;
use std::collections::BTreeMap;

/// How many keys a lowered `tracking-table-max-keys` removes at once: one or two milliseconds of work.
const TRACKED_KEYS_AT_ONCE: usize = 1000;

/// The handler of a command that neither writes nor waits.
pub(crate) type ReadHandler = fn(&mut ReadCall, &Args) -> error::Result;

/// The data, the clients and their replies, the options, the users, the time and the statistics.
pub struct Core {
    pub(super) store: Store,
    /// The replies of the running client.
    pub(super) out: Out,
    pub(super) clients: Clients,
    pub(super) config: Config,
    /// The random generator of commands such as `SPOP`. The server seeds it.
    pub(super) rng: Rng,
    pub(super) table: &'static CommandTable,
    /// For each command in `table`, its handler if it only reads.
    read_handlers: &'static [Option<ReadHandler>],
    /// `rename-command`: the name in the table, by the name that clients use. `None` if the command is removed.
    pub(super) renamed: BTreeMap<Box<[u8]>, Option<Box<[u8]>>>,
    pub(super) conditions: Conditions,
    pub(super) status: Status,
    pub(super) acl: Acl,
    pub(super) routing: Routing,
    pub(super) pubsub: PubSub,
    pub(super) blocking: Blocking,
    pub(super) pause: Pause,
    pub(super) scripts: Scripts,
    pub(super) notes: Notes,
    pub(super) stats: Stats,
    pub(super) slot_usage: slot_usage::Meter,
    pub(super) clock: Clock,
    pub(super) memory: Memory,
}

impl Core {
    pub(super) fn new(
        config: Config,
        (table, read_handlers): (&'static CommandTable, &'static [Option<ReadHandler>]),
        seed: u64,
        monotonic_ns: fn() -> u64,
    ) -> Self {
        let mut conditions = Conditions::default();
        conditions.set(Conditions::CLUSTER, config.is_cluster());

        Self {
            store: Store::new(config.database_count(), config.key_order(), seed),
            out: Out::default(),
            clients: Clients::new(seed),
            rng: Rng::new(seed),
            table,
            read_handlers,
            renamed: config.renames(),
            conditions,
            status: Status::at_start(&config),
            acl: Acl::new(&config),
            routing: Routing::default(),
            pubsub: PubSub::default(),
            blocking: Blocking::default(),
            pause: Pause::default(),
            scripts: Scripts::new(seed),
            notes: Notes::default(),
            stats: Stats::new(table.indices),
            slot_usage: slot_usage::Meter::default(),
            clock: Clock::new(monotonic_ns),
            memory: Memory::default(),
            config,
        }
    }

    pub(crate) fn apply_options(&mut self) {
        self.conditions.set(Conditions::MEMORY, self.config.maxmemory.get() > 0);
        self.apply_migration_lock();
        self.apply_backlog();
        self.stats.apply_config(&self.config);
        self.store.apply_config(&self.config);
        footprints::choose_recording(&mut self.store, &self.status, &self.config);
        self.apply_slot_stats();
        self.clients.big_reads.apply_config(&self.config);
        self.limit_tracked_keys(TRACKED_KEYS_AT_ONCE);
        let must_count = self.clients.apply_memory_limits(&self.config);
        if must_count {
            self.count_all_client_memory();
        }
        self.apply_timeout_to_sessions();
        self.clients.follow_events(self.clock.steady_ms, self.publishes_events());
        self.apply_users_config();
        if self.is_told_to_commit_messages() {
            self.allow_deferring(false);
        }
    }

    /// Sets the time of the following commands on both clocks, Unix milliseconds.
    pub fn set_time(&mut self, now_ms: i64) {
        self.set_clocks(now_ms * 1000, now_ms);
    }

    /// Sets the time of day, in Unix microseconds, and the steady clock.
    pub fn set_clocks(&mut self, now_us: i64, steady_ms: i64) {
        self.store.set_time(now_us / 1000);
        self.clock.set(now_us, steady_ms);
        if self.conditions.any(Conditions::PAUSED) {
            self.freeze_while_paused();
        }
    }

    /// Advances the time by what the batch has taken, so that a client that has waited is not served a key that expired meanwhile.
    pub fn catch_up_time(&mut self) {
        let passed_ms = self.clock.catch_up();
        if passed_ms > 0 {
            self.store.set_time(self.store.now_ms + passed_ms);
        }
    }

    /// Makes `key` the running client.
    #[inline]
    pub fn begin(&mut self, key: ClientKey) {
        self.clients.current = key;
        self.out = self.clients.take_output(key);
        let client = &mut self.clients[key];
        client.active_ms = self.clock.steady_ms;
        self.store.db = client.db;
        self.store.from_primary = client.flags.any(ClientFlags::PRIMARY);
        self.store.no_touch = client.flags.any(ClientFlags::NO_TOUCH);
    }

    /// The running client's requests are done for now; its replies go back to it.
    #[inline]
    pub fn end(&mut self) {
        if let Some(client) = self.clients.return_output(self.clients.current, &mut self.out) {
            client.db = self.store.db;
        }
        self.clients.current = ClientKey::NONE;
        self.store.from_primary = false;
        self.review_budget();
    }

    /// The running client.
    #[inline]
    pub fn client(&mut self) -> &mut crate::clients::Client {
        self.clients.client_mut()
    }

    /// The command that a request names, where nothing more has to be known to tell it: it has no subcommands, the number of arguments is
    /// right, and no command has another name.
    #[inline(always)]
    pub fn find_plain(&self, args: &Args) -> Option<&'static Command> {
        let command = self.table.resolve_plain(args)?;
        self.renamed.is_empty().then_some(command)
    }

    /// The command that a request names, by the names that `rename-command` gives.
    pub fn resolve(&self, args: &Args) -> std::result::Result<&'static Command, (Option<&'static Command>, Error)> {
        if self.renamed.is_empty() {
            return self.table.resolve(args);
        }
        let is_primary = || self.clients.caller_has(ClientFlags::PRIMARY);
        match self.table.resolve_renamed(args, &self.renamed) {
            // Other names are for clients: our primary says `DEL` where a key has expired, whatever it is called here.
            Err((None, _)) if is_primary() => self.table.resolve(args),
            found => found,
        }
    }

    /// Whether there is anything that a full sync would replace: keys, or libraries of functions.
    pub fn has_data(&self) -> bool {
        !self.store.keyspace.iter().all(keyspace::Db::is_empty) || self.scripts.functions.libraries().len() > 0
    }

    /// The command that clients know by this name, which may be that of a subcommand: `config|get`.
    pub(crate) fn find_command(&self, name: &[u8]) -> Option<&'static Command> {
        let mut words = name.splitn(2, |byte| *byte == b'|');
        let command = self.table.find_renamed(words.next()?, &self.renamed)?;
        words.next().map_or(Some(command), |word| command.subcommand(word))
    }

    /// Writes an error reply and counts it.
    pub fn fail(&mut self, error: &Error) {
        if !error.is_counted() {
            self.stats.count_error(error.code());
        }
        self.out.error(error.text());

        if self.config.close_clients_on_demotion
            && error.code() == b"READONLY"
            && self.clients.origin != Origin::Script
            && self.store.is_replica
            && !self.store.from_primary
        {
            self.clients.close_after_reply(self.clients.current);
        }
    }

    /// The handler of a command that neither writes nor waits.
    pub(crate) fn read_handler(&self, command: &Command) -> ReadHandler {
        self.read_handlers[usize::from(command.index)].expect("the command only reads")
    }

    /// What the handler of a read command sees.
    #[inline(always)]
    pub fn read_call(&mut self) -> ReadCall<'_> {
        Call::new(Reader::new(&mut self.store), &mut self.out, &self.config, &mut self.rng, &mut self.clients)
    }

    /// What the handler of a write command sees.
    #[inline(always)]
    pub(crate) fn write_call(&mut self) -> WriteCall<'_> {
        Call::new(&mut self.store, &mut self.out, &self.config, &mut self.rng, &mut self.clients)
    }

    /// Drops the reply written since `start` where the client does not want it, and
    /// everything that would be answered to our primary.
    #[cold]
    pub(crate) fn end_reply_skip(&mut self, start: usize) {
        if self.is_nested() {
            return;
        }
        let Some(client) = self.clients.caller_mut() else { return };

        let flags = client.flags;
        if flags.any(ClientFlags::REPLICA)
            && self.out.buf.len() > start
            && let command = client.last_command.and_then(|i| self.table.iter_all().find(|c| c.index == i))
            && !command.is_some_and(|command| command.flags.has(Flags::BEGINS_STREAM))
        {
            self.out.truncate(start);
            client.flags.set(ClientFlags::CLOSING, true);
            let name = command.map_or("an unknown command", |command| command.spec.name);
            self.clients.actions.push_back(Action::CloseReplica(self.clients.current, name));
            return;
        }

        let unwanted = ClientFlags::REPLY_OFF | ClientFlags::REPLY_SKIP | ClientFlags::PRIMARY;
        if flags.any(unwanted) {
            self.out.truncate(start);
        }
        client.flags.end_request();
    }

    /// Asks the server to close a client; it runs no more commands.
    pub fn close(&mut self, key: ClientKey) {
        if let Some(client) = self.clients.get_mut(key)
            && !client.flags.any(ClientFlags::CLOSING)
        {
            client.flags.set(ClientFlags::CLOSING, true);
            self.clients.actions.push_back(Action::Close(key));
            if self.blocking.may_be_unblocked(key) {
                // What it would be served with would be lost.
                self.blocking.forget(&mut self.store, key);
            }
        }
    }

    pub(crate) fn tracker(&mut self) -> Tracker<'_> {
        Tracker { store: &mut self.store, clients: &mut self.clients, out: &mut self.out }
    }

    /// Forgets up to `budget` of the keys beyond `tracking-table-max-keys`. Returns whether too many keys remain.
    pub fn limit_tracked_keys(&mut self, budget: usize) -> bool {
        let mut tracker = Tracker { store: &mut self.store, clients: &mut self.clients, out: &mut self.out };
        tracker.limit_keys(self.config.tracking_table_max_keys.get() as usize, budget, &mut self.rng)
    }

    /// Checks about `budget` readers of tracked keys, and forgets those that no longer track. Returns whether more are to be checked.
    pub fn forget_departed_readers(&mut self, budget: usize) -> bool {
        self.tracker().forget_departed(budget)
    }

    /// At the end of a batch, sends each client in broadcast mode one invalidation for each prefix. A batch with a
    /// suspended script has not ended: the script's caller would hear of its writes before the reply.
    #[inline]
    pub fn broadcast_invalidations(&mut self) {
        if self.store.tracking.has_broadcasts() && !self.script_suspended() {
            let mut tracker = Tracker { store: &mut self.store, clients: &mut self.clients, out: &mut self.out };
            tracker.broadcast_invalidations(&self.acl.users);
        }
    }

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

    /// Where output for a client goes, whether it is the running one or another.
    pub fn output_of(&mut self, key: ClientKey) -> &mut Out {
        self.clients.output_of(&mut self.out, key)
    }

    /// Whether a script has been put aside: the data is in the middle of a change.
    #[inline]
    pub fn script_suspended(&self) -> bool {
        self.conditions.any(Conditions::SCRIPT)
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

    #[inline(always)]
    pub(crate) fn router(&self) -> Router<'_> {
        let is_loading = self.conditions.any(Conditions::LOADING);
        Router { routing: &self.routing, store: &self.store, clients: &self.clients, config: &self.config, is_loading }
    }
}
