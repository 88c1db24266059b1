//! Two operators who add and remove shards.

use super::scenarios::Verdict;
use client::mutants::Mutant as ToolFault;
use sim::Violation;
use sim::explore::Explored;
use sim::kinds::{self, Kind};
use sim::quorum::Counts;
use sim::shards::{Effect, Errand, Mishap, Operated, Wish, run};

/// How many seeds a plain `cargo test` runs.
const SEEDS: u64 = 4;
const TRADE: &str = "trade the slots";
pub const LOST_VOTER: &str = "has lost its voter";

#[test]
fn random_operators_harm_no_cluster() {
    kinds::must_hold("operators", 1..=SEEDS);
}

fn errand(operator: usize, at: u64, wish: Wish, set: usize) -> Errand {
    Errand { operator, at, wish, set, copy: None, mishap: None }
}

fn struck(errand: Errand, before: &'static str, after_steps: u64, effect: Effect) -> Errand {
    Errand { mishap: Some(Mishap { before, after_steps, effect }), ..errand }
}

fn outcome(shards: usize, spare_sets: usize, errands: &[Errand]) -> Result<Counts, Violation> {
    run(&Operated::quiet(shards, spare_sets, errands).0, std::env::var_os("VERBOSE").is_some())
        .map(|(_, counts)| counts)
}

#[track_caller]
fn assert_finds(what: &str, outcome: Result<Counts, Violation>) {
    assert!(outcome.as_ref().is_err_and(|violation| violation.what.contains(what)), "{outcome:?}");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn of_two_removals_at_once_one_refuses() {
    let both = || outcome(3, 0, &[errand(0, 2500, Wish::Remove, 1), errand(1, 2500, Wish::Remove, 2)]);

    let counts = both().unwrap();
    assert_eq!((counts.removed_shards, counts.refused_reshardings), (1, 1));
    assert_finds(TRADE, client::mutants::with(ToolFault::StoresNoIntent, both));
}

#[test]
fn a_joining_shard_is_removed_only_by_an_undo() {
    let addition = struck(errand(0, 2500, Wish::Add, 1), "migrateslots", 1, Effect::StallsLong);
    let against = |wish| outcome(1, 1, &[addition, errand(1, 8000, wish, 1)]).unwrap();

    let counts = against(Wish::Remove);
    assert_eq!((counts.added_shards, counts.removed_shards, counts.refused_reshardings), (1, 0, 1));
    let counts = against(Wish::UndoAdd);
    assert_eq!((counts.added_shards, counts.undone_reshardings, counts.refused_reshardings), (0, 1, 1));
}

#[test]
fn a_colleague_who_repeats_an_interrupted_addition_finishes_that_shard() {
    let addition = struck(errand(0, 2500, Wish::Add, 1), "migrateslots", 1, Effect::Dies);
    let counts = outcome(1, 2, &[addition, errand(1, 8000, Wish::Add, 2), errand(1, 8000, Wish::Add, 1)]).unwrap();
    assert_eq!((counts.added_shards, counts.refused_reshardings, counts.foundings), (1, 1, 2));
}

/// Both shards get the number 2. One command is refused and the other dies, and then both operators repeat theirs.
#[test]
fn an_interrupted_addition_is_finished_beside_a_refused_one_with_its_number() {
    let dying = |operator, at, set| struck(errand(operator, at, Wish::Add, set), "migrateslots", 0, Effect::Dies);
    let errands = [dying(0, 2500, 1), dying(1, 2550, 2), errand(0, 8000, Wish::Add, 1), errand(1, 8000, Wish::Add, 2)];
    let race = || outcome(1, 2, &errands);

    let counts = race().unwrap();
    assert_eq!((counts.operator_mishaps, counts.added_shards, counts.refused_reshardings), (1, 1, 2));
    let counts = client::mutants::with(ToolFault::TwinsAreAmbiguous, race).unwrap();
    assert_eq!((counts.added_shards, counts.refused_reshardings), (0, 3));
}

#[test]
fn a_removal_that_stalls_before_the_cluster_forgets_the_shard_cannot_be_called_off() {
    let removal = struck(errand(0, 2500, Wish::Remove, 1), "forget", 0, Effect::StallsLong);
    let race = || outcome(2, 0, &[removal, errand(1, 9000, Wish::UndoRemove, 1)]);

    let counts = race().unwrap();
    assert_eq!((counts.removed_shards, counts.refused_reshardings), (1, 1));
    assert_finds(LOST_VOTER, client::mutants::with(ToolFault::StoresNoIntent, race));
    assert_finds(LOST_VOTER, client::mutants::with(ToolFault::ForgetsLeavingShard, race));
}

pub fn a_stalled_job_brings_no_slot_to_a_shard_that_has_left() -> Verdict {
    let addition = struck(errand(0, 2500, Wish::Add, 1), "migrateslots", 0, Effect::StallsLong);
    let undo = struck(errand(1, 7000, Wish::UndoAdd, 1), "forget", 0, Effect::StallsLong);
    assert_eq!(outcome(1, 1, &[addition, undo])?.undone_reshardings, 1);
    Ok(())
}

pub fn a_stalled_reset_does_not_hit_the_next_shard_on_those_machines() -> Verdict {
    let removal = struck(errand(0, 2500, Wish::Remove, 1), "reset", 0, Effect::StallsLong);
    assert_eq!(outcome(2, 0, &[removal, errand(1, 9000, Wish::Add, 1)])?.added_shards, 1);
    Ok(())
}

#[test]
fn the_servers_refuse_the_orders_of_a_command_that_has_stalled() {
    a_stalled_job_brings_no_slot_to_a_shard_that_has_left().unwrap();
    a_stalled_reset_does_not_hit_the_next_shard_on_those_machines().unwrap();
}

#[test]
fn a_removal_that_stalls_at_its_end_forgets_no_server_of_the_next_shard() {
    let race = |before| {
        let removal = struck(errand(0, 2500, Wish::Remove, 1), before, 0, Effect::StallsLong);
        outcome(2, 0, &[removal, errand(1, 9000, Wish::Add, 1)])
    };

    for before in ["last-look", "last-decision"] {
        assert_eq!(race(before).unwrap().added_shards, 1);
    }
    assert_finds(LOST_VOTER, client::mutants::with(ToolFault::ForgetsByOldLook, || race("last-decision")));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn random_worlds_find_tools_that_store_no_intent() {
    let operators = Kind::named("operators").unwrap();
    for what in [TRADE, LOST_VOTER] {
        let fails = |seed| operators.check(seed).is_err_and(|found| found.what.contains(what));
        let seed = client::mutants::with(ToolFault::StoresNoIntent, || (1..=300).find(|seed| fails(*seed)));
        eprintln!("{what}: {seed:?}");
        assert!(seed.is_some(), "{what}");
    }
}

/// A check that is never made proves nothing.
#[test]
#[ignore = "runs in .ci/nightly"]
fn the_operators_add_remove_undo_and_are_refused() {
    let mut all = Counts::default();
    for seed in 1..=50 {
        all += run(&Operated::from_seed(seed).0, false).expect("it holds").1;
    }
    assert!(all.added_shards >= 10 && all.removed_shards >= 10 && all.undone_reshardings >= 3, "{all:?}");
    assert!(all.refused_reshardings >= 10 && all.operator_mishaps >= 20, "{all:?}");
}

/// A primary is replaced in a freeze, removed and added again. Its new group begins with the epoch that the old one
/// had.
#[test]
fn a_primary_that_was_replaced_in_a_freeze_may_lead_a_new_group() {
    kinds::must_hold("operators", 73_000_152..=73_000_152);
}
