//! A primary that comes back with less data than its replicas have.
//!
//! The cause may be a lost disk, a container without a volume, `save ""`, or `kill -9` long after the last save. The
//! process is back at its address before anybody has found it down, and all replicas would copy what it has. So this
//! sentinel counts such a primary as down at once, and a replica that has more is promoted.
//!
//! A healthy restart must never be taken for such a loss, so all of this has to be proved:
//!
//! | of | `INFO` says |
//! |---|---|
//! | the primary | another `run_id`; `loading:0`; no AOF, or one with positions; up to which offset its data goes: `second_repl_offset`, or 0 where it has no second id |
//! | a replica | asked since: `role:slave`, the replication id that the primary had, a greater offset, its link lost no earlier than the primary was (or itself restarted since), some keys |
//!
//! Offsets continue when a history gets a new ID, at a restart or a failover. So the offset tells how old the primary's
//! file is, whichever history the file names. The number of keys tells nothing, since clients write at once.
//!
//! A server that is stopped properly waits for its replicas and then saves, so none of them is ahead of its file. A
//! server is believed to have its data if it does not tell how it began (before Redis 7.0), or if its AOF has no
//! positions.
//!
//! A sentinel that has restarted too knows the replicas from its file, but not the primary's last process. A Rekindle
//! primary tells it that it has only just started. The primary's old history is then the one in its data file or, if it
//! has loaded nothing, any history but its present one.
//!
//! Limits: such a sentinel misses a loss if the data file is older than the last change of primary. A replica that has
//! copied the primary before it is asked has nothing left to save, which is why replicas wait a moment before they
//! copy. An operator who restores an older file on purpose must give it to all servers.

use crate::formats::info::{NEVER_LINKED, Role};
use crate::judgement::Watched;
use crate::mutants::{Mutant, breaks};
use crate::view::instance::InstanceId;

/// A replica reports its link's outage in whole seconds, and the primary last answered up to a PING before it died.
const ROUNDING_MS: u64 = 2000;

impl Watched<'_> {
    /// Whether a replica has what its primary has lost, and may be promoted.
    pub fn has_kept_data(self, replica: InstanceId) -> bool {
        let Some((past, end)) = self.primary().data_loss.lost(self.cx.now) else { return false };
        let is_down = self.cx.view.is_down(replica);
        let replica = self.cx.view.replica(replica);
        let reports = &replica.reports;

        // A replica that has restarted with the primary has no link yet, and has its data from its file.
        let restarted = |gone_at| {
            replica.link_down_ms == NEVER_LINKED && reports.restarted_at.is_some_and(|at| at + ROUNDING_MS >= gone_at)
        };
        let followed = |at: u64| match past.gone_at {
            Some(gone_at) => restarted(gone_at) || replica.link_down_ms <= at - gone_at + ROUNDING_MS,
            None => !replica.link_up,
        };
        let has_old_history = match past.replid {
            Some(_) => reports.replid == past.replid || reports.replid == past.last_replid,
            None => reports.replid != self.primary().reports.replid,
        };

        !is_down
            && replica.priority != 0
            && reports.at().is_some_and(|at| at >= past.back_at && followed(at))
            && reports.role == Role::Replica
            && reports.replid.is_some()
            && has_old_history
            && (replica.offset > end || breaks(Mutant::EveryRestartLoses))
            && replica.has_keys
    }

    /// Whether the primary has come back without data that one of its replicas still has.
    pub fn lost_its_data(self) -> bool {
        // Once a replica has been promoted in its place, the data is safe.
        let is_replaced = !self.cx.view.current_address(self.id).same(&self.cx.view[self.id].addr);
        // A member of a commit quorum cannot lead without the data.
        let is_member = self.primary().reports.quorum.is_member();
        !is_replaced && !is_member && self.replicas().any(|replica| self.has_kept_data(replica))
    }

    /// Until when the primary counts as down for such a loss, if it has had one.
    pub(super) fn data_loss_counts_until(self) -> Option<u64> {
        if !self.lost_its_data() {
            return None;
        }
        let (past, _) = self.primary().data_loss.lost(self.cx.now)?;
        Some(past.counts_until())
    }
}
