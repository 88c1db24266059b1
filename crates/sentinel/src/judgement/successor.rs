//! A primary that has become a replica without this sentinel's order, usually by its own `FAILOVER`.
//!
//! The server that it follows is its *successor*. The primary is *stranded* if the successor has failed before the
//! sentinels have switched to it:
//!
//! ```text
//!   A, the configured primary ── follows, link down ──► B: down, back with an old file, or back as A's replica
//! ```
//! Nobody takes writes, and A may be the only server with what B has acknowledged. Redis waits 20 seconds longer than
//! for a dead primary, and then promotes a replica. Here A counts as down after `down-after-milliseconds`. Unless a
//! replica has more data, the elected leader then *reinstates* A as the primary. The configuration does not change, so
//! any newer one still wins. If A refuses, as after a failed full sync has dropped its data, a replica is promoted.

use crate::formats::info::{NEVER_LINKED, Role};
use crate::judgement::{RECENT_PINGS, Watched};
use crate::mutants::{Mutant, breaks};
use crate::view::instance::InstanceId;

impl Watched<'_> {
    /// Whether the primary says that it follows this server.
    fn follows(self, server: InstanceId) -> bool {
        let Some((host, port)) = &self.primary().follows else { return false };
        self.cx.names.is_at(&self.cx.view[server].addr, host, *port)
    }

    /// The replica that the primary says it follows.
    pub fn followed_replica(self) -> Option<InstanceId> {
        self.replicas().find(|replica| self.follows(*replica))
    }

    /// Whether the primary follows its own address. A member of a commit quorum repairs that by itself.
    pub(super) fn follows_itself(self) -> bool {
        self.follows(self.id) && !self.has_commit_quorum()
    }

    /// The replica to which the primary has handed over by itself, if both say so and the replica is up.
    pub fn handed_over_to(self) -> Option<InstanceId> {
        let successor = self.followed_replica()?;
        let reports = self.cx.view.reports(successor);
        let patience = self.cx.periods.ping * RECENT_PINGS;
        let is_primary = reports.role == Role::Primary && reports.at().is_some_and(|at| self.cx.now <= at + patience);
        let is_up = !self.cx.view.is_down(successor) && !self.links.of(successor).disconnected();
        (is_primary && is_up && !self.successor_lost_data(successor)).then_some(successor)
    }

    /// Whether the primary follows `replica`, which has since restarted as a primary with less data.
    pub fn successor_lost_data(self, replica: InstanceId) -> bool {
        let ours = &self.primary().reports;
        let theirs = self.cx.view.reports(replica);

        // This sentinel may have been away during that restart. A server that has never been a replica got no handover.
        let has_restarted = theirs.restarted_at >= Some(theirs.role_since) || theirs.never_replica;
        theirs.role == Role::Primary
            && has_restarted
            && self.followed_replica() == Some(replica)
            && ours.replid != theirs.replid
            && ours.offset >= theirs.second_offset
    }

    /// Whether the primary answers, and follows one of its replicas that cannot lead.
    pub(super) fn is_stranded(self) -> bool {
        let Some(successor) = self.followed_replica() else { return false };
        let primary = self.primary();
        let answers = self.links.of(self.id).is_open() && self.answers();
        let cannot_lead = self.cx.view.is_down(successor)
            || self.cx.view.reports(successor).role == Role::Replica
            || self.successor_lost_data(successor);
        answers && !primary.link_up && !primary.reports.hands_over && cannot_lead
    }

    /// Whether the primary is stranded, and fit to lead again in place of the `best` replica.
    ///
    /// A member of a commit quorum says itself whether it is fit, and fetches what it lacks. Any other server without a
    /// link since its start has only what it had saved. That is enough if the same is true of the replica. A server
    /// that has refused the role is asked again only if no replica is fit.
    pub fn can_be_reinstated(self, best: Option<InstanceId>) -> bool {
        let primary = self.primary();
        let is_fit = if primary.reports.quorum.is_member() {
            primary.reports.quorum.can_stand
        } else {
            primary.link_down_ms != NEVER_LINKED
                || best.is_some_and(|best| self.has_only_saved_data(best) && !breaks(Mutant::RestartedPrimaryIsUnfit))
        };

        let gives_way = primary.has_refused_role && best.is_some() && !breaks(Mutant::InsistsOnPrimary);

        self.is_stranded() && is_fit && !gives_way && !primary.reports.is_loading
    }

    /// Whether a replica has had no link since its start, and does not show a later history than the primary's.
    fn has_only_saved_data(self, replica: InstanceId) -> bool {
        let replica = self.cx.view.replica(replica);
        let replid = &self.primary().reports.replid;
        let is_later = replid.is_some() && replica.reports.second_replid == *replid;
        replica.link_down_ms == NEVER_LINKED && !is_later
    }
}
