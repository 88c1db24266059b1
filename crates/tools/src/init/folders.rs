//! What the folders of a group contain. With shards, a machine also has `shard-N.conf` for each further shard.
//!
//! ```text
//!   shop/HOST/       rekindle.conf  ca.crt server.crt server.key  server.password admin.sha256 admin.token
//!   shop/app/        proxy.conf     ca.crt                        app.password url proxy.password
//!   shop/archiver/   group.conf     ca.crt                        archiver.password
//!   shop/admin/      group.conf     ca.crt ca.key                 USER.password admin.token  app.url haproxy.cfg
//!                                                                 prometheus.yml rekindle-rules.yml key-type proxy-port
//! ```
//!
//! `rekindle app` adds a folder like `shop/app` for each further application. No tool writes a machine's `local.conf`.

use super::app_folder;
use super::applications::Application;
use super::certificates;
use super::files::{self, Entry, Folder};
use super::issuer::Issuer;
use super::key_type::Keys;
use super::kit::{Kit, Place, Refresh};
use super::proxy_port::ProxyPort;
use super::zones::Zones;
use super::{Error, balancer, shards};
use crate::set_up::{SHARED_ROLES, hex};
use base::machine::files::{ADMIN_TOKEN, AUTHORITY, CERTIFICATE, SERVER_PASSWORD};
use base::machine::{DEFAULT_PORT, Machine};
use base::rights::Role;
use base::shard::ShardNumber;
use client::AdminFolder;
use client::admin_folder::{GROUP_FILE, GroupFile, group_line, password_file};
use client::listing::Address;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The operator's folder.
pub const ADMIN: &str = "admin";
/// The archiver's folder.
pub const ARCHIVER: &str = "archiver";
/// A server's configuration file.
pub const SERVER_FILE: &str = client::admin_folder::SERVER_FILE;
/// The file with the application's URL.
pub const APP_URL: &str = "app.url";
pub(super) const PROMETHEUS: &str = "prometheus.yml";
/// Prometheus's default is a minute. Grafana assumes 15 s, and asks for rates over four times that.
const SCRAPE_INTERVAL: &str = "scrape_interval: 15s";
const RULES: &str = "rekindle-rules.yml";

/// The configuration file of one server, as far as the admin folder decides it.
pub(super) struct ServerFile {
    pub name: String,
    pub shard: Option<ShardNumber>,
    pub server: Machine,
    /// The line `group`, which lists only the server's own shard.
    pub group_line: String,
}

impl ServerFile {
    /// The files of the servers on a machine.
    pub fn all_of(group: &GroupFile, machine: &Machine) -> Vec<Self> {
        let mut files = Vec::new();
        for quorum in group.quorums() {
            // A new machine of a group without shards is listed only once it has joined.
            if quorum.shard.is_none() || quorum.machines.contains(machine) {
                files.push(Self {
                    name: quorum.shard.map_or(SERVER_FILE.into(), ShardNumber::file),
                    shard: quorum.shard,
                    server: quorum.server_on(machine).expect("a shard's machines have room for its ports"),
                    group_line: group_line(&group.name, &quorum.servers()),
                });
            }
        }
        files
    }
}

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

pub(super) fn new_secret() -> Result<String, Error> {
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
    keys: Keys,
    proxy_port: Option<ProxyPort>,
    root: &Path,
    days: u32,
) -> Result<Vec<Folder>, Error> {
    let kit = Kit {
        group: group.clone(),
        issuer,
        keys,
        former_addresses: Vec::new(),
        root: root.to_owned(),
        server_password: new_secret()?,
        admin_password: new_secret()?,
        admin_token: new_secret()?,
    };
    let mut folders = Vec::new();
    for machine in &group.machines {
        let place = Place {
            zone: zones.get(machine).map(String::from),
            site: None,
            preferred_by: shards::preferring(group, machine),
        };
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
    admin.extend(proxy_port.map(ProxyPort::file));
    let of_archiver = GroupFile {
        address: None,
        data_dir: None,
        script_time_limit_ms: None,
        has_save_points: true,
        commits_messages: None,
        memory_percent: None,
        fallback_user: None,
        failover_after_ms: None,
        durability: client::admin_folder::Durability::Disk,
        ..group.clone()
    };
    let mut archiver = vec![Entry::public(GROUP_FILE, of_archiver.to_string())];
    let passwords: BTreeMap<Role, String> =
        SHARED_ROLES.into_iter().map(|role| Ok((role, new_secret()?))).collect::<Result<_, Error>>()?;
    let file_of = |role: Role| secret_file(&password_file(role), &passwords[&role]);
    admin.extend(SHARED_ROLES.map(file_of));
    archiver.push(file_of(Role::Archiver));
    if !group.has_shards() {
        let roots = kit.issuer.as_ref().map(Issuer::roots_file).transpose()?;
        let port = proxy_port.unwrap_or(ProxyPort::DEFAULT);
        let entries = app_folder::files_of(group, &passwords[&Role::App], &passwords[&Role::Proxy], port, roots);
        folders.push((app_folder::name_in(group).to_owned(), entries));
    }
    if let Some(issuer) = &kit.issuer {
        admin.extend(issuer.signing_files()?);
        admin.extend(keys.file());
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
         scrape_configs:\n  - job_name: rekindle-{name}\n    {}\n{tls}    authorization: {{credentials_file: {ADMIN_TOKEN}}}\n    \
         static_configs:\n      - targets: {}\n        labels: {{group: \"{name}\"}}\n{}",
        SCRAPE_INTERVAL,
        scrape_targets(group),
        if group.has_shards() { String::new() } else { job_for_proxies(name) }
    )
}

/// An example. Its name keeps it out of the alerts for servers, and `group add` rewrites only lines with `- targets: [`.
fn job_for_proxies(name: &impl std::fmt::Display) -> String {
    format!(
        "  # The alerts need no job for the proxies. To graph them, give each the options admin-bind and admin-token.\n  \
         # - job_name: proxies-{name}\n  \
         #   authorization: {{credentials_file: proxies.token}}\n  \
         #   static_configs: [{{targets: [\"app1:{port}\", \"app2:{port}\"], labels: {{group: \"{name}\"}}}}]\n",
        port = base::machine::PROXY_PORT - 1
    )
}

pub(super) fn scrape_targets(group: &GroupFile) -> String {
    let target =
        |machine: &Machine| Address { host: machine.host().to_owned(), port: machine.admin_port() }.bracketed();
    format!("[\"{}\"]", group.servers().iter().map(target).collect::<Vec<_>>().join("\", \""))
}

/// Where a server accepts applications. A shard has no `primary-port`.
pub fn for_applications(group: &GroupFile, server: &Machine) -> Address {
    Address { host: server.host().to_owned(), port: if group.has_shards() { server.port() } else { server.app_port() } }
}

/// Where applications connect: at the load balancer, or else at the first machine.
pub(super) fn app_address(group: &GroupFile) -> Address {
    let first = &group.servers()[0];
    let Some((text, balancer)) = group.address.as_ref().and_then(|text| Some((text, text.parse::<Machine>().ok()?)))
    else {
        return for_applications(group, first);
    };
    let has_port = text.ends_with(&format!(":{}", balancer.port())) && *text != balancer.host();
    Address { host: balancer.host().to_owned(), port: if has_port { balancer.port() } else { first.app_port() } }
}

/// The URL with which an application logs in at this address.
pub(super) fn app_url(has_tls: bool, app: &Application, password: &str, address: &Address) -> String {
    let escape =
        |byte: u8| if byte.is_ascii_alphanumeric() { char::from(byte).to_string() } else { format!("%{byte:02X}") };
    let password: String = password.bytes().map(escape).collect();
    let scheme = if has_tls { "rediss" } else { "redis" };
    let path = if app.database == 0 { String::new() } else { format!("/{}", app.database) };
    format!("{scheme}://{}:{password}@{}{path}", app.name, address.bracketed())
}

/// The URL with which an application reaches the servers without a proxy.
pub(super) fn direct_url(group: &GroupFile, app: &Application, password: &str) -> String {
    app_url(group.has_tls, app, password, &app_address(group))
}

pub(super) fn write_app_url(admin: &AdminFolder, group: &GroupFile) -> Result<(), Error> {
    let url = direct_url(group, &Application::first(), &admin.login(Role::App)?.password);
    secret_file(APP_URL, &url).write_into(admin.path())
}

/// Checks, before a group is changed, that its admin folder can record the change.
pub fn check_writable(admin: &AdminFolder) -> Result<(), Error> {
    files::check_writable(admin.path())
}

/// Waits until no other command updates the admin folder. The lock ends when the result is dropped.
pub fn lock(admin: &AdminFolder) -> Option<std::fs::File> {
    files::lock(admin.path())
}

/// Whether the copy of a machine's certificate that is kept here has expired.
pub fn has_expired(admin: &AdminFolder, machine: &Machine) -> bool {
    let path = root_of(admin).join(name_of(machine)).join(CERTIFICATE);
    files::read(&path).ok().flatten().is_some_and(|pem| !certificates::lasts(&pem, 0))
}
