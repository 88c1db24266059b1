//! The elements of a big set, hash or sorted set as they come from a file or a primary, and the value made of them.
//!
//! Why: an element by itself costs several waits for memory, as its place in the trie can be anywhere. Sorted by hash, one after the
//! other finds its place next to that of the one before.
//!
//! ```text
//!   add_…  ─►  (hash, entry) (hash, entry) …  ─► sorted ─►  trie
//!                                           └► by score ─►  order   of a sorted set; a file has it so
//! ```
//! The value's form is chosen when all elements are there, by the same limits as ever.
//!
//! Limits: until then each element is boxed, and takes 16 bytes more.

use crate::entry::Entry;
use crate::hash::{FIELD_EXPIRY_MAX, Hash, Table};
use crate::hasher::hash;
use crate::limits::Limits;
use crate::packed::{PackedError, string_of};
use crate::set::Set;
use crate::trie::Trie;
use crate::zset::{ZSet, score_elem};
use base::listpack::{Elem, Listpack};
use base::num::F64_TEXT_MAX;

/// Elements of one value.
#[derive(Debug, Default)]
pub struct Elements {
    entries: Vec<(u64, Entry)>,
    /// The most bytes of a member, a field or a value.
    longest: usize,
    /// How many fields have an expiry.
    expiring: usize,
}

impl Elements {
    fn add(&mut self, entry: Entry, len: usize) {
        self.longest = self.longest.max(len);
        self.entries.push((hash(entry.key()), entry));
    }

    /// Adds a member of a set.
    pub fn add_member(&mut self, member: &[u8]) {
        self.add(Entry::new_member(member), member.len());
    }

    /// Adds a field of a hash; its expiry, in Unix milliseconds, is capped at [`FIELD_EXPIRY_MAX`].
    pub fn add_field(&mut self, field: &[u8], value: &[u8], expire: Option<i64>) {
        self.expiring += usize::from(expire.is_some());
        let expire = expire.map(|at| at.clamp(0, FIELD_EXPIRY_MAX));
        self.add(Entry::new_bytes(field, value, expire), field.len().max(value.len()));
    }

    /// Adds a member of a sorted set, whose score is not NaN.
    pub fn add_scored(&mut self, member: &[u8], score: f64) {
        assert!(!score.is_nan(), "the caller refuses a score that is no number");
        self.add(Entry::new_score(member, score), member.len());
    }

    /// Whether the elements are few and short enough for a packed form with these limits.
    fn are_small(&self, entries_max: usize, len_max: usize) -> bool {
        self.entries.len() <= entries_max && self.longest <= len_max
    }

    /// A listpack of all elements, in the order in which they came; `None` if they are too long for one.
    fn listpack<'a>(&'a self, each: impl Fn(&mut Listpack, &'a Entry)) -> Option<Listpack> {
        let mut listpack = Listpack::new();
        for (_, entry) in &self.entries {
            if !listpack.has_room(2 * (self.longest + F64_TEXT_MAX)) {
                return None;
            }
            each(&mut listpack, entry);
        }
        Some(listpack)
    }

    /// The set of these members.
    ///
    /// # Errors
    /// If one is there twice.
    pub fn into_set(self, limits: &Limits) -> Result<Set, PackedError> {
        let entries_max = limits.set_max_listpack_entries.max(limits.set_max_intset_entries);
        if self.are_small(entries_max, limits.set_max_listpack_value)
            && let Some(members) = self.listpack(|listpack, entry| listpack.push_back(Elem::from(entry.key())))
        {
            let mut set = Set::from_listpack(b"", &members, limits)?;
            set.pack_ints(limits);
            return Ok(set);
        }
        Ok(Set::from_table(table(self.entries)?))
    }

    /// The hash of these fields.
    ///
    /// # Errors
    /// If one is there twice.
    pub fn into_hash(self, limits: &Limits) -> Result<Hash, PackedError> {
        if self.expiring == 0
            && self.are_small(limits.hash_max_listpack_entries, limits.hash_max_listpack_value)
            && let Some(pairs) = self.listpack(|listpack, entry| {
                listpack.push_back(Elem::from(entry.key()));
                listpack.push_back(string_of(entry.view()));
            })
        {
            return Hash::from_listpack(&pairs, limits);
        }
        Ok(Hash::from_table(Table::new(table(self.entries)?, self.expiring)))
    }

    /// The sorted set of these members.
    ///
    /// # Errors
    /// If one is there twice.
    pub fn into_zset(self, limits: &Limits) -> Result<ZSet, PackedError> {
        if self.are_small(limits.zset_max_listpack_entries, limits.zset_max_listpack_value)
            && let Some(pairs) = self.listpack(|listpack, entry| {
                listpack.push_back(Elem::from(entry.key()));
                let score = entry.score().expect("the members of a sorted set have scores");
                listpack.push_back(score_elem(score, &mut [0; F64_TEXT_MAX]));
            })
        {
            return ZSet::from_listpack(b"", &pairs, limits);
        }
        ZSet::from_entries(self.entries)
    }
}

/// Entries in the order of a trie.
pub(crate) fn by_hash(mut entries: Vec<(u64, Entry)>) -> Vec<(u64, Entry)> {
    entries.sort_unstable_by_key(|(hash, _)| *hash);
    entries
}

fn table(entries: Vec<(u64, Entry)>) -> Result<Trie, PackedError> {
    let mut table = Trie::new();
    for (hash, entry) in by_hash(entries) {
        if table.insert(hash, entry) {
            return Err(PackedError::Double);
        }
    }
    Ok(table)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(count: usize) -> impl Iterator<Item = Vec<u8>> {
        (0..count).map(|number| format!("member:{}", number * 7919 % 1_000_003).into_bytes())
    }

    #[test]
    fn values_have_the_form_and_the_elements_that_single_commands_give_them() {
        let high = Limits { hash_max_listpack_entries: 5_000, zset_max_listpack_entries: 5_000, ..Limits::default() };
        let long = Limits { set_max_listpack_value: 5, hash_max_listpack_value: 5, ..Limits::default() };
        for limits in [Limits::default(), high, long] {
            for count in [1, 100, 128, 129, 512, 513, 3_000] {
                let (mut set, mut zset) = (Set::new(), ZSet::new());
                let mut hash = Entry::new_value(b"hash", crate::Value::Hash(Hash::new()), None);
                let (mut ints, mut int_set) = (Elements::default(), Set::new());
                let (mut of_set, mut of_hash, mut of_zset) = Default::default();
                let _: (&mut Elements, &mut Elements, &mut Elements) = (&mut of_set, &mut of_hash, &mut of_zset);
                for (number, member) in members(count).enumerate() {
                    let score = (number * 31 % 100) as f64;
                    set.insert(&member, &limits);
                    zset.insert(&member, score, &limits);
                    let Some(crate::ValueMut::Hash(mut fields)) = hash.value_mut() else { panic!("it is a hash") };
                    fields.insert(&member, b"value", &limits);
                    int_set.insert(number.to_string().as_bytes(), &limits);
                    of_set.add_member(&member);
                    of_hash.add_field(&member, b"value", None);
                    of_zset.add_scored(&member, score);
                    ints.add_member(number.to_string().as_bytes());
                }
                let sorted = |set: &Set| {
                    let mut all: Vec<Vec<u8>> = set.iter().map(Elem::to_vec).collect();
                    all.sort();
                    all
                };
                for (elements, single) in [(of_set, set), (ints, int_set)] {
                    let built = elements.into_set(&limits).unwrap();
                    assert_eq!((built.encoding(), sorted(&built)), (single.encoding(), sorted(&single)), "{count}");
                }
                let built = of_zset.into_zset(&limits).unwrap();
                assert_eq!(built.encoding(), zset.encoding(), "{count}");
                assert!(built.iter().eq(zset.iter()), "{count}");
                assert!(members(count).all(|member| built.rank(&member) == zset.rank(&member)));
                let built = of_hash.into_hash(&limits).unwrap();
                let single = hash.hash().expect("it is a hash");
                assert_eq!(built.as_ref().encoding(), single.encoding(), "{count}");
                assert_eq!(built.as_ref().len(), count);
                assert!(members(count).all(|field| built.as_ref().get(&field) == Some(Elem::Bytes(b"value"))));
            }
        }
    }

    #[test]
    fn an_element_that_is_there_twice_is_refused() {
        let limits = Limits::default();
        for count in [10, 3_000] {
            let add = |add: &dyn Fn(&mut Elements, &[u8])| {
                let mut elements = Elements::default();
                members(count).chain(members(1)).for_each(|member| add(&mut elements, &member));
                elements
            };
            let double = Err(PackedError::Double);
            assert_eq!(add(&|all, member| all.add_member(member)).into_set(&limits).map(drop), double);
            assert_eq!(add(&|all, member| all.add_field(member, b"1", None)).into_hash(&limits).map(drop), double);
            assert_eq!(add(&|all, member| all.add_scored(member, 1.0)).into_zset(&limits).map(drop), double);
        }
    }
}
