//! One numbered database.
//!
//! Why: commands want keys with expiries, counts and samples, not tries.
//!
//! Idea: a trie and the counts of its entries, kept right by every method that can change it. What is replaced or cleared and
//! may take long to free is put on a heap of trash, which the caller takes away to another thread.
//!
//! Limits: it does not know the time, so it never decides that a key has expired; callers compare [`Entry::expire_at`].

use crate::Portion;
use crate::entry::record::{Plain, Scalar};
use crate::entry::{Entry, EntryRef, GLANCE};
use crate::hasher::{KeyHash, Order};
use crate::memory::{Usage, drop_weighed, note_kept};
use crate::trail::Intents;
use crate::trie::{EntryMut, Even, Slot, Trie};
use crate::value::{Value, parse_canonical_int};
use base::slots::SlotSet;

mod counts;
mod defrag;
mod field_expiry;
mod slots;
mod stream_index;

use counts::Counts;
use field_expiry::FieldIndex;
pub(crate) use slots::cursors_of;
pub use slots::slot_of_cursor;
pub(crate) use stream_index::StreamIndex;

/// What becomes of a key's expiry when its value is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expiry {
    /// The key will not expire.
    Clear,
    /// It stays as it is.
    Keep,
    /// The key expires at this time, in Unix milliseconds.
    At(i64),
}

/// How many keys tell what a whole database takes that is given up.
const SURVEYED_OF_A_DB: usize = 500;
/// What an expiry estimate looks at.
const TTL_SAMPLES: usize = 16;

/// A database: entries by key.
#[derive(Debug, Default)]
pub struct Db {
    trie: Trie<Order>,
    counts: Counts,
    indexes: Indexes,
    trash: Trash,
}

/// The names of the keys that must be found without a scan.
#[derive(Clone, Debug, Default)]
struct Indexes {
    fields: FieldIndex,
    streams: StreamIndex,
}

impl Indexes {
    #[inline]
    fn add(&mut self, entry: &Entry) {
        self.fields.add(entry);
        self.streams.add(entry);
    }

    #[inline]
    fn forget(&mut self, entry: &Entry) {
        self.fields.forget(entry);
        self.streams.forget(entry);
    }
}

/// What has left a database and may take long to free: it is dropped on another thread.
#[derive(Debug, Default)]
pub struct Trash {
    entries: Vec<Entry>,
    tries: Vec<Trie>,
    weighed: Weighed,
}

/// How much of the trash has been weighed.
#[derive(Debug, Default, PartialEq, Eq)]
struct Weighed {
    entries: usize,
    tries: usize,
    bytes: usize,
}

impl Trash {
    /// How many entries and whole databases it holds.
    pub fn len(&self) -> usize {
        self.entries.len() + self.tries.len()
    }

    /// How many keys it holds.
    pub fn keys(&self) -> usize {
        self.entries.len() + self.tries.iter().map(Trie::len).sum::<usize>()
    }

    /// Whether there is nothing in it.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.tries.is_empty()
    }

    /// Frees an entry if that is quick, and keeps it otherwise.
    #[inline(always)]
    fn add(&mut self, entry: Entry) {
        if entry.is_heavy() {
            self.entries.push(entry);
        } else {
            entry.note_if_kept();
        }
    }

    /// About how many bytes will be free when it has been dropped. What a snapshot holds is noted as kept by it, once.
    pub fn weigh(&mut self) -> usize {
        let entries = self.entries[self.weighed.entries..].iter().map(|entry| entry.usage(GLANCE, false));
        let tries = self.tries[self.weighed.tries..].iter().map(|trie| trie.usage(SURVEYED_OF_A_DB, false));
        let sum = entries.chain(tries).fold(Usage::default(), |sum, usage| sum + usage);
        if sum.shared > 0 {
            note_kept(sum.shared);
        }
        let bytes = self.weighed.bytes + sum.sole;
        self.weighed = Weighed { entries: self.entries.len(), tries: self.tries.len(), bytes };
        bytes
    }

    /// Drops it all on the thread that writes, which otherwise leaves that to another one.
    pub fn free_here(mut self) {
        self.weigh();
        drop_weighed(self);
    }

    /// Adds what is in `other`.
    pub fn append(&mut self, mut other: Trash) {
        let was_weighed = self.weighed != Weighed::default() || other.weighed != Weighed::default();
        let bytes = if was_weighed { self.weigh() + other.weigh() } else { 0 };
        self.entries.append(&mut other.entries);
        self.tries.append(&mut other.tries);
        if was_weighed {
            self.weighed = Weighed { entries: self.entries.len(), tries: self.tries.len(), bytes };
        }
    }
}

impl Db {
    /// An empty database.
    pub fn new() -> Db {
        Db::default()
    }

    /// An empty database that keeps its keys in this order.
    pub fn with_order(order: Order) -> Db {
        Db { trie: Trie::with_hasher(order), counts: Counts::new(order), ..Db::default() }
    }

    /// The order of its keys.
    #[inline]
    pub fn order(&self) -> Order {
        self.trie.hasher()
    }

    /// The hash of a key, for the methods that take one.
    #[inline(always)]
    pub fn hash(&self, key: &[u8]) -> u64 {
        self.order().hash(key)
    }

    /// How many keys there are.
    #[inline]
    pub fn len(&self) -> usize {
        self.trie.len()
    }

    /// Whether there is no key.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.trie.is_empty()
    }

    /// How many keys have an expiry.
    #[inline]
    pub fn expires_len(&self) -> usize {
        self.counts.expires()
    }

    /// The trie, to read.
    #[inline]
    pub fn trie(&self) -> &Trie<Order> {
        &self.trie
    }

    /// The entry of a key.
    #[inline]
    pub fn get(&self, key: &[u8]) -> Option<EntryRef<'_>> {
        self.trie.find(self.hash(key), key)
    }

    /// The entry of a key whose [`Db::hash`] is known.
    #[inline]
    pub fn get_hashed(&self, hash: u64, key: &[u8]) -> Option<EntryRef<'_>> {
        self.trie.find(hash, key)
    }

    /// The entry of a key, boxed, to be changed (its value, not its expiry).
    #[inline]
    pub fn get_mut(&mut self, key: &[u8]) -> Option<&mut Entry> {
        self.trie.find_mut(self.hash(key), key)
    }

    /// The entry of a key whose hash is known, to be changed where it is.
    #[inline]
    pub fn get_mut_hashed(&mut self, hash: u64, key: &[u8]) -> Option<EntryMut<'_>> {
        match self.trie.slot(hash, key, None) {
            Slot::Occupied(entry) => Some(entry),
            Slot::Vacant(_) => None,
        }
    }

    /// The entry of a key whose hash is known, to be changed (its value, not its expiry), found or made in one descent.
    /// `create` gives the entry where there is none; it has this key and no expiry.
    #[inline]
    pub fn get_or_insert_hashed(&mut self, hash: u64, key: &[u8], create: impl FnOnce() -> Entry) -> &mut Entry {
        match self.trie.slot(hash, key, None) {
            Slot::Vacant(vacant) => {
                self.counts.added(hash, false);
                vacant.insert_boxed(create())
            }
            Slot::Occupied(occupied) => occupied.into_boxed(),
        }
    }

    /// Brings what lookups of these hashes will need into the cache; `intents` tell what will be done with the containers among them.
    #[inline]
    pub fn prefetch(&self, hashes: &[u64], intents: &impl Intents) {
        self.trie.prefetch(hashes, intents);
    }

    /// Sets a key to a string (kept as a number if it is the canonical form of one) and returns its entry.
    #[inline]
    pub fn set(&mut self, key: &[u8], value: &[u8], expire: Expiry) -> EntryMut<'_> {
        self.set_hashed(self.hash(key), key, value, expire).0
    }

    /// As [`Db::set`] for a key whose hash is known; gives also the expiry of what was there before.
    #[inline(always)]
    pub fn set_hashed(&mut self, hash: u64, key: &[u8], value: &[u8], expire: Expiry) -> (EntryMut<'_>, Option<i64>) {
        self.put(hash, key, parse_canonical_int(value).map_or(Scalar::Bytes(value), Scalar::Int), expire)
    }

    /// Sets a key to a number.
    pub fn set_int(&mut self, key: &[u8], value: i64, expire: Expiry) -> EntryMut<'_> {
        self.put(self.hash(key), key, Scalar::Int(value), expire).0
    }

    /// Sets a key in one descent. Gives also the expiry of what was there before.
    #[inline(always)]
    fn put(&mut self, hash: u64, key: &[u8], value: Scalar<'_>, expire: Expiry) -> (EntryMut<'_>, Option<i64>) {
        let earliest = if let Expiry::At(at) = expire { Some(at) } else { None };
        match self.trie.slot(hash, key, earliest) {
            Slot::Vacant(vacant) => {
                self.counts.added(hash, earliest.is_some());
                (vacant.insert_plain(Plain::new(key, value, earliest)), None)
            }
            Slot::Occupied(mut entry) => {
                let old_at = entry.get().expire_at();
                let at = if expire == Expiry::Keep { old_at } else { earliest };
                if old_at.is_some() != at.is_some() {
                    self.counts.replaced(hash, old_at.is_some(), at.is_some());
                }
                if let Some(heavy) = entry.set(value, at) {
                    self.indexes.forget(&heavy);
                    self.trash.entries.push(heavy);
                }
                (entry, old_at)
            }
        }
    }

    /// Sets a key to a container.
    pub fn insert_value(&mut self, key: &[u8], value: Value, expire: Option<i64>) -> &mut Entry {
        self.insert(Entry::new_value(key, value, expire)).into_boxed()
    }

    /// Puts a whole entry in, under its own key; what it replaces becomes trash.
    pub fn insert(&mut self, entry: Entry) -> EntryMut<'_> {
        let (hash, expire) = (self.hash(entry.key()), entry.expire_at());
        match self.trie.slot(hash, entry.key(), expire) {
            Slot::Vacant(vacant) => {
                self.counts.added(hash, expire.is_some());
                self.indexes.add(&entry);
                vacant.insert(entry)
            }
            Slot::Occupied(mut occupied) => {
                self.counts.replaced(hash, occupied.get().expire_at().is_some(), expire.is_some());
                if let Some(old) = occupied.get().boxed() {
                    self.indexes.forget(old);
                }
                self.indexes.add(&entry);
                if let Some(old) = occupied.replace(entry) {
                    self.trash.add(old);
                }
                occupied
            }
        }
    }

    /// Puts an entry in whose key, with this hash, is new; the entry is given back if it is there already.
    ///
    /// # Errors
    /// The entry that found no place.
    pub fn insert_new(&mut self, hash: u64, entry: Entry) -> Result<(), Entry> {
        let expire = entry.expire_at();
        match self.trie.slot(hash, entry.key(), expire) {
            Slot::Vacant(vacant) => {
                self.indexes.add(&entry);
                vacant.insert(entry);
            }
            Slot::Occupied(_) => return Err(entry),
        }
        self.counts.added(hash, expire.is_some());
        Ok(())
    }

    /// Takes a key out.
    #[inline]
    pub fn remove(&mut self, key: &[u8]) -> Option<Entry> {
        self.remove_hashed(self.hash(key), key)
    }

    /// As [`Db::remove`] for a key whose hash is known.
    pub fn remove_hashed(&mut self, hash: u64, key: &[u8]) -> Option<Entry> {
        let entry = self.trie.remove(hash, key)?;
        self.indexes.forget(&entry);
        self.counts.removed(hash, entry.expire_at().is_some());
        Some(entry)
    }

    /// Takes a key out and leaves what is slow to free to the trash; whether it was there.
    pub fn delete(&mut self, key: &[u8]) -> bool {
        self.delete_hashed(self.hash(key), key)
    }

    /// As [`Db::delete`] for a key whose hash is known.
    pub fn delete_hashed(&mut self, hash: u64, key: &[u8]) -> bool {
        let removed = self.trie.remove_seen(hash, key, |entry| entry.expire_at().is_some());
        let Some((had_expiry, boxed)) = removed else { return false };
        self.counts.removed(hash, had_expiry);
        if let Some(entry) = boxed {
            self.indexes.forget(&entry);
            self.discard(entry);
        }
        true
    }

    /// Frees an entry, here if that is quick, as trash otherwise.
    #[inline]
    pub fn discard(&mut self, entry: Entry) {
        self.trash.add(entry);
    }

    /// Sets (or takes away) the expiry of a key, in Unix milliseconds; whether the key is there.
    pub fn set_expire(&mut self, key: &[u8], expire: Option<i64>) -> bool {
        self.set_expire_hashed(self.hash(key), key, expire)
    }

    /// As [`Db::set_expire`] for a key whose hash is known.
    pub fn set_expire_hashed(&mut self, hash: u64, key: &[u8], expire: Option<i64>) -> bool {
        match self.trie.slot(hash, key, expire) {
            Slot::Vacant(_) => false,
            Slot::Occupied(mut occupied) => {
                let had = occupied.get().expire_at().is_some();
                occupied.set_expire(expire);
                self.counts.replaced(hash, had, expire.is_some());
                true
            }
        }
    }

    /// Moves the entry of `from` to the key `to`, over whatever is there; whether `from` was there. The value is not copied.
    pub fn rename(&mut self, from: &[u8], to: &[u8]) -> bool {
        match self.remove(from) {
            Some(entry) => {
                self.insert(entry.renamed(to));
                true
            }
            None => false,
        }
    }

    /// An entry for the key `to` (of any database) that shares the value of `from`.
    pub fn copy_of(&self, from: &[u8], to: &[u8]) -> Option<Entry> {
        let entry = self.get(from)?;
        Some(entry.copied(to, entry.expire_at()))
    }

    /// Gives entries from the cursor on, in the order of their hashes, until `count` were given; returns the next cursor, 0 at the end.
    pub fn scan(&self, cursor: u64, count: impl Into<Portion>, f: impl FnMut(EntryRef<'_>)) -> u64 {
        self.trie.scan(cursor, count, f)
    }

    /// An entry, each with the same chance. `random` gives 64-bit random numbers.
    pub fn random(&self, random: impl FnMut() -> u64) -> Option<EntryRef<'_>> {
        self.trie.random(random)
    }

    /// Gives about `count` candidates for eviction to `f`; returns how many.
    pub fn sample_for_eviction(
        &self,
        count: usize,
        volatile_only: bool,
        random: impl FnMut() -> u64,
        f: impl FnMut(EntryRef<'_>),
    ) -> usize {
        if volatile_only && self.expires_len() == 0 {
            return 0;
        }
        match self.counts.by_slot(volatile_only) {
            Some(spread) => self.trie.sample(spread, count, volatile_only, random, f),
            None => self.trie.sample(&Even, count, volatile_only, random, f),
        }
    }

    /// The entry that expires next, or one that expires soon after.
    pub fn nearest_expiry(&self) -> Option<EntryRef<'_>> {
        if self.expires_len() == 0 {
            return None;
        }
        self.trie.nearest_expiry()
    }

    /// Takes out up to `limit` entries whose expiry is `now` (Unix milliseconds) or earlier and gives them to `f`; returns how many.
    /// Fewer than `limit` means that none is left.
    pub fn expire_due(&mut self, now: i64, limit: usize, f: impl FnMut(Entry)) -> usize {
        self.expire_due_sparing(now, limit, None, f)
    }

    /// As [`Db::expire_due`], but the keys of `spared` stay. That needs [`Order::BySlot`].
    pub fn expire_due_sparing(
        &mut self,
        now: i64,
        limit: usize,
        spared: Option<&SlotSet>,
        mut f: impl FnMut(Entry),
    ) -> usize {
        self.trie.expire_due_hashed(now, limit, spared, |hash, entry| {
            self.counts.removed(hash, true);
            self.indexes.forget(&entry);
            f(entry);
        })
    }

    /// An estimate of the mean time to live of volatile keys, in milliseconds; 0 if there are none.
    pub fn avg_ttl(&self, now: i64, random: impl FnMut() -> u64) -> i64 {
        let (mut sum, mut count) = (0i128, 0i128);
        self.sample_for_eviction(TTL_SAMPLES, true, random, |entry| {
            if let Some(at) = entry.expire_at() {
                sum += i128::from(at).saturating_sub(i128::from(now)).max(0);
                count += 1;
            }
        });
        if count == 0 { 0 } else { i64::try_from(sum / count).unwrap_or(i64::MAX) }
    }

    /// All entries as they are now; O(1).
    pub fn snapshot(&self) -> Trie<Order> {
        self.trie.clone()
    }

    /// A database with the same entries: what one side changes from here on, the other does not see. O(1).
    pub fn copy(&self) -> Db {
        Db {
            trie: self.trie.clone(),
            counts: self.counts.clone(),
            indexes: self.indexes.clone(),
            trash: Trash::default(),
        }
    }

    /// Empties the database and returns what was in it, to be dropped wherever that may take its time.
    pub fn clear(&mut self) -> Trie<Order> {
        let order = self.order();
        self.counts = Counts::new(order);
        self.trash.tries.extend(self.indexes.fields.take());
        self.trash.tries.extend(self.indexes.streams.take());
        std::mem::replace(&mut self.trie, Trie::with_hasher(order))
    }

    /// Empties the database and leaves what was in it to the trash; returns how many keys there were.
    pub fn flush(&mut self) -> usize {
        let trie = self.clear();
        let len = trie.len();
        if len > 0 {
            self.trash.tries.push(trie.into_trash());
        }
        len
    }

    /// See [`Trash::weigh`].
    pub(crate) fn weigh_trash(&mut self) -> usize {
        self.trash.weigh()
    }

    /// What was replaced and may take long to free. The caller drops it on another thread.
    pub fn take_trash(&mut self) -> Trash {
        std::mem::take(&mut self.trash)
    }

    /// Adds to what the caller takes away to be freed.
    pub fn add_trash(&mut self, trash: Trash) {
        self.trash.append(trash);
    }

    /// Whether there is trash to take.
    #[inline]
    pub fn has_trash(&self) -> bool {
        !self.trash.is_empty()
    }
}

#[cfg(test)]
mod model;
#[cfg(test)]
mod tests;
