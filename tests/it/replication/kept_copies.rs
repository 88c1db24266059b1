//! A full sync that no operator asked for keeps a copy of data that the primary may lack.

use crate::support::groups::voters::Voters;
use crate::support::kept_copies::{FIRST, copies, open_first_copy};
use crate::support::sentinel::{Group, Sentinel};
use crate::support::{PATIENCE, Product, Server, data, ours, peer_products, products, wait_until};
use std::fs;

const SAVES: [&str; 2] = ["--save", "3600 1"];
const APPENDS: [&str; 2] = ["--appendonly", "yes"];

fn wait_for_value(server: &Server, value: &str) {
    wait_until(PATIENCE, || server.call(&["GET", "k"]) == crate::support::client::bulk(value));
}

fn wait_for_line(server: &Server, words: &str) {
    server.expect_log(words);
}

/// A primary whose file has `k` as "saved", and its replica, which has the later value "precious".
fn pair(product: Product, options: &[&str]) -> (Server, Server) {
    let primary = Server::start(product, &[]);
    primary.ok(&["SET", "k", "saved"]);
    primary.ok(&["SAVE"]);
    let replica = ours(options);
    replica.follow(&primary);
    primary.ok(&["SET", "k", "precious"]);
    wait_for_value(&replica, "precious");
    (primary, replica)
}

fn crash(server: &mut Server) {
    server.kill();
    server.restart();
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn all_replaced_data_is_kept_however_the_replica_loads_and_persists() {
    for mode in ["disabled", "on-empty-db", "swapdb", "flush-before-load"] {
        for persistence in [SAVES, APPENDS] {
            let (mut primary, replica) = pair(Product::Ours, &[persistence, ["--repl-diskless-load", mode]].concat());
            data::fill(&primary, 100, 1);
            replica.wait_for_offset_of(&primary);
            let before = data::lasting(&primary);
            crash(&mut primary);
            wait_for_value(&replica, "saved");
            assert!(data::lasting(&open_first_copy(&replica)) == before, "{mode} {persistence:?}");
            assert_eq!(replica.info("kept_copy_newest"), FIRST);
            wait_for_line(&replica, FIRST);
        }
    }
}

#[test]
fn a_copy_is_kept_under_a_primary_of_another_product() {
    for product in peer_products() {
        let (mut primary, replica) = pair(product, &SAVES);
        crash(&mut primary);
        wait_for_value(&replica, "saved");
        assert_eq!(open_first_copy(&replica).text(&["GET", "k"]), "precious");
    }
}

#[test]
fn a_server_without_persistence_keeps_a_copy_only_if_told_to() {
    for (setting, count) in [("auto", 0), ("yes", 1)] {
        let (mut primary, replica) = pair(Product::Ours, &["--repl-keep-replaced", setting]);
        crash(&mut primary);
        wait_for_value(&replica, "saved");
        assert_eq!(copies(&replica).len(), count);
    }
}

#[test]
fn an_operator_s_replicaof_needs_no_copy() {
    let (_primary, replica) = pair(Product::Ours, &SAVES);
    let other = ours(&[]);
    replica.follow(&other);
    assert_eq!((replica.int(&["DBSIZE"]), copies(&replica).len()), (0, 0));
}

#[test]
fn a_replica_that_has_only_missed_writes_and_a_failover_needs_no_copy() {
    let (primary, mut replica) = pair(Product::Ours, &SAVES);
    let successor = ours(&["--repl-backlog-size", "16kb"]);
    successor.follow(&primary);
    replica.shutdown(&[]);
    successor.wait_for_offset_of(&primary);
    successor.ok(&["REPLICAOF", "NO", "ONE"]);
    successor.ok(&["SET", "filler", &"v".repeat(1 << 20)]);
    replica.restart_with(&["--save", "3600 1", "--replicaof", "127.0.0.1", &successor.port.to_string()]);
    replica.wait_for_link();
    assert_eq!((successor.number("sync_full"), copies(&replica).len()), (1, 0));
}

#[test]
fn a_crash_loop_leaves_the_first_copy_and_no_more_files_than_allowed() {
    let (mut primary, mut replica) = pair(Product::Ours, &[SAVES, ["--repl-keep-replaced-files", "2"]].concat());
    for round in 0..3 {
        crash(&mut primary);
        let value = format!("a longer value of round {round}");
        primary.ok(&["SET", "k", &value]);
        wait_for_value(&replica, &value);
    }
    assert_eq!(copies(&replica), [FIRST, "dump.rdb.kept-1-3"]);
    assert_eq!(open_first_copy(&replica).text(&["GET", "k"]), "precious");
    crash(&mut replica);
    assert_eq!(replica.number("kept_copies"), 2);
}

#[test]
fn the_data_stays_while_no_copy_can_be_written_until_the_operator_gives_it_up() {
    for mode in ["swapdb", "flush-before-load"] {
        let (mut primary, replica) = pair(Product::Ours, &[SAVES, ["--repl-diskless-load", mode]].concat());
        fs::create_dir(replica.folder.file("dump.rdb.keeping")).unwrap();
        crash(&mut primary);
        wait_for_line(&replica, "CONFIG SET repl-keep-replaced no");
        wait_for_value(&replica, "precious");
        replica.ok(&["CONFIG", "SET", "repl-keep-replaced", "no"]);
        wait_for_value(&replica, "saved");
    }
}

#[test]
fn a_kill_in_the_middle_of_the_copy_loses_nothing() {
    let (mut primary, mut replica) = pair(Product::Ours, &APPENDS);
    primary.call(&["WAITAOF", "0", "1", "0"]);
    replica.ok(&["CONFIG", "SET", "rdb-key-save-delay", "100000000"]);
    crash(&mut primary);
    wait_until(PATIENCE, || copies(&replica) == ["dump.rdb.keeping"]);
    replica.kill();
    replica.restart_with(&["--appendonly", "yes", "--replicaof", "127.0.0.1", &primary.port.to_string()]);
    wait_for_value(&replica, "saved");
    assert_eq!(copies(&replica), [FIRST]);
    assert_eq!(open_first_copy(&replica).text(&["GET", "k"]), "precious");
}

#[test]
fn the_file_of_a_full_sync_that_was_never_loaded_is_kept() {
    let (_primary, replica) = pair(Product::Ours, &SAVES);
    let (source, empty) = (ours(&[]), ours(&[]));
    source.ok(&["SET", "k", "only in the file"]);
    replica.ok(&["CONFIG", "SET", "key-load-delay", "100000000"]);
    replica.ok(&["REPLICAOF", "127.0.0.1", &source.port.to_string()]);
    wait_until(PATIENCE, || replica.info("loading") == "1");
    replica.ok(&["CLIENT", "SETNAME", "sentinel-1234abcd-cmd"]);
    replica.follow(&empty);
    assert_eq!(open_first_copy(&replica).text(&["GET", "k"]), "only in the file");
}

#[test]
#[ignore = "sentinels wait before they demote a second primary"]
fn a_primary_that_a_sentinel_demotes_keeps_its_own_writes() {
    for product in products() {
        let group = Group::start(Product::Ours, 1, &SAVES);
        let _sentinels = Sentinel::group(&[product], &group.0[0], 1);
        group.0[1].ok(&["REPLICAOF", "NO", "ONE"]);
        group.0[1].ok(&["SET", "k", "precious"]);
        wait_until(3 * PATIENCE, || group.0[1].info("master_link_status") == "up");
        assert_eq!(open_first_copy(&group.0[1]).text(&["GET", "k"]), "precious");
    }
}

#[test]
fn a_voter_that_force_has_overlooked_keeps_its_acknowledged_writes() {
    let mut group = Voters::start(&APPENDS);
    group.0[2].shutdown(&["NOW"]);
    group.0[0].ok(&["SET", "k", "precious"]);
    group.0[0].kill();
    group.0[1].kill();
    group.0[2].restart();
    assert!(group.0[2].text(&["REPLICAOF", "NO", "ONE", "FORCE", "ANYWAY"]).starts_with("OK"));
    wait_for_line(&group.0[2], "by FORCE");
    group.0[1].restart();
    group.0[1].call(&["REPLICAOF", "127.0.0.1", &group.0[2].port.to_string()]);
    group.0[1].wait_for_link();
    assert_eq!(open_first_copy(&group.0[1]).text(&["GET", "k"]), "precious");
}

#[test]
fn a_deposed_primary_keeps_no_copy_of_writes_that_were_never_acknowledged() {
    let mut group = Voters::start(&APPENDS);
    group.0[0].ok(&["SET", "k", "acknowledged"]);
    for voter in &mut group.0[1..] {
        voter.shutdown(&["NOW"]);
    }
    let mut writer = group.0[0].client();
    writer.send(&["SET", "k", "in doubt"]);
    let folder = group.0[0].folder.file("appendonlydir");
    group.wait(|| {
        let mut files = fs::read_dir(&folder).unwrap().flatten().flat_map(|file| fs::read(file.path()));
        files.any(|bytes| String::from_utf8_lossy(&bytes).contains("in doubt"))
    });
    // A write in the base cannot be rolled back, so a full sync has to replace it.
    group.0[0].text(&["BGREWRITEAOF"]);
    group.wait(|| group.0[0].info("aof_rewrite_in_progress") == "0");
    group.0[0].kill();
    for voter in &mut group.0[1..] {
        voter.restart();
    }
    group.0[1].ok(&["REPLICAOF", "NO", "ONE"]);
    group.wait_for(1, "leading");
    group.0[0].restart();
    wait_for_value(&group.0[0], "acknowledged");
    wait_for_line(&group.0[0], "Full resync from master");
    assert_eq!(copies(&group.0[0]).len(), 0);
}
