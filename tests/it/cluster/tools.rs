//! The stock `redis-cli` and `valkey-cli` create, check, grow and shrink a cluster.

use super::traffic::{KeyWriter, PASSWORD};
use crate::support::certificates::Certificates;
use crate::support::groups::nodes::{Nodes, flat, ok, run, view, wait_for};
use crate::support::session::{document, replay, with_own_ports};
use crate::support::shell::Shell;
use crate::support::{BUS_OFFSET, Client, PATIENCE, Product, Server, free_node_port, have, newest_peers, wait_until};
use std::process::{Command, Stdio};

/// Runs the tool that comes with a product, or Redis 7.0's for ours. It must succeed.
#[track_caller]
pub fn cli(product: Product, line: &str) -> String {
    let mut command = match product {
        Product::Ours | Product::Redis => Command::new("redis-cli"),
        Product::Newest(name) => Command::new(newest_peers().join(name.replace("server", "cli"))),
    };
    let output = command.args(line.split(' ')).stdin(Stdio::null()).output().unwrap();
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{line}\n{printed}");
    printed
}

#[track_caller]
pub fn check(other: Product, nodes: &Nodes) {
    nodes.settle();
    let printed = cli(other, &format!("--cluster check {}", nodes.address(0)));
    assert!(printed.contains("[OK] All nodes agree about slots configuration."), "{printed}");
    assert!(printed.contains("[OK] All 16384 slots covered."), "{printed}");
}

/// The parts of a reply that must be equal on all nodes, in any order.
fn sorted(server: &Server, line: &str) -> Vec<String> {
    let resp::Value::Array(parts) = server.call(&line.split(' ').collect::<Vec<_>>()) else { panic!("{line}") };
    let mut parts: Vec<String> = parts.iter().map(flat).collect();
    parts.sort();
    parts
}

#[test]
#[ignore = "nightly"]
fn a_cluster_is_set_up_grown_shrunk_and_recovered_as_documented() {
    if have("redis-cli") {
        replay(&Shell::start(), &with_own_ports(&document("docs/cluster.md")));
    }
}

in_each_mix!(
    #[ignore = "nightly"]
    the_stock_tool_creates_and_checks_a_cluster
);
fn the_stock_tool_creates_and_checks_a_cluster(other: Product) {
    if !have("redis-cli") {
        return;
    }
    let nodes = Nodes::apart(6, other, &["--appendonly", "yes"]);
    let addresses: Vec<String> = (0..6).map(|at| nodes.address(at)).collect();
    let printed = cli(other, &format!("--cluster create {} --cluster-replicas 1 --cluster-yes", addresses.join(" ")));
    assert!(printed.contains("[OK] All 16384 slots covered."), "{printed}");
    for replica in 3..6 {
        let primary = view(&nodes[replica], &nodes.ids[replica]).remove(3);
        nodes.wait_for_replica(replica, nodes.ids.iter().position(|id| *id == primary).unwrap());
    }
    check(other, &nodes);
    let agree = || nodes.running().all(|server| sorted(server, "CLUSTER SLOTS") == sorted(&nodes[1], "CLUSTER SLOTS"));
    wait_until(PATIENCE, agree);
    for server in nodes.running() {
        let info = run(server, "CLUSTER INFO");
        for line in ["cluster_slots_ok:16384", "cluster_known_nodes:6", "cluster_size:3"] {
            assert!(info.lines().any(|own| own == line), "{info}");
        }
        assert_eq!(sorted(server, "CLUSTER SHARDS").len(), 3);
        // An accepted link is listed from the first ping that comes after its sender is known.
        wait_until(2 * PATIENCE, || sorted(server, "CLUSTER LINKS").len() == 10);
    }
    for (key, slot, owner) in [("a", 15495, 2), ("c", 7365, 1)] {
        assert_eq!(cli(other, &format!("-c -p {} SET {key} v", nodes[0].port)).trim_end().lines().last(), Some("OK"));
        assert_eq!(run(&nodes[owner], &format!("CLUSTER GETKEYSINSLOT {slot} 5")), format!("[{key}]"));
    }
    let printed = cli(other, &format!("--cluster info {}", nodes.address(0)));
    assert!(printed.contains("[OK] 2 keys in 3 "), "{printed}");
}

in_each_mix!(
    #[ignore = "nightly"]
    the_stock_tool_grows_and_shrinks_a_cluster_under_a_writer
);
fn the_stock_tool_grows_and_shrinks_a_cluster_under_a_writer(other: Product) {
    if !have("redis-cli") {
        return;
    }
    let mut nodes = Nodes::form(other, &[], &["--cluster-allow-replica-migration", "no"]);
    let (writer, first) = (KeyWriter::start(&nodes), nodes.address(0));
    let primary = nodes.add(&[]);
    cli(other, &format!("--cluster add-node {} {first}", nodes.address(primary)));
    nodes.settle();
    let (replica, id) = (nodes.add(&[]), nodes.ids[primary].clone());
    cli(
        other,
        &format!("--cluster add-node {} {first} --cluster-slave --cluster-master-id {id}", nodes.address(replica)),
    );
    nodes.wait_for_replica(replica, primary);
    nodes.settle();
    cli(
        other,
        &format!("--cluster reshard {first} --cluster-from all --cluster-to {id} --cluster-slots 60 --cluster-yes"),
    );
    check(other, &nodes);
    wait_until(PATIENCE, || nodes[primary].int(&["DBSIZE"]) > 0);
    cli(other, &format!("--cluster rebalance {first} --cluster-weight {id}=0"));
    check(other, &nodes);
    for gone in [replica, primary] {
        cli(other, &format!("--cluster del-node {first} {}", nodes.ids[gone]));
        wait_for(&nodes[gone], "CLUSTER INFO", "cluster_known_nodes:1\r");
        assert_eq!(run(&nodes[gone], "DBSIZE"), "0");
        nodes.all[gone].kill();
    }
    check(other, &nodes);
    writer.finish(&nodes);
}

in_each_mix!(
    #[ignore = "nightly"]
    slots_move_and_a_replica_takes_over_with_tls_and_a_password
);
fn slots_move_and_a_replica_takes_over_with_tls_and_a_password(other: Product) {
    if !have("redis-cli") {
        return;
    }
    let (certificates, login) = (Certificates::new(), ["--requirepass", PASSWORD, "--masterauth", PASSWORD]);
    let (mut nodes, mut tls_ports) = (Nodes::apart(0, other, &login), Vec::new());
    for _ in 0..4 {
        let ((mut options, _), port) = (certificates.options(), free_node_port());
        options[1] = port.to_string();
        nodes.add(&options.iter().map(String::as_str).chain(["--tls-cluster", "yes"]).collect::<Vec<_>>());
        tls_ports.push(port);
    }
    let tls_port = |server: &Server| tls_ports[nodes.all.iter().position(|own| own.port == server.port).unwrap()];
    nodes.join(&[0], |server| tls_port(server) + BUS_OFFSET);
    let mut secure = Client::secure(tls_ports[0], &certificates.client("all")).unwrap();
    secure.ok(&["AUTH", PASSWORD]);
    assert_eq!(secure.text(&["GET", "c"]), format!("MOVED 7365 127.0.0.1:{}", tls_ports[1]));
    assert_eq!(run(&nodes[0], "GET c"), format!("MOVED 7365 {}", nodes.address(1)));
    let (writer, words) = (KeyWriter::start(&nodes), certificates.words().join(" "));
    let (from, to) = (&nodes.ids[0], &nodes.ids[1]);
    let slots = format!("--cluster-from {from} --cluster-to {to} --cluster-slots 40 --cluster-yes");
    cli(other, &format!("{words} -a {PASSWORD} --cluster reshard 127.0.0.1:{} {slots}", tls_ports[0]));
    nodes.settle();
    ok(&nodes[3], "CLUSTER FAILOVER");
    nodes.wait_for_primary(3);
    nodes.wait_for_replica(0, 3);
    writer.finish(&nodes);
}
