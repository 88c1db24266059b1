//! How far the loader has read, for another thread to show.
//!
//! It counts keys, because a diskless transfer announces the keys of each database, but not its size.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Why the loader reads a data set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// To see whether it could be loaded.
    Check,
    /// To build the databases.
    Load,
}

/// One pass of the loader over a data set.
#[derive(Clone, Copy, Debug)]
pub struct Pass {
    /// What it is for.
    pub purpose: Purpose,
    /// The time since it began.
    pub elapsed: Duration,
    /// The keys that it has read.
    pub keys: u64,
    /// The keys that the data has announced for the databases that have begun.
    pub announced_keys: u64,
}

/// Follows the passes over one data set, which run one after another.
#[derive(Debug, Default)]
pub struct Reading {
    began: Mutex<Option<(Purpose, Instant)>>,
    keys: AtomicU64,
    announced_keys: AtomicU64,
}

impl Reading {
    /// The latest pass, once one has begun.
    pub fn pass(&self) -> Option<Pass> {
        let began = self.began.lock().unwrap_or_else(PoisonError::into_inner);
        let (purpose, at) = (*began)?;
        Some(Pass {
            purpose,
            elapsed: at.elapsed(),
            keys: self.keys.load(Ordering::Relaxed),
            announced_keys: self.announced_keys.load(Ordering::Relaxed),
        })
    }

    pub(super) fn begin(&self, purpose: Purpose, now: Instant) {
        let mut began = self.began.lock().unwrap_or_else(PoisonError::into_inner);
        *began = Some((purpose, now));
        self.keys.store(0, Ordering::Relaxed);
        self.announced_keys.store(0, Ordering::Relaxed);
    }

    pub(super) fn announce(&self, keys: u64) {
        add(&self.announced_keys, keys);
    }

    pub(super) fn count_key(&self) {
        add(&self.keys, 1);
    }
}

/// Only the loader's thread writes, so no key has to pay for an atomic addition.
fn add(counter: &AtomicU64, amount: u64) {
    counter.store(counter.load(Ordering::Relaxed).saturating_add(amount), Ordering::Relaxed);
}
