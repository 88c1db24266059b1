//! The file of a full sync becomes the base of the append-only file.

use super::{appending, on_faulty_disk, replica_of};
use crate::support::data::{assert_same, fill, random_writes};
use crate::support::groups::shop::Shop;
use crate::support::kept_copies::open_first_copy;
use crate::support::lookups::aof_dir;
use crate::support::small_disk::SmallDisk;
use crate::support::{PATIENCE, Product, Server, ours, peer_products, wait_until};
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::process::Command;

fn filled(options: &[&str]) -> Server {
    let primary = ours(options);
    fill(&primary, 500, 1);
    primary
}

/// Writes a key, and waits until the only replica has synced it.
fn store_on_replica(primary: &Server) {
    let mut client = primary.client();
    client.ok(&["SET", "last", "write"]);
    wait_until(PATIENCE, || {
        let resp::Value::Array(counts) = client.call(&["WAITAOF", "0", "1", "100"]) else { panic!("no counts") };
        matches!(counts[1], resp::Value::Int(1))
    });
}

fn has_temporary_file(server: &Server) -> bool {
    let mut names = fs::read_dir(server.folder.path()).unwrap().map(|entry| entry.unwrap().file_name());
    names.any(|name| name.to_string_lossy().starts_with("temp-"))
}

/// Starts a stopped replica, whose files must have the primary's data and its position.
fn assert_resumes(replica: &mut Server, primary: &Server) {
    let full_syncs = primary.number("sync_full");
    replica.restart_with(&["--appendonly", "yes", "--replicaof", "127.0.0.1", &primary.port.to_string()]);
    replica.wait_for_link();
    replica.wait_for_offset_of(primary);

    assert_eq!(primary.number("sync_full"), full_syncs);
    assert_same(primary, replica);
}

/// The replica has written its base from memory, for this reason.
fn assert_rewritten(mut replica: Server, primary: &Server, reason: &str) {
    store_on_replica(primary);
    assert!(replica.number("aof_rewrites") > 0, "{}", replica.log());
    replica.expect_log(reason);
    wait_until(PATIENCE, || !has_temporary_file(&replica));

    replica.kill();
    assert_resumes(&mut replica, primary);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_full_sync_under_writes_is_stored_once_and_survives_a_power_loss() {
    for (has_data, option) in [
        (false, ["--repl-diskless-sync", "yes"]),
        (false, ["--repl-diskless-sync", "no"]),
        (false, ["--repl-compression", "yes"]),
        (true, ["--repl-diskless-load", "disabled"]),
        (true, ["--repl-diskless-load", "swapdb"]),
    ] {
        let primary = filled(&[&option[..], &["--rdbcompression", "no"]].concat());
        // This is more than all buffers between the parser and the file.
        primary.int(&["SETRANGE", "long", "10000000", "end"]);
        let (disk, mut replica) = on_faulty_disk(&[&option[..], &["--save", "3600 1"]].concat());
        if has_data {
            replica.ok(&["SET", "old", "data"]);
        }

        let writer = random_writes(&primary, 2);
        replica.follow(&primary);
        writer.wait_for_more(20);
        writer.stop();
        store_on_replica(&primary);

        for field in ["aof_rewrites", "rdb_saves", "rdb_bgsave_in_progress"] {
            assert_eq!(replica.number(field), 0, "{field} {option:?}\n{}", replica.log());
        }
        assert!(!has_temporary_file(&replica));
        let mode = |name| fs::metadata(aof_dir(&replica).join(name)).unwrap().permissions().mode();
        assert_eq!(mode("appendonly.aof.2.base.rdb"), mode("appendonly.aof.2.incr.aof"));

        replica.kill();
        disk.lose_power(&aof_dir(&replica));
        assert_resumes(&mut replica, &primary);
    }
}

#[test]
fn the_stream_continues_in_the_database_that_the_file_names() {
    let primary = ours(&[]);
    let middle = replica_of(&primary, &[]);
    let mut client = primary.client();
    client.ok(&["SELECT", "5"]);
    client.ok(&["SET", "before", "v"]);
    middle.wait_for_offset_of(&primary);

    // A replica passes the stream on unchanged, so nothing selects the database again.
    let mut last = replica_of(&middle, &[]);
    client.ok(&["SET", "after", "v"]);
    last.wait_for_offset_of(&primary);
    assert_eq!(last.number("aof_rewrites"), 0);

    last.shutdown(&[]);
    last.restart_with(&["--appendonly", "yes"]);
    assert!(last.info("db5").starts_with("keys=2,"));
}

#[test]
fn other_products_load_a_received_base() {
    let primary = filled(&[]);
    let mut replica = replica_of(&primary, &[]);
    store_on_replica(&primary);
    assert_eq!(replica.number("aof_rewrites"), 0);
    replica.shutdown(&[]);

    for product in peer_products() {
        let mut peer = Server::prepare(product, &["--appendonly", "yes"]);
        assert!(
            Command::new("cp").arg("-r").arg(aof_dir(&replica)).arg(peer.folder.path()).status().unwrap().success()
        );
        peer.restart();
        assert_same(&primary, &peer);
    }
}

#[test]
fn the_full_sync_of_another_product_survives_a_restart() {
    for product in peer_products() {
        let primary = Server::start(product, &["--repl-diskless-sync-delay", "0"]);
        fill(&primary, 200, 1);
        let mut replica = replica_of(&primary, &[]);
        primary.ok(&["SET", "last", "write"]);
        replica.wait_for_offset_of(&primary);

        replica.shutdown(&[]);
        assert_resumes(&mut replica, &primary);
    }
}

#[test]
fn a_file_without_a_checksum_is_rewritten() {
    let primary = filled(&["--rdbchecksum", "no"]);
    assert_rewritten(replica_of(&primary, &[]), &primary, "it has no checksum");

    let replica = appending(&[]);
    replica.ok(&["SET", "old", "data"]);
    replica.follow(&primary);
    assert!(fs::exists(replica.folder.file("dump.rdb")).unwrap());
    assert_rewritten(replica, &primary, "it has no checksum");
}

#[test]
fn a_file_in_another_format_than_the_options_ask_for_is_rewritten() {
    let primary = ours(&[]);
    assert_rewritten(replica_of(&primary, &["--aof-use-rdb-preamble", "no"]), &primary, "rewriting started");

    // Between our servers such fields travel in Valkey's format, which Redis cannot read.
    primary.int(&["HSET", "hash", "field", "v"]);
    primary.call(&["HEXPIRE", "hash", "100000", "FIELDS", "1", "field"]);
    assert_rewritten(replica_of(&primary, &[]), &primary, "another format");
    primary.int(&["DEL", "hash"]);

    // Servers disagree about the encoding of an element of this size.
    primary.call(&["XADD", "stream", "*", "field", &"x".repeat(16_378)]);
    assert_rewritten(replica_of(&primary, &[]), &primary, "another format");
}

#[test]
fn a_directory_on_another_file_system_gets_a_rewrite_that_is_no_failure() {
    let primary = filled(&[]);
    for (has_data, reason) in [(false, "another file system"), (true, "cross-device")] {
        let Some(disk) = SmallDisk::of_megabytes(16) else { return };
        let mut replica = Server::prepare(Product::Ours, &["--appendonly", "yes"]);
        symlink(disk.0.path(), aof_dir(&replica)).unwrap();
        replica.restart();
        if has_data {
            replica.ok(&["SET", "old", "data"]);
        }

        replica.follow(&primary);
        store_on_replica(&primary);
        assert!(!replica.log().contains("terminated with error"));
        assert_rewritten(replica, &primary, reason);
    }
}

#[test]
fn an_empty_replica_loads_the_data_although_its_disk_fails() {
    let primary = filled(&[]);
    for fault in ["full", "failed-sync"] {
        let (disk, replica) = on_faulty_disk(&[]);
        disk.set(fault, true);
        replica.follow(&primary);
        replica.expect_log("can't be the base");
        assert_same(&primary, &replica);

        disk.set(fault, false);
        assert_rewritten(replica, &primary, "can't be the base");
    }
}

#[test]
fn a_save_point_counts_the_received_keys_as_changes() {
    let primary = filled(&[]);
    let replica = replica_of(&primary, &["--save", "1 10"]);
    wait_until(PATIENCE, || replica.number("rdb_saves") == 1);
}

#[test]
fn a_file_that_was_never_loaded_is_kept_before_the_next_full_sync() {
    let source = ours(&[]);
    source.ok(&["SET", "k", "only in the file"]);
    let replica = appending(&[]);
    replica.ok(&["SET", "k", "old"]);
    replica.ok(&["CONFIG", "SET", "key-load-delay", "100000000"]);
    replica.ok(&["REPLICAOF", "127.0.0.1", &source.port.to_string()]);
    wait_until(PATIENCE, || replica.info("loading") == "1");

    let empty = ours(&[]);
    replica.ok(&["CLIENT", "SETNAME", "sentinel-1234abcd-cmd"]);
    replica.follow(&empty);
    assert_eq!(open_first_copy(&replica).text(&["GET", "k"]), "only in the file");
}

#[test]
fn a_member_that_has_lost_its_disk_writes_the_data_once_and_restarts_from_it() {
    let mut shop = Shop::founded(3, &["--no-tls"]);
    shop.app(0).ok(&["SET", "k", "v"]);
    let primary = shop.primary();
    let member = (primary + 1) % 3;
    let is_back = |shop: &Shop| {
        shop.info(member, "master_link_status") == "up"
            && shop.info(member, "aof_rewrite_in_progress") == "0"
            && shop.info(primary, "quorum_voters_up") == "3"
    };

    shop.lose_disk(member);
    shop.start(&[member]);
    wait_until(PATIENCE, || is_back(&shop));
    assert_eq!(shop.info(member, "master_sync_last_way"), "memory");
    assert_eq!(shop.info(member, "aof_rewrites"), "0", "{}", shop.log(member));

    let full_syncs = shop.info(primary, "sync_full");
    shop.kill(member);
    shop.start(&[member]);
    wait_until(PATIENCE, || is_back(&shop));
    assert_eq!(shop.info(primary, "sync_full"), full_syncs);
    assert_eq!(shop.admin(member).text(&["GET", "k"]), "v");
}
