//! `CLUSTER` of clients and of the primary's stream.

use super::moves::{IMPORTS, Item};
use super::{Driver, Note};
use crate::quorum::store::{KEYS, Value};
use crate::quorum::wire::{Parcel, Socket};
use base::slots::Slot;
use cluster::moves::MoveEvent;
use cluster::{Answer, Caller, ClientId, Facts, LinkId, Reply};
use node::clustered;

/// The slot and the value of each key.
pub struct Keys {
    pub slots: [Slot; KEYS],
    pub values: [Value; KEYS],
}

impl Facts for Keys {
    fn has_keys(&self) -> bool {
        self.values != [0; KEYS]
    }

    fn has_keys_in(&self, slot: Slot) -> bool {
        (0..KEYS).any(|key| self.slots[key] == slot && self.values[key] != 0)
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
    /// Runs a command of the client in this slot.
    pub(in crate::worlds::quorum::driver) fn serve_note(&mut self, slot: usize, note: Note) {
        let socket = self.session(slot).socket;
        match note {
            Note::Asking => self.session(slot).is_asking = true,
            _ if self.machine.is_unconverted => self.reply(socket, Reply::Error("ERR no cluster mode".into())),
            Note::Command(_) | Note::TakeTurn | Note::Restore(_) | Note::Move(_) if self.p.member().is_starting() => {
                self.reply(socket, Reply::Error("LOADING".into()))
            }
            Note::Command(text) if text.starts_with("MIGRATE ") => self.begin_migrate(socket, &text),
            Note::Command(text) => self.run_command(socket, text),
            Note::Move(item) => self.import(socket, item),
            Note::TakeTurn => {
                self.session(slot).turn = Some(self.io().turns.take());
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

    pub(super) fn answer_waiting(&mut self, client: ClientId, reply: Reply) {
        let waiting = self.io().waiting.extract_if(.., |(other, _)| *other == client).next();
        if let Some((_, socket)) = waiting {
            self.reply(socket, reply);
        }
    }

    fn run_command(&mut self, socket: Socket, text: String) {
        self.tell(|| format!("CLUSTER {text}"));
        clustered::prepare_command(self);
        // A replica keeps the epoch of `BUMPEPOCH` if it then wins with a smaller one.
        if text.contains("TAKEOVER") || (text == "BUMPEPOCH" && self.core().myself().is_replica()) {
            self.check.nodes.bus.see_takeover(self.s);
        }
        let client = ClientId(socket.number());
        self.io().waiting.push((client, socket));
        let respond = |this: &mut Self, answer| {
            if let Answer::Now(reply) = answer {
                this.answer_waiting(client, reply);
            }
        };
        let caller = Caller { client: Some(client), ..Caller::default() };
        clustered::command(self, caller, &words_of(&text), |this| this.stream(&text), respond);
    }

    /// Puts a subcommand of `CLUSTER` into the stream.
    pub(super) fn stream(&mut self, text: &str) {
        let mut bytes = Vec::new();
        resp::encode_command(&mut bytes, words_of(&format!("CLUSTER {text}")).into_iter());
        self.record(&bytes);
    }

    /// Runs `CLUSTER` of the primary's stream.
    pub(in crate::worlds::quorum::driver) fn obey_stream(&mut self, args: &resp::Args) {
        if self.machine.is_unconverted {
            return;
        }
        if &args[1] == IMPORTS.as_bytes() {
            let words: Vec<_> = args.iter_from(2).map(String::from_utf8_lossy).collect();
            return self.io().streams.report(MoveEvent::ImportsListed(words.join(" ")));
        }
        clustered::prepare_command(self);
        let (caller, words) = (Caller { is_primary: true, ..Caller::default() }, args.iter_from(1).collect::<Vec<_>>());
        // The log has the request already, as it came.
        clustered::command(self, caller, &words, |_| (), |_, _| ());
    }
}
