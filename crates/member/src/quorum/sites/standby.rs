//! A member in a standby site: it reports to the primary, and follows the server that the primary names (rules 43 and 45).

use crate::api::{HostPort, Now};
use crate::clocks::FreshTime;
use crate::context::Context;
use crate::quorum::election::source::{Choice, News, whom_to_follow};
use crate::quorum::formats::record::Voter;
use crate::quorum::formats::wire::{PeerRole, PeerState, Request, Source, StandbyReport};
use crate::quorum::role::{Role, RoleState};
use crate::quorum::state::affiliation::Affiliation;
use crate::quorum::state::local::LocalVoter;
use crate::quorum::timers::Timer;
use repl::mutants::{Mutant, breaks};

/// The primary that has answered the last report.
#[derive(Debug)]
struct Answer {
    primary: Voter,
    at_ms: FreshTime,
}

/// What a member knows as a standby.
#[derive(Debug, Default)]
pub struct Standby {
    asked_ms: Option<FreshTime>,
    answer: Option<Answer>,
    /// The sender of the last probe, which may be a primary that no record of this server lists.
    prober: Option<HostPort>,
    /// The last commit offset that a primary has named.
    commit: Option<u64>,
    /// The time in the last heartbeat of the data, Unix milliseconds.
    complete_until_ms: Option<i64>,
}

impl Standby {
    /// A primary has sent a probe. The next tick asks it for a source, unless it has answered already.
    pub fn note_probe(&mut self, primary: HostPort) {
        if self.prober.replace(primary.clone()) != Some(primary) {
            self.asked_ms = None;
        }
    }

    /// A full sync has replaced the data. Its age is unknown until the next heartbeat.
    pub fn data_replaced(&mut self) {
        self.complete_until_ms = None;
    }

    /// The data has all writes that were acknowledged before this Unix time in milliseconds, by the primary's clock.
    pub fn complete_until_ms(&self) -> Option<i64> {
        self.complete_until_ms
    }

    /// How many committed bytes data that ends at `offset` is known to lack.
    pub fn missing_bytes(&self, offset: u64) -> Option<u64> {
        self.commit.map(|commit| commit.saturating_sub(offset))
    }

    /// Rule 45: a heartbeat with this time has run. A standby gets it only once it is committed, and after all that was acknowledged
    /// before it.
    pub fn hear_heartbeat(&mut self, now: Now, sent_ms: i64, role_state: &RoleState) {
        // A candidate may fetch bytes that are not committed.
        if role_state.local.is_standby_by_record() && !role_state.is_campaigning() && sent_ms > 0 {
            let until_ms = if breaks(Mutant::QuorumStandbyCountsArrival) { now.unix_s * 1000 } else { sent_ms };
            self.complete_until_ms = Some(until_ms);
        }
    }

    /// Reports to the primary. While none answers, the report goes to every known server. Call it with each tick.
    pub fn tick(&mut self, now_ms: FreshTime, state: PeerState, local: &mut LocalVoter, cx: &mut Context) {
        // A member without a record has only the primary's word. If it forgot that, it would stay with a source that has no data for it.
        if !matches!(local.affiliation, Affiliation::Joining { .. }) || breaks(Mutant::QuorumEmptyStandbyForgets) {
            local.place.expire_told_standby(now_ms);
        }
        if !local.is_standby() {
            *self = Self::default();
            return;
        }
        self.answer.take_if(|answer| now_ms - answer.at_ms >= Timer::StandbyReport.ms());
        if self.asked_ms.is_some_and(|at_ms| now_ms - at_ms < Timer::Standby.ms()) {
            return;
        }
        self.asked_ms = Some(now_ms);
        let Some(address) = local.addresses.as_sender() else { return };
        let report = StandbyReport {
            site: local.place.site().to_owned(),
            address,
            complete_until_ms: self.complete_until_ms,
            state,
        };
        for address in self.recipients(local, cx) {
            if !local.peers.awaits(&address, |request| matches!(request, Request::Standby(_))) {
                local.peers.ask(now_ms, cx, &address, Request::Standby(report.clone()));
            }
        }
    }

    fn recipients(&self, local: &LocalVoter, cx: &Context) -> Vec<HostPort> {
        if let Some(answer) = &self.answer {
            return vec![answer.primary.address.clone()];
        }
        let mut all =
            [local.voter_addresses(), local.site_addresses(), local.addresses.other_seeds(&local.affiliation)].concat();
        all.extend(local.addresses.hinted(&local.affiliation));
        all.extend(cx.node.primary().into_iter().chain(&self.prober).cloned());
        all.sort();
        all.dedup();
        all
    }

    /// The server at this address has answered a report, and is not the primary.
    pub fn hear_refusal(&mut self, address: &HostPort) {
        if self.answer.take_if(|answer| answer.primary.address == *address).is_some() {
            self.asked_ms = None;
        }
    }

    /// The primary at `address`, which has this state, has named a source and its commit offset.
    pub fn hear_source(
        &mut self,
        now: Now,
        address: HostPort,
        primary: PeerState,
        (source, commit): (Source, u64),
        role_state: &mut RoleState,
        cx: &mut Context,
    ) {
        let now_ms = now.fresh();
        let RoleState { role: Role::Follower(follower, election), local, .. } = role_state else { return };
        let is_ours = local.affiliation.group().is_none_or(|group| primary.open_group() == Some(group));
        let has_latest_epoch = !local.affiliation.is_bound() || primary.promised == local.identity.highest_epoch();
        let is_latest = primary.role == PeerRole::Primary && has_latest_epoch;
        if !local.is_standby() || !cx.node.is_replica() || !is_ours || !is_latest {
            return;
        }
        // A primary may answer at several addresses, and the link should not move between them.
        let known = self.answer.take().map(|answer| answer.primary).filter(|known| known.id == primary.id);
        let server = known.unwrap_or(Voter { id: primary.id, address });
        self.answer = Some(Answer { primary: server.clone(), at_ms: now_ms });
        if source == Source::Active {
            local.place.forget_told_standby();
        } else {
            local.place.note_told_standby(now_ms);
        }
        self.commit = Some(commit).filter(|commit| *commit > 0).or(self.commit);
        if local.affiliation.is_bound() {
            // A voter with an old record must not take this server's silence for a lost primary.
            local.silence.note_probe(now_ms);
            local.identity.observe_primary(primary.promised);
            follower.note_commit(primary.promised, commit);
            follower.note_followed(primary.promised);
        }
        let situation = follower.situation(now, election, local, cx);
        if let Choice::Follow(source, reason) = whom_to_follow(&situation, News::Advice { primary: server, source }) {
            role_state.follow(now, source, reason, cx);
        }
    }
}
