//! `rekindle benchmark --cluster`, and what `rekindle cli --cluster` does with data: atomic moves, `import` and `backup`.

use super::traffic::{KeyWriter, PASSWORD};
use crate::support::groups::nodes::{KEYS, Nodes, expect, ok, outcome, reshard, run, start, view, wait_for};
use crate::support::waiting::Ending;
use crate::support::{BUS_OFFSET, Folder, PATIENCE, Product, Server, have, newest, ours, program, wait_until};
use std::process::{Command, Stdio};

fn key_counts(nodes: &Nodes) -> [i64; 3] {
    [0, 1, 2].map(|at| nodes[at].int(&["DBSIZE"]))
}

#[test]
fn the_benchmark_spreads_its_keys_over_the_primaries() {
    let nodes = Nodes::form(Product::Ours, &[], &[]);
    let benchmark = format!("benchmark --cluster -p {} -n 300", nodes[1].port);
    let printed = expect(&format!("{benchmark} -c 3 -r 1000 -P 4 -t set,mset"), true, "Cluster has 3 master nodes:");
    assert!(printed.contains("cluster mode: yes (3 masters)") && !printed.contains("WARNING"), "{printed}");
    assert_eq!(printed.matches("300 requests completed").count(), 2);
    assert!(key_counts(&nodes).iter().sum::<i64>() > 300);
    nodes.running().for_each(|node| ok(node, "FLUSHALL"));
    // With one thread every connection gets a first batch.
    expect(&format!("{benchmark} --threads 1 -q INCR n{{tag}}"), true, "requests per second");
    assert_eq!(key_counts(&nodes), [1; 3]);
    let count = |node: &Server| run(node, &format!("GET {}", run(node, "RANDOMKEY"))).parse::<u32>().unwrap();
    assert_eq!(nodes.running().map(count).sum::<u32>(), 300);

    expect(&format!("{benchmark} --threads 1 GET untagged"), false, ": MOVED ");
    expect(&format!("{benchmark} -c 2"), false, "-c must be at least 3");
    let alone = ours(&[]);
    expect(&format!("benchmark --cluster -p {}", alone.port), false, "cluster support disabled");
}

#[test]
#[ignore = "nightly"]
fn the_benchmark_follows_a_failover() {
    let nodes = Nodes::form(Product::Ours, &[0], &[]);
    let line = format!("600 {} benchmark --cluster -p {} -c 3 -n 1000000000 -q -t incr", program(), nodes[1].port);
    let mut command = Command::new("timeout");
    let mut benchmark = command.args(line.split(' ')).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    wait_until(PATIENCE, || nodes[3].int(&["DBSIZE"]) == 1);
    ok(&nodes[3], "CLUSTER FAILOVER");
    nodes.wait_for_primary(3);
    let read = format!("GET {}", run(&nodes[3], "RANDOMKEY"));
    let before = run(&nodes[3], &read);
    wait_until(PATIENCE, || run(&nodes[3], &read) != before);
    // The end of its nodes ends it.
    drop(nodes);
    assert!(!benchmark.wait_for_end().success());
}

#[test]
fn a_server_is_imported_and_the_cluster_is_backed_up() {
    let nodes = Nodes::form(
        Product::Ours,
        &[0],
        &["--requirepass", PASSWORD, "--masterauth", PASSWORD, "--repl-diskless-sync-delay", "0"],
    );
    let source = ours(&[]);
    KEYS.iter().for_each(|key| source.ok(&["SET", key, "imported"]));
    source.ok(&["ACL", "SETUSER", "mover", "on", ">other", "~*", "+@all"]);
    let (cli, entry) = (format!("cli -a {PASSWORD} --cluster"), nodes.address(0));
    expect(&format!("{cli} import {entry}"), false, "'--cluster-from' is required");
    let from_node = format!("--cluster-from {} --cluster-from-pass {PASSWORD}", nodes.address(1));
    expect(&format!("{cli} import {entry} {from_node}"), false, "should not be a cluster node");
    let import = format!(
        "{cli} import {entry} --cluster-from 127.0.0.1:{} --cluster-from-user mover --cluster-from-pass",
        source.port
    );
    expect(&format!("{import} wrong"), false, "WRONGPASS");
    expect(&format!("{import} other --cluster-copy"), true, &format!("Migrating a to {}: OK\n", nodes.address(2)));
    assert_eq!((key_counts(&nodes), source.int(&["DBSIZE"])), ([1; 3], 3));
    source.ok(&["SET", "c", "newer"]);
    expect(&format!("{import} other"), false, "BUSYKEY");
    expect(&format!("{import} other --cluster-replace"), true, "*** Importing 3 keys from DB 0");
    assert_eq!((run(&nodes[1], "GET c"), source.int(&["DBSIZE"])), ("newer".into(), 0));

    let folder = Folder::new();
    expect(&format!("{cli} backup {entry} {}", folder.file("ours")), true, "[OK] Backup created into");
    assert_eq!(std::fs::read_dir(folder.file("ours")).unwrap().count(), 4, "the replica has no file");
    let file = format!("redis-node-127.0.0.1-{}-{}.rdb", nodes[1].port, nodes.ids[1]);
    let restored = ours(&["--dir", &folder.file("ours"), "--dbfilename", &file]);
    assert_eq!(run(&restored, "MGET a b c"), "[nil nil newer]");
    if have("redis-cli") {
        let line = format!("-a {PASSWORD} --cluster backup {entry} {}", folder.path().display());
        assert!(outcome(Command::new("redis-cli").args(line.split(' '))).0);
        // The order of the nodes is arbitrary.
        let nodes = |name| {
            let mut nodes: Vec<serde_json::Value> =
                serde_json::from_slice(&std::fs::read(folder.file(name)).unwrap()).unwrap();
            nodes.sort_by_key(|node| node["port"].as_u64());
            nodes
        };
        assert_eq!(nodes("ours/nodes.json"), nodes("nodes.json"));
    }
}

/// Two primaries of one product, of which the first has all slots.
pub fn pair(product: Product, options: &[&str]) -> Nodes {
    let mut nodes = Nodes::apart(0, product, &[]);
    for _ in 0..2 {
        let node = start(product, &[options, &["--cluster-allow-replica-migration", "no"]].concat());
        nodes.ids.push(run(&node, "CLUSTER MYID"));
        nodes.all.push(node);
    }
    ok(&nodes[0], "CLUSTER ADDSLOTSRANGE 0 16383");
    ok(&nodes[0], &format!("CLUSTER MEET 127.0.0.1 {} {}", nodes[1].port, nodes[1].port + BUS_OFFSET));
    nodes.settle();
    nodes
}

fn move_atomically(product: Product) {
    let nodes = pair(product, &[]);
    let writer = KeyWriter::start(&nodes);
    let moved = format!("Moved 3000 slots from {} to {} atomically", nodes.address(0), nodes.address(1));
    expect(&reshard(&nodes, 0, 1, 3000), true, &moved);
    assert_eq!(view(&nodes[0], &nodes.ids[1])[8..], ["0-2999"]);
    expect(&format!("cli --cluster rebalance {}", nodes.address(0)), true, "Moved 5192 slots");
    assert_eq!(run(&nodes[0], "CLUSTER GETSLOTMIGRATIONS").matches("success").count(), 2);
    expect(
        &format!("{} --cluster-use-classic-slot-migration", reshard(&nodes, 1, 0, 2)),
        true,
        "Moving slot 1 from 127",
    );
    writer.finish(&nodes);
}

/// Without `masterauth` the source cannot log in to the target, but `MIGRATE` can.
fn fall_back_to_migrate(product: Product) {
    let nodes = pair(product, &["--requirepass", PASSWORD]);
    ok(&nodes[0], "SET {06S} zero");
    let line = format!("{} -a {PASSWORD}", reshard(&nodes, 0, 1, 2));
    expect(&format!("{line} --cluster-use-atomic-slot-migration"), false, "[ERR] Atomic slot migration failed");
    assert_eq!(run(&nodes[0], "GET {06S}"), "zero");
    expect(&line, true, "[WARNING] The slots move key by key");
    wait_for(&nodes[1], "GET {06S}", "zero");
}

#[test]
#[ignore = "nightly"]
fn slots_move_atomically_or_else_key_by_key() {
    move_atomically(Product::Ours);
    fall_back_to_migrate(Product::Ours);
}

#[test]
#[ignore = "nightly"]
fn slots_move_atomically_between_nodes_of_valkey() {
    newest("valkey-server").into_iter().for_each(move_atomically);
}

#[test]
#[ignore = "nightly"]
fn a_failed_atomic_move_of_valkey_is_repeated_key_by_key() {
    newest("valkey-server").into_iter().for_each(fall_back_to_migrate);
}

#[test]
#[ignore = "nightly"]
fn a_terminal_gets_a_bar_in_place_of_a_line_for_each_slot() {
    if !have("script") || !have("redis-server") {
        return;
    }
    let nodes = pair(Product::Redis, &[]);
    let line = format!("stty cols 150; {} {}", program(), reshard(&nodes, 0, 1, 30));
    let (has_succeeded, screen) =
        outcome(Command::new("script").args(["-qec", &line, "/dev/null"]).env("TERM", "xterm"));
    assert!(has_succeeded && screen.contains("/30 slots") && !screen.contains("Moving slot 0 from 127"), "{screen}");
    assert_eq!(view(&nodes[0], &nodes.ids[1])[8..], ["0-29"]);
}
