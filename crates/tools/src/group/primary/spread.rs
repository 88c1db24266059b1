//! Keeps the primaries of the shards on different machines.
//!
//! Each shard *prefers* the server with its best `replica-priority`, and `quorum-return-after` gives that server the
//! role back after a failure. The commands only keep one such server in each shard, and hand over to it without that
//! delay.

use super::failover;
use crate::group::decisions::decision::{self, Decision, Order, Replies, Request};
use crate::group::decisions::error::Error;
use crate::group::decisions::words::{machine_of, name};
use crate::group::servers::remote::Remote;
use crate::init::shards::{PREFERRED_PRIORITY, USUAL_PRIORITY};
use crate::init::updates;
use base::machine::Machine;
use client::group::Picture;
use client::listing::Address;

const OPTION: &str = "replica-priority";
/// The advice if [`hand_back`] makes no progress.
pub const HANDOVER_ADVICE: &str = "rekindle group shows which machine is the primary now.";

/// The running server that a shard prefers, apart from those that are `leaving`.
pub fn preferred(group: &Picture, replies: &Replies, leaving: &[Address]) -> Decision<Option<Address>> {
    let mut ranked = Vec::new();
    for address in group.machines().into_iter().filter(|address| !leaving.contains(address)) {
        if let priority @ 1..USUAL_PRIORITY = failover::number(group, replies, &address, OPTION)? {
            ranked.push((priority, !group.is_primary(&address), address));
        }
    }
    Ok(ranked.into_iter().min().map(|(.., address)| address))
}

/// How many other shards have their primaries on a machine.
pub fn primaries_on(group: &Picture, machine: &Machine) -> usize {
    let leads_there = |other: &&Picture| {
        other.leader().is_some_and(|(leader, _)| machine_of(other, &leader.node.address).as_ref() == Some(machine))
    };
    Picture::all_in(group.topology()).iter().filter(|other| other.shard() != group.shard()).filter(leads_there).count()
}

/// The shard's next preferred server. `None` if a preferred server remains.
pub fn heir(group: &Picture, replies: &Replies, leaving: &[Address]) -> Decision<Option<Address>> {
    if preferred(group, replies, leaving)?.is_some() {
        return Ok(None);
    }

    let mut ranked = Vec::new();
    for address in group.machines().into_iter().filter(|address| !leaving.contains(address)) {
        // Any other priority is the operator's choice.
        if failover::number(group, replies, &address, OPTION)? == USUAL_PRIORITY
            && let Some(machine) = machine_of(group, &address)
        {
            ranked.push((primaries_on(group, &machine), !group.is_primary(&address), address));
        }
    }
    Ok(ranked.into_iter().min().map(|(.., address)| address))
}

/// Gives a shard a new preferred server, if the present one is `leaving`.
pub fn pass_preference_on(remote: &mut Remote, leaving: &[Address]) -> Result<(), Error> {
    let Some((shard, admin)) = remote.shard().zip(remote.admin.clone()) else { return Ok(()) };
    let chosen = remote.require("", |group, replies| {
        Ok(heir(group, replies, leaving)?.and_then(|server| Some((machine_of(group, &server)?, server))))
    })?;
    let Some((machine, server)) = chosen else { return Ok(()) };

    updates::record_preference(&admin, shard, &machine)?;
    remote.wait("Repeat the command to finish it.", |group, replies| match group.node(&server) {
        Some(node) if failover::number(group, replies, &server, OPTION)? == USUAL_PRIORITY => {
            let request = Request::new(node, "config|set", &[OPTION, &PREFERRED_PRIORITY.to_string()]);
            Err(Order::new(request, format!("{} has not taken its new priority", name(&server))).into())
        }
        Some(_) | None => Ok(()),
    })
}

/// In a shard, makes the preferred server the primary if it can be.
pub fn return_role(remote: &mut Remote) -> Result<(), Error> {
    if remote.shard().is_none() {
        return Ok(());
    }

    let before = remote.await_primary()?;
    if before.primary().is_some_and(|primary| !primary.server.is_clustered) {
        return Ok(());
    }
    remote.wait(HANDOVER_ADVICE, |group, replies| hand_back(&before, group, replies))
}

/// Takes the next step of [`return_role`], which has begun with the look `before`.
pub fn hand_back(before: &Picture, group: &Picture, replies: &Replies) -> Decision<()> {
    let primary = decision::primary(group)?.node;
    if let Some(target) = preferred(group, replies, &[])?
        && group.is_ready(&target)
        && group.votes(&target)
        && group.quorum(&target).is_some_and(|quorum| quorum.ailment.is_none())
        && failover::return_delay_ms(group, replies, &primary.address)?.is_some()
    {
        return failover::hand_over(group, replies, |address| *address == target);
    }
    failover::all_follow(before, group)
}
