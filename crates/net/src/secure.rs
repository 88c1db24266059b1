//! Encrypted connections: what stands between a backend and the caller.
//!
//! ```text
//!   caller ── send(buf) ──► encrypted piece by piece ──► backend     Sent{buf} comes when all pieces are with the kernel
//!   caller ◄─ Data{slot} ◄──────────── decrypted ◄─────── backend    the slot is one of ours
//!   caller ◄─ Handshake ─── the peer's bytes are there ◄─ backend
//!      └─ another thread runs it ─► handshaken ─► Secured, or Connected, or Error
//! ```
//!
//! A signature takes a millisecond, in which an event loop answers thousands of requests: so the caller runs each step of a handshake
//! elsewhere. Meanwhile what the caller sends waits, and nothing is received. Only during the first step of an accepted connection does
//! receiving continue: that step is the expensive one and may wait long, and it is not run for a peer that has given up.
//!
//! What OpenSSL wants to send on its own account while it reads, a new key for one, leaves with the caller's next bytes, as TLS allows: so
//! nothing is ever sent of which the caller does not know.

use crate::lent::{Lent, Shared, WeakShared, send_if_room};
use crate::{Backend, ConnId, DataSlot, Detached, Event, ListenerId, Net, Outgoing, SendFlags};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;
use tls::{Acceptor, Connector, Peer, Priority, Read, Session};

/// The bit of [`DataSlot::index`] that names decrypted bytes.
pub(crate) const PLAIN: u32 = 1 << 31;
/// The most decrypted bytes of one event: what a record holds.
const PLAIN_BYTES: usize = 16 << 10;
/// Bytes of the caller's buffer that are encrypted at once.
const PIECE_BYTES: usize = 256 << 10;
/// Receiving pauses when more than this has arrived during a step of a handshake.
const AWAY_BYTES_MAX: usize = 4 << 10;

/// A step of a handshake, to be run on another thread. See [`Event::Handshake`].
#[derive(Debug)]
pub struct Handshake {
    conn: ConnId,
    session: WeakShared,
    priority: Priority,
    is_newcomer: bool,
    result: Result<bool, tls::Error>,
}

impl Handshake {
    /// Does the work, unless the connection has been closed meanwhile.
    pub fn run(&mut self) {
        if let Some(session) = self.session.upgrade() {
            self.result = session.lock().handshake();
        }
    }

    /// The class of its connection.
    pub fn priority(&self) -> Priority {
        self.priority
    }

    /// Whether it is the first step of an accepted connection, on which no work has been spent yet.
    pub fn is_newcomer(&self) -> bool {
        self.is_newcomer
    }
}

/// Who has to take the next step of an unfinished handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HandshakeTurn {
    /// This process.
    Ours,
    /// The peer.
    Peers,
}

/// How far a connection is.
#[derive(Debug)]
enum Phase {
    /// The peer has to go on with the handshake.
    Waiting,
    /// A step of the handshake is being run elsewhere; what has come since.
    Away(Vec<u8>),
    /// Bytes may be sent and received.
    Open,
    /// It is broken; the caller has been told.
    Ended,
}

/// A buffer of the caller.
#[derive(Debug)]
struct Sending {
    /// What has not been encrypted.
    buf: Outgoing,
    how: SendFlags,
}

/// An encrypted connection.
#[derive(Debug)]
struct Line {
    id: ConnId,
    session: Shared,
    phase: Phase,
    /// We have connected, and the caller waits for [`Event::Connected`].
    is_connecting: bool,
    /// The handshake has begun, so TCP has connected.
    has_begun: bool,
    /// The latest step of the handshake is the first one of an accepted connection.
    is_newcomer: bool,
    /// `None` until the caller or the peer's first bytes have decided it.
    priority: Option<Priority>,
    /// The caller wants data.
    receiving: bool,
    /// There may be bytes in the session that no event of the socket will tell of.
    unread: bool,
    /// The socket has nothing more, but what has come is not decrypted yet.
    is_last: bool,
    /// The caller has been told that the peer sends nothing more.
    input_ended: bool,
    sending: Option<Sending>,
    /// The capacity of the buffer that the backend has; 0 if it has none.
    busy_bytes: usize,
    /// Another thread writes.
    lent: bool,
}

/// All encrypted connections.
#[derive(Default)]
pub(crate) struct Layer {
    /// By [`ConnId::index`].
    lines: Vec<Option<Box<Line>>>,
    count: usize,
    acceptor: Option<Acceptor>,
    /// Each with its own acceptor, if it has one.
    listeners: Vec<(ListenerId, Option<Acceptor>)>,
    /// What happened between two polls.
    ready: Vec<Event>,
    /// Connections that may have something in their sessions.
    noted: Vec<ConnId>,
    /// The backend's events, before they are looked at.
    arrived: Vec<Event>,
    /// Decrypted bytes that the events of the last poll refer to.
    plain: Vec<Box<[u8]>>,
    used: usize,
    /// The sum of [`Line::busy_bytes`].
    busy_bytes: usize,
    polls: u32,
}

impl Layer {
    /// Whether all events of the backend are the caller's.
    pub(crate) fn is_idle(&self) -> bool {
        self.count == 0 && self.listeners.is_empty() && self.ready.is_empty()
    }

    fn get(&mut self, conn: ConnId) -> Option<&mut Line> {
        if self.count == 0 {
            return None;
        }
        self.lines.get_mut(conn.index())?.as_deref_mut().filter(|line| line.id == conn)
    }

    /// How much of the buffer that is being sent has not been encrypted yet.
    pub(crate) fn unsent(&mut self, conn: ConnId) -> usize {
        let sending = self.get(conn).and_then(|line| line.sending.as_ref());
        sending.map_or(0, |sending| sending.buf.left())
    }

    #[inline]
    pub(crate) fn has(&mut self, conn: ConnId) -> bool {
        self.get(conn).is_some()
    }

    /// Whether the caller has been told of the connection's end, or is about to be.
    pub(crate) fn has_ended(&mut self, conn: ConnId) -> bool {
        self.get(conn).is_some_and(|line| line.input_ended || line.is_last || matches!(line.phase, Phase::Ended))
    }

    /// Whether a handshake or a send is under way, or an event waits for the next poll.
    pub(crate) fn is_busy(&mut self, conn: ConnId) -> bool {
        let is_busy =
            |line: &mut Line| line.sending.is_some() || line.busy_bytes > 0 || !matches!(line.phase, Phase::Open);
        self.get(conn).is_some_and(is_busy) || self.ready.iter().any(|event| event.conn() == Some(conn))
    }

    fn add(&mut self, id: ConnId, session: Shared, phase: Phase) -> &mut Line {
        let index = id.index();
        if self.lines.len() <= index {
            self.lines.resize_with(index + 1, || None);
        }
        let line = Line {
            id,
            session,
            phase,
            is_connecting: false,
            has_begun: false,
            is_newcomer: false,
            priority: None,
            receiving: false,
            unread: false,
            is_last: false,
            input_ended: false,
            sending: None,
            busy_bytes: 0,
            lent: false,
        };
        // A line whose connection the caller has not closed yet is never in the way: the index is free only afterwards.
        self.count += usize::from(self.lines[index].is_none());
        self.lines[index].insert(Box::new(line))
    }

    fn remove(&mut self, conn: ConnId) -> Option<Box<Line>> {
        self.busy_bytes -= self.get(conn)?.busy_bytes;
        self.count -= 1;
        self.lines[conn.index()].take()
    }

    /// A connection comes back from a thread. It may have read further than it used.
    pub(crate) fn adopt(&mut self, conn: ConnId, session: Shared) {
        self.add(conn, session, Phase::Open).unread = true;
    }

    pub(crate) fn unlisten(&mut self, listener: ListenerId) {
        self.listeners.retain(|(known, _)| *known != listener);
    }

    /// The caller wants data, or none; whether that concerns the backend. A handshake goes on in any case.
    pub(crate) fn receives(&mut self, conn: ConnId, wanted: bool) -> bool {
        let Some(line) = self.get(conn) else { return true };
        line.receiving = wanted;
        if wanted && line.unread && matches!(line.phase, Phase::Open) {
            self.noted.push(conn);
            return true;
        }
        match line.phase {
            Phase::Open => true,
            Phase::Waiting => wanted,
            Phase::Away(_) | Phase::Ended => false,
        }
    }

    /// What a detached connection is.
    pub(crate) fn detach(&mut self, conn: ConnId, fd: Arc<OwnedFd>, received: Vec<u8>) -> Detached {
        let Some(line) = self.remove(conn) else {
            return Detached { connection: Lent::new(fd, None), received };
        };
        let mut plain = Vec::new();
        {
            let mut session = line.session.lock();
            session.feed(&received);
            let mut buf = [0; PLAIN_BYTES];
            // What ends it is found again by whoever reads next.
            while let Ok(Read::Bytes(len)) = session.read(&mut buf) {
                plain.extend_from_slice(&buf[..len]);
            }
        }
        Detached { connection: Lent::new(fd, Some(line.session)), received: plain }
    }

    pub(crate) fn data(&self, slot: DataSlot) -> &[u8] {
        assert_eq!(slot.poll, self.polls, "data is used before the next poll");
        &self.plain[(slot.index & !PLAIN) as usize][..slot.len as usize]
    }

    /// Decrypts what has come.
    fn decrypt(&mut self, conn: ConnId, events: &mut Vec<Event>) {
        let Some(line) = self.get(conn).filter(|line| !line.input_ended) else { return };
        line.unread = false;
        let (session, is_last) = (line.session.clone(), line.is_last);
        let mut session = session.lock();
        loop {
            if self.used == self.plain.len() {
                self.plain.push(vec![0; PLAIN_BYTES].into());
            }
            let room = &mut self.plain[self.used];
            let mut len = 0;
            let end = loop {
                match session.read(&mut room[len..]) {
                    Ok(Read::Bytes(more)) => len += more,
                    other => break Some(other),
                }
                if len == room.len() {
                    break None;
                }
            };
            if len > 0 {
                let slot = DataSlot { index: PLAIN | self.used as u32, len: len as u32, poll: self.polls };
                events.push(Event::Data { conn, slot });
                self.used += 1;
            }
            match end {
                None => {}
                Some(Ok(Read::Waiting | Read::Bytes(_))) if !is_last => return,
                Some(Ok(Read::Closed | Read::Waiting | Read::Bytes(_))) => {
                    drop(session);
                    self.end_input(conn, events);
                    return;
                }
                Some(Err(error)) => {
                    drop(session);
                    self.end(conn, error.into(), events);
                    return;
                }
            }
        }
    }

    /// The peer sends nothing more.
    fn end_input(&mut self, conn: ConnId, events: &mut Vec<Event>) {
        let Some(line) = self.get(conn) else { return };
        if !std::mem::replace(&mut line.input_ended, true) && !matches!(line.phase, Phase::Ended) {
            events.push(Event::Eof { conn });
        }
    }

    /// A connection is broken.
    fn end(&mut self, conn: ConnId, error: io::Error, events: &mut Vec<Event>) {
        let Some(line) = self.get(conn) else { return };
        if matches!(line.phase, Phase::Ended) {
            return;
        }
        line.phase = Phase::Ended;
        line.sending = None;
        events.push(match std::mem::take(&mut line.is_connecting) {
            true => Event::Connected { conn, result: Err(error) },
            false => Event::Error { conn, error },
        });
    }
}

impl Net {
    /// As [`Net::listen`], for encrypted connections. [`Net::set_acceptor`] comes first.
    pub fn listen_secure(&mut self, fd: OwnedFd) -> ListenerId {
        assert!(self.secure.acceptor.is_some(), "who is to be encrypted needs a certificate");
        let listener = self.listen(fd);
        self.secure.listeners.push((listener, None));
        listener
    }

    /// By what encrypted connections are accepted from now on.
    pub fn set_acceptor(&mut self, acceptor: Acceptor) {
        self.secure.acceptor = Some(acceptor);
    }

    /// Gives one listener of [`Net::listen_secure`] an acceptor of its own, which [`Net::set_acceptor`] leaves alone.
    pub fn set_acceptor_of(&mut self, listener: ListenerId, acceptor: Acceptor) {
        if let Some((_, own)) = self.secure.listeners.iter_mut().find(|(known, _)| *known == listener) {
            *own = Some(acceptor);
        }
    }

    /// As [`Net::connect`], for an encrypted connection.
    ///
    /// # Errors
    /// As [`Net::connect`].
    pub fn connect_secure(
        &mut self,
        addr: SocketAddr,
        source: Option<IpAddr>,
        connector: &Connector,
    ) -> io::Result<ConnId> {
        let conn = self.connect(addr, source)?;
        let session = Shared::new(Session::connect(connector));
        let line = self.secure.add(conn, session, Phase::Waiting);
        (line.is_connecting, line.priority) = (true, Some(connector.priority()));
        Ok(conn)
    }

    /// Sets the class of an accepted encrypted connection, whatever its peer asks for.
    pub fn set_priority(&mut self, conn: ConnId, priority: Priority) {
        if let Some(line) = self.secure.get(conn) {
            line.priority = Some(priority);
        }
    }

    /// The class of an encrypted connection, once it is known.
    pub fn priority(&self, conn: ConnId) -> Option<Priority> {
        self.secure.lines.get(conn.index())?.as_deref().filter(|line| line.id == conn)?.priority
    }

    /// Whether a connection of [`Net::connect_secure`] has reached its peer and still waits for the end of the TLS handshake.
    pub fn awaits_handshake(&mut self, conn: ConnId) -> bool {
        self.secure.get(conn).is_some_and(|line| line.is_connecting && line.has_begun)
    }

    /// Whose turn it is, if the connection is in its TLS handshake.
    pub fn handshake_turn(&self, conn: ConnId) -> Option<HandshakeTurn> {
        let line = self.secure.lines.get(conn.index())?.as_deref().filter(|line| line.id == conn)?;
        match line.phase {
            Phase::Away(_) => Some(HandshakeTurn::Ours),
            Phase::Waiting => Some(HandshakeTurn::Peers),
            Phase::Open | Phase::Ended => None,
        }
    }

    /// The memory of decrypted bytes that were received and of encrypted ones that are being sent.
    pub fn tls_buffer_bytes(&self) -> usize {
        self.secure.plain.len() * PLAIN_BYTES + self.secure.busy_bytes
    }

    /// A step of a handshake has been run.
    pub fn handshaken(&mut self, handshake: Handshake) {
        let Handshake { conn, result, .. } = handshake;
        let Some(line) = self.secure.get(conn) else { return };
        let Phase::Away(came) = std::mem::replace(&mut line.phase, Phase::Waiting) else { return };
        line.session.lock().feed(&came);
        line.unread = !came.is_empty();
        match result {
            Ok(true) => {
                line.phase = Phase::Open;
                line.unread = true;
                let is_ours = std::mem::take(&mut line.is_connecting);
                self.secure.ready.push(match is_ours {
                    true => Event::Connected { conn, result: Ok(()) },
                    false => Event::Secured { conn },
                });
            }
            Ok(false) => {}
            Err(error) => {
                let mut events = std::mem::take(&mut self.secure.ready);
                // The peer is told why.
                let _ = self.pump(conn);
                self.secure.end(conn, error.into(), &mut events);
                self.secure.ready = events;
                return;
            }
        }
        if let Some(buf) = self.pump(conn) {
            self.secure.ready.push(Event::Sent { conn, buf });
        }
        let Some(line) = self.secure.get(conn) else { return };
        if line.unread {
            self.secure.noted.push(conn);
        } else if line.is_last {
            // The peer has given the handshake up.
            let mut events = std::mem::take(&mut self.secure.ready);
            self.secure.end_input(conn, &mut events);
            self.secure.ready = events;
            return;
        }
        let Some(line) = self.secure.get(conn) else { return };
        if line.receiving || matches!(line.phase, Phase::Waiting) {
            self.backend_recv(conn, true);
        }
    }

    /// The steps of handshakes that were given away will not come back: their connections end.
    pub fn give_up_handshakes(&mut self, why: &str) {
        let is_away = |line: &Line| matches!(line.phase, Phase::Away(_));
        let away: Vec<ConnId> =
            self.secure.lines.iter().flatten().filter(|line| is_away(line)).map(|line| line.id).collect();
        let mut events = std::mem::take(&mut self.secure.ready);
        for conn in away {
            self.secure.end(conn, io::Error::other(why.to_owned()), &mut events);
        }
        self.secure.ready = events;
    }

    /// The connection for a thread that writes to it, while this `Net` goes on receiving. The thread must have ended writing before
    /// anything is sent here again. `None` for a stale id, where no descriptor is left, while the connection is delegated, and while the
    /// end of a handshake is still being sent.
    ///
    /// # Panics
    /// When a buffer is still being sent.
    pub fn lend(&mut self, conn: ConnId) -> Option<Lent> {
        if self.is_delegated(conn) {
            return None;
        }
        let fd = self.fd(conn)?.try_clone_to_owned().ok()?;
        let Some(line) = self.secure.get(conn) else { return Some(fd.into()) };
        assert!(line.sending.is_none(), "a connection is lent when nothing is being sent");
        if line.busy_bytes > 0 {
            return None;
        }
        line.lent = true;
        Some(Lent::new(Arc::new(fd), Some(line.session.clone())))
    }

    /// Sends a few bytes if the socket has room for them, and else forgets them; nothing may be being sent. A stale id is ignored, and
    /// so is a connection that is delegated or whose handshake is not over.
    pub fn send_if_room(&mut self, conn: ConnId, bytes: &[u8]) {
        if conn.is_channel() {
            return self.trunks.send_if_room(conn, bytes);
        }
        if self.is_delegated(conn) {
            return;
        }
        let session = match self.secure.get(conn) {
            Some(Line { phase: Phase::Open, session, .. }) => Some(session.clone()),
            Some(_) => return,
            None => None,
        };
        if let Some(fd) = self.fd(conn) {
            send_if_room(fd, session.as_ref(), bytes);
        }
    }

    /// Whether the connection has TLS of its own.
    pub fn is_encrypted(&mut self, conn: ConnId) -> bool {
        self.secure.has(conn)
    }

    /// Whom the certificate of an encrypted connection names; `None` where there is no certificate.
    pub fn peer(&mut self, conn: ConnId) -> Option<Peer> {
        let line = self.secure.get(conn).filter(|line| matches!(line.phase, Phase::Open))?;
        line.session.lock().peer()
    }

    fn backend_recv(&mut self, conn: ConnId, wanted: bool) {
        match (&mut self.backend, wanted) {
            (Backend::Uring(b), true) => b.recv(conn.0),
            (Backend::Uring(b), false) => b.pause(conn.0),
            (Backend::Epoll(b), true) => b.recv(conn.0),
            (Backend::Epoll(b), false) => b.pause(conn.0),
        }
    }

    pub(crate) fn send_secure(&mut self, conn: ConnId, buf: Outgoing, how: SendFlags) -> Option<Vec<u8>> {
        let line = self.secure.get(conn).expect("looked up before");
        assert!(line.sending.is_none(), "one buffer is sent at a time");
        if matches!(line.phase, Phase::Ended) {
            return Some(buf.into_spare());
        }
        line.lent = false;
        line.sending = Some(Sending { buf, how });
        let sent = self.pump(conn);
        // What takes several sends ends in a later round, when somebody may have come to wait for it.
        if let Some(sending) = self.secure.get(conn).and_then(|line| line.sending.as_mut()) {
            sending.how.quiet = false;
        }
        sent
    }

    /// Gives the backend what there is to send. The caller's buffer comes back when all of it is with the kernel.
    fn pump(&mut self, conn: ConnId) -> Option<Vec<u8>> {
        loop {
            let line = self.secure.get(conn)?;
            if line.busy_bytes > 0 || line.lent || matches!(line.phase, Phase::Away(_)) {
                return None;
            }
            let mut how = SendFlags::default();
            let session = line.session.clone();
            let mut session = session.lock();
            if !session.has_output()
                && matches!(line.phase, Phase::Open)
                && let Some(sending) = &mut line.sending
            {
                if sending.buf.left() == 0 {
                    return line.sending.take().map(|sending| sending.buf.into_spare());
                }
                let mut len = 0;
                let written = sending.buf.slices(PIECE_BYTES).try_for_each(|slice| {
                    len += slice.len();
                    session.write(slice)
                });
                if let Err(error) = written {
                    drop(session);
                    let mut events = std::mem::take(&mut self.secure.ready);
                    self.secure.end(conn, error.into(), &mut events);
                    self.secure.ready = events;
                    return None;
                }
                sending.buf.advance(len);
                if sending.buf.left() == 0 {
                    how = sending.how;
                }
            }
            let output = session.take_output();
            drop(session);
            if output.is_empty() {
                return None;
            }
            let capacity = output.capacity();
            let sent = match &mut self.backend {
                Backend::Uring(b) => b.send(conn.0, output.into(), how),
                Backend::Epoll(b) => b.send(conn.0, output.into(), how),
            };
            if sent.is_none() {
                self.secure.get(conn)?.busy_bytes = capacity;
                self.secure.busy_bytes += capacity;
                return None;
            }
        }
    }

    pub(crate) fn close_secure(&mut self, conn: ConnId) {
        self.send_close_notify(conn);
        if self.secure.remove(conn).is_some() {
            self.secure.ready.retain(|event| event.conn() != Some(conn));
        }
    }

    /// Tells the peer of an encrypted connection that nothing more will be sent, if nothing is in the way.
    pub fn send_close_notify(&mut self, conn: ConnId) {
        let Some(line) = self.secure.get(conn) else { return };
        if !matches!(line.phase, Phase::Open) || line.busy_bytes > 0 || line.lent {
            return;
        }

        let session = line.session.clone();
        if let Some(fd) = self.fd(conn) {
            session.lock().close();
            send_if_room(fd, Some(&session), b"");
        }
    }

    pub(crate) fn poll_secure(&mut self, timeout: Option<Duration>, events: &mut Vec<Event>) -> io::Result<()> {
        self.secure.polls = self.secure.polls.wrapping_add(1);
        self.secure.used = 0;
        events.append(&mut self.secure.ready);
        for conn in std::mem::take(&mut self.secure.noted) {
            let Some(line) = self.secure.get(conn) else { continue };
            match line.phase {
                Phase::Open if line.receiving => self.secure.decrypt(conn, events),
                Phase::Waiting => self.give_handshake(conn, events),
                Phase::Open | Phase::Away(_) | Phase::Ended => {}
            }
        }
        let timeout = if events.is_empty() { timeout } else { Some(Duration::ZERO) };
        let mut arrived = std::mem::take(&mut self.secure.arrived);
        match &mut self.backend {
            Backend::Uring(b) => b.poll(timeout, &mut arrived)?,
            Backend::Epoll(b) => b.poll(timeout, &mut arrived)?,
        }
        for event in arrived.drain(..) {
            self.look_at(event, events);
        }
        self.secure.arrived = arrived;
        Ok(())
    }

    /// Translates an event of the backend.
    fn look_at(&mut self, event: Event, events: &mut Vec<Event>) {
        match event {
            Event::Accepted { listener, conn } if self.secure.listeners.iter().any(|(known, _)| *known == listener) => {
                let own = self
                    .secure
                    .listeners
                    .iter()
                    .find(|(known, _)| *known == listener)
                    .and_then(|(_, own)| own.as_ref());
                let acceptor = own.or(self.secure.acceptor.as_ref()).expect("set before there was a listener");
                let session = Shared::new(Session::accept(acceptor));
                self.secure.add(conn, session, Phase::Waiting);
                events.push(event);
            }
            Event::Connected { conn, result } if self.secure.has(conn) => match result {
                Ok(()) => self.give_handshake(conn, events),
                Err(error) => self.secure.end(conn, error, events),
            },
            Event::Data { conn, slot } if self.secure.has(conn) => {
                let bytes = match &self.backend {
                    Backend::Uring(b) => b.data(slot),
                    Backend::Epoll(b) => b.data(slot),
                };
                let line = self.secure.get(conn).expect("looked up before");
                match &mut line.phase {
                    Phase::Away(came) => {
                        came.extend_from_slice(bytes);
                        if came.len() > AWAY_BYTES_MAX {
                            self.backend_recv(conn, false);
                        }
                    }
                    Phase::Ended => {}
                    Phase::Waiting => {
                        line.priority.get_or_insert_with(|| Priority::hinted_by(bytes));
                        line.session.lock().feed(bytes);
                        self.give_handshake(conn, events);
                    }
                    Phase::Open => {
                        line.session.lock().feed(bytes);
                        self.secure.decrypt(conn, events);
                    }
                }
            }
            Event::Eof { conn } if self.secure.has(conn) => {
                let line = self.secure.get(conn).expect("looked up before");
                if line.is_connecting {
                    let why = "the connection was closed during the TLS handshake";
                    self.secure.end(conn, io::Error::new(io::ErrorKind::UnexpectedEof, why), events);
                } else if matches!(line.phase, Phase::Away(_)) && !line.is_newcomer {
                    // The step may end the handshake, and requests may follow it.
                    line.is_last = true;
                } else {
                    self.secure.end_input(conn, events);
                }
            }
            Event::Error { conn, error } if self.secure.has(conn) => self.secure.end(conn, error, events),
            Event::Sent { conn, .. } if self.secure.has(conn) => {
                let line = self.secure.get(conn).expect("looked up before");
                self.secure.busy_bytes -= std::mem::take(&mut line.busy_bytes);
                if let Some(buf) = self.pump(conn) {
                    events.push(Event::Sent { conn, buf });
                }
            }
            Event::Accepted { .. }
            | Event::AcceptFailed { .. }
            | Event::Connected { .. }
            | Event::Data { .. }
            | Event::Eof { .. }
            | Event::Error { .. }
            | Event::Sent { .. }
            | Event::Woken
            | Event::Handshake(_)
            | Event::Secured { .. }
            | Event::Opened { .. } => events.push(event),
        }
    }

    /// The next step of a handshake goes to the caller.
    fn give_handshake(&mut self, conn: ConnId, events: &mut Vec<Event>) {
        let Some(line) = self.secure.get(conn) else { return };
        let is_newcomer = !line.has_begun && !line.is_connecting;
        (line.phase, line.has_begun, line.is_newcomer) = (Phase::Away(Vec::new()), true, is_newcomer);
        let (session, priority) = (line.session.downgrade(), line.priority.unwrap_or(Priority::Ordinary));
        if !is_newcomer {
            self.backend_recv(conn, false);
        }
        events.push(Event::Handshake(Handshake { conn, session, priority, is_newcomer, result: Ok(false) }));
    }
}
