//! The I/O that the state machines ask for.

pub mod discovery;
pub mod persistence;
pub mod replication;
pub mod sentinel;
