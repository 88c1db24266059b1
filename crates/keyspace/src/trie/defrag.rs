//! Moves a trie's parts for defragmentation, one leaf at a time in the order of hashes.

use super::leaf::LeafMut;
use super::raw::Part;
use super::{Trie, byte_at};
use crate::defrag::Mover;
use crate::entry::Entry;
use crate::hasher::KeyHash;

impl<H: KeyHash> Trie<H> {
    /// Moves the leaf at `cursor` and the nodes that begin there, and passes the leaf's boxed entries to `each`, which must keep
    /// their keys and expiries. Returns the next cursor, which is below 2⁶³; 0 after the last leaf.
    pub(crate) fn defragment(
        &mut self,
        cursor: u64,
        mover: &mut Mover,
        mut each: impl FnMut(&mut Entry, &mut Mover),
    ) -> u64 {
        let next = self.leaf_at(cursor).map_or(0, |leaf| leaf.end);
        let hash = cursor << 1;
        let mut level = 0;
        let mut below = self.root.as_mut();

        while let Some(link) = below.take().filter(|link| link.is_unique()) {
            let has_moved = (!link.is_node() || hash << (8 * level) == 0) && link.relocate(mover);
            match link.part() {
                // SAFETY: only this trie holds the node, and no other reference to the child's link is in use.
                Part::Node(node) => below = Some(unsafe { &mut *node.child(byte_at(hash, level)) }),
                Part::Leaf(leaf) => {
                    if H::IS_KEYSPACE {
                        let keys = if has_moved { &mut mover.moves.keys } else { &mut mover.moves.skipped_keys };
                        *keys += leaf.records() as u64;
                    }
                    LeafMut::new(link).boxed_mut().iter_mut().for_each(|entry| each(entry, mover));
                }
            }
            level += 1;
        }
        next
    }
}
