//! Commands over the keyspace: dispatch, effects, transactions, Pub/Sub, blocking.
//!
//! See [`engine::Engine`] for the way of a request, [`store::Store`] for the data, and [`commands::Call`] for what a data command sees.
//! `docs/developers/code-map.md` has the order of the folders.
#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

pub mod clients;
pub mod commands;
pub mod compat;
pub mod engine;
pub mod notes;
pub mod rdb;
pub mod routing;
pub mod scripts;
pub mod stats;
pub mod store;
pub mod table;

#[cfg(any(test, debug_assertions, feature = "fuzz"))]
pub use engine::fuzz;
pub use spec::error;

/// The version of Redis that we report and behave as.
pub const REDIS_VERSION: &str = "7.4.0";
