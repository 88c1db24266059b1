//! The bytes that a client has sent, from the first that the primary has not reported as executed.
//!
//! ```text
//!   │··· on their way, or waiting at the primary ···│··· not forwarded ···│
//!   first                                           forwarded                  positions count from the start of the link
//! ```

use alloc::collections::VecDeque;
use alloc::vec::Vec;

/// The maximum number of forwarded bytes that are kept. A session with more unexecuted bytes than this at a handover is closed.
pub const KEPT_BYTES_MAX: usize = 16 << 20;
/// The capacity of a full buffer: the kept bytes, and those that are not forwarded yet. Growth by doubling would take
/// up to twice as much.
const FULL_BYTES: usize = KEPT_BYTES_MAX + (2 << 20);
/// An empty buffer keeps at most this capacity.
const SPARE_BYTES: usize = 64 << 10;

/// A client's requests that the primary has not reported as executed.
#[derive(Debug)]
pub struct Requests {
    bytes: VecDeque<u8>,
    first: u64,
    forwarded: u64,
}

impl Requests {
    pub fn new(bytes: Vec<u8>) -> Self {
        Self { bytes: bytes.into(), first: 0, forwarded: 0 }
    }

    pub fn check_invariants(&self) {
        assert!((self.first..=self.end()).contains(&self.forwarded), "all bytes that were not forwarded are kept");
    }

    pub fn push(&mut self, bytes: &[u8]) {
        let len = self.bytes.len() + bytes.len();
        if len > self.bytes.capacity() && (KEPT_BYTES_MAX / 2..FULL_BYTES).contains(&len) {
            self.bytes.reserve_exact(FULL_BYTES - self.bytes.len());
        }
        self.bytes.extend(bytes);
    }

    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// The memory of the buffer, in bytes.
    pub fn capacity(&self) -> usize {
        self.bytes.capacity()
    }

    pub fn forwarded(&self) -> u64 {
        self.forwarded
    }

    pub fn unforwarded_len(&self) -> usize {
        self.bytes.len() - (self.forwarded - self.first) as usize
    }

    /// The position after the last byte.
    #[inline]
    pub fn end(&self) -> u64 {
        self.first + self.bytes.len() as u64
    }

    /// The bytes from `position` on. That position must still be in the buffer.
    pub fn after(&self, position: u64) -> [&[u8]; 2] {
        let (start, (front, back)) = ((position - self.first) as usize, self.bytes.as_slices());
        [&front[start.min(front.len())..], &back[start.saturating_sub(front.len())..]]
    }

    /// The forwarded bytes from `position` on, if they are still kept.
    pub fn in_flight(&mut self, position: u64) -> Option<&[u8]> {
        let start = position.checked_sub(self.first)? as usize;
        Some(&self.bytes.make_contiguous()[start..(self.forwarded - self.first) as usize])
    }

    /// All buffered bytes. The primary must have executed everything that was forwarded.
    pub fn front(&mut self) -> &[u8] {
        assert_eq!(self.first, self.forwarded, "nothing is in flight");
        self.bytes.make_contiguous()
    }

    /// Takes the first bytes of [`Requests::front`] out, as if the client had never sent them.
    pub fn remove_front(&mut self, len: usize) {
        assert_eq!(self.first, self.forwarded, "nothing is in flight");
        self.bytes.drain(..len);
        self.forget(self.first);
    }

    /// Compares the buffer with `prefix`: `None` if they differ, `Some(false)` if they match so far, `Some(true)` if all of `prefix` is
    /// there.
    pub fn begins_like(&self, prefix: &[u8]) -> Option<bool> {
        self.bytes.iter().zip(prefix).all(|(ours, its)| ours == its).then_some(self.bytes.len() >= prefix.len())
    }

    /// Whether the bytes before `position` are kept and end with `suffix`, whatever their case.
    pub fn has_before(&self, position: u64, suffix: &[u8]) -> bool {
        let Some(start) = position.checked_sub(self.first + suffix.len() as u64) else { return false };
        self.bytes.range(start as usize..).zip(suffix).all(|(ours, its)| ours.eq_ignore_ascii_case(its))
    }

    /// Appends the bytes that were not forwarded to `out`, and keeps at most `kept_max` of the forwarded ones.
    pub fn forward(&mut self, out: &mut Vec<u8>, kept_max: usize) {
        for bytes in self.after(self.forwarded) {
            out.extend_from_slice(bytes);
        }
        self.forwarded = self.end();
        self.forget(self.forwarded.saturating_sub(kept_max as u64));
    }

    /// Keeps at most `kept_max` of the forwarded bytes, and frees the memory of the others.
    pub fn shrink(&mut self, kept_max: usize) {
        self.forget(self.forwarded.saturating_sub(kept_max as u64));
        self.bytes.shrink_to(2 * kept_max);
    }

    /// Drops the bytes before `position`, which must all have been forwarded.
    pub fn forget(&mut self, position: u64) {
        assert!(position <= self.forwarded, "only forwarded bytes are forgotten");
        self.bytes.drain(..position.saturating_sub(self.first) as usize);
        self.first = self.first.max(position);
        if self.bytes.is_empty() && self.bytes.capacity() > SPARE_BYTES {
            self.bytes = VecDeque::new();
        }
    }

    /// Prepares for a new link, which gets `replay` and then the bytes from `executed` on. Returns false if those are no longer kept.
    pub fn rewind(&mut self, executed: u64, mut replay: Vec<u8>) -> bool {
        if executed < self.first {
            return false;
        }
        self.forget(executed);
        replay.extend(&self.bytes);
        *self = Self::new(replay);
        true
    }

    pub fn into_bytes(self) -> Vec<u8> {
        assert_eq!(self.forwarded, 0, "bytes that a primary may have run are not run again");
        self.bytes.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_without_replies_takes_little_more_than_what_is_kept() {
        let mut requests = Requests::new(Vec::new());
        for _ in 0..200 {
            requests.push(&[0; 250_000]);
            requests.forward(&mut Vec::new(), KEPT_BYTES_MAX);
        }
        assert!((KEPT_BYTES_MAX..KEPT_BYTES_MAX / 4 * 5).contains(&requests.capacity()));
    }
}
