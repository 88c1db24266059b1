//! Nodes fail, stop, hand over and come back.

use super::traffic::KeyWriter;
use crate::support::client::is_closing;
use crate::support::groups::nodes::{KEYS, Nodes, ok, run, view, wait_for};
use crate::support::{PATIENCE, Product, Server, holds_within, wait_until};

fn epoch(nodes: &Nodes, at: usize) -> u64 {
    view(&nodes[at], &nodes.ids[at])[6].parse().unwrap()
}

in_each_mix!(
    #[ignore = "nightly"]
    a_replica_replaces_a_killed_primary_which_returns_as_its_replica
);
fn a_replica_replaces_a_killed_primary_which_returns_as_its_replica(other: Product) {
    let mut nodes = Nodes::form(other, &[0, 1], &["--appendonly", "yes"]);
    for (old, new) in [(0, 3), (1, 4)] {
        let before = epoch(&nodes, old);
        ok(&nodes[old], &format!("SET {} kept", KEYS[old]));
        nodes[new].wait_for_offset_of(&nodes[old]);
        nodes.set("cluster-node-timeout", "2000");
        nodes.all[old].kill();
        nodes.wait_for_primary(new);
        nodes.set("cluster-node-timeout", "60000");
        assert!(epoch(&nodes, new) > before);
        assert_eq!(view(&nodes[2], &nodes.ids[old])[2], "master,fail");
        wait_for(&nodes[new], &format!("APPEND {} !", KEYS[old]), "5");
        nodes.all[old].restart();
        nodes.wait_for_replica(old, new);
        nodes[old].wait_for_offset_of(&nodes[new]);
        ok(&nodes[old], "READONLY");
        wait_for(&nodes[old], &format!("GET {}", KEYS[old]), "kept!");
        nodes.settle();
    }
}

in_each_mix!(a_planned_failover_and_a_stop_with_handover_lose_no_write);
fn a_planned_failover_and_a_stop_with_handover_lose_no_write(other: Product) {
    let mut nodes = Nodes::form(other, &[0], &[]);
    // The limits of a failover are not the subject, and a busy machine may exceed them.
    for server in nodes.running().filter(|server| server.product == Product::Ours) {
        ok(server, "CONFIG SET cluster-manual-failover-timeout 60000 shutdown-timeout 60");
    }
    let writer = KeyWriter::start(&nodes);
    assert_eq!(run(&nodes[0], "CLUSTER FAILOVER"), "ERR You should send CLUSTER FAILOVER to a replica");
    for (old, new) in [(0, 3), (3, 0)] {
        // Redis and Valkey give one vote for a shard in two node timeouts, unless that is short.
        if other != Product::Ours {
            nodes.set("cluster-node-timeout", "2000");
            std::thread::sleep(std::time::Duration::from_secs(4));
        }
        ok(&nodes[new], "CLUSTER FAILOVER");
        nodes.wait_for_primary(new);
        nodes.wait_for_replica(old, new);
        writer.wait_for_more();
    }
    assert_eq!(nodes[0].number("sync_partial_ok"), 1);
    nodes[0].ok(&["CONFIG", "SET", "shutdown-on-sigterm", "failover save"]);
    nodes[0].signal("TERM");
    assert!(nodes.all[0].wait_for_end().success());
    nodes[0].expect_log("has taken over: shutting down");
    nodes.wait_for_primary(3);
    writer.wait_for_more();
    let full_syncs = nodes[3].number("sync_full");
    nodes.all[0].restart();
    nodes.wait_for_replica(0, 3);
    assert_eq!(nodes[3].number("sync_full"), full_syncs);
    writer.finish(&nodes);
}

in_each_mix!(
    #[ignore = "nightly"]
    force_and_takeover_replace_a_frozen_primary
);
fn force_and_takeover_replace_a_frozen_primary(other: Product) {
    let nodes = Nodes::form(other, &[0, 1], &[]);
    for (old, new, word) in [(0, 3, "FORCE"), (1, 4, "TAKEOVER"), (3, 0, "TAKEOVER")] {
        nodes[old].freeze();
        ok(&nodes[new], &format!("CLUSTER FAILOVER {word}"));
        wait_for(&nodes[new], "ROLE", "[master ");
        wait_for(&nodes[2], &format!("GET {}", KEYS[old % 3]), &nodes.address(new));
        nodes[old].thaw();
        nodes.wait_for_replica(old, new);
        nodes.settle();
    }
}

#[test]
fn a_primary_that_is_replaced_during_a_script_reports_no_success_and_takes_the_new_data() {
    let nodes = Nodes::form(Product::Ours, &[0], &["--busy-reply-threshold", "10", "--appendonly", "yes"]);
    ok(&nodes[0], "SET b 0");
    nodes[3].wait_for_offset_of(&nodes[0]);
    // The script writes before and after its node has heard of the failover.
    let script = "redis.call('incr', KEYS[1]) repeat until redis.call('cluster', 'nodes'):find('myself,slave') \
        return redis.call('incr', KEYS[1])";
    let mut client = nodes[0].client();
    client.send(&["EVAL", script, "1", "b"]);
    wait_for(&nodes[0], "PING", "BUSY");
    ok(&nodes[3], "CLUSTER FAILOVER TAKEOVER");
    assert!(client.try_reply().is_err_and(|error| is_closing(error.kind())));
    wait_for(&nodes[0], "PING", "PONG");
    nodes.wait_for_replica(0, 3);
    assert_eq!(run(&nodes[3], "INCR b"), "1");
    nodes[0].wait_for_offset_of(&nodes[3]);
    assert_eq!(run(&nodes[0], "DEBUG DIGEST"), run(&nodes[3], "DEBUG DIGEST"));
}

#[test]
#[ignore = "nightly"]
fn writes_go_on_after_a_failover_that_gets_no_votes() {
    let nodes = Nodes::form(Product::Ours, &[0], &["--cluster-manual-failover-timeout", "1000"]);
    (0..3).for_each(|at| ok(&nodes[at], "DEBUG DROP-CLUSTER-PACKET-FILTER 5"));
    ok(&nodes[3], "CLUSTER FAILOVER");
    wait_for(&nodes[3], "CLUSTER INFO", "auth-req_sent");
    ok(&nodes[0], "SET b 1");
    wait_for(&nodes[3], "DBSIZE", "1");
    assert!(run(&nodes[3], "ROLE").starts_with("[slave "));
}

in_each_mix!(
    #[ignore = "nightly"]
    a_cluster_is_down_without_a_shard_or_a_majority_and_heals
);
fn a_cluster_is_down_without_a_shard_or_a_majority_and_heals(other: Product) {
    let mut nodes = Nodes::form(other, &[], &["--appendonly", "yes"]);
    ok(&nodes[0], "SET b 1");
    nodes.set("cluster-node-timeout", "1500");
    nodes.all[2].kill();
    wait_for(&nodes[0], "GET b", "CLUSTERDOWN The cluster is down");
    wait_for(&nodes[1], "CLUSTER INFO", "cluster_state:fail");
    assert_eq!(run(&nodes[0], "SPUBLISH b x"), "0");
    nodes.set("cluster-allow-pubsubshard-when-down", "no");
    assert_eq!(run(&nodes[0], "SPUBLISH b x"), "CLUSTERDOWN The cluster is down");
    nodes.set("cluster-allow-reads-when-down", "yes");
    assert_eq!(run(&nodes[0], "GET b"), "1");
    assert_eq!(run(&nodes[0], "SET b 2"), "CLUSTERDOWN The cluster is down and only accepts read commands");
    nodes.set("cluster-require-full-coverage", "no");
    wait_for(&nodes[0], "SET b 2", "OK");
    nodes.all[1].kill();
    wait_for(&nodes[0], "SET b 2", "CLUSTERDOWN");
    [1, 2].into_iter().for_each(|at| nodes.all[at].restart());
    // A primary counts as failed for two node timeouts, and the restarted nodes have the long one again.
    nodes.set("cluster-node-timeout", "1500");
    nodes.settle();
    assert_eq!(run(&nodes[0], "INCR b"), "3");
}

in_each_mix!(
    #[ignore = "nightly"]
    a_spare_replica_moves_to_a_primary_that_has_lost_its_own
);
fn a_spare_replica_moves_to_a_primary_that_has_lost_its_own(other: Product) {
    let mut nodes = Nodes::form(other, &[0, 0, 1], &["--cluster-allow-replica-migration", "no"]);
    ok(&nodes[1], "SET c 1");
    nodes.set("cluster-node-timeout", "2000");
    nodes.all[5].kill();
    nodes.running().for_each(|server| wait_for(server, "CLUSTER NODES", "slave,fail "));
    nodes.set("cluster-allow-replica-migration", "yes");
    // The replica with the smaller id moves.
    let (moves, stays) = if nodes.ids[3] < nodes.ids[4] { (3, 4) } else { (4, 3) };
    nodes.wait_for_replica(moves, 1);
    nodes.wait_for_replica(stays, 0);
    assert_eq!(run(&nodes[moves], "KEYS *"), "[c]");
}

in_each_mix!(
    #[ignore = "nightly"]
    nodes_restart_one_after_another_with_their_ids_slots_and_keys
);
fn nodes_restart_one_after_another_with_their_ids_slots_and_keys(other: Product) {
    let mut nodes = Nodes::form(other, &[0], &["--appendonly", "yes"]);
    let writer = KeyWriter::start(&nodes);
    for at in 0..4 {
        nodes[at].signal("TERM");
        assert!(nodes.all[at].wait_for_end().success());
        nodes.all[at].restart();
        assert_eq!(run(&nodes[at], "CLUSTER MYID"), nodes.ids[at]);
        nodes.settle();
        nodes.wait_for_replica(3, 0);
        writer.wait_for_more();
    }
    writer.finish(&nodes);
}

in_each_mix!(
    #[ignore = "nightly"]
    a_forgotten_replica_is_reset_and_joins_another_shard
);
fn a_forgotten_replica_is_reset_and_joins_another_shard(other: Product) {
    let mut nodes = Nodes::form(other, &[0, 1], &["--appendonly", "yes"]);
    (0..2).for_each(|at| ok(&nodes[at], &format!("SET {} 1", KEYS[at])));
    assert_eq!(run(&nodes[0], "CLUSTER RESET"), "ERR CLUSTER RESET can't be called with master nodes containing keys");
    nodes[4].wait_for_offset_of(&nodes[1]);
    (0..4).for_each(|at| ok(&nodes[at], &format!("CLUSTER FORGET {}", nodes.ids[4])));
    ok(&nodes[4], "CLUSTER RESET HARD");
    nodes.all[4].shutdown(&[]);
    nodes.all[4].restart();
    let (id, lone) = (run(&nodes[4], "CLUSTER MYID"), run(&nodes[4], "CLUSTER NODES"));
    assert_eq!((lone.lines().count(), run(&nodes[4], "DBSIZE")), (1, "0".into()));
    let forgotten = std::mem::replace(&mut nodes.ids[4], id);
    ok(&nodes[4], &format!("CLUSTER MEET 127.0.0.1 {}", nodes[1].port));
    wait_until(PATIENCE, || !view(&nodes[4], &nodes.ids[0]).is_empty());
    ok(&nodes[4], &format!("CLUSTER REPLICATE {}", nodes.ids[0]));
    nodes.wait_for_replica(4, 0);
    assert_eq!(run(&nodes[4], "KEYS *"), "[b]");
    nodes.running().for_each(|server| assert_eq!(view(server, &forgotten), [""; 0]));
}

#[test]
fn a_replica_does_not_copy_a_stranger_at_the_address_of_its_primary() {
    let mut nodes = Nodes::apart(2, Product::Ours, &[]);
    ok(&nodes[0], "CLUSTER ADDSLOTSRANGE 0 16383");
    ok(&nodes[0], &format!("CLUSTER MEET 127.0.0.1 {}", nodes[1].port));
    nodes.settle();
    ok(&nodes[1], &format!("CLUSTER REPLICATE {}", nodes.ids[0]));
    ok(&nodes[0], "SET key own");
    nodes.wait_for_replica(1, 0);
    wait_for(&nodes[1], "DBSIZE", "1");
    nodes.all[0].kill();
    let mut stranger = Server::prepare(Product::Ours, &[]);
    stranger.port = nodes[0].port;
    stranger.restart();
    let refusal = format!("is not node {}", nodes.ids[0]);
    nodes[1].expect_log(&refusal);
    assert_eq!((run(&nodes[1], "DBSIZE").as_str(), stranger.number("sync_full")), ("1", 0));
}

#[test]
fn nodes_that_all_restart_at_other_addresses_find_each_other_by_name() {
    let mut nodes = Nodes::form(Product::Ours, &[], &["--cluster-announce-hostname", "localhost"]);
    nodes.running().for_each(|server| ok(server, "CLUSTER SAVECONFIG"));
    nodes.all.iter_mut().for_each(Server::kill);
    for server in &mut nodes.all {
        let path = server.folder.file("nodes.conf");
        // Nobody listens at the address that the file then names.
        std::fs::write(&path, std::fs::read_to_string(&path).unwrap().replace("127.0.0.1:", "127.0.0.2:")).unwrap();
        server.restart();
    }
    for server in nodes.running() {
        let has_found = |at: usize| view(server, &nodes.ids[at])[1].starts_with(&nodes.address(at));
        assert!(holds_within(PATIENCE, || (0..3).all(has_found)), "{}", run(server, "CLUSTER NODES"));
    }
    nodes.settle();
}
