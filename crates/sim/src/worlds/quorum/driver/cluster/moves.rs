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
use node::clustered;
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

/// The streams of all jobs, and the events that the core has yet to hear.
#[derive(Debug, Default)]
pub struct Streams {
    open: Vec<Stream>,
    /// The keys whose writers wait, and those whose readers wait too.
    held: [bool; KEYS],
    sealed: [bool; KEYS],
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

    pub fn next_event(&mut self) -> Option<MoveEvent> {
        self.events.pop_front()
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
        &mut self.io().streams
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
                if let Some(export) = self.streams().open.iter_mut().find(|stream| stream.job == job) {
                    export.keys = keys_in(&slots, homes);
                }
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
            MoveAction::Empty(_, lost) => self.drop_slots(&lost.all),
            MoveAction::Restrict { held, sealed, .. } => {
                (self.streams().held, self.streams().sealed) = (keys_in(&held, homes), keys_in(&sealed, homes));
            }
            MoveAction::ListImports(_) | MoveAction::Replicate(_) => {}
        }
    }

    /// A client has written a key, which an export may want.
    pub(in crate::worlds::quorum::driver) fn export_write(&mut self, key: usize) {
        let export = self.p.cluster.as_ref().and_then(|io| io.streams.open.iter().find(|stream| stream.keys[key]));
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
            | Parcel::Local(_)
            | Parcel::Relay(_)
            | Parcel::Message => unreachable!("no target sends {parcel:?}"),
        };
        self.streams().report_on(socket, event);
    }

    /// Runs a command of a source.
    pub(super) fn import(&mut self, socket: Socket, item: Item) {
        clustered::prepare_command(self);
        match (item, self.streams().job_of(socket)) {
            _ if !self.wire.is_open(socket) => {}
            (Item::Message(message), Some(job)) => {
                clustered::handle(self, Event::Move(MoveEvent::Job(job, JobEvent::Message(*message))))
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
                let words = message.words();
                let words: Vec<_> = words.iter().map(String::as_bytes).collect();
                clustered::call(self, |this, now| match this.p.node.cluster_mut().establish(now, &words) {
                    Ok(job) => this.streams().open.push(Stream { job, socket, is_export: false, keys: [false; KEYS] }),
                    Err(refusal) => this.reply(socket, cluster::Reply::Error(format!("ERR {refusal}"))),
                });
            }
            (item @ (Item::Keys(_) | Item::Accepted), _) => unreachable!("no source sends {item:?} now"),
        }
    }

    /// A client's connection has closed.
    pub(in crate::worlds::quorum::driver) fn client_gone(&mut self, socket: Socket) {
        if let Some(io) = &mut self.p.cluster {
            io.streams.report_on(socket, JobEvent::Broken("the source is gone".into()));
        }
    }
}
