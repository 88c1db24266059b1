//! When a replica asks the voters for their states, and what it does with the answers (rules 7, 14 and 18).
//!
//! ```text
//!   Idle ── a reason ─► Polling ─┬─ a later primary ─► follow it
//!    ▲                           ├─ a majority ──────► Standing ─► won
//!    └──── a random pause ───────┴─ FORCE ───────────► Forcing ──► founded again
//! ```

use super::ballot::{Ballot, Fetch, Outcome};
use super::config_entry::{ConfigEntry, Id, Position};
use super::force::{self, Finding, Force};
use super::identity::FORCE_EPOCHS;
use super::local::LocalVoter;
use super::peers::Exchange;
use super::timers::Timer;
use super::wire::{PeerRole, PeerState, Reply, Request};
use crate::api::HostPort;
use crate::context::Context;
use repl::mutants::{Mutant, breaks};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// After so many polls in a row that show a later epoch and not its primary, a server takes its data from another member.
const SEARCHES_MAX: usize = 4;

/// Why a server stands although the primary may be well.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// `REPLICAOF NO ONE`.
    Command,
    /// The other shards of a cluster have found the primary failed.
    Verdict,
    /// The primary of this epoch has stepped down for it.
    Handover(u64),
    /// `REPLICAOF NO ONE FORCE`.
    Force(Force),
}

impl Order {
    fn is_force(self) -> bool {
        matches!(self, Self::Force(_))
    }
}

#[derive(Clone, Copy, Debug)]
struct Ordered {
    order: Order,
    /// The latest epoch that had a primary when the order came. A later primary ends the order.
    epoch: u64,
    progress_ms: i64,
}

#[derive(Debug)]
struct Poll {
    began_ms: i64,
    asked: Vec<HostPort>,
    answers: BTreeMap<HostPort, PeerState>,
    majority_ms: Option<i64>,
}

#[derive(Debug, Default)]
enum Phase {
    #[default]
    Idle,
    Polling(Poll),
    /// The second field is the primary that the server followed before.
    Candidate(Box<Ballot>, Option<HostPort>),
    /// It fetches up to this position before it founds the group again.
    Forcing(Fetch, Position, Option<HostPort>),
}

/// What the member is to do.
#[derive(Debug)]
pub enum Decision {
    Follow {
        primary: HostPort,
        epoch: u64,
    },
    /// Follow this member for now. It has a record that the server needs.
    Relay {
        source: HostPort,
        why: &'static str,
    },
    Lead {
        epoch: u64,
        not_before_ms: i64,
    },
    Found {
        epoch: u64,
    },
}

/// What an election needs to know about the server.
#[derive(Clone, Copy, Debug)]
pub struct ElectionInputs {
    pub now_ms: i64,
    /// [`Now::ms`](crate::Now::ms), for the node.
    pub steady_ms: i64,
    /// A primary of this epoch or an earlier one is no reason to change the link.
    pub followed_epoch: u64,
    pub is_stopping: bool,
}

/// A follower's way to an election: its polls (Raft's pre-vote), an order to campaign, and its candidacy.
#[derive(Debug, Default)]
pub struct Election {
    phase: Phase,
    order: Option<Ordered>,
    next_ms: i64,
    /// How often in a row the server has left the candidacy to a better one.
    deferrals: usize,
    /// How many polls in a row have shown a later epoch and not its primary.
    searches: usize,
    /// The last poll had an answer from every voter of a full list.
    has_seen_all: bool,
    /// Since when no poll has had that.
    lacks_voter_ms: Option<i64>,
    /// Since when all polls show that no election can be won, and whether the log says so.
    blocked: Option<(i64, bool)>,
}

impl Election {
    pub fn is_ordered(&self) -> bool {
        self.order.is_some()
    }

    /// Whether the server has left its primary to stand.
    pub fn is_candidate(&self) -> bool {
        matches!(self.phase, Phase::Candidate(..) | Phase::Forcing(..))
    }

    pub fn has_seen_all(&self) -> bool {
        self.has_seen_all
    }

    /// Whether a voter has been missing for so long that the primary would replace it.
    pub fn has_seen_vacancy(&self, now_ms: i64, cx: &Context) -> bool {
        self.lacks_voter_ms.is_some_and(|since_ms| now_ms - since_ms > cx.settings.replication.timeout_ms)
    }

    /// Whether the server asks for its source's data in order to found the group again.
    pub fn is_forced(&self) -> bool {
        self.order.is_some_and(|ordered| ordered.order.is_force())
    }

    pub fn order(&mut self, now_ms: i64, steady_ms: i64, order: Order, local: &LocalVoter, cx: &mut Context) {
        if order.is_force() {
            self.abort_candidacy(steady_ms, cx);
        } else if self.is_forced() {
            return;
        }
        let is_repeated = self.order.is_some_and(|ordered| ordered.order == order);
        self.order = Some(Ordered { order, epoch: local.identity.epoch_with_primary(), progress_ms: now_ms });
        self.next_ms = now_ms;
        if matches!(self.phase, Phase::Polling(_)) && !is_repeated {
            self.phase = Phase::Idle;
        }
    }

    /// The server has another link now, or none: whatever was under way is over. It does not poll before `next_ms`.
    pub fn cancel(&mut self, next_ms: i64) {
        *self = Self { next_ms, ..Self::default() };
    }

    /// Another candidate has this server's promise, and gets time to use it.
    pub fn yield_to_candidate(&mut self, now_ms: i64, steady_ms: i64, cx: &mut Context) {
        self.abort_candidacy(steady_ms, cx);
        self.next_ms = now_ms + Timer::PrimarySearch.ms();
        self.deferrals = 0;
    }

    /// The primary of this epoch has sent a probe.
    pub fn observe_primary(&mut self, epoch: u64, cx: &mut Context) {
        self.deferrals = 0;
        if self.order.take_if(|ordered| epoch > ordered.epoch && !ordered.order.is_force()).is_some() {
            cx.notice(format!("Commit quorum: no longer a candidate, since epoch {epoch} has a primary"));
        }
    }

    /// When the next step is due, if no answer comes before.
    pub fn next_ms(&self, now_ms: i64, local: &LocalVoter, cx: &Context) -> Option<i64> {
        match self.phase {
            Phase::Idle => self.due_ms(local, cx),
            Phase::Polling(_) | Phase::Candidate(..) | Phase::Forcing(..) => Some(now_ms + Timer::Stragglers.ms() / 2),
        }
    }

    /// When the next poll begins.
    fn due_ms(&self, local: &LocalVoter, cx: &Context) -> Option<i64> {
        let after_ms = cx.settings.quorum.failover_after_ms;
        if self.order.is_some() || cx.node.primary().is_none() || !local.is_listed() {
            Some(self.next_ms)
        } else {
            (after_ms > 0).then(|| self.next_ms.max(local.probed_ms + after_ms))
        }
    }

    pub fn hear(&mut self, now_ms: i64, Exchange { address, request, sent_ms, reply }: Exchange, local: &LocalVoter) {
        let is_foreign =
            reply.state().is_some_and(|state| state.group != local.affiliation.group() || state.id == local.id());
        match (&mut self.phase, reply) {
            _ if is_foreign => {}
            (Phase::Polling(poll), Reply::State(state)) if sent_ms >= poll.began_ms => {
                poll.answers.insert(address, state);
            }
            (Phase::Candidate(ballot, _), reply) => ballot.hear(now_ms, address, &request, reply),
            (Phase::Idle | Phase::Polling(_) | Phase::Forcing(..), _) => {}
        }
    }

    /// Whether [`Election::step`] has anything to do.
    #[inline]
    pub fn is_due(&self, now_ms: i64, local: &LocalVoter, cx: &Context) -> bool {
        !matches!(self.phase, Phase::Idle) || self.due_ms(local, cx).is_some_and(|due_ms| now_ms >= due_ms)
    }

    pub fn step(&mut self, at: ElectionInputs, local: &mut LocalVoter, cx: &mut Context) -> Option<Decision> {
        let ElectionInputs { now_ms, steady_ms, .. } = at;
        match &mut self.phase {
            Phase::Idle => {
                let timeout_ms = cx.settings.replication.timeout_ms;
                if self.order.take_if(|ordered| now_ms - ordered.progress_ms > timeout_ms).is_some() {
                    cx.warn("Commit quorum: no longer a candidate, since it has made no progress for repl-timeout");
                }
                let mut asked = match self.is_forced() {
                    true => force::sightings(local).into_iter().map(|sighting| sighting.address).collect(),
                    false => local.voter_addresses(),
                };
                asked.retain(|address| local.peers.ask(now_ms, cx, address, Request::Status));
                self.phase =
                    Phase::Polling(Poll { began_ms: now_ms, asked, answers: BTreeMap::new(), majority_ms: None });
                None
            }
            Phase::Polling(poll) => {
                if poll.has_majority(local, |_| true) {
                    poll.majority_ms.get_or_insert(now_ms);
                }
                let patience_ms = match self.order.map(|ordered| ordered.order) {
                    Some(Order::Command | Order::Verdict | Order::Handover(_)) => 0,
                    Some(Order::Force(_)) => Timer::Poll.ms(),
                    None => Timer::Stragglers.ms(),
                };
                let is_over = poll.majority_ms.is_some_and(|since_ms| now_ms - since_ms >= patience_ms)
                    || now_ms - poll.began_ms >= Timer::Poll.ms()
                    || !poll
                        .asked
                        .iter()
                        .any(|address| local.peers.awaits(address, |request| *request == Request::Status));
                if !is_over {
                    return None;
                }
                let Phase::Polling(poll) = std::mem::take(&mut self.phase) else { unreachable!("it was polling") };
                self.conclude(at, &poll, local, cx)
            }
            Phase::Candidate(ballot, _) => {
                if let (Some(ordered), Some(fetch)) = (&mut self.order, &ballot.fetch) {
                    ordered.progress_ms = fetch.moved_ms();
                }
                let lost_source = ballot.has_lost_source(local).then_some(Outcome::Lost("the furthest voter is gone"));
                let (outcome, epoch) = (ballot.advance(now_ms, steady_ms, local, cx).or(lost_source)?, ballot.epoch);
                match outcome {
                    Outcome::Won { not_before_ms } => {
                        let is_waived = self.order.is_some_and(|ordered| ordered.order == Order::Handover(epoch - 1));
                        Some(Decision::Lead { epoch, not_before_ms: if is_waived { now_ms } else { not_before_ms } })
                    }
                    Outcome::Lost(why) => {
                        cx.notice(format!("Commit quorum: epoch {epoch} is not won, since {why}"));
                        self.abort_candidacy(steady_ms, cx);
                        self.next_ms = now_ms + Timer::PollPause.ms() + local.random_ms(4 * Timer::PollPause.ms());
                        None
                    }
                }
            }
            Phase::Forcing(fetch, target, _) => {
                if local.position(cx) >= Some(*target) && !cx.engine.script_suspended {
                    if let Some(Ordered { order: Order::Force(force), .. }) = self.order
                        && force::must_look_again(force, local, local.position(cx))
                        && !breaks(Mutant::QuorumForcesPastLoading)
                    {
                        cx.warn(
                            "Commit quorum: FORCE waits until the members that the fetched data names have answered. \
                             REPLICAOF NO ONE FORCE PREVIEW shows who answers",
                        );
                        self.abort_candidacy(steady_ms, cx);
                        return None;
                    }
                    return Some(Decision::Found { epoch: local.identity.promised() + FORCE_EPOCHS });
                }
                if fetch.is_stalled(now_ms, cx) {
                    self.abort_candidacy(steady_ms, cx);
                }
                None
            }
        }
    }

    /// Ends a poll or a candidacy, and takes up the link that the server had before.
    fn abort_candidacy(&mut self, steady_ms: i64, cx: &mut Context) {
        match std::mem::take(&mut self.phase) {
            Phase::Candidate(_, Some((host, port))) | Phase::Forcing(_, _, Some((host, port))) => {
                cx.node.follow(steady_ms, host, port);
                // The old primary has most likely stepped down, and the next candidacy would close the link again.
                cx.node.drop_link(steady_ms, Some(Timer::PrimarySearch.ms()));
            }
            Phase::Candidate(_, None) | Phase::Forcing(_, _, None) => cx.node.resign(steady_ms, None),
            Phase::Idle | Phase::Polling(_) => {}
        }
    }

    fn conclude(
        &mut self,
        at: ElectionInputs,
        poll: &Poll,
        local: &mut LocalVoter,
        cx: &mut Context,
    ) -> Option<Decision> {
        let (now_ms, promised, former_primary) = (at.now_ms, local.identity.promised(), cx.node.primary().cloned());
        let looks = self.order.is_none() && !(local.has_data(cx) && (local.is_listed() || former_primary.is_none()));
        self.next_ms = now_ms
            + if looks {
                Timer::PrimarySearch.ms()
            } else {
                Timer::PollPause.ms() + local.random_ms(Timer::PollPause.ms())
            };
        self.has_seen_all = local.affiliation.config().is_some_and(|config| {
            config.voters.len() >= config.size.into() && config.voters.iter().all(|voter| poll.of(voter.id).is_some())
        });
        self.lacks_voter_ms = (!self.has_seen_all).then(|| self.lacks_voter_ms.unwrap_or(now_ms));
        if self.is_forced() {
            if self.must_wait_to_force(now_ms, poll, local) {
                return None;
            }
            let known = poll.answers.iter().filter_map(|(address, state)| Some((state.position?, address)));
            let Some((target, source)) = known.max().filter(|(position, _)| Some(*position) > local.position(cx))
            else {
                return Some(Decision::Found { epoch: promised + FORCE_EPOCHS });
            };
            // The promise makes the source serve this server, although it has no primary.
            let (group, epoch) = (local.affiliation.group()?, promised + 1);
            local.peers.ask(now_ms, cx, source, Request::Elect { group, epoch, candidate: local.id() });
            self.phase = Phase::Forcing(Fetch::begin(now_ms, at.steady_ms, source.clone(), cx), target, former_primary);
            return None;
        }
        let known_epoch =
            self.order.map_or(if former_primary.is_some() { at.followed_epoch } else { 0 }, |ordered| ordered.epoch);
        let leads =
            |state: &PeerState| state.role == PeerRole::Primary && state.promised == promised && promised > known_epoch;
        if let Some((primary, _)) = poll.answers.iter().find(|(_, state)| leads(state)) {
            return Some(Decision::Follow { primary: primary.clone(), epoch: promised });
        }
        let is_lost =
            self.order.is_none() && promised > known_epoch && (former_primary.is_none() || !local.is_listed());
        if let Some(source) = self.search(poll, is_lost, local, cx) {
            return Some(Decision::Relay { source, why: "it has a primary that is not in this server's list" });
        }
        if let Some(source) = poll.ended_at(local, cx).filter(|_| former_primary.is_none()) {
            return Some(Decision::Relay { source, why: "a majority has ended the group" });
        }
        self.explain(now_ms, poll, local, cx);
        let config =
            local.affiliation.config().filter(|_| local.has_data(cx) && poll.has_majority(local, |_| true))?.clone();
        if poll.answers.values().any(|state| state.role == PeerRole::Candidate && state.promised == promised) {
            return None;
        }
        let why = self.reason(at, poll, &config, local, cx)?;
        let epoch = promised + 1;
        assert!(local.identity.grant_vote(epoch, local.id()), "nobody has an epoch after the last promise");
        local.counts.elections += 1;
        cx.notice(format!("Commit quorum: standing for epoch {epoch}, since {why}"));
        cx.node.drop_link(at.steady_ms, None);
        if !local.identity.is_vote_safe() {
            local.store(cx, local.file(local.identity.durability()));
        }
        let ballot = Ballot::new(epoch, config, poll.answers.keys().cloned().collect(), local);
        self.phase = Phase::Candidate(Box::new(ballot), former_primary);
        self.deferrals = 0;
        self.step(at, local, cx)
    }

    /// Whether a known member may have more data than the answers of this poll show (rule 14).
    fn must_wait_to_force(&mut self, now_ms: i64, poll: &Poll, local: &LocalVoter) -> bool {
        if breaks(Mutant::QuorumForcesPastLoading) {
            return false;
        }
        let ordered = self.order.as_mut().expect("FORCE is an order");
        let sightings = force::sightings(local);
        if sightings.iter().any(|sighting| sighting.finding == Finding::Loading) {
            // Loading takes as long as it takes, and ends by itself.
            ordered.progress_ms = now_ms;
            return true;
        }
        let missed_poll = sightings.iter().any(|sighting| {
            matches!(sighting.finding, Finding::Data { .. }) && !poll.answers.contains_key(&sighting.address)
        });
        missed_poll || ordered.order == Order::Force(Force::IfAllAnswer) && force::may_overlook_data(local, &sightings)
    }

    /// Logs once why polls lead to no primary, if that lasts.
    fn explain(&mut self, now_ms: i64, poll: &Poll, local: &LocalVoter, cx: &mut Context) {
        let has_primary = |state: &PeerState| matches!(state.role, PeerRole::Primary | PeerRole::Closed);
        let may_stand = |state: &PeerState| state.priority > 0 && state.position.is_some();
        let obstacle = match () {
            () if cx.node.is_linked() || poll.answers.values().any(has_primary) => None,
            () if !local.has_data(cx) && poll.answers.values().any(|state| state.position.is_some()) => None,
            () if !local.has_data(cx) || !poll.has_majority(local, |_| true) => Some(
                "no majority of the voters answers with its id and its data. If those are lost for good, REPLICAOF NO ONE FORCE founds the group again",
            ),
            () if self.order.is_none() && cx.settings.quorum.priority == 0 && !poll.answers.values().any(may_stand) => {
                Some(
                    "all voters that answer have replica-priority 0 or a failing append-only file. REPLICAOF NO ONE makes one stand all the same",
                )
            }
            () => None,
        };
        let (since_ms, is_logged) = self.blocked.filter(|_| obstacle.is_some()).unwrap_or((now_ms, false));
        let is_due = now_ms - since_ms >= Timer::Explain.ms();
        self.blocked = obstacle.map(|_| (since_ms, is_due));
        if let Some(why) = obstacle.filter(|_| is_due && !is_logged) {
            cx.warn(format!("Commit quorum: no primary can be elected, since {why}"));
        }
    }

    /// The member to follow, if the server `is_lost` and the primary has joined the list after its last record.
    fn search(&mut self, poll: &Poll, is_lost: bool, local: &LocalVoter, cx: &Context) -> Option<HostPort> {
        let has_source = cx.node.link().is_some_and(|link| link.is_up() || link.receiving().is_some());
        let has_primary = |state: &PeerState| {
            state.position.is_some_and(|at| at.epoch == local.identity.promised())
                && state.silent_ms < Timer::PrimaryAlive.ms() as u64
        };
        let is_behind = local.affiliation.config().is_none_or(|config| config.epoch < local.identity.promised());
        let relay = poll.answers.iter().find(|(_, state)| is_lost && is_behind && !has_source && has_primary(state));
        self.searches = relay.map_or(0, |_| self.searches + 1);
        relay.filter(|_| self.searches >= SEARCHES_MAX).map(|(address, _)| address.clone())
    }

    /// Why the server stands, if it does. A majority has answered, and no later primary or candidate is among it.
    fn reason(
        &mut self,
        at: ElectionInputs,
        poll: &Poll,
        config: &ConfigEntry,
        local: &LocalVoter,
        cx: &Context,
    ) -> Option<String> {
        let is_fit = |state: &PeerState| state.priority > 0 && state.position.is_some() && config.lists(state.id);
        match self.order.map(|ordered| ordered.order) {
            Some(Order::Command) if cx.node.is_clustered() => return Some("it was told CLUSTER FAILOVER".into()),
            Some(Order::Command | Order::Force(_)) => return Some("it was told REPLICAOF NO ONE".into()),
            Some(Order::Verdict) => return Some("the cluster has marked the primary as failed".into()),
            Some(Order::Handover(_)) => return Some("the primary has handed its role over".into()),
            None if at.is_stopping => return None,
            // Without its append-only file a primary still serves reads, which is better than none.
            None if local.aof_failed_ms.is_some() && poll.answers.values().any(is_fit) => return None,
            None => {}
        }
        let settings = cx.settings.quorum;
        if cx.node.primary().is_none() {
            let has_later_primary =
                |state: &PeerState| state.promised > config.epoch && state.silent_ms < Timer::PrimaryAlive.ms() as u64;
            return (!poll.answers.values().any(has_later_primary))
                .then(|| "it was the primary, and finds no other".into());
        }
        // The last probes reach the voters at different times.
        let is_silent = |state: &PeerState| {
            state.role != PeerRole::Primary
                && state.silent_ms.saturating_add(Timer::Probe.ms() as u64) >= settings.failover_after_ms as u64
        };
        let own_state =
            PeerState { priority: settings.priority, ..local.peer_state(at.now_ms, cx, PeerRole::Follower) };
        let may_stand = |state: &PeerState| is_fit(state) && is_silent(state);
        if settings.failover_after_ms == 0 || !may_stand(&own_state) || !poll.has_majority(local, is_silent) {
            return None;
        }
        let rank = |state: &PeerState| (state.priority, Reverse(state.position), state.id);
        let better = poll.answers.values().filter(|state| may_stand(state) && rank(state) < rank(&own_state)).count();
        self.deferrals += 1;
        (self.deferrals > 2 * better).then(|| format!("a majority has had no probe for {} ms", own_state.silent_ms))
    }
}

impl Poll {
    fn of(&self, id: Id) -> Option<&PeerState> {
        self.answers.values().find(|state| state.id == id)
    }

    /// The furthest server, if as many as a majority have the closing record after this server's position.
    fn ended_at(&self, local: &LocalVoter, cx: &Context) -> Option<HostPort> {
        let has_ended = |state: &PeerState| state.role == PeerRole::Closed && state.position > local.position(cx);
        let ended = self.answers.iter().filter(|(_, state)| has_ended(state));
        let is_majority = ended.clone().count() >= local.affiliation.config()?.majority();
        ended.filter(|_| is_majority).max_by_key(|(_, state)| state.position).map(|(address, _)| address.clone())
    }

    /// Whether a majority of the list, this server included, has its data and a state for which this holds.
    fn has_majority(&self, local: &LocalVoter, holds: impl Fn(&PeerState) -> bool) -> bool {
        let counts = |id| id == local.id() || self.of(id).is_some_and(|state| state.position.is_some() && holds(state));
        local.affiliation.config().is_some_and(|config| config.has_majority(counts))
    }
}
