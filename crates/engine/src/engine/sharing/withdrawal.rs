//! A primary that does not share a kind takes back what the table says about it.
//!
//! Otherwise its replicas would keep refusing changes, and an old entry would bring a deleted user back when the option is turned on again.
//! The record removes entries together with their kind's marker, so it changes no user or option that is in force.

use super::Engine;
use shared::{Entry, Key, Kind, Record};

impl Engine {
    /// This server has changed a user or option by itself. If it is a primary that does not share that kind, the entry is out of date.
    pub(super) fn overrule(&mut self, key: Key) {
        if !self.store.is_replica && !self.sharing.is_on(&key.kind) && self.sharing.table.get(&key).is_some() {
            self.sharing.overruled.insert(key);
        }
    }

    /// The same for all entries of a kind.
    pub(super) fn overrule_all(&mut self, kind: &Kind) {
        let of_kind = self.sharing.table.iter().filter(|entry| entry.key.kind == *kind);
        let keys: Vec<Key> = of_kind.map(|entry| entry.key.clone()).collect();
        for key in keys {
            self.overrule(key);
        }
    }

    /// Removes the overruled entries, and the markers of the kinds that this primary does not share. It does so only while it takes writes.
    pub(super) fn withdraw_entries(&mut self) {
        if self.sharing.table.is_empty() || !self.may_write_by_itself() {
            return;
        }
        let mut keys = std::mem::take(&mut self.sharing.overruled);
        for kind in [Kind::User, Kind::Option] {
            if !self.sharing.is_on(&kind) && self.sharing.table.shares(&kind) {
                keys.insert(Key::marker(&kind));
            }
        }
        if !keys.is_empty() {
            let entries = keys.into_iter().map(|key| Entry { key, version: 0, value: None }).collect();
            self.stats.note_changes(1);
            self.send_and_follow(Record { is_whole: false, entries });
        }
    }
}
