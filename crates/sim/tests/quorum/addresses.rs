//! Addresses that change, lead to the wrong server, or are reused (rules 25 to 27).

use super::stage::{ALWAYS, Stage, Verdict};
use base::rng::Rng;
use member::StopMode;
use member::quorum::State;
use sim::quorum::{Command, FaultKind, Loss, Order, Persistence, Plan, World};

fn electing(voters: u8) -> Plan {
    Plan { failover_after_ms: 600, ..Plan::quiet(voters, voters.into(), ALWAYS) }
}

/// The server that leads with all voters up, each of which follows it and could reach the others.
fn whole_leader(world: &World, voters: usize) -> Option<usize> {
    (0..voters).find(|s| {
        let report = world.report(*s).filter(|report| report.state == State::Leading);
        // A voter that the operator has pointed at a replica still counts as up for a moment.
        let is_followed = (0..voters).all(|other| other == *s || world.follows(other) == Some(*s));
        is_followed
            && report
                .is_some_and(|report| report.voters_up == voters && report.survives_primary_loss && report.is_settled)
    })
}

fn stop_all(stage: &mut Stage, voters: usize) -> Verdict {
    for s in 0..voters {
        stage.strike(s, FaultKind::Order(Order::Stop(StopMode { now: true, ..StopMode::default() })), 1_000_000);
    }
    stage.wait(|world| (0..voters).all(|s| world.report(s).is_none()))?;
    stage.run_for(100);
    Ok(())
}

/// The group has its data and its ids, and survives its next failover at the new addresses.
fn expect_recovery(stage: &mut Stage, voters: usize, value: u64) -> Verdict {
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

#[test]
pub fn a_primary_and_a_replica_swap_addresses() -> Verdict {
    let mut stage = Stage::new(electing(3))?;
    let value = stage.write(0, 1)?;
    stop_all(&mut stage, 3)?;
    stage.relocate(0, 1);
    (0..3).for_each(|s| stage.start(s));
    expect_recovery(&mut stage, 3, value)
}

/// Servers get each other's addresses, or new ones. With new ones the operator points each server at a random other, as long as that
/// joins them all. `ADDRESS_SEEDS=n` runs n seeds, and `ADDRESS_FIRST` is the first.
#[test]
fn a_group_finds_itself_after_any_change_of_addresses() {
    let number = |name: &str, default: u64| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let first = number("ADDRESS_FIRST", 1);
    for seed in first..first + number("ADDRESS_SEEDS", 50) {
        let verdict = std::panic::catch_unwind(|| move_at_random(seed));
        assert!(matches!(verdict, Ok(Ok(()))), "seed {seed}: {verdict:?}");
    }
}

fn move_at_random(seed: u64) -> Verdict {
    let mut rng = Rng::new(seed);
    let mut below = |count: usize| rng.below(count as u64) as usize;
    let voters = [3, 3, 5][below(3)];
    let mut plan =
        Plan { seed, saves_role: below(2) == 0, delay_ms: (1, 1 + below(10) as u64), ..electing(voters as u8) };
    plan.servers[voters - 1].priority = [100, 0][below(2)];
    let mut stage = Stage::new(plan)?;
    // One server lags.
    stage.split(&[0], &[1 + below(voters - 1)]);
    let value = stage.write(0, 1)?;
    stop_all(&mut stage, voters)?;
    stage.heal_network();
    let places = [voters, 16][below(2)];
    (0..voters).for_each(|s| stage.relocate(s, below(places)));
    for s in 0..voters {
        stage.start(s);
        stage.run_for([0, 50, 900][below(3)]);
    }
    stage.run_for(100);
    for s in (0..voters).filter(|_| places > voters) {
        stage.order(s, Order::Follow(if s == 0 { 1 + below(voters - 1) } else { below(s) }));
        stage.run_for([0, 50, 900][below(3)]);
    }
    expect_recovery(&mut stage, voters, value)
}

#[test]
pub fn links_that_stale_names_have_misled_are_opened_again() -> Verdict {
    let mut stage = Stage::new(Plan { announces_names: true, ..electing(3) })?;
    let value = stage.write(0, 1)?;
    (0..3).for_each(|s| stage.point_name(s, (s + 1) % 3));
    (0..3).for_each(|s| stage.strike(s, FaultKind::Reset, 0));
    stage.run_for(6000);
    (0..3).for_each(|s| stage.point_name(s, s));
    stage.run_for(3000);
    expect_recovery(&mut stage, 3, value)
}

/// Nothing else leads to the voter, so the group finds it only by asking for its name again.
#[test]
pub fn a_name_that_has_led_to_a_stranger_is_looked_up_again() -> Verdict {
    let mut stage = Stage::with_stranger(Plan { announces_names: true, ..Plan::quiet(3, 4, ALWAYS) })?;
    stage.point_name(2, 3);
    stage.strike(2, FaultKind::Reset, 0);
    stage.wait(|world| world.report(0).is_some_and(|report| report.voters_up == 2))?;
    stage.run_for(3000);
    stage.point_name(2, 2);
    stage.expect_soon(|world| whole_leader(world, 3) == Some(0), "the link still leads to the stranger")
}

/// Server `dead` crashes. After `pause_ms` a stranger starts at its address with `quorum-voters 3`. Returns the stranger's saved value
/// of key 2.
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

#[test]
pub fn a_stranger_with_data_at_a_voter_s_address_keeps_its_data() -> Verdict {
    // The probes of the primary reach it, or the handshakes of the replicas.
    for (dead, survivor) in [(2, 0), (0, 1)] {
        let mut stage = Stage::with_stranger(Plan::quiet(3, 4, Persistence::Snapshots))?;
        let own = replace_by_stranger(&mut stage, dead, 10)?;
        stage.run_for(1500);
        stage.elect(survivor)?;
        stage.run_for(5000);
        stage.finish()?;
        stage.expect(stage.value(3, 2) == own, "the stranger's data is erased")?;
        assert!(stage.is(3, State::Founding));
    }
    Ok(())
}

#[test]
fn the_primary_knows_whether_the_others_could_elect_a_successor() -> Verdict {
    let survives = |world: &mut World| world.report(0).is_some_and(|report| report.survives_primary_loss);
    // The links that are cut, and whether a candidate remains that reaches a majority.
    type Cuts = &'static [(usize, usize)];
    let cases: [(u8, Cuts, bool); 3] =
        [(3, &[(1, 2)], false), (5, &[(1, 2), (3, 4)], true), (5, &[(1, 3), (1, 4), (2, 3), (2, 4)], false)];
    for (voters, cuts, expected) in cases {
        let mut stage = Stage::new(Plan::quiet(voters, voters.into(), ALWAYS))?;
        stage.wait(survives)?;
        cuts.iter().for_each(|(one, other)| stage.split(&[*one], &[*other]));
        stage.run_for(6000);
        assert_eq!((survives(&mut stage), stage.report(0).unwrap().voters_up), (expected, voters.into()));
        stage.kill(0, Loss::Process);
        stage.order(1, Order::Promote);
        assert_eq!(stage.run_until(5000, 10, |world| world.is(1, State::Leading)), expected, "{cuts:?}");
        stage.finish()?;
    }
    Ok(())
}

/// The preferred voter follows the stream, on a link that it has opened itself.
#[test]
pub fn a_stopping_primary_passes_over_a_voter_whose_name_leads_nowhere() -> Verdict {
    let mut plan = Plan { announces_names: true, ..Plan::quiet(3, 4, ALWAYS) };
    plan.servers[1].priority = 1;
    plan.servers[3].votes = false;
    let mut stage = Stage::new(plan)?;
    stage.kill(3, Loss::Process);
    stage.point_name(1, 3);
    stage.strike(1, FaultKind::Reset, 0);
    stage.run_for(3000);
    stage.write(0, 1)?;
    stage.order(0, Order::Stop(StopMode { failover: true, ..StopMode::default() }));
    let has_successor = stage.run_until(900, 1, |world| world.is(2, State::Leading));
    stage.expect(has_successor, "nobody takes over")?;
    stage.end()
}
