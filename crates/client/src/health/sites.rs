//! Groups with a standby site: what a disaster would cost, and whether the site could take over.

use super::Severity::Warning;
use super::{Findings, counted};
use crate::group::Picture;
use crate::server::StandbySite;
use crate::topology::{LinkState, Member};

/// A standby site counts as behind once a disaster would cost this many seconds of writes.
const LAG_S_MAX: u64 = 10;
/// The most standby sites that are examined.
const SITES_MAX: usize = 8;

/// What the loss of the active site would cost now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DisasterCost {
    /// The writes of at most so many milliseconds.
    Milliseconds(u64),
    /// No standby site has told the primary what it has.
    Unknown,
}

impl DisasterCost {
    /// The cost as a sentence.
    pub(super) fn sentence(self) -> String {
        match self {
            Self::Milliseconds(ms) => format!("A disaster would cost {:.1} s of writes.", ms as f64 / 1000.0),
            Self::Unknown => "What a disaster would cost is unknown.".into(),
        }
    }
}

/// If all running `members` of a group are standbys, a sentence that says what they have.
pub(super) fn disaster(members: &[Member]) -> Option<String> {
    if !members.iter().all(|member| member.quorum.sites.is_standby) {
        return None;
    }
    let age_ms =
        |member: &Member| Some((member.server.clock_us / 1000).saturating_sub(member.quorum.sites.complete_until_ms?));
    Some(match members.iter().filter_map(age_ms).min() {
        Some(ms) => {
            format!(" Only a standby site answers. It has all writes that are older than {} s.", ms.div_ceil(1000))
        }
        None => " Only a standby site answers.".into(),
    })
}

/// Examines the standby sites by what their primary says. Returns the cost with the best of them, if there is one.
pub(super) fn examine(group: &Picture, found: &mut Findings) -> Option<DisasterCost> {
    let (leader, _) = group.leader()?;
    let (at, sites, active) = (&[leader.at], &leader.quorum.sites, group.active_site());
    if sites.is_switching {
        let reason = format!(
            "The group is moving to the site {active:.64}, and some voters or the primary are still outside it."
        );
        let cure = format!(
            "A switch takes seconds. If it lasts, start the machines in {active:.64} and check the link, or go back: rekindle group switch SITE"
        );
        found.add(Warning, "switch-unfinished", at, &reason, &cure).summarize("A switch is under way");
    }
    let mut lags = Vec::new();
    for &StandbySite { ref name, members, members_up, lag_ms, is_lag_known } in sites.standbys.iter().take(SITES_MAX) {
        let wanted = leader.quorum.voters_wanted;
        lags.push(is_lag_known.then_some(lag_ms));
        let is_arriving = |member: Member| {
            let is_new = member.server.replication.link == LinkState::Syncing || member.server.has_just_changed();
            member.server.site.as_ref() == Some(name) && is_new
        };
        if lag_ms >= LAG_S_MAX * 1000 && group.topology().members().any(is_arriving) {
            let reason = format!("The standby site {name:.64} is copying the data, or has only just started.");
            found.add(Warning, "standby-behind", at, &reason, "Wait.").summarize("The standby site is catching up");
        } else if lag_ms >= LAG_S_MAX * 1000 {
            let reason =
                format!("The standby site {name:.64} may lack the writes of the last {} s or more.", lag_ms / 1000);
            let cure = match members_up {
                0 => "None of its servers reaches the primary. Start them, or repair the link between the sites.",
                _ => "The link carries less than is written, or the log of the server that holds it has the reason.",
            };
            found.add(Warning, "standby-behind", at, &reason, cure).summarize("The standby site is behind");
        } else if members < wanted {
            let machines = counted(members, "machine", "machines");
            let reason = format!("The standby site {name:.64} has {machines}, and a switch to it needs {wanted}.");
            let cure = format!("Run rekindle group add --site {name:.64} NEW-HOST");
            found.add(Warning, "standby-too-small", at, &reason, &cure).summarize("The standby site is too small");
        }
    }
    let best = lags.iter().flatten().min().map_or(DisasterCost::Unknown, |ms| DisasterCost::Milliseconds(*ms));
    (!lags.is_empty()).then_some(best)
}
