//! The users, options and function libraries that a group shares, as a table of versioned entries.
//!
//! ```text
//!   a change ─► Table::change ─► Record ─► the replication stream ─► Table::apply on every member
//!                                   └────► another shard's primary ─► Table::merge ─► Record ─► its stream
//! ```
//! The table is part of the data: a member's table is its primary's at the same offset, and a snapshot holds it whole. So within a group
//! the stream decides the order. Between the shards of a cluster the versions decide.
//!
//! This crate does not know what a value means, and has no I/O. docs/developers/sharing.md describes the format.
#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

pub mod mutants;
mod record;
mod revocation;
pub mod spread;
#[cfg(test)]
mod spread_tests;
mod table;

#[cfg(any(test, feature = "fuzz"))]
pub use record::fuzz_record;
pub use record::{Entry, Key, Kind, MAGIC, Malformed, RECORD_BYTES_MAX, Record, Value};
pub use revocation::{ALL_RIGHTS, Conflict};
pub use table::{Reach, TABLE_BYTES_MAX, Table, TooLarge};
