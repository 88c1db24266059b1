//! The links from this relay to primaries: one for each session, and the two without a client.

use super::names::{Names, Resolved};
use super::pacing::Pacing;
use crate::dispatch::Context;
use crate::io::{Connections, Peer};
use crate::listening::reserve::Limits;
use crate::os::log::log;
use crate::os::worker::LoopHandle;
use net::ConnId;
use relay::{CONTACT, Event, HostPort, QUESTIONS, SessionId};
use std::net::SocketAddr;
use tls::Priority;

/// A link to the primary.
#[derive(Debug, Default)]
enum Link {
    #[default]
    None,
    /// It waits for the address, or for its turn in [`Pacing`].
    Resolving(HostPort),
    Connecting(ConnId, SocketAddr),
    Open {
        conn: ConnId,
        address: SocketAddr,
        is_shut: bool,
    },
}

/// How the opening of a link has ended.
#[derive(Clone, Debug)]
pub enum Outcome {
    NoRoom,
    Failed(String),
}

impl Outcome {
    /// The same for the relay's core.
    pub fn event(&self) -> Event<'_> {
        match self {
            Self::NoRoom => Event::NoRoom,
            Self::Failed(why) => Event::LinkLost(why),
        }
    }
}

/// All links of a relay.
pub struct Links {
    names: Names,
    pacing: Pacing,
    of_sessions: Vec<Link>,
    /// The link on which local reads send their questions to the primary.
    questions: Link,
    /// The link that keeps up the contact with the primary of a commit quorum.
    contact: Link,
    /// The session of each link, by the link's index.
    owners: Vec<SessionId>,
}

impl Links {
    pub fn new(threads: LoopHandle<Resolved>) -> Self {
        Self {
            names: Names::new(threads),
            pacing: Pacing::default(),
            of_sessions: Vec::new(),
            questions: Link::None,
            contact: Link::None,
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

    /// Begins to open a link. Returns the outcome, unless the link has to wait for something.
    pub fn connect(&mut self, cx: &mut Context, id: SessionId, target: HostPort) -> Option<Outcome> {
        *self.get_mut(id) = Link::None;
        let (config, is_member) = (cx.engine.config(), cx.membership.group().is_some());
        let priority = if id == QUESTIONS || id == CONTACT { Priority::Group } else { Priority::Crowd };
        let limits = Limits::of(config, is_member);
        if cx.connections.len() >= if priority == Priority::Crowd { limits.shared } else { limits.all } {
            return Some(Outcome::NoRoom);
        }
        let found = self.names.find(cx.engine.steady_ms(), &target, is_member);
        let address = match found {
            Some(Err(why)) => return Some(Outcome::Failed(why)),
            Some(Ok(address)) if priority == Priority::Group || !is_member || self.pacing.admit(id) => address,
            Some(Ok(_)) | None => {
                *self.get_mut(id) = Link::Resolving(target);
                return None;
            }
        };
        let connector = cx.encryption.connector(config).map(|all| all.for_host(&target.0).with_priority(priority));
        match cx.connections.connect(Peer::Relay, address, config.bind_source_addr.0, connector.as_ref()) {
            Ok(conn) => {
                self.set_owner(conn, id);
                *self.get_mut(id) = Link::Connecting(conn, address);
                None
            }
            Err(error) => {
                self.names.failed(address);
                Some(Outcome::Failed(error.to_string()))
            }
        }
    }

    /// The connection of a link has been made. Returns whether the link was waiting for that.
    pub fn connected(&mut self, cx: &mut Context, id: SessionId) -> bool {
        let Link::Connecting(conn, address) = *self.get(id) else { return false };
        begin_reading(cx, conn);
        *self.get_mut(id) = Link::Open { conn, address, is_shut: false };
        true
    }

    /// Stores the result of a lookup, and returns the links that may have waited for it.
    pub fn resolved(&mut self, now_ms: i64, resolved: Resolved) -> Vec<SessionId> {
        let target = self.names.resolved(now_ms, resolved);
        let ids = (0..self.of_sessions.len()).chain([QUESTIONS, CONTACT]);
        ids.filter(|id| self.awaited_target(*id) == Some(&target)).collect()
    }

    /// A link whose turn to connect may have come.
    pub fn next_turn(&mut self) -> Option<SessionId> {
        self.pacing.next_turn(|id| matches!(self.of_sessions[id], Link::Connecting(..)))
    }

    /// The target of a link that waits for another call of [`Links::connect`].
    pub fn awaited_target(&self, id: SessionId) -> Option<&HostPort> {
        if let Link::Resolving(target) = self.get(id) { Some(target) } else { None }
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

    /// See [`relay::Action::Abort`].
    pub fn abort(&mut self, cx: &mut Context, id: SessionId) {
        if let Some(conn) = self.conn(id) {
            cx.connections.reset_if_unread(conn);
        }
    }

    pub fn disconnect(&mut self, cx: &mut Context, id: SessionId) {
        match std::mem::take(self.get_mut(id)) {
            Link::Connecting(conn, address) => {
                self.names.failed(address);
                cx.discard(conn);
            }
            Link::Open { conn, .. } => cx.discard(conn),
            Link::None | Link::Resolving(_) => {}
        }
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
