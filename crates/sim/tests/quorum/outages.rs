//! A warning makes no failover slower, at whichever moment the full fault follows it (rules 11, 53 and 58).

use super::illness::plan;
use super::stage::{ALWAYS, FOR_EVER, Stage, Verdict};
use member::StopMode;
use sim::disk;
use sim::quorum::{Clocks, Cost, FaultKind, Loss, NEEDLESS_FAILOVER, Order, Plan, Point, WARNING_DELAYS_FAILOVER, Way};

/// Longer than any outage that these tests allow, milliseconds.
const WATCH_MS: u64 = 4000;
/// The ticks, the polls and the writer's pauses fall differently in each run, milliseconds.
const SLACK_MS: u64 = 500;
/// Each step of a handover falls between two of these times after its beginning, also on a slow disk. Milliseconds.
const HANDOVER_STEPS_MS: [u64; 9] = [0, 1, 2, 4, 6, 9, 15, 400, 1000];

const SLOW_DISK: FaultKind = FaultKind::SlowSyncs(700);
const FROZEN: FaultKind = FaultKind::Freeze(Point::BetweenRounds, Clocks::All);
const DEATHS: [FaultKind; 4] =
    [FaultKind::HungDisk, FaultKind::Crash(Loss::Process), FaultKind::Crash(Loss::Power), FROZEN];

/// The warnings after which the primary hands over.
fn handovers() -> [FaultKind; 5] {
    let failover = Order::FailoverWithoutTimeout(1);
    let stop = Order::Stop(StopMode { failover: true, ..StopMode::default() });
    [SLOW_DISK, FaultKind::FailedSave, FaultKind::WrongClock(10), FaultKind::Order(failover), FaultKind::Order(stop)]
}

/// A group under load. Server 0 leads it, and server 1 is its first choice for a successor.
fn loaded_group(voters: u8) -> Verdict<Stage> {
    let mut plan = plan(voters);
    plan.servers[1].priority = 50;
    plan.clients = Plan::from_seed(1).clients;
    plan.clients.truncate(2);
    plan.clients[0].window = 0;
    plan.clients[1].write_percent = 100;
    plan.clients[1].pause_ms = 100;

    let mut stage = Stage::new(plan)?;
    // The members have to know each other's states.
    stage.run_for(1200);
    Ok(stage)
}

fn outage_ms(mut stage: Stage, victim: usize, fault: FaultKind) -> Verdict<u64> {
    stage.strike(victim, fault, FOR_EVER);
    let outage_ms = stage.longest_outage(WATCH_MS);
    stage.end()?;
    Ok(outage_ms)
}

/// The longest outage that may follow a warning: that of a primary which has this fault without one.
fn bound_ms(fault: FaultKind) -> Verdict<u64> {
    let bound_ms = outage_ms(loaded_group(3)?, 0, fault)? + SLACK_MS;
    assert!(bound_ms < WATCH_MS, "{fault:?} alone stops the writes for too long");
    Ok(bound_ms)
}

fn expect_outage_within(bound_ms: u64, stage: Stage, victim: usize, fault: FaultKind, case: &str) -> Verdict {
    let at = stage.now();
    let outage_ms = outage_ms(stage, victim, fault)?;
    if outage_ms <= bound_ms {
        return Ok(());
    }

    let what = format!("{WARNING_DELAYS_FAILOVER}: {fault:?} {case} takes {outage_ms} ms, and not {bound_ms} ms");
    Err(sim::Violation { at, what })
}

/// How much later the next sync may begin after this warning. A fault that only a write reveals may show that late.
fn next_sync_ms(warning: FaultKind) -> u64 {
    if let FaultKind::SlowSyncs(running_ms) = warning {
        return running_ms;
    }

    // A primary that refuses writes may sync nothing until it hands over.
    if warning == FaultKind::FailedSave { plan(3).failover_after_ms } else { 0 }
}

/// The primary gets each of these warnings, and the fault at each whole second until it has given way.
fn warn_and_strike(warnings: &[FaultKind], fault: FaultKind) -> Verdict {
    let bound_ms = bound_ms(fault)?;
    let needs_write = matches!(fault, FaultKind::HungDisk | FaultKind::Disk(_) | FaultKind::NarrowLink(_));
    for &warning in warnings {
        let bound_ms = bound_ms + if needs_write { next_sync_ms(warning) } else { 0 };
        for after_ms in (0..=7000).step_by(1000) {
            let mut stage = loaded_group(3)?;
            stage.strike(0, warning, FOR_EVER);
            stage.run_for(after_ms);
            let has_given_way = stage.follows(0).is_some();

            expect_outage_within(bound_ms, stage, 0, fault, &format!("{after_ms} ms after {warning:?}"))?;
            if has_given_way {
                break;
            }
        }
    }
    Ok(())
}

/// A group whose primary has begun a handover for this reason so long ago.
fn in_handover(voters: u8, reason: FaultKind, since_ms: u64) -> Verdict<Stage> {
    let mut stage = loaded_group(voters)?;
    stage.strike(0, reason, FOR_EVER);
    stage.wait(|world| world.is_handing_over(0))?;
    stage.run_for(since_ms);
    Ok(stage)
}

#[test]
pub fn a_disk_that_slows_down_before_it_hangs_delays_no_failover() -> Verdict {
    warn_and_strike(&[FaultKind::SlowSyncs(150), SLOW_DISK], FaultKind::HungDisk)
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn no_ailment_delays_the_failover_after_any_fault() -> Verdict {
    let full = FaultKind::Disk(disk::Fault::Full);
    let narrow = FaultKind::NarrowLink(Way::Out);
    let warnings = [SLOW_DISK, FaultKind::FailedSave, FaultKind::WrongClock(10), full, narrow];

    for fault in DEATHS.into_iter().chain([full, narrow, FaultKind::Isolate(0, Way::In)]) {
        warn_and_strike(&warnings, fault)?;
    }
    Ok(())
}

#[test]
fn a_slow_disk_that_hangs_in_a_rewrite_delays_no_failover() -> Verdict {
    // The rewrite explains a running sync for a second, and only then does the primary compare the disks.
    let bound_ms = bound_ms(FaultKind::HungDisk)? + 300;
    for after_ms in (0..2000).step_by(500) {
        let mut stage = loaded_group(3)?;
        stage.strike(0, SLOW_DISK, FOR_EVER);
        stage.run_for(3000);
        stage.order(0, Order::Rewrite);
        stage.run_for(after_ms);

        expect_outage_within(bound_ms, stage, 0, FaultKind::HungDisk, &format!("{after_ms} ms into a rewrite"))?;
    }
    Ok(())
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_primary_that_fails_during_its_handover_delays_no_failover() -> Verdict {
    for fault in DEATHS {
        let bound_ms = bound_ms(fault)?;
        for reason in handovers() {
            for since_ms in HANDOVER_STEPS_MS {
                let case = format!("{since_ms} ms into the handover for {reason:?}");
                expect_outage_within(bound_ms, in_handover(3, reason, since_ms)?, 0, fault, &case)?;
            }
        }
    }
    Ok(())
}

/// The successor gets the fault at each of these times. With five voters a majority needs neither of the two machines.
fn strike_successor(reasons: &[FaultKind], fault: FaultKind, times_ms: &[u64]) -> Verdict {
    // The successor may be the primary already, and a hung disk is the fault that takes the longest to notice.
    let bound_ms = bound_ms(FaultKind::HungDisk)?;
    for &reason in reasons {
        for &since_ms in times_ms {
            let case = format!("of the successor, {since_ms} ms into the handover for {reason:?}");
            expect_outage_within(bound_ms, in_handover(5, reason, since_ms)?, 1, fault, &case)?;
        }
    }
    Ok(())
}

#[test]
pub fn a_handover_does_not_wait_for_a_successor_that_has_died() -> Verdict {
    strike_successor(&handovers(), FaultKind::Crash(Loss::Process), &[0])
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_successor_that_fails_at_any_step_costs_no_more_than_a_failover() -> Verdict {
    for fault in DEATHS {
        strike_successor(&handovers(), fault, &HANDOVER_STEPS_MS)?;
    }
    Ok(())
}

#[test]
fn a_handover_waits_for_a_voter_or_a_spare_behind_a_slow_link() -> Verdict {
    for successor in [1, 3] {
        let mut stage = Stage::new(Plan { servers: Plan::quiet(3, 4, ALWAYS).servers, ..plan(3) })?;
        stage.strike(successor, FaultKind::SlowLink(10), FOR_EVER);
        assert!(stage.try_write(Cost { bytes: 40_000, ms: 0 }));

        stage.order(0, Order::FailoverWithoutTimeout(successor));
        stage.await_leader(successor)?;
        stage.end()?;
    }
    Ok(())
}

#[test]
fn a_disk_that_is_slow_for_a_moment_causes_no_failover() -> Verdict {
    for sync_ms in [150, 400, 700] {
        let mut stage = loaded_group(3)?;
        stage.strike(0, FaultKind::SlowSyncs(sync_ms), 4000);
        stage.run_for(8000);

        let elections = stage.finish()?.elections;
        stage.expect(elections == 0, NEEDLESS_FAILOVER)?;
    }
    Ok(())
}

#[test]
fn a_primary_that_nobody_can_replace_is_patient_with_its_slow_disk() -> Verdict {
    let mut plan = plan(3);
    plan.servers[1].priority = 0;
    plan.servers[2].priority = 0;
    let mut stage = Stage::new(plan)?;

    for sync_ms in [700, 2000] {
        stage.strike(0, FaultKind::SlowSyncs(sync_ms), FOR_EVER);
        stage.longest_outage(8000);
    }
    assert_eq!(stage.finish()?.elections, 0);
    Ok(())
}
