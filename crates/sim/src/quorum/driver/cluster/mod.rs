//! A node of a cluster: a real [`Cluster`], joined to the member as the server's `drivers/cluster` joins them.
//!
//! Each call applies the core's actions to the routes and the member before it returns. The core's timers run when the sockets have
//! been read, and it hears of the data before each event and at the end of each batch.

mod commands;
mod data;
mod disk;
mod keys;
mod moves;
mod routes;

use super::{Driver, Input};
use crate::quorum::faults::Moment;
use crate::quorum::machine::Machine;
use crate::quorum::store::KEYS;
use crate::quorum::wire::{Parcel, Socket, Wire, locate};
use crate::shards::check::NodeChecker;
use base::turns::Turns;
use cluster::moves::MoveEvent;
use cluster::wire::NodeId;
use cluster::{Action, ClientId, Cluster, Data, Event, GroupRole, LinkId, Millis, PendingSetSlots, Reply, SaveId};
use commands::Request;
pub use disk::NodeDisk;
use keys::{Copied, Migrate};
use member::Member;
use repl::{ClusterOrder, ReplicaId};
pub use routes::Detour;
use routes::Routes;
use std::sync::Arc;

/// The core's clock is this far ahead of the steady clock, so that "long ago" is distinct from "never".
const CLOCK_START_MS: i64 = 1_000_000_000;

/// What travels only in a cluster.
#[derive(Debug)]
pub enum Note {
    /// A packet of the bus.
    Packet(Arc<[u8]>),
    /// `CLUSTER` with these words.
    Command(String),
    /// The reply to that, or to [`Note::Restore`].
    Reply(Reply),
    /// `ASKING`.
    Asking,
    /// The call with this number has not run.
    Detour(u32, Detour),
    /// `ASKING` of a `MIGRATE` in a commit quorum, which waits for the reply.
    TakeTurn,
    /// `RESTORE-ASKING` with `REPLACE`.
    Restore(Vec<Copied>),
    /// The open slots in the header of a full sync.
    OpenSlots(String),
    /// A part of the stream of an atomic move.
    Move(moves::Item),
}

/// What a thread or a timer of the node reports.
#[derive(Clone, Copy, Debug)]
pub enum Report {
    Saved(SaveId),
    /// A lookup has ended: for which node, and the server that has the name.
    Resolved(NodeId, usize),
    /// The `MIGRATE` with this connection has had its time.
    MigrateTimedOut(Socket),
}

/// What a process keeps as a node of a cluster.
#[derive(Debug)]
pub struct Node {
    pub core: Cluster,
    links: Vec<(LinkId, Socket)>,
    routes: Routes,
    /// What the core was last told.
    told: Data,
    ownership: Option<Arc<str>>,
    /// The open slots that a full sync has brought, until the core is told.
    synced: Option<String>,
    /// Writes are paused, and the core has not heard the final offset yet.
    owes_offset: bool,
    /// The keys of lost slots that are still to be deleted.
    dropping: [bool; KEYS],
    pending_setslots: PendingSetSlots<ReplicaId, Request>,
    /// Clients whose command waits for the replicas or a save.
    waiting: Vec<(ClientId, Socket)>,
    migrate: Option<Migrate>,
    turns: Turns,
    streams: moves::Streams,
    /// The connection on which a replica is asked to take over.
    successor: Option<Socket>,
}

/// A time of the steady clock, on the core's clock.
fn moment(steady_ms: i64) -> u64 {
    (CLOCK_START_MS + steady_ms) as u64
}

fn clock(machine: &Machine, wire: &Wire) -> Millis {
    Millis { monotonic: moment(machine.steady_ms(wire.now)), wall: 1_800_000_000_000 + wire.now as i64 }
}

impl Node {
    /// Reads `nodes.conf` and saves it once, if the machine is in a cluster.
    pub fn open(s: usize, machine: &mut Machine, wire: &mut Wire, check: &mut NodeChecker) -> Option<Box<Self>> {
        let now = clock(machine, wire);
        let disk = machine.node.as_mut()?;
        let file = disk.text().and_then(|text| check.read_file(s, text));
        let mut core =
            Cluster::new(now, disk.settings.clone(), file, std::array::from_fn(|_| wire.rng.below(256) as u8));
        while let Some(action) = core.poll() {
            if let Action::Save { id, text } = action {
                check.read_file(s, &text);
                disk.replace(text);
                core.handle(now, Event::Saved(id, Ok(())));
            }
        }
        Some(Box::new(Self {
            routes: Routes::of(&core, disk.slots),
            core,
            links: Vec::new(),
            told: Data::default(),
            ownership: None,
            synced: None,
            owes_offset: false,
            dropping: [false; KEYS],
            pending_setslots: PendingSetSlots::default(),
            waiting: Vec::new(),
            migrate: None,
            turns: Turns::default(),
            streams: moves::Streams::default(),
            successor: None,
        }))
    }

    /// The primary that `nodes.conf` names.
    pub fn primary(&self) -> Option<member::HostPort> {
        let id = self.core.myself().primary()?;
        let endpoint = self.core.nodes().find(|node| node.id() == id)?.endpoint();
        Some((endpoint.host?.to_string(), endpoint.tcp_port))
    }

    /// Milliseconds of the steady clock until the node needs a round.
    pub fn wakes_in_ms(&self, member: &Member, steady_ms: i64) -> Option<u64> {
        // A commit or an election ends after the node's part of a round.
        if data::group_role(member) != self.told.group_role || self.streams.has_events() {
            return Some(0);
        }
        let deadline = self.core.next_deadline().into_iter().chain(self.pending_setslots.next_deadline()).min();
        deadline.map(|deadline| deadline.saturating_sub(moment(steady_ms)))
    }

    fn link_of(&self, socket: Socket) -> Option<LinkId> {
        self.links.iter().find(|(_, own)| *own == socket).map(|(link, _)| *link)
    }
}

impl Driver<'_> {
    fn node(&mut self) -> &mut Node {
        self.p.node.as_mut().expect("the server is in a cluster")
    }

    fn node_disk(&mut self) -> &mut NodeDisk {
        self.machine.node.as_mut().expect("the server is in a cluster")
    }

    fn clock(&self) -> Millis {
        clock(self.machine, self.wire)
    }

    fn order(&mut self, order: ClusterOrder) {
        self.give(repl::Event::Cluster(order));
    }

    // The start and the end.

    /// The data of the start is installed, so the node may join the bus.
    pub(super) fn join_bus(&mut self) {
        let Some(disk) = &self.machine.node else { return };
        let slots_with_keys =
            &(0..KEYS).filter(|key| self.p.store.values[*key] != 0).map(|key| disk.slots[key]).collect();
        self.tell_core(Event::Loaded {
            slots_with_keys,
            offset: data::of(&self.p.member, || self.p.store.values != [0; KEYS]).offset,
        });
    }

    /// The process is about to end.
    pub(super) fn leave_bus(&mut self) {
        if let Some(node) = &self.p.node {
            let text = node.core.file_text();
            self.node_disk().begin_save(text);
            self.finish_save();
        }
    }

    // Events.

    fn tell_core(&mut self, event: Event<'_>) {
        self.tell_data();
        self.give_core(event);
    }

    fn give_core(&mut self, event: Event<'_>) {
        let now = self.clock();
        self.node().core.handle(now, event);
        self.act();
    }

    fn tell_data(&mut self) {
        if let Some(list) = self.node().synced.take() {
            self.give_core(Event::Synced(list.as_bytes()));
        }
        let data = data::of(&self.p.member, || self.p.store.values != [0; KEYS]);
        let (now, ownership) = (self.clock(), self.p.member.shard().1);
        let node = self.p.node.as_mut().expect("the server is in a cluster");
        if ownership != node.ownership.as_ref() {
            node.ownership = ownership.cloned();
            node.core.handle(now, Event::SlotOwnership(node.ownership.as_deref()));
        }
        let leads = |data: Data| matches!(data.group_role, Some(GroupRole::Leader { .. }));
        if leads(node.told) != leads(data) {
            node.turns.end_all();
        }
        if std::mem::replace(&mut node.told, data) != data {
            node.core.handle(now, Event::Data(data));
        }
        self.act();
    }

    /// A full sync has replaced the data, and came with these open slots.
    pub(super) fn note_synced(&mut self, open_slots: String) {
        if let Some(node) = &mut self.p.node {
            node.synced = Some(open_slots);
            node.streams.report(MoveEvent::ImportsListed(String::new()));
        }
    }

    pub(super) fn take_report(&mut self, report: Report) {
        match report {
            Report::Saved(id) => {
                let error = || cluster::SaveError::Disk { path: "nodes.conf".into(), cause: "the disk fails".into() };
                let result = if self.finish_save() { Ok(()) } else { Err(error()) };
                self.tell_core(Event::Saved(id, result));
            }
            Report::Resolved(id, named) => self.tell_core(Event::Resolved(id, &[self.wire.ip(named)])),
            Report::MigrateTimedOut(socket) => self.end_migrate(socket, Reply::Error("IOERR timeout".into())),
        }
    }

    /// Returns whether the file is known to be synced.
    fn finish_save(&mut self) -> bool {
        let (is_changed, is_stored) = self.machine.try_write(&mut self.wire.rng);
        let has_crashed = self.has_crashed();
        let disk = self.machine.node.as_mut().expect("the server is in a cluster");
        disk.end_save(is_changed && !has_crashed);
        if let Some(text) = disk.text().filter(|_| is_stored && !has_crashed) {
            self.check.nodes.read_file(self.s, text);
        }
        is_stored
    }

    /// Handles a parcel of the bus or of a connection that the node has opened, and returns any other.
    pub(super) fn read_for_node(&mut self, socket: Socket, parcel: Parcel) -> Option<Parcel> {
        let Some(node) = &mut self.p.node else { return Some(parcel) };
        if self.wire.is_bus(socket) {
            self.read_bus(socket, parcel);
        } else if node.streams.is_export(socket) {
            self.read_export(socket, parcel);
        } else if node.successor == Some(socket) {
            self.hear_successor(parcel);
        } else if node.migrate.as_ref().is_some_and(|migrate| migrate.socket == socket) {
            if let Some(reply) = reply_in(parcel) {
                self.hear_target(socket, reply);
            }
        } else {
            return Some(parcel);
        }
        None
    }

    fn read_bus(&mut self, socket: Socket, parcel: Parcel) {
        match (parcel, self.node().link_of(socket)) {
            (Parcel::Syn, _) if self.p.member.is_starting() => self.wire.close(socket),
            (Parcel::Syn, _) => {
                let (now, local, peer) = (self.clock(), self.wire.ip_at(socket), self.wire.ip_at(socket.peer()));
                let link = self.node().core.accept(now, local, peer);
                self.node().links.push((link, socket));
                self.act();
            }
            (_, None) => {}
            (Parcel::SynAck, Some(link)) => self.tell_core(Event::Connected(link)),
            (Parcel::Cluster(Note::Packet(bytes)), Some(link)) => self.tell_core(Event::Packet { link, bytes: &bytes }),
            (Parcel::End, Some(link)) => {
                // News of the data comes first, and the core may answer it on this link, which it still takes for open.
                self.tell_data();
                self.node().links.retain(|(other, _)| *other != link);
                self.tell_core(Event::Closed(link));
            }
            (parcel, _) => unreachable!("the bus carries no {parcel:?}"),
        }
    }

    /// Sends `CLUSTER FAILOVER` to a replica.
    pub(super) fn ask_successor(&mut self, host: &str) {
        let socket = self.wire.dial(self.s, host);
        self.send(socket, Parcel::Cluster(Note::Command("FAILOVER".into())));
        self.node().successor.replace(socket).into_iter().for_each(|earlier| self.wire.close(earlier));
    }

    fn hear_successor(&mut self, parcel: Parcel) {
        let Some(reply) = reply_in(parcel) else { return };
        self.node().successor.take().into_iter().for_each(|socket| self.wire.close(socket));
        if let Reply::Error(why) = reply {
            self.give(repl::Event::SuccessorRefused(why));
        }
    }

    // The steps of a round.

    pub(super) fn run_core_timers(&mut self) {
        let now = moment(self.p.now_ms);
        if self.p.node.as_ref().and_then(|node| node.core.next_deadline()).is_some_and(|deadline| deadline <= now) {
            self.tell_core(Event::Tick);
            self.run_actions();
        }
    }

    /// The commands of a batch have run.
    pub(super) fn end_node_batch(&mut self) {
        if self.p.node.is_none() {
            return;
        }
        self.finish_migrate();
        self.drop_lost_keys();
        self.tell_data();
        self.confirm_turn();
        self.finish_setslots();
        let node = self.node();
        if node.migrate.is_none() && std::mem::take(&mut node.owes_offset) {
            self.tell_core(Event::Paused { offset: self.p.member.node().offset() });
        }
        self.tell_moves();
        self.flush_moves();
    }

    // The core's actions.

    fn act(&mut self) {
        let core = &self.p.node.as_ref().expect("the server is in a cluster").core;
        if core.myself().is_replica() {
            self.check.nodes.bus.see_replica(self.s, core);
        }
        while let Some(action) = self.node().core.poll() {
            self.carry_out_for_core(action);
        }
    }

    fn carry_out_for_core(&mut self, action: Action) {
        match action {
            Action::Connect { link, ip, .. } => {
                let socket = self.wire.dial_bus(self.s, ip);
                self.node().links.push((link, socket));
            }
            Action::Resolve { id, name } => {
                self.later(self.plan.delay_ms.1, Input::Cluster(Report::Resolved(id, locate(&name).0)));
            }
            Action::Send { link, bytes, .. } => self.send_packet(link, bytes),
            Action::Close(link) => {
                let closed = self.node().links.extract_if(.., |(other, _)| *other == link).next();
                closed.into_iter().for_each(|(_, socket)| self.wire.close(socket));
            }
            Action::Save { id, text } => {
                if !self.has_crashed() && !self.node_disk().begin_save(text) {
                    self.check.fail(format!("server {} begins a second save", self.s));
                }
                let ms = self.machine.slow_job_ms.unwrap_or_else(|| 1 + self.wire.rng.below(2 * self.plan.sync_ms));
                self.later(ms, Input::Cluster(Report::Saved(id)));
                self.reach(Moment::Save);
            }
            Action::Changed => {
                let slots = self.node_disk().slots;
                let node = self.node();
                let old = std::mem::replace(&mut node.routes, Routes::of(&node.core, slots));
                for key in (0..KEYS).filter(|key| old.is_importing(*key) && !node.routes.is_importing(*key)) {
                    node.turns.end_in(slots[key]);
                }
                self.empty_returned_slots();
            }
            Action::Follow { id, host, port, keeps_history } => {
                self.check.counts.shard_changes += u64::from(!keeps_history);
                self.order(ClusterOrder::Follow {
                    primary: (host.to_string(), port),
                    id: id.to_string(),
                    keeps_history,
                });
            }
            Action::Promote => {
                let node = self.p.node.as_ref().expect("it has acted");
                self.check.nodes.see_promotion(self.s, &node.core, node.told.group_role);
                self.check.counts.promotions += 1;
                self.order(ClusterOrder::Promote);
                self.reach(Moment::Promotion);
            }
            Action::Flush => (0..KEYS).for_each(|key| self.delete(key)),
            Action::DropSlots(slots) => self.drop_slots(&slots),
            Action::PauseWrites | Action::ResumeWrites => {
                let pauses = action == Action::PauseWrites;
                self.node().owes_offset = pauses;
                self.order(ClusterOrder::Pause(pauses));
                if pauses {
                    self.reach(Moment::Pause);
                }
            }
            Action::Group(order) => self.handle(data::event_for(order)),
            Action::Move(action) => self.carry_out_move(action),
            Action::Deliver { .. } => unreachable!("no client of a cluster publishes"),
            Action::Reply { client, reply } => self.answer_later(client, reply),
            Action::Exit => self.check.fail(format!("server {} is taken for a copy", self.s)),
            Action::Log { text, .. } => self.tell(|| text),
        }
    }

    fn send_packet(&mut self, link: LinkId, bytes: Arc<[u8]>) {
        let Some(&(_, socket)) = self.node().links.iter().find(|(other, _)| *other == link) else {
            return self.check.fail(format!("server {} sends on a closed link", self.s));
        };
        if self.has_crashed() {
            return;
        }
        if self.check.nodes.see_packet(self.s, self.wire.node(socket.peer()), &bytes) {
            self.reach(Moment::Vote);
        }
        self.send(socket, Parcel::Cluster(Note::Packet(bytes)));
    }
}

/// The reply that a parcel brings to the one who has sent a command. The end of the connection is an error.
pub fn reply_in(parcel: Parcel) -> Option<Reply> {
    if let Parcel::Cluster(Note::Reply(reply)) = parcel {
        Some(reply)
    } else {
        matches!(parcel, Parcel::End).then(|| Reply::Error("IOERR the connection has ended".into()))
    }
}
