//! Bounded queues of batches between two threads that sleep when they are idle.
//!
//! ```text
//!   Sender ── send ──────► full ───► take_full ── Receiver
//!          ◄─ take_empty ─ empty ◄── give_back ──
//! ```
//!
//! A fixed number of batches circulates, so nothing is allocated, and a sender that is ahead runs out of them. Each thread has one [`Parker`]
//! for all its queues. The other side wakes it only while it sleeps, so busy threads make no system call.

#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

#[cfg(loom)]
use loom::sync::atomic::{AtomicU8, Ordering, fence};
#[cfg(not(loom))]
use std::sync::atomic::{AtomicU8, Ordering, fence};

use concurrent_queue::ConcurrentQueue;
use std::sync::Arc;

/// What ends a thread's sleep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Awaited {
    /// A full batch for one of its receivers.
    Full = 1,
    /// An empty batch for one of its senders.
    Empty = 2,
    /// Either of these.
    Any = 3,
}

const AWAKE: u8 = 0;

/// Knows whether a thread sleeps, and how to wake it.
pub struct Parker {
    awaited: AtomicU8,
    wake: Box<dyn Fn() + Send + Sync>,
}

impl Parker {
    /// `wake` must end the thread's current sleep, or else its next one.
    pub fn new(wake: impl Fn() + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(Self { awaited: AtomicU8::new(AWAKE), wake: Box::new(wake) })
    }

    /// Announces a sleep, and returns whether it may begin. `has_come` looks into the queues for what is awaited. [`Parker::cancel_park`] must follow.
    pub fn prepare_park(&self, awaited: Awaited, has_come: impl FnOnce() -> bool) -> bool {
        self.awaited.swap(awaited as u8, Ordering::Relaxed);
        // With the fence in `notify`: either this thread sees the batch, or the other one sees the announcement.
        fence(Ordering::SeqCst);
        !has_come()
    }

    /// The thread no longer needs to be woken.
    pub fn cancel_park(&self) {
        self.awaited.swap(AWAKE, Ordering::Relaxed);
    }

    fn notify(&self, come: Awaited) {
        fence(Ordering::SeqCst);
        if self.awaited.load(Ordering::Relaxed) & come as u8 != 0
            && self.awaited.swap(AWAKE, Ordering::Relaxed) != AWAKE
        {
            (self.wake)();
        }
    }
}

struct Shared<T> {
    full: ConcurrentQueue<T>,
    empty: ConcurrentQueue<T>,
    sender: Arc<Parker>,
    receiver: Arc<Parker>,
}

/// The end that fills batches.
pub struct Sender<T>(Arc<Shared<T>>);

/// The end that empties them.
pub struct Receiver<T>(Arc<Shared<T>>);

/// A queue in which these empty batches circulate between the threads of the two parkers.
///
/// # Panics
/// Without a batch.
pub fn queue<T>(batches: Vec<T>, sender: &Arc<Parker>, receiver: &Arc<Parker>) -> (Sender<T>, Receiver<T>) {
    let (full, empty) = (ConcurrentQueue::bounded(batches.len()), ConcurrentQueue::bounded(batches.len()));
    batches.into_iter().for_each(|batch| push(&empty, batch));
    let shared = Arc::new(Shared { full, empty, sender: sender.clone(), receiver: receiver.clone() });
    (Sender(shared.clone()), Receiver(shared))
}

fn push<T>(queue: &ConcurrentQueue<T>, batch: T) {
    assert!(queue.push(batch).is_ok(), "a queue has room for all its batches");
}

impl<T> Sender<T> {
    /// A batch to fill, unless the receiver has them all.
    pub fn take_empty(&self) -> Option<T> {
        self.0.empty.pop().ok()
    }

    /// Whether [`Sender::take_empty`] has a batch.
    pub fn has_empty(&self) -> bool {
        !self.0.empty.is_empty()
    }

    /// Sends a batch of [`Sender::take_empty`].
    pub fn send(&self, batch: T) {
        push(&self.0.full, batch);
        self.0.receiver.notify(Awaited::Full);
    }
}

impl<T> Receiver<T> {
    /// The oldest batch that was sent.
    pub fn take_full(&self) -> Option<T> {
        self.0.full.pop().ok()
    }

    /// Whether [`Receiver::take_full`] has a batch.
    pub fn has_full(&self) -> bool {
        !self.0.full.is_empty()
    }

    /// Returns a batch of [`Receiver::take_full`], which the caller has emptied.
    pub fn give_back(&self, batch: T) {
        push(&self.0.empty, batch);
        self.0.sender.notify(Awaited::Empty);
    }
}
