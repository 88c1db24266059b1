//! The checks of shared users and options can fail: a seed shows each planted fault. The random worlds themselves run those checks.

use sim::sharing::Planted;
use sim::{Violation, quorum, replication};

/// How far the search for a fault goes.
const SEEDS_MAX: u64 = 2000;
const DIFFERS: &str = "ends with other users or settings";
const UNDONE: &str = "is undone";

/// Some seed must fail with these words under the fault, and hold without it. The search begins with the seed that found it last.
#[track_caller]
fn assert_found(planted: Planted, words: &str, first: u64, run: impl Fn(u64, Option<Planted>) -> Option<Violation>) {
    let shows = |seed: &u64| run(*seed, Some(planted)).is_some_and(|violation| violation.what.contains(words));
    let seed =
        (first..first + SEEDS_MAX).find(shows).unwrap_or_else(|| panic!("no seed finds {planted:?} by {words:?}"));
    eprintln!("{planted:?}: seed {seed}: {words}");
    assert!(run(seed, None).is_none(), "seed {seed} fails without {planted:?}");
}

#[test]
fn the_world_of_replication_finds_a_lost_table_and_a_skipped_record() {
    let run = |seed, planted| {
        replication::run(&replication::Plan { planted, ..replication::Plan::from_seed(seed) }, false).err()
    };
    assert_found(Planted::SnapshotWithoutTable, DIFFERS, 1, run);
    assert_found(Planted::ReplicaSkipsRecord, DIFFERS, 7, run);
}

#[test]
fn the_world_of_quorum_finds_tables_that_differ_and_deletions_that_are_undone() {
    let run = |seed, planted| quorum::run(&quorum::Plan { planted, ..quorum::Plan::from_seed(seed) }, false).err();
    assert_found(Planted::SnapshotWithoutTable, DIFFERS, 1, run);
    assert_found(Planted::ReplicaSkipsRecord, DIFFERS, 5, run);
    assert_found(Planted::ReplicaSkipsRecord, UNDONE, 18, run);
    assert_found(Planted::ReplyBeforeCommit, UNDONE, 349, run);
}
