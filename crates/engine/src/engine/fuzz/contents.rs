//! What databases hold, in a form that depends neither on encodings nor on the order of tables: to be compared.

use crate::engine::Engine;
use crate::rdb::{LoadOptions, SaveOptions, load, write_snapshot};
use crate::store::types::{DataType, describe, with_type};
use base::kind::KeyKind;
use keyspace::{EntryRef, Keyspace, Snapshot};
use options::Config;
use std::collections::BTreeMap;

/// A value: its type, and the words of each line of its description.
pub(super) type Content = (KeyKind, Vec<Vec<Vec<u8>>>);

/// All keys, by their databases, with their expiries.
pub(super) type Contents = BTreeMap<(usize, Vec<u8>), (Option<i64>, Content)>;

fn content(entry: EntryRef<'_>) -> Content {
    with_type!(entry, value => value.verify());
    let mut lines: Vec<Vec<_>> = Vec::new();
    let is_ordered = describe(entry, |words| lines.push(words.iter().map(|word| word.to_vec()).collect()));
    if !is_ordered {
        lines.sort();
    }
    (entry.value().kind(), lines)
}

/// What these databases hold. Each value is walked in every direction that it has.
pub(super) fn contents(keyspace: &Keyspace) -> Contents {
    let mut contents = Contents::new();
    let mut entries = keyspace.snapshot().into_entries();
    while let Some(db) = entries.next_db() {
        let (number, keys, expires) = (db.number, db.keys, db.expires);
        let (mut seen, mut with_expiry) = (0, 0);
        while let Some(entry) = entries.next_entry() {
            seen += 1;
            with_expiry += usize::from(entry.expire_at().is_some());
            contents.insert((number, entry.key().to_vec()), (entry.expire_at(), content(entry)));
        }
        assert_eq!((seen, with_expiry), (keys, expires), "a database counts its keys");
    }
    contents
}

/// Writes a snapshot as a file and loads that, with its expired keys.
pub(super) fn reloaded(snapshot: Snapshot, options: &SaveOptions, config: &Config, now_ms: i64) -> Keyspace {
    let mut file = Vec::new();
    write_snapshot(snapshot, &mut file, options).expect("a vector takes everything");
    let mut options = LoadOptions::from_config(config, now_ms);
    options.keep_expired = true;
    let (loaded, rest, read_ahead) = load(&file[..], &options).expect("what was saved can be loaded");
    assert!(rest.is_empty() && read_ahead.is_empty(), "a file ends where its data does");
    loaded.keyspace
}

/// Saves databases and loads them again: the same must come out. Returns what they hold.
pub(super) fn survives_a_save(engine: &Engine) -> Contents {
    let keyspace = &engine.core.store.keyspace;
    let before = contents(keyspace);
    for compress in [false, true] {
        let mut options = engine.save_options(0, None);
        options.compress = compress;
        let loaded = reloaded(keyspace.snapshot(), &options, &engine.core.config, engine.core.store.now_ms);
        assert!(contents(&loaded) == before, "what was saved is what is loaded");
    }
    before
}
