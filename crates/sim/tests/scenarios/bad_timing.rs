//! Failures at the worst moment: during a failover, right after one, or while the sentinels are in TILT.

use super::*;

#[test]
fn a_primary_that_was_replaced_while_frozen_acknowledges_no_write() {
    let mut world = written(3);
    world.group.servers[0].hung_until = world.now + 5000;
    world.run_for(4999);
    assert_ne!(world.believed_primary(), 0);
    world.run_for(1);
    assert!(!world.run_until_so(3000, |w| w.group.accepts_writes(0)));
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

/// A lone sentinel stalls for so long that it enters TILT.
fn tilt(world: &mut World) {
    world.nodes[0].hung_until = world.now + 3000;
    world.run_for(3100);
    assert!(when(world, "+tilt", "").is_some());
}

#[test]
fn replicas_that_lost_their_primary_during_tilt_can_be_promoted_after_it() {
    let mut world = settled(Plan::quiet(1, 3));
    tilt(&mut world);
    world.crash_server(0, true);
    assert!(world.run_until_so(world.plan.tilt_ms + 3000, |w| w.believed_primary() != 0));
    no_violations(&world);
}

#[test]
fn an_election_that_tilt_has_interrupted_counts_the_servers_that_have_returned() {
    for returning in [0, 1] {
        let mut world = settled(Plan { priorities: vec![100, 1, 100], tilt_ms: 5000, ..Plan::quiet(1, 3) });
        // Server 1 is the preferred replica. It wakes during TILT, and in the first case the primary does too.
        world.group.servers[1].hung_until = world.now + 6000;
        world.run_for(1500);
        world.group.servers[0].hung_until = world.now + [4500, 60_000][returning];
        assert!(world.run_until_so(3000, |w| when(w, "+try-failover", "").is_some()));
        tilt(&mut world);
        world.run_for(8000);
        assert_eq!(world.believed_primary(), returning);
        no_violations(&world);
    }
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

#[test]
fn replicated_writes_survive_a_successor_that_dies_right_after_failover() {
    let mut bad = Vec::new();
    // It comes back as a primary, or follows its predecessor because the sentinels still name that one.
    for (away_ms, follows) in [(20, None), (20, Some(0)), (600, None), (600, Some(0)), (5000, None)] {
        // Slow sentinels miss more of what happens.
        for (lives_ms, late_ms) in
            [(0, 0), (9, 0), (18, 0), (24, 0), (30, 0), (60, 0), (1000, 0), (30, 300), (200, 300)]
        {
            let case =
                format!("lives {lives_ms} ms, away {away_ms} ms, follows {follows:?}, sentinels {late_ms} ms late");
            let mut world = written(3);
            for node in &mut world.nodes {
                node.hung_until = world.now + late_ms;
            }
            world.hand_over(0, 1, 5000);
            assert!(world.run_until_so(100, |w| w.is_linked(0)));
            let number = world.write(1).flatten().expect("it is the primary");
            assert!(world.run_until_so(100, |w| w.writes_of(0).any(|n| n == number)));
            world.run_for(lives_ms);
            let replicated: Vec<u32> = world.writes_of(0).collect();
            world.crash_server(1, true);
            world.run_for(away_ms);
            world.group.servers[1].follows = follows;
            world.start_server(1, Disk::Old);
            world.run_for(4000u64.saturating_sub(away_ms));
            if !world.group.accepts_writes(world.believed_primary()) {
                bad.push(format!("{case}: no primary"));
            }
            let primary = agreed(&mut world, 40_000);
            if !world.writes_of(primary).any(|n| Some(&n) == replicated.iter().max()) {
                bad.push(format!("{case}: writes are lost"));
            }
        }
    }
    assert!(bad.is_empty(), "{bad:#?}");
}

/// While the sentinels are away, the primary hands over, falls behind, and drops its data for a full sync. Its
/// successor dies during that sync. Returns whether the third server, which has the only data left, gets the role.
fn promotes_a_replica_of_the_emptied_primary() -> bool {
    let mut world = written(3);
    for server in [1, 0] {
        world.group.servers[server].settings.data_policy = repl::DataPolicy::FlushBeforeLoad;
        world.group.servers[server].settings.backlog_bytes = 300;
        world.crash_server(server, true);
        world.start_server(server, Disk::Whole);
        world.run_for(3000);
    }
    assert_eq!(agreed(&mut world, 10_000), 0);

    for node in 0..3 {
        world.crash_sentinel(node, true);
    }
    world.hand_over(0, 1, 5000);
    assert!(world.run_until_so(1000, |w| w.is_linked(0) && w.is_linked(2)));

    // The mask has the three sentinels first.
    let successor = 1 << 4;
    world.partition(successor, false, false);
    world.run_for(world.plan.replication_timeout_ms + 2000);
    for _ in 0..2000 {
        world.write(1).flatten().expect("it is the primary");
    }
    world.run_for(1000);
    world.heal_network();
    assert!(world.run_until_so(10_000, |w| w.writes_of(0).next().is_none()), "the full sync drops the data");
    world.crash_server(1, true);

    for node in 0..3 {
        world.start_sentinel(node);
    }
    world.run_until_so(60_000, |w| w.believed_primary() == 2 && w.group.accepts_writes(2))
}

#[test]
fn a_stranded_primary_that_refuses_its_role_gives_way_to_a_replica() {
    use sentinel::mutants::{Mutant, with};

    assert!(promotes_a_replica_of_the_emptied_primary());
    assert!(!with(Mutant::InsistsOnPrimary, promotes_a_replica_of_the_emptied_primary));
}

#[test]
fn sentinels_that_restart_with_the_primary_still_save_the_data() {
    for restarted in [2, 3] {
        let mut world = written(3);
        let (number, _) = *world.acknowledged.last().unwrap();
        world.crash_server(0, true);
        (0..restarted).for_each(|node| world.crash_sentinel(node, true));
        world.run_for(200);
        world.start_server(0, Disk::Lost);
        (0..restarted).for_each(|node| world.start_sentinel(node));
        assert!(world.run_until_so(3000, |w| (1..3).any(|s| w.group.follows(s).is_none())), "{restarted} restarted");
        let primary = agreed(&mut world, 20_000);
        keeps(&mut world, primary, number, &format!("{restarted} restarted"));
    }
}
