//! The number of voters that a group should have, and the wait until its primary has completed the list.

use super::remote::Remote;
use crate::group::decisions::decision::{self, Decision, Next, Order, Replies, Request};
use crate::group::decisions::error::Error;
use crate::group::decisions::pending::Pending;
use crate::group::decisions::words::{add_command, arguments_in, names};
use crate::wording::{count, say, warn};
use client::group::{BrokenPath, Picture, Voter, broken_paths};
use client::listing::Address;
use client::server::Miss;
use client::topology::Node;
use options::voters_for;
use std::time::{Duration, Instant};

/// How long to wait for the voters to report whom they reach. They report within two seconds of a change.
const REPORTS_WAIT: Duration = Duration::from_secs(4);

/// The way in which a command may change the number of voters.
#[derive(Clone, Copy, Debug)]
pub enum Resize {
    Grow,
    Shrink,
}

/// Sets `quorum-voters` to the number that suits the machines, and waits until the primary has no further change to
/// make.
pub fn settle(remote: &mut Remote, change: Resize) -> Result<Picture<'static>, Error> {
    remote.wait("Repeat the command to finish it.", |group, replies| resize(group, replies, change))?;
    await_reports(remote)
}

/// Takes the next step towards a complete list of the right length.
pub fn resize(group: &Picture, replies: &Replies, change: Resize) -> Decision<()> {
    decision::primary(group)?;
    let machines = willing(group, replies, group.machines_in(group.active_site()))?;
    let size = choose_size(group, replies, &machines, change)?;

    let (voters, is_spare) =
        (group.voters(), |address: &Address| machines.contains(address) && group.is_spare(address));
    let has_new_id = voters.iter().any(|voter| !voter.is_running() && is_spare(&voter.address));
    let is_short = voters.len() < size && machines.iter().any(is_spare);
    if voters.len() > size || is_short || has_new_id {
        return Err(Pending::voters(group).into());
    }
    confirmed(group)
}

/// Sets `quorum-voters` to the number that suits these machines. Returns that number once the primary has it.
pub fn choose_size(group: &Picture, replies: &Replies, machines: &[Address], change: Resize) -> Decision<usize> {
    let primary = decision::primary(group)?.node;
    let present: usize = (replies.option(primary, "quorum-voters")?.parse())
        .map_err(|_| Error::Unreadable(primary.address.clone(), "its quorum-voters"))?;
    let suitable = match change {
        Resize::Grow => present.max(voters_for(machines.len())),
        Resize::Shrink => present.min(voters_for(machines.len())),
    };

    // A machine that is down and does not vote could not fill a new place in the list, so it is no reason to grow.
    let usable = machines.iter().filter(|address| group.votes(address) || group.is_running(address)).count();
    let size = suitable.min(present.max(voters_for(usable)));

    set_size(primary, present, size)?;
    Ok(size)
}

/// Changes a primary's `quorum-voters` from `present` to `size`, if they differ.
pub fn set_size(primary: &Node, present: usize, size: usize) -> Decision<()> {
    if size == present {
        return Ok(());
    }

    let request = Request::new(primary, "config|set", &["quorum-voters", &size.to_string()]);
    let order = Order::new(request, format!("the primary has not taken {size} voters yet"));
    Err(order.with_notice(format!("Changing from {present} to {size} voters.")).into())
}

/// The candidates that may vote. A machine that is down is included, since it cannot be asked.
pub fn willing(group: &Picture, replies: &Replies, candidates: Vec<Address>) -> Decision<Vec<Address>> {
    let mut machines = Vec::new();
    for address in candidates {
        match group.node(&address).filter(|_| group.is_spare(&address)) {
            Some(spare) if replies.option(spare, "replica-votes")? == "no" => {}
            Some(_) | None => machines.push(address),
        }
    }
    Ok(machines)
}

/// Waits until the running machines among these can call each other. Ignores a call that has reached a second server
/// under the same name.
pub fn can_call_each_other(group: &Picture, machines: &[Address], concerns: impl Fn(&Address) -> bool) -> Decision<()> {
    let is_among = |end: &Address| machines.iter().any(|address| group.announced(address) == *end);
    let counts = |path: &&BrokenPath| {
        path.miss != Some(Miss::OtherId)
            && is_among(&path.from)
            && is_among(&path.to)
            && (concerns(&path.from) || concerns(&path.to))
    };
    let lines: Vec<String> = broken_paths(group).iter().filter(counts).map(BrokenPath::to_string).collect();
    if lines.is_empty() {
        return Ok(());
    }
    Err(Pending::new(lines.join(".\n  ")).because("an election needs each machine to reach each other one, and a spare that the primary reaches may get a vote").into())
}

/// Waits until the list of voters is committed, and the primary counts all voters that have caught up.
pub fn confirmed(group: &Picture) -> Decision<()> {
    if !group.is_settled() {
        return Err(Pending::voters(group).into());
    }
    counted(group)
}

/// Waits until the primary counts all voters that have caught up. The primary counts a voter only after that voter has
/// stored the data.
pub fn counted(group: &Picture) -> Decision<()> {
    // A primary with a full disk is ready, and does not count itself.
    let can_store = |voter: &Voter| group.server(&voter.address).is_some_and(|server| !server.disk.append_fails);
    let ready = group.voters().iter().filter(|voter| voter.is_ready && can_store(voter)).count() as u64;
    match group.primary().and(group.leader()) {
        Some((_, lead)) if lead.voters_up >= ready => Ok(()),
        Some(_) | None => Err(Pending::voters(group).into()),
    }
}

/// Waits until the primary knows that the other voters could elect a successor, and returns that look. Gives up without
/// a message, because `rekindle group` reports a group that cannot elect.
pub fn await_reports(remote: &mut Remote) -> Result<Picture<'static>, Error> {
    let began = Instant::now();
    remote.wait("", |group, _| {
        // The callers take the list of machines from this look, so a silent primary must not leave it empty.
        if let Err(Next::Wait(pending)) = decision::primary(group)
            && !pending.awaited().is_empty()
        {
            return Err(pending.into());
        }
        if expects_reports(group) && began.elapsed() < REPORTS_WAIT {
            return Err(Pending::voters(group).into());
        }
        Ok(group.clone())
    })
}

/// Whether enough voters are up to elect a successor, and the primary does not know yet that they could.
fn expects_reports(group: &Picture) -> bool {
    let Some((leader, lead)) = group.leader() else { return false };
    lead.voters_up > leader.quorum.majority() && !lead.has_successor
}

/// Says how many machines the group has and may lose, and what to do if that is too few.
pub fn summarize(remote: &Remote, group: &Picture) {
    let machines = group.machines();
    let survives = match group.survivable_losses() {
        Some(losses @ 1..) => format!("survives the loss of {losses}"),
        Some(_) | None => "stops if one more fails".to_owned(),
    };
    let title = match remote.shard() {
        Some(shard) => format!("Shard {shard}"),
        None if remote.admin.is_some() => remote.title(),
        None => "The group".into(),
    };
    let voters = count(group.voters().len(), "voter");
    say(format_args!("{title} has {} and {voters}, and {survives}.", count(machines.len(), "machine")));
    let down: Vec<Address> = machines.iter().filter(|address| !group.is_running(address)).cloned().collect();
    if !down.is_empty() {
        let names = names(&down);
        let arguments = arguments_in(group, &down);
        warn(format_args!("no answer from {names}. If that is for good: rekindle group remove {arguments}"));
    }
    let active = group.machines_in(group.active_site()).len();
    if active < 3 {
        warn(format_args!(
            "a group needs three machines{}. Add more: {}",
            if active < machines.len() { " in its active site" } else { "" },
            add_command(group, group.active_site(), 3 - active)
        ));
    }
}
