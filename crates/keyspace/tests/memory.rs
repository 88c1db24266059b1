//! The memory counters of several threads. A binary of its own, as only here jemalloc is the allocator.

use keyspace::memory::{Declared, Meter, register_snapshot_reader, register_thread, used_memory};
use keyspace::stream::{Delivery, NewEntry, Precision, Progress, Stream, StreamId, Threshold};
use keyspace::{Expiry, Hash, Keyspace, Limits, List, Set, Value, ValueMut, ZSet};
use std::sync::Mutex;

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// The counters are those of the process: one test at a time.
static ALONE: Mutex<()> = Mutex::new(());

/// Room for the small things that the test itself allocates.
const NOISE: usize = 64 << 10;

fn near(got: usize, want: usize) -> bool {
    got.abs_diff(want) < NOISE
}

#[test]
fn own_others_and_ended_threads_are_counted() {
    const BIG: usize = 8 << 20;
    let _alone = ALONE.lock();
    let meter = Meter::new();
    let start = meter.used();
    let own = vec![1u8; BIG];
    assert!(near(meter.used(), start + BIG), "own memory counts at once");
    let second = Meter::new();
    assert!(near(second.used(), start + BIG), "a thread that is registered twice is counted once");
    meter.refresh();
    assert!(near(meter.used(), start + BIG));
    drop((own, second));
    assert!(near(meter.used(), start));

    let (to_thread, orders) = std::sync::mpsc::channel::<()>();
    let (from_thread, reports) = std::sync::mpsc::channel::<Vec<u8>>();
    let thread = std::thread::spawn(move || {
        let _registered = register_thread();
        from_thread.send(vec![2u8; BIG]).unwrap();
        orders.recv().unwrap();
    });
    let gift = reports.recv().unwrap();
    assert!(near(meter.used(), start), "others count after a refresh only");
    meter.refresh();
    assert!(near(meter.used(), start + BIG));
    to_thread.send(()).unwrap();
    thread.join().unwrap();
    meter.refresh();
    assert!(near(meter.used(), start + BIG), "what an ended thread allocated is still there");
    assert!(used_memory().abs_diff(meter.used()) < NOISE);
    drop(gift);
    assert!(near(meter.used(), start), "freed here, allocated there: the sum is right");
}

/// Whoever lets go last, and on whatever thread: the memory in use without that of loans and snapshots is that of the keys.
#[test]
fn long_values_that_only_replies_hold_are_known_exactly() {
    let _alone = ALONE.lock();
    let meter = Meter::new();
    for seed in 1..=20 {
        let mut rng = base::rng::Rng::new(seed);
        let mut below = |count: usize| rng.next_u64() as usize % count;
        let value = vec![1; 1 << 20];
        meter.refresh();
        let (start, mut keyspace) = (meter.used(), Keyspace::new(1));
        let (mut replies, mut snapshots) = (Vec::new(), Vec::new());
        for step in 0..200 {
            let (key, db) = ([below(3) as u8], keyspace.db_mut(0));
            match below(9) {
                0 | 1 => drop(db.set(&key, &value[..[100_000, 1 << 20][below(2)]], Expiry::Clear)),
                2 => drop(db.get_mut(&key).map(|entry| entry.set_range(below(100_000), b"x"))),
                3 => drop(db.delete(&key)),
                4 | 5 => {
                    if let Some(string) = db.get(&key).and_then(|entry| entry.long_string()) {
                        replies.push(string.share(below(90_000)..string.view().len()).collect::<Vec<_>>());
                    }
                }
                6 if !replies.is_empty() => {
                    let reply = replies.swap_remove(below(replies.len()));
                    let as_io_thread = move || {
                        let mut memory = Declared::from_now();
                        drop(reply);
                        memory.update(0);
                    };
                    std::thread::spawn(as_io_thread).join().unwrap();
                }
                7 if snapshots.is_empty() => snapshots.push(keyspace.snapshot()),
                _ => snapshots.clear(),
            }
            keyspace.take_trash().free_here();
            keyspace.forget_kept();
            meter.refresh();
            let data: usize = keyspace.db(0).trie().iter().map(|entry| entry.memory_usage()).sum();
            let counted = meter.used() - meter.only_lent() - keyspace.kept() - start;
            assert!(counted.abs_diff(data) < 3 * NOISE, "seed {seed}, step {step}: {counted} bytes for {data} of data");
        }
        drop((keyspace, replies, snapshots));
        assert_eq!(meter.only_lent(), 0);
    }
}

#[test]
fn the_buffers_of_a_snapshot_s_reader_are_told_from_what_it_releases() {
    const BIG: usize = 8 << 20;
    let _alone = ALONE.lock();
    let (meter, mut keyspace) = (Meter::new(), Keyspace::new(1));
    keyspace.db_mut(0).set(b"k", &vec![1; 2 * BIG], Expiry::Clear);
    let snapshot = keyspace.snapshot();
    drop(keyspace);
    let ((has_read, read), (may_end, end)) = (std::sync::mpsc::channel(), std::sync::mpsc::channel::<()>());
    let reader = std::thread::spawn(move || {
        let _registered = register_snapshot_reader();
        let buffer = vec![1u8; BIG];
        drop(snapshot);
        has_read.send(()).unwrap();
        end.recv().unwrap_err();
        buffer
    });
    read.recv().unwrap();
    meter.refresh();
    assert!(near(meter.reader_buffers(), BIG), "{}", meter.reader_buffers());
    drop(may_end);
    let _left_behind = reader.join().unwrap();
    meter.refresh();
    assert_eq!(meter.reader_buffers(), 0);
}

/// Random writes of every kind while a snapshot is alive, some of them after a part of it has been read: what is noted as kept by the
/// snapshot is what its end frees.
#[test]
fn what_a_snapshot_keeps_is_known_whatever_is_written() {
    let _alone = ALONE.lock();
    let (limits, meter) = (Limits::default(), Meter::new());
    for seed in 1..=12u64 {
        let mut state = seed;
        let mut next = move || {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) as usize
        };
        let mut keyspace = Keyspace::new(1);
        for _ in 0..60_000 {
            write(&mut keyspace, &mut next, &limits);
        }
        drop(keyspace.take_trash());
        keyspace.forget_kept();
        let mut snapshot = keyspace.snapshot().into_entries();
        let keys = snapshot.next_db().unwrap().keys;
        let writes = [300, 3_000, 30_000, 90_000][next() % 4];
        let read = next() % 4 * keys / 4;
        for _ in 0..read {
            snapshot.next_entry();
            let elements = snapshot.take_elements();
            elements.into_iter().for_each(|mut elements| while elements.next().is_some() {});
        }
        for _ in 0..writes {
            write(&mut keyspace, &mut next, &limits);
        }
        let waiting = keyspace.weigh_trash();
        let trash = keyspace.take_trash();
        let before = meter.used();
        trash.free_here();
        let freed = before - meter.used();
        assert!(
            waiting.abs_diff(freed) < freed / 10 + NOISE,
            "seed {seed}: {waiting} bytes of trash, {freed} were freed"
        );
        let kept = keyspace.kept();
        let before = meter.used();
        drop(snapshot);
        let really = before - meter.used();
        assert!(
            kept.abs_diff(really) < really / 10 + NOISE,
            "seed {seed}: noted {kept} bytes, the snapshot had {really}"
        );
        keyspace.forget_kept();
        assert_eq!(keyspace.kept(), 0);
    }
}

/// A write of a random kind to a random key.
fn write(keyspace: &mut Keyspace, next: &mut impl FnMut() -> usize, limits: &Limits) {
    let db = keyspace.db_mut(0);
    let kind = next() % 7;
    // A few big containers, and many of a few elements.
    let (number, elements) = if next().is_multiple_of(2) { (next() % 4, 20_000) } else { (next() % 2_000, 100) };
    let key = format!("{kind}:{number}:{elements}").into_bytes();
    let element = next() % elements;
    // A sorted set packs the short ones and shares the others.
    let element = format!("element:{element:0width$}", width = element % 2 * 20).into_bytes();
    let text = vec![b'x'; next() % 200];
    if next().is_multiple_of(5_000) {
        db.delete(&key);
        return;
    }
    if kind < 2 {
        match next() % 4 {
            0 => drop(db.set(&key, &vec![b'y'; next() % 20_000], Expiry::Clear)),
            1 => drop(db.get_mut(&key).map(|entry| entry.append(&text))),
            2 => drop(db.get_mut(&key).map(|entry| entry.set_range(7, &text))),
            _ => drop(db.set(&key, &text, Expiry::At(99))),
        }
        return;
    }
    if db.get(&key).is_none() {
        let value = match kind {
            2 => Value::List(List::new()),
            3 => Value::Set(Set::new()),
            4 => Value::ZSet(ZSet::new()),
            5 => Value::Stream(Stream::new()),
            _ => Value::Hash(Hash::new()),
        };
        db.insert_value(&key, value, None);
    }
    let adds = next() % 3 < 2;
    match db.get_mut(&key).unwrap().value_mut().unwrap() {
        ValueMut::List(list) if adds => match next() % 4 {
            0 => list.push_front(&text, limits),
            1 => drop(list.set(next() % list.len().max(1), &text, limits)),
            _ => list.push_back(&text, limits),
        },
        ValueMut::List(list) if next().is_multiple_of(100) => {
            drop(list.remove_range(next() % list.len().max(1), 20, limits))
        }
        ValueMut::List(list) => drop(list.pop_front(limits, |_| ())),
        ValueMut::Set(set) if adds => drop(set.insert(&element, limits)),
        ValueMut::Set(set) => drop(set.remove(&element)),
        ValueMut::ZSet(zset) if adds => drop(zset.insert(&element, (next() % 1_000) as f64, limits)),
        ValueMut::ZSet(zset) => drop(zset.remove(&element)),
        ValueMut::Hash(mut hash) if adds => drop(hash.insert(&element, &text, limits)),
        ValueMut::Hash(mut hash) => drop(hash.remove(&element)),
        ValueMut::Stream(stream) => {
            if let Some(garbage) = write_stream(stream, &text, next, limits) {
                db.discard(keyspace::Entry::new_value(b"", Value::Stream(garbage), None));
            }
        }
    }
}

/// A write of a random kind to a stream; what it leaves to be freed.
fn write_stream(stream: &mut Stream, text: &[u8], next: &mut impl FnMut() -> usize, limits: &Limits) -> Option<Stream> {
    let new = stream.counters().last_id.successor().unwrap();
    let old = StreamId { ms: 0, seq: next() as u64 % new.seq };
    stream.push(new, &NewEntry::new([(&b"field"[..], text)].into_iter()).unwrap(), limits);
    stream.add_group(b"g", Progress::default());
    let (group, consumer) = (stream.group_mut(b"g").unwrap().0, [next() as u8 % 3]);
    group.see(&consumer, 0);
    group.assign(&consumer, Delivery { id: new, time_ms: 0, count: 1 }, 0);
    match next() % 500 {
        0 => return stream.remove_group(b"g"),
        1 => return stream.trim(Threshold::MinId(old), Precision::Exact).garbage,
        2 => drop(group.remove_consumer(&consumer)),
        3..100 => drop(stream.delete(old)),
        _ => drop(group.acknowledge(old)),
    }
    None
}

#[test]
fn a_big_value_that_has_been_read_costs_writes_nothing() {
    let _alone = ALONE.lock();
    let _registered = register_thread();
    let limits = Limits::default();
    let mut keyspace = Keyspace::new(1);
    let mut zset = ZSet::new();
    (0..50_000).for_each(|n| _ = zset.insert(format!("member {n}").as_bytes(), f64::from(n), &limits));
    keyspace.db_mut(0).insert_value(b"z", Value::ZSet(zset), None);
    for (read, what) in [(0, "nothing"), (50_000, "all")] {
        let mut entries = keyspace.snapshot().into_entries();
        entries.next_db();
        entries.next_entry();
        let mut elements = entries.take_elements().unwrap();
        (0..read).for_each(|_| assert!(elements.next().is_some()));
        let none_left = read == 0 || elements.next().is_none();
        let Some(ValueMut::ZSet(zset)) = keyspace.db_mut(0).get_mut(b"z").unwrap().value_mut() else {
            panic!("no zset")
        };
        (0..50_000).for_each(|n| _ = zset.insert(format!("member {n}").as_bytes(), f64::from(n + read + 1), &limits));
        let kept = keyspace.kept();
        assert!(none_left && (kept > 1 << 20) == (read == 0), "{what} was read: {kept} bytes were copied");
        drop((elements, entries));
        keyspace.forget_kept();
    }
}

/// What `fill` leaves allocated, for each of `count` elements.
fn bytes_each<T>(count: usize, fill: impl FnOnce() -> T) -> (usize, T) {
    let meter = Meter::new();
    let before = meter.used();
    let filled = fill();
    ((meter.used() - before).div_ceil(count), filled)
}

/// The limits are those of `bench memory --targets`. The counts give the lowest nodes different numbers of children.
#[test]
fn small_keys_members_and_fields_take_little_more_than_their_bytes() {
    let _alone = ALONE.lock();
    let limits = Limits::default();
    for count in [5_000, 12_000, 20_000] {
        let names = |len: usize| (0..count).map(move |n| format!("k{n:0width$}", width = len - 1).into_bytes());
        for (key_len, value, most) in [(16, &b"1000000"[..], 40), (20, b"abc", 42), (20, &[b'v'; 64], 112)] {
            let (bytes, _db) = bytes_each(count, || {
                let mut db = keyspace::Db::new();
                names(key_len).for_each(|key| _ = db.set(&key, value, Expiry::Clear));
                db
            });
            assert!(bytes <= most, "{count} keys of {key_len} + {} bytes take {bytes} each", value.len());
        }
        let (bytes, _set) = bytes_each(count, || {
            let mut set = Set::new();
            names(14).for_each(|member| _ = set.insert(&member, &limits));
            set
        });
        assert!(bytes <= 25, "{count} members take {bytes} each");
        let (bytes, _hash) = bytes_each(count, || {
            let mut entry = keyspace::Entry::new_value(b"h", Value::Hash(Hash::new()), None);
            names(14).for_each(|field| _ = entry.hash_mut().unwrap().insert(&field, &[b'v'; 16], &limits));
            entry
        });
        assert!(bytes <= 44, "{count} fields take {bytes} each");
    }
}

/// The shapes and limits are those of `bench memory --targets`. A key is filled where it is, or before it is put there.
#[test]
fn small_containers_take_one_allocation_with_their_key() {
    const COUNT: usize = 5_000;
    let _alone = ALONE.lock();
    let limits = Limits::default();
    let [list, set, zset]: [fn() -> Value; 3] =
        [|| Value::List(List::new()), || Value::Set(Set::new()), || Value::ZSet(ZSet::new())];
    let shapes =
        [(set, "100000000", 100), (set, "member:00", 180), (list, "sixteen bytes: ", 245), (zset, "member:00", 210)];
    for (empty, prefix, most) in shapes {
        for is_in_place in [true, false] {
            let (bytes, db) = bytes_each(COUNT, || {
                let mut db = keyspace::Db::new();
                for key in (0..COUNT).map(|n| format!("key:{n:012}").into_bytes()) {
                    let entry = db.insert_value(if is_in_place { &key } else { b"" }, empty(), None);
                    for (score, element) in (0..10).map(|n| (f64::from(n), format!("{prefix}{n}").into_bytes())) {
                        match entry.value_mut().unwrap() {
                            ValueMut::List(list) => list.push_back(&element, &limits),
                            ValueMut::Set(set) => assert!(set.insert(&element, &limits)),
                            ValueMut::ZSet(zset) => _ = zset.insert(&element, score, &limits),
                            ValueMut::Hash(_) | ValueMut::Stream(_) => panic!("no such shape"),
                        }
                    }
                    assert_eq!(db.rename(b"", &key), !is_in_place);
                }
                db
            });
            assert!(bytes <= most, "{:?} of ten times {prefix:?} takes {bytes}", empty());
            let told = db.trie().memory_usage() / COUNT;
            assert!(told.abs_diff(bytes) <= 2, "{told} bytes are told of {bytes}");
        }
    }
}

/// The limit for members of 14 bytes is that of `bench memory --targets`. A long member takes its entry of 64 bytes, a pointer in the
/// trie and a record in the order.
#[test]
fn members_of_big_sorted_sets_are_packed_and_all_their_memory_is_told_and_freed() {
    let _alone = ALONE.lock();
    let (limits, meter) = (Limits::default(), Meter::new());
    let scores: [fn(usize) -> usize; 3] = [|n| n, |n| n * 7_919 % 10_007, |_| 0];
    for (count, score) in [5_000, 12_000, 20_000].into_iter().zip(scores) {
        for (len, most) in [(14, 64), (36, 100)] {
            let (start, member) = (meter.used(), |n: usize| format!("{n:0len$}").into_bytes());
            let (bytes, mut zset) = bytes_each(count, || {
                let mut zset = ZSet::new();
                (0..count).for_each(|n| _ = zset.insert(&member(n), score(n) as f64, &limits));
                zset
            });
            assert!(bytes <= most, "{count} members of {len} bytes take {bytes} each");
            let copy = keyspace::Entry::new_value(b"z", Value::ZSet(zset.clone()), None);
            let told = copy.memory_usage() / count;
            assert!(told.abs_diff(bytes) <= bytes / 20, "{told} bytes are told of {bytes}");
            (0..count).filter(|n| n % 10 > 0).for_each(|n| assert!(zset.remove(&member(n)).is_some()));
            drop(copy);
            let left = (meter.used() - start) / zset.len();
            assert!(left <= most * 3 / 2, "a tenth of {count} members of {len} bytes take {left} each");
            drop(zset);
            assert!(meter.used().abs_diff(start) < count, "members of {len} bytes were not all freed");
        }
    }
}

/// Eviction relies on it: it stops when the allocator's counters have fallen.
#[test]
fn deleting_packed_keys_frees_their_memory_at_once() {
    let _alone = ALONE.lock();
    let (meter, mut db) = (Meter::new(), keyspace::Db::new());
    let key = |n: usize| format!("key:{n:016}").into_bytes();
    (0..40_000).for_each(|n| _ = db.set(&key(n), b"abc", Expiry::Clear));
    for step in 0..39 {
        let before = meter.used();
        (step * 1000..(step + 1) * 1000).for_each(|n| assert!(db.delete(&key(n))));
        let freed = before - meter.used();
        assert!(freed >= 1000 * (20 + 3), "step {step} freed {freed} bytes");
    }
}
