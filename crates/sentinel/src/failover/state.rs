//! One failover that this sentinel leads or wants to lead. Other parts can only read it.

use crate::api::ClientId;
use crate::view::instance::InstanceId;

/// What a failover waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FailoverStep {
    WaitStart,
    SelectReplica,
    HandOver(HandOver),
    SendSlaveofNoOne,
    WaitPromotion,
    ReconfReplicas,
    UpdateConfig,
}

impl FailoverStep {
    /// `failover-state`; a handover is shown as the step that it leads to.
    pub fn name(self) -> &'static str {
        match self {
            FailoverStep::WaitStart => "wait_start",
            FailoverStep::SelectReplica => "select_slave",
            FailoverStep::HandOver(_) | FailoverStep::SendSlaveofNoOne => "send_slaveof_noone",
            FailoverStep::WaitPromotion => "wait_promotion",
            FailoverStep::ReconfReplicas => "reconf_slaves",
            FailoverStep::UpdateConfig => "update_config",
        }
    }

    /// Whether the step comes after the choice of a replica.
    pub(super) fn needs_replica(self) -> bool {
        !matches!(self, FailoverStep::WaitStart | FailoverStep::SelectReplica)
    }
}

/// What a handover waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HandOver {
    /// The primary's answer to `CLIENT PAUSE`.
    Pausing,
    /// A new connection to the primary, since the request was stuck behind a hello.
    Reconnecting,
    /// The replica's report that it has all that the primary has.
    CatchingUp,
    /// The primary's answer to `FAILOVER`.
    Accepting,
    /// The replica's report that it is a primary.
    Switching,
}

/// A failover that needs no agreement that the primary is down: a user has asked for it, or the servers have decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Manual {
    /// The primary hands over by its own `FAILOVER`.
    pub(super) coordinated: bool,
    /// The client that waits for the primary's answer to that.
    pub(super) client: Option<ClientId>,
    /// The failover has found no majority, and continues in an epoch that was drawn by chance.
    pub(super) has_random_epoch: bool,
    /// The failover only names the primary that a commit quorum has elected.
    pub(super) adopts: bool,
}

impl Manual {
    /// A plain `SENTINEL FAILOVER`.
    pub const FORCED: Self = Self { coordinated: false, client: None, has_random_epoch: false, adopts: false };
    pub(super) const ADOPTION: Self = Self { adopts: true, ..Self::FORCED };

    /// `SENTINEL FAILOVER … COORDINATED`.
    pub fn coordinated(client: ClientId) -> Self {
        Self { coordinated: true, client: Some(client), ..Self::FORCED }
    }
}

#[derive(Debug)]
pub(crate) struct Failover {
    pub(super) step: FailoverStep,
    /// The epoch of the election, and of the configuration that comes out of it.
    pub(super) epoch: u64,
    pub(super) started_at: u64,
    pub(super) step_since: u64,
    pub(super) manual: Option<Manual>,
    pub(super) promoted: Option<InstanceId>,
    /// Until when the old primary holds its writers back.
    pub(super) paused_until: Option<u64>,
    /// The old primary's offset during the pause, which the replica must reach.
    pub(super) end_offset: Option<u64>,
    pub(super) awaits_load: bool,
}

impl Failover {
    pub(super) fn new(epoch: u64, manual: Option<Manual>, now: u64) -> Self {
        Self {
            step: FailoverStep::WaitStart,
            epoch,
            started_at: now,
            step_since: now,
            manual,
            promoted: None,
            paused_until: None,
            end_offset: None,
            awaits_load: false,
        }
    }

    pub fn step(&self) -> FailoverStep {
        self.step
    }

    pub fn step_since(&self) -> u64 {
        self.step_since
    }

    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// The chosen replica.
    pub fn promoted(&self) -> Option<InstanceId> {
        self.promoted
    }

    /// The step, if this is the chosen replica.
    pub fn step_for(&self, replica: InstanceId) -> Option<FailoverStep> {
        (self.promoted == Some(replica)).then_some(self.step)
    }

    /// Whether the old primary loads its data, and refuses a new role until it has finished.
    pub fn awaits_load(&self) -> bool {
        self.awaits_load
    }

    /// Whether a user has asked for it.
    pub fn is_requested(&self) -> bool {
        self.manual.is_some_and(|manual| !manual.adopts)
    }

    pub(super) fn is_coordinated(&self) -> bool {
        self.manual.is_some_and(|manual| manual.coordinated)
    }

    /// The chosen replica, once it has reported its promotion.
    pub(super) fn replacement(&self) -> Option<InstanceId> {
        let is_promoted = matches!(self.step, FailoverStep::ReconfReplicas | FailoverStep::UpdateConfig);
        if is_promoted { self.promoted } else { None }
    }
}

/// The crashes that `SENTINEL SIMULATE-FAILURE` has asked for.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SimulatedCrashes {
    pub after_election: bool,
    pub after_promotion: bool,
}
