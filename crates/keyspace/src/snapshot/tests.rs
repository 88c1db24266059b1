//! Snapshots of several databases.

use super::*;
use crate::Entry;
use crate::db::Expiry;
use crate::list::ChunkRef;
use crate::stream::{NewEntry, Stream, StreamId};
use crate::{Element, Elements, Limits, List, Set, Value, ValueMut, ZSet};
use base::listpack::Elem;

#[test]
fn a_snapshot_gives_each_database_with_its_counts() {
    let mut keyspace = Keyspace::new(4);
    for number in 0..500 {
        let key = format!("key:{number}");
        keyspace.db_mut(1).set(key.as_bytes(), b"one", Expiry::Clear);
        keyspace.db_mut(3).set(key.as_bytes(), b"three", if number < 5 { Expiry::At(9) } else { Expiry::Clear });
    }
    let snapshot = keyspace.snapshot();
    assert_eq!((snapshot.len(), keyspace.snapshots_alive()), (1000, 1));
    keyspace.swap(1, 2);
    keyspace.db_mut(3).clear();
    let mut entries = snapshot.into_entries();
    assert!(entries.next_entry().is_none());
    assert_eq!(entries.next_db(), Some(DbHeader { number: 1, keys: 500, expires: 0 }));
    let mut count = 0;
    while let Some(entry) = entries.next_entry() {
        assert!(entry.expire_at().is_none());
        count += 1;
    }
    assert_eq!(count, 500);
    assert_eq!(entries.next_db(), Some(DbHeader { number: 3, keys: 500, expires: 5 }));
    // The rest may be left unread.
    assert!(entries.next_entry().is_some());
    assert_eq!(entries.next_db(), None);
    assert_eq!(keyspace.snapshots_alive(), 1);
    drop(entries);
    assert_eq!(keyspace.snapshots_alive(), 0);
    assert_eq!((keyspace.db(2).len(), keyspace.db(3).len()), (500, 0));
}

#[test]
fn replacing_everything_makes_the_old_data_trash() {
    let mut keyspace = Keyspace::new(2);
    keyspace.db_mut(0).set(b"old", b"1", Expiry::Clear);
    let mut loaded = Keyspace::new(2);
    loaded.db_mut(1).set(b"new", b"2", Expiry::Clear);
    keyspace.replace(loaded);
    assert_eq!(keyspace.take_trash().keys(), 1);
    assert!(keyspace.db(0).is_empty() && keyspace.db(1).get(b"new").is_some());
}

#[test]
fn a_copy_and_its_origin_go_their_own_ways() {
    let mut keyspace = Keyspace::new(2);
    for number in 0..1000 {
        keyspace.db_mut(0).set(format!("key:{number}").as_bytes(), b"first", Expiry::At(9));
    }
    let mut copy = keyspace.copy();
    for number in 0..500 {
        let key = format!("key:{number}");
        keyspace.db_mut(0).remove(key.as_bytes());
        copy.db_mut(0).set(key.as_bytes(), b"second", Expiry::Clear);
        copy.db_mut(1).set(key.as_bytes(), b"third", Expiry::Clear);
    }
    let counts = |keyspace: &Keyspace| [0, 1].map(|n| (keyspace.db(n).len(), keyspace.db(n).expires_len()));
    assert_eq!(counts(&keyspace), [(500, 500), (0, 0)]);
    assert_eq!(counts(&copy), [(1000, 500), (500, 0)]);
    keyspace.discard(copy);
    assert_eq!(keyspace.take_trash().len(), 2);
    assert_eq!(counts(&keyspace), [(500, 500), (0, 0)]);
}

#[test]
fn trash_is_found_in_whichever_databases_it_is() {
    let with_keys = || {
        let mut keyspace = Keyspace::new(9);
        for number in 0..9 {
            keyspace.db_mut(number).set(b"key", b"value", Expiry::Clear);
        }
        assert!(keyspace.take_trash().is_empty() && !keyspace.has_trash());
        keyspace
    };
    type Way = fn(&mut Keyspace);
    let ways: [(usize, Way); 5] = [
        (1, |keyspace| _ = keyspace.db_mut(4).flush()),
        (3, |keyspace| [5, 2, 8].iter().for_each(|number| _ = keyspace.db_mut(*number).flush())),
        (1, |keyspace| {
            keyspace.db_mut(3).flush();
            keyspace.swap(3, 7);
        }),
        (9, |keyspace| keyspace.iter_mut().for_each(|db| _ = db.flush())),
        (10, |keyspace| {
            let mut other = Keyspace::new(9);
            other.db_mut(6).set(b"key", b"value", Expiry::Clear);
            other.db_mut(6).flush();
            keyspace.replace(other);
        }),
    ];
    for (count, way) in ways {
        let mut keyspace = with_keys();
        way(&mut keyspace);
        assert!(keyspace.has_trash());
        assert_eq!(keyspace.take_trash().len(), count);
        assert!(!keyspace.has_trash() && keyspace.iter().all(|db| !db.has_trash()));
    }
}

/// A database of four values of so many elements each, and of small keys beside them.
fn with_big_values(elements: u32) -> Keyspace {
    let limits = &Limits::default();
    let (mut list, mut set, mut zset) = (List::new(), Set::new(), ZSet::new());
    let mut keyspace = Keyspace::new(1);
    let db = keyspace.db_mut(0);
    let (mut fields, mut stream) = (Elements::default(), Stream::new());
    for number in 0..elements {
        let text = format!("element {number}");
        list.push_back(text.as_bytes(), limits);
        set.insert(text.as_bytes(), limits);
        zset.insert(text.as_bytes(), f64::from(number), limits);
        let entry = NewEntry::new([(text.as_bytes(), &b"value"[..])].into_iter()).unwrap();
        stream.push(StreamId { ms: 1, seq: number.into() }, &entry, limits);
        fields.add_field(text.as_bytes(), b"value", None);
    }
    db.insert(Entry::new_value(b"list", Value::List(list), None));
    db.insert(Entry::new_value(b"set", Value::Set(set), None));
    db.insert(Entry::new_value(b"stream", Value::Stream(stream), None));
    db.insert(Entry::new_value(b"zset", Value::ZSet(zset), None));
    db.insert(Entry::new_value(b"hash", Value::Hash(fields.into_hash(limits).unwrap()), None));
    for number in 0..40 {
        db.set(format!("key:{number}").as_bytes(), b"value", Expiry::Clear);
    }
    keyspace
}

#[test]
fn the_elements_of_big_values_show_their_moment_while_they_are_given_back() {
    let limits = &Limits::default();
    let mut keyspace = with_big_values(20_000);
    let mut entries = keyspace.snapshot().into_entries();
    entries.next_db();
    let (mut keys, mut written) = (Vec::new(), 0);
    while let Some(entry) = entries.next_entry() {
        keys.push(entry.key().to_vec());
        let Some(mut elements) = entries.take_elements() else { continue };
        let (mut seen, mut scores) = (Vec::new(), Vec::new());
        while let Some(element) = elements.next() {
            match element {
                Element::Chunk(ChunkRef::Packed(chunk)) => {
                    seen.extend(chunk.iter().map(|item| item.as_bytes(&mut [0; 20]).to_vec()));
                }
                Element::Chunk(ChunkRef::Plain(_)) => panic!("no element is long"),
                Element::Member(member) => seen.push(member.to_vec()),
                Element::Field(field, value, _) => {
                    assert_eq!(value, Elem::Bytes(b"value"));
                    seen.push(field.to_vec());
                }
                Element::StreamNode(node) => {
                    seen.extend(node.entries().flat_map(|entry| entry.fields()).map(|(name, _)| name.to_vec()))
                }
                Element::StreamEnd(counters, ..) => assert_eq!(counters.len, seen.len()),
                Element::Scored(member, score) => {
                    scores.push(score);
                    seen.push(member.to_vec());
                }
            }
            // Somebody writes meanwhile, everywhere.
            written = (written + 7919) % 20_000;
            let text = format!("element {written}");
            let db = keyspace.db_mut(0);
            match db.get_mut(keys.last().unwrap()).unwrap().value_mut().unwrap() {
                ValueMut::List(list) => _ = list.set(written % list.len(), b"other", limits),
                ValueMut::Set(set) => _ = set.remove(text.as_bytes()),
                ValueMut::Hash(mut hash) => _ = hash.insert(text.as_bytes(), b"other", limits),
                ValueMut::Stream(stream) => _ = stream.delete(StreamId { ms: 1, seq: written as u64 }),
                ValueMut::ZSet(zset) => _ = zset.insert(text.as_bytes(), -1.0, limits),
            }
        }
        assert!(scores.is_sorted_by(|higher, lower| higher > lower));
        if keys.last().unwrap() != b"list" {
            seen.sort_by_key(|text| text.iter().skip(8).fold(0, |number, digit| number * 10 + u32::from(digit - b'0')));
        }
        if !scores.is_empty() {
            assert_eq!(scores.len(), 20_000);
        }
        let expected: Vec<Vec<u8>> = (0..20_000).map(|number| format!("element {number}").into_bytes()).collect();
        assert!(seen == expected, "{} elements of {:?}", seen.len(), keys.last());
    }
    keys.sort();
    keys.dedup();
    assert_eq!(keys.len(), 45, "what lies beside a big value comes, too");
}
