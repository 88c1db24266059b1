//! What a primary knows of the members in standby sites, and which of them holds each site's link (rule 43).
//!
//! The choice is only advice. A late or lost answer costs a second copy on the link or a pause of the standby, and never a wrong byte.

use crate::clocks::FreshTime;
use crate::quorum::formats::record::{Id, Voter};
use crate::quorum::formats::sites::MEMBERS_MAX;
use crate::quorum::formats::wire::{PeerState, Source, StandbyReport};
use crate::quorum::state::identity::is_forced_since;
use crate::quorum::timers::Timer;
use repl::mutants::{Mutant, breaks};
use std::collections::{BTreeMap, VecDeque};

/// The last report of a member.
#[derive(Debug)]
pub struct Heard {
    pub report: StandbyReport,
    at_ms: FreshTime,
    /// Since when the member has reported without a break.
    since_ms: FreshTime,
    /// The member had all that was committed [`Timer::SiteLag`] before its report.
    pub is_caught_up: bool,
}

impl Heard {
    pub fn is_recent(&self, now_ms: FreshTime) -> bool {
        now_ms - self.at_ms < Timer::StandbyReport.ms()
    }

    pub fn server(&self) -> Voter {
        Voter { id: self.report.state.id, address: self.report.address.clone() }
    }
}

/// The member that holds a site's link, and until when it keeps that place without a working link.
#[derive(Debug)]
struct Holder {
    id: Id,
    until_ms: FreshTime,
}

/// The standby members of one epoch's primary.
#[derive(Debug, Default)]
pub struct Holders {
    heard: BTreeMap<Id, Heard>,
    holders: BTreeMap<String, Holder>,
    /// The commit offsets of the last ticks, the oldest first.
    commits: VecDeque<(FreshTime, u64)>,
}

impl Holders {
    /// Each tick. `is_linked` says whether a member has a working link to this server.
    pub fn tick(&mut self, now_ms: FreshTime, commit: u64, is_linked: impl Fn(Id) -> bool) {
        self.commits.push_back((now_ms, commit));
        while self.commits.get(1).is_some_and(|(at_ms, _)| now_ms - *at_ms >= Timer::SiteLag.ms()) {
            self.commits.pop_front();
        }
        self.holders.retain(|_, holder| self.heard.contains_key(&holder.id));
        for holder in self.holders.values_mut().filter(|holder| is_linked(holder.id)) {
            holder.until_ms = now_ms + Timer::HolderGrace.ms();
        }
    }

    /// The commit offset of `age` ago, or the first one of this epoch.
    pub fn commit_before(&self, now_ms: FreshTime, age: Timer) -> u64 {
        let earlier = self.commits.iter().rfind(|(at_ms, _)| now_ms - *at_ms >= age.ms());
        earlier.or(self.commits.front()).map_or(0, |(_, commit)| *commit)
    }

    /// Whether another running server has reported with this ID.
    pub fn is_twin(&self, now_ms: FreshTime, report: &StandbyReport) -> bool {
        let known = self.heard.get(&report.state.id);
        known.is_some_and(|known| known.is_recent(now_ms) && known.report.address != report.address)
    }

    /// Takes a member's report to the primary of `epoch`.
    pub fn hear(&mut self, now_ms: FreshTime, epoch: u64, mut report: StandbyReport) {
        let PeerState { id, position, .. } = report.state;
        let known = self.heard.remove(&id);
        self.heard.retain(|_, other| other.report.address != report.address);
        if self.heard.len() == MEMBERS_MAX
            && let Some((&oldest, _)) = self.heard.iter().min_by_key(|(_, other)| other.at_ms)
        {
            self.heard.remove(&oldest);
        }
        // A handshake names no time, and neither does a member that has restarted with its data.
        if let Some(known) = known.as_ref().filter(|known| known.report.state.position <= position) {
            report.complete_until_ms = report.complete_until_ms.or(known.report.complete_until_ms);
        }
        let since_ms = known.filter(|known| known.is_recent(now_ms)).map_or(now_ms, |known| known.since_ms);
        let mark = self.commit_before(now_ms, Timer::SiteLag);
        let is_caught_up = position.is_some_and(|at| at.epoch == epoch && at.offset >= mark);
        self.heard.insert(id, Heard { report, at_ms: now_ms, since_ms, is_caught_up });
    }

    /// The last report of each member, however old.
    pub fn all(&self) -> impl Iterator<Item = &Heard> {
        self.heard.values()
    }

    /// The member that holds a site's link, or has just been chosen to.
    pub fn holder_of(&self, now_ms: FreshTime, site: &str) -> Option<Voter> {
        let holder = self.holders.get(site).filter(|holder| now_ms < holder.until_ms)?;
        self.heard.get(&holder.id).filter(|heard| heard.report.site == site).map(Heard::server)
    }

    /// Whom a member of this standby site is to follow. `is_linked` says whether a member has a working link to the primary of `epoch`.
    pub fn source_for(
        &mut self,
        now_ms: FreshTime,
        epoch: u64,
        id: Id,
        site: &str,
        is_linked: impl Fn(Id) -> bool,
    ) -> Source {
        if breaks(Mutant::QuorumEveryStandbyCrosses) {
            return Source::Holder;
        }
        if self.holder_of(now_ms, site).is_none()
            && let Some(id) = self.choose(now_ms, epoch, site, is_linked)
        {
            self.holders.insert(site.to_owned(), Holder { id, until_ms: now_ms + Timer::HolderStart.ms() });
        }
        match self.holder_of(now_ms, site) {
            Some(holder) if holder.id == id => Source::Holder,
            Some(holder) => Source::Via(holder),
            None => Source::Wait,
        }
    }

    /// The next holder: one that can probably resume, and if possible not the one whose link has just failed.
    fn choose(&self, now_ms: FreshTime, epoch: u64, site: &str, is_linked: impl Fn(Id) -> bool) -> Option<Id> {
        let can_resume = |state: &PeerState| {
            breaks(Mutant::QuorumHolderWithoutData)
                || state.position.is_some_and(|at| !is_forced_since(at.epoch, epoch))
        };
        let last = self.holders.get(site).map(|holder| holder.id);
        let rank = |heard: &&Heard| {
            let state = &heard.report.state;
            (can_resume(state), is_linked(state.id), Some(state.id) != last, state.position)
        };
        let candidates = || self.heard.values().filter(|heard| heard.report.site == site && heard.is_recent(now_ms));
        let best = &candidates().max_by_key(rank)?.report.state;
        // A full sync across the link begins only when a member with data has had the time to report.
        let has_waited = candidates().any(|heard| now_ms - heard.since_ms >= Timer::StandbyReport.ms());
        (can_resume(best) || is_linked(best.id) || has_waited).then_some(best.id)
    }
}
