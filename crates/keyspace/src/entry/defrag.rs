//! Moves an entry and what it owns, for defragmentation.

use super::objects::Kind;
use super::{Entry, layout};
use crate::blob::Blob;
use crate::defrag::Mover;
use crate::holders::Lendable;
use std::alloc::{alloc, dealloc, handle_alloc_error};
use std::ptr::NonNull;

impl Entry {
    /// Moves the entry and its string, unless they are shared.
    pub(crate) fn relocate(&mut self, mover: &mut Mover) {
        let (len, layout) = (self.total_len(), layout(self.total_len()));
        // SAFETY: an entry is one allocation of this layout. It moves only if this handle is the only one, bit by bit with the handles
        // that it owns; the old allocation is freed without dropping them.
        unsafe {
            if mover.wants(self.address(), layout.size(), self.is_unique()) {
                let Some(new) = NonNull::new(alloc(layout)) else { handle_alloc_error(layout) };
                new.copy_from_nonoverlapping(self.0.cast(), len);
                dealloc(std::mem::replace(&mut self.0, new.cast()).as_ptr().cast(), layout);
            }
        }
        if self.is(Kind::Blob) && self.is_unique() {
            self.with_blob_mut(|blob| {
                // SAFETY: the bytes follow the blob's header in one allocation of this size.
                if unsafe { mover.wants(blob.bytes().as_ptr(), blob.allocated(), blob.is_unique()) } {
                    *blob = Blob::new(blob.bytes());
                }
            });
        }
    }

    /// A copy to put in place of an entry that has several handles within one container, if it should move.
    pub(crate) fn relocated(&self, mover: &mut Mover) -> Option<Entry> {
        // SAFETY: an entry is one allocation of this size.
        unsafe { mover.wants(self.address(), self.total_len(), true) }
            .then(|| self.rebuilt(self.key(), self.expire_at()))
    }

    /// One step through the entry's container, as [`Container::defragment`](crate::value::Container::defragment).
    pub(crate) fn defragment_value(&mut self, cursor: u64, mover: &mut Mover) -> u64 {
        if !self.is_unique() {
            return 0;
        }
        self.value_mut().map_or(0, |value| value.defragment(cursor, mover))
    }
}
