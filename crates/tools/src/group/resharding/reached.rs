//! What the steps of an addition or a removal report to the state machine.

use crate::group::moves::balance::Transfer;
use crate::group::moves::moving::NextJob;

/// What a step has reached.
#[derive(Debug)]
pub enum Reached {
    /// The next step, and nothing that the operator needs to know.
    Next,
    /// No server of an earlier shard is left on the machines.
    Cleared,
    /// The operator has to start the new servers.
    NeedsServers,
    /// The new servers are running.
    ServersRun,
    /// The new servers are a commit quorum.
    Founded,
    /// The shard's servers have met the cluster.
    Met,
    /// This job is next.
    Planned(Box<NextJob>),
    /// The slots of this job have moved.
    Moved(Box<Transfer>),
    /// The other shards have all slots.
    Emptied,
    /// The servers need no further step.
    End,
}
