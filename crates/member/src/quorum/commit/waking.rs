//! A primary that has not run for a while may have been deposed meanwhile (rule 67).
//!
//! Whatever it appended now, only it would have, and it would have to load all its data again to drop that. So it
//! appends nothing until it knows.

use crate::clocks::BootTime;
use crate::quorum::timers::Timer;
use repl::mutants::{Mutant, breaks};

/// Notices a primary's gaps, by the clock of leases: the steady clock misses a suspended machine.
#[derive(Debug, Default)]
pub struct Waking {
    ran_ms: Option<BootTime>,
    /// When the last gap has ended, and the first probe that leaves after it.
    gap: Option<(BootTime, u64)>,
}

impl Waking {
    /// The event loop runs, and has last run at `before_ms`, perhaps in another role. Returns false after a gap.
    #[inline]
    pub fn note_running(&mut self, before_ms: Option<BootTime>, boot_ms: BootTime) -> bool {
        let is_first = self.ran_ms.replace(boot_ms).is_none();
        if is_first && breaks(Mutant::QuorumMissesFirstGap) {
            return true;
        }
        before_ms.is_none_or(|before_ms| boot_ms - before_ms < Timer::Gap.ms())
    }

    pub fn await_probe(&mut self, boot_ms: BootTime, number: u64) {
        self.gap = Some((boot_ms, number));
    }

    /// Whether the last gap has ended less than this long ago.
    pub fn has_woken_within(&self, ms: i64) -> bool {
        self.gap.zip(self.ran_ms).is_some_and(|((woke_ms, _), ran_ms)| ran_ms - woke_ms < ms)
    }

    /// The probe that the stream waits for, given the last one that a majority has answered.
    #[inline]
    pub fn awaited_probe(&self, confirmed: u64) -> Option<u64> {
        self.gap.map(|(_, number)| number).filter(|number| *number > confirmed)
    }
}
