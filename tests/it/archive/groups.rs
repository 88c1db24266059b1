//! Whose archive it is: strangers, copies, a group that has changed, and a server that has lost its data.

use super::{Archive, address, now_ms, time};
use crate::support::data::assert_same;
use crate::support::groups::nodes;
use crate::support::groups::nodes::{Nodes, ok};
use crate::support::groups::voters::Voters;
use crate::support::sentinel::Group;
use crate::support::{PATIENCE, Product, Server, holds_within, ours, products, wait_until};
use std::time::Duration;

/// Writes until the archiver has begun so many more bases. Its rounds of retention come as often.
#[track_caller]
fn write_for_bases(archive: &Archive, server: &Server, count: usize) {
    let bases = || archive.log().matches("Stored a base").count();
    let wanted = bases() + count;
    wait_until(PATIENCE, || {
        std::thread::sleep(Duration::from_millis(100));
        server.int(&["RPUSH", "list", "x"]);
        bases() >= wanted
    });
}

fn wait_until_time(at_ms: i64) {
    wait_until(PATIENCE, || now_ms() > at_ms);
}

#[test]
fn a_replica_that_is_given_to_another_quorum_does_not_take_the_archiver_along() {
    let (own, other) = (Voters::start(&[]), Voters::start(&[]));
    // The other group's epoch is the higher one.
    other.0[0].ok(&["FAILOVER"]);
    other.wait(|| other.0[1..].iter().any(|server| server.info("quorum_state") == "leading"));
    let leader = &other.0[other.settle(3)];
    leader.ok(&["SET", "whose", "other"]);
    let replica = ours(&[]);
    replica.follow(&own.0[0]);
    replica.wait_for_link();
    let mut archive = Archive::of(&own.0[0], &[]);
    replica.ok(&["REPLICAOF", "127.0.0.1", &leader.port.to_string()]);
    archive.expect_log(&format!("Not archiving {}: it belongs to another commit quorum", address(leader)));
    own.0[0].ok(&["SET", "whose", "own"]);
    archive.stop();
    assert_eq!((archive.restored(&[]).text(&["GET", "whose"]), archive.objects("base").len()), ("own".into(), 1));
}

#[test]
fn another_groups_server_at_the_address_of_a_dead_one_is_not_archived_until_it_is_accepted() {
    for (own, other, objection) in [
        (["--group-name", "shop"], ["--group-name", "mail"], "another group-name, 'mail'"),
        (["--group-name", "shop"], ["--group-name", ""], "its history is unrelated"),
    ] {
        let mut server = ours(&own);
        server.ok(&["SET", "whose", "own"]);
        let mut archive = Archive::of(&server, &[]);
        server.kill();
        let mut stranger = Server::prepare(Product::Ours, &other);
        stranger.port = server.port;
        stranger.restart();
        archive.expect_log(objection);
        archive.stop();
        archive.restart();
        assert!(!archive.wait_for_end() && archive.log().contains(objection), "{}", archive.log());
        assert_eq!((stranger.number("sync_full"), archive.restored(&[]).text(&["GET", "whose"])), (0, "own".into()));
        for options in [&["--accept-new-history"][..], &[]] {
            archive.start(&address(&stranger), options);
            archive.expect_log("Following");
            archive.stop();
        }
    }
}

#[test]
fn another_quorums_server_at_the_address_of_a_dead_voter_is_not_archived() {
    let (mut own, other) = (Voters::start(&[]), Voters::start(&[]));
    let leader = other.0[0].port.to_string();
    own.0[0].ok(&["SET", "whose", "own"]);
    let mut archive = Archive::of(&own.0[0], &[]);
    own.0[0].kill();
    let mut stranger = Server::prepare(Product::Ours, &["--quorum-voters", "3", "--replicaof", "127.0.0.1", &leader]);
    stranger.port = own.0[0].port;
    stranger.restart();
    archive.expect_log("it belongs to another commit quorum");
    archive.stop();
    assert_eq!((archive.restored(&[]).text(&["GET", "whose"]), archive.objects("base").len()), ("own".into(), 1));
}

#[test]
fn another_clusters_node_at_the_address_of_a_dead_one_becomes_no_shard() {
    let mut nodes = Nodes::form(Product::Ours, &[], &[]);
    let mut archive = Archive::new();
    archive.start(&nodes.address(0), &[]);
    wait_until(PATIENCE, || archive.tool("restore", &["--dry-run"]).0 == 0);
    nodes.all[2].kill();
    let mut stranger = Server::prepare(
        Product::Ours,
        &["--cluster-enabled", "yes", "--cluster-port", &crate::support::free_port().to_string()],
    );
    stranger.port = nodes.all[2].port;
    stranger.restart();
    ok(&stranger, "CLUSTER ADDSLOTSRANGE 0 16383");
    // Several surveys have met it when so many commands have come.
    wait_until(PATIENCE, || stranger.info("cmdstat_cluster|info").starts_with("calls=4"));
    ok(&nodes[0], &format!("SET {} 1", nodes::KEYS[0]));
    archive.wait_for_key(nodes::KEYS[0]);
    assert_eq!((stranger.number("sync_full"), archive.objects("base").len()), (0, 3), "{}", archive.log());
}

#[test]
fn its_own_server_is_accepted_after_a_restart_from_an_append_only_file() {
    for product in products() {
        let mut server = Server::start(product, &["--appendonly", "yes", "--repl-diskless-sync-delay", "0"]);
        server.ok(&["SET", "key", "1"]);
        let mut archive = Archive::of(&server, &[]);
        archive.stop();
        server.shutdown(&[]);
        server.restart();
        archive.restart();
        archive.expect_log("Following");
        archive.stop();
        assert_eq!(archive.restored(&[]).int(&["EXISTS", "key"]), 1);
    }
}

#[test]
fn a_copy_is_refused_and_if_forced_neither_deletes_nor_silently_replaces_the_original() {
    let production = ours(&[]);
    production.ok(&["SET", "whose", "production"]);
    let mut archive = Archive::of(&production, &[]);
    let only_base = archive.objects("base").remove(0);
    let staging = ours(&[]);
    staging.follow(&production);
    staging.wait_for_link();
    staging.ok(&["REPLICAOF", "NO", "ONE"]);
    staging.ok(&["SET", "whose", "staging"]);
    // The first archiver forgets the address of a replica that has left.
    let notes = || archive.objects("archivers").iter().flat_map(std::fs::read_to_string).collect::<String>();
    let since_ms = now_ms();
    wait_until(PATIENCE, || {
        now_ms() > since_ms + 2000 && notes().contains("anchor") && !notes().contains(&address(&staging))
    });
    let mut second = Archive::new();
    second.dest = archive.dest.clone();
    second.start(&address(&staging), &[]);
    assert!(!second.wait_for_end() && second.log().contains("looks like a copy"), "{}", second.log());

    second.start(
        &address(&staging),
        &["--accept-new-history", "--keep", "1s", "--base-every", "1s", "--merge-every", "1s"],
    );
    write_for_bases(&second, &staging, 4);
    second.expect_log("Retention keeps more");
    assert!(only_base.exists(), "{}", second.log());
    // Production is idle, so only the notes show the overlap.
    let choice = format!("--chain {}", &production.info("master_replid")[..8]);
    for (tool, options) in [("restore", &["--dry-run"][..]), ("archive list", &[])] {
        let said = archive.tool(tool, options).1;
        assert!(said.contains(&choice), "{said}");
    }
    production.ok(&["SET", "later", "1"]);
    archive.stop();
    second.stop();
    assert!(archive.fails("restore", &["--dry-run"]).contains(&choice));
    assert!(archive.ok("archive list", &[]).contains(&choice));
    assert_same(&archive.restored(&choice.split(' ').collect::<Vec<_>>()), &production);
}

#[test]
fn two_clusters_in_one_archive_are_told_apart() {
    let clusters = [1, 2].map(|_| Nodes::apart(1, Product::Ours, &[]));
    let mut archives = [Archive::new(), Archive::new()];
    archives[1].dest = archives[0].dest.clone();
    for (nodes, archive) in clusters.iter().zip(&mut archives) {
        ok(&nodes[0], "CLUSTER ADDSLOTSRANGE 0 16383");
        wait_until(PATIENCE, || nodes::run(&nodes[0], "CLUSTER INFO").contains("cluster_state:ok"));
        archive.start(&nodes.address(0), &["--accept-new-history"]);
        archive.expect_log("Following");
    }
    for (nodes, key) in clusters.iter().zip(["first", "second"]) {
        ok(&nodes[0], &format!("SET {key} 1"));
        archives[0].wait_for_key(key);
    }
    let has_anchor =
        |path: &std::path::PathBuf| std::fs::read_to_string(path).is_ok_and(|note| note.contains("anchor"));
    wait_until(PATIENCE, || archives[0].objects("archivers").iter().all(has_anchor));
    let moment = time(now_ms());
    archives.iter_mut().for_each(Archive::stop);
    assert!(archives[0].ok("restore", &["--to", &moment, "--dry-run"]).contains("different histories at once"));
    for (nodes, key) in clusters.iter().zip(["first", "second"]) {
        let restored = archives[0].restored(&["--chain", &nodes[0].info("master_replid")]);
        assert_eq!((restored.int(&["EXISTS", key]), restored.int(&["DBSIZE"])), (1, 1));
    }
}

#[test]
fn the_last_copy_stays_while_a_server_that_was_down_for_longer_than_the_retention_is_empty() {
    let mut server = ours(&["--save", ""]);
    server.ok(&["SET", "key", "1"]);
    let mut archive = Archive::of(&server, &["--keep", "3s", "--merge-every", "1s", "--base-every", "1s"]);
    let (only_base, chain) = (archive.objects("base").remove(0), server.info("master_replid"));
    server.kill();
    wait_until_time(now_ms() + 4000);
    server.restart();
    archive.expect_log("unrelated to the chain");
    // The empty server's own bases expire meanwhile, which shows that retention runs.
    let mut client = server.client();
    wait_until(PATIENCE, || {
        std::thread::sleep(Duration::from_millis(100));
        client.ok(&["FLUSHALL"]);
        archive.log().lines().any(|line| line.contains("past the retention") && !line.contains("deleted 0"))
    });
    assert_eq!(archive.restored(&["--chain", &chain]).int(&["EXISTS", "key"]), 1);
    server.ok(&["SET", "new", "1"]);
    wait_until(PATIENCE, || !only_base.exists());
    archive.stop();
    assert_same(&archive.restored(&[]), &server);
}

#[test]
fn a_cluster_keeps_its_last_moment_while_a_shard_that_has_lost_its_keys_is_empty() {
    let mut nodes = Nodes::apart(1, Product::Ours, &["--save", ""]);
    ok(&nodes[0], "CLUSTER ADDSLOTSRANGE 0 16383");
    wait_until(PATIENCE, || nodes::run(&nodes[0], "SET key 1") == "OK");
    let mut archive = Archive::new();
    // Only the next survey tells the archiver that the shard is empty, so the retention must be longer than that takes.
    archive.start(&nodes.address(0), &["--keep", "4s", "--merge-every", "1s"]);
    wait_until(PATIENCE, || archive.tool("restore", &["--dry-run"]).0 == 0);
    nodes.all[0].kill();
    wait_until_time(now_ms() + 5000);
    nodes.all[0].restart();
    let lost_ms = now_ms();
    let is_held = holds_within(PATIENCE, || {
        std::thread::sleep(Duration::from_millis(100));
        nodes::run(&nodes[0], "FLUSHALL");
        now_ms() > lost_ms + 8000 && archive.log().matches("a shard may have lost its data").count() >= 7
    });
    assert!(is_held, "{}{}", archive.log(), archive.tool("archive list", &[]).1);
    archive.stop();
    let warning = archive.ok("restore", &["--dry-run"]);
    let moment = warning.split("--to ").nth(1).expect(&warning).split(' ').next().unwrap();
    assert_eq!(archive.restored(&["--to", moment]).int(&["EXISTS", "key"]), 1);
}

#[test]
fn doctor_still_misses_the_archiver_after_a_failover() {
    let mut group = Group::start(Product::Ours, 1, &[]);
    let mut archive = Archive::of(&group.0[0], &[]);
    wait_until(PATIENCE, || group.0[1].text(&["CLIENT", "LIST", "TYPE", "normal"]).contains("cmd=replconf"));
    archive.kill();
    assert!(!group.0[1].text(&["INFO", "replication"]).contains("archive_lag"));
    group.0[0].kill();
    group.0[1].ok(&["REPLICAOF", "NO", "ONE"]);
    let doctor =
        || String::from_utf8(archive.command(&["doctor", &address(&group.0[1])]).output().unwrap().stdout).unwrap();
    wait_until(2 * PATIENCE, || {
        std::thread::sleep(std::time::Duration::from_millis(500));
        doctor().contains("warning: archiver-gone")
    });
    group.0[1].ok(&["CONFIG", "RESETSTAT"]);
    assert!(!doctor().contains("archiver-gone"));
}
