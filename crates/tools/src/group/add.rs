//! `rekindle group add`: writes the folders of new machines, lets them join, and raises the number of voters.

use super::choice::check_folder;
use super::decision::{self, Decision, Next, Order, Replies, Request, wait};
use super::error::Error;
use super::found::warn_of_closed_ports;
use super::pending::Pending;
use super::remote::Remote;
use super::voters::{self, Change};
use super::words::{add_command, name, names};
use crate::init::kit::{Place, Site};
use crate::init::zones::Zones;
use crate::init::{self, folders, machines, updates};
use crate::set_up::{self, Passwords};
use crate::wording::{list, progress, say, warn};
use base::machine::Machine;
use base::rights;
use client::admin_folder::{GroupFile, address_of};
use client::group::{Picture, Stage};
use client::listing::Address;
use client::server::{QuorumState, Role, Server};
use client::topology::Node;
use std::time::{Duration, Instant};

/// Within this time after a machine has caught up, each voter has called it, and a call that fails has ended.
const CALLS_TIME: Duration = Duration::from_secs(6);

/// The machines that the operator adds.
pub(super) struct Addition {
    pub machines: Vec<Machine>,
    pub zones: Zones,
    pub has_admin_folder: bool,
}

pub fn run(remote: &mut Remote, hosts: &[String], zones: &[String], site: Option<&str>) -> Result<(), Error> {
    let (new, admin) = (machines::parse(hosts)?, remote.admin.clone());
    let addition =
        Addition { zones: Zones::of(&new, zones)?, machines: new.clone(), has_admin_folder: admin.is_some() };
    let group = remote.await_primary()?;
    let others = group.machines().into_iter().filter_map(|address| Machine::new(&address.host, address.port).ok());
    let others: Vec<Machine> = others.filter(|machine| !new.contains(machine)).collect();
    if let Some(admin) = &admin {
        machines::check_together(&[&others[..], &new].concat())?;
        folders::check_writable(admin)?;
    }
    remote.include(&addition.addresses());
    let group = remote.await_primary()?;
    let site = addition.check(&group, site)?;
    if let Some(admin) = &admin {
        let hash = set_up::hash(&admin.login(rights::Role::Server)?.password);
        remote.expect("Nothing was changed.", |group, replies| accepts_server_password(group, replies, &hash))?;
    }
    if site.is_standby {
        remote.expect("A standby site needs every server to know sites. Nothing was changed.", all_know_sites)?;
        remote.expect("Repeat the command.", compress_between_sites)?;
    }
    prepare(remote, &group, &addition, &others, &site)?;
    let advice = format!(
        "A server that starts later still joins. To finish then: rekindle group add {}{}\nIf a host was mistyped, only delete its directory.",
        if site.is_standby { format!("--site {} ", site.name) } else { String::new() },
        hosts.join(" ")
    );
    remote.wait(&advice, |group, _| addition.join(group, &site.name))?;
    let began = Instant::now();
    remote.wait(&advice, |group, _| addition.is_callable(group, began.elapsed()))?;
    let group = voters::settle(remote, Change::Grow)?;
    let notes = match &admin {
        Some(admin) => {
            warn_of_closed_ports(&new);
            updates::record_machines(admin, &group, &new)?
        }
        None => rewrite_files(remote)?,
    };
    for address in addition.addresses() {
        let place = match (group.votes(&address), site.is_standby) {
            (true, _) => "votes".to_owned(),
            (false, true) => format!("is a standby in {}", site.name),
            (false, false) => "is a spare".to_owned(),
        };
        say(format_args!("{} has caught up, and {place}.", name(&address)));
    }
    voters::summarize(remote, &group);
    let lacking = group.voters().len().saturating_sub(group.machines_in(&site.name).len());
    if site.is_standby && lacking > 0 {
        let command = add_command(&group, &site.name, lacking);
        warn(format_args!("{} is too small for a switch. Add more: {command}", site.name));
    }
    for address in addition.addresses() {
        let options =
            remote.require("", |group, replies| differing_options(group, replies, &address, &addition.addresses()))?;
        if !options.is_empty() {
            warn(format_args!(
                "{} differs from the other machines in {}. If that is not intended, copy their local.conf there, and run rekindle group restart {0}",
                name(&address),
                list(options)
            ));
        }
    }
    notes.iter().for_each(say);
    addition.check_zones(&group)
}

/// Writes the folders of the new machines that are not running, and says how to start them.
fn prepare(
    remote: &Remote,
    group: &Picture,
    addition: &Addition,
    others: &[Machine],
    site: &Site,
) -> Result<(), Error> {
    let (running, silent): (Vec<Machine>, Vec<Machine>) =
        addition.machines.iter().cloned().partition(|machine| group.is_running(&address_of(machine)));
    let Some(first) = silent.first() else { return Ok(()) };
    machines::warnings(&[others, &addition.machines].concat(), &silent).iter().for_each(warn);
    if group.topology().servers().any(|seen| seen.server.zone.is_some()) && addition.zones.get(first).is_none() {
        warn("the group has zones, and none is given here. Repeat this with --zones before you start the servers");
    }
    let Some(admin) = &remote.admin else {
        let more = if site.is_standby {
            format!(", `site {}` and `repl-compression sites`", site.name)
        } else {
            String::new()
        };
        say(format_args!(
            "Start a server without data on {}, with the options of the other servers{more}.",
            list(&silent)
        ));
        return Ok(());
    };
    let place = |machine: &Machine| Place {
        zone: addition.zones.get(machine).map(String::from),
        site: Some(site.clone()),
        ..Place::default()
    };
    let places: Vec<(Machine, Place)> = silent.iter().map(|machine| (machine.clone(), place(machine))).collect();
    let former: Vec<&Machine> = silent.iter().filter(|machine| group.is_removed(&address_of(machine))).collect();
    let file = GroupFile { machines: [others, &running, &silent].concat(), ..admin.file().clone() };
    updates::prepare(admin, &file, &places, &former)?;
    let root = folders::root_of(admin);
    let paths = silent.iter().map(|machine| root.join(folders::name_of(machine)).display().to_string());
    let starts: Vec<init::Start> = silent.iter().map(|machine| (machine.clone(), Vec::new())).collect();
    say(format_args!("Prepared {}.\n   {}", list(paths), init::how_to_start(&root, &starts)));
    progress("This command waits for that. You may also stop it, and repeat it later.");
    Ok(())
}

impl Addition {
    fn addresses(&self) -> Vec<Address> {
        self.machines.iter().map(address_of).collect()
    }

    /// Refuses servers that run on the new machines and must not join. Returns the site of the new machines.
    pub fn check(&self, group: &Picture, named_site: Option<&str>) -> Result<Site, Error> {
        self.check_servers(group)?;
        self.check_zones(group)?;
        let name = self.choose_site(group, named_site)?;
        Ok(Site { is_standby: name != group.active_site(), name })
    }

    /// A full sync would replace the data of a server that runs on a new machine.
    fn check_servers(&self, group: &Picture) -> Result<(), Error> {
        for address in self.addresses() {
            let Some((node, server)) = group.node(&address).zip(group.server(&address)) else { continue };
            let follows_member = node.link.is_some_and(|link| group.contains(&group.topology().nodes[link.primary]));
            if group.stage(&address) == Stage::Stranger {
                return Err(Error::Stranger(address));
            } else if !server.knows_quorums {
                return Err(Error::CannotVote(address));
            } else if server.group_id().is_none() && !follows_member && server.keys > 0 {
                return Err(Error::HasKeys(address, server.keys));
            } else if server.group_id().is_none() || self.has_admin_folder {
                check_folder(&address, server, self.has_admin_folder)?;
            }
        }
        Ok(())
    }

    /// Fails if a server runs in another zone than `--zones` says. This command cannot change the file on that machine.
    fn check_zones(&self, group: &Picture) -> Result<(), Error> {
        for machine in &self.machines {
            if let (Some(server), Some(zone)) = (group.server(&address_of(machine)), self.zones.get(machine))
                && server.zone.as_deref() != Some(zone)
            {
                return Err(Error::InOtherZone(machine.clone(), zone.to_owned()));
            }
        }
        Ok(())
    }

    /// The site of the new machines. Fails if one of them runs in another. This command cannot change the file on that machine.
    fn choose_site(&self, group: &Picture, named: Option<&str>) -> Result<String, Error> {
        let running = |address: Address| Some((group.server(&address)?.site_or_default(), address));
        let running: Vec<(&str, Address)> = self.addresses().into_iter().filter_map(running).collect();
        let wanted = match (named, running.first()) {
            (Some(site), _) if base::site::is_name(site) => site,
            (Some(site), _) => return Err(Error::BadSite(site.to_owned())),
            (None, _) if group.residents().is_empty() => group.active_site(),
            (None, Some((site, _))) if running.len() == self.machines.len() => site,
            (None, _) => return Err(Error::SiteNeeded(group.active_site().to_owned())),
        };
        match running.into_iter().find(|(site, _)| *site != wanted) {
            Some((site, machine)) if group.votes(&machine) => Err(Error::VotesInOtherSite(machine, site.to_owned())),
            Some((site, machine)) => {
                Err(Error::InOtherSite { machine, site: site.to_owned(), wanted: wanted.to_owned() })
            }
            None => Ok(wanted.to_owned()),
        }
    }

    /// Takes the next step towards a group in which all new machines have caught up, in this site.
    pub fn join(&self, group: &Picture, site: &str) -> Decision<()> {
        self.choose_site(group, Some(site))?;
        let (primary, new) = (decision::primary(group)?.node, self.addresses());
        let mut announced = new.iter().map(|address| group.announced(address));
        if let Some(address) = announced.find(|address| group.removed().contains(address)) {
            let request = Request::about(primary, "quorum", &["ADMIT"], &address, &[]);
            return Err(Order::new(request, format!("{} is still listed as removed", name(&address))).into());
        }
        self.check_servers(group)?;
        if let Some(pending) = Pending::machines(group, &new) {
            let target = group.announced(&primary.address);
            let lost = new.iter().filter_map(|address| needing_replicaof(group, address));
            let requests: Vec<Request> =
                lost.map(|node| Request::about(node, "replicaof", &[], &target, &[])).collect();
            return Err(if requests.is_empty() { pending.into() } else { Order::all(requests, pending).into() });
        }
        match new.iter().find(|address| group.is_standby(address) && !is_listed_standby(group, address)) {
            Some(address) => wait(format!("the primary has not listed {} yet", name(address))),
            None => Ok(()),
        }
    }

    /// Waits until the new machines and the others can call each other. `waited` is the time since the new ones have caught up. Without
    /// that wait, a first call that is still under way would pass for one that has succeeded.
    pub fn is_callable(&self, group: &Picture, waited: Duration) -> Decision<()> {
        let new: Vec<Address> = self.addresses().iter().map(|address| group.announced(address)).collect();
        voters::can_call_each_other(group, &[&group.machines()[..], &new].concat(), |address| new.contains(address))?;
        match new.iter().find(|address| !group.is_standby(address) && !group.is_sighted_by_voters(address)) {
            Some(address) if waited < CALLS_TIME => {
                wait(format!("the voters have not all called {} yet", name(address)))
            }
            Some(_) | None => Ok(()),
        }
    }
}

/// The node at this address, if its server has to be told who the primary is. With the option `group` a server asks by itself.
fn needing_replicaof<'a>(group: &'a Picture, address: &Address) -> Option<&'a Node> {
    let Stage::Unlinked(tried) = group.stage(address) else { return None };
    let is_source = |other: Address| group.is_primary(&other) || group.is_standby(address) && group.is_standby(&other);
    let server: &Server = group.server(address)?;
    // A member that is a primary or a candidate may have won an election since the look.
    let stands = server.role == Role::Primary || server.quorum_state() == Some(QuorumState::Candidate);
    let may_lead = stands && server.group_id().is_some();
    group.node(address).filter(|_| !tried.is_some_and(is_source) && !may_lead && server.machine.is_none())
}

/// Whether the primary has recorded a standby, and the standby knows up to which time it has all writes.
fn is_listed_standby(group: &Picture, address: &Address) -> bool {
    let is_resident = group.residents().iter().any(|(_, listed)| *listed == group.announced(address));
    is_resident && group.quorum(address).is_some_and(|quorum| quorum.sites.complete_until_ms.is_some())
}

/// Refuses an admin folder that would give the new machines a password which the group has withdrawn.
pub(super) fn accepts_server_password(group: &Picture, replies: &Replies, hash: &str) -> Decision<()> {
    let users = replies.to(Request::new(decision::primary(group)?.node, "acl|list", &[]))?;
    match set_up::compare(users, rights::Role::Server, hash) {
        Passwords::Other => Err(Error::from(init::Error::OldServerPassword).into()),
        Passwords::NoUser | Passwords::Same | Passwords::More => Ok(()),
    }
}

/// The options in which all machines but the `new` ones agree, and the one at `address` differs, each with the two values.
pub(super) fn differing_options(
    group: &Picture,
    replies: &Replies,
    address: &Address,
    new: &[Address],
) -> Decision<Vec<String>> {
    let names: Vec<&str> =
        options::OPTIONS.iter().filter(|option| option.is_usually_alike()).map(|option| option.name).collect();
    let values_of = |address: &Address| match group.node(address).filter(|_| group.is_running(address)) {
        Some(node) => match replies.to(Request::new(node, "config|get", &names)) {
            Ok(reply) => Ok(Some(reply)),
            Err(Next::Wait(_) | Next::Refuse(_)) => Ok(None),
            Err(next @ (Next::Ask(_) | Next::Send(_))) => Err(next),
        },
        None => Ok(None),
    };
    let Some(own) = values_of(address)? else { return Ok(Vec::new()) };
    let mut others = Vec::new();
    for other in group.machines().iter().filter(|other| !new.iter().any(|new| group.announced(new) == **other)) {
        others.extend(values_of(other)?);
    }
    let value = |reply: &resp::Value, name: &str| {
        let found = reply.pairs().into_iter().find(|(own, _)| own.as_bytes() == Some(name.as_bytes()));
        found.map(|(_, value)| client::reply::text(value))
    };
    let difference = |name: &&str| {
        let (own, usual) = (value(own, name)?, value(others.first()?, name)?);
        let all_agree = others.iter().all(|other| value(other, name).as_ref() == Some(&usual));
        (all_agree && own != usual).then(|| format!("{name} ({own:?} instead of {usual:?})"))
    };
    Ok(names.iter().filter_map(difference).collect())
}

/// Checks that each server of the active site knows sites.
pub(super) fn all_know_sites(group: &Picture, replies: &Replies) -> Decision<()> {
    for address in group.machines_in(group.active_site()) {
        match group.node(&address).filter(|node| node.report.is_ok()) {
            Some(node) if replies.option(node, "site")?.is_empty() => {
                return Err(Error::TooOld(address, "knows no sites").into());
            }
            // A new machine that has not started yet counts as in the active site, and is no voter.
            None if group.residents().is_empty() && group.voters().iter().any(|voter| voter.address == address) => {
                return Err(Pending::machine(group, &address).into());
            }
            Some(_) | None => {}
        }
    }
    Ok(())
}

/// Has the links between sites compressed, unless the operator has chosen another compression.
pub(super) fn compress_between_sites(group: &Picture, replies: &Replies) -> Decision<()> {
    // Where settings are shared, the primary's value reaches the others, which refuse the command.
    let shares = decision::primary(group)?.server.sharing.replicates_options() == Some(true);
    for node in group.members().map(|member| member.node).filter(|node| !shares || group.is_primary(&node.address)) {
        if replies.option(node, "repl-compression")? == "no" {
            let request = Request::new(node, "config|set", &["repl-compression", "sites"]);
            return Err(Order::new(request, format!("{} does not compress its links yet", name(&node.address))).into());
        }
    }
    Ok(())
}

/// Has the servers of a group without an admin folder record their roles and the number of voters. Returns notes for the operator.
pub fn rewrite_files(remote: &mut Remote) -> Result<Vec<String>, Error> {
    let (group, requests) = remote.require("", |group, replies| Ok((group.clone(), rewrites(group, replies)?)))?;
    let failed: Vec<Address> = requests
        .into_iter()
        .filter(|request| remote.send(&group, request).is_err())
        .map(|request| request.to)
        .collect();
    let note = format!(
        "CONFIG REWRITE has failed on {}. Check that the configuration there suits the group as it is now.",
        names(&failed)
    );
    Ok(if failed.is_empty() { Vec::new() } else { vec![note] })
}

/// A server with the option `group` finds its role by itself, so its file stays as it is.
fn rewrites(group: &Picture, replies: &Replies) -> Decision<Vec<Request>> {
    let mut requests = Vec::new();
    for node in group.machines().iter().filter_map(|address| group.node(address)) {
        let has_file = node.server().is_some_and(|server| server.has_config_file);
        if has_file && replies.option_if_told(node, "group")?.is_none_or(|value| value.is_empty()) {
            requests.push(Request::new(node, "config|rewrite", &[]));
        }
    }
    Ok(requests)
}
