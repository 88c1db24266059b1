//! A member resumes across elections, and drops only the tail that nobody else has (rules 44 and 59).

use super::stage::{ALWAYS, FOR_EVER, Stage, Verdict};
use member::StopMode;
use member::quorum::State;
use sim::disk;
use sim::quorum::{Command, FaultKind, Loss, Order, Plan};

fn plan() -> Plan {
    Plan { backlog_bytes: 1 << 20, ..Plan::quiet(3, 3, ALWAYS) }
}

/// Server 0 is cut off with a write of key 1 that only it has.
fn with_tail(plan: Plan) -> Verdict<Stage> {
    let mut stage = Stage::new(plan)?;
    stage.run_for(500);
    stage.split(&[0], &[1, 2]);
    stage.send(0, Command::Set(1))?;
    stage.run_for(50);
    assert_ne!(stage.value(0, 1), 0);
    Ok(stage)
}

/// Lets server 0 return to the primary 1. Returns the numbers of rollbacks while running and at a start, and of full syncs.
fn rejoin(stage: &mut Stage) -> Verdict<[u64; 3]> {
    let value = stage.write(1, 2)?;
    stage.heal_network();
    stage.wait(|world| world.value(0, 2) == value)?;
    assert_eq!([stage.value(0, 0), stage.value(0, 1)], [stage.value(1, 0), 0]);

    let counts = stage.finish()?;
    Ok([counts.rollbacks, counts.rollbacks_at_start, counts.full_syncs])
}

#[test]
pub fn a_member_resumes_across_32_elections_and_restarts_but_not_across_33() -> Verdict {
    for (elections, full_syncs) in [(2, 0), (32, 0), (33, 1)] {
        let mut stage = Stage::new(Plan { resumes_from_files: true, ..plan() })?;
        stage.kill(2, Loss::Process);
        for number in 1..=elections {
            stage.order(number % 2, Order::Rewrite);
            stage.run_for(200);
            stage.restart(number % 2, Loss::Process);
            stage.run_for(300);
            stage.elect(number % 2)?;
        }

        let value = stage.write(elections % 2, 1)?;
        stage.start(2);
        stage.wait(|world| world.value(2, 1) == value)?;
        assert_eq!(stage.finish()?.full_syncs, full_syncs, "after {elections} elections");
    }
    Ok(())
}

#[test]
pub fn a_server_that_is_stopping_takes_no_handover() -> Verdict {
    let mut stage = Stage::new(Plan { snapshot_ms: 600, ..Plan::quiet(3, 4, ALWAYS) })?;
    // The stop of server 1 waits for its own replica, which is cut off.
    stage.order(3, Order::Follow(1));
    stage.run_for(2000);
    stage.split(&[3], &[0, 1, 2]);
    stage.write(0, 1)?;
    stage.order(0, Order::Failover(Some(1)));
    stage.order(1, Order::Stop(StopMode::default()));

    let campaigns = stage.run_until(900, 1, |world| world.report(1).is_some_and(|report| report.counts.elections > 0));
    stage.expect(!campaigns, "the stopping server campaigns")?;
    stage.await_leader(0)?;
    stage.end()
}

#[test]
pub fn a_deposed_primary_drops_its_tail_and_votes_under_its_old_id() -> Verdict {
    let mut stage = with_tail(plan())?;
    let id = stage.report(0).unwrap().id;
    stage.elect(1)?;
    assert_eq!(rejoin(&mut stage)?, [1, 0, 0]);

    stage.kill(1, Loss::Disk);
    stage.elect(2)?;
    assert_eq!(stage.report(0).unwrap().id, id);
    stage.end()
}

#[test]
fn a_start_that_hears_of_the_fork_in_time_loads_once() -> Verdict {
    for (is_heard, expected) in [(true, [0, 1, 0]), (false, [1, 0, 0])] {
        let mut stage = with_tail(Plan { snapshot_ms: 300, ..plan() })?;
        stage.kill(0, Loss::Power);
        stage.elect(1)?;
        if is_heard {
            stage.heal_network();
        }

        stage.start(0);
        stage.run_for(400);
        assert_eq!(rejoin(&mut stage)?, expected);
    }
    Ok(())
}

#[test]
fn a_power_loss_at_any_step_of_a_rollback_leaves_a_voter_that_elects() -> Verdict {
    for seed in 0..40 {
        let mut stage = with_tail(Plan { seed, snapshot_ms: 100, ..plan() })?;
        stage.elect(1)?;
        let value = stage.write(1, 2)?;
        stage.heal_network();
        stage.wait(|world| world.report(0).is_some_and(|report| !report.has_data))?;

        stage.strike(0, FaultKind::CrashAtStore(Loss::Power), 200);
        stage.kill(1, Loss::Disk);
        stage.wait(|world| world.report(0).is_none())?;
        stage.run_for(600);
        stage.elect(2)?;
        assert_eq!(stage.ask(2, Command::Get(2))?, value);
        stage.end()?;
    }
    Ok(())
}

#[test]
fn a_tail_in_the_base_takes_a_full_sync_without_a_load() -> Verdict {
    let mut stage = with_tail(plan())?;
    stage.order(0, Order::Rewrite);
    stage.elect(1)?;
    assert_eq!(rejoin(&mut stage)?, [0, 0, 1]);
    Ok(())
}

#[test]
fn a_disk_without_room_for_the_cut_bytes_is_tried_once() -> Verdict {
    let mut stage = with_tail(Plan { snapshot_ms: 100, ..plan() })?;
    stage.elect(1)?;
    stage.heal_network();
    stage.wait(|world| world.report(0).is_some_and(|report| !report.has_data))?;
    stage.strike(0, FaultKind::Disk(disk::Fault::Full), FOR_EVER);
    assert_eq!(rejoin(&mut stage)?, [0, 0, 1]);
    Ok(())
}

/// The winner cannot commit before server 0 follows it, so server 0 must not wait for that commit for good.
#[test]
pub fn a_tail_stays_until_the_winner_has_committed_its_record() -> Verdict {
    let mut stage = with_tail(plan())?;
    stage.order(1, Order::Promote);
    stage.wait(|world| world.report(1).is_some_and(|report| report.counts.elections_won == 1))?;
    stage.kill(2, Loss::Process);
    stage.heal_network();

    stage.wait(|world| world.is(1, State::Leading))?;
    assert_eq!(rejoin(&mut stage)?, [0, 0, 1]);
    Ok(())
}

#[test]
pub fn writes_that_force_has_abandoned_are_kept_in_a_copy() -> Verdict {
    let mut stage = Stage::new(plan())?;
    stage.run_for(500);
    stage.split(&[1], &[0, 2]);
    stage.write(0, 1)?;
    // The power loss takes the commit note.
    stage.kill(0, Loss::Power);
    stage.kill(2, Loss::Disk);
    stage.run_for(2000);
    stage.order(1, Order::ForceAlone);
    stage.await_leader(1)?;

    stage.start(0);
    assert_eq!(rejoin(&mut stage)?, [0, 0, 1]);
    Ok(())
}

#[test]
fn a_restarted_primary_drops_a_closing_record_that_only_it_has() -> Verdict {
    let mut stage = Stage::new(Plan { snapshot_ms: 200, ..plan() })?;
    stage.run_for(500);
    stage.split(&[0], &[1, 2]);
    stage.order(0, Order::SetVoters(0));
    stage.run_for(150);
    stage.kill(0, Loss::Process);
    stage.elect(1)?;

    stage.heal_network();
    stage.start(0);
    assert_eq!(rejoin(&mut stage)?, [0, 1, 0]);
    Ok(())
}
