//! The connections that `MIGRATE` keeps open for its next use.

use crate::os::descriptors::Lease;
use client::Connection;

/// The maximum number of cached connections.
const TARGETS_MAX: usize = 64;
/// How long an idle connection is kept, in milliseconds. Both limits match Redis.
const TARGET_KEPT_MS: i64 = 10_000;

/// Cached connections to earlier migration targets.
#[derive(Debug, Default)]
pub struct Targets(Vec<Target>);

#[derive(Debug)]
struct Target {
    destination: Destination,
    connection: Connection,
    used_ms: i64,
    _lease: Lease,
}

/// A connection's target and credentials. No client may use another client's login.
#[derive(Debug, PartialEq, Eq)]
pub struct Destination {
    pub host: Box<[u8]>,
    pub port: Box<[u8]>,
    pub login: Vec<Box<[u8]>>,
    pub is_encrypted: bool,
    /// Each use of the connection begins with a new turn (`turn.rs`). A `MIGRATE` without a turn must not share the connection, because the
    /// target would judge it by the connection's last turn.
    pub takes_turns: bool,
}

impl Targets {
    /// Removes and returns the cached connection to this destination, if any.
    pub fn take(&mut self, destination: &Destination) -> Option<Connection> {
        let at = self.0.iter().position(|target| target.destination == *destination)?;
        Some(self.0.swap_remove(at).connection)
    }

    /// Keeps a connection for the next migration.
    pub fn keep(&mut self, destination: Destination, connection: Connection, lease: Lease, now_ms: i64) {
        if self.0.len() == TARGETS_MAX
            && let Some((oldest, _)) = self.0.iter().enumerate().min_by_key(|(_, target)| target.used_ms)
        {
            self.0.swap_remove(oldest);
        }
        self.0.push(Target { destination, connection, used_ms: now_ms, _lease: lease });
    }

    /// The number of cached connections.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Closes the connections that have been idle for too long.
    pub fn close_idle(&mut self, now_ms: i64) {
        self.0.retain(|target| now_ms - target.used_ms <= TARGET_KEPT_MS);
    }
}
