//! `TRIMSLOTS`, which Redis 8 sends to its replicas after its own atomic move of slots.

use super::own_tools::pair;
use crate::support::groups::nodes;
use crate::support::groups::nodes::{KEYS, ok, run, wait_for};
use crate::support::{BUS_OFFSET, Product, newest, ours};

#[test]
#[ignore = "nightly"]
fn replicas_follow_an_atomic_move_between_nodes_of_redis_8() {
    let Some(redis) = newest("redis-server") else { return };
    let mut nodes = pair(redis, &[]);
    for primary in 0..2 {
        let replica = nodes::start(Product::Ours, &["--appendonly", "yes"]);
        ok(&replica, &format!("CLUSTER MEET 127.0.0.1 {} {}", nodes[0].port, nodes[0].port + BUS_OFFSET));
        wait_for(&replica, &format!("CLUSTER REPLICATE {}", nodes.ids[primary]), "OK");
        replica.wait_for_link();
        nodes.all.push(replica);
    }
    let outside = ours(&[]);
    outside.follow(&nodes[0]);
    for key in KEYS {
        ok(&nodes[0], &format!("SET {key} v"));
    }
    run(&nodes[1], "CLUSTER MIGRATION IMPORT 0 5000 15000 16000");
    wait_for(&nodes[0], "DBSIZE", "1");
    for (replica, primary, keys) in [(&nodes[2], 0, 1), (&outside, 0, 1), (&nodes[3], 1, 2)] {
        replica.wait_for_offset_of(&nodes[primary]);
        assert_eq!(
            (replica.int(&["DBSIZE"]), replica.number("unexpected_error_replies")),
            (keys, 0),
            "{}",
            replica.log()
        );
    }
    assert_eq!(run(&outside, "KEYS *"), "[c]");
    // The append-only file has the command too.
    nodes.all[2].shutdown(&[]);
    nodes.all[0].kill();
    nodes.all[2].restart();
    assert_eq!(run(&nodes[2], "KEYS *"), "[c]");
}

#[test]
fn trimslots_of_a_client_is_answered_as_by_redis_8() {
    let Some(redis) = newest("redis-server") else { return };
    let nodes = [Product::Ours, redis].map(|product| nodes::start(product, &[]));
    for node in &nodes {
        ok(node, "CLUSTER ADDSLOTSRANGE 100 200");
    }
    let wrong = "RANGES 1 0; RANGES 0 1 2; RANGES x 1 2; RANGES 2 1 2; RANGES 1 1 2 3 4; X 1 1 2; ranges 1 5 2; RANGES 1 0 16384";
    for words in wrong.split("; ").chain(["RANGES 1 a 2", "RANGES 2 0 5 3 7", "RANGES 1 0 150", "RANGES 2 0 5 300 300"])
    {
        let line = format!("TRIMSLOTS {words}");
        assert_eq!(run(&nodes[0], &line), run(&nodes[1], &line), "{line}");
    }
}
