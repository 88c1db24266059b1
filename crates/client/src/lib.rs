//! A blocking client for the tools, and for the few places where the server is a client itself: connections, URIs, and `INFO`.
#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

mod connection;
mod info;
pub mod listing;
pub mod uri;

pub use connection::{Connection, Prefer, reason};
pub use info::Info;
