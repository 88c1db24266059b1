//! `rekindle group add`: writes the folders of new machines, lets them join, and raises the number of voters.

use crate::group::cluster::bus;
use crate::group::cluster::bus::Forgetting;
use crate::group::decisions::choice::check_folder;
use crate::group::decisions::decision::{self, Decision, Next, Order, Replies, Request, wait};
use crate::group::decisions::error::Error;
use crate::group::decisions::pending::Pending;
use crate::group::decisions::words::{add_command, machine_of, name, names};
use crate::group::founding::found::warn_of_closed_ports;
use crate::group::primary::spread;
use crate::group::servers::newcomers::{self, Newcomers};
use crate::group::servers::parts::{self, HostKind, Scope};
use crate::group::servers::remote::Remote;
use crate::group::servers::voters::{self, Resize};
use crate::init::kit::{Place, Site};
use crate::init::zones::Zones;
use crate::init::{self, folders, machines, updates};
use crate::set_up::{self, Passwords};
use crate::wording::{Notes, list, say, warn};
use base::machine::Machine;
use base::rights;
use client::admin_folder::address_of;
use client::group::{Picture, Stage, with_running_shards};
use client::listing::Address;
use client::server::{Product, QuorumState, Role, Server};
use client::shard_line::ShardLine;
use client::topology::Node;
use std::time::{Duration, Instant};

/// How long the voters need to call a machine that has caught up, including the time for a call to fail.
const CALLS_TIME: Duration = Duration::from_secs(6);

/// The machines that the operator adds.
pub struct MachineAddition {
    pub machines: Vec<Machine>,
    pub zones: Zones,
    pub has_admin_folder: bool,
}

/// The options of `rekindle group add`.
#[derive(clap::Args, Debug)]
#[group(skip)]
pub struct Options {
    /// The new machines, each as HOST or HOST:PORT. In a group with shards, also a machine that has lost its disk.
    #[arg(value_name = "HOST", required = true)]
    hosts: Vec<String>,
    /// The zone of each host, in the same order.
    #[arg(long, value_name = "ZONE,…", value_delimiter = ',')]
    zones: Vec<String>,
    /// The site of these machines. Any site but the active one is a standby for disasters. A group begins in the site main.
    #[arg(long, value_name = "NAME")]
    site: Option<String>,
    /// In a group with shards, give the new machines a server for each shard of this one.
    #[arg(long, value_name = "HOST", conflicts_with = "shard")]
    like: Option<String>,
    #[command(flatten)]
    scope: Scope,
}

/// A checked addition of machines to one commit quorum.
struct Checked {
    addition: MachineAddition,
    before: Picture<'static>,
    /// The servers that the commit quorum has already.
    others: Vec<Machine>,
    site: Site,
    /// The commit quorum is a shard, and needs one of the new servers as its preferred server.
    takes_preference: bool,
}

pub fn run(options: &Options, patience: Duration) -> Result<(), Error> {
    Zones::of(&machines::parse(&options.hosts)?, &options.zones)?;
    let kind = HostKind::Joining { like: options.like.as_deref() };
    let mut parts = parts::open(&options.scope, patience, &options.hosts, kind)?;

    let mut all = Vec::new();
    for part in &mut parts {
        let new = machines::parse(&part.hosts())?;
        let zones: Vec<String> = part.named.keys().filter_map(|at| options.zones.get(*at).cloned()).collect();
        let addition = MachineAddition {
            zones: Zones::of(&new, &zones)?,
            machines: new,
            has_admin_folder: part.remote.admin.is_some(),
        };
        all.push(part.remote.within(|remote| check(remote, addition, options))?);
    }
    prepare(&parts[0].remote, &all)?;

    let mut notes = Notes::default();
    let mut outcome = Ok(());
    for (part, checked) in parts.iter_mut().zip(&all) {
        if outcome.is_ok() {
            outcome = part.remote.within(|remote| add(remote, checked, &options.hosts, &mut notes));
        }
    }
    notes.print();
    outcome
}

fn check(remote: &mut Remote, addition: MachineAddition, options: &Options) -> Result<Checked, Error> {
    if remote.shard().is_some() && options.site.is_some() {
        return Err(init::Error::SiteWithShards.into());
    }

    let group = remote.await_primary()?;
    let others = group.machines().into_iter().filter_map(|address| Machine::new(&address.host, address.port).ok());
    let others: Vec<Machine> = others.filter(|machine| !addition.machines.contains(machine)).collect();
    let admin = remote.admin.clone();
    if let Some(admin) = &admin {
        machines::check_together(&[&others[..], &addition.machines].concat())?;
        folders::check_writable(admin)?;
    }

    remote.include(&addition.addresses());
    let before = remote.await_primary()?;
    let site = addition.check(&before, options.site.as_deref())?;
    if let Some(admin) = &admin {
        let hash = set_up::hash(&admin.login(rights::Role::Server)?.password);
        remote.expect("Nothing was changed.", |group, replies| accepts_server_password(group, replies, &hash))?;
    }
    if site.is_standby {
        remote.expect("Repeat the command.", compress_between_sites)?;
    }

    let mut takes_preference = false;
    if let Some((shard, admin)) = remote.shard().zip(admin) {
        let model = options.like.as_deref().map(|host| parts::find(admin.file(), host)).transpose()?;
        let model = model.and_then(|(machine, _)| Some(address_of(&shard.server_on(&machine)?)));
        takes_preference =
            remote.require("", |group, replies| spread::preferred(group, replies, model.as_slice()))?.is_none();
    }
    Ok(Checked { addition, before, others, site, takes_preference })
}

fn add(remote: &mut Remote, checked: &Checked, hosts: &[String], notes: &mut Notes) -> Result<(), Error> {
    let Checked { addition, site, .. } = checked;
    let later = match remote.shard() {
        Some(_) => "Repeat the command when the servers run.".to_owned(),
        None => format!(
            "A server that starts later still joins. To finish then: rekindle group add {}{}",
            if site.is_standby { format!("--site {} ", site.name) } else { String::new() },
            hosts.join(" ")
        ),
    };
    let advice = format!("{later}\nIf a host was mistyped, only delete its directory.");
    let mut forgetting = Forgetting::default();
    remote.wait(&advice, |group, replies| {
        newcomers::have_files(group, &addition.addresses())?;
        addition.enter_cluster(&mut forgetting, group, replies)?;
        addition.join(group, &site.name)
    })?;

    let began = Instant::now();
    remote.wait(&advice, |group, _| addition.is_callable(group, began.elapsed()))?;
    let group = voters::settle(remote, Resize::Grow)?;
    if let Some(admin) = &remote.admin {
        warn_of_closed_ports(&addition.machines, admin.file());
        notes.add(updates::record_machines(admin, &group, &addition.machines)?);
    } else {
        notes.add(rewrite_files(remote)?);
    }
    spread::return_role(remote)?;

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
        if let Some(warning) = lack_of_memory(&group, &address) {
            warn(warning);
        }
    }
    addition.check_zones(&group)
}

/// Writes the folders of the new machines that are not running, and says how to start them.
fn prepare(remote: &Remote, all: &[Checked]) -> Result<(), Error> {
    let newcomers = silent_machines(all);
    let Checked { before, others, addition, site, .. } = &all[0];
    let Some(admin) = &remote.admin else {
        newcomers.warn(before.topology(), &[&others[..], &addition.machines].concat());
        newcomers.explain_without_folder(site);
        return Ok(());
    };

    let mut file = with_running_shards(admin.file(), before.topology());
    for Checked { before, others, addition, .. } in all {
        let servers = others.iter().chain(&addition.machines);
        let machines = servers.filter_map(|server| machine_of(before, &address_of(server))).collect();
        match before.shard() {
            Some(shard) => file.set_shard(ShardLine::new(shard, machines).map_err(init::Error::from)?),
            None => file.machines = machines,
        }
    }
    newcomers.prepare(admin, &file, before)
}

fn silent_machines(all: &[Checked]) -> Newcomers {
    let mut newcomers = Newcomers::default();
    for Checked { addition, before, site, takes_preference, .. } in all {
        let mut silent = Vec::new();
        for server in addition.machines.iter().filter(|server| newcomers::needs_files(before, &address_of(server))) {
            let machine = machine_of(before, &address_of(server)).expect("the server was found by its machine");
            let place = Place {
                zone: addition.zones.get(server).map(String::from),
                site: Some(site.clone()),
                ..Place::default()
            };
            newcomers.add(&machine, place, before);
            silent.push(machine);
        }

        if let Some(shard) = before.shard()
            && *takes_preference
        {
            newcomers.prefer_one_of(&silent, shard);
        }
    }
    newcomers
}

impl MachineAddition {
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
            } else if server.product != Product::Rekindle {
                return Err(Error::CannotVote(address));
            } else if server.group_id().is_none() && !follows_member && server.keys > 0 {
                return Err(Error::HasKeys(address, server.keys));
            } else if server.group_id().is_none() || self.has_admin_folder {
                check_folder(&address, server, self.has_admin_folder)?;
            }
        }
        Ok(bus::check_converted(group, &self.addresses())?)
    }

    /// In a shard, introduces the running servers to the cluster, which then forgets their IDs from before a lost disk.
    pub fn enter_cluster(&self, forgetting: &mut Forgetting, group: &Picture, replies: &Replies) -> Decision<()> {
        if group.shard().is_none() {
            return Ok(());
        }

        let primary = decision::primary(group)?.node;
        self.check_servers(group)?;
        bus::join(group, replies, &self.addresses(), primary)?;
        decision::caught_up(group, &self.addresses())?;
        forgetting.advance(group, replies, primary, |line| line.slots.is_empty() && bus::is_displaced(group, line))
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

    /// The site of the new machines. Fails if one of them runs in another. This command cannot change the file on that
    /// machine.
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

    /// Waits until the new machines and the others can call each other. `waited` is the time since the new ones have
    /// caught up. Without that wait, an unfinished first call would count as a success.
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

/// The node at this address, if its server has to be told who the primary is. With the option `group` a server asks by
/// itself.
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
pub fn accepts_server_password(group: &Picture, replies: &Replies, hash: &str) -> Decision<()> {
    let users = replies.to(Request::new(decision::primary(group)?.node, "acl|list", &[]))?;
    match set_up::compare(users, rights::Role::Server, hash) {
        Passwords::Other => Err(Error::from(init::Error::OldServerPassword).into()),
        Passwords::NoUser | Passwords::Same | Passwords::More => Ok(()),
    }
}

/// Says so if a new machine is too small for the primary's limit. It copies the data anyway.
fn lack_of_memory(group: &Picture, address: &Address) -> Option<String> {
    let own = &group.node(address)?.server()?.memory;
    let primary = &decision::primary(group).ok()?.server.memory;

    own.is_too_small_for(primary).then(|| {
        format!(
            "{} has {} of memory, which is too little for the primary's maxmemory of {}. Add memory, or give all machines \
             one limit with: rekindle cli config set maxmemory SIZE",
            name(address),
            client::tool::size(own.ceiling_bytes),
            client::tool::size(primary.limit.unwrap_or(0))
        )
    })
}

/// The options in which the server at `address` differs from all earlier machines, each with both values. An option
/// counts only if the machines outside `new` agree on it.
pub fn differing_options(
    group: &Picture,
    replies: &Replies,
    address: &Address,
    new: &[Address],
) -> Decision<Vec<String>> {
    let is_relative = |member: client::topology::Member| member.server.memory.is_limit_relative;
    let by_size: &[&str] = if group.members().all(is_relative) { &["maxmemory", "repl-backlog-size"] } else { &[] };

    // Each shard prefers one of its servers by that option.
    let is_compared = |option: &&options::OptionSpec| {
        option.is_usually_alike()
            && !by_size.contains(&option.name)
            && (group.shard().is_none() || option.name != "replica-priority")
    };
    let names: Vec<&str> = options::OPTIONS.iter().filter(is_compared).map(|option| option.name).collect();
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

/// Has the links between sites compressed, unless the operator has chosen another compression.
pub fn compress_between_sites(group: &Picture, replies: &Replies) -> Decision<()> {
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

/// Has the servers of a group without an admin folder record their roles and the number of voters. Returns notes for
/// the operator.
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
