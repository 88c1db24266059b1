//! When each key of a replica last changed, so that only the reads of a key with an uncommitted change have to wait.

use crate::api::reads::Position;
use alloc::vec::Vec;

/// The size of the table. Keys whose hashes are equal modulo this size share an entry, which can only make a read wait longer.
const ENTRIES: usize = 4096;

/// For each key, an offset at or after its last change.
#[derive(Debug, Default)]
pub struct Changes {
    /// The entries cover the stream up to here.
    end: Option<Position>,
    /// The offset of the last change that may have touched any key.
    any_key: u64,
    /// The offsets, indexed by key hash. Empty until the first change is noted.
    keys: Vec<u64>,
}

impl Changes {
    /// Moves to the replica's applied position. Any part of the stream that was applied without a call of `note` may have changed any key.
    pub fn catch_up(&mut self, position: Position) {
        if self.end == Some(position) {
            return;
        }
        if self.end.is_some_and(|end| end.history != position.history || end.offset > position.offset) {
            self.keys.clear();
        }
        (self.end, self.any_key) = (Some(position), position.offset);
    }

    /// The stream from the offset `start` to `end` has changed the keys with these hashes. `None` stands for any key.
    pub fn note(&mut self, start: u64, end: Position, keys: impl Iterator<Item = Option<u64>>) {
        self.catch_up(Position { offset: start.min(end.offset), ..end });
        self.end = Some(end);
        self.keys.resize(ENTRIES, 0);
        for key in keys {
            match key {
                Some(hash) => self.keys[hash as usize % ENTRIES] = end.offset,
                None => self.any_key = end.offset,
            }
        }
    }

    /// An offset at or after the last change of the key with this hash.
    #[inline]
    pub fn offset_of(&self, hash: u64) -> u64 {
        self.any_key.max(self.keys.get(hash as usize % ENTRIES).copied().unwrap_or(0))
    }
}
