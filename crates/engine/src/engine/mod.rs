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

pub(crate) mod admission;
#[cfg(debug_assertions)]
mod audit;
pub mod cluster;
pub mod commands;
mod conditions;
mod divergence;
pub(crate) mod frame;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
pub mod host;
mod interface;
pub mod memory;
mod monitor;
pub mod permissions;
pub mod replay;
pub(crate) mod scripts;
pub mod status;

pub use crate::clients::action::Action;
use crate::clients::blocking::Blocking;
use crate::clients::memory::ClientMemory;
use crate::clients::pause::Pause;
use crate::clients::pubsub::PubSub;
use crate::clients::transaction::Queued;
use crate::clients::{Class, Client, ClientFlags, ClientKey, Clients, Kept, OUTPUT_LIMIT_BYTES_MIN};
use crate::engine::admission::{Context, RequestFlags, Verdict};
use crate::engine::cluster::Routing;
pub use crate::engine::conditions::Conditions;
use crate::engine::frame::Origin;
use crate::engine::host::Host;
use crate::engine::permissions::Acl;
use crate::engine::status::Status;
use crate::error::{self, Error};
use crate::scripts::Scripts;
use crate::stats::Stats;
use crate::store::Store;
use crate::store::effects::Stream;
use crate::table::request::Request;
use crate::table::{Command, CommandTable, Run};
use base::rng::Rng;
use options::Config;
use resp::{Args, Out};
use spec::Flags;
use std::collections::{BTreeMap, VecDeque};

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

/// The replication log keeps at least so much, as in Redis.
const BACKLOG_BYTES_MIN: i64 = 16 << 10;

/// The state of the server as commands see it.
pub struct Engine {
    /// The data, and what a change to it sets off.
    pub(crate) store: Store,
    /// Replies of the running client.
    pub(crate) out: Out,
    /// Messages for the running client that follow its command's reply, in the protocol that it speaks.
    pub(crate) deferred: Out,
    /// The client whose command runs.
    pub(crate) current: ClientKey,
    /// All connections.
    pub(crate) clients: Clients,
    /// What they take of the memory.
    pub(crate) client_memory: ClientMemory,
    /// Effects for replicas and disk.
    pub(crate) propagation: Stream,
    /// Settings.
    pub(crate) config: Config,
    /// Users and their rights.
    pub(crate) acl: Acl,
    /// The commands.
    pub(crate) table: &'static CommandTable,
    /// `rename-command`: the table's name by the name that clients use; nothing where the name is taken away.
    pub(crate) renamed: BTreeMap<Box<[u8]>, Option<Box<[u8]>>>,
    /// Conditions under which commands are refused.
    pub(crate) conditions: Conditions,
    /// The role, and what follows from it.
    pub(crate) status: Status,
    /// The last record of a commit quorum that the primary's stream has brought, until the server takes it.
    pub(crate) arrived_record: Option<String>,
    /// The owners of the slots, in cluster mode.
    pub(crate) routing: Routing,
    /// Subscriptions.
    pub(crate) pubsub: PubSub,
    /// Clients that wait.
    pub(crate) blocking: Blocking,
    /// CLIENT PAUSE.
    pub(crate) pause: Pause,
    /// Scripts and functions.
    pub(crate) scripts: Scripts,
    /// Counters, slow log, latency events.
    pub(crate) stats: Stats,
    /// Work for the server.
    pub(crate) actions: VecDeque<Action>,
    /// Clients, other than the running one, whose `out` has got something.
    pub(crate) dirty_clients: Vec<ClientKey>,
    /// What the clients of `primary-port` share.
    pub(crate) sessions: crate::clients::sessions::Sessions,
    /// Clients in MONITOR mode.
    pub(crate) monitors: Vec<ClientKey>,
    /// A source of chance for commands that pick at random; seeded by the server.
    pub(crate) rng: Rng,
    /// A monotonic clock in nanoseconds, for durations.
    pub(crate) monotonic_ns: fn() -> u64,
    /// When the running command began, on that clock.
    pub(crate) tick_ns: u64,
    /// The time for time limits and durations, milliseconds, on a clock that is never set. The time of day is `store.now_ms`: it is for what
    /// has a date, as the expiry of keys.
    pub(crate) steady_ms: i64,
    /// The time that was last set, Unix microseconds.
    time_set_us: i64,
    /// When the time was last set, on that clock.
    pub(crate) time_set_ns: u64,
    /// The time at which it stands still for the script that runs, Unix microseconds.
    pub(crate) frozen_us: Option<i64>,
    /// Where the running command comes from.
    pub(crate) origin: Origin,
    /// Candidates for eviction.
    pub(crate) evict_pool: crate::engine::memory::Pool,
    /// The database that random eviction looks at next.
    pub(crate) evict_next_db: usize,
    /// The server's own memory that `maxmemory` does not count: what slow replicas have not read yet, and the parsed batch.
    pub(crate) uncounted_bytes: usize,
    /// Memory that `maxmemory` counts and no eviction frees: that of the empty server, and the replication backlog.
    pub(crate) overhead_bytes: usize,
    /// What another thread is about to free, in bytes.
    pub(crate) freeing_bytes: usize,
    /// The command that runs.
    pub(crate) running: Option<&'static Command>,
    /// The value that is left out of the running request.
    pub(crate) long_value: Option<crate::clients::long_values::LeftOut>,
    /// When the operator was last told of a client that speaks HTTP, Unix milliseconds.
    attack_told_ms: Option<i64>,
    /// What the running command has said of its changes so far.
    #[cfg(debug_assertions)]
    pub(crate) audited: crate::engine::audit::Said,
}

/// So long the operator is not told again of clients that speak HTTP.
const ATTACK_PERIOD_MS: i64 = 60_000;

impl Engine {
    /// An engine with empty databases.
    pub fn new(config: Config, seed: u64, monotonic_ns: fn() -> u64) -> Self {
        let table = if config.sentinel { CommandTable::of_sentinel() } else { CommandTable::get() };
        let mut engine = Self {
            store: Store::new(config.database_count(), config.key_order(), seed),
            out: Out::default(),
            deferred: Out::default(),
            current: ClientKey(u32::MAX),
            clients: Clients::default(),
            client_memory: ClientMemory::default(),
            propagation: Stream::default(),
            table,
            renamed: BTreeMap::new(),
            acl: Acl::new(&config),
            conditions: Conditions::default(),
            status: Status::at_start(&config),
            arrived_record: None,
            routing: Routing::default(),
            pubsub: PubSub::default(),
            blocking: Blocking::default(),
            pause: Pause::default(),
            scripts: Scripts::default(),
            stats: Stats::new(table.indices),
            actions: VecDeque::new(),
            dirty_clients: Vec::new(),
            sessions: crate::clients::sessions::Sessions::new(seed),
            monitors: Vec::new(),
            rng: Rng::new(seed),
            monotonic_ns,
            tick_ns: monotonic_ns(),
            steady_ms: 0,
            time_set_us: 0,
            time_set_ns: monotonic_ns(),
            frozen_us: None,
            origin: Origin::Client,
            evict_pool: crate::engine::memory::Pool::default(),
            evict_next_db: 0,
            uncounted_bytes: 0,
            overhead_bytes: 0,
            freeing_bytes: 0,
            running: None,
            long_value: None,
            attack_told_ms: None,
            #[cfg(debug_assertions)]
            audited: crate::engine::audit::Said::default(),
            config,
        };
        engine.conditions.set(Conditions::CLUSTER, engine.config.is_cluster());
        engine.renamed = engine.config.renames();
        engine.apply_config();
        engine
    }

    /// Takes over those settings that are kept elsewhere in a faster form; to be called
    /// after each change of `config`.
    pub fn apply_config(&mut self) {
        self.conditions.set(Conditions::MEMORY, self.config.maxmemory.get() > 0);
        // What is less is not kept less, and shown as what it is.
        self.config.repl_backlog_size.0 = self.config.repl_backlog_size.get().max(BACKLOG_BYTES_MIN);
        self.stats.apply_config(&self.config);
        self.store.apply_config(&self.config);
        self.apply_slot_stats();
        self.limit_tracked_keys();
        self.limit_client_memory();
        self.apply_users_config();
    }

    /// Sets the time of the following commands, on both clocks: Unix milliseconds.
    pub fn set_time(&mut self, now_ms: i64) {
        self.set_clocks(now_ms * 1000, now_ms);
    }

    /// Sets both clocks: the time of day in Unix microseconds, and `steady_ms`.
    pub fn set_clocks(&mut self, now_us: i64, steady_ms: i64) {
        self.store.set_time(now_us / 1000);
        self.steady_ms = steady_ms;
        if self.conditions.any(Conditions::PAUSED) {
            self.freeze_while_paused();
        }
        self.time_set_us = now_us;
        self.tick_ns = (self.monotonic_ns)();
        self.time_set_ns = self.tick_ns;
    }

    /// The time of day now, Unix microseconds: the batch's time and what has passed since it was set. For a script it stands still.
    pub fn time_us(&self) -> i64 {
        let passed_us = || ((self.monotonic_ns)().saturating_sub(self.time_set_ns) / 1000) as i64;
        self.frozen_us.unwrap_or_else(|| self.time_set_us + passed_us())
    }

    /// Moves the time on by what the last command took, where that was long: a client that has waited
    /// must not be served what expired meanwhile.
    pub fn catch_up_time(&mut self) {
        let passed_ms = self.tick_ns.saturating_sub(self.time_set_ns) / 1_000_000;
        if passed_ms > 0 {
            self.time_set_ns += passed_ms * 1_000_000;
            self.time_set_us += passed_ms as i64 * 1000;
            self.store.set_time(self.store.now_ms + passed_ms as i64);
            self.steady_ms += passed_ms as i64;
        }
    }

    /// Makes `key` the running client.
    #[inline]
    pub fn begin(&mut self, key: ClientKey) {
        self.current = key;
        let client = &mut self.clients[key];
        client.active_ms = self.steady_ms;
        self.out = std::mem::take(&mut client.out);
        self.store.db = client.db;
        self.store.from_primary = client.flags.any(ClientFlags::PRIMARY);
        self.store.no_touch = client.flags.any(ClientFlags::NO_TOUCH);
    }

    /// The running client's requests are done for now; its replies go back to it.
    #[inline]
    pub fn end(&mut self) {
        if let Some(client) = self.clients.get_mut(self.current) {
            client.out = std::mem::take(&mut self.out);
            client.db = self.store.db;
            self.client_memory.note_buffers(self.current, client);
        }
        self.current = ClientKey(u32::MAX);
        self.store.from_primary = false;
    }

    /// The running client.
    #[inline]
    pub fn client(&mut self) -> &mut crate::clients::Client {
        &mut self.clients[self.current]
    }

    /// Where output for `key` goes, be it the running client or another one.
    pub fn output_of(&mut self, key: ClientKey) -> &mut Out {
        if key == self.current {
            return &mut self.out;
        }
        let client = &mut self.clients[key];
        self.client_memory.note_buffers(key, client);
        if !client.in_dirty_list {
            client.in_dirty_list = true;
            self.dirty_clients.push(key);
        }
        &mut client.out
    }

    /// The command that a request names, where nothing more has to be known to tell it: it has no subcommands, the number of arguments is
    /// right, and no command has another name.
    #[inline]
    pub fn find_plain(&self, args: &Args) -> Option<&'static Command> {
        self.table.resolve_plain(args).filter(|_| self.renamed.is_empty())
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
        let client = &mut self.clients[self.current];
        client.last_command = Some(command.index);
        client.traffic.commands += 1;
        if !client.authenticated && !command.flags.has(Flags::NO_AUTH) {
            return self.refuse(Some(command), error::NO_AUTH);
        }
        let request = Request::new(command, args);
        let is_special = client.flags.any(ClientFlags::SPECIAL);
        if (self.conditions != Conditions::default() || is_special)
            && (self.conditions != Conditions::CLUSTER || is_special || !self.is_settled_here(command, args))
            && let Some(flow) = self.admit(&request)
        {
            return flow;
        }
        self.call(host, &request);
        self.after_command(host)
    }

    /// The command that a request names, by the names that `rename-command` gives.
    pub fn resolve(&self, args: &Args) -> std::result::Result<&'static Command, (Option<&'static Command>, Error)> {
        if self.renamed.is_empty() {
            return self.table.resolve(args);
        }
        let is_primary = || self.clients.get(self.current).is_some_and(|c| c.flags.any(ClientFlags::PRIMARY));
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
            self.break_stream("POST or Host: as a command, as a browser sends".into());
            return Flow::Dropped;
        }
        // A browser was made to send this by some web page; what follows may be commands in the request's body.
        let key = self.current;
        if self.attack_told_ms.is_none_or(|then| self.steady_ms - then >= ATTACK_PERIOD_MS) {
            self.attack_told_ms = Some(self.steady_ms);
            let addr = self.clients.get(key).map_or("?", |client| &client.addr);
            self.actions.push_back(Action::Warn(format!(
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
            self.break_stream(format!("{}; this server cannot run it", text.strip_prefix("ERR ").unwrap_or(&text)));
            return Flow::Dropped;
        }
        if let Some(command) = command {
            self.stats.commands[usize::from(command.index)].rejected += 1;
        }
        self.end_decoding(self.current);
        let client = &mut self.clients[self.current];
        let reply_start = self.out.buf.len();
        if command.is_some_and(|c| c.flags.has(Flags::RUNS_QUEUED)) {
            self.discard_transaction();
            self.fail(&Error::new([b"EXECABORT Transaction discarded because of: ", error.reason()].concat()));
        } else {
            client.flags.set(ClientFlags::DIRTY_EXEC, client.flags.any(ClientFlags::MULTI));
            self.fail(&error);
        }
        self.end_reply_skip(reply_start);
        self.refused_tracked(command);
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
        if self.config.close_clients_on_demotion && error.code() == b"READONLY" {
            self.dismiss_writer();
        }
    }

    /// The checks that most commands never need. `Some` where the command does not run now.
    #[cold]
    fn admit(&mut self, request: &Request) -> Option<Flow> {
        let &Request { command, args, .. } = request;
        let client = self.clients[self.current].flags;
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
            RequestFlags::of(command.flags).and(self.clients[self.current].queued.request_flags())
        } else if command.program.is_some() {
            RequestFlags::of(self.flags_of_program(command, args))
        } else {
            RequestFlags::of(command.flags)
        };
        if self.is_cluster()
            && !obeyed
            && let Some(error) = self.redirect_for(request, request_flags.any)
        {
            return Some(self.redirect(command, error));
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
        let now = Context {
            conditions,
            client,
            protocol: self.out.protocol,
            memory_fits,
            disk_error: &self.status.disk_error,
            pause: self.pause,
            follows: self.config.replicaof.0.is_some() && !self.is_cluster(),
            steady_ms: self.steady_ms,
        };
        match admission::decide(command.spec.name, command.flags, request_flags, &now) {
            Verdict::Run if self.waits_for_decoding(request) => Some(Flow::Postponed),
            Verdict::Run if self.routing.moves.is_active() => self.admit_in_move(request, request_flags),
            Verdict::Run => None,
            Verdict::Refuse(error) => Some(self.refuse(Some(command), error)),
            Verdict::Postpone => Some(Flow::Postponed),
            // What our primary sends is never refused, or its data and ours would differ.
            Verdict::Busy => {
                Some(match self.busy().filter(|_| !client.any(ClientFlags::PRIMARY | ClientFlags::IMPORT)) {
                    Some(error) => self.refuse(Some(command), error),
                    None => Flow::Postponed,
                })
            }
            Verdict::Queue => Some(self.queue(command, request_flags, args)),
            Verdict::Redirect => {
                let (host, port) = self.config.replicaof.0.clone().unwrap_or_default();
                Some(self.redirect(command, Error::new(format!("REDIRECT {host}:{port}"))))
            }
            Verdict::Drop => Some(Flow::Dropped),
            Verdict::BreakStream => {
                self.break_stream(format!("unexpected command '{}'", command.spec.name));
                Some(Flow::Dropped)
            }
        }
    }

    /// Keeps a command of a transaction until EXEC.
    fn queue(&mut self, command: &'static Command, request_flags: RequestFlags, args: &Args) -> Flow {
        let client = &mut self.clients[self.current];
        let request = Kept::new(args);
        let bytes = client.queued.memory_bytes() + request.memory_bytes();
        if bytes as i64 > self.config.client_query_buffer_limit.get() {
            let from_primary = client.flags.any(ClientFlags::PRIMARY);
            return self.refuse_endless_transaction(from_primary);
        }
        client.queued.push(Queued { command, request }, request_flags);
        let reply_start = self.out.buf.len();
        self.out.simple("QUEUED");
        self.end_reply_skip(reply_start);
        Flow::Done
    }

    /// A transaction has queued more than `client-query-buffer-limit`: whoever sends it does not end it, and is cut off.
    #[cold]
    fn refuse_endless_transaction(&mut self, from_primary: bool) -> Flow {
        if from_primary {
            self.break_stream("a transaction that exceeds client-query-buffer-limit".into());
        } else {
            self.actions.push_back(Action::CloseForInput(self.current));
            self.client().flags.set(ClientFlags::CLOSING, true);
        }
        Flow::Dropped
    }

    /// Runs a command that has passed all checks, and sends its effects on their way.
    #[inline]
    pub fn call(&mut self, host: &mut dyn Host, request: &Request) {
        let &Request { command, args, .. } = request;
        let outer = self.running.replace(command);
        // Of EXEC, too, whose commands move the tick on.
        let began_ns = self.tick_ns;
        #[cfg(debug_assertions)]
        let audit = crate::engine::audit::Audit::begin(self, command);
        let reply_start = self.out.buf.len();
        let db = self.store.db;
        let result = match command.run {
            Run::Plain(handler) => handler(self, args),
            Run::Host(handler) => handler(self, host, args),
            Run::Container => Err(Error::arity(command.spec.name)),
        };
        let mut failed = false;
        if let Err(error) = result {
            failed = true;
            self.fail(&error);
            self.report_divergence(&error, Some(command));
        }
        let now_ns = (self.monotonic_ns)();
        let took_ns = now_ns.saturating_sub(began_ns);
        self.tick_ns = now_ns;
        let special = self.clients.get(self.current).is_some_and(|c| c.flags.any(ClientFlags::SPECIAL));
        // A command that waits is counted when it has been served.
        if !(special && self.waits()) {
            self.stats.command_ran(command.index, took_ns, failed);
            if took_ns >= self.stats.slow_ns {
                self.command_was_slow(command, args, took_ns);
            }
        }
        if self.conditions.any(Conditions::MONITORED | Conditions::SLOT_STATS) {
            self.observe(request, took_ns, reply_start);
        }
        self.propagate(db, args.raw());
        if self.origin.is_nested() {
            self.free_much_trash();
        }
        #[cfg(debug_assertions)]
        audit.end(self, command);
        if special {
            if !self.waits() {
                self.end_reply_skip(reply_start);
            }
            self.after_tracked(request);
        }
        if !self.deferred.buf.is_empty() && !self.origin.is_nested() {
            self.out.buf.append(&mut self.deferred.buf);
        }
        self.running = outer;
    }

    /// Propagates what the step that ends here has changed.
    #[inline(always)]
    pub fn propagate(&mut self, db: usize, request: &[u8]) {
        #[cfg(debug_assertions)]
        self.audited.note(&self.store.fx);
        // Most reads have no effects, so they skip the call.
        if !self.store.fx.is_clear() || self.store.news {
            self.propagate_effects(db, request);
        }
    }

    fn propagate_effects(&mut self, db: usize, request: &[u8]) {
        let store = &mut self.store;
        if store.fx.dirty > 0 {
            self.stats.note_changes(store.fx.dirty);
            if store.is_replica && !store.from_primary {
                store.remember_own_expiring(db, request);
            }
        }
        if !store.from_primary
            && self.propagation.record(&mut store.fx, db, request)
            && let Some(client) = self.clients.get_mut(self.current)
        {
            client.write_offset = self.propagation.end_offset;
        }
        store.fx.clear();
        if store.news {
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
        self.tell_tracking();
        self.publish_events();
        // What this took is not the next command's time.
        self.tick_ns = (self.monotonic_ns)();
    }

    /// What follows a command outside a transaction: blocked clients that can now be served,
    /// and whether this client goes on.
    #[inline]
    fn after_command(&mut self, host: &mut dyn Host) -> Flow {
        // Nobody sees what a script that has been put aside has done so far.
        if self.blocking.has_ready(&self.store) && !self.script_suspended() {
            self.serve_blocked(host);
        }
        match self.clients.get(self.current) {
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
        let Some(client) = self.clients.get_mut(self.current).filter(|_| !self.origin.is_nested()) else { return };
        let flags = client.flags;
        if flags.any(ClientFlags::REPLICA)
            && self.out.buf.len() > start
            && let command = client.last_command.and_then(|i| self.table.iter_all().find(|c| c.index == i))
            && !command.is_some_and(|command| command.flags.has(Flags::BEGINS_STREAM))
        {
            self.out.truncate(start);
            client.flags.set(ClientFlags::CLOSING, true);
            let name = command.map_or("an unknown command", |command| command.spec.name);
            self.actions.push_back(Action::CloseReplica(self.current, name));
            return;
        }
        let unwanted = ClientFlags::REPLY_OFF | ClientFlags::REPLY_SKIP | ClientFlags::PRIMARY;
        if flags.any(unwanted) {
            self.out.truncate(start);
        }
        client.flags.end_request();
    }

    /// Bytes of replies from which on the running client will be closed for its output limit: what would come
    /// after them need not be made.
    pub fn reply_cap(&self) -> usize {
        let limits = &self.config.client_output_buffer_limit.0;
        let hard = match self.clients.get(self.current).map(Client::class) {
            Some(Class::Normal) => limits[0].hard_bytes,
            Some(Class::PubSub) => limits[2].hard_bytes,
            _ => 0,
        };
        match hard {
            1.. if !self.origin.is_nested() => (hard as usize).max(OUTPUT_LIMIT_BYTES_MIN),
            _ => usize::MAX,
        }
    }

    /// Asks the server to close a client; it runs no more commands.
    pub fn close(&mut self, key: ClientKey) {
        if let Some(client) = self.clients.get_mut(key)
            && !client.flags.any(ClientFlags::CLOSING)
        {
            client.flags.set(ClientFlags::CLOSING, true);
            self.actions.push_back(Action::Close(key));
            if self.may_be_unblocked(key) {
                // What it would be served with would be lost.
                self.forget_blocked(key);
            }
        }
    }

    /// Asks the server to close a client when its replies have been sent.
    pub fn close_after_reply(&mut self, key: ClientKey) {
        if let Some(client) = self.clients.get_mut(key) {
            client.flags.set(ClientFlags::CLOSE_AFTER_REPLY, true);
            self.actions.push_back(Action::CloseAfterReply(key));
        }
    }

    /// A connection is gone: everything that refers to its client is cleared away.
    pub fn remove_client(&mut self, key: ClientKey) {
        self.forget_subscriptions(key);
        self.unwatch_all(key);
        self.untrack(key);
        self.forget_client_memory(key);
        self.forget_blocked(key);
        self.forget_debugger(key);
        self.end_decoding(key);
        self.monitors.retain(|&m| m != key);
        self.conditions.set(Conditions::MONITORED, !self.monitors.is_empty());
        if self.scripts.outlives(key) {
            return;
        }
        self.clients.remove(key);
        self.dirty_clients.retain(|&k| k != key);
        // The next client may have its key.
        self.actions.retain(|order| order.client() != Some(key));
    }

    /// How many clients are of a class.
    pub fn count_class(&self, class: Class) -> usize {
        self.clients.iter().filter(|(_, c)| c.class() == class).count()
    }
}
