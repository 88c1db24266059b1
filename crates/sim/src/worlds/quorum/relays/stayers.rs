//! The clients that only the proxy has: those that depend on their links, and one that gives up early.

use super::{CACHE_MISSES_WRITES, CACHE_STAYS_STALE, KEEP_MS, PROMISE_MS, SUBSCRIBER_IS_LOST, Surroundings, request};
use relay::{Event, Relay, SessionId};
use std::ops::RangeInclusive;

/// See [`Listener`](super::listener::Listener).
pub const LISTENER: SessionId = 7;
/// It has subscribed to keyspace events, and cannot move.
pub const SUBSCRIBER: SessionId = 8;
/// It gets invalidations.
pub const TRACKER: SessionId = 9;
/// It sends `STAMP` with rising numbers. Without a reply it leaves, and sends the next one over a new connection.
/// A connection that it has left may linger in the proxy, so it has several IDs.
pub const HASTY: RangeInclusive<SessionId> = 10..=12;
/// So long a client with a timeout waits for a reply.
pub const PATIENCE_MS: i64 = 1200;
/// The proxy checks its links this often, and its primary sends a heartbeat as often.
const CHECK_MS: i64 = 250;
/// A link that has missed three heartbeats is silent.
const SILENT_MS: i64 = 3 * CHECK_MS;

#[derive(Debug, Default)]
pub struct Stayers {
    /// The subscriber has its subscription, and nothing has happened that may close it.
    is_subscribed: bool,
    /// The subscriber waits for the reply to a health check.
    is_checking: bool,
    is_tracking: bool,
    /// The connection that the hasty client uses now.
    pub hasty: Option<SessionId>,
    /// When the hasty client sent its unanswered request.
    asked_ms: Option<i64>,
}

impl Stayers {
    /// The first request of a client that connects.
    pub fn connect(&mut self, around: &mut Surroundings, id: SessionId) -> Vec<u8> {
        match id {
            SUBSCRIBER => {
                // Its last connection may have got its confirmation after it was closed.
                self.is_subscribed = false;
                self.is_checking = false;
                request(&["SUBSCRIBE"])
            }
            TRACKER => {
                self.is_tracking = false;
                request(&["TRACK"])
            }
            _ => {
                self.hasty = Some(id);
                self.next_stamp(around)
            }
        }
    }

    fn next_stamp(&mut self, around: &mut Surroundings) -> Vec<u8> {
        self.asked_ms = Some(around.now_ms);
        request(&["STAMP", &around.wire.now.to_string()])
    }

    /// The hasty client sends its next request. Returns whether it has waited too long for the last one instead.
    pub fn hurry(&mut self, around: &mut Surroundings, id: SessionId, relay: &mut Relay) -> bool {
        let Some(asked_ms) = self.asked_ms else {
            let stamp = self.next_stamp(around);
            relay.handle(around.now_ms, id, Event::FromClient(&stamp));
            return false;
        };
        around.now_ms - asked_ms >= PATIENCE_MS
    }

    /// The subscriber sends a health check, as redis-py does. It picks the worst time: while its link is silent.
    pub fn check_health(&mut self, now_ms: i64, silent_ms: i64, relay: &mut Relay) {
        if self.is_subscribed && !self.is_checking && silent_ms >= SILENT_MS {
            self.is_checking = true;
            relay.handle(now_ms, SUBSCRIBER, Event::FromClient(&request(&["READ", "0"])));
        }
    }

    /// A client has got replies.
    pub fn receive(&mut self, id: SessionId, replies: &[u8]) {
        let is_confirmed = replies == b"+OK\r\n";
        match id {
            SUBSCRIBER if self.is_checking => self.is_checking = false,
            SUBSCRIBER => self.is_subscribed = is_confirmed,
            TRACKER => self.is_tracking = is_confirmed,
            _ if self.hasty == Some(id) => self.asked_ms = None,
            _ => {}
        }
    }

    /// The subscriber's link has ended, or the proxy has found another primary.
    pub fn excuse_subscriber(&mut self) {
        self.is_subscribed = false;
    }

    /// The proxy closes a client, whose link has been silent for this long.
    pub fn judge_closure(&mut self, around: &mut Surroundings, id: SessionId, silent_ms: i64) {
        self.is_tracking &= id != TRACKER;
        if id == SUBSCRIBER && std::mem::take(&mut self.is_subscribed) && silent_ms < KEEP_MS - CHECK_MS {
            around.find(SUBSCRIBER_IS_LOST);
        }
    }

    /// Another primary than the tracking client's has taken a session. That client's link has been silent for this long.
    pub fn judge_successor(&self, around: &mut Surroundings, silent_ms: i64) {
        if self.is_tracking && silent_ms > SILENT_MS {
            around.find(CACHE_MISSES_WRITES);
        }
    }

    /// The proxy has been running, and has heard no machine for this long.
    pub fn judge_silence(&self, around: &mut Surroundings, silent_ms: i64) {
        if self.is_tracking && silent_ms > PROMISE_MS {
            around.find(CACHE_STAYS_STALE);
        }
    }
}
