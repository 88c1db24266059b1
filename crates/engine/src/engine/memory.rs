//! Eviction: when memory is used up, keys give way by the policy of `maxmemory-policy`.
//!
//! As in Redis the least recently used, least often used or least recently modified key is found by sampling: each round
//! looks at a few random keys and keeps the best candidates in a pool, so that good ones
//! seen earlier are not forgotten. `volatile-ttl` needs no sample: the store finds the key
//! that expires next.
//!
//! Keys are evicted for data, not for bytes that only pass through: effects on their way to the log, what slow replicas have still to
//! read, the parsed batch, the buffers of saves and full syncs, and those of clients that keep up ([`crate::clients::transit`]). Otherwise the `DEL`
//! of each evicted key would evict the next one.

use crate::clients::transit::Moment;
use crate::engine::Engine;
use keyspace::EntryRef;
use options::notify::Classes;
use options::values::MaxMemoryPolicy::{self, *};

/// Candidates remembered between rounds.
const POOL_MAX: usize = 16;
/// Keys of a sample, whatever `maxmemory-samples` says: more find no better candidates, and take long.
const SAMPLES_MAX: i64 = 64;
/// Keys of a database that tell how many are due and still there.
const SAMPLED_FOR_EXPIRY: usize = 20;
/// Bytes that a transaction may leave to be freed after it.
const TRASH_MAX: usize = 32 << 20;
/// So many bytes of the buffers count all the same: under light load `used_memory` then stays below `maxmemory`, as monitors expect.
const BUFFERS_COUNTED: usize = 128 << 10;
/// After so many samples with nothing but keys of a move, the other slots are searched.
const SAMPLES_BEFORE_SEARCH: usize = 8;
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

/// Candidates, the best last.
#[derive(Debug, Default)]
pub struct Pool(Vec<(u64, usize, Box<[u8]>)>);

impl Pool {
    fn offer(&mut self, score: u64, db: usize, entry: EntryRef<'_>) {
        if self.0.len() == POOL_MAX && self.0[0].0 >= score {
            return;
        }
        if self.0.iter().any(|(_, d, key)| *d == db && **key == *entry.key()) {
            return;
        }
        let at = self.0.partition_point(|(s, ..)| *s < score);
        self.0.insert(at, (score, db, entry.key().into()));
        if self.0.len() > POOL_MAX {
            self.0.remove(0);
        }
    }
}

/// What eviction has come to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Room {
    /// Memory in use is below `maxmemory`, or will be when what was evicted has been freed.
    Enough,
    /// It is not, but there is more to evict: the time for one round is over.
    Later,
    /// It is not, and nothing can be evicted.
    Lacking,
}

impl Engine {
    /// Whether the server may remove keys and hash fields unasked, by eviction or active expiry. Both are writes.
    pub fn may_remove_keys(&self) -> bool {
        !self.pause.holds_writes(self.steady_ms)
            && !self.conditions.any(crate::engine::conditions::Conditions::NO_QUORUM)
    }

    /// Evicts until memory in use is below `maxmemory`; whether what needs memory may run.
    #[inline]
    pub fn make_room(&mut self) -> bool {
        self.evict() != Room::Lacking
    }

    /// Whether [`Engine::make_room`] would fail now. It evicts nothing.
    pub(crate) fn lacks_room(&self) -> bool {
        let limit = self.config.maxmemory.get() as usize;
        let is_exempt = self.store.is_replica && self.config.replica_ignore_maxmemory;
        let mut databases = self.store.keyspace.iter();
        let can_evict = match self.config.maxmemory_policy {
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
        if !self.client_memory.transit.is_settled() {
            self.measure_buffers(false);
        }
        let room = if limit == 0 || self.counted_memory() <= limit || is_exempt {
            Room::Enough
        } else {
            self.evict_down_to(limit)
        };
        self.stats.note_memory_limit(self.steady_ms, room != Room::Enough);
        room
    }

    fn evict_down_to(&mut self, limit: usize) -> Room {
        self.store.meter.refresh();
        if let Some(client) = self.clients.get_mut(self.current) {
            self.client_memory.note_buffers(self.current, client);
            self.measure_buffers(false);
        }
        let policy = self.config.maxmemory_policy;
        let started_ns = (self.monotonic_ns)();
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
            let Some(took) = (policy != NoEviction).then(|| self.evict_one(policy)).flatten() else {
                break Room::Lacking;
            };
            told += took;
            evicted += 1;
            is_late = evicted % ROUNDS == 0 && (self.monotonic_ns)().saturating_sub(started_ns) > limit_ns;
        };
        if evicted > 0 {
            let took_ms = (self.monotonic_ns)().saturating_sub(started_ns) / 1_000_000;
            self.stats.latency_event("eviction-cycle", self.store.now_ms / 1000, took_ms);
            // The command that needs the room begins now.
            self.tick_ns = (self.monotonic_ns)();
        }
        room
    }

    /// Takes a sample of keys that active expiry has left although they are due; `all_done`: there are none.
    pub fn note_stale_keys(&mut self, all_done: bool) {
        let now_ms = self.store.now_ms;
        let (mut seen, mut due) = (0, 0);
        let rng = &mut self.rng;
        for db in self.store.keyspace.iter().take_while(|_| !all_done).filter(|db| db.expires_len() > 0) {
            db.sample_for_eviction(
                SAMPLED_FOR_EXPIRY,
                true,
                || rng.next_u64(),
                |entry| {
                    seen += 1;
                    due += u32::from(entry.expire_at().is_some_and(|at| at <= now_ms));
                },
            );
        }
        let percent = if seen == 0 { 0.0 } else { 100.0 * f64::from(due) / f64::from(seen) };
        let mean = &mut self.store.stats.expired_stale_percent;
        // The weight that Redis gives to a round.
        *mean += (percent - *mean) * 0.05;
    }

    /// Frees what the steps of a transaction have given up, here and now, if it is much: another thread gets the rest after the last step.
    pub(crate) fn free_much_trash(&mut self) {
        let keyspace = &mut self.store.keyspace;
        if keyspace.has_trash() && keyspace.weigh_trash() > TRASH_MAX {
            keyspace.take_trash().free_here();
        }
    }

    /// Memory in use as `maxmemory` counts it: without that of scripts, and what is only there until a snapshot has been read, or another
    /// thread has freed it.
    #[inline]
    fn counted_memory(&self) -> usize {
        let used =
            self.store.meter.used().saturating_sub(self.exempt_bytes() + self.freeing_bytes + self.scripts.bytes);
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
        let (transit, meter) = (&self.client_memory.transit, &self.store.meter);
        let buffers = transit.exempt()
            + transit.exempt_of_lent(meter.only_lent())
            + meter.reader_buffers()
            + self.propagation.buffer_bytes()
            + self.store.fx.buffer_bytes()
            + self.deferred.buf.capacity();
        self.uncounted_bytes + buffers.saturating_sub(BUFFERS_COUNTED)
    }

    fn measure_buffers(&mut self, is_evicting: bool) {
        let moment = Moment { steady_ms: self.steady_ms, running: (self.current, &self.out), is_evicting };
        self.client_memory.transit.settle(&mut self.clients, moment);
    }

    /// The same when all has been freed that commands of this round have given up.
    pub(crate) fn memory_to_come(&mut self) -> usize {
        let given_up = self.store.keyspace.weigh_trash();
        self.counted_memory().saturating_sub(given_up)
    }

    /// Evicts a key, if there is one; the bytes that telling of it took.
    pub(crate) fn evict_one(&mut self, policy: MaxMemoryPolicy) -> Option<usize> {
        let (db, key) = self.pick_victim(policy)?;
        let mut told = 0;
        let outer_db = std::mem::replace(&mut self.store.db, db);
        if let Some(entry) = self.store.remove(&key) {
            self.store.keyspace.db_mut(db).discard(entry);
            self.store.stats.evicted += 1;
            self.store.removals.note(&self.store.keyspace, &key);
            self.store.touch_evicted(&key);
            self.store.notify(Classes::EVICTED, "evicted", &key);
            let word = self.store.evict_word;
            self.store.fx.rewrite(db, &[word, &key]);
            let before = self.counted_memory();
            self.propagate(db, b"");
            self.measure_buffers(true);
            told = self.counted_memory().saturating_sub(before);
        }
        self.store.db = outer_db;
        Some(told)
    }

    fn pick_victim(&mut self, policy: MaxMemoryPolicy) -> Option<(usize, Box<[u8]>)> {
        let volatile = matches!(policy, VolatileLru | VolatileLfu | VolatileLrm | VolatileRandom | VolatileTtl);
        let databases = self.store.keyspace.databases();
        match policy {
            // Only sampling can pass over the keys of a move.
            _ if self.store.keyspace.spared().is_some() => self.pick_from_pool(policy, volatile),
            VolatileTtl => {
                let all = (0..databases).filter_map(|db| {
                    let entry = self.store.keyspace.db(db).nearest_expiry()?;
                    Some((entry.expire_at()?, db, entry))
                });
                all.min_by_key(|(at, ..)| *at).map(|(_, db, entry)| (db, entry.key().into()))
            }
            AllKeysRandom | VolatileRandom => {
                let start = self.evict_next_db;
                for i in 0..databases {
                    let db = (start + i) % databases;
                    let mut found = None;
                    let rng = &mut self.rng;
                    let sample = self.store.keyspace.db(db).sample_for_eviction(
                        1,
                        volatile,
                        || rng.next_u64(),
                        |entry| found = Some(entry.key().into()),
                    );
                    if sample > 0 {
                        self.evict_next_db = (db + 1) % databases;
                        return found.map(|key| (db, key));
                    }
                }
                None
            }
            AllKeysLru | VolatileLru | AllKeysLrm | VolatileLrm | AllKeysLfu | VolatileLfu | NoEviction => {
                self.pick_from_pool(policy, volatile)
            }
        }
    }

    fn pick_from_pool(&mut self, policy: MaxMemoryPolicy, volatile: bool) -> Option<(usize, Box<[u8]>)> {
        let samples = self.config.maxmemory_samples.get().min(SAMPLES_MAX) as usize;
        for round in 0..64 {
            let mut any = 0;
            for db in 0..self.store.keyspace.databases() {
                let (rng, pool, store) = (&mut self.rng, &mut self.evict_pool, &self.store);
                let offer = |entry: EntryRef<'_>| {
                    if store.keyspace.is_spared(entry.key()) {
                        return;
                    }
                    let score = match policy {
                        VolatileTtl => u64::MAX - entry.expire_at().unwrap_or(i64::MAX).max(0) as u64,
                        AllKeysLfu | VolatileLfu => 255 - u64::from(store.frequency(entry.access())),
                        AllKeysLru | VolatileLru | AllKeysLrm | VolatileLrm | AllKeysRandom | VolatileRandom
                        | NoEviction => u64::from(store.idle_seconds(entry.access())),
                    };
                    pool.offer(score, db, entry);
                };
                let (keys, random) = (store.keyspace.db(db), || rng.next_u64());
                any += match store.keyspace.spared().filter(|_| round >= SAMPLES_BEFORE_SEARCH) {
                    Some(spared) => keys.sample_without(spared, samples, volatile, random, offer),
                    None => keys.sample_for_eviction(samples, volatile, random, offer),
                };
            }
            if any == 0 {
                return None;
            }
            while let Some((_, db, key)) = self.evict_pool.0.pop() {
                let there =
                    self.store.keyspace.db(db).get(&key).is_some_and(|entry| !volatile || entry.expire_at().is_some());
                if there && !self.store.keyspace.is_spared(&key) {
                    return Some((db, key));
                }
            }
        }
        None
    }
}
