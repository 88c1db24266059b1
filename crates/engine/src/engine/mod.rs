//! The engine: it runs commands one after another on the data, for the clients it knows.
//!
//! Everything between a parsed request and its encoded reply happens here:
//!
//! ```text
//! begin(client) ─► execute(args) ─► resolve ─► admit ─► handler ─► effects ─► stream
//!                       ▲                                 │  └────► events, watchers
//!                       └── more requests of the client   └───────► out (replies)
//! end() ◄── the client's replies are in its `out`, to be sent in one go
//! ```
//!
//! The engine owns no socket, file or clock: the server sets the time before each batch,
//! takes replies from the clients, effects from [`Engine::propagation`] and work it must do from
//! [`Engine::actions`].

#[cfg(debug_assertions)]
mod audit;
pub mod big_reads;
pub mod cluster;
mod commands;
pub mod core;
mod divergence;
#[cfg(any(test, debug_assertions, feature = "fuzz"))]
pub mod fuzz;
mod handlers;
pub mod host;
mod interface;
mod long_values;
mod receipts;
pub mod relayed;
pub mod replay;
mod scripts;
pub mod sharing;

pub use crate::clients::action::Action;
use crate::clients::blocking::Blocking;
use crate::clients::pause::Pause;
use crate::clients::pubsub::PubSub;
use crate::clients::tracking::Tracker;
use crate::clients::transaction::Queued;
use crate::clients::{ClientFlags, ClientKey, Clients, Kept, Origin};
use crate::commands::{Call, Handler, ReadCall, WriteCall};
use crate::engine::core::admission::{Context, Verdict};
use crate::engine::core::clock::Clock;
pub use crate::engine::core::conditions::Conditions;
use crate::engine::core::memory::Memory;
use crate::engine::core::permissions::Acl;
use crate::engine::core::status::Status;
use crate::engine::core::{admission, footprints, migration_lock};
use crate::engine::host::Host;
use crate::error::{self, Error};
use crate::notes::Notes;
use crate::routing::Routing;
use crate::scripts::Scripts;
use crate::stats::Stats;
use crate::store::{Reader, Store};
use crate::table::request::{Request, RequestFlags};
use crate::table::{Command, CommandTable};
use base::rng::Rng;
use cluster::Cluster;
use handlers::{Handlers, Run};
pub use handlers::{sentinel_commands, server_commands};
pub use long_values::may_leave_out;
use options::Config;
pub use receipts::kind_of_unanswered;
use relayed::messages::MessageLog;
pub use relayed::sessions::{is_repeatable, shorten_timeout};
use resp::{Args, Out};
use scripts::Runs;
use sharing::Sharing;
use spec::Flags;
use std::collections::BTreeMap;

/// What became of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flow {
    /// It was run, queued or refused; the next one may follow.
    Done,
    /// It waits; the client's next requests wait with it.
    Blocked,
    /// It was not run and must be given again when clients are no longer paused.
    Postponed,
    /// The client is to be closed; its further requests are not run.
    Close,
    /// It was not run: the client is being closed.
    Dropped,
}

/// The data, the clients, and everything else that commands work on. Only administrative commands see all of it.
pub struct Engine {
    store: Store,
    /// The replies of the running client.
    out: Out,
    clients: Clients,
    config: Config,
    /// The random generator of commands such as `SPOP`. The server seeds it.
    rng: Rng,
    table: &'static CommandTable,
    /// The handler of each command in `table`, by its index.
    handlers: &'static [Run],
    /// `rename-command`: the name in the table, by the name that clients use. `None` if the command is removed.
    renamed: BTreeMap<Box<[u8]>, Option<Box<[u8]>>>,
    conditions: Conditions,
    status: Status,
    /// The last record of a commit quorum that the primary's stream has brought, until the server takes it.
    quorum_record: Option<String>,
    /// The ancestry that came with a record, until it is taken.
    quorum_ancestry: Option<String>,
    acl: Acl,
    sharing: Sharing,
    routing: Routing,
    cluster: Cluster,
    pubsub: PubSub,
    message_log: MessageLog,
    blocking: Blocking,
    workers: big_reads::Workers,
    pause: Pause,
    scripts: Scripts,
    runs: Runs,
    notes: Notes,
    stats: Stats,
    clock: Clock,
    memory: Memory,
    /// The running request gets a receipt if it changes data.
    owes_receipt: bool,
    /// When the operator was last warned of an HTTP client, on the steady clock.
    http_warned_ms: Option<i64>,
    /// The secret argument of `QUIT` by which this server recognizes itself, and the secret reply to it.
    self_test: Option<(String, String)>,
}

/// The minimum interval between warnings about HTTP clients.
const HTTP_WARNING_PERIOD_MS: i64 = 60_000;
/// How many keys a lowered `tracking-table-max-keys` removes at once: one or two milliseconds of work.
const TRACKED_KEYS_AT_ONCE: usize = 1000;

impl Engine {
    /// An engine with empty databases.
    pub fn new(config: Config, seed: u64, monotonic_ns: fn() -> u64) -> Self {
        let handlers = if config.sentinel { Handlers::of_sentinel() } else { Handlers::of_server() };
        let acl = Acl::new(&config);
        let mut engine = Self {
            store: Store::new(config.database_count(), config.key_order(), seed),
            out: Out::default(),
            clients: Clients::new(seed),
            rng: Rng::new(seed),
            table: &handlers.table,
            handlers: &handlers.runs,
            renamed: config.renames(),
            conditions: Conditions::default(),
            status: Status::at_start(&config),
            quorum_record: None,
            quorum_ancestry: None,
            sharing: Sharing::new(&acl.users, &config),
            acl,
            routing: Routing::default(),
            cluster: Cluster::default(),
            pubsub: PubSub::default(),
            message_log: MessageLog::default(),
            blocking: Blocking::default(),
            workers: big_reads::Workers::default(),
            pause: Pause::default(),
            scripts: Scripts::new(seed),
            runs: Runs::default(),
            notes: Notes::default(),
            stats: Stats::new(handlers.table.indices),
            clock: Clock::new(monotonic_ns),
            memory: Memory::default(),
            owes_receipt: false,
            http_warned_ms: None,
            self_test: None,
            config,
        };

        engine.conditions.set(Conditions::CLUSTER, engine.config.is_cluster());
        engine.apply_config();
        engine
    }

    /// Copies options into the parts that keep them in a faster form. Call it after each change of the options.
    pub fn apply_config(&mut self) {
        self.apply_options();
        self.apply_sharing_config();
    }

    fn apply_options(&mut self) {
        self.conditions.set(Conditions::MEMORY, self.config.maxmemory.get() > 0);
        self.apply_migration_lock();
        self.apply_backlog();
        self.stats.apply_config(&self.config);
        self.store.apply_config(&self.config);
        footprints::choose_recording(&mut self.store, &self.status, &self.config);
        self.apply_slot_stats();
        self.apply_big_read_threshold();
        self.limit_tracked_keys(TRACKED_KEYS_AT_ONCE);
        let must_count = self.clients.apply_memory_limits(&self.config);
        if must_count {
            self.count_all_client_memory();
        }
        self.apply_timeout_to_sessions();
        self.clients.follow_events(self.clock.steady_ms, self.publishes_events());
        self.apply_users_config();
        if self.commits_messages() {
            self.allow_deferred_messages(false);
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
        let client = &mut self.clients[key];
        client.active_ms = self.clock.steady_ms;
        self.out = std::mem::take(&mut client.out);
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
    }

    /// The running client.
    #[inline]
    pub fn client(&mut self) -> &mut crate::clients::Client {
        self.clients.client_mut()
    }

    /// The command that a request names, where nothing more has to be known to tell it: it has no subcommands, the number of arguments is
    /// right, and no command has another name.
    #[inline]
    pub fn find_plain(&self, args: &Args) -> Option<&'static Command> {
        let command = self.table.resolve_plain(args)?;
        self.renamed.is_empty().then_some(command)
    }

    /// Runs one request of the running client. `plain` is what [`Engine::find_plain`] says of it.
    #[inline]
    pub fn execute(&mut self, host: &mut dyn Host, plain: Option<&'static Command>, args: &Args) -> Flow {
        let command = match plain {
            Some(command) => command,
            None => match self.resolve(args) {
                Ok(command) => command,
                Err((command, error)) => return self.refuse_unresolved(args, command, error),
            },
        };

        let client = self.clients.client_mut();
        client.last_command = Some(command.index);
        client.traffic.commands += 1;
        if !client.authenticated && !command.flags.has(Flags::NO_AUTH) {
            footprints::note_diverted(&mut self.store, &self.clients, command);
            return self.refuse(Some(command), error::NO_AUTH);
        }

        let request = Request::new(command, args);
        let is_special = client.flags.any(ClientFlags::SPECIAL);
        if (self.conditions != Conditions::default() || is_special || crate::routing::is_big_restore(command, args))
            && (self.conditions != Conditions::CLUSTER || is_special || !self.router().is_stable_here(command, args))
            && let Some(flow) = self.admit(&request)
        {
            if self.store.footprints.is_recording() && flow != Flow::Postponed {
                footprints::note_diverted(&mut self.store, &self.clients, command);
            }
            return flow;
        }

        self.note_unshardable(command, args);
        let is_special =
            if self.owes_receipt { self.call_with_receipt(host, &request) } else { self.call(host, &request) };
        if is_special || self.store.has_ready() { self.after_command(host) } else { Flow::Done }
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

    /// No command can be run: there is none of this name, or not with these arguments.
    #[cold]
    fn refuse_unresolved(&mut self, args: &Args, command: Option<&'static Command>, error: Error) -> Flow {
        self.client().last_command = command.map(|command| command.index);
        if self.client().flags.any(ClientFlags::DEBUGGING) {
            return self.tell_debugger(args);
        }
        if self.client().flags.any(ClientFlags::CLOSING | ClientFlags::CLOSE_AFTER_REPLY) {
            return Flow::Dropped;
        }

        let is_http = ["post", "host:"].iter().any(|word| args[0].eq_ignore_ascii_case(word.as_bytes()));
        if command.is_some() || !is_http {
            return self.refuse(command, error);
        }
        if self.client().flags.any(ClientFlags::PRIMARY) {
            self.clients.break_stream("POST or Host: as a command, as a browser sends".into());
            return Flow::Dropped;
        }

        // A browser was made to send this by some web page; what follows may be commands in the request's body.
        let key = self.clients.current;
        if self.http_warned_ms.is_none_or(|then| self.clock.steady_ms - then >= HTTP_WARNING_PERIOD_MS) {
            self.http_warned_ms = Some(self.clock.steady_ms);
            let addr = self.clients.get(key).map_or("?", |client| &client.addr);
            self.clients.actions.push_back(Action::Warn(format!(
                "Possible SECURITY ATTACK detected. The client {addr} sent POST or Host: as a command, as a browser does when a web page sends requests to this port (Cross Protocol Scripting). Its connection is closed; others like it within a minute are closed without a word."
            )));
        }
        self.close(key);
        Flow::Close
    }

    /// Errors before a command runs: they spoil a transaction that is being queued.
    #[cold]
    pub(crate) fn refuse(&mut self, command: Option<&'static Command>, error: Error) -> Flow {
        if self.client().flags.any(ClientFlags::PRIMARY) {
            // Its data changes in a way that ours does not, and in our append-only file the request would stop the next start.
            self.stats.unexpected_errors += 1;
            let text = error.logged();
            self.clients
                .break_stream(format!("{}; this server cannot run it", text.strip_prefix("ERR ").unwrap_or(&text)));
            return Flow::Dropped;
        }

        if let Some(command) = command {
            self.stats.commands[usize::from(command.index)].rejected += 1;
        }
        self.end_decoding(self.clients.current);

        let client = self.clients.client_mut();
        let reply_start = self.out.buf.len();
        if command.is_some_and(|c| c.flags.has(Flags::RUNS_QUEUED)) {
            self.discard_transaction();
            self.fail(&Error::new([b"EXECABORT Transaction discarded because of: ", error.reason()].concat()));
        } else {
            client.flags.set(ClientFlags::DIRTY_EXEC, client.flags.any(ClientFlags::MULTI));
            self.fail(&error);
            self.drop_repeated_reply(reply_start);
        }

        self.end_reply_skip(reply_start);
        self.tracker().refused_tracked(command);
        self.report_divergence(&error, command);
        Flow::Done
    }

    /// The client is sent to another server. A transaction that has been queued for this one is over.
    fn redirect(&mut self, command: &'static Command, error: Error) -> Flow {
        if !command.flags.has(Flags::RUNS_QUEUED) {
            return self.refuse(Some(command), error);
        }

        self.stats.commands[usize::from(command.index)].rejected += 1;
        let reply_start = self.out.buf.len();
        self.discard_transaction();
        self.fail(&error);
        self.end_reply_skip(reply_start);
        Flow::Done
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

    /// The checks that most commands never need. `Some` where the command does not run now.
    #[cold]
    fn admit(&mut self, request: &Request) -> Option<Flow> {
        let &Request { command, args, .. } = request;
        let client = self.clients.client().flags;
        if client.any(ClientFlags::DEBUGS | ClientFlags::DEBUGGING)
            && let Some(flow) = self.admit_debugging(command, args)
        {
            return Some(flow);
        }

        let obeyed = client.any(ClientFlags::PRIMARY | ClientFlags::CLOSING | ClientFlags::CLOSE_AFTER_REPLY);
        if client.any(ClientFlags::LIMITED)
            && !obeyed
            && let Some(flow) = self.refuse_without_right(request)
        {
            return Some(flow);
        }
        if self.conditions.any(Conditions::HELD_KEYS) && !obeyed && self.waits_for_held_key(request) {
            return Some(Flow::Postponed);
        }

        let request_flags = if command.flags.has(Flags::RUNS_QUEUED) {
            RequestFlags::of(command.flags).and(self.clients.client().queued.request_flags())
        } else if command.program.is_some() {
            RequestFlags::of(self.flags_of_program(command, args))
        } else if self.changes_shared(command, args) || self.is_committed_message(command, args) {
            RequestFlags::of(command.flags | Flags::WRITE | Flags::USES_DATA)
        } else if let Some(gained) = self.flags_for_notes(command) {
            RequestFlags::of(command.flags | gained)
        } else {
            RequestFlags::of(command.flags)
        };

        if let Some(error) = self.refusal_while_loading(request_flags.any) {
            return Some(self.refuse(Some(command), error));
        }
        if !obeyed && self.waits_for_successor(command, request_flags) {
            return Some(Flow::Postponed);
        }
        if self.cluster.succession.holds_all() && !obeyed && request_flags.any.has(Flags::USES_DATA) {
            return Some(Flow::Postponed);
        }
        if self.is_cluster()
            && !obeyed
            && let Some(flow) = self.send_elsewhere(request, request_flags.any)
        {
            return Some(flow);
        }
        // A change of shared options counts as a write, and must be able to lift the lock.
        let is_composed = command.flags.has(Flags::RUNS_QUEUED) || command.program.is_some();
        if !obeyed && self.is_locked_out(if is_composed { request_flags.any } else { command.flags }) {
            return Some(self.refuse(Some(command), migration_lock::LOCKED));
        }
        if client.any(ClientFlags::IMPORT)
            && !self.script_suspended()
            && let Some(error) = self.shortage_of_import(request)
        {
            return Some(self.refuse(Some(command), error));
        }

        // Nothing is evicted in the middle of a script.
        let memory_fits =
            obeyed || !self.conditions.any(Conditions::MEMORY) || self.script_suspended() || self.make_room();

        let mut conditions = self.conditions;
        if self.awaits_quorum() {
            // The tools give a new node the cluster's functions before it has the replicas to found its group.
            conditions.set(Conditions::NO_QUORUM, !command.flags.has(Flags::BEFORE_QUORUM));
        }
        if conditions.any(Conditions::FOUNDING) && command.spec.shares.is_some_and(spec::Shares::is_about_users) {
            // The voters may need these users to found the group at all.
            conditions.set(Conditions::NO_QUORUM, false);
        }

        let now = Context {
            conditions,
            client,
            protocol: self.out.protocol,
            memory_fits,
            disk_error: &self.status.disk_error,
            pause: self.pause,
            follows: self.status.primary.is_some() && !self.is_cluster(),
            steady_ms: self.clock.steady_ms,
        };

        match admission::decide(command.spec.name, command.flags, request_flags, &now) {
            Verdict::Run if self.waits_for_decoding(request) => Some(Flow::Postponed),
            Verdict::Run if self.waits_for_subscribers(command, request_flags) => Some(Flow::Postponed),
            Verdict::Run if conditions.any(Conditions::BUSY_WORKERS) && self.postpones_big_read(request) => {
                Some(Flow::Postponed)
            }
            Verdict::Run if self.cluster.moves.is_active() => self.admit_in_move(request, request_flags),
            Verdict::Run => None,
            Verdict::Refuse(error) => Some(self.refuse(Some(command), error)),
            Verdict::Postpone => Some(Flow::Postponed),
            // What our primary sends is never refused, or its data and ours would differ.
            Verdict::Busy => Some(match self.busy() {
                Some(error) if !client.any(ClientFlags::PRIMARY | ClientFlags::IMPORT) => {
                    self.refuse(Some(command), error)
                }
                Some(_) | None => Flow::Postponed,
            }),
            Verdict::Queue => Some(self.queue(command, request_flags, args)),
            Verdict::Redirect => {
                let (host, port) = self.status.primary.clone().unwrap_or_default();
                Some(self.redirect(command, Error::new(format!("REDIRECT {host}:{port}"))))
            }
            Verdict::Drop => Some(Flow::Dropped),
            Verdict::BreakStream => {
                self.clients.break_stream(format!("unexpected command '{}'", command.spec.name));
                Some(Flow::Dropped)
            }
        }
    }

    /// Keeps a command of a transaction until EXEC.
    fn queue(&mut self, command: &'static Command, request_flags: RequestFlags, args: &Args) -> Flow {
        let client = self.clients.client_mut();
        let request = Kept::new(args);
        let bytes = client.queued.memory_bytes() + request.memory_bytes();
        if bytes as i64 > self.config.client_query_buffer_limit.get() {
            let from_primary = client.flags.any(ClientFlags::PRIMARY);
            return self.refuse_endless_transaction(from_primary);
        }

        client.queued.push(Queued { command, request }, request_flags);
        let reply_start = self.out.buf.len();
        self.out.simple("QUEUED");
        self.drop_repeated_reply(reply_start);
        self.end_reply_skip(reply_start);
        Flow::Done
    }

    /// A transaction has queued more than `client-query-buffer-limit`: whoever sends it does not end it, and is cut off.
    #[cold]
    fn refuse_endless_transaction(&mut self, from_primary: bool) -> Flow {
        if from_primary {
            self.clients.break_stream("a transaction that exceeds client-query-buffer-limit".into());
        } else {
            self.clients.actions.push_back(Action::CloseForInput(self.clients.current));
            self.client().flags.set(ClientFlags::CLOSING, true);
        }
        Flow::Dropped
    }

    /// Runs a command that has passed all checks, and sends its effects on their way. Returns whether its client is now gone, or has any of
    /// [`ClientFlags::SPECIAL`].
    #[inline]
    pub fn call(&mut self, host: &mut dyn Host, request: &Request) -> bool {
        let &Request { command, args, .. } = request;
        let outer = self.clients.running.replace(command);
        // Of EXEC, too, whose commands move the tick on.
        let began_ns = self.clock.tick_ns;
        #[cfg(debug_assertions)]
        let audit = crate::engine::audit::Audit::begin(self, command);

        let reply_start = self.out.buf.len();
        let db = self.store.db;
        let result = self.run_handler(host, command, args, reply_start);
        let mut failed = false;
        if let Err(error) = result {
            failed = true;
            self.fail(&error);
            self.report_divergence(&error, Some(command));
        }

        let now_ns = self.clock.now_ns();
        let took_ns = now_ns.saturating_sub(began_ns);
        self.clock.tick_ns = now_ns;

        let special = self.clients.caller().is_none_or(|client| client.flags.any(ClientFlags::SPECIAL));
        // A command that waits is counted when it has been served.
        if special && self.waits() {
            self.workers.admission_ns = took_ns;
        } else {
            self.stats.command_ran(command.index, took_ns, failed);
            if took_ns >= self.stats.slow_ns {
                self.stats.command_was_slow(
                    command,
                    args,
                    took_ns,
                    self.store.now_ms / 1000,
                    &self.clients,
                    &self.config,
                );
            }
        }

        if self.conditions.any(Conditions::MONITORED | Conditions::SLOT_STATS) {
            self.observe(request, took_ns, reply_start);
        }
        if self.store.footprints.is_recording() {
            footprints::note_run(&mut self.store, &self.clients, request);
        }
        self.propagate(db, args.raw());
        if self.clients.origin.is_nested() {
            self.store.free_much_trash();
        }
        #[cfg(debug_assertions)]
        audit.end(self, command);

        if special {
            if !self.waits() {
                self.end_reply_skip(reply_start);
            }
            let has_tracked = self.tracker().after_tracked(request);
            if has_tracked {
                // The request has added at most one key for each of its arguments.
                self.limit_tracked_keys(args.len());
            }
            let is_big_read = self.clients.big_reads.take_handover();
            if is_big_read {
                self.admit_big_read(request);
            }
        }

        if !self.clients.deferred.buf.is_empty() && !self.clients.origin.is_nested() {
            self.out.buf.append(&mut self.clients.deferred.buf);
        }
        self.clients.running = outer;
        special
    }

    #[inline(always)]
    fn run_handler(
        &mut self,
        host: &mut dyn Host,
        command: &Command,
        args: &Args,
        reply_start: usize,
    ) -> error::Result {
        let wait = match self.handlers[usize::from(command.index)] {
            Run::Data(Handler::Read(handler)) => return handler(&mut self.read_call(), args),
            Run::Data(Handler::Write(handler)) => return handler(&mut self.write_call(), args),
            Run::Data(Handler::ReadOrWait(handler)) => handler(&mut self.read_call(), args)?,
            Run::Data(Handler::WriteOrWait(handler)) => handler(&mut self.write_call(), args)?,
            Run::Admin(handler) => {
                let result = handler(self, args);
                debug_assert!(!self.sharing.has_untold_change(), "{} must be a `Run::Sharing`", command.spec.name);
                return result;
            }
            Run::Sharing(handler) => {
                let result = handler(self, args);
                return self.await_shards(result, args, reply_start);
            }
            Run::Host(handler) => {
                let result = handler(self, host, args);
                return self.await_shards(result, args, reply_start);
            }
            Run::Container => return Err(Error::arity(command.spec.name)),
        };

        if let Some(wait) = wait {
            self.blocking.wait_for_keys(&mut self.store, &mut self.clients, &mut self.out, wait, self.clock.steady_ms);
        }
        Ok(())
    }

    /// What the handler of a read command sees.
    #[inline(always)]
    pub fn read_call(&mut self) -> ReadCall<'_> {
        Call::new(Reader::new(&mut self.store), &mut self.out, &self.config, &mut self.rng, &mut self.clients)
    }

    /// What the handler of a write command sees.
    #[inline(always)]
    fn write_call(&mut self) -> WriteCall<'_> {
        Call::new(&mut self.store, &mut self.out, &self.config, &mut self.rng, &mut self.clients)
    }

    /// Propagates what the step that ends here has changed.
    #[inline(always)]
    pub fn propagate(&mut self, db: usize, request: &[u8]) {
        // Most reads have no effects, so they skip the call.
        if !self.store.fx.is_clear() || self.store.news {
            self.propagate_effects(db, request);
        }
    }

    fn propagate_effects(&mut self, db: usize, request: &[u8]) {
        if self.store.fx.dirty > 0 {
            self.stats.note_changes(self.store.fx.dirty);
        }

        let has_written = self.store.record_effects(db, request);
        if has_written && let Some(client) = self.clients.caller_mut() {
            client.write_offset = self.store.propagation.end_offset;
        }
        if self.store.news {
            self.flush_notifications();
        }
    }

    /// Propagates what has been changed so far by itself: keys that a walk has found to be expired are no
    /// transaction, however many they are.
    pub fn propagate_apart(&mut self) {
        let db = self.store.db;
        self.propagate(db, b"");
    }

    /// Tells watchers, subscribers of keyspace events and clients that track what has happened.
    #[cold]
    pub fn flush_notifications(&mut self) {
        self.store.news = false;
        for key in std::mem::take(&mut self.store.touched_watchers) {
            if let Some(client) = self.clients.get_mut(key) {
                client.flags.set(ClientFlags::DIRTY_CAS, true);
            }
        }

        self.tracker().tell_tracking();
        self.pubsub.publish_events(&mut self.clients, &mut self.out, &mut self.store);
        // What this took is not the next command's time.
        self.clock.restart_tick();
    }

    /// What follows a command outside a transaction: blocked clients that can now be served,
    /// and whether this client goes on.
    #[inline]
    fn after_command(&mut self, host: &mut dyn Host) -> Flow {
        // Nobody sees what a script that has been put aside has done so far.
        if self.store.has_ready() && !self.script_suspended() {
            self.serve_blocked(host);
        }

        match self.clients.caller() {
            None => Flow::Close,
            Some(client) if client.flags.any(ClientFlags::SPECIAL) => {
                if client.flags.any(ClientFlags::CLOSING | ClientFlags::CLOSE_AFTER_REPLY) {
                    Flow::Close
                } else if client.flags.any(ClientFlags::BLOCKED) {
                    Flow::Blocked
                } else {
                    Flow::Done
                }
            }
            Some(_) => Flow::Done,
        }
    }

    /// Drops the reply written since `start` where the client does not want it, and
    /// everything that would be answered to our primary.
    #[cold]
    fn end_reply_skip(&mut self, start: usize) {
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

    /// A connection is gone: everything that refers to its client is cleared away.
    pub fn remove_client(&mut self, key: ClientKey) {
        self.forget_subscriptions(key);
        self.unwatch_all(key);
        self.tracker().untrack(key);
        self.clients.forget_memory(key);
        self.blocking.forget(&mut self.store, key);
        self.cancel_big_read(key);
        self.forget_debugger(key);
        self.end_decoding(key);
        self.clients.monitors.retain(|&m| m != key);
        self.conditions.set(Conditions::MONITORED, !self.clients.monitors.is_empty());

        let is_kept_for_script = self.runs.outlives(key);
        if is_kept_for_script {
            return;
        }
        self.clients.remove(key);
    }

    fn tracker(&mut self) -> Tracker<'_> {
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
            self.tracker().broadcast_invalidations();
        }
    }
}
