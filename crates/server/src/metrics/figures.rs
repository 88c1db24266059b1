//! Where the memory goes, for `INFO memory` and `MEMORY STATS`.

use super::{Census, Process};
use crate::services::Services;
use engine::engine::Engine;
use keyspace::memory::Allocator;

/// Bytes by what they are used for.
pub struct Figures {
    /// In use, as `maxmemory` counts it.
    pub used: u64,
    /// The most that ever was in use.
    pub peak: u64,
    /// Resident memory of the process.
    pub resident: u64,
    /// In use when the server had started.
    pub startup: u64,
    /// The part of the replication log that is kept whether a replica needs it or not.
    pub backlog: u64,
    /// What replicas take, the log that they have not read yet included.
    pub replicas: u64,
    /// What other clients take.
    pub clients: u64,
    /// What the tables of keys take, and cached scripts and functions.
    pub tables: u64,
    /// Keys in all databases.
    pub keys: u64,
    /// What the allocator counts.
    pub allocator: Allocator,
}

impl Figures {
    /// Takes them.
    pub fn of(services: &Services, e: &Engine, process: &Process, census: &Census) -> Self {
        let used = keyspace::memory::used_memory() as u64;
        let [clients, mut replicas] = [census.other_bytes, census.replica_bytes];
        let beyond = services.membership.log_beyond_backlog(e);
        if census.replicas > 0 {
            replicas += beyond;
        }
        Self {
            used,
            peak: used.max(e.stats.peak_memory as u64),
            resident: *process.resident,
            startup: services.facts.startup_memory as u64,
            backlog: (services.membership.node().log().memory_bytes() - beyond) as u64,
            replicas: replicas as u64,
            clients: clients as u64,
            tables: (e.store.keyspace.iter().map(|db| db.trie().rough_part_bytes()).sum::<usize>()
                + e.scripts.cache_memory()
                + e.scripts.functions.memory()) as u64,
            keys: e.store.keyspace.iter().map(|db| db.len() as u64).sum(),
            allocator: *process.allocator,
        }
    }

    /// What is not data.
    pub fn overhead(&self) -> u64 {
        self.startup + self.backlog + self.replicas + self.clients + self.tables
    }

    /// What is data.
    pub fn dataset(&self) -> u64 {
        self.used.saturating_sub(self.overhead())
    }

    /// The data's part of what is in use since the start, in percent.
    pub fn dataset_percentage(&self) -> f64 {
        100.0 * ratio(self.dataset(), self.used.saturating_sub(self.startup))
    }
}

/// How many times as large as `b` `a` is; 0 where `b` is.
pub fn ratio(a: u64, b: u64) -> f64 {
    if b == 0 { 0.0 } else { a as f64 / b as f64 }
}

/// By how much `a` is larger than `b`; negative where it is smaller.
pub fn more(a: u64, b: u64) -> i64 {
    a.cast_signed().saturating_sub(b.cast_signed())
}
