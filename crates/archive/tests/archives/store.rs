//! A store in memory that fails, loses its answers, and alters what it is given.

use archive::error::StoreError;
use archive::store::{Body, Entry, Upload};
use archive::{Name, Store};
use base::rng::Rng;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

pub struct Memory {
    pub objects: RefCell<BTreeMap<Name, Rc<[u8]>>>,
    notes: RefCell<BTreeMap<u64, String>>,
    rng: RefCell<Rng>,
    /// The percentage of requests that fail. Half of the failed changes take effect all the same.
    pub failing: Cell<u64>,
    /// The next object is stored with a wrong byte.
    pub alters_next: Cell<bool>,
    /// It takes no object until one is deleted.
    pub is_full: Cell<bool>,
}

/// `ARCHIVE_TRACE=1` prints the changes of the store.
fn trace(what: &str, name: &Name) {
    if std::env::var_os("ARCHIVE_TRACE").is_some() {
        println!("{what} {name}");
    }
}

impl Memory {
    pub fn new(seed: u64) -> Self {
        Self {
            objects: RefCell::default(),
            notes: RefCell::default(),
            rng: Rng::new(seed).into(),
            failing: 0.into(),
            alters_next: false.into(),
            is_full: false.into(),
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

    pub fn put(&self, name: &Name, mut bytes: Vec<u8>) -> Result<(), StoreError> {
        if self.is_full.get() {
            return Err(StoreError::Full("planted".into()));
        }
        if self.alters_next.take() && !self.objects.borrow().contains_key(name) {
            let at = self.rng.borrow_mut().below(bytes.len() as u64) as usize;
            bytes[at] ^= 4;
            trace("alter", name);
        }
        self.request(|| {
            trace("put", name);
            self.objects.borrow_mut().insert(*name, bytes.into());
        })
    }

    /// Requests for notes fail only in a whole outage. So they draw no random number, and a seed gives the same faults with any notes.
    fn request_note(&self) -> Result<std::cell::RefMut<'_, BTreeMap<u64, String>>, StoreError> {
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

    fn notes(&self) -> Result<Vec<(u64, Vec<u8>)>, StoreError> {
        Ok(self.request_note()?.iter().map(|(run, text)| (*run, text.clone().into_bytes())).collect())
    }

    fn put_note(&self, run: u64, text: &str) -> Result<(), StoreError> {
        if self.is_full.get() {
            return Err(StoreError::Full("planted".into()));
        }
        self.request_note().map(|mut notes| _ = notes.insert(run, text.to_owned()))
    }

    fn delete_note(&self, run: u64) -> Result<(), StoreError> {
        self.request_note().map(|mut notes| _ = notes.remove(&run))
    }

    fn delete(&self, names: &[Name]) -> Result<(), StoreError> {
        // A store deletes in any order, and may stop anywhere.
        let mut names = names.to_vec();
        names.sort_by_cached_key(|_| self.rng.borrow_mut().next_u64());
        names.iter().try_for_each(|name| {
            self.request(|| {
                trace("delete", name);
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
