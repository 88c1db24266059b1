//! What the folders of a group contain, and how they follow a change of its machines.
//!
//! ```text
//!   shop/HOST/       rekindle.conf  ca.crt server.crt server.key  server.password admin.sha256 admin.token
//!   shop/archiver/   group.conf     ca.crt                        archiver.password
//!   shop/admin/      group.conf     ca.crt ca.key                 USER.password admin.token  app.url haproxy.cfg
//!                                                                 prometheus.yml rekindle-rules.yml
//! ```
//!
//! The operator may have edited these files, so an update replaces single lines. No tool writes a machine's `local.conf`.

use super::certificates;
use super::files::{self, Entry, Folder};
use super::issuer::Issuer;
use super::kit::{Kit, Place, Refresh};
use super::zones::Zones;
use super::{DAYS, Error, balancer};
use crate::set_up::{SHARED_ROLES, hex};
use crate::wording::list;
use base::config_file::{Line, Text};
use base::machine::files::{ADMIN_TOKEN, AUTHORITY, CERTIFICATE, KEY, SERVER_PASSWORD};
use base::machine::{DEFAULT_PORT, Machine};
use base::rights::Role;
use client::AdminFolder;
use client::admin_folder::{GROUP_FILE, GroupFile, address_of, as_word, password_file};
use client::group::Picture;
use client::listing::Address;
use client::uri::Target;
use std::path::{Path, PathBuf};

/// The operator's folder.
pub const ADMIN: &str = "admin";
/// The archiver's folder.
pub const ARCHIVER: &str = "archiver";
/// A server's configuration file.
pub const SERVER_FILE: &str = client::admin_folder::SERVER_FILE;
/// The file with the application's URL.
pub const APP_URL: &str = "app.url";
const PROMETHEUS: &str = "prometheus.yml";
const RULES: &str = "rekindle-rules.yml";

/// The name of a machine's folder.
pub fn name_of(machine: &Machine) -> String {
    // scp takes a colon for the end of a host name.
    let host = machine.host().replace(':', "_");
    if machine.port() == DEFAULT_PORT { host } else { format!("{host}-{}", machine.port()) }
}

/// The folder that has the machines' folders: the one above `admin`, or the admin folder itself if it has been renamed.
pub fn root_of(admin: &AdminFolder) -> PathBuf {
    let path = admin.path();
    let is_admin = |path: &Path| path.file_name().is_some_and(|name| name == ADMIN);
    match path.parent() {
        Some(parent) if is_admin(path) && !parent.as_os_str().is_empty() => parent.to_owned(),
        _ if path.canonicalize().is_ok_and(|path| is_admin(&path)) => path.join(".."),
        _ => path.to_owned(),
    }
}

fn new_secret() -> Result<String, Error> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(Error::NoRandomBytes)?;
    Ok(hex(&bytes))
}

pub(super) fn secret_file(name: &str, secret: &str) -> Entry {
    Entry::secret(name, format!("{secret}\n"))
}

/// All folders of a new group, with new secrets. The admin folder is the last.
pub(super) fn of_new_group(
    group: &GroupFile,
    zones: Zones,
    issuer: Option<Issuer>,
    root: &Path,
    days: u32,
) -> Result<Vec<Folder>, Error> {
    let kit = Kit {
        group: group.clone(),
        issuer,
        former_addresses: Vec::new(),
        root: root.to_owned(),
        server_password: new_secret()?,
        admin_password: new_secret()?,
        admin_token: new_secret()?,
    };
    let mut folders = Vec::new();
    for machine in &group.machines {
        let place = Place { zone: zones.get(machine).map(String::from), site: None };
        folders.push((name_of(machine), kit.files_of(machine, Some(&place), days, Refresh::Certificates)?));
    }
    let mut admin = vec![
        Entry::public(GROUP_FILE, group.to_string()),
        Entry::public(PROMETHEUS, prometheus(group)),
        rules(),
        secret_file(SERVER_PASSWORD, &kit.server_password),
        secret_file(&password_file(Role::Admin), &kit.admin_password),
        secret_file(ADMIN_TOKEN, &kit.admin_token),
    ];
    admin.extend(group.address.as_ref().map(|_| balancer::file(group, &app_address(group))));
    let of_archiver =
        GroupFile { address: None, data_dir: None, script_time_limit_ms: None, has_save_points: true, ..group.clone() };
    let mut archiver = vec![Entry::public(GROUP_FILE, of_archiver.to_string())];
    for role in SHARED_ROLES {
        let (name, password) = (password_file(role), new_secret()?);
        admin.push(secret_file(&name, &password));
        archiver.extend((role == Role::Archiver).then(|| secret_file(&name, &password)));
    }
    if let Some(issuer) = &kit.issuer {
        admin.extend(issuer.signing_files()?);
        admin.push(issuer.roots_file()?);
        archiver.push(issuer.roots_file()?);
    }
    folders.extend(group.archive.as_ref().map(|_| (ARCHIVER.to_owned(), archiver)));
    folders.push((ADMIN.to_owned(), admin));
    Ok(folders)
}

fn rules() -> Entry {
    Entry::public(RULES, include_str!("../../../../deploy/prometheus/rules.yml"))
}

/// Writes the alert rules into an admin folder that lacks them. Returns what the operator has to do with them.
pub(super) fn supply_rules(admin: &AdminFolder) -> Result<Option<String>, Error> {
    let rules = rules();
    if rules.exists_in(admin.path()) {
        return Ok(None);
    }

    rules.write_into(admin.path())?;
    Ok(Some(format!("Wrote {}. List it under rule_files of Prometheus.", admin.path().join(RULES).display())))
}

fn prometheus(group: &GroupFile) -> String {
    let name = &group.name;
    let beside = if group.has_tls { "admin.token, ca.crt" } else { "admin.token" };
    let tls = if group.has_tls {
        format!("    scheme: https\n    tls_config: {{ca_file: {AUTHORITY}}}\n")
    } else {
        String::new()
    };
    format!(
        "# Prometheus needs {beside} and {RULES} beside this file.\n\
         # Use it as the configuration, or copy its rule file and its job into yours.\n\
         rule_files: [{RULES}]\n\
         scrape_configs:\n  - job_name: rekindle-{name}\n{tls}    authorization: {{credentials_file: {ADMIN_TOKEN}}}\n    \
         static_configs:\n      - targets: {}\n        labels: {{group: \"{name}\"}}\n",
        scrape_targets(group)
    )
}

fn scrape_targets(group: &GroupFile) -> String {
    let target =
        |machine: &Machine| Address { host: machine.host().to_owned(), port: machine.admin_port() }.bracketed();
    format!("[\"{}\"]", group.machines.iter().map(target).collect::<Vec<_>>().join("\", \""))
}

/// Where applications connect: at the load balancer, or else at the first machine.
fn app_address(group: &GroupFile) -> Address {
    let first = &group.machines[0];
    let Some((text, balancer)) = group.address.as_ref().and_then(|text| Some((text, text.parse::<Machine>().ok()?)))
    else {
        return Address { host: first.host().to_owned(), port: first.app_port() };
    };
    let has_port = text.ends_with(&format!(":{}", balancer.port())) && *text != balancer.host();
    Address { host: balancer.host().to_owned(), port: if has_port { balancer.port() } else { first.app_port() } }
}

fn write_app_url(admin: &AdminFolder, group: &GroupFile) -> Result<(), Error> {
    let password = admin.login(Role::App)?.password;
    let escape =
        |byte: u8| if byte.is_ascii_alphanumeric() { char::from(byte).to_string() } else { format!("%{byte:02X}") };
    let (password, scheme): (String, _) =
        (password.bytes().map(escape).collect(), if group.has_tls { "rediss" } else { "redis" });
    let url = format!("{scheme}://{}:{password}@{}", Role::App.user(), app_address(group).bracketed());
    secret_file(APP_URL, &url).write_into(admin.path())
}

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

/// Checks, before a group is changed, that its admin folder can record the change.
pub fn check_writable(admin: &AdminFolder) -> Result<(), Error> {
    files::check_writable(admin.path())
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

/// Whether the copy of a machine's certificate that is kept here has expired.
pub fn has_expired(admin: &AdminFolder, machine: &Machine) -> bool {
    let path = root_of(admin).join(name_of(machine)).join(CERTIFICATE);
    files::read(&path).ok().flatten().is_some_and(|pem| !certificates::lasts(&pem, 0))
}
