//! Running a script: its commands, its time, its end.
//!
//! A run lends its client's frame to the commands that it calls. What they change is one step of the replication stream. The time
//! stands still meanwhile, so that a key does not expire between two lines. A run that takes longer than [`SLICE_NS`] is put aside
//! in each round of the event loop, with the data in the middle of its change: nobody else may look at it, so other clients wait,
//! and after `busy-reply-threshold` they are told why:
//!
//! ```text
//! EVAL ─► steps … 5 ms ─► Aside ─► the event loop's round ─► go_on ─► steps … ─► reply
//!                           │         └ SCRIPT KILL, SHUTDOWN NOSAVE, PING: BUSY …
//!                           └ Conditions::SCRIPT: data may not be touched
//! ```

use super::debugging::Debugged;
use super::time_limit::{ExecStart, Standing};
use crate::clients::transaction::Queued;
use crate::clients::{ClientFlags, ClientKey, Origin};
use crate::engine::core::frame::Frame;
use crate::engine::core::unshardable::ScriptHome;
use crate::engine::host::Host;
use crate::engine::{Action, Conditions, Engine};
use crate::error::{self, Error, Result};
use crate::routing::ScriptRoutes;
use crate::scripts::declared::Declared;
use crate::scripts::{Sha, sha_text};
use crate::store::effects::Route;
use crate::store::footprints::Footprint;
use crate::table::Command;
use crate::table::request::Request;
use resp::{Args, Out, Protocol};
use script::{Answer, Function, Job, Kind, Running, Step};
use spec::Flags;
use std::collections::BTreeMap;

/// Nanoseconds after which a script lets the event loop do a round.
const SLICE_NS: u64 = 5_000_000;

/// Keys and arguments that need no memory of their own.
const FEW: usize = 8;

/// What a client asked to run.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Program<'a> {
    /// A cached script.
    Script(&'a Sha),
    /// A function of a library, by this name.
    Function(&'a [u8], Function, Declared),
}

/// How errors and statistics call what runs.
#[derive(Debug)]
pub(super) enum Name {
    Script(Sha),
    Function(Box<[u8]>),
}

impl Name {
    /// The SHA-1's digits, or the function's name.
    pub fn text(&self) -> Vec<u8> {
        match self {
            Self::Script(sha) => sha_text(sha).into_bytes(),
            Self::Function(name) => name.to_vec(),
        }
    }
}

/// One run.
#[derive(Debug)]
pub(super) struct Run {
    pub running: Running,
    kind: Kind,
    pub name: Name,
    /// The frame of the client that asked for it; its output is with the interpreter.
    pub caller: Frame,
    /// Bytes of output that were there before.
    pub reply_start: usize,
    command: &'static Command,
    /// Nothing may be written: `EVAL_RO`, `no-writes`.
    read_only: bool,
    allow_oom: bool,
    /// When it began there was no room below `maxmemory`.
    out_of_memory: bool,
    /// It has changed data, or has tried to: it can no longer be stopped halfway.
    pub wrote: bool,
    /// The size that the running transaction's effects may reach, bytes.
    effects_max: usize,
    /// What it may reach, in cluster mode.
    routes: Option<ScriptRoutes>,
    /// In a group, until the script is counted as one that shards would break.
    home: Option<ScriptHome>,
    began_ns: u64,
    pub standing: Standing,
    /// What it hears next.
    pub answer: Answer,
    /// There where a client debugs it.
    pub debugged: Option<Box<Debugged>>,
}

/// A run that has been put aside.
#[derive(Debug)]
pub(crate) struct Aside {
    pub(super) run: Run,
    /// The frame in which its commands run.
    own: Frame,
    pub(super) client: ClientKey,
    /// The time that the script sees: Unix milliseconds and microseconds.
    time: (i64, i64),
    /// What EXEC has still to run after it, and EXEC itself.
    rest: Option<(std::vec::IntoIter<Queued>, &'static Command)>,
    /// Whether the operator has been told that it is slow.
    told: bool,
    /// The client's connection has ended; the client is kept until the script has ended too.
    pub(super) gone: bool,
    /// The client wants no reply: its output is to end here.
    pub(super) unwanted_from: Option<usize>,
}

/// The scripts that have begun and not ended.
#[derive(Debug, Default)]
pub(crate) struct Runs {
    /// Where the output of the EXEC that runs begins, if its client wants none of it.
    pub(crate) unwanted_exec: Option<usize>,
    pub(crate) exec_start: ExecStart,
    /// The script that has been put aside, if any.
    pub(crate) aside: Option<Box<Aside>>,
    /// Scripts that are debugged on copies of the data, by their clients.
    pub(crate) copies: BTreeMap<ClientKey, Box<super::debug_copy::DebugCopy>>,
}

impl Runs {
    /// The client whose script has been put aside.
    pub(crate) fn aside_client(&self) -> Option<ClientKey> {
        self.aside.as_ref().map(|aside| aside.client)
    }

    /// A connection has ended: whether its client must be kept for its script.
    pub(crate) fn outlives(&mut self, client: ClientKey) -> bool {
        let aside = self.aside.as_mut().filter(|aside| aside.client == client);
        aside.is_some_and(|aside| {
            aside.gone = true;
            true
        })
    }

    /// Keeps what a transaction has still to run after the script that has just been put aside.
    pub(crate) fn keep_rest(&mut self, rest: std::vec::IntoIter<Queued>, exec: &'static Command) {
        if let Some(aside) = &mut self.aside {
            aside.rest = Some((rest, exec));
        }
    }

    /// The function that has been put aside: its name and when it began, on the engine's monotonic clock.
    pub(crate) fn running_function(&self) -> Option<(&[u8], u64)> {
        let run = &self.aside.as_ref()?.run;
        match &run.name {
            Name::Function(name) => Some((name, run.began_ns)),
            Name::Script(_) => None,
        }
    }
}

/// The most bytes of one script's writes, and the option that sets this limit.
#[inline]
fn effects_limit(config: &options::Config) -> (usize, &'static str) {
    let of_input = (config.client_query_buffer_limit.get() as usize, "client-query-buffer-limit");
    of_input.min((config.request_bytes_max(), "proto-max-request-len"))
}

impl Engine {
    /// Runs a script or a function for the running client, with the request's arguments from `first_key` on, `keys` of which are keys.
    pub(crate) fn run_program(
        &mut self,
        host: &mut dyn Host,
        program: Program<'_>,
        args: &Args,
        keys: (usize, usize),
        read_only: bool,
    ) -> Result {
        let mut run = self.begin_run(program, args, keys, read_only, None)?;
        if self.drive(host, &mut run) {
            return self.end_run(run);
        }
        self.put_aside(run, args);
        Ok(())
    }

    /// Begins what [`Engine::run_program`] runs, for a debugger where there is one.
    #[inline(always)]
    pub(super) fn begin_run(
        &mut self,
        program: Program<'_>,
        args: &Args,
        (first_key, keys): (usize, usize),
        read_only: bool,
        debugged: Option<Box<Debugged>>,
    ) -> Result<Run> {
        let (kind, function, declared, name): (Kind, Function, Option<Declared>, Name) = match program {
            Program::Script(sha) => {
                let (function, declared) = self.core.scripts.use_script(sha).ok_or(error::NO_SCRIPT)?;
                (Kind::Scripts, function, declared, Name::Script(*sha))
            }
            Program::Function(name, function, declared) => {
                (Kind::Functions, function, Some(declared), Name::Function(name.into()))
            }
        };
        if read_only && declared.is_some_and(|declared| !declared.has(Declared::NO_WRITES)) {
            return Err(Error::fixed("ERR Can not execute a script with write flag using *_ro command."));
        }
        let declares = |flag| declared.is_some_and(|declared| declared.has(flag));
        // A script without a shebang is older than the rule of one slot.
        let may_cross_slots = declared.is_none() || declares(Declared::ALLOW_CROSS_SLOT_KEYS);
        let routes = self.core.router().script_routes(args.get(first_key).filter(|_| keys > 0), may_cross_slots);
        let home = self.core.home_of_script(args.get(first_key).filter(|_| keys > 0));
        if routes.is_some() && declares(Declared::NO_CLUSTER) {
            return Err(Error::fixed("ERR Can not run script on cluster, 'no-cluster' flag is set."));
        }
        let command = self.core.clients.running.expect("a script runs in a command");
        let out_of_memory =
            self.core.conditions.any(Conditions::MEMORY) && !self.core.store.from_primary && !self.core.make_room();
        let given = args.iter_from(first_key);
        let (mut few, many): ([&[u8]; FEW], Vec<&[u8]>);
        let words = if given.len() <= FEW {
            few = [b""; FEW];
            let count = given.len();
            few.iter_mut().zip(given).for_each(|(place, word)| *place = word);
            &few[..count]
        } else {
            many = given.collect();
            &many
        };
        let (keys, words) = words.split_at(keys);

        let frozen_us = self.core.clock.time_us();
        let mut vm = self.core.scripts.take_vm(self.core.script_terms(), kind);
        let in_quorum = self.core.config.quorum_voters.get() > 0 || self.core.status.leads_quorum;
        vm.set_must_propagate(in_quorum && !self.core.store.from_primary);
        let (mut caller, own) = self.begin_script();
        let out = caller.take_out();
        let reply_start = out.buf.len();
        let job = Job::Call { function, keys, args: words };
        let run = Run {
            running: if debugged.is_some() { vm.start_debugged(job, out) } else { vm.start(job, out) },
            kind,
            name,
            caller,
            reply_start,
            command,
            read_only: read_only || declares(Declared::NO_WRITES),
            allow_oom: declares(Declared::ALLOW_OOM),
            out_of_memory,
            wrote: false,
            effects_max: self.core.store.propagation.pending_bytes().saturating_add(effects_limit(&self.core.config).0),
            routes,
            home,
            began_ns: self.core.clock.tick_ns,
            standing: Standing::InTime,
            answer: Answer::Go,
            debugged,
        };
        self.core.take_up(own);
        self.core.store.propagation.begin_transaction();
        self.core.clock.frozen_us = Some(frozen_us);
        Ok(run)
    }

    /// Lets a run go on until it ends; false where it has taken so long that others must be looked after.
    fn drive(&mut self, host: &mut dyn Host, run: &mut Run) -> bool {
        let slice_ends_ns = self.core.clock.now_ns().saturating_add(SLICE_NS);
        loop {
            match run.running.step(run.answer) {
                Step::Call => {
                    self.call_of_script(host, run);
                    if self.core.clock.tick_ns >= slice_ends_ns {
                        return false;
                    }
                }
                Step::MayRun => self.tell_rights(run),
                Step::Log(level) => self.log_of_script(run, level),
                Step::Pause if self.core.clock.now_ns() >= slice_ends_ns => return false,
                // Only a run that is debugged tells of itself, and `debugging.rs` drives it.
                Step::Pause | Step::Debug(_) => {}
                Step::Done => return true,
            }
        }
    }

    /// A script asks whether its caller may run a command.
    pub(super) fn tell_rights(&mut self, run: &mut Run) {
        let args = run.running.request();
        let named = match self.core.resolve(&args) {
            Ok(command) => Some(command),
            // It may be asked for without its arguments, but not for a subcommand that is none.
            Err((command, _)) => command.filter(|command| command.subcommands.is_empty() || args.len() == 1),
        };
        *run.running.reply() = match named {
            Some(command)
                if self.core.check_rights(self.core.clients.current, &Request::new(command, &args)).is_ok() =>
            {
                b"1".to_vec()
            }
            Some(_) => b"0".to_vec(),
            None => Vec::new(),
        };
    }

    pub(super) fn log_of_script(&mut self, run: &Run, level: i32) {
        let text = String::from_utf8_lossy(&run.running.request()[0]).into_owned();
        self.core.clients.actions.push_back(Action::Log(level as u8, text));
    }

    /// Runs a command that a script calls; false where it may not.
    #[inline(always)]
    pub(super) fn call_of_script(&mut self, host: &mut dyn Host, run: &mut Run) -> bool {
        self.core.out.buf.clear();
        self.core.out.protocol = run.running.protocol();
        if let Some(client) = self.core.clients.caller_mut() {
            client.traffic.commands += 1;
        }
        let args = run.running.request();
        let admitted = self.admit_from_script(run, &args).and_then(|request| match &mut run.routes {
            Some(routes) => match self.cluster.route_from_script(&self.core, routes, &request) {
                Ok(()) => Ok(request),
                Err(error) => Err((Some(request.command), error)),
            },
            None => Ok(request),
        });
        let may_run = match admitted {
            Ok(request) => {
                run.wrote |= request.command.flags.has(Flags::WRITE);
                run.home.take_if(|home| self.core.note_call_of_script(*home, request.command, request.args));
                // What the script did before is not the command's time.
                self.core.clock.restart_tick();
                let destinations = run.running.destinations();
                self.core.store.propagation.route = match (destinations.replicas, destinations.aof) {
                    (true, _) => Route::Stream,
                    (false, true) => Route::Local,
                    (false, false) => Route::Nowhere,
                };
                self.call(host, &request);
                self.core.store.propagation.route = Route::Stream;
                if self.core.out.take_cut() {
                    self.core.out.buf = Vec::new();
                    self.core.fail(&Error::fixed("ERR not enough memory for the reply to this command"));
                }
                true
            }
            Err((command, error)) => {
                if let Some(command) = command {
                    self.core.stats.commands[usize::from(command.index)].rejected += 1;
                }
                // In a cluster, the refusal may show that a key is missing.
                self.core.store.footprints.note(Footprint::Unknown);
                self.core.fail(&error);
                false
            }
        };
        std::mem::swap(run.running.reply(), &mut self.core.out.buf);
        may_run
    }

    /// Whether a script may call a command now.
    fn admit_from_script<'a>(
        &mut self,
        run: &Run,
        args: &'a Args<'a>,
    ) -> std::result::Result<Request<'a>, (Option<&'static Command>, Error)> {
        let command = self.core.resolve(args).map_err(|(command, _)| {
            let text = match command {
                None => "ERR Unknown Redis command called from script",
                Some(_) => "ERR Wrong number of args calling Redis command from script",
            };
            (command, Error::fixed(text))
        })?;
        let refuse = |error| Err((Some(command), error));
        let flags = command.flags;
        if flags.has(Flags::NOSCRIPT) && !self.core.scripts.may_call_all {
            return refuse(Error::fixed("ERR This Redis command is not allowed from script"));
        }
        let obeyed = self.core.store.from_primary;
        if self.core.conditions.any(Conditions::STALE) && !obeyed && !flags.has(Flags::STALE) {
            return refuse(Error::fixed("ERR Can not execute the command on a stale replica"));
        }
        let request = Request::new(command, args);
        if let Err(denial) = self.core.check_rights(self.core.clients.current, &request) {
            let syntax_error = self.syntax_error(&request, denial);
            return refuse(syntax_error.unwrap_or_else(|| self.core.refuse_right(&request, denial)));
        }
        if run.read_only && flags.any(Flags::WRITE | Flags::MAY_REPLICATE) {
            return refuse(Error::fixed("ERR Write commands are not allowed from read-only scripts."));
        }
        // Effects stay in memory until the script ends, however little data they leave behind. Replicas have the same limit.
        if !obeyed
            && flags.any(Flags::WRITE | Flags::MAY_REPLICATE)
            && self.core.store.propagation.pending_bytes() > run.effects_max
        {
            let (_, option) = effects_limit(&self.core.config);
            return refuse(Error::new(format!("ERR not enough memory: the script's writes exceed {option}")));
        }
        // Who has begun to write must be able to end it.
        if obeyed || run.wrote {
            return Ok(request);
        }
        if (flags.has(Flags::WRITE) || self.relayed.is_committed_message(&self.core, command, args))
            && self.core.conditions.any(Conditions::READ_ONLY | Conditions::MISCONF | Conditions::FEW_REPLICAS)
        {
            for (gate, error) in [
                (Conditions::READ_ONLY, error::READ_ONLY),
                (Conditions::MISCONF, self.core.status.disk_error.clone()),
                (Conditions::FEW_REPLICAS, self.core.conditions.too_few_replicas()),
            ] {
                if self.core.conditions.any(gate) {
                    return refuse(error);
                }
            }
        }
        if let Some(error) = self.core.refusal_by_lock(command, flags) {
            return refuse(error);
        }
        if run.out_of_memory && !run.allow_oom && flags.has(Flags::DENYOOM) {
            return refuse(error::OOM);
        }
        Ok(request)
    }

    /// A run has ended: the caller's frame comes back, with the reply.
    fn end_run(&mut self, run: Run) -> Result {
        let Run { mut running, kind, name, caller, reply_start, wrote, .. } = run;
        let has_effects = self.core.store.propagation.end_transaction();
        self.core.clock.frozen_us = None;
        let failure = running.take_failure();
        let mut out = std::mem::take(running.out());
        let reply = out.buf.get(reply_start..).unwrap_or_default();
        let result = match failure {
            Some(failure) => {
                out.truncate(reply_start);
                let mut text = failure.text;
                if let Some((source, line)) = failure.place {
                    let end = format!(":{line}.");
                    text = [&text, &b" script: "[..], &name.text(), b", on ", &source, end.as_bytes()].concat();
                }
                Err(Error::new(text).counted_already(failure.counted))
            }
            // An error that is returned is the command's.
            None if reply.first() == Some(&b'-') => {
                let text = reply[1..reply.len() - 2].to_vec();
                out.truncate(reply_start);
                Err(Error::new(text).counted_already(running.uncounted().next().is_none()))
            }
            None => {
                for code in running.uncounted() {
                    self.core.stats.count_error(code);
                }
                Ok(())
            }
        };
        self.core.scripts.give_vm(kind, running.finish());
        let messages = std::mem::take(&mut self.core.clients.deferred.buf);
        self.core.take_up(caller);
        self.core.out = out;
        self.core.clients.deferred.buf.extend_from_slice(&messages);

        // The reply of a script without effects waits for no commit, so the end of the stream may never survive.
        if wrote
            && has_effects
            && let Some(client) = self.core.clients.caller_mut()
        {
            client.write_offset = self.core.store.propagation.end_offset;
        }
        result
    }

    /// The run waits until the event loop has done a round; its client waits with it.
    pub(super) fn put_aside(&mut self, mut run: Run, args: &Args) {
        let client = self.core.clients.current;
        let time = (self.core.store.now_ms, self.core.clock.frozen_us.take().unwrap_or_default());
        let own = self.core.lay_down();
        // The caller's frame stays with the run; until the command returns, one like it is here.
        let protocol = run.running.out().protocol;
        self.core.take_up(run.caller.nested(run.caller.origin(), Out::new(protocol)));
        self.core.block_for_script(args);
        self.core.conditions.set(Conditions::SCRIPT, true);
        let unwanted = self.core.clients[client]
            .flags
            .any(ClientFlags::REPLY_OFF | ClientFlags::REPLY_SKIP | ClientFlags::PRIMARY);
        let reply_start = match run.caller.origin() {
            Origin::Transaction => self.runs.unwanted_exec.unwrap_or(run.reply_start),
            Origin::Client | Origin::Script => run.reply_start,
        };
        let unwanted_from = unwanted.then_some(reply_start);
        let aside = Aside { run, own, client, time, rest: None, told: false, gone: false, unwanted_from };
        self.runs.aside = Some(Box::new(aside));
    }

    /// Whose script has been put aside.
    pub fn client_of_script(&self) -> Option<ClientKey> {
        self.runs.aside.as_ref().map(|aside| aside.client)
    }

    /// The error for those who want something while a script runs too long; nothing as long as they may just wait.
    pub fn busy(&self) -> Option<Error> {
        let run = &self.runs.aside.as_ref()?.run;
        self.is_slow(run).then(|| busy_with(run.kind))
    }

    /// Shows MONITOR a command that calls others, before these.
    pub(crate) fn show_monitors(&mut self, args: &Args) {
        if self.core.conditions.any(Conditions::MONITORED)
            && let Some(command) = self.core.clients.running
        {
            self.core.feed_monitors(command, args);
        }
    }

    /// Goes on with the script that was put aside.
    pub fn resume_script(&mut self, host: &mut dyn Host) {
        if !self.runs.copies.is_empty() {
            self.go_on_with_copies(host);
        }
        let Some(mut aside) = self.runs.aside.take() else { return };
        if !aside.told && self.is_slow(&aside.run) {
            aside.told = true;
            self.tell_of_slow_run(&aside.run);
        }
        self.apply_time_limit(&mut aside);
        if aside.run.standing == Standing::Abandoned || !self.may_go_on(&mut aside) {
            self.runs.aside = Some(aside);
            return;
        }
        let Aside { mut run, own, client, mut time, mut rest, told, gone, unwanted_from } = *aside;
        if told && run.debugged.is_none() {
            // A script that runs too long may wait for a time that never comes while its clock stands still. So `TIME` moves
            // on, but keys still must not expire between two of its commands.
            time.1 = self.core.clock.time_us();
        }
        let mark = self.core.store.propagation.mark();
        let outer = self.core.lay_down();
        let outer_ms = self.core.store.now_ms;
        self.core.take_up(own);
        self.core.store.set_time(time.0);
        self.core.clock.frozen_us = Some(time.1);
        let has_ended = match run.debugged {
            None => self.drive(host, &mut run),
            Some(_) => self.drive_debugged(host, &mut run, client),
        };
        if !has_ended {
            self.core.clock.frozen_us = None;
            let own = self.core.lay_down();
            self.core.take_up(outer);
            self.core.store.set_time(outer_ms);
            self.runs.aside = Some(Box::new(Aside { run, own, client, time, rest, told, gone, unwanted_from }));
            return;
        }
        let was_debugged = run.debugged.is_some();
        // A person's time is not the command's.
        let began_ns = if was_debugged { self.core.clock.now_ns() } else { run.began_ns };
        let (command, reply_start) = (run.command, run.reply_start);
        self.core.conditions.set(Conditions::SCRIPT, false);
        let result = self.end_run(run);
        if let Err(error) = &result {
            self.core.fail(error);
        }
        self.core.store.set_time(outer_ms);
        self.command_ended_late(command, began_ns, result.is_err());
        if let Some((queued, exec)) = rest.take() {
            if !self.run_queued(host, queued, exec) {
                // Another script of the transaction was put aside: the reply so far is with it.
                if let Some(aside) = &mut self.runs.aside {
                    (aside.gone, aside.unwanted_from) = (gone, unwanted_from);
                }
                self.core.take_up(outer);
                return;
            }
            self.command_ended_late(exec, began_ns, false);
        }
        self.core.count_resumed_for_slot(began_ns, reply_start);
        self.end_late(client, outer, unwanted_from);
        self.core.write_late_receipt(client, mark);
        if was_debugged {
            self.core.clients.close_after_reply(client);
        }
        if gone {
            self.remove_client(client);
        }
        if self.core.store.has_ready() {
            self.serve_blocked(host);
        }
    }

    /// A command has ended that began in an earlier round.
    fn command_ended_late(&mut self, command: &'static Command, began_ns: u64, failed: bool) {
        let took_ns = self.core.clock.now_ns().saturating_sub(began_ns);
        self.core.stats.command_ran(command.index, took_ns, failed);
        if took_ns >= self.core.stats.slow_ns
            && let Some(request) = self.core.blocking.request_of(self.core.clients.current).cloned()
        {
            self.core.stats.command_was_slow(
                command,
                &request.args(),
                took_ns,
                self.core.store.now_ms / 1000,
                &self.core.clients,
                &self.core.config,
            );
        }
    }

    /// The client of a script that was put aside gets its reply, and goes on.
    fn end_late(&mut self, key: ClientKey, outer: Frame, unwanted_from: Option<usize>) {
        let mut reply = std::mem::take(&mut self.core.out);
        let db = self.core.store.db;
        reply.truncate(unwanted_from.unwrap_or(usize::MAX));
        reply.buf.append(&mut self.core.clients.deferred.buf);
        self.core.take_up(outer);
        let Some(client) = self.core.clients.get_mut(key) else { return };
        client.db = db;
        client.flags.set(ClientFlags::REPLY_SKIP, false);
        // Messages that came meanwhile may have been sent: the reply follows them.
        client.out.protocol = reply.protocol;
        client.out.append(reply);
        if !std::mem::replace(&mut client.in_dirty_list, true) {
            self.core.clients.dirty.push(key);
        }
        // Whoever has waited comes first: the next request of this one may be a script, too.
        self.core.clients.actions.push_back(Action::ResumePostponed);
        self.core.blocking.unblock(&mut self.core.store, &mut self.core.clients, key);
    }

    pub(super) fn ran_ms(&self, run: &Run) -> u64 {
        self.core.clock.now_ns().saturating_sub(run.began_ns) / 1_000_000
    }

    /// Whether a run has taken longer than `busy-reply-threshold`.
    fn is_slow(&self, run: &Run) -> bool {
        let threshold_ms = self.core.config.lua_time_limit.get();
        threshold_ms > 0 && self.ran_ms(run) >= threshold_ms as u64
    }

    fn tell_of_slow_run(&mut self, run: &Run) {
        let ran_ms = self.ran_ms(run);
        let command = match run.kind {
            Kind::Scripts => "SCRIPT KILL",
            Kind::Functions => "FUNCTION KILL",
        };
        let text = run.name.text();
        let name = String::from_utf8_lossy(&text);
        self.core.clients.actions.push_back(Action::Warn(format!(
            "Slow script detected: still in execution after {ran_ms} milliseconds. You can try killing the script using the {command} command. Script name is: {name}."
        )));
        // Clients that have waited until now are told.
        self.core.clients.actions.push_back(Action::ResumePostponed);
    }

    /// `SCRIPT KILL` and `FUNCTION KILL`.
    pub(crate) fn kill_script(&mut self, kind: Kind) -> Result {
        let Some(aside) = &mut self.runs.aside else {
            return Err(Error::fixed("NOTBUSY No scripts in execution right now."));
        };
        if self.core.clients.get(aside.client).is_some_and(|client| client.flags.any(ClientFlags::PRIMARY)) {
            return Err(Error::fixed(
                "UNKILLABLE The busy script was sent by a master instance in the context of replication and cannot be killed.",
            ));
        }
        if aside.run.wrote {
            return Err(Error::fixed(
                "UNKILLABLE Sorry the script already executed write commands against the dataset. You can either wait the script termination or kill the server in a hard way using the SHUTDOWN NOSAVE command.",
            ));
        }
        if aside.run.kind != kind {
            return Err(busy_with(aside.run.kind));
        }
        aside.run.answer = Answer::Kill("Script killed by user with SCRIPT KILL...");
        Ok(())
    }

    /// The frames of the caller, which is laid down, and of the commands that a script calls for it.
    fn begin_script(&mut self) -> (Frame, Frame) {
        let caller = self.core.lay_down();
        // The reply of a command becomes values of the script: a larger one would find no room there.
        let own = caller.nested(Origin::Script, Out::with_max(Protocol::V2, self.core.script_terms().memory_max));
        (caller, own)
    }
}

/// What is said to others while such a program runs too long.
pub(crate) fn busy_with(kind: Kind) -> Error {
    Error::fixed(match kind {
        Kind::Scripts => "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.",
        Kind::Functions => "BUSY Redis is busy running a script. You can only call FUNCTION KILL or SHUTDOWN NOSAVE.",
    })
}
