//! How a store can fail, and what can be wrong with an object.

use crate::format::VERSION;
use crate::format::name::Name;
use base::text::as_line;
use std::io;

/// What is wrong with an object.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Damage {
    /// The object does not begin with the magic bytes.
    #[error("is altered: it does not begin as an object of an archive does")]
    NoObject,
    /// A later release has written the object, in this version of the format.
    #[error("has format {0}, and this release reads format {VERSION}")]
    Version(u16),
    /// The object ends at this byte, before its last record.
    #[error("is truncated: it ends at byte {0}")]
    Truncated(u64),
    /// The record at this byte does not match its checksum.
    #[error("is altered: the checksum of the record at byte {0} does not match")]
    Altered(u64),
    /// The record at this byte has a good checksum, but invalid content.
    #[error("is malformed in the record at byte {0}")]
    Malformed(u64),
    /// The object was written under this other name.
    #[error("is altered: it has the content of {}", as_line(.0))]
    Renamed(String),
}

/// Why an operation on a store has failed. Each variant holds the store's own error message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The store refuses the login or the permission.
    #[error("the store refuses access: {}", as_line(.0))]
    Denied(String),
    /// The bucket or the folder does not exist.
    #[error("the store does not exist: {}", as_line(.0))]
    Absent(String),
    /// The store is full.
    #[error("the store is full: {}", as_line(.0))]
    Full(String),
    /// The store cannot be reached, does not answer in time, or fails in another way.
    #[error("the store is unavailable: {}", as_line(.0))]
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

/// Why an object cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// The store has failed, which says nothing about the object.
    #[error("{0}")]
    Store(#[from] StoreError),
    /// The object was listed, and is gone.
    #[error("{0} is missing")]
    Missing(Box<Name>),
    /// The object is not as it was written.
    #[error("{0} {1}")]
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
