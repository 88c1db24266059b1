//! `rekindle cli --cluster` with nodes that are dead or were removed: it does its whole job, or fails and says what is left.

use crate::support::groups::nodes::{Nodes, expect, ok, run, wait_for};
use crate::support::{Folder, Killed, Product, Server, ours, peer_products, program};
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

fn del_node(nodes: &Nodes, at: usize) -> String {
    format!("cli --cluster del-node {} {}", nodes.address(0), nodes.ids[at])
}

fn a_dead_node_is_removed_unless_it_owns_slots(other: Product) {
    let mut nodes = Nodes::form(other, &[0], &[]);
    nodes.all[3].kill();
    expect(&del_node(&nodes, 3), true, "does not answer, so it was not reset");
    assert!(nodes.running().all(|node| !run(node, "CLUSTER NODES").contains(&nodes.ids[3])));
    expect(&del_node(&nodes, 3), false, "No such node ID");
    nodes.all[2].kill();
    expect(&del_node(&nodes, 2), false, "still owns slots");
    assert!(nodes.running().all(|node| run(node, "CLUSTER NODES").contains(&nodes.ids[2])));
}
in_each_mix!(a_dead_node_is_removed_unless_it_owns_slots);

#[test]
fn no_subcommand_succeeds_without_a_node_that_it_concerns() {
    let (mut nodes, folder) = (Nodes::form(Product::Ours, &[0], &[]), Folder::new());
    let (entry, dead) = (nodes.address(0), nodes.address(2));
    expect(&format!("cli --cluster call {entry} SET b v"), false, "MOVED");
    nodes.all[2].kill();
    expect(&format!("cli --cluster call {entry} PING --cluster-only-replicas"), true, "PONG");
    for (line, outcome) in [
        (format!("cli --cluster backup {entry} {}", folder.file("")), "is incomplete: it lacks 5461 slots"),
        (format!("cli --cluster info {entry}"), "not counted"),
        (format!("cli --cluster call {entry} PING"), "has not run there"),
        (format!("cli --cluster set-timeout {entry} 50000"), "not set there"),
        (del_node(&nodes, 3), "All other nodes have forgotten"),
    ] {
        let printed = expect(&line, false, &format!("[ERR] No answer from {dead}. "));
        assert!(printed.contains(outcome) && !printed.contains("[OK] Backup"), "{printed}");
    }
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 3, "the other two shards are saved");
}

#[test]
fn a_backup_that_fails_leaves_the_earlier_one_in_its_folder_whole() {
    let (mut nodes, folder) = (Nodes::form(Product::Ours, &[], &[]), Folder::new());
    let backup = format!("cli --cluster backup {} {}", nodes.address(0), folder.file(""));
    let files = || {
        let paths = std::fs::read_dir(folder.path()).unwrap().map(|entry| entry.unwrap().path());
        paths.filter_map(|path| Some((std::fs::read(&path).ok()?, path))).collect::<std::collections::BTreeSet<_>>()
    };
    expect(&backup, true, "[OK] Backup created");
    let first = files();

    ok(&nodes[0], "SET b second");
    expect(&backup, true, "[OK] Backup created");
    let second = files();
    assert!(second != first && std::fs::read_dir(folder.path()).unwrap().count() == 4);

    ok(&nodes[0], "SET b third");
    nodes.all[2].kill();
    expect(&backup, false, "unfinished is incomplete");
    assert!(files() == second);
}

#[test]
fn del_node_keeps_the_last_replica_of_a_dead_primary() {
    let mut nodes = Nodes::form(Product::Ours, &[1], &["--cluster-replica-no-failover", "yes"]);
    ok(&nodes[1], "SET c only-copy");
    nodes[3].wait_for_offset_of(&nodes[1]);
    nodes.all[1].kill();

    expect(&del_node(&nodes, 3), false, "may have the only copy");
    assert_eq!(run(&nodes[3], "DBSIZE"), "1");
}

#[test]
#[ignore = "nightly"]
fn add_node_says_why_a_removed_node_has_to_wait() {
    let nodes = Nodes::form(Product::Ours, &[0], &[]);
    expect(&del_node(&nodes, 3), true, "CLUSTER RESET SOFT");
    let mut command = Command::new(program());
    command.args(["cli", "--cluster", "add-node", &nodes.address(3), &nodes.address(0)]).stdout(Stdio::piped());
    let mut tool = Killed(command.env_remove("REDISCLI_AUTH").spawn().unwrap());
    let mut lines = BufReader::new(tool.0.stdout.take().unwrap()).lines().map(Result::unwrap);
    let hint = lines.find(|line| line.contains("do not agree yet")).unwrap();
    assert!(hint.contains("cluster-blacklist-ttl") && hint.contains("CLUSTER RESET HARD"), "{hint}");
    drop(tool);
    ok(&nodes[3], "CLUSTER RESET HARD");
    expect(&format!("cli --cluster add-node {} {}", nodes.address(3), nodes.address(0)), true, "[OK] New node");
}

#[test]
fn import_brings_the_functions_to_every_primary() {
    let nodes = Nodes::form(Product::Ours, &[], &[]);
    let load = |server: &Server, result: usize| {
        let code = format!("#!lua name=shop\nredis.register_function('price', function() return {result} end)");
        assert_eq!(server.text(&["FUNCTION", "LOAD", "REPLACE", &code]), "shop");
    };
    let peers = peer_products().into_iter().map(|product| Server::start(product, &[]));
    for (number, source) in [ours(&[])].into_iter().chain(peers).enumerate() {
        let import = format!("cli --cluster import {} --cluster-from 127.0.0.1:{}", nodes.address(0), source.port);
        load(&source, number);
        if number > 0 {
            expect(&import, false, "has another library named \"shop\"");
            expect(&format!("{import} --cluster-replace"), true, "Importing 1 function libraries");
        }
        expect(&import, true, "Importing 1 function libraries");
        for node in nodes.running() {
            wait_for(node, "FCALL price 0", &number.to_string());
        }
    }
}

#[test]
#[ignore = "nightly"]
fn a_backup_fails_if_a_slot_moves_meanwhile() {
    let (nodes, folder) = (Nodes::form(Product::Ours, &[], &[]), Folder::new());
    ok(&nodes[1], "SET c moves");
    // The tool writes this file after the shards, and waits there until the test reads it.
    let pipe = folder.file("nodes.json");
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    let mut command = Command::new(program());
    command.args(["cli", "--cluster", "backup", &nodes.address(0), &folder.file("")]).stdout(Stdio::piped());
    let mut tool = Killed(command.env_remove("REDISCLI_AUTH").spawn().unwrap());
    let mut lines = BufReader::new(tool.0.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert!(lines.any(|line| line.contains("Saving cluster configuration")));
    super::atomic_moves::move_slots(&nodes, 1, 0, "7365 7365");
    std::fs::read(pipe).unwrap();
    assert!(lines.any(|line| line.contains("may lack their keys")));
    assert_eq!(tool.0.wait().unwrap().code(), Some(1));
}

#[test]
fn import_fails_if_it_leaves_the_keys_of_another_database_behind() {
    let (nodes, source) = (Nodes::form(Product::Ours, &[], &[]), ours(&[]));
    for line in ["SELECT 9", "SET elsewhere 1", "SELECT 0", "SET b imported"] {
        ok(&source, line);
    }
    let import = format!("cli --cluster import {} --cluster-from 127.0.0.1:{}", nodes.address(0), source.port);
    expect(&import, false, "The keys of DB 9 are still only on");
    assert_eq!(run(&nodes[0], "GET b"), "imported");
}
