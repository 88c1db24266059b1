//! The checks of shared users and options can fail: a seed shows each planted fault. The random worlds themselves run those checks.

use shared::mutants::{self, Mutant};
use sim::sharing::{Planted, revocations};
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
#[ignore = "runs in .ci/nightly"]
fn the_world_of_quorum_finds_tables_that_differ_and_deletions_that_are_undone() {
    let run = |seed, planted| quorum::run(&quorum::Plan { planted, ..quorum::Plan::from_seed(seed) }, false).err();
    assert_found(Planted::SnapshotWithoutTable, DIFFERS, 1, run);
    assert_found(Planted::ReplicaSkipsRecord, DIFFERS, 5, run);
    assert_found(Planted::ReplicaSkipsRecord, UNDONE, 18, run);
    assert_found(Planted::ReplyBeforeCommit, UNDONE, 349, run);
}

#[test]
fn older_state_gives_no_revoked_login_back() {
    sim::kinds::must_hold("revocations", 0..40);
}

#[test]
fn saved_users_win_against_an_older_snapshot_that_is_equal_or_from_before_a_loss_of_data() {
    for seed in [2274, 2725] {
        assert_eq!(revocations::run(seed), Ok(()));
    }
}

#[test]
fn the_world_of_revocations_finds_each_way_in_which_older_state_would_win() {
    for (mutant, user, first) in [
        (Mutant::LoadUsesOwnRequirepass, "default", 0),
        (Mutant::OldSnapshotWins, "app", 8),
        (Mutant::OldSnapshotWins, "app", 1),
        (Mutant::LeftoverEntriesWin, "app", 28),
        (Mutant::LaterEditWins, "app", 19),
        (Mutant::ForgetsUnconfirmed, "app", 15),
        (Mutant::ForgetsWithoutHorizon, "app", 13),
    ] {
        let words = format!("the revoked login of {user} is back");
        let shows =
            |seed: &u64| mutants::with(mutant, || revocations::run(*seed)).is_err_and(|what| what.contains(&words));
        // Even seeds are groups, and odd ones clusters.
        let seed =
            (first..first + SEEDS_MAX).step_by(2).find(shows).unwrap_or_else(|| panic!("no seed finds {mutant:?}"));
        eprintln!("{mutant:?}: seed {seed}");
        assert_eq!(revocations::run(seed), Ok(()), "without {mutant:?}");
    }
}
