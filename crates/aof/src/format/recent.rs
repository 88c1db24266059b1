//! The last bytes of the replication stream, collected while a start replays them, so that the backlog needs no further read.

use crate::format::messages;
use std::collections::VecDeque;
use std::ops::Range;

/// Collects nothing by default.
#[derive(Debug, Default)]
pub(crate) struct Recent {
    /// The most bytes to keep.
    limit: usize,
    /// The file's bytes after the last whole append, and the place of the first one. Earlier bytes are ignored.
    unmarked: Vec<u8>,
    unmarked_at: u64,
    /// The appends whose bytes have not come yet: their places in the file, and their offsets in the stream.
    announced: Vec<(Range<u64>, Range<u64>)>,
    stream: VecDeque<u8>,
    /// The offset after `stream`.
    end: u64,
}

impl Recent {
    /// Keeps `limit` bytes of the next file, which has `file_len` bytes.
    pub fn new(limit: u64, file_len: u64) -> Self {
        // The marks of short appends take more room than their commands.
        let unmarked_at = file_len.saturating_sub(limit.saturating_mul(3));
        let stream = VecDeque::with_capacity(limit.min(file_len) as usize);
        Self { limit: limit as usize, unmarked_at, stream, ..Self::default() }
    }

    /// A valid mark says that these bytes of the file are the stream between these offsets.
    pub fn announce(&mut self, place: Range<u64>, offsets: Range<u64>) {
        if self.limit > 0 && place.start >= self.unmarked_at {
            self.announced.push((place, offsets));
        }
    }

    /// The reader has passed these bytes, which begin at the place `at`.
    pub fn take(&mut self, at: u64, bytes: &[u8]) {
        if self.limit == 0 || at + bytes.len() as u64 <= self.unmarked_at {
            return;
        }
        self.unmarked.extend_from_slice(&bytes[self.unmarked_at.saturating_sub(at) as usize..]);

        let mut used = 0;
        for (place, offsets) in std::mem::take(&mut self.announced) {
            used = (place.end - self.unmarked_at) as usize;
            self.append((place.start - self.unmarked_at) as usize..used, offsets);
        }

        // A file without marks must not fill the memory.
        if self.unmarked.len() - used > self.limit {
            used = self.unmarked.len();
        }
        self.unmarked.drain(..used);
        self.unmarked_at += used as u64;
    }

    fn append(&mut self, part: Range<usize>, offsets: Range<u64>) {
        if offsets.start != self.end {
            self.stream.clear();
        }
        self.end = offsets.end;

        messages::unwrap_all(&mut self.unmarked[part.clone()]);
        let bytes = &self.unmarked[part.start.max(part.end.saturating_sub(self.limit))..part.end];
        self.stream.drain(..(self.stream.len() + bytes.len()).saturating_sub(self.limit));
        self.stream.extend(bytes);
    }

    /// Puts what was collected from an earlier file before this, if nothing lies between.
    pub fn prepend(&mut self, mut earlier: Self) {
        if self.stream.is_empty() {
            *self = earlier;
        } else if earlier.end + self.stream.len() as u64 == self.end {
            earlier.stream.reserve_exact(self.stream.len());
            earlier.stream.append(&mut self.stream);
            self.stream = earlier.stream;
        }
    }

    /// What was collected of the stream between these offsets. It ends at their end, or is empty.
    pub fn finish(mut self, offsets: Range<u64>) -> Vec<u8> {
        if self.end != offsets.end {
            return Vec::new();
        }

        self.stream.drain(..self.stream.len().saturating_sub((offsets.end - offsets.start) as usize));
        self.stream.into()
    }
}
