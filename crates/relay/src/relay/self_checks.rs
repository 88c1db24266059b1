//! How often a debug build checks the invariants of its relay.

use crate::mutants::is_any_broken;

/// About this many sessions are checked per event on average, so that many sessions do not make the build slow.
const CHECKED_SESSIONS_PER_EVENT: usize = 16;

#[derive(Debug, Default)]
pub struct SelfChecks {
    /// The events since the last check.
    unchecked_events: usize,
}

impl SelfChecks {
    /// Counts an event of a relay with so many sessions, and returns whether a check is due.
    #[inline]
    pub fn note_event(&mut self, sessions: usize) -> bool {
        // No check runs while a fault is planted: the simulator's checkers must find that fault.
        if !cfg!(debug_assertions) || is_any_broken() {
            return false;
        }

        self.unchecked_events += 1;
        let is_due = self.unchecked_events * CHECKED_SESSIONS_PER_EVENT >= sessions;
        if is_due {
            self.unchecked_events = 0;
        }
        is_due
    }
}
