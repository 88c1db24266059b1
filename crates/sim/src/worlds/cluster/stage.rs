//! What the drills and the directed scenarios expect of a cluster.

use super::World;
use crate::Violation;

/// The result of a step.
pub type Verdict = Result<(), Violation>;

/// The node timeout of these clusters.
pub const TIMEOUT: u64 = 2000;

/// Fails unless `holds`. `what` names the expectation.
pub fn require(world: &World, holds: bool, what: &str) -> Verdict {
    if holds { Ok(()) } else { Err(Violation { at: world.now, what: format!("it is not so that {what}") }) }
}

/// Runs the world until something holds, for at most `limit` milliseconds.
pub fn within(world: &mut World, limit: u64, what: &str, holds: impl FnMut(&World) -> bool) -> Verdict {
    let holds = world.run_until(limit, holds)?;
    require(world, holds, what)
}

/// Runs the world until this machine takes writes.
pub fn takes_over(world: &mut World, machine: usize, limit: u64) -> Verdict {
    within(world, limit, "the replica takes writes", |world| world.machines[machine].takes_writes())
}
