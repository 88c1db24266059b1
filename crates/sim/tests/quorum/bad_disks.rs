//! What the group promises when one disk is damaged, slow or hung, and when all are full (rules 34 and 51 to 53).

use super::stage::{ALWAYS, FOR_EVER, Stage, Verdict};
use member::quorum::State;
use sim::disk;
use sim::quorum::{Command, DamagedFile, DiskTrial, FaultKind, Loss, Order, Plan, World};

fn plan(servers: usize) -> Plan {
    Plan { failover_after_ms: 500, resumes_from_files: true, ..Plan::quiet(3, servers, ALWAYS) }
}

fn leader(world: &World) -> Option<usize> {
    (0..3).find(|s| world.is(*s, State::Leading))
}

fn id(world: &World, s: usize) -> Option<String> {
    world.report(s).map(|report| report.id)
}

/// Waits for a primary, which must have this value in key 1, and for all servers to catch up.
fn expect_whole_group(mut stage: Stage, value: u64) -> Verdict {
    stage.expect_soon(|world| leader(world).is_some(), "the group needs FORCE")?;
    let primary = leader(&stage).expect("it was waited for");
    assert_eq!(stage.ask(primary, Command::Get(1))?, value);
    let is_well =
        |world: &World, s| world.value(s, 1) == value && world.report(s).is_some_and(|report| report.doubt.is_none());
    stage.wait(|world| (0..3).all(|s| is_well(world, s)))?;
    stage.end()
}

/// Server 2 is down while servers 0 and 1 acknowledge writes of key 1. Returns its last value.
fn write_without_server_2(stage: &mut Stage) -> Verdict<u64> {
    stage.kill(2, Loss::Process);
    (0..5).try_fold(0, |_, _| stage.write(0, 1))
}

/// Damages a stopped server's file before its last append, and starts the server.
fn start_damaged(stage: &mut Stage, s: usize) -> Verdict {
    let (backup, old_id) = (stage.back_up(s), stage.voter_file(s));
    loop {
        stage.strike(s, FaultKind::FlippedBit(DamagedFile::Increment), 0);
        stage.start(s);
        stage.wait(|world| world.report(s).is_some())?;
        let report = stage.report(s).expect("it was waited for");
        if report.doubt.last_mark.is_some() && !report.doubt.may_lack_end {
            assert!(old_id.is_some_and(|file| file.contains(&report.id)), "the server has a new ID");
            return Ok(());
        }
        stage.kill(s, Loss::Process);
        stage.put_back(s, &backup);
    }
}

#[test]
fn a_voter_that_has_lost_its_end_elects_nobody_with_one_that_lags() -> Verdict {
    let mut stage = Stage::new(plan(3))?;
    let value = write_without_server_2(&mut stage)?;
    stage.kill(0, Loss::Power);
    stage.strike(1, FaultKind::LostEnd(150), FOR_EVER);
    (1..3).for_each(|s| stage.start(s));
    stage.run_for(2000);
    stage.restart(1, Loss::Power);
    stage.run_for(2000);
    assert_eq!(stage.finish()?.elections, 0);
    stage.start(0);
    expect_whole_group(stage, value)
}

#[test]
fn two_voters_elect_after_a_power_loss_of_all() -> Verdict {
    let mut stage = Stage::new(plan(3))?;
    let value = stage.write(0, 1)?;
    stage.run_for(50);
    for s in 0..3 {
        stage.kill(s, Loss::Power);
    }

    stage.start(1);
    stage.start(2);
    stage.expect_soon(|world| leader(world).is_some(), "two voters elect nobody")?;
    assert_eq!(stage.finish()?.doubts, 0);
    stage.start(0);
    expect_whole_group(stage, value)
}

#[test]
fn voters_that_all_have_torn_ends_elect_when_all_are_back() -> Verdict {
    let mut stage = Stage::new(plan(3))?;
    let value = stage.write(0, 1)?;
    // This lets a heartbeat be the last append.
    stage.run_for(1500);
    (0..3).for_each(|s| stage.strike(s, FaultKind::LostEnd(10), 100));
    stage.run_for(200);
    assert_eq!(stage.finish()?.doubts, 3);
    expect_whole_group(stage, value)
}

#[test]
pub fn a_voter_with_damaged_files_elects_nobody_that_lacks_its_last_mark() -> Verdict {
    let mut stage = Stage::new(plan(3))?;
    let value = write_without_server_2(&mut stage)?;
    (0..2).for_each(|s| stage.kill(s, Loss::Power));
    start_damaged(&mut stage, 1)?;
    stage.start(2);
    stage.run_for(2000);
    stage.restart(1, Loss::Power);
    stage.run_for(2000);
    assert_eq!(stage.finish()?.elections, 0);
    stage.start(0);
    expect_whole_group(stage, value)
}

#[test]
fn one_good_copy_is_enough() -> Verdict {
    let mut stage = Stage::new(plan(3))?;
    let value = (0..5).try_fold(0, |_, _| stage.write(0, 1))?;
    stage.wait(|world| (1..3).all(|s| world.value(s, 1) == value))?;
    (0..3).for_each(|s| stage.kill(s, Loss::Power));
    (0..2).try_for_each(|s| start_damaged(&mut stage, s))?;
    stage.start(2);
    expect_whole_group(stage, value)
}

/// Server 1 follows epoch 2 without having promised it.
#[test]
pub fn the_last_mark_of_damaged_files_counts_in_the_epoch_that_the_voter_has_followed() -> Verdict {
    let mut stage = Stage::new(Plan { failover_after_ms: 0, ..plan(3) })?;
    stage.kill(1, Loss::Process);
    stage.elect(2)?;
    stage.start(1);
    stage.wait(|world| world.report(2).is_some_and(|report| report.voters_up == 3))?;
    (0..5).try_for_each(|_| stage.write(2, 1).map(drop))?;
    stage.kill(1, Loss::Power);
    stage.split(&[1], &[0, 2]);
    start_damaged(&mut stage, 1)?;
    let last_mark = stage.report(1).and_then(|report| report.doubt.last_mark);
    stage.expect(last_mark.is_some_and(|(epoch, _)| epoch == 2), "the last mark has an earlier epoch")
}

#[test]
fn a_voter_with_a_damaged_voter_file_and_a_torn_end_finds_its_group() -> Verdict {
    let mut stage = Stage::new(plan(3).with_seeds())?;
    let value = (0..5).try_fold(0, |_, _| stage.write(0, 1))?;
    stage.strike(1, FaultKind::FlippedBit(DamagedFile::Voter), 0);
    stage.strike(1, FaultKind::LostEnd(30), 100);
    stage.wait(|world| world.is(1, State::Following))?;
    expect_whole_group(stage, value)
}

#[test]
fn a_running_member_repairs_each_kind_of_file() -> Verdict {
    for file in [DamagedFile::Increment, DamagedFile::Voter] {
        let mut stage = Stage::new(plan(3))?;
        let (value, ids) = (stage.write(0, 1)?, [0, 1, 2].map(|s| id(&stage, s)));
        (0..3).for_each(|s| stage.strike(s, FaultKind::FlippedBit(file), 0));
        stage.run_for(12_000);
        assert!((0..3).all(|s| stage.report(s).is_some_and(|report| report.counts.damages == 1)), "{file:?}");
        (0..3).for_each(|s| stage.restart(s, Loss::Power));
        stage.run_for(100);
        assert_eq!([0, 1, 2].map(|s| id(&stage, s)), ids);
        expect_whole_group(stage, value)?;
    }
    Ok(())
}

#[test]
fn a_spare_replaces_a_voter_whose_disk_hangs() -> Verdict {
    let mut plan = plan(4);
    plan.servers[3].priority = 200;
    let mut stage = Stage::new(plan)?;
    stage.strike(2, FaultKind::HungDisk, FOR_EVER);
    stage.run_for(11_500);
    assert!(stage.report(2).is_some_and(|report| report.disk_hangs && !report.is_settled));
    stage.wait(|world| world.report(3).is_some_and(|report| report.is_voter))?;
    stage.write(0, 1)?;
    stage.end()
}

#[test]
fn a_rewrite_on_slow_disks_deposes_nobody() -> Verdict {
    let mut stage = Stage::new(plan(3))?;
    (0..3).for_each(|s| stage.strike(s, FaultKind::SlowSyncs(300), FOR_EVER));
    stage.run_for(3000);
    (0..3).for_each(|s| stage.order(s, Order::Rewrite));
    (0..8).try_for_each(|_| stage.write(0, 1).map(drop))?;
    assert_eq!(stage.finish()?.elections, 0);
    Ok(())
}

/// No member acknowledges while it stores the new list in its voter file.
#[test]
fn a_change_of_the_voters_on_slow_disks_deposes_nobody() -> Verdict {
    let mut stage = Stage::new(Plan { clients: Plan::from_seed(1).clients, timeout_ms: 5000, ..plan(4) })?;
    (0..4).for_each(|s| stage.strike(s, FaultKind::SlowSyncs(500), FOR_EVER));
    stage.run_for(3000);
    stage.kill(2, Loss::Process);
    let is_replaced = stage.run_until(20_000, 50, |world| world.report(3).is_some_and(|report| report.is_voter));
    stage.expect(is_replaced, "the spare stays a spare")?;
    stage.run_for(5000);
    assert_eq!(stage.finish()?.elections, 0);
    Ok(())
}

/// The candidate's own disk is fast, so only its failures tell it to wait longer.
#[test]
fn a_fast_voter_wins_with_the_promise_of_a_slow_one() -> Verdict {
    let mut plan = Plan { clients: Plan::from_seed(1).clients, ..plan(3) };
    plan.servers[2].priority = 0;
    let mut stage = Stage::new(plan)?;
    stage.strike(2, FaultKind::SlowSyncs(1200), FOR_EVER);
    stage.kill(0, Loss::Process);
    let has_won = stage.run_until(20_000, 50, |world| leader(world).is_some());
    stage.expect(has_won, "nobody is elected")?;
    stage.end()
}

/// No sync has shown the slow disk yet, so the first candidacy takes it for one that hangs.
#[test]
fn a_candidate_learns_from_one_promise_that_it_stores_too_late() -> Verdict {
    let mut plan = plan(3);
    plan.servers[2].priority = 0;
    let mut stage = Stage::new(plan)?;
    stage.kill(0, Loss::Power);
    stage.run_for(100);
    stage.strike(1, FaultKind::SlowSyncs(700), FOR_EVER);

    stage.await_leader(1)?;
    assert!(stage.report(1).unwrap().epoch <= 3);
    stage.end()
}

#[test]
fn writes_resume_on_slow_disks() -> Verdict {
    for trial in [500, 700].into_iter().flat_map(|ms| [DiskTrial::SlowRewrite(ms), DiskTrial::SlowFailover(ms)]) {
        let mut stage = Stage::new(Plan { clients: Plan::from_seed(1).clients, ..plan(3) })?;
        stage.try_disks(trial);
        assert_eq!(stage.finish()?.disk_trials, 1);
    }
    Ok(())
}

/// The first slow sync deposes the primary, and each candidate takes long to store its own promise.
#[test]
fn five_voters_on_slow_disks_do_not_split_their_votes_for_ever() -> Verdict {
    for seed in 1..10 {
        let plan = Plan { failover_after_ms: 500, clients: Plan::from_seed(1).clients, ..Plan::quiet(5, 5, ALWAYS) };
        let mut stage = Stage::new(Plan { seed, timeout_ms: 5000, ..plan })?;
        stage.try_disks(DiskTrial::SlowFailover(700));
        assert_eq!(stage.finish()?.disk_trials, 1);
    }
    Ok(())
}

#[test]
pub fn voters_whose_disks_fill_together_keep_their_ids() -> Verdict {
    let mut stage = Stage::new(plan(3))?;
    let value = stage.write(0, 1)?;
    (0..3).for_each(|s| stage.strike(s, FaultKind::Disk(disk::Fault::Full), FOR_EVER));
    stage.send(0, Command::Set(2))?;
    stage.run_for(8000);
    assert_eq!(stage.ask(0, Command::Get(1))?, value);
    (0..3).for_each(|s| stage.restart(s, Loss::Power));
    expect_whole_group(stage, value)
}

#[test]
pub fn a_full_voter_gives_up_its_id_for_a_record_that_it_cannot_store() -> Verdict {
    let mut stage = Stage::new(plan(3))?;
    let old_id = id(&stage, 1);
    stage.strike(1, FaultKind::Disk(disk::Fault::Full), FOR_EVER);
    stage.write(0, 1)?;
    // This record changes neither the epoch nor the addresses in the voter file.
    stage.order(0, Order::SetVoters(5));
    stage.run_for(500);
    stage.restart(1, Loss::Process);
    stage.expect_soon(|world| world.report(1).is_some(), "the server does not start")?;
    assert_ne!(id(&stage, 1), old_id);
    stage.end()
}

/// The power fails during a slow sync: the first after the closing record, or that of a write before it.
#[test]
fn a_server_starts_after_a_power_loss_at_the_end_of_its_group() -> Verdict {
    for seed in 0..24 {
        let mut stage = Stage::new(Plan { seed, ..plan(3) })?;
        stage.strike(1, FaultKind::SlowSyncs(600), 2000);
        if seed >= 12 {
            stage.send(0, Command::Set(1))?;
        }

        let as_voter = stage.voter_file(1);
        stage.order(0, Order::SetVoters(0));
        stage.wait(|world| world.voter_file(1) != as_voter)?;
        stage.run_for(50);

        stage.restart(1, Loss::Power);
        stage.expect_soon(|world| world.voter_file(2).is_none(), "a voter file outlasts its group")?;
        stage.end()?;
    }
    Ok(())
}
