//! Where the memory goes, for `INFO memory` and `MEMORY STATS`.

use super::{Census, Process};
use crate::services::Services;
use engine::engine::Engine;
use keyspace::memory::Allocator;

/// Bytes by what they are used for.
pub struct Figures {
    /// All memory in use, including the part that `maxmemory` does not count.
    pub used: u64,
    /// The peak of `used`.
    pub peak: u64,
    /// Resident memory of the process.
    pub resident: u64,
    /// In use right after startup.
    pub startup: u64,
    /// The part of the replication log that is kept whether a replica needs it or not.
    pub backlog: u64,
    /// Memory of replicas, including the log that they have not read yet.
    pub replicas: u64,
    /// Memory of other clients.
    pub clients: u64,
    /// Memory of the key tables, and of cached scripts and functions.
    pub tables: u64,
    /// Keys in all databases.
    pub keys: u64,
    /// The allocator's statistics.
    pub allocator: Allocator,
}

impl Figures {
    /// Collects the figures.
    pub fn of(services: &Services, e: &Engine, process: &Process, census: &Census) -> Self {
        let used = keyspace::memory::used_memory() as u64;
        let [clients, mut replicas] = [census.other_bytes + services.relay.memory_bytes(), census.replica_bytes];
        let beyond = services.membership.log_beyond_backlog(e);
        if census.replicas > 0 {
            replicas += beyond;
        }
        Self {
            used,
            peak: used.max(e.stats().peak_memory as u64),
            resident: *process.resident,
            startup: services.facts.startup_memory as u64,
            backlog: (services.membership.log().memory_bytes() - beyond) as u64,
            replicas: replicas as u64,
            clients: clients as u64,
            tables: (e.store().keyspace.iter().map(|db| db.trie().rough_part_bytes()).sum::<usize>()
                + e.scripts().cache_memory()
                + e.scripts().functions.memory()) as u64,
            keys: e.store().keyspace.iter().map(|db| db.len() as u64).sum(),
            allocator: *process.allocator,
        }
    }

    /// Bytes in use for anything but data.
    pub fn overhead(&self) -> u64 {
        self.startup + self.backlog + self.replicas + self.clients + self.tables
    }

    /// Bytes in use for data.
    pub fn dataset(&self) -> u64 {
        self.used.saturating_sub(self.overhead())
    }

    /// The data's share of the memory allocated since startup, in percent.
    pub fn dataset_percentage(&self) -> f64 {
        100.0 * ratio(self.dataset(), self.used.saturating_sub(self.startup))
    }
}

/// `a / b`, or 0 if `b` is 0.
pub fn ratio(a: u64, b: u64) -> f64 {
    if b == 0 { 0.0 } else { a as f64 / b as f64 }
}

/// `a - b`, which may be negative.
pub fn more(a: u64, b: u64) -> i64 {
    a.cast_signed().saturating_sub(b.cast_signed())
}
