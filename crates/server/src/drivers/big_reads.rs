//! The workers that run big reads, and their queue. The engine bounds the queue: see `engine/src/engine/big_reads.rs`.

use crate::dispatch::{self, Context};
use crate::os::freer::{Freer, Size};
use crate::os::log::log;
use crate::os::worker::{self, LoopHandle};
use crate::os::{clock, process};
use bytes::Bytes;
use engine::engine::Engine;
use engine::engine::big_reads::{BigRead, Finish, Limit, ReadId, Unanswered};
use keyspace::memory::{Declared, ReplyBuffer};
use net::ConnId;
use resp::Out;
use std::collections::VecDeque;
use std::sync::mpsc::{SendError, Sender, channel};

/// The most workers, however many cores there are.
const WORKERS_MAX: usize = 4;
/// From this length on a reply is sent from the worker's buffer. The event loop copies a shorter one.
const SHARED_BYTES_MIN: usize = 64 << 10;

/// What a worker reports. It is named by its index.
pub enum WorkerEvent {
    /// The worker has ended its read.
    Done(usize, Box<Done>),
    /// The worker has panicked.
    Failed(usize),
}

/// A read that has ended.
pub struct Done {
    id: ReadId,
    outcome: Result<Out, Unanswered>,
    took_ns: u64,
}

/// A worker's buffer, which the thread `rk-free` frees when it has been sent. Returning 30 MB to the system takes milliseconds.
struct Reply(Option<ReplyBuffer>, Freer);

impl AsRef<[u8]> for Reply {
    fn as_ref(&self) -> &[u8] {
        self.0.as_ref().map_or(&[], AsRef::as_ref)
    }
}

impl Drop for Reply {
    fn drop(&mut self) {
        self.1.free(self.0.take(), Size::default());
    }
}

/// Runs a read on the calling thread.
fn run(mut read: BigRead, freer: &Freer) -> Done {
    let (id, began_ns) = (read.id(), clock::monotonic_ns());
    let outcome = read.run().map(|out| {
        if out.buf.len() < SHARED_BYTES_MIN {
            return out;
        }
        Out::of_shared(out.protocol, Bytes::from_owner(Reply(Some(ReplyBuffer::new(out.buf)), freer.clone())))
    });
    let took_ns = clock::monotonic_ns().saturating_sub(began_ns);
    // After a `FLUSHALL` the snapshot may be the last holder of a whole database.
    freer.free(read, Size::default());
    Done { id, outcome, took_ns }
}

/// One thread, which starts with its first read.
#[derive(Default)]
struct Worker {
    reads: Option<Sender<BigRead>>,
    running: Option<ReadId>,
}

/// The workers, and the reads that wait for one.
pub struct BigReads {
    workers: Vec<Worker>,
    queue: VecDeque<BigRead>,
    done: Vec<Done>,
    threads: LoopHandle<WorkerEvent>,
    freer: Freer,
}

impl BigReads {
    /// Has the engine leave its big reads to workers: one for each core that the event loop leaves free, and at least one.
    pub fn new(engine: &mut Engine, threads: LoopHandle<WorkerEvent>, freer: Freer) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let count = (cores - 1).clamp(1, WORKERS_MAX);
        engine.workers.enable_big_reads(&mut engine.core, count);
        let workers = (0..count).map(|_| Worker::default()).collect();
        Self { workers, queue: VecDeque::new(), done: Vec::new(), threads, freer }
    }

    /// Takes a worker's report.
    pub fn report(&mut self, event: WorkerEvent) {
        match event {
            WorkerEvent::Done(index, done) => {
                self.workers[index].running = None;
                self.done.push(*done);
            }
            WorkerEvent::Failed(index) => {
                log!(Warning, "The thread rk-big-read has panicked. The next big read starts another");
                if let Some(id) = std::mem::take(&mut self.workers[index]).running {
                    self.done.push(Done { id, outcome: Err(Unanswered::WorkerFailed), took_ns: 0 });
                }
            }
        }
    }

    /// Whether [`BigReads::advance`] has anything to do.
    #[inline]
    pub fn is_due(&self, engine: &Engine) -> bool {
        engine.workers.has_big_reads() || !self.done.is_empty() || !self.queue.is_empty()
    }

    /// Answers the reads that have ended, and gives idle workers the next ones. Returns the connections that have got a reply. Call it
    /// after the batch: the commit gate must see a read's admission in an earlier round than its reply.
    #[cold]
    pub fn advance(&mut self, cx: &mut Context) -> Vec<ConnId> {
        let mut answered = Vec::new();
        for Done { id, outcome, took_ns } in self.done.drain(..) {
            let finish = cx.engine.workers.finish_big_read(&mut cx.engine.core, id, outcome, took_ns);
            match (finish, cx.conn_of(id.client)) {
                (Finish::Send, Some(conn)) => answered.push(conn),
                (Finish::Close(Limit::Output), Some(conn)) => dispatch::close_for_output(cx, conn),
                (Finish::Close(Limit::ClientMemory), Some(_)) => dispatch::evict_client(cx, id.client),
                (Finish::Nothing, _) | (Finish::Send | Finish::Close(_), None) => {}
            }
        }
        self.queue.extend(cx.engine.workers.take_big_reads());
        while let Some(at) = self.queue.iter().position(BigRead::is_cancelled) {
            self.freer.free(self.queue.remove(at), Size::default());
        }
        while let Some(index) = self.workers.iter().position(|worker| worker.running.is_none())
            && let Some(read) = self.queue.pop_front()
        {
            self.start(cx.engine, index, read);
        }
        answered
    }

    fn start(&mut self, engine: &Engine, index: usize, read: BigRead) {
        if self.workers[index].reads.is_none() {
            self.workers[index].reads = self.spawn(engine, index);
        }
        let worker = &mut self.workers[index];
        worker.running = Some(read.id());
        match &worker.reads {
            Some(reads) => {
                // A worker that has panicked reports that, and its read fails then.
                if let Err(SendError(read)) = reads.send(read) {
                    self.freer.free(read, Size::default());
                }
            }
            None => self.threads.send(WorkerEvent::Done(index, run(read, &self.freer).into())),
        }
    }

    fn spawn(&self, engine: &Engine, index: usize) -> Option<Sender<BigRead>> {
        let (sender, reads) = channel();
        let (threads, after_panic, freer) = (self.threads.clone(), self.threads.clone(), self.freer.clone());
        let processors = engine.config().bio_cpulist.get().to_owned();
        let work = move || {
            process::bind_to_processors(&processors);
            process::lower_priority(0);
            // Only a finished reply enters the figures of memory, and not as data. So no key is evicted for one that is being built.
            let mut memory = Declared::from_now();
            for read in reads {
                let done = Box::new(run(read, &freer));
                memory.update(0);
                threads.send(WorkerEvent::Done(index, done));
            }
        };
        match worker::run("rk-big-read", work, move || after_panic.send(WorkerEvent::Failed(index))) {
            Ok(()) => Some(sender),
            Err(error) => {
                log!(Warning, "Can't start a thread, so a big read runs on the event loop: {error}");
                None
            }
        }
    }
}
