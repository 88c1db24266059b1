//! The worlds can fail: whichever rule is broken, a scenario or a seed shows it.

use super::stage::Verdict;
use super::{
    addresses, bad_disks, crashes, disks, illness, last_resorts, listeners, machines, operations, outages, recoveries,
    scenarios, sites, slow_work, twins, waking, zones,
};
use repl::mutants::{self, Mutant};
use sim::quorum::{NEEDLESS_FULL_SYNC, NO_RECOVERY, Plan, WRITES_AFTER_FREEZE, run};

/// How far the search for a rule goes.
const SEEDS_MAX: u64 = 5000;

/// The rules that random worlds find, each with the seed that found it last.
/// A change of the protocol can move that seed, and then the search goes on from there.
const BY_SEED: &[(Mutant, u64)] = &[
    (Mutant::QuorumAmnesiacKeepsId, 11),
    (Mutant::QuorumAcksOldEpoch, 2),
    (Mutant::QuorumReplyBeforeMajority, 2),
    (Mutant::QuorumCommitsInheritedTail, 1797),
    (Mutant::QuorumPromisesTwice, 62),
    (Mutant::QuorumForgetsPromise, 494),
    (Mutant::QuorumWinsWithoutCatchUp, 52),
    (Mutant::QuorumSwapsVoter, 1),
    (Mutant::QuorumChangesOverlap, 27),
    (Mutant::QuorumChangesBeforeOwnRecord, 496),
    (Mutant::QuorumBootBelieved, 129),
    (Mutant::QuorumAcksBeforeAppend, 94),
    (Mutant::QuorumPromisesWithoutData, 3039),
    (Mutant::QuorumFoundsByMajority, 153),
    (Mutant::QuorumMessageNotHeld, 1),
    (Mutant::QuorumErrorInsteadOfClose, 11),
    (Mutant::QuorumReleasesAtStepDown, 3),
    (Mutant::QuorumIgnoresArrivingBytes, 5),
    (Mutant::QuorumGivesUpDespiteProgress, 5),
    (Mutant::QuorumIgnoresBusyPrimary, 5),
    (Mutant::QuorumIgnoresBusyVoter, 5),
    (Mutant::QuorumTakesCongestionForSilence, 47),
    (Mutant::QuorumStepsDownUnderCongestion, 38),
    (Mutant::QuorumNeverRollsBack, 3),
    (Mutant::GateIgnoresRemovals, 5),
    (Mutant::GateLetsReadsPass, 2),
];

/// The same for the rules that only disasters, retirements and full disks need.
const BY_PROCEDURE: &[(Mutant, u64)] = &[
    (Mutant::QuorumUndoesForce, 140),
    (Mutant::QuorumStopsBeforeReplacement, 113),
    (Mutant::QuorumDropsRunningVoter, 221),
    (Mutant::QuorumRepliesFromMemory, 86),
    (Mutant::QuorumFetchStopsAtFullDisk, 52),
    (Mutant::QuorumAddsUnreached, 48),
];

/// The same for the rules about bad disks.
const BY_BAD_DISK: &[(Mutant, u64)] = &[
    (Mutant::QuorumServesUncheckedBytes, 1267),
    (Mutant::QuorumDoubtCountsInFull, 196),
    (Mutant::QuorumFixedTimers, 1),
    (Mutant::QuorumHungDiskCounts, 5),
];

/// The same for the rules about ill machines.
const BY_ILLNESS: &[(Mutant, u64)] = &[
    (Mutant::QuorumKeepsSlowPrimary, 30),
    (Mutant::QuorumTrustsDroppingLink, 59),
    (Mutant::QuorumKeepsRefusingPrimary, 157),
];

/// The same for the rule about clocks.
const BY_WRONG_CLOCK: &[(Mutant, u64)] = &[(Mutant::QuorumTrustsWrongClock, 1)];

/// A rule, the scenario that needs it, and words of the violation.
type Directed = (Mutant, fn() -> Verdict, &'static str);

const BY_SCENARIO: &[Directed] = &[
    (
        Mutant::QuorumOffsetOnly,
        scenarios::a_long_tail_of_an_old_epoch_is_behind_a_later_record,
        "without what was answered",
    ),
    (Mutant::QuorumCopiesOlderData, scenarios::a_voter_takes_no_data_from_a_replica_that_lags, "has acknowledged"),
    (
        Mutant::QuorumEpochFromHandshake,
        scenarios::a_voter_that_has_only_heard_of_an_epoch_reports_its_own,
        "does not have",
    ),
    (
        Mutant::QuorumWinsTakenEpoch,
        scenarios::a_candidate_gives_up_when_it_fetches_a_record_of_its_epoch,
        "second primary",
    ),
    (
        Mutant::QuorumCountsOldList,
        scenarios::a_candidate_counts_the_list_that_it_has_fetched,
        "without what was answered",
    ),
    (Mutant::QuorumOffsetWithoutProbe, scenarios::a_deposed_primary_tells_its_replica_no_offset, "not linearizable"),
    (Mutant::QuorumReadsWithoutProbe, scenarios::a_deposed_primary_confirms_no_read, "not linearizable"),
    (Mutant::QuorumScriptMessagesLeave, listeners::a_subscriber_hears_nothing_of_a_lost_script, "hears of a write"),
    (
        Mutant::QuorumForgetsLostScript,
        listeners::a_script_outlasts_a_primary_that_was_ending_its_group,
        "hears of a write",
    ),
    (Mutant::QuorumKeepsLateClients, listeners::a_client_connects_during_a_lost_script, "not linearizable"),
    (Mutant::QuorumBusMessagesLeave, listeners::the_bus_gets_no_message_before_its_commit, "hears of a write"),
    (Mutant::QuorumLeaseNotWaitedOut, scenarios::a_winner_waits_for_the_old_lease, "not linearizable"),
    (
        Mutant::QuorumTakesRefusalForEndOfLease,
        crashes::a_winner_waits_for_the_lease_of_a_primary_that_only_seems_gone,
        "not linearizable",
    ),
    (Mutant::QuorumWritesAfterGap, waking::a_deposed_primary_runs_no_write_that_has_waited_for_it, WRITES_AFTER_FREEZE),
    (Mutant::QuorumMissesFirstGap, waking::a_founder_notices_a_freeze_right_after_its_record, WRITES_AFTER_FREEZE),
    (Mutant::QuorumReadsAfterGap, waking::slow_reads_without_a_pause_starve_no_write, "starve"),
    (Mutant::QuorumBeatsAfterGap, waking::a_deposed_primary_appends_no_heartbeat, "needs a rollback"),
    (Mutant::QuorumClockBeforeBatch, scenarios::a_lease_ends_during_a_freeze_before_the_batch, "not linearizable"),
    (
        Mutant::QuorumDurabilityWeakenedLate,
        scenarios::a_voter_that_cannot_weaken_its_claim_acknowledges_nothing,
        "is back at",
    ),
    (Mutant::QuorumFoundsBesideGroup, scenarios::empty_servers_found_no_group_beside_the_members_of_one, "has met one"),
    (Mutant::QuorumTrustsAddress, addresses::a_primary_and_a_replica_swap_addresses, "does not find itself"),
    (Mutant::QuorumKeepsWrongLink, addresses::a_name_that_has_led_to_a_stranger_is_looked_up_again, "still leads"),
    (Mutant::QuorumClaimsStranger, addresses::a_stranger_with_data_at_a_voter_s_address_keeps_its_data, "is erased"),
    (Mutant::QuorumFoundsUnasked, operations::servers_that_may_not_bootstrap_found_a_group_only_on_command, "unasked"),
    (Mutant::QuorumForcesPastLoading, operations::force_overlooks_no_survivor_that_is_down_or_loading, "is erased"),
    (
        Mutant::QuorumAcksBeforeBase,
        disks::under_always_a_group_survives_a_kill_of_all_at_any_moment_of_a_full_sync,
        "needs FORCE",
    ),
    (
        Mutant::QuorumVouchesAfterForce,
        operations::a_voter_that_force_has_overlooked_keeps_a_copy_of_its_data,
        "without a copy",
    ),
    (
        Mutant::QuorumVouchesForLaterData,
        operations::a_member_keeps_a_copy_if_its_source_takes_other_data_after_the_handshake,
        "without a copy",
    ),
    (
        Mutant::QuorumSyncsAfterLeaving,
        operations::a_member_takes_no_data_from_a_source_that_leaves_during_the_handshake,
        "from outside its group",
    ),
    (
        Mutant::QuorumKeepsWaitingReplicas,
        operations::a_member_takes_no_data_from_a_source_that_leaves_before_its_snapshot,
        "from outside its group",
    ),
    (
        Mutant::SyncKeepsNothing,
        operations::a_voter_that_force_has_overlooked_keeps_a_copy_of_its_data,
        "without a copy",
    ),
    (
        Mutant::QuorumHandsOverToLostVoter,
        addresses::a_stopping_primary_passes_over_a_voter_whose_name_leads_nowhere,
        "nobody takes over",
    ),
    (Mutant::QuorumIgnoresZones, zones::voters_that_share_a_zone_give_way_to_spares_in_the_others, "share a zone"),
    (
        Mutant::QuorumMissesDistantPrimary,
        zones::servers_that_restart_near_a_majority_find_the_distant_primary,
        "is not found",
    ),
    (Mutant::QuorumDistanceBeatsPriority, zones::a_better_priority_wins_from_further_away, "distance beats"),
    (
        Mutant::QuorumReturnsWithoutBackoff,
        zones::the_primary_settles_while_the_preferred_server_keeps_restarting,
        "does not settle",
    ),
    (
        Mutant::QuorumStandbyGetsUncommitted,
        sites::a_standby_never_gets_a_write_that_an_election_undoes,
        "what a standby has",
    ),
    (
        Mutant::QuorumEveryStandbyCrosses,
        sites::one_copy_crosses_the_link_also_after_its_holder_has_lost_its_disk,
        "one copy",
    ),
    (
        Mutant::QuorumHolderWithoutData,
        sites::one_copy_crosses_the_link_also_after_its_holder_has_lost_its_disk,
        "full sync",
    ),
    (Mutant::QuorumForgetsFormerIds, sites::elections_during_a_break_cost_the_standby_no_full_sync, "full sync"),
    (
        Mutant::QuorumFormerIdForEver,
        sites::a_returning_site_resumes_only_if_it_has_nothing_beyond_the_fork,
        "that its source lacks",
    ),
    (
        Mutant::QuorumStandbyCountsArrival,
        sites::a_standby_behind_a_slow_link_names_the_time_that_its_data_has,
        "the time that it names",
    ),
    (Mutant::QuorumHurriesOtherSite, sites::a_switch_over_a_very_long_link_survives_a_lost_disk, "is not finished"),
    (
        Mutant::QuorumRefusalHurriesDistantVoter,
        sites::a_switch_over_a_very_long_link_survives_a_lost_disk,
        "is not finished",
    ),
    (
        Mutant::QuorumEmptyStandbyForgets,
        sites::a_new_site_gets_its_first_copy_after_an_election_and_a_break,
        "one copy",
    ),
    (
        Mutant::QuorumSwitchIgnoresPriority,
        sites::a_switch_ends_if_only_one_member_may_become_the_primary,
        "is not finished",
    ),
    (Mutant::QuorumForgetsSwitch, sites::any_later_primary_finishes_a_switch, "is not finished"),
    (Mutant::QuorumIgnoresOtherSites, sites::a_site_that_restarts_after_a_promotion_elects_nobody, "elects a primary"),
    (
        Mutant::QuorumForcesPastSiteMates,
        sites::a_promoted_standby_takes_the_data_of_the_furthest_member,
        "lacks a write",
    ),
    (Mutant::QuorumForcesHealthyGroup, last_resorts::force_is_refused_while_a_majority_has_a_primary, "is obeyed"),
    (
        Mutant::QuorumForgetsAbandonedVoters,
        last_resorts::a_forced_spare_keeps_calling_the_abandoned_voters,
        "still leads",
    ),
    (
        Mutant::QuorumLosesIdInFullSync,
        disks::under_everysec_a_voter_keeps_its_id_at_any_moment_of_a_full_sync,
        "new ID",
    ),
    (
        Mutant::QuorumDiscardsCommittedWrites,
        disks::a_voter_keeps_a_copy_of_committed_writes_that_old_files_have_undone,
        "without a copy",
    ),
    (Mutant::QuorumAcksBeforeSync, disks::any_servers_may_lose_power_at_any_moment_of_a_write, "has acknowledged"),
    (
        Mutant::QuorumCommitsBeforeOwnSync,
        disks::a_primary_whose_sync_hangs_makes_way_although_its_members_have_the_write,
        "keeps its role",
    ),
    (
        Mutant::QuorumIgnoresLastMark,
        bad_disks::a_voter_with_damaged_files_elects_nobody_that_lacks_its_last_mark,
        "without what was answered",
    ),
    (
        Mutant::QuorumAcksUnstoredEpoch,
        bad_disks::the_last_mark_of_damaged_files_counts_in_the_epoch_that_the_voter_has_followed,
        "earlier epoch",
    ),
    (Mutant::QuorumFullDiskCostsId, bad_disks::voters_whose_disks_fill_together_keep_their_ids, "needs FORCE"),
    (
        Mutant::QuorumKeepsIdWithoutRecord,
        bad_disks::a_full_voter_gives_up_its_id_for_a_record_that_it_cannot_store,
        "is back at",
    ),
    (
        Mutant::QuorumBlamesEquallySlowDisk,
        illness::equally_ill_machines_keep_their_primary_and_serve_reads,
        "without need",
    ),
    (
        Mutant::QuorumInsistsOnFurthest,
        illness::a_candidate_passes_over_a_voter_whose_data_does_not_arrive,
        "nobody is elected",
    ),
    (
        Mutant::QuorumExcusesOnlySlowDisk,
        outages::a_disk_that_slows_down_before_it_hangs_delays_no_failover,
        "delays the failover",
    ),
    (
        Mutant::QuorumAwaitsLostSuccessor,
        outages::a_handover_does_not_wait_for_a_successor_that_has_died,
        "delays the failover",
    ),
    (
        Mutant::QuorumChecksOneWay,
        illness::writes_resume_beside_a_link_that_drops_only_incoming_packets,
        "stops the writes",
    ),
    (
        Mutant::QuorumIgnoresSilentHandshakes,
        illness::a_primary_whose_link_drops_handshakes_too_is_replaced,
        "stops the writes",
    ),
    (Mutant::QuorumCandidateHangs, illness::a_candidate_whose_disk_hangs_withdraws, "nobody is elected"),
    (Mutant::QuorumCountsStalledVoter, illness::a_voter_whose_acknowledgements_never_advance_is_not_up, "still counts"),
    (Mutant::QuorumLeavesForNobody, disks::reads_continue_when_all_disks_are_full, "nobody serves"),
    (
        Mutant::QuorumFetchIgnoresArrivingBytes,
        slow_work::a_candidate_fetches_a_big_write_over_a_slow_link,
        "nobody is elected",
    ),
    (
        Mutant::QuorumWaitsForBusyForEver,
        slow_work::a_primary_that_stays_busy_is_replaced_after_30_s,
        "nobody is elected",
    ),
    (
        Mutant::QuorumBlamesPrimaryForOwnStall,
        slow_work::replicas_read_their_links_before_they_blame_the_primary,
        "is deposed",
    ),
    (
        Mutant::QuorumFetchIgnoresKeepalives,
        slow_work::a_candidate_waits_for_a_full_sync_that_is_being_prepared,
        "nobody is elected",
    ),
    (
        Mutant::QuorumIgnoresSeeds,
        machines::a_spare_that_has_lost_its_disk_finds_the_primary_through_its_seeds,
        "stays outside",
    ),
    (
        Mutant::QuorumRestartDeposesPrimary,
        machines::a_replica_with_seeds_that_restarts_cut_off_from_the_primary_does_not_campaign,
        "is deposed",
    ),
    (
        Mutant::QuorumServesRemoved,
        machines::a_removed_machine_stays_out_through_failovers_and_a_lost_disk_until_it_is_admitted,
        "although it is removed",
    ),
    (
        Mutant::QuorumElectsRemoved,
        machines::a_removed_machine_with_all_the_data_wins_no_election,
        "leads although it is removed",
    ),
    (Mutant::QuorumStaysBehindOldPrimary, machines::a_spare_does_not_stay_behind_the_former_primary, "stays behind"),
    (Mutant::QuorumLeavesEmptySite, sites::an_old_site_that_returns_empty_joins_the_promoted_one, "stays outside"),
    (Mutant::QuorumLeavesJoiningStandby, sites::an_empty_standby_that_knows_only_a_voter_gets_the_data, "stays empty"),
    (
        Mutant::QuorumKeepsOneFormerId,
        recoveries::a_member_resumes_across_32_elections_and_restarts_but_not_across_33,
        NEEDLESS_FULL_SYNC,
    ),
    (Mutant::QuorumLeadsWhileStopping, recoveries::a_server_that_is_stopping_takes_no_handover, "campaigns"),
    (
        Mutant::QuorumRollsBackForAnybody,
        recoveries::a_tail_stays_until_the_winner_has_committed_its_record,
        "drops a tail",
    ),
    (Mutant::QuorumRollsBackAfterForce, recoveries::writes_that_force_has_abandoned_are_kept_in_a_copy, "drops a tail"),
    (
        Mutant::QuorumRollsBackPastCommit,
        disks::a_voter_keeps_a_copy_of_committed_writes_that_old_files_have_undone,
        "without a copy",
    ),
    (Mutant::QuorumCloneKeepsId, twins::a_refused_clone_helps_no_minority_to_elect, "second primary"),
    (Mutant::QuorumTakesItselfForTwin, twins::a_voter_that_has_only_moved_keeps_its_id, "new ID"),
    (
        Mutant::QuorumHidesStranger,
        machines::no_server_behind_another_product_takes_itself_for_a_member,
        "takes itself for a member",
    ),
    (Mutant::QuorumSwitchHangs, sites::a_switch_that_cannot_end_is_called_off_and_the_lag_stays_visible, "hangs"),
    (Mutant::QuorumSwitchLosesGround, sites::a_switch_is_called_off_when_the_far_site_gains_no_ground, "spread"),
    (Mutant::QuorumReturnsOverFullLink, sites::the_voters_return_over_a_link_that_the_writers_keep_full, "spread"),
    (Mutant::QuorumIgnoresWayToRecord, sites::the_voters_return_over_a_link_that_the_writers_keep_full, "steps down"),
    (
        Mutant::QuorumServesForgotten,
        crate::shards::outsiders::a_removed_node_stays_out_through_a_rolling_restart,
        "is forgotten",
    ),
    (
        Mutant::QuorumStaysWhereBusSays,
        crate::shards::conversions::a_spare_that_the_bus_has_misled_returns_to_the_primary,
        "the conversion does not get past",
    ),
    (
        Mutant::QuorumKeepsFileAfterLeaving,
        crate::shards::outsiders::a_reset_on_a_read_only_disk_lasts_once_the_disk_works,
        "was reset",
    ),
    (Mutant::QuorumLeadsUnconverted, crate::shards::conversions::a_laggard_stands_back, "leads a shard"),
    (Mutant::QuorumWinsUnconverted, crate::shards::conversions::a_laggard_stands_back, "leads a shard"),
    (Mutant::QuorumReadsUnconverted, crate::shards::conversions::a_laggard_stands_back, "answers reads"),
    (Mutant::QuorumObeysVerdictOnBusyPrimary, crate::shards::scenarios::a_busy_primary_keeps_its_shard, "is deposed"),
];

#[test]
#[ignore = "runs in .ci/nightly"]
fn random_worlds_find_broken_rules() {
    search(BY_SEED, Plan::without_procedures);
    search(BY_PROCEDURE, Plan::in_one_site);
    search(&[(Mutant::GateOmitsKey, 1)], |seed| Plan { has_footprints: true, ..Plan::without_procedures(seed) });
}

#[test]
fn worlds_with_a_bad_disk_find_broken_rules() {
    search(BY_BAD_DISK, |seed| Plan::without_procedures(seed).with_bad_disk());
}

#[test]
fn worlds_with_an_ill_machine_find_broken_rules() {
    search(BY_ILLNESS, |seed| Plan::without_procedures(seed).with_illness());
    search(BY_WRONG_CLOCK, |seed| Plan::without_procedures(seed).with_wrong_clock());
}

fn search(rules: &[(Mutant, u64)], plan_of: fn(u64) -> Plan) {
    for &(rule, first) in rules {
        let find = |seed| {
            // These rules are about the log, and the seeds above are those of clients that only use keys.
            let plan = Plan { shares: false, ..plan_of(seed) };
            // A group that only fails to recover shows nothing about a rule of safety.
            let violation =
                mutants::with(rule, || run(&plan, false).err()).filter(|found| !found.what.starts_with(NO_RECOVERY))?;
            run(&plan, false).is_ok().then_some((seed, violation.what))
        };
        let (seed, what) =
            (first..first + SEEDS_MAX).find_map(find).unwrap_or_else(|| panic!("no seed finds {rule:?}"));
        eprintln!("{rule:?}: seed {seed}: {what}");
    }
}

#[test]
fn scenarios_find_broken_rules() {
    let mut missed = Vec::new();
    for &(rule, scenario, words) in BY_SCENARIO {
        let verdict = mutants::with(rule, scenario);
        if !verdict.as_ref().is_err_and(|violation| violation.what.contains(words)) {
            missed.push((rule, verdict));
        }
    }
    assert!(missed.is_empty(), "{missed:#?}");
}

/// The rules whose breach only relayed clients notice. The tests of full disks and of messages in `relays.rs` find those.
const BY_RELAYED_CALLS: &[Mutant] = &[
    Mutant::QuorumClosesAtFailedSync,
    Mutant::QuorumRefusesBeforeSuccessor,
    Mutant::QuorumMissesNewVoters,
    Mutant::GateLetsPublishersPass,
];

#[test]
fn no_broken_rule_is_left_out() {
    let all = include_str!("../../../repl/src/mutants.rs").lines().filter_map(|line| line.trim().strip_suffix(','));
    let rules = BY_SEED
        .iter()
        .chain(BY_PROCEDURE)
        .chain(BY_BAD_DISK)
        .chain(BY_ILLNESS)
        .chain(BY_WRONG_CLOCK)
        .map(|(rule, _)| rule)
        .chain(BY_SCENARIO.iter().map(|(rule, ..)| rule))
        .chain(BY_RELAYED_CALLS);
    let mut found: Vec<String> =
        rules.map(|rule| format!("{rule:?}")).filter(|name| name.starts_with("Quorum")).collect();
    let mut all: Vec<&str> = all.filter(|name| name.starts_with("Quorum")).collect();
    found.sort();
    all.sort();
    assert_eq!(found, all);
}
