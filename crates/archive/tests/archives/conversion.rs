//! One chain that is a group's, then a shard's, and then a group's again.

use crate::store::Memory;
use archive::catalog::Catalog;
use archive::object::Writer;
use archive::restore::{Goal, View};
use archive::upkeep::{RetentionNeeds, Upkeep};
use archive::{
    Action, Archiver, FileId, Name, Now, Origin, Position, ReplicationId, Sample, Scope, Settings, ShardId, Slots,
};
use base::slots::{SLOTS, Slot, SlotSet};
use std::collections::BTreeMap;

const SHARD: ShardId = ShardId(0);
const WRITE: &[u8] = b"*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n";
const STEP_MS: i64 = 250;

fn time(step: i64) -> Now {
    Now { ms: 1_000_000 + step * STEP_MS, steady_ms: step * STEP_MS, agrees_with_system: true }
}

fn position(step: i64) -> Position {
    Position { id: ReplicationId::parse(&[b'a'; 40]).unwrap(), offset: step as u64 * WRITE.len() as u64 }
}

fn scope(step: i64) -> Scope {
    if (22..43).contains(&step) { Scope::Shard } else { Scope::Server }
}

/// An archive with one write in each of 60 steps.
fn record() -> Memory {
    let store = Memory::new(1);
    let settings = Settings {
        scope: Scope::Server,
        spool_bytes: 1 << 20,
        segment_ms: 1000,
        base_ms: i64::MAX,
        is_command: |_| true,
    };
    let mut core = Archiver::new(settings, time(0), &[]);
    let base = core.name_base(time(0).ms, position(0), Some(position(0)));
    let mut writer = Writer::default();
    store.put(&Name::Base(base), [writer.snapshot(b"REDIS"), writer.finish(&Name::Base(base))].concat()).unwrap();
    core.add_shard(time(0), SHARD, None);
    core.handle_base(time(0), SHARD, &base, 1, Origin::Link);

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
    core.handle_stop(time(60));

    let mut drafts: BTreeMap<FileId, Vec<u8>> = BTreeMap::new();
    for action in core.take_actions() {
        match action {
            Action::Append { draft, bytes } => drafts.entry(draft).or_default().extend(bytes),
            Action::Seal { draft, name, .. } => store.put(&name, drafts.remove(&draft).unwrap()).unwrap(),
            Action::Truncate { .. } | Action::Remove { .. } => unreachable!("no link breaks, and nothing is uploaded"),
        }
    }
    store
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
