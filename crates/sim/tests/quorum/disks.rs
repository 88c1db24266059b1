//! What the group promises while an append-only file lacks its base, or cannot be written (rules 4 and 18).

use super::stage::{ALWAYS, FOR_EVER, Stage, Verdict};
use member::quorum::{Reads, State};
use sim::disk;
use sim::quorum::{Command, FaultKind, Loss, Plan, World};

fn leader(world: &World) -> Option<usize> {
    (0..3).find(|s| world.is(*s, State::Leading))
}

/// Both replicas need a full sync. All three are killed at some moment after it has begun.
#[test]
pub fn under_always_a_group_survives_a_kill_of_all_at_any_moment_of_a_full_sync() -> Verdict {
    for killed_after_ms in (0..2400).step_by(150) {
        let plan = Plan { backlog_bytes: 300, snapshot_ms: 400, failover_after_ms: 5000, ..Plan::quiet(3, 3, ALWAYS) };
        let mut stage = Stage::new(plan)?;
        stage.run_for(1000);
        stage.write(0, 1)?;
        for s in [1, 2] {
            stage.kill(s, Loss::Process);
        }
        (0..1500).for_each(|_| _ = stage.call(0, Command::Set(2)));
        stage.run_for(300);
        for s in [1, 2] {
            stage.start(s);
        }
        stage.run_for(400 + killed_after_ms);
        stage.send(0, Command::Set(1))?;
        (0..3).for_each(|s| stage.restart(s, Loss::Process));
        stage.expect_soon(|world| leader(world).is_some(), "the group needs FORCE")?;
        assert!(stage.finish()?.full_syncs >= 2 || killed_after_ms < 300, "the scenario needs full syncs");
    }
    Ok(())
}

#[test]
pub fn reads_continue_when_all_disks_are_full() -> Verdict {
    let mut stage = Stage::new(Plan { failover_after_ms: 500, ..Plan::quiet(3, 3, ALWAYS) })?;
    let value = stage.write(0, 1)?;
    (0..3).for_each(|s| stage.strike(s, FaultKind::Disk(disk::Fault::Full), FOR_EVER));
    stage.send(0, Command::Set(2))?;
    stage.run_for(5000);
    let elections = stage.finish()?.elections;
    stage.run_for(10_000);
    let is_calm = stage.finish()?.elections == elections;
    let Some(leader) = leader(&stage).filter(|_| is_calm) else { return stage.expect(false, "nobody serves reads") };
    assert_eq!(stage.ask(leader, Command::Get(1))?, value);
    stage.end()
}

#[test]
fn a_primary_whose_disk_alone_is_full_makes_way() -> Verdict {
    let mut stage = Stage::new(Plan { failover_after_ms: 500, ..Plan::quiet(3, 3, ALWAYS) })?;
    stage.strike(0, FaultKind::Disk(disk::Fault::Full), FOR_EVER);
    stage.send(0, Command::Set(2))?;
    stage.wait(|world| leader(world).is_some_and(|s| s != 0))?;
    let successor = leader(&stage).expect("it was waited for");
    stage.write(successor, 1)?;
    stage.end()
}

/// The candidate's full sync starts a rewrite of its append-only file in the round in which it could win.
#[test]
fn a_winner_that_has_fetched_all_data_restarts_from_its_file() -> Verdict {
    let mut stage = Stage::new(Plan { backlog_bytes: 300, ..Plan::quiet(3, 3, ALWAYS) })?;
    stage.kill(2, Loss::Process);
    for _ in 0..1500 {
        stage.call(0, Command::Set(2));
    }
    stage.run_for(1500);
    stage.kill(0, Loss::Process);
    stage.start(2);
    stage.run_for(100);
    stage.elect(2)?;
    let value = stage.write(2, 1)?;
    stage.kill(1, Loss::Process);
    stage.restart(2, Loss::Process);
    stage.wait(|world| world.value(2, 1) == value)?;
    assert_eq!(stage.finish()?.full_syncs, 1);
    Ok(())
}

#[test]
fn under_confirm_a_key_whose_last_sync_has_failed_can_be_read() -> Verdict {
    let mut stage = Stage::new(Plan { reads: Reads::Confirm, ..Plan::quiet(3, 3, ALWAYS) })?;
    stage.strike(0, FaultKind::Disk(disk::Fault::ErrorAfter(1)), 50);
    let write = stage.call(0, Command::Set(1)).expect("its client is still connected");
    // The message counts as a change of every key, and the gate never forgets the last such change.
    stage.call(0, Command::Publish);
    stage.run_for(1500);
    assert_eq!(stage.answer(write), None);
    assert_eq!(stage.ask(0, Command::Get(1))?, stage.value(0, 1));
    stage.end()
}
