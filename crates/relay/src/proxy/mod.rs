//! `rekindle proxy`: a relay beside the application, which enters the group with the application's rights.
//!
//! ```text
//!   CLIENT RELAY where 1 …     a server's part in its group: `whereabouts.rs`; the links to close: `fences.rs`
//!   CLIENT RELAY trunk 1 …     as REPLCONF relay-trunk
//!   CLIENT RELAY session …     as REPLCONF relay, without an address, a tie or scripts
//! ```
//! A proxy has no replication link that could show it the primary, so `finder.rs` asks the machines, each over a link of
//! `watch.rs`. `keeper.rs` decides what becomes of a link that falls silent. Everything else is the ordinary
//! [`Relay`](crate::Relay).

mod fences;
mod finder;
mod keeper;
#[cfg(test)]
mod tests;
mod watch;
mod whereabouts;

pub(crate) use fences::Unfenced;
#[cfg(any(test, feature = "fuzz"))]
pub(crate) use fences::encode_question;
pub use fences::parse_fences;
pub use finder::Search;
pub(crate) use finder::{Finder, Finding};
pub(crate) use keeper::{Hearing, Keeper, Step};
pub use whereabouts::{MACHINES_MAX, NO_PROXY, Part, Whereabouts};

/// The word after `CLIENT RELAY` that introduces a session.
pub const SESSION: &str = "session";
/// The word that asks for a trunk.
pub const TRUNK: &str = "trunk";
/// The word that asks for a server's [`Whereabouts`].
pub const WHERE: &str = "where";
