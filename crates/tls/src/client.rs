//! An encrypted connection of a tool: a blocking socket with TLS on it.

use crate::reason;
use crate::session::{Error, failure};
use crate::settings::{
    Authority, Connector, Identity, SettingsError, load_authority, load_ciphers, load_identity, new_context,
    server_name,
};
use openssl::ssl::{Ssl, SslContext, SslStream, SslVerifyMode};
use std::fmt;
use std::io::{self, Read, Write};

/// Why a blocking handshake has failed.
#[derive(Debug)]
pub enum HandshakeError {
    /// Our own settings cannot be used; in words.
    Settings(String),
    /// The other side has not answered in time.
    TimedOut,
    /// The socket has failed.
    Io(io::Error),
    /// The other side does not agree, or its certificate is not accepted.
    Refused(Error, Option<Distrust>),
}

/// Why the other side's certificate is not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Distrust {
    /// The certificate has expired.
    Expired,
    /// The certificate is not valid yet, so one of the two clocks is wrong.
    NotYetValid,
    /// The certificate is for another host.
    OtherHost,
    /// Any other reason, such as another authority.
    Other,
}

impl fmt::Display for HandshakeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Settings(why) => f.write_str(why),
            Self::TimedOut => f.write_str("the TLS handshake timed out (does this port speak TLS?)"),
            Self::Io(error) => write!(f, "{error} during the TLS handshake"),
            Self::Refused(error, _) => error.fmt(f),
        }
    }
}

impl std::error::Error for HandshakeError {}

fn unusable(error: openssl::error::ErrorStack) -> HandshakeError {
    HandshakeError::Settings(reason(&error))
}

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
    /// The host that the certificate must be for. With `None`, any name will do, as for `redis-cli`.
    pub required_host: Option<String>,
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

    /// The same for a connection to `host`.
    #[must_use]
    pub fn for_host(mut self, host: &str) -> Self {
        if self.server_name.is_empty() {
            self.server_name = server_name(host).unwrap_or_default().to_owned();
        }
        if self.required_host.is_some() {
            self.required_host = Some(host.to_owned());
        }
        self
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
    /// The settings cannot be used, or the other side does not agree.
    pub fn connect<S: Read + Write>(&self, socket: S) -> Result<Stream<S>, HandshakeError> {
        let context = self.context().map_err(|error| HandshakeError::Settings(error.to_string()))?;
        let mut ssl = Ssl::new(&context).map_err(unusable)?;
        if !self.server_name.is_empty() {
            ssl.set_hostname(&self.server_name).map_err(unusable)?;
        }
        if let Some(host) = &self.required_host {
            crate::names::require(ssl.param_mut(), host).map_err(unusable)?;
        }
        shake(ssl, socket)
    }
}

impl Connector {
    /// Encrypts a socket, which must block until the handshake is over.
    ///
    /// # Errors
    /// The other side does not agree.
    pub fn open<S: Read + Write>(&self, socket: S) -> Result<Stream<S>, HandshakeError> {
        shake(self.session().map_err(unusable)?, socket)
    }
}

fn shake<S: Read + Write>(ssl: Ssl, socket: S) -> Result<Stream<S>, HandshakeError> {
    let mut stream = SslStream::new(ssl, socket).map_err(unusable)?;
    let Err(error) = stream.connect() else { return Ok(Stream(stream)) };
    Err(match error.into_io_error() {
        Ok(error) if error.kind() == io::ErrorKind::WouldBlock => HandshakeError::TimedOut,
        Ok(error) => HandshakeError::Io(error),
        Err(error) => {
            let error = failure(stream.ssl(), &error);
            let distrust =
                matches!(error, Error::Certificate(_)).then(|| match stream.ssl().verify_result().as_raw() {
                    openssl_sys::X509_V_ERR_CERT_HAS_EXPIRED => Distrust::Expired,
                    openssl_sys::X509_V_ERR_CERT_NOT_YET_VALID => Distrust::NotYetValid,
                    openssl_sys::X509_V_ERR_HOSTNAME_MISMATCH | openssl_sys::X509_V_ERR_IP_ADDRESS_MISMATCH => {
                        Distrust::OtherHost
                    }
                    _ => Distrust::Other,
                });
            HandshakeError::Refused(error, distrust)
        }
    })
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
