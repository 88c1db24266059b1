//! The options of `rekindle proxy`: a few of the server's, with other defaults.

use super::Config;
use base::HostPort;
use base::machine::{PROXY_PORT, files};
use base::rights::Role;

/// The options that a proxy takes.
pub const OPTIONS: [&str; 29] = [
    "admin-bind",
    "admin-port",
    "admin-token",
    "bind",
    "client-output-buffer-limit",
    "dir",
    "group",
    "group-tls",
    "io-backend",
    "log-format",
    "logfile",
    "loglevel",
    "masterauth",
    "masterauth-file",
    "masteruser",
    "maxclients",
    "maxmemory-clients",
    "pidfile",
    "port",
    "primary-port-timeout",
    "shutdown-timeout",
    "supervised",
    "tcp-keepalive",
    "tls-ca-cert-file",
    "tls-cert-file",
    "tls-key-file",
    "unixsocket",
    "unixsocketgroup",
    "unixsocketperm",
];

impl Config {
    /// The machines that a proxy is told of.
    pub fn proxy_seeds(&self) -> Vec<HostPort> {
        let seeds = self.proxied.iter().flat_map(|group| group.seeds());
        seeds.map(|machine| (machine.host().to_owned(), machine.port())).collect()
    }

    /// Makes these the options of a proxy whose files are in `folder`, once all sources are read.
    /// `has_own_password` says whether the folder has the password of the proxies' user. A folder from an earlier release
    /// lacks it, and its proxy logs in as the application.
    ///
    /// # Errors
    /// The option to change, and why.
    pub fn become_proxy(&mut self, folder: &str, has_own_password: bool) -> Result<(), (&'static str, String)> {
        let is_taken = |name: &&str| {
            OPTIONS.iter().any(|known| super::find(known.as_bytes()).is_some_and(|spec| spec.name == *name))
        };
        if let Some(option) = self.given.keys().copied().find(|name| !is_taken(name)) {
            return Err((option, format!("A proxy has no option {option}. `rekindle proxy --help` lists its options")));
        }
        if !self.renamed.is_empty() || !self.user_lines.is_empty() {
            return Err((
                "user",
                "A proxy has no users and no commands of its own: the group checks each client".into(),
            ));
        }
        if !self.group.is_set() {
            return Err(("group", "A proxy needs the option `group NAME HOST...`".into()));
        }

        self.imply("port", &PROXY_PORT.to_string());
        if self.port.get() == 0 && self.unixsocket.get().is_empty() {
            return Err(("port", "With port 0, a proxy needs a `unixsocket`".into()));
        }

        let group = std::mem::take(&mut self.group);
        self.imply("group-name", group.name().get());
        self.imply("dir", folder);
        // A login that the operator gives in part is completed as the application's.
        let has_other_login = [self.primaryuser.get(), self.primaryauth.get(), self.primaryauth_file.get()] != [""; 3];
        let (role, file) = if has_own_password && !has_other_login {
            (Role::Proxy, files::PROXY_PASSWORD)
        } else {
            (Role::App, files::APP_PASSWORD)
        };
        self.imply("masteruser", role.user());
        if self.primaryauth.get().is_empty() {
            self.imply("masterauth-file", &format!("{folder}/{file}"));
        }
        if self.group_tls {
            self.imply("tls-replication", "yes");
            self.imply("tls-ca-cert-file", &format!("{folder}/{}", files::AUTHORITY));
            self.imply("tls-auto-reload-interval", "60");
        }

        // Each client logs in on the primary, so only `bind` decides who may connect.
        if !self.given.contains_key("bind") {
            self.bind.0 = vec!["127.0.0.1".into(), "-::1".into()];
        }
        self.imply("protected-mode", "no");
        // Docker kills a container ten seconds after its signal.
        self.imply("shutdown-timeout", "8");
        self.imply("admin-port", &(self.port.get() - 1).max(0).to_string());
        self.primary_port.0 = std::mem::take(&mut self.port.0);
        self.save.0.clear();
        self.proxied = Some(group);
        Ok(())
    }
}
