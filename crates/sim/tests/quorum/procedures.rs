//! The manual's procedures and a stranger's arrival, at random moments.

use super::stage::Verdict;
use repl::mutants::{self, Mutant};
use sim::quorum::staged::procedures::{a_stranger_takes_an_address, force_after_a_lost_majority};

const SEEDS: u64 = 50;

fn must_find(mutant: Mutant, procedure: fn(u64, bool) -> Verdict<u64>, words: &str) {
    let is_found = |seed| procedure(seed, false).is_err_and(|violation| violation.what.contains(words));
    assert!(mutants::with(mutant, || (1..=SEEDS).any(is_found)), "{mutant:?}");
}

#[test]
fn force_and_a_stranger_at_any_moment_erase_no_data() {
    sim::kinds::must_hold("procedures", 1..=SEEDS);
}

#[test]
fn a_force_that_erases_the_last_copy_is_found() {
    must_find(Mutant::QuorumForcesPastLoading, force_after_a_lost_majority, "is erased");
}

#[test]
fn a_group_that_erases_a_stranger_is_found() {
    must_find(Mutant::QuorumClaimsStranger, a_stranger_takes_an_address, "is erased");
}
