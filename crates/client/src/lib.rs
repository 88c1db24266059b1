//! A blocking client for the tools, and for the few places where the server is a client itself.
//!
//! The tools talk to a server through a [`Session`], which a [`Link`] opens again after a failure. Below it is [`Connection`], the bare
//! socket, for code that must control every byte. [`server`] parses what one server says, and [`topology`] discovers the others. [`group`]
//! says what they are together, [`health`] gives the verdict, and [`feed`] reads a replica's stream.
#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

pub mod access;
mod access_error;
pub mod accounts;
pub mod admin_folder;
mod connection;
pub mod feed;
pub mod group;
pub mod health;
mod info;
mod known_group;
mod link;
pub mod listed_quorum;
pub mod listing;
pub mod mutants;
pub mod names;
pub mod output;
pub mod reply;
pub mod server;
mod session;
pub mod shard_line;
pub mod tool;
pub mod topology;
mod unreached;
pub mod uri;
pub mod version;
pub mod waiting;

pub use access_error::AccessError;
pub use admin_folder::AdminFolder;
pub use connection::{Connection, Dial, Pipeline, Prefer, dial_from_any_address, set_dial};
pub use info::Info;
pub use known_group::{Entrance, KnownGroup, has_group};
pub use link::{Endpoint, Link};
pub use session::{Admission, Failure, Login, Patience, Refusal, Session};
pub use unreached::{Cause, Unreached, reason};
