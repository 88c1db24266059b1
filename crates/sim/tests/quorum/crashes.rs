//! Voters that find the primary's process gone, and firewalls that only make it look so (rule 66).

use super::stage::{ALWAYS, FOR_EVER, Stage, Verdict};
use member::quorum::State;
use sim::quorum::{Clocks, Command, FaultKind, Loss, Plan, Point, World};

const TIMER_MS: u64 = 3000;

/// Only the first three servers may lead.
fn group(voters: u8) -> Plan {
    let mut plan = Plan { failover_after_ms: TIMER_MS, ..Plan::quiet(voters, voters.into(), ALWAYS) };
    for server in plan.servers.iter_mut().skip(3) {
        server.priority = 0;
    }
    plan
}

/// A group whose members have had the time to call each other.
fn settled(plan: Plan) -> Verdict<Stage> {
    let mut stage = Stage::new(plan)?;
    stage.run_for(1200);
    Ok(stage)
}

fn successor(world: &World) -> Option<usize> {
    [1, 2].into_iter().find(|s| world.is(*s, State::Leading))
}

/// How long it takes from now until another server than the first can commit.
fn pause_ms(stage: &mut Stage) -> Verdict<u64> {
    let began = stage.now();
    stage.wait(|world| successor(world).is_some())?;
    Ok(stage.now() - began)
}

fn assert_no_election(stage: &Stage) {
    assert!(stage.is(0, State::Leading));
    assert_eq!([0, 1, 2].map(|s| stage.report(s).unwrap().promised_epoch), [1; 3]);
}

#[test]
fn after_a_kill_writes_wait_only_for_the_old_lease() -> Verdict {
    for voters in [3, 5] {
        for seed in 1..=10 {
            let mut stage = settled(Plan { seed, ..group(voters) })?;
            stage.run_for(seed * 9);
            stage.kill(0, Loss::Process);
            let pause_ms = pause_ms(&mut stage)?;
            assert!((450..600).contains(&pause_ms), "{voters} voters with seed {seed}: {pause_ms} ms");
            stage.end()?;
        }
    }
    Ok(())
}

#[test]
fn a_power_loss_and_a_freeze_still_take_the_timer() -> Verdict {
    for fault in [FaultKind::Crash(Loss::Power), FaultKind::Freeze(Point::BetweenRounds, Clocks::All)] {
        let mut stage = settled(group(3))?;
        stage.strike(0, fault, FOR_EVER);
        assert!(pause_ms(&mut stage)? > TIMER_MS - 200, "{fault:?}");
        stage.end()?;
    }
    Ok(())
}

#[test]
fn a_primary_that_restarts_and_loads_is_not_waited_for() -> Verdict {
    let mut stage = settled(Plan { snapshot_ms: 2000, ..group(3) })?;
    stage.restart(0, Loss::Process);
    assert!(pause_ms(&mut stage)? < 600);
    stage.end()
}

#[test]
fn the_better_priority_still_wins() -> Verdict {
    for seed in 1..=10 {
        let mut plan = Plan { seed, delay_ms: (1, 10), ..group(3) };
        let better = 1 + seed as usize % 2;
        plan.servers[better].priority = 50;
        let mut stage = settled(plan)?;
        stage.kill(0, Loss::Process);
        assert!(pause_ms(&mut stage)? < 700, "seed {seed}");
        assert_eq!(successor(&stage), Some(better), "seed {seed}");
    }
    Ok(())
}

#[test]
fn without_the_timer_nobody_replaces_a_killed_primary() -> Verdict {
    let mut stage = settled(Plan { failover_after_ms: 0, ..group(3) })?;
    stage.kill(0, Loss::Process);
    stage.run_for(5000);
    assert_eq!([1, 2].map(|s| stage.report(s).unwrap().promised_epoch), [1; 2]);
    stage.end()
}

#[test]
fn a_primary_that_refuses_calls_keeps_its_role_while_it_probes_or_is_busy() -> Verdict {
    for only in [Some(1), None] {
        for is_busy in [false, true] {
            let mut stage = settled(group(3))?;
            stage.strike(0, FaultKind::Reject { only, is_mutual: false }, 1500);
            if is_busy {
                stage.strike(0, FaultKind::SlowRead, 1000);
            }
            stage.run_for(5000);
            assert_no_election(&stage);
            stage.end()?;
        }
    }
    Ok(())
}

#[test]
fn a_firewall_that_keeps_refusing_does_not_shorten_the_timer() -> Verdict {
    let mut stage = settled(group(3))?;
    stage.strike(0, FaultKind::Reject { only: None, is_mutual: false }, 1600);
    stage.run_for(500);
    stage.strike(0, FaultKind::Freeze(Point::BetweenRounds, Clocks::All), 1000);
    stage.run_for(5000);
    assert_no_election(&stage);
    stage.end()
}

#[test]
fn one_voter_that_is_refused_and_hears_nothing_deposes_nobody() -> Verdict {
    let mut stage = settled(group(3))?;
    stage.strike(0, FaultKind::Reject { only: Some(1), is_mutual: true }, 6000);
    stage.run_for(300);
    stage.strike(0, FaultKind::Freeze(Point::BetweenRounds, Clocks::All), 1000);
    stage.run_for(5000);
    assert_no_election(&stage);
    stage.end()
}

#[test]
pub fn a_winner_waits_for_the_lease_of_a_primary_that_only_seems_gone() -> Verdict {
    let mut stage = settled(group(3))?;
    stage.connect(0, 0);
    stage.strike(0, FaultKind::Reject { only: None, is_mutual: true }, FOR_EVER);
    assert!(pause_ms(&mut stage)? < 600);

    let winner = successor(&stage).unwrap();
    stage.write(winner, 0)?;
    assert!(stage.call(0, Command::Get(0)).is_some());
    stage.run_for(300);
    stage.end()
}
