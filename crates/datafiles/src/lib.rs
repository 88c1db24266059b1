//! Data files on the real file system, for the server and the tools: the disk, atomic replacement, and replay into an engine.
#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

pub mod disk;
pub mod files;
pub mod hash_key;
pub mod headroom;
pub mod last_save;
pub mod leftovers;
mod linked_copies;
pub mod mounted;
#[cfg(test)]
mod quorum_tests;
pub mod replay;
pub mod voter;
