//! What other threads tell the event loop.

use crate::drivers::discovery::ask::Verdict;
use crate::drivers::persistence::loading::{LoadError, StartData};
use engine::rdb::Loaded;
use net::{Handshake, Lent};
use repl::{ReplicaId, TransferError};
use std::path::PathBuf;

/// A message to the event loop.
#[derive(Debug)]
pub enum Note {
    /// A signal to stop.
    Signal(i32),
    /// A save has ended.
    Saved {
        /// Which one it was: the end of a cancelled one is of no interest.
        number: u64,
        /// What went wrong, if anything.
        error: Option<String>,
        /// How long it took, milliseconds.
        took_ms: u64,
    },
    /// What the sentinels have said of this server's role.
    Role(Verdict),
    /// The data set of the start has been read.
    StartLoaded(Result<Box<StartData>, LoadError>),
    /// The base file of a rewrite has been written.
    BaseWritten {
        /// Which rewrite it was.
        rewrite: u64,
        /// Whether the file is complete and synced.
        result: Result<(), persist::SinkError>,
    },
    /// The data file for a replica is made; it is being sent now.
    TransferSending {
        /// The replica.
        replica: ReplicaId,
    },
    /// A full sync to a replica has ended.
    Transferred {
        /// The replica.
        replica: ReplicaId,
        /// Bytes sent, or what went wrong.
        result: Result<u64, TransferError>,
    },
    /// A full sync from our primary has been received into a file and is whole; its data is being built now.
    SyncReceived {
        /// Which attempt it was.
        attempt: u64,
        /// The file.
        path: PathBuf,
    },
    /// A full sync from our primary has ended.
    SyncLoaded {
        /// Which attempt it was: an abandoned one's end is of no interest.
        attempt: u64,
        /// The data, or what went wrong.
        result: Result<Box<Received>, crate::drivers::replication::receive::Failure>,
    },
    /// Something that a sentinel has asked for.
    Sentinel(::sentinel::Event),
    /// A step of a TLS handshake has been run.
    Handshaken(Handshake),
    /// Steps of TLS handshakes were lost with their thread, and why.
    HandshakesLost(String),
    /// The thread of the admin port has ended, and why.
    AdminFailed(String),
    /// The name of the primary has been looked up.
    Resolved {
        /// Which attempt it was.
        attempt: u64,
        /// Its addresses, or what went wrong.
        result: std::io::Result<Vec<std::net::SocketAddr>>,
    },
}

/// A data set received from a primary, and the connection that the stream goes on over.
#[derive(Debug)]
pub struct Received {
    /// The data.
    pub loaded: Loaded,
    /// The connection.
    pub connection: Lent,
    /// Bytes read beyond the data set.
    pub rest: Vec<u8>,
}
