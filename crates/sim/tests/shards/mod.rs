//! Many random worlds of whole clusters.

pub mod conversions;
pub mod operators;
pub mod outsiders;
pub mod scenarios;

use sim::kinds;
use sim::quorum::Counts;
use sim::shards::{Plan, run};

/// How many seeds a plain `cargo test` runs.
const SEEDS: u64 = 40;

#[test]
fn random_clusters_with_data_hold() {
    kinds::must_hold("shards", 1..=SEEDS);
}

/// A check that is never made proves nothing.
#[test]
#[ignore = "runs in .ci/nightly"]
fn the_worlds_fail_over_move_keys_and_redirect_their_clients() {
    let mut all = Counts::default();
    for seed in 1..=100 {
        all += run(&Plan::from_seed(seed), false).expect("it holds").1;
    }
    eprintln!("{all:?}");
    assert!(all.writes >= 1500 && all.reads >= 1000 && all.promotions >= 40, "{all:?}");
    assert!(all.conversions >= 5 && all.missed_splits >= 1, "{all:?}");
    assert!(all.finished_scripts >= 5, "{all:?}");
    assert!(all.moved_replies >= 500 && all.ask_replies >= 5 && all.migrated_keys >= 5, "{all:?}");
    assert!(all.foundings >= 25 && all.elections >= 10 && all.recoveries >= 15 && all.handoffs >= 5, "{all:?}");
}

/// A replica wins an election while the operator removes it. The operator must not give its slot to the target of an
/// open move.
#[test]
fn the_slots_of_a_node_that_was_to_be_removed_have_an_owner() {
    kinds::must_hold("shards", 73_001_697..=73_001_697);
}
