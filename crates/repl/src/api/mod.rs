//! The events that go into a node, and the actions that come out of it.
//!
//! The driver owns sockets, threads, files and the clock. It reports what happened as [`Event`]s, calls the methods of
//! [`crate::Node`] for clients' commands, and carries out the [`Action`]s in order.
//!
//! Times are milliseconds on a steady clock, whose origin the driver chooses.
//!
//! An *attempt* is one try to follow the primary: one connection, and the thread that receives a full sync over it. An
//! attempt's number is never reused, so late events of an abandoned attempt are ignored, and the driver need not guard
//! against such races.

pub mod identity;
pub mod settings;

use crate::api::identity::Identity;
use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// The driver's ID for a client that is a replica or may become one. IDs are ordered by the client's age.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplicaId {
    /// The client's number, never used twice.
    pub number: u64,
    /// The client's slot in the driver's table.
    pub slot: u32,
}

/// How important a log line is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// A step of normal operation.
    Notice,
    /// A problem that an operator should see.
    Warning,
}

/// What happened outside. Events of an attempt that was given up are ignored.
#[derive(Clone, Debug)]
pub enum Event {
    /// Time has passed. Send this about ten times a second.
    Tick,
    /// The cluster has decided something.
    Cluster(ClusterOrder),
    /// [`Action::AskToTakeOver`] has failed, for this reason.
    SuccessorRefused(String),
    /// The connection to the primary is made.
    LinkOpened {
        /// The attempt that the connection belongs to.
        attempt: u64,
        /// This replica's identity, according to the current settings.
        identity: Box<Identity>,
    },
    /// The connection to the primary could not be made, or its socket failed during the handshake.
    LinkFailed {
        /// The attempt that the connection belongs to.
        attempt: u64,
    },
    /// The primary has sent something during the handshake.
    LinkData {
        /// The attempt that the connection belongs to.
        attempt: u64,
        /// The bytes that have arrived.
        bytes: Vec<u8>,
    },
    /// The kernel has accepted the bytes of an [`Action::Send`].
    LinkSent {
        /// The attempt that the connection belongs to.
        attempt: u64,
    },
    /// The connection to the primary has ended.
    LinkClosed {
        /// The attempt that the connection belongs to.
        attempt: u64,
        /// The error that ended it, if any.
        error: Option<String>,
    },
    /// The stream contains something that a correct primary never sends.
    StreamBroken {
        /// What was found, for the log.
        what: String,
    },
    /// The data of a full sync could not be received or built.
    ReceptionFailed {
        /// The attempt that the full sync belongs to.
        attempt: u64,
        /// What went wrong, for the log.
        error: String,
        /// Whether the next attempt will most likely fail in the same way.
        lasting: bool,
    },
    /// The operator has changed a setting that affects the link to the primary.
    LinkSettingsChanged,
    /// The RDB file for a full sync is written, and is being sent now.
    TransferSending {
        /// The replica of the full sync.
        replica: ReplicaId,
    },
    /// The socket of a replica has taken more of its snapshot.
    TransferFlows {
        /// The replica of the full sync.
        replica: ReplicaId,
        /// The bytes since the last such event.
        bytes: u64,
    },
    /// The socket of a replica has taken nothing since the last tick, and its snapshot is still being read.
    SnapshotHolds {
        /// The replica of the full sync.
        replica: ReplicaId,
        /// The memory of the overwritten and deleted data that snapshots keep alive.
        bytes: u64,
    },
    /// A full sync to a replica has ended.
    TransferEnded {
        /// The replica of the full sync.
        replica: ReplicaId,
        /// Bytes sent, or why it failed.
        result: Result<u64, TransferError>,
    },
}

/// What the cluster decides.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterOrder {
    /// The server is a node of a cluster. This comes before all other orders.
    Enable,
    /// Follow this primary.
    Follow {
        /// The primary's address.
        primary: (String, u16),
        /// The primary's node ID.
        id: String,
        /// The data belongs to the primary's shard. If not, the data has no position until a full sync has replaced it.
        keeps_history: bool,
    },
    /// Be a primary, even without data.
    Promote,
    /// Pause writes and heartbeats, or resume them.
    Pause(bool),
}

/// Why a full sync to a replica failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransferError {
    /// The replica read nothing for longer than `repl-timeout`.
    Stalled(String),
    /// The file for a disk-based sync could not be written.
    NoFile(String),
    /// The connection, the disk or the thread failed.
    Failed(String),
}

/// What the driver must do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Write a line to the log.
    Log {
        /// The line's importance.
        level: Level,
        /// The line.
        text: String,
    },
    /// Resolve the primary's address and connect to it. Report `LinkOpened` or `LinkFailed`.
    Connect {
        /// The attempt that those events must name.
        attempt: u64,
    },
    /// Send these bytes to the primary, and report `LinkSent`.
    Send {
        /// The attempt whose connection to use.
        attempt: u64,
        /// The bytes.
        bytes: Vec<u8>,
    },
    /// The primary is about to send its snapshot. Report any input that has already arrived, then take the socket over
    /// and call [`crate::Node::receive_data`].
    Receive {
        /// The attempt whose connection carries the snapshot.
        attempt: u64,
    },
    /// The attempt's connection carries the replication stream from here on: run its commands.
    Stream {
        /// The attempt whose connection carries the stream.
        attempt: u64,
        /// The bytes of the stream that have already arrived.
        rest: Vec<u8>,
    },
    /// Close the connection to the primary, and stop the thread that receives a full sync, if there is one.
    CloseLink,
    /// Send the replication offset to the primary with `REPLCONF ACK`.
    Acknowledge,
    /// Acknowledge, and add that the stream has arrived up to this offset.
    ReportArrival(u64),
    /// Close a replica's connection.
    CloseReplica(ReplicaId),
    /// Close a replica's connection, since it is further behind than the output limits allow.
    CutOff(ReplicaId),
    /// Begin a full sync for the replicas that wait for one: see [`crate::Node::begin_transfer`].
    Transfer,
    /// Send a snapshot that has waited for its writes to be committed: see [`crate::Transfer::is_held`].
    ReleaseTransfer(ReplicaId),
    /// Put a command into the stream that changes no data.
    Append(Signal),
    /// The server's role has changed by a failover. Write the current role into the configuration file, so that a
    /// restart does not undo the change.
    SaveRole,
    /// Like [`Action::SaveRole`], after a handover. No sentinel may exist to correct a server that restarts in its old role, so store the
    /// role with the data if the configuration file cannot be written.
    SaveHandover,
    /// Send `CLUSTER FAILOVER` to the replica at this address. Report [`Event::SuccessorRefused`] unless it agrees.
    AskToTakeOver(String, u16),
    /// Send an empty line to a replica that waits for its full sync, so that the replica does not time out.
    KeepAlive(ReplicaId),
}

/// The last millisecond whose Unix time has 13 digits, in the year 2286.
const UNIX_MS_MAX: i64 = 9_999_999_999_999;

/// A command of the stream that changes no data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// `PING` with a timestamp. Replicas of other products treat it as a plain `PING`. Rekindle's replicas compute the
    /// age of their data from it.
    Heartbeat,
    /// `REPLCONF GETACK *`, which asks the replicas to acknowledge at once.
    AskAcknowledgement,
}

impl Signal {
    /// Encodes the command for the replication stream. `unix_ms` is the current time.
    pub fn encode(self, unix_ms: i64) -> Vec<u8> {
        match self {
            Self::Heartbeat => {
                format!("*2\r\n$4\r\nPING\r\n$13\r\n{:013}\r\n", unix_ms.clamp(0, UNIX_MS_MAX)).into_bytes()
            }
            Self::AskAcknowledgement => b"*3\r\n$8\r\nREPLCONF\r\n$6\r\nGETACK\r\n$1\r\n*\r\n".to_vec(),
        }
    }
}
