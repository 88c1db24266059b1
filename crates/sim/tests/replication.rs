//! Many random worlds of replication.

use repl::mutants::{self, Mutant};
use sim::kinds;
use sim::replication::{Disk, Fault, FaultKind, Judged, Plan, Trial, TrialOutcome, World, run};
use std::sync::Mutex;

/// How many seeds a plain `cargo test` runs. `.ci/nightly` runs more.
const SEEDS: u64 = 100;
/// A broken rule must be found within so many.
const SEEDS_FOR_A_MUTANT: u64 = 10_000;

/// Every rule that can be broken.
const MUTANTS: [Mutant; 41] = [
    Mutant::AskOneByteTooFar,
    Mutant::AdoptOneByteTooMuch,
    Mutant::SecondIdForEver,
    Mutant::SecondIdTooShort,
    Mutant::UnrecordedKeepsName,
    Mutant::UnrecordedIsKnown,
    Mutant::PromotedKeepsName,
    Mutant::HalfTransaction,
    Mutant::CutTransactionStays,
    Mutant::BrokenStreamIsKnown,
    Mutant::DroppedIsKnown,
    Mutant::OldDataGoesFirst,
    Mutant::EmptyReplicaIsLoading,
    Mutant::OldDataIsServed,
    Mutant::SyncKeepsNothing,
    Mutant::SyncIgnoresFork,
    Mutant::SkipIgnoresOwnWrites,
    Mutant::SyncConsentLasts,
    Mutant::ReplicasOutliveData,
    Mutant::ReplicasOutliveName,
    Mutant::ServeWithoutLink,
    Mutant::StreamBeforeMark,
    Mutant::StreamFromRequest,
    Mutant::SentIsAcknowledged,
    Mutant::TrimPastReplica,
    Mutant::KeepBackForEver,
    Mutant::FailOverAtOnce,
    Mutant::TakeAnyRole,
    Mutant::RestartedTakesRole,
    Mutant::DenySuccessor,
    Mutant::FailOverForEver,
    Mutant::StopAtOnce,
    Mutant::NoRetry,
    Mutant::SilentPrimaryStays,
    Mutant::SilentReplicaStays,
    Mutant::NoHeartbeats,
    Mutant::NoSignsOfLife,
    Mutant::OldAttemptCounts,
    Mutant::CutsOffReadingReplica,
    Mutant::AofReplyBeforeSync,
    Mutant::SnapshotBeatsAof,
];

/// The rules that few worlds find, each with the seed that found it last. That seed is tried first.
const LATE_SEEDS: [(Mutant, u64); 6] = [
    (Mutant::AofReplyBeforeSync, 396),
    (Mutant::SilentReplicaStays, 1252),
    (Mutant::DenySuccessor, 5758),
    (Mutant::RestartedTakesRole, 1975),
    (Mutant::TakeAnyRole, 1227),
    (Mutant::CutTransactionStays, 5726),
];

#[test]
fn random_worlds_hold() {
    kinds::must_hold("replication", 1..=SEEDS);
}

/// A primary follows its own replica, and gets its own history from that one. As in Redis, it then has no second ID.
#[test]
fn a_full_sync_ends_the_duty_to_continue_the_earlier_history() {
    kinds::must_hold("replication", 78_009_089..=78_009_089);
}

#[test]
fn a_stream_may_break_in_the_first_round_after_a_stall() {
    run(&Plan::from_seed(18403), false).unwrap();
}

#[test]
fn a_replica_that_is_promoted_after_a_broken_stream_restarts_with_the_data_that_it_has_served() {
    let faults = vec![
        Fault { at: 1000, ms: 30, kind: FaultKind::BreakStream { server: 1 } },
        Fault { at: 1100, ms: 1000, kind: FaultKind::Repoint { server: 1, follows: None } },
        Fault { at: 2000, ms: 30, kind: FaultKind::Crash { server: 1, reset: true, disk: Disk::Kept } },
    ];
    let plan = Plan { aof: Some(aof::Fsync::Always), faults, ..Plan::quiet(vec![None, Some(0)]) };

    let world = run(&plan, false).unwrap();
    assert_eq!(world.checker.judged.recoveries, 1);

    let violation = mutants::with(Mutant::FilesOutliveBreak, || run(&plan, false).err()).expect("the fault is found");
    assert!(violation.what.starts_with("appendfsync always"), "{violation:?}");
}

/// A lost packet delays the replica's acknowledgement until it has restarted from an older file, and has connected again.
#[test]
fn a_handover_ignores_what_its_target_has_acknowledged_before_a_restart() {
    let plan = Plan::from_seed(20_002_222);
    run(&plan, false).unwrap();

    let violation = mutants::with(Mutant::TrustsReplacedLink, || run(&plan, false).err()).expect("the fault is found");
    assert!(violation.what.starts_with("a fail-over"), "{violation:?}");
}

/// The worlds can fail: whichever rule is broken, some seed shows it.
#[test]
#[ignore = "runs in .ci/nightly"]
fn each_broken_rule_is_found() {
    let find = |rule| {
        let broken = |seed| mutants::with(rule, || run(&Plan::from_seed(seed), false).err());
        let holds = |seed| run(&Plan::from_seed(seed), false).is_ok();
        let found = |seed| broken(seed).filter(|_| holds(seed)).map(|violation| (seed, violation.what));
        let last_seed = LATE_SEEDS.iter().find(|(late, _)| *late == rule).map(|(_, seed)| *seed);
        last_seed.into_iter().chain(1..=SEEDS_FOR_A_MUTANT).find_map(found)
    };
    let (left, missed) = (Mutex::new(MUTANTS.to_vec()), Mutex::new(Vec::new()));
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(2, usize::from) {
            scope.spawn(|| {
                while let Some(rule) = { left.lock().unwrap().pop() } {
                    match find(rule) {
                        Some((seed, what)) => eprintln!("{rule:?}: seed {seed}: {what}"),
                        None => missed.lock().unwrap().push(rule),
                    }
                }
            });
        }
    });
    let missed = missed.into_inner().unwrap();
    assert!(missed.is_empty(), "no seed shows that these are broken: {missed:?}");
}

/// A check that is never made proves nothing.
#[test]
fn each_property_is_put_to_the_test() {
    let mut all = Judged::default();
    for seed in 1..=300 {
        let judged = run(&Plan::from_seed(seed), false).expect("it holds").checker.judged;
        all.positions += judged.positions;
        all.partial_syncs += judged.partial_syncs;
        all.full_syncs += judged.full_syncs;
        all.waits += judged.waits;
        all.failovers += judged.failovers;
        all.stops += judged.stops;
        all.recoveries += judged.recoveries;
        all.trials += judged.trials;
    }
    eprintln!("{all:?}");
    let Judged { positions, partial_syncs, full_syncs, waits, failovers, stops, recoveries, trials, .. } = all;
    assert!(positions > 10_000 && partial_syncs > 200 && full_syncs > 200 && waits > 1000, "{all:?}");
    assert!(failovers > 10 && stops > 10 && recoveries > 5 && trials > 20, "{all:?}");
}

/// A minute in which twice as much is written as the link carries. A snapshot takes 2 s, and the lag passes its bound after 0.6 s.
/// Returns the outcome, and how many full syncs the primary has begun.
fn overload_link() -> (TrialOutcome, u64) {
    let mut world = World::new(Plan::quiet(vec![None, Some(0)]));
    world.run_until(2000);
    let before = world.checker.judged.transfers;
    let outcome = world.sync_over_slow_link(Trial { data_bytes: 100_000, load_percent: 200, disk_bytes: 60_000 });
    assert!(world.checker.violations.is_empty(), "{:?}", world.checker.violations);
    (outcome, world.checker.judged.transfers - before)
}

/// Pauses of 0, 2, 4, 8, 16 and 32 s leave room for six full syncs in a minute.
#[test]
fn a_replica_behind_a_link_that_is_too_slow_gets_each_snapshot_after_growing_pauses() {
    let (outcome, begun) = overload_link();
    assert!(!outcome.has_caught_up && (5..=6).contains(&begun) && outcome.loaded == begun, "{outcome:?} of {begun}");
    assert_eq!(mutants::with(Mutant::CutsOffFlowingSnapshot, overload_link).0.loaded, 0);
    assert!(mutants::with(Mutant::FullSyncsRepeatAtOnce, overload_link).1 > 15);
}
