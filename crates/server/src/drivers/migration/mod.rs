//! The driver of `MIGRATE`, and of the threads that decode for `RESTORE`.
//!
//! A key is deleted here only when the target has confirmed it. Usually `MIGRATE` runs on the event loop, and no other client is served
//! meanwhile, as in Redis. In a cluster, big values are sent by a thread while the engine holds their keys
//! (`engine/src/engine/cluster/holds.rs`). In a commit quorum, all keys of a migrating slot are sent by a thread (`turn.rs`).

mod exchange;
mod targets;
mod turn;

pub use exchange::Exchange;
pub use targets::Destination;

use crate::dispatch::membership::{client_of, replica_id};
use crate::os::descriptors::Lease;
use crate::os::worker::{self, LoopHandle};
use crate::os::{clock, process};
use base::slots::{Slot, slot_of};
use cluster::{CommitStatus, ProposalId};
use engine::commands::dump::{Decoded, Dump, Refusal};
use engine::engine::Engine;
use engine::engine::cluster::HoldId;
use engine::error::{Error, Result};
use exchange::{Changes, Outcome};
use options::notify::Classes;
use repl::ReplicaId;
use resp::Args;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use targets::Targets;
use turn::{Ended, Turn};

const OVERTAKEN: Error = Error::fixed(
    "ERR This node lost its role or the slot during MIGRATE, and deleted no key. The target may have copies",
);

const CANNOT_WAIT: Error = Error::fixed(
    "ERR MIGRATE has to wait for the commit quorum, and cannot: it is in a transaction or script, or too many are under way",
);

/// What this driver's threads report.
pub enum WorkerEvent {
    /// A `MIGRATE` has its turn at the target, and waits for the commit quorum.
    HasTurn(HoldId),
    /// The exchange of a `MIGRATE` has ended.
    Sent(HoldId, Box<Outcome>),
    /// The payload of a `RESTORE` is decoded, unless the thread has failed.
    Decoded(HoldId, Option<std::result::Result<Decoded, Refusal>>),
}

/// A `MIGRATE` whose exchange was given to a thread. The job continues if its client disconnects.
struct Job {
    hold: HoldId,
    client: Option<ReplicaId>,
    db: usize,
    slot: Slot,
    copy: bool,
    changes: Arc<Changes>,
    /// The node has become a replica, or has lost and regained the slot. So its keys may no longer hold the values that were sent.
    is_overtaken: bool,
    turn: Option<Turn>,
    outcome: Option<Box<Outcome>>,
    _socket: Lease,
}

impl Job {
    /// Notes what has happened to the node's role and to the slot.
    fn review(&mut self, engine: &Engine) {
        let is_replica = engine.store().is_replica;
        let has_slot = engine.core.has_slot(self.slot);
        let had_lost_slot = self.changes.has_lost_slot.fetch_or(!has_slot, Ordering::Relaxed);
        self.changes.is_replaced.fetch_or(is_replica && has_slot && !had_lost_slot, Ordering::Relaxed);
        self.is_overtaken |= is_replica || (had_lost_slot && has_slot);
    }

    /// What the cluster's core must be told when the job is finished.
    fn ended(&self) -> Option<Ended> {
        let has_all_replies = self.outcome.as_ref()?.connection.is_some();
        self.turn.as_ref()?.ended(self.slot, has_all_replies && !self.is_overtaken)
    }
}

/// The `MIGRATE` and `RESTORE` commands that wait for a socket or a thread.
pub struct Migration {
    /// The connections that are kept for the next `MIGRATE`.
    pub targets: Targets,
    jobs: Vec<Job>,
    threads: LoopHandle<WorkerEvent>,
}

impl Migration {
    /// No connections and no threads yet.
    pub fn new(threads: LoopHandle<WorkerEvent>) -> Self {
        Self { targets: Targets::default(), jobs: Vec::new(), threads }
    }

    /// Carries out the running `MIGRATE`, which has at least one value. Without `copy` it deletes the keys that have moved.
    pub fn migrate(&mut self, engine: &mut Engine, args: &Args, exchange: Exchange, copy: bool) -> Result {
        // The keys that this node has kept of a lost slot must not replace the owner's.
        let slot = slot_of(exchange.values[0].key());
        exchange
            .changes
            .has_lost_slot
            .store(engine.core.is_cluster() && !engine.core.has_slot(slot), Ordering::Relaxed);

        let cached = self.targets.take(&exchange.destination);
        let Some((hold, socket)) = hold(engine, &exchange) else {
            if exchange.destination.takes_turns {
                return Err(CANNOT_WAIT);
            }
            let now_ms = engine.store().now_ms;
            let outcome = crate::os::hangs::excused(|| exchange.run(cached, || now_ms));
            return self.conclude(engine, outcome, !copy).map(|()| engine.core.out().ok());
        };
        let (turn, waiter) = exchange.destination.takes_turns.then(|| Turn::new(exchange.timeout)).unzip();
        self.jobs.push(Job {
            hold,
            client: replica_id(engine, engine.core.current()),
            db: engine.store().db,
            slot,
            copy,
            changes: exchange.changes.clone(),
            is_overtaken: false,
            turn,
            outcome: None,
            _socket: socket,
        });
        engine.core.block_for_answer(args);
        let threads = self.threads.clone();
        let work = move || {
            let outcome = match waiter {
                Some(waiter) => exchange.run_in_turn(cached, clock::unix_ms, || {
                    threads.send(WorkerEvent::HasTurn(hold));
                    waiter.wait()
                }),
                None => exchange.run(cached, clock::unix_ms),
            };
            WorkerEvent::Sent(hold, outcome.into())
        };
        self.start(engine, "rk-migrate", work, move |why| {
            WorkerEvent::Sent(hold, Outcome::failure(Error::new(format!("IOERR MIGRATE has failed: {why}"))).into())
        });
        Ok(())
    }

    fn start(
        &self,
        engine: &Engine,
        name: &str,
        work: impl FnOnce() -> WorkerEvent + Send + 'static,
        failed: impl FnOnce(&str) -> WorkerEvent + Send + 'static,
    ) {
        let nice = engine.config().background_nice.get();
        let work = move |handle: &LoopHandle<_>| {
            let _registered = keyspace::memory::register_thread();
            process::lower_priority(nice);
            handle.send(work());
        };
        worker::start(name, self.threads.clone(), work, |why| vec![failed(why)]);
    }

    /// Takes a thread's report.
    pub fn report(&mut self, engine: &mut Engine, event: WorkerEvent) {
        match event {
            WorkerEvent::HasTurn(hold) => self.job(hold).turn.iter_mut().for_each(Turn::see_taken),
            WorkerEvent::Sent(hold, outcome) => self.job(hold).outcome = Some(outcome),
            WorkerEvent::Decoded(hold, result) => engine.cluster.decoded(&mut engine.core, hold, result),
        }
    }

    fn job(&mut self, hold: HoldId) -> &mut Job {
        self.jobs.iter_mut().find(|job| job.hold == hold).expect("a job outlives its thread")
    }

    /// Lets each thread that has its turn continue, once the commit quorum has agreed.
    pub fn confirm_turns(
        &mut self,
        mut ask: impl FnMut(Slot, Option<ProposalId>) -> Option<(ProposalId, CommitStatus)>,
    ) {
        for job in self.jobs.iter_mut().filter(|job| job.outcome.is_none()) {
            job.turn.iter_mut().for_each(|turn| turn.confirm(|proposal| ask(job.slot, proposal)));
        }
    }

    /// Starts the threads that the engine has work for. If the server `may_write`, also finishes each job whose thread has ended. The
    /// caller must report the returned turns to the cluster's core before the next request runs.
    pub fn end_round(&mut self, engine: &mut Engine, may_write: bool) -> Vec<Ended> {
        for job in self.jobs.iter().filter(|job| job.changes.is_sent.load(Ordering::Relaxed)) {
            engine.cluster.forget_buffers_of(job.hold);
        }
        let mut ended = Vec::new();
        while let Some(decoding) = engine.cluster.next_decoding() {
            let id = decoding.id;
            let work = move || WorkerEvent::Decoded(id, Some(decoding.run()));
            self.start(engine, "rk-restore", work, move |_| WorkerEvent::Decoded(id, None));
        }
        self.jobs.iter_mut().for_each(|job| job.review(engine));
        if may_write {
            while let Some(at) = self.jobs.iter().position(|job| job.outcome.is_some()) {
                let job = self.jobs.remove(at);
                ended.extend(job.ended());
                self.finish(engine, job);
            }
            engine.cluster.wake_passed_over(&mut engine.core);
        }
        ended
    }

    fn finish(&mut self, engine: &mut Engine, job: Job) {
        let Some(outcome) = job.outcome else { return };
        let outer_db = std::mem::replace(&mut engine.store_mut().db, job.db);
        // Note the keys as removed, so that the commit gate holds their readers. The reply cannot do that, because the client may be gone.
        let store = engine.store_mut();
        for key in &outcome.moved {
            store.removals.note(&store.keyspace, key);
        }
        let result = self.conclude(engine, *outcome, !job.copy && !job.is_overtaken);
        engine.core.propagate_apart();
        engine.store_mut().db = outer_db;
        engine.cluster.release(&mut engine.core, job.hold);
        let Some(client) = job.client.and_then(|id| client_of(engine, id)) else { return };
        engine.clients_mut()[client].write_offset = engine.propagation().end_offset;
        match if job.is_overtaken && !job.copy { Err(OVERTAKEN) } else { result } {
            Ok(()) => engine.core.answer(client, resp::Out::ok),
            Err(error) => _ = engine.core.unblock_with(client, Some(&error)),
        }
    }

    fn conclude(&mut self, engine: &mut Engine, outcome: Outcome, deletes: bool) -> Result {
        if let Some((destination, connection)) = outcome.connection
            && let Some(lease) = Lease::take(engine.config())
            // Idle connections must leave room for one full sync.
            && let [Some(_), Some(_)] = [Lease::take(engine.config()), Lease::take(engine.config())]
        {
            self.targets.keep(destination, connection, lease, engine.core.steady_ms());
        }
        if deletes {
            delete(engine, &outcome.moved);
        }
        outcome.result
    }
}

/// Holds the keys of these values, if a thread is to send them.
fn hold(engine: &mut Engine, Exchange { values, destination, .. }: &Exchange) -> Option<(HoldId, Lease)> {
    let socket = engine.core.is_cluster().then(|| Lease::take(engine.config()))??;
    let bytes = values.iter().map(Dump::bytes).sum();
    let keys = values.iter().map(Dump::key);
    let hold = engine.cluster.hold_for_migration(&mut engine.core, keys, bytes, destination.takes_turns)?;
    Some((hold, socket))
}

fn delete(engine: &mut Engine, keys: &[Box<[u8]>]) {
    let (store, mut words) = (engine.store_mut(), vec![&b"DEL"[..]]);
    for key in keys {
        if store.delete(key) {
            store.changed(Classes::GENERIC, "del", key, 1);
            words.push(key);
        }
    }
    if words.len() > 1 {
        store.fx.rewrite(store.db, &words);
    }
}
