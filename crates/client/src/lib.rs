//! A blocking client for the tools, and for the few places where the server is a client itself: connections, URIs, `INFO`,
//! and the discovery of a whole group.
#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

pub mod admin_folder;
mod connection;
pub mod group;
mod info;
pub mod listing;
pub mod mutants;
mod session;
pub mod topology;
pub mod uri;

pub use admin_folder::AdminFolder;
pub use connection::{Connection, Prefer, reason};
pub use info::Info;
pub use session::{Admission, Failure, Login, Refusal, Session};
