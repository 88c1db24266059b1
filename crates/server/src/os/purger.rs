//! Gives freed memory back to the system early, if the process is close to the limit of its machine or container.
//!
//! The allocator keeps freed pages for about ten seconds. When large buffers come and go, those pages can take as much as the data does.

use super::memory::resident_bytes;

/// Freed pages are given back while the process takes more than this percentage of the machine.
const RESIDENT_PERCENT: u64 = 65;
/// The resident size is read only after the memory in use has changed by this much, so an idle server reads nothing.
const CHANGE_BYTES: u64 = 1 << 20;
/// The machine's memory divided by this is the least that a purge must be able to free.
const GAIN_DIVISOR: u64 = 32;

/// What the last checks have found.
#[derive(Debug, Default)]
pub struct Purger {
    used_bytes: u64,
    /// The part of the resident memory that was not in use, and that the last purge could not free.
    overhead_bytes: u64,
}

impl Purger {
    /// Purges the allocator if that is due. Call it with each tick.
    pub fn tick(&mut self, used_bytes: u64, machine_bytes: u64) {
        if machine_bytes == 0 || used_bytes.abs_diff(self.used_bytes) < CHANGE_BYTES {
            return;
        }
        self.used_bytes = used_bytes;

        let resident = resident_bytes();
        let unused_bytes = resident.saturating_sub(used_bytes);
        self.overhead_bytes = self.overhead_bytes.min(unused_bytes);
        let is_short = resident > machine_bytes / 100 * RESIDENT_PERCENT;
        if is_short && unused_bytes - self.overhead_bytes > machine_bytes / GAIN_DIVISOR {
            keyspace::memory::purge();
            self.overhead_bytes = resident_bytes().saturating_sub(used_bytes);
        }
    }
}
