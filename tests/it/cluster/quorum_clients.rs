//! What the clients of a cluster of commit quorums are told while a node loads or hands over.

use super::blocked::{WAITS, block};
use super::quorum::one_shard;
use crate::support::groups::nodes::{Nodes, expect, flat, ok, run, start, wait_for};
use crate::support::groups::voting_shards::OPTIONS;
use crate::support::{BUS_OFFSET, Client, PATIENCE, Product, newest, wait_until};

/// Node `successor` takes over from node 0 under each kind of blocked client.
fn fail_over_under_blocked_clients(nodes: &Nodes, successor: usize, mode: &str) {
    for key in ["b", "{b}stays"] {
        wait_for(&nodes[0], &format!("XGROUP CREATE {key} g $ MKSTREAM"), "OK");
    }
    let clients = WAITS.map(|(line, _)| block(&nodes[0], nodes[0].client(), line));

    ok(&nodes[successor], &format!("CLUSTER FAILOVER{mode}"));
    for (mut client, (line, _)) in clients.into_iter().zip(WAITS) {
        assert_eq!(flat(&client.reply()), format!("MOVED 3300 {}", nodes.address(successor)), "{line}");
    }
}

#[test]
fn a_planned_failover_redirects_blocked_and_busy_clients() {
    let nodes = one_shard(&[]);
    wait_for(&nodes[0], "SET {b}count 0", "OK");
    let mut client = nodes[0].client();
    let writer = std::thread::spawn(move || {
        let mut count = 0;
        loop {
            let reply = flat(&client.call(&["INCR", "{b}count"]));
            if reply != (count + 1).to_string() {
                return (count, reply);
            }
            count += 1;
        }
    });

    fail_over_under_blocked_clients(&nodes, 1, "");
    let (count, reply) = writer.join().unwrap();
    assert_eq!(reply, format!("MOVED 3300 {}", nodes.address(1)));
    assert_eq!(run(&nodes[1], "GET {b}count"), count.to_string());
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_forced_failover_redirects_blocked_clients() {
    fail_over_under_blocked_clients(&one_shard(&[]), 1, " FORCE");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn valkey_redirects_blocked_clients_alike() {
    let Some(valkey) = newest("valkey-server") else { return };
    let mut nodes = Nodes::apart(0, valkey, &[]);
    for _ in 0..4 {
        let server = start(valkey, &[]);
        nodes.ids.push(run(&server, "CLUSTER MYID"));
        nodes.all.push(server);
    }
    nodes.join(&[0], |server| server.port + BUS_OFFSET);
    fail_over_under_blocked_clients(&nodes, 3, "");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_blocked_client_is_not_kept_when_no_successor_comes() {
    let mut nodes = one_shard(&[]);
    let mut client = block(&nodes[0], nodes[0].client(), "BLPOP b 0");
    ok(&nodes[0], "CONFIG SET quorum-failover-after 1000");
    nodes.all[1].kill();
    nodes.all[2].kill();
    assert!(flat(&client.reply()).starts_with("CLUSTERDOWN"));
}

const SHARING: [&str; 9] =
    ["--replicate-acl", "yes", "--replicate-acl-local", "rescue", "--user", "rescue", "on", ">own", "+@all"];

#[test]
fn a_loading_node_asks_a_shared_user_to_wait() {
    let mut node = start(Product::Ours, &SHARING);
    ok(&node, "CLUSTER ADDSLOTSRANGE 0 16383");
    wait_for(&node, "SET k v", "OK");
    ok(&node, "ACL SETUSER app on >secret +@all");
    node.shutdown(&["SAVE"]);

    let options = node.options.clone();
    let options: Vec<&str> = options.iter().map(String::as_str).collect();
    node.spawn_with(&[&options[..], &["--key-load-delay", "600000000", "--requirepass", "other"]].concat());
    wait_until(PATIENCE, || Client::tcp(node.port).is_ok());
    for (line, code) in [
        ("AUTH app secret", "LOADING"),
        ("HELLO 3 AUTH app secret", "LOADING"),
        ("AUTH secret", "LOADING"),
        ("AUTH rescue wrong", "WRONGPASS"),
        ("AUTH rescue own", "OK"),
    ] {
        assert!(run(&node, line).starts_with(code), "{line}");
    }

    let doctor = format!("doctor 127.0.0.1:{} --user app --pass secret", node.port);
    assert!(!expect(&doctor, false, "has not loaded its users yet").contains("refuses the user"));

    node.kill();
    node.restart_with(&options);
    assert!(run(&node, "AUTH app wrong").starts_with("WRONGPASS"));
    ok(&node, "AUTH app secret");
}

#[test]
fn a_node_with_an_empty_disk_asks_an_unknown_user_to_wait() {
    let node = start(Product::Ours, &[&OPTIONS[..], &SHARING].concat());
    assert!(run(&node, "AUTH app secret").starts_with("LOADING"));
    assert_eq!(node.number("acl_access_denied_auth"), 0, "the password may be right");

    assert!(run(&node, "AUTH rescue wrong").starts_with("WRONGPASS"));
    assert_eq!(node.number("acl_access_denied_auth"), 1);
}
