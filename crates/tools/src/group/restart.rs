//! `rekindle group restart`: stops one server at a time, and waits until its supervisor has started it again.

use super::failover::Handover;
use super::remote::{Pace, Pending, Remote, Step};
use super::state::{State, name};
use super::view::View;
use super::voters;
use crate::wording::{list, progress, say};
use base::text::as_line;
use client::listing::Address;

pub fn run(remote: &mut Remote, hosts: &[String]) -> Result<(), String> {
    let view = remote.await_primary()?;
    let machines = view.machines();
    let chosen = hosts.iter().map(|host| view.choose(host, &machines)).collect::<Result<Vec<_>, _>>()?;
    let mut waiting: Vec<Address> =
        machines.into_iter().filter(|address| hosts.is_empty() || chosen.contains(address)).collect();
    let advice = "Nothing was restarted. Start that server, or name the machines to restart.";
    remote.expect(advice, |_, view| {
        let down: Vec<Address> = waiting.iter().filter(|address| !view.state(address).is_running()).cloned().collect();
        Ok(Pending::machines(view, &down).map_or(Ok(()), Err))
    })?;
    let mut done = Vec::new();
    while !waiting.is_empty() {
        // The primary may have changed, so the next machine is chosen each time.
        let view = remote.await_primary()?;
        let address = waiting.remove(waiting.iter().position(|address| !view.is_primary(address)).unwrap_or(0));
        restart(remote, &address, &waiting)?;
        done.push(name(&address));
    }
    say(format_args!("Restarted {}.", list(done)));
    Ok(())
}

/// Restarts one server. `rest` are the machines that come after it.
fn restart(remote: &mut Remote, address: &Address, rest: &[Address]) -> Result<(), String> {
    let machine = name(address);
    let rest: Vec<String> = rest.iter().map(name).collect();
    let (mut handover, mut pace) = (Handover::default(), Pace::default());
    // The run ID of the server that was told to stop.
    let mut stopped: Option<String> = None;
    let advice = match &rest[..] {
        [] => String::new(),
        _ => format!("Not restarted yet: {}. To continue: rekindle group restart {}", list(&rest), rest.join(" ")),
    };
    remote.wait(&advice, |remote, view| {
        let run_id = view.field(address, "run_id");
        if stopped.is_some() && run_id.is_empty() {
            let text = format!("{machine} has not come back. If that lasts, read its log, and check that a supervisor restarts it even after a clean exit");
            return Ok(Err(Pending::new(text).into_last_stage()));
        }
        if stopped.as_ref().is_some_and(|stopped| stopped != run_id) {
            return Ok(Ok(()));
        }
        let Some(node) = view.node(address).filter(|_| view.state(address).is_running()) else {
            return Ok(Err(Pending::new(view.state(address).describe(address))));
        };
        if let Err(pending) = can_spare(view, address)? {
            return Ok(Err(pending));
        }
        if view.is_primary(address) {
            return handover.advance(remote, view, |other| other != address).map(Err);
        }
        if view.state(address) != State::Stopping && pace.take_turn() {
            if stopped.replace(run_id.to_owned()).is_none() {
                progress(format_args!("Restarting {machine}."));
            }
            // A server that stops sends no reply, so only the next look shows the outcome.
            _ = remote.send(node, "shutdown", &[])?;
        }
        Ok(Err(Pending::new(format!("{machine} is stopping. If that lasts, its log has the reason"))))
    })?;
    let version = remote.wait(&advice, |_, view| Ok(is_back(view, address)))?;
    progress(format_args!("{machine} is back, with version {}.", as_line(&version)));
    Ok(())
}

/// Whether the other voters are a majority while this machine is down.
fn can_spare(view: &View, address: &Address) -> Result<Step<()>, String> {
    let (voters, machine) = (view.voters(), name(address));
    if view.primary().is_none() {
        return Ok(Err(Pending::primary(view)));
    }
    if !view.is_settled() || voters::is_unheard(view) {
        return Ok(Err(Pending::voters(view)));
    }
    let others = || voters.iter().filter(|voter| voter.address != *address);
    if !view.votes(address) || 2 * others().filter(|voter| voter.is_ready).count() > voters.len() {
        return Ok(Ok(()));
    }
    if voters.len() < 3
        && view.machines_in(view.active_site()).iter().filter(|other| view.state(other).is_running()).count() < 3
    {
        return Err(format!(
            "a restart of {machine} would stop the group, which has fewer than three voters. First: {}",
            super::add::command_for(view, view.active_site(), 1)
        ));
    }
    let text = format!("a restart of {machine} would end the majority");
    let absent: Vec<Address> = view.machines().into_iter().filter(|other| other != address).collect();
    Ok(Err(Pending::machines(view, &absent).map_or_else(|| Pending::new(&text), |pending| pending.because(&text))))
}

/// Returns the server's version once it has caught up, and the list of voters has no entry for its predecessor.
fn is_back(view: &View, address: &Address) -> Step<String> {
    if let Some(pending) = Pending::machines(view, std::slice::from_ref(address)) {
        return Err(pending);
    }
    let has_old_id = view.voters().iter().any(|voter| voter.address == *address && !voter.is_running);
    if has_old_id || !view.is_settled() || voters::is_unheard(view) {
        return Err(Pending::voters(view));
    }
    Ok(view.field(address, "rekindle_version").to_owned())
}
