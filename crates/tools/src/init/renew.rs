//! `rekindle init --renew`: new certificates for the machines' existing keys, so that one file changes on each machine.

use super::files::{self, Entry};
use super::folders::{self, ADMIN, APP_URL, ARCHIVER, ServerFile};
use super::issuer::Issuer;
use super::key_type::{KeyType, Keys};
use super::kit::{Kit, Place, Refresh, Site};
use super::proxy_port::ProxyPort;
use super::shards::{self, USUAL_PRIORITY};
use super::{Error, app_folder, conversion, updates};
use crate::inquiry::{ANSWER_TIME, Inquiry};
use crate::set_up::{self, Passwords};
use crate::wording::{Notes, count, list, say, warn};
use base::config_file::Text;
use base::machine::Machine;
use base::machine::files::{AUTHORITY, CERTIFICATE, KEY, SERVER_PASSWORD};
use base::rights::Role;
use base::shard::ShardNumber;
use client::admin_folder::{FORMER_ADDRESSES, GroupFile, address_of};
use client::group::{Named, Picture, Tracker, with_running_shards};
use client::health::name_of;
use client::listed_quorum::ListedQuorum;
use client::listing::Address;
use client::server::Server;
use client::topology::{Discovery, Sessions, Topology};
use client::{AdminFolder, Pipeline};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The changes in how applications reach the group.
pub(super) struct Entrances {
    /// The new load balancer.
    pub address: Option<String>,
    pub proxy_port: Option<ProxyPort>,
}

/// The admin folder of the named group: the one below the present folder, or else the one in `REKINDLE_GROUP`.
fn find(name: Option<&str>) -> Result<AdminFolder, Error> {
    let here = name.map(|name| Path::new(name).join(ADMIN));
    if let Some(path) = here.as_ref().filter(|path| path.exists()) {
        return Ok(AdminFolder::open(path)?);
    }
    let admin = AdminFolder::from_env()?.filter(|admin| name.is_none_or(|name| name == admin.name()));
    admin.ok_or(here.map_or(Error::NoName, Error::NoGroup))
}

/// Where the configuration files of a machine's servers belong.
fn server_paths(root: &Path, group: &GroupFile, machine: &Machine) -> Vec<PathBuf> {
    ServerFile::all_of(group, machine)
        .iter()
        .map(|file| root.join(folders::name_of(machine)).join(&file.name))
        .collect()
}

/// The configuration files of the listed machines, as far as they are beside the admin folder.
fn server_files(admin: &AdminFolder) -> Vec<Vec<u8>> {
    let root = folders::root_of(admin);
    let paths = admin.file().machines.iter().flat_map(|machine| server_paths(&root, admin.file(), machine));
    paths.filter_map(|path| std::fs::read(path).ok()).collect()
}

/// An admin folder that stands alone may be a backup from before the founding.
fn may_be_founded(admin: &AdminFolder) -> bool {
    admin.file().founded.is_some() || server_files(admin).is_empty()
}

/// Whether the group is new, and the files of its machines show that it has neither zones nor sites.
fn has_no_places(admin: &AdminFolder) -> bool {
    let names_place = |file: &Vec<u8>| {
        Text::new(file).lines().any(|line| matches!(&line.keyword(0)[..], b"availability-zone" | b"site"))
    };
    !may_be_founded(admin) && !server_files(admin).iter().any(names_place)
}

/// Whether the configuration of one of a machine's servers is missing beside the admin folder.
fn lacks_server_file(admin: &AdminFolder, machine: &Machine) -> bool {
    !server_paths(&folders::root_of(admin), admin.file(), machine).iter().all(|path| path.exists())
}

fn lacks_password(admin: &AdminFolder, machine: &Machine) -> bool {
    !folders::root_of(admin).join(folders::name_of(machine)).join(SERVER_PASSWORD).exists()
}

/// The group or each of its shards, whether a server of it answers or not.
fn quorums_in(file: &GroupFile, topology: &Topology) -> Vec<Picture<'static>> {
    let quorums = with_running_shards(file, topology).quorums();
    quorums
        .into_iter()
        .filter_map(|quorum| Tracker::new(Named::Listed(quorum)).picture(topology.clone()).ok())
        .collect()
}

/// What the servers have said. None answers when the certificates have expired, and `--renew` has to work then.
#[derive(Default)]
struct Answers {
    /// The running group or its shards.
    running: Vec<Picture<'static>>,
    /// The servers that the cluster lists for the shards that have slots, whether they answer or not.
    in_cluster: Vec<Address>,
}

/// Asks the group. A copy of the admin folder from before its conversion is brought up to date.
fn ask_group(admin: &mut AdminFolder, named: &[Machine], patience: Duration) -> Result<Answers, Error> {
    if !may_be_founded(admin) {
        return Ok(Answers::default());
    }

    let discovery = Discovery {
        first: admin.machines()[0].clone(),
        machines: admin.file().servers().iter().chain(named).map(address_of).collect(),
        tls: admin.tls(),
        login: admin.login(Role::Admin).ok(),
        sentinel_login: None,
        name: None,
        timeout: ANSWER_TIME,
        sessions: Sessions::default(),
    };
    let inquiry = Inquiry::new(discovery, patience);

    let mut topology = hear_out(admin, &inquiry, named);
    if let Some(group) = converted_since(admin, &topology) {
        *admin = conversion::catch_up(admin, &group)?;
        topology = hear_out(admin, &inquiry, named);
    }

    let silent = topology.silent();
    if !silent.is_empty() {
        warn(format_args!("no answer from {}", list(silent.iter().map(name_of))));
    }

    let mut running = quorums_in(admin.file(), &topology);
    running.retain(|group| group.id().is_some());

    let needs_password = plan(admin.file(), &running, named).iter().any(|(machine, _)| lacks_password(admin, machine));
    if needs_password && is_password_withdrawn(admin, &inquiry, &running) {
        return Err(Error::OldServerPassword);
    }
    Ok(Answers { running, in_cluster: servers_with_slots(&topology) })
}

/// Looks at the group until each server has answered that could change a file.
fn hear_out(admin: &AdminFolder, inquiry: &Inquiry, named: &[Machine]) -> Topology {
    // Without TLS, the command writes nothing into the machines' folders.
    let is_incomplete = |machine: &Machine| {
        admin.file().has_tls && (lacks_server_file(admin, machine) || lacks_password(admin, machine))
    };
    inquiry.hear_out(admin.machines(), |topology| awaited(admin.file(), topology, named, is_incomplete))
}

/// The group as shard 1, if it has been converted and the admin folder does not know that.
fn converted_since(admin: &AdminFolder, topology: &Topology) -> Option<Picture<'static>> {
    if admin.file().has_shards() {
        return None;
    }

    let quorum = ListedQuorum::of_shard(admin.name(), &conversion::first_shard(admin.file()).ok()?);
    Tracker::new(Named::Listed(quorum)).picture(topology.clone()).ok().filter(conversion::is_converted)
}

fn servers_with_slots(topology: &Topology) -> Vec<Address> {
    let mut servers = Vec::new();
    for listed in topology.listed.iter().filter(|listed| !listed.is_displaced) {
        if let Some(at) = listed.node
            && topology.owns_slots(listed.primary.unwrap_or(at))
        {
            servers.push(topology.nodes[at].address.clone());
        }
    }
    servers
}

/// Whether one of a machine's servers could have this address. Only a server that answers tells its shard.
fn may_run_on(server: &Address, machine: &Machine) -> bool {
    ShardNumber::all().filter_map(|shard| shard.server_on(machine)).any(|own| address_of(&own) == *server)
}

/// Whether a primary says that it refuses the `server.password` of the admin folder.
fn is_password_withdrawn(admin: &AdminFolder, inquiry: &Inquiry, running: &[Picture]) -> bool {
    let Some(primary) = running.iter().find_map(Picture::primary) else { return false };
    let Ok(login) = admin.login(Role::Server) else { return false };
    let Ok(replies) = inquiry.ask(primary.node, &Pipeline::of([["ACL", "LIST"]])) else { return false };

    set_up::compare(&replies[0], Role::Server, &set_up::hash(&login.password)) == Passwords::Other
}

/// The silent servers whose answer could change a file. `is_incomplete` says whether a machine's folder lacks files.
pub(crate) fn awaited(
    file: &GroupFile,
    topology: &Topology,
    named: &[Machine],
    is_incomplete: impl Fn(&Machine) -> bool,
) -> Vec<Address> {
    let quorums = quorums_in(file, topology);
    let running: Vec<Picture> = quorums.iter().filter(|group| group.id().is_some()).cloned().collect();
    if running.is_empty() {
        return topology.silent();
    }

    let mut incomplete: Vec<Machine> = plan(file, &running, named).into_iter().map(|(machine, _)| machine).collect();
    incomplete.retain(is_incomplete);

    let mut needed = Vec::new();
    let mut known: Vec<Address> = named.iter().map(address_of).collect();
    for group in &quorums {
        // Only a machine's own server knows its zone and its site.
        needed.extend(incomplete.iter().filter_map(|machine| server_of(group, machine)));

        // Any majority has the list of machines, but only the primary vouches for the password of a new folder.
        let machines = group.machines();
        let answering = machines.iter().filter(|address| group.is_running(address)).count();
        let can_do_without_primary = 2 * answering > machines.len() && incomplete.is_empty();
        if group.primary().is_none() && !can_do_without_primary {
            needed.extend(machines.iter().cloned());
        }

        known.extend(machines);
        known.extend_from_slice(group.removed());
    }

    // Any other server may be a machine that the admin folder lacks.
    let known = topology.silent_among(&known);
    needed.extend(topology.silent().into_iter().filter(|address| !known.contains(address)));
    topology.silent_among(&needed)
}

/// The address of a machine's server in this group or shard.
fn server_of(group: &Picture, machine: &Machine) -> Option<Address> {
    let server = group.shard().map_or(Some(machine.clone()), |shard| shard.server_on(machine))?;
    Some(address_of(&server))
}

/// The machines that get a certificate, each with its place if that is known. The admin folder does not record
/// zones and sites, so only a running server can tell its own.
pub(crate) fn plan(file: &GroupFile, running: &[Picture], named: &[Machine]) -> Vec<(Machine, Option<Place>)> {
    let mut machines = match running {
        [group] if !file.has_shards() => updates::present_machines(&file.machines, group, &[]),
        _ => file.machines.clone(),
    };
    machines.extend(named.iter().filter(|machine| !machines.contains(machine)).cloned().collect::<Vec<_>>());
    machines.iter().map(|machine| (machine.clone(), place_of(machine, running))).collect()
}

/// The place that the running servers of a machine report.
pub(crate) fn place_of(machine: &Machine, running: &[Picture]) -> Option<Place> {
    let mut found: Option<Place> = None;
    for group in running {
        let Some(address) = server_of(group, machine) else { continue };
        let Some(server) = group.server(&address) else { continue };
        if !group.is_running(&address) {
            continue;
        }

        let site = Site { name: server.site_or_default().to_owned(), is_standby: group.is_standby(&address) };
        let place =
            found.get_or_insert(Place { zone: server.zone.clone(), site: Some(site), preferred_by: Vec::new() });

        // A primary does not report its priority, and is the preferred server if no other is.
        let is_preferred =
            |server: &Server| server.replication.priority.is_some_and(|own| (1..USUAL_PRIORITY).contains(&own));
        if is_preferred(server)
            || group.is_primary(&address) && !group.members().any(|member| is_preferred(member.server))
        {
            place.preferred_by.extend(group.shard());
        }
    }
    found
}

/// Keeps the present load balancer's name in the certificates, if the kit has another. Returns the file for that.
fn keep_former_address(admin: &AdminFolder, kit: &mut Kit) -> Option<Entry> {
    let old: Machine = admin.file().address.as_ref()?.parse().ok()?;
    let new: Machine = kit.group.address.as_ref()?.parse().ok()?;
    if old.host() == new.host() {
        return None;
    }

    kit.former_addresses.retain(|former| ![old.host(), new.host()].contains(&former.host()));
    kit.former_addresses.push(old);
    let lines: String = kit.former_addresses.iter().map(|former| format!("{former}\n")).collect();
    Some(Entry::public(FORMER_ADDRESSES, lines))
}

/// Gives the operator, the archiver and the proxies a new `ca.crt`.
fn pass_roots_on(admin: &AdminFolder, roots: &Entry) -> Result<(), Error> {
    let mut holders: Vec<PathBuf> = app_folder::all(admin)?.into_iter().map(|(_, folder)| folder).collect();
    holders.extend([folders::root_of(admin).join(ARCHIVER), admin.path().to_owned()]);
    holders.iter().filter(|folder| folder.exists()).try_for_each(|folder| roots.write_into(folder))
}

/// Writes the certificates of a group with TLS, or the requests for them, and says what the operator has to copy.
fn certify(
    admin: &AdminFolder,
    kit: &mut Kit,
    placed: &[(Machine, Option<Place>)],
    is_issuer_new: bool,
    days: u32,
) -> Result<(), Error> {
    let Some(issuer) = &mut kit.issuer else { return Ok(()) };
    // A machine's certificate is worthless after the authority's has expired.
    let old_expiry = issuer.outlast(days)?;
    let former_addresses = keep_former_address(admin, kit);
    let changes = kit.changes(placed, days, Refresh::Certificates)?;
    let issuer = kit.issuer.as_ref().expect("the group has TLS");

    if changes.is_complete() {
        former_addresses.iter().try_for_each(|file| file.write_into(admin.path()))?;
        if is_issuer_new {
            adopt(admin, issuer)?;
        }
    }
    if !changes.rekeyed.is_empty() {
        say(format_args!(
            "The key of {} was not here, so copy the new {KEY} with the certificate.",
            list(&changes.rekeyed)
        ));
    }
    kit.keys.file().iter().try_for_each(|file| file.write_into(admin.path()))?;
    changes.write()?;
    if !changes.retyped.is_empty() {
        say(format_args!(
            "Replaced the key of {}, so copy the new {KEY} with the certificate.",
            list(&changes.retyped)
        ));
    }

    let machines = list(placed.iter().map(|(machine, _)| machine));
    if issuer.has_key() {
        let days = super::valid_days(issuer, days);
        say(format_args!("Wrote certificates for {machines}, valid for {}.", count(days as usize, "day")));
    } else {
        say(format_args!("Checked and installed the certificates of {machines}."));
        // The run that wrote the requests may have made new keys, and that can be days ago.
        say(format_args!("Each machine needs the {KEY} of its directory here, so copy that too if it is new."));
    }
    say(format_args!(
        "Copy {} to each machine. The servers load it within a minute, without a restart.",
        kit.root.join("HOST").join(CERTIFICATE).display()
    ));

    if let Some(expiry) = old_expiry {
        pass_roots_on(admin, &issuer.roots_file()?)?;
        say(format_args!(
            "The CA's certificate ends on {expiry}, so it was renewed too. \
             By then, give the new {AUTHORITY} to the machines, the proxies, the applications, the archiver and Prometheus."
        ));
    }
    mention_former_addresses(admin, kit);
    Ok(())
}

/// Records the CA of `--ca` in the admin folder.
fn adopt(admin: &AdminFolder, issuer: &Issuer) -> Result<(), Error> {
    let Some(roots) = issuer.replace_in(admin.path())? else { return Ok(()) };
    pass_roots_on(admin, &roots)?;

    say(format_args!(
        "The root CA is new. Before you copy any {CERTIFICATE}, give {}, which has both roots, to the machines, \
         the proxies, the applications, the archiver, the load balancer and Prometheus. docs/reference/groups.md has the steps.",
        admin.path().join(AUTHORITY).display()
    ));
    Ok(())
}

/// Says which old names the certificates keep.
fn mention_former_addresses(admin: &AdminFolder, kit: &Kit) {
    if !kit.former_addresses.is_empty() {
        say(format_args!(
            "The certificates still name {}. When no application connects there any more, delete that from {}.",
            list(kit.former_addresses.iter().map(Machine::host)),
            admin.path().join(FORMER_ADDRESSES).display()
        ));
    }
}

/// Brings the applications' folders up to date with the port and the passwords. Returns whether a file has changed.
fn update_app_folder(admin: &AdminFolder, proxy_port: Option<ProxyPort>) -> Result<bool, Error> {
    if let Some(port) = proxy_port {
        app_folder::check_port(admin, port)?;
        app_folder::record_port(admin, port)?;
        say(format_args!("The proxies get the port {port}. Restart each with its application, from a new copy."));
    }

    let notes = app_folder::supply(admin, admin.file())?;
    for note in &notes {
        say(note);
    }
    Ok(!notes.is_empty() || proxy_port.is_some())
}

/// Renews the certificates. An `issuer` replaces the group's CA, and a `key_type` the keys of other types.
pub(super) fn run(
    name: Option<&str>,
    named: &[Machine],
    Entrances { address, proxy_port }: Entrances,
    issuer: Option<Issuer>,
    key_type: Option<KeyType>,
    days: u32,
    patience: Duration,
) -> Result<(), Error> {
    let mut admin = find(name)?;
    let is_issuer_new = issuer.is_some();
    folders::check_writable(&admin)?;
    let needs_tls = is_issuer_new || key_type.is_some();
    if !admin.file().has_tls && (address.is_none() || needs_tls) {
        if !needs_tls {
            let _lock = files::lock(admin.path());
            if update_app_folder(&admin, proxy_port)? {
                return Ok(());
            }
        }
        return Err(Error::NothingToRenew(admin.name().to_owned()));
    }
    if !is_issuer_new {
        // An unusable secret must stop the command before the list of machines changes.
        Kit::read(&admin, None)?;
    }

    let Answers { running, in_cluster } = ask_group(&mut admin, named, patience)?;
    let mut notes = Notes::default();
    for group in &running {
        notes.add(updates::record_machines(&admin, group, &[])?);
    }
    notes.print();
    if running.is_empty() && may_be_founded(&admin) && admin.file().has_tls {
        warn(format_args!(
            "no server of the group answers, so the list of machines in this directory is unchecked. \
             If the group has further ones: rekindle init {} HOST… --renew",
            admin.name()
        ));
    }
    if !may_be_founded(&admin) && admin.file().has_tls {
        say(format_args!(
            "This directory is from before the founding, so no server was asked. \
             If the group runs and has further machines: rekindle init {} HOST… --renew",
            admin.name()
        ));
    }

    let _lock = files::lock(admin.path());
    let admin = AdminFolder::open(admin.path())?;
    let mut kit = Kit::read(&admin, issuer)?;
    kit.group.address = address.clone().or(kit.group.address);
    kit.keys = key_type.map_or(kit.keys, Keys::Demanded);
    // This comes first, since a run that writes requests ends with them.
    update_app_folder(&admin, proxy_port)?;

    let mut placed = plan(admin.file(), &running, named);
    if has_no_places(&admin) {
        for (machine, place) in &mut placed {
            *place = Some(Place { preferred_by: shards::preferring(admin.file(), machine), ..Place::default() });
        }
    }
    certify(&admin, &mut kit, &placed, is_issuer_new, days)?;
    if let Some(note) = folders::supply_rules(&admin)? {
        say(&note);
    }

    if let Some(address) = &address {
        updates::record_address(&admin, &kit.group, address)?;
        say(format_args!(
            "Applications connect through {address}. Their URL is in {} once the group is founded.",
            admin.path().join(APP_URL).display()
        ));
        say(super::how_to_balance(admin.path(), &kit.group));
    }

    // A shard that the admin folder lacks is in no plan while none of its servers answers.
    let mut left_out = in_cluster;
    left_out.retain(|server| !placed.iter().any(|(machine, _)| may_run_on(server, machine)));
    if admin.file().has_tls && !left_out.is_empty() {
        return Err(Error::LeftOut { name: admin.name().to_owned(), servers: left_out });
    }

    let mut unplaced: Vec<Machine> = placed.into_iter().map(|(machine, _)| machine).collect();
    unplaced.retain(|machine| lacks_server_file(&admin, machine));
    if admin.file().has_tls && !unplaced.is_empty() {
        return Err(Error::UnknownPlaces(unplaced));
    }
    Ok(())
}
