//! The entries in force, and the rules by which they change.

use crate::mutants::is_any_broken;
use crate::record::{Entry, Key, Kind, MAGIC, RECORD_BYTES_MAX, Record, Value};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;

/// A change may not make a table larger than this, measured as an encoded record.
pub const TABLE_BYTES_MAX: usize = 16 << 20;
/// A debug build checks a larger table only after a whole record, because a check after each change would take quadratic time.
const CHECKED_ROWS_MAX: usize = 256;

/// How far a change has to get.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// To the replicas. The change gets version 0, and a deleted entry is forgotten.
    Group,
    /// To the other shards too. A deleted entry is kept until every shard has confirmed the deletion.
    Cluster,
}

/// A change would make the table larger than this many bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooLarge(pub usize);

impl fmt::Display for TooLarge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the shared users, settings and functions would exceed their limit of {} bytes", self.0)
    }
}

/// An entry with its encoded size and hash, from which the table's totals are computed.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Row {
    entry: Entry,
    bytes: usize,
    hash: u64,
}

impl Row {
    fn new(entry: Entry) -> Self {
        let mut bytes = Vec::new();
        entry.encode(&mut bytes);
        Self { entry, bytes: bytes.len(), hash: xxhash_rust::xxh3::xxh3_64(&bytes) }
    }

    fn is_value(&self) -> bool {
        self.entry.value.is_some() && self.entry.key.kind != Kind::Sharing
    }

    fn forgettable_bytes(&self) -> usize {
        if self.entry.is_forgettable() { self.bytes } else { 0 }
    }

    fn cluster_hash(&self) -> u64 {
        if self.entry.version > 0 { self.hash } else { 0 }
    }
}

/// All entries of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Table {
    rows: BTreeMap<Key, Row>,
    /// How many entries have each version.
    versions: BTreeMap<u64, usize>,
    values: usize,
    bytes: usize,
    forgettable_bytes: usize,
    digest: u64,
    cluster_digest: u64,
}

/// Orders two entries with the same key: the greater rank wins. At equal versions a deletion wins, so that a tie never grants rights.
fn rank(entry: &Entry) -> (u64, Reverse<&Value>) {
    (entry.version, Reverse(&entry.value))
}

fn is_forgotten(entry: &Entry) -> bool {
    entry.version == 0 && entry.value.is_none()
}

impl Table {
    /// Checks that the totals agree with the entries. Debug builds call this in [`Table::apply`].
    ///
    /// # Panics
    /// With the rule that is broken.
    pub fn check_invariants(&self) {
        let (mut versions, mut digests) = (BTreeMap::new(), (0, 0));
        for (key, row) in &self.rows {
            assert!(*key == row.entry.key, "each entry is stored under its key");
            assert!(!is_forgotten(&row.entry), "a deletion with version 0 leaves no entry");
            *versions.entry(row.entry.version).or_default() += 1;
            digests = (digests.0 ^ row.hash, digests.1 ^ row.cluster_hash());
        }
        let rows = || self.rows.values();
        assert_eq!(self.versions, versions, "each version is counted");
        assert_eq!((self.digest, self.cluster_digest), digests, "the digests cover all entries");
        assert_eq!(self.values, rows().filter(|row| row.is_value()).count(), "each value is counted");
        assert_eq!(self.bytes, rows().map(|row| row.bytes).sum(), "the size covers all entries");
        assert_eq!(self.forgettable_bytes, rows().map(Row::forgettable_bytes).sum(), "each deletion is counted");
    }

    /// Whether the table has no entry, not even a deleted one.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// The entry with this key, which may be a deleted one.
    pub fn get(&self, key: &Key) -> Option<&Entry> {
        self.rows.get(key).map(|row| &row.entry)
    }

    /// All entries, by kind and name.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Entry> {
        self.rows.values().map(|row| &row.entry)
    }

    /// The entries from this key on.
    pub(crate) fn iter_from(&self, key: &Key) -> impl Iterator<Item = &Entry> + use<'_> {
        self.rows.range(key.clone()..).map(|(_, row)| &row.entry)
    }

    /// The highest version among the table's entries.
    pub fn newest(&self) -> u64 {
        self.versions.last_key_value().map_or(0, |(version, _)| *version)
    }

    /// The version for a change at this time. It is higher than every version in the table, even if other primaries' clocks are ahead.
    pub fn next_version(&self, now_ms: i64) -> u64 {
        (now_ms.max(0) as u64).max(self.newest() + 1).min(i64::MAX as u64)
    }

    /// The encoded size of the entries that [`Table::forgetting`] removes.
    pub fn forgettable_bytes(&self) -> usize {
        self.forgettable_bytes
    }

    /// Whether the primary shares this kind.
    pub fn shares(&self, kind: &Kind) -> bool {
        self.get(&Key::marker(kind)).is_some_and(|entry| entry.value.is_some())
    }

    /// How many entries are neither deleted nor markers.
    pub fn values(&self) -> usize {
        self.values
    }

    /// The encoded size of all entries.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// A checksum of all entries. The members of a group have the same one at the same offset.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// A checksum of the entries on which all shards of a cluster converge: those with a version above 0.
    pub fn cluster_digest(&self) -> u64 {
        self.cluster_digest
    }

    /// The record that replaces another table by this one.
    pub fn whole(&self) -> Record {
        Record { is_whole: true, entries: self.iter().cloned().collect() }
    }

    /// A record of all entries that other shards need.
    pub fn for_cluster(&self) -> Record {
        Record { is_whole: false, entries: self.iter().filter(|entry| entry.version > 0).cloned().collect() }
    }

    /// The record of a change on this primary. It takes effect through [`Table::apply`].
    ///
    /// # Errors
    /// The table would grow beyond [`TABLE_BYTES_MAX`].
    pub fn change(
        &self,
        now_ms: i64,
        reach: Reach,
        changes: impl IntoIterator<Item = (Key, Value)>,
    ) -> Result<Record, TooLarge> {
        let version = match reach {
            Reach::Group => 0,
            Reach::Cluster => self.next_version(now_ms),
        };
        let entries = changes.into_iter().map(|(key, value)| Entry { key, version, value }).collect();
        let record = Record { is_whole: false, entries };
        // Deletions always pass, so that a full table can be emptied.
        let only_deletes = record.entries.iter().all(|entry| entry.value.is_none());
        self.check_size(&record, if only_deletes { RECORD_BYTES_MAX } else { TABLE_BYTES_MAX })?;
        Ok(record)
    }

    /// The entries of another shard that win against this table's. Merging in any order, and any number of times, gives the same table.
    ///
    /// # Errors
    /// The table would no longer fit into a record.
    pub fn newer(&self, theirs: Record) -> Result<Record, TooLarge> {
        let mut winners: BTreeMap<Key, Entry> = BTreeMap::new();
        for entry in theirs.entries.into_iter().filter(|entry| entry.version > 0 && entry.key.kind != Kind::Sharing) {
            if winners.get(&entry.key).or(self.get(&entry.key)).is_none_or(|own| rank(&entry) > rank(own)) {
                winners.insert(entry.key.clone(), entry);
            }
        }
        let record = Record { is_whole: false, entries: winners.into_values().collect() };
        self.check_size(&record, RECORD_BYTES_MAX)?;
        Ok(record)
    }

    /// Fails if `record` would grow the table beyond `bytes_max`. A table that is already too large may still shrink.
    pub(crate) fn check_size(&self, record: &Record, bytes_max: usize) -> Result<(), TooLarge> {
        let (mut added, mut replaced) = (0, BTreeMap::new());
        for entry in &record.entries {
            added += if is_forgotten(entry) { 0 } else { Row::new(entry.clone()).bytes };
            replaced.insert(&entry.key, self.rows.get(&entry.key).map_or(0, |row| row.bytes));
        }
        let bytes = self.bytes + added - replaced.values().sum::<usize>();
        let header = MAGIC.len() + "some\n".len();
        if bytes > self.bytes && header + bytes > bytes_max { Err(TooLarge(bytes_max)) } else { Ok(()) }
    }

    /// Applies a record from the replication stream or from a snapshot. The primary has decided, so versions are not compared. Returns the
    /// keys that the record names. For a whole record, returns only the keys that are added, changed or removed.
    pub fn apply(&mut self, record: Record) -> Vec<Key> {
        let old = record.is_whole.then(|| std::mem::take(self));
        let mut keys = Vec::new();
        for entry in record.entries {
            if old.as_ref().is_none_or(|old| old.get(&entry.key).is_none_or(|old| old.value != entry.value)) {
                keys.push(entry.key.clone());
            }
            self.forget(&entry.key);
            if !is_forgotten(&entry) {
                let row = Row::new(entry);
                self.values += usize::from(row.is_value());
                self.bytes += row.bytes;
                self.forgettable_bytes += row.forgettable_bytes();
                *self.versions.entry(row.entry.version).or_default() += 1;
                self.digest ^= row.hash;
                self.cluster_digest ^= row.cluster_hash();
                self.rows.insert(row.entry.key.clone(), row);
            }
        }
        if cfg!(debug_assertions) && !is_any_broken() && (old.is_some() || self.rows.len() <= CHECKED_ROWS_MAX) {
            self.check_invariants();
        }
        if let Some(old) = old {
            keys.extend(old.rows.into_keys().filter(|key| !self.rows.contains_key(key)));
        }
        keys
    }

    /// Removes an entry without a trace.
    pub fn forget(&mut self, key: &Key) {
        if let Some(row) = self.rows.remove(key) {
            self.values -= usize::from(row.is_value());
            self.bytes -= row.bytes;
            self.forgettable_bytes -= row.forgettable_bytes();
            let count = self.versions.get_mut(&row.entry.version).expect("each row is counted");
            *count -= 1;
            if *count == 0 {
                self.versions.remove(&row.entry.version);
            }
            self.digest ^= row.hash;
            self.cluster_digest ^= row.cluster_hash();
        }
    }

    /// Removes the sharing markers, for when the server has loaded the data of a primary that shares nothing. The other entries stay, but
    /// no longer come from the primary.
    pub fn detach(&mut self) {
        let markers: Vec<Key> = self.rows.keys().take_while(|key| key.kind == Kind::Sharing).cloned().collect();
        for key in &markers {
            self.forget(key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn user(name: u8) -> Key {
        Key::new(Kind::User, &[name])
    }

    fn set(table: &mut Table, now_ms: i64, reach: Reach, name: u8, value: Option<&[u8]>) -> Result<Record, TooLarge> {
        let record = table.change(now_ms, reach, [(user(name), value.map(Into::into))])?;
        table.apply(record.clone());
        Ok(record)
    }

    fn merge(table: &mut Table, theirs: Record) {
        let record = table.newer(theirs).unwrap();
        table.apply(record);
    }

    #[test]
    fn a_change_wins_against_what_it_replaces_even_with_a_slow_clock() {
        let (mut fast, mut slow) = (Table::default(), Table::default());
        merge(&mut slow, set(&mut fast, 9000, Reach::Cluster, 1, Some(b"on")).unwrap());
        merge(&mut fast, set(&mut slow, 5, Reach::Cluster, 1, None).unwrap());
        assert_eq!(fast.get(&user(1)).unwrap().value, None);
    }

    #[test]
    fn a_deletion_wins_a_tie_and_is_not_undone_by_a_shard_that_missed_it() {
        let (mut one, mut other) = (Table::default(), Table::default());
        set(&mut one, 7, Reach::Cluster, 1, None).unwrap();
        merge(&mut one, set(&mut other, 7, Reach::Cluster, 1, Some(b"on")).unwrap());
        merge(&mut other, one.for_cluster());
        assert_eq!([one, other].map(|table| table.get(&user(1)).unwrap().value.is_none()), [true, true]);
    }

    #[test]
    fn a_group_forgets_what_it_deletes_and_tells_other_shards_nothing() {
        let (mut table, mut other) = (Table::default(), Table::default());
        merge(&mut other, set(&mut table, 1, Reach::Group, 1, Some(b"on")).unwrap());
        assert_eq!((table.cluster_digest(), other.is_empty()), (0, true));
        set(&mut table, 2, Reach::Group, 1, None).unwrap();
        assert_eq!(table, Table::default());
    }

    #[test]
    #[should_panic(expected = "each version is counted")]
    fn an_entry_that_was_removed_behind_the_totals_is_noticed() {
        let mut table = Table::default();
        set(&mut table, 1, Reach::Cluster, 1, Some(b"on")).unwrap();
        table.rows.clear();
        table.check_invariants();
    }

    #[test]
    fn a_full_table_refuses_to_grow_and_can_shrink() {
        let (mut table, half) = (Table::default(), vec![b'x'; TABLE_BYTES_MAX / 2]);
        set(&mut table, 1, Reach::Cluster, 1, Some(&half)).unwrap();
        assert_eq!(set(&mut table, 1, Reach::Cluster, 2, Some(&half)), Err(TooLarge(TABLE_BYTES_MAX)));
        // Another shard has filled it at the same time.
        merge(&mut table, set(&mut Table::default(), 1, Reach::Cluster, 2, Some(&half)).unwrap());
        assert!(set(&mut table, 2, Reach::Cluster, 3, Some(b"on")).is_err());
        set(&mut table, 2, Reach::Cluster, 3, None).unwrap();
        set(&mut table, 2, Reach::Cluster, 1, Some(b"on")).unwrap();
    }

    #[test]
    fn a_whole_record_reports_what_differs() {
        let (mut old, mut new) = (Table::default(), Table::default());
        for (name, before, after) in
            [(1, Some(b"a"), Some(b"a")), (2, Some(b"a"), Some(b"b")), (3, Some(b"a"), None), (4, None, Some(b"a"))]
        {
            set(&mut old, 0, Reach::Group, name, before.map(|value| &value[..])).unwrap();
            set(&mut new, 0, Reach::Group, name, after.map(|value| &value[..])).unwrap();
        }
        assert_eq!(old.apply(new.whole()), [user(2), user(4), user(3)]);
        assert_eq!(old, new);
    }

    proptest! {
        #[test]
        fn shards_end_the_same_whatever_is_lost_repeated_or_late(
            steps in prop::collection::vec((0..3usize, 0..4i64, 0..3u8, prop::option::of(0..3u8), any::<prop::sample::Index>()), 1..40),
        ) {
            let (mut shards, mut sent) = ([Table::default(), Table::default(), Table::default()], Vec::new());
            for (shard, now_ms, name, value, late) in steps {
                sent.push(set(&mut shards[shard], now_ms, Reach::Cluster, name, value.as_ref().map(std::slice::from_ref)).unwrap());
                merge(&mut shards[late.index(3)], late.get(&sent).clone());
            }
            let all = shards.clone().map(|table| table.for_cluster());
            for (first, shard) in shards.iter_mut().enumerate() {
                for record in all.iter().cycle().skip(first).take(3) {
                    merge(shard, record.clone());
                }
            }
            prop_assert!(shards[0] == shards[1] && shards[1] == shards[2]);
            prop_assert_eq!(shards[0].bytes() + MAGIC.len() + "all\n".len(), shards[0].whole().encode().len());
        }
    }
}
