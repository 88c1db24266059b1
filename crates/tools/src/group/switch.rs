//! `rekindle group switch`: moves the group to another site. The primary takes the steps, and this command only orders and watches them.

use super::remote::{Pending, Remote, Step};
use super::state::name;
use super::view::{View, site_of};
use super::voters;
use crate::wording::{list, progress, say};
use base::text::as_line;
use client::listing::Address;

pub fn run(remote: &mut Remote, site: &str) -> Result<(), String> {
    let before = remote.await_primary()?;
    let mut sites: Vec<&str> = before.machines().iter().map(|address| before.site(address)).collect();
    sites.sort_unstable();
    sites.dedup();
    if !sites.contains(&site) {
        return Err(format!(
            "no machine is in the site '{}'. The group has {}. To add a site: rekindle group add --site NAME HOST HOST HOST",
            as_line(site),
            list(sites.into_iter().map(as_line))
        ));
    }
    if let Ok(primary) = has_arrived(&before, site) {
        say(format_args!("{site} is the active site already, and {} is the primary.", name(&primary)));
        return Ok(());
    }
    remote.require("Nothing was changed.", |remote, view| order(remote, view, site))?;
    let old = as_line(before.primary().map_or("", site_of));
    let back = if old == site { String::new() } else { format!(" To go back instead: rekindle group switch {old}") };
    let advice = format!("The group continues the switch by itself.{back}");
    progress(format_args!("Moving the voters and the primary to {site}."));
    let primary = remote.wait(&advice, |remote, view| {
        // A primary that fails at once takes the order with it.
        Ok(order(remote, view, site)?.and_then(|()| has_arrived(view, site)))
    })?;
    voters::await_reports(remote)?;
    say(format_args!("{site} is the active site now, and {} is the primary. No write was lost.", name(&primary)));
    say("Applications work through the machines of any site, but each request to another site crosses the link.");
    Ok(())
}

/// Sends the order, unless the primary has it.
fn order(remote: &Remote, view: &View, site: &str) -> Result<Step<()>, String> {
    let Some(primary) = view.primary() else { return Ok(Err(Pending::primary(view))) };
    if view.active_site() == site {
        return Ok(Ok(()));
    }
    Ok(remote.send(primary, "failover", &["SITE", site])?.map(drop))
}

/// Returns the primary once it and all voters are in the site.
fn has_arrived(view: &View, site: &str) -> Step<Address> {
    let Some(primary) = view.primary() else { return Err(Pending::primary(view)) };
    let outside: Vec<Address> =
        view.voters().into_iter().map(|voter| voter.address).filter(|at| view.site(at) != site).collect();
    if !outside.is_empty() || site_of(primary) != site || view.active_site() != site {
        let text = format!("{site} does not have all voters and the primary yet");
        let pending = Pending::machines(view, &view.machines_in(site));
        return Err(pending.map_or_else(|| Pending::new(&text), |pending| pending.because(&text)));
    }
    if !view.is_settled() || voters::is_unheard(view) {
        return Err(Pending::voters(view));
    }
    Ok(view.announced(&primary.address))
}
