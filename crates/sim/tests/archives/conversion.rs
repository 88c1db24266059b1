//! One chain that is a group's, then a shard's, and then a group's again.

use super::directed::{Directed, WRITE, time};
use archive::catalog::Catalog;
use archive::mutants::{self, Mutant};
use archive::name::Base;
use archive::object::Writer;
use archive::restore::{Goal, Plan, Refusal, View};
use archive::store::Entry;
use archive::upkeep::{RetentionNeeds, Upkeep};
use archive::{Name, Now, Position, ReplicationId, Sample, Scope, ShardId, Slots};
use base::slots::{SLOTS, Slot, SlotSet};
use sim::archives::Memory;

const SHARD: ShardId = ShardId(0);

fn position(step: i64) -> Position {
    Position { id: ReplicationId::parse(&[b'a'; 40]).unwrap(), offset: step as u64 * WRITE.len() as u64 }
}

fn scope(step: i64) -> Scope {
    if (22..43).contains(&step) { Scope::Shard } else { Scope::Server }
}

/// An archive with one write in each of 60 steps.
fn record(scope: fn(i64) -> Scope) -> Memory {
    let mut archiver = Directed::new(Scope::Server);
    archiver.add_shard(time(0), SHARD, position(0));

    let core = &mut archiver.core;
    let all: SlotSet = (0..SLOTS as Slot).collect();
    for step in 1..=60 {
        let now = time(step);
        if scope(step) != core.scope() {
            assert!(core.change_scope(Now { ms: now.ms - 1, ..now }, scope(step)));
        }
        core.handle_bytes(now, SHARD, WRITE).unwrap();
        let slots = Slots { owned: all.clone(), assigned: all.clone(), ..Slots::default() };
        core.handle_sample(
            now,
            SHARD,
            Sample { asked_ms: now.ms, answered_ms: now.ms, position: position(step), slots },
        );
        core.handle_tick(now);
    }
    archiver.stop(time(60))
}

#[test]
fn each_moment_keeps_its_data_and_its_scope_through_merges_and_retention() {
    let store = record(scope);

    for first_kept in [1, 30, 50] {
        let needs = RetentionNeeds { horizon_ms: time(first_kept).ms, ..RetentionNeeds::default() };
        let mut upkeep = Upkeep::new(&Catalog::load(&store).unwrap(), 9_000_000, 1_000_000, needs, &[]);
        while upkeep.step(&store).unwrap() {}

        let mut view = View::new(&store, Catalog::load(&store).unwrap());
        for step in first_kept..=60 {
            let plan = view.plan(Goal::Time(time(step).ms), None).unwrap();
            assert_eq!(plan.ends(), [position(step)], "{step}");
            assert_eq!(plan.parts[0].slots.is_some(), scope(step) == Scope::Shard, "{step}");
        }
    }
}

/// A run whose clock was two hours ahead has left bases of two unconnected histories, from before the conversion.
#[test]
fn the_latest_data_is_the_clusters_although_misdated_chains_of_the_group_overlap() {
    let store = record(|step| if step < 22 { Scope::Server } else { Scope::Shard });
    let former = Position { id: ReplicationId::parse(&[b'b'; 40]).unwrap(), offset: 0 };
    for (step, position) in [(0, former), (20, position(1))] {
        let at_ms = time(step).ms + 7_200_000;
        let name = Name::Base(Base { at_ms, scope: Scope::Server, position, is_timely: true });
        let mut writer = Writer::default();
        store.put(&name, [writer.snapshot(b"REDIS"), writer.finish(&name)].concat()).unwrap();
    }

    let latest = || View::new(&store, Catalog::load(&store).unwrap()).plan(Goal::Latest, None);
    assert_eq!(latest().unwrap().ends(), [position(60)]);
    assert!(matches!(mutants::with(Mutant::QuestionHidesConversion, latest), Err(Refusal::Ambiguous(_))));
}

#[test]
fn a_group_offers_no_moment_after_an_undone_conversion_until_the_archiver_has_caught_up() {
    let all: SlotSet = (0..SLOTS as Slot).collect();
    let sample = |step: i64, offset_step: i64| Sample {
        asked_ms: time(step).ms,
        answered_ms: time(step).ms,
        position: position(offset_step),
        slots: Slots { owned: all.clone(), assigned: all.clone(), ..Slots::default() },
    };
    let mut archiver = Directed::new(Scope::Shard);
    archiver.add_shard(time(0), SHARD, position(0));

    let core = &mut archiver.core;
    core.handle_bytes(time(1), SHARD, WRITE).unwrap();
    core.handle_sample(time(1), SHARD, sample(1, 1));
    core.handle_tick(time(1));
    assert!(core.change_scope(time(2), Scope::Server));

    // This write is from the time of the cluster, and may bring a slot's keys.
    core.handle_bytes(time(4), SHARD, WRITE).unwrap();
    core.handle_sample(time(4), SHARD, sample(4, 2));

    let store = archiver.stop(time(5));
    let mut view = View::new(&store, Catalog::load(&store).unwrap());
    assert_eq!(view.plan(Goal::Time(time(3).ms), None), Err(Refusal::NotOffered(time(3).ms)));
    assert_eq!(view.plan(Goal::Time(time(5).ms), None).unwrap().ends(), [position(2)]);
}

/// An archiver that gets the writes of the steps 21 to 50 only in step 50, when the conversion has been undone.
fn late_archiver(has_second_shard: bool) -> Directed {
    let second = |step| Position { id: ReplicationId::parse(&[b'b'; 40]).unwrap(), ..position(step) };
    let all: SlotSet = (0..SLOTS as Slot).collect();
    let boundary = if has_second_shard { 100 } else { 0 };

    let mut archiver = Directed::new(Scope::Shard);
    archiver.add_shard(time(0), SHARD, position(0));
    if has_second_shard {
        archiver.add_shard(time(0), ShardId(1), second(0));
    }

    let core = &mut archiver.core;
    for step in 1..=20 {
        let now = time(step);
        let shards = [(SHARD, position(step), boundary..SLOTS as Slot), (ShardId(1), second(step), 0..boundary)];
        for (shard, position, owned) in shards.into_iter().filter(|(.., owned)| !owned.is_empty()) {
            let slots = Slots { owned: owned.collect(), assigned: all.clone(), ..Slots::default() };
            core.handle_bytes(now, shard, WRITE).unwrap();
            core.handle_sample(now, shard, Sample { asked_ms: now.ms, answered_ms: now.ms, position, slots });
        }
        core.handle_tick(now);
    }

    core.handle_tick(time(49));
    if has_second_shard {
        core.remove_shard(time(49), ShardId(1));
    }
    assert!(core.change_scope(time(49), Scope::Server));
    core.handle_bytes(time(50), SHARD, &WRITE.repeat(30)).unwrap();
    archiver
}

/// The plan before the write of step 31.
fn plan_before_late_write(has_second_shard: bool) -> Plan {
    let store = late_archiver(has_second_shard).stop(time(50));
    View::new(&store, Catalog::load(&store).unwrap()).plan(Goal::Before(position(30)), None).unwrap()
}

#[test]
fn a_late_write_after_an_undone_conversion_goes_back_to_the_last_cut_if_there_were_other_shards() {
    let plan = plan_before_late_write(true);
    assert_eq!(plan.parts.len(), 2);
    assert!(plan.parts.iter().all(|part| part.at_ms == time(20).ms), "{plan:?}");

    assert_eq!(plan_before_late_write(false).ends(), [position(30)]);
}

#[test]
fn a_late_write_after_an_undone_conversion_is_refused_once_the_cuts_and_the_other_shard_have_expired() {
    let store = late_archiver(true).stop(time(50));
    let is_kept = |entry: &Entry| entry.name.end().is_some_and(|(end, _)| end.id == position(0).id);
    let catalog = Catalog::new(Catalog::load(&store).unwrap().entries().iter().copied().filter(is_kept));

    let plan = View::new(&store, catalog).plan(Goal::Before(position(30)), None);
    assert!(matches!(plan, Err(Refusal::NotOffered(_))), "{plan:?}");
}

/// The store has another shard's base, but no object of the first one from the time of the cluster.
#[test]
fn a_late_write_needs_a_cut_although_the_archive_never_saw_its_server_as_a_shard() {
    let mut archiver = Directed::new(Scope::Server);
    archiver.add_shard(time(0), SHARD, position(0));
    assert!(archiver.core.change_scope(time(1), Scope::Shard));
    archiver.add_shard(time(2), ShardId(1), Position { id: ReplicationId::parse(&[b'b'; 40]).unwrap(), offset: 0 });
    archiver.core.remove_shard(time(49), ShardId(1));
    assert!(archiver.core.change_scope(time(49), Scope::Server));
    archiver.core.handle_bytes(time(50), SHARD, &WRITE.repeat(50)).unwrap();

    let store = archiver.stop(time(50));
    let is_kept = |entry: &Entry| entry.name.end() != Some((position(0), Scope::Shard));
    let mut view =
        View::new(&store, Catalog::new(Catalog::load(&store).unwrap().entries().iter().copied().filter(is_kept)));

    // This archive has no cut to go back to.
    let plan = view.plan(Goal::Before(position(30)), None);
    assert!(matches!(plan, Err(Refusal::NotOffered(_))), "{plan:?}");
    assert!(view.catalog().may_lack_other_shards(position(50), time(50).ms));
}

/// The same, in an archive that has a cut.
#[test]
fn a_late_write_goes_back_to_a_cut_after_a_crash_has_lost_the_segments_of_its_shard() {
    sim::kinds::must_hold("archives", 78_000_831..=78_000_831);
}

/// One archiver stores a write as a shard's. The other is late, and stores the stream up to that write as a group's.
#[test]
fn a_late_end_of_a_group_is_not_taken_for_the_data_before_a_conversion() {
    sim::kinds::must_hold("archives", 61_000_122..=61_000_122);
}

#[test]
fn the_latest_data_may_lack_other_shards_until_the_archiver_has_caught_up_with_the_group() {
    let cases = [(true, false, true), (true, true, false), (false, false, false)];
    for (has_second_shard, has_caught_up, may_lack) in cases {
        let mut archiver = late_archiver(has_second_shard);
        if has_caught_up {
            let at_ms = time(50).ms;
            let sample =
                Sample { asked_ms: at_ms, answered_ms: at_ms, position: position(50), slots: Slots::default() };
            archiver.core.handle_sample(time(50), SHARD, sample);
        }

        let store = archiver.stop(time(51));
        let mut view = View::new(&store, Catalog::load(&store).unwrap());
        let plan = view.plan(Goal::Latest, None).unwrap();
        assert_eq!(plan.ends(), [position(50)]);
        assert_eq!(view.catalog().may_lack_other_shards(position(50), plan.at_ms), may_lack, "{has_caught_up}");
    }
}

/// A save from the time of the shard would have half of a move, and be stored as the group's base.
#[test]
fn no_save_outlasts_the_restart_of_a_conversion() {
    sim::kinds::must_hold("archives", 77_000_632..=77_000_632);
}

/// The archiver is still late when the group is converted again, and the new cluster has no cut yet.
#[test]
fn the_latest_data_between_two_conversions_is_the_same_for_a_repeated_restore() {
    for has_second_shard in [false, true] {
        let mut archiver = late_archiver(has_second_shard);
        assert!(archiver.core.change_scope(time(51), Scope::Shard));
        archiver.core.handle_bytes(time(52), SHARD, WRITE).unwrap();

        let store = archiver.stop(time(53));
        let mut view = View::new(&store, Catalog::load(&store).unwrap());
        let latest = view.plan(Goal::Latest, None).unwrap();
        assert_eq!(latest.parts.len(), 1 + usize::from(has_second_shard));
        assert_eq!(view.plan(Goal::Before(position(50)), None).unwrap().ends(), latest.ends());
    }
}

/// The first run has warned that its data may lack other shards. The data before the next write is the last cut.
#[test]
fn a_repeated_restore_takes_the_same_late_end_after_the_archiver_has_stored_more() {
    let store = late_archiver(true).stop(time(50));
    let first = View::new(&store, Catalog::load(&store).unwrap()).plan(Goal::Latest, None).unwrap();
    assert_eq!(first.ends(), [position(50)]);

    let mut archiver = late_archiver(true);
    archiver.core.handle_bytes(time(51), SHARD, WRITE).unwrap();
    let store = archiver.stop(time(51));
    let mut view = View::new(&store, Catalog::load(&store).unwrap());
    assert_eq!(view.plan(Goal::End(position(50)), None).unwrap().ends(), first.ends());
    assert_eq!(view.plan(Goal::Before(position(50)), None).unwrap().parts.len(), 2);
}

/// One archiver has a group's write in a timely segment. The other has stored an empty segment of the shard before it.
#[test]
fn a_timely_write_of_a_group_needs_no_cut() {
    sim::kinds::must_hold("archives", 77_001_451..=77_001_451);
}

/// One archiver is behind at the conversion, and stores an empty segment of the shard within the other's segment of the
/// group.
#[test]
fn the_first_write_after_a_conversion_needs_no_cut_if_one_archiver_has_kept_up() {
    sim::kinds::must_hold("archives", 77_002_976..=77_002_976);
}
