//! An encrypted connection of a tool: a blocking socket with TLS on it.

use crate::reason;
use crate::session::failure;
use crate::settings::{
    Authority, Connector, Identity, SettingsError, load_authority, load_ciphers, load_identity, new_context,
};
use openssl::ssl::{Ssl, SslContext, SslStream, SslVerifyMode};
use std::io::{self, Read, Write};

/// What the options `--tls`, `--cacert`, … of a tool say.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientSettings {
    /// Whose certificates are accepted (`--cacert`, `--cacertdir`); the system's where nothing is said.
    pub authority: Authority,
    /// What we show, if anything (`--cert`, `--key`).
    pub identity: Identity,
    /// The name that the server is asked for (`--sni`).
    pub server_name: String,
    /// Any certificate will do (`--insecure`).
    pub insecure: bool,
    /// `--tls-ciphers`.
    pub ciphers: String,
    /// `--tls-ciphersuites`.
    pub ciphersuites: String,
}

impl ClientSettings {
    /// Whether the key can only be read with a password, and none is given.
    pub fn lacks_password(&self) -> bool {
        let Identity { key, password, .. } = &self.identity;
        let is_encrypted = |pem: Vec<u8>| pem.windows(9).any(|word| word == b"ENCRYPTED");
        password.is_empty() && !key.is_empty() && std::fs::read(key).is_ok_and(is_encrypted)
    }

    fn context(&self) -> Result<SslContext, SettingsError> {
        let internal = |error: openssl::error::ErrorStack| SettingsError::Rejected {
            option: "--tls",
            value: String::new(),
            reason: reason(&error),
        };
        let mut context = new_context().map_err(internal)?;
        if self.authority == Authority::default() {
            context.set_default_verify_paths().map_err(internal)?;
        }
        load_authority(&mut context, &self.authority, ["--cacert", "--cacertdir"])?;
        load_ciphers(&mut context, &self.ciphers, &self.ciphersuites, ["--tls-ciphers", "--tls-ciphersuites"])?;
        if self.identity != Identity::default() {
            load_identity(&mut context, &self.identity, ["--cert", "--key"])?;
        }
        context.set_verify(if self.insecure { SslVerifyMode::NONE } else { SslVerifyMode::PEER });
        Ok(context.build())
    }

    /// Encrypts a socket, which must block until the handshake is over.
    ///
    /// # Errors
    /// The settings cannot be used, or the other side does not agree; in words.
    pub fn connect<S: Read + Write>(&self, socket: S) -> Result<Stream<S>, String> {
        let context = self.context().map_err(|error| error.to_string())?;
        let mut ssl = Ssl::new(&context).map_err(|error| reason(&error))?;
        if !self.server_name.is_empty() {
            ssl.set_hostname(&self.server_name).map_err(|error| reason(&error))?;
        }
        shake(ssl, socket)
    }
}

impl Connector {
    /// Encrypts a socket, which must block until the handshake is over.
    ///
    /// # Errors
    /// The other side does not agree; in words.
    pub fn open<S: Read + Write>(&self, socket: S) -> Result<Stream<S>, String> {
        shake(self.session().map_err(|error| reason(&error))?, socket)
    }
}

fn shake<S: Read + Write>(ssl: Ssl, socket: S) -> Result<Stream<S>, String> {
    let mut stream = SslStream::new(ssl, socket).map_err(|error| reason(&error))?;
    match stream.connect() {
        Ok(()) => Ok(Stream(stream)),
        Err(error) => Err(match error.io_error() {
            Some(error) if error.kind() == io::ErrorKind::WouldBlock => {
                "the TLS handshake timed out (does this port speak TLS?)".to_owned()
            }
            Some(error) => format!("{error} during the TLS handshake"),
            None => failure(stream.ssl(), &error).to_string(),
        }),
    }
}

/// An encrypted socket.
#[derive(Debug)]
pub struct Stream<S>(SslStream<S>);

impl<S> Stream<S> {
    /// The socket.
    pub fn socket(&self) -> &S {
        self.0.get_ref()
    }

    /// Whether decrypted bytes wait that no look at the socket tells of.
    pub fn has_buffered(&self) -> bool {
        self.0.ssl().pending() > 0
    }
}

impl<S: Read + Write> Read for Stream<S> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        self.0.read(buf).map_err(|error| plain(self.0.ssl(), error))
    }
}

impl<S: Read + Write> Write for Stream<S> {
    fn write(&mut self, buf: &[u8]) -> io::Result<usize> {
        self.0.write(buf).map_err(|error| plain(self.0.ssl(), error))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// An error of TLS, which the library packs into one of the system's kind, in our words.
fn plain(ssl: &openssl::ssl::SslRef, error: io::Error) -> io::Error {
    match error.get_ref().and_then(|inner| inner.downcast_ref::<openssl::ssl::Error>()) {
        Some(inner) => io::Error::other(failure(ssl, inner)),
        None => error,
    }
}
