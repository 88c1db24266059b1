//! What an operator does to a running cluster with the stock tool loses no acknowledged write.
//! `CLUSTER_ROUNDS` says how often each test under load repeats its operation.

use super::tools::{check, cli};
use super::traffic::{KeyWriter, ListWriters};
use crate::support::client::texts;
use crate::support::groups::nodes::{Nodes, ok, run, start, wait_for};
use crate::support::waiting::Ending;
use crate::support::{BUS_OFFSET, PATIENCE, Product, Server, have, holds_within, newest, wait_until};
use std::process::{Command, Stdio};

const QUICK_SYNC: [&str; 2] = ["--repl-diskless-sync-delay", "0"];

/// Three primaries, 0 to 2, with the replicas 3 to 5.
fn shards() -> Nodes {
    let nodes = Nodes::form(Product::Ours, &[0, 1, 2], &QUICK_SYNC);
    // The limits of a failover are not the subject, and a busy machine may exceed them.
    nodes.set("cluster-manual-failover-timeout", "60000");
    nodes.set("shutdown-timeout", "60");
    nodes
}

/// Repeats an operation, which gets the round's number, under 5,000 writes a second.
fn under_load(mut operation: impl FnMut(&mut Nodes, usize)) {
    if !have("redis-cli") {
        return;
    }
    let mut nodes = shards();
    let load = ListWriters::start(&nodes);
    for round in 0..std::env::var("CLUSTER_ROUNDS").map_or(2, |text| text.parse().expect("CLUSTER_ROUNDS is a number"))
    {
        operation(&mut nodes, round);
        check(Product::Ours, &nodes);
        load.wait_for_more();
    }
    load.finish(&nodes);
}

/// The primary and the replica of each of [`shards`] after so many failovers.
fn pairs(failovers: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..3).map(move |at| if failovers.is_multiple_of(2) { (at, at + 3) } else { (at + 3, at) })
}

fn fail_over(nodes: &Nodes, primary: usize, replica: usize) {
    ok(&nodes[replica], "CLUSTER FAILOVER");
    nodes.wait_for_primary(replica);
    nodes.wait_for_replica(primary, replica);
}

fn reshard_line(nodes: &Nodes, from: usize, to: usize, slots: usize) -> String {
    let (from, to) = (&nodes.ids[from], &nodes.ids[to]);
    format!(
        "--cluster reshard {} --cluster-from {from} --cluster-to {to} --cluster-slots {slots} --cluster-yes",
        nodes.address(2)
    )
}

/// Adds a running node to the cluster that `member` is in, and returns its number.
fn add(nodes: &mut Nodes, server: Server, member: usize) -> usize {
    ok(&nodes[member], &format!("CLUSTER MEET 127.0.0.1 {}", server.port));
    nodes.ids.push(run(&server, "CLUSTER MYID"));
    nodes.all.push(server);
    nodes.settle();
    nodes.all.len() - 1
}

fn remove(nodes: &mut Nodes, gone: usize, member: usize) {
    cli(Product::Ours, &format!("--cluster del-node {} {}", nodes.address(member), nodes.ids[gone]));
    nodes.all[gone].kill();
    nodes.settle();
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn planned_failovers_under_load_lose_no_write() {
    under_load(|nodes, round| pairs(round).for_each(|(primary, replica)| fail_over(nodes, primary, replica)));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_rolling_restart_with_handover_under_load_loses_no_write() {
    under_load(|nodes, round| {
        for (stopped, other) in pairs(round).flat_map(|(primary, replica)| [(replica, primary), (primary, replica)]) {
            nodes[stopped].ok(&["CONFIG", "SET", "shutdown-on-sigterm", "failover save", "shutdown-timeout", "60"]);
            nodes[stopped].signal("TERM");
            assert!(nodes.all[stopped].wait_for_end().success());
            nodes.all[stopped].restart();
            nodes.wait_for_replica(stopped, other);
            nodes.set("cluster-manual-failover-timeout", "60000");
            nodes.settle();
        }
    });
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_reshard_under_load_loses_no_write() {
    under_load(|nodes, round| _ = cli(Product::Ours, &reshard_line(nodes, round % 2, 1 - round % 2, 15)));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_rebalance_under_load_loses_no_write() {
    under_load(|nodes, round| {
        let weight = format!("--cluster-weight {}={}", nodes.ids[0], ["1.005", "1"][round % 2]);
        let printed =
            cli(Product::Ours, &format!("--cluster rebalance {} {weight} --cluster-threshold 0.1", nodes.address(0)));
        assert!(printed.contains("Moving "), "{printed}");
    });
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn emptying_and_removing_a_primary_under_load_loses_no_write() {
    under_load(|nodes, _| {
        let new = add(nodes, start(Product::Ours, &["--cluster-allow-replica-migration", "no"]), 0);
        for (from, to) in [(0, new), (new, 0)] {
            cli(Product::Ours, &reshard_line(nodes, from, to, 10));
            nodes.settle();
        }
        remove(nodes, new, 0);
    });
}

/// The keys of all primaries that match a pattern, sorted.
fn keys(nodes: &Nodes, pattern: &str) -> Vec<String> {
    let primaries = nodes.running().filter(|server| server.info("role") == "master");
    let mut keys: Vec<String> = primaries.flat_map(|server| texts(&server.call(&["KEYS", pattern]))).collect();
    keys.sort();
    keys
}

/// Writes 300 keys with this prefix, and returns them sorted.
fn fill(server: &Server, prefix: &str) -> Vec<String> {
    let keys: Vec<String> = (100..400).map(|n| format!("{prefix}{n}")).collect();
    server.ok(&["MSET"].into_iter().chain(keys.iter().flat_map(|key| [key.as_str(), "v"])).collect::<Vec<_>>());
    keys
}

/// Kills the tool in the middle of slot 0, which moves from node 0 to node 1, and then a node, if any.
fn an_interrupted_reshard_is_fixed(victim: Option<usize>) {
    if !have("redis-cli") {
        return;
    }
    let mut nodes = shards();
    // The tag 06S is in slot 0.
    let written = fill(&nodes[0], "{06S}");
    let line = format!("{} --cluster-pipeline 1", reshard_line(&nodes, 0, 1, 5000));
    let mut tool =
        Command::new("redis-cli").args(line.split(' ')).stdin(Stdio::null()).stdout(Stdio::null()).spawn().unwrap();
    let has_begun = holds_within(PATIENCE, || nodes[1].int(&["DBSIZE"]) > 0);
    tool.kill().unwrap();
    tool.wait_for_end();
    assert!(has_begun);
    // The tool's last request may still be on its way.
    let commands = ["cmd=migrate", "cmd=cluster|getkeysinslot", "cmd=cluster|setslot"];
    let is_connected = |clients: String| commands.iter().any(|command| clients.contains(command));
    wait_until(PATIENCE, || !is_connected(run(&nodes[0], "CLIENT LIST")));
    assert_eq!(keys(&nodes, "*"), written);
    if let Some(victim) = victim {
        let (other, is_primary) = ((victim + 3) % 6, victim < 3);
        // A crash loses what the replica lacks, in a reshard as at any other time.
        nodes[victim.max(other)].wait_for_offset_of(&nodes[victim.min(other)]);
        nodes.all[victim].kill();
        if is_primary {
            ok(&nodes[other], "CLUSTER FAILOVER FORCE");
            nodes.wait_for_primary(other);
        }
        nodes.all[victim].restart();
        nodes.wait_for_replica(victim, other);
        wait_for(&nodes[victim], "CLUSTER INFO", "cluster_state:ok");
    }
    // The search asks each node about each slot, which takes too long to repeat for each victim.
    for options in [""].into_iter().chain(victim.is_none().then_some(" --cluster-search-multiple-owners")) {
        cli(Product::Ours, &format!("--cluster fix {} --cluster-yes{options}", nodes.address(2)));
        check(Product::Ours, &nodes);
        assert_eq!(keys(&nodes, "*"), written);
    }
    let count = cli(Product::Ours, &format!("-c -p {} EXISTS {}", nodes[2].port, written.join(" ")));
    assert_eq!(count.trim_end().lines().last(), Some("300"));
}

macro_rules! interruptions {
    ($($name:ident: $victim:expr,)*) => {
        mod an_interrupted_reshard_is_fixed {
            $(#[test]
            #[ignore = "runs in .ci/nightly"]
            fn $name() {
                super::an_interrupted_reshard_is_fixed($victim);
            })*
        }
    };
}

interruptions! {
    after_the_tool_is_killed: None,
    after_the_source_is_killed: Some(0),
    after_the_target_is_killed: Some(1),
    after_the_replica_of_the_source_is_killed: Some(3),
    after_the_replica_of_the_target_is_killed: Some(4),
}

/// The tool keeps a cursor in an `int`.
#[test]
#[ignore = "runs in .ci/nightly"]
fn the_stock_tool_imports_the_keys_of_each_product() {
    let newest = ["redis-server", "valkey-server"].into_iter().filter_map(newest);
    for other in have("redis-cli").then_some(Product::Redis).into_iter().chain(newest) {
        import_from(other, other);
        import_from(Product::Ours, other);
    }
}

fn import_from(source: Product, other: Product) {
    let (nodes, plain) = (Nodes::form(Product::Ours, &[], &[]), Server::start(source, &[]));
    let (written, writer) = (fill(&plain, "imported:"), KeyWriter::start(&nodes));
    for (option, left) in [("--cluster-copy", 300), ("--cluster-replace", 0)] {
        cli(other, &format!("--cluster import {} --cluster-from 127.0.0.1:{} {option}", nodes.address(0), plain.port));
        assert_eq!((plain.int(&["DBSIZE"]), &keys(&nodes, "imported:*")), (left, &written));
    }
    writer.finish(&nodes);
}

in_each_mix!(
    #[ignore = "runs in .ci/nightly"]
    a_running_cluster_is_replaced_node_by_node
);
fn a_running_cluster_is_replaced_node_by_node(other: Product) {
    if !have("redis-cli") {
        return;
    }
    // Redis 7.0 pings each node in half of this time.
    let options = [QUICK_SYNC, ["--cluster-node-timeout", "3000"]].concat();
    let mut nodes = Nodes::apart(0, other, &[]);
    nodes.all.extend([(); 3].map(|()| start(other, &options)));
    nodes.ids = nodes.running().map(|server| run(server, "CLUSTER MYID")).collect();
    nodes.join(&[], |server| server.port + BUS_OFFSET);
    let writer = KeyWriter::start(&nodes);
    // The last step takes a shard back.
    for (old, product) in [(0, Product::Ours), (1, Product::Ours), (2, Product::Ours), (3, other)] {
        let new = add(&mut nodes, start(product, &options), old);
        ok(&nodes[new], &format!("CLUSTER REPLICATE {}", nodes.ids[old]));
        nodes.wait_for_replica(new, old);
        fail_over(&nodes, old, new);
        writer.wait_for_more();
        remove(&mut nodes, old, new);
    }
    writer.finish(&nodes);
}
