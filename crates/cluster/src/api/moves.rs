//! What the jobs of atomic slot migration ask of the driver, and what it reports about them.

use crate::formats::syncslots::Message;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use base::slots::SlotSet;
use core::net::IpAddr;

/// A job on this node, and its stream. The id is never reused, and the core ignores events for a job that has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct JobId(pub u64);

/// The options of atomic slot migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MoveSettings {
    /// `cluster-slot-migration-log-max-len`.
    pub log_max_len: usize,
    /// `cluster-slot-migration-write-pause-timeout`.
    pub pause_timeout_ms: u64,
    /// The source holds its writers once no more than this many bytes wait to be sent.
    pub pause_lag_bytes: u64,
    /// `repl-timeout`, in milliseconds.
    pub silence_timeout_ms: u64,
}

impl Default for MoveSettings {
    fn default() -> Self {
        Self { log_max_len: 1000, pause_timeout_ms: 10_000, pause_lag_bytes: 1 << 20, silence_timeout_ms: 60_000 }
    }
}

/// What has happened to a job's stream or data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JobEvent {
    /// The stream of [`MoveAction::Connect`] is open and logged in.
    Opened,
    /// The target has answered `ESTABLISH` or `SETTLE` with OK.
    Accepted,
    /// The other node has sent this.
    Message(Message),
    /// The source has sent data.
    Heard,
    /// The snapshot is sent, and so many bytes of later writes wait.
    Unsent(u64),
    /// The stream is closed or unusable. The text is for the operator.
    Broken(String),
    /// The slots of [`MoveAction::Empty`] have no key left.
    Emptied,
}

/// What has happened that concerns the jobs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MoveEvent {
    /// It concerns one job.
    Job(JobId, JobEvent),
    /// A database was emptied.
    Flushed,
    /// A replica has begun or ceased to follow this node.
    ReplicasChanged {
        /// Whether one of them is Valkey 9 or later.
        has_valkey: bool,
    },
    /// The primary has listed its imports, by [`MoveAction::ListImports`] or in the file of a full sync.
    ImportsListed(String),
    /// `DEBUG SLOTMIGRATION PREVENT-PAUSE`.
    PreventPause(bool),
    /// `DEBUG SLOTMIGRATION PREVENT-FAILOVER`.
    PreventFailover(bool),
}

/// What the driver has to do for the jobs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MoveAction {
    /// Open a stream to the client port of a target, and log in.
    Connect {
        /// The job.
        job: JobId,
        /// The target's address.
        ip: IpAddr,
        /// The host that the target's certificate has to name.
        host: String,
        /// The target's client port.
        port: u16,
    },
    /// Send the keys of these slots as they are now, and then each write to them.
    Snapshot(JobId, Box<SlotSet>),
    /// Answer `ESTABLISH` or `SETTLE` with OK, and from now on apply the stream's writes to these slots.
    Accept(JobId, Box<SlotSet>),
    /// Send a message, behind the snapshot and all writes so far.
    Send(JobId, Message),
    /// Close a stream. Nothing more of it may be applied.
    Close(JobId),
    /// Delete the keys of these slots, propagate the deletions, and report [`JobEvent::Emptied`].
    Empty(JobId, Box<super::LostSlots>),
    /// These restrictions replace the earlier ones.
    Restrict {
        /// Writers to these slots wait, and their keys are neither expired nor evicted.
        held: Box<SlotSet>,
        /// Readers of these slots wait too. They are among the held ones.
        sealed: Box<SlotSet>,
        /// The keys of these slots are neither listed, counted, expired nor evicted.
        hidden: Box<SlotSet>,
    },
    /// Put this text into the replication stream, in a form that other products ignore. A replica reports it as
    /// [`MoveEvent::ImportsListed`].
    ListImports(String),
    /// Put `CLUSTER SYNCSLOTS` with these words into the replication stream.
    Replicate(Vec<String>),
}
