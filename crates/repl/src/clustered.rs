//! Replication in a node of a cluster, where the cluster's own protocol gives and takes the roles.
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
        /// The data belongs to the primary's shard. Otherwise it has no position until a full sync has replaced it.
        keeps_history: bool,
    },
    /// Be a primary, even without data.
    Promote,
    /// Writes and heartbeats wait, or go on again.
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

    pub(crate) fn obey(&mut self, now_ms: i64, order: ClusterOrder) {
        match order {
            ClusterOrder::Enable | ClusterOrder::Pause(false) => self.clustered = Clustered::Yes,
            ClusterOrder::Pause(true) => self.clustered = Clustered::Paused,
            ClusterOrder::Follow { primary, keeps_history: true } if self.primary() == Some(&primary) => {}
            ClusterOrder::Follow { primary: (host, port), keeps_history } => {
                self.notice(format!("Connecting to MASTER {host}:{port}"));
                self.follow(now_ms, host, port);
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

    /// Asks the replica with the best priority, and of those the furthest, to take over. The error says why there is none.
    pub(crate) fn ask_successor(&mut self) -> Result<(), &'static str> {
        if self.is_replica() {
            return Err("this server is a replica");
        }
        let best =
            self.online_candidates().min_by_key(|(replica, contact)| (contact.priority(), !replica.acknowledged()));
        let (_, contact) = best.ok_or("no replica is online that may take over")?;
        let (host, port) = (String::from(contact.ip()), contact.port);
        self.notice(format!("Asking the replica {host}:{port} to take over before shutting down."));
        self.actions.push_back(Action::AskToTakeOver(host, port));
        Ok(())
    }
}
