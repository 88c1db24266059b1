//! The crash simulator.

use repl::mutants::{self, Mutant};
use sim::durability::{Counts, run_seed};

#[test]
fn every_crash_recovers_what_was_promised() {
    let count = 200;
    let mut counts = Counts::default();
    for seed in 1..=count {
        if let Err(violation) = run_seed(seed, &mut counts) {
            panic!("{violation:?}\nTo repeat: .ci/seeds --replay crashes {seed}");
        }
    }
    println!("{count} seeds: {counts:?}");
    let Counts { positions, archive_reads, refusals, held_reads, snapshots, adoptions, .. } = counts;
    assert!(
        positions.min(archive_reads).min(refusals).min(held_reads).min(snapshots).min(adoptions) >= count / 100,
        "too tame: {counts:?}"
    );
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn each_broken_rule_is_found() {
    use Mutant::*;
    let rules = [
        AofNoSync,
        AofNoDirectorySync,
        AofManifestUnsynced,
        AofListsUnsyncedName,
        AofBaseUnsynced,
        AofRotateUnsynced,
        AofRecoveredUnsynced,
        AofListsAfterGap,
        AofReplyBeforeSync,
        AofReplyBeforeWrite,
        AofFailureAcknowledges,
        AofRetriesSync,
        AofNoBackPressure,
        AofFeedsBeforeWrite,
        AofUnmarkedKeepsPosition,
        AofHalfTransaction,
        AofForgetsDatabase,
        AofAdoptsUnsynced,
        AofAdoptsAnyPosition,
        AofAdoptionSkipsStream,
        GateLetsReadsPass,
        GateIgnoresRemovals,
        GateReleasesLaterReplies,
        SnapshotBeatsAof,
        OutdatedAofBeatsSnapshot,
        LateSaveBeatsAof,
        PromotedKeepsName,
        SecondIdForEver,
    ];
    let survives =
        |rule: &Mutant| mutants::with(*rule, || (1..=2000).all(|seed| run_seed(seed, &mut Counts::default()).is_ok()));
    assert_eq!(rules.into_iter().filter(survives).collect::<Vec<_>>(), []);
}

/// A new file begins with unmarked commands. Its first mark has a new ID, but continues the last file's offset.
#[test]
fn the_backlog_has_no_bytes_of_an_earlier_history_from_an_earlier_file() {
    sim::kinds::must_hold("crashes", 78_054_639..=78_054_639);
}
