//! Commands over the keyspace: dispatch, effects, transactions, Pub/Sub, blocking.
//!
//! See [`engine::Engine`] for the way of a request, [`store::Store`] for the data as handlers
//! see it, [`commands`] for the commands by family.
#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

pub mod action;
mod admission;
#[cfg(debug_assertions)]
mod audit;
pub mod blocking;
pub mod client;
pub mod client_memory;
pub mod commands;
pub mod compat;
mod conditions;
pub mod defrag;
pub mod digest;
mod divergence;
pub mod effects;
pub mod engine;
pub mod eviction;
pub mod frame;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
pub mod host;
mod interface;
pub mod long_values;
mod monitor;
pub mod notify;
pub mod pause;
pub mod permissions;
mod prefixes;
pub mod pubsub;
pub mod quorum;
pub mod rdb;
pub mod replay;
pub mod request;
pub mod rewrite;
pub mod routing;
pub mod scripts;
pub mod sessions;
pub mod stats;
pub mod status;
pub mod store;
pub mod table;
pub mod tracking;
pub mod transaction;
pub mod transit;
pub mod types;

pub use spec::error;

/// The version of Redis that we report and behave as.
pub const REDIS_VERSION: &str = "7.4.0";
