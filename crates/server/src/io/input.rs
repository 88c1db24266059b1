//! Bytes that a connection has sent and that have not been executed yet.
//!
//! ```text
//!   |··· run ···|··· still to be run ···|
//!   0           start                   bytes.len()
//! ```
//!
//! A long argument arrives in many pieces. The buffer grows to at most four times the bytes received, so a client
//! cannot force an allocation by announcing a length. The last step is exactly the size of the request, so growing
//! copies a third of the argument in total.
//!
//! A client may send a pipeline of hundreds of megabytes while its replies wait, and the server then executes it piece
//! by piece. The buffer is therefore compacted only when more than half of it is consumed: each byte moves at most
//! once.

use std::ops::Deref;

/// A buffer larger than this is given back to the allocator when it is empty.
pub const KEPT_BYTES_MAX: usize = 256 << 10;

/// The buffer of an unfinished request has the request's size divided by a power of this factor. The smallest such size
/// that fits is used, so the buffer never exceeds the bytes received by more than this factor.
const GROWTH: usize = 4;

/// The bytes, in order of arrival.
#[derive(Debug, Default)]
pub struct Input {
    bytes: Vec<u8>,
    start: usize,
}

impl Input {
    /// Appends received bytes.
    pub fn extend_from_slice(&mut self, more: &[u8]) {
        self.bytes.extend_from_slice(more);
    }

    /// Appends received bytes to an unfinished request that needs at least `wanted` bytes.
    pub fn extend_towards(&mut self, wanted: usize, more: &[u8]) {
        let len = self.len() + more.len();
        if len < wanted && self.start + len > self.bytes.capacity() {
            let mut room = wanted;
            while room / GROWTH >= len {
                room /= GROWTH;
            }
            self.bytes.reserve_exact(room - self.len());
        }
        self.bytes.extend_from_slice(more);
    }

    /// Drops the first `len` bytes, or all bytes if there are fewer.
    pub fn consume(&mut self, len: usize) {
        self.start = self.start.saturating_add(len).min(self.bytes.len());
        if self.start == self.bytes.len() {
            self.clear();
        } else if self.start > self.bytes.len() / 2 {
            self.bytes.drain(..self.start);
            self.start = 0;
        }
    }

    /// Drops all bytes.
    pub fn clear(&mut self) {
        self.start = 0;
        self.bytes.clear();
        if self.bytes.capacity() > KEPT_BYTES_MAX {
            self.bytes = Vec::new();
        }
    }

    /// The allocated size in bytes.
    pub fn capacity(&self) -> usize {
        self.bytes.capacity()
    }
}

impl From<Vec<u8>> for Input {
    fn from(bytes: Vec<u8>) -> Self {
        Self { bytes, start: 0 }
    }
}

impl Deref for Input {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        &self.bytes[self.start..]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_left_is_what_was_not_consumed() {
        let all: Vec<u8> = (0..200_000u32).flat_map(u32::to_le_bytes).collect();
        let (mut input, mut at, mut end) = (Input::default(), 0, 0);
        for step in (1..2000).cycle() {
            let more = (end + 3 * step).min(all.len());
            input.extend_from_slice(&all[end..more]);
            end = more;
            assert_eq!(input[..], all[at..end]);
            at = (at + 2 * step).min(end);
            input.consume(2 * step);
            if at == all.len() {
                break;
            }
        }
        assert!(input.is_empty() && input.capacity() <= KEPT_BYTES_MAX);
    }

    #[test]
    fn the_buffer_of_a_long_argument_grows_with_what_has_come_and_no_further_than_it_needs() {
        let (wanted, piece) = (100_000_000, vec![1; 10_000]);
        let (mut input, mut copied, mut capacity) = (Input::default(), 0, 0);
        while input.len() < wanted {
            let before = input.len();
            input.extend_towards(wanted, &piece);
            if input.capacity() != capacity {
                capacity = input.capacity();
                copied += before;
            }
            let allowed = (input.len() + piece.len()) * GROWTH;
            assert!(capacity <= allowed, "{capacity} for {}", input.len());
        }
        assert!(capacity <= wanted + piece.len(), "{capacity}");
        assert!(copied <= wanted / 3 + wanted / 10, "{copied} bytes were copied");
    }

    #[test]
    fn a_long_pipeline_is_not_moved_for_each_piece_of_it() {
        let mut input = Input::from(vec![1; 1 << 20]);
        let mut moved = 0;
        while !input.is_empty() {
            let before = input.start;
            input.consume(100);
            if input.start < before {
                moved += input.len();
            }
        }
        assert!(moved <= 1 << 20, "{moved}");
    }
}
