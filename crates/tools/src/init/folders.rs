//! What the folders of a group contain, and how they follow a change of its machines.
//!
//! ```text
//!   shop/HOST/       rekindle.conf  ca.crt server.crt server.key  server.password admin.sha256 admin.token
//!   shop/archiver/   group.conf     ca.crt                        archiver.password
//!   shop/admin/      group.conf     ca.crt ca.key                 USER.password admin.token  app.url prometheus.yml haproxy.cfg
//! ```
//!
//! The operator may edit these files, so an update replaces single lines.

use super::Error;
use super::certificates::{self, Authority, Key};
use super::files::{self, Entry, Folder};
use super::zones::Zones;
use super::{DAYS, balancer, machines};
use crate::wording::list;
use base::config_file::{Line, Text};
use base::machine::files::{ADMIN_HASH, ADMIN_TOKEN, AUTHORITY, CERTIFICATE, KEY, SERVER_PASSWORD};
use base::machine::{DEFAULT_PORT, Machine};
use base::rights::Role;
use client::AdminFolder;
use client::admin_folder::{GROUP_FILE, GroupFile, as_word, password_file};
use client::listing::Address;
use client::uri::Target;
use sha2::{Digest, Sha256};
use std::path::{Path, PathBuf};

/// The operator's folder.
pub const ADMIN: &str = "admin";
/// The archiver's folder.
pub const ARCHIVER: &str = "archiver";
/// A server's configuration file.
pub const SERVER_FILE: &str = "rekindle.conf";
/// The file with the application's URL.
pub const APP_URL: &str = "app.url";
/// The users that the group shares. The servers' files have the others.
pub const SHARED_ROLES: [Role; 3] = [Role::App, Role::Archiver, Role::Monitor];
const AUTHORITY_KEY: &str = "ca.key";
const PROMETHEUS: &str = "prometheus.yml";
const ZONE: &str = "availability-zone";
const DATA_DIR: &str = "/var/lib/rekindle";
/// `rekindle group add` renews the certificate in an existing folder if it has fewer days left.
const DAYS_LEFT_MIN: u32 = 30;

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

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// A password's hash, as an ACL rule has it.
pub fn hash(password: &str) -> String {
    hex(&Sha256::digest(password))
}

fn new_secret() -> Result<String, Error> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(Error::NoRandomBytes)?;
    Ok(hex(&bytes))
}

fn secret_file(name: &str, secret: &str) -> Entry {
    Entry::secret(name, format!("{secret}\n"))
}

/// The site of machines that join a group.
#[derive(Clone, Debug)]
pub struct Site {
    pub name: String,
    /// Another site is the active one.
    pub is_standby: bool,
}

/// All that goes into the folders of a group's machines.
pub(super) struct Kit {
    pub group: GroupFile,
    /// `None` without TLS.
    pub authority: Option<Authority>,
    /// The zones and the site of the machines that get a folder.
    zones: Zones,
    site: Option<Site>,
    root: PathBuf,
    server_password: String,
    admin_password: String,
    admin_token: String,
}

impl Kit {
    /// Reads the secrets of an existing group.
    pub fn read(admin: &AdminFolder) -> Result<Self, Error> {
        let secret = |name: &str| admin.secret(name);
        Ok(Self {
            group: admin.file().clone(),
            authority: admin.file().has_tls.then(|| read_authority(admin)).transpose()?,
            zones: Zones::default(),
            site: None,
            root: root_of(admin),
            server_password: secret(SERVER_PASSWORD)?,
            admin_password: secret(&password_file(Role::Admin))?,
            admin_token: secret(ADMIN_TOKEN)?,
        })
    }

    /// The files of a machine's folder. If the folder has a key already, the certificate is for that key.
    fn files_of(&self, machine: &Machine, days: u32) -> Result<Vec<Entry>, Error> {
        let mut entries = vec![
            Entry::public(SERVER_FILE, self.server_file(machine)?),
            secret_file(SERVER_PASSWORD, &self.server_password),
            secret_file(ADMIN_HASH, &hash(&self.admin_password)),
            secret_file(ADMIN_TOKEN, &self.admin_token),
        ];
        let Some(authority) = &self.authority else { return Ok(entries) };
        let path = self.root.join(name_of(machine)).join(KEY);
        let key = match files::read(&path)? {
            Some(pem) => Key::from_pem(&pem).ok_or(Error::BadKey(path))?,
            None => Key::generate()?,
        };
        let address = self.group.address.as_deref().and_then(|address| address.parse::<Machine>().ok());
        let hosts: Vec<&str> = [machine].into_iter().chain(&address).map(Machine::host).collect();
        entries.extend([
            Entry::secret(KEY, key.to_pem()?),
            Entry::public(AUTHORITY, authority.certificate_pem()?),
            Entry::public(CERTIFICATE, authority.issue(&key, &hosts, days)?),
        ]);
        Ok(entries)
    }

    /// The options that say where a machine stands.
    fn location_of(&self, machine: &Machine) -> Vec<(&str, &str)> {
        let mut options = Vec::from_iter(self.zones.get(machine).map(|zone| (ZONE, zone)));
        if let Some(Site { name, is_standby }) = &self.site {
            // Earlier releases refuse the option, so the default is left out.
            if name != base::site::DEFAULT {
                options.push(("site", name));
            }
            // A standby's first full sync comes before the shared settings.
            if *is_standby {
                options.push(("repl-compression", "sites"));
            }
        }
        options
    }

    fn server_file(&self, machine: &Machine) -> Result<String, Error> {
        let (group, folder) = (&self.group, name_of(machine));
        let is_local = machines::is_loopback(machine);
        let shares_host =
            is_local || group.machines.iter().any(|other| other != machine && other.host() == machine.host());
        let dir = match (group.data_dir.as_deref(), shares_host) {
            (None, _) if is_local => files::absolute(&self.root.join(&folder).join("data"))?,
            (dir, true) => format!("{}/{folder}", dir.unwrap_or(DATA_DIR).trim_end_matches('/')),
            (dir, false) => dir.unwrap_or(DATA_DIR).to_owned(),
        };
        let mut text =
            format!("# Any option that you add here overrides what these lines switch on.\n{}\n", group.group_line());
        text += &format!("group-machine {machine}\ngroup-secrets .\n");
        if !group.has_tls {
            text += "group-tls no\n";
        }
        for (keyword, value) in self.location_of(machine) {
            text += &format!("{keyword} {}\n", as_word(value));
        }
        text += &format!("dir {}\n", as_word(&dir));
        if is_local {
            text += &format!("bind {}\n", machines::bound_host(machine));
        }
        Ok(text)
    }

    /// Writes the folders of these machines. An existing folder gets only the files that it lacks, and new certificates if its own has
    /// fewer than `days_left_min` days left. Returns the machines that have got a new key.
    pub fn write(&self, machines: &[Machine], days: u32, days_left_min: u32) -> Result<Vec<Machine>, Error> {
        let (mut new_folders, mut updates, mut rekeyed) = (Vec::new(), Vec::new(), Vec::new());
        for machine in machines {
            let (entries, folder) = (self.files_of(machine, days)?, self.root.join(name_of(machine)));
            let has_key = folder.join(KEY).exists();
            rekeyed.extend((!has_key).then(|| machine.clone()));
            if !folder.exists() {
                new_folders.push((name_of(machine), entries));
                continue;
            }
            files::check_writable(&folder)?;
            let certificate = files::read(&folder.join(CERTIFICATE))?;
            let is_good = has_key && certificate.is_some_and(|pem| certificates::lasts(&pem, days_left_min));
            let is_due = |entry: &Entry| {
                !entry.exists_in(&folder) || !is_good && [AUTHORITY, CERTIFICATE].contains(&entry.name())
            };
            updates.extend(entries.into_iter().filter(is_due).map(|entry| (folder.clone(), entry)));
        }
        if !new_folders.is_empty() {
            files::create_folders(&self.root, &new_folders)?;
        }
        updates.iter().try_for_each(|(folder, entry)| entry.write_into(folder))?;
        Ok(rekeyed)
    }
}

fn read_authority(admin: &AdminFolder) -> Result<Authority, Error> {
    let certificate = admin.read(AUTHORITY)?;
    let key = admin.read(AUTHORITY_KEY).map_err(Error::NoAuthorityKey)?;
    Authority::from_pem(&certificate, &key).map_err(|why| Error::BadAuthority(admin.path().to_owned(), why))
}

/// All folders of a new group, with new secrets. The admin folder is the last.
pub(super) fn of_new_group(group: &GroupFile, zones: Zones, root: &Path, days: u32) -> Result<Vec<Folder>, Error> {
    let kit = Kit {
        group: group.clone(),
        authority: group.has_tls.then(|| Authority::generate(&group.name, days)).transpose()?,
        zones,
        site: None,
        root: root.to_owned(),
        server_password: new_secret()?,
        admin_password: new_secret()?,
        admin_token: new_secret()?,
    };
    let mut folders = Vec::new();
    for machine in &group.machines {
        folders.push((name_of(machine), kit.files_of(machine, days)?));
    }
    let mut admin = vec![
        Entry::public(GROUP_FILE, group.to_string()),
        Entry::public(PROMETHEUS, prometheus(group)),
        secret_file(SERVER_PASSWORD, &kit.server_password),
        secret_file(&password_file(Role::Admin), &kit.admin_password),
        secret_file(ADMIN_TOKEN, &kit.admin_token),
    ];
    admin.extend(group.address.as_ref().map(|_| balancer::file(group, &app_address(group))));
    let of_archiver = GroupFile { address: None, data_dir: None, ..group.clone() };
    let mut archiver = vec![Entry::public(GROUP_FILE, of_archiver.to_string())];
    for role in SHARED_ROLES {
        let (name, password) = (password_file(role), new_secret()?);
        admin.push(secret_file(&name, &password));
        archiver.extend((role == Role::Archiver).then(|| secret_file(&name, &password)));
    }
    if let Some(authority) = &kit.authority {
        admin.push(Entry::secret(AUTHORITY_KEY, authority.key().to_pem()?));
        admin.push(Entry::public(AUTHORITY, authority.certificate_pem()?));
        archiver.push(Entry::public(AUTHORITY, authority.certificate_pem()?));
    }
    folders.extend(group.archive.as_ref().map(|_| (ARCHIVER.to_owned(), archiver)));
    folders.push((ADMIN.to_owned(), admin));
    Ok(folders)
}

fn prometheus(group: &GroupFile) -> String {
    let (name, beside) = (&group.name, if group.has_tls { "admin.token and ca.crt" } else { "admin.token" });
    let tls = if group.has_tls {
        format!("    scheme: https\n    tls_config: {{ca_file: {AUTHORITY}}}\n")
    } else {
        String::new()
    };
    format!(
        "# Prometheus needs {beside} beside this file. Use it as the configuration, or name it in scrape_config_files.\n\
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
pub fn prepare(
    admin: &AdminFolder,
    others: &[Machine],
    new: &[Machine],
    zones: &Zones,
    site: &Site,
) -> Result<(), Error> {
    let _lock = files::lock(admin.path());
    let mut kit = Kit { zones: zones.clone(), site: Some(site.clone()), ..Kit::read(admin)? };
    kit.group.machines = others.iter().chain(new).cloned().collect();
    let folder_of = |machine: &Machine| kit.root.join(name_of(machine));
    let prepared_earlier: Vec<&Machine> = new.iter().filter(|machine| folder_of(machine).exists()).collect();
    kit.write(new, DAYS, DAYS_LEFT_MIN)?;
    for machine in prepared_earlier {
        let folder = folder_of(machine);
        set_group_line(&folder, SERVER_FILE, &kit.group)?;
        // The earlier command may have named another site.
        change_lines(&folder, SERVER_FILE, |line| (line.keyword(0) == b"site").then(|| format!("site {}", site.name)))?;
        for (keyword, value) in kit.location_of(machine) {
            set_line(&folder, SERVER_FILE, keyword, value)?;
        }
    }
    Ok(())
}

fn set_group_line(folder: &Path, name: &str, group: &GroupFile) -> Result<(), Error> {
    change_lines(folder, name, |line| (line.keyword(0) == b"group").then(|| group.group_line())).map(drop)
}

/// Updates the list of machines in all files that have it. Returns what the operator has to pass on, as sentences.
/// `standbys` are the new machines outside the active site.
pub fn record_machines(
    admin: &AdminFolder,
    standbys: &[Machine],
    change: impl FnOnce(&mut Vec<Machine>),
) -> Result<Vec<String>, Error> {
    let _lock = files::lock(admin.path());
    // Another command may have changed the list while this one waited.
    let admin = &AdminFolder::open(admin.path())?;
    let (mut group, root) = (admin.file().clone(), root_of(admin));
    change(&mut group.machines);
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
    if balancer::record_machines(admin.path(), &admin.file().machines, &group.machines, standbys)? {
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

/// Whether the copy of a machine's certificate that is kept here has expired. A server does not start with such a certificate.
pub fn has_expired(admin: &AdminFolder, machine: &Machine) -> bool {
    let path = root_of(admin).join(name_of(machine)).join(CERTIFICATE);
    files::read(&path).ok().flatten().is_some_and(|pem| !certificates::lasts(&pem, 0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_version_of_a_server_s_file_has_its_zone_and_site() {
        let machines: Vec<Machine> = vec!["db4".parse().unwrap()];
        let kit = Kit {
            group: GroupFile::new("shop".into(), machines.clone()),
            authority: None,
            zones: Zones::of(&machines, &["east".into()]).unwrap(),
            site: Some(Site { name: "far".into(), is_standby: true }),
            root: PathBuf::new(),
            server_password: String::new(),
            admin_password: String::new(),
            admin_token: String::new(),
        };
        let text = kit.server_file(&machines[0]).unwrap();
        assert!(text.contains("\navailability-zone east\nsite far\nrepl-compression sites\n"), "{text}");
    }
}
