//! A machine that is ill and still sends its probes gives way, and no other one does (rules 55 to 58).

use super::stage::{ALWAYS, FOR_EVER, Stage, Verdict};
use member::quorum::{Ailment, State};
use sim::quorum::{
    Command, Cost, FaultKind, Handshakes, Illness, IllnessTrial, Loss, NEEDLESS_FAILOVER, Order, Plan, Way, World,
};

const LARGE: Cost = Cost { bytes: 3000, ms: 0 };

/// A group with the timers of `init`.
pub fn plan(voters: u8) -> Plan {
    let quiet = Plan::quiet(voters, voters.into(), ALWAYS);
    Plan { failover_after_ms: 700, replication_timeout_ms: 60_000, rewrites_by_size: false, store_ms: 4, ..quiet }
}

/// The same under load. Server 0 has the best priority, and gets the role back whenever it is fit.
pub fn preferring_server_0(voters: u8) -> Plan {
    let mut plan = Plan { return_after_ms: 1000, clients: Plan::from_seed(1).clients, ..plan(voters) };
    plan.servers[0].priority = 1;
    plan
}

pub fn ailment(world: &World, s: usize) -> Option<Ailment> {
    world.report(s)?.ailment
}

fn after_trial(plan: Plan, trial: IllnessTrial) -> Verdict<Stage> {
    let mut stage = Stage::new(plan)?;
    stage.run_for(2000);
    stage.try_illness(trial);
    assert_eq!(stage.finish()?.illness_trials, 1);
    Ok(stage)
}

#[test]
fn a_preferred_primary_that_stays_ill_costs_one_failover() -> Verdict {
    for voters in [3, 5] {
        for illness in Illness::LASTING {
            let mut stage = after_trial(preferring_server_0(voters), IllnessTrial::Primary(illness))?;
            stage.run_for(70_000);

            assert!(ailment(&stage, 0).is_some(), "{illness:?}");
            assert_eq!(stage.finish()?.elections, 1, "{illness:?}");
        }
    }
    Ok(())
}

#[test]
fn an_ill_voter_with_the_best_priority_holds_up_no_election() -> Verdict {
    for illness in Illness::LASTING {
        let mut plan = plan(3).with_seeds();
        plan.servers[1].priority = 1;
        after_trial(plan, IllnessTrial::VoterAndRestart(illness))?;
    }
    Ok(())
}

#[test]
fn an_endless_script_costs_one_failover_and_no_full_sync() -> Verdict {
    let counts = after_trial(plan(3).with_seeds(), IllnessTrial::Primary(Illness::EndlessScript))?.finish()?;
    assert_eq!((counts.elections, counts.list_changes, counts.full_syncs), (1, 0, 0));
    Ok(())
}

#[test]
fn a_repaired_machine_gets_the_role_back() -> Verdict {
    for fault in [FaultKind::SlowSyncs(700), FaultKind::NarrowLink(Way::Out), FaultKind::FailedSave] {
        let mut stage = Stage::new(preferring_server_0(3))?;
        stage.strike(0, fault, 20_000);
        stage.try_write(LARGE);
        stage.run_for(18_000);
        assert!(!stage.is(0, State::Leading), "{fault:?}");

        stage.await_leader(0)?;
        assert_eq!(stage.finish()?.elections, 2, "{fault:?}");
    }
    Ok(())
}

#[test]
pub fn writes_resume_beside_a_link_that_drops_only_incoming_packets() -> Verdict {
    for illness in Illness::INBOUND {
        for trial in [IllnessTrial::Primary, IllnessTrial::Voter, IllnessTrial::VoterAndRestart] {
            after_trial(plan(3).with_seeds(), trial(illness))?;
        }
    }
    Ok(())
}

#[test]
fn a_preferred_primary_that_receives_no_large_packets_costs_one_failover() -> Verdict {
    let mut stage = after_trial(preferring_server_0(5), IllnessTrial::Primary(Illness::NarrowLink(Way::In)))?;
    stage.run_for(30_000);

    assert_eq!(ailment(&stage, 0), Some(Ailment::LinkDrops));
    assert_eq!(stage.finish()?.elections, 1);
    Ok(())
}

/// Its clients still reach it, so its stream keeps arriving at the voters.
#[test]
fn a_primary_that_hears_no_voter_is_replaced() -> Verdict {
    let mut stage = Stage::new(preferring_server_0(3))?;
    stage.cut_off(&[1, 2], &[0]);

    assert!(stage.longest_outage(20_000) < 3000);
    assert_eq!(stage.finish()?.elections, 1);
    Ok(())
}

/// The earlier faults come before the checks have their connections.
#[test]
pub fn a_primary_whose_link_drops_handshakes_too_is_replaced() -> Verdict {
    for (voters, way) in [(3, Way::In), (3, Way::Both), (5, Way::In)] {
        for healthy_ms in [2000, 9000, 12_000] {
            let mut stage = Stage::new(preferring_server_0(voters))?;
            stage.set_handshakes(Handshakes::Large);
            stage.run_for(healthy_ms);
            stage.strike(0, FaultKind::NarrowLink(way), FOR_EVER);
            stage.run_for(25_000 - healthy_ms);

            let is_written = stage.try_write(LARGE);
            stage.expect(is_written, &format!("{way:?} after {healthy_ms} ms stops the writes of {voters} voters"))?;
        }
    }
    Ok(())
}

#[test]
fn a_primary_that_only_gets_no_new_connections_keeps_its_role() -> Verdict {
    let mut stage = Stage::new(plan(3))?;
    stage.run_for(2000);
    stage.set_handshakes(Handshakes::Stalled);
    stage.run_for(40_000);

    assert!(stage.try_write(LARGE));
    assert_eq!(ailment(&stage, 0), None);
    assert_eq!(stage.finish()?.elections, 0);
    Ok(())
}

#[test]
fn a_slow_link_does_not_count_as_dropping() -> Verdict {
    let mut stage = Stage::new(plan(3))?;
    stage.strike(0, FaultKind::SlowLink(5), FOR_EVER);

    assert!(!stage.run_until(40_000, 100, |world| ailment(world, 0).is_some()));
    assert_eq!(stage.finish()?.elections, 0);
    Ok(())
}

/// Each command outlasts the wait for a check's answer.
#[test]
fn a_primary_that_runs_one_slow_command_after_another_does_not_blame_its_link() -> Verdict {
    for pause_ms in [1, 3, 100, 400] {
        let mut stage = Stage::new(plan(3))?;
        stage.run_for(15_000);
        for _ in 0..10 {
            stage.strike(0, FaultKind::SlowRead, 3500);
            stage.run_for(3500 + pause_ms);
            assert_eq!(ailment(&stage, 0), None, "with pauses of {pause_ms} ms");
        }

        stage.run_for(5000);
        assert_eq!(stage.finish()?.elections, 0, "with pauses of {pause_ms} ms");
    }
    Ok(())
}

/// No large write reaches such a primary, so its stream carries none.
#[test]
fn an_idle_primary_notices_that_its_link_drops_large_packets() -> Verdict {
    for (voters, way) in [(3, Way::Both), (5, Way::Both), (3, Way::In)] {
        for healthy_ms in (20_000..24_000).step_by(1000) {
            let mut stage = Stage::new(plan(voters))?;
            stage.run_for(healthy_ms);
            stage.strike(0, FaultKind::NarrowLink(way), FOR_EVER);
            stage.run_for(15_000);

            let case = format!("{voters} voters, {way:?}, after {healthy_ms} ms");
            assert_eq!(ailment(&stage, 0), Some(Ailment::LinkDrops), "{case}");
            assert!(stage.try_write(LARGE), "{case}");

            stage.run_for(40_000);
            assert_eq!(stage.finish()?.elections, 1);
        }
    }
    Ok(())
}

#[test]
fn an_idle_primary_does_not_blame_itself_for_the_link_of_one_voter() -> Verdict {
    for (way, is_other_voter_cut_off) in [(Way::Both, false), (Way::Both, true), (Way::Out, false), (Way::Out, true)] {
        let mut stage = Stage::new(plan(3))?;
        stage.run_for(20_000);
        stage.strike(1, FaultKind::NarrowLink(way), FOR_EVER);
        if is_other_voter_cut_off {
            stage.strike(2, FaultKind::Isolate(0, Way::Both), 30_000);
        }
        stage.run_for(28_000);

        assert!(stage.is(0, State::Leading));
        assert_eq!(ailment(&stage, 0), None);
    }
    Ok(())
}

#[test]
fn a_slow_primary_hands_over_without_a_full_sync() -> Verdict {
    let mut stage = after_trial(preferring_server_0(3), IllnessTrial::Primary(Illness::SlowDisk(700)))?;
    assert_eq!(stage.finish()?.full_syncs, 0);
    Ok(())
}

#[test]
pub fn equally_ill_machines_keep_their_primary_and_serve_reads() -> Verdict {
    for fault in [FaultKind::SlowSyncs(700), FaultKind::FailedSave] {
        let mut stage = Stage::new(plan(3))?;
        for s in 0..3 {
            stage.strike(s, fault, FOR_EVER);
        }
        for _ in 0..60 {
            stage.try_write(Cost::default());
            stage.run_for(100);
        }

        let elections = stage.finish()?.elections;
        stage.expect(elections == 0, NEEDLESS_FAILOVER)?;
        stage.ask(0, Command::Get(0))?;
    }
    Ok(())
}

#[test]
fn an_ill_voter_leads_if_no_other_may() -> Verdict {
    let mut plan = plan(3);
    plan.servers[2].priority = 0;
    let mut stage = Stage::new(plan)?;
    stage.strike(1, FaultKind::SlowSyncs(400), FOR_EVER);
    stage.run_for(5000);
    stage.wait(|world| ailment(world, 1) == Some(Ailment::DiskSlow))?;

    stage.kill(0, Loss::Process);
    stage.await_leader(1)?;
    stage.write(1, 0)?;
    stage.end()
}

#[test]
fn a_handover_without_a_target_passes_over_an_unfit_voter() -> Verdict {
    let mut plan = plan(3);
    plan.servers[1].priority = 1;
    let mut stage = Stage::new(plan)?;
    stage.strike(1, FaultKind::FailedSave, FOR_EVER);
    stage.run_for(2000);

    stage.order(0, Order::Failover(None));
    stage.await_leader(2)?;
    assert_eq!(stage.finish()?.elections, 1);
    Ok(())
}

/// Server 1 campaigns with the least data. Server 0 has the most, and cannot send it.
#[test]
pub fn a_candidate_passes_over_a_voter_whose_data_does_not_arrive() -> Verdict {
    let mut plan = plan(3);
    plan.servers[2].priority = 0;
    let mut stage = Stage::new(plan)?;
    stage.kill(1, Loss::Process);
    assert!(stage.try_write(LARGE));
    let committed = stage.value(0, 0);

    stage.strike(0, FaultKind::NarrowLink(Way::Out), FOR_EVER);
    assert!(!stage.try_write(LARGE));
    stage.start(1);

    stage.expect_soon(|world| world.is(1, State::Leading), "nobody is elected")?;
    assert_eq!(stage.ask(1, Command::Get(0))?, committed);
    stage.end()
}

#[test]
pub fn a_candidate_whose_disk_hangs_withdraws() -> Verdict {
    let mut plan = plan(5);
    plan.servers[1].priority = 1;
    let mut stage = Stage::new(plan)?;
    stage.kill(0, Loss::Power);
    stage.run_for(500);
    stage.strike(1, FaultKind::HungDisk, FOR_EVER);

    stage.expect_soon(|world| (2..5).any(|s| world.is(s, State::Leading)), "nobody is elected")
}

#[test]
pub fn a_voter_whose_acknowledgements_never_advance_is_not_up() -> Verdict {
    after_trial(plan(3), IllnessTrial::Voter(Illness::NarrowLink(Way::Both))).map(drop)
}

#[test]
fn a_spare_replaces_a_voter_whose_acknowledgements_never_advance() -> Verdict {
    let mut plan = Plan { servers: Plan::quiet(3, 4, ALWAYS).servers, ..plan(3) };
    plan.servers[3].priority = 200;
    let mut stage = Stage::new(plan)?;
    stage.strike(2, FaultKind::NarrowLink(Way::In), FOR_EVER);
    assert!(stage.try_write(LARGE));

    stage.run_for(55_000);
    stage.expect_soon(|world| world.report(3).is_some_and(|report| report.is_voter), "the spare stays a spare")
}

#[test]
fn a_forced_primary_that_waits_for_its_voters_stays_fit() -> Verdict {
    let mut stage = Stage::new(plan(3))?;
    stage.kill(1, Loss::Disk);
    stage.kill(2, Loss::Disk);
    stage.run_for(5000);
    stage.order(0, Order::ForceAnyway);
    stage.wait(|world| world.is(0, State::Founding))?;
    stage.run_for(15_000);
    assert_eq!(ailment(&stage, 0), None);

    stage.start(1);
    stage.start(2);
    stage.await_leader(0)?;
    stage.run_for(5000);
    assert_eq!(stage.finish()?.elections, 0);
    Ok(())
}
