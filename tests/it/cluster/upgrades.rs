//! The nodes of the last release, upgraded while clients write. `RELEASED_PROGRAM` names its build.

use super::quorum::fail_over;
use super::traffic::KeyWriter;
use crate::support::groups::nodes::{Nodes, node, run};
use crate::support::groups::voting_shards::{members, wait_for_voters};
use crate::support::starts::start_earlier_release;
use crate::support::{BUS_OFFSET, Product};

fn upgrade(voters: &str) {
    let options = [
        ["--cluster-enabled", "yes"],
        ["--bind", "127.0.0.1"],
        ["--cluster-node-timeout", "60000"],
        ["--cluster-manual-failover-timeout", "60000"],
        ["--repl-ping-replica-period", "1"],
        ["--appendonly", "yes"],
        ["--quorum-voters", voters],
        ["--group-name", "shop"],
    ]
    .concat();
    let mut nodes = Nodes::apart(0, Product::Ours, &[]);
    for _ in 0..9 {
        let mut server = node(Product::Ours, &options);
        start_earlier_release(&mut server);
        nodes.ids.push(run(&server, "CLUSTER MYID"));
        nodes.all.push(server);
    }
    nodes.join(&[0, 1, 2, 0, 1, 2], |server| server.port + BUS_OFFSET);
    let has_quorum = voters != "0";
    let wait_for_shard = |nodes: &Nodes, primary| {
        if has_quorum {
            wait_for_voters(nodes, primary);
        }
        nodes.settle();
    };
    let ids =
        |nodes: &Nodes, at: usize| (run(&nodes[at], "CLUSTER MYID"), has_quorum.then(|| nodes[at].info("quorum_id")));
    let writer = KeyWriter::start(&nodes);
    for shard in [0, 1, 2].map(members) {
        let mut primary = shard[0];
        wait_for_shard(&nodes, primary);
        // The role passes from each release to the other.
        for (upgraded, successors) in [(1, [1, 0]), (2, [2, 1]), (0, [0, 2])] {
            let at = shard[upgraded];
            let before = ids(&nodes, at);
            nodes.all[at].shutdown(&[]);
            nodes.all[at].program = None;
            nodes.all[at].restart();
            nodes.wait_for_replica(at, primary);
            wait_for_shard(&nodes, primary);
            assert_eq!(ids(&nodes, at), before);
            for successor in successors {
                primary = shard[successor];
                fail_over(&nodes, shard, primary, "");
                wait_for_shard(&nodes, primary);
                writer.wait_for_more();
            }
        }
    }
    writer.finish(&nodes);
}

#[test]
#[ignore = "needs the build of the last release, which .ci/nightly makes"]
fn a_cluster_of_the_last_release_loses_no_write_in_a_rolling_upgrade() {
    upgrade("0");
}

#[test]
#[ignore = "needs the build of the last release, which .ci/nightly makes"]
fn commit_quorums_in_a_cluster_of_the_last_release_lose_no_write_or_id_in_a_rolling_upgrade() {
    upgrade("3");
}
