//! The loop in which the tools wait for a condition: try, pause, and try again.

use std::convert::Infallible;
use std::time::{Duration, Instant};

/// The time that a wait has spent without progress.
#[derive(Debug)]
pub struct Standstill(Instant);

impl Standstill {
    /// The time since the last progress, or since the wait began.
    pub fn elapsed(&self) -> Duration {
        self.0.elapsed()
    }

    /// Gives the wait its whole limit again.
    pub fn note_progress(&mut self) {
        self.0 = Instant::now();
    }
}

/// The pause between two tries. A plain [`Duration`] gives one that stays the same.
#[derive(Clone, Copy, Debug)]
pub struct Pause {
    next: Duration,
    longest: Duration,
}

impl Pause {
    /// A pause that doubles after each try, up to `longest`.
    pub const fn doubling(first: Duration, longest: Duration) -> Self {
        Self { next: first, longest }
    }

    fn take(&mut self) -> Duration {
        let doubled = self.next.saturating_mul(2).min(self.longest);
        std::mem::replace(&mut self.next, doubled)
    }
}

impl From<Duration> for Pause {
    fn from(pause: Duration) -> Self {
        Self::doubling(pause, pause)
    }
}

/// Repeats `step` until it has a result or fails. The step has to end a wait that is hopeless.
pub fn poll<T, E>(pause: impl Into<Pause>, mut step: impl FnMut() -> Result<Option<T>, E>) -> Result<T, E> {
    let mut pause = pause.into();
    loop {
        if let Some(result) = step()? {
            return Ok(result);
        }
        std::thread::sleep(pause.take());
    }
}

/// Repeats `step` as [`poll`] does. Returns `None` after `limit` without progress, but tries at least once.
pub fn poll_within<T, E>(
    limit: Duration,
    pause: Duration,
    mut step: impl FnMut(&mut Standstill) -> Result<Option<T>, E>,
) -> Result<Option<T>, E> {
    let mut standstill = Standstill(Instant::now());
    poll(pause, || {
        let result = step(&mut standstill)?;
        let is_over = result.is_some() || standstill.elapsed() >= limit;
        Ok(is_over.then_some(result))
    })
}

/// Waits for a condition that cannot fail. Returns whether it has held within `limit`.
pub fn holds_within(limit: Duration, pause: Duration, mut condition: impl FnMut() -> bool) -> bool {
    let Ok(held) = poll_within(limit, pause, |_| Ok::<_, Infallible>(condition().then_some(())));
    held.is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_without_time_tries_once() {
        for holds in [true, false] {
            let mut tries = 0;
            let has_held = holds_within(Duration::ZERO, Duration::MAX, || {
                tries += 1;
                holds
            });
            assert_eq!((has_held, tries), (holds, 1));
        }
    }

    #[test]
    fn a_pause_doubles_only_up_to_its_limit() {
        let seconds = Duration::from_secs;
        let first_four = |mut pause: Pause| [(); 4].map(|()| pause.take().as_secs());

        assert_eq!(first_four(Pause::doubling(seconds(1), seconds(5))), [1, 2, 4, 5]);
        assert_eq!(first_four(seconds(3).into()), [3; 4]);
    }

    #[test]
    fn a_failure_ends_a_wait() {
        let mut steps = [Ok(None), Err("broken"), Ok(Some(()))].into_iter();
        assert_eq!(poll_within(Duration::MAX, Duration::ZERO, |_| steps.next().unwrap()), Err("broken"));
    }

    #[test]
    fn only_progress_keeps_a_wait_going_beyond_its_limit() {
        const LIMIT: Duration = Duration::from_secs(60);
        for (has_progress, expected) in [(true, Some(3)), (false, None)] {
            let mut tries = 0;
            let outcome = poll_within(LIMIT, Duration::ZERO, |standstill| {
                tries += 1;
                standstill.0 -= LIMIT;
                if has_progress {
                    standstill.note_progress();
                }
                Ok::<_, Infallible>((tries == 3).then_some(tries))
            });
            assert_eq!(outcome, Ok(expected));
        }
    }
}
