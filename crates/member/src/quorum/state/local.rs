//! The parts that every role of a server needs, and the questions that no part can answer alone.
//!
//! Each part owns its state. What only one topic needs belongs to that topic's folder, and not here.

use super::addresses::Addresses;
use super::affiliation::Affiliation;
use super::checks::Checks;
use super::crash::CrashWatch;
use super::disk::DiskHealth;
use super::fitness::Fitness;
use super::identity::{Identity, is_forced_since};
use super::known_ancestry::KnownAncestry;
use super::patience::Patience;
use super::peers::{Contact, Peers};
use super::place::Place;
use super::roster::Roster;
use super::silence::Silence;
use super::time_of_day::TimeOfDay;
use super::twins::{Call, Suspicion, TwinSearch};
use crate::api::{self, HostPort};
use crate::clocks::FreshTime;
use crate::context::Context;
use crate::quorum::api::Action;
use crate::quorum::formats::ancestry::AncestryEntry;
use crate::quorum::formats::record::{Id, Position, Record, Voter};
use crate::quorum::formats::voter_file::{Durability, VoterFile};
use crate::quorum::formats::wire::{Holding, PeerRole, PeerState, Request, SEEN_HOST};
use crate::quorum::timers::Timer;
use aof::Aof;
use base::rng::Rng;
use repl::mutants::{Mutant, breaks};

/// The state that a server keeps in every role. The parts are public so that a caller can borrow several at once.
#[derive(Debug)]
pub struct LocalVoter {
    pub identity: Identity,
    pub affiliation: Affiliation,
    pub ancestry: KnownAncestry,
    pub place: Place,
    pub addresses: Addresses,
    pub peers: Peers,
    pub roster: Roster,
    pub silence: Silence,
    crash: CrashWatch,
    pub patience: Patience,
    pub disk: DiskHealth,
    pub fitness: Fitness,
    pub checks: Checks,
    pub time_of_day: TimeOfDay,
    pub twins: TwinSearch,
    /// When a member last refused this server as removed, unless a handshake has succeeded since or [`Timer::Refused`] has passed.
    refused_ms: Option<FreshTime>,
    /// Whether a member has refused this server as removed, and none has accepted it since. The voter file keeps this.
    was_refused: bool,
    rng: Rng,
}

impl LocalVoter {
    pub fn new(entropy: [u8; 20]) -> Self {
        let seed = entropy.iter().fold(0u64, |seed, byte| (seed ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01B3));
        let mut rng = Rng::new(seed);
        Self {
            identity: Identity::new(Id(rng.next_u64())),
            affiliation: Affiliation::default(),
            ancestry: KnownAncestry::default(),
            place: Place::default(),
            addresses: Addresses::default(),
            peers: Peers::default(),
            roster: Roster::default(),
            silence: Silence::default(),
            crash: CrashWatch::default(),
            patience: Patience::default(),
            disk: DiskHealth::default(),
            fitness: Fitness::default(),
            checks: Checks::default(),
            time_of_day: TimeOfDay::default(),
            twins: TwinSearch::default(),
            refused_ms: None,
            was_refused: false,
            rng,
        }
    }

    pub fn id(&self) -> Id {
        self.identity.id()
    }

    pub fn random_id(&mut self) -> Id {
        Id(self.rng.next_u64())
    }

    pub fn random_ms(&mut self, below_ms: i64) -> i64 {
        self.rng.below(below_ms as u64) as i64
    }

    pub fn position(&self, cx: &Context) -> Option<Position> {
        self.affiliation.position(&cx.node)
    }

    /// Rule 44: the ancestry of the data, if it is known.
    pub fn ancestry_entry(&self, cx: &Context) -> Option<&AncestryEntry> {
        self.ancestry.get(&self.affiliation, &cx.node)
    }

    /// Rule 44: whether this server's stream continues the first `offset` bytes of the history `id`.
    pub fn continues(&self, id: &[u8], offset: u64, cx: &Context) -> bool {
        let Some(record) = self.affiliation.record() else { return false };
        let Some(id) = repl::ReplicationId::parse(id) else { return false };

        // The ancestry in a record with sites also reaches across `FORCE` and earlier releases.
        let of_sites = record.sites.as_ref().map(|sites| &sites.ancestry);
        let of_entry = self.ancestry_entry(cx).map(|entry| &entry.ancestry);
        of_sites.into_iter().chain(of_entry).any(|ancestry| ancestry.continues(record.epoch, id, offset))
    }

    /// Whether this server's ID is in the list of voters in its data.
    pub fn is_listed(&self) -> bool {
        self.affiliation.record().is_some_and(|record| record.lists(self.id()))
    }

    /// Whether the server is a member that knows its position, and so may vote and campaign.
    pub fn has_data(&self, cx: &Context) -> bool {
        self.affiliation.record().is_some() && self.position(cx).is_some()
    }

    /// Rule 14: whether the server has heard of a `FORCE`, and its data is from before that. An election could undo the `FORCE`.
    pub fn is_abandoned(&self) -> bool {
        if breaks(Mutant::QuorumUndoesForce) {
            return false;
        }
        self.affiliation.record().is_some_and(|record| is_forced_since(record.epoch, self.identity.highest_epoch()))
    }

    /// Rule 38: whether the operator has removed this server, by the record in its data or by a member's recent refusal.
    pub fn is_removed(&self) -> bool {
        if breaks(Mutant::QuorumElectsRemoved) {
            return false;
        }
        self.refused_ms.is_some()
            || self.affiliation.record().is_some_and(|record| record.has_removed(self.id(), self.addresses.announced()))
    }

    /// Rule 38: whether the server keeps its data from its clients. Unlike the pause of its campaigns, this does not end by itself,
    /// because the server hears of no withdrawn password any more.
    #[inline]
    pub fn withholds_data(&self) -> bool {
        self.was_refused || self.is_removed()
    }

    /// Restores a refusal from the voter file.
    pub fn recall_refusal(&mut self, was_refused: bool) {
        self.was_refused = was_refused;
    }

    /// The server is a member again, or has left the group that has refused it.
    pub fn forget_refusal(&mut self) {
        self.was_refused = false;
    }

    /// Rule 63: whether this member runs without cluster mode, and so would take other shards' keys for its own.
    /// A server without seeds or a seat is a plain replica, or a copy of the data, that an operator has asked for.
    #[inline]
    pub fn is_unconverted(&self, cx: &Context) -> bool {
        !cx.node.is_clustered()
            && self.affiliation.record().is_some_and(Record::is_split)
            && (self.addresses.has_seeds() || self.is_listed())
    }

    /// Rule 63: whether that keeps the server from becoming the primary.
    pub fn must_convert_to_lead(&self, cx: &Context) -> bool {
        self.is_unconverted(cx) && !breaks(Mutant::QuorumLeadsUnconverted)
    }

    /// This server's request for a promise.
    pub fn candidacy(&self, group: Id, epoch: u64, cx: &Context) -> Request {
        Request::Elect { group, epoch, candidate: self.id(), is_converted: cx.settings.quorum.is_converted }
    }

    /// A source has answered this server's handshake, and may have refused the server as removed.
    pub fn note_handshake(&mut self, now_ms: FreshTime, is_refused_as_removed: bool) {
        self.refused_ms = is_refused_as_removed.then_some(now_ms);
        self.was_refused |= is_refused_as_removed;
    }

    /// Rule 36: the primary has refused this server's ID, so it calls the addresses at which the group has that ID. Its own record may be
    /// too old to name the other holder.
    pub fn seek_twin(&mut self, now_ms: FreshTime, suspicion: Suspicion, cx: &mut Context) {
        let Some(sender) = self.addresses.as_sender().map(|address| Voter { id: self.id(), address }) else { return };
        let listed = self.affiliation.voters().iter().filter(|voter| voter.id == sender.id).map(|voter| &voter.address);
        let reported = self.addresses.directory().reported_addresses(sender.id);
        for address in Vec::from_iter(listed.chain(reported).filter(|(host, _)| host != SEEN_HOST).cloned()) {
            let call = Call { group: self.random_id(), suspicion };
            self.twins.call(now_ms, address, call, sender.clone(), &mut self.peers, cx);
        }
    }

    /// Rule 66: the other side has ended a working link to this address.
    pub fn note_hangup(&mut self, now_ms: FreshTime, address: HostPort, cx: &mut Context) {
        let has_option = cx.settings.quorum.failover_after_ms > 0 && !cx.settings.quorum.is_timer_implied;
        if has_option && self.is_listed() && cx.node.is_replica() {
            self.crash.note_hangup(now_ms, address, self.identity.epoch_with_primary(), &self.peers, cx);
            self.check_for_crash(now_ms, cx);
        }
    }

    /// Rule 66: calls a primary that has hung up. Call it with each tick.
    pub fn check_for_crash(&mut self, now_ms: FreshTime, cx: &mut Context) {
        self.crash.call(now_ms, self.identity.epoch_with_primary(), &self.silence, &mut self.peers, cx);
    }

    /// Rule 66: whether the calls to the primary show its process gone.
    #[inline]
    pub fn suspects_crash(&self) -> bool {
        self.crash.is_gone(self.identity.epoch_with_primary(), &self.silence, &self.peers)
    }

    /// Forgets a refusal after [`Timer::Refused`], because the refusal may rest on a record that never commits.
    pub fn expire_refusal(&mut self, now_ms: FreshTime) {
        self.refused_ms.take_if(|at_ms| now_ms - *at_ms >= Timer::Refused.ms());
    }

    /// The site that provides the voters. While the record names none, all known members are in this server's site.
    pub fn active_site(&self) -> &str {
        self.affiliation
            .record()
            .and_then(|record| record.sites.as_ref())
            .map_or(self.place.site(), |sites| &sites.active)
    }

    /// Rule 42: whether this server's record makes a standby of the member with this ID and site.
    pub fn takes_for_standby(&self, id: Id, site: &str) -> bool {
        site != self.active_site() && !self.affiliation.record().is_some_and(|record| record.lists(id))
    }

    pub fn is_standby_by_record(&self) -> bool {
        self.takes_for_standby(self.id(), self.place.site())
    }

    /// Whether this server is a standby, by its record or by the word of a primary.
    pub fn is_standby(&self) -> bool {
        self.place.is_told_standby() || self.is_standby_by_record()
    }

    /// The addresses of the other members that the record lists with their sites.
    pub fn site_addresses(&self) -> Vec<HostPort> {
        self.addresses.of_site_members(self.id(), &self.affiliation, &self.peers)
    }

    /// Rule 48: the addresses of listed members of the sites at which a server answers that is in no group, or has
    /// none of this group's data.
    pub fn empty_site_members(&self) -> impl Iterator<Item = &HostPort> {
        let sites = self.affiliation.record().and_then(|record| record.sites.as_ref());
        let members =
            sites.filter(|_| !breaks(Mutant::QuorumLeavesEmptySite)).into_iter().flat_map(|sites| &sites.members);
        let addresses = members.map(|member| &member.server.address);

        addresses.filter(move |address| {
            let Contact::Answers(state) = self.peers.contact(address) else { return false };
            let is_joining = state.group == self.affiliation.group() && state.position.is_none();
            state.group.is_none() || is_joining && !breaks(Mutant::QuorumLeavesJoiningStandby)
        })
    }

    /// Where others reach this server, if it knows.
    pub fn address(&self) -> Option<HostPort> {
        self.addresses.own(self.id(), &self.affiliation, &self.peers)
    }

    /// Where the other voters are, as far as this server knows.
    pub fn voter_addresses(&self) -> Vec<HostPort> {
        self.addresses.of_voters(self.id(), &self.affiliation, &self.peers)
    }

    /// The other voters that answer, each at the address where it does.
    pub fn found_voters(&self) -> Vec<Voter> {
        let others = self.affiliation.voters().iter().filter(|voter| voter.id != self.id());
        let located = others.map(|voter| Voter { id: voter.id, address: self.peers.locate(voter).clone() });
        located.filter(|voter| self.peers.is_at(voter.id, &voter.address)).collect()
    }

    /// The state of another voter, if the request for it was sent at `since_ms` or later.
    pub fn state_of(&self, voter: &Voter, since_ms: FreshTime) -> Option<PeerState> {
        let state = self.peers.state_since(since_ms, self.peers.locate(voter))?;
        (state.id == voter.id && voter.id != self.id()).then_some(state)
    }

    /// Rule 60: whether this server has not judged its clock since its start, and the next survey will help.
    pub fn awaits_clocks(&self) -> bool {
        let mut others = self.affiliation.voters().iter().filter(|voter| voter.id != self.id());
        let answers = |voter| matches!(self.peers.contact(self.peers.locate(voter)), Contact::Answers(_));
        others.any(|voter| self.time_of_day.awaits(voter.id) && answers(voter))
    }

    /// Rule 58: whether another voter has last reported the priority 0, as an unfit one does.
    pub fn is_unfit(&self, voter: &Voter) -> bool {
        self.state_of(voter, FreshTime::EARLIEST).is_some_and(|state| state.priority == 0)
    }

    /// The other voters that could campaign without an order, by their states since `since_ms`. The best priority is first.
    pub fn fit_voters(&self, since_ms: FreshTime) -> Vec<Voter> {
        let mut fit = Vec::new();
        for voter in self.affiliation.voters() {
            if let Some(state) = self.state_of(voter, since_ms).filter(PeerState::may_campaign) {
                fit.push((state.priority, voter.clone()));
            }
        }

        fit.sort_by_key(|(priority, _)| *priority);
        fit.into_iter().map(|(_, voter)| voter).collect()
    }

    /// Rule 34: whether the server can store what it receives as durably as its options require.
    pub fn can_store(&self) -> bool {
        self.disk.stores() && !self.identity.awaits_base()
    }

    /// A sync of the append-only file has ended.
    #[inline]
    pub fn note_sync(&mut self, took_ms: i64) {
        self.patience.note_sync(took_ms);
        self.disk.note_sync(took_ms);
    }

    /// What the server tells its peers.
    pub fn peer_state(&self, now_ms: FreshTime, cx: &Context, role: PeerRole) -> PeerState {
        let (settings, promised, mut position) = (cx.settings.quorum, self.identity.highest_epoch(), self.position(cx));
        if breaks(Mutant::QuorumEpochFromHandshake) {
            position = position.map(|at| Position { epoch: at.epoch.max(self.identity.epoch_with_primary()), ..at });
        }
        let closed = self.affiliation.last_record().filter(|_| !self.affiliation.is_bound());
        PeerState {
            group: self.affiliation.group().or(closed.map(|record| record.group)),
            id: self.id(),
            promised: promised.max(position.map_or(0, |at| at.epoch)),
            position,
            role: if closed.is_some() { PeerRole::Closed } else { role },
            votes: settings.votes && settings.is_exact,
            // Rules 58 and 63.
            priority: if self.fitness.ailment().is_some() || self.must_convert_to_lead(cx) {
                0
            } else {
                settings.priority
            },
            silent_ms: self.silence.ms(now_ms),
            doubt: self.identity.doubt(),
        }
    }

    /// The content of the voter file, stating this durability. A server outside a group has no voter file.
    pub fn file(&self, durability: Durability) -> Option<VoterFile> {
        let group = self.affiliation.group()?;
        let peers = self.affiliation.addresses();
        Some(self.identity.file(durability, group, peers, self.addresses.abandoned(), self.was_refused))
    }

    /// Rule 4: how much the server acknowledges now. That may end its doubt.
    #[inline]
    pub fn acknowledge(&mut self, aof: &Aof, cx: &mut Context) -> Option<Holding> {
        let last_record = self.affiliation.last_record_at()?;
        self.disk.observe(aof, &cx.settings.aof);
        let holding = self.identity.acknowledge(aof, &cx.settings.aof, &cx.node, last_record, &self.disk)?;
        if self.identity.settle_doubt(holding, last_record) {
            cx.notice("Commit quorum: this server has caught up, and its vote counts in full again");
        }
        Some(holding)
    }

    /// Whether the durability in the voter file stays true although the append-only file is incomplete.
    fn keeps_durability(&self, aof: &Aof, cx: &Context) -> bool {
        let (settings, last_record) = (&cx.settings.aof, self.affiliation.last_record_at());
        // Rule 52: the stored doubt covers all that the server has acknowledged.
        let awaits_copy =
            self.identity.doubt().last_mark.is_some() && (!self.has_data(cx) || self.identity.awaits_base());
        self.identity.keeps_durability(aof, settings, &cx.node)
            || last_record.is_some_and(|record| self.identity.lacks_only_space(aof, settings, &cx.node, record))
            || awaits_copy
    }

    /// Brings the voter file up to date.
    pub fn store_changes(&mut self, now_ms: FreshTime, aof: &Aof, cx: &mut Context) {
        let durability = if self.keeps_durability(aof, cx) {
            self.identity.durability()
        } else if self.has_data(cx) {
            self.identity.target_durability(aof, &cx.settings.aof, &cx.node)
        } else {
            Durability::Nothing
        };

        let file = self.file(durability);
        if self.identity.must_store(now_ms, &file) {
            self.store(cx, file);
        }
    }

    pub fn store(&mut self, cx: &mut Context, file: Option<VoterFile>) {
        cx.push(api::Action::Quorum(Action::Store(self.identity.begin_store(file))));
        // A stop must not exit before this file is stored. After a start, the data must not change until it is replaced.
        if matches!(self.identity.durability(), Durability::Stopped(_)) {
            cx.push(api::Action::Quorum(Action::AwaitStores));
        }
    }
}
