//! A long string that is being received, in the form that its key will hold: a socket can be read straight into it.
//!
//! Its announced length decides no allocation of more than a chunk. Chunks are added as bytes arrive, and a longer blob is allocated
//! when a quarter of its bytes are there.

use crate::blob::Blob;
use crate::chunked::{CHUNK_ALLOCATION, CHUNK_LEN, Chunked, FLAT_MAX};
use crate::long::{Form, LongString};
use bytes::BufMut;
use bytes::buf::UninitSlice;
use std::mem::MaybeUninit;
use triomphe::{Arc, UniqueArc};

/// See the module's description. It is filled as a [`BufMut`].
pub struct Arriving {
    /// The announced length.
    len: usize,
    received: usize,
    /// How many full chunks take memory: those of zeros do not.
    stored: usize,
    parts: Parts,
}

enum Parts {
    Flat(Blob),
    /// The full chunks, and the one that holds the other received bytes.
    Chunks(Chunked, Option<UniqueArc<[MaybeUninit<u8>]>>),
}

impl Arriving {
    /// A string that is to have `len` bytes. Its sender has `sent` bytes in memory, which are a reason to believe that.
    pub fn new(len: usize, sent: usize) -> Arriving {
        let parts = if len > FLAT_MAX {
            Parts::Chunks(Chunked::default(), None)
        } else if len <= CHUNK_ALLOCATION || len / 4 <= sent {
            Parts::Flat(Blob::with_room(b"", len))
        } else {
            Parts::Flat(Blob::with_room(b"", len / 4))
        };
        Arriving { len, received: 0, stored: 0, parts }
    }

    /// How many bytes have arrived.
    pub fn received(&self) -> usize {
        self.received
    }

    /// The memory of its blob or its chunks, bytes.
    pub fn allocated(&self) -> usize {
        match &self.parts {
            Parts::Flat(blob) => blob.allocated(),
            Parts::Chunks(_, last) => (self.stored + usize::from(last.is_some())) * CHUNK_ALLOCATION,
        }
    }

    /// The bytes that have arrived.
    pub fn finish(mut self) -> LongString {
        self.end_chunk();
        LongString::new(match self.parts {
            Parts::Flat(blob) => Form::Flat(blob),
            Parts::Chunks(full, _) => Form::Chunked(Arc::new(full)),
        })
    }

    /// Adds the last chunk to the full ones.
    fn end_chunk(&mut self) {
        let Parts::Chunks(full, last) = &mut self.parts else { return };
        let Some(mut chunk) = last.take() else { return };
        let filled = self.received - full.len();
        chunk[filled..].fill(MaybeUninit::new(0));
        // SAFETY: the callers of `advance_mut` have written the first `filled` bytes, and the others were just set.
        let chunk = unsafe { UniqueArc::assume_init_slice(chunk) }.shareable();
        self.stored += usize::from(full.push(chunk, filled));
    }
}

// SAFETY: `chunk_mut` gives the room behind the received bytes, which is empty only when none remain, and `advance_mut` counts bytes of
// that same room.
unsafe impl BufMut for Arriving {
    fn remaining_mut(&self) -> usize {
        self.len - self.received
    }

    fn chunk_mut(&mut self) -> &mut UninitSlice {
        let remaining = self.remaining_mut();
        let room = match &mut self.parts {
            _ if remaining == 0 => &mut [],
            Parts::Flat(blob) => {
                if blob.room().is_empty() {
                    *blob = Blob::with_room(blob.bytes(), self.len);
                }
                blob.room()
            }
            Parts::Chunks(full, last) => {
                &mut last.get_or_insert_with(|| UniqueArc::new_uninit_slice(CHUNK_LEN))[self.received - full.len()..]
            }
        };
        let len = room.len().min(remaining);
        UninitSlice::uninit(&mut room[..len])
    }

    unsafe fn advance_mut(&mut self, len: usize) {
        assert!(len <= self.chunk_mut().len(), "the bytes lie in the room that was given");
        self.received += len;
        match &mut self.parts {
            // SAFETY: the caller has written these bytes of the blob's room.
            Parts::Flat(blob) => unsafe { blob.advance(len) },
            Parts::Chunks(full, _) if self.received - full.len() == CHUNK_LEN => self.end_chunk(),
            Parts::Chunks(..) => {}
        }
    }
}

impl std::fmt::Debug for Arriving {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Arriving").field("len", &self.len).field("received", &self.received).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Entry;

    const LENGTHS: [usize; 7] = [2000, 65_536, 65_537, FLAT_MAX, FLAT_MAX + 1, 5 * CHUNK_LEN, 5 << 20];

    #[test]
    fn a_string_that_has_arrived_is_stored_like_one_that_was_copied() {
        // Some chunks are all zero.
        let byte = |at: usize| if (100_000..240_000).contains(&at) { 0 } else { (at % 251) as u8 };
        for (len, step) in LENGTHS.into_iter().flat_map(|len| [(len, 1000), (len, CHUNK_LEN), (len, len)]) {
            let (bytes, mut arriving) = ((0..len).map(byte).collect::<Vec<u8>>(), Arriving::new(len, 0));
            bytes.chunks(step).for_each(|piece| arriving.put_slice(piece));
            assert_eq!(arriving.chunk_mut().len(), 0);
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
            while arriving.remaining_mut() >= 1000 && arriving.received() < 1 << 20 {
                arriving.put_slice(&[1; 1000]);
                // The allocator rounds up by at most a quarter.
                let allowed = CHUNK_ALLOCATION.max(4 * arriving.received()) * 5 / 4;
                assert!(arriving.allocated() <= allowed, "{arriving:?} takes {}", arriving.allocated());
            }
            let received = arriving.received();
            assert!(arriving.finish().view() == &vec![1; received][..]);
        }
    }
}
