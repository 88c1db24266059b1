//! How far a client's requests run ahead of the replies that it has read.
//!
//! Many clients write a whole pipeline before they read, so the server has to hold either their requests or their replies. It cannot know
//! the size of a reply before it has run the request. So requests run while any of these holds, and otherwise wait:
//!
//! - the unsent replies fit the client's budget;
//! - the replies of this round are no longer than their requests, as with `SET`;
//! - more requests wait than replies.
//!
//! Beyond the budget a client thus holds at most twice the smaller of its requests and its replies.

use super::context::{Context, key_of};
use super::limits;
use crate::io::Conn;
use engine::clients::budget::Pressure;
use engine::clients::{Client, ClientKey, OUTPUT_LIMIT_BYTES_MIN};
use engine::engine::Engine;
use net::ConnId;

/// Replies of this length never hold a request back. It is also the budget of a client that has not logged in.
pub const UNCHECKED_BYTES: usize = OUTPUT_LIMIT_BYTES_MIN;
/// After so many bytes of replies a client's further requests are left for the next round, so that other clients get their turn.
const ROUND_BYTES: usize = 1 << 20;
/// The bounds of the budget. Without limits it is the upper one.
const BUDGET_BYTES_MIN: usize = 1 << 20;
const BUDGET_BYTES_MAX: usize = 64 << 20;
/// `maxmemory` divided by this is the budget, and so about what a client that never reads costs a cache.
const MAXMEMORY_DIVISOR: i64 = 32;
/// The same for an output limit: the server's own running ahead must not close a client that reads.
const OUTPUT_LIMIT_DIVISOR: i64 = 4;
/// `maxmemory-clients` divided by this is the most that the other clients may hold while one client runs ahead freely.
const OTHERS_DIVISOR: usize = 4;

/// What one round has done for the running client so far.
#[derive(Clone, Copy, Debug)]
pub struct Turn {
    /// The length of the client's replies before the round.
    pub earlier_reply_bytes: usize,
    /// The length of the requests that have run.
    pub request_bytes: usize,
}

/// Whether the running client's next request runs in this round. If not, [`continue_or_wait`] must follow the batch.
#[inline]
pub fn may_run_next(engine: &mut Engine, conn: &Conn, turn: Turn) -> bool {
    let waiting_bytes = engine.core.out().len();
    let (new_bytes, reply_bytes) =
        (waiting_bytes.saturating_sub(turn.earlier_reply_bytes), waiting_bytes + conn.sending_len());
    // The last request may have logged the client in or out.
    if !engine.core.client().authenticated || new_bytes >= ROUND_BYTES {
        return false;
    }
    reply_bytes < BUDGET_BYTES_MIN && engine.core.pressure() == Pressure::Low
        || new_bytes <= turn.request_bytes
        || !must_wait(engine, conn, reply_bytes, conn.input_len().saturating_sub(turn.request_bytes))
}

/// Has a connection's further requests run in the next round, or wait until its client has read the replies.
pub fn continue_or_wait(cx: &mut Context, id: ConnId, key: ClientKey) {
    let (Some(conn), Some(client)) = (cx.connections.get(id), cx.engine.clients().get(key)) else { return };
    if must_wait(cx.engine, conn, client.out.len() + conn.sending_len(), conn.input_len()) {
        cx.connections.await_output(id);
    } else {
        cx.connections.continue_input(id);
    }
}

/// Whether a connection with so many bytes of unsent replies and of requests has to wait for its client to read.
fn must_wait(engine: &Engine, conn: &Conn, reply_bytes: usize, request_bytes: usize) -> bool {
    let Some(client) = key_of(conn).and_then(|key| engine.clients().get(key)) else { return true };
    if !client.authenticated {
        return reply_bytes >= UNCHECKED_BYTES;
    }
    // Requests that the server holds back must not take the client to a limit of its input.
    let config = engine.config();
    let input_bytes_max = config.request_bytes_max().min(config.client_query_buffer_limit.get() as usize);
    let request_bytes_max = reply_bytes.min(input_bytes_max / 2);
    reply_bytes >= budget(engine, client) && request_bytes <= request_bytes_max
}

/// The bytes of unsent replies up to which all requests of a client that has logged in run.
fn budget(engine: &Engine, client: &Client) -> usize {
    if engine.core.pressure() > Pressure::Low && client.is_in_budget() {
        return UNCHECKED_BYTES;
    }
    // `maxmemory-clients` asks that a large client be closed, so one client has to be able to reach that limit. The others are slowed down.
    if let Some(limit) = engine.client_memory().limit
        && engine.clients().budget().sum().bytes(0) - client.waiting.bytes(0) < limit / OTHERS_DIVISOR
    {
        return BUDGET_BYTES_MAX;
    }
    let (hard_bytes, soft_bytes) =
        limits::output_limit(engine.config(), client).map_or((0, 0), |limit| (limit.hard_bytes, limit.soft_bytes));
    let limits = [
        (engine.config().maxmemory.get(), MAXMEMORY_DIVISOR),
        (hard_bytes, OUTPUT_LIMIT_DIVISOR),
        (soft_bytes, OUTPUT_LIMIT_DIVISOR),
    ];
    let shares = limits.into_iter().filter(|(bytes, _)| *bytes > 0).map(|(bytes, divisor)| (bytes / divisor) as usize);
    shares.fold(BUDGET_BYTES_MAX, usize::min).max(BUDGET_BYTES_MIN)
}
