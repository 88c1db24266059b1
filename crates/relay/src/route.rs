//! The way to the primary, which all sessions share. While it is in doubt, one session tries it and the others wait.

use crate::api::{HostPort, SessionId};
use alloc::vec::Vec;
use core::net::IpAddr;

/// The first and the longest wait between two tries. Both are short, because they add to a failover's gap.
const RETRY_MS: (i64, i64) = (2, 50);
/// The longest chain of replicas that is followed.
const HOPS_MAX: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    /// The target has accepted a session.
    Confirmed,
    /// One session may try at this time.
    Doubted(i64),
    /// This session is trying.
    Tried(SessionId),
}

/// The way to the primary, which all sessions share.
#[derive(Debug)]
pub struct Route {
    /// The server that we follow, then those that it and the next ones have named. The last is the target.
    hops: Vec<HostPort>,
    standing: Standing,
    /// The wait after the last failure, or 0 if none has come since the last success.
    retry_ms: i64,
}

impl Route {
    pub fn new(followed: HostPort) -> Self {
        Self { hops: alloc::vec![followed], standing: Standing::Doubted(i64::MIN), retry_ms: 0 }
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
            Standing::Doubted(at_ms) => Some(at_ms),
            Standing::Confirmed | Standing::Tried(_) => None,
        }
    }

    /// Where this session connects now, unless it has to wait.
    pub fn admit(&mut self, now_ms: i64, id: SessionId) -> Option<HostPort> {
        match self.standing {
            Standing::Confirmed => {}
            Standing::Doubted(at_ms) if now_ms >= at_ms => self.standing = Standing::Tried(id),
            Standing::Doubted(_) | Standing::Tried(_) => return None,
        }
        Some(self.target().clone())
    }

    /// Whether what this session has met at `target` is news. Late outcomes of other sessions are not.
    fn is_news(&self, id: SessionId, target: &HostPort) -> bool {
        target == self.target() && (self.standing == Standing::Confirmed || self.standing == Standing::Tried(id))
    }

    /// The target is the primary. Returns whether that was in doubt.
    pub fn confirm(&mut self, target: &HostPort) -> bool {
        if target != self.target() {
            return false;
        }
        self.retry_ms = 0;
        core::mem::replace(&mut self.standing, Standing::Confirmed) != Standing::Confirmed
    }

    /// The target has given its role away.
    pub fn doubt(&mut self, now_ms: i64, target: &HostPort) {
        if self.standing == Standing::Confirmed && target == self.target() {
            self.standing = Standing::Doubted(now_ms);
        }
    }

    /// This session no longer tries.
    pub fn abandon(&mut self, now_ms: i64, id: SessionId) {
        if self.standing == Standing::Tried(id) {
            self.standing = Standing::Doubted(now_ms);
        }
    }

    /// The target does not serve. The next try begins at the server that we follow.
    pub fn fail(&mut self, now_ms: i64, id: SessionId, target: &HostPort) {
        if self.is_news(id, target) {
            self.retry_ms = (self.retry_ms * 2).clamp(RETRY_MS.0, RETRY_MS.1);
            self.standing = Standing::Doubted(now_ms + self.retry_ms);
            self.hops.truncate(1);
        }
    }

    /// The target follows `next`. During a handover two servers name each other for a moment.
    pub fn redirect(&mut self, now_ms: i64, id: SessionId, target: &HostPort, (host, port): HostPort) {
        // A server that follows its own machine does not mean ours.
        let next = (if is_loopback(&host) && !is_loopback(&target.0) { target.0.clone() } else { host }, port);
        if self.hops.contains(&next) || self.hops.len() == HOPS_MAX {
            self.fail(now_ms, id, target);
        } else if self.is_news(id, target) {
            self.hops.push(next);
            self.standing = Standing::Doubted(now_ms);
        }
    }
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}
