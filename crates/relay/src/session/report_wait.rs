//! How long a session waits for the report of its former primary. The report follows the session's replies, so the wait
//! lasts while those are arriving.

use crate::wire::contact::{BEAT_MS, LAST_CHANCE_MS, SILENT_MS};

/// The longest silence. A live server sends the report within milliseconds.
const REPORT_MS: i64 = 1000;
/// A primary that has not been heard for this long has missed a beat. No election after a freeze ends sooner.
const MISSED_BEAT_MS: i64 = BEAT_MS + 150;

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

    /// Rule 27: an election can be over just before the former primary counts as silent. If that one has missed a beat,
    /// the wait ends when it does count as silent.
    pub fn allow_for_silence(&mut self, now_ms: i64, heard_ms: i64) {
        if (MISSED_BEAT_MS..SILENT_MS).contains(&(now_ms - heard_ms)) {
            self.deadline_ms = self.deadline_ms.min(heard_ms + SILENT_MS);
        }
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
