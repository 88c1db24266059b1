//! Failures at the worst moment: during a failover, right after one, or while the sentinels are in TILT.

use super::*;

#[test]
fn a_primary_that_was_replaced_while_frozen_acknowledges_no_write() {
    let mut world = written(3);
    world.group.servers[0].hung_until = world.now + 5000;
    world.run_for(4999);
    assert_ne!(world.believed_primary(), 0);
    world.run_for(1);
    assert!(!world.run_until_so(3000, |w| w.group.servers[0].takes_writes()));
    assert_ne!(agreed(&mut world, 10_000), 0);
}

#[test]
fn sentinels_leave_tilt_to_replace_a_primary_that_has_lost_its_data() {
    let mut plan = Plan::quiet(3, 3);
    (plan.write_ms, plan.watched, plan.tilt_ms) = (5, true, 30_000);
    let mut world = settled(plan);
    world.run_for(11_000);
    for node in &mut world.nodes {
        node.hung_until = world.now + 3000;
    }
    world.run_for(3100);
    assert!(when(&world, "+tilt", "").is_some());
    let (number, _) = *world.acknowledged.last().unwrap();
    world.crash_server(0, true);
    world.start_server(0, Disk::Lost);
    assert!(world.run_until_so(2000, |w| w.believed_primary() != 0));
    agreed(&mut world, 20_000);
    keeps(&mut world, 0, number, "in TILT");
}

#[test]
fn a_replica_that_missed_a_failover_is_repointed_when_it_is_back() {
    let mut plan = Plan::quiet(3, 3);
    plan.failover_timeout_ms = 180_000;
    let mut world = settled(plan);
    world.crash_server(2, true);
    world.crash_server(0, true);
    world.run_for(5000);
    assert_eq!(world.believed_primary(), 1);
    world.start_server(2, Disk::Whole);
    assert!(world.run_until_so(2500, |w| w.group.follows(2) == Some(1)));
    no_violations(&world);
}
