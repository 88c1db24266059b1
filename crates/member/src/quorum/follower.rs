//! A member as a replica: whose stream it takes, and what it acknowledges (rules 4, 5 and 10).

use super::local::LocalVoter;
use super::record::Id;
use super::timers::Timer;
use super::wire::{Holding, PeerRole, PeerState};
use crate::api::{Action, HostPort};
use crate::clocks::{FreshTime, RoundTime};
use crate::context::Context;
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
    followed_epoch: u64,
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

    /// The ID of the member that the link has reached.
    pub fn source_id(&self, cx: &Context) -> Option<Id> {
        Some(self.present(cx)?.source??.id)
    }

    /// Whether the link has reached a member that is not the primary.
    pub fn follows_replica(&self, cx: &Context) -> bool {
        let source = self.present(cx).and_then(|handshake| handshake.source.flatten());
        cx.node.is_linked() && source.is_some_and(|source| source.role != PeerRole::Primary)
    }

    /// Whether the primary is another product, which passes records on without keeping their rules.
    pub fn follows_stranger(&self, cx: &Context) -> bool {
        self.present(cx).is_some_and(|handshake| handshake.source == Some(None))
    }

    /// Whether this server's ID or its offer to vote has changed since it introduced itself to the primary.
    pub fn is_misknown(&self, state: &PeerState, cx: &Context) -> bool {
        cx.node.is_linked() && self.present(cx).is_some_and(|at| at.offer != offer(state)) && !self.follows_stranger(cx)
    }

    /// The server keeps its replication link when it hears of a primary of the returned epoch or an earlier one.
    /// A server that `is_needed` as a voter leaves a chain of replicas to follow the primary directly.
    pub fn followed_epoch(&self, round: RoundTime, is_needed: bool, local: &LocalVoter, cx: &Context) -> u64 {
        let source = self.present(cx).and_then(|handshake| handshake.source.flatten());
        let data_epoch = local.affiliation.record().map_or(0, |record| record.epoch);
        // In a cluster, operators do not chain replicas. A chain there is left over from a winner that was replaced before the bus heard of
        // it.
        // The same holds with seeds, which replace `replicaof`, and behind a source that was the primary when the server came to it.
        let has_former_primary =
            self.led_from.as_ref() == cx.node.primary() && !breaks(Mutant::QuorumStaysBehindOldPrimary);
        let finds_own_source = cx.node.is_clustered() || local.addresses.has_seeds() || has_former_primary;
        // Rule 39: the primary can spread its voters only over the spares that are connected to it. Rule 46 needs them too.
        let has_sites = local.affiliation.record().is_some_and(|record| record.sites.is_some());
        let is_needed = is_needed || !local.place.zone().is_empty() || has_sites;
        let may_be_chained = !(local.is_listed() || is_needed && cx.settings.quorum.votes || finds_own_source);
        let by_link = match (cx.node.link().map(|link| (link.state(), link.heard_ms())), source) {
            // Keep the link: the old data is already dropped, and building the new data does not need the source to stay reachable.
            (Some((LinkState::Receiving { .. }, _)), _) if cx.node.lineage().is_missing() => u64::MAX,
            (Some((LinkState::Connecting | LinkState::Handshake { .. }, at_ms)), _)
                if round - RoundTime::from_ms(at_ms) < Timer::YoungHandshake.ms() && self.followed_epoch == 0 =>
            {
                u64::MAX
            }
            (Some((LinkState::Up | LinkState::Announced { .. } | LinkState::Receiving { .. }, _)), Some(source)) => {
                match source.role {
                    PeerRole::Primary => source.promised.max(data_epoch),
                    // The operator has chained a server that does not vote.
                    PeerRole::Follower | PeerRole::Candidate | PeerRole::Closed
                        if may_be_chained && cx.node.is_linked() =>
                    {
                        u64::MAX
                    }
                    PeerRole::Follower | PeerRole::Candidate | PeerRole::Closed => 0,
                }
            }
            (Some(_) | None, _) => 0,
        };
        self.followed_epoch.max(by_link)
    }

    /// The operator chooses the server's source, which may be a replica.
    pub fn note_operator_choice(&mut self) {
        self.led_from = None;
    }

    pub fn note_followed_address(&mut self, address: HostPort) {
        self.followed_address = Some(address);
        self.chained_ms = None;
    }

    /// Called for a probe from the primary of the epoch that the server already follows. Returns whether the replication link leads
    /// somewhere else. That happens if the primary has a new address, or if a host name or an operator has pointed this voter at a replica
    /// (rule 25).
    pub fn check_link_misleads(
        &mut self,
        now_ms: FreshTime,
        primary: &HostPort,
        local: &LocalVoter,
        cx: &Context,
    ) -> bool {
        let is_chained = local.is_listed() && self.follows_replica(cx);
        self.chained_ms = is_chained.then(|| self.chained_ms.unwrap_or(now_ms));
        let has_source = cx.node.is_linked() || cx.node.link().and_then(repl::Link::receiving).is_some();
        let has_old_address =
            self.followed_address.as_ref().is_some_and(|old| cx.node.primary() == Some(old) && old != primary);
        has_old_address && !has_source
            || self.chained_ms.is_some_and(|since_ms| now_ms - since_ms >= Timer::Chained.ms())
    }

    pub fn note_followed(&mut self, epoch: u64) {
        self.followed_epoch = self.followed_epoch.max(epoch);
    }

    /// Forgets the epochs of a group that has ended. The next group counts from 1 again.
    pub fn forget_epochs(&mut self) {
        self.followed_epoch = 0;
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
