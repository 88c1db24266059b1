//! Users and their rights (ACL): who may log in, with which password, and what each may do.
//!
//! ```text
//!   rules ──► User ──► Selector ──► CommandSet   which commands, as bits
//!   (words)    │          │   └───► Keys         which keys, for reading and for writing
//!              │          ├───────► Channels     which channels
//!              │          └───────► Databases    which databases
//!              └─► Passwords
//! ```
//!
//! A user may run a request if *one* of its selectors allows all of it: the command, each database, each key and each
//! channel. The first selector is the user's own, the others are in parentheses in its rules.
//! Rules, error texts and descriptions match Redis 7.2, and for databases Valkey 9.2.
//!
//! This crate only parses rules and answers questions. The engine enforces the answers and implements the `ACL` command.
#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

mod channels;
mod commands;
mod databases;
pub mod file;
mod foreign;
mod keys;
pub mod log;
mod passwords;
mod rights;
pub mod rules;
mod selector;
mod user;
mod users;

pub use commands::CommandSet;
pub use passwords::{Hash as PasswordHash, hash_of as hash_password, hex as hash_in_hex};
pub use rights::Right;
pub use selector::Selector;
pub use user::User;
pub use users::{DEFAULT_NAME, UserId, Users};

use resp::Args;
use spec::Spec;
use spec::request_keys::KeyCache;

/// A request whose permissions are checked.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    /// The command or subcommand.
    pub spec: &'static Spec,
    /// The arguments, the command's name included.
    pub args: &'a Args<'a>,
    /// The request's keys. Only a selector that restricts keys has them extracted.
    pub keys: &'a KeyCache,
    /// The database that is selected when the request runs.
    pub db: usize,
    /// How many databases the server has.
    pub db_count: usize,
}

/// Why a request is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Denial {
    /// The database at this argument index is denied. The index 0 stands for those that no argument names.
    Database(usize),
    /// No selector allows the command.
    Command,
    /// The key at this argument index is denied.
    Key(usize),
    /// The arguments are malformed, so it is unknown which keys the request would use.
    UnknownKeys,
    /// The reply could name keys that the user may not access.
    ForeignKeys,
    /// The channel at this argument index is denied.
    Channel(usize),
    /// The client is not logged in, or its user has been deleted.
    NoUser,
}
