//! A client keeps writing to a primary that restarts or stalls. Each guard keeps it from losing a write, and is missed when it is broken.

use super::{agreed, settled};
use aof::Fsync;
use member::StopMode;
use repl::mutants::{self, Mutant};
use sim::sentinel::World;
use sim::sentinel::plan::Plan;
use sim::sentinel::server::Disk;

const SEEDS: u64 = 8;

/// What happens to the primary.
type Story = fn(&mut World);

/// Three servers that know their three sentinels, with writes that no snapshot has.
fn written(seed: u64, aof: Option<Fsync>) -> World {
    let mut world = settled(Plan { seed, watched: true, save_every_ms: 0, info_ms: 1000, aof, ..Plan::quiet(3, 3) });
    write_for(&mut world, 500);
    world.run_for(1500);
    world
}

/// A client writes to the first server, and asks no sentinel.
fn write_for(world: &mut World, ms: u64) {
    for _ in 0..ms / 5 {
        world.write(0);
        world.run_for(5);
    }
}

fn restart(world: &mut World) {
    world.start_server(0, Disk::Old);
}

fn save(world: &mut World) {
    let server = &mut world.group.servers[0];
    let position = server.member().unwrap().position();
    server.file = Some(sim::replication::DataFile { data: server.data, table: server.table, position });
}

fn stop(world: &mut World, mode: StopMode) {
    world.remember_data(0);
    world.group.stop(0, mode, 1000, None);
    assert!(world.run_until_so(2000, |world| !world.server_runs(0)));
}

fn crashes_and_is_replaced(world: &mut World) {
    world.crash_server(0, true);
    world.run_for(5000);
    assert_ne!(world.believed_primary(), 0);
    // Only its own question can reach the sentinels in time: they stall right after they have answered.
    restart(world);
    world.run_for(50);
    let until = world.now + 4000;
    world.nodes.iter_mut().for_each(|sentinel| sentinel.hung_until = until);
}

fn crashes_and_is_back_at_once_with_an_old_file(world: &mut World) {
    save(world);
    write_for(world, 100);
    world.run_for(100);
    world.crash_server(0, true);
    restart(world);
}

fn stops_without_saving(world: &mut World) {
    save(world);
    write_for(world, 100);
    stop(world, StopMode { nosave: true, ..StopMode::default() });
    restart(world);
}

fn stops_cleanly_and_gets_an_old_file(world: &mut World) {
    save(world);
    let old = world.group.servers[0].file;
    write_for(world, 100);
    stop(world, StopMode { save: true, ..StopMode::default() });
    world.group.servers[0].file = old;
    restart(world);
}

fn stalls_and_is_replaced(world: &mut World) {
    world.group.servers[0].hung_until = world.now + 5000;
    world.run_for(4999);
    assert_ne!(world.believed_primary(), 0);
}

/// How many acknowledged writes the group has lost in the end.
fn lost(seed: u64, aof: Option<Fsync>, story: Story) -> usize {
    let mut world = written(seed, aof);
    story(&mut world);
    write_for(&mut world, 4000);
    let primary = agreed(&mut world, 90_000);
    assert!(world.acknowledged.len() >= 100);
    world.lost_on(primary)
}

#[test]
fn no_acknowledged_write_is_lost_unless_a_guard_is_broken() {
    let stories: [(Story, Mutant); 4] = [
        (crashes_and_is_replaced, Mutant::IgnoresVerdict),
        (crashes_and_is_back_at_once_with_an_old_file, Mutant::NoFenceAfterRestart),
        (stops_cleanly_and_gets_an_old_file, Mutant::CleanStopExcusesOldFile),
        (stalls_and_is_replaced, Mutant::NoLeadershipCheck),
    ];
    for (story, guard) in stories {
        for (seed, aof) in (1..=SEEDS).flat_map(|seed| [(seed, None), (seed, Some(Fsync::Always))]) {
            assert_eq!(lost(seed, aof, story), 0, "seed {seed} with {aof:?}, in the story for {guard:?}");
        }
        let is_found = mutants::with(guard, || (1..=SEEDS).any(|seed| lost(seed, None, story) > 0));
        assert!(is_found, "{guard:?} loses nothing");
    }
}

#[test]
fn a_stop_without_saving_loses_no_acknowledged_write() {
    for seed in 1..=SEEDS {
        assert_eq!(lost(seed, None, stops_without_saving), 0, "seed {seed}");
    }
}

/// The first server restarts with all that it has after the `story`. The sentinel and the second server hang meanwhile.
fn restarted_unseen(story: Story) -> World {
    let mut world = settled(Plan::quiet(1, 3));
    write_for(&mut world, 100);
    world.order(2, None);
    write_for(&mut world, 100);
    world.run_for(50);

    let until = world.now + 800;
    world.nodes[0].hung_until = until;
    world.group.servers[1].hung_until = until;
    story(&mut world);
    world.crash_server(2, true);
    world.crash_server(0, true);
    world.start_server(0, Disk::Whole);
    world.run_for(3000);
    world
}

#[test]
fn a_primary_that_has_copied_older_data_just_before_its_restart_is_replaced() {
    let mut world = restarted_unseen(|world| {
        world.order(0, Some(2));
        assert!(world.run_until_so(700, |world| world.is_linked(0)));
    });

    assert_eq!(agreed(&mut world, 30_000), 1);
    assert_eq!(world.lost_on(1), 0);
}

#[test]
fn a_primary_that_restarts_with_all_its_data_is_not_replaced() {
    assert_eq!(agreed(&mut restarted_unseen(|_| {}), 30_000), 0);

    let world = sentinel::mutants::with(sentinel::mutants::Mutant::EveryRestartLoses, || restarted_unseen(|_| {}));
    let violations = &world.checker.violations;
    assert!(violations.iter().any(|violation| violation.what.contains("has lost data")), "{violations:?}");
}
