//! A sentinel's process: drives the state machine of the crate `sentinel` with real sockets, files, processes and clocks.
//!
//! ```text
//!   links: replies, open, closed ─┐                     ┌─► connect, send, close     (links)
//!   clients: SENTINEL, PUBLISH … ─┼─► Sentinel::handle ─┼─► answers, Pub/Sub, log
//!   threads: saved, resolved …   ─┤                     └─► save, resolve, scripts   (threads)
//!   the clock ────────────────────┘
//! ```
//!
//! A sentinel uses the same event loop, connections and engine as a server, with its own command table and empty
//! databases. They provide clients, Pub/Sub, AUTH, INFO and so on. Actions run in order. Slow work runs on a thread,
//! which reports to the event loop.

mod links;
mod scripts;
mod setup;

pub use setup::read as read_setup;

use crate::dispatch::Context;
use crate::os::clock;
use crate::os::dialer;
use crate::os::log::{self, Level, log};
use crate::os::worker::{self, LoopHandle};
use ::sentinel::{Action, ClientId, Event, LogLevel, Millis, Reply, SaveId, ScriptId, Sentinel};
use datafiles::mounted;
use engine::clients::ClientKey;
use engine::engine::Engine;
use engine::error::Result;
use net::{ConnId, DataSlot};
use options::values;
use resp::{Args, Out};
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::path::{Path, PathBuf};

/// The clock starts here, so that "long ago" is distinct from "never".
const CLOCK_START_MS: u64 = 1_000_000;
/// How often password files are read.
const PASSWORDS_MS: u64 = 1000;
/// Links that open within this many milliseconds share one read of the password files.
const LOGINS_MS: u64 = 50;

/// The state machine and its I/O.
#[derive(Debug)]
pub struct Driver {
    machine: Sentinel,
    /// Actions that the state machine has requested and that have not run yet.
    todo: VecDeque<Action>,
    links: links::Links,
    /// Clients that wait for an answer, by their IDs in the state machine.
    waiting: BTreeMap<u64, ClientKey>,
    scripts: BTreeMap<ScriptId, scripts::Script>,
    /// The configuration file.
    file: PathBuf,
    /// When the password files were last read.
    passwords_read_ms: u64,
}

/// Writes the configuration file, and returns the result as an event.
fn saved(save: SaveId, file: &Path, dir: &Path, text: &[u8]) -> Event {
    let error = mounted::check_own().and_then(|()| datafiles::files::replace_or_overwrite(file, text, dir)).err();
    let error = error.map(|e| format!("{}: {e}.{}", file.display(), datafiles::files::cure(dir, &e)));
    Event::Saved { save, error }
}

/// The current time on the state machine's clock.
fn now() -> Millis {
    Millis { monotonic: CLOCK_START_MS + clock::monotonic_ns() / 1_000_000, wall: clock::unix_ms() }
}

impl Driver {
    /// A driver for this machine, whose configuration is kept in `file`, and whose working directory will be `dir`.
    pub fn new(machine: Sentinel, file: &Path, dir: &Path) -> Self {
        let mut driver = Self {
            machine,
            todo: VecDeque::new(),
            links: links::Links::default(),
            waiting: BTreeMap::new(),
            scripts: BTreeMap::new(),
            file: file.to_owned(),
            passwords_read_ms: 0,
        };
        driver.collect();
        driver.save_first(dir);
        driver
    }

    /// A new sentinel saves its ID before any client can ask for it.
    fn save_first(&mut self, dir: &Path) {
        let is_save = |action: &Action| matches!(action, Action::Save { .. });
        let at = self.todo.iter().position(is_save);
        if let Some(Action::Save { save, text }) = at.and_then(|at| self.todo.remove(at)) {
            self.handle(saved(save, &self.file, dir, &text));
        }
    }

    fn collect(&mut self) {
        while let Some(action) = self.machine.poll_action() {
            self.todo.push_back(action);
        }
    }

    /// Passes an event to the state machine.
    fn handle(&mut self, event: Event) {
        self.machine.handle(now(), event);
        self.collect();
    }

    /// Reports the password files to the state machine, unless that was done within `age_ms`.
    fn read_passwords(&mut self, age_ms: u64) {
        let now_ms = now().monotonic;
        if now_ms < self.passwords_read_ms + age_ms {
            return;
        }
        self.passwords_read_ms = now_ms;
        let paths = self.machine.password_files();
        if paths.is_empty() {
            return;
        }
        let mut passwords = BTreeMap::new();
        for path in paths {
            if let Some(password) = crate::config::password_in(path) {
                passwords.insert(path.to_owned(), password);
            }
        }
        self.handle(Event::Passwords(passwords));
    }

    /// Milliseconds until the state machine's next deadline.
    pub fn wakes_in_ms(&self) -> i64 {
        self.machine.next_deadline().saturating_sub(now().monotonic).min(1000) as i64
    }

    /// The state machine, to read from.
    pub fn machine(&self) -> &Sentinel {
        &self.machine
    }

    /// Runs a client's `SENTINEL`, `PUBLISH` or `ROLE` command.
    pub fn command(&mut self, engine: &mut Engine, args: &Args) -> Result {
        let id = ClientId(engine.core.client().id);
        self.handle(Event::Command { client: id, args: args.iter().map(<[u8]>::to_vec).collect() });
        // The command may have named another password file. The links that it has closed need the new password when they reconnect.
        if self.todo.iter().any(|action| matches!(action, Action::Save { .. } | Action::Close { .. })) {
            self.read_passwords(0);
        }
        let at = self.todo.iter().position(|action| matches!(action, Action::Answer { client, .. } if *client == id));
        match at.and_then(|at| self.todo.remove(at)) {
            Some(Action::Answer { reply, .. }) => {
                if let Reply::Error(text) = &reply {
                    engine.stats_mut().count_error(text.split(|b| *b == b' ').next().unwrap_or_default());
                }
                write_reply(engine.core.out(), &reply);
            }
            _ => {
                self.waiting.insert(id.0, engine.core.current());
                engine.core.block_for_answer(args);
            }
        }
        Ok(())
    }

    /// Handles a thread's report.
    pub fn report(&mut self, event: Event) {
        if let Event::ScriptEnded { script, .. } = &event {
            self.scripts.remove(script);
        }
        self.handle(event);
    }

    /// The client with this number is gone.
    pub fn client_gone(&mut self, number: u64) {
        if self.waiting.remove(&number).is_some() {
            self.handle(Event::ClientGone { client: ClientId(number) });
        }
    }

    /// Handles the result of connecting a link.
    pub fn connected(&mut self, cx: &mut Context, id: ConnId, result: io::Result<()>) {
        self.read_passwords(LOGINS_MS);
        if let Some(event) = self.links.connected(cx, id, result) {
            self.handle(event);
        }
    }

    /// Bytes have arrived on a link.
    pub fn received(&mut self, cx: &mut Context, id: ConnId, slot: DataSlot) {
        let failure = self.links.received(cx, id, slot, |reply| self.machine.handle(now(), reply));
        self.collect();
        if let Some(event) = failure {
            self.handle(event);
        }
    }

    /// A send on a link has completed.
    pub fn sent(&mut self, cx: &mut Context, id: ConnId) {
        self.links.flush(cx, id);
    }

    /// The peer has closed a link, or it broke.
    pub fn lost(&mut self, cx: &mut Context, id: ConnId, error: Option<io::Error>) {
        if let Some(event) = self.links.lost(cx, id, error) {
            self.handle(event);
        }
    }

    /// Each round: runs the timers that are due, and does everything that the state machine asks for.
    pub fn run(&mut self, cx: &mut Context, threads: &LoopHandle<Event>) {
        self.read_passwords(PASSWORDS_MS);
        if self.wakes_in_ms() == 0 {
            self.handle(Event::Tick);
        }
        while let Some(action) = self.todo.pop_front() {
            if let Some(failure) = self.act(cx, threads, action) {
                self.handle(failure);
            }
        }
    }

    /// Runs one action. Returns an event if a link fails immediately.
    fn act(&mut self, cx: &mut Context, threads: &LoopHandle<Event>, action: Action) -> Option<Event> {
        match action {
            Action::Connect { link, host, address, port } => {
                return self.links.open(cx, link, &host, (address, port).into());
            }
            Action::Send { link, args } => return self.links.send(cx, link, &args),
            Action::Close { link } => self.links.close(cx, link),
            Action::Save { save, text } => {
                let file = self.file.clone();
                // The state machine preserves other lines as they are, but the user lines come from the engine.
                let text = options::rewrite_users(&text, cx.engine.config(), &cx.engine.acl().users);
                in_background(threads, move |_| saved(save, &file, Path::new("."), &text));
            }
            Action::Answer { client, reply } => {
                let key = self.waiting.remove(&client.0)?;
                cx.engine.core.answer(key, |out| write_reply(out, &reply));
            }
            Action::Emit { level, name, text } => {
                write_log(level, format!("{name} {text}").trim_end());
                if level > LogLevel::Debug {
                    cx.engine.core.publish(name.as_bytes(), text.as_bytes());
                }
            }
            Action::Log { level, text } => write_log(level, &text),
            Action::SetLogLevel(level) => {
                cx.engine.config_mut().loglevel = log_setting(level);
                log::set_level(cx.engine.config().loglevel);
            }
            Action::RunScript { script: id, argv } => {
                let script = scripts::Script::default();
                self.scripts.insert(id, script.clone());
                in_background(threads, move |threads| script.run(id, &argv, threads));
            }
            Action::KillScript { script } => self.scripts.get(&script)?.kill(),
            Action::Resolve { name } => in_background(threads, move |_| {
                let found = dialer::look_up_host(&name);
                let found = found.inspect_err(|error| log!(Verbose, "Failed to resolve hostname '{name}': {error}"));
                Event::Resolved { addresses: found.unwrap_or_default(), name }
            }),
            Action::CheckExecutable { path } => in_background(threads, move |_| {
                let executable = setup::is_executable(&path);
                Event::Executable { path, executable }
            }),
            Action::Exit { status } => std::process::exit(status),
        }
        None
    }
}

fn write_reply(out: &mut Out, reply: &Reply) {
    match reply {
        Reply::Status(text) => out.simple(&String::from_utf8_lossy(text)),
        Reply::Error(text) => out.error(text),
        Reply::Int(n) => out.int(*n),
        Reply::Bulk(bytes) => out.bulk(bytes),
        Reply::Null => out.null(),
        Reply::NullArray => out.null_array(),
        Reply::Array(values) => {
            out.array(values.len());
            values.iter().for_each(|value| write_reply(out, value));
        }
        Reply::Map(pairs) => {
            out.map(pairs.len());
            for (name, value) in pairs {
                write_reply(out, name);
                write_reply(out, value);
            }
        }
    }
}

fn write_log(level: LogLevel, line: &str) {
    match level {
        LogLevel::Debug => log::write(Level::Debug, line),
        LogLevel::Verbose => log::write(Level::Verbose, line),
        LogLevel::Notice => log::write(Level::Notice, line),
        LogLevel::Warning => log::write(Level::Warning, line),
        LogLevel::Nothing => {}
    }
}

/// Does slow work on a thread, and reports its result.
fn in_background(threads: &LoopHandle<Event>, work: impl FnOnce(&LoopHandle<Event>) -> Event + Send + 'static) {
    let threads = threads.clone();
    // Without the result the sentinel would wait forever, and never vote.
    if let Err(error) = worker::run("rk-sentinel", move || threads.send(work(&threads)), || std::process::abort()) {
        log!(Warning, "Can't start a thread: {error}");
        std::process::abort();
    }
}

/// The `loglevel` value for this level.
fn log_setting(level: LogLevel) -> values::LogLevel {
    match level {
        LogLevel::Debug => values::LogLevel::Debug,
        LogLevel::Verbose => values::LogLevel::Verbose,
        LogLevel::Notice => values::LogLevel::Notice,
        LogLevel::Warning => values::LogLevel::Warning,
        LogLevel::Nothing => values::LogLevel::Nothing,
    }
}
