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

/// The last step of a switch, and when it was taken.
#[derive(Debug, Default)]
pub struct Watch(Option<(Step, FreshTime)>);

impl Watch {
    /// Returns why the switch to `site` should end. Call it with each tick of a primary outside that site.
    pub fn check(&mut self, now: Now, site: &str, record: &Record, voters: &Voters, cx: &Context) -> Option<CallOff> {
        let step = Step {
            epoch: record.epoch,
            site: site.to_owned(),
            voters: record.voters.iter().map(|voter| voter.id).collect(),
        };
        self.0.take_if(|(last, _)| *last != step);
        let waited_ms = now.fresh() - self.0.get_or_insert((step, now.fresh())).1;
        if waited_ms < Timer::SwitchLag.ms() || breaks(Mutant::QuorumSwitchHangs) {
            return None;
        }
        let lag_ms = |member: &Voter| {
            let replica = cx.node.replicas().get(voters.replica_of(member.id)?)?;
            (replica.is_online() && voters.is_linked(now, member.id, &cx.node)).then(|| replica.lag_ms(now.ms))
        };
        let lags: Vec<i64> = record.sites.as_ref()?.members_of(site).filter_map(lag_ms).collect();
        // A slow member is no obstacle if the site has enough others.
        let lags_by = |limit: Timer| {
            let near = lags.iter().filter(|ms| **ms < limit.ms()).count();
            near < lags.len().min(record.size.into())
        };
        let is_stalled = waited_ms >= Timer::SwitchStall.ms();
        if lags_by(if is_stalled { Timer::Distant } else { Timer::SwitchLag }) {
            return Some(CallOff::Lagging(site.to_owned()));
        }
        is_stalled.then(|| CallOff::Stalled(site.to_owned()))
    }
}
