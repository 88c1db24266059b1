//! The files of one machine's folder, made from the secrets of the admin folder.

use super::certificates::Key;
use super::files::{self, Entry, Folder};
use super::folders::{ServerFile, name_of, root_of, secret_file};
use super::issuer::Issuer;
use super::key_type::{KeyType, Keys};
use super::shards::PREFERRED_PRIORITY;
use super::{Error, app_folder, machines};
use crate::set_up::hash;
use base::machine::Machine;
use base::machine::files::{ADMIN_HASH, ADMIN_TOKEN, AUTHORITY, CERTIFICATE, KEY, SERVER_PASSWORD};
use base::rights::Role;
use base::shard::ShardNumber;
use client::AdminFolder;
use client::admin_folder::{Durability, GroupFile, as_word, password_file};
use std::path::{Path, PathBuf};

const DATA_DIR: &str = "/var/lib/rekindle";
/// A machine's request for a certificate, while somebody else has to sign it.
pub(super) const REQUEST: &str = "server.csr";
/// The answer to that request, until it has been checked and has become the machine's certificate.
pub(super) const SIGNED: &str = "signed.crt";
/// The key that replaces a machine's present one, until it has a certificate. The folder stays usable meanwhile.
const NEXT_KEY: &str = "next.key";

/// The site of machines that join a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Site {
    pub name: String,
    /// Another site is the active one.
    pub is_standby: bool,
}

/// Where a machine stands.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Place {
    pub zone: Option<String>,
    pub site: Option<Site>,
    /// The shards whose primaries should run on the machine.
    pub preferred_by: Vec<ShardNumber>,
}

impl Place {
    /// The options that say where the machine stands.
    pub(super) fn options(&self) -> Vec<(&str, &str)> {
        let mut options = Vec::from_iter(self.zone.as_deref().map(|zone| ("availability-zone", zone)));
        if let Some(Site { name, is_standby }) = &self.site {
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
}

/// Which files of an existing folder are replaced. It gets the files that it lacks in any case.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Refresh {
    Certificates,
    /// The folder may be from before a password was changed.
    CertificatesAndSecrets,
}

/// All that goes into the folders of a group's machines.
pub(super) struct Kit {
    pub group: GroupFile,
    /// `None` without TLS.
    pub issuer: Option<Issuer>,
    pub keys: Keys,
    /// Earlier load balancers, through which applications may still connect.
    pub former_addresses: Vec<Machine>,
    pub root: PathBuf,
    pub server_password: String,
    pub admin_password: String,
    pub admin_token: String,
}

impl Kit {
    /// Reads the secrets of an existing group. A new `issuer` takes the place of the folder's.
    pub fn read(admin: &AdminFolder, mut issuer: Option<Issuer>) -> Result<Self, Error> {
        if admin.file().has_tls && issuer.is_none() {
            issuer = Some(Issuer::of_folder(admin.path())?);
        }

        Ok(Self {
            group: admin.file().clone(),
            issuer,
            keys: Keys::Kept(KeyType::of_folder(admin.path())?),
            former_addresses: admin.former_addresses()?,
            root: root_of(admin),
            server_password: admin.secret(SERVER_PASSWORD)?,
            admin_password: admin.secret(&password_file(Role::Admin))?,
            admin_token: admin.secret(ADMIN_TOKEN)?,
        })
    }

    /// The files of a machine's folder. If the folder has a key that may stay, the certificate is for that key. Without a `place` there is no
    /// configuration file, since one that lacks the site or the zone would move the machine.
    pub fn files_of(
        &self,
        machine: &Machine,
        place: Option<&Place>,
        days: u32,
        refresh: Refresh,
    ) -> Result<Vec<Entry>, Error> {
        let mut entries = vec![
            secret_file(SERVER_PASSWORD, &self.server_password),
            secret_file(ADMIN_HASH, &hash(&self.admin_password)),
            secret_file(ADMIN_TOKEN, &self.admin_token),
        ];
        if let Some(place) = place {
            for file in ServerFile::all_of(&self.group, machine) {
                entries.push(Entry::public(&file.name, self.server_file(machine, &file, place)?));
            }
        }

        let Some(issuer) = &self.issuer else { return Ok(entries) };
        let folder = self.root.join(name_of(machine));
        let (key, is_replacement) = self.key_for(&folder)?;
        if is_replacement {
            entries.push(Entry::secret(NEXT_KEY, key.to_pem()?));
        }

        let address = self.group.address.as_deref().and_then(|address| address.parse::<Machine>().ok());
        let hosts: Vec<&str> =
            [machine].into_iter().chain(&address).chain(&self.former_addresses).map(Machine::host).collect();

        // A joining machine may bring a certificate along, but a renewal must not pass the old one off as new.
        let prepared = match refresh {
            Refresh::Certificates => &[SIGNED][..],
            Refresh::CertificatesAndSecrets => &[SIGNED, CERTIFICATE],
        };
        let certificate = if let Some(pem) = issuer.issue(&key, &hosts, days)? {
            Entry::public(CERTIFICATE, pem)
        } else if let Some(path) = prepared.iter().map(|name| folder.join(name)).find(|path| path.exists()) {
            Entry::public(CERTIFICATE, issuer.accept(&path, &key, &hosts)?)
        } else {
            Entry::public(REQUEST, issuer.request(&key, &hosts)?)
        };

        entries.extend([Entry::secret(KEY, key.to_pem()?), issuer.roots_file()?, certificate]);
        Ok(entries)
    }

    /// The key for a machine's next certificate, and whether it replaces the folder's present one.
    fn key_for(&self, folder: &Path) -> Result<(Key, bool), Error> {
        let mut is_replacement = false;
        for name in [NEXT_KEY, KEY] {
            let path = folder.join(name);
            let Some(pem) = files::read(&path)? else { continue };
            let key = Key::from_pem(&pem, b"").ok_or(Error::BadKey(path))?;
            if self.keys.allow(key.key_type()) {
                return Ok((key, is_replacement || name == NEXT_KEY));
            }
            is_replacement = true;
        }
        Ok((Key::generate(self.keys.new_type())?, is_replacement))
    }

    fn server_file(&self, machine: &Machine, file: &ServerFile, place: &Place) -> Result<String, Error> {
        let (group, folder) = (&self.group, name_of(machine));
        let is_local = machines::is_loopback(machine);
        let shares_host =
            is_local || group.machines.iter().any(|other| other != machine && other.host() == machine.host());
        let mut dir = match (group.data_dir.as_deref(), shares_host) {
            (None, _) if is_local => files::absolute(&self.root.join(&folder).join("data"))?,
            (dir, true) => format!("{}/{folder}", dir.unwrap_or(DATA_DIR).trim_end_matches('/')),
            (dir, false) => dir.unwrap_or(DATA_DIR).to_owned(),
        };
        let mut text = format!(
            "# The tools rewrite this file. Put your own options into local.conf beside it.\n{}\n",
            file.group_line
        );
        text += &format!("group-machine {}\ngroup-secrets .\n", file.server);
        if let Some(shard) = file.shard {
            text += &format!("group-shard {shard}\n");
            if place.preferred_by.contains(&shard) {
                text += &format!("replica-priority {PREFERRED_PRIORITY}\n");
            }
            if shard != ShardNumber::FIRST {
                dir = format!("{}/shard-{shard}", dir.trim_end_matches('/'));
            }
        }
        if !group.has_tls {
            text += "group-tls no\n";
        }
        if let Some(limit_ms) = group.script_time_limit_ms {
            text += &format!("script-time-limit {limit_ms}\n");
        }
        if let Some(commits) = group.commits_messages {
            text += &format!("quorum-commit-messages {}\n", if commits { "yes" } else { "no" });
        }
        if let Some(percent) = group.memory_percent {
            text += &format!("maxmemory {}%\n", (usize::from(percent) / servers_beside(group, machine)).max(1));
        }
        if let Some(user) = &group.fallback_user {
            text += &format!("auth-fallback-user {}\n", as_word(user));
        }
        if let Some(after_ms) = group.failover_after_ms {
            text += &format!("quorum-failover-after {after_ms}\n");
        }
        if group.durability == Durability::Memory {
            text += "appendfsync everysec\n";
        }
        if !group.has_save_points {
            text += "save \"\"\n";
        }
        for (keyword, value) in place.options() {
            text += &format!("{keyword} {}\n", as_word(value));
        }
        text += &format!("dir {}\n", as_word(&dir));
        if is_local {
            text += &format!("bind {}\n", machines::bound_host(machine));
        }
        Ok(text)
    }

    /// Whether somebody else signs the certificates.
    pub fn needs_requests(&self) -> bool {
        self.issuer.as_ref().is_some_and(|issuer| !issuer.has_key())
    }

    /// Makes and checks all files for the folders of these machines, and writes none.
    pub fn changes(
        &self,
        machines: &[(Machine, Option<Place>)],
        days: u32,
        refresh: Refresh,
    ) -> Result<Changes, Error> {
        let mut changes = Changes { root: self.root.clone(), ..Changes::default() };
        for (machine, place) in machines {
            let folder = self.root.join(name_of(machine));
            // Applications would get the servers' secrets with their next copy.
            if app_folder::is_at(&folder) {
                return Err(Error::ReservedFolder(machine.clone()));
            }

            let entries = self.files_of(machine, place.as_ref(), days, refresh)?;
            let replaces_key = entries.iter().any(|entry| entry.name() == NEXT_KEY);
            if replaces_key {
                changes.retyped.push(machine.clone());
                changes.used_up.push(folder.join(NEXT_KEY));
            } else if !folder.join(KEY).exists() {
                changes.rekeyed.push(machine.clone());
            }
            if entries.iter().any(|entry| entry.name() == REQUEST) {
                changes.requests.push(folder.join(REQUEST));
            } else if self.needs_requests() {
                changes.used_up.extend([folder.join(REQUEST), folder.join(SIGNED)]);
            }

            if !folder.exists() {
                changes.new_folders.push((name_of(machine), entries));
                continue;
            }

            files::check_writable(&folder)?;
            let is_due = |entry: &Entry| match entry.name() {
                AUTHORITY | CERTIFICATE | REQUEST | NEXT_KEY => true,
                KEY if replaces_key => true,
                SERVER_PASSWORD | ADMIN_HASH | ADMIN_TOKEN if refresh == Refresh::CertificatesAndSecrets => true,
                _ => !entry.exists_in(&folder),
            };
            changes.updates.extend(entries.into_iter().filter(is_due).map(|entry| (folder.clone(), entry)));
        }
        Ok(changes)
    }
}

/// How many servers of the group share the memory of this machine's host, its own included.
pub(crate) fn servers_beside(group: &GroupFile, machine: &Machine) -> usize {
    let is_beside = |server: &&Machine| {
        server.host() == machine.host() || machines::is_loopback(server) && machines::is_loopback(machine)
    };

    // A machine that is being added may not be listed yet.
    let unlisted = usize::from(!group.machines.contains(machine));
    (group.servers().iter().filter(is_beside).count() + unlisted).max(1)
}

/// What is about to be written into the machines' folders.
#[derive(Default)]
pub(super) struct Changes {
    root: PathBuf,
    new_folders: Vec<Folder>,
    updates: Vec<(PathBuf, Entry)>,
    /// The requests that have no answer yet.
    requests: Vec<PathBuf>,
    /// The other requests, their answers, and the keys that have waited for those.
    used_up: Vec<PathBuf>,
    /// The machines that get a new key, because their folder has none.
    pub rekeyed: Vec<Machine>,
    /// The machines whose key is replaced by one of another type.
    pub retyped: Vec<Machine>,
}

impl Changes {
    /// Whether each machine gets its certificate.
    pub fn is_complete(&self) -> bool {
        self.requests.is_empty()
    }

    /// Writes the files. While a request lacks its answer, it replaces no certificate or key, and returns [`Error::Unsigned`].
    pub fn write(&self) -> Result<(), Error> {
        if !self.new_folders.is_empty() {
            files::create_folders(&self.root, &self.new_folders)?;
        }
        for (folder, entry) in &self.updates {
            let replaces_key = entry.name() == KEY && entry.exists_in(folder);
            let has_to_wait = replaces_key || [AUTHORITY, CERTIFICATE].contains(&entry.name());
            if self.is_complete() || !has_to_wait {
                entry.write_into(folder)?;
            }
        }

        if !self.is_complete() {
            return Err(Error::Unsigned(self.requests.clone()));
        }
        self.used_up.iter().try_for_each(|path| files::remove(path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_version_of_a_server_s_file_has_its_zone_and_site() {
        let machine: Machine = "db4".parse().unwrap();
        let kit = Kit {
            group: GroupFile::new("shop".into(), vec![machine.clone()]),
            issuer: None,
            keys: Keys::Kept(KeyType::P256),
            former_addresses: Vec::new(),
            root: PathBuf::new(),
            server_password: String::new(),
            admin_password: String::new(),
            admin_token: String::new(),
        };
        let place = Place {
            zone: Some("east".into()),
            site: Some(Site { name: "far".into(), is_standby: true }),
            ..Place::default()
        };
        let text = kit.server_file(&machine, &ServerFile::all_of(&kit.group, &machine)[0], &place).unwrap();
        assert!(text.contains("\navailability-zone east\nsite far\nrepl-compression sites\n"), "{text}");
    }
}
