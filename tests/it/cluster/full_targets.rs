//! Atomic moves into a target that is at its `maxmemory`.

use super::atomic_moves::{PATIENT, begin, job, move_slots, wait_for_state};
use crate::support::groups::nodes::{Nodes, expect, ok, reshard, run};
use crate::support::{PATIENCE, Product, Server, newest, wait_until};

/// Node 0 is the target. It has so many keys of [`VALUE_BYTES`].
const OWN_KEYS: i64 = 2000;
const VALUE_BYTES: usize = 8000;
/// The slots of the tags `{c}` and `{a}`, on nodes 1 and 2.
const SLOT_C: &str = "7365 7365";
const SLOT_A: &str = "15495 15495";

fn write(server: &Server, prefix: &str, keys: i64, bytes: usize, options: &[&str]) {
    let script =
        "for n = 1, ARGV[1] do redis.call('set', KEYS[1] .. n, string.rep('v', ARGV[2]), unpack(ARGV, 3)) end return 1";
    let words = ["EVAL", script, "1", prefix, &keys.to_string(), &bytes.to_string()];
    assert_eq!(server.int(&[&words, options].concat()), 1);
}

/// Leaves the server half a megabyte, for the buffers of new connections.
fn limit(server: &Server, policy: &str) {
    // One reply, since buffers shrink between two.
    let info = run(server, "INFO memory");
    let field = |name| info.lines().find_map(|line| line.strip_prefix(name)).unwrap().parse::<u64>().unwrap();
    let bytes = field("used_memory:") - field("mem_not_counted_for_evict:") + (512 << 10);
    ok(server, &format!("CONFIG SET maxmemory-policy {policy} maxmemory {bytes}"));
}

fn full_cache(other: Product, replicas: &[usize]) -> Nodes {
    let nodes = Nodes::form(other, replicas, if other == Product::Ours { &PATIENT } else { &[] });
    write(&nodes[0], "{b}", OWN_KEYS, VALUE_BYTES, &[]);
    limit(&nodes[0], "allkeys-lru");
    nodes
}

fn own_keys(server: &Server) -> i64 {
    server.int(&["CLUSTER", "COUNTKEYSINSLOT", "3300"])
}

#[track_caller]
fn fail_to_move(nodes: &Nodes, from: usize, slots: &str, keys_left_min: i64) {
    begin(nodes, from, 0, slots);
    wait_for_state(&nodes[from], "failed");
    wait_for_state(&nodes[0], "failed");
    let (left, message) = (own_keys(&nodes[0]), job(&nodes[0], "message"));
    assert!(left >= keys_left_min, "{left} keys are left: {message}");
    assert!(message.contains("OOM") && message.contains("maxmemory"), "{message}");
}

#[test]
fn a_move_that_cannot_fit_costs_a_cache_no_key_and_one_that_can_succeeds() {
    let nodes = full_cache(Product::Ours, &[0]);
    let (target, replica) = (&nodes[0], &nodes[3]);
    write(&nodes[1], "{c}", 2 * OWN_KEYS, VALUE_BYTES, &[]);
    fail_to_move(&nodes, 1, SLOT_C, OWN_KEYS);
    expect(&reshard(&nodes, 1, 0, 2000), false, "These slots have not moved");
    assert_eq!([own_keys(target), nodes[1].int(&["DBSIZE"])], [OWN_KEYS, 2 * OWN_KEYS]);

    write(&nodes[2], "{a}", OWN_KEYS / 2, VALUE_BYTES, &[]);
    move_slots(&nodes, 2, 0, SLOT_A);
    assert!((OWN_KEYS / 3..OWN_KEYS).contains(&own_keys(target)), "{}", own_keys(target));
    wait_until(PATIENCE, || replica.int(&["DBSIZE"]) == target.int(&["DBSIZE"]));
}

#[test]
#[ignore = "nightly"]
fn only_keys_that_the_policy_may_evict_count_as_room() {
    let nodes = Nodes::form(Product::Ours, &[], &PATIENT);
    write(&nodes[0], "{b}kept", OWN_KEYS, VALUE_BYTES, &[]);
    write(&nodes[0], "{b}cached", OWN_KEYS, VALUE_BYTES / 2, &["EX", "100000"]);
    write(&nodes[1], "{c}", OWN_KEYS * 3 / 4, VALUE_BYTES, &[]);
    write(&nodes[2], "{a}", OWN_KEYS / 4, VALUE_BYTES, &[]);
    for policy in ["noeviction", "volatile-lru"] {
        limit(&nodes[0], policy);
        fail_to_move(&nodes, 1, SLOT_C, 2 * OWN_KEYS);
    }
    move_slots(&nodes, 2, 0, SLOT_A);
}

#[test]
#[ignore = "nightly"]
fn imports_share_the_room_and_one_that_outgrows_it_fails() {
    let nodes = full_cache(Product::Ours, &[]);
    write(&nodes[1], "{c}", OWN_KEYS / 2, VALUE_BYTES, &[]);
    write(&nodes[2], "{a}", OWN_KEYS * 2 / 3, VALUE_BYTES, &[]);
    ok(&nodes[1], "DEBUG SLOTMIGRATION PREVENT-PAUSE 1");
    begin(&nodes, 1, 0, SLOT_C);
    wait_for_state(&nodes[1], "waiting-to-pause");
    fail_to_move(&nodes, 2, SLOT_A, OWN_KEYS / 3);
    assert_eq!(job(&nodes[1], "state"), "waiting-to-pause");
    write(&nodes[1], "{c}later", OWN_KEYS, VALUE_BYTES, &[]);
    wait_for_state(&nodes[1], "failed");
    assert!(own_keys(&nodes[0]) > 0);
}

#[test]
#[ignore = "nightly"]
fn clients_of_a_cache_write_while_nearly_all_of_its_keys_are_hidden() {
    let nodes = Nodes::form(Product::Ours, &[], &PATIENT);
    write(&nodes[0], "{b}", 200, 60_000, &[]);
    limit(&nodes[0], "allkeys-lru");
    write(&nodes[1], "{c}", 100_000, 10, &[]);
    ok(&nodes[1], "DEBUG SLOTMIGRATION PREVENT-PAUSE 1");
    begin(&nodes, 1, 0, SLOT_C);
    wait_for_state(&nodes[1], "waiting-to-pause");
    for number in 0..100 {
        nodes[0].ok(&["SET", &format!("{{b}}new{number}"), &"v".repeat(60_000)]);
    }
    assert_eq!(run(&nodes[0], "CLUSTER COUNTKEYSINSLOT 7365"), "100000");
    ok(&nodes[1], "DEBUG SLOTMIGRATION PREVENT-PAUSE 0");
    wait_for_state(&nodes[0], "success");
}

#[test]
#[ignore = "nightly"]
fn a_move_from_valkey_that_cannot_fit_costs_a_cache_few_keys() {
    let Some(valkey) = newest("valkey-server") else { return };
    for (keys, bytes) in [(2 * OWN_KEYS, VALUE_BYTES), (1, 20 << 20)] {
        let nodes = full_cache(valkey, &[]);
        write(&nodes[1], "{c}", keys, bytes, &[]);
        fail_to_move(&nodes, 1, SLOT_C, OWN_KEYS * 4 / 5);
        ok(&nodes[1], "FLUSHALL");
        write(&nodes[1], "{c}", OWN_KEYS / 10, VALUE_BYTES, &[]);
        move_slots(&nodes, 1, 0, SLOT_C);
    }
}
