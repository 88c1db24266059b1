//! Servers in a commit quorum (`quorum-voters`). They elect their primary themselves, in epochs of their own, and
//! this file reads the outcome from their reports. `failover/adoption.rs` acts on it.

use crate::formats::info::Role;
use crate::formats::quorum::QuorumState;
use crate::judgement::Watched;
use crate::view::View;
use crate::view::instance::{InstanceId, Membership};

/// A PING without a good answer for this long may mean that the members are electing.
const SUSPICION_MS: u64 = 200;

/// Whether a server stands for election in its commit quorum. `SLAVEOF` would end its candidacy.
pub(crate) fn is_candidate(view: &View, server: InstanceId) -> bool {
    view.quorum_of(server).state == QuorumState::Candidate
}

impl<'a> Watched<'a> {
    /// The name of the primary's commit quorum, and the last of its epochs in which the primary was seen to lead.
    fn commit_quorum(self) -> Option<(&'a str, u64)> {
        match &self.primary().membership {
            Membership::Member(name, epoch) => Some((name, *epoch)),
            Membership::Outside => None,
            Membership::Unknown => {
                let reports = self.replicas().map(|replica| self.cx.view.quorum_of(replica));
                let name = reports.filter(|quorum| quorum.is_member()).find_map(|quorum| quorum.group.as_deref())?;
                Some((name, 0))
            }
        }
    }

    pub fn has_commit_quorum(self) -> bool {
        self.commit_quorum().is_some()
    }

    /// The replicas that are in their primary's commit quorum.
    pub fn members(self) -> impl Iterator<Item = InstanceId> + use<'a> {
        let name = self.commit_quorum().map(|(name, _)| name);
        self.replicas().filter(move |replica| {
            let quorum = self.cx.view.quorum_of(*replica);
            name.is_some() && quorum.is_member() && quorum.group.as_deref() == name
        })
    }

    /// Whether a member that is up has a record of a later epoch than this one.
    fn has_epoch_after(self, epoch: u64) -> bool {
        let view = &self.cx.view;
        self.members().any(|member| !view.is_down(member) && view.quorum_of(member).epoch > epoch)
    }

    /// The member that was elected after the watched primary, unless another was elected since. It may not commit yet.
    pub fn elected(self) -> Option<InstanceId> {
        let (_, led) = self.commit_quorum()?;
        let view = &self.cx.view;
        // A primary at a new address must first answer or fail, since its epoch may be the latest.
        if self.primary().reports.at().is_none() && !view.is_down(self.id) {
            return None;
        }

        self.members().find(|member| {
            let epoch = view.quorum_of(*member).epoch;
            view.reports(*member).role == Role::Primary
                && epoch > led
                && self.is_responsive(*member)
                && !self.has_epoch_after(epoch)
        })
    }

    /// The elected member, once it commits.
    pub fn winner(self) -> Option<InstanceId> {
        self.elected().filter(|member| self.cx.view.quorum_of(*member).state == QuorumState::Leading)
    }

    /// Whether the members have elected a later primary, so that no server may be pointed at the watched one.
    pub fn is_superseded(self) -> bool {
        self.commit_quorum().is_some_and(|(_, led)| self.has_epoch_after(led))
    }

    /// The same for the replica that a failover has promoted.
    pub fn is_promoted_superseded(self, promoted: InstanceId) -> bool {
        let quorum = self.cx.view.quorum_of(promoted);
        quorum.is_member() && self.has_epoch_after(quorum.epoch)
    }

    /// Whether the members may be electing a new primary, long before `down-after-milliseconds` is over.
    pub fn may_be_electing(self) -> bool {
        let link = self.links.of(self.id);
        link.disconnected()
            || link.pings().pending_since().is_some_and(|since| self.cx.now >= since + SUSPICION_MS)
            || !matches!(self.primary().reports.quorum.state, QuorumState::Leading | QuorumState::Closing)
    }
}
