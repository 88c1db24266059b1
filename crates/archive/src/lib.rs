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
//!
//! Each part imports only those above it, which `tests/tidy.rs` checks.
//!
//! | part | owns |
//! |---|---|
//! | `mutants.rs` | the planted faults |
//! | `format/` | names, objects, cuts, skipped time, the ends of commands in a stream, the trait [`Store`], and the errors |
//! | `catalog/` | what a listing shows: routes, holes, the moments on offer, the ends of chains |
//! | `restore/` | the plan of a restore, the reading of its objects, and the chains that end without a continuation |
//! | `upkeep/` | merges, retention, and the notes by which archivers tell each other what to keep |
//! | `recording/` | [`Archiver`]: the stream, cuts, the spool, time, and whose archive it is |
//! | `fuzz.rs` | the fuzz target |
#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

pub mod catalog;
mod format;
#[cfg(any(debug_assertions, feature = "fuzz"))]
pub mod fuzz;
pub mod mutants;
mod recording;
pub mod restore;
pub mod upkeep;

pub use catalog::{moments, tips};
pub use format::name::{Name, Position, Scope};
pub use format::skips::Skips;
pub use format::store::Store;
pub use format::{cut, error, name, object, store};
pub use recording::archiver::{Archiver, Ask, Break, Origin};
pub use recording::claim;
pub use recording::clock::{Clock, Now};
pub use recording::cutter::{Sample, Slots};
pub use recording::settings::{Settings, ShardId};
pub use recording::spool::{Action, FileId, recover};
pub use recording::tenure::Tenure;
pub use repl::ReplicationId;
pub use restore::endings;
pub use upkeep::note;

/// A restore to a moment contains every write that is at least this much older than that moment.
pub const SLACK_MS: i64 = 2000;
/// If later data is dated this long before earlier data, a clock was wrong. A lagging archiver explains smaller differences.
const MISDATED_MS: i64 = 60_000;
