//! `FORCE` is final, a lone survivor can serve, and planned stops keep the majority.

use super::stage::{ALWAYS, FOR_EVER, Stage, Verdict};
use member::StopMode;
use member::quorum::{Reads, State};
use sim::quorum::{Command, FaultKind, Loss, Order, Plan, Sentinels, World};

/// Three voters, and spares that join after them.
fn with_spares(spares: usize) -> Verdict<Stage> {
    let mut plan = Plan { failover_after_ms: 600, ..Plan::quiet(3, 3 + spares, ALWAYS) };
    plan.servers[3..].iter_mut().for_each(|spare| spare.priority = 200);
    let mut stage = Stage::new(plan)?;
    stage.run_for(1500);
    assert!((0..3).all(|s| is_voter(&stage, s)));
    Ok(stage)
}

fn is_voter(world: &World, s: usize) -> bool {
    world.report(s).is_some_and(|report| report.is_voter)
}

fn voters_up(world: &World, s: usize) -> usize {
    world.report(s).map_or(0, |report| report.voters_up)
}

#[test]
pub fn force_is_refused_while_a_majority_has_a_primary() -> Verdict {
    for order in [Order::Force, Order::ForceAnyway, Order::ForceAlone] {
        // The primary, a voter and a spare, and then the same voter without its link to the primary.
        for (s, is_cut) in [(0, false), (1, false), (3, false), (3, true)] {
            let mut stage = with_spares(1)?;
            if is_cut {
                stage.split(&[s], &[0]);
                stage.run_for(3000);
            }
            stage.order(s, order);
            stage.run_for(4000);
            let forces = stage.finish()?.forces;
            stage.expect(forces == 0 && stage.is(0, State::Leading), "FORCE is obeyed")?;
        }
    }
    Ok(())
}

#[test]
fn force_is_called_off_if_the_primary_returns_during_its_poll() -> Verdict {
    let mut stage = with_spares(0)?;
    stage.split(&[2], &[0, 1]);
    stage.run_for(4000);
    stage.order(2, Order::ForceAlone);
    stage.run_for(2);
    assert!(stage.is(2, State::Candidate));
    stage.heal_network();
    stage.wait(|world| world.is(2, State::Following))?;
    assert_eq!(stage.finish()?.forces, 0);
    Ok(())
}

#[test]
fn the_abandoned_majority_does_not_undo_force() -> Verdict {
    let (home, far) = ([0, 1], [2, 3, 4]);
    let mut stage = with_spares(2)?;
    stage.split(&home, &far);
    let only_home = stage.write(0, 2)?;
    home.iter().for_each(|s| stage.kill(*s, Loss::Process));
    stage.run_for(3000);
    stage.order(2, Order::ForceAnyway);
    stage.await_leader(2)?;
    let value = stage.write(2, 1)?;
    home.iter().for_each(|s| stage.start(*s));
    stage.wait(|world| home.iter().any(|s| world.is(*s, State::Leading)))?;
    stage.heal_network();
    stage.wait(|world| (0..5).all(|s| world.value(s, 1) == value && world.value(s, 2) != only_home))?;
    stage.end()
}

/// The old voters know nothing of the spare, so only its calls can reach them.
#[test]
pub fn a_forced_spare_keeps_calling_the_abandoned_voters() -> Verdict {
    let (home, far) = ([0, 1, 2], [3, 4, 5]);
    let mut stage = with_spares(3)?;
    stage.split(&home, &far);
    stage.run_for(5000);
    stage.order(3, Order::ForceAnyway);
    stage.wait(|world| world.is(3, State::Founding))?;
    [4, 5].iter().for_each(|s| stage.order(*s, Order::Follow(3)));
    stage.await_leader(3)?;
    // Neither a restart nor another primary ends the calls.
    stage.run_for(300);
    far.iter().for_each(|s| stage.restart(*s, Loss::Process));
    stage.wait(|world| far.iter().any(|s| world.is(*s, State::Leading)))?;
    assert!(stage.is(0, State::Leading));
    stage.heal_network();
    let is_fenced = stage.run_until(3000, 10, |world| {
        home.iter().all(|s| world.report(*s).is_some_and(|report| report.epoch > 1 << 20))
    });
    stage.expect(is_fenced, "the abandoned primary still leads")?;
    stage.wait(|world| far.iter().all(|s| world.report(*s).is_some_and(|report| report.abandoned.is_empty())))?;
    stage.end()
}

#[test]
fn an_abandoned_voter_remembers_the_fence_through_a_restart() -> Verdict {
    let mut stage = with_spares(0)?;
    stage.split(&[0, 1], &[2]);
    stage.run_for(3000);
    stage.order(2, Order::ForceAlone);
    stage.await_leader(2)?;
    stage.heal_network();
    stage.wait(|world| (0..2).all(|s| world.report(s).is_some_and(|report| !report.can_stand)))?;
    stage.split(&[0, 1], &[2]);
    stage.run_for(200);
    (0..2).for_each(|s| stage.restart(s, Loss::Process));
    stage.run_for(500);
    stage.order(0, Order::Promote);
    assert!(!stage.run_until(5000, 10, |world| (0..2).any(|s| world.is(s, State::Leading))));
    stage.end()
}

/// The abandoned primary has the greater offset, but only the forced server may stand.
#[test]
fn sentinels_propose_a_forced_server_that_was_told_to_follow_the_abandoned_primary() -> Verdict {
    let mut stage = strand_a_forced_server(Sentinels::Ours)?;
    stage.await_leader(2)?;
    stage.end()
}

/// Sentinels that see no `quorum_can_stand` learn it from the refusal.
#[test]
fn sentinels_give_up_an_abandoned_primary_that_refuses_its_role() -> Verdict {
    use sentinel::mutants::{Mutant, with};

    let mut stage = strand_a_forced_server(Sentinels::Unaware)?;
    let leads = with(Mutant::InsistsOnPrimary, || stage.run_until(20_000, 10, |world| world.is(2, State::Leading)));
    assert!(!leads);

    stage.await_leader(2)?;
    stage.end()
}

/// Leaves the forced server 2 and the abandoned primary 1 following each other.
fn strand_a_forced_server(sentinels: Sentinels) -> Verdict<Stage> {
    let mut stage = Stage::new(Plan { sentinels, ..Plan::quiet(3, 3, ALWAYS) })?;
    stage.run_for(3000);
    stage.split(&[0, 1], &[2]);
    // After this election, the replication IDs do not show which history is the later one.
    stage.elect(1)?;
    stage.run_for(5000);
    for _ in 0..50 {
        stage.write(1, 1)?;
    }
    stage.run_for(3000);

    stage.order(2, Order::ForceAlone);
    stage.await_leader(2)?;
    stage.order(2, Order::Follow(1));
    stage.heal_network();
    stage.wait(|world| world.report(1).is_some_and(|report| !report.can_stand))?;
    stage.order(1, Order::Follow(2));
    Ok(stage)
}

#[test]
fn the_later_of_two_forces_holds_although_it_has_not_heard_of_the_first() -> Verdict {
    for seed in 1..=8 {
        let mut stage = Stage::new(Plan { seed, ..Plan::quiet(3, 3, ALWAYS) })?;
        stage.kill(0, Loss::Process);
        stage.split(&[1], &[2]);
        stage.run_for(3000);
        stage.order(1, Order::ForceAnyway);
        stage.run_for(3000);
        stage.order(2, Order::ForceAlone);
        stage.await_leader(2)?;
        let value = stage.write(2, 1)?;
        stage.heal_network();
        stage.wait(|world| world.value(1, 1) == value)?;
        stage.end()?;
    }
    Ok(())
}

#[test]
fn a_lone_survivor_serves_restarts_and_grows_back() -> Verdict {
    for (reads, survivor) in [(Reads::Lease, 0), (Reads::Confirm, 2), (Reads::Lease, 3)] {
        let mut plan = Plan { reads, failover_after_ms: 600, ..Plan::quiet(3, 4, ALWAYS) };
        plan.servers[3].priority = 200;
        let mut stage = Stage::new(plan)?;
        let others: Vec<usize> = (0..4).filter(|s| *s != survivor).collect();
        stage.run_for(100);
        others.iter().for_each(|s| stage.kill(*s, Loss::Disk));
        stage.run_for(3000);
        stage.order(survivor, Order::ForceAlone);
        stage.await_leader(survivor)?;
        let value = stage.write(survivor, 1)?;
        // No answer of another server wakes the event loop.
        let read = stage.send(survivor, Command::Get(1))?;
        assert_eq!(stage.answer(read), Some(value));
        stage.restart(survivor, Loss::Power);
        stage.await_leader(survivor)?;
        for &s in &others[..2] {
            stage.configure(s, Some(survivor), 3);
            stage.start(s);
        }
        stage.wait(|world| voters_up(world, survivor) == 3)?;
        stage.kill(survivor, Loss::Disk);
        stage.wait(|world| others.iter().any(|s| world.is(*s, State::Leading) && world.value(*s, 1) == value))?;
        stage.end()?;
    }
    Ok(())
}

#[test]
fn any_two_voters_stop_together_while_two_spares_are_ready() -> Verdict {
    for (stopping, failover) in [([1, 2], false), ([0, 1], false), ([0, 1], true)] {
        let mut stage = with_spares(2)?;
        for s in stopping {
            stage.strike(s, FaultKind::Order(Order::Stop(StopMode { failover, ..StopMode::default() })), FOR_EVER);
        }
        stage.wait(|world| stopping.iter().all(|s| world.report(*s).is_none()))?;
        stage.run_for(3000);
        stage.expect((0..5).any(|s| voters_up(&stage, s) == 3), &format!("{stopping:?}, {failover}: no full list"))?;
        stage.end()?;
    }
    Ok(())
}

#[test]
fn a_voter_stops_at_once_without_a_spare_or_with_now() -> Verdict {
    for (spares, now) in [(0, false), (1, true)] {
        let mut stage = with_spares(spares)?;
        stage.strike(1, FaultKind::Order(Order::Stop(StopMode { now, ..StopMode::default() })), FOR_EVER);
        assert!(stage.run_until(350, 1, |world| world.report(1).is_none()));
        assert_eq!(stage.finish()?.list_changes, 0);
    }
    Ok(())
}

#[test]
fn a_primary_that_stops_just_after_a_change_of_quorum_voters_passes_it_on() -> Verdict {
    let mut stage = Stage::new(Plan { failover_after_ms: 600, ..Plan::quiet(5, 5, ALWAYS) })?;
    stage.order(0, Order::SetVoters(3));
    for s in [0, 1] {
        stage.strike(s, FaultKind::Order(Order::Stop(StopMode::default())), FOR_EVER);
    }
    stage.wait(|world| {
        (2..5).any(|s| voters_up(world, s) == 3 && world.report(s).is_some_and(|at| at.voters.len() == 3))
    })?;
    stage.end()
}

#[test]
fn force_alone_takes_effect_on_a_primary_whose_voters_have_just_died() -> Verdict {
    let mut stage = with_spares(0)?;
    (1..3).for_each(|s| stage.kill(s, Loss::Process));
    stage.run_for(5);
    stage.order(0, Order::ForceAlone);
    stage
        .wait(|world| world.is(0, State::Leading) && world.report(0).is_some_and(|report| report.voters.len() == 1))?;
    stage.end()
}
