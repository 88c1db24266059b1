//! Encrypted connections: what the options `tls-*` make, and the thread that runs handshakes.
//!
//! ```text
//!   CONFIG SET tls-… ─► Encryption::change reads all files ─► (reply is still held back) ─► EventLoop::take_encryption
//!   Handshake ─► rk-tls runs it ─► Note::Handshaken ─► the connection goes on
//! ```
//!
//! A change that cannot be used changes nothing. Connections that are there keep the certificate that they began with.

use crate::EventLoop;
use crate::notes::Note;
use crate::os::log::log;
use datafiles::disk::RealDisk;
use engine::config::Config;
use engine::config::values::{TlsAuthClients, TlsAuthClientsUser};
use net::{ConnId, Handshake};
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

/// What encrypted connections need.
#[derive(Default)]
pub struct Encryption {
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
}

impl EventLoop {
    /// Takes over what a command, or the start, has read.
    pub fn take_encryption(&mut self) {
        if let Some(acceptor) = self.services.encryption.acceptor.clone() {
            self.net.set_acceptor(acceptor);
        }
        self.update_admin_access();
        self.drop_unencrypted_link();
    }

    /// A step of a handshake is to be run.
    pub fn run_handshake(&mut self, handshake: Handshake) {
        let encryption = &mut self.services.encryption;
        let handshake = match &encryption.worker {
            Some(worker) => match worker.send(handshake) {
                Ok(()) => return,
                Err(unsent) => unsent.0,
            },
            None => handshake,
        };
        let (sender, steps) = channel::<Handshake>();
        let _ = sender.send(handshake);
        encryption.worker = Some(sender);
        let work = move |teller: &crate::os::worker::Teller| {
            let _registered = keyspace::memory::register_thread();
            for mut handshake in steps {
                handshake.run();
                teller.tell(Note::Handshaken(handshake));
            }
        };
        crate::os::worker::start("rk-tls", self.teller(), work, |why| vec![Note::HandshakesLost(why.to_owned())]);
    }

    /// The thread that runs handshakes has failed; the next one gets a new thread.
    pub fn handshakes_lost(&mut self, why: &str) {
        log!(Warning, "TLS handshakes were broken off: {why}");
        self.services.encryption.worker = None;
        self.net.give_up_handshakes(why);
    }

    /// An encrypted connection is ready. Its certificate may name the user.
    pub fn secured(&mut self, id: ConnId) {
        let field = self.engine.config.tls_auth_clients_user;
        if field == TlsAuthClientsUser::Off {
            return;
        }
        let Some(key) = self.conns.get(id).and_then(|conn| conn.client) else { return };
        let Some(peer) = self.net.peer(id) else { return };
        let names = match field {
            TlsAuthClientsUser::Off => return,
            TlsAuthClientsUser::Cn => peer.common_name.into_iter().collect(),
            TlsAuthClientsUser::Uri => peer.uris,
        };
        match names.iter().find(|name| self.engine.become_named_user(key, name.as_bytes())) {
            Some(name) => log!(Verbose, "TLS: {} is the user '{}'", self.client_text(id), base::private::Private(name)),
            None => log!(Verbose, "TLS: no enabled user has a name of the certificate of {}", self.client_text(id)),
        }
    }

    /// Once a second: reads files anew that have changed, where that is wanted, and warns of certificates that are about to expire.
    pub fn tend_certificates(&mut self) {
        let Some(settings) = &self.services.encryption.settings else { return };
        let interval = self.engine.config.tls_auto_reload_interval.get() as u64;
        if interval > 0
            && self.seconds.is_multiple_of(interval)
            && changed_at(settings) != self.services.encryption.changed_at
        {
            match self.services.encryption.change(&self.engine.config) {
                Ok(()) => {
                    log!(Notice, "TLS: the certificates were read again");
                    self.take_encryption();
                }
                // It is tried again as long as the files are not what is in use.
                Err(error) => log!(Warning, "TLS: the changed certificates cannot be used, the old ones stay: {error}"),
            }
        }
        if self.seconds.is_multiple_of(WARN_EVERY_S) {
            self.warn_of_expiry();
        }
    }

    /// Warns of certificates that are about to expire.
    pub fn warn_of_expiry(&self) {
        let now_s = self.engine.store.now_ms / 1000;
        for (what, certificate) in self.services.encryption.certificates() {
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
