//! A primary that does not share a kind takes back what the table says about it.
//!
//! Otherwise its replicas would keep refusing changes, and an old entry would bring a deleted user back when the option is turned on again.
//! The record removes entries together with their kind's marker, so it changes no user or option that is in force.

use super::Sharing;
use super::restore_lock::is_lock;
use super::users::decode;
use crate::clients::action::Action;
use crate::engine::core::Core;
use shared::mutants::{Mutant, breaks};
use shared::{Entry, Key, Kind, Record};
use std::collections::BTreeSet;

impl Sharing {
    /// This server has changed a user or option by itself. If it is a primary that does not share that kind, the entry is out of date.
    pub(super) fn overrule(&mut self, core: &Core, key: Key) {
        if !core.store.is_replica && !self.is_on(&key.kind) && self.table.get(&key).is_some() && !is_lock(&key) {
            self.overruled.insert(key);
        }
    }

    /// The same for all entries of a kind.
    pub(super) fn overrule_all(&mut self, core: &Core, kind: &Kind) {
        let of_kind = self.table.iter().filter(|entry| entry.key.kind == *kind);
        let keys: Vec<Key> = of_kind.map(|entry| entry.key.clone()).collect();
        for key in keys {
            self.overrule(core, key);
        }
    }

    /// Whether an entry would give a user something that it does not have on this server, or changes nothing.
    ///
    /// While nobody shares users, nothing shows whether an entry or a server's own user is the newer. So an entry may only take rights away.
    fn yields_to_own_user(&self, core: &Core, entry: &Entry) -> bool {
        let Some(value) = entry.value.as_deref().filter(|_| self.may_share(&entry.key)) else { return false };
        let own = core.acl.users.find(&entry.key.name).map(|id| core.acl.users.get(id));
        let narrows = |own: &acl::User| {
            decode(&entry.key.name, value).is_ok_and(|theirs| own.covers(&theirs) && !theirs.covers(own))
        };
        !own.is_some_and(narrows) && !breaks(Mutant::LeftoverEntriesWin)
    }

    /// Whether this is a user's entry from an earlier time of sharing, which this primary withdraws before it begins to share.
    pub(super) fn is_leftover(&self, core: &Core, key: &Key) -> bool {
        let table = &self.table;
        !core.store.is_replica
            && !table.shares(&Kind::User)
            // An entry with a version is the cluster's, and the other shards would send it again.
            && table.get(key).is_some_and(|entry| entry.version == 0 && self.yields_to_own_user(core, entry))
    }

    /// Removes the entries for which [`Sharing::is_leftover`] holds.
    pub(super) fn withdraw_leftovers(&mut self, core: &mut Core) {
        let keys = self.table.iter().map(|entry| &entry.key).filter(|key| self.is_leftover(core, key));
        let keys: BTreeSet<Key> = keys.cloned().collect();
        self.report_withdrawn(core, &keys);
        self.remove_entries(core, keys);
    }

    /// A replica keeps its entries when its primary shares nothing. Without `replicate-acl` their users are neither in force nor the
    /// primary's, and would only come back when the option is turned on.
    pub(super) fn forget_unused_users(&mut self) {
        let table = &mut self.table;
        if self.switches.users || table.is_empty() || table.shares(&Kind::User) || table.shares(&Kind::Option) {
            return;
        }
        let unused = table.iter().filter(|entry| entry.version == 0 && entry.key.is_user());
        let entries = unused.map(|entry| Entry::removal(entry.key.clone())).collect();
        table.apply(Record { is_whole: false, entries });
    }

    fn report_withdrawn(&self, core: &mut Core, keys: &BTreeSet<Key>) {
        let is_same = |key: &&Key| {
            let own = core.acl.users.find(&key.name).map(|id| super::users::encode(core.acl.users.get(id)));
            self.table.get(key).map(|entry| &entry.value) == own.as_ref()
        };
        let count = keys.len() - keys.iter().filter(is_same).count();
        if count > 0 {
            core.defer(Action::Warn(format!(
                "The data has users from an earlier time of replicate-acl that disagree with this primary's own. The primary's users win, and those entries are removed: {count} in all"
            )));
        }
    }

    /// Removes the overruled entries, and the markers of the kinds that this primary does not share. It does so only while it takes writes.
    pub(super) fn withdraw_entries(&mut self, core: &mut Core) {
        if !core.may_write_by_itself() || self.table.is_empty() {
            return;
        }
        let mut keys = std::mem::take(&mut self.overruled);
        if !self.shares_users() && std::mem::take(&mut self.may_have_leftovers) {
            self.publish_saved_users(core);
            let yielding = self.table.iter().filter(|entry| self.yields_to_own_user(core, entry));
            let yielding: BTreeSet<Key> = yielding.map(|entry| entry.key.clone()).collect();
            self.report_withdrawn(core, &yielding);
            keys.extend(yielding);
        }
        for kind in [Kind::User, Kind::Option] {
            if !self.is_on(&kind) && self.table.shares(&kind) {
                keys.insert(Key::marker(&kind));
            }
        }
        if keys.contains(&Key::marker(&Kind::User)) {
            self.saved.note_withdrawal();
        }
        self.remove_entries(core, keys);
    }

    fn remove_entries(&mut self, core: &mut Core, mut keys: BTreeSet<Key>) {
        // The notes describe the entries that go, and the horizon would say that those users were deleted.
        if keys.iter().any(Key::is_user) {
            keys.extend(self.table.iter().map(|entry| &entry.key).filter(|key| key.is_note()).cloned());
        }
        if !keys.is_empty() {
            core.stats.note_changes(1);
            self.send_and_follow(
                core,
                Record { is_whole: false, entries: keys.into_iter().map(Entry::removal).collect() },
            );
        }
    }
}
