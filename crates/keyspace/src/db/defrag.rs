//! A database's steps of defragmentation: through its keys, and through one big value.

use super::Db;
use crate::defrag::{Mover, Unfinished};

impl Db {
    /// Moves one leaf of keys and the first part of each value; the keys of bigger values go to `unfinished`. Returns the next cursor,
    /// 0 at the end.
    pub(crate) fn defragment_keys(&mut self, cursor: u64, mover: &mut Mover, unfinished: &mut Vec<Unfinished>) -> u64 {
        self.trie.defragment(cursor, mover, |entry, mover| {
            let before = mover.moves.parts;
            entry.relocate(mover);
            let next = entry.defragment_value(0, mover);
            if next != 0 {
                unfinished.push((entry.key().into(), next));
            }
            if mover.moves.parts > before {
                mover.moves.keys += 1;
            } else {
                mover.moves.skipped_keys += 1;
            }
            self.indexes.fields.relocate(entry, mover);
        })
    }

    /// Continues with the value of a key, which may have been replaced meanwhile. Returns the next cursor, 0 at the end.
    pub(crate) fn defragment_value(&mut self, key: &[u8], cursor: u64, mover: &mut Mover) -> u64 {
        self.trie.find_mut(self.hash(key), key).map_or(0, |entry| entry.defragment_value(cursor, mover))
    }
}
