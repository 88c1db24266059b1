//! The list of the chains that end without a continuation.

use super::directed::{Directed, WRITE, time};
use archive::catalog::Catalog;
use archive::endings::endings;
use archive::restore::{Goal, View};
use archive::{Position, ReplicationId, Sample, Scope, ShardId, Slots};
use base::slots::{SLOTS, Slot, SlotSet};
use sim::archives::Memory;

const OLD: u8 = 0;
const OTHER: u8 = 1;
const NEW: u8 = 2;
/// The last step in which the old shard runs.
const LOSS: i64 = 20;
/// The first step of the new shard.
const REBUILD: i64 = 60;
const END: i64 = 80;

/// Each running shard has one write in each step.
fn position(shard: u8, step: i64) -> Position {
    Position { id: ReplicationId::parse(&[b'a' + shard; 40]).unwrap(), offset: step as u64 * WRITE.len() as u64 }
}

fn slots_of(shard: u8) -> SlotSet {
    if shard == OTHER { (100..SLOTS as Slot).collect() } else { (0..100).collect() }
}

/// The first bases arrive in the step `first`, and the cluster forgets the old shard in the step `forgotten`.
fn record(first: i64, forgotten: i64) -> Memory {
    let mut archiver = Directed::new(Scope::Shard);
    let all: SlotSet = (0..SLOTS as Slot).collect();

    for step in 1..=END {
        let now = time(step);
        if step == forgotten {
            archiver.core.remove_shard(now, ShardId(OLD.into()));
        }

        let assigned = if (forgotten..REBUILD).contains(&step) { slots_of(OTHER) } else { all.clone() };
        for (shard, life) in [(OLD, first..=LOSS), (OTHER, first..=END), (NEW, REBUILD..=END)] {
            let id = ShardId(shard.into());
            let position = position(shard, step);
            if step == *life.start() {
                archiver.add_shard(now, id, position);
            } else if life.contains(&step) {
                archiver.core.handle_bytes(now, id, WRITE).unwrap();
            } else {
                continue;
            }

            let slots = Slots { owned: slots_of(shard), assigned: assigned.clone(), ..Slots::default() };
            archiver.core.handle_sample(now, id, Sample { asked_ms: now.ms, answered_ms: now.ms, position, slots });
        }
        archiver.core.handle_tick(now);
    }
    archiver.stop(time(END))
}

#[test]
fn the_last_data_of_a_lost_shard_is_found_however_long_its_slots_had_no_owner() {
    for first in [1, 4, 10] {
        for forgotten in [LOSS + 1, LOSS + 4, LOSS + 20, REBUILD - 1, REBUILD] {
            let store = record(first, forgotten);
            let catalog = Catalog::load(&store).unwrap();
            let mut view = View::new(&store, catalog.without(&[]));
            let latest = view.plan(Goal::Latest, None).unwrap();

            let [ending] = &endings(&store, &catalog, &latest)[..] else { panic!("{first}, {forgotten}") };
            let last = ending.last_slots.as_ref().unwrap();
            assert_eq!(ending.tip.position, position(OLD, LOSS));
            assert!((time(LOSS).ms..time(REBUILD).ms).contains(&ending.tip.last_ms));
            assert_eq!(last.slots, slots_of(OLD));
            assert!(!ending.is_restored);

            let before = view.plan(Goal::Cut(last.until_ms), None).unwrap();
            assert!(endings(&store, &catalog, &before)[0].is_restored);
            assert!(before.ends().contains(&position(OLD, LOSS)), "{first}, {forgotten}");
        }
    }
}

/// The old shard takes no write after [`LOSS`], but keeps running. In the step `moved` it gives the new shard 50 slots.
fn record_move_from_idle_shard(moved: i64) -> Memory {
    let mut archiver = Directed::new(Scope::Shard);
    let all: SlotSet = (0..SLOTS as Slot).collect();

    for step in 1..=END {
        let now = time(step);
        let boundary = if step < moved { 0 } else { 50 };
        for (shard, first, owned) in
            [(OLD, 1, (boundary..100).collect()), (OTHER, 1, slots_of(OTHER)), (NEW, REBUILD, (0..boundary).collect())]
        {
            let id = ShardId(shard.into());
            let last_write = if shard == OLD { LOSS } else { END };
            let position = position(shard, step.min(last_write));
            if step < first {
                continue;
            } else if step == first {
                archiver.add_shard(now, id, position);
            } else if step <= last_write {
                archiver.core.handle_bytes(now, id, WRITE).unwrap();
            }

            let slots = Slots { owned, assigned: all.clone(), ..Slots::default() };
            archiver.core.handle_sample(now, id, Sample { asked_ms: now.ms, answered_ms: now.ms, position, slots });
        }
        archiver.core.handle_tick(now);
    }
    archiver.into_store()
}

#[test]
fn an_idle_shard_that_gives_slots_to_a_new_one_has_not_ended() {
    for moved in [REBUILD + 1, REBUILD + 4, END - 8] {
        let store = record_move_from_idle_shard(moved);
        let catalog = Catalog::load(&store).unwrap();
        let latest = View::new(&store, catalog.without(&[])).plan(Goal::Latest, None).unwrap();

        assert_eq!(latest.parts.len(), 3, "{moved}");
        assert_eq!(endings(&store, &catalog, &latest), [], "{moved}");
    }
}

/// Gives the archiver a shard's write of this step, or its base if `is_first` is set, and then a sample.
fn feed(archiver: &mut Directed, step: i64, shard: u8, position: Position, owned: SlotSet, is_first: bool) {
    let now = time(step);
    let id = ShardId(shard.into());
    if is_first {
        archiver.add_shard(now, id, position);
    } else {
        archiver.core.handle_bytes(now, id, WRITE).unwrap();
    }

    let slots = Slots { owned, assigned: (0..SLOTS as Slot).collect(), ..Slots::default() };
    archiver.core.handle_sample(now, id, Sample { asked_ms: now.ms, answered_ms: now.ms, position, slots });
}

#[test]
fn a_removed_shard_is_listed_with_its_last_slots_or_without_any_if_the_cuts_are_gone() {
    let mut archiver = Directed::new(Scope::Shard);
    for step in 1..=END {
        if step <= LOSS {
            feed(&mut archiver, step, OLD, position(OLD, step), slots_of(OLD), step == 1);
        } else if step == LOSS + 1 {
            archiver.core.remove_shard(time(step), ShardId(OLD.into()));
        }
        let owned = if step <= LOSS { slots_of(OTHER) } else { (0..SLOTS as Slot).collect() };
        feed(&mut archiver, step, OTHER, position(OTHER, step), owned, step == 1);
        archiver.core.handle_tick(time(step));
    }
    let store = archiver.stop(time(END));

    let catalog = Catalog::load(&store).unwrap();
    let latest = View::new(&store, catalog.without(&[])).plan(Goal::Latest, None).unwrap();
    let listed = |catalog: &Catalog| -> Vec<_> {
        let all = endings(&store, catalog, &latest).into_iter();
        all.map(|ending| (ending.tip.position, ending.last_slots.map(|last| last.slots))).collect()
    };
    assert_eq!(listed(&catalog), [(position(OLD, LOSS), Some(slots_of(OLD)))]);

    let without_cuts = Catalog::new(catalog.entries().iter().copied().filter(|entry| entry.name.end().is_some()));
    assert_eq!(listed(&without_cuts), [(position(OLD, LOSS), None)]);
}

#[test]
fn a_shard_that_gives_slots_away_between_a_failover_and_a_full_sync_has_not_ended() {
    const PROMOTED: u8 = 3;
    let old = ShardId(OLD.into());

    let mut archiver = Directed::new(Scope::Shard);
    for step in 1..=END {
        let now = time(step);
        if step <= LOSS {
            feed(&mut archiver, step, OLD, position(OLD, step), slots_of(OLD), step == 1);
        } else if step == LOSS + 1 {
            archiver.core.handle_link_lost(now, old);
            archiver.core.handle_continue(now, old, Some(position(PROMOTED, step).id));
            archiver.core.handle_bytes(now, old, WRITE).unwrap();
            archiver.core.remove_shard(now, old);
        } else if step >= REBUILD {
            feed(&mut archiver, step, PROMOTED, position(PROMOTED, step), (50..100).collect(), step == REBUILD);
            feed(&mut archiver, step, NEW, position(NEW, step), (0..50).collect(), step == REBUILD);
        }
        feed(&mut archiver, step, OTHER, position(OTHER, step), slots_of(OTHER), step == 1);
        archiver.core.handle_tick(now);
    }
    let store = archiver.stop(time(END));
    let catalog = Catalog::load(&store).unwrap();
    let latest = View::new(&store, catalog.without(&[])).plan(Goal::Latest, None).unwrap();

    assert_eq!(latest.parts.len(), 3);
    assert_eq!(endings(&store, &catalog, &latest), []);
}
