//! What the operator and the archivers ask of merges and retention.

use crate::format::name::{Period, Position};
use base::slots::SlotSet;
use repl::ReplicationId;
use std::ops::RangeInclusive;

/// What a round must leave restorable.
#[derive(Clone, Debug, Default)]
pub struct RetentionNeeds {
    /// The retention horizon: all moments from this time on are kept.
    pub horizon_ms: i64,
    /// The positions that future objects depend on.
    pub anchors: Vec<Position>,
    /// The histories that archivers no longer follow, each with the time at which the next history began.
    pub left: Vec<(ReplicationId, i64)>,
    /// The slots whose primary has no keys, or has not yet reported whether it has any. Outside a cluster that is all slots or none.
    pub keyless: SlotSet,
    /// Tells whether a snapshot has no keys. With `None`, every snapshot is assumed to have keys.
    pub has_no_keys: Option<fn(&[u8]) -> bool>,
    /// The periods in which two archivers stored different histories. A name does not tell which archiver wrote an object of cuts, so the
    /// cuts of these periods are not merged.
    pub contested: Vec<RangeInclusive<i64>>,
}

impl RetentionNeeds {
    pub(super) fn is_contested(&self, period: Period) -> bool {
        self.contested.iter().any(|times| *times.start() <= period.last_ms && period.first_ms <= *times.end())
    }
}

/// The options for merges and retention.
#[derive(Clone, Copy, Debug)]
pub struct Policy {
    /// Objects are merged within windows of this length, once a window is over.
    pub merge_ms: i64,
    /// Moments stay restorable for this long.
    pub keep_ms: i64,
}
