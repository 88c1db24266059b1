//! The lock of an unfinished restore is a fact about the data, so it has an entry even without `replicate-config`.
//!
//! The entry takes the lock to the replicas and into the files. It exists only while the lock does, and it has no version,
//! because the restore locks each shard itself.

use super::{Sharing, too_large};
use crate::engine::core::Core;
use crate::error::Result;
use options::Config;
use options::values::MigrationLock;
use shared::{Entry, Key, Kind, Reach, Record};

/// Whether this is the key of the option `migration-lock`.
pub(super) fn is_lock(key: &Key) -> bool {
    key.kind == Kind::Option && *key.name == *MigrationLock::OPTION.as_bytes()
}

/// The value of the lock's entry.
const RESTORE: &[u8] = b"restore";

fn lock_key() -> Key {
    Key::new(Kind::Option, MigrationLock::OPTION.as_bytes())
}

impl Sharing {
    /// The entries by which a primary that shares no options gives its group the lock of `next`.
    pub(super) fn lock_entries(&self, core: &Core, next: &Config) -> Result<Vec<Entry>> {
        if core.store.is_replica || self.is_on(&Kind::Option) || !self.follows(&lock_key()) {
            return Ok(Vec::new());
        }

        match next.migration_lock {
            MigrationLock::Restore => {
                let change = (lock_key(), Some(RESTORE.into()));
                Ok(self.table.change(core.store.now_ms, Reach::Group, [change]).map_err(too_large)?.entries)
            }
            MigrationLock::No | MigrationLock::Yes => Ok(self.lock_removal().entries),
        }
    }

    /// Whether giving `migration-lock` this value makes or removes the lock's entry.
    pub(super) fn changes_lock_entry(&self, value: &[u8]) -> bool {
        value.eq_ignore_ascii_case(RESTORE) || self.table.get(&lock_key()).is_some()
    }

    /// The record that removes the lock's entry. It is empty if the table has no such entry.
    pub(super) fn lock_removal(&self) -> Record {
        let entries = self.table.get(&lock_key()).map(|entry| Entry::removal(entry.key.clone()));
        Record { is_whole: false, entries: entries.into_iter().collect() }
    }
}
