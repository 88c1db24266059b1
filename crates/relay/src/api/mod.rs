//! What goes into a [`Relay`](crate::Relay), and what comes out.

pub mod epochs;
pub mod reads;

use crate::api::epochs::Epochs;
use crate::wire::closure::Closure;
use crate::wire::doubt::{LinkDoubt, RequestKind};
use crate::wire::token::SessionToken;
use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

pub use base::HostPort;

/// A server as the log names it.
pub fn named((host, port): &HostPort) -> String {
    format!("{}:{port}", base::text::as_word(host))
}

/// The driver's name for a session: a small number, which may be used again when the session is gone.
pub type SessionId = usize;

/// One of a relay's links to a primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LinkId {
    /// The link of this session.
    Session(SessionId),
    /// The link over which local reads ask the primary for its offset. It has no client.
    Questions,
    /// The link over which a relay and the primary of its commit quorum tell each other that they are there.
    Contact,
    /// The link over which a proxy asks the machine with this index for the primary.
    Watch(usize),
}

/// Where the server believes the primary to be.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Place {
    /// This server is the primary, and serves clients.
    Here,
    /// This server replicates from the given address, which is the primary or a replica on the way to the primary.
    Via(HostPort),
    /// This server has no primary and does not serve clients, as during an election.
    #[default]
    Unknown,
}

/// What the server knows of its group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct View {
    /// Where the primary is.
    pub place: Place,
    /// The last replication ID that the server has learned. In a chain of replicas, a new one is the only sign of a
    /// failover. A full sync's ID counts as soon as the sync is announced, because the sessions may have reached a
    /// later primary by the end of the load.
    pub history: String,
    /// The replication link is up.
    pub is_linked: bool,
    /// The server's commit quorum, if any. Sessions then run only on its members, even if another server has the primary's address.
    pub group: Option<String>,
}

/// The options.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// `group-name`.
    pub group_name: Option<String>,
    /// `primary-port-timeout`.
    pub timeout_ms: i64,
    /// `DEBUG SESSION-GRACE`: this is added to the short time that a session gets when its client or its server leaves.
    pub grace_ms: i64,
    /// `masteruser`.
    pub user: String,
    /// `masterauth`.
    pub password: String,
    /// `protected-mode`.
    pub is_protected: bool,
    /// `primary-port-reads` is `local`.
    pub reads_locally: bool,
    /// Whether a request changes nothing, so that it may run again if its primary is lost. Without this, none may.
    pub is_repeatable: Option<fn(&resp::Args) -> bool>,
    /// Rule 7. Without this, a session with an unanswered write is closed when its primary is lost.
    pub kind_of: Option<fn(&resp::Args) -> RequestKind>,
    /// The relay is `rekindle proxy`, whose primary believes nothing that it says.
    pub is_proxy: bool,
    /// Without this, the time of a move adds to the timeout of a blocking command.
    pub shorten_timeout: Option<ShortenTimeout>,
    /// Rule 24: a trunk resumes within a second of a cut's end.
    pub retransmits_each_second: bool,
    /// The server's run ID.
    pub run_id: String,
    /// Where other servers reach this one. The host is empty unless the server announces one.
    pub address: HostPort,
}

/// How a session came to the relay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The client has just connected.
    New,
    /// The client has just connected, and its TLS certificate names its user.
    Certified,
    /// The session has already run on a primary.
    Moved,
}

/// A session that the relay takes over.
#[derive(Debug)]
pub struct Arrival {
    /// The client's `ip:port`.
    pub address: String,
    /// The client is on this machine.
    pub is_local: bool,
    /// When the client has connected, or has finished its TLS handshake.
    pub connected_ms: i64,
    /// How the session came to the relay.
    pub origin: Origin,
    /// The session's state.
    pub token: SessionToken,
    /// Requests that the client has sent and that have not run.
    pub requests: Vec<u8>,
    /// Replies that are still to be sent to the client.
    pub replies: Vec<u8>,
}

/// What happens to a session, or to a link without a client.
#[derive(Clone, Copy, Debug)]
pub enum Event<'a> {
    /// The client has sent these bytes.
    FromClient(&'a [u8]),
    /// The client sends nothing more, and may still read.
    ClientEnded,
    /// The driver has closed the client's connection and the session's link.
    ClientGone,
    /// The link of [`Action::Connect`] is open.
    Connected,
    /// The link was not made, because the server has reached `maxclients`.
    NoRoom,
    /// The trunk of the session's link has broken, so the primary has not closed the link on purpose.
    TrunkLost(&'a str),
    /// These bytes have arrived over the session's link.
    FromPrimary(&'a [u8]),
    /// The link could not be made or has ended, for this reason. The driver has closed it.
    LinkLost(&'a str),
}

/// What the driver does.
#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    /// Open the link, as for replication.
    Connect(LinkId, HostPort),
    /// The session's link reached a server of another group, so the next link should prefer another address of the host name.
    Avoid(SessionId),
    /// The session's link is about to be closed, and what it has not delivered yet must never arrive.
    Abort(SessionId),
    /// The trunk of the session's link is silent, so it gets no further link until it brings bytes.
    Bypass(SessionId),
    /// Send a heartbeat over each trunk that this relay has opened.
    BeatTrunks,
    /// Close the link, and report no more events of that link.
    Disconnect(LinkId),
    /// Poll the session, unless it has left the relay: what it has to send, which sides to read, and whether it is closing. The driver also
    /// polls a session after each of its events. A link without a client only has something to send.
    Poll(LinkId),
    /// The session has left the relay, and continues as a client of this server.
    RunHere {
        /// The session.
        id: SessionId,
        /// The client's `ip:port`.
        address: String,
        /// The session's state.
        token: SessionToken,
        /// Requests that the client has sent and that have not run.
        requests: Vec<u8>,
        /// Replies that are still to be sent to the client.
        replies: Vec<u8>,
    },
    /// This server is the primary, and is to resolve the doubt of a session with this token. The driver answers with
    /// [`Relay::resolve_here`](crate::Relay::resolve_here).
    AskHere(SessionId, Box<(SessionToken, LinkDoubt)>),
    /// A proxy follows this primary from now on, which has this epoch.
    Found(HostPort, u64),
    /// A proxy has learned that its group has these machines. Store them for its next start.
    Learned(Vec<HostPort>),
    /// A proxy follows a later epoch than ever before. Store these for its next start.
    Served(Epochs),
    /// Tell the operator why a proxy cannot reach this machine of its group, or without a reason that it can again.
    Reach(HostPort, Option<String>),
    /// Tell the operator why sessions do not reach a primary.
    Warn(String),
    /// Tell the operator that the contact with the primary at this address has lapsed, and that so many links were dropped.
    Lapse(HostPort, usize),
    /// Tell the operator that a proxy's trunk is silent although the primary answers, and that so many sessions move.
    Moving(usize),
    /// Tell the operator that a client has left while its write was in doubt.
    LeftInDoubt(String),
    /// Log why one session was closed.
    Note(String),
}

/// What one session holds, for the limits of clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Usage {
    /// The bytes of the replies that the driver has not taken.
    pub reply_bytes: usize,
    /// The memory of all the session's buffers, in bytes.
    pub memory_bytes: usize,
    /// The part of that memory which is in buffers with requests or replies. It is 0 for an idle session.
    pub waiting_bytes: usize,
    /// The primary lets the session run commands. Also true if the primary is another product, which does not report logins.
    pub is_logged_in: bool,
    /// `CLIENT NO-EVICT`.
    pub is_protected: bool,
    /// The client has not sent a request yet, so no primary knows of the session.
    pub is_fresh: bool,
    /// The client sends nothing more, and waits for its last replies.
    pub has_ended: bool,
}

/// What the relay holds, and what it has done since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// The sessions that the relay holds.
    pub sessions: usize,
    /// The sessions that are waiting for a primary.
    pub waiting: usize,
    /// Sessions that have continued on another primary.
    pub moved: u64,
    /// Sessions that were closed because they could not continue.
    pub cut: u64,
    /// Sessions that were closed after `primary-port-timeout`.
    pub timed_out: u64,
    /// Sessions that have continued although a write was unanswered when their link was lost.
    pub continued: u64,
    /// Clients that have left while their write was in doubt.
    pub left_in_doubt: u64,
    /// Sessions that have lost their primary and were closed, for each of [`Closure::ALL`].
    pub closed: [u64; Closure::ALL.len()],
}

/// Returns a request with so many milliseconds taken off its timeout, if it has one.
pub type ShortenTimeout = fn(&resp::Args, i64) -> Option<Vec<u8>>;
