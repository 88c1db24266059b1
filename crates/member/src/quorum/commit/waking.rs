//! A primary that has not run for a while may have been deposed meanwhile (rule 67).
//!
//! Whatever it appended now, only it would have, and it would have to load all its data again to drop that. So it
//! appends nothing until it knows.

use crate::clocks::BootTime;
use crate::quorum::timers::Timer;

/// Notices a primary's gaps, by the clock of leases: the steady clock misses a suspended machine.
#[derive(Debug, Default)]
pub struct Waking {
    ran_ms: Option<BootTime>,
    /// The first probe that leaves after the last gap, until a majority has answered it.
    awaited_probe: Option<u64>,
}

impl Waking {
    /// The event loop runs. Returns false after a gap.
    #[inline]
    pub fn note_running(&mut self, boot_ms: BootTime) -> bool {
        self.ran_ms.replace(boot_ms).is_none_or(|ran_ms| boot_ms - ran_ms < Timer::Gap.ms())
    }

    pub fn await_probe(&mut self, number: u64) {
        self.awaited_probe = Some(number);
    }

    /// The probe that the stream waits for, given the last one that a majority has answered.
    #[inline]
    pub fn awaited_probe(&self, confirmed: u64) -> Option<u64> {
        self.awaited_probe.filter(|number| *number > confirmed)
    }
}
