//! Certificates for servers and clients of a test, of the kind that people have: no names, X.509 version 1.

use super::{Folder, free_port};
use tls::trial::Trial;

/// An authority, and a certificate with its key for whoever needs one.
pub struct Certificates {
    trial: Trial,
    folder: Folder,
}

impl Certificates {
    pub fn new() -> Self {
        let mut new = Self { trial: Trial::new().unwrap(), folder: Folder::new() };
        std::fs::write(new.folder.file("ca.crt"), new.trial.authority().unwrap()).unwrap();
        new.issue("all", "");
        new
    }

    /// Makes `NAME.crt` and `NAME.key`, which this name stands for.
    pub fn issue(&mut self, name: &str, password: &str) {
        self.issue_for(name, 0..30, password);
    }

    /// The same for a certificate that is good between these days from now.
    pub fn issue_for(&mut self, name: &str, days: std::ops::Range<i64>, password: &str) {
        let issued = self.trial.issue_for(name, days, password).unwrap();
        std::fs::write(self.file(&format!("{name}.crt")), issued.certificate).unwrap();
        std::fs::write(self.file(&format!("{name}.key")), issued.key).unwrap();
    }

    pub fn file(&self, name: &str) -> String {
        self.folder.file(name)
    }

    /// The options of a server, or sentinel, that has an encrypted port beside its other one, and encrypts replication; and that port.
    pub fn options(&self) -> (Vec<String>, u16) {
        let port = free_port();
        let files = [self.file("all.crt"), self.file("all.key"), self.file("ca.crt")];
        let names = ["--tls-cert-file", "--tls-key-file", "--tls-ca-cert-file"];
        let mut options: Vec<String> =
            ["--tls-port", &port.to_string(), "--tls-replication", "yes"].map(str::to_owned).to_vec();
        options.extend(names.into_iter().zip(files).flat_map(|(name, file)| [name.to_owned(), file]));
        (options, port)
    }

    /// What a client shows and trusts.
    pub fn client(&self, name: &str) -> tls::ClientSettings {
        tls::ClientSettings {
            authority: tls::Authority { file: self.file("ca.crt"), folder: String::new() },
            identity: tls::Identity {
                certificate: self.file(&format!("{name}.crt")),
                key: self.file(&format!("{name}.key")),
                password: String::new(),
            },
            ..tls::ClientSettings::default()
        }
    }

    /// The same for `redis-cli` and our own.
    pub fn words(&self) -> Vec<String> {
        let files = [("--cacert", "ca.crt"), ("--cert", "all.crt"), ("--key", "all.key")];
        let files = files.into_iter().flat_map(|(option, name)| [option.to_owned(), self.file(name)]);
        ["--tls".to_owned()].into_iter().chain(files).collect()
    }
}
