//! Replication in a node of a cluster, where the cluster's own protocol assigns the roles.
//!
//! A primary never hands over by `PSYNC FAILOVER` here, because the slots would stay behind. Before a stop it asks a replica to run
//! `CLUSTER FAILOVER`, and waits until the cluster has made it a replica.

use crate::api::Action;
use crate::node::Node;
use alloc::format;
use alloc::string::String;

/// Whether the server is a node of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Clustered {
    No,
    Yes,
    /// A replica waits to reach this primary's offset for a manual failover, so the stream must not grow.
    Paused,
}

/// What the cluster decides.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterOrder {
    /// The server is a node of a cluster. This comes before all other orders.
    Enable,
    /// Follow this primary.
    Follow {
        /// Its address.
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

impl Node {
    /// Whether the server is a node of a cluster.
    pub fn is_clustered(&self) -> bool {
        self.clustered != Clustered::No
    }

    /// Whether writes wait for a manual failover of the cluster.
    #[inline]
    pub fn is_paused_by_cluster(&self) -> bool {
        self.clustered == Clustered::Paused
    }

    pub(crate) fn apply_cluster_order(&mut self, now_ms: i64, order: ClusterOrder) {
        match order {
            ClusterOrder::Enable | ClusterOrder::Pause(false) => self.clustered = Clustered::Yes,
            ClusterOrder::Pause(true) => self.clustered = Clustered::Paused,
            ClusterOrder::Follow { primary, id, keeps_history: true } if self.primary() == Some(&primary) => {
                self.primary_id = id
            }
            ClusterOrder::Follow { primary: (host, port), id, keeps_history } => {
                self.primary_id = id;
                self.notice(format!("Connecting to MASTER {host}:{port}"));
                let has_handed_over = keeps_history && self.is_paused_by_cluster() && !self.is_replica();
                self.follow(now_ms, host, port);
                // The old primary has all the data that its successor began with, so it may stand for election if the successor fails
                // before the first sync.
                if let Some(link) = self.link.as_mut().filter(|_| has_handed_over) {
                    link.down_since_ms = Some(now_ms);
                }
                if !keeps_history {
                    self.lineage.lose_data();
                }
            }
            ClusterOrder::Promote => {
                if self.lineage.is_missing() {
                    self.warn("This replica had dropped its data for a full sync: it becomes an empty primary".into());
                    self.lineage.accept_missing();
                    self.unlogged_changes += 1;
                }
                self.promote(now_ms);
            }
        }
    }

    /// Asks the replica with the best priority to take over. The highest acknowledged offset breaks ties. The error says why no replica can
    /// be asked.
    pub(crate) fn ask_successor(&mut self) -> Result<(), &'static str> {
        if self.is_replica() {
            return Err("this server is a replica");
        }
        let best =
            self.online_candidates().min_by_key(|(replica, contact)| (contact.priority(), !replica.acknowledged()));
        let (_, contact) = best.ok_or("no replica is online that may take over")?;
        let (host, port) = (String::from(contact.ip()), contact.port);
        self.notice(format!("Asking the replica {host}:{port} to take over before shutting down."));
        self.failover.passed_over.push((host.clone(), port));
        self.actions.push_back(Action::AskToTakeOver(host, port));
        Ok(())
    }
}
