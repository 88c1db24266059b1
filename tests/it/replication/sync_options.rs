//! The options of full and partial resyncs, with each installed product on the other side.

use crate::support::data::{assert_same, fill};
use crate::support::{Folder, Killed, PATIENCE, Product, Server, have, ours, peer_products, wait_until};
use std::process::Command;

/// Each pair of primary and replica with one of ours.
fn pairs() -> impl Iterator<Item = [Product; 2]> {
    let mixed = peer_products().into_iter().flat_map(|peer| [[Product::Ours, peer], [peer, Product::Ours]]);
    mixed.chain([[Product::Ours; 2]])
}

#[test]
fn every_way_of_sending_and_loading_replaces_unrelated_data() {
    for products in pairs() {
        let [primary, replica] = products.map(|product| Server::start(product, &[]));
        fill(&primary, 500, 13);
        for (diskless, load) in [("no", "disabled"), ("no", "swapdb"), ("yes", "on-empty-db"), ("yes", "swapdb")] {
            primary.ok(&["CONFIG", "SET", "repl-diskless-sync", diskless]);
            replica.ok(&["CONFIG", "SET", "repl-diskless-load", load]);
            replica.ok(&["REPLICAOF", "NO", "ONE"]);
            replica.ok(&["SET", "unrelated", "1"]);
            replica.follow(&primary);
            assert_same(&primary, &replica);
        }
    }
}

#[test]
fn enough_replicas_end_the_delay_and_share_one_transfer() {
    let primary = ours(&["--repl-diskless-sync-delay", "1000", "--repl-diskless-sync-max-replicas", "2"]);
    let first = ours(&["--replicaof", "127.0.0.1", &primary.port.to_string()]);
    wait_until(PATIENCE, || primary.text(&["INFO", "replication"]).contains("state=wait_bgsave"));
    ours(&[]).follow(&primary);
    first.wait_for_link();
    assert_eq!(
        primary.expect_log("Starting BGSAVE for SYNC").matches("Starting BGSAVE for SYNC").count(),
        1,
        "{}",
        primary.log()
    );
}

#[test]
fn the_backlog_decides_between_a_partial_and_a_full_resync() {
    for products in pairs() {
        let [primary, replica] = products.map(|product| Server::start(product, &["--repl-backlog-size", "64kb"]));
        replica.follow(&primary);
        primary.ok(&["SET", "k", "v"]);
        for (missed_kb, expected) in [(10, [1, 0, 0]), (500, [0, 1, 1])] {
            replica.wait_for_offset_of(&primary);
            replica.freeze();
            primary.int(&["CLIENT", "KILL", "TYPE", "replica"]);
            primary.ok(&["CONFIG", "RESETSTAT"]);
            (0..missed_kb).for_each(|_| primary.ok(&["SET", "k", &"x".repeat(1000)]));
            replica.thaw();
            replica.wait_for_offset_of(&primary);
            assert_eq!(
                ["sync_partial_ok", "sync_partial_err", "sync_full"].map(|name| primary.number(name)),
                expected,
                "{products:?}"
            );
        }
    }
}

#[test]
fn the_backlog_is_freed_after_its_ttl() {
    let (primary, replica) = (ours(&["--repl-backlog-ttl", "1"]), ours(&[]));
    replica.follow(&primary);
    assert_eq!(primary.number("repl_backlog_active"), 1);
    drop(replica);
    wait_until(PATIENCE, || primary.number("repl_backlog_active") == 0);
}

#[test]
fn a_replica_evicts_only_if_it_is_told_not_to_ignore_maxmemory() {
    let (primary, replica) = (ours(&[]), ours(&["--maxmemory", "1", "--maxmemory-policy", "allkeys-random"]));
    replica.follow(&primary);
    (0..10).for_each(|n| primary.ok(&["SET", &n.to_string(), "v"]));
    replica.wait_for_offset_of(&primary);
    assert_eq!(replica.int(&["DBSIZE"]), 10);
    replica.ok(&["CONFIG", "SET", "replica-ignore-maxmemory", "no"]);
    wait_until(PATIENCE, || replica.number("evicted_keys") == 10);
}

#[test]
fn the_file_of_a_full_sync_is_deleted_on_request() {
    let primary = ours(&[]);
    for (deletes, is_kept) in [("no", true), ("yes", false)] {
        let replica = ours(&["--rdb-del-sync-files", deletes]);
        // A replica without data would load from the socket.
        replica.ok(&["SET", "old", "1"]);
        replica.follow(&primary);
        assert_eq!(replica.folder.path().join("dump.rdb").exists(), is_kept);
    }
}

#[test]
fn redis_cli_prints_the_stream_as_a_replica() {
    if !have("redis-cli") {
        return;
    }
    let (primary, folder) = (ours(&[]), Folder::new());
    let mut cli = Command::new("redis-cli");
    let output = std::fs::File::create(folder.file("out")).unwrap();
    cli.args(["-p", &primary.port.to_string(), "--replica"]).stderr(output.try_clone().unwrap()).stdout(output);
    let _cli = Killed(cli.spawn().unwrap());
    wait_until(PATIENCE, || {
        primary.ok(&["SET", "k", "v"]);
        std::fs::read_to_string(folder.file("out")).unwrap().contains(r#""SET","k","v""#)
    });
}
