//! The clients that only the proxy has: those that depend on their links, and one that gives up early.

use super::{CACHE_MISSES_WRITES, CACHE_OUTLASTS_LINK, CACHE_STAYS_STALE};
use super::{KEEP_MS, PROMISE_MS, SUBSCRIBER_IS_LOST, Surroundings, request};
use relay::{Event, INVALIDATE_ALL, Relay, SessionId};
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

/// The cache of the tracking client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Cache {
    /// The client waits for the reply that fills the cache.
    #[default]
    Awaited,
    Filled,
    /// The client has got the invalidation of all keys, and will read again.
    Flushed,
}

#[derive(Debug, Default)]
pub struct Stayers {
    /// The subscriber has its subscription, and nothing has happened that may close it.
    is_subscribed: bool,
    /// The subscriber waits for the reply to a health check.
    is_checking: bool,
    cache: Cache,
    /// The tracking client's link has ended, and the client has not looked at its replies since.
    has_tracker_left: bool,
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
                self.cache = Cache::Awaited;
                self.has_tracker_left = false;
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

    /// The tracking client fills its cache again after a move.
    pub fn refill_cache(&mut self, now_ms: i64, relay: &mut Relay) {
        if self.cache == Cache::Flushed && relay.sessions().has(TRACKER) {
            self.cache = Cache::Awaited;
            relay.handle(now_ms, TRACKER, Event::FromClient(&request(&["READ", "0"])));
        }
    }

    /// The tracking client has got these replies, which may be none. If it `is_closed`, it drops its cache by itself.
    pub fn update_cache(&mut self, around: &mut Surroundings, replies: &[u8], is_closed: bool) {
        let mut before_flushes = replies;
        while let Some(rest) = before_flushes.strip_suffix(INVALIDATE_ALL) {
            before_flushes = rest;
        }
        if !before_flushes.is_empty() {
            self.cache = Cache::Filled;
        }
        if self.cache == Cache::Filled && before_flushes.len() < replies.len() {
            self.cache = Cache::Flushed;
            around.check.counts.flushed_caches += 1;
        }

        let has_left = std::mem::take(&mut self.has_tracker_left);
        if is_closed {
            self.cache = Cache::Awaited;
        } else if has_left && self.cache == Cache::Filled {
            around.find(CACHE_OUTLASTS_LINK);
        }
    }

    /// Whether the tracking client relies on the invalidations of its present link.
    fn has_cache(&self) -> bool {
        self.cache == Cache::Filled && !self.has_tracker_left
    }

    /// Another client has got replies.
    pub fn receive(&mut self, id: SessionId, replies: &[u8]) {
        let is_confirmed = replies == b"+OK\r\n";
        match id {
            SUBSCRIBER if self.is_checking => self.is_checking = false,
            SUBSCRIBER => self.is_subscribed = is_confirmed,
            _ if self.hasty == Some(id) => self.asked_ms = None,
            _ => {}
        }
    }

    /// The subscriber's link has ended, or the proxy has found another primary.
    pub fn excuse_subscriber(&mut self) {
        self.is_subscribed = false;
    }

    /// A session's link has ended.
    pub fn note_end_of_link(&mut self, id: SessionId) {
        self.has_tracker_left |= id == TRACKER;
    }

    /// The proxy closes a client, whose link has been silent for this long.
    pub fn judge_closure(&mut self, around: &mut Surroundings, id: SessionId, silent_ms: i64) {
        if id == SUBSCRIBER && std::mem::take(&mut self.is_subscribed) && silent_ms < KEEP_MS - CHECK_MS {
            around.find(SUBSCRIBER_IS_LOST);
        }
    }

    /// Another primary than the tracking client's has taken a session. That client's link has been silent for this long.
    pub fn judge_successor(&self, around: &mut Surroundings, silent_ms: i64) {
        if self.has_cache() && silent_ms > SILENT_MS {
            around.find(CACHE_MISSES_WRITES);
        }
    }

    /// The proxy has been running, and has heard no machine for this long.
    pub fn judge_silence(&self, around: &mut Surroundings, silent_ms: i64) {
        if self.has_cache() && silent_ms > PROMISE_MS {
            around.find(CACHE_STAYS_STALE);
        }
    }
}
