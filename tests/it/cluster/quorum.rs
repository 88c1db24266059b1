//! Shards that are commit quorums, with real processes. `tests/faults/quorum/` has the partitions.

use super::tools::{check, cli};
use super::traffic::{KeyWriter, ListWriters};
use crate::support::faulty_disk::FaultyDisk;
use crate::support::groups::nodes::{KEYS, Nodes, expect, flat, ok, reshard, run, view, wait_for};
use crate::support::groups::voters::found;
use crate::support::groups::voting_shards::{OPTIONS, members, shards, wait_for_voters};
use crate::support::{Client, PATIENCE, Product, have, holds_within, wait_until};

/// A cluster that is one shard: node 0 has all slots.
pub fn one_shard(more: &[&str]) -> Nodes {
    let nodes = Nodes::apart(3, Product::Ours, &[&OPTIONS, more].concat());
    ok(&nodes[0], "CLUSTER ADDSLOTSRANGE 0 16383");
    found(&nodes[0]);
    for replica in [1, 2] {
        ok(&nodes[replica], &format!("CLUSTER MEET 127.0.0.1 {}", nodes[0].port));
        wait_for(&nodes[replica], &format!("CLUSTER REPLICATE {}", nodes.ids[0]), "OK");
    }
    wait_for_voters(&nodes, 0);
    nodes.set("cluster-manual-failover-timeout", "60000");
    nodes.settle();
    nodes
}

#[track_caller]
pub fn fail_over(nodes: &Nodes, shard: [usize; 3], successor: usize, mode: &str) {
    ok(&nodes[successor], &format!("CLUSTER FAILOVER{mode}"));
    nodes.wait_for_primary(successor);
    let is_other = |at: &usize| *at != successor && nodes[*at].launched();
    shard.into_iter().filter(is_other).for_each(|replica| nodes.wait_for_replica(replica, successor));
}

#[test]
fn a_shard_replaces_a_killed_primary_long_before_its_timers() {
    let mut nodes = one_shard(&["--quorum-failover-after", "600000"]);
    nodes.set("cluster-node-timeout", "600000");
    wait_for(&nodes[0], "INFO replication", "quorum_survives_primary_loss:1");
    ok(&nodes[0], "SET k v");

    nodes.all[0].kill();
    wait_until(PATIENCE, || [1, 2].into_iter().any(|at| run(&nodes[at], "GET k") == "v"));
}

#[test]
fn each_kind_of_manual_failover_is_an_election_of_the_voters() {
    let nodes = one_shard(&[]);
    let writer = KeyWriter::start(&nodes);
    for (successor, mode) in [(1, ""), (2, " FORCE"), (0, " TAKEOVER")] {
        let epoch = nodes[successor].number("quorum_epoch");
        fail_over(&nodes, [0, 1, 2], successor, mode);
        wait_for_voters(&nodes, successor);
        assert!(nodes[successor].number("quorum_epoch") > epoch);
        writer.wait_for_more();
    }
    writer.finish(&nodes);
}

#[test]
fn a_primary_whose_disk_hangs_redirects_to_its_successor() {
    let disk = FaultyDisk::new();
    let mut nodes = one_shard(&["--appendonly", "yes", "--appendfsync", "always"]);
    nodes.all[1].shutdown(&[]);
    nodes.all[1].env = disk.env();
    nodes.all[1].restart();
    nodes.wait_for_replica(1, 0);
    wait_for_voters(&nodes, 0);
    fail_over(&nodes, [0, 1, 2], 1, " FORCE");
    wait_for_voters(&nodes, 1);
    wait_for(&nodes[1], "SET k v", "OK");
    nodes.set("quorum-failover-after", "1000");

    disk.set("hang", true);
    let set = |at: usize| {
        let reply = nodes[at].client().try_call(&["SET", "k", "w"]);
        reply.map(|reply| crate::support::client::text(&reply)).unwrap_or_default()
    };
    wait_until(PATIENCE, || {
        let reply = set(1);
        reply.starts_with("MOVED")
            && [0, 2].into_iter().any(|at| reply.ends_with(&nodes.address(at)) && set(at) == "OK")
    });
}

#[test]
fn a_shard_that_cannot_save_its_files_pauses_between_elections_and_recovers() {
    let nodes = one_shard(&[]);
    wait_for(&nodes[0], "SET k v", "OK");
    // No file can replace a folder.
    let files = [0, 1, 2].map(|at| nodes[at].folder.file("nodes.conf"));
    for file in &files {
        wait_until(PATIENCE, || std::fs::remove_file(file).is_ok() && std::fs::create_dir(file).is_ok());
    }
    let began = std::time::Instant::now();
    ok(&nodes[1], "CLUSTER FAILOVER FORCE");
    let handovers = || nodes.running().map(|node| node.log().matches("Handing the shard over").count()).sum::<usize>();
    wait_until(PATIENCE, || handovers() >= 5);
    // Only the first handover of each of the three nodes needs no pause of a second or more.
    assert!(handovers() as u64 <= 3 + began.elapsed().as_secs(), "{}", nodes[1].log());
    for file in &files {
        std::fs::remove_dir(file).unwrap();
    }
    let get = |node: &crate::support::Server| node.client().try_call(&["GET", "k"]).ok();
    wait_until(PATIENCE, || nodes.running().any(|node| get(node).is_some_and(|reply| reply.as_bytes() == Some(b"v"))));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_lone_voter_takes_nothing_over_until_it_is_forced_and_has_replicas() {
    let mut nodes = one_shard(&[]);
    wait_for(&nodes[0], "SET k v", "OK");
    nodes[2].wait_for_offset_of(&nodes[0]);
    [0, 1].into_iter().for_each(|at| nodes.all[at].kill());
    ok(&nodes[2], "CLUSTER FAILOVER TAKEOVER");
    nodes[2].expect_log("no majority of the voters answers");
    assert!(run(&nodes[2], "SET k other").starts_with("MOVED"));
    assert!(run(&nodes[2], "REPLICAOF NO ONE").contains("not allowed in cluster mode"));
    wait_for(&nodes[2], "REPLICAOF NO ONE FORCE ANYWAY", "OK but");
    nodes.wait_for_primary(2);
    // One old node has only its place in the cluster left, and a new machine replaces the other.
    let voter_file = nodes[0].folder.file(&format!("quorum-{}.voter", nodes[0].port));
    std::fs::remove_file(voter_file).unwrap();
    nodes.all[0].restart();
    nodes.wait_for_replica(0, 2);
    let new = nodes.add(&[]);
    let line = format!("cli --cluster add-node {} {} --cluster-slave", nodes.address(new), nodes.address(2));
    expect(&line, true, "[OK] New node added correctly.");
    wait_for(&nodes[2], "GET k", "v");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn our_tool_leaves_no_shard_without_its_voters() {
    let mut nodes = Nodes::apart(3, Product::Ours, &OPTIONS);
    let create = format!("cli --cluster create {} --cluster-yes", [0, 1, 2].map(|at| nodes.address(at)).join(" "));
    expect(&create, false, "use --cluster-replicas 2");
    expect(&format!("{create} --cluster-replicas 2"), true, "[OK] All 16384 slots covered.");
    ok(&nodes[0], "SET k v");
    let new = nodes.add(&[]);
    expect(&format!("cli --cluster add-node {} {}", nodes.address(new), nodes.address(0)), true, "[OK] New node");
    expect(&reshard(&nodes, 0, new, 1), false, "add its replicas before it gets slots");
    let replica = nodes.add(&[]);
    let add = format!("cli --cluster add-node {} {} --cluster-slave", nodes.address(replica), nodes.address(0));
    expect(&add, true, &format!("Automatically selected master {}", nodes.address(new)));
    let check = format!("cli --cluster check {}", nodes.address(0));
    expect(&check, true, "[OK] All 16384 slots covered.");
    let remove = |at: usize| format!("cli --cluster del-node {} {}", nodes.address(0), nodes.ids[at]);
    expect(&remove(1), true, "CLUSTER RESET");
    expect(&remove(2), false, "no majority of voters");
    ok(&nodes[0], "CONFIG SET quorum-timeout 100");
    nodes.all[2].kill();
    wait_for(&nodes[0], "INFO replication", "quorum_state:no-quorum");
    expect(&check, false, "its quorum_state is no-quorum");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_winner_takes_its_slots_from_the_data_and_not_from_an_old_file() {
    let mut nodes = shards(&["--appendonly", "yes", "--cluster-require-full-coverage", "no"]);
    // Every second slot of a range makes the slot ownership longer than any record of a group outside a cluster.
    let slots: Vec<String> = (0..3000).step_by(2).map(|slot| slot.to_string()).collect();
    let file = nodes[3].folder.file("nodes.conf");
    let old = std::fs::read(&file).unwrap();
    ok(&nodes[0], &format!("CLUSTER DELSLOTS {}", slots.join(" ")));
    ok(&nodes[0], &format!("CLUSTER SETSLOT 3300 MIGRATING {}", nodes.ids[1]));
    nodes[3].wait_for_offset_of(&nodes[0]);
    nodes[3].call(&["BGREWRITEAOF"]);
    wait_for(&nodes[3], "INFO persistence", "aof_rewrite_scheduled:0");
    wait_for(&nodes[3], "INFO persistence", "aof_rewrite_in_progress:0");
    let owned = view(&nodes[0], &nodes.ids[0]).split_off(8);
    [0, 3].into_iter().for_each(|at| nodes.all[at].kill());
    std::fs::write(&file, old).unwrap();
    nodes.all[3].restart();
    wait_for(&nodes[3], "CLUSTER FAILOVER FORCE", "OK");
    nodes.wait_for_primary(3);
    assert_eq!(view(&nodes[3], &nodes.ids[3]).split_off(8), owned);
    wait_for(&nodes[3], &format!("GET {}", KEYS[0]), &format!("ASK 3300 {}", nodes.address(1)));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_claim_of_another_shard_deletes_no_key() {
    let nodes = shards(&[]);
    wait_for(&nodes[0], &format!("SET {} kept", KEYS[0]), "OK");
    ok(&nodes[1], &format!("CLUSTER SETSLOT 3300 IMPORTING {}", nodes.ids[0]));
    ok(&nodes[1], &format!("CLUSTER SETSLOT 3300 NODE {}", nodes.ids[1]));
    nodes[0].expect_log("Another node claims what this shard's commit quorum owns");
    ok(&nodes[1], "CLUSTER DELSLOTS 3300");
    nodes.settle();
    assert_eq!(run(&nodes[0], &format!("GET {}", KEYS[0])), "kept");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_winner_that_the_bus_does_not_know_hands_the_shard_back() {
    let mut nodes = one_shard(&["--quorum-failover-after", "1000", "--appendonly", "yes"]);
    wait_for(&nodes[0], "SET k v", "OK");
    nodes.all[2].kill();
    std::fs::remove_file(nodes[2].folder.file("nodes.conf")).unwrap();
    nodes.all[2].restart();
    wait_for(&nodes[2], "INFO replication", "quorum_is_voter:1");
    ok(&nodes[2], "CONFIG SET replica-priority 1");
    wait_for_voters(&nodes, 0);
    nodes[0].freeze();
    let has_won = holds_within(PATIENCE, || nodes[1].info("role") == "master" && run(&nodes[1], "GET k") == "v");
    nodes[0].thaw();
    assert!(has_won);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_stock_tool_creates_grows_and_shrinks_a_cluster_of_quorums_under_load() {
    if !have("redis-cli") {
        return;
    }
    let mut nodes = Nodes::apart(9, Product::Ours, &OPTIONS);
    let addresses: Vec<String> = (0..9).map(|at| nodes.address(at)).collect();
    cli(Product::Ours, &format!("--cluster create {} --cluster-replicas 2 --cluster-yes", addresses.join(" ")));
    for primary in 0..3 {
        found(&nodes[primary]);
        wait_for_voters(&nodes, primary);
    }
    let load = ListWriters::start(&nodes);
    let new = [(); 3].map(|()| nodes.add(&[]));
    for at in new {
        let role = if at == new[0] {
            String::new()
        } else {
            format!(" --cluster-slave --cluster-master-id {}", nodes.ids[new[0]])
        };
        cli(Product::Ours, &format!("--cluster add-node {} {}{role}", nodes.address(at), nodes.address(0)));
        wait_for(&nodes[at], "CLUSTER INFO", "cluster_state:ok");
        (0..at).for_each(|old| wait_for(&nodes[old], "CLUSTER NODES", &nodes.ids[at]));
        (0..at).for_each(|old| wait_for(&nodes[at], "CLUSTER NODES", &nodes.ids[old]));
    }
    found(&nodes[new[0]]);
    wait_for_voters(&nodes, new[0]);
    for (from, to) in [(0, new[0]), (new[0], 0)] {
        let route = format!("--cluster-from {} --cluster-to {}", nodes.ids[from], nodes.ids[to]);
        nodes.settle();
        cli(Product::Ours, &format!("--cluster reshard {} {route} --cluster-slots 10 --cluster-yes", nodes.address(2)));
        load.wait_for_more();
    }
    for at in new.into_iter().rev() {
        nodes.settle();
        cli(Product::Ours, &format!("--cluster del-node {} {}", nodes.address(0), nodes.ids[at]));
        assert_eq!(nodes[at].info("quorum_state"), "founding");
        nodes.all[at].kill();
    }
    check(Product::Ours, &nodes);
    load.finish(&nodes);
}

/// Slot 3300, with the keys `{b}1` to `{b}3`, is open from shard 0 to shard 1.
fn open_slot() -> Nodes {
    let nodes = shards(&[]);
    (1..=3).for_each(|n| wait_for(&nodes[0], &format!("SET {{b}}{n} old"), "OK"));
    wait_for(&nodes[1], &format!("CLUSTER SETSLOT 3300 IMPORTING {}", nodes.ids[0]), "OK");
    ok(&nodes[0], &format!("CLUSTER SETSLOT 3300 MIGRATING {} TIMEOUT 0", nodes.ids[1]));
    nodes
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_key_that_may_have_a_copy_at_the_target_cannot_be_deleted() {
    const FROZEN: &str = "TRYAGAIN Slot 3300 takes no write";
    let nodes = open_slot();
    let migrate = |key: &str, ms: u32| format!("MIGRATE 127.0.0.1 {} {key} 0 {ms}", nodes[1].port);
    ok(&nodes[0], &migrate("{b}1", 60_000));
    // A refusal is sure, and so is a failure before any key has left.
    assert!(run(&nodes[0], &format!("{} AUTH2 nobody wrong", migrate("{b}2", 60_000))).contains("WRONGPASS"));
    let mut client = nodes[0].client();
    let replies = ["MULTI", &migrate("{b}2", 60_000), "EXEC"]
        .map(|line| flat(&client.call(&line.split(' ').collect::<Vec<_>>())));
    assert!(replies[2].contains("has to wait for the commit quorum"), "{replies:?}");
    fail_over(&nodes, members(0), 3, "");
    wait_for(&nodes[3], "SET {b}2 new", "OK");
    // Nothing would close the slot on the old primary, and `redis-cli` would refuse to reshard for good.
    assert!(!run(&nodes[0], "CLUSTER NODES").contains("[3300"));

    // The target reads the key, but runs the command only after the source has given up.
    ok(&nodes[1], "CLIENT PAUSE 600000 WRITE");
    wait_until(PATIENCE, || {
        assert!(run(&nodes[3], &migrate("{b}2", 300)).starts_with("IOERR"));
        run(&nodes[3], "SET {b}2 new").starts_with(FROZEN)
    });
    ok(&nodes[1], "CLIENT UNPAUSE");
    assert!(run(&nodes[3], "DEL {b}2").starts_with(FROZEN));
    assert!(run(&nodes[3], "EVAL return(redis.call('del',KEYS[1])) 1 {b}2").starts_with(FROZEN));
    fail_over(&nodes, members(0), 6, "");
    wait_for(&nodes[6], "GET {b}2", "new");
    assert!(run(&nodes[6], "DEL {b}2").starts_with(FROZEN));
    nodes[6].expect_log("A MIGRATE of slot 3300 was interrupted");

    // Whether or not the key has arrived, a copy is what the source must expect.
    ok(&nodes[6], &format!("{} COPY REPLACE", migrate("{b}2", 60_000)));
    expect(&format!("cli --cluster fix {} --cluster-replace --cluster-yes", nodes.address(2)), true, "");
    assert_eq!(["GET {b}2", "DEL {b}2", "GET {b}3"].map(|line| run(&nodes[1], line)), ["new", "1", "old"]);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_target_refuses_the_keys_of_a_turn_that_is_over() {
    let nodes = open_slot();
    let resp::Value::Bulk(payload) = nodes[0].call(&["DUMP", "{b}1"]) else { panic!("the key exists") };
    let take_turn = || {
        let mut source = nodes[1].client();
        source.ok(&["ASKING"]);
        source
    };
    let restore = |source: &mut Client| {
        let mut request = Vec::new();
        resp::encode_command(&mut request, [&b"RESTORE-ASKING"[..], b"{b}1", b"0", &payload, b"REPLACE"].into_iter());
        source.raw(&request).unwrap();
        flat(&source.reply())
    };
    let mut overtaken = take_turn();
    assert_eq!(restore(&mut overtaken), "OK");
    // Several MIGRATEs of one slot wait for each other.
    let mut movers = ["{b}1", "{b}2", "{b}3"].map(|key| {
        let mut mover = nodes[0].client();
        mover.send(&["MIGRATE", "127.0.0.1", &nodes[1].port.to_string(), key, "0", "60000", "REPLACE"]);
        mover
    });
    assert_eq!(movers.each_mut().map(|mover| flat(&mover.reply())), ["OK"; 3]);
    assert!(restore(&mut overtaken).starts_with("TRYAGAIN The key comes too late"));
    let mut too_late = take_turn();
    ok(&nodes[1], &format!("CLUSTER SETSLOT 3300 NODE {} TIMEOUT 0", nodes.ids[1]));
    ok(&nodes[1], "SET {b}1 new");
    assert!(restore(&mut too_late).starts_with("TRYAGAIN The key comes too late"));
    assert_eq!(run(&nodes[1], "GET {b}1"), "new");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_rolling_restart_of_quorums_under_load_loses_no_write() {
    let mut nodes = shards(&["--shutdown-on-sigterm", "failover", "--shutdown-timeout", "60", "--appendonly", "yes"]);
    let load = ListWriters::start(&nodes);
    for at in members(0).into_iter().chain([1]) {
        nodes[at].signal("TERM");
        assert!(nodes.all[at].wait_for_end().success());
        load.wait_for_more();
        nodes.all[at].restart();
        wait_for(&nodes[at], "INFO replication", "quorum_state:following");
        wait_for(&nodes[at], "INFO replication", "master_link_status:up");
        nodes.settle();
    }
    load.finish(&nodes);
}

#[test]
fn a_forced_shard_serves_with_its_spares_and_the_old_side_joins_it() {
    let mut nodes = one_shard(&[]);
    for _ in 0..2 {
        let spare = nodes.add(&[]);
        ok(&nodes[spare], &format!("CLUSTER MEET 127.0.0.1 {}", nodes[0].port));
        wait_for(&nodes[spare], &format!("CLUSTER REPLICATE {}", nodes.ids[0]), "OK");
        wait_for(&nodes[spare], "INFO replication", "quorum_state:following");
    }
    nodes.settle();
    wait_for(&nodes[0], "SET k before", "OK");
    for at in [0, 1] {
        nodes[at].freeze();
    }
    for spare in [3, 4] {
        wait_for(&nodes[2], "REPLICAOF NO ONE FORCE PREVIEW", &format!(":{} has the data", nodes[spare].port));
    }
    wait_for(&nodes[2], "REPLICAOF NO ONE FORCE ANYWAY", "OK");
    wait_for(&nodes[2], "SET k forced", "OK");
    for at in [0, 1] {
        nodes[at].thaw();
    }
    [0, 1].into_iter().for_each(|at| nodes.wait_for_replica(at, 2));
    nodes.settle();
    wait_for(&nodes[2], "GET k", "forced");
}
