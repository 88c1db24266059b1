//! Why a client is not served as a replica, in the words of the error that it gets.

use base::kind::Feature;

/// Why a client is not served as a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PsyncError {
    /// This server is a replica whose link to its own primary is down.
    NoPrimaryLink,
    /// The client is an archiver, and this server does not know what its commit quorum has committed.
    NothingCommitted,
    /// The client is a member in a standby site, and this server does not know what is committed.
    NothingForStandby,
    /// The client needs a full sync in a format that it cannot read.
    UnreadableFormat(Feature),
    /// The client asks this server to take over, but this server is a primary already.
    FailoverToPrimary,
    /// The client asks this server to take over, but this server's data belongs to another history.
    FailoverOfAnotherHistory,
    /// The client asks this server to take over, but a member of a commit quorum becomes a primary only by election.
    FailoverInQuorum,
    /// The client asks this server to take over, but only the cluster assigns roles.
    FailoverInCluster,
}

impl core::fmt::Display for PsyncError {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str(match self {
            Self::NoPrimaryLink => "NOMASTERLINK Can't SYNC while not connected with my master",
            Self::NothingCommitted => "NOMASTERLINK In a commit quorum only a primary that commits serves archivers",
            Self::NothingForStandby => "NOMASTERLINK Only a primary that commits serves a standby site",
            Self::UnreadableFormat(Feature::NewerStreams) => {
                "NOMASTERLINK The data has streams with idempotence state or released entries, which need Redis 8.8"
            }
            Self::UnreadableFormat(Feature::FieldExpiry) => {
                "NOMASTERLINK The data has hash fields with an expiry, which need Redis 7.4 or Valkey 9"
            }
            Self::FailoverToPrimary => "ERR PSYNC FAILOVER can't be sent to a master.",
            Self::FailoverOfAnotherHistory => "ERR PSYNC FAILOVER replid must match my replid.",
            Self::FailoverInQuorum => "ERR PSYNC FAILOVER can't be sent to a member of a commit quorum.",
            Self::FailoverInCluster => "ERR PSYNC FAILOVER can't be sent to a node of a cluster.",
        })
    }
}

impl core::error::Error for PsyncError {}
