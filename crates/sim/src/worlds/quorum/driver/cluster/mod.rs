//! The data and the I/O of a server in a cluster, as `node::clustered` takes them: the bus, `nodes.conf`, and the routes of the keys.

mod commands;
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
use base::slots::SlotSet;
use base::turns::Turns;
use cluster::moves::MoveEvent;
use cluster::wire::NodeId;
use cluster::{Action, ClientId, Cluster, Event, Facts, LinkId, Millis, Reply, SaveId};
use commands::Keys;
pub use disk::NodeDisk;
use keys::{Copied, Migrate};
use node::DataNode;
use node::clustered::{self, ClusterHost, ClusterState, StreamCommand};
pub use routes::Detour;
use routes::Routes;
use std::convert::Infallible;
use std::sync::Arc;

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

/// What a process keeps in a cluster, besides its node.
#[derive(Debug)]
pub struct ClusterIo {
    links: Vec<(LinkId, Socket)>,
    routes: Routes,
    /// The open slots that a full sync has brought, until the core is told.
    synced: Option<String>,
    /// The keys of lost slots that are still to be deleted.
    dropping: [bool; KEYS],
    /// Clients whose command waits for the replicas or a save.
    waiting: Vec<(ClientId, Socket)>,
    migrate: Option<Migrate>,
    turns: Turns,
    /// Whether the server leads a commit quorum. The turns last only while that stays the same.
    leads_quorum: bool,
    streams: moves::Streams,
    /// The connection on which a replica is asked to take over.
    successor: Option<Socket>,
}

fn clock(machine: &Machine, wire: &Wire) -> Millis {
    Millis { monotonic: clustered::moment(machine.steady_ms(wire.now)), wall: 1_800_000_000_000 + wire.now as i64 }
}

impl ClusterIo {
    /// Reads `nodes.conf` and saves it once, if the machine is in a cluster.
    pub fn open(
        s: usize,
        machine: &mut Machine,
        wire: &mut Wire,
        check: &mut NodeChecker,
    ) -> Option<(ClusterState, Box<Self>)> {
        let now = clock(machine, wire);
        let disk = machine.node.as_mut()?;
        let (settings, file) = (disk.settings.clone(), disk.text().and_then(|text| check.read_file(s, text)));
        let entropy = std::array::from_fn(|_| wire.rng.below(256) as u8);
        let save = |text: String| {
            check.read_file(s, &text);
            disk.replace(text);
            Ok::<_, Infallible>(())
        };
        let Ok(state) = ClusterState::open(|| now, settings, file, entropy, save, |_, _| ());
        let io = Self {
            routes: Routes::of(state.core(), disk.slots),
            links: Vec::new(),
            synced: None,
            dropping: [false; KEYS],
            waiting: Vec::new(),
            migrate: None,
            turns: Turns::default(),
            leads_quorum: false,
            streams: moves::Streams::default(),
            successor: None,
        };
        Some((state, Box::new(io)))
    }

    fn link_of(&self, socket: Socket) -> Option<LinkId> {
        self.links.iter().find(|(_, own)| *own == socket).map(|(link, _)| *link)
    }
}

impl Driver<'_> {
    fn io(&mut self) -> &mut ClusterIo {
        self.p.cluster.as_mut().expect("the server is in a cluster")
    }

    fn core(&self) -> &Cluster {
        self.p.node.cluster().expect("the server is in a cluster")
    }

    fn node_disk(&mut self) -> &mut NodeDisk {
        self.machine.node.as_mut().expect("the server is in a cluster")
    }

    /// Milliseconds of the steady clock until the cluster's core needs a round.
    pub(super) fn cluster_wakes_in_ms(&self, steady_ms: i64) -> Option<u64> {
        if self.p.cluster.as_ref()?.streams.has_events() {
            return Some(0);
        }
        self.p.node.cluster_state()?.wakes_in_ms(self.p.member(), steady_ms, true)
    }

    /// Ends the turns of all `MIGRATE`s when the server begins or ceases to lead, as the engine does.
    pub(super) fn watch_leadership(&mut self) {
        let Some(io) = &mut self.p.cluster else { return };
        let leads = self.p.node.member().status(self.p.now_ms).leads_quorum;
        if std::mem::replace(&mut io.leads_quorum, leads) != leads {
            io.turns.end_all();
        }
    }

    // The start and the end.

    /// The data of the start is installed, so the node may join the bus.
    pub(super) fn join_bus(&mut self) {
        let Some(disk) = &self.machine.node else { return };
        let slots_with_keys =
            &(0..KEYS).filter(|key| self.p.store.values[*key] != 0).map(|key| disk.slots[key]).collect();
        clustered::loaded(self, slots_with_keys);
    }

    /// The process is about to end.
    pub(super) fn leave_bus(&mut self) {
        if let Some(text) = self.p.node.cluster().map(Cluster::file_text) {
            self.node_disk().begin_save(text);
            self.finish_save();
        }
    }

    // Events.

    /// A full sync has replaced the data, and came with these open slots.
    pub(super) fn note_synced(&mut self, open_slots: String) {
        if let Some(io) = &mut self.p.cluster {
            io.synced = Some(open_slots);
            io.streams.report(MoveEvent::ImportsListed(String::new()));
        }
    }

    pub(super) fn take_report(&mut self, report: Report) {
        match report {
            Report::Saved(id) => {
                let error = || cluster::SaveError::Disk { path: "nodes.conf".into(), cause: "the disk fails".into() };
                let result = if self.finish_save() { Ok(()) } else { Err(error()) };
                clustered::handle(self, Event::Saved(id, result));
            }
            Report::Resolved(id, named) => clustered::handle(self, Event::Resolved(id, &[self.wire.ip(named)])),
            Report::MigrateTimedOut(socket) => self.end_migrate(socket, Reply::Error("IOERR timeout".into())),
        }
    }

    /// Returns whether the file is known to be synced.
    fn finish_save(&mut self) -> bool {
        let (is_changed, is_stored) =
            if self.machine.refuses_node_file { (false, false) } else { self.machine.try_write(&mut self.wire.rng) };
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
        if self.machine.is_unconverted && self.wire.is_bus(socket) {
            self.wire.close(socket);
            return None;
        }

        let Some(io) = &self.p.cluster else { return Some(parcel) };
        if self.wire.is_bus(socket) {
            self.read_bus(socket, parcel);
        } else if io.streams.is_export(socket) {
            self.read_export(socket, parcel);
        } else if io.successor == Some(socket) {
            self.hear_successor(parcel);
        } else if io.migrate.as_ref().is_some_and(|migrate| migrate.socket == socket) {
            if let Some(reply) = reply_in(parcel) {
                self.hear_target(socket, reply);
            }
        } else {
            return Some(parcel);
        }
        None
    }

    fn read_bus(&mut self, socket: Socket, parcel: Parcel) {
        match (parcel, self.io().link_of(socket)) {
            (Parcel::Syn, _) if self.p.member().is_starting() => self.wire.close(socket),
            (Parcel::Syn, _) => {
                let (local, peer) = (self.wire.ip_at(socket), self.wire.ip_at(socket.peer()));
                clustered::call(self, |this, now| {
                    let link = this.p.node.cluster_mut().accept(now, local, peer);
                    this.io().links.push((link, socket));
                });
            }
            (_, None) => {}
            (Parcel::SynAck, Some(link)) => clustered::handle(self, Event::Connected(link)),
            (Parcel::Cluster(Note::Packet(bytes)), Some(link)) => {
                clustered::handle(self, Event::Packet { link, bytes: &bytes })
            }
            (Parcel::End, Some(link)) => {
                // News of the data comes first, and the core may answer it on this link, which it still takes for open.
                clustered::report_data(self);
                self.io().links.retain(|(other, _)| *other != link);
                clustered::handle(self, Event::Closed(link));
            }
            (parcel, _) => unreachable!("the bus carries no {parcel:?}"),
        }
    }

    /// Sends `CLUSTER FAILOVER` to a replica.
    pub(super) fn ask_successor(&mut self, host: &str) {
        let socket = self.wire.dial(self.s, host);
        self.send(socket, Parcel::Cluster(Note::Command("FAILOVER".into())));
        if let Some(earlier) = self.io().successor.replace(socket) {
            self.wire.close(earlier);
        }
    }

    fn hear_successor(&mut self, parcel: Parcel) {
        let Some(reply) = reply_in(parcel) else { return };
        if let Some(socket) = self.io().successor.take() {
            self.wire.close(socket);
        }
        if let Reply::Error(why) = reply {
            self.give(repl::Event::SuccessorRefused(why));
        }
    }

    fn send_packet(&mut self, link: LinkId, bytes: Arc<[u8]>) {
        let Some(&(_, socket)) = self.io().links.iter().find(|(other, _)| *other == link) else {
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

impl ClusterHost for Driver<'_> {
    fn clock(&self) -> Millis {
        clock(self.machine, self.wire)
    }

    fn round_ms(&self) -> i64 {
        self.p.now_ms
    }

    fn node_with_facts(&mut self) -> (&mut DataNode, impl Facts) {
        let keys = Keys { slots: self.node_disk().slots, values: self.p.store.values };
        (&mut self.p.node, keys)
    }

    fn has_data(&self) -> bool {
        self.p.store.values != [0; KEYS]
    }

    fn is_script_suspended(&self) -> bool {
        self.p.script.is_some()
    }

    fn close_script_client(&mut self) {
        self.abandon_script();
    }

    fn are_writes_paused(&self) -> bool {
        self.is_paused()
    }

    fn may_remove_keys(&self) -> bool {
        self.p.is_primary() && !self.is_paused() && !self.status().has(member::Reason::NoQuorum)
    }

    fn has_migrating_keys(&self) -> bool {
        self.p.cluster.as_ref().is_some_and(|io| io.migrate.is_some())
    }

    fn is_dropping(&self, slots: &SlotSet) -> bool {
        let (Some(io), Some(disk)) = (&self.p.cluster, &self.machine.node) else { return false };
        (0..KEYS).any(|key| io.dropping[key] && slots.contains(disk.slots[key]))
    }

    fn take_synced_slots(&mut self) -> Option<String> {
        self.io().synced.take()
    }

    fn next_move_event(&mut self) -> Option<MoveEvent> {
        self.io().streams.next_event()
    }

    fn queue_move_event(&mut self, event: MoveEvent) {
        self.io().streams.report(event);
    }

    fn replicate(&mut self, command: StreamCommand) {
        match command {
            StreamCommand::SetSlot(words) => self.stream(&words.join(" ")),
            StreamCommand::Imports(list) => self.stream(&format!("{} {list}", moves::IMPORTS)),
            StreamCommand::SyncSlots(_) => unreachable!("no replica of this world is Valkey"),
        }
    }

    fn ask_replicas(&mut self) {
        node::Host::handle(self, member::Event::AwaitsReplicas);
    }

    fn answer_setslot(&mut self, client: ClientId, reply: Reply) {
        self.answer_waiting(client, reply);
    }

    fn carry_out_for_cluster(&mut self, action: Action) {
        let state = self.p.node.cluster_state().expect("the server is in a cluster");
        if state.core().myself().is_replica() {
            self.check.nodes.bus.see_replica(self.s, state.core());
        }
        let is_seen_by_script = matches!(
            action,
            Action::Changed | Action::Follow { .. } | Action::Flush | Action::DropSlots(_) | Action::Move(_)
        );
        if is_seen_by_script && self.p.script.is_some() {
            self.check.fail(format!("server {} changes its role, routes or data in the middle of a script", self.s));
        }
        match action {
            Action::Connect { link, ip, .. } => {
                let socket = self.wire.dial_bus(self.s, ip);
                self.io().links.push((link, socket));
            }
            Action::Resolve { id, name } => {
                self.later(self.plan.delay_ms.1, Input::Cluster(Report::Resolved(id, locate(&name).0)));
            }
            Action::Send { link, bytes, .. } => self.send_packet(link, bytes),
            Action::Close(link) => {
                let closed = self.io().links.extract_if(.., |(other, _)| *other == link).next();
                if let Some((_, socket)) = closed {
                    self.wire.close(socket);
                }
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
                let routes = Routes::of(self.core(), slots);
                let io = self.io();
                let old = std::mem::replace(&mut io.routes, routes);
                for key in (0..KEYS).filter(|key| old.is_importing(*key) && !io.routes.is_importing(*key)) {
                    io.turns.end_in(slots[key]);
                }
                self.empty_returned_slots();
            }
            Action::Follow { keeps_history, .. } => self.check.counts.shard_changes += u64::from(!keeps_history),
            Action::Promote => {
                self.check.nodes.see_promotion(self.s, state.core(), state.group_role());
                self.check.counts.promotions += 1;
                self.reach(Moment::Promotion);
            }
            Action::Flush => (0..KEYS).for_each(|key| self.delete(key)),
            Action::DropSlots(lost) => self.drop_slots(&lost.all),
            Action::PauseWrites => self.reach(Moment::Pause),
            Action::Group(cluster::GroupOrder::Leave { .. }) => self.p.has_left = true,
            Action::ResumeWrites | Action::Group(_) => {}
            Action::Move(action) => self.carry_out_move(action),
            Action::Deliver { .. } => unreachable!("no client of a cluster publishes"),
            Action::Reply { client, reply } => self.answer_waiting(client, reply),
            Action::Exit => self.check.fail(format!("server {} is taken for a copy", self.s)),
            Action::Log { text, .. } => self.tell(|| text),
        }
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
