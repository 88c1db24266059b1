//! `rekindle group failover`, and the handover with which `remove` and `restart` begin on a primary.

use crate::group::cluster::bus;
use crate::group::decisions::choice;
use crate::group::decisions::decision::{self, Decision, Order, Replies, Request, wait};
use crate::group::decisions::error::Error;
use crate::group::decisions::pending::Pending;
use crate::group::decisions::words::name;
use crate::group::servers::parts::Part;
use crate::group::servers::remote::Remote;
use crate::group::servers::voters;
use crate::wording::{say, warn};
use client::group::Picture;
use client::listing::Address;
use client::server::Ailment;
use client::topology::Member;

/// How long the primary may hold writes while the target catches up, milliseconds.
const PAUSE_MS_MAX: &str = "5000";
/// Each attempt pauses the writers, so a target that cannot take over is not tried for long.
const ATTEMPTS_MAX: usize = 3;

pub fn run(parts: Vec<Part>) -> Result<(), Error> {
    let mut checked = Vec::new();
    for mut part in parts {
        let host = part.hosts().pop();
        let handover = part.remote.within(|remote| check(remote, host.as_deref()))?;
        checked.push((part.remote, handover));
    }

    for (mut remote, handover) in checked {
        remote.within(|remote| carry_out(remote, &handover))?;
    }
    Ok(())
}

/// A change of the primary that the operator has asked for.
struct Handover {
    before: Picture<'static>,
    target: Option<Address>,
}

impl Handover {
    fn is_eligible(&self, address: &Address) -> bool {
        self.target.as_ref().map_or(!self.before.is_primary(address), |target| target == address)
    }
}

fn check(remote: &mut Remote, host: Option<&str>) -> Result<Handover, Error> {
    let before = remote.await_primary()?;
    bus::check_converted(&before, &before.machines())?;
    let handover = Handover { target: host.map(|host| choose(&before, host)).transpose()?, before };

    let is_eligible = |address: &Address| handover.is_eligible(address);
    remote.require("Nothing was changed.", |group, replies| {
        eligible_primary(group, is_eligible).map_or_else(|| lasting_successor(group, replies, is_eligible), Ok)
    })?;
    Ok(handover)
}

fn carry_out(remote: &mut Remote, handover: &Handover) -> Result<(), Error> {
    let before = &handover.before;
    let role = remote.shard().map_or("the primary".into(), |shard| format!("the primary of shard {shard}"));
    if let Some(target) = &handover.target
        && before.is_primary(target)
        && remote.look()?.is_primary(target)
    {
        say(format_args!("{} is {role} already.", name(target)));
        return Ok(());
    }

    let is_eligible = |address: &Address| handover.is_eligible(address);
    let advice = "rekindle group shows which machine is the primary now.";
    let primary = remote.wait(advice, |group, replies| {
        eligible_primary(group, is_eligible).map_or_else(|| hand_over(group, replies, is_eligible), Ok)
    })?;
    // The group is as safe as before only when the others follow the new primary.
    remote.wait(advice, |group, _| all_follow(before, group))?;
    remote.await_health(before)?;

    let return_ms = remote.require(advice, |group, replies| return_delay_ms(group, replies, &primary))?;
    if return_ms.is_none() && !remote.await_primary()?.is_primary(&primary) {
        return Err(Error::RoleLost(primary));
    }

    say(format_args!("{} is {role} now.", name(&primary)));
    if let Some(delay_ms) = return_ms {
        warn(format_args!(
            "it will hand over again after {delay_ms} ms or more, since it has quorum-return-after and another machine has a better replica-priority"
        ));
    }
    Ok(())
}

/// The machine that the operator wants as the primary.
pub fn choose(group: &Picture, host: &str) -> Result<Address, Error> {
    let target = choice::machine(group, host, &group.machines())?;
    if group.is_standby(&target) && !group.is_primary(&target) {
        let site = group.site(&target).to_owned();
        return Err(Error::IsStandby(target, site));
    }
    Ok(target)
}

fn eligible_primary(group: &Picture, is_eligible: impl Fn(&Address) -> bool) -> Option<Address> {
    group.machines().into_iter().find(|address| group.is_primary(address) && is_eligible(address))
}

/// The eligible machine that should take over: a fit one, a voter rather than a spare, and the one with the best
/// `replica-priority`.
fn successor(group: &Picture, is_eligible: impl Fn(&Address) -> bool) -> Decision<Address> {
    let mut candidates = group.machines();
    candidates.retain(|address| is_eligible(address) && !group.is_primary(address) && !group.is_standby(address));
    let priority =
        |address: &Address| group.server(address).and_then(|server| server.replication.priority).unwrap_or(0);
    let is_unfit = |address: &Address| ailment_of(group, address).is_some();
    let has_wrong_clock = |address: &Address| ailment_of(group, address) == Some(Ailment::ClockWrong);
    let can_lead = |address: &&Address| group.is_ready(address) && !group.is_chained(address) && priority(address) > 0;
    if let Some(best) = candidates
        .iter()
        .filter(can_lead)
        .min_by_key(|address| (has_wrong_clock(address), is_unfit(address), !group.votes(address), priority(address)))
    {
        return Ok(best.clone());
    }
    let text = "no machine can take over";
    match Pending::machines(group, &candidates) {
        Some(pending) => Err(pending.because(text).into()),
        None => wait(format!("{text}: that needs a replica whose replica-priority is not 0")),
    }
}

fn ailment_of(group: &Picture, address: &Address) -> Option<Ailment> {
    group.quorum(address)?.ailment
}

/// Like [`successor`], but refuses an unfit machine that would hand over to a fit voter at once.
pub fn lasting_successor(
    group: &Picture,
    replies: &Replies,
    is_eligible: impl Fn(&Address) -> bool,
) -> Decision<Address> {
    let target = successor(group, is_eligible)?;
    let Some(ailment) = ailment_of(group, &target) else { return Ok(target) };

    let is_fit_voter =
        |address: &Address| group.votes(address) && group.is_running(address) && ailment_of(group, address).is_none();
    if group.machines().iter().any(is_fit_voter) && number(group, replies, &target, "quorum-failover-after")? > 0 {
        return Err(Error::Unfit(target, ailment).into());
    }
    Ok(target)
}

/// A machine's value of a numeric option. An option that cannot be read counts as 0, which is off.
pub fn number(group: &Picture, replies: &Replies, address: &Address, option: &str) -> Decision<u64> {
    let Some(node) = group.node(address).filter(|_| group.is_running(address)) else { return Ok(0) };
    Ok(replies.option_if_told(node, option)?.and_then(|value| value.parse().ok()).unwrap_or(0))
}

/// Takes the next step towards an eligible primary. Call it only while the primary is not eligible: it never returns
/// `Ok`.
pub fn hand_over<T>(group: &Picture, replies: &Replies, is_eligible: impl Fn(&Address) -> bool) -> Decision<T> {
    let primary = decision::primary(group)?;
    let from = group.announced(&primary.node.address);
    let under_way = format!("{} is handing over", name(&from));
    if primary.server.replication.is_handing_over {
        return wait(under_way);
    }
    let target = successor(group, is_eligible)?;
    let request = handover_request(group, primary, &target);
    if replies.times_accepted(request.name) >= ATTEMPTS_MAX {
        return Err(Error::HandoverFails(from, ATTEMPTS_MAX).into());
    }
    let notice = format!("Handing over from {} to {}.", name(&from), name(&target));
    Err(Order::new(request, under_way).with_notice(notice).into())
}

/// Cluster mode refuses `FAILOVER`, so there the target asks for the role. During a conversion the two may differ in
/// mode.
fn handover_request(group: &Picture, primary: Member, target: &Address) -> Request {
    let node = group.node(target).expect("a successor has answered");
    if !primary.server.is_clustered {
        Request::about(primary.node, "failover", &["TO"], target, &["TIMEOUT", PAUSE_MS_MAX])
    } else if node.server().is_some_and(|server| server.is_clustered) {
        Request::new(node, "cluster|failover", &[])
    } else {
        Request::new(node, "replicaof", &["NO", "ONE"])
    }
}

/// Waits for the machines that had caught up `before` a handover, are still running, and do not follow the new primary
/// yet.
pub fn all_follow(before: &Picture, group: &Picture) -> Decision<()> {
    let mut followers = group.machines();
    // A standby needs a few seconds longer, and the group is safe without it.
    followers.retain(|address| !group.is_standby(address) && before.is_ready(address) && group.is_running(address));
    decision::caught_up(group, &followers)?;
    voters::counted(group)
}

/// The new primary's `quorum-return-after`, if that will undo the failover.
pub fn return_delay_ms(group: &Picture, replies: &Replies, primary: &Address) -> Decision<Option<u64>> {
    let option = |address: &Address, name| number(group, replies, address, name);
    let delay_ms = option(primary, "quorum-return-after")?;
    if delay_ms == 0 {
        return Ok(None);
    }
    let better = 1..option(primary, "replica-priority")?;
    for address in group.machines_in(group.active_site()) {
        if better.contains(&option(&address, "replica-priority")?) {
            return Ok(Some(delay_ms));
        }
    }
    Ok(None)
}
