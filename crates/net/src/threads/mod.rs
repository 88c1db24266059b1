//! I/O threads: a [`Net`] can delegate connections to them, and its caller sees no difference.
//!
//! ```text
//!   caller ── send, recv, pause, close ──► orders ──► I/O thread: a Net of its own, with the sockets and their TLS
//!   caller ◄─ Data, Sent, Eof, Error ◄─── parcels ◄── the bytes are copied into the parcel, and its Notes look at them
//! ```
//!
//! A delegated connection keeps its id. Both threads share its descriptor, so the caller can still set options. Orders leave at the next poll,
//! after all that the first thread sends itself has reached the kernel. Each poll takes at most one parcel of each thread.
//!
//! One thing differs: what a thread has received before it hears of a pause is still delivered.

mod parcel;
mod worker;

pub use parcel::{Noted, Notes};
pub use worker::{Plan, Worker};

use crate::{Backend, Choice, ConnId, DataSlot, Event, Lent, Net, Outgoing, SendFlags, backend};
use parcel::{InputBatch, Order, Piece, Report};
use queues::{Awaited, Parker, Receiver, Sender};
use std::io;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

/// The bit of [`DataSlot::index`] that names a piece of a parcel. The thread's number and the piece's are below it.
pub(crate) const IN_PARCEL: u32 = 1 << 30;
const THREAD_SHIFT: u32 = 22;
/// How long dropping waits for the threads to send their last bytes.
const STOP_WAIT: Duration = Duration::from_secs(2);

/// The first thread's end of an I/O thread.
pub struct Link {
    orders: Sender<Vec<Order>>,
    parcels: Receiver<InputBatch>,
    ended: mpsc::Receiver<()>,
    /// Orders that have not left.
    pending: Vec<Order>,
    /// The parcel that the events of the last poll refer to.
    open: Option<InputBatch>,
    conns: usize,
    /// Buffers that have not come back.
    sends: usize,
}

impl Link {
    fn new(orders: Sender<Vec<Order>>, parcels: Receiver<InputBatch>, ended: mpsc::Receiver<()>) -> Self {
        Self { orders, parcels, ended, pending: Vec::new(), open: None, conns: 0, sends: 0 }
    }

    /// Sends the pending orders, unless the thread has all batches.
    fn send_orders(&mut self) {
        if !self.pending.is_empty()
            && let Some(empty) = self.orders.take_empty()
        {
            self.orders.send(std::mem::replace(&mut self.pending, empty));
        }
    }

    fn has_work(&self) -> bool {
        self.parcels.has_full() || !self.pending.is_empty() && self.orders.has_empty()
    }
}

/// The thread that serves a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    /// Still the first thread, until its last send has ended.
    Leaving,
    /// This thread.
    With(usize),
    /// This thread, which has been asked to give it back.
    Returning(usize),
}

impl Place {
    fn thread(self) -> Option<usize> {
        match self {
            Self::Leaving => None,
            Self::With(thread) | Self::Returning(thread) => Some(thread),
        }
    }
}

/// The caller's buffer of a delegated connection.
enum Output {
    None,
    /// It waits for the end of a move between threads.
    Held(Outgoing, SendFlags),
    /// An I/O thread has it. So many bytes were left when it last told.
    Sending(usize),
    /// The connection is broken.
    Broken,
}

struct Delegated {
    id: ConnId,
    place: Place,
    output: Output,
    is_receiving: bool,
    /// The peer's end was reported, after which the thread gives the connection back no more.
    has_ended: bool,
}

/// How many buffers I/O threads have received and sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ThreadCounts {
    /// Each is an [`Event::Data`].
    pub reads: u64,
    /// Each is a call of [`Net::send`].
    pub writes: u64,
}

/// All I/O threads of a [`Net`], and their connections.
pub(crate) struct Threads {
    bell: Arc<Parker>,
    links: Vec<Link>,
    /// By [`ConnId::index`].
    conns: Vec<Option<Delegated>>,
    leaving: Vec<ConnId>,
    /// Events that came about between two polls.
    ready: Vec<Event>,
    /// The first thread has sent something itself since the last poll.
    has_sent_here: bool,
    is_hurried: bool,
    counts: ThreadCounts,
    polls: u32,
}

/// The place of a connection in a table, which grows to have it.
fn place<T>(table: &mut Vec<Option<T>>, id: ConnId) -> &mut Option<T> {
    if table.len() <= id.index() {
        table.resize_with(id.index() + 1, || None);
    }
    &mut table[id.index()]
}

fn find(conns: &mut [Option<Delegated>], id: ConnId) -> Option<&mut Delegated> {
    conns.get_mut(id.index())?.as_mut().filter(|conn| conn.id == id)
}

impl Threads {
    /// Whether the connection is with an I/O thread, or on its way to one.
    pub(crate) fn has(&mut self, id: ConnId) -> bool {
        find(&mut self.conns, id).is_some()
    }

    /// The caller wants data, or none. Returns whether an I/O thread sees to that.
    pub(crate) fn set_receiving(&mut self, id: ConnId, wanted: bool) -> bool {
        let Some(conn) = find(&mut self.conns, id) else { return false };
        conn.is_receiving = wanted;
        let Some(thread) = conn.place.thread() else { return false };
        self.links[thread].pending.push(if wanted { Order::Receive(id) } else { Order::Pause(id) });
        true
    }

    /// As [`Net::send_with`]. The buffer comes back as the error if the first thread has to send it.
    #[inline]
    pub(crate) fn send(&mut self, id: ConnId, buf: Outgoing, how: SendFlags) -> Result<Option<Vec<u8>>, Outgoing> {
        let Some(conn) = find(&mut self.conns, id) else {
            self.has_sent_here = true;
            return Err(buf);
        };
        match (&conn.output, conn.place) {
            (Output::Broken, _) => return Ok(Some(buf.into_spare())),
            (Output::Held(..) | Output::Sending(_), _) => panic!("one buffer is sent at a time"),
            (Output::None, Place::Leaving | Place::Returning(_)) => conn.output = Output::Held(buf, how),
            (Output::None, Place::With(thread)) => {
                conn.output = Output::Sending(buf.left());
                self.counts.writes += 1;
                self.links[thread].sends += 1;
                self.links[thread].pending.push(Order::Send(id, buf, how));
            }
        }
        Ok(None)
    }

    /// As [`Net::unsent`], as far as the last call has found out; `None` if no buffer is here or with a thread.
    pub(crate) fn unsent(&mut self, id: ConnId) -> Option<usize> {
        let conn = find(&mut self.conns, id)?;
        match (&conn.output, conn.place.thread()) {
            (Output::Held(buf, _), _) => Some(buf.left()),
            (Output::Sending(left), Some(thread)) => {
                self.links[thread].pending.push(Order::Measure(id));
                Some(*left)
            }
            (Output::None | Output::Broken | Output::Sending(_), _) => None,
        }
    }

    pub(crate) fn want_completions(&mut self) {
        self.is_hurried = true;
    }

    pub(crate) fn close(&mut self, id: ConnId) {
        self.ready.retain(|event| event.conn() != Some(id));
        if let Some(thread) = self.remove(id).and_then(|conn| conn.place.thread()) {
            self.links[thread].pending.push(Order::Close(id));
        }
    }

    fn remove(&mut self, id: ConnId) -> Option<Delegated> {
        let conn = self.conns.get_mut(id.index())?.take_if(|conn| conn.id == id)?;
        if let Some(thread) = conn.place.thread() {
            self.links[thread].conns -= 1;
            self.links[thread].sends -= usize::from(matches!(conn.output, Output::Sending(_)));
        }
        Some(conn)
    }

    /// Sends the buffer that was held during a move, now that a thread has the connection for good.
    fn send_held(&mut self, id: ConnId) {
        let Some(conn) = find(&mut self.conns, id).filter(|conn| matches!(conn.output, Output::Held(..))) else {
            return;
        };
        if let Output::Held(buf, how) = std::mem::replace(&mut conn.output, Output::None) {
            // The caller may have hastened it meanwhile.
            let outcome = self.send(id, buf, SendFlags { quiet: false, ..how });
            assert!(matches!(outcome, Ok(None)), "the thread takes the buffer");
        }
    }

    fn piece(&self, slot: DataSlot) -> (&InputBatch, usize, Piece) {
        assert_eq!(slot.poll, self.polls, "data is used before the next poll");
        let (thread, number) = ((slot.index & !IN_PARCEL) >> THREAD_SHIFT, slot.index as usize % (1 << THREAD_SHIFT));
        let parcel = self.links[thread as usize].open.as_ref().expect("the parcel stays until the next poll");
        (parcel, number, parcel.pieces[number])
    }

    /// A slot names the end of its piece: the new bytes, or also the repeated ones.
    #[inline]
    pub(crate) fn data(&self, slot: DataSlot) -> &[u8] {
        let (parcel, _, piece) = self.piece(slot);
        &parcel.bytes[piece.end - slot.len as usize..piece.end]
    }

    /// Turns the reports of a thread's next parcel into events. Connections that have come back go to `returned`.
    fn open_parcel(&mut self, thread: usize, events: &mut Vec<Event>, returned: &mut Vec<(ConnId, Lent)>) {
        let Some(mut parcel) = self.links[thread].parcels.take_full() else { return };
        for (id, report) in parcel.reports.drain(..) {
            let Some(conn) = find(&mut self.conns, id).filter(|conn| !matches!(conn.output, Output::Broken)) else {
                continue;
            };
            match report {
                Report::Data(number) => {
                    let piece = parcel.pieces[number as usize];
                    let index = IN_PARCEL | (thread as u32) << THREAD_SHIFT | number;
                    let len = (piece.end - piece.start - piece.repeated) as u32;
                    events.push(Event::Data { conn: id, slot: DataSlot { index, len, poll: self.polls } });
                    self.counts.reads += 1;
                }
                Report::Sent(buf) => {
                    conn.output = Output::None;
                    self.links[thread].sends -= 1;
                    events.push(Event::Sent { conn: id, buf });
                }
                Report::Unsent(bytes) => {
                    if let Output::Sending(left) = &mut conn.output {
                        *left = bytes;
                    }
                }
                Report::Eof => {
                    (conn.place, conn.has_ended) = (Place::With(thread), true);
                    self.send_held(id);
                    events.push(Event::Eof { conn: id });
                }
                Report::Error(error) => {
                    let output = std::mem::replace(&mut conn.output, Output::Broken);
                    self.links[thread].sends -= usize::from(matches!(output, Output::Sending(_)));
                    conn.has_ended = true;
                    events.push(Event::Error { conn: id, error });
                }
                Report::Returned(connection) => returned.push((id, *connection)),
            }
        }
        self.links[thread].open = Some(parcel);
    }
}

impl Drop for Threads {
    /// Lets the threads send what they were given.
    fn drop(&mut self) {
        let until = Instant::now() + STOP_WAIT;
        for link in &mut self.links {
            link.pending.push(Order::Stop);
            loop {
                link.send_orders();
                while let Some(mut parcel) = link.open.take().or_else(|| link.parcels.take_full()) {
                    parcel.reports.clear();
                    link.parcels.give_back(parcel);
                }
                let outcome = link.ended.recv_timeout(Duration::from_millis(1));
                if outcome != Err(mpsc::RecvTimeoutError::Timeout) || Instant::now() > until {
                    break;
                }
            }
        }
    }
}

impl Net {
    /// What [`Worker::new`] needs to make one more I/O thread, with the same backend and limits.
    pub fn plan_thread(&mut self) -> Plan {
        let waker = self.waker();
        let threads = self.threads.get_or_insert_with(|| {
            Box::new(Threads {
                bell: Parker::new(move || waker.wake()),
                links: Vec::new(),
                conns: Vec::new(),
                leaving: Vec::new(),
                ready: Vec::new(),
                has_sent_here: false,
                is_hurried: false,
                counts: ThreadCounts::default(),
                polls: 0,
            })
        });
        let choice = match self.backend {
            Backend::Uring(_) => Choice::IoUring,
            Backend::Epoll(_) => Choice::Epoll,
        };
        Plan { choice, limits: self.limits, bell: threads.bell.clone() }
    }

    /// From now on connections can be delegated to this thread.
    ///
    /// # Panics
    /// If the thread was not planned by this `Net`, and beyond 256 threads.
    pub fn add_thread(&mut self, link: Link) {
        let threads = self.threads.as_mut().expect("the thread was planned");
        assert!(threads.links.len() < (IN_PARCEL >> THREAD_SHIFT) as usize, "a slot can name the thread");
        threads.links.push(link);
    }

    /// Gives an established connection that is being received to the I/O thread that has the fewest. Without I/O threads, or if the
    /// connection ends first, it stays here.
    pub fn delegate(&mut self, id: ConnId) {
        let is_open = self.fd(id).is_some();
        let Some(threads) = self.threads.as_mut().filter(|threads| is_open && !threads.links.is_empty()) else {
            return;
        };
        if !threads.has(id) {
            let conn =
                Delegated { id, place: Place::Leaving, output: Output::None, is_receiving: true, has_ended: false };
            *place(&mut threads.conns, id) = Some(conn);
            threads.leaving.push(id);
        }
    }

    /// Takes a delegated connection back, as soon as its thread has sent what it has. Until then [`Net::lend`] refuses. A connection
    /// whose end was reported stays where it is.
    pub fn recall(&mut self, id: ConnId) {
        let Some(threads) = &mut self.threads else { return };
        let Some(conn) = find(&mut threads.conns, id).filter(|conn| !conn.has_ended) else { return };
        match conn.place {
            Place::Leaving => self.keep_here(id),
            Place::With(thread) => {
                conn.place = Place::Returning(thread);
                threads.links[thread].pending.push(Order::Return(id));
            }
            Place::Returning(_) => {}
        }
    }

    /// Whether the connection is with an I/O thread, or on its way to one.
    pub fn is_delegated(&mut self, id: ConnId) -> bool {
        self.threads.as_mut().is_some_and(|threads| threads.has(id))
    }

    /// What an I/O thread has found out about the bytes of an [`Event::Data`].
    #[inline]
    pub fn noted(&self, slot: DataSlot) -> Option<Noted<'_>> {
        if slot.index & IN_PARCEL == 0 {
            return None;
        }
        let (parcel, number, piece) = self.threads.as_ref()?.piece(slot);
        let (repeated, len) = (&parcel.bytes[piece.start..][..piece.repeated], (piece.end - piece.start) as u32);
        Some(Noted { notes: &*parcel.notes, number, repeated, whole: DataSlot { len, ..slot } })
    }

    /// What the I/O threads have done since the last call.
    #[inline]
    pub fn take_thread_counts(&mut self) -> Option<ThreadCounts> {
        self.threads.as_mut().map(|threads| std::mem::take(&mut threads.counts))
    }

    fn threads(&mut self) -> &mut Threads {
        self.threads.as_mut().expect("there are I/O threads")
    }

    /// The first thread serves the connection from now on, and sends what was held.
    fn keep_here(&mut self, id: ConnId) {
        if let Some(Delegated { output: Output::Held(buf, how), .. }) = self.threads().remove(id)
            && let Some(buf) = self.send_with(id, buf, SendFlags { quiet: false, ..how })
        {
            self.threads().ready.push(Event::Sent { conn: id, buf });
        }
    }

    /// Moves the leaving connections that send nothing to their threads.
    fn move_leaving(&mut self) {
        for id in std::mem::take(&mut self.threads().leaving) {
            if find(&mut self.threads().conns, id).is_none_or(|conn| conn.place != Place::Leaving) {
            } else if backend!(self, b => b.has_ended(id.0)) || self.secure.has_ended(id) {
                self.keep_here(id);
            } else if backend!(self, b => b.is_sending(id.0)) || self.secure.is_busy(id) {
                self.want_completions();
                self.threads().leaving.push(id);
            } else if let Some((fd, received)) = backend!(self, b => b.release(id.0)) {
                let detached = Box::new(self.secure.detach(id, fd, received));
                let threads = self.threads();
                let (thread, link) =
                    threads.links.iter_mut().enumerate().min_by_key(|(_, link)| link.conns).expect("there is a thread");
                let conn = find(&mut threads.conns, id).expect("looked up above");
                conn.place = Place::With(thread);
                link.conns += 1;
                link.pending.push(Order::Adopt(id, detached));
                link.pending.extend(conn.is_receiving.then_some(Order::Receive(id)));
                threads.send_held(id);
            }
        }
    }

    fn take_back(&mut self, id: ConnId, connection: Lent) {
        if let (_, Some(session)) = connection.into_parts() {
            self.secure.adopt(id, session);
        }
        let is_receiving = find(&mut self.threads().conns, id).is_some_and(|conn| conn.is_receiving);
        self.keep_here(id);
        if is_receiving {
            self.recv(id);
        }
    }

    /// [`Net::poll`] where there are I/O threads.
    pub(crate) fn poll_threads(&mut self, timeout: Option<Duration>, events: &mut Vec<Event>) -> io::Result<()> {
        self.move_leaving();
        let threads = self.threads.as_mut().expect("there are I/O threads");
        // A client that has its reply may rely on the write being on its way to the replicas, which this thread serves.
        if std::mem::take(&mut threads.has_sent_here)
            && threads.links.iter().any(|link| !link.pending.is_empty())
            && let Backend::Uring(uring) = &mut self.backend
        {
            uring.submit()?;
        }
        threads.polls = threads.polls.wrapping_add(1);
        let is_hurried = std::mem::take(&mut threads.is_hurried);
        for link in &mut threads.links {
            link.pending.extend((is_hurried && link.sends > 0).then_some(Order::Hasten));
            link.send_orders();
            if let Some(parcel) = link.open.take() {
                link.parcels.give_back(parcel);
            }
        }
        events.append(&mut threads.ready);
        let has_orders = threads.links.iter().any(|link| !link.pending.is_empty());
        let awaited = if has_orders { Awaited::Any } else { Awaited::Full };
        let may_sleep = events.is_empty()
            && timeout != Some(Duration::ZERO)
            && threads.bell.prepare_park(awaited, || threads.links.iter().any(Link::has_work));
        let outcome = self.poll_here(if may_sleep { timeout } else { Some(Duration::ZERO) }, events);
        let (threads, mut returned) = (self.threads(), Vec::new());
        threads.bell.cancel_park();
        for thread in 0..threads.links.len() {
            threads.open_parcel(thread, events, &mut returned);
        }
        for (id, connection) in returned {
            self.take_back(id, connection);
        }
        outcome
    }
}
