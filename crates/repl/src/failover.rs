//! Handing the role of primary to a replica without losing a write, and stopping without losing one.
//!
//! ```text
//!   None ─► WaitForSync ─────────────► InProgress ─────────────► None, as a replica
//!           writes wait, the replica    we follow the target and
//!           reads to the stream's end   send PSYNC id offset FAILOVER
//!               │ time-out or ABORT         │ refused or ABORT
//!               └──────► None ◄─────────────┘  as the primary that we were
//! ```
//! While writes wait the stream grows by nothing but requests for acknowledgements, so a replica that has acknowledged its end has
//! everything. The target becomes a primary when it gets our `PSYNC`; the two histories join there, and nobody needs a copy.
//!
//! Where the operator names no target, the replicas' priorities choose, as they do for sentinels: the lowest first, 0 never. A replica that
//! has everything does not wait for long for a preferred one that is late. If the chosen one cannot be reached within a second or refuses,
//! the next one is asked, and only after the last one the primary takes its role back.
//!
//! Where the connection is lost before the answer comes the target may be the primary or not. Redis takes its role back then, and there may
//! be two. Here the target is asked once more: one that has taken over says that it is a primary, and is followed as such.
//!
//! A server that stops hands over first, where that is asked for, then waits until its replicas have everything.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

/// How far a fail-over is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Stage {
    /// There is none.
    #[default]
    None,
    /// A replica is to reach the end of the stream.
    WaitForSync,
    /// The target is told to take over.
    InProgress,
}

impl Stage {
    /// As `INFO` names it.
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "no-failover",
            Self::WaitForSync => "waiting-for-sync",
            Self::InProgress => "failover-in-progress",
        }
    }
}

/// The fail-over that is under way, if any.
#[derive(Debug, Default)]
pub(crate) struct Failover {
    pub stage: Stage,
    /// Who is to take over; nobody in particular until one has caught up.
    pub target: Option<(String, u16)>,
    /// The operator has named the target: nobody else takes over.
    pub is_named: bool,
    /// Until then a replica that has everything waits for one with a better priority.
    pub prefer_until_ms: i64,
    /// From then on a target that has not been asked gives way to another replica.
    pub reach_until_ms: i64,
    /// Who could not take over, of those that were chosen.
    pub passed_over: Vec<(String, u16)>,
    /// When waiting ends.
    pub deadline_ms: Option<i64>,
    /// At that time the target takes over whether it has everything or not.
    pub force: bool,
    /// The attempt in which the target was first told to take over. It may have done so though no answer came.
    pub asked_in: Option<u64>,
}

/// What `FAILOVER` asks for.
#[derive(Clone, Debug, Default)]
pub struct FailoverRequest {
    /// Who is to take over; nothing: the replicas' priorities decide.
    pub target: Option<(String, i64)>,
    /// How long it may take, milliseconds; nothing: for ever.
    pub timeout_ms: Option<i64>,
    /// After that time the target takes over whether it has everything or not.
    pub force: bool,
}

/// Why a fail-over does not begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailoverError {
    /// There is none to abort.
    NoneToAbort,
    /// Another one is under way.
    InProgress,
    /// We are a replica.
    IsReplica,
    /// We have no replica.
    NoReplicas,
    /// No target is named, and all replicas have the priority 0.
    NoCandidates,
    /// `FORCE` without a target or a time limit.
    ForceAlone,
    /// No replica of ours has that address.
    UnknownTarget,
    /// The target has not all data yet.
    TargetNotOnline,
    /// The target is not a member of our commit quorum.
    TargetNotMember,
}

impl fmt::Display for FailoverError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoneToAbort => "No failover in progress.",
            Self::InProgress => "FAILOVER already in progress.",
            Self::IsReplica => "FAILOVER is not valid when server is a replica.",
            Self::NoReplicas => "FAILOVER requires connected replicas.",
            Self::NoCandidates => {
                "FAILOVER without a target requires a replica whose replica-priority is not 0: name one by TO"
            }
            Self::ForceAlone => "FAILOVER with force option requires both a timeout and target HOST and IP.",
            Self::UnknownTarget => "FAILOVER target HOST and PORT is not a replica.",
            Self::TargetNotOnline => "FAILOVER target replica is not online.",
            Self::TargetNotMember => "FAILOVER target replica is not a member of the commit quorum.",
        })
    }
}

impl core::error::Error for FailoverError {}

/// How a stop deals with replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StopPlan {
    /// When it goes on without them.
    pub deadline_ms: i64,
    /// A replica is to take over first.
    pub hand_over: bool,
    /// Replicas are given time to catch up.
    pub wait: bool,
    /// A change that is under way is given up: nobody waits for its end.
    pub abandons_change: bool,
}

/// A stop that waits for replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stop {
    pub plan: StopPlan,
    pub step: StopStep,
}

/// What a stop waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StopStep {
    /// A replica is to take over.
    HandOver,
    /// A replica was asked to take over by the cluster's own failover.
    AwaitsDemotion {
        /// When the stop continues without that.
        until_ms: i64,
    },
    /// One has confirmed that it did.
    TakenOver,
    /// That was told. Those whose writes waited, and sentinels, hear that this is a replica now before their connections end.
    HandedOver {
        /// When they have had the time.
        until_ms: i64,
    },
    /// Replicas are to reach the end.
    CatchUp,
}

/// What a server that stops does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopAdvice {
    /// Wait: ask again with the next tick.
    Wait,
    /// A replica has taken over. Told once; then wait.
    HandedOver,
    /// Save and end.
    Go,
}
