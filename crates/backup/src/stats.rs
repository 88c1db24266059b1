//! `--stats`: what a data file holds, measured on the loaded data.

use base::text::quoted;
use keyspace::Keyspace;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

/// How many of the biggest keys are listed.
const BIGGEST: usize = 10;

/// Prints the keys and memory of each type, and the biggest keys.
pub fn print(keyspace: &Keyspace) {
    let (mut types, mut biggest) = (BTreeMap::<_, (u64, u64, usize)>::new(), BinaryHeap::new());
    for (db, entry) in
        keyspace.iter().enumerate().flat_map(|(number, db)| db.trie().iter().map(move |entry| (number, entry)))
    {
        let (kind, memory) = (entry.value().kind().name(), entry.memory_usage());
        let (keys, expiring, bytes) = types.entry(kind).or_default();
        (*keys, *expiring, *bytes) = (*keys + 1, *expiring + u64::from(entry.expire_at().is_some()), *bytes + memory);
        biggest.push(Reverse((memory, db, entry.key(), kind)));
        if biggest.len() > BIGGEST {
            biggest.pop();
        }
    }
    for (kind, (keys, expiring, bytes)) in types {
        println!("[stats] {kind}: {keys} keys, {expiring} with a TTL, {bytes} bytes of memory");
    }
    for Reverse((memory, db, key, kind)) in biggest.into_sorted_vec() {
        println!("[stats] biggest: {kind} {} in database {db}, {memory} bytes", quoted(key));
    }
}
