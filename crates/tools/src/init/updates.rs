//! How the folders of a group follow a change of its machines.
//!
//! The operator may have edited these files, so an update replaces single lines.

use super::files::{self, Entry};
use super::folders::{
    APP_URL, ARCHIVER, PROMETHEUS, SERVER_FILE, app_address, name_of, root_of, scrape_targets, write_app_url,
};
use super::kit::{Kit, Place, Refresh};
use super::{DAYS, Error, balancer};
use crate::wording::list;
use base::config_file::{Line, Text};
use base::machine::Machine;
use base::machine::files::{CERTIFICATE, KEY};
use client::AdminFolder;
use client::admin_folder::{GROUP_FILE, GroupFile, address_of, as_word};
use client::group::Picture;
use client::uri::Target;
use std::path::Path;

/// Replaces the lines of a file for which `change` gives a new text. Returns whether there is such a line. A missing file stays missing.
fn change_lines(folder: &Path, name: &str, change: impl Fn(Line) -> Option<String>) -> Result<bool, Error> {
    let Some(bytes) = files::read(&folder.join(name))? else { return Ok(false) };
    let text = Text::new(&bytes);
    let changed =
        text.with_lines(text.lines().map(|line| change(line).map_or(line.bytes.to_vec(), String::into_bytes)));
    if changed != bytes {
        Entry::public(name, changed).write_into(folder)?;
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
    set_line(admin.path(), GROUP_FILE, "founded", id)
}

/// Records a new load balancer.
pub(super) fn record_address(admin: &AdminFolder, group: &GroupFile, address: &str) -> Result<(), Error> {
    if admin.path().join(APP_URL).exists() {
        write_app_url(admin, group)?;
    }
    balancer::record_address(admin.path(), group, &app_address(admin.file()), &app_address(group))?;
    set_line(admin.path(), GROUP_FILE, "address", address)
}

/// Writes the folders of machines that are to join the `others`. A new folder appears complete, because its server may start at once.
/// The `former` machines among them have been removed, and may have left with their keys.
pub fn prepare(
    admin: &AdminFolder,
    others: &[Machine],
    new: &[(Machine, Place)],
    former: &[&Machine],
) -> Result<(), Error> {
    let _lock = files::lock(admin.path());
    let mut kit = Kit::read(admin, None)?;
    kit.group.machines = others.iter().chain(new.iter().map(|(machine, _)| machine)).cloned().collect();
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
        set_group_line(&folder, SERVER_FILE, &kit.group)?;
        // The earlier command may have named another site.
        let site = place.site.as_ref().map_or(base::site::DEFAULT, |site| &site.name);
        change_lines(&folder, SERVER_FILE, |line| (line.keyword(0) == b"site").then(|| format!("site {site}")))?;
        for (keyword, value) in place.options() {
            set_line(&folder, SERVER_FILE, keyword, value)?;
        }
    }
    Ok(())
}

fn set_group_line(folder: &Path, name: &str, group: &GroupFile) -> Result<(), Error> {
    change_lines(folder, name, |line| (line.keyword(0) == b"group").then(|| group.group_line())).map(drop)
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

/// Makes the list of machines in all files that of the running group, to which the `new` ones have been added. Returns what the operator
/// has to pass on, as sentences.
pub fn record_machines(admin: &AdminFolder, running: &Picture, new: &[Machine]) -> Result<Vec<String>, Error> {
    let _lock = files::lock(admin.path());
    // Another command may have changed the list while this one waited.
    let admin = &AdminFolder::open(admin.path())?;
    let (mut group, root) = (admin.file().clone(), root_of(admin));
    group.machines = present_machines(&group.machines, running, new);
    if group.machines == admin.file().machines || group.machines.is_empty() {
        return Ok(Vec::new());
    }
    for machine in &group.machines {
        set_group_line(&root.join(name_of(machine)), SERVER_FILE, &group)?;
    }
    set_group_line(&root.join(ARCHIVER), GROUP_FILE, &group)?;
    change_lines(admin.path(), PROMETHEUS, |line| {
        let (indent, rest) = str::from_utf8(line.bytes).ok()?.split_once("- targets: [")?;
        rest.contains(']').then(|| format!("{indent}- targets: {}", scrape_targets(&group)))
    })?;
    let mut copies = vec![format!("each machine's {SERVER_FILE}"), admin.path().join(PROMETHEUS).display().to_string()];
    copies.extend(group.archive.as_ref().map(|_| root.join(ARCHIVER).join(GROUP_FILE).display().to_string()));
    let mut notes = vec![format!(
        "The list of machines has changed in {}. Update their copies; no server needs a restart.",
        list(copies)
    )];
    let standbys: Vec<Machine> =
        group.machines.iter().filter(|machine| running.is_standby(&address_of(machine))).cloned().collect();
    if balancer::record_machines(admin.path(), &admin.file().machines, &group.machines, &standbys)? {
        let path = admin.path().join(balancer::FILE);
        notes.push(format!("{} has changed too. Update its copy, and reload HAProxy.", path.display()));
    }
    if names_former_machine(admin, &group) {
        write_app_url(admin, &group)?;
        let path = admin.path().join(APP_URL);
        notes.push(format!(
            "{} named a removed machine, and now names {}. Give your applications the new URL.",
            path.display(),
            group.machines[0]
        ));
    }
    // This file comes last, so a command that is repeated after an interruption updates the others again.
    set_group_line(admin.path(), GROUP_FILE, &group)?;
    Ok(notes)
}

/// Whether the application's URL names a machine that the admin folder still lists, and `group` does not.
fn names_former_machine(admin: &AdminFolder, group: &GroupFile) -> bool {
    let mut target = Target::default();
    let has_url = admin.secret(APP_URL).is_ok_and(|url| target.apply_uri(&url).is_ok());
    let mut former = admin.file().machines.iter().filter(|machine| !group.machines.contains(machine));
    has_url && former.any(|machine| machine.host() == target.host && machine.app_port() == target.port)
}
