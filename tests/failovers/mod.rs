//! Replicas, Sentinel, a group, shards and an archive, each through planned failovers and the loss of a primary.
//!
//! These tests run in `cargo test --workspace`, on any machine. So they need no peer and bound no elapsed time. Their
//! timers are patient until the primary is gone, and from then on they tolerate a further failover.

mod archive;
mod group;
mod replicas;
mod sentinel;
mod shards;
mod writes;
