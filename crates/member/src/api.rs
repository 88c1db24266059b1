//! Everything that goes into a [`Member`](crate::Member) and comes out of it.

use crate::clocks::{FreshTime, RoundTime};
use crate::commit::Refused;
use crate::discovery::Answer;
use crate::files::Keep;
use crate::provisional::Upstream;
use crate::quorum;
use crate::sentinels::{KnownSentinels, Recalled};
use crate::stop::{StopAction, StopEvent};
use base::kind::Feature;
use repl::{Level, PsyncError, ReplicaId, ReplicationId};
use std::fmt;

pub use base::HostPort;

/// The time of a call.
#[derive(Clone, Copy, Debug, Default)]
pub struct Now {
    /// A steady clock, milliseconds.
    pub ms: i64,
    /// A steady clock, nanoseconds. It may have another origin.
    pub ns: u64,
    /// The time of day, Unix seconds.
    pub unix_s: i64,
}

impl Now {
    /// [`Now::ns`] as the time of the commit quorum's timers.
    #[inline]
    pub(crate) fn fresh(self) -> FreshTime {
        FreshTime::from_ns(self.ns)
    }

    /// The reading of the round's clock.
    #[inline]
    pub(crate) fn round(self) -> RoundTime {
        RoundTime::from_ms(self.ms)
    }
}

/// The options that a member acts on.
#[derive(Clone, Copy, Debug, Default)]
pub struct Settings {
    /// The replication options.
    pub replication: repl::Settings,
    /// The options of the append-only file.
    pub aof: aof::Settings,
    /// The options of the commit quorum.
    pub quorum: quorum::Settings,
    /// `replica-read-only`.
    pub replica_read_only: bool,
    /// `replica-serve-stale-data`.
    pub replica_serves_stale_data: bool,
    /// `min-replicas-to-write`.
    pub min_replicas: usize,
    /// `min-replicas-max-lag`, seconds.
    pub min_replicas_lag_s: i64,
    /// `save` has at least one save point.
    pub has_save_points: bool,
    /// A stop saves no snapshot for its save points if the append-only file has all data. `group` implies this.
    pub skips_last_snapshot: bool,
    /// `stop-writes-on-bgsave-error`.
    pub stops_writes_on_save_error: bool,
    /// `shutdown-timeout`, milliseconds.
    pub shutdown_timeout_ms: i64,
}

/// What a member needs to know about the engine that runs the commands.
#[derive(Clone, Copy, Debug, Default)]
pub struct EngineState {
    /// A script is suspended, so the data may hold changes that the log lacks.
    pub script_suspended: bool,
    /// Writes are paused, by anybody.
    pub is_paused: bool,
    /// A sentinel has paused writes, because it is promoting a replica.
    pub is_paused_by_sentinel: bool,
    /// The database that the primary's stream has selected.
    pub stream_db: usize,
    /// A command has changed the data since it was loaded.
    pub has_written: bool,
}

/// How saving snapshots is going.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SaveState {
    /// A background save is running.
    pub is_running: bool,
    /// The last background save failed.
    pub last_failed: bool,
}

/// What a server knows about its role before it has loaded its data.
#[derive(Debug, Default)]
pub struct Start {
    /// `replicaof`.
    pub follows: Option<HostPort>,
    /// `sentinel-hint`: the sentinels' name for the primary, and their addresses.
    pub hint: Option<(String, Vec<HostPort>)>,
    /// The sentinels and replicas that the server's last run stored.
    pub recalled: Recalled,
    /// The file that has them, for the log.
    pub sentinels_file: String,
    /// What the server knows about its commit quorum.
    pub quorum: quorum::Start,
}

/// What the server has found in its files at startup. The driver keeps the data until [`Action::InstallData`].
#[derive(Debug, Default)]
pub struct Loaded {
    /// The replication position of the data, if the files prove one.
    pub position: Option<(ReplicationId, u64)>,
    /// The append-only file, if `appendonly` is on.
    pub aof: Option<aof::Opened>,
    /// The data has keys, and they came from the RDB file.
    pub has_snapshot_keys: bool,
    /// That file is provably the last one that this server has written, and so no operator's backup.
    pub is_own_save: bool,
    /// The data came from the append-only file.
    pub is_replayed: bool,
    /// The voter file was damaged, or the data files were and have been set aside.
    pub was_damaged: bool,
    /// The last record of a commit quorum in the data.
    pub quorum_record: Option<String>,
    /// The last ancestry of a commit quorum in the data.
    pub quorum_ancestry: Option<String>,
}

/// What happened outside.
#[derive(Debug)]
pub enum Event {
    /// The process has started. This comes first.
    Start(Box<Start>),
    /// A sentinel has answered [`Action::AskSentinels`], or the driver has given up on it.
    SentinelAnswered(HostPort, Answer),
    /// Follows each such answer that names another server. It comes apart, so that it never makes the answer late.
    SentinelListed {
        /// The sentinel may know this server. It is false only if the sentinel has shown that it does not.
        is_listed: bool,
    },
    /// The time limit of [`Action::AskSentinels`] has passed. The driver measures the limit, and queues this event behind the answers that
    /// came in time. If the member used its own clock, it would discard those answers whenever the driver is late.
    SentinelsTimedOut,
    /// The result of [`Action::MatchPrimary`].
    PrimaryMatched {
        /// The primary that the sentinels name was a replica of this server in its last run.
        was_replica: bool,
    },
    /// A sentinel has answered [`Action::RecheckSentinels`], or the driver has given up on it.
    SentinelRechecked(Answer),
    /// The result of [`Action::AskUpstream`].
    UpstreamAnswered(Upstream),
    /// The data files have been read at startup, or there are none.
    Loaded(Box<Loaded>),
    /// [`Action::InstallData`] is done.
    Installed {
        /// There are no keys and no functions.
        is_empty: bool,
    },
    /// The options have changed.
    Configure(Box<Settings>),

    /// A round of the event loop begins. No input of it has been handled yet.
    RoundBegins,
    /// [`Member::note_running`](crate::Member::note_running) has found a gap.
    Woken,
    /// The commands of this round have run.
    BatchDone,
    /// A [`Timer::Tick`](base::restart_timers::Timer::Tick) has passed.
    Tick {
        /// A client subscribes to the sentinels' hello channel.
        has_sentinel_subscriber: bool,
    },
    /// The tick's actions are done. The tick's heartbeat is now in the stream, so a stop also waits for replicas to acknowledge it.
    TickDone,

    /// `REPLICAOF host port`.
    Follow(HostPort),
    /// The command that has just changed the primary came from an operator, and not from a sentinel.
    OperatorChosePrimary,
    /// Something happened on the link to the primary, or to a full sync.
    Replication(repl::Event),
    /// A heartbeat of the primary has been run.
    Heartbeat {
        /// When the primary wrote it, Unix milliseconds.
        sent_ms: i64,
        /// How long ago the primary wrote it, milliseconds.
        age_ms: i64,
    },
    /// A replica has applied the stream up to this offset.
    ReplicaAcknowledged(ReplicaId, i64),
    /// A replica has synced its append-only file up to this offset.
    ReplicaSynced(ReplicaId, u64),
    /// An archiver's store has everything up to this offset.
    ArchiverStored(ReplicaId, u64),
    /// An archiver has reported the age of its newest base.
    ArchiverBase(ReplicaId, repl::BaseAge),
    /// An archiver is archiving this server's group.
    GroupIsArchived,
    /// A replica that is loading has sent a sign of life.
    ReplicaAlive(ReplicaId),
    /// A client's connection has closed.
    ClientGone(ReplicaId),
    /// A client waits for replicas to acknowledge.
    AwaitsReplicas,
    /// The data has a change that is in no log.
    DataDiffers,
    /// `DEBUG CHANGE-REPL-ID`.
    RenameHistory,
    /// The replication stream now has its first command of a feature that replicas of older releases do not know.
    NewerFeature(Feature),
    /// The copy that [`Reception::keeps`] asked for exists.
    StartFileKept,

    /// Something happened in the commit quorum.
    Quorum(quorum::Event),

    /// A sentinel has introduced itself.
    SentinelHello {
        /// The sentinel's name for the primary.
        name: String,
        /// Its run ID.
        run_id: String,
        /// Where it listens.
        address: HostPort,
        /// The primary that it names.
        primary: HostPort,
        /// The epoch of the failover that has promoted that primary, or 0.
        config_epoch: u64,
    },
    /// A sentinel says that this server is the primary of this name.
    SentinelConfirms(String),
    /// [`Action::StoreSentinels`] is done.
    SentinelsStored {
        /// The `at_once` of the action.
        at_once: bool,
        /// The file is on the disk.
        is_stored: bool,
    },

    /// A background save has begun or ended.
    Saving(SaveState),
    /// Append what is due to the append-only file, start its next job, and do what is due in the commit quorum.
    /// Follows [`Member::commit`](crate::Member::commit).
    Append,
    /// Until [`Event::AofFlushed`], write and sync everything, whatever the policy.
    FlushAof,
    /// The driver has waited for all jobs of the flush.
    AofFlushed,
    /// A job of the append-only file has ended.
    JobDone {
        /// Its result.
        outcome: aof::Outcome,
        /// How long it took in nanoseconds, if it was a sync.
        sync_ns: Option<u64>,
    },
    /// The base of the rewrite with this number has been written.
    BaseWritten(u64, Result<(), persist::SinkError>),
    /// An [`aof::Action::Scrub`] has ended.
    Scrubbed(Result<(), aof::AofError>),
    /// The free space on the append-only file's disk beyond what a rewrite needs, in bytes.
    DiskRoom(u64),
    /// `BGREWRITEAOF`.
    Rewrite,
    /// `CONFIG RESETSTAT`.
    ResetStats,

    /// A step of stopping.
    Stop(StopEvent),
}

/// What the driver must do, in order, before another command runs.
#[derive(Debug)]
pub enum Action {
    /// Write a line to the log.
    Log(Level, String),
    /// Ask these sentinels for the primary, and report [`Event::SentinelAnswered`] for each, then [`Event::SentinelsTimedOut`].
    AskSentinels {
        /// The sentinels' name for the primary.
        name: String,
        /// Their addresses.
        sentinels: Vec<HostPort>,
        /// How long to retry, milliseconds.
        limit_ms: i64,
    },
    /// Find out whether `primary` is another name of one of the `replicas`, and report [`Event::PrimaryMatched`].
    MatchPrimary {
        /// The server that the sentinels name.
        primary: HostPort,
        /// The replicas that this server had before it restarted.
        replicas: Vec<HostPort>,
    },
    /// Ask these sentinels for the primary again, and report [`Event::SentinelRechecked`] once for each.
    RecheckSentinels {
        /// The sentinels' name for the primary.
        name: String,
        /// Their addresses.
        sentinels: Vec<HostPort>,
    },
    /// Ask the server at this address whom it follows, and report [`Event::UpstreamAnswered`].
    AskUpstream(HostPort),
    /// Give the loaded data to the engine, and report [`Event::Installed`].
    InstallData,
    /// If the load of the start has yet to pass its base, give it these [`aof::Forks::OfGroup`].
    LimitLoad(Vec<aof::Position>),
    /// Drop the data, load the append-only file again, and call [`Member::reloaded`](crate::Member::reloaded).
    Reload {
        /// The load's [`aof::Forks::Own`].
        fork: aof::Position,
        /// See [`aof::RecoverOptions::claim`].
        claim: aof::Claim,
    },
    /// Startup is complete.
    Ready,
    /// Store the known sentinels for the next start, and report [`Event::SentinelsStored`].
    StoreSentinels {
        /// What to store. If it is empty, remove the file.
        known: KnownSentinels,
        /// The file must be on the disk before the next action. Otherwise a thread may write it.
        at_once: bool,
    },
    /// Work for the driver of replication.
    Replication(repl::Action),
    /// Work for the driver of the commit quorum.
    Quorum(quorum::Action),
    /// Work for the driver of the append-only file.
    Aof(aof::Action),
    /// The synced offset of the append-only file has changed.
    AofSynced,
    /// The append-only file has begun to fail.
    AofFailed,
    /// More of the output of the client in this slot may be sent.
    Release(u32),
    /// Part of a client's output must never be sent.
    Refuse(Refused),
    /// A step of stopping.
    Stop(StopAction),
}

/// `PSYNC` of a client.
#[derive(Clone, Copy, Debug)]
pub struct SyncRequest<'a> {
    /// The client.
    pub client: ReplicaId,
    /// The IP address that the client connects from.
    pub seen_ip: &'a str,
    /// The replication ID of the client's data.
    pub id: &'a [u8],
    /// The offset of the first byte that the client lacks.
    pub offset: i64,
    /// The newest feature in this server's data. The client's release may be unable to read it.
    pub newest_feature: Option<Feature>,
}

/// A full sync from the primary that begins.
#[derive(Debug)]
pub struct Reception {
    /// What has arrived, and what becomes of the old data.
    pub sync: repl::Reception,
    /// How the data file must be preserved before the sync replaces it, if at all. Report [`Event::StartFileKept`] afterwards.
    pub keeps: Option<Keep>,
    /// The copy of [`repl::Reception::to_keep`] would save so little that it must not stop the sync on a full disk.
    pub is_copy_dispensable: bool,
}

/// Why [`Action::Reload`] brings no data.
#[derive(Debug, thiserror::Error)]
pub enum ReloadError {
    /// The files do not load.
    #[error("{0}")]
    Files(aof::AofError),
    /// The files lack data that the server had.
    #[error("the files lack data that this server had. Check the disk")]
    Incomplete,
    /// An operator has taken the server out of its group meanwhile.
    #[error("this server has left its group")]
    HasLeft,
}

/// Why a replica does not become a primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PromoteError {
    /// The replica has dropped its data, and is receiving a full sync.
    Loading,
    /// The replica has dropped its data for a full sync that failed.
    DataMissing,
    /// The replica is in a commit quorum, and cannot campaign.
    Quorum(quorum::CommandError),
}

/// Why a client is not served as a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncError {
    /// Replication refuses the request.
    Refused(PsyncError),
    /// This server just started empty, and the replica has data.
    StartedEmpty,
    /// This server just started with less data than the replica has.
    StartedWithLess,
    /// This server has left its commit quorum during the handshake.
    LeftGroup,
    /// The operator has removed this server from its commit quorum.
    Removed,
}

impl fmt::Display for SyncError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Replicas of all products retry after NOMASTERLINK.
        match self {
            Self::Refused(error) => error.fmt(f),
            Self::StartedEmpty => {
                f.write_str("NOMASTERLINK This server has just started without data and you have some: ask again")
            }
            Self::StartedWithLess => {
                f.write_str("NOMASTERLINK This server has just started with less data than you have: ask again")
            }
            Self::Removed => {
                f.write_str("NOMASTERLINK This server has been removed from its group, and serves no data")
            }
            Self::LeftGroup => f.write_str("NOMASTERLINK This server has just left its commit quorum: ask again"),
        }
    }
}

impl std::error::Error for SyncError {}

/// The position that a replica's data must reach before the replica may serve a read that must not be stale.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadOffset {
    /// The history in which the offset counts.
    pub history: repl::ReplicationId,
    /// No client has been shown a later change.
    pub offset: u64,
    /// `offset` is the commit offset of a commit quorum.
    pub is_committed: bool,
}
