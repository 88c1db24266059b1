//! A sentinel's own connections: to the servers that it watches, and to other sentinels. What happens on them becomes an [`Event`].

use crate::dispatch::Context;
use crate::io::Peer;
use crate::listening::encryption::TLS_HINT;
use crate::os::log::log;
use ::sentinel::{Event, LinkId, Reply};
use net::{ConnId, DataSlot, SendFlags};
use resp::Value;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;

/// No reply that a sentinel asks for is longer than this, so a longer one closes the link.
const REPLY_BYTES_MAX: usize = 2 << 20;
/// A link is closed when more bytes than this are queued for a peer that does not read.
const OUTPUT_BYTES_MAX: usize = 1 << 20;

/// One connection.
#[derive(Debug)]
struct Link {
    conn: ConnId,
    /// Received bytes that do not form a complete reply yet.
    input: Vec<u8>,
    /// Bytes to send once the previous send has completed.
    output: Vec<u8>,
}

/// All links.
#[derive(Debug, Default)]
pub struct Links {
    by_id: BTreeMap<LinkId, Link>,
    by_conn: BTreeMap<ConnId, LinkId>,
}

impl Links {
    /// Starts to connect.
    pub fn open(&mut self, cx: &mut Context, link: LinkId, host: &str, address: SocketAddr) -> Option<Event> {
        let connector = cx.encryption.connector(cx.engine.config()).map(|connector| connector.for_host(host));
        let source = cx.engine.config().bind_source_addr.0;
        match cx.connections.connect(Peer::Watched, address, source, connector.as_ref()) {
            Ok(conn) => {
                self.by_id.insert(link, Link { conn, input: Vec::new(), output: Vec::new() });
                self.by_conn.insert(conn, link);
                None
            }
            Err(error) => Some(Event::LinkClosed { link, reason: error.to_string() }),
        }
    }

    /// Handles the result of connecting.
    pub fn connected(&mut self, cx: &mut Context, id: ConnId, result: io::Result<()>) -> Option<Event> {
        let (link, (_, own)) = (*self.by_conn.get(&id)?, cx.connections.addresses(id));
        let ip = own.rsplit_once(':').and_then(|(ip, _)| ip.trim_start_matches('[').trim_end_matches(']').parse().ok());
        match result.and_then(|()| ip.ok_or_else(|| io::ErrorKind::NotConnected.into())) {
            Ok(local) => {
                if let Err(error) = cx.connections.connected(id) {
                    log!(Verbose, "Can't set TCP_NODELAY on a link: {error}");
                }
                Some(Event::LinkOpened { link, local })
            }
            Err(error) => self.fail(cx, link, error.to_string()),
        }
    }

    /// Handles received bytes, and passes each complete reply to `take`.
    pub fn received(
        &mut self,
        cx: &mut Context,
        id: ConnId,
        slot: DataSlot,
        mut take: impl FnMut(Event),
    ) -> Option<Event> {
        let link = *self.by_conn.get(&id)?;
        let (input, mut at) = (&mut self.by_id.get_mut(&link)?.input, 0);
        input.extend_from_slice(cx.connections.net().data(slot));
        let reason = loop {
            match resp::parse_value(&input[at..]) {
                Ok(Some((value, len))) => {
                    at += len;
                    take(Event::Received { link, reply: reply(value) });
                }
                Ok(None) if input.len() - at > REPLY_BYTES_MAX => {
                    break "a reply is longer than any that a sentinel asks for".into();
                }
                Ok(None) => {
                    input.drain(..at);
                    return None;
                }
                Err(error) => break error.to_string(),
            }
        };
        self.fail(cx, link, reason)
    }

    /// The peer has closed a connection, or it broke.
    pub fn lost(&mut self, cx: &mut Context, id: ConnId, error: Option<io::Error>) -> Option<Event> {
        let mut reason = error.map_or_else(|| "Connection closed".into(), |error| error.to_string());
        // The sentinel logs the reason only if no reply has come.
        if !cx.engine.config().tls_replication {
            reason = format!("{reason}. {TLS_HINT}");
        }
        self.fail(cx, *self.by_conn.get(&id)?, reason)
    }

    /// Sends a command.
    pub fn send(&mut self, cx: &mut Context, link: LinkId, args: &[Vec<u8>]) -> Option<Event> {
        let Link { conn, output, .. } = self.by_id.get_mut(&link)?;
        resp::encode_command(output, args.iter().map(Vec::as_slice));
        if output.len() > OUTPUT_BYTES_MAX {
            return self.fail(cx, link, "it does not read what is sent to it".into());
        }
        let id = *conn;
        self.flush(cx, id);
        None
    }

    /// Sends a connection's queued output, unless a send is in progress.
    pub fn flush(&mut self, cx: &mut Context, id: ConnId) {
        let Some(link) = self.by_conn.get(&id).and_then(|link| self.by_id.get_mut(link)) else { return };
        let Some(conn) = cx.connections.get_mut(id).filter(|conn| !conn.is_sending() && !link.output.is_empty()) else {
            return;
        };
        let output = std::mem::replace(&mut link.output, conn.take_spare());
        cx.engine.stats_mut().net_out += output.len() as u64;
        cx.connections.send(id, output, SendFlags::default());
    }

    /// Closes a connection.
    pub fn close(&mut self, cx: &mut Context, link: LinkId) {
        if let Some(Link { conn, .. }) = self.by_id.remove(&link) {
            self.by_conn.remove(&conn);
            cx.discard(conn);
        }
    }

    fn fail(&mut self, cx: &mut Context, link: LinkId, reason: String) -> Option<Event> {
        self.close(cx, link);
        Some(Event::LinkClosed { link, reason })
    }
}

/// Converts a RESP value to the state machine's reply type.
fn reply(value: Value) -> Reply {
    match value {
        Value::Null => Reply::Null,
        Value::Simple(text) => Reply::Status(text),
        Value::Error(text) => Reply::Error(text),
        Value::Int(n) => Reply::Int(n),
        Value::Bool(b) => Reply::Int(i64::from(b)),
        Value::Double(x) => Reply::Bulk(x.to_string().into_bytes()),
        Value::Bulk(bytes) | Value::BigNumber(bytes) | Value::Verbatim(_, bytes) => Reply::Bulk(bytes),
        Value::Array(values) | Value::Set(values) | Value::Push(values) => {
            Reply::Array(values.into_iter().map(reply).collect())
        }
        Value::Map(pairs) => Reply::Map(pairs.into_iter().map(|(name, value)| (reply(name), reply(value))).collect()),
    }
}
