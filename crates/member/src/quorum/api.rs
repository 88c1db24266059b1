//! Everything of a commit quorum that goes into a [`Member`](crate::Member) and comes out of it.

use super::shard::ShardOrder;
use super::storage::Holding;
use super::timers::Timer;
use super::voter_file::{Durability, VoterFile};
use crate::api::HostPort;
use repl::ReplicaId;
use std::fmt;

/// How a primary makes sure that it still is one: `quorum-reads`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reads {
    /// A majority has answered a probe of the last half second.
    #[default]
    Lease,
    /// A majority has answered a probe that left after the command ran.
    Confirm,
}

/// The options, apart from `quorum-voters`: that one belongs to the group.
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
    /// `replica-priority`.
    pub priority: u32,
    /// `quorum-bootstrap`.
    pub bootstraps: bool,
    /// No option lets the data differ from the stream. Otherwise the server only follows.
    pub is_exact: bool,
}

impl Default for Settings {
    fn default() -> Self {
        let priority = repl::PRIORITY;
        Self {
            timeout_ms: 5000,
            reads: Reads::Lease,
            votes: true,
            failover_after_ms: 0,
            priority,
            bootstraps: true,
            is_exact: true,
        }
    }
}

/// What a server knows before it has loaded its data.
#[derive(Clone, Debug, Default)]
pub struct Start {
    /// `quorum-voters`.
    pub voters: u8,
    /// `quorum-group`, or nothing.
    pub group: String,
    /// The voter file, if there is one. An unreadable one is empty.
    pub voter_file: Option<Vec<u8>>,
    /// The commit note, or nothing.
    pub commit_note: Vec<u8>,
    /// One word that tells this server's voter file from that of another server in the same folder.
    pub owner: String,
    /// The words that earlier releases may have written for that.
    pub former_owners: Vec<String>,
    /// One word that changes whenever the kernel restarts, if the system has one and no other server can write our append-only file.
    pub boot_id: Option<String>,
}

impl Start {
    /// Whether the last run was a voter that ended without a clean stop, and that has acknowledged nothing after the last position mark
    /// of its append-only file. After any other run, what follows that mark may be another server's writes.
    pub fn may_cut_to_mark(&self) -> bool {
        self.own_voter_file().is_some_and(|file| matches!(file.durability, Durability::Boot(_) | Durability::Synced))
    }

    /// The voter file, if it is whole and this server's.
    pub(super) fn own_voter_file(&self) -> Option<VoterFile> {
        let file = VoterFile::parse(self.voter_file.as_deref()?)?;
        (file.owner == self.owner || self.former_owners.contains(&file.owner)).then_some(file)
    }
}

/// What happened outside.
#[derive(Clone, Debug)]
pub enum Event {
    /// Where other servers reach this one.
    Address {
        /// The announced host. If it is empty, the address of a connection serves.
        host: String,
        /// The announced port.
        port: u16,
    },
    /// The primary's stream has had this record.
    ConfigEntry(String),
    /// A replica's acknowledgement names an epoch.
    Acknowledged {
        /// The replica.
        replica: ReplicaId,
        /// What it has, as safely as its voter file claims.
        holding: Holding,
        /// The last epoch that it has promised.
        epoch: u64,
    },
    /// A replica's acknowledgement says that a command is still arriving.
    Arriving {
        /// The replica.
        replica: ReplicaId,
        /// The end of the bytes that it has received. They count for no commit.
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
        /// The cause, for the log.
        why: String,
    },
    /// The cluster asks for something.
    Shard(ShardOrder),
    /// [`Action::Store`] or [`PeerAnswer::AfterStore`] is done.
    Stored {
        /// The change is on the disk.
        is_stored: bool,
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
    /// A link has led to the wrong server, so the next one prefers another address of the name.
    Avoid {
        /// The link.
        link: u64,
    },
    /// Close a link, and report nothing more of it.
    Close {
        /// The link.
        link: u64,
    },
    /// Replace the voter file with this text, or remove it. Sync that before the next action, and report [`Event::Stored`].
    Store(Option<String>),
    /// Overwrite the commit note, without a sync. A failure does no harm.
    NoteCommit {
        /// All notes have the same length.
        text: String,
        /// The process is about to end. Otherwise nothing may wait for the disk.
        at_once: bool,
    },
    /// Close all clients but peers, after the output that may leave. They took this server for the primary.
    CloseClients,
    /// From now on send this notice, or none, while the event loop is busy.
    NotifyWhenBusy(Option<BusyNotice>),
}

/// What another thread sends while the event loop stays in one round and keeps using the processor. The replies are of no interest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BusyNotice {
    /// The command.
    pub words: Vec<String>,
    /// Who gets it, with the credentials and the encryption of the replication link.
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
    /// The address that it comes from.
    pub seen_ip: &'a str,
    /// The address at which it has reached this server.
    pub own_ip: &'a str,
    /// It may run `REPLICAOF`. Otherwise it only follows.
    pub has_right: bool,
}

/// The command `QUORUM` of a client.
#[derive(Clone, Copy, Debug)]
pub struct PeerRequest<'a> {
    /// The words after `QUORUM`.
    pub words: &'a [&'a [u8]],
    /// The address that it comes from.
    pub seen_ip: &'a str,
    /// It may run `REPLICAOF`.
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
}

/// Why a peer's message changes nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PeerError {
    /// It does not have this form.
    Malformed(&'static str),
    /// Its sender may not run `REPLICAOF`.
    NoRight,
    /// It is for a group that this server is not in.
    OtherGroup,
    /// Its epoch is not the one that this server is in, or so far ahead that no election could follow.
    Epoch,
    /// The server has not loaded its data yet.
    Loading,
    /// Another running server has its sender's voter ID.
    DuplicateId,
    /// Its sender's release cannot read the record of a lone voter, and would ask for one full sync after another.
    EarlierRelease,
}

impl fmt::Display for PeerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Malformed(form) => write!(f, "ERR expected {form}"),
            Self::NoRight => f.write_str("NOPERM this user may not run 'replicaof', as a voter has to"),
            Self::OtherGroup => f.write_str("ERR this server is not a member of that group"),
            Self::Epoch => f.write_str("ERR this server does not accept that epoch"),
            Self::EarlierRelease => f.write_str("NOQUORUM this group has one voter after FORCE ALONE. Upgrade this server to join it"),
            // Members of all releases try again soon after an error that begins with BUSY.
            Self::DuplicateId => f.write_str(
                "BUSYID another running server has this voter ID. If this server's folder is a copy, stop it and delete its voter file",
            ),
            Self::Loading => f.write_str("LOADING Redis is loading the dataset in memory"),
        }
    }
}

impl std::error::Error for PeerError {}

/// Why an operator's command is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommandError {
    /// `quorum-voters` is set on a member that is not the primary.
    NotPrimary,
    /// `FORCE` is given to a server that knows of no group.
    NoGroup,
    /// The server's data is not that of its group, or is being replaced.
    NoData,
    /// `FORCE` might overlook the data of a member that does not answer.
    SilentMember,
    /// `FORCE` would lose the writes that a primary with a majority is committing.
    HasPrimary,
    /// The server has heard of a `FORCE`, and its data is from before that.
    Abandoned,
    /// `QUORUM FOUND` is given to a server that belongs to a group.
    HasGroup,
    /// `QUORUM FOUND` is given to a replica, or without `quorum-voters`.
    CannotFound,
}

impl fmt::Display for CommandError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotPrimary => "the group's record decides this: set it on the primary",
            Self::NoGroup => "this server knows of no commit quorum: leave FORCE out, or send it to a member that has the group's data",
            Self::NoData => "this server does not have the data of its commit quorum: choose one that has",
            Self::SilentMember => {
                "a member that does not answer, or that this server does not know of yet, may have more data, which all servers would lose. REPLICAOF NO ONE FORCE PREVIEW shows who answers. Start that member, or give its data up with REPLICAOF NO ONE FORCE ANYWAY"
            }
            Self::HasPrimary => {
                "a majority of the voters has a primary, and FORCE would lose writes that it acknowledges. To change the primary, use FAILOVER or leave FORCE out. To give those voters up, stop them first"
            }
            Self::Abandoned => {
                "FORCE has founded this commit quorum again without this server's data, and an election would undo that. Point this server at the new primary"
            }
            Self::HasGroup => "this server belongs to a commit quorum already: see quorum_group in INFO replication",
            Self::CannotFound => "only a primary with quorum-voters 3 or 5 can found a commit quorum",
        })
    }
}

impl std::error::Error for CommandError {}

/// A server's part in a commit quorum, as `INFO` names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// It is in no group, and is not to found one.
    Off,
    /// It is a primary that waits for enough replicas, or for all of them to have the first record.
    Founding,
    /// It knows of a group or is to join one, and has none of its data.
    Joining,
    /// It is a member and a replica.
    Following,
    /// It campaigns.
    Candidate,
    /// It is a primary that cannot commit, or a former one that follows nobody yet.
    NoQuorum,
    /// It is the primary, and the promise holds.
    Leading,
    /// It is the primary, and the record that ends the group is not committed yet.
    Closing,
}

impl State {
    /// All states.
    pub const ALL: [Self; 8] = [
        Self::Off,
        Self::Founding,
        Self::Joining,
        Self::Following,
        Self::Candidate,
        Self::NoQuorum,
        Self::Leading,
        Self::Closing,
    ];

    /// The value of `quorum_state`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Founding => "founding",
            Self::Joining => "joining",
            Self::Following => "following",
            Self::Candidate => "candidate",
            Self::NoQuorum => "no-quorum",
            Self::Leading => "leading",
            Self::Closing => "closing",
        }
    }
}

/// How often things have happened since the start or `CONFIG RESETSTAT`.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    /// The epochs that this server has stood for.
    pub elections: u64,
    /// The epochs that it has won.
    pub elections_won: u64,
    /// How often it could not commit for `quorum-timeout`.
    pub timeouts: u64,
}

/// Figures for `INFO`, metrics and probes.
#[derive(Clone, Debug)]
pub struct Report {
    /// What the server is.
    pub state: State,
    /// The group's name, or `-`.
    pub group: String,
    /// This server's id.
    pub id: String,
    /// The epoch of the last record.
    pub epoch: u64,
    /// The last epoch that it has promised.
    pub promised_epoch: u64,
    /// What is known to be committed.
    pub commit_offset: u64,
    /// The ids and addresses of the list.
    pub voters: Vec<(String, HostPort)>,
    /// On the primary, the voters that store, acknowledge and answer its probes, itself included.
    pub voters_up: usize,
    /// On the primary, whether the other voters could elect one of themselves now.
    pub survives_primary_loss: bool,
    /// On the primary, whether writes are refused because no majority can store them.
    pub lacks_storage: bool,
    /// On the primary, the last server that it has refused for having another's voter ID, while that one keeps trying.
    pub duplicate: Option<HostPort>,
    /// The list has this server's id.
    pub is_voter: bool,
    /// The addresses of members that `FORCE` has left behind, which this server keeps calling.
    pub abandoned: Vec<HostPort>,
    /// `REPLICAOF NO ONE` would make it a candidate.
    pub can_stand: bool,
    /// Another server may be restarted: this one is in the committed list, or that list does not need it.
    pub is_settled: bool,
    /// The size of the replies that wait, bytes.
    pub held_bytes: usize,
    /// The counters.
    pub counts: Counts,
}
