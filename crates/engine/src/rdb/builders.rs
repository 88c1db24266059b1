//! Builds values and inserts keys on other threads while one thread parses the file.
//!
//! ```text
//!   parser ─► batch ─► queue ─► builder 1..n: build the collections ─► lock the keyspace, insert
//!      └─ the queue is full: the parser builds the batch itself
//! ```
//! RDB has no index, so only one thread can find where each key begins. One thread inserts at a time, so strings gain from two cores
//! and collections from more. An error may surface only at the end: for the exact place, load again without threads.

use keyspace::{Db, Entry, KeyHash, Keyspace, Order};
use persist::visitor::{Visit, VisitError};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, channel, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::{fmt, io, mem};

/// How many keys are prefetched and inserted together.
pub(super) const TOGETHER: usize = 32;
/// The keys and elements in a batch: enough to make the cost of waking a thread negligible.
const BATCH_WEIGHT: usize = 4096;

/// The threads that a load may use besides the caller's.
#[derive(Clone, Copy, Debug)]
pub struct Threads {
    /// How many to start.
    pub count: usize,
    /// Starts one. The load goes on with those that started.
    pub spawn: fn(Box<dyn FnOnce() + Send>) -> io::Result<()>,
}

type Build = Box<dyn FnOnce() -> Result<Entry, VisitError> + Send>;

#[derive(Default)]
struct Batch {
    db: usize,
    entries: Vec<Entry>,
    unbuilt: Vec<Build>,
    weight: usize,
}

impl Batch {
    fn run(mut self, keyspace: &Mutex<Keyspace>, order: Order) -> Visit {
        for build in self.unbuilt {
            self.entries.push(build()?);
        }
        let hashes: Vec<u64> = self.entries.iter().map(|entry| order.hash(entry.key())).collect();
        let (mut keyspace, mut entries) = (lock(keyspace), self.entries.into_iter());
        hashes.chunks(TOGETHER).try_for_each(|hashes| insert(keyspace.db_mut(self.db), hashes, &mut entries))
    }
}

/// Inserts one entry for each hash.
pub(super) fn insert(db: &mut Db, hashes: &[u64], entries: impl Iterator<Item = Entry>) -> Visit {
    // The top bits of a hash choose the branch. Under the hash key that wrote the file, neighbours share them, and
    // their way is in the cache already.
    let are_neighbours = hashes.windows(2).all(|pair| pair[0] >> 56 == pair[1] >> 56);
    if !are_neighbours {
        db.prefetch(hashes, &());
    }

    for (hash, entry) in hashes.iter().zip(entries) {
        if let Err(entry) = db.insert_new(*hash, entry) {
            let key = base::private::Private(base::text::quoted(entry.key()));
            return Err(VisitError::new(format!("the key {key} is there twice")));
        }
    }
    Ok(())
}

/// A panic under the lock fails the load, because its batch never reports.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The parser's end of the queue. The threads end when it is dropped.
pub(super) struct Builders {
    keyspace: Arc<Mutex<Keyspace>>,
    /// The order of its keys, so that they are hashed outside the lock.
    order: Order,
    queue: SyncSender<Batch>,
    results: Receiver<Visit>,
    /// How many batches went into the queue.
    sent: usize,
    batch: Batch,
}

impl fmt::Debug for Builders {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Builders").field("sent", &self.sent).finish_non_exhaustive()
    }
}

impl Builders {
    pub(super) fn start(threads: Threads, keyspace: Keyspace) -> Self {
        let ((queue, batches), (report, results)) = (sync_channel::<Batch>(2 * threads.count), channel());
        let order = keyspace.order();
        let (keyspace, batches) = (Arc::new(Mutex::new(keyspace)), Arc::new(Mutex::new(batches)));
        for _ in 0..threads.count {
            let (keyspace, batches, report) = (keyspace.clone(), batches.clone(), report.clone());
            let next = move || lock(&batches).recv();
            let _ = (threads.spawn)(Box::new(move || {
                while next().is_ok_and(|batch| report.send(batch.run(&keyspace, order)).is_ok()) {}
            }));
        }
        Self { keyspace, order, queue, results, sent: 0, batch: Batch::default() }
    }

    pub(super) fn add(&mut self, db: usize, entry: Entry) -> Visit {
        self.make_room(db, 1).map(|batch| batch.entries.push(entry))
    }

    /// Adds a collection of about `elements` elements.
    pub(super) fn add_unbuilt(&mut self, db: usize, elements: usize, build: Build) -> Visit {
        self.make_room(db, elements.clamp(1, BATCH_WEIGHT)).map(|batch| batch.unbuilt.push(build))
    }

    fn make_room(&mut self, db: usize, weight: usize) -> Result<&mut Batch, VisitError> {
        if self.batch.db != db || self.batch.weight >= BATCH_WEIGHT {
            let batch = mem::replace(&mut self.batch, Batch { db, ..Batch::default() });
            let refused = match self.queue.try_send(batch) {
                Ok(()) => None,
                // With nothing to build the parser would only compete for the lock.
                Err(TrySendError::Full(batch)) if batch.unbuilt.is_empty() => {
                    self.queue.send(batch).err().map(|error| error.0)
                }
                Err(TrySendError::Full(batch) | TrySendError::Disconnected(batch)) => Some(batch),
            };
            match refused {
                Some(batch) => batch.run(&self.keyspace, self.order)?,
                None => self.sent += 1,
            }
        }
        self.batch.weight += weight;
        Ok(&mut self.batch)
    }

    /// Waits for every batch.
    pub(super) fn finish(self) -> Result<Keyspace, VisitError> {
        drop(self.queue);
        self.batch.run(&self.keyspace, self.order)?;
        for _ in 0..self.sent {
            self.results.recv().map_err(|_| VisitError::new("a thread that builds values has panicked"))??;
        }
        Ok(mem::replace(&mut *lock(&self.keyspace), Keyspace::new(1)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYS: usize = 3 * BATCH_WEIGHT;
    const THREE: Threads = Threads { count: 3, spawn: |work| std::thread::Builder::new().spawn(work).map(drop) };

    fn entry(number: usize) -> Entry {
        Entry::new_int(number.to_string().as_bytes(), number as i64, None)
    }

    fn fill(mut builders: Builders) -> Result<Keyspace, VisitError> {
        (0..KEYS).try_for_each(|number| builders.add(0, entry(number)))?;
        (0..KEYS).try_for_each(|number| builders.add_unbuilt(2, 50, Box::new(move || Ok(entry(number)))))?;
        builders.finish()
    }

    #[test]
    fn every_key_reaches_its_database_even_if_no_thread_starts() {
        for threads in [THREE, Threads { count: 2, spawn: |_| Err(io::ErrorKind::WouldBlock.into()) }] {
            let keyspace = fill(Builders::start(threads, Keyspace::new(3))).unwrap();
            assert_eq!(keyspace.iter().map(Db::len).collect::<Vec<_>>(), [KEYS, 0, KEYS]);
        }
    }

    #[test]
    fn a_duplicate_an_error_or_a_panic_on_another_thread_fails_the_load() {
        let faults: [Build; 3] = [
            Box::new(|| Ok(entry(KEYS - 1))),
            Box::new(|| Err(VisitError::new("bad"))),
            Box::new(|| panic!("on purpose")),
        ];
        for fault in faults {
            let mut builders = Builders::start(THREE, Keyspace::new(3));
            builders.add_unbuilt(0, 1, fault).unwrap();
            assert!(fill(builders).is_err());
        }
    }
}
