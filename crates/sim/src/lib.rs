//! Simulated worlds, each of which runs in virtual time and depends only on its seed. `kit/` has what they share.
//! [`kinds`] names the ways to draw a world from a seed, and [`search`] runs them for the program in `main.rs`.
//!
//! | folder in `worlds/` | what it tests |
//! |---|---|
//! | [`mod@sentinel`] | sentinels and the servers that they watch |
//! | [`replication`] | primaries and replicas |
//! | [`durability`] | the append-only file |
//! | [`quorum`] | a commit quorum, with its relays |
//! | [`relays`] | one relay among strangers |
//! | [`mod@cluster`] | the cluster's bus, and moves of slots |
//! | [`shards`] | whole clusters with data |
//! | [`sharing`] | shared users and options |
//! | [`archives`] | continuous backup and restores |

#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

pub mod kinds;
mod kit;
pub mod search;
mod worlds;

use kit::{agenda, aof_files};

pub use kit::violation::Violation;
pub use kit::{disk, explore, net};
pub use worlds::{archives, cluster, durability, quorum, relays, replication, sentinel, shards, sharing};

/// Simulated milliseconds since the beginning.
pub type Time = u64;
