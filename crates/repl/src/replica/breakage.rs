//! Tracks breaks of the primary's stream, and computes the pause before the full sync that follows each break.
//!
//! A full sync repairs the data but not the cause, so the next write of the same kind breaks the stream again, maybe
//! minutes later. Each full sync makes a Redis primary fork. So the pause doubles with each break, and is reset only
//! when the stream has stayed intact for a long time.

use crate::replica::delays::RETRY_MS;
use alloc::string::String;

/// The longest pause, milliseconds.
const PAUSE_MS_MAX: i64 = 10 * 60 * 1000;
/// A break this long after the end of the last pause counts as the first one, milliseconds.
const FORGOTTEN_MS: i64 = 60 * 60 * 1000;

/// The breaks of a primary's stream, which decide the pause before the next full sync.
#[derive(Debug, Default)]
pub struct Breakage {
    /// Why the stream broke. Cleared when the link is up again.
    reason: Option<String>,
    count: u64,
    /// The last pause and its end, milliseconds.
    pause: Option<(i64, i64)>,
}

impl Breakage {
    /// Why the stream is broken, if it is.
    pub fn reason(&self) -> Option<&str> {
        self.reason.as_deref()
    }

    /// How often the stream of this primary has broken.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// The stream has broken: returns the pause before the full sync, milliseconds.
    pub(crate) fn note(&mut self, now_ms: i64, reason: &str) -> i64 {
        let last = self.pause.filter(|(_, end_ms)| now_ms - end_ms < FORGOTTEN_MS);
        let pause_ms = last.map_or(RETRY_MS, |(pause_ms, _)| (2 * pause_ms).min(PAUSE_MS_MAX));
        *self = Self { reason: Some(reason.into()), count: self.count + 1, pause: Some((pause_ms, now_ms + pause_ms)) };
        pause_ms
    }

    /// The stream flows again.
    pub(crate) fn end(&mut self) {
        self.reason = None;
    }
}
