//! The copy of the shared users that `ACL SAVE`, `ACL LOAD` and `CONFIG REWRITE` leave beside the data, so that older data cannot undo them.
//!
//! Neither the ACL file nor the configuration file says whether it is newer than a snapshot. The copy has versions, so it does.
//!
//! ```text
//!   start ─► the copy is read ─► the data is loaded ─► the entries that the data lacks are in force, but not in the table
//!                                                        ├─ a primary publishes them when it takes writes
//!                                                        └─ a replica drops them when its primary's stream has caught up
//! ```
//! A copy without the marker of users says that sharing has ended since, so the users of older data do not count.
//!
//! Without data the files count, since an operator may have edited them. But in a cluster the other shards' entries win
//! against the files. So if another shard still has entries from the copy's time, the copy is merged before them.
//! Until then it is *unused*, and each later copy carries it along, since the server may restart again.

use super::Sharing;
use crate::clients::action::Action;
use crate::engine::core::Core;
use shared::mutants::{Mutant, breaks};
use shared::{Entry, Key, Kind, Record, Table, Value};
use std::collections::BTreeMap;

/// The name of an entry whose value is an unused copy, followed by its number. Earlier releases skip that entry.
const UNUSED: &str = "unused-copy ";
/// Only a start without data after a saved change adds an unused copy. The oldest ones make room.
const UNUSED_MAX: usize = 8;

/// What the copy on the disk says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Stamp {
    version: u64,
    shares_users: bool,
    /// The digest of the table that it was made from.
    digest: u64,
    /// That table was behind an earlier one, so the copy follows each change until the table has caught up.
    is_behind: bool,
    /// The copy was made in a cluster, so a start in cluster mode would merge its users into the table.
    is_of_cluster: bool,
}

impl Stamp {
    fn of(table: &Table) -> Self {
        Self {
            version: table.newest(),
            shares_users: table.shares(&Kind::User),
            digest: table.digest(),
            is_behind: false,
            is_of_cluster: false,
        }
    }
}

/// A server's knowledge of its copy.
#[derive(Debug, Default)]
pub(super) struct Saved {
    on_disk: Option<Stamp>,
    /// The copy of the start, until the table has caught up with it.
    ahead: Option<Table>,
    /// The copies of a primary's starts without data, oldest first. Each waits until another shard sends entries of its time.
    unused: Vec<Table>,
    /// The entries that would bring the table up to `ahead`.
    missing: BTreeMap<Key, Entry>,
    /// The highest version of the copy, and of any table with users. `None` if there has been neither.
    newest: Option<u64>,
    /// The table no longer continues the one of the copy or of the snapshot.
    is_due: bool,
}

fn is_cluster_user(entry: &Entry) -> bool {
    entry.key.is_user() && entry.version > 0
}

/// The record that merges a copy into a cluster's table, as if another shard had sent it.
fn merge_copy(copy: &Table, table: &Table) -> Record {
    let mut record = copy.for_cluster();
    // The clock only dates the copy. In a table, it would say that the server has left its cluster.
    record.entries.retain(|entry| entry.key != Key::clock());
    table.merge(copy.sealed(record), super::conflicts::combine).unwrap_or_default()
}

fn table_of(record: Record) -> Table {
    let mut table = Table::default();
    table.apply(record);
    table
}

fn has_users(table: &Table) -> bool {
    table.iter().any(|entry| entry.key.is_user())
}

/// Whether a primary outside a cluster has changed users after this version. Its deletions leave no entry.
fn has_left_cluster_since(table: &Table, version: u64) -> bool {
    table.get(&Key::clock()).is_some_and(|clock| clock.version > version)
}

impl Saved {
    /// Whether the table lacks something that was saved.
    pub fn is_ahead(&self) -> bool {
        !self.missing.is_empty()
    }

    /// Whether sharing has ended or begun after the table's time, so that the users of the files count and the table's do not.
    pub fn voids_users(&self) -> bool {
        self.is_ahead() && self.missing.contains_key(&Key::marker(&Kind::User))
    }

    /// The lowest version that a further change may have.
    pub fn next_version(&self) -> u64 {
        self.newest.map_or(0, |newest| newest + 1)
    }

    /// The table begins another history, whose versions cannot be compared with those of the copy.
    pub fn outdate(&mut self) {
        self.is_due |= self.on_disk.is_some();
        self.unused.clear();
    }

    /// This primary has stopped sharing users. Its snapshot may still say that it does.
    pub fn note_withdrawal(&mut self) {
        self.is_due = true;
        self.unused.clear();
    }

    /// A primary begins its own history, in place of that of the copy with which it has started.
    fn set_aside(&mut self, copy: Table, lacks_data: bool) {
        self.is_due |= self.on_disk.is_some();
        if lacks_data && copy.iter().any(is_cluster_user) {
            self.unused.push(copy);
        }
        self.unused.drain(..self.unused.len().saturating_sub(UNUSED_MAX));
    }

    /// Takes the unused copies that meet a condition. The copy on the disk must lose them too.
    fn take_unused(&mut self, is_taken: impl Fn(&Table) -> bool) -> Vec<Table> {
        let taken: Vec<Table> = self.unused.extract_if(.., |copy| is_taken(copy)).collect();
        self.is_due |= !taken.is_empty();
        taken
    }

    fn unused_as_entries(&self) -> impl Iterator<Item = Entry> {
        self.unused.iter().enumerate().map(|(number, copy)| Entry {
            key: Key::new(Kind::Option, format!("{UNUSED}{number}").as_bytes()),
            version: 0,
            value: Some(copy.whole().encode().into()),
        })
    }

    fn lacking_in(&self, table: &Table, is_cluster: bool) -> Vec<Entry> {
        let Some(copy) = self.ahead.as_ref().filter(|_| !breaks(Mutant::OldSnapshotWins)) else { return Vec::new() };
        let (marker, is_newer) = (Key::marker(&Kind::User), copy.newest() > table.newest());
        let users = table.iter().filter(|entry| entry.key.kind == Kind::User);
        let removal = |entry: &Entry| Entry::removal(entry.key.clone());
        let is_void = if copy.shares(&Kind::User) { !table.shares(&Kind::User) } else { is_newer };
        if is_void {
            return users.map(removal).chain([Entry::removal(marker)]).collect();
        }
        if !copy.shares(&Kind::User) || !(is_cluster || is_newer) || has_left_cluster_since(table, copy.newest()) {
            return Vec::new();
        }

        // A cluster's table can gain an entry without gaining a newer version, so either side may be the later one.
        if !is_newer {
            return merge_copy(copy, table).entries;
        }

        // A newer copy is a later state of this table. A merge would take its forgotten notes for missed revocations.
        let changed = copy.iter().filter(|entry| table.get(&entry.key) != Some(entry)).cloned();
        let dropped = users.filter(|entry| copy.get(&entry.key).is_none()).map(removal);
        dropped.chain(changed).filter(|entry| !is_cluster || entry.key != Key::clock()).collect()
    }

    /// The table has changed. Returns the users whose saved entries begin or cease to count.
    pub fn compare(&mut self, table: &Table, is_cluster: bool) -> Vec<Key> {
        if table.shares(&Kind::User) {
            self.newest = self.newest.max(Some(table.newest()));
        }
        if self.ahead.is_none() && self.missing.is_empty() {
            return Vec::new();
        }
        let mut lacking = if has_users(table) { self.lacking_in(table, is_cluster) } else { Vec::new() };
        if lacking.iter().all(|entry| entry.key == Key::clock()) {
            lacking.clear();
        }
        let old = std::mem::replace(&mut self.missing, lacking.into_iter().map(|e| (e.key.clone(), e)).collect());
        // An older table may equal the copy, and the stream may then replay a grant that was revoked before the copy was made.
        let is_older = !is_cluster && self.ahead.as_ref().is_some_and(|copy| copy.newest() > table.newest());
        if self.missing.is_empty() && has_users(table) && !is_older {
            self.ahead = None;
        }
        let keys = old.keys().chain(self.missing.keys()).filter(|key| old.get(key) != self.missing.get(key));
        keys.filter(|key| key.is_user()).cloned().collect()
    }

    /// The primary's table decides from now on, whatever the copy says. [`Saved::compare`] must follow.
    pub fn give_up(&mut self) {
        if self.ahead.take().is_some() {
            self.outdate();
        }
    }
}

impl Sharing {
    /// The value of a user that is to be in force. The outer `None`: the group has no entry for it.
    pub(super) fn user_value(&self, key: &Key) -> Option<&Value> {
        self.saved.missing.get(key).or(self.table.get(key)).map(|entry| &entry.value)
    }
}

impl Sharing {
    /// Takes the copy that the server has found at its start, before the data and after the ACL file.
    pub fn start_with_saved_users(&mut self, core: &mut Core, mut record: Record) {
        for note in record.entries.extract_if(.., |entry| entry.key.kind == Kind::Option) {
            if !note.key.name.starts_with(UNUSED.as_bytes()) {
                self.follow_password_note(core, note);
            } else if let Some(Ok(unused)) = note.value.as_deref().map(Record::parse)
                && core.config.cluster_enabled
            {
                self.saved.unused.push(table_of(unused));
            }
        }

        let copy = table_of(record);
        let saved = &mut self.saved;
        let is_of_cluster = copy.iter().any(is_cluster_user);
        saved.on_disk = Some(Stamp { is_of_cluster, ..Stamp::of(&copy) });
        saved.newest = Some(copy.newest());
        saved.ahead = Some(copy);
    }

    /// The copy that the server must write after `ACL SAVE`, `ACL LOAD` or an operator's `CONFIG REWRITE`, if any.
    pub fn users_to_save(&mut self) -> Option<Record> {
        let Self { table, saved, .. } = &*self;
        let is_relevant = if table.shares(&Kind::User) { self.shares_users() } else { saved.newest.is_some() };
        (is_relevant && saved.ahead.is_none()).then(|| self.copy_of_users())
    }

    /// The copy that has to replace one that would mislead the next start, if any. The server asks at each tick.
    pub fn users_to_save_again(&mut self) -> Option<Record> {
        let saved = &self.saved;
        let now = Stamp::of(&self.table);
        let misleads = |old: Stamp| {
            let hides_change =
                now.shares_users && (old.is_behind || old.version > now.version) && old.digest != now.digest;
            let revives_users = old.is_of_cluster && has_left_cluster_since(&self.table, old.version);
            old.shares_users != now.shares_users || hides_change || revives_users
        };
        (saved.ahead.is_none() && (saved.is_due || saved.on_disk.is_some_and(misleads))).then(|| self.copy_of_users())
    }

    fn copy_of_users(&mut self) -> Record {
        let Self { table, saved, files, .. } = self;
        let (shares_users, marker) = (table.shares(&Kind::User), Key::marker(&Kind::User));
        let is_copied = |entry: &&Entry| shares_users && (entry.key.kind == Kind::User || entry.key == marker);
        let mut entries: Vec<Entry> = table.iter().filter(is_copied).cloned().collect();
        let is_behind = saved.newest > Some(table.newest());
        // After a full sync the snapshot may be of another history, with a later clock than the table's. The copy must still win.
        if !shares_users || is_behind {
            let version = saved.next_version().max(table.next_version(0)).min(i64::MAX as u64);
            entries.push(Entry { key: Key::clock(), version, value: None });
        }
        let version = entries.iter().map(|entry| entry.version).max().unwrap_or(0);
        let is_of_cluster = entries.iter().any(is_cluster_user);
        saved.on_disk = Some(Stamp { version, is_behind, is_of_cluster, ..Stamp::of(table) });
        saved.is_due = false;
        saved.newest = saved.newest.max(Some(version));
        entries.extend(files.password_note().cloned());
        entries.extend(saved.unused_as_entries());
        Record { is_whole: true, entries }
    }

    /// A full sync is about to replace the data.
    pub fn expect_primarys_table(&mut self) {
        self.saved.give_up();
        self.saved.outdate();
    }

    /// Logs that the data which was just loaded is older than the copy.
    pub(super) fn report_older_data(&self, core: &mut Core) {
        let saved = &self.saved;
        let count = saved.missing.keys().filter(|key| key.is_user()).count();
        if count == 0 || !self.shares_users() {
            return;
        }
        core.defer(Action::Warn(if saved.voids_users() {
            "The data is from before replicate-acl was last turned on or off, so its users are ignored".into()
        } else {
            format!(
                "The data is older than the last ACL SAVE, ACL LOAD or CONFIG REWRITE, so the saved users win over those of the data. Users that differ: {count}"
            )
        }));
    }

    /// A primary that takes writes makes what was saved the group's.
    pub(super) fn publish_saved_users(&mut self, core: &mut Core) {
        let missing = std::mem::take(&mut self.saved.missing);
        let lacks_data = core.is_cluster() && self.shares_users() && !has_users(&self.table);
        let saved = &mut self.saved;
        if let Some(copy) = saved.ahead.take() {
            saved.set_aside(copy, lacks_data);
        }

        if self.shares_users() {
            self.publish_in_shard(core, Record { is_whole: false, entries: missing.into_values().collect() });
        }
    }

    /// Merges the copy of a start without data, if this record of another shard could undo what the copy has.
    pub(super) fn merge_saved_users_before(&mut self, core: &mut Core, theirs: &Record) {
        let Self { table, saved, .. } = self;
        // Every shard has had such a copy's revocations. Its notes are forgotten, and would now pass for missed ones.
        saved.take_unused(|copy| {
            copy.newest() < theirs.senders_horizon() || has_left_cluster_since(table, copy.newest())
        });

        let has_entries = theirs.entries.iter().any(|entry| entry.key.kind != Kind::Sharing);
        if !has_entries || breaks(Mutant::OldShardWins) {
            return;
        }

        // The entries about the sender count too: they have its horizon, and the age of its users.
        let Some(oldest) = theirs.entries.iter().map(|entry| entry.version).filter(|version| *version > 0).min() else {
            return;
        };
        for copy in saved.take_unused(|copy| oldest <= copy.newest()) {
            let record = merge_copy(&copy, &self.table);
            self.publish_in_shard(core, record);
        }
    }

    /// The record of the table for a snapshot. A primary may serve a full sync before it may publish the saved users, so it adds them.
    pub(in crate::engine) fn shared_for_snapshot(&self, core: &Core) -> Option<Record> {
        let Self { table, saved, .. } = self;
        let mut record = table.whole();
        if self.shares_users() && !core.store.is_replica {
            record.entries.extend(saved.missing.values().cloned());
        }
        (!table.is_empty()).then_some(record)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::Engine;

    #[test]
    fn a_released_file_brings_its_unused_copy_back() {
        let file = include_bytes!("../../../../../tests/fixtures/released/8419b536/unused-copy.users");
        let mut config = options::Config::default();
        config.cluster_enabled = true;
        let mut engine = Engine::new(config, 1, || 0);
        engine.sharing.start_with_saved_users(&mut engine.core, Record::parse(file).unwrap());

        let [copy] = &engine.sharing.saved.unused[..] else { panic!("the file has one unused copy") };
        assert_eq!(copy.get(&Key::new(Kind::User, b"ops")).map(|entry| &entry.value), Some(&None));
        assert_eq!(
            copy.get(&Key::proposal()).unwrap().version,
            copy.get(&Key::new(Kind::User, b"gone")).unwrap().version
        );
    }
}
