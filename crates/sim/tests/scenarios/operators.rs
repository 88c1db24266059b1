//! An operator moves a group or takes a server out of it, and no guard stands in the way.

use super::{agreed, no_violations, settled};
use repl::mutants::{self, Mutant};
use sim::replication::address;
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

/// Replaces the sentinels with new ones whose files name `standby`, and promotes that server a while later. Returns
/// whether it keeps its role, its write and the sentinels.
fn move_holds(world: &mut World, standby: usize) -> bool {
    for node in 0..3 {
        world.restore_sentinel(node, 100);
        let file = &mut world.nodes[node].durable;
        *file = file.replace(&address(0), &address(standby));
    }
    world.run_for(5000);

    world.order(standby, None);
    let Some(Some(write)) = world.write(standby) else { return false };
    world.run_for(30_000);

    let is_named = (0..3).all(|node| world.view(node).is_some_and(|view| view.host == address(standby)));
    is_named && world.group.accepts_writes(standby) && world.writes_of(standby).any(|number| number == write)
}

#[test]
fn new_sentinels_keep_to_a_standby_that_their_files_name() {
    for seed in 1..=SEEDS {
        assert!(move_holds(&mut written(seed), 2), "seed {seed}");
    }
}

#[test]
fn the_random_worlds_find_a_standby_that_turns_sentinels_away() {
    let mut plans = (1..=20).map(Plan::from_seed).filter(|plan| plan.watched);
    let finds = |plan| sim::sentinel::phases::run(&plan, false).is_err_and(|found| found.what.contains("never been"));
    assert!(mutants::with(Mutant::StandbyRedirectsSentinels, || plans.any(finds)));
}

#[test]
fn a_failover_between_other_servers_makes_no_standby_a_former_primary() {
    for seed in 1..=SEEDS {
        for restarts in [false, true] {
            let mut world = written(seed);
            let standby = 3 - replace_first(&mut world);
            if restarts {
                world.crash_server(standby, true);
                world.start_server(standby, Disk::Whole);
                world.run_for(3000);
            }
            assert!(move_holds(&mut world, standby), "seed {seed}");
        }
    }
}

#[test]
fn a_former_primary_that_an_operator_has_repointed_is_a_standby() {
    for seed in 1..=SEEDS {
        let mut world = written(seed);
        let successor = replace_first(&mut world);
        world.order(0, Some(3 - successor));
        world.order(0, Some(successor));
        world.run_for(3000);
        assert!(move_holds(&mut world, 0), "seed {seed}");
    }
}

#[test]
fn the_first_days_files_still_lead_on_after_a_lost_folder_or_a_second_failover() {
    for seed in 1..=SEEDS {
        for loses_folder in [false, true] {
            let mut world = written(seed);
            let mut primary = replace_first(&mut world);
            if loses_folder {
                world.crash_server(0, true);
                world.group.servers[0].follows = None;
                world.start_server(0, Disk::Lost);
            } else {
                world.servers[0].priority = 0;
                world.run_for(2000);
                world.command(0, &["SENTINEL", "FAILOVER", "mymaster"]);
                primary = 3 - primary;
            }
            world.run_for(10_000);
            assert_eq!(agreed(&mut world, 15_000), primary, "seed {seed}");

            for node in 0..3 {
                world.restore_sentinel(node, 100);
            }
            world.run_for(200);
            assert_eq!(agreed(&mut world, 15_000), primary, "seed {seed}");
        }
    }
}
