//! A primary that wakes from a freeze appends nothing until it knows that it still leads (rule 67).

use super::stage::{ALWAYS, FOR_EVER, Stage, Verdict};
use member::quorum::State;
use sim::quorum::{Clocks, Command, Cost, FaultKind, Plan, Point, Trial};

/// The voters' answers take long enough for a tick to come first.
fn distant_group(failover_after_ms: u64) -> Plan {
    Plan { failover_after_ms, delay_ms: (60, 60), replication_timeout_ms: 60_000, ..Plan::quiet(3, 3, ALWAYS) }
}

fn freeze_primary(stage: &mut Stage, clocks: Clocks, ms: u64) {
    stage.strike(0, FaultKind::Freeze(Point::BetweenRounds, clocks), ms);
    stage.run_for(150);
}

/// Server 1 is elected during the freeze. The old primary hears of that only a second after it has woken.
fn returns_without_a_rollback(clocks: Clocks, calls: &[Command]) -> Verdict {
    let mut stage = Stage::new(distant_group(0))?;
    freeze_primary(&mut stage, clocks, 3000);
    stage.run_for(300);
    stage.split(&[0], &[1, 2]);
    for command in calls {
        stage.call(0, *command).unwrap();
    }

    stage.elect(1)?;
    stage.run_for(3500);
    stage.heal_network();
    stage.wait(|world| world.is(0, State::Following) && world.follows(0) == Some(1))?;
    stage.run_for(2000);

    let counts = stage.finish()?;
    stage.expect(counts.rollbacks == 0, "a frozen primary needs a rollback")
}

#[test]
pub fn a_deposed_primary_runs_no_write_that_has_waited_for_it() -> Verdict {
    returns_without_a_rollback(Clocks::All, &[Command::Set(1)])?;
    returns_without_a_rollback(Clocks::Boot, &[Command::Set(1)])
}

#[test]
pub fn a_deposed_primary_appends_no_heartbeat() -> Verdict {
    returns_without_a_rollback(Clocks::All, &[])
}

/// A primary with clients founds a group, and freezes before its next round. The voters have the record, and replace
/// it.
#[test]
pub fn a_founder_notices_a_freeze_right_after_its_record() -> Verdict {
    sim::quorum::run(&Plan::for_zones(77_002_139), false)?;
    Ok(())
}

#[test]
fn a_primary_that_keeps_its_role_loses_one_round_trip() -> Verdict {
    for clocks in [Clocks::All, Clocks::Boot] {
        let mut stage = Stage::new(distant_group(5000))?;
        let wakes_at = stage.now() + 1000;
        freeze_primary(&mut stage, clocks, 1000);

        let call = stage.call(0, Command::Set(1)).unwrap();
        stage.wait(|world| world.answer(call).is_some())?;

        // The probe and the commit take a round trip each, and the reply half of one.
        let waited_ms = stage.now() - wakes_at;
        assert!((300..=330).contains(&waited_ms), "{clocks:?}: {waited_ms} ms");
        stage.end()?;
    }
    Ok(())
}

#[test]
fn replicas_find_a_heartbeat_after_a_command_that_outlasts_their_timeout() -> Verdict {
    let mut stage =
        Stage::new(Plan { failover_after_ms: 600, replication_timeout_ms: 2200, ..Plan::quiet(3, 3, ALWAYS) })?;
    stage.try_slow_work(Trial { command: Command::Set(0), cost: Cost { bytes: 0, ms: 2400 }, bytes_per_ms: 10 });
    stage.end()
}

#[test]
fn a_write_that_waits_for_a_lost_majority_ends_without_having_run() -> Verdict {
    let mut stage = Stage::new(Plan { timeout_ms: 1500, ..distant_group(0) })?;
    freeze_primary(&mut stage, Clocks::All, 1000);
    stage.strike(0, FaultKind::Cut(1, sim::quorum::Way::Both), FOR_EVER);
    stage.strike(0, FaultKind::Cut(2, sim::quorum::Way::Both), FOR_EVER);

    let before = stage.value(0, 1);
    stage.call(0, Command::Set(1)).unwrap();
    stage.wait(|world| !world.is(0, State::Leading))?;
    stage.run_for(500);
    assert_eq!(stage.value(0, 1), before);
    stage.end()
}

#[test]
pub fn slow_reads_without_a_pause_starve_no_write() -> Verdict {
    const READ_MS: u64 = 600;
    let mut stage = Stage::new(distant_group(5000))?;
    stage.connect(1, 0);
    stage.run_for(500);

    // A read arrives during each earlier one, so each round has another.
    let mut write = None;
    for number in 0..12 {
        let read = stage.call(1, Command::Get(0)).unwrap();
        stage.slow_call_down(read, READ_MS);
        stage.run_for(if number == 0 { READ_MS / 2 } else { READ_MS });

        if number == 2 {
            write = stage.call(0, Command::Set(1));
        }
    }

    stage.expect(stage.answer(write.unwrap()).is_some(), "slow reads starve a write")?;
    stage.run_for(3000);
    stage.end()
}
