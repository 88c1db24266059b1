//! Nodes that leave or enter a cluster of commit quorums.

use super::quorum::{fail_over, one_shard};
use super::verdict::{OUTSIDE, advice, verdict_at};
use crate::support::groups::nodes::{KEYS, Nodes, expect, node, ok, run, start, wait_for};
use crate::support::groups::voters::found;
use crate::support::groups::voting_shards::{OPTIONS, wait_for_voters};
use crate::support::monitoring::get;
use crate::support::{PATIENCE, Product, Server, free_port, wait_until};

const DURABLE: [&str; 4] = ["--appendonly", "yes", "--appendfsync", "always"];

fn del_node(nodes: &Nodes, at: usize) {
    expect(&format!("cli --cluster del-node {} {}", nodes.address(0), nodes.ids[at]), true, "CLUSTER FORGET");
}

fn join(nodes: &Nodes, at: usize) {
    ok(&nodes[0], &format!("CLUSTER MEET 127.0.0.1 {}", nodes[at].port));
    wait_for(&nodes[at], &format!("CLUSTER REPLICATE {}", nodes.ids[0]), "OK");
    wait_for_voters(nodes, 0);
}

/// A signal waits for a new append-only file, while `SHUTDOWN` is refused until that is written.
fn stop(server: &mut Server) {
    server.signal("TERM");
    assert!(server.wait_for_end().success());
}

fn restart_with_more(server: &mut Server, more: &[&str]) {
    server.options.extend(more.iter().map(ToString::to_string));
    server.restart();
}

/// Node 2 dies and is removed, and node 3 takes its seat. Returns the shard and the dead node.
fn replace_dead_node() -> (Nodes, Server) {
    let mut nodes =
        one_shard(&[&DURABLE[..], &["--shutdown-on-sigterm", "failover", "--shutdown-timeout", "60"]].concat());
    wait_for(&nodes[0], "SET before v", "OK");
    nodes[2].wait_for_offset_of(&nodes[0]);
    nodes.all[2].kill();
    del_node(&nodes, 2);
    wait_for(&nodes[0], "INFO replication", "quorum_voters:2");

    let new = nodes.add(&[]);
    join(&nodes, new);
    nodes.settle();
    ok(&nodes[0], "SET after v");

    nodes.ids.remove(2);
    let removed = nodes.all.remove(2);
    (nodes, removed)
}

/// Restarts each node. A stopping voter would give its seat to any spare.
fn restart_all_beside(nodes: &mut Nodes, removed: &Server) {
    for at in 0..3 {
        stop(&mut nodes.all[at]);
        nodes.all[at].restart();
        wait_for(&nodes[at], "INFO replication", "master_link_status:up");
        nodes.settle();

        let primary = (0..3).find(|at| nodes[*at].info("role") == "master").unwrap();
        wait_for_voters(nodes, primary);
        wait_for(&nodes[primary], "GET after", "v");
        assert!(!run(&nodes[primary], "INFO replication").contains(&removed.info("quorum_id")));
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_forgotten_node_that_boots_again_gets_no_data_and_no_vote() {
    let (mut nodes, mut removed) = replace_dead_node();
    let admin_port = free_port();
    restart_with_more(&mut removed, &["--replica-priority", "1", "--admin-port", &admin_port.to_string()]);
    removed.expect_log("the cluster does not know this node");
    assert_eq!(get(admin_port, "/readyz").0, 503);
    advice(&verdict_at(&removed, OUTSIDE), "cluster-not-joined", "switch it off");

    restart_all_beside(&mut nodes, &removed);
    assert!(removed.info("db0").starts_with("keys=1,"));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_forgotten_voter_stays_for_as_long_as_its_shard_needs_it() {
    let mut nodes = one_shard(&DURABLE);
    nodes.all[1].kill();
    wait_for(&nodes[0], "INFO replication", "quorum_voters_up:2");
    ok(&nodes[0], &format!("CLUSTER FORGET {}", nodes.ids[2]));
    advice(&verdict_at(&nodes[0], "The cluster is degraded"), "cluster-not-joined", "Keep it running");
    ok(&nodes[0], "SET k v");

    nodes.all[1].restart();
    nodes[2].expect_log("the cluster does not know this node");
    ok(&nodes[0], "SET k w");
}

#[test]
fn a_reset_node_stays_out_of_its_quorum_until_it_is_added_again() {
    let mut nodes = one_shard(&DURABLE);
    wait_for(&nodes[0], "SET k v", "OK");
    let group = nodes[0].info("quorum_group");
    del_node(&nodes, 2);

    // `CONFIG REWRITE` has put the group into the file of many a node.
    for more in [&[][..], &["--quorum-group", &group]] {
        stop(&mut nodes.all[2]);
        restart_with_more(&mut nodes.all[2], more);
        assert_eq!(nodes[2].info("quorum_state"), "founding");
        assert!(!run(&nodes[2], "INFO everything").contains(&group));
        assert!(!run(&nodes[2], "INFO keyspace").contains("keys="));
    }
    wait_for(&nodes[0], "INFO replication", "quorum_voters:2");

    ok(&nodes[2], "CLUSTER RESET HARD");
    nodes.ids[2] = run(&nodes[2], "CLUSTER MYID");
    join(&nodes, 2);
    nodes.settle();
    fail_over(&nodes, [0, 1, 2], 2, " FORCE");
    wait_for(&nodes[2], "GET k", "v");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_group_that_restarts_in_cluster_mode_and_meets_a_cluster_keeps_its_keys() {
    let other = start(Product::Ours, &[]);
    ok(&other, "CLUSTER ADDSLOTSRANGE 0 16383");

    let options = [&OPTIONS[..], &DURABLE, &["--cluster-enabled", "no"]].concat();
    let mut group = [(); 3].map(|()| node(Product::Ours, &options));
    for server in &mut group {
        server.restart();
    }
    for replica in &group[1..] {
        replica.follow(&group[0]);
    }
    found(&group[0]);
    for key in KEYS {
        wait_for(&group[0], &format!("SET {key} v"), "OK");
    }

    for server in &mut group {
        server.kill();
    }
    for server in &mut group {
        restart_with_more(server, &["--cluster-enabled", "yes", "--quorum-failover-after", "1000"]);
        ok(server, &format!("CLUSTER MEET 127.0.0.1 {}", other.port));
    }
    group[0].expect_log("keys in 3 slots that it has never owned");

    // Each new primary looks for keys of other shards.
    let terms = || group.iter().map(|server| server.log().matches("Failover completed").count()).sum::<usize>();
    wait_until(PATIENCE, || terms() > 0);
    wait_until(PATIENCE, || {
        let promote = |server: &Server| server.client().try_call(&["CLUSTER", "FAILOVER", "FORCE"]);
        group.iter().any(|server| promote(server).is_ok_and(|reply| reply.as_bytes() == Some(b"OK")))
    });
    wait_until(PATIENCE, || terms() > 1);
    for server in &group {
        wait_for(server, "INFO keyspace", "keys=3,");
    }
    verdict_at(&other, "The cluster is degraded: a shard has keys and no slot");

    // `del-node` leaves the keys a majority, which can become a group again.
    group.sort_by_key(|server| server.info("role"));
    let remove =
        |server: &Server| format!("cli --cluster del-node 127.0.0.1:{} {}", other.port, run(server, "CLUSTER MYID"));
    expect(&remove(&group[2]), true, "CLUSTER RESET");
    expect(&remove(&group[1]), false, "no majority of voters");
    for server in &mut group[..2] {
        server.kill();
        restart_with_more(server, &["--cluster-enabled", "no"]);
    }
    let append = |server: &Server| server.client().try_call(&["APPEND", "a", ""]).ok();
    wait_until(PATIENCE, || group[..2].iter().any(|server| append(server) == Some(resp::Value::Int(1))));
}

#[test]
fn the_next_primary_deletes_and_logs_the_keys_of_a_slot_that_its_shard_gave_up() {
    let mut nodes = one_shard(&DURABLE);
    for key in KEYS {
        wait_for(&nodes[0], &format!("SET {key} v"), "OK");
    }

    // Node 1 learns of the former slot from the data alone.
    nodes.all[1].kill();
    ok(&nodes[0], "CLUSTER DELSLOTS 3300");
    let other = nodes.add(&["--quorum-voters", "0"]);
    ok(&nodes[other], "CLUSTER SET-CONFIG-EPOCH 100");
    ok(&nodes[other], "CLUSTER ADDSLOTS 3300");
    ok(&nodes[other], &format!("CLUSTER MEET 127.0.0.1 {}", nodes[0].port));
    nodes.all[1].restart();
    nodes.settle();
    stop(&mut nodes.all[1]);
    nodes.all[1].restart();
    nodes.wait_for_replica(1, 0);
    assert!(nodes[0].info("db0").starts_with("keys=3,"));

    fail_over(&nodes, [0, 1, 2], 1, " FORCE");
    for at in 0..3 {
        wait_for(&nodes[at], "INFO keyspace", "keys=2,");
    }
    nodes[1].expect_log("Deleting 1 keys of slots that now belong to other shards");
}

#[test]
fn a_node_that_has_lost_its_place_on_the_bus_is_not_ready() {
    let mut nodes = one_shard(&DURABLE);
    let admin_port = free_port();
    nodes.all[2].kill();
    std::fs::remove_file(nodes[2].folder.file("nodes.conf")).unwrap();
    restart_with_more(&mut nodes.all[2], &["--admin-port", &admin_port.to_string()]);

    wait_until(PATIENCE, || {
        let (status, reason) = get(admin_port, "/readyz");
        assert_eq!(status, 503);
        reason.contains("knows no owner of any slot")
    });
    assert_eq!(nodes[2].info("quorum_is_voter"), "1");

    ok(&nodes[2], &advice(&verdict_at(&nodes[0], OUTSIDE), "cluster-not-joined", "CLUSTER MEET"));
    wait_until(PATIENCE, || get(admin_port, "/readyz").0 == 200);
    assert_eq!(run(&nodes[2], "GET b"), format!("MOVED 3300 {}", nodes.address(0)));
}
