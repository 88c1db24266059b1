//! `nodes.conf` on the disk, and the options that a node needs to start.

use crate::support::groups::nodes::{Nodes, node, ok, run, start, view, wait_for};
use crate::support::{Product, Server};
use std::fs;

/// Starts a server that must refuse to, and returns its log.
#[track_caller]
pub fn refusal(server: &mut Server) -> String {
    let _ = fs::remove_file(server.folder.file("log"));
    assert!(!server.launch(), "it has started");
    assert_eq!(server.wait_for_end().code(), Some(1));
    server.log()
}

#[test]
fn a_damaged_file_stops_the_start_and_never_yields_a_new_id() {
    let mut server = start(Product::Ours, &[]);
    let (id, path) = (run(&server, "CLUSTER MYID"), server.folder.file("nodes.conf"));
    ok(&server, "CLUSTER ADDSLOTSRANGE 0 16383");
    ok(&server, "SAVE");
    server.kill();
    let whole = fs::read_to_string(&path).unwrap();
    for (damaged, cause) in [
        ("", "it is empty, but there is data in"),
        (&whole[..60], "line 1, field 'line': it has no line break, so the file was cut"),
        (whole.split("vars").next().unwrap(), "line 1, field 'vars'"),
        (&whole.replace("myself,", ""), "no line has the flag 'myself'"),
    ] {
        fs::write(&path, damaged).unwrap();
        let log = refusal(&mut server);
        assert!(log.contains(cause) && log.contains("Restore or correct the file"), "{log}");
        assert_eq!(fs::read_to_string(&path).unwrap(), damaged);
    }
    fs::write(&path, whole).unwrap();
    server.restart();
    assert_eq!(view(&server, &id)[8..], ["0-16383"]);
}

#[test]
fn an_empty_file_without_data_is_a_new_node_and_no_second_node_shares_it() {
    let mut first = node(Product::Ours, &[]);
    let path = first.folder.file("nodes.conf");
    fs::write(&path, "").unwrap();
    first.restart();
    ok(&first, "CLUSTER SAVECONFIG");
    assert!(fs::read_to_string(&path).unwrap().starts_with(&run(&first, "CLUSTER MYID")));
    let log = refusal(&mut node(Product::Ours, &["--cluster-config-file", &path]));
    assert!(log.contains("is already used by a different cluster node"), "{log}");
}

#[test]
fn a_restarted_node_knows_the_addresses_for_clients_before_it_hears_of_them() {
    let mut nodes = Nodes::form(Product::Ours, &[], &[]);
    ok(&nodes[2], "CONFIG SET cluster-announce-client-ipv4 192.0.2.2 cluster-announce-client-port 4321");
    wait_for(&nodes[0], "CLUSTER NODES", " 192.0.2.2:4321@");
    ok(&nodes[0], "CLUSTER SAVECONFIG");
    nodes.all.iter_mut().for_each(Server::kill);
    nodes.all[0].restart();
    assert!(view(&nodes[0], &nodes.ids[2])[1].starts_with("192.0.2.2:4321@"));
}

#[test]
fn a_save_that_fails_is_reported_and_the_node_goes_on() {
    let server = start(Product::Ours, &[]);
    ok(&server, "CLUSTER SAVECONFIG");
    ok(&server, "DEBUG FAIL-THREAD rk-nodes start");
    assert!(run(&server, "CLUSTER SAVECONFIG").starts_with("ERR "));
    assert_eq!(server.number("cluster_config_failed_saves"), 1);
    wait_for(&server, "CLUSTER SAVECONFIG", "OK");
}

#[test]
fn a_bus_port_that_cannot_be_had_stops_the_start() {
    let mut server = node(Product::Ours, &[]);
    let bus_port = server.port + crate::support::BUS_OFFSET;
    let _taken = std::net::TcpListener::bind(("127.0.0.1", bus_port)).unwrap();
    assert!(refusal(&mut server).contains(&format!("Failed listening on port {bus_port} (cluster)")));
    assert!(refusal(&mut node(Product::Ours, &["--port", "55536"])).contains("or set `cluster-port`"));
}

in_each_mix!(
    #[ignore = "nightly"]
    a_replica_restarts_as_another_product_with_the_same_files
);
fn a_replica_restarts_as_another_product_with_the_same_files(other: Product) {
    let mut nodes = Nodes::form(Product::Ours, &[0], &["--cluster-announce-hostname", "node.example"]);
    ok(&nodes[0], "SET b 1");
    // The other product has to skip the variable in which the file keeps this.
    ok(&nodes[3], "CONFIG SET cluster-announce-client-ipv4 127.0.0.1");
    let config = nodes[3].folder.file("redis.conf");
    fs::write(&config, "cluster-enabled yes\nbind 127.0.0.1\nsave ''\n").unwrap();
    for product in [other, Product::Ours] {
        nodes.all[3].shutdown(&[]);
        let _ = fs::remove_file(nodes[3].folder.file("dump.rdb"));
        nodes.all[3].product = product;
        nodes.all[3].restart_with(&[&config]);
        assert_eq!(run(&nodes[3], "CLUSTER MYID"), nodes.ids[3]);
        nodes.wait_for_replica(3, 0);
        assert_eq!(run(&nodes[3], "KEYS *"), "[b]");
        nodes.settle();
    }
    ok(&nodes[3], "CONFIG REWRITE");
    assert!(!fs::read_to_string(&config).unwrap().contains("replicaof"));
}
