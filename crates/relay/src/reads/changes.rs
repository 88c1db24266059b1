//! When each key of a replica last changed, so that only the reads of a key with an uncommitted change have to wait.

use super::api::Position;
use alloc::vec::Vec;

/// Keys whose hashes agree in so many values share an entry. That can only make a read wait longer.
const ENTRIES: usize = 4096;

/// For each key, an offset at or after its last change.
#[derive(Debug, Default)]
pub struct Changes {
    /// The entries cover the stream up to here.
    end: Option<Position>,
    /// The last change that may have touched any key.
    any_key: u64,
    /// Empty until the first change of one key.
    keys: Vec<u64>,
}

impl Changes {
    /// The data is at this position. Whatever was applied without a report may have changed any key.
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

    /// The offset from which on the key with this hash has had its present value, or a later one.
    #[inline]
    pub fn offset_of(&self, hash: u64) -> u64 {
        self.any_key.max(self.keys.get(hash as usize % ENTRIES).copied().unwrap_or(0))
    }
}
