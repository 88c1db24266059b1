//! A long string that is being received, in the form that its key will hold: a socket can be read straight into it.
//!
//! Its announced length decides no allocation of more than a chunk. Beyond that it takes at most four times the bytes that have arrived.

use crate::blob::Blob;
use crate::chunked::{CHUNK_ALLOCATION, CHUNK_LEN, Chunked, FLAT_MAX, NewChunk};
use crate::holders::Lendable;
use crate::long::{Form, LongString};
use bytes::BufMut;
use bytes::buf::UninitSlice;
use std::collections::VecDeque;
use triomphe::Arc;

/// The room for a string is at most this many times the bytes that have arrived, once it exceeds a chunk.
const GROWTH: usize = 4;
/// The most chunks that wait for bytes. Each read of a socket may cost an acknowledgement, so one read fills several.
const OPEN_CHUNKS_MAX: usize = 17;

/// Fills these buffers one after another, as far as it has bytes, and returns how many that were.
pub type Source<'a> = dyn FnMut(&mut [&mut dyn BufMut]) -> usize + 'a;

/// A long string that is being received, in the form that its key will hold.
pub struct Arriving {
    /// The announced length.
    len: usize,
    parts: Parts,
}

enum Parts {
    Flat(OpenBlob),
    Chunks {
        full: Chunked,
        /// How many of those take memory: chunks of zeros do not.
        stored: usize,
        /// The next ones. Only the first has bytes.
        open: VecDeque<OpenChunk>,
    },
}

/// A blob that is filled up to `len`, or to its capacity if that is less.
struct OpenBlob {
    blob: Blob,
    len: usize,
}

/// A chunk that is filled up to `len`.
struct OpenChunk {
    bytes: NewChunk,
    /// So many bytes have been written.
    filled: usize,
    len: usize,
}

impl Arriving {
    /// A string that is to have `len` bytes. Its sender has `sent` bytes in memory, which are a reason to believe that.
    pub fn new(len: usize, sent: usize) -> Arriving {
        let parts = if len > FLAT_MAX {
            Parts::Chunks { full: Chunked::default(), stored: 0, open: VecDeque::new() }
        } else {
            let room = if len <= CHUNK_ALLOCATION || len / GROWTH <= sent { len } else { len / GROWTH };
            Parts::Flat(OpenBlob { blob: Blob::with_room(b"", room), len })
        };
        Arriving { len, parts }
    }

    /// How many bytes have arrived.
    pub fn received(&self) -> usize {
        match &self.parts {
            Parts::Flat(open) => open.blob.len(),
            Parts::Chunks { full, open, .. } => full.len() + open.front().map_or(0, |chunk| chunk.filled),
        }
    }

    /// Whether all have.
    pub fn is_whole(&self) -> bool {
        self.received() == self.len
    }

    /// The memory of its blob or its chunks, bytes.
    pub fn allocated(&self) -> usize {
        match &self.parts {
            Parts::Flat(open) => open.blob.allocated(),
            Parts::Chunks { stored, open, .. } => (stored + open.len()) * CHUNK_ALLOCATION,
        }
    }

    /// Copies as many of these bytes as it still needs, and returns the others.
    pub fn extend<'a>(&mut self, mut bytes: &'a [u8]) -> &'a [u8] {
        while !bytes.is_empty() && !self.is_whole() {
            self.read(1, None, &mut |rooms| {
                let (piece, rest) = bytes.split_at(bytes.len().min(rooms[0].chunk_mut().len()));
                rooms[0].put_slice(piece);
                bytes = rest;
                piece.len()
            });
        }
        bytes
    }

    /// Gives `source` room for about `wanted` more bytes at most. If that reaches the string's end, `tail` follows. Returns how many bytes
    /// came, and whether they filled all room.
    pub fn read(&mut self, wanted: usize, tail: Option<&mut dyn BufMut>, source: &mut Source) -> (usize, bool) {
        let remaining = self.len - self.received();
        self.make_room(wanted);
        let mut rooms: Vec<&mut dyn BufMut> = match &mut self.parts {
            Parts::Flat(open) => vec![open],
            Parts::Chunks { open, .. } => open.iter_mut().map(|chunk| chunk as _).collect(),
        };
        let room = rooms.iter_mut().map(|room| room.chunk_mut().len()).sum();
        if let Some(tail) = tail.filter(|_| room == remaining) {
            rooms.push(tail);
        }
        let len = source(&mut rooms);
        self.close_chunks(|chunk| chunk.filled == chunk.len);
        (len, len >= room)
    }

    fn make_room(&mut self, wanted: usize) {
        let received = self.received();
        match &mut self.parts {
            Parts::Flat(open) if received < self.len && received == open.blob.capacity() => {
                open.blob = Blob::with_room(open.blob.bytes(), self.len);
            }
            Parts::Flat(_) => {}
            Parts::Chunks { full, open, .. } => {
                let mut end = full.len() + open.len() * CHUNK_LEN;
                while end < self.len.min(received + wanted)
                    && (open.is_empty() || (end + CHUNK_LEN <= GROWTH * received && open.len() < OPEN_CHUNKS_MAX))
                {
                    let len = CHUNK_LEN.min(self.len - end);
                    open.push_back(OpenChunk { bytes: NewChunk::allocate(), filled: 0, len });
                    end += CHUNK_LEN;
                }
            }
        }
    }

    /// Adds the first open chunks to the full ones, as long as they are `done`.
    fn close_chunks(&mut self, done: fn(&OpenChunk) -> bool) {
        let Parts::Chunks { full, stored, open } = &mut self.parts else { return };
        while open.front().is_some_and(done)
            && let Some(OpenChunk { bytes, filled, .. }) = open.pop_front()
        {
            // SAFETY: the callers of `advance_mut` have written the first `filled` bytes.
            let chunk = unsafe { bytes.finish(filled) };
            *stored += usize::from(full.push(chunk, filled));
        }
    }

    /// The bytes that have arrived.
    pub fn finish(mut self) -> LongString {
        self.close_chunks(|chunk| chunk.filled > 0);
        LongString::new(match self.parts {
            Parts::Flat(open) => Form::Flat(open.blob),
            Parts::Chunks { full, .. } => Form::Chunked(Arc::new(full)),
        })
    }
}

// SAFETY: `chunk_mut` gives the room behind the blob's bytes, and `advance_mut` counts bytes of that same room.
unsafe impl BufMut for OpenBlob {
    fn remaining_mut(&self) -> usize {
        self.len.min(self.blob.capacity()) - self.blob.len()
    }

    fn chunk_mut(&mut self) -> &mut UninitSlice {
        let len = self.remaining_mut();
        UninitSlice::uninit(&mut self.blob.room()[..len])
    }

    unsafe fn advance_mut(&mut self, len: usize) {
        assert!(len <= self.remaining_mut(), "the bytes lie in the room that was given");
        // SAFETY: the caller has written these bytes of the blob's room.
        unsafe { self.blob.advance(len) }
    }
}

// SAFETY: `chunk_mut` gives the room behind the written bytes, and `advance_mut` counts bytes of that same room.
unsafe impl BufMut for OpenChunk {
    fn remaining_mut(&self) -> usize {
        self.len - self.filled
    }

    fn chunk_mut(&mut self) -> &mut UninitSlice {
        UninitSlice::uninit(&mut self.bytes.room()[self.filled..self.len])
    }

    unsafe fn advance_mut(&mut self, len: usize) {
        assert!(len <= self.remaining_mut(), "the bytes lie in the room that was given");
        self.filled += len;
    }
}

impl std::fmt::Debug for Arriving {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Arriving").field("len", &self.len).field("received", &self.received()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Entry;

    const LENGTHS: [usize; 7] = [2000, 65_536, 65_537, FLAT_MAX, FLAT_MAX + 1, 5 * CHUNK_LEN, 5 << 20];

    /// One read of a socket that has these bytes.
    fn read(arriving: &mut Arriving, tail: &mut Vec<u8>, bytes: &[u8]) -> usize {
        let mut source = |rooms: &mut [&mut dyn BufMut]| {
            rooms.iter_mut().fold(0, |done, room| {
                let len = room.chunk_mut().len().min(bytes.len() - done);
                room.put_slice(&bytes[done..done + len]);
                done + len
            })
        };
        arriving.read(1 << 20, Some(tail), &mut source).0
    }

    #[test]
    fn a_string_that_has_arrived_is_stored_like_one_that_was_copied() {
        // Some chunks are all zero.
        let byte = |at: usize| if (100_000..240_000).contains(&at) { 0 } else { (at % 251) as u8 };
        for (len, step) in LENGTHS.into_iter().flat_map(|len| [(len, 1000), (len, CHUNK_LEN), (len, len)]) {
            let (bytes, mut arriving) = ((0..len).map(byte).collect::<Vec<u8>>(), Arriving::new(len, 0));
            let (mut socket, mut tail) = (&[&bytes[..], b"tail"].concat()[..], Vec::new());
            while tail.len() < 4 {
                let piece = &socket[..step.min(socket.len())];
                socket = &socket[read(&mut arriving, &mut tail, piece)..];
            }
            assert!(arriving.is_whole() && tail == b"tail");
            let (mut entry, mut model) =
                (Entry::new_bytes(b"k", b"", Some(5)), Entry::new_string(b"k", &bytes, Some(5)));
            entry.set_long(&arriving.finish());
            assert_eq!((entry.memory_usage(), entry.expire_at()), (model.memory_usage(), Some(5)), "{len}");
            // What lay past the end reads as zeros.
            [&mut entry, &mut model].into_iter().for_each(|entry| _ = entry.set_range(len + 500, b"end"));
            assert!(entry.string(&mut [0; 20]).unwrap().to_flat() == model.string(&mut [0; 20]).unwrap().to_flat());
        }
    }

    #[test]
    fn memory_follows_the_bytes_and_not_the_announced_length() {
        for len in LENGTHS.into_iter().chain([512 << 20]) {
            let mut arriving = Arriving::new(len, 0);
            while arriving.received() < len.min(1 << 20) {
                read(&mut arriving, &mut Vec::new(), &[1; 1000]);
                // The allocator rounds up by at most a quarter.
                let allowed = CHUNK_ALLOCATION.max(4 * arriving.received()) * 5 / 4;
                assert!(arriving.allocated() <= allowed, "{arriving:?} takes {}", arriving.allocated());
            }
            let received = arriving.received();
            assert!(arriving.finish().view() == &vec![1; received][..]);
        }
    }
}
