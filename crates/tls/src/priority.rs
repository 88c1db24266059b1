//! Whose handshake a busy server runs first.
//!
//! A group's own links and the links of relayed clients arrive at the same port, so the side that connects says which it is, in an
//! extension of its first message. Other servers ignore an unknown extension, whereas some proxies refuse an unknown ALPN protocol.
//! Anybody can send the hint: it is no identity, and must decide nothing but an order.

use openssl::error::ErrorStack;
use openssl::ex_data::Index;
use openssl::ssl::{ExtensionContext, Ssl, SslContextBuilder};
use std::sync::OnceLock;

/// The extension's number, from the range for private use (RFC 8446, section 11).
const EXTENSION: u16 = 0xff52;
/// How far the hint is looked for. OpenSSL writes it before its own extensions, so only the list of ciphers can be long before it.
const SEARCHED_BYTES: usize = 1024;

/// The classes of connections, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Priority {
    /// A link that servers need for themselves: for votes, replication and the like.
    Group,
    /// A connection without a hint: a tool, a client of the ordinary port, or a server of another release.
    Ordinary,
    /// A client of `primary-port`, or the link that relays one.
    Crowd,
}

impl Priority {
    /// The contents of the extension.
    fn hint(self) -> Option<&'static [u8]> {
        match self {
            Self::Group => Some(b"rekindle:group"),
            Self::Ordinary => None,
            Self::Crowd => Some(b"rekindle:crowd"),
        }
    }

    /// The class that the first bytes of a connection ask for. They are not encrypted yet, and a wrong match changes only an order, so
    /// a search does instead of a parser.
    pub fn hinted_by(first_bytes: &[u8]) -> Self {
        let searched = &first_bytes[..first_bytes.len().min(SEARCHED_BYTES)];
        let is_there = |hint: &[u8]| searched.windows(hint.len()).any(|bytes| bytes == hint);
        [Self::Group, Self::Crowd]
            .into_iter()
            .find(|class| class.hint().is_some_and(is_there))
            .unwrap_or(Self::Ordinary)
    }

    /// Makes a connection send this hint, if its context has had [`send_hints`].
    pub(crate) fn announce(self, ssl: &mut Ssl) {
        ssl.set_ex_data(index(), self);
    }
}

/// Where OpenSSL keeps a connection's class.
fn index() -> Index<Ssl, Priority> {
    static INDEX: OnceLock<Index<Ssl, Priority>> = OnceLock::new();
    *INDEX.get_or_init(|| Ssl::new_ex_index().expect("only memory is needed"))
}

/// Lets the connections of a context send their hints.
pub(crate) fn send_hints(context: &mut SslContextBuilder) -> Result<(), ErrorStack> {
    context.add_custom_ext(
        EXTENSION,
        ExtensionContext::CLIENT_HELLO,
        |ssl, _, _| Ok(ssl.ex_data(index()).and_then(|class| class.hint())),
        |_, _, _, _| Ok(()),
    )
}
