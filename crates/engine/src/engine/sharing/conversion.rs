//! Makes the users, options and functions of a converted group the cluster's, so that later shards get them.
//!
//! A group's entries have no version, and its libraries have no entry, so both would stay within the shard. Only a
//! shard with all slots gives them a version: no other shard can have anything that they would override.

use super::{Action, Place, Sharing};
use crate::engine::core::Core;
use shared::{ALL_RIGHTS, Entry, Key, Kind, Record, Value};

impl Sharing {
    /// Shares what only this shard has, if it has all slots. The server must be a primary that takes writes.
    pub(super) fn share_with_later_shards(&mut self, core: &mut Core) {
        if self.shards.place() != Some(Place::Whole) {
            self.converted_digest = None;
            return;
        }
        if self.converted_digest == Some(self.table.digest()) {
            return;
        }

        // Libraries that exceed the table's limit must not hold the users back.
        for changes in [self.unversioned_entries(), self.unlisted_libraries(core)] {
            match self.record_of(core, changes) {
                Ok(record) => self.publish_in_shard(core, record),
                Err(error) => core.defer(Action::Warn(format!(
                    "New shards will lack users, options or functions of this shard: {}",
                    error.logged()
                ))),
            }
        }
        self.converted_digest = Some(self.table.digest());
    }

    fn unversioned_entries(&self) -> Vec<(Key, Value)> {
        let mut changes = Vec::new();
        for Entry { key, version, value } in self.table.iter() {
            if *version > 0 || key.kind == Kind::Sharing || !self.is_on(&key.kind) {
                continue;
            }

            if key.is_user() {
                changes.push((Key::loss(&key.name, ALL_RIGHTS), None));
            }
            changes.push((key.clone(), value.clone()));
        }
        changes
    }

    fn unlisted_libraries(&self, core: &Core) -> Vec<(Key, Value)> {
        let mut changes = Vec::new();
        for library in core.scripts.functions.libraries() {
            let key = Key::new(Kind::Library, &library.name);
            if self.follows(&key) && self.table.get(&key).is_none() {
                changes.push((key, Some(library.code[..].into())));
            }
        }
        changes
    }

    /// A group that has left cluster mode has changed a library. The entries would undo that in the next conversion.
    pub(super) fn withdraw_libraries(&mut self, core: &mut Core) {
        if core.is_cluster() || !core.status.leads_quorum {
            return;
        }

        let libraries = self.table.iter().filter(|entry| entry.key.kind == Kind::Library);
        let entries = libraries.map(|entry| Entry::removal(entry.key.clone())).collect();
        self.publish_in_shard(core, Record { is_whole: false, entries });
    }
}
