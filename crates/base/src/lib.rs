//! What every other crate shares: numbers, ids, glob patterns, packed encodings. It owns no socket, file, clock or random source.
#![no_std]
#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]
extern crate alloc;

pub mod config_file;
pub mod election;
pub mod elem;
pub mod fields;
#[cfg(any(test, debug_assertions, feature = "fuzz"))]
pub mod fuzz;
pub mod glob;
pub mod group_name;
pub mod host;
pub mod intset;
pub mod kind;
pub mod listpack;
pub mod machine;
mod mutant_switch;
pub mod num;
pub mod private;
pub mod promises;
pub mod restart_timers;
pub mod rights;
pub mod rng;
pub mod secret_file;
pub mod shard;
pub mod site;
pub mod slots;
pub mod stream;
pub mod text;
pub mod turns;
pub mod words;
pub mod zone;

/// A host and a port.
pub type HostPort = (alloc::string::String, u16);

/// What to do about a peer or a server whose release is too old to work with this one.
pub const UPGRADE_CURE: &str = "Stop the old group and its proxies, install the new version, and start them";

/// The version of Valkey that Rekindle reports: to a primary, and under Valkey's names.
pub const VALKEY_VERSION: &str = "9.0.0";
