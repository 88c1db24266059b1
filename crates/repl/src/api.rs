//! What goes into a node and what comes out of it: the whole interface between replication and the world.
//!
//! The driver owns sockets, threads, files and the clock. It tells what happened with [`Event`]s, asks what a client's command asks
//! with the methods of [`crate::Node`], and does what [`Action`]s say, in their order.
//!
//! Times are milliseconds on a clock that nobody sets, counted from wherever the driver likes.
//!
//! An *attempt* is one try to follow the primary: one connection, and the thread that receives a full sync over it. Its number is
//! never used again, so what still arrives for an attempt that was given up is ignored, and the driver needs no care for such races.

use crate::handshake::Identity;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// A client that follows us or may come to do so, as the driver numbers them. Ordered by age.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplicaId {
    /// The client's number, never used twice.
    pub number: u64,
    /// Where the driver finds it.
    pub slot: u32,
}

/// How important a log line is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// What happens in normal operation.
    Notice,
    /// What an operator should see.
    Warning,
}

/// What happened outside. Events of an attempt that was given up are ignored.
#[derive(Clone, Debug)]
pub enum Event {
    /// Time has passed: tell it about ten times a second.
    Tick,
    /// The cluster has decided something.
    Cluster(crate::ClusterOrder),
    /// [`Action::AskToTakeOver`] has failed, for this reason.
    SuccessorRefused(String),
    /// The connection to the primary is made.
    LinkOpened {
        /// The attempt it was made for.
        attempt: u64,
        /// Who we are, as the settings say now.
        identity: Identity,
    },
    /// The connection to the primary could not be made, or its socket failed during the handshake.
    LinkFailed {
        /// The attempt it was made for.
        attempt: u64,
    },
    /// The primary has sent something during the handshake.
    LinkData {
        /// The attempt it came for.
        attempt: u64,
        /// What came.
        bytes: Vec<u8>,
    },
    /// The kernel has taken what [`Action::Send`] asked for.
    LinkSent {
        /// The attempt it was sent for.
        attempt: u64,
    },
    /// The connection to the primary has ended.
    LinkClosed {
        /// The attempt it was made for.
        attempt: u64,
        /// The error that ended it, if any.
        error: Option<String>,
    },
    /// The stream holds something that no primary sends.
    StreamBroken {
        /// What was found, for the log.
        what: String,
    },
    /// The data of a full sync could not be received or built.
    ReceptionFailed {
        /// The attempt it was received for.
        attempt: u64,
        /// What went wrong, for the log.
        error: String,
        /// Whether the next attempt will most likely fail alike.
        lasting: bool,
    },
    /// The operator has changed what an attempt to follow the primary depends on.
    LinkSettingsChanged,
    /// The data file for a full sync is made; it is being sent now.
    TransferSending {
        /// The replica that gets it.
        replica: ReplicaId,
    },
    /// The socket of a replica has taken more of its snapshot.
    TransferFlows {
        /// The replica that gets it.
        replica: ReplicaId,
        /// The bytes since the last such event.
        bytes: u64,
    },
    /// A full sync to a replica has ended.
    TransferEnded {
        /// The replica that got it.
        replica: ReplicaId,
        /// Bytes sent, or why it failed.
        result: Result<u64, TransferError>,
    },
}

/// Why a full sync to a replica failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransferError {
    /// The replica took nothing for longer than `repl-timeout`.
    Stalled(String),
    /// The file for a disk-based sync could not be written.
    NoFile(String),
    /// The connection, the disk or the thread failed.
    Failed(String),
}

/// What is to be done outside.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Write a line to the log.
    Log {
        /// How important it is.
        level: Level,
        /// The line.
        text: String,
    },
    /// Find the primary's address and connect to it; report the link opened or failed.
    Connect {
        /// To be named in the reports.
        attempt: u64,
    },
    /// Send these bytes to the primary; report them sent.
    Send {
        /// The attempt whose connection takes them.
        attempt: u64,
        /// The bytes.
        bytes: Vec<u8>,
    },
    /// The primary is about to send its data: once what has come in is told, take its socket over and ask [`crate::Node::receive_data`].
    Receive {
        /// The attempt whose connection brings it.
        attempt: u64,
    },
    /// The stream flows over the attempt's connection from here on: run what it brings.
    Stream {
        /// The attempt whose connection brings it.
        attempt: u64,
        /// What has come of it already.
        rest: Vec<u8>,
    },
    /// Close the connection to the primary and stop the thread that receives its data, where there is one.
    CloseLink,
    /// Tell the primary how far we are.
    Acknowledge,
    /// Acknowledge, and add that the stream has arrived up to this offset.
    ReportArrival(u64),
    /// Close a replica's connection.
    CloseReplica(ReplicaId),
    /// Close a replica's connection, since it is further behind than the output limits allow.
    CutOff(ReplicaId),
    /// Begin a full sync to those who wait: [`crate::Node::begin_transfer`].
    Transfer,
    /// Send the snapshot that [`crate::Transfer::is_held`] kept back.
    ReleaseTransfer(ReplicaId),
    /// Put a command into the stream that changes no data.
    Append(Signal),
    /// A role was handed over, from this server or to it: write the present one into the configuration file, so that a restart does not undo it.
    SaveRole,
    /// Send `CLUSTER FAILOVER` to the replica at this address. Report [`Event::SuccessorRefused`] unless it agrees.
    AskToTakeOver(String, u16),
    /// Send an empty line to a replica that waits for its full sync, so that it sees that we live.
    KeepAlive(ReplicaId),
}

/// The last millisecond whose Unix time has 13 digits, in the year 2286.
const UNIX_MS_MAX: i64 = 9_999_999_999_999;

/// A command of the stream that changes no data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// `PING` with the time, which replicas of all products take for a plain one: we live, and ours tell by it how old their data is.
    Heartbeat,
    /// `REPLCONF GETACK *`: tell at once how far you are.
    AskAcknowledgement,
}

impl Signal {
    /// As replicas get it. `unix_ms` is the time now.
    pub fn encode(self, unix_ms: i64) -> Vec<u8> {
        match self {
            Self::Heartbeat => {
                format!("*2\r\n$4\r\nPING\r\n$13\r\n{:013}\r\n", unix_ms.clamp(0, UNIX_MS_MAX)).into_bytes()
            }
            Self::AskAcknowledgement => b"*3\r\n$8\r\nREPLCONF\r\n$6\r\nGETACK\r\n$1\r\n*\r\n".to_vec(),
        }
    }
}
