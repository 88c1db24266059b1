//! What `maxmemory` and `maxmemory-clients` count, and when keys are evicted. [`crate::store::eviction`] chooses them.
//!
//! Keys are evicted for data, not for bytes that only pass through: effects on their way to the log, what slow replicas have still to
//! read, the parsed batch, the buffers of saves and full syncs, and those of clients that keep up ([`crate::clients::transit`]). Otherwise the `DEL`
//! of each evicted key would evict the next one.

use super::{Conditions, Core};
use crate::clients::action::Action;
use crate::clients::transit::Moment;
use crate::clients::{Class, ClientKey};
use crate::store::eviction::Victims;
use options::backlog::crowds_out_keys;
use options::values::MaxMemoryPolicy::*;

/// So many bytes of the buffers count all the same: under light load `used_memory` then stays below `maxmemory`, as monitors expect.
const BUFFERS_COUNTED: usize = 128 << 10;
/// Keys evicted between two looks at the clock.
const ROUNDS: usize = 16;

/// How long one check may evict before it lets clients go on, nanoseconds; the next check continues. As Redis has it,
/// `maxmemory-eviction-tenacity` is linear up to its default, 10, then grows by 15 % a step, and 100 has no bound.
fn time_limit_ns(tenacity: i64) -> u64 {
    match tenacity {
        0..=10 => 50_000 * tenacity as u64,
        11..=99 => (500_000.0 * 1.15_f64.powi(tenacity as i32 - 10)) as u64,
        _ => u64::MAX,
    }
}

/// The server's own memory, as it has reported it, and the state of eviction.
#[derive(Debug, Default)]
pub(crate) struct Memory {
    /// Memory that `maxmemory` does not count: what slow replicas have not read yet, the parsed batch, and the buffer
    /// of the append-only file.
    pub uncounted_bytes: usize,
    /// The memory of the empty server.
    pub startup_bytes: usize,
    /// The part of the replication log that is the backlog.
    pub backlog_bytes: usize,
    /// The `repl-backlog-size` and the `maxmemory` of the last warning about them, while they are in force.
    warned_of: Option<(u64, u64)>,
    /// Memory that another thread is about to free.
    pub freeing_bytes: usize,
    victims: Victims,
}

impl Memory {
    /// Memory that `maxmemory` counts and no eviction frees.
    pub fn overhead_bytes(&self) -> usize {
        self.startup_bytes + self.backlog_bytes
    }
}

/// The result of eviction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Room {
    /// Memory in use is below `maxmemory`, or will be when what was evicted has been freed.
    Enough,
    /// It is not, but there is more to evict: the time for one round is over.
    Later,
    /// It is not, and nothing can be evicted.
    Lacking,
}

impl Core {
    /// Fits the backlog to `maxmemory`, and warns if it leaves little room for keys.
    pub(crate) fn apply_backlog(&mut self) {
        self.config.fit_backlog();
        let (backlog, maxmemory) = (self.config.repl_backlog_size.get() as u64, self.config.maxmemory.get() as u64);
        // The log shrinks only at the end of the round, and no key may be evicted for it until then.
        let surplus_bytes = self.memory.backlog_bytes.saturating_sub(backlog as usize);
        self.memory.backlog_bytes -= surplus_bytes;
        self.memory.uncounted_bytes += surplus_bytes;
        let crowding = crowds_out_keys(backlog, maxmemory).then_some((backlog, maxmemory));
        if std::mem::replace(&mut self.memory.warned_of, crowding) != crowding && crowding.is_some() {
            self.clients.actions.push_back(Action::Warn(format!(
                "WARNING: repl-backlog-size ({backlog} bytes) counts for maxmemory ({maxmemory} bytes), and leaves little room for keys. Lower repl-backlog-size, or raise maxmemory."
            )));
        }
    }

    /// The server begins to serve data that it has loaded, or has got as a replica. An implied `maxmemory` must hold that data.
    pub(crate) fn fit_implied_limit(&mut self) {
        if !self.config.maxmemory.is_implied() {
            return;
        }

        self.store.meter.refresh();
        // The backlog counts for the limit, and may still be empty.
        let data_bytes = self.counted_memory().saturating_sub(self.memory.backlog_bytes) as i64;
        let backlog_bytes = self.config.repl_backlog_size.get();
        self.config.maxmemory.make_room_for(data_bytes + backlog_bytes);
        self.apply_options();
    }

    /// Whether the server may remove keys and hash fields unasked, by eviction or active expiry. Both are writes.
    pub fn may_remove_keys(&self) -> bool {
        !self.pause.holds_writes(self.clock.steady_ms)
            && !self.conditions.any(Conditions::NO_QUORUM | Conditions::NO_STORAGE)
            && !self.holds_events()
    }

    /// Evicts until memory in use is below `maxmemory`; whether what needs memory may run.
    #[inline]
    pub fn make_room(&mut self) -> bool {
        self.evict() != Room::Lacking
    }

    /// Whether [`Core::make_room`] would fail now. It evicts nothing.
    pub(crate) fn lacks_room(&self) -> bool {
        let limit = self.config.maxmemory.get() as usize;
        let is_exempt = self.store.is_replica && self.config.replica_ignore_maxmemory;
        let mut databases = self.store.keyspace.iter();
        let can_evict = match self.config.eviction_policy() {
            NoEviction => false,
            VolatileLru | VolatileLfu | VolatileLrm | VolatileRandom | VolatileTtl => {
                databases.any(|db| db.expires_len() > 0)
            }
            AllKeysLru | AllKeysLfu | AllKeysLrm | AllKeysRandom => databases.any(|db| !db.is_empty()),
        };
        limit > 0 && !is_exempt && !can_evict && self.counted_memory() > limit
    }

    /// Evicts until memory in use is below `maxmemory`, for a bounded time.
    pub fn evict(&mut self) -> Room {
        let limit = self.config.maxmemory.get() as usize;
        let is_exempt = self.store.is_replica && self.config.replica_ignore_maxmemory;
        if !self.clients.memory.transit.is_measured() {
            self.measure_buffers(false);
        }
        let room = if limit == 0 || self.counted_memory() <= limit || is_exempt {
            Room::Enough
        } else {
            self.evict_down_to(limit)
        };
        self.stats.note_memory_limit(self.clock.steady_ms, room != Room::Enough);
        room
    }

    fn evict_down_to(&mut self, limit: usize) -> Room {
        self.store.meter.refresh();
        if self.clients.caller().is_some() {
            self.clients.note_buffers(self.clients.current);
            self.measure_buffers(false);
        }
        let policy = self.config.eviction_policy();
        let started_ns = self.clock.now_ns();
        // Telling clients and replicas of evicted keys takes memory too; that must not make more keys go.
        let (mut evicted, mut told) = (0, 0);
        let limit_ns = time_limit_ns(self.config.maxmemory_eviction_tenacity.get());
        let mut is_late = false;
        // The loop decides: noting its latency takes memory, which must not turn success into an OOM error.
        let room = loop {
            // While writes wait nothing is evicted; what needs memory waits, too.
            if self.memory_to_come().saturating_sub(told) <= limit || !self.may_remove_keys() {
                break Room::Enough;
            }
            if is_late {
                break Room::Later;
            }
            let Some(took) = (policy != NoEviction).then(|| self.evict_one()).flatten() else {
                break Room::Lacking;
            };
            told += took;
            evicted += 1;
            is_late = evicted % ROUNDS == 0 && self.clock.now_ns().saturating_sub(started_ns) > limit_ns;
        };
        if evicted > 0 {
            let took_ms = self.clock.now_ns().saturating_sub(started_ns) / 1_000_000;
            self.stats.latency_event("eviction-cycle", self.store.now_ms / 1000, took_ms);
            // The command that needs the room begins now.
            self.clock.restart_tick();
        }
        room
    }

    /// Memory in use as `maxmemory` counts it: without that of scripts, and what is only there until a snapshot has been read, or another
    /// thread has freed it.
    #[inline]
    fn counted_memory(&self) -> usize {
        let used = self
            .store
            .meter
            .used()
            .saturating_sub(self.exempt_bytes() + self.memory.freeing_bytes + self.scripts.bytes);
        let kept = match self.store.keyspace.kept() {
            0 => 0,
            // It is in part an estimate. A snapshot keeps no more than the data that there was, however long it is read.
            kept => kept.min(used - used / (self.store.keyspace.snapshots_alive() + 1)),
        };
        used - kept
    }

    /// The memory of buffers that `maxmemory` does not count, bytes.
    #[inline]
    pub fn exempt_bytes(&self) -> usize {
        let (transit, meter) = (&self.clients.memory.transit, &self.store.meter);
        let buffers = transit.exempt(meter.only_lent())
            + meter.reader_buffers()
            + self.store.propagation.buffer_bytes()
            + self.store.fx.buffer_bytes()
            + self.clients.deferred.buf.capacity();
        self.memory.uncounted_bytes + buffers.saturating_sub(BUFFERS_COUNTED)
    }

    /// By how many bytes the clients' buffers exceed the part of `maxmemory` that keys are evicted for. It is 0 while all memory in use
    /// is within `maxmemory`.
    pub fn excess_client_bytes(&mut self) -> usize {
        let limit = self.config.maxmemory.get() as usize;
        if limit == 0 || self.store.meter.used() <= limit {
            return 0;
        }
        self.measure_buffers(false);
        self.clients.memory.transit.excess(self.store.meter.only_lent())
    }

    fn measure_buffers(&mut self, is_evicting: bool) {
        let moment =
            Moment { steady_ms: self.clock.steady_ms, running: (self.clients.current, &self.out), is_evicting };
        self.clients.measure_buffers(moment);
    }

    /// The same when all has been freed that commands of this round have given up.
    pub(crate) fn memory_to_come(&mut self) -> usize {
        let given_up = self.store.keyspace.weigh_trash();
        self.counted_memory().saturating_sub(given_up)
    }

    /// Evicts a key, if there is one; the bytes that telling of it took.
    pub(crate) fn evict_one(&mut self) -> Option<usize> {
        let (db, key) = self.memory.victims.pick(&self.store, &self.config, &mut self.rng)?;
        let mut told = 0;
        let outer_db = std::mem::replace(&mut self.store.db, db);
        if self.store.evict(&key) {
            let before = self.counted_memory();
            self.propagate_eviction(db);
            self.measure_buffers(true);
            told = self.counted_memory().saturating_sub(before);
        }
        self.store.db = outer_db;
        Some(told)
    }

    /// An eviction is no write of the client whose request it makes room for. That client's reply may not wait for its commit.
    fn propagate_eviction(&mut self, db: usize) {
        let write_offset = self.clients.caller().map_or(0, |client| client.write_offset);
        self.propagate(db, b"");
        if let Some(client) = self.clients.caller_mut() {
            client.write_offset = write_offset;
        }
    }

    /// The bytes that a client takes.
    pub fn client_memory_bytes(&self, key: ClientKey) -> usize {
        let client = &self.clients[key];
        client.memory_bytes(if key == self.clients.current { &self.out } else { &client.out })
            + self.blocking.memory_of(key)
    }

    /// Counts a client's buffers again.
    #[inline]
    pub fn count_client_memory(&mut self, key: ClientKey) {
        self.clients.count_waiting(key);
        self.review_budget();
        if self.clients.memory.is_watched() {
            self.count_for_limits(key);
        }
    }

    fn count_for_limits(&mut self, key: ClientKey) {
        self.clients.note_buffers(key);
        if self.clients.memory.is_limited()
            && let Some(client) = self.clients.get(key)
        {
            let bytes = match client.class() {
                Class::Normal | Class::PubSub => self.client_memory_bytes(key),
                Class::Replica | Class::Primary => 0,
            };
            self.clients.count_memory(key, bytes);
        }
    }

    /// Counts all clients anew, since their state changes also between their requests.
    pub fn count_all_client_memory(&mut self) {
        for key in self.clients.keys() {
            self.count_client_memory(key);
        }
    }

    /// Reports the server's memory at the end of a round: the bytes that `maxmemory` does not count, such as what slow replicas have not
    /// read yet, and the bytes that it counts but no eviction frees: those of the empty server and of the replication backlog.
    #[inline]
    pub fn set_server_memory(&mut self, uncounted_bytes: usize, startup_bytes: usize, backlog_bytes: usize) {
        self.memory.uncounted_bytes = uncounted_bytes;
        (self.memory.startup_bytes, self.memory.backlog_bytes) = (startup_bytes, backlog_bytes);
    }

    /// The server has allocated more that `maxmemory` does not count.
    #[inline]
    pub fn add_uncounted(&mut self, bytes: usize) {
        self.memory.uncounted_bytes += bytes;
    }

    /// Another thread has been given this much more to free.
    pub fn add_freeing(&mut self, bytes: usize) {
        self.memory.freeing_bytes += bytes;
    }

    /// Another thread has this much left to free.
    #[inline]
    pub fn set_freeing(&mut self, bytes: usize) {
        if bytes != self.memory.freeing_bytes {
            // In this order nothing counts that has been freed meanwhile.
            self.memory.freeing_bytes = bytes;
            self.store.meter.refresh();
        }
    }
}
