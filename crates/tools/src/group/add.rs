//! `rekindle group add`: writes the folders of new machines, lets them join, and raises the number of voters.

use super::found::{misplaced, warn_of_closed_ports};
use super::remote::{Pace, Pending, Remote, Step};
use super::state::{State, name};
use super::view::{View, group_id, site_of};
use super::voters;
use crate::init::folders::Site;
use crate::init::zones::Zones;
use crate::init::{self, folders, machines};
use crate::wording::{count, list, progress, say, warn};
use base::machine::Machine;
use base::text::as_line;
use client::admin_folder::address_of;
use client::listing::Address;
use client::topology::{Node, Role};
use client::{AdminFolder, Info};

pub fn run(remote: &mut Remote, hosts: &[String], zones: &[String], site: Option<&str>) -> Result<(), String> {
    let new = machines::parse(hosts)?;
    let zones = Zones::of(&new, zones)?;
    let addresses: Vec<Address> = new.iter().map(address_of).collect();
    let view = remote.await_primary()?;
    let admin = remote.admin.clone();
    let others = view.machines().into_iter().filter_map(|address| Machine::new(&address.host, address.port).ok());
    let others: Vec<Machine> = others.filter(|machine| !new.contains(machine)).collect();
    if let Some(admin) = &admin {
        machines::check_together(&[&others[..], &new].concat())?;
        folders::check_writable(admin)?;
    }
    remote.include(&addresses);
    let view = remote.await_primary()?;
    addresses.iter().try_for_each(|address| check(remote, &view, address))?;
    check_zones(&view, &new, &zones)?;
    let site = choose_site(&view, &addresses, site)?;
    let is_standby = site != view.active_site();
    if is_standby {
        prepare_for_standby(remote)?;
    }
    let has_zones = view.topology.nodes.iter().any(|node| !node.field("availability_zone").is_empty());
    let silent: Vec<Machine> =
        new.iter().filter(|machine| !view.state(&address_of(machine)).is_running()).cloned().collect();
    if !silent.is_empty() {
        machines::warnings(&[&others[..], &new].concat(), &silent).iter().for_each(warn);
        if has_zones && zones.get(&silent[0]).is_none() {
            warn("the group has zones, and none is given here. Repeat this with --zones before you start the servers");
        }
        match &admin {
            Some(admin) => prepare(admin, &others, &new, &silent, &zones, &Site { name: site.clone(), is_standby })?,
            None => say(format_args!(
                "Start a server without data on {}, with the options of the other servers{}.",
                list(&silent),
                if is_standby { format!(", `site {site}` and `repl-compression sites`") } else { String::new() }
            )),
        }
    }
    let advice = format!(
        "A server that starts later still joins. To finish then: rekindle group add {}{}\nIf a host was mistyped, only delete its folder.",
        if is_standby { format!("--site {site} ") } else { String::new() },
        hosts.join(" ")
    );
    let mut pace = Pace::default();
    remote.wait(&advice, |remote, view| {
        choose_site(view, &addresses, Some(&site))?;
        Ok(join(remote, view, &addresses, &mut pace)?.and_then(|()| is_listed(view, &addresses)))
    })?;
    let view = voters::settle(remote, usize::max)?;
    let notes = match &admin {
        Some(admin) => {
            warn_of_closed_ports(&new);
            folders::record_machines(admin, if is_standby { &new } else { &[] }, |listed| {
                let unlisted: Vec<Machine> = new.iter().filter(|machine| !listed.contains(machine)).cloned().collect();
                listed.extend(unlisted);
            })?
        }
        None => rewrite_files(remote, &view),
    };
    for address in &addresses {
        say(format_args!(
            "{} has caught up, and {}.",
            name(address),
            match (view.votes(address), is_standby) {
                (true, _) => "votes".to_owned(),
                (false, true) => format!("is a standby in {site}"),
                (false, false) => "is a spare".to_owned(),
            }
        ));
    }
    voters::summarize(remote, &view);
    let lacking = view.voters().len().saturating_sub(view.machines_in(&site).len());
    if is_standby && lacking > 0 {
        warn(format_args!("{site} is too small for a switch. Add more: {}", command_for(&view, &site, lacking)));
    }
    notes.iter().for_each(say);
    check_zones(&view, &new, &zones)
}

/// The command that adds so many machines to a site.
pub fn command_for(view: &View, site: &str, machines: usize) -> String {
    let has_one_site = view.residents().is_empty();
    let option = if has_one_site { String::new() } else { format!(" --site {}", as_line(site)) };
    format!("rekindle group add{option}{}", " HOST".repeat(machines))
}

/// The site of the new machines. Fails if one of them runs in another. This command cannot change the file on that machine.
fn choose_site(view: &View, new: &[Address], named: Option<&str>) -> Result<String, String> {
    let running: Vec<&Node> =
        new.iter().filter_map(|address| view.node(address)).filter(|node| node.report.is_ok()).collect();
    let site = match named {
        Some(site) if base::site::is_name(site) => site,
        Some(site) => return Err(format!("'{}' cannot be a site: a name has {}", as_line(site), base::site::FORM)),
        None if view.residents().is_empty() => view.active_site(),
        None if running.len() == new.len() && !running.is_empty() => site_of(running[0]),
        None => {
            return Err(format!(
                "the group has several sites. Name one with --site; {} is active",
                as_line(view.active_site())
            ));
        }
    };
    for node in running {
        if site_of(node) != site && view.votes(&node.address) {
            return Err(format!("{} is a voter in the site {}", name(&node.address), as_line(site_of(node))));
        } else if site_of(node) != site {
            return Err(format!(
                "the server on {} is in the site {}, and not in {site}. Put `site {site}` in its configuration file, and restart it",
                name(&node.address),
                as_line(site_of(node))
            ));
        }
    }
    Ok(site.to_owned())
}

/// Checks that each server knows sites, and has the links between them compressed.
fn prepare_for_standby(remote: &mut Remote) -> Result<(), String> {
    let advice = "A standby site needs every server to know sites. Nothing was changed.";
    remote.expect(advice, |remote, view| {
        for address in view.machines_in(view.active_site()) {
            let Some(node) = view.node(&address).filter(|node| node.report.is_ok()) else {
                // A new machine that has not started yet counts as in the active site.
                if view.voters().iter().any(|voter| voter.address == address) && view.residents().is_empty() {
                    return Ok(Err(Pending::new(view.state(&address).describe(&address))));
                }
                continue;
            };
            match remote.option(node, "site")? {
                Ok(site) if site.is_empty() => {
                    return Err(format!(
                        "{} runs a release that knows no sites. Upgrade all servers first",
                        name(&address)
                    ));
                }
                Ok(_) => {}
                Err(pending) => return Ok(Err(pending)),
            }
        }
        Ok(Ok(()))
    })?;
    remote.expect("Repeat the command.", |remote, view| {
        let Some(primary) = view.primary() else { return Ok(Err(Pending::primary(view))) };
        // Where settings are shared, the primary's value reaches the others, which refuse the command.
        let shares = remote.option(primary, "replicate-config")?.is_ok_and(|value| value == "yes");
        for node in view.members().filter(|node| !shares || view.is_primary(&node.address)) {
            let set = match remote.option(node, "repl-compression")? {
                Ok(value) if value == "no" => {
                    remote.send(node, "config|set", &["repl-compression", "sites"])?.map(drop)
                }
                Ok(_) => Ok(()),
                Err(pending) => Err(pending),
            };
            if set.is_err() {
                return Ok(set);
            }
        }
        Ok(Ok(()))
    })
}

/// Whether the primary has recorded the new standbys, and each knows up to which time it has all writes.
fn is_listed(view: &View, new: &[Address]) -> Step<()> {
    let is_missing = |address: &&Address| {
        let is_resident = view.residents().iter().any(|(_, listed)| *listed == view.announced(address));
        view.is_standby(address) && (!is_resident || view.field(address, "site_complete_until_ms").is_empty())
    };
    new.iter()
        .find(is_missing)
        .map_or(Ok(()), |address| Err(Pending::new(format!("the primary has not listed {} yet", name(address)))))
}

/// Fails if a server runs in another zone than `--zones` says. This command cannot change the file on that machine.
fn check_zones(view: &View, new: &[Machine], zones: &Zones) -> Result<(), String> {
    for machine in new {
        let running = view.node(&address_of(machine)).filter(|node| node.report.is_ok());
        if let (Some(node), Some(zone)) = (running, zones.get(machine))
            && node.field("availability_zone") != zone
        {
            return Err(format!(
                "the server on {machine} is not in the zone {zone}. Put `availability-zone {zone}` in its configuration file, and restart it"
            ));
        }
    }
    Ok(())
}

fn prepare(
    admin: &AdminFolder,
    others: &[Machine],
    new: &[Machine],
    silent: &[Machine],
    zones: &Zones,
    site: &Site,
) -> Result<(), String> {
    let running: Vec<Machine> = others.iter().chain(new).filter(|machine| !silent.contains(machine)).cloned().collect();
    folders::prepare(admin, &running, silent, zones, site)?;
    let root = folders::root_of(admin);
    let paths = silent.iter().map(|machine| root.join(folders::name_of(machine)).display().to_string());
    say(format_args!("Prepared {}.\n   {}", list(paths), init::how_to_start(&root, silent)));
    progress("This command waits for that. You may also stop it, and repeat it later.");
    Ok(())
}

/// Refuses a server that runs at the address if it must not join. A full sync would replace its data.
fn check(remote: &Remote, view: &View, address: &Address) -> Result<(), String> {
    let Some((node, report)) = view.node(address).and_then(|node| Some((node, node.report.as_ref().ok()?))) else {
        return Ok(());
    };
    let machine = name(address);
    let follows_member =
        node.link.is_some_and(|link| group_id(&view.topology.nodes[link.primary]) == view.id.as_deref());
    let is_outside = group_id(node).is_none() && !follows_member;
    if view.state(address) == State::Stranger {
        Err(State::Stranger.describe(address))
    } else if node.field("quorum_state").is_empty() {
        Err(format!("the server on {machine} cannot vote: it is no Rekindle server with a commit quorum"))
    } else if is_outside && report.keys() > 0 {
        Err(format!(
            "{machine} has {} of its own, which it would lose by joining. Stop its server, empty its data folder, and start it again",
            count(report.keys() as usize, "key")
        ))
    } else if group_id(node).is_none() || remote.admin.is_some() {
        // A server that has just stopped answering is asked again in the next step.
        misplaced(remote, address, node)?.unwrap_or_default().map_or(Ok(()), Err)
    } else {
        Ok(())
    }
}

/// Takes the next step towards a group in which all these machines have caught up.
fn join(remote: &Remote, view: &View, new: &[Address], pace: &mut Pace) -> Result<Step<()>, String> {
    let Some(primary) = view.primary() else { return Ok(Err(Pending::primary(view))) };
    let removed = view.removed();
    if let Some(address) = new.iter().map(|address| view.announced(address)).find(|address| removed.contains(address)) {
        let sent = remote.send(primary, "quorum", &["ADMIT", &address.host, &address.port.to_string()])?;
        return Ok(sent.and(Err(Pending::new(format!("{} is still listed as removed", name(&address))))));
    }
    let pending = Pending::machines(view, new);
    if pending.is_none() || pace.take_turn() {
        let target = view.announced(&primary.address);
        for address in new {
            check(remote, view, address)?;
            let is_source =
                |other: &Address| view.is_primary(other) || view.is_standby(address) && view.is_standby(other);
            if let (State::Unlinked(tried), Some(node)) = (view.state(address), view.node(address))
                && tried.is_none_or(|tried| !is_source(&tried))
                && needs_replicaof(remote, node)?
                && let Err(pending) = remote.send(node, "replicaof", &[&target.host, &target.port.to_string()])?
            {
                return Ok(Err(pending));
            }
        }
    }
    Ok(pending.map_or(Ok(()), Err))
}

/// Whether a server has to be told who the primary is. With the option `group` it asks by itself. A member that is a primary or a candidate
/// may have won an election since the last look.
fn needs_replicaof(remote: &Remote, node: &Node) -> Result<bool, String> {
    let may_lead =
        group_id(node).is_some() && (node.role == Role::Primary || node.field("quorum_state") == "candidate");
    Ok(!may_lead
        && remote.send(node, "info", &["group"])?.is_ok_and(|reply| Info::of(&reply).get("group_machine").is_empty()))
}

/// Has the servers of a group without an admin folder record their roles and the number of voters. Returns notes for the operator.
pub fn rewrite_files(remote: &Remote, view: &View) -> Vec<String> {
    let mut failed = Vec::new();
    for node in view.machines().iter().filter_map(|address| view.node(address)) {
        let has_file = !node.field("config_file").is_empty();
        let uses_group = || remote.option(node, "group").is_ok_and(|group| group.is_ok_and(|group| !group.is_empty()));
        if has_file && !uses_group() && !matches!(remote.send(node, "config|rewrite", &[]), Ok(Ok(_))) {
            failed.push(name(&node.address));
        }
    }
    let note = format!(
        "CONFIG REWRITE has failed on {}. Check that the configuration there suits the group as it is now.",
        list(&failed)
    );
    if failed.is_empty() { Vec::new() } else { vec![note] }
}
