//! The number of voters that a group should have, and the wait until its primary has completed the list.

use super::remote::{Pace, Pending, Remote, Step};
use super::state::name;
use super::view::{View, number};
use crate::wording::{count, list, progress, say, warn};
use client::listing::Address;
use options::voters_for;
use std::time::{Duration, Instant};

const REPORTS_WAIT: Duration = Duration::from_secs(4);

/// Sets `quorum-voters` to what `choose` makes of its present value and the number that suits the machines. Then waits until the primary
/// has no further change to make.
pub fn settle(remote: &mut Remote, choose: fn(usize, usize) -> usize) -> Result<View, String> {
    let mut pace = Pace::default();
    remote.wait("Repeat the command to finish it.", |remote, view| {
        let Some(primary) = view.primary() else { return Ok(Err(Pending::primary(view))) };
        let machines = match willing(remote, view)? {
            Ok(machines) => machines,
            Err(pending) => return Ok(Err(pending)),
        };
        let present: usize = match remote.option(primary, "quorum-voters")? {
            Ok(value) => {
                value.parse().map_err(|_| format!("{} does not tell its quorum-voters", name(&primary.address)))?
            }
            Err(pending) => return Ok(Err(pending)),
        };
        // A machine that is down and does not vote could not fill a new place in the list, so it is no reason to grow.
        let usable = machines.iter().filter(|address| view.votes(address) || view.state(address).is_running()).count();
        let size = choose(present, voters_for(machines.len())).min(present.max(voters_for(usable)));
        if size != present {
            if pace.take_turn() {
                match remote.send(primary, "config|set", &["quorum-voters", &size.to_string()])? {
                    Ok(_) => progress(format_args!("Changing from {present} to {size} voters.")),
                    Err(pending) => return Ok(Err(pending)),
                }
            }
            return Ok(Err(Pending::new(format!("the primary does not take {size} voters"))));
        }
        Ok(is_complete(view, size, &machines).map(|()| view.clone()))
    })
}

/// The machines of the active site that may vote. One that is down counts, since it cannot be asked.
fn willing(remote: &Remote, view: &View) -> Result<Step<Vec<Address>>, String> {
    let mut machines = Vec::new();
    for address in view.machines_in(view.active_site()) {
        if let Some(spare) = view.node(&address).filter(|_| view.is_spare(&address)) {
            match remote.option(spare, "replica-votes")? {
                Ok(votes) if votes == "no" => continue,
                Ok(_) => {}
                Err(pending) => return Ok(Err(pending)),
            }
        }
        machines.push(address);
    }
    Ok(Ok(machines))
}

/// Whether the list of voters is committed, has the right length, and lacks no machine that could fill a place in it.
fn is_complete(view: &View, size: usize, machines: &[Address]) -> Step<()> {
    let voters = view.voters();
    let is_spare = |address: &Address| view.is_spare(address);
    let has_new_id =
        voters.iter().any(|voter| !voter.is_running && machines.contains(&voter.address) && is_spare(&voter.address));
    let is_short = voters.len() < size && machines.iter().any(is_spare);
    if !view.is_settled() || voters.len() > size || is_short || has_new_id || is_unheard(view) {
        return Err(Pending::voters(view));
    }
    Ok(())
}

/// Whether the primary does not count a voter yet that has caught up. It counts one only after that voter has stored the data.
pub fn is_unheard(view: &View) -> bool {
    // A primary with a full disk is ready, and does not count itself.
    let can_store = |address: &Address| view.field(address, "aof_last_write_status") != "err";
    let ready = view.voters().iter().filter(|voter| voter.is_ready && can_store(&voter.address)).count() as u64;
    view.primary().is_none_or(|primary| number(primary, "quorum_voters_up") < ready)
}

/// Waits until the primary knows that the other voters could elect a successor. They report that within a second or two of a change.
/// A group that cannot has a finding in `rekindle group`, so this gives up in silence.
pub fn await_reports(remote: &mut Remote) -> Result<(), String> {
    let began = Instant::now();
    remote.wait("", |_, view| {
        let lacks_reports = view.voters().len() >= 3
            && view.primary().is_some_and(|primary| primary.field("quorum_survives_primary_loss") == "0");
        Ok(if lacks_reports && began.elapsed() < REPORTS_WAIT { Err(Pending::voters(view)) } else { Ok(()) })
    })
}

/// Says how many machines the group has and may lose, and what to do if that is too few.
pub fn summarize(remote: &Remote, view: &View) {
    let (machines, voters) = (view.machines(), view.voters());
    let ready = voters.iter().filter(|voter| voter.is_ready).count();
    let spared = ready.saturating_sub(voters.len() / 2 + 1);
    let survives =
        if spared == 0 { "stops if one more fails".to_owned() } else { format!("survives the loss of {spared}") };
    let title = if remote.admin.is_some() { remote.title() } else { "The group" };
    say(format_args!(
        "{title} has {} and {}, and {survives}.",
        count(machines.len(), "machine"),
        count(voters.len(), "voter")
    ));
    let down: Vec<String> = machines.iter().filter(|address| !view.state(address).is_running()).map(name).collect();
    if !down.is_empty() {
        warn(format_args!(
            "no answer from {}. If that is for good: rekindle group remove {}",
            list(&down),
            down.join(" ")
        ));
    }
    let active = view.machines_in(view.active_site()).len();
    if active < 3 {
        warn(format_args!(
            "a group needs three machines{}. Add more: {}",
            if active < machines.len() { " in its active site" } else { "" },
            super::add::command_for(view, view.active_site(), 3 - active)
        ));
    }
}
