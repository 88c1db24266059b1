//! How the folders of a group follow a change of its machines or shards.
//!
//! The operator may have edited these files, so an update replaces single lines.

use super::files::{self, Entry};
use super::folders::{
    APP_URL, ARCHIVER, PROMETHEUS, SERVER_FILE, ServerFile, app_address, for_applications, name_of, root_of,
    scrape_targets, write_app_url,
};
use super::kit::{Kit, Place, Refresh};
use super::shards::PREFERRED_PRIORITY;
use super::{DAYS, Error, app_folder, balancer};
use crate::wording::list;
use base::config_file::{Line, Text};
use base::machine::Machine;
use base::machine::files::{CERTIFICATE, KEY};
use base::shard::ShardNumber;
use client::AdminFolder;
use client::admin_folder::{GROUP_FILE, GroupFile, address_of, as_word};
use client::group::{Picture, with_running_shards};
use client::uri::Target;
use std::path::Path;

/// Replaces the lines of a file for which `change` gives a new text. Returns whether there is such a line. A missing file stays missing.
fn change_lines(folder: &Path, name: &str, change: impl Fn(Line) -> Option<String>) -> Result<bool, Error> {
    let Some(bytes) = files::read(&folder.join(name))? else { return Ok(false) };
    let text = Text::new(&bytes);
    let changed =
        text.with_lines(text.lines().map(|line| change(line).map_or(line.bytes.to_vec(), String::into_bytes)));
    if changed != bytes {
        let write = if name == PROMETHEUS { Entry::write_through_link } else { Entry::write_into };
        write(&Entry::public(name, changed), folder)?;
    }
    Ok(text.lines().any(|line| change(line).is_some()))
}

/// Replaces or adds the line with this keyword in a file that exists.
fn set_line(folder: &Path, name: &str, keyword: &str, value: &str) -> Result<(), Error> {
    let new = format!("{keyword} {}", as_word(value));
    if !change_lines(folder, name, |line| (line.keyword(0) == keyword.as_bytes()).then(|| new.clone()))? {
        let path = folder.join(name);
        let bytes = files::read(&path)?.ok_or(Error::Missing(path))?;
        let text = Text::new(&bytes);
        let longer = text.with_lines(text.lines().map(|line| line.bytes).chain([new.as_bytes()]));
        Entry::public(name, longer).write_into(folder)?;
    }
    Ok(())
}

/// Records that the group with this ID has its users, and writes the application's URL.
pub fn record_founding(admin: &AdminFolder, id: &str) -> Result<(), Error> {
    let _lock = files::lock(admin.path());
    write_app_url(admin, admin.file())?;
    app_folder::refresh(admin, admin.file())?;
    set_line(admin.path(), GROUP_FILE, "founded", id)
}

/// Records a new load balancer.
pub(super) fn record_address(admin: &AdminFolder, group: &GroupFile, address: &str) -> Result<(), Error> {
    if admin.path().join(APP_URL).exists() {
        write_app_url(admin, group)?;
    }
    app_folder::refresh(admin, group)?;
    balancer::record_address(admin.path(), group, &app_address(admin.file()), &app_address(group))?;
    set_line(admin.path(), GROUP_FILE, "address", address)
}

/// Writes the folders of machines that get new servers in `group`. A new folder appears complete, because its server may start at once.
/// The `former` machines among them have been removed, and may have left with their keys.
pub fn prepare(
    admin: &AdminFolder,
    group: &GroupFile,
    new: &[(Machine, Place)],
    former: &[&Machine],
) -> Result<(), Error> {
    let _lock = files::lock(admin.path());
    let mut kit = Kit::read(admin, None)?;
    kit.group = group.clone();
    let folder_of = |machine: &Machine| kit.root.join(name_of(machine));
    let prepared_earlier: Vec<_> = new.iter().filter(|(machine, _)| folder_of(machine).exists()).collect();

    for folder in former.iter().map(|machine| folder_of(machine)) {
        if !kit.needs_requests() {
            files::remove(&folder.join(KEY))?;
        } else if folder.join(CERTIFICATE).exists() {
            // The operator may have just paid for this one, so it is not deleted.
            return Err(Error::UsedKey(folder));
        }
    }

    let placed: Vec<_> = new.iter().map(|(machine, place)| (machine.clone(), Some(place.clone()))).collect();
    kit.changes(&placed, DAYS, Refresh::CertificatesAndSecrets)?.write()?;
    for (machine, place) in prepared_earlier {
        let folder = folder_of(machine);
        for file in ServerFile::all_of(group, machine) {
            set_group_line(&folder, &file)?;
            // The earlier command may have named another site.
            let site = place.site.as_ref().map_or(base::site::DEFAULT, |site| &site.name);
            change_lines(&folder, &file.name, |line| (line.keyword(0) == b"site").then(|| format!("site {site}")))?;
            for (keyword, value) in place.options() {
                set_line(&folder, &file.name, keyword, value)?;
            }
        }
    }
    Ok(())
}

fn set_group_line(folder: &Path, file: &ServerFile) -> Result<(), Error> {
    change_lines(folder, &file.name, |line| (line.keyword(0) == b"group").then(|| file.group_line.clone())).map(drop)
}

/// The folder's list of machines as it should be: without those that the group has removed, and with the `new` ones and all others that
/// the group has.
pub(super) fn present_machines(listed: &[Machine], running: &Picture, new: &[Machine]) -> Vec<Machine> {
    let unlisted = running.unlisted().into_iter().filter_map(|address| Machine::new(&address.host, address.port).ok());
    let mut machines: Vec<Machine> = Vec::new();
    for machine in listed.iter().chain(new).cloned().chain(unlisted) {
        let address = running.announced(&address_of(&machine));
        if !running.is_removed(&address) && !machines.iter().any(|own| running.announced(&address_of(own)) == address) {
            machines.push(machine);
        }
    }
    machines
}

/// Makes the list of machines in all files that of a running group or shard, to which the `new` servers have been
/// added. Returns what the operator has to pass on, as sentences.
pub fn record_machines(admin: &AdminFolder, running: &Picture, new: &[Machine]) -> Result<Vec<String>, Error> {
    let is_standby = |server: &Machine| running.is_standby(&address_of(server));
    update(admin, is_standby, |group| {
        let Some(number) = running.shard() else {
            group.machines = present_machines(&group.machines, running, new);
            return Ok(());
        };

        *group = with_running_shards(group, running.topology());
        if let Some(line) = group.shard(number) {
            let servers = present_machines(&line.servers(), running, new);
            group.set_shard(
                line.with_machines(servers.iter().filter_map(|server| number.machine_of(server)).collect())?,
            );
        }
        Ok(())
    })
}

/// Records a change of the shards in all files. Returns what the operator has to pass on, as sentences.
pub fn record_shards(admin: &AdminFolder, change: impl FnOnce(&mut GroupFile)) -> Result<Vec<String>, Error> {
    let change = |group: &mut GroupFile| {
        change(group);
        Ok(())
    };
    update(admin, |_| false, change)
}

fn update(
    admin: &AdminFolder,
    is_standby: impl Fn(&Machine) -> bool,
    change: impl FnOnce(&mut GroupFile) -> Result<(), Error>,
) -> Result<Vec<String>, Error> {
    let _lock = files::lock(admin.path());
    // Another command may have changed the file while this one waited.
    let admin = &AdminFolder::open(admin.path())?;
    let old = admin.file();
    let mut group = old.clone();
    change(&mut group)?;
    if group == *old || group.machines.is_empty() {
        return Ok(Vec::new());
    }

    let mut notes = Vec::new();
    if group.has_shards() != old.has_shards() {
        notes.extend(replace_balancer(admin, &group)?);
        notes.extend(if group.has_shards() {
            app_folder::withdraw(admin, &group)?
        } else {
            app_folder::supply(admin, &group)?
        });
        for machine in &group.removed {
            retire(admin, machine, ShardNumber::FIRST)?;
        }
    }
    if group.servers() != old.servers() {
        let standbys: Vec<Machine> = group.servers().into_iter().filter(is_standby).collect();
        notes.extend(record_servers(admin, &group, &standbys)?);
    }

    if names_former_server(admin, &group) {
        write_app_url(admin, &group)?;
        let path = admin.path().join(APP_URL);
        let change = if group.has_shards() == old.has_shards() {
            format!("named a removed machine, and now names {}", group.servers()[0])
        } else {
            format!("now has the port {}", app_address(&group).port)
        };
        notes.push(format!("{} {change}. Give your applications the new URL.", path.display()));
    }

    set_members(&root_of(admin).join(ARCHIVER), &group)?;
    // This file comes last, so a command that is repeated after an interruption updates the others again.
    set_members(admin.path(), &group)?;
    Ok(notes)
}

/// Updates the files that list servers, other than `group.conf`.
fn record_servers(admin: &AdminFolder, group: &GroupFile, standbys: &[Machine]) -> Result<Vec<String>, Error> {
    let root = root_of(admin);
    let old = admin.file();
    for machine in &group.machines {
        for file in ServerFile::all_of(group, machine) {
            set_group_line(&root.join(name_of(machine)), &file)?;
        }
    }

    for machine in &old.machines {
        for shard in old.shards_on(machine) {
            if group.has_shards() && !group.shards_on(machine).contains(&shard) {
                retire(admin, machine, shard)?;
            }
        }
    }

    change_lines(admin.path(), PROMETHEUS, |line| {
        let (indent, rest) = str::from_utf8(line.bytes).ok()?.split_once("- targets: [")?;
        rest.contains(']').then(|| format!("{indent}- targets: {}", scrape_targets(group)))
    })?;

    let mut copies = Vec::new();
    if group.shards.len() == old.shards.len() {
        copies.push(format!("each machine's {}", if group.has_shards() { ".conf files" } else { SERVER_FILE }));
    }
    copies.extend(app_folder::record_machines(admin, group)?.iter().map(|path| path.display().to_string()));
    copies.push(admin.path().join(PROMETHEUS).display().to_string());
    copies.extend(group.archive.as_ref().map(|_| root.join(ARCHIVER).join(GROUP_FILE).display().to_string()));
    let mut notes = vec![format!(
        "The list of machines has changed in {}. Update their copies; no server needs a restart.",
        list(copies)
    )];

    if balancer::record_machines(admin.path(), &old.servers(), group, standbys)? {
        let path = admin.path().join(balancer::FILE);
        notes.push(format!("{} has changed too. Update its copy, and reload HAProxy.", path.display()));
    }
    Ok(notes)
}

/// A new copy of a machine's folder must not bring back the file of a server that has left.
fn retire(admin: &AdminFolder, machine: &Machine, shard: ShardNumber) -> Result<(), Error> {
    let folder = root_of(admin).join(name_of(machine));
    if folder.join(shard.file()).exists() { files::set_aside(&folder, &shard.file()) } else { Ok(()) }
}

/// Shards need other ports and another check, so a conversion writes the whole file again.
fn replace_balancer(admin: &AdminFolder, group: &GroupFile) -> Result<Option<String>, Error> {
    if group.address.is_none() {
        return Ok(None);
    }

    // The load balancer has kept the port of a first machine that may have left since.
    let mut address = app_address(admin.file());
    if let Some(url) = app_url(admin).filter(|url| url.host == address.host) {
        address.port = url.port;
    }

    let file = balancer::file(group, &address);
    if file.exists_in(admin.path()) {
        files::set_aside(admin.path(), balancer::FILE)?;
    }
    file.write_into(admin.path())?;
    Ok(Some(format!(
        "{} is new, and the earlier one is beside it. Carry your own lines over, update its copy, and reload HAProxy.",
        admin.path().join(balancer::FILE).display()
    )))
}

/// Replaces the lines `group`, `shard` and `removed` of a `group.conf` in one step, since they must agree.
fn set_members(folder: &Path, group: &GroupFile) -> Result<(), Error> {
    let Some(bytes) = files::read(&folder.join(GROUP_FILE))? else { return Ok(()) };
    let text = Text::new(&bytes);

    let mut lines = Vec::new();
    for line in text.lines() {
        match &line.keyword(0)[..] {
            b"group" => {
                lines.push(group.group_line().into_bytes());
                lines.extend(group.shard_lines().into_iter().map(String::into_bytes));
            }
            b"shard" | b"removed" => {}
            _ => lines.push(line.bytes.to_vec()),
        }
    }
    Entry::public(GROUP_FILE, text.with_lines(lines)).write_into(folder)
}

fn app_url(admin: &AdminFolder) -> Option<Target> {
    let mut target = Target::default();
    target.apply_uri(&admin.secret(APP_URL).ok()?).ok()?;
    Some(target)
}

/// Whether the application's URL names a port that the admin folder's group still has, and `group` does not.
fn names_former_server(admin: &AdminFolder, group: &GroupFile) -> bool {
    let Some(url) = app_url(admin) else { return false };
    let has_it =
        |group: &GroupFile| group.servers().iter().any(|server| for_applications(group, server) == url.address());
    has_it(admin.file()) && !has_it(group)
}

/// Whether a machine has been removed from a group with shards: its folder is here, without any server's file.
pub fn has_left(admin: &AdminFolder, machine: &Machine) -> bool {
    let folder = root_of(admin).join(name_of(machine));
    let has_server = ShardNumber::all().any(|shard| folder.join(shard.file()).exists());
    admin.file().has_shards() && folder.exists() && !has_server && !admin.file().machines.contains(machine)
}

/// Has a shard prefer a machine for its primary, in the copy of that server's file that is here, if there is one.
pub fn record_preference(admin: &AdminFolder, shard: ShardNumber, machine: &Machine) -> Result<(), Error> {
    let folder = root_of(admin).join(name_of(machine));
    if !folder.join(shard.file()).exists() {
        return Ok(());
    }
    set_line(&folder, &shard.file(), "replica-priority", &PREFERRED_PRIORITY.to_string())
}

/// Gives the copies of these machines' `rekindle.conf` that are here the option `group-shard`, or takes it away. Each
/// file changes in one step, since its server may be reading it.
pub fn record_mode(
    admin: &AdminFolder,
    machines: &[Machine],
    shard: Option<ShardNumber>,
    preferred: Option<&Machine>,
) -> Result<(), Error> {
    let preference = format!("replica-priority {PREFERRED_PRIORITY}").into_bytes();
    for machine in machines {
        let folder = root_of(admin).join(name_of(machine));
        let Some(bytes) = files::read(&folder.join(SERVER_FILE))? else { continue };
        let text = Text::new(&bytes);
        let is_option = |line: &Line| line.keyword(0) == b"group-shard";
        if text.lines().any(|line| is_option(&line)) == shard.is_some() {
            continue;
        }

        let mut lines: Vec<Vec<u8>> =
            text.lines().filter(|line| !is_option(line)).map(|line| line.bytes.to_vec()).collect();
        match shard {
            Some(shard) => lines.push(format!("group-shard {shard}").into_bytes()),
            None => lines.retain(|line| *line != preference),
        }
        if preferred == Some(machine) {
            lines.push(preference.clone());
        }
        Entry::public(SERVER_FILE, text.with_lines(lines)).write_into(&folder)?;
    }
    Ok(())
}
