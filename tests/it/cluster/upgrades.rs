//! The nodes of an earlier release, upgraded and given a `group-name` while clients write. `RELEASED_PROGRAM` names its build.

use super::atomic_moves::{FILLED, PATIENT, contents, wait_for_keys, wait_for_state};
use super::quorum::fail_over;
use super::quorum_members::{replace_dead_node, restart_all_beside};
use super::quorum_moves::grant;
use super::traffic::KeyWriter;
use crate::support::groups::nodes::{Nodes, node, ok, run};
use crate::support::groups::voting_shards::{members, shards, wait_for_voters};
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
            nodes.all[at].restart_with(&[&options[..], &["--group-name", "shop"]].concat());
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
#[ignore = "needs the build of an earlier release, which .ci/nightly makes"]
fn a_cluster_of_an_earlier_release_loses_no_write_in_a_rolling_upgrade() {
    upgrade("0");
}

#[test]
#[ignore = "needs the build of an earlier release, which .ci/nightly makes"]
fn commit_quorums_in_a_cluster_of_an_earlier_release_lose_no_write_or_id_in_a_rolling_upgrade() {
    upgrade("3");
}

/// The earlier release must find the move in the records that this one has written beside its ancestry.
#[test]
#[ignore = "needs the build of an earlier release, which .ci/nightly makes"]
fn mixed_shards_complete_a_move_across_failovers() {
    let mut nodes = shards(&[&PATIENT[..], &["--appendonly", "yes"]].concat());
    for shard in [0, 1] {
        let [primary, old, _] = members(shard);
        nodes.all[old].shutdown(&[]);
        start_earlier_release(&mut nodes.all[old]);
        nodes.wait_for_replica(old, primary);
        wait_for_voters(&nodes, primary);
    }
    nodes.settle();
    ok(&nodes[members(1)[2]], "DEBUG SLOTMIGRATION PREVENT-FAILOVER 1");
    let before = grant(&nodes);

    for successor in [2, 1] {
        for shard in [0, 1].map(members) {
            fail_over(&nodes, shard, shard[successor], " FORCE");
        }
    }

    for shard in [0, 1] {
        wait_for_state(&nodes[members(shard)[1]], "success");
    }
    nodes.settle();
    assert_eq!(contents(&nodes[members(1)[1]]), before);
    for (shard, keys) in [(0, 0), (1, FILLED)] {
        for at in members(shard) {
            wait_for_keys(&nodes[at], keys);
        }
    }
}

#[test]
#[ignore = "needs the build of an earlier release, which .ci/nightly makes"]
fn mixed_shards_give_a_forgotten_node_no_vote() {
    let (mut nodes, mut removed) = replace_dead_node();
    start_earlier_release(&mut removed);
    ok(&removed, "CONFIG SET replica-priority 1");
    removed.wait_for_link();
    restart_all_beside(&mut nodes, &removed);
}
