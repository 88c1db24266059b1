//! An operator moves a group or takes a server out of it, and no guard stands in the way.

use super::{agreed, no_violations, settled};
use repl::mutants::{self, Mutant};
use sim::sentinel::World;
use sim::sentinel::plan::Plan;
use sim::sentinel::server::Disk;

const SEEDS: u64 = 4;

/// Three servers with data, which know their three sentinels.
fn written(seed: u64) -> World {
    let mut world = settled(Plan { seed, watched: true, info_ms: 1000, ..Plan::quiet(3, 3) });
    for _ in 0..10 {
        world.write(0);
    }
    world.run_for(100);
    world
}

fn crash_sentinels(world: &mut World) {
    for node in 0..3 {
        world.crash_sentinel(node, true);
    }
}

fn wait_for_link(world: &mut World, server: usize) {
    assert!(world.run_until_so(5000, |world| world.is_linked(server)), "server {server} has no link");
}

/// The role goes to the second server and back, in the first seconds of a new group. The third misses both changes.
fn serves_a_sync_after_two_promotions(seed: u64) -> bool {
    let mut world = written(seed);
    crash_sentinels(&mut world);
    world.crash_server(2, true);

    world.order(1, None);
    world.order(0, Some(1));
    wait_for_link(&mut world, 0);
    world.order(0, None);
    assert_eq!(world.group.servers[0].full_syncs, 0);

    world.start_server(2, Disk::Whole);
    let is_served = world.run_until_so(2000, |world| world.is_linked(2));
    no_violations(&world);
    is_served
}

#[test]
fn a_server_that_has_followed_a_stream_no_longer_counts_as_empty() {
    for seed in 1..=SEEDS {
        assert!(serves_a_sync_after_two_promotions(seed), "seed {seed}");
    }
    assert!(!mutants::with(Mutant::EmptyDespiteStream, || serves_a_sync_after_two_promotions(1)));
}

/// The first server is replaced, returns, and is stopped. These sentinels then forget it, and it starts without
/// `replicaof`.
fn restarted_after_reset(seed: u64, reset: &[usize], down: &[usize]) -> World {
    let mut world = written(seed);
    replace_first(&mut world);
    world.crash_server(0, true);
    world.run_for(500);

    for node in reset {
        world.command(*node, &["SENTINEL", "RESET", "mymaster"]);
        world.run_for(3000);
    }
    for node in down {
        world.crash_sentinel(*node, true);
    }

    world.group.servers[0].follows = None;
    world.start_server(0, Disk::Whole);
    assert!(world.run_until_so(1500, |world| world.group.servers[0].serves()));
    world
}

/// A failover demotes the first server. Returns its successor.
fn replace_first(world: &mut World) -> usize {
    world.crash_server(0, true);
    let successor = agreed(world, 10_000);
    world.run_for(2000);

    world.start_server(0, Disk::Whole);
    wait_for_link(world, 0);
    world.run_for(3000);
    successor
}

#[test]
fn a_former_primary_that_the_sentinels_have_forgotten_stays_out() {
    for seed in 1..=SEEDS {
        for (reset, down) in [(&[0, 1, 2][..], &[][..]), (&[0, 1], &[2])] {
            let mut world = restarted_after_reset(seed, reset, down);
            assert!(world.group.accepts_writes(0), "seed {seed}");

            world.run_for(15_000);
            assert!(world.group.accepts_writes(0), "seed {seed}");
            assert_eq!(world.group.servers[0].follows, None);
            assert_eq!(world.group.servers[0].sentinels_file, None, "its next start asks nobody");
            no_violations(&world);
        }
    }

    let world = mutants::with(Mutant::RejoinsAfterRemoval, || restarted_after_reset(1, &[0, 1, 2], &[]));
    assert!(!world.group.accepts_writes(0));
}

#[test]
fn a_former_primary_takes_no_write_while_one_sentinel_lists_it() {
    for seed in 1..=SEEDS {
        for reset in [[0, 1], [0, 2], [1, 2]] {
            assert!(restarted_after_reset(seed, &reset, &[]).group.follows(0).is_some(), "seed {seed}");
        }
    }

    let world = mutants::with(Mutant::LeavesDespiteListing, || restarted_after_reset(1, &[0, 1], &[]));
    assert!(world.group.accepts_writes(0));
}
