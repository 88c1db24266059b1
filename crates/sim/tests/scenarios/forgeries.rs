//! Hellos that a client of the servers forges on their channel, and real ones that arrive only there.

use super::{agreed, ask, no_violations, ok, settled, when};
use sentinel::mutants::{Mutant, with};
use sim::replication::address;
use sim::sentinel::plan::Plan;
use sim::sentinel::server::Disk;
use sim::sentinel::{World, forgeries, phases};

/// Publishes a hello on each server, in the name of the sentinel 1.
fn forge_everywhere(world: &mut World, primary: &str, epoch: u64) {
    let sender = world.sender_in_hellos(1).expect("it runs");
    for server in 0..world.servers.len() {
        world.forge(server, &format!("{sender},{epoch},mymaster,{primary},6379,{epoch}"));
    }
}

fn host(server: usize) -> String {
    address(server).to_string()
}

#[test]
fn random_worlds_survive_forged_hellos() {
    sim::kinds::must_hold("forgeries", 1..=20);
}

#[test]
fn a_sentinel_that_trusts_the_channel_is_found() {
    let is_found = |seed| {
        phases::run(&Plan::with_forgeries(seed), false).is_err_and(|found| found.what.contains("the forger's server"))
    };
    assert!(with(Mutant::TrustsChannel, || (1..=20).any(is_found)));
}

#[test]
fn a_forged_hello_moves_the_primary_neither_to_a_stranger_nor_to_a_replica() {
    let mut world = settled(Plan::quiet(3, 3));
    for primary in [forgeries::SERVER, &host(1)] {
        forge_everywhere(&mut world, primary, 100);
        world.run_for(3000);
    }

    assert_eq!(agreed(&mut world, 100), 0);
    assert_eq!([when(&world, "+switch-master", ""), when(&world, "+new-epoch", "")], [None, None]);
}

#[test]
fn a_forged_hello_does_not_lead_back_to_a_former_primary_that_has_returned() {
    let mut world = settled(Plan::quiet(3, 3));
    world.crash_server(0, true);
    let successor = agreed(&mut world, 20_000);

    world.start_server(0, Disk::Whole);
    for epoch in 100..1100 {
        forge_everywhere(&mut world, &host(0), epoch);
        world.run_for(5);
    }
    assert_eq!(agreed(&mut world, 20_000), successor);
}

/// Whether the sentinels replace a dead primary while hellos with ever greater epochs name it.
fn fails_over_under_forged_epochs() -> bool {
    let mut world = settled(Plan::quiet(3, 3));
    world.crash_server(0, true);
    for step in 1..2000 {
        forge_everywhere(&mut world, &host(0), step * 100);
        world.run_for(5);
    }
    phases::agreement(&world).is_ok()
}

#[test]
fn forged_epochs_do_not_hold_a_failover_up() {
    assert!(fails_over_under_forged_epochs());
    assert!(!with(Mutant::TrustsChannel, fails_over_under_forged_epochs));
}

#[test]
fn forged_addresses_and_names_do_not_cut_the_sentinels_off_from_each_other() {
    let mut world = settled(Plan { named: sim::sentinel::strangers::Named::All, ..Plan::quiet(3, 3) });
    let run_ids: Vec<String> = world.nodes.iter().map(|node| node.sentinel.as_ref().unwrap().id().into()).collect();
    for run_id in &run_ids {
        world.forge(0, &format!("{},26379,{run_id},0,mymaster,{},6379,0", forgeries::SERVER, host(0)));
    }
    world.run_for(100);
    assert_eq!(when(&world, "+sentinel-address-switch", ""), None);

    world.crash_server(0, true);
    for _ in 0..1000 {
        for run_id in &run_ids {
            (1..3).for_each(|server| world.forge(server, &format!("group-name,{run_id},theirs")));
        }
        world.run_for(5);
    }
    assert_ne!(agreed(&mut world, 1), 0);
}

#[test]
fn a_sentinel_that_reaches_only_the_servers_follows_a_failover() {
    for is_manual in [false, true] {
        let mut world = settled(Plan::quiet(3, 3));
        // Only the way between the sentinel 2 and the other two is cut.
        world.net.cut(0b100, 0b011, false);
        world.net.cut(0b011, 0b100, false);
        world.run_for(5000);

        if is_manual {
            assert_eq!(ask(&mut world, 0, &["SENTINEL", "FAILOVER", "mymaster"]), ok());
        } else {
            world.crash_server(0, true);
        }
        assert!(world.run_until_so(20_000, |world| world.view(2).is_some_and(|view| view.host != host(0))));
        assert_ne!(agreed(&mut world, 20_000), 0);
        no_violations(&world);
    }
}

#[test]
fn a_sentinel_that_was_down_follows_to_a_primary_that_it_has_never_seen() {
    let mut world = settled(Plan::quiet(3, 3));
    world.crash_sentinel(2, true);
    let file = world.nodes[2].durable.lines().filter(|line| !line.contains("known-replica"));
    world.nodes[2].durable = file.map(|line| format!("{line}\n")).collect();

    world.crash_server(0, true);
    let successor = agreed(&mut world, 20_000);
    world.start_sentinel(2);
    assert_eq!(agreed(&mut world, 5000), successor);
}
