//! Redis Cluster as a pure state machine, wire-compatible with Redis and Valkey.
#![no_std]
#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

extern crate alloc;
#[cfg(test)]
extern crate std;

pub mod file;
pub mod wire;
