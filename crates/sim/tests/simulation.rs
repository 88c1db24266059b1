//! Many random worlds of sentinels. `SIM_SEEDS=n` runs n of them, from seed `SIM_FIRST` on; `SIM_SEED=s` runs one and shows it.

use sim::explore;
use sim::plan::Plan;

/// How many seeds a plain `cargo test` runs; CI runs 20,000.
const SEEDS: u64 = 40;

#[test]
fn random_worlds_hold() {
    explore::seeds_must_hold::<Plan>(SEEDS);
}

/// Prints a world and what happens in it.
#[test]
fn one_seed() {
    explore::show_seed::<Plan>();
}
