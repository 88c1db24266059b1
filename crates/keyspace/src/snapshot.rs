//! All databases together, and snapshots of them.
//!
//! Why: a full sync, a save to disk and a rewrite each need the data of one moment while writes go on.
//!
//! Idea: a snapshot clones the root of each trie, which is one count each. From then on writer and snapshot share everything; the writer
//! copies what it changes, and the snapshot's reader gives back what it has passed.
//!
//! ```text
//!   before   db ──► root ──► ...
//!   snapshot db ──► root (2) ◄── snapshot
//!   write    db ──► root' ──► node' ──► leaf' ──► entry'       the way to one entry is copied
//!                     └──────► all other parts of root, shared
//! ```
//! Limits: any number of snapshots may be alive; each costs what has been written since, up to where its reader has come.

use crate::db::{Db, StreamIndex, Trash, cursors_of};
use crate::entry::{Entry, EntryRef, GLANCE};
use crate::hasher::{KeyHash, Order};
use crate::memory;
use crate::stream::StreamFormat;
use crate::trie::{Drain, Trie};
use crate::value_drain::ValueDrain;
use base::kind::Feature;
use base::slots::{Slot, SlotSet, slot_of};
use std::fmt;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// A value of so many elements is let go of by itself. Smaller ones are given back soon, with what is beside them.
const LET_GO_FROM: usize = 1000;
/// Keys between two looks at whether the sink has failed.
const KEYS_PER_SCAN: usize = 4096;

/// The databases of a server.
#[derive(Debug)]
pub struct Keyspace {
    dbs: Vec<Db>,
    order: Order,
    /// All databases that may have trash: those between the first and the last that was changed since it was taken. It is asked for after
    /// each batch, and there may be tens of thousands of databases.
    changed: Range<usize>,
    snapshots: Arc<Snapshots>,
    hidden: Option<Arc<SlotSet>>,
    spared: Option<Arc<SlotSet>>,
    #[cfg(debug_assertions)]
    lent: u64,
}

impl Keyspace {
    /// So many empty databases.
    pub fn new(databases: usize) -> Keyspace {
        Keyspace::with_order(databases, Order::Plain)
    }

    /// So many empty databases that keep their keys in this order.
    pub fn with_order(databases: usize, order: Order) -> Keyspace {
        Keyspace {
            dbs: (0..databases).map(|_| Db::with_order(order)).collect(),
            order,
            changed: 0..0,
            snapshots: Arc::default(),
            hidden: None,
            spared: None,
            #[cfg(debug_assertions)]
            lent: 0,
        }
    }

    /// As many databases as these, in the same order, and empty.
    pub fn empty_like(&self) -> Keyspace {
        Keyspace::with_order(self.databases(), self.order)
    }

    /// The order of the keys in all databases.
    #[inline]
    pub fn order(&self) -> Order {
        self.order
    }

    /// The hash of a key in any of the databases.
    #[inline(always)]
    pub fn hash(&self, key: &[u8]) -> u64 {
        self.order.hash(key)
    }

    /// Notes the slots whose keys are being imported. Callers leave those keys out wherever no client has named them.
    pub fn hide(&mut self, slots: &SlotSet) {
        self.hidden = (!slots.is_empty()).then(|| Arc::new(slots.clone()));
    }

    /// The slots of [`Keyspace::hide`], if there are any.
    #[inline]
    pub fn hidden(&self) -> Option<&Arc<SlotSet>> {
        self.hidden.as_ref()
    }

    /// Whether a key is in one of those slots.
    #[inline]
    pub fn is_hidden(&self, key: &[u8]) -> bool {
        self.hidden.as_ref().is_some_and(|slots| slots.contains(slot_of(key)))
    }

    /// Notes the slots whose keys another node has too. Callers neither expire nor evict them, so that both copies stay the same.
    pub fn spare(&mut self, slots: &SlotSet) {
        self.spared = (!slots.is_empty()).then(|| Arc::new(slots.clone()));
    }

    /// The slots of [`Keyspace::spare`], if there are any.
    #[inline]
    pub fn spared(&self) -> Option<&Arc<SlotSet>> {
        self.spared.as_ref()
    }

    /// Whether a key is in one of those slots.
    #[inline]
    pub fn is_spared(&self, key: &[u8]) -> bool {
        self.spared.as_ref().is_some_and(|slots| slots.contains(slot_of(key)))
    }

    /// How many keys a database has outside of the hidden slots, and how many of them have an expiry.
    pub fn visible_counts(&self, number: usize) -> (usize, usize) {
        self.dbs[number].counts_without(self.hidden.as_deref())
    }

    /// How many databases there are.
    pub fn databases(&self) -> usize {
        self.dbs.len()
    }

    /// A database; panics when there is none with that number.
    #[inline]
    pub fn db(&self, number: usize) -> &Db {
        &self.dbs[number]
    }

    /// How often a database was lent to be changed, or exchanged: where this stands still, nothing has changed.
    #[cfg(debug_assertions)]
    pub fn lent(&self) -> u64 {
        self.lent
    }

    /// A database, to be changed; panics when there is none with that number.
    #[inline]
    pub fn db_mut(&mut self, number: usize) -> &mut Db {
        #[cfg(debug_assertions)]
        {
            self.lent += 1;
        }
        self.note_change(number);
        &mut self.dbs[number]
    }

    #[inline]
    fn note_change(&mut self, number: usize) {
        let Range { start, end } = self.changed;
        if !(start..end).contains(&number) {
            self.changed = if start == end { number..number + 1 } else { start.min(number)..end.max(number + 1) };
        }
    }

    /// All databases in the order of their numbers.
    pub fn iter(&self) -> impl Iterator<Item = &Db> {
        self.dbs.iter()
    }

    /// All databases in the order of their numbers, to be changed.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut Db> {
        self.changed = 0..self.dbs.len();
        self.dbs.iter_mut()
    }

    /// Exchanges two databases (`SWAPDB`).
    pub fn swap(&mut self, first: usize, second: usize) {
        self.note_change(first);
        self.note_change(second);
        self.dbs.swap(first, second);
    }

    /// How many snapshots (or readers of one) are alive.
    #[inline]
    pub fn snapshots_alive(&self) -> usize {
        self.snapshots.alive.load(Ordering::Relaxed)
    }

    /// About how many bytes are in use only because snapshots hold them, of what the calling thread has given up: the one that writes.
    #[inline]
    pub fn kept(&self) -> usize {
        match memory::kept() {
            0 => 0,
            kept => kept.saturating_sub(self.snapshots.freed.load(Ordering::Relaxed) as usize),
        }
    }

    /// A key is about to share its value with this entry. Either will look like a snapshot to the other when that is changed or
    /// deleted, and be noted as kept. So while a snapshot is alive, the copy counts in full from the start.
    pub fn note_copy(&self, copy: &Entry) {
        if self.snapshots_alive() > 0 {
            self.snapshots.freed.fetch_add(copy.usage(GLANCE, false).shared as u64, Ordering::Relaxed);
        }
    }

    /// Begins to count anew what snapshots hold, if none is alive.
    #[inline]
    pub fn forget_kept(&self) {
        if self.snapshots_alive() == 0 && (memory::kept() > 0 || self.snapshots.freed.load(Ordering::Relaxed) > 0) {
            memory::forget_kept();
            self.snapshots.freed.store(0, Ordering::Relaxed);
        }
    }

    /// Whether any hash has a field with an expiry.
    pub fn has_expiring_fields(&self) -> bool {
        self.dbs.iter().any(|db| db.expiring_hashes() > 0)
    }

    /// The oldest format that can hold all streams.
    pub fn stream_format(&self) -> StreamFormat {
        self.dbs.iter().flat_map(|db| db.stream_index().formats(db.trie())).max().unwrap_or(StreamFormat::Plain)
    }

    /// The feature in the data that needs the newest server, if there is any.
    pub fn newest_feature(&self) -> Option<Feature> {
        let mut formats = self.dbs.iter().flat_map(|db| db.stream_index().formats(db.trie()));
        if formats.any(|format| format != StreamFormat::Plain) {
            return Some(Feature::NewerStreams);
        }
        self.has_expiring_fields().then_some(Feature::FieldExpiry)
    }

    /// All databases as they are now; one count for each database that is not empty.
    pub fn snapshot(&self) -> Snapshot {
        let dbs = self
            .dbs
            .iter()
            .enumerate()
            .filter(|(_, db)| !db.is_empty())
            .map(|(number, db)| DbSnapshot {
                number,
                expires: db.expires_len(),
                trie: db.snapshot(),
                streams: db.stream_index().clone(),
            })
            .collect();
        Snapshot { dbs, has_expiring_fields: self.has_expiring_fields(), alive: Alive::new(&self.snapshots) }
    }

    /// One database as it is now.
    pub fn freeze(&self, number: usize) -> Frozen {
        self.frozen(self.dbs[number].copy())
    }

    /// Some keys of one database as they are now. Writes to other keys copy nothing for it.
    pub fn freeze_keys<'a>(&self, number: usize, keys: impl Iterator<Item = &'a [u8]>) -> Frozen {
        let mut db = Db::with_order(self.order);
        for key in keys {
            let hash = self.hash(key);
            if let Some(entry) = self.dbs[number].get_hashed(hash, key) {
                // A key that is named twice is refused the second time.
                let _ = db.insert_new(hash, entry.to_entry());
            }
        }
        self.frozen(db)
    }

    fn frozen(&self, db: Db) -> Frozen {
        let keyspace = Keyspace { dbs: vec![db], hidden: self.hidden.clone(), ..Keyspace::with_order(0, self.order) };
        Frozen { keyspace, alive: Alive::new(&self.snapshots) }
    }

    /// Databases that begin with the same contents, and go their own way from here on; one count for each database.
    pub fn copy(&self) -> Keyspace {
        Keyspace {
            dbs: self.dbs.iter().map(Db::copy).collect(),
            order: self.order,
            changed: 0..0,
            snapshots: Arc::default(),
            hidden: self.hidden.clone(),
            spared: self.spared.clone(),
            #[cfg(debug_assertions)]
            lent: 0,
        }
    }

    /// Leaves the contents of databases that nobody uses any more to the trash.
    pub fn discard(&mut self, mut other: Keyspace) {
        other.iter_mut().for_each(|db| {
            db.flush();
        });
        self.note_change(0);
        self.dbs[0].add_trash(other.take_trash());
    }

    /// Replaces the contents of all databases at once: a full sync has been loaded beside them. The old contents become trash.
    pub fn replace(&mut self, mut other: Keyspace) {
        assert!(other.dbs.len() == self.dbs.len(), "both sides have the configured number of databases");
        assert!(other.order == self.order, "both sides have the configured order");
        std::mem::swap(&mut self.dbs, &mut other.dbs);
        std::mem::swap(&mut self.changed, &mut other.changed);
        self.discard(other);
    }

    /// About how many bytes will be free when all that waits to be freed has been.
    pub fn weigh_trash(&mut self) -> usize {
        self.dbs[self.changed.clone()].iter_mut().map(Db::weigh_trash).sum()
    }

    /// Whether anything waits to be freed elsewhere.
    pub fn has_trash(&self) -> bool {
        self.dbs[self.changed.clone()].iter().any(Db::has_trash)
    }

    /// What was replaced in any database and may take long to free. The caller drops it on another thread.
    pub fn take_trash(&mut self) -> Trash {
        let mut trash = Trash::default();
        let changed = std::mem::take(&mut self.changed);
        for db in self.dbs[changed].iter_mut().filter(|db| db.has_trash()) {
            trash.append(db.take_trash());
        }
        trash
    }
}

/// What is known of all snapshots together.
#[derive(Debug, Default)]
pub(crate) struct Snapshots {
    alive: AtomicUsize,
    /// Bytes that reading and dropping them has freed, and those of [`Keyspace::note_copy`].
    freed: AtomicU64,
}

impl Snapshots {
    /// Lets `free` drop parts of a snapshot.
    pub(crate) fn freeing<R>(&self, free: impl FnOnce() -> R) -> R {
        let (result, bytes) = memory::releasing(free);
        self.freed.fetch_add(bytes, Ordering::Relaxed);
        result
    }
}

/// Counts its snapshot among the living.
struct Alive(Arc<Snapshots>);

impl Alive {
    fn new(snapshots: &Arc<Snapshots>) -> Alive {
        snapshots.alive.fetch_add(1, Ordering::Relaxed);
        Alive(Arc::clone(snapshots))
    }
}

impl Drop for Alive {
    fn drop(&mut self) {
        self.0.alive.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A snapshot that commands can read, on any thread: a keyspace with one database.
pub struct Frozen {
    keyspace: Keyspace,
    alive: Alive,
}

impl Frozen {
    /// The data. A reader may take it out, and puts it back so that what dropping it frees is counted.
    pub fn keyspace_mut(&mut self) -> &mut Keyspace {
        &mut self.keyspace
    }
}

impl fmt::Debug for Frozen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Frozen").finish_non_exhaustive()
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        let dbs = std::mem::take(&mut self.keyspace.dbs);
        self.alive.0.freeing(|| drop(dbs));
    }
}

/// One database as it was.
#[derive(Debug)]
pub struct DbSnapshot {
    /// The number of the database.
    pub number: usize,
    /// How many of its keys had an expiry.
    pub expires: usize,
    /// Its entries.
    pub trie: Trie<Order>,
    streams: StreamIndex,
}

impl DbSnapshot {
    /// About how many bytes a key takes beside its entry.
    pub fn overhead_per_key(&self) -> usize {
        self.trie.overhead_per_entry()
    }

    /// Visits the entries of these slots.
    ///
    /// # Errors
    /// The first error of `visit`, after which no further entry is visited.
    pub fn try_each_in_slots<E>(
        &self,
        slots: &SlotSet,
        mut visit: impl FnMut(EntryRef<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        for range in slots.ranges() {
            let mut cursor = Some(0);
            while let Some(from) = cursor {
                let mut result = Ok(());
                let next = self.scan_slots(&range, from, KEYS_PER_SCAN, |entry| {
                    if result.is_ok() {
                        result = visit(entry);
                    }
                });
                result?;
                cursor = (next != 0).then_some(next);
            }
        }
        Ok(())
    }

    /// As [`Db::scan_slots`], in [`Order::BySlot`].
    pub fn scan_slots(
        &self,
        slots: &RangeInclusive<Slot>,
        cursor: u64,
        count: usize,
        f: impl FnMut(EntryRef<'_>),
    ) -> u64 {
        let cursors = cursors_of(slots);
        self.trie.scan_range(cursor.max(cursors.start)..cursors.end, count, f)
    }
}

/// All databases that held anything, as they were at one moment. It may be read on any thread.
pub struct Snapshot {
    dbs: Vec<DbSnapshot>,
    has_expiring_fields: bool,
    alive: Alive,
}

impl fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Snapshot").field("databases", &self.dbs.len()).field("keys", &self.len()).finish()
    }
}

impl Snapshot {
    /// Whether any hash has a field with an expiry.
    pub fn has_expiring_fields(&self) -> bool {
        self.has_expiring_fields
    }

    /// The oldest format that can hold all streams.
    pub fn stream_format(&self) -> StreamFormat {
        self.dbs.iter().flat_map(|db| db.streams.formats(&db.trie)).max().unwrap_or(StreamFormat::Plain)
    }

    /// The databases that are not empty, in the order of their numbers.
    pub fn dbs(&self) -> &[DbSnapshot] {
        &self.dbs
    }

    /// How many keys there are in all databases.
    pub fn len(&self) -> usize {
        self.dbs.iter().map(|db| db.trie.len()).sum()
    }

    /// Whether there is no key at all.
    pub fn is_empty(&self) -> bool {
        self.dbs.is_empty()
    }

    /// Reads everything once, giving back each part as soon as it has been passed.
    pub fn into_entries(mut self) -> Entries {
        self.dbs.reverse();
        Entries { current: None, snapshot: self }
    }
}

impl Drop for Snapshot {
    fn drop(&mut self) {
        let dbs = std::mem::take(&mut self.dbs);
        self.alive.0.freeing(|| drop(dbs));
    }
}

/// The reader of a snapshot: database after database, entry after entry.
pub struct Entries {
    current: Option<Drain>,
    /// What has not been begun, the next database last.
    snapshot: Snapshot,
}

/// A database that a reader has come to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DbHeader {
    /// The number of the database.
    pub number: usize,
    /// How many keys it has.
    pub keys: usize,
    /// How many of them have an expiry.
    pub expires: usize,
}

impl Entries {
    /// Goes on to the next database (what is left of the present one is given back); `None` after the last.
    pub fn next_db(&mut self) -> Option<DbHeader> {
        self.leave_db();
        let db = self.snapshot.dbs.pop()?;
        let header = DbHeader { number: db.number, keys: db.trie.len(), expires: db.expires };
        self.current = Some(db.trie.into_drain());
        Some(header)
    }

    /// The next entry of the present database, good until the next call; `None` at its end and before the first [`Entries::next_db`].
    #[inline]
    pub fn next_entry(&mut self) -> Option<EntryRef<'_>> {
        let drain = self.current.as_mut()?;
        if drain.is_at_end_of_leaf() {
            self.snapshot.alive.0.freeing(|| drain.next_leaf());
        }
        drain.next()
    }

    /// The elements of the entry that [`Entries::next_entry`] gave last, if its value is not kept in one piece. The snapshot lets go of a
    /// big one: it is given back as its elements are read.
    pub fn take_elements(&mut self) -> Option<ValueDrain> {
        let drain = self.current.as_mut()?;
        let value = drain.present()?.value();
        let mut elements = ValueDrain::new(value)?;
        elements.count_for(&self.snapshot.alive.0);
        if value.len() >= LET_GO_FROM {
            self.snapshot.alive.0.freeing(|| drain.let_go());
        }
        Some(elements)
    }

    fn leave_db(&mut self) {
        if let Some(drain) = self.current.take() {
            self.snapshot.alive.0.freeing(|| drop(drain));
        }
    }
}

impl Drop for Entries {
    fn drop(&mut self) {
        self.leave_db();
    }
}

impl fmt::Debug for Entries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Entries")
            .field("databases_left", &self.snapshot.dbs.len())
            .field("current", &self.current)
            .finish()
    }
}

#[cfg(test)]
mod tests;
