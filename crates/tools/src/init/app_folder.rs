//! The application's folder, from which `rekindle proxy` runs. It has no secret but the application's own password.
//!
//! The admin folder is the truth for its files. No tool writes its `local.conf`, and the proxy writes `machines`.

use super::Error;
use super::files::{self, Entry};
use super::folders::{APP_URL, app_url, name_of, root_of, secret_file};
use super::proxy_port::ProxyPort;
use base::config_file::Text;
use base::machine::files::{APP_PASSWORD, AUTHORITY, PROXY_OPTIONS, PROXY_URL};
use base::rights::Role;
use client::AdminFolder;
use client::admin_folder::GroupFile;
use client::listing::Address;
use std::fs;
use std::path::{Path, PathBuf};

/// The folder's name.
const APP: &str = "app";
/// Its name where [`APP`] is taken, as by a machine of that name. No host has a `+`.
const OTHER_NAME: &str = "app+proxy";
/// The file with the proxy's URL.
pub const URL: &str = PROXY_URL;
/// The files that the tools write.
const WRITTEN: [&str; 4] = [APP_PASSWORD, URL, AUTHORITY, PROXY_OPTIONS];
/// The operator's own options, which the proxy reads last.
const LOCAL_OPTIONS: &str = "local.conf";
/// The files that the operator and the proxy add.
const ADDED: [&str; 3] = [LOCAL_OPTIONS, "machines", "epochs"];

fn options(group: &GroupFile, port: ProxyPort) -> Entry {
    let mut text = format!(
        "# For `rekindle proxy`. The tools rewrite this file. Put your own options into local.conf beside it.\n{}\n",
        group.group_line()
    );
    if !group.has_tls {
        text += "group-tls no\n";
    }
    if port != ProxyPort::DEFAULT {
        text += &format!("port {port}\n");
    }
    Entry::public(PROXY_OPTIONS, text)
}

fn new_url(password: &str, port: ProxyPort) -> String {
    // Some libraries try only the first address of `localhost`, which is `::1` also on machines without IPv6.
    app_url(false, password, &Address { host: "127.0.0.1".into(), port: port.get() })
}

/// The URL with the login of `new`. The operator may have changed the rest of `old`, as for a port in `local.conf`.
fn with_login_of(new: &str, old: &str) -> Option<String> {
    let (scheme, rest) = old.trim().split_once("://")?;
    let (_, place) = rest.rsplit_once('@')?;

    let (_, rest) = new.split_once("://")?;
    let (login, _) = rest.rsplit_once('@')?;
    Some(format!("{scheme}://{login}@{place}"))
}

/// The files of a new folder. `roots` is the group's `ca.crt`, if it has TLS.
pub(super) fn files_of(group: &GroupFile, password: &str, port: ProxyPort, roots: Option<Entry>) -> Vec<Entry> {
    let login = [secret_file(URL, &new_url(password, port)), secret_file(APP_PASSWORD, password)];
    login.into_iter().chain(roots).chain([options(group, port)]).collect()
}

/// Whether a proxy can run from this folder.
pub(super) fn is_at(folder: &Path) -> bool {
    folder.join(PROXY_OPTIONS).exists()
}

/// The folder beside this admin folder, if there is one.
pub fn find(admin: &AdminFolder) -> Option<PathBuf> {
    [APP, OTHER_NAME].map(|name| root_of(admin).join(name)).into_iter().find(|folder| is_at(folder))
}

/// That folder, if applications are meant to use the proxy. An operator who has named a load balancer means them to use it.
pub fn find_if_used(admin: &AdminFolder) -> Option<PathBuf> {
    let has_other_way = admin.file().address.is_some() || admin.file().has_shards();
    if has_other_way { None } else { find(admin) }
}

/// The file with the URL that applications are meant to use.
pub fn url_file(admin: &AdminFolder) -> PathBuf {
    match find_if_used(admin) {
        Some(folder) => folder.join(URL),
        None => admin.path().join(APP_URL),
    }
}

/// The name for a new folder. It must not mix with the files of a present or a removed machine, or with the operator's.
fn free_name(root: &Path, group: &GroupFile) -> &'static str {
    let is_own = |entry: fs::DirEntry| {
        WRITTEN.iter().chain(&ADDED).chain(&[files::GIT_IGNORE]).any(|name| entry.file_name() == *name)
    };
    let is_free = match fs::read_dir(root.join(APP)) {
        Ok(entries) => entries.flatten().all(is_own),
        Err(error) => error.kind() == std::io::ErrorKind::NotFound,
    };

    if is_free { name_in(group) } else { OTHER_NAME }
}

/// The folder's name in a new group.
pub(super) fn name_in(group: &GroupFile) -> &'static str {
    if group.machines.iter().any(|machine| name_of(machine) == APP) { OTHER_NAME } else { APP }
}

fn roots(admin: &AdminFolder) -> Result<Option<Entry>, Error> {
    if !admin.file().has_tls {
        return Ok(None);
    }
    Ok(Some(Entry::public(AUTHORITY, admin.read(AUTHORITY)?)))
}

/// Writes the folder if it is missing, and otherwise [refreshes](refresh) it. Returns what the operator has to do.
pub(super) fn supply(admin: &AdminFolder, group: &GroupFile) -> Result<Option<String>, Error> {
    if group.has_shards() || !admin.has_login(Role::App) {
        return Ok(None);
    }
    if find(admin).is_some() {
        return refresh(admin, group);
    }

    let root = root_of(admin);
    let name = free_name(&root, group);
    let folder = root.join(name);
    let port = ProxyPort::of_folder(admin.path())?;
    let entries = files_of(group, &admin.login(Role::App)?.password, port, roots(admin)?);
    if folder.exists() {
        Entry::git_ignore().write_into(&folder)?;
        entries.iter().try_for_each(|entry| entry.write_into(&folder))?;
    } else {
        files::create_folders(&root, &[(name.to_owned(), entries)])?;
    }
    Ok(Some(format!("Wrote {}. {}", folder.display(), how_to_connect(&folder))))
}

/// Gives an existing folder the machines, the CA and the password of the admin folder. Returns a note if it has changed.
pub(super) fn refresh(admin: &AdminFolder, group: &GroupFile) -> Result<Option<String>, Error> {
    let Some(folder) = find(admin) else { return Ok(None) };
    let port = ProxyPort::of_folder(admin.path())?;

    let mut due = Vec::new();
    for entry in roots(admin)?.into_iter().chain([options(group, port)]) {
        if !entry.is_in(&folder)? {
            due.push(entry);
        }
    }

    let password = admin.login(Role::App)?.password;
    let password_file = secret_file(APP_PASSWORD, &password);
    let old_url = files::read(&folder.join(URL))?;
    if !password_file.is_in(&folder)? || old_url.is_none() {
        let url = new_url(&password, port);
        let kept = old_url.and_then(|old| with_login_of(&url, &String::from_utf8_lossy(&old)));
        due.extend([secret_file(URL, &kept.unwrap_or(url)), password_file]);
    }

    due.iter().try_for_each(|entry| entry.write_into(&folder))?;
    Ok((!due.is_empty()).then(|| format!("{} has changed. Update its copies.", folder.display())))
}

/// Gives an existing folder a new list of machines.
pub(super) fn record_machines(admin: &AdminFolder, group: &GroupFile) -> Result<Option<PathBuf>, Error> {
    let Some(folder) = find(admin) else { return Ok(None) };

    options(group, ProxyPort::of_folder(admin.path())?).write_into(&folder)?;
    Ok(Some(folder.join(PROXY_OPTIONS)))
}

/// Checks that the group has a proxy, and that this port would take effect.
pub(super) fn check_port(admin: &AdminFolder, port: ProxyPort) -> Result<(), Error> {
    if admin.file().has_shards() {
        return Err(Error::ProxyWithShards);
    }

    let Some(path) = find(admin).map(|folder| folder.join(LOCAL_OPTIONS)) else { return Ok(()) };
    let bytes = files::read(&path)?.unwrap_or_default();
    let text = Text::new(&bytes);
    let last = text.lines().filter(|line| line.keyword(0) == b"port").last();
    if last.is_some_and(|line| line.keyword(1) != port.to_string().as_bytes()) {
        return Err(Error::OwnProxyPort(path));
    }
    Ok(())
}

/// Records a new port, and puts it into the URL. [`supply`] gives it to the proxy's options.
pub(super) fn record_port(admin: &AdminFolder, port: ProxyPort) -> Result<(), Error> {
    port.file().write_into(admin.path())?;

    let Some(folder) = find(admin) else { return Ok(()) };
    secret_file(URL, &new_url(&admin.login(Role::App)?.password, port)).write_into(&folder)
}

/// Deletes the files of a group that has got shards. Returns what the operator has to do.
pub(super) fn withdraw(admin: &AdminFolder) -> Result<Option<String>, Error> {
    let Some(folder) = find(admin) else { return Ok(None) };

    WRITTEN.iter().try_for_each(|name| files::remove(&folder.join(name)))?;
    // The folder stays if it has other files, which may hold secrets too.
    let is_ignore_file =
        |entry: std::io::Result<fs::DirEntry>| entry.is_ok_and(|entry| entry.file_name() == files::GIT_IGNORE);
    if fs::read_dir(&folder).is_ok_and(|mut entries| entries.all(is_ignore_file)) {
        files::remove(&folder.join(files::GIT_IGNORE))?;
        let _ = fs::remove_dir(&folder);
    }
    Ok(Some(format!("A proxy cannot serve shards, so {} is withdrawn. Stop the proxies.", folder.display())))
}

/// Tells the operator what the folder is for.
pub(super) fn how_to_connect(folder: &Path) -> String {
    format!(
        "Run a proxy beside each application, from a copy of its directory, and connect to the URL in {0}/{URL}:\n     \
         rekindle proxy {0}",
        folder.display()
    )
}
