//! A primary that has handed over by itself (`FAILOVER`), and whose successor died before the sentinels had switched to it.
//!
//! ```text
//!   A, the primary in our configuration ── follows, link down ──► B: down, back with an old file, or back as A's replica
//! ```
//! Nobody takes writes, and A may be the only server with what B acknowledged. Redis waits 20 seconds more than for a dead primary, and then
//! promotes a replica. Here A counts as down after `down-after-milliseconds`, and unless a replica has more data the elected leader makes it a
//! primary again. The configuration does not change, so any newer one still wins.

use crate::api::LogLevel;
use crate::formats::info::{NEVER_LINKED, Role};
use crate::sentinel::Sentinel;
use crate::view::instance::{Deposed, InstanceId};
use alloc::format;

impl Sentinel {
    /// Whether the primary follows `replica`, which has since restarted as a primary with less data.
    pub(crate) fn successor_lost_data(&self, id: InstanceId, replica: InstanceId) -> bool {
        let (primary, successor) = (self.at(id).primary(), self.at(replica).replica());
        let (ours, theirs) = (&primary.reports, &successor.reports);
        theirs.role == Role::Primary
            && theirs.restarted_at >= Some(theirs.role_since)
            && self.followed_replica(id) == Some(replica)
            && ours.replid != theirs.replid
            && ours.offset >= theirs.second_offset
    }

    /// Whether the primary answers, and follows one of its replicas that cannot lead.
    pub(crate) fn is_stranded(&self, id: InstanceId) -> bool {
        let Some(successor) = self.followed_replica(id) else { return false };
        let (primary, instance) = (self.at(id).primary(), self.at(successor));
        let answers = self.is_open(id) && self.now <= self.link(id).last_available + primary.down_after_ms;
        let cannot_lead = instance.s_down
            || instance.replica().reports.role == Role::Replica
            || self.successor_lost_data(id, successor);
        answers && !primary.link_up && !primary.reports.hands_over && cannot_lead
    }

    /// Whether it is stranded and has had a link since it started: otherwise it has only what it had saved. A member of a commit
    /// quorum fetches what it lacks.
    pub(crate) fn can_be_reinstated(&self, id: InstanceId) -> bool {
        self.is_stranded(id) && (self.at(id).primary().link_down_ms != NEVER_LINKED || self.quorum_of(id).can_stand)
    }

    /// Makes a stranded primary a primary again and ends the fail-over, unless the `best` replica is a better choice. Returns whether it did.
    pub(crate) fn reinstate(&mut self, id: InstanceId, best: Option<InstanceId>) -> bool {
        let primary = self.at(id).primary();
        let is_better = |best: InstanceId| {
            let best = self.at(best).replica();
            best.reports.role == Role::Primary || Some(best.offset) > primary.reports.offset
        };
        if !self.can_be_reinstated(id) || self.failover(id).manual.is_some() || best.is_some_and(is_better) {
            return false;
        }
        let successor = self.followed_replica(id).expect("it is stranded");
        let deposed = Deposed::of(self.at(id));
        let again = self.now + primary.down_after_ms;
        let text =
            format!("The successor of the primary '{}' has failed: the primary gets its role back", self.at(id).name);
        self.log(LogLevel::Warning, text);
        self.send_slaveof(id, None, false);
        self.at_mut(successor).replica_mut().deposed = Some(deposed);
        self.want_info(id);
        self.abort_failover(id, "-failover-abort-no-good-slave", "the primary has the most data");
        self.at_mut(id).primary_mut().attempt_not_before = again;
        true
    }
}
