//! Full syncs in the middle of a program.
//!
//! Why: while a snapshot holds the data, every write takes another path, which copies what it changes. A write that forgets this changes
//! the snapshot, and a replica then applies it twice.

use super::contents::{Contents, contents, reloaded};
use crate::engine::Engine;
use keyspace::{Keyspace, Snapshot};
use options::Config;

/// Where a replica begins.
pub(super) struct Start {
    /// Its data.
    pub(super) keyspace: Keyspace,
    /// How many bytes of the program's effects that data contains.
    pub(super) offset: usize,
}

/// A full sync that holds its snapshot.
pub(super) struct FullSync {
    snapshot: Snapshot,
    /// What the databases held when the snapshot was taken.
    expected: Contents,
    offset: usize,
}

impl FullSync {
    /// Takes the snapshot.
    pub(super) fn begin(engine: &mut Engine) -> Self {
        engine.core.store.propagation.forget_selected();
        let keyspace = &engine.core.store.keyspace;
        Self {
            expected: contents(keyspace),
            snapshot: keyspace.snapshot(),
            offset: engine.core.store.propagation.bytes.len(),
        }
    }

    /// Reads the snapshot, as a replica with default settings does.
    ///
    /// # Panics
    /// If a later write has changed the snapshot.
    pub(super) fn finish(self, engine: &Engine) -> Start {
        let options = engine.save_options(0, None);
        let keyspace = reloaded(self.snapshot, &options, &Config::default(), engine.core.store.now_ms);
        assert!(contents(&keyspace) == self.expected, "a snapshot keeps the data of the moment when it was taken");
        Start { keyspace, offset: self.offset }
    }
}
