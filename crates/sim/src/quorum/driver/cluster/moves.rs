//! The streams of atomic slot migration, as the server's `drivers/cluster/moves` keeps them. A source's stream is a connection of its
//! own, and a target's is a client.

use super::keys::Copied;
use super::{Driver, Note};
use crate::quorum::driver::replies::Change;
use crate::quorum::faults::Moment;
use crate::quorum::store::KEYS;
use crate::quorum::wire::{Parcel, Socket};
use base::slots::{Slot, SlotSet};
use cluster::Event;
use cluster::moves::{JobEvent, JobId, Message, MoveAction, MoveEvent};
use member::Writes;
use std::collections::VecDeque;

/// How the list of a primary's imports begins in its stream, after `CLUSTER`.
pub const IMPORTS: &str = "IMPORTS";

/// What a stream carries.
#[derive(Debug)]
pub enum Item {
    Message(Box<Message>),
    Accepted,
    /// The snapshot, or a key after a write.
    Keys(Vec<Copied>),
}

#[derive(Debug)]
struct Stream {
    job: JobId,
    socket: Socket,
    is_export: bool,
    /// The keys whose writes an export passes on.
    keys: [bool; KEYS],
}

/// See the module's description.
#[derive(Debug, Default)]
pub struct Streams {
    open: Vec<Stream>,
    /// The keys whose writers wait, and those whose readers wait too.
    held: [bool; KEYS],
    sealed: [bool; KEYS],
    /// Jobs that wait until these keys are deleted.
    emptying: Vec<(JobId, [bool; KEYS])>,
    /// Lists of imports for the replicas. They wait while writes are paused.
    for_replicas: Vec<String>,
    /// The number of online replicas, and the sum of their ids.
    replicas: (usize, u64),
    events: VecDeque<MoveEvent>,
}

impl Streams {
    /// Whether a call for this key waits.
    pub fn holds(&self, key: usize, is_write: bool) -> bool {
        if is_write { self.held[key] } else { self.sealed[key] }
    }

    /// Whether the core has something to hear.
    pub fn has_events(&self) -> bool {
        !self.events.is_empty()
    }

    pub fn is_export(&self, socket: Socket) -> bool {
        self.open.iter().any(|stream| stream.socket == socket && stream.is_export)
    }

    pub fn report(&mut self, event: MoveEvent) {
        self.events.push_back(event);
    }

    /// Reports an event for the job of this connection, if it has one.
    pub fn report_on(&mut self, socket: Socket, event: JobEvent) {
        self.events.extend(self.job_of(socket).map(|job| MoveEvent::Job(job, event)));
    }

    fn job_of(&self, socket: Socket) -> Option<JobId> {
        self.open.iter().find(|stream| stream.socket == socket).map(|stream| stream.job)
    }
}

fn keys_in(slots: &SlotSet, homes: [Slot; KEYS]) -> [bool; KEYS] {
    homes.map(|slot| slots.contains(slot))
}

impl Driver<'_> {
    fn streams(&mut self) -> &mut Streams {
        &mut self.node().streams
    }

    fn send_item(&mut self, job: JobId, item: Item) {
        if let Some(&Stream { socket, .. }) = self.streams().open.iter().find(|stream| stream.job == job) {
            self.send(socket, Parcel::Cluster(Note::Move(item)));
        }
    }

    pub(super) fn carry_out_move(&mut self, action: MoveAction) {
        let homes = self.node_disk().slots;
        match action {
            MoveAction::Connect { job, ip, .. } => {
                let socket = self.wire.dial(self.s, &ip.to_string());
                self.streams().open.push(Stream { job, socket, is_export: true, keys: [false; KEYS] });
            }
            MoveAction::Snapshot(job, slots) => {
                let export = self.streams().open.iter_mut().find(|stream| stream.job == job);
                export.into_iter().for_each(|stream| stream.keys = keys_in(&slots, homes));
                let copies = self.copies(|slot| slots.contains(slot));
                self.send_item(job, Item::Keys(copies));
            }
            MoveAction::Accept(job, _) => self.send_item(job, Item::Accepted),
            MoveAction::Send(job, message) => {
                self.tell(|| format!("sends {message:?}"));
                self.check.counts.handoffs += u64::from(matches!(message, Message::RequestFailover));
                if message != Message::Ack {
                    self.reach(Moment::Move);
                }
                self.send_item(job, Item::Message(Box::new(message)));
            }
            MoveAction::Close(job) => {
                let Some(stream) = self.streams().open.extract_if(.., |stream| stream.job == job).next() else {
                    return;
                };
                // Its session ends as if the source had closed it.
                self.wire.close(stream.socket);
                if let Some(slot) = self.slot_of(stream.socket) {
                    self.session(slot).postponed.clear();
                    self.p.inbox.push(super::Input::Parcel(stream.socket, Parcel::End));
                }
            }
            MoveAction::Empty(job, slots) => {
                self.drop_slots(&slots);
                self.streams().emptying.push((job, keys_in(&slots, homes)));
            }
            MoveAction::Restrict { held, sealed, .. } => {
                (self.streams().held, self.streams().sealed) = (keys_in(&held, homes), keys_in(&sealed, homes));
            }
            MoveAction::ListImports(list) => self.streams().for_replicas.push(list),
            MoveAction::Replicate(_) => unreachable!("no replica of this world is Valkey"),
        }
    }

    /// A client has written a key, which an export may want.
    pub(in crate::quorum::driver) fn export_write(&mut self, key: usize) {
        let export = self.p.node.as_ref().and_then(|node| node.streams.open.iter().find(|stream| stream.keys[key]));
        if let Some(&Stream { job, .. }) = export {
            let mut copies = self.copies(|_| true);
            copies.retain(|copy| copy.key == key);
            self.send_item(job, Item::Keys(copies));
        }
    }

    /// A parcel has come on the connection of an export.
    pub(super) fn read_export(&mut self, socket: Socket, parcel: Parcel) {
        let event = match parcel {
            Parcel::SynAck => JobEvent::Opened,
            Parcel::Cluster(Note::Move(Item::Accepted)) => JobEvent::Accepted,
            Parcel::Cluster(Note::Move(Item::Message(message))) => JobEvent::Message(*message),
            parcel @ (Parcel::Cluster(_) | Parcel::End) => JobEvent::Broken(format!("{parcel:?}")),
            Parcel::Syn
            | Parcel::Bytes(_)
            | Parcel::Ack { .. }
            | Parcel::Snapshot(_)
            | Parcel::Peer(_)
            | Parcel::Command(_)
            | Parcel::Reply(_)
            | Parcel::AskRole
            | Parcel::Role { .. }
            | Parcel::Call(_)
            | Parcel::Answer(..)
            | Parcel::Message => unreachable!("no target sends {parcel:?}"),
        };
        self.streams().report_on(socket, event);
    }

    /// Runs a command of a source.
    pub(super) fn import(&mut self, socket: Socket, item: Item) {
        self.tell_data();
        self.tell_moves();
        match (item, self.streams().job_of(socket)) {
            _ if !self.wire.is_open(socket) => {}
            (Item::Message(message), Some(job)) => {
                self.tell_core(Event::Move(MoveEvent::Job(job, JobEvent::Message(*message))))
            }
            (Item::Keys(_), Some(_)) if matches!(self.status().writes(), Writes::Refuse(_)) => {
                self.streams().report_on(socket, JobEvent::Broken("a write is refused".into()));
            }
            (Item::Keys(copies), Some(_)) => {
                for copy in copies {
                    self.put(copy);
                    self.p.changes.push(Change::Removal(copy.key as u64));
                }
                self.streams().report_on(socket, JobEvent::Heard);
            }
            (Item::Message(message), None) => {
                let (words, now) = (message.words(), self.clock());
                match self.node().core.establish(now, &words.iter().map(String::as_bytes).collect::<Vec<_>>()) {
                    Ok(job) => self.streams().open.push(Stream { job, socket, is_export: false, keys: [false; KEYS] }),
                    Err(refusal) => self.reply(socket, cluster::Reply::Error(format!("ERR {refusal}"))),
                }
                self.act();
            }
            (item @ (Item::Keys(_) | Item::Accepted), _) => unreachable!("no source sends {item:?} now"),
        }
    }

    /// A client's connection has closed.
    pub(in crate::quorum::driver) fn client_gone(&mut self, socket: Socket) {
        if let Some(node) = &mut self.p.node {
            node.streams.report_on(socket, JobEvent::Broken("the source is gone".into()));
        }
    }

    pub(super) fn tell_moves(&mut self) {
        while let Some(event) = self.streams().events.pop_front() {
            self.tell_core(Event::Move(event));
        }
    }

    /// Looks at what the jobs wait for.
    pub(super) fn flush_moves(&mut self) {
        let online = self.p.member.node().replicas().iter().filter(|(_, progress)| progress.is_online());
        let replicas = online.fold((0, 0), |(count, sum), (id, _)| (count + 1, sum + id.number));
        let (is_replica, dropping) = (self.p.member.node().is_replica(), self.node().dropping);
        let streams = self.streams();
        if std::mem::replace(&mut streams.replicas, replicas) != replicas {
            streams.report(MoveEvent::ReplicasChanged { has_valkey: false });
        }
        let emptied = streams.emptying.extract_if(.., |(_, keys)| (0..KEYS).all(|key| !(keys[key] && dropping[key])));
        streams.events.extend(emptied.map(|(job, _)| MoveEvent::Job(job, JobEvent::Emptied)));
        if is_replica {
            streams.for_replicas.clear();
        } else if !streams.for_replicas.is_empty() && self.may_remove_keys() {
            for list in std::mem::take(&mut self.streams().for_replicas) {
                self.stream(&format!("{IMPORTS} {list}"));
            }
        }
    }
}
