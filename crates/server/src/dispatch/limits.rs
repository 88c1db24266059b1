//! The limits of clients' input and output buffers. Replicas have a rule of their own, in the `repl` crate.

use super::context::Context;
use crate::io::{Conn, Peer, UNAUTHENTICATED_INPUT_BYTES, Wait};
use crate::os::log::log;
use engine::clients::tracking::{Interest, Mode};
use engine::clients::{Class, Client, ClientFlags, ClientKey, OUTPUT_LIMIT_BYTES_MIN};
use engine::engine::Engine;
use net::ConnId;
use options::Config;
use options::values::OutputLimit;

/// Closes a client that has not logged in, and keeps sending requests while it leaves its replies unread. Returns whether it did.
pub fn close_unauthenticated_flood(cx: &mut Context, id: ConnId, wait: Wait) -> bool {
    let is_flooding = |conn: &Conn| wait == Wait::Output && conn.input_len() > UNAUTHENTICATED_INPUT_BYTES;
    if !cx.connections.get(id).is_some_and(is_flooding) {
        return false;
    }
    log!(Verbose, "Closing a client that has not logged in and does not read its replies: {}", cx.client_text(id));
    cx.engine.stats_mut().output_limit_closes += 1;
    cx.close(id);
    true
}

/// Whether a connection's unrun input is above `client-query-buffer-limit`.
#[inline]
pub fn exceeds_input_limit(engine: &Engine, conn: &Conn) -> bool {
    conn.input_len() as i64 > engine.config().client_query_buffer_limit.get() && conn.peer != Peer::Primary
}

/// Closes a client whose input is above its limit.
pub fn close_for_input(cx: &mut Context, id: ConnId) {
    log!(Warning, "Closing client that reached max query buffer length: {}", cx.client_text(id));
    cx.engine.stats_mut().query_limit_closes += 1;
    cx.close(id);
}

/// Closes a client whose output is above its limit.
pub fn close_for_output(cx: &mut Context, id: ConnId) {
    log!(Warning, "Client {} scheduled to be closed ASAP for overcoming of output buffer limits.", cx.client_text(id));
    cx.engine.stats_mut().output_limit_closes += 1;
    cx.close(id);
}

/// Closes clients, large ones first, while their total memory exceeds `maxmemory-clients`.
pub fn evict_clients(cx: &mut Context) {
    while let Some(key) = cx.engine.clients().next_evicted(cx.engine.core.steady_ms()) {
        evict_client(cx, key);
    }
}

/// Closes a client for `maxmemory-clients`.
#[cold]
pub fn evict_client(cx: &mut Context, key: ClientKey) {
    log!(Notice, "Evicting client: {}", cx.engine.core.logged_client_line(key));
    discard_evicted(cx, key);
}

/// Closes a client at once to free its buffers, and counts it as evicted.
pub fn discard_evicted(cx: &mut Context, key: ClientKey) {
    cx.engine.stats_mut().evicted_clients += 1;
    match cx.conn_of(key) {
        Some(id) => cx.discard(id),
        None => cx.engine.remove_client(key),
    }
}

/// Whether a client's output grows with what other clients do, as a subscriber's does.
fn hears_of_others(client: &Client) -> bool {
    let is_broadcast = |interest: &Interest| interest.mode == Mode::Broadcast;
    client.flags.any(ClientFlags::MONITOR) || client.tracking.as_deref().is_some_and(is_broadcast)
}

/// Checks the output limits before a send begins, if a hard limit is set. Returns whether the client was closed.
#[inline]
pub fn close_if_over_limit(cx: &mut Context, id: ConnId) -> bool {
    let limits = &cx.engine.config().client_output_buffer_limit.0;
    if limits[0].hard_bytes == 0 && limits[2].hard_bytes == 0 {
        return false;
    }
    check_output(cx, id);
    cx.connections.get(id).is_none()
}

/// The `client-output-buffer-limit` that applies to a client. The link to our primary has none.
pub fn output_limit(config: &Config, client: &Client) -> Option<OutputLimit> {
    let limits = &config.client_output_buffer_limit.0;
    let unlimited = limits[0].hard_bytes == 0 && limits[0].soft_bytes == 0;
    match client.class() {
        Class::Normal if unlimited && hears_of_others(client) => Some(limits[2]),
        Class::Normal => Some(limits[0]),
        Class::Replica => Some(limits[1]),
        Class::PubSub => Some(limits[2]),
        Class::Primary => None,
    }
}

/// Closes a client whose unread output exceeds the limit of its class.
pub fn check_output(cx: &mut Context, id: ConnId) {
    let (now_ms, Some(key)) = (cx.engine.core.steady_ms(), cx.key(id)) else { return };
    let Some(limit) = cx.engine.clients().get(key).and_then(|client| output_limit(cx.engine.config(), client)) else {
        return;
    };
    let client = &mut cx.engine.clients_mut()[key];
    let bytes = client.output_bytes() as i64;
    let counts = client.class() == Class::Replica || bytes > OUTPUT_LIMIT_BYTES_MIN as i64;
    let hard = counts && limit.hard_bytes > 0 && bytes >= limit.hard_bytes;
    let mut soft = counts && limit.soft_bytes > 0 && bytes >= limit.soft_bytes;
    if soft {
        let since = *client.soft_limit_since_ms.get_or_insert(now_ms);
        // Whole seconds, as in Redis: no client is closed before its time is over.
        soft = now_ms / 1000 - since / 1000 > limit.soft_seconds;
    } else {
        client.soft_limit_since_ms = None;
    }
    if hard || soft {
        close_for_output(cx, id);
    }
}
