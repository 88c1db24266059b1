//! What an operator does when the group cannot help itself.

use super::stage::{ALWAYS, FOR_EVER, Stage, Verdict};
use member::quorum::{Reads, State};
use sim::quorum::{Command, Fault, FaultKind, Loss, Order, Persistence, Plan, Target, Way, World, run};

#[test]
fn a_group_whose_majority_lost_its_memory_stops_until_force() -> Verdict {
    let mut stage = Stage::new(Plan { failover_after_ms: 500, ..Plan::quiet(3, 3, Persistence::None) })?;
    let value = stage.write(0, 1)?;
    stage.restart(0, Loss::Disk);
    stage.restart(1, Loss::Disk);
    stage.order(2, Order::Promote);
    assert!(!stage.run_until(20_000, 10, |world| (0..3).any(|s| world.is(s, State::Leading))));
    stage.order(2, Order::Force);
    stage.await_leader(2)?;
    assert_eq!(stage.ask(2, Command::Get(1))?, value);
    stage.kill(2, Loss::Process);
    stage.wait(|world| world.is(0, State::Leading) || world.is(1, State::Leading))?;
    stage.end()
}

#[test]
fn force_fetches_from_the_furthest_server() -> Verdict {
    let mut stage = Stage::new(Plan::quiet(5, 5, Persistence::None))?;
    stage.split(&[0], &[4]);
    let value = stage.write(0, 1)?;
    (0..3).for_each(|s| stage.restart(s, Loss::Disk));
    stage.heal_network();
    stage.run_for(1500);
    stage.order(4, Order::Force);
    stage.await_leader(4)?;
    assert_eq!(stage.ask(4, Command::Get(1))?, value);
    stage.end()
}

#[test]
fn a_repeated_force_lets_the_fetch_continue() -> Verdict {
    let mut stage = Stage::new(Plan { snapshot_ms: 1200, ..Plan::quiet(3, 3, ALWAYS) })?;
    let value = stage.write(0, 1)?;
    stage.wait(|world| world.value(2, 1) == value)?;
    for s in [0, 1] {
        stage.kill(s, Loss::Process);
        stage.lose_data_files(s);
        stage.start(s);
    }
    // The fetch takes longer than the operator's pauses.
    for _ in 0..20 {
        if !stage.is(0, State::Leading) && stage.value(0, 1) != value {
            stage.order(0, Order::Force);
        }
        stage.run_for(500);
    }
    assert_eq!(stage.value(0, 1), value);
    stage.await_leader(0)?;
    stage.end()
}

#[test]
fn a_primary_that_returns_after_force_gives_way() -> Verdict {
    let mut stage = Stage::new(Plan::quiet(3, 4, ALWAYS))?;
    stage.split(&[0], &[1, 2, 3]);
    stage.send(0, Command::Set(1))?;
    stage.run_for(2500);
    stage.order(1, Order::ForceAnyway);
    stage.wait(|world| world.is(1, State::Founding))?;
    stage.order(3, Order::Follow(1));
    stage.await_leader(1)?;
    let value = stage.write(1, 1)?;
    stage.heal_network();
    stage.wait(|world| world.follows(0) == Some(1) && world.value(0, 1) == value)?;
    stage.end()
}

#[test]
fn a_member_takes_another_groups_data_only_by_force() -> Verdict {
    let mut stage = Stage::new(Plan::quiet(3, 4, ALWAYS))?;
    let value = stage.write(0, 1)?;
    stage.order(3, Order::Leave(0));
    stage.split(&[3], &[0]);
    stage.run_for(10);
    stage.order(3, Order::Promote);
    stage.run_for(10);
    let other = stage.write(3, 1)?;
    stage.order(2, Order::Follow(3));
    assert!(!stage.run_until(8000, 10, |world| world.value(2, 1) != value));
    stage.order(2, Order::Leave(3));
    stage.wait(|world| world.value(2, 1) == other && world.is(2, State::Off))?;
    stage.end()
}

/// The primary is dead, and server 2 has just been told to stand. It has to fetch so many writes from server 1.
/// Returns the value of key 1, which both have.
fn candidate_behind(plan: Plan, writes: usize) -> Verdict<(Stage, u64)> {
    let mut stage = Stage::with_stranger(plan)?;
    let value = stage.write(0, 1)?;
    stage.run_for(100);
    stage.kill(2, Loss::Process);
    for _ in 0..writes {
        stage.call(0, Command::Set(2));
    }
    stage.run_for(1500);

    stage.kill(0, Loss::Process);
    stage.start(2);
    stage.run_for(100);
    stage.order(2, Order::Promote);
    Ok((stage, value))
}

/// The candidate keeps its data and its group, so the old primary's return makes a majority again.
fn expect_candidate_unharmed(mut stage: Stage, value: u64) -> Verdict {
    stage.run_for(3000);
    stage.start(0);
    stage.wait(|world| world.is(0, State::Leading) || world.is(2, State::Leading))?;
    assert_eq!(stage.value(2, 1), value);
    stage.end()
}

/// Server 1 answers the handshake as a member, and has a stranger's data when the `PSYNC` arrives.
#[test]
pub fn a_member_takes_no_data_from_a_source_that_leaves_during_the_handshake() -> Verdict {
    // One of these moments lies between the answer and the `PSYNC`.
    for handshake_ms in 5..25 {
        let (mut stage, value) = candidate_behind(Plan { failover_after_ms: 2000, ..Plan::quiet(3, 4, ALWAYS) }, 1)?;
        stage.run_for(handshake_ms);
        stage.delay_calls(2, 200);
        stage.order(1, Order::Leave(3));
        expect_candidate_unharmed(stage, value)?;
    }
    Ok(())
}

#[test]
pub fn a_member_takes_no_data_from_a_source_that_leaves_before_its_snapshot() -> Verdict {
    let plan = Plan { failover_after_ms: 2000, sync_delay_ms: 1000, backlog_bytes: 300, ..Plan::quiet(3, 4, ALWAYS) };
    let (mut stage, value) = candidate_behind(plan, 1500)?;
    stage.run_for(300);
    stage.order(1, Order::Leave(3));
    expect_candidate_unharmed(stage, value)
}

#[test]
fn a_closed_group_answers_without_its_replicas_and_can_be_founded_again() -> Verdict {
    let mut stage = Stage::new(Plan::quiet(3, 3, ALWAYS))?;
    stage.elect(1)?;
    stage.elect(0)?;
    stage.order(0, Order::SetVoters(0));
    stage.wait(|world| (0..3).all(|s| world.is(s, State::Off)))?;
    stage.split(&[0], &[1, 2]);
    let value = stage.write(0, 1)?;
    stage.heal_network();
    stage.order(0, Order::SetVoters(3));
    stage.await_leader(0)?;
    assert_eq!(stage.report(0).map(|report| report.epoch), Some(1));
    stage.kill(0, Loss::Disk);
    stage.elect(1)?;
    assert_eq!(stage.ask(1, Command::Get(1))?, value);
    stage.end()
}

/// As in Redis, `REPLICAOF` closes no client of a primary outside a group.
#[test]
fn a_client_of_a_closed_group_may_read_the_older_data_that_its_primary_has_taken() -> Verdict {
    let mut plan = Plan::quiet(3, 4, ALWAYS);
    plan.servers[3].votes = false;
    let mut stage = Stage::new(plan)?;
    stage.split(&[0], &[1, 2]);
    stage.split(&[3], &[1, 2]);
    stage.strike(0, FaultKind::SlowRead, FOR_EVER);
    stage.elect(1)?;
    stage.write(1, 1)?;
    stage.order(1, Order::SetVoters(0));
    stage.wait(|world| world.is(1, State::Off))?;

    // Server 3 still follows the primary of the first epoch.
    stage.repair_between(&[1], &[3]);
    stage.order(1, Order::Follow(3));
    stage.wait(|world| world.value(1, 1) == 0)?;
    stage.run_for(20);

    let read = stage.call(1, Command::Get(1)).expect("the client is still connected");
    stage.wait(|world| world.answer(read) == Some(0))?;
    stage.end()
}

/// The order waits for a slow command, and so runs after the end of the faults.
#[test]
fn clients_find_the_group_although_an_empty_server_was_told_to_serve_alone() -> Verdict {
    let fault = |at, ms, kind| Fault { at, waits_for: None, ms, target: Target::Server(0), kind };
    let faults = vec![
        fault(1000, 4000, FaultKind::Uncallable { is_silent: true }),
        fault(1200, 100, FaultKind::Crash(Loss::Disk)),
        fault(1400, 4000, FaultKind::SlowRead),
        fault(1500, 0, FaultKind::Order(Order::SetVoters(0))),
    ];
    let plan = Plan { failover_after_ms: 1000, faults, heal_at: 1600, ..Plan::quiet(3, 3, ALWAYS) };
    let (_, counts) = run(&Plan { clients: Plan::from_seed(1).clients, ..plan }, Stage::is_verbose())?;

    assert_eq!(counts.recoveries, 1);
    Ok(())
}

#[test]
fn a_handover_first_answers_the_reads_that_wait_for_a_probe() -> Verdict {
    let mut stage = Stage::new(Plan { reads: Reads::Confirm, ..Plan::quiet(3, 3, ALWAYS) })?;
    stage.run_for(300);
    stage.split(&[0], &[1, 2]);
    let read = stage.send(0, Command::Get(0))?;
    // The target has all writes, so only the read is in the way.
    stage.order(0, Order::Failover(Some(1)));
    stage.run_for(20);
    stage.heal_network();
    stage.await_leader(1)?;
    assert_eq!(stage.answer(read), Some(stage.value(1, 0)));
    stage.end()
}

/// The manual's procedure for a lost majority, at any moment of the only survivor's start. The operator repeats the command while nothing happens.
#[test]
pub fn force_overlooks_no_survivor_that_is_down_or_loading() -> Verdict {
    for starts_after_ms in [0, 200, 900, 2500, 6000] {
        let mut stage = Stage::new(Plan { snapshot_ms: 1200, ..Plan::quiet(3, 3, ALWAYS) })?;
        stage.elect(1)?;
        let value = stage.write(1, 1)?;
        stage.wait(|world| world.value(2, 1) == value)?;
        stage.run_for(100);
        stage.kill(2, Loss::Process);
        for s in [0, 1] {
            stage.kill(s, Loss::Process);
            stage.lose_data_files(s);
            stage.start(s);
        }
        let start_at = stage.now() + starts_after_ms;
        while !stage.is(0, State::Leading) {
            assert!(stage.now() < start_at + 20_000, "no group after {starts_after_ms} ms");
            if stage.now() >= start_at {
                stage.start(2);
            }
            if stage.is(0, State::Joining) && stage.now() % 5000 < 100 {
                stage.order(0, Order::Force);
            }
            stage.run_for(100);
            stage.finish()?;
        }
        stage.expect(stage.value(0, 1) == value, "the last copy of the data is erased")?;
    }
    Ok(())
}

/// The server that gets the order has lost its voter file too. Only the member that is behind can tell it of the one that has all.
#[test]
fn force_overlooks_no_member_that_only_the_fetched_data_names() -> Verdict {
    let mut stage = Stage::new(Plan::quiet(3, 4, ALWAYS))?;
    let voters: Vec<usize> = (1..4).filter(|s| stage.report(*s).is_some_and(|report| report.is_voter)).collect();
    let (behind, ahead, spare) = (voters[0], voters[1], 6 - voters[0] - voters[1]);
    stage.kill(behind, Loss::Process);
    stage.kill(spare, Loss::Process);
    let value = stage.write(0, 1)?;
    stage.kill(ahead, Loss::Process);
    stage.kill(0, Loss::Disk);
    for s in [0, behind, spare] {
        stage.start(s);
    }
    stage.run_for(2000);
    stage.order(0, Order::Force);
    stage.run_for(1000);
    stage.expect(stage.is(0, State::Candidate), "FORCE has not waited with the fetched data")?;
    stage.start(ahead);
    stage.wait(|world| (0..4).any(|s| world.is(s, State::Leading)))?;
    stage.expect(stage.value(0, 1) == value, "the last copy of the data is erased")
}

/// The first server and both spares come back empty, with their first configuration, and reach only each other.
#[test]
pub fn servers_that_may_not_bootstrap_found_a_group_only_on_command() -> Verdict {
    let mut plan = Plan { bootstraps: false, saves_role: false, ..Plan::quiet(3, 5, ALWAYS) };
    plan.servers[3..].iter_mut().for_each(|spare| spare.priority = 200);
    let mut stage = Stage(World::new(plan, Stage::is_verbose()));
    let founds = stage.run_until(3000, 10, |world| world.is(0, State::Leading));
    stage.expect(!founds, "a group is founded unasked")?;
    stage.order(0, Order::Found);
    stage.await_leader(0)?;
    restart_empty_and_cut_off(&mut stage)
}

#[test]
fn a_rewritten_configuration_keeps_a_server_from_founding_a_second_group() -> Verdict {
    let mut plan = Plan::quiet(3, 5, ALWAYS);
    plan.servers[3..].iter_mut().for_each(|spare| spare.priority = 200);
    let mut stage = Stage::new(plan)?;
    stage.elect(1)?;
    stage.elect(0)?;
    stage.wait(|world| world.follows(3) == Some(0) && world.follows(4) == Some(0))?;
    restart_empty_and_cut_off(&mut stage)
}

fn restart_empty_and_cut_off(stage: &mut Stage) -> Verdict {
    let value = stage.write(0, 1)?;
    stage.run_for(100);
    stage.split(&[0, 3, 4], &[1, 2]);
    for s in [0, 3, 4] {
        stage.restart(s, Loss::Disk);
    }
    stage.run_for(3000);
    stage.heal_network();
    stage.elect(1)?;
    stage.wait(|world| world.value(0, 1) == value)?;
    assert_eq!(stage.finish()?.foundings, 1);
    Ok(())
}

/// Server 0 has not heard of `FORCE` when it answers the handshake of server 1, and has the forced data when the
/// `PSYNC` arrives.
#[test]
pub fn a_member_keeps_a_copy_if_its_source_takes_other_data_after_the_handshake() -> Verdict {
    // One of these moments lies between the answer and the `PSYNC`.
    for handshake_ms in 10..25 {
        let mut stage = Stage::new(Plan { replication_timeout_ms: 20_000, ..Plan::quiet(5, 5, ALWAYS) })?;
        stage.split(&[2], &[0, 1, 3, 4]);
        stage.strike(2, FaultKind::Reset, 0);
        stage.write(0, 1)?;
        stage.kill(3, Loss::Process);
        stage.kill(4, Loss::Process);
        stage.restart(0, Loss::Process);
        stage.run_for(2000);
        stage.order(2, Order::ForceAnyway);
        stage.run_for(5000);

        stage.heal_network();
        stage.split(&[1], &[2]);
        stage.strike(2, FaultKind::Isolate(0, Way::Both), 50);
        stage.restart(1, Loss::Process);
        stage.run_for(handshake_ms);
        stage.delay_calls(1, 900);
        stage.run_for(4000);

        stage.heal_network();
        stage.wait(|world| world.value(1, 1) == 0 && world.value(1, 0) != 0)?;
        stage.end()?;
    }
    Ok(())
}

/// The operator gives two voters up, and one of them returns with a write that the new group lacks.
#[test]
pub fn a_voter_that_force_has_overlooked_keeps_a_copy_of_its_data() -> Verdict {
    let mut stage = Stage::new(Plan::quiet(3, 3, ALWAYS))?;
    stage.split(&[2], &[0, 1]);
    stage.strike(2, FaultKind::Reset, 0);
    let value = stage.write(0, 1)?;
    stage.kill(0, Loss::Disk);
    stage.kill(1, Loss::Process);
    stage.run_for(2000);
    stage.order(2, Order::ForceAnyway);
    stage.run_for(5000);
    stage.start(1);
    stage.wait(|world| world.value(1, 1) == value)?;
    stage.heal_network();
    stage.wait(|world| world.value(1, 1) == 0 && world.value(1, 0) != 0)?;
    stage.end()
}
