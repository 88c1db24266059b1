//! Divides time into the periods of objects, so that each is either timely or late throughout.
//!
//! The archiver asks the primary for its offset several times a second. Once it has the stream up to an offset that it asked for at
//! time `t`, it has every write before `t`. That proves all moments up to `t + SLACK_MS`, even if the link is silent or is a replica's.

use crate::SLACK_MS;
use crate::format::name::Period;
use crate::mutants::{Mutant, breaks};

/// The maximum assumed age of a snapshot when its announcement arrives.
const ANNOUNCEMENT_MS: i64 = 500;

/// The period of the object that is being written, and how far it can stay timely.
#[derive(Debug)]
pub(crate) struct Timeline {
    first_ms: i64,
    is_timely: bool,
    timely_until_ms: i64,
}

impl Timeline {
    /// A timeline whose first period is late, because no sample has shown yet that the archiver has caught up.
    pub(crate) fn new(now_ms: i64) -> Self {
        Self { first_ms: now_ms, is_timely: false, timely_until_ms: i64::MIN }
    }

    /// A timeline whose first period is timely, and begins at the time of a primary's snapshot.
    pub(crate) fn from_snapshot(at_ms: i64) -> Self {
        Self { first_ms: at_ms, is_timely: true, timely_until_ms: at_ms + SLACK_MS - ANNOUNCEMENT_MS }
    }

    /// Records that the archive has every write from before `asked_ms`.
    pub(crate) fn prove(&mut self, asked_ms: i64) {
        self.timely_until_ms = self.timely_until_ms.max(asked_ms + SLACK_MS);
    }

    /// Whether the archiver has fallen behind in a timely period, or has caught up in a late one. The period must then end.
    pub(crate) fn has_turned(&self, now_ms: i64) -> bool {
        self.is_timely != self.is_proven(now_ms)
    }

    fn is_proven(&self, now_ms: i64) -> bool {
        now_ms <= self.timely_until_ms || (breaks(Mutant::LateIsTimely) && self.is_timely)
    }

    pub(crate) fn is_timely(&self) -> bool {
        self.is_timely
    }

    /// Ends the period, and begins the next.
    pub(crate) fn close(&mut self, now_ms: i64) -> Period {
        let has_lapsed = self.is_timely && !self.is_proven(now_ms);
        let last_ms = if has_lapsed { self.timely_until_ms } else { now_ms };
        let period = Period { first_ms: self.first_ms, last_ms, is_timely: self.is_timely };
        assert!(period.first_ms <= period.last_ms, "a period is timely only from a proven moment on");
        (self.first_ms, self.is_timely) = (last_ms, self.is_proven(now_ms));
        period
    }
}
