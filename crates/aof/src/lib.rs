//! The append-only file (AOF): the replication log on disk, in the multi-part layout of Redis 7.
//!
//! ```text
//!   repl::Node ─ log ─► Aof ── appends ───────────────► appendonly.aof.7.incr.aof ─┐
//!                        │ Job  ▲ Outcome                                          │ recover,
//!                        ▼      │                       appendonly.aof.7.base.rdb ─┤ StreamIndex
//!                       Directory ── syncs, renames ──► appendonly.aof.manifest ───┘
//! ```
//! [`Aof`] decides when to write, sync and rewrite, and which replies may leave. It runs on the event loop and never waits for a sync:
//! everything slow is a [`Job`] that the driver runs on another thread. [`recover`] reads the files back.
//!
//! Begin with `writer/api.rs`, and then `writer/mod.rs`. Each part imports only those above it, which `tests/tidy.rs` checks.
//!
//! | part | owns |
//! |---|---|
//! | `format/` | records, marks, wrapped messages, padding and its holes, the manifest, the reader of one file, the index of the stream, and the errors |
//! | `files/` | the directory and its lock, the open incremental file, cut files, the doubt file, scrubs |
//! | `recovery/` | what a start does: replay, damage, rollback |
//! | `jobs.rs` | what runs on a thread, and its outcomes |
//! | `writer/` | [`Aof`], the state machine: appends, replies, rewrites, group commit, retention |
//!
//! The crate owns no thread or clock, knows no keyspace, and reaches files only through [`persist::Disk`]. `docs/durability.md` lists the
//! promises; `crates/sim/src/worlds/durability` checks them.
#![forbid(unsafe_code)]
#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

mod files;
mod format;
mod jobs;
mod recovery;
mod writer;

pub use files::directory::{Directory, Found, ReceivedFile, finish_base};
pub use files::location::Location;
pub use files::scrub::Scrub;
pub use format::doubt::FileDoubt;
pub use format::error::{AofError, Damage, ManifestFault, Operation, Refusal};
#[cfg(any(test, feature = "fuzz"))]
pub use format::fuzz;
pub use format::manifest::{Entry, Manifest};
pub use format::marks::verify_marks;
pub use format::padding::data_len;
pub use format::reader::{Append, End, Forks, Preamble, Replay, Scan, has_preamble, read_file};
pub use format::record::{Position, crc32c, timestamp};
pub use format::stream_index::StreamIndex;
pub use jobs::{Job, Lane, Outcome};
pub use recovery::damage::{Claim, ClaimedEnd, is_damage, is_damaged_rdb, set_aside};
pub use recovery::rollback::Rollback;
pub use recovery::start::{Cut, Opened, RecoverOptions, create, cut, open_listed, recover};
pub use writer::Aof;
pub use writer::api::{Action, CommitSeq, Context, Fsync, Settings, Stats, Unsuitable, Verdict};
pub use writer::group_commit::{GroupCommit, Writer};
