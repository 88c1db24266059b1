//! What the group promises while an append-only file lacks its base, or cannot be written (rules 4 and 18).

use super::stage::{ALWAYS, FOR_EVER, Stage, Verdict};
use member::quorum::{Reads, State};
use sim::disk;
use sim::quorum::{Command, FaultKind, Loss, Persistence, Plan, World};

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

/// Rule 50: a group whose disks take so long, and a write that has just been sent. Each hop takes 1 ms.
fn write_under_way(sync_ms: [u64; 3]) -> Verdict<(Stage, u32)> {
    let mut stage = Stage::new(Plan { failover_after_ms: 500, ..Plan::quiet(3, 3, ALWAYS) })?;
    for (s, ms) in sync_ms.into_iter().enumerate() {
        stage.strike(s, FaultKind::SlowDisk(ms), FOR_EVER);
    }
    let write = stage.call(0, Command::Set(1)).expect("its client is still connected");
    Ok((stage, write))
}

#[test]
fn a_write_waits_for_one_sync_and_not_for_two() -> Verdict {
    let (mut stage, write) = write_under_way([40; 3])?;
    stage.run_for(39);
    assert_eq!(stage.answer(write), None);
    stage.run_for(10);
    assert!(stage.answer(write).is_some());
    stage.end()
}

/// The members have the write before the primary has synced it, or after. The checker compares each answer with what survives.
#[test]
pub fn any_servers_may_lose_power_at_any_moment_of_a_write() -> Verdict {
    let mut outcomes = std::collections::BTreeSet::new();
    for sync_ms in [[30, 5, 5], [5, 30, 30], [30, 5, 60]] {
        for victims in [&[0][..], &[0, 1], &[1, 2], &[0, 1, 2]] {
            for lost_after_ms in [3, 12, 28, 40] {
                let (mut stage, write) = write_under_way(sync_ms)?;
                stage.run_for(lost_after_ms);
                let (value, was_sent) = (stage.value(0, 1), stage.value(1, 1) == stage.value(0, 1));
                for s in victims {
                    stage.restart(*s, Loss::Power);
                }
                stage.run_for(1000);
                stage.expect_soon(|world| leader(world).is_some(), "the group needs FORCE")?;
                let primary = leader(&stage).expect("it was waited for");
                let later = stage.write(primary, 2)?;
                stage.wait(|world| (0..3).all(|s| world.value(s, 2) == later))?;
                let is_kept = stage.ask(primary, Command::Get(1))? == value;
                stage.expect(is_kept || stage.answer(write).is_none(), "an acknowledged write is lost")?;
                assert!(was_sent && (0..3).all(|s| stage.value(s, 1) == stage.value(primary, 1)));
                outcomes.insert((stage.answer(write).is_some(), is_kept));
                stage.end()?;
            }
        }
    }
    assert_eq!(outcomes.len(), 3, "a write without an answer may survive or not: {outcomes:?}");
    Ok(())
}

#[test]
pub fn a_primary_whose_sync_hangs_makes_way_although_its_members_have_the_write() -> Verdict {
    let (mut stage, _) = write_under_way([60_000, 2, 2])?;
    stage.run_for(100);
    assert_eq!(stage.value(1, 1), stage.value(0, 1));
    stage.run_for(700);
    stage.expect(!stage.is(0, State::Leading), "the primary keeps its role")?;
    stage.end()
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

#[test]
fn while_no_majority_can_store_writes_are_refused_and_other_keys_are_read() -> Verdict {
    for fsync in [aof::Fsync::Always, aof::Fsync::EverySec] {
        let mut stage = Stage::new(Plan { timeout_ms: 1000, ..Plan::quiet(3, 3, Persistence::Aof(fsync)) })?;
        let value = stage.write(0, 1)?;
        (1..3).for_each(|s| stage.strike(s, FaultKind::Disk(disk::Fault::Full), 6000));
        let unstored = stage.send(0, Command::Set(2))?;
        stage.wait(|world| world.report(0).is_some_and(|report| report.lacks_storage && report.voters_up == 1))?;
        assert!((1..3).all(|s| stage.report(s).is_some_and(|report| !report.is_settled)));
        let waiting = stage.send(0, Command::Get(2))?;
        stage.run_for(1500);
        stage.send(0, Command::Set(1))?;
        assert_eq!(stage.ask(0, Command::Get(1))?, value);
        assert_eq!([stage.answer(unstored), stage.answer(waiting)], [None, None]);
        stage.wait(|world| world.report(0).is_some_and(|report| report.voters_up == 3))?;
        assert_eq!(stage.ask(0, Command::Get(2))?, stage.value(0, 2));
        stage.write(0, 1)?;
        stage.end()?;
    }
    Ok(())
}

#[test]
fn spares_take_the_places_of_voters_that_cannot_store() -> Verdict {
    let mut plan = Plan::quiet(3, 5, ALWAYS);
    plan.servers[3..].iter_mut().for_each(|spare| spare.priority = 200);
    let mut stage = Stage::new(plan)?;
    (1..3).for_each(|s| stage.strike(s, FaultKind::Disk(disk::Fault::Full), FOR_EVER));
    stage.send(0, Command::Set(2))?;
    stage.wait(|world| (3..5).all(|s| world.report(s).is_some_and(|report| report.is_voter)))?;
    stage.write(0, 1)?;
    stage.end()
}

#[test]
pub fn under_everysec_a_voter_keeps_its_id_at_any_moment_of_a_full_sync() -> Verdict {
    for killed_after_ms in (0..2000).step_by(100) {
        let every_second = Persistence::Aof(aof::Fsync::EverySec);
        let mut stage = Stage::new(Plan { backlog_bytes: 300, snapshot_ms: 400, ..Plan::quiet(3, 3, every_second) })?;
        stage.run_for(1000);
        stage.write(0, 1)?;
        let id = stage.report(2).map(|report| report.id);
        stage.kill(2, Loss::Process);
        (0..1500).for_each(|_| _ = stage.call(0, Command::Set(2)));
        stage.run_for(300);
        stage.start(2);
        stage.run_for(400 + killed_after_ms);
        stage.restart(2, Loss::Process);
        stage.wait(|world| world.report(2).is_some())?;
        stage.expect(stage.report(2).map(|report| report.id) == id, "the voter has a new ID")?;
        assert!(stage.finish()?.full_syncs >= 1 || killed_after_ms < 900, "the scenario needs a full sync");
    }
    Ok(())
}

/// Servers 0 and 1 acknowledge a write. Server 1 gets older files, and elects a primary with server 2, which has lagged.
#[test]
pub fn a_voter_keeps_a_copy_of_committed_writes_that_old_files_have_undone() -> Verdict {
    for is_restarted in [false, true] {
        let mut stage = Stage::new(Plan::quiet(3, 3, ALWAYS))?;
        stage.run_for(100);
        stage.kill(2, Loss::Process);
        stage.kill(1, Loss::Process);
        let backup = stage.back_up(1);
        stage.start(1);
        let value = stage.write(0, 1)?;
        stage.run_for(200);
        stage.split(&[0], &[1, 2]);
        if is_restarted {
            stage.restart(0, Loss::Process);
        }
        stage.kill(1, Loss::Process);
        stage.restore_files(1, backup);
        (1..3).for_each(|s| stage.start(s));
        stage.run_for(200);
        stage.elect(2)?;
        // The new history grows beyond the old one.
        (0..5).try_for_each(|_| stage.write(2, 2).map(drop))?;
        assert_eq!(stage.value(0, 1), value);
        stage.heal_network();
        stage.wait(|world| world.value(0, 1) != value && world.value(0, 2) == world.value(2, 2))?;
        stage.end()?;
    }
    Ok(())
}
