//! When a replica asks the voters for their states, and what it does with the answers (rules 7, 14, 18 and 66).
//!
//! ```text
//!   Idle ── a reason ─► Polling ─┬─ a later primary ─► follow it
//!    ▲                           ├─ a majority ──────► Candidate ► won
//!    └──── a random pause ───────┴─ FORCE ───────────► Forcing ──► founded again
//! ```

use super::ballot::{Ballot, Fetch, Outcome};
use super::force::{self, Finding, Force, Health};
use super::poll::Poll;
use super::source::{Choice, Findings, News, Reason, Situation, whom_to_follow};
use crate::api::HostPort;
use crate::clocks::{FreshTime, RoundTime};
use crate::context::Context;
use crate::quorum::api::{CommandError, Counts};
use crate::quorum::formats::record::{Position, Record};
use crate::quorum::formats::wire::{PeerRole, PeerState, Reply};
use crate::quorum::state::local::LocalVoter;
use crate::quorum::state::peers::{Contact, Exchange};
use crate::quorum::state::twins::Suspicion;
use crate::quorum::timers::Timer;
use repl::mutants::{Mutant, breaks};
use std::cmp::Reverse;

/// Why a server campaigns although the primary may be well.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// `REPLICAOF NO ONE`.
    Command,
    /// The other shards of a cluster have found the primary failed.
    Verdict,
    /// The primary of this epoch has stepped down to hand over to this server.
    Handover(u64),
    /// `REPLICAOF NO ONE FORCE`.
    Force(Force),
}

impl Order {
    fn is_force(self) -> bool {
        matches!(self, Self::Force(_))
    }

    fn reason(self, cx: &Context) -> &'static str {
        match self {
            Self::Command if cx.node.is_clustered() => "it was told CLUSTER FAILOVER",
            Self::Command | Self::Force(_) => "it was told REPLICAOF NO ONE",
            Self::Verdict => "the cluster has marked the primary as failed",
            Self::Handover(_) => "the primary has handed its role over",
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct Ordered {
    order: Order,
    /// The latest epoch that had a primary when the order to campaign came.
    /// A probe from the primary of a later epoch cancels the order, unless the order is `FORCE`.
    epoch: u64,
    progress_ms: FreshTime,
}

#[derive(Debug, Default)]
enum Phase {
    #[default]
    Idle,
    Polling(Poll),
    /// The second field is the primary that the server followed before.
    Candidate(Box<Ballot>, Option<HostPort>),
    /// The server fetches up to this position before it founds the group again.
    Forcing(Fetch, Position, Option<HostPort>),
}

/// What the member is to do.
#[derive(Debug)]
pub enum Decision {
    Follow(HostPort, Reason),
    Lead {
        epoch: u64,
        not_before_ms: FreshTime,
    },
    /// Found the group again.
    Found(Force),
}

/// What an election needs to know about the server.
#[derive(Clone, Copy, Debug)]
pub struct ElectionInputs<'a> {
    pub now_ms: FreshTime,
    /// [`Now::ms`](crate::Now::ms), for the node.
    pub round: RoundTime,
    /// The server as it was before this step.
    pub situation: &'a Situation,
    pub is_stopping: bool,
    /// Rule 48: another site may have taken over, and has yet to answer.
    pub awaits_other_sites: bool,
}

/// A follower's election state: its polls (Raft's pre-vote), an order to campaign, and its candidacy.
#[derive(Debug, Default)]
pub struct Election {
    phase: Phase,
    order: Option<Ordered>,
    next_ms: FreshTime,
    /// How often in a row the server has held back so that a better candidate can campaign first.
    deferrals: usize,
    /// Since when this unfit server has waited for a fit voter to campaign.
    stood_back_ms: Option<FreshTime>,
    /// How many polls in a row have shown a later epoch but not its primary.
    searches: usize,
    /// The last poll had an answer from every voter of a full list.
    has_seen_all: bool,
    /// Since when no poll has had an answer from every voter of a full list.
    lacks_voter_ms: Option<FreshTime>,
    /// Since when every poll has shown that no election can be won, and whether that has been logged.
    blocked: Option<(FreshTime, bool)>,
}

impl Election {
    pub fn is_ordered(&self) -> bool {
        self.order.is_some()
    }

    /// If the server has an order to campaign, the latest epoch that had a primary when the order came.
    pub fn ordered_in(&self) -> Option<u64> {
        self.order.map(|ordered| ordered.epoch)
    }

    /// Whether the server has left its primary to campaign.
    pub fn is_candidate(&self) -> bool {
        matches!(self.phase, Phase::Candidate(..) | Phase::Forcing(..))
    }

    pub fn has_seen_all(&self) -> bool {
        self.has_seen_all
    }

    /// Whether a voter has been missing for so long that the primary would replace it.
    fn has_seen_vacancy(&self, now_ms: FreshTime, cx: &Context) -> bool {
        self.lacks_voter_ms.is_some_and(|since_ms| now_ms - since_ms > cx.settings.replication.timeout_ms)
    }

    /// Whether the server asks for its source's data in order to found the group again.
    pub fn is_forced(&self) -> bool {
        self.force().is_some()
    }

    fn force(&self) -> Option<Force> {
        if let Order::Force(force) = self.order?.order { Some(force) } else { None }
    }

    pub fn order(&mut self, now_ms: FreshTime, round: RoundTime, order: Order, local: &LocalVoter, cx: &mut Context) {
        let is_repeated = self.order.is_some_and(|ordered| ordered.order == order);
        if is_repeated && order.is_force() && matches!(self.phase, Phase::Polling(_) | Phase::Forcing(..)) {
            // Starting over would discard the poll or the fetch, so a script that repeats the command would keep them from ever finishing.
            return;
        }

        if order.is_force() {
            self.abort_candidacy(round, cx);
        } else if self.is_forced() {
            return;
        }

        self.order = Some(Ordered { order, epoch: local.identity.epoch_with_primary(), progress_ms: now_ms });
        self.next_ms = now_ms;
        if matches!(self.phase, Phase::Polling(_)) && !is_repeated {
            self.phase = Phase::Idle;
        }
    }

    /// Cancels any poll, order or candidacy, because the server's link has changed. The next poll begins no earlier than `next_ms`.
    pub fn cancel(&mut self, next_ms: FreshTime) {
        *self = Self { next_ms, ..Self::default() };
    }

    /// Ends this server's own candidacy and delays its next poll, so that the candidate that got its promise has time to win.
    pub fn yield_to_candidate(&mut self, now_ms: FreshTime, round: RoundTime, cx: &mut Context) {
        self.abort_candidacy(round, cx);
        self.next_ms = now_ms + Timer::PrimarySearch.ms();
        self.deferrals = 0;
        self.stood_back_ms = None;
    }

    /// The primary of this epoch has sent a probe.
    pub fn observe_primary(&mut self, epoch: u64, cx: &mut Context) {
        self.deferrals = 0;
        self.stood_back_ms = None;
        if self.order.is_some_and(|ordered| epoch > ordered.epoch && !ordered.order.is_force()) {
            self.order = None;
            cx.notice(format!("Commit quorum: no longer a candidate, since epoch {epoch} has a primary"));
        }
    }

    /// When the next step is due, if no answer comes before.
    pub fn next_ms(&self, now_ms: FreshTime, local: &LocalVoter, cx: &Context) -> Option<FreshTime> {
        match self.phase {
            Phase::Idle => self.due_ms(local, cx),
            Phase::Polling(_) | Phase::Candidate(..) | Phase::Forcing(..) => Some(now_ms + Timer::Stragglers.ms() / 2),
        }
    }

    /// When the next poll begins.
    fn due_ms(&self, local: &LocalVoter, cx: &Context) -> Option<FreshTime> {
        let after_ms = cx.settings.quorum.failover_after_ms;
        if self.order.is_none() && local.is_standby() {
            // A standby never campaigns by itself, and finds the primary through its reports.
            None
        } else if self.order.is_some() || cx.node.primary().is_none() || !local.is_listed() {
            Some(self.next_ms)
        } else if after_ms == 0 {
            None
        } else if local.suspects_crash() {
            Some(self.next_ms.max(local.silence.reaches_at(Timer::Crash.ms())))
        } else {
            Some(self.next_ms.max(local.silence.reaches_at(after_ms + local.patience.for_probe_ms())))
        }
    }

    pub fn hear(
        &mut self,
        now_ms: FreshTime,
        Exchange { address, request, sent_ms, reply }: Exchange,
        local: &LocalVoter,
    ) {
        let is_foreign =
            reply.state().is_some_and(|state| state.group != local.affiliation.group() || state.id == local.id());
        match (&mut self.phase, reply) {
            _ if is_foreign => {}
            (Phase::Polling(poll), Reply::State(state)) => poll.hear(sent_ms, address, state),
            (Phase::Polling(poll), Reply::Crashed(state)) => poll.hear_of_crash(sent_ms, address, state),
            (Phase::Candidate(ballot, _), reply) => ballot.hear(now_ms, address, &request, reply),
            (Phase::Idle | Phase::Polling(_) | Phase::Forcing(..), _) => {}
        }
    }

    /// Whether [`Election::step`] has anything to do.
    #[inline]
    pub fn is_due(&self, now_ms: FreshTime, local: &LocalVoter, cx: &Context) -> bool {
        !matches!(self.phase, Phase::Idle) || self.due_ms(local, cx).is_some_and(|due_ms| now_ms >= due_ms)
    }

    /// Does what is due in the present phase.
    pub fn step(
        &mut self,
        at: ElectionInputs,
        local: &mut LocalVoter,
        counts: &mut Counts,
        cx: &mut Context,
    ) -> Option<Decision> {
        let patience_ms = self.patience_ms(local, cx);
        match &mut self.phase {
            Phase::Idle => {
                self.begin_poll(at.now_ms, local, cx);
                None
            }
            Phase::Polling(poll) => {
                let is_over = poll.check_over(at.now_ms, patience_ms, local);
                if !is_over {
                    return None;
                }
                let Phase::Polling(poll) = std::mem::take(&mut self.phase) else { unreachable!("it was polling") };
                self.conclude(at, &poll, local, counts, cx)
            }
            Phase::Candidate(ballot, _) => {
                if let (Some(ordered), Some(fetch)) = (&mut self.order, &ballot.fetch) {
                    ordered.progress_ms = fetch.moved_ms();
                }

                let lost_source = ballot.has_lost_source(local).then_some(Outcome::Lost("the furthest voter is gone"));
                let removed =
                    local.is_removed().then_some(Outcome::Lost("this server has been removed from the group"));
                let outcome =
                    removed.or_else(|| ballot.advance(at.now_ms, at.round, at.situation, local, cx)).or(lost_source)?;

                let epoch = ballot.epoch;
                counts.elections_won += u64::from(matches!(outcome, Outcome::Won { .. }));
                self.end_candidacy(at, epoch, outcome, local, cx)
            }
            Phase::Forcing(fetch, target, _) => {
                if let Some(ordered) = &mut self.order {
                    ordered.progress_ms = fetch.moved_ms();
                }
                if local.position(cx) >= Some(*target) && !cx.engine.script_suspended {
                    return self.finish_force(at, local, cx);
                }

                let is_stalled = fetch.check_stalled(at.now_ms, cx);
                if is_stalled {
                    self.abort_candidacy(at.round, cx);
                }
                None
            }
        }
    }

    /// How long a poll that has a majority waits for the other answers.
    fn patience_ms(&self, local: &LocalVoter, cx: &Context) -> i64 {
        match self.order.map(|ordered| ordered.order) {
            Some(Order::Command | Order::Verdict | Order::Handover(_)) => 0,
            Some(Order::Force(_)) => Timer::Poll.ms(),
            None if self.awaits_better_voter(local, cx) || self.awaits_primary(local, cx) => {
                Timer::Distant.ms() + self.rival_wait_ms(local)
            }
            None => Timer::Stragglers.ms() + self.rival_wait_ms(local),
        }
    }

    /// Rule 53: how long a voter that has not answered may be storing a promise. Without this wait, all voters would campaign at once.
    fn rival_wait_ms(&self, local: &LocalVoter) -> i64 {
        let is_rival = |state: &PeerState| state.role != PeerRole::Primary && state.may_campaign();
        let awaits_rival = matches!(&self.phase, Phase::Polling(poll) if poll.awaits(local, is_rival));
        if awaits_rival { local.patience.for_answer_ms() } else { 0 }
    }

    /// Rule 40: whether this server looks for the primary, and the poll shows that there is one but lacks its answer.
    /// Otherwise a server that is far from the primary and near a majority would never find it, and might depose it.
    fn awaits_primary(&self, local: &LocalVoter, cx: &Context) -> bool {
        if breaks(Mutant::QuorumMissesDistantPrimary) {
            return false;
        }
        let Phase::Polling(poll) = &self.phase else { return false };

        // After a switch or a disaster, the primary is in another site and in no list that this server has.
        if let Some(record) = local.affiliation.record().filter(|record| record.sites.is_some())
            && poll.awaits(local, |state| state.role == PeerRole::Primary && state.promised > record.epoch)
        {
            return true;
        }

        let is_looking = cx.node.primary().is_none() || !local.is_listed();
        is_looking && poll.misses_primary()
    }

    /// Rule 40: whether the poll lacks the answer of a voter that should campaign first. The lost primary is not waited for.
    fn awaits_better_voter(&self, local: &LocalVoter, cx: &Context) -> bool {
        if breaks(Mutant::QuorumDistanceBeatsPriority) {
            return false;
        }
        let Phase::Polling(poll) = &self.phase else { return false };
        let is_better = |state: &PeerState| state.may_campaign() && state.priority < cx.settings.quorum.priority;
        local.is_listed() && poll.awaits(local, |state| state.role != PeerRole::Primary && is_better(state))
    }

    fn begin_poll(&mut self, now_ms: FreshTime, local: &mut LocalVoter, cx: &mut Context) {
        let timeout_ms = cx.settings.replication.timeout_ms;
        if self.order.is_some_and(|ordered| now_ms - ordered.progress_ms > timeout_ms) {
            self.order = None;
            cx.warn("Commit quorum: no longer a candidate, since it has made no progress for repl-timeout");
        }

        let addresses = if self.is_forced() {
            force::sightings(local).into_iter().map(|sighting| sighting.address).collect()
        } else {
            let mut addresses = [local.voter_addresses(), known_primaries(local)].concat();
            addresses.sort();
            addresses.dedup();
            addresses
        };
        self.phase = Phase::Polling(Poll::begin(now_ms, addresses, local, cx));
    }

    fn end_candidacy(
        &mut self,
        at: ElectionInputs,
        epoch: u64,
        outcome: Outcome,
        local: &mut LocalVoter,
        cx: &mut Context,
    ) -> Option<Decision> {
        match outcome {
            Outcome::Won { not_before_ms } => {
                // Rule 11: a primary that hands over has given up its lease, but only for the next epoch.
                let is_waived = self.order.is_some_and(|ordered| ordered.order == Order::Handover(epoch - 1));
                Some(Decision::Lead { epoch, not_before_ms: if is_waived { at.now_ms } else { not_before_ms } })
            }
            Outcome::Lost(why) => {
                cx.notice(format!("Commit quorum: epoch {epoch} is not won, since {why}"));
                local.patience.note_failure();
                self.stood_back_ms = None;
                self.abort_candidacy(at.round, cx);
                self.next_ms = at.now_ms + Timer::PollPause.ms() + local.random_ms(4 * Timer::PollPause.ms());
                None
            }
        }
    }

    /// Ends a poll or a candidacy, and returns to the primary that the server followed before.
    fn abort_candidacy(&mut self, round: RoundTime, cx: &mut Context) {
        match std::mem::take(&mut self.phase) {
            Phase::Candidate(_, Some((host, port))) | Phase::Forcing(_, _, Some((host, port))) => {
                cx.node.follow(round.ms(), host, port);
                // Delay reconnecting: the old primary has most likely stepped down, and the next candidacy would close the link again.
                cx.node.drop_link(round.ms(), Some(Timer::PrimarySearch.ms()));
            }
            Phase::Candidate(_, None) | Phase::Forcing(_, _, None) => cx.node.resign(round.ms(), None),
            Phase::Idle | Phase::Polling(_) => {}
        }
    }

    /// Acts on the answers of a poll: forces, follows, campaigns, or waits for the next poll.
    fn conclude(
        &mut self,
        at: ElectionInputs,
        poll: &Poll,
        local: &mut LocalVoter,
        counts: &mut Counts,
        cx: &mut Context,
    ) -> Option<Decision> {
        self.schedule_poll(at.now_ms, local, cx);
        let has_vacancy = self.has_seen_vacancy(at.now_ms, cx);
        self.has_seen_all = poll.has_seen_all(local);
        self.lacks_voter_ms = if self.has_seen_all { None } else { self.lacks_voter_ms.or(Some(at.now_ms)) };

        if self.is_forced() {
            return self.begin_force(at, poll, local, cx);
        }

        if poll.misses_primary() && local.is_listed() && !breaks(Mutant::QuorumCloneKeepsId) {
            local.seek_twin(at.now_ms, Suspicion::PrimaryUnseen, cx);
        }

        let choice = whom_to_follow(at.situation, News::Poll(self.findings(poll, has_vacancy, local, cx)));
        if let Choice::Follow(source, reason) = choice {
            return Some(Decision::Follow(source, reason));
        }
        if self.order.is_none() && local.is_standby() {
            // Rule 42: a standby never campaigns by itself.
            return None;
        }

        self.searches = if choice == Choice::KeepLooking { self.searches + 1 } else { 0 };
        self.explain(at.now_ms, poll, local, cx);

        // Rule 7: a candidacy needs a majority that answers, and does not disturb another one.
        let promised = local.identity.highest_epoch();
        let has_rival = poll.states().any(|state| state.role == PeerRole::Candidate && state.promised == promised);
        let is_barred =
            local.is_abandoned() || local.is_removed() || local.must_convert_to_lead(cx) || local.identity.is_storing();
        if !local.has_data(cx) || is_barred || !poll.has_majority(local, |_| true) || has_rival {
            return None;
        }

        let record = local.affiliation.record().expect("a server with data has a record").clone();
        let why = self.reason(at, poll, &record, local, cx)?;
        self.campaign(at, poll, record, &why, local, cx);
        counts.elections += 1;
        self.step(at, local, counts, cx)
    }

    fn schedule_poll(&mut self, now_ms: FreshTime, local: &mut LocalVoter, cx: &Context) {
        let can_campaign = local.has_data(cx) && (local.is_listed() || cx.node.primary().is_none());
        let pause_ms = if self.order.is_some() || can_campaign {
            Timer::PollPause.ms() + local.random_ms(Timer::PollPause.ms())
        } else {
            Timer::PrimarySearch.ms()
        };
        self.next_ms = now_ms + pause_ms;
    }

    /// The servers in a poll that this server might follow instead of campaigning.
    fn findings(&self, poll: &Poll, has_vacancy: bool, local: &LocalVoter, cx: &Context) -> Findings {
        let epoch = local.identity.highest_epoch();
        // Polls may never reach the primary, because it may have become a voter after this server's last record.
        // A server without `replicaof` may also have forgotten the primary of its own epoch.
        let may_miss_primary =
            local.addresses.has_seeds() || local.affiliation.record().is_none_or(|record| record.epoch < epoch);
        let hears_primary =
            |state: &PeerState| state.position.is_some_and(|at| at.epoch == epoch) && poll.has_live_primary(state);

        Findings {
            epoch,
            primary: poll.find(|state| state.role == PeerRole::Primary && state.promised == epoch),
            witness: if may_miss_primary { poll.find(hears_primary) } else { None },
            searches: self.searches,
            ended_at: poll.ended_at(local, cx),
            has_vacancy,
        }
    }

    /// Rules 7 and 8: the server promises the next epoch to itself, and leaves its primary.
    fn campaign(
        &mut self,
        at: ElectionInputs,
        poll: &Poll,
        record: Record,
        why: &str,
        local: &mut LocalVoter,
        cx: &mut Context,
    ) {
        let former_primary = cx.node.primary().cloned();
        let epoch = local.identity.highest_epoch() + 1;
        let has_own_promise = local.identity.grant_promise(epoch, local.id());
        assert!(has_own_promise, "nobody has an epoch after the last promise");

        cx.notice(format!("Commit quorum: standing for epoch {epoch}, since {why}"));
        cx.node.drop_link(at.round.ms(), None);
        if !local.identity.is_promise_safe() {
            local.store(cx, local.file(local.identity.durability()));
        }

        self.phase =
            Phase::Candidate(Box::new(Ballot::new(at.now_ms, epoch, record, poll.addresses(), local)), former_primary);
        self.deferrals = 0;
    }

    /// Rule 14: founds the group again, after a fetch if another member has more data.
    fn begin_force(
        &mut self,
        at: ElectionInputs,
        poll: &Poll,
        local: &mut LocalVoter,
        cx: &mut Context,
    ) -> Option<Decision> {
        let is_allowed = self.recheck_force(at, local, cx);
        if !is_allowed {
            return None;
        }
        let must_wait = self.must_wait_to_force(at.now_ms, poll, local);
        if must_wait {
            return None;
        }

        let promised = local.identity.highest_epoch();
        let Some((target, source)) = poll.furthest().filter(|(position, _)| Some(*position) > local.position(cx))
        else {
            return self.force().map(Decision::Found);
        };

        // Once the source has promised the epoch to this server, it serves the fetch even though it has no primary.
        let request = local.candidacy(local.affiliation.group()?, promised + 1, cx);
        local.peers.ask(at.now_ms, cx, source, request);

        let former_primary = cx.node.primary().cloned();
        let news = News::Ahead { furthest: source.clone(), fetching: None };
        if let Choice::Fetch(source) = whom_to_follow(at.situation, news) {
            self.phase = Phase::Forcing(Fetch::begin(at.now_ms, at.round, source, cx), target, former_primary);
        }
        None
    }

    /// Rule 14: the fetch has ended.
    fn finish_force(&mut self, at: ElectionInputs, local: &LocalVoter, cx: &mut Context) -> Option<Decision> {
        let is_allowed = self.recheck_force(at, local, cx);
        if !is_allowed {
            self.abort_candidacy(at.round, cx);
            return None;
        }

        if self.must_poll_again(local, cx) {
            cx.warn(
                "Commit quorum: FORCE waits until the members that the fetched data names have answered. \
                 REPLICAOF NO ONE FORCE PREVIEW shows who answers",
            );
            self.abort_candidacy(at.round, cx);
            return None;
        }
        self.force().map(Decision::Found)
    }

    /// Rule 14: whether `FORCE` may continue. It ends if the group has found a primary since the command.
    fn recheck_force(&mut self, at: ElectionInputs, local: &LocalVoter, cx: &mut Context) -> bool {
        if local.must_convert_to_lead(cx) {
            cx.warn(format!("Commit quorum: FORCE is called off, since {}", CommandError::Unconverted));
            self.order = None;
            return false;
        }

        let health = force::health(at.now_ms, local);
        if health == Health::Led {
            cx.warn("Commit quorum: FORCE is called off, since a primary with a majority answers");
            self.order = None;
        }
        health == Health::Leaderless
    }

    /// Rule 14: whether the fetched record lists members that may have more data.
    fn must_poll_again(&self, local: &LocalVoter, cx: &Context) -> bool {
        if breaks(Mutant::QuorumForcesPastLoading) {
            return false;
        }
        self.force().is_some_and(|force| force::must_look_again(force, local, local.position(cx)))
    }

    /// Whether a known member may have more data than the answers of this poll show (rule 14).
    fn must_wait_to_force(&mut self, now_ms: FreshTime, poll: &Poll, local: &LocalVoter) -> bool {
        if breaks(Mutant::QuorumForcesPastLoading) {
            return false;
        }

        let ordered = self.order.as_mut().expect("FORCE is an order");
        let sightings = force::sightings(local);
        if sightings.iter().any(|sighting| sighting.finding == Finding::Loading) {
            // Loading has no time limit and ends by itself, so the order must not expire meanwhile.
            ordered.progress_ms = now_ms;
            return true;
        }

        let missed_poll = sightings.iter().any(|sighting| {
            matches!(sighting.finding, Finding::Data { .. }) && !poll.has_answer_from(&sighting.address)
        });
        missed_poll || ordered.order == Order::Force(Force::IfAllAnswer) && force::may_overlook_data(local, &sightings)
    }

    /// Logs once why the polls lead to no primary, if the obstacle persists.
    fn explain(&mut self, now_ms: FreshTime, poll: &Poll, local: &LocalVoter, cx: &mut Context) {
        let Some(why) = obstacle(poll, self.is_ordered(), local, cx) else {
            self.blocked = None;
            return;
        };

        let (since_ms, is_logged) = self.blocked.unwrap_or((now_ms, false));
        let is_due = now_ms - since_ms >= Timer::Explain.ms();
        self.blocked = Some((since_ms, is_due));
        if is_due && !is_logged {
            cx.warn(format!("Commit quorum: no primary can be elected, since {why}"));
        }
    }

    /// Why the server campaigns, if it does. The caller has checked that a majority has answered, with no later primary or rival candidate.
    fn reason(
        &mut self,
        at: ElectionInputs,
        poll: &Poll,
        record: &Record,
        local: &LocalVoter,
        cx: &Context,
    ) -> Option<String> {
        let is_chosen = self.order.is_some_and(|ordered| ordered.order != Order::Verdict);
        if !is_chosen {
            let stands_back = self.stands_back(at.now_ms, poll, record, local, cx);
            if stands_back {
                return None;
            }
        }

        if let Some(ordered) = self.order {
            // A winner that stops at once would only cost another election.
            let is_automatic = matches!(ordered.order, Order::Handover(_) | Order::Verdict);
            if at.is_stopping && is_automatic && !breaks(Mutant::QuorumLeadsWhileStopping) {
                return None;
            }
            return Some(ordered.order.reason(cx).into());
        }

        if at.is_stopping || at.awaits_other_sites {
            return None;
        }
        if cx.node.primary().is_some() || was_replica(local, cx) {
            return self.reason_from_silence(at.now_ms, poll, record, local, cx);
        }

        let has_later_primary =
            poll.states().any(|state| state.promised > record.epoch && poll.has_live_primary(state));
        (!has_later_primary).then(|| "it was the primary, and finds no other".into())
    }

    /// Rule 58: whether this server is unfit, and leaves the election to a fit voter. An unfit primary is better than none,
    /// so the wait ends if no such voter campaigns.
    fn stands_back(
        &mut self,
        now_ms: FreshTime,
        poll: &Poll,
        record: &Record,
        local: &LocalVoter,
        cx: &Context,
    ) -> bool {
        // Rule 60: any other ailment only stops or slows writes, while a wrong clock deletes keys.
        let is_last_choice = local.time_of_day.is_wrong() && !breaks(Mutant::QuorumTrustsWrongClock);
        let is_better = |state: &PeerState| {
            let is_preferred = local.fitness.ailment().is_some() || local.time_of_day.is_ahead_of(state.id);
            record.lists(state.id)
                && (is_preferred && state.may_campaign() || is_last_choice && state.position.is_some())
        };

        let wait_ms = if poll.states().any(is_better) || poll.awaits(local, is_better) {
            cx.settings.quorum.failover_after_ms + Timer::StandBack.ms()
        } else if local.awaits_clocks() {
            Timer::Survey.ms() + Timer::ClockAnswer.ms()
        } else {
            return false;
        };

        let since_ms = *self.stood_back_ms.get_or_insert(now_ms);
        now_ms - since_ms < wait_ms
    }

    /// Rules 18 and 66: a majority has lost the primary, and each better voter has had two polls' time to campaign first.
    fn reason_from_silence(
        &mut self,
        now_ms: FreshTime,
        poll: &Poll,
        record: &Record,
        local: &LocalVoter,
        cx: &Context,
    ) -> Option<String> {
        let settings = cx.settings.quorum;
        let own_state = PeerState { priority: settings.priority, ..local.peer_state(now_ms, cx, PeerRole::Follower) };

        // The last probes reach the voters at different times.
        let is_nearly_silent = |state: &PeerState, limit_ms: i64| {
            state.role != PeerRole::Primary
                && state.silent_ms.saturating_add(Timer::Probe.ms() as u64) >= limit_ms as u64
        };
        let has_lost_primary = |state: &PeerState| {
            let suspects_crash =
                if state.id == own_state.id { local.suspects_crash() } else { poll.suspects_crash(state) };
            let has_crashed = suspects_crash && state.silent_ms >= Timer::Crash.ms() as u64;
            has_crashed && state.role != PeerRole::Primary || is_nearly_silent(state, settings.failover_after_ms)
        };
        let can_lead = |state: &PeerState| state.may_campaign() && record.lists(state.id);

        let is_elector = settings.failover_after_ms > 0 && has_lost_primary(&own_state);
        if !is_elector || !can_lead(&own_state) || !poll.has_majority(local, has_lost_primary) {
            return None;
        }

        let has_primary_answered =
            poll.states().any(|state| state.role == PeerRole::Primary && state.promised >= record.epoch);
        if has_primary_answered && own_state.silent_ms < Timer::Resumption.ms() as u64 {
            return None;
        }

        let is_contender = |state: &PeerState| {
            // A distant voter with a slow clock may need another probe's time. The deferral below lasts longer than that.
            let limit_ms = if poll.suspects_crash(state) {
                Timer::Crash.ms()
            } else {
                settings.failover_after_ms - Timer::Probe.ms()
            };
            can_lead(state) && is_nearly_silent(state, limit_ms)
        };
        let rank = |state: &PeerState| (state.priority, Reverse(state.position), state.id);
        let better = poll.states().filter(|state| is_contender(state) && rank(state) < rank(&own_state)).count();
        self.deferrals += 1;
        let hint = if local.suspects_crash() { ", and the primary's process seems gone" } else { "" };
        (self.deferrals > 2 * better)
            .then(|| format!("a majority has had no probe for {} ms{hint}", own_state.silent_ms))
    }
}

/// The addresses at which a primary of this server's group has answered, among the members of the sites, the seeds, and the voters that
/// the seeds have named. A poll asks them too, because the server's own list may be empty or outdated.
fn known_primaries(local: &LocalVoter) -> Vec<HostPort> {
    let leads = |state: PeerState| state.role == PeerRole::Primary && state.open_group() == local.affiliation.group();
    let mut addresses = local.site_addresses();
    if local.addresses.has_seeds() {
        addresses.extend(local.addresses.other_seeds(&local.affiliation));
        addresses.extend(local.addresses.hinted(&local.affiliation));
    }
    addresses.retain(|address| matches!(local.peers.contact(address), Contact::Answers(state) if leads(state)));
    addresses
}

/// Why no election can be won, if the poll shows that.
fn obstacle(poll: &Poll, is_ordered: bool, local: &LocalVoter, cx: &Context) -> Option<&'static str> {
    let has_primary = |state: &PeerState| matches!(state.role, PeerRole::Primary | PeerRole::Closed);
    if cx.node.is_linked() || poll.states().any(has_primary) {
        return None;
    }
    if !local.has_data(cx) && poll.states().any(|state| state.position.is_some()) {
        // The servers that have data will log the obstacle.
        return None;
    }

    if local.is_abandoned() {
        return Some(
            "FORCE has founded the group again without this server's data. Point this server at the new primary with REPLICAOF. If there is none, run FORCE again",
        );
    }
    if !local.has_data(cx) && local.identity.doubt().last_mark.is_some() {
        return Some(
            "no member that answers has the group's data. Start the missing ones. If all have damaged files, docs/reference/quorum.md has the steps under Bad disks",
        );
    }

    let has_doubt = !local.identity.doubt().is_none() || poll.states().any(|state| !state.doubt.is_none());
    if has_doubt && local.has_data(cx) && !poll.has_majority(local, |_| true) {
        return Some(
            "the files of a voter were torn or damaged, and the other voters that answer are too few to show what it has acknowledged. Start the missing voters. If they are lost for good, REPLICAOF NO ONE FORCE founds the group again",
        );
    }
    if !local.has_data(cx) || !poll.has_majority(local, |_| true) {
        return Some(
            "no majority of the voters answers with its id and its data. If those are lost for good, run `rekindle group recover`, whose REPLICAOF NO ONE FORCE founds the group again",
        );
    }

    if !is_ordered && cx.settings.quorum.priority == 0 && !poll.states().any(PeerState::may_campaign) {
        return Some(
            "all voters that answer have replica-priority 0 or a failing append-only file. REPLICAOF NO ONE makes one stand all the same",
        );
    }
    None
}

/// Rule 37: whether a server that follows nobody was a replica, which only lacks a `replicaof` in its configuration file.
/// Unlike a former primary, such a server must not depose a primary that one of its polls has missed.
fn was_replica(local: &LocalVoter, cx: &Context) -> bool {
    if breaks(Mutant::QuorumRestartDeposesPrimary) {
        return false;
    }
    local.addresses.has_seeds()
        && cx.settings.quorum.failover_after_ms > 0
        && local.identity.candidate() != Some(local.id())
}
