//! The manual's procedures and a stranger's arrival, at random moments. `PROCEDURE_SEEDS=n` runs n seeds of each, from
//! `PROCEDURE_FIRST` on.

use super::stage::Verdict;
use repl::mutants::{self, Mutant};
use sim::quorum::staged::procedures::{a_stranger_takes_an_address, force_after_a_lost_majority};

const SEEDS: u64 = 50;

fn must_hold(procedure: fn(u64) -> Verdict) {
    let number = |name: &str, default: u64| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let first = number("PROCEDURE_FIRST", 1);
    for seed in first..first + number("PROCEDURE_SEEDS", SEEDS) {
        let verdict = std::panic::catch_unwind(|| procedure(seed));
        assert!(matches!(verdict, Ok(Ok(()))), "seed {seed}: {verdict:?}");
    }
}

fn must_find(mutant: Mutant, procedure: fn(u64) -> Verdict, words: &str) {
    let is_found = |seed| procedure(seed).is_err_and(|violation| violation.what.contains(words));
    assert!(mutants::with(mutant, || (1..=SEEDS).any(is_found)), "{mutant:?}");
}

#[test]
fn force_at_any_moment_keeps_the_last_copy() {
    must_hold(force_after_a_lost_majority);
    must_find(Mutant::QuorumForcesPastLoading, force_after_a_lost_majority, "is erased");
}

#[test]
fn a_stranger_that_arrives_at_any_moment_and_the_group_both_keep_their_data() {
    must_hold(a_stranger_takes_an_address);
    must_find(Mutant::QuorumClaimsStranger, a_stranger_takes_an_address, "is erased");
}
