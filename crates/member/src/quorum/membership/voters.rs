//! The replicas that could vote, and how a primary changes the list of voters (rules 12, 13, 39, 46 and 61).

use super::calls;
use super::removal::RemovalError;
use super::shortfall::Shortfall;
use super::spread::{Placement, Spread, rank};
use crate::api::{HostPort, Now};
use crate::clocks::FreshTime;
use crate::context::Context;
use crate::quorum::commit::leader::Leader;
use crate::quorum::formats::record::{Id, Record, VOTERS_MAX, Voter, is_address};
use crate::quorum::formats::sites::Resident;
use crate::quorum::formats::wire::{PeerState, Request};
use crate::quorum::state::local::LocalVoter;
use crate::quorum::state::peers::Call;
use crate::quorum::state::roster::Standing;
use crate::quorum::timers::Timer;
use repl::mutants::{Mutant, breaks};
use repl::{Node, Progress, ReplicaId, ReplicaState};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// A reason to remove a voter (rule 12).
#[derive(Clone, Copy, Debug)]
enum Removal {
    OutsideCluster,
    Replaced,
    Silent,
    Stalled,
    Resigned,
    CannotStore,
    SurplusAndDown,
    Leaving,
    Surplus,
}

impl Removal {
    /// The most urgent first.
    const ALL: [Self; 9] = [
        Self::OutsideCluster,
        Self::Replaced,
        Self::Silent,
        Self::Resigned,
        Self::SurplusAndDown,
        Self::CannotStore,
        Self::Stalled,
        Self::Leaving,
        Self::Surplus,
    ];

    fn words(self) -> &'static str {
        match self {
            Self::OutsideCluster => "it is no node of this shard",
            Self::Replaced => "its address has a new id",
            Self::Silent => "it has been silent for repl-timeout",
            Self::Stalled => "it has made no progress for repl-timeout",
            Self::Resigned => "it no longer offers to vote",
            Self::SurplusAndDown => "the list is too long, and it is down",
            Self::CannotStore => "it cannot store writes",
            Self::Leaving => "it is about to stop",
            Self::Surplus => "the list is too long",
        }
    }
}

fn is_reached(call: Call) -> bool {
    call == Call::Reached
}

fn may_answer(call: Call) -> bool {
    !matches!(call, Call::Missed(_))
}

#[derive(Debug)]
struct Introduced {
    state: PeerState,
    /// The IP address at which the replica has reached this server.
    own_ip: String,
    /// This server's own ID at that time, if it was in a group. It takes a new one when it leaves.
    answered_as: Option<Id>,
    /// When the replica introduced itself, by [`Now::ms`].
    at_ms: i64,
    /// The same moment on the commit quorum's clock.
    since_ms: FreshTime,
    /// The replica has acknowledged as a member on this connection. After a full sync, it does so only once its append-only file has the
    /// data.
    has_acknowledged: bool,
}

/// The clients that have introduced themselves in a handshake, and have the right to vote.
#[derive(Debug, Default)]
pub struct Voters {
    introduced: BTreeMap<ReplicaId, Introduced>,
    /// The clients that offer to vote, but whose user lacks the permission.
    without_right: BTreeSet<ReplicaId>,
    /// When each server that is about to stop last sent `LEAVE`.
    leaving: BTreeMap<Id, FreshTime>,
    /// The last server that was refused for having a duplicate ID, and when.
    duplicate: Option<(HostPort, FreshTime)>,
    /// The commit offset at the last tick, which a spare must have reached. Under load a spare never has the current commit offset.
    mark: u64,
    /// The spare that is taking the place of a running voter, and since when.
    incoming: Option<(Id, FreshTime)>,
}

impl Voters {
    pub fn introduce(&mut self, now: Now, client: ReplicaId, state: PeerState, own_ip: &str, local: &LocalVoter) {
        self.without_right.remove(&client);
        // A server that has restarted is no longer stopping. A server that is still stopping will send `LEAVE` again.
        self.leaving.remove(&state.id);
        let (own_ip, at_ms, since_ms) = (own_ip.to_owned(), now.ms, now.fresh());
        let answered_as = local.affiliation.group().map(|_| local.id());
        self.introduced
            .insert(client, Introduced { state, own_ip, answered_as, at_ms, since_ms, has_acknowledged: false });
    }

    /// Rule 2: whether this server has answered the client's handshake as a member that it no longer is.
    pub fn has_left_since_handshake(&self, client: ReplicaId, local: &LocalVoter) -> bool {
        let answered_as = self.introduced.get(&client).and_then(|introduced| introduced.answered_as);
        answered_as.is_some_and(|id| id != local.id()) && !breaks(Mutant::QuorumSyncsAfterLeaving)
    }

    pub fn forget(&mut self, client: ReplicaId) {
        self.introduced.remove(&client);
        self.without_right.remove(&client);
    }

    pub fn clients(&self) -> impl Iterator<Item = ReplicaId> {
        self.introduced.keys().copied()
    }

    pub fn note_missing_right(&mut self, client: ReplicaId) {
        self.without_right.insert(client);
    }

    pub fn without_right(&self) -> impl Iterator<Item = ReplicaId> {
        self.without_right.iter().copied()
    }

    /// The addresses of the replicas that offer to vote, but whose user lacks the permission.
    pub fn addresses_without_right(&self, node: &Node) -> Vec<HostPort> {
        let contacts = self.without_right().filter_map(|client| node.replicas().contact(client));
        contacts.map(|contact| (contact.ip().to_owned(), contact.port)).filter(is_address).collect()
    }

    /// What a founding with `size` voters lacks, apart from time for the replicas to catch up.
    pub fn shortfall(&self, size: u8, local: &LocalVoter, node: &Node) -> Option<Shortfall> {
        let offers = self.replicas(node).filter(|(state, ..)| state.votes);
        let addresses: BTreeSet<HostPort> = offers.map(|(.., voter)| voter.address).collect();
        let (refusing, fit): (Vec<_>, Vec<_>) =
            addresses.into_iter().partition(|address| local.peers.denies_right(address));
        let without_right = self.addresses_without_right(node);
        let servers = usize::from(size).saturating_sub(1 + fit.len());
        (servers > 0).then_some(Shortfall { servers, without_right, refusing })
    }

    /// The replicas that are about to stop or have been removed, and so are no successors.
    pub fn leaving_addresses(&self, record: &Record, local: &LocalVoter, node: &Node) -> Vec<HostPort> {
        let is_leaving = |voter: &Voter| {
            self.leaving.contains_key(&voter.id)
                || record.has_removed(voter.id, &voter.address)
                || self.standing_of(voter.id, local, node).is_some_and(|standing| !standing.gets_data())
        };
        self.replicas(node).map(|(.., voter)| voter).filter(is_leaving).map(|voter| voter.address).collect()
    }

    /// The IDs of the replicas at this address. The link of a machine's former process may still be open.
    pub fn ids_at(&self, address: &HostPort, node: &Node) -> Vec<Id> {
        self.replicas(node).filter(|(.., voter)| voter.address == *address).map(|(state, ..)| state.id).collect()
    }

    /// Rule 38: whether a client with this ID is a machine that the operator has removed.
    pub fn is_removed(client: ReplicaId, id: Id, record: &Record, node: &Node) -> bool {
        if record.removed.is_empty() || breaks(Mutant::QuorumServesRemoved) {
            return false;
        }
        node.replicas()
            .contact(client)
            .is_some_and(|contact| record.has_removed(id, &(contact.ip().to_owned(), contact.port)))
    }

    /// Rule 61: whether a client with this ID gets no data, because the cluster does not know it. A listed voter gets
    /// data until its seat is gone, since the record that takes the seat may need its acknowledgement.
    pub fn is_outside_cluster(client: ReplicaId, id: Id, local: &LocalVoter, node: &Node) -> bool {
        let Some(contact) = node.replicas().contact(client) else { return false };
        local.affiliation.record().is_some_and(|record| !record.lists(id))
            && !local.roster.standing_of(contact).gets_data()
    }

    /// What a connected server is to the cluster.
    fn standing_of(&self, id: Id, local: &LocalVoter, node: &Node) -> Option<Standing> {
        Some(local.roster.standing_of(node.replicas().contact(self.replica_of(id)?)?))
    }

    /// Rules 38 and 61: a removed machine that still replicates from this server.
    pub fn removed_replica(&self, local: &LocalVoter, node: &Node) -> Option<ReplicaId> {
        let record = local.affiliation.record()?;
        let is_removed = |client: ReplicaId, id: Id| {
            Self::is_removed(client, id, record, node) || Self::is_outside_cluster(client, id, local, node)
        };

        let mut replicas = self.introduced.iter().filter(|(client, _)| node.replicas().get(**client).is_some());
        replicas.find(|(client, replica)| is_removed(**client, replica.state.id)).map(|(client, _)| *client)
    }

    /// Rule 38: the primary's record without a voter that the operator removes.
    pub fn record_without(
        &self,
        now_ms: FreshTime,
        voter: &Voter,
        leader: &Leader,
        local: &LocalVoter,
        cx: &Context,
    ) -> Result<Record, RemovalError> {
        let review = self.review(now_ms, self.mark, is_reached, leader, local, cx);
        let rest = review.without(voter).ok_or(RemovalError::NoMajority)?;
        if rest.has_majority(|id| review.has_just_answered(id)) { Ok(rest) } else { Err(RemovalError::Busy) }
    }

    /// Rule 33: notes that a server is about to stop. Returns whether that server should wait, because the list of voters is changing or
    /// can do without it.
    pub fn note_leaving(
        &mut self,
        now_ms: FreshTime,
        id: Id,
        leader: &Leader,
        local: &LocalVoter,
        cx: &Context,
    ) -> bool {
        let record = local.affiliation.record().expect("a primary has its record");
        if !record.lists(id) && !self.leaving.contains_key(&id) {
            return false;
        }
        self.leaving.insert(id, now_ms);
        if !leader.serves() || leader.is_founding() || record.is_closing() {
            return false;
        }
        // A spare need not have reached `self.mark`, a commit offset that may be only a moment old.
        // A spare that is still acknowledging will reach it, and is worth the wait. So is one whose first call is open.
        let mut review = self.review(now_ms, 0, may_answer, leader, local, cx);
        review.offers.retain(|offer| match leader.acknowledged(offer.id) {
            _ if offer.id == local.id() => true,
            Some(last) => last.offset >= self.mark || now_ms - last.at_ms < Timer::VoterUp.ms(),
            None => false,
        });
        if !leader.is_settled() || review.add_voter().is_some() {
            return true;
        }
        record.voters.iter().any(|voter| voter.id == id && review.makes_room() && review.without(voter).is_some())
    }

    /// Rule 36: whether a client that introduces itself has the ID of this server, or of a replica that still answers at another address.
    pub fn check_duplicate(&mut self, now: Now, client: ReplicaId, id: Id, local: &LocalVoter, node: &Node) -> bool {
        let Some(contact) = node.replicas().contact(client) else { return false };
        let address = (contact.ip().to_owned(), contact.port);
        let is_twin = |(other, earlier): (&ReplicaId, &Introduced)| {
            let answers = |progress: &Progress| now.ms - progress.acknowledged_ms() < Timer::VoterUp.ms();
            earlier.state.id == id
                && node.replicas().get(*other).is_some_and(answers)
                && are_apart(node, client, *other)
        };
        let is_duplicate = id == local.id() || self.introduced.iter().any(is_twin);
        if is_duplicate && is_address(&address) {
            self.duplicate = Some((address, now.fresh()));
        } else {
            // The apparent duplicate was a single server that has moved, and its old connection is gone now.
            self.duplicate.take_if(|(refused, _)| *refused == address);
        }
        is_duplicate
    }

    /// Rule 36: finds the later of two replicas with the same voter ID.
    /// The later one was admitted while the earlier one was silent, and is returned once the earlier one answers again.
    pub fn later_twin(&self, node: &Node) -> Option<ReplicaId> {
        for (&client, later) in &self.introduced {
            for (&other, earlier) in self.introduced.range(..client).filter(|(_, at)| at.state.id == later.state.id) {
                // Ignore acknowledgements from just after the introduction: if one server has merely moved, its last one may still have
                // been on its way.
                let since_ms = later.at_ms.max(earlier.at_ms) + Timer::Late.ms();
                let answers = node.replicas().get(other).is_some_and(|progress| progress.acknowledged_ms() > since_ms);
                if answers && are_apart(node, client, other) {
                    return Some(client);
                }
            }
        }
        None
    }

    pub fn duplicate(&self, now_ms: FreshTime) -> Option<HostPort> {
        let recent = self.duplicate.as_ref().filter(|(_, at_ms)| now_ms - *at_ms < Timer::Duplicate.ms());
        recent.map(|(address, _)| address.clone())
    }

    /// A client acknowledges as a member. Returns its ID.
    #[inline]
    pub fn note_acknowledgement(&mut self, client: ReplicaId) -> Option<Id> {
        let replica = self.introduced.get_mut(&client)?;
        replica.has_acknowledged = true;
        Some(replica.state.id)
    }

    /// Whether a server has acknowledged on its newest connection.
    pub fn acknowledges(&self, id: Id) -> bool {
        self.replica_of(id).is_some_and(|client| self.introduced[&client].has_acknowledged)
    }

    pub fn id_of(&self, client: ReplicaId) -> Option<Id> {
        self.introduced.get(&client).map(|replica| replica.state.id)
    }

    /// The newest connection of a server. An older one may be dead.
    pub fn replica_of(&self, id: Id) -> Option<ReplicaId> {
        self.introduced.iter().rev().find(|(_, replica)| replica.state.id == id).map(|(client, _)| *client)
    }

    /// When a server introduced itself on its newest connection.
    pub fn introduced_ms(&self, id: Id) -> Option<FreshTime> {
        self.replica_of(id).map(|client| self.introduced[&client].since_ms)
    }

    pub fn is_connected(&self, id: Id) -> bool {
        self.replica_of(id).is_some()
    }

    /// Whether a server gets a full sync or the stream from this one, and has not fallen silent.
    pub fn is_linked(&self, now: Now, id: Id, node: &Node) -> bool {
        let replica = self.replica_of(id).and_then(|client| node.replicas().get(client));
        replica.is_some_and(|replica| !replica.is_online() || now.ms - replica.heard_ms() < Timer::VoterUp.ms())
    }

    /// The members that follow this server directly, each with its site, the oldest connection first.
    pub fn residents(&self, node: &Node) -> Vec<Resident> {
        let site_of = |id| Some(node.replicas().contact(self.replica_of(id)?)?.site().to_owned());
        let resident = |(.., server): (_, _, Voter)| Some(Resident { site: site_of(server.id)?, server });
        let mut all: Vec<Resident> = self.replicas(node).filter_map(resident).collect();
        all.reverse();
        all
    }

    /// Rule 42: tells the node which clients are standbys. A standby serves others as it is, since it has only committed data. The
    /// candidate that has this server's promise needs all data.
    pub fn mark_standbys(&self, local: &LocalVoter, leads: bool, node: &mut Node) {
        let has_uncommitted = local.affiliation.record().is_some() && (leads || !local.is_standby_by_record());
        for (&client, Introduced { state, .. }) in &self.introduced {
            let Some(contact) = node.replicas().contact(client) else { continue };
            let is_candidate = local.identity.candidate() == Some(state.id);
            let is_standby = has_uncommitted && !is_candidate && local.takes_for_standby(state.id, contact.site());
            node.set_standby(client, is_standby);
        }
    }

    /// Whether a server has said that it is about to stop.
    pub fn is_leaving(&self, id: Id) -> bool {
        self.leaving.contains_key(&id)
    }

    /// A replica's priority, by its last acknowledgement or else by its introduction.
    pub fn priority_of(&self, id: Id, node: &Node) -> Option<u32> {
        let client = self.replica_of(id)?;
        let replica = &self.introduced[&client];
        Some(if replica.has_acknowledged {
            node.replicas().contact(client)?.priority()
        } else {
            replica.state.priority
        })
    }

    /// Where a server is. Only a server's link tells that, so the zone of a voter that is down is unknown.
    fn placement<'a>(&self, id: Id, local: &'a LocalVoter, cx: &'a Context) -> Option<Placement<'a>> {
        let (zone, priority) = if id == local.id() {
            (local.place.zone(), cx.settings.quorum.priority)
        } else {
            (cx.node.replicas().contact(self.replica_of(id)?)?.zone.as_str(), self.priority_of(id, &cx.node)?)
        };
        Some(Placement { id, zone, priority })
    }

    /// How these voters are spread over the zones.
    pub fn spread<'a, 'v>(
        &self,
        voters: impl IntoIterator<Item = &'v Voter>,
        local: &'a LocalVoter,
        cx: &'a Context,
    ) -> Spread<'a> {
        Spread::new(local.id(), voters.into_iter().filter_map(|voter| self.placement(voter.id, local, cx)).collect())
    }

    /// Rule 39: the offer to add to `listed`. It is the first of those whose zone has the fewest voters.
    fn best_offer<'v>(
        &self,
        offers: impl Iterator<Item = &'v Voter>,
        listed: &[Voter],
        local: &LocalVoter,
        cx: &Context,
    ) -> Option<&'v Voter> {
        let spread = self.spread(listed.iter().filter(|_| !breaks(Mutant::QuorumIgnoresZones)), local, cx);
        let unlisted = offers.filter(|offer| listed.iter().all(|voter| voter.id != offer.id));
        unlisted.min_by_key(|offer| self.placement(offer.id, local, cx).map(|place| spread.crowding(place.zone)))
    }

    /// The replicas that have introduced themselves, the newest first: an older connection of the same server may be dead.
    fn replicas<'a>(&'a self, node: &'a Node) -> impl Iterator<Item = (&'a PeerState, &'a Progress, Voter)> {
        self.introduced.iter().rev().filter_map(|(client, Introduced { state, .. })| {
            let (progress, contact) = (node.replicas().get(*client)?, node.replicas().contact(*client)?);
            let voter = Voter { id: state.id, address: (contact.ip().to_owned(), contact.port) };
            is_address(&voter.address).then_some((state, progress, voter))
        })
    }

    /// Whether a listed voter is getting or loading a full sync.
    pub fn is_copying(&self, record: &Record, node: &Node) -> bool {
        self.replicas(node)
            .any(|(state, progress, _)| record.lists(state.id) && progress.state() != ReplicaState::Streaming)
    }

    /// This server's ID and address, for the list of voters.
    pub fn own_voter(&self, local: &LocalVoter) -> Option<Voter> {
        let is_loopback = |ip: &&String| ip.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
        let seen = self.introduced.values().map(|replica| &replica.own_ip).min_by_key(is_loopback);
        let address = local.address().or(seen.map(|ip| (ip.clone(), local.addresses.announced().1)));
        Some(Voter { id: local.id(), address: address.filter(is_address)? })
    }

    /// The replicas that offer to vote and are `ready`, each once, the best priority first.
    fn offers(&self, local: &LocalVoter, node: &Node, ready: impl Fn(Id, &Progress) -> bool) -> Vec<Voter> {
        let mut offers: Vec<(u32, Voter)> = Vec::new();
        let mut seen: Vec<Voter> = Vec::new();
        for (state, progress, voter) in self.replicas(node) {
            // A replaced machine may still announce the name of its successor, and must not hide it.
            let has_address = local.peers.is_at(voter.id, &voter.address) && !breaks(Mutant::QuorumAddsUnreached);
            let is_hidden = |old: &Voter| old.address == voter.address && !has_address;
            let is_new = voter.id != local.id() && !seen.iter().any(|old| old.id == voter.id || is_hidden(old));
            let is_removed =
                local.affiliation.record().is_some_and(|record| record.has_removed(voter.id, &voter.address));
            let contact = self.replica_of(voter.id).and_then(|client| node.replicas().contact(client));
            let is_standby = contact.is_some_and(|contact| local.takes_for_standby(voter.id, contact.site()));
            let offers_to_vote = state.votes && !is_standby && (!is_removed || breaks(Mutant::QuorumServesRemoved));
            let is_known = self.standing_of(voter.id, local, node) == Some(Standing::Good);
            if is_new
                && is_known
                && offers_to_vote
                && progress.state() == ReplicaState::Streaming
                && ready(voter.id, progress)
            {
                offers.push((rank(self.priority_of(voter.id, node).unwrap_or(state.priority)), voter.clone()));
            }
            seen.push(voter);
        }
        offers.reverse();
        offers.sort_by_key(|(rank, _)| *rank);
        offers.into_iter().map(|(_, voter)| voter).collect()
    }

    /// The servers that have introduced themselves, and vote or could, whether or not they have caught up.
    pub fn willing(&self, local: &LocalVoter, node: &Node) -> Vec<Voter> {
        let record = local.affiliation.record();
        let willing = |(&client, Introduced { state, .. }): (&ReplicaId, &Introduced)| {
            let contact = node.replicas().contact(client).filter(|_| self.replica_of(state.id) == Some(client))?;
            let server = Voter { id: state.id, address: (contact.ip().to_owned(), contact.port) };
            let is_barred = local.takes_for_standby(state.id, contact.site())
                || record.is_some_and(|record| record.has_removed(state.id, &server.address));
            let votes = state.votes && !is_barred || record.is_some_and(|record| record.lists(state.id));
            (votes && is_address(&server.address)).then_some(server)
        };
        self.introduced.iter().filter_map(willing).collect()
    }

    /// The first list of a group with `size` voters. The error is the number of replicas that are ready so far.
    pub fn first_list(&self, now: Now, size: u8, local: &LocalVoter, cx: &Context) -> Result<Vec<Voter>, usize> {
        let is_ready = |_, replica: &Progress| replica.has_all(0) && replica.lag_ms(now.ms) <= Timer::CaughtUp.ms();
        let call = |offer: &Voter| calls::outcome(now.fresh(), offer, self, local);
        let mut offers = self.offers(local, &cx.node, is_ready);
        offers.retain(|offer| may_answer(call(offer)));
        let mut list = vec![self.own_voter(local).ok_or(offers.len())?];
        while list.len() < size.into() {
            // The list waits for an open call, so that the order of the answers does not beat zones and priorities.
            let best = self.best_offer(offers.iter(), &list, local, cx).filter(|offer| is_reached(call(offer)));
            list.push(best.ok_or(offers.len())?.clone());
        }
        Ok(list)
    }

    /// The next record of a primary that is to have `size` voters, and the reason for it. Call it with each tick.
    pub fn next_record(
        &mut self,
        now: Now,
        size: u8,
        leader: &Leader,
        local: &mut LocalVoter,
        cx: &mut Context,
    ) -> Option<(Record, String)> {
        let record = local.affiliation.record()?;
        self.incoming.take_if(|(_, since_ms)| now.fresh() - *since_ms >= Timer::VoterUp.ms());
        self.leaving.retain(|_, at_ms| now.fresh() - *at_ms < Timer::Leaving.ms());
        let commit = leader.commit().unwrap_or(0);
        let mut mark = std::mem::replace(&mut self.mark, commit).min(commit);
        if local.place.site() != local.active_site() {
            // The spares are far away, so under load they never have the commit offset of the last tick.
            mark = mark.min(leader.holders.commit_before(now.fresh(), Timer::Distant));
        }
        if record.voters.is_empty() {
            // The list of voters is empty, as after `FORCE`, so build the first list.
            let voters = self.first_list(now, size.max(record.size), local, cx).ok()?;
            return Some((Record { voters, ..record.clone() }, "enough replicas have caught up".into()));
        }
        if !leader.may_change_list() || record.is_closing() {
            return None;
        }
        if size != record.size {
            return Some((Record { size, ..record.clone() }, format!("quorum-voters is now {size}")));
        }
        let review = self.review(now.fresh(), mark, is_reached, leader, local, cx);
        let change = review.change_address().or_else(|| review.remove_voter()).or_else(|| review.add_voter());
        if change.is_some() {
            return change;
        }
        let swaps = review.swaps();
        self.begin_swap(now.fresh(), swaps, local, cx)
    }

    /// Rule 39: begins the first of these swaps whose spare answers this server. A spare that no probe can reach would weaken the list.
    fn begin_swap(
        &mut self,
        now_ms: FreshTime,
        swaps: Vec<Swap>,
        local: &mut LocalVoter,
        cx: &mut Context,
    ) -> Option<(Record, String)> {
        for Swap { spare, record, why } in swaps {
            let state = local.peers.live_state_since(now_ms + -Timer::Survey.ms(), &spare.address);
            if spare.id == local.id() || state.is_some_and(|state| state.id == spare.id) {
                self.incoming = Some((spare.id, now_ms));
                return Some((record, why));
            }
            if !local.peers.awaits(&spare.address, |request| *request == Request::Status) {
                local.peers.ask(now_ms, cx, &spare.address, Request::Status);
            }
        }
        None
    }

    /// Begins a review of the list of voters. A spare is ready if it has acknowledged `mark`, and the call to it `counts`.
    fn review<'a>(
        &'a self,
        now_ms: FreshTime,
        mark: u64,
        counts: fn(Call) -> bool,
        leader: &'a Leader,
        local: &'a LocalVoter,
        cx: &'a Context,
    ) -> Review<'a> {
        let record = local.affiliation.record().expect("a primary has its record");
        let can_store = |id| leader.storage.failing_since(id).is_none();
        let has_mark =
            |id, _: &Progress| can_store(id) && leader.acknowledged(id).is_some_and(|last| last.offset >= mark);
        let offers_to_vote = cx.settings.quorum.votes && can_store(local.id()) && !local.is_standby_by_record();
        let own_offer = self.own_voter(local).filter(|_| offers_to_vote || local.is_listed());
        let mut offers: Vec<Voter> = own_offer.into_iter().chain(self.offers(local, &cx.node, has_mark)).collect();
        offers.retain(|offer| record.lists(offer.id) || counts(calls::outcome(now_ms, offer, self, local)));
        Review { now_ms, record, offers, voters: self, leader, local, cx }
    }
}

/// The first of the two records by which a spare replaces a running voter. Rule 12 appends the second.
struct Swap {
    spare: Voter,
    record: Record,
    why: String,
}

/// A primary's review of its list of voters. Each proposed change touches one voter, so that any two successive majorities overlap (rule
/// 12).
struct Review<'a> {
    now_ms: FreshTime,
    record: &'a Record,
    /// The servers that offer to vote and have caught up, the best first.
    offers: Vec<Voter>,
    voters: &'a Voters,
    leader: &'a Leader,
    local: &'a LocalVoter,
    cx: &'a Context,
}

impl Review<'_> {
    fn with(&self, voters: Vec<Voter>) -> Record {
        Record { voters, ..self.record.clone() }
    }

    fn spare(&self) -> Option<&Voter> {
        let incoming = self.spares().find(|spare| self.is_incoming(spare.id));
        incoming.or_else(|| self.voters.best_offer(self.spares(), &self.record.voters, self.local, self.cx))
    }

    fn spares(&self) -> impl Iterator<Item = &Voter> {
        self.offers.iter().filter(|offer| !self.record.lists(offer.id) && !self.voters.is_leaving(offer.id))
    }

    fn is_incoming(&self, id: Id) -> bool {
        self.voters.incoming.is_some_and(|(incoming, _)| incoming == id)
    }

    fn is_full(&self) -> bool {
        self.record.voters.len() >= self.record.size.into()
    }

    fn is_too_long(&self) -> bool {
        self.record.voters.len() > self.record.size.into()
    }

    fn makes_room(&self) -> bool {
        self.is_too_long() || self.is_full() && self.spare().is_some()
    }

    /// A voter that has stopped counts as down as soon as its connection has closed. An incoming spare gets time for its first probe.
    fn is_up(&self, id: Id) -> bool {
        let is_connected = self.voters.is_connected(id) || breaks(Mutant::QuorumDropsRunningVoter);
        id == self.local.id() || is_connected && (self.leader.is_up(self.now_ms, id) || self.is_incoming(id))
    }

    /// A voter whose machine has just failed still counts as up, but has no recent answer.
    fn has_just_answered(&self, id: Id) -> bool {
        let answered_ms = self.leader.probes.answered_ms(id);
        id == self.local.id() || answered_ms.is_some_and(|at_ms| self.now_ms - at_ms < Timer::Late.ms())
    }

    /// Whether each voter is known to be either running or down. A voter whose machine has just failed still appears to be up.
    fn knows_who_runs(&self) -> bool {
        if breaks(Mutant::QuorumDropsRunningVoter) {
            return true;
        }
        let mut others = self.record.voters.iter().filter(|voter| voter.id != self.local.id());
        others.all(|voter| self.leader.has_answered_since_record(voter.id) || !self.is_up(voter.id))
    }

    /// The list without `voter`, if a majority of the remaining voters is up. At least two must remain: only `FORCE ALONE` makes a list of
    /// one.
    fn without(&self, voter: &Voter) -> Option<Record> {
        let rest = self.with(self.record.voters.iter().filter(|other| other.id != voter.id).cloned().collect());
        (rest.voters.len() >= 2 && rest.has_majority(|id| self.is_up(id))).then_some(rest)
    }

    fn change_address(&self) -> Option<(Record, String)> {
        let listed = &self.record.voters;
        let has_moved = |offer: &&Voter| listed.iter().any(|old| old.id == offer.id && old.address != offer.address);
        let moved = self.offers.iter().find(has_moved)?;
        let voters = listed.iter().map(|old| if old.id == moved.id { moved } else { old });
        Some((self.with(voters.cloned().collect()), format!("{moved} has a new address")))
    }

    fn remove_voter(&self) -> Option<(Record, String)> {
        let spread = self.voters.spread(&self.record.voters, self.local, self.cx);
        let mut candidates: Vec<&Voter> = self.record.voters.iter().rev().collect();
        candidates.sort_by_key(|voter| {
            let is_in_the_way = self.seeks_successor() && !self.may_lead(voter);
            Reverse((self.record.is_outside(voter), is_in_the_way, spread.dispensability(voter.id)))
        });
        for removal in Removal::ALL {
            for &voter in &candidates {
                if !self.applies(removal, voter) {
                    continue;
                }
                let Some(mut rest) = self.without(voter) else { continue };
                if breaks(Mutant::QuorumSwapsVoter) && !self.is_too_long() {
                    rest.voters.extend(self.spare().cloned());
                }
                return Some((rest, format!("{voter} is removed, since {}", removal.words())));
            }
        }
        None
    }

    /// Whether this reason for removal applies. Rule 61 aside, the list must be too long or a spare must be ready.
    fn applies(&self, removal: Removal, voter: &Voter) -> bool {
        let (has_spare, makes_room) = (self.spare().is_some(), self.makes_room());
        match removal {
            Removal::Leaving => makes_room && self.voters.is_leaving(voter.id) && self.knows_who_runs(),
            Removal::OutsideCluster
            | Removal::Replaced
            | Removal::Silent
            | Removal::Stalled
            | Removal::Resigned
            | Removal::CannotStore
            | Removal::SurplusAndDown
            | Removal::Surplus
                if voter.id == self.local.id() =>
            {
                false
            }
            Removal::OutsideCluster => self.is_outside_cluster(voter) && self.commits_without(voter),
            Removal::Replaced => (self.is_too_long() || has_spare) && self.is_replaced(voter),
            Removal::Silent => {
                let is_silent = self.silent_ms(voter) > self.cx.settings.replication.timeout_ms;
                makes_room && is_silent && self.commits_without(voter)
            }
            Removal::Stalled => {
                let stalled_ms = self.leader.acknowledged(voter.id).map_or(0, |last| last.stalled_ms);
                makes_room && self.leader.is_stalled(voter.id) && stalled_ms > self.cx.settings.replication.timeout_ms
            }
            Removal::Resigned => makes_room && self.has_resigned(voter),
            Removal::CannotStore => {
                let failing_ms = self.leader.storage.failing_since(voter.id);
                makes_room && failing_ms.is_some_and(|at_ms| self.now_ms - at_ms >= Timer::VoterUp.ms())
            }
            Removal::SurplusAndDown => self.is_too_long() && !self.is_up(voter.id),
            Removal::Surplus => self.is_too_long() && self.knows_who_runs(),
        }
    }

    /// Whether a majority of the other voters has just answered. A primary that is cut off must drop nobody: a
    /// candidate with that shorter list would never ask the dropped voter.
    fn commits_without(&self, voter: &Voter) -> bool {
        self.without(voter).is_some_and(|rest| rest.has_majority(|id| self.has_just_answered(id)))
    }

    /// Rule 61: whether the voter belongs to no node of this shard.
    fn is_outside_cluster(&self, voter: &Voter) -> bool {
        let node = &self.cx.node;
        let has_no_node = || {
            let replicas: Vec<_> = self.voters.clients().filter_map(|client| node.replicas().contact(client)).collect();
            self.local.roster.leaves_only(&replicas)
        };

        match self.voters.standing_of(voter.id, self.local, node) {
            Some(Standing::Good) => false,
            Some(Standing::Forgotten) => true,
            // A node that has only lost its `nodes.conf` is a better voter than none.
            Some(Standing::Unknown | Standing::Doubtful) => self.makes_room() || has_no_node(),
            None => self.silent_ms(voter) >= Timer::VoterUp.ms() && has_no_node(),
        }
    }

    /// Whether a new server has the voter's address, and the voter answers nowhere else.
    fn is_replaced(&self, voter: &Voter) -> bool {
        let peers = &self.local.peers;
        let offering = || self.offers.iter().filter(|offer| offer.address == voter.address).map(|offer| offer.id);
        // Of several servers that announce the address, the one that answers there has it.
        let answering = peers.id_at(&voter.address);
        let owner = offering().min_by_key(|id| (*id != self.local.id(), Some(*id) != answering)).or(answering);
        // If another listed voter has the address, the voters have merely swapped addresses.
        let has_newcomer = owner.is_some_and(|id| !self.record.lists(id));
        let located = peers.locate(voter);
        let has_moved = located != &voter.address && peers.is_at(voter.id, located);
        has_newcomer && !has_moved
    }

    fn silent_ms(&self, voter: &Voter) -> i64 {
        let heard_ms = self.leader.acknowledged(voter.id).map_or(self.leader.since_ms(), |last| last.at_ms);
        self.now_ms - heard_ms
    }

    fn has_resigned(&self, voter: &Voter) -> bool {
        let newest = self.voters.replicas(&self.cx.node).find(|(state, ..)| state.id == voter.id);
        newest.is_some_and(|(state, ..)| !state.votes)
    }

    fn with_spare(&self, spare: &Voter) -> Record {
        self.with(self.record.voters.iter().chain([spare]).cloned().collect())
    }

    fn add_voter(&self) -> Option<(Record, String)> {
        let spare = self.spare().filter(|_| !self.is_full())?;
        Some((self.with_spare(spare), format!("{spare} is added, since it has caught up")))
    }

    /// Rule 39: the spares that should replace a running voter. Nothing forces such a change, so it waits until the whole group is well.
    fn swaps(&self) -> Vec<Swap> {
        let listed = &self.record.voters;
        if let Some(voter) = self.outgoing_voter() {
            let why = |spare: &Voter| match self.record.is_outside(voter) {
                true => format!("{spare} is in the active site, and {voter} is not"),
                false => format!("{spare} may become the primary, and {voter} may not"),
            };
            let mut spares: Vec<&Voter> = self.spare().into_iter().collect();
            spares.extend(self.spares().filter(|spare| Some(*spare) != self.spare()));
            spares.retain(|spare| self.record.is_outside(voter) || self.may_lead(spare));
            return spares.into_iter().filter_map(|spare| self.replace(voter, spare, &why(spare))).collect();
        }
        let is_well = |voter: &Voter| self.is_up(voter.id) && self.leader.storage.failing_since(voter.id).is_none();
        let is_calm = self.leader.is_settled() && listed.iter().all(is_well) && self.knows_who_runs();
        if listed.len() != self.record.size.into() || !is_calm || breaks(Mutant::QuorumIgnoresZones) {
            return Vec::new();
        }
        let spread = self.voters.spread(listed, self.local, self.cx);
        self.spares().filter(|spare| self.is_steady(spare.id)).filter_map(|spare| self.swap(spare, &spread)).collect()
    }

    /// Rule 46: the next voter that a switch replaces, first one that is down. The primary hands over instead. If no
    /// voter in the active site may succeed it, one of them is replaced too.
    fn outgoing_voter(&self) -> Option<&Voter> {
        if breaks(Mutant::QuorumForgetsSwitch) && self.record.epoch > 1 {
            return None;
        }
        let is_due =
            self.record.voters.len() == self.record.size.into() && self.leader.is_settled() && self.knows_who_runs();
        let others = || self.record.voters.iter().filter(|voter| voter.id != self.local.id());
        let outside = others().filter(|voter| self.record.is_outside(voter)).min_by_key(|voter| self.is_up(voter.id));
        let lacks_successor = self.seeks_successor() && !others().any(|voter| self.may_lead(voter));
        outside.or_else(|| others().next().filter(|_| lacks_successor)).filter(|_| is_due)
    }

    fn seeks_successor(&self) -> bool {
        self.local.place.site() != self.local.active_site() && !breaks(Mutant::QuorumSwitchIgnoresPriority)
    }

    fn may_lead(&self, voter: &Voter) -> bool {
        self.voters.priority_of(voter.id, &self.cx.node).is_some_and(|priority| priority > 0)
    }

    /// Whether a spare has been connected for a while. One that keeps restarting must not keep changing the list.
    /// A primary that is not listed counts as a spare too.
    fn is_steady(&self, id: Id) -> bool {
        let since_ms = self.voters.introduced_ms(id);
        id == self.local.id() || since_ms.is_some_and(|since_ms| self.now_ms - since_ms >= Timer::Steady.ms())
    }

    fn swap(&self, spare: &Voter, spread: &Spread) -> Option<Swap> {
        let placement = self.voters.placement(spare.id, self.local, self.cx)?;
        let id = spread.gives_way_to(placement, self.cx.settings.quorum.return_after_ms > 0)?;
        let voter = self.record.voters.iter().find(|voter| voter.id == id)?;
        self.replace(voter, spare, &format!("{spare} has a better zone or priority than {voter}"))
    }

    /// The spare is added first if the list has room, because a list of two survives no failure.
    fn replace(&self, voter: &Voter, spare: &Voter, why: &str) -> Option<Swap> {
        let (record, what) = if self.record.voters.len() < VOTERS_MAX {
            (self.with_spare(spare), format!("{spare} is added"))
        } else {
            (self.without(voter)?, format!("{voter} is removed"))
        };
        Some(Swap { spare: spare.clone(), record, why: format!("{what}, since {why}") })
    }
}

/// Whether two clients announce different addresses, or connect from different ones. A copy of a machine announces the original's name.
fn are_apart(node: &Node, one: ReplicaId, other: ReplicaId) -> bool {
    let place = |client| node.replicas().contact(client).map(|contact| (contact.ip(), contact.port, &contact.seen_ip));
    place(one) != place(other)
}
