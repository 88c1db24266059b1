//! The client's side of a session: its address, its buffers, and how long it has waited.

use crate::api::Origin;
use crate::session::drain::Drain;
use crate::session::requests::Requests;
use alloc::string::String;
use alloc::vec::Vec;

/// While this much waits to be sent to one side, the other side is not read.
pub const BUFFER_BYTES: usize = 256 << 10;
/// The same while the relay is short of memory.
const SHORT_BUFFER_BYTES: usize = 16 << 10;
/// A client that leaves after its request has waited this long for a reply has given up.
pub const GIVEN_UP_MS: i64 = 500;

/// Only its [`Session`](super::Session) changes a client. The rest of the relay reads it.
#[derive(Debug)]
pub struct Client {
    pub address: String,
    pub is_local: bool,
    pub origin: Origin,
    pub connected_ms: i64,
    pub requests: Requests,
    pub replies: Vec<u8>,
    /// The client sends nothing more.
    pub has_ended: bool,
    /// Since when the first request has waited for a primary.
    pub held_since_ms: Option<i64>,
    /// Since when the first request has been unanswered on the present link.
    pub(super) unanswered_since_ms: i64,
    /// Since when the client has waited for the reply to that request, on any link.
    pub(super) asked_ms: i64,
    /// Set while the server stops.
    pub(super) drain: Option<Drain>,
    /// The server stops, so no further request leaves.
    pub(super) is_stopped: bool,
    /// The buffers of all sessions together are near their limit.
    pub(super) is_short_of_memory: bool,
}

impl Client {
    #[inline]
    pub(super) fn push_requests(&mut self, now_ms: i64, bytes: &[u8]) {
        if self.requests.is_empty() {
            self.restart_wait(now_ms);
        }
        self.requests.push(bytes);
    }

    /// Another request has become the first one without a reply.
    #[inline]
    pub(super) fn restart_wait(&mut self, now_ms: i64) {
        self.unanswered_since_ms = now_ms;
        self.asked_ms = now_ms;
    }

    /// For how long the client has waited for its next reply.
    pub fn unanswered_ms(&self, now_ms: i64) -> i64 {
        if self.requests.is_empty() { 0 } else { now_ms - self.asked_ms }
    }

    /// Whether so many replies wait for the client that the relay does not read its link.
    #[inline]
    pub fn is_behind(&self) -> bool {
        self.replies.len() >= self.buffer_bytes()
    }

    /// Whether so many requests wait for the link that the relay does not read the client.
    #[inline]
    pub fn is_ahead(&self) -> bool {
        self.requests.unforwarded_len() >= self.buffer_bytes()
    }

    /// The memory of the buffers that are in use. An empty buffer is small.
    pub(super) fn busy_bytes(&self) -> usize {
        let of_requests = if self.requests.is_empty() { 0 } else { self.requests.capacity() };
        of_requests + if self.replies.is_empty() { 0 } else { self.replies.capacity() }
    }

    #[inline]
    fn buffer_bytes(&self) -> usize {
        if self.is_short_of_memory { SHORT_BUFFER_BYTES } else { BUFFER_BYTES }
    }
}
