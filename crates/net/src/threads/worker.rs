//! An I/O thread: it carries out orders on a [`Net`] of its own, and packs what happens into batches.

use super::Link;
use super::parcel::{InputBatch, Notes, Order, Piece, Report};
use crate::{Choice, ConnId, Detached, Error, Event, Limits, Net, Outgoing, SendFlags};
use queues::{Awaited, Parker, Receiver, Sender};
use std::io;
use std::sync::{Arc, mpsc};
use std::time::Duration;

/// Batches in each direction: one is being filled, one is being emptied, and one waits.
const BATCHES: usize = 3;
/// Bytes that one poll brings for a connection are joined into pieces of at most this size.
const PIECE_BYTES_MAX: usize = 512 << 10;
/// The longest unfinished end of a piece that is repeated in front of the next one.
const REPEATED_BYTES_MAX: usize = 16 << 10;
/// How long the end of a quiet send waits for other reports to travel with.
const QUIET_WAIT: Duration = Duration::from_millis(5);

/// What a new I/O thread needs of the [`Net`] that it serves. See [`Net::plan_thread`].
pub struct Plan {
    pub(super) choice: Choice,
    pub(super) limits: Limits,
    pub(super) bell: Arc<Parker>,
}

/// Whether a buffer is being sent.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sending {
    No,
    /// Yes, and nobody waits for the end until the thread has been hastened more often than this.
    Quietly(u64),
    Awaited,
}

/// Whether a connection is to go back to the first thread.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stay {
    Wanted,
    Recalled,
    /// Its end was reported. It stays until it is closed, so that the end is not reported twice.
    Ended,
}

struct Conn {
    /// Its id on the first thread.
    id: ConnId,
    sending: Sending,
    stay: Stay,
    /// The unfinished end of its last piece.
    unfinished: Vec<u8>,
}

/// An I/O thread's sockets, and its queues to and from the event loop. It stays on the thread that made it.
pub struct Worker {
    net: Net,
    bell: Arc<Parker>,
    orders: Receiver<Vec<Order>>,
    parcels: Sender<InputBatch>,
    /// By the index of this thread's id.
    conns: Vec<Option<Conn>>,
    /// This thread's ids, by the index of the first thread's.
    own_ids: Vec<Option<ConnId>>,
    /// The connection whose piece is the parcel's last, while bytes may be added.
    open_piece: Option<ConnId>,
    /// Connections that go back when the events of this poll are packed.
    returning: Vec<ConnId>,
    /// The parcel has a report that somebody waits for.
    is_urgent: bool,
    hastened: u64,
    /// The capacity of the parcels that are not being filled.
    other_parcels_bytes: usize,
    /// The first thread sees its end. It is the last field, so that the sockets have had their last bytes by then.
    _alive: mpsc::Sender<()>,
}

impl Worker {
    /// Sets an I/O thread up, on that thread. The link is for [`Net::add_thread`].
    ///
    /// # Errors
    /// When the backend cannot be had once more.
    pub fn new(plan: Plan, notes: &dyn Fn() -> Box<dyn Notes>) -> Result<(Self, Link), Error> {
        let (net, _) = Net::new(plan.choice, plan.limits)?;
        let waker = net.waker();
        let bell = Parker::new(move || waker.wake());
        let empty: Vec<InputBatch> = (0..BATCHES).map(|_| InputBatch::new(notes())).collect();
        let other_parcels_bytes = empty.iter().map(InputBatch::capacity).sum();
        let (parcels, arriving) = queues::queue(empty, &bell, &plan.bell);
        let (ordering, orders) = queues::queue((0..BATCHES).map(|_| Vec::new()).collect(), &plan.bell, &bell);
        let (_alive, ended) = mpsc::channel();
        let worker = Self {
            net,
            bell,
            orders,
            parcels,
            conns: Vec::new(),
            own_ids: Vec::new(),
            open_piece: None,
            returning: Vec::new(),
            is_urgent: false,
            hastened: 0,
            other_parcels_bytes,
            _alive,
        };
        Ok((worker, Link::new(ordering, arriving, ended)))
    }

    /// Works until the first thread drops its [`Net`]. Before it sleeps or reports, `measure` is told the bytes of this thread's buffers.
    ///
    /// # Errors
    /// As [`Net::poll`].
    pub fn run(mut self, measure: &mut dyn FnMut(usize)) -> io::Result<()> {
        let mut events = Vec::new();
        loop {
            let mut parcel = self.empty_parcel();
            while !std::mem::take(&mut self.is_urgent) {
                while let Some(mut orders) = self.orders.take_full() {
                    for order in orders.drain(..) {
                        if !self.carry_out(order, &mut parcel) {
                            return Ok(());
                        }
                    }
                    self.orders.give_back(orders);
                }
                measure(self.buffer_bytes() + parcel.capacity());
                self.poll(&mut parcel, &mut events)?;
            }
            self.other_parcels_bytes += parcel.capacity();
            // The first thread takes a buffer that has been sent for freed.
            measure(self.buffer_bytes());
            self.parcels.send(parcel);
        }
    }

    fn buffer_bytes(&self) -> usize {
        self.net.tls_buffer_bytes() + self.other_parcels_bytes
    }

    /// Waits for a parcel. No socket is read meanwhile, which slows the peers down to the pace of the first thread.
    fn empty_parcel(&mut self) -> InputBatch {
        loop {
            if let Some(mut parcel) = self.parcels.take_empty() {
                self.other_parcels_bytes -= parcel.capacity();
                parcel.clear();
                return parcel;
            }
            if self.bell.prepare_park(Awaited::Empty, || self.parcels.has_empty()) {
                self.net.waker().wait();
            }
            self.bell.cancel_park();
        }
    }

    fn poll(&mut self, parcel: &mut InputBatch, events: &mut Vec<Event>) -> io::Result<()> {
        self.give_back(parcel);
        let may_sleep = !self.is_urgent && self.bell.prepare_park(Awaited::Full, || self.orders.has_full());
        let has_quiet = self.net.has_quiet_sends() || !parcel.reports.is_empty();
        let timeout = if may_sleep { has_quiet.then_some(QUIET_WAIT) } else { Some(Duration::ZERO) };
        let outcome = self.net.poll(timeout, events);
        self.bell.cancel_park();
        let is_idle = may_sleep && events.iter().all(|event| matches!(event, Event::Sent { .. }));
        for event in events.drain(..) {
            self.pack(event, parcel);
        }
        self.close_piece(parcel);
        self.give_back(parcel);
        self.is_urgent |= is_idle && !parcel.reports.is_empty();
        outcome
    }

    /// Returns whether the thread is to continue.
    fn carry_out(&mut self, order: Order, parcel: &mut InputBatch) -> bool {
        match order {
            Order::Adopt(id, detached) => self.adopt(id, *detached, parcel),
            Order::Receive(id) => {
                if let Some(own) = self.own_id(id) {
                    self.net.recv(own);
                }
            }
            Order::Pause(id) => {
                if let Some(own) = self.own_id(id) {
                    self.net.pause(own);
                }
            }
            Order::Send(id, buf, how) => self.send(id, buf, how, parcel),
            Order::Measure(id) => {
                if let Some(own) = self.own_id(id) {
                    parcel.reports.push((id, Report::Unsent(self.net.unsent(own))));
                }
            }
            Order::Close(id) => {
                if let Some(own) = self.own_id(id) {
                    self.forget(own);
                    self.net.close(own);
                }
            }
            Order::Return(id) => {
                if let Some(own) = self.own_id(id)
                    && let Some(conn) = self.conns[own.index()].as_mut().filter(|conn| conn.stay == Stay::Wanted)
                {
                    conn.stay = Stay::Recalled;
                    self.returning.push(own);
                    self.net.want_completions();
                }
            }
            Order::Hasten => {
                self.hastened += 1;
                self.is_urgent |= !parcel.reports.is_empty();
                self.net.want_completions();
            }
            Order::Stop => return false,
        }
        true
    }

    fn own_id(&self, id: ConnId) -> Option<ConnId> {
        let own = (*self.own_ids.get(id.index())?)?;
        self.conns[own.index()].as_ref().filter(|conn| conn.id == id).map(|_| own)
    }

    fn adopt(&mut self, id: ConnId, Detached { connection, received }: Detached, parcel: &mut InputBatch) {
        let own = self.net.adopt(connection);
        *super::place(&mut self.own_ids, id) = Some(own);
        *super::place(&mut self.conns, own) =
            Some(Conn { id, sending: Sending::No, stay: Stay::Wanted, unfinished: Vec::new() });
        self.add_whole_piece(own, &received, parcel);
    }

    fn forget(&mut self, own: ConnId) {
        if let Some(conn) = self.conns[own.index()].take() {
            self.own_ids[conn.id.index()] = None;
            self.returning.retain(|other| *other != own);
        }
    }

    fn send(&mut self, id: ConnId, buf: Outgoing, how: SendFlags, parcel: &mut InputBatch) {
        let Some(own) = self.own_id(id) else { return };
        let Some(conn) = &mut self.conns[own.index()] else { return };
        conn.sending = if how.quiet { Sending::Quietly(self.hastened) } else { Sending::Awaited };
        if let Some(buf) = self.net.send_with(own, buf, how) {
            self.pack(Event::Sent { conn: own, buf }, parcel);
        }
    }

    fn pack(&mut self, event: Event, parcel: &mut InputBatch) {
        let Some(own) = event.conn() else { return };
        if self.open_piece.is_some_and(|open| open != own || !matches!(event, Event::Data { .. })) {
            self.close_piece(parcel);
        }
        let Some(conn) = self.conns.get_mut(own.index()).and_then(Option::as_mut) else { return };
        let report = match event {
            Event::Data { slot, .. } => {
                let len = self.net.data(slot).len();
                self.open_piece(own, len, parcel);
                return parcel.append(self.net.data(slot));
            }
            Event::Sent { buf, .. } => {
                let was = std::mem::replace(&mut conn.sending, Sending::No);
                self.is_urgent |= was != Sending::Quietly(self.hastened);
                return parcel.reports.push((conn.id, Report::Sent(buf)));
            }
            Event::Eof { .. } => Report::Eof,
            Event::Error { error, .. } => Report::Error(error),
            Event::Accepted { .. }
            | Event::AcceptFailed { .. }
            | Event::Connected { .. }
            | Event::Woken
            | Event::Handshake(_)
            | Event::Secured { .. }
            | Event::Opened { .. } => unreachable!("an I/O thread has only sockets that are established"),
        };
        conn.stay = Stay::Ended;
        self.returning.retain(|other| *other != own);
        self.is_urgent = true;
        parcel.reports.push((conn.id, report));
    }

    /// Makes the parcel's last piece one of this connection, with room for so many more bytes.
    fn open_piece(&mut self, own: ConnId, more: usize, parcel: &mut InputBatch) {
        let has_room = |piece: &Piece| parcel.bytes.len() - piece.start + more <= PIECE_BYTES_MAX;
        if self.open_piece == Some(own) && parcel.pieces.last().is_some_and(has_room) {
            return;
        }
        self.close_piece(parcel);
        let conn = self.conns[own.index()].as_mut().expect("the caller has looked it up");
        let (start, unfinished) = (parcel.bytes.len(), std::mem::take(&mut conn.unfinished));
        parcel.reports.push((conn.id, Report::Data(parcel.pieces.len() as u32)));
        parcel.pieces.push(Piece { start, repeated: unfinished.len(), end: start });
        parcel.append(&unfinished);
        (self.open_piece, self.is_urgent) = (Some(own), true);
    }

    fn close_piece(&mut self, parcel: &mut InputBatch) {
        let (Some(own), Some(piece)) = (self.open_piece.take(), parcel.pieces.last_mut()) else { return };
        piece.end = parcel.bytes.len();
        let unfinished = parcel.notes.take(&parcel.bytes[piece.start..]);
        if let (1..=REPEATED_BYTES_MAX, Some(conn)) = (unfinished, &mut self.conns[own.index()]) {
            conn.unfinished = parcel.bytes[piece.end - unfinished..].to_vec();
        }
    }

    fn add_whole_piece(&mut self, own: ConnId, bytes: &[u8], parcel: &mut InputBatch) {
        if !bytes.is_empty() {
            self.open_piece(own, bytes.len(), parcel);
            parcel.append(bytes);
            self.close_piece(parcel);
        }
    }

    /// Gives back the recalled connections that send nothing.
    fn give_back(&mut self, parcel: &mut InputBatch) {
        for own in std::mem::take(&mut self.returning) {
            let conn = self.conns[own.index()].as_ref().expect("a closed connection leaves the list");
            let id = conn.id;
            if conn.sending != Sending::No {
                self.returning.push(own);
            } else if let Some(Detached { connection, received }) = self.net.detach(own) {
                self.add_whole_piece(own, &received, parcel);
                self.forget(own);
                parcel.reports.push((id, Report::Returned(Box::new(connection))));
                self.is_urgent = true;
            }
        }
    }
}
