//! Full syncs that break, and what is left of the replica's old data, by `repl-diskless-load`.

use crate::support::client::{bulk, texts};
use crate::support::impostor::{ID, Impostor};
use crate::support::{PATIENCE, Product, Server, have, holds_within, ours, wait_until};
use std::io::Write;

fn replica_with_data(mode: &str) -> Server {
    let replica = ours(&["--repl-diskless-load", mode, "--repl-timeout", "20"]);
    replica.ok(&["SET", "old", "data"]);
    replica
}

fn folder_of(server: &Server) -> String {
    texts(&server.call(&["CONFIG", "GET", "dir"]))[1].clone()
}

fn temporary_files(server: &Server) -> usize {
    let names = std::fs::read_dir(folder_of(server)).unwrap().map(|f| f.unwrap().file_name().into_string().unwrap());
    names.filter(|name| name.starts_with("temp-")).count()
}

/// A data file with one key, as a server of ours writes it.
fn data_file() -> Vec<u8> {
    let server = ours(&[]);
    server.ok(&["SET", "new", "data"]);
    server.ok(&["SAVE"]);
    std::fs::read(format!("{}/dump.rdb", folder_of(&server))).unwrap()
}

#[test]
fn a_full_sync_that_breaks_leaves_the_old_data() {
    let impostor = Impostor::new();
    let half = [&b"REDIS"[..], &[b'x'; 49_995]].concat();
    for mode in ["disabled", "on-empty-db"] {
        let replica = replica_with_data(mode);
        impostor.be_followed_by(&replica);
        // Half of what was announced, for both ways of saying how much there is.
        for header in ["$100000\r\n", "$EOF:abcdefghijabcdefghijabcdefghijabcdefghij\r\n"] {
            let mut stream = impostor.grant(ID);
            stream.write_all(header.as_bytes()).unwrap();
            stream.write_all(&half).unwrap();
            wait_until(PATIENCE, || temporary_files(&replica) == 1);
            let total = if header.starts_with("$EOF") { 0 } else { 100_000 };
            assert_eq!(replica.number("master_sync_total_bytes"), total);
            wait_until(PATIENCE, || replica.number("master_sync_read_bytes") == 50_000);
            assert_eq!(replica.number("master_sync_left_bytes"), total - 50_000);
            assert_eq!((replica.number("master_sync_in_progress"), replica.number("loading")), (1, 0));
            assert_eq!(replica.text(&["GET", "old"]), "data", "{mode}: served while the new data comes in");
            drop(stream);
            wait_until(PATIENCE, || temporary_files(&replica) == 0);
            assert_eq!(replica.text(&["GET", "old"]), "data", "{mode}");
        }
        // All of it, but damaged.
        let mut damaged = data_file();
        let middle = damaged.len() - 20;
        damaged[middle] ^= 0x55;
        let mut stream = impostor.grant(ID);
        stream.write_all(format!("${}\r\n", damaged.len()).as_bytes()).unwrap();
        stream.write_all(&damaged).unwrap();
        wait_until(PATIENCE, || {
            replica.log().matches("Failed trying to load the MASTER synchronization DB").count() == 3
        });
        assert_eq!(replica.text(&["GET", "old"]), "data", "{mode}");
        // And all of it: the file is the data file from then on.
        let good = data_file();
        for (header, end) in [(format!("${}\r\n", good.len()), ""), (format!("$EOF:{ID}\r\n"), ID)] {
            replica.ok(&["REPLICAOF", "NO", "ONE"]);
            replica.ok(&["FLUSHALL"]);
            replica.ok(&["SET", "old", "data"]);
            impostor.be_followed_by(&replica);
            let mut stream = impostor.grant(ID);
            stream.write_all(header.as_bytes()).unwrap();
            // The mark comes in two parts, with the stream behind it.
            stream.write_all(&good).unwrap();
            stream.write_all(&end.as_bytes()[..end.len() / 2]).unwrap();
            std::thread::yield_now();
            stream.write_all(&end.as_bytes()[end.len() / 2..]).unwrap();
            stream.write_all(b"*3\r\n$3\r\nSET\r\n$4\r\nmore\r\n$4\r\ndata\r\n").unwrap();
            wait_until(PATIENCE, || replica.call(&["GET", "more"]) == bulk("data"));
            assert_eq!((replica.text(&["GET", "new"]), replica.int(&["DBSIZE"])), ("data".into(), 2), "{mode}");
            assert_eq!(temporary_files(&replica), 0);
            let file = std::fs::read(format!("{}/dump.rdb", folder_of(&replica))).unwrap();
            assert_eq!(file, good);
        }
    }
}

/// Where a mark tells the end, nothing else would end it before the disk is full.
#[test]
fn what_does_not_begin_like_data_is_not_received() {
    let (impostor, replica) = (Impostor::new(), replica_with_data("disabled"));
    impostor.be_followed_by(&replica);
    let mut stream = impostor.grant(ID);
    stream.write_all(format!("$EOF:{ID}\r\n").as_bytes()).unwrap();
    assert!((0..20_000).any(|_| stream.write_all(&[b'x'; 50_000]).is_err()), "the replica takes a gigabyte");
    replica.expect_log("does not begin like a data file");
    assert_eq!((temporary_files(&replica), replica.text(&["GET", "old"])), (0, "data".into()));
}

#[test]
fn swapdb_keeps_the_old_data_and_serves_it_only_with_the_same_history() {
    let impostor = Impostor::new();
    let replica = replica_with_data("swapdb");
    impostor.be_followed_by(&replica);
    let good = data_file();
    // An unknown history: the old data is kept but not shown.
    let mut stream = impostor.grant(ID);
    stream.write_all(format!("${}\r\n", good.len()).as_bytes()).unwrap();
    wait_until(PATIENCE, || replica.number("loading") == 1);
    assert!(replica.text(&["GET", "old"]).starts_with("LOADING"));
    drop(stream);
    wait_until(PATIENCE, || replica.call(&["GET", "old"]) == bulk("data"));
    let mut stream = impostor.grant(ID);
    stream.write_all(format!("${}\r\n", good.len()).as_bytes()).unwrap();
    stream.write_all(&good).unwrap();
    wait_until(PATIENCE, || replica.call(&["GET", "new"]) == bulk("data"));
    // The same history again: it is served until the new is there.
    drop(stream);
    let mut stream = impostor.grant(ID);
    stream.write_all(format!("${}\r\n", good.len()).as_bytes()).unwrap();
    wait_until(PATIENCE, || replica.number("async_loading") == 1);
    assert_eq!(replica.text(&["GET", "new"]), "data");
    assert_eq!(replica.number("loading"), 0);
    stream.write_all(&good).unwrap();
    wait_until(PATIENCE, || replica.info("master_link_status") == "up");
    assert_eq!(temporary_files(&replica), 0);
}

#[test]
fn a_replica_with_an_append_only_file_keeps_its_data_through_a_broken_flush_before_load() {
    for (keeps, expected) in [("auto", "data"), ("no", "LOADING")] {
        let (impostor, replica) = (Impostor::new(), replica_with_data("flush-before-load"));
        replica.ok(&["CONFIG", "SET", "save", "", "appendonly", "yes", "repl-keep-replaced", keeps]);
        impostor.be_followed_by(&replica);
        let mut stream = impostor.grant(ID);
        stream.write_all(b"$1000\r\nREDIS0010").unwrap();
        wait_until(PATIENCE, || temporary_files(&replica) == 1 || replica.log().contains("Flushing old data"));
        drop(stream);
        // The replica calls again only when the first sync has failed.
        let _next = impostor.accept();
        let reply = replica.text(&["GET", "old"]);
        assert!(reply.starts_with(expected), "repl-keep-replaced {keeps}: {reply}");
    }
}

#[test]
fn a_replica_that_would_refuse_its_promotion_reports_priority_0_until_it_has_data_again() {
    let (impostor, replica) = (Impostor::new(), replica_with_data("flush-before-load"));
    impostor.be_followed_by(&replica);
    let stream = impostor.grant(ID);
    replica.expect_log("Flushing old data");
    drop(stream);
    wait_until(PATIENCE, || replica.info("slave_priority") == "0");
    assert!(replica.text(&["REPLICAOF", "NO", "ONE"]).contains("dropped its data"));
    let (mut stream, data) = (impostor.grant(ID), data_file());
    stream.write_all(&[format!("${}\r\n", data.len()).as_bytes(), &data].concat()).unwrap();
    wait_until(PATIENCE, || replica.info("master_link_status") == "up");
    assert_eq!(replica.info("slave_priority"), "100");
}

/// A stop while the old data is gone and the new has not come leaves the file of the old data.
#[test]
fn a_replica_that_has_dropped_its_data_saves_no_emptiness() {
    let impostor = Impostor::new();
    let mut replica = replica_with_data("flush-before-load");
    replica.ok(&["SAVE"]);
    impostor.be_followed_by(&replica);
    let _link = impostor.grant(ID);
    replica.expect_log("Flushing old data");
    replica.signal("TERM");
    replica.wait_for_end();
    replica.restart();
    assert_eq!(replica.text(&["GET", "old"]), "data");
}

#[test]
fn an_empty_replica_needs_no_file() {
    for mode in ["disabled", "on-empty-db", "flush-before-load"] {
        let impostor = Impostor::new();
        let replica = ours(&["--repl-diskless-load", mode]);
        impostor.be_followed_by(&replica);
        let mut stream = impostor.grant(ID);
        stream.write_all(b"$100000\r\nREDIS0010").unwrap();
        wait_until(PATIENCE, || replica.info("master_sync_total_bytes") == "100000");
        assert_eq!(temporary_files(&replica), 0, "{mode}");
        assert_eq!(replica.number("loading"), i64::from(mode != "disabled"), "{mode}");
        drop(stream);
        assert!(holds_within(PATIENCE, || replica.number("master_sync_in_progress") == 0));
        assert_eq!(replica.number("loading"), 0, "{mode}");
    }
}

#[test]
fn what_came_without_a_file_is_saved() {
    let primary = ours(&[]);
    primary.ok(&["SET", "new", "data"]);
    for mode in ["disabled", "swapdb"] {
        let mut replica = ours(&["--repl-diskless-load", mode, "--save", "3600 1"]);
        replica.follow(&primary);
        replica.expect_log("DB saved on disk");
        replica.kill();
        replica.restart();
        assert_eq!(replica.text(&["GET", "new"]), "data");
    }
}

#[test]
fn a_save_of_the_old_data_does_not_outlive_it() {
    let primary = ours(&[]);
    primary.ok(&["SET", "new", "data"]);
    for mode in ["disabled", "swapdb"] {
        let debug = ["--enable-debug-command", "yes", "--rdb-key-save-delay", "200", "--save", "3600 1"];
        let mut replica = ours(&[&debug[..], &["--repl-diskless-load", mode]].concat());
        replica.ok(&["DEBUG", "POPULATE", "5000"]);
        replica.ok(&["SAVE"]);
        replica.call(&["BGSAVE"]);
        assert_eq!(replica.number("rdb_bgsave_in_progress"), 1);
        replica.follow(&primary);
        let file = format!("{}/dump.rdb", folder_of(&replica));
        wait_until(PATIENCE, || std::fs::read(&file).unwrap().windows(3).any(|word| word == b"new"));
        assert!(holds_within(PATIENCE, || replica.number("rdb_bgsave_in_progress") == 0));
        replica.kill();
        replica.restart();
        assert_eq!((replica.text(&["GET", "new"]), replica.int(&["DBSIZE"])), ("data".into(), 1), "{mode}");
    }
}

#[test]
fn a_replica_tells_of_its_last_full_sync() {
    let (primary, replica) = (ours(&["--enable-debug-command", "yes"]), ours(&[]));
    primary.ok(&["DEBUG", "POPULATE", "1000"]);
    replica.follow(&primary);
    assert_eq!(
        (replica.info("master_sync_last_reason"), replica.info("master_sync_last_way")),
        ("nodata".into(), "memory".into())
    );
    assert!(replica.number("master_sync_last_bytes") > 10_000 && replica.number("master_sync_last_keys_per_sec") > 0);
    primary.ok(&["DEBUG", "CHANGE-REPL-ID"]);
    assert_eq!(primary.int(&["CLIENT", "KILL", "TYPE", "replica"]), 1);
    wait_until(PATIENCE, || replica.info("master_sync_last_reason") == "refused");
    assert_eq!(replica.info("master_sync_last_way"), "disk");
}

#[test]
fn each_hop_of_a_chain_tells_how_old_its_data_is() {
    let middles = [Product::Ours, Product::Redis];
    for middle in middles.into_iter().filter(|product| *product == Product::Ours || have("redis-server")) {
        let primary = ours(&["--repl-ping-replica-period", "1"]);
        let (middle, last) = (Server::start(middle, &[]), ours(&["--repl-ping-replica-period", "1"]));
        middle.follow(&primary);
        last.follow(&middle);
        wait_until(PATIENCE, || (0..1000).contains(&last.number("master_lag_ms")));
        // What stands still falls behind, and its replicas with it.
        middle.freeze();
        wait_until(PATIENCE, || last.number("master_lag_ms") > 1500);
        middle.thaw();
        wait_until(PATIENCE, || (0..1000).contains(&last.number("master_lag_ms")));
        for server in [&primary, &last] {
            let histogram = server.call(&["LATENCY", "HISTOGRAM", "replication-lag"]);
            assert!(matches!(&histogram, resp::Value::Array(items) if items.len() == 2), "{histogram:?}");
        }
    }
}
