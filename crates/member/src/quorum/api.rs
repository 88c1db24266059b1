//! Everything of a commit quorum that goes into a [`Member`](crate::Member) and comes out of it.

use super::known_commit::parse_note;
use super::reach::Reach;
use super::record::Position;
use super::shard::ShardOrder;
use super::spread::ZoneLoss;
use super::storage::Holding;
use super::timers::Timer;
use super::voter_file::{Durability, VoterFile};
use crate::api::HostPort;
use aof::{Claim, ClaimedEnd, Doubt};
use repl::ReplicaId;
use std::fmt;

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
            return_after_ms: 0,
            bootstraps: true,
            may_keep_copy: true,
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
    /// `site`, or nothing for the default.
    pub site: String,
    /// The machines of the option `group`.
    pub seeds: Vec<HostPort>,
    /// The content of the voter file, if there is one. An unreadable file counts as empty.
    pub voter_file: Option<Vec<u8>>,
    /// The commit note, or nothing.
    pub commit_note: Vec<u8>,
    /// One word that tells this server's voter file from that of another server in the same folder.
    pub owner: String,
    /// Values of `owner` that earlier releases may have written.
    pub former_owners: Vec<String>,
    /// One word that changes whenever the kernel restarts. `None` if the system has no boot ID, or if another server can write this
    /// server's append-only file.
    pub boot_id: Option<String>,
}

impl Start {
    /// What the last run has said about its data files, if it was a member. Only a voter that ended without a clean stop has acknowledged
    /// nothing after the last position mark. After any other run, the bytes after that mark may be another server's writes.
    pub fn claim(&self) -> Option<Claim> {
        let Some(file) = self.own_voter_file() else {
            // A damaged voter file still shows that the server was a member.
            let is_damaged = |bytes: &Vec<u8>| !bytes.is_empty() && VoterFile::parse(bytes).is_none();
            let claim = Claim { end: ClaimedEnd::Forgotten, ..Claim::default() };
            return self.voter_file.as_ref().is_some_and(is_damaged).then_some(claim);
        };
        let noted = parse_note(&self.commit_note).filter(|(group, _)| *group == file.group).map(|(_, at)| at);
        let Position { epoch: noted_epoch, offset: stored_offset } = noted.unwrap_or_default();
        let (end, epoch) = match file.durability {
            Durability::Nothing => (ClaimedEnd::Unknown, 0),
            // The voter file of an earlier release can lack an epoch that the server has followed without promising it.
            Durability::Boot(_) | Durability::Synced => (ClaimedEnd::LastMark, file.promised.max(noted_epoch)),
            Durability::Stopped(at) => (ClaimedEnd::Offset(at.offset), at.epoch),
        };
        Some(Claim { end, epoch, stored_offset })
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
        /// The announced host. If it is empty, the address of a connection is used instead.
        host: String,
        /// The announced port.
        port: u16,
    },
    /// The zone of this server, or the empty text.
    Zone(String),
    /// This record has arrived in the primary's stream.
    Record(String),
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
    /// Replace the voter file with this text, or remove it. Sync that before the next action, and report [`Event::Stored`].
    Store(Option<String>),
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
}

/// Why a peer's message changes nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PeerError {
    /// The message does not have the expected form, which the field gives.
    Malformed(&'static str),
    /// The sender may not run `REPLICAOF`.
    NoRight,
    /// The message is for a group that this server is not in.
    OtherGroup,
    /// The message's epoch is not this server's epoch, or is so far ahead that no election could follow.
    Epoch,
    /// The server has not loaded its data yet.
    Loading,
    /// Another running server has the sender's voter ID.
    DuplicateId,
    /// The sender's release cannot read the record of a lone voter, and would ask for one full sync after another.
    EarlierRelease,
    /// The operator has removed the sender from the group.
    Removed,
    /// The sender is in a standby site, and another member holds that site's link, or is about to.
    NotHolder,
}

impl fmt::Display for PeerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Malformed(form) => write!(f, "ERR expected {form}"),
            Self::NoRight => f.write_str("NOPERM this user may not run 'replicaof', as a voter has to"),
            Self::OtherGroup => f.write_str("ERR this server is not a member of that group"),
            Self::Epoch => f.write_str("ERR this server does not accept that epoch"),
            Self::EarlierRelease => f.write_str("NOQUORUM this group has one voter after FORCE ALONE. Upgrade this server to join it"),
            Self::Removed => f.write_str(
                "NOMEMBER this machine has been removed from the group, and may be switched off. `rekindle group add` lets it in again",
            ),
            // Members of all releases try again soon after an error that begins with BUSY.
            Self::DuplicateId => f.write_str(
                "BUSYID another running server has this voter ID. If this server's folder is a copy, stop it and delete its voter file",
            ),
            Self::NotHolder => f.write_str("BUSYSITE this server feeds one member of each standby site, and the others follow that member"),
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
    /// The operator has removed this server from its group.
    Removed,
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
            Self::Removed => "this server has been removed from its commit quorum: `rekindle group add` lets it in again",
            Self::HasGroup => "this server belongs to a commit quorum already: see quorum_group in INFO replication",
            Self::CannotFound => "only a primary with quorum-voters 3 or 5 can found a commit quorum",
        })
    }
}

impl std::error::Error for CommandError {}

/// A server's part in a commit quorum, as `INFO` names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The server is in no group, and is not configured to found one.
    Off,
    /// The server is a primary that waits for enough replicas, or for all of them to have the first record.
    Founding,
    /// The server knows of a group or waits to join one, and has none of the group's data.
    Joining,
    /// The server is a member and a replica.
    Following,
    /// The server is campaigning.
    Candidate,
    /// The server is a primary that cannot commit, or a former primary that follows nobody yet.
    NoQuorum,
    /// The server is the primary, and serves with the commit quorum's guarantee.
    Leading,
    /// The server is the primary, and the record that ends the group is not committed yet.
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
    /// The epochs that this server has won.
    pub elections_won: u64,
    /// How often this server could not commit within `quorum-timeout`.
    pub timeouts: u64,
    /// How often this server has found its files damaged.
    pub damages: u64,
}

/// A standby site as the primary sees it.
#[derive(Clone, Debug)]
pub struct StandbySite {
    /// The site's name.
    pub name: String,
    /// How many members the record lists there.
    pub members: usize,
    /// How many of them have just reported.
    pub members_up: usize,
    /// The member that holds the link.
    pub holder: Option<HostPort>,
    /// The latest time up to which a member there has had all writes, Unix milliseconds.
    pub complete_until_ms: Option<i64>,
    /// For how long this server has been the primary, milliseconds. A site that has named no time lacks at least the writes since then.
    pub leading_ms: i64,
}

/// The sites of a group that has more than one.
#[derive(Clone, Debug)]
pub struct SiteReport {
    /// The site that has the voters, or is about to get them.
    pub active: String,
    /// This server is a standby.
    pub is_standby: bool,
    /// A voter, or this server as the primary, is outside the active site.
    pub is_switching: bool,
    /// On a standby, the time up to which it has all writes, Unix milliseconds.
    pub complete_until_ms: Option<i64>,
    /// On a standby, how many committed bytes it is known to lack.
    pub missing_bytes: Option<u64>,
    /// The site and the address of each member.
    pub members: Vec<(String, HostPort)>,
    /// On the primary, the sites that are neither active nor its own.
    pub standbys: Vec<StandbySite>,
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
    /// The last epoch that this server has promised.
    pub promised_epoch: u64,
    /// What is known to be committed.
    pub commit_offset: u64,
    /// The IDs and addresses of the voters.
    pub voters: Vec<(String, HostPort)>,
    /// On the primary, the number of voters that store writes, acknowledge them and answer probes, including the primary itself.
    pub voters_up: usize,
    /// On the primary, whether the other voters could elect one of themselves now.
    pub survives_primary_loss: bool,
    /// What the loss of one zone would do now.
    pub zone_loss: ZoneLoss,
    /// The sites, if the group has more than one.
    pub sites: Option<SiteReport>,
    /// On the primary, whether writes are refused because no majority can store them.
    pub lacks_storage: bool,
    /// On the primary, the last server that was refused for having a duplicate voter ID, for as long as that server keeps trying.
    pub duplicate: Option<HostPort>,
    /// The servers that refuse this server's login, or deny it the commands of the quorum.
    pub denied_by: Vec<HostPort>,
    /// The replicas that offer to vote, but whose user lacks the permission on this server.
    pub denied: Vec<HostPort>,
    /// This server's ID is in the list of voters.
    pub is_voter: bool,
    /// The addresses of members that `FORCE` has left behind, which this server keeps contacting.
    pub abandoned: Vec<HostPort>,
    /// The addresses of the machines that the operator has removed.
    pub removed: Vec<HostPort>,
    /// On the primary, whether its last record is committed.
    pub is_record_committed: bool,
    /// What this server's files may lack of all that it has acknowledged.
    pub doubt: Doubt,
    /// This server's disk has stopped answering.
    pub disk_hangs: bool,
    /// `REPLICAOF NO ONE` would make this server a candidate.
    pub can_stand: bool,
    /// It is safe to restart another server: this server is in the committed list of voters, or that list does not need it.
    pub is_settled: bool,
    /// Whether the server reaches a primary, or voters that can elect one.
    pub reach: Reach,
    /// The size of the replies that wait, bytes.
    pub held_bytes: usize,
    /// The counters.
    pub counts: Counts,
}
