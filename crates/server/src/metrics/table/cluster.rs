//! Metrics of cluster mode. INFO leaves out the figures that `CLUSTER INFO` has, as Redis does.

use super::{Snapshot, Source, rows};

pub(super) fn cluster(Source { services, .. }: Source, out: &mut Snapshot) {
    let driver = services.mode.cluster();
    rows!(out,
        "cluster_enabled" => driver.is_some(),
            Gauge "redis_cluster_enabled": "1 in cluster mode.";
    );
    let (Some(driver), Some(core)) = (driver, services.membership.data_node().cluster()) else { return };
    let (summary, counters) = (core.summary(), core.counters());
    let standing = driver.shared_standing();
    rows!(out,
        "_" => !core.is_down(),
            Gauge "redis_cluster_state": "1 while this node holds the cluster to be up.";
        "_" => summary.slots_assigned,
            Gauge "redis_cluster_slots_assigned": "Slots that have an owner.";
        "_" => summary.slots_assigned - summary.slots_suspected - summary.slots_failed,
            Gauge "redis_cluster_slots_ok": "Slots whose owner answers.";
        "_" => summary.slots_suspected,
            Gauge "redis_cluster_slots_pfail": "Slots whose owner does not answer this node.";
        "_" => summary.slots_failed,
            Gauge "redis_cluster_slots_fail": "Slots whose owner has failed.";
        "_" => summary.known_nodes,
            Gauge "redis_cluster_known_nodes": "Known nodes, this one included.";
        "_" => summary.size,
            Gauge "redis_cluster_size": "Primaries that have slots.";
        "_" => summary.current_epoch,
            Gauge "redis_cluster_current_epoch": "The greatest epoch that this node has seen.";
        "_" => summary.my_epoch,
            Gauge "redis_cluster_my_epoch": "The config epoch of this node's shard.";
        "_" => counters.sent.iter().sum::<u64>(),
            Gauge "redis_cluster_messages_sent_total": "Packets sent on the cluster bus.";
        "_" => counters.received.iter().sum::<u64>(),
            Gauge "redis_cluster_messages_received_total": "Packets received on the cluster bus.";
        "group_shard_intent" => core.shard_intent().name();
        "group_has_met_other_shard" => core.has_met_other_shard();
        "cluster_slots_stranded" => core.stranded_slots(),
            Gauge "rekindle_cluster_slots_stranded": "Slots that this primary has granted to a shard that it cannot reach.";
        "cluster_bus_refused_packets" => counters.refused,
            Counter "rekindle_cluster_bus_refused_packets_total": "Packets on the cluster bus that were refused as bad input.";
        "cluster_bus_dropped_messages" => driver.links().dropped_messages,
            Counter "rekindle_cluster_bus_dropped_messages_total": "Pub/Sub messages that a node did not get because its link was full.";
        "cluster_config_failed_saves" => counters.failed_saves,
            Counter "rekindle_cluster_config_failed_saves_total": "Failed saves of nodes.conf. A node that cannot save does not vote.";
        "cluster_shared_primaries_behind" => standing.behind,
            Gauge "rekindle_cluster_shared_primaries_behind": "Other primaries that are unreachable, or whose shared entries differed at the last check.";
        "cluster_shared_primaries_refusing" => standing.refusing,
            Gauge "rekindle_cluster_shared_primaries_refusing": "Other primaries that refuse this one's shared entries, such as for its login.";
        "cluster_shared_primaries_skipped" => standing.skipped,
            Gauge "rekindle_cluster_shared_primaries_skipped": "Other primaries that share nothing: other products, or with the options off.";
    );
}
