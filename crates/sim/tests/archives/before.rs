//! `--before` a write that two archivers have received at different times.

use super::directed::{Directed, WRITE, time};
use archive::catalog::Catalog;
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
