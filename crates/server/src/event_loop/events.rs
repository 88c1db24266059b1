//! What the event loop routes besides requests: the reports of other threads, and the events of the drivers' connections.

use crate::drivers::{big_reads, cluster, migration, persistence, quorum, relay, replication};
use crate::listening::encryption;
use member::Event;

/// Everything that another thread can report.
pub enum WorkerEvent {
    /// A signal to stop.
    Signal(i32),
    /// A result that goes straight to the member.
    Member(Event),
    /// A report from a full sync, or from the link to the primary.
    Replication(replication::WorkerEvent),
    /// A report from a save, a rewrite, or the load at startup.
    Persistence(persistence::WorkerEvent),
    /// A report for the commit quorum's driver.
    Quorum(quorum::WorkerEvent),
    /// The result of resolving the primary's address for relayed sessions.
    Relay(relay::Resolved),
    /// The result of work that the sentinel asked for.
    Sentinel(sentinel::Event),
    /// A report for the cluster's driver.
    Cluster(cluster::Report),
    /// A report from the work on a big value of `MIGRATE` or `RESTORE`.
    Migration(migration::WorkerEvent),
    /// A report from a worker for big reads.
    BigRead(big_reads::WorkerEvent),
    /// A report from the TLS handshake thread.
    Tls(encryption::WorkerEvent),
    /// The thread of the admin port has ended, for this reason.
    AdminFailed(String),
    /// An I/O thread has ended, for this reason.
    IoFailed(String),
}

/// What can happen on a connection that a driver reads itself.
pub(super) enum Link {
    Connected(std::io::Result<()>),
    Received(net::DataSlot),
    Sent,
}
