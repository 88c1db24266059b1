//! The store as a read command sees it.

use super::{KeyKind, Lookup, Store};
use crate::error::Result;
use keyspace::{EntryRef, List, LiveHash, Set, StrRef, Stream, Value, ZSet};
use options::notify::Classes;

/// Access to the store that cannot change the data. Its lookups still count, note accesses, and remove what has expired.
///
/// Everything that needs only `&Store` is there through `Deref`.
pub struct Reader<'a>(&'a mut Store);

impl std::ops::Deref for Reader<'_> {
    type Target = Store;

    #[inline(always)]
    fn deref(&self) -> &Store {
        self.0
    }
}

macro_rules! lookups {
    ($($name:ident($($argument:ident: $type:ty),*) -> $found:ty;)*) => {$(
        #[doc = concat!("See [`Store::", stringify!($name), "`].")]
        #[inline(always)]
        pub fn $name(&mut self, key: &[u8], $($argument: $type),*) -> $found {
            self.0.$name(key, $($argument),*)
        }
    )*};
}

impl<'a> Reader<'a> {
    /// Gives up the right to change the store.
    #[inline(always)]
    pub fn new(store: &'a mut Store) -> Self {
        Self(store)
    }

    lookups! {
        get() -> Option<EntryRef<'_>>;
        lookup(flags: Lookup) -> Option<EntryRef<'_>>;
        exists() -> bool;
        holds(kind: KeyKind) -> Result<bool>;
        list() -> Result<Option<&List>>;
        set() -> Result<Option<&Set>>;
        zset() -> Result<Option<&ZSet>>;
        stream() -> Result<Option<&Stream>>;
        hash_value() -> Result<Option<LiveHash<'_>>>;
        whole_hash() -> Result<Option<LiveHash<'_>>>;
    }

    /// See [`Store::string`].
    #[inline(always)]
    pub fn string<'s>(&'s mut self, key: &[u8], digits: &'s mut [u8; 20]) -> Result<Option<StrRef<'s>>> {
        self.0.string(key, digits)
    }

    /// Notes an access to a key, even for a client with `CLIENT NO-TOUCH`. Returns whether the key is there.
    #[inline]
    pub fn access(&mut self, key: &[u8]) -> bool {
        let no_touch = std::mem::take(&mut self.0.no_touch);
        let is_there = self.0.get(key).is_some();
        self.0.no_touch = no_touch;
        is_there
    }

    /// Removes a key whose time is up, and propagates that by itself. Returns whether anything was propagated.
    pub(crate) fn expire_apart(&mut self, key: &[u8]) -> bool {
        self.0.expire_seen(key);
        self.0.record_effects(self.0.db, b"")
    }

    /// See [`Store::discard_value`].
    pub fn discard_value(&mut self, value: Value) {
        self.0.discard_value(value);
    }
}

impl Store {
    /// Runs a read whose lookups leave no trace: they are not counted, note no access, remove nothing and cause no event.
    pub(crate) fn peek<T>(&mut self, read: impl FnOnce(Reader) -> T) -> T {
        let before = (self.frozen, self.no_touch, self.event_classes, self.stats.hits, self.stats.misses);
        (self.frozen, self.no_touch, self.event_classes) = (true, true, Classes::default());
        let result = read(Reader::new(self));
        (self.frozen, self.no_touch, self.event_classes, self.stats.hits, self.stats.misses) = before;
        result
    }
}
