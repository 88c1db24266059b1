//! Random worlds of sentinels with a `group-name`, whose addresses a second group reuses.

use sim::sentinel::phases::run;
use sim::sentinel::plan::Plan;

/// How many seeds a plain `cargo test` runs.
const SEEDS: u64 = 40;

#[test]
fn named_groups_stay_apart_and_recover() {
    sim::kinds::must_hold("strangers", 1..=SEEDS);
}

#[test]
fn sentinels_pass_over_a_replica_whose_data_a_broken_full_sync_has_taken() {
    assert!(run(&Plan::with_strangers(7157), false).is_ok());
}

#[test]
fn a_sentinel_whose_failover_is_undone_forgets_the_former_history_of_the_primary() {
    assert!(run(&Plan::with_strangers(31_000_236), false).is_ok());
}

/// Whether some seed fails with this violation.
fn is_found(violation: &str) -> bool {
    (1..=200).any(|seed| run(&Plan::with_strangers(seed), false).is_err_and(|found| found.what.contains(violation)))
}

#[test]
fn each_removed_comparison_of_names_is_found() {
    use sentinel::mutants::{Mutant, with};
    assert!(with(Mutant::WatchesAnyGroup, || is_found("another group's server gets")));
    assert!(with(Mutant::HearsAnyGroup, || is_found("takes another group's sentinel for its own")));
    assert!(repl::mutants::with(repl::mutants::Mutant::FollowsAnyGroup, || is_found("asks for another group's data")));
}
