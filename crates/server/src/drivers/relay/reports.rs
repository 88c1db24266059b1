//! The links of other relays that have been sent their session's report. The relay closes such a link when it has read
//! the report. Closing first could reset the connection and lose it.

use crate::dispatch::Context;
use crate::dispatch::housekeeping::RELAY_BUFFERS_MS;
use net::ConnId;

/// How long a relay has to read a report that has left, milliseconds.
const LINGER_MS: i64 = 10_000;

#[derive(Default)]
pub struct Reports {
    /// Each link, with the time at which it is closed.
    links: Vec<(ConnId, i64)>,
}

impl Reports {
    pub fn add(&mut self, now_ms: i64, conn: ConnId) {
        self.links.push((conn, now_ms + LINGER_MS));
    }

    /// Whether all reports have left.
    pub fn are_sent(&self, cx: &Context) -> bool {
        !self.links.iter().any(|(conn, _)| is_delivering(cx, *conn))
    }

    /// Closes the links that their relays have left open. Call it once a second.
    pub fn close_overdue(&mut self, cx: &mut Context) {
        let now_ms = cx.engine.core.steady_ms();
        for (conn, until_ms) in std::mem::take(&mut self.links) {
            let has_progress = cx.key(conn).is_some() && cx.connections.poll_peer_progress(conn);
            if has_progress && let Some(key) = cx.key(conn) {
                cx.engine.clients_mut()[key].active_ms = now_ms;
            }

            if is_delivering(cx, conn) {
                self.add(now_ms, conn);
            } else if now_ms < until_ms {
                self.links.push((conn, until_ms));
            } else {
                cx.discard(conn);
            }
        }
    }
}

/// Whether the report waits behind replies, which the client may be reading slowly.
fn is_delivering(cx: &Context, conn: ConnId) -> bool {
    let Some(client) = cx.key(conn).and_then(|key| cx.engine.clients().get(key)) else { return false };
    let has_output = client.traffic.sending_bytes > 0 || !client.out.buf.is_empty();
    has_output && cx.engine.core.steady_ms() - client.active_ms < RELAY_BUFFERS_MS
}
