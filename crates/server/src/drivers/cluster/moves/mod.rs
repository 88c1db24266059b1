//! The streams of atomic slot migration. The core decides (`cluster::moves`); this module carries out its actions and collects its events.
//!
//! On the source, a stream is a separate connection (`export.rs`). On the target, it is a client whose writes the engine applies.

mod export;
mod outflow;

use crate::dispatch::Context;
use base::slots::SlotSet;
use cluster::moves::{JobEvent, JobId, Message, MoveAction, MoveEvent};
use engine::clients::ClientKey;
use engine::engine::Engine;
use export::Export;
use net::{ConnId, DataSlot, Waker};
use std::collections::{BTreeMap, VecDeque};
use std::io;

/// How often the core is told that an import gets data.
const HEARD_MS: i64 = 100;

/// The client that is the stream of an import.
struct Import {
    key: ClientKey,
    id: u64,
    /// The bytes that the client had sent when the core was last told, and the time of that report.
    heard: (u64, i64),
}

impl Import {
    fn client(&self, engine: &Engine) -> Option<ClientKey> {
        engine.clients().get(self.key).filter(|client| client.id == self.id).map(|_| self.key)
    }
}

/// The streams of all jobs, and the events that are queued for the core.
pub struct Streams {
    exports: BTreeMap<JobId, Export>,
    imports: BTreeMap<JobId, Import>,
    closing: Vec<ConnId>,
    events: VecDeque<MoveEvent>,
    /// Whether [`Streams::flush`] has something to do at once.
    has_orders: bool,
    waker: Waker,
}

impl Streams {
    /// The threads that encode snapshots wake the event loop with `waker`.
    pub fn new(waker: Waker) -> Self {
        Self {
            exports: BTreeMap::new(),
            imports: BTreeMap::new(),
            closing: Vec::new(),
            events: VecDeque::new(),
            has_orders: false,
            waker,
        }
    }

    /// Whether the driver needs another round at once.
    pub fn has_orders(&self) -> bool {
        self.has_orders || !self.events.is_empty()
    }

    /// The memory of the writes that wait to be sent, in bytes.
    pub fn queued_bytes(&self) -> usize {
        self.exports.values().map(|export| export.outflow.memory_bytes()).sum()
    }

    /// The next event for the core.
    pub fn next_event(&mut self, engine: &mut Engine) -> Option<MoveEvent> {
        if let Some(news) = engine.cluster.take_move_news() {
            for (id, why) in news.failed {
                self.events.extend(self.job_of(id).map(|job| MoveEvent::Job(job, JobEvent::Broken(why))));
            }
            self.events.extend(news.imports.map(MoveEvent::ImportsListed));
            if news.was_flushed {
                self.events.push_front(MoveEvent::Flushed);
            }
        }
        self.events.pop_front()
    }

    /// Queues an event after the streams' own events.
    pub fn queue(&mut self, event: MoveEvent) {
        self.events.push_back(event);
    }

    // Imports.

    /// The job whose stream is the client with this id.
    pub fn job_of(&self, client: u64) -> Option<JobId> {
        self.imports.iter().find(|(_, import)| import.id == client).map(|(job, _)| *job)
    }

    /// Makes the running client the stream of a new import job.
    pub fn adopt(&mut self, engine: &mut Engine, job: JobId) {
        let key = engine.core.current();
        let id = engine.core.client().id;
        self.imports.insert(job, Import { key, id, heard: (0, 0) });
        engine.cluster.import_from(&mut engine.core, key, SlotSet::default());
    }

    /// The client with this id is gone.
    pub fn client_gone(&mut self, client: u64) {
        let why = "Connection lost to source. Check CLUSTER GETSLOTMIGRATIONS on the source node for more information.";
        self.events.extend(self.job_of(client).map(|job| MoveEvent::Job(job, JobEvent::Broken(why.into()))));
    }

    // The connections of exports. Each method does nothing for any other connection.

    fn export_of(&mut self, conn: ConnId) -> Option<(JobId, &mut Export, &mut VecDeque<MoveEvent>)> {
        let (job, export) = self.exports.iter_mut().find(|(_, export)| export.conn() == Some(conn))?;
        Some((*job, export, &mut self.events))
    }

    /// A connection is made, or could not be.
    pub fn connected(&mut self, cx: &mut Context, conn: ConnId, result: io::Result<()>) {
        if let Some((job, export, events)) = self.export_of(conn) {
            events.extend(export.connected(cx, conn, result).map(|event| MoveEvent::Job(job, event)));
        }
    }

    /// Bytes have arrived.
    pub fn received(&mut self, cx: &Context, conn: ConnId, slot: DataSlot) {
        if let Some((job, export, events)) = self.export_of(conn) {
            export.received(cx.connections.net().data(slot), |event| events.push_back(MoveEvent::Job(job, event)));
        }
    }

    /// The peer has closed a connection, or it broke.
    pub fn lost(&mut self, conn: ConnId, error: Option<io::Error>) {
        if let Some((job, export, events)) = self.export_of(conn) {
            events.push_back(MoveEvent::Job(job, export.lost(error)));
        }
    }

    // The core's actions.

    /// Carries out the part of an action that needs no socket, and leaves the rest to [`Streams::flush`].
    pub fn carry_out(&mut self, engine: &mut Engine, action: MoveAction) {
        self.has_orders = true;
        match action {
            MoveAction::Connect { job, ip, host, port } => {
                _ = self.exports.insert(job, Export::new((ip, port).into(), host))
            }
            MoveAction::Snapshot(job, slots) => {
                self.sort_writes(engine);
                if let Some(export) = self.exports.get_mut(&job) {
                    export.outflow.push_snapshot(engine, slots, &self.waker);
                }
                self.sort_writes(engine);
            }
            MoveAction::Accept(job, slots) => {
                if let Some(key) = self.imports.get(&job).and_then(|import| import.client(engine)) {
                    engine.cluster.import_from(&mut engine.core, key, *slots);
                    engine.core.output_of(key).ok();
                }
            }
            MoveAction::Send(job, message) => self.send(engine, job, &message),
            MoveAction::Close(job) => {
                self.closing.extend(self.exports.remove(&job).and_then(|export| export.conn()));
                self.sort_writes(engine);
                if let Some(import) = self.imports.remove(&job) {
                    if let Some(key) = import.client(engine) {
                        engine.clients_mut().close_after_reply(key);
                    }
                    engine.cluster.end_import(&mut engine.core, import.id);
                }
            }
            MoveAction::Restrict { held, sealed, hidden } => {
                engine.cluster.restrict_slots(&mut engine.core, &held, &sealed, &hidden)
            }
            // The host gives this action to the part that deletes lost keys.
            MoveAction::Empty(..) => {}
            // The node holds these actions until it may append to the replication stream.
            MoveAction::ListImports(_) | MoveAction::Replicate(_) => {}
        }
    }

    fn send(&mut self, engine: &mut Engine, job: JobId, message: &Message) {
        let words = syncslots(message.words());
        self.sort_writes(engine);
        if let Some(export) = self.exports.get_mut(&job) {
            let is_busy = || export.outflow.slots().is_some_and(|slots| engine.cluster.has_migrating_keys_in(slots));
            if *message == Message::Paused && is_busy() {
                export.owes_paused = true;
            } else {
                export.outflow.push_words(words.iter().map(String::as_bytes));
            }
        } else if let Some(key) = self.imports.get(&job).and_then(|import| import.client(engine)) {
            resp::encode_command(&mut engine.core.output_of(key).buf, words.iter().map(String::as_bytes));
        }
    }

    /// Gives each export the writes to its slots. The engine keeps writes only while an export wants them.
    fn sort_writes(&mut self, engine: &mut Engine) {
        let keeps = self.exports.values().any(|export| export.outflow.slots().is_some());
        engine::engine::cluster::take_slot_writes(&mut engine.core, keeps, |slot, db, command| {
            let mut outflows = self.exports.values_mut().map(|export| &mut export.outflow);
            if let Some(outflow) = outflows.find(|outflow| outflow.slots().is_some_and(|slots| slots.contains(slot))) {
                outflow.push_write(db, command);
            }
        });
    }

    // The end of a round.

    /// Closes, connects and sends, and reports the imports that have got data.
    pub fn flush(&mut self, cx: &mut Context) {
        let has_orders = std::mem::take(&mut self.has_orders);
        if has_orders || !self.exports.is_empty() {
            self.closing.drain(..).for_each(|conn| cx.discard(conn));
            self.flush_exports(cx);
        }
        let engine = &mut *cx.engine;
        for (job, import) in &mut self.imports {
            let bytes = import.client(engine).map_or(0, |key| engine.clients()[key].traffic.received_bytes);
            if bytes > import.heard.0 && engine.core.steady_ms() >= import.heard.1 + HEARD_MS {
                import.heard = (bytes, engine.core.steady_ms());
                self.events.push_back(MoveEvent::Job(*job, JobEvent::Heard));
            }
        }
    }

    fn flush_exports(&mut self, cx: &mut Context) {
        self.sort_writes(cx.engine);
        let owing =
            self.exports.iter_mut().filter_map(|(job, export)| std::mem::take(&mut export.owes_paused).then_some(*job));
        for job in owing.collect::<Vec<_>>() {
            self.send(cx.engine, job, &Message::Paused);
        }
        let config = cx.engine.config();
        let lag = config.cluster_slot_migration_handoff_max_lag_bytes.get() as u64;
        let (limit, mut slowed) = (config.client_output_buffer_limit.0[1].hard_bytes as u64, SlotSet::default());
        for (job, export) in &mut self.exports {
            self.has_orders |= export.flush(cx, |event| self.events.push_back(MoveEvent::Job(*job, event)));
            if let Some(slots) = export.outflow.slots().filter(|_| export.outflow.is_behind(lag, limit)) {
                slowed = SlotSet::from_bytes(&std::array::from_fn(|at| slowed.as_bytes()[at] | slots.as_bytes()[at]));
            }
        }
        cx.engine.cluster.slow_slots(&mut cx.engine.core, &slowed);
    }
}

/// `CLUSTER SYNCSLOTS` with these words.
pub fn syncslots(words: Vec<String>) -> Vec<String> {
    ["CLUSTER".into(), "SYNCSLOTS".into()].into_iter().chain(words).collect()
}
