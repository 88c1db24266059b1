//! Why a connection has failed: a cause that code can match on, and the words of the system or of OpenSSL for people.

use std::{fmt, io};
use tls::{Distrust, HandshakeError};

/// The step at which a connection has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The host name has no address.
    Unresolved,
    /// The port refuses connections.
    Closed,
    /// The server's certificate is not accepted.
    Distrusted(Distrust),
    /// TLS has failed for another reason, or only one side speaks it.
    Tls,
    /// Anything else, such as a timeout.
    Silent,
}

/// A connection that has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unreached {
    /// Where it has failed.
    pub cause: Cause,
    text: String,
}

impl Unreached {
    /// A failure with this cause, and these words for people.
    pub fn new(cause: Cause, text: impl Into<String>) -> Self {
        Self { cause, text: text.into() }
    }

    /// Wraps the failure for a function that returns I/O errors. The conversion back keeps the cause.
    pub(crate) fn into_io(self, kind: io::ErrorKind) -> io::Error {
        io::Error::new(kind, self)
    }
}

impl fmt::Display for Unreached {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for Unreached {}

impl From<io::Error> for Unreached {
    fn from(error: io::Error) -> Self {
        let cause = match error.get_ref() {
            Some(inner) if inner.is::<tls::Error>() => Cause::Tls,
            Some(inner) => inner.downcast_ref::<Self>().map_or(Cause::Silent, |inner| inner.cause),
            None if error.kind() == io::ErrorKind::ConnectionRefused => Cause::Closed,
            None => Cause::Silent,
        };
        // A socket's timeout is reported as `WouldBlock`.
        let error = if error.kind() == io::ErrorKind::WouldBlock { io::ErrorKind::TimedOut.into() } else { error };
        Self::new(cause, reason(&error))
    }
}

impl From<HandshakeError> for Unreached {
    fn from(error: HandshakeError) -> Self {
        let cause = match &error {
            HandshakeError::Refused(_, Some(why)) => Cause::Distrusted(*why),
            // The kernel accepts connections for a frozen server, which then sends no handshake.
            HandshakeError::TimedOut => Cause::Silent,
            HandshakeError::Refused(_, None) | HandshakeError::Settings(_) | HandshakeError::Io(_) => Cause::Tls,
        };
        Self::new(cause, error.to_string())
    }
}

/// A failure of which only the words are known.
impl From<&str> for Unreached {
    fn from(text: &str) -> Self {
        Self::new(Cause::Silent, text)
    }
}

/// An I/O error in the system's words, without the error number.
pub fn reason(error: &io::Error) -> String {
    if error.kind() == io::ErrorKind::TimedOut {
        return "Connection timed out".into();
    }
    let text = error.to_string();
    text.split(" (os error").next().unwrap_or("").to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cause_comes_from_the_error_and_not_from_its_words() {
        let misleading = "Connection refused: the certificate has expired, and TLS failed to lookup address";
        for (error, cause) in [
            (io::Error::other(misleading), Cause::Silent),
            (io::ErrorKind::ConnectionRefused.into(), Cause::Closed),
            (io::ErrorKind::WouldBlock.into(), Cause::Silent),
            (io::Error::other(tls::Error::Protocol("alert".into())), Cause::Tls),
            (Unreached::new(Cause::Unresolved, "Nom inconnu").into_io(io::ErrorKind::NotFound), Cause::Unresolved),
        ] {
            assert_eq!(Unreached::from(error).cause, cause);
        }
        assert_eq!(Unreached::from(HandshakeError::TimedOut).cause, Cause::Silent);
    }
}
