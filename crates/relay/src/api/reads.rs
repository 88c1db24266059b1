//! What local reads need to know of the replica, and what they report.

use crate::wire::state::State;
use alloc::vec::Vec;
use resp::Args;

/// A replication ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct History([u8; 40]);

impl History {
    /// Parses a replication ID. Only the length is checked.
    #[inline]
    pub fn parse(text: &[u8]) -> Option<Self> {
        text.try_into().ok().map(Self)
    }

    /// Its text.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

/// A place in a replication stream. Offsets of two histories cannot be compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The stream.
    pub history: History,
    /// The replication offset: the number of stream bytes before this position.
    pub offset: u64,
}

/// How much of the replication stream a replica has applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The end of the applied part of the stream.
    pub position: Position,
    /// The data contains a commit quorum's record, so some applied writes may never commit.
    pub is_in_group: bool,
    /// A random number that stands for changes to the data that bypassed the replication stream; 0 if there are none.
    pub deviation: u64,
}

/// Why a read is relayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// Two servers with the same data could answer this command differently.
    Command,
    /// The session is in a transaction, watches or tracks keys, or does not read its replies. Or the primary must see a request, so that it
    /// does not close the session as idle.
    Session,
    /// The read is in a pipeline with requests that are relayed.
    Pipeline,
    /// One of the read's keys or fields is about to expire.
    Expiry,
    /// The user may differ between the servers, or lacks the permission.
    Users,
    /// The replication stream did not arrive in time, or was not committed in time.
    Lag,
    /// The replica is loading, has no link, or its data deviates from the primary's.
    Replica,
    /// The primary does not answer questions: it is another product, is unreachable, has a monitor, or is handing its role over.
    Primary,
    /// The reply is longer than a relay holds for a client, or than an output limit allows.
    Size,
}

impl Reason {
    /// All reasons, in the order of their discriminants.
    pub const ALL: [Self; 9] = [
        Self::Command,
        Self::Session,
        Self::Pipeline,
        Self::Expiry,
        Self::Users,
        Self::Lag,
        Self::Replica,
        Self::Primary,
        Self::Size,
    ];

    /// Its name in `INFO` and on the wire.
    pub fn word(self) -> &'static str {
        match self {
            Self::Command => "command",
            Self::Session => "session",
            Self::Pipeline => "pipeline",
            Self::Expiry => "expiry",
            Self::Users => "users",
            Self::Lag => "lag",
            Self::Replica => "replica",
            Self::Primary => "primary",
            Self::Size => "size",
        }
    }
}

/// What kind of request a session has sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A read that a replica can answer.
    LocalRead,
    /// Any other read.
    RelayedRead,
    /// Not a read.
    Other,
}

/// A read that may run now.
#[derive(Clone, Copy, Debug)]
pub struct Read<'a> {
    /// The request.
    pub args: &'a Args<'a>,
    /// The state of its session.
    pub state: &'a State,
    /// The primary has said that the session's user may do everything, so the replica's own users do not matter.
    pub is_vouched_for: bool,
    /// An upper bound of the primary's clock, in Unix milliseconds.
    pub primary_ms: i64,
}

/// A key that a read has used.
#[derive(Clone, Copy, Debug)]
pub struct UsedKey<'a> {
    /// Its name.
    pub name: &'a [u8],
    /// The key's hash, as passed to [`Relay::note_stream`](crate::Relay::note_stream).
    pub hash: u64,
    /// On the primary, the read would have counted as an access to the key for LRU or LFU eviction.
    pub is_access: bool,
}

/// The replica's data and users.
pub trait Data {
    /// Classifies a request.
    fn kind_of(&self, args: &Args) -> Kind;

    /// How much of the replication stream the replica has applied.
    ///
    /// # Errors
    /// If the replica answers no read now.
    fn applied(&self) -> Result<Applied, Reason>;

    /// A number that changes whenever a user may have been removed.
    fn user_removals(&self) -> u64;

    /// Runs a [`Kind::LocalRead`], appends its reply, and reports its keys.
    ///
    /// # Errors
    /// If the primary has to answer. No reply was appended then.
    fn read(&mut self, read: Read, replies: &mut Vec<u8>, used: &mut dyn FnMut(UsedKey)) -> Result<(), Reason>;
}

/// What has become of the sessions' reads while `primary-port-reads` was `local`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReadCounts {
    /// Reads that this server has answered.
    pub local: u64,
    /// Reads that this server has relayed, by reason, in the order of [`Reason::ALL`].
    pub relayed: [u64; Reason::ALL.len()],
    /// Questions that this server has sent to the primary.
    pub questions: u64,
    /// Accesses that the primary was not told of, because a batch was full.
    pub untold_accesses: u64,
}
