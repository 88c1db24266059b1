//! [`Connections`] owns the sockets, their input, its parsing, and sending.
//!
//! ```text
//!   socket ─► input ─► parse ─► Batch ─► (the caller runs it) ─► retain_unexecuted
//!   socket ◄─ send ◄─ a buffer of replies
//! ```
//! This module knows a client only by a slot number, and imports neither the engine nor the member. With [`threads`], I/O threads receive,
//! parse and send for most clients, and nothing changes for the caller.

mod batch;
mod compressed;
mod conn;
mod gather;
mod input;
mod skipping;
pub mod threads;
mod values;

pub use batch::{Batch, Part};
pub use compressed::Decoded;
pub use conn::{Conn, Peer, Unprompted, Wait};
pub use gather::Rules;
pub use values::Value;

use base::text::as_word;
use conn::Table;
use input::KEPT_BYTES_MAX;
use net::{ConnId, DataSlot, Detached, Event, Lent, Net, Outgoing, SendFlags, Side};
use resp::{Args, Limits};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::BorrowedFd;
use std::time::Duration;

/// Input above which a connection is no longer read while it waits, or while whole requests are left for the next round.
const INPUT_PAUSE_BYTES: usize = 1 << 20;
/// Input above which a connection is no longer read while its command is blocked, or its script is suspended.
const INPUT_HELD_BYTES: usize = 256 << 20;
/// The most input that is buffered for a connection that has not logged in. The longest request that such a connection may send fits.
pub const UNAUTHENTICATED_INPUT_BYTES: usize = 256 << 10;
/// A send buffer up to this size is kept for the next send.
const SPARE_BYTES: usize = 16 << 10;
/// The longest valid line that gives the length of an argument.
const HEADER_BYTES_MAX: usize = 24;

/// The end of a connection, which a driver must be told about.
#[derive(Debug)]
pub enum Departure {
    /// The connection of the client with this number and slot was closed.
    Client(u64, u32),
    /// The link to the primary has ended or must end. It stays open until its driver closes it.
    Primary(ConnId, Option<io::Error>),
    /// Like `Primary`, for a sentinel's link.
    Watched(ConnId, Option<io::Error>),
    /// Like `Primary`, for a link to another quorum member.
    Voter(ConnId, Option<io::Error>),
    /// Like `Primary`, for a link of the cluster bus.
    Node(ConnId, Option<io::Error>),
    /// Like `Primary`, for either connection of a relayed session, and for a trunk.
    Relay(ConnId, Option<io::Error>),
}

/// All connections, with their buffers.
pub struct Connections {
    net: Net,
    table: Table,
    /// Connections whose kept input runs in the next round.
    resumed: Vec<ConnId>,
    /// Buffers that came for connections already in the batch.
    late: Vec<(ConnId, DataSlot)>,
    /// Connections that may have something to send.
    touched: Vec<ConnId>,
    departures: Vec<Departure>,
    /// The last link that has got a decoder. It may be closed by now.
    compressed_link: Option<ConnId>,
    /// The large buffers that closed connections were sending.
    abandoned: Vec<net::Watch>,
}

impl Connections {
    /// No connections yet.
    pub fn new(net: Net) -> Self {
        Self {
            net,
            table: Table::default(),
            resumed: Vec::new(),
            late: Vec::new(),
            touched: Vec::new(),
            departures: Vec::new(),
            compressed_link: None,
            abandoned: Vec::new(),
        }
    }

    /// Waits for the sockets. It does not wait while kept input is ready to run.
    pub fn poll(&mut self, timeout: Duration, events: &mut Vec<Event>) -> io::Result<()> {
        let is_idle = self.resumed.is_empty() && self.link_to_decode().is_none();
        self.net.poll(Some(if is_idle { timeout } else { Duration::ZERO }), events)
    }

    /// The sockets, to read their state.
    #[inline]
    pub fn net(&self) -> &Net {
        &self.net
    }

    /// The sockets, for operations that touch neither the table nor the buffers: listeners, TLS handshakes, lending a socket to a thread.
    pub fn net_mut(&mut self) -> &mut Net {
        &mut self.net
    }

    // The table.

    /// The connection, if it is still open.
    #[inline]
    pub fn get(&self, id: ConnId) -> Option<&Conn> {
        self.table.get(id)
    }

    /// The connection, if it is still open.
    #[inline]
    pub fn get_mut(&mut self, id: ConnId) -> Option<&mut Conn> {
        self.table.get_mut(id)
    }

    /// The connection of the client in this slot.
    #[inline]
    pub fn of_client(&self, client: u32) -> Option<ConnId> {
        self.table.of_client(client)
    }

    /// The number of connections that count for `maxclients`.
    pub fn len(&self) -> usize {
        self.table.len()
    }

    /// The socket that carries a connection: its own, or that of its trunk.
    pub fn socket(&self, id: ConnId) -> Option<BorrowedFd<'_>> {
        self.net.fd(self.net.trunk_of(id).unwrap_or(id))
    }

    /// Both ends of a connection, as clients see them: the peer's, then ours.
    pub fn addresses(&self, id: ConnId) -> (String, String) {
        let Some(fd) = self.socket(id) else { return Default::default() };
        [net::peer_addr(fd), net::local_addr(fd)].map(|addr| as_word(&addr.unwrap_or_default()).into_owned()).into()
    }

    // Opening and closing.

    /// Takes an accepted connection, and reads it.
    pub fn add_client(&mut self, id: ConnId, client: u32) {
        self.table.add(id, Peer::Client);
        self.table.bind(id, client);
        self.net.recv(id);
    }

    /// Takes an accepted connection that a driver reads itself, from [`Connections::connected`] on.
    pub fn add_link(&mut self, id: ConnId, peer: Peer) {
        self.table.add(id, peer);
    }

    /// Refuses an accepted connection. The text is small and the socket is new, so it fits before the close.
    pub fn refuse(&mut self, id: ConnId, text: &[u8]) {
        self.net.send_if_room(id, text);
        self.net.close(id);
    }

    /// Begins to connect to a peer.
    ///
    /// # Errors
    /// If no socket can be opened.
    pub fn connect(
        &mut self,
        peer: Peer,
        addr: SocketAddr,
        source: Option<IpAddr>,
        tls: Option<&tls::Connector>,
    ) -> io::Result<ConnId> {
        let id = match tls {
            Some(connector) => self.net.connect_secure(addr, source, connector),
            None => self.net.connect(addr, source),
        }?;
        self.table.add(id, peer);
        Ok(id)
    }

    /// Starts reading a connection of [`Connections::connect`] that is now established, and sets `TCP_NODELAY`.
    ///
    /// # Errors
    /// If `TCP_NODELAY` cannot be set. The connection works all the same.
    pub fn connected(&mut self, id: ConnId) -> io::Result<()> {
        self.net.recv(id);
        self.net.fd(id).map_or(Ok(()), |fd| net::set_nodelay(fd, true))
    }

    /// Opens a relay's link on a trunk that has room, and reads it.
    pub fn open_channel(&mut self, trunk: ConnId) -> Option<ConnId> {
        let id = self.net.open_channel(trunk)?;
        self.table.add(id, Peer::Relay);
        self.net.recv(id);
        Some(id)
    }

    /// From now on a connection of [`Peer::Trunk`] carries channels. `first_bytes` are sent before any frame.
    pub fn begin_trunk(&mut self, id: ConnId, side: Side, first_bytes: Vec<u8>) {
        let Some(conn) = self.table.get_mut(id) else { return };
        self.net.begin_trunk(id, side, first_bytes, conn.sending.take().is_some());
        self.set_reading(id, true);

        // On an older kernel the trunk works too, and only resumes later after a cut.
        if let Some(fd) = self.net.fd(id) {
            _ = net::retransmit_each_second(fd);
        }
    }

    /// From now on the connection's input runs as this client's requests, beginning with `input`.
    pub fn attach_client(&mut self, id: ConnId, client: u32, input: Vec<u8>) {
        self.table.bind(id, client);
        if let Some(conn) = self.table.get_mut(id) {
            conn.input = input.into();
        }
        self.resumed.push(id);
    }

    /// From now on a driver reads the connection itself. Returns the input that has not run.
    pub fn detach_client(&mut self, id: ConnId, peer: Peer) -> Vec<u8> {
        self.table.unbind(id);
        let Some(conn) = self.table.get_mut(id) else { return Vec::new() };
        conn.reset_parser();
        conn.peer = peer;
        conn.is_output_full = false;
        conn.old_output = 0;
        conn.new_replies = 0;
        std::mem::take(&mut conn.input).to_vec()
    }

    /// Stops or resumes reading a connection that a driver reads itself.
    #[inline]
    pub fn set_reading(&mut self, id: ConnId, reads: bool) {
        let Some(conn) = self.table.get_mut(id).filter(|conn| conn.is_paused == reads) else { return };
        conn.is_paused = !reads;
        if reads && !conn.is_held { self.net.recv(id) } else { self.net.pause(id) }
    }

    /// Stops reading a connection for the budget of all clients, or ends that.
    pub fn hold(&mut self, id: ConnId, is_held: bool) {
        let Some(conn) = self.table.get_mut(id).filter(|conn| conn.is_held != is_held) else { return };
        conn.is_held = is_held;
        if !conn.is_paused {
            if is_held { self.net.pause(id) } else { self.net.recv(id) }
        }
    }

    /// Shuts down the sending side of a connection, unless a send is under way. Returns whether it did.
    pub fn shut_output(&mut self, id: ConnId) -> bool {
        let may_shut = self.table.get(id).is_some_and(|conn| !conn.is_sending());
        if may_shut {
            self.net.shut_output(id);
        }
        may_shut
    }

    /// Removes a connection, to hand it to a thread.
    pub fn detach(&mut self, id: ConnId) -> Option<Detached> {
        self.table.remove(id);
        self.net.detach(id)
    }

    /// Takes a connection back from a thread, and reads it.
    pub fn adopt(&mut self, connection: Lent, peer: Peer) -> ConnId {
        let id = self.net.adopt(connection);
        self.table.add(id, peer);
        self.net.recv(id);
        id
    }

    /// Tells the peer now that nothing more will be sent. Call [`Self::close`] next.
    pub fn shut_down(&mut self, id: ConnId) {
        self.net.send_close_notify(id);
        if let Some(fd) = self.net.fd(id) {
            // Errors are ignored: they mean that the peer is already gone.
            let _ = rustix::net::shutdown(fd, rustix::net::Shutdown::Write);
        }
    }

    /// Closes a connection, and returns the slot of its client. The backend may close the socket only at a later poll.
    pub fn close(&mut self, id: ConnId) -> Option<u32> {
        let conn = self.table.remove(id)?;
        self.net.close(id);
        self.abandoned.extend(conn.watch.filter(|watch| watch.held_bytes() > 0));
        conn.client
    }

    /// The bytes of the large buffers that closed connections were sending, and that are about to be freed.
    #[inline]
    pub fn abandoned_bytes(&mut self) -> usize {
        if self.abandoned.is_empty() {
            return 0;
        }
        self.abandoned.retain(|watch| watch.held_bytes() > 0);
        self.abandoned.iter().map(net::Watch::held_bytes).sum()
    }

    /// The size of the buffer that a connection is sending, if that is large.
    pub fn large_send_bytes(&self, id: ConnId) -> usize {
        self.table.get(id).and_then(|conn| conn.watch.as_ref()).map_or(0, net::Watch::held_bytes)
    }

    /// Makes the coming close send a TCP reset, if the peer has not taken all output. An orderly close would queue behind that output.
    pub fn reset_if_unread(&mut self, id: ConnId) {
        if self.table.get(id).is_some_and(Conn::is_sending) || self.net.queued_bytes(id) > 0 {
            self.net.reset_on_close(id);
        }
    }

    /// The connection is to be closed when its output has been sent. Its unread input is dropped.
    pub fn close_when_sent(&mut self, id: ConnId) {
        if let Some(conn) = self.table.get_mut(id) {
            conn.closes_when_sent = true;
            conn.input.clear();
            conn.reset_parser();
        }
    }

    /// Queues a departure for the event loop.
    pub fn report(&mut self, departure: Departure) {
        self.departures.push(departure);
    }

    /// Whether a departure is queued.
    #[inline]
    pub fn has_departures(&self) -> bool {
        !self.departures.is_empty()
    }

    /// The queued departures, oldest first.
    pub fn take_departures(&mut self) -> Vec<Departure> {
        std::mem::take(&mut self.departures)
    }

    // Input.

    /// Takes a received buffer. Returns what to pass to [`Connections::parse`], unless the connection is in the batch already.
    #[inline]
    pub fn receive(&mut self, id: ConnId, slot: DataSlot) -> Option<Option<DataSlot>> {
        let conn = self.table.get_mut(id)?;
        if conn.in_batch {
            self.late.push((id, slot));
            return None;
        }

        if conn.input.is_empty() {
            return Some(Some(slot));
        }

        // An I/O thread has already parsed the unfinished request together with its remaining bytes.
        if let Some(noted) =
            self.net.noted(slot).filter(|noted| noted.repeated == &conn.input[..] && !conn.has_values())
        {
            conn.input.clear();
            conn.reset_parser();
            return Some(Some(noted.whole));
        }

        conn.input.extend_towards(conn.parser.bytes_wanted(), self.net.data(slot));
        Some(None)
    }

    /// The connections whose kept input is to be parsed in this round.
    pub fn take_resumed(&mut self) -> Vec<ConnId> {
        std::mem::take(&mut self.resumed)
    }

    /// Whether a connection has requests for the next batch.
    pub fn is_resumed(&self, id: ConnId) -> bool {
        self.resumed.contains(&id) || self.link_to_decode() == Some(id)
    }

    /// Keeps the input of a connection that waits, and stops reading the socket when there is too much. A blocked client has a higher
    /// limit: only reading shows that its peer has gone, and an element served to a departed client would be lost.
    pub fn keep_input(&mut self, id: ConnId, slot: Option<DataSlot>, wait: Wait, is_authenticated: bool) {
        let Some(conn) = self.table.get_mut(id) else { return };
        if let Some(slot) = slot {
            conn.input.extend_from_slice(self.net.data(slot));
        }

        let input_max = match wait {
            _ if !is_authenticated => UNAUTHENTICATED_INPUT_BYTES,
            // Many clients write a whole pipeline before they read. They must not wait for us while we wait for them.
            Wait::Output => usize::MAX,
            Wait::Blocked | Wait::Script => INPUT_HELD_BYTES,
            Wait::Worker | Wait::Turn | Wait::Pause | Wait::Closing => INPUT_PAUSE_BYTES,
        };

        if conn.input_len() > input_max && !conn.is_paused {
            conn.is_paused = true;
            self.net.pause(id);
        }
    }

    /// Parses a received buffer, or without one the kept input, into the batch. `resolve` gives each request's command and the hash of its
    /// first key. A kept request above `request_bytes_max` stays unfinished, even if all of it has arrived.
    ///
    /// Returns whether there was an empty line, which is a replica's sign of life.
    #[inline]
    pub fn parse<C: Copy + 'static>(
        &mut self,
        id: ConnId,
        slot: Option<DataSlot>,
        limits: Limits,
        request_bytes_max: usize,
        batch: &mut Batch<C>,
        resolve: impl Fn(&Args) -> (C, u64),
    ) -> bool {
        let Some(conn) = self.table.get_mut(id) else { return false };
        let bytes: &[u8] = match slot {
            Some(slot) => self.net.data(slot),
            None => &conn.input[..conn.input.len().min(request_bytes_max.saturating_add(HEADER_BYTES_MAX))],
        };
        let has_rest = slot.is_none() && bytes.len() < conn.input.len();

        conn.in_batch = true;
        let parsed = slot.and_then(|slot| threads::parsed(&self.net, slot, limits));
        let from = parsed.map_or(0, |parsed| batch.add_parsed(&parsed));
        let has_empty_line =
            batch.add_part(id, slot, (bytes, from), (&mut conn.parser, conn.requests_max), limits, resolve);
        if has_rest && let Some(part) = batch.parts.last_mut() {
            part.more |= part.consumed > 0;
        }
        has_empty_line
    }

    /// The bytes of a part while its batch runs.
    #[inline]
    pub fn bytes(&self, part: &Part) -> Option<&[u8]> {
        match part.slot {
            Some(slot) => Some(self.net.data(slot)),
            None => self.table.get(part.conn).map(|conn| &conn.input[..]),
        }
    }

    /// After a batch: keeps the bytes of a part that did not run.
    #[inline]
    pub fn retain_unexecuted(&mut self, part: &Part) -> Option<&mut Conn> {
        let id = part.conn;
        let conn = self.table.get_mut(id)?;
        conn.in_batch = false;
        conn.requests_max = part.next_limit(conn.requests_max);

        if part.slot.is_none() {
            conn.input.consume(part.consumed);
        }
        if part.is_cut() || part.error.is_some() {
            conn.reset_parser();
        }
        if let Some(bytes) = part.slot.map(|slot| self.net.data(slot)).filter(|bytes| part.consumed < bytes.len()) {
            conn.input.extend_towards(conn.parser.bytes_wanted(), &bytes[part.consumed..]);
        }

        // Pause reading when requests arrive faster than the rounds run them. Keep reading an unfinished request.
        if part.more && !part.is_cut() {
            if !self.resumed.contains(&id) {
                self.resumed.push(id);
            }
            if conn.input.len() > INPUT_PAUSE_BYTES && !conn.is_paused {
                conn.is_paused = true;
                self.net.pause(id);
            }
        } else if conn.is_paused && !part.is_cut() {
            conn.is_paused = false;
            if conn.may_read() {
                self.net.recv(id);
            }
        }
        Some(conn)
    }

    /// After all parts: keeps the buffers that came late for the next round, and reports each connection to `kept`, which says whether
    /// it has too much input.
    pub fn retain_late(&mut self, mut kept: impl FnMut(&Conn) -> bool) {
        for (id, slot) in self.late.drain(..) {
            let Some(conn) = self.table.get_mut(id) else { continue };
            let len = conn.input.len();
            conn.input.extend_towards(conn.parser.bytes_wanted(), self.net.data(slot));
            // Bytes of a long value need no parsing, so they do not resume the connection. If they did, its next slot would be late again,
            // and `gather` could never read on from the socket after that slot.
            if (kept(conn) || conn.input.len() > len) && !self.resumed.contains(&id) {
                self.resumed.push(id);
            }
        }
    }

    /// A connection's wait is over: what it has sent meanwhile runs in the next round.
    pub fn resume(&mut self, id: ConnId) {
        let Some(conn) = self.table.get_mut(id) else { return };
        conn.is_output_full = false;

        // During a send, and with more input than `INPUT_PAUSE_BYTES`, the round that runs the input resumes reading. Without input no
        // such round comes, and the send may not end before the client has written the rest of its pipeline.
        let is_left_to_round = conn.is_sending() && !conn.input.is_empty() || conn.input.len() > INPUT_PAUSE_BYTES;
        if conn.is_paused && !is_left_to_round {
            conn.is_paused = false;
            if conn.may_read() {
                self.net.recv(id);
            }
        }

        if !conn.input.is_empty() && !self.resumed.contains(&id) {
            self.resumed.push(id);
        }
    }

    /// A client's requests run in the next round, although its replies may wait. Unlike [`Connections::resume`], this reads on at once during
    /// a send, because the client may write its whole pipeline before it reads.
    pub fn continue_input(&mut self, id: ConnId) {
        if let Some(conn) = self.table.get(id) {
            self.set_reading(id, conn.input.len() <= INPUT_PAUSE_BYTES);
            self.resume(id);
        }
    }

    /// A client's requests wait until its output has drained. The socket is read meanwhile, because the client may
    /// write its whole pipeline before it reads.
    pub fn await_output(&mut self, id: ConnId) {
        if let Some(conn) = self.table.get_mut(id) {
            conn.is_output_full = true;
            self.set_reading(id, true);
        }
    }

    // Output.

    /// Puts a connection on the list of connections to flush.
    #[inline]
    pub fn touch(&mut self, id: ConnId) {
        if let Some(conn) = self.table.get_mut(id)
            && !conn.is_touched
        {
            conn.is_touched = true;
            self.touched.push(id);
        }
    }

    /// Moves the list of connections to flush into `into`. The two vectors are swapped, so both keep their memory.
    pub fn take_touched(&mut self, into: &mut Vec<ConnId>) {
        std::mem::swap(&mut self.touched, into);
        for id in into {
            if let Some(conn) = self.table.get_mut(*id) {
                conn.is_touched = false;
            }
        }
    }

    /// Sends a buffer, and returns whether the kernel has taken it at once. Otherwise [`Event::Sent`] follows.
    #[inline]
    pub fn send(&mut self, id: ConnId, buf: impl Into<Outgoing>, how: SendFlags) -> bool {
        let Some(conn) = self.table.get_mut(id) else { return false };
        let mut buf = buf.into();
        conn.sending = Some(buf.left());
        if let Some(watch) = buf.watch() {
            conn.watch = Some(watch);
        }
        self.net.send_with(id, buf, how).map(|buf| recycle(conn, buf)).is_some()
    }

    /// The kernel has taken a buffer.
    #[inline]
    pub fn sent(&mut self, id: ConnId, buf: Vec<u8>) {
        if let Some(conn) = self.table.get_mut(id) {
            recycle(conn, buf);
        }
    }

    /// The socket has failed, so no send will complete.
    pub fn abandon_send(&mut self, id: ConnId) {
        if let Some(conn) = self.table.get_mut(id) {
            conn.sending = None;
        }
    }

    /// Whether the peer has taken some of a long reply since the last call.
    pub fn poll_peer_progress(&mut self, id: ConnId) -> bool {
        let mut left = self.net.unsent(id);
        if left > 0 {
            // The kernel takes more only when a third of its buffer is free, so the kernel's queue shows a slow reader's progress sooner.
            left += self.net.queued_bytes(id);
        }
        let before = self.table.get_mut(id).map(|conn| std::mem::replace(&mut conn.unsent_bytes, left));
        left > 0 && before != Some(left)
    }
}

/// Keeps a sent buffer for the next send. A large buffer is kept only after two large sends in a row.
#[inline]
fn recycle(conn: &mut Conn, mut buf: Vec<u8>) {
    let is_large = conn.sending.take().is_some_and(|len| len > SPARE_BYTES);
    let was_large = std::mem::replace(&mut conn.sent_much, is_large);
    let is_twice = was_large && is_large;
    if buf.capacity() <= SPARE_BYTES || (is_twice && buf.capacity() <= KEPT_BYTES_MAX) {
        buf.clear();
        conn.spare = buf;
    }
}
