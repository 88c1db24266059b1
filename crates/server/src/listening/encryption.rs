//! Encrypted connections: what the options `tls-*` make, and the thread that runs handshakes.
//!
//! ```text
//!   CONFIG SET tls-… ─► Encryption::change reads all files ─► (reply is still held back) ─► EventLoop::take_encryption
//!   Handshake ─► rk-tls runs it ─► Note::Handshaken ─► the connection goes on
//! ```
//!
//! A change that cannot be used changes nothing. Connections that are there keep the certificate that they began with.

use crate::io::Connections;
use crate::os::log::log;
use crate::os::worker::{self, LoopHandle};
use datafiles::disk::RealDisk;
use engine::config::Config;
use engine::config::values::TlsAuthClients;
use net::Handshake;
use persist::Disk;
use std::sync::mpsc::{Sender, channel};
use std::time::SystemTime;
use tls::{
    Acceptor, Authority, Certificate, Connector, Identity, Protocols, Resumption, Settings, SettingsError, Verify,
};

/// A certificate that is good for no longer than this is warned of, seconds.
const WARN_BEFORE_S: i64 = 14 * 86_400;
/// How often that is looked at, seconds.
const WARN_EVERY_S: u64 = 86_400;

/// The advice for a link in plain text that its peer closes without a reply, as a TLS port does.
pub const FORGOTTEN: &str = "If that port speaks TLS, set `tls-replication yes`";

/// What the thread that runs handshakes reports.
pub enum WorkerEvent {
    /// A step of a handshake has run.
    Handshaken(Handshake),
    /// The thread has failed for this reason, and its steps are lost. The next step gets a new thread.
    HandshakesLost(String),
}

/// What encrypted connections need.
pub struct Encryption {
    threads: LoopHandle<WorkerEvent>,
    /// For connections to other servers.
    connector: Option<Connector>,
    /// For new connections.
    acceptor: Option<Acceptor>,
    /// The settings in use.
    settings: Option<Settings>,
    /// Their certificates, and what each is for.
    certificates: Vec<(&'static str, Certificate)>,
    /// When their files were last changed.
    changed_at: Vec<Option<SystemTime>>,
    /// The way to the thread that runs handshakes.
    worker: Option<Sender<Handshake>>,
}

/// Whether any connection is encrypted.
fn is_wanted(config: &Config) -> bool {
    config.tls_port.get() > 0 || config.tls_replication || config.tls_cluster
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
    /// Nothing is encrypted yet.
    pub fn new(threads: LoopHandle<WorkerEvent>) -> Self {
        let (certificates, changed_at) = (Vec::new(), Vec::new());
        Self { threads, connector: None, acceptor: None, settings: None, certificates, changed_at, worker: None }
    }

    /// Reads what the settings name, if any connection is to be encrypted.
    ///
    /// # Errors
    /// The first setting that cannot be used; all is as it was.
    pub fn change(&mut self, config: &Config) -> Result<(), SettingsError> {
        if !is_wanted(config) {
            return Ok(());
        }
        let settings = settings(config)?;
        let changed_at = changed_at(&settings);
        let acceptor = if config.tls_port.get() > 0 { Some(settings.acceptor()?) } else { None };
        let connector = if config.tls_replication || config.tls_cluster { Some(settings.connector()?) } else { None };
        self.acceptor = acceptor;
        self.connector = connector;
        self.certificates = settings.certificates();
        self.settings = Some(settings);
        self.changed_at = changed_at;
        Ok(())
    }

    /// What accepts encrypted connections, where there is a port for them.
    pub fn acceptor(&self, config: &Config) -> Option<Acceptor> {
        self.acceptor.clone().filter(|_| config.tls_port.get() > 0)
    }

    /// By what we connect to our primary, where this connection is encrypted.
    pub fn connector(&self, config: &Config) -> Option<Connector> {
        self.connector.clone().filter(|_| config.tls_replication)
    }

    /// By what we connect to a server that keys migrate to, where this connection is encrypted: those of a cluster do so among themselves.
    pub fn migration_connector(&self, config: &Config) -> Option<Connector> {
        self.connector.clone().filter(|_| config.tls_cluster)
    }

    /// The certificates in use, and what each is for; none where nothing is encrypted.
    pub fn certificates(&self) -> &[(&'static str, Certificate)] {
        &self.certificates
    }

    /// New connections use the settings that were read last.
    pub fn apply(&self, connections: &mut Connections) {
        if let Some(acceptor) = self.acceptor.clone() {
            connections.net_mut().set_acceptor(acceptor);
        }
    }

    /// Has a thread run a step of a handshake.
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
            for mut handshake in steps {
                handshake.run();
                handle.send(WorkerEvent::Handshaken(handshake));
            }
        };
        worker::start("rk-tls", self.threads.clone(), work, |why| vec![WorkerEvent::HandshakesLost(why.to_owned())]);
    }

    /// Takes a report of that thread.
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

    /// Once a second, after this many `seconds`: reloads changed files if that is wanted, and warns of certificates that are about to expire.
    /// Returns whether the certificates have changed.
    pub fn tend_certificates(&mut self, config: &Config, seconds: u64, now_s: i64) -> bool {
        let Some(settings) = &self.settings else { return false };
        let interval = config.tls_auto_reload_interval.get() as u64;
        let is_due = interval > 0 && seconds.is_multiple_of(interval) && changed_at(settings) != self.changed_at;
        let reloaded = is_due.then(|| self.change(config));
        match &reloaded {
            Some(Ok(())) => log!(Notice, "TLS: the certificates were read again"),
            // The next interval tries again, as long as the files differ from those in use.
            Some(Err(error)) => {
                log!(Warning, "TLS: the changed certificates cannot be used, the old ones stay: {error}")
            }
            None => {}
        }
        if seconds.is_multiple_of(WARN_EVERY_S) {
            self.warn_of_expiry(now_s);
        }
        matches!(reloaded, Some(Ok(())))
    }

    /// Warns of certificates that are about to expire.
    pub fn warn_of_expiry(&self, now_s: i64) {
        for (what, certificate) in self.certificates() {
            let left_s = certificate.expires_s - now_s;
            let days = left_s / 86_400;
            if left_s <= 0 {
                log!(Warning, "The {what} TLS certificate (serial {}) has expired", certificate.serial);
            } else if left_s < WARN_BEFORE_S {
                log!(Warning, "The {what} TLS certificate (serial {}) expires in {days} days", certificate.serial);
            }
        }
    }
}
