//! Cluster mode in simulated worlds. `CLUSTER_SEEDS=n` runs n of them, from seed `CLUSTER_FIRST` on; `CLUSTER_SEED=s` runs one and shows it.

mod mutants;
mod scenarios;

use sim::cluster::Plan;
use sim::explore;

/// How many seeds a plain `cargo test` runs.
const SEEDS: u64 = 150;

#[test]
fn seeds_of_past_bugs_hold() {
    explore::past_bugs_must_hold::<Plan>(include_str!("past_bugs.txt"));
}

#[test]
fn random_clusters_hold() {
    explore::seeds_must_hold::<Plan>(SEEDS);
}

/// Prints a world and what happens in it.
#[test]
fn one_seed() {
    explore::show_seed::<Plan>();
}
