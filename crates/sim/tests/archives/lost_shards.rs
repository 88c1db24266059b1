//! A shard loses all its disks, and an empty one takes its slots.

use super::directed::{Directed, WRITE, time};
use archive::abandoned::successor;
use archive::catalog::Catalog;
use archive::lost_shard::lost_shards;
use archive::restore::{Goal, View};
use archive::store::Entry;
use archive::{Name, Position, ReplicationId, Sample, Scope, ShardId, Slots};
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

            let lost = lost_shards(&store, &catalog, &latest).unwrap();
            assert_eq!(lost.len(), 1, "{first}, {forgotten}");
            assert_eq!(lost[0].slots, slots_of(OLD));

            let before = view.plan(Goal::Cut(lost[0].cut_ms), None).unwrap();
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
fn an_idle_shard_that_gives_slots_to_a_new_one_is_not_lost() {
    for moved in [REBUILD + 1, REBUILD + 4, END - 8] {
        let store = record_move_from_idle_shard(moved);
        let catalog = Catalog::load(&store).unwrap();
        let latest = View::new(&store, catalog.without(&[])).plan(Goal::Latest, None).unwrap();

        assert_eq!(latest.parts.len(), 3, "{moved}");
        assert_eq!(lost_shards(&store, &catalog, &latest).unwrap(), [], "{moved}");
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
fn a_removed_shard_is_not_lost_if_the_next_owner_has_only_a_later_base_left() {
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

    // A second archiver has joined an old save, and retention has kept only that base.
    let replace_base = |mut entry: Entry| {
        if let Name::Base(base) = &mut entry.name
            && base.position == position(OTHER, 1)
        {
            base.at_ms = time(LOSS + 1).ms;
        }
        entry
    };
    let catalog = Catalog::new(Catalog::load(&store).unwrap().entries().iter().copied().map(replace_base));
    let latest = View::new(&store, catalog.without(&[])).plan(Goal::Latest, None).unwrap();

    assert_eq!(latest.ends(), [position(OTHER, END)]);
    assert_eq!(lost_shards(&store, &catalog, &latest).unwrap(), []);
}

#[test]
fn a_shard_that_gives_slots_away_between_a_failover_and_a_full_sync_is_not_lost() {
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
    assert_eq!(lost_shards(&store, &catalog, &latest).unwrap(), []);
}

/// The old shard is removed while the archiver hears nothing. The cluster becomes a group, and then a cluster again. A
/// new shard begins before that cluster has its first cut.
#[test]
fn a_new_shard_does_not_replace_one_that_was_removed_before_an_undone_conversion() {
    let all: SlotSet = (0..SLOTS as Slot).collect();
    let mut archiver = Directed::new(Scope::Shard);
    for step in 1..=LOSS {
        for shard in [OLD, OTHER] {
            feed(&mut archiver, step, shard, position(shard, step), slots_of(shard), step == 1);
        }
        archiver.core.handle_tick(time(step));
    }

    archiver.core.remove_shard(time(LOSS + 1), ShardId(OLD.into()));
    assert!(archiver.core.change_scope(time(LOSS + 1), Scope::Server));
    for step in LOSS + 1..REBUILD {
        feed(&mut archiver, step, OTHER, position(OTHER, step), all.clone(), false);
        archiver.core.handle_tick(time(step));
    }

    assert!(archiver.core.change_scope(time(REBUILD - 1), Scope::Shard));
    for step in REBUILD..=END {
        feed(&mut archiver, step, NEW, position(NEW, step), SlotSet::default(), step == REBUILD);
        feed(&mut archiver, step, OTHER, position(OTHER, step), all.clone(), false);
        archiver.core.handle_tick(time(step));
    }

    let store = archiver.stop(time(END));
    let catalog = Catalog::load(&store).unwrap();
    let plan = View::new(&store, catalog.without(&[])).plan(Goal::Time(time(LOSS - 4).ms), None).unwrap();
    assert_eq!(plan.parts.len(), 2);
    assert_eq!(successor(&store, &catalog, &plan, &|_| Vec::new()), None);
}

/// The idle old shard has begun to move a slot without keys. It is sampled just before the new shard's base, and
/// then not until the step `heard`. The move ends four steps later.
fn record_open_move_from_idle_shard(heard: i64) -> Memory {
    let mut archiver = Directed::new(Scope::Shard);
    let all: SlotSet = (0..SLOTS as Slot).collect();

    for step in 1..=END {
        let now = time(step);
        let is_moved = step >= heard + 4;
        let mut sample = |shard: u8, position: Position, slots: Slots| {
            let id = ShardId(shard.into());
            if step == if shard == NEW { REBUILD } else { 1 } {
                archiver.add_shard(now, id, position);
            } else if shard != OLD {
                archiver.core.handle_bytes(now, id, WRITE).unwrap();
            }
            let slots = Slots { assigned: all.clone(), ..slots };
            archiver.core.handle_sample(now, id, Sample { asked_ms: now.ms, answered_ms: now.ms, position, slots });
        };

        let mut old = Slots { owned: (Slot::from(is_moved)..100).collect(), ..Slots::default() };
        let mut new = Slots { owned: (0..Slot::from(is_moved)).collect(), ..Slots::default() };
        if step >= REBUILD - 1 && !is_moved {
            old.migrating.insert(0, Some(ShardId(NEW.into())));
            new.importing.insert(0);
        }

        if !(REBUILD + 1..heard).contains(&step) {
            sample(OLD, position(OLD, 1), old);
        }
        if step >= REBUILD {
            sample(NEW, position(NEW, step), new);
        }
        sample(OTHER, position(OTHER, step), Slots { owned: slots_of(OTHER), ..Slots::default() });
        archiver.core.handle_tick(now);
    }
    archiver.into_store()
}

#[test]
fn an_idle_shard_is_not_lost_while_cuts_have_its_slot_from_both_ends_of_a_move() {
    for heard in [REBUILD + 1, REBUILD + 8, END + 1] {
        let store = record_open_move_from_idle_shard(heard);
        let catalog = Catalog::load(&store).unwrap();
        let latest = View::new(&store, catalog.without(&[])).plan(Goal::Latest, None).unwrap();

        assert_eq!(latest.parts.len(), 3, "{heard}");
        assert_eq!(lost_shards(&store, &catalog, &latest).unwrap(), [], "{heard}");
    }
}
