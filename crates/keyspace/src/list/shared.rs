//! Bytes behind one pointer with a count of their holders: what the listpacks of long lists and of streams are kept in.
//!
//! Why: a chunk of a list is shared with snapshots until it is written, and lies one wait for memory away from whoever has its handle.
//!
//! ```text
//!   handle: pointer, length ─► ┌ count ┬ bytes ──────┐
//!                              └───────┴─────────────┘
//! ```

use crate::size_class::size_class;
use base::listpack::{Buffer, Storage};
use std::mem::MaybeUninit;
use std::ops::Deref;
use triomphe::{Arc, UniqueArc};

/// Counted bytes; a holder that writes while there are others gets a copy of its own.
#[derive(Clone, Debug)]
pub struct Shared(Arc<[u8]>);

impl Shared {
    /// The first of `bytes` that fit into `len` bytes, then zeros.
    fn filled(len: usize, bytes: &[u8]) -> Shared {
        let mut room = UniqueArc::<[MaybeUninit<u8>]>::new_uninit_slice(len);
        let (head, tail) = room.split_at_mut(bytes.len().min(len));
        for (to, from) in head.iter_mut().zip(bytes) {
            to.write(*from);
        }
        tail.fill(MaybeUninit::new(0));
        // SAFETY: head and tail are all of it, and both have just been written.
        Shared(unsafe { UniqueArc::assume_init_slice(room) }.shareable())
    }

    /// Whether nobody else holds the bytes.
    #[inline]
    pub(crate) fn is_unique(&self) -> bool {
        self.0.is_unique()
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        if !self.is_unique() {
            crate::memory::note_kept(size_class(self.0.len() + Self::OVERHEAD));
        }
    }
}

impl Deref for Shared {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl Storage for Shared {
    const OVERHEAD: usize = size_of::<usize>();

    #[inline]
    fn bytes_mut(&mut self) -> &mut [u8] {
        if !self.is_unique() {
            *self = Shared::copy_of(self);
        }
        Arc::get_mut(&mut self.0).expect("nobody else holds it now")
    }

    fn resize(&mut self, len: usize) {
        *self = Shared::filled(len, self);
    }

    fn successor(&self, len: usize) -> Shared {
        Shared::zeroed(len)
    }
}

impl Buffer for Shared {
    fn zeroed(len: usize) -> Shared {
        Shared::filled(len, &[])
    }

    fn copy_of(bytes: &[u8]) -> Shared {
        Shared::filled(bytes.len(), bytes)
    }

    fn shared(&self) -> Option<Shared> {
        Some(self.clone())
    }
}
