//! The archive of a server, a group or a cluster: what is stored, and which moments it restores. See docs/developers/archive-format.md.
//!
//! ```text
//!   stream ─► framer ─► recorder ─┐                          ┌─► catalog ─► moments ─► restore
//!                                 ├─► spool ─► store ─ names ┤
//!   slots ──► cutter ─────────────┘                          └─► upkeep: merges and retention
//! ```
//!
//! [`Archiver`] drives the left side of the diagram: it takes the time and an event, and returns actions. The right side reaches the
//! objects through the trait [`Store`]. Nothing here owns a socket, a file or a clock.
#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

pub mod abandoned;
mod archiver;
pub mod catalog;
pub mod claim;
mod clock;
pub mod cut;
mod cutter;
mod framer;
#[cfg(any(debug_assertions, feature = "fuzz"))]
pub mod fuzz;
mod holding;
pub mod lost_shard;
pub mod moments;
pub mod mutants;
pub mod name;
pub mod note;
pub mod object;
mod recorder;
pub mod restore;
mod spool;
pub mod store;
mod tenure;
mod timeline;
pub mod tips;
pub mod upkeep;

pub use archiver::{Action, Archiver, Ask, Break, Origin, Settings, ShardId};
pub use clock::{Clock, Now};
pub use cutter::{Sample, Slots};
pub use name::{Name, Position, Scope};
pub use repl::ReplicationId;
pub use spool::{FileId, recover};
pub use store::Store;
pub use tenure::Tenure;

/// A restore to a moment contains every write that is at least this much older than that moment.
pub const SLACK_MS: i64 = 2000;
/// If later data is dated this long before earlier data, a clock was wrong. A lagging archiver explains smaller differences.
const MISDATED_MS: i64 = 60_000;
