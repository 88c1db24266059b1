//! The checks of shared users and options can fail: a seed shows each planted fault. The random worlds themselves run those checks.

use shared::mutants::{self, Mutant};
use sim::sharing::revocations::Step::{
    self, Change, CutOff, Follow, Heal, OneSidedCuts, Restart, RestartReplica, Save, SaveReplica, Snapshot,
    SnapshotReplica, Wait,
};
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

/// Shard 1 confirms the deletion and loses it. It then agrees with shard 0, which has missed the deletion, and gets a
/// later change before it gets the horizon.
fn a_shard_restarts_after_its_confirmation() -> Result<(), String> {
    // The periodic checks repair shard 1 sooner or later, depending on whose turn it is.
    for steps_before_restart in 8..24 {
        for steps_before_change in 1..4 {
            revocations::play(&[
                Wait(4),
                Change(0, "ACL SETUSER ops reset on"),
                Wait(1),
                CutOff(0),
                Change(2, "ACL DELUSER app"),
                Wait(steps_before_restart),
                Restart(1),
                Heal,
                Wait(steps_before_change),
                Change(2, "ACL SETUSER ops reset off"),
                Wait(40),
            ])?;
        }
    }
    Ok(())
}

/// The snapshot has the very change whose version becomes the horizon, and lacks the earlier deletion.
fn a_shard_returns_to_a_snapshot_from_a_cut() -> Result<(), String> {
    revocations::play(&[
        Wait(4),
        CutOff(0),
        Change(1, "ACL DELUSER app"),
        Wait(4),
        Change(0, "ACL SETUSER ops reset on"),
        Snapshot(0),
        Heal,
        Wait(40),
        Restart(0),
        Wait(40),
    ])
}

/// Shard 1 confirms the deletion and loses it. It then agrees with shard 0, which has made the newest change and has
/// missed the deletion. Shard 0 confirms before shard 1 is checked again.
fn a_shard_agrees_with_one_that_lacks_only_the_deletion() -> Result<(), String> {
    for steps_before_restart in 16..32 {
        for steps_before_healing in 1..4 {
            revocations::play(&[
                Wait(4),
                OneSidedCuts,
                CutOff(0),
                Change(2, "ACL DELUSER app"),
                Wait(1),
                Change(0, "ACL SETUSER ops reset on"),
                Wait(steps_before_restart),
                Restart(1),
                Wait(steps_before_healing),
                Heal,
                Wait(40),
            ])?;
        }
    }
    Ok(())
}

#[test]
fn agreement_with_a_third_shard_does_not_pass_for_the_confirmation_of_a_deletion() {
    a_shard_agrees_with_one_that_lacks_only_the_deletion().unwrap();
}

#[test]
fn a_later_change_does_not_pass_for_the_confirmation_of_a_deletion() {
    a_shard_restarts_after_its_confirmation().unwrap();
}

#[test]
fn a_snapshot_with_the_horizons_version_does_not_pass_for_the_confirmation_of_a_deletion() {
    a_shard_returns_to_a_snapshot_from_a_cut().unwrap();

    let verdict = mutants::with(Mutant::VersionConfirms, a_shard_returns_to_a_snapshot_from_a_cut);
    assert!(verdict.unwrap_err().starts_with("the revoked login of app is back"));
}

/// Shard 1 saves a revocation and restarts without data. Shard 0 has missed the revocation, and is the first to send.
fn a_shard_restarts_with_saved_users_and_without_data(revoker: usize, cut_off: usize) -> Result<(), String> {
    for revocation in ["ACL DELUSER app", "ACL SETUSER app reset on"] {
        revocations::play(&[
            Wait(4),
            Change(0, "ACL SETUSER app +set"),
            Wait(40),
            CutOff(cut_off),
            Change(revoker, revocation),
            Wait(1),
            Save(1),
            Restart(1),
            Heal,
            Wait(40),
        ])?;
    }
    Ok(())
}

#[test]
fn saved_users_win_against_the_older_entries_of_another_shard_after_a_start_without_data() {
    // In the second case, no other shard has the revocation.
    for (revoker, cut_off) in [(2, 0), (1, 1)] {
        let scenario = || a_shard_restarts_with_saved_users_and_without_data(revoker, cut_off);
        scenario().unwrap();

        let verdict = mutants::with(Mutant::OldShardWins, scenario);
        assert!(verdict.unwrap_err().starts_with("the revoked login of app is back"));
    }
}

/// Shard 0 has missed the revocation. It edits the user right after the restart of shard 1, and sends only that change.
#[test]
fn saved_users_win_against_a_new_edit_of_a_user_that_they_have_revoked() {
    for earlier in [&[][..], &[Change(0, "ACL SETUSER app +set"), Wait(40)]] {
        let revoke = [OneSidedCuts, CutOff(0), Wait(4), Change(1, "ACL SETUSER app reset on"), Wait(1), Save(1)];
        let edit = [Wait(1), Restart(1), Change(0, "ACL SETUSER app +del"), Wait(1), Heal, Wait(40)];
        let scenario = || revocations::play(&[&[Wait(4)], earlier, &revoke, &edit].concat());
        scenario().unwrap();

        let verdict = mutants::with(Mutant::EditHidesAge, scenario);
        assert!(verdict.unwrap_err().starts_with("the revoked login of app is back"));
    }
}

#[test]
fn a_saved_revocation_outlasts_further_restarts_of_a_shard_that_is_cut_off() {
    let revoke = [Wait(4), Change(0, "ACL SETUSER app +set"), Wait(40), CutOff(1), Change(1, "ACL DELUSER app")];
    let restart = [Wait(1), Save(1), Restart(1), Wait(2)];

    for meanwhile in [&[][..], &[Snapshot(1)], &[Save(1)], &[Change(1, "ACL SETUSER ops reset on"), Save(1)]] {
        let end = [Restart(1), Wait(2), Restart(1), Heal, Wait(40)];
        assert_eq!(revocations::play(&[&revoke, &restart[..], meanwhile, &end].concat()), Ok(()), "{meanwhile:?}");
    }
}

#[test]
fn a_password_that_a_shard_has_not_heard_of_is_not_revoked_when_it_sets_its_first() {
    revocations::play(&[
        Wait(4),
        Change(0, "ACL SETUSER default nopass"),
        Wait(40),
        CutOff(0),
        Change(1, "ACL SETUSER default reset on >first"),
        Wait(1),
        Change(0, "CONFIG SET requirepass second"),
        Heal,
        Wait(40),
    ])
    .unwrap();
}

/// After its restart, shard 1 first gets an edit of the user without the notes, and then all entries.
#[test]
fn saved_users_from_before_the_horizon_undo_no_later_revocation() {
    revocations::play(&[
        Wait(4),
        Change(0, "ACL SETUSER ops reset on"),
        Change(0, "ACL SETUSER app reset on >first"),
        Wait(1),
        Save(1),
        Change(0, "ACL SETUSER app reset on"),
        Wait(40),
        Restart(1),
        Change(0, "ACL SETUSER app +set"),
        Wait(40),
    ])
    .unwrap();
}

/// A replica has a snapshot from before a revocation, and has saved its users after it. Its primary restarts without
/// data, and gives it a full sync after the step `meanwhile`. Then the replica restarts from that snapshot.
fn a_replica_restarts_after_a_sync_from_an_empty_primary(meanwhile: Step) -> Result<(), String> {
    revocations::play(&[
        Wait(4),
        Change(1, "ACL SETUSER app reset on >first ~* +get"),
        Wait(1),
        Follow(0),
        SnapshotReplica(0),
        Change(1, "ACL SETUSER app reset on >second ~* +get"),
        Wait(40),
        Follow(0),
        Save(0),
        SaveReplica(0),
        // A later horizon keeps the primary from merging its own copy.
        Change(1, "ACL SETUSER ops on"),
        Change(1, "ACL DELUSER ops"),
        Wait(40),
        Restart(0),
        meanwhile,
        Wait(1),
        Follow(0),
        CutOff(0),
        Wait(1),
        RestartReplica(0),
    ])
}

#[test]
fn saved_users_without_versions_win_against_the_snapshot_from_before_a_full_sync() {
    assert_eq!(a_replica_restarts_after_a_sync_from_an_empty_primary(CutOff(0)), Ok(()));
}

#[test]
fn a_saved_user_whose_notes_are_forgotten_wins_against_an_older_snapshot() {
    let one_change_arrives = Change(1, "ACL SETUSER app resetkeys ~a");
    assert_eq!(a_replica_restarts_after_a_sync_from_an_empty_primary(one_change_arrives), Ok(()));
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
