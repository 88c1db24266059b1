//! How long a reader waits for a store that fails for a while.
//!
//! `object_store` counts its own timeout from the start of a request, so it gives up on the first break in a long download. Here the time
//! counts from the first failure since the last progress.

use archive::error::StoreError;
use client::waiting::{self, Pause};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

const LIMIT: Duration = Duration::from_secs(300);
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// Why a request has failed.
pub enum Setback {
    /// The store has refused, and will refuse again.
    Lasting(StoreError),
    /// The store says that it is busy or broken.
    Busy(StoreError),
    /// No whole answer has come.
    Silent(StoreError),
}

impl From<Setback> for StoreError {
    fn from(setback: Setback) -> Self {
        let (Setback::Lasting(error) | Setback::Busy(error) | Setback::Silent(error)) = setback;
        error
    }
}

pub struct Patience {
    /// The archiver has pauses of its own, and must notice a signal.
    waits: bool,
    /// Silence from the start is most likely a wrong endpoint.
    has_answered: AtomicBool,
}

impl Patience {
    pub fn new(waits: bool) -> Self {
        Self { waits, has_answered: AtomicBool::new(false) }
    }

    /// Repeats a request that reads until it succeeds, is refused, or has failed for [`LIMIT`].
    pub fn retry<T>(&self, mut request: impl FnMut() -> Result<T, Setback>) -> Result<T, StoreError> {
        let mut failed_at = None::<Instant>;
        waiting::poll(Pause::doubling(PAUSE_MIN, PAUSE_MAX), || {
            let outcome = request();
            if !matches!(outcome, Err(Setback::Silent(_))) {
                self.has_answered.store(true, Ordering::Relaxed);
            }
            let error = match outcome {
                Ok(answer) => return Ok(Some(answer)),
                Err(Setback::Lasting(error)) => return Err(error),
                Err(Setback::Busy(error) | Setback::Silent(error)) => error,
            };
            let is_over = failed_at.is_some_and(|at| at.elapsed() > LIMIT);
            if !self.waits || !self.has_answered.load(Ordering::Relaxed) || is_over {
                return Err(error);
            }
            if failed_at.is_none() {
                eprintln!("Warning: {error}. Trying again for up to {} minutes", LIMIT.as_secs() / 60);
                failed_at = Some(Instant::now());
            }
            Ok(None)
        })
    }
}
