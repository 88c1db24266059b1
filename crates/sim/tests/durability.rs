//! The crash simulator. `CRASH_SEEDS` sets how many seeds run, `SIM_FIRST` the first one.

use repl::mutants::{self, Mutant};
use sim::durability::{Counts, run_seed};

fn from_env(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().expect("a number"))
}

#[test]
fn every_crash_recovers_what_was_promised() {
    let first = from_env("SIM_FIRST", 1);
    let count = from_env("CRASH_SEEDS", 200);
    let mut counts = Counts::default();
    for seed in first..first + count {
        if let Err(violation) = run_seed(seed, &mut counts) {
            panic!(
                "{violation:?}\nTo repeat: SIM_FIRST={seed} CRASH_SEEDS=1 cargo test --workspace --test worlds durability::"
            );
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
