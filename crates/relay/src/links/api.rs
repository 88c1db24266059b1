//! What goes into [`Links`](super::Links), and what comes out. `C` names a socket, a trunk or a channel.

use crate::api::{Event, LinkId, SessionId, Settings};
use crate::links::trunks::Load;
use alloc::string::String;
use alloc::vec::Vec;
use base::HostPort;
use core::net::SocketAddr;

/// Where and how a connection to a primary is made. Only links that agree in all of it share a trunk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Destination {
    /// The server's name.
    pub target: HostPort,
    /// What that name has led to.
    pub address: SocketAddr,
    /// `tls-replication`.
    pub is_encrypted: bool,
}

/// What `maxclients` leaves for another socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Room {
    /// Any socket fits.
    Shared,
    /// Only the group's reserve is left, which the socket of a single session must not take.
    Reserve,
    /// No socket fits.
    Full,
}

/// What the links ask about the server's connections. No question changes anything.
pub trait Network<C> {
    /// What an open trunk carries.
    fn load_of(&self, trunk: C) -> Load;
    /// The trunk of a channel, unless that has ended.
    fn trunk_of(&self, conn: C) -> Option<C>;
    /// See [`Room`].
    fn room(&self) -> Room;
    /// Whether the server is in a commit quorum, whose voters must get through to the primary.
    fn is_member(&self) -> bool;
}

/// What carries a session's link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Carrier {
    /// A trunk, which has last brought bytes at this time.
    Trunk(i64),
    /// A trunk that is still being opened.
    OpeningTrunk,
    /// A socket of its own, or nothing yet.
    Socket,
}

/// Why a link could not be opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// One of the two servers has reached `maxclients`.
    NoRoom,
    /// Any other reason, for the log.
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

/// What happens to the links.
#[derive(Debug)]
pub enum LinkEvent<'a, C> {
    /// See [`Action::Connect`](crate::Action::Connect).
    Connect(LinkId, HostPort),
    /// See [`Action::Avoid`](crate::Action::Avoid).
    Avoid(SessionId),
    /// See [`Action::Abort`](crate::Action::Abort).
    Abort(SessionId),
    /// See [`Action::Bypass`](crate::Action::Bypass).
    Bypass(SessionId),
    /// The relay has given the link up, or its connection has ended.
    Disconnect(LinkId),
    /// [`LinkAction::Find`] has an address.
    Found(LinkId, Destination),
    /// [`LinkAction::Find`] has none, for this reason.
    NotFound(LinkId, String),
    /// [`LinkAction::Find`] has to wait for [`LinkEvent::Resolved`].
    Resolving(LinkId, HostPort),
    /// The lookup of this name has ended.
    Resolved(HostPort),
    /// The result of [`LinkAction::Dial`].
    Dialed(LinkId, SocketAddr, C),
    /// The result of [`LinkAction::DialTrunk`], with the options for its login.
    TrunkDialed(LinkId, Destination, C, &'a Settings),
    /// Either kind of dialing has failed at once, for this reason.
    DialFailed(LinkId, SocketAddr, String),
    /// The result of [`LinkAction::OpenChannel`].
    ChannelOpened(LinkId, SocketAddr, C),
    /// A link's socket is connected.
    Connected(LinkId),
    /// A trunk's socket is connected.
    TrunkConnected(C),
    /// These bytes have come over a trunk that is being opened.
    TrunkReceived(C, &'a [u8]),
    /// A trunk of either side could not be made or has ended, for this reason. Its channels have their own events.
    TrunkLost(C, String),
    /// The number of the server's attempt to replicate, if that link is up.
    Replication(Option<u64>),
    /// The contact link to this server has brought bytes.
    ContactHeard(&'a HostPort),
    /// A second has passed.
    Second,
}

/// What the driver does. It reports an action's result before any other event.
#[derive(Debug, PartialEq, Eq)]
pub enum LinkAction<C> {
    /// Find the address of a link's target.
    Find(LinkId, HostPort),
    /// Prefer another address of the name from now on.
    Avoid(SocketAddr),
    /// Begin to connect a link's own socket.
    Dial(LinkId, Destination),
    /// Begin to connect a trunk, which this link is the first to need.
    DialTrunk(LinkId, Destination),
    /// Open a channel of this trunk.
    OpenChannel(LinkId, SocketAddr, C),
    /// Begin to read a socket that is connected.
    Read(C),
    /// Send the requests that open a trunk.
    Send(C, Vec<u8>),
    /// The socket carries the frames of channels from now on.
    BeginTrunk(C),
    /// A link's connection is about to be closed, and must deliver nothing more.
    Reset(C),
    /// Close a trunk so that it delivers nothing more. Its channels break.
    ResetTrunk(C),
    /// A trunk has died alone. Call [`Relay::end_contact`](crate::Relay::end_contact).
    EndContact,
    /// Close a connection. The channels of a trunk break.
    Close(C),
    /// Tell the relay that the link which it has just asked for cannot be opened.
    Fail(LinkId, Failure),
}

/// How a link continues after a wait.
#[derive(Debug, PartialEq, Eq)]
pub enum Woken {
    /// With another [`LinkEvent::Connect`].
    Retry(LinkId, HostPort),
    /// It is closed, and the relay has to be told.
    Failed(LinkId, Failure),
}
