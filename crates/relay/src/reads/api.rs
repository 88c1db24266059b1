//! What local reads need to know of the replica, and what they report.

use crate::state::State;
use alloc::vec::Vec;
use resp::Args;

/// A replication ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct History([u8; 40]);

impl History {
    /// The ID with this text, if that has the length of one.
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
    /// The number of its bytes before the place.
    pub offset: u64,
}

/// How far a replica's data is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The end of what it has applied.
    pub position: Position,
    /// The data has the record of a commit quorum, so some of it may never commit.
    pub is_in_group: bool,
    /// It stands for the changes of the data that are in no stream; 0 for none.
    pub deviation: u64,
}

/// Why a read is relayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// Two servers with the same data could answer this command differently.
    Command,
    /// The session is in a transaction, watches or tracks keys, does not take its replies, or must show the primary that it is not idle.
    Session,
    /// It is in a pipeline with requests that are relayed.
    Pipeline,
    /// One of its keys or fields is about to expire.
    Expiry,
    /// The user may differ between the servers, or lacks the permission.
    Users,
    /// The stream, or its commit, has not come in time.
    Lag,
    /// The replica is loading, has no link, or its data deviates from the primary's.
    Replica,
    /// The primary does not answer questions: it is another product, is unreachable, or is handing its role over.
    Primary,
    /// The reply is longer than a relay holds for a client, or than an output limit allows.
    Size,
}

impl Reason {
    /// All of them, in the order of their numbers.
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
    /// No read.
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
    /// The primary's clock shows at most this, Unix milliseconds.
    pub primary_ms: i64,
}

/// A key that a read has used.
#[derive(Clone, Copy, Debug)]
pub struct UsedKey<'a> {
    /// Its name.
    pub name: &'a [u8],
    /// Its hash, as [`Relay::note_stream`](crate::Relay::note_stream) gets it.
    pub hash: u64,
    /// On the primary the read would have counted as an access to it, for eviction.
    pub is_access: bool,
}

/// The replica's data and users.
pub trait Data {
    /// What a request is.
    fn kind_of(&self, args: &Args) -> Kind;

    /// How far the data is.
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
    /// Those that this server has answered.
    pub local: u64,
    /// Those that it has relayed, in the order of [`Reason::ALL`].
    pub relayed: [u64; Reason::ALL.len()],
    /// The questions that it has asked.
    pub questions: u64,
    /// Accesses that the primary was not told of, because a batch was full.
    pub untold_accesses: u64,
}
