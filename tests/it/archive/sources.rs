//! Groups and clusters under a writer, through failovers and moves of slots. `minio.rs` runs the same at full size.

use super::ledger::{LedgerWriter, TAGS, key, read};
use super::{Archive, address, now_ms};
use crate::support::client::texts;
use crate::support::groups::nodes;
use crate::support::groups::nodes::{Nodes, ok, run};
use crate::support::groups::voters::Voters;
use crate::support::router::Router;
use crate::support::sentinel::{Group, NAME, Sentinel};
use crate::support::{BUS_OFFSET, PATIENCE, Product, Server, have, holds_within, wait_until};
use base::slots::slot_of;

/// How hard a scenario is.
pub struct Size<'a> {
    pub rate: u64,
    /// Failovers; in a cluster each comes with moves of slots.
    pub rounds: usize,
    pub moments: usize,
    pub options: &'a [&'a str],
    /// Runs once in each round.
    pub disturb: &'a mut dyn FnMut(&mut Archive, &LedgerWriter, usize),
}

fn restored_counts(archive: &Archive, options: &[&str]) -> Vec<u64> {
    let server = archive.restored(options);
    read(&mut Router::new(vec![server.port], false))
}

/// Waits until the archive offers the present, while writes go on.
#[track_caller]
pub fn wait_for_present(archive: &Archive) {
    let wanted_ms = now_ms();
    let is_offered = || {
        std::thread::sleep(std::time::Duration::from_millis(300));
        archive.spans().iter().any(|(first_ms, last_ms)| *last_ms >= wanted_ms && first_ms < last_ms)
    };
    assert!(holds_within(3 * PATIENCE, is_offered), "{}\n{}", archive.tool("archive list", &[]).1, archive.log());
}

fn finish(archive: &mut Archive, writer: LedgerWriter) -> super::ledger::Ledger {
    wait_for_present(archive);
    let ledger = writer.stop();
    archive.stop();
    ledger
}

/// Kills the primary of a group with sentinels, again and again.
pub fn sentinel_group(product: Product, archive: &mut Archive, size: Size) {
    let mut group = Group::start(product, 2, &[]);
    // Only a primary that the test has killed is found down, however slow the machine is.
    let (sentinel, mut primary) = (&Sentinel::start(product, &group.watched(1, 60_000, "")), 0);
    sentinel.wait_to_know(2, 0);
    archive.start(&address(sentinel), size.options);
    archive.expect_log("Following");
    let feeder = archive.log().split("Following ").nth(1).unwrap().split(' ').next().unwrap().to_owned();
    assert_eq!(
        feeder == address(&group.0[0]),
        product == Product::Ours,
        "only Rekindle's primary does not count an archiver"
    );
    let writer = LedgerWriter::start(Router::new(group.0.iter().map(|server| server.port).collect(), false), size.rate);
    for round in 0..size.rounds {
        wait_for_present(archive);
        group.0[primary].kill();
        sentinel.ok(&["SENTINEL", "SET", NAME, "down-after-milliseconds", "1500"]);
        let port = sentinel.wait_for_switch_from(group.0[primary].port);
        wait_until(PATIENCE, || sentinel.primary("port") == port.to_string());
        sentinel.ok(&["SENTINEL", "SET", NAME, "down-after-milliseconds", "60000"]);
        group.0[primary].restart_with(&["--replicaof", "127.0.0.1", &port.to_string()]);
        primary = group.number_of(port);
        (size.disturb)(archive, &writer, round);
        let is_linked = |server: &Server| server.port == port || server.info("master_link_status") == "up";
        wait_until(PATIENCE, || group.0.iter().all(is_linked));
        let is_known = |replica: &&std::collections::BTreeMap<String, String>| replica["flags"] == "slave";
        wait_until(PATIENCE, || sentinel.list("REPLICAS").iter().filter(is_known).count() == 2);
    }
    finish(archive, writer).check(archive, size.moments, |options| restored_counts(archive, options));
}

/// Kills the leader of a commit quorum, again and again.
pub fn commit_quorum(archive: &mut Archive, size: Size) {
    let mut group = Voters::start(&["--quorum-failover-after", "1000", "--appendonly", "yes"]);
    archive.start(&address(&group.0[1]), size.options);
    archive.expect_log("Following");
    let writer = LedgerWriter::start(Router::new(group.0.iter().map(|server| server.port).collect(), false), size.rate);
    let leader = |group: &Voters| {
        group.0.iter().position(|server| server.launched() && server.info("quorum_state") == "leading")
    };
    for round in 0..size.rounds {
        wait_for_present(archive);
        // On a busy machine the leader can change at any time.
        let mut victim = None;
        group.wait(|| {
            victim = leader(&group).filter(|leader| group.0[*leader].info("quorum_survives_primary_loss") == "1");
            victim.is_some()
        });
        let victim = victim.unwrap();
        group.0[victim].kill();
        group.wait(|| leader(&group).is_some());
        group.0[victim].restart();
        (size.disturb)(archive, &writer, round);
    }
    finish(archive, writer).check(archive, size.moments, |options| restored_counts(archive, options));
}

fn add_node(nodes: &mut Nodes, product: Product) -> usize {
    // A primary that has given away its last slot stays a shard.
    let server = nodes::start(product, &["--cluster-allow-replica-migration", "no"]);
    nodes.ids.push(run(&server, "CLUSTER MYID"));
    nodes.all.push(server);
    nodes.all.len() - 1
}

fn owner_of(nodes: &Nodes, key: &str) -> usize {
    let is_owner =
        |server: &Server| server.info("role") == "master" && !run(server, &format!("EXISTS {key}")).contains("MOVED");
    nodes.all.iter().position(is_owner).unwrap()
}

/// Moves the slot of a key one key at a time, slowly, so that some moments fall into the move.
fn move_key_by_key(nodes: &Nodes, key: &str, to: usize, writer: &LedgerWriter, rate: u64) {
    let (slot, from) = (slot_of(key.as_bytes()).to_string(), owner_of(nodes, key));
    ok(&nodes[to], &format!("CLUSTER SETSLOT {slot} IMPORTING {}", nodes.ids[from]));
    ok(&nodes[from], &format!("CLUSTER SETSLOT {slot} MIGRATING {}", nodes.ids[to]));
    while let Some(key) = texts(&nodes[from].call(&["CLUSTER", "GETKEYSINSLOT", &slot, "1"])).pop() {
        ok(&nodes[from], &format!("MIGRATE 127.0.0.1 {} {key} 0 20000", nodes[to].port));
        writer.wait_for(rate / 8);
    }
    for node in [to, from] {
        ok(&nodes[node], &format!("CLUSTER SETSLOT {slot} NODE {}", nodes.ids[to]));
    }
    nodes.settle();
}

fn move_atomically(nodes: &Nodes, key: &str, to: usize) {
    let (slot, from) = (slot_of(key.as_bytes()), owner_of(nodes, key));
    if nodes[from].product == Product::Newest("redis-server") {
        assert_eq!(run(&nodes[to], &format!("CLUSTER MIGRATION IMPORT {slot} {slot}")).len(), 40);
    } else {
        ok(&nodes[from], &format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {}", nodes.ids[to]));
    }
    wait_until(PATIENCE, || {
        run(&nodes[to], &format!("EXISTS {key}")) == "1"
            && run(&nodes[from], &format!("CLUSTER COUNTKEYSINSLOT {slot}")) == "0"
    });
    nodes.settle();
}

/// A failover that loses no write.
fn fail_over(primary: &Server, replica: &Server) {
    if primary.product != Product::Newest("redis-server") {
        let is_promoted = || {
            ok(replica, "CLUSTER FAILOVER");
            holds_within(PATIENCE / 2, || replica.info("role") == "master")
        };
        return wait_until(3 * PATIENCE, is_promoted);
    }
    // Redis cannot hold another election in a shard for several node timeouts.
    ok(primary, "CLIENT PAUSE 60000 WRITE");
    replica.wait_for_offset_of(primary);
    ok(replica, "CLUSTER FAILOVER TAKEOVER");
    wait_until(PATIENCE, || primary.info("role") == "slave");
    ok(primary, "CLIENT UNPAUSE");
}

/// Grows a cluster from three shards to four, moves slots in both ways, and fails over. Restores into a cluster of two shards.
pub fn resharded_cluster(product: Product, archive: &mut Archive, size: Size) {
    let mut nodes = Nodes::apart(0, product, &[]);
    (0..4).for_each(|_| _ = add_node(&mut nodes, product));
    nodes.join(&[0], |server| server.port + BUS_OFFSET);
    archive.start(&nodes.address(1), size.options);
    let writer =
        LedgerWriter::start(Router::new(nodes.all.iter().map(|server| server.port).collect(), true), size.rate);
    wait_for_present(archive);
    let added = add_node(&mut nodes, product);
    ok(&nodes[1], &format!("CLUSTER MEET 127.0.0.1 {}", nodes[added].port));
    nodes.settle();
    let mut pair = [0, 3];
    for round in 0..size.rounds {
        let primaries = [added, pair[0], 1, 2];
        for (step, key) in [2 * round, 2 * round + 1].map(|tag| key(tag as u64 % TAGS)).iter().enumerate() {
            let from = owner_of(&nodes, key);
            let to = primaries.into_iter().cycle().skip(round).find(|node| *node != from).unwrap();
            if step == 0 {
                move_key_by_key(&nodes, key, to, &writer, size.rate)
            } else {
                move_atomically(&nodes, key, to)
            }
        }
        fail_over(&nodes[pair[0]], &nodes[pair[1]]);
        pair.reverse();
        nodes.wait_for_primary(pair[0]);
        nodes.wait_for_replica(pair[1], pair[0]);
        (size.disturb)(archive, &writer, round);
        wait_for_present(archive);
    }
    let ledger = finish(archive, writer);
    drop(nodes);
    let target = Nodes::apart(2, Product::Ours, &[]);
    ok(&target[0], "CLUSTER ADDSLOTSRANGE 0 8191");
    ok(&target[1], "CLUSTER ADDSLOTSRANGE 8192 16383");
    ok(&target[0], &format!("CLUSTER MEET 127.0.0.1 {}", target[1].port));
    target.settle();
    let restore = |options: &[&str]| {
        archive.ok("restore", &[&["--into", &format!("redis://{}", target.address(0)), "--replace"], options].concat());
        read(&mut Router::new(vec![target[0].port], true))
    };
    ledger.check(archive, size.moments, restore);
}

fn quickly(scenario: impl FnOnce(&mut Archive, Size)) {
    scenario(&mut Archive::new(), Size { rate: 400, rounds: 1, moments: 3, options: &[], disturb: &mut |_, _, _| () });
}

#[test]
fn a_sentinel_group_is_archived_through_a_failover() {
    quickly(|archive, size| sentinel_group(Product::Ours, archive, size));
}

#[test]
fn a_group_of_redis_is_archived_from_a_replica_through_a_failover() {
    if have("redis-server") {
        quickly(|archive, size| sentinel_group(Product::Redis, archive, size));
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_replaced_primary_that_wakes_up_proves_no_moment() {
    // Redis's sentinel leaves the old primary its role for some seconds.
    if !have("redis-server") {
        return;
    }
    let group = Group::start(Product::Ours, 2, &[]);
    // The sentinel may choose the successor before it has noticed that this replica is frozen too.
    group.0[2].ok(&["CONFIG", "SET", "replica-priority", "0"]);
    let sentinel = &Sentinel::start(Product::Redis, &group.watched(1, 1000, ""));
    sentinel.wait_to_know(2, 0);
    let mut archive = Archive::new();
    archive.start(&address(sentinel), &["--timeout", "8"]);
    archive.expect_log("Following");
    // The frozen replica keeps the archiver's survey waiting, so the old primary answers first.
    for frozen in [2, 0] {
        group.0[frozen].freeze();
    }
    wait_until(PATIENCE, || group.0[1].info("role") == "master");
    group.0[1].ok(&["SET", "after", "1"]);
    let due_ms = now_ms() + 2000;
    wait_until(PATIENCE, || now_ms() > due_ms);
    group.0[0].thaw();
    wait_until(PATIENCE, || now_ms() > due_ms + 1000);
    group.0[2].thaw();
    archive.expect_log("is the primary now");
    wait_until(PATIENCE, || archive.tool("archive list", &[]).1.contains(&group.0[1].info("master_replid")[..8]));
    archive.stop();
    let ends: Vec<i64> = archive.spans().iter().map(|(_, last_ms)| *last_ms).filter(|ms| *ms > due_ms).collect();
    assert!(!ends.is_empty());
    for at_ms in ends {
        let restored = archive.restored(&["--to", &super::time(at_ms)]);
        assert_eq!(restored.int(&["EXISTS", "after"]), 1, "{}{}", archive.ok("archive list", &[]), archive.log());
    }
}

#[test]
fn a_replica_whose_backlog_is_too_short_costs_no_full_sync() {
    let Some(primary) = crate::support::redis(&[]) else { return };
    let mut archive = Archive::of(&primary, &[]);
    archive.stop();
    primary.ok(&["SET", "missed", "1"]);
    let replica = Server::start(Product::Redis, &[]);
    replica.follow(&primary);
    replica.wait_for_link();
    archive.restart();
    archive.wait_for_key("missed");
    archive.expect_log(&format!("Following {}", address(&replica)));
    assert_eq!(archive.objects("base").len(), 1, "{}", archive.log());
}

#[test]
fn a_commit_quorum_is_archived_through_an_election() {
    quickly(commit_quorum);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_cluster_is_archived_through_a_new_shard_moves_and_a_failover() {
    quickly(|archive, size| resharded_cluster(Product::Ours, archive, size));
}

#[test]
fn a_write_that_a_quorum_has_not_committed_is_in_no_base() {
    let group = Voters::start(&[]);
    group.0[0].ok(&["SET", "committed", "1"]);
    group.freeze_replicas();
    let mut writer = group.0[0].client();
    writer.send(&["SET", "uncommitted", "1"]);
    group.wait(|| group.0[0].number("master_repl_offset") > group.0[0].number("quorum_commit_offset"));
    let (syncs, mut archive) = (group.0[0].number("sync_full"), Archive::new());
    archive.start(&address(&group.0[0]), &["--timeout", "1"]);
    group.wait(|| group.0[0].number("sync_full") > syncs);
    assert!(
        !holds_within(std::time::Duration::from_secs(1), || !archive.objects("base").is_empty()),
        "{}",
        archive.log()
    );
    group.thaw_replicas();
    archive.expect_log("Following");
    archive.stop();
    assert_eq!(archive.restored(&[]).int(&["DBSIZE"]), 2);
}

#[test]
fn a_flushall_on_every_shard_is_undone_from_the_first_of_them() {
    let nodes = Nodes::form(Product::Ours, &[], &[]);
    let mut archive = Archive::new();
    archive.start(&nodes.address(0), &[]);
    nodes.all.iter().zip(nodes::KEYS).for_each(|(node, key)| ok(node, &format!("SET {key} early")));
    wait_until(PATIENCE, || archive.tool("restore", &["--dry-run"]).0 == 0);
    nodes.all.iter().zip(nodes::KEYS).for_each(|(node, key)| ok(node, &format!("SET {{{key}}}last 1")));
    // The writes get marks of their own, most often with no cut after them.
    let written_ms = super::now_ms();
    wait_until(PATIENCE, || super::now_ms() > written_ms + 100);
    for node in &nodes.all {
        ok(node, "FLUSHALL");
    }
    archive.stop();
    let log = archive.ok("archive log", &["--command", "flushall"]);
    let offset = log.split(' ').nth(1).unwrap();
    // A busy machine may deliver a write too late for the first FLUSHALL.
    let tick = |line: &str| super::parse_time(line.trim_start_matches('~').split(' ').next().unwrap()).unwrap() / 10;
    let sets = archive.ok("archive log", &["--keys", "*last", "--command", "set"]);
    let own = offset.split(':').next().unwrap();
    let keys = 3 + sets.lines().filter(|line| line.contains(own) || tick(line) < tick(&log)).count() as i64;
    assert_eq!(
        (log.lines().count(), archive.restored(&["--before", offset]).int(&["DBSIZE"])),
        (3, keys),
        "{sets}{log}"
    );
    assert_eq!(archive.restored(&[]).int(&["DBSIZE"]), 0);
    archive.objects("cuts").iter().for_each(|path| std::fs::remove_file(path).unwrap());
    for (tool, options) in [("archive list", &[][..]), ("archive verify", &[]), ("restore", &["--dry-run"])] {
        assert!(archive.fails(tool, options).contains("the cuts are missing"), "{tool}");
    }
}

#[test]
fn a_later_shard_of_a_flushall_is_refused_and_the_first_is_named() {
    let nodes = Nodes::form(Product::Ours, &[], &[]);
    let mut archive = Archive::new();
    archive.start(&nodes.address(0), &[]);
    wait_until(PATIENCE, || archive.tool("restore", &["--dry-run"]).0 == 0);
    // An earlier FLUSHALL must not be taken for a part of the later one.
    for (node, key) in nodes.all.iter().zip(nodes::KEYS) {
        ok(node, &format!("SET {{{key}}}old 1"));
    }
    for node in &nodes.all {
        ok(node, "FLUSHALL");
    }
    for (node, key) in nodes.all.iter().zip(nodes::KEYS) {
        ok(node, &format!("SET {key} 1"));
    }
    for key in nodes::KEYS {
        archive.wait_for_key(key);
    }
    ok(&nodes.all[0], "FLUSHDB");
    archive.wait_for_key("FLUSHDB");
    for node in &nodes.all[1..] {
        ok(node, "FLUSHDB");
    }
    archive.stop();
    let log = archive.ok("archive log", &["--command", "flushdb"]);
    let offsets: Vec<&str> = log.lines().map(|line| line.split(' ').nth(1).unwrap()).collect();
    let refusal = archive.fails("restore", &["--before", offsets[2], "--dry-run"]);
    assert!(refusal.contains(&format!("Use --before {}.", offsets[0])), "{refusal}{log}");
    assert_eq!(archive.restored(&["--before", offsets[0]]).int(&["DBSIZE"]), 3);
}
