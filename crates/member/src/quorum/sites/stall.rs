//! When a primary calls a switch off by itself (rule 46).
//!
//! During a switch each member of the new site gets its own copy of the stream. A link that carries one copy may never carry them all, and
//! the voters would then stay spread over both sites.

use crate::api::Now;
use crate::clocks::FreshTime;
use crate::context::Context;
use crate::quorum::formats::record::{Id, Record, Voter};
use crate::quorum::membership::voters::Voters;
use crate::quorum::timers::Timer;
use repl::mutants::{Mutant, breaks};
use std::fmt;

/// Why a switch has been called off.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallOff {
    /// The members of this site run, and do not keep up.
    Lagging(String),
    /// This site has taken over nothing for a long time.
    Stalled(String),
}

/// One line for the log and for `INFO`. It has no `=`, which would make it a record there.
impl fmt::Display for CallOff {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lagging(site) => write!(
                f,
                "{site} has fallen behind. A switch sends each of its members a copy of the writes over the link. Write less and switch again"
            ),
            Self::Stalled(site) => write!(
                f,
                "the switch to {site} has made no progress for {} s. Check the link and that its members run and can be called",
                Timer::SwitchStall.ms() / 1000
            ),
        }
    }
}

/// What a switch has reached, as the primary outside the active site sees it.
#[derive(Debug, PartialEq, Eq)]
struct Step {
    epoch: u64,
    site: String,
    voters: Vec<Id>,
}

/// Whether a site that lags is catching up.
#[derive(Debug, Default)]
struct Trend {
    /// The lag that the site has to get below, and when it had that lag. `None` while the site keeps up.
    mark: Option<(i64, FreshTime)>,
}

impl Trend {
    /// Notes the site's lag. Returns true if the site lags, and has come no closer for a while.
    fn gains_no_ground(&mut self, now_ms: FreshTime, lag_ms: i64) -> bool {
        if lag_ms < Timer::SiteLag.ms() {
            self.mark = None;
            return false;
        }

        let (earlier_lag_ms, since_ms) = *self.mark.get_or_insert((lag_ms, now_ms));
        if lag_ms < earlier_lag_ms {
            self.mark = Some((lag_ms, now_ms));
            return false;
        }
        now_ms - since_ms >= Timer::SiteLag.ms()
    }
}

/// How a switch is going.
#[derive(Debug, Default)]
pub struct Watch {
    /// The last step, and when it was taken.
    step: Option<(Step, FreshTime)>,
    /// A step does not reset this. On a full link each step takes longer than the last, and lengthens the way back.
    trend: Trend,
}

impl Watch {
    /// Returns why the switch to `site` should end. Call it with each tick of a primary outside that site.
    pub fn check(&mut self, now: Now, site: &str, record: &Record, voters: &Voters, cx: &Context) -> Option<CallOff> {
        if breaks(Mutant::QuorumSwitchHangs) {
            return None;
        }

        let step = Step {
            epoch: record.epoch,
            site: site.to_owned(),
            voters: record.voters.iter().map(|voter| voter.id).collect(),
        };
        self.step.take_if(|(last, _)| *last != step);
        let waited_ms = now.fresh() - self.step.get_or_insert((step, now.fresh())).1;
        let is_stalled = waited_ms >= Timer::SwitchStall.ms();

        let lag_ms = site_lag_ms(now, site, record, voters, cx).unwrap_or(0);
        let gains_no_ground =
            self.trend.gains_no_ground(now.fresh(), lag_ms) && !breaks(Mutant::QuorumSwitchLosesGround);
        let is_far_behind = waited_ms.min(lag_ms) >= Timer::SwitchLag.ms();
        if gains_no_ground || is_far_behind || (is_stalled && lag_ms >= Timer::Distant.ms()) {
            return Some(CallOff::Lagging(site.to_owned()));
        }
        is_stalled.then(|| CallOff::Stalled(site.to_owned()))
    }
}

/// The greatest lag of the members that the site needs as voters. `None` if no member there follows this server.
fn site_lag_ms(now: Now, site: &str, record: &Record, voters: &Voters, cx: &Context) -> Option<i64> {
    let lag_ms = |member: &Voter| member_lag_ms(now, member, voters, cx);
    let mut lags: Vec<i64> = record.sites.as_ref()?.members_of(site).filter_map(lag_ms).collect();

    // A slow member is no obstacle if the site has enough others.
    lags.sort_unstable();
    lags.truncate(record.size.into());
    lags.pop()
}

/// The lag of a member that gets this server's stream, and has not fallen silent.
pub(super) fn member_lag_ms(now: Now, member: &Voter, voters: &Voters, cx: &Context) -> Option<i64> {
    let replica = cx.node.replicas().get(voters.replica_of(member.id)?)?;
    (replica.is_online() && voters.is_linked(now, member.id, &cx.node)).then(|| replica.lag_ms(now.ms))
}
