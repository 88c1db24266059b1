//! Which clients have read which keys, or listen to which prefixes, for client-side caching.
//!
//! Readers are remembered by client ID, which is never given twice, so the table may name clients that have left. A sweep in the
//! background removes them.
//! Databases are not told apart, as in Redis. Only a broadcast needs them, since it names keys that its client has not read.

use super::ClientKey;
use super::prefixes::Prefixes;
use base::rng::Rng;
use indexmap::IndexMap;
use std::collections::{BTreeMap, BTreeSet};

/// Keys and who has read them, by client id.
pub type Readers = IndexMap<Box<[u8]>, BTreeSet<u64>>;

/// A prefix that clients in broadcast mode listen to.
#[derive(Debug, Default)]
pub(crate) struct Prefix {
    pub clients: BTreeSet<ClientKey>,
    /// Keys changed in this batch with their databases, and who changed them last; nobody where it was time or memory.
    pub changed: BTreeMap<(Box<[u8]>, usize), Option<ClientKey>>,
}

/// A key that changed: by the running command, or by time or for want of memory.
type Change = (Box<[u8]>, bool);

/// Who tracks what.
#[derive(Debug, Default)]
pub struct Tracking {
    /// How many clients track.
    pub clients: usize,
    /// How many pairs of a key and a reader there are.
    pub items: usize,
    readers: Readers,
    /// The keys below this index are still to be swept. The sweep goes downwards, because a removal moves the last key into the gap.
    unswept: usize,
    /// A client has stopped tracking since the last sweep began.
    needs_sweep: bool,
    prefixes: BTreeMap<Box<[u8]>, Prefix>,
    /// Those of them with keys changed in this batch.
    changed_prefixes: BTreeSet<Box<[u8]>>,
    /// Keys changed in this step whose readers are to be told.
    stale: Vec<(Change, BTreeSet<u64>)>,
    /// Keys changed in this step, with their databases, where anybody is in broadcast mode.
    changed: Vec<(Change, usize)>,
    /// Everything was changed in this step.
    flushed: bool,
    /// Tables that are no longer used, to be freed elsewhere.
    pub discarded: Vec<Readers>,
}

impl Tracking {
    /// How many keys are remembered.
    pub fn keys(&self) -> usize {
        self.readers.len()
    }

    /// How many prefixes are listened to.
    pub fn prefixes(&self) -> usize {
        self.prefixes.len()
    }

    /// A key has changed; whether anybody is to be told.
    pub fn touched(&mut self, db: usize, key: &[u8], by_command: bool) -> bool {
        let mut told = false;
        if let Some((key, ids)) = self.readers.swap_remove_entry(key) {
            self.items -= ids.len();
            self.stale.push(((key, by_command), ids));
            told = true;
        }
        if self.prefixes.longest_of(key).is_some() {
            self.changed.push(((key.into(), by_command), db));
            told = true;
        }
        told
    }

    /// All keys are gone or others.
    pub fn touched_all(&mut self) {
        self.flushed = true;
    }

    pub(crate) fn remember(&mut self, key: &[u8], id: u64) {
        let added = match self.readers.get_mut(key) {
            Some(ids) => ids.insert(id),
            None => {
                self.readers.insert(key.into(), BTreeSet::from([id]));
                true
            }
        };
        self.items += usize::from(added);
    }

    /// Forgets all readers.
    pub(crate) fn forget_readers(&mut self) {
        self.items = 0;
        if !self.readers.is_empty() {
            self.discarded.push(std::mem::take(&mut self.readers));
        }
    }

    /// A client no longer tracks, and the table may still name it.
    pub(crate) fn note_departure(&mut self) {
        self.needs_sweep = true;
    }

    /// Checks about `budget` pairs of a key and a reader, and forgets those whose reader is not `wanted`. Returns whether more are to check.
    pub(crate) fn sweep(&mut self, mut budget: usize, wanted: impl Fn(u64) -> bool) -> bool {
        if self.unswept == 0 && std::mem::take(&mut self.needs_sweep) {
            self.unswept = self.readers.len();
        }
        self.unswept = self.unswept.min(self.readers.len());
        while self.unswept > 0 && budget > 0 {
            self.unswept -= 1;
            let ids = &mut self.readers[self.unswept];
            let before = ids.len();
            ids.retain(|id| wanted(*id));
            self.items -= before - ids.len();
            budget = budget.saturating_sub(before);
            if ids.is_empty() {
                self.readers.swap_remove_index(self.unswept);
            }
        }
        self.unswept > 0 || self.needs_sweep
    }

    /// Forgets a random key, and returns it with its readers.
    pub(crate) fn forget_random(&mut self, rng: &mut Rng) -> Option<(Box<[u8]>, BTreeSet<u64>)> {
        let (key, ids) = self.readers.swap_remove_index(rng.below(self.readers.len() as u64) as usize)?;
        self.items -= ids.len();
        Some((key, ids))
    }

    pub(crate) fn listen(&mut self, prefix: &[u8], client: ClientKey) {
        self.prefixes.entry(prefix.into()).or_default().clients.insert(client);
    }

    pub(crate) fn stop_listening(&mut self, prefix: &[u8], client: ClientKey) {
        if let Some(listened) = self.prefixes.get_mut(prefix) {
            listened.clients.remove(&client);
            if listened.clients.is_empty() {
                self.prefixes.remove(prefix);
            }
        }
    }

    /// Whether the last step has changed all keys, and a client tracks.
    pub(crate) fn take_flushed(&mut self) -> bool {
        std::mem::take(&mut self.flushed) && self.clients > 0
    }

    /// The keys that the last step has changed, each with its readers.
    pub(crate) fn take_stale(&mut self) -> Vec<(Change, BTreeSet<u64>)> {
        std::mem::take(&mut self.stale)
    }

    /// Adds the keys that the last step has changed to the broadcasts of this batch. `writer` has run the step.
    pub(crate) fn collect_broadcasts(&mut self, writer: Option<ClientKey>) {
        for ((key, by_command), db) in std::mem::take(&mut self.changed) {
            let names: Vec<Box<[u8]>> = self.prefixes.all_of(&key).map(Into::into).collect();
            for name in names {
                let prefix = self.prefixes.get_mut(&name).expect("it was just found");
                prefix.changed.insert((key.clone(), db), if by_command { writer } else { None });
                self.changed_prefixes.insert(name);
            }
        }
    }

    #[inline]
    pub(crate) fn has_broadcasts(&self) -> bool {
        !self.changed_prefixes.is_empty()
    }

    /// The prefixes whose keys this batch has changed.
    pub(crate) fn take_broadcasts(&mut self) -> Vec<Prefix> {
        let mut due = Vec::new();
        for name in std::mem::take(&mut self.changed_prefixes) {
            // Its last listener may have left meanwhile.
            if let Some(prefix) = self.prefixes.get_mut(&name) {
                due.push(Prefix { clients: prefix.clients.clone(), changed: std::mem::take(&mut prefix.changed) });
            }
        }
        due
    }
}
