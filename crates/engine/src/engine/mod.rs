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
//!
//! Each part below keeps its own state, and imports only the parts before it. None of them knows the [`Engine`]. The
//! other files here have its methods, since they run commands: the dispatcher, scripts and administrative commands.
//!
//! | part | owns |
//! |---|---|
//! | `core/` | [`Core`]: the data, the clients and their replies, the options, the users, the time and the statistics |
//! | `sharing/` | the users, options and libraries that a group shares |
//! | `cluster/` | the keys and slots that move, and the clients that are sent elsewhere |
//! | `big_reads.rs` | the reads that run on workers |
//! | `relayed/` | the sessions of relays and proxies, their committed messages and their local reads |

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
mod imports;
mod interface;
mod long_values;
mod receipts;
mod refusals;
pub mod relayed;
pub mod replay;
mod role;
mod scripts;
pub mod sharing;
mod waking;

pub use crate::clients::action::Action;
use crate::clients::transaction::Queued;
use crate::clients::{ClientFlags, ClientKey, Kept};
use crate::commands::Handler;
use crate::engine::big_reads::Workers;
use crate::engine::cluster::Detour;
use crate::engine::core::admission::{Context, Verdict};
pub use crate::engine::core::{Conditions, Core};
use crate::engine::core::{admission, footprints};
use crate::engine::host::Host;
use crate::engine::relayed::Relayed;
use crate::error::{self, Error};
use crate::table::Command;
use crate::table::request::{Request, RequestFlags};
use cluster::Cluster;
use handlers::{Handlers, Run};
pub use handlers::{sentinel_commands, server_commands};
pub use long_values::may_leave_out;
use options::Config;
pub use receipts::{is_repeatable, kind_of_unanswered, shorten_timeout};
use resp::Args;
use scripts::Runs;
use sharing::Sharing;
use spec::Flags;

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

/// The dispatcher, with the core and the parts that borrow it. Only administrative commands see all of it.
pub struct Engine {
    /// What all commands need.
    pub core: Core,
    /// The users and options that the group shares.
    pub sharing: Sharing,
    /// The keys and slots that move.
    pub cluster: Cluster,
    /// The sessions that relays and proxies bring.
    pub relayed: Relayed,
    /// The big reads.
    pub workers: Workers,
    /// The handler of each command in the core's table, by its index.
    handlers: &'static [Run],
    runs: Runs,
    /// The last record of a commit quorum that the primary's stream has brought, until the server takes it.
    quorum_record: Option<String>,
    /// The ancestry that came with a record, until it is taken.
    quorum_ancestry: Option<String>,
    /// The running request gets a receipt if it changes data.
    owes_receipt: bool,
    /// When the operator was last warned of an HTTP client, on the steady clock.
    http_warned_ms: Option<i64>,
    /// The secret argument of `QUIT` by which this server recognizes itself, and the secret reply to it.
    self_test: Option<(String, String)>,
}

/// The minimum interval between warnings about HTTP clients.
const HTTP_WARNING_PERIOD_MS: i64 = 60_000;

/// The error for a request or a transaction above `proto-max-request-len`.
fn too_long(what: &str, bytes_max: usize) -> Error {
    Error::new(format!(
        "ERR The {what} is longer than {bytes_max} bytes (proto-max-request-len). Split it into smaller ones"
    ))
}

impl Engine {
    /// An engine with empty databases.
    pub fn new(config: Config, seed: u64, monotonic_ns: fn() -> u64) -> Self {
        let handlers = if config.sentinel { Handlers::of_sentinel() } else { Handlers::of_server() };
        let core = Core::new(config, (&handlers.table, &handlers.reads), seed, monotonic_ns);
        let mut engine = Self {
            sharing: Sharing::new(&core.acl.users, &core.config),
            core,
            cluster: Cluster::default(),
            relayed: Relayed::default(),
            workers: Workers::default(),
            handlers: &handlers.runs,
            runs: Runs::default(),
            quorum_record: None,
            quorum_ancestry: None,
            owes_receipt: false,
            http_warned_ms: None,
            self_test: None,
        };

        engine.apply_config();
        engine
    }

    /// Copies options into the parts that keep them in a faster form. Call it after each change of the options.
    pub fn apply_config(&mut self) {
        self.core.apply_options();
        self.sharing.apply_sharing_config(&mut self.core);
    }

    /// Runs one request of the running client. `plain` is what [`Core::find_plain`] says of it.
    #[inline]
    pub fn execute(&mut self, host: &mut dyn Host, plain: Option<&'static Command>, args: &Args) -> Flow {
        let command = match plain {
            Some(command) => command,
            None => match self.core.resolve(args) {
                Ok(command) => command,
                Err((command, error)) => return self.refuse_unresolved(args, command, error),
            },
        };

        let client = self.core.clients.client_mut();
        client.last_command = Some(command.index);
        client.traffic.commands += 1;
        if !client.authenticated && !command.flags.has(Flags::NO_AUTH) {
            footprints::note_diverted(&mut self.core.store, &self.core.clients, command);
            if command.flags.has(Flags::OF_PROXY) {
                self.core.note_refused_proxy();
            }
            return self.refuse(Some(command), error::NO_AUTH);
        }

        let request = Request::new(command, args);
        let is_special = client.flags.any(ClientFlags::SPECIAL);
        if (self.core.conditions != Conditions::default()
            || is_special
            || crate::routing::is_big_restore(command, args))
            && (self.core.conditions != Conditions::CLUSTER
                || is_special
                || !self.core.router().is_stable_here(command, args))
            && let Some(flow) = self.admit(&request)
        {
            if self.core.store.footprints.is_recording() && flow != Flow::Postponed {
                footprints::note_diverted(&mut self.core.store, &self.core.clients, command);
            }
            return flow;
        }

        self.core.note_unshardable(command, args);
        let is_special =
            if self.owes_receipt { self.call_with_receipt(host, &request) } else { self.call(host, &request) };
        if is_special || self.core.store.has_ready() { self.after_command(host) } else { Flow::Done }
    }

    /// No command can be run: there is none of this name, or not with these arguments.
    #[cold]
    fn refuse_unresolved(&mut self, args: &Args, command: Option<&'static Command>, error: Error) -> Flow {
        self.core.client().last_command = command.map(|command| command.index);
        if self.core.client().flags.any(ClientFlags::DEBUGGING) {
            return self.tell_debugger(args);
        }
        if self.core.client().flags.any(ClientFlags::CLOSING | ClientFlags::CLOSE_AFTER_REPLY) {
            return Flow::Dropped;
        }

        let is_http = ["post", "host:"].iter().any(|word| args[0].eq_ignore_ascii_case(word.as_bytes()));
        if command.is_some() || !is_http {
            return self.refuse(command, error);
        }
        if self.core.client().flags.any(ClientFlags::PRIMARY) {
            self.core.clients.break_stream("POST or Host: as a command, as a browser sends".into());
            return Flow::Dropped;
        }

        // A browser was made to send this by some web page; what follows may be commands in the request's body.
        let key = self.core.clients.current;
        if self.http_warned_ms.is_none_or(|then| self.core.clock.steady_ms - then >= HTTP_WARNING_PERIOD_MS) {
            self.http_warned_ms = Some(self.core.clock.steady_ms);
            let addr = self.core.clients.get(key).map_or("?", |client| &client.addr);
            self.core.clients.actions.push_back(Action::Warn(format!(
                "Possible SECURITY ATTACK detected. The client {addr} sent POST or Host: as a command, as a browser does when a web page sends requests to this port (Cross Protocol Scripting). Its connection is closed; others like it within a minute are closed without a word."
            )));
        }
        self.core.close(key);
        Flow::Close
    }

    /// Errors before a command runs: they spoil a transaction that is being queued.
    #[cold]
    pub(crate) fn refuse(&mut self, command: Option<&'static Command>, error: Error) -> Flow {
        if self.core.client().flags.any(ClientFlags::PRIMARY) {
            // Its data changes in a way that ours does not, and in our append-only file the request would stop the next start.
            self.core.stats.unexpected_errors += 1;
            let text = error.logged();
            self.core
                .clients
                .break_stream(format!("{}; this server cannot run it", text.strip_prefix("ERR ").unwrap_or(&text)));
            return Flow::Dropped;
        }

        if let Some(command) = command {
            self.core.stats.commands[usize::from(command.index)].rejected += 1;
        }
        self.cluster.end_own_decoding(&mut self.core);

        let client = self.core.clients.client_mut();
        let reply_start = self.core.out.buf.len();
        if command.is_some_and(|c| c.flags.has(Flags::RUNS_QUEUED)) {
            self.core.discard_transaction();
            self.core.fail(&error.as_abort());
        } else {
            client.flags.set(ClientFlags::DIRTY_EXEC, client.flags.any(ClientFlags::MULTI));
            self.core.fail(&error);
            relayed::drop_repeated_reply(&mut self.core, reply_start);
        }

        self.core.end_reply_skip(reply_start);
        self.core.tracker().refused_tracked(command);
        self.report_divergence(&error, command);
        Flow::Done
    }

    /// The client is sent to another server. A transaction that has been queued for this one is over.
    fn redirect(&mut self, command: &'static Command, error: Error) -> Flow {
        if !command.flags.has(Flags::RUNS_QUEUED) {
            return self.refuse(Some(command), error);
        }

        self.core.stats.commands[usize::from(command.index)].rejected += 1;
        let reply_start = self.core.out.buf.len();
        self.core.discard_transaction();
        self.core.fail(&error);
        self.core.end_reply_skip(reply_start);
        Flow::Done
    }

    /// The checks that most commands never need. `Some` where the command does not run now.
    #[cold]
    fn admit(&mut self, request: &Request) -> Option<Flow> {
        let &Request { command, args, .. } = request;
        let client = self.core.clients.client().flags;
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
        if self.core.conditions.any(Conditions::HELD_KEYS)
            && !obeyed
            && self.cluster.waits_for_held_key(&self.core, request)
        {
            return Some(Flow::Postponed);
        }

        let request_flags = if command.flags.has(Flags::RUNS_QUEUED) {
            // The conditions of an `EXEC` read keys, whatever its queued commands do.
            let own = if args.len() > 1 { Flags::READONLY | Flags::USES_DATA } else { command.flags };
            RequestFlags::of(own).and(self.core.clients.client().queued.request_flags())
        } else if command.program.is_some() {
            RequestFlags::of(self.core.flags_of_program(command, args))
        } else if self.sharing.changes_shared(&self.core, command, args)
            || self.relayed.is_committed_message(&self.core, command, args)
        {
            RequestFlags::of(command.flags | Flags::WRITE | Flags::USES_DATA)
        } else if let Some(gained) = self.core.flags_for_notes(command) {
            RequestFlags::of(command.flags | gained)
        } else {
            RequestFlags::of(command.flags)
        };

        if let Some(error) = self.sharing.refusal_while_loading(&self.core, request_flags.any) {
            return Some(self.refuse(Some(command), error));
        }
        if !obeyed && relayed::waits_for_successor(&self.core, command, request_flags) {
            return Some(Flow::Postponed);
        }
        if self.cluster.succession().holds_all() && !obeyed && request_flags.any.has(Flags::USES_DATA) {
            return Some(Flow::Postponed);
        }
        if self.core.is_cluster()
            && !obeyed
            && let Some(detour) = self.cluster.detour(&self.core, request, request_flags.any)
        {
            return Some(match detour {
                Detour::Redirect(error) => self.redirect(command, error),
                Detour::Close => {
                    self.core.clients.close_after_reply(self.core.clients.current);
                    Flow::Close
                }
            });
        }
        // A change of shared options counts as a write, and must be able to lift the lock.
        let is_composed = command.flags.has(Flags::RUNS_QUEUED) || command.program.is_some();
        let locked_flags = if is_composed { request_flags.any } else { command.flags };
        if !obeyed && let Some(error) = self.core.refusal_by_lock(command, locked_flags) {
            return Some(self.refuse(Some(command), error));
        }
        if client.any(ClientFlags::IMPORT)
            && !self.core.script_suspended()
            && let Some(error) = self.cluster.shortage_of_import(&mut self.core, request)
        {
            return Some(self.refuse(Some(command), error));
        }

        // Nothing is evicted in the middle of a script.
        let memory_fits = obeyed
            || !self.core.conditions.any(Conditions::MEMORY)
            || self.core.script_suspended()
            || self.core.make_room();

        let mut conditions = self.core.conditions;
        if self.core.awaits_quorum() {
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
            protocol: self.core.out.protocol,
            memory_fits,
            disk_error: &self.core.status.disk_error,
            pause: self.core.pause,
            follows: self.core.status.primary.is_some() && !self.core.is_cluster(),
            steady_ms: self.core.clock.steady_ms,
        };

        match admission::decide(command.spec.name, command.flags, request_flags, &now) {
            Verdict::Run | Verdict::Queue if self.core.waits_for_budget(command, request_flags) => {
                Some(Flow::Postponed)
            }
            Verdict::Run if self.cluster.waits_for_decoding(&mut self.core, request) => Some(Flow::Postponed),
            Verdict::Run if relayed::waits_for_subscribers(&self.core, command, request_flags) => Some(Flow::Postponed),
            Verdict::Run
                if conditions.any(Conditions::BUSY_WORKERS)
                    && self.workers.postpones_big_read(&mut self.core, request) =>
            {
                Some(Flow::Postponed)
            }
            Verdict::Run if self.cluster.has_moves() && self.core.clients.caller_has(ClientFlags::IMPORT) => {
                self.run_imported(request)
            }
            Verdict::Run
                if self.cluster.has_moves() && self.cluster.waits_for_move(&self.core, request, request_flags) =>
            {
                Some(Flow::Postponed)
            }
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
                let (host, port) = self.core.status.primary.clone().unwrap_or_default();
                Some(self.redirect(command, Error::new(format!("REDIRECT {host}:{port}"))))
            }
            Verdict::Drop => Some(Flow::Dropped),
            Verdict::BreakStream => {
                self.core.clients.break_stream(format!("unexpected command '{}'", command.spec.name));
                Some(Flow::Dropped)
            }
        }
    }

    /// Answers a request that the server drops unread, because it is longer than `proto-max-request-len`.
    #[cold]
    pub fn refuse_long_request(&mut self, key: ClientKey) {
        self.core.begin(key);
        self.refuse(None, too_long("request", self.core.config.request_bytes_max()));
        self.core.end();
        self.core.clients.note_output(key);
    }

    /// Keeps a command of a transaction until EXEC.
    fn queue(&mut self, command: &'static Command, request_flags: RequestFlags, args: &Args) -> Flow {
        let client = self.core.clients.client_mut();
        let request = Kept::new(args);
        let bytes = client.queued.memory_bytes() + request.memory_bytes();
        if bytes as i64 > self.core.config.client_query_buffer_limit.get() {
            let from_primary = client.flags.any(ClientFlags::PRIMARY);
            return self.refuse_endless_transaction(from_primary);
        }
        let bytes_max = self.core.config.request_bytes_max();
        if bytes > bytes_max && !client.flags.any(ClientFlags::PRIMARY | ClientFlags::IMPORT) {
            return self.refuse(Some(command), too_long("transaction", bytes_max));
        }

        client.queued.push(Queued { command, request }, request_flags);
        let reply_start = self.core.out.buf.len();
        self.core.out.simple("QUEUED");
        relayed::drop_repeated_reply(&mut self.core, reply_start);
        self.core.end_reply_skip(reply_start);
        Flow::Done
    }

    /// A transaction has queued more than `client-query-buffer-limit`: whoever sends it does not end it, and is cut off.
    #[cold]
    fn refuse_endless_transaction(&mut self, from_primary: bool) -> Flow {
        if from_primary {
            self.core.clients.break_stream("a transaction that exceeds client-query-buffer-limit".into());
        } else {
            self.core.clients.actions.push_back(Action::CloseForInput(self.core.clients.current));
            self.core.client().flags.set(ClientFlags::CLOSING, true);
        }
        Flow::Dropped
    }

    /// Runs a command that has passed all checks, and sends its effects on their way. Returns whether its client is now gone, or has any of
    /// [`ClientFlags::SPECIAL`].
    #[inline]
    pub fn call(&mut self, host: &mut dyn Host, request: &Request) -> bool {
        let &Request { command, args, .. } = request;
        let outer = self.core.clients.running.replace(command);
        // Of EXEC, too, whose commands move the tick on.
        let began_ns = self.core.clock.tick_ns;
        #[cfg(debug_assertions)]
        let audit = crate::engine::audit::Audit::begin(self, command);

        let reply_start = self.core.out.buf.len();
        let db = self.core.store.db;
        #[cfg(debug_assertions)]
        audit::restrict_keys(&mut self.core, request);
        let result = self.run_handler(host, command, args, reply_start);
        #[cfg(debug_assertions)]
        audit::release_keys(&mut self.core, request, result.is_err());
        let mut failed = false;
        if let Err(error) = result {
            failed = true;
            self.core.fail(&error);
            self.report_divergence(&error, Some(command));
        }

        let now_ns = self.core.clock.now_ns();
        let took_ns = now_ns.saturating_sub(began_ns);
        self.core.clock.tick_ns = now_ns;

        let special = self.core.clients.caller().is_none_or(|client| client.flags.any(ClientFlags::SPECIAL));
        // A command that waits is counted when it has been served.
        if special && self.core.waits() {
            self.workers.note_admission(took_ns);
        } else {
            self.core.stats.command_ran(command.index, took_ns, failed);
            if took_ns >= self.core.stats.slow_ns {
                self.core.stats.command_was_slow(
                    command,
                    args,
                    took_ns,
                    self.core.store.now_ms / 1000,
                    &self.core.clients,
                    &self.core.config,
                );
            }
        }

        if self.core.conditions.any(Conditions::MONITORED | Conditions::SLOT_STATS) {
            self.observe(request, took_ns, reply_start);
        }
        if self.core.store.footprints.is_recording() {
            footprints::note_run(&mut self.core.store, &self.core.clients, request);
        }
        self.core.propagate(db, args.raw());
        if self.core.clients.origin.is_nested() {
            self.core.store.free_much_trash();
        }
        #[cfg(debug_assertions)]
        audit.end(self, command);

        if special {
            if !self.core.waits() {
                self.core.end_reply_skip(reply_start);
            }
            let has_tracked = self.core.tracker().after_tracked(request);
            if has_tracked {
                // The request has added at most one key for each of its arguments.
                self.core.limit_tracked_keys(args.len());
            }
            let is_big_read = self.core.clients.big_reads.take_handover();
            if is_big_read {
                self.workers.admit_big_read(&mut self.core, request);
            }
        }

        if !self.core.clients.deferred.buf.is_empty() && !self.core.clients.origin.is_nested() {
            self.core.out.buf.append(&mut self.core.clients.deferred.buf);
        }
        self.core.clients.running = outer;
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
            Run::Data(Handler::Read(handler)) => return handler(&mut self.core.read_call(), args),
            Run::Data(Handler::Write(handler)) => return handler(&mut self.core.write_call(), args),
            Run::Data(Handler::ReadOrWait(handler)) => handler(&mut self.core.read_call(), args)?,
            Run::Data(Handler::WriteOrWait(handler)) => handler(&mut self.core.write_call(), args)?,
            Run::Core(handler) => return handler(&mut self.core, args),
            Run::Admin(handler) => {
                let result = handler(self, args);
                debug_assert!(!self.sharing.has_untold_change(), "{} must be a `Run::Sharing`", command.spec.name);
                return result;
            }
            Run::Sharing(handler) => {
                let result = handler(self, args);
                return self.sharing.await_shards(&mut self.core, result, args, reply_start);
            }
            Run::Host(handler) => {
                let result = handler(self, host, args);
                return self.sharing.await_shards(&mut self.core, result, args, reply_start);
            }
            Run::Container => return Err(Error::arity(command.spec.name)),
        };

        if let Some(wait) = wait {
            self.core.blocking.wait_for_keys(
                &mut self.core.store,
                &mut self.core.clients,
                &mut self.core.out,
                wait,
                self.core.clock.steady_ms,
            );
        }
        Ok(())
    }

    /// What follows a command outside a transaction: blocked clients that can now be served,
    /// and whether this client goes on.
    #[inline]
    fn after_command(&mut self, host: &mut dyn Host) -> Flow {
        // Nobody sees what a script that has been put aside has done so far.
        if self.core.store.has_ready() && !self.core.script_suspended() {
            self.serve_blocked(host);
        }

        match self.core.clients.caller() {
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

    /// A connection is gone: everything that refers to its client is cleared away.
    pub fn remove_client(&mut self, key: ClientKey) {
        self.core.forget_subscriptions(key);
        self.core.unwatch_all(key);
        self.core.tracker().untrack(key);
        self.core.clients.forget_memory(key);
        self.core.blocking.forget(&mut self.core.store, key);
        self.workers.cancel_big_read(&mut self.core, key);
        self.forget_debugger(key);
        self.cluster.end_decoding(&mut self.core, key);
        self.core.clients.monitors.retain(|&m| m != key);
        self.core.conditions.set(Conditions::MONITORED, !self.core.clients.monitors.is_empty());

        let is_kept_for_script = self.runs.outlives(key);
        if is_kept_for_script {
            return;
        }
        self.core.clients.remove(key);
    }

    /// A command has run, and its reply begins at `reply_start`.
    #[cold]
    pub(crate) fn observe(&mut self, request: &Request, took_ns: u64, reply_start: usize) {
        if self.core.conditions.any(Conditions::SLOT_STATS) {
            self.core.count_for_slot(request, took_ns, reply_start, self.client_of_script());
        }
        // It is shown when it first comes, and not again when it is tried again.
        if self.core.conditions.any(Conditions::MONITORED)
            && !request.command.flags.any(Flags::SKIP_MONITOR | Flags::ADMIN)
            && !self.core.blocking.retries(self.core.clients.current)
        {
            self.core.feed_monitors(request.command, request.args);
        }
    }

    /// Has `QUIT question` answered with `proof`, which needs no login. So the server can tell without sending a
    /// password whether an address leads back to it.
    pub fn set_self_test(&mut self, question: &str, proof: &str) {
        self.self_test = Some((question.to_owned(), proof.to_owned()));
    }
}
