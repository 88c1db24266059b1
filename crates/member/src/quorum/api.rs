//! The options, events and actions of a commit quorum, which go into a [`Member`](crate::Member) and come out of it.

use super::formats::wire::{Holding, PeerError};
use super::timers::Timer;
use crate::api::HostPort;
use repl::ReplicaId;

/// How a primary confirms that it is still the primary: `quorum-reads`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reads {
    /// A majority has answered a probe of the last half second.
    #[default]
    Lease,
    /// A majority has answered a probe that left after the command ran.
    Confirm,
}

/// The commit quorum's options, apart from `quorum-voters`, which belongs to the group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// `quorum-timeout`, milliseconds.
    pub timeout_ms: i64,
    /// `quorum-reads`.
    pub reads: Reads,
    /// `replica-votes`.
    pub votes: bool,
    /// `quorum-failover-after`, milliseconds, or 0.
    pub failover_after_ms: i64,
    /// `failover_after_ms` stands in for an option of 0, as `cluster-node-timeout` does. Only that timer counts then.
    pub is_timer_implied: bool,
    /// `replica-priority`.
    pub priority: u32,
    /// `quorum-return-after`, milliseconds, or 0.
    pub return_after_ms: i64,
    /// `quorum-bootstrap`.
    pub bootstraps: bool,
    /// `repl-keep-replaced` is not `no`.
    pub may_keep_copy: bool,
    /// No option lets this server's data differ from the stream. If an option does, the server only follows, and cannot be a member.
    pub is_exact: bool,
    /// The server has `group-shard`, which every member needs once the group shares the slots with other shards.
    pub is_converted: bool,
}

impl Default for Settings {
    fn default() -> Self {
        let priority = repl::PRIORITY;
        Self {
            timeout_ms: 5000,
            reads: Reads::Lease,
            votes: true,
            failover_after_ms: 0,
            is_timer_implied: false,
            priority,
            return_after_ms: 0,
            bootstraps: false,
            may_keep_copy: true,
            is_exact: true,
            is_converted: false,
        }
    }
}

/// What happened outside.
#[derive(Clone, Debug)]
pub enum Event {
    /// Where other servers reach this one.
    Address {
        /// The announced host. If it is empty, the address of a connection is used instead.
        host: String,
        /// The announced port.
        port: u16,
    },
    /// The zone of this server, or the empty text.
    Zone(String),
    /// This record has arrived in the primary's stream.
    Record(String),
    /// This ancestry has arrived after its record, in the stream or with a full sync.
    Ancestry(String),
    /// A replica's acknowledgement names an epoch.
    Acknowledged {
        /// The replica.
        replica: ReplicaId,
        /// How much data the replica has, at the durability that its voter file states.
        holding: Holding,
        /// The last epoch that the replica has promised.
        epoch: u64,
    },
    /// A replica's acknowledgement says that a command is still arriving.
    Arriving {
        /// The replica.
        replica: ReplicaId,
        /// The end of the bytes that the replica has received. These bytes do not count towards a commit.
        offset: u64,
    },
    /// A peer has answered the oldest open request of a link.
    Answered {
        /// The link.
        link: u64,
        /// The reply with its `+` or `-`, without the line break.
        line: Vec<u8>,
    },
    /// A link could not be opened, or has ended.
    Closed {
        /// The link.
        link: u64,
        /// The kind of failure.
        miss: Miss,
        /// The other side has refused, reset or closed the connection without giving a reason.
        is_hangup: bool,
        /// The cause, for the log.
        why: String,
    },
    /// The cluster asks for something.
    Shard(ShardOrder),
    /// A scrub has found that the voter file does not match its checksum.
    DamagedVoterFile,
    /// [`Action::Store`] or [`PeerAnswer::AfterStore`] is done.
    Stored {
        /// The change is on the disk.
        is_stored: bool,
    },
}

/// Why a call to another member has not reached it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Miss {
    /// The host name has no address.
    Unresolved,
    /// The connection, the login or the request is refused.
    Refused,
    /// Nothing comes back.
    Silent,
    /// Another server answers.
    OtherId,
}

impl Miss {
    /// The value of `cause` in `INFO`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Unresolved => "unresolved",
            Self::Refused => "refused",
            Self::Silent => "silent",
            Self::OtherId => "other-id",
        }
    }
}

/// What the cluster asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShardOrder {
    /// Append a record with this slot ownership, if the server still leads that epoch.
    Record {
        /// The group's epoch.
        epoch: u64,
        /// The slot ownership's number within the epoch.
        number: u64,
        /// The ownership as one word, which the group stores without parsing it.
        ownership: String,
    },
    /// Campaign, since an operator asks for it.
    Campaign,
    /// Campaign, since the other shards have marked the primary as failed. Only a voter with a priority does so.
    Verdict {
        /// The failed primary's epoch. The order applies only while that epoch is the latest.
        epoch: u64,
        /// For how long the primary has been marked as failed.
        age_ms: u64,
    },
    /// Hand the role over, as `FAILOVER` does.
    HandOver {
        /// The host names and the port of the successor. Without them the replicas' priorities decide.
        to: Option<(Vec<String>, u16)>,
        /// How long writers may wait.
        timeout_ms: u64,
    },
    /// Hand the role to the next voter of the list that can take it.
    PassOn {
        /// How long writers may wait.
        timeout_ms: u64,
    },
    /// Leave the group. If the server `founds_anew`, it serves again only in a group of the same size.
    Leave {
        /// The server will be a primary afterwards.
        founds_anew: bool,
    },
}

/// What the driver must do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Connect to a peer, with the credentials and the encryption of the replication link.
    Open {
        /// A number that is never used again.
        link: u64,
        /// The peer.
        address: HostPort,
    },
    /// Send a command, once the link is open.
    Send {
        /// The link.
        link: u64,
        /// The command.
        words: Vec<String>,
    },
    /// A link has reached the wrong server, so the next link should prefer another address of the host name.
    Avoid {
        /// The link.
        link: u64,
    },
    /// Close a link, and report nothing more of it.
    Close {
        /// The link.
        link: u64,
    },
    /// Replace the voter file with this text, or remove it. Stores run in order, and each ends with [`Event::Stored`].
    Store(Option<String>),
    /// Wait for all stores that are under way, and report them before the next action.
    AwaitStores,
    /// Overwrite the commit note, without a sync. A failure does no harm.
    NoteCommit {
        /// All notes have the same length.
        text: String,
        /// The process is about to end, so write the note now. Otherwise the write must not block the event loop.
        at_once: bool,
    },
    /// Close all clients except peers, after sending their released output. These clients took this server for the primary.
    CloseClients,
    /// From now on send this notice, or none, while the event loop is busy.
    NotifyWhenBusy(Option<BusyNotice>),
}

/// The notice that another thread sends while the event loop stays in one round and keeps using the processor. Replies to the notice are
/// ignored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BusyNotice {
    /// The command.
    pub words: Vec<String>,
    /// The members that get the notice, over connections with the credentials and the encryption of the replication link.
    pub voters: Vec<HostPort>,
}

impl BusyNotice {
    /// The time between two notices, milliseconds.
    pub const PERIOD_MS: u64 = Timer::Notice.ms() as u64;
}

/// `REPLCONF quorum <state>` of a client.
#[derive(Clone, Copy, Debug)]
pub struct Introduction<'a> {
    /// Its state.
    pub state: &'a [u8],
    /// The IP address that the client connects from.
    pub seen_ip: &'a str,
    /// The address at which it has reached this server.
    pub own_ip: &'a str,
    /// The client may run `REPLICAOF`. Without that permission it only follows, and cannot vote.
    pub has_right: bool,
}

/// The command `QUORUM` of a client.
#[derive(Clone, Copy, Debug)]
pub struct PeerRequest<'a> {
    /// The words after `QUORUM`.
    pub words: &'a [&'a [u8]],
    /// The IP address that the client connects from.
    pub seen_ip: &'a str,
    /// The client may run `REPLICAOF`.
    pub has_right: bool,
}

/// The answer to a [`PeerRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerAnswer {
    /// A simple string.
    Line(String),
    /// An error. Nothing has changed.
    Error(PeerError),
    /// Store this voter file, report [`Event::Stored`], and ask once more.
    AfterStore(String),
    /// A store is under way. Ask once more after [`Event::Stored`].
    Later,
}

/// Why an operator's command is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CommandError {
    /// `quorum-voters` is set on a member that is not the primary.
    #[error("the group's record decides this: set it on the primary")]
    NotPrimary,
    /// `FORCE` is given to a server that knows of no group.
    #[error("this server knows of no commit quorum: leave FORCE out, or send it to a member that has the group's data")]
    NoGroup,
    /// The server's data is not that of its group, or is being replaced.
    #[error("this server does not have the data of its commit quorum: choose one that has")]
    NoData,
    /// `FORCE` might overlook the data of a member that does not answer.
    #[error(
        "a member that does not answer, or that this server does not know of yet, may have more data, which all servers would lose. REPLICAOF NO ONE FORCE PREVIEW shows who answers. Start that member, or give its data up with REPLICAOF NO ONE FORCE ANYWAY"
    )]
    SilentMember,
    /// `FORCE` would lose the writes that a primary with a majority is committing.
    #[error(
        "a majority of the voters has a primary, and FORCE would lose writes that it acknowledges. To change the primary, use FAILOVER or leave FORCE out. To give those voters up, stop them first"
    )]
    HasPrimary,
    /// The server has heard of a `FORCE`, and its data is from before that.
    #[error(
        "FORCE has founded this commit quorum again without this server's data, and an election would undo that. Point this server at the new primary"
    )]
    Abandoned,
    /// The operator has removed this server from its group.
    #[error("this server has been removed from its commit quorum: `rekindle group add` lets it in again")]
    Removed,
    /// The server runs without cluster mode, and its group is one of several shards.
    #[error(
        "this server has missed the conversion of its group to shards, so it neither leads nor serves data. \
         Restart it with the files that `rekindle group convert` writes"
    )]
    Unconverted,
    /// `QUORUM FOUND` is given to a server that belongs to a group.
    #[error("this server belongs to a commit quorum already: see quorum_group in INFO replication")]
    HasGroup,
    /// `QUORUM FOUND` is given to a replica, or without `quorum-voters`.
    #[error("only a primary with quorum-voters 3 or 5 can found a commit quorum")]
    CannotFound,
}

/// How often things have happened since the start or `CONFIG RESETSTAT`.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    /// The epochs that this server has stood for.
    pub elections: u64,
    /// The epochs that this server has won.
    pub elections_won: u64,
    /// How often this server could not commit within `quorum-timeout`.
    pub timeouts: u64,
    /// How often this server has found its files damaged.
    pub damages: u64,
    /// How often this server has dropped an uncommitted tail instead of taking a full sync.
    pub rollbacks: u64,
}
