//! The worlds can fail: whichever rule of the core is broken, a seed or a scenario shows it.

use super::scenarios::{self, Verdict};
use super::{addresses, empty_starts, group_moves, moves, reshards};
use crate::shards::{conversions, operators, outsiders, scenarios as whole};
use cluster::mutants::{self, Mutant};
use sim::cluster::{LOST_KEY, NO_AGREEMENT, Plan, REVIVED_KEY, run};
use sim::explore::Explored;

/// How far the search for a rule goes.
const SEEDS_MAX: u64 = 300;

/// The rules that random worlds find, each with words of the violation and the seed that found it last. A change of the protocol can
/// move that seed, and then the search goes on from there.
const BY_SEED: &[(Mutant, &str, u64)] = &[
    (Mutant::VotesBeforeSave, "unsaved", 2),
    (Mutant::VotesTwice, "second vote", 166),
    (Mutant::AsksBeforeSave, "unsaved epoch", 2),
    (Mutant::ClaimsBeforeSave, "unsaved claim", 1),
    (Mutant::WinsWithoutMajority, "votes", 4),
    (Mutant::IgnoresEpochOfOwner, NO_AGREEMENT, 4),
    (Mutant::IgnoresCollision, "epoch of another primary", 1),
];

/// A rule, the scenario that needs it, and words of the violation.
type Directed = (Mutant, fn() -> Verdict, &'static str);

const BY_SCENARIO: &[Directed] = &[
    (Mutant::AdmitsCopy, || sim::cluster::drills::restore_drill(2, false).map(drop), "a copy"),
    (
        Mutant::IgnoresGroupName,
        addresses::a_cluster_gets_its_name_node_by_node_and_then_refuses_other_names,
        "stay apart",
    ),
    (Mutant::ForgetsVote, scenarios::a_voter_that_restarts_does_not_vote_again, "second vote"),
    (Mutant::VotesForStaleClaim, scenarios::a_candidate_gets_no_vote_for_slots_that_have_moved, "denied"),
    (Mutant::BelievesLatePacket, scenarios::a_late_packet_does_not_demote_a_winner, "the replica takes writes"),
    (Mutant::TakesEpochAtOnce, scenarios::a_collision_does_not_undo_an_election, "the winner stays"),
    (
        Mutant::CollidesPastFailedReplica,
        scenarios::a_collision_waits_for_a_failed_replica_that_may_have_won,
        "the winner stays",
    ),
    (Mutant::ReturnsImportedSlot, scenarios::a_new_epoch_of_the_source_takes_no_imported_slot_back, "keeps the slot"),
    (Mutant::PrimaryYieldsForReplicas, scenarios::a_late_winner_takes_no_imported_slot_back, "keeps the slot"),
    (Mutant::DropsHalfMovedSlot, reshards::tools_lose_no_key, LOST_KEY),
    (Mutant::KeepsKeysOfClosedSlot, reshards::operators_revive_no_key, REVIVED_KEY),
    (Mutant::FollowsBeforeSave, reshards::a_former_source_that_crashes_as_a_new_replica_revives_no_key, REVIVED_KEY),
    (Mutant::FailsOverBehind, scenarios::a_manual_failover_waits_for_the_last_write, "no write is lost"),
    (Mutant::StaysPaused, scenarios::a_failed_manual_failover_ends_its_pause, "the pause ends"),
    (Mutant::ServesEmpty, scenarios::a_primary_that_restarts_empty_stands_back, "the replica takes writes"),
    (Mutant::AwaitsFailedReplica, empty_starts::after_its_replica_has_failed, "serves soon"),
    (Mutant::AwaitsFailedReplica, empty_starts::after_both_have_failed, "serves soon"),
    (Mutant::TrustsOldFailure, empty_starts::after_a_failed_replica_has_returned, "the replica takes writes"),
    (Mutant::ForgetsBans, scenarios::a_node_that_missed_the_ban_does_not_bring_a_dead_node_back, "stays away"),
    (Mutant::IgnoresBlacklist, scenarios::a_forgotten_node_stays_away_until_it_is_added_again, "bring the node back"),
    (
        Mutant::ResumesWithoutFence,
        moves::a_source_that_has_granted_defeats_a_late_claim_before_it_takes_writes,
        "has lost write",
    ),
    (
        Mutant::ForgetsMoveAtRestart,
        moves::a_source_that_restarts_defeats_a_late_claim_before_it_takes_writes,
        "has lost write",
    ),
    (Mutant::HidesCandidacy, moves::a_target_takes_no_epoch_during_a_slow_election, "no epoch"),
    (Mutant::GrantsDuringElection, moves::a_source_grants_nothing_during_a_slow_election, "no grant"),
    (Mutant::KeepsDisownedSlots, moves::a_new_epoch_of_the_source_does_not_count_for_a_moved_slot, "is wrong about"),
    (Mutant::PassesOnWithheldClaim, moves::a_target_tells_all_its_replicas_of_the_claim_first, "keeps the keys"),
    (
        Mutant::IgnoresSilentWinner,
        moves::a_target_defeats_a_replica_of_the_source_that_has_won_and_stalls,
        "has lost write",
    ),
    (
        Mutant::ServesAfterLateVictory,
        moves::a_target_defeats_a_replica_of_the_source_that_has_won_and_stalls,
        "has lost write",
    ),
    (Mutant::ClaimsBeforeReplicasHaveData, moves::a_target_waits_for_its_replica_to_have_the_keys, "has lost write"),
    (Mutant::ShowsClaimBeforeReplicasKnow, moves::a_target_tells_its_replica_of_the_claim_first, "keeps the keys"),
    (Mutant::ServesBeforeSourceYields, moves::a_target_takes_no_write_while_its_claim_can_lose, "has lost write"),
    (
        Mutant::DeletesBeforeReplicasKnow,
        moves::a_source_deletes_the_keys_only_when_its_replica_knows_the_new_owner,
        "has lost write",
    ),
    (Mutant::AnswersBeforeSave, moves::a_move_counts_on_no_yield_that_the_source_has_not_saved, "has lost write"),
    (Mutant::DeletesBeforeSave, moves::a_move_counts_on_no_yield_that_the_source_has_not_saved, "has lost write"),
    (
        Mutant::DeletesBeforeSave,
        moves::a_restarted_source_keeps_the_keys_until_it_has_saved_their_loss,
        "has lost write",
    ),
    (
        Mutant::CountsUnsavedAnswers,
        moves::a_move_counts_on_no_third_primary_that_cannot_save_the_claim,
        "has lost write",
    ),
    (Mutant::VotesForRivalClaims, moves::replicas_of_both_ends_are_not_elected_with_the_same_slot, "has lost write"),
    (Mutant::WinsUnaskedSlots, moves::a_winner_takes_no_moving_slot_that_it_has_not_asked_for, "has lost write"),
    (Mutant::WinnerForgetsYield, moves::a_winner_keeps_the_keys_until_it_has_saved_their_loss, "has lost write"),
    (Mutant::StandsWithoutSlots, moves::a_node_without_the_moved_keys_replaces_no_winner, "has lost write"),
    (Mutant::BelievesOldClaimOfPrimary, moves::an_old_claim_gives_no_moved_slot_back_to_a_candidate, "has lost write"),
    (Mutant::BelievesOvertakenClaim, moves::an_overtaken_claim_takes_no_moved_slot_back, NO_AGREEMENT),
    (Mutant::AsksBeforeCommit, group_moves::a_target_that_cannot_commit_the_keys_gets_no_grant, NO_AGREEMENT),
    (
        Mutant::TellsBeforeCommit,
        group_moves::a_grant_that_is_not_committed_is_withdrawn_by_the_next_source,
        "two shards",
    ),
    (Mutant::AnswersBeforeCommit, group_moves::the_next_target_takes_the_granted_slots, "is down"),
    (Mutant::WinnerWithdrawsGrant, group_moves::the_next_source_completes_a_committed_grant, "two shards"),
    (Mutant::ReadsAfterGrant, group_moves::a_move_does_not_wait_for_a_dead_voter, "two shards"),
    (
        Mutant::SweepsOnlyAtElection,
        group_moves::a_winner_deletes_the_keys_of_a_former_slot_when_it_hears_of_the_owner,
        "keeps keys",
    ),
    (
        Mutant::SavesUncommittedSlots,
        group_moves::a_target_that_restarts_claims_no_slot_that_it_has_not_committed,
        "the source keeps the slot",
    ),
];

/// The same in the world of whole clusters, where clients notice.
const WITH_CLIENTS: &[Directed] = &[
    (
        Mutant::LeavingShardTakesSlots,
        operators::a_stalled_job_brings_no_slot_to_a_shard_that_has_left,
        operators::LOST_VOTER,
    ),
    (
        Mutant::ResetsOtherNode,
        operators::a_stalled_reset_does_not_hit_the_next_shard_on_those_machines,
        operators::LOST_VOTER,
    ),
    (Mutant::TrustsViewOverOwnership, whole::a_winner_goes_on_with_the_move_of_its_predecessor, "has lost write"),
    (Mutant::YieldsOwnedSlots, whole::a_winner_keeps_its_slots_against_a_greater_epoch, NO_AGREEMENT),
    (Mutant::TakesLateKeys, whole::keys_that_come_late_overwrite_nothing, "has lost write"),
    (Mutant::FollowsAbandonedPrimary, whole::the_bus_sends_no_spare_to_an_abandoned_primary, "does not serve"),
    (Mutant::KeepsForgottenPrimary, outsiders::a_forgotten_node_that_wins_is_deposed, NO_AGREEMENT),
    (Mutant::RejoinsAfterReset, outsiders::a_reset_lasts_through_a_restart, "was reset"),
    (Mutant::NeedsOtherShards, whole::a_shard_serves_while_the_other_is_down, "does not serve"),
    (Mutant::WinnerAwaitsSuccessor, conversions::a_group_converts_and_returns, "does not serve"),
    (Mutant::HandsOverWithoutPause, whole::a_shard_that_cannot_save_holds_few_elections, "too many elections"),
    (Mutant::HandsOverByPriorityOnly, whole::the_role_reaches_the_only_voter_that_can_save, "too many elections"),
    (Mutant::FailsOverBehind, whole::a_manual_failover_waits_for_a_lagging_replica, "has lost write"),
    (Mutant::ServesEmpty, whole::a_primary_that_restarts_empty_wipes_no_replica, "has lost write"),
    (Mutant::ServesOldData, whole::a_primary_that_restarts_from_an_old_snapshot_wipes_no_replica, "has lost write"),
];

#[test]
fn random_worlds_find_broken_rules() {
    let is_missed = |&&(rule, words, first): &&(Mutant, &str, u64)| {
        let finds = |&seed: &u64| {
            mutants::with(rule, || run(&Plan::from_seed(seed), false)).is_err_and(|found| found.what.contains(words))
        };
        (first..first + SEEDS_MAX).find(finds).inspect(|seed| eprintln!("{rule:?}: seed {seed}")).is_none()
    };
    let missed: Vec<_> = BY_SEED.iter().filter(is_missed).collect();
    assert!(missed.is_empty(), "no seed finds {missed:?}");
}

#[test]
fn scenarios_find_broken_rules() {
    let verdicts = BY_SCENARIO
        .iter()
        .chain(WITH_CLIENTS)
        .map(|&(rule, scenario, words)| (rule, words, mutants::with(rule, scenario)));
    let missed: Vec<_> = verdicts
        .filter(|(_, words, verdict)| !verdict.as_ref().is_err_and(|found| found.what.contains(words)))
        .collect();
    assert!(missed.is_empty(), "{missed:#?}");
}

#[test]
fn no_broken_rule_is_left_out() {
    let lines = include_str!("../../../cluster/src/mutants.rs").lines();
    let mut all: Vec<_> = lines.filter_map(|line| line.trim().strip_suffix(',')).collect();
    let rules =
        BY_SEED.iter().map(|(rule, ..)| rule).chain(BY_SCENARIO.iter().chain(WITH_CLIENTS).map(|(rule, ..)| rule));
    let mut found: Vec<_> = rules.map(|rule| format!("{rule:?}")).collect();
    all.sort_unstable();
    found.sort();
    found.dedup();
    assert_eq!(found, all);
}
