//! `rekindle proxy`: a relay beside the application, which enters the group with the application's rights.
//!
//! ```text
//!   CLIENT RELAY where 1 …     `wire/question.rs`, with the `news.rs` for the primary; `wire/whereabouts.rs` is the answer
//!   CLIENT RELAY trunk 1 …     as REPLCONF relay-trunk
//!   CLIENT RELAY session …     as REPLCONF relay, without an address, a tie or scripts
//! ```
//! A proxy has no replication link that could show it the primary. So `finder.rs` asks the machines of `machines.rs`,
//! each over a link of `watch.rs`. `reach.rs` finds the machines that the proxy could not use as a primary.
//! `silent_links.rs` decides what becomes of a link that falls silent, and `lingering.rs` delays a stop.
//! The rest is the ordinary [`Relay`](crate::Relay).

pub(crate) mod fences;
pub(crate) mod finder;
mod lingering;
pub(crate) mod machines;
pub(crate) mod news;
pub(crate) mod reach;
pub(crate) mod silent_links;
#[cfg(test)]
mod tests;
pub(crate) mod watch;

pub use crate::api::epochs::{BadLine, Epochs};
pub use crate::proxy::finder::{Memory, Search};
pub use crate::proxy::lingering::Lingering;
pub use crate::wire::question::{Profile, Question, SESSION, TRUNK, WHERE};
pub use crate::wire::whereabouts::{MACHINES_MAX, NO_PROXY, Part, Whereabouts};
