//! Without a commit quorum, a protection costs service only while it saves the last copy of some data.

use super::{agreed, ask, ok, settled, when};
use member::StopMode;
use sentinel::mutants::{self, Mutant};
use sim::sentinel::World;
use sim::sentinel::plan::Plan;
use sim::sentinel::server::Disk;

const SEEDS: u64 = 6;

/// Three servers that know their three sentinels, and have data.
fn written(plan: Plan) -> World {
    let mut world = settled(Plan { watched: true, save_every_ms: 500, info_ms: 1000, ..plan });
    write_for(&mut world, 0, 200);
    world.run_for(1500);
    world
}

fn write_for(world: &mut World, server: usize, ms: u64) {
    for _ in 0..ms / 10 {
        world.write(server);
        world.run_for(10);
    }
}

/// The milliseconds until the server takes a write.
fn time_to_write(world: &mut World, server: usize) -> u64 {
    let began = world.now;
    while world.write(server).flatten().is_none() {
        assert!(world.now < began + 60_000, "server {server} takes no write");
        world.run_for(10);
    }
    world.now - began
}

/// Asks for a failover, and returns the milliseconds until a replica is promoted.
fn time_to_force(world: &mut World) -> u64 {
    let began = world.now;
    assert_eq!(ask(world, 0, &["SENTINEL", "FAILOVER", "mymaster"]), ok());
    world.run_for(4000);
    when(world, "+promoted-slave", "").expect("nobody was promoted") - began
}

#[test]
fn a_forced_failover_goes_on_while_the_primary_loads() {
    for seed in 1..=SEEDS {
        let mut world = written(Plan { seed, down_after_ms: 30_000, ..Plan::quiet(3, 3) });
        world.group.plan.load_ms = 20_000;
        world.crash_server(0, true);
        world.start_server(0, Disk::Whole);
        world.run_for(2000);

        assert!(time_to_force(&mut world) < 1000, "seed {seed}");
        let primary = agreed(&mut world, 60_000);
        assert_eq!((primary == 0, world.lost_on(primary)), (false, 0), "seed {seed}");
    }
}

/// The writes that are lost if a client keeps to a primary that is replaced during its load, and the longest time for
/// which that server then still calls itself a primary. A replica that is away keeps the failover from ending.
fn replaced_during_load(plan: Plan, load_ms: u64) -> (usize, u64) {
    let mut world = written(Plan { down_after_ms: 30_000, failover_timeout_ms: 60_000, ..plan });
    world.crash_server(2, true);
    world.run_for(6000);
    world.group.plan.load_ms = load_ms;
    world.crash_server(0, true);
    world.start_server(0, Disk::Whole);
    world.group.plan.load_ms = 0;
    let loaded_at = world.now + load_ms;
    world.run_for(400);

    assert_eq!(ask(&mut world, 0, &["SENTINEL", "FAILOVER", "mymaster"]), ok());
    while world.group.follows(0).is_none() {
        assert!(world.now < loaded_at + 30_000, "the old primary is never demoted");
        write_for(&mut world, 0, 10);
    }
    let demoted_after_ms = world.now.saturating_sub(loaded_at);

    world.start_server(2, Disk::Whole);
    let primary = agreed(&mut world, 120_000);
    (world.lost_on(primary), demoted_after_ms)
}

#[test]
fn a_primary_that_is_replaced_during_its_load_takes_no_write_and_follows_at_once() {
    for (seed, load_ms) in (1..=SEEDS).zip([900, 3000, 12_000].into_iter().cycle()) {
        let plan = Plan { seed, has_sentinel_password: seed > SEEDS / 2, ..Plan::quiet(3, 3) };
        let (lost, demoted_after_ms) = replaced_during_load(plan, load_ms);
        assert!(lost == 0 && demoted_after_ms < 300, "seed {seed}: {lost} lost, demoted after {demoted_after_ms} ms");
    }
}

/// The writes that are lost if a primary that has stopped cleanly is replaced during its load, and the sentinels can
/// answer its question but give no order.
fn lost_without_an_order(seed: u64) -> usize {
    let mut world = written(Plan { seed, down_after_ms: 30_000, ..Plan::quiet(3, 3) });
    world.group.plan.load_ms = 5000;
    world.remember_data(0);
    world.group.stop(0, StopMode { save: true, ..StopMode::default() }, 1000, None);
    assert!(world.run_until_so(2000, |world| !world.server_runs(0)));
    world.start_server(0, Disk::Old);
    world.run_for(1000);
    time_to_force(&mut world);

    world.run_for(20);
    let until = world.now + 4000;
    for sentinel in &mut world.nodes {
        sentinel.hung_until = until;
    }
    write_for(&mut world, 0, 3000);
    let primary = agreed(&mut world, 60_000);
    world.lost_on(primary)
}

#[test]
fn a_primary_asks_its_sentinels_again_after_a_long_load() {
    for seed in 1..=SEEDS {
        assert_eq!(lost_without_an_order(seed), 0, "seed {seed}");
    }
    let broken = repl::mutants::Mutant::TrustsEarlyVerdict;
    assert!(repl::mutants::with(broken, || (1..=SEEDS).any(|seed| lost_without_an_order(seed) > 0)));
}

#[test]
fn a_forced_failover_goes_on_without_a_frozen_primary_which_then_takes_no_write() {
    for (seed, down_after_ms) in (1..=SEEDS).zip([2400, 30_000].into_iter().cycle()) {
        let mut world = written(Plan { seed, down_after_ms, ..Plan::quiet(3, 3) });
        world.group.servers[0].hung_until = world.now + 4100;

        assert!(time_to_force(&mut world) < 2000, "seed {seed}");
        write_for(&mut world, 0, 2000);
        let primary = agreed(&mut world, 60_000);
        assert_eq!((primary == 0, world.lost_on(primary)), (false, 0), "seed {seed}");
    }
}

#[test]
fn a_forced_failover_goes_on_when_the_primary_dies_during_the_handover() {
    for seed in 1..=SEEDS {
        let mut world = written(Plan { seed, down_after_ms: 30_000, ..Plan::quiet(3, 3) });
        // The replicas cannot catch up, so the handover is still under way.
        world.group.net.partition(1, false, false);
        world.write(0);
        assert_eq!(ask(&mut world, 0, &["SENTINEL", "FAILOVER", "mymaster"]), ok());
        world.run_for(600);

        world.crash_server(0, true);
        world.run_for(2000);
        assert!(when(&world, "+promoted-slave", "").is_some(), "seed {seed}");
    }
}

#[test]
fn a_replaced_primary_that_returns_as_a_replica_of_the_wrong_server_is_repaired_at_once() {
    for (seed, is_own_replica) in (1..=SEEDS).zip([true, false].into_iter().cycle()) {
        let mut world = written(Plan { seed, failover_timeout_ms: 60_000, ..Plan::quiet(3, 3) });
        world.crash_server(0, true);
        let primary = agreed(&mut world, 20_000);
        world.run_for(3000);

        let other_replica = 3 - primary;
        world.group.servers[0].follows = Some(if is_own_replica { 0 } else { other_replica });
        world.start_server(0, Disk::Whole);
        assert!(world.run_until_so(4000, |world| world.group.follows(0) == Some(primary)), "seed {seed}");
    }
}

#[test]
fn a_primary_that_restarts_as_its_own_replica_is_replaced_at_once() {
    for seed in 1..=SEEDS {
        let mut world = written(Plan { seed, down_after_ms: 30_000, ..Plan::quiet(3, 3) });
        world.crash_server(0, true);
        world.group.servers[0].follows = Some(0);
        world.start_server(0, Disk::Whole);

        assert!(world.run_until_so(5000, |world| when(world, "+promoted-slave", "").is_some()), "seed {seed}");
        let primary = agreed(&mut world, 10_000);
        assert_eq!((world.group.follows(0), world.lost_on(primary)), (Some(primary), 0), "seed {seed}");
    }
}

fn with_password(seed: u64, down_after_ms: u64) -> World {
    written(Plan { seed, down_after_ms, has_sentinel_password: true, ..Plan::quiet(3, 3) })
}

#[test]
fn sentinels_with_a_password_confirm_a_restarted_primary_whose_replica_is_away() {
    for seed in 1..=SEEDS {
        let mut world = with_password(seed, 30_000);
        world.crash_server(2, true);
        world.crash_server(0, true);
        world.start_server(0, Disk::Whole);

        assert!(time_to_write(&mut world, 0) < 1500, "seed {seed}");
    }
}

/// The writes that are lost if a replaced primary returns beside the one sentinel that has missed the failover.
fn lost_beside_a_minority(seed: u64) -> usize {
    let mut world = with_password(seed, 1000);
    let first_sentinel = 1;
    let first_server = 1 << 3;
    world.crash_server(0, true);
    world.partition(first_sentinel | first_server, false, false);
    world.run_for(10_000);
    assert!(when(&world, "+promoted-slave", "").is_some());

    world.start_server(0, Disk::Whole);
    write_for(&mut world, 0, 8000);
    world.heal_network();
    let primary = agreed(&mut world, 60_000);
    world.lost_on(primary)
}

#[test]
fn a_sentinel_that_is_cut_off_from_the_majority_confirms_no_primary() {
    for seed in 1..=SEEDS {
        assert_eq!(lost_beside_a_minority(seed), 0, "seed {seed}");
    }
    assert!(mutants::with(Mutant::ConfirmsAnyPrimary, || lost_beside_a_minority(1)) > 0);
}

/// The milliseconds from the primary's crash to a promotion, if one comes.
fn time_to_promotion(seed: u64, do_disks_fail: bool) -> Option<u64> {
    let mut world = written(Plan { seed, ..Plan::quiet(3, 3) });
    for node in &mut world.nodes {
        node.disk_fails = do_disks_fail;
    }

    let began = world.now;
    world.crash_server(0, true);
    world.run_for(15_000);
    super::no_violations(&world);
    when(&world, "+promoted-slave", "").map(|at| at - began)
}

#[test]
fn sentinels_that_cannot_save_replace_a_dead_primary_as_fast_as_others() {
    for seed in 1..=SEEDS {
        let usual_ms = time_to_promotion(seed, false).unwrap();
        let without_disk_ms = time_to_promotion(seed, true).unwrap();
        assert!(without_disk_ms < usual_ms + 1000, "seed {seed}: {without_disk_ms} ms against {usual_ms}");
    }
    assert_eq!(mutants::with(Mutant::VotesNeedDisk, || time_to_promotion(1, true)), None);
}
