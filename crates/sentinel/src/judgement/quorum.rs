//! Servers in a commit quorum (`quorum-voters`). They elect their primary themselves, so a sentinel only proposes and reports.
//!
//! ```text
//!  the primary is down ─► any member that can stand gets SLAVEOF NO ONE ─► candidate ─┬─► role:master: promoted
//!                                                                                     └─► following: another attempt, soon
//!  a replica leads in a later epoch of the group ─► a fail-over that promotes nobody, and names that winner
//! ```
//!
//! A winner is adopted like a manual fail-over: the sentinel asks for votes, so that the configuration's epoch is its own, and goes on
//! without a majority. If it was wrong, the true winner has a later epoch of the group, and is adopted in turn.
//!
//! A candidate fetches what it lacks before it wins, so the rules that protect data do not apply: `data_loss.rs`, the limits of
//! `select.rs` on a replica's history, and the pause of `handover.rs`.

use crate::api::LogLevel;
use crate::failover::leader::{FailoverStep, Manual};
use crate::formats::info::{InfoReport, Role};
use crate::sentinel::{NEVER, Sentinel};
use crate::view::instance::InstanceId;
use alloc::format;
use alloc::string::String;
use core::cmp::Reverse;

/// How long after a lost candidacy the next one is proposed, at least. Chance adds as much again.
const RETRY_MS: u64 = 200;
/// How long a sentinel that has voted for another one leaves it to that leader to announce a winner.
const LEADER_MS: u64 = 500;
/// A PING without a good answer for this long may mean that the members are electing.
const SUSPICION_MS: u64 = 200;

/// `quorum_state`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum QuorumState {
    /// The server is in no group, or does not say.
    #[default]
    Off,
    /// It waits to found a group.
    Founding,
    /// It knows of a group and has none of its data.
    Joining,
    /// It follows the group's primary.
    Following,
    /// It stands for election.
    Candidate,
    /// It is a primary that cannot commit, or a former one that follows nobody.
    NoQuorum,
    /// It is a primary that commits.
    Leading,
    /// It is a primary that ends its group.
    Closing,
}

/// What `INFO` says about a server's commit quorum.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuorumReport {
    /// `quorum_state`.
    pub state: QuorumState,
    /// `quorum_group`.
    pub group: Option<String>,
    /// `quorum_epoch`: that of the last record in its data.
    pub epoch: u64,
    /// `quorum_can_stand`.
    pub can_stand: bool,
}

impl QuorumReport {
    /// Takes a field of `INFO`, without its prefix `quorum_`.
    pub(crate) fn take(&mut self, name: &str, value: &str) {
        match name {
            "state" => {
                self.state = match value {
                    "founding" => QuorumState::Founding,
                    "joining" => QuorumState::Joining,
                    "following" => QuorumState::Following,
                    "candidate" => QuorumState::Candidate,
                    "no-quorum" => QuorumState::NoQuorum,
                    "leading" => QuorumState::Leading,
                    "closing" => QuorumState::Closing,
                    _ => QuorumState::Off,
                }
            }
            "group" => self.group = (!matches!(value, "" | "-") && value.len() <= 128).then(|| value.into()),
            "epoch" => self.epoch = value.parse().unwrap_or(0),
            "can_stand" => self.can_stand = value == "1",
            _ => {}
        }
    }

    pub(crate) fn is_member(&self) -> bool {
        !matches!(self.state, QuorumState::Off | QuorumState::Founding)
    }
}

/// Whether a watched primary is in a group. It outlasts a change of the primary's address, and a restart without data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Membership {
    /// The primary has not said, so its replicas are believed.
    #[default]
    Unknown,
    Outside,
    /// The group's name, and the last epoch in which our primary was seen as its primary.
    Member(String, u64),
}

impl Sentinel {
    /// A primary answered to INFO. Call this before its role is noted.
    pub(crate) fn note_membership(&mut self, id: InstanceId, report: &InfoReport) {
        let (primary, quorum) = (self.at_mut(id).primary_mut(), &report.quorum);
        if quorum.state == QuorumState::Off && !report.loading {
            primary.membership = Membership::Outside;
        } else if let Some(group) = quorum.group.as_ref().filter(|_| quorum.is_member()) {
            let known = match &primary.membership {
                Membership::Member(name, epoch) if name == group => *epoch,
                Membership::Member(..) | Membership::Unknown | Membership::Outside => 0,
            };
            // A deposed primary reports its successor's epoch.
            let led = if report.role == Role::Primary { quorum.epoch } else { 0 };
            primary.membership = Membership::Member(group.clone(), known.max(led));
        }
        let has_stepped_down = report.role == Role::Replica && primary.reports.role != Role::Replica;
        if has_stepped_down && self.is_in_group(id) {
            for replica in self.at(id).primary().replicas.clone() {
                self.want_info(replica);
            }
        }
    }

    pub(crate) fn quorum_of(&self, server: InstanceId) -> &QuorumReport {
        &self.at(server).reports().expect("only data servers are members").quorum
    }

    /// The name of a primary's group, and the last epoch in which we saw it as the primary.
    fn group(&self, id: InstanceId) -> Option<(&str, u64)> {
        let primary = self.at(id).primary();
        match &primary.membership {
            Membership::Member(name, epoch) => Some((name, *epoch)),
            Membership::Outside => None,
            Membership::Unknown => {
                let members = primary.replicas.iter().map(|r| self.quorum_of(*r)).filter(|quorum| quorum.is_member());
                members.filter_map(|quorum| Some((quorum.group.as_deref()?, 0))).next()
            }
        }
    }

    pub(crate) fn is_in_group(&self, id: InstanceId) -> bool {
        self.group(id).is_some()
    }

    /// The replicas that are in their primary's group.
    fn members(&self, id: InstanceId) -> impl Iterator<Item = InstanceId> {
        let name = self.group(id).map(|(name, _)| name);
        let replicas = if name.is_some() { &self.at(id).primary().replicas[..] } else { &[] };
        replicas.iter().copied().filter(move |r| {
            let quorum = self.quorum_of(*r);
            quorum.is_member() && quorum.group.as_deref() == name
        })
    }

    /// Whether a member that is up has a record of a later epoch than this one.
    fn has_epoch_after(&self, id: InstanceId, epoch: u64) -> bool {
        self.members(id).any(|r| !self.at(r).s_down && self.quorum_of(r).epoch > epoch)
    }

    /// The member that has become a primary after ours, if no other has since. It may not commit yet.
    fn successor(&self, id: InstanceId) -> Option<InstanceId> {
        let (_, led) = self.group(id)?;
        // A new address must have answered or failed first: its epoch may be the latest.
        if self.at(id).primary().reports.at.is_none() && !self.at(id).s_down {
            return None;
        }
        self.members(id).find(|r| {
            let epoch = self.quorum_of(*r).epoch;
            self.at(*r).replica().reports.role == Role::Primary
                && epoch > led
                && self.is_responsive(id, *r)
                && !self.has_epoch_after(id, epoch)
        })
    }

    /// The successor, once it commits.
    fn winner(&self, id: InstanceId) -> Option<InstanceId> {
        self.successor(id).filter(|r| self.quorum_of(*r).state == QuorumState::Leading)
    }

    /// The member to promote. Any is safe; the furthest has the least to fetch.
    pub(crate) fn select_member(&self, id: InstanceId) -> Option<InstanceId> {
        let is_fit = |r: &InstanceId| {
            let replica = self.at(*r).replica();
            let may_campaign = self.quorum_of(*r).can_stand && replica.priority != 0;
            may_campaign && replica.reports.role == Role::Replica && self.is_responsive(id, *r)
        };
        let rank = |r: &InstanceId| {
            let (instance, replica) = (self.at(*r), self.at(*r).replica());
            let position = Reverse((self.quorum_of(*r).epoch, replica.offset));
            // A second candidate would only disturb the first.
            (replica.candidacies_lost, !self.is_candidate(*r), replica.priority, position, instance.run_id.as_ref())
        };
        self.successor(id).or_else(|| self.members(id).filter(is_fit).min_by_key(rank))
    }

    /// Whether a server is a candidate. `SLAVEOF` would end its candidacy.
    pub(crate) fn is_candidate(&self, server: InstanceId) -> bool {
        self.quorum_of(server).state == QuorumState::Candidate
    }

    /// Whether the chosen replica stands or has won without being told to.
    pub(crate) fn needs_no_promotion(&self, id: InstanceId, replica: InstanceId) -> bool {
        self.is_candidate(replica) || self.successor(id) == Some(replica)
    }

    /// Whether the group has elected another primary since the one in our configuration, so that no server may be pointed at ours.
    pub(crate) fn is_superseded(&self, id: InstanceId) -> bool {
        self.group(id).is_some_and(|(_, led)| self.has_epoch_after(id, led))
    }

    /// The same for the replica that a fail-over has promoted.
    pub(crate) fn is_promoted_superseded(&self, id: InstanceId) -> bool {
        let promoted = self.quorum_of(self.promoted(id));
        promoted.is_member() && self.has_epoch_after(id, promoted.epoch)
    }

    /// Whether a primary says that it has none of its group's data.
    pub(crate) fn is_joining(&self, id: InstanceId) -> bool {
        self.quorum_of(id).state == QuorumState::Joining
    }

    /// Whether the members may be electing a new primary, long before `down-after-milliseconds` is over.
    pub(crate) fn may_be_electing(&self, id: InstanceId) -> bool {
        let link = self.link(id);
        link.disconnected()
            || link.ping_pending_since.is_some_and(|since| self.now >= since + SUSPICION_MS)
            || !matches!(self.quorum_of(id).state, QuorumState::Leading | QuorumState::Closing)
    }

    /// Begins the fail-over that adopts a winner. Returns when to look again, or nothing if there is no winner to adopt.
    pub(crate) fn start_adoption(&mut self, id: InstanceId) -> Option<u64> {
        let primary = self.at(id).primary();
        let winner = self.winner(id).filter(|_| primary.failover.is_none())?;
        let voted_for_other = primary.vote.leader.as_ref().is_some_and(|leader| *leader != self.my_id);
        let waits_for_leader = voted_for_other && self.now < primary.attempt_not_before;
        let since = self.at(winner).replica().reports.role_since.max(primary.attempt_at.unwrap_or(0));
        if waits_for_leader && self.now < since + LEADER_MS {
            return Some(since + LEADER_MS);
        }
        let at = self.candidacy_at(id);
        if self.now < at {
            return Some(at);
        }
        self.start_failover(id, Some(Manual::ADOPTION));
        Some(NEVER)
    }

    /// Turns the fail-over towards a winner, if there is one and no other replica has been promoted. Returns whether that ended the step.
    pub(crate) fn adopt_winner(&mut self, id: InstanceId, step: FailoverStep) -> bool {
        let Some(winner) = self.winner(id) else { return false };
        match step {
            FailoverStep::WaitStart => {
                self.failover_mut(id).manual.get_or_insert(Manual::ADOPTION);
                false
            }
            FailoverStep::SelectReplica | FailoverStep::SendSlaveofNoOne | FailoverStep::WaitPromotion => {
                let (name, epoch) = (&self.at(winner).name, self.quorum_of(winner).epoch);
                let text = format!("The voters of '{}' have elected {name} in their epoch {epoch}", self.at(id).name);
                self.log(LogLevel::Warning, text);
                self.emit_for(LogLevel::Warning, "+selected-slave", winner, "");
                self.failover_mut(id).promoted = Some(winner);
                self.end_handover(id, Ok(()));
                self.handle_promoted(id);
                true
            }
            FailoverStep::HandOver(_) | FailoverStep::ReconfReplicas | FailoverStep::UpdateConfig => false,
        }
    }

    /// Gives the fail-over up if the chosen member has lost its election or has run out of time. Returns whether it did.
    pub(crate) fn give_up_candidacy(&mut self, id: InstanceId) -> bool {
        let (replica, since) = (self.promoted(id), self.failover(id).step_since);
        let reports = &self.at(replica).replica().reports;
        // An INFO that was sent before SLAVEOF says `following` too.
        let has_lost =
            reports.answered_ask > Some(since) && reports.role == Role::Replica && !self.is_candidate(replica);
        let is_late = self.now > since + self.at(id).primary().failover_timeout_ms;
        if !self.is_in_group(id) || !(has_lost || is_late) {
            return false;
        }
        self.at_mut(replica).replica_mut().candidacies_lost += 1;
        self.abort_failover(id, "-failover-abort-slave-timeout", "the chosen replica was not elected by the voters");
        let again = self.now + RETRY_MS + self.rng.below(RETRY_MS);
        self.at_mut(id).primary_mut().attempt_not_before = again;
        true
    }
}
