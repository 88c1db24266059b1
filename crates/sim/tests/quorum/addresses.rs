//! Addresses that change, lead to the wrong server, or are reused (rules 25 to 27).

use super::stage::{ALWAYS, Stage, Verdict};
use member::StopMode;
use member::quorum::State;
use sim::quorum::staged::addresses::{electing, expect_recovery, replace_by_stranger, stop_all, whole_leader};
use sim::quorum::{FaultKind, Loss, Order, Persistence, Plan, World};

#[test]
pub fn a_primary_and_a_replica_swap_addresses() -> Verdict {
    let mut stage = Stage::new(electing(3))?;
    let value = stage.write(0, 1)?;
    stop_all(&mut stage, 3)?;
    stage.relocate(0, 1);
    (0..3).for_each(|s| stage.start(s));
    expect_recovery(&mut stage, 3, value)
}

#[test]
fn a_group_finds_itself_after_any_change_of_addresses() {
    sim::kinds::must_hold("addresses", 1..=50);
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
