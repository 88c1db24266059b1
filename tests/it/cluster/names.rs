//! Host names in `cluster-announce-ip`.

use crate::support::groups::nodes::{KEYS, Nodes, expect, node, ok, reshard, run, start, view, wait_for};
use crate::support::system::System;
use crate::support::{Folder, Product};
use std::fs;

const NAMED: [&str; 2] = ["--cluster-announce-ip", "localhost"];

fn wait_for_names(nodes: &Nodes) {
    for (id, named) in nodes.ids.iter().zip(&nodes.all) {
        for server in nodes.running() {
            wait_for(server, "CLUSTER NODES", &format!("{id} localhost:{}@", named.port));
        }
    }
}

in_each_mix!(nodes_that_announce_names_redirect_replicate_reshard_and_swap_their_files);
fn nodes_that_announce_names_redirect_replicate_reshard_and_swap_their_files(other: Product) {
    let mut nodes = Nodes::form(other, &[0], &NAMED);
    wait_for_names(&nodes);
    for asked in [0, 1] {
        assert_eq!(run(&nodes[asked], "GET a"), format!("MOVED 15495 localhost:{}", nodes[2].port));
        assert!(run(&nodes[asked], "CLUSTER SLOTS").contains(&format!("[localhost {} ", nodes[2].port)));
    }
    ok(&nodes[0], &format!("SET {} 1", KEYS[0]));
    expect(&reshard(&nodes, 2, 1, 2), true, "");
    nodes.settle();
    assert_eq!(view(&nodes[0], &nodes.ids[1])[8..], ["5461-10924"]);
    for product in [Product::Ours, other] {
        ok(&nodes[3], "CLUSTER SAVECONFIG");
        nodes.all[3].kill();
        _ = fs::remove_file(nodes[3].folder.file("dump.rdb"));
        nodes.all[3].product = product;
        nodes.all[3].restart();
        nodes.wait_for_replica(3, 0);
        assert_eq!((nodes[3].info("master_host").as_str(), nodes[3].int(&["DBSIZE"])), ("localhost", 1));
    }
    ok(&nodes[3], "CLUSTER FAILOVER");
    nodes.wait_for_replica(0, 3);
}

#[test]
fn a_name_is_resolved_again_until_it_leads_to_its_node() {
    let (system, hosts) = (System::new(), Folder::new());
    let point = |address: &str| fs::write(hosts.file("a.group.test"), address).unwrap();
    let mut nodes = ["a.group.test", "127.0.0.1"]
        .map(|host| node(Product::Ours, &["--cluster-announce-ip", host, "--cluster-node-timeout", "1000"]));
    point("127.0.0.1");
    for server in &mut nodes {
        server.env = system.with("HOSTS", hosts.path().to_str().unwrap());
        server.restart();
    }
    ok(&nodes[0], "CLUSTER ADDSLOTSRANGE 0 16383");
    ok(&nodes[0], &format!("CLUSTER MEET 127.0.0.1 {}", nodes[1].port));
    wait_for(&nodes[1], "GET a", "MOVED 15495 a.group.test:");
    ok(&nodes[1], "CLUSTER SAVECONFIG");
    nodes[1].kill();
    // Nobody listens there.
    point("127.0.0.3");
    nodes[1].restart();
    wait_for(&nodes[1], "CLUSTER LINKS", "direction from");
    assert!(!run(&nodes[1], "CLUSTER LINKS").contains("direction to"));
    point("127.0.0.1");
    wait_for(&nodes[1], "CLUSTER LINKS", "direction to");
}

#[test]
fn a_name_that_the_bus_would_cut_is_refused() {
    let reply = run(&start(Product::Ours, &[]), &format!("CONFIG SET cluster-announce-ip {}", "n".repeat(46)));
    assert!(reply.contains("more than 45 characters belongs in cluster-announce-hostname"), "{reply}");
}
