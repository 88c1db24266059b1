//! The append-only file (AOF): the replication log on disk, in the multi-part layout of Redis 7.
//!
//! ```text
//!   repl::Node ─ log ─► Aof ── appends ───────────────► appendonly.aof.7.incr.aof ─┐
//!                        │ Job  ▲ Outcome                                          │ recover,
//!                        ▼      │                       appendonly.aof.7.base.rdb ─┤ Archive
//!                       Directory ── syncs, renames ──► appendonly.aof.manifest ───┘
//! ```
//! [`Aof`] decides when to write, sync and rewrite, and which replies may leave. It runs on the event loop and never waits for a sync:
//! everything slow is a [`Job`] that the driver hands to [`Directory::run`] on another thread. [`recover`] reads the files back.
//!
//! The crate owns no thread or clock, knows no keyspace, and reaches files only through [`persist::Disk`]. `docs/durability.md` lists the
//! promises; `crates/sim/src/durability` checks them.
#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

mod adoption;
mod api;
mod archive;
mod cut_files;
mod damage;
mod directory;
mod doubt;
mod error;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod group_commit;
mod jobs;
mod manifest;
mod reader;
mod record;
mod recovery;
mod retention;
mod rewrite;
mod rollback;
mod scrub;
mod tail;
mod writer;

pub use adoption::{ReceivedFile, Unsuitable};
pub use api::{Action, CommitSeq, Context, Fsync, Job, Lane, Outcome, Settings, Stats, Verdict};
pub use archive::Archive;
pub use damage::{Claim, ClaimedEnd, is_damage, is_damaged_rdb, set_aside, verify_marks};
pub use directory::{Directory, Location, finish_base};
pub use doubt::Doubt;
pub use error::{AofError, Damage, Operation};
pub use group_commit::{GroupCommit, Writer};
pub use manifest::{Entry, Manifest, ManifestFault};
pub use reader::{Append, End, Preamble, Refusal, Replay, Scan, has_preamble, read_file};
pub use record::{Position, crc32c, timestamp};
pub use recovery::{Cut, Found, Opened, RecoverOptions, create, cut, open_listed, recover};
pub use rollback::{Forks, Rollback};
pub use scrub::Scrub;
pub use writer::Aof;
