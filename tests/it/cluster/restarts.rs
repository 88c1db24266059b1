//! A primary restarts with less data than its replica has.

use crate::support::groups::nodes::{Nodes, ok, run, start, view, wait_for};
use crate::support::kept_copies::{copies, open_first_copy};
use crate::support::{BUS_OFFSET, PATIENCE, Product, newest, wait_until};
use std::fs;

/// A cluster of one shard: the primary 0 and its replica 1, which has these further options.
fn shard(options: &[&str]) -> Nodes {
    let mut nodes = Nodes::apart(1, Product::Ours, &["--cluster-node-timeout", "1000"]);
    nodes.add(options);
    ok(&nodes[0], "CLUSTER ADDSLOTSRANGE 0 16383");
    ok(&nodes[0], &format!("CLUSTER MEET 127.0.0.1 {}", nodes[1].port));
    nodes.settle();
    ok(&nodes[1], &format!("CLUSTER REPLICATE {}", nodes.ids[0]));
    nodes.wait_for_replica(1, 0);
    for server in nodes.running() {
        ok(server, "CLUSTER SAVECONFIG");
    }
    nodes
}

fn write(nodes: &Nodes, count: usize) {
    for number in 0..count {
        ok(&nodes[0], &format!("SET key{number} 1"));
    }
    wait_for(&nodes[1], &format!("EXISTS key{}", count - 1), "1");
}

#[test]
fn a_replica_takes_over_from_a_primary_that_restarts_from_an_older_snapshot() {
    let mut nodes = shard(&[]);
    write(&nodes, 1);
    ok(&nodes[0], "SAVE");
    write(&nodes, 101);
    nodes.all[0].kill();
    nodes.all[0].restart();
    nodes.wait_for_primary(1);
    nodes.wait_for_replica(0, 1);
    assert_eq!([0, 1].map(|at| run(&nodes[at], "DBSIZE")), ["101", "101"]);
}

#[test]
fn an_empty_primary_that_has_taken_no_write_stands_back_for_a_replica_that_comes_late() {
    let mut nodes = shard(&[]);
    write(&nodes, 3);
    nodes.all[1].shutdown(&["SAVE"]);
    nodes.all[0].shutdown(&["NOSAVE"]);
    _ = fs::remove_file(nodes[0].folder.file("dump.rdb"));
    nodes.all[0].restart();
    wait_for(&nodes[0], "CLUSTER INFO", "cluster_state:ok");
    assert_eq!(run(&nodes[0], "DBSIZE"), "0");
    nodes.all[1].restart();
    nodes.wait_for_primary(1);
    nodes.wait_for_replica(0, 1);
    assert_eq!([0, 1].map(|at| run(&nodes[at], "DBSIZE")), ["3", "3"]);
}

/// Kills the replica of the primary 0, and restarts that primary empty, with a node timeout that outlasts the test.
fn serves_without_its_failed_replica(product: Product, dies_with_it: bool) {
    let options = ["--cluster-node-timeout", "2000", "--save", ""];
    let mut nodes = Nodes::apart(0, product, &options);
    for _ in 0..4 {
        let server = start(product, &options);
        nodes.ids.push(run(&server, "CLUSTER MYID"));
        nodes.all.push(server);
    }
    nodes.join(&[0], |server| server.port + BUS_OFFSET);
    ok(&nodes[0], "CLUSTER SAVECONFIG");

    nodes.all[3].kill();
    if dies_with_it {
        nodes.all[0].kill();
    }
    for server in nodes.running() {
        wait_until(PATIENCE, || view(server, &nodes.ids[3])[2] == "slave,fail");
    }
    if !dies_with_it {
        nodes.all[0].shutdown(&["NOSAVE"]);
    }

    _ = fs::remove_file(nodes[0].folder.file("dump.rdb"));
    nodes.all[0].options.extend(["--cluster-node-timeout".into(), "600000".into()]);
    nodes.all[0].restart();
    wait_for(&nodes[0], "SET b 1", "OK");
}

#[test]
fn an_empty_primary_does_not_wait_for_a_replica_that_all_have_marked_as_failed() {
    serves_without_its_failed_replica(Product::Ours, false);
    serves_without_its_failed_replica(Product::Ours, true);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn an_empty_primary_of_valkey_does_not_wait_for_its_failed_replica_either() {
    let Some(valkey) = newest("valkey-server") else { return };
    serves_without_its_failed_replica(valkey, false);
    serves_without_its_failed_replica(valkey, true);
}

#[test]
fn a_replica_that_comes_after_the_first_write_of_an_empty_primary_keeps_a_copy() {
    let mut nodes = shard(&["--save", "3600 1"]);
    write(&nodes, 3);
    nodes.all[1].shutdown(&[]);
    nodes.all[0].shutdown(&["NOSAVE"]);
    _ = fs::remove_file(nodes[0].folder.file("dump.rdb"));
    nodes.all[0].restart();
    wait_for(&nodes[0], "SET later 1", "OK");
    nodes.all[1].restart();
    nodes.wait_for_replica(1, 0);
    assert_eq!(run(&nodes[1], "DBSIZE"), "1");
    assert_eq!(run(&open_first_copy(&nodes[1]), "EXISTS key0 key1 key2"), "3");
}

#[test]
fn a_replica_that_an_operator_sends_to_another_shard_keeps_no_copy() {
    let mut nodes = shard(&["--save", "3600 1"]);
    write(&nodes, 3);
    let other = nodes.add(&[]);
    ok(&nodes[0], &format!("CLUSTER MEET 127.0.0.1 {}", nodes[other].port));
    nodes.settle();
    ok(&nodes[1], &format!("CLUSTER REPLICATE {}", nodes.ids[other]));
    nodes.wait_for_replica(1, other);
    assert_eq!((nodes[1].int(&["DBSIZE"]), copies(&nodes[1]).len()), (0, 0));
}

#[test]
fn a_shard_without_keys_serves_again_although_its_replica_must_not_fail_over() {
    let mut nodes = shard(&["--cluster-replica-no-failover", "yes"]);
    nodes.all[0].kill();
    _ = fs::remove_file(nodes[0].folder.file("dump.rdb"));
    nodes.all[0].restart();
    wait_for(&nodes[0], "SET key 1", "OK");
    wait_for(&nodes[1], "DBSIZE", "1");
}

/// A restore by files: the replicas start without data, or they would take over from their primaries.
#[test]
fn a_backup_is_restored_in_place_when_the_replicas_start_without_data() {
    let mut nodes = shard(&[]);
    write(&nodes, 2);
    ok(&nodes[0], "SAVE");
    let backup = fs::read(nodes[0].folder.file("dump.rdb")).unwrap();
    write(&nodes, 5);
    for at in [1, 0] {
        nodes.all[at].shutdown(&["SAVE"]);
        fs::remove_file(nodes[at].folder.file("dump.rdb")).unwrap();
    }
    fs::write(nodes[0].folder.file("dump.rdb"), backup).unwrap();
    for server in &mut nodes.all {
        server.restart();
    }
    nodes.settle();
    nodes.wait_for_replica(1, 0);
    assert_eq!([0, 1].map(|at| run(&nodes[at], "DBSIZE")), ["2", "2"]);
}
