//! Who assigns the server's role besides the operator: a commit quorum, a cluster, or sentinels.
//!
//! An *elective* node is a node in a commit quorum. The caller implements the quorum's rules; the node only stops
//! deciding roles by itself. It becomes a primary only through [`crate::Node::promote`], even after an aborted
//! failover. It never stops recording, never delays the stream to its replicas, and keeps its position for as long as
//! a full sync allows.
//!
//! In a cluster a primary never hands over by `PSYNC FAILOVER`, because the slots would stay behind. Before a stop it
//! asks a replica to run `CLUSTER FAILOVER`, and waits until the cluster has made it a replica.

/// Whether the server is a node of a cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Clustered {
    #[default]
    No,
    Yes,
    /// A replica waits to reach this primary's offset for a manual failover, so the stream must not grow.
    Paused,
}

#[derive(Debug, Default)]
pub struct Mode {
    is_elective: bool,
    clustered: Clustered,
    /// Sentinels watch this server.
    is_watched: bool,
}

impl Mode {
    /// Whether the server is in a commit quorum.
    #[inline]
    pub fn is_elective(&self) -> bool {
        self.is_elective
    }

    pub fn set_elective(&mut self, is_elective: bool) {
        self.is_elective = is_elective;
    }

    pub fn is_clustered(&self) -> bool {
        self.clustered != Clustered::No
    }

    #[inline]
    pub fn is_paused_by_cluster(&self) -> bool {
        self.clustered == Clustered::Paused
    }

    /// Makes the server a node of a cluster, whose stream may be paused.
    pub fn set_clustered(&mut self, is_paused: bool) {
        self.clustered = if is_paused { Clustered::Paused } else { Clustered::Yes };
    }

    pub fn is_watched(&self) -> bool {
        self.is_watched
    }

    /// Sentinels have no say in a cluster, so a node of a cluster never counts as watched.
    pub fn set_watched(&mut self, is_watched: bool) {
        self.is_watched = is_watched && !self.is_clustered();
    }
}
