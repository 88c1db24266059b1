//! The state that all roles of a member share: its identity, its group, its peers, and its timers.

use super::abandoned::Abandoned;
use super::affiliation::Affiliation;
use super::api::{Action, Counts};
use super::directory::{Directory, Survey};
use super::doubt::OwnDoubt;
use super::hearsay::Hearsay;
use super::identity::{Identity, is_forced_since};
use super::known_commit::KnownCommit;
use super::patience::Patience;
use super::peers::{Contact, Peers};
use super::reach::Absence;
use super::record::{Id, Position, Voter, is_address};
use super::seeds::Seeds;
use super::silence::Silence;
use super::standby::Standby;
use super::timers::Timer;
use super::voter_file::{Durability, VoterFile};
use super::wire::{Holding, PeerRole, PeerState, Request, SEEN_HOST};
use crate::api::{self, HostPort};
use crate::clocks::FreshTime;
use crate::context::Context;
use aof::Aof;
use base::rng::Rng;
use repl::mutants::{Mutant, breaks};

/// The state that a server keeps in every role.
#[derive(Debug)]
pub struct LocalVoter {
    pub identity: Identity,
    pub affiliation: Affiliation,
    pub peers: Peers,
    pub directory: Directory,
    pub seeds: Seeds,
    pub abandoned: Abandoned,
    pub known_commit: KnownCommit,
    pub doubt: OwnDoubt,
    pub patience: Patience,
    pub counts: Counts,
    /// The announced address. Its host may be empty.
    pub announced: HostPort,
    /// `availability-zone`, or the empty text.
    pub zone: String,
    /// The option `site`.
    pub site: String,
    pub standby: Standby,
    pub hearsay: Hearsay,
    pub absence: Absence,
    /// When the server began to serve.
    pub started_ms: FreshTime,
    pub silence: Silence,
    /// Since when the server's append-only file has been failing, or its disk has hung.
    pub aof_failed_ms: Option<FreshTime>,
    /// When a member last refused this server as removed, unless a handshake has succeeded since or [`Timer::Refused`] has passed.
    pub refused_ms: Option<FreshTime>,
    rng: Rng,
}

impl LocalVoter {
    pub fn new(entropy: [u8; 20]) -> Self {
        let seed = entropy.iter().fold(0u64, |seed, byte| (seed ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01B3));
        let mut rng = Rng::new(seed);
        Self {
            identity: Identity::new(Id(rng.next_u64())),
            affiliation: Affiliation::default(),
            peers: Peers::default(),
            directory: Directory::default(),
            seeds: Seeds::default(),
            abandoned: Abandoned::default(),
            known_commit: KnownCommit::default(),
            doubt: OwnDoubt::default(),
            patience: Patience::default(),
            counts: Counts::default(),
            announced: (String::new(), 0),
            zone: String::new(),
            site: base::site::DEFAULT.into(),
            standby: Standby::default(),
            hearsay: Hearsay::default(),
            absence: Absence::default(),
            started_ms: FreshTime::default(),
            silence: Silence::default(),
            aof_failed_ms: None,
            refused_ms: None,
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
            || self.affiliation.record().is_some_and(|record| record.has_removed(self.id(), &self.announced))
    }

    /// The site that provides the voters. While the record names none, all known members are in this server's site.
    pub fn active_site(&self) -> &str {
        self.affiliation.record().and_then(|record| record.sites.as_ref()).map_or(&self.site, |sites| &sites.active)
    }

    /// Rule 42: whether this server's record makes a standby of the member with this ID and site.
    pub fn takes_for_standby(&self, id: Id, site: &str) -> bool {
        site != self.active_site() && !self.affiliation.record().is_some_and(|record| record.lists(id))
    }

    pub fn is_standby_by_record(&self) -> bool {
        self.takes_for_standby(self.id(), &self.site)
    }

    /// Whether this server is a standby, by its record or by the word of a primary.
    pub fn is_standby(&self) -> bool {
        self.standby.is_told() || self.is_standby_by_record()
    }

    /// Whether a message with this sender may have crossed the link between two sites.
    pub fn is_distant(&self, sender: Id) -> bool {
        match self.affiliation.record().and_then(|record| record.sites.as_ref()) {
            Some(sites) => sites.members_of(&self.site).all(|member| member.id != sender),
            None => self.standby.is_told() || self.affiliation.record().is_none() && self.site != base::site::DEFAULT,
        }
    }

    /// The addresses of the other members that the record lists with their sites.
    pub fn site_addresses(&self) -> Vec<HostPort> {
        let Some(sites) = self.affiliation.record().and_then(|record| record.sites.as_ref()) else { return Vec::new() };
        // An earlier ID of this server may be listed at its address.
        let is_own = |server: &Voter| server.id == self.id() || server.address == self.announced;
        let others = sites.members.iter().map(|member| &member.server).filter(|server| !is_own(server));
        others.map(|server| self.peers.locate(server).clone()).filter(|(host, _)| host != SEEN_HOST).collect()
    }

    /// Rule 48: whether the server has just started, and a member of another site has yet to answer. That site may have taken over.
    pub fn awaits_other_sites(&self, now_ms: FreshTime) -> bool {
        if now_ms - self.started_ms >= Timer::OtherSites.ms() || breaks(Mutant::QuorumIgnoresOtherSites) {
            return false;
        }
        let Some(sites) = self.affiliation.record().and_then(|record| record.sites.as_ref()) else { return false };
        let mut others = sites.members.iter().filter(|member| member.site != self.site);
        self.hearsay.is_open(self.identity.highest_epoch())
            || others
                .any(|member| !matches!(self.peers.contact(self.peers.locate(&member.server)), Contact::Answers(_)))
    }

    /// The address that a request names as its sender's, unless the server has no port.
    pub fn sender_address(&self) -> Option<HostPort> {
        let host = if is_address(&self.announced) { self.announced.0.clone() } else { SEEN_HOST.into() };
        Some((host, self.announced.1)).filter(is_address)
    }

    /// Where others reach this server, if it knows.
    pub fn address(&self) -> Option<HostPort> {
        if is_address(&self.announced) {
            return Some(self.announced.clone());
        }
        let id = self.id();
        let listed = self.voters().iter().find(|voter| voter.id == id).map(|voter| &voter.address);
        // A lone voter may have had to write its record before it knew its address.
        let listed = listed.filter(|(host, _)| host != SEEN_HOST);
        if listed.is_some_and(|listed| self.directory.reported_addresses(id).any(|address| address == listed)) {
            return listed.cloned();
        }
        let reported = self.directory.reported_addresses(id).next();
        let undisputed = listed.filter(|listed| self.peers.id_at(listed).is_none_or(|other| other == id));
        reported.or(undisputed).or(self.peers.address_of(id)).cloned()
    }

    fn voters(&self) -> &[Voter] {
        self.affiliation.record().map_or(&[], |record| &record.voters)
    }

    /// Where the other voters are, as far as this server knows.
    pub fn voter_addresses(&self) -> Vec<HostPort> {
        let others = self.voters().iter().filter(|voter| voter.id != self.id());
        let mut addresses: Vec<HostPort> = match self.affiliation.record() {
            Some(_) => others.map(|voter| self.peers.locate(voter).clone()).collect(),
            None => self.affiliation.addresses(),
        };
        // An earlier id of this server may be listed at its address.
        if let Some(own) = self.address().filter(|own| self.peers.id_at(own).is_none_or(|id| id == self.id())) {
            addresses.retain(|address| *address != own);
        }
        addresses.retain(|(host, _)| host != SEEN_HOST);
        addresses.sort();
        addresses.dedup();
        addresses
    }

    /// The other voters that answer, each at the address where it does.
    pub fn found_voters(&self) -> Vec<Voter> {
        let others = self.voters().iter().filter(|voter| voter.id != self.id());
        let located = others.map(|voter| Voter { id: voter.id, address: self.peers.locate(voter).clone() });
        located.filter(|voter| self.peers.is_at(voter.id, &voter.address)).collect()
    }

    /// Whether another voter could campaign without an order, judging by its state after this server's append-only file failed at
    /// `failed_ms`.
    pub fn has_fit_successor(&self, failed_ms: FreshTime) -> bool {
        if breaks(Mutant::QuorumLeavesForNobody) {
            return true;
        }
        let is_fit = |state: PeerState| state.priority > 0 && state.position.is_some();
        let state = |voter: &Voter| self.peers.state_since(failed_ms + Timer::WriteSpread.ms(), &voter.address);
        self.found_voters().iter().filter_map(state).any(is_fit)
    }

    /// Tracks since when the append-only file has been failing.
    pub fn observe_aof(&mut self, now_ms: FreshTime, aof: &Aof) {
        self.aof_failed_ms =
            if aof.failure().is_some() || aof.hangs() { self.aof_failed_ms.or(Some(now_ms)) } else { None };
    }

    /// Tells the other members where this one is, and asks them where the voters are (rule 25).
    pub fn survey(&mut self, now_ms: FreshTime, cx: &mut Context) {
        let Some(group) = self.affiliation.group() else { return };
        let sender = self.sender_address().map(|address| Voter { id: self.id(), address });
        let survey = Survey {
            own_id: self.id(),
            record: self.affiliation.record(),
            listed: [self.affiliation.addresses(), self.site_addresses()].concat(),
            seeds: self.seeds.others(&self.announced),
            abandoned: self.abandoned.addresses(),
            own_address: self.address(),
            request: sender.map_or(Request::Status, |sender| Request::Peers { group, sender }),
        };
        self.directory.survey(now_ms, survey, &mut self.peers, cx);
        self.review_abandoned();
    }

    pub fn review_abandoned(&mut self) {
        if let Some(record) = self.affiliation.record() {
            self.abandoned.review(record, &self.peers);
        }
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
            // A primary without its append-only file refuses writes.
            priority: if self.aof_failed_ms.is_some() { 0 } else { settings.priority },
            silent_ms: self.silence.ms(now_ms),
            doubt: self.doubt.get(),
        }
    }

    /// The content of the voter file, stating this durability. A server outside a group has no voter file.
    pub fn file(&self, durability: Durability) -> Option<VoterFile> {
        let abandoned = self.abandoned.addresses().to_vec();
        Some(self.identity.file(durability, self.affiliation.group()?, self.affiliation.addresses(), abandoned))
    }

    /// Rule 4: how much the server acknowledges now. That may end its doubt.
    #[inline]
    pub fn acknowledge(&mut self, aof: &Aof, cx: &mut Context) -> Option<Holding> {
        let last_record = self.affiliation.last_record_at()?;
        let holding = self.identity.acknowledge(aof, &cx.settings.aof, &cx.node, last_record)?;
        if !self.doubt.get().is_none() && self.doubt.settle(holding, last_record.epoch, last_record.offset) {
            cx.notice("Commit quorum: this server has caught up, and its vote counts in full again");
        }
        Some(holding)
    }

    /// Whether the durability in the voter file stays true although the append-only file is incomplete.
    fn keeps_durability(&self, aof: &Aof, cx: &Context) -> bool {
        let (settings, last_record) = (&cx.settings.aof, self.affiliation.last_record_at());
        // Rule 52: the stored doubt covers all that the server has acknowledged.
        let awaits_copy = self.doubt.get().last_mark.is_some() && (!self.has_data(cx) || self.identity.awaits_base());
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

    /// Brings the commit note up to date, if a restart would find any data.
    pub fn store_commit_note(&mut self, at_once: bool, cx: &mut Context) {
        let group = self.affiliation.group().filter(|_| cx.settings.aof.enabled || cx.settings.has_save_points);
        if let Some(text) = group.and_then(|group| self.known_commit.take_note(group, self.identity.stored())) {
            cx.push(api::Action::Quorum(Action::NoteCommit { text, at_once }));
        }
    }

    pub fn store(&mut self, cx: &mut Context, file: Option<VoterFile>) {
        cx.push(api::Action::Quorum(Action::Store(self.identity.begin_store(file))));
    }
}
