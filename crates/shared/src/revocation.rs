//! Keeps a revocation final between the shards of a cluster, and forgets a deleted user once every shard has confirmed the deletion.
//!
//! The rules use *notes*: deleted entries of the kind `user` whose names begin with a space. No user has such a name.
//!
//! | note | its version is |
//! |---|---|
//! | ` lost USER RIGHT` | when a change took that right from the user. `USER` is a hash of the name |
//! | ` lost USER all` | when the user was created, replaced or deleted |
//! | ` forgotten` | the *horizon*: the table has every user up to this version, so one that it lacks was deleted |
//! | ` proposed` | the *proposal*: the next horizon. The table has every deletion up to this version |
//! | ` clock` | outside a cluster, when users last changed |
//!
//! A user's entry always travels with its notes. So if one side of a merge lacks a note, that side's entry has missed the revocation.
//!
//! A proposal travels only with all entries, and is stored and lost together with them. So a shard that has it when
//! that horizon arrives has applied each forgotten deletion. No other shard may keep the users that it has for itself.

use crate::mutants::{Mutant, breaks};
use crate::record::{Entry, Key, Kind, Record};
use crate::table::{Table, TooLarge};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The pseudo right that stands for all of a user's earlier rights. A user loses it when it is created, replaced or deleted.
pub const ALL_RIGHTS: &[u8] = b"all";
/// The user that every server has.
const DEFAULT_USER: &[u8] = b"default";
/// The name of the *seal*, the entry that describes a record's sender. The seal's version is the sender's horizon, and
/// its value is the sender's cluster digest. Its kind is `sharing`, which no release merges.
const SEAL: &[u8] = b"notes";
/// The name of the entry beside the seal by which a sender announces that it proposes each horizon first.
const PROPOSES: &[u8] = b"proposes";
/// The name of the entry beside the seal whose version dates the sender's oldest user.
const SINCE: &[u8] = b"since";

impl Key {
    /// The note that a user has lost a right.
    pub fn loss(user: &[u8], right: &[u8]) -> Self {
        let prefix = format!(" lost {:016x} ", xxhash_rust::xxh3::xxh3_64(user));
        Self::new(Kind::User, &[prefix.as_bytes(), right].concat())
    }

    /// The key of the horizon's note. If a table loses a user other than by a deletion, it must drop this note too.
    pub fn horizon() -> Self {
        Self::new(Kind::User, b" forgotten")
    }

    /// The key of the note that proposes the next horizon.
    pub fn proposal() -> Self {
        Self::new(Kind::User, b" proposed")
    }

    /// The note of the last change of users outside a cluster.
    pub fn clock() -> Self {
        Self::new(Kind::User, b" clock")
    }

    /// Whether this is the key of a note.
    pub fn is_note(&self) -> bool {
        self.kind == Kind::User && self.name.starts_with(b" ")
    }

    /// Whether this is the key of a user.
    pub fn is_user(&self) -> bool {
        self.kind == Kind::User && !self.is_note()
    }
}

impl Entry {
    /// The entry that removes a key from a table without a trace.
    pub fn removal(key: Key) -> Self {
        Self { key, version: 0, value: None }
    }

    /// Whether this entry is a deleted user or a revocation note, which can be dropped once every shard has it.
    pub(crate) fn is_forgettable(&self) -> bool {
        self.key.kind == Kind::User && self.value.is_none() && self.key != Key::horizon()
    }
}

impl Record {
    fn seal(&self) -> Option<&Entry> {
        self.entries.iter().find(|entry| entry.key.kind == Kind::Sharing && *entry.key.name == *SEAL)
    }

    /// Whether the record has all that [`Table::sealed`] adds. Any other record must not be merged, since its sender may
    /// forget deletions that this table has not applied.
    pub fn is_sealed(&self) -> bool {
        self.seal().is_some() && self.entries.iter().any(|entry| entry.key == Key::new(Kind::Sharing, PROPOSES))
    }

    /// The horizon of a sealed record's sender, or 0.
    pub fn senders_horizon(&self) -> u64 {
        self.seal().map_or(0, |seal| seal.version)
    }
}

/// Two conflicting values of one user, where `base` has missed a revocation.
#[derive(Debug)]
pub struct Conflict<'a> {
    /// The user's name.
    pub name: &'a [u8],
    /// The winning value, from which the rights in `other_lost` must still be removed.
    pub base: &'a [u8],
    /// The rights that were revoked in `base` without `other` knowing. They may include [`ALL_RIGHTS`].
    pub base_lost: Vec<&'a [u8]>,
    /// The other value.
    pub other: &'a [u8],
    /// The rights that were revoked in `other` without `base` knowing.
    pub other_lost: Vec<&'a [u8]>,
}

/// One side of a merge.
#[derive(Clone, Copy)]
struct Side<'a> {
    table: &'a Table,
    /// This side has seen all notes up to this version.
    horizon: u64,
}

impl<'a> Side<'a> {
    /// The rights that a user has lost on this side and that `other` knows nothing of, each with its version.
    fn losses_missed_by(self, other: Self, user: &[u8]) -> Vec<(&'a [u8], u64)> {
        let prefix_len = Key::loss(user, b"").name.len();
        let is_missed = |note: &&Entry| note.version > other.table.version_of(&note.key).max(other.horizon);
        self.table.losses(user).filter(is_missed).map(|note| (&note.key.name[prefix_len..], note.version)).collect()
    }
}

impl Table {
    fn version_of(&self, key: &Key) -> u64 {
        self.get(key).map_or(0, |entry| entry.version)
    }

    fn horizon(&self) -> u64 {
        self.version_of(&Key::horizon())
    }

    /// The notes of the rights that a user has lost.
    pub(crate) fn losses(&self, user: &[u8]) -> impl Iterator<Item = &Entry> + use<'_> {
        let prefix = Key::loss(user, b"");
        self.iter_from(&prefix).take_while(move |note| note.key.is_note() && note.key.name.starts_with(&prefix.name))
    }

    /// Prepares a record of this table for another shard, by adding what [`Table::merge`] has to know about the sender.
    pub fn sealed(&self, mut record: Record) -> Record {
        if record.entries.iter().any(|entry| entry.key == Key::horizon()) {
            // The receiver removes the users that this table lacks, so it also needs the names of the users that stay within this shard.
            let own = self.iter().filter(|entry| entry.version == 0 && entry.key.is_user());
            record.entries.extend(own.map(|entry| Entry { value: Some([].into()), ..entry.clone() }));
        }
        let value = Some(format!("{:016x}", self.cluster_digest()).as_bytes().into());
        record.entries.push(Entry { key: Key::new(Kind::Sharing, SEAL), version: self.horizon(), value });
        record.entries.push(Entry { key: Key::new(Kind::Sharing, PROPOSES), version: 0, value: Some([].into()) });
        record
    }

    /// The entry that tells another shard how old this table's users may be. Those of the files date from the server's
    /// start.
    ///
    /// An edit has a new version, but keeps the passwords of an old user. So a record of changes alone does not show
    /// that age.
    pub fn age(&self, started_ms: i64) -> Entry {
        let versions = self.iter().map(|entry| entry.version).filter(|version| *version > 0);
        let version = versions.fold(started_ms.max(1) as u64, u64::min);
        Entry { key: Key::new(Kind::Sharing, SINCE), version, value: Some([].into()) }
    }

    /// The record of the next step in forgetting the deleted users and the notes. Every shard must first have confirmed
    /// this table's cluster digest. The first step proposes a horizon, and the second forgets up to it.
    ///
    /// A cluster's only shard sets no horizon. If it joined others later, their older users would count as deleted.
    pub fn forgetting(&self, has_other_shards: bool) -> Record {
        if self.forgettable_bytes() == 0 {
            return Record::default();
        }

        let proposal = self.version_of(&Key::proposal());
        if has_other_shards && proposal == 0 {
            let entry = Entry { key: Key::proposal(), version: self.newest(), value: None };
            return Record { is_whole: false, entries: vec![entry] };
        }

        let is_due = |entry: &&Entry| entry.is_forgettable() && (entry.version <= proposal || !has_other_shards);
        let mut entries: Vec<Entry> = self.iter().filter(is_due).map(|due| Entry::removal(due.key.clone())).collect();
        if has_other_shards && !breaks(Mutant::ForgetsWithoutHorizon) {
            entries.push(Entry { key: Key::horizon(), version: proposal.max(self.horizon()), value: None });
        }
        Record { is_whole: false, entries }
    }

    /// Returns the record that merges another shard's record into this table. Unlike [`Table::newer`] alone, the merge never undoes a
    /// revocation of either side.
    ///
    /// `combine` resolves a conflict into one value for the user.
    ///
    /// # Errors
    /// The table would no longer fit into a record.
    pub fn merge(&self, record: Record, combine: impl Fn(Conflict) -> Arc<[u8]>) -> Result<Record, TooLarge> {
        let sealed_horizon = record.senders_horizon();
        let mut theirs = Table::default();
        let users = record.entries.iter().filter(|entry| entry.key.kind == Kind::User).cloned().collect();
        theirs.apply(Record { is_whole: false, entries: users });
        let mut changes: BTreeMap<Key, Entry> =
            self.newer(record)?.entries.into_iter().map(|entry| (entry.key.clone(), entry)).collect();

        // The horizon's note is present only in a record of all entries.
        let (horizon, their_horizon) = (self.horizon(), theirs.horizon());
        let is_forgotten = |entry: &Entry| {
            entry.key.kind == Kind::User && entry.version <= horizon && self.version_of(&entry.key) == 0
        };
        changes.retain(|_, entry| !is_forgotten(entry));

        if their_horizon > horizon {
            // A shard that has not confirmed the forgotten deletions cannot tell whether they included its initial users (version 0).
            // Other versions prove nothing, since a change can arrive without an earlier deletion.
            let has_confirmed = self.version_of(&Key::proposal()) == their_horizon
                || (breaks(Mutant::VersionConfirms) && self.newest() >= their_horizon);
            for Entry { key, version, .. } in self.iter().filter(|entry| entry.key.kind == Kind::User) {
                let is_covered = if *version == 0 { !has_confirmed } else { *version <= their_horizon };
                if is_covered && theirs.get(key).is_none() && *key.name != *DEFAULT_USER {
                    changes.insert(key.clone(), Entry::removal(key.clone()));
                }
            }
        }

        if !breaks(Mutant::LaterEditWins) {
            let own = Side { table: self, horizon };
            let other = Side { table: &theirs, horizon: sealed_horizon };
            for entry in theirs.iter().filter(|entry| entry.version > 0 && entry.key.is_user()) {
                let Some(own_entry) = self.get(&entry.key).filter(|own| own.version > 0) else { continue };
                let sides = [(own, own_entry), (other, entry)];
                let [winner, loser] = if changes.contains_key(&entry.key) { [sides[1], sides[0]] } else { sides };
                if let Some(resolved) = resolve(winner, loser, &combine) {
                    changes.insert(entry.key.clone(), resolved);
                }
            }
        }
        let record = Record { is_whole: false, entries: changes.into_values().collect() };
        self.check_size(&record, crate::RECORD_BYTES_MAX)?;
        Ok(record)
    }
}

/// If the entry that wins by version has missed a revocation, returns the corrected entry that replaces it.
fn resolve(winner: (Side, &Entry), loser: (Side, &Entry), combine: &impl Fn(Conflict) -> Arc<[u8]>) -> Option<Entry> {
    if winner.1.value == loser.1.value {
        return None;
    }
    let name = &*winner.1.key.name;
    let mut base = (winner.1, winner.0.losses_missed_by(loser.0, name));
    let mut other = (loser.1, loser.0.losses_missed_by(winner.0, name));
    let replaced_at = |lost: &[(&[u8], u64)]| lost.iter().find(|(right, _)| *right == ALL_RIGHTS).map(|(_, at)| *at);
    if replaced_at(&other.1).is_some() {
        std::mem::swap(&mut base, &mut other);
    }
    // Replacing a user states all its rights anew, so earlier revocations do not count.
    let since = replaced_at(&base.1).unwrap_or(0);
    other.1.retain(|(_, at)| *at >= since);
    let value = match (&base.0.value, &other.0.value) {
        (Some(base_value), Some(other_value)) if !other.1.is_empty() => Some(combine(Conflict {
            name,
            base: base_value,
            base_lost: base.1.iter().map(|(right, _)| *right).collect(),
            other: other_value,
            other_lost: other.1.iter().map(|(right, _)| *right).collect(),
        })),
        (value, _) => value.clone(),
    };
    let version = winner.1.version.saturating_add(1).min(i64::MAX as u64);
    (value != winner.1.value).then(|| Entry { key: winner.1.key.clone(), version, value })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Reach;

    fn user(name: &str) -> Key {
        Key::new(Kind::User, name.as_bytes())
    }

    fn set(table: &mut Table, now_ms: i64, name: &str, value: Option<&str>, lost: &[&[u8]]) {
        let notes = lost.iter().map(|right| (Key::loss(name.as_bytes(), right), None));
        let changes = notes.chain([(user(name), value.map(|value| value.as_bytes().into()))]);
        table.apply(table.change(now_ms, Reach::Cluster, changes).unwrap());
    }

    fn merge(table: &mut Table, record: Record) {
        let combine = |conflict: Conflict| [conflict.base, b"-", &conflict.other_lost.concat()].concat().into();
        table.apply(table.merge(record, combine).unwrap());
    }

    fn push(from: &Table, to: &mut Table) {
        merge(to, from.sealed(from.for_cluster()));
    }

    fn forget(table: &mut Table) {
        for _ in 0..2 {
            table.apply(table.forgetting(true));
        }
    }

    fn value(table: &Table, name: &str) -> Option<String> {
        table.get(&user(name))?.value.as_deref().map(|value| String::from_utf8_lossy(value).into())
    }

    /// Two shards that have the user `app`.
    fn pair() -> [Table; 2] {
        let mut table = Table::default();
        set(&mut table, 10, "app", Some("first"), &[ALL_RIGHTS]);
        [table.clone(), table]
    }

    #[test]
    fn a_later_change_keeps_the_revocation_that_it_has_missed() {
        type Change<'a> = (Option<&'a str>, &'a [&'a [u8]]);
        let cases: [(Change, Change, Option<&str>); 6] = [
            ((None, &[ALL_RIGHTS]), (Some("edited"), &[]), None),
            ((None, &[ALL_RIGHTS]), (Some("narrowed"), &[b"keys"]), None),
            ((None, &[ALL_RIGHTS]), (Some("created"), &[ALL_RIGHTS]), Some("created")),
            ((Some("off"), &[b"login"]), (Some("edited"), &[]), Some("edited-login")),
            ((Some("off"), &[b"login"]), (Some("replaced"), &[ALL_RIGHTS]), Some("replaced")),
            ((Some("replaced"), &[ALL_RIGHTS]), (Some("off"), &[b"login"]), Some("replaced-login")),
        ];
        for ((earlier, later, expected), first) in cases.into_iter().flat_map(|case| [(case, 0), (case, 1)]) {
            let mut shards = pair();
            set(&mut shards[0], 20, "app", earlier.0, earlier.1);
            set(&mut shards[1], 30, "app", later.0, later.1);
            for from in [first, 1 - first] {
                push(&shards[from].clone(), &mut shards[1 - from]);
            }
            assert_eq!((value(&shards[0], "app").as_deref(), &shards[0]), (expected, &shards[1]), "{later:?}");
        }
    }

    #[test]
    fn a_shard_with_old_data_brings_no_forgotten_user_back() {
        let [mut table, mut stale] = pair();
        let own = |name: &str| (user(name), Some(b"own"[..].into()));
        table.apply(table.change(0, Reach::Group, [own("kept")]).unwrap());
        stale.apply(stale.change(0, Reach::Group, [own("kept"), own("from-file")]).unwrap());
        for name in ["app", "from-file"] {
            set(&mut table, 20, name, None, &[ALL_RIGHTS]);
        }
        forget(&mut table);
        assert_eq!(table.forgettable_bytes(), 0);
        push(&stale, &mut table);
        assert_eq!(value(&table, "app"), None);
        push(&table, &mut stale);
        assert_eq!(stale, table);
    }

    #[test]
    fn only_a_shard_that_has_the_proposal_keeps_its_own_users() {
        for (has_proposal, expected) in [(true, Some("own")), (false, None)] {
            let [mut table, mut other] = pair();
            other.apply(other.change(0, Reach::Group, [(user("kept"), Some(b"own"[..].into()))]).unwrap());
            set(&mut table, 20, "app", None, &[ALL_RIGHTS]);
            push(&table, &mut other);

            table.apply(table.forgetting(true));
            if has_proposal {
                push(&table, &mut other);
            }

            table.apply(table.forgetting(true));
            push(&table, &mut other);
            assert_eq!(value(&other, "kept").as_deref(), expected);
            assert_eq!((other.forgettable_bytes(), other.cluster_digest()), (0, table.cluster_digest()));
        }
    }

    #[test]
    fn a_deletion_after_the_proposal_waits_for_the_next_one() {
        let [mut table, _] = pair();
        table.apply(table.forgetting(true));
        set(&mut table, 20, "app", None, &[ALL_RIGHTS]);

        table.apply(table.forgetting(true));
        assert_eq!((table.horizon(), table.version_of(&user("app"))), (10, 20));

        forget(&mut table);
        assert_eq!((table.horizon(), table.forgettable_bytes()), (20, 0));
    }
}
