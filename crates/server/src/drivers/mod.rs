//! The drivers: each does the I/O that one part of a state machine asks for, and owns the sockets, files and threads for it.
//!
//! No driver imports another. Where the work of one leads to work of another, it returns a value and the event loop passes that on.

pub mod cluster;
pub mod copies;
pub mod discovery;
pub mod migration;
pub mod persistence;
pub mod quorum;
pub mod relay;
pub mod replication;
pub mod sentinel;
