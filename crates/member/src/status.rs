//! What a server is at this moment, and what it does with a write. This is the only place that decides it.

use crate::context::Context;
use crate::quorum::Quorum;
use crate::restart::Restart;
use crate::stop::Stop;
use aof::Aof;
use repl::mutants::{Mutant, breaks};
use repl::{Link, OldData, Stage};

/// The state that the engine must follow before it runs another command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Status {
    /// Primary or replica.
    pub role: Role,
    /// Whether the data is loaded, and if not, why.
    pub loading: Loading,
    /// Changes go into the replication log.
    pub records: bool,
    /// Another server may read the log, so it gets Pub/Sub messages too.
    pub is_shared: bool,
    /// There is an append-only file, which also wants the changes that stay out of the log.
    pub appends: bool,
    /// The append-only file holds all data.
    pub aof_is_complete: bool,
    /// Replies wait for a commit quorum, so the gate wants to know of expiry and eviction.
    pub leads_quorum: bool,
    /// The epoch of that quorum.
    pub led_epoch: Option<u64>,
    /// The server has yet to found its commit quorum. It still accepts changes to users, since its voters may need those users to log in.
    pub awaits_founding: bool,
    /// Sentinels may take this server for the primary, and should count it as down.
    pub fails_sentinel_pings: bool,
    /// `quorum-voters`, which follows the group's record.
    pub quorum_voters: u8,
    /// `quorum-group`: the name of the server's commit quorum.
    pub quorum_group: Option<u64>,
    /// One bit for each [`Reason`] that applies.
    reasons: u32,
}

/// Whose writes a server takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The server takes writes from clients.
    Primary,
    /// The server takes writes from its primary.
    Replica {
        /// The number of the current attempt to follow the primary. It also changes when the server follows another primary.
        attempt: u64,
    },
}

/// Whether the data is loaded, and if not, why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loading {
    /// The data is loaded.
    No,
    /// The data files are being read, at startup or for a rollback.
    Files,
    /// The files are read, and only the sentinels' answers are missing.
    AwaitingSentinels,
    /// A full sync is being received. The field says what happens to the old data meanwhile.
    FullSync(OldData),
    /// The data was dropped for a full sync that failed.
    Missing,
}

impl Loading {
    /// Whether the databases are empty because their data is still to come. They must not be saved then.
    pub fn awaits_data(self) -> bool {
        match self {
            Self::Files | Self::AwaitingSentinels | Self::FullSync(OldData::Dropped) | Self::Missing => true,
            Self::No | Self::FullSync(OldData::Hidden | OldData::Kept | OldData::Served | OldData::Absent) => false,
        }
    }

    /// Whether clients get `LOADING`.
    pub fn hides_data(self) -> bool {
        self.awaits_data() || self == Self::FullSync(OldData::Hidden)
    }

    pub(crate) fn of(cx: &Context, restart: &Restart) -> Self {
        let is_missing = cx.node.lineage().is_missing();
        restart.loading().unwrap_or_else(|| match cx.node.link().and_then(Link::receiving) {
            Some(old_data) => Self::FullSync(if is_missing { OldData::Dropped } else { old_data }),
            None if cx.node.is_reloading() => Self::Files,
            None if is_missing => Self::Missing,
            None => Self::No,
        })
    }
}

/// What happens to a client's write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Writes {
    /// It runs.
    Accept,
    /// It waits.
    Hold(Reason),
    /// It gets an error.
    Refuse(Reason),
}

/// Why a write does not run. Several reasons can apply at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The data is not there.
    Loading,
    /// The server is or was the primary of a commit quorum, and cannot commit. Reads are refused too, and nothing expires.
    NoQuorum,
    /// With `NoQuorum`: the server runs without cluster mode, and its group is one of several shards.
    Unconverted,
    /// The operator has removed the server from its commit quorum. Reads are refused too.
    Removed,
    /// The server is a read-only replica.
    ReadOnly,
    /// The link is down, and `replica-serve-stale-data` is off. Reads are refused too.
    StaleData,
    /// The append-only file cannot be written.
    AofFailed,
    /// The last background save failed.
    SaveFailed,
    /// The server has restarted or stalled, and a replica may have more data or may have been promoted.
    Fenced,
    /// The server leads a commit quorum in which no majority can store writes. Nothing expires.
    NoStorage,
    /// Fewer replicas are in step than `min-replicas-to-write`.
    TooFewReplicas,
    /// The server is handing its role over.
    Handover,
    /// The server has stalled, and checks that its replicas still follow it.
    LeadershipCheck,
    /// The primary of a commit quorum has not run for a while, and waits until a majority confirms it. Reads wait too.
    Waking,
    /// The server is stopping.
    Shutdown,
    /// A replica is about to be cut off for being too far behind, or voters must return over a full link.
    Backpressure,
    /// With `AofFailed` or `SaveFailed`: another voter is about to take over. Sessions with receipts wait for that, and
    /// all other clients are refused.
    AwaitsSuccessor,
}

impl Reason {
    const REFUSING: [Self; 10] = [
        Self::Loading,
        Self::Removed,
        Self::NoQuorum,
        Self::ReadOnly,
        Self::StaleData,
        Self::AofFailed,
        Self::SaveFailed,
        Self::Fenced,
        Self::NoStorage,
        Self::TooFewReplicas,
    ];
    const HOLDING: [Self; 5] =
        [Self::Handover, Self::LeadershipCheck, Self::Waking, Self::Shutdown, Self::Backpressure];

    const fn bit_if(self, applies: bool) -> u32 {
        (applies as u32) << self as u32
    }
}

impl Status {
    pub(crate) fn of(
        now_ms: i64,
        cx: &Context,
        aof: &Aof,
        quorum: &Quorum,
        restart: &Restart,
        stop: &Stop,
        is_slowed: bool,
    ) -> Self {
        let Context { node, settings, .. } = cx;
        let is_replica = node.is_replica();
        let loading = Loading::of(cx, restart);
        let has_too_few = || node.replicas().good(now_ms, settings.min_replicas_lag_s) < settings.min_replicas;
        let lacks_quorum = quorum.role_state.lacks_quorum(cx) && !loading.hides_data();
        let is_unconverted = quorum.role_state.local.is_unconverted(cx) && !breaks(Mutant::QuorumReadsUnconverted);
        let cannot_store = aof.failure().is_some() || cx.save_stops_writes();

        let reasons = Reason::Loading.bit_if(loading.hides_data())
            | Reason::NoQuorum.bit_if(lacks_quorum || is_unconverted)
            | Reason::Unconverted.bit_if(is_unconverted)
            | Reason::Removed.bit_if(quorum.role_state.withholds_data())
            | Reason::ReadOnly.bit_if(is_replica && settings.replica_read_only)
            | Reason::StaleData.bit_if(is_replica && !node.is_linked() && !settings.replica_serves_stale_data)
            | Reason::AofFailed.bit_if(aof.failure().is_some())
            | Reason::SaveFailed.bit_if(cx.save_stops_writes())
            | Reason::Fenced.bit_if(!is_replica && restart.is_fenced())
            | Reason::NoStorage.bit_if(quorum.role_state.lacks_storage())
            | Reason::TooFewReplicas.bit_if(!is_replica && settings.min_replicas > 0 && has_too_few())
            | Reason::Handover.bit_if(node.failover_stage() != Stage::None || node.is_paused_by_cluster())
            | Reason::LeadershipCheck.bit_if(restart.checks_leadership())
            | Reason::Waking.bit_if(quorum.role_state.is_waking() && !breaks(Mutant::QuorumWritesAfterGap))
            | Reason::Shutdown.bit_if(node.stop_holds_writes() || stop.holds_writes())
            | Reason::Backpressure.bit_if(is_slowed || quorum.holds_writes())
            | Reason::AwaitsSuccessor.bit_if(cannot_store && !lacks_quorum && quorum.role_state.expects_successor());

        Self {
            role: if is_replica { Role::Replica { attempt: node.attempt() } } else { Role::Primary },
            loading,
            records: node.lineage().is_recording(),
            is_shared: node.is_shared(),
            appends: aof.is_on(),
            aof_is_complete: aof.is_healthy(),
            leads_quorum: quorum.role_state.leads(),
            led_epoch: quorum.role_state.leads().then(|| quorum.role_state.local.identity.highest_epoch()),
            awaits_founding: quorum.role_state.awaits_founding(cx),
            fails_sentinel_pings: lacks_quorum && node.primary().is_none() && !quorum.role_state.is_warming_up(),
            quorum_voters: quorum.role_state.size(),
            quorum_group: quorum.role_state.local.affiliation.group().map(|group| group.0),
            reasons,
        }
    }

    /// Whether this reason applies.
    pub fn has(&self, reason: Reason) -> bool {
        self.reasons & reason.bit_if(true) != 0
    }

    /// Whether this server accepts sessions of `primary-port`: it is the primary, has its data and is sure of its role.
    pub fn takes_sessions(&self) -> bool {
        let obstacles = [Reason::Loading, Reason::NoQuorum, Reason::Fenced];
        self.role == Role::Primary && !obstacles.into_iter().any(|reason| self.has(reason))
    }

    /// What happens to a client's write, with the first reason.
    pub fn writes(&self) -> Writes {
        let refusal = Reason::REFUSING.into_iter().find(|reason| self.has(*reason));
        refusal.map(Writes::Refuse).or(self.hold().map(Writes::Hold)).unwrap_or(Writes::Accept)
    }

    /// Rule 67: whether reads of the data wait too. A slow one would make the next gap.
    pub fn holds_reads(&self) -> bool {
        self.has(Reason::Waking) && !breaks(Mutant::QuorumReadsAfterGap)
    }

    /// The first reason why the stream must not grow. It also stops expiry and `PUBLISH`, whether or not writes are refused.
    pub fn hold(&self) -> Option<Reason> {
        Reason::HOLDING.into_iter().find(|reason| self.has(*reason))
    }
}
