//! A member as a replica: what it knows of its link, and what it acknowledges (rules 4, 5 and 10).

use super::campaign::Election;
use super::source::{Chain, Link, Situation};
use crate::api::{Action, HostPort, Now};
use crate::clocks::{FreshTime, RoundTime};
use crate::context::Context;
use crate::quorum::formats::record::Id;
use crate::quorum::formats::wire::{Holding, PeerRole, PeerState};
use crate::quorum::state::local::LocalVoter;
use crate::quorum::timers::Timer;
use repl::LinkState;
use repl::mutants::{Mutant, breaks};

/// What was said in the handshake of one attempt.
#[derive(Clone, Copy, Debug)]
struct Handshake {
    attempt: u64,
    /// The id and the offer to vote with which this server has introduced itself.
    offer: (Id, bool),
    /// The primary's answer: `None` until it arrives, `Some(None)` from another product, and otherwise the primary's state.
    source: Option<Option<PeerState>>,
}

/// A follower's view of its link to the primary, and its last acknowledgement.
#[derive(Debug, Default)]
pub struct Follower {
    handshake: Option<Handshake>,
    /// The last acknowledgement: the link attempt that it belongs to, and its content.
    acknowledged: Option<(u64, Holding)>,
    /// The latest epoch whose primary the server has followed, or has been told to leave.
    last_followed: Option<u64>,
    /// The epoch and the commit offset of the last probe.
    commit: (u64, u64),
    /// The data may end in writes of this server that never commit.
    is_deposed: bool,
    /// The last address that the protocol, rather than an operator, has made this server follow.
    followed_address: Option<HostPort>,
    /// The last address at which the link has reached a primary, since the operator last chose a source.
    led_from: Option<HostPort>,
    /// Since when each probe has found this voter linked to a replica.
    chained_ms: Option<FreshTime>,
}

fn offer(state: &PeerState) -> (Id, bool) {
    (state.id, state.votes)
}

impl Follower {
    /// The state of a server that has just stopped being the primary.
    pub fn deposed() -> Self {
        Self { is_deposed: true, ..Self::default() }
    }

    /// Whether the server is a former primary that has not followed anybody yet, and so serves no data.
    #[inline]
    pub fn is_deposed(&self) -> bool {
        self.is_deposed
    }

    /// Notes that a primary's stream is arriving.
    pub fn note_link(&mut self) {
        self.is_deposed = false;
    }

    fn present(&self, cx: &Context) -> Option<Handshake> {
        self.handshake.filter(|handshake| handshake.attempt == cx.node.attempt())
    }

    pub fn introduced(&mut self, state: &PeerState, cx: &Context) {
        self.handshake = Some(Handshake { attempt: cx.node.attempt(), offer: offer(state), source: None });
    }

    pub fn answered(&mut self, source: Option<PeerState>, cx: &Context) {
        if source.is_some_and(|source| source.role == PeerRole::Primary) {
            self.led_from = cx.node.primary().cloned();
        }
        if let Some(handshake) = &mut self.handshake {
            handshake.source = Some(source);
        }
    }

    /// The state of the member that the link has reached.
    fn source(&self, cx: &Context) -> Option<PeerState> {
        self.present(cx)?.source?
    }

    /// Whether the link has reached a member that is not the primary.
    pub fn follows_replica(&self, cx: &Context) -> bool {
        cx.node.is_linked() && self.source(cx).is_some_and(|source| source.role != PeerRole::Primary)
    }

    /// Whether the primary is another product, which passes records on without keeping their rules.
    pub fn follows_stranger(&self, cx: &Context) -> bool {
        self.present(cx).is_some_and(|handshake| handshake.source == Some(None))
    }

    /// Whether this server's ID or its offer to vote has changed since it introduced itself to the primary.
    pub fn is_misknown(&self, state: &PeerState, cx: &Context) -> bool {
        cx.node.is_linked() && self.present(cx).is_some_and(|at| at.offer != offer(state)) && !self.follows_stranger(cx)
    }

    /// Whether the protocol has chosen the present source, and no operator.
    pub fn has_found_source(&self, cx: &Context) -> bool {
        self.followed_address.is_some() && cx.node.primary() == self.followed_address.as_ref()
    }

    /// Describes this server for [`whom_to_follow`](super::source::whom_to_follow).
    pub fn situation(&self, now: Now, election: &Election, local: &LocalVoter, cx: &Context) -> Situation {
        let source = cx.node.primary().cloned();
        let is_chained_too_long = self.is_chained_voter(local, cx)
            && self.chained_ms.is_some_and(|since_ms| now.fresh() - since_ms >= Timer::Chained.ms());
        Situation {
            is_replica: cx.node.is_replica(),
            is_listed: local.is_listed(),
            is_standby: local.is_standby(),
            is_candidate: election.is_candidate(),
            ordered_in: election.ordered_in(),
            last_followed: self.last_followed,
            has_found_source: self.has_found_source(cx),
            source,
            source_id: self.source(cx).map(|state| state.id),
            link: self.link(now.round(), local, cx),
            gets_data: cx.node.link().is_some_and(|link| link.is_up() || link.receiving().is_some()),
            chain: self.chain(local, cx),
            is_chained_too_long,
        }
    }

    fn link(&self, round: RoundTime, local: &LocalVoter, cx: &Context) -> Link {
        let Some(link) = cx.node.link() else { return Link::Unknown };
        match (link.state(), self.source(cx)) {
            (LinkState::Receiving { .. }, _) if cx.node.lineage().is_missing() => Link::Building,
            (LinkState::Connecting | LinkState::Handshake { .. }, _)
                if round - RoundTime::from_ms(link.heard_ms()) < Timer::YoungHandshake.ms() =>
            {
                Link::Young
            }
            (LinkState::Up | LinkState::Announced { .. } | LinkState::Receiving { .. }, Some(source))
                if source.role == PeerRole::Primary =>
            {
                let data_epoch = local.affiliation.record().map_or(0, |record| record.epoch);
                Link::ToPrimary(source.promised.max(data_epoch))
            }
            (LinkState::Up, Some(_)) => Link::ToReplica,
            (_, Some(_) | None) => Link::Unknown,
        }
    }

    fn chain(&self, local: &LocalVoter, cx: &Context) -> Chain {
        // In a cluster, operators do not chain replicas. A chain there is left over from a winner that was replaced before the bus heard of
        // it. The same holds with seeds, which replace `replicaof`, and behind a source that was the primary when the server came to it.
        let has_former_primary =
            self.led_from.as_ref() == cx.node.primary() && !breaks(Mutant::QuorumStaysBehindOldPrimary);
        let is_left_over = cx.node.is_clustered() || local.addresses.has_seeds() || has_former_primary;
        // Rule 39: the primary can spread its voters only over the spares that are connected to it. Rule 46 needs them too.
        let has_sites = local.affiliation.record().is_some_and(|record| record.sites.is_some());
        if local.is_listed() || is_left_over {
            Chain::Leaves
        } else if !cx.settings.quorum.votes {
            Chain::Stays
        } else if has_sites || !local.place.zone().is_empty() {
            Chain::Leaves
        } else {
            Chain::StaysUntilNeeded
        }
    }

    fn is_chained_voter(&self, local: &LocalVoter, cx: &Context) -> bool {
        local.is_listed() && self.follows_replica(cx)
    }

    /// The operator chooses the server's source, which may be a replica.
    pub fn note_operator_choice(&mut self) {
        self.led_from = None;
    }

    /// The cluster bus chooses the server's source. Its news may be older than the group's, so a poll may lead back.
    pub fn note_bus_choice(&mut self) {
        if !breaks(Mutant::QuorumStaysWhereBusSays) {
            self.last_followed = None;
        }
    }

    pub fn note_followed_address(&mut self, address: HostPort) {
        self.followed_address = Some(address);
        self.chained_ms = None;
    }

    /// Times how long this voter has been behind a replica (rule 25). Call it for each probe.
    pub fn time_chain(&mut self, now_ms: FreshTime, local: &LocalVoter, cx: &Context) {
        self.chained_ms = self.is_chained_voter(local, cx).then(|| self.chained_ms.unwrap_or(now_ms));
    }

    pub fn note_followed(&mut self, epoch: u64) {
        // Epochs count from 1, but a message may name 0.
        if epoch > 0 {
            self.last_followed = self.last_followed.max(Some(epoch));
        }
    }

    /// Forgets the epochs of a group that has ended. The next group counts from 1 again.
    pub fn forget_epochs(&mut self) {
        self.last_followed = None;
        self.commit = (0, 0);
    }

    pub fn note_commit(&mut self, epoch: u64, commit: u64) {
        self.commit = (epoch, commit);
    }

    /// What the primary of this epoch is known to have committed.
    pub fn commit_in(&self, epoch: u64) -> u64 {
        if self.commit.0 == epoch { self.commit.1 } else { 0 }
    }

    /// Sends an unsolicited acknowledgement if `holding` has changed. While `holding` is `None`, acknowledgements name no epoch.
    #[inline]
    pub fn acknowledge(&mut self, holding: Option<Holding>, local: &LocalVoter, cx: &mut Context) {
        let is_known = self.present(cx).is_some_and(|handshake| handshake.offer.0 == local.id());
        let new = holding.filter(|_| is_known).map(|holding| (cx.node.attempt(), holding));
        if std::mem::replace(&mut self.acknowledged, new) != new && new.is_some() {
            cx.push(Action::Replication(repl::Action::Acknowledge));
        }
    }

    /// The content of this server's next acknowledgement, and the epoch that it is for.
    pub fn acknowledgement(&self, local: &LocalVoter, cx: &Context) -> Option<(Holding, u64)> {
        let (_, holding) = self.acknowledged.filter(|(attempt, _)| *attempt == cx.node.attempt())?;
        let data_epoch = local.affiliation.last_record().map(|record| record.epoch)?;
        if breaks(Mutant::QuorumAcksOldEpoch) {
            return Some((holding, data_epoch));
        }
        Some((holding, local.identity.highest_epoch()))
    }
}
