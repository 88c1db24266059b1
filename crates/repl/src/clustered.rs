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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::tests::{HISTORY, actions, answer_psync, attach, primary, synced};
    use crate::{Event, PsyncError, ReplicaId, Settings, Signal, StopAdvice, StopPlan};

    const PLAN: StopPlan = StopPlan { deadline_ms: 10_000, hand_over: true, wait: true, abandons_change: false };

    fn follow(keeps_history: bool) -> ClusterOrder {
        ClusterOrder::Follow { primary: ("10.0.0.1".into(), 7000), id: String::new(), keeps_history }
    }

    fn primary_with_replica() -> Node {
        let mut node = primary(1);
        node.apply_cluster_order(0, ClusterOrder::Enable);
        attach(&mut node, ReplicaId { number: 1, slot: 0 }, 0);
        node
    }

    #[test]
    fn data_of_another_shard_has_no_position() {
        for keeps_history in [true, false] {
            let mut node = synced(1, Settings::default(), HISTORY, 500);
            node.apply_cluster_order(0, follow(keeps_history));
            assert_eq!(node.lineage().position().map(|(_, offset)| offset), keeps_history.then_some(500));
        }
    }

    #[test]
    fn a_promotion_in_the_middle_of_a_full_sync_ends_it_and_begins_a_new_history() {
        let mut node = synced(1, Settings::default(), HISTORY, 500);
        node.apply_cluster_order(0, follow(false));
        answer_psync(&mut node, 0, "+FULLRESYNC 9999999999999999999999999999999999999999 7");
        let attempt = node.attempt();
        assert!(node.receive_data(0, attempt, false).is_some() && node.data_is_whole(attempt));
        assert!(node.lineage().is_missing());
        node.apply_cluster_order(0, ClusterOrder::Promote);
        assert!(!node.is_replica() && !node.lineage().is_missing() && !node.data_is_built(0, attempt));
        assert!(matches!(node.decide(HISTORY.as_bytes(), 501), crate::Decision::FullResync(_)));
    }

    #[test]
    fn a_replica_takes_no_role_from_its_primary_alone() {
        let mut node = synced(1, Settings::default(), HISTORY, 500);
        node.apply_cluster_order(0, ClusterOrder::Enable);
        assert_eq!(node.take_role_over(0, HISTORY.as_bytes()), Err(PsyncError::FailoverInCluster));
    }

    #[test]
    fn a_pause_holds_heartbeats_back() {
        let mut node = primary_with_replica();
        for (now_ms, is_paused) in [(1000, true), (2000, false)] {
            node.apply_cluster_order(now_ms, ClusterOrder::Pause(is_paused));
            node.handle(now_ms, Event::Tick);
            assert_eq!(actions(&mut node).contains(&Action::Append(Signal::Heartbeat)), !is_paused);
        }
    }

    #[test]
    fn a_stop_waits_until_the_cluster_has_replaced_the_primary() {
        let mut node = primary_with_replica();
        assert_eq!(node.begin_stop(0, PLAN), StopAdvice::Wait);
        assert_eq!(actions(&mut node), [Action::AskToTakeOver("10.0.0.1".into(), 7000)]);
        assert_eq!(node.advance_stop(100), StopAdvice::Wait);
        node.apply_cluster_order(100, follow(true));
        assert_eq!([node.advance_stop(200), node.advance_stop(300)], [StopAdvice::HandedOver, StopAdvice::Go]);
    }

    #[test]
    fn a_stopping_node_that_is_elected_again_holds_writes() {
        let mut node = primary_with_replica();
        node.begin_stop(0, PLAN);
        node.apply_cluster_order(100, follow(true));
        assert_eq!(node.advance_stop(200), StopAdvice::HandedOver);
        node.apply_cluster_order(200, ClusterOrder::Promote);
        assert!(node.stop_holds_writes());
    }

    #[test]
    fn a_stop_goes_on_after_a_refusal_or_half_of_its_time() {
        let mut node = primary_with_replica();
        node.begin_stop(0, PLAN);
        assert_eq!([node.advance_stop(4999), node.advance_stop(5000)], [StopAdvice::Wait, StopAdvice::Go]);
        node.begin_stop(0, PLAN);
        node.handle(1, Event::SuccessorRefused("NOPERM".into()));
        assert_eq!(node.advance_stop(1), StopAdvice::Go);
    }
}
