//! Lists, sets and sorted sets that move in and out of their entries, against a plain model, with all that copies an entry in between.

use super::Random;
use crate::defrag::{Moves, Pass};
use crate::entry::EntryRef;
use crate::{Db, Keyspace, Limits, List, Set, Value, ValueMut, ValueRef, ZSet};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

#[derive(Clone, Debug, PartialEq)]
enum Elements {
    List(VecDeque<Vec<u8>>),
    Set(BTreeSet<Vec<u8>>),
    ZSet(BTreeMap<Vec<u8>, f64>),
}

#[derive(Clone, Debug, PartialEq)]
struct Held {
    elements: Elements,
    expire: Option<i64>,
}

type Model = BTreeMap<Vec<u8>, Held>;

/// Every key has this access clock, which must survive each move of its entry.
const ACCESS: u32 = 0xab_cdef;

fn read(entry: EntryRef<'_>) -> (Vec<u8>, Held) {
    let elements = match entry.value() {
        ValueRef::List(list) => Elements::List(list.iter().map(|element| element.to_vec()).collect()),
        ValueRef::Set(set) => Elements::Set(set.iter().map(|member| member.to_vec()).collect()),
        ValueRef::ZSet(zset) => Elements::ZSet(zset.iter().map(|(member, score)| (member.to_vec(), score)).collect()),
        other => panic!("{other:?} was not written"),
    };
    assert_eq!(entry.access(), ACCESS);
    (entry.key().to_vec(), Held { elements, expire: entry.expire_at() })
}

/// What a run is made of.
struct Setting {
    limits: Limits,
    keys: u64,
    /// The length of the longest element.
    longest: u64,
}

fn change(value: ValueMut<'_>, elements: &mut Elements, random: &mut Random, setting: &Setting, is_growing: bool) {
    let (limits, number) = (&setting.limits, random.below(60));
    let element = match random.below(8) {
        0 => format!("m{number:0width$}", width = (number * setting.longest / 60) as usize),
        _ => ((number as i64 - 30) << (number % 3 * 20)).to_string(),
    }
    .into_bytes();
    let (adds, is_front) = (random.below(4) < if is_growing { 3 } else { 1 }, random.below(2) == 0);
    match (value, elements) {
        (ValueMut::List(list), Elements::List(model)) => match (adds, is_front) {
            (true, true) => {
                list.push_front(&element, limits);
                model.push_front(element);
            }
            (true, false) => {
                list.push_back(&element, limits);
                model.push_back(element);
            }
            (false, true) => assert_eq!(list.pop_front(limits, |first| first.to_vec()), model.pop_front()),
            (false, false) => assert_eq!(list.pop_back(limits, |last| last.to_vec()), model.pop_back()),
        },
        (ValueMut::Set(set), Elements::Set(model)) if random.below(100) == 0 => {
            assert_eq!(set.replace(Set::new()).len(), std::mem::take(model).len());
        }
        (ValueMut::Set(set), Elements::Set(model)) if adds => {
            assert_eq!(set.insert(&element, limits), model.insert(element));
        }
        (ValueMut::Set(set), Elements::Set(model)) => {
            assert_eq!(set.remove(&element), model.remove(&element));
            set.pack_ints(limits);
        }
        (ValueMut::ZSet(zset), Elements::ZSet(model)) if adds => {
            let score = random.below(40) as f64 / 4.0;
            zset.insert(&element, score, limits);
            model.insert(element, score);
        }
        (ValueMut::ZSet(zset), Elements::ZSet(model)) => {
            assert_eq!(zset.remove(&element), model.remove(&element));
            zset.pack(limits);
        }
        (value, elements) => panic!("{value:?} is not of the type of {elements:?}"),
    }
}

fn write(db: &mut Db, model: &mut Model, random: &mut Random, setting: &Setting, is_growing: bool) {
    let (key, other) = (random.key(setting.keys), random.key(setting.keys));
    let Some(held) = model.get_mut(&key) else {
        let (value, elements) = match random.below(3) {
            0 => (Value::List(List::for_key(&other)), Elements::List(VecDeque::new())),
            1 => (Value::Set(Set::for_key(&other)), Elements::Set(BTreeSet::new())),
            _ => (Value::ZSet(ZSet::for_key(&other)), Elements::ZSet(BTreeMap::new())),
        };
        let expire = random.expire();
        db.insert_value(&key, value, expire).set_access(ACCESS);
        model.insert(key, Held { elements, expire });
        return;
    };
    match random.below(20) {
        0 | 1 => {
            held.expire = random.expire();
            assert!(db.set_expire(&key, held.expire));
        }
        2 => {
            let held = model.remove(&key).unwrap();
            assert!(db.rename(&key, &other));
            model.insert(other, held);
        }
        3 => {
            let held = held.clone();
            db.insert(db.copy_of(&key, &other).unwrap());
            model.insert(other, held);
        }
        _ => {
            let entry = db.get_mut(&key).unwrap();
            for _ in 0..random.below(40) {
                change(entry.value_mut().unwrap(), &mut held.elements, random, setting, is_growing);
            }
        }
    }
}

/// Returns the most bytes that a key with a packed value has taken.
fn run(seed: u64, setting: &Setting) -> usize {
    let (mut keyspace, mut model, mut random) = (Keyspace::new(1), Model::new(), Random(seed));
    let (mut snapshot, mut most) = (None, 0);
    for round in 0..80 {
        let db = keyspace.db_mut(0);
        for _ in 0..setting.keys {
            write(db, &mut model, &mut random, setting, round % 40 < 25);
            db.prefetch(&[db.hash(&random.key(setting.keys))], &());
        }
        drop(db.take_trash());
        assert!(db.trie().iter().map(read).collect::<Model>() == model, "seed {seed}, round {round}");
        let packed = db.trie().iter().filter(|entry| entry.value().usage(1, false).total() == 0);
        most = packed.map(EntryRef::memory_usage).fold(most, usize::max);
        match snapshot.take() {
            None if random.below(2) == 0 => snapshot = Some((db.snapshot(), model.clone())),
            None => {}
            Some((trie, then)) => assert!(trie.iter().map(read).collect::<Model>() == then, "seed {seed}"),
        }
        if random.below(3) == 0 {
            assert!(Pass::default().advance(&mut keyspace, &mut Moves::default(), || true));
        }
    }
    most
}

#[test]
fn containers_keep_to_the_model_in_every_form() {
    let low = Limits {
        list_max_listpack_size: 24,
        set_max_intset_entries: 20,
        set_max_listpack_entries: 30,
        zset_max_listpack_entries: 30,
        ..Limits::default()
    };
    run(1, &Setting { limits: low, keys: 30, longest: 70 });
    run(2, &Setting { limits: Limits::default(), keys: 30, longest: 40 });
}

#[test]
fn a_packed_container_can_be_longer_than_the_small_header_tells() {
    let limits = Limits {
        list_max_listpack_size: -5,
        set_max_listpack_value: usize::MAX,
        zset_max_listpack_value: usize::MAX,
        ..Limits::default()
    };
    assert!(run(3, &Setting { limits, keys: 14, longest: 20_000 }) > 2 * usize::from(u16::MAX));
}
