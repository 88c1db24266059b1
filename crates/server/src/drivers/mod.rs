//! The drivers: each does the I/O that one part of a state machine asks for, and owns the sockets, files and threads for it.
//!
//! No driver imports another. Where one driver's work leads to work for another, the first returns a value that the event loop passes on.

pub mod big_reads;
pub mod cluster;
pub mod copies;
pub mod discovery;
pub mod migration;
pub mod persistence;
pub mod quorum;
pub mod relay;
pub mod replication;
pub mod sentinel;
