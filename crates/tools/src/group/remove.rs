//! `rekindle group remove`: takes machines out of the group, one at a time, and lowers the number of voters.

use super::remote::{Pending, Remote, Step};
use super::state::name;
use super::view::View;
use super::{add, failover, voters};
use crate::init::folders;
use crate::wording::{list, say};
use client::admin_folder::address_of;
use client::listing::Address;

pub fn run(remote: &mut Remote, hosts: &[String], allows_unknown: bool) -> Result<(), String> {
    let before = remote.await_primary()?;
    if let Some(primary) = before.primary().filter(|primary| primary.field("quorum_settled").is_empty()) {
        return Err(format!(
            "{} runs a release that cannot remove machines. Upgrade all servers first",
            name(&primary.address)
        ));
    }
    let known = [before.machines(), before.removed()].concat();
    let mut leaving = Vec::new();
    for host in hosts {
        let address = match (before.choose(host, &known), host.parse()) {
            (Ok(address), _) => address,
            (Err(_), Ok(machine)) if allows_unknown => address_of(&machine),
            (Err(error), Ok(_)) => {
                return Err(format!("{error}.\nIf it is a spare that is down, add --unknown to keep it out."));
            }
            (Err(error), Err(_)) => return Err(error),
        };
        if !leaving.contains(&address) {
            leaving.push(address);
        }
    }
    remote.admin.as_ref().map(folders::check_writable).transpose()?;
    remote.require("Nothing was changed.", |_, view| Ok(plan(view, &leaving)))?;
    let mut handover = failover::Handover::default();
    remote.wait("Repeat the command to finish it.", |remote, view| {
        if let Some(pending) = failover::stragglers(&before, view).filter(|_| view.primary().is_some()) {
            return Ok(Err(pending));
        }
        let next = match plan(view, &leaving) {
            Ok(order) => order.into_iter().next(),
            Err(pending) => return Ok(Err(pending)),
        };
        let Some((primary, address)) = view.primary().zip(next) else { return Ok(Ok(())) };
        if leaving.iter().any(|address| view.is_primary(address)) {
            return Ok(Err(handover.advance(remote, view, |address| !leaving.contains(address))?));
        }
        let sent = remote.send(primary, "quorum", &["REMOVE", &address.host, &address.port.to_string()])?;
        Ok(sent.and(Err(Pending::new(format!("the primary is removing {}", name(&address))))))
    })?;
    let view = voters::settle(remote, usize::min)?;
    let notes = match &remote.admin {
        Some(admin) => folders::record_machines(admin, &[], |listed| {
            listed.retain(|machine| !leaving.contains(&view.announced(&address_of(machine))));
        })?,
        None => add::rewrite_files(remote, &view),
    };
    let (verb, pronoun) = if leaving.len() == 1 { ("is", "it") } else { ("are", "them") };
    say(format_args!("{} {verb} removed. You may switch {pronoun} off.", list(leaving.iter().map(name))));
    voters::summarize(remote, &view);
    notes.iter().for_each(say);
    Ok(())
}

/// The machines that are still to be removed, in an order that keeps a running majority after each step. The machines that are down come
/// first. The error says why there is no such order.
fn plan(view: &View, leaving: &[Address]) -> Step<Vec<Address>> {
    if view.primary().is_none() {
        return Err(Pending::primary(view));
    }
    let (removed, voters) = (view.removed(), view.voters());
    let staying: Vec<Address> =
        view.machines_in(view.active_site()).into_iter().filter(|address| !leaving.contains(address)).collect();
    // A machine that has lost its disk can be in the list under two IDs, and each `QUORUM REMOVE` drops one.
    let is_due =
        |address: &&Address| !removed.contains(address) || voters.iter().any(|voter| voter.address == **address);
    let mut order: Vec<Address> = leaving.iter().filter(is_due).cloned().collect();
    order.sort_by_key(|address| (view.is_ready(address), view.votes(address)));
    let add = super::add::command_for(view, view.active_site(), 1);
    let mut spares = staying.iter().filter(|address| view.is_spare(address)).count();
    let (mut listed, mut ready) = (voters.len(), voters.iter().filter(|voter| voter.is_ready).count());
    for voter in order.iter().filter_map(|address| voters.iter().find(|voter| voter.address == *address)) {
        (listed, ready) = (listed - 1, ready - usize::from(voter.is_ready));
        let all = list(order.iter().map(name));
        if listed < 2 {
            let rest = if staying.is_empty() {
                "no machine".to_owned()
            } else {
                format!("only {}", list(staying.iter().map(name)))
            };
            let (place, or_switch) = match view.residents().is_empty() {
                true => ("", ""),
                false => {
                    (" in the active site", "\nTo give up that site, first move the group: rekindle group switch SITE")
                }
            };
            return Err(Pending::new(format!(
                "removing {all} would leave {rest}{place}, and a group needs at least two voters. First add machines: {add}{or_switch}"
            )));
        }
        if 2 * ready <= listed {
            let absent = voters.iter().filter(|voter| !voter.is_ready && !leaving.contains(&voter.address));
            let absent: Vec<Address> = absent.map(|voter| voter.address.clone()).collect();
            let text = format!(
                "removing {all} would end the majority. First bring back or remove {}",
                list(absent.iter().map(name))
            );
            return Err(
                Pending::machines(view, &absent).map_or_else(|| Pending::new(&text), |pending| pending.because(&text))
            );
        }
        // The primary gives the free place to a spare.
        if spares > 0 {
            (spares, listed, ready) = (spares - 1, listed + 1, ready + 1);
        }
    }
    // Removing a dead machine costs nothing, but a running one is what lets three machines survive a failure.
    if let Some(running) =
        order.iter().find(|address| view.is_ready(address) && !view.is_standby(address)).filter(|_| staying.len() < 3)
    {
        return Err(Pending::new(format!(
            "without {}, the next failure would stop the group. First add a machine: {add}. \
             To do without, stop that server and repeat the command",
            name(running)
        )));
    }
    Ok(order)
}
