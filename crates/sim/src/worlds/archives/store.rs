//! A store in memory that fails, loses its answers, alters what it is given, and locks its young objects.

use super::world::Seen;
use archive::error::StoreError;
use archive::name::NoteName;
use archive::store::{Body, Entry, Upload, forgive_repetition};
use archive::{Name, Store};
use base::rng::Rng;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

/// The text of each note, and when it was written.
type StoredNotes = BTreeMap<NoteName, (String, i64)>;

/// An object store in memory.
pub struct Memory {
    /// The bytes of each object.
    pub objects: RefCell<BTreeMap<Name, Rc<[u8]>>>,
    written_ms: RefCell<BTreeMap<Name, i64>>,
    notes: RefCell<StoredNotes>,
    /// The store's clock.
    pub now_ms: Cell<i64>,
    /// Nothing younger than this can be replaced or deleted.
    pub lock_ms: Cell<i64>,
    rng: RefCell<Rng>,
    /// The percentage of requests that fail. Half of the failed changes take effect all the same.
    pub failing: Cell<u64>,
    /// The next object is stored with a wrong byte.
    pub alters_next: Cell<bool>,
    /// It takes no object until one is deleted.
    pub is_full: Cell<bool>,
    /// It prints each change.
    pub is_verbose: bool,
}

impl Memory {
    /// An empty store that does not fail yet.
    pub fn new(seed: u64) -> Self {
        Self {
            objects: RefCell::default(),
            written_ms: RefCell::default(),
            notes: RefCell::default(),
            now_ms: 0.into(),
            lock_ms: 0.into(),
            rng: Rng::new(seed).into(),
            failing: 0.into(),
            alters_next: false.into(),
            is_full: false.into(),
            is_verbose: false,
        }
    }

    fn trace(&self, what: &str, name: &Name) {
        if self.is_verbose {
            eprintln!("{} {what} {name}", self.now_ms.get());
        }
    }

    fn request(&self, change: impl FnOnce()) -> Result<(), StoreError> {
        let (fails, is_lost) = (self.chance(self.failing.get()), self.chance(50) && self.failing.get() < 100);
        if !fails || is_lost {
            change();
        }
        if fails { Err(StoreError::Failed("planted".into())) } else { Ok(()) }
    }

    fn chance(&self, percent: u64) -> bool {
        self.rng.borrow_mut().below(100) < percent
    }

    fn check_lock(&self, written_ms: Option<i64>) -> Result<(), StoreError> {
        let is_locked = written_ms.is_some_and(|at_ms| self.now_ms.get() - at_ms < self.lock_ms.get());
        if is_locked { Err(StoreError::Denied("locked".into())) } else { Ok(()) }
    }

    /// Stores an object as the archiver's uploads do.
    pub fn upload(&self, name: &Name, bytes: Vec<u8>, seen: &mut Seen) -> Result<(), StoreError> {
        let Err(error) = self.put(name, bytes) else { return Ok(()) };
        let outcome = forgive_repetition(self, name, error);
        seen.note("repeated upload", outcome.is_ok());
        outcome
    }

    /// Stores an object, unless a fault or the lock prevents it.
    pub fn put(&self, name: &Name, mut bytes: Vec<u8>) -> Result<(), StoreError> {
        if self.is_full.get() {
            return Err(StoreError::Full("planted".into()));
        }
        let alters = self.alters_next.take();
        self.check_lock(self.written_ms.borrow().get(name).copied())?;
        if alters && !self.objects.borrow().contains_key(name) {
            let at = self.rng.borrow_mut().below(bytes.len() as u64) as usize;
            bytes[at] ^= 4;
            self.trace("alter", name);
        }
        self.request(|| {
            self.trace("put", name);
            self.written_ms.borrow_mut().insert(*name, self.now_ms.get());
            self.objects.borrow_mut().insert(*name, bytes.into());
        })
    }

    /// Requests for notes fail only in a whole outage. So they draw no random number, and a seed gives the same faults with any notes.
    fn request_note(&self) -> Result<std::cell::RefMut<'_, StoredNotes>, StoreError> {
        if self.failing.get() == 100 { Err(StoreError::Failed("planted".into())) } else { Ok(self.notes.borrow_mut()) }
    }

    /// A store with the same objects that never fails.
    pub fn copy(&self) -> Self {
        Self { objects: self.objects.clone(), notes: self.notes.clone(), ..Self::new(0) }
    }

    /// Runs `read` while no request fails.
    pub fn calmly<T>(&self, read: impl FnOnce() -> T) -> T {
        let failing = self.failing.take();
        let outcome = read();
        self.failing.set(failing);
        outcome
    }
}

impl Store for Memory {
    fn list(&self) -> Result<Vec<Entry>, StoreError> {
        self.request(|| ())?;
        Ok(self.objects.borrow().iter().map(|(name, bytes)| Entry { name: *name, bytes: bytes.len() as u64 }).collect())
    }

    fn get(&self, name: &Name) -> Result<Option<Body<'_>>, StoreError> {
        self.request(|| ())?;
        Ok(self.objects.borrow().get(name).map(|bytes| Box::new(std::io::Cursor::new(bytes.clone())) as Body))
    }

    fn create(&self, name: &Name) -> Result<Box<dyn Upload + '_>, StoreError> {
        Ok(Box::new(Pending { store: self, name: *name, bytes: Vec::new() }))
    }

    fn list_notes(&self) -> Result<Vec<NoteName>, StoreError> {
        Ok(self.request_note()?.keys().copied().collect())
    }

    fn get_note(&self, name: NoteName) -> Result<Option<Body<'_>>, StoreError> {
        Ok(self.request_note()?.get(&name).map(|(text, _)| Box::new(std::io::Cursor::new(text.clone())) as Body))
    }

    fn put_note(&self, name: NoteName, text: &str) -> Result<(), StoreError> {
        if self.is_full.get() {
            return Err(StoreError::Full("planted".into()));
        }
        let mut notes = self.request_note()?;
        self.check_lock(notes.get(&name).map(|(_, at_ms)| *at_ms))?;
        notes.insert(name, (text.to_owned(), self.now_ms.get()));
        Ok(())
    }

    fn delete_notes(&self, names: &[NoteName]) -> Result<(), StoreError> {
        let mut notes = self.request_note()?;
        let mut outcome = Ok(());
        for name in names {
            match self.check_lock(notes.get(name).map(|(_, at_ms)| *at_ms)) {
                Ok(()) => _ = notes.remove(name),
                refusal => outcome = refusal,
            }
        }
        outcome
    }

    fn delete(&self, names: &[Name]) -> Result<(), StoreError> {
        // A store deletes in any order, and may stop anywhere.
        let mut names = names.to_vec();
        names.sort_by_cached_key(|_| self.rng.borrow_mut().next_u64());
        names.iter().try_for_each(|name| {
            self.check_lock(self.written_ms.borrow().get(name).copied())?;
            self.request(|| {
                self.trace("delete", name);
                self.written_ms.borrow_mut().remove(name);
                if self.objects.borrow_mut().remove(name).is_some() {
                    self.is_full.set(false);
                }
            })
        })
    }
}

struct Pending<'a> {
    store: &'a Memory,
    name: Name,
    bytes: Vec<u8>,
}

impl Upload for Pending<'_> {
    fn write(&mut self, bytes: &[u8]) -> Result<(), StoreError> {
        self.bytes.extend_from_slice(bytes);
        Ok(())
    }

    fn finish(self: Box<Self>) -> Result<(), StoreError> {
        self.store.put(&self.name, self.bytes)
    }
}
