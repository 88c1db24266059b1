//! How much memory is in use, asked before each write.
//!
//! Why: `maxmemory` has to be compared with the truth for every write; asking the allocator for its statistics costs microseconds.
//!
//! Idea: jemalloc counts the bytes that each thread has ever allocated and freed. A thread may read its own two counters at the
//! price of two loads. Those of the other threads are summed by [`Meter::refresh`], which the event loop calls once
//! for a batch, and a thread that ends leaves its sum behind.
//!
//! ```text
//!   used = own (allocated - freed)  +  last seen of others (allocated - freed)  +  left behind by ended threads
//!          exact, two loads            as of the last refresh
//! ```
//! While a snapshot is read, what a write replaces or removes stays in use, and copies of shared parts come on top. Somebody who counts the
//! data leaves that out ([`Keyspace::kept`](crate::Keyspace::kept)): the thread that writes notes what it gives up while a snapshot has it
//! ([`note_kept`]), and whoever reads or drops a snapshot measures what that frees ([`releasing`]).
//!
//! Two more kinds of memory are no data, and each thread counts them beside the allocator's counters, so that a [`Meter`] sees all three
//! figures as of the same moment: long values that only replies still hold ([`crate::holders`]), and the buffers of the threads that read
//! snapshots ([`register_snapshot_reader`]).
//!
//! Limits: threads that never register are not seen; they must not keep or free much. With another allocator all figures are 0.

use std::cell::Cell;
use std::ffi::{c_uint, c_void};
use std::marker::PhantomData;
use std::ptr::NonNull;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use tikv_jemalloc_ctl::raw;
use tikv_jemalloc_sys::{extent_alloc_t, extent_hooks_t};

/// Bytes of one thread or of several. A thread's own figures are negative if it frees what others have allocated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Tally {
    used: i64,
    /// Of those, the long values that only loans hold.
    only_lent: i64,
    /// Of those, the buffers of threads that read snapshots.
    reader_buffers: i64,
}

impl std::ops::Add for Tally {
    type Output = Tally;

    fn add(self, other: Tally) -> Tally {
        Tally {
            used: self.used + other.used,
            only_lent: self.only_lent + other.only_lent,
            reader_buffers: self.reader_buffers + other.reader_buffers,
        }
    }
}

impl std::ops::Sub for Tally {
    type Output = Tally;

    fn sub(self, other: Tally) -> Tally {
        self + Tally { used: -other.used, only_lent: -other.only_lent, reader_buffers: -other.reader_buffers }
    }
}

/// What a thread counts itself. Other threads only read it.
struct Notes {
    /// Bytes whose last owner has left on this thread while loans remained, less those that the end of a loan has freed here.
    only_lent: AtomicI64,
    /// Bytes of snapshots that this thread has released.
    released: AtomicI64,
}

/// The counters of a thread, inside its own storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Counters {
    allocated: NonNull<AtomicU64>,
    deallocated: NonNull<AtomicU64>,
    notes: NonNull<Notes>,
}

// SAFETY: the counters are read under the registry's lock only while their thread is registered, which ends before its storage does,
// or by the thread itself.
unsafe impl Send for Counters {}

impl Counters {
    /// The counters of the calling thread, if jemalloc keeps any.
    fn own() -> Option<Counters> {
        let pointer = |name: &[u8]| {
            // SAFETY: both names are of statistics that are pointers to 64-bit counters.
            let counter = unsafe { raw::read::<*mut u64>(name) }.ok()?;
            NonNull::new(counter.cast::<AtomicU64>())
        };
        Some(Counters {
            allocated: pointer(b"thread.allocatedp\0")?,
            deallocated: pointer(b"thread.deallocatedp\0")?,
            notes: NOTES.with(|notes| NonNull::from(notes)),
        })
    }

    #[inline]
    fn notes(&self) -> &Notes {
        // SAFETY: see `Send`: the thread is registered, so its storage exists.
        unsafe { self.notes.as_ref() }
    }

    #[inline]
    fn tally(self) -> Tally {
        // SAFETY: see `Send`: the thread is registered, so its counters exist. jemalloc writes them as whole aligned words, so a
        // relaxed load sees one value or the other.
        let (allocated, deallocated) = unsafe {
            (self.allocated.as_ref().load(Ordering::Relaxed), self.deallocated.as_ref().load(Ordering::Relaxed))
        };
        let only_lent = self.notes().only_lent.load(Ordering::Relaxed);
        Tally { used: allocated.wrapping_sub(deallocated) as i64, only_lent, reader_buffers: 0 }
    }
}

/// A thread that is counted.
struct Thread {
    id: u64,
    counters: Counters,
    /// How often it has registered, and not ended that.
    times: usize,
    is_snapshot_reader: bool,
}

impl Thread {
    fn tally(&self) -> Tally {
        let mut tally = self.counters.tally();
        if self.is_snapshot_reader {
            // All that such a thread has done to the memory, apart from releasing parts of its snapshot.
            let released = self.counters.notes().released.load(Ordering::Relaxed);
            tally.reader_buffers = tally.used - tally.only_lent + released;
        }
        tally
    }
}

struct Registry {
    threads: Vec<Thread>,
    next_id: u64,
    /// What ended threads left behind: their sums, negative if they freed what others had allocated. Less what is left out.
    ended: Tally,
}

impl Registry {
    /// The sum of all threads but the one with this id.
    fn tally_without(&self, id: Option<u64>) -> Tally {
        let threads = self.threads.iter().filter(|thread| Some(thread.id) != id);
        threads.fold(self.ended, |sum, thread| sum + thread.tally())
    }
}

static REGISTRY: Mutex<Registry> =
    Mutex::new(Registry { threads: Vec::new(), next_id: 0, ended: Tally { used: 0, only_lent: 0, reader_buffers: 0 } });

fn registry() -> MutexGuard<'static, Registry> {
    // Nothing in here can panic halfway through a change.
    REGISTRY.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Keeps the calling thread's memory counted; to be held as long as the thread runs.
#[derive(Debug)]
pub struct Registered {
    id: u64,
    /// The guard must be dropped by the thread that it registered.
    thread: PhantomData<*const ()>,
}

/// Registers the calling thread, at its start. One that registers again is counted once.
pub fn register_thread() -> Registered {
    register(false)
}

/// Registers a new thread that reads a snapshot or sends what was read: what it allocates is no data. Only such threads may free its buffers.
pub fn register_snapshot_reader() -> Registered {
    register(true)
}

fn register(is_snapshot_reader: bool) -> Registered {
    if let Some(advice) = ADVICE.get() {
        advice.hook_own_arena();
    }
    let mut registry = registry();
    let own = Counters::own();
    if let Some(known) = registry.threads.iter_mut().find(|thread| Some(thread.counters) == own) {
        known.times += 1;
        return Registered { id: known.id, thread: PhantomData };
    }
    let id = registry.next_id;
    registry.next_id += 1;
    if let Some(counters) = own {
        registry.threads.push(Thread { id, counters, times: 1, is_snapshot_reader });
    }
    Registered { id, thread: PhantomData }
}

impl Drop for Registered {
    fn drop(&mut self) {
        let mut registry = registry();
        let Some(at) = registry.threads.iter().position(|thread| thread.id == self.id) else { return };
        registry.threads[at].times -= 1;
        if registry.threads[at].times == 0 {
            let thread = registry.threads.swap_remove(at);
            registry.ended = registry.ended + thread.tally();
            // One reader may leave its buffers to another. What the last one leaves behind is no buffer.
            if !registry.threads.iter().any(|thread| thread.is_snapshot_reader) {
                registry.ended.reader_buffers = 0;
            }
        }
    }
}

/// Bytes that something takes, by who holds them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Free as soon as this holder lets go.
    pub sole: usize,
    /// Held by somebody else too: a snapshot, or another key.
    pub shared: usize,
}

impl Usage {
    pub(crate) fn new(bytes: usize, shared: bool) -> Usage {
        if shared { Usage { sole: 0, shared: bytes } } else { Usage { sole: bytes, shared: 0 } }
    }

    /// All bytes, whoever holds them.
    pub fn total(self) -> usize {
        self.sole + self.shared
    }

    /// The usage of `whole` things of which `part` were looked at.
    pub(crate) fn scaled(self, part: usize, whole: usize) -> Usage {
        if part == whole {
            return self;
        }
        let scale = |bytes: usize| (bytes as f64 * whole as f64 / part as f64) as usize;
        Usage { sole: scale(self.sole), shared: scale(self.shared) }
    }

    /// So many more bytes, held as these are on average.
    pub(crate) fn and_alike(self, bytes: usize) -> Usage {
        let shared = (bytes as f64 * self.shared as f64 / self.total().max(1) as f64) as usize;
        self + Usage { sole: bytes - shared, shared }
    }
}

impl std::ops::Add for Usage {
    type Output = Usage;

    fn add(self, other: Usage) -> Usage {
        Usage { sole: self.sole + other.sole, shared: self.shared + other.shared }
    }
}

thread_local! {
    static KEPT: Cell<usize> = const { Cell::new(0) };
    static NOTES: Notes = const { Notes { only_lent: AtomicI64::new(0), released: AtomicI64::new(0) } };
    static OWN: Option<Counters> = Counters::own();
}

/// Adds to a counter that only this thread writes.
fn add_to(counter: &AtomicI64, bytes: i64) {
    counter.store(counter.load(Ordering::Relaxed) + bytes, Ordering::Relaxed);
}

fn own_tally() -> Tally {
    OWN.with(|own| own.map_or(Tally::default(), Counters::tally))
}

/// So many more bytes, or fewer, are held by loans alone.
pub(crate) fn note_only_lent(bytes: i64) {
    NOTES.with(|notes| add_to(&notes.only_lent, bytes));
}

/// Lets `release` drop parts of a snapshot. Returns also how many bytes it has freed, or left to loans.
pub(crate) fn releasing<R>(release: impl FnOnce() -> R) -> (R, u64) {
    let given_up = || deallocated() as i64 + NOTES.with(|notes| notes.only_lent.load(Ordering::Relaxed));
    let before = given_up();
    let result = release();
    let bytes = (given_up() - before).max(0);
    NOTES.with(|notes| add_to(&notes.released, bytes));
    (result, bytes as u64)
}

/// Bytes that this thread has ever freed, 0 where the allocator does not count them.
#[inline]
pub(crate) fn deallocated() -> u64 {
    // SAFETY: the counters are those of this thread, which runs.
    OWN.with(|own| own.map_or(0, |own| unsafe { own.deallocated.as_ref().load(Ordering::Relaxed) }))
}

/// Notes bytes that this thread has given up and a snapshot still holds.
#[cold]
pub(crate) fn note_kept(bytes: usize) {
    KEPT.set(KEPT.get().saturating_add(bytes));
}

/// Drops what has been weighed: what it notes of itself on this thread is noted already.
pub(crate) fn drop_weighed<T>(weighed: T) {
    let noted = KEPT.get();
    drop(weighed);
    KEPT.set(noted);
}

/// All bytes that were noted since the last [`forget_kept`].
#[inline]
pub(crate) fn kept() -> usize {
    KEPT.get()
}

/// No snapshot is alive.
#[inline]
pub(crate) fn forget_kept() {
    KEPT.set(0);
}

/// Bytes in use by all registered threads, counted now. Takes a lock; for the event loop there is [`Meter`].
pub fn used_memory() -> usize {
    usize::try_from(registry().tally_without(None).used).unwrap_or(0)
}

/// Runs `work`, and leaves what it allocates and frees out of all figures: for exchanging memory with a thread that is not registered.
pub fn unmetered(work: impl FnOnce()) {
    let before = own_tally();
    work();
    let grown = own_tally() - before;
    let mut registry = registry();
    registry.ended = registry.ended - grown;
}

/// Counts the memory of a thread that is not registered, at moments of its choice. So the figures never include a buffer that the thread
/// has allocated and has not yet declared.
#[derive(Debug)]
pub struct Declared {
    counted: Tally,
    thread: PhantomData<*const ()>,
}

impl Declared {
    /// What the calling thread has allocated so far is left out of all figures.
    pub fn from_now() -> Declared {
        Declared { counted: own_tally(), thread: PhantomData }
    }

    /// Brings the figures up to date, except for so many bytes of buffers.
    pub fn update(&mut self, buffer_bytes: usize) {
        let Some(mut now) = OWN.with(|own| own.map(Counters::tally)) else { return };
        now.used -= buffer_bytes as i64;
        if now != self.counted {
            let mut registry = registry();
            registry.ended = registry.ended + now - std::mem::replace(&mut self.counted, now);
        }
    }
}

/// A buffer that only a reply holds. It counts as a long value that no key owns: see [`Meter::only_lent`].
#[derive(Debug)]
pub struct ReplyBuffer(Vec<u8>);

impl ReplyBuffer {
    /// Takes over a buffer that the calling thread has filled.
    pub fn new(mut bytes: Vec<u8>) -> ReplyBuffer {
        bytes.shrink_to_fit();
        note_only_lent(crate::size_class(bytes.capacity()) as i64);
        ReplyBuffer(bytes)
    }
}

impl AsRef<[u8]> for ReplyBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for ReplyBuffer {
    fn drop(&mut self) {
        let allocated = crate::size_class(self.0.capacity());
        // The note follows the freeing, which takes long. In the other order the bytes would count as data meanwhile.
        self.0 = Vec::new();
        note_only_lent(-(allocated as i64));
    }
}

/// Gives freed memory that the allocator keeps back to the system; whether it could.
pub fn purge() -> bool {
    let call = |name: &std::ffi::CStr| {
        // SAFETY: the name ends in a zero byte, and both controls take nothing and give nothing.
        let result = unsafe {
            tikv_jemalloc_sys::mallctl(
                name.as_ptr(),
                std::ptr::null_mut(),
                std::ptr::null_mut(),
                std::ptr::null_mut(),
                0,
            )
        };
        result == 0
    };
    // 4096 stands for all arenas.
    call(c"thread.tcache.flush") && call(c"arena.4096.purge")
}

/// Whether the allocator gives memory back from a thread of its own, or while it is asked for other memory.
pub fn free_in_background(on: bool) {
    // Where the system forbids it the allocator goes on without.
    let _ = tikv_jemalloc_ctl::background_thread::write(on);
}

/// jemalloc's own hooks for getting and returning memory, with one replaced.
struct Advice {
    hooks: extent_hooks_t,
    /// The hook that [`map_and_advise`] replaces.
    map: extent_alloc_t,
    advise: fn(*mut c_void, usize),
}

static ADVICE: OnceLock<Advice> = OnceLock::new();

impl Advice {
    /// Only the arenas of registered threads get the hooks: there are four arenas for each core, and to hook one creates it.
    fn hook_own_arena(&'static self) -> bool {
        // SAFETY: the control is an unsigned integer.
        let Ok(arena) = (unsafe { raw::read::<c_uint>(b"thread.arena\0") }) else { return false };
        let name = format!("arena.{arena}.extent_hooks\0");
        // SAFETY: the control is a pointer to hooks, which jemalloc only reads and which live as long as the process. They can manage
        // what the arena has already, since they are its former ones or call them.
        unsafe { raw::write(name.as_bytes(), &raw const self.hooks) }.is_ok()
    }
}

unsafe extern "C" fn map_and_advise(
    hooks: *mut extent_hooks_t,
    wanted: *mut c_void,
    len: usize,
    alignment: usize,
    zero: *mut bool,
    commit: *mut bool,
    arena: c_uint,
) -> *mut c_void {
    let Some(advice) = ADVICE.get() else { return std::ptr::null_mut() };
    // SAFETY: these are the arguments with which jemalloc would have called its own hook, which does not use the first.
    let start = unsafe { (advice.map)(hooks, wanted, len, alignment, zero, commit, arena) };
    if !start.is_null() {
        (advice.advise)(start, len);
    }
    start
}

/// From now on `advise` sees each range that the allocator maps for this thread, and for those that register later, before the range is
/// used; whether that could be arranged. It runs inside the allocator, so it must not allocate. Only the first `advise` counts.
///
/// jemalloc's option `thp` would do the same for huge pages, but it is read before `main`, when the configuration is not known.
pub fn advise_on_new_memory(advise: fn(*mut c_void, usize)) -> bool {
    // SAFETY: the control is a pointer to hooks. Arena 0 always exists, and its hooks are static: jemalloc's, or those in `ADVICE`.
    let hooks = unsafe { raw::read::<*const extent_hooks_t>(b"arena.0.extent_hooks\0").map(|hooks| hooks.read()) };
    let Ok(hooks @ extent_hooks_t { alloc: Some(map), .. }) = hooks else { return false };
    let hooks = extent_hooks_t { alloc: Some(map_and_advise), ..hooks };
    ADVICE.get_or_init(|| Advice { hooks, map, advise }).hook_own_arena()
}

/// Bytes as the allocator sees them.
#[derive(Clone, Copy, Debug, Default)]
pub struct Allocator {
    /// Handed out.
    pub allocated: u64,
    /// In pages that hold something that was handed out.
    pub active: u64,
    /// In pages that the system has given it memory for.
    pub resident: u64,
}

/// What the allocator counts now; zeros where it counts nothing.
pub fn allocator() -> Allocator {
    // Its figures are those of the moment when they were last brought up to date.
    let _ = tikv_jemalloc_ctl::epoch::advance();
    let bytes = |read: Result<usize, tikv_jemalloc_ctl::Error>| read.map_or(0, |n| n as u64);
    Allocator {
        allocated: bytes(tikv_jemalloc_ctl::stats::allocated::read()),
        active: bytes(tikv_jemalloc_ctl::stats::active::read()),
        resident: bytes(tikv_jemalloc_ctl::stats::resident::read()),
    }
}

/// The allocator's own report of all that it holds.
pub fn report() -> String {
    let mut text = Vec::new();
    match tikv_jemalloc_ctl::stats_print::stats_print(&mut text, tikv_jemalloc_ctl::stats_print::Options::default()) {
        Ok(()) => String::from_utf8_lossy(&text).into_owned(),
        Err(error) => format!("The allocator gives no report: {error}"),
    }
}

/// The event loop's view of the memory in use.
#[derive(Debug)]
pub struct Meter {
    registered: Option<Registered>,
    own: Option<Counters>,
    others: Cell<Tally>,
}

impl Meter {
    /// Registers the calling thread and meters from it.
    pub fn new() -> Meter {
        let meter = Meter { registered: Some(register_thread()), own: Counters::own(), others: Cell::default() };
        meter.refresh();
        meter
    }

    /// A meter that leaves the calling thread unregistered, and has seen no memory yet.
    pub fn unregistered() -> Meter {
        Meter { registered: None, own: None, others: Cell::default() }
    }

    #[inline]
    fn tally(&self) -> Tally {
        self.own.map_or(Tally::default(), Counters::tally) + self.others.get()
    }

    /// Bytes in use: this thread's to the moment, the others' as of the last [`Meter::refresh`].
    #[inline]
    pub fn used(&self) -> usize {
        usize::try_from(self.tally().used).unwrap_or(0)
    }

    /// Of those bytes, the long values that no key and no snapshot owns any more, and that replies or propagated writes still hold.
    #[inline]
    pub fn only_lent(&self) -> usize {
        usize::try_from(self.tally().only_lent).unwrap_or(0)
    }

    /// Of those bytes, the buffers of saves, rewrites and full syncs.
    #[inline]
    pub fn reader_buffers(&self) -> usize {
        usize::try_from(self.others.get().reader_buffers).unwrap_or(0)
    }

    /// Looks at the other threads.
    pub fn refresh(&self) {
        self.others.set(registry().tally_without(self.registered.as_ref().map(|own| own.id)));
    }
}

impl Default for Meter {
    fn default() -> Self {
        Meter::new()
    }
}
