//! Moves key by key, with the tools of Redis and Valkey and by hand.

use super::SEEDS;
use super::scenarios::Verdict;
use sim::cluster::ReshardPlan;
use sim::explore::Explored;
use sim::kinds;

/// How far the search for a planted fault goes.
const SEEDS_MAX: u64 = 300;

#[test]
fn random_reshards_hold() {
    kinds::must_hold("reshards", 1..=SEEDS);
}

/// Only `reshard` and `fix` run, and no machine fails.
pub fn tools_lose_no_key() -> Verdict {
    (1..=SEEDS_MAX).try_for_each(|seed| ReshardPlan::with_tools_only(seed).run(false).map(drop))
}

pub fn operators_revive_no_key() -> Verdict {
    (1..=SEEDS_MAX).try_for_each(|seed| ReshardPlan::from_seed(seed).run(false).map(drop))
}

/// The source loses its last slot, follows the target, and crashes before its file is saved. Then `fix` runs.
#[test]
fn a_crash_of_a_former_source_holds() -> Verdict {
    a_former_source_that_crashes_as_a_new_replica_revives_no_key()
}

pub fn a_former_source_that_crashes_as_a_new_replica_revives_no_key() -> Verdict {
    // About one in 300 sets of delays has the crash before the save.
    ReshardPlan::from_seed(8_441_432).with_delays_of(322).run(false).map(drop)
}
