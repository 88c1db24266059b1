//! The route to the primary, which all sessions share. While the route is unconfirmed, one session tries it and the others wait.
//!
//! After a failover all sessions want a link at once. The idle ones take turns, so that a session with a request waits
//! behind few of them.

use crate::api::{Place, SessionId};
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use base::HostPort;
use core::net::IpAddr;

/// The first and the longest delay between two attempts. Both are short, because they add to the downtime of a failover.
const RETRY_MS: (i64, i64) = (2, 50);
/// The longest chain of replicas that is followed.
const HOPS_MAX: usize = 16;
/// How many links of idle sessions are opened at once. A primary needs about 20 ms for them. Fewer would slow a distant relay down.
pub const IDLE_OPENINGS_MAX: usize = 256;

/// Whether anybody waits for a session's link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    Urgent,
    Idle,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    /// The target has accepted a session.
    Confirmed,
    /// One session may try at this time.
    Unconfirmed(i64),
    /// This session is trying.
    Tried(SessionId),
}

/// The way to the primary, which all sessions share.
#[derive(Debug)]
pub struct Route {
    /// The server that this one replicates from, then each server that a `FOLLOWS` answer has named. The last hop is the target.
    hops: Vec<HostPort>,
    standing: Standing,
    /// The retry delay after the last failure, or 0 if nothing has failed since the last success.
    retry_ms: i64,
    /// The idle sessions that are opening a link, and whether further ones wait for their turn.
    idle_openings: BTreeSet<SessionId>,
    has_queue: bool,
}

impl Route {
    /// # Panics
    /// If a server in this place must have another route.
    pub fn check_start(route: Option<&Self>, place: &Place) {
        let followed = route.map(Self::followed);
        match place {
            Place::Via(via) => assert_eq!(followed, Some(via), "the route begins at the server that this one follows"),
            Place::Here => assert_eq!(followed, None, "a primary has no route"),
            Place::Unknown => {}
        }
    }

    pub fn new(followed: HostPort) -> Self {
        Self {
            hops: alloc::vec![followed],
            standing: Standing::Unconfirmed(i64::MIN),
            retry_ms: 0,
            idle_openings: BTreeSet::new(),
            has_queue: false,
        }
    }

    pub fn followed(&self) -> &HostPort {
        &self.hops[0]
    }

    fn target(&self) -> &HostPort {
        self.hops.last().expect("the first hop stays")
    }

    pub fn is_failing(&self) -> bool {
        self.retry_ms > 0
    }

    /// When a waiting session may try next, if that depends on the time alone.
    pub fn next_try_ms(&self) -> Option<i64> {
        match self.standing {
            Standing::Unconfirmed(at_ms) => Some(at_ms),
            Standing::Confirmed if self.is_queue_due() => Some(i64::MIN),
            Standing::Confirmed | Standing::Tried(_) => None,
        }
    }

    fn is_queue_due(&self) -> bool {
        self.has_queue && self.idle_openings.len() <= IDLE_OPENINGS_MAX / 2
    }

    /// The session whose attempt the others wait for.
    pub fn trying_session(&self) -> Option<SessionId> {
        match self.standing {
            Standing::Tried(id) => Some(id),
            Standing::Confirmed | Standing::Unconfirmed(_) => None,
        }
    }

    /// Where this session connects now, unless it has to wait.
    pub fn admit(&mut self, now_ms: i64, id: SessionId, need: Need) -> Option<HostPort> {
        match self.standing {
            Standing::Confirmed if need == Need::Urgent => {}
            Standing::Confirmed if self.idle_openings.len() < IDLE_OPENINGS_MAX => _ = self.idle_openings.insert(id),
            Standing::Confirmed => {
                self.has_queue = true;
                return None;
            }
            Standing::Unconfirmed(at_ms) if now_ms >= at_ms => self.standing = Standing::Tried(id),
            Standing::Unconfirmed(_) | Standing::Tried(_) => return None,
        }
        Some(self.target().clone())
    }

    /// Whether this session's outcome at `target` should update the route. The outcome of an outdated attempt should not.
    fn is_news(&self, id: SessionId, target: &HostPort) -> bool {
        target == self.target() && (self.standing == Standing::Confirmed || self.standing == Standing::Tried(id))
    }

    /// Records that `target`, which this session has reached, is the primary. Returns whether the waiting sessions should try now.
    pub fn confirm(&mut self, id: SessionId, target: &HostPort) -> bool {
        self.idle_openings.remove(&id);
        let is_queue_due = self.is_queue_due();
        self.has_queue &= !is_queue_due;
        if target != self.target() {
            return is_queue_due;
        }
        self.retry_ms = 0;
        core::mem::replace(&mut self.standing, Standing::Confirmed) != Standing::Confirmed || is_queue_due
    }

    /// Marks the route as unconfirmed, because `target` has handed its role over.
    pub fn recheck(&mut self, now_ms: i64, target: &HostPort) {
        if self.standing == Standing::Confirmed && target == self.target() {
            self.standing = Standing::Unconfirmed(now_ms);
        }
    }

    /// Ends this session's attempt, if it was making one, so that another session may try.
    pub fn abandon(&mut self, now_ms: i64, id: SessionId) {
        self.idle_openings.remove(&id);
        if self.standing == Standing::Tried(id) {
            self.standing = Standing::Unconfirmed(now_ms);
        }
    }

    /// Records that `target` does not serve clients. After a delay, the next attempt starts again at the first hop.
    pub fn fail(&mut self, now_ms: i64, id: SessionId, target: &HostPort) {
        if self.is_news(id, target) {
            self.retry_ms = (self.retry_ms * 2).clamp(RETRY_MS.0, RETRY_MS.1);
            self.standing = Standing::Unconfirmed(now_ms + self.retry_ms);
            self.hops.truncate(1);
        }
    }

    /// Records that `target` replicates from the given address. During a handover, two servers briefly name each other.
    pub fn redirect(&mut self, now_ms: i64, id: SessionId, target: &HostPort, (host, port): HostPort) {
        // A loopback address from a remote server means that server's machine, not this one.
        let next = (if is_loopback(&host) && !is_loopback(&target.0) { target.0.clone() } else { host }, port);
        if self.hops.contains(&next) || self.hops.len() == HOPS_MAX {
            self.fail(now_ms, id, target);
        } else if self.is_news(id, target) {
            self.hops.push(next);
            self.standing = Standing::Unconfirmed(now_ms);
        }
    }
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}
