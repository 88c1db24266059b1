//! Slow, steady work deposes no primary, and a standstill still does.

use super::stage::{ALWAYS, FOR_EVER, Stage, Verdict};
use member::quorum::State;
use sim::quorum::{Command, Cost, FaultKind, Loss, Persistence, Plan, Trial};

/// A group of three with `quorum-failover-after 1000`.
fn group(persistence: Persistence) -> Verdict<Stage> {
    Stage::new(Plan { failover_after_ms: 1000, ..Plan::quiet(3, 3, persistence) })
}

/// The write takes 12 s to cross the link, which is longer than `quorum-timeout` and `repl-timeout` too.
pub fn a_big_write_on_a_slow_link_is_answered() -> Verdict {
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

#[test]
fn bytes_that_arrive_are_progress() {
    a_big_write_on_a_slow_link_is_answered().unwrap();
    a_candidate_fetches_a_big_write_over_a_slow_link().unwrap();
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
