//! Everything that goes into [`Aof`](crate::Aof) and comes out of it.

use crate::files::scrub::Scrub;
use crate::format::record::Position;
use crate::jobs::Job;
use persist::disk::Handle;
use repl::Level;
use std::collections::VecDeque;

/// When the file is synced: `appendfsync`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Fsync {
    /// Before a write is acknowledged.
    Always,
    /// Once a second.
    #[default]
    EverySec,
    /// Only when a file is closed.
    No,
}

/// The options that can change at run time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// `appendonly`.
    pub enabled: bool,
    /// `appendfsync`.
    pub fsync: Fsync,
    /// `no-appendfsync-on-rewrite`.
    pub no_fsync_on_rewrite: bool,
    /// `aof-timestamp-enabled`.
    pub timestamps: bool,
    /// `aof-use-rdb-preamble`.
    pub rdb_base: bool,
    /// `auto-aof-rewrite-percentage`; 0 disables automatic rewrites.
    pub rewrite_percent: u64,
    /// A member of a commit quorum with a larger base rewrites early when that is cheap, bytes. `None` if the operator has
    /// set `auto-aof-rewrite-percentage`.
    pub early_rewrite_bytes: Option<u64>,
    /// `auto-aof-rewrite-min-size`, bytes.
    pub rewrite_min_bytes: u64,
    /// `aof-disable-auto-gc`.
    pub keeps_history: bool,
    /// How much of the stream stays in files for partial resyncs; `None` without `repl-backlog-disk`.
    pub retention: Option<repl::DiskLimit>,
    /// `repl-backlog-disk auto`: `retention` applies only while the server is in a commit quorum.
    pub retains_only_in_quorum: bool,
}

/// The state of the server at a call.
#[derive(Clone, Copy, Debug, Default)]
pub struct Context {
    /// The steady clock, milliseconds.
    pub now_ms: i64,
    /// The time of day, Unix seconds.
    pub unix_s: i64,
    /// On a replica, the database that the stream has selected at the end of the log.
    pub stream_db: Option<usize>,
    /// The data is loaded, and no script or transaction is in the middle of a change.
    pub can_snapshot: bool,
    /// A background save is running.
    pub is_saving: bool,
    /// More writers are about to join the next sync: see [`GroupCommit`](crate::GroupCommit).
    pub expects_writers: bool,
    /// Both thresholds of an automatic rewrite are lower by so many percent.
    pub rewrite_lead_percent: u64,
}

/// Names all changes up to some moment. Unlike an offset it also counts local writes and never goes back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct CommitSeq(pub(crate) u64);

/// What to do with a reply that depends on a [`CommitSeq`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Send it.
    Send,
    /// Keep it until a sync completes.
    Wait,
    /// The changes may never reach the disk: send an error instead.
    Refuse,
}

/// What the driver must do, in order, before another command runs.
#[derive(Debug)]
pub enum Action {
    /// Call [`Job::run`], and pass the outcome to [`Aof::job_done`](crate::Aof::job_done).
    Run(Job),
    /// Take a snapshot for a new base. A primary's stream must select its database again before the next command.
    Snapshot {
        /// The position for the RDB header.
        position: Option<Position>,
        /// Whether the base is RDB data, or commands.
        rdb: bool,
    },
    /// Write the snapshot into the file, call [`finish_base`](crate::finish_base), and report to [`Aof::base_written`](crate::Aof::base_written).
    WriteBase {
        /// The number to report.
        rewrite: u64,
        /// An empty file.
        file: Handle,
    },
    /// Drop the snapshot, or stop writing it.
    CancelBase,
    /// Run this slowly on a thread of its own, and report to [`Aof::scrub_ended`](crate::Aof::scrub_ended).
    Scrub(Scrub),
    /// Drop these handles off the event loop: the last close of a large unlinked file is slow.
    Close(Vec<Handle>),
    /// Write a line to the log.
    Log(Level, String),
}

/// Figures for `INFO`.
#[derive(Clone, Copy, Debug, Default)]
pub struct Stats {
    /// The size of all files after the last rewrite, or of the base at startup, bytes.
    pub base_bytes: u64,
    /// Rewrites started.
    pub rewrites: u64,
    /// Rewrites that failed since the last one that succeeded.
    pub failed_rewrites: u32,
    /// The duration of the last rewrite, milliseconds.
    pub last_rewrite_ms: Option<i64>,
    /// Completed syncs.
    pub fsyncs: u64,
    /// How often writers had to wait under `everysec` because the disk was two seconds behind.
    pub delayed_fsyncs: u64,
}

/// Why the file of a full sync cannot be the base: a rewrite would write something else.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unsuitable {
    /// `appendonly` is off.
    #[error("appendonly is off")]
    Off,
    /// The options ask for another format.
    #[error("this server writes its files in another format")]
    Format,
    /// `rdbchecksum` is on, and the file has no checksum.
    #[error("it has no checksum")]
    NoChecksum,
    /// It does not state the server's position and the stream's database.
    #[error("it does not state the replication position of its data")]
    Position,
    /// Its record of a commit quorum is not the server's.
    #[error("its record of the commit quorum is not this server's")]
    Record,
    /// Its shared users and options are not the server's.
    #[error("its shared users and options differ from this server's")]
    Shared,
    /// It lists the primary's open slots.
    #[error("it lists slots that are moving")]
    OpenSlots,
}

/// The actions that the driver has yet to poll.
#[derive(Debug, Default)]
pub(super) struct Actions(pub VecDeque<Action>);

impl Actions {
    pub fn push(&mut self, action: Action) {
        self.0.push_back(action);
    }

    pub fn log(&mut self, level: Level, text: impl Into<String>) {
        self.push(Action::Log(level, text.into()));
    }
}
