//! The pause of the writers that lets the voters return over a full link, after a switch is called off (rule 46).
//!
//! Once commits need the other site, each change of the list waits behind the stream on the link. Clients that do not
//! wait for their replies make that queue grow without end, and the primary's calls to its spares may time out in it.
//! Their writes would wait in the same queue, so holding them back costs them little.

use super::stall::member_lag_ms;
use crate::api::Now;
use crate::clocks::FreshTime;
use crate::context::Context;
use crate::quorum::formats::record::{Record, Voter};
use crate::quorum::membership::voters::Voters;
use crate::quorum::state::local::LocalVoter;
use crate::quorum::timers::Timer;
use repl::mutants::{Mutant, breaks};

/// Whether a primary holds writes back while it moves the voters to its own site.
#[derive(Debug, Default)]
pub struct WayBack {
    /// When the link last held the return up. `None` while writes run.
    blocked_ms: Option<FreshTime>,
}

impl WayBack {
    #[inline]
    pub fn holds_writes(&self) -> bool {
        self.blocked_ms.is_some()
    }

    /// Call it with each tick of a primary.
    pub fn tick(&mut self, now: Now, local: &LocalVoter, voters: &Voters, cx: &mut Context) {
        let record = local.affiliation.record().expect("a primary has its record");
        let is_spread = record.voters.iter().any(|voter| record.is_outside(voter));
        if !is_spread || local.place.site() != local.active_site() || breaks(Mutant::QuorumReturnsOverFullLink) {
            self.blocked_ms = None;
            return;
        }

        if commits_wait_for_link(now, record, voters, cx) && has_spare(now, record, voters, cx) {
            if self.blocked_ms.is_none() {
                cx.warn("Commit quorum: writes wait while the voters return, since the link to the other site is full");
            }
            self.blocked_ms = Some(now.fresh());
        }

        // If the voters do not return over an empty link either, a longer pause would not help.
        self.blocked_ms.take_if(|at_ms| now.fresh() - *at_ms >= Timer::SwitchBack.ms());
    }
}

/// Whether each majority includes a voter outside the active site that lags.
fn commits_wait_for_link(now: Now, record: &Record, voters: &Voters, cx: &Context) -> bool {
    let lag_ms = |voter: &Voter| if record.is_outside(voter) { member_lag_ms(now, voter, voters, cx) } else { Some(0) };
    let mut lags: Vec<i64> = record.voters.iter().filter_map(lag_ms).collect();

    lags.sort_unstable();
    lags.get(record.majority() - 1).is_some_and(|ms| *ms >= Timer::SiteLag.ms())
}

/// Whether a member of the active site follows this server and is no voter yet.
fn has_spare(now: Now, record: &Record, voters: &Voters, cx: &Context) -> bool {
    let Some(sites) = &record.sites else { return false };
    sites.members_of(&sites.active).any(|member| !record.lists(member.id) && voters.is_linked(now, member.id, &cx.node))
}
