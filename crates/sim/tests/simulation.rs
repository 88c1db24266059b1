//! Many random worlds of sentinels. `SIM_SEEDS=n` runs n of them, from seed `SIM_FIRST` on; `SIM_SEED=s` runs one and shows it.

use sim::explore;
use sim::sentinel::plan::Plan;

/// How many seeds a plain `cargo test` runs. `.ci/nightly` runs more.
const SEEDS: u64 = 40;

#[test]
fn random_worlds_hold() {
    explore::seeds_must_hold::<Plan>(SEEDS);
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

/// Prints a world and what happens in it.
#[test]
fn one_seed() {
    explore::show_seed::<Plan>();
}
