//! Sets: small ones of integers in an intset, other small ones in a listpack, others as a trie of entries.
//!
//! ```text
//! "intset"     entry: … key │ sorted integers of one width
//! "listpack"   entry: … key │ member │ member │ …
//! "hashtable"  entry: … root, count … key;   trie ─► member
//! ```
//!
//! A clone is O(1); the first write after it copies a small set. A set changes its form where Redis 7.2's does: a member that is
//! no integer, too many members, a long member; and only [`Set::pack_ints`] leads back.

use crate::Portion;
use base::intset::{EMPTY_INTSET, INTSET_MAX_LEN, Intset};
use base::listpack::{self, EMPTY_LISTPACK, Elem, Listpack};
use base::num::{I64_TEXT_MAX, i64_text_len, parse_i64};

use crate::defrag::Mover;
use crate::entry::record::{Plain, Scalar};
use crate::entry::{Entry, Kind, Payload};
use crate::hasher::hash;
use crate::limits::Limits;
use crate::memory::Usage;
use crate::packed::{PackedError, check_distinct, pick};
use crate::trie::{self, Slot, Trie};
use crate::value::Container;

/// The form of a set, borrowed.
pub(crate) enum Form<'a> {
    Ints(&'a Intset<Payload>),
    Packed(&'a Listpack<Payload>),
    Table(&'a Trie),
}

enum FormMut<'a> {
    Ints(&'a mut Intset<Payload>),
    Packed(&'a mut Listpack<Payload>),
    Table(&'a mut Trie),
}

/// A set value. It is the entry that holds it, because a small set moves with its entry when it grows.
///
/// The constructors that take a key save a copy if the set is then put under that key.
#[derive(Clone)]
#[repr(transparent)]
pub struct Set(pub(crate) Entry);

impl Default for Set {
    fn default() -> Self {
        Set::new()
    }
}

impl std::fmt::Debug for Set {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}

/// The most bytes that an integer takes in a listpack.
const INT_ENTRY_MAX: usize = 10;

fn intset_max(limits: &Limits) -> usize {
    limits.set_max_intset_entries.min(INTSET_MAX_LEN - 1)
}

impl Container for Set {
    fn defragment(&mut self, cursor: u64, mover: &mut Mover) -> u64 {
        match self.form_mut() {
            FormMut::Ints(_) | FormMut::Packed(_) => 0,
            FormMut::Table(table) => table.defragment(cursor, mover, Entry::relocate),
        }
    }

    fn usage(&self, members: usize, shared: bool) -> Usage {
        self.table().map_or_else(Usage::default, |table| table.usage(members, shared))
    }
}

impl Set {
    /// An empty set, for integers as long as nothing else comes.
    pub fn new() -> Set {
        Set::for_key(b"")
    }

    /// As [`Set::new`], for this key.
    pub fn for_key(key: &[u8]) -> Set {
        Set::packed(Kind::Ints, key, EMPTY_INTSET)
    }

    fn packed(kind: Kind, key: &[u8], bytes: &[u8]) -> Set {
        Set(Entry::with_packed(kind, key, bytes, None, 0))
    }

    /// An empty set for a key, in the form that suits `first` and about `count` members.
    pub fn for_members(key: &[u8], first: &[u8], count: usize, limits: &Limits) -> Set {
        if parse_i64(first).is_some() && count <= limits.set_max_intset_entries {
            Set::for_key(key)
        } else if count <= limits.set_max_listpack_entries {
            Set::packed(Kind::Members, key, EMPTY_LISTPACK)
        } else {
            Set(Entry::with_handle(key, Trie::new(), None, 0))
        }
    }

    /// The set of an intset, for a key; a table if it has more members than the limit.
    pub fn from_intset(key: &[u8], intset: &Intset, limits: &Limits) -> Set {
        let mut set = Set::packed(Kind::Ints, key, intset.as_bytes());
        set.reserve(intset.len(), limits);
        set
    }

    /// The set of a listpack of members, for a key; a table if it has more members than the limit.
    ///
    /// # Errors
    /// If a member is there twice.
    pub fn from_listpack(key: &[u8], listpack: &Listpack, limits: &Limits) -> Result<Set, PackedError> {
        let len = listpack.len();
        check_distinct(len, listpack.iter())?;
        let mut set = Set::packed(Kind::Members, key, listpack.as_bytes());
        set.reserve(len, limits);
        Ok(set)
    }

    /// The set of a table of members.
    pub(crate) fn from_table(table: Trie) -> Set {
        Set(Entry::with_handle(b"", table, None, 0))
    }

    #[inline]
    pub(crate) fn form(&self) -> Form<'_> {
        if self.0.is(Kind::Set) {
            Form::Table(self.0.object())
        } else if self.0.is(Kind::Ints) {
            Form::Ints(self.0.intset())
        } else {
            Form::Packed(self.0.listpack())
        }
    }

    #[inline]
    fn form_mut(&mut self) -> FormMut<'_> {
        if self.0.is(Kind::Set) {
            FormMut::Table(self.0.object_mut())
        } else if self.0.is(Kind::Ints) {
            FormMut::Ints(self.0.intset_mut())
        } else {
            FormMut::Packed(self.0.listpack_mut())
        }
    }

    /// Takes the members of `other` in place of its own, which it returns. Key, expiry and access clock stay.
    pub fn replace(&mut self, other: Set) -> Set {
        let entry = other.0.placed(self.0.key(), self.0.expire_at(), self.0.access());
        Set(std::mem::replace(&mut self.0, entry))
    }

    /// How many members there are.
    pub fn len(&self) -> usize {
        match self.form() {
            Form::Ints(intset) => intset.len(),
            Form::Packed(listpack) => listpack.len(),
            Form::Table(table) => table.len(),
        }
    }

    /// Whether there is no member.
    pub fn is_empty(&self) -> bool {
        match self.form() {
            Form::Ints(intset) => intset.is_empty(),
            Form::Packed(listpack) => listpack.is_empty(),
            Form::Table(table) => table.is_empty(),
        }
    }

    /// The name of the form in `OBJECT ENCODING`.
    pub fn encoding(&self) -> &'static str {
        match self.form() {
            Form::Ints(_) => "intset",
            Form::Packed(_) => "listpack",
            Form::Table(_) => "hashtable",
        }
    }

    /// The intset, if that is the form.
    pub fn as_intset(&self) -> Option<&Intset<Payload>> {
        match self.form() {
            Form::Ints(intset) => Some(intset),
            Form::Packed(_) | Form::Table(_) => None,
        }
    }

    /// The listpack, if that is the form.
    pub fn as_listpack(&self) -> Option<&Listpack<Payload>> {
        match self.form() {
            Form::Packed(listpack) => Some(listpack),
            Form::Ints(_) | Form::Table(_) => None,
        }
    }

    /// The table of a big set.
    pub(crate) fn table(&self) -> Option<&Trie> {
        match self.form() {
            Form::Table(table) => Some(table),
            Form::Ints(_) | Form::Packed(_) => None,
        }
    }

    fn make_table(&mut self) {
        if matches!(self.form(), Form::Table(_)) {
            return;
        }
        let mut table: Trie = Trie::new();
        for member in self.iter() {
            let buffer = &mut [0; I64_TEXT_MAX];
            let member = member.as_bytes(buffer);
            table.insert(hash(member), Entry::new_member(member));
        }
        self.0.set_object(table);
    }

    /// Decides on the form before about `count` members are added at once to what is there.
    pub fn reserve(&mut self, count: usize, limits: &Limits) {
        let max = match self.form() {
            Form::Ints(_) => limits.set_max_intset_entries,
            Form::Packed(_) => limits.set_max_listpack_entries,
            Form::Table(_) => return,
        };
        if count > max {
            self.make_table();
        }
    }

    /// Makes a set whose members are all integers an intset, if it is small enough for one.
    pub fn pack_ints(&mut self, limits: &Limits) {
        if matches!(self.form(), Form::Ints(_)) || self.len() > intset_max(limits) {
            return;
        }
        let mut intset = Intset::new();
        for member in self.iter() {
            let Some(value) = member.as_int() else { return };
            intset.insert(value);
        }
        self.0.set_packed(Kind::Ints, intset.as_bytes());
    }

    /// Whether `member` is in the set.
    pub fn contains(&self, member: &[u8]) -> bool {
        match self.form() {
            Form::Ints(intset) => parse_i64(member).is_some_and(|value| intset.contains(value)),
            Form::Packed(listpack) => listpack.find(member, listpack.first(), 0).is_some(),
            Form::Table(table) => table.find(hash(member), member).is_some(),
        }
    }

    /// Adds a member; false if it was there before.
    pub fn insert(&mut self, member: &[u8], limits: &Limits) -> bool {
        if self.0.is(Kind::Ints) {
            let intset = self.0.intset_mut();
            if let Some(value) = parse_i64(member) {
                let added = intset.insert(value);
                if added && intset.len() > intset_max(limits) {
                    self.make_table();
                }
                return added;
            }
            // The first member that is no integer. The longest integer is the smallest or the largest one.
            let longest = [intset.min(), intset.max()].into_iter().flatten().map(i64_text_len).max();
            if intset.len() < limits.set_max_listpack_entries
                && member.len().max(longest.unwrap_or(0)) <= limits.set_max_listpack_value
                && Listpack::new().has_room(intset.len() * INT_ENTRY_MAX + member.len())
            {
                let mut listpack: Listpack = intset.iter().map(Elem::Int).collect();
                listpack.push_back(Elem::Bytes(member));
                self.0.set_packed(Kind::Members, listpack.as_bytes());
                return true;
            }
            self.make_table();
        }
        if self.0.is(Kind::Members) {
            let listpack = self.0.listpack_mut();
            if listpack.find(member, listpack.first(), 0).is_some() {
                return false;
            }
            if listpack.len() < limits.set_max_listpack_entries
                && member.len() <= limits.set_max_listpack_value
                && listpack.has_room(member.len())
            {
                listpack.push_back(Elem::from(member));
                return true;
            }
            self.make_table();
        }
        match self.0.object_mut::<Trie>().slot(hash(member), member, None) {
            Slot::Occupied(_) => false,
            Slot::Vacant(vacant) => {
                vacant.insert_plain(Plain::new(member, Scalar::None, None));
                true
            }
        }
    }

    /// Removes a member; false if it was not there.
    pub fn remove(&mut self, member: &[u8]) -> bool {
        match self.form_mut() {
            FormMut::Ints(intset) => parse_i64(member).is_some_and(|value| intset.remove(value)),
            FormMut::Packed(listpack) => match listpack.find(member, listpack.first(), 0) {
                Some(found) => listpack.remove(found, 1) == 1,
                None => false,
            },
            FormMut::Table(table) => table.delete(hash(member), member),
        }
    }

    /// All members; integers of an intset in ascending order, else in no promised order.
    pub fn iter(&self) -> Iter<'_> {
        Iter(match self.form() {
            Form::Ints(intset) => IterForm::Ints(intset, 0),
            Form::Packed(listpack) => IterForm::Packed(listpack.iter()),
            Form::Table(table) => IterForm::Table(table.iter()),
        })
    }

    /// Gives members from a cursor on, about `count` of them; returns the cursor to go on from, 0 at the end.
    ///
    /// A small set gives everything at once. Members that are there from the first call to the last are given.
    pub fn scan(&self, cursor: u64, count: impl Into<Portion>, mut give: impl FnMut(Elem<'_>)) -> u64 {
        match self.form() {
            Form::Ints(_) | Form::Packed(_) => {
                self.iter().for_each(give);
                0
            }
            Form::Table(table) => table.scan(cursor, count, |entry| give(Elem::Bytes(entry.key()))),
        }
    }

    /// A random member, each as likely as any other.
    pub fn random(&self, mut random: impl FnMut() -> u64) -> Option<Elem<'_>> {
        match self.form() {
            Form::Ints(intset) => intset.get(pick(random(), intset.len())).map(Elem::Int),
            Form::Packed(listpack) => listpack.get(pick(random(), listpack.len())),
            Form::Table(table) => table.random(random).map(|entry| Elem::Bytes(entry.key())),
        }
    }

    /// Removes a random member after `take` has seen it.
    pub fn pop<R>(&mut self, random: impl FnMut() -> u64, take: impl FnOnce(Elem<'_>) -> R) -> Option<R> {
        let member = self.random(random)?;
        let text = member.to_vec();
        let result = take(member);
        let removed = self.remove(&text);
        assert!(removed, "the member was just found");
        Some(result)
    }
}

enum IterForm<'a> {
    Ints(&'a Intset<Payload>, usize),
    Packed(listpack::Iter<'a>),
    Table(trie::Iter<'a>),
}

/// Iterator over a set's members.
pub struct Iter<'a>(IterForm<'a>);

impl<'a> Iterator for Iter<'a> {
    type Item = Elem<'a>;

    fn next(&mut self) -> Option<Elem<'a>> {
        match &mut self.0 {
            IterForm::Ints(intset, index) => {
                let value = intset.get(*index)?;
                *index += 1;
                Some(Elem::Int(value))
            }
            IterForm::Packed(members) => members.next(),
            IterForm::Table(entries) => entries.next().map(|entry| Elem::Bytes(entry.key())),
        }
    }
}

#[cfg(test)]
#[path = "set_tests.rs"]
mod tests;
