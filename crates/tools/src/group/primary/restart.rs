//! `rekindle group restart`: stops one server at a time, and waits until its supervisor has started it again.

use super::{failover, spread};
use crate::group::cluster::bus;
use crate::group::decisions::choice;
use crate::group::decisions::decision::{self, Decision, Order, Replies, Request, wait};
use crate::group::decisions::error::Error;
use crate::group::decisions::pending::Pending;
use crate::group::decisions::words::{add_command, arguments_in, name, names};
use crate::group::servers::parts::Part;
use crate::group::servers::remote::Remote;
use crate::group::servers::voters;
use crate::wording::{progress, say, warn};
use base::text::as_line;
use client::group::{Picture, Stage};
use client::listing::Address;
use client::topology::Node;
use std::collections::VecDeque;

/// Takes one shard after the other, so that each restarts its replicas before its primary, as an upgrade needs.
pub fn run(parts: Vec<Part>) -> Result<(), Error> {
    let mut checked = VecDeque::new();
    for mut part in parts {
        let hosts = part.hosts();
        let before = part.remote.within(Remote::await_primary)?;
        let waiting = part.remote.within(|remote| check(remote, &before, &hosts))?;
        checked.push_back((part.remote, before, waiting));
    }

    while let Some((mut remote, before, waiting)) = checked.pop_front() {
        if let Err(error) = remote.within(|remote| restart_all(remote, &before, waiting)) {
            for (remote, before, waiting) in &checked {
                let arguments = arguments_in(before, waiting);
                warn(format_args!(
                    "{} was not restarted, and needs rekindle group restart {arguments}",
                    remote.title()
                ));
            }
            return Err(error);
        }
    }
    Ok(())
}

/// Returns the servers to restart, all of which run.
fn check(remote: &mut Remote, before: &Picture, hosts: &[String]) -> Result<Vec<Address>, Error> {
    let mut waiting = before.machines();
    let chosen = hosts.iter().map(|host| choice::machine(before, host, &waiting)).collect::<Result<Vec<_>, _>>()?;
    waiting.retain(|address| hosts.is_empty() || chosen.contains(address));
    let advice = "Nothing was restarted. Start that server, or name the machines to restart.";
    remote.expect(advice, |group, _| all_run(group, &waiting))?;

    // Each step checks the majority too, but by then another shard may have been restarted.
    if remote.shard().is_some() {
        remote.expect("Nothing was restarted.", |group, _| {
            bus::check_converted(group, &group.machines())?;
            for address in &waiting {
                keeps_majority(group, address)?;
            }
            Ok(())
        })?;
    }
    Ok(waiting)
}

fn restart_all(remote: &mut Remote, before: &Picture, mut waiting: Vec<Address>) -> Result<(), Error> {
    let mut done = Vec::new();
    while !waiting.is_empty() {
        // The primary may have changed, so the next machine is chosen each time.
        let group = remote.await_primary()?;
        let address = waiting.remove(waiting.iter().position(|address| !group.is_primary(address)).unwrap_or(0));
        restart(remote, &group, &address, &waiting)?;
        done.push(address);
    }
    spread::return_role(remote)?;
    remote.await_health(before)?;
    let place = remote.shard().map_or(String::new(), |shard| format!(" of shard {shard}"));
    say(format_args!("Restarted {}{place}.", names(&done)));
    Ok(())
}

/// Restarts one server. `rest` are the machines that come after it.
fn restart(remote: &mut Remote, before: &Picture, address: &Address, rest: &[Address]) -> Result<(), Error> {
    let advice_for = |rest: &[Address]| match rest {
        [] => String::new(),
        _ => format!(
            "Not restarted yet: {}. To continue: rekindle group restart {}",
            names(rest),
            arguments_in(before, rest)
        ),
    };
    let run_id = remote.wait(&advice_for(&[std::slice::from_ref(address), rest].concat()), |group, replies| {
        let server = can_stop(group, replies, address)?.server();
        Ok(server.expect("a server that can stop has answered").run_id.clone())
    })?;
    let advice = advice_for(rest);
    progress(format_args!("Restarting {}.", name(address)));
    remote.wait(&advice, |group, replies| stop(group, replies, address, &run_id))?;
    let version = remote.wait(&advice, |group, _| is_back(group, address))?;
    progress(format_args!("{} is back, with version {}.", name(address), as_line(&version)));
    Ok(())
}

pub fn all_run(group: &Picture, machines: &[Address]) -> Decision<()> {
    let down: Vec<Address> = machines.iter().filter(|address| !group.is_running(address)).cloned().collect();
    decision::caught_up(group, &down)?;
    Ok(machines.iter().try_for_each(|address| would_start(group, address))?)
}

/// Refuses to stop a server whose certificate files would keep it from coming back.
fn would_start(group: &Picture, address: &Address) -> Result<(), Error> {
    let error = group.server(address).and_then(|server| server.certificates.files_error.clone());
    error.map_or(Ok(()), |error| Err(Error::WouldNotStart(address.clone(), error)))
}

/// Stops the process with this run ID, and waits until another answers at its address.
pub fn stop(group: &Picture, replies: &Replies, address: &Address, run_id: &str) -> Decision<()> {
    let machine = name(address);
    let Some(server) = group.server(address) else {
        let text = format!(
            "{machine} has not come back. If that lasts, read its log, and check that a supervisor restarts it even after a clean exit"
        );
        return Err(Pending::new(text).into_last_stage().into());
    };
    if server.run_id != run_id {
        return Ok(());
    }
    let (node, stopping) =
        (can_stop(group, replies, address)?, format!("{machine} is stopping. If that lasts, its log has the reason"));
    if group.stage(address) == Stage::Stopping {
        return wait(stopping);
    }
    // A server that stops sends no reply, so only the next look shows the outcome.
    Err(Order { reports_failure: false, ..Order::new(Request::new(node, "shutdown", &[]), stopping) }.into())
}

/// Returns the machine's node once the group can do without its server. A primary hands over first.
pub fn can_stop<'a>(group: &'a Picture, replies: &Replies, address: &Address) -> Decision<&'a Node> {
    let node = group.node(address).filter(|_| group.is_running(address));
    let node = node.ok_or_else(|| Pending::machine(group, address))?;
    would_start(group, address)?;
    keeps_majority(group, address)?;
    if group.is_primary(address) {
        return failover::hand_over(group, replies, |other| other != address);
    }
    Ok(node)
}

/// Waits until the other voters are a majority while this machine is down.
pub fn keeps_majority(group: &Picture, address: &Address) -> Decision<()> {
    decision::primary(group)?;
    voters::confirmed(group)?;
    let voters = group.voters();
    let others = voters.iter().filter(|voter| voter.address != *address && voter.is_ready).count();
    if !group.votes(address) || 2 * others > voters.len() {
        return Ok(());
    }
    let running = group.machines_in(group.active_site()).iter().filter(|other| group.is_running(other)).count();
    if voters.len() < 3 && running < 3 {
        return Err(Error::TooFewVoters(address.clone(), add_command(group, group.active_site(), 1)).into());
    }
    let text = format!("a restart of {} would end the majority", name(address));
    let others: Vec<Address> = group.machines().into_iter().filter(|other| other != address).collect();
    Err(Pending::with_machines(&text, group, &others).into())
}

/// Returns the server's version once it has caught up, and the list of voters no longer has its ID from before the
/// restart.
pub fn is_back(group: &Picture, address: &Address) -> Decision<String> {
    decision::caught_up(group, std::slice::from_ref(address))?;
    if group.voters().iter().any(|voter| voter.address == *address && !voter.is_running()) {
        return Err(Pending::voters(group).into());
    }
    voters::confirmed(group)?;
    Ok(group.server(address).expect("a server that has caught up has answered").version.clone())
}
