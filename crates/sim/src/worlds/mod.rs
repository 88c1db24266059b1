//! One folder for each world, with its plan, its faults, its driver and its checks.

pub mod archives;
pub mod cluster;
pub mod durability;
pub mod quorum;
pub mod relays;
pub mod replication;
pub mod sentinel;
pub mod shards;
pub mod sharing;
