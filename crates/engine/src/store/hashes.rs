//! Access to hashes, and the expiry of their fields.
//!
//! Readers get a [`LiveHash`], which hides expired fields. Writers name the fields that they use, and those are removed first if they
//! have expired, so a replica never applies a write to a value that the primary considered gone. On a primary every access also
//! removes a bounded number of other expired fields, and active expiry takes the rest. Each removal is propagated as `HDEL`.

use super::Store;
use crate::error::{Result, WRONG_TYPE};
use keyspace::{Entry, EntryRef, Hash, HashMut, HashRef, LiveHash, Value, ValueRef};
use options::notify::Classes;

/// The most expired fields that a command removes in passing.
const LAZY_MAX: usize = 128;
/// A command that walks over all expired fields removes one in so many, which takes about as long as its walk.
const LAZY_SHARE: usize = 16;

#[inline(always)]
fn hash_of(entry: EntryRef<'_>) -> Result<HashRef<'_>> {
    if let ValueRef::Hash(hash) = entry.value() { Ok(hash) } else { Err(WRONG_TYPE) }
}

/// The expiry bound of a hash before and after a change.
type Bounds = (Option<i64>, Option<i64>);

#[inline(always)]
fn change_entry<R>(entry: &mut Entry, change: impl FnOnce(&mut HashMut<'_>) -> R) -> Result<(R, Bounds)> {
    let Some(mut hash) = entry.hash_mut() else { return Err(WRONG_TYPE) };
    let before = hash.as_ref().expiry_bound();
    let result = change(&mut hash);
    Ok((result, (before, hash.as_ref().expiry_bound())))
}

impl Store {
    /// Fields with this expiry or an earlier one are gone for the running command. For a command from the primary none is.
    #[inline]
    pub fn field_cutoff_ms(&self) -> i64 {
        if self.from_primary { i64::MIN } else { self.now_ms }
    }

    /// Reads the hash under a key; an error if the key holds another type.
    #[inline(always)]
    pub fn hash_value(&mut self, key: &[u8]) -> Result<Option<LiveHash<'_>>> {
        self.expire_fields(key, std::iter::empty());
        self.live_hash(key)
    }

    /// [`Store::hash_value`] for a command that counts the fields or reads all of them. It walks over all expired ones, so it removes a
    /// share of them: a pipeline of such commands would otherwise repeat the same walk.
    #[inline(always)]
    pub fn whole_hash(&mut self, key: &[u8]) -> Result<Option<LiveHash<'_>>> {
        if self.current().may_have_due_fields(self.field_cutoff_ms()) {
            let limit = |hash: HashRef<'_>, now| LAZY_MAX.max((hash.len() - hash.live_at(now).len()) / LAZY_SHARE);
            self.remove_due_fields(key, &mut std::iter::empty(), limit);
        }
        self.live_hash(key)
    }

    #[inline(always)]
    fn live_hash(&mut self, key: &[u8]) -> Result<Option<LiveHash<'_>>> {
        let cutoff = self.field_cutoff_ms();
        self.get(key).map(|entry| Ok(hash_of(entry)?.live_at(cutoff))).transpose()
    }

    /// Changes the hash under a key, if there is one. `change` uses no other fields than `fields`.
    #[inline]
    pub fn change_hash<'f, R>(
        &mut self,
        key: &[u8],
        fields: impl IntoIterator<Item = &'f [u8]>,
        change: impl FnOnce(&mut HashMut<'_>) -> R,
    ) -> Result<Option<R>> {
        self.expire_fields(key, fields.into_iter());
        let Some(entry) = self.get_mut(key) else { return Ok(None) };
        let (result, bounds) = change_entry(entry, change)?;
        self.reindex(key, bounds);
        Ok(Some(result))
    }

    /// Changes the hash under a key, or a new one that the caller must not leave empty. `change` uses no other fields than `fields`.
    #[inline]
    pub fn change_or_create_hash<'f, R>(
        &mut self,
        key: &[u8],
        fields: impl IntoIterator<Item = &'f [u8]>,
        change: impl FnOnce(&mut HashMut<'_>) -> R,
    ) -> Result<R> {
        self.expire_fields(key, fields.into_iter());
        let (result, bounds) = change_entry(self.entry_or_new(key, || Value::Hash(Hash::new())), change)?;
        self.reindex(key, bounds);
        Ok(result)
    }

    #[inline]
    fn reindex(&mut self, key: &[u8], (before, after): Bounds) {
        if before != after {
            self.current_mut().field_expiry_moved(key, before, after);
        }
    }

    #[inline]
    fn expire_fields<'f>(&mut self, key: &[u8], mut written: impl Iterator<Item = &'f [u8]>) {
        if self.current().may_have_due_fields(self.field_cutoff_ms()) {
            self.remove_due_fields(key, &mut written, |_, _| LAZY_MAX);
        }
    }

    #[cold]
    fn remove_due_fields(
        &mut self,
        key: &[u8],
        written: &mut dyn Iterator<Item = &[u8]>,
        limit: fn(HashRef<'_>, i64) -> usize,
    ) {
        let now = self.now_ms;
        let is_due = |at: Option<i64>| at.is_some_and(|at| at <= now);
        let stored = self.kept(key).filter(|entry| !self.is_expired(*entry)).and_then(|entry| hash_of(entry).ok());
        let Some(hash) = stored.filter(|hash| is_due(hash.expiry_bound())) else { return };
        let mut fields: Vec<&[u8]> = written.filter(|field| is_due(hash.expire_at(field))).collect();
        let limit = if self.is_replica || self.frozen || self.keyspace.is_spared(key) { 0 } else { limit(hash, now) };
        if fields.is_empty() && limit == 0 {
            return;
        }
        let entry = self.current_mut().get_mut(key).expect("the key was just read");
        let removed = change_entry(entry, |hash| {
            fields.retain(|field| hash.remove(field));
            hash.expire_due(now, limit)
        });
        let (others, bounds) = removed.expect("the key holds a hash");
        self.reindex(key, bounds);
        fields.extend(others.iter().map(Entry::key));
        if !fields.is_empty() {
            self.fields_expired(self.db, key, fields.into_iter());
        }
    }

    /// Active expiry of fields. Returns less than `budget` only if none is due any more.
    pub(super) fn expire_some_fields(&mut self, db: usize, budget: usize) -> usize {
        let mut removed = Vec::new();
        let collect = |key: &[u8], fields| removed.push((key.to_vec(), fields));
        let spared = self.keyspace.spared().cloned();
        let work = self.keyspace.db_mut(db).expire_due_fields_sparing(self.now_ms, budget, spared.as_deref(), collect);
        for (key, fields) in removed {
            self.fields_expired(db, &key, fields.iter().map(Entry::key));
        }
        work
    }

    /// Propagates and announces the removal of expired fields, and deletes the key if they were its last.
    fn fields_expired<'a>(&mut self, db: usize, key: &'a [u8], fields: impl ExactSizeIterator<Item = &'a [u8]>) {
        self.stats.expired_fields += fields.len() as u64;
        self.removals.note(&self.keyspace, key);
        self.fx.before(db, &[b"HDEL", key].into_iter().chain(fields).collect::<Vec<_>>());
        self.tell_observers(db, key, false);
        self.notify_in(db, Classes::HASH, "hexpired", key);
        if self.keyspace.db(db).get(key).is_some_and(|entry| entry.value().is_empty()) {
            self.keyspace.db_mut(db).remove(key);
            self.notify_in(db, Classes::GENERIC, "del", key);
        }
    }
}
