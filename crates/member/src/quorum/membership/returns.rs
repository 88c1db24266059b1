//! When a primary hands over to a voter with a better priority: `quorum-return-after` (rule 41).
//!
//! Only the primary starts a return, and it is an ordinary handover. So a preferred server that is down or lags never disturbs the group.

use super::spread::rank;
use super::succession::hand_over_to;
use super::voters::Voters;
use crate::api::Now;
use crate::clocks::FreshTime;
use crate::context::Context;
use crate::quorum::commit::leader::Leader;
use crate::quorum::formats::record::Voter;
use crate::quorum::role::{Role, RoleState};
use crate::quorum::state::local::LocalVoter;
use crate::quorum::state::peers::Contact;
use crate::quorum::timers::Timer;
use repl::mutants::{Mutant, breaks};
use repl::{ReplicaId, Stage};
use std::collections::BTreeMap;

/// A voter with a better priority than its primary, which has caught up.
struct Preferred<'a> {
    voter: &'a Voter,
    replica: ReplicaId,
    priority: u32,
}

/// The delay of this server's next return, and who waits for it.
#[derive(Debug, Default)]
pub struct Returns {
    /// Since when each preferred voter has kept up, by its connection.
    ready_ms: BTreeMap<ReplicaId, FreshTime>,
    /// The returns that this server has begun since another primary last stayed for long. Each doubles the delay.
    attempts: u32,
    /// The epoch in which this server follows, and since when.
    followed: Option<(u64, FreshTime)>,
}

impl Returns {
    /// Begins a return if one is due. Call it with each tick.
    pub fn tick(&mut self, now: Now, role_state: &RoleState, voters: &Voters, cx: &mut Context) {
        let (local, now_ms) = (&role_state.local, now.fresh());
        let leader = match &role_state.role {
            Role::Leader(leader) if cx.settings.quorum.return_after_ms > 0 => leader,
            Role::Leader(_) => return self.ready_ms.clear(),
            Role::Follower(..) => return self.follow(now_ms, local.identity.highest_epoch()),
        };
        let preferred = preferred_voters(now, leader, local, voters, cx);
        let since = |replica| self.ready_ms.get(&replica).copied().unwrap_or(now_ms);
        self.ready_ms = preferred.iter().map(|ready| (ready.replica, since(ready.replica))).collect();

        let is_disturbed = cx.node.failover_stage() != Stage::None || cx.engine.is_paused || cx.engine.script_suspended;
        if is_disturbed || !leader.serves() || !leader.is_settled() {
            return;
        }
        let delay_ms = self.delay_ms(cx.settings.quorum.return_after_ms);
        let due = preferred.iter().filter(|ready| now_ms - self.ready_ms[&ready.replica] >= delay_ms);
        let Some(Preferred { voter, priority, .. }) = due.min_by_key(|ready| rank(ready.priority)) else { return };
        cx.notice(format!(
            "Commit quorum: handing over to {voter}, since it has the better priority {priority} and has kept up for {delay_ms} ms"
        ));
        hand_over_to(now, voter, Timer::ReturnWait, cx);
        self.attempts = self.attempts.saturating_add(1);
        self.ready_ms.clear();
    }

    /// A return that has failed or has not lasted leaves the next delay doubled. One that has lasted resets the delay.
    fn follow(&mut self, now_ms: FreshTime, epoch: u64) {
        self.ready_ms.clear();
        match self.followed {
            Some((followed, since_ms)) if followed == epoch => {
                if now_ms - since_ms >= Timer::ReturnLasts.ms() {
                    self.attempts = 0;
                }
            }
            Some(_) | None => self.followed = Some((epoch, now_ms)),
        }
    }

    fn delay_ms(&self, after_ms: i64) -> i64 {
        if breaks(Mutant::QuorumReturnsWithoutBackoff) {
            return after_ms;
        }
        after_ms.saturating_mul(1 << self.attempts.min(32)).min(after_ms.max(Timer::ReturnDelayMax.ms()))
    }
}

fn preferred_voters<'a>(
    now: Now,
    leader: &Leader,
    local: &'a LocalVoter,
    voters: &Voters,
    cx: &Context,
) -> Vec<Preferred<'a>> {
    let record = local.affiliation.record().expect("a primary has its record");
    let mut preferred = Vec::new();
    for voter in record.voters.iter().filter(|voter| !record.is_outside(voter)) {
        // The state comes from the last survey, and has the priority 0 if the voter is unfit.
        let Contact::Answers(state) = local.peers.contact(local.peers.locate(voter)) else { continue };
        let Some(replica) = voters.replica_of(voter.id) else { continue };
        let is_better = state.id == voter.id && rank(state.priority) < rank(cx.settings.quorum.priority);
        let is_up =
            leader.is_up(now.fresh(), voter.id) && voters.acknowledges(voter.id) && !voters.is_leaving(voter.id);
        let lag_ms = cx.node.replicas().get(replica).map(|progress| progress.lag_ms(now.ms));
        if is_better && is_up && lag_ms.is_some_and(|ms| ms <= Timer::CaughtUp.ms()) {
            preferred.push(Preferred { voter, replica, priority: state.priority });
        }
    }
    preferred
}
