//! Clients as libraries make them: each checks the role when it connects, and stays on that connection until it closes or is silent.
//!
//! They know where servers call themselves primaries, stale ones included, and pick any. That is the worst that a sentinel could tell them.

use super::check::Checker;
use super::driver::LocalNote;
use super::store::{Command, KEYS};
use super::wire::{FIRST_CLIENT, Happening, Parcel, Socket, Wire};
use crate::Time;
use crate::sharing::Edit;

/// How a client behaves.
#[derive(Clone, Copy, Debug)]
pub struct Habits {
    /// The mean pause between its calls, milliseconds.
    pub pause_ms: u64,
    /// How many calls it has under way at most.
    pub window: usize,
    /// How many of a hundred calls write. One that only reads is not held up by a primary that cannot commit.
    pub write_percent: u64,
    /// After this long without an answer it closes its connection, milliseconds.
    pub patience_ms: u64,
}

/// A client that looks for the primary and makes calls there.
#[derive(Debug)]
pub struct Client {
    index: usize,
    socket: Option<Socket>,
    /// The server has said that it is the primary.
    is_ready: bool,
    under_way: usize,
    /// Since when it has been waiting for a word.
    waits_since: Time,
    /// A change of the shared users or options precedes one in four of its writes.
    pub shares: bool,
    /// It only reads, and has replicas answer.
    pub reads_locally: bool,
    /// Some of its reads have two keys.
    pub reads_pairs: bool,
    /// How many messages it has got.
    pub heard: u64,
}

impl Client {
    pub fn new(index: usize) -> Self {
        Self {
            index,
            socket: None,
            is_ready: false,
            under_way: 0,
            waits_since: 0,
            shares: false,
            reads_locally: false,
            reads_pairs: false,
            heard: 0,
        }
    }

    /// Makes the next calls, or looks for a server among the bits of `servers`. It reads the `wanted` key, if there is one.
    pub fn act(&mut self, habits: Habits, wire: &mut Wire, check: &mut Checker, servers: u32, wanted: Option<usize>) {
        let pause_ms = 1 + wire.rng.below(2 * habits.pause_ms);
        wire.after(pause_ms, Happening::ClientDue(self.index));
        if (self.under_way > 0 || !self.is_ready) && wire.now > self.waits_since + habits.patience_ms {
            self.leave(wire);
        }
        if self.socket.is_none() && servers != 0 {
            let nth = wire.rng.below(servers.count_ones().into()) as usize;
            let server = (0..32).filter(|server| servers >> server & 1 == 1).nth(nth).expect("it was counted");
            self.connect(wire, server);
        }
        let burst = if wire.rng.below(4) == 0 { 3 } else { 1 };
        for _ in 0..burst {
            if !self.is_ready || self.under_way >= habits.window {
                return;
            }
            let key = wire.rng.below(KEYS as u64) as usize;
            let command = match (wanted, wire.rng.below(100) < habits.write_percent, wire.rng.below(10)) {
                (Some(key), ..) => Command::Get(key),
                (None, false, other @ 0..4) if self.reads_pairs && !self.reads_locally => {
                    Command::GetPair(other as usize % KEYS, key)
                }
                (None, false, _) => Command::Get(key),
                (None, true, 0..4) => Command::Set(key),
                (None, true, 4..7) => Command::Increment(key),
                (None, true, 7..9) => Command::SetIfAbsent(key),
                (None, true, _) => Command::Publish,
            };
            // It goes first, or its reply would always wait behind that of the write.
            if self.shares && command.is_write() && wire.rng.below(4) == 0 {
                let edit = Edit::draw(&mut wire.rng, &check.revocations.users);
                self.call(wire, check, Command::Share(edit));
            }
            self.call(wire, check, command);
        }
    }

    /// Connects to a server in place of the present one.
    pub fn connect(&mut self, wire: &mut Wire, server: usize) {
        self.leave(wire);
        let socket = wire.connect(FIRST_CLIENT + self.index, server);
        wire.send(socket, Parcel::AskRole);
        (self.socket, self.waits_since) = (Some(socket), wire.now);
    }

    /// Makes a call, if it has a primary. Returns its number.
    pub fn call(&mut self, wire: &mut Wire, check: &mut Checker, command: Command) -> Option<u32> {
        let socket = self.socket.filter(|_| self.is_ready)?;
        let number = check.history.begin(command);
        wire.tell(|| {
            format!("client {}: call {number} to server {}: {command:?}", self.index, wire.node(socket.peer()))
        });
        wire.send(
            socket,
            if self.reads_locally { Parcel::Local(LocalNote::Read(number)) } else { Parcel::Call(number) },
        );
        if self.under_way == 0 {
            self.waits_since = wire.now;
        }
        self.under_way += 1;
        Some(number)
    }

    pub fn receive(&mut self, wire: &mut Wire, check: &mut Checker, parcel: Parcel) {
        match parcel {
            Parcel::Role { is_primary } if is_primary != self.reads_locally => self.is_ready = true,
            Parcel::Role { .. } | Parcel::End => self.leave(wire),
            Parcel::Answer(number, answer) => {
                wire.tell(|| format!("client {}: call {number} ends: {answer:?}", self.index));
                check.answered(number, answer);
                (self.under_way, self.waits_since) = (self.under_way - 1, wire.now);
                // Some libraries look for another primary after an error, and some do not.
                if answer.is_none() && wire.rng.below(3) == 0 {
                    self.leave(wire);
                }
            }
            Parcel::Message => self.heard += 1,
            Parcel::SynAck => {}
            Parcel::Syn
            | Parcel::Bytes(_)
            | Parcel::Ack { .. }
            | Parcel::Snapshot(_)
            | Parcel::Peer(_)
            | Parcel::Command(_)
            | Parcel::Reply(_)
            | Parcel::AskRole
            | Parcel::Cluster(_)
            | Parcel::Local(_)
            | Parcel::Relay(_)
            | Parcel::Call(_) => unreachable!("nobody sends a client {parcel:?}"),
        }
    }

    fn leave(&mut self, wire: &mut Wire) {
        if let Some(socket) = self.socket.take() {
            wire.close(socket);
        }
        (self.is_ready, self.under_way) = (false, 0);
    }
}
