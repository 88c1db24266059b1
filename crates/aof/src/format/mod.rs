//! The bytes of the files: records and marks, the manifest, and the reader of one file. Nothing here changes a file.

pub(crate) mod doubt;
pub(crate) mod error;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
pub(crate) mod holes;
pub(crate) mod manifest;
pub(crate) mod marks;
pub(crate) mod messages;
pub(crate) mod padding;
pub(crate) mod reader;
pub(crate) mod recent;
pub(crate) mod record;
pub(crate) mod stream_index;
