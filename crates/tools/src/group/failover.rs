//! `rekindle group failover`, and the handover with which `remove` and `restart` begin on a primary.

use super::remote::{Pace, Pending, Remote};
use super::state::name;
use super::view::{View, number};
use super::voters;
use crate::wording::{progress, say, warn};
use client::listing::Address;

/// How long the primary may hold writes while the target catches up, milliseconds.
const PAUSE_MS_MAX: &str = "5000";
/// Each attempt pauses the writers, so a target that cannot take over is not tried for long.
const ATTEMPTS_MAX: u32 = 3;

/// A handover in progress.
#[derive(Default)]
pub struct Handover {
    pace: Pace,
    attempts: u32,
}

/// The eligible machine that should take over: a voter rather than a spare, and the one with the best `replica-priority`.
fn successor(view: &View, is_eligible: &dyn Fn(&Address) -> bool) -> Result<Address, Pending> {
    let mut candidates = view.machines();
    candidates.retain(|address| is_eligible(address) && !view.is_primary(address) && !view.is_standby(address));
    let priority = |address: &Address| view.node(address).map_or(0, |node| number(node, "slave_priority"));
    let fit = candidates
        .iter()
        .filter(|address| view.is_ready(address) && !view.is_chained(address) && priority(address) > 0);
    fit.min_by_key(|address| (!view.votes(address), priority(address))).cloned().ok_or_else(|| {
        let text = "no machine can take over";
        let otherwise = || Pending::new(format!("{text}: that needs a replica whose replica-priority is not 0"));
        Pending::machines(view, &candidates).map_or_else(otherwise, |pending| pending.because(text))
    })
}

impl Handover {
    /// Takes the next step towards a primary that is eligible. Call it while the primary is not.
    pub fn advance(
        &mut self,
        remote: &Remote,
        view: &View,
        is_eligible: impl Fn(&Address) -> bool,
    ) -> Result<Pending, String> {
        let Some(primary) = view.primary() else { return Ok(Pending::primary(view)) };
        let from = name(&view.announced(&primary.address));
        let under_way = Pending::new(format!("{from} is handing over"));
        if primary.field("master_failover_state") != "no-failover" {
            return Ok(under_way);
        }
        let target = match successor(view, &is_eligible) {
            Ok(target) => target,
            Err(pending) => return Ok(pending),
        };
        if !self.pace.take_turn() {
            return Ok(under_way);
        }
        if self.attempts == ATTEMPTS_MAX {
            return Err(format!(
                "{from} has tried {ATTEMPTS_MAX} times to hand over, and is still the primary. Its log has the reason"
            ));
        }
        let sent = remote.send(
            primary,
            "failover",
            &["TO", &target.host, &target.port.to_string(), "TIMEOUT", PAUSE_MS_MAX],
        )?;
        if sent.is_ok() {
            self.attempts += 1;
            progress(format_args!("Handing over from {from} to {}.", name(&target)));
        }
        Ok(sent.err().unwrap_or(under_way))
    }
}

/// The machines that had caught up `before` a handover, are still running, and do not follow the new primary yet.
pub fn stragglers(before: &View, view: &View) -> Option<Pending> {
    let mut followers = view.machines();
    // A standby needs a few seconds longer, and the group's safety does not rest on it.
    followers
        .retain(|address| !view.is_standby(address) && before.is_ready(address) && view.state(address).is_running());
    let unheard = || voters::is_unheard(view).then(|| Pending::voters(view));
    Pending::machines(view, &followers).or_else(unheard)
}

pub fn run(remote: &mut Remote, host: Option<&str>) -> Result<(), String> {
    let before = remote.await_primary()?;
    let machines = before.machines();
    let target = host.map(|host| before.choose(host, &machines)).transpose()?;
    if let Some(target) = target.as_ref().filter(|target| before.is_primary(target)) {
        say(format_args!("{} is the primary already.", name(target)));
        return Ok(());
    }
    if let Some(target) = target.as_ref().filter(|target| before.is_standby(target)) {
        let site = base::text::as_line(before.site(target));
        return Err(format!(
            "{} is in the standby site {site}. To move the whole group there: rekindle group switch {site}",
            name(target)
        ));
    }
    let is_eligible =
        |address: &Address| target.as_ref().map_or(!before.is_primary(address), |target| target == address);
    let new_primary =
        |view: &View| view.machines().into_iter().find(|address| view.is_primary(address) && is_eligible(address));
    remote.require("Nothing was changed.", |_, view| {
        Ok(new_primary(view).map_or_else(|| successor(view, &is_eligible), Ok))
    })?;
    let mut handover = Handover::default();
    let advice = "rekindle group shows which machine is the primary now.";
    let primary = remote.wait(advice, |remote, view| match new_primary(view) {
        Some(primary) => Ok(Ok(primary)),
        None => handover.advance(remote, view, is_eligible).map(Err),
    })?;
    // The group is as safe as before only when the others follow the new primary.
    remote.wait(advice, |_, view| Ok(stragglers(&before, view).map_or(Ok(()), Err)))?;
    say(format_args!("{} is the primary now.", name(&primary)));
    if let Some(delay_ms) = return_delay_ms(remote, &before, &primary) {
        warn(format_args!(
            "it will hand over again after {delay_ms} ms or more, since it has quorum-return-after and another machine has a better replica-priority"
        ));
    }
    Ok(())
}

/// The new primary's `quorum-return-after`, if that will undo the failover. An option that cannot be read counts as off.
fn return_delay_ms(remote: &Remote, view: &View, primary: &Address) -> Option<u64> {
    let option = |address: &Address, name| remote.option(view.node(address)?, name).ok()?.ok()?.parse::<u64>().ok();
    let delay_ms = option(primary, "quorum-return-after").filter(|ms| *ms > 0)?;
    let better = 1..option(primary, "replica-priority")?;
    let is_preferred = |address: &Address| {
        view.state(address).is_running() && option(address, "replica-priority").is_some_and(|own| better.contains(&own))
    };
    view.machines_in(view.active_site()).iter().any(is_preferred).then_some(delay_ms)
}
