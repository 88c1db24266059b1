//! The links from this relay to primaries: one for each session, and the two without a client.
//!
//! A session's link is a channel of a trunk if the primary takes trunks, and otherwise a socket. The other two are always sockets, so that
//! they wait behind no client's bytes.

use super::names::{Names, Resolved};
use super::trunks::{Destination, Trunks};
use crate::dispatch::Context;
use crate::io::{Connections, Peer};
use crate::listening::reserve::Limits;
use crate::os::log::log;
use crate::os::worker::LoopHandle;
use net::{ConnId, DataSlot};
use relay::Pacing;
use relay::{CONTACT, Event, HostPort, QUESTIONS, SessionId, Settings, TrunkAnswer, Way};
use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use tls::Priority;

/// A link to the primary.
#[derive(Debug, Default)]
enum Link {
    #[default]
    None,
    /// It waits for the address, or for its turn in [`Pacing`].
    Resolving(HostPort),
    /// It waits until this trunk is open.
    AwaitingTrunk(ConnId, HostPort),
    Connecting(ConnId, SocketAddr),
    Open {
        conn: ConnId,
        address: SocketAddr,
        is_shut: bool,
    },
}

/// Why a link could not be opened.
#[derive(Clone, Debug)]
pub enum Failure {
    NoRoom,
    Broken(String),
}

impl Failure {
    /// The same for the relay's core.
    pub fn event(&self) -> Event<'_> {
        match self {
            Self::NoRoom => Event::NoRoom,
            Self::Broken(why) => Event::LinkLost(why),
        }
    }
}

/// What the end of a trunk's opening means for the links that have waited.
#[derive(Debug, Default)]
pub struct Waiters {
    pub ids: Vec<SessionId>,
    /// `None` if they are to connect again.
    pub failure: Option<Failure>,
}

/// All links of a relay.
pub struct Links {
    names: Names,
    pacing: Pacing,
    trunks: Trunks,
    of_sessions: Vec<Link>,
    /// The link on which local reads send their questions to the primary.
    questions: Link,
    /// The link that keeps up the contact with the primary of a commit quorum.
    contact: Link,
    /// The channels that are open, and whose sessions have not been told.
    opened: VecDeque<(SessionId, ConnId)>,
    /// The session of each link, by the link's index.
    owners: Vec<SessionId>,
}

impl Links {
    pub fn new(threads: LoopHandle<Resolved>) -> Self {
        Self {
            names: Names::new(threads),
            pacing: Pacing::default(),
            trunks: Trunks::default(),
            of_sessions: Vec::new(),
            questions: Link::None,
            contact: Link::None,
            opened: VecDeque::new(),
            owners: Vec::new(),
        }
    }

    #[inline]
    fn get(&self, id: SessionId) -> &Link {
        match id {
            QUESTIONS => &self.questions,
            CONTACT => &self.contact,
            _ => self.of_sessions.get(id).unwrap_or(&Link::None),
        }
    }

    fn get_mut(&mut self, id: SessionId) -> &mut Link {
        match id {
            QUESTIONS => &mut self.questions,
            CONTACT => &mut self.contact,
            _ => {
                self.of_sessions.resize_with(self.of_sessions.len().max(id + 1), Link::default);
                &mut self.of_sessions[id]
            }
        }
    }

    /// The session whose link this connection is.
    #[inline]
    pub fn owner(&self, conn: ConnId) -> SessionId {
        self.owners[conn.index()]
    }

    fn set_owner(&mut self, conn: ConnId, id: SessionId) {
        self.owners.resize(self.owners.len().max(conn.index() + 1), 0);
        self.owners[conn.index()] = id;
    }

    /// The connection of a link that is open.
    #[inline]
    pub fn conn(&self, id: SessionId) -> Option<ConnId> {
        if let Link::Open { conn, .. } = self.get(id) { Some(*conn) } else { None }
    }

    /// Begins to open a link. Returns why that has failed, if it has at once.
    pub fn connect(
        &mut self,
        cx: &mut Context,
        id: SessionId,
        target: HostPort,
        settings: &Settings,
    ) -> Option<Failure> {
        if let Link::AwaitingTrunk(trunk, _) = std::mem::take(self.get_mut(id))
            && self.trunks.stop_waiting(trunk)
        {
            self.trunks.close(cx, trunk);
        }
        let address = match self.names.find(cx.engine.steady_ms(), &target, cx.membership.group().is_some()) {
            Some(Ok(address)) => address,
            Some(Err(why)) => return Some(Failure::Broken(why)),
            None => {
                *self.get_mut(id) = Link::Resolving(target);
                return None;
            }
        };
        let destination = Destination { target, address, is_encrypted: cx.engine.config().tls_replication };
        self.reach(cx, id, destination, settings).unwrap_or_else(|error| {
            self.names.failed(address);
            Some(Failure::Broken(error.to_string()))
        })
    }

    fn reach(
        &mut self,
        cx: &mut Context,
        id: SessionId,
        to: Destination,
        settings: &Settings,
    ) -> io::Result<Option<Failure>> {
        let (is_own, is_member) = (id == QUESTIONS || id == CONTACT, cx.membership.group().is_some());
        let (limits, open) = (|| Limits::of(cx.engine.config(), is_member), cx.connections.len());
        match if is_own { Way::Socket } else { self.trunks.choose(cx, &to) } {
            Way::Channel(trunk) => {
                let conn = cx.connections.open_channel(trunk).expect("the trunk has room");
                self.set_owner(conn, id);
                *self.get_mut(id) = Link::Open { conn, address: to.address, is_shut: false };
                self.opened.push_back((id, conn));
            }
            Way::Await(trunk) => *self.get_mut(id) = Link::AwaitingTrunk(trunk, to.target),
            Way::NewTrunk | Way::Socket if open >= limits().all => return Ok(Some(Failure::NoRoom)),
            Way::NewTrunk => {
                self.trunks.open(cx, &to, settings)?;
                return self.reach(cx, id, to, settings);
            }
            Way::Socket if !is_own && open >= limits().shared => return Ok(Some(Failure::NoRoom)),
            Way::Socket if !is_own && is_member && !self.pacing.admit(id) => {
                *self.get_mut(id) = Link::Resolving(to.target)
            }
            Way::Socket => {
                let conn = to.dial(cx, Peer::Relay, if is_own { Priority::Group } else { Priority::Crowd })?;
                self.set_owner(conn, id);
                *self.get_mut(id) = Link::Connecting(conn, to.address);
            }
        }
        Ok(None)
    }

    /// The connection of a link has been made. Returns whether the link was waiting for that.
    pub fn connected(&mut self, cx: &mut Context, id: SessionId) -> bool {
        let Link::Connecting(conn, address) = *self.get(id) else { return false };
        begin_reading(cx, conn);
        *self.get_mut(id) = Link::Open { conn, address, is_shut: false };
        true
    }

    /// A session whose link has opened without a wait, as a channel does.
    #[inline]
    pub fn next_opened(&mut self) -> Option<SessionId> {
        loop {
            let (id, conn) = self.opened.pop_front()?;
            if self.conn(id) == Some(conn) {
                return Some(id);
            }
        }
    }

    /// Stores the result of a lookup, and returns the links that may have waited for it.
    pub fn resolved(&mut self, now_ms: i64, resolved: Resolved) -> Vec<SessionId> {
        let target = self.names.resolved(now_ms, resolved);
        let ids = (0..self.of_sessions.len()).chain([QUESTIONS, CONTACT]);
        ids.filter(|id| matches!(self.get(*id), Link::Resolving(name) if *name == target)).collect()
    }

    /// A link whose turn to connect may have come.
    pub fn next_turn(&mut self) -> Option<SessionId> {
        self.pacing.next_turn(|id| matches!(self.of_sessions[id], Link::Connecting(..)))
    }

    /// The target of a link that waits for another call of [`Links::connect`].
    pub fn awaited_target(&self, id: SessionId) -> Option<&HostPort> {
        if let Link::Resolving(target) | Link::AwaitingTrunk(_, target) = self.get(id) { Some(target) } else { None }
    }

    /// Tells the primary that the client sends nothing more. Returns false if a send has to end first.
    pub fn shut_output(&mut self, connections: &mut Connections, id: SessionId) -> bool {
        let Link::Open { conn, is_shut, .. } = self.get_mut(id) else { return true };
        *is_shut = *is_shut || connections.shut_output(*conn);
        *is_shut
    }

    /// See [`relay::Action::Avoid`].
    pub fn avoid(&mut self, id: SessionId) {
        if let Link::Open { address, .. } = *self.get(id) {
            self.names.failed(address);
        }
    }

    /// See [`relay::Action::Abort`]. Bytes that a trunk has taken cannot be withdrawn one by one, so the whole trunk is reset.
    pub fn abort(&mut self, cx: &mut Context, id: SessionId) {
        let Some(conn) = self.conn(id) else { return };
        match cx.connections.net().trunk_of(conn) {
            Some(trunk) => {
                cx.connections.net_mut().reset_on_close(trunk);
                self.trunks.close(cx, trunk);
            }
            None => cx.connections.reset_if_unread(conn),
        }
    }

    pub fn disconnect(&mut self, cx: &mut Context, id: SessionId) {
        match std::mem::take(self.get_mut(id)) {
            Link::Connecting(conn, address) => {
                self.names.failed(address);
                cx.discard(conn);
            }
            Link::Open { conn, .. } => cx.discard(conn),
            Link::AwaitingTrunk(trunk, _) => {
                if self.trunks.stop_waiting(trunk) {
                    self.give_up(cx, trunk);
                }
            }
            Link::None | Link::Resolving(_) => {}
        }
    }

    // Trunks.

    fn give_up(&mut self, cx: &mut Context, trunk: ConnId) {
        if let Some(address) = self.trunks.unreached_address(trunk) {
            self.names.failed(address);
        }
        self.trunks.close(cx, trunk);
    }

    /// The links that wait for a trunk and pass this test.
    fn waiting(&self, is_meant: impl Fn(ConnId, &HostPort) -> bool) -> Vec<SessionId> {
        let waits =
            |id: &SessionId| matches!(self.get(*id), Link::AwaitingTrunk(trunk, target) if is_meant(*trunk, target));
        (0..self.of_sessions.len()).filter(waits).collect()
    }

    pub fn trunk_connected(&mut self, cx: &mut Context, trunk: ConnId) {
        begin_reading(cx, trunk);
        self.trunks.connected(cx, trunk);
    }

    /// Bytes have come over a trunk that is being opened.
    pub fn trunk_received(&mut self, cx: &mut Context, trunk: ConnId, slot: DataSlot) -> Waiters {
        let Some(target) = self.trunks.destination(trunk).map(|to| to.target.clone()) else {
            return Waiters::default();
        };
        let failure = match self.trunks.received(cx, trunk, slot) {
            None => return Waiters::default(),
            // The links of an earlier attempt need not wait for that one any more.
            Some(TrunkAnswer::Accepted | TrunkAnswer::Unsupported) => {
                return Waiters { ids: self.waiting(|_, other| *other == target), failure: None };
            }
            Some(TrunkAnswer::Full) => Failure::NoRoom,
            Some(TrunkAnswer::Refused(why)) => Failure::Broken(why),
        };
        Waiters { ids: self.waiting(|other, _| other == trunk), failure: Some(failure) }
    }

    /// A trunk of either side could not be made, or has ended. Its channels have their own events.
    pub fn trunk_lost(&mut self, cx: &mut Context, trunk: ConnId, why: String) -> Waiters {
        self.give_up(cx, trunk);
        Waiters { ids: self.waiting(|other, _| other == trunk), failure: Some(Failure::Broken(why)) }
    }

    /// Returns whether a link was still waiting for its trunk. It is not open afterwards.
    pub fn stop_awaiting_trunk(&mut self, cx: &mut Context, id: SessionId, trunk: ConnId) -> bool {
        let is_waiting = matches!(self.get(id), Link::AwaitingTrunk(other, _) if *other == trunk);
        if is_waiting {
            self.disconnect(cx, id);
        }
        is_waiting
    }

    /// See [`relay::Trunks::suspect`].
    pub fn suspect_trunks(&mut self, cx: &Context) {
        self.trunks.suspect(cx);
    }

    pub fn close_unused_trunks(&mut self, cx: &mut Context) {
        self.trunks.close_unused(cx);
    }
}

/// Reads a connection to a primary that has just been made, and sets the options of its socket.
fn begin_reading(cx: &mut Context, conn: ConnId) {
    let keepalive = cx.engine.config().tcp_keepalive.get();
    let set = cx.connections.connected(conn).and_then(|()| match cx.connections.net().fd(conn) {
        Some(fd) if keepalive > 0 => net::set_keepalive(fd, keepalive as u64),
        Some(_) | None => Ok(()),
    });
    if let Err(error) = set {
        log!(Verbose, "Can't set options of a relay's socket: {error}");
    }
}
