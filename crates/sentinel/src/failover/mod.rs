//! Replacing a primary: the election of a leader among the sentinels, and the steps that the leader takes.
//!
//! ```text
//!  odown ─► WaitStart ──► SelectReplica ──► SendSlaveofNoOne ──► WaitPromotion ──► ReconfReplicas ──► UpdateConfig
//!  or a      votes until    the best one       role, file,          INFO says        SLAVEOF for        the promoted
//!  user's    elected        (selection.rs)     clients              role:master      the others         one is the
//!  wish                          │                  ▲                    ▲                              primary now
//!                                └─► HandOver ──────┴────────────────────┘   manual, old primary alive (handover.rs)
//! ```
//!
//! A failover can be given up until the promotion is seen. Then the primary's configuration epoch becomes the epoch of
//! the election, so the new configuration spreads and wins over older ones. If the leader dies after that, the others
//! finish its work: they learn the configuration, and repair the servers that differ from it.

mod adoption;
mod attempts;
mod candidacy;
pub mod election;
mod handover;
pub mod inquiry;
pub mod leader;
pub mod repointing;
pub mod selection;
pub mod state;
mod switch;

use crate::context::Context;
use crate::failover::attempts::Attempts;
use crate::failover::leader::Leader;
use crate::failover::state::{Failover, SimulatedCrashes};
use crate::links::Links;
use crate::view::instance::InstanceId;
use crate::view::peer::Vote;
use alloc::collections::BTreeMap;

/// The failovers of one primary.
#[derive(Debug, Default)]
struct OfPrimary {
    attempts: Attempts,
    running: Option<Failover>,
}

/// This sentinel's part in the failovers of all its primaries. Other parts change it only through a [`Leader`].
#[derive(Debug, Default)]
pub(crate) struct Failovers {
    by_primary: BTreeMap<InstanceId, OfPrimary>,
    pub simulated: SimulatedCrashes,
}

impl Failovers {
    /// The failover of a primary that this sentinel leads, or wants to lead.
    pub fn running(&self, primary: InstanceId) -> Option<&Failover> {
        self.by_primary.get(&primary)?.running.as_ref()
    }

    /// When the last attempt began, by this sentinel or by the one that got its vote.
    pub fn last_attempt_at(&self, primary: InstanceId) -> Option<u64> {
        self.by_primary.get(&primary)?.attempts.began_at()
    }

    /// Whether this sentinel may be holding back an instance's writers.
    pub fn is_paused(&self, id: InstanceId, now: u64) -> bool {
        self.running(id).and_then(|failover| failover.paused_until).is_some_and(|until| now < until)
    }

    /// The means to act on the failover of a watched primary.
    pub fn leader<'a>(&'a mut self, cx: &'a mut Context, links: &'a mut Links, id: InstanceId) -> Leader<'a> {
        debug_assert!(cx.view[id].is_primary());
        let OfPrimary { attempts, running } = self.by_primary.entry(id).or_default();
        Leader { cx, links, id, attempts, running, simulated: self.simulated }
    }

    /// Another sentinel asks for a vote. Returns this sentinel's last vote, which may be the new one.
    pub fn vote(&mut self, cx: &mut Context, primary: InstanceId, epoch: u64, candidate: &str) -> Vote {
        let attempts = &mut self.by_primary.entry(primary).or_default().attempts;
        election::vote(cx, attempts, primary, epoch, candidate)
    }

    /// Ends the failover of a primary that is about to be removed, and forgets its attempts.
    pub fn forget(&mut self, cx: &mut Context, links: &mut Links, primary: InstanceId) {
        self.leader(cx, links, primary).release_primary("the primary was removed");
        self.by_primary.remove(&primary);
    }

    pub fn check_invariants(&self, cx: &Context) {
        for (id, of_primary) in &self.by_primary {
            let primary = cx.view.get(*id).expect("failovers are kept only for watched primaries").primary();
            let running = of_primary.running.as_ref();
            assert!(primary.replaced_by == running.and_then(Failover::replacement), "the view shows each promotion");

            let Some(failover) = running else { continue };
            assert!(failover.epoch <= cx.epochs.current(), "no failover is in an epoch after the current one");
            match failover.promoted {
                Some(id) => assert!(primary.replicas.contains(&id), "a failover promotes a replica of its primary"),
                None => assert!(!failover.step.needs_replica(), "a failover that is past the selection has a replica"),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{LogLevel, Millis};
    use crate::failover::state::FailoverStep;
    use crate::links::roster;
    use crate::view::options::Options;
    use base::group_name::GroupName;

    #[test]
    #[should_panic(expected = "a failover that is past the selection has a replica")]
    fn a_promotion_of_nobody_is_noticed() {
        let options = Options::new(LogLevel::Notice, 26379, None, GroupName::default());
        let mut cx = Context::new(options, 1, Millis { monotonic: 1, wall: 1 });
        let mut links = Links::default();
        let addr = cx.address("192.0.2.1", 6379).unwrap();
        let primary = roster::add_primary(&mut cx, &mut links, "shop", addr, 2);

        let mut failovers = Failovers::default();
        let mut leader = failovers.leader(&mut cx, &mut links, primary);
        leader.start(None);
        leader.enter(FailoverStep::WaitPromotion);
        failovers.check_invariants(&cx);
    }
}
