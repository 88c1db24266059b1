//! The move of a slot key by key: its open slots reach the replicas, and outlive failovers.

use crate::support::groups::nodes::{Nodes, ok, run, view, wait_for};
use crate::support::{PATIENCE, Product, have, holds_within, newest};

/// Waits until these nodes show exactly this open slot, or none.
#[track_caller]
fn wait_for_open(nodes: &Nodes, all: &[usize], wanted: &str) {
    for &at in all {
        let open =
            || view(&nodes[at], &nodes.ids[at]).into_iter().filter(|word| word.starts_with('[')).collect::<String>();
        assert!(holds_within(PATIENCE, || open() == wanted), "node {at} has {:?} open, not {wanted:?}", open());
    }
}

/// Opens slot 3300, which has the key `b`.
fn open(nodes: &Nodes, source: usize, target: usize) {
    ok(&nodes[target], &format!("CLUSTER SETSLOT 3300 IMPORTING {} TIMEOUT 0", nodes.ids[source]));
    ok(&nodes[source], &format!("CLUSTER SETSLOT 3300 MIGRATING {} TIMEOUT 0", nodes.ids[target]));
}

fn fail_over(nodes: &Nodes, replica: usize, primary: usize) {
    ok(&nodes[replica], "CLUSTER FAILOVER");
    nodes.wait_for_primary(replica);
    nodes.wait_for_replica(primary, replica);
}

/// With another product, the source's replica and the target's primary are of it.
fn a_move_outlives_the_failovers_of_both_shards(other: Product) {
    let mut nodes = Nodes::form(other, &[0], &["--repl-diskless-sync-delay", "0"]);
    let late = nodes.add(&[]);
    ok(&nodes[0], &format!("CLUSTER MEET 127.0.0.1 {}", nodes[late].port));
    nodes.settle();
    ok(&nodes[0], "MSET b moved {b}2 left");
    open(&nodes, 0, 1);
    assert_eq!(view(&nodes[3], &nodes.ids[3]).last(), Some(&format!("[3300->-{}]", nodes.ids[1])));
    ok(&nodes[0], &format!("MIGRATE 127.0.0.1 {} b 0 20000", nodes[1].port));
    // This replica learns of the import from its full sync.
    ok(&nodes[late], &format!("CLUSTER REPLICATE {}", nodes.ids[1]));
    nodes.wait_for_replica(late, 1);
    fail_over(&nodes, late, 1);
    fail_over(&nodes, 3, 0);
    wait_for_open(&nodes, &[3, 0], &format!("[3300->-{}]", nodes.ids[late]));
    wait_for_open(&nodes, &[late, 1], &format!("[3300-<-{}]", nodes.ids[3]));
    assert_eq!(run(&nodes[3], "GET b"), format!("ASK 3300 {}", nodes.address(late)));
    ok(&nodes[3], &format!("MIGRATE 127.0.0.1 {} {{b}}2 0 20000", nodes[late].port));
    for at in [late, 3] {
        ok(&nodes[at], &format!("CLUSTER SETSLOT 3300 NODE {} TIMEOUT 0", nodes.ids[late]));
    }
    wait_for_open(&nodes, &[0, 1, 3, late], "");
    assert_eq!(run(&nodes[late], "MGET b {b}2"), "[moved left]");
}

#[test]
fn a_move_outlives_the_failovers_of_both_shards_among_ours() {
    a_move_outlives_the_failovers_of_both_shards(Product::Ours);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_move_outlives_the_failovers_of_both_shards_with_valkey_9() {
    newest("valkey-server").into_iter().for_each(a_move_outlives_the_failovers_of_both_shards);
}

#[test]
fn a_change_that_a_replica_does_not_acknowledge_in_time_is_refused_and_taken_back() {
    let nodes = Nodes::form(Product::Ours, &[0], &["--repl-diskless-sync-delay", "0"]);
    open(&nodes, 0, 1);
    // A paused replica applies nothing of the stream.
    ok(&nodes[3], "CLIENT PAUSE 600000 WRITE");
    let reply = run(&nodes[0], "CLUSTER SETSLOT 3300 STABLE TIMEOUT 20");
    assert_eq!(reply, "NOREPLICAS Not enough good replicas to write.");
    ok(&nodes[0], &format!("CLUSTER SETSLOT 16000 NODE {} TIMEOUT 20", nodes.ids[2]));
    ok(&nodes[3], "CLIENT UNPAUSE");
    let mut writer = nodes[0].client();
    writer.ok(&["SET", "f", "1"]);
    assert_eq!(writer.call(&["WAIT", "1", "0"]), resp::Value::Int(1));
    wait_for_open(&nodes, &[0, 3], &format!("[3300->-{}]", nodes.ids[1]));
    ok(&nodes[0], "CLUSTER SETSLOT 3300 STABLE TIMEOUT 0");
    wait_for_open(&nodes, &[0, 3], "");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_redis_replica_gets_no_setslot() {
    if !have("redis-server") {
        return;
    }
    let nodes = Nodes::form(Product::Redis, &[0], &["--repl-diskless-sync-delay", "0"]);
    ok(&nodes[0], &format!("CLUSTER SETSLOT 3300 MIGRATING {}", nodes.ids[2]));
    ok(&nodes[0], "SET f 1");
    wait_for(&nodes[3], "INFO keyspace", "keys=1");
    assert_eq!(nodes[3].number("unexpected_error_replies"), 0);
}

in_each_mix!(
    #[ignore = "runs in .ci/nightly"]
    a_primary_restarts_from_an_append_only_file_with_setslot
);
fn a_primary_restarts_from_an_append_only_file_with_setslot(other: Product) {
    let mut nodes = Nodes::form(Product::Ours, &[0], &["--repl-diskless-sync-delay", "0"]);
    ok(&nodes[0], "CONFIG SET appendonly yes");
    wait_for(&nodes[0], "INFO persistence", "aof_rewrite_in_progress:0");
    ok(&nodes[0], "SET b 1");
    open(&nodes, 0, 1);
    ok(&nodes[0], "SET b 2");
    nodes.all[0].shutdown(&["NOSAVE"]);
    let config = nodes[0].folder.file("redis.conf");
    std::fs::write(&config, "cluster-enabled yes\nbind 127.0.0.1\nsave ''\nappendonly yes\n").unwrap();
    nodes.all[0].product = other;
    nodes.all[0].restart_with(&[&config]);
    wait_for(&nodes[0], "CLUSTER INFO", "cluster_state:ok");
    assert_eq!(run(&nodes[0], "GET b"), "2");
    wait_for_open(&nodes, &[0], &format!("[3300->-{}]", nodes.ids[1]));
}
