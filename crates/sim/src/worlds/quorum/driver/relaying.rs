//! Gives a process's [`Relays`] their part of each round, if the world has relays, and runs the calls of their links.
//! Such a link also has a session of the driver, by which its replies pass the commit gate.

use super::replies::Shows;
use super::{Driver, Exit};
use crate::quorum::relays::{Relays, Request, Server, Surroundings};
use crate::quorum::slow_work::Cost;
use crate::quorum::store::{Parser, Value};
use crate::quorum::wire::{Parcel, Socket};
use member::{Access, Reason};
use node::round::RoundHost;
use relay::mutants::{Mutant, breaks};

impl Driver<'_> {
    pub(super) fn with_relays<T>(&mut self, call: impl FnOnce(&mut Relays, &mut Surroundings) -> T) -> Option<T> {
        if self.p.relays.is_none() || self.has_crashed() {
            return None;
        }

        let now = self.now();
        let server = Server { member: self.p.node.member(), store: &self.p.store, now, script_key: self.script_key() };
        let mut around = Surroundings {
            s: self.s,
            now_ms: self.p.now_ms,
            plan: self.plan,
            wire: self.wire,
            check: self.check,
            server: Some(server),
        };
        Some(call(self.p.relays.as_deref_mut()?, &mut around))
    }

    /// Returns the parcel unless it belongs to `primary-port`.
    pub(super) fn read_for_relays(&mut self, socket: Socket, parcel: Parcel) -> Option<Parcel> {
        let is_stream = self.p.link_socket() == Some(socket) && matches!(parcel, Parcel::Bytes(_));
        self.with_relays(|relays, around| relays.note_parcel(around, socket, is_stream));
        if !self.p.relays.as_ref().is_some_and(|relays| relays.wants(socket, &parcel)) {
            return Some(parcel);
        }
        if let Some(slot) = self.slot_of(socket)
            && !self.session(slot).is_link
        {
            self.p.sessions[slot] = None;
            self.with_relays(|relays, around| relays.adopt(around, socket));
        }
        self.with_relays(|relays, around| relays.read(around, socket, parcel));
        self.show_messages_of_links(self.shows(None));
        None
    }

    /// The message with this number has entered the stream.
    pub(super) fn publish_to_links(&mut self, number: u32, shows: Shows) {
        self.with_relays(|relays, around| relays.primary.publish(around, number));
        self.show_messages_of_links(shows);
    }

    /// Gives the commit gate the messages that links have just got, also those of a replay.
    fn show_messages_of_links(&mut self, shows: Shows) {
        while let Some(socket) = self.p.relays.as_mut().and_then(|relays| relays.primary.next_listener()) {
            let slot = self.slot_of_link(socket);
            self.session(slot).push_message(shows);
        }
    }

    fn slot_of_link(&mut self, socket: Socket) -> usize {
        if self.slot_of(socket).is_none() {
            self.open_session(socket);
        }

        let slot = self.slot_of(socket).expect("it was just opened");
        self.session(slot).is_link = true;
        self.session(slot).has_receipts = self.plan.relaying.is_some_and(|relaying| relaying.has_receipts);
        slot
    }

    /// Runs the requests that links have brought, unless they have to wait.
    pub(super) fn run_relayed_requests(&mut self) {
        if self.p.relays.is_none() {
            return;
        }

        let has_receipts = self.plan.relaying.is_some_and(|relaying| relaying.has_receipts);
        let awaits_successor = has_receipts && self.status().has(Reason::AwaitsSuccessor);
        while self.p.script.is_none() && self.p.is_primary() && !self.is_paused() && !awaits_successor {
            let Some(Some((socket, request))) = self.with_relays(|relays, around| relays.next_request(around)) else {
                return;
            };
            let slot = self.slot_of_link(socket);
            match request {
                Request::Plain => self.reply_through_gate(slot, Parcel::Relay(Vec::new()), Access::Nothing),
                Request::Confirmation => {
                    let access = if breaks(Mutant::ConfirmsWithoutProbe) { Access::Nothing } else { Access::Offset };
                    self.reply_through_gate(slot, Parcel::Relay(Vec::new()), access);
                }
                Request::Call { number, padding } => self.run_relayed_call(slot, number, padding),
            }
        }
    }

    fn run_relayed_call(&mut self, slot: usize, number: u32, padding: usize) {
        let socket = self.session(slot).socket;
        if padding > 0 {
            self.check.costs.insert(number, Cost { bytes: padding, ms: 0 });
        }

        self.p.relayed_call = Some((socket, number));
        self.run_call(slot, number);
        if self.p.relayed_call.take().is_some() {
            let Some(&Parcel::Answer(_, answer)) = self.session(slot).last_output() else {
                unreachable!("a call gets an answer")
            };
            self.check.counts.refused_calls += u64::from(answer.is_none());
            self.with_relays(|relays, around| relays.primary.answer(around, socket, number, answer));
        }
    }

    /// A call has changed the data, and its effects of this length are about to enter the stream.
    pub(super) fn record_receipt(&mut self, number: u32, answer: Value, effect_bytes: usize) {
        let Some((socket, _)) = self.p.relayed_call.take_if(|(_, relayed)| *relayed == number) else { return };
        let write = |relays: &mut Relays, around: &mut Surroundings| {
            relays.primary.answer_write(around, socket, (number, answer), effect_bytes)
        };
        if let Some(receipt) = self.with_relays(write) {
            self.record(&receipt);
        }
    }

    /// Frees the slots of the links that have ended.
    pub(super) fn close_lost_links(&mut self) {
        for slot in 0..self.p.sessions.len() {
            if self.p.sessions[slot]
                .as_ref()
                .is_some_and(|session| session.is_link && !self.wire.is_open(session.socket))
            {
                self.close_session(slot);
            }
        }
    }

    /// Sends bytes of the stream. If the process is to crash at a receipt, nothing after that receipt leaves, and the
    /// call returns true.
    pub(super) fn send_stream(&mut self, socket: Socket, bytes: &[u8]) -> bool {
        let end = self.p.crashes_at_receipt.and_then(|_| end_of_first_receipt(bytes));
        if !self.has_crashed() {
            self.wire.send_stream(socket, &bytes[..end.unwrap_or(bytes.len())]);
        }
        end.is_some()
    }

    pub(super) fn crash_at_receipt(&mut self) {
        if let Some((loss, down_ms)) = self.p.crashes_at_receipt.take() {
            self.p.exit = Some(Exit { loss, down_ms, disk: Some(self.machine.aof.disk.image()) });
        }
    }
}

fn end_of_first_receipt(bytes: &[u8]) -> Option<usize> {
    const PING: &[u8] = b"*2\r\n$4\r\nPING\r\n";

    let mut parser = Parser::default();
    for start in (0..bytes.len()).filter(|start| bytes[*start..].starts_with(PING)) {
        if let Some(args) = parser.first(&bytes[start..]).filter(relay::is_receipt) {
            return Some(start + args.raw().len());
        }
    }
    None
}
