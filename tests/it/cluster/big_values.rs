//! `MIGRATE` of a big value holds only its key. A target that pauses its writers keeps each move under way for as long as a test needs.

use crate::support::groups::nodes::{Nodes, flat, ok, run, wait_for};
use crate::support::{Client, Product};

const LEN: &str = "2000001";

/// Node 3 is the replica of node 0, whose slot 3300 moves to node 1.
fn cluster() -> Nodes {
    let options = "--repl-diskless-sync-delay 0 --rdbcompression no --cluster-manual-failover-timeout 60000";
    let nodes = Nodes::form(Product::Ours, &[0], &options.split(' ').collect::<Vec<_>>());
    for n in 1..=5 {
        assert_eq!(run(&nodes[0], &format!("SETRANGE {{b}}{n} 2000000 x")), LEN);
    }
    ok(&nodes[1], &format!("CLUSTER SETSLOT 3300 IMPORTING {}", nodes.ids[0]));
    ok(&nodes[0], &format!("CLUSTER SETSLOT 3300 MIGRATING {} TIMEOUT 0", nodes.ids[1]));
    nodes
}

/// Returns the client of a `MIGRATE` that ends only after `CLIENT UNPAUSE` at node 1.
fn begin_move(nodes: &Nodes, source: usize, key: &str) -> Client {
    ok(&nodes[1], "CLIENT PAUSE 600000 WRITE");
    let mut mover = nodes[source].client();
    mover.send(&["MIGRATE", "127.0.0.1", &nodes[1].port.to_string(), key, "0", "600000"]);
    wait_for(&nodes[source], "INFO clients", "blocked_clients:1");
    mover
}

/// Returns a client whose request node 0 has read.
fn send(nodes: &Nodes, words: &[&str]) -> Client {
    let mut client = nodes[0].client();
    client.send(words);
    wait_for(&nodes[0], "CLIENT LIST", &format!("cmd={}", words[0]));
    client
}

fn length_at_target(nodes: &Nodes, key: &str) -> String {
    let mut asker = nodes[1].client();
    asker.ok(&["ASKING"]);
    flat(&asker.call(&["STRLEN", key]))
}

#[test]
fn writers_of_a_big_key_wait_for_its_move_and_others_do_not() {
    let nodes = cluster();
    let (source, ask) = (&nodes[0], format!("ASK 3300 {}", nodes.address(1)));
    let mut mover = begin_move(&nodes, 0, "{b}1");
    let mut writer = send(&nodes, &["append", "{b}1", "y"]);
    assert_eq!([run(source, "STRLEN {b}1"), run(source, "SETRANGE {b}2 0 y")], [LEN, LEN]);
    ok(&nodes[1], "CLIENT UNPAUSE");
    assert_eq!([flat(&mover.reply()), flat(&writer.reply())], ["OK", &ask]);
    assert_eq!(length_at_target(&nodes, "{b}1"), LEN);
    assert_eq!(flat(&mover.call(&["WAIT", "1", "0"])), "1");
    assert_eq!(run(&nodes[3], "DBSIZE"), "4");

    let _mover = begin_move(&nodes, 0, "{b}2");
    assert_ne!(run(source, "CLIENT KILL TYPE normal"), "0");
    ok(&nodes[1], "CLIENT UNPAUSE");
    wait_for(source, "STRLEN {b}2", &ask);
    assert_eq!(length_at_target(&nodes, "{b}2"), LEN);

    // A thread that fails leaves the key, and a transaction needs none.
    let migrate = format!("MIGRATE 127.0.0.1 {} {{b}}3 0 600000", nodes[1].port);
    ok(source, "DEBUG FAIL-THREAD rk-migrate panic");
    assert!(run(source, &migrate).starts_with("IOERR "));
    let mut client = source.client();
    let replies = ["MULTI", &migrate, "EXEC"].map(|line| flat(&client.call(&line.split(' ').collect::<Vec<_>>())));
    assert_eq!(replies, ["OK", "QUEUED", "[OK]"]);

    let mut mover = begin_move(&nodes, 0, "{b}4");
    let mut flusher = send(&nodes, &["flushall"]);
    assert_eq!(run(source, "DBSIZE"), "2");
    ok(&nodes[1], "CLIENT UNPAUSE");
    assert_eq!([flat(&mover.reply()), flat(&flusher.reply())], ["OK", "OK"]);
    assert_eq!([run(source, "DBSIZE"), run(&nodes[1], "DBSIZE")], ["0", "4"]);
}

#[test]
fn a_big_move_goes_on_when_its_key_expires_or_is_evicted() {
    let nodes = cluster();
    let (source, target, ask) = (&nodes[0], &nodes[1], format!("ASK 3300 {}", nodes.address(1)));
    ok(target, "CLIENT PAUSE 600000 WRITE");
    // In a transaction the move would get no thread. One write lets the key expire only after the move has begun.
    let mut mover = source.client();
    mover
        .raw(format!("PEXPIRE {{b}}1 1000\r\nMIGRATE 127.0.0.1 {} {{b}}1 0 600000\r\n", target.port).as_bytes())
        .unwrap();
    assert_eq!(flat(&mover.reply()), "1");
    wait_for(source, "DBSIZE", "4");
    // A writer that was sent to the target now would be ahead of the value.
    let mut writer = send(&nodes, &["append", "{b}1", "y"]);
    assert_eq!(source.number("blocked_clients"), 2);
    ok(target, "CLIENT UNPAUSE");
    assert_eq!([flat(&mover.reply()), flat(&writer.reply())], ["OK", &ask]);
    wait_for(target, "INFO stats", "expired_keys:1\r");

    let mut mover = begin_move(&nodes, 0, "{b}2");
    ok(source, "CONFIG SET maxmemory-policy allkeys-random maxmemory 1");
    wait_for(source, "DBSIZE", "0");
    ok(source, "CONFIG SET maxmemory 0");
    ok(target, "CLIENT UNPAUSE");
    assert_eq!([flat(&mover.reply()), length_at_target(&nodes, "{b}2")], ["OK", LEN]);
    nodes[3].wait_for_offset_of(source);
    assert_eq!([run(&nodes[3], "DBSIZE"), run(target, "DBSIZE")], ["0", "1"]);
}

#[test]
fn a_big_value_that_is_on_its_way_arrives_when_the_source_loses_the_slot() {
    let nodes = cluster();
    let (source, target, moved) = (&nodes[0], &nodes[1], format!("MOVED 3300 {}", nodes.address(1)));
    let mut mover = begin_move(&nodes, 0, "{b}1");
    let mut writer = send(&nodes, &["append", "{b}1", "y"]);
    // `SETSLOT` would wait for the end of the pause.
    for line in ["MULTI", "CLUSTER DELSLOTS 3300", "CLUSTER ADDSLOTS 3300", "CLUSTER BUMPEPOCH"] {
        run(target, line);
    }
    assert!(run(target, "EXEC").starts_with("[OK OK BUMPED "));
    wait_for(source, "STRLEN {b}1", &moved);
    ok(source, "CLUSTER SETSLOT 3300 STABLE TIMEOUT 0");
    wait_for(source, "DBSIZE", "0");
    ok(target, "CLIENT UNPAUSE");
    assert_eq!([flat(&mover.reply()), flat(&writer.reply())], ["OK", &moved]);
    assert_eq!([run(target, "STRLEN {b}1"), run(target, "DBSIZE")], [LEN, "1"]);
    nodes[3].wait_for_offset_of(source);
    assert_eq!(run(&nodes[3], "DBSIZE"), "0");
}

#[test]
fn a_planned_failover_waits_for_a_big_move_and_a_takeover_keeps_its_key() {
    let nodes = cluster();
    let mut mover = begin_move(&nodes, 0, "{b}1");
    ok(&nodes[3], "CLUSTER FAILOVER");
    wait_for(&nodes[0], "CLUSTER INFO", "mfstart_received");
    ok(&nodes[1], "CLIENT UNPAUSE");
    assert_eq!(flat(&mover.reply()), "OK");
    nodes.wait_for_primary(3);
    nodes.wait_for_replica(0, 3);
    assert_eq!(run(&nodes[3], "STRLEN {b}1"), format!("ASK 3300 {}", nodes.address(1)));

    let mut mover = begin_move(&nodes, 3, "{b}2");
    ok(&nodes[0], "CLUSTER FAILOVER TAKEOVER");
    nodes.wait_for_replica(3, 0);
    assert_eq!(run(&nodes[0], "APPEND {b}2 y"), "2000002");
    ok(&nodes[1], "CLIENT UNPAUSE");
    assert!(flat(&mover.reply()).starts_with("ERR This node lost its role"));
    nodes[3].wait_for_offset_of(&nodes[0]);
    assert_eq!(run(&nodes[3], "DEBUG DIGEST"), run(&nodes[0], "DEBUG DIGEST"));
}
