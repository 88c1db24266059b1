//! Thousands of keys on both sides of the size that a leaf packs, against a plain model, with everything that walks leaves in between.

use crate::defrag::{Moves, Pass};
use crate::entry::EntryRef;
use crate::{Db, Expiry, Keyspace, Order};
use std::collections::{BTreeMap, BTreeSet};

mod containers;

#[derive(Clone, Debug, PartialEq, Eq)]
struct Held {
    text: Vec<u8>,
    expire: Option<i64>,
    access: u32,
}

type Model = BTreeMap<Vec<u8>, Held>;

fn read(entry: EntryRef<'_>) -> (Vec<u8>, Held) {
    let text = entry.string(&mut [0; 20]).unwrap().to_flat().to_vec();
    (entry.key().to_vec(), Held { text, expire: entry.expire_at(), access: entry.access() })
}

struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0.wrapping_mul(0x2545_f491_4f6c_dd1d)
    }

    fn below(&mut self, end: u64) -> u64 {
        (self.next() >> 11) % end
    }

    /// From 0 to 300 bytes; most are short.
    fn key(&mut self, keys: u64) -> Vec<u8> {
        match self.below(keys) as usize {
            0 => Vec::new(),
            n => format!("{n:0width$}", width = [0, 12, 12, 12, 30, 55, 300][n % 7]).into_bytes(),
        }
    }

    fn int(&mut self) -> i64 {
        self.next() as i64 >> self.below(64)
    }

    fn text(&mut self) -> Vec<u8> {
        match self.below(3) {
            0 => self.int().to_string().into_bytes(),
            1 => vec![self.next() as u8; self.below(9) as usize],
            _ => vec![self.next() as u8; self.below(70) as usize],
        }
    }

    fn expire(&mut self) -> Option<i64> {
        match self.below(8) {
            0 => Some((1 << 48) - 2 + self.below(4) as i64),
            1 => Some(self.int()),
            2 | 3 => Some(self.below(1000) as i64),
            _ => None,
        }
    }
}

fn write(db: &mut Db, model: &mut Model, random: &mut Random, keys: u64, is_growing: bool) {
    let key = random.key(keys);
    match random.below(if is_growing { 10 } else { 30 }) {
        0..4 => {
            let (text, old) = (random.text(), model.get(&key));
            let (how, expire) = match random.below(4) {
                0 => (Expiry::Keep, old.and_then(|held| held.expire)),
                _ => random.expire().map_or((Expiry::Clear, None), |at| (Expiry::At(at), Some(at))),
            };
            let held = Held { text, expire, access: old.map_or(0, |held| held.access) };
            assert_eq!(read(db.set(&key, &held.text, how).get()), (key.clone(), held.clone()));
            model.insert(key, held);
        }
        4 => {
            let expire = random.expire();
            assert_eq!(db.set_expire(&key, expire), model.get_mut(&key).map(|held| held.expire = expire).is_some());
        }
        5 => {
            let number = random.int();
            let there = model.get_mut(&key).map(|held| held.text = number.to_string().into_bytes());
            assert_eq!(db.get_mut_hashed(db.hash(&key), &key).map(|mut entry| entry.set_int(number)), there);
        }
        6 => {
            let there = model.get_mut(&key).map(|held| held.text.push(b'+'));
            assert_eq!(db.get_mut(&key).map(|entry| _ = entry.append(b"+")), there);
        }
        7 => {
            let access = random.below(1 << 24) as u32;
            let there = model.get_mut(&key).map(|held| held.access = access);
            assert_eq!(db.get(&key).map(|entry| entry.set_access(access)), there);
        }
        8 => {
            let (to, held) = (random.key(keys), model.remove(&key));
            assert_eq!(db.rename(&key, &to), held.is_some());
            model.extend(held.map(|held| (to, held)));
        }
        9..20 => assert_eq!(db.remove(&key).map(|entry| read(entry.view())), model.remove_entry(&key)),
        _ => assert_eq!(db.delete(&key), model.remove(&key).is_some()),
    }
}

/// A snapshot shares the clocks with the live keys, so only the rest is of its moment.
fn without_clocks(model: Model) -> Model {
    model.into_iter().map(|(key, held)| (key, Held { access: 0, ..held })).collect()
}

fn run(seed: u64, order: Order, keys: u64) {
    let (mut keyspace, mut model, mut random) = (Keyspace::with_order(1, order), Model::new(), Random(seed));
    let (mut reader, mut cursor, mut unscanned) = (None::<std::thread::JoinHandle<()>>, 0, BTreeSet::new());
    for round in 0..120 {
        let db = keyspace.db_mut(0);
        for _ in 0..keys / 10 {
            write(db, &mut model, &mut random, keys, round % 60 < 40);
            db.prefetch(&[db.hash(&random.key(keys))], &());
        }
        match random.below(4) {
            0 => {
                reader.take().into_iter().for_each(|reader| reader.join().unwrap());
                let (mut drain, then) = (db.snapshot().into_drain(), without_clocks(model.clone()));
                reader = Some(std::thread::spawn(move || {
                    let mut seen = Model::new();
                    while let Some(entry) = drain.next() {
                        seen.extend([read(entry)]);
                        if seen.len().is_multiple_of(100) {
                            drain.let_go();
                        }
                    }
                    assert!(without_clocks(seen) == then, "seed {seed}: the snapshot differs from its moment");
                }));
            }
            1 => {
                let now = random.below(300) as i64;
                let (due, rest): (Model, Model) =
                    model.into_iter().partition(|(_, held)| held.expire.is_some_and(|at| at <= now));
                model = rest;
                let mut gone = Model::new();
                db.expire_due(now, usize::MAX, |entry| gone.extend([read(entry.view())]));
                assert_eq!(gone, due, "seed {seed}");
            }
            2 => {
                let (mut victims, is_volatile) = (Model::new(), random.below(2) == 0);
                db.sample_for_eviction(20, is_volatile, || random.next(), |entry| victims.extend([read(entry)]));
                for (key, held) in victims {
                    assert!(db.delete(&key) && (held.expire.is_some() || !is_volatile));
                    assert_eq!(model.remove(&key), Some(held));
                }
            }
            _ => {
                let mut moves = Moves::default();
                assert!(Pass::default().advance(&mut keyspace, &mut moves, || true));
                assert!(reader.is_some() || moves.keys == model.len() as u64, "seed {seed}: {moves:?}");
            }
        }
        let db = keyspace.db(0);
        assert!(db.trie().iter().map(read).collect::<Model>() == model, "seed {seed}, round {round}");
        assert_eq!(db.expires_len(), model.values().filter(|held| held.expire.is_some()).count());
        assert!(model.values().filter_map(|held| held.expire).all(|at| db.trie().expiry_bound() <= at));
        if cursor == 0 {
            unscanned = model.keys().cloned().collect();
        }
        unscanned.retain(|key| model.contains_key(key));
        cursor = db.scan(cursor, 1 + keys as usize / 20, |entry| _ = unscanned.remove(entry.key()));
        assert!(cursor != 0 || unscanned.is_empty(), "seed {seed}: a scan missed {unscanned:?}");
    }
    reader.into_iter().for_each(|reader| reader.join().unwrap());
}

#[test]
fn packed_and_boxed_keys_keep_to_the_model() {
    for (seed, keys) in [(1, 40), (2, 300), (3, 3000)] {
        run(seed, Order::Plain, keys);
        run(seed + 100, Order::BySlot, keys);
    }
}
