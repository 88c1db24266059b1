//! Those who want to know of keys: clients that watch them, track them, or wait for them.
//!
//! They are looked for at each change, so one flag says whether there is anybody at all.

use super::{KeyKind, Store};
use keyspace::Keyspace;
use std::collections::BTreeMap;
use std::ops::Bound;

/// Where a client is in the table. A key may be given to another client after the first is gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ClientKey(pub u32);

impl ClientKey {
    /// The key of no client.
    pub const NONE: Self = Self(u32::MAX);
}

/// A place in the order of those who wait: who comes later has a greater one.
pub type WaiterId = u64;

/// When a blocked command is run again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wake {
    /// When one of its keys is signalled and holds this type.
    Holds(KeyKind),
    /// When one of its keys changes in any way, also by being removed or overwritten.
    Changes,
}

/// Those who wait for one key.
#[derive(Debug, Default)]
pub(super) struct Queue {
    clients: BTreeMap<WaiterId, (ClientKey, Wake)>,
    /// How many of them wait with [`Wake::Changes`].
    for_changes: usize,
    /// The key is among those that may serve somebody.
    is_ready: bool,
}

impl Store {
    // Watching.

    /// Whether a client watches a key of the current database.
    pub fn watches(&self, key: &[u8], client: ClientKey) -> bool {
        self.watched[self.db].get(key).is_some_and(|watchers| watchers.contains_key(&client))
    }

    /// A client watches a key of the current database.
    pub fn watch(&mut self, key: &[u8], client: ClientKey, is_there: bool) {
        if self.watched[self.db].entry(key.into()).or_default().insert(client, is_there).is_none() {
            self.watch_count += 1;
        }
        self.observed = true;
    }

    /// A client no longer watches a key.
    pub fn unwatch(&mut self, db: usize, key: &[u8], client: ClientKey) {
        if let Some(watchers) = self.watched[db].get_mut(key) {
            self.watch_count -= usize::from(watchers.remove(&client).is_some());
            if watchers.is_empty() {
                self.watched[db].remove(key);
            }
            self.update_observed();
        }
    }

    /// How many keys are watched.
    pub fn watched_keys(&self) -> usize {
        self.watched.iter().map(BTreeMap::len).sum()
    }

    /// Whether any client tracks.
    pub fn set_tracked(&mut self, tracked: bool) {
        self.tracked = tracked;
        self.update_observed();
    }

    pub(super) fn update_observed(&mut self) {
        // The policies by modification share this flag, so that they cost the other policies nothing.
        let notes_changes = self.accesses.kind == super::frequency::Access::Modification;
        self.observed = self.tracked || self.watch_count > 0 || self.waits_for_changes > 0 || notes_changes;
    }

    #[cold]
    pub(super) fn tell_observers(&mut self, db: usize, key: &[u8], by_command: bool) {
        if self.accesses.kind == super::frequency::Access::Modification
            && let Some(entry) = self.keyspace.db(db).get(key)
        {
            entry.set_access(self.accesses.clock);
        }
        if let Some(watchers) = self.watched[db].get(key) {
            self.touched_watchers.extend(watchers.keys());
            self.news = true;
        }
        self.signal_change(db, key);
        self.tell_trackers(db, key, by_command);
    }

    fn tell_trackers(&mut self, db: usize, key: &[u8], by_command: bool) {
        self.news |= self.tracked && self.tracking.touched(db, key, by_command);
    }

    /// A key past its time is removed: nothing changes for those who watch it since it was past its time, or missing.
    pub(super) fn tell_observers_of_expiry(&mut self, db: usize, key: &[u8]) {
        if let Some(watchers) = self.watched[db].get(key) {
            self.touched_watchers
                .extend(watchers.iter().filter(|(_, was_there)| **was_there).map(|(client, _)| client));
            self.news = true;
        }
        self.signal_change(db, key);
        self.tell_trackers(db, key, false);
    }

    /// Tells all who watch a key of a database that is emptied or exchanged; `other` is what takes
    /// its place. A watched key that is in neither has not changed. Those who track hear of an emptied one only,
    /// as in Redis.
    pub fn touch_all_watchers(&mut self, db: usize, other: Option<usize>) {
        let there = |db: usize, key: &[u8]| self.kind_of(db, key).is_some();
        let touched = |key: &[u8]| there(db, key) || other.is_some_and(|o| there(o, key));
        let mut told: Vec<ClientKey> = Vec::new();
        for (key, watchers) in &self.watched[db] {
            if touched(key) {
                told.extend(watchers.keys());
            }
        }
        self.touched_watchers.append(&mut told);
        let awaited = self.waiting[db].iter().filter(|(_, queue)| queue.for_changes > 0);
        for key in awaited.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            self.signal(db, &key);
        }
        self.tracking.touched_all();
        self.news = true;
    }

    /// Puts other data in the place of all there is. Whoever watches, tracks or waits for a key hears of it.
    pub fn replace_data(&mut self, data: Keyspace) {
        let databases = self.keyspace.databases();
        (0..databases).for_each(|db| self.touch_all_watchers(db, None));
        self.keyspace.replace(data);
        self.forget_own_expiring(..);
        for db in 0..databases {
            self.touch_all_watchers(db, None);
            self.signal_all(db);
        }
    }

    // Waiting.

    /// A client waits for a key of the current database; false where it does so already. Those with smaller waiter IDs are served first.
    pub fn wait_for(&mut self, key: &[u8], waiter: WaiterId, client: ClientKey, wake: Wake) -> bool {
        let queue = self.waiting[self.db].entry(key.into()).or_default();
        let is_new = queue.clients.insert(waiter, (client, wake)).is_none();
        if is_new && wake == Wake::Changes {
            queue.for_changes += 1;
            self.waits_for_changes += 1;
            self.observed = true;
        }
        self.wait_count += usize::from(is_new);
        is_new
    }

    /// A client no longer waits for a key.
    pub fn no_longer_wait_for(&mut self, db: usize, key: &[u8], waiter: WaiterId) {
        let Some(queue) = self.waiting[db].get_mut(key) else { return };
        let Some((_, wake)) = queue.clients.remove(&waiter) else { return };
        self.wait_count -= 1;
        if wake == Wake::Changes {
            queue.for_changes -= 1;
            self.waits_for_changes -= 1;
        }
        if queue.clients.is_empty() {
            self.waiting[db].remove(key);
        }
        self.update_observed();
    }

    /// The next client after a waiter, or the first of all, whose command is to be run again for a signalled key.
    pub fn next_to_wake(&self, db: usize, key: &[u8], after: Option<WaiterId>) -> Option<(WaiterId, ClientKey)> {
        let holds = self.kind_of(db, key).map(Wake::Holds);
        let queue = self.waiting[db].get(key).filter(|queue| holds.is_some() || queue.for_changes > 0)?;
        let mut rest = queue.clients.range((after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded));
        rest.find(|(_, (_, wake))| *wake == Wake::Changes || Some(*wake) == holds)
            .map(|(waiter, (client, _))| (*waiter, *client))
    }

    /// How many keys somebody waits for with [`Wake::Changes`].
    pub fn keys_awaited_for_changes(&self) -> usize {
        self.waiting.iter().flat_map(BTreeMap::values).filter(|queue| queue.for_changes > 0).count()
    }

    fn signal_change(&mut self, db: usize, key: &[u8]) {
        if self.waits_for_changes > 0 && self.waiting[db].get(key).is_some_and(|queue| queue.for_changes > 0) {
            self.signal(db, key);
        }
    }

    /// How many keys somebody waits for.
    pub fn awaited_keys(&self) -> usize {
        self.waiting.iter().map(BTreeMap::len).sum()
    }

    /// A key may serve those who wait for it.
    pub fn signal(&mut self, db: usize, key: &[u8]) {
        if self.wait_count > 0
            && let Some(queue) = self.waiting[db].get_mut(key)
            && !queue.is_ready
        {
            queue.is_ready = true;
            self.ready.push((db, key.into()));
        }
    }

    /// Signals a key of the current database at `at_ms` (Unix milliseconds), or earlier.
    pub fn signal_at(&mut self, key: &[u8], at_ms: i64) {
        // An alarm outlives the client that set it. Rounding and a horizon bound how many one key can have.
        const STEP_MS: i64 = 50;
        const HORIZON_MS: i64 = 10_000;
        let at_ms = (at_ms.min(self.now_ms + HORIZON_MS) / STEP_MS + 1) * STEP_MS;
        self.alarms.insert((at_ms, self.db, key.into()));
    }

    /// Signals the keys whose alarms are due.
    pub fn signal_due(&mut self) {
        while self.alarms.first().is_some_and(|(at_ms, ..)| *at_ms <= self.now_ms)
            && let Some((_, db, key)) = self.alarms.pop_first()
        {
            self.signal(db, &key);
        }
    }

    /// Whether there are keys that may serve somebody.
    #[inline]
    pub fn has_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    /// The keys that may serve somebody. A key that is signalled from now on is among the next ones.
    pub fn take_ready(&mut self) -> Vec<(usize, Box<[u8]>)> {
        for (db, key) in &self.ready {
            if let Some(queue) = self.waiting[*db].get_mut(key) {
                queue.is_ready = false;
            }
        }
        std::mem::take(&mut self.ready)
    }

    /// Every awaited key of a database may have come to be (SWAPDB, a new data set).
    pub fn signal_all(&mut self, db: usize) {
        let keys: Vec<Box<[u8]>> = self.waiting[db].keys().cloned().collect();
        for key in keys {
            if self.kind_of(db, &key).is_some() {
                self.signal(db, &key);
            }
        }
    }
}
