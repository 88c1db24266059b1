//! A node saves the keys that it deletes although no finished move has handed them over.

use crate::support::groups::nodes::{Nodes, expect, ok, run, wait_for};
use crate::support::{PATIENCE, Product, Server, wait_until};
use std::fs;

/// The slot of `{b}`, which node 0 has at first.
const SLOT: &str = "3300";
const APPENDS: [&str; 2] = ["--appendonly", "yes"];

fn copies(server: &Server) -> Vec<String> {
    let names = fs::read_dir(server.folder.path()).unwrap().map(|entry| entry.unwrap().file_name());
    names.map(|name| name.into_string().unwrap()).filter(|name| name.contains(".dropp")).collect()
}

fn keys_in_slot(server: &Server) -> i64 {
    server.int(&["CLUSTER", "COUNTKEYSINSLOT", SLOT])
}

/// Waits until a node has deleted its keys of the slot, and restores its copy of them into the cluster.
#[track_caller]
fn restore_from(nodes: &Nodes, at: usize) {
    nodes[at].expect_log("lost slots are saved as");
    assert_eq!(copies(&nodes[at]), ["dump.rdb.dropped-1"]);
    nodes.settle();

    let file = nodes[at].folder.file("dump.rdb.dropped-1");
    let restore = format!("restore {file} --into redis://{}", nodes.address(at));
    ok(&nodes[2], "SET {a}unrelated 1");
    expect(&format!("{restore} --replace --slots 0-16383"), false, "Use --only-missing");
    expect(&format!("{restore} --only-missing"), true, "Added");
}

/// Leaves the only copy of `{b}1` on node 1, which neither owns nor imports its slot.
fn strand_a_key(nodes: &Nodes) {
    ok(&nodes[0], "SET {b}1 only");
    ok(&nodes[1], &format!("CLUSTER SETSLOT {SLOT} IMPORTING {}", nodes.ids[0]));
    ok(&nodes[0], &format!("CLUSTER SETSLOT {SLOT} MIGRATING {}", nodes.ids[1]));
    ok(&nodes[0], &format!("MIGRATE 127.0.0.1 {} {{b}}1 0 20000", nodes[1].port));
    for at in [0, 1] {
        ok(&nodes[at], &format!("CLUSTER SETSLOT {SLOT} STABLE"));
    }
}

fn take_slot_by_claim(nodes: &Nodes, at: usize) {
    ok(&nodes[at], &format!("CLUSTER SETSLOT {SLOT} IMPORTING {}", nodes.ids[0]));
    ok(&nodes[at], &format!("CLUSTER SETSLOT {SLOT} NODE {}", nodes.ids[at]));
    run(&nodes[at], "CLUSTER BUMPEPOCH");
}

#[test]
fn a_start_saves_the_keys_of_an_abandoned_move_before_it_deletes_them() {
    let mut nodes = Nodes::form(Product::Ours, &[], &APPENDS);
    strand_a_key(&nodes);

    nodes.all[1].shutdown(&["SAVE"]);
    nodes.all[1].restart();
    restore_from(&nodes, 1);
    wait_until(PATIENCE, || keys_in_slot(&nodes[1]) == 0);
    assert_eq!(run(&nodes[0], "GET {b}1"), "only");
}

#[test]
fn an_atomic_move_saves_stray_keys_at_its_target_and_none_at_its_source() {
    let nodes = Nodes::form(Product::Ours, &[], &APPENDS);
    strand_a_key(&nodes);
    ok(&nodes[0], "SET {b}2 moved");

    ok(&nodes[0], &format!("CLUSTER MIGRATESLOTS SLOTSRANGE {SLOT} {SLOT} NODE {}", nodes.ids[1]));
    wait_for(&nodes[1], "GET {b}2", "moved");
    wait_until(PATIENCE, || keys_in_slot(&nodes[0]) == 0);
    assert_eq!(copies(&nodes[0]), [""; 0]);

    assert_eq!(keys_in_slot(&nodes[1]), 1);
    restore_from(&nodes, 1);
    assert_eq!(run(&nodes[1], "GET {b}1"), "only");
}

#[test]
fn the_keys_of_a_claimed_slot_stay_until_their_copy_can_be_written() {
    let nodes = Nodes::form(Product::Ours, &[], &APPENDS);
    ok(&nodes[0], "SET {b}1 only");
    nodes[0].int(&["EVAL", "for i = 1, 300 do redis.call('HSET', KEYS[1], i, i) end return 1", "1", "{b}hash"]);
    let obstacle = nodes[0].folder.file("dump.rdb.dropping");
    fs::create_dir(&obstacle).unwrap();

    take_slot_by_claim(&nodes, 1);
    nodes[0].expect_log("Can't save the keys of 1 lost slots");
    assert_eq!(keys_in_slot(&nodes[0]), 2);

    fs::remove_dir(&obstacle).unwrap();
    restore_from(&nodes, 0);
    wait_until(PATIENCE, || keys_in_slot(&nodes[0]) == 0);
    assert_eq!((run(&nodes[1], "GET {b}1"), nodes[1].int(&["HLEN", "{b}hash"])), ("only".into(), 300));
}
