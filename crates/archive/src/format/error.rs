//! How a store can fail, and what can be wrong with an object.

use crate::format::VERSION;
use crate::format::name::Name;
use std::{fmt, io};

/// What is wrong with an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Damage {
    /// The object does not begin with the magic bytes.
    NoObject,
    /// A later release has written the object, in this version of the format.
    Version(u16),
    /// The object ends at this byte, before its last record.
    Truncated(u64),
    /// The record at this byte does not match its checksum.
    Altered(u64),
    /// The record at this byte has a good checksum, but invalid content.
    Malformed(u64),
    /// The object was written under this other name.
    Renamed(String),
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoObject => f.write_str("is altered: it does not begin as an object of an archive does"),
            Self::Version(version) => write!(f, "has format {version}, and this release reads format {VERSION}"),
            Self::Truncated(at) => write!(f, "is truncated: it ends at byte {at}"),
            Self::Altered(at) => write!(f, "is altered: the checksum of the record at byte {at} does not match"),
            Self::Malformed(at) => write!(f, "is malformed in the record at byte {at}"),
            Self::Renamed(name) => write!(f, "is altered: it has the content of {}", base::text::as_line(name)),
        }
    }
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
