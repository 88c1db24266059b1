//! Machines that can call the others, and that cannot be called (rules 12 and 26).

use super::stage::{ALWAYS, FOR_EVER, Stage, Verdict};
use member::quorum::{Miss, State};
use repl::mutants::{self, Mutant};
use sim::quorum::{FaultKind, Loss, Order, Plan, World};

fn misses(world: &World) -> Vec<Miss> {
    world.report(0).map_or(Vec::new(), |report| report.unreached.into_iter().map(|(_, miss)| miss).collect())
}

#[test]
fn a_spare_that_cannot_be_called_gets_no_seat_until_it_can() -> Verdict {
    for (is_silent, miss) in [(false, Miss::Refused), (true, Miss::Silent)] {
        let mut stage = Stage::new(Plan::quiet(3, 4, ALWAYS))?;
        stage.strike(3, FaultKind::Uncallable { is_silent }, FOR_EVER);
        stage.restart(3, Loss::Disk);
        stage.order(0, Order::Remove(2));
        stage.run_for(6000);
        stage.finish()?;
        assert_eq!((misses(&stage), stage.listed_servers()), (vec![miss], vec![0, 1]));
        stage.heal_network();
        stage.wait(|world| world.listed_servers() == [0, 1, 3] && misses(world).is_empty())?;
        stage.end()?;
    }
    Ok(())
}

#[test]
fn a_voter_that_cannot_be_called_is_named_and_keeps_its_seat() -> Verdict {
    let mut stage = Stage::new(Plan::quiet(3, 4, ALWAYS))?;
    stage.strike(2, FaultKind::Uncallable { is_silent: true }, FOR_EVER);
    stage.run_for(8000);
    assert_eq!((misses(&stage), stage.listed_servers()), (vec![Miss::Silent], vec![0, 1, 2]));
    stage.end()
}

#[test]
fn a_replaced_machine_that_starts_again_does_not_take_its_seat_back() -> Verdict {
    let mut plan = Plan { announces_names: true, failover_after_ms: 600, ..Plan::quiet(3, 5, ALWAYS) };
    plan.servers[4].priority = 200;
    let mut stage = Stage::new(plan)?;
    [2, 3].into_iter().for_each(|s| stage.kill(s, Loss::Process));
    stage.rename(3, 2);
    stage.point_name(2, 3);
    stage.kill(3, Loss::Disk);
    stage.kill(4, Loss::Process);
    stage.start(3);
    stage.wait(|world| world.listed_servers() == [0, 1, 3])?;
    // With a ready spare, the primary could also drop the successor for having lost its address.
    [2, 4].into_iter().for_each(|s| stage.start(s));
    stage.run_for(6000);
    stage.finish()?;
    stage.expect(stage.listed_servers() == [0, 1, 3], "the replaced machine costs its successor the seat")?;
    assert_eq!(misses(&stage), [Miss::OtherId]);
    stage.kill(0, Loss::Power);
    stage.wait(|world| world.is(1, State::Leading) || world.is(3, State::Leading))?;
    stage.end()
}

#[test]
fn both_scenarios_fail_without_the_rule() {
    let finding = |scenario: fn() -> Verdict| mutants::with(Mutant::QuorumAddsUnreached, scenario).unwrap_err().what;
    assert!(finding(a_spare_that_cannot_be_called_gets_no_seat_until_it_can).contains("has never reached it"));
    assert!(finding(a_replaced_machine_that_starts_again_does_not_take_its_seat_back).contains("costs its successor"));
}

#[test]
fn the_members_name_each_link_that_is_missing() -> Verdict {
    let mut stage = Stage::new(Plan { announces_names: true, ..Plan::quiet(3, 4, ALWAYS) })?;
    let unlinked = |world: &World, s: usize| {
        let number = |(host, _): member::HostPort| host.rsplit('-').next().unwrap().parse::<usize>().unwrap();
        Vec::from_iter(world.report(s).unwrap().unlinked.into_iter().map(|(from, to)| (number(from), number(to))))
    };
    assert!(!stage.run_until(3000, 10, |world| (0..4).any(|s| !unlinked(world, s).is_empty())));
    stage.split(&[1], &[2]);
    stage.wait(|world| unlinked(world, 0) == [(2, 1), (1, 2)])?;
    stage.heal_network();
    stage.wait(|world| (0..4).all(|s| unlinked(world, s).is_empty()))?;
    stage.strike(3, FaultKind::Uncallable { is_silent: false }, FOR_EVER);
    stage.wait(|world| unlinked(world, 1) == [(1, 3)] && unlinked(world, 2) == [(2, 3)])?;
    stage.end()
}
