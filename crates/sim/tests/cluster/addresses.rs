//! An address is only a hint: names in the place of addresses, and other processes behind them.

use super::scenarios::{TIMEOUT, Verdict, agree, ok, require};
use base::group_name::GroupName;
use sim::cluster::drills::with_names_for_ips;
use sim::cluster::{Plan, Resolver, World, form};

#[test]
fn nodes_that_announce_only_names_find_each_other_once_the_names_are_right() -> Verdict {
    for resolver in [Resolver::Stale, Resolver::Down] {
        let world = &mut form(&with_names_for_ips(), true)?;
        world.resolver = resolver;
        for at in 0..6 {
            world.crash(at, true);
            world.machines[at].ip = world.new_ip();
            world.start(at);
        }
        world.run_for(6000)?;
        require(world, world.machines[0].has_logged("possibly failing"), "the names mislead")?;
        world.resolver = Resolver::Right;
        agree(world)?;
    }
    Ok(())
}

#[test]
fn the_last_address_of_a_name_serves_while_the_resolver_is_down() -> Verdict {
    let world = &mut form(&with_names_for_ips(), true)?;
    world.resolver = Resolver::Down;
    // The silence makes all nodes close their links to this one.
    world.cut(&[5], &[0, 1, 2, 3, 4], 3 * TIMEOUT);
    world.run_for(3 * TIMEOUT)?;
    agree(world)
}

#[test]
fn copies_of_a_running_cluster_never_take_the_place_of_its_nodes() {
    sim::kinds::must_hold("drills", 1..=30);
}

#[test]
fn a_copy_is_refused_while_the_link_of_its_newly_met_original_is_still_unbound() {
    sim::kinds::must_hold("drills", [6299, 12_964].into_iter());
}

#[test]
fn a_primary_that_restarts_at_another_address_is_admitted_before_it_is_replaced() -> Verdict {
    for (tells_origins, is_silent) in [(true, true), (true, false), (false, true), (false, false)] {
        let world = &mut form(&Plan { tells_origins, ..Plan::quiet(3, 3, TIMEOUT) }, true)?;
        world.crash(0, is_silent);
        world.machines[0].ip = world.new_ip();
        world.start(0);
        agree(world)?;
        require(world, world.machines[0].takes_writes(), "the primary keeps its role")?;
    }
    Ok(())
}

fn restart_named(world: &mut World, machine: usize, name: &str) {
    world.settings.group_name = GroupName::parse(name.as_bytes()).unwrap();
    world.crash(machine, false);
    world.start(machine);
}

#[test]
pub fn a_cluster_gets_its_name_node_by_node_and_then_refuses_other_names() -> Verdict {
    let world = &mut form(&Plan::quiet(3, 3, TIMEOUT), true)?;
    for machine in 0..6 {
        restart_named(world, machine, "shop");
        agree(world)?;
    }
    restart_named(world, 5, "shpo");
    let stranger = world.add_machine();
    ok(world, stranger, &format!("MEET {} 6379", world.machines[0].ip))?;
    ok(world, 1, &format!("MEET {} 6379", world.machines[stranger].ip))?;
    world.run_for(2 * TIMEOUT)?;
    let known = [0, 1, stranger].map(|at| world.core(at).summary().known_nodes);
    require(world, known == [6, 6, 1] && world.core(5).is_down(), "the groups stay apart")?;
    let all_say_why = world.machines.iter().all(|machine| machine.has_logged("another group-name"));
    require(world, all_say_why, "both sides log the cause")?;
    world.crash(stranger, false);
    restart_named(world, 5, "shop");
    agree(world)
}
