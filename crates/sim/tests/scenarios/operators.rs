//! An operator moves a group or takes a server out of it, and no guard stands in the way.

use super::{no_violations, settled};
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
