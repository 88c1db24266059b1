//! `--before` a write that two archivers have received at different times, or that is made while a slot leaves its shard.

use super::directed::{Directed, WRITE, time};
use archive::catalog::Catalog;
use archive::mutants::{self, Mutant};
use archive::restore::{Goal, Plan, View};
use archive::{Position, ReplicationId, Sample, Scope, ShardId, Slots};
use base::slots::{SLOTS, Slot, SlotSet};
use sim::archives::Memory;
use std::ops::RangeInclusive;

const SHARD: ShardId = ShardId(0);
/// The step of the write.
const BAD: i64 = 16;
const END: i64 = 60;

/// The source has one write in each step.
fn position(step: i64) -> Position {
    Position { id: ReplicationId::parse(&[b'a'; 40]).unwrap(), offset: step as u64 * WRITE.len() as u64 }
}

/// An archiver that takes its base in the step `first`, and receives nothing in the steps `stalled`.
fn record(scope: Scope, first: i64, stalled: Option<RangeInclusive<i64>>) -> Memory {
    let mut archiver = Directed::new(scope);
    archiver.add_shard(time(first), SHARD, position(first));

    let all: SlotSet = (0..SLOTS as Slot).collect();
    let mut received = first;
    for step in first + 1..=END {
        let now = time(step);
        if stalled.as_ref().is_none_or(|stalled| !stalled.contains(&step)) {
            archiver.core.handle_bytes(now, SHARD, &WRITE.repeat((step - received) as usize)).unwrap();
            received = step;

            let slots = Slots { owned: all.clone(), assigned: all.clone(), ..Slots::default() };
            let sample = Sample { asked_ms: now.ms, answered_ms: now.ms, position: position(step), slots };
            archiver.core.handle_sample(now, SHARD, sample);
        }
        archiver.core.handle_tick(now);
    }
    archiver.stop(time(END))
}

fn plan_before_bad_write(one: Memory, other: Memory) -> Plan {
    one.objects.borrow_mut().append(&mut other.objects.borrow_mut());
    View::new(&one, Catalog::load(&one).unwrap()).plan(Goal::Before(position(BAD - 1)), None).unwrap()
}

#[test]
fn a_write_has_the_time_of_its_first_arrival() {
    for scope in [Scope::Server, Scope::Shard] {
        let plan = plan_before_bad_write(record(scope, 0, Some(2..=50)), record(scope, 0, None));

        assert_eq!(plan.ends(), [position(BAD - 1)], "{scope:?}");
        assert_eq!(plan.at_ms, time(BAD).ms, "{scope:?}");
    }
}

#[test]
fn a_shard_is_dated_no_later_than_the_first_cut_with_the_write() {
    let plan = plan_before_bad_write(record(Scope::Shard, 0, Some(BAD..=50)), record(Scope::Shard, BAD, None));

    assert_eq!(plan.ends(), [position(BAD - 1)]);
    assert!(plan.parts[0].at_ms <= time(BAD + 1).ms, "{plan:?}");
}

/// The step after which the shard gains the slot 1, and begins to move the slot 0 to a shard that is not archived yet.
const MOVE: i64 = BAD - 3;

/// The positions from which a restore before the write takes the slots 0 and 1.
fn ends_during_move() -> [Position; 2] {
    let mut archiver = Directed::new(Scope::Shard);
    archiver.add_shard(time(0), SHARD, position(0));

    for step in 1..=BAD + 2 {
        let mut owned: SlotSet = (0..SLOTS as Slot).collect();
        let mut slots = Slots::default();
        if step > MOVE {
            slots.migrating.insert(0, None);
        } else {
            owned.remove(1);
        }
        slots.assigned = owned.clone();
        slots.owned = owned;

        let now = time(step);
        let sample = Sample { asked_ms: now.ms, answered_ms: now.ms, position: position(step), slots };
        archiver.core.handle_bytes(now, SHARD, WRITE).unwrap();
        archiver.core.handle_sample(now, SHARD, sample);
        archiver.core.handle_tick(now);
    }

    let store = archiver.stop(time(BAD + 2));
    let plan = View::new(&store, Catalog::load(&store).unwrap()).plan(Goal::Before(position(BAD - 1)), None).unwrap();
    [0, 1].map(|slot| {
        let part = plan.parts.iter().find(|part| part.slots.as_ref().is_some_and(|slots| slots.contains(slot)));
        part.unwrap().route.end()
    })
}

/// The shard's stream deletes each key that it has moved, and the plan has no share of the target.
#[test]
fn a_slot_that_is_leaving_stays_at_its_last_sample() {
    assert_eq!(ends_during_move(), [position(MOVE), position(BAD - 1)]);
    assert_eq!(mutants::with(Mutant::OldSampleProvesSlots, ends_during_move), [position(BAD - 1); 2]);
}
