//! Keys whose time has come: when they are removed, and by whom.
//!
//! A primary removes them when it comes upon them or goes looking for them, and tells its replicas. A replica only
//! hides them, unless its own clients write: then it removes what a write stands on, and what they gave a time.

use super::Store;
use keyspace::{Entry, EntryRef, Expiry};
use options::notify::Classes;
use std::ops::RangeBounds;

impl Store {
    /// Removes `key` if its time is up, for a command that may write it. A replica that takes writes does so too:
    /// what is written now must not stand on what is no longer there.
    #[inline]
    pub fn expire_if_due(&mut self, key: &[u8]) {
        if self.is_due(key) {
            self.expire(key, true);
        }
    }

    /// Removes `key` if its time is up, for a command that reads it. A replica leaves that to its primary.
    #[inline]
    pub fn expire_seen(&mut self, key: &[u8]) {
        if self.is_due(key) {
            self.expire(key, false);
        }
    }

    #[inline(always)]
    fn is_due(&self, key: &[u8]) -> bool {
        self.current().expires_len() != 0 && self.holds_expired(key)
    }

    #[inline(never)]
    fn holds_expired(&self, key: &[u8]) -> bool {
        self.kept(key).is_some_and(|entry| self.is_expired(entry))
    }

    #[cold]
    pub(super) fn expire(&mut self, key: &[u8], writes: bool) {
        if (self.frozen || self.is_replica || self.keyspace.is_spared(key)) && !writes {
            return;
        }
        let hash = self.keyspace.hash(key);
        let db = self.db;
        if let Some(entry) = self.keyspace.db_mut(db).remove_hashed(hash, key) {
            self.gone_by_time(db, entry);
        }
    }

    /// What follows the removal of an expired entry.
    fn gone_by_time(&mut self, db: usize, entry: Entry) {
        self.tell_of_expiry(db, entry.key());
        self.keyspace.db_mut(db).discard(entry);
    }

    /// Says that a key of a database is gone because its time is up.
    fn tell_of_expiry(&mut self, db: usize, key: &[u8]) {
        self.stats.expired += 1;
        self.removals.note(&self.keyspace, key);
        self.fx.before(db, &[self.expire_word, key]);
        self.tell_observers_of_expiry(db, key);
        self.notify_in(db, Classes::EXPIRED, "expired", key);
    }

    /// A key has a new value that took the place of an expired one: it has gone and come anew.
    #[cold]
    pub(super) fn overwritten_after_its_time(&mut self, key: &[u8]) {
        self.tell_of_expiry(self.db, key);
        self.notify(Classes::NEW, "new", key);
    }

    /// Removes up to `budget` due keys and hash fields of a database. Returns less than `budget` only if nothing is due any more.
    pub fn expire_some(&mut self, db: usize, budget: usize) -> usize {
        let mut due = Vec::new();
        // The source of an import decides when those keys expire: it may have extended their time already.
        let spared = self.keyspace.spared().cloned();
        self.keyspace.db_mut(db).expire_due_sparing(self.now_ms, budget, spared.as_deref(), |entry| due.push(entry));
        let n = due.len();
        for entry in due {
            self.gone_by_time(db, entry);
        }
        n + self.expire_some_fields(db, budget - n)
    }

    /// Forgets about `budget` expired tokens of streams. Each server does that by itself, so nothing is propagated.
    pub fn expire_tokens(&mut self, mut budget: usize) {
        for db in 0..self.keyspace.databases() {
            if budget > 0 && self.keyspace.db(db).may_have_due_tokens(self.now_ms) {
                budget = budget.saturating_sub(self.keyspace.db_mut(db).expire_due_tokens(self.now_ms, budget));
            }
        }
    }

    /// A client has changed something on a replica that takes writes: keys of its request that now have a time are
    /// remembered, since no primary will ever say that they are gone.
    #[cold]
    pub fn remember_own_expiring(&mut self, db: usize, request: &[u8]) {
        let Ok(Some((resp::Value::Array(words), _))) = resp::parse_value(request) else { return };
        for key in words.iter().filter_map(resp::Value::as_bytes) {
            let expiry = self.keyspace.db(db).get(key).and_then(EntryRef::expire_at);
            if let Some(at) = expiry {
                self.own_expiring.entry(db).or_default().set(key, b"", Expiry::At(at));
            }
        }
    }

    /// Forgets what [`Store::remember_own_expiring`] has noted in these databases. The notes may be many, so another thread frees them.
    pub(crate) fn forget_own_expiring(&mut self, databases: impl RangeBounds<usize>) {
        let noted: Vec<usize> = self.own_expiring.range(databases).map(|(db, _)| *db).collect();
        for db in noted {
            let mut names = self.own_expiring.remove(&db).expect("the database has notes");
            names.flush();
            self.keyspace.db_mut(db).add_trash(names.take_trash());
        }
    }

    /// Lets those notes follow their keys when two databases are exchanged.
    pub(crate) fn swap_own_expiring(&mut self, first: usize, second: usize) {
        let moved = [(second, self.own_expiring.remove(&first)), (first, self.own_expiring.remove(&second))];
        self.own_expiring.extend(moved.into_iter().filter_map(|(db, names)| Some((db, names?))));
    }

    /// On a replica, removes up to `budget` keys that its own clients gave a time that has come; how many times had come.
    pub fn expire_own(&mut self, budget: usize) -> usize {
        let mut due = Vec::new();
        for (db, names) in &mut self.own_expiring {
            names.expire_due(self.now_ms, budget - due.len(), |name| due.push((*db, name)));
        }
        let count = due.len();
        for (db, name) in due {
            // Its primary may have given it another time since, or none.
            if self.keyspace.db(db).get(name.key()).is_some_and(|entry| entry.expire_at() == name.expire_at())
                && let Some(entry) = self.keyspace.db_mut(db).remove(name.key())
            {
                self.gone_by_time(db, entry);
            }
        }
        count
    }
}
