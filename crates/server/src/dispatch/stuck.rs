//! The deadline for clients that hold buffers and make no progress. It applies whatever `timeout` is, to two kinds of client:
//!
//! - clients that have not logged in, or have not finished their TLS handshake;
//! - the largest clients, while the buffers of stalled clients exceed the share of `maxmemory` for which keys may be evicted.

use super::context::Context;
use crate::io::Wait;
use crate::os::log::log;
use engine::clients::{Client, ClientFlags, ClientKey, Intake};
use net::{ConnId, HandshakeTurn};
use std::cmp::Reverse;

/// A client is stuck when it has neither sent nor read anything for this long, milliseconds.
pub const STUCK_MS: i64 = 10_000;

/// Notes which clients have read some of a long reply, and which hold their own requests back by not reading. Called once a second.
pub fn note_readers(cx: &mut Context) {
    let now_ms = cx.engine.core.steady_ms();
    let may_change = |client: &Client| client.traffic.sending_bytes > 0 || client.traffic.intake != Intake::Idle;
    let clients = cx.engine.clients().iter().filter(|(_, client)| may_change(client));
    for key in clients.map(|(key, _)| key).collect::<Vec<_>>() {
        let Some(id) = cx.conn_of(key) else { continue };
        let (has_read, wait) = (cx.connections.poll_peer_progress(id), cx.wait(id));
        let client = &mut cx.engine.clients_mut()[key];
        if has_read {
            (client.traffic.intake, client.active_ms) = (Intake::Reading, now_ms);
        } else if wait != Some(Wait::Output) {
            client.traffic.intake = Intake::Idle;
        } else if !matches!(client.traffic.intake, Intake::Clogged(_)) {
            client.traffic.intake = Intake::Clogged(now_ms);
        }
    }
}

/// Closes both kinds of stuck client. Called once a second.
pub fn close_stuck_clients(cx: &mut Context) {
    close_unauthenticated(cx);
    close_largest(cx);
}

fn close_unauthenticated(cx: &mut Context) {
    let mut holders = Vec::new();
    for (key, client) in cx.engine.clients().iter() {
        let Some(id) = cx.conn_of(key) else { continue };
        if !client.authenticated && holds_bytes(client) || cx.connections.net().handshake_turn(id).is_some() {
            holders.push((key, id));
        }
    }
    for (key, id) in holders {
        if check_stuck(cx, key, id) {
            log!(Verbose, "Closing a client that is stuck before its login: {}", cx.client_text(id));
            cx.engine.core.close(key);
        }
    }
}

fn holds_bytes(client: &Client) -> bool {
    client.output_bytes() + client.traffic.argument_bytes + client.traffic.query_bytes > 0
}

fn close_largest(cx: &mut Context) {
    let mut excess_bytes = cx.engine.core.excess_client_bytes();
    if excess_bytes == 0 {
        return;
    }
    let mut holders: Vec<_> = cx.engine.clients().iter().map(|(key, client)| (key, client.transit.held())).collect();
    holders.sort_by_key(|(_, bytes)| Reverse(*bytes));
    for (key, bytes) in holders {
        if excess_bytes == 0 || bytes == 0 {
            return;
        }
        // Subtract even if this client may not be closed, or not yet, so that smaller clients are not closed in its place.
        excess_bytes = excess_bytes.saturating_sub(bytes);
        let is_protected = cx.engine.clients()[key].flags.any(ClientFlags::NO_EVICT);
        if !is_protected && cx.conn_of(key).is_some_and(|id| check_stuck(cx, key, id)) {
            log!(
                Warning,
                "Closing a stuck client, because stalled clients hold more than half of maxmemory: {}",
                cx.engine.core.logged_client_line(key)
            );
            cx.engine.stats_mut().evicted_clients += 1;
            cx.engine.core.close(key);
        }
    }
}

/// Whether a client's deadline has passed. The time does not run while the client waits for the server.
fn check_stuck(cx: &mut Context, key: ClientKey, id: ConnId) -> bool {
    let now_ms = cx.engine.core.steady_ms();
    if cx.wait(id).is_some_and(Wait::is_unanswered) || cx.membership.sendable(key.0).is_some() {
        return false;
    }
    if cx.connections.net().handshake_turn(id) == Some(HandshakeTurn::Ours) {
        cx.engine.clients_mut()[key].active_ms = now_ms;
    }
    now_ms - cx.engine.clients()[key].active_ms >= STUCK_MS
}
