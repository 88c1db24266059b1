//! Groups whose replicas answer reads. `LOCAL_SEEDS=n` runs n worlds, from seed `LOCAL_FIRST` on; `LOCAL_SEED=s` shows one.

use relay::mutants::{Mutant, with};
use sim::Violation;
use sim::explore::{self, Explored, Outcome};
use sim::quorum::{Counts, Plan, run};

const SEEDS: u64 = 30;
/// How far the search for a fault goes.
const SEEDS_MAX: u64 = 10_000;

#[derive(Clone, Debug)]
struct LocalPlan(Plan);

impl Explored for LocalPlan {
    const TEST: &'static str = "quorum::local_reads";
    const VARIABLES: &'static str = "LOCAL";
    const SIMPLER: &'static [fn(&mut Self)] = &[];

    fn from_seed(seed: u64) -> Self {
        Self(Plan::from_seed(seed).with_local_reads())
    }

    fn seed(&self) -> u64 {
        self.0.seed
    }

    fn run(&self, verbose: bool) -> Result<Outcome, Violation> {
        Explored::run(&self.0, verbose)
    }

    fn faults(&self) -> usize {
        self.0.faults()
    }

    fn leave_out(&mut self, fault: usize) {
        self.0.leave_out(fault);
    }
}

#[test]
fn histories_with_local_reads_are_linearizable() {
    explore::seeds_must_hold::<LocalPlan>(SEEDS);
}

/// Slow work leaves many writes of this world without an answer, which the checker of histories must cope with.
#[test]
fn a_history_with_many_unanswered_writes_is_judged() {
    run(&LocalPlan::from_seed(1252).0, false).unwrap();
}

#[test]
fn one_seed() {
    explore::show_seed::<LocalPlan>();
}

/// A gate that relayed everything would pass too.
#[test]
#[ignore = "runs in .ci/nightly"]
fn replicas_answer_reads_and_hold_some() {
    let mut all = Counts::default();
    for seed in 1..=30 {
        all += run(&LocalPlan::from_seed(seed).0, false).expect("it holds").1;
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
