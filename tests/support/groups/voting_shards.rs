//! A cluster, started by hand, in which each shard is a commit quorum.

use crate::support::Product;
use crate::support::groups::nodes::{Nodes, wait_for};
use crate::support::groups::voters::found;

pub const OPTIONS: [&str; 6] = ["--quorum-voters", "3", "--repl-diskless-sync-delay", "0", "--quorum-timeout", "60000"];

/// The primary and the replicas of a shard of [`shards`] at its start.
pub fn members(shard: usize) -> [usize; 3] {
    [shard, 3 + shard, 6 + shard]
}

#[track_caller]
pub fn wait_for_voters(nodes: &Nodes, primary: usize) {
    wait_for(&nodes[primary], "INFO replication", "quorum_state:leading");
    wait_for(&nodes[primary], "INFO replication", "quorum_voters_up:3");
}

/// Three shards of three voters.
pub fn shards(more: &[&str]) -> Nodes {
    let nodes = Nodes::form(Product::Ours, &[0, 1, 2, 0, 1, 2], &[&OPTIONS, more].concat());
    for primary in 0..3 {
        found(&nodes[primary]);
        wait_for_voters(&nodes, primary);
    }
    nodes.set("cluster-manual-failover-timeout", "60000");
    nodes
}
