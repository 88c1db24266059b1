//! `rekindle init --renew`: new certificates for the machines' existing keys, so that one file changes on each machine.

use super::files::{self, Entry};
use super::folders::{self, ADMIN, APP_URL, ARCHIVER, SERVER_FILE};
use super::kit::{Kit, Place, Refresh, Site};
use super::{Error, certificates};
use crate::set_up;
use crate::wording::{count, list, say, warn};
use base::machine::Machine;
use base::machine::files::{AUTHORITY, CERTIFICATE, KEY, SERVER_PASSWORD};
use base::rights::Role;
use client::AdminFolder;
use client::admin_folder::{FORMER_ADDRESSES, GroupFile, address_of};
use client::group::{Named, Picture, Tracker};
use client::health::SetUp;
use client::topology::{Discovery, Sessions};
use std::path::Path;
use std::time::Duration;

/// How long one server may take to answer.
const ANSWER_TIME: Duration = Duration::from_secs(2);

/// The admin folder of the named group: the one below the present folder, or else the one in `REKINDLE_GROUP`.
fn find(name: Option<&str>) -> Result<AdminFolder, Error> {
    let here = name.map(|name| Path::new(name).join(ADMIN));
    if let Some(path) = here.as_ref().filter(|path| path.exists()) {
        return Ok(AdminFolder::open(path)?);
    }
    let admin = AdminFolder::from_env()?.filter(|admin| name.is_none_or(|name| name == admin.name()));
    admin.ok_or(Error::NoGroup(here))
}

/// The running group, if a server of it answers. It does not when its certificates have expired, and `--renew` has to work then.
fn ask_group(admin: &AdminFolder, named: &[Machine]) -> Option<(Picture<'static>, SetUp)> {
    admin.file().founded.as_ref()?;
    let discovery = Discovery {
        first: admin.machines()[0].clone(),
        machines: admin.file().machines.iter().chain(named).map(address_of).collect(),
        tls: admin.tls(),
        login: admin.login(Role::Admin).ok(),
        sentinel_login: None,
        name: None,
        timeout: ANSWER_TIME,
        sessions: Sessions::default(),
    };
    let group = Tracker::new(Named::Folder(admin.file().clone())).picture(discovery.revisit(&[], None)).ok()?;
    let set_up = set_up::read(Some(admin), &discovery, group.topology());
    group.id().is_some().then_some((group, set_up))
}

/// The machines that get a certificate, each with its place if that is known. The admin folder does not record zones and sites, so in a
/// group that has been founded only a running server can tell its own.
pub(crate) fn plan(file: &GroupFile, running: Option<&Picture>, named: &[Machine]) -> Vec<(Machine, Option<Place>)> {
    let mut machines =
        running.map_or(file.machines.clone(), |group| folders::present_machines(&file.machines, group, &[]));
    machines.extend(named.iter().filter(|machine| !machines.contains(machine)).cloned().collect::<Vec<_>>());
    let place = |machine: &Machine| {
        if file.founded.is_none() {
            return Some(Place::default());
        }
        let (group, address) = (running?, address_of(machine));
        let server = group.server(&address).filter(|_| group.is_running(&address))?;
        let site = Site { name: server.site_or_default().to_owned(), is_standby: group.is_standby(&address) };
        Some(Place { zone: server.zone.clone(), site: Some(site) })
    };
    machines.iter().map(|machine| (machine.clone(), place(machine))).collect()
}

/// Keeps the present load balancer's name in the certificates, if `new` has another. Returns the sentence that says which names they keep.
fn keep_former_address(admin: &AdminFolder, kit: &mut Kit, new: Option<&str>) -> Result<Option<String>, Error> {
    let parse = |address: Option<&str>| address.and_then(|address| address.parse::<Machine>().ok());
    if let (Some(old), Some(new)) = (parse(admin.file().address.as_deref()), parse(new))
        && old.host() != new.host()
    {
        kit.former_addresses.retain(|former| ![old.host(), new.host()].contains(&former.host()));
        kit.former_addresses.push(old);
        let lines: String = kit.former_addresses.iter().map(|former| format!("{former}\n")).collect();
        Entry::public(FORMER_ADDRESSES, lines).write_into(admin.path())?;
    }
    Ok((!kit.former_addresses.is_empty()).then(|| {
        format!(
            "The certificates still name {}. When no application connects there any more, delete that from {}.",
            list(kit.former_addresses.iter().map(Machine::host)),
            admin.path().join(FORMER_ADDRESSES).display()
        )
    }))
}

pub fn run(name: Option<&str>, named: &[Machine], address: Option<String>, days: u32) -> Result<(), Error> {
    let admin = find(name)?;
    folders::check_writable(&admin)?;
    if !Kit::read(&admin)?.group.has_tls && address.is_none() {
        return Err(Error::NothingToRenew(admin.name().to_owned()));
    }
    let (running, set_up) = ask_group(&admin, named).unzip();
    let lacks_password = |(machine, _): &(Machine, _)| {
        !folders::root_of(&admin).join(folders::name_of(machine)).join(SERVER_PASSWORD).exists()
    };
    let is_withdrawn = set_up.is_some_and(|set_up| set_up.locked_out.contains(&Role::Server));
    if is_withdrawn && plan(admin.file(), running.as_ref(), named).iter().any(lacks_password) {
        return Err(Error::OldServerPassword);
    }
    let mut notes = Vec::new();
    match &running {
        Some(group) => notes.extend(folders::record_machines(&admin, group, &[])?),
        None if admin.file().founded.is_some() && admin.file().has_tls => warn(format_args!(
            "no server of the group answers, so the list of machines in this directory is unchecked. \
             If the group has further ones: rekindle init {} HOST… --renew",
            admin.name()
        )),
        None => {}
    }
    let _lock = files::lock(admin.path());
    let admin = AdminFolder::open(admin.path())?;
    let (mut kit, root) = (Kit::read(&admin)?, folders::root_of(&admin));
    kit.group.address = address.clone().or(kit.group.address);
    if kit.group.has_tls {
        notes.extend(keep_former_address(&admin, &mut kit, address.as_deref())?);
    }
    if let Some(authority) = &mut kit.authority {
        // A machine's certificate is worthless after the authority's has expired.
        let old_expiry = (!certificates::lasts(&authority.certificate_pem()?, days)).then(|| authority.expiry());
        if old_expiry.is_some() {
            authority.extend(days)?;
        }
        let authority_file = Entry::public(AUTHORITY, authority.certificate_pem()?);
        let placed = plan(admin.file(), running.as_ref(), named);
        let rekeyed = kit.write(&placed, days, Refresh::Certificates)?;
        let machines: Vec<&Machine> = placed.iter().map(|(machine, _)| machine).collect();
        notes.push(format!("Wrote certificates for {}, valid for {}.", list(&machines), count(days as usize, "day")));
        notes.push(format!(
            "Copy {} to each machine. The servers load it within a minute, without a restart.",
            root.join("HOST").join(CERTIFICATE).display()
        ));
        if !rekeyed.is_empty() {
            notes.push(format!("The key of {} was not here, so copy the new {KEY} too.", list(&rekeyed)));
        }
        let lacks_file = |machine: &&Machine| !root.join(folders::name_of(machine)).join(SERVER_FILE).exists();
        if let unknown @ [_, ..] = &machines.into_iter().filter(lacks_file).collect::<Vec<_>>()[..] {
            notes.push(format!(
                "The zone and the site of {} are unknown, so no {SERVER_FILE} was written. Keep the one on the machine.",
                list(unknown)
            ));
        }
        if let Some(expiry) = old_expiry {
            let holders = [root.join(ARCHIVER), admin.path().to_owned()];
            holders.iter().filter(|folder| folder.exists()).try_for_each(|folder| authority_file.write_into(folder))?;
            notes.push(format!(
                "The CA's certificate ends on {expiry}, so it was renewed too. \
                 By then, give the new {AUTHORITY} to the machines, the applications, the archiver and Prometheus."
            ));
        }
    }
    if let Some(address) = &address {
        folders::record_address(&admin, &kit.group, address)?;
        notes.push(format!(
            "Applications connect through {address}. Their URL is in {} once the group is founded.",
            admin.path().join(APP_URL).display()
        ));
        notes.push(super::how_to_balance(admin.path(), &kit.group));
    }
    notes.iter().for_each(say);
    Ok(())
}
