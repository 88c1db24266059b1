//! Groups in three zones.

use super::stage::{ALWAYS, FOR_EVER, Stage, Verdict};
use member::quorum::{State, ZoneLoss};
use sim::kinds;
use sim::quorum::{Counts, FaultKind, Loss, Order, Plan, World, ZoneTrial, run};

const SEEDS: u64 = 30;

#[test]
fn random_groups_in_zones_hold() {
    kinds::must_hold("zones", 1..=SEEDS);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_worlds_lose_zones_and_restart_the_preferred_server() {
    let mut all = Counts::default();
    for seed in 1..=60 {
        all += run(&Plan::for_zones(seed), false).expect("it holds").1;
    }
    assert!(all.lost_zones >= 5 && all.settled_returns >= 2, "{all:?}");
}

/// A group whose servers have these zones and priorities. Zone 2 is 30 ms from the others.
fn plan(voters: u8, servers: &[(usize, u32)]) -> Plan {
    let mut plan = Plan::quiet(voters, servers.len(), ALWAYS);
    for (server, (zone, priority)) in plan.servers.iter_mut().zip(servers) {
        (server.zone, server.priority) = (Some(*zone), *priority);
    }
    Plan { zone_delays_ms: [1, 30, 30], failover_after_ms: 600, ..plan }
}

fn zone_loss(world: &World, primary: usize) -> Option<ZoneLoss> {
    world.report(primary).map(|report| report.zone_loss)
}

/// The near servers catch up first, so they found the group.
#[test]
pub fn voters_that_share_a_zone_give_way_to_spares_in_the_others() -> Verdict {
    for (voters, zones) in [(3, &[0, 0, 0, 1, 2][..]), (5, &[0, 0, 0, 0, 1, 1, 2])] {
        let servers: Vec<_> = zones.iter().map(|zone| (*zone, 100)).collect();
        let mut stage = Stage::new(plan(voters, &servers))?;
        assert!(matches!(zone_loss(&stage, 0), Some(ZoneLoss::Stops(_))));
        let is_spread = |world: &mut World| {
            let listed = world.report(0).unwrap().voters.len();
            assert!(listed > 2, "a list of two survives no failure");
            listed == usize::from(voters) && zone_loss(world, 0) == Some(ZoneLoss::Survived)
        };
        stage.expect_soon(is_spread, "the voters share a zone")?;
        let listed = stage.listed_servers();
        stage.run_for(20_000);
        assert_eq!(stage.listed_servers(), listed);
        stage.end()?;
    }
    Ok(())
}

#[test]
fn a_spare_that_restarts_often_or_cannot_be_probed_replaces_no_voter() -> Verdict {
    let mut stage = Stage::new(plan(3, &[(0, 100), (0, 100), (1, 100), (2, 100)]))?;
    for _ in 0..5 {
        stage.run_for(3000);
        assert_eq!(stage.listed_servers(), [0, 1, 2]);
        stage.restart(3, Loss::Process);
    }
    stage.end()?;

    let mut stage = Stage::new(Plan { announces_names: true, ..plan(3, &[(0, 100), (0, 100), (1, 100), (2, 100)]) })?;
    stage.point_name(3, 15);
    stage.strike(3, FaultKind::Reset, 0);
    let changes = stage.finish()?.list_changes;
    stage.run_for(20_000);
    assert_eq!((stage.follows(3), stage.finish()?.list_changes), (Some(0), changes));
    Ok(())
}

#[test]
pub fn a_better_priority_wins_from_further_away() -> Verdict {
    for seed in 1..=12 {
        let servers = [(0, 100), (0, 100), (1, 100), (1, 100), (2, 10)];
        let mut stage = Stage::new(Plan { seed, ..plan(5, &servers) })?;
        stage.run_for(1000 + 17 * seed);
        stage.kill(0, Loss::Power);
        stage.wait(|world| (1..5).any(|s| world.is(s, State::Leading)))?;
        stage.expect(stage.is(4, State::Leading), "distance beats priority")?;
        stage.end()?;
    }
    Ok(())
}

/// The better voter gets the last probe later, and its clock is slow, so it has not yet lost the primary when it is asked.
#[test]
fn a_better_priority_wins_with_a_slow_clock() -> Verdict {
    for seed in 1..=40 {
        let servers = [(0, 200), (1, 50), (1, 200), (2, 100), (2, 10)];
        let mut plan = Plan { seed, failover_after_ms: 800, zone_delays_ms: [1, 30, 1], ..plan(5, &servers) };
        plan.servers[1].clock_rate = 1045;
        plan.servers[4].clock_rate = 955;

        let mut stage = Stage::new(plan)?;
        stage.run_for(1000 + 17 * seed);
        stage.kill(0, Loss::Power);
        stage.wait(|world| (1..5).any(|s| world.is(s, State::Leading)))?;
        stage.expect(stage.is(4, State::Leading), "a fast clock beats priority")?;
        stage.end()?;
    }
    Ok(())
}

/// Their files still say that server 0 is the primary.
#[test]
pub fn servers_that_restart_near_a_majority_find_the_distant_primary() -> Verdict {
    let mut stage = Stage::new(Plan { saves_role: false, ..plan(3, &[(0, 100), (1, 100), (2, 100), (0, 100)]) })?;
    stage.wait(|world| world.listed_servers() == [0, 1, 2])?;
    stage.order(0, Order::Failover(Some(2)));
    stage.await_leader(2)?;
    for s in [0, 3] {
        stage.run_for(2000);
        stage.restart(s, Loss::Process);
        stage.run_for(2000);
        stage.expect(stage.is(2, State::Leading) && stage.follows(s) == Some(2), "the primary is not found")?;
    }
    stage.end()
}

#[test]
fn the_primary_returns_after_the_delay_and_only_with_the_option() -> Verdict {
    for return_after_ms in [0, 3000] {
        let mut stage = Stage::new(Plan { return_after_ms, ..plan(3, &[(0, 10), (1, 100), (2, 100)]) })?;
        stage.kill(0, Loss::Power);
        stage.elect(1)?;
        let value = stage.write(1, 1)?;
        stage.start(0);
        stage.run_for(3000);
        assert!(stage.is(1, State::Leading));
        stage.run_for(3000);
        assert_eq!((stage.is(0, State::Leading), stage.value(0, 1)), (return_after_ms > 0, value));
        stage.end()?;
    }
    Ok(())
}

#[test]
fn a_preferred_server_that_has_lost_its_place_gets_it_back_and_leads() -> Verdict {
    let servers = [(0, 10), (1, 100), (2, 100), (0, 100)];
    let mut stage = Stage::new(Plan { return_after_ms: 500, ..plan(3, &servers).with_seeds() })?;
    stage.wait(|world| world.is(3, State::Following))?;
    stage.kill(0, Loss::Power);
    stage.elect(1)?;
    stage.wait(|world| world.listed_servers() == [1, 2, 3])?;
    stage.start(0);
    stage.await_leader(0)?;
    assert_eq!(stage.listed_servers(), [0, 1, 2]);
    stage.end()
}

#[test]
fn a_preferred_server_that_freezes_as_it_is_chosen_holds_writes_for_a_second() -> Verdict {
    let mut stage = Stage::new(Plan { return_after_ms: 2000, ..plan(3, &[(0, 10), (1, 100), (2, 100)]) })?;
    stage.order(0, Order::Failover(Some(1)));
    stage.await_leader(1)?;
    stage.run_for(1500);
    stage.strike(0, FaultKind::Freeze(sim::quorum::Point::BetweenRounds, sim::quorum::Clocks::All), FOR_EVER);
    let mut longest_ms = 0;
    for _ in 0..100 {
        let began = stage.now();
        stage.write(1, 1)?;
        longest_ms = longest_ms.max(stage.now() - began);
    }
    // A write takes a round trip to the far zone, and the primary notices its deadline with a tick.
    assert!((500..1300).contains(&longest_ms), "{longest_ms} ms");
    stage.end()
}

#[test]
pub fn the_primary_settles_while_the_preferred_server_keeps_restarting() -> Verdict {
    let mut stage = Stage::new(Plan { return_after_ms: 300, ..plan(3, &[(0, 10), (1, 100), (2, 100)]) })?;
    stage.try_zones(ZoneTrial::Restarts);
    let counts = stage.finish()?;
    assert!(counts.settled_returns == 1 && counts.elections >= 3, "{counts:?}");
    Ok(())
}
