//! `--tls`: certificates from a private authority, in the folder `tls` next to the processes' folders.

use super::error::Error;
use std::fs;
use std::path::{Path, PathBuf};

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
        fs::create_dir_all(&found.folder).map_err(|error| Error::Folder { path: found.folder.clone(), error })?;
        // The proxy and many client libraries check the name.
        crate::init::certify_alone("up", &["127.0.0.1", "localhost"], DAYS, &found.folder)
            .map_err(|error| Error::Certificates(error.to_string()))?;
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
