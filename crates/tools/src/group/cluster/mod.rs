//! The decisions about a cluster that several commands share. No I/O.
//!
//! | file | has |
//! |---|---|
//! | `bus.rs` | the orders by which servers meet, join and leave |
//! | `primaries.rs` | the primaries of several shards, with their slots and jobs |
//! | `unshardable.rs` | the counts of the requests that shards break |

pub mod bus;
pub mod primaries;
pub mod unshardable;
