//! Handing over the primary's role, and stopping. `failover.rs` has the overview.

pub mod failover;
pub mod stop;
pub mod takeover;

use crate::context::Context;
use crate::primary::PrimarySide;
use crate::replica::ReplicaSide;

/// The parts that a handover acts on. It chooses among this server's replicas, and then follows one of them.
pub struct Sides<'a> {
    pub cx: &'a mut Context,
    pub as_primary: &'a mut PrimarySide,
    pub as_replica: &'a mut ReplicaSide,
}
