//! The data of one shard in memory, and what a restore does to it: choosing keys, moving expiries, and joining shards.

use super::databases::Databases;
use super::error::RestoreError;
use base::glob::glob_matches;
use base::slots::{SLOTS, SlotSet, slot_of};
use client::tool::counted;
use engine::rdb::Loaded;
use engine::scripts::LoadedLibraries;
use keyspace::hash::FIELD_EXPIRY_MAX;
use keyspace::{Db, Entry, EntryRef, Keyspace, ValueRef};
use options::values::MigrationLock;
use shared::{Key, Kind, Table};
use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;

/// The prefix of the keys that mark an unfinished restore (`live/marker.rs`).
pub const MARKER_PREFIX: &str = "rekindle-restore:unfinished:";
/// How many keys [`edit`] scans before it applies its changes.
const PAGE_KEYS: usize = 1024;

pub struct LoadedPart {
    pub keyspace: Keyspace,
    pub extras: Extras,
    /// The slots that this part covers.
    pub slots: SlotSet,
    /// The slots in which the shard had keys, before any were left out.
    pub occupied: SlotSet,
    /// When a server had this data, Unix milliseconds. The expiries are relative to it.
    moment_ms: i64,
}

/// The functions, and the shared users and options, that come with the keys.
#[derive(Clone, Debug, Default)]
pub struct Extras {
    /// The code of each library of functions, by its name.
    libraries: BTreeMap<Vec<u8>, Box<[u8]>>,
    pub shared: Table,
}

/// Visits all entries, a page at a time. `choose` picks what `apply` is to do with the database after that page.
fn edit<T>(db: &mut Db, mut choose: impl FnMut(EntryRef<'_>) -> Option<T>, mut apply: impl FnMut(&mut Db, T)) {
    let (mut cursor, mut chosen) = (0, Vec::new());
    loop {
        cursor = db.scan(cursor, PAGE_KEYS, |entry| chosen.extend(choose(entry)));
        chosen.drain(..).for_each(|change| apply(db, change));
        drop(db.take_trash());
        if cursor == 0 {
            return;
        }
    }
}

fn occupied_slots(keyspace: &Keyspace) -> SlotSet {
    let mut occupied = SlotSet::EMPTY;
    for db in keyspace.iter() {
        let mut cursor = 0;
        while occupied.len() < SLOTS {
            cursor = db.scan(cursor, PAGE_KEYS, |entry| _ = occupied.insert(slot_of(entry.key())));
            if cursor == 0 {
                break;
            }
        }
    }
    occupied
}

/// When the key is gone by itself: at its own expiry, or with the last field of a hash in which all fields expire.
pub fn end_of(entry: EntryRef<'_>) -> Option<i64> {
    let last_field = match entry.value() {
        ValueRef::Hash(hash) if hash.expiry_bound().is_some() && hash.expiries().count() == hash.len() => {
            hash.expiries().map(|(_, at_ms)| at_ms).max()
        }
        ValueRef::Hash(_)
        | ValueRef::None
        | ValueRef::Bytes(_)
        | ValueRef::Chunked(_)
        | ValueRef::Int(_)
        | ValueRef::Score(_)
        | ValueRef::List(_)
        | ValueRef::Set(_)
        | ValueRef::ZSet(_)
        | ValueRef::Stream(_) => None,
    };
    entry.expire_at().into_iter().chain(last_field).min()
}

/// The entry with all its expiries later by `shift_ms`, unless it has none.
fn postponed(entry: EntryRef<'_>, shift_ms: i64) -> Option<Entry> {
    let expiring = if let ValueRef::Hash(hash) = entry.value() { hash.expiry_bound().map(|_| hash) } else { None };
    if entry.expire_at().is_none() && expiring.is_none() {
        return None;
    }
    let mut copy = entry.copied(entry.key(), entry.expire_at().map(|at_ms| at_ms.saturating_add(shift_ms)));
    if let (Some(old), Some(mut new)) = (expiring, copy.hash_mut()) {
        for (field, at_ms) in old.expiries() {
            new.set_expire(field, Some(at_ms.saturating_add(shift_ms).min(FIELD_EXPIRY_MAX)));
        }
    }
    Some(copy)
}

impl LoadedPart {
    /// Takes the keys of these slots that match the pattern. With a pattern it takes no functions.
    pub fn select(data: Loaded, slots: &SlotSet, pattern: Option<&str>, moment_ms: i64) -> Self {
        let Loaded { mut keyspace, functions, mut shared, .. } = data;
        let occupied = occupied_slots(&keyspace);
        // The lock describes the target's data, so the source has no say in it.
        shared.forget(&Key::new(Kind::Option, MigrationLock::OPTION.as_bytes()));
        if slots.len() < SLOTS || pattern.is_some() {
            let is_wanted =
                |key: &[u8]| slots.contains(slot_of(key)) && pattern.is_none_or(|pattern| matches(pattern, key));
            for db in keyspace.iter_mut() {
                edit(
                    db,
                    |entry| (!is_wanted(entry.key())).then(|| entry.key().to_vec()),
                    |db, key| _ = db.remove(&key),
                );
            }
        }
        let texts = if pattern.is_none() { functions.texts() } else { Vec::new() };
        let libraries = texts.into_iter().map(|text| (library_name(&text).to_vec(), text)).collect();
        Self { keyspace, extras: Extras { libraries, shared }, slots: slots.clone(), occupied, moment_ms }
    }

    /// Leaves out the keys of all other databases, and the functions.
    pub fn confine(&mut self, chosen: &Databases) {
        for (_, db) in self.keyspace.iter_mut().enumerate().filter(|(number, _)| !chosen.contains(*number)) {
            edit(db, |entry| Some(entry.key().to_vec()), |db, key| _ = db.remove(&key));
        }
        self.extras.libraries.clear();
    }

    /// Removes the markers of unfinished restores, and returns whether there was one. A restored marker would tie later
    /// restores to the marker's moment.
    pub fn remove_markers(&mut self) -> bool {
        let db = self.keyspace.db_mut(0);
        let (keys, is_marker) = (db.len(), |key: &[u8]| key.starts_with(MARKER_PREFIX.as_bytes()));
        edit(db, |entry| is_marker(entry.key()).then(|| entry.key().to_vec()), |db, key| _ = db.remove(&key));
        db.len() < keys
    }

    pub fn keys(&self) -> u64 {
        self.keyspace.iter().map(|db| db.len() as u64).sum()
    }

    /// Each database with its number of keys.
    pub fn counts(&self) -> impl Iterator<Item = (usize, u64)> {
        self.keyspace.iter().map(|db| db.len() as u64).enumerate()
    }

    /// Whether a key or a field may have an expiry.
    fn has_expiries(&self) -> bool {
        self.keyspace.iter().any(|db| db.expires_len() > 0) || self.keyspace.has_expiring_fields()
    }

    /// Whether this key was there at the part's moment, and has expired by `now_ms`.
    pub fn has_expired_since(&self, entry: EntryRef<'_>, now_ms: i64) -> bool {
        end_of(entry).is_some_and(|at_ms| self.moment_ms < at_ms && at_ms <= now_ms)
    }

    /// How many keys [`LoadedPart::has_expired_since`] holds for.
    pub fn expired_since(&self, now_ms: i64) -> u64 {
        let mut count = 0;
        if self.has_expiries() {
            for db in self.keyspace.iter() {
                db.scan(0, usize::MAX, |entry| count += u64::from(self.has_expired_since(entry, now_ms)));
            }
        }
        count
    }

    /// Postpones all expiries, so that each key and field has the same time to live at `now_ms` as at the part's
    /// moment.
    pub fn resume_expiries(&mut self, now_ms: i64) {
        let shift_ms = now_ms.saturating_sub(self.moment_ms);
        if shift_ms > 0 && self.has_expiries() {
            for db in self.keyspace.iter_mut() {
                edit(db, |entry| postponed(entry, shift_ms), |db, entry| _ = db.insert(entry));
            }
            self.moment_ms = now_ms;
        }
    }

    /// Adds a later shard, whose keys win.
    pub fn join(&mut self, later: Self) -> Result<(), RestoreError> {
        self.extras.join(&later.extras)?;
        self.slots.extend(later.slots.iter());
        let snapshot = later.keyspace.snapshot();
        // The snapshot frees each entry that it has passed, once it is the only holder.
        drop(later.keyspace);
        let mut entries = snapshot.into_entries();
        while let Some(header) = entries.next_db() {
            let db = self.keyspace.db_mut(header.number);
            while let Some(entry) = entries.next_entry() {
                db.insert(entry.to_entry());
            }
        }
        Ok(())
    }
}

/// Whether `SCAN` with this pattern would give the key. For `SCAN` a lone star matches the empty key too.
fn matches(pattern: &str, key: &[u8]) -> bool {
    pattern == "*" || glob_matches(pattern.as_bytes(), key, false)
}

/// The name in a library's first line, `#!lua name=NAME`. A server has loaded the library, so it has one.
fn library_name(text: &[u8]) -> &[u8] {
    let mut words = text.split(|byte| *byte == b'\n').next().unwrap_or_default().split(u8::is_ascii_whitespace);
    let named = words.find(|word| word.get(..5).is_some_and(|start| start.eq_ignore_ascii_case(b"name=")));
    named.map_or(text, |word| &word[5..])
}

impl Extras {
    /// Adds the extras of a later shard. Without `replicate-functions`, the shards of a cluster may have different
    /// libraries.
    pub fn join(&mut self, later: &Self) -> Result<(), RestoreError> {
        self.libraries.extend(later.libraries.clone());
        if self.shared.is_empty() {
            self.shared = later.shared.clone();
        } else {
            let newer = self.shared.newer(later.shared.for_cluster()).map_err(|_| RestoreError::TooMuchShared)?;
            self.shared.apply(newer);
        }
        Ok(())
    }

    pub fn libraries(&self) -> Vec<Box<[u8]>> {
        self.libraries.values().cloned().collect()
    }

    /// Compiles the libraries together, as the server will that gets them.
    pub fn compile(&self) -> Result<LoadedLibraries, RestoreError> {
        let mut compiled = LoadedLibraries::default();
        for text in self.libraries.values() {
            compiled.add(text, &AtomicBool::new(false)).map_err(|error| RestoreError::Functions(error.to_string()))?;
        }
        Ok(compiled)
    }

    /// The names and values of the shared users, or options, that are not deleted.
    pub fn shared_values<'a>(&'a self, kind: &'a Kind) -> impl Iterator<Item = (&'a [u8], &'a [u8])> {
        let of_kind = self.shared.iter().filter(move |entry| entry.key.kind == *kind);
        of_kind.filter_map(|entry| Some((&*entry.key.name, entry.value.as_deref()?)))
    }

    /// How many shared users and options there are, in words, unless there are none.
    pub fn shared_in_words(&self) -> Option<String> {
        let [users, options] = [Kind::User, Kind::Option].map(|kind| self.shared_values(&kind).count() as u64);
        let words = || format!("{} and {}", counted(users, "shared user"), counted(options, "shared option"));
        (users + options > 0).then(words)
    }
}

/// Tells the operator of keys that a restore cannot bring back as they are.
pub fn report_expired(count: u64) {
    if count > 0 {
        let have = if count == 1 { "has" } else { "have" };
        println!(
            "{} {have} expired since that moment. --resume-ttl brings keys back with the time to live that they had then.",
            counted(count, "key")
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use engine::engine::replay::Replayer;
    use keyspace::{Hash, Limits, Value};

    const MOMENT_MS: i64 = 10_000;

    fn part(entries: impl IntoIterator<Item = Entry>, slots: &SlotSet, pattern: Option<&str>) -> LoadedPart {
        let mut data = Replayer::new(&options::Config::default(), 0).finish();
        entries.into_iter().for_each(|entry| _ = data.keyspace.db_mut(3).insert(entry));
        LoadedPart::select(data, slots, pattern, MOMENT_MS)
    }

    fn all_slots() -> SlotSet {
        (0..16384).collect()
    }

    fn hash(key: &str, expiries: &[Option<i64>]) -> Entry {
        let mut entry = Entry::new_value(key.as_bytes(), Value::Hash(Hash::new()), None);
        let mut hash = entry.hash_mut().unwrap();
        for (field, at_ms) in expiries.iter().enumerate() {
            hash.insert(field.to_string().as_bytes(), b"v", &Limits::default());
            hash.set_expire(field.to_string().as_bytes(), *at_ms);
        }
        entry
    }

    #[test]
    fn only_the_matching_keys_of_its_slots_stay() {
        let keys = || (0..5000).flat_map(|n| ["{a}:", "{b}:"].map(|tag| format!("{tag}{n}")));
        let entries = || keys().map(|key| Entry::new_int(key.as_bytes(), 1, None));
        let only_a: SlotSet = [slot_of(b"a")].into_iter().collect();
        assert_eq!(part(entries(), &only_a, None).keys(), 5000);
        assert_eq!(part(entries(), &only_a, Some("*:??")).keys(), 90);
        assert_eq!(part(entries(), &all_slots(), Some("*:??")).keys(), 180);
        assert_eq!(part([Entry::new_int(b"", 1, None)], &all_slots(), Some("*")).keys(), 1);
    }

    #[test]
    fn each_expiry_moves_once_and_what_had_expired_stays_so() {
        let strings = (0..5000).map(|n| Entry::new_int(n.to_string().as_bytes(), 1, Some(MOMENT_MS + n)));
        let hashes = [hash("all", &[Some(10_100), Some(10_200)]), hash("some", &[Some(10_100), None])];
        let mut part = part(strings.chain(hashes).chain([Entry::new_int(b"lasting", 1, None)]), &all_slots(), None);
        assert_eq!([10_150, 10_200, 50_000].map(|now_ms| part.expired_since(now_ms)), [150, 201, 5000]);

        part.resume_expiries(50_000);
        let db = part.keyspace.db(3);
        for n in 0..5000 {
            assert_eq!(db.get(n.to_string().as_bytes()).unwrap().expire_at(), Some(50_000 + n));
        }
        let ValueRef::Hash(some) = db.get(b"some").unwrap().value() else { panic!("it is a hash") };
        assert_eq!((some.expire_at(b"0"), some.expire_at(b"1")), (Some(50_100), None));
        assert_eq!((end_of(db.get(b"all").unwrap()), end_of(db.get(b"lasting").unwrap())), (Some(50_200), None));
        assert_eq!(part.expired_since(50_000), 0);
    }

    #[test]
    fn the_later_shard_wins() {
        let shard =
            |keys: [&str; 2], n| part(keys.map(|key| Entry::new_int(key.as_bytes(), n, None)), &all_slots(), None);
        let mut joined = shard(["first", "moving"], 1);
        joined.join(shard(["moving", "second"], 2)).unwrap();
        let values = ["first", "moving", "second"].map(|key| joined.keyspace.db(3).get(key.as_bytes()).unwrap().int());
        assert_eq!((joined.keys(), values), (3, [Some(1), Some(2), Some(2)]));
    }

    #[test]
    fn a_library_is_named_by_its_first_line() {
        assert_eq!(library_name(b"#!lua NAME=mine \r\nlocal name=other"), b"mine");
    }
}
