//! A slot whose move has stopped half-way loses no key to `--cluster fix` or to commands by hand.

use super::tools::cli;
use crate::support::groups::nodes::{Nodes, expect, ok, run, view, wait_for};
use crate::support::proxy::{Proxy, Route, Shape};
use crate::support::{PATIENCE, Product, have, holds_within, newest_products};
use std::time::Duration;

/// The slot of `{b}`, which node 0 has at first.
const SLOT: &str = "3300";
const KEYS: usize = 10;

fn key(number: usize) -> String {
    format!("{{b}}{number}")
}

/// Fills the slot, opens it, and moves so many of its keys.
fn move_some(nodes: &Nodes, source: usize, target: usize, count: usize) {
    for number in 0..KEYS {
        ok(&nodes[source], &format!("SET {} {number}", key(number)));
    }

    ok(&nodes[target], &format!("CLUSTER SETSLOT {SLOT} IMPORTING {}", nodes.ids[source]));
    ok(&nodes[source], &format!("CLUSTER SETSLOT {SLOT} MIGRATING {}", nodes.ids[target]));
    for number in 0..count {
        ok(&nodes[source], &format!("MIGRATE 127.0.0.1 {} {} 0 20000", nodes[target].port, key(number)));
    }
}

fn count_keys(nodes: &Nodes, at: usize) -> usize {
    nodes[at].int(&["CLUSTER", "COUNTKEYSINSLOT", SLOT]) as usize
}

fn open_slots(nodes: &Nodes, at: usize) -> String {
    view(&nodes[at], &nodes.ids[at]).into_iter().filter(|word| word.starts_with('[')).collect()
}

/// Waits until the nodes agree and no slot is open, and expects all keys at this node.
#[track_caller]
fn assert_has_all(nodes: &Nodes, owner: usize) {
    nodes.settle();
    for number in 0..KEYS {
        assert_eq!(run(&nodes[owner], &format!("GET {}", key(number))), number.to_string());
    }
}

/// A cluster whose nodes tell the tools an address that is so many milliseconds away, in each direction.
struct Distant {
    nodes: Nodes,
    proxies: Vec<Proxy>,
}

impl Distant {
    fn form(delay_ms: u64) -> Self {
        let nodes = Nodes::form(Product::Ours, &[], &[]);
        let delayed = move || Shape::new().delay(Duration::from_millis(delay_ms));
        let mut proxies = Vec::new();
        for server in nodes.running() {
            let port = server.port;
            let proxy = Proxy::start(move |_| Route::to(port).requests(delayed()).replies(delayed()));
            ok(server, &format!("CONFIG SET cluster-announce-port {}", proxy.port));
            proxies.push(proxy);
        }

        for server in nodes.running() {
            for proxy in &proxies {
                wait_for(server, "CLUSTER NODES", &format!(":{}@", proxy.port));
            }
        }
        Self { nodes, proxies }
    }

    fn fix(&self, tool: Product) {
        cli(tool, &format!("--cluster fix 127.0.0.1:{} --cluster-yes", self.proxies[0].port));
    }

    /// Sends the lines to a node by `redis-cli`, on one connection, and returns what that prints.
    fn send(&self, at: usize, lines: &[String]) -> String {
        let script = self.nodes[at].folder.file("commands");
        std::fs::write(&script, lines.join("\n") + "\n").unwrap();

        let mut command = std::process::Command::new("redis-cli");
        command.args(["-p", &self.proxies[at].port.to_string()]).stdin(std::fs::File::open(&script).unwrap());
        String::from_utf8(command.output().unwrap().stdout).unwrap()
    }
}

/// The tool gives the slot to the node with most keys: first the target, and then the source.
fn the_stock_fix_loses_no_key(tool: Product, delay_ms: u64) {
    let distant = Distant::form(delay_ms);
    for (source, target, moved) in [(0, 1, 7), (1, 2, 3)] {
        move_some(&distant.nodes, source, target, moved);
        distant.fix(tool);
        assert_has_all(&distant.nodes, 1);
    }
}

fn the_source_deletes_and_adds_the_slot(delay_ms: u64) {
    let distant = Distant::form(delay_ms);
    let nodes = &distant.nodes;
    move_some(nodes, 0, 1, 4);

    let lines = [format!("CLUSTER DELSLOTS {SLOT}"), format!("CLUSTER ADDSLOTS {SLOT}"), "CLUSTER BUMPEPOCH".into()];
    let printed = distant.send(0, &lines);
    assert!(printed.starts_with("OK\nOK\nBUMPED "), "{printed}");
    wait_for_epoch_of_source(nodes);
    assert_eq!([count_keys(nodes, 0), count_keys(nodes, 1)], [6, 4]);

    distant.fix(Product::Redis);
    assert_has_all(nodes, 0);
}

/// Only a source without keys accepts the first `SETSLOT`, unless `DELSLOTS` comes before it.
fn the_source_gives_the_slot_away_and_takes_it_back(delay_ms: u64) {
    for (moved, owner) in [(KEYS, 1), (4, 0)] {
        let distant = Distant::form(delay_ms);
        let nodes = &distant.nodes;
        move_some(nodes, 0, 1, moved);

        let mut lines = vec!["MULTI".to_owned()];
        if moved < KEYS {
            lines.push(format!("CLUSTER DELSLOTS {SLOT}"));
        }
        lines.extend([1, 0].map(|at| format!("CLUSTER SETSLOT {SLOT} NODE {}", nodes.ids[at])));
        lines.extend(["CLUSTER BUMPEPOCH".into(), "EXEC".into()]);
        let printed = distant.send(0, &lines);
        assert!(printed.contains("OK\nOK\nBUMPED "), "{printed}");
        wait_for_epoch_of_source(nodes);
        assert_eq!([count_keys(nodes, 0), count_keys(nodes, 1)], [KEYS - moved, moved]);
        assert_eq!(open_slots(nodes, 1), format!("[{SLOT}-<-{}]", nodes.ids[0]));

        distant.fix(Product::Redis);
        assert_has_all(nodes, owner);
    }
}

/// Waits until the target has heard the claim of node 0 after its `BUMPEPOCH`.
fn wait_for_epoch_of_source(nodes: &Nodes) {
    let epoch_at = |at: usize| view(&nodes[at], &nodes.ids[0]).swap_remove(6);
    assert!(holds_within(PATIENCE, || epoch_at(1) == epoch_at(0)));
}

#[test]
fn the_fix_of_redis_loses_no_key() {
    if have("redis-cli") {
        the_stock_fix_loses_no_key(Product::Redis, 50);
    }
}

#[test]
fn delslots_and_addslots_on_the_source_lose_no_key() {
    if have("redis-cli") {
        the_source_deletes_and_adds_the_slot(5);
    }
}

#[test]
fn setslot_to_the_target_and_back_loses_no_key() {
    if have("redis-cli") {
        the_source_gives_the_slot_away_and_takes_it_back(5);
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn no_key_is_lost_at_the_other_distances() {
    if !have("redis-cli") {
        return;
    }
    for delay_ms in [0, 5] {
        the_stock_fix_loses_no_key(Product::Redis, delay_ms);
    }
    for delay_ms in [0, 50] {
        the_source_deletes_and_adds_the_slot(delay_ms);
        the_source_gives_the_slot_away_and_takes_it_back(delay_ms);
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_fix_of_the_newest_peers_loses_no_key() {
    for tool in newest_products() {
        the_stock_fix_loses_no_key(tool, 50);
    }
}

/// The target takes the slot while the source has 7 of its keys.
fn finish_early(nodes: &Nodes) {
    move_some(nodes, 0, 1, 3);
    ok(&nodes[1], &format!("CLUSTER SETSLOT {SLOT} NODE {}", nodes.ids[1]));
    wait_for(&nodes[0], &format!("GET {}", key(9)), &format!("MOVED {SLOT} "));
    assert_keeps(nodes, 0);
}

#[track_caller]
fn assert_keeps(nodes: &Nodes, at: usize) {
    assert_eq!((count_keys(nodes, at), open_slots(nodes, at)), (7, format!("[{SLOT}->-{}]", nodes.ids[1])));
}

fn own_fix(nodes: &Nodes) -> String {
    format!("cli --cluster fix {}", nodes.address(0))
}

#[test]
fn kept_keys_outlive_a_restart_and_a_failover_and_overwrite_only_on_request() {
    let mut nodes = Nodes::form(Product::Ours, &[0], &["--repl-diskless-sync-delay", "0"]);
    finish_early(&nodes);
    ok(&nodes[3], "CLUSTER FAILOVER");
    nodes.wait_for_primary(3);
    nodes.wait_for_replica(0, 3);
    assert_keeps(&nodes, 3);

    nodes.all[3].shutdown(&["SAVE"]);
    nodes.all[3].restart();
    wait_for(&nodes[3], "CLUSTER INFO", "cluster_state:ok");
    assert_keeps(&nodes, 3);

    ok(&nodes[1], &format!("SET {} newer", key(9)));
    expect(&own_fix(&nodes), false, "--cluster-replace");
    assert_eq!(run(&nodes[1], &format!("GET {}", key(9))), "newer");
    expect(&format!("{} --cluster-replace", own_fix(&nodes)), true, "");
    assert_has_all(&nodes, 1);
}

#[test]
fn a_node_that_loses_its_last_slot_stays_a_primary_for_its_kept_keys() {
    let nodes = Nodes::apart(2, Product::Ours, &[]);
    ok(&nodes[0], &format!("CLUSTER ADDSLOTS {SLOT}"));
    ok(&nodes[1], "CLUSTER ADDSLOTSRANGE 0 3299 3301 16383");
    ok(&nodes[0], "CLUSTER SET-CONFIG-EPOCH 1");
    ok(&nodes[1], "CLUSTER SET-CONFIG-EPOCH 2");
    ok(&nodes[0], &format!("CLUSTER MEET 127.0.0.1 {}", nodes[1].port));
    nodes.settle();

    finish_early(&nodes);
    expect(&own_fix(&nodes), true, "");
    assert_has_all(&nodes, 1);
}

#[test]
fn closing_the_slot_deletes_the_kept_keys() {
    let nodes = Nodes::form(Product::Ours, &[], &[]);
    finish_early(&nodes);
    ok(&nodes[0], &format!("CLUSTER SETSLOT {SLOT} STABLE"));
    assert!(holds_within(PATIENCE, || count_keys(&nodes, 0) == 0));
    assert_eq!(count_keys(&nodes, 1), 3);
}

#[test]
fn a_deleted_key_does_not_return_when_the_slot_moves_back_to_the_node_that_kept_it() {
    let nodes = Nodes::form(Product::Ours, &[], &[]);
    finish_early(&nodes);
    ok(&nodes[1], &format!("SET {} newer", key(9)));
    assert_eq!(nodes[1].int(&["DEL", &key(9)]), 1);

    ok(&nodes[0], &format!("CLUSTER SETSLOT {SLOT} IMPORTING {}", nodes.ids[1]));
    ok(&nodes[1], &format!("CLUSTER SETSLOT {SLOT} MIGRATING {}", nodes.ids[0]));
    for number in 0..3 {
        ok(&nodes[1], &format!("MIGRATE 127.0.0.1 {} {} 0 20000", nodes[0].port, key(number)));
    }
    for at in [0, 1] {
        ok(&nodes[at], &format!("CLUSTER SETSLOT {SLOT} NODE {}", nodes.ids[0]));
    }

    nodes.settle();
    assert_eq!((nodes[0].int(&["EXISTS", &key(9)]), count_keys(&nodes, 0)), (0, 3));
}

#[test]
fn fix_moves_the_kept_keys_around_a_conflict_and_closing_the_slot_settles_that() {
    let nodes = Nodes::form(Product::Ours, &[], &[]);
    finish_early(&nodes);
    for number in [3, 6, 9] {
        ok(&nodes[1], &format!("SET {} newer", key(number)));
    }

    let fix = format!("{} --cluster-pipeline 2", own_fix(&nodes));
    expect(&fix, false, r#"both have 3 keys of slot 3300: "{b}3","{b}6","{b}9""#);
    expect(&fix, false, &format!("send {} CLUSTER SETSLOT {SLOT} STABLE", nodes.address(0)));
    assert_eq!((count_keys(&nodes, 0), count_keys(&nodes, 1)), (3, KEYS));

    ok(&nodes[0], &format!("CLUSTER SETSLOT {SLOT} STABLE"));
    assert!(holds_within(PATIENCE, || count_keys(&nodes, 0) == 0));
    assert_eq!([8, 9].map(|number| run(&nodes[1], &format!("GET {}", key(number)))), ["8", "newer"]);
}

/// `redis-cli` repeats a `MIGRATE` with `REPLACE` if it finds the values equal, and the slot may change hands meanwhile.
#[test]
fn migrate_sends_a_kept_key_but_overwrites_nothing() {
    let nodes = Nodes::form(Product::Ours, &[], &[]);
    finish_early(&nodes);
    ok(&nodes[1], &format!("SET {} newer", key(9)));

    let migrate =
        |number| run(&nodes[0], &format!("MIGRATE 127.0.0.1 {} {} 0 20000 REPLACE", nodes[1].port, key(number)));
    assert_eq!(migrate(8), "OK");
    assert!(migrate(9).contains("BUSYKEY"));
    assert_eq!([8, 9].map(|number| run(&nodes[1], &format!("GET {}", key(number)))), ["8", "newer"]);
}

/// The tool closes the slot on the node that has kept most keys, and takes it from an owner that has closed it too.
#[test]
fn the_fix_of_redis_finds_kept_keys() {
    if !have("redis-cli") {
        return;
    }
    let distant = Distant::form(5);
    let nodes = &distant.nodes;
    finish_early(nodes);

    // As in Redis, a ping at the wrong moment would cost the owner its keys.
    ok(&nodes[1], "DEBUG DROP-CLUSTER-PACKET-FILTER -2");
    distant.fix(Product::Redis);
    ok(&nodes[1], "DEBUG DROP-CLUSTER-PACKET-FILTER -1");
    assert_has_all(nodes, 0);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn our_fix_repairs_an_import_of_redis_7_whose_source_has_failed_over() {
    if !have("redis-server") {
        return;
    }
    // The odd nodes run Redis: the target, and a replica that takes no part.
    let nodes = Nodes::form(Product::Redis, &[2, 0], &["--repl-diskless-sync-delay", "0"]);
    let replica = 4;
    move_some(&nodes, 0, 1, 4);
    ok(&nodes[replica], "CLUSTER FAILOVER");
    nodes.wait_for_primary(replica);
    nodes.wait_for_replica(0, replica);
    wait_for(&nodes[1], "CLUSTER INFO", "cluster_state:fail");

    expect(&own_fix(&nodes), true, "");
    assert_has_all(&nodes, 1);
}
