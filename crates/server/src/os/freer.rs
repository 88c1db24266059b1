//! Frees large values on a background thread.

use crate::os::log::log;
use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{SendError, Sender, channel};

/// Counts of pending and freed objects.
#[derive(Debug, Clone, Default)]
pub struct Counts {
    pending: Arc<AtomicU64>,
    pending_bytes: Arc<AtomicUsize>,
    freed: Arc<AtomicU64>,
}

impl Counts {
    /// The number of objects that wait to be freed.
    pub fn pending(&self) -> u64 {
        self.pending.load(Ordering::Relaxed)
    }

    /// The approximate bytes of the pending objects whose size was measured.
    pub fn pending_bytes(&self) -> usize {
        self.pending_bytes.load(Ordering::Relaxed)
    }

    /// The number of objects that have been freed.
    pub fn freed(&self) -> u64 {
        self.freed.load(Ordering::Relaxed)
    }

    /// Resets the count of freed objects.
    pub fn reset(&self) {
        self.freed.store(0, Ordering::Relaxed);
    }

    fn add(&self, size: Size) {
        self.pending.fetch_add(size.objects as u64, Ordering::Relaxed);
        self.pending_bytes.fetch_add(size.bytes, Ordering::Relaxed);
    }

    fn free(&self, size: Size) {
        self.pending.fetch_sub(size.objects as u64, Ordering::Relaxed);
        self.pending_bytes.fetch_sub(size.bytes, Ordering::Relaxed);
        self.freed.fetch_add(size.objects as u64, Ordering::Relaxed);
    }
}

/// How much is to be freed.
#[derive(Clone, Copy, Debug, Default)]
pub struct Size {
    /// The number of keys, each with its value.
    pub objects: usize,
    /// Bytes that `maxmemory` must not count, or 0 if that does not matter.
    pub bytes: usize,
}

/// A queued value and its size.
type QueuedValue = (Box<dyn Any + Send>, Size);

/// A handle to the thread that frees values.
#[derive(Clone, Debug)]
pub struct Freer {
    sender: Sender<QueuedValue>,
    /// The thread's progress.
    pub counts: Counts,
}

impl Freer {
    /// Starts the thread, on these processors.
    pub fn start(processors: &str) -> std::io::Result<Self> {
        let processors = processors.to_owned();
        let (sender, receiver) = channel::<QueuedValue>();
        let counts = Counts::default();
        let there = counts.clone();
        let free = move || {
            let _registered = keyspace::memory::register_thread();
            crate::os::process::bind_to_processors(&processors);
            for (value, size) in receiver {
                // A value whose drop panics is leaked. The others must still be freed.
                if catch_unwind(AssertUnwindSafe(|| drop(value))).is_err() {
                    log!(Warning, "The thread rk-free has panicked over a value and goes on with the next");
                }
                there.free(size);
            }
        };
        // If the thread dies, callers free their values themselves.
        crate::os::worker::run("rk-free", free, || {})?;
        Ok(Self { sender, counts })
    }

    /// Frees a value of this size on the background thread.
    pub fn free<T: Any + Send>(&self, value: T, size: Size) {
        self.counts.add(size);
        if let Err(SendError((value, size))) = self.sender.send((Box::new(value), size)) {
            drop(value);
            self.counts.free(size);
        }
    }
}
