//! A client as one line of `name=value` pairs. They have the order in which Redis prints them, because tools split that line.

use super::Core;
use crate::clients::tracking::Mode;
use crate::clients::{Client, ClientFlags, ClientKey};
use crate::error::{Error, Result};
use resp::Protocol;
use std::fmt::Write;

/// The letters of a client's state, `N` where there is nothing to tell.
fn flag_letters(client: &Client) -> String {
    let has = |flag| client.flags.any(flag);
    let mut text = String::new();
    for (on, letter) in [
        (has(ClientFlags::MONITOR), 'O'),
        (has(ClientFlags::REPLICA) && !has(ClientFlags::MONITOR), 'S'),
        (has(ClientFlags::PRIMARY), 'M'),
        (has(ClientFlags::PUBSUB), 'P'),
        (has(ClientFlags::MULTI), 'x'),
        (has(ClientFlags::BLOCKED | ClientFlags::POSTPONED), 'b'),
        (has(ClientFlags::TRACKING), 't'),
        (client.tracking.as_ref().is_some_and(|t| t.broken), 'R'),
        (client.tracking.as_ref().is_some_and(|t| t.mode == Mode::Broadcast), 'B'),
        (has(ClientFlags::DIRTY_CAS), 'd'),
        (has(ClientFlags::CLOSE_AFTER_REPLY), 'c'),
        (has(ClientFlags::CLOSING), 'A'),
        (has(ClientFlags::UNIX), 'U'),
        (has(ClientFlags::READONLY), 'r'),
        (has(ClientFlags::NO_EVICT), 'e'),
        (has(ClientFlags::NO_TOUCH), 'T'),
    ] {
        if on {
            text.push(letter);
        }
    }
    if text.is_empty() { "N".into() } else { text }
}

/// Bytes of the fixed buffer, and of each further block, that Redis keeps replies in.
const REPLY_BLOCK_BYTES: usize = 16 << 10;

/// The id of the client that gets a client's invalidation messages; 0 where it is itself, -1 where it does not track.
pub(crate) fn redirection(client: &Client) -> i64 {
    client.tracking.as_ref().map_or(-1, |t| t.redirect.unwrap_or(0) as i64)
}

impl Core {
    /// A client as `CLIENT LIST` shows it, without a line end.
    /// `argv_bytes` are those of the running request, where it is this client's.
    pub fn client_line(&self, key: ClientKey, argv_bytes: usize) -> String {
        self.client_line_with(key, argv_bytes, |name| name.into())
    }

    /// The same line for the log, where names are user data.
    pub fn logged_client_line(&self, key: ClientKey) -> String {
        let shown = |name: &[u8]| match name {
            [] => name.into(),
            _ => base::private::Private(String::from_utf8_lossy(name)).to_string().into_bytes().into(),
        };
        self.client_line_with(key, 0, shown)
    }

    /// The same line with all names as `shown` gives them.
    pub(crate) fn client_line_with(&self, key: ClientKey, argv_bytes: usize, shown: fn(&[u8]) -> Box<[u8]>) -> String {
        let client = &self.clients[key];
        // The running client's output and database are with the engine until its requests are done.
        let running = key == self.clients.current;
        let (out, db) = if running { (&self.out, self.store.db) } else { (&client.out, client.db) };
        let name = |bytes: &[u8]| base::text::as_word(&String::from_utf8_lossy(&shown(bytes))).into_owned();
        let command = client.last_command.and_then(|i| self.table.iter_all().find(|c| c.index == i));
        let multi_bytes = client.queued.memory_bytes();
        let waiting_bytes = self.blocking.request_of(key).map_or(0, |request| request.args().raw().len());
        let argv_bytes = if running { argv_bytes } else { client.traffic.argument_bytes + waiting_bytes };
        // Redis shows what fits its fixed buffer as obl and the rest as a list of blocks.
        let waiting = out.len() + client.traffic.sending_bytes;
        let obl = waiting.min(REPLY_BLOCK_BYTES);
        let omem = waiting - obl;
        let total = self.client_memory_bytes(key) + if running { argv_bytes } else { 0 };
        let mut text = String::with_capacity(400);
        let seconds_since = |at_ms: i64| (self.clock.steady_ms - at_ms).max(0) / 1000;
        let _ = write!(
            text,
            "id={} addr={} laddr={} fd={} name={} age={} idle={} flags={} db={db} sub={} psub={} ssub={} multi={} watch={} qbuf={} qbuf-free={} argv-mem={} multi-mem={multi_bytes} rbs={} rbp={} obl={} oll={} omem={omem} tot-mem={total} events={} cmd={} user={} redir={} resp={} lib-name={} lib-ver={} tot-net-in={} tot-net-out={} tot-cmds={}",
            client.id,
            client.addr,
            client.laddr,
            client.fd,
            name(&client.name),
            seconds_since(client.created_ms),
            seconds_since(client.active_ms),
            flag_letters(client),
            client.subscriptions.channels.len(),
            client.subscriptions.patterns.len(),
            client.subscriptions.shard.len(),
            if client.flags.any(ClientFlags::MULTI) { client.queued.len() as i64 } else { -1 },
            client.watched.len(),
            client.traffic.query_bytes,
            client.traffic.query_capacity.saturating_sub(client.traffic.query_bytes + client.traffic.argument_bytes),
            argv_bytes,
            out.buf.capacity(),
            waiting,
            obl,
            omem.div_ceil(REPLY_BLOCK_BYTES),
            if omem > 0 { "rw" } else { "r" },
            command.map_or("NULL", |c| c.spec.name),
            if client.flags.any(ClientFlags::PRIMARY) {
                "(superuser)".into()
            } else {
                name(self.acl.users.name(client.user))
            },
            redirection(client),
            if out.protocol == Protocol::V3 { 3 } else { 2 },
            name(&client.lib_name),
            name(&client.lib_version),
            client.traffic.received_bytes,
            client.traffic.sent_bytes,
            client.traffic.commands,
        );
        text
    }
}

/// Whether a client's name is one that `CLIENT LIST` can show.
pub fn check_name(name: &[u8]) -> Result {
    if name.iter().all(|b| (b'!'..=b'~').contains(b)) {
        Ok(())
    } else {
        Err(Error::fixed("ERR Client names cannot contain spaces, newlines or special characters."))
    }
}
