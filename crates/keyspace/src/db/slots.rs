//! The keys of hash slots. In [`Order::BySlot`] they are neighbours, so no index is needed to find them.

use super::Db;
use crate::Portion;
use crate::entry::EntryRef;
use crate::hasher::{Order, SLOT_SHIFT};
use crate::trie::cursor_at;
use base::slots::{SLOTS, Slot, SlotSet, slot_of};
use std::ops::{Range, RangeInclusive};

/// The keys from which [`Db::volatile_bytes_without`] estimates.
const WEIGHED_KEYS: usize = 1000;

/// The cursor at which a slot begins.
fn first_cursor(slot: Slot) -> u64 {
    u64::from(slot) * cursor_at(1 << SLOT_SHIFT)
}

/// The cursors of some slots, in [`Order::BySlot`].
pub(crate) fn cursors_of(slots: &RangeInclusive<Slot>) -> Range<u64> {
    first_cursor(*slots.start())..first_cursor(slots.end() + 1)
}

/// The slot in which a cursor of [`Db::scan_slots`] stands, in [`Order::BySlot`].
pub fn slot_of_cursor(cursor: u64) -> Slot {
    (cursor / first_cursor(1)) as Slot
}

impl Db {
    /// How many keys a slot has. O(1) in [`Order::BySlot`]; in the other order it looks at all keys.
    pub fn len_of_slot(&self, slot: Slot) -> usize {
        match self.counts.by_slot(false) {
            Some(counts) => counts.of(slot),
            None => self.trie.iter().filter(|entry| slot_of(entry.key()) == slot).count(),
        }
    }

    /// How many keys there are outside of some slots, and how many of them have an expiry. That needs [`Order::BySlot`].
    pub fn counts_without(&self, slots: Option<&SlotSet>) -> (usize, usize) {
        let inside = |volatile| {
            let both = slots.zip(self.counts.by_slot(volatile));
            both.map_or(0, |(slots, counts)| slots.iter().map(|slot| counts.of(slot)).sum())
        };
        (self.len() - inside(false), self.expires_len() - inside(true))
    }

    /// About how many bytes a key takes beside its entry.
    pub fn overhead_per_key(&self) -> usize {
        self.trie.overhead_per_entry()
    }

    /// An estimate of the memory of the keys with an expiry outside of some slots, in bytes.
    pub fn volatile_bytes_without(&self, slots: Option<&SlotSet>, mut random: impl FnMut() -> u64) -> usize {
        let (mut keys, mut bytes) = (0, 0);
        for _ in 0..WEIGHED_KEYS {
            self.sample_for_eviction(1, true, &mut random, |entry| {
                if !slots.is_some_and(|slots| slots.contains(slot_of(entry.key()))) {
                    keys += 1;
                    bytes += entry.rough_memory_usage();
                }
            });
        }
        (bytes / keys.max(1) + self.trie.overhead_per_entry()) * self.counts_without(slots).1
    }

    /// As [`Db::sample_for_eviction`] outside of some slots, in [`Order::BySlot`]. It is slower and less fair, but finds a key however few there are.
    pub fn sample_without(
        &self,
        slots: &SlotSet,
        count: usize,
        volatile_only: bool,
        mut random: impl FnMut() -> u64,
        mut f: impl FnMut(EntryRef<'_>),
    ) -> usize {
        let Some(counts) = self.counts.by_slot(volatile_only).filter(|_| !self.is_empty()) else { return 0 };
        let (first, mut given) = ((random() % SLOTS as u64) as Slot, 0);
        for slot in (first..SLOTS as Slot).chain(0..first) {
            if slots.contains(slot) || counts.of(slot) == 0 {
                continue;
            }
            let all = cursors_of(&(slot..=slot));
            let middle = all.start + random() % (all.end - all.start);
            for mut cursors in [middle..all.end, all.start..middle] {
                loop {
                    cursors.start = self.trie.scan_range(cursors.clone(), count, |entry| {
                        if !volatile_only || entry.expire_at().is_some() {
                            given += 1;
                            f(entry);
                        }
                    });
                    if given >= count {
                        return given;
                    }
                    if cursors.start == 0 {
                        break;
                    }
                }
            }
        }
        given
    }

    /// As [`Db::scan`] for the keys of some slots. Unless the order is by slot, `count` includes the other keys on the way.
    pub fn scan_slots(
        &self,
        slots: RangeInclusive<Slot>,
        cursor: u64,
        count: impl Into<Portion>,
        mut f: impl FnMut(EntryRef<'_>),
    ) -> u64 {
        match self.order() {
            Order::BySlot => {
                self.trie.scan_range(cursor.max(first_cursor(*slots.start()))..first_cursor(slots.end() + 1), count, f)
            }
            Order::Plain => self.trie.scan(cursor, count, |entry| {
                if slots.contains(&slot_of(entry.key())) {
                    f(entry);
                }
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::db::Expiry;
    use base::rng::Rng;
    use std::collections::BTreeMap;

    /// Keys under tags of very different sizes, and some without a tag.
    fn lopsided() -> Vec<String> {
        let tagged = [("a", 1500), ("b", 300), ("c", 70), ("d", 3), ("e", 1)];
        let tagged = tagged.into_iter().flat_map(|(tag, keys)| (0..keys).map(move |n| format!("{{{tag}}}{n}")));
        tagged.chain((0..200).map(|n| format!("plain{n}"))).collect()
    }

    fn filled(order: Order, keys: &[String], expiry: impl Fn(&str) -> Expiry) -> Db {
        let mut db = Db::with_order(order);
        for key in keys {
            db.set(key.as_bytes(), b"v", expiry(key));
        }
        db
    }

    fn text(entry: EntryRef<'_>) -> String {
        String::from_utf8(entry.key().to_vec()).unwrap()
    }

    #[test]
    fn a_scan_of_slots_gives_their_keys_once_while_others_come_and_go() {
        let keys = lopsided();
        let [a, d] = [b"a", b"d"].map(|tag| slot_of(tag));
        for order in [Order::BySlot, Order::Plain] {
            for slots in [a..=a, d..=d, 0..=0, 0..=a - 1, a + 1..=16383, 0..=16383] {
                let mut db = filled(order, &keys, |_| Expiry::Clear);
                let (mut seen, mut cursor) = (Vec::new(), 0);
                for round in 0.. {
                    let before = seen.len();
                    cursor = db.scan_slots(slots.clone(), cursor, 7, |entry| seen.push(text(entry)));
                    assert!(seen.len() - before <= 8, "a portion is about as large as was asked for");
                    if cursor == 0 {
                        break;
                    }
                    assert!(order == Order::Plain || slots.contains(&slot_of_cursor(cursor)));
                    db.set(format!("{{a}}new{round}").as_bytes(), b"v", Expiry::Clear);
                    db.delete(format!("{{a}}new{}", round - 50).as_bytes());
                }
                seen.retain(|key| !key.contains("new"));
                let mut expected = keys.clone();
                expected.retain(|key| slots.contains(&slot_of(key.as_bytes())));
                seen.sort();
                expected.sort();
                assert_eq!(seen, expected, "{order:?} {slots:?}");
                assert_eq!(db.scan_slots(slots, u64::MAX, usize::MAX, |_| {}), 0);
            }
        }
    }

    #[test]
    fn expiry_takes_all_due_keys_but_those_of_spared_slots() {
        let (keys, a) = (lopsided(), slot_of(b"a"));
        let choices: [SlotSet; 4] =
            [(a..=a).collect(), (0..a).collect(), (0..16384).step_by(2).collect(), (0..16384).collect()];
        for spared in choices {
            let mut db = filled(Order::BySlot, &keys, |_| Expiry::At(5));
            let kept = keys.iter().filter(|key| spared.contains(slot_of(key.as_bytes()))).count();
            assert_eq!(db.counts_without(Some(&spared)), (keys.len() - kept, keys.len() - kept));
            let check = |entry: crate::Entry| assert!(!spared.contains(slot_of(entry.key())));
            while db.expire_due_sparing(5, 32, Some(&spared), check) == 32 {}
            assert_eq!(db.len(), kept);
            assert_eq!(db.expire_due(5, usize::MAX, drop), kept);
        }
    }

    #[test]
    fn a_sample_without_some_slots_finds_the_last_other_keys() {
        let db =
            filled(Order::BySlot, &lopsided(), |key| if key.ends_with('1') { Expiry::At(5) } else { Expiry::Clear });
        let others: SlotSet = (0..16384).filter(|slot| *slot != slot_of(b"d")).collect();
        for (volatile_only, expected) in [(false, &["{d}0", "{d}1", "{d}2"][..]), (true, &["{d}1"])] {
            for random in [0, 0x9e37_79b9_7f4a_7c15, u64::MAX] {
                let mut seen = Vec::new();
                db.sample_without(&others, 5, volatile_only, || random, |entry| seen.push(text(entry)));
                seen.sort();
                assert_eq!(seen, expected);
            }
        }
    }

    /// Each of `keys` is drawn, nothing else is, and none far more or less often than the others.
    #[track_caller]
    fn assert_fair(keys: &[String], factor: usize, mut draw: impl FnMut() -> String) {
        const EACH: usize = 200;
        let mut drawn: BTreeMap<String, usize> = keys.iter().map(|key| (key.clone(), 0)).collect();
        for _ in 0..keys.len() * EACH {
            *drawn.get_mut(&draw()).expect("only these keys are drawn") += 1;
        }
        for (key, times) in drawn {
            assert!((EACH / factor..EACH * factor).contains(&times), "{key} came {times} times, not about {EACH}");
        }
    }

    #[test]
    #[ignore = "runs in .ci/nightly"]
    fn random_keys_and_candidates_for_eviction_are_fair_among_slots_of_any_size() {
        let (keys, mut rng) = (lopsided(), Rng::new(1));
        let db = filled(Order::BySlot, &keys, |_| Expiry::Clear);
        assert_fair(&keys, 2, || text(db.random(|| rng.next_u64()).unwrap()));
        assert_fair(&keys, 3, || {
            let mut key = String::new();
            db.sample_for_eviction(1, false, || rng.next_u64(), |entry| key = text(entry));
            key
        });
    }

    #[test]
    fn volatile_keys_are_sampled_fairly_beside_a_large_slot_without_any() {
        let (mut keys, mut rng) = (lopsided(), Rng::new(1));
        let is_volatile = |key: &str| key.starts_with("{b}") || key.starts_with("{c}");
        let db = filled(Order::BySlot, &keys, |key| if is_volatile(key) { Expiry::At(5) } else { Expiry::Clear });
        keys.retain(|key| is_volatile(key));
        // A sample begins anywhere in a leaf, so a key behind keys without an expiry is its first one more often.
        let mut sample = Vec::new();
        assert_fair(&keys, 4, || {
            if sample.is_empty() {
                db.sample_for_eviction(20, true, || rng.next_u64(), |entry| sample.push(text(entry)));
            }
            sample.pop().unwrap()
        });
    }

    /// What a trie takes for a key rises and falls by some bytes as it grows 256-fold. Tags shift that cycle, so its mean is compared.
    #[test]
    #[ignore = "runs in .ci/nightly"]
    fn the_order_by_slot_adds_less_than_a_byte_to_a_key() {
        for tags in [1, 20, usize::MAX] {
            let mut dbs = [Order::Plain, Order::BySlot].map(Db::with_order);
            let mut added = Vec::new();
            for keys in (11..19).map(|power| 1usize << power) {
                let [plain, by_slot] = dbs.each_mut().map(|db| {
                    for n in db.len()..keys {
                        db.set(format!("{{{}}}{n}", n % tags).as_bytes(), b"v", Expiry::Clear);
                    }
                    db.trie.usage(usize::MAX, false).total() as f64
                });
                // A slot far from any other has a node and some empty leaves of its own.
                let fixed = if tags < keys { 1024.0 * tags as f64 } else { 0.0 };
                added.push((by_slot - plain - fixed) / keys as f64);
            }
            assert!(added.iter().sum::<f64>() < added.len() as f64, "{tags} tags: {added:?}");
        }
    }
}
