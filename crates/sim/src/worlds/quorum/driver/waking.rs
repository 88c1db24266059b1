//! The check of rule 67: a primary that was replaced while it was frozen changes no data when it wakes.

use super::Driver;

/// A shorter freeze may go unnoticed on a slow clock.
const GAP_MS: u64 = 550;

/// A deposed primary has run a write, or has expired a key, that only a reload can undo.
pub const WRITES_AFTER_FREEZE: &str = "changes data after a freeze in which it was replaced";

impl Driver<'_> {
    /// The process wakes after so many milliseconds.
    pub(super) fn note_missed_election(&mut self, frozen_ms: u64) {
        let Some((group, epoch)) = self.group().zip(self.status().led_epoch) else { return };
        let is_replaced = self.check.latest_epoch(group) > epoch;

        // A running script continues, and the voters that `FORCE` has abandoned may still confirm their primary.
        if is_replaced && frozen_ms >= GAP_MS && self.p.script.is_none() && self.check.counts.forces == 0 {
            self.p.outdated_reign = Some((group, epoch));
        }
    }

    /// The process is about to put a change into its stream.
    pub(super) fn judge_change_after_freeze(&mut self) {
        if self.p.outdated_reign.is_some() && self.p.outdated_reign == self.group().zip(self.status().led_epoch) {
            self.check.fail(format!("server {} {WRITES_AFTER_FREEZE}", self.s));
        }
    }
}
