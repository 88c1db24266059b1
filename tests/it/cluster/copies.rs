//! Copies of the data directories of a running cluster, and nodes of another group.

use super::file::refusal;
use super::traffic::{KeyWriter, PASSWORD};
use crate::support::groups::nodes::{Nodes, node, ok, run, start, view, wait_for};
use crate::support::{BUS_OFFSET, PATIENCE, Product, Server, free_node_port, peer_products, wait_until};
use std::fs;

/// A node on other ports with the files of the original. It is not started.
fn copy_of(original: &Server, product: Product, options: &[&str]) -> Server {
    let copy = node(product, options);
    ok(original, "CLUSTER SAVECONFIG");
    wait_for(original, "SAVE", "OK");
    for name in ["nodes.conf", "dump.rdb"] {
        fs::copy(original.folder.file(name), copy.folder.file(name)).unwrap();
    }
    copy
}

#[track_caller]
fn assert_no_address_has_changed(nodes: &Nodes) {
    for server in nodes.running() {
        assert!(!server.log().contains("Address updated"), "{}", server.log());
    }
}

in_each_mix!(copies_of_a_running_cluster_do_not_start);
fn copies_of_a_running_cluster_do_not_start(other: Product) {
    let options = ["--requirepass", PASSWORD, "--masterauth", PASSWORD];
    let nodes = Nodes::form(other, &[0], &options);
    let writer = KeyWriter::start(&nodes);
    for (at, original) in nodes.all.iter().enumerate() {
        let log = refusal(&mut copy_of(original, Product::Ours, &options));
        assert!(
            log.contains(&format!("is a copy: the server at {} runs with the same node id", nodes.address(at))),
            "{log}"
        );
    }
    writer.finish(&nodes);
}

#[test]
fn copies_that_cannot_ask_their_originals_are_refused_on_the_bus_and_stop() {
    // Without `masterauth` a copy cannot log in.
    let nodes = Nodes::form(Product::Ours, &[], &["--requirepass", PASSWORD]);
    let writer = KeyWriter::start(&nodes);
    let mut copies: Vec<_> = nodes.running().map(|original| copy_of(original, Product::Ours, &[])).collect();
    for copy in &mut copies {
        copy.launch();
    }
    for copy in &mut copies {
        assert_eq!(copy.wait_for_end().code(), Some(1));
        copy.expect_log("knows another running process with this node's id");
    }
    writer.finish(&nodes);
    assert_no_address_has_changed(&nodes);
}

#[test]
#[ignore = "nightly"]
fn a_copy_that_another_product_runs_is_refused_even_after_its_original_has_crashed() {
    for product in peer_products() {
        let mut nodes = Nodes::form(Product::Ours, &[], &[]);
        let mut copy = copy_of(&nodes[1], product, &["--cluster-node-timeout", "1000"]);
        copy.restart();
        for at in [0, 2] {
            nodes[at].expect_log("a second node has the id");
        }
        nodes.all[1].kill();
        nodes.set("cluster-node-timeout", "2000");
        wait_for(&nodes[0], "CLUSTER INFO", "cluster_nodes_fail:1");
        let refused = nodes[0].number("cluster_bus_refused_packets");
        wait_until(PATIENCE, || nodes[0].number("cluster_bus_refused_packets") > refused);
        assert_no_address_has_changed(&nodes);
    }
}

#[test]
fn a_node_that_has_stopped_starts_at_another_address() {
    let mut nodes = Nodes::form(Product::Ours, &[], &[]);
    nodes.all[1].shutdown(&[]);
    nodes.all[1].port = free_node_port();
    nodes.all[1].restart();
    wait_for(&nodes[0], "GET c", &format!("MOVED 7365 {}", nodes.address(1)));
}

/// The steps are those of "Start a copy" in docs/reference/cluster.md.
#[test]
fn copies_with_replaced_addresses_are_a_cluster_of_their_own() {
    let nodes = Nodes::form(Product::Ours, &[0], &["--group-name", "shop"]);
    ok(&nodes[0], "SET b original");
    let mut drill = Nodes::apart(0, Product::Ours, &[]);
    drill.ids.clone_from(&nodes.ids);
    drill.all.extend(nodes.running().map(|original| copy_of(original, Product::Ours, &["--group-name", "drill"])));
    let address = |server: &Server| format!("127.0.0.1:{}@{}", server.port, server.port + BUS_OFFSET);
    for copy in &drill.all {
        let mut text = fs::read_to_string(copy.folder.file("nodes.conf")).unwrap();
        for (old, new) in nodes.all.iter().zip(&drill.all) {
            text = text.replace(&address(old), &address(new));
        }
        fs::write(copy.folder.file("nodes.conf"), text).unwrap();
    }
    for copy in &mut drill.all {
        copy.restart();
    }
    // The replica's copy is the later one, so it may take over.
    wait_until(PATIENCE, || [0, 3].iter().any(|at| run(&drill[*at], "GETSET b drill") == "original"));
    assert_eq!(run(&nodes[0], "GET b"), "original");
    assert_no_address_has_changed(&nodes);
}

#[test]
fn nodes_with_different_group_names_do_not_meet() {
    let [shop, mail] = ["shop", "mail"].map(|name| start(Product::Ours, &["--group-name", name]));
    ok(&shop, &format!("CLUSTER MEET 127.0.0.1 {}", mail.port));
    for server in [&shop, &mail] {
        server.expect_log("has another group-name");
        assert!(run(server, "CLUSTER INFO").contains("cluster_known_nodes:1\r"));
    }
    for product in peer_products().into_iter().chain([Product::Ours]) {
        let unnamed = start(product, &[]);
        ok(&shop, &format!("CLUSTER MEET 127.0.0.1 {}", unnamed.port));
        wait_until(PATIENCE, || !view(&shop, &run(&unnamed, "CLUSTER MYID")).is_empty());
        wait_for(&unnamed, "CLUSTER NODES", &run(&shop, "CLUSTER MYID"));
    }
}
