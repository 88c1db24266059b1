//! An allocator that says when the system has no memory left, and jemalloc's options.
//!
//! Rust reports a failed allocation on standard error and aborts, and stable Rust has no hook for it. A daemon's log would show only
//! the signal.

use std::alloc::{GlobalAlloc, Layout};
use std::sync::Mutex;

/// jemalloc's options. A long string consists of chunks of 64 KiB, and by default a thread keeps only freed blocks of up
/// to 32 KiB for itself. Each chunk would then take the arena's lock, and be merged with its neighbours and split again.
/// Memory accounting assumes size classes (`keyspace::size_class`). By default jemalloc has none for big blocks.
// SAFETY: jemalloc declares this symbol as a weak pointer to a text that ends in a zero, and only reads it.
#[unsafe(export_name = "_rjem_malloc_conf")]
#[used]
static JEMALLOC_OPTIONS: &[u8; 50] = b"tcache_max:65536,disable_large_size_classes:false\0";

/// Called with the size of an allocation that has failed. The lock keeps a failure inside it from calling it again.
static ON_FAILURE: Mutex<Option<fn(usize)>> = Mutex::new(None);

/// Sets what is called when an allocation fails. It must not panic, and should not count on memory.
pub fn on_failure(report: fn(usize)) {
    if let Ok(mut hook) = ON_FAILURE.lock() {
        *hook = Some(report);
    }
}

#[cold]
#[inline(never)]
fn failed(bytes: usize) {
    if let Ok(hook) = ON_FAILURE.try_lock()
        && let Some(report) = *hook
    {
        report(bytes);
    }
}

#[inline(always)]
fn checked(memory: *mut u8, bytes: usize) -> *mut u8 {
    if memory.is_null() {
        failed(bytes);
    }
    memory
}

/// Wraps an allocator; see the module's description.
#[derive(Debug)]
pub struct Reporting<A>(pub A);

// SAFETY: every call goes unchanged to `A`, which keeps the contract, and the hook does not unwind.
unsafe impl<A: GlobalAlloc> GlobalAlloc for Reporting<A> {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's promises are those that `A` needs.
        checked(unsafe { self.0.alloc(layout) }, layout.size())
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as in `alloc`.
        checked(unsafe { self.0.alloc_zeroed(layout) }, layout.size())
    }

    #[inline]
    unsafe fn realloc(&self, memory: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        // SAFETY: as in `alloc`; the memory came from `A`.
        checked(unsafe { self.0.realloc(memory, layout, bytes) }, bytes)
    }

    #[inline]
    unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
        // SAFETY: as in `realloc`.
        unsafe { self.0.dealloc(memory, layout) }
    }
}
