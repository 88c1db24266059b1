//! Bytes that a connection has sent and that have not been executed yet.
//!
//! ```text
//!   |··· run ···|··· still to be run ···|
//!   0           start                   bytes.len()
//! ```
//!
//! A long argument arrives in many pieces. The buffer grows to at most four times the bytes received, so a client
//! cannot force an allocation by announcing a length. The last step fits the whole request, so growing copies
//! less than half of the argument in total.
//!
//! A client may send a pipeline of hundreds of megabytes while its replies wait, and the server then executes it piece
//! by piece. The buffer is therefore compacted only when more than half of it is consumed: each byte moves at most
//! once.
//!
//! The value of a long `SET` is kept [apart](super::values). Offsets and the slice leave it out.

use super::values::{Value, Values};
use bytes::BufMut;
use keyspace::{Arriving, Source};
use std::ops::{Deref, Range};

/// A buffer larger than this is given back to the allocator when it is empty.
pub const KEPT_BYTES_MAX: usize = 256 << 10;

/// The buffer of an unfinished request has the request's size divided by a power of this factor. The smallest such size
/// that fits is used, so the buffer never exceeds the bytes received by more than this factor.
const GROWTH: usize = 4;

/// The buffer of a request of this length gets room for the requests that arrive with its end. Growing for them would copy all of it.
const LONG_REQUEST_BYTES: usize = 4 << 20;
/// The request's length divided by this is that room. It takes no memory until it is written to.
const SLACK_DIVISOR: usize = 4;

/// How many bytes are read after a long value: enough for the end of its request, and for the next request up to its value.
const TAIL_BYTES: usize = 512;

/// The bytes, in order of arrival.
#[derive(Debug, Default)]
pub struct Input {
    bytes: Vec<u8>,
    start: usize,
    /// The long values that are kept apart. `None` instead of an empty `Values`.
    values: Option<Box<Values>>,
}

impl Input {
    /// Appends received bytes.
    pub fn extend_from_slice(&mut self, more: &[u8]) {
        let more = self.fill_value(more);
        self.bytes.extend_from_slice(more);
    }

    /// Gives an arriving value its share of the received bytes, and returns the rest.
    #[inline]
    fn fill_value<'a>(&mut self, more: &'a [u8]) -> &'a [u8] {
        let end = self.len();
        self.values.as_mut().map_or(more, |values| values.fill(end, more))
    }

    /// Appends received bytes to an unfinished request that needs at least `wanted` bytes.
    pub fn extend_towards(&mut self, wanted: usize, more: &[u8]) {
        let more = self.fill_value(more);
        let len = self.len() + more.len();
        if len < wanted && self.start + len > self.bytes.capacity() {
            let mut room = if wanted < LONG_REQUEST_BYTES { wanted } else { wanted + wanted / SLACK_DIVISOR };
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
            return self.clear();
        }
        if let Some(values) = &mut self.values {
            values.consume(len);
            self.values.take_if(|values| values.is_empty());
        }
        if self.start > self.bytes.len() / 2 {
            self.bytes.drain(..self.start);
            self.start = 0;
        }
    }

    /// Drops all bytes.
    pub fn clear(&mut self) {
        (self.start, self.values) = (0, None);
        self.bytes.clear();
        if self.bytes.capacity() > KEPT_BYTES_MAX {
            self.bytes = Vec::new();
        }
    }

    /// The allocated size in bytes.
    pub fn capacity(&self) -> usize {
        self.bytes.capacity()
    }

    // Long values.

    /// Diverts the bytes from `place` on into `arriving` until it is full, both the buffered bytes and those still to come. The value is
    /// argument number `index` of its request.
    pub fn leave_out(&mut self, place: usize, index: usize, arriving: Arriving) {
        let (values, start) = (self.values.get_or_insert_default(), self.start + place);
        values.begin(index, arriving);
        let others = values.fill(place, &self.bytes[start..]).len();
        self.bytes.drain(start..self.bytes.len() - others);
        // The buffer may have grown towards the whole request.
        self.bytes.shrink_to(KEPT_BYTES_MAX);
    }

    /// Reads at most about `bytes_max` bytes from `source` into the arriving value. Once the value is whole, up to `TAIL_BYTES` more go
    /// into the buffer. Returns how many bytes were read.
    pub fn receive(&mut self, bytes_max: usize, source: &mut Source) -> usize {
        let (end, mut total) = (self.len(), 0);
        self.bytes.reserve(TAIL_BYTES);
        let mut tail = (&mut self.bytes).limit(TAIL_BYTES);
        while let Some(values) = &mut self.values
            && let Some(arriving) = values.arriving()
        {
            let (len, may_have_more) = arriving.read(bytes_max - total, Some(&mut tail), source);
            total += len;
            if arriving.is_whole() {
                values.finish(end);
                return total;
            }
            if !may_have_more || total >= bytes_max {
                return total;
            }
        }
        source(&mut [&mut tail])
    }

    /// Copies the long values back to their places in the buffer.
    #[inline]
    pub fn put_back(&mut self) {
        if let Some(values) = self.values.take() {
            *self = values.put_back(self).into();
        }
    }

    /// Whether any value is kept apart.
    #[inline]
    pub fn has_values(&self) -> bool {
        self.values.is_some()
    }

    /// Whether the next bytes belong to a value.
    #[inline]
    pub fn is_arriving(&self) -> bool {
        self.values.as_ref().is_some_and(|values| values.is_arriving())
    }

    /// The value of the request that lies in this range.
    pub fn value_within(&self, range: Range<usize>) -> Option<&Value> {
        self.values.as_ref()?.within(range)
    }

    /// How many bytes were received from `offset` on, those of values included.
    #[inline]
    pub fn len_from(&self, offset: usize) -> usize {
        self.len() - offset + self.values.as_ref().map_or(0, |values| values.len_from(offset))
    }

    /// The memory of the values in bytes.
    #[inline]
    pub fn values_capacity(&self) -> usize {
        self.values.as_ref().map_or(0, |values| values.allocated())
    }
}

impl From<Vec<u8>> for Input {
    fn from(bytes: Vec<u8>) -> Self {
        Self { bytes, start: 0, values: None }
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
        input.extend_towards(wanted, &vec![1; 4 << 20]);
        assert_eq!(input.capacity(), capacity, "the next requests must not make the buffer move");
        assert!(capacity <= wanted + wanted / SLACK_DIVISOR, "{capacity}");
        assert!(copied <= wanted / 3 + wanted / 10, "{copied} bytes were copied");
    }

    #[test]
    fn values_that_are_put_back_leave_the_bytes_as_they_were_sent() {
        let sent: Vec<u8> = (0..200_000u32).flat_map(u32::to_le_bytes).collect();
        let mut socket = &sent[..];
        let mut read = |rooms: &mut [&mut dyn BufMut]| {
            let before = socket.len();
            for room in rooms {
                let len = room.chunk_mut().len().min(socket.len());
                room.put_slice(socket.split_off(..len).unwrap());
            }
            before - socket.len()
        };
        let mut input = Input::default();
        // Each value begins 100 bytes into the tail that was read after the previous value. The last value is incomplete.
        input.receive(0, &mut read);
        for (place, len) in [(100, 40_000), (200, 300_000), (300, 50), (400, 1 << 20)] {
            input.leave_out(place, 2, Arriving::new(len, 0));
            input.receive(2 << 20, &mut read);
        }
        assert!(input.is_arriving());
        assert_eq!((input.len(), input.len_from(0), input.len_from(150)), (400, sent.len(), sent.len() - 40_150));
        input.consume(150);
        assert!(input.value_within(0..50).is_none());
        let second = input.value_within(0..100).unwrap().string.borrow();
        assert!(second.as_ref().unwrap().view() == &sent[40_200..340_200]);
        drop(second);
        input.put_back();
        assert!(input[..] == sent[40_150..] && !input.has_values());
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
