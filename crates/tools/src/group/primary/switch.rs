//! `rekindle group switch`: moves the group to another site. The primary takes the steps, and this command only orders
//! and watches them.

use crate::group::decisions::decision::{self, Decision, Order, Replies, Request};
use crate::group::decisions::error::Error;
use crate::group::decisions::pending::Pending;
use crate::group::decisions::words::name;
use crate::group::servers::remote::Remote;
use crate::group::servers::voters;
use crate::wording::{progress, say};
use base::text::as_line;
use client::group::Picture;
use client::listing::Address;
use std::collections::BTreeSet;

pub fn run(remote: &mut Remote, site: &str) -> Result<(), Error> {
    let before = remote.await_primary()?;
    check_site(&before, site)?;
    if let Ok(primary) = advance(&before, site) {
        say(format_args!("{site} is the active site already, and {} is the primary.", name(&primary)));
        return Ok(());
    }
    remote.require("Nothing was changed.", |group, replies| begin(group, replies, site))?;
    let old = as_line(before.primary().map_or("", |primary| primary.server.site_or_default()));
    let back = if old == site { String::new() } else { format!(" To go back instead: rekindle group switch {old}") };
    let advice = format!("The group continues the switch by itself.{back}");
    progress(format_args!("Moving the voters and the primary to {site}."));
    let primary = remote.wait(&advice, |group, _| advance(group, site))?;
    voters::await_reports(remote)?;
    remote.await_health(&before)?;
    say(format_args!("{site} is the active site now, and {} is the primary. No write was lost.", name(&primary)));
    say("Applications work through the machines of any site, but each request to another site crosses the link.");
    Ok(())
}

pub fn check_site(group: &Picture, site: &str) -> Result<(), Error> {
    let sites: BTreeSet<&str> = group.machines().iter().map(|address| group.site(address)).collect();
    if sites.contains(site) {
        return Ok(());
    }
    Err(Error::NoSuchSite(site.to_owned(), sites.into_iter().map(String::from).collect()))
}

/// Orders the switch, until the primary has accepted that.
fn begin(group: &Picture, replies: &Replies, site: &str) -> Decision<()> {
    if replies.times_accepted("failover") > 0 { Ok(()) } else { order(group, site) }
}

/// Sends the order, unless the primary has it.
fn order(group: &Picture, site: &str) -> Decision<()> {
    let primary = decision::primary(group)?.node;
    if group.active_site() == site {
        return Ok(());
    }
    Err(Order::new(Request::new(primary, "failover", &["SITE", site]), "the primary has not begun the switch").into())
}

/// Returns the primary once it and all voters are in the site.
pub fn advance(group: &Picture, site: &str) -> Decision<Address> {
    if let Some(why) =
        group.leader().and_then(|(_, lead)| lead.switch_called_off.clone()).filter(|_| group.active_site() != site)
    {
        // A later primary that lacks the record would finish the switch after all.
        if !group.is_settled() {
            return Err(Pending::new("the primary is calling the switch off, and moves the voters back").into());
        }
        return Err(Error::CalledOff(why).into());
    }
    // The order is lost if the primary fails right after accepting it, so it may have to be sent again.
    order(group, site)?;
    let primary = decision::primary(group)?;
    let has_all_voters = group.voters().iter().all(|voter| group.site(&voter.address) == site);
    if !has_all_voters || primary.server.site_or_default() != site {
        let text = format!("{site} does not have all voters and the primary yet");
        return Err(Pending::with_machines(&text, group, &group.machines_in(site)).into());
    }
    voters::confirmed(group)?;
    Ok(group.announced(&primary.node.address))
}
