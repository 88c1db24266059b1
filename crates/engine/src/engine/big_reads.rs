//! Big reads: a command with the flag `BIG_READ` that would visit more than `big-read-threshold` elements runs on a worker.
//!
//! ```text
//!   event loop   the handler looks its keys up, and hands over ─► a snapshot ─► … other commands … ─► finish_big_read: the reply
//!   worker                                                        BigRead::run: the same handler ─┘
//! ```
//! The first run of the handler has all effects of a read: expiry, hits and misses, accesses, tracking and errors. The second has none,
//! and gives the reply of the first one's moment. The client is blocked meanwhile, so its replies keep their order.
//!
//! Each moment that a snapshot holds can cost a copy of the data. So while all workers are busy, a read joins their queue only if nothing
//! was written since the last snapshot. Otherwise it is postponed before it has any effect, and is admitted anew when a worker is free.

use crate::clients::action::Action;
use crate::clients::big_reads::{Cancel, Waiting};
use crate::clients::{ClientFlags, ClientKey, Clients, Kept};
use crate::commands::Call;
use crate::engine::core::{Conditions, Core, ReadHandler};
use crate::error::Error;
use crate::store::{Reader, Store};
use crate::table::Command;
use crate::table::request::Request;
use base::rng::Rng;
use keyspace::{Frozen, Limits};
use options::Config;
use resp::{Out, Protocol};
use spec::Flags;

/// `Out` leaves a string out if it and this many bytes for its header do not fit.
const HEADER_BYTES_MAX: usize = 32;

const WORKER_FAILED: Error = Error::fixed("ERR the thread that ran this read has failed");

/// Names one big read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadId {
    /// The client that has asked for it.
    pub client: ClientKey,
    number: u64,
}

/// A limit for which a client is closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// The hard limit of `client-output-buffer-limit`.
    Output,
    /// `maxmemory-clients`.
    ClientMemory,
}

/// Why a big read has no reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unanswered {
    /// The reply alone would exceed this limit.
    Exceeds(Limit),
    /// Nobody waits for the reply.
    Cancelled,
    /// The worker has ended.
    WorkerFailed,
}

/// What the server has to do after [`Workers::finish_big_read`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finish {
    /// Send the client its output, and continue with its next request.
    Send,
    /// Close the client for this limit.
    Close(Limit),
    /// Nothing, because the client no longer waits.
    Nothing,
}

/// The work of a big read, for any thread. It holds a snapshot, so dropping it may take long.
#[derive(Debug)]
pub struct BigRead {
    id: ReadId,
    data: Frozen,
    task: Task,
    /// The length above which the reply is not built, and the limit that it comes from.
    reply_max: Option<(usize, Limit)>,
}

/// All that a handler uses besides the data.
#[derive(Debug)]
struct Task {
    command: &'static Command,
    handler: ReadHandler,
    request: Kept,
    protocol: Protocol,
    now_ms: i64,
    limits: Limits,
    config: Config,
    cancel: Cancel,
}

impl Task {
    fn run(&self, store: &mut Store, reply_bytes_max: usize) -> Out {
        let (mut out, mut clients, mut rng) =
            (Out::with_max(self.protocol, reply_bytes_max), Clients::new(0), Rng::new(0));
        (clients.running, clients.big_reads.cancel) = (Some(self.command), self.cancel.clone());
        let mut call = Call::new(Reader::new(store), &mut out, &self.config, &mut rng, &mut clients);
        let result = (self.handler)(&mut call, &self.request.args());
        assert!(result.is_ok(), "{:?} hands over only after all its checks", self.command);
        out
    }

    fn empty_store(&self) -> Store {
        Store::for_snapshot(self.now_ms, self.limits)
    }
}

impl BigRead {
    /// The name for [`Workers::finish_big_read`].
    pub fn id(&self) -> ReadId {
        self.id
    }

    /// Whether its client no longer waits.
    pub fn is_cancelled(&self) -> bool {
        self.task.cancel.is_cancelled()
    }

    /// Builds the reply.
    ///
    /// # Errors
    /// If the reply is too long or not wanted.
    pub fn run(&mut self) -> Result<Out, Unanswered> {
        let mut store = self.task.empty_store();
        std::mem::swap(&mut store.keyspace, self.data.keyspace_mut());
        let bytes_max = self.reply_max.map_or(usize::MAX, |(bytes, _)| bytes.saturating_add(HEADER_BYTES_MAX));
        let out = self.task.run(&mut store, bytes_max);
        drop(store.keyspace.take_trash());
        std::mem::swap(&mut store.keyspace, self.data.keyspace_mut());
        match self.reply_max {
            _ if self.is_cancelled() => Err(Unanswered::Cancelled),
            Some((_, limit)) if out.is_cut() => Err(Unanswered::Exceeds(limit)),
            Some(_) | None => Ok(out),
        }
    }
}

/// The engine's side of the workers.
#[derive(Debug, Default)]
pub struct Workers {
    /// How many big reads run at once. With 0, whoever drives the engine runs none.
    count: usize,
    /// The count of changes when the last snapshot was taken.
    changes_at_snapshot: u64,
    /// The reads that the server has not taken yet.
    admitted: Vec<BigRead>,
    last_number: u64,
    /// How long the handler of the last command that waits has run. As an argument of [`Workers::admit_big_read`], the value would
    /// have to be kept through every request.
    admission_ns: u64,
}

impl Workers {
    /// From now on big reads are left to the caller, who takes them with [`Workers::take_big_reads`] and runs so many at once.
    pub fn enable_big_reads(&mut self, core: &mut Core, workers: usize) {
        self.count = workers;
        core.clients.big_reads.has_workers = workers > 0;
        core.clients.big_reads.apply_config(&core.config);
    }

    /// Whether [`Workers::take_big_reads`] has any.
    #[inline]
    pub fn has_big_reads(&self) -> bool {
        !self.admitted.is_empty()
    }

    /// The reads that were admitted since the last call, oldest first.
    pub fn take_big_reads(&mut self) -> Vec<BigRead> {
        std::mem::take(&mut self.admitted)
    }

    /// While all workers are busy: whether a request is a big read that would hold a further moment of the data, and so has to wait.
    pub(super) fn postpones_big_read(&self, core: &mut Core, request: &Request) -> bool {
        let &Request { command, args, .. } = request;
        if !command.flags.has(Flags::BIG_READ) {
            return false;
        }
        let key = core.clients.current;
        core.clients.big_reads.postponed.remove(&key);
        if core.stats.dirty == self.changes_at_snapshot {
            return false;
        }
        let handler = core.read_handler(command);
        let mut out = Out::new(core.out.protocol);
        let is_big = core.clients.would_hand_over(|clients| {
            // A request with an error is not big, and gets that error when it runs.
            _ = core
                .store
                .peek(|data| handler(&mut Call::new(data, &mut out, &core.config, &mut core.rng, clients), args));
        });
        if is_big {
            core.clients.big_reads.postponed.insert(key);
        }
        is_big
    }

    /// Notes whether a worker is free. If so, the postponed reads try again, all at one moment of the data.
    fn note_waiting_reads(&self, core: &mut Core) {
        let reads = &mut core.clients.big_reads;
        let is_busy = reads.waiting.len() >= self.count;
        core.conditions.set(Conditions::BUSY_WORKERS, is_busy);
        if !is_busy && !std::mem::take(&mut reads.postponed).is_empty() {
            core.clients.actions.push_back(Action::ResumePostponed);
        }
    }

    /// The handler of a command that waits has run for this long.
    #[inline]
    pub(super) fn note_admission(&mut self, took_ns: u64) {
        self.admission_ns = took_ns;
    }

    /// Takes the snapshot for the running command, whose handler has handed over.
    #[cold]
    pub(super) fn admit_big_read(&mut self, core: &mut Core, request: &Request) {
        let admission_ns = self.admission_ns;
        let &Request { command, args, .. } = request;
        let keyspace = &core.store.keyspace;
        let db = core.store.db;
        let data = if command.spec.keys.is_empty() {
            keyspace.freeze(db)
        } else {
            keyspace.freeze_keys(db, request.keys().iter().map(|key| &args[key.at]))
        };
        self.last_number += 1;
        let id = ReadId { client: core.clients.current, number: self.last_number };
        let (request, cancel) = (Kept::new(args), Cancel::new());
        let task = task(core, command, request.clone(), core.out.protocol, cancel.clone());
        self.admitted.push(BigRead { id, data, task, reply_max: reply_max(core) });
        let mut later = Out::new(core.out.protocol);
        later.buf.append(&mut core.clients.deferred.buf);
        let waiting = Waiting { number: id.number, command, request, admission_ns, cancel, sent_ahead: None, later };
        core.clients.big_reads.waiting.insert(id.client, waiting);
        self.changes_at_snapshot = core.stats.dirty;
        self.note_waiting_reads(core);
        core.stats.big_reads += 1;
        core.clock.restart_tick();
    }

    /// Gives a client the outcome of its read, which took the worker `took_ns`. No client may be running.
    pub fn finish_big_read(
        &self,
        core: &mut Core,
        id: ReadId,
        outcome: Result<Out, Unanswered>,
        took_ns: u64,
    ) -> Finish {
        let key = id.client;
        if core.clients.big_reads.waiting.get(&key).is_none_or(|waiting| waiting.number != id.number) {
            return Finish::Nothing;
        }
        if core.clients[key].flags.any(ClientFlags::CLOSING | ClientFlags::CLOSE_AFTER_REPLY) {
            // An earlier reply may have been dropped, and the client would take this one for it.
            self.cancel_big_read(core, key);
            return Finish::Nothing;
        }
        let mut waiting = self.end_wait_for_worker(core, key).expect("the client waits");
        core.begin(key);
        let reply_start = core.out.len();
        let failed = outcome.is_err();
        let finish = write_big_reply(core, outcome, waiting.sent_ahead);
        count_big_read(core, &waiting, waiting.admission_ns + took_ns, failed, core.out.len() - reply_start);
        if finish == Finish::Send {
            if !waiting.later.is_empty() {
                core.out.append(std::mem::take(&mut waiting.later));
                core.clients.note_output(key);
            }
            core.end_linked_wait(key);
        }
        core.end();
        finish
    }

    /// Stops the read that a client waits for, if any. The client gets no reply to it, so it must be gone or ask another server.
    pub fn cancel_big_read(&self, core: &mut Core, key: ClientKey) {
        core.clients.big_reads.postponed.remove(&key);
        if let Some(waiting) = self.end_wait_for_worker(core, key) {
            core.stats.command_ran(waiting.command.index, waiting.admission_ns, false);
            core.stats.big_reads_cancelled += 1;
            core.clients.actions.push_back(Action::Resume(key));
        }
    }

    fn end_wait_for_worker(&self, core: &mut Core, key: ClientKey) -> Option<Waiting> {
        let waiting = core.clients.big_reads.waiting.remove(&key)?;
        let flags = &mut core.clients[key].flags;
        flags.set(ClientFlags::BLOCKED, false);
        flags.end_request();
        self.note_waiting_reads(core);
        Some(waiting)
    }
}

fn task(core: &Core, command: &'static Command, request: Kept, protocol: Protocol, cancel: Cancel) -> Task {
    let handler = core.read_handler(command);
    let now_ms = core.store.now_ms;
    let limits = core.store.limits;
    let config = core.config.clone();
    Task { command, handler, request, protocol, now_ms, limits, config, cancel }
}

/// The length above which one reply closes the running client, and the limit that does so.
fn reply_max(core: &Core) -> Option<(usize, Limit)> {
    let output = Some(core.clients.reply_cap(&core.config)).filter(|bytes| *bytes < usize::MAX);
    let memory = if core.clients.caller_has(ClientFlags::NO_EVICT) { None } else { core.clients.memory.limit };
    let budget = core.clients.client().is_in_budget().then(|| core.clients.budget().ceiling());
    let memory = memory.or(budget).filter(|bytes| *bytes < usize::MAX);
    let limits = [output.zip(Some(Limit::Output)), memory.zip(Some(Limit::ClientMemory))];
    limits.into_iter().flatten().min_by_key(|(bytes, _)| *bytes)
}

/// Gives a client the first byte of its reply, which is the same for any data. Returns false if it has that byte already.
///
/// A peer that has closed its connection looks like one that has only stopped sending, until it refuses a byte.
pub fn begin_big_reply(core: &mut Core, key: ClientKey) -> bool {
    let Some(waiting) = core.clients.big_reads.waiting.get(&key).filter(|waiting| waiting.sent_ahead.is_none()) else {
        return false;
    };
    let task = task(core, waiting.command, waiting.request.clone(), waiting.later.protocol, Cancel::default());
    let first = task.run(&mut task.empty_store(), usize::MAX).buf[0];
    core.clients.big_reads.waiting.get_mut(&key).expect("the client waits").sent_ahead = Some(first);
    core.clients[key].out.raw(&[first]);
    true
}

fn write_big_reply(core: &mut Core, outcome: Result<Out, Unanswered>, sent_ahead: Option<u8>) -> Finish {
    match (outcome, sent_ahead) {
        (Ok(reply), None) => core.out.append(reply),
        (Ok(mut reply), Some(first)) => {
            assert_eq!(
                reply.take_front(Some(1), Vec::new()).0,
                [first],
                "the type of a reply follows from its request"
            );
            core.out.append(reply);
        }
        (Err(Unanswered::Exceeds(limit)), _) => return Finish::Close(limit),
        (Err(Unanswered::Cancelled), _) => unreachable!("the read of a waiting client is not cancelled"),
        (Err(Unanswered::WorkerFailed), None) => core.fail(&WORKER_FAILED),
        (Err(Unanswered::WorkerFailed), Some(_)) => {
            core.close(core.clients.current);
            return Finish::Nothing;
        }
    }
    Finish::Send
}

/// Counts the read of the running client as one command.
fn count_big_read(core: &mut Core, waiting: &Waiting, took_ns: u64, failed: bool, reply_bytes: usize) {
    let command = waiting.command;
    let args = waiting.request.args();
    core.stats.command_ran(command.index, took_ns, failed);
    // Latency events are pauses of the server, and only the admission has paused it.
    let at_s = core.store.now_ms / 1000;
    core.stats.latency_event("command", at_s, waiting.admission_ns / 1_000_000);
    core.stats.log_if_slow(command, &args, took_ns, at_s, &core.clients, &core.config);
    core.count_late_reply_for_slot(command, &args, took_ns, reply_bytes);
}
