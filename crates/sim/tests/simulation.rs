//! Many random worlds of sentinels.

use sim::kinds;
use sim::sentinel::plan::Plan;

/// How many seeds a plain `cargo test` runs. `.ci/nightly` runs more.
const SEEDS: u64 = 40;

#[test]
fn random_worlds_hold() {
    kinds::must_hold("sentinels", 1..=SEEDS);
}

/// A restored primary lacks a replica's writes, and crashes once more before it is replaced.
#[test]
fn a_primary_that_was_found_behind_still_counts_as_such_after_a_quick_restart() {
    kinds::must_hold("sentinels", 78_008_321..=78_008_321);
}

#[test]
fn a_replica_s_report_counts_although_it_copies_the_primary_while_that_is_on_its_way() {
    sim::sentinel::phases::run(&Plan::from_seed(9738), false).unwrap();
}

#[test]
fn a_restarted_sentinel_takes_no_empty_server_for_the_successor_of_its_primary() {
    sim::sentinel::phases::run(&Plan::from_seed(15710), false).unwrap();
}

#[test]
fn a_replica_that_was_loading_at_its_last_report_is_no_better_choice() {
    sim::sentinel::phases::run(&Plan::from_seed(17601), false).unwrap();
}
