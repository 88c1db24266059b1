//! A *trunk* is a connection that carries many others, its *channels*. For the caller a channel is a connection like any other.
//!
//! ```text
//!   send(channel) ─► frames of all channels ─► one send of the trunk, at the next poll
//!   Data{channel} ◄─ a part of the trunk's slot, not a copy
//! ```
//!
//! Two things differ. A channel has no descriptor, so it cannot be delegated, lent or given away. And after a pause it still delivers
//! what the peer had credit for (`window.rs`).
//!
//! `multiplexer.rs` has the rules of one end, and this file joins it to the sockets.

mod frames;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod multiplexer;
#[cfg(test)]
mod tests;
mod window;

pub use multiplexer::Side;

use crate::{Backend, ConnId, DataSlot, Event, Net, Outgoing, PeerEnd, SendFlags, backend, slab, sock};
use frames::Name;
use multiplexer::{BATCH_BYTES, Multiplexer, Report};
use std::io;
use std::ops::Range;
use std::time::{Duration, Instant};

/// The bit of a [`ConnId`] that marks a channel.
pub(crate) const CHANNEL: u64 = 1 << slab::TAG_SHIFT;
/// The highest bit of a [`DataSlot::index`] that names a part of a trunk's slot.
pub(crate) const IN_TRUNK: u32 = 1 << 29;
/// The kernel takes no more of a trunk while this much has not left. What waits there can no longer be overtaken.
const UNSENT_BYTES_MAX: u32 = 128 << 10;
/// A larger send buffer is not kept.
const SPARE_BYTES_MAX: usize = 4 * BATCH_BYTES;
/// How long dropping waits for the trunks to send their last frames.
const STOP_WAIT: Duration = Duration::from_secs(1);

/// What a trunk carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TrunkLoad {
    /// The channels that are open at both ends.
    pub channels: usize,
    /// Whether [`Net::open_channel`] succeeds.
    pub has_room: bool,
    /// All bytes that the peer has sent.
    pub received_bytes: u64,
    /// The peer is known to call [`Net::send_heartbeats`].
    pub has_heartbeats: bool,
}

struct Trunk {
    conn: ConnId,
    multiplexer: Multiplexer,
    /// The connection of each slot's latest channel.
    conns: Vec<ConnId>,
    is_sending: bool,
    spare: Vec<u8>,
    received_bytes: u64,
    /// The trunk's end has been reported, and the caller is to close it.
    has_ended: bool,
}

/// How the peer has ended a channel.
#[derive(Debug)]
enum End {
    /// It sends nothing more.
    Eof,
    Broken(io::Error),
}

/// How far the end of a channel has been reported.
#[derive(Debug)]
enum Ending {
    Open,
    /// It is reported when the channel is received again.
    Held(End),
    EofReported,
    ErrorReported,
}

struct Channel {
    conn: ConnId,
    trunk: ConnId,
    /// `None` when the peer has closed the channel, or the trunk is gone.
    name: Option<Name>,
    is_receiving: bool,
    is_sending: bool,
    ending: Ending,
    /// What the peer is told of the close.
    close: PeerEnd,
    has_lost_trunk: bool,
}

impl Channel {
    /// Reports an end, unless the channel is paused. A send that can never end is reported in any case.
    fn end(&mut self, end: End, events: &mut Vec<Event>) {
        let conn = self.conn;
        self.ending = match (end, &self.ending) {
            (_, Ending::ErrorReported) | (End::Eof, Ending::EofReported) => return,
            (End::Broken(error), _) if self.is_receiving || self.is_sending => {
                events.push(Event::Error { conn, error });
                Ending::ErrorReported
            }
            (End::Eof, _) if self.is_receiving => {
                events.push(Event::Eof { conn });
                Ending::EofReported
            }
            (end, _) => Ending::Held(end),
        };
    }

    /// The channel is gone at the peer: in order, or with this error.
    fn lose(&mut self, error: Option<io::Error>, events: &mut Vec<Event>) {
        self.name = None;
        let error = error.or_else(|| self.is_sending.then(|| io::ErrorKind::BrokenPipe.into()));
        self.end(error.map_or(End::Eof, End::Broken), events);
    }
}

/// A table by [`ConnId::index`] that grows to have this place.
fn place<T>(table: &mut Vec<Option<T>>, conn: ConnId) -> &mut Option<T> {
    table.resize_with(table.len().max(conn.index() + 1), || None);
    &mut table[conn.index()]
}

#[inline]
fn find_channel(channels: &mut [Option<Channel>], conn: ConnId) -> Option<&mut Channel> {
    channels.get_mut(conn.index())?.as_mut().filter(|channel| channel.conn == conn)
}

#[inline]
fn find_trunk(trunks: &mut [Option<Box<Trunk>>], conn: ConnId) -> Option<&mut Trunk> {
    trunks.get_mut(conn.index())?.as_deref_mut().filter(|trunk| trunk.conn == conn)
}

/// All trunks and channels of a [`Net`].
#[derive(Default)]
pub(crate) struct Layer {
    /// Both are by [`ConnId::index`].
    trunks: Vec<Option<Box<Trunk>>>,
    channels: Vec<Option<Channel>>,
    open: Vec<ConnId>,
    /// Events that came about between two polls.
    ready: Vec<Event>,
    /// What the slots of this poll's channels refer to.
    parts: Vec<(DataSlot, Range<usize>)>,
    /// Empty between two polls, and kept for their memory.
    arrived: Vec<Event>,
    reports: Vec<Report>,
}

impl Layer {
    /// Whether all events of the layers below are the caller's.
    #[inline]
    pub(crate) fn is_idle(&self) -> bool {
        self.open.is_empty() && self.ready.is_empty()
    }

    fn channel(&self, conn: ConnId) -> Option<&Channel> {
        self.channels.get(conn.index())?.as_ref().filter(|channel| channel.conn == conn)
    }

    fn trunk(&self, conn: ConnId) -> Option<&Trunk> {
        self.trunks.get(conn.index())?.as_deref().filter(|trunk| trunk.conn == conn)
    }

    /// The multiplexer of a channel that the peer still has, and the channel's name there.
    #[inline]
    fn multiplexer(&mut self, conn: ConnId) -> Option<(&mut Multiplexer, Name)> {
        let channel = find_channel(&mut self.channels, conn)?;
        Some((&mut find_trunk(&mut self.trunks, channel.trunk)?.multiplexer, channel.name?))
    }

    pub(crate) fn has_channel(&self, conn: ConnId) -> bool {
        self.channel(conn).is_some()
    }

    fn add_channel(&mut self, backend: &mut Backend, trunk: ConnId, name: Name) -> ConnId {
        let key = match backend {
            Backend::Uring(b) => b.reserve(),
            Backend::Epoll(b) => b.reserve(),
        };
        let conn = ConnId(key | CHANNEL);
        *place(&mut self.channels, conn) = Some(Channel {
            conn,
            trunk,
            name: Some(name),
            is_receiving: false,
            is_sending: false,
            ending: Ending::Open,
            close: PeerEnd::Closed,
            has_lost_trunk: false,
        });
        let conns = &mut find_trunk(&mut self.trunks, trunk).expect("a channel is added to a trunk").conns;
        conns.resize(conns.len().max(usize::from(name.slot) + 1), conn);
        conns[usize::from(name.slot)] = conn;
        conn
    }

    pub(crate) fn set_receiving(&mut self, conn: ConnId, wanted: bool) {
        if let Some((multiplexer, name)) = self.multiplexer(conn) {
            multiplexer.set_paused(name, !wanted);
        }
        let Some(channel) = find_channel(&mut self.channels, conn) else { return };
        channel.is_receiving = wanted;
        match std::mem::replace(&mut channel.ending, Ending::Open) {
            Ending::Held(end) => channel.end(end, &mut self.ready),
            other @ (Ending::Open | Ending::EofReported | Ending::ErrorReported) => channel.ending = other,
        }
    }

    /// See [`Net::send`].
    pub(crate) fn send(&mut self, conn: ConnId, buf: Outgoing) -> Option<Vec<u8>> {
        let channel = match find_channel(&mut self.channels, conn) {
            Some(channel) if buf.left() > 0 && !matches!(channel.ending, Ending::ErrorReported) => channel,
            Some(_) | None => return Some(buf.into_spare()),
        };
        let Some((trunk, name)) = find_trunk(&mut self.trunks, channel.trunk).zip(channel.name) else {
            channel.is_sending = true;
            channel.lose(None, &mut self.ready);
            return None;
        };
        let sent = trunk.multiplexer.send(name, buf);
        channel.is_sending = sent.is_none();
        sent
    }

    pub(crate) fn send_if_room(&mut self, conn: ConnId, bytes: &[u8]) {
        if let Some((multiplexer, name)) = self.multiplexer(conn) {
            multiplexer.send_if_room(name, bytes);
        }
    }

    pub(crate) fn unsent(&mut self, conn: ConnId) -> usize {
        self.multiplexer(conn).map_or(0, |(multiplexer, name)| multiplexer.unsent(name))
    }

    pub(crate) fn shut_output(&mut self, conn: ConnId) {
        if let Some((multiplexer, name)) = self.multiplexer(conn) {
            multiplexer.end(name);
        }
    }

    pub(crate) fn reset_on_close(&mut self, conn: ConnId) {
        if let Some(channel) = find_channel(&mut self.channels, conn) {
            channel.close = PeerEnd::Reset;
        }
    }

    pub(crate) fn peer_end(&self, conn: ConnId) -> Option<PeerEnd> {
        match self.channel(conn)?.ending {
            Ending::Open => None,
            Ending::Held(End::Eof) | Ending::EofReported => Some(PeerEnd::Closed),
            Ending::Held(End::Broken(_)) | Ending::ErrorReported => Some(PeerEnd::Reset),
        }
    }

    /// Returns whether the channel was open.
    fn close_channel(&mut self, conn: ConnId) -> bool {
        let Some(how) = self.channel(conn).map(|channel| channel.close) else { return false };
        if let Some((multiplexer, name)) = self.multiplexer(conn) {
            multiplexer.close(name, how);
        }
        self.channels[conn.index()] = None;
        true
    }

    /// Ends all channels of a trunk, in order or with this error.
    fn end_trunk(&mut self, conn: ConnId, error: Option<&io::Error>, events: &mut Vec<Event>) {
        let Some(trunk) = find_trunk(&mut self.trunks, conn).filter(|trunk| !trunk.has_ended) else { return };
        trunk.has_ended = true;
        for name in trunk.multiplexer.names() {
            let channel = find_channel(&mut self.channels, trunk.conns[usize::from(name.slot)]);
            let error = error.map(|error| io::Error::new(error.kind(), error.to_string()));
            let channel = channel.expect("each channel has its connection");
            channel.has_lost_trunk = true;
            channel.lose(error, events);
        }
        trunk.multiplexer = Multiplexer::new(Side::Accepting, Vec::new());
    }

    /// Forgets a connection if it is a trunk. Its channels break.
    pub(crate) fn close_trunk(&mut self, conn: ConnId) {
        if self.trunk(conn).is_some() {
            let mut events = std::mem::take(&mut self.ready);
            let error = io::Error::new(io::ErrorKind::ConnectionAborted, "its trunk was closed");
            self.end_trunk(conn, Some(&error), &mut events);
            self.ready = events;
            self.trunks[conn.index()] = None;
            self.open.retain(|other| *other != conn);
        }
    }

    /// Turns the reports of one slot into events.
    fn deliver(&mut self, backend: &mut Backend, trunk: ConnId, slot: DataSlot, events: &mut Vec<Event>) {
        let mut reports = std::mem::take(&mut self.reports);
        for report in reports.drain(..) {
            let conns = &self.trunks[trunk.index()].as_ref().expect("the trunk has received").conns;
            let conn_of = |name: Name| conns[usize::from(name.slot)];
            match report {
                Report::Opened(name) => {
                    events.push(Event::Opened { trunk, conn: self.add_channel(backend, trunk, name) });
                }
                Report::Data(name, range) => {
                    let part = DataSlot { index: IN_TRUNK | self.parts.len() as u32, len: range.len() as u32, ..slot };
                    self.parts.push((slot, range));
                    events.push(Event::Data { conn: conn_of(name), slot: part });
                }
                Report::Ended(name) => {
                    let channel = find_channel(&mut self.channels, conn_of(name));
                    channel.expect("each channel has its connection").end(End::Eof, events);
                }
                Report::Closed(name, how) => {
                    let error = (how == PeerEnd::Reset).then(|| io::ErrorKind::ConnectionReset.into());
                    let channel = find_channel(&mut self.channels, conn_of(name));
                    channel.expect("each channel has its connection").lose(error, events);
                }
            }
        }
        self.reports = reports;
    }
}

impl Net {
    /// Makes a trunk of an established connection that is being received. `first_bytes` are sent before any frame. `is_sending` says that
    /// a buffer of the caller has not come back. Later polls report no more of the connection than its end, and the caller then closes it.
    pub fn begin_trunk(&mut self, conn: ConnId, side: Side, first_bytes: Vec<u8>, is_sending: bool) {
        assert!(!conn.is_channel() && self.trunks.trunk(conn).is_none(), "a trunk is made of a plain connection");
        let Some(fd) = self.fd(conn) else { return };
        // A Unix socket does not know the option.
        let _ = sock::limit_unsent(fd, UNSENT_BYTES_MAX);
        if let Backend::Epoll(epoll) = &mut self.backend {
            epoll.widen(conn.0);
        }
        *place(&mut self.trunks.trunks, conn) = Some(Box::new(Trunk {
            conn,
            multiplexer: Multiplexer::new(side, first_bytes),
            conns: Vec::new(),
            is_sending,
            spare: Vec::new(),
            received_bytes: 0,
            has_ended: false,
        }));
        self.trunks.open.push(conn);
    }

    /// The caller has met an [`Event::Sent`] of the last poll after it has begun a trunk. Any other connection is ignored.
    pub fn note_sent_before_trunk(&mut self, conn: ConnId) {
        if let Some(trunk) = find_trunk(&mut self.trunks.trunks, conn) {
            trunk.is_sending = false;
        }
    }

    /// Opens a channel on a trunk of the side [`Side::Opening`], if that has room. The channel may send at once.
    pub fn open_channel(&mut self, trunk: ConnId) -> Option<ConnId> {
        let name = find_trunk(&mut self.trunks.trunks, trunk)?.multiplexer.open()?;
        Some(self.trunks.add_channel(&mut self.backend, trunk, name))
    }

    /// The trunk of a channel. It may be closed by now.
    pub fn trunk_of(&self, conn: ConnId) -> Option<ConnId> {
        self.trunks.channel(conn).map(|channel| channel.trunk)
    }

    /// Whether this is a channel whose trunk has ended, unless the peer had closed the channel before.
    pub fn has_lost_trunk(&self, conn: ConnId) -> bool {
        self.trunks.channel(conn).is_some_and(|channel| channel.has_lost_trunk)
    }

    /// What a trunk carries. `None` for any other connection.
    pub fn trunk_load(&self, conn: ConnId) -> Option<TrunkLoad> {
        let Trunk { multiplexer, received_bytes, .. } = self.trunks.trunk(conn)?;
        Some(TrunkLoad {
            channels: multiplexer.channels(),
            has_room: multiplexer.has_room(),
            received_bytes: *received_bytes,
            has_heartbeats: multiplexer.has_heartbeats(),
        })
    }

    /// Sends a sign of life over each trunk of which this end is the given side.
    pub fn send_heartbeats(&mut self, side: Side) {
        for conn in &self.trunks.open {
            let multiplexer = &mut find_trunk(&mut self.trunks.trunks, *conn).expect("it is open").multiplexer;
            if multiplexer.side() == side {
                multiplexer.send_heartbeat();
            }
        }
    }

    /// Keeps the trunks open while this machine has no route. Call this each second.
    pub fn outlast_missing_routes(&self) {
        for fd in self.trunks.open.iter().filter_map(|conn| self.fd(*conn)) {
            // An older kernel lacks the option, and its pauses grow by themselves.
            _ = crate::sock::outlast_missing_route(fd);
        }
    }

    /// Sends a sign of life over one trunk. Any other connection is ignored.
    pub fn send_heartbeat(&mut self, conn: ConnId) {
        if let Some(trunk) = find_trunk(&mut self.trunks.trunks, conn) {
            trunk.multiplexer.send_heartbeat();
        }
    }

    /// The memory of the trunks' frames.
    pub fn trunk_buffer_bytes(&self) -> usize {
        let trunks = self.trunks.open.iter().filter_map(|conn| self.trunks.trunk(*conn));
        trunks.map(|trunk| trunk.multiplexer.output_capacity() + trunk.spare.capacity()).sum()
    }

    pub(crate) fn close_channel(&mut self, conn: ConnId) {
        if self.trunks.close_channel(conn) {
            backend!(self, b => b.unreserve(conn.0));
        }
    }

    pub(crate) fn data_in_trunk(&self, slot: DataSlot) -> &[u8] {
        let (whole, range) = &self.trunks.parts[(slot.index & !IN_TRUNK) as usize];
        assert_eq!(slot.poll, whole.poll, "data is used before the next poll");
        &self.data(*whole)[range.clone()]
    }

    /// Gives each trunk that is free its next frames. Returns whether a trunk is free, and has more.
    fn flush_trunks(&mut self) -> bool {
        let mut has_more = false;
        for at in 0..self.trunks.open.len() {
            let Layer { trunks, channels, open, ready, .. } = &mut self.trunks;
            let trunk = find_trunk(trunks, open[at]).expect("it is open");
            if !trunk.multiplexer.has_output() {
                continue;
            }
            if trunk.is_sending {
                self.want_completions();
                continue;
            }
            let output = trunk.multiplexer.take_output(std::mem::take(&mut trunk.spare), |name, buf| {
                let conn = trunk.conns[usize::from(name.slot)];
                find_channel(channels, conn).expect("each channel has its connection").is_sending = false;
                ready.push(Event::Sent { conn, buf });
            });
            let (conn, is_last) = (trunk.conn, !trunk.multiplexer.has_output());
            trunk.is_sending = true;
            if let Some(buf) = self.send_with(conn, output, SendFlags { quiet: is_last, more: false }) {
                self.note_trunk_sent(conn, buf);
                has_more |= !is_last;
            }
        }
        has_more
    }

    fn note_trunk_sent(&mut self, conn: ConnId, buf: Vec<u8>) {
        let trunk = find_trunk(&mut self.trunks.trunks, conn).expect("it has sent");
        trunk.is_sending = false;
        if buf.capacity() <= SPARE_BYTES_MAX {
            trunk.spare = buf;
        }
    }

    /// [`Net::poll`] where there are trunks.
    pub(crate) fn poll_trunks(&mut self, timeout: Option<Duration>, events: &mut Vec<Event>) -> io::Result<()> {
        let has_more = self.flush_trunks();
        self.trunks.parts.clear();
        let mut ready = std::mem::take(&mut self.trunks.ready);
        events.extend(ready.drain(..).filter(|event| event.conn().is_some_and(|conn| self.trunks.has_channel(conn))));
        self.trunks.ready = ready;
        let timeout = if events.is_empty() && !has_more { timeout } else { Some(Duration::ZERO) };
        let mut arrived = std::mem::take(&mut self.trunks.arrived);
        self.poll_sockets(timeout, &mut arrived)?;
        for event in arrived.drain(..) {
            match event.conn().and_then(|conn| self.trunks.trunk(conn)) {
                Some(trunk) if trunk.has_ended => {}
                Some(_) => self.look_at_trunk(event, events),
                None => events.push(event),
            }
        }
        self.trunks.arrived = arrived;
        Ok(())
    }

    fn look_at_trunk(&mut self, event: Event, events: &mut Vec<Event>) {
        match event {
            Event::Data { conn, slot } => self.receive_frames(conn, slot, events),
            Event::Sent { conn, buf } => self.note_trunk_sent(conn, buf),
            Event::Eof { conn } => {
                self.trunks.end_trunk(conn, None, events);
                events.push(event);
            }
            Event::Error { conn, ref error } => {
                self.trunks.end_trunk(conn, Some(error), events);
                events.push(event);
            }
            Event::Accepted { .. }
            | Event::AcceptFailed { .. }
            | Event::Connected { .. }
            | Event::Woken
            | Event::Handshake(_)
            | Event::Secured { .. }
            | Event::Opened { .. } => unreachable!("a trunk is an established connection"),
        }
    }

    fn receive_frames(&mut self, conn: ConnId, slot: DataSlot, events: &mut Vec<Event>) {
        // The trunk leaves its table for a moment, because the bytes are borrowed from the whole `Net`.
        let mut trunk = self.trunks.trunks[conn.index()].take().expect("it is a trunk");
        let (mut reports, bytes) = (std::mem::take(&mut self.trunks.reports), self.data(slot));
        trunk.received_bytes += bytes.len() as u64;
        let outcome = trunk.multiplexer.receive(bytes, &mut reports);
        (self.trunks.trunks[conn.index()], self.trunks.reports) = (Some(trunk), reports);
        self.trunks.deliver(&mut self.backend, conn, slot, events);
        if let Err(violation) = outcome {
            let error = io::Error::new(io::ErrorKind::InvalidData, violation);
            self.look_at_trunk(Event::Error { conn, error }, events);
        }
    }

    /// Sends the trunks' last frames. Sockets have the kernel for that, which goes on after the process has ended.
    pub(crate) fn drain_trunks(&mut self) {
        let (until, mut events) = (Instant::now() + STOP_WAIT, Vec::new());
        let has_frames = |trunk: &Trunk| !trunk.has_ended && (trunk.is_sending || trunk.multiplexer.has_output());
        while self.trunks.trunks.iter().flatten().any(|trunk| has_frames(trunk)) && Instant::now() < until {
            if self.poll(Some(Duration::from_millis(1)), &mut events).is_err() {
                return;
            }
        }
    }
}
