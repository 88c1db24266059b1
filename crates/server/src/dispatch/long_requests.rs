//! Refuses a request that is longer than `proto-max-request-len`, as soon as its headers show that.
//!
//! The server drops the request's bytes as they arrive, and the connection stays usable. Closing it would hide the error, since most
//! clients read only after they have written the whole request.

use super::context::Context;
use super::protocol_error;
use engine::clients::{Client, ClientFlags, ClientKey};
use net::{ConnId, DataSlot};
use options::Config;

/// The longest request that a client may send. A replica takes what its primary has taken, and a shard what another shard has.
#[inline]
pub fn bytes_max(config: &Config, client: &Client) -> usize {
    if client.flags.any(ClientFlags::PRIMARY | ClientFlags::IMPORT) { usize::MAX } else { config.request_bytes_max() }
}

/// Whether the headers of the connection's unfinished request have announced more than that.
pub fn is_too_long(cx: &Context, id: ConnId, key: ClientKey) -> bool {
    let Some(conn) = cx.connections.get(id) else { return false };
    conn.announced_len() > bytes_max(cx.engine.config(), &cx.engine.clients()[key])
}

/// Begins to skip the connection's unfinished request if it is too long. Call this when all earlier requests have run.
pub fn refuse_if_too_long(cx: &mut Context, id: ConnId, key: ClientKey) {
    if !is_too_long(cx, id, key) {
        return;
    }

    if !cx.engine.clients()[key].is_relay_link() {
        cx.engine.refuse_long_request(key);
    }
    cx.connections.begin_skipping(id);
    skip(cx, id, key, None);
}

/// Drops what has arrived of the refused request. The requests behind it run in the next round.
#[cold]
pub fn skip(cx: &mut Context, id: ConnId, key: ClientKey, slot: Option<DataSlot>) {
    cx.engine.clients_mut()[key].active_ms = cx.engine.core.steady_ms();
    match cx.connections.skip(id, slot) {
        // After a failover, a relay sends each request again that has not run to its end. So its reply must not come earlier.
        Ok(true) if cx.engine.clients()[key].is_relay_link() => cx.engine.refuse_long_request(key),
        Ok(_) => {}
        Err(error) => {
            protocol_error(cx, id, key, &error);
            cx.connections.touch(id);
        }
    }

    if let Some(conn) = cx.connections.get(id) {
        super::count_input(cx.engine, conn);
    }
}
