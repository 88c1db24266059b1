//! When a stopping server closes a session, so that its client loses no request.
//!
//! A library looks for the end of a pooled connection before it sends. So the best moment is together with a reply,
//! and the next best is when the client has been idle for a while. A new connection may be about to end by itself.

/// A connection is left alone until it is this old.
pub const SHORT_CONNECTION_MS: i64 = 1000;
/// How long a session waits for a reply to end with. A load balancer may cut it soon after the probe has failed.
const REPLY_MS: i64 = 200;
/// How long requests wait for a link, as they must after a handover.
const LINK_MS: i64 = 1000;

/// The end of one session.
#[derive(Clone, Copy, Debug)]
pub struct Drain {
    from_ms: i64,
}

impl Drain {
    pub fn new(now_ms: i64, connected_ms: i64, grace_ms: i64) -> Self {
        Self { from_ms: now_ms.max(connected_ms + SHORT_CONNECTION_MS + grace_ms) }
    }

    /// Whether the session ends with a reply that leaves no request open.
    pub fn has_begun(self, now_ms: i64) -> bool {
        now_ms >= self.from_ms
    }

    /// Whether the session starts no further request.
    pub fn is_over(self, now_ms: i64, awaits_link: bool) -> bool {
        now_ms >= self.from_ms + if awaits_link { LINK_MS } else { REPLY_MS }
    }
}
