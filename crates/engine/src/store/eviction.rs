//! Which key is evicted next, by `maxmemory-policy`.
//!
//! As in Redis, the least recently used, least often used or least recently modified key is found by sampling: each round
//! looks at a few random keys and keeps the best candidates in a pool, so that good ones from earlier rounds are not forgotten.
//! `volatile-ttl` needs no sample: the store finds the key that expires next.

use super::Store;
use base::rng::Rng;
use keyspace::EntryRef;
use options::Config;
use options::notify::Classes;
use options::values::MaxMemoryPolicy::*;

/// Candidates remembered between rounds.
const POOL_MAX: usize = 16;
/// Keys of a sample, whatever `maxmemory-samples` says: more find no better candidates, and take long.
const SAMPLES_MAX: i64 = 64;
/// Keys of a database that tell how many are due and still there.
const SAMPLED_FOR_EXPIRY: usize = 20;
/// Bytes that a transaction may leave to be freed after it.
const TRASH_MAX: usize = 32 << 20;
/// After so many samples with nothing but keys of a move, the other slots are searched.
const SAMPLES_BEFORE_SEARCH: usize = 8;

/// Candidates, the best last.
#[derive(Debug, Default)]
struct Pool(Vec<(u64, usize, Box<[u8]>)>);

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

/// The state of the search for keys to evict.
#[derive(Debug, Default)]
pub(crate) struct Victims {
    pool: Pool,
    /// The database that random eviction looks at next.
    next_db: usize,
}

impl Victims {
    /// The next key to evict, with its database.
    pub(crate) fn pick(&mut self, store: &Store, config: &Config, rng: &mut Rng) -> Option<(usize, Box<[u8]>)> {
        let policy = config.maxmemory_policy;
        let volatile = matches!(policy, VolatileLru | VolatileLfu | VolatileLrm | VolatileRandom | VolatileTtl);
        let databases = store.keyspace.databases();
        match policy {
            // Only sampling can pass over the keys of a move.
            _ if store.keyspace.spared().is_some() => self.pick_from_pool(store, config, rng, volatile),
            VolatileTtl => {
                let all = (0..databases).filter_map(|db| {
                    let entry = store.keyspace.db(db).nearest_expiry()?;
                    Some((entry.expire_at()?, db, entry))
                });
                all.min_by_key(|(at, ..)| *at).map(|(_, db, entry)| (db, entry.key().into()))
            }
            AllKeysRandom | VolatileRandom => {
                let start = self.next_db;
                for i in 0..databases {
                    let db = (start + i) % databases;
                    let mut found = None;
                    let sample = store.keyspace.db(db).sample_for_eviction(
                        1,
                        volatile,
                        || rng.next_u64(),
                        |entry| found = Some(entry.key().into()),
                    );
                    if sample > 0 {
                        self.next_db = (db + 1) % databases;
                        return found.map(|key| (db, key));
                    }
                }
                None
            }
            AllKeysLru | VolatileLru | AllKeysLrm | VolatileLrm | AllKeysLfu | VolatileLfu | NoEviction => {
                self.pick_from_pool(store, config, rng, volatile)
            }
        }
    }

    fn pick_from_pool(
        &mut self,
        store: &Store,
        config: &Config,
        rng: &mut Rng,
        volatile: bool,
    ) -> Option<(usize, Box<[u8]>)> {
        let samples = config.maxmemory_samples.get().min(SAMPLES_MAX) as usize;
        for round in 0..64 {
            let mut any = 0;
            for db in 0..store.keyspace.databases() {
                let offer = |entry: EntryRef<'_>| {
                    if store.keyspace.is_spared(entry.key()) {
                        return;
                    }
                    let score = match config.maxmemory_policy {
                        VolatileTtl => u64::MAX - entry.expire_at().unwrap_or(i64::MAX).max(0) as u64,
                        AllKeysLfu | VolatileLfu => 255 - u64::from(store.frequency(entry.access())),
                        AllKeysLru | VolatileLru | AllKeysLrm | VolatileLrm | AllKeysRandom | VolatileRandom
                        | NoEviction => u64::from(store.idle_seconds(entry.access())),
                    };
                    self.pool.offer(score, db, entry);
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
            while let Some((_, db, key)) = self.pool.0.pop() {
                let there =
                    store.keyspace.db(db).get(&key).is_some_and(|entry| !volatile || entry.expire_at().is_some());
                if there && !store.keyspace.is_spared(&key) {
                    return Some((db, key));
                }
            }
        }
        None
    }
}

impl Store {
    /// Removes a key of the current database for lack of memory, and notes the effects. Returns whether it was there.
    pub fn evict(&mut self, key: &[u8]) -> bool {
        let Some(entry) = self.remove(key) else { return false };
        self.current_mut().discard(entry);
        self.stats.evicted += 1;
        if self.is_replica {
            self.deviate();
        }
        self.removals.note(&self.keyspace, key);
        self.tell_observers(self.db, key, false);
        self.notify(Classes::EVICTED, "evicted", key);
        self.fx.rewrite(self.db, &[self.evict_word, key]);
        true
    }

    /// Takes a sample of keys that active expiry has left although they are due; `all_done`: there are none.
    pub fn note_stale_keys(&mut self, all_done: bool) {
        let now_ms = self.now_ms;
        let (mut seen, mut due) = (0, 0);
        let rng = &mut self.rng;
        for db in self.keyspace.iter().take_while(|_| !all_done).filter(|db| db.expires_len() > 0) {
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
        let mean = &mut self.stats.expired_stale_percent;
        // The weight that Redis gives to a round.
        *mean += (percent - *mean) * 0.05;
    }

    /// Frees what the steps of a transaction have given up, here and now, if it is much: another thread gets the rest after the last step.
    pub(crate) fn free_much_trash(&mut self) {
        let keyspace = &mut self.keyspace;
        if keyspace.has_trash() && keyspace.weigh_trash() > TRASH_MAX {
            keyspace.take_trash().free_here();
        }
    }
}
