//! Local reads: a replica's [`ReadGate`], and the primary's answers to its questions. A read that would be relayed gets an error.
//!
//! The server's relay starts anew whenever its primary changes. Here the gate and its link stay, so that answers of former primaries reach it.

use super::{Driver, Process};
use crate::quorum::store::{Command, Value, Version};
use crate::quorum::wire::{Parcel, Socket};
use member::Access;
use node::Host;
use relay::{Applied, History, Permit, Position, ReadGate, ReadOffset, Reason, Step};
use std::collections::BTreeMap;

/// The link is closed when a question has had no answer for so long, milliseconds.
const SILENCE_MS: i64 = 1000;

/// What travels for local reads.
#[derive(Debug)]
pub enum LocalNote {
    /// The call with this number, which a replica is to answer.
    Read(u32),
    /// `REPLCONF read-offset`.
    Question,
    /// Its answer.
    Offset(Option<ReadOffset>),
}

/// The reply to a read that has run.
#[derive(Debug)]
struct Reply {
    value: Value,
    /// The record and the version that it shows, if a group's promise covers it.
    shows: Option<(usize, Version)>,
}

/// A server's local reads. A reader is a client's socket and the number of its call.
#[derive(Debug, Default)]
pub struct LocalReads {
    pub gate: ReadGate<(Socket, u32)>,
    pub link: Option<Socket>,
    held: BTreeMap<u32, Reply>,
}

fn position_in(history: repl::ReplicationId, offset: u64) -> Position {
    Position { history: History::parse(history.as_str().as_bytes()).expect("it is a replication ID"), offset }
}

impl Process {
    fn position(&self) -> Option<Position> {
        self.member().position().map(|(history, offset)| position_in(history, offset))
    }
}

impl Driver<'_> {
    pub(super) fn serve_local(&mut self, slot: usize, note: LocalNote) {
        let socket = self.session(slot).socket;
        match note {
            LocalNote::Read(number) => {
                if self.p.local_reads.gate.wait(self.p.now_ms, (socket, number)).is_err() {
                    self.p.outbox.push((socket, Parcel::Answer(number, None)));
                }
            }
            LocalNote::Question => {
                let answer = self.change(|member, now| member.read_offset(now)).map(|answer| ReadOffset {
                    position: position_in(answer.history, answer.offset),
                    is_committed: answer.is_committed,
                    deviation: 0,
                    unix_ms: 0,
                });
                let waits = answer.is_some_and(|answer| answer.is_committed);
                let access = if waits { Access::Offset } else { Access::Nothing };
                self.reply_through_gate(slot, Parcel::Local(LocalNote::Offset(answer)), access);
            }
            LocalNote::Offset(_) => unreachable!("an answer is no command"),
        }
    }

    /// Something has come over the link of the questions.
    pub(super) fn read_offsets(&mut self, parcel: Parcel) {
        if let Parcel::Local(LocalNote::Offset(answer)) = parcel {
            self.p.local_reads.gate.answered(self.p.now_ms, answer.ok_or(Reason::Primary));
            if answer.is_some() {
                return;
            }
        } else if matches!(parcel, Parcel::SynAck) {
            return;
        }
        self.close_questions();
    }

    fn close_questions(&mut self) {
        if let Some(socket) = self.p.local_reads.link.take() {
            self.wire.close(socket);
        }
        self.p.local_reads.gate.link_lost(self.p.now_ms);
    }

    /// The stream from the offset `start` on has changed these keys.
    pub(super) fn note_stream(&mut self, start: u64, keys: Vec<Option<u64>>) {
        if let Some(end) = self.p.position().filter(|_| self.p.local_reads.gate.tracks_changes()) {
            self.p.local_reads.gate.note_stream(start, end, keys.into_iter());
        }
    }

    pub(super) fn advance_local_reads(&mut self) {
        let now_ms = self.p.now_ms;
        if self.p.local_reads.gate.unanswered_since_ms().is_some_and(|since_ms| now_ms - since_ms >= SILENCE_MS) {
            self.close_questions();
        }
        let member = self.p.member();
        let position = self.p.position().filter(|_| member.is_linked() && member.loading() == member::Loading::No);
        let applied =
            position.map(|position| Applied { position, deviation: 0, is_in_group: member.group().is_some() });
        self.p.local_reads.gate.advance(now_ms, applied.ok_or(Reason::Replica));
        while let Some(step) = self.p.local_reads.gate.poll() {
            match step {
                Step::Run(reader, permit) => self.run_local_read(reader, permit),
                Step::Release((socket, number)) => {
                    let reply = self.p.local_reads.held.remove(&number).expect("it was held");
                    self.check.counts.held_reads += 1;
                    self.send_local_reply(socket, number, reply);
                }
                Step::Relay((socket, number), _) => {
                    self.p.local_reads.held.remove(&number);
                    self.send(socket, Parcel::Answer(number, None));
                }
            }
        }
        if self.p.local_reads.gate.ask(now_ms) {
            self.send_question();
        }
    }

    fn send_question(&mut self) {
        if self.p.local_reads.link.is_none() {
            self.p.local_reads.link = self.p.member().primary().map(|(host, _)| self.wire.dial(self.s, host));
        }
        match self.p.local_reads.link {
            Some(socket) => self.send(socket, Parcel::Local(LocalNote::Question)),
            None => self.close_questions(),
        }
    }

    fn run_local_read(&mut self, (socket, number): (Socket, u32), permit: Permit) {
        let Command::Get(key) = self.check.history.calls[number as usize].command else {
            unreachable!("only reads are local");
        };
        let group = self.group().filter(|_| permit.needs_commit());
        self.check.history.calls[number as usize].group = group;
        self.check.history.run(number, self.check.tree.len(self.p.store.version));
        let shows = group.and(self.p.store.record).map(|record| (record, self.p.store.changed[key]));
        let reply = Reply { value: self.p.store.values[key], shows };
        let gate = &mut self.p.local_reads.gate;
        if gate.release_or_hold(self.p.now_ms, (socket, number), permit, gate.last_change(key as u64)) {
            self.send_local_reply(socket, number, reply);
        } else {
            self.p.local_reads.held.insert(number, reply);
        }
    }

    fn send_local_reply(&mut self, socket: Socket, number: u32, reply: Reply) {
        self.tell(|| format!("answers call {number} by itself"));
        if let Some((record, version)) = reply.shows.filter(|_| !self.has_crashed()) {
            self.check.counts.local_reads += 1;
            self.check.reply_leaves(self.s, record, version);
        }
        self.send(socket, Parcel::Answer(number, Some(reply.value)));
    }
}
