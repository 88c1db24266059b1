//! A crowd of clients on `primary-port` does not stop a group: neither by its TLS handshakes, nor by the connections that it holds.

mod failovers;
mod handshakes;
mod leaks;

use crate::support::missing;
use tls::{Authority, Connector, Identity, Priority, Session, Settings};

/// Whether this process may open so many sockets, beside those of the other tests.
fn has_files_for(sockets: usize) -> bool {
    let wanted = sockets as u64 + 8000;
    let has_files = net::raise_nofile(wanted) >= wanted;
    if !has_files {
        missing(&format!("{wanted} open files"));
    }
    has_files
}

/// Makes connections of this class.
fn connector([certificate, key, authority]: [String; 3], priority: Priority) -> Connector {
    let identity = Identity { certificate, key, password: String::new() };
    let authority = Authority { file: authority, folder: String::new() };
    Settings { identity, authority, ..Settings::default() }.connector().unwrap().with_priority(priority)
}

/// A new session and its first message. Sent over many connections, the message costs a server as much as so many clients, and the
/// test nothing.
fn hello(connector: &Connector) -> (Session, Vec<u8>) {
    let mut session = Session::connect(connector);
    assert_eq!(session.handshake(), Ok(false));
    let bytes = session.take_output();
    (session, bytes)
}
