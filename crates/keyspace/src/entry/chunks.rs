//! The handle of a [`Chunked`] string in an entry's payload.
//!
//! Only the values of keys are chunked. Those of hash fields are always replaced whole, and stay in one piece.

use super::{Entry, Kind};
use crate::chunked::{Chunked, FLAT_MAX};
use std::mem::ManuallyDrop;
use triomphe::Arc;

impl Entry {
    /// The entry of a key that holds a string, chunked if it is long. `expire` is in Unix milliseconds.
    #[inline]
    pub fn new_string(key: &[u8], value: &[u8], expire: Option<i64>) -> Entry {
        if value.len() > FLAT_MAX {
            Entry::chunked(key, value, expire, 0)
        } else {
            Entry::new_bytes(key, value, expire)
        }
    }

    /// Makes the entry of a key hold this string, chunked if it is long; key, expiry and access clock stay.
    #[inline]
    pub fn set_string(&mut self, value: &[u8]) {
        if value.len() > FLAT_MAX {
            *self = Entry::chunked(self.key(), value, self.expire_at(), self.access());
        } else {
            self.set_bytes(value);
        }
    }

    #[cold]
    fn chunked(key: &[u8], value: &[u8], expire: Option<i64>, access: u32) -> Entry {
        Entry::with_chunks(key, Arc::new(Chunked::new(value)), expire, access)
    }

    pub(super) fn with_chunks(key: &[u8], chunks: Arc<Chunked>, expire: Option<i64>, access: u32) -> Entry {
        let (entry, payload) = Entry::allocate(Kind::Chunked, key, expire, access, size_of_val(&chunks));
        // SAFETY: the fresh entry has room for the handle.
        unsafe { payload.cast::<Arc<Chunked>>().write_unaligned(chunks) };
        entry
    }

    /// The handle of a chunked string without a count of its own.
    #[inline]
    pub(super) fn chunks_bits(&self) -> ManuallyDrop<Arc<Chunked>> {
        debug_assert_eq!(self.kind(), Kind::Chunked);
        // SAFETY: an entry of this kind has an initialised handle there, and this copy is not dropped.
        unsafe { self.payload().cast::<ManuallyDrop<Arc<Chunked>>>().read_unaligned() }
    }

    /// Writes into a string, which becomes chunked, and returns its length; `None` if the entry holds no string.
    pub(super) fn write_chunked(&mut self, offset: usize, bytes: &[u8]) -> Option<usize> {
        if !self.is(Kind::Chunked) {
            *self = Entry::chunked(self.key(), &self.string(&mut [0; 20])?.to_flat(), self.expire_at(), self.access());
        }
        self.make_unique();
        let mut handle = self.chunks_bits();
        Arc::make_mut(&mut handle);
        // SAFETY: this handle of the entry is the only one. `make_mut` may have moved the count to a copy of the root, whose address
        // is stored before anything else can fail.
        unsafe { self.payload().cast::<Arc<Chunked>>().write_unaligned(std::ptr::read(&*handle)) };
        Arc::get_mut(&mut handle).expect("it was just unshared").write(offset, bytes);
        Some(handle.len())
    }
}
