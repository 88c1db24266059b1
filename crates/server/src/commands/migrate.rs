//! MIGRATE: sends keys to another server, and removes them here once the target has them.
//!
//! As in Redis, no other client is served meanwhile, and the timeout applies to each step (connect, send, reply). A key
//! is always on one of the two servers, or with COPY on both. Values and expiry times are sent as arguments of
//! `RESTORE`, all keys in one pipeline.

use crate::drivers::migration::Destination;
use crate::os::descriptors::Lease;
use crate::os::log::log;
use crate::services::Services;
use client::Connection;
use engine::commands::dump::dumped;
use engine::commands::options::{int, is};
use engine::engine::Engine;
use engine::error::{self, Error, Result};
use engine::notify::Classes;
use resp::{Args, Value};
use std::io;
use std::time::Duration;
use tls::Connector;

/// The timeout to use if the given one is missing or below a millisecond.
const TIMEOUT_MS: i64 = 1000;

/// What the request asks for.
struct Migration<'a> {
    copy: bool,
    replace: bool,
    /// The arguments of AUTH.
    login: Vec<&'a [u8]>,
    keys: Vec<&'a [u8]>,
}

impl<'a> Migration<'a> {
    fn parse(a: &'a Args) -> Result<Self> {
        let mut this = Self { copy: false, replace: false, login: Vec::new(), keys: vec![&a[3]] };
        let mut i = 6;
        while let Some(word) = a.get(i) {
            let login = |n| (i + n < a.len()).then(|| (i + 1..=i + n).map(|at| &a[at]).collect()).ok_or(error::SYNTAX);
            match () {
                () if is(word, "COPY") => this.copy = true,
                () if is(word, "REPLACE") => this.replace = true,
                () if is(word, "AUTH") => {
                    this.login = login(1)?;
                    i += 1;
                }
                () if is(word, "AUTH2") => {
                    this.login = login(2)?;
                    i += 2;
                }
                () if is(word, "KEYS") && !a[3].is_empty() => {
                    return Err(Error::fixed(
                        "ERR When using MIGRATE KEYS option, the key argument must be set to the empty string",
                    ));
                }
                () if is(word, "KEYS") => {
                    this.keys = a.iter_from(i + 1).collect();
                    break;
                }
                () => return Err(error::SYNTAX),
            }
            i += 1;
        }
        Ok(this)
    }
}

/// `MIGRATE host port key|"" db timeout [COPY] [REPLACE] [AUTH password | AUTH2 user password] [KEYS key …]`
pub fn migrate(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    let Migration { copy, replace, login, keys } = Migration::parse(a)?;
    let (timeout, db) = (int(&a[5])?, int(&a[4])?);
    let timeout = Duration::from_millis(if timeout > 0 { timeout } else { TIMEOUT_MS } as u64);
    let mut requests = Vec::new();
    let mut there: Vec<&[u8]> = Vec::new();
    if !login.is_empty() {
        let words = [&[&b"AUTH"[..]][..], &login].concat();
        resp::encode_command(&mut requests, words.into_iter());
    }
    resp::encode_command(&mut requests, [&b"SELECT"[..], db.to_string().as_bytes()].into_iter());
    for key in keys {
        let Some((payload, expires_at)) = dumped(e, key)? else { continue };
        let ttl = expires_at.map_or(0, |at| (at - e.store.now_ms).max(1)).to_string();
        // The target does not own the slot yet.
        let restore = if e.config.is_cluster() { "RESTORE-ASKING" } else { "RESTORE" };
        let words = [restore.as_bytes(), key, ttl.as_bytes(), &payload, b"REPLACE"];
        let used = if replace { &words[..] } else { &words[..4] };
        resp::encode_command(&mut requests, used.iter().copied());
        there.push(key);
    }
    if there.is_empty() {
        e.out.simple("NOKEY");
        return Ok(());
    }
    // Clients match Redis's text, so the cause goes to the log.
    let failed = |why: &io::Error, what: &str| {
        let [host, port] = [&a[1], &a[2]].map(String::from_utf8_lossy);
        let why = if is_timeout(why) { "timed out".to_owned() } else { why.to_string() };
        log!(Warning, "MIGRATE to {host}:{port} failed: {why}");
        Error::new(format!("IOERR error or timeout {what}"))
    };
    let connector = services.encryption.cluster_connector(&e.config);
    let connector = connector.map(|connector| connector.for_host(&String::from_utf8_lossy(&a[1])));
    let destination = Destination {
        host: a[1].into(),
        port: a[2].into(),
        login: login.iter().map(|&word| word.into()).collect(),
        is_encrypted: connector.is_some(),
    };
    let ask = |mut target: Connection| {
        target.set_timeout(timeout).map_err(|why| (why, "connecting to the client"))?;
        target.write_while_it_moves(&requests, timeout).map_err(|why| (why, "writing to target instance"))?;
        let first = target.reply().map_err(|why| (why, "reading to target instance"))?;
        Ok((target, first))
    };
    let (mut target, first) = match services.targets.take(&destination).map(ask) {
        Some(Ok(answered)) => answered,
        Some(Err((why, what))) if is_timeout(&why) => return Err(failed(&why, what)),
        // The target may have closed a cached connection in the meantime.
        Some(Err(_)) | None => {
            let fresh = connect(a, timeout, connector.as_ref()).map_err(|why| {
                // Redis notices a refused connection only when it writes.
                failed(
                    &why,
                    if why.kind() == io::ErrorKind::ConnectionRefused {
                        "writing to target instance"
                    } else {
                        "connecting to the client"
                    },
                )
            })?;
            ask(fresh).map_err(|(why, what)| {
                if connector.is_none() && !is_timeout(&why) {
                    log!(Warning, "The target of MIGRATE sent no reply. If its port speaks TLS, set `tls-cluster yes`");
                }
                failed(&why, what)
            })?
        }
    };
    let mut first = Some(first);
    let mut answer = || first.take().map_or_else(|| target.reply(), Ok);
    let mut refusal = None;
    let mut note = |reply: &Value| {
        let Value::Error(text) = reply else { return true };
        refusal.get_or_insert_with(|| [b"ERR Target instance replied with error: ", &text[..]].concat());
        false
    };
    let mut moved = Vec::new();
    let mut broken = None;
    // If AUTH or SELECT fails, the target refuses the keys or stores them in the wrong database, so they stay here.
    let mut is_ready = true;
    for _ in 0..1 + usize::from(!login.is_empty()) {
        match answer() {
            Ok(reply) => is_ready &= note(&reply),
            Err(why) => return Err(failed(&why, "reading to target instance")),
        }
    }
    for key in there {
        match answer() {
            Ok(reply) if note(&reply) && is_ready => moved.push(key),
            Ok(_) => {}
            Err(why) => {
                broken = Some(why);
                break;
            }
        }
    }
    if broken.is_none()
        && is_ready
        && let Some(lease) = Lease::take(&e.config)
        // Idle connections must leave room for one full sync.
        && let [Some(_), Some(_)] = [Lease::take(&e.config), Lease::take(&e.config)]
    {
        services.targets.keep(destination, target, lease, e.steady_ms);
    }
    if !copy {
        remove(e, &moved);
    }
    match (refusal, broken) {
        // Keys that the target has not confirmed stay here too.
        (None, Some(why)) => Err(failed(&why, "reading to target instance")),
        (None, None) => {
            e.out.ok();
            Ok(())
        }
        (Some(text), _) => Err(Error::new(text)),
    }
}

fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut)
}

fn connect(a: &Args, timeout: Duration, connector: Option<&Connector>) -> io::Result<Connection> {
    let host = String::from_utf8_lossy(&a[1]);
    let port =
        base::num::parse_i64(&a[2]).and_then(|port| u16::try_from(port).ok()).ok_or(io::ErrorKind::InvalidInput)?;
    let connection = Connection::tcp(&host, port, timeout)?;
    connection.set_timeout(timeout)?;
    match connector {
        Some(connector) => connection.secure(connector),
        None => Ok(connection),
    }
}

/// Removes the keys that the target has confirmed.
fn remove(e: &mut Engine, keys: &[&[u8]]) {
    let mut words = vec![&b"DEL"[..]];
    for key in keys {
        if e.store.delete(key) {
            e.store.changed(Classes::GENERIC, "del", key, 1);
            words.push(key);
        }
    }
    if words.len() > 1 {
        let db = e.store.db;
        e.store.fx.rewrite(db, &words);
    }
}
