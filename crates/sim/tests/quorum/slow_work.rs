//! Slow, steady work deposes no primary, and a standstill still does.

use super::stage::{ALWAYS, FOR_EVER, Stage, Verdict};
use member::quorum::State;
use sim::quorum::{Clocks, Command, Cost, Fault, FaultKind, Loss, Order, Persistence, Plan, Point, Target, Trial};

/// A group of three with `quorum-failover-after 1000`.
fn group(persistence: Persistence) -> Verdict<Stage> {
    Stage::new(Plan { failover_after_ms: 1000, ..Plan::quiet(3, 3, persistence) })
}

/// The write takes 12 s to cross the link, which is longer than `quorum-timeout` and `repl-timeout` too.
fn a_big_write_on_a_slow_link_is_answered() -> Verdict {
    let mut stage = group(ALWAYS)?;
    stage.try_slow_work(Trial {
        command: Command::Set(1),
        cost: Cost { bytes: 120_000, ..Cost::default() },
        bytes_per_ms: 10,
    });
    stage.end()
}

/// Only server 1 has the last write, and it may not campaign. The fetch takes 6 s.
pub fn a_candidate_fetches_a_big_write_over_a_slow_link() -> Verdict {
    let mut plan = Plan { failover_after_ms: 1000, ..Plan::quiet(3, 3, ALWAYS) };
    plan.servers[1].priority = 0;
    let mut stage = Stage::new(plan)?;
    stage.split(&[0], &[2]);
    stage.strike(0, FaultKind::CostlyWrite(Cost { bytes: 60_000, ..Cost::default() }), 0);
    let value = stage.write(0, 1)?;
    stage.kill(0, Loss::Power);
    stage.strike(2, FaultKind::SlowLink(10), FOR_EVER);
    stage.expect_soon(|world| world.is(2, State::Leading), "nobody is elected")?;
    assert_eq!(stage.value(2, 1), value);
    stage.end()
}

/// The candidate needs a full sync from the only voter with the last write, which delays it by 5 s.
pub fn a_candidate_waits_for_a_full_sync_that_is_being_prepared() -> Verdict {
    let mut plan =
        Plan { failover_after_ms: 1000, backlog_bytes: 300, sync_delay_ms: 5000, ..Plan::quiet(3, 3, ALWAYS) };
    plan.servers[1].priority = 0;
    let mut stage = Stage::new(plan)?;
    stage.split(&[0], &[2]);
    stage.strike(0, FaultKind::CostlyWrite(Cost { bytes: 60_000, ..Cost::default() }), 0);
    stage.write(0, 1)?;
    stage.kill(0, Loss::Power);
    stage.expect_soon(|world| world.is(2, State::Leading), "nobody is elected")?;
    assert_eq!(stage.finish()?.full_syncs, 1);
    Ok(())
}

#[test]
fn a_source_that_prepares_a_full_sync_makes_progress() {
    a_candidate_waits_for_a_full_sync_that_is_being_prepared().unwrap();
}

#[test]
fn under_a_short_timer_a_stream_may_still_stand_for_a_second() -> Verdict {
    for (lag_ms, elections) in [(900, 0), (1500, 1)] {
        let mut stage = Stage::new(Plan { failover_after_ms: 800, ..Plan::quiet(3, 3, ALWAYS) })?;
        stage.run_for(2000);
        stage.strike(0, FaultKind::Lag, lag_ms);
        stage.try_write(Cost::default());
        stage.run_for(5000);
        assert_eq!(stage.finish()?.elections, elections, "{lag_ms} ms");
    }
    Ok(())
}

#[test]
fn under_a_short_timer_the_probes_of_a_primary_that_answers_may_be_a_second_late() -> Verdict {
    for (late_ms, elections) in [(800, 0), (1500, 1)] {
        let mut stage = Stage::new(Plan { failover_after_ms: 700, ..Plan::quiet(3, 3, ALWAYS) })?;
        stage.run_for(2000);
        stage.delay_calls(0, late_ms);
        stage.run_for(5000);
        assert_eq!(stage.finish()?.elections, elections, "{late_ms} ms");
    }
    Ok(())
}

#[test]
fn bytes_that_arrive_are_progress() {
    a_big_write_on_a_slow_link_is_answered().unwrap();
    a_candidate_fetches_a_big_write_over_a_slow_link().unwrap();
}

/// The replica fetches the write after its commit, when no progress could explain probes that wait in a long queue.
#[test]
fn a_trial_shortens_the_queue_when_a_replica_moves_to_the_primary() -> Verdict {
    let kind = FaultKind::Order(Order::Follow(0));
    let faults = vec![Fault { at: 4500, waits_for: None, ms: 0, target: Target::Server(3), kind }];
    let mut plan = Plan { failover_after_ms: 800, queue_ms: 1500, faults, ..Plan::quiet(3, 4, ALWAYS) };
    plan.servers[3].votes = false;
    let mut stage = Stage::new(plan)?;
    stage.order(3, Order::Follow(1));
    stage.wait(|world| world.now() >= 3000)?;
    assert_eq!(stage.follows(3), Some(1));

    let cost = Cost { bytes: 16_000, ms: 0 };
    stage.try_slow_work(Trial { command: Command::Set(0), cost, bytes_per_ms: 10 });
    assert_eq!(stage.follows(3), Some(0));
    stage.end()
}

#[test]
fn bytes_of_later_writes_do_not_excuse_the_hung_disks_of_the_replicas() -> Verdict {
    let mut stage = group(ALWAYS)?;
    for replica in [1, 2] {
        stage.strike(replica, FaultKind::SlowDisk(FOR_EVER), FOR_EVER);
    }
    stage.strike(0, FaultKind::SlowLink(10), FOR_EVER);
    stage.send(0, Command::Set(1))?;
    stage.strike(0, FaultKind::CostlyWrite(Cost { bytes: 100_000, ..Cost::default() }), 0);
    stage.send(0, Command::Set(2))?;
    assert!(stage.run_until(1200, 10, |world| !world.is(0, State::Leading)));
    stage.end()
}

/// The primary checks its link while the voters are busy, and their large answers then need another two seconds.
#[test]
fn a_check_waits_for_voters_that_are_busy() -> Verdict {
    let mut stage = group(ALWAYS)?;
    stage.try_slow_work(Trial { command: Command::Set(0), cost: Cost { bytes: 6000, ms: 1800 }, bytes_per_ms: 5 });
    stage.end()
}

/// Each command takes longer than `quorum-timeout` and `repl-timeout`.
#[test]
fn a_slow_read_and_a_slow_write_are_answered() -> Verdict {
    for command in [Command::Get(0), Command::Set(0)] {
        let mut stage = group(ALWAYS)?;
        stage.try_slow_work(Trial { command, cost: Cost { bytes: 0, ms: 20_000 }, bytes_per_ms: 1000 });
        stage.end()?;
    }
    Ok(())
}

fn has_other_leader(world: &sim::quorum::World) -> bool {
    world.is(1, State::Leading) || world.is(2, State::Leading)
}

pub fn a_primary_that_stays_busy_is_replaced_after_30_s() -> Verdict {
    let mut stage = group(ALWAYS)?;
    stage.strike(0, FaultKind::SlowRead, FOR_EVER);
    stage.run_for(30_000);
    assert!(!has_other_leader(&stage));
    stage.run_for(1500);
    stage.expect(has_other_leader(&stage), "nobody is elected")?;
    stage.end()
}

#[test]
fn notices_postpone_an_election_and_a_step_down_by_30_s() -> Verdict {
    a_primary_that_stays_busy_is_replaced_after_30_s()?;
    let mut stage = group(ALWAYS)?;
    for replica in [1, 2] {
        stage.strike(replica, FaultKind::SlowRead, FOR_EVER);
    }
    stage.run_for(1000);
    let calls = [stage.send(0, Command::Get(1))?, stage.call(0, Command::Set(0)).unwrap()];
    stage.run_for(29_000);
    assert!(stage.is(0, State::Leading));
    assert_eq!(calls.map(|number| stage.answer(number)), [None; 2], "a notice is no lease and no acknowledgement");
    stage.run_for(1500);
    assert!(!stage.is(0, State::Leading));
    stage.end()
}

#[test]
fn a_busy_primary_that_dies_is_replaced_in_the_usual_time() -> Verdict {
    let mut stage = group(ALWAYS)?;
    stage.strike(0, FaultKind::SlowRead, FOR_EVER);
    stage.run_for(5000);
    stage.kill(0, Loss::Power);
    assert!(stage.run_until(1200, 10, |world| has_other_leader(world)));
    stage.end()
}

#[test]
fn a_busy_voter_does_not_excuse_the_hung_disk_of_the_primary() -> Verdict {
    let mut stage = group(ALWAYS)?;
    stage.strike(1, FaultKind::SlowRead, FOR_EVER);
    stage.strike(0, FaultKind::SlowDisk(FOR_EVER), FOR_EVER);
    stage.send(0, Command::Set(1))?;
    assert!(stage.run_until(1200, 10, |world| !world.is(0, State::Leading)));
    stage.end()
}

/// Both replicas end a slow read, and hear the primary only a moment later, as when its new link needs a TLS handshake.
pub fn replicas_read_their_links_before_they_blame_the_primary() -> Verdict {
    let mut stage = group(ALWAYS)?;
    for replica in [1, 2] {
        stage.strike(replica, FaultKind::SlowRead, 1500);
    }
    stage.strike(0, FaultKind::Freeze(Point::BetweenRounds, Clocks::All), 1730);
    stage.run_for(4000);
    let epoch = stage.report(1).map(|report| report.promised_epoch);
    stage.expect(epoch == Some(1), "the primary is deposed")?;
    stage.end()
}

#[test]
fn a_replica_s_own_slow_command_is_no_silence_of_the_primary() {
    replicas_read_their_links_before_they_blame_the_primary().unwrap();
}
