//! The application's folder, from which `rekindle proxy` runs. It has no secret but the application's own password.
//!
//! The admin folder is the truth for its files. No tool writes its `local.conf`, and the proxy writes `machines`.

use super::Error;
use super::files::{self, Entry};
use super::folders::{app_url, name_of, root_of, secret_file};
use base::machine::PROXY_PORT;
use base::machine::files::{APP_PASSWORD, AUTHORITY, PROXY_OPTIONS};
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
pub const URL: &str = "url";
/// The files that the tools write.
const WRITTEN: [&str; 4] = [APP_PASSWORD, URL, AUTHORITY, PROXY_OPTIONS];
/// The files that the operator and the proxy add.
const ADDED: [&str; 2] = ["local.conf", "machines"];

fn options(group: &GroupFile) -> Entry {
    let mut text = format!(
        "# For `rekindle proxy`. The tools rewrite this file. Put your own options into local.conf beside it.\n{}\n",
        group.group_line()
    );
    if !group.has_tls {
        text += "group-tls no\n";
    }
    Entry::public(PROXY_OPTIONS, text)
}

/// The two files with the password.
fn login(password: &str) -> [Entry; 2] {
    // Some libraries try only the first address of `localhost`, which is `::1` also on machines without IPv6.
    let proxy = Address { host: "127.0.0.1".into(), port: PROXY_PORT };
    [secret_file(URL, &app_url(false, password, &proxy)), secret_file(APP_PASSWORD, password)]
}

/// The files of a new folder. `roots` is the group's `ca.crt`, if it has TLS.
pub(super) fn files_of(group: &GroupFile, password: &str, roots: Option<Entry>) -> Vec<Entry> {
    login(password).into_iter().chain(roots).chain([options(group)]).collect()
}

/// Whether a proxy can run from this folder.
pub(super) fn is_at(folder: &Path) -> bool {
    folder.join(PROXY_OPTIONS).exists()
}

/// The folder beside this admin folder, if there is one.
pub fn find(admin: &AdminFolder) -> Option<PathBuf> {
    [APP, OTHER_NAME].map(|name| root_of(admin).join(name)).into_iter().find(|folder| is_at(folder))
}

/// The name for a new folder. It must not mix with the files of a present or a removed machine, or with the operator's.
fn free_name(root: &Path, group: &GroupFile) -> &'static str {
    let is_own = |entry: fs::DirEntry| WRITTEN.iter().chain(&ADDED).any(|name| entry.file_name() == *name);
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
    let entries = files_of(group, &admin.login(Role::App)?.password, roots(admin)?);
    if folder.exists() {
        entries.iter().try_for_each(|entry| entry.write_into(&folder))?;
    } else {
        files::create_folders(&root, &[(name.to_owned(), entries)])?;
    }
    Ok(Some(format!("Wrote {}. {}", folder.display(), how_to_connect(&folder))))
}

/// Gives an existing folder the machines, the CA and the password of the admin folder. Returns a note if it has changed.
pub(super) fn refresh(admin: &AdminFolder, group: &GroupFile) -> Result<Option<String>, Error> {
    let Some(folder) = find(admin) else { return Ok(None) };

    let mut due = Vec::new();
    for entry in roots(admin)?.into_iter().chain([options(group)]) {
        if !entry.is_in(&folder)? {
            due.push(entry);
        }
    }

    // The operator may have put another port into the URL, so that is replaced only with the password.
    let [url, password] = login(&admin.login(Role::App)?.password);
    if !password.is_in(&folder)? || !url.exists_in(&folder) {
        due.extend([url, password]);
    }

    due.iter().try_for_each(|entry| entry.write_into(&folder))?;
    Ok((!due.is_empty()).then(|| format!("{} has changed. Update its copies.", folder.display())))
}

/// Gives an existing folder a new list of machines.
pub(super) fn record_machines(admin: &AdminFolder, group: &GroupFile) -> Result<Option<PathBuf>, Error> {
    let Some(folder) = find(admin) else { return Ok(None) };

    options(group).write_into(&folder)?;
    Ok(Some(folder.join(PROXY_OPTIONS)))
}

/// Deletes the files of a group that has got shards. Returns what the operator has to do.
pub(super) fn withdraw(admin: &AdminFolder) -> Result<Option<String>, Error> {
    let Some(folder) = find(admin) else { return Ok(None) };

    WRITTEN.iter().try_for_each(|name| files::remove(&folder.join(name)))?;
    // The folder stays if it has other files.
    let _ = fs::remove_dir(&folder);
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
