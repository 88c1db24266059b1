//! The archive's time: the system's time of day, kept from jumping.
//!
//! Names must stay in order, and retention must not mistake a wrong clock for elapsed time. So after a jump the archive's time advances by
//! a steady clock, and no moment is offered until the archive's time agrees with the system clock again.
//!
//! | the system's clock | the archive's time |
//! |---|---|
//! | jumps back | runs at a tenth of its speed until the system's clock has caught up |
//! | jumps ahead | follows when the jump has lasted for a tenth of its size, or for a day |
//!
//! A jump that was followed, and the time between two runs, are *skips*: no steady clock has measured them. They age no
//! moment at first. The archiver's note has them, so that a restart does not turn them into elapsed time.

use crate::SLACK_MS;
use crate::format::name::TIME_MAX_MS;
use crate::format::skips::Skips;
use crate::mutants::{Mutant, breaks};

/// A difference up to this size is not a jump. The archive's time follows it at once if it is forward, and pauses otherwise.
const TOLERANCE_MS: i64 = 1000;
const SLOWDOWN: i64 = 10;
const WAIT_MAX_MS: i64 = 86_400_000;

/// One reading of the [`Clock`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Now {
    /// The time for names and marks, Unix milliseconds. It never goes back.
    pub ms: i64,
    /// The monotonic time for timers, with an arbitrary origin.
    pub steady_ms: i64,
    /// Whether `ms` agrees with the system's clock.
    pub agrees_with_system: bool,
}

#[derive(Clone, Copy, Debug)]
struct Jump {
    is_ahead: bool,
    /// When the jump was first seen, on the steady clock.
    since_ms: i64,
}

/// The archive's time.
#[derive(Debug)]
pub struct Clock {
    now: Now,
    jump: Option<Jump>,
    skips: Skips,
}

impl Clock {
    /// Begins at the system's time.
    pub fn new(system_ms: i64, steady_ms: i64) -> Self {
        let now = Now { ms: system_ms.clamp(0, TIME_MAX_MS), steady_ms, agrees_with_system: true };
        Self { now, jump: None, skips: Skips::default() }
    }

    /// Continues after earlier runs, which have noted the `skips`. The time since their last activity counts as skipped too,
    /// because it may be a clock jump.
    pub fn resume_from(&mut self, last_ms: Option<i64>, skips: Skips) {
        if !breaks(Mutant::SkipsAreForgotten) {
            self.skips = skips;
        }
        if let Some(last_ms) = last_ms {
            self.skips.add(last_ms, self.now.ms);
        }
    }

    /// The skips that the next run must know of.
    pub fn skips(&self) -> &Skips {
        &self.skips
    }

    /// Takes a reading of both clocks.
    pub fn read(&mut self, system_ms: i64, steady_ms: i64) -> Now {
        let (last, system_ms) = (self.now, system_ms.clamp(0, TIME_MAX_MS));
        let steady_ms = steady_ms.max(last.steady_ms);
        let expected_ms = last.ms + (steady_ms - last.steady_ms);
        let lead_ms = system_ms - expected_ms;
        let is_ahead = lead_ms > 0;
        let jump = self.jump.filter(|jump| jump.is_ahead == is_ahead).unwrap_or(Jump { is_ahead, since_ms: steady_ms });
        let lasted_ms = steady_ms - jump.since_ms;
        let (ms, agrees_with_system) = if lead_ms.abs() <= TOLERANCE_MS || (is_ahead && breaks(Mutant::JumpIsFollowed))
        {
            (last.ms.max(system_ms), true)
        } else if is_ahead && lasted_ms >= (lead_ms / SLOWDOWN).min(WAIT_MAX_MS) {
            self.skips.add(expected_ms, system_ms);
            (system_ms, true)
        } else if is_ahead || last.steady_ms - jump.since_ms <= SLACK_MS {
            // Run at normal speed, so that the moments which became restorable before the jump pass in real time.
            (expected_ms, false)
        } else {
            (last.ms + steady_ms / SLOWDOWN - last.steady_ms / SLOWDOWN, false)
        };
        self.jump = (!agrees_with_system).then_some(jump);
        self.now = Now { ms: ms.min(TIME_MAX_MS), steady_ms, agrees_with_system };
        if !is_ahead && !agrees_with_system && breaks(Mutant::TimersUseTimeOfDay) {
            self.now = last;
        }
        self.now
    }

    /// The time before which moments have expired, as of the last reading.
    ///
    /// Nothing expires while the clocks disagree. Skipped time counts toward a moment's age only once archivers have run for
    /// `keep_ms` since the skip.
    pub fn horizon_ms(&mut self, keep_ms: i64) -> i64 {
        if !self.now.agrees_with_system {
            return 0;
        }

        let horizon_ms = self.skips.count_back(self.now.ms, keep_ms);
        self.skips.forget_until(horizon_ms);
        horizon_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START_MS: i64 = 1_700_000_000_000;
    const HOUR_MS: i64 = 3_600_000;

    /// Reads the clock once a second for `for_ms`, while the system's clock is off by `error_ms`.
    fn run(clock: &mut Clock, for_ms: i64, error_ms: i64) -> Now {
        for _ in 0..for_ms / 1000 {
            let (last, steady_ms) = (clock.now, clock.now.steady_ms + 1000);
            assert!(clock.read(START_MS + steady_ms + error_ms, steady_ms).ms >= last.ms);
        }
        clock.now
    }

    #[test]
    fn a_clock_that_was_set_back_is_met_again_soon_after_it_has_passed_the_old_time() {
        let mut clock = Clock::new(START_MS, 0);
        let now = run(&mut clock, HOUR_MS, -HOUR_MS);
        assert!(!now.agrees_with_system && now.ms > START_MS && clock.horizon_ms(1000) == 0);
        let now = run(&mut clock, HOUR_MS / 8, -HOUR_MS);
        assert_eq!((now.ms, now.agrees_with_system), (START_MS + HOUR_MS / 8, true));
    }

    #[test]
    fn a_jump_ahead_is_followed_only_if_it_lasts_and_then_ages_no_moment() {
        let (mut clock, month_ms, keep_ms) = (Clock::new(START_MS, 0), 720 * HOUR_MS, 48 * HOUR_MS);
        assert_eq!(run(&mut clock, HOUR_MS, month_ms).ms, START_MS + HOUR_MS);
        assert!(run(&mut clock, 1000, 0).agrees_with_system);
        let now = run(&mut clock, 25 * HOUR_MS, month_ms);
        assert_eq!((now.ms, now.agrees_with_system), (START_MS + now.steady_ms + month_ms, true));
        assert_eq!(clock.horizon_ms(keep_ms), START_MS + now.steady_ms - keep_ms);
        let now = run(&mut clock, keep_ms, month_ms);
        assert_eq!(clock.horizon_ms(keep_ms), now.ms - keep_ms);
    }

    #[test]
    fn the_time_between_two_runs_ages_no_moment_at_first() {
        let mut clock = Clock::new(START_MS, 0);
        clock.resume_from(Some(START_MS - 720 * HOUR_MS), Skips::default());
        assert_eq!(clock.horizon_ms(HOUR_MS), START_MS - 721 * HOUR_MS);
    }
}
