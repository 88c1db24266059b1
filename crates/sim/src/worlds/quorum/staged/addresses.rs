//! Addresses that change or are reused.

use super::stage::{ALWAYS, Stage, Verdict};
use crate::quorum::{Command, FaultKind, Loss, Order, Plan, World};
use base::rng::Rng;
use member::StopMode;
use member::quorum::State;

/// A quiet group that elects its primaries by itself.
pub fn electing(voters: u8) -> Plan {
    Plan { failover_after_ms: 600, ..Plan::quiet(voters, voters.into(), ALWAYS) }
}

/// The server that leads with all voters up, each of which follows it and could reach the others.
pub fn whole_leader(world: &World, voters: usize) -> Option<usize> {
    (0..voters).find(|s| {
        let report = world.report(*s).filter(|report| report.state == State::Leading);
        // A voter that the operator has pointed at a replica still counts as up for a moment.
        let is_followed = (0..voters).all(|other| other == *s || world.follows(other) == Some(*s));
        is_followed
            && report
                .is_some_and(|report| report.voters_up == voters && report.survives_primary_loss && report.is_settled)
    })
}

/// Stops all voters at once.
pub fn stop_all(stage: &mut Stage, voters: usize) -> Verdict {
    for s in 0..voters {
        stage.strike(s, FaultKind::Order(Order::Stop(StopMode { now: true, ..StopMode::default() })), 1_000_000);
    }
    stage.wait(|world| (0..voters).all(|s| world.report(s).is_none()))?;
    stage.run_for(100);
    Ok(())
}

/// The group has its data and its ids, and survives its next failover at the new addresses.
pub fn expect_recovery(stage: &mut Stage, voters: usize, value: u64) -> Verdict {
    stage.expect_soon(|world| whole_leader(world, voters).is_some(), "the group does not find itself")?;
    let leader = whole_leader(stage, voters).expect("it was waited for");
    assert_eq!(stage.ask(leader, Command::Get(1))?, value);
    stage.run_for(1500);
    stage.kill(leader, Loss::Process);
    stage.wait(|world| (0..voters).any(|s| world.is(s, State::Leading)))?;
    let counts = stage.finish()?;
    assert_eq!((counts.foundings, counts.list_changes), (1, 0));
    Ok(())
}

/// Servers get each other's addresses, or new ones. With new ones the operator points each server at a random other, as
/// long as that joins them all. Returns the trace.
pub fn move_at_random(seed: u64, verbose: bool) -> Verdict<u64> {
    let mut rng = Rng::new(seed);
    let mut below = |count: usize| rng.below(count as u64) as usize;
    let voters = [3, 3, 5][below(3)];
    let mut plan =
        Plan { seed, saves_role: below(2) == 0, delay_ms: (1, 1 + below(10) as u64), ..electing(voters as u8) };
    plan.servers[voters - 1].priority = [100, 0][below(2)];
    let mut stage = Stage::begin(plan, verbose)?;
    // One server lags.
    stage.split(&[0], &[1 + below(voters - 1)]);
    let value = stage.write(0, 1)?;
    stop_all(&mut stage, voters)?;
    stage.heal_network();
    let places = [voters, 16][below(2)];
    for s in 0..voters {
        stage.relocate(s, below(places));
    }
    for s in 0..voters {
        stage.start(s);
        stage.run_for([0, 50, 900][below(3)]);
    }
    stage.run_for(100);
    for s in (0..voters).filter(|_| places > voters) {
        stage.order(s, Order::Follow(if s == 0 { 1 + below(voters - 1) } else { below(s) }));
        stage.run_for([0, 50, 900][below(3)]);
    }
    expect_recovery(&mut stage, voters, value)?;
    Ok(stage.trace)
}

/// Server `dead` crashes. After `pause_ms` a stranger starts at its address with `quorum-voters 3`. Returns the
/// stranger's saved value of key 2.
pub fn replace_by_stranger(stage: &mut Stage, dead: usize, pause_ms: u64) -> Verdict<u64> {
    let value = stage.write(3, 2)?;
    stage.order(3, Order::Save);
    stage.run_for(100);
    stage.kill(3, Loss::Process);
    stage.kill(dead, Loss::Process);
    stage.run_for(pause_ms);
    stage.configure(3, None, 3);
    stage.relocate(3, dead);
    stage.start(3);
    Ok(value)
}
