//! A voter whose time of day is far from the majority's is the last choice for primary (rule 60).

use super::illness::{ailment, plan, preferring_server_0};
use super::stage::{FOR_EVER, Stage, Verdict};
use member::quorum::{Ailment, State};
use sim::quorum::{FaultKind, Loss, Order, Plan};

const TWO_HOURS: i64 = 7200;

/// A group in which server 1 has the best priority, and knows that its clock is wrong.
fn with_wrong_favourite(mut plan: Plan, error_s: i64) -> Verdict<Stage> {
    plan.servers[1].priority = 1;
    let mut stage = Stage::new(plan)?;
    stage.strike(1, FaultKind::WrongClock(error_s), FOR_EVER);
    stage.run_for(3000);

    let report = stage.report(1).unwrap();
    assert_eq!(report.ailment, Some(Ailment::ClockWrong));
    assert!(report.clock_offset_s.abs_diff(error_s) <= 1, "{}", report.clock_offset_s);
    Ok(stage)
}

#[test]
fn neither_an_election_nor_a_handover_chooses_a_wrong_clock() -> Verdict {
    for voters in [3, 5] {
        for error_s in [TWO_HOURS, -TWO_HOURS, 7] {
            for end in [FaultKind::Crash(Loss::Power), FaultKind::Order(Order::Failover(None))] {
                let mut stage = with_wrong_favourite(plan(voters), error_s)?;
                stage.strike(0, end, FOR_EVER);
                stage.run_for(12_000);

                assert!((2..voters).any(|s| stage.is(s.into(), State::Leading)), "{voters}, {error_s}, {end:?}");
                assert_eq!(stage.finish()?.elections, 1);
                assert_eq!(ailment(&stage, 1), Some(Ailment::ClockWrong));
            }
        }
    }
    Ok(())
}

#[test]
fn a_primary_that_boots_with_a_wrong_clock_after_a_power_cut_never_serves() -> Verdict {
    // The others return at each phase of its surveys. If only one returns, nobody can tell which clock is right.
    for (head_start_ms, running) in (0..1500).step_by(50).flat_map(|ms| [(ms, 2), (ms, 3)]) {
        let mut stage = Stage::new(plan(3).with_seeds())?;
        for s in 0..3 {
            stage.kill(s, Loss::Power);
        }
        stage.strike(0, FaultKind::WrongClock(TWO_HOURS), FOR_EVER);

        stage.start(0);
        stage.run_for(head_start_ms);
        for s in 1..running {
            stage.start(s);
        }

        stage.wait(|world| (0..3).any(|s| world.is(s, State::Leading)))?;
        assert!(!stage.is(0, State::Leading), "{head_start_ms} ms, {running} running");
        for s in running..3 {
            stage.start(s);
        }
        stage.end()?;
    }
    Ok(())
}

#[test]
fn a_voter_with_another_ailment_goes_before_a_wrong_clock() -> Verdict {
    let mut stage = with_wrong_favourite(plan(3), TWO_HOURS)?;
    stage.strike(2, FaultKind::FailedSave, FOR_EVER);
    stage.run_for(2000);

    stage.kill(0, Loss::Process);
    stage.await_leader(2)?;
    assert_eq!(stage.finish()?.elections, 1);
    Ok(())
}

#[test]
fn a_wrong_clock_leads_if_no_other_voter_may() -> Verdict {
    let mut plan = plan(3);
    plan.servers[2].priority = 0;
    let mut stage = with_wrong_favourite(plan, TWO_HOURS)?;

    stage.kill(0, Loss::Process);
    stage.await_leader(1)?;
    stage.write(1, 0)?;
    stage.end()
}

#[test]
fn a_primary_whose_clock_jumps_hands_over_until_it_is_repaired() -> Verdict {
    let mut stage = Stage::new(preferring_server_0(3))?;
    stage.strike(0, FaultKind::WrongClock(TWO_HOURS), 10_000);
    stage.run_for(4000);
    assert!(stage.is(0, State::Following));

    stage.run_for(6000);
    stage.await_leader(0)?;
    assert_eq!(stage.finish()?.elections, 2);
    Ok(())
}

#[test]
fn clocks_that_are_near_or_equally_wrong_cause_no_failover() -> Verdict {
    for errors_s in [[3, 0, 0], [TWO_HOURS; 3], [0, TWO_HOURS, -TWO_HOURS]] {
        let mut stage = Stage::new(plan(3))?;
        for (s, error_s) in errors_s.into_iter().enumerate() {
            stage.strike(s, FaultKind::WrongClock(error_s), FOR_EVER);
        }
        stage.run_for(10_000);

        assert_eq!(ailment(&stage, 0), None, "{errors_s:?}");
        assert_eq!(stage.finish()?.elections, 0, "{errors_s:?}");
    }
    Ok(())
}
