//! All addresses that a server knows apart from those in its record: its own, its seeds, hints, and those that `FORCE` has left behind.
//!
//! The record and the links of [`Peers`] complete them, so the questions about members take both, and this server's ID.

use super::abandoned::Abandoned;
use super::affiliation::Affiliation;
use super::directory::{Directory, Survey};
use super::peers::Peers;
use crate::api::HostPort;
use crate::clocks::FreshTime;
use crate::context::Context;
use crate::quorum::formats::record::{Id, Voter, is_address};
use crate::quorum::formats::voter_file::VoterFile;
use crate::quorum::formats::wire::{Request, SEEN_HOST};
use repl::mutants::{Mutant, breaks};

/// Where a server is, and where it looks for the other members.
#[derive(Debug, Default)]
pub struct Addresses {
    /// This server's announced address. Its host may be empty.
    announced: HostPort,
    /// The machines of the option `group`, which may include this server.
    seeds: Vec<HostPort>,
    directory: Directory,
    abandoned: Abandoned,
}

impl Addresses {
    // This server.

    pub fn announce(&mut self, address: HostPort) {
        self.announced = address;
    }

    pub fn announced(&self) -> &HostPort {
        &self.announced
    }

    /// The address that a request names as its sender's, unless the server has no port.
    pub fn as_sender(&self) -> Option<HostPort> {
        let host = if is_address(&self.announced) { self.announced.0.clone() } else { SEEN_HOST.into() };
        Some((host, self.announced.1)).filter(is_address)
    }

    /// Where others reach this server, if it knows.
    pub fn own(&self, own_id: Id, affiliation: &Affiliation, peers: &Peers) -> Option<HostPort> {
        if is_address(&self.announced) {
            return Some(self.announced.clone());
        }
        let listed = affiliation.voters().iter().find(|voter| voter.id == own_id).map(|voter| &voter.address);
        // A lone voter may have had to write its record before it knew its address.
        let listed = listed.filter(|(host, _)| host != SEEN_HOST);
        if listed.is_some_and(|listed| self.directory.reported_addresses(own_id).any(|address| address == listed)) {
            return listed.cloned();
        }
        let reported = self.directory.reported_addresses(own_id).next();
        let undisputed = listed.filter(|listed| peers.id_at(listed).is_none_or(|other| other == own_id));
        reported.or(undisputed).or(peers.address_of(own_id)).cloned()
    }

    // The seeds (rule 37).

    pub fn set_seeds(&mut self, seeds: Vec<HostPort>) {
        self.seeds = if breaks(Mutant::QuorumIgnoresSeeds) { Vec::new() } else { seeds };
    }

    /// Whether the server has seeds. Such a server has no `replicaof`, so it follows nobody after a start.
    pub fn has_seeds(&self) -> bool {
        !self.seeds.is_empty()
    }

    /// The seeds other than the address that this server announces, and than those that are given up.
    pub fn other_seeds(&self, affiliation: &Affiliation) -> Vec<HostPort> {
        let is_wanted = |address: &&HostPort| **address != self.announced && !self.is_given_up(address, affiliation);
        self.seeds.iter().filter(is_wanted).cloned().collect()
    }

    /// Whether the operator has removed or forgotten the machine at this address. Each call begins with the servers' login, and the
    /// address may be somebody else's by now. The address counts again once the record or another member has a voter there.
    pub fn is_given_up(&self, address: &HostPort, affiliation: &Affiliation) -> bool {
        let is_removed = affiliation.record().is_some_and(|record| record.removed.has_address(address));
        if !is_removed && !self.abandoned.forgotten().contains(address) {
            return false;
        }

        let is_listed = affiliation.voters().iter().any(|voter| voter.address == *address);
        !is_listed && !self.directory.has_reported_voter_at(address)
    }

    /// The addresses at which members are said to be, without those that are given up.
    pub fn hinted(&self, affiliation: &Affiliation) -> Vec<HostPort> {
        self.directory.hinted_addresses().filter(|address| !self.is_given_up(address, affiliation)).cloned().collect()
    }

    // The other members (rule 25).

    /// Where the other voters are, as far as this server knows.
    pub fn of_voters(&self, own_id: Id, affiliation: &Affiliation, peers: &Peers) -> Vec<HostPort> {
        let others = affiliation.voters().iter().filter(|voter| voter.id != own_id);
        let mut addresses: Vec<HostPort> = match affiliation.record() {
            Some(_) => others.map(|voter| peers.locate(voter).clone()).collect(),
            None => affiliation.addresses(),
        };
        // An earlier id of this server may be listed at its address.
        let own = self.own(own_id, affiliation, peers);
        if let Some(own) = own.filter(|own| peers.id_at(own).is_none_or(|id| id == own_id)) {
            addresses.retain(|address| *address != own);
        }
        addresses.retain(|(host, _)| host != SEEN_HOST);
        addresses.sort();
        addresses.dedup();
        addresses
    }

    /// The addresses of the other members that the record lists with their sites.
    pub fn of_site_members(&self, own_id: Id, affiliation: &Affiliation, peers: &Peers) -> Vec<HostPort> {
        let Some(sites) = affiliation.record().and_then(|record| record.sites.as_ref()) else { return Vec::new() };
        // An earlier ID of this server may be listed at its address.
        let is_own = |server: &Voter| server.id == own_id || server.address == self.announced;
        let others = sites.members.iter().map(|member| &member.server).filter(|server| !is_own(server));
        let is_wanted = |address: &HostPort| address.0 != SEEN_HOST && !self.is_given_up(address, affiliation);
        others.map(|server| peers.locate(server).clone()).filter(is_wanted).collect()
    }

    pub fn directory(&self) -> &Directory {
        &self.directory
    }

    /// A member has sent `PEERS` from this address.
    pub fn add_hint(&mut self, now_ms: FreshTime, sender: Voter, affiliation: &Affiliation) {
        self.abandoned.note_member_at(&sender.address);
        self.directory.add_hint(now_ms, sender, affiliation.record());
    }

    /// A member has answered `PEERS` with the voters that it has found.
    pub fn hear_survey(&mut self, now_ms: FreshTime, from: Id, found: Vec<Voter>, affiliation: &Affiliation) {
        self.directory.hear(now_ms, from, found, affiliation.record());
    }

    /// Tells the other members where this one is, and asks them where the voters are. Call it with each tick.
    pub fn survey(
        &mut self,
        now_ms: FreshTime,
        own_id: Id,
        affiliation: &Affiliation,
        peers: &mut Peers,
        cx: &mut Context,
    ) {
        let Some(group) = affiliation.group() else { return };
        let sender = self.as_sender().map(|address| Voter { id: own_id, address });
        let survey = Survey {
            own_id,
            record: affiliation.record(),
            listed: [affiliation.addresses(), self.of_site_members(own_id, affiliation, peers)].concat(),
            seeds: self.other_seeds(affiliation),
            has_seeds: self.seeds.iter().any(|seed| *seed != self.announced),
            hinted: self.hinted(affiliation),
            abandoned: self.abandoned.addresses(),
            own_address: self.own(own_id, affiliation, peers),
            request: sender.map_or(Request::Status, |sender| Request::Peers { group, sender, asks_clock: true }),
        };
        self.directory.survey(now_ms, survey, peers, cx);
        self.review_abandoned(affiliation, peers);
    }

    /// Forgets all that the server has learned in its group.
    pub fn forget_group(&mut self) {
        self.directory = Directory::default();
        self.forget_abandoned();
    }

    // The members that `FORCE` has left behind (rule 14).

    pub fn abandoned(&self) -> &Abandoned {
        &self.abandoned
    }

    pub fn abandon(&mut self, addresses: Vec<HostPort>) {
        self.abandoned.add(addresses);
    }

    pub fn recall_abandoned(&mut self, file: &VoterFile) {
        self.abandoned = Abandoned::of_file(file);
    }

    /// See [`Abandoned::give_up`].
    pub fn give_up_abandoned(&mut self) -> usize {
        self.abandoned.give_up()
    }

    /// See [`Abandoned::review`].
    pub fn review_abandoned(&mut self, affiliation: &Affiliation, peers: &Peers) {
        if let Some(record) = affiliation.record() {
            self.abandoned.review(record, peers);
        }
    }

    pub fn forget_abandoned(&mut self) {
        self.abandoned = Abandoned::default();
    }
}
