//! One encrypted connection without a socket.

use crate::reason;
use crate::settings::{Acceptor, Connector};
use openssl::nid::Nid;
use openssl::ssl::{ErrorCode, Ssl, SslRef, SslStream};
use openssl::x509::X509VerifyResult;
use std::fmt;
use std::io;

/// Room for encrypted bytes that an idle connection keeps.
const KEPT_BYTES: usize = 1024;

/// So many bytes at most wait to be sent that nobody here has written: answers to key updates, of which a peer may send any number.
const UNASKED_MAX: usize = 64 << 10;

/// Why a connection is given up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// The peer's certificate is not accepted.
    Certificate(String),
    /// What the peer sends is no TLS, or nothing that both sides speak; in OpenSSL's words.
    Protocol(String),
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Certificate(why) => write!(f, "TLS: the peer's certificate is not accepted: {why}"),
            Self::Protocol(why) => write!(f, "TLS: {why}"),
        }
    }
}

impl std::error::Error for Error {}

impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        io::Error::new(io::ErrorKind::InvalidData, error)
    }
}

/// What [`Session::read`] comes to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Read {
    /// So many bytes, at least one.
    Bytes(usize),
    /// More has to come first.
    Waiting,
    /// The peer has said that it sends nothing more.
    Closed,
}

/// Who the peer is, by its certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Peer {
    /// The common name of its subject.
    pub common_name: Option<String>,
    /// Its alternative names that are URIs.
    pub uris: Vec<String>,
}

/// Encrypted bytes on their way between the socket and OpenSSL.
#[derive(Debug, Default)]
struct Pipe {
    input: Vec<u8>,
    /// How much of it has been read.
    at: usize,
    output: Vec<u8>,
}

impl io::Read for Pipe {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let rest = &self.input[self.at..];
        if rest.is_empty() {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let len = rest.len().min(buf.len());
        buf[..len].copy_from_slice(&rest[..len]);
        self.at += len;
        if self.at == self.input.len() {
            self.at = 0;
            self.input.clear();
            // An idle connection keeps little.
            self.input.shrink_to(KEPT_BYTES);
        }
        Ok(len)
    }
}

impl io::Write for Pipe {
    fn write(&mut self, buf: &[u8]) -> io::Result<usize> {
        self.output.extend_from_slice(buf);
        Ok(buf.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// One encrypted connection; see the crate's description.
pub struct Session {
    stream: SslStream<Pipe>,
    broken: bool,
    /// The last read took everything that has arrived, so OpenSSL need not be asked again.
    is_drained: bool,
    /// Bytes to be sent that reading has brought about and that wait for what the caller sends next.
    unasked: usize,
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session").field("state", &self.stream.ssl().state_string_long()).finish_non_exhaustive()
    }
}

impl Session {
    /// The side of who is connected to.
    pub fn accept(acceptor: &Acceptor) -> Self {
        let mut ssl = Ssl::new(&acceptor.0).expect("only memory is needed");
        ssl.set_accept_state();
        Self::new(ssl)
    }

    /// The side of who connects.
    pub fn connect(connector: &Connector) -> Self {
        let mut ssl = connector.session().expect("only memory is needed");
        ssl.set_connect_state();
        Self::new(ssl)
    }

    fn new(ssl: Ssl) -> Self {
        Self {
            stream: SslStream::new(ssl, Pipe::default()).expect("only memory is needed"),
            broken: false,
            is_drained: false,
            unasked: 0,
        }
    }

    /// Takes over bytes that the socket gave.
    pub fn feed(&mut self, encrypted: &[u8]) {
        self.is_drained = false;
        let pipe = self.stream.get_mut();
        pipe.input.drain(..pipe.at);
        pipe.at = 0;
        pipe.input.extend_from_slice(encrypted);
    }

    /// Whether something is to be sent.
    pub fn has_output(&self) -> bool {
        !self.stream.get_ref().output.is_empty()
    }

    /// What is to be sent.
    pub fn take_output(&mut self) -> Vec<u8> {
        self.unasked = 0;
        std::mem::take(&mut self.stream.get_mut().output)
    }

    /// Gives back what could not be sent. It goes before all that was written since.
    pub fn put_back(&mut self, unsent: &[u8]) {
        self.stream.get_mut().output.splice(..0, unsent.iter().copied());
    }

    /// Goes on with the handshake, as far as what has come allows; whether it is over. This is what takes time: a millisecond for a
    /// signature.
    ///
    /// # Errors
    /// There will be no connection. What is to be sent tells the peer.
    pub fn handshake(&mut self) -> Result<bool, Error> {
        match self.stream.do_handshake() {
            Ok(()) => Ok(true),
            Err(error) => match self.pending(&error)? {
                Read::Closed => Err(Error::Protocol("the peer has ended the handshake".into())),
                Read::Waiting | Read::Bytes(_) => Ok(false),
            },
        }
    }

    /// Decrypts bytes into `buf`, which is not empty.
    ///
    /// # Errors
    /// The connection is of no more use.
    pub fn read(&mut self, buf: &mut [u8]) -> Result<Read, Error> {
        if self.broken {
            return Ok(Read::Closed);
        }
        if self.is_drained {
            return Ok(Read::Waiting);
        }
        let waiting = self.stream.get_ref().output.len();
        let read = self.stream.ssl_read(buf);
        self.unasked += self.stream.get_ref().output.len() - waiting;
        if self.unasked > UNASKED_MAX {
            self.broken = true;
            return Err(Error::Protocol("the peer asks for new keys again and again".into()));
        }
        match read {
            Ok(len) => {
                self.is_drained = self.stream.get_ref().input.is_empty() && self.stream.ssl().pending() == 0;
                Ok(Read::Bytes(len))
            }
            Err(error) => self.pending(&error),
        }
    }

    /// Encrypts bytes. The handshake must be over.
    ///
    /// # Errors
    /// The connection is of no more use.
    pub fn write(&mut self, mut bytes: &[u8]) -> Result<(), Error> {
        while !bytes.is_empty() {
            match self.stream.ssl_write(bytes) {
                Ok(len) => bytes = &bytes[len..],
                Err(error) => {
                    return match self.pending(&error)? {
                        Read::Closed => Err(Error::Protocol("the connection is closed".into())),
                        Read::Waiting | Read::Bytes(_) => {
                            Err(Error::Protocol("written before the handshake was over".into()))
                        }
                    };
                }
            }
        }
        Ok(())
    }

    /// Tells the peer that nothing more follows.
    pub fn close(&mut self) {
        if !self.broken && self.stream.ssl().is_init_finished() {
            // Whatever comes of it, the socket is closed next.
            let _ = self.stream.shutdown();
        }
    }

    /// Whom the peer's certificate names, if it has shown one.
    pub fn peer(&self) -> Option<Peer> {
        let certificate = self.stream.ssl().peer_certificate()?;
        let name = certificate.subject_name().entries_by_nid(Nid::COMMONNAME).next();
        let names = certificate.subject_alt_names();
        let uris = names.iter().flatten().filter_map(|name| name.uri().map(str::to_owned)).collect();
        Some(Peer { common_name: name.and_then(|name| Some(name.data().to_string().ok()?.to_owned())), uris })
    }

    /// What an error stands for.
    fn pending(&mut self, error: &openssl::ssl::Error) -> Result<Read, Error> {
        match error.code() {
            ErrorCode::WANT_READ | ErrorCode::WANT_WRITE => Ok(Read::Waiting),
            ErrorCode::ZERO_RETURN => Ok(Read::Closed),
            _ => {
                self.broken = true;
                Err(failure(self.stream.ssl(), error))
            }
        }
    }
}

/// Why a handshake or a record failed.
pub(crate) fn failure(ssl: &SslRef, error: &openssl::ssl::Error) -> Error {
    let verified = ssl.verify_result();
    let why = error.ssl_error().map_or_else(|| error.to_string(), reason);
    if verified != X509VerifyResult::OK && why.contains("certificate verify failed") {
        Error::Certificate(verified.error_string().to_owned())
    } else if !ssl.is_init_finished()
        && ["wrong version number", "packet length too long"].iter().any(|r| why.contains(r))
    {
        Error::Protocol(format!("{why} (the other side does not speak TLS on this connection)"))
    } else {
        Error::Protocol(why)
    }
}
