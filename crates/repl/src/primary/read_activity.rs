//! Whether a replica keeps reading, which decides how far it may lag.

use crate::primary::rate::Rate;

/// A replica that shows no progress for this long counts as not reading, milliseconds. The time is generous because a
/// replica acknowledges only once a second, and on a slow link the kernel takes the stream in bursts.
pub(crate) const IDLE_MS: i64 = 5000;

/// Whether a replica keeps reading, and how fast.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ReadActivity {
    /// The bytes of snapshot and stream that were sent to the replica.
    sent_bytes: u64,
    has_progressed: bool,
    idle_ms: i64,
    rate: Rate,
}

impl ReadActivity {
    #[inline]
    pub(crate) fn add_sent(&mut self, bytes: u64) {
        self.sent_bytes += bytes;
        self.has_progressed = true;
    }

    #[inline]
    pub(crate) fn note_progress(&mut self) {
        self.has_progressed = true;
    }

    pub(crate) fn tick(&mut self, now_ms: i64, elapsed_ms: i64) {
        self.idle_ms = if core::mem::take(&mut self.has_progressed) { 0 } else { self.idle_ms + elapsed_ms };
        self.rate.sample(now_ms, self.sent_bytes);
    }

    pub(crate) fn is_reading(&self) -> bool {
        self.has_progressed || self.idle_ms < IDLE_MS
    }

    pub(crate) fn bytes_per_s(&self) -> u64 {
        self.rate.per_s()
    }
}
