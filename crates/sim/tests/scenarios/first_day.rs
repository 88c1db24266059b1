//! An old primary follows its sentinels' choice against its own file, and an operator puts the first day's files back.

use super::{agreed, no_violations, settled};
use repl::mutants::{self, Mutant};
use sim::replication::address;
use sim::sentinel::World;
use sim::sentinel::plan::Plan;
use sim::sentinel::server::Disk;

const SEEDS: u64 = 4;

/// The first server has died, and the returned one has replaced it. A client writes all the time.
fn failed_over(seed: u64) -> (World, usize) {
    let mut world = settled(Plan { seed, watched: true, write_ms: 50, info_ms: 1000, ..Plan::quiet(3, 3) });
    world.crash_server(0, true);
    let successor = agreed(&mut world, 10_000);
    world.run_for(2000);
    (world, successor)
}

/// The same after the first server has returned as a replica.
fn returned(seed: u64) -> (World, usize) {
    let (mut world, successor) = failed_over(seed);
    world.start_server(0, Disk::Whole);
    assert!(world.run_until_so(5000, |world| world.is_linked(0)));
    world.run_for(1000);
    (world, successor)
}

/// Keeps the sentinels from acting, as a long `down-after-milliseconds` does.
fn slow_sentinels(world: &mut World) {
    for node in 0..3 {
        world.command(node, &["SENTINEL", "SET", "mymaster", "down-after-milliseconds", "600000"]);
    }
}

fn restore_servers(world: &mut World, order: [usize; 3]) {
    for server in order {
        world.restore_server(server, true, 100);
        world.run_for(1500);
    }
}

fn crash_sentinels(world: &mut World) {
    for node in 0..3 {
        world.crash_sentinel(node, true);
    }
}

fn restore_sentinels(world: &mut World) {
    for node in 0..3 {
        world.restore_sentinel(node, 100);
    }
}

fn leads_within(world: &mut World, ms: u64) -> bool {
    let leads = world.run_until_so(ms, |world| world.group.accepts_writes(0));
    no_violations(world);
    leads
}

#[test]
fn a_ring_ends_at_once_in_any_order_of_restarts_and_loses_nothing() {
    for seed in 1..=SEEDS {
        for order in [[0, 1, 2], [0, 2, 1], [1, 2, 0], [2, 0, 1], [1, 0, 2], [2, 1, 0]] {
            let (mut world, _) = returned(seed);
            slow_sentinels(&mut world);
            restore_servers(&mut world, order);
            assert!(leads_within(&mut world, 1000), "seed {seed}, order {order:?}");

            restore_sentinels(&mut world);
            world.run_for(200);
            assert_eq!(agreed(&mut world, 15_000), 0);
            assert_eq!(world.group.servers[0].follows, None, "its file makes it a primary again");
            if order[0] != 0 {
                continue;
            }
            assert_eq!(world.lost_on(0), 0, "seed {seed}, order {order:?}");
        }
    }
}

#[test]
fn a_ring_ends_even_if_a_sentinel_has_demoted_the_server_at_once_and_rewritten_its_file() {
    // A server whose sync has only just ended may lack writes, and then gives the sentinels a minute.
    let cases = [(1000, 1000), (0, 61_000)];
    for (seed, (linked_ms, limit_ms)) in (1..=SEEDS).flat_map(|seed| cases.map(|case| (seed, case))) {
        let (mut world, successor) = failed_over(seed);
        slow_sentinels(&mut world);
        // On a new volume the server knows no sentinels, so it starts as a primary.
        world.start_server(0, Disk::Lost);
        assert!(world.run_until_so(3000, |world| world.is_linked(0)));
        assert_eq!(world.group.servers[0].follows, Some(successor));
        assert!(world.emitted.iter().any(|event| event.name == "+convert-to-slave"));

        world.run_for(linked_ms);
        world.restore_server(successor, true, 100);
        world.run_for(1000);
        assert!(leads_within(&mut world, limit_ms), "seed {seed}, linked for {linked_ms} ms");
    }
}

#[test]
fn a_server_with_old_data_leaves_a_ring_to_the_sentinels_that_know_better_data() {
    for seed in 1..=SEEDS {
        let (mut world, successor) = failed_over(seed);
        world.restore_server(successor, true, 100);
        world.run_for(550);
        world.start_server(0, Disk::Whole);

        let primary = agreed(&mut world, 30_000);
        assert_ne!(primary, 0, "seed {seed}");
        assert_eq!(world.lost_on(primary), 0, "seed {seed}");
    }
}

/// All stop, and only the first server's file keeps the failover. Its successor starts late, and the third server has
/// missed writes. Returns how many writes the next primary lacks.
fn lost_after_a_restart_without_the_successor(seed: u64) -> usize {
    let (mut world, successor) = returned(seed);
    let stale = 3 - successor;
    world.run_for(2500);
    world.crash_server(stale, true);
    world.run_for(1000);

    crash_sentinels(&mut world);
    world.crash_server(successor, true);
    world.run_for(100);
    let kept: Vec<u32> = world.writes_of(0).collect();
    world.crash_server(0, true);

    world.start_server(0, Disk::Whole);
    world.restore_server(stale, false, 100);
    world.run_for(200);

    // The first sentinel has saved its replicas before the others mounted its file.
    restore_sentinels(&mut world);
    for node in &mut world.nodes {
        node.durable += &format!("sentinel known-replica mymaster {} 6379\n", address(stale));
    }

    let leads = |world: &World| [0, stale].into_iter().find(|server| world.group.accepts_writes(*server));
    assert!(world.run_until_so(15_000, |world| leads(world).is_some()), "seed {seed}");
    let present: Vec<u32> = world.writes_of(leads(&world).unwrap()).collect();
    kept.iter().filter(|write| !present.contains(write)).count()
}

#[test]
fn a_restarted_former_primary_is_preferred_to_a_restarted_replica_with_older_data() {
    use sentinel::mutants::{Mutant, with};

    for seed in 1..=SEEDS {
        assert_eq!(lost_after_a_restart_without_the_successor(seed), 0, "seed {seed}");
    }
    assert!(with(Mutant::RestartedPrimaryIsUnfit, || lost_after_a_restart_without_the_successor(1)) > 0);
}

#[test]
fn a_server_leads_when_new_sentinels_name_it_and_its_successor_is_gone() {
    for seed in 1..=SEEDS {
        let (mut world, successor) = returned(seed);
        slow_sentinels(&mut world);
        world.crash_server(successor, true);
        assert!(!leads_within(&mut world, 20_000), "a silent primary proves nothing");

        restore_sentinels(&mut world);
        assert!(leads_within(&mut world, 6000), "seed {seed}");
    }
}

#[test]
fn new_sentinels_find_the_primary_that_their_predecessors_have_chosen() {
    for seed in 1..=SEEDS {
        for restarts in [false, true] {
            let (mut world, successor) = returned(seed);
            world.run_for(2500);
            if restarts {
                crash_sentinels(&mut world);
                world.crash_server(0, true);
                world.start_server(0, Disk::Whole);
            }
            restore_sentinels(&mut world);
            world.run_for(200);

            assert_eq!(agreed(&mut world, 15_000), successor, "seed {seed}");
            assert_eq!(world.lost_on(successor), 0, "seed {seed}");
        }
    }
}

#[test]
fn sentinels_do_not_follow_their_primary_to_a_server_that_an_operator_has_chosen() {
    for seed in 1..=SEEDS {
        let (mut world, successor) = returned(seed);
        world.run_for(2500);
        crash_sentinels(&mut world);
        let other = 3 - successor;
        world.order(other, None);
        world.order(0, Some(other));

        restore_sentinels(&mut world);
        world.run_for(15_000);
        assert!(world.is_linked(0));
        for node in 0..3 {
            assert_eq!(world.view(node).unwrap().replicas.len(), 0, "seed {seed}");
        }
    }
}

#[test]
fn no_server_is_chosen_while_it_loads_and_writes_resume_soon_after_the_load() {
    for seed in 1..=SEEDS {
        let (mut world, _) = returned(seed);
        let load_ms = 4 * world.plan.down_after_ms;
        world.group.plan.load_ms = load_ms;
        for server in 0..3 {
            world.restore_server(server, false, 100);
        }
        world.emitted.clear();

        world.run_for(load_ms);
        assert!(!world.emitted.iter().any(|event| event.name == "+selected-slave"), "seed {seed}");
        agreed(&mut world, 5000);
    }
}

#[test]
fn a_handover_to_a_provisional_replica_leaves_one_primary() {
    for seed in 1..=SEEDS {
        let (mut world, successor) = returned(seed);
        world.hand_over(successor, 0, 5000);
        world.run_for(3000);
        assert_eq!(agreed(&mut world, 15_000), 0);
        assert_eq!(world.lost_on(0), 0, "seed {seed}");
    }
}

/// Whether the old primary is a replica after a restart that comes when its former replicas are forgotten.
fn follows_after_a_late_restart(has_read_only_file: bool) -> bool {
    let (mut world, _) = failed_over(1);
    world.group.servers[0].has_read_only_file = has_read_only_file;
    world.plan.write_ms = 10_000;
    world.start_server(0, Disk::Whole);
    world.run_for(if has_read_only_file { 620_000 } else { 2000 });
    assert_eq!(world.group.servers[0].follows.is_none(), has_read_only_file);

    world.crash_server(0, true);
    world.start_server(0, Disk::Whole);
    assert!(world.run_until_so(3000, |world| world.group.servers[0].serves()));
    world.group.follows(0).is_some()
}

#[test]
fn a_returned_primary_restarts_as_a_replica_even_if_its_file_is_read_only() {
    assert!(follows_after_a_late_restart(false));
    assert!(follows_after_a_late_restart(true));
    assert!(!mutants::with(Mutant::ForgetsWhomToFollow, || follows_after_a_late_restart(true)));
}

#[test]
fn the_random_worlds_find_a_lasting_ring_and_a_role_that_is_not_recorded() {
    for (mutant, violation) in [
        (Mutant::ProvisionalForEver, "no server is a primary"),
        (Mutant::RoleIsNotRecorded, "its file still makes it one"),
    ] {
        let plans = (1..=2000).map(Plan::from_seed).filter(|plan| plan.watched && !plan.has_sentinel_password);
        let mut plans = plans.filter(Plan::has_operator);
        let finds =
            |plan: Plan| sim::sentinel::phases::run(&plan, false).is_err_and(|found| found.what.contains(violation));
        assert!(mutants::with(mutant, || plans.any(finds)), "{mutant:?} is not found");
    }
}
