//! The archive's tests: the simulator with its planted faults, and the format.
#![allow(clippy::result_large_err, reason = "an error ends the test")]

mod checker;
mod format;
mod network;
mod process;
mod source;
mod store;
mod watch;
mod world;

use archive::mutants::{self, Mutant};
use std::panic::{AssertUnwindSafe, catch_unwind};
use world::{Seen, World};

fn variable(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap())
}

#[test]
fn random_archives_restore_every_moment_that_they_offer() {
    let (first, count) = (variable("ARCHIVE_FIRST", 1), variable("ARCHIVE_SEEDS", 20));
    let mut seen = Seen::default();
    for seed in first..first + count {
        let outcome = catch_unwind(AssertUnwindSafe(|| World::new(seed).run(&mut seen)));
        assert!(matches!(outcome, Ok(Ok(()))), "ARCHIVE_FIRST={seed} ARCHIVE_SEEDS=1: {outcome:?}");
    }
    println!("{seen:?}");
    for what in [
        "restore",
        "before",
        "merged",
        "expired",
        "fork",
        "full sync",
        "spool full",
        "ambiguous",
        "two shares",
        "full store",
        "clock step",
        "stranger",
        "data loss",
        "overlap",
        "promotion",
        "forced copy",
        "abandoned",
        "misdated run",
    ] {
        assert!(count < 20 || seen.count(what) > 0, "no world has had this: {what}");
    }
}

#[test]
fn worlds_that_have_found_faults_in_cuts_and_retention_hold() {
    for seed in [637, 873, 884, 1287, 1383, 1472, 1892, 2908, 3257] {
        World::plain(seed).run(&mut Seen::default()).unwrap();
    }
}

/// Whether some world fails when `planted` runs it.
fn is_found(fault: &dyn std::fmt::Debug, planted: impl Fn(&dyn Fn() -> bool) -> bool) -> bool {
    let holds = |seed: u64| matches!(catch_unwind(|| World::new(seed).run(&mut Seen::default())), Ok(Ok(())));
    let seed = (1..1000).find(|seed| !planted(&|| holds(*seed)));
    println!("{fault:?} => {seed:?}");
    // A world that fails anyway shows nothing.
    seed.is_some_and(holds)
}

#[test]
fn worlds_that_have_found_faults_with_strangers_copies_and_lost_data_hold() {
    for seed in [100, 135, 154, 285, 376, 492, 582] {
        World::in_one_site(seed).run(&mut Seen::default()).unwrap();
    }
}

#[test]
fn worlds_that_have_found_faults_after_a_misdated_run_hold() {
    for seed in [66, 293, 324, 405] {
        World::new(seed).run(&mut Seen::default()).unwrap();
    }
}

#[test]
fn every_planted_fault_is_found() {
    let is_missed = |mutant: &Mutant| !is_found(mutant, |run| mutants::with(*mutant, run));
    assert_eq!(Mutant::ALL.into_iter().filter(is_missed).collect::<Vec<_>>(), []);
}

#[test]
fn every_planted_fault_in_the_choice_of_the_server_is_found() {
    for mutant in client::mutants::Mutant::ALL {
        assert!(is_found(&mutant, |run| client::mutants::with(mutant, run)), "{mutant:?}");
    }
}
