//! An address is only a hint: names in the place of addresses, and other processes behind them.

use super::scenarios::{TIMEOUT, Verdict, agree, require};
use sim::cluster::{Plan, Resolver, form};

fn with_names_for_ips() -> Plan {
    Plan { has_names: true, has_names_for_ips: true, ..Plan::quiet(3, 3, TIMEOUT) }
}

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
