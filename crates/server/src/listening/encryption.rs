//! TLS: the acceptor and connector built from the `tls-*` options, and the thread that runs handshakes.
//!
//! ```text
//!   CONFIG SET tls-… ─► Encryption::change reads all files ─► (reply is still held back) ─► Encryption::apply
//!   Handshake ─► rk-tls runs it ─► WorkerEvent::Handshaken ─► the connection resumes
//! ```
//!
//! An invalid change has no effect. Open connections keep the certificate that they started with.

use super::handshakes;
use crate::io::Connections;
use crate::os::clock;
use crate::os::file_thread::{self, Latest};
use crate::os::log::log;
use crate::os::worker::{self, LoopHandle};
use datafiles::disk::RealDisk;
use net::Handshake;
use options::Config;
use options::values::TlsAuthClients;
use persist::Disk;
use std::io;
use std::sync::mpsc::{Sender, channel};
use std::time::SystemTime;
use tls::{
    Acceptor, Authority, Certificate, Circle, Connector, Ends, Identity, Protocols, Resumption, Settings,
    SettingsError, Validity, Verify,
};

/// The shortest and the longest time between expiry checks, in seconds.
const WARN_EVERY_S_MIN: u64 = 60;
const WARN_EVERY_S_MAX: u64 = 86_400;
/// Seconds until refused files are tried again, unless they change. Each try holds the loop for several handshakes.
const RETRY_AFTER_S: u64 = 30;

/// The advice to log when a peer closes a plain-text link without a reply, as a TLS port does.
pub const TLS_HINT: &str = "If that port speaks TLS, set `tls-replication yes`";

/// What the thread that runs handshakes reports.
pub enum WorkerEvent {
    /// A step of a handshake has run.
    Handshaken(Handshake),
    /// The thread failed for this reason, and its pending steps are lost. The next step starts a new thread.
    HandshakesLost(String),
}

/// The TLS settings, certificates, acceptors and connector in use.
pub struct Encryption {
    threads: LoopHandle<WorkerEvent>,
    /// The connector for connections to other servers.
    connector: Option<Connector>,
    /// The acceptor for new client connections.
    acceptor: Option<Acceptor>,
    /// The acceptor for the cluster bus. The bus has no other authentication, so it always requires a certificate.
    bus_acceptor: Option<Acceptor>,
    /// What the bus uses instead of certificates in a shard of `rekindle init`, and the password behind it.
    bus_circle: Option<(Circle, String)>,
    /// The settings in use.
    settings: Option<Settings>,
    /// The certificates in use, each with its purpose.
    certificates: Vec<(&'static str, Certificate)>,
    /// The validity periods of the certificates in use.
    validities: Vec<Validity>,
    /// When the certificate files were last modified.
    changed_at: Vec<Option<SystemTime>>,
    /// The last trial of the certificate files.
    trial: Trial,
    /// The channel to the thread that runs handshakes.
    worker: Option<Sender<Handshake>>,
}

/// Whether the certificate files could be used as they are now. The next start reads them, whatever the server has loaded.
#[derive(Default)]
struct Trial {
    /// When each file was last modified, or `None` if it cannot be opened.
    files: Vec<Option<SystemTime>>,
    error: Option<String>,
    /// The count of seconds from which these files may be loaded.
    retry_at_s: u64,
}

/// What the check of each second finds out about the certificate files.
#[derive(Clone)]
struct FileTimes {
    readable: Vec<Option<SystemTime>>,
    changed_at: Vec<Option<SystemTime>>,
}

impl FileTimes {
    /// While the disk hangs, the files count as unchanged.
    fn of(settings: &Settings) -> Option<Self> {
        static TIMES: Latest<FileTimes> = Latest::new(&file_thread::SECRETS);

        let settings = settings.clone();
        TIMES.refresh(move || Self { readable: readable_files(&settings), changed_at: changed_at(&settings) })
    }
}

/// A new owner or mode leaves the time of a file unchanged, so the file is opened too.
fn readable_files(settings: &Settings) -> Vec<Option<SystemTime>> {
    let is_denied = |path: &str| {
        datafiles::disk::read_regular(path.as_ref(), 1)
            .is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied)
    };
    settings.files().into_iter().zip(changed_at(settings)).map(|(path, at)| at.filter(|_| !is_denied(path))).collect()
}

/// Whether any connection is encrypted.
fn is_wanted(config: &Config) -> bool {
    config.tls_port.get() > 0 || config.tls_replication || config.tls_cluster
}

/// Both sides of the links within a commit quorum, if the server is in one and those links are encrypted.
fn member_ends<'a>(
    config: &Config,
    acceptor: Option<&'a Acceptor>,
    connector: Option<&'a Connector>,
) -> Option<Ends<'a>> {
    let is_member = config.group.is_set() || config.quorum_voters.get() > 0;
    if !is_member || !config.tls_replication {
        return None;
    }
    Some(Ends { acceptor: acceptor?, connector: connector? })
}

fn settings(config: &Config) -> Result<Settings, SettingsError> {
    let identity = |certificate: &str, key: &str, password: &str| Identity {
        certificate: certificate.into(),
        key: key.into(),
        password: password.into(),
    };
    Ok(Settings {
        identity: identity(config.tls_cert_file.get(), config.tls_key_file.get(), config.tls_key_file_pass.get()),
        client_identity: identity(
            config.tls_client_cert_file.get(),
            config.tls_client_key_file.get(),
            config.tls_client_key_file_pass.get(),
        ),
        authority: Authority {
            file: config.tls_ca_cert_file.get().into(),
            folder: config.tls_ca_cert_dir.get().into(),
        },
        verify: match config.tls_auth_clients {
            TlsAuthClients::Yes => Verify::Required,
            TlsAuthClients::Optional => Verify::Optional,
            TlsAuthClients::No => Verify::No,
        },
        protocols: Protocols::parse(config.tls_protocols.get())?,
        ciphers: config.tls_ciphers.get().into(),
        ciphersuites: config.tls_ciphersuites.get().into(),
        groups: config.tls_groups.get().into(),
        prefer_own_ciphers: config.tls_prefer_server_ciphers,
        dh_params: config.tls_dh_params_file.get().into(),
        resumption: config.tls_session_caching.then(|| Resumption {
            sessions: config.tls_session_cache_size.get() as i32,
            timeout_s: config.tls_session_cache_timeout.get(),
        }),
    })
}

fn changed_at(settings: &Settings) -> Vec<Option<SystemTime>> {
    let files = settings.files();
    files.iter().map(|path| RealDisk.stat(path.as_ref()).map(|stat| stat.modified).ok()).collect()
}

impl Encryption {
    /// Starts without TLS settings.
    pub fn new(threads: LoopHandle<WorkerEvent>) -> Self {
        let (certificates, changed_at) = (Vec::new(), Vec::new());
        Self {
            threads,
            connector: None,
            acceptor: None,
            bus_acceptor: None,
            bus_circle: None,
            settings: None,
            certificates,
            validities: Vec::new(),
            changed_at,
            trial: Trial::default(),
            worker: None,
        }
    }

    /// Loads the files that the settings name, if any connection uses TLS.
    ///
    /// # Errors
    /// The first invalid setting. The previous settings stay in use.
    pub fn change(&mut self, config: &Config) -> Result<(), SettingsError> {
        if !is_wanted(config) {
            return Ok(());
        }
        let settings = settings(config)?;
        let changed_at = changed_at(&settings);
        let accepts = config.tls_port.get() > 0 || config.tls_primary_port.get() > 0;
        let acceptor = if accepts { Some(settings.acceptor()?) } else { None };
        let connector = if config.tls_replication || config.tls_cluster {
            Some(self.new_connector(config, &settings)?)
        } else {
            None
        };
        let of_bus = || Settings { verify: Verify::Required, ..settings.clone() }.acceptor();
        let bus_acceptor = (config.is_cluster() && config.tls_cluster).then(of_bus).transpose()?;
        let validities = settings.validities();
        self.check_replacements(&validities)?;

        let ends = member_ends(config, acceptor.as_ref(), connector.as_ref());
        self.check_with_group(config, ends)?;
        if let Some(Err(lockout)) = ends.map(Ends::check) {
            log!(Warning, "TLS: judging by this server's own files, {lockout}");
        }

        self.follow_password(config)?;
        self.validities = validities;
        self.bus_acceptor = bus_acceptor;
        self.acceptor = acceptor;
        self.connector = connector;
        self.certificates = settings.certificates();
        self.trial = Trial { files: readable_files(&settings), ..Trial::default() };
        self.settings = Some(settings);
        self.changed_at = changed_at;
        Ok(())
    }

    /// Lets only those on a shard's bus that know the servers' password. Returns whether that password is new.
    fn follow_password(&mut self, config: &Config) -> Result<bool, SettingsError> {
        if config.shard().is_none() || config.group_secrets.get().is_empty() || !config.tls_cluster {
            return Ok(false);
        }

        let password = crate::config::login(config).ok_or(SettingsError::Missing("masterauth-file"))?.password;
        if self.bus_circle.as_ref().is_some_and(|(_, old)| *old == password) {
            return Ok(false);
        }
        self.bus_circle = Some((Circle::new(config.group_name.get(), &password)?, password));
        Ok(true)
    }

    /// Under a company's CA, a server of `rekindle init` checks that each member's certificate is for its host.
    fn new_connector(&self, config: &Config, settings: &Settings) -> Result<Connector, SettingsError> {
        if config.kind() == options::Kind::Proxy {
            let connector = settings.proxy_connector()?;
            return Ok(if settings.has_own_authority() { connector } else { connector.checking_names() });
        }

        let connector = settings.connector()?;
        let Some(machine) = &config.group_machine.0 else { return Ok(connector) };
        // Without `group-shard`, the nodes of a cluster dial each other by IP address.
        let is_from_init = !config.group_secrets.get().is_empty() && (!config.is_cluster() || config.shard().is_some());
        if !is_from_init || settings.has_own_authority() {
            return Ok(connector);
        }

        let host = machine.host();
        if settings.is_certified_for(host) {
            // A rehearsal dials nobody, and meets this server's own certificate.
            return Ok(connector.checking_names().for_host(host));
        }
        if self.connector.as_ref().is_some_and(Connector::checks_names) {
            return Err(SettingsError::Rejected {
                option: "tls-cert-file",
                value: settings.identity.certificate.clone(),
                reason: format!("the group would refuse the certificate, which is not for {host}"),
            });
        }

        // A group whose certificates were made by hand, without its hosts, has to stay connected.
        log!(Warning, "TLS: the certificate is not for {host}, so the names of other members are not checked");
        Ok(connector)
    }

    /// Refuses to replace a currently valid certificate with one that peers would reject. A certificate that is already invalid may be
    /// replaced by any other. At startup any certificate is accepted, so that the server's other ports work.
    fn check_replacements(&self, validities: &[Validity]) -> Result<(), SettingsError> {
        let now_s = clock::unix_ms() / 1000;
        let in_use = |option| self.validities.iter().find(|old| old.option() == option);
        for new in validities {
            // Without a separate client certificate, the server has presented its server certificate to other servers.
            let fallback = || in_use("tls-cert-file").filter(|_| new.option() == "tls-client-cert-file");
            if in_use(new.option()).or_else(fallback).is_some_and(|old| old.check(now_s).is_ok()) {
                new.check(now_s)?;
            }
        }
        Ok(())
    }

    /// Refuses certificates that would cut a member off from its group. All members get theirs at about the same time,
    /// so no client would reach any of them.
    fn check_with_group(&self, config: &Config, new: Option<Ends>) -> Result<(), SettingsError> {
        let old = member_ends(config, self.acceptor.as_ref(), self.connector.as_ref());
        let Some((new, old)) = new.zip(old) else { return Ok(()) };

        // A Secret of Kubernetes reaches all members together, and a self-signed one has a new CA at each renewal.
        let is_copied_by_hand = !config.group_secrets.get().is_empty();
        new.check_after(old, is_copied_by_hand).map_err(|lockout| SettingsError::Rejected {
            option: "tls-cert-file",
            value: config.tls_cert_file.get().into(),
            reason: lockout.to_string(),
        })
    }

    /// Checks the files as they are now, without using them.
    fn try_files(&self, config: &Config, settings: &Settings) -> Result<(), SettingsError> {
        let acceptor = settings.acceptor()?;
        let connector = config.tls_replication.then(|| self.new_connector(config, settings)).transpose()?;

        self.check_replacements(&settings.validities())?;
        self.check_with_group(config, member_ends(config, Some(&acceptor), connector.as_ref()))
    }

    /// The acceptor for TLS connections, if there is a TLS port.
    pub fn acceptor(&self, config: &Config) -> Option<Acceptor> {
        self.acceptor.clone().filter(|_| config.tls_port.get() > 0)
    }

    /// The connector for the link to the primary, if that link uses TLS. Its links are of the class [`tls::Priority::Group`].
    pub fn connector(&self, config: &Config) -> Option<Connector> {
        self.connector.clone().filter(|_| config.tls_replication)
    }

    /// The acceptor for the cluster bus, if that uses TLS.
    pub fn bus_acceptor(&self) -> Option<&Acceptor> {
        self.bus_circle.as_ref().map(|(circle, _)| &circle.acceptor).or(self.bus_acceptor.as_ref())
    }

    /// The connector for the cluster bus, if that uses TLS.
    pub fn bus_connector(&self, config: &Config) -> Option<Connector> {
        match &self.bus_circle {
            Some((circle, _)) if config.tls_cluster => Some(circle.connector.clone()),
            Some(_) | None => self.cluster_connector(config),
        }
    }

    /// The connector for `MIGRATE`: the nodes of a cluster migrate keys among themselves.
    pub fn cluster_connector(&self, config: &Config) -> Option<Connector> {
        self.connector.clone().filter(|_| config.tls_cluster)
    }

    /// The certificates in use, each with its purpose. Empty without TLS.
    pub fn certificates(&self) -> &[(&'static str, Certificate)] {
        &self.certificates
    }

    /// Why the certificate files cannot be used as they are now. They are watched only with `tls-auto-reload-interval`.
    pub fn files_error(&self) -> Option<&str> {
        self.trial.error.as_deref()
    }

    /// Makes new connections use the settings that were loaded last.
    pub fn apply(&self, connections: &mut Connections) {
        if let Some(acceptor) = self.acceptor.clone() {
            connections.net_mut().set_acceptor(acceptor);
        }
    }

    /// Sends a handshake step to the handshake thread.
    pub fn run_handshake(&mut self, handshake: Handshake) {
        let handshake = match &self.worker {
            Some(worker) => match worker.send(handshake) {
                Ok(()) => return,
                Err(unsent) => unsent.0,
            },
            None => handshake,
        };
        let (sender, steps) = channel::<Handshake>();
        let _ = sender.send(handshake);
        self.worker = Some(sender);
        let work = move |handle: &LoopHandle<_>| {
            let _registered = keyspace::memory::register_thread();
            handshakes::run(&steps, |step| handle.send(WorkerEvent::Handshaken(step)));
        };
        worker::start("rk-tls", self.threads.clone(), work, |why| vec![WorkerEvent::HandshakesLost(why.to_owned())]);
    }

    /// Handles a report from the handshake thread.
    pub fn report(&mut self, connections: &mut Connections, event: WorkerEvent) {
        match event {
            WorkerEvent::Handshaken(handshake) => connections.net_mut().handshaken(handshake),
            WorkerEvent::HandshakesLost(why) => {
                log!(Warning, "TLS handshakes were broken off: {why}");
                self.worker = None;
                connections.net_mut().give_up_handshakes(&why);
            }
        }
    }

    /// Called once a second with the count of `seconds`. Reloads changed files if configured to, and warns of
    /// certificates that are about to expire. Returns whether the certificates have changed.
    pub fn refresh_certificates(&mut self, config: &Config, seconds: u64, now_s: i64) -> bool {
        let Some(settings) = &self.settings else { return false };
        let interval = config.tls_auto_reload_interval.get() as u64;
        let mut is_due = false;
        if interval > 0
            && let Some(FileTimes { readable, changed_at }) = FileTimes::of(settings)
        {
            if readable != self.trial.files {
                let error = self.try_files(config, settings).err().map(|error| error.to_string());
                self.trial = Trial { files: readable, error, retry_at_s: seconds };
            }
            is_due =
                seconds.is_multiple_of(interval) && changed_at != self.changed_at && seconds >= self.trial.retry_at_s;
        }

        let reloaded = is_due.then(|| self.change(config));
        match &reloaded {
            Some(Ok(())) => log!(Notice, "TLS: the certificates were read again"),
            // The same files may work later, for example when a certificate's period begins.
            Some(Err(error)) => {
                self.trial.retry_at_s = seconds + RETRY_AFTER_S;
                log!(Warning, "TLS: the changed certificates cannot be used, the old ones stay: {error}")
            }
            None => {}
        }
        // A certificate for one day must get its warning before it has expired.
        let shortest_s = self.certificates.iter().map(|(_, certificate)| certificate.lifetime_s).min();
        if seconds.is_multiple_of((tls::expiry::warning_s(shortest_s) / 2).clamp(WARN_EVERY_S_MIN, WARN_EVERY_S_MAX)) {
            self.warn_of_expiry(now_s);
        }

        // Without a usable password, the bus keeps the last one.
        let has_new_password = self.follow_password(config).unwrap_or(false);
        has_new_password || matches!(reloaded, Some(Ok(())))
    }

    /// Warns of certificates that are about to expire.
    pub fn warn_of_expiry(&self, now_s: i64) {
        for (what, certificate) in self.certificates() {
            let left_s = certificate.expires_s - now_s;
            if left_s <= 0 {
                log!(Warning, "The {what} TLS certificate (serial {}) has expired", certificate.serial);
            } else if left_s.unsigned_abs() < tls::expiry::warning_s(Some(certificate.lifetime_s)) {
                let left = client::tool::time_left(left_s.unsigned_abs());
                log!(Warning, "The {what} TLS certificate (serial {}) expires in {left}", certificate.serial);
            }
        }
    }
}
