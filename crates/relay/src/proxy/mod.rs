//! `rekindle proxy`: a relay beside the application, which enters the group with the application's rights.
//!
//! ```text
//!   CLIENT RELAY where 1 …     `question.rs`, with the `news.rs` for the primary; the answer is in `whereabouts.rs`
//!   CLIENT RELAY trunk 1 …     as REPLCONF relay-trunk
//!   CLIENT RELAY session …     as REPLCONF relay, without an address, a tie or scripts
//! ```
//! A proxy has no replication link that could show it the primary, so `finder.rs` asks the machines, each over a link of
//! `watch.rs`. `machines.rs` says whom it asks, `epochs.rs` whom it must not follow, and `reach.rs` whom it misses.
//! `keeper.rs` decides what becomes of a link that falls silent. Everything else is the ordinary
//! [`Relay`](crate::Relay).

mod epochs;
mod fences;
mod finder;
mod keeper;
mod machines;
mod news;
mod question;
mod reach;
#[cfg(test)]
mod tests;
mod watch;
mod whereabouts;

pub use epochs::{BadLine, Epochs};
pub(crate) use fences::Unfenced;
pub(crate) use finder::{Finder, Finding};
pub use finder::{Memory, Search};
pub(crate) use keeper::{Hearing, SilentLinks, Step};
pub use question::Question;
pub use whereabouts::{MACHINES_MAX, NO_PROXY, Part, Whereabouts};

/// The word after `CLIENT RELAY` that introduces a session.
pub const SESSION: &str = "session";
/// The word that asks for a trunk.
pub const TRUNK: &str = "trunk";
/// The word that asks for a server's [`Whereabouts`].
pub const WHERE: &str = "where";
