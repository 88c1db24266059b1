//! Many random worlds of commit quorum.

mod addresses;
mod bad_disks;
mod calls;
mod clocks;
mod crashes;
mod disks;
mod illness;
mod last_resorts;
mod listeners;
mod local_reads;
mod machines;
mod mutants;
mod operations;
mod outages;
mod procedures;
mod recoveries;
mod relays;
mod scenarios;
mod sites;
mod slow_work;
mod twins;
mod waking;
mod zones;

use sim::kinds;
use sim::quorum::staged::stage;
use sim::quorum::{Counts, Plan, run};

/// How many seeds a plain `cargo test` runs.
const SEEDS: u64 = 40;

#[test]
fn random_groups_hold() {
    kinds::must_hold("quorums", 1..=SEEDS);
}

/// Two voters are stopped just after a tick, when no spare has acknowledged that tick's commit offset yet.
#[test]
fn a_stop_waits_for_a_spare_that_lags_by_a_round_trip() {
    run(&Plan::from_seed(7193), false).unwrap();
}

/// A check that is never made proves nothing. Most runs found a group and recover, with twenty writes each and an election in every other.
#[test]
#[ignore = "runs in .ci/nightly"]
fn the_worlds_elect_write_change_voters_and_recover() {
    let mut all = Counts::default();
    for seed in 1..=200 {
        all += run(&Plan::from_seed(seed), false).expect("it holds").1;
    }
    // Only a replica that has fallen out of a short backlog reads from the files, and few of those worlds have one.
    for seed in 1..=20 {
        let plan = Plan { backlog_bytes: 300, ..Plan::without_procedures(seed).with_bad_disk() };
        all.reads_from_files += run(&plan, false).expect("it holds").1.reads_from_files;
    }
    eprintln!("{all:?}");
    assert!(all.foundings >= 150 && all.elections >= 100 && all.recoveries >= 100, "{all:?}");
    assert!(all.writes >= 4000 && all.reads >= 4000 && all.unknown_writes >= 100, "{all:?}");
    assert!(all.trials >= 30 && all.retirements >= 10 && all.full_disk_trials >= 2, "{all:?}");
    assert!(all.illness_trials >= 5, "{all:?}");
    assert!(all.rollbacks >= 10, "{all:?}");
    assert!(all.forces >= 10 && all.forced_writes >= 200 && all.abandoned_returns >= 10, "{all:?}");
    assert!(all.removals >= 20 && all.deletions >= 160 && all.equal_tables >= 80, "{all:?}");
    assert!(all.doubts >= 10 && all.set_aside >= 3 && all.disk_trials >= 5 && all.reads_from_files >= 3, "{all:?}");
    assert!(all.list_changes >= 50 && all.full_syncs >= 20 && all.resumed_ids >= 20 && all.closings >= 1, "{all:?}");
}
