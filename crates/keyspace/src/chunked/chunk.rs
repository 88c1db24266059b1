//! One chunk of a long string: 64 KiB that keys and snapshots own together, and that replies borrow.

use crate::holders::{Holders, Left, Lendable};
use std::mem::MaybeUninit;
use std::ptr::NonNull;

/// With its reference count, a chunk takes exactly 64 KiB.
pub(crate) const CHUNK_LEN: usize = CHUNK_ALLOCATION - size_of::<Holders>();
pub(crate) const CHUNK_ALLOCATION: usize = 64 << 10;

#[repr(C)]
struct Buffer {
    holders: Holders,
    bytes: [MaybeUninit<u8>; CHUNK_LEN],
}

const _: () = assert!(size_of::<Buffer>() == CHUNK_ALLOCATION);

/// A chunk whose bytes are still being written.
pub(crate) struct NewChunk(Box<Buffer>);

impl NewChunk {
    pub(crate) fn allocate() -> NewChunk {
        let mut buffer = Box::<Buffer>::new_uninit();
        // SAFETY: the count is written in place, and the other field may stay uninitialised.
        unsafe {
            (&raw mut (*buffer.as_mut_ptr()).holders).write(Holders::one_owner());
            NewChunk(buffer.assume_init())
        }
    }

    pub(crate) fn room(&mut self) -> &mut [MaybeUninit<u8>] {
        &mut self.0.bytes
    }

    /// The chunk, with zeros from `filled` on.
    ///
    /// # Safety
    /// The first `filled` bytes must have been written.
    pub(crate) unsafe fn finish(mut self, filled: usize) -> Chunk {
        self.room()[filled..].fill(MaybeUninit::new(0));
        Chunk(NonNull::from(Box::leak(self.0)))
    }
}

/// An owner's handle of a chunk, all of whose bytes are initialised.
pub(crate) struct Chunk(NonNull<Buffer>);

// SAFETY: the count is atomic, and the bytes are written only by a sole holder through `&mut`.
unsafe impl Send for Chunk {}
// SAFETY: as above; `&Chunk` only reads.
unsafe impl Sync for Chunk {}

impl Chunk {
    /// A chunk of these bytes, and zeros behind them.
    pub(crate) fn new(bytes: &[u8]) -> Chunk {
        let mut chunk = NewChunk::allocate();
        bytes::buf::UninitSlice::uninit(&mut chunk.room()[..bytes.len()]).copy_from_slice(bytes);
        // SAFETY: so many bytes were just written.
        unsafe { chunk.finish(bytes.len()) }
    }

    /// The bytes, to be changed by the only holder.
    pub(crate) fn bytes_mut(&mut self) -> &mut [u8] {
        assert!(self.holders().is_unique(), "a shared chunk is copied before it is changed");
        // SAFETY: the bytes are initialised, and this handle is the only holder while it is borrowed.
        unsafe { &mut *(&raw mut (*self.0.as_ptr()).bytes).cast::<[u8; CHUNK_LEN]>() }
    }
}

impl AsRef<[u8]> for Chunk {
    #[inline]
    fn as_ref(&self) -> &[u8] {
        // SAFETY: the bytes are initialised, and change only through `&mut` of a sole holder.
        unsafe { &*(&raw const (*self.0.as_ptr()).bytes).cast::<[u8; CHUNK_LEN]>() }
    }
}

// SAFETY: the handle is only a pointer, and the buffer is freed by its last holder.
unsafe impl Lendable for Chunk {
    fn holders(&self) -> &Holders {
        // SAFETY: the buffer lives as long as one holder does.
        unsafe { &(*self.0.as_ptr()).holders }
    }

    fn allocated(&self) -> usize {
        CHUNK_ALLOCATION
    }

    unsafe fn free(&mut self) {
        // SAFETY: the buffer came from a box, and the caller was its last holder.
        drop(unsafe { Box::from_raw(self.0.as_ptr()) });
    }
}

impl Clone for Chunk {
    fn clone(&self) -> Chunk {
        self.holders().add_owner();
        Chunk(self.0)
    }
}

impl Drop for Chunk {
    fn drop(&mut self) {
        match self.holders().remove_owner(CHUNK_ALLOCATION) {
            Left::Owners | Left::OnlyLoans => {}
            // SAFETY: this was the last holder.
            Left::Nobody => unsafe { self.free() },
        }
    }
}
