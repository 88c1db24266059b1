//! The persistent hash trie: the keyspace itself, and the index of big hashes, sets and sorted sets.
//!
//! Why: a hash table pauses to grow, cannot be snapshot without copying, and needs tricks for `SCAN`. A trie ordered by hash grows
//! a leaf at a time, shares what has not changed with any number of snapshots, and has an order that a cursor can stand in.
//!
//! Idea: nodes branch on eight bits of the hash, leaves hold up to 64 entries of a range of hashes, the small ones packed.
//! Parts are counted; a writer copies the parts on its way that somebody else holds as well, and changes all others in place.
//!
//! ```text
//!   hash:   | byte 0 | byte 1 | ... | byte 7 |      its lowest bit is ignored: 63 bits order the trie
//!
//!   node 0 (branches on byte 0)
//!     bytes 00-7f -> leaf of 40          one child may own a range of bytes while it is a leaf
//!     bytes 80-bf -> leaf of 33
//!     byte  c0    -> node 1 (branches on byte 1) -> ...
//!     bytes c1-ff -> leaf of 51
//!
//!   leaf full:  owns several bytes -> its range is cut in two
//!               owns one byte      -> a node takes its place and it becomes the node's only child, then is cut in two
//! ```
//! Each part keeps a lower bound of the expiries below it, so that what is due is found without a second dictionary.
//!
//! Limits: keys whose 63-bit hashes are equal share a leaf that cannot be split; it is searched through its tags like any other,
//! up to 65,535 of them.

mod defrag;
mod drain;
mod expiry;
mod leaf;
mod prefetch;
mod raw;
mod remove;
mod sample;
mod search;
mod slot;
#[cfg(test)]
mod tests;
mod walk;

pub use drain::Drain;
pub(crate) use sample::{Even, Spread};
pub use slot::{EntryMut, Slot, Vacant};
pub(crate) use walk::cursor_at;
pub use walk::{CURSOR_BITS, Iter, Portion};

use crate::entry::{Entry, EntryRef, GLANCE};
use crate::hasher::{KeyHash, Seeded};
use crate::memory::Usage;
use leaf::{LEAF_MAX, Leaf, LeafMut, New};
pub(crate) use raw::prefetch;
use raw::{Link, Node, Part, Survey};
use std::fmt;

/// A set of entries by key. A clone is O(1) and shares everything until one side writes.
pub struct Trie<H = Seeded> {
    root: Option<Link>,
    len: usize,
    hasher: H,
}

/// The bits of a hash that order the trie.
#[inline]
const fn ordered(hash: u64) -> u64 {
    hash & !1
}

/// The byte on which nodes of this level branch.
#[inline]
const fn byte_at(hash: u64, level: usize) -> u8 {
    (ordered(hash) >> (56 - 8 * level)) as u8
}

/// The byte by which a leaf tells its entries apart: the lowest one of the 63 bits, the last on which nodes would branch.
#[inline]
const fn tag_of(hash: u64) -> u8 {
    (hash >> 1) as u8
}

/// The nodes above a leaf can branch on eight bytes.
const LEVELS: usize = 8;
/// How many entries are looked at to say how much memory all of them take.
pub(crate) const SURVEYED_ENTRIES: usize = 10_000;
/// The same for a rough estimate.
const ROUGHLY_SURVEYED_ENTRIES: usize = 500;

/// The way to a leaf, all of it held by this trie alone.
struct Path {
    /// The link of the node above the leaf, null when the leaf is the root.
    parent: *mut Link,
    /// The link of the leaf.
    leaf: *mut Link,
    /// How many nodes are above the leaf.
    level: usize,
}

impl<H> Trie<H> {
    /// A trie without entries; it allocates nothing.
    pub const fn with_hasher(hasher: H) -> Trie<H> {
        Trie { root: None, len: 0, hasher }
    }

    /// The same parts for somebody who only weighs and frees them.
    pub(crate) fn into_trash(self) -> Trie {
        Trie { root: self.root, len: self.len, hasher: Seeded }
    }

    /// How many entries there are.
    #[inline]
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether there is no entry.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Bytes of all nodes, leaves and entries, with the allocator's rounding. Shared parts count in full. Beyond
    /// [`SURVEYED_ENTRIES`] it is estimated from as many: hashes spread the entries evenly over the trie.
    pub fn memory_usage(&self) -> usize {
        self.usage(SURVEYED_ENTRIES, false).total()
    }

    /// As [`Trie::memory_usage`], from about `entries` entries, and by who holds the bytes. `shared`: somebody else holds the trie. Of
    /// containers among the entries a glance must do.
    pub(crate) fn usage(&self, entries: usize, shared: bool) -> Usage {
        let mut of_entries = Usage::default();
        let survey = self.survey(entries, shared, |entry, shared| {
            of_entries = of_entries + entry.usage(GLANCE, shared);
        });
        (survey.parts + of_entries).scaled(survey.entries, self.len)
    }

    /// Bytes of all nodes and leaves without the entries, estimated as in [`Trie::memory_usage`].
    pub fn part_bytes(&self) -> usize {
        self.part_bytes_of(SURVEYED_ENTRIES)
    }

    /// As [`Trie::part_bytes`], from few entries: for whoever asks often.
    pub fn rough_part_bytes(&self) -> usize {
        self.part_bytes_of(ROUGHLY_SURVEYED_ENTRIES)
    }

    /// An entry's share of [`Trie::rough_part_bytes`].
    pub(crate) fn overhead_per_entry(&self) -> usize {
        self.rough_part_bytes() / self.len.max(1)
    }

    fn part_bytes_of(&self, entries: usize) -> usize {
        let survey = self.survey(entries, false, |_, _| {});
        survey.parts.scaled(survey.entries, self.len).total()
    }

    fn survey(&self, entries: usize, shared: bool, mut visit: impl FnMut(EntryRef<'_>, bool)) -> Survey {
        let mut survey = Survey::default();
        if let Some(root) = &self.root {
            root.survey(entries, shared, &mut survey, &mut visit);
        }
        survey
    }

    /// The entry with this key.
    #[inline]
    pub fn find(&self, hash: u64, key: &[u8]) -> Option<EntryRef<'_>> {
        self.locate(hash, key).map(|(_, entry)| entry)
    }

    /// The entry with this key, and its number in its leaf.
    #[inline(always)]
    fn locate(&self, hash: u64, key: &[u8]) -> Option<(usize, EntryRef<'_>)> {
        let mut link = self.root.as_ref()?;
        let mut level = 0;
        loop {
            match link.part() {
                Part::Node(node) => {
                    // SAFETY: the child's link lives as long as the node, which `self` keeps.
                    link = unsafe { &*node.child(byte_at(hash, level)) };
                    level += 1;
                }
                Part::Leaf(leaf) => return leaf.find(tag_of(hash), key),
            }
        }
    }

    /// Goes down to the leaf for `hash`, unsharing what it passes and lowering bounds to `earliest`.
    #[inline]
    fn descend(root: &mut Link, hash: u64, earliest: i64) -> Path {
        let mut path = Path { parent: std::ptr::null_mut(), leaf: root, level: 0 };
        loop {
            // SAFETY: the link is inside a part that this trie alone holds (or is the root), and no other reference to it is in use.
            let link = unsafe { &mut *path.leaf };
            link.make_unique();
            match link.part() {
                Part::Node(node) => {
                    if earliest != i64::MAX {
                        node.lower_bound(earliest);
                    }
                    path =
                        Path { parent: path.leaf, leaf: node.child(byte_at(hash, path.level)), level: path.level + 1 };
                }
                Part::Leaf(leaf) => {
                    if earliest != i64::MAX {
                        leaf.lower_bound(earliest);
                    }
                    return path;
                }
            }
        }
    }
}

impl<H: KeyHash> Trie<H> {
    /// A trie without entries; it allocates nothing.
    pub fn new() -> Trie<H> {
        Trie::with_hasher(H::default())
    }

    /// What gives the hashes of its keys.
    #[inline]
    pub fn hasher(&self) -> H {
        self.hasher
    }

    /// The entry with this key, boxed and unshared from snapshots, with the way to it.
    #[inline]
    pub fn find_mut(&mut self, hash: u64, key: &[u8]) -> Option<&mut Entry> {
        match self.slot(hash, key, None) {
            Slot::Occupied(occupied) => Some(occupied.into_boxed()),
            Slot::Vacant(_) => None,
        }
    }

    /// The place of a key, found in one descent. `earliest` is the earliest expiry that will be given to the entry
    /// there (in Unix milliseconds); entries without expiry need none.
    #[inline(always)]
    pub fn slot(&mut self, hash: u64, key: &[u8], earliest: Option<i64>) -> Slot<'_, H> {
        let earliest = raw::bound_of(earliest);
        let Some(root) = &mut self.root else {
            return Slot::Vacant(Vacant { trie: self, path: None, hash, earliest });
        };

        let path = Self::descend(root, hash, earliest);
        // SAFETY: the path was just made, and `self` stays borrowed as long as the leaf.
        let leaf = LeafMut::new(unsafe { &mut *path.leaf });
        match leaf.get().find(tag_of(hash), key) {
            Some((at, _)) => Slot::Occupied(EntryMut { leaf, at, earliest, is_key: H::IS_KEYSPACE }),
            None => Slot::Vacant(Vacant { trie: self, path: Some(path), hash, earliest }),
        }
    }

    /// Puts an entry in, under the hash of its key; returns whether it replaces one with the same key.
    pub fn insert(&mut self, hash: u64, entry: Entry) -> bool {
        let expire = entry.expire_at();
        match self.slot(hash, entry.key(), expire) {
            Slot::Occupied(mut occupied) => {
                occupied.replace(entry);
                true
            }
            Slot::Vacant(vacant) => {
                vacant.insert(entry);
                false
            }
        }
    }

    /// Puts an entry into the leaf at the end of the path, which is split if it is full. Returns its leaf and its number there.
    #[inline]
    fn push(&mut self, path: Option<Path>, hash: u64, expire: Option<i64>, new: New) -> (LeafMut<'_>, usize) {
        let mut path = path.unwrap_or_else(|| Path {
            parent: std::ptr::null_mut(),
            leaf: self.root.insert(Leaf::empty()),
            level: 0,
        });

        // SAFETY: the path leads to a leaf that the trie alone holds, and no other reference to its link is in use.
        let leaf_of = |path: &Path| LeafMut::new(unsafe { &mut *path.leaf });
        loop {
            // A cut forgets the bound, and a node that the next split makes takes its bound from the leaf.
            let leaf = leaf_of(&path).get();
            leaf.lower_bound(raw::bound_of(expire));
            if leaf.fill() < LEAF_MAX {
                break;
            }

            let has_split = Self::split(self.hasher, &mut path, hash);
            if !has_split {
                break;
            }
            self.forget_leaf_counts(hash);
        }

        let mut leaf = leaf_of(&path);
        let at = leaf.push(tag_of(hash), new);
        self.len += 1;
        (leaf, at)
    }

    /// Cuts the range of the full leaf at the end of the path in two, and lets the path lead to the half for `hash`.
    /// False when the range is a single hash.
    #[cold]
    #[inline(never)]
    fn split(hasher: H, path: &mut Path, hash: u64) -> bool {
        // SAFETY: every link on the path is inside a part that the trie alone holds, and no other reference to them is in use here.
        unsafe {
            let owned = |path: &Path| match (!path.parent.is_null()).then(|| (*path.parent).part()) {
                Some(Part::Node(node)) => node.range(byte_at(hash, path.level - 1)),
                _ => (0, 1),
            };
            let (mut lo, mut hi) = owned(path);
            if hi - lo == 1 {
                if path.level == LEVELS {
                    return false;
                }
                let node = Node::around(path.leaf.read());
                path.leaf.write(node.into_link());
                *path = Path { parent: path.leaf, leaf: node.child(0), level: path.level + 1 };
                lo = 0;
                hi = 256;
            }

            let middle = (lo + hi) / 2;
            let level = path.level - 1;
            let is_right = |entry: EntryRef<'_>| usize::from(byte_at(hasher.hash(entry.key()), level)) >= middle;
            let right = LeafMut::new(&mut *path.leaf).cut(is_right);
            Node::add_child(&mut *path.parent, middle, hi, right);

            // The node may have moved, and the entry to come may belong to the new half.
            let Part::Node(node) = (*path.parent).part() else { unreachable!("a parent is a node") };
            path.leaf = node.child(byte_at(hash, path.level - 1));
            true
        }
    }
}

impl<H: KeyHash> Default for Trie<H> {
    fn default() -> Self {
        Trie::new()
    }
}

impl<H: KeyHash> Clone for Trie<H> {
    fn clone(&self) -> Self {
        Trie { root: self.root.clone(), len: self.len, hasher: self.hasher }
    }
}

impl<H> fmt::Debug for Trie<H> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}
