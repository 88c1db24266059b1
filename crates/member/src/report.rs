//! The state of replication as `INFO`, the metrics and the simulators' checkers read it.

use repl::Node;

/// The state of replication at one moment, beyond what [`Member`](crate::Member) has accessors for.
#[derive(Clone, Copy, Debug)]
pub struct ReplicationReport {
    /// The options in force.
    pub settings: repl::Settings,
    /// Replicas may be granted a partial resync.
    pub has_backlog: bool,
    /// Sentinels watch this server.
    pub is_watched: bool,
    /// The server has restarted, and refuses writes until a sentinel confirms its role.
    pub awaits_sentinels: bool,
    /// A manual failover of the cluster has paused writes.
    pub is_paused_by_cluster: bool,
    /// The data was dropped for a full sync, which has not brought the new data yet.
    pub is_data_missing: bool,
    /// The data was dropped for a full sync that has failed, so the server refuses a promotion.
    pub has_lost_data_to_sync: bool,
    /// For how long the server has served, if it has been a primary since its start, milliseconds.
    pub started_as_primary_ms_ago: Option<i64>,
    /// The bytes of a transaction of the primary that has not ended.
    pub transaction_bytes: u64,
    /// The bytes of the stream that only the disk keeps for replicas.
    pub stored_bytes: u64,
    /// How fast the stream has grown in the last few seconds, bytes per second.
    pub written_bytes_per_s: u64,
    /// How far the archive is behind, if the server has had an archiver.
    pub archive_lag: Option<repl::ArchiveLag>,
}

impl ReplicationReport {
    pub(crate) fn of(node: &Node, now_ms: i64, awaits_sentinels: bool) -> Self {
        Self {
            awaits_sentinels,
            settings: *node.settings(),
            has_backlog: node.lineage().has_backlog(),
            is_watched: node.is_watched(),
            is_paused_by_cluster: node.is_paused_by_cluster(),
            is_data_missing: node.lineage().is_missing(),
            has_lost_data_to_sync: node.has_lost_data_to_sync(),
            started_as_primary_ms_ago: node.started_as_primary_ms_ago(now_ms),
            transaction_bytes: node.lineage().transaction_len() as u64,
            stored_bytes: node.stored_bytes(),
            written_bytes_per_s: node.written_bytes_per_s(),
            archive_lag: node.archive_lag(now_ms),
        }
    }
}
