//! How long a session waits for the report of its former primary. The report follows the session's replies, so the wait
//! lasts while those are arriving.

use crate::wire::contact::LAST_CHANCE_MS;

/// The longest silence. A live server sends the report within milliseconds.
const REPORT_MS: i64 = 1000;

/// The wait of a link that forwards no more requests, because the group has a new primary.
#[derive(Clone, Copy, Debug)]
pub struct ReportWait {
    deadline_ms: i64,
    /// Since the deadline was set, the link has brought replies and more must follow, or the relay has not read the
    /// link.
    has_progress: bool,
    is_extended: bool,
}

impl ReportWait {
    pub fn new(now_ms: i64, is_near_lapse: bool) -> Self {
        let wait_ms = if is_near_lapse { LAST_CHANCE_MS } else { REPORT_MS };
        Self { deadline_ms: now_ms + wait_ms, has_progress: false, is_extended: false }
    }

    pub fn deadline_ms(self) -> i64 {
        self.deadline_ms
    }

    /// Whether the deadline was extended, because the link is delivering its last replies. Such a link needs no
    /// contact, and never forwards requests again.
    pub fn is_extended(self) -> bool {
        self.is_extended
    }

    pub fn note_progress(&mut self) {
        self.has_progress = true;
    }

    /// The deadline has come. Returns the next one, if the wait continues. `is_unread` says that the relay does not read
    /// the link now, because the client is behind.
    pub fn extend(&mut self, now_ms: i64, is_unread: bool) -> Option<i64> {
        if !self.has_progress && !is_unread {
            return None;
        }

        *self = Self { deadline_ms: now_ms + REPORT_MS, has_progress: is_unread, is_extended: true };
        Some(self.deadline_ms)
    }
}
