//! Clients as cluster libraries make them: each remembers where a key was, and follows `MOVED` and `ASK`.
//!
//! A client that gets answers stays where it is, also at a primary that has been replaced. After an error or a silence it asks any node.

use crate::Time;
use crate::quorum::check::Checker;
use crate::quorum::driver::{Detour, Note};
use crate::quorum::store::{Command, KEYS};
use crate::quorum::wire::{FIRST_CLIENT, Parcel, Socket, Wire};
use std::net::IpAddr;

/// How many redirections a client follows for one command.
const HOPS_MAX: u8 = 4;

#[derive(Clone, Copy, Debug)]
struct Pending {
    number: u32,
    socket: Socket,
    since: Time,
    hops: u8,
}

/// A client that follows `MOVED` and `ASK`. It has one call under way at most.
#[derive(Debug)]
pub struct Client {
    index: usize,
    /// Where it believes each key to be.
    hosts: [Option<IpAddr>; KEYS],
    sockets: Vec<(IpAddr, Socket)>,
    pending: Option<Pending>,
}

fn key_of(command: Command) -> usize {
    command.key().expect("each command of a cluster's client has a key")
}

impl Client {
    pub fn new(index: usize) -> Self {
        Self { index, hosts: [None; KEYS], sockets: Vec::new(), pending: None }
    }

    /// Gives up a call that has waited longer than `patience_ms`. Returns whether it can make the next.
    pub fn is_free(&mut self, wire: &mut Wire, patience_ms: u64) -> bool {
        if let Some(pending) = self.pending.filter(|pending| wire.now > pending.since + patience_ms) {
            self.leave(wire, pending.socket);
        }
        self.pending.is_none()
    }

    /// Makes a call. It goes to `any_host` if the client knows no better.
    pub fn call(&mut self, wire: &mut Wire, check: &mut Checker, command: Command, any_host: IpAddr) {
        let host = *self.hosts[key_of(command)].get_or_insert(any_host);
        let socket = self.socket_to(wire, host);
        self.send(wire, check, socket, command, 0);
    }

    fn socket_to(&mut self, wire: &mut Wire, host: IpAddr) -> Socket {
        self.sockets.iter().find(|(other, _)| *other == host).map(|(_, socket)| *socket).unwrap_or_else(|| {
            let socket = wire.dial(FIRST_CLIENT + self.index, &host.to_string());
            self.sockets.push((host, socket));
            socket
        })
    }

    fn send(&mut self, wire: &mut Wire, check: &mut Checker, socket: Socket, command: Command, hops: u8) {
        let number = check.history.begin(command);
        wire.tell(|| {
            format!("client {}: call {number} to server {}: {command:?}", self.index, wire.node(socket.peer()))
        });
        wire.send(socket, Parcel::Call(number));
        self.pending = Some(Pending { number, socket, since: wire.now, hops });
    }

    /// Takes a parcel. Returns the number of the call if that is its answer, and no error.
    pub fn receive(&mut self, wire: &mut Wire, check: &mut Checker, socket: Socket, parcel: Parcel) -> Option<u32> {
        let (answer, detour) = match (parcel, self.pending) {
            (Parcel::End, _) => {
                self.leave(wire, socket);
                return None;
            }
            (Parcel::SynAck, _) => return None,
            (Parcel::Answer(number, answer), Some(pending)) if number == pending.number => (answer, None),
            (Parcel::Cluster(Note::Detour(number, detour)), Some(pending)) if number == pending.number => {
                (None, Some(detour))
            }
            (parcel, _) => unreachable!("nobody sends this client {parcel:?}"),
        };
        let Pending { number, hops, .. } = self.pending.take()?;
        wire.tell(|| format!("client {}: call {number} ends: {answer:?} {detour:?}", self.index));
        check.history.end(number, answer);
        let command = check.history.calls[number as usize].command;
        match detour.filter(|_| hops < HOPS_MAX) {
            Some(Detour::Moved(Some(host))) => {
                (self.hosts[key_of(command)], check.counts.moved_replies) =
                    (Some(host), check.counts.moved_replies + 1);
                let socket = self.socket_to(wire, host);
                self.send(wire, check, socket, command, hops + 1);
            }
            Some(Detour::Ask(Some(host))) => {
                check.counts.ask_replies += 1;
                let socket = self.socket_to(wire, host);
                wire.send(socket, Parcel::Cluster(Note::Asking));
                self.send(wire, check, socket, command, hops + 1);
            }
            Some(Detour::Moved(None) | Detour::Ask(None) | Detour::Down) | None => {
                self.hosts[key_of(command)].take_if(|_| answer.is_none() && wire.rng.below(2) == 0);
            }
        }
        answer.map(|_| number)
    }

    fn leave(&mut self, wire: &mut Wire, socket: Socket) {
        wire.close(socket);
        self.pending.take_if(|pending| pending.socket == socket);
        for (host, _) in self.sockets.extract_if(.., |(_, other)| *other == socket) {
            self.hosts.iter_mut().for_each(|known| _ = known.take_if(|known| *known == host));
        }
    }
}
