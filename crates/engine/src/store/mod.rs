//! The databases as command handlers use them, and all that a look or a change sets off:
//! expiry, access clocks, effects, watched keys, waiting clients, keyspace events.
//!
//! Handlers read with [`Store::get`] and the typed readers, change with the typed writers,
//! and then say once what they did with [`Store::changed`].

use crate::error::{Result, WRONG_TYPE};
use crate::store::effects::Effects;
use crate::store::events::Event;
use base::rng::Rng;
use keyspace::memory::Meter;
use keyspace::{
    Db, Entry, EntryMut, EntryRef, Expiry, Keyspace, Limits, List, Order, Set, Stream, Value, ValueMut, ValueRef, ZSet,
};
use options::Config;
use options::notify::Classes;
use polonius_the_crab::prelude::*;
use resp::Args;
use std::collections::{BTreeMap, BTreeSet};
use tracking::Tracking;

#[cfg(debug_assertions)]
pub(crate) mod checked_keys;
pub mod defrag;
pub mod deviation;
pub mod digest;
pub mod effects;
pub mod events;
pub(crate) mod eviction;
mod expiry;
pub mod footprints;
mod frequency;
mod hashes;
mod hint;
mod observers;
pub(crate) mod prefixes;
mod reader;
mod removals;
mod strings;
pub mod tracking;
pub mod types;

pub use base::kind::KeyKind;
pub(crate) use frequency::decayed;
use frequency::{Access, Accesses, LFU_INITIAL, minutes};
use observers::Queue;
pub use observers::{ClientKey, WaiterId, Wake};
pub use reader::Reader;

/// How many keys are looked up at the same time.
const AHEAD: usize = 16;
/// Up to this many keys, a database is assumed to fit into a core's cache, and [`Store::prefetch_ahead`] does not prefetch.
const CACHED_KEYS_MAX: usize = 2048;

/// A lookup counts as a hit or a miss.
const COUNTS: u8 = 1;
/// A miss causes the event `keymiss`.
const NOTIFIES: u8 = 2;
/// A hit is an access, for eviction.
const TOUCHES: u8 = 4;

/// What a lookup does besides finding its key.
#[derive(Clone, Copy, Debug)]
pub enum Lookup {
    /// A read of the value: it counts, notifies of a miss, and is an access.
    Read,
    /// A read about the key, such as `TYPE`, which is no access.
    NoTouch,
    /// A read about how the key is stored, such as `OBJECT`, which causes no event either.
    NoTouchNoNotify,
    /// Before a write. It is only an access, even if the command then writes nothing.
    Write,
    /// None of these.
    NoEffects,
}

/// Names by key, in one database.
type ByKey<T> = BTreeMap<Box<[u8]>, T>;

/// Counters of the keyspace.
#[derive(Debug, Default, Clone)]
pub struct StoreStats {
    /// Reads that found a key.
    pub hits: u64,
    /// Reads that found none.
    pub misses: u64,
    /// Keys that expired.
    pub expired: u64,
    /// Hash fields that expired.
    pub expired_fields: u64,
    /// Keys that were evicted.
    pub evicted: u64,
    /// Rounds of active expiry that ended because their time was up.
    pub expire_cap_reached: u64,
    /// What active expiry took, nanoseconds.
    pub expire_ns: u64,
    /// How many of the keys with an expiry are due and still there, in percent: a slow mean of samples.
    pub expired_stale_percent: f64,
}

/// The databases and what surrounds them.
pub struct Store {
    /// The databases.
    pub keyspace: Keyspace,
    /// The running client's database.
    pub db: usize,
    /// The time, Unix milliseconds; the same for all that one batch does.
    pub now_ms: i64,
    /// Whether this server follows a primary: then only the primary expires keys.
    pub is_replica: bool,
    /// Whether this server is the primary of a commit quorum, which also replicates some changes that Redis does not.
    pub leads_quorum: bool,
    /// Whether the running command came from the primary: then nothing expires under it.
    pub from_primary: bool,
    /// Whether the stream has blessed a key. The operator is warned only once.
    pub(crate) has_met_blessing: bool,
    /// Whether the running client's reads count as accesses.
    pub no_touch: bool,
    /// Reads do not remove what has expired (CLIENT PAUSE).
    pub frozen: bool,
    /// On a replica that takes writes: the names of keys that its own clients gave a time, with that time, by database.
    pub own_expiring: BTreeMap<usize, Db>,
    /// The changes that are in no replication stream.
    pub deviation: deviation::Deviation,
    /// DEBUG SET-ACTIVE-EXPIRE.
    pub active_expire: bool,
    /// DEBUG SET-SKIP-CHECKSUM-VALIDATION: checksums of payloads and files are not looked at.
    pub skip_checksums: bool,
    /// Effects of the running command.
    pub fx: Effects,
    /// The effects of earlier commands, on their way to the replication log.
    pub(crate) propagation: effects::Stream,
    /// What the running command has propagated so far.
    #[cfg(debug_assertions)]
    pub(crate) audited: effects::Propagated,
    /// The keys that the running command may touch, if it is one that names its keys.
    #[cfg(debug_assertions)]
    pub(crate) checked_keys: Option<checked_keys::CheckedKeys>,
    /// The command that removes a key whose time has come, for replicas: `UNLINK` or `DEL`, by `lazyfree-lazy-expire`.
    pub expire_word: &'static [u8],
    /// The command that removes an evicted key, for replicas: `UNLINK` or `DEL`, by `lazyfree-lazy-eviction`.
    pub evict_word: &'static [u8],
    /// The command that removes a key which another command has emptied, for replicas: `UNLINK` or `DEL`, by
    /// `lazyfree-lazy-server-del`.
    pub remove_word: &'static [u8],
    /// Which keyspace events are wanted.
    pub event_classes: Classes,
    /// Keyspace events to be published.
    pub events: Vec<Event>,
    /// Clients one of whose watched keys was changed.
    pub touched_watchers: Vec<ClientKey>,
    /// Keys that somebody waits for and that have come to be.
    ready: Vec<(usize, Box<[u8]>)>,
    /// When keys are to be signalled without a change, Unix milliseconds, with their databases.
    alarms: BTreeSet<(i64, usize, Box<[u8]>)>,
    /// When small encodings give way to large ones.
    pub limits: Limits,
    /// Counters.
    pub stats: StoreStats,
    /// The keys that expired or were evicted.
    pub removals: removals::Removals,
    /// The keys that commands have read and changed.
    pub footprints: footprints::Footprints,
    /// Memory in use.
    pub meter: Meter,
    /// Clients that are told when what they have read changes.
    pub tracking: Tracking,
    /// There are events, or clients to be told of changes.
    pub news: bool,
    /// Somebody watches, tracks or waits for any change: changes of keys are of interest.
    observed: bool,
    tracked: bool,
    /// Who watches which keys, and whether a key was there when that began.
    watched: Vec<ByKey<BTreeMap<ClientKey, bool>>>,
    watch_count: usize,
    waiting: Vec<ByKey<Queue>>,
    wait_count: usize,
    waits_for_changes: usize,
    accesses: Accesses,
    rng: Rng,
    hint: hint::Hint,
}

/// The limits of small encodings that the settings give.
pub fn limits(config: &Config) -> Limits {
    Limits {
        list_max_listpack_size: config.list_max_listpack_size.get() as i32,
        list_plain_bytes: 0,
        hash_max_listpack_entries: config.hash_max_listpack_entries.get() as usize,
        hash_max_listpack_value: config.hash_max_listpack_value.get() as usize,
        set_max_intset_entries: config.set_max_intset_entries.get() as usize,
        set_max_listpack_entries: config.set_max_listpack_entries.get() as usize,
        set_max_listpack_value: config.set_max_listpack_value.get() as usize,
        zset_max_listpack_entries: config.zset_max_listpack_entries.get() as usize,
        zset_max_listpack_value: config.zset_max_listpack_value.get() as usize,
        stream_node_max_bytes: config.stream_node_max_bytes.get() as usize,
        stream_node_max_entries: config.stream_node_max_entries.get() as usize,
        stream_window: keyspace::stream::Window {
            duration_s: config.stream_idmp_duration.get() as u32,
            max_size: config.stream_idmp_maxsize.get() as u32,
        },
    }
}

impl Store {
    /// Empty databases.
    pub fn new(databases: usize, order: Order, seed: u64) -> Self {
        Self::with_meter(databases, order, seed, Meter::new())
    }

    /// A store for one database that is shared with another thread's store. Its reads remove nothing, and are no accesses.
    pub(crate) fn for_snapshot(now_ms: i64, limits: Limits) -> Self {
        Self {
            now_ms,
            limits,
            frozen: true,
            no_touch: true,
            ..Self::with_meter(1, Order::Plain, 0, Meter::unregistered())
        }
    }

    fn with_meter(databases: usize, order: Order, seed: u64, meter: Meter) -> Self {
        Self {
            keyspace: Keyspace::with_order(databases, order),
            db: 0,
            now_ms: 0,
            is_replica: false,
            leads_quorum: false,
            from_primary: false,
            has_met_blessing: false,
            no_touch: false,
            frozen: false,
            own_expiring: BTreeMap::new(),
            deviation: deviation::Deviation::default(),
            active_expire: true,
            skip_checksums: false,
            fx: Effects::default(),
            propagation: effects::Stream::default(),
            #[cfg(debug_assertions)]
            audited: effects::Propagated::default(),
            #[cfg(debug_assertions)]
            checked_keys: None,
            expire_word: b"UNLINK",
            evict_word: b"UNLINK",
            remove_word: b"UNLINK",
            event_classes: Classes::default(),
            events: Vec::new(),
            touched_watchers: Vec::new(),
            ready: Vec::new(),
            alarms: BTreeSet::new(),
            limits: Limits::default(),
            stats: StoreStats::default(),
            removals: removals::Removals::default(),
            footprints: footprints::Footprints::default(),
            meter,
            tracking: Tracking::default(),
            news: false,
            observed: false,
            tracked: false,
            watched: (0..databases).map(|_| ByKey::new()).collect(),
            watch_count: 0,
            waiting: (0..databases).map(|_| ByKey::new()).collect(),
            wait_count: 0,
            waits_for_changes: 0,
            accesses: Accesses::new(seed),
            rng: Rng::new(seed ^ 0x5EED),
            hint: hint::Hint::default(),
        }
    }

    /// Takes over the settings that concern the data.
    pub fn apply_config(&mut self, config: &Config) {
        self.event_classes = config.notify_keyspace_events.0;
        let word = |lazy: bool| -> &'static [u8] { if lazy { b"UNLINK" } else { b"DEL" } };
        self.expire_word = word(config.lazyfree_lazy_expire);
        self.evict_word = word(config.lazyfree_lazy_eviction);
        self.remove_word = word(config.lazyfree_lazy_server_del);

        // DEBUG sets this one; it is no option.
        let list_plain_bytes = self.limits.list_plain_bytes;
        self.limits = Limits { list_plain_bytes, ..limits(config) };

        self.accesses.apply_config(config);
        self.update_observed();
        self.set_time(self.now_ms);
    }

    /// Sets the time, Unix milliseconds.
    pub fn set_time(&mut self, now_ms: i64) {
        self.now_ms = now_ms;
        self.accesses.set_time(now_ms);
    }

    /// Whether accesses are kept as frequencies.
    pub fn counts_frequency(&self) -> bool {
        self.accesses.kind == Access::Frequency
    }

    /// Hands in the hash of a key whose bytes are about to be looked up from this very place.
    #[inline]
    pub fn hint(&mut self, key: &[u8], hash: u64) {
        self.hint = hint::Hint::new(key, hash);
    }

    /// Prefetches the keys of a command in groups of [`AHEAD`]. The keys are `a[1]`, `a[1 + step]` and so on. The command calls this before
    /// it looks up `a[at]`; the call for the first key of a group prefetches the whole group.
    #[inline(always)]
    pub fn prefetch_ahead(&self, a: &Args, at: usize, step: usize) {
        if at + step < a.len() && (at - 1).is_multiple_of(AHEAD * step) && self.current().len() > CACHED_KEYS_MAX {
            self.prefetch_keys(a, at, step);
        }
    }

    fn prefetch_keys(&self, a: &Args, first: usize, step: usize) {
        let mut hashes = [0; AHEAD];
        let count = (a.len() - first).div_ceil(step).min(AHEAD);
        for (i, hash) in hashes[..count].iter_mut().enumerate() {
            *hash = self.keyspace.hash(&a[first + i * step]);
        }
        self.current().prefetch(&hashes[..count], &());
    }

    /// The hash of a key.
    #[inline(always)]
    pub fn hash(&self, key: &[u8]) -> u64 {
        #[cfg(debug_assertions)]
        if let Some(checked) = &self.checked_keys {
            checked.assert_used(self.db, key);
        }
        self.hint.hash(&self.keyspace, key)
    }

    /// Forgets the hint: the bytes it belonged to are no longer there.
    #[inline]
    pub fn clear_hint(&mut self) {
        self.hint.clear();
    }

    /// The current database.
    #[inline]
    pub fn current(&self) -> &Db {
        self.keyspace.db(self.db)
    }

    /// The current database.
    #[inline]
    pub fn current_mut(&mut self) -> &mut Db {
        self.keyspace.db_mut(self.db)
    }

    /// Whether an entry is past its time, as commands see it.
    #[inline]
    pub fn is_expired(&self, entry: EntryRef<'_>) -> bool {
        entry.expire_at().is_some_and(|at| at <= self.now_ms) && !self.from_primary
    }

    // Looking.

    /// The entry of a live key, for a command that reads it.
    #[inline(always)]
    pub fn get(&mut self, key: &[u8]) -> Option<EntryRef<'_>> {
        self.lookup(key, Lookup::Read)
    }

    /// The entry of a live key. `flags` say what else the lookup does. A key whose time is up is removed, if this server may do that.
    #[inline(always)]
    pub fn lookup(&mut self, key: &[u8], flags: Lookup) -> Option<EntryRef<'_>> {
        // Callers give constants, so each gets a version without the tests of flags.
        match flags {
            Lookup::Read => self.lookup_with::<{ COUNTS | NOTIFIES | TOUCHES }>(key),
            Lookup::NoTouch => self.lookup_with::<{ COUNTS | NOTIFIES }>(key),
            Lookup::NoTouchNoNotify => self.lookup_with::<COUNTS>(key),
            Lookup::Write => self.lookup_with::<TOUCHES>(key),
            Lookup::NoEffects => self.lookup_with::<0>(key),
        }
    }

    #[inline]
    fn lookup_with<const FLAGS: u8>(&mut self, key: &[u8]) -> Option<EntryRef<'_>> {
        let mut this = self;
        let hash = this.hash(key);
        polonius!(|this| -> Option<EntryRef<'polonius>> {
            match this.keyspace.db(this.db).get_hashed(hash, key) {
                Some(entry) if !this.is_expired(entry) => {
                    this.stats.hits += u64::from(FLAGS & COUNTS != 0);
                    if FLAGS & TOUCHES != 0 && !this.no_touch {
                        let next = this.accesses.next(entry.access(), this.now_ms);
                        if entry.access() != next {
                            entry.set_access(next);
                        }
                    }
                    polonius_return!(Some(entry));
                }
                None if FLAGS & COUNTS == 0 => polonius_return!(None),
                Some(_) | None => {}
            }
        });

        this.missed(key, FLAGS);
        None
    }

    #[cold]
    fn missed(&mut self, key: &[u8], flags: u8) {
        self.stats.misses += u64::from(flags & COUNTS != 0);
        self.expire_seen(key);
        if flags & NOTIFIES != 0 {
            self.notify(Classes::KEY_MISS, "keymiss", key);
        }
    }

    /// The entry of a key as it is kept, also past its time: for those that look at memory and not at data.
    #[inline]
    pub fn kept(&self, key: &[u8]) -> Option<EntryRef<'_>> {
        self.current().get_hashed(self.hash(key), key)
    }

    /// The entry of a live key, to be changed. A packed string gets an allocation of its own.
    #[inline]
    pub fn get_mut(&mut self, key: &[u8]) -> Option<&mut Entry> {
        self.get_in_place(key).map(EntryMut::into_boxed)
    }

    /// The entry of a live key, to be changed where it is.
    #[inline]
    pub fn get_in_place(&mut self, key: &[u8]) -> Option<EntryMut<'_>> {
        self.expire_if_due(key);
        let hash = self.hash(key);
        let db = self.db;
        let found = self.keyspace.db_mut(db).get_mut_hashed(hash, key)?;

        if !self.no_touch {
            let entry = found.get();
            let next = self.accesses.next(entry.access(), self.now_ms);
            if entry.access() != next {
                entry.set_access(next);
            }
        }
        Some(found)
    }

    /// The entry of a key, to be changed; one with the container that `make` gives where there is none.
    #[inline]
    fn entry_or_new(&mut self, key: &[u8], make: impl FnOnce() -> Value) -> &mut Entry {
        self.entry_or_insert(key, || Entry::new_value(key, make(), None))
    }

    /// The entry of a key, to be changed; `make` creates it, without an expiry, if there is none.
    #[inline]
    fn entry_or_insert(&mut self, key: &[u8], make: impl FnOnce() -> Entry) -> &mut Entry {
        self.expire_if_due(key);
        let hash = self.hash(key);
        let fresh = self.fresh_access();
        if self.wait_count > 0 || self.event_classes.any(Classes::NEW) {
            self.announce_if_new(hash, key);
        }

        let mut is_new = false;
        let entry = self.keyspace.db_mut(self.db).get_or_insert_hashed(hash, key, || {
            is_new = true;
            make()
        });

        if is_new {
            entry.set_access(fresh);
        } else if !self.no_touch {
            let next = self.accesses.next(entry.access(), self.now_ms);
            if entry.access() != next {
                entry.set_access(next);
            }
        }
        entry
    }

    /// What the making of a key sets off, where it is not there yet and is about to be made.
    #[cold]
    fn announce_if_new(&mut self, hash: u64, key: &[u8]) {
        if self.current().get_hashed(hash, key).is_none() {
            self.signal(self.db, key);
            self.notify(Classes::NEW, "new", key);
        }
    }

    /// As [`Store::set_or_new`]; `make` gives the set where there is none, in the form that suits its members.
    #[inline]
    pub fn set_or_new_with(&mut self, key: &[u8], make: impl FnOnce() -> Set) -> Result<&mut Set> {
        match self.entry_or_new(key, || Value::Set(make())).value_mut() {
            Some(ValueMut::Set(set)) => Ok(set),
            _ => Err(WRONG_TYPE),
        }
    }

    /// The set under a key, to be read beside others: nothing is counted, and a key whose time is up is not there.
    pub fn set_at(&self, key: &[u8]) -> Option<&Set> {
        let entry = self.current().get_hashed(self.hash(key), key).filter(|entry| !self.is_expired(*entry))?;
        if let ValueRef::Set(set) = entry.value() { Some(set) } else { None }
    }

    /// Whether a live key is there, without counting the look; an error where it holds another type.
    pub fn holds(&mut self, key: &[u8], kind: KeyKind) -> Result<bool> {
        match self.lookup(key, Lookup::NoEffects).map(|entry| entry.value().kind()) {
            None => Ok(false),
            Some(found) if found == kind => Ok(true),
            Some(_) => Err(WRONG_TYPE),
        }
    }

    /// Frees a value that is under no key, elsewhere if there is much of it.
    pub fn discard_value(&mut self, value: Value) {
        self.current_mut().discard(Entry::new_value(b"", value, None));
    }

    /// Whether a live key is there.
    pub fn exists(&mut self, key: &[u8]) -> bool {
        self.lookup(key, Lookup::NoEffects).is_some()
    }

    /// The type of what a live key of any database holds. Looking does not remove it if its time has come.
    pub fn kind_of(&self, db: usize, key: &[u8]) -> Option<KeyKind> {
        #[cfg(debug_assertions)]
        if let Some(checked) = &self.checked_keys {
            checked.assert_used(db, key);
        }
        self.keyspace.db(db).get(key).filter(|entry| !self.is_expired(*entry)).map(|entry| entry.value().kind())
    }

    // Changing.

    /// Sets a string without an expiry, whatever the key held. A value whose time was up is removed by its time first, as everywhere.
    pub fn set_string(&mut self, key: &[u8], value: &[u8]) {
        self.replace_by_string(key, value, Expiry::Clear);
    }

    /// As [`Store::set_string`], with an expiry.
    pub fn set_string_until(&mut self, key: &[u8], value: &[u8], expiry: Expiry) {
        self.replace_by_string(key, value, expiry);
    }

    #[inline(always)]
    fn replace_by_string(&mut self, key: &[u8], value: &[u8], expiry: Expiry) {
        let hash = self.hash(key);
        let access = self.access_of_successor(hash, key);
        let db = self.current_mut();
        let before = db.len();
        let (entry, old_at) = db.set_hashed(hash, key, value, expiry);
        entry.get().set_access(access);

        let is_new = db.len() > before;
        if let Some(at) = old_at
            && at <= self.now_ms
            && !self.from_primary
        {
            self.overwritten_after_its_time(key);
        } else if is_new {
            self.notify(Classes::NEW, "new", key);
        }
    }

    /// The access value of an entry that takes the place of what is under its key: to set a key anew is an access to it.
    #[inline]
    fn access_of_successor(&mut self, hash: u64, key: &[u8]) -> u32 {
        if self.no_touch || self.accesses.kind == Access::Frequency {
            self.inherited_access(hash, key)
        } else {
            self.accesses.clock
        }
    }

    /// The same where the old entry's access value matters.
    #[cold]
    fn inherited_access(&mut self, hash: u64, key: &[u8]) -> u32 {
        let old = self.current().get_hashed(hash, key).filter(|entry| !self.is_expired(*entry)).map(EntryRef::access);
        match old {
            None => self.fresh_access(),
            Some(old) if self.no_touch => old,
            Some(old) => self.accesses.next(old, self.now_ms),
        }
    }

    /// Whether a live key is there, for a command that may write it.
    #[inline]
    pub fn exists_to_change(&mut self, key: &[u8]) -> bool {
        self.lookup(key, Lookup::Write).is_some()
    }

    /// The access value of an entry that is made now.
    #[inline]
    pub fn fresh_access(&self) -> u32 {
        match self.accesses.kind {
            Access::Clock | Access::Modification => self.accesses.clock,
            Access::Frequency => minutes(self.now_ms) << 8 | LFU_INITIAL,
        }
    }

    /// Puts a value under a key, replacing what was there.
    pub fn insert(&mut self, key: &[u8], value: Value, expire_ms: Option<i64>) {
        self.insert_entry(Entry::new_value(key, value, expire_ms));
    }

    /// Puts an entry into the current database, replacing what was under its key.
    pub fn insert_entry(&mut self, entry: Entry) {
        let access = self.access_of_successor(self.keyspace.hash(entry.key()), entry.key());
        self.insert_with_access(entry, access);
    }

    /// As [`Store::insert_entry`] for an entry that had another name, or was in another database, and is used as often as before.
    pub fn insert_moved(&mut self, entry: Entry) {
        let access = if self.counts_frequency() { entry.access() } else { self.accesses.clock };
        self.insert_with_access(entry, access);
    }

    fn insert_with_access(&mut self, entry: Entry, access: u32) {
        #[cfg(debug_assertions)]
        if let Some(checked) = &self.checked_keys {
            checked.assert_written(self.db, entry.key());
        }
        entry.set_access(access);
        if self.wait_count > 0 {
            self.signal(self.db, entry.key());
        }

        let key: Option<Box<[u8]>> = self.event_classes.any(Classes::NEW).then(|| entry.key().into());
        let db = self.current_mut();
        let before = db.len();
        db.insert(entry);
        if let Some(key) = key
            && self.current().len() > before
        {
            self.notify(Classes::NEW, "new", &key);
        }
    }

    /// Takes a key out, live or not.
    pub fn remove(&mut self, key: &[u8]) -> Option<Entry> {
        let hash = self.hash(key);
        self.current_mut().remove_hashed(hash, key)
    }

    /// Removes a live key; whether there was one. Its memory is freed elsewhere if there is much of it.
    pub fn delete(&mut self, key: &[u8]) -> bool {
        self.expire_if_due(key);
        self.delete_unread(key)
    }

    /// Removes a key, live or past its time, whose place nothing takes: that it has expired is not told apart. Whether
    /// there was one.
    pub fn delete_unread(&mut self, key: &[u8]) -> bool {
        let hash = self.hash(key);
        self.current_mut().delete_hashed(hash, key)
    }

    /// Removes a key whose container has become empty, and says so.
    pub fn delete_if_empty(&mut self, key: &[u8]) -> bool {
        let hash = self.hash(key);
        let empty = self.current().get_hashed(hash, key).is_some_and(|entry| entry.value().is_empty());
        if empty {
            self.remove(key);
            self.notify(Classes::GENERIC, "del", key);
        }
        empty
    }

    /// Sets or clears a key's expiry; false where there is no such key.
    pub fn set_expire(&mut self, key: &[u8], at_ms: Option<i64>) -> bool {
        let hash = self.hash(key);
        self.current_mut().set_expire_hashed(hash, key, at_ms)
    }

    /// Says that the running command has changed `n` things of a key: it will be propagated,
    /// watchers and subscribers are told.
    #[inline]
    pub fn changed(&mut self, class: Classes, event: &'static str, key: &[u8], n: u64) {
        #[cfg(debug_assertions)]
        if let Some(checked) = &self.checked_keys {
            checked.assert_written(self.db, key);
        }
        self.fx.changed(n);
        self.touch(key);
        self.notify(class, event, key);
    }

    /// As [`Store::changed`], for changes that have no keyspace event in Redis. `n` may be 0.
    #[inline]
    pub fn changed_without_event(&mut self, key: &[u8], n: u64) {
        if n > 0 {
            self.fx.changed(n);
            self.touch(key);
        }
    }

    /// Ends a step: moves its effects into the stream. `request` is the request as it came. Returns whether anything was written.
    #[inline(always)]
    pub(crate) fn record_effects(&mut self, db: usize, request: &[u8]) -> bool {
        #[cfg(debug_assertions)]
        self.audited.note(&self.fx);
        if self.fx.dirty > 0
            && (self.is_replica || self.propagation.route != effects::Route::Stream)
            && !self.from_primary
        {
            self.note_own_change(db, request);
        }

        let has_written = !self.from_primary && self.propagation.record(&mut self.fx, db, request);
        self.fx.clear();
        has_written
    }

    /// A client has changed a replica, or a script has kept a change from the replicas.
    #[cold]
    fn note_own_change(&mut self, db: usize, request: &[u8]) {
        self.deviate();
        if self.is_replica {
            self.remember_own_expiring(db, request);
        }
    }

    /// The data gets a change that is in no replication stream.
    #[cold]
    pub fn deviate(&mut self) {
        if self.deviation.grow(&mut self.rng) {
            self.propagation.tell_file(&[b"PING", &deviation::record(self.deviation.number())]);
        }
    }

    /// Tells those who watch a key of the current database, or have read it and track it.
    #[inline]
    pub fn touch(&mut self, key: &[u8]) {
        if self.observed {
            self.tell_observers(self.db, key, true);
        }
    }

    /// Notes a keyspace event, if anybody may want it.
    #[inline]
    pub fn notify(&mut self, class: Classes, event: &'static str, key: &[u8]) {
        if self.event_classes.any(class) {
            self.notify_in(self.db, class, event, key);
        }
    }

    /// Notes a keyspace event about a key of any database, if anybody may want it.
    #[cold]
    pub fn notify_in(&mut self, db: usize, class: Classes, event: &'static str, key: &[u8]) {
        if self.event_classes.any(class) {
            self.events.push(Event { name: event, db, key: key.into() });
            self.news = true;
        }
    }

    /// A source of chance.
    pub fn rng(&mut self) -> &mut Rng {
        &mut self.rng
    }

    /// The frequency count of an access value as of now.
    pub fn frequency(&self, access: u32) -> u32 {
        decayed(access, self.now_ms, self.accesses.lfu_decay_minutes)
    }

    /// Seconds since the access that a clock value tells of.
    pub fn idle_seconds(&self, access: u32) -> u32 {
        self.accesses.clock.wrapping_sub(access) & 0xFF_FFFF
    }
}

macro_rules! containers {
    ($($variant:ident: $read:ty, $change:ty, $get:ident, $get_mut:ident, $make:ident, $new:expr;)*) => {
        impl Store {
            $(
                /// Reads the container under a key; an error where the key holds another type.
                #[inline]
                pub fn $get(&mut self, key: &[u8]) -> Result<Option<$read>> {
                    match self.get(key).map(EntryRef::value) {
                        None => Ok(None),
                        Some(ValueRef::$variant(value)) => Ok(Some(value)),
                        Some(_) => Err(WRONG_TYPE),
                    }
                }

                /// The container under a key, to be changed; an error where the key holds another type.
                #[inline]
                pub fn $get_mut(&mut self, key: &[u8]) -> Result<Option<$change>> {
                    match self.get_mut(key) {
                        None => Ok(None),
                        Some(entry) => match entry.value_mut() {
                            Some(ValueMut::$variant(value)) => Ok(Some(value)),
                            _ => Err(WRONG_TYPE),
                        },
                    }
                }

                /// The container under a key, to be changed; a new one where there is none. The caller puts
                /// something into it: no key may be left with an empty container.
                #[inline]
                pub fn $make(&mut self, key: &[u8]) -> Result<$change> {
                    match self.entry_or_new(key, || Value::$variant($new(key))).value_mut() {
                        Some(ValueMut::$variant(value)) => Ok(value),
                        _ => Err(WRONG_TYPE),
                    }
                }
            )*
        }
    };
}

containers! {
    List: &List, &mut List, list, list_mut, list_or_new, List::for_key;
    Set: &Set, &mut Set, set, set_mut, set_or_new, Set::for_key;
    ZSet: &ZSet, &mut ZSet, zset, zset_mut, zset_or_new, ZSet::for_key;
    Stream: &Stream, &mut Stream, stream, stream_mut, stream_or_new, |_| Stream::new();
}
