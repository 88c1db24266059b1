//! The compressed forms of a replication link: of the snapshot, and of the stream. This crate has no I/O.
//!
//! ```text
//!   envelope   "VCS" 1 2 0 <kind>                                  version 1, codec 2 (zstd), no flags
//!   kind 1     one zstd frame with a checksum                      a snapshot
//!   kind 2     zstd frames with checksums, flushed per batch       the stream, for Valkey 9.2
//!   kind 130   pieces: <length:2> <check:1> <CRC-32C:4> <bytes>    the stream, between two Rekindle servers
//! ```
//!
//! A replica runs a command as soon as it has arrived, but zstd has a checksum only at the end of a frame. So under kind 2 a damaged byte
//! can change the data before it is noticed, and only a full sync repairs that. A piece is checked before any of it runs, so the replica
//! can resume. The compressed pieces of a link are flushed parts of one endless frame, which lets a small write refer to earlier ones.
//!
//! Offsets, the backlog and all files count and hold plain bytes.
#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

mod codec;
mod decoder;
mod encoder;
mod format;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod snapshot;
#[cfg(test)]
mod tests;

pub use decoder::StreamDecoder;
pub use encoder::StreamEncoder;
pub use format::{Damage, ENVELOPE_BYTES, Framing};
pub use snapshot::{SnapshotDecoder, SnapshotEncoder};

/// How many bytes there were before and after compression.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sizes {
    /// The bytes of the snapshot or the stream.
    pub plain: u64,
    /// The bytes on the link.
    pub compressed: u64,
}
