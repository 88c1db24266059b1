//! Groups whose replicas answer reads.

use relay::mutants::{Mutant, with};
use sim::kinds;
use sim::quorum::{Counts, Plan, run};

const SEEDS: u64 = 30;
/// How far the search for a fault goes.
const SEEDS_MAX: u64 = 10_000;

#[test]
fn histories_with_local_reads_are_linearizable() {
    kinds::must_hold("local-reads", 1..=SEEDS);
}

/// Slow work leaves many writes of this world without an answer, which the checker of histories must cope with.
#[test]
fn a_history_with_many_unanswered_writes_is_judged() {
    run(&Plan::for_local_reads(1252), false).unwrap();
}

/// A gate that relayed everything would pass too.
#[test]
#[ignore = "runs in .ci/nightly"]
fn replicas_answer_reads_and_hold_some() {
    let mut all = Counts::default();
    for seed in 1..=30 {
        all += run(&Plan::for_local_reads(seed), false).expect("it holds").1;
    }
    assert!(all.local_reads >= 3000 && all.held_reads >= 100, "{all:?}");
}

/// Some seed must give a history that is not linearizable under the fault, and hold without it. The search begins with the seed that found
/// it last.
#[track_caller]
fn assert_found(fault: Mutant, first: u64) {
    let verdict = |seed| run(&Plan::without_procedures(seed).with_local_reads(), false);
    let shows = |seed: &u64| with(fault, || verdict(*seed)).is_err_and(|found| found.what.contains("not linearizable"));
    let seed = (first..first + SEEDS_MAX).find(shows).unwrap_or_else(|| panic!("no seed finds {fault:?}"));
    eprintln!("{fault:?}: seed {seed}");
    assert!(verdict(seed).is_ok(), "seed {seed} fails without {fault:?}");
}

#[test]
fn a_read_that_does_not_wait_for_the_stream_is_found() {
    assert_found(Mutant::ReadsWithoutWait, 8);
}

#[test]
fn a_read_that_takes_an_earlier_answer_is_found() {
    assert_found(Mutant::ReadsReuseAnswer, 5604);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_read_of_an_uncommitted_value_is_found() {
    assert_found(Mutant::ReadsShowUncommitted, 2056);
}
