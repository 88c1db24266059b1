//! `rekindle group remove`: takes machines out of the group, one at a time, and lowers the number of voters.

use super::add;
use crate::group::cluster::bus;
use crate::group::cluster::bus::Forgetting;
use crate::group::decisions::choice;
use crate::group::decisions::decision::{self, Decision, Order, Replies, Request, wait};
use crate::group::decisions::error::Error;
use crate::group::decisions::pending::Pending;
use crate::group::decisions::words::{add_command, name, names};
use crate::group::primary::{failover, spread};
use crate::group::servers::parts::Part;
use crate::group::servers::remote::Remote;
use crate::group::servers::voters::{self, Resize};
use crate::init::{folders, updates};
use crate::wording::{Notes, say};
use client::admin_folder::address_of;
use client::group::Picture;
use client::listing::Address;

const REPEAT: &str = "Repeat the command to finish it.";
/// The servers' password can create users, because the shards copy users to each other.
pub const PASSWORD_NOTE: &str = "A machine that leaves still has the servers' password, which can create users in a group \
    with shards. Erase its disk, and change that password: see docs/users.md.";

pub fn run(parts: Vec<Part>, allows_unknown: bool) -> Result<(), Error> {
    if parts.is_empty() {
        say("The group has no such server any more.");
    }

    let mut checked = Vec::new();
    for mut part in parts {
        let hosts = part.hosts();
        let before = part.remote.within(Remote::await_primary)?;
        let leaving = part.remote.within(|remote| check(remote, &before, &hosts, allows_unknown))?;
        checked.push((part.remote, before, leaving));
    }

    let mut notes = Notes::default();
    for (mut remote, before, leaving) in checked {
        notes.add(remote.within(|remote| remove(remote, &before, &leaving))?);
    }
    notes.print();
    Ok(())
}

/// Returns the servers to remove, which the group can do without.
fn check(remote: &mut Remote, before: &Picture, hosts: &[String], allows_unknown: bool) -> Result<Vec<Address>, Error> {
    let leaving = choose(before, hosts, allows_unknown)?;
    remote.admin.as_ref().map(folders::check_writable).transpose()?;
    if before.primary().is_some_and(|primary| primary.server.is_clustered) {
        // The cluster cannot keep out a server that it has never met.
        bus::check_converted(before, &leaving)?;
        remote.expect_removal(&leaving);
    }

    remote.require("Nothing was changed.", |group, _| plan(group, &leaving))?;
    Ok(leaving)
}

/// Returns notes for the operator.
fn remove(remote: &mut Remote, before: &Picture, leaving: &[Address]) -> Result<Vec<String>, Error> {
    spread::pass_preference_on(remote, leaving)?;
    let mut forgetting = Forgetting::default();
    remote.wait(REPEAT, |group, replies| advance(&mut forgetting, before, group, replies, leaving))?;
    let group = voters::settle(remote, Resize::Shrink)?;
    if remote.shard().is_some() {
        remote.wait(REPEAT, |group, _| bus::reset(group, leaving))?;
        spread::return_role(remote)?;
    }

    let mut notes = match &remote.admin {
        Some(admin) => updates::record_machines(admin, &group, &[])?,
        None => add::rewrite_files(remote)?,
    };
    let (verb, pronoun) = if leaving.len() == 1 { ("is", "it") } else { ("are", "them") };
    if let Some(shard) = remote.shard() {
        say(format_args!(
            "{} {verb} removed from shard {shard}. Stop and disable the unit {} there.",
            names(leaving),
            shard.unit()
        ));
        notes.push(PASSWORD_NOTE.into());
    } else {
        say(format_args!("{} {verb} removed. You may switch {pronoun} off.", names(leaving)));
    }
    for address in leaving {
        if let Some(copies) = before.server(address).and_then(|server| server.disk.kept_copies.as_ref()) {
            say(format_args!(
                "Warning: {} has a kept copy of replaced data, {:.200}, which the verdict no longer reports. \
                 Fetch what you need before you erase its disk: see Get the data back in docs/replication.md",
                names(std::slice::from_ref(address)),
                copies.newest
            ));
        }
    }
    voters::summarize(remote, &group);
    Ok(notes)
}

/// The machines that the operator means, each once.
pub fn choose(group: &Picture, hosts: &[String], allows_unknown: bool) -> Result<Vec<Address>, Error> {
    let (known, mut leaving) = ([&group.machines(), group.removed()].concat(), Vec::new());
    for host in hosts {
        let address = match choice::machine(group, host, &known) {
            Err(Error::Unknown { machine, .. }) if allows_unknown => address_of(&machine),
            Err(error @ Error::Unknown { .. }) => return Err(Error::MaybeForgotten(Box::new(error))),
            chosen => chosen?,
        };
        if !leaving.contains(&address) {
            leaving.push(address);
        }
    }
    Ok(leaving)
}

/// Takes the next step of the removal, which has begun with the look `before`.
pub fn advance(
    forgetting: &mut Forgetting,
    before: &Picture,
    group: &Picture,
    replies: &Replies,
    leaving: &[Address],
) -> Decision<()> {
    let primary = decision::primary(group)?.node;
    failover::all_follow(before, group)?;
    let Some(address) = plan(group, leaving)?.into_iter().next() else {
        return forget(forgetting, group, replies, leaving);
    };
    if leaving.iter().any(|address| group.is_primary(address)) {
        return failover::hand_over(group, replies, |address| !leaving.contains(address));
    }
    if primary.cluster().is_some() {
        // The primary unseats a dead voter only when each node that is left in the shard is connected.
        let mut due = leaving.to_vec();
        due.retain(|other| *other == address || !group.is_running(other));
        forget(forgetting, group, replies, &due)?;
        return wait(format!(
            "the primary is removing {}. If that lasts, start or remove the other servers that are down",
            name(&address)
        ));
    }

    let request = Request::about(primary, "quorum", &["REMOVE"], &address, &[]);
    Err(Order::new(request, format!("the primary is removing {}", name(&address))).into())
}

/// In a shard, has the cluster forget these servers, also under the IDs that they had before the loss of a disk.
fn forget(forgetting: &mut Forgetting, group: &Picture, replies: &Replies, servers: &[Address]) -> Decision<()> {
    let primary = decision::primary(group)?;
    if !primary.server.is_clustered {
        return Ok(());
    }
    forgetting.advance(group, replies, primary.node, |line| {
        line.slots.is_empty() && (bus::is_at(group, line, servers) || bus::is_displaced(group, line))
    })
}

/// The machines that are still to be removed, in an order that keeps a running majority after each step. The machines
/// that are down come first. Without such an order, the removal waits.
pub fn plan(group: &Picture, leaving: &[Address]) -> Decision<Vec<Address>> {
    decision::primary(group)?;
    let (removed, voters) = (group.removed(), group.voters());
    let staying: Vec<Address> =
        group.machines_in(group.active_site()).into_iter().filter(|address| !leaving.contains(address)).collect();
    // A machine that has lost its disk can be in the list under two IDs, and each `QUORUM REMOVE` drops one.
    let is_due =
        |address: &&Address| !removed.contains(address) || voters.iter().any(|voter| voter.address == **address);
    let mut order: Vec<Address> = leaving.iter().filter(is_due).cloned().collect();
    order.sort_by_key(|address| (group.is_ready(address), group.votes(address)));
    let (add, all) = (add_command(group, group.active_site(), 1), names(&order));
    let mut spares = staying.iter().filter(|address| group.is_spare(address)).count();
    let (mut listed, mut ready) = (voters.len(), voters.iter().filter(|voter| voter.is_ready).count());
    for voter in order.iter().filter_map(|address| voters.iter().find(|voter| voter.address == *address)) {
        (listed, ready) = (listed - 1, ready - usize::from(voter.is_ready));
        if listed < 2 {
            let rest = if staying.is_empty() { "no machine".to_owned() } else { format!("only {}", names(&staying)) };
            let (place, or_switch) = match group.residents().is_empty() {
                true => ("", ""),
                false => {
                    (" in the active site", "\nTo give up that site, first move the group: rekindle group switch SITE")
                }
            };
            return wait(format!(
                "removing {all} would leave {rest}{place}, and a group needs at least two voters. First add machines: {add}{or_switch}"
            ));
        }
        if 2 * ready <= listed {
            let absent = voters.iter().filter(|voter| !voter.is_ready && !leaving.contains(&voter.address));
            let absent: Vec<Address> = absent.map(|voter| voter.address.clone()).collect();
            let text = format!("removing {all} would end the majority. First bring back or remove {}", names(&absent));
            return Err(Pending::with_machines(&text, group, &absent).into());
        }
        // The primary gives the free place to a spare.
        if spares > 0 {
            (spares, listed, ready) = (spares - 1, listed + 1, ready + 1);
        }
    }
    // Removing a dead machine costs no safety. Removing a running one may leave too few to survive a failure.
    let running = order.iter().find(|address| group.is_ready(address) && !group.is_standby(address));
    if running.is_some() {
        voters::can_call_each_other(group, &staying, |_| true)?;
    }
    if let Some(running) = running.filter(|_| staying.len() < 3) {
        return wait(format!(
            "without {}, the next failure would stop the group. First add a machine: {add}. \
             To do without, stop that server and repeat the command",
            name(running)
        ));
    }
    Ok(order)
}
