//! The connection from a slot migration's source to the client port of its target.

use super::outflow::{Outflow, SnapshotFailed};
use crate::dispatch::Context;
use crate::io::Peer;
use cluster::moves::{JobEvent, Message};
use net::{ConnId, SendFlags};
use resp::Value;
use std::io;
use std::net::SocketAddr;

/// The limit of buffered input. A target sends only short messages and errors.
const INPUT_BYTES_MAX: usize = 64 << 10;
/// The most chunks that one round sends, so that clients get their turn.
const SENDS_PER_ROUND: usize = 4;

/// What the export expects next from the target.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Awaited {
    Connection,
    Login,
    Acceptance,
    Messages,
}

/// The connection of one export, and what it has yet to send.
pub struct Export {
    address: SocketAddr,
    /// The host that the target's certificate has to name.
    host: String,
    conn: Option<ConnId>,
    awaited: Awaited,
    input: Vec<u8>,
    /// The length of the queue in bytes, as last reported to the core.
    told_bytes: Option<u64>,
    /// The message `PAUSED` is delayed by a `MIGRATE` that began before writes were paused and has yet to delete its keys.
    pub owes_paused: bool,
    /// What is to be sent.
    pub outflow: Outflow,
}

fn unreachable(error: &io::Error) -> JobEvent {
    JobEvent::Broken(format!("Unable to connect to target node: {error}"))
}

impl Export {
    /// An export that is not connected yet. [`Export::flush`] connects it.
    pub fn new(address: SocketAddr, host: String) -> Self {
        let (awaited, outflow) = (Awaited::Connection, Outflow::default());
        Self { address, host, conn: None, awaited, input: Vec::new(), told_bytes: None, owes_paused: false, outflow }
    }

    /// The connection, once there is one.
    pub fn conn(&self) -> Option<ConnId> {
        self.conn
    }

    /// The connection is made, or could not be.
    pub fn connected(&mut self, cx: &mut Context, conn: ConnId, result: io::Result<()>) -> Option<JobEvent> {
        if let Err(error) = result.and_then(|()| cx.connections.connected(conn)) {
            return Some(unreachable(&error));
        }
        let Some(login) = crate::config::login(cx.engine.config()) else {
            self.awaited = Awaited::Acceptance;
            return Some(JobEvent::Opened);
        };
        self.outflow.push_words(login.words().into_iter());
        self.awaited = Awaited::Login;
        None
    }

    /// The target has closed the connection, or it broke.
    pub fn lost(&self, error: Option<io::Error>) -> JobEvent {
        match error.filter(|_| self.awaited == Awaited::Connection) {
            Some(error) => unreachable(&error),
            None => JobEvent::Broken(
                "Connection lost to target. Check CLUSTER GETSLOTMIGRATIONS on the target node for more information."
                    .into(),
            ),
        }
    }

    /// Bytes have arrived.
    pub fn received(&mut self, bytes: &[u8], mut report: impl FnMut(JobEvent)) {
        self.input.extend_from_slice(bytes);
        let mut at = 0;
        loop {
            match resp::parse_value(&self.input[at..]) {
                Ok(Some((value, len))) => {
                    at += len;
                    report(self.read(&value));
                }
                Ok(None) if self.input.len() - at <= INPUT_BYTES_MAX => break,
                Ok(None) | Err(_) => {
                    at = self.input.len();
                    report(JobEvent::Broken("The target has sent something that is no RESP message".into()));
                    break;
                }
            }
        }
        self.input.drain(..at);
    }

    fn read(&mut self, value: &Value) -> JobEvent {
        let broken = |what: &str| {
            let text = String::from_utf8_lossy(value.as_bytes().unwrap_or_default());
            JobEvent::Broken(format!("{what}: -{}", text.chars().take(512).collect::<String>()))
        };
        let (is_error, is_ok) = (matches!(value, Value::Error(_)), value.as_bytes() == Some(b"OK"));
        match self.awaited {
            Awaited::Login if is_ok => {
                self.awaited = Awaited::Acceptance;
                JobEvent::Opened
            }
            Awaited::Acceptance if is_ok => {
                self.awaited = Awaited::Messages;
                JobEvent::Accepted
            }
            Awaited::Connection | Awaited::Login => broken("Failed to AUTH to target node"),
            Awaited::Acceptance => broken("Received error during handshake to target"),
            Awaited::Messages if is_error => broken("The target has failed to process a command"),
            Awaited::Messages => {
                let words: Vec<_> = value.elements().iter().filter_map(Value::as_bytes).collect();
                let is_ours = |pair: &[&[u8]]| pair.concat().eq_ignore_ascii_case(b"CLUSTERSYNCSLOTS");
                let message = words.split_at_checked(2).filter(|(name, _)| is_ours(name));
                match message.and_then(|(_, rest)| Message::parse(rest).ok()) {
                    Some(message) => JobEvent::Message(message),
                    None => JobEvent::Broken("Unknown SYNCSLOTS subcommand used".into()),
                }
            }
        }
    }

    /// Connects or sends. Returns whether the next round can send more at once.
    pub fn flush(&mut self, cx: &mut Context, mut report: impl FnMut(JobEvent)) -> bool {
        let Some(conn) = self.conn else {
            let config = cx.engine.config();
            let connector = cx.encryption.connector(config).map(|all| all.for_host(&self.host));
            match cx.connections.connect(Peer::Node, self.address, config.bind_source_addr.0, connector.as_ref()) {
                Ok(conn) => self.conn = Some(conn),
                Err(error) => report(unreachable(&error)),
            }
            return false;
        };
        let mut sends = 0;
        while sends < SENDS_PER_ROUND && cx.connections.get(conn).is_some_and(|conn| !conn.is_sending()) {
            match self.outflow.pop() {
                Ok(Some(bytes)) => _ = cx.connections.send(conn, bytes, SendFlags::default()),
                Ok(None) => break,
                Err(SnapshotFailed) => {
                    report(JobEvent::Broken("Failed to perform snapshot".into()));
                    break;
                }
            }
            sends += 1;
        }
        let queued = self.outflow.queued_bytes();
        if self.outflow.has_sent_snapshot() && self.told_bytes.replace(queued) != Some(queued) {
            report(JobEvent::Unsent(queued));
        }
        sends == SENDS_PER_ROUND
    }
}
