//! One chain that is a group's, then a shard's, and then a group's again.

use super::directed::{Directed, WRITE, time};
use archive::catalog::Catalog;
use archive::mutants::{self, Mutant};
use archive::name::Base;
use archive::object::Writer;
use archive::restore::{Goal, Refusal, View};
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

/// The write of step 31 is a late one. Before the one of step 51, the group is converted again.
#[test]
fn the_data_before_a_write_is_refused_if_it_may_lack_other_shards() {
    for has_second_shard in [false, true] {
        let mut archiver = late_archiver(has_second_shard);
        assert!(archiver.core.change_scope(time(51), Scope::Shard));
        archiver.core.handle_bytes(time(52), SHARD, WRITE).unwrap();

        let store = archiver.stop(time(53));
        let mut view = View::new(&store, Catalog::load(&store).unwrap());
        for write in [position(30), position(50)] {
            let plan = view.plan(Goal::Before(write), None);
            if has_second_shard {
                assert!(matches!(plan, Err(Refusal::NotOffered(_))), "{plan:?}");
            } else {
                assert_eq!(plan.unwrap().ends(), [write]);
            }
        }
    }
}
