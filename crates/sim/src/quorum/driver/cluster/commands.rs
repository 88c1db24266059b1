//! `CLUSTER` of clients and of the primary's stream. `SETSLOT` waits for the replicas, as `cluster/src/replicated_setslot.rs` describes.

use super::moves::{IMPORTS, Item};
use super::{Driver, Note, moment};
use crate::quorum::store::{KEYS, Value};
use crate::quorum::wire::{Parcel, Socket};
use base::slots::Slot;
use cluster::moves::MoveEvent;
use cluster::{Answer, Caller, ClientId, Cluster, Facts, LinkId, ReplicatedSetSlot, Reply, SetSlotOutcome};
use member::Event;

/// A `SETSLOT` that has been streamed and has not run yet.
#[derive(Debug)]
pub struct Request {
    setslot: ReplicatedSetSlot,
    client: ClientId,
    text: String,
}

/// The slot and the value of each key.
struct Keys([Slot; KEYS], [Value; KEYS]);

impl Facts for Keys {
    fn has_keys(&self) -> bool {
        self.1 != [0; KEYS]
    }

    fn has_keys_in(&self, slot: Slot) -> bool {
        (0..KEYS).any(|key| self.0[key] == slot && self.1[key] != 0)
    }

    fn send_buffer(&self, _: LinkId) -> (usize, usize) {
        (0, 0)
    }
}

fn words_of(text: &str) -> Vec<&[u8]> {
    text.split_whitespace().map(str::as_bytes).collect()
}

impl Note {
    /// Whether it is a command that makes the stream grow.
    pub fn is_write(&self) -> bool {
        matches!(self, Self::Restore(_) | Self::Move(Item::Keys(_)))
            || matches!(self, Self::Command(text) if text.starts_with("SETSLOT") || text.starts_with("MIGRATE "))
    }
}

impl Driver<'_> {
    fn keys(&mut self) -> Keys {
        Keys(self.node_disk().slots, self.p.store.values)
    }

    /// Runs a command of the client in this slot.
    pub(in crate::quorum::driver) fn serve_note(&mut self, slot: usize, note: Note) {
        let socket = self.session(slot).socket;
        match note {
            Note::Asking => self.session(slot).is_asking = true,
            Note::Command(_) | Note::TakeTurn | Note::Restore(_) | Note::Move(_) if self.p.member.is_starting() => {
                self.reply(socket, Reply::Error("LOADING".into()))
            }
            Note::Command(text) if text.starts_with("MIGRATE ") => self.begin_migrate(socket, &text),
            Note::Command(text) => self.run_command(socket, text),
            Note::Move(item) => self.import(socket, item),
            Note::TakeTurn => {
                self.session(slot).turn = Some(self.node().turns.take());
                self.reply(socket, Reply::Status("OK".into()));
            }
            Note::Restore(keys) => self.restore(slot, &keys),
            Note::Packet(_) | Note::Reply(_) | Note::Detour(..) | Note::OpenSlots(_) => {
                unreachable!("{note:?} is no command")
            }
        }
    }

    pub(super) fn reply(&mut self, socket: Socket, reply: Reply) {
        self.tell(|| format!("replies {reply:?}"));
        self.p.outbox.push((socket, Parcel::Cluster(Note::Reply(reply))));
    }

    pub(super) fn answer_later(&mut self, client: ClientId, reply: Reply) {
        let waiting = self.node().waiting.extract_if(.., |(other, _)| *other == client).next();
        waiting.into_iter().for_each(|(_, socket)| self.reply(socket, reply.clone()));
    }

    fn run_command(&mut self, socket: Socket, text: String) {
        self.tell(|| format!("CLUSTER {text}"));
        self.tell_data();
        self.tell_moves();
        // A replica keeps the epoch of `BUMPEPOCH` if it then wins with a smaller one.
        if text.contains("TAKEOVER") || (text == "BUMPEPOCH" && self.node().core.myself().is_replica()) {
            self.check.nodes.bus.see_takeover(self.s);
        }
        let (client, keys) = (ClientId(socket.number()), self.keys());
        self.node().waiting.push((client, socket));
        let setslot = self.node().core.replicated_setslot(&words_of(&text), &keys).filter(|_| self.status().records);
        if let Some(setslot) = setslot {
            self.stream(&text);
            let (now, node) = (self.clock().monotonic, self.p.member.node());
            let online: Vec<_> =
                node.replicas().iter().filter(|(_, replica)| replica.is_online()).map(|(id, _)| id).collect();
            if setslot.waits() && !online.is_empty() {
                let offset = node.offset();
                self.node().pending_setslots.begin(now, setslot, offset, online, Request { setslot, client, text });
                return self.handle(Event::AwaitsReplicas);
            }
        }
        self.run_in_core(client, &text, false);
    }

    /// Returns whether the command was not refused.
    fn run_in_core(&mut self, client: ClientId, text: &str, was_replicated: bool) -> bool {
        let (now, keys, caller) = (self.clock(), self.keys(), Caller { client: Some(client), ..Caller::default() });
        let run = if was_replicated { Cluster::run_replicated_setslot } else { Cluster::command };
        let answer = run(&mut self.node().core, now, caller, &words_of(text), &keys);
        let has_succeeded = !matches!(answer, Answer::Now(Reply::Error(_)));
        self.act();
        if let Answer::Now(reply) = answer {
            self.answer_later(client, reply);
        }
        has_succeeded
    }

    /// Runs or refuses each `SETSLOT` whose wait for the replicas is over.
    pub(super) fn finish_setslots(&mut self) {
        while !self.is_paused() {
            let (replicas, node) = (self.p.member.node().replicas(), self.p.node.as_mut().expect("it is a node"));
            let lacks = |id, offset| replicas.get(id).is_some_and(|replica| !replica.has_all(offset));
            let Some((Request { setslot, client, text }, end)) =
                node.pending_setslots.poll(moment(self.p.now_ms), lacks)
            else {
                return;
            };
            let has_succeeded = end == SetSlotOutcome::Acknowledged && self.run_in_core(client, &text, true);
            if end == SetSlotOutcome::TimedOut {
                self.answer_later(client, Reply::Error("NOREPLICAS".into()));
            }
            if let Some(words) = self.node().core.restate(setslot, has_succeeded) {
                self.stream(&words.join(" "));
            }
        }
    }

    /// Puts a subcommand of `CLUSTER` into the stream.
    pub(super) fn stream(&mut self, text: &str) {
        let mut bytes = Vec::new();
        resp::encode_command(&mut bytes, words_of(&format!("CLUSTER {text}")).into_iter());
        self.record(&bytes);
    }

    /// Runs `CLUSTER` of the primary's stream.
    pub(in crate::quorum::driver) fn obey_stream(&mut self, args: &resp::Args) {
        if &args[1] == IMPORTS.as_bytes() {
            let words: Vec<_> = args.iter_from(2).map(String::from_utf8_lossy).collect();
            return self.node().streams.report(MoveEvent::ImportsListed(words.join(" ")));
        }
        self.tell_data();
        let (now, keys, caller) = (self.clock(), self.keys(), Caller { is_primary: true, ..Caller::default() });
        self.node().core.command(now, caller, &args.iter_from(1).collect::<Vec<_>>(), &keys);
        self.act();
    }
}
