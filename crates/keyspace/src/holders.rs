//! The reference count of a blob or a chunk, which tells owners from loans.
//!
//! An *owner* is a key or a snapshot. A *loan* is a reply or a propagated write that shares the bytes instead of copying them. When the
//! last owner leaves while loans remain, the bytes stop being data, and `maxmemory` has to know that exactly: counting them would evict
//! keys for a reply, and subtracting bytes that a key still owns would lift the limit.
//!
//! ```text
//!   owners > 0 ──last owner leaves──► only lent ──last loan ends──► freed
//!        └───────────last owner leaves, no loan───────────────────────┘
//! ```
//! Both counts are in one word, so exactly one thread sees each step.

use crate::memory::note_only_lent;
use bytes::Bytes;
use std::mem::ManuallyDrop;
use std::sync::atomic::{AtomicU64, Ordering, fence};

const OWNER: u64 = 1;
const LOAN: u64 = 1 << 32;

/// The owners in the lower half, the loans in the upper one.
#[repr(transparent)]
pub(crate) struct Holders(AtomicU64);

/// Who is left when an owner has let go.
pub(crate) enum Left {
    Owners,
    OnlyLoans,
    /// The caller frees the buffer.
    Nobody,
}

impl Holders {
    pub(crate) const fn one_owner() -> Holders {
        Holders(AtomicU64::new(OWNER))
    }

    /// Whether the caller, an owner, is the only holder, and so may change the bytes.
    pub(crate) fn is_unique(&self) -> bool {
        self.0.load(Ordering::Acquire) == OWNER
    }

    /// Whether the bytes remain data, or a snapshot's, when the caller lets go.
    pub(crate) fn has_other_owners(&self) -> bool {
        self.0.load(Ordering::Acquire) % LOAN > OWNER
    }

    pub(crate) fn add_owner(&self) {
        self.0.fetch_add(OWNER, Ordering::Relaxed);
    }

    /// An owner lets go of a buffer of `allocated` bytes.
    pub(crate) fn remove_owner(&self, allocated: usize) -> Left {
        let before = self.0.fetch_sub(OWNER, Ordering::Release);
        if before == OWNER {
            fence(Ordering::Acquire);
            return Left::Nobody;
        }
        if before % LOAN > OWNER {
            return Left::Owners;
        }
        note_only_lent(allocated as i64);
        Left::OnlyLoans
    }
}

/// An owner's handle of a buffer that begins with [`Holders`].
///
/// # Safety
/// A bitwise copy of the handle must be able to read the bytes for as long as `holders` counts anybody.
pub(crate) unsafe trait Lendable: AsRef<[u8]> + Send + Sized + 'static {
    fn holders(&self) -> &Holders;

    /// Bytes of the allocation, with the allocator's rounding.
    fn allocated(&self) -> usize;

    /// Frees the buffer.
    ///
    /// # Safety
    /// No holder may be left, and the handle is not used again.
    unsafe fn free(&mut self);

    /// The bytes as a piece that may outlive all owners.
    fn lend(&self) -> Bytes {
        self.holders().0.fetch_add(LOAN, Ordering::Relaxed);
        // SAFETY: the count just taken keeps the buffer alive for the copy, which is never dropped as an owner.
        Bytes::from_owner(Loan(ManuallyDrop::new(unsafe { std::ptr::read(self) })))
    }
}

struct Loan<T: Lendable>(ManuallyDrop<T>);

impl<T: Lendable> AsRef<[u8]> for Loan<T> {
    fn as_ref(&self) -> &[u8] {
        T::as_ref(&self.0)
    }
}

impl<T: Lendable> Drop for Loan<T> {
    fn drop(&mut self) {
        let allocated = self.0.allocated();
        if self.0.holders().0.fetch_sub(LOAN, Ordering::Release) == LOAN {
            fence(Ordering::Acquire);
            // SAFETY: this loan was the last holder.
            unsafe { self.0.free() };
            note_only_lent(-(allocated as i64));
        }
    }
}
