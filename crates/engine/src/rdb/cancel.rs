//! Ending a save from another thread.

use std::sync::atomic::{AtomicU8, Ordering};

/// A save that can be cancelled up to the moment when its file takes the old one's place.
#[derive(Debug, Default)]
pub struct CancelToken(AtomicU8);

impl CancelToken {
    const CANCELLED: u8 = 1;
    const COMMITTED: u8 = 2;

    fn leave_open(&self, to: u8) -> bool {
        self.0.compare_exchange(0, to, Ordering::Relaxed, Ordering::Relaxed).is_ok()
    }

    /// Ends the save; false where it is too late.
    pub fn cancel(&self) -> bool {
        self.leave_open(Self::CANCELLED)
    }

    /// From now on it cannot be cancelled; false where it has been.
    pub fn commit(&self) -> bool {
        self.leave_open(Self::COMMITTED)
    }

    pub(super) fn is_cancelled(&self) -> bool {
        self.0.load(Ordering::Relaxed) == Self::CANCELLED
    }
}
