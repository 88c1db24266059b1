//! Where the other members are now, and which of them reach each other (rules 25 and 26).
//!
//! An address in the record is only a hint: after a restart it may lead nowhere, or to another voter. So each member regularly sends
//! `PEERS` to the addresses that it knows. The request carries the sender's address, and the answer lists where the answering member has
//! found the voters. These reports are hints too. A voter is at an address only once its ID has answered there ([`Peers::locate`]).
//!
//! Nothing here can break safety, because promises and acknowledgements are counted by ID.

use super::peers::{Contact, Peers};
use crate::api::HostPort;
use crate::clocks::FreshTime;
use crate::context::Context;
use crate::quorum::formats::record::{Id, Record, VOTERS_MAX, Voter};
use crate::quorum::formats::wire::{Request, SEEN_HOST};
use crate::quorum::timers::Timer;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The most hints about servers that are not voters. Hints about voters are always kept.
const OTHER_HINTS_MAX: usize = 2 * VOTERS_MAX;

/// Something that another member has reported, and when.
#[derive(Debug)]
struct Told<T> {
    what: T,
    at_ms: FreshTime,
}

/// What a survey needs to know about this server.
#[derive(Debug)]
pub struct Survey<'a> {
    pub own_id: Id,
    /// The record in its data, if it has the group's data.
    pub record: Option<&'a Record>,
    /// The addresses of the record, or of the voter file.
    pub listed: Vec<HostPort>,
    /// The machines of the option `group` that may be called.
    pub seeds: Vec<HostPort>,
    /// Whether that option names any other machine.
    pub has_seeds: bool,
    /// The hinted addresses that may be called.
    pub hinted: Vec<HostPort>,
    /// The members that `FORCE` has left behind.
    pub abandoned: &'a [HostPort],
    /// This server's own address, as far as it knows.
    pub own_address: Option<HostPort>,
    pub request: Request,
}

/// The addresses that other members have reported, and whom each of them reaches.
#[derive(Debug, Default)]
pub struct Directory {
    /// Where each server is said to be.
    hints: BTreeMap<Id, Told<HostPort>>,
    /// The voters that each member reaches, and where.
    reaches: BTreeMap<Id, Told<Vec<Voter>>>,
    /// In how many reports in a row one voter has not reached another.
    misses: BTreeMap<(Id, Id), u8>,
    /// When each address was last asked.
    asked_ms: BTreeMap<HostPort, FreshTime>,
}

impl Directory {
    /// A member of this group is said to be at this address.
    pub fn add_hint(&mut self, now_ms: FreshTime, Voter { id, address }: Voter, record: Option<&Record>) {
        let is_voter = record.is_some_and(|record| record.lists(id));
        if is_voter || self.hints.contains_key(&id) || self.hints.len() < OTHER_HINTS_MAX {
            self.hints.insert(id, Told { what: address, at_ms: now_ms });
        }
    }

    /// A member of this group has answered `PEERS`.
    pub fn hear(&mut self, now_ms: FreshTime, from: Id, found: Vec<Voter>, record: Option<&Record>) {
        for voter in &found {
            self.add_hint(now_ms, voter.clone(), record);
        }
        for voter in record.filter(|record| record.lists(from)).map_or(&[][..], |record| &record.voters) {
            let misses = self.misses.entry((from, voter.id)).or_default();
            let is_found = voter.id == from || found.iter().any(|found| found.id == voter.id);
            *misses = if is_found { 0 } else { misses.saturating_add(1) };
        }
        self.reaches.insert(from, Told { what: found, at_ms: now_ms });
    }

    /// The addresses at which other members say that they reach the voter with this ID.
    pub fn reported_addresses(&self, id: Id) -> impl Iterator<Item = &HostPort> {
        let found = self.reaches.iter().filter(move |(from, _)| **from != id).flat_map(|(_, told)| &told.what);
        found.filter(move |voter| voter.id == id).map(|voter| &voter.address)
    }

    /// Whether another member says that it reaches a voter at this address.
    pub fn has_reported_voter_at(&self, address: &HostPort) -> bool {
        self.reaches.values().flat_map(|told| &told.what).any(|voter| voter.address == *address)
    }

    /// The addresses at which members of this group are said to be.
    pub fn hinted_addresses(&self) -> impl Iterator<Item = &HostPort> {
        self.hints.values().map(|told| &told.what)
    }

    /// Whether one member reaches another. A member that has not reported yet is assumed to reach everybody.
    fn reaches(&self, from: Id, to: Id) -> bool {
        self.reaches.get(&from).is_none_or(|told| told.what.iter().any(|voter| voter.id == to))
    }

    /// Whether one voter has said twice in a row that it does not reach another. One report may be older than its first call.
    pub fn keeps_missing(&self, from: Id, to: Id) -> bool {
        self.misses.get(&(from, to)).is_some_and(|misses| *misses >= 2)
    }

    /// The members outside the list that have made themselves known, and that the operator has not removed.
    pub fn unlisted_members(&self, record: &Record) -> impl Iterator<Item = Voter> {
        let hinted = self.hints.iter().map(|(id, told)| Voter { id: *id, address: told.what.clone() });
        hinted.filter(|member| !record.lists(member.id) && !record.has_removed(member.id, &member.address))
    }

    /// Rule 38: whether the record removes a member by its address alone. That member may not know its own address.
    pub fn is_removed_unawares(&self, id: Id, record: &Record) -> bool {
        let is_named = record.lists(id) || record.removed.has_id(id);
        !is_named && self.hints.get(&id).is_some_and(|told| record.removed.has_address(&told.what))
    }

    /// Whether the other voters could elect one of themselves and commit, if this server were lost now.
    pub fn survives_loss_of(&self, own_id: Id, record: &Record, peers: &Peers) -> bool {
        let mut others = Vec::new();
        for voter in record.voters.iter().filter(|voter| voter.id != own_id) {
            if let Contact::Answers(state) = peers.contact(peers.locate(voter))
                && state.id == voter.id
                && state.position.is_some()
            {
                others.push(state);
            }
        }
        others.iter().filter(|candidate| candidate.priority > 0).any(|candidate| {
            let is_linked = |id: Id| self.reaches(candidate.id, id) && self.reaches(id, candidate.id);
            record.has_majority(|id| id == candidate.id || others.iter().any(|state| state.id == id) && is_linked(id))
        })
    }

    /// Asks the addresses that are due. Call it with each tick.
    pub fn survey(&mut self, now_ms: FreshTime, survey: Survey, peers: &mut Peers, cx: &mut Context) {
        self.hints.retain(|id, told| now_ms - told.at_ms < Timer::Hint.ms() && *id != survey.own_id);
        self.reaches.retain(|_, told| now_ms - told.at_ms < Timer::Hint.ms());
        let lists = |id: &Id| survey.record.is_some_and(|record| record.lists(*id));
        self.misses.retain(|(from, to), _| self.reaches.contains_key(from) && lists(from) && lists(to));
        let addresses = self.addresses_to_ask(&survey, peers, cx);
        self.asked_ms.retain(|address, _| addresses.contains(address));
        for address in addresses {
            let listed = survey.record.and_then(|record| record.voters.iter().find(|voter| voter.address == address));
            let is_wrong = listed.zip(peers.id_at(&address)).is_some_and(|(voter, id)| voter.id != id);
            if is_wrong && address.0.parse::<IpAddr>().is_err() {
                // The name may lead to the right server by now, but an open link keeps the address that it had.
                peers.close_if_older(now_ms, Timer::Survey.ms(), &address, cx);
            }
            let has_answered = matches!(peers.contact(&address), Contact::Answers(_));
            let period_ms = if has_answered { Timer::Survey.ms() } else { Timer::VoterSearch.ms() };
            let is_due = self.asked_ms.get(&address).is_none_or(|&at_ms| now_ms - at_ms >= period_ms);
            let request = survey.request.clone();
            if is_due && !peers.awaits(&address, |open| *open == request) && peers.ask(now_ms, cx, &address, request) {
                self.asked_ms.insert(address, now_ms);
            }
        }
    }

    /// The other voters' addresses. While a voter is not found at its listed address, also every other address that it may have.
    fn addresses_to_ask(&self, survey: &Survey, peers: &Peers, cx: &Context) -> Vec<HostPort> {
        let voters = survey.record.map_or(&[][..], |record| &record.voters);
        let others = || voters.iter().filter(|voter| voter.id != survey.own_id);
        let mut addresses = survey.listed.clone();
        // Rule 37: the primary may have become a voter after this server's last record.
        let seeks_primary = survey.has_seeds && cx.node.is_replica() && !cx.node.is_linked();
        if !voters.is_empty() && !seeks_primary && others().all(|voter| peers.is_at(voter.id, &voter.address)) {
            // Rule 26: the operator must know whether the voters reach a spare before it replaces one of them.
            if let Some(record) = survey.record.filter(|record| record.lists(survey.own_id) && cx.node.is_replica()) {
                addresses.extend(self.unlisted_members(record).map(|member| member.address));
            }
            addresses.retain(|address| Some(address) != survey.own_address.as_ref());
        } else {
            addresses.extend(others().map(|voter| peers.locate(voter).clone()));
            addresses.extend(survey.hinted.iter().chain(cx.node.primary()).chain(&survey.seeds).cloned());
        }
        addresses.extend_from_slice(survey.abandoned);
        addresses.retain(|(host, _)| host != SEEN_HOST);
        addresses.sort();
        addresses.dedup();
        addresses
    }
}
