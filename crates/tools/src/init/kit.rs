//! The files of one machine's folder, made from the secrets of the admin folder.

use super::certificates::{Authority, Key};
use super::files::{self, Entry};
use super::folders::{AUTHORITY_KEY, SERVER_FILE, name_of, root_of, secret_file};
use super::{Error, machines};
use crate::set_up::hash;
use base::machine::Machine;
use base::machine::files::{ADMIN_HASH, ADMIN_TOKEN, AUTHORITY, CERTIFICATE, KEY, SERVER_PASSWORD};
use base::rights::Role;
use client::AdminFolder;
use client::admin_folder::{GroupFile, as_word, password_file};
use std::path::PathBuf;

const DATA_DIR: &str = "/var/lib/rekindle";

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
}

impl Place {
    /// The options that say where the machine stands.
    pub(super) fn options(&self) -> Vec<(&str, &str)> {
        let mut options = Vec::from_iter(self.zone.as_deref().map(|zone| ("availability-zone", zone)));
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
    pub authority: Option<Authority>,
    /// Earlier load balancers, through which applications may still connect.
    pub former_addresses: Vec<Machine>,
    pub root: PathBuf,
    pub server_password: String,
    pub admin_password: String,
    pub admin_token: String,
}

impl Kit {
    /// Reads the secrets of an existing group.
    pub fn read(admin: &AdminFolder) -> Result<Self, Error> {
        Ok(Self {
            group: admin.file().clone(),
            authority: admin.file().has_tls.then(|| read_authority(admin)).transpose()?,
            former_addresses: admin.former_addresses()?,
            root: root_of(admin),
            server_password: admin.secret(SERVER_PASSWORD)?,
            admin_password: admin.secret(&password_file(Role::Admin))?,
            admin_token: admin.secret(ADMIN_TOKEN)?,
        })
    }

    /// The files of a machine's folder. If the folder has a key already, the certificate is for that key. Without a `place` there is no
    /// configuration file, since one that lacks the site or the zone would move the machine.
    pub fn files_of(&self, machine: &Machine, place: Option<&Place>, days: u32) -> Result<Vec<Entry>, Error> {
        let mut entries = vec![
            secret_file(SERVER_PASSWORD, &self.server_password),
            secret_file(ADMIN_HASH, &hash(&self.admin_password)),
            secret_file(ADMIN_TOKEN, &self.admin_token),
        ];
        if let Some(place) = place {
            entries.push(Entry::public(SERVER_FILE, self.server_file(machine, place)?));
        }
        let Some(authority) = &self.authority else { return Ok(entries) };
        let path = self.root.join(name_of(machine)).join(KEY);
        let key = match files::read(&path)? {
            Some(pem) => Key::from_pem(&pem).ok_or(Error::BadKey(path))?,
            None => Key::generate()?,
        };
        let address = self.group.address.as_deref().and_then(|address| address.parse::<Machine>().ok());
        let hosts: Vec<&str> =
            [machine].into_iter().chain(&address).chain(&self.former_addresses).map(Machine::host).collect();
        entries.extend([
            Entry::secret(KEY, key.to_pem()?),
            Entry::public(AUTHORITY, authority.certificate_pem()?),
            Entry::public(CERTIFICATE, authority.issue(&key, &hosts, days)?),
        ]);
        Ok(entries)
    }

    fn server_file(&self, machine: &Machine, place: &Place) -> Result<String, Error> {
        let (group, folder) = (&self.group, name_of(machine));
        let is_local = machines::is_loopback(machine);
        let shares_host =
            is_local || group.machines.iter().any(|other| other != machine && other.host() == machine.host());
        let dir = match (group.data_dir.as_deref(), shares_host) {
            (None, _) if is_local => files::absolute(&self.root.join(&folder).join("data"))?,
            (dir, true) => format!("{}/{folder}", dir.unwrap_or(DATA_DIR).trim_end_matches('/')),
            (dir, false) => dir.unwrap_or(DATA_DIR).to_owned(),
        };
        let mut text = format!(
            "# The tools rewrite this file. Put your own options into local.conf beside it.\n{}\n",
            group.group_line()
        );
        text += &format!("group-machine {machine}\ngroup-secrets .\n");
        if !group.has_tls {
            text += "group-tls no\n";
        }
        if let Some(limit_ms) = group.script_time_limit_ms {
            text += &format!("script-time-limit {limit_ms}\n");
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

    /// Writes the folders of these machines. Returns the machines that have got a new key.
    pub fn write(
        &self,
        machines: &[(Machine, Option<Place>)],
        days: u32,
        refresh: Refresh,
    ) -> Result<Vec<Machine>, Error> {
        let (mut new_folders, mut updates, mut rekeyed) = (Vec::new(), Vec::new(), Vec::new());
        for (machine, place) in machines {
            let (entries, folder) = (self.files_of(machine, place.as_ref(), days)?, self.root.join(name_of(machine)));
            rekeyed.extend((!folder.join(KEY).exists()).then(|| machine.clone()));
            if !folder.exists() {
                new_folders.push((name_of(machine), entries));
                continue;
            }
            files::check_writable(&folder)?;
            let is_due = |entry: &Entry| match entry.name() {
                AUTHORITY | CERTIFICATE => true,
                SERVER_PASSWORD | ADMIN_HASH | ADMIN_TOKEN if refresh == Refresh::CertificatesAndSecrets => true,
                _ => !entry.exists_in(&folder),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_version_of_a_server_s_file_has_its_zone_and_site() {
        let machine: Machine = "db4".parse().unwrap();
        let kit = Kit {
            group: GroupFile::new("shop".into(), vec![machine.clone()]),
            authority: None,
            former_addresses: Vec::new(),
            root: PathBuf::new(),
            server_password: String::new(),
            admin_password: String::new(),
            admin_token: String::new(),
        };
        let place = Place { zone: Some("east".into()), site: Some(Site { name: "far".into(), is_standby: true }) };
        let text = kit.server_file(&machine, &place).unwrap();
        assert!(text.contains("\navailability-zone east\nsite far\nrepl-compression sites\n"), "{text}");
    }
}
