//! The tests of one server that are too slow for `tests/server/`, or need other servers too.

pub mod big_reads;
mod encrypted;
pub mod unusual_systems;
