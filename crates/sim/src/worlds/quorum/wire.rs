//! Time, and connections between any two processes.
//!
//! A connection is like TCP. What is sent into a cut waits there; when the cut heals it comes through, or the connection turns out to be
//! dead. An end whose process is gone answers with a reset, unless its machine is off: then nobody hears anything.

use super::driver::{Input, LocalNote, Note, Snapshot};
use super::faults::{Moment, Repair, Way};
use super::store::Value;
use crate::Time;
use crate::agenda::Agenda;
use crate::net::{Network, NodeId};
use base::rng::Rng;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

/// Servers are the nodes below this number.
pub const FIRST_SENTINEL: NodeId = 16;
/// Sentinels are the nodes from [`FIRST_SENTINEL`] to this number, and clients the rest.
pub const FIRST_CLIENT: NodeId = 19;
/// How many nodes there can be.
pub const NODES: usize = 24;
/// In a world with relays, this client's node runs a proxy.
pub const PROXY: NodeId = NODES - 1;

/// A slow link delivers the stream in pieces that take this long, milliseconds.
const PIECE_MS: u64 = 40;
/// A narrow link drops packets above this size.
pub const NARROW_BYTES: usize = 1450;

/// A host name is this, followed by the number of the node.
pub const NAME_PREFIX: &str = "machine-";

/// The node that has this name, or the place of the address `10.0.moves.place+1`. An address tells how often its node had moved by then.
/// Each node is at the place with its own number, unless a scenario has [relocated](Wire::relocate) it.
pub fn locate(host: &str) -> (NodeId, Option<u8>) {
    if let Some(number) = host.strip_prefix(NAME_PREFIX) {
        return (number.parse().expect("a name of this world"), None);
    }
    let [.., moves, last] = host.parse::<Ipv4Addr>().expect("an address of this world").octets();
    (usize::from(last) - 1, Some(moves))
}

/// One end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Socket(usize);

impl Socket {
    /// The other end.
    pub fn peer(self) -> Self {
        Self(self.0 ^ 1)
    }

    /// A number that no other socket has.
    pub fn number(self) -> u64 {
        self.0 as u64
    }
}

/// What travels.
#[derive(Debug)]
pub enum Parcel {
    /// Somebody wants to connect.
    Syn,
    /// The connection is open.
    SynAck,
    /// The other end has closed it, or knows nothing of it.
    End,
    /// Between servers: the handshake, the stream, and the answers of peers.
    Bytes(Vec<u8>),
    /// `REPLCONF ACK`.
    Ack { holding: member::quorum::Holding, epoch: Option<u64>, priority: u32, received: Option<u64> },
    /// The data of a full sync.
    Snapshot(Box<Snapshot>),
    /// A `QUORUM` command.
    Peer(Vec<String>),
    /// A sentinel's command.
    Command(Vec<Vec<u8>>),
    /// The reply to it, or a hello.
    Reply(sentinel::Reply),
    /// A client's `ROLE`.
    AskRole,
    /// The reply to it.
    Role { is_primary: bool },
    /// The call with this number.
    Call(u32),
    /// Its answer, or an error.
    Answer(u32, Option<Value>),
    /// A published message.
    Message,
    /// It belongs to cluster mode.
    Cluster(Note),
    /// It belongs to local reads.
    Local(LocalNote),
    /// Bytes between a relay and a primary.
    Relay(Vec<u8>),
}

impl Parcel {
    /// Whether it needs a packet that a narrow link drops.
    fn is_large(&self) -> bool {
        matches!(self, Self::Snapshot(_))
            || matches!(self, Self::Bytes(bytes) if bytes.len() > NARROW_BYTES)
            || matches!(self, Self::Peer(words) if words.iter().map(String::len).sum::<usize>() > NARROW_BYTES)
    }
}

/// How a server answers a new connection of another server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Handshakes {
    /// With small packets.
    Small,
    /// With a packet that a narrow link drops, as with TLS.
    Large,
    /// Not at all, while its open connections work.
    Stalled,
}

/// What will happen.
#[derive(Debug)]
pub enum Happening {
    /// A parcel arrives.
    Arrive(Socket, Parcel),
    /// A server's event loop wakes.
    Round(usize),
    /// A thread checks whether a server's event loop is still busy.
    BusyCheck(usize),
    /// A thread reports to this run of a server.
    Report { server: usize, run: u32, input: Input },
    /// A sentinel's deadline has come.
    SentinelDue(usize),
    /// A sentinel's save ends.
    SentinelSaved(usize, sentinel::SaveId),
    /// A client thinks of its next call.
    ClientDue(usize),
    /// The proxy's event loop wakes.
    ProxyDue,
    /// The operator sets `quorum-voters` on the primary, and in every file.
    Found,
    /// The fault at this place of the plan is due, or its moment has come on this server.
    Fault(usize, Option<usize>),
    /// A server has reached a moment that faults may wait for.
    Reached(Moment, usize),
    /// A fault ends.
    Repair(Repair),
}

#[derive(Debug)]
struct End {
    node: NodeId,
    /// How often the node had moved when it had the address of this end.
    moves: u8,
    /// The connection goes to the port of a cluster's bus.
    is_bus: bool,
    /// A relay's trunk that the connection is, or is a channel of.
    trunk: Option<Socket>,
    /// Since when a firewall drops all of this trunk.
    dropped_at: Option<Time>,
    /// That firewall is near the receivers, so the parcels that were under way are lost too.
    drops_parcels_under_way: bool,
    is_open: bool,
    /// When the last parcel arrives here.
    last_at: Time,
    /// What waits for a cut to heal before it comes here.
    stalled: Vec<Parcel>,
}

/// The time of a world, and its connections.
#[derive(Debug)]
pub struct Wire {
    pub now: Time,
    pub rng: Rng,
    pub agenda: Agenda<Happening>,
    pub net: Network,
    ends: Vec<End>,
    /// How often each node has got another address.
    moves: [u8; NODES],
    /// The place of each node.
    places: [usize; NODES],
    /// The node that each node's name leads to.
    pub named: [NodeId; NODES],
    /// Until when no server can connect to each node, and whether the attempts vanish without a reset.
    pub uncallable: [(Time, bool); NODES],
    /// Until when a firewall refuses the connections that the first server opens to the second.
    pub rejected: BTreeMap<(NodeId, NodeId), Time>,
    /// The bytes that each connection of a node carries in a millisecond, if that is limited.
    pub bandwidths: [Option<u64>; NODES],
    /// The nodes whose large packets vanish, and in which direction.
    pub narrow: [Option<Way>; NODES],
    pub handshakes: Handshakes,
    /// How long a parcel waits at most behind those of its sender's other connections.
    pub queue_ms: u64,
    /// The zone of each server, and the [delays](super::Plan::zone_delays_ms) between the zones.
    pub zones: [Option<usize>; NODES],
    pub zone_delays_ms: [u64; 3],
    /// The site of each server, and the [link](super::Plan::site_link) between the sites.
    pub sites: [Option<usize>; NODES],
    pub site_link: (u64, u64),
    /// The bytes of replication streams, and the snapshots, that have been sent across that link.
    pub crossed: (u64, u64),
    /// Until when each node's streams fill its link.
    full_until: [Time; NODES],
    /// The node [`PROXY`] runs a proxy. A cut in one direction stops both directions of its connections, as with TCP.
    pub has_proxy: bool,
    /// The nodes whose next trunk a firewall drops as soon as the first heartbeat has come over it.
    pub doomed_trunks: [bool; NODES],
    /// Print what happens.
    pub verbose: bool,
}

impl Wire {
    pub fn new(rng: Rng, net: Network, verbose: bool) -> Self {
        let (places, named) = (std::array::from_fn(|node| node), std::array::from_fn(|node| node));
        Self {
            now: 0,
            rng,
            agenda: Agenda::default(),
            net,
            ends: Vec::new(),
            moves: [0; NODES],
            places,
            named,
            uncallable: [(0, false); NODES],
            rejected: BTreeMap::new(),
            bandwidths: [None; NODES],
            narrow: [None; NODES],
            handshakes: Handshakes::Small,
            queue_ms: 0,
            zones: [None; NODES],
            zone_delays_ms: [0; 3],
            sites: [None; NODES],
            site_link: (0, 0),
            crossed: (0, 0),
            full_until: [0; NODES],
            has_proxy: false,
            doomed_trunks: [false; NODES],
            verbose,
        }
    }

    pub fn tell(&self, text: impl FnOnce() -> String) {
        if self.verbose {
            eprintln!("{:>6} {}", self.now, text());
        }
    }

    pub fn after(&mut self, ms: u64, what: Happening) {
        self.agenda.add(self.now + ms, what);
    }

    /// Whose end this is.
    pub fn node(&self, socket: Socket) -> NodeId {
        self.ends[socket.0].node
    }

    pub fn is_open(&self, socket: Socket) -> bool {
        self.ends[socket.0].is_open
    }

    /// The present address of a node.
    pub fn ip(&self, node: NodeId) -> IpAddr {
        [10, 0, self.moves[node], self.places[node] as u8 + 1].into()
    }

    /// The address of an end.
    pub fn ip_at(&self, socket: Socket) -> IpAddr {
        let End { node, moves, .. } = self.ends[socket.0];
        [10, 0, moves, self.places[node] as u8 + 1].into()
    }

    /// Gives a node an address that nobody has had.
    pub fn readdress(&mut self, node: NodeId) {
        self.moves[node] += 1;
    }

    /// Gives a node the address of this place, and its own to the node that was there. Neither may have a connection.
    pub fn relocate(&mut self, node: NodeId, place: usize) {
        let other = self.node_at(place);
        self.places.swap(node, other);
    }

    /// The node that has the address of a place.
    pub fn node_at(&self, place: usize) -> NodeId {
        self.places.iter().position(|own| *own == place).expect("each place has a node")
    }

    /// The node that a name or an address leads to now, and for an address how often that node had moved.
    pub fn find(&self, host: &str) -> (NodeId, Option<u8>) {
        match locate(host) {
            (node, None) => (self.named[node], None),
            (place, moves) => (self.node_at(place), moves),
        }
    }

    /// The first address of a node's place, as operators and configuration files name it.
    pub fn host_of(&self, node: NodeId) -> String {
        crate::replication::address(self.places[node])
    }

    /// Whether nobody has the address of this end any more, so that it swallows all.
    pub fn is_void(&self, socket: Socket) -> bool {
        self.ends[socket.0].moves != self.moves[self.node(socket)]
    }

    /// Whether a server has opened the connection to this end.
    pub fn is_called_by_server(&self, socket: Socket) -> bool {
        socket.0 % 2 == 1 && self.node(socket.peer()) < FIRST_SENTINEL
    }

    /// A firewall resets the connections that one server has opened to another, and refuses new ones for `ms`.
    pub fn reject(&mut self, caller: NodeId, callee: NodeId, ms: u64) {
        self.rejected.insert((caller, callee), self.now + ms);
        for socket in self.sockets(callee) {
            if self.is_rejected(socket) {
                self.break_connection(socket);
            }
        }
    }

    /// Whether a firewall refuses the connection that a server has opened to this end.
    pub fn is_rejected(&self, socket: Socket) -> bool {
        let until = self.rejected.get(&(self.node(socket.peer()), self.node(socket)));
        self.is_called_by_server(socket) && until.is_some_and(|until| self.now < *until)
    }

    /// All later sockets have this [number](Socket::number) or a higher one.
    pub fn next_socket_number(&self) -> u64 {
        self.ends.len() as u64
    }

    /// The open ends of a node.
    pub fn sockets(&self, node: NodeId) -> Vec<Socket> {
        (0..self.ends.len()).map(Socket).filter(|socket| self.node(*socket) == node && self.is_open(*socket)).collect()
    }

    /// Begins to connect. Parcels may follow at once.
    pub fn connect(&mut self, from: NodeId, to: NodeId) -> Socket {
        self.open(from, (to, self.moves[to]))
    }

    /// The address of a host, which may be a former one.
    pub fn resolve(&self, host: &str) -> IpAddr {
        host.parse().unwrap_or_else(|_| self.ip(locate(host).0))
    }

    /// Begins to connect to a host.
    pub fn dial(&mut self, from: NodeId, host: &str) -> Socket {
        let (to, moves) = self.find(host);
        self.open(from, (to, moves.unwrap_or(self.moves[to])))
    }

    /// The same to the port of the bus.
    pub fn dial_bus(&mut self, from: NodeId, ip: IpAddr) -> Socket {
        let socket = self.dial(from, &ip.to_string());
        [socket, socket.peer()].iter().for_each(|end| self.ends[end.0].is_bus = true);
        socket
    }

    pub fn is_bus(&self, socket: Socket) -> bool {
        self.ends[socket.0].is_bus
    }

    /// From now on a connection shares the fate of this trunk. It may be that trunk itself.
    pub fn join_trunk(&mut self, socket: Socket, trunk: Socket) {
        for end in [socket, socket.peer()] {
            self.ends[end.0].trunk = Some(trunk);
        }
    }

    /// A firewall forgets the present trunks of a node, and tells nobody.
    pub fn drop_trunks(&mut self, node: NodeId) {
        for socket in self.sockets(node) {
            if let Some(trunk) = self.ends[socket.0].trunk.filter(|trunk| [socket, socket.peer()].contains(trunk)) {
                self.ends[trunk.0].dropped_at.get_or_insert(self.now);
            }
        }
    }

    /// A firewall drops one trunk, which has been joined to itself.
    pub fn drop_trunk(&mut self, trunk: Socket) {
        self.ends[trunk.0].dropped_at.get_or_insert(self.now);
    }

    /// The same, and nothing more of that trunk arrives, not even the answer to its first handshake.
    pub fn drop_trunk_at_once(&mut self, trunk: Socket) {
        self.drop_trunk(trunk);
        self.ends[trunk.0].drops_parcels_under_way = true;
    }

    pub fn loses_parcels_under_way(&self, socket: Socket) -> bool {
        self.ends[socket.0].trunk.is_some_and(|trunk| self.ends[trunk.0].drops_parcels_under_way)
    }

    /// A NAT forgets all present connections of a node that has opened them, and tells nobody.
    pub fn forget_flows(&mut self, node: NodeId) {
        for socket in self.sockets(node) {
            if self.trunk_of(socket).is_none() {
                self.join_trunk(socket, socket);
                self.drop_trunk(socket);
            }
        }
    }

    /// The same end of the trunk that this connection is a channel of.
    pub fn trunk_of(&self, socket: Socket) -> Option<Socket> {
        let opener = self.ends[socket.0].trunk?;
        Some(Socket(opener.0 | socket.0 & 1)).filter(|trunk| *trunk != socket)
    }

    /// Whether the kernel at the other end acknowledges what this end sends.
    pub fn acknowledges(&self, socket: Socket) -> bool {
        let is_open = self.is_open(socket.peer()) && self.ends[socket.peer().0].stalled.is_empty();
        is_open && self.dropped_at(socket).is_none() && self.carries(socket)
    }

    /// Whether the network carries what this end sends.
    fn carries(&self, from: Socket) -> bool {
        let (sender, receiver) = (self.node(from), self.node(from.peer()));
        let needs_both_ways = self.has_proxy && [sender, receiver].contains(&PROXY);
        self.net.reaches(sender, receiver) && (!needs_both_ways || self.net.reaches(receiver, sender))
    }

    /// Nothing that is sent to this end overtakes what its trunk has taken before. Returns when it arrives.
    fn keep_order_of_trunk(&mut self, to: Socket) -> Time {
        let Some(trunk) = self.trunk_of(to) else { return self.ends[to.0].last_at };

        let at = self.ends[to.0].last_at.max(self.ends[trunk.0].last_at);
        self.ends[to.0].last_at = at;
        self.ends[trunk.0].last_at = at;
        at
    }

    /// Since when a firewall drops all of this connection.
    pub fn dropped_at(&self, socket: Socket) -> Option<Time> {
        self.ends[self.ends[socket.0].trunk?.0].dropped_at
    }

    fn open(&mut self, from: NodeId, to: (NodeId, u8)) -> Socket {
        let socket = Socket(self.ends.len());
        let end = |(node, moves), is_open| End {
            node,
            moves,
            is_bus: false,
            trunk: None,
            dropped_at: None,
            drops_parcels_under_way: false,
            is_open,
            last_at: 0,
            stalled: Vec::new(),
        };
        self.ends.extend([end((from, self.moves[from]), true), end(to, false)]);
        self.send(socket, Parcel::Syn);
        socket
    }

    /// The kernel takes a connection, whether or not its process is frozen.
    pub fn accept(&mut self, socket: Socket) {
        self.ends[socket.0].is_open = true;
        self.send(socket, Parcel::SynAck);
    }

    /// Sends a parcel from this end, unless it is closed.
    pub fn send(&mut self, from: Socket, parcel: Parcel) {
        if self.is_open(from) {
            self.transmit(from, parcel, self.queued_ms(from));
        }
    }

    /// Answers a parcel that came to a closed end.
    pub fn reset(&mut self, from: Socket) {
        self.transmit(from, Parcel::End, self.queued_ms(from));
    }

    fn bandwidth(&self, socket: Socket) -> Option<u64> {
        let own = [socket, socket.peer()].into_iter().filter_map(|end| self.bandwidths[self.node(end)]);
        own.chain(self.crosses_sites(socket).then_some(self.site_link.1)).min()
    }

    /// Whether the large packets from this end vanish.
    fn is_narrow(&self, from: Socket) -> bool {
        self.narrow[self.node(from)].is_some_and(|way| way != Way::In)
            || self.narrow[self.node(from.peer())].is_some_and(|way| way != Way::Out)
    }

    /// Whether this parcel does not get through, although others do.
    fn drops(&self, from: Socket, parcel: &Parcel) -> bool {
        if !matches!(parcel, Parcel::SynAck) {
            return self.is_narrow(from) && parcel.is_large();
        }

        match self.handshakes {
            Handshakes::Small => false,
            Handshakes::Large => self.is_called_by_server(from) && self.is_narrow(from),
            Handshakes::Stalled => self.is_called_by_server(from),
        }
    }

    fn crosses_sites(&self, socket: Socket) -> bool {
        self.sites[self.node(socket)].zip(self.sites[self.node(socket.peer())]).is_some_and(|(one, other)| one != other)
    }

    /// Sends bytes of a replication stream, in as many pieces as the link needs.
    pub fn send_stream(&mut self, from: Socket, bytes: &[u8]) {
        let piece_bytes = self.bandwidth(from).map_or(usize::MAX, |bytes_per_ms| (bytes_per_ms * PIECE_MS) as usize);
        if self.is_open(from) {
            self.crossed.0 += if self.crosses_sites(from) { bytes.len() as u64 } else { 0 };
            for piece in bytes.chunks(piece_bytes) {
                self.transmit(from, Parcel::Bytes(piece.to_vec()), 0);
            }
        }
    }

    /// How long the last parcel is still under way. What a slow link has queued stays slow after the link's repair.
    pub fn under_way_ms(&self) -> u64 {
        self.ends.iter().map(|end| end.last_at.saturating_sub(self.now)).max().unwrap_or(0)
    }

    /// How long the streams that slow links have queued still delay other parcels.
    pub fn congested_ms(&self) -> u64 {
        self.full_until.iter().max().map_or(0, |until| until.saturating_sub(self.now))
    }

    /// How long any other parcel from this end waits behind those streams.
    fn queued_ms(&self, from: Socket) -> u64 {
        self.full_until[self.node(from)].saturating_sub(self.now).min(self.queue_ms)
    }

    fn transmit(&mut self, from: Socket, parcel: Parcel, queued_ms: u64) {
        if self.dropped_at(from).is_some() {
            return;
        }

        let bytes = if let Parcel::Bytes(bytes) = &parcel { bytes.len() as u64 } else { 0 };
        let sending_ms = self.bandwidth(from).map_or(0, |bytes_per_ms| bytes / bytes_per_ms);
        let crosses_sites = self.crosses_sites(from);
        self.crossed.1 += u64::from(crosses_sites && matches!(parcel, Parcel::Snapshot(_)));
        let is_dropped = self.drops(from, &parcel);
        // A connection has its own bandwidth here, so a large check delays no other connection, and nor does its answer.
        let is_check = matches!(&parcel, Parcel::Bytes(line) if line.starts_with(b"+CHECKED"));
        let is_carried = self.carries(from);
        let (sender, to) = (self.node(from), &mut self.ends[from.peer().0]);
        if is_dropped || !is_carried || !to.stalled.is_empty() {
            return to.stalled.push(parcel);
        }
        let distance_ms = match (self.zones[sender], self.zones[to.node]) {
            _ if crosses_sites => self.site_link.0,
            (Some(one), Some(other)) if one != other => self.zone_delays_ms[one + other - 1],
            (Some(_) | None, _) => 0,
        };
        to.last_at = to.last_at.max(self.now + queued_ms + distance_ms + self.net.delay(&mut self.rng)) + sending_ms;
        if sending_ms >= PIECE_MS && !is_check {
            self.full_until[sender] = self.full_until[sender].max(to.last_at);
        }
        let at = self.keep_order_of_trunk(from.peer());
        self.agenda.add(at, Happening::Arrive(from.peer(), parcel));
    }

    /// Closes an end. The other one hears of it after all that was sent before.
    pub fn close(&mut self, socket: Socket) {
        self.send(socket, Parcel::End);
        self.abandon(socket);
    }

    /// Closes an end with a reset, which is sent once. What waits for a cut to heal never arrives.
    pub fn abort(&mut self, socket: Socket) {
        self.ends[socket.peer().0].stalled.clear();
        if self.carries(socket) {
            self.send(socket, Parcel::End);
        }
        self.abandon(socket);
    }

    /// Closes an end without a word.
    pub fn abandon(&mut self, socket: Socket) {
        self.ends[socket.0].is_open = false;
    }

    /// Nothing that is sent to this end from now on arrives within `ms`.
    pub fn delay(&mut self, socket: Socket, ms: u64) {
        let last_at = &mut self.ends[socket.0].last_at;
        *last_at = (*last_at).max(self.now + ms);
    }

    /// After a cut has healed: what waited comes through, or the connection is dead.
    pub fn flush(&mut self) {
        for to in (0..self.ends.len()).map(Socket) {
            if self.ends[to.0].stalled.is_empty() || !self.carries(to.peer()) {
                continue;
            }
            if self.ends[to.0].stalled.iter().any(|parcel| self.drops(to.peer(), parcel)) {
                continue;
            }
            let waiting = std::mem::take(&mut self.ends[to.0].stalled);
            // A channel breaks only with its trunk.
            if self.trunk_of(to).is_none() && self.rng.below(4) == 0 {
                self.break_connection(to);
                continue;
            }
            let ms = self.net.retransmission(&mut self.rng);
            self.delay(to, ms);
            let at = self.keep_order_of_trunk(to);
            for parcel in waiting {
                self.agenda.add(at, Happening::Arrive(to, parcel));
            }
        }
    }

    /// Both ends get a reset, after what is already on its way.
    pub fn break_connection(&mut self, socket: Socket) {
        for end in [socket, socket.peer()] {
            self.ends[end.0].stalled.clear();
            self.delay(end, 0);
            self.agenda.add(self.ends[end.0].last_at, Happening::Arrive(end, Parcel::End));
        }
    }
}
