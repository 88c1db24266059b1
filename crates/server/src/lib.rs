//! The server: it joins the engine and the member to sockets, files, threads, signals and the clock.
//!
//! ```text
//!   start ─► event_loop ─┬─► commands, admin ─► metrics ─► services ─► drivers ─┐
//!                        └──────────────────────────────────────────────────────┴─► dispatch ─► listening ─► io, config ─► os
//! ```
//! Imports point only this way, and no driver imports another; `tests/tidy.rs` checks that. Begin with `event_loop.rs`.
#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

mod admin;
mod commands;
mod config;
mod dispatch;
mod drivers;
mod event_loop;
mod io;
mod listening;
mod metrics;
mod os;
mod services;
mod start;

#[cfg(any(test, feature = "fuzz"))]
pub use admin::fuzz_route;
pub use start::{PROXY_USAGE, SENTINEL_USAGE, USAGE, main, proxy_main, sentinel_main};
