//! Removal, and giving back the room that it leaves.
//!
//! Why: a trie that has been much larger must not keep its leaves at a few entries each.
//!
//! Idea: a leaf that has become small takes in its neighbours if they are small leaves as well; a node whose only child is
//! a leaf gives way to it. Leaves split at a fill of 64 and join at 32, so that coming and going around a size costs nothing.
//!
//! Limits: only the neighbourhood of the removed entry is looked at, so an empty leaf between two nodes stays until one of them shrinks.

use super::leaf::LeafMut;
use super::raw::{Link, Node, Part};
use super::{LEVELS, Trie, byte_at};
use crate::entry::{Entry, EntryRef};
use crate::hasher::KeyHash;

/// A leaf of this fill or less looks at its neighbours.
const SMALL: usize = 16;
/// The highest fill of a leaf that takes the place of its node. Leaves that cannot be split stay where they are.
const GIVES_WAY: usize = 48;
/// The highest fill of two leaves that are joined.
const JOINED: usize = 32;

impl<H: KeyHash> Trie<H> {
    /// Takes out the entry with this key and gives it up; whether it was there.
    pub(crate) fn delete(&mut self, hash: u64, key: &[u8]) -> bool {
        let removed = self.remove_seen(hash, key, |_| ());
        removed.map(|((), boxed)| boxed.inspect(Entry::note_if_kept)).is_some()
    }

    /// Takes out the entry with this key.
    pub fn remove(&mut self, hash: u64, key: &[u8]) -> Option<Entry> {
        let (unpacked, boxed) =
            self.remove_seen(hash, key, |entry| entry.boxed().is_none().then(|| entry.to_entry()))?;
        unpacked.or(boxed)
    }

    /// Takes out the entry with this key after `see` has seen it, and returns it if it was boxed. A packed one needs no allocation.
    #[inline]
    pub(crate) fn remove_seen<R>(
        &mut self,
        hash: u64,
        key: &[u8],
        see: impl FnOnce(EntryRef<'_>) -> R,
    ) -> Option<(R, Option<Entry>)> {
        // A key that is not there must not unshare anything.
        let (at, entry) = self.locate(hash, key)?;
        Some((see(entry), self.remove_at(hash, at)))
    }

    /// Takes out the entry with this number in the leaf of `hash`.
    fn remove_at(&mut self, hash: u64, at: usize) -> Option<Entry> {
        let root = self.root.as_mut()?;
        let mut links: [*mut Link; LEVELS + 1] = [std::ptr::null_mut(); LEVELS + 1];
        let mut depth = 0;
        links[0] = root;

        let entry = loop {
            // SAFETY: the link is inside a part that this trie alone holds (or is the root), and no other reference to it is in use.
            let link = unsafe { &mut *links[depth] };
            link.make_unique();
            match link.part() {
                Part::Node(node) => {
                    depth += 1;
                    links[depth] = node.child(byte_at(hash, depth - 1));
                }
                // The copy of a shared leaf has the same numbers.
                Part::Leaf(_) => break LeafMut::new(link).remove(at),
            }
        };

        self.len -= 1;
        if self.len == 0 {
            self.root = None;
            return entry;
        }

        let mut has_joined = false;
        while depth > 0 {
            // SAFETY: all links on the way are inside parts that this trie alone holds; a turn changes only the two lowest ones
            // still in use, and the next one looks at the parts anew.
            let parent = unsafe { &mut *links[depth - 1] };
            match join_neighbours(parent, byte_at(hash, depth - 1)) {
                Joined::Nothing => break,
                Joined::Leaves => depth = 0,
                Joined::WithNode => depth -= 1,
            }
            has_joined = true;
        }

        if has_joined {
            self.forget_leaf_counts(hash);
        }
        entry
    }
}

/// What became of a leaf that has lost an entry.
enum Joined {
    Nothing,
    /// It has taken in a neighbour.
    Leaves,
    /// It has taken the place of its node.
    WithNode,
}

/// Joins the small leaf that owns `byte` with its neighbours.
fn join_neighbours(parent: &mut Link, byte: u8) -> Joined {
    let Part::Node(node) = parent.part() else { unreachable!("a link above another leads to a node") };
    // SAFETY: the caller holds the node alone.
    let own_fill = match unsafe { (*node.child(byte)).part() } {
        Part::Leaf(leaf) => leaf.fill(),
        Part::Node(_) => return Joined::Nothing,
    };

    let children = node.len();
    if own_fill <= SMALL {
        let (lo, _) = node.range(byte);
        if lo > 0 {
            join(node, byte, (lo - 1) as u8);
        }
        let (_, hi) = node.range(byte);
        if hi < 256 {
            join(node, byte, hi as u8);
        }
    }

    // SAFETY: the caller holds the node alone.
    let only_and_small = node.len() == 1
        && matches!(unsafe { (*node.child(byte)).part() }, Part::Leaf(leaf) if leaf.fill() <= GIVES_WAY);
    if !only_and_small {
        return if node.len() < children { Joined::Leaves } else { Joined::Nothing };
    }

    let child = Node::take_only_child(parent);
    *parent = child;
    Joined::WithNode
}

/// Moves the entries of a neighbouring leaf into the leaf of `byte`, if both fit.
fn join(node: Node, byte: u8, neighbour: u8) {
    // SAFETY: the caller holds the node alone, and no other reference to its links is in use.
    unsafe {
        let Part::Leaf(own) = (*node.child(byte)).part() else { return };
        let Part::Leaf(other) = (*node.child(neighbour)).part() else { return };
        if own.fill() + other.fill() > JOINED {
            return;
        }
        let gone = node.remove_child(neighbour, byte);
        // Only now is the place of the own link settled.
        LeafMut::new(&mut *node.child(byte)).absorb(gone);
    }
}
