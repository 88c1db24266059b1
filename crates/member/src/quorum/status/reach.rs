//! Whether a member reaches a primary, or at least voters that can elect one. The probes of the admin port report it.
//!
//! It is derived from the messages that the other rules exchange, and no other rule reads it.

use crate::api::Now;
use crate::clocks::FreshTime;
use crate::context::Context;
use crate::quorum::election::follower::Follower;
use crate::quorum::formats::wire::{PeerRole, PeerState};
use crate::quorum::role::{Role, RoleState};
use crate::quorum::state::doubt;
use crate::quorum::state::local::LocalVoter;
use crate::quorum::timers::Timer;

/// What a member's clients can expect of its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// The server is in no group, or has no regular exchange with its primary. Only its replication link can tell.
    Unknown,
    /// The server hears the primary, or is a primary that a majority answers.
    Primary,
    /// The server has lost the primary, and so has a majority of the voters that it reaches.
    Election,
    /// The server reaches no primary, and no election that it could learn of will change that.
    CutOff,
    /// The operator has removed the server from its group.
    Removed,
}

/// For how long a member has been without a primary, in milliseconds.
#[derive(Debug)]
pub struct Absence {
    ticked_ms: FreshTime,
    of_primary_ms: i64,
    /// The part of that time since an election was last possible.
    of_election_ms: i64,
}

impl Default for Absence {
    /// A server that has just started has reached nobody yet.
    fn default() -> Self {
        Self { ticked_ms: FreshTime::default(), of_primary_ms: Timer::Cut.ms(), of_election_ms: Timer::Cut.ms() }
    }
}

impl Absence {
    /// Call it with each tick.
    pub fn tick(&mut self, now: Now, role_state: &RoleState, cx: &Context) {
        if !role_state.is_bound() {
            *self = Self::default();
            return;
        }
        let has_primary = has_primary(now, role_state, cx);
        let can_elect = !has_primary && !role_state.leads() && can_elect(now.fresh(), &role_state.local, cx);
        self.advance(now.fresh(), has_primary, can_elect);
    }

    pub fn reach_of(&self, now: Now, role_state: &RoleState, cx: &Context) -> Reach {
        let local = &role_state.local;
        match &role_state.role {
            _ if !role_state.is_bound() => Reach::Unknown,
            Role::Follower(..) if local.is_removed() => Reach::Removed,
            _ if has_primary(now, role_state, cx) => Reach::Primary,
            Role::Follower(follower, _) if has_only_its_link(follower, local, cx) => Reach::Unknown,
            Role::Follower(..) | Role::Leader(_) => self.reach(),
        }
    }

    /// Adds the time since the last tick. A stall of this server counts as one second at most, because answers may be waiting unread.
    fn advance(&mut self, now_ms: FreshTime, has_primary: bool, can_elect: bool) {
        let passed_ms = (now_ms - std::mem::replace(&mut self.ticked_ms, now_ms)).min(Timer::Survey.ms());
        self.of_primary_ms = if has_primary { 0 } else { self.of_primary_ms + passed_ms };
        self.of_election_ms = if has_primary || can_elect { 0 } else { self.of_election_ms + passed_ms };
    }

    fn reach(&self) -> Reach {
        if self.of_primary_ms < Timer::Cut.ms() {
            Reach::Primary
        } else if self.of_election_ms < Timer::Cut.ms() {
            Reach::Election
        } else {
            Reach::CutOff
        }
    }
}

/// Whether there is a recent sign of a primary. A busy notice is one, and so are the bytes of a stream that fills a slow link.
fn has_primary(now: Now, role_state: &RoleState, cx: &Context) -> bool {
    let (now_ms, local, recent_ms) = (now.fresh(), &role_state.local, Timer::PrimaryAlive.ms());
    if let Role::Leader(leader) = &role_state.role {
        let is_answered = leader.unanswered_since_ms().is_none_or(|since_ms| now_ms - since_ms < recent_ms);
        return is_answered && (leader.serves() || !leader.is_founding());
    }
    // The silence also counts from the server's start, so it means something only beside a link.
    let link =
        cx.node.link().filter(|link| (link.is_up() || link.receiving().is_some()) && !role_state.is_campaigning());
    if link.is_some_and(|link| now.ms - link.heard_ms() < recent_ms || local.silence.ms(now_ms) < recent_ms as u64) {
        return true;
    }
    let leads = |state: PeerState| state.role == PeerRole::Primary && state.promised == local.identity.highest_epoch();
    recent_states(now_ms, local).any(leads)
}

/// Whether a majority of the voters has its data and no primary, and one of those voters may campaign.
fn can_elect(now_ms: FreshTime, local: &LocalVoter, cx: &Context) -> bool {
    let Some(record) = local.affiliation.record().filter(|_| !local.is_abandoned()) else { return false };
    let has_lost_primary = |state: &PeerState| state.silent_ms >= Timer::PrimaryAlive.ms() as u64;
    let own = local.peer_state(now_ms, cx, PeerRole::Follower);
    let electors: Vec<PeerState> = recent_states(now_ms, local)
        .filter(has_lost_primary)
        .chain([own])
        .filter(|state| state.can_promise() && record.lists(state.id))
        .collect();
    let furthest = electors.iter().filter_map(|state| state.position).max().unwrap_or_default();
    let vote = |id| electors.iter().find(|state| state.id == id && doubt::allows(state.doubt, furthest));
    doubt::elects(record, |id| vote(id).map(|state| state.doubt)) && electors.iter().any(PeerState::may_campaign)
}

/// The states of the members that have answered the last survey or poll.
fn recent_states(now_ms: FreshTime, local: &LocalVoter) -> impl Iterator<Item = PeerState> {
    let states = local.peers.states_since(now_ms + -Timer::Recent.ms());
    states.filter(|state| state.open_group() == local.affiliation.group() && state.id != local.id())
}

/// Whether an idle primary may send this server nothing for seconds: the operator has chained it, or its user may not ask the voters.
fn has_only_its_link(follower: &Follower, local: &LocalVoter, cx: &Context) -> bool {
    let is_refused = cx.node.primary().is_some_and(|source| local.peers.denies_right(source));
    !local.is_listed() && !local.is_standby() && (is_refused || follower.follows_replica(cx))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Ticks every 100 ms for so long, and returns the reach at the end.
    fn after(absence: &mut Absence, ms: i64, has_primary: bool, can_elect: bool) -> Reach {
        for _ in 0..ms / 100 {
            absence.advance(absence.ticked_ms + 100, has_primary, can_elect);
        }
        absence.reach()
    }

    #[test]
    fn a_server_is_cut_off_until_it_first_reaches_somebody() {
        let absence = &mut Absence::default();
        assert_eq!(absence.reach(), Reach::CutOff);
        assert_eq!(after(absence, 100, false, true), Reach::Election);
        assert_eq!(after(absence, 100, true, false), Reach::Primary);
    }

    #[test]
    fn an_election_may_last_and_the_winner_has_time_to_make_itself_heard() {
        let absence = &mut Absence::default();
        after(absence, 100, true, false);
        assert_eq!(after(absence, 60_000, false, true), Reach::Election);
        assert_eq!(after(absence, Timer::Cut.ms() - 100, false, false), Reach::Election);
        assert_eq!(after(absence, 100, false, false), Reach::CutOff);
    }

    #[test]
    fn one_stall_of_the_server_is_no_cut_but_stalls_do_not_hide_one() {
        let absence = &mut Absence::default();
        after(absence, 100, true, false);
        let reaches = [(); 3].map(|()| {
            absence.advance(absence.ticked_ms + 60_000, false, false);
            absence.reach()
        });
        assert_eq!(reaches, [Reach::Primary, Reach::Primary, Reach::CutOff]);
    }
}
