//! Defragmentation: moving data out of sparsely used pages, so that the allocator can return them to the system.
//!
//! jemalloc fills the holes of its oldest pages first. So a walk that reallocates every small part once, in the part's own arena and
//! without the thread's cache, packs the data and empties the newest pages. It needs no extra memory.
//!
//! ```text
//!   before   │a··b│··c·│d···│·e·f│        after   │acdb│ef··│    │    │
//! ```
//! A step handles one leaf of a trie or a tree. Its cursor is a position, so any writes may happen between steps.
//!
//! Limits: parts that a snapshot or a `COPY` shares stay where they are, and so do the consumer groups of streams. Only
//! long members and bounds of a copied sorted set are duplicated, where a write has unshared their page.

use crate::Keyspace;
use crate::list::Shared;
use crate::memory::deallocated;
use base::listpack::Listpack;
use std::marker::PhantomData;
use tikv_jemalloc_ctl::raw;
use triomphe::Arc;

/// The largest size, in bytes, whose allocations share pages. Larger ones leave no holes.
const SMALL_MAX: usize = 14 << 10;
const THREAD_ARENA: &[u8] = b"thread.arena\0";
const THREAD_CACHE: &[u8] = b"thread.tcache.enabled\0";

/// The calling thread's control over jemalloc while it moves data.
#[derive(Debug)]
struct Arenas {
    /// The numeric name of `arenas.lookup`.
    lookup: [usize; 2],
    home: u32,
    current: u32,
    had_cache: bool,
    thread: PhantomData<*const ()>,
}

impl Arenas {
    /// `None` unless jemalloc is the global allocator.
    fn take_over() -> Option<Self> {
        let before = deallocated();
        drop(std::hint::black_box(Box::new(0u8)));
        if deallocated() == before {
            return None;
        }
        let mut lookup = [0; 2];
        raw::name_to_mib(b"arenas.lookup\0", &mut lookup).ok()?;
        // SAFETY: these controls have the types `unsigned` and `bool`.
        let (home, had_cache) =
            unsafe { (raw::read::<u32>(THREAD_ARENA).ok()?, raw::read::<bool>(THREAD_CACHE).ok()?) };
        // SAFETY: this control has the type `bool`.
        unsafe { raw::write(THREAD_CACHE, false) }.ok()?;
        Some(Self { lookup, home, current: home, had_cache, thread: PhantomData })
    }

    /// Allocates from the arena of `address` from now on. Data that another thread has loaded would otherwise move to new pages here,
    /// long before its old ones are empty.
    ///
    /// # Safety
    /// `address` is inside a live allocation of the global allocator: anywhere in a small one, or at the start of a large one.
    unsafe fn enter(&mut self, mut address: *const u8) {
        let (mut arena, mut len) = (self.current, size_of::<u32>());
        // SAFETY: the control reads one pointer, for which the caller vouches, and writes one `unsigned`, or nothing if it fails.
        unsafe {
            let (old, new) = ((&raw mut arena).cast(), (&raw mut address).cast());
            tikv_jemalloc_sys::mallctlbymib(self.lookup.as_ptr(), 2, old, &raw mut len, new, size_of::<*const u8>());
        }
        self.switch(arena);
    }

    fn switch(&mut self, arena: u32) {
        // SAFETY: this control has the type `unsigned`.
        if arena != self.current && unsafe { raw::write(THREAD_ARENA, arena) }.is_ok() {
            self.current = arena;
        }
    }
}

impl Drop for Arenas {
    fn drop(&mut self) {
        self.switch(self.home);
        // SAFETY: this control has the type `bool`.
        let _ = unsafe { raw::write(THREAD_CACHE, self.had_cache) };
    }
}

/// What defragmentation has done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Moves {
    /// Allocations that moved.
    pub parts: u64,
    /// Allocations that stayed because they are shared or large.
    pub skipped_parts: u64,
    /// Keys that moved.
    pub keys: u64,
    /// Keys that stayed because they are shared or large.
    pub skipped_keys: u64,
}

/// Reallocates the parts of containers.
#[derive(Debug)]
pub(crate) struct Mover<'a> {
    arenas: Option<Arenas>,
    pub(crate) moves: &'a mut Moves,
}

impl Mover<'_> {
    /// Whether the caller should now reallocate the `bytes` at `address`.
    ///
    /// # Safety
    /// Unless `bytes` is 0, `address` is at the start of a live allocation of the global allocator, or just behind its header,
    /// that has about this size.
    pub(crate) unsafe fn wants(&mut self, address: *const u8, bytes: usize, is_unique: bool) -> bool {
        if !is_unique || !(1..=SMALL_MAX).contains(&bytes) {
            self.moves.skipped_parts += 1;
            return false;
        }
        if let Some(arenas) = &mut self.arenas {
            // SAFETY: the caller vouches for the address.
            unsafe { arenas.enter(address) };
        }
        self.moves.parts += 1;
        true
    }

    /// Whether the caller should now replace this buffer with a copy.
    pub(crate) fn wants_buffer(&mut self, buffer: &Shared) -> bool {
        // SAFETY: the bytes follow their count in one allocation.
        unsafe { self.wants(buffer.as_ptr(), buffer.len(), buffer.is_unique()) }
    }

    /// Moves a box whose contents are cheap to clone.
    pub(crate) fn boxed<T: Clone>(&mut self, part: &mut Box<T>) {
        // SAFETY: a box is one allocation.
        if unsafe { self.wants((&raw const **part).cast(), size_of::<T>(), true) } {
            drop(std::mem::replace(part, part.clone()));
        }
    }

    /// Moves a counted vector, without its spare capacity.
    pub(crate) fn vector<T>(&mut self, part: &mut Arc<Vec<T>>) {
        // SAFETY: a vector's capacity is one allocation.
        if unsafe { self.wants(part.as_slice().as_ptr().cast(), part.capacity() * size_of::<T>(), part.is_unique()) } {
            let mut moved = Vec::with_capacity(part.len());
            moved.append(Arc::get_mut(part).expect("only unique parts move"));
            *part = Arc::new(moved);
        }
    }

    pub(crate) fn shared_listpack(&mut self, part: &mut Listpack<Shared>) {
        if self.wants_buffer(part.buffer()) {
            *part = part.copied();
        }
    }
}

/// A key whose value needs more steps, and the cursor inside that value.
pub(crate) type Unfinished = (Box<[u8]>, u64);

/// One walk over all databases.
#[derive(Debug, Default)]
pub struct Pass {
    db: usize,
    cursor: u64,
    /// The cursor has passed the last key of the database.
    is_past_keys: bool,
    unfinished: Vec<Unfinished>,
}

impl Pass {
    /// Takes steps as long as `has_time` says so, at least one, and adds to `moves`. Returns whether the walk has ended.
    pub fn advance(&mut self, keyspace: &mut Keyspace, moves: &mut Moves, mut has_time: impl FnMut() -> bool) -> bool {
        let mover = &mut Mover { arenas: Arenas::take_over(), moves };
        while self.db < keyspace.databases() {
            if let Some((key, cursor)) = self.unfinished.last_mut() {
                *cursor = keyspace.db_mut(self.db).defragment_value(key, *cursor, mover);
                self.unfinished.pop_if(|(_, cursor)| *cursor == 0);
            } else if self.is_past_keys || keyspace.db(self.db).is_empty() {
                *self = Self { db: self.db + 1, ..Self::default() };
            } else {
                self.cursor = keyspace.db_mut(self.db).defragment_keys(self.cursor, mover, &mut self.unfinished);
                self.is_past_keys = self.cursor == 0;
            }
            if !has_time() {
                return false;
            }
        }
        true
    }
}
