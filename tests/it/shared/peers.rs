//! Sharing beside other products and later releases.

use super::{catch_up, replica_of, sharing, wait_on};
use crate::support::client::{bulk, encoded, texts};
use crate::support::impostor::{ID, Impostor};
use crate::support::lookups::{logs_in, option, users};
use crate::support::{Server, ours, peer_products};
use std::io::Write;
use std::net::TcpStream;

#[test]
fn other_products_follow_such_a_primary_and_load_its_files() {
    for (product, preamble) in peer_products().into_iter().flat_map(|product| [(product, "yes"), (product, "no")]) {
        let mut primary = sharing(&["--appendonly", "yes", "--aof-use-rdb-preamble", preamble]);
        primary.ok(&["ACL", "SETUSER", "early", "on", ">early"]);
        primary.call(&["BGREWRITEAOF"]);
        wait_on(&primary, || primary.number("aof_rewrites") > 0 && primary.number("aof_rewrite_in_progress") == 0);
        let replica = Server::start(product, &[]);
        replica.follow(&primary);
        replica.wait_for_link();
        primary.ok(&["ACL", "SETUSER", "late", "on", ">late"]);
        primary.ok(&["CONFIG", "SET", "timeout", "500"]);
        primary.ok(&["SET", "k", "v"]);
        catch_up(&replica, &primary);
        assert_eq!(
            (replica.text(&["GET", "k"]), users(&replica).len(), primary.number("sync_full")),
            ("v".into(), 1, 1)
        );
        assert!(!replica.log().contains("CRITICAL"), "{}", replica.log());

        drop(replica);
        primary.shutdown(&["SAVE"]);
        for appendonly in ["no", "yes"] {
            let folder = primary.folder.path().display().to_string();
            let reader = Server::start(product, &["--dir", &folder, "--appendonly", appendonly]);
            wait_on(&reader, || reader.call(&["GET", "k"]) == bulk("v"));
        }
    }
}

#[test]
fn a_primary_that_shares_nothing_changes_nothing() {
    let plain =
        std::iter::once(ours(&[])).chain(peer_products().into_iter().map(|product| Server::start(product, &[])));
    for other in plain {
        let first = sharing(&[]);
        first.ok(&["ACL", "SETUSER", "app", "on", ">app"]);
        first.ok(&["CONFIG", "SET", "timeout", "500"]);
        let replica = replica_of(&first, &[]);
        other.ok(&["ACL", "SETUSER", "theirs", "on", ">theirs"]);
        other.ok(&["SET", "k", "v"]);
        replica.follow(&other);
        wait_on(&replica, || replica.call(&["GET", "k"]) == bulk("v"));
        assert_eq!((users(&replica), option(&replica, "timeout")), (users(&first), "500".into()));
        // Nobody else can change them now.
        assert_eq!(replica.int(&["ACL", "DELUSER", "app"]), 1);
        replica.ok(&["CONFIG", "SET", "timeout", "600"]);
    }
}

#[test]
fn a_replica_behind_another_product_takes_no_user_whose_deletion_it_would_miss() {
    let (primary, Some(between)) = (sharing(&[]), crate::support::redis(&[])) else { return };
    primary.ok(&["ACL", "SETUSER", "first"]);
    between.follow(&primary);
    let last = replica_of(&between, &[]);
    primary.ok(&["ACL", "SETUSER", "app", "on", ">secret"]);
    primary.ok(&["SET", "after", "1"]);
    wait_on(&last, || last.int(&["EXISTS", "after"]) == 1);
    assert!(!logs_in(&last, "app", "secret"));
}

/// A replica that follows a stream which the test writes.
fn replica_of_later_release() -> (Server, Impostor, TcpStream) {
    let (empty, replica, impostor) = (ours(&[]), sharing(&[]), Impostor::new());
    empty.ok(&["SAVE"]);
    let data = std::fs::read(empty.folder.file("dump.rdb")).unwrap();
    impostor.be_followed_by(&replica);
    let mut stream = impostor.grant(ID);
    stream.write_all(&[format!("${}\r\n", data.len()).as_bytes(), &data].concat()).unwrap();
    replica.wait_for_link();
    (replica, impostor, stream)
}

fn record(entries: &[(&str, &str, &str)]) -> Vec<u8> {
    let mut record = "rekindle-shared some\n".to_owned();
    for (kind, name, value) in entries {
        record += &format!("{kind} 0 {} {}\n{name}{value}\n", name.len(), value.len());
    }
    encoded(&[b"PING", record.as_bytes()])
}

#[test]
fn what_a_replica_cannot_apply_is_kept_reported_and_passed_on_and_denies() {
    let (replica, _impostor, mut stream) = replica_of_later_release();
    stream
        .write_all(&record(&[
            ("sharing", "user", ""),
            ("sharing", "option", ""),
            ("user", "app", "on nopass ~* +@all"),
        ]))
        .unwrap();
    wait_on(&replica, || logs_in(&replica, "app", ""));
    let mut open = replica.client();
    open.ok(&["AUTH", "app", ""]);
    let later = [
        ("later-kind", "x", "y"),
        ("option", "later-option", "1"),
        ("option", "maxmemory-policy", "later-policy"),
        ("option", "requirepass", "not-shared"),
        ("user", "app", "on nopass ~* +@all -latercommand"),
    ];
    stream.write_all(&record(&[&later[..], &[("option", "timeout", "500")]].concat())).unwrap();
    wait_on(&replica, || option(&replica, "timeout") == "500");
    assert!(open.text(&["GET", "k"]).starts_with("NOPERM"));
    for server in [&replica, &replica_of(&replica, &[])] {
        assert!(!logs_in(server, "app", ""));
        assert_eq!([option(server, "maxmemory-policy"), option(server, "requirepass")], ["noeviction", ""]);
        let resp::Value::Array(entries) = server.call(&["SHARED", "LIST"]) else { panic!("it is a list") };
        let failed: Vec<_> = entries.iter().map(texts).filter(|entry| entry[2].starts_with("failed: ")).collect();
        assert_eq!(failed.len(), later.len(), "{failed:?}");
        for (kind, name, _) in later {
            let name = if kind == "user" { "*redacted*".into() } else { format!("\"{name}\"") };
            wait_on(server, || server.log().contains(&format!("The shared {kind} {name} is kept and passed on")));
        }
    }
    let mut doctor = std::process::Command::new(crate::support::program());
    let findings = doctor
        .args(["doctor", &format!("127.0.0.1:{}", replica.port), "--json", "--sample", "1"])
        .output()
        .unwrap()
        .stdout;
    let findings = String::from_utf8_lossy(&findings);
    assert!(findings.contains("shared-unapplied") && findings.contains("cannot apply 5 of"), "{findings}");
    replica.ok(&["REPLICAOF", "NO", "ONE"]);
    assert!(replica.text(&["ACL", "SETUSER", "app", "on"]).contains("a rule that this release does not know"));
    replica.ok(&["ACL", "SETUSER", "app", "reset", "on"]);
}

#[test]
fn a_malformed_record_ends_the_stream() {
    let (replica, _impostor, mut stream) = replica_of_later_release();
    let damaged = encoded(&[b"PING", b"rekindle-shared some\nuser 0 3 99\napp"]);
    stream.write_all(&[damaged, encoded(&[b"SET", b"after", b"1"])].concat()).unwrap();
    wait_on(&replica, || replica.log().contains("is malformed at its byte 21"));
    assert_eq!(replica.int(&["EXISTS", "after"]), 0);
}
