//! Handing the primary's role to a replica, and stopping, both without losing a write.
//!
//! ```text
//!   None ─► WaitForSync ─────────────► InProgress ─────────────► None, as a replica
//!           writes wait, the replica    we follow the target and
//!           reads to the stream's end   send PSYNC id offset FAILOVER
//!               │ time-out or ABORT         │ refused or ABORT
//!               └──────► None ◄─────────────┘  as the primary that we were
//! ```
//! While writes wait, the stream grows only by requests for acknowledgements, so a replica that has acknowledged the stream's end has
//! everything. The target becomes a primary when it gets this server's `PSYNC`. The two histories join at that offset, so no server needs a
//! full sync.
//!
//! If the operator names no target, `replica-priority` decides, as it does for sentinels: the lowest value first, and 0 never. A replica
//! that has caught up waits only briefly for a preferred replica that lags. If the chosen replica refuses or cannot be reached within a
//! second, the next replica is asked. The primary takes its role back only after the last replica has failed.
//!
//! If the connection is lost before the answer arrives, the target may or may not have become the primary. Redis takes its role back then,
//! which can leave two primaries. Rekindle asks the target again: a target that has taken over answers that it is a primary, and this
//! server then follows it.
//!
//! A server that stops hands over first, if the stop asks for that, and then waits until its replicas have everything.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

/// The stage of a failover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Stage {
    /// No failover is under way.
    #[default]
    None,
    /// The primary waits for a replica to reach the end of the stream.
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

/// The failover that is under way, if any.
#[derive(Debug, Default)]
pub(crate) struct Failover {
    pub stage: Stage,
    /// The replica that is to take over. If the operator named none, this is `None` until a replica has caught up.
    pub target: Option<(String, u16)>,
    /// The operator has named the target: nobody else takes over.
    pub is_named: bool,
    /// Until this time, a replica that has caught up waits for a replica with a better priority.
    pub prefer_until_ms: i64,
    /// From this time on, a target that could not be asked yet gives way to another replica.
    pub reach_until_ms: i64,
    /// The replicas that could not take over, and are not chosen again.
    pub passed_over: Vec<(String, u16)>,
    /// When the wait for a replica to catch up ends.
    pub deadline_ms: Option<i64>,
    /// At the deadline the target takes over, whether or not it has caught up.
    pub force: bool,
    /// The attempt in which the target was first told to take over. The target may have done so even if no answer came.
    pub asked_in: Option<u64>,
}

/// What `FAILOVER` asks for.
#[derive(Clone, Debug, Default)]
pub struct FailoverRequest {
    /// The replica that is to take over. With `None` the replicas' priorities decide.
    pub target: Option<(String, i64)>,
    /// The time limit in milliseconds, if there is one.
    pub timeout_ms: Option<i64>,
    /// When the time is up, the target takes over whether or not it has caught up.
    pub force: bool,
}

/// Why `FAILOVER` is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailoverError {
    /// There is no failover to abort.
    NoneToAbort,
    /// Another failover is under way.
    InProgress,
    /// This server is a replica.
    IsReplica,
    /// This server has no replicas.
    NoReplicas,
    /// No target is named, and all replicas have the priority 0.
    NoCandidates,
    /// `FORCE` without a target or a time limit.
    ForceAlone,
    /// No replica of this server has the target's address.
    UnknownTarget,
    /// The target has not finished its full sync.
    TargetNotOnline,
    /// The target is not a member of this server's commit quorum.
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
    /// When the stop gives up waiting for the replicas.
    pub deadline_ms: i64,
    /// A replica is to take over first.
    pub hand_over: bool,
    /// Replicas are given time to catch up.
    pub wait: bool,
    /// The stop does not wait for a change that is under way, such as a running script.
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
        /// When the stop gives up waiting for the demotion.
        until_ms: i64,
    },
    /// A replica has confirmed that it has taken over.
    TakenOver,
    /// The handover has been reported to the caller. The server lingers, so that sentinels and paused writers learn that it is a replica
    /// before their connections close.
    HandedOver {
        /// When the lingering ends.
        until_ms: i64,
    },
    /// The stop waits for the replicas to reach the end of the stream.
    CatchUp,
}

/// What a server that stops does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopAdvice {
    /// Wait: ask again with the next tick.
    Wait,
    /// A replica has taken over. This advice is given once; keep waiting afterwards.
    HandedOver,
    /// Save and exit.
    Go,
}
