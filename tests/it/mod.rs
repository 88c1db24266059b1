//! Black-box tests: real processes, real sockets, real peers.
//!
//! Every test starts the servers that it needs on free ports in folders of their own, and is
//! independent of all others. Peers that are not installed make their tests print `skipped: …`
//! and pass, or fail where the environment has `REQUIRE_PEERS=1`.

pub mod archive;
pub mod cluster;
mod crowds;
mod doctor;
mod durability;
mod group;
mod manual;
mod memory;
pub mod monitoring;
mod moving;
mod primary_port;
pub mod quorum;
mod replication;
mod restore;
mod sentinel;
mod server;
pub mod shards;
mod shared;
mod tools;
