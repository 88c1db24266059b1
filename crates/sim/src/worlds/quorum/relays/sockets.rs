//! The connections of a relay's [`Links`], in the place of the crate `net`.
//!
//! A channel is a connection of the wire that is usable at once, and breaks with its trunk. After a cut, what has waited in the
//! channels of one trunk can arrive in any order.

use super::{ProcessId, Surroundings};
use crate::quorum::wire::{Parcel, Socket};
use relay::{Destination, LinkAction, LinkEvent, LinkId, Links, Load, Network, Relay, Room};
use std::collections::{BTreeMap, VecDeque};

/// Fewer than a relay has clients, so that it needs a second trunk.
const CHANNELS_MAX: usize = 2;

#[derive(Debug)]
pub struct Conn {
    socket: Socket,
    /// `None` for a trunk.
    pub link: Option<LinkId>,
    /// The trunk of a channel.
    trunk: Option<Socket>,
    /// What a trunk and its channels have received.
    received_bytes: u64,
    has_heartbeats: bool,
    /// When it or one of its channels has last received a parcel.
    heard_ms: i64,
    /// The relay has passed on the end of its client's input.
    pub is_shut: bool,
    /// The primary that has accepted the session.
    pub accepted_by: Option<ProcessId>,
    /// That primary's process, if both servers were in a commit quorum then, so that the promise covers the link.
    pub covered_by: Option<ProcessId>,
}

#[derive(Debug, Default)]
pub struct Sockets {
    /// By the numbers of their sockets.
    pub conns: BTreeMap<u64, Conn>,
    /// The channels whose trunk has ended, and whose links have not been told.
    pub broken: VecDeque<Socket>,
    is_member: bool,
}

impl Network<Socket> for Sockets {
    fn load_of(&self, trunk: Socket) -> Load {
        let channels = self.conns.values().filter(|conn| conn.trunk == Some(trunk)).count();
        let Conn { received_bytes, has_heartbeats, .. } = self.conns[&trunk.number()];
        Load { channels, has_room: channels < CHANNELS_MAX, received_bytes, has_heartbeats }
    }

    fn trunk_of(&self, conn: Socket) -> Option<Socket> {
        self.conns[&conn.number()].trunk
    }

    fn room(&self) -> Room {
        Room::Shared
    }

    fn is_member(&self) -> bool {
        self.is_member
    }
}

impl Sockets {
    pub fn get_mut(&mut self, socket: Socket) -> &mut Conn {
        self.conns.get_mut(&socket.number()).expect("the connection is ours")
    }

    pub fn count_received(&mut self, now_ms: i64, socket: Socket, bytes: usize) {
        let carrier = self.get_mut(self.trunk_of(socket).unwrap_or(socket));
        carrier.received_bytes += bytes as u64;
        carrier.heard_ms = now_ms;
    }

    /// For how long the trunk or the socket of a link has brought nothing.
    pub fn silent_ms(&self, now_ms: i64, socket: Socket) -> i64 {
        now_ms - self.conns[&self.trunk_of(socket).unwrap_or(socket).number()].heard_ms
    }

    /// Sends a heartbeat over each trunk that has had one. Others may still be opening.
    pub fn send_heartbeats(&self, around: &mut Surroundings) {
        for trunk in self.conns.values().filter(|conn| conn.has_heartbeats) {
            around.wire.send(trunk.socket, Parcel::Relay(relay::BEAT.into()));
        }
    }

    /// A real trunk's first heartbeat precedes all replies of its channels, so the fault spares this trunk until now.
    pub fn note_heartbeat(&mut self, around: &mut Surroundings, trunk: Socket) {
        self.count_received(around.now_ms, trunk, 1);
        self.get_mut(trunk).has_heartbeats = true;

        around.wire.join_trunk(trunk, trunk);
        if std::mem::take(&mut around.wire.doomed_trunks[around.s]) {
            around.wire.drop_trunk_at_once(trunk);
        }
    }

    /// A router resets this end of a trunk, and the server's end may hear nothing. Returns the trunk, if there is one.
    pub fn abandon_trunk(&mut self, around: &mut Surroundings) -> Option<Socket> {
        let trunk = self.conns.values().find_map(|conn| conn.trunk)?;
        if around.relaying().has_big_reads && around.wire.rng.below(2) == 0 {
            around.wire.abort(trunk);
        }

        for conn in self.conns.values().filter(|conn| conn.socket == trunk || conn.trunk == Some(trunk)) {
            around.wire.abandon(conn.socket);
        }
        Some(trunk)
    }

    /// Carries out all actions of the links.
    pub fn run(&mut self, around: &mut Surroundings, links: &mut Links<Socket>, relay: &mut Relay) {
        let now_ms = around.now_ms;
        self.is_member = around.server.is_none_or(|server| server.member.group().is_some());

        while let Some(action) = links.poll() {
            match action {
                LinkAction::Find(link, target) => {
                    let address = (around.wire.resolve(&target.0), target.1).into();
                    let to = Destination { target, address, is_encrypted: false };
                    links.handle(now_ms, LinkEvent::Found(link, to), self);
                }
                LinkAction::Dial(link, to) => {
                    let socket = self.dial(around, &to.target.0, Some(link));
                    links.handle(now_ms, LinkEvent::Dialed(link, to.address, socket), self);
                }
                LinkAction::DialTrunk(link, to) => {
                    let trunk = self.dial(around, &to.target.0, None);
                    links.handle(now_ms, LinkEvent::TrunkDialed(link, to, trunk, relay.settings()), self);
                }
                LinkAction::OpenChannel(link, address, trunk) => {
                    let channel = self.open_channel(around, link, trunk);
                    links.handle(now_ms, LinkEvent::ChannelOpened(link, address, channel), self);
                }
                LinkAction::Send(trunk, requests) => around.wire.send(trunk, Parcel::Relay(requests)),
                LinkAction::Reset(socket) => around.wire.abort(socket),
                LinkAction::ResetTrunk(trunk) => {
                    around.wire.abort(trunk);
                    self.close(around, trunk);
                }
                LinkAction::EndContact => relay.end_contact(now_ms),
                LinkAction::Close(socket) => self.close(around, socket),
                LinkAction::Fail(link, failure) => relay.handle_link(now_ms, link, failure.event()),
                LinkAction::Avoid(_) | LinkAction::Read(_) | LinkAction::BeginTrunk(_) => {}
            }
        }
    }

    fn dial(&mut self, around: &mut Surroundings, host: &str, link: Option<LinkId>) -> Socket {
        assert!(link.is_none() || self.conns.values().all(|conn| conn.link != link), "a link has one connection");

        let socket = around.wire.dial(around.s, host);
        let conn = Conn {
            socket,
            link,
            trunk: None,
            received_bytes: 0,
            has_heartbeats: false,
            heard_ms: around.now_ms,
            is_shut: false,
            accepted_by: None,
            covered_by: None,
        };
        self.conns.insert(socket.number(), conn);
        socket
    }

    fn open_channel(&mut self, around: &mut Surroundings, link: LinkId, trunk: Socket) -> Socket {
        // This stands for the frame that opens the channel, which gets a reset if the trunk's server has restarted.
        around.wire.send(trunk, Parcel::Relay(Vec::new()));
        if around.server.is_none() {
            around.wire.send(trunk, Parcel::Relay(relay::BEAT.into()));
        }
        around.check.counts.relay_channels += 1;

        let host = around.wire.ip_at(trunk.peer()).to_string();
        let channel = self.dial(around, &host, Some(link));
        self.get_mut(channel).trunk = Some(trunk);
        around.wire.join_trunk(channel, trunk);
        channel
    }

    fn close(&mut self, around: &mut Surroundings, socket: Socket) {
        self.conns.remove(&socket.number()).expect("a connection is closed once");
        around.check.relays.fates.note_left(socket, around.wire.now);
        around.wire.close(socket);

        for channel in self.conns.values_mut().filter(|conn| conn.trunk == Some(socket)) {
            channel.trunk = None;
            around.wire.abort(channel.socket);
            self.broken.push_back(channel.socket);
        }
    }
}
