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
