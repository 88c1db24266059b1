//! Users, options and functions that all shards share. `crates/shared` simulates the faults of the network.

use super::quorum::fail_over;
use super::tools::cli;
use crate::support::certificates::Certificates;
use crate::support::groups::nodes::{KEYS, Nodes, expect, flat, ok, run, view, wait_for};
use crate::support::groups::voting_shards::{members, shards, wait_for_voters};
use crate::support::load::{Load, Pace};
use crate::support::{BUS_OFFSET, Client, PATIENCE, Product, Server, have, wait_until};
use std::sync::{Arc, RwLock};
use std::thread;

pub(super) const ON: [&str; 6] =
    ["--replicate-acl", "yes", "--replicate-config", "yes", "--replicate-functions", "yes"];
/// The entries with which a primary ends each record for `SHARED MERGE`.
pub const SEAL: &str = "sharing 0 5 0\nnotes\nsharing 0 8 0\nproposes\n";

pub(super) fn cluster(primaries: &[usize], more: &[&str]) -> Nodes {
    Nodes::form(Product::Ours, primaries, &[&ON, more].concat())
}

pub(super) fn has_user(server: &Server, name: &str) -> bool {
    run(server, &format!("ACL GETUSER {name}")) != "nil"
}

/// A library with one function, which returns `result`.
fn library(name: &str, function: &str, result: &str) -> String {
    let parts = format!("function_name='{function}', callback=function() return '{result}' end, flags={{'no-writes'}}");
    format!("#!lua name={name}\nredis.register_function{{{parts}}}")
}

fn result_of(server: &Server, function: &str) -> String {
    run(server, &format!("FCALL_RO {function} 0"))
}

/// Makes a node that is apart a primary without slots, and waits until all nodes know it.
#[track_caller]
fn meet(nodes: &Nodes, new: usize) {
    ok(&nodes[new], &format!("CLUSTER MEET 127.0.0.1 {}", nodes[0].port));
    nodes.settle();
}

/// Waits until the nodes have the same reply to a command, and returns it.
#[track_caller]
pub(super) fn agreed(servers: &[Server], line: &str) -> String {
    wait_until(PATIENCE, || servers.iter().all(|server| run(server, line) == run(&servers[0], line)));
    run(&servers[0], line)
}

#[test]
fn a_change_on_any_primary_is_on_all_when_its_reply_arrives() {
    let nodes = cluster(&[2], &["--slowlog-log-slower-than", "0"]);
    let primaries = &nodes.all[..3];
    for (at, server) in primaries.iter().enumerate() {
        ok(server, &format!("ACL SETUSER user{at} on >password +get"));
        assert!(primaries.iter().all(|other| has_user(other, &format!("user{at}"))));
        ok(server, &format!("CONFIG SET timeout 90{at}"));
        assert!(primaries.iter().all(|other| run(other, "CONFIG GET timeout") == format!("[timeout 90{at}]")));
    }
    // The requests behind a reply that waits keep their order.
    let mut client = nodes[0].client();
    client.send(&["ACL", "DELUSER", "user1", "nobody"]);
    client.send(&["PING"]);
    assert_eq!([flat(&client.reply()), flat(&client.reply())], ["1", "PONG"]);
    assert!(primaries.iter().all(|server| !has_user(server, "user1")));
    assert_eq!(run(&nodes[1], "SHARED RESET timeout"), "1");
    assert!(primaries.iter().all(|server| run(server, "CONFIG GET timeout") == "[timeout 0]"));
    // A transaction does not wait, and its change spreads all the same.
    client.ok(&["MULTI"]);
    client.call(&["ACL", "SETUSER", "queued"]);
    assert_eq!(flat(&client.call(&["EXEC"])), "[OK]");
    assert_eq!(agreed(&nodes.all, "ACL USERS"), "[default queued user0 user2]");
    let slow = run(&nodes[1], "SLOWLOG GET -1");
    assert!(slow.contains("MERGE") && !slow.contains("rekindle-shared"), "{slow}");
}

#[test]
fn a_reply_waits_for_a_primary_that_is_slow() {
    let nodes = cluster(&[], &[]);
    ok(&nodes[2], "CLIENT PAUSE 600000 WRITE");
    let (mut waiting, mut leaving) = (nodes[0].client(), nodes[0].client());
    waiting.send(&["ACL", "SETUSER", "app"]);
    leaving.send(&["ACL", "SETUSER", "other"]);
    wait_until(PATIENCE, || has_user(&nodes[1], "app") && has_user(&nodes[1], "other"));
    assert_eq!((nodes[0].number("blocked_clients"), has_user(&nodes[2], "app")), (2, false));
    drop(leaving);
    ok(&nodes[0], &format!("SET {} served", KEYS[0]));
    ok(&nodes[2], "CLIENT UNPAUSE");
    assert_eq!((flat(&waiting.reply()), has_user(&nodes[2], "app")), ("OK".into(), true));
    wait_until(PATIENCE, || has_user(&nodes[2], "other"));
}

#[test]
fn a_primary_that_was_down_catches_up_and_brings_no_deleted_user_back() {
    let mut nodes = cluster(&[], &["--appendonly", "yes"]);
    ok(&nodes[2], "ACL SETUSER old on >password");
    nodes.all[2].shutdown(&[]);
    ok(&nodes[0], "CONFIG SET cluster-node-timeout 2000");
    assert!(view(&nodes[0], &nodes.ids[2])[2].contains("fail"), "the reply has waited for the flag");
    assert_eq!(run(&nodes[0], "ACL DELUSER old"), "1");
    ok(&nodes[0], "ACL SETUSER new on >password");
    assert!(nodes[0].number("cluster_shared_primaries_behind") >= 1);
    // With this timeout the flag outlasts the test, and the node serves its slots all the same.
    ok(&nodes[0], "CONFIG SET cluster-node-timeout 60000");
    nodes.all[2].restart();
    assert_eq!(agreed(&nodes.all, "ACL USERS"), "[default new]");
}

#[test]
fn an_edit_on_a_primary_that_has_missed_a_deletion_revives_no_user() {
    let mut nodes = cluster(&[], &["--appendonly", "yes"]);
    ok(&nodes[0], "CONFIG SET cluster-node-timeout 2000");
    for is_frozen in [true, false] {
        ok(&nodes[0], "ACL SETUSER old reset on >password");
        let mut waiting = nodes[2].client();
        if is_frozen {
            nodes[2].freeze()
        } else {
            nodes.all[2].kill()
        };
        assert_eq!(run(&nodes[0], "ACL DELUSER old"), "1");
        // The edit must come before the others can send the deletion.
        for other in &nodes.all[..2] {
            other.freeze();
        }
        if !is_frozen {
            nodes.all[2].restart();
            wait_until(PATIENCE, || has_user(&nodes[2], "old"));
            waiting = nodes[2].client();
        }
        waiting.send(&["ACL", "SETUSER", "old", "+get"]);
        nodes[2].thaw();
        let answer = flat(&waiting.reply());
        for other in &nodes.all[..2] {
            other.thaw();
        }
        assert!(answer.contains("TRYAGAIN"), "{answer}");
        assert_eq!(agreed(&nodes.all, "ACL USERS"), "[default]");
        wait_until(PATIENCE, || run(&nodes[2], "ACL SETUSER default +get") == "OK");
        wait_until(PATIENCE, || nodes.all.iter().all(|node| !run(node, "CLUSTER NODES").contains("fail")));
    }
}

#[test]
fn a_new_or_reused_node_gets_the_clusters_users_and_overrides_none() {
    let (mut nodes, mut other) = (cluster(&[], &[]), Nodes::apart(1, Product::Ours, &ON));
    ok(&nodes[0], "ACL SETUSER app on >ours");
    ok(&nodes[0], "ACL SETUSER kept");
    // These changes are later, and made in a cluster of its own.
    ok(&other[0], "CLUSTER ADDSLOTS 1");
    ok(&other[0], "ACL SETUSER app on >reused");
    run(&other[0], "ACL DELUSER kept");
    ok(&other[0], "CLUSTER RESET");
    nodes.all.push(other.all.remove(0));
    nodes.ids.push(other.ids.remove(0));
    let new = nodes.add(&[]);
    ok(&nodes[new], "ACL SETUSER app on >new");
    let expected = run(&nodes[0], "ACL LIST");
    ok(&nodes[3], &format!("CLUSTER MEET 127.0.0.1 {}", nodes[0].port));
    meet(&nodes, new);
    assert_eq!(agreed(&nodes.all, "ACL LIST"), expected);
    ok(&nodes[3], "ACL SETUSER later");
    assert!(nodes.all.iter().all(|server| has_user(server, "later")));
}

#[test]
fn concurrent_changes_end_the_same_everywhere() {
    let nodes = cluster(&[0], &[]);
    thread::scope(|scope| {
        for at in 0..3 {
            let mut client = nodes[at].client();
            scope.spawn(move || {
                for round in 0..20 {
                    let user = format!("user{}", round % 4);
                    client.ok(&["ACL", "SETUSER", &user, "reset", &format!("~{at}:{round}")]);
                    client.ok(&["CONFIG", "SET", "timeout", &format!("9{at}{round}")]);
                    let deleted = flat(&client.call(&["ACL", "DELUSER", &format!("user{}", (round + at) % 3)]));
                    assert!(deleted == "0" || deleted == "1", "{deleted}");
                }
            });
        }
    });
    // Each change has been acknowledged, so the primaries need no more time.
    for line in ["ACL LIST", "CONFIG GET timeout"] {
        assert!((1..3).all(|at| run(&nodes[at], line) == run(&nodes[0], line)), "{line}");
    }
    assert!(agreed(&nodes.all, "ACL LIST").contains(":19 "));
}

#[test]
fn a_primary_that_refuses_is_named_and_gets_the_change_once_it_agrees() {
    let user = ["--replicate-acl-local", "link", "--masteruser", "link", "--masterauth", "password"];
    let nodes = cluster(&[], &user);
    nodes.running().for_each(|server| ok(server, "ACL SETUSER link on >password +shared|merge +acl|setuser"));
    ok(&nodes[0], "ACL SETUSER app");
    ok(&nodes[1], "ACL SETUSER link +config|set");
    let error = run(&nodes[0], "CONFIG SET timeout 900");
    assert!(error.starts_with("PARTIAL") && error.contains(&nodes.address(2)), "{error}");
    assert!(error.contains("may run CONFIG SET"), "{error}");
    assert_eq!([0, 1, 2].map(|at| run(&nodes[at], "CONFIG GET timeout").contains("900")), [true, true, false]);
    wait_for(&nodes[0], "INFO cluster", "cluster_shared_primaries_refusing:1");
    ok(&nodes[2], "ACL SETUSER link +config|set");
    wait_for(&nodes[2], "CONFIG GET timeout", "900");
    ok(&nodes[0], "ACL SETUSER default >secret");
    ok(&nodes[2], "ACL SETUSER link resetpass >another");
    let error = run(&nodes[0], "ACL SETUSER app on");
    assert!(error.starts_with("PARTIAL") && error.contains("WRONGPASS"), "{error}");
}

#[test]
fn a_primary_that_shares_nothing_is_skipped_and_logged_once() {
    let mut nodes = Nodes::apart(0, if have("redis-server") { Product::Redis } else { Product::Ours }, &[]);
    nodes.add(&ON);
    nodes.add(&[]);
    nodes.add(&[]);
    nodes.join(&[], |server| server.port + BUS_OFFSET);
    ["one", "two"].iter().for_each(|name| ok(&nodes[0], &format!("ACL SETUSER {name}")));
    assert!(!has_user(&nodes[1], "one") && !has_user(&nodes[2], "one"));
    assert_eq!(nodes[0].number("cluster_shared_primaries_skipped"), 2);
    wait_until(PATIENCE, || nodes[0].log().matches("is skipped when").count() == 2);
    ok(&nodes[2], "CONFIG SET replicate-acl yes");
    wait_for(&nodes[2], "ACL USERS", "[default one two]");
    crate::support::wait_until(crate::support::PATIENCE, || nodes[0].log().matches("is skipped when").count() >= 2);
    assert_eq!(nodes[0].log().matches("is skipped when").count(), 2);
}

#[test]
fn a_merge_with_a_bad_record_or_for_another_node_changes_nothing() {
    let nodes = cluster(&[0], &[]);
    let unsealed = "rekindle-shared some\nuser 7 3 2\nappon\n";
    let record = &format!("{unsealed}{SEAL}")[..];
    let merge = |at: usize, id: usize, record| nodes[at].text(&["SHARED", "MERGE", &nodes.ids[id], record]);
    assert!(merge(0, 0, &record[..30]).contains("malformed at its byte 21"));
    assert!(merge(0, 1, record).starts_with("TRYAGAIN This is another node"));
    assert!(merge(3, 3, record).starts_with("TRYAGAIN This node is a replica"));
    assert!(merge(0, 0, unsealed).contains("too old. Stop the old group and its proxies"));
    assert!(nodes.all.iter().all(|server| !has_user(server, "app")));
    assert!(merge(0, 0, record).ends_with(" forgets"));
    assert_eq!(agreed(&nodes.all, "ACL USERS"), "[app default]");
}

#[test]
fn entries_travel_over_tls() {
    let (certificates, mut nodes) = (Certificates::new(), Nodes::apart(0, Product::Ours, &ON));
    for _ in 0..3 {
        nodes.add(&certificates.options().0.iter().map(String::as_str).collect::<Vec<_>>());
    }
    nodes.join(&[], |server| server.port + BUS_OFFSET);
    assert_eq!(run(&nodes[0], "CONFIG GET tls-replication"), "[tls-replication yes]");
    ok(&nodes[0], "ACL SETUSER app");
    assert!(nodes.all.iter().all(|server| has_user(server, "app")));
}

#[test]
fn functions_reach_all_shards_and_their_replicas() {
    let nodes = cluster(&[1], &[]);
    let all_give = |function: &str, result: &str| {
        assert!(nodes.all[..3].iter().all(|server| result_of(server, function).contains(result)), "{result}");
        wait_until(PATIENCE, || result_of(&nodes[3], function).contains(result));
    };
    // A cluster's client sends these commands to each primary.
    let code = library("lib", "f", "first");
    (0..3).for_each(|at| assert_eq!(nodes[at].text(&["FUNCTION", "LOAD", &code]), "lib"));
    all_give("f", "first");
    let (dump, code) = (nodes[0].call(&["FUNCTION", "DUMP"]), library("lib", "f", "second"));
    assert_eq!(nodes[2].text(&["FUNCTION", "LOAD", &code]), "ERR Library 'lib' already exists");
    assert_eq!(nodes[2].text(&["FUNCTION", "LOAD", "REPLACE", &code]), "lib");
    assert!(nodes[2].text(&["FUNCTION", "LOAD", "REPLACE", "#!lua name=lib\n("]).starts_with("ERR Error compiling"));
    all_give("f", "second");
    (0..3).for_each(|at| ok(&nodes[at], "FUNCTION DELETE lib"));
    all_give("f", "not found");
    assert_eq!(run(&nodes[0], "FUNCTION DELETE never"), "ERR Library not found");
    let restore = [b"FUNCTION".to_vec(), b"RESTORE".to_vec(), dump.as_bytes().unwrap().to_vec()].to_vec();
    (0..3).for_each(|at| assert_eq!(flat(&nodes[at].client().pipeline(std::slice::from_ref(&restore))[0]), "OK"));
    all_give("f", "first");
    let huge = format!("{}\n--{}", library("huge", "g", ""), "x".repeat(16 << 20));
    assert!(nodes[0].text(&["FUNCTION", "LOAD", &huge]).contains("Nothing was changed"));
    all_give("g", "not found");
    ok(&nodes[0], "FUNCTION FLUSH");
    all_give("f", "not found");
    assert_eq!(nodes[3].number("unexpected_error_replies"), 0);
}

#[test]
fn of_two_libraries_with_the_same_function_the_newer_one_wins_on_all_shards() {
    let nodes = cluster(&[0], &[]);
    assert_eq!(nodes[0].text(&["FUNCTION", "LOAD", &library("older", "f", "older")]), "older");
    // The entry of a shard that did not have the first library yet.
    let code = library("newer", "f", "newer");
    let record = format!("rekindle-shared some\nlibrary {} 5 {}\nnewer{code}\n{SEAL}", 1u64 << 60, code.len());
    assert!(nodes[1].text(&["SHARED", "MERGE", &nodes.ids[1], &record]).ends_with(" forgets"));
    nodes.running().for_each(|server| wait_for(server, "FCALL_RO f 0", "newer"));
    assert!(run(&nodes[0], "SHARED LIST").contains("[library older failed: ERR Function "));
    ok(&nodes[2], "FUNCTION DELETE newer");
    nodes.running().for_each(|server| wait_for(server, "FCALL_RO f 0", "older"));
}

#[test]
fn the_tools_add_nodes_to_a_cluster_that_shares_its_functions() {
    let mut nodes = cluster(&[], &[]);
    ok(&nodes[0], "ACL SETUSER app");
    assert_eq!(nodes[0].text(&["FUNCTION", "LOAD", &library("lib", "f", "first")]), "lib");
    let new = nodes.add(&[]);
    expect(&format!("cli --cluster add-node {} {}", nodes.address(new), nodes.address(0)), true, "[OK] New node");
    nodes.settle();
    if have("redis-cli") {
        let new = nodes.add(&[]);
        cli(Product::Ours, &format!("--cluster add-node {} {}", nodes.address(new), nodes.address(0)));
        nodes.settle();
    }
    assert_eq!(agreed(&nodes.all, "ACL USERS"), "[app default]");
    assert!(nodes.all.iter().all(|server| result_of(server, "f") == "first"));
    assert_eq!(nodes[new].text(&["FUNCTION", "LOAD", "REPLACE", &library("lib", "f", "second")]), "lib");
    assert!(nodes.all.iter().all(|server| result_of(server, "f") == "second"));
}

#[test]
fn a_shard_with_a_commit_quorum_confirms_only_what_it_has_committed() {
    let mut nodes = shards(&ON);
    ok(&nodes[0], "ACL SETUSER app");
    let [primary, first, second] = members(1);
    for at in [first, second] {
        nodes[at].freeze();
    }
    let mut client = nodes[0].client();
    client.send(&["ACL", "DELUSER", "app"]);
    wait_until(PATIENCE, || !has_user(&nodes[2], "app") && nodes[primary].number("quorum_held_bytes") > 0);
    assert_eq!(nodes[0].number("blocked_clients"), 1);
    for at in [first, second] {
        nodes[at].thaw();
    }
    assert_eq!(flat(&client.reply()), "1");
    fail_over(&nodes, members(1), first, "");
    wait_for_voters(&nodes, first);
    assert!(!has_user(&nodes[first], "app"));
    ok(&nodes[first], "ACL SETUSER later");
    assert_eq!(agreed(&nodes.all, "ACL USERS"), "[default later]");
    // A new primary takes no writes until it has its replicas.
    let new = nodes.add(&[]);
    meet(&nodes, new);
    ok(&nodes[0], "ACL SETUSER last");
}

#[test]
fn a_password_is_rotated_under_load_without_an_error() {
    let nodes = cluster(&[0], &["--requirepass", "old", "--masterauth", "old"]);
    let password = Arc::new(RwLock::new("old"));
    let ports = [0, 1, 2].map(|at| nodes[at].port);
    let current = password.clone();
    let load = Load::start(Pace::PauseMs(2), move |_| {
        for (port, key) in ports.into_iter().zip(KEYS) {
            let password = current.read().unwrap();
            let mut client = Client::tcp(port).unwrap();
            client.ok(&["AUTH", *password]);
            client.ok(&["SET", key, "value"]);
        }
        Ok(ports.len() as u64)
    });
    load.during(|load| {
        let wait_for_logins = || load.wait_for_more(30);
        wait_for_logins();
        ok(&nodes[1], "ACL SETUSER default >new");
        *password.write().unwrap() = "new";
        nodes.set("masterauth", "new");
        wait_for_logins();
        ok(&nodes[0], "SHARED FORCE");
        ok(&nodes[0], "ACL SETUSER default <old");
        wait_for_logins();
    });
    assert_eq!(run(&nodes[0], "CLIENT KILL TYPE replica"), "1");
    ok(&nodes[2], "ACL SETUSER app");
    assert_eq!(agreed(&nodes.all, "ACL USERS"), "[app default]");
    for server in nodes.running() {
        assert!(Client::tcp(server.port).unwrap().text(&["AUTH", "old"]).starts_with("WRONGPASS"));
    }
}
