//! The part of `MIGRATE` that needs no engine, and so runs on any thread: it encodes values, sends them as arguments of `RESTORE` in one
//! pipeline, and reads the replies. The timeout applies to each step (connect, send, reply), as in Redis.

use super::targets::Destination;
use crate::os::log::log;
use client::Connection;
use engine::commands::dump::Dump;
use engine::error::{Error, Result};
use resp::Value;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tls::Connector;

/// The size of one write to the socket. Between two writes a thread checks whether it must stop. A longer payload is sent from its own
/// buffer.
const PIECE_BYTES: usize = 1 << 20;

/// Flags that the event loop and the thread of a `MIGRATE` share while the thread runs.
#[derive(Debug, Default)]
pub struct Changes {
    /// Another node of the shard has become the primary and has the keys. That node may migrate newer values, which this `MIGRATE` must not
    /// overwrite.
    pub is_replaced: AtomicBool,
    /// The slot has left the shard, so what the target has under these keys may be newer.
    pub has_lost_slot: AtomicBool,
    /// The thread has freed its requests, and only waits for replies.
    pub is_sent: AtomicBool,
}

/// All that one `MIGRATE` sends, and where.
pub struct Exchange {
    pub destination: Destination,
    pub connector: Option<Connector>,
    pub timeout: Duration,
    /// The database at the target.
    pub db: i64,
    /// The target is in a cluster, and does not own the slot yet.
    pub is_asking: bool,
    pub replace: bool,
    pub values: Vec<Dump>,
    pub changes: Arc<Changes>,
}

/// How an exchange has ended.
pub struct Outcome {
    /// The keys that the target has confirmed.
    pub moved: Vec<Box<[u8]>>,
    /// The connection, if all replies have come, so that it can be used again.
    pub connection: Option<(Destination, Connection)>,
    /// The error for the client.
    pub result: Result,
}

impl Outcome {
    /// No key is known to have moved.
    pub fn failure(error: Error) -> Self {
        Self { moved: Vec::new(), connection: None, result: Err(error) }
    }
}

/// Why the target has not answered, and the failed step as Redis's error text names it.
type Broken = (io::Error, &'static str);

const CONNECTING: &str = "connecting to the client";
const WRITING: &str = "writing to target instance";
const READING: &str = "reading to target instance";

impl Exchange {
    /// Sends the values, on the `cached` connection if that still works. `now_ms` gives the Unix time.
    pub fn run(self, cached: Option<Connection>, now_ms: impl Fn() -> i64) -> Outcome {
        let (opening, commands) = self.opening();
        match self.requests(opening, now_ms).and_then(|requests| self.send(cached, &requests)) {
            Ok((target, first)) => self.read_replies(target, first, commands),
            Err(error) => Outcome::failure(error),
        }
    }

    /// Like `run`, in two steps: takes a turn at the target, and then sends the values on that same connection, unless `confirm` fails.
    pub fn run_in_turn(
        self,
        cached: Option<Connection>,
        now_ms: impl Fn() -> i64,
        confirm: impl FnOnce() -> Result,
    ) -> Outcome {
        let sent = self.requests(resp::Out::default(), now_ms).and_then(|requests| {
            let target = self.take_turn(cached)?;
            confirm()?;
            self.ask(target, &requests).map_err(|broken| self.failed(&broken))
        });
        match sent {
            Ok((target, first)) => self.read_replies(target, first, 0),
            Err(error) => Outcome::failure(error),
        }
    }

    fn take_turn(&self, cached: Option<Connection>) -> Result<Connection> {
        let (mut opening, commands) = self.opening();
        resp::encode_command(&mut opening.buf, [&b"ASKING"[..]].into_iter());
        let (mut target, first) = self.send(cached, &[opening.buf])?;
        for reply in std::iter::once(Ok(first)).chain((0..commands).map(|_| target.reply())) {
            if let Value::Error(text) = reply.map_err(|why| self.failed(&(why, READING)))? {
                return Err(Error::new(refusal_with(&text)));
            }
        }
        Ok(target)
    }

    /// The commands that come before the values, and their number.
    fn opening(&self) -> (resp::Out, usize) {
        let (mut out, login) = (resp::Out::default(), &self.destination.login);
        if !login.is_empty() {
            out.array(1 + login.len());
            out.bulk(b"AUTH");
            login.iter().for_each(|word| out.bulk(word));
        }
        resp::encode_command(&mut out.buf, [&b"SELECT"[..], self.db.to_string().as_bytes()].into_iter());
        (out, 1 + usize::from(!login.is_empty()))
    }

    /// The pipeline that begins with `out`, in pieces.
    fn requests(&self, mut out: resp::Out, now_ms: impl Fn() -> i64) -> Result<Vec<Vec<u8>>> {
        let payloads = self.values.iter().map(Dump::payload).collect::<Result<Vec<_>>>()?;
        let replace = self.replace && !self.changes.has_lost_slot.load(Ordering::Relaxed);
        let mut pieces = Vec::new();
        for (value, payload) in self.values.iter().zip(payloads) {
            out.array(4 + usize::from(replace));
            out.bulk(if self.is_asking { b"RESTORE-ASKING" } else { b"RESTORE" });
            out.bulk(value.key());
            out.bulk(value.expire_at().map_or(0, |at| (at - now_ms()).max(1)).to_string().as_bytes());
            if payload.len() > PIECE_BYTES {
                out.raw(format!("${}\r\n", payload.len()).as_bytes());
                pieces.extend([std::mem::take(&mut out.buf), payload]);
                out.raw(b"\r\n");
            } else {
                out.bulk(&payload);
            }
            if replace {
                out.bulk(b"REPLACE");
            }
        }
        pieces.push(out.buf);
        Ok(pieces)
    }

    /// Sends the requests, on a new connection if the cached one has failed. Returns the connection and the first reply.
    fn send(&self, cached: Option<Connection>, requests: &[Vec<u8>]) -> Result<(Connection, Value)> {
        match cached.map(|target| self.ask(target, requests)) {
            Some(Ok(answered)) => return Ok(answered),
            Some(Err(broken)) if is_timeout(&broken.0) => return Err(self.failed(&broken)),
            // The target may have closed a cached connection in the meantime.
            Some(Err(_)) | None => {}
        }
        let fresh = self.connect().map_err(|why| {
            // Redis notices a refused connection only when it writes.
            let step = if why.kind() == io::ErrorKind::ConnectionRefused { WRITING } else { CONNECTING };
            self.failed(&(why, step))
        })?;
        self.ask(fresh, requests).map_err(|broken| {
            if self.connector.is_none() && !is_timeout(&broken.0) && !self.is_replaced() {
                log!(Warning, "The target of MIGRATE sent no reply. If its port speaks TLS, set `tls-cluster yes`");
            }
            self.failed(&broken)
        })
    }

    fn is_replaced(&self) -> bool {
        self.changes.is_replaced.load(Ordering::Relaxed)
    }

    fn connect(&self) -> io::Result<Connection> {
        let Destination { host, port, .. } = &self.destination;
        let port = base::num::parse_i64(port).and_then(|port| u16::try_from(port).ok());
        let port = port.ok_or(io::ErrorKind::InvalidInput)?;
        // As in Redis, `bind-source-addr` does not apply: the target may be in any network.
        let target = (&*String::from_utf8_lossy(host), port);
        let connection =
            Connection::tcp_by(client::dial_from_any_address, target, Some(self.timeout), client::Prefer::default())?;
        connection.set_timeout(self.timeout)?;
        match &self.connector {
            Some(connector) => connection.secure(connector),
            None => Ok(connection),
        }
    }

    fn ask(&self, mut target: Connection, requests: &[Vec<u8>]) -> std::result::Result<(Connection, Value), Broken> {
        target.set_timeout(self.timeout).map_err(|why| (why, CONNECTING))?;
        for piece in requests.iter().flat_map(|piece| piece.chunks(PIECE_BYTES)) {
            if self.is_replaced() {
                return Err((io::Error::other("this node is no longer the primary"), WRITING));
            }
            target.write_while_it_moves(piece, self.timeout).map_err(|why| (why, WRITING))?;
        }
        let first = target.reply().map_err(|why| (why, READING))?;
        Ok((target, first))
    }

    /// Reads the target's replies. The first `opening` of them answer the commands of [`Self::opening`].
    fn read_replies(self, mut target: Connection, first: Value, opening: usize) -> Outcome {
        self.changes.is_sent.store(true, Ordering::Relaxed);
        let mut first = Some(first);
        let mut answer = || first.take().map_or_else(|| target.reply(), Ok);
        let mut refusal = None;
        let mut note = |reply: &Value| {
            let Value::Error(text) = reply else { return true };
            refusal.get_or_insert_with(|| refusal_with(text));
            false
        };
        // If AUTH or SELECT fails, the target refuses the keys or stores them in the wrong database, so they stay here.
        let mut is_ready = true;
        for _ in 0..opening {
            match answer() {
                Ok(reply) => is_ready &= note(&reply),
                Err(why) => return Outcome::failure(self.failed(&(why, READING))),
            }
        }
        let (mut moved, mut broken) = (Vec::new(), None);
        for value in &self.values {
            match answer() {
                Ok(reply) if note(&reply) && is_ready => moved.push(value.key().into()),
                Ok(_) => {}
                // Keys that the target has not confirmed stay here too.
                Err(why) => {
                    broken = Some((why, READING));
                    break;
                }
            }
        }
        let result = match (refusal, &broken) {
            (Some(text), _) => Err(Error::new(text)),
            (None, Some(broken)) => Err(self.failed(broken)),
            (None, None) => Ok(()),
        };
        Outcome { moved, connection: (broken.is_none() && is_ready).then_some((self.destination, target)), result }
    }

    /// Logs the cause of a failure, and returns Redis's error. Clients match that text, so it cannot include the cause.
    fn failed(&self, (why, step): &Broken) -> Error {
        let [host, port] = [&self.destination.host, &self.destination.port].map(|word| String::from_utf8_lossy(word));
        let why = if is_timeout(why) { "timed out".to_owned() } else { why.to_string() };
        log!(Warning, "MIGRATE to {host}:{port} failed: {why}");
        Error::new(format!("IOERR error or timeout {step}"))
    }
}

fn refusal_with(text: &[u8]) -> Vec<u8> {
    [b"ERR Target instance replied with error: ", text].concat()
}

fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut)
}
