//! `--tls`: certificates from a private authority, in the folder `tls` next to the processes' folders.

use super::error::Error;
use std::fs;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use tls::trial::Trial;

/// How long the certificate is valid, in days.
const DAYS: u32 = 365;

/// Files that all processes share.
#[derive(Clone, Debug)]
pub struct Certificates {
    folder: PathBuf,
}

impl Certificates {
    /// Reuses the certificates of an earlier run, or creates new ones.
    pub fn in_folder(base: &Path) -> Result<Self, Error> {
        let found = Self { folder: base.join("tls") };
        if found.path("ca.crt").exists() {
            return Ok(found);
        }
        let internal = Error::Certificates;
        let mut trial = Trial::new().map_err(internal)?;
        let issued = trial.issue("rekindle up", DAYS, "").map_err(internal)?;
        let write = |name: &str, bytes: &[u8]| fs::write(found.path(name), bytes);
        let mut private = fs::OpenOptions::new();
        private.write(true).create(true).truncate(true).mode(0o600);
        fs::create_dir_all(&found.folder)
            .and_then(|()| write("server.crt", &issued.certificate))
            .and_then(|()| private.open(found.path("server.key")))
            .and_then(|mut file| file.write_all(&issued.key))
            .map_err(|error| Error::Folder { path: found.folder.clone(), error })?;
        // The file that is written last shows that all files exist.
        let authority = trial.authority().map_err(internal)?;
        write("ca.crt", &authority).map_err(|error| Error::Folder { path: found.folder.clone(), error })?;
        Ok(found)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    /// The options for a process that accepts only TLS connections on this port.
    pub fn options(&self, port: u16) -> Vec<String> {
        let file = |name: &str| self.path(name).display().to_string();
        let pairs = [
            ("--port", "0".to_owned()),
            ("--tls-port", port.to_string()),
            ("--tls-replication", "yes".into()),
            ("--tls-auth-clients", "no".into()),
            ("--tls-cert-file", file("server.crt")),
            ("--tls-key-file", file("server.key")),
            ("--tls-ca-cert-file", file("ca.crt")),
        ];
        pairs.into_iter().flat_map(|(name, value)| [name.to_owned(), value]).collect()
    }

    /// The settings for connecting to those processes.
    pub fn client(&self) -> tls::ClientSettings {
        let file = self.path("ca.crt").display().to_string();
        tls::ClientSettings {
            authority: tls::Authority { file, folder: String::new() },
            ..tls::ClientSettings::default()
        }
    }
}
