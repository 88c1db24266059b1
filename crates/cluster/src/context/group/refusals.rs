//! How long a winner that cannot serve keeps the shard before it hands over (rule 20).
//!
//! The first handover is immediate, because another voter can usually serve. If the role comes back, the other voters may have the same
//! problem. Without a pause they would then pass the role around as fast as they can hold elections.

use crate::mutants::{Mutant, breaks};

/// The pause before the second handover in a row, milliseconds. It doubles with each further one.
const PAUSE_MS: u64 = 1000;
const DOUBLINGS_MAX: u32 = 3;
/// A handover this long ago no longer counts, milliseconds. It must outlast the longest pauses of four other voters.
const FORGOTTEN_MS: u64 = 60_000;

/// The recent handovers of a node that could not serve. They outlast its terms.
#[derive(Clone, Copy, Debug, Default)]
pub struct Refusals {
    in_a_row: u32,
    last_at: u64,
}

impl Refusals {
    fn recent(self, now: u64) -> u32 {
        if now < self.last_at + FORGOTTEN_MS { self.in_a_row } else { 0 }
    }

    /// How long a term that begins now lasts at least, milliseconds.
    pub fn pause_ms(self, now: u64) -> u64 {
        if breaks(Mutant::HandsOverWithoutPause) {
            return 0;
        }
        self.recent(now).checked_sub(1).map_or(0, |doublings| PAUSE_MS << doublings.min(DOUBLINGS_MAX))
    }

    /// Counts a handover. Returns whether it repeats a recent one.
    pub fn count(&mut self, now: u64) -> bool {
        *self = Self { in_a_row: self.recent(now).saturating_add(1), last_at: now };
        self.in_a_row > 1
    }
}
