//! What the archive needs of a folder or a bucket, and how that can fail.

use crate::format::name::Name;
use crate::format::object::{Damage, Reader};
use std::fmt;
use std::io::{self, Read};

/// An object in a listing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    /// Its name.
    pub name: Name,
    /// Its size in the store.
    pub bytes: u64,
}

/// The bytes of an object as they arrive.
pub type Body<'a> = Box<dyn Read + 'a>;

/// A place for objects. All methods block. A call that fails may still have taken effect.
pub trait Store {
    /// Lists all objects. An object that is written or deleted during the listing may be left out.
    fn list(&self) -> Result<Vec<Entry>, StoreError>;

    /// Opens an object. `None` if there is none of that name.
    fn get(&self, name: &Name) -> Result<Option<Body<'_>>, StoreError>;

    /// Opens these objects one after another. A remote store prefetches them.
    fn get_all<'a>(
        &'a self,
        entries: &'a [Entry],
    ) -> Box<dyn Iterator<Item = Result<Option<Body<'a>>, StoreError>> + 'a> {
        Box::new(entries.iter().map(|entry| self.get(&entry.name)))
    }

    /// Begins an object, which appears whole or not at all.
    fn create(&self, name: &Name) -> Result<Box<dyn Upload + '_>, StoreError>;

    /// Deletes objects, in any order. A missing object is not an error.
    fn delete(&self, names: &[Name]) -> Result<(), StoreError>;

    /// The [notes](crate::upkeep::note) of all archivers: the run, and at most [`crate::upkeep::note::BYTES_MAX`] of the text.
    fn notes(&self) -> Result<Vec<(u64, Vec<u8>)>, StoreError>;

    /// Writes or replaces the note of a run, whole or not at all.
    fn put_note(&self, run: u64, text: &str) -> Result<(), StoreError>;

    /// Deletes the note of a run. A missing note is not an error.
    fn delete_note(&self, run: u64) -> Result<(), StoreError>;
}

/// An object that is being written. Dropping it leaves nothing behind.
pub trait Upload {
    /// Appends bytes.
    fn write(&mut self, bytes: &[u8]) -> Result<(), StoreError>;

    /// Makes the object visible and durable.
    fn finish(self: Box<Self>) -> Result<(), StoreError>;
}

/// Why an operation on a store has failed. Each variant holds the store's own error message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreError {
    /// The store refuses the login or the permission.
    Denied(String),
    /// The bucket or the folder does not exist.
    Absent(String),
    /// The store is full.
    Full(String),
    /// The store cannot be reached, does not answer in time, or fails in another way.
    Failed(String),
}

impl StoreError {
    /// The store's own error message.
    pub fn into_text(self) -> String {
        let (Self::Denied(text) | Self::Absent(text) | Self::Full(text) | Self::Failed(text)) = self;
        text
    }
}

impl From<io::Error> for StoreError {
    fn from(error: io::Error) -> Self {
        use io::ErrorKind::{NotFound, PermissionDenied, QuotaExceeded, ReadOnlyFilesystem, StorageFull};
        let (kind, text) = (error.kind(), error.to_string());
        if matches!(kind, PermissionDenied | ReadOnlyFilesystem) {
            Self::Denied(text)
        } else if matches!(kind, StorageFull | QuotaExceeded) {
            Self::Full(text)
        } else if kind == NotFound {
            Self::Absent(text)
        } else {
            Self::Failed(text)
        }
    }
}

impl fmt::Display for StoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (what, text) = match self {
            Self::Denied(text) => ("refuses access", text),
            Self::Absent(text) => ("does not exist", text),
            Self::Full(text) => ("is full", text),
            Self::Failed(text) => ("is unavailable", text),
        };
        write!(f, "the store {what}: {}", base::text::as_line(text))
    }
}

/// Why an object cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The store has failed, which says nothing about the object.
    Store(StoreError),
    /// The object was listed, and is gone.
    Missing(Box<Name>),
    /// The object is not as it was written.
    Damaged(Box<Name>, Damage),
}

impl Fault {
    /// The object that is at fault.
    pub fn name(&self) -> Option<Name> {
        match self {
            Self::Store(_) => None,
            Self::Missing(name) | Self::Damaged(name, _) => Some(**name),
        }
    }
}

impl From<StoreError> for Fault {
    fn from(error: StoreError) -> Self {
        Self::Store(error)
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Store(error) => error.fmt(f),
            Self::Missing(name) => write!(f, "{name} is missing"),
            Self::Damaged(name, damage) => write!(f, "{name} {damage}"),
        }
    }
}

fn reader<'a>(name: &Name, body: Result<Option<Body<'a>>, StoreError>) -> Result<Reader<Body<'a>>, Fault> {
    Ok(Reader::new(*name, body?.ok_or_else(|| Fault::Missing(Box::new(*name)))?))
}

/// Opens an object for reading.
pub fn open<'a>(store: &'a dyn Store, name: &Name) -> Result<Reader<Body<'a>>, Fault> {
    reader(name, store.get(name))
}

/// Opens these objects for reading, one after another.
pub fn open_all<'a>(
    store: &'a dyn Store,
    entries: &'a [Entry],
) -> impl Iterator<Item = Result<Reader<Body<'a>>, Fault>> {
    entries.iter().zip(store.get_all(entries)).map(|(entry, body)| reader(&entry.name, body))
}
