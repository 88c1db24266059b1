//! The probes by which a primary makes sure that no later primary has answered a client (rule 16).
//!
//! Probes are numbered, and each reply waits for one probe. With `quorum-reads confirm` that is the next probe. With `lease` it is the
//! first probe that was sent at most [`Timer::Lease`] before the reply's command ended. Each voter has at most one probe in flight, and an
//! answer also counts for all earlier probes.

use crate::api::HostPort;
use crate::clocks::{BootTime, FreshTime};
use crate::context::Context;
use crate::quorum::api::Reads;
use crate::quorum::formats::record::{Id, Record};
use crate::quorum::formats::wire::{Request, SEEN_HOST};
use crate::quorum::state::local::LocalVoter;
use crate::quorum::timers::Timer;
use std::collections::{BTreeMap, VecDeque};

/// A primary's numbered heartbeats, and the voters' answers to them.
#[derive(Debug, Default)]
pub struct Probes {
    number: u64,
    /// The probes that may still grant a lease, each with the time just before it was sent.
    recent: VecDeque<(u64, BootTime)>,
    next_ms: FreshTime,
    /// The number of the last probe that was sent to each address.
    sent: BTreeMap<HostPort, u64>,
    /// The last number that each voter has answered, and when.
    answers: BTreeMap<Id, (u64, FreshTime)>,
    /// The last number that a majority has answered.
    confirmed: u64,
    /// A probe that no majority has answered yet, and when it was sent.
    overdue: Option<(u64, FreshTime)>,
    /// The latest probe has been offered to every address.
    is_sent: bool,
}

impl Probes {
    /// The number of the probe that the replies of a batch wait for. `boot_ms` was read after the batch.
    #[inline]
    pub fn needed(&mut self, reads: Reads, boot_ms: BootTime) -> u64 {
        while self.recent.front().is_some_and(|(_, sent_ms)| boot_ms - *sent_ms >= Timer::Lease.ms()) {
            self.recent.pop_front();
        }

        match self.recent.front() {
            Some((number, _)) if reads == Reads::Lease => *number,
            Some(_) | None => self.number + 1,
        }
    }

    pub fn confirmed(&self) -> u64 {
        self.confirmed
    }

    pub fn next_number(&self) -> u64 {
        self.number + 1
    }

    pub fn next_ms(&self) -> FreshTime {
        self.next_ms
    }

    /// Since when no majority answers.
    pub fn overdue_since_ms(&self) -> Option<FreshTime> {
        self.overdue.map(|(_, since_ms)| since_ms)
    }

    /// Whether a voter has answered the probe that a majority still lacks, if there is one.
    pub fn has_answered_overdue(&self, id: Id) -> bool {
        self.overdue.is_none_or(|(overdue, _)| self.has_answered(id, overdue))
    }

    /// Whether a voter has answered the probe with this number, or a later one.
    pub fn has_answered(&self, id: Id, number: u64) -> bool {
        self.answers.get(&id).is_some_and(|(answered, _)| *answered >= number)
    }

    pub fn answered_ms(&self, id: Id) -> Option<FreshTime> {
        self.answers.get(&id).map(|(_, at_ms)| *at_ms)
    }

    pub fn answered(&mut self, now_ms: FreshTime, record: &Record, own_id: Id, id: Id, number: u64) {
        if record.lists(id) {
            let answer = self.answers.entry(id).or_default();
            *answer = (answer.0.max(number), now_ms);
            self.count(now_ms, record, own_id);
        }
    }

    /// Updates the last confirmed probe, from the answers of the voters that `record` lists.
    pub fn count(&mut self, now_ms: FreshTime, record: &Record, own_id: Id) {
        self.answers.retain(|id, _| record.lists(*id));
        let answer = |id| if id == own_id { self.number } else { self.answers.get(&id).map_or(0, |answer| answer.0) };
        self.confirmed = record.reached_by(record.majority(), answer);
        if self.overdue.is_some_and(|(number, _)| number <= self.confirmed) {
            self.overdue = (self.confirmed < self.number).then_some((self.number, now_ms));
        }
    }

    /// Sends the next probe if it is time, or a reply waits for it (`wanted`).
    #[inline]
    pub fn advance(
        &mut self,
        now_ms: FreshTime,
        boot_ms: BootTime,
        wanted: u64,
        commit: u64,
        local: &mut LocalVoter,
        cx: &mut Context,
    ) {
        if now_ms >= self.next_ms || wanted > self.number && self.confirmed == self.number {
            self.number += 1;
            self.next_ms = now_ms + Timer::Probe.ms();
            self.is_sent = false;
            self.overdue.get_or_insert((self.number, now_ms));
            if cx.settings.quorum.reads == Reads::Lease {
                self.recent.push_back((self.number, boot_ms));
            }
            if let Some(record) = local.affiliation.record().filter(|record| record.voters.len() == 1) {
                // A lone voter gets no answer that would trigger the count, so count now.
                self.count(now_ms, record, local.id());
            }
        }

        if !self.is_sent {
            self.send(now_ms, commit, local, cx);
        }
    }

    /// Has the next round send the latest probe to the addresses that were skipped. Called when a peer has answered or the list has
    /// changed.
    pub fn retry(&mut self) {
        self.is_sent = false;
    }

    fn send(&mut self, now_ms: FreshTime, commit: u64, local: &mut LocalVoter, cx: &mut Context) {
        self.is_sent = true;
        let Some(&Record { group, epoch, .. }) = local.affiliation.record() else { return };

        let own_address = local.address();
        let mut addresses = local.voter_addresses();
        let abandoned = local.addresses.abandoned().reachable().iter();
        addresses.extend(abandoned.filter(|address| local.peers.id_at(address) != Some(local.id())).cloned());
        // The seeds of a site that returns empty may name only that site. A probe tells it of the group (rule 27).
        // A standby without a record may know only a voter, which does not serve it (rule 42).
        addresses.extend(local.empty_site_members().cloned());
        self.sent.retain(|address, _| addresses.contains(address));

        let primary = own_address.unwrap_or_else(|| (SEEN_HOST.into(), local.addresses.announced().1));
        for address in addresses {
            let is_due = self.sent.get(&address).is_none_or(|number| *number < self.number)
                && !local.peers.awaits(&address, |request| matches!(request, Request::Probe { .. }));
            if !is_due {
                continue;
            }

            let request = Request::Probe { group, epoch, number: self.number, primary: primary.clone(), commit };
            let is_asked = local.peers.ask(now_ms, cx, &address, request);
            if is_asked {
                self.sent.insert(address, self.number);
            }
        }
    }
}
