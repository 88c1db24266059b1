//! One chain that is a group's, then a shard's, and then a group's again.

use crate::directed::{Directed, WRITE, time};
use crate::store::Memory;
use archive::catalog::Catalog;
use archive::restore::{Goal, View};
use archive::upkeep::{RetentionNeeds, Upkeep};
use archive::{Now, Position, ReplicationId, Sample, Scope, ShardId, Slots};
use base::slots::{SLOTS, Slot, SlotSet};

const SHARD: ShardId = ShardId(0);

fn position(step: i64) -> Position {
    Position { id: ReplicationId::parse(&[b'a'; 40]).unwrap(), offset: step as u64 * WRITE.len() as u64 }
}

fn scope(step: i64) -> Scope {
    if (22..43).contains(&step) { Scope::Shard } else { Scope::Server }
}

/// An archive with one write in each of 60 steps.
fn record() -> Memory {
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
    let store = record();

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
