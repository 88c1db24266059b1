//! What clients of a cluster see: redirections, reads from replicas, Pub/Sub, a slot that moves, and announced addresses.

use crate::support::groups::nodes;
use crate::support::groups::nodes::{Nodes, flat, ok, run, start, wait_for};
use crate::support::waiting::connection;
use crate::support::{Client, Product, free_port};
use std::io::{Read, Write};

fn say(client: &mut Client, line: &str) -> String {
    flat(&client.call(&line.split(' ').collect::<Vec<_>>()))
}

in_each_mix!(clients_are_sent_to_the_node_that_serves_their_keys);
fn clients_are_sent_to_the_node_that_serves_their_keys(other: Product) {
    let nodes = Nodes::form(other, &[0], &["--cluster-allow-replica-migration", "no"]);
    redirections(&nodes);
    reads_from_a_replica(&nodes);
    messages(&nodes);
    a_slot_moves(&nodes);
    announced_addresses(&nodes);
}

fn redirections(nodes: &Nodes) {
    let moved = format!("MOVED 7365 {}", nodes.address(1));
    for at in [0, 2, 3] {
        for line in ["GET c", "MSET {c}1 x {c}2 y", "BLPOP c 0", "EVAL return(1) 1 c", "SSUBSCRIBE c"] {
            assert_eq!(run(&nodes[at], line), moved, "{line}");
        }
        assert_eq!(run(&nodes[at], "MGET a b"), "CROSSSLOT Keys in request don't hash to the same slot");
    }
    ok(&nodes[0], "MSET {user1000}.a 1 {user1000}.b 2");
    let mut client = nodes[0].client();
    let replies = ["MULTI", "SET c 1", "EXEC"].map(|line| say(&mut client, line));
    assert_eq!(replies, ["OK", &moved, "EXECABORT Transaction discarded because of previous errors."]);
    assert_eq!(run(&nodes[0], "REPLICAOF NO ONE"), "ERR REPLICAOF not allowed in cluster mode.");
}

fn reads_from_a_replica(nodes: &Nodes) {
    ok(&nodes[0], "SET b 1");
    nodes[3].wait_for_offset_of(&nodes[0]);
    let (mut client, moved) = (nodes[3].client(), format!("MOVED 3300 {}", nodes.address(0)));
    let replies = ["GET b", "READONLY", "GET b", "SET b 2", "READWRITE", "GET b"].map(|line| say(&mut client, line));
    assert_eq!(replies, [&moved, "OK", "1", &moved, "OK", &moved]);
}

fn messages(nodes: &Nodes) {
    let mut listeners: Vec<Client> = nodes.running().map(|server| server.client()).collect();
    listeners.iter_mut().for_each(|listener| assert_eq!(say(listener, "SUBSCRIBE news"), "[subscribe news 1]"));
    // Each message arrives once: a second copy would be read in the next turn.
    for (at, server) in nodes.running().enumerate() {
        assert_eq!(run(server, &format!("PUBLISH news {at}")), "1");
        listeners.iter_mut().for_each(|listener| assert_eq!(flat(&listener.reply()), format!("[message news {at}]")));
    }
    let mut listener = nodes[3].client();
    assert_eq!(say(&mut listener, "SSUBSCRIBE b"), "[ssubscribe b 1]");
    assert_eq!(run(&nodes[0], "SPUBLISH b hello"), "0");
    assert_eq!(flat(&listener.reply()), "[smessage b hello]");
}

fn a_slot_moves(nodes: &Nodes) {
    let (source, target, mut asker) = (&nodes[0], &nodes[1], nodes[1].client());
    let (mut listener, mut blocked) = (source.client(), source.client());
    assert_eq!(say(&mut listener, "SSUBSCRIBE b"), "[ssubscribe b 1]");
    blocked.send(&["BLPOP", "{b}list", "0"]);
    wait_for(source, "INFO clients", "blocked_clients:1");
    ok(target, &format!("CLUSTER SETSLOT 3300 IMPORTING {}", nodes.ids[0]));
    ok(source, &format!("CLUSTER SETSLOT 3300 MIGRATING {}", nodes.ids[1]));
    assert_eq!(run(source, "MGET b {b}other"), "TRYAGAIN Multiple keys request during rehashing of slot");
    ok(source, &format!("MIGRATE 127.0.0.1 {} b 0 20000", target.port));
    assert_eq!(run(source, "GET b"), format!("ASK 3300 {}", nodes.address(1)));
    let replies = ["ASKING", "GET b", "GET b"].map(|line| say(&mut asker, line));
    assert_eq!(replies, ["OK", "1", &format!("MOVED 3300 {}", nodes.address(0))]);
    [target, source].iter().for_each(|server| ok(server, &format!("CLUSTER SETSLOT 3300 NODE {}", nodes.ids[1])));
    assert_eq!(flat(&listener.reply()), "[sunsubscribe b 0]");
    assert_eq!(flat(&blocked.reply()), format!("MOVED 3300 {}", nodes.address(1)));
    wait_for(&nodes[2], "GET b", &format!("MOVED 3300 {}", nodes.address(1)));
    wait_for(&nodes[2], "CLUSTER SLOTS", &format!("[3300 3300 [127.0.0.1 {} ", target.port));
    nodes.settle();
}

fn announced_addresses(nodes: &Nodes) {
    // Node 2 is ours and has no replica, so nobody connects to the port that it announces.
    ok(&nodes[2], "CONFIG SET cluster-announce-hostname two.example cluster-announce-port 1234");
    for at in [0, 1] {
        wait_for(&nodes[at], "GET a", "MOVED 15495 127.0.0.1:1234");
        wait_for(&nodes[at], "CLUSTER SLOTS", &format!("[127.0.0.1 1234 {} [hostname two.example]]", nodes.ids[2]));
        ok(&nodes[at], "CONFIG SET cluster-preferred-endpoint-type hostname");
        assert_eq!(run(&nodes[at], "GET a"), "MOVED 15495 two.example:1234");
        assert!(run(&nodes[at], "CLUSTER SHARDS").contains("endpoint two.example"));
        ok(&nodes[at], "CONFIG SET cluster-preferred-endpoint-type unknown-endpoint");
        assert_eq!(run(&nodes[at], "GET a"), "MOVED 15495 :1234");
    }
    ok(&nodes[2], "CONFIG SET cluster-announce-client-ipv4 192.0.2.2 cluster-announce-client-port 4321");
    ok(&nodes[0], "CONFIG SET cluster-preferred-endpoint-type ip");
    wait_for(&nodes[0], "GET a", "MOVED 15495 192.0.2.2:4321");
    ok(&nodes[1], "CONFIG SET cluster-announce-hostname one.example");
    wait_for(&nodes[0], "CLUSTER NODES", ",one.example master ");
}

#[test]
fn one_node_changes_its_slots_in_a_transaction_and_reports_its_state() {
    let admin_port = free_port();
    let node = start(Product::Ours, &["--admin-port", &admin_port.to_string()]);
    let get = |path: &str| {
        let (mut socket, mut answer) = (connection(admin_port), String::new());
        socket.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).unwrap();
        socket.read_to_string(&mut answer).unwrap();
        answer
    };
    assert_eq!((node.info("redis_mode"), node.info("cluster_enabled")), ("cluster".into(), "1".into()));
    assert!(std::fs::read_to_string(format!("/proc/{}/cmdline", node.pid())).unwrap().contains("[cluster]"));
    assert_eq!(run(&node, "SET b 1"), "CLUSTERDOWN Hash slot not served");
    assert!(get("/readyz").contains(" 200 "));
    let mut client = node.client();
    let lines =
        ["MULTI", "CLUSTER ADDSLOTS 1 2", "CLUSTER DELSLOTS 1", "CLUSTER DELSLOTS 1", "CLUSTER BUMPEPOCH", "EXEC"];
    assert_eq!(lines.map(|line| say(&mut client, line))[5], "[OK OK ERR Slot 1 is already unassigned BUMPED 1]");
    assert!(get("/readyz").ends_with("not ready: the cluster is down\n"));
    assert!(run(&node, "CLUSTER SLOTS").starts_with("[[2 2 ["));
    ok(&node, "CLUSTER ADDSLOTSRANGE 0 1 3 16383");
    assert!(run(&node, "CLUSTER SLOTS").starts_with("[[0 16383 ["));
    wait_for(&node, "SET b 1", "OK");
    assert!(get("/readyz").contains(" 200 "));
    assert!(get("/metrics").contains("\nredis_cluster_slots_ok 16384\n"));
    // The kept reply of one protocol must not reach a client of the other.
    client.call(&["HELLO", "3"]);
    client.send(&["CLUSTER", "SLOTS"]);
    assert!(client.reply_bytes().ends_with(b"%0\r\n"));
}

#[test]
fn a_node_has_the_series_that_the_alerts_for_clusters_use() {
    let port = crate::support::free_port();
    let _node = nodes::start(Product::Ours, &["--admin-port", &port.to_string()]);
    let metrics = crate::support::monitoring::get(port, "/metrics").1;
    let rules = crate::support::session::document("deploy/prometheus/rules.yml");
    let words = rules.split(|c: char| !c.is_alphanumeric() && c != '_');
    let series: Vec<&str> = words.filter(|word| word.contains("_cluster_")).collect();
    assert!(series.len() >= 7 && series.iter().all(|name| metrics.contains(&format!("\n{name} "))), "{series:?}");
}
