//! The replication log: one stream of bytes, kept as far back as a reader may need it.
//!
//! ```text
//!   first                                                      end
//!     │ block 16 KiB │ block │ block │ …            │ block │   │
//!     └──────────────┴───────┴───────┴──────────────┴───────┴───┘
//!            ▲ slow replica's cursor        ▲ backlog begins   ▲ others
//! ```
//!
//! Readers hold a position, not a copy: a slow replica costs the blocks back to its position and nothing else. The
//! backlog is a reader too. [`Log::trim`] asks each reader what it [needs](Needs), and drops whole blocks.
//!
//! The oldest blocks may be spilled to a disk. The driver takes full blocks with [`Log::lend`], and reports its
//! progress with [`Log::stored`]. Spilled blocks stay part of the log, but are read from the disk.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// The size of a block.
const BLOCK_BYTES: usize = 16 << 10;
/// The least distance between two noted boundaries.
const BOUNDARY_BYTES: u64 = 4 << 10;

/// The part of the log that must be kept for a reader, in memory or on the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Needs {
    /// Nothing: the reader has not begun to read, or takes whatever is there.
    Nothing,
    /// Everything from this position on, which the reader has not read yet.
    From(u64),
    /// This many bytes at the end of the log, as a backlog for replicas that may reconnect.
    Last(u64),
}

impl Needs {
    /// The first position that the reader needs, if the log ends at `end`.
    fn first(self, end: u64) -> u64 {
        match self {
            Self::Nothing => end,
            Self::From(position) => position,
            Self::Last(bytes) => end.saturating_sub(bytes),
        }
    }
}

/// The replication stream, as far back as a reader may need it.
#[derive(Debug, Default)]
pub struct Log {
    /// The blocks in memory, all full but the last.
    blocks: VecDeque<Arc<Vec<u8>>>,
    /// The position of the first byte that is kept.
    first: u64,
    /// The position of the first byte in memory. Earlier bytes are on the disk.
    first_in_memory: u64,
    /// The position after the last byte.
    end: u64,
    /// How often the log was restarted.
    restarts: u64,
    /// A sample of the positions in memory at which a command begins, in ascending order.
    boundaries: VecDeque<u64>,
}

impl Log {
    /// An empty log whose next byte has this position.
    pub fn starting_at(position: u64) -> Self {
        Self { first: position, first_in_memory: position, end: position, ..Self::default() }
    }

    /// The position after the last byte: the replication offset.
    #[inline]
    pub fn end(&self) -> u64 {
        self.end
    }

    /// The position of the first byte that is still kept.
    pub fn first(&self) -> u64 {
        self.first
    }

    /// The position of the first byte that is in memory.
    pub fn first_in_memory(&self) -> u64 {
        self.first_in_memory
    }

    /// How often the log was restarted. Blocks that were stored elsewhere before a restart are no longer part of the
    /// log.
    pub fn restarts(&self) -> u64 {
        self.restarts
    }

    /// How many bytes are kept.
    pub fn len(&self) -> u64 {
        self.end - self.first
    }

    /// Whether nothing is kept.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The bytes of memory that the log uses.
    pub fn memory_bytes(&self) -> usize {
        /// The reference counts and the `Vec` header in front of each block, as the allocator rounds them.
        const HEADER_BYTES: usize = 48;
        let slots = if self.blocks.is_empty() { 0 } else { self.blocks.capacity() * size_of::<usize>() };
        self.blocks.len() * (BLOCK_BYTES + HEADER_BYTES) + slots
    }

    /// Appends to the stream.
    pub fn push(&mut self, mut bytes: &[u8]) {
        self.end += bytes.len() as u64;
        while !bytes.is_empty() {
            let room = self.blocks.back().map_or(0, |block| BLOCK_BYTES - block.len());
            if room == 0 {
                self.blocks.push_back(Arc::new(Vec::with_capacity(BLOCK_BYTES)));
                continue;
            }

            let (now, later) = bytes.split_at(room.min(bytes.len()));
            let block = self.blocks.back_mut().and_then(Arc::get_mut);
            block.expect("only full blocks are lent, so the last one is ours alone").extend_from_slice(now);
            bytes = later;
        }
    }

    /// The contiguous bytes from `position` to the end of its block. Empty at the end of the log.
    ///
    /// # Panics
    /// When `position` is not in memory any more or lies beyond the end.
    pub fn read(&self, position: u64) -> &[u8] {
        assert!(
            (self.first_in_memory..=self.end).contains(&position),
            "a reader's position is kept until it has passed"
        );

        let skip = (position - self.first_in_memory) as usize;
        // Every block but the last is full, and blocks are dropped only whole, so a division finds the block.
        let index = skip / BLOCK_BYTES;
        let within = skip % BLOCK_BYTES;
        self.blocks.get(index).map_or(&[], |block| &block[within..])
    }

    /// Notes that a command begins at this position.
    #[inline]
    pub fn note_boundary(&mut self, position: u64) {
        if self.boundaries.back().is_none_or(|last| position >= last + BOUNDARY_BYTES) {
            self.boundaries.push_back(position);
        }
    }

    /// The last noted boundary in memory that is not after `position`.
    pub fn boundary_before(&self, position: u64) -> Option<u64> {
        let count = self.boundaries.partition_point(|boundary| *boundary <= position);
        Some(self.boundaries[count.checked_sub(1)?])
    }

    /// The first noted boundary in memory that is not before `position`.
    pub fn boundary_from(&self, position: u64) -> Option<u64> {
        self.boundaries.get(self.boundaries.partition_point(|boundary| *boundary < position)).copied()
    }

    /// Copies the part of the log that is in memory. The copy shares all full blocks.
    pub fn copy(&self) -> Self {
        let mut blocks = self.blocks.clone();
        if let Some(last) = blocks.back_mut() {
            Arc::make_mut(last);
        }
        Self { blocks, first: self.first_in_memory, boundaries: self.boundaries.clone(), ..*self }
    }

    /// Drops the blocks that no reader needs.
    pub fn trim(&mut self, readers: impl Iterator<Item = Needs>) {
        let keep_from = readers.map(|needs| needs.first(self.end)).min().unwrap_or(self.end);
        if self.first < self.first_in_memory {
            self.first = keep_from.clamp(self.first, self.first_in_memory);
        }
        if self.first == self.first_in_memory {
            self.release(keep_from);
            self.first = self.first_in_memory;
        }
    }

    /// Drops full blocks that end at `position` or before.
    fn release(&mut self, position: u64) {
        while let Some(block) = self.blocks.front() {
            let block_end = self.first_in_memory + block.len() as u64;
            if block_end > position || self.blocks.len() == 1 {
                break;
            }
            self.first_in_memory = block_end;
            self.blocks.pop_front();
        }

        while self.boundaries.front().is_some_and(|boundary| *boundary < self.first_in_memory) {
            self.boundaries.pop_front();
        }
    }

    /// The full block that begins at `position`, to be stored elsewhere; `None` where no full block begins.
    pub fn lend(&self, position: u64) -> Option<Arc<Vec<u8>>> {
        let skip = position.checked_sub(self.first_in_memory)?;
        let block = self.blocks.get((skip / BLOCK_BYTES as u64) as usize)?;
        (skip.is_multiple_of(BLOCK_BYTES as u64) && block.len() == BLOCK_BYTES).then(|| block.clone())
    }

    /// Drops the blocks before `position` from memory, because they have been stored elsewhere.
    pub fn stored(&mut self, position: u64) {
        self.release(position);
    }

    /// Discards everything and continues at `position`, because another history begins.
    pub fn restart(&mut self, position: u64) {
        *self = Self { restarts: self.restarts + 1, ..Self::starting_at(position) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;

    #[test]
    fn readers_see_the_stream_whatever_is_trimmed_behind_them() {
        let mut log = Log::starting_at(1000);
        let mut model: Vec<u8> = vec![];
        let mut cursor = 1000;
        for step in 0u32..4000 {
            let bytes: Vec<u8> = (0..step % 311).map(|i| (step + i) as u8).collect();
            log.push(&bytes);
            model.extend_from_slice(&bytes);
            if step % 7 == 0 {
                while cursor < log.end() {
                    let chunk = log.read(cursor);
                    let at = (cursor - 1000) as usize;
                    assert_eq!(chunk, &model[at..at + chunk.len()]);
                    cursor += chunk.len() as u64;
                }
                log.trim([Needs::From(cursor), Needs::Last(100_000)].into_iter());
            }
        }
        assert_eq!(log.end(), 1000 + model.len() as u64);
        assert!(log.len() >= 100_000 && log.len() < 100_000 + 2 * BLOCK_BYTES as u64);
        assert!(log.read(log.end()).is_empty());
    }

    #[test]
    fn stored_blocks_leave_the_memory_and_stay_in_the_log() {
        let block = BLOCK_BYTES as u64;
        let mut log = Log::starting_at(500);
        log.push(&vec![7; 10 * BLOCK_BYTES + 9]);
        assert_eq!(log.lend(500).map(|b| b.len()), Some(BLOCK_BYTES));
        assert!(log.lend(501).is_none() && log.lend(500 + 10 * block).is_none() && log.lend(499).is_none());
        log.stored(500 + 3 * block + 1);
        assert_eq!((log.first(), log.first_in_memory()), (500, 500 + 3 * block));
        assert_eq!(log.memory_bytes() / BLOCK_BYTES, 8);
        log.trim([Needs::From(500 + block), Needs::Nothing].into_iter());
        assert_eq!((log.first(), log.first_in_memory()), (500 + block, 500 + 3 * block));
        log.trim([Needs::From(500 + 5 * block), Needs::Last(1)].into_iter());
        assert_eq!((log.first(), log.first_in_memory()), (500 + 5 * block, 500 + 5 * block));
        // A block that was lent stays complete, so its borrower can still write all of it.
        let lent = log.lend(log.first_in_memory()).unwrap();
        log.push(&[1, 2, 3]);
        assert_eq!(lent.len(), BLOCK_BYTES);
        assert_eq!(log.read(500 + 10 * block), [7, 7, 7, 7, 7, 7, 7, 7, 7, 1, 2, 3]);
    }

    #[test]
    fn a_copy_keeps_the_bytes_and_boundaries_that_the_log_drops() {
        let mut log = Log::starting_at(100);
        for _ in 0..10 {
            log.note_boundary(log.end());
            log.push(&[7; 5000]);
        }
        let copy = log.copy();
        log.push(&[8; 5000]);
        log.trim([Needs::Last(10_000)].into_iter());

        assert_eq!([99, 100, 5099, 5100].map(|at| copy.boundary_before(at)), [None, Some(100), Some(100), Some(5100)]);
        assert_eq!((copy.end(), copy.read(50_099)), (50_100, &[7][..]));
        assert_eq!(log.first_in_memory(), 100 + 2 * BLOCK_BYTES as u64);
        assert_eq!([35_099, 35_100].map(|at| log.boundary_before(at)), [None, Some(35_100)]);
    }

    #[test]
    fn a_slow_reader_holds_the_log_back() {
        let mut log = Log::default();
        log.push(&vec![7; 10 * BLOCK_BYTES]);
        log.trim([Needs::From(BLOCK_BYTES as u64 * 3)].into_iter());
        assert_eq!(log.first(), BLOCK_BYTES as u64 * 3);
        log.trim([Needs::Nothing].into_iter());
        assert_eq!(log.first(), BLOCK_BYTES as u64 * 9);
    }
}
