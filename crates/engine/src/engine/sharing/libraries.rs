//! Libraries of functions that all shards of a cluster share: `replicate-functions`.
//!
//! Only a primary follows these entries. Its replicas get ordinary `FUNCTION` commands, so they may be of any product.

use super::Sharing;
use crate::engine::core::Core;
use crate::error::{Error, Result};
use crate::scripts::{Terms, library_name};
use shared::{Entry, Key, Kind, Reach, Record, Value};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The libraries that a command deletes, unless it loads them again.
#[derive(Clone, Copy, Debug)]
pub(in crate::engine) enum Deleted<'a> {
    Nothing,
    One(&'a [u8]),
    All,
}

impl Sharing {
    /// Whether a change of libraries here is one for the whole cluster.
    fn shares_libraries(&self, core: &Core) -> bool {
        // The tools give a new node the cluster's functions, which are no news to the others.
        self.is_on(&Kind::Library) && self.reach() == Reach::Cluster && !core.store.is_replica && !core.awaits_quorum()
    }

    fn library_entry(&self, core: &Core, name: &[u8]) -> Option<&Entry> {
        self.shares_libraries(core).then(|| self.table.get(&Key::new(Kind::Library, name)))?
    }

    /// Whether the cluster has this very library. Clients send `FUNCTION LOAD` to each primary, and another one's entry may arrive first.
    pub(in crate::engine) fn is_shared_library(&self, core: &Core, code: &[u8]) -> bool {
        self.shares_libraries(core)
            && library_name(code).is_ok_and(|name| {
                self.library_entry(core, &name).is_some_and(|entry| entry.value.as_deref() == Some(code))
            })
    }

    /// Whether the cluster has, or has had, a library of this name.
    pub(in crate::engine) fn knows_shared_library(&self, core: &Core, name: &[u8]) -> bool {
        self.library_entry(core, name).is_some()
    }

    /// Has `change` load and delete these libraries, and makes their entries. The caller reports its effects afterwards.
    pub(in crate::engine) fn change_libraries<T>(
        &mut self,
        core: &mut Core,
        loaded: &[impl AsRef<[u8]>],
        deleted: Deleted,
        change: impl FnOnce(&mut Core) -> Result<T>,
    ) -> Result<T> {
        if !self.shares_libraries(core) {
            let outcome = change(core)?;
            self.withdraw_libraries(core);
            return Ok(outcome);
        }
        let mut changes: BTreeMap<Key, Value> = BTreeMap::new();
        match deleted {
            Deleted::Nothing => {}
            Deleted::One(name) => _ = changes.insert(Key::new(Kind::Library, name), None),
            Deleted::All => {
                let present = core.scripts.functions.libraries().map(|library| Key::new(Kind::Library, &library.name));
                let shared = self.library_entries().into_iter().filter(|entry| entry.value.is_some());
                changes.extend(present.chain(shared.map(|entry| entry.key)).map(|key| (key, None)));
            }
        }
        for code in loaded {
            changes.insert(Key::new(Kind::Library, &library_name(code.as_ref())?), Some(code.as_ref().into()));
        }
        let record: Record = self.record_of(core, changes.into_iter().collect())?;
        let outcome = change(core)?;
        self.publish_change(core, record);
        // The change may have removed what kept another library from loading.
        self.libraries_may_differ |= self.unapplied.keys().any(|key| key.kind == Kind::Library);
        Ok(outcome)
    }

    /// The newest comes first.
    fn library_entries(&self) -> Vec<Entry> {
        let mut entries: Vec<Entry> =
            self.table.iter().filter(|entry| entry.key.kind == Kind::Library).cloned().collect();
        entries.sort_by_key(|entry| Reverse(entry.version));
        entries
    }

    /// Makes the libraries what the table says, if they may differ. Libraries without an entry stay.
    pub(super) fn follow_libraries(&mut self, core: &mut Core) {
        if !self.shares_libraries(core) || !std::mem::take(&mut self.libraries_may_differ) {
            return;
        }
        self.unapplied.retain(|key, _| key.kind != Kind::Library);
        let entries = self.library_entries();
        let code_of = |entry: &Entry| core.scripts.functions.library(&entry.key.name).map(|library| &*library.code);
        let differing: Vec<Entry> =
            entries.iter().filter(|entry| code_of(entry) != entry.value.as_deref()).cloned().collect();
        if !reload_libraries(core, &differing).is_empty() {
            // Two shards may have given one function's name to two libraries. Loading all of them anew, in the same order everywhere, lets
            // the newer one win on each shard.
            for (key, error) in reload_libraries(core, &entries) {
                self.report_unapplied(core, key, error.logged());
            }
        }
        if !differing.is_empty() {
            core.store.footprints.note_general_change();
        }
        // The replicas get it all as one transaction.
        core.propagate_apart();
    }
}

/// Returns the libraries that cannot be loaded. All are deleted first, because a function may move from one to another.
fn reload_libraries(core: &mut Core, entries: &[Entry]) -> Vec<(Key, Error)> {
    // Another primary has accepted the code, so it gets the limits of a replica.
    let terms = Terms::new(&core.config, true, core.clock.monotonic_ns);
    let db = core.store.propagation.selected().unwrap_or(0);
    let mut failures = Vec::new();
    for entry in entries {
        if core.scripts.delete_library(terms, &entry.key.name) {
            core.store.fx.rewrite(db, &[b"FUNCTION", b"DELETE", &entry.key.name]);
            core.store.fx.changed(1);
        }
    }
    for Entry { key, value, .. } in entries {
        let Some(code) = value else { continue };
        let loaded = match library_name(code) {
            Ok(name) if *name == *key.name => core.scripts.load_library(terms, code, true),
            Ok(_) => Err(Error::fixed("ERR Its code names another library")),
            Err(error) => Err(error),
        };
        match loaded {
            Ok(_) => {
                core.store.fx.rewrite(db, &[b"FUNCTION", b"LOAD", b"REPLACE", code]);
                core.store.fx.changed(1);
            }
            Err(error) => failures.push((key.clone(), error)),
        }
    }
    failures
}
