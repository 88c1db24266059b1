//! What goes into a [`Relay`](crate::Relay), and what comes out.

use alloc::string::String;
use alloc::vec::Vec;

/// A host and a port.
pub type HostPort = (String, u16);

/// The driver's name for a session: a small number, which may be used again when the session is gone.
pub type SessionId = usize;

/// In place of a session, for the link over which local reads ask the primary. That link has no client.
pub const QUESTIONS: SessionId = SessionId::MAX;

/// Where the server believes the primary to be.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Place {
    /// It is the primary, and serves.
    Here,
    /// It follows this server, which is the primary or knows the way to it.
    Via(HostPort),
    /// It follows nobody and does not serve, as during an election.
    #[default]
    Unknown,
}

/// What the server knows of its group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct View {
    /// Where the primary is.
    pub place: Place,
    /// The server's replication ID. In a chain of replicas, only its change shows that the primary is another one.
    pub history: String,
    /// The replication link is up.
    pub is_linked: bool,
    /// The server's commit quorum. A session then runs on no server outside it, whoever has the primary's address.
    pub group: Option<String>,
}

/// The options.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// `group-name`.
    pub group_name: Option<String>,
    /// `primary-port-timeout`.
    pub timeout_ms: i64,
    /// `masteruser`.
    pub user: String,
    /// `masterauth`.
    pub password: String,
    /// `protected-mode`.
    pub is_protected: bool,
    /// `primary-port-reads` is `local`.
    pub reads_locally: bool,
}

/// What a primary needs to continue a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionToken {
    /// An encoded [`State`](crate::State). The relay does not read it, so it can carry that of a later release.
    pub state: Vec<u8>,
    /// The replication offset after the session's last write, or 0.
    pub written: u64,
}

/// How a session came to the relay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// It has just connected.
    New,
    /// It has just connected, and its certificate names its user.
    Certified,
    /// It has run on a primary.
    Moved,
}

/// A session that the relay takes over.
#[derive(Debug)]
pub struct Arrival {
    /// The client's `ip:port`.
    pub address: String,
    /// The client is on this machine.
    pub is_local: bool,
    /// How it came.
    pub origin: Origin,
    /// Its state.
    pub token: SessionToken,
    /// What it has sent and has not run.
    pub requests: Vec<u8>,
    /// What it is still to be sent.
    pub replies: Vec<u8>,
}

/// What happens to a session.
#[derive(Clone, Copy, Debug)]
pub enum Event<'a> {
    /// The client has sent this.
    FromClient(&'a [u8]),
    /// The client sends nothing more, and may still read.
    ClientEnded,
    /// The driver has closed the client's connection and the session's link.
    ClientGone,
    /// The link of [`Action::Connect`] is open.
    Connected,
    /// The link was not made, because the server has reached `maxclients`.
    NoRoom,
    /// This has come over the link.
    FromPrimary(&'a [u8]),
    /// The link could not be made or has ended, for this reason. The driver has closed it.
    LinkLost(&'a str),
}

/// What the driver does.
#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    /// Open a link for the session, as for replication.
    Connect(SessionId, HostPort),
    /// The session's link has led to a stranger, so the next one prefers another address of the name.
    Avoid(SessionId),
    /// Close the session's link, and report nothing more of it.
    Disconnect(SessionId),
    /// Ask what the session has to send, what it wants to read, and whether it is over, unless it has left. The driver also asks after
    /// each event.
    Tend(SessionId),
    /// The session has left the relay, and continues as a client of this server.
    RunHere {
        /// Which one.
        id: SessionId,
        /// The client's `ip:port`.
        address: String,
        /// Its state.
        token: SessionToken,
        /// What it has sent and has not run.
        requests: Vec<u8>,
        /// What it is still to be sent.
        replies: Vec<u8>,
    },
    /// Tell the operator why sessions do not reach a primary.
    Warn(String),
    /// Log why one session was closed.
    Note(String),
}

/// What one session holds, for the limits of clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Usage {
    /// The bytes of the replies that the driver has not taken.
    pub reply_bytes: usize,
    /// The memory of all its buffers, in bytes.
    pub memory_bytes: usize,
    /// The primary lets it run commands, or is another product and does not tell.
    pub is_logged_in: bool,
    /// `CLIENT NO-EVICT`.
    pub is_protected: bool,
    /// It has not sent a request yet, so no primary knows of it.
    pub is_fresh: bool,
    /// The client sends nothing more, and waits for its last replies.
    pub has_ended: bool,
}

/// What the relay holds, and what it has done since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// The sessions that it holds.
    pub sessions: usize,
    /// Those of them that wait for a primary.
    pub waiting: usize,
    /// Sessions that have continued on another primary.
    pub moved: u64,
    /// Sessions that were closed because they could not continue.
    pub cut: u64,
    /// Sessions that were closed after `primary-port-timeout`.
    pub timed_out: u64,
}
