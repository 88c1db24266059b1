//! Accepting the trunks of other relays.

use crate::dispatch::Context;
use crate::io::Peer;
use crate::os::log::log;
use net::Side;

/// Makes a trunk of the client with this ID, which has been promised one. Returns false if that has to wait for a later round.
///
/// A trunk is no client. It has no user and no permissions, so whatever closes the replication user's connections leaves the sessions alone.
pub fn accept(cx: &mut Context, client_id: u64) -> bool {
    let Some(key) = cx.engine.clients().key_of(client_id) else { return true };
    let Some(id) = cx.conn_of(key) else { return true };
    let Some(conn) = cx.connections.get(id) else { return true };

    let is_plain = conn.peer == Peer::Client && !id.is_channel() && conn.input_len() == 0;
    if !is_plain || cx.wait(id).is_some() || cx.engine.clients()[key].is_relay_link() {
        log!(Verbose, "Closing a client that has asked for a trunk, and cannot carry one: {}", cx.client_text(id));
        cx.close(id);
        return true;
    }
    if cx.membership.sendable(key.0).is_some() {
        return false;
    }
    let replies = cx.engine.clients_mut()[key].out.take_flat();
    cx.connections.detach_client(id, Peer::Trunk);
    cx.forget(key);
    cx.connections.begin_trunk(id, Side::Accepting, replies);
    true
}
