//! How many bytes the peer may send on one channel.
//!
//! The receiver keeps no bytes: it delivers all that arrives, and pauses a channel by giving no further credit. So the window is what
//! a paused channel may still deliver. It grows while it holds a sender back, as over a long distance, and shrinks when its reader pauses.

use super::frames::Violation;

/// The credit that both ends of a new channel have, and the smallest window.
pub const WINDOW_BYTES_MIN: usize = 128 << 10;
pub const WINDOW_BYTES_MAX: usize = 2 << 20;

/// The receiving side of one channel.
#[derive(Debug)]
pub struct Window {
    size: usize,
    /// What the peer may still send.
    credit: usize,
    is_paused: bool,
    /// The reader has paused since the peer last said that it is blocked, so the window may not have been the cause.
    has_paused: bool,
}

impl Window {
    pub fn new() -> Self {
        Self { size: WINDOW_BYTES_MIN, credit: WINDOW_BYTES_MIN, is_paused: false, has_paused: false }
    }

    /// The peer sends so many bytes.
    #[inline]
    pub fn spend(&mut self, len: usize) -> Result<(), Violation> {
        self.credit = self.credit.checked_sub(len).ok_or(Violation::BeyondCredit)?;
        Ok(())
    }

    /// The peer has bytes, and no credit.
    pub fn note_blocked(&mut self) {
        if !std::mem::replace(&mut self.has_paused, self.is_paused) {
            self.size = (self.size * 2).min(WINDOW_BYTES_MAX);
        }
    }

    pub fn set_paused(&mut self, is_paused: bool) {
        if is_paused && !self.is_paused {
            (self.size, self.has_paused) = ((self.size / 2).max(WINDOW_BYTES_MIN), true);
        }
        self.is_paused = is_paused;
    }

    /// Whether [`Window::grant`] gives credit. It waits for half of the window, so that short requests cause few frames.
    #[inline]
    pub fn owes_credit(&self) -> bool {
        !self.is_paused && self.credit <= self.size / 2
    }

    /// The credit to give now, if any.
    pub fn grant(&mut self) -> Option<usize> {
        self.owes_credit().then(|| self.size - std::mem::replace(&mut self.credit, self.size))
    }
}
