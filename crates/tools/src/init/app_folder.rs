//! An application's folder, from which `rekindle proxy` runs. Its only secrets are the application's own password and
//! that of the proxies, which opens no data.
//!
//! The admin folder is the truth for its files. No tool writes its `local.conf`, and the proxy writes `machines`.
//! With shards there is no proxy. The first application then has no folder, and the others get the cluster's URL.

use super::Error;
use super::applications::{Application, PasswordFiles};
use super::files::{self, Entry};
use super::folders::{APP_URL, app_url, direct_url, name_of, root_of, secret_file, write_app_url};
use super::proxy_port::ProxyPort;
use base::config_file::Text;
use base::machine::files::{APP_PASSWORD, AUTHORITY, PROXY_OPTIONS, PROXY_PASSWORD, PROXY_URL};
use base::rights::Role;
use client::AdminFolder;
use client::admin_folder::GroupFile;
use client::listing::Address;
use std::fs;
use std::path::{Path, PathBuf};

/// The name of the first application's folder.
const APP: &str = "app";
/// Its name where [`APP`] is taken, as by a machine of that name. No host has a `+`.
const OTHER_NAME: &str = "app+proxy";
/// The file with the proxy's URL.
pub const URL: &str = PROXY_URL;
/// The files that the tools write.
const WRITTEN: [&str; 6] = [APP_PASSWORD, APP_URL, AUTHORITY, PROXY_PASSWORD, PROXY_OPTIONS, URL];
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

fn new_url(app: &Application, password: &str, port: ProxyPort) -> String {
    // Some libraries try only the first address of `localhost`, which is `::1` also on machines without IPv6.
    app_url(false, app, password, &Address { host: "127.0.0.1".into(), port: port.get() })
}

/// The URL with the login of `new`. The operator may have changed the rest of `old`, as for a port in `local.conf`.
fn with_login_of(new: &str, old: &str) -> Option<String> {
    let (scheme, rest) = old.trim().split_once("://")?;
    let (_, place) = rest.rsplit_once('@')?;

    let (_, rest) = new.split_once("://")?;
    let (login, _) = rest.rsplit_once('@')?;
    Some(format!("{scheme}://{login}@{place}"))
}

/// The files of a new group's folder. `roots` is the group's `ca.crt`, if it has TLS.
pub(super) fn files_of(
    group: &GroupFile,
    password: &str,
    proxy_password: &str,
    port: ProxyPort,
    roots: Option<Entry>,
) -> Vec<Entry> {
    let logins = [
        secret_file(URL, &new_url(&Application::first(), password, port)),
        secret_file(APP_PASSWORD, password),
        secret_file(PROXY_PASSWORD, proxy_password),
    ];
    logins.into_iter().chain(roots).chain([options(group, port)]).collect()
}

/// Whether a proxy can run from this folder.
fn has_proxy(folder: &Path) -> bool {
    folder.join(PROXY_OPTIONS).exists()
}

/// Whether this is an application's folder.
pub(super) fn is_at(folder: &Path) -> bool {
    has_proxy(folder) || folder.join(URL).exists() && folder.join(APP_PASSWORD).exists()
}

/// The first application's folder beside this admin folder, if there is one.
pub fn find(admin: &AdminFolder) -> Option<PathBuf> {
    [APP, OTHER_NAME].map(|name| root_of(admin).join(name)).into_iter().find(|folder| has_proxy(folder))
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

/// Whether a folder is missing, or has only files that an application's folder may have.
fn is_free(folder: &Path) -> bool {
    let is_own = |entry: fs::DirEntry| {
        WRITTEN.iter().chain(&ADDED).chain(&[files::GIT_IGNORE]).any(|name| entry.file_name() == *name)
    };
    match fs::read_dir(folder) {
        Ok(entries) => entries.flatten().all(is_own),
        Err(error) => error.kind() == std::io::ErrorKind::NotFound,
    }
}

/// Where an application's folder is, or belongs. It must not mix with the files of a present or a removed machine, or
/// with the operator's.
pub fn path_of(admin: &AdminFolder, group: &GroupFile, app: &Application) -> Result<PathBuf, Error> {
    let root = root_of(admin);
    if app.is_first() {
        let name = if is_free(&root.join(APP)) { name_in(group) } else { OTHER_NAME };
        return Ok(find(admin).unwrap_or(root.join(name)));
    }

    let folder = root.join(&app.name);
    let is_of_machine = group.machines.iter().any(|machine| name_of(machine) == app.name);
    if is_at(&folder) || is_free(&folder) && !is_of_machine { Ok(folder) } else { Err(Error::FolderTaken(folder)) }
}

/// The applications whose folders are beside the admin folder, with those folders. The operator may have moved others.
pub fn all(admin: &AdminFolder) -> Result<Vec<(Application, PathBuf)>, Error> {
    let mut all = Vec::from_iter(find(admin).map(|folder| (Application::first(), folder)));
    for app in Application::added_to(admin)? {
        let folder = root_of(admin).join(&app.name);
        all.extend(is_at(&folder).then_some((app, folder)));
    }
    Ok(all)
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

/// The files that an application's folder should have.
fn wanted_files(admin: &AdminFolder, group: &GroupFile, app: &Application, folder: &Path) -> Result<Vec<Entry>, Error> {
    let password = PasswordFiles::of(admin, &app.name).required()?;
    let password_file = secret_file(APP_PASSWORD, &password);
    let direct = direct_url(group, app, &password);
    if group.has_shards() {
        return Ok(roots(admin)?.into_iter().chain([secret_file(URL, &direct), password_file]).collect());
    }

    let port = ProxyPort::of_folder(admin.path())?;
    let url = new_url(app, &password, port);
    let url = match files::read(&folder.join(URL))? {
        Some(old) if has_proxy(folder) && password_file.is_in(folder)? => Entry::secret(URL, old),
        Some(old) if has_proxy(folder) => {
            secret_file(URL, &with_login_of(&url, &String::from_utf8_lossy(&old)).unwrap_or(url))
        }
        Some(_) | None => secret_file(URL, &url),
    };

    let mut entries = Vec::from_iter(roots(admin)?);
    entries.extend([url, password_file]);
    // The first application's URL for the load balancer is in the admin folder.
    if group.address.is_some() && !app.is_first() {
        entries.push(secret_file(APP_URL, &direct));
    }
    // A group from an earlier release gets the proxies' user from its first `rekindle app add` or `rotate`.
    let proxy_password = PasswordFiles::of(admin, Role::Proxy.user()).present()?;
    entries.extend(proxy_password.map(|password| secret_file(PROXY_PASSWORD, &password)));
    entries.push(options(group, port));
    Ok(entries)
}

/// Creates an application's folder, or brings it up to date. Returns whether a file has changed.
fn write(admin: &AdminFolder, group: &GroupFile, app: &Application, folder: &Path) -> Result<bool, Error> {
    let entries = wanted_files(admin, group, app, folder)?;
    if !folder.exists() {
        let name = folder.file_name().expect("the folder has a name").to_string_lossy().into_owned();
        files::create_folders(&root_of(admin), &[(name, entries)])?;
        return Ok(true);
    }

    if !is_at(folder) {
        Entry::git_ignore().write_into(folder)?;
    }
    let mut has_changed = false;
    for entry in entries {
        if !entry.is_in(folder)? {
            entry.write_into(folder)?;
            has_changed = true;
        }
    }
    if group.has_shards() {
        [APP_URL, PROXY_PASSWORD, PROXY_OPTIONS].iter().try_for_each(|name| files::remove(&folder.join(name)))?;
    }
    Ok(has_changed)
}

/// The files from which an application's machines get their login.
pub struct Delivery {
    /// The folder to copy. With shards the first application has none.
    pub folder: Option<PathBuf>,
    /// The file with the URL that the application is meant to use.
    pub url_file: PathBuf,
}

/// Writes all files that have an application's password, which the admin folder has.
pub fn deliver(admin: &AdminFolder, app: &Application) -> Result<Delivery, Error> {
    let group = admin.file();
    app.record(admin)?;
    if app.is_first() {
        write_app_url(admin, group)?;
    }
    if app.is_first() && group.has_shards() {
        return Ok(Delivery { folder: None, url_file: url_file(admin) });
    }

    let folder = path_of(admin, group, app)?;
    write(admin, group, app, &folder)?;
    let url_file = match &group.address {
        _ if app.is_first() => url_file(admin),
        Some(_) if !group.has_shards() => folder.join(APP_URL),
        Some(_) | None => folder.join(URL),
    };
    Ok(Delivery { folder: Some(folder), url_file })
}

/// Writes the first application's folder if it is missing, and [refreshes](refresh) all. Returns what the operator has to do.
pub(super) fn supply(admin: &AdminFolder, group: &GroupFile) -> Result<Vec<String>, Error> {
    let mut notes = Vec::new();
    if !group.has_shards() && admin.has_login(Role::App) && find(admin).is_none() {
        let folder = path_of(admin, group, &Application::first())?;
        write(admin, group, &Application::first(), &folder)?;
        notes.push(format!("Wrote {}. {}", folder.display(), how_to_connect(&folder)));
    }

    notes.extend(
        refresh(admin, group)?.iter().map(|folder| format!("{} has changed. Update its copies.", folder.display())),
    );
    Ok(notes)
}

/// Gives the existing folders the machines, the CA and the passwords of the admin folder. Returns those that have changed.
pub fn refresh(admin: &AdminFolder, group: &GroupFile) -> Result<Vec<PathBuf>, Error> {
    let mut changed = Vec::new();
    for (app, folder) in all(admin)? {
        if write(admin, group, &app, &folder)? {
            changed.push(folder);
        }
    }
    Ok(changed)
}

/// Gives the existing folders a new list of machines. Returns the files that have it.
pub(super) fn record_machines(admin: &AdminFolder, group: &GroupFile) -> Result<Vec<PathBuf>, Error> {
    let mut changed = Vec::new();
    for (app, folder) in all(admin)? {
        if !group.has_shards() {
            options(group, ProxyPort::of_folder(admin.path())?).write_into(&folder)?;
            changed.push(folder.join(PROXY_OPTIONS));
        } else if write(admin, group, &app, &folder)? {
            changed.push(folder.join(URL));
        }
    }
    Ok(changed)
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

/// Records a new port, and puts it into the URLs. [`supply`] gives it to the proxies' options.
pub(super) fn record_port(admin: &AdminFolder, port: ProxyPort) -> Result<(), Error> {
    port.file().write_into(admin.path())?;

    for (app, folder) in all(admin)? {
        let password = PasswordFiles::of(admin, &app.name).required()?;
        secret_file(URL, &new_url(&app, &password, port)).write_into(&folder)?;
    }
    Ok(())
}

/// Deletes the files that the tools have written. The folder stays if it has other files, which may hold secrets too.
fn delete(folder: &Path) -> Result<(), Error> {
    WRITTEN.iter().try_for_each(|name| files::remove(&folder.join(name)))?;

    let is_ignore_file =
        |entry: std::io::Result<fs::DirEntry>| entry.is_ok_and(|entry| entry.file_name() == files::GIT_IGNORE);
    if fs::read_dir(folder).is_ok_and(|mut entries| entries.all(is_ignore_file)) {
        files::remove(&folder.join(files::GIT_IGNORE))?;
        let _ = fs::remove_dir(folder);
    }
    Ok(())
}

/// Deletes all files of an application that has been removed.
pub fn discard(admin: &AdminFolder, app: &Application) -> Result<(), Error> {
    if let Some((_, folder)) = all(admin)?.into_iter().find(|(own, _)| own.name == app.name) {
        delete(&folder)?;
    }
    if app.is_first() {
        files::remove(&admin.path().join(APP_URL))?;
    }
    app.forget(admin)
}

/// Deletes the proxies' files of a group that has got shards. Returns what the operator has to do.
pub(super) fn withdraw(admin: &AdminFolder, group: &GroupFile) -> Result<Vec<String>, Error> {
    let mut notes = Vec::new();
    if let Some(folder) = find(admin) {
        delete(&folder)?;
        notes.push(format!("A proxy cannot serve shards, so {} is withdrawn. Stop the proxies.", folder.display()));
    }

    notes.extend(supply(admin, group)?);
    Ok(notes)
}

/// Tells the operator what the folder is for.
pub fn how_to_connect(folder: &Path) -> String {
    format!(
        "Run a proxy beside each application, from a copy of its directory, and connect to the URL in {0}/{URL}:\n     \
         rekindle proxy {0}",
        folder.display()
    )
}
