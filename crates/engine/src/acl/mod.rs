//! Users and their rights (ACL): who may log in, with which password, and what each may do.
//!
//! ```text
//!   rules ──► User ──► Selector ──► CommandSet   which commands, as bits
//!   (words)    │          │   └───► Keys         which keys, for reading and for writing
//!              │          └───────► Channels     which channels
//!              └─► Passwords
//! ```
//!
//! A user may run a request if *one* of its selectors allows all of it: the command, each key and each channel. The first selector
//! is the user's own, the others stand in parentheses in its rules. Words, texts and descriptions are those of Redis 7.2.
//!
//! This is the pure part: rules in, answers out. What follows from an answer for clients is in [`crate::permissions`], the commands
//! are in [`crate::commands`].

mod channels;
mod commands;
pub mod file;
mod foreign;
mod keys;
pub mod log;
mod passwords;
pub mod rules;
mod selector;
mod user;
mod users;

pub use commands::CommandSet;
pub use selector::Selector;
pub use user::User;
pub use users::{DEFAULT_NAME, UserId, Users};

/// Why a request is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Denial {
    /// No selector allows the command.
    Command,
    /// The key that is this argument.
    Key(usize),
    /// The channel that is this argument.
    Channel(usize),
}
